"""What a mount shares with its folder client, and which files must be local."""

import asyncio
import re
from collections.abc import Callable, Iterable, Mapping
from collections.abc import Set as AbstractSet
from typing import TYPE_CHECKING, Final

from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.permissions import Permissions
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.folder.model.steps import paths_of
from aeorsync.device.folder.saves.mount_reads import MountReads
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.system.interface.changes import PathEvent

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer

_GIT_REFERENCES: Final = re.compile(r"\.git/(?:modules/.+/)?(?:HEAD\Z|packed-refs\Z|refs/|logs/)")
"""The files that `plan.git_merge` compares, so that it rewinds no branch."""
_OPENING_TIMEOUT_S: Final = 8.0
"""The folder opens shortly after the mount has started, and again after a change of nodes."""

CacheReader = Callable[[bytes, int], Iterable[memoryview]]
"""Returns the blocks of the file with a content hash and a size, or fewer if some are missing."""


class MountBridge:
    """Connects a mount with the folder client, which is closed during pauses and some failures.

    Attributes:
        pass_lock: Held during each pass. Others hold it to run between passes.
        pass_ended: Set when a pass has completed.
        filled_directories: Directories that have new online-only files, and may not exist yet.
        reads: The versions that programs have read.
        private: The server of the open folder, if it is private.
        read_cached: Reads a file from the block cache. Thread-safe.
        report_changes: Tells the client about local changes. A closed client finds them later.
        paths_open_for_writing: Returns the files that must not be replaced now. Thread-safe.
        paths_being_saved: Returns the files that must not be uploaded yet. Thread-safe.
        is_out_of_space: Whether programs are waiting for uploads to free the disk.
        make_room: Evicts cached blocks for a number of bytes, and returns how many now fit.
        changed_directories: Directories whose online-only files have changed, but not their times.
        last_pass: The context of the last pass that began to execute its plan.
    """

    def __init__(self) -> None:
        self.pass_lock = asyncio.Lock()
        self.pass_ended = asyncio.Event()
        self.filled_directories: set[str] = set()
        self.reads = MountReads()
        self._new_context: Callable[[], PassContext] | None = None
        self._opened = asyncio.Event()
        self.private: PrivateServer | None = None
        self.read_cached: CacheReader = lambda _content, _size: ()
        self.report_changes: Callable[[list[PathEvent]], None] = ignore_changes
        self.paths_open_for_writing: Callable[[], AbstractSet[str]] = frozenset
        self.paths_being_saved: Callable[[], AbstractSet[str]] = frozenset
        self.is_out_of_space = False
        self.make_room: Callable[[int], int] | None = None
        self.changed_directories: set[str] = set()
        self.last_pass: PassContext | None = None

    def set_open_folder(self, new_context: Callable[[], PassContext] | None) -> None:
        """Say how to get a context of the open folder, or with None that it is closed."""
        self._new_context = new_context
        if new_context is None:
            self._opened.clear()
        else:
            self._opened.set()

    async def new_context(self) -> PassContext:
        """Return a context for work between passes. Raise `TimeoutError` if none can be had."""
        async with asyncio.timeout(_OPENING_TIMEOUT_S):
            while self._new_context is None:
                await self._opened.wait()
        return self._new_context()


def ignore_changes(_: list[PathEvent]) -> None:
    """Do nothing."""


class LocalRules:
    """Decides which files must be local. Create one for each use. Blocking."""

    def __init__(self, ledger: Ledger) -> None:
        self._pins = frozenset(ledger.online.pins())
        self._with_copies = paths_of(ledger.conflict_copies().values())

    def must_be_local(self, path: str) -> bool:
        """Whether a file is pinned, has conflict copies, or is one that passes read."""
        if path in self._with_copies or local.name(path) == IGNORE_FILE_NAME:
            return True
        if ".git/" in path and _GIT_REFERENCES.search(path):
            return True
        pins = self._pins
        return bool(pins) and ("" in pins or local.is_within(path, pins))


def is_online(synced: SyncedState | None) -> bool:
    """Whether a synced state is that of an online-only file."""
    return synced is not None and synced.fingerprint.is_online


def to_online_state(state: RemoteState) -> SyncedState:
    """Return the synced state of an online-only file."""
    fingerprint = Fingerprint(
        Kind.FILE, state.size, state.mtime_ns, 0, local.ONLINE_INODE, state.executable
    )
    permissions = Permissions(state.closed, state.closed) if state.closed else None
    return SyncedState(
        fingerprint,
        state.mtime_ns,
        state.content,
        base=state.base,
        version=state.version,
        permissions=permissions,
    )


def to_remote_state(synced: SyncedState) -> RemoteState:
    """Return what the server has for a synced file, without chunk ids."""
    return RemoteState(
        Kind.FILE,
        synced.content,
        synced.fingerprint.size,
        executable=synced.fingerprint.executable,
        mtime_ns=synced.mtime_ns,
        base=synced.base,
        version=synced.version,
        closed=synced.permissions.shared if synced.permissions else 0,
    )


def request_downloads(ledger: Ledger, files: Mapping[str, SyncedState]) -> None:
    """Make synced files pending, so that a pass downloads them or their copies. Blocking."""
    ledger.add_pending(
        {
            path: remote.encode(to_remote_state(synced))
            for path, synced in files.items()
            if ledger.pending_at(path) is None
        }
    )
