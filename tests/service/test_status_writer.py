"""A folder's status record is written before its state is reported to the user."""

from pathlib import Path

import pytest

from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.values import Exit
from aeorsync.core.paths import parse
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderState
from aeorsync.device.folder.model.events import (
    NOT_ALL_WATCHED,
    Conflicted,
    Outcome,
    PassEnded,
    PassStarted,
    Problem,
    ProblemReason,
    Waiting,
)
from aeorsync.device.folder.status import Status
from aeorsync.device.service import status_writer
from aeorsync.device.service.status_writer import StatusWriter

PROBLEM = Problem("a", ProblemReason.NAME, "cannot be here")


@pytest.fixture
def place(tmp_path: Path) -> FolderRecord:
    place = FolderRecord(tmp_path / "place")
    place.create_directory()
    return place


def make_writer(place: FolderRecord) -> StatusWriter:
    folder = SyncFolder(Path("/f"), RemoteLocation("http://a:1", parse("/")))
    return StatusWriter(place, folder, is_real=True)


def stored_state(place: FolderRecord) -> FolderState | None:
    note = place.read()
    return None if note is None else note.state


async def test_a_state_change_is_written_immediately(place: FolderRecord) -> None:
    keeping = make_writer(place)
    async with keeping.write_in_background(Status):
        for problems, expected in (
            ((), FolderState.SYNCED),
            ((PROBLEM,), FolderState.PROBLEMS),
            ((), FolderState.SYNCED),
        ):
            keeping.handle_event(PassStarted("start", is_full=True))
            keeping.handle_event(PassEnded(Outcome(problems=problems)))
            assert stored_state(place) is expected


async def test_an_older_status_never_overwrites_a_newer_one(
    place: FolderRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(status_writer, "_WRITE_INTERVAL_S", 0.0)

    keeping = make_writer(place)
    async with keeping.write_in_background(Status):
        for number in range(50):
            problems = (PROBLEM,) if number % 2 else ()
            keeping.handle_event(PassEnded(Outcome(problems=problems)))
            await keeping.write()
            assert stored_state(place) is keeping.status_record.state


async def test_a_disk_problem_of_the_whole_folder_is_not_listed_after_it_has_passed(
    place: FolderRecord,
) -> None:
    unreadable = Problem("", ProblemReason.DISK, "the folder cannot be read (Too many open files)")
    limited = Problem("", ProblemReason.DISK, f"{NOT_ALL_WATCHED}; scanning every 10 s")
    keeping = make_writer(place)
    async with keeping.write_in_background(Status):
        for event in (limited, unreadable, PassEnded(Outcome(problems=(unreadable,)))):
            keeping.handle_event(event)
        keeping.handle_event(PassEnded(Outcome()))
        assert [problem.message for problem in keeping.status_record.problems] == [limited.message]


async def test_a_new_scan_interval_replaces_the_warning_about_the_former_one(
    place: FolderRecord,
) -> None:
    former, latest = f"{NOT_ALL_WATCHED}: 10 seconds", f"{NOT_ALL_WATCHED}: 5 minutes"
    keeping = make_writer(place)
    async with keeping.write_in_background(Status):
        for message in (former, latest):
            keeping.handle_event(Problem("", ProblemReason.DISK, message))
            keeping.handle_event(PassEnded(Outcome()))
        assert [problem.message for problem in keeping.status_record.problems] == [latest]


async def test_finished_transfers_are_no_longer_pending(place: FolderRecord) -> None:
    standing = Status(waiting=3)

    keeping = make_writer(place)
    async with keeping.write_in_background(lambda: standing):
        keeping.handle_event(PassStarted("start", is_full=True))
        keeping.handle_event(PassEnded(Outcome(problems=(PROBLEM,))))
        assert keeping.status_record.waiting == 3
        standing = Status()
        keeping.handle_event(PassStarted("retry", is_full=False))
        keeping.handle_event(PassEnded(Outcome(downloaded=3)))
        assert keeping.status_record.waiting == 0


async def test_a_running_download_that_is_also_pending_counts_once(place: FolderRecord) -> None:
    writer = make_writer(place)
    async with writer.write_in_background(lambda: Status(waiting=500)):
        writer.handle_event(Waiting(502, downloads=500))
        assert writer.status_record.waiting == 502


async def test_the_time_of_an_idle_pass_is_written_only_on_closing(
    place: FolderRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    writer = make_writer(place)
    writer.record_start(started_at=1, pid=1)
    async with writer.write_in_background(Status):
        for now_ms in (1000, 2000):
            monkeypatch.setattr(status_writer.SystemClock, "now_ms", lambda _, ms=now_ms: ms)
            writer.handle_event(PassEnded(Outcome()))
            await writer.write()
            assert place.read().last_pass == 1000
    assert place.read().last_pass == 2000


async def test_a_conflict_in_a_moved_directory_is_listed_only_at_its_new_path(
    place: FolderRecord,
) -> None:
    conflict = Conflicted("old/a", ("old/a (conflict)",))
    writer = make_writer(place)
    async with writer.write_in_background(lambda: Status((conflict,))):
        conflict = Conflicted("new/a", ("new/a (conflict)",))
        for event in (PassStarted("local", is_full=False), conflict, PassEnded(Outcome(moved=1))):
            writer.handle_event(event)
        assert writer.status_record.conflicts == [conflict]


@pytest.mark.parametrize("is_watching", [False, True])
async def test_a_pass_that_a_hold_stops_lists_the_withheld_paths(
    place: FolderRecord, *, is_watching: bool
) -> None:
    released, withheld = (Problem(path, ProblemReason.WITHHELD, "") for path in ("old", "new"))
    writer = make_writer(place)
    async with writer.write_in_background(Status):
        writer.handle_event(PassEnded(Outcome(problems=(released,))))
        writer.handle_event(PassStarted("start", is_full=True))
        writer.handle_event(withheld)
        if is_watching:
            writer.handle_event(
                PassEnded(Outcome(problems=(Problem("", ProblemReason.HELD, ""),)))
            )
        else:
            writer.record_stop("too many deletions", Exit.MASS_DELETION, is_offline=False)
    stored = place.read()
    assert stored is not None
    assert [one.path for one in stored.problems if one.why == "withheld"] == ["new"]
