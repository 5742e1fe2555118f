"""State shared by the stages of a sync pass: both sides, the ledger and the statistics."""

import math
from collections.abc import Collection, Iterable, Mapping
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core.private.layout import IGNORE_FILE, SUFFIX
from aeorsync.core.versions import MAX_SIZE, Kind
from aeorsync.device.folder.disk import directory_ids, identity
from aeorsync.device.folder.disk.generation import Generation
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.items import Identities
from aeorsync.device.folder.ledger.journal import ChangeKind
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.deletion_order import DeletionOrder
from aeorsync.device.folder.model.events import (
    Event,
    Outcome,
    Phase,
    Problem,
    ProblemReason,
    Progress,
    Report,
)
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.permissions import remembered
from aeorsync.device.folder.model.remote import RemoteScope, Server, is_folder
from aeorsync.device.folder.model.steps import Download, SentChange
from aeorsync.device.folder.saves.bases import SaveBases
from aeorsync.device.folder.transfers import RequestSizer, TransferManager
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.blobs import CommitReply

if TYPE_CHECKING:
    from aeorsync.device.folder.lending.lender import Lender

MAX_TRIES: Final = 5
"""A path that changes during this many consecutive passes is reported as changing."""
MAX_PROBLEMS: Final = 10_000
_READ_FAILURES: Final = frozenset((ProblemReason.UNREADABLE, ProblemReason.DISK))
"""A directory with one of these problems may contain undetected changes."""
_MIN_ANNOUNCED_FILES: Final = 100
"""A phase with so many files reports its totals before the first batch, which may take long."""
_LATE_EVENTS_S: Final = 1.0
"""For so long after a pass, the disk and the server may still report what it has changed."""


class UrgentChanges(msgspec.Struct):
    """Tracks new changes that should not wait until the pass has transferred all its files.

    Attributes:
        is_set: Whether someone else has changed something since the pass began.
        own_paths: Paths that the pass itself changes on either side. Their events are not urgent.
    """

    is_set: bool = False
    own_paths: set[str] = set()
    _late_paths: frozenset[str] = frozenset()
    _late_until: float = 0.0

    def expect_late_events(self) -> None:
        """Keep the events of an interrupted pass from interrupting the pass that continues it."""
        self._late_paths = frozenset(self.own_paths)
        self._late_until = SystemClock().monotonic() + _LATE_EVENTS_S

    def reset(self) -> None:
        """Reset the state for the next pass."""
        self.is_set = False
        self.own_paths.clear()

    def register_changes(self, paths: Iterable[str] | None) -> None:
        """Register changed paths. None means that the paths are unknown."""
        if self._late_paths and SystemClock().monotonic() > self._late_until:
            self._late_paths = frozenset()
        if paths is None or any(
            path not in self.own_paths and path not in self._late_paths for path in paths
        ):
            self.is_set = True


class RemainingWork(msgspec.Struct):
    """The work that a pass leaves for the next pass.

    Attributes:
        retry_paths: Paths that changed while the pass was processing them.
        deferred: Paths that were postponed for more urgent changes, in plan order.
        timed_waits: Paths that need another pass after some seconds, even if nothing changes.
        has_remote_changes: Whether the server has more to report about the pass's commits.
        needs_full_pass: Whether the next pass must cover the whole folder. Set after all stages.
        root_hash: The server state up to which all changes were read. Empty if there is none.
        server_damage: `DiffReply.damage` of the last page that was read; None without any.
        may_need_copies: `DiffReply.may_need_copies` of that page.
    """

    retry_paths: set[str] = set()
    deferred: list[str] = []
    has_remote_changes: bool = False
    needs_full_pass: bool = False
    root_hash: str = ""
    timed_waits: dict[str, float] = {}
    server_damage: str | None = None
    may_need_copies: bool | None = None


