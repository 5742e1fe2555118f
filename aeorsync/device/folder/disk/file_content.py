"""Reads local files for upload: their hashes, chunks and permissions.

Data is accepted only if the file's fingerprint is unchanged afterwards, or if each chunk has the
expected hash. A large file is read once for both its hash and its chunks. One thread reads and
splits it, while another hashes the previous piece as a whole and by chunks, which takes about as
long. At most three pieces are in memory.
"""

import os
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache
from typing import Final, Self

import msgspec

from aeorsync.core.chunks.chunking import MIN_CHUNK, PLAIN, Chunker, Chunking
from aeorsync.core.hashing import chunk_id, content_hash, hasher
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import CHUNK_REFERENCE, ChunkRange, Content, Fingerprint
from aeorsync.device.folder.model.steps import Upload
from aeorsync.errors import AeorError, StaleError
from aeorsync.runtime import blocking
from aeorsync.system import files

_CHANGED_MESSAGE: Final = "it changed while it was read; it will be checked again"
_NON_EXECUTABLE_MODE: Final = stat.S_IFREG
_EXECUTABLE_MODE: Final = stat.S_IFREG | stat.S_IXUSR
_TYPE_AND_EXECUTE_MASK: Final = 0o170000 | stat.S_IXUSR
_READ_BLOCK_SIZE: Final = 4 << 20
type HashedChunk = tuple[bytes, int, memoryview | bytes]
"""The id of a chunk, how many bytes of the file it holds, and the chunk."""


class ReadResults(msgspec.Struct):
    """The result of reading files that the scan left unread.

    Attributes:
        modes: The permission bits that the files had with this content.
        chunks: The chunks of the files, by ID.
        failed: Files that have changed or cannot be read, with the error.
    """

    contents: dict[str, Content] = {}
    modes: dict[str, int] = {}
    data: dict[str, bytes] = {}
    chunks: dict[bytes, memoryview | bytes] = {}
    failed: dict[str, AeorError] = {}


def read_files(
    root: SafeRoot, fingerprints: Mapping[str, Fingerprint], *, keep_data: bool = True
) -> ReadResults:
    """Read whole files whose fingerprints are unchanged since the scan. Blocking.

    With ``keep_data`` their data is returned too, so all of them must fit into memory.
    """
    found = ReadResults()
    with ParentDirectoryCache(root) as parents:
        for path, fingerprint in fingerprints.items():
            try:
                folder = parents.open_parent(path)
                with (
                    translate_disk_errors(path),
                    folder.open_for_hashing(local.name(path)) as handle,
                ):
                    if keep_data:
                        data = files.read_at(handle, fingerprint.size, 0)
                        content, hashed_chunks = split_into_chunks(data, root.chunking)
                    else:
                        require_unchanged(handle, fingerprint)  # else a long file is read in vain
                        data, hashed_chunks = b"", []
                        content = read_content(handle, root.chunking, fingerprint.size)
                    # Any write since the scan would have changed the fingerprint.
                    found.modes[path] = require_unchanged(handle, fingerprint)
            except AeorError as error:
                found.failed[path] = error
                continue
            found.contents[path] = content
            if keep_data:
                found.data[path] = data
                for name, _, chunk in hashed_chunks:
                    found.chunks[name] = chunk
    return found


def hash_edited_file(root: SafeRoot, source: Upload, *, may_grow: bool) -> Content:
    """Read a file of any size, of which the server has another version; see `require_content`."""
    with root.open_parent(source.path) as (folder, name), folder.open_for_hashing(name) as handle:
        found = read_content(
            handle, root.chunking, source.fingerprint.size, source.fingerprint.size
        )
        require_content(handle, source.fingerprint, found, may_grow=may_grow)
    return found


def require_content(
    handle: int, fingerprint: Fingerprint, found: Content, *, may_grow: bool
) -> None:
    """Raise `StaleError` unless an open file still has the content that was read.

    With ``may_grow`` it is enough that the file begins with that content, like a growing log. The
    content is then read again. If both reads match, the file had all of it at one moment in
    between.
    """
    seen = files.fstat(handle)
    if found.size == fingerprint.size:
        if Fingerprint.from_stat(seen) == fingerprint:
            return
        has_grown = (
            may_grow
            and seen.st_size >= fingerprint.size
            and local.inode(seen) == fingerprint.inode
        )
        if has_grown and hash_file(handle, fingerprint.size) == found.hash:
            return
    raise StaleError(_CHANGED_MESSAGE)


