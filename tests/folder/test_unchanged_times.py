"""No content is destroyed if a write leaves a file's timestamps as they were."""

import mmap
import os
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from aeorsync.device.folder.context import ProgressCounter
from aeorsync.device.folder.download import pull
from aeorsync.device.folder.model.local import is_recent_timestamp
from aeorsync.device.folder.pair import ScanScope
from tests.folder.scenarios import Person, create_and_sync, create_conflict, record_calls, sync
from tests.support.disks.small_disk import tmpfs
from tests.support.folders.synced_folders import RandomEditModel, SyncedFolder
from tests.support.nodes.processes import wait_until

type Overwrite = Callable[[Path, bytes], None]


def let_times_age(who: SyncedFolder) -> None:
    """Sync once all timestamps are so old that the client trusts them."""
    newest = max(path.lstat().st_ctime_ns for path in who.path.rglob("*"))
    wait_until(lambda: not is_recent_timestamp(newest, time.time_ns()))
    who.sync()


@pytest.fixture
def overwrite(monkeypatch: pytest.MonkeyPatch) -> Overwrite:
    """Return a function that overwrites a file in place, and hides that from `stat`."""
    hidden: dict[tuple[int, int], int] = {}  # the ctime to show, by inode and real ctime

    def show(found: os.stat_result) -> object:
        if (ctime_ns := hidden.get((found.st_ino, found.st_ctime_ns))) is None:
            return found
        fields = {name: getattr(found, name) for name in dir(found) if name.startswith("st_")}
        return SimpleNamespace(**fields | {"st_ctime_ns": ctime_ns})

    fake = SimpleNamespace(**vars(os))
    fake.stat = lambda *given, **more: show(os.stat(*given, **more))
    fake.fstat = lambda handle: show(os.fstat(handle))
    monkeypatch.setattr("aeorsync.system.posix.files.os", fake)

    def write(path: Path, data: bytes) -> None:
        before = fake.stat(path)
        assert before.st_size == len(data)
        path.write_bytes(data)
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
        hidden[before.st_ino, path.stat().st_ctime_ns] = before.st_ctime_ns

    return write


def test_a_memory_mapped_edit_on_tmpfs_survives_a_download(
    a: Person, b: Person, tmp_path: Path
) -> None:
    with tmpfs(tmp_path / "memory", "1m") as memory:
        b.path = memory / "folder"
        b.path.mkdir()
        a.write("table", "old")
        sync(a, b)
        with (b.path / "table").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
            assert page[:] == b"old"  # after a read, not even the first write is dated
            let_times_age(b)
            page[:] = b"own"
        a.write("table", "theirs")
        sync(a, b, a)
        assert a.all_contents == b.all_contents == ["own", "theirs"]


@pytest.mark.parametrize(
    ("change", "visible"),
    [
        (lambda who: who.write("file", "theirs"), "theirs"),
        (lambda who: os.utime(who.path / "file", (1, 1)), "file"),
    ],
    ids=["edit", "touch"],
)
def test_content_that_changed_without_its_times_becomes_a_conflict_copy(
    a: Person, b: Person, overwrite: Overwrite, change: Callable[[Person], None], visible: str
) -> None:
    create_and_sync(a, b, "file")
    let_times_age(b)
    overwrite(b.path / "file", b"fyle")
    change(a)
    a.sync()
    assert not b.sync().problems
    a.sync()
    for who in (a, b):
        assert [who.read(name) for name in ("file", *who.copies)] == [visible, "fyle"]


@pytest.mark.parametrize("successor", ["nothing", "directory", "symlink"])
def test_a_file_is_read_before_it_is_deleted(
    a: Person, b: Person, overwrite: Overwrite, successor: str
) -> None:
    create_and_sync(a, b, "file", "target")
    let_times_age(b)
    overwrite(b.path / "file", b"mine")
    a.delete("file")
    if successor == "directory":
        (a.path / "file").mkdir()
    elif successor == "symlink":
        (a.path / "file").symlink_to("target")
    sync(a, b, a)
    assert "mine" in b.all_contents
    assert "mine" in a.all_contents or successor == "directory"  # a clash, which is reported


def test_a_conflict_copy_is_read_before_it_is_deleted(
    a: Person, b: Person, overwrite: Overwrite
) -> None:
    create_conflict(a, b)
    let_times_age(b)
    overwrite(b.path / b.copies[0], b"mine")
    a.delete(*a.copies)
    sync(a, b, a)
    assert "mine" in a.all_contents


class HiddenEditModel(RandomEditModel):
    """Users who also overwrite files without a trace in their timestamps."""

    def __init__(self, people: list[SyncedFolder], seed: int, overwrite: Overwrite) -> None:
        super().__init__(people, seed)
        self.overwrite = overwrite

    def chmod(self, who: SyncedFolder) -> None:
        """Edit a file instead."""
        if (path := self.pick_file(who)) is None:
            return
        old = path.read_bytes()
        if (data := self.random.randbytes(len(old))) not in self.written:
            self.overwrite(path, data)
            self.gone.add(old)
            self.written.add(data)
            self._log_action(who, f"overwrite {path.name}")


@pytest.mark.parametrize("seed", range(4))
def test_every_content_that_was_left_in_a_file_stays_on_a_disk(
    a: Person, b: Person, overwrite: Overwrite, seed: int
) -> None:
    model = HiddenEditModel([a, b], seed, overwrite)
    for _ in range(40):
        model.step()
        model.chmod(model.random.choice(model.people))
    model.sync_until_stable()
    files = [path for who in (a, b) for path in who.path.rglob("*") if path.is_file()]
    assert model.written - model.gone <= {path.read_bytes() for path in files}, model.log


def test_an_edit_is_uploaded_for_all_hard_links_of_a_reported_file(a: Person, b: Person) -> None:
    a.create_files("one")
    (a.path / "other").hardlink_to(a.path / "one")
    a.sync()
    a.write("one", "edited")
    a.sync_scope(ScanScope("local", frozenset({"one"})))
    b.sync()
    assert b.texts == {"one": "edited", "other": "edited"}


def test_deleting_many_bytes_reports_its_progress(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pull, "MAX_DELETED_BYTES", 1)
    create_and_sync(a, b, "d/1", "d/2", "d/3")
    a.delete("d")
    a.sync()
    counted = record_calls(monkeypatch, ProgressCounter, "add")
    assert not b.sync().problems
    assert (b.names, counted) == ([], [1, 1, 2])
