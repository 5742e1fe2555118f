"""``POST /sync/sources``: tells a peer which nodes are receiving the chunks that it wants."""

from typing import Final

from aeorsync.core.hashing import HASH_SIZE, parse_ids
from aeorsync.node.api.cluster.members import scope_of_caller
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import caller_node_id, parse_id
from aeorsync.node.api.web.endpoint import (
    Call,
    Json,
    Routes,
    integer_parameter,
    json_response,
    text_header,
)
from aeorsync.node.cluster.pull.referrals import ASK_THIS_NODE
from aeorsync.wire.sync import RELAYS_HEADER, SourcesReply

_MAX_IDS: Final = 1_000

routes = Routes()


@routes.add(
    "POST",
    "/sync/sources",
    parameters=(
        integer_parameter(
            "limit",
            "The response ends after this many chunks that this node sends itself.",
            minimum=1,
        ),
        text_header(RELAYS_HEADER, "Comma-separated ids of the only nodes that may be named."),
    ),
    takes_bytes=True,
)
async def find_sources(call: Call) -> Json[SourcesReply]:
    """Name the node from which the calling peer should fetch each chunk.

    The body is up to 1,000 concatenated raw chunk ids.
    """
    permissions.reject_administrator(call, "act as a node")
    max_sent_here = call.query.integer("limit", minimum=1) or _MAX_IDS
    chunk_ids = parse_ids(await call.bytes(_MAX_IDS * HASH_SIZE))
    peer_id = caller_node_id(call.request.scope) if call.caller.is_peer else None
    if peer_id is None or not scope_of_caller(call).is_everything:
        # A filtered node must not learn which chunks others receive, and cannot pass them on.
        return json_response(SourcesReply([ASK_THIS_NODE] * min(len(chunk_ids), max_sent_here)))
    sources = call.node.member.referrals.refer(
        peer_id, chunk_ids, max_sent_here, _usable_relays(call)
    )
    return json_response(SourcesReply(sources))


def _usable_relays(call: Call) -> set[int] | None:
    """Return the nodes that the caller would use; None for all."""
    header = call.request.headers.get(RELAYS_HEADER)
    if header is None:
        return None
    return {parse_id(text.strip()) for text in header.split(",") if text}
