"""The operations of a mount, as the kernel calls them; see `docs/reference/mounts.md`.

An online-only file is fetched at the first write, not when it is opened, because ``touch`` and
many other programs open files for writing without writing to them.
"""

import asyncio
import errno
import os
import stat
from collections.abc import Awaitable, Iterator
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.device.folder.model import local
from aeorsync.device.folder.on_demand.state import MountBridge, to_remote_state
from aeorsync.device.mount.content import ContentReader
from aeorsync.device.mount.local_copies import LocalCopier
from aeorsync.device.mount.namespace import Namespace, make_directory
from aeorsync.device.mount.nodes import DIRECTORY, Node, NodeTable, OpenHandle, identity_of
from aeorsync.device.mount.overlay import Entry, Overlay, backing_mode
from aeorsync.device.mount.saves import Saves
from aeorsync.device.mount.space import DiskSpace
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.durable import write_all_at
from aeorsync.system import files, fuse
from aeorsync.system.interface.changes import FileChange
from aeorsync.system.interface.files import FileDescriptor, posix_error
from aeorsync.system.interface.fuse import (
    AttributeChanges,
    Attributes,
    DiskUsage,
    NodeEntry,
    OpenFile,
    OpenFlags,
    Result,
)

_NAMES_PER_LOOKUP: Final = 32
_DOT_NAMES: Final = (".", "..")
_SECTOR_SIZE: Final = 512
_REOPEN_S: Final = 1.0
_INDEXER_PREFIXES: Final = (
    "baloo_file",
    "gnome-desktop-thumbnail",
    "localsearch-",
    "recollindex",
    "tracker-extract",
    "tracker-miner",
    "tumblerd",
)
"""Programs that read every file they find, and would download a whole mount."""


class _OpenDirectory(msgspec.Struct):
    """A directory with its names at the time when a program began to read it."""

    node: Node
    names: list[str] | None = None


