"""Tests that a shared store survives database, bucket and process failures."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing
from unittest.mock import Mock, patch

import psycopg
import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.shared import database, pending, processes
from aeorsync.node.storage.shared.processes import DEAD_AFTER_S
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.base import Change, StoredChunk
from tests.storage.shared.backends import SharedBackend, make_chunks
from tests.storage.stores import chunk, commit_next_head, commit_once, ids
from tests.support.messages import assert_mentions
from tests.support.timing.clock import FakeClock

pytestmark = pytest.mark.usefixtures("small_packs")
SMALL = chunk(b"small")


def close_all_connections(place: SharedBackend) -> None:
    """End all connections of the stores."""
    theirs = "FROM pg_stat_activity WHERE application_name = 'store'"
    place.db.execute(f"SELECT pg_terminate_backend(pid, 5000) {theirs}")


def indexed_chunk_ids(place: SharedBackend) -> set[bytes]:
    return {name for (name,) in place.db.execute("SELECT id FROM chunks")}


def commit(store: SharedStore, key: bytes, **changes: object) -> None:
    commit_once(store, key, chunk_id(key), **changes)


def bucket_rejecting_requests(store: SharedStore) -> AbstractContextManager:
    """The bucket refuses everything."""
    return patch.object(store._packs, "put", side_effect=UnavailableError("no"))


def test_a_commit_indexes_its_chunks_though_another_thread_uploads_them(
    place: SharedBackend,
) -> None:
    store, began, goes_on = place.open(), threading.Event(), threading.Event()
    put = store._packs.put

    def slowly(chunks: list[StoredChunk]) -> object:
        began.set()
        goes_on.wait(20)
        return put(chunks)

    store._packs.put = slowly
    with ThreadPoolExecutor() as pool:
        with store.write_lock():
            store.put_chunks([SMALL])
            pool.submit(store.put_chunks, make_chunks(12))
            assert began.wait(20)
            assert store.missing([SMALL.id]) == set()
            commit(store, b"a")
        assert SMALL.id in indexed_chunk_ids(place)
        goes_on.set()


def test_a_commit_waits_for_no_bucket(place: SharedBackend) -> None:
    store = place.open()
    store.put_chunks(large := make_chunks(6))
    with bucket_rejecting_requests(store), store.write_lock():
        store.put_chunks([SMALL])
        commit(store, b"a")
    assert indexed_chunk_ids(place) == {SMALL.id}
    store.flush()
    assert indexed_chunk_ids(place) == {SMALL.id, *ids(large)}


def test_database_stores_chunks_that_the_bucket_rejects(
    place: SharedBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, large = place.open(), make_chunks(30)
    with bucket_rejecting_requests(store):
        for at in range(0, len(large), 3):
            store.put_chunks(large[at : at + 3])
        store.flush()
        assert (indexed_chunk_ids(place), place.count("packs")) == (set(ids(large)), 0)
        monkeypatch.setattr(pending, "MAX_FALLBACK_BYTES", 0)
        with pytest.raises(UnavailableError, match="bucket"):
            store.put_chunks(make_chunks(12, seed=2))
        with store.write_lock():
            commit(store, b"small")
    store._pending._backoff_until = 0
    store.flush()
    assert place.count("packs") == 1


def test_failed_write_on_another_thread_keeps_the_write_lock_held(place: SharedBackend) -> None:
    store, fail = place.open(), Mock(side_effect=psycopg.errors.RaiseException)
    with store.write_lock(), ThreadPoolExecutor() as pool:
        assert isinstance(pool.submit(store._postgres.write, fail).exception(), UnavailableError)
        with pytest.raises(psycopg.errors.LockNotAvailable):
            place.db.execute("SELECT 1 FROM turn FOR UPDATE NOWAIT")
        commit(store, b"a")
    assert store.changes(0, 9) == [Change(1, b"a", 0, 2)]


def test_a_commit_that_fails_harms_no_later_one(place: SharedBackend) -> None:
    store, kept = place.open(), 0
    # Statements are prepared once they were used some times, which may be in a commit that fails.
    for good in (0, 3, 5, 1, 6, 0, 9, 1):
        for _ in range(good):
            commit(store, b"%d" % kept)
            kept += 1
        twice = [Change(store.head().seq + 1, b"bad", 0, 2)] * 2
        with pytest.raises(UnavailableError):
            commit_next_head(store, {b"n" * 32: b"body"}, changes=twice)
    commit(store, b"last")
    assert [row.key for row in store.changes(0, 99)] == [
        *(b"%d" % n for n in range(kept)),
        b"last",
    ]


def test_broken_connection_is_retried_transparently(place: SharedBackend) -> None:
    store = place.open()
    for number in range(3):
        with store.write_lock():
            close_all_connections(place)
            commit(store, b"%d" % number)
        close_all_connections(place)
        assert len(store.changes(0, 9)) == number + 1
    assert store.own_incarnation is None


@pytest.mark.parametrize("is_sent", [False, True])
def test_write_with_an_unacknowledged_commit_is_reported_as_in_doubt(
    place: SharedBackend, monkeypatch: pytest.MonkeyPatch, *, is_sent: bool
) -> None:
    store = place.open()

    def work(db: database.Db) -> None:
        close_all_connections(place)
        if not is_sent:
            db.execute("SELECT 1")

    told = "check whether" if is_sent else "nothing was changed"
    monkeypatch.setattr(database, "RETRY_TIMEOUT_S", 0)
    with pytest.raises(UnavailableError, match=told):
        store._postgres.write(work)


def test_incarnation_started_across_a_reconnect_is_not_continued(place: SharedBackend) -> None:
    store = place.open()
    commit(store, b"a", incarnation=5)
    assert store.own_incarnation == 5
    with store.write_lock():
        close_all_connections(place)
        commit(store, b"b", incarnation=6)
    assert store.head().incarnation == 6
    assert store.own_incarnation is None


def test_a_process_notices_that_the_database_lost_commits_it_knew(place: SharedBackend) -> None:
    one, other = place.open(), place.open()
    for number in range(3):
        one.refresh_head()
        commit(one, b"%d" % number)
    assert other.refresh_head()
    # As after a failover to a standby that was behind.
    close_all_connections(place)
    place.db.execute("DELETE FROM heads WHERE number = (SELECT max(number) FROM heads)")
    place.db.execute("DELETE FROM feed WHERE seq = 3")
    fresh = place.open()
    commit(fresh, b"another")
    assert fresh.head().seq == other.head().seq
    for store in (one, other):
        with pytest.raises(UnavailableError, match="lost"):
            store.refresh_head()
        assert store.has_lost_commits
    assert not fresh.has_lost_commits


def test_data_missing_after_a_long_pause_is_not_reported_as_corruption(
    place: SharedBackend,
) -> None:
    store = place.open()
    store._wall = clock = FakeClock()
    store._last_heartbeat_at = clock.monotonic()
    store.begin_run()
    store.pins.acquire(store.head)
    with pytest.raises(CorruptError):
        store.node(b"n" * 32)
    clock.now += (DEAD_AFTER_S + 1) * 1000
    for _ in range(2):
        with pytest.raises(UnavailableError, match="too long"):
            store.node(b"n" * 32)
        store.send_heartbeat()
    store.pins.release(0)
    with pytest.raises(CorruptError):
        store.node(b"n" * 32)


def wait_until_leader(store: SharedStore) -> None:
    """Wait until the store becomes leader, long before the old lease would expire."""
    for _ in range(200):
        if store.send_heartbeat("http://other") is None:
            return
        time.sleep(0.05)
    pytest.fail("the work stays with the dead one")


def test_dead_leader_is_replaced_immediately(
    place: SharedBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "FAILOVER_GRACE_S", 0)
    one, other = place.open(), place.open()
    alive = one.open_commit_listener()
    assert one.send_heartbeat("http://one") is None
    with closing(other.open_commit_listener()):
        for _ in range(3):
            assert other.send_heartbeat("http://other") == "http://one"
        alive.close()
        wait_until_leader(other)
        assert one.send_heartbeat("http://one") == "http://other"


def test_database_failover_does_not_change_the_leader(
    place: SharedBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "FAILOVER_GRACE_S", 0)
    one, other = place.open(), place.open()
    other._wall = clock = FakeClock()
    with closing(one.open_commit_listener()), closing(other.open_commit_listener()):
        assert one.send_heartbeat("http://one") is None
    # All connections are lost together, and the leader is the last to reconnect.
    with closing(other.open_commit_listener()):
        assert other.send_heartbeat("http://other") == "http://one"
        with closing(one.open_commit_listener()):
            assert one.send_heartbeat("http://one") is None
            clock.now += 11_000
            assert other.send_heartbeat("http://other") == "http://one"
        wait_until_leader(other)


def test_rejected_query_is_distinguished_from_an_unreachable_database(
    place: SharedBackend,
) -> None:
    store = place.open()
    with pytest.raises(UnavailableError) as refused:
        store._postgres.rows("SELECT nothing FROM nowhere")
    assert_mentions(refused.value.message, "rejected", 'relation "nowhere"', "nothing was changed")
