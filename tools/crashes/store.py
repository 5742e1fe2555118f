"""Crash scenarios for the store of one node. See `tools.crashes.stories`.

The observed state consists of all entries (files, tombstones and system entries) and the records
that replication and background tasks depend on. After a power failure, the store must match one of
the marked states exactly, and every byte must be readable. The store must also accept new writes,
and give them version IDs that were never used before.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch
from uuid import UUID

from aeorsync.core.auth import refresh_tokens
from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.auth.refresh_tokens import RefreshToken
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import parse
from aeorsync.core.versions import Dot, Vector, decode_entry
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from aeorsync.node.storage.changes import operations, resolve
from aeorsync.node.storage.changes.batch import (
    Batch,
    DeleteChange,
    FolderChange,
    PutChange,
    apply_batch,
)
from aeorsync.node.storage.changes.operations import FileState
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.tasks import CronItem, ScheduleStore, TaskStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import restore as restoring
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.snapshots.revisions import ForkRevision
from aeorsync.node.storage.store.base import Commit
from aeorsync.node.storage.transfer.exporting import export
from aeorsync.node.storage.transfer.importing import import_archive
from tests.support.cluster.cycles import cycle, put_large, random_bytes, remove
from tests.support.cluster.peer import FakePeer
from tests.support.storage.cloned_chunks import clone_contents, copying_clones
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import files, get, memory_repository, open_repository, put
from tests.support.timing.clock import FakeClock
from tools.crashes.stories import Moment
from tools.disk.disk import RecordedDisk

Act = Callable[[Repository], object]
NODE = 7
_NOTES = ("links", "cursors", "tasks", "cron", "knowledge")
_PAGES = 12
"""Pages of the write-ahead log after which it is folded into the database."""


@dataclass(frozen=True, eq=False)
class Seen:
    """The observed content of a store, with its feed position and version IDs.

    Attributes:
        entries: The stored entries, by key.
        notes: The records, by space and name.
        place: The epoch and sequence number in the change feed.
        dots: The IDs of the versions.
    """

    entries: dict[bytes, bytes]
    notes: dict[tuple[str, str], bytes]
    place: tuple[int, int]
    dots: frozenset[Dot]


def see(repository: Repository) -> Seen:
    """Everything that must not be lost."""
    with repository.view() as view:
        entries = {**dict(view.walk(system=True)), **dict(view.tombstones(system=True))}
    notes = {
        (space, name): value
        for space in _NOTES
        for name, value in repository.list_records(space).items()
    }
    dots = {version.dot for data in entries.values() for version in decode_entry(data).versions}
    return Seen(entries, notes, (repository.epoch, repository.head.seq), frozenset(dots))


class Store:
    """A store on a recorded disk, during a scenario."""

    def __init__(self, disk: RecordedDisk) -> None:
        self.disk = disk
        self.wall = FakeClock()
        self.open()

    def open(self) -> None:
        """Open it, or open it again."""
        folder = DataFolder(self.disk.folder / "data")
        folder.create()
        self.repository = open_repository(folder.path, NODE, self.wall)
        self.keep_log_short()
        below = self.repository.store
        plain, make = below.set_record, below.commit

        def commit(made: Commit) -> set[bytes]:
            gone = make(made)
            self.note(is_promised=False)
            return gone

        def set_note(space: str, name: str, value: bytes | None) -> None:
            plain(space, name, value)
            self.note(is_promised=False)

        below.set_record, below.commit = set_note, commit  # type: ignore[method-assign]
        self.note()

    def keep_log_short(self) -> None:
        """Have the database written to often, not only its log."""
        database = self.repository.store._database  # type: ignore[attr-defined]
        # The writer's thread may be at it, and tell us of it, which takes what we would wait with.
        with database.write_lock:
            database.writer.execute(f"PRAGMA wal_autocheckpoint={_PAGES}")

    def note(self, *, is_promised: bool = True) -> None:
        """Mark what is there by now."""
        self.disk.mark(see(self.repository), is_promised=is_promised)

    def do(self, act: Callable[[Repository], object]) -> None:
        """Do something; what it did is promised at the end."""
        act(self.repository)
        self.note()

    def close(self) -> None:
        self.repository.close()


@dataclass(frozen=True)
class StoreStory:
    """A crash scenario for one store.

    Attributes:
        tell: Runs the scenario.
        then: The operations that must work after the power failure.
    """

    name: str
    tell: Callable[[Store], None]
    then: Callable[[Repository, Path], None] = lambda _repository, _folder: None

    def prepare(self, folder: Path) -> None:
        """See `crashes.Story`."""

    def play(self, disk: RecordedDisk) -> None:
        """See `crashes.Story`."""
        store = Store(disk)
        self.tell(store)
        store.close()

    def judge(self, moment: Moment) -> None:
        """See `crashes.Story`."""
        data = moment.folder / "data"
        DataFolder(data).create()
        repository = open_repository(data, NODE)
        try:
            found = see(repository)
            assert not moment.past or is_one_of(found, moment.allowed), _tell_apart(
                found, moment.allowed
            )
            for seen in moment.past:
                assert repository.has_issued_seq(*seen.place)
            _require_sound(repository)
            with_all = set().union(*(seen.dots for seen in moment.past))
            version = put(repository, "/after", b"it goes on")
            assert version.dot not in with_all
            assert get(repository, "/after") == b"it goes on"
            _require_sound(repository)
            _require_no_litter(moment.folder)
            self.then(repository, moment.folder)
        finally:
            repository.close()


def is_one_of(found: Seen, allowed: Sequence[Seen]) -> bool:
    return any((found.entries, found.notes) == (one.entries, one.notes) for one in allowed)


def _tell_apart(found: Seen, allowed: Sequence[Seen]) -> str:
    lines = ["what is there is none of what may be there"]
    for one in allowed:
        entries = {k for k, _ in found.entries.items() ^ one.entries.items()}
        notes = {k for k, _ in found.notes.items() ^ one.notes.items()}
        lines.append(f"differs in {sorted(entries)[:5]} {sorted(notes)[:5]}")
    return "; ".join(lines)


def _require_sound(repository: Repository) -> None:
    assert verify(repository).findings == []


def _require_no_litter(folder: Path) -> None:
    """Nothing with the name of something whole is in part."""
    for archive in folder.glob("*.archive"):
        target = memory_repository(99)
        import_archive(target, archive)
        target.close()


# The stories


def _commit(operation: Callable[[Draft], object]) -> Act:
    return lambda repository: repository.commit(operation).result(30)


def _put(path: str, data: bytes, base: Vector | None = None) -> Act:
    return lambda repository: put(repository, path, data, base=base)


def _remove(path: str) -> Act:
    return lambda repository: remove(repository, path)


def _files(store: Store) -> None:
    """Small and large ones, put, replaced, moved, copied, deleted, one by one and in bundles."""

    def bundle(repository: Repository) -> None:
        puts = [
            PutChange(
                parse(f"/b/{n}"),
                FileState(repository.store_bytes(random_bytes(900, n)), "text/plain"),
            )
            for n in range(12)
        ]
        wanted = Batch(
            EVERYTHING, [DeleteChange(parse("/d0/f"))], [FolderChange(parse("/empty"))], puts
        )
        repository.commit(lambda draft: apply_batch(draft, wanted)).result(30)

    for number in range(3):
        store.do(_put(f"/d{number}/f", b"%d" % number * (number * 2000 + 1)))
    store.do(lambda repository: put_large(repository, "/large", random_bytes(700_000)))
    store.do(_put("/d0/f", b"anew"))
    store.do(_remove("/d1/f"))
    store.do(_commit(lambda draft: operations.rename(draft, parse("/d2/f"), parse("/moved"))))
    store.do(_commit(lambda draft: operations.copy(draft, parse("/moved"), parse("/d0"))))
    store.do(bundle)


def _versions(store: Store) -> None:
    """Conflicts, made here and brought by a peer, with the cursors of its feed; and decided."""

    def give_up(repository: Repository) -> None:
        [conflict] = repository.conflicts()
        loser = conflict.visible.losers[0].id
        _commit(lambda draft: resolve.discard_version(draft, parse("/a"), loser))(repository)

    def pull(repository: Repository) -> None:
        if cycle(repository, peer).is_partial:
            # A disk that has refused counts as full for a while, and files wait that long.
            store.wall.now += 3_600_000
            cycle(repository, peer)

    store.do(_put("/a", b"one", base=()))
    store.do(_put("/a", b"two", base=()))
    # Its edit is the newest, and so the winner, also where a refusal had taken its time.
    peer_side = memory_repository(8, FakeClock(store.wall.now + 1000))
    peer = FakePeer(peer_side, page_size=3)
    put(peer_side, "/a", b"three", base=())
    for number in range(5):
        put(peer_side, f"/p{number}", random_bytes(3000, number))
    store.do(pull)
    put(peer_side, "/p0", b"again")
    remove(peer_side, "/p1")
    store.do(pull)
    store.do(give_up)
    store.do(_commit(lambda draft: resolve.resolve(draft, parse("/a"), "loser")))
    peer_side.close()


def _export(store: Store) -> Act:
    archive = store.disk.folder / "all.archive"

    def act(repository: Repository) -> None:
        # A disk that fails may keep one that was refused, as whoever asked was told.
        with suppress(OSError):
            archive.unlink()
        export(repository, archive, now_ms=store.wall.now_ms())

    return act


def _alone(operation: Callable[..., object], *args: object) -> Act:
    def act(repository: Repository) -> None:
        snapshots.commit(repository, lambda draft: operation(repository, draft, *args)).result(30)
        repository.recheck_trees().result(30)

    return act


def _past(store: Store) -> None:
    """Snapshots, restores, forks: promoted and abandoned."""

    def write_in_fork(repository: Repository) -> None:
        [fork] = snapshots.forks(repository)
        put(ForkRevision(repository, fork), "/f1", b"in the fork", store=repository)

    def restore(repository: Repository) -> None:
        [first] = [one for one in snapshots.snapshots(repository) if one.name == "first"]
        _alone(restoring.restore_tree, first)(repository)

    for number in range(3):
        store.do(_put(f"/f{number}", random_bytes(2000, number)))
    store.do(_alone(snapshots.make_snapshot, "first", {}))
    store.do(_remove("/f0"))
    store.do(_alone(snapshots.make_fork, "try", ""))
    store.do(write_in_fork)
    store.do(_alone(snapshots.promote_fork, "try"))
    store.do(restore)
    store.do(_alone(snapshots.delete_snapshot, "first"))
    store.do(_alone(snapshots.make_fork, "other", ""))
    store.do(_alone(snapshots.abandon_fork, "other"))


def _care(store: Store) -> None:
    """Garbage is collected, packs are made anew, archives are written and read."""
    keep_no_versions(store.repository)
    wall, archive = store.wall, store.disk.folder / "all.archive"
    for number in range(8):
        store.do(_put(f"/f{number % 3}", random_bytes(2500, number)))
    store.do(_export(store))
    store.do(lambda repository: repository.store._packs.seal(1))  # type: ignore[attr-defined]
    for number in range(8, 12):
        store.do(_put(f"/f{number % 3}", random_bytes(2500, number)))
    wall.now += 2 * GRACE_MS
    store.do(_collect_on_a_full_disk(wall))
    store.do(_remove("/f0"))
    store.do(lambda repository: import_archive(repository, archive))


def _collect_on_a_full_disk(wall: FakeClock) -> Act:
    """Packs are copied in small steps, and cut behind what is left after each."""

    def collect(repository: Repository) -> None:
        room = repository.store.disk_space
        with (
            patch.object(room, "available_bytes", lambda: 0),
            patch.object(room, "compaction_step_bytes", lambda: 3000),
        ):
            GarbageCollector(repository, wall).run()

    return collect


def _clones(store: Store) -> None:
    """Clones add chunks and replace copies. Compaction frees the copies, and clones again."""
    keep_no_versions(store.repository)
    contents = [random_bytes(6000, number) for number in range(8)]

    def reclaim(repository: Repository) -> None:
        with copying_clones(), patch("aeorsync.node.storage.store.clones._MIN_RECLAIMED", 1):
            repository.store.clones.reclaim()  # type: ignore[attr-defined]

    for number in range(4):
        store.do(_put(f"/f{number}", contents[number]))
    store.do(lambda repository: clone_contents(repository, *contents[1:4]))
    store.do(lambda repository: clone_contents(repository, *contents[4:]))
    for number in range(4, 8):
        store.do(_put(f"/f{number}", contents[number]))
    store.do(reclaim)
    for number in (1, 2, 5):
        store.do(_put(f"/f{number}", b"replaced"))
    store.wall.now += 2 * GRACE_MS
    with copying_clones():
        store.do(_collect_on_a_full_disk(store.wall))


def _has_format_of_its_packs(repository: Repository, _folder: Path) -> None:
    """No older version can open a folder with a clone record, even one that is not indexed."""
    packs = repository.store._packs  # type: ignore[attr-defined]
    if any(packs.list_clone_records(number) for number in packs.sizes()):
        assert repository.store.clones.has_records  # type: ignore[attr-defined]
    before = files(repository)
    with copying_clones():
        GarbageCollector(repository, FakeClock(2_000_000_000_000)).run(erase_all=True)
    assert files(repository) == before
    _require_sound(repository)


def _people(store: Store) -> None:
    """Users, keys, chains of refresh tokens, members, tasks and the timetable."""
    now = store.wall.now_ms()
    _, key = new_root_key(now)
    user = UserRecord(
        user_id=UUID(int=1, version=4), username="ann", created_at=now, updated_at=now
    )
    nightly = CronItem(id="nightly", task_type="gc", schedule="0 3 * * *", args={})
    until = now + 10_000_000
    tokens: list[RefreshToken] = []

    def begin(repository: Repository) -> None:
        tokens.append(Accounts(repository).sessions.begin(key.key_id, until).result(30))

    def rotate(repository: Repository) -> None:
        following = refresh_tokens.next_token(tokens[-1], b"secret of the cluster")
        Accounts(repository).sessions.rotate(tokens[-1], following, until).result(30)

    store.do(lambda repository: Accounts(repository).save(key).result(30))
    store.do(lambda repository: Accounts(repository).users.add(user).result(30))
    store.do(begin)
    store.do(rotate)
    store.do(lambda repository: Members(repository).add_missing([NODE, 8, 9]))
    store.do(lambda repository: Members(repository).remove(9))
    store.do(lambda repository: TaskStore(repository, now).add("gc", {}, now))
    store.do(lambda repository: ScheduleStore(repository).add(nightly))
    store.do(lambda repository: Accounts(repository).revoke([key.key_id]).result(30))
    store.do(lambda repository: Accounts(repository).reset_root(now))
    store.do(lambda repository: Accounts(repository).remove_user(user.user_id).result(30))


def _small(store: Store) -> None:
    """A little of most of it."""
    keep_no_versions(store.repository)
    for number in range(3):
        store.do(_put("/f", random_bytes(2500, number)))
    store.do(lambda repository: repository.store._packs.seal(1))  # type: ignore[attr-defined]
    store.do(_export(store))
    store.wall.now += 2 * GRACE_MS
    store.do(lambda repository: GarbageCollector(repository, store.wall).run())
    store.do(_alone(snapshots.make_snapshot, "first", {}))


def _gives_back(repository: Repository, folder: Path) -> None:
    """Whatever a cut left behind goes with the next collection, and nothing else."""
    before = files(repository)
    repository.store._packs.seal(repository.store._packs.newest)  # type: ignore[attr-defined]
    GarbageCollector(repository, FakeClock(2_000_000_000_000)).run()
    assert files(repository) == before
    _require_sound(repository)
    size = sum(pack.stat().st_size for pack in (folder / "data/packs").glob("*.pack"))
    # A fifth of a pack at most is garbage; heads, records of the system and a pack's own head.
    assert size < 1.3 * sum(map(len, before.values())) + 2000, size


SMALL = StoreStory("small", _small)
STORIES = (
    StoreStory("files", _files),
    StoreStory("versions", _versions),
    StoreStory("past", _past),
    StoreStory("care", _care, _gives_back),
    StoreStory("people", _people),
    StoreStory("clones", _clones, _has_format_of_its_packs),
)
