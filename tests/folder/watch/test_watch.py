"""The changes that the file system watcher reports."""

import asyncio
import errno
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import pairwise
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model.events import Problem
from aeorsync.device.folder.watch import watch as watch_module
from aeorsync.device.folder.watch.reported import ReportedChanges
from aeorsync.device.folder.watch.watch import SMALL_BURST_PATHS, FolderWatcher, WatchTiming
from aeorsync.system.interface.changes import FileChange
from aeorsync.system.linux import inotify, mounts
from tests.support.messages import assert_mentions
from tests.support.restricted.selection import needs
from tests.support.restricted.systems import Capability
from tests.support.timing.loops import run

SLOW = WatchTiming(quiet=0.03, rescan=100.0, poll=100.0)
LONG_DEBOUNCE = WatchTiming(quiet=60.0, small_burst_quiet=60.0, rescan=100.0, poll=100.0)
FAST_POLLING = WatchTiming(quiet=0.03, rescan=100.0, poll=0.05)


@asynccontextmanager
async def watching(
    root: SafeRoot, pace: WatchTiming = SLOW, says: str = ""
) -> AsyncIterator[FolderWatcher]:
    """Watch all paths except ``skipped``. Expect one problem that contains ``says``, if given."""
    troubles: list[Problem] = []
    async with FolderWatcher(
        root, lambda: lambda path, **_: path == "skipped", troubles.append, pace
    ) as watch:
        watch.record_full_pass(0.0, is_large=False)
        yield watch
    assert [says in one.message for one in troubles] == [True] * bool(says)


async def wait_until_reported(watch: FolderWatcher, *paths: str) -> set[str]:
    """Read changes until all the given paths have been reported."""
    found: set[str] = set()
    async with asyncio.timeout(10):
        while not found >= set(paths):
            found |= await watch.wait_for_changes() or set()
    return found


async def is_quiet(watch: FolderWatcher) -> bool:
    try:
        async with asyncio.timeout(0.3):
            await watch.wait_for_changes()
    except TimeoutError:
        return True
    return False


def write(root: SafeRoot, path: str, text: str = "x") -> None:
    (root.path / path).parent.mkdir(parents=True, exist_ok=True)
    (root.path / path).write_text(text)


async def test_every_kind_of_change_is_reported(root: SafeRoot) -> None:
    write(root, "old/file")
    async with watching(root) as watch:
        write(root, "file")
        await wait_until_reported(watch, "file")
        (root.path / "file").chmod(0o755)
        await wait_until_reported(watch, "file")
        (root.path / "file").rename(root.path / "moved")
        await wait_until_reported(watch, "file", "moved")
        (root.path / "new/er/est").mkdir(parents=True)
        await wait_until_reported(watch, "new")
        write(root, "new/er/est/file")
        await wait_until_reported(watch, "new/er/est/file")
        (root.path / "old").rename(root.path / "new/old")
        await wait_until_reported(watch, "old", "new/old")
        write(root, "new/old/file", "y")
        await wait_until_reported(watch, "new/old/file")
        (root.path / "moved").unlink()
        await wait_until_reported(watch, "moved")


async def test_outside_paths_temporary_files_and_ignored_paths_are_not_reported(
    root: SafeRoot, tmp_path: Path
) -> None:
    (tmp_path / "outside").mkdir()
    (root.path / "link").symlink_to(tmp_path / "outside")
    (root.path / "skipped").mkdir()
    async with watching(root) as watch:
        for path in ("link/file", ".aeorsync-tmp-0123abcd-s-0123456789abcdef", "skipped/file"):
            write(root, path)
        assert await is_quiet(watch)


async def test_only_directories_that_move_out_of_the_folder_stop_being_watched(
    root: SafeRoot,
) -> None:
    for name in ("gone/a/b", "kept/a/b", "gone2"):
        (root.path / name).mkdir(parents=True)
    async with watching(root) as watch:
        (root.path / "new").mkdir()
        await wait_until_reported(watch, "new")
        for name in ("gone", "new"):
            (root.path / name).rename(root.path.parent / name)
            await wait_until_reported(watch, name)
        write(root, "../gone/a/b/x")
        write(root, "../new/x")
        assert await is_quiet(watch)
        for name in ("kept/a/b/x", "gone2/x"):
            write(root, name)
            await wait_until_reported(watch, name)


async def test_a_directory_is_watched_once_it_becomes_readable(root: SafeRoot) -> None:
    write(root, "closed/deep/file")
    (root.path / "closed").chmod(0)
    walk = SafeRoot.open_descriptor

    def as_a_user(root: SafeRoot, path: str) -> int:
        if path and not (root.path / path).stat().st_mode & 0o400:
            raise PermissionError(errno.EACCES, "Permission denied")
        return walk(root, path)

    with patch.object(SafeRoot, "open_descriptor", as_a_user):
        async with watching(root) as watch:
            (root.path / "closed").chmod(0o755)
            await wait_until_reported(watch, "closed")
            write(root, "closed/deep/file", "y")
            await wait_until_reported(watch, "closed/deep/file")


