"""Reads the pieces of one version of a private file, and hands out only what its seal vouches for.

A node could mix the pieces of a folder, and each would decrypt. So the ids of all pieces are held
against the seal before the first byte is handed out, and each piece against its id:

    version                 ids come from           pieces come
    -------                 -------------           -----------
    short                   its bytes, read once    from these
    long, there now         the list of changes     by their ids
    long, of the past       its bytes, read once    by reading them again

Pieces are padded, so where one begins in the file is known only from those before or behind it.
A jump decrypts its way from the nearest place that is known, at first from one of the two ends.
"""

from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from aeorsync.client.calls.reading import Download
from aeorsync.client.model import Entry
from aeorsync.core.chunks.chunking import MAX_CHUNK
from aeorsync.core.hashing import hasher
from aeorsync.core.private.keys import FolderKey, piece_size
from aeorsync.errors import BadRequestError, ForgedError
from aeorsync.runtime import bridge
from aeorsync.runtime.concurrency.task_group import prepared

BATCH: Final = 32
"""Pieces that are fetched at a time, about 4 MiB."""
_LENGTH: Final = 4


class Pieces(NamedTuple):
    """The ids that a seal vouches for, and what fetches some of them by number, checked."""

    ids: Sequence[bytes]
    fetch: Callable[[range], Awaitable[Sequence[bytes]]]


class Splitter:
    """Cuts the bytes that a node has of a file into its seal and its pieces."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> list[bytes]:
        """Return the pieces that are whole by now, or raise `ForgedError`."""
        data, at, found = self._rest + data, 0, []
        while len(data) - at >= _LENGTH:
            size = piece_size(data[at : at + _LENGTH])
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
            raise ForgedError("it ends within a piece")


def forged(path: str, flaw: str) -> ForgedError:
    """Return the error about a version whose seal does not hold."""
    error = ForgedError(f"{path} is forged: {flaw}")
    error.path = path
    return error


class PrivateDownload(Download):
    """A private file, or a part of one, being read."""

    def __init__(
        self, entry: Entry, key: FolderKey, pieces: Pieces, start: int, stop: int | None
    ) -> None:
        if start < 0 or (stop is not None and start > stop):
            raise BadRequestError("the part of a file ends before it begins")
        if start > entry.size:
            raise BadRequestError(f"{entry.path} has only {entry.size} bytes")
        self.entry = entry
        self.at = start
        self.stop = entry.size if stop is None else min(stop, entry.size)
        self._key = key
        self._sealed = pieces
        self._buffered = memoryview(b"")
        self._is_whole = (start, self.stop) == (0, entry.size)
        self._hasher = hasher()
        self._starts = {len(pieces.ids): entry.size, 0: 0}  # offsets, by the number of a piece
        self._coming: AsyncGenerator[list[bytes], None] | None = None
        self._ready: deque[bytes] = deque()

    async def close(self) -> None:
        """Stop reading ahead."""
        coming, self._coming = self._coming, None
        self._ready.clear()
        if coming is not None:
            await coming.aclose()

    async def __anext__(self) -> bytes:
        """The next bytes.

        Raises:
            ForgedError: The node gives other pieces than those that were written.
        """
        if self._buffered:
            rest, self._buffered = self._buffered, memoryview(b"")
            return bytes(rest)
        while self.at < self.stop:
            if not self._ready:
                await self._read_on()
            elif part := self._ready.popleft()[: self.stop - self.at]:
                self.at += len(part)
                return part
        if self._is_whole and self._hasher.hexdigest() != self.entry.content_hash:
            raise forged(self.entry.path, "its content is not the one that its seal names")
        raise StopAsyncIteration

    async def _read_on(self) -> None:
        self._coming = self._coming or self._parts(self.at)
        try:
            parts = await anext(self._coming, None)
        except BaseException:
            self._coming = None  # so that the next attempt begins here again
            raise
        if parts is None:
            raise forged(self.entry.path, "it is shorter than its seal says")
        self._ready.extend(parts)

    async def _parts(self, at: int) -> AsyncGenerator[list[bytes], None]:
        """Yield the file from an offset on."""
        number = await self._number_before(at)
        offset = self._starts[number]
        async with aclosing(prepared(self._fetched(number))) as batches:
            async for batch in batches:
                parts = []
                for part in await bridge.run(self._decrypt, batch):
                    if offset + len(part) > at:
                        parts.append(part[max(0, at - offset) :])
                    number, offset = number + 1, offset + len(part)
                    self._starts[number] = offset
                if self._is_whole:
                    for part in parts:
                        self._hasher.update(part)
                yield parts

    async def _fetched(self, number: int) -> AsyncGenerator[Sequence[bytes], None]:
        """Yield the pieces from one on; after a jump few at first, since another may follow."""
        end, some = len(self._sealed.ids), BATCH if self._is_whole else 1
        while number < end:
            yield await self._sealed.fetch(range(number, min(number + some, end)))
            number, some = number + some, min(2 * some, BATCH)

    async def _number_before(self, at: int) -> int:
        """Return a piece from which to read on to an offset; walks back to it if that is near."""
        starts, some = self._starts, 1
        while True:
            before = max(number for number, offset in starts.items() if offset <= at)
            behind = min((number for number in starts if number > before), default=before)
            if behind <= before + 1 or at - starts[before] <= starts[behind] - at:
                return before
            wanted = range(max(before + 1, behind - some), behind)
            parts = await bridge.run(self._decrypt, await self._sealed.fetch(wanted))
            for number, part in zip(reversed(wanted), reversed(parts), strict=True):
                starts[number] = starts[number + 1] - len(part)
            some = min(2 * some, BATCH)

    def _decrypt(self, pieces: Sequence[bytes]) -> list[bytes]:
        try:
            return list(map(self._key.from_chunk, pieces))
        except ForgedError as error:
            raise forged(self.entry.path, error.message) from error
