"""Creates, removes and renames the entries of a mount.

Local changes go to the backing folder, and the folder client uploads them. Only online-only files
are renamed on the server directly, because the alternative would be to download them. Offline,
cached ones are made local instead.
"""

import asyncio
import errno
import os
import stat
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from aeorsync.core import modes, temporary_names
from aeorsync.core.versions import clamp_mtime
from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.model import local
from aeorsync.device.folder.moves import mounted
from aeorsync.device.folder.on_demand.rewrites import (
    NewDirectory,
    Rewrite,
    commit_rewrites,
    lacks_chunks,
    require_server,
    would_be_ignored,
)
from aeorsync.device.folder.on_demand.state import (
    MountBridge,
    is_online,
    request_downloads,
    to_remote_state,
)
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.device.mount.local_copies import LocalCopier
from aeorsync.device.mount.nodes import Node, NodeTable
from aeorsync.device.mount.overlay import Entry, Overlay, backing_mode
from aeorsync.device.mount.pins import PinMover, is_server_reachable
from aeorsync.errors import AeorError, DeniedError, NotFoundError, ReadOnlyError, StaleError
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.system import files
from aeorsync.system.interface.changes import FileChange
from aeorsync.system.interface.files import FileDescriptor, posix_error
from aeorsync.system.interface.fuse import AttributeChanges, NodeEntry

_MAX_COPIED_BYTES: Final = 64 << 20
"""A cached file up to this size is made local for a change. A larger one is rewritten remotely."""
_STALE_TRIES: Final = 10
_STALE_RETRY_S: Final = 0.3
_log = get_logger(__name__)


