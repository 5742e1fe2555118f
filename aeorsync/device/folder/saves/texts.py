"""Provides the contents of replaced versions, with which a save is compared.

They come from the server's history, so the ledger holds no text. The history drops versions that
their own author has replaced, and a server may keep none. A watching client therefore also holds
the texts that it has replaced most recently, in memory only.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.core.text_origin import MAX_TEXT_SIZE
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.journal import PastVersion
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.remote import RemoteScope, Server
from aeorsync.device.folder.saves.reads import MAX_WATCHED_FILES
from aeorsync.errors import AeorError, UnavailableError
from aeorsync.system import files
from aeorsync.wire.limits import MIB

_MAX_HELD_BYTES: Final = 8 * MIB


def read_start(root: SafeRoot, path: str, size: int) -> bytes:
    """Return the first bytes of a file. Blocking."""
    with root.open_parent(path) as (folder, name), folder.open(name) as handle:
        return files.read_at(handle, size, 0)


class VersionTexts:
    """The contents of the versions of one folder's small files."""

    def __init__(self, root: SafeRoot) -> None:
        self._root = root
        self._held: dict[bytes, bytes] = {}  # by content hash, oldest first
        self._held_bytes = 0
        self._added_count = 0  # since the last `retain`

    def remember(self, path: str, synced: SyncedState) -> None:
        """Hold the text of a file that is about to be replaced. Blocking."""
        file = synced.fingerprint
        is_bulk = self._added_count >= MAX_WATCHED_FILES
        if is_bulk or file.is_online or file.size > MAX_TEXT_SIZE or synced.content in self._held:
            return
        self._added_count += 1
        with suppress(AeorError, OSError):
            if b"\0" not in (data := read_start(self._root, path, file.size)):
                self._held[synced.content] = data
                self._held_bytes += len(data)
        while self._held_bytes > _MAX_HELD_BYTES:
            self._held_bytes -= len(self._held.pop(next(iter(self._held))))

    def retain(self, contents: Iterable[bytes]) -> None:
        """Release all texts except those with these hashes."""
        self._added_count = 0
        if self._held:
            for content in self._held.keys() - set(contents):
                self._held_bytes -= len(self._held.pop(content))

    async def read(self, server: Server, scope: RemoteScope, version: PastVersion) -> bytes | None:
        """Return the content of a version, or None if it is large or no longer kept.

        Raises:
            UnavailableError: The server cannot provide it now.
        """
        if version.size > MAX_TEXT_SIZE:
            return None
        data = self._held.get(version.content) if version.size else b""
        if data is None and version.id:
            try:
                data = await server.read(scope.absolute(version.path), version=version.id)
            except UnavailableError:
                raise
            except AeorError:
                return None
        return data if data is not None and content_hash(data) == version.content else None
