"""Reads the encrypted pieces of one file version and returns only authenticated data.

A node could mix pieces from the same folder, and each would still decrypt. The IDs of all pieces
are therefore verified against the authenticated header before the first byte is returned, and each
piece is verified against its ID:

    version                 IDs come from           pieces come from
    -------                 -------------           ----------------
    small                   one read of its bytes   the same read
    large, current content  the change feed         requests by ID
    large, past content     one read of its bytes   a second read

Pieces are padded, so the file offset of a piece is known only from the header or its neighbors. A
seek decrypts pieces starting from the nearest known offset. In a file whose header has no offsets,
that is initially one of its ends.
"""

from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from aeorsync.client.calls.reads import Download
from aeorsync.client.model import Entry
from aeorsync.core.chunks.chunking import MAX_CHUNK
from aeorsync.core.hashing import hasher
from aeorsync.core.private.keys import FolderKey, piece_size
from aeorsync.errors import BadRequestError, ForgedError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import prefetch

PIECES_PER_FETCH: Final = 32
"""Pieces that are fetched at a time, about 4 MiB."""
_LENGTH_PREFIX_SIZE: Final = 4


class EncryptedPieces(NamedTuple):
    """The authenticated piece IDs, and a function that fetches and verifies pieces by index."""

    ids: Sequence[bytes]
    fetch: Callable[[range], Awaitable[Sequence[bytes]]]
    # The known file offsets by piece index. All downloads of a version share and extend them.
    starts: dict[int, int] | None = None
    is_just_read: bool = False  # whether all pieces were downloaded to find the IDs


class PieceSplitter:
    """Splits a file's stored bytes into its authenticated header and its pieces."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> list[bytes]:
        """Return the pieces that are now complete, or raise `ForgedError`."""
        data, at, found = self._rest + data, 0, []
        while len(data) - at >= _LENGTH_PREFIX_SIZE:
            size = piece_size(data[at : at + _LENGTH_PREFIX_SIZE])
            if size > MAX_CHUNK:
                raise ForgedError("it was written or changed without the key")
            if at + size > len(data):
                break
            found.append(data[at : at + size])
            at += size
        self._rest = data[at:]
        return found

    def finish(self) -> None:
        """Raise `ForgedError` if the bytes end within a piece."""
        if self._rest:
            raise ForgedError("it ends in the middle of an encrypted piece")


def forged_error(path: str, flaw: str) -> ForgedError:
    """Return the error for a version that fails authentication."""
    error = ForgedError(f"{path} is forged: {flaw}")
    error.path = path
    return error


class PrivateDownload(Download):
    """A streaming download of a private file or a byte range of it."""

    def __init__(
        self, entry: Entry, key: FolderKey, pieces: EncryptedPieces, start: int, stop: int | None
    ) -> None:
        if start < 0 or (stop is not None and start > stop):
            raise BadRequestError("the byte range ends before it starts")
        if start > entry.size:
            raise BadRequestError(f"{entry.path} has only {entry.size} bytes")
        self.entry = entry
        self.at = start
        self.stop = entry.size if stop is None else min(stop, entry.size)
        self._key = key
        self._encrypted_pieces = pieces
        self._buffered = memoryview(b"")
        self._is_whole = (start, self.stop) == (0, entry.size)
        self._hasher = hasher()
        self._starts = {} if pieces.starts is None else pieces.starts
        self._starts |= {len(pieces.ids): entry.size, 0: 0}
        self._stream: AsyncGenerator[list[bytes]] | None = None
        self._ready: deque[bytes] = deque()

    async def close(self) -> None:
        """Stop reading ahead."""
        stream, self._stream = self._stream, None
        self._ready.clear()
        if stream is not None:
            await stream.aclose()

    async def __anext__(self) -> bytes:
        """Return the next decrypted bytes.

        Raises:
            ForgedError: The node returned pieces other than those that were written.
        """
        if self._buffered:
            rest, self._buffered = self._buffered, memoryview(b"")
            return bytes(rest)
        while self.at < self.stop:
            if not self._ready:
                await self._read_more()
            elif part := self._ready.popleft()[: self.stop - self.at]:
                self.at += len(part)
                return part
        if self._is_whole and self._hasher.hexdigest() != self.entry.content_hash:
            raise forged_error(
                self.entry.path, "its content does not match its authenticated header"
            )
        raise StopAsyncIteration

    async def _read_more(self) -> None:
        self._stream = self._stream or self._decrypt_from(self.at)
        try:
            parts = await anext(self._stream, None)
        except BaseException:
            self._stream = None  # so that a retry restarts from this offset
            raise
        if parts is None:
            raise forged_error(
                self.entry.path, "it is shorter than the size in its authenticated header"
            )
        self._ready.extend(parts)

    async def _decrypt_from(self, at: int) -> AsyncGenerator[list[bytes]]:
        """Yield the decrypted content, starting at an offset."""
        index = await self._piece_index_before(at)
        offset = self._starts[index]
        async with aclosing(prefetch(self._fetch_batches(index))) as batches:
            async for batch in batches:
                parts = []
                for part in await blocking.run(self._decrypt, batch):
                    if offset + len(part) > at:
                        parts.append(part[max(0, at - offset) :])
                    index, offset = index + 1, offset + len(part)
                    self._starts[index] = offset
                if self._is_whole:
                    for part in parts:
                        self._hasher.update(part)
                yield parts

    async def _fetch_batches(self, index: int) -> AsyncGenerator[Sequence[bytes]]:
        """Yield batches of pieces, starting at an index.

        Batches start small after a seek, because another seek may follow.
        """
        end = min(
            (known for known, offset in self._starts.items() if offset >= self.stop),
            default=len(self._encrypted_pieces.ids),
        )
        batch_size = PIECES_PER_FETCH if self._is_whole else 1
        while index < end:
            yield await self._encrypted_pieces.fetch(range(index, min(index + batch_size, end)))
            index, batch_size = index + batch_size, min(2 * batch_size, PIECES_PER_FETCH)

    async def _piece_index_before(self, at: int) -> int:
        """Return the index of a piece at or before an offset, walking back if that is nearer."""
        starts, batch_size = self._starts, 1
        while True:
            before = max(index for index, offset in starts.items() if offset <= at)
            after = min((index for index in starts if index > before), default=before)
            if after <= before + 1 or at - starts[before] <= starts[after] - at:
                return before
            wanted = range(max(before + 1, after - batch_size), after)
            parts = await blocking.run(self._decrypt, await self._encrypted_pieces.fetch(wanted))
            for index, part in zip(reversed(wanted), reversed(parts), strict=True):
                starts[index] = starts[index + 1] - len(part)
            batch_size = min(2 * batch_size, PIECES_PER_FETCH)

    def _decrypt(self, pieces: Sequence[bytes]) -> list[bytes]:
        try:
            return list(map(self._key.from_chunk, pieces))
        except ForgedError as error:
            raise forged_error(self.entry.path, error.message) from error
