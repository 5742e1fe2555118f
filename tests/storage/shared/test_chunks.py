"""Tests that chunks stay readable while moving between the database and packs."""

import random
from unittest.mock import patch

import pytest
from blake3 import blake3

from aeorsync.core.storage_ownership import StorageOwnership as Whose
from aeorsync.errors import DiskFullError
from aeorsync.node.storage.shared.bucket import Bucket as Calls
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.node.storage.store.base import CompactionResult, StoredChunk
from tests.storage.shared.backends import SharedBackend, make_chunks
from tests.storage.stores import has_all_chunks, ids, put_durable_chunks

SIZE = 100_000
FIRST, SECOND = make_chunks(15, 1), make_chunks(15, 2)


@pytest.fixture
def store(place: SharedBackend) -> SharedStore:
    """A store with one pack."""
    put_durable_chunks(made := place.start(), *FIRST)
    return made


def compact(store: SharedStore, **how: object) -> CompactionResult:
    return store.compact(0.2, lambda: True, **how)


def sweep_chunks(place: SharedBackend, store: SharedStore, chunks: list[StoredChunk]) -> None:
    """Sweep chunks as garbage, some time after their packs were made."""
    store.sweep((), ids(chunks), 1 << 60)
    place.db.execute("UPDATE packs SET made = now() - interval '2 hours'")


def hide_first_pack(place: SharedBackend, store: SharedStore, name: str) -> bool:
    """Make the first pack disappear for the duration of one read."""
    body = place.bucket.get(name).bytes()
    place.bucket.delete(name)
    assert store.chunks(ids(FIRST)) == []
    place.bucket.put(name, body)
    return True


def test_compaction_packs_small_chunks_and_rewrites_mostly_empty_packs(
    place: SharedBackend, store: SharedStore
) -> None:
    put_durable_chunks(store, *(few := make_chunks(5, 3)))
    assert (len(place.objects()), has_all_chunks(store, *few, *FIRST)) == (1, True)
    compact(store)
    assert (len(place.objects()), place.count("small"), has_all_chunks(store, *few, *FIRST)) == (
        2,
        0,
        True,
    )
    sweep_chunks(place, store, FIRST[3:])
    done = compact(store)
    assert (done.packs, done.moved_bytes) == (1, 3 * SIZE)
    # The old pack is retained for now.
    assert (len(place.objects()), has_all_chunks(store, *few, *FIRST[:3])) == (3, True)
    place.db.execute("UPDATE packs SET dead = dead - interval '8 days'")
    compact(store)
    assert (len(place.objects()), has_all_chunks(store, *few, *FIRST[:3])) == (2, True)


def test_full_bucket_is_freed_immediately_with_zero_backup_days(
    place: SharedBackend, store: SharedStore
) -> None:
    put_durable_chunks(store, *SECOND)
    sweep_chunks(place, store, FIRST + SECOND[3:])
    assert compact(store, dry_run=True, backup_days=0).freed_bytes > 25 * SIZE
    with patch.object(Calls, "put", side_effect=DiskFullError("the bucket is full")):
        assert (compact(store).freed_bytes, len(place.objects())) == (0, 2)
        done = compact(store, backup_days=0)
        assert (done.freed_bytes > 15 * SIZE, len(place.objects())) == (True, 1)
        assert done.held_back, "or a purge would count as done"
    assert not compact(store, backup_days=0).held_back
    assert (len(place.objects()), has_all_chunks(store, *SECOND[:3])) == (1, True)


def test_pack_with_unreadable_chunks_is_never_deleted(
    place: SharedBackend, store: SharedStore
) -> None:
    hide_first_pack(place, store, *place.objects())
    place.db.execute("UPDATE packs SET made = now() - interval '8 days', dead = NULL")
    compact(store, backup_days=0)
    place.db.execute("UPDATE packs SET dead = now() - interval '8 days'")
    compact(store)
    assert store.retry_quarantined(ids(FIRST)) == set(ids(FIRST))
    assert has_all_chunks(store, *FIRST)


def test_pack_that_becomes_unreadable_during_compaction_is_not_deleted(
    place: SharedBackend, store: SharedStore
) -> None:
    [name] = place.objects()
    put_durable_chunks(store, *SECOND)
    sweep_chunks(place, store, SECOND[3:])
    store.compact(0.2, lambda: hide_first_pack(place, store, name), backup_days=0)
    assert store.retry_quarantined(ids(FIRST)) == set(ids(FIRST))
    assert has_all_chunks(store, *FIRST)


