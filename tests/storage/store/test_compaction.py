"""Tests that compaction frees space without disturbing readers."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import UnavailableError
from aeorsync.node.storage.store import packs
from aeorsync.node.storage.store.base import LOST_CHUNKS, CompactionResult, StoredChunk
from aeorsync.node.storage.store.embedded import EmbeddedStore
from tests.storage.stores import (
    HEAD,
    chunk,
    commit_once,
    count_open_files,
    flip_bit,
    full_disk,
    has_all_chunks,
    ids,
    lose_chunks,
    pack_files,
    put_durable_chunks,
)
from tests.support.seeded import seeded_bytes

CHUNKS = [chunk(b"%04d" % number * 500) for number in range(40)]
KEPT, FRESH = CHUNKS[:10], chunk(b"on its way" * 100)
IN_THE_FIRST = 16 + 45 + 100  # past the pack header and the first record header


@pytest.fixture
def store(tmp_path: Path) -> Iterator[EmbeddedStore]:
    with closing(EmbeddedStore(tmp_path, HEAD)) as made:
        put_durable_chunks(made, *CHUNKS)
        yield made


def sweep_chunks(store: EmbeddedStore, chunks: list[StoredChunk] = CHUNKS[10:]) -> None:
    store.sweep((), ids(chunks), 1 << 60)


def compact(store: EmbeddedStore, garbage: float = 0.2, **how: bool) -> CompactionResult:
    return store.compact(garbage, lambda: True, **how)


def pack_numbers(folder: Path) -> list[int]:
    return [int(pack.stem) for pack in pack_files(folder)]


def test_a_pack_with_much_garbage_is_rewritten(tmp_path: Path) -> None:
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        put_durable_chunks(store, *CHUNKS)
        sweep_chunks(store)
        told = compact(store, dry_run=True)
        assert pack_numbers(tmp_path) == [1]
        done = compact(store)
        assert (done.packs, done.damaged, pack_numbers(tmp_path)) == (1, (), [2])
        assert done.freed_bytes == told.freed_bytes > 30 * 2000
        assert pack_files(tmp_path)[0].stat().st_size < 11 * 2100
        assert store.chunks(ids(CHUNKS)) == KEPT
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        assert store.missing(ids(CHUNKS)) == set(ids(CHUNKS[10:]))
        put_durable_chunks(store, FRESH)
        assert pack_numbers(tmp_path) == [2], (
            "after a clean stop, appending goes on in the same pack"
        )


def test_a_pack_with_little_garbage_is_left_alone(store: EmbeddedStore) -> None:
    sweep_chunks(store, CHUNKS[:7])
    assert [compact(store, garbage).packs for garbage in (0.2, 0.1, 0.1)] == [0, 1, 0]


def test_unindexed_records_are_garbage_but_pending_chunks_are_kept(
    tmp_path: Path,
) -> None:
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        put_durable_chunks(store, *CHUNKS)
        with store._database.transaction() as db:
            db.execute("DELETE FROM chunks")
        assert (compact(store).packs, pack_numbers(tmp_path)) == (1, [])
        put_durable_chunks(store, *CHUNKS)
        store.put_chunks([FRESH])
        sweep_chunks(store)
        compact(store)
        assert has_all_chunks(store, *KEPT, FRESH)
        commit_once(store)
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        assert has_all_chunks(store, *KEPT, FRESH)


def test_a_pack_in_which_something_waits_to_be_indexed_is_left_alone(store: EmbeddedStore) -> None:
    sweep_chunks(store, CHUNKS)
    with (
        patch.object(store, "flush", lambda: store.put_chunks([FRESH])),
        patch.object(store._packs, "sealed", return_value={1, 2}),
    ):
        compact(store)
    assert has_all_chunks(store, FRESH)
    commit_once(store)
    assert has_all_chunks(store, FRESH)


def test_a_damaged_chunk_is_not_copied(store: EmbeddedStore, tmp_path: Path) -> None:
    sweep_chunks(store)
    [pack], first = pack_files(tmp_path), KEPT[0].id
    flip_bit(pack, IN_THE_FIRST)
    assert compact(store).damaged == (first,)
    assert store.missing(ids(KEPT)) == {first}
    assert LOST_CHUNKS.all(store).keys() == {first.hex()}, "peers are asked for it"
    flip_bit(pack, IN_THE_FIRST)
    assert store.retry_quarantined([first]) == {first}, "the disk may have failed for a moment"


def test_a_chunk_that_a_reader_cannot_read_during_a_compaction_keeps_its_pack(
    store: EmbeddedStore,
) -> None:
    def read_badly() -> bool:
        with patch.object(store._packs, "read_all", lambda places: ({}, set(places))):
            store.quarantine([KEPT[0].id])
        return True

    sweep_chunks(store)
    store.compact(0.2, read_badly)
    assert store.retry_quarantined([KEPT[0].id]) == {KEPT[0].id}


def test_a_chunk_that_is_sent_again_stays_when_its_old_copy_is_found_damaged_once_more(
    store: EmbeddedStore, tmp_path: Path
) -> None:
    def send_again(name: bytes, at: packs.Location) -> StoredChunk:
        del store._packs.read
        store.quarantine([KEPT[0].id])
        store.put_chunks([KEPT[0]])
        return store._packs.read(name, at)

    sweep_chunks(store)
    flip_bit(*pack_files(tmp_path), IN_THE_FIRST)
    store._packs.read = send_again
    compact(store)
    commit_once(store)
    assert has_all_chunks(store, *KEPT)


@pytest.mark.parametrize("ask", [EmbeddedStore.touch, EmbeddedStore.missing])
def test_chunk_moved_during_a_lookup_is_still_reported_as_present(
    store: EmbeddedStore, ask: Callable[..., set[bytes]]
) -> None:
    def late(numbers: set[int]) -> set[int]:
        del store._packs.missing_packs
        assert compact(store).packs == 1
        return store._packs.missing_packs(numbers)

    sweep_chunks(store)
    store._packs.missing_packs = late
    assert ask(store, ids(KEPT)) == set()
    assert (has_all_chunks(store, *KEPT), LOST_CHUNKS.all(store)) == (True, {})


def test_a_compaction_that_is_stopped_leaves_everything_readable(store: EmbeddedStore) -> None:
    sweep_chunks(store)
    asked = iter([True])
    store.compact(0.2, lambda: next(asked, False))
    assert has_all_chunks(store, *KEPT)
    compact(store)
    assert has_all_chunks(store, *KEPT)


def test_a_full_disk_stops_a_compaction_and_loses_nothing(store: EmbeddedStore) -> None:
    sweep_chunks(store)
    with full_disk(), pytest.raises(UnavailableError, match="nothing was lost"):
        compact(store)
    assert has_all_chunks(store, *KEPT)
    assert compact(store).packs >= 1
    assert has_all_chunks(store, *KEPT)


@pytest.mark.parametrize("stays", [KEPT, []], ids=["moves", "goes"])
def test_a_chunk_that_moves_after_it_was_looked_up_is_read_where_it_is_or_left_out(
    store: EmbeddedStore, stays: list[StoredChunk]
) -> None:
    def late(names: set[bytes]) -> dict[bytes, packs.Location]:
        del store._locate
        found = store._locate(names)
        sweep_chunks(store, CHUNKS[len(stays) :])
        assert compact(store).packs == 1
        return found

    store._locate = late
    assert store.chunks(ids(KEPT)) == stays
    assert store.missing(ids(stays)) == set()


def test_readers_and_writers_go_on_while_packs_are_rewritten(tmp_path: Path) -> None:
    def read() -> None:
        while not stop.is_set():
            assert has_all_chunks(store, *KEPT)

    def write() -> None:
        while not stop.is_set():
            put_durable_chunks(store, fresh := chunk(seeded_bytes(900)))
            assert has_all_chunks(store, fresh)

    stop = threading.Event()
    with closing(EmbeddedStore(tmp_path, HEAD)) as store, ThreadPoolExecutor() as pool:
        put_durable_chunks(store, *CHUNKS)
        users = [pool.submit(work) for work in (read, read, write)]
        try:
            for _ in range(8):
                put_durable_chunks(store, *CHUNKS[10:])
                sweep_chunks(store)
                compact(store, 0.05)
        finally:
            stop.set()
    assert [user.exception() for user in users] == [None] * 3
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        assert has_all_chunks(store, *KEPT)


def test_removed_packs_keep_no_file_open(store: EmbeddedStore) -> None:
    before = count_open_files()
    for _ in range(5):
        sweep_chunks(store, CHUNKS)
        compact(store)
        put_durable_chunks(store, *CHUNKS)
        assert has_all_chunks(store, CHUNKS[0])
    assert count_open_files() <= before + 1


def test_lost_rows_are_found_in_the_packs_and_wrong_bytes_are_not(
    store: EmbeddedStore, tmp_path: Path
) -> None:
    lose_chunks(store, lost := ids(CHUNKS[:3]))
    flip_bit(*pack_files(tmp_path), IN_THE_FIRST)
    assert store.recover_from_packs([*lost, chunk_id(b"never was")]) == set(lost[1:])
    assert store.missing(lost) == {lost[0]}