class ParentDirectoryCache:
    """Keeps the last path's parent directory open, since the next path often shares it."""

    def __init__(self, root: SafeRoot) -> None:
        self._root = root
        self._folder: Directory | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._close()

    def open_parent(self, path: str) -> Directory:
        """Open a path's parent directory, which stays valid until the next call.

        Raises the same errors as `SafeRoot.open_directory`.
        """
        parent = local.parent(path)
        if self._folder is None or self._folder.path != parent:
            self._close()
            with translate_disk_errors(parent):
                self._folder = Directory(
                    self._root.settings, self._root.open_descriptor(parent), parent
                )
        return self._folder

    def _close(self) -> None:
        if self._folder is not None:
            os.close(self._folder.handle)
        self._folder = None


def read_modes(root: SafeRoot, paths: Iterable[str]) -> dict[str, int] | None:
    """Return the permission bits of the paths that still exist. Blocking.

    Returns None if the disk has no permissions (FAT, exFAT, NTFS, SMB) and shows every file as
    executable. An upload from such a disk sends no permissions, so the server keeps those it has.
    """
    if not root.has_modes:
        return None
    found: dict[str, int] = {}
    with ParentDirectoryCache(root) as parents:
        for path in paths:
            try:
                seen = parents.open_parent(path).stat(local.name(path))
            except AeorError, OSError:
                continue  # the upload reports it
            if seen is not None:
                found[path] = seen.st_mode & 0o777
    return found


def require_unchanged(handle: int, fingerprint: Fingerprint) -> int:
    """Return the permission bits of an open file. Raise `StaleError` if it has changed."""
    found = files.fstat(handle)
    fingerprints = found.st_size, found.st_mtime_ns, found.st_ctime_ns, found.st_ino
    # The quick comparison mostly suffices; else compare the fingerprints.
    is_same = fingerprints == fingerprint[1:5] and found.st_mode & _TYPE_AND_EXECUTE_MASK == (
        _EXECUTABLE_MODE if fingerprint.executable else _NON_EXECUTABLE_MODE
    )
    if not is_same and (not fingerprint.is_file or Fingerprint.from_stat(found) != fingerprint):
        raise StaleError(_CHANGED_MESSAGE)
    return found.st_mode & 0o777


@cache
def _hash_thread_pool() -> ThreadPoolExecutor:
    return ThreadPoolExecutor(2, thread_name_prefix="aeorsync-hash")


def read_file(folder: Directory, name: str) -> tuple[Fingerprint, Content]:
    """Return a file's fingerprint and content. Raise `StaleError` if it changes."""
    with folder.open_for_hashing(name) as handle:
        seen = Fingerprint.from_stat(files.fstat(handle))
        found = seen and read_content(handle, folder.settings.chunking, seen.size)
        if seen is None or found is None or found.size != seen.size:
            raise StaleError(_CHANGED_MESSAGE)
        require_unchanged(handle, seen)
    return seen, found


def read_hash_or_target(folder: Directory, name: str, kind: Kind) -> bytes:
    """Return the hash of a file as it is now, or the target of a symlink."""
    if kind is Kind.SYMLINK:
        return os.fsencode(folder.read_link(name))
    with folder.open(name) as handle:
        return hash_file(handle)


def hash_unchanged_file(folder: Directory, name: str, fingerprint: Fingerprint) -> bytes:
    """Return the hash of a file. Raise `StaleError` if it has another fingerprint."""
    if folder.fingerprint(name) != fingerprint:
        raise StaleError(_CHANGED_MESSAGE)
    with folder.open(name) as handle:
        found = hash_file(handle, fingerprint.size)
        require_unchanged(handle, fingerprint)
    return found


def hash_file(handle: int, max_bytes: int | None = None) -> bytes:
    """Return the hash of an open file, or of its first ``max_bytes`` bytes."""
    whole = hasher()
    for piece in _read_blocks(handle, max_bytes):
        whole.update(piece)
    return whole.digest()


def read_content(
    handle: int, chunking: Chunking, hint: int, max_bytes: int | None = None
) -> Content:
    """Return the content of an open file, or of its first ``max_bytes`` bytes.

    ``hint`` is its probable size.
    """
    if max_bytes is not None and max_bytes <= MIN_CHUNK:
        return content_from_bytes(files.read_at(handle, max_bytes, 0), chunking)
    data = files.read_at(handle, min(hint, MIN_CHUNK) + 1, 0)
    if len(data) <= min(hint, MIN_CHUNK):
        return content_from_bytes(data, chunking)
    chunker = FileChunker(handle, chunking, max_bytes)
    packed = bytearray()
    for name, size, _ in chunker.chunks():
        packed += CHUNK_REFERENCE.pack(name, size)
    return Content(chunker.hash, chunker.size, bytes(packed))


