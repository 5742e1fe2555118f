"""`POST /blobs/stretches`: cuts a part of a file into chunks, for a client that is slow at that.

A browser takes many times as long to cut and name chunks as to send their bytes. It sends a large
file stretch by stretch, each from where the chunks of the one before end, and commits the chunks
as any client does. They are kept as all uploaded chunks are, also if the body breaks off.
"""

from typing import Final

import msgspec

from aeorsync.api.bodies.frames import ChunkReceiver
from aeorsync.api.files.uploads import PIECE, UPLOAD_COST, Body, check_body
from aeorsync.api.request import permissions
from aeorsync.api.request.parameters import Query
from aeorsync.api.web.endpoint import Access, Call, Json, Parameter, Routes, answer
from aeorsync.api.web.problems import MediaTypeError
from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import OverloadedError, TooLargeError
from aeorsync.runtime import bridge
from aeorsync.storage.store.base import StoredChunk
from aeorsync.storage.store.compression import PLAIN
from aeorsync.wire.limits import MIB

MAX_STRETCH: Final = 64 * MIB

routes = Routes()


class StretchReply(msgspec.Struct, frozen=True):
    """The chunks that a stretch begins with.

    Attributes:
        chunks: Their hashes, in order.
        size: Their bytes together; the next stretch begins there.
    """

    chunks: list[str]
    size: int


@routes.add(
    "POST",
    "/blobs/stretches",
    access=Access.USER,
    errors=(OverloadedError, TooLargeError, MediaTypeError),
    parameters=(Parameter("last", {"type": "boolean"}, "The file ends with these bytes."),),
    takes_bytes=True,
)
async def put_stretch(call: Call) -> Json[StretchReply]:
    """Cut up to 64 MiB of a file into chunks, and store those."""
    permissions.require_writer(call)
    is_last = Query(call.request.scope["query_string"]).flag("last")
    headers = dict(call.request.scope["headers"])
    check_body(headers)
    body, share, chunker = Body(call, headers), call.share, Chunker()
    _require_short(body.size)
    await bridge.run(call.node.repository.store.room.require, body.size)
    share.take(UPLOAD_COST)
    names: list[str] = []
    size = 0
    async with ChunkReceiver(call, share) as intake:
        while not body.is_ended:
            piece = await body.head(PIECE)
            chunks = await bridge.run(_cut, chunker, piece, is_last and body.is_ended)
            share.give(len(piece))
            size += sum(len(chunk.data) for chunk in chunks)
            _require_short(size)
            names += [chunk.id.hex() for chunk in chunks]
            await intake.add(chunks)
    return answer(StretchReply(names, size))


def _require_short(size: int) -> None:
    if size > MAX_STRETCH:
        raise TooLargeError(f"a stretch has at most {MAX_STRETCH} bytes; send shorter ones")


def _cut(chunker: Chunker, piece: bytes, is_end: bool) -> list[StoredChunk]:  # noqa: FBT001
    """Return the chunks that are whole with the next bytes. Blocking."""
    parts: list[bytes | memoryview] = [*chunker.feed(piece)]
    if is_end:
        parts.append(chunker.finish())
    return [StoredChunk(chunk_id(part), PLAIN, len(part), part) for part in parts if part]
