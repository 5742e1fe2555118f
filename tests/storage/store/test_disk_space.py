"""A disk that is full, by us or by others: what makes room always goes."""

import errno
import os
import sqlite3
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.core.paths import parse
from aeorsync.errors import FullError, UnavailableError
from aeorsync.storage.changes.operations import restore
from aeorsync.storage.maintenance.collector import GRACE_MS, Collector
from aeorsync.storage.maintenance.verify import verify
from aeorsync.storage.repository import Repository
from aeorsync.storage.store import disk_space, packs
from aeorsync.storage.store.disk_space import Disk, DiskRoom
from tests.support.clock import FakeClock
from tests.support.cycles import noise, put_large, remove
from tests.support.repositories import files, get, open_repository, put
from tests.support.small_disk import empty, fill, tmpfs

MIB = 1 << 20


@pytest.fixture
def small(tmp_path: Path) -> Iterator[Path]:
    with tmpfs(tmp_path / "disk", "32m") as folder:
        yield folder


def size_of_packs(folder: Path) -> int:
    return sum(pack.stat().st_size for pack in (folder / "packs").glob("*.pack"))


def test_a_file_that_does_not_fit_is_refused_and_leaves_what_the_database_needs(
    small: Path,
) -> None:
    repository = open_repository(small / "data")
    with pytest.raises(FullError, match="free for files; nothing was changed"):
        put_large(repository, "/big", noise(40 * MIB))
    assert Disk.of(small).free > 500_000
    put(repository, "/record", b"r")
    assert files(repository) == {"/record": b"r"}
    repository.close()


def test_deletions_notes_and_garbage_go_on_when_others_have_the_last_byte(small: Path) -> None:
    wall = FakeClock()
    repository = open_repository(small / "data", wall=wall)
    repository.store.room.keep()
    for number in range(100):
        put(repository, f"/f{number}", noise(60_000, number))
    put_large(repository, "/kept", noise(2 * MIB))
    fill(small / "others")
    for number in range(100):
        remove(repository, f"/f{number}")
        repository.set_note("a note", f"{number}", b"n" * 100)
    found = Collector(repository, wall).run(deleted=True)
    assert found.freed_bytes > 5 * MIB
    assert files(repository) == {"/kept": noise(2 * MIB)}
    assert verify(repository).count == 0
    repository.close()


def test_little_room_is_enough_to_rewrite_a_pack(small: Path) -> None:
    wall = FakeClock()
    repository = open_repository(small / "data", wall=wall)
    kept = {f"/k{number}": noise(200_000, number) for number in range(45)}
    for number, (path, body) in enumerate(kept.items()):
        put(repository, path, body)
        put(repository, "/over", noise(180_000, 1000 + number))
    wall.now += GRACE_MS
    fill(small / "others")
    with (small / "others").open("r+b") as file:
        file.truncate((small / "others").stat().st_size - MIB)
    before = size_of_packs(small / "data")
    found = Collector(repository, wall).run()
    assert found.freed_bytes > 7 * MIB
    assert size_of_packs(small / "data") < before - 7 * MIB
    assert {path: get(repository, path) for path in kept} == kept
    repository.close()


def test_a_node_starts_on_a_disk_without_one_free_byte(small: Path) -> None:
    repository = open_repository(small / "data")
    repository.store.room.keep()
    put(repository, "/a", b"a")
    fill(small / "others")
    repository.close()
    fill(small / "others")
    assert Disk.of(small).free == 0
    repository = open_repository(small / "data")
    assert files(repository) == {"/a": b"a"}
    remove(repository, "/a")
    empty(small / "others")
    repository.store.room.keep()
    put(repository, "/b", noise(MIB))
    repository.close()
    assert (small / "data" / "reserve").stat().st_size == Disk.of(small).total // 32


