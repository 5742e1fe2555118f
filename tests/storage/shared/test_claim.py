"""Tests that a process uses only its own node's bucket folder.

A copy of the database that runs beside the original must not delete the original's data.
"""

from pathlib import Path
from unittest.mock import patch

import psycopg
import pytest
from obstore.store import MemoryStore as Bucket

from aeorsync.errors import CorruptError, StartupError, UnavailableError
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.random_ids import database_id
from aeorsync.node.storage.shared import claim, opening
from aeorsync.node.storage.shared.bucket import Bucket as Calls
from aeorsync.node.storage.shared.claim import DatabaseLocation
from aeorsync.node.storage.shared.database import Postgres
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.movable import MOVING_FROM
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.shared_location import SharedStoreLocation
from tests.storage.shared.backends import LARGE, SharedBackend
from tests.storage.stores import chunk, has_all_chunks, put_durable_chunks
from tests.support.loopback.ports import REFUSING_URL
from tests.support.timing.clock import FakeClock

FRESH = chunk(LARGE.data[::-1])


@pytest.fixture
def original_store(place: SharedBackend) -> SharedStore:
    """A process of the real database, which has one large file in the bucket."""
    put_durable_chunks(store := place.start(), LARGE)
    return store


@pytest.mark.parametrize("chunks", [[], [LARGE]], ids=["all in the database", "with a pack"])
def test_process_with_the_wrong_bucket_folder_does_not_start(
    place: SharedBackend, chunks: list[StoredChunk]
) -> None:
    put_durable_chunks(place.start(), *chunks)
    with pytest.raises(CorruptError, match=r"folder.*does not belong"):
        place.start(bucket=(other := Bucket()))
    assert other.list().collect() == []
    place.start()


def test_process_starts_without_the_bucket_and_reports_why_it_cannot_delete(
    place: SharedBackend,
) -> None:
    store = place.start()
    with patch.object(Calls, "list", side_effect=UnavailableError("the clock is wrong")):
        assert store.removal_blocker() == "the clock is wrong"
        place.start()


def test_new_store_refuses_a_used_folder_and_leaves_its_schema_empty(
    place: SharedBackend,
) -> None:
    place.start(place.schema())  # all of its data is in the database
    with pytest.raises(CorruptError, match=r"another node.*restore"):
        place.open(node=8)
    assert place.count("pg_tables WHERE schemaname = current_schema") == 0


def test_folder_without_a_node_id_is_recognized_by_its_packs(place: SharedBackend) -> None:
    put_durable_chunks(
        place.open(), LARGE
    )  # as left by an older version or a bucket lifecycle rule
    assert "node/7" not in place.objects("node")
    with pytest.raises(CorruptError, match="of another node"):
        place.open(place.schema())
    place.start()
    place.bucket.delete("node/7")
    place.start()
    assert "node/7" in place.objects("node")


@pytest.mark.usefixtures("original_store")
def test_emptied_bucket_is_accepted_once_the_node_id_object_is_created(
    place: SharedBackend,
) -> None:
    with pytest.raises(CorruptError, match="empty object node/7 there"):
        place.start(bucket=(emptied := Bucket()))
    emptied.put("node/7", b"")
    place.start(bucket=emptied)


def test_incompletely_moved_node_does_not_claim_the_bucket(place: SharedBackend) -> None:
    MOVING_FROM.write(place.open(), "there")
    with pytest.raises(CorruptError, match="not all data"):
        place.start()
    assert place.bucket.list().collect() == []


def test_move_refuses_the_wrong_bucket_folder(place: SharedBackend) -> None:
    database_id(store := place.open())
    store.begin_run()
    where = SharedStoreLocation(place.conninfo, REFUSING_URL, "bucket")
    with patch.object(opening, "create_bucket_client", side_effect=[Bucket(), place.bucket]):
        with pytest.raises(StartupError, match=r"folder.*does not belong"):
            opening.open_store(where, None)
        opening.open_store(where, None).close()


# Copies of the database


def copy_database(place: SharedBackend) -> str:
    """Copy the database as it is now."""
    return place.enter_context(place.server.copy_schema(place.conninfo))


def clone_without_location(place: SharedBackend) -> str:
    """Copy the database without its recorded location, like a clone with the same name."""
    with psycopg.connect(made := copy_database(place), autocommit=True) as db:
        db.execute("DELETE FROM notes WHERE name = 'home'")
    return made


def marks(place: SharedBackend) -> set[str]:
    return {name for name in place.objects("node") if "-" in name}


def remove_marks(place: SharedBackend, said: str) -> None:
    """Remove the marks that a message names."""
    place.bucket.delete(said.rpartition("bucket: ")[2].split(", "))


def renew_marks(*stores: SharedStore) -> None:
    """Write the next hourly mark for each running process."""
    for store in stores:
        store._claim.renew_mark_or_warn()


def sweep_and_expire_pack(store: SharedStore) -> None:
    """Sweep the large file and let its pack's retention period expire."""
    store.sweep((), [LARGE.id], 1 << 62)
    for aging in ("made = now() - interval '2 hours'", "dead = now() - interval '8 days'"):
        store._postgres.rows(f"UPDATE packs SET {aging} RETURNING 1")  # noqa: S608
        store.compact(0.2, lambda: True)


def test_processes_and_restarts_of_one_node_are_not_treated_as_copies(
    place: SharedBackend, original_store: SharedStore
) -> None:
    for _ in range(2):
        stores = [original_store, place.start(), place.start()]
        renew_marks(*stores)
        assert [store.removal_blocker() for store in stores] == [None] * 3
        stores[1].close()
    sweep_and_expire_pack(original_store)
    assert place.objects() == set()


