"""What a watcher tells."""

import asyncio
import errno
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TextIO

import pytest

from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.model.local import Trouble
from aeorsync.folder.watch import watch as watch_module
from aeorsync.folder.watch.watch import FEW, FileChange, Pace, Watch
from aeorsync.runtime.disk import inotify, mounts

SLOW = Pace(quiet=0.03, rescan=100.0, poll=100.0)
PATIENT = Pace(quiet=60.0, few=60.0, rescan=100.0, poll=100.0)


@pytest.fixture
def root(tmp_path: Path) -> Iterator[SafeRoot]:
    (tmp_path / "folder").mkdir()
    with SafeRoot(tmp_path / "folder", "0123abcd") as root:
        yield root


@asynccontextmanager
async def watching(
    root: SafeRoot, pace: Pace = SLOW, skip: Callable[[str], bool] = lambda _: False
) -> AsyncIterator[tuple[Watch, list[Trouble]]]:
    troubles: list[Trouble] = []

    def skips(path: str, *, is_folder: bool) -> bool:
        del is_folder
        return skip(path)

    async with Watch(root, lambda: skips, troubles.append, pace) as watch:
        yield watch, troubles


async def told(watch: Watch, *paths: str) -> set[str]:
    """Read until all of these were told."""
    found: set[str] = set()
    async with asyncio.timeout(10):
        while not found >= set(paths):
            found |= (await watch.changed()).paths
    return found


async def quiet(watch: Watch) -> bool:
    try:
        async with asyncio.timeout(0.3):
            await watch.changed()
    except TimeoutError:
        return True
    return False


def run(test: Awaitable[None]) -> None:
    async def main() -> None:
        await test

    asyncio.run(main())


def test_every_kind_of_change_is_told(root: SafeRoot) -> None:
    (root.path / "old").mkdir()
    (root.path / "old/file").write_text("x")

    async def test() -> None:
        async with watching(root) as (watch, troubles):
            (root.path / "file").write_text("x")
            await told(watch, "file")
            (root.path / "file").chmod(0o755)
            await told(watch, "file")
            (root.path / "file").rename(root.path / "moved")
            await told(watch, "file", "moved")
            (root.path / "new/er/est").mkdir(parents=True)
            await told(watch, "new")
            (root.path / "new/er/est/file").write_text("x")
            await told(watch, "new/er/est/file")
            (root.path / "old").rename(root.path / "new/old")
            await told(watch, "old", "new/old")
            (root.path / "new/old/file").write_text("y")
            await told(watch, "new/old/file")
            (root.path / "moved").unlink()
            await told(watch, "moved")
            assert troubles == []

    run(test())


def test_nothing_outside_is_watched_and_nothing_of_ours_is_told(
    root: SafeRoot, tmp_path: Path
) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()
    (root.path / "link").symlink_to(outside)
    (root.path / "skipped").mkdir()

    async def test() -> None:
        async with watching(root, skip=lambda path: path == "skipped") as (watch, _):
            (outside / "file").write_text("x")
            (root.path / ".aeorsync-tmp-0123abcd-s-0123456789abcdef").write_text("x")
            (root.path / "skipped/file").write_text("x")
            assert await quiet(watch)
            (root.path / "gone").mkdir()
            await told(watch, "gone")
            (root.path / "gone").rename(outside / "gone")
            await told(watch, "gone")
            (outside / "gone/file").write_text("x")
            assert await quiet(watch)

    run(test())


def test_of_names_that_are_not_utf_8_the_folder_that_holds_them_is_told(root: SafeRoot) -> None:
    (root.path / "in").mkdir()

    async def test() -> None:
        async with watching(root) as (watch, _):
            with (root.path / "in/caf\udce9").open("w") as file:
                assert await told(watch, "in") == {"in"}
                file.write("x")
                file.flush()
                assert await quiet(watch)
            assert await told(watch, "in") == {"in"}
            (root.path / "in/caf\udce9s").mkdir()
            assert await told(watch, "in") == {"in"}
            (root.path / "in/caf\udce9s/file").write_text("x")
            assert await quiet(watch)
            (root.path / "in/caf\udce9s").rename(root.path / "in/good")
            assert await told(watch, "in/good") == {"in", "in/good"}
            (root.path / "in/good/file").write_text("x")
            assert await told(watch, "in/good/file") == {"in/good/file"}

    run(test())


def test_a_file_that_stays_open_is_told_once_it_is_still(root: SafeRoot) -> None:
    async def test() -> None:
        (root.path / "log").write_text("")
        async with watching(root) as (watch, _):
            with (root.path / "log").open("a") as log:
                log.write("line")
                log.flush()
                assert await quiet(watch)
                await told(watch, "log")

    run(test())


def test_a_file_that_is_written_to_all_the_time_is_told_every_few_seconds(root: SafeRoot) -> None:
    async def test() -> None:
        async with watching(root) as (watch, _):
            with (root.path / "log").open("a") as log:
                await told(watch, "log")
                writing = asyncio.create_task(_write_on(log))
                try:
                    for _ in range(2):
                        async with asyncio.timeout(5):
                            assert (await watch.changed()).paths == {"log"}
                finally:
                    writing.cancel()

    run(test())


async def _write_on(log: TextIO) -> None:
    while True:
        log.write("line\n")
        log.flush()
        await asyncio.sleep(0.3)