class PassStats(msgspec.Struct):
    """Running statistics of a pass. See `events.Outcome`.

    Attributes:
        commits: Number of commits that were started.
        retried: Paths that the server rejected once.
        synced_paths: Paths that are now in sync.
        has_forgotten_paths: Whether paths were dropped from ``synced_paths`` to save memory.
        missing_paths: The synced paths that the last full scan of this run found missing.
        max_problems: Further problems are not reported.
        unscanned: Paths that a scan could not read (`Scan.unread`).
        transfers_began: The monotonic time at which the earliest background transfer that is
            counted here began, or infinity if there is none.
        first_guard_ms: When the deletion guard first checked a pass of this run; 0 before that.
    """

    uploaded: int = 0
    downloaded: int = 0
    deleted_local: int = 0
    deleted_remote: int = 0
    moved: int = 0
    bytes_sent: int = 0
    bytes_received: int = 0
    commits: int = 0
    problems: dict[str, Problem] = {}
    retried: set[str] = set()
    synced_paths: set[str] = set()
    has_forgotten_paths: bool = False
    missing_paths: set[str] = set()
    max_problems: int = MAX_PROBLEMS
    unscanned: set[str] = set()
    transfers_began: float = math.inf
    first_guard_ms: int = 0

    @property
    def has_synced(self) -> bool:
        """Whether any path was synced."""
        return bool(self.synced_paths) or self.has_forgotten_paths

    def add_transfer(self, transfer: PassStats) -> None:
        """Count a finished background transfer, which may have begun in an earlier pass."""
        self.bytes_sent += transfer.bytes_sent
        self.bytes_received += transfer.bytes_received
        self.transfers_began = min(self.transfers_began, transfer.transfers_began)

    def to_outcome(self, seconds: float, conflicts: int) -> Outcome:
        """Return the counts as the result of the pass."""
        return Outcome(
            self.uploaded,
            self.downloaded,
            self.deleted_local,
            self.deleted_remote,
            self.moved,
            conflicts,
            tuple(sorted(self.problems.values(), key=lambda problem: problem.path)),
            self.bytes_sent,
            self.bytes_received,
            seconds,
        )


class ProgressCounter(msgspec.Struct):
    """Counts the files and bytes that a phase has processed, and reports the progress."""

    phase: Phase
    report: Report
    files_total: int = 0
    bytes_total: int = 0
    files: int = 0
    bytes: int = 0
    _is_announced: bool = False

    def begin(self) -> None:
        """Report the totals, unless there are only a few files."""
        if self.files_total >= _MIN_ANNOUNCED_FILES:
            self._is_announced = True
            self.add()

    def exclude_large_file(self, size: int) -> None:
        """Remove a large file from the totals. Background transfers are counted separately."""
        self.files_total -= 1
        self.bytes_total -= size
        if self._is_announced:
            self.add()

    def add(self, files: int = 0, size: int = 0) -> None:
        """Count what was done, and report the progress."""
        self.files += files
        self.bytes += size
        self.report(
            Progress(self.phase, self.files, self.files_total, self.bytes, self.bytes_total)
        )


