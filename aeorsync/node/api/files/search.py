"""`GET /search`: finds files by name and content.

With ``nodes=all``, the other nodes are queried too, because they may store content that this node
lacks. That is the default if any folder limits its number of copies.

Each node receives the caller's rules, and also applies the filters of its peer connection. Results
are merged by reciprocal rank, because scores from different nodes are not comparable.

With `Accept: text/event-stream`, the response is a live search; see `api.files.live_search`.
"""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Final, cast

import msgspec
from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.paths import TreePath
from aeorsync.errors import AeorError, BadRequestError, NotFoundError
from aeorsync.node.api.cluster.members import register_calling_node, scope_of_caller
from aeorsync.node.api.cluster.peers import peer_states
from aeorsync.node.api.files.live_search import LiveSearch
from aeorsync.node.api.files.local_search import (
    DEFAULT_LIMIT,
    MAX_RESULTS,
    Match,
    NodeSearch,
    SearchReply,
    SearchRequest,
    localize_match,
    search_locally,
)
from aeorsync.node.api.files.subscriptions import Left, counting_refusal, is_subscription
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Parameter,
    Routes,
    choice_parameter,
    integer_parameter,
    json_response,
    text_header,
    text_parameter,
    walk_response,
)
from aeorsync.node.api.web.sse import EVENT_STREAM_TYPE, KEEPALIVE_HEADER
from aeorsync.node.search.finder import SEARCH_FIELDS, SearchFields
from aeorsync.node.search.service import SearchService
from aeorsync.node.search.words import MAX_QUERY_CHARS, parse_query
from aeorsync.node.storage.tree.private_folders import private_root
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.wire.peer_states import PeerState
from aeorsync.wire.responses import UnsearchedNode

PEER_TIMEOUT_S: Final = 5.0
"""Timeout for other nodes, in seconds."""
_RANK_FUSION_CONSTANT: Final = 60
"""The constant of reciprocal rank fusion. A larger value gives the top ranks less weight."""

routes = Routes()


@routes.add(
    "GET",
    "/search",
    access=Audience.USER,
    errors=(NotFoundError,),
    extra_schemas=(Left,),
    media=(EVENT_STREAM_TYPE,),
    response_headers=(KEEPALIVE_HEADER,),
    parameters=(
        Parameter("q", {"type": "string", "maxLength": MAX_QUERY_CHARS}, "The search terms."),
        text_parameter("in", "Search only in this folder."),
        choice_parameter("kind", SEARCH_FIELDS, "Whether to search names, contents or both."),
        integer_parameter(
            "limit",
            "Maximum number of results.",
            minimum=1,
            maximum=MAX_RESULTS,
            default=DEFAULT_LIMIT,
        ),
        text_parameter("after", "Cursor for the next page: `next` from the previous response."),
        choice_parameter(
            "nodes",
            ("own", "all"),
            "`all` also queries the other nodes, with a 5 s timeout. It is the default if "
            "some content is stored only on other nodes.",
        ),
        KEEPALIVE_HEADER,
        text_header("Last-Event-ID", "Id of the last event received. The stream starts over."),
    ),
)
async def search(call: Call) -> Json[SearchReply] | Response:
    """Search files by name and content, optionally as a live event stream.

    A term matches any part of a name, but only a whole word in text. `rep*` matches a word prefix,
    and `"annual report"` matches a phrase. Case and accents are ignored. All other characters are
    treated as plain text.
    """
    with counting_refusal(call, "search"):
        return await _answer_search(call)


async def _answer_search(call: Call) -> Json[SearchReply] | Response:
    permissions.require_login(call)
    index = _require_search_index(call.node)
    query = call.query
    folder = paths.parse(query.text("in") or "/")
    permissions.require_folder_access(call, folder)
    if folder != paths.ROOT:
        await blocking.run(_reject_private_folder, call.node, folder)
    search_request = SearchRequest(
        words=query.text("q") or "",
        folder=folder,
        fields=cast("SearchFields", query.choice("kind", SEARCH_FIELDS, "both")),
        limit=min(query.integer("limit", 1) or DEFAULT_LIMIT, MAX_RESULTS),
        access=call.caller.access,
    )
    parse_query(search_request.words)  # reject an invalid query before queuing
    after = query.text("after")
    if is_subscription(call):
        if after or query.text("limit"):
            raise BadRequestError("an event stream includes all matches: omit limit and after")
        live = LiveSearch(call, index, search_request, query.choice("nodes", ("own", "all"), ""))
        await live.check_result_limit()
        return await live.open()
    default = "all" if call.node.repository.placement.is_limited and not after else "own"
    if query.choice("nodes", ("own", "all"), default) == "all":
        if after:
            raise BadRequestError("nodes=all returns a single page: omit after")
        return json_response(await _search_all_nodes(call, index, search_request))
    await index.prepare()
    return await walk_response(
        call, partial(search_locally, call.node, index, search_request, after)
    )


