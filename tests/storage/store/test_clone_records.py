"""Tests that damage to a clone record or its index rows costs little. Any disk will do."""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.storage.store.embedded import EmbeddedStore
from tests.storage.stores import (
    HEAD,
    chunk,
    flip_bit,
    has_all_chunks,
    pack_files,
    put_durable_chunks,
)
from tests.support.cluster.cycles import random_bytes
from tests.support.storage.cloned_chunks import clone_file, copying_clones

CLONED = [random_bytes(5000, number) for number in range(4)]
AFTER = b"an ordinary record"
ALL = [*CLONED, AFTER]
IDS = [chunk_id(data) for data in ALL]
HEADER, ROW = 16, 41
LENGTH, COUNT = range(HEADER + 33, HEADER + 37), range(HEADER + 37, HEADER + 41)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[EmbeddedStore]:
    with copying_clones(), closing(EmbeddedStore(tmp_path, HEAD)) as made:
        clone_file(made, tmp_path / "lent", CLONED)
        put_durable_chunks(made, chunk(AFTER))
        yield made


@pytest.fixture
def pack(store: EmbeddedStore, tmp_path: Path) -> Path:
    del store
    return tmp_path / "packs/00000001.pack"


def recover(store: EmbeddedStore) -> set[bytes]:
    store.sweep((), IDS, 1 << 60)
    return store.recover_from_packs(IDS)


def test_a_flipped_bit_hides_at_most_one_chunk_from_a_repair_unless_it_is_in_the_length(
    store: EmbeddedStore, pack: Path
) -> None:
    for at in range(HEADER, HEADER + 5 * ROW):
        flip_bit(pack, at)
        found = recover(store)
        flip_bit(pack, at)
        if at not in LENGTH:
            assert len(found) >= (4 if at >= COUNT.stop else 5), at
        assert has_all_chunks(store, *(chunk(data) for data in ALL if chunk_id(data) in found))


@pytest.mark.parametrize("at", [HEADER, *LENGTH, *COUNT, HEADER + ROW, HEADER + 2 * ROW + 35])
def test_compaction_loses_no_chunk_of_a_damaged_record(
    store: EmbeddedStore, pack: Path, at: int
) -> None:
    flip_bit(pack, at)
    store.sweep((), IDS[3:4], 1 << 60)
    assert store.compact(0, lambda: True).packs == 1
    assert has_all_chunks(store, *map(chunk, [*CLONED[:3], AFTER]))


def test_compaction_keeps_a_chunk_whose_index_row_is_damaged(
    store: EmbeddedStore, pack: Path
) -> None:
    with closing(sqlite3.connect(pack.parents[1] / "meta.sqlite3")) as db, db:
        db.execute("UPDATE chunks SET at = at + 1 WHERE id = ?", IDS[1:2])
    store.sweep((), IDS[4:], 1 << 60)
    assert store.compact(0, lambda: True).damaged == (IDS[1],)
    assert store.recover_from_packs(IDS[1:2]) == {IDS[1]}


def test_the_whole_chunks_of_a_truncated_record_are_found(
    store: EmbeddedStore, pack: Path
) -> None:
    os.truncate(pack, pack.read_bytes().index(CLONED[2]) + 100)
    assert recover(store) == set(IDS[:2])


def test_only_damage_in_a_clone_record_is_reported_for_an_ordinary_file(
    store: EmbeddedStore,
) -> None:
    store.clones.record_damage(store._locate(IDS))
    assert store.clones.damage.list_reported() == set(IDS[:4])


@pytest.mark.parametrize("step", ["read", "append"])
def test_copies_that_clones_replace_during_a_compaction_are_freed_too(
    store: EmbeddedStore, tmp_path: Path, step: str
) -> None:
    first, second = ([random_bytes(200_000, n) for n in range(k, k + 10)] for k in (10, 20))
    put_durable_chunks(store, *map(chunk, first + second))
    clone_file(store, tmp_path / "first", first)

    def lend_meanwhile(*arguments: object) -> object:
        delattr(store._packs, step)
        clone_file(store, tmp_path / "second", second)
        return getattr(store._packs, step)(*arguments)

    setattr(store._packs, step, lend_meanwhile)
    for _ in range(2):
        store.clones.reclaim()
    assert sum(pack.stat().st_size for pack in pack_files(tmp_path)) < 4_100_000
    assert has_all_chunks(store, *map(chunk, first + second))