class PassContext(msgspec.Struct):
    """The state of one sync pass.

    Attributes:
        began_ns: Wall-clock time at which the pass began to scan the disk.
        tries: For each path, the number of consecutive passes during which it changed.
        conflict_updates: Paths whose conflict copies are written at the end of the pass. Until
            then their remote changes stay pending in the ledger.
        inline_chunks: The verified chunks that arrived with the remote changes, by ID.
        online_downloads: The online-only files that the pass downloads, for example for a pin.
        save_bases: Tracks the versions that downloads replace. None outside of a pass.
        missing_directories: The synced directories that the last scan found missing. None if
            nothing scans the folder.
        refilled_paths: The paths whose synced files are in another synced folder now. The files
            that have taken their place are new items.
        lender: See `SyncPair.lender`.
        generation: None outside of a pass.
    """

    root: SafeRoot
    ledger: Ledger
    server: Server
    scope: RemoteScope
    report: Report
    began_ns: int
    transfers: TransferManager
    stats: PassStats = msgspec.field(default_factory=PassStats)
    urgent_changes: UrgentChanges = msgspec.field(default_factory=UrgentChanges)
    tries: dict[str, int] = {}
    remaining: RemainingWork = msgspec.field(default_factory=RemainingWork)
    conflict_updates: set[str] = set()
    inline_chunks: Mapping[bytes, bytes] = {}
    online_downloads: set[str] = set()
    save_bases: SaveBases | None = None
    missing_directories: frozenset[str] | None = None
    refilled_paths: set[str] = set()
    deletion_order: DeletionOrder = msgspec.field(default_factory=DeletionOrder)
    lender: Lender | None = None
    generation: Generation | None = None

    @property
    def request_sizer(self) -> RequestSizer:
        """The estimator that chooses how many bytes one request carries."""
        return self.transfers.request_sizer

    def for_background_transfer(self) -> PassContext:
        """Return a context with its own statistics, for a transfer that outlives the pass."""
        return PassContext(
            self.root,
            self.ledger,
            self.server,
            self.scope,
            self.report,
            self.began_ns,
            self.transfers,
            PassStats(transfers_began=self.request_sizer.start_time()),
            tries=self.tries,
            missing_directories=self.missing_directories,
            lender=self.lender,
            generation=self.generation,
        )

    def without_progress(self) -> PassContext:
        """Return a context with the same statistics, for steps whose caller counts them."""

        def report(event: Event) -> None:
            if not isinstance(event, Progress):
                self.report(event)

        return replace(self, report=report)

    def may_create_directory(self, path: str) -> bool:
        """Whether a download may create a directory that is not on the disk. Blocking.

        A synced one may have been renamed, so a scan must find it missing first.
        """
        if self.missing_directories is None or path in self.missing_directories:
            return True
        return not is_folder(self.ledger.synced_state(path))

    def keeps_changing(self, path: str) -> bool:
        """Whether a path has changed during `MAX_TRIES` consecutive passes."""
        return self.tries.get(path, 0) >= MAX_TRIES

    def retry_later(self, path: str) -> None:
        """Have a later pass check a path again."""
        self.remaining.retry_paths.add(path)

    def report_problem(
        self, path: str, reason: ProblemReason, message: str, *, is_symptom: bool = False
    ) -> None:
        """Report a path that could not be synced.

        The new problem replaces an earlier one, unless that explains it. Any problem explains one
        that ``is_symptom``, and a failed read explains a directory that is not empty.
        """
        problem, before = Problem(path, reason, message), self.stats.problems.get(path)
        if before is not None and (
            is_symptom or (reason is ProblemReason.NOT_EMPTY and before.why in _READ_FAILURES)
        ):
            return
        if len(self.stats.problems) < self.stats.max_problems and before != problem:
            self.stats.problems[path] = problem
            self.report(problem)

    def report_problems(self, problems: Iterable[Problem]) -> None:
        """Report several problems."""
        for problem in problems:
            self.report_problem(problem.path, problem.why, problem.message)

    def prepare_replacement(self, download: Download, location: str) -> bool:
        """Return whether a download may be installed now. See `SaveBases`. Blocking."""
        if self.save_bases is None or download.fingerprint is None:
            return True
        path, content = download.path, download.remote.content
        return self.save_bases.prepare_replacement(path, download.synced, content, location)

    def mark_if_racy(self, synced: SyncedState) -> SyncedState:
        """Return the synced state, marked racy if the file changed just before the scan.

        The next scan reads a racy file again.
        """
        if synced.is_racy or not synced.fingerprint.is_racy(self.began_ns):
            return synced
        return replace(synced, is_racy=True)

    def recording(self, *, durable: bool = True) -> AbstractContextManager[None]:
        """Return a transaction that records the folder's state (`disk.generation`). Blocking."""
        if self.generation is None:
            return self.ledger.transaction(durable=durable)
        return self.generation.recording(self.scope, durable=durable)

    def record_scanned_as_synced(self, states: Mapping[str, SyncedState | None]) -> None:
        """Record paths at which the scan found both sides equal. Blocking."""
        self.record_synced({path: one and self.mark_if_racy(one) for path, one in states.items()})

    def record_equal_paths(self, states: Mapping[str, SyncedState | None]) -> None:
        """Record the paths that a plan has found equal, before any of its steps. Blocking."""
        # Mark the folder before recording any state, so no other folder is mistaken for it.
        identity.store_id(self.ledger, self.root.ensure_id())
        self.record_scanned_as_synced(states)

    def record_commit(
        self,
        op: str,
        sent: Collection[SentChange],
        reply: CommitReply,
        cursor: str | None = None,
        *,
        is_racy: bool = True,
    ) -> None:
        """Record the result of a commit, and that its response was received. Blocking.

        ``cursor`` is the position up to which remote changes are now known. It is None if that is
        uncertain, and the server will then report this commit too. For ``is_racy`` see
        `SentChange.to_synced_state`.
        """
        journal, states = (
            self.ledger.journal,
            synced_states_after_commit(sent, reply, self.scope, is_racy=is_racy),
        )
        # If a power failure undoes this, the next pass queries the result of the commit.
        # The generation was incremented when the commit was logged.
        with self.ledger.transaction(durable=False):
            expected = self._expected_changes(sent, reply, states) if cursor is None else {}
            journal.unreported_changes.update({path: expected.get(path) for path in states})
            self.record_scanned_as_synced(states)
            self._record_identities(states, reply)
            journal.unconfirmed_commits.remove([op])
            if cursor is not None:
                journal.cursor = cursor

    def _record_identities(self, sent: Iterable[str], reply: CommitReply) -> None:
        if reply.created is UNSET:
            self.ledger.items.remove(sent)  # the server reports them with its next changes
            return
        identities = {
            path: Identities(created, created)
            for remote_path, created in reply.created.items()
            if (path := self.scope.relative(remote_path)) is not None and 0 <= created < MAX_SIZE
        }
        self.ledger.items.store(identities)

    def _expected_changes(
        self,
        sent: Iterable[SentChange],
        reply: CommitReply,
        states: Mapping[str, SyncedState | None],
    ) -> dict[str, ChangeKind]:
        """Return the changes of a commit that the server will report."""
        deleted = {self.scope.relative(one.path) for one in reply.deletes if one.version}
        recorded, expected = self.ledger.journal.unreported_changes, dict[str, ChangeKind]()
        for row in sent:
            now = states[row.path]
            if row.fingerprint is None or now is None:
                # The server does not report a path that was created and deleted since the cursor.
                if row.path in deleted and recorded.get(row.path) is not ChangeKind.NEW:
                    expected[row.path] = ChangeKind.DELETED
            elif row.is_new:
                expected[row.path] = ChangeKind.NEW
            else:
                was = self.ledger.synced_state(row.path)
                # The server does not report a version that it already had.
                if now.version not in {"", was and was.version}:
                    expected[row.path] = ChangeKind.EDITED
        return expected

    def _remember_mode(self, path: str, synced: SyncedState) -> SyncedState:
        """Return a synced state with the server's mode, if a remote change led to that state."""
        state = self.ledger.pending_state(path)
        if state is None or (state.kind, state.version) != (synced.kind, synced.version):
            return synced
        return replace(synced, permissions=remembered(state.closed, executable=state.executable))

    def record_synced(self, states: Mapping[str, SyncedState | None]) -> None:
        """Record new synced states in one transaction. Blocking.

        The transaction becomes durable with the next durable one. If a power failure undoes it,
        the next pass compares the contents and finds them equal.
        """
        if not states:
            return
        confirm = (
            self._remember_mode if self.root.remembers_modes else self.root.confirm_permissions
        )
        states = {path: one and confirm(path, one) for path, one in states.items()}
        with self.recording(durable=False):
            self.stats.synced_paths.update(states)
            for path in self.stats.problems.keys() & states.keys():
                # The directory may be in sync while the problem concerns its local contents.
                is_inside = self.stats.problems[path].why in {
                    ProblemReason.UNREADABLE,
                    ProblemReason.WITHHELD,
                }
                is_inside |= path in self.stats.unscanned
                if not (is_inside and is_folder(states[path])):
                    del self.stats.problems[path]
            if self.ledger.has_pending():
                self.ledger.clear_pending(states.keys() - self.conflict_updates)
            gone = [path for path, synced in states.items() if synced is None]
            self._add_tombstones(gone)
            self.ledger.forget(gone)
            self.ledger.items.remove(gone)
            journal = self.ledger.journal
            for receipts in filter(None, (journal.reported_items, journal.reported_losses)):
                receipts.remove(states)
            directories = {path for path, synced in states.items() if is_folder(synced)}
            self.ledger.items.adopt_synced(states.keys() - directories, directories)
            if self.save_bases is not None:
                self.save_bases.record_replacements(states)
            self.ledger.record_synced(
                directory_ids.add_directory_ids(self.root, self.ledger, states)
            )

    def _add_tombstones(self, gone: list[str]) -> None:
        """Remember deletions, except those of a conversion to a private folder.

        A server that has lost the conversion lacks the encrypted files, and must keep these.
        """
        converted = set(filter(self._has_private_store, local.ancestor_folders(gone)))
        deleted = (path for path in gone if not local.is_within(path, converted))
        self.ledger.journal.tombstones.add(
            self.ledger.synced_states(deleted).items(), self.began_ns
        )

    def _has_private_store(self, directory: str) -> bool:
        """Whether a conversion has begun. Its marker is written only after these deletions."""
        ignore_file = f"{directory}{SUFFIX}/{IGNORE_FILE}"
        return bool(self.ledger.pending_at(ignore_file) or self.ledger.synced_state(ignore_file))


def synced_states_after_commit(
    sent: Iterable[SentChange], reply: CommitReply, scope: RemoteScope, *, is_racy: bool
) -> dict[str, SyncedState | None]:
    """Return the synced states after a commit. See `SentChange.to_synced_state`."""
    # If two versions were sent, the folder's own version is first or has another kind.
    files, links = (
        {scope.relative(one.path): one for one in reversed(some)}
        for some in (reply.files, reply.links)
    )
    found: dict[str, SyncedState | None] = {}
    for row in sent:
        is_link = row.fingerprint is not None and row.fingerprint[0] == Kind.SYMLINK
        one = (links if is_link else files).get(row.path)
        base, version = (one.etag or "", one.version) if one else ("", "")
        found[row.path] = row.to_synced_state(base, version, is_racy=is_racy)
    return found