def test_folders_that_move_away_are_watched_no_more_and_the_others_are(root: SafeRoot) -> None:
    for name in ("gone/a/b", "kept/a/b", "gone2"):
        (root.path / name).mkdir(parents=True)

    async def test() -> None:
        async with watching(root) as (watch, _):
            (root.path / "gone").rename(root.path.parent / "outside")
            await told(watch, "gone")
            (root.path.parent / "outside/a/b/x").write_text("x")
            assert await quiet(watch)
            for name in ("kept/a/b/x", "gone2/x"):
                (root.path / name).write_text("x")
                await told(watch, name)

    run(test())


def test_a_few_paths_are_told_sooner_than_many(root: SafeRoot) -> None:
    async def test() -> None:
        pace = Pace(quiet=60.0, few=0.02, rescan=100.0, poll=100.0)
        async with watching(root, pace) as (watch, _):
            (root.path / "one").write_text("x")
            assert await told(watch, "one") == {"one"}
            for number in range(FEW + 1):
                watch._note([(FileChange.CHANGED, f"{number}")])
            assert await quiet(watch)

    run(test())


def test_a_file_that_was_written_and_closed_is_told_at_once(root: SafeRoot) -> None:
    (root.path / "file").write_text("x")

    async def test() -> None:
        async with watching(root, PATIENT) as (watch, _):
            for text in ("y", "", "longer"):
                (root.path / "file").write_text(text)
                assert await told(watch, "file") == {"file"}

    run(test())


def test_what_may_be_half_of_a_save_waits_for_the_other_half(root: SafeRoot) -> None:
    (root.path / "file").write_text("x")

    async def test() -> None:
        async with watching(root, PATIENT) as (watch, _):
            with (root.path / "new").open("w") as new:
                new.write("y")
                new.flush()
                (root.path / "file").write_text("z")
                assert await told(watch, "file") == {"file"}
            assert await quiet(watch)
            (root.path / "file").unlink()
            assert await quiet(watch)

    run(test())


def test_a_new_file_that_replaces_another_is_told_at_once(root: SafeRoot) -> None:
    (root.path / "file").write_text("x")

    async def test() -> None:
        async with watching(root, PATIENT) as (watch, _):
            for text in ("y", "z"):
                (root.path / "new").write_text(text)
                (root.path / "new").rename(root.path / "file")
                assert await told(watch, "file") == {"new", "file"}
            (root.path / "file").rename(root.path / "backup")
            assert await quiet(watch)
            (root.path / "new").write_text("z")
            (root.path / "new").rename(root.path / "file")
            assert await quiet(watch)

    run(test())


def test_very_much_at_once_is_the_whole_folder(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch_module, "MAX_PATHS", 1000)

    async def test() -> None:
        # At once, also where the machine has so much else to do that it takes seconds.
        async with watching(root, Pace(quiet=1.0, few=1.0, rescan=100.0, poll=100.0)) as (
            watcher,
            _,
        ):
            for number in range(1010):
                (root.path / str(number)).touch()
            async with asyncio.timeout(60):
                while not (await watcher.changed()).is_everything:
                    pass

    run(test())


def test_a_kernel_that_lost_count_means_the_whole_folder(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = inotify.read

    def lossy(queue: int) -> Iterator[inotify.Event]:
        list(real(queue))
        yield inotify.Event(-1, inotify.Mask.OVERFLOW, "")

    async def test() -> None:
        async with watching(root) as (watch, _):
            monkeypatch.setattr(inotify, "read", lossy)
            (root.path / "file").write_text("x")
            assert (await watch.changed()).is_everything

    run(test())


@pytest.mark.parametrize(
    ("call", "number", "limit"),
    [
        ("watch", errno.ENOSPC, "max_user_watches"),
        ("open_queue", errno.EMFILE, "max_user_instances"),
    ],
)
def test_where_not_all_can_be_watched_it_says_so_and_looks_often(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch, call: str, number: int, limit: str
) -> None:
    def full(*_: object) -> int:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(inotify, call, full)

    async def test() -> None:
        pace = Pace(quiet=0.03, rescan=100.0, poll=0.05)
        async with watching(root, pace) as (watch, troubles):
            async with asyncio.timeout(10):
                for _ in range(3):
                    assert (await watch.changed()).is_everything
            assert limit in troubles[0].message
            assert len(troubles) == 1

    run(test())


def test_the_whole_folder_is_looked_at_from_time_to_time(root: SafeRoot) -> None:
    async def test() -> None:
        async with watching(root, Pace(quiet=0.03, rescan=0.1)) as (watch, _):
            assert (await watch.changed()).is_everything

    run(test())


@pytest.mark.parametrize("kind", ["nfs4", "cifs", "fuse.sshfs"])
def test_a_folder_that_others_change_unseen_is_looked_at_often(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(mounts, "kind", lambda _: kind)
    monkeypatch.setattr(watch_module, "_REST", 0)

    async def test() -> None:
        pace = Pace(quiet=0.03, rescan=100.0, poll=0.05)
        async with watching(root, pace) as (watch, troubles), asyncio.timeout(10):
            for _ in range(3):
                assert (await watch.changed()).is_everything
            assert not troubles

    run(test())


def test_a_folder_is_looked_at_often_where_the_system_has_no_inotify(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(inotify, "_library", None)

    async def test() -> None:
        pace = Pace(quiet=0.03, rescan=100.0, poll=0.05)
        async with watching(root, pace) as (watch, troubles), asyncio.timeout(10):
            for _ in range(3):
                assert (await watch.changed()).is_everything
            assert not troubles

    run(test())
