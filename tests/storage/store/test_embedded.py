"""Tests for the on-disk store: reopening, locking, damage and unmounted packs."""

import errno
import os
import sqlite3
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.store import embedded, packs
from aeorsync.node.storage.store.base import LOST_CHUNKS, TOUCH_MS, StoredChunk
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files
from tests.storage.stores import (
    HEAD,
    chunk,
    commit_next_head,
    commit_once,
    count_open_files,
    full_disk,
    has_all_chunks,
    ids,
    pack_files,
    put_durable_chunks,
    raise_no_space,
)
from tests.support.timing.clock import FakeClock

A, B, NAME = chunk(b"a" * 1000), chunk(b"b" * 80), b"n" * 32


def open_embedded_store(folder: Path, clock: FakeClock | None = None) -> closing[EmbeddedStore]:
    return closing(EmbeddedStore(folder, HEAD, clock or SystemClock()))


def fill(folder: Path, *chunks: StoredChunk) -> Path:
    """Store chunks and stop; returns their pack."""
    with open_embedded_store(folder) as store:
        store.put_chunks(chunks)
    return pack_files(folder)[-1]


def test_data_and_tree_retention_survive_reopening(tmp_path: Path) -> None:
    with open_embedded_store(tmp_path) as store:
        store.put_chunks([A])
        commit_next_head(store, {NAME: b"body"}, conflicts={b"c": True})
        head = commit_once(store)
        store.set_record("links", "a", b"1")
        store.retain_nodes_up_to(head.seq)
    with closing(EmbeddedStore(tmp_path, first_head(99))) as store:
        assert (store.head(), has_all_chunks(store, A)) == (head, True)
        assert (store.conflicts(b"", 9), store.get_record("links", "a")) == ([b"c"], b"1")
        commit_next_head(store, dropped=[NAME])
        commit_next_head(store)
        assert store.node(NAME) == b"body"


def test_a_folder_of_the_first_version_is_brought_up_to_date(tmp_path: Path) -> None:
    with open_embedded_store(tmp_path) as store:
        store.put_chunks([A])
        store.put_nodes({NAME: b"body"})
    with closing(sqlite3.connect(tmp_path / "meta.sqlite3")) as old:
        old.executescript(
            "ALTER TABLE nodes DROP COLUMN born; ALTER TABLE chunks DROP COLUMN touched;"
            "ALTER TABLE nodes DROP COLUMN sum; ALTER TABLE feed DROP COLUMN sum;"
            "ALTER TABLE roots DROP COLUMN sum; ALTER TABLE notes DROP COLUMN sum;"
            "PRAGMA user_version=1;"
        )
    with open_embedded_store(tmp_path) as store:
        assert store.node(NAME) == b"body"
        assert [row.touched for row in store.chunk_rows(b"", 9)] == [0]
        assert store.touch([A.id]) == set()
        store.sweep([], [A.id], 1)
        assert store.missing([A.id]) == set()


def test_newer_or_invalid_database_file_is_rejected(
    tmp_path: Path,
) -> None:
    with open_embedded_store(tmp_path) as store:
        store._database.writer.execute("PRAGMA user_version=99")
    with pytest.raises(CorruptError, match="newer aeorsync"):
        open_embedded_store(tmp_path)
    (tmp_path / "other").mkdir()
    (tmp_path / "other/meta.sqlite3").write_bytes(b"this is not a database at all" * 100)
    with pytest.raises(CorruptError, match="file is not a database"):
        open_embedded_store(tmp_path / "other")


def test_a_second_process_is_refused(tmp_path: Path) -> None:
    with (
        open_embedded_store(tmp_path),
        pytest.raises(UnavailableError, match="another aeorsync process"),
    ):
        open_embedded_store(tmp_path)
    fill(tmp_path, A)


def test_bytes_after_the_last_indexed_record_do_no_harm(tmp_path: Path) -> None:
    pack = fill(tmp_path, A)
    pack.write_bytes(torn := pack.read_bytes() + b"torn record")
    with open_embedded_store(tmp_path) as store:
        put_durable_chunks(store, B)
        assert has_all_chunks(store, A, B)
    assert pack.read_bytes() == torn


