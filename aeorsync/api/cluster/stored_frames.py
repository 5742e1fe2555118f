"""Sends chunks as they lie in the files of the store, without reading them.

The receiver checks each chunk against its id. The answer states its length, so that a thread can
write it to the socket, and the receiver need not search it for its end.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from aeorsync.api.bodies.sending import Batch, FileResponse
from aeorsync.api.state.node import Node
from aeorsync.core.hashing import Buffer
from aeorsync.errors import CorruptError
from aeorsync.runtime.socket_writer import ByteSink, SocketWriter
from aeorsync.storage.content.files import LostChunkError
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import ChunkRange, StoredChunk
from aeorsync.wire import framing
from aeorsync.wire.limits import MIB
from aeorsync.wire.sync import FRAMES_TYPE, pack

HEADER: Final = framing.encode(framing.Kind.HEADER, pack({}))
END: Final = framing.encode(framing.Kind.END, pack({}))
_BATCH: Final = 2 * MIB
"""Bytes that are read at a time, at least, where no thread can write to the socket."""
_MOST: Final = 400
"""Chunks that are read at a time there."""


def frame(chunk: StoredChunk) -> tuple[Buffer, Buffer]:
    """Return the frame of a chunk in two parts: the head, and the bytes as stored."""
    codec = framing.Codec(chunk.codec)
    return framing.encode_chunk_head(chunk.id, codec, chunk.size, len(chunk.data)), chunk.data


class StoredFrames:
    """The frames of some chunks, and END; a `Source`."""

    is_light = True

    def __init__(self, repository: Repository, ranges: Mapping[bytes, ChunkRange]) -> None:
        """Prepare to send the chunks in these ranges, in this order."""
        self._repository = repository
        self._ranges = ranges
        self._names = list(ranges)
        self._at = 0
        heads = len(ranges) * (framing.HEAD_SIZE + framing.CHUNK_HEAD_SIZE)
        # Bytes of all frames.
        self.length = sum(at.stored for at in ranges.values()) + heads + len(END)
        self.is_ended = False

    def pour(self, basin: ByteSink) -> None:
        """See `Source`."""
        wants_more = True
        while wants_more and not self.is_ended:
            if self._at == len(self._names):
                basin.take(END)
                self.is_ended = True
            elif isinstance(basin, SocketWriter):
                wants_more = self._send_next(basin)
            else:
                wants_more = self._read_next(basin)

    def batch(self) -> Batch:
        """See `Source`."""
        return Batch(_BATCH)

    def _send_next(self, basin: SocketWriter) -> bool:
        name = self._names[self._at]
        at = self._ranges[name]
        head = framing.encode_chunk_head(name, framing.Codec(at.codec), at.size, at.stored)
        sent = basin.take_file(head, at.file.descriptor, at.at, at.stored)
        rest = b""
        if sent < len(head) + at.stored:
            rest = b"".join(frame(self._read_begun(name, sent)))[sent:]
        self._at += 1
        return basin.take(rest)

    def _read_begun(self, name: bytes, sent: int) -> StoredChunk:
        """Read a chunk of whose frame ``sent`` bytes were sent."""
        try:
            return self._read([name])[0]
        except LostChunkError as error:
            if not sent:
                raise
            # After a `LostChunkError` the frame would be sent from its beginning.
            raise CorruptError(error.message) from error

    def _read_next(self, basin: ByteSink) -> bool:
        size, stop = 0, self._at
        while size < _BATCH and stop < min(len(self._names), self._at + _MOST):
            size += self._ranges[self._names[stop]].stored
            stop += 1
        names = self._names[self._at : stop]
        parts = [part for chunk in self._read(names) for part in frame(chunk)]
        self._at = stop
        return [basin.take(part) for part in parts][-1]

    def _read(self, names: Sequence[bytes]) -> list[StoredChunk]:
        """Read chunks where they lie by now.

        Raises:
            LostChunkError: One was lost meanwhile.
            CorruptError: One has another form by now, which does not fit into the answer.
        """
        found = self._repository.stored_chunks(names)
        if len(found) < len(names):
            lost = set(names).difference(chunk.id for chunk in found)
            raise LostChunkError("a chunk was lost while it was sent", lost)
        for chunk in found:
            at = self._ranges[chunk.id]
            if (chunk.codec, chunk.size, len(chunk.data)) != (at.codec, at.size, at.stored):
                raise CorruptError("a chunk was stored anew while it was sent")
        return found


def answer_of(node: Node, names: Sequence[bytes]) -> FileResponse | None:
    """Return the answer with some chunks; None if some lie in no file. Blocking."""
    ranges = node.repository.store.ranges(names)
    if len(ranges) < len(names):
        return None
    frames = StoredFrames(node.repository, {name: ranges[name] for name in names})
    first = frames.batch()
    first.take(HEADER)
    if frames.length < MIB:
        frames.pour(first)
    fields = [
        (b"content-type", FRAMES_TYPE.encode()),
        (b"content-length", b"%d" % (len(HEADER) + frames.length)),
    ]
    return FileResponse(200, fields, first.rest, None if frames.is_ended else frames, node)