@routes.add(
    "POST", "/sync/search", request=NodeSearch, errors=(NotFoundError,), media=(EVENT_STREAM_TYPE,)
)
async def search_for_peer(call: Call) -> Json[SearchReply] | Response:
    """Search files on behalf of a client of another node."""
    await register_calling_node(call)
    request = await call.body(NodeSearch)
    index = _require_search_index(call.node)
    own = rules.Access.from_rule_lists(
        [pair for rule in layer for pair in rule.items()] for layer in request.rules
    )

    def current_access() -> rules.Access:
        peer_access = scope_of_caller(call).access
        return rules.Access((*own.layers, *peer_access.layers), peer_access.is_nobody)

    search_request = SearchRequest(
        words=request.q,
        folder=paths.parse(request.folder),
        fields=request.kind,
        limit=min(max(1, request.limit), MAX_RESULTS),
        access=current_access(),
    )
    if is_subscription(call):
        with counting_refusal(call, "search"):
            parse_query(search_request.words)
            return await LiveSearch(call, index, search_request, "own", current_access).open()
    await index.prepare()
    return await walk_response(
        call, partial(search_locally, call.node, index, search_request, None)
    )


def _require_search_index(node: Node) -> SearchService:
    if node.search is None:
        raise NotFoundError("search is disabled on this node: its search setting is off")
    return node.search


def _reject_private_folder(node: Node, folder: TreePath) -> None:
    with node.repository.view() as view:
        if root := private_root(view, folder):
            raise BadRequestError(f"{root} is private: nodes cannot search it")


async def _search_all_nodes(
    call: Call, index: SearchService, search_request: SearchRequest
) -> SearchReply:
    """Return the merged results of all nodes as a single page."""
    node = call.node
    remotes = {remote.address: remote for remote in node.member.dial_active_peers()}
    peers = await peer_states(node)
    bodies = search_request.peer_requests()

    async def search_this_node() -> SearchReply:
        await index.prepare()
        find = partial(search_locally, node, index, search_request, None)
        return await node.limits.walks.run(find, call.memory.owner)

    own, peer_results = await asyncio.gather(
        search_this_node(),
        asyncio.gather(*(_search_peer(remote, bodies) for remote in remotes.values())),
    )
    reasons = {
        remote: found
        for remote, found in zip(remotes, peer_results, strict=True)
        if isinstance(found, str)
    }
    replies = [
        own,
        *(one for found in peer_results if not isinstance(found, str) for one in found),
    ]
    best = _merge_ranked_lists([reply.items for reply in replies])
    return SearchReply(
        items=await node.limits.walks.run(
            partial(_visible_matches, node, search_request, best), call.memory.owner
        ),
        next=None,
        indexed=min(reply.indexed for reply in replies),
        unanswered=[
            _describe_unresponsive(
                peer, reasons.get(peer.address, "it is not connected"), search_request.access
            )
            for peer in peers
            if peer.address in reasons or peer.address not in remotes
        ],
    )


def _describe_unresponsive(peer: PeerState, reason: str, access: rules.Access) -> UnsearchedNode:
    """Describe a node that did not respond. A key with rules sees only its id."""
    if access.is_unrestricted:
        return UnsearchedNode(peer.node_id, peer.name or peer.label, reason)
    return UnsearchedNode(peer.node_id, None, "it did not respond")


async def _search_peer(
    remote: PeerClient, bodies: Sequence[NodeSearch]
) -> list[SearchReply] | str:
    """Return the results of another node, or the reason why it returned none."""
    try:
        replies = []
        for body in bodies:
            found = await remote.connection.call(
                "POST", "/sync/search", msgspec.json.encode(body), deadline_s=PEER_TIMEOUT_S
            )
            replies.append(msgspec.json.decode(found, type=SearchReply))
    except NotFoundError:
        return "search is unavailable: its search setting is off"
    except AeorError as error:
        return error.message
    except msgspec.MsgspecError:
        return "its response is malformed"
    else:
        return replies
    finally:
        await remote.close()


def _merge_ranked_lists(lists: Sequence[Sequence[Match]]) -> list[Match]:
    """Merge ranked lists, best first. Each path uses its match from the first list with it."""
    scores: dict[str, float] = {}
    first: dict[str, Match] = {}
    for found in lists:
        for rank, match in enumerate(found, 1):
            path = match.entry.path
            scores[path] = scores.get(path, 0) + 1 / (_RANK_FUSION_CONSTANT + rank)
            first.setdefault(path, match)
    best = sorted(scores, key=lambda path: (-scores[path], path))
    return [replace(first[path], score=round(scores[path], 5)) for path in best]


def _visible_matches(
    node: Node, search_request: SearchRequest, matches: Sequence[Match]
) -> list[Match]:
    """Return the top matches that the caller may see, with this node's entries."""
    shown = []
    with node.repository.view() as view:
        for match in matches:
            if visible := localize_match(node, view, search_request.access, match):
                shown.append(visible)
            if len(shown) == search_request.limit:
                break
    return shown