# Packs that are damaged or unmounted


@pytest.mark.parametrize("length", [None, 500], ids=["gone", "shortened"])
def test_what_a_damaged_pack_held_is_missing_and_can_be_put_again(
    tmp_path: Path, length: int | None
) -> None:
    pack = fill(tmp_path, B, A)
    os.truncate(pack, length) if length else pack.unlink()
    with open_embedded_store(tmp_path) as store:
        assert store.chunks([A.id, B.id]) == ([B] if length else [])
        assert A.id in store.missing([A.id, B.id])
        store.put_chunks([A])
        assert has_all_chunks(store, A)


@pytest.mark.parametrize("was_read", [False, True])
def test_what_is_sent_again_after_its_pack_was_removed_can_be_read(
    tmp_path: Path, *, was_read: bool
) -> None:
    pack = fill(tmp_path, A)
    with open_embedded_store(tmp_path) as store:
        assert not was_read or has_all_chunks(store, A)
        pack.unlink()
        assert store.missing([A.id]) == {A.id}
        put_durable_chunks(store, A)
    with open_embedded_store(tmp_path) as store:
        assert has_all_chunks(store, A)


def unmount(folder: Path) -> bool:
    if not (folder / "disk").exists():
        (folder / "packs").rename(folder / "disk")
        (folder / "packs").mkdir()  # the empty mount point
    return True


def mount(folder: Path) -> None:
    (folder / "packs").rmdir()
    (folder / "disk").rename(folder / "packs")


def test_temporarily_missing_disk_loses_no_chunks(tmp_path: Path) -> None:
    fill(tmp_path, A)
    with open_embedded_store(tmp_path) as store:
        unmount(tmp_path)
        for call in (store.chunks, store.quarantine):
            with pytest.raises(UnavailableError, match="mounted"):
                call([A.id])
        assert "mounted" in store.removal_blocker()
        mount(tmp_path)
        assert (has_all_chunks(store, A), LOST_CHUNKS.all(store), store.removal_blocker()) == (
            True,
            {},
            None,
        )


def test_unmount_during_compaction_loses_no_chunks(tmp_path: Path) -> None:
    with open_embedded_store(tmp_path) as store:
        put_durable_chunks(store, A, B)
        store.sweep((), [B.id], 1 << 60)
    with open_embedded_store(tmp_path) as store:
        with pytest.raises(UnavailableError, match="mounted"):
            store.compact(0.0, lambda: unmount(tmp_path))
        mount(tmp_path)
        assert has_all_chunks(store, A)


# Disks that fail


def failing_fsync() -> AbstractContextManager:
    return patch.object(files, "sync_file", side_effect=OSError(errno.EIO, "Input/output error"))


def test_a_failed_fsync_is_never_followed_by_an_acknowledgement(
    tmp_path: Path, clock: FakeClock
) -> None:
    with open_embedded_store(tmp_path, clock) as store:
        store.put_chunks([A])
        with failing_fsync(), pytest.raises(UnavailableError):
            commit_once(store)
        # The kernel has dropped the dirty pages, so the next fsync of that file would succeed.
        for call in (lambda: commit_once(store), lambda: store.put_chunks([B]), store.flush):
            with pytest.raises(UnavailableError, match="will retry automatically"):
                call()
        assert (store.head(), has_all_chunks(store, A)) == (HEAD, True)


def test_after_a_failed_fsync_nothing_depends_on_the_file_that_failed(
    tmp_path: Path, clock: FakeClock
) -> None:
    write = packs._write_all

    def full(handle: int, buffers: list[bytes | memoryview], at: int) -> None:
        write(handle, buffers, at)
        if len(buffers) > 1:
            raise_no_space()

    with open_embedded_store(tmp_path, clock) as store:
        store.put_chunks([A])
        for fault, words in (
            (failing_fsync(), None),
            (patch.object(packs, "_write_all", full), "No space"),
        ):
            for _ in range(4):
                with fault, pytest.raises(UnavailableError, match=words):
                    store.flush()
                clock.now += 31_000
            assert len(pack_files(tmp_path)) == 1, "each try left a pack"
        store.put_chunks([B])
        commit_once(store)
    (tmp_path / "packs" / "00000001.pack").unlink()
    with open_embedded_store(tmp_path) as store:
        assert has_all_chunks(store, A, B)


