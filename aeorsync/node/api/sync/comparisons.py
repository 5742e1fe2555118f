"""Endpoints with which nodes compare their data.

``POST /sync/nodes`` returns tree nodes by id, so that a peer can find where two trees differ. A
request without ids returns only the root hashes, and equal roots mean equal trees. The trees of
these roots stay readable for a while (`storage.tree.views`). If a tree node is gone nevertheless,
the response lists it as *missing*, and the peer starts over at the current roots. A response holds
a few MiB. Nodes that do not fit are neither sent nor listed as missing, and the peer requests them
again.

``POST /sync/holding`` confirms which files this node stores, for a peer that is about to drop its
own copies or to leave. Every file is read and verified first, so the response may be slow. ``POST
/sync/fetch-past`` makes this node fetch the old versions that a leaving node lists.

``POST /sync/repair`` makes this node compare its trees with its peers' trees immediately.
"""

import asyncio

from starlette.responses import Response, StreamingResponse

from aeorsync import __version__
from aeorsync.core.batches import split_into_batches
from aeorsync.core.encoders import encode_msgpack
from aeorsync.core.hashing import parse_hash, parse_ids
from aeorsync.errors import (
    BadRequestError,
    DeniedError,
    NotFoundError,
    TooLargeError,
)
from aeorsync.node.api.bodies.frames import upload_limit_for, wants_frames
from aeorsync.node.api.cluster.members import (
    register_calling_node,
    require_may_sync,
    scope_of_caller,
)
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.sync.diff import require_full_tree_access
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Routes,
    integer_parameter,
    json_response,
    text_header,
)
from aeorsync.node.cluster.placement.confirmations import MAX_PER_REQUEST
from aeorsync.node.cluster.placement.history_handover import fetch_requested_versions
from aeorsync.node.storage.store.base import Head
from aeorsync.node.storage.tree.nodes import NodeBodies
from aeorsync.node.storage.tree.views import HOLD_S
from aeorsync.runtime import blocking
from aeorsync.wire import framing, limits
from aeorsync.wire.holdings import FetchPastReply, FetchPastRequest, HoldingReply, HoldingRequest
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from aeorsync.wire.tree_nodes import (
    MAX_RESPONSE_BYTES,
    MAX_TREE_NODES,
    NodeData,
    NodesEnd,
    NodesHeader,
    NodesReply,
    NodesRequest,
    RepairReply,
)

_MAX_TREE_NODE_BYTES = limits.MAX_FRAME - 64
"""Bytes of the largest tree node that fits into a frame."""
_FRAME_BYTES = 512 * limits.KIB

routes = Routes()


@routes.add(
    "POST",
    "/sync/nodes",
    access=Audience.SYNC,
    request=NodesRequest,
    errors=(NotFoundError,),
    parameters=(
        text_header("Accept", f"{FRAMES_TYPE} for frames."),
        text_header("Content-Type", f"{IDS_TYPE} for concatenated raw ids."),
    ),
)
async def download_tree_nodes(call: Call) -> Json[NodesReply] | Response:
    """Download Merkle tree nodes by id."""
    require_full_tree_access(call.caller)
    await require_may_sync(call)
    await register_calling_node(call)
    if not scope_of_caller(call).is_everything:
        raise NotFoundError(
            "this node shares only part of its tree with the caller, so the trees cannot be "
            "compared; request a full listing instead"
        )
    body = await call.bytes(limits.MAX_JSON)
    names, includes_system = _read_ids(call, body)
    if not (call.caller.is_peer or includes_system):
        raise DeniedError("tree nodes include the system namespace; set include_system: true")
    head, found = await blocking.run(_read_tree_nodes, call.node, names)
    if not names:
        asyncio.get_running_loop().call_later(
            HOLD_S + 1, call.node.files.comparison_views.close_expired
        )
    if wants_frames(call.request):
        frames = await blocking.run(_encode_node_frames, call.node, head, found)
        if (limit := upload_limit_for(call)) is not None:
            return StreamingResponse(limit.pace(frames), media_type=FRAMES_TYPE)
        return Response(frames, media_type=FRAMES_TYPE)
    return json_response(
        NodesReply(
            node_id=head.node,
            root_hash=head.root.hex(),
            graves_hash=head.tombstone_root.hex(),
            seq=head.seq,
            nodes=[NodeData(name.hex(), body) for name, body in found.found.items()],
            missing=[name.hex() for name in found.missing],
            more=bool(found.rest),
        )
    )


