"""Encodes chunks as frames for the body of a request, a few at a time."""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from typing import Final

from aeorsync.core.batches import batch_by_size
from aeorsync.wire import framing
from aeorsync.wire.framing import Chunk, Kind
from aeorsync.wire.limits import FRAME_MEMORY_OVERHEAD, KIB, MIB

MAX_BATCH_SIZE: Final = 8 * MIB
"""Approximate bytes of chunks in one body."""
EMPTY_HEADER_FRAME: Final = framing.encode(Kind.HEADER, b"\x80")
"""An empty header frame."""
END_FRAME: Final = framing.encode(Kind.END, b"\x80")
_COALESCE_SIZE: Final = 16 * KIB
"""Pieces of at least this many bytes are not joined with others."""
ChunkProducer = Callable[[], AsyncIterator[Sequence[Chunk]]]
"""Returns an iterator that produces more chunks while earlier ones are being sent."""


def frames(chunks: Sequence[Chunk]) -> Iterator[bytes | memoryview]:
    """Yield the frame of each chunk in two pieces: the head and the data."""
    for chunk in chunks:
        yield framing.encode_chunk_head(chunk.id, chunk.codec, chunk.size, len(chunk.stored))
        yield chunk.stored


def coalesce(pieces: Iterable[bytes | memoryview]) -> Iterator[bytes | memoryview]:
    """Join small pieces, because each piece costs a write of its own."""
    small: list[bytes | memoryview] = []
    size = 0
    for piece in pieces:
        length = len(piece)
        if length < _COALESCE_SIZE:
            small.append(piece)
            size += length
            if size < _COALESCE_SIZE:
                continue
        if small:
            yield b"".join(small)
            small, size = [], 0
        if length >= _COALESCE_SIZE:
            yield piece
    if small:
        yield b"".join(small)


async def iterate_async(pieces: Iterable[bytes | memoryview]) -> AsyncIterator[bytes | memoryview]:
    """Yield the pieces asynchronously."""
    for piece in pieces:
        yield piece


def split_into_batches(chunks: Sequence[Chunk]) -> Iterator[list[Chunk]]:
    """Split chunks into batches of about `MAX_BATCH_SIZE` bytes."""
    return batch_by_size(
        chunks, lambda chunk: len(chunk.stored) + FRAME_MEMORY_OVERHEAD, MAX_BATCH_SIZE
    )


async def stream_body(
    first: Sequence[bytes | memoryview], along: ChunkProducer
) -> AsyncIterator[bytes | memoryview]:
    """Yield a request body: the first frames, further chunks as produced, and the end frame."""
    for piece in coalesce(first):
        yield piece
    async for chunks in along():
        for piece in coalesce(frames(chunks)):
            yield piece
    yield END_FRAME