def test_data_lost_by_a_failed_fsync_is_never_acknowledged(
    tmp_path: Path, clock: FakeClock
) -> None:
    with open_embedded_store(tmp_path, clock) as store:
        store.put_chunks([A])
        with failing_fsync(), pytest.raises(UnavailableError):
            store.flush()
        os.truncate(*pack_files(tmp_path), 500)
        for _ in range(2):
            clock.now += 31_000
            with pytest.raises(UnavailableError, match="restart the node"):
                commit_once(store)
        clock.now += 31_000
    with open_embedded_store(tmp_path) as store:
        assert store.missing([A.id])
        commit_once(store)


def test_compaction_discards_its_copy_after_a_concurrent_fsync_failure(
    tmp_path: Path, clock: FakeClock
) -> None:
    append = packs.Packs.append

    def failing_meanwhile(self: packs.Packs, chunks: Sequence[StoredChunk]) -> list:
        places = append(self, chunks)
        with failing_fsync(), pytest.raises(OSError):
            self.sync()
        return places

    with open_embedded_store(tmp_path, clock) as store:
        put_durable_chunks(store, B, A)
        store.sweep((), [A.id], clock.now_ms() + 1)
        with (
            patch.object(packs.Packs, "append", failing_meanwhile),
            pytest.raises(UnavailableError, match="nothing was lost"),
        ):
            store.compact(0.1, lambda: True)
        (tmp_path / "packs" / "00000002.pack").unlink()
        assert has_all_chunks(store, B)


def test_touch_survives_a_failed_commit(tmp_path: Path, clock: FakeClock) -> None:
    with open_embedded_store(tmp_path, clock) as store:
        put_durable_chunks(store, A)
        clock.now += 2 * TOUCH_MS
        store.touch([A.id])
        with patch.object(embedded, "write_head", raise_no_space), pytest.raises(OSError):
            commit_once(store)
        store.sweep((), [A.id], clock.now - TOUCH_MS)
        assert has_all_chunks(store, A)


def test_failed_writes_on_a_full_disk_leak_no_packs_or_descriptors(
    tmp_path: Path,
) -> None:
    with open_embedded_store(tmp_path) as store:
        before = count_open_files()
        for _ in range(5):
            with full_disk(), pytest.raises(UnavailableError, match="No space left"):
                store.put_chunks([A])
        assert list((tmp_path / "packs").iterdir()) == []
        assert count_open_files() <= before + 1
        store.put_chunks([A])
        commit_once(store)
        assert has_all_chunks(store, A)


@patch.object(embedded, "_FLUSH_BYTES", 2_000)
def test_long_upload_is_flushed_incrementally_without_blocking_others(tmp_path: Path) -> None:
    sync, is_syncing, may_end = packs.Packs.sync, threading.Event(), threading.Event()
    parts = [chunk(b"1" * 1_000), chunk(b"2" * 1_000), chunk(b"3" * 1_000), chunk(b"4" * 10_000)]

    def slow(self: packs.Packs) -> None:
        is_syncing.set()
        assert may_end.wait(60)
        sync(self)

    with (
        open_embedded_store(tmp_path) as store,
        patch.object(packs.Packs, "sync", slow),
        ThreadPoolExecutor() as threads,
    ):
        store.put_chunks([parts[0]])
        assert not is_syncing.is_set()
        first = threads.submit(store.put_chunks, [parts[1]])
        assert is_syncing.wait(60)
        store.put_chunks([parts[2]])
        assert not first.done()
        far_behind = threads.submit(store.put_chunks, [parts[3]])
        with pytest.raises(TimeoutError):
            far_behind.result(0.05)
        may_end.set()
        first.result(60)
        far_behind.result(60)
        assert {row.id for row in store.chunk_rows(b"", 9)} == set(ids(parts))
