"""A node of a simulated cluster and its clock."""

from collections.abc import Callable, Collection
from copy import copy
from dataclasses import dataclass, field

from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import to_key
from aeorsync.core.tree import merkle
from aeorsync.core.tree.nodes import EMPTY_ROOT, Reader
from aeorsync.core.versions import Entry, Version, covers, decode_entry
from aeorsync.node.cluster.members.tombstones import TombstoneCollector
from aeorsync.node.cluster.push_receiver import PushReceiver
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.resolved_conflicts import former_dots
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.records.members import MEMBERS, Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Commit, Head
from aeorsync.node.storage.store.startup_checks import NON_VOTING_REASON
from aeorsync.node.storage.tree.views import is_within
from tools.simulation.disk import Disk
from tools.simulation.history import BrokenError, History, Past, Seen

BEGIN_MS = 1_800_000_000_000
RETENTION_S = 1000
Filters = tuple[tuple[str, ...] | None, tuple[str, ...] | None]
EVERYTHING: Filters = (None, None)
Claims = Callable[[bytes, Version], Seen | None]
"""What the writer of a new version at a key has really seen; None for all that is there."""


def note_copy(disk: Disk) -> None:
    """Note what the store of a data folder notes when its files are those of a copy."""
    NON_VOTING_REASON.write(disk, b"copied")


@dataclass
class World:
    """The global state of a simulation.

    Attributes:
        now: The true time, in milliseconds since the Unix epoch.
    """

    now: int = BEGIN_MS


class Clock:
    """A clock that may be wrong; see `runtime.clock.WallClock`."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.offset = 0
        self.stands_at: int | None = None

    def now_ms(self) -> int:
        return self._world.now + self.offset if self.stands_at is None else self.stands_at

    def now_ns(self) -> int:
        return self.now_ms() * 1_000_000

    def monotonic(self) -> float:
        return (self._world.now - BEGIN_MS) / 1000

    def mend(self) -> None:
        """Show the right time again."""
        self.offset, self.stands_at = 0, None


@dataclass(slots=True)
class Saved:
    """A copy of a node's disk."""

    disk: Disk
    past: Past
    at: int


