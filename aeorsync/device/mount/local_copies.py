"""Turns an online-only file into a local one, so that it can be changed."""

import asyncio
import errno
import os
import shutil
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.permissions import Permissions
from aeorsync.device.folder.on_demand.state import to_remote_state
from aeorsync.device.mount.content import ContentReader, RemoteFile
from aeorsync.device.mount.nodes import Node, NodeTable, identity_of
from aeorsync.device.mount.overlay import Overlay, online_mode
from aeorsync.device.mount.space import DiskSpace
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor, posix_error
from aeorsync.system.interface.fuse import ROOT_NODE

Locator = Callable[[str, SyncedState], RemoteFile]
"""Returns where the server has the content of a path's synced version."""
_LINGER_S: Final = 5.0
"""A download continues this long without a caller, as an interrupted call is usually repeated."""


class _Copy(msgspec.Struct):
    """A running `LocalCopier.make_local`, and the calls that wait for it."""

    task: asyncio.Task[None]
    callers: int = 0
    timer: asyncio.TimerHandle | None = None


class LocalCopier:
    """Puts online-only files into the backing folder. Belongs to one event loop."""

    def __init__(
        self,
        overlay: Overlay,
        nodes: NodeTable,
        content: ContentReader,
        space: DiskSpace,
        locate: Locator,
        staging: Path,
    ) -> None:
        """``staging`` is a directory for incomplete files, on the backing folder's disk."""
        self._overlay = overlay
        self._nodes = nodes
        self._content = content
        self.locate = locate
        self._staging = staging
        self._space = space
        self._copies: dict[int, _Copy] = {}  # by node number
        shutil.rmtree(staging, ignore_errors=True)

    def online_state(self, node: Node) -> SyncedState:
        """Return the version of an online-only node. Raise ``ESTALE`` if it is gone."""
        if (path := node.find_path()) is not None and self._is_current(node, path):
            synced = self._overlay.ledger.synced_state(path)
            if synced is not None:
                return synced
        for handle in self._nodes.handles_of(node):
            if handle.online is not None:
                return handle.online
        raise posix_error(errno.ESTALE)

    def is_cached(self, path: str, synced: SyncedState) -> bool:
        """Whether a version can be read without the network."""
        return self._content.is_cached(self.locate(path, synced))

    def is_path_cached(self, path: str) -> bool:
        """Whether the synced version of a path can be read without the network."""
        synced = self._overlay.ledger.synced_state(path)
        return synced is not None and self.is_cached(path, synced)

    async def make_path_local(self, path: str) -> None:
        """Call `make_local` for a path that the kernel may not have looked up."""
        with ExitStack() as lookups:
            node = self._nodes[ROOT_NODE]
            for name in path.split("/"):
                if (entry := self._overlay.find(local.join(node.path, name))) is None:
                    return
                node = self._nodes[self._nodes.add_lookup(node, node.path, name, entry).node]
                lookups.callback(self._nodes.forget, node.number, 1)
            await self.make_local(node)

    async def make_local(self, node: Node, *, is_emptied: bool = False) -> None:
        """Put a node's content into the backing folder, or with ``is_emptied`` an empty file.

        A node that was removed gets a file without a name, which lasts while it is open.
        """
        while node.is_online:
            copy = self._copies.get(node.number)
            if copy is None and is_emptied:  # quick, and must not outlast a cancelled call
                await self._copy(node, is_emptied=True)
                continue
            copy = copy or self._start_copy(node)
            if is_emptied and not (copy.callers or copy.task.done()):
                await cancel_and_wait([copy.task])
            else:
                await self._join(copy)

    async def close(self) -> None:
        """Stop all downloads."""
        await cancel_and_wait([copy.task for copy in self._copies.values()])

    def _start_copy(self, node: Node) -> _Copy:
        def forget(task: asyncio.Task[None]) -> None:
            del self._copies[node.number]
            if not task.cancelled():
                task.exception()  # it may have no caller left

        task = asyncio.create_task(self._copy(node, is_emptied=False))
        task.add_done_callback(forget)
        return self._copies.setdefault(node.number, _Copy(task))

    async def _join(self, copy: _Copy) -> None:
        copy.callers += 1
        if copy.timer is not None:
            copy.timer.cancel()
        try:
            await asyncio.wait([copy.task])
        finally:
            copy.callers -= 1
            if not (copy.callers or copy.task.done()):
                copy.timer = asyncio.get_running_loop().call_later(_LINGER_S, copy.task.cancel)
        if not copy.task.cancelled():
            copy.task.result()

    async def _copy(self, node: Node, *, is_emptied: bool) -> None:
        if not node.is_online:
            return
        synced = self.online_state(node)
        self._staging.mkdir(mode=0o700, exist_ok=True)
        staged = self._staging / randomness.token_hex(8)
        try:
            with FileDescriptor(files.create(staged, private=True)) as descriptor:
                if not is_emptied:
                    await self._download(node, synced, descriptor)
                async with self._overlay.changing():
                    if node.is_online:  # unless another call has emptied it meanwhile
                        self._install(node, staged, descriptor, is_emptied=is_emptied)
        finally:
            with suppress(FileNotFoundError):
                files.remove(staged)

    async def _download(self, node: Node, synced: SyncedState, descriptor: int) -> None:
        size = synced.fingerprint.size
        if 0 < self._overlay.space().total < size:
            raise posix_error(errno.ENOSPC)
        await self._space.wait_for_room(size, size)
        readers = [one.reader for one in self._nodes.handles_of(node) if one.reader]
        source = readers[0].file if readers else self.locate(node.path, synced)
        with self._space.downloading(descriptor, size):
            await self._content.copy_to(source, descriptor)
        # After a power failure, an incomplete file would be uploaded as an edit.
        await blocking.run(files.sync_file, descriptor)

    def _install(self, node: Node, staged: Path, descriptor: int, *, is_emptied: bool) -> None:
        synced, path = self.online_state(node), node.find_path()
        state = to_remote_state(synced)
        if path is not None and not self._is_current(node, path):
            raise posix_error(errno.ESTALE)  # writing to a file without a name would lose the data
        handles = self._nodes.handles_of(node)
        descriptors = []
        try:
            descriptors += [
                (files.open_to_update if one.is_writable else files.open_to_read)(staged)
                for one in handles
            ]
            files.set_mode(
                descriptor, online_mode(executable=state.executable, closed=state.closed)
            )
            if not is_emptied:
                files.set_times(descriptor, synced.mtime_ns)
            if path is not None:
                with self._overlay.parent_directory(path) as folder:
                    files.rename_no_replace(staged, local.name(path), None, folder)
        except OSError:
            for one in descriptors:
                os.close(one)
            raise
        found = files.fstat(descriptor)
        node.identity = identity_of(found)
        for handle, own in zip(handles, descriptors, strict=True):
            handle.descriptor, handle.online = own, None
        if path is not None and not is_emptied and (fingerprint := Fingerprint.from_stat(found)):
            permissions = Permissions(state.closed, state.closed)
            now = replace(synced, fingerprint=fingerprint, is_racy=True, permissions=permissions)
            self._overlay.ledger.record_synced([(path, now)])

    def _is_current(self, node: Node, path: str) -> bool:
        entry = self._overlay.find(path)
        return entry is not None and identity_of(entry) == node.identity
