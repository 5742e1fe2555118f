"""Tests that operations that free space still work on a full disk."""

import errno
import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.errors import AeorError, DiskFullError, UnavailableError
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store import packs
from aeorsync.node.storage.store.disk_space import DiskSpace, DiskUsage
from tests.storage.stores import pack_files, raise_no_space
from tests.support.cluster.cycles import put_large, random_bytes, remove
from tests.support.disks.small_disk import fill_disk, remove_files, tmpfs
from tests.support.storage.repositories import files, get, open_repository, put
from tests.support.timing.clock import FakeClock

MIB = 1 << 20


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    with tmpfs(tmp_path / "disk", "32m") as folder:
        yield folder


@pytest.fixture
def node(small_disk: Path, clock: FakeClock) -> Iterator[Repository]:
    with closing(open_repository(small_disk / "data", wall=clock)) as made:
        yield made


def size_of_packs(folder: Path) -> int:
    return sum(pack.stat().st_size for pack in pack_files(folder))


@pytest.mark.starts_process
def test_oversized_file_is_rejected_and_leaves_space_for_the_database(
    node: Repository, small_disk: Path
) -> None:
    with pytest.raises(
        DiskFullError, match=r"free for files; .*frees space.*; nothing was changed"
    ):
        put_large(node, "/big", random_bytes(34 * MIB))
    assert DiskUsage.for_folder(small_disk).free > 500_000
    put(node, "/record", b"r")
    assert files(node) == {"/record": b"r"}


@pytest.mark.starts_process
def test_deletions_notes_and_garbage_collection_work_on_a_full_disk(
    node: Repository, small_disk: Path, clock: FakeClock
) -> None:
    node.store.disk_space.maintain_reserve()
    for number in range(100):
        put(node, f"/f{number}", random_bytes(60_000, number))
    put_large(node, "/kept", kept := random_bytes(2 * MIB))
    fill_disk(small_disk / "others")
    for number in range(100):
        remove(node, f"/f{number}")
        node.set_record("a note", f"{number}", b"n" * 100)
    assert GarbageCollector(node, clock).run(deleted=True).freed_bytes > 5 * MIB
    assert (files(node), verify(node).count) == ({"/kept": kept}, 0)


@pytest.mark.starts_process
def test_compaction_needs_little_free_space(
    node: Repository, small_disk: Path, clock: FakeClock
) -> None:
    kept = {f"/k{number}": random_bytes(200_000, number) for number in range(45)}
    for number, (path, body) in enumerate(kept.items()):
        put(node, path, body)
        put(node, "/over", random_bytes(180_000, 1000 + number))
    clock.now += GRACE_MS
    fill_disk(small_disk / "others")
    os.truncate(small_disk / "others", (small_disk / "others").stat().st_size - MIB)
    before = size_of_packs(small_disk / "data")
    assert GarbageCollector(node, clock).run().freed_bytes > 7 * MIB
    assert size_of_packs(small_disk / "data") < before - 7 * MIB
    assert {path: get(node, path) for path in kept} == kept


@pytest.mark.starts_process
def test_compaction_does_not_use_up_the_last_free_space(
    node: Repository, small_disk: Path, clock: FakeClock
) -> None:
    kept = {f"/k{number}": random_bytes(200_000, number) for number in range(45)}
    for number, (path, body) in enumerate(kept.items()):
        put(node, path, body)
        put(node, f"/gone{number}", random_bytes(180_000, 1000 + number))
        remove(node, f"/gone{number}")
    clock.now += GRACE_MS
    free, append = [DiskUsage.for_folder(small_disk).free], packs.Packs.append

    def measure_and_append(*arguments):
        free.append(DiskUsage.for_folder(small_disk).free)
        return append(*arguments)

    with patch.object(packs.Packs, "append", measure_and_append):
        assert GarbageCollector(node, clock).run(deleted=True).freed_bytes > 7 * MIB
    assert min(free) > free[0] - 3 * MIB  # 9 MB are copied, and the database's log grows
    assert {path: get(node, path) for path in kept} == kept


def test_failed_write_on_a_full_disk_releases_its_space(tmp_path: Path) -> None:
    def partly(handle: int, buffers: list[bytes], at: int) -> None:
        write(handle, buffers[:1], at)
        raise_no_space()

    with closing(open_repository(tmp_path)) as node:
        put(node, "/a", b"a")
        before, write = size_of_packs(tmp_path), packs._write_all
        with patch.object(packs, "_write_all", partly), pytest.raises(DiskFullError):
            put(node, "/b", b"b")
        assert size_of_packs(tmp_path) == before
        put(node, "/b", b"b")


