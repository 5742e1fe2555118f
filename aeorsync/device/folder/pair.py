"""The inputs of a sync pass: the folder and server to sync, and the paths to examine."""

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

import msgspec

from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.context import PassStats
from aeorsync.device.folder.disk.generation import Generation
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.backlog import Addition, Amount, Backlog
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.folder.model.deletion_order import WaitingDeletions
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteScope, Server
from aeorsync.device.folder.plan.growing_directories import GrowingDirectories
from aeorsync.device.folder.plan.open_files import OpenFiles
from aeorsync.device.folder.saves.bases import SaveBases
from aeorsync.device.folder.transfers import TransferManager
from aeorsync.runtime.clock import WallClock

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer
    from aeorsync.device.folder.lending.lender import Lender
    from aeorsync.device.folder.on_demand.hooks import PassHooks


class AnnouncedFile(msgspec.Struct, frozen=True):
    """A small file that a server event reported as saved, with its size and content hash."""

    path: str
    size: int
    content: bytes


class ScanScope(msgspec.Struct, frozen=True):
    """The paths and sides that a pass examines.

    Attributes:
        reason: Why the pass runs. See `events.PassStarted`.
        paths: Local paths to scan, or None for all paths.
        remote: Whether to request changes from the server.
        all_pending: Whether to also process every remote change that is pending in the ledger, as
            after an interrupted pass.
        announced: The small files that the server has announced since the last pass, latest first.
        additions: The slice of the backlog that the pass syncs, without the directories' contents.
    """

    reason: str = "start"
    paths: frozenset[str] | None = None
    remote: bool = True
    all_pending: bool = False
    announced: tuple[AnnouncedFile, ...] = ()
    additions: tuple[Addition, ...] = ()

    def is_from_watcher(self, *, is_watching: bool) -> bool:
        """Whether a watcher has chosen the paths, so that they include both ends of a rename.

        The paths of a slice, or of a retry in a single run, were chosen before the rename.
        """
        return is_watching and not self.additions

    def named_paths(self) -> set[str]:
        """Return the paths that a partial pass was asked for."""
        return {*(self.paths or ()), *(addition.path for addition in self.additions)}


class SyncPair(msgspec.Struct):
    """A local folder, its path on a server, and the state that all their passes share.

    Attributes:
        save_bases: Tracks the versions that programs have open.
        backlog: The additions that wait for later passes (`stages.set_aside`).
        private: The same object as ``server`` if the folder is private, otherwise None.
        private_folders: Recognizes this machine's private folders on disk.
        mount: Adjusts the passes if the folder backs a mount.
        is_watching: Whether the folder is watched. If so, a mass deletion is held while other
            changes continue to sync. In a single run it stops the run.
        temps_cleaned: Whether the temporary files of earlier runs were cleaned up.
        ledger_checked: Whether this run has discarded the synced state that became unreliable
            since the last run.
        may_server_be_joining: Whether the node has yet to confirm that its first sync is over
            (`observe.joining_node`).
        wide_scan_ns: When the last pass began that scanned everything, or set additions aside.
        tries: For each path, the number of consecutive passes during which it changed.
        problem_paths: Paths that were reported as problems.
        waiting_for_moves: The paths that the last pass left out, because it could not yet follow
            a move on the server. The next pass scans them. If the client abandons the move, for
            example because the destination exists, it must still sync these paths.
        moved_out_of_sight: The old paths of items that were moved to deselected or invalid paths.
            Every pass scans them, to learn whether they still wait.
        waiting_deletions: The contents of `Journal.waiting_deletions`.
        queued_paths: Returns the changed paths that a watcher keeps for later passes.
        invalid_name_parents: The directories in which scans have skipped invalid names.
        pending_paths: Paths that are not ignored and may still have a pending remote change.
        growing_directories: New directories that are not uploaded until they stop growing.
        open_files: Files that are not replaced until their programs have closed them.
        shares: The paths that others share with this person (`stages.shares`).
        has_new_scope: Set when the folder has followed a move of its path on the server.
        login_id: Names the login, whose other folders are siblings (`siblings.finding`). Empty if
            the folder has no record among theirs.
        lender: Lends the files to the node on this machine. None unless that was turned on.
        handled_damage: The `DiffReply.damage` after which the folder last sent what it could.
        may_need_copies: `DiffReply.may_need_copies` of the last page of changes.
    """

    root: SafeRoot
    ledger: Ledger
    server: Server
    scope: RemoteScope
    options: Options
    clock: WallClock
    transfers: TransferManager
    save_bases: SaveBases
    backlog: Backlog
    generation: Generation
    private: PrivateServer | None = None
    private_folders: PrivateFolders = msgspec.field(default_factory=PrivateFolders)
    mount: PassHooks | None = None
    is_watching: bool = False
    temps_cleaned: bool = False
    ledger_checked: bool = False
    may_server_be_joining: bool = False
    wide_scan_ns: int = 0
    tries: dict[str, int] = {}
    problem_paths: set[str] = set()
    waiting_for_moves: frozenset[str] = frozenset()
    moved_out_of_sight: frozenset[str] = frozenset()
    waiting_deletions: list[WaitingDeletions] = []
    queued_paths: Callable[[], Iterable[str]] = tuple
    invalid_name_parents: set[str] = set()
    pending_paths: set[str] = set()
    growing_directories: GrowingDirectories = msgspec.field(default_factory=GrowingDirectories)
    open_files: OpenFiles = msgspec.field(default_factory=OpenFiles)
    shares: set[str] = set()
    has_new_scope: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    login_id: str = ""
    lender: Lender | None = None
    handled_damage: str = ""
    may_need_copies: bool = False

    @property
    def may_upload(self) -> bool:
        """Whether the options allow uploading local changes."""
        return self.options.direction is not Direction.PULL

    @property
    def sends_deletions(self) -> bool:
        """Whether the options let a local deletion reach the server, outside of a restore."""
        return self.may_upload and self.options.delete_remote and self.options.restore is None

    @property
    def may_sync_in_slices(self) -> bool:
        """Whether a large pass may set additions aside. See `stages.set_aside`."""
        if self.options.dry_run or self.options.restore is not None:
            return False
        # Where names are not preserved, only a full pass matches their Unicode forms.
        return self.mount is None and self.private is None and self.root.preserves_names

    @property
    def is_slice_due(self) -> bool:
        """Whether additions wait, and the background transfers have room for more."""
        if not self.backlog:
            return False
        queued = [*self.transfers.uploads, *self.transfers.downloads]
        size = sum(transfer.size - transfer.bytes_done for transfer in queued)
        return self.backlog.is_slice_due(Amount(len(queued), size))

    def next_slice(self, reason: str) -> ScanScope:
        """Return the scope of a pass that syncs the next part of the backlog. Blocking."""
        additions = tuple(self.backlog.next_slice())
        return ScanScope(reason, frozenset(), remote=False, additions=additions)

    def forget_synced_paths(self, stats: PassStats) -> None:
        """Drop the paths that a long run has synced, except those whose problems it has fixed."""
        stats.has_forgotten_paths |= bool(stats.synced_paths)
        stats.synced_paths &= self.problem_paths