@needs(Capability.CLOSE_EVENTS)
async def test_a_non_utf_8_name_is_reported_as_its_parent_directory(
    root: SafeRoot,
) -> None:
    (root.path / "in").mkdir()
    async with watching(root) as watch:
        with (root.path / "in/caf\udce9").open("wb", buffering=0) as file:
            assert await wait_until_reported(watch, "in") == {"in"}
            file.write(b"x")
            assert await is_quiet(watch)
        assert await wait_until_reported(watch, "in") == {"in"}
        (root.path / "in/caf\udce9s").mkdir()
        assert await wait_until_reported(watch, "in") == {"in"}
        write(root, "in/caf\udce9s/file")
        assert await is_quiet(watch)
        (root.path / "in/caf\udce9s").rename(root.path / "in/good")
        assert await wait_until_reported(watch, "in/good") == {"in", "in/good"}
        write(root, "in/good/file")
        assert await wait_until_reported(watch, "in/good/file") == {"in/good/file"}


async def test_an_open_file_is_reported_when_idle_or_every_few_seconds(
    root: SafeRoot,
) -> None:
    async def write_on() -> None:
        while log.write(b"line\n"):  # noqa: ASYNC110  # as a program does
            await asyncio.sleep(0.3)

    write(root, "log")
    async with watching(root) as watch:
        with (root.path / "log").open("ab", buffering=0) as log:
            log.write(b"line\n")
            assert await is_quiet(watch)
            await wait_until_reported(watch, "log")
            writing = asyncio.create_task(write_on())
            for _ in range(2):
                assert await asyncio.wait_for(watch.wait_for_changes(), 5) == {"log"}
            writing.cancel()


async def test_a_few_paths_are_reported_sooner_than_many(root: SafeRoot) -> None:
    async with watching(
        root, WatchTiming(quiet=60.0, small_burst_quiet=0.02, rescan=100.0, poll=100.0)
    ) as watch:
        write(root, "one")
        assert await wait_until_reported(watch, "one") == {"one"}
        for number in range(SMALL_BURST_PATHS + 1):
            watch._process_events([(FileChange.CHANGED, f"{number}")])
        assert await is_quiet(watch)


@needs(Capability.CLOSE_EVENTS)
async def test_a_closed_file_is_reported_immediately_and_a_partial_save_waits(
    root: SafeRoot,
) -> None:
    write(root, "file")
    async with watching(root, LONG_DEBOUNCE) as watch:
        for text in ("y", "", "longer"):
            write(root, "file", text)
            assert await wait_until_reported(watch, "file") == {"file"}
        with (root.path / "new").open("wb", buffering=0) as new:
            new.write(b"y")
            write(root, "file")
            assert await wait_until_reported(watch, "file") == {"file"}
        assert await is_quiet(watch)
        (root.path / "file").unlink()
        assert await is_quiet(watch)


@needs(Capability.CLOSE_EVENTS)
async def test_a_new_file_that_replaces_another_is_reported_immediately(root: SafeRoot) -> None:
    write(root, "file")
    async with watching(root, LONG_DEBOUNCE) as watch:
        for text in ("y", "z"):
            write(root, "new", text)
            (root.path / "new").rename(root.path / "file")
            assert await wait_until_reported(watch, "file") == {"new", "file"}
        (root.path / "file").rename(root.path / "backup")
        assert await is_quiet(watch)
        write(root, "new")
        (root.path / "new").rename(root.path / "file")
        assert await is_quiet(watch)


async def test_both_names_of_a_renamed_file_are_reported_while_it_is_written(root) -> None:
    async with watching(root) as watch:
        watch._process_events(
            [
                (FileChange.CHANGED, "old"),
                (FileChange.RENAMED_INTO_PLACE, "new"),
                (FileChange.WRITING, "new"),
            ]
        )
        assert await watch.wait_for_changes() == {"old", "new"}


async def test_too_many_changes_request_a_full_scan(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch_module, "MAX_PATHS", 50)
    async with watching(
        root, WatchTiming(quiet=1.0, small_burst_quiet=1.0, rescan=100.0, poll=100.0)
    ) as watch:
        for number in range(60):
            (root.path / str(number)).touch()
        async with asyncio.timeout(60):
            while await watch.wait_for_changes() is not None:
                pass


async def test_an_inotify_queue_overflow_requests_a_full_scan(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = inotify.read

    def lossy(queue: int) -> Iterator[inotify.Event]:
        list(real(queue))
        yield inotify.Event(-1, inotify.Mask.OVERFLOW, "")

    async with watching(root) as watch:
        monkeypatch.setattr(inotify, "read", lossy)
        write(root, "file")
        assert await watch.wait_for_changes() is None


@needs(Capability.DIRECTORY_WATCHES)
async def test_cancelling_during_the_directory_walk_leaves_no_thread(
    root: SafeRoot,
) -> None:
    write(root, "slow/file")
    rules = Mock(return_value=lambda *_, **__: time.sleep(0.3))
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05), FolderWatcher(root, rules, print, SLOW):
            pass
    assert "aeorsync-watch" not in {thread.name for thread in threading.enumerate()}