@pytest.mark.starts_process
def test_a_node_starts_on_a_disk_without_one_free_byte(small_disk: Path) -> None:
    with closing(open_repository(small_disk / "data")) as node:
        node.store.disk_space.maintain_reserve()
        put(node, "/a", b"a")
        fill_disk(small_disk / "others")
    fill_disk(small_disk / "others")
    assert DiskUsage.for_folder(small_disk).free == 0
    with closing(open_repository(small_disk / "data")) as node:
        assert files(node) == {"/a": b"a"}
        remove(node, "/a")
        remove_files(small_disk / "others")
        node.store.disk_space.maintain_reserve()
        put(node, "/b", random_bytes(MIB))
    assert (small_disk / "data" / "reserve").stat().st_size == DiskUsage.for_folder(
        small_disk
    ).total // 32


@pytest.mark.parametrize("was_killed", [False, True])
@pytest.mark.starts_process
def test_uncommitted_pack_data_is_truncated_when_the_disk_is_full(
    small_disk: Path, *, was_killed: bool
) -> None:
    with closing(open_repository(small_disk / "data")) as node:
        put(node, "/a", random_bytes(MIB))
        other = sqlite3.connect(small_disk / "data" / "meta.sqlite3")
        if was_killed:
            other.execute("SELECT count(*) FROM notes").fetchall()  # so its log stays
    assert (small_disk / "data" / "meta.sqlite3-wal").exists() == was_killed
    [pack] = pack_files(small_disk / "data")
    end = pack.stat().st_size
    fill_disk(pack)  # as an older version did, when a file did not fit
    with closing(other), closing(open_repository(small_disk / "data")) as node:
        assert (pack.stat().st_size, files(node)) == (end, {"/a": random_bytes(MIB)})
        put(node, "/b", b"b")
        assert verify(node).count == 0


@pytest.mark.starts_process
def test_restored_pack_is_not_truncated_to_free_space(small_disk: Path) -> None:
    with closing(open_repository(small_disk / "data")) as node:
        put(node, "/a", random_bytes(MIB))
    [pack] = pack_files(small_disk / "data")
    away = pack.rename(small_disk / "away")
    open_repository(small_disk / "data").close()
    away.rename(pack)
    fill_disk(small_disk / "others")
    with suppress(AeorError):
        open_repository(small_disk / "data").close()
    remove_files(small_disk / "others")
    with closing(open_repository(small_disk / "data")) as node:
        assert get(node, "/a") == random_bytes(MIB)


def test_space_beyond_a_quota_does_not_count_as_free(
    clock: FakeClock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk = DiskUsage(total=1000 * MIB, free=500 * MIB)
    monkeypatch.setattr(DiskUsage, "for_folder", lambda _: disk)
    found = DiskSpace(tmp_path, clock)
    assert found.available_bytes() > 400 * MIB
    found.record_full_disk()
    assert found.available_bytes() == 0
    disk = DiskUsage(total=1000 * MIB, free=600 * MIB)  # space was freed
    assert 60 * MIB < found.available_bytes() <= 100 * MIB
    clock.now += 3_600_000  # the quota may have been raised
    assert found.available_bytes() > 500 * MIB


def test_reserve_is_released_when_a_quota_is_exceeded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = DiskSpace(tmp_path, FakeClock())
    found.maintain_reserve()
    held = (tmp_path / "reserve").stat().st_size

    def over(*_: object) -> None:
        raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))

    def work() -> str:
        if (tmp_path / "reserve").stat().st_size == held:
            raise UnavailableError("disk I/O error")  # all that SQLite reports
        return "done"

    with pytest.raises(UnavailableError):
        found.run_with_reserve(work)  # space is free, so the cause is different
    monkeypatch.setattr(os, "posix_fallocate", over)
    assert found.run_with_reserve(work) == "done"


def test_a_disk_that_is_too_full_to_shrink_the_reserve_is_reported_as_full(tmp_path: Path) -> None:
    found = DiskSpace(tmp_path, FakeClock())
    found.maintain_reserve()

    def work() -> None:
        raise DiskFullError("the disk is full")

    with patch.object(os, "ftruncate", raise_no_space), pytest.raises(DiskFullError):
        found.run_with_reserve(work)


def test_disk_with_unknown_free_space_rejects_nothing(tmp_path: Path) -> None:
    found = DiskSpace(tmp_path / "gone", FakeClock())
    found.claim_bytes(MIB)
    found.maintain_reserve()
    assert found.available_bytes() > 1 << 50