class FileChunker:
    """Hashes an open file and splits it into chunks in one read. For one thread at a time."""

    def __init__(self, handle: int, chunking: Chunking, max_bytes: int | None = None) -> None:
        """Read at most ``max_bytes`` of an open file, which the caller closes."""
        self._handle = handle
        self._chunking = chunking
        self._max_bytes = max_bytes
        self._file_hasher = hasher()
        self._pending_hash: Future[list[HashedChunk]] | None = None
        self.size = 0

    @property
    def hash(self) -> bytes:
        """The hash of the whole file; valid after the last chunk."""
        return self._file_hasher.digest()

    def chunks(self, block_limit: Callable[[], int] | None = None) -> Iterator[HashedChunk]:
        """Yield the chunks; their bytes are never overwritten.

        A chunk keeps the whole block that was read with it in memory. ``block_limit`` returns the
        maximum size of the next block.
        """
        chunker = Chunker(self._chunking)
        for piece in _read_blocks(self._handle, self._max_bytes, block_limit):
            self.size += len(piece)
            views = list(chunker.feed(piece))
            named = self._wait_for_hashed_chunks()
            if self.size == self._max_bytes:  # nothing is left to read meanwhile
                yield from named + self._hash_piece(piece, views)
                break
            self._pending_hash = _hash_thread_pool().submit(self._hash_piece, piece, views)
            yield from named
        yield from self._wait_for_hashed_chunks()
        if rest := chunker.finish():
            yield _make_chunk(rest, self._chunking)

    def _hash_piece(self, piece: bytes, views: Iterable[memoryview]) -> list[HashedChunk]:
        self._file_hasher.update(piece)
        return [_make_chunk(view, self._chunking) for view in views]

    def _wait_for_hashed_chunks(self) -> list[HashedChunk]:
        """Return the chunks of the last piece, once it is hashed."""
        ahead, self._pending_hash = self._pending_hash, None
        return [] if ahead is None else ahead.result()


def content_from_bytes(data: bytes, chunking: Chunking = PLAIN) -> Content:
    """Return the content of a file whose bytes are given."""
    return split_into_chunks(data, chunking)[0]


def split_into_chunks(data: bytes, chunking: Chunking) -> tuple[Content, list[HashedChunk]]:
    """Return the content of a file whose bytes are given, and its chunks."""
    size = len(data)
    if 0 < size <= MIN_CHUNK:
        cut = _make_chunk(data, chunking)
        return Content(content_hash(data), size, CHUNK_REFERENCE.pack(cut[0], size)), [cut]
    chunker = Chunker(chunking)
    hashed_chunks = [_make_chunk(view, chunking) for view in chunker.feed(data)]
    if rest := chunker.finish():
        hashed_chunks.append(_make_chunk(rest, chunking))
    packed = b"".join([CHUNK_REFERENCE.pack(name, length) for name, length, _ in hashed_chunks])
    return Content(content_hash(data), size, packed), hashed_chunks


def read_range(
    handle: int, chunk_range: ChunkRange, chunking: Chunking
) -> tuple[bytes, memoryview | bytes]:
    """Return the data in a range of an open file, and the chunk that holds it.

    Raises `StaleError` if the data no longer matches the chunk's ID.
    """
    data = files.read_at(handle, chunk_range.size, chunk_range.start)
    name, _, chunk = _make_chunk(data, chunking)
    if name != chunk_range.id:
        raise StaleError(_CHANGED_MESSAGE)
    return data, chunk


def _make_chunk(part: bytes | memoryview, chunking: Chunking) -> HashedChunk:
    chunk = chunking.to_chunk(part)
    return chunk_id(chunk), len(part), chunk


def _read_blocks(
    handle: int, max_bytes: int | None, block_limit: Callable[[], int] | None = None
) -> Iterator[bytes]:
    """Yield the file, piece by piece, unless the caller is cancelled."""
    at = 0
    while True:
        size = _READ_BLOCK_SIZE if block_limit is None else min(_READ_BLOCK_SIZE, block_limit())
        data = files.read_at(handle, size if max_bytes is None else min(size, max_bytes - at), at)
        if not data:
            return
        yield data
        at += len(data)
        blocking.raise_if_cancelled()