class Namespace:
    """Changes the names of a mount. Belongs to one event loop."""

    def __init__(
        self, overlay: Overlay, nodes: NodeTable, copier: LocalCopier, on_demand: MountBridge
    ) -> None:
        self._overlay = overlay
        self._online = overlay.ledger.online
        self._pins = PinMover(self._online)
        self._nodes = nodes
        self._copier = copier
        self._on_demand = on_demand

    # Creating and removing

    async def create(
        self, parent: Node, name: str, make: Callable[[int], object], *, taken: int = errno.EEXIST
    ) -> NodeEntry:
        """Call ``make`` with a directory's descriptor, unless the name is invalid or ``taken``."""
        async with self._overlay.changing():
            folder = parent.path
            path = _require_valid(self._overlay, local.join(folder, name))
            if self._overlay.find(path) is not None:
                raise posix_error(taken)
            with self._overlay.directory(folder) as directory:
                make(directory)
                found = files.stat(name, directory)
            self._pins.record_creation(path)
        self._report(path)
        return self._nodes.add_lookup(parent, folder, name, found)

    async def remove(self, parent: Node, name: str, *, is_directory: bool) -> None:
        """Remove a file or symlink, or an empty directory."""
        async with self._overlay.changing():
            path = local.join(parent.path, name)
            entry = self._require_entry(path)
            self._require_replaceable(path, entry, by_directory=is_directory)
            if is_directory:
                self._overlay.discard_downloads(path)
            if isinstance(entry, os.stat_result):
                with self._overlay.directory(parent.path) as directory:
                    (files.remove_directory if is_directory else files.remove)(name, directory)
            else:
                self._overlay.touch_directory(parent.path)
            self._online.add_unlinked([path])
            self._pins.record_removal(path)
            self._nodes.detach(parent, name)
        self._report(path)

    # Renaming

    async def rename(
        self, parent: Node, name: str, new_parent: Node, new_name: str, *, may_replace: bool
    ) -> None:
        """Rename an entry. See `FileSystem.rename`."""

        def check() -> tuple[str, str, list[str]]:
            """Return both paths, and the online-only files that have to move."""
            path, new_path = local.join(parent.path, name), local.join(new_parent.path, new_name)
            entry, replaced = (
                self._require_entry(path),
                self._overlay.find(_require_valid(self._overlay, new_path)),
            )
            if replaced is not None:
                if not may_replace:
                    raise posix_error(errno.EEXIST)
                self._require_replaceable(new_path, replaced, by_directory=_is_directory(entry))
            return path, new_path, self._online_files_at(path, entry)

        def rename_locally(path: str, new_path: str) -> None:
            self._rename_local_entries(path, new_path)
            self._nodes.move(parent, name, new_parent, new_name)

        async def rename_remotely() -> None:
            await self._rename_on_both_sides(*check(), rename_locally)

        for _ in range(_STALE_TRIES):
            async with self._overlay.changing():
                path, new_path, online = check()
                if not online:
                    return rename_locally(path, new_path)
            node = self._nodes.child(parent, name)
            if online == [path] and node and await self._should_fetch(node, new_path):
                await self._copier.make_local(node)
            elif await self._is_cached_and_offline(online):
                for file in online:
                    await self._copier.make_path_local(file)
            elif await self._is_ignored([new_path + one[len(path) :] for one in online]):
                raise posix_error(errno.EXDEV)  # programs then copy the files
            else:
                return await self._on_server(rename_remotely)
        raise posix_error(errno.EBUSY)

    async def _rename_on_both_sides(
        self,
        path: str,
        new_path: str,
        online: list[str],
        rename_locally: Callable[[str, str], None],
    ) -> None:
        moves = {file: new_path + file[len(path) :] for file in online}
        context = await self._on_demand.new_context()
        is_whole = await mounted.send_rename(context, path, new_path, is_file=path in moves)
        if not is_whole:
            await self._move_on_server(path, new_path, moves)
        async with self._overlay.changing(holds_gate=True):
            rename_locally(path, new_path)
        if is_whole:
            await mounted.record_rename(context, path, new_path)
            self._update_readers({target: target for target in moves.values()})

    def _online_files_at(self, path: str, entry: Entry) -> list[str]:
        if not isinstance(entry, os.stat_result):
            return [path]
        if not stat.S_ISDIR(entry.st_mode):
            return []
        below = list(self._overlay.local_entries(path))
        on_disk = {one for one, _ in below}
        shown = (
            local.join(folder, name)
            for folder, found in below
            if stat.S_ISDIR(found.st_mode)
            for name in self._online.names_in(folder)
        )
        return [one for one in shown if one not in on_disk]

    async def _should_fetch(self, node: Node, new_path: str) -> bool:
        """Whether to make an online-only file local, so that the folder client renames it."""
        return (
            self._is_cheap_to_fetch(node)
            or local.name(new_path) == IGNORE_FILE_NAME  # its rules must apply at once
            or isinstance(self._overlay.find(new_path), os.stat_result)
            or await self._is_ignored([new_path])
        )

    async def _is_cached_and_offline(self, paths: Sequence[str]) -> bool:
        is_cached = all(map(self._copier.is_path_cached, paths))
        return is_cached and not await is_server_reachable(self._on_demand)

    def _is_cheap_to_fetch(self, node: Node) -> bool:
        synced = self._copier.online_state(node)
        is_small = synced.fingerprint.size <= _MAX_COPIED_BYTES
        return is_small and self._copier.is_cached(node.path, synced)

    async def _is_ignored(self, paths: Sequence[str]) -> bool:
        try:
            context = await self._on_demand.new_context()
        except TimeoutError:
            raise posix_error(errno.EHOSTDOWN) from None
        return await blocking.run(would_be_ignored, context, paths)

    def _rename_local_entries(self, path: str, new_path: str) -> None:
        moved = [one for one, _ in self._overlay.local_entries(path)]
        self._forget_unshown_files([new_path + one[len(path) :] for one in moved[1:]])
        if moved:
            with (
                self._overlay.parent_directory(path) as source,
                self._overlay.parent_directory(new_path) as target,
            ):
                files.replace(local.name(path), local.name(new_path), source, target)
        self._online.add_unlinked(moved)
        self._pins.record_rename(path, new_path)
        for folder in {local.parent(path), local.parent(new_path)}:
            self._overlay.touch_directory(folder)
        self._on_demand.report_changes(
            [(FileChange.CHANGED, path), (FileChange.RENAMED_INTO_PLACE, new_path)]
        )

    def _forget_unshown_files(self, paths: Sequence[str]) -> None:
        """Turn remote files in a directory that does not exist yet back into remote changes.

        A local file that is moved there then conflicts with them, instead of replacing them.
        """
        ledger = self._overlay.ledger
        unshown = {
            path: synced
            for path in paths
            if (synced := ledger.synced_state(path))
            and is_online(synced)
            and not self._online.is_unlinked(path)
        }
        request_downloads(ledger, unshown)
        ledger.forget(unshown)

    async def _move_on_server(self, path: str, new_path: str, moves: Mapping[str, str]) -> None:
        if any(isinstance(self._overlay.find(one), os.stat_result) for one in moves.values()):
            raise StaleError("a local file has appeared at the new name")
        ledger = self._overlay.ledger
        entries = [
            (new_path + one[len(path) :], one, found)
            for one, found in self._overlay.local_entries(path)
        ]
        entries += [
            (one, one, found)
            for one in local.ancestor_folders([new_path])
            if ledger.synced_state(one) is None
            and isinstance(found := self._overlay.find(one), os.stat_result)
        ]
        directories = {
            target: NewDirectory(source, modes.missing_read_bits(found.st_mode))
            for target, source, found in entries
            if stat.S_ISDIR(found.st_mode)
        }
        states = ((one, ledger.synced_state(one)) for one in moves)
        rewrites = [Rewrite(one, moves[one], to_remote_state(it)) for one, it in states if it]
        # These would be replaced, although no program has seen them.
        if path not in moves:
            async with self._overlay.changing(holds_gate=True):
                self._forget_unshown_files(list(moves.values()))
        await self._commit(rewrites, directories)

    # Times and modes

    async def set_online_attributes(self, node: Node, changes: AttributeChanges) -> None:
        """Set the time and mode of an online-only file, or make the file local instead."""
        if (
            node.find_path() is None
            or self._is_cheap_to_fetch(node)
            or await self._is_cached_and_offline([node.path])
        ):
            return await self._copier.make_local(node)

        async def rewrite() -> None:
            if not node.is_online:
                return
            state = before = to_remote_state(self._copier.online_state(node))
            if changes.mtime_ns is not None:
                state = replace(state, mtime_ns=clamp_mtime(changes.mtime_ns))
            if (mode := changes.mode) is not None:
                closed = modes.missing_read_bits(mode)
                state = replace(state, executable=bool(mode & stat.S_IXUSR), closed=closed)
            if state != before:
                await self._commit([Rewrite(node.path, node.path, state)], {})

        try:
            return await self._on_server(rewrite)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
        return await self._copier.make_local(node)

    # Changes on the server

    async def _on_server(self, change: Callable[[], Awaitable[None]]) -> None:
        """Make a change between two passes, and translate its errors."""

        async def alone() -> None:
            async with self._overlay.gate:
                await change()

        try:
            for _ in range(_STALE_TRIES):
                # A pass may hang on a silent server, so this test comes first.
                await require_server(self._on_demand)
                async with self._on_demand.pass_lock:
                    with suppress(StaleError):
                        return await _run_uninterrupted(alone())
                await asyncio.sleep(_STALE_RETRY_S)  # a pass reads the newer version meanwhile
        except (AeorError, TimeoutError) as error:
            _log.warning("the server did not accept a change", reason=str(error) or "timeout")
            raise posix_error(_error_number(error)) from error
        raise posix_error(errno.EBUSY)

    async def _commit(
        self, rewrites: Sequence[Rewrite], directories: Mapping[str, NewDirectory]
    ) -> None:
        try:
            await commit_rewrites(self._on_demand, rewrites, directories)
        except AeorError, TimeoutError:
            # A full pass finds out what was committed, and creates the new directories.
            self._on_demand.report_changes([(FileChange.EVERYTHING, "")])
            raise
        self._update_readers({one.source: one.target for one in rewrites})

    def _update_readers(self, targets: Mapping[str, str]) -> None:
        """Let open online-only files read their versions at the ``targets`` of their paths."""
        for handle in self._nodes.handles.values():
            target = targets.get(handle.node.find_path() or "")
            if target and handle.reader and handle.online:
                handle.online = self._overlay.ledger.synced_state(target) or handle.online
                handle.reader.file = self._copier.locate(target, handle.online)

    # Checks

    def _require_entry(self, path: str) -> Entry:
        if (entry := self._overlay.find(path)) is None:
            raise posix_error(errno.ENOENT)
        return entry

    def _require_replaceable(self, path: str, entry: Entry, *, by_directory: bool) -> None:
        if _is_directory(entry) != by_directory:
            raise posix_error(errno.ENOTDIR if by_directory else errno.EISDIR)
        if by_directory and not self._overlay.is_empty(path):
            raise posix_error(errno.ENOTEMPTY)

    def _report(self, path: str) -> None:
        self._on_demand.report_changes([(FileChange.CHANGED, path)])


