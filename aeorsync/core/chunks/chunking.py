"""Cuts the bytes of a file into chunks.

The content decides where a chunk ends (FastCDC, normalised), so a byte inserted at the head of a
large file changes one or two chunks and leaves all others as they were. The parameters are part of
the format: after a change of one, every client would send its files again.

A chunk is cut from its own first byte onward, so the cuts depend on the content alone and not on
how the bytes arrived.
"""

from collections.abc import Iterator
from functools import cache
from typing import TYPE_CHECKING

from aeorsync.core.hashing import Buffer

if TYPE_CHECKING:
    from pyfastcdc import FastCDC

MIN_CHUNK = 64 * 1024
AVERAGE_CHUNK = 128 * 1024
MAX_CHUNK = 256 * 1024
"""Also the maximum chunk size of the wire protocol."""


@cache
def _get_chunker() -> FastCDC:
    from pyfastcdc import FastCDC  # noqa: PLC0415  # import only when chunking is needed

    return FastCDC(avg_size=AVERAGE_CHUNK, min_size=MIN_CHUNK, max_size=MAX_CHUNK)


class Chunking:
    """The strategy that splits a file into chunks. Private folders use their own."""

    longest = MAX_CHUNK

    def lengths(self, data: Buffer) -> Iterator[int]:
        """Yield the lengths of the parts into which some bytes are cut."""
        return (part.length for part in _get_chunker().cut_buf(data))

    def to_chunk(self, part: bytes | memoryview) -> bytes | memoryview:
        """Return the chunk that holds a part of a file."""
        return part

    def from_chunk(self, chunk: Buffer) -> Buffer:
        """Return the part of a file that a chunk holds; it may be the chunk's own memory."""
        return chunk


PLAIN = Chunking()


class Chunker:
    """Cuts one file. Feed it in order, then call `finish` once; not for use by two threads."""

    def __init__(self, chunking: Chunking = PLAIN) -> None:
        self._chunking = chunking
        self._rest = b""
        # Bytes fed so far minus bytes of chunks yielded so far; checked against `_rest`.
        self._pending_bytes = 0

    @property
    def pending_bytes(self) -> int:
        """The number of bytes that were fed after the last cut."""
        return self._pending_bytes

    def feed(self, data: bytes) -> Iterator[memoryview]:
        """Yield the chunks whose end is certain by now, as views of ``data`` or of copies.

        Read all of them before the next call. Keeps less than `MAX_CHUNK` bytes back.

        Raises `RuntimeError` if the chunks do not add up to the data. This is a defect of this
        module, and the file must not be stored.
        """
        self._pending_bytes += len(data)
        for chunk in self._split(data):
            self._pending_bytes -= len(chunk)
            yield chunk
        if self._pending_bytes != len(self._rest):
            message = "the chunks of a file do not add up to its bytes"
            raise RuntimeError(message)

    def _split(self, data: bytes) -> Iterator[memoryview]:
        new_data = memoryview(data)
        if before := len(self._rest):
            # Copies no more than the first chunk can hold.
            joined = self._rest + new_data[: self._chunking.longest - before]
            first = next(self._final_boundaries(joined), 0)
            if not first:
                self._rest = joined
                return
            yield memoryview(joined)[:first]
            if first >= before:
                new_data = new_data[first - before :]
            else:
                # The chunker reads two bytes at a time, so it had not yet seen an odd last byte.
                new_data = memoryview(self._rest[first:] + data)
        start = 0
        for stop in self._final_boundaries(new_data):
            yield new_data[start:stop]
            start = stop
        self._rest = bytes(new_data[start:])

    def _final_boundaries(self, data: Buffer) -> Iterator[int]:
        """Yield chunk boundaries, except a boundary that more data could still move."""
        stop = 0
        for length in self._chunking.lengths(data):
            stop += length
            if stop < len(data) or length == self._chunking.longest:
                yield stop

    def finish(self) -> bytes:
        """Return the last chunk; empty when the file was empty or ended on a cut."""
        rest, self._rest, self._pending_bytes = self._rest, b"", 0
        return rest
