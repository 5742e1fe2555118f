"""A copy of the database that runs beside the real one takes nothing from it."""

from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import psycopg
import pytest
from obstore.store import MemoryStore as Bucket

from aeorsync.core.hashing import chunk_id
from aeorsync.runtime.clock import SystemClock
from aeorsync.storage.identities import first_head
from aeorsync.storage.maintenance.collector import Collector
from aeorsync.storage.repository import Repository
from aeorsync.storage.shared import claim
from aeorsync.storage.shared.claim import Home
from aeorsync.storage.shared.database import Postgres
from aeorsync.storage.shared.store import SharedStore
from aeorsync.storage.store.base import StoredChunk
from tests.support.postgres import Server, serving

LARGE = bytes(range(256)) * 8192


@pytest.fixture(scope="module")
def postgres() -> Iterator[Server]:
    with serving() as server:
        yield server


class World(ExitStack):
    """One folder of a bucket, and databases that use it."""

    def __init__(self, server: Server) -> None:
        super().__init__()
        self.server = server
        self.bucket = Bucket()

    def start(self, conninfo: str) -> SharedStore:
        """Begin as one more process with a database."""
        store = SharedStore(conninfo, self.bucket, first_head(7), SystemClock())
        self.enter_context(closing(store))
        store.begin_run()
        return store

    def copy(self, conninfo: str) -> str:
        """Copy a database as it is now."""
        return self.enter_context(self.server.copied(conninfo))

    def twin(self, conninfo: str) -> str:
        """Copy it so that nothing tells where it was, as the clone of a machine with its name."""
        twin = self.copy(conninfo)
        with psycopg.connect(twin, autocommit=True) as db:
            db.execute("DELETE FROM notes WHERE name = 'home'")
        return twin

    def marks(self) -> set[str]:
        """The marks in the bucket."""
        found = {one["path"] for page in self.bucket.list("node") for one in page}
        return {name for name in found if "-" in name}

    def remove_marks(self, said: str) -> None:
        """Remove the marks that a message names."""
        for name in said.rpartition("bucket: ")[2].split(", "):
            self.bucket.delete(name)

    def packs(self) -> set[str]:
        """The packs in the bucket."""
        return {one["path"] for page in self.bucket.list("packs") for one in page}


@pytest.fixture
def world(postgres: Server) -> Iterator[World]:
    with World(postgres) as world:
        yield world


@pytest.fixture
def real(world: World) -> str:
    """A database with one large file in the bucket."""
    conninfo = world.enter_context(world.server.schema())
    store = world.start(conninfo)
    store.put_chunks([chunk(LARGE)])
    store.flush()
    return conninfo


def chunk(data: bytes) -> StoredChunk:
    return StoredChunk(chunk_id(data), 0, len(data), data)


def mark_again(store: SharedStore) -> None:
    """Let an hour pass for a process that runs."""
    store._claim.mark()


def throw_away(conninfo: str, store: SharedStore) -> None:
    """Remove all chunks as garbage, and let the days pass after which their packs go."""
    store.sweep((), [chunk_id(LARGE)], 1 << 62)
    with psycopg.connect(conninfo, autocommit=True) as db:
        db.execute("UPDATE packs SET made = now() - interval '2 hours'")
        store.compact(0.2, lambda: True)
        db.execute("UPDATE packs SET dead = now() - interval '8 days'")
        store.compact(0.2, lambda: True)


def test_a_database_alone_removes_its_garbage(world: World, real: str) -> None:
    throw_away(real, world.start(real))
    assert world.packs() == set()


def test_a_copy_that_was_left_behind_removes_nothing_and_disturbs_nobody(
    world: World, real: str
) -> None:
    running = world.start(real)
    copy = world.copy(real)
    mark_again(running)
    before = world.marks()
    other = world.start(copy)
    assert world.marks() == before
    assert "another copy" in str(other.objection())
    throw_away(copy, other)
    assert world.packs()
    assert running.objection() is None


def test_a_copy_removes_nothing_while_the_real_database_is_stopped(
    world: World, real: str
) -> None:
    world.start(real).close()
    before = world.marks()
    copy = world.copy(real)
    other = world.start(copy)
    assert "may be a copy" in str(other.objection())
    throw_away(copy, other)
    mark_again(other)
    assert world.marks() == before
    back = world.start(real)
    assert back.objection() is None
    assert bytes(back.chunks([chunk_id(LARGE)])[0].data) == LARGE


def test_a_copy_goes_on_once_somebody_has_removed_the_marks_that_it_names(
    world: World, real: str
) -> None:
    copy = world.copy(real)
    other = world.start(copy)
    world.remove_marks(str(other.objection()))
    assert other.objection() is None
    mark_again(other)
    other.close()
    again = world.start(copy)
    assert again.objection() is None
    left = world.start(real)
    assert left.objection() is not None
    assert again.objection() is None