def test_stale_copy_deletes_nothing_and_does_not_affect_the_original(
    place: SharedBackend, original_store: SharedStore
) -> None:
    left = copy_database(place)
    renew_marks(original_store)
    before, other = marks(place), place.process(left)
    found = GarbageCollector(other, SystemClock()).run(deleted=True)
    assert "another copy" in found.held_back
    assert other.store.missing([LARGE.id]) == set()
    sweep_and_expire_pack(other.store)
    assert (
        marks(place),
        original_store.removal_blocker(),
        has_all_chunks(original_store, LARGE),
    ) == (
        before,
        None,
        True,
    )


def test_a_copy_removes_nothing_while_the_real_database_is_stopped(
    place: SharedBackend, original_store: SharedStore
) -> None:
    original_store.close()
    before, other = marks(place), place.start(copy_database(place))
    assert "may be a copy" in other.removal_blocker()
    sweep_and_expire_pack(other)
    renew_marks(other)
    assert marks(place) == before
    back = place.start()
    assert (back.removal_blocker(), has_all_chunks(back, LARGE)) == (None, True)


@pytest.mark.usefixtures("original_store")
def test_copy_takes_over_once_the_listed_marks_are_deleted(place: SharedBackend) -> None:
    other = place.start(copied := copy_database(place))
    remove_marks(place, other.removal_blocker())
    assert other.removal_blocker() is None
    renew_marks(other)
    other.close()
    again = place.start(copied)
    assert again.removal_blocker() is None
    assert place.start().removal_blocker() is not None
    assert again.removal_blocker() is None


def test_a_database_that_moves_under_a_running_process_is_no_copy(
    place: SharedBackend, original_store: SharedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Postgres, "address", lambda _: ("db2.example", ""))
    monkeypatch.setattr(
        claim,
        "_SELECT_LOCATION",
        claim._SELECT_LOCATION.replace("extract(epoch from", "'again' || (", 1),
    )
    assert "may be a copy" in place.start().removal_blocker()
    assert original_store.removal_blocker() is None
    renew_marks(original_store)
    assert place.start().removal_blocker() is None


@pytest.mark.parametrize(
    ("found", "is_it"),
    [
        (DatabaseLocation("server", "run", ("a",)), True),
        (DatabaseLocation("server", "run", ("new",)), True),
        (DatabaseLocation("server", "later", ("b",)), True),
        (DatabaseLocation("server", "later", ("new",)), False),
        (DatabaseLocation("other", "run", ("a",)), False),
    ],
)
def test_database_location_matches_by_address_or_server_start_time(
    found: DatabaseLocation, *, is_it: bool
) -> None:
    assert DatabaseLocation("server", "run", ("a", "b")).matches(found) is is_it


def test_indistinguishable_copies_delete_nothing_until_marks_are_removed(
    place: SharedBackend, original_store: SharedStore
) -> None:
    assert original_store.copy_warning is None
    other = place.start(clone_without_location(place))
    for store in (original_store, other):
        renew_marks(store)
        assert "another copy" in store.copy_warning  # without another request to the bucket
    for store in (original_store, other):
        assert "another copy" in store.removal_blocker()
        sweep_and_expire_pack(store)
    assert place.objects()
    other.close()
    renew_marks(original_store)
    assert "another copy" in original_store.copy_warning
    remove_marks(place, original_store.copy_warning)
    assert original_store.removal_blocker() is None
    renew_marks(original_store)
    assert original_store.copy_warning is None


@pytest.mark.usefixtures("original_store")
def test_database_stopped_while_a_copy_ran_keeps_its_files(place: SharedBackend) -> None:
    renew_marks(other := place.start(clone_without_location(place)))
    stopped = place.start()
    assert stopped.removal_blocker() is not None
    sweep_and_expire_pack(other)
    assert has_all_chunks(stopped, LARGE)


def test_packs_of_another_database_are_kept_and_the_documented_query_works(
    place: SharedBackend, original_store: SharedStore
) -> None:
    left, ours = copy_database(place), place.objects()
    renew_marks(original_store)
    put_durable_chunks(other := place.start(left), FRESH)
    manual = (Path(__file__).parents[3] / "docs/reference/shared-store.md").read_text()
    query = next(line for line in manual.splitlines() if line.startswith("psql")).split('"')[3]
    known = {f"packs/{name}" for (name,) in place.db.execute(query.encode())}
    assert known == ours < place.objects()
    sweep_and_expire_pack(original_store)
    assert has_all_chunks(other, FRESH)


@pytest.mark.usefixtures("original_store")
def test_a_store_of_the_first_format_opens_and_gets_its_mark(place: SharedBackend) -> None:
    place.db.execute("DROP TABLE marks")
    place.db.execute("UPDATE format SET version = 1")
    place.bucket.delete(list(marks(place)))
    store = place.start()
    assert (len(marks(place)), store.removal_blocker(), has_all_chunks(store, LARGE)) == (
        1,
        None,
        True,
    )


def test_mark_is_due_once_per_hour(original_store: SharedStore) -> None:
    clock = FakeClock()
    marks = claim.BucketClaim(original_store, original_store._postgres, Calls(Bucket()), clock)
    due = []
    for minute in range(150):
        if marks.is_mark_due():
            due.append(minute)
        clock.now += 60_000
    assert due == [0, 60, 120]
