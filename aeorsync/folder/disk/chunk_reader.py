"""Reads local files for the server: their chunks, checked and compressed, and who may use them."""

import os
import stat
from collections.abc import Iterable, Mapping
from typing import Final, Self

import msgspec

from aeorsync.client.calls.uploading import pack
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, StaleError
from aeorsync.folder.disk import file_content
from aeorsync.folder.disk.directory import Directory
from aeorsync.folder.disk.file_content import read_place
from aeorsync.folder.disk.root import SafeRoot, disk_errors
from aeorsync.folder.model import local
from aeorsync.folder.model.local import ChunkRange, Content, Fingerprint
from aeorsync.folder.model.steps import Upload
from aeorsync.wire.framing import Chunk

_CHANGED: Final = "it changed while it was read; it is looked at again"
_PLAIN: Final = stat.S_IFREG
_RUN: Final = stat.S_IFREG | stat.S_IXUSR
_MODE: Final = 0o170000 | stat.S_IXUSR


class Read(msgspec.Struct):
    """The chunks that were read; ``spoiled`` files have changed or cannot be read."""

    chunks: list[Chunk] = msgspec.field(default_factory=list)
    spoiled: dict[str, AeorError] = msgspec.field(default_factory=dict)


class Fresh(msgspec.Struct):
    """The result of reading files that the scan left unread.

    Attributes:
        modes: Their permission bits while they had that content.
        chunks: Their chunks, by id.
        spoiled: Files that have changed or cannot be read, and why.
    """

    contents: dict[str, Content] = msgspec.field(default_factory=dict)
    modes: dict[str, int] = msgspec.field(default_factory=dict)
    data: dict[str, bytes] = msgspec.field(default_factory=dict)
    chunks: dict[bytes, memoryview | bytes] = msgspec.field(default_factory=dict)
    spoiled: dict[str, AeorError] = msgspec.field(default_factory=dict)


def read_fresh(root: SafeRoot, looks: Mapping[str, Fingerprint], *, keeps: bool = True) -> Fresh:
    """Read some files once, as a whole, if they look as at the scan. Blocking.

    With ``keeps`` their bytes are returned, so all of them together have to fit into memory.
    """
    found = Fresh()
    with Holder(root) as held:
        for path, here in looks.items():
            try:
                folder = held.folder_of(path)
                with disk_errors(path):
                    handle = folder.open_whole(local.name(path))
                    try:
                        if keeps:
                            data = os.pread(handle, here.size, 0)
                            content, cuts = file_content.cut_up(data, root.chunking)
                        else:
                            # A long file that has changed would be read in vain.
                            require_unchanged(handle, here)
                            data, cuts = b"", []
                            content = file_content.read(handle, root.chunking, here.size)
                        # Whatever happened since the scan has changed how the file looks.
                        found.modes[path] = require_unchanged(handle, here)
                    finally:
                        os.close(handle)
            except AeorError as error:
                found.spoiled[path] = error
                continue
            found.contents[path] = content
            if keeps:
                found.data[path] = data
                for name, _, chunk in cuts:
                    found.chunks[name] = chunk
    return found


def read_edited(root: SafeRoot, source: Upload, *, may_grow: bool = False) -> Content:
    """Read a file of any size, of which the server has another version. Blocking.

    For ``may_grow`` see `has_still`.

    Raises:
        AeorError: It has changed, or cannot be read.
    """
    size = source.here.size
    with Holder(root) as held:
        folder = held.folder_of(source.path)
        with disk_errors(source.path):
            handle = folder.open_whole(local.name(source.path))
            try:
                found = file_content.read(handle, root.chunking, size, size)
                if not has_still(handle, source.here, found, may_grow=may_grow):
                    raise StaleError(_CHANGED)
            finally:
                os.close(handle)
    return found


