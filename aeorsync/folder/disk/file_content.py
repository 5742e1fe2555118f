"""Reads the bytes of a local file: computes its hash, and cuts it into chunks.

One pass over the file does both. One thread reads and cuts; another one hashes the last piece, as
a whole and by chunks, which takes about as long. At most three pieces are in memory.
"""

import os
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache
from typing import Final, TypeAlias

from aeorsync.core.chunks.chunking import MIN_CHUNK, PLAIN, Chunker, Chunking
from aeorsync.core.hashing import chunk_id, content_hash, hasher
from aeorsync.errors import StaleError
from aeorsync.folder.disk.directory import Directory
from aeorsync.folder.model.local import REFERENCE, ChunkRange, Content, Fingerprint
from aeorsync.runtime import bridge

_PIECE: Final = 4 << 20
Cut: TypeAlias = tuple[bytes, int, memoryview | bytes]
"""The id of a chunk, how many bytes of the file it holds, and the chunk."""


@cache
def _hashers() -> ThreadPoolExecutor:
    return ThreadPoolExecutor(2, thread_name_prefix="aeorsync-hash")


class ReadError(StaleError):
    """A file changed while it was read."""

    def __init__(self, message: str = "a file changed while it was read") -> None:
        super().__init__(f"{message}; it is looked at again")


def read_file(folder: Directory, name: str) -> tuple[Fingerprint, Content]:
    """Return how a file looks, and the content that belongs to it.

    Raises:
        ChangedError: It is not a file any more.
        ReadError: It changed meanwhile.
        OSError: It cannot be read.
    """
    handle = folder.open_whole(name)
    try:
        before = os.fstat(handle)
        found = read(handle, folder.owner.chunking, before.st_size)
        after = os.fstat(handle)
    finally:
        os.close(handle)
    if _times(before) != _times(after) or found.size != before.st_size:
        raise ReadError
    seen = Fingerprint.of(before)
    if seen is None:
        raise ReadError
    return seen, found


def hash_of(folder: Directory, name: str) -> bytes:
    """Return the hash of the content that a file has now; `ChangedError` if it is no file."""
    handle = folder.open(name)
    try:
        return hash_open(handle)
    finally:
        os.close(handle)


def hash_open(handle: int, most: int | None = None) -> bytes:
    """Return the hash of an open file, or of its first bytes."""
    whole = hasher()
    for piece in _pieces(handle, most):
        whole.update(piece)
    return whole.digest()


def read(handle: int, chunking: Chunking, hint: int, most: int | None = None) -> Content:
    """Return the content of an open file, or of its first ``most`` bytes.

    ``hint`` is the size that it probably has.
    """
    if most is not None and most <= MIN_CHUNK:
        return of(os.pread(handle, most, 0), chunking)
    data = os.pread(handle, min(hint, MIN_CHUNK) + 1, 0)
    if len(data) <= min(hint, MIN_CHUNK):
        return of(data, chunking)
    cutting = Cutting(handle, chunking, most)
    cut = [REFERENCE.pack(name, size) for name, size, _ in cutting.chunks()]
    return Content(cutting.hash, cutting.size, b"".join(cut))


class Cutting:
    """Reads an open file once, from its start to its end. For one thread at a time."""

    def __init__(self, handle: int, chunking: Chunking, most: int | None = None) -> None:
        """Take an open file, to be read up to ``most`` bytes; the caller closes it."""
        self._handle = handle
        self._chunking = chunking
        self._most = most
        self._whole = hasher()
        self._ahead: Future[list[Cut]] | None = None
        self.size = 0

    @property
    def hash(self) -> bytes:
        """The hash of the whole file; valid after the last chunk."""
        return self._whole.digest()

    def chunks(self) -> Iterator[Cut]:
        """Yield the chunks; their bytes are never overwritten."""
        chunker = Chunker(self._chunking)
        for piece in _pieces(self._handle, self._most):
            self.size += len(piece)
            views = list(chunker.feed(piece))
            named = self._wait()
            self._ahead = _hashers().submit(self._name, piece, views)
            yield from named
        yield from self._wait()
        if rest := chunker.finish():
            yield _cut(rest, self._chunking)

    def _name(self, piece: bytes, views: Iterable[memoryview]) -> list[Cut]:
        self._whole.update(piece)
        return [_cut(view, self._chunking) for view in views]

    def _wait(self) -> list[Cut]:
        """Return the chunks of the last piece, once it is hashed."""
        ahead, self._ahead = self._ahead, None
        return [] if ahead is None else ahead.result()


def of(data: bytes, chunking: Chunking = PLAIN) -> Content:
    """Return the content of a file whose bytes are given."""
    return cut_up(data, chunking)[0]


def cut_up(data: bytes, chunking: Chunking) -> tuple[Content, list[Cut]]:
    """Return the content of a file whose bytes are given, and its chunks."""
    size = len(data)
    if 0 < size <= MIN_CHUNK:
        cut = _cut(data, chunking)
        return Content(content_hash(data), size, REFERENCE.pack(cut[0], size)), [cut]
    chunker = Chunker(chunking)
    cuts = [_cut(view, chunking) for view in chunker.feed(data)]
    if rest := chunker.finish():
        cuts.append(_cut(rest, chunking))
    packed = b"".join([REFERENCE.pack(name, length) for name, length, _ in cuts])
    return Content(content_hash(data), size, packed), cuts


def read_place(
    handle: int, place: ChunkRange, chunking: Chunking
) -> tuple[bytes, memoryview | bytes]:
    """Return the bytes at a place of an open file, and the chunk that holds them.

    Raises `ReadError` if other bytes are there by now.
    """
    data = os.pread(handle, place.size, place.start)
    name, _, chunk = _cut(data, chunking)
    if name != place.id:
        raise ReadError
    return data, chunk


def _cut(part: bytes | memoryview, chunking: Chunking) -> Cut:
    chunk = chunking.to_chunk(part)
    return chunk_id(chunk), len(part), chunk


def _times(seen: os.stat_result) -> tuple[int, int, int]:
    return seen.st_size, seen.st_mtime_ns, seen.st_ctime_ns


def _pieces(handle: int, most: int | None) -> Iterator[bytes]:
    """Yield the file, piece by piece, unless the caller is cancelled."""
    at = 0
    while data := os.pread(handle, _PIECE if most is None else min(_PIECE, most - at), at):
        yield data
        at += len(data)
        bridge.wait_for_end()