UNSEEN = {
    "no watches": (
        inotify,
        "watch",
        Mock(side_effect=OSError(errno.ENOSPC, "")),
        "max_user_watches",
    ),
    "no queue": (
        inotify,
        "open_queue",
        Mock(side_effect=OSError(errno.EMFILE, "")),
        "max_user_instances",
    ),
    "no descriptors": (
        SafeRoot,
        "open_descriptor",
        Mock(side_effect=OSError(errno.EMFILE, "")),
        "max_user",
    ),
    "no inotify": (inotify, "_library", None, ""),
    "nfs": (mounts, "file_system_type", lambda _: "nfs4", ""),
    "cifs": (mounts, "file_system_type", lambda _: "cifs", ""),
    "sshfs": (mounts, "file_system_type", lambda _: "fuse.sshfs", ""),
}


@pytest.mark.parametrize("why", UNSEEN)
async def test_without_reliable_inotify_the_watcher_polls_and_names_any_limit_reached(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch, why: str
) -> None:
    *fault, limit = UNSEEN[why]
    monkeypatch.setattr(*fault)
    monkeypatch.setattr(watch_module, "_RESCAN_TO_LISTING_RATIO", 0)
    with SafeRoot(root.path, root.tag) as reopened:  # it reads the file system's type
        async with watching(reopened, FAST_POLLING, says=limit) as watch, asyncio.timeout(10):
            for _ in range(3):
                assert await watch.wait_for_changes() is None


@needs(Capability.DIRECTORY_WATCHES)
async def test_the_user_is_told_once_about_each_new_delay_of_unwatched_changes(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(*UNSEEN["no watches"][:3])
    problems: list[Problem] = []
    async with FolderWatcher(root, Mock(), problems.append, WatchTiming()) as watch:
        for cost_s in (0.01, 0.02, 6, 6, 7, 5, 7):
            watch.record_full_pass(cost_s, is_large=False)
    small, large = problems
    assert_mentions(small.message, "10 seconds", "fs.inotify.max_user_watches")
    assert_mentions(large.message, "15 minutes", "fs.inotify.max_user_watches")


async def time_to_next_scan(root, timing, costs):
    """Return when the periodic scan is due, if full passes end while the watcher waits."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    async with ReportedChanges(root, Mock(), timing) as watch:
        for at, cost_s in enumerate(costs):
            loop.call_later(at + 1, partial(watch.record_full_pass, cost_s, is_large=False))
        assert await watch.wait_for_changes() is None
    return loop.time() - began


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize(
    ("timing", "costs", "expected_s"),
    [
        pytest.param(WatchTiming(), [0.1, 0.1], 300, id="small folder"),
        pytest.param(WatchTiming(), [10, 10], 1500, id="large folder"),
        pytest.param(WatchTiming(), [10, 10, 0.1], 300, id="emptied folder"),
        pytest.param(WatchTiming(rescan=60, max_interval=60), [10, 10], 60, id="configured"),
    ],
)
def test_expensive_scans_are_rarer_unless_the_interval_is_configured(
    root, timing, costs, expected_s
):
    assert run(time_to_next_scan(root, timing, costs), 9999) == pytest.approx(expected_s, abs=1)


async def report_times(root, events):
    """Return when a file is reported that has some events, given by their times."""
    loop, bridge, times = asyncio.get_running_loop(), Mock(), []
    began = loop.time()
    async with ReportedChanges(root, bridge, WatchTiming(rescan=9999)) as watch:
        for seconds, kind in events.items():
            loop.call_later(seconds, bridge.report_changes, [(kind, "file")])
        with suppress(TimeoutError):
            async with asyncio.timeout(max(events) + 100):
                while await watch.wait_for_changes():
                    times.append(loop.time() - began)
    return times


@pytest.mark.usefixtures("virtual_time")
def test_a_growing_file_waits_longer_each_time_but_at_most_a_minute(root):
    times = run(report_times(root, {tick / 10: FileChange.WRITING for tick in range(3000)}), 999)
    assert times == pytest.approx([2.5, 5, 10, 20, 40, 80, 140, 200, 260, 305], rel=0.1)
    assert max(later - earlier for earlier, later in pairwise(times)) < 60.2
    assert times[-1] < 305


@pytest.mark.usefixtures("virtual_time")
def test_closing_or_pausing_ends_the_longer_waits_of_a_growing_file(root):
    writes = {tick / 2: FileChange.WRITING for tick in range(240)}
    closed = run(
        report_times(root, writes | {120: FileChange.SAVED, 121: FileChange.WRITING}), 999
    )
    assert closed[-2:] == pytest.approx([120, 122], abs=0.1)
    paused = run(report_times(root, writes | {130: FileChange.WRITING}), 999)
    assert paused[-2:] == pytest.approx([124.5, 131], abs=0.1)