@pytest.mark.parametrize("was_killed", [False, True])
def test_what_was_never_committed_goes_when_nothing_else_makes_room(
    small: Path, *, was_killed: bool
) -> None:
    repository = open_repository(small / "data")
    put(repository, "/a", noise(MIB))
    other = sqlite3.connect(small / "data" / "meta.sqlite3")
    if was_killed:
        other.execute("SELECT count(*) FROM notes").fetchall()  # so its log stays
    repository.close()
    assert (small / "data" / "meta.sqlite3-wal").exists() == was_killed
    (pack,) = (small / "data" / "packs").glob("*.pack")
    end = pack.stat().st_size
    fill(pack)  # as an older version did, when a file did not fit
    repository = open_repository(small / "data")
    assert pack.stat().st_size == end
    assert files(repository) == {"/a": noise(MIB)}
    put(repository, "/b", b"b")
    assert verify(repository).count == 0
    repository.close()
    other.close()


def test_a_write_that_found_no_room_gives_back_what_it_took(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repository = open_repository(tmp_path)
    put(repository, "/a", b"a")
    before, write = size_of_packs(tmp_path), packs._write_all

    def partly(handle: int, buffers: list[bytes], at: int) -> None:
        write(handle, buffers[:1], at)
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with monkeypatch.context() as full:
        full.setattr(packs, "_write_all", partly)
        with pytest.raises(FullError):
            put(repository, "/b", b"b")
    assert size_of_packs(tmp_path) == before
    put(repository, "/b", b"b")
    repository.close()


def test_what_a_quota_keeps_from_us_does_not_count_as_free(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk = Disk(total=1000 * MIB, free=500 * MIB)
    monkeypatch.setattr(Disk, "of", lambda _: disk)
    wall = FakeClock()
    found = DiskRoom(tmp_path, wall)
    assert found.spare() > 400 * MIB
    found.note_refusal()
    assert found.spare() == 0
    disk = Disk(total=1000 * MIB, free=600 * MIB)  # somebody made room
    assert 60 * MIB < found.spare() <= 100 * MIB
    wall.now += 3_600_000  # somebody may have raised it
    assert found.spare() > 500 * MIB


def test_a_quota_is_met_with_the_reserve(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    found = DiskRoom(tmp_path, FakeClock())
    found.keep()
    held = (tmp_path / "reserve").stat().st_size

    def over(*_: object) -> None:
        raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))

    def work() -> str:
        if (tmp_path / "reserve").stat().st_size == held:
            raise UnavailableError("disk I/O error")  # all that SQLite says of it
        return "done"

    with pytest.raises(UnavailableError):
        found.lend(work)  # there is room: something else is wrong
    monkeypatch.setattr(os, "posix_fallocate", over)
    assert found.lend(work) == "done"


def test_bytes_of_deleted_files_go_only_when_somebody_says_so(tmp_path: Path) -> None:
    wall = FakeClock()
    repository = open_repository(tmp_path, wall=wall)
    put(repository, "/a", noise(MIB))
    remove(repository, "/a")
    wall.now += GRACE_MS + 1
    assert Collector(repository, wall).run().freed_bytes == 0
    assert Collector(repository, wall).run(deleted=True).freed_bytes > MIB
    with pytest.raises(UnavailableError, match="collected as garbage"):
        bring_back(repository, "/a")
    repository.close()


def bring_back(repository: Repository, path: str) -> None:
    repository.commit(lambda draft: restore(draft, parse(path))).result(30)
    get(repository, path)


def test_a_disk_that_cannot_be_asked_refuses_nothing_by_itself(tmp_path: Path) -> None:
    found = DiskRoom(tmp_path / "gone", FakeClock())
    found.take(MIB)
    found.keep()
    assert found.spare() > 1 << 50


@pytest.mark.parametrize(
    ("size", "text"),
    [(0, "0 bytes"), (999, "999 bytes"), (1000, "1.0 kB"), (4_100_000_000, "4.1 GB")],
)
def test_sizes_are_told_in_round_numbers(size: int, text: str) -> None:
    assert disk_space.shown(size) == text