def has_still(handle: int, here: Fingerprint, found: Content, *, may_grow: bool) -> bool:
    """Whether an open file, which looked like ``here``, still has the content read. Blocking.

    With ``may_grow`` it is enough that the file begins with that content, as a log does that grows
    all the time. The content is read again: if it is the same both times, the file had all of it
    at one moment in between.
    """
    if found.size != here.size:
        return False
    seen = os.fstat(handle)
    if Fingerprint.of(seen) == here:
        return True
    if not may_grow or seen.st_size < here.size or local.inode(seen) != here.inode:
        return False
    return file_content.hash_open(handle, here.size) == found.hash


def read_wanted(
    root: SafeRoot,
    sources: Iterable[Upload],
    wanted: Iterable[bytes],
    fresh: Fresh,
) -> Read:
    """Read those chunks of some files that the server wants, each once. Blocking.

    Those of the ``fresh`` files are in memory already.
    """
    found = Read()
    left = set(wanted)
    with Holder(root) as held:
        for source in sources:
            packed = source.content.chunks if source.content else b""
            if source.path in fresh.data:
                for name in local.ids(packed):
                    if name in left:
                        left.remove(name)
                        found.chunks.append(pack(name, fresh.chunks[name]))
                continue
            places = [place for place in local.places(packed) if place.id in left]
            try:
                found.chunks += _read_places(held, source, places) if places else ()
            except AeorError as error:
                found.spoiled[source.path] = error
                continue
            left.difference_update(place.id for place in places)
    return found


def read_some(root: SafeRoot, source: Upload, places: list[ChunkRange]) -> list[Chunk]:
    """Read some chunks of one file; raise if it has changed or cannot be read. Blocking."""
    with Holder(root) as held:
        return _read_places(held, source, places)


class Holder:
    """Keeps the folder of the last path open, since the next path is mostly in the same one."""

    def __init__(self, root: SafeRoot) -> None:
        self._root = root
        self._folder: Directory | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._let_go()

    def folder_of(self, path: str) -> Directory:
        """Return the folder that holds a path, as `SafeRoot.folder`; valid until the next call."""
        parent = path.rpartition("/")[0]
        if self._folder is None or self._folder.path != parent:
            self._let_go()
            with disk_errors(parent):
                self._folder = Directory(self._root.owner, self._root.walk(parent), parent)
        return self._folder

    def _let_go(self) -> None:
        if self._folder is not None:
            os.close(self._folder.handle)
        self._folder = None


def _read_places(held: Holder, source: Upload, places: list[ChunkRange]) -> list[Chunk]:
    # `read_place` checks each chunk's hash, so it does not matter what else has changed.
    folder = held.folder_of(source.path)
    with disk_errors(source.path):
        handle = folder.open(local.name(source.path))
        try:
            return [
                pack(one.id, read_place(handle, one, folder.owner.chunking)[1]) for one in places
            ]
        finally:
            os.close(handle)


def modes_of(root: SafeRoot, paths: Iterable[str]) -> dict[str, int] | None:
    """Return the permission bits of files and folders, without what is gone. Blocking.

    None where the disk has no permissions (FAT, exFAT, NTFS, SMB): it shows every file as
    executable. An upload from there says nothing of them, so the server keeps those it has.
    """
    if not root.has_modes:
        return None
    found: dict[str, int] = {}
    with Holder(root) as held:
        for path in paths:
            try:
                folder = held.folder_of(path)
                with disk_errors(path):
                    seen = folder.stat(local.name(path))
            except AeorError:
                continue  # the upload reports it
            if seen is not None:
                found[path] = seen.st_mode & 0o777
    return found


def require_unchanged(handle: int, here: Fingerprint) -> int:
    """Return the permission bits of an open file; `StaleError` if it looks different."""
    found = os.fstat(handle)
    looks = found.st_size, found.st_mtime_ns, found.st_ctime_ns, found.st_ino
    # The quick comparison mostly suffices; else compare the fingerprints.
    is_same = looks == here[1:5] and found.st_mode & _MODE == (_RUN if here.executable else _PLAIN)
    if not is_same and (here.kind is not Kind.FILE or Fingerprint.of(found) != here):
        raise StaleError(_CHANGED)
    return found.st_mode & 0o777
