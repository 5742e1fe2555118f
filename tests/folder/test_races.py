"""Races with other programs that change the folder during a sync."""

import os
import random
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk import file_content
from aeorsync.device.folder.disk.directory import EntryChangedError
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.model.local import Content, Fingerprint
from aeorsync.device.folder.scan import listing
from aeorsync.device.folder.scan.listing import Listing
from aeorsync.errors import AeorError
from aeorsync.system import files
from tests.folder.scenarios import Person, create_and_sync, sync
from tests.support.folders.local import ScannedFolder, change, put, texts
from tests.support.restricted.programs import make_junction

ROUNDS = 30


@contextmanager
def running_concurrently(act: Callable[[], None]) -> Iterator[None]:
    """Call a function repeatedly in another thread."""
    done = threading.Event()
    failures: list[BaseException] = []

    def loop() -> None:
        try:
            while not done.is_set():
                act()
        except BaseException as error:
            failures.append(error)
            raise

    thread = threading.Thread(target=loop)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    assert failures == []


def save(root: SafeRoot, text: str) -> None:
    """Save ``file`` as an editor does: by a rename."""
    (root.path / "saved").write_text(text)
    (root.path / "saved").replace(root.path / "file")


def run_every_file_operation(root: SafeRoot, number: int) -> None:
    """Perform each file system operation that a sync can perform, once."""
    name = f"file{number % 7}"
    with root.open_directory("a/b") as folder, translate_disk_errors("a/b"):
        with closing(folder.create_staged_file()) as staged:
            staged.write(b"theirs")
            staged.set_times_and_mode(number, executable=True)
            placed = folder.install_staged(staged, name, folder.fingerprint(name))
        folder.set_times_and_mode(name, placed, number + 1, executable=False, sync=None)
        folder.make_folder("inner")
        if root.volume.has_symlinks:
            with closing(folder.create_staged_symlink("/nowhere", number)) as link:
                folder.install_staged(link, "link", folder.fingerprint("link"))
        os.close(folder.open(name))
        if number % 3 == 0 and (seen := folder.fingerprint(name)):
            folder.remove(name, seen)
        folder.remove_folder("inner")


def stat_snapshot(place: Path) -> dict[Path, tuple[int, ...]]:
    found = {path: path.lstat() for path in place.rglob("*")}
    return {path: (s.st_ino, s.st_mtime_ns, s.st_ctime_ns, s.st_mode) for path, s in found.items()}


@pytest.mark.parametrize("depth", ["a", "a/b"])
def test_nothing_outside_is_touched_while_folders_are_swapped_for_links(
    root: SafeRoot, tmp_path: Path, depth: str
) -> None:
    outside, place, away = tmp_path / "outside", root.path / depth, root.path / "away"
    (outside / "b/inner").mkdir(parents=True)
    for path in (outside, outside / "b"):
        for number in range(7):
            (path / f"file{number}").write_text("sentinel")
    before, chance = stat_snapshot(outside), random.Random(1)
    (root.path / "a/b").mkdir(parents=True)

    def swap() -> None:
        place.rename(away)
        make_junction(place, outside if depth == "a" else outside / "b")
        place.unlink()
        away.rename(place)
        time.sleep(chance.random() / 1000)

    done = refused = 0
    with running_concurrently(swap):
        while done < ROUNDS or refused < 2 * ROUNDS:
            try:
                run_every_file_operation(root, done + refused)
                done += 1
            except AeorError:
                refused += 1
    assert stat_snapshot(outside) == before