def test_index_is_recovered_from_packs_and_those_packs_are_kept(
    place: SharedBackend, store: SharedStore
) -> None:
    place.db.execute("DELETE FROM chunks")
    place.db.execute("UPDATE packs SET dead = now() - interval '6 days'")
    assert store.missing(ids(FIRST)) == store.recover_from_packs(ids(FIRST)) == set(ids(FIRST))
    place.db.execute("UPDATE packs SET dead = dead - interval '2 days'")
    compact(store)
    assert has_all_chunks(store, *FIRST)


def test_chunks_of_a_missing_pack_can_be_uploaded_again(
    place: SharedBackend, store: SharedStore
) -> None:
    place.bucket.delete(list(place.objects()))
    assert (store.chunks(ids(FIRST)), store.missing(ids(FIRST))) == ([], set(ids(FIRST)))
    store.put_chunks(FIRST)
    assert has_all_chunks(store, *FIRST)


def test_transient_bad_read_is_not_treated_as_damage(
    place: SharedBackend, store: SharedStore
) -> None:
    store.quarantine([FIRST[0].id])
    assert has_all_chunks(store, FIRST[0])
    place.bucket.put(*place.objects(), b"x" * 2_000_000)
    store.quarantine([FIRST[0].id])
    assert store.missing(ids(FIRST[:2])) == {FIRST[0].id}


def test_a_file_that_is_sent_again_a_week_after_its_upload_broke_off_can_be_read(
    place: SharedBackend, store: SharedStore
) -> None:
    idle = place.start()
    with patch("aeorsync.node.storage.shared.pending.PACK_BYTES", SIZE):
        idle.put_chunks(SECOND)
    idle.send_heartbeat()
    place.db.execute("UPDATE packs SET dead = dead - interval '8 days'")
    compact(store)
    put_durable_chunks(idle, *SECOND)
    assert has_all_chunks(store, *SECOND)


@pytest.mark.parametrize("is_same_process", [False, True])
def test_recording_a_lost_pack_keeps_chunks_uploaded_again_meanwhile(
    place: SharedBackend, store: SharedStore, *, is_same_process: bool
) -> None:
    reader = place.start()
    writer = reader if is_same_process else place.start()
    place.bucket.delete(list(place.objects()))

    def send_again() -> Whose:
        looking.stop()
        writer.put_chunks(FIRST[:1])
        if not is_same_process:
            writer.flush()
        return Whose.OURS

    looking = patch.object(reader._claim, "check_ownership", send_again)
    looking.start()
    reader.chunks(ids(FIRST[:1]))
    writer.flush()
    assert has_all_chunks(store, FIRST[0])


@pytest.mark.parametrize("sent", [make_chunks(1, 3), SECOND], ids=["to the database", "to a pack"])
@pytest.mark.parametrize("is_indexed", [False, True])
def test_chunk_stored_after_a_failed_read_is_not_quarantined(
    store: SharedStore, sent: list[StoredChunk], *, is_indexed: bool
) -> None:
    assert store.chunks(ids(sent)) == []
    store.put_chunks(sent)
    if is_indexed:
        store.flush()
    store.quarantine(ids(sent))
    assert has_all_chunks(store, *sent)


@pytest.mark.parametrize(
    "damage", ["UPDATE small SET data = 'x'", "DELETE FROM small", "DELETE FROM chunks"]
)
def test_damaged_database_chunk_is_removed_but_its_replacement_is_kept(
    place: SharedBackend, damage: str
) -> None:
    first, late, [one] = place.start(), place.start(), make_chunks(1)
    put_durable_chunks(first, one)
    place.db.execute(damage)

    def mend() -> None:
        first.quarantine([one.id])
        assert first.missing([one.id]) == {one.id}
        put_durable_chunks(first, one)

    with patch.object(late._packs, "clear_cache", mend):
        late.quarantine([one.id])
    assert has_all_chunks(late, one)


@pytest.mark.usefixtures("small_packs")
@pytest.mark.parametrize("part_size", [3, 1_500_000])
def test_another_process_can_join_the_parts_of_an_upload(place, part_size):
    first, second = place.process(), place.process()
    data = random.Random(0).randbytes(3 * part_size)
    parts = [first.store_bytes(data[at : at + part_size]) for at in range(0, len(data), part_size)]
    first.flush()
    upload = second.begin_upload()
    assert not second.touch_file_chunks(parts)[0]
    content = upload.join(parts, blake3(data).digest())
    second.flush()
    assert b"".join(first.read(content)) == data
