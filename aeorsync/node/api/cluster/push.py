"""``POST /sync/offer`` and ``/sync/offer/chunks``: accept changes that a peer pushes.

They serve peers that this node cannot reach. This module reads the frames, and
`cluster.push_receiver` processes them.
"""

from collections.abc import AsyncIterator

from msgspec.structs import replace
from starlette.requests import ClientDisconnect

from aeorsync.errors import BadRequestError, ConflictError, StaleError, TooLargeError
from aeorsync.node.api.bodies.frames import MAX_CHUNK_FRAME
from aeorsync.node.api.cluster.members import register_calling_node, require_may_sync
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response, text_header
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.pull.cycle import summarize_rejections
from aeorsync.node.cluster.push_receiver import read_offer
from aeorsync.runtime import blocking
from aeorsync.wire.framing import Decoder, Frame
from aeorsync.wire.limits import MAX_FRAME
from aeorsync.wire.protocol import is_supported, too_old_error
from aeorsync.wire.push import OfferedChunksReply, OfferHeader, OfferReply
from aeorsync.wire.sync import (
    FRAMES_TYPE,
)

_CONTENT_TYPE_HEADER = text_header("Content-Type", f"{FRAMES_TYPE}, always.")

routes = Routes()


@routes.add(
    "POST",
    "/sync/offer",
    errors=(ConflictError, TooLargeError),
    parameters=(_CONTENT_TYPE_HEADER,),
    takes_bytes=True,
)
async def accept_offer(call: Call) -> Json[OfferReply]:
    """Accept a page of entries from a peer, or list the chunks that are needed first."""
    permissions.reject_administrator(call, "act as a node")
    await require_may_sync(call)
    await register_calling_node(call)
    offer = await read_offer(_read_frames(call, MAX_FRAME))
    node = call.node
    sender = offer.header.node_id
    await _require_supported_sender(node, offer.header)
    policy = node.member.push_policy(sender)
    await node.member.connections.record_peer_filters(offer.header)
    reply = await node.member.overtaking_receiver.receive_offer(node.repository, offer, policy)
    connection = node.member.connections.by_node_id(sender)
    if connection is not None and reply.receipt is not None:
        _record_applied_offer(connection, offer.header, reply)
    standing = await node.member.guarantees.vote.voting_status()
    lacks_content = node.repository.placement.has_missing_content
    return json_response(replace(reply, standing=standing, lacks_content=lacks_content))


async def _require_supported_sender(node: Node, header: OfferHeader) -> None:
    """Raise `TooOldError` if an offer's sender is too old, and record that for the owner."""
    error = None
    if not is_supported(header.protocol, header.version):
        names = await blocking.run(node.member.node_names)
        error = too_old_error(names.get(header.node_id, f"node {header.node_id}"), header.version)
    if connection := node.member.connections.by_node_id(header.node_id):
        connection.old_offer_reason = None if error is None else error.message
    if error is not None:
        raise error


def _record_applied_offer(
    connection: PeerConnection, header: OfferHeader, reply: OfferReply
) -> None:
    summary = None
    if reply.problems:
        first = reply.problems[0]
        summary = summarize_rejections(reply.problem_count, first.path, first.text)
    else:
        connection.status.record_received_push()
    if not reply.linked:  # otherwise this node's own pulls find the rejections
        connection.rejections.record_received(summary, is_whole=not header.skips_rejected)


@routes.add(
    "POST",
    "/sync/offer/chunks",
    errors=(StaleError,),
    parameters=(_CONTENT_TYPE_HEADER,),
    takes_bytes=True,
)
async def accept_chunks(call: Call) -> Json[OfferedChunksReply]:
    """Accept the chunks that the response to an offer requested."""
    frames = _read_frames(call, MAX_CHUNK_FRAME)
    return json_response(
        await call.node.member.push_receiver.receive_chunks(call.node.repository, frames)
    )


async def _read_frames(call: Call, max_frame: int) -> AsyncIterator[list[Frame]]:
    decoder = Decoder(max_frame)
    try:
        async for piece in call.request.stream():
            frames = decoder.feed(piece)
            if frames:
                yield frames
    except ClientDisconnect as error:
        raise BadRequestError("the body was cut off") from error
    decoder.finish()