def test_a_database_that_moves_under_a_running_process_is_no_copy(
    world: World, real: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    running = world.start(real)
    monkeypatch.setattr(Postgres, "address", lambda _: ("db2.example", ""))
    monkeypatch.setattr(claim, "_ASK", claim._ASK.replace("extract(epoch from", "'again' || (", 1))
    assert "may be a copy" in str(world.start(real).objection())
    assert running.objection() is None
    mark_again(running)
    assert world.start(real).objection() is None


@pytest.mark.parametrize(
    ("found", "is_it"),
    [
        (Home("server", "run", ("a",)), True),
        (Home("server", "run", ("new",)), True),
        (Home("server", "later", ("b",)), True),
        (Home("server", "later", ("new",)), False),
        (Home("other", "run", ("a",)), False),
    ],
)
def test_a_home_is_known_by_its_address_or_by_its_run(found: Home, *, is_it: bool) -> None:
    assert Home("server", "run", ("a", "b")).has(found) is is_it


def test_a_twin_that_takes_the_lead_removes_nothing_as_long_as_the_real_one_lives(
    world: World, real: str
) -> None:
    running = world.start(real)
    other = world.start(world.twin(real))
    mark_again(running)
    mark_again(other)
    for store in (running, other):
        assert "another copy" in str(store.objection())
        throw_away(real, store)
    assert world.packs()


def test_who_was_stopped_while_a_copy_ran_keeps_its_files(world: World, real: str) -> None:
    copy = world.twin(real)
    other = world.start(copy)
    mark_again(other)
    stopped = world.start(real)
    assert stopped.objection() is not None
    throw_away(copy, other)
    assert bytes(stopped.chunks([chunk_id(LARGE)])[0].data) == LARGE


def test_what_another_database_sent_is_nobodys_garbage(world: World, real: str) -> None:
    copy = world.copy(real)
    mark_again(running := world.start(real))
    other, fresh = world.start(copy), LARGE[::-1]
    other.put_chunks([chunk(fresh)])
    other.flush()
    throw_away(real, running)
    assert bytes(other.chunks([chunk_id(fresh)])[0].data) == fresh


def test_the_manual_has_the_query_that_tells_whose_a_pack_is(world: World, real: str) -> None:
    other, fresh = world.start(world.copy(real)), LARGE[::-1]
    ours = world.packs()
    other.put_chunks([chunk(fresh)])
    other.flush()
    manual = (Path(__file__).parents[3] / "docs/shared-store.md").read_text()
    query = next(line for line in manual.splitlines() if line.startswith("psql")).split('"')[3]
    with psycopg.connect(real) as db:
        known = {f"packs/{name}" for (name,) in db.execute(query.encode())}
    assert known == ours < world.packs()


def test_a_person_ends_the_doubt_by_removing_the_marks_that_are_named(
    world: World, real: str
) -> None:
    running, other = world.start(real), world.start(world.twin(real))
    mark_again(running)
    other.close()
    world.remove_marks(str(running.objection()))
    assert running.objection() is None


def test_each_copy_knows_of_the_other_without_asking_the_bucket_again(
    world: World, real: str
) -> None:
    running = world.start(real)
    assert running.held_back is None
    other = world.start(world.twin(real))
    for store in (running, other):
        mark_again(store)
        assert "another copy" in str(store.held_back)
    other.close()
    mark_again(running)
    assert "another copy" in str(running.held_back)
    world.remove_marks(str(running.held_back))
    mark_again(running)
    assert running.held_back is None


def test_garbage_collection_says_why_it_removes_nothing(world: World, real: str) -> None:
    running = world.start(real)
    copy = world.copy(real)
    mark_again(running)
    store = SharedStore(copy, world.bucket, first_head(7), SystemClock())
    with closing(Repository(store, SystemClock())) as repository:
        found = Collector(repository, SystemClock()).run(deleted=True)
        assert "another copy of this node's database" in str(found.held_back)
        assert store.missing([chunk_id(LARGE)]) == set()


def test_many_processes_and_starts_of_one_node_are_no_copies(world: World, real: str) -> None:
    for _ in range(3):
        stores = [world.start(real) for _ in range(3)]
        for store in stores:
            mark_again(store)
        assert all(store.objection() is None for store in stores)
        stores[0].close()


def test_a_store_of_the_first_format_opens_and_gets_its_mark(world: World, real: str) -> None:
    with psycopg.connect(real, autocommit=True) as db:
        db.execute("DROP TABLE marks")
        db.execute("UPDATE format SET version = 1")
    world.bucket.delete(list(world.marks()))
    store = world.start(real)
    assert len(world.marks()) == 1
    assert store.objection() is None
    assert bytes(store.chunks([chunk_id(LARGE)])[0].data) == LARGE