@dataclass(slots=True)
class Node:
    """One simulated node, across all its restarts.

    Attributes:
        id: Its node id.
        life: The number of times that the node was started.
        is_tending: Whether the node is processing its tombstones and may remove some.
        followed: The peers that it has fully pulled from since either node last started.
        pushed: The peers that it has fully pushed to since either node last started.
        filters: The filters that apply to each peer.
        put_backs: The number of restores from a backup.
        commits: The number of commits that changed something.
        saved: The backups of its disk.
    """

    id: int
    clock: Clock
    history: History
    disk: Disk = field(init=False)
    repository: Repository = field(init=False)
    members: Members = field(init=False)
    graves: TombstoneCollector = field(init=False)
    offers: PushReceiver = field(init=False)
    life: int = 0
    commits: int = 0
    put_backs: int = 0
    is_tending: bool = False
    past: Past = field(default_factory=Past)
    followed: set[tuple[int, int]] = field(default_factory=set)
    pushed: set[tuple[int, int]] = field(default_factory=set)
    filters: dict[int, Filters] = field(default_factory=dict)
    saved: list[Saved] = field(default_factory=list)
    _roster: dict[int, bool] | None = None

    def __post_init__(self) -> None:
        self.disk = Disk(first_head(self.id), self.clock, self.heard)
        self.open()

    def open(self) -> None:
        """Begin to live."""
        self.life += 1
        self._roster = None
        self.followed.clear()
        self.pushed.clear()
        self.repository = Repository(self.disk, self.clock)
        self.members = Members(self.repository)
        self.graves = TombstoneCollector(self.repository, self.clock, RETENTION_S)
        self.offers = PushReceiver()

    def copy(self, clock: Clock, history: History) -> Node:
        """The same node in another world."""
        other = copy(self)
        other.clock, other.history = clock, history
        other.past, other.saved, other.filters = self.past.copy(), [], {}
        other.followed, other.pushed = set(), set()
        other.commits = 0
        other.disk = self.disk.copy()
        other.disk.belong_to(clock, other.heard)
        other.open()
        other._roster = self.roster()
        return other

    def restart(self, disk: Disk | None = None) -> None:
        """Live again, with what was durable, or with another disk."""
        old = self.disk
        self.disk = old.after_crash() if disk is None else disk
        old.die()
        self.open()

    def save(self, now: int) -> None:
        """Copy the disk."""
        self.saved.append(Saved(self.disk.durable(), self.past.copy(), now))

    def put_back(self) -> None:
        """Live again with the last copy of the disk."""
        saved = self.saved[-1]
        self.put_backs += 1
        self.past = saved.past.copy()
        disk = saved.disk.copy()
        note_copy(disk)
        self.restart(disk)

    def collect(self) -> None:
        """Collect garbage."""
        GarbageCollector(self.repository, self.clock).run()

    # What is heard of commits

    def heard(self, commit: Commit) -> None:
        """Take in what became durable."""
        self.history.trace.update(
            b"%d " % self.id + commit.after.root + commit.after.tombstone_root
        )
        try:
            self._note(commit)
        except BrokenError as error:
            # Whoever commits tells its caller of errors, and that one may bear them.
            self.history.broken = self.history.broken or error
            raise

    def _note(self, commit: Commit) -> None:
        now = self.clock.now_ms()
        for change in commit.changes:
            before, after = (self._entry(h, change.key) for h in (commit.before, commit.after))
            if after is None:
                raise AssertionError(change)
            self.history.note_save(change.key, before, after, now)
            self.history.note(self.past, change.key, before, after, node=self.id)
        stamps = (commit.before.stamp, commit.after.stamp)
        self.history.end_commit(self.past, stamps, self.id, now)
        if commit.changes:
            self.commits += 1
            if any(is_within(change.key, to_key(MEMBERS)) for change in commit.changes):
                self._roster = None
        if self.is_tending and commit.before.tombstone_root != commit.after.tombstone_root:
            told = {change.key for change in commit.changes}
            kept = dict(merkle.scan(commit.after.tombstone_root, self._read, b"", None))
            for key, data in merkle.scan(commit.before.tombstone_root, self._read, b"", None):
                if key not in kept and key not in told:
                    self.history.forget(decode_entry(data))

    def _entry(self, head: Head, key: bytes) -> Entry | None:
        data = merkle.get(head.root, self._read, key)
        if data is None and head.tombstone_root != EMPTY_ROOT:
            data = merkle.get(head.tombstone_root, self._read, key)
        return None if data is None else decode_entry(data)

    @property
    def _read(self) -> Reader:
        return self.repository._cache.read

    def entry(self, key: bytes) -> Entry | None:
        """What is at a key."""
        return self._entry(self.disk.head(), key)

    def entries(self) -> dict[bytes, Entry]:
        """Everything, deletions and records included."""
        head = self.disk.head()
        roots = (head.root, head.tombstone_root)
        pairs = [pair for root in roots for pair in merkle.scan(root, self._read, b"", None)]
        return {key: decode_entry(data) for key, data in pairs}

    def roster(self) -> dict[int, bool]:
        """The members it knows, and whether they were removed."""
        if self._roster is None:
            self._roster = {m.node_id: m.is_removed for m in self.members.all().values()}
        return self._roster

    def removed(self) -> set[int]:
        """Whom it knows to be removed."""
        return {node_id for node_id, is_removed in self.roster().items() if is_removed}

    # Writing

    def _renamed(
        self, draft: Draft, key: bytes, before: Entry, after: Entry, version: Version
    ) -> Seen:
        """What the writer of a version has seen besides, since versions were written anew.

        Who deletes one side of a conflict has the node write another one anew, which has seen all
        that is gone then. Who knows that one by its former name has seen as much.
        """
        is_again = any((v.stamp, v.node) == (version.stamp, version.node) for v in before.versions)
        if is_again and not version.deleted:
            beside = {other.dot for other in after.versions}
            return self.history.closure({v.dot for v in before.versions} - beside)
        author = draft.author if version.deleted else None
        return self.history.closure(
            old.dot
            for old in before.versions
            if covers(version.vector, old.dot)
            and any(True for _ in former_dots(draft.entry, key, old, author))
        )

    def _spared(self, before: Entry) -> Seen:
        """Return the versions that the removal of a folder must not replace.

        Files and symlinks in conflict with a folder stay when it is deleted or moved. The best of
        them is rewritten to replace the folder, and remains in conflict with the others.
        """
        visible = visible_versions(before)
        if not visible.winner.is_folder:
            return frozenset()
        hidden = [side for side in visible.losers if not (side.deleted or side.is_folder)]
        staying = {
            version.dot
            for version in before.versions
            if any(is_same_state(version, side) for side in hidden[1:])
        }
        replaced = {version.dot for version in before.versions} - staying
        return self.history.closure(staying) - self.history.closure(replaced)

    def write(
        self,
        operation: Callable[[Draft], object],
        seen: Claims | None = None,
        removed: Collection[bytes] = (),
    ) -> Callable[[Draft], object]:
        """An operation that also says what its writer has really seen.

        Args:
            operation: What to do.
            seen: Tells it of each new version; None for all that is there.
            removed: The keys that the operation deletes or moves away.
        """
        history = self.history

        def run(draft: Draft) -> object:
            result = operation(draft)
            for key, entry in draft._open.items():
                before = draft._kept.get(key) or draft._original_entry(key)
                was = {v.dot for v in before.versions} if before is not None else set()
                for version in entry.versions:
                    if version.dot in was or version.dot in history.known:
                        continue
                    known = seen(key, version) if seen is not None else None
                    claim = history.closure(was) if known is None else known
                    has_seen_all = was <= claim
                    if known is not None and before is not None:
                        claim |= self._renamed(draft, key, before, entry, version)
                    if key in removed and has_seen_all and before is not None:
                        claim -= self._spared(before)
                    history.claims[version.dot] = claim
            return result

        return run
