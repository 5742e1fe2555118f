"""Turns an online-only file into a local one, so that it can be changed."""

import asyncio
import errno
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from weakref import WeakValueDictionary

from msgspec.structs import replace

from aeorsync.folder.disk.directory import FileDescriptor
from aeorsync.folder.model import local
from aeorsync.folder.model.local import Fingerprint, SyncedState
from aeorsync.folder.model.permissions import Permissions
from aeorsync.folder.on_demand.state import to_remote_state
from aeorsync.mount.content import ContentReader, RemoteFile
from aeorsync.mount.nodes import Node, NodeTable, identity_of
from aeorsync.mount.overlay import Overlay, online_mode, os_error
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.system import files

Locator = Callable[[str, SyncedState], RemoteFile]
"""Returns where the server has the content of a path's synced version."""


class LocalCopier:
    """Puts online-only files into the backing folder. Belongs to one event loop."""

    def __init__(
        self,
        overlay: Overlay,
        nodes: NodeTable,
        content: ContentReader,
        locate: Locator,
        staging: Path,
    ) -> None:
        """``staging`` is a directory for incomplete files, on the backing folder's disk."""
        self._overlay = overlay
        self._nodes = nodes
        self._content = content
        self.locate = locate
        self._staging = staging
        self._locks = WeakValueDictionary[int, asyncio.Lock]()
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
        raise os_error(errno.ESTALE)

    def is_cached(self, path: str, synced: SyncedState) -> bool:
        """Whether a version can be read without the network."""
        return self._content.is_cached(self.locate(path, synced))

    async def make_local(self, node: Node, *, is_emptied: bool = False) -> None:
        """Put a node's content into the backing folder, or with ``is_emptied`` an empty file.

        A node that was removed gets a file without a name, which lasts while it is open.
        """
        async with self._locks.setdefault(node.number, asyncio.Lock()):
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
                        self._install(node, staged, descriptor, is_emptied=is_emptied)
            finally:
                with suppress(FileNotFoundError):
                    files.remove(staged)

    async def _download(self, node: Node, synced: SyncedState, descriptor: int) -> None:
        if self._overlay.space().usable < synced.fingerprint.size:
            raise os_error(errno.ENOSPC)
        readers = [one.reader for one in self._nodes.handles_of(node) if one.reader]
        source = readers[0].file if readers else self.locate(node.path, synced)
        await self._content.copy_to(source, descriptor)
        # After a power failure, an incomplete file would be uploaded as an edit.
        await blocking.run(files.sync_file, descriptor)

    def _install(self, node: Node, staged: Path, descriptor: int, *, is_emptied: bool) -> None:
        synced, path = self.online_state(node), node.find_path()
        state = to_remote_state(synced)
        if path is not None and not self._is_current(node, path):
            raise os_error(errno.ESTALE)  # writing to a file without a name would lose the data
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
                with self._overlay.directory(local.parent(path)) as folder:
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