class MountedFolder:
    """Implements `system.interface.fuse.FileSystem`. Belongs to one event loop.

    Attributes:
        last_opened_ns: When each local file was last opened, by path. Eviction prunes it.
    """

    def __init__(
        self,
        overlay: Overlay,
        nodes: NodeTable,
        content: ContentReader,
        copier: LocalCopier,
        space: DiskSpace,
        saves: Saves,
        on_demand: MountBridge,
    ) -> None:
        self._overlay = overlay
        self._nodes = nodes
        self._content = content
        self._copier = copier
        self._space = space
        self._saves = saves
        self._on_demand = on_demand
        self._namespace = Namespace(overlay, nodes, copier, on_demand)
        self._directories: dict[int, _OpenDirectory] = {}
        self._directory_numbers = count(1)
        self._clock = SystemClock()
        self.last_opened_ns: dict[str, int] = {}

    # Names and attributes

    def look_up(self, parent: int, name: str) -> NodeEntry:
        directory = self._nodes[parent]
        folder = directory.path
        if (entry := self._overlay.find(local.join(folder, name))) is None:
            raise posix_error(errno.ENOENT)
        return self._nodes.add_lookup(directory, folder, name, entry)

    def forget(self, node: int, count: int) -> None:
        self._nodes.forget(node, count)

    def get_attributes(self, node: int) -> Attributes:
        found = self._nodes[node]
        if not (handles := self._nodes.handles_of(found)):
            return self._nodes.attributes_of(found, self._current_entry(found))
        if (descriptor := handles[0].descriptor) is not None:
            return self._nodes.attributes_of(found, files.fstat(descriptor))
        state = to_remote_state(self._copier.online_state(found))
        row = "", state.size, state.mtime_ns, state.executable, state.closed, b"", ""
        return self._nodes.attributes_of(found, row)

    async def set_attributes(self, node: int, changes: AttributeChanges) -> Attributes:
        found = self._nodes[node]
        if changes == AttributeChanges():
            return self.get_attributes(node)
        if changes.mode is not None:
            mode = self._nodes.access.mode_to_store(changes.mode)
            mode = backing_mode(mode, is_directory=found.identity == DIRECTORY)
            changes = replace(changes, mode=mode)
        if found.is_online and changes.size is not None:
            await self._copier.make_local(found, is_emptied=changes.size == 0)
        elif found.is_online:
            await self._namespace.set_online_attributes(found, changes)
        if not found.is_online:
            self._set_local_attributes(found, changes)
            self._report(FileChange.CHANGED, found)
        return self.get_attributes(node)

    def _set_local_attributes(self, node: Node, changes: AttributeChanges) -> None:
        handles = self._nodes.handles_of(node)
        usable = [one for one in handles if one.is_writable or changes.size is None]
        if usable and (descriptor := usable[0].descriptor) is not None:
            if changes.size is not None:
                os.ftruncate(descriptor, changes.size)
            if changes.size == 0:
                self._saves.begin(node)
            if changes.mode is not None:
                files.set_mode(descriptor, changes.mode)
            if changes.mtime_ns is not None:
                files.set_times(descriptor, changes.mtime_ns)
            return
        entry, name = self._current_entry(node), node.name or "."
        with self._overlay.parent_directory(node.path) as folder:
            if changes.size is not None:
                with FileDescriptor(files.open_to_update(name, folder)) as opened:
                    os.ftruncate(opened, changes.size)
            is_link = isinstance(entry, os.stat_result) and stat.S_ISLNK(entry.st_mode)
            if changes.mode is not None and node.name and not is_link:  # the root stays private
                Path(files.real_path(folder), name).chmod(changes.mode)
            if changes.mtime_ns is not None:
                files.set_symlink_times(name, folder, changes.mtime_ns)

    def read_link(self, node: int) -> str:
        found = self._nodes[node]
        self._current_entry(found)
        with self._overlay.parent_directory(found.path) as folder:
            return files.read_symlink(found.name, folder)

    def make_directory(self, parent: int, name: str, mode: int) -> Awaitable[NodeEntry]:
        make = partial(make_directory, name, self._nodes.access.mode_to_store(mode))
        return self._namespace.create(self._nodes[parent], name, make)

    def make_symlink(self, parent: int, name: str, target: str) -> Awaitable[NodeEntry]:
        make = partial(files.make_symlink, target, name)
        return self._namespace.create(self._nodes[parent], name, make)

    def unlink(self, parent: int, name: str) -> Awaitable[None]:
        self._space.make_room_for_ledger(is_deletion=True)
        return self._namespace.remove(self._nodes[parent], name, is_directory=False)

    def remove_directory(self, parent: int, name: str) -> Awaitable[None]:
        self._space.make_room_for_ledger(is_deletion=True)
        return self._namespace.remove(self._nodes[parent], name, is_directory=True)

    def rename(
        self, parent: int, name: str, new_parent: int, new_name: str, *, may_replace: bool
    ) -> Awaitable[None]:
        source, target = self._nodes[parent], self._nodes[new_parent]
        return self._namespace.rename(source, name, target, new_name, may_replace=may_replace)

    def disk_usage(self) -> DiskUsage:
        total = self._overlay.space().total
        return DiskUsage(total, min(total, self._space.available()))

    # Files

    async def create(
        self, parent: int, name: str, mode: int, flags: OpenFlags, pid: int
    ) -> tuple[NodeEntry, OpenFile]:
        created: list[int] = []
        mode = self._nodes.access.mode_to_store(mode)

        def make(folder: int) -> None:
            created.append(files.create(name, folder, private=True))
            files.set_mode(created[0], backing_mode(mode, is_directory=False))

        # After ESTALE, the kernel looks the name up again and opens the file that has appeared.
        taken = errno.EEXIST if flags.is_exclusive else errno.ESTALE
        try:
            entry = await self._namespace.create(self._nodes[parent], name, make, taken=taken)
        except BaseException:
            for descriptor in created:
                os.close(descriptor)
            raise
        node = self._nodes[entry.node]
        self._saves.begin(node)
        self._report(FileChange.WRITING, node)
        handle = OpenHandle(node, is_writable=True, descriptor=created[0], pid=pid)
        self._record_writer(handle, created[0])
        return entry, OpenFile(self._nodes.add_handle(handle))

    def open(self, node: int, flags: OpenFlags, pid: int) -> Result[OpenFile]:
        found = self._nodes[node]
        if flags.is_writable or flags.is_truncated:
            return self._open_for_writing(found, pid, is_truncated=flags.is_truncated)
        if found.is_online and _is_indexer(fuse.program_name(pid)):
            synced = self._copier.online_state(found)
            if not self._copier.is_cached(found.path, synced):
                raise posix_error(errno.EACCES)
        opened = self._add_handle(found, pid, is_writable=False)
        # Recorded now, because the kernel may serve the reads from its cache.
        is_watched = self._on_demand.reads.is_watched(found.path)
        if not (is_watched and _is_indexer(fuse.program_name(pid))):
            self._record_read(self._nodes.handles[opened.handle])
        return opened

    async def _open_for_writing(self, node: Node, pid: int, *, is_truncated: bool) -> OpenFile:
        # After ESTALE the kernel repeats an open only once, so the file must stay until then.
        path, opening = node.path, self._nodes.opening
        opening.add(path)
        try:
            if is_truncated:
                await self._copier.make_local(node, is_emptied=True)
            async with self._overlay.changing():  # a pass that has begun may replace the file
                opened = self._add_handle(node, pid, is_writable=True)
        except BaseException:
            asyncio.get_running_loop().call_later(_REOPEN_S, opening.discard, path)
            raise
        opening.discard(path)
        handle = self._nodes.handles[opened.handle]
        if is_truncated:
            try:
                if handle.descriptor is None:
                    raise posix_error(errno.ESTALE)
                os.ftruncate(handle.descriptor, 0)
                self._record_writer(handle, handle.descriptor)
            except OSError:
                self.release(opened.handle)
                raise
            self._saves.begin(node)
            self._report(FileChange.WRITING, node)
        return opened

    def _add_handle(self, node: Node, pid: int, *, is_writable: bool) -> OpenFile:
        entry, path = self._current_entry(node), node.path
        handle = OpenHandle(node, is_writable, pid=pid)
        if isinstance(entry, os.stat_result):
            with self._overlay.parent_directory(path) as folder:
                open_file = files.open_to_update if is_writable else files.open_to_read
                handle.descriptor = open_file(node.name, folder)
            if identity_of(files.fstat(handle.descriptor)) != node.identity:
                os.close(handle.descriptor)  # a download has just replaced the file
                raise posix_error(errno.ESTALE)
            self.last_opened_ns[path] = self._clock.now_ns()
        else:
            handle.online = self._copier.online_state(node)
            handle.reader = self._content.open(self._copier.locate(path, handle.online))
        return OpenFile(self._nodes.add_handle(handle), keeps_cache=node.is_online)

    def read(self, handle: int, offset: int, size: int) -> Result[bytes | memoryview]:
        opened = self._nodes.handles[handle]
        if not opened.has_read and opened.is_writable:
            self._record_read(opened)
        if opened.descriptor is not None:
            return files.read_at(opened.descriptor, size, offset)
        if opened.reader is None:
            raise posix_error(errno.EBADF)
        return opened.reader.read(offset, size)

    def write(self, handle: int, offset: int, data: memoryview) -> Result[int]:
        opened = self._nodes.handles[handle]
        if self._can_write_now(opened, offset, len(data)):
            return self._write_local(opened, offset, data)
        return self._wait_and_write(opened, offset, bytes(data))

    def _can_write_now(self, handle: OpenHandle, offset: int, size: int) -> bool:
        if handle.descriptor is None:
            return False
        if self._space.has_room(size, offset + size):
            return True
        file = files.fstat(handle.descriptor)  # overwriting needs no space, except in a hole
        return offset + size <= file.st_size <= getattr(file, "st_blocks", 0) * _SECTOR_SIZE

    async def _wait_and_write(self, handle: OpenHandle, offset: int, data: bytes) -> int:
        await self._copier.make_local(handle.node)
        if not self._can_write_now(handle, offset, len(data)):
            with self._saves.waiting(handle.node):
                await self._space.wait_for_room(len(data), offset + len(data))
        return self._write_local(handle, offset, data)

    def _write_local(self, handle: OpenHandle, offset: int, data: bytes | memoryview) -> int:
        if handle.descriptor is None:
            raise posix_error(errno.EBADF)
        if not handle.written_bytes:
            self._record_writer(handle, handle.descriptor, offset)
        # The kernel takes a short write of mapped pages for a complete one.
        written = write_all_at(handle.descriptor, [data], offset)
        handle.written_bytes += written
        self._saves.record_write(handle.node)
        self._report(FileChange.WRITING, handle.node)
        return written

    def sync(self, node: int) -> Awaitable[None]:
        found = self._nodes[node]
        if self._saves.end(found):
            self._report(FileChange.WRITING, found)
        descriptors = (one.descriptor for one in self._nodes.handles_of(found))
        own = next((os.dup(one) for one in descriptors if one is not None), None)
        return blocking.run_shielded(self._overlay.sync, found.find_path(), own)

    def release(self, handle: int) -> None:
        opened = self._nodes.remove_handle(handle)
        if opened.reader is not None:
            opened.reader.close()
        if opened.descriptor is not None:
            os.close(opened.descriptor)
        if opened.is_writable:  # even without a write, a remote change may have waited for this
            if not any(other.is_writable for other in self._nodes.handles_of(opened.node)):
                self._saves.end(opened.node)
            self._space.record_closed(opened.written_bytes)
            self._report(FileChange.SAVED, opened.node)

    def close(self) -> None:
        """Close the files that were still open when the file system was unmounted."""
        for handle in list(self._nodes.handles):
            self.release(handle)

    # Directories

    def open_directory(self, node: int) -> int:
        number = next(self._directory_numbers)
        self._directories[number] = _OpenDirectory(self._nodes[node])
        return number

    def read_directory(self, handle: int, offset: int) -> Iterator[tuple[str, int, NodeEntry]]:
        opened = self._directories[handle]
        node, folder = opened.node, opened.node.path
        if opened.names is None or offset == 0:
            opened.names = self._overlay.list_names(folder)
        for at in range(offset, len(_DOT_NAMES)):
            shown = (node.parent or node) if at else node
            yield (
                _DOT_NAMES[at],
                at + 1,
                NodeEntry(0, Attributes(shown.inode, stat.S_IFDIR, 0, 0, 0)),
            )
        first = max(offset - len(_DOT_NAMES), 0)
        for start in range(first, len(opened.names), _NAMES_PER_LOOKUP):
            some = opened.names[start : start + _NAMES_PER_LOOKUP]
            found = zip(some, self._overlay.find_all(folder, some), strict=True)
            for after, (name, entry) in enumerate(found, start + len(_DOT_NAMES) + 1):
                if entry is not None:
                    yield name, after, self._nodes.add_lookup(node, folder, name, entry)

    def release_directory(self, handle: int) -> None:
        del self._directories[handle]

    # Helpers

    def _current_entry(self, node: Node) -> Entry:
        entry = self._overlay.find(node.path)
        if entry is None or identity_of(entry) != node.identity:
            raise posix_error(errno.ESTALE)
        return entry

    def _record_read(self, handle: OpenHandle) -> None:
        """Record which version a program reads, because its next save is based on that."""
        handle.has_read = True
        if handle.descriptor is not None:
            metadata = files.fstat(handle.descriptor)
            version = metadata.st_mtime_ns, metadata.st_size
        elif handle.online is not None:
            version = handle.online.mtime_ns, handle.online.fingerprint.size
        else:
            return
        reads, path = self._on_demand.reads, handle.node.find_path()
        if path is not None and reads.record_read(path, version, handle.pid, self._clock.now_ns()):
            self._report(FileChange.CHANGED, handle.node)  # a pass then stores that it was read

    def _record_writer(
        self, handle: OpenHandle, descriptor: int, offset: int | None = None
    ) -> None:
        """Record who has emptied a file, or is about to write to it at ``offset``."""
        reads = self._on_demand.reads
        if not reads.is_watching:
            return
        metadata = files.fstat(descriptor)
        reads.record_writer(
            local.inode(metadata), handle.pid, self._clock.now_ns(), is_first=offset is None
        )
        if offset == metadata.st_size and (path := handle.node.find_path()):
            reads.record_append(path, (metadata.st_mtime_ns, metadata.st_size))

    def _report(self, change: FileChange, node: Node) -> None:
        if path := node.find_path():
            self._on_demand.report_changes([(change, path)])


def _is_indexer(program: str) -> bool:
    """Whether the executable with this name makes thumbnails or a search index."""
    return "thumbnailer" in program or program.startswith(_INDEXER_PREFIXES)