def _read_ids(call: Call, body: bytes) -> tuple[list[bytes], bool]:
    """Return the distinct ids in a body, and whether it requests the system namespace."""
    if call.request.headers.get("content-type", "").startswith(IDS_TYPE):
        names, includes_system = parse_ids(body), False
    else:
        request = call.parse(body, NodesRequest)
        names, includes_system = [parse_hash(text) for text in request.ids], request.include_system
    if len(names) > MAX_TREE_NODES:
        raise BadRequestError(f"request at most {MAX_TREE_NODES} tree nodes at a time")
    return list(dict.fromkeys(names)), includes_system


def _read_tree_nodes(node: Node, names: list[bytes]) -> tuple[Head, NodeBodies]:
    repository = node.repository
    if not names:
        view = repository.view()
        node.files.comparison_views.put(view)
        return view.head, NodeBodies({}, [], [])
    found = repository.trees.read_encoded_nodes(names, MAX_RESPONSE_BYTES)
    large = [name for name, body in found.found.items() if len(body) > _MAX_TREE_NODE_BYTES]
    for name in large:
        del found.found[name]
    return repository.head, NodeBodies(found.found, [*found.missing, *large], found.rest)


def _encode_node_frames(node: Node, head: Head, found: NodeBodies) -> bytes:
    header = NodesHeader(
        head.node,
        node.repository.database_id,
        head.root.hex(),
        head.tombstone_root.hex(),
        head.seq,
        __version__,
        away=not node.member.absence.may_sync,
    )
    frames = [framing.encode(framing.Kind.HEADER, encode_msgpack(header))]
    groups = split_into_batches(((body, len(body)) for body in found.found.values()), _FRAME_BYTES)
    frames += (framing.encode(framing.Kind.ENTRIES, encode_msgpack(group)) for group in groups)
    frames.append(framing.encode(framing.Kind.MISSING, b"".join(found.missing)))
    frames.append(framing.encode(framing.Kind.END, encode_msgpack(NodesEnd(bool(found.rest)))))
    return b"".join(frames)


@routes.add("POST", "/sync/holding", request=HoldingRequest)
async def confirm_stored_files(call: Call) -> Json[HoldingReply]:
    """Confirm which files this node stores, after reading and verifying them."""
    request = await call.body(HoldingRequest, limits.MAX_BLOBS_JSON)
    if max(len(request.files), len(request.trees)) > MAX_PER_REQUEST:
        raise TooLargeError(
            f"a request may list at most {MAX_PER_REQUEST} files, and as many trees"
        )
    confirmations = call.node.member.confirmations
    whole = await blocking.run(confirmations.complete_trees, request.trees)
    reply = await confirmations.confirm_stored_files(request.files)
    return json_response(HoldingReply(reply.held, whole, reply.lost, reply.cuts))


@routes.add("POST", "/sync/fetch-past", request=FetchPastRequest)
async def fetch_past_versions(call: Call) -> Json[FetchPastReply]:
    """Fetch the data of deleted files and old versions from other nodes."""
    request = await call.body(FetchPastRequest, limits.MAX_BLOBS_JSON)
    if len(request.files) > MAX_PER_REQUEST:
        raise TooLargeError(f"a request may list at most {MAX_PER_REQUEST} files")
    return json_response(
        await fetch_requested_versions(
            call.node.repository, call.node.member.content_fetcher, request.files
        )
    )


@routes.add(
    "POST",
    "/sync/repair",
    errors=(NotFoundError,),
    parameters=(integer_parameter("peer", "Node id of a single peer. Defaults to all peers."),),
)
async def repair_from_peers(call: Call) -> Json[RepairReply]:
    """Compare trees with the peers now, pull the differences, and report the result."""
    peer = call.query.integer("peer", 1)
    repaired = await call.node.member.repair(peer)
    root = call.node.repository.head.root.hex()
    return json_response(
        RepairReply(results=repaired.results, skipped=repaired.skipped, root_hash=root)
    )