def test_a_scan_reads_nothing_outside_when_directories_become_symlinks(
    world: ScannedFolder, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    outside, digest = tmp_path / "outside", listing.digest
    outside.mkdir()
    (outside / "secret").write_text("secret")
    world.make("a/file", "file")
    world.record_synced(world.scan("file"))
    world.make("file")  # only its content can tell whether it has changed, so the scan reads it

    def swapping(found: Listing, handle: int, salt: bytes) -> bytes:
        """Replace all listed entries with symlinks right after the listing."""
        result = digest(found, handle, salt)
        for name, target in (("a", outside), ("file", outside / "secret")):
            place = world.path / name
            if not place.is_symlink():
                place.rename(tmp_path / f"away-{name}")
                place.symlink_to(target)
        return result

    monkeypatch.setattr(listing, "digest", swapping)
    assert list(world.scan()) == ["a"]
    assert {one.path for one in world.problems} == {"a", "file"}


def test_no_save_of_an_editor_is_ever_lost(root: SafeRoot) -> None:
    """An editor saves repeatedly while the sync replaces the version that it last read."""
    saves: list[str] = []
    overwritten: set[str | None] = set()

    def edit() -> None:
        saves.append(f"mine {len(saves)}")
        save(root, saves[-1])

    with running_concurrently(edit), root.open_directory() as folder:
        for number in range(5 * ROUNDS):
            seen, text = folder.fingerprint("file"), None
            with suppress(OSError, EntryChangedError), open(folder.open("file")) as file:  # noqa: PTH123
                read = file.read()
                text = read if Fingerprint.from_stat(os.fstat(file.fileno())) == seen else None
            if seen is None or text is not None:
                with suppress(EntryChangedError):
                    put(folder, "file", seen, f"theirs {number}")
                    overwritten.add(text)
    left = texts(root.path)
    assert not [name for name in left if name.startswith(".")]
    assert saves[-1] in {*left.values(), *overwritten}
    assert all(text.startswith(("mine ", "theirs ")) for text in left.values())


@pytest.mark.parametrize("verb", ["place", "remove"])
@pytest.mark.parametrize("moments", [["before"], ["after"], ["before", "after"]], ids=" and ".join)
def test_a_file_saved_during_a_replacement_race_is_kept(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch, verb: str, moments: list[str]
) -> None:
    """A user saves the file between the check and the rename, or right after the rename."""
    save(root, "agreed")
    calls: list[object] = []

    def around(real: Callable[..., None]) -> Callable[..., None]:
        def call(*given: object) -> None:
            calls.append(given)
            if len(calls) == 1 and "before" in moments:
                save(root, "before")
            real(*given)
            if len(calls) == 1 and "after" in moments:
                save(root, "after")

        return call

    for name in ("rename_no_replace", "exchange"):
        monkeypatch.setattr(files, name, around(getattr(files, name)))
    with root.open_directory() as folder, suppress(EntryChangedError):
        change(folder, verb, "file", folder.fingerprint("file"))
    assert sorted(texts(root.path).values()) == sorted(moments)
    assert texts(root.path)["file"] == moments[-1]


@pytest.mark.starts_process
def test_a_write_while_the_modification_time_is_being_set_is_detected(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "x", "y")
    a.move("y", "z")  # x gets a new time, and y gets a new name and a new time
    for name in ("x", "z"):
        os.utime(a.path / name, ns=(10**18, 10**18))
    a.sync()
    real = os.utime

    def late(handle: int, **fields: Any) -> None:
        if isinstance(handle, int):
            with Path(f"/proc/self/fd/{handle}").open("r+b") as file:
                file.write(b"!" * os.fstat(handle).st_size)
        real(handle, **fields)

    with patch.object(os, "utime", late):
        b.sync()
    sync(b, a)
    assert a.texts == b.texts == {"x": "!", "z": "!"}


def test_a_file_that_grows_while_it_is_read_is_left_for_the_next_scan(
    world: ScannedFolder,
) -> None:
    world.make("file")
    world.record_synced(world.scan())
    world.make("file")  # only its content can tell whether it has changed, so the scan reads it
    read = file_content.read_content

    def grow(*given: Any) -> Content:
        found = read(*given)
        with (world.path / "file").open("a") as more:
            more.write("more")
        return found

    with patch.object(file_content, "read_content", grow):
        assert world.scan() == {}
    assert [one.path for one in world.problems] == ["file"]
    assert list(world.scan()) == ["file"]


def test_a_tree_deleted_during_a_scan_does_not_abort_the_scan(world: ScannedFolder) -> None:
    chance = random.Random(1)

    def churn() -> None:
        top = str(chance.randrange(3))
        shutil.rmtree(world.path / top, ignore_errors=True)
        world.make(*(f"{top}/{number % 3}/{number}/file" for number in range(9)))

    with running_concurrently(churn):
        for _ in range(ROUNDS):
            world.scan()
    world.record_synced(world.scan())
    assert world.scan() == {}