def make_directory(name: str, mode: int, parent: int) -> None:
    """Create a directory with exactly this mode, whatever the umask of this process."""
    files.make_directory(name, parent, private=True)
    with FileDescriptor(files.open_subdirectory(name, parent)) as handle:
        files.set_mode(handle, backing_mode(mode, is_directory=True))


def _require_valid(overlay: Overlay, path: str) -> str:
    """Return a path, after checking that a server can store it."""
    name = local.name(path)
    if temp_names.is_temp(name) and not overlay.is_reserved(name):
        return path
    if path == name and temporary_names.is_desktop_trash(name):
        # File managers then offer to delete the file, and the server's trash keeps it.
        raise posix_error(errno.EPERM)
    if names.path_error(path) is not None:
        raise posix_error(errno.EINVAL if names.is_utf8(path) else errno.EILSEQ)
    return path


def _is_directory(entry: Entry) -> bool:
    return isinstance(entry, os.stat_result) and stat.S_ISDIR(entry.st_mode)


def _error_number(error: AeorError | TimeoutError) -> int:
    if isinstance(error, DeniedError | NotFoundError):
        return errno.EACCES
    if isinstance(error, ReadOnlyError):
        return errno.EROFS
    if lacks_chunks(error):
        return errno.EXDEV  # programs then copy the files
    return errno.EHOSTDOWN if isinstance(error, TimeoutError) or error.retry else errno.EIO


async def _run_uninterrupted(change: Awaitable[None]) -> None:
    """Finish a change even if its caller is interrupted, since a commit cannot be taken back."""
    task = asyncio.ensure_future(change)
    while not task.done():
        with suppress(asyncio.CancelledError):
            await asyncio.wait([task])
    task.result()
