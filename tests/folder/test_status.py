"""A folder's status reports current problems and drops problems that are resolved."""

import errno
import os
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.guard.holds import MassDeletionError, release_deletions
from aeorsync.device.folder.ledger.ledger import Ledger, PartialDownload
from aeorsync.device.folder.model.events import Mended, PassEnded, Problem, ProblemReason, Side
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.scan import listing
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.device.folder.stages.collect import ChangeCollector
from aeorsync.device.folder.watch.triggers import PassTriggers
from tests.folder.scenarios import (
    PUSH,
    Person,
    are_equal,
    create_and_sync,
    create_conflict,
    idle,
    paths_and_reasons,
    sync,
    wait_for_content,
    watching_all,
)
from tests.support.timing.loops import until


def test_a_run_that_never_completes_a_full_pass_does_not_report_success(a: Person) -> None:
    a.create_files("new")
    with patch.object(ChangeCollector, "_selection_changed", return_value=True):
        outcome = a.sync()
    assert paths_and_reasons(outcome.problems) == [("", ProblemReason.CHANGING)]


def test_ignored_paths_do_not_count_as_waiting(a: Person, b: Person) -> None:
    create_and_sync(a, b, "x.log", "build/x", "kept")
    a.write(IGNORE_FILE_NAME, "*.log\nbuild/\n")
    sync(a, b, a, b)
    assert a.status().waiting == b.status().waiting == 0


def test_a_directory_that_stays_for_ignored_files_does_not_count_as_waiting(
    a: Person, b: Person
) -> None:
    b.options = Options(exclude=("*.o",))
    create_and_sync(a, b, "d/x", "kept")
    b.create_files("d/x.o")
    a.delete("d")
    sync(a, b)
    assert (paths_and_reasons(b.status().problems), b.status().waiting) == (
        [("d", ProblemReason.NOT_EMPTY)],
        0,
    )


@pytest.mark.parametrize("first", ["the file", "the addition"])
def test_a_directory_that_became_a_file_while_someone_added_to_it_is_a_clash(
    a: Person, b: Person, first: str
) -> None:
    create_and_sync(a, b, "plan/one", "kept")
    a.delete("plan")
    a.create_files("plan")
    b.create_files("plan/two")
    early, late = (a, b) if first == "the file" else (b, a)
    early.sync()
    for _ in range(2):
        problems = late.sync().problems
        assert {one.why for one in problems} == {ProblemReason.CLASH}
        assert all("Rename" in one.message for one in problems)
    late.move("plan", "renamed")
    assert not late.sync().problems
    sync(early, late)
    assert are_equal(a, b)
    assert a.all_contents == ["kept", "plan", "plan/two"]


@pytest.mark.parametrize("is_full", [True, False], ids=["full pass", "watching"])
async def test_an_unlistable_directory_stays_a_problem_when_someone_deletes_it(
    a: Person, b: Person, *, is_full: bool
) -> None:
    a.create_files("sub/old", "sub/edited", "kept")
    await a.sync_async()
    await b.sync_async()
    a.create_files("sub/new")
    a.write("sub/edited", "not uploaded yet")
    inode, read = (a.path / "sub").stat().st_ino, listing.read

    def fail(handle: int, known: list[str] | None = None) -> listing.Listing:
        if os.fstat(handle).st_ino == inode:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return read(handle, known)

    b.delete("sub")
    with patch.object(listing, "read", fail):
        if is_full:
            await b.sync_async()
            assert paths_and_reasons((await a.sync_async()).failures) == [
                ("sub", ProblemReason.DISK)
            ]
            return
        async with watching_all(a):
            await b.sync_async()
            await until(lambda: not (a.path / "sub/old").exists())
            b.create_files("later")
            await b.sync_async()
            await wait_for_content(a, "later", "later")
            await until(
                lambda: (
                    paths_and_reasons(a.folder.status().problems) == [("sub", ProblemReason.DISK)]
                )
            )


async def test_a_problem_ends_when_its_file_is_deleted_on_the_server(a: Person) -> None:
    url, a.options = f"/files{a.remote}/theirs", PUSH
    a.create_files("kept")
    await a.sync_async()
    a.root_request("PUT", url, content=b"x")
    async with watching_all(a):
        assert [one.why for one in a.folder.status().problems] == [ProblemReason.REMOTE_CHANGE]
        a.root_request("DELETE", url)
        await idle(a)
        assert not a.folder.status().problems
        assert any(isinstance(event, Mended) for event in a.events)
        assert a.folder.status().waiting == 0


def test_missing_content_is_requested_again_every_few_seconds() -> None:
    reasons, now, look = PassTriggers(), 0.0, ScanScope()
    for _ in range(20):
        reasons.schedule_retries(look, [Problem("x", ProblemReason.MISSING_CONTENT, "")], now)
        due = reasons.next_due_time()
        assert due is not None
        assert due - now <= 10
        now, look = due, reasons.pop_next_scope(due)
        assert (look.paths, look.all_pending) == ({"x"}, True)


def _leave_partial_download(who: Person, path: str) -> str:
    with Ledger(who.ledger) as ledger:
        name = temp_names.staged_name(ledger.journal.tag)
        ledger.add_partial_download(PartialDownload(path, name, b""))
    temp = f"{path.rpartition('/')[0]}/{name}"
    who.write(temp, "half")
    return temp


def test_the_partial_download_of_a_newly_ignored_file_is_removed(a: Person, b: Person) -> None:
    create_and_sync(a, b, "films/old")
    a.create_files("films/new")
    a.sync()
    temp = _leave_partial_download(b, "films/new")
    b.sync(Options(exclude=("films/",)))
    assert temp not in b.names


async def test_a_temporary_file_that_moved_with_its_directory_is_removed_while_watching(
    a: Person,
) -> None:
    a.create_files("films/old")
    async with watching_all(a):
        _leave_partial_download(a, "films/new")
        a.move("films", "movies")
        await idle(a)
        assert a.names == ["movies", "movies/old"]


def _rename_on_server(who: Person, source: str, target: str) -> None:
    who.root_request("PATCH", f"/files{source}", json={"to": target})


def test_a_remote_folder_in_the_trash_stops_the_sync_and_deletes_nothing(a: Person) -> None:
    a.options = Options()
    a.create_files("one", "d/two")
    a.sync()
    _rename_on_server(a, a.remote, f"/.trash{a.remote}")
    for _ in range(2):
        with pytest.raises(MassDeletionError, match="renamed, moved or deleted"):
            a.sync()
    assert a.all_contents == ["d/two", "one"]
    _rename_on_server(a, f"/.trash{a.remote}", a.remote)
    assert not a.sync().problems
    a.root_request("DELETE", f"/files{a.remote}/one")
    a.sync()
    assert a.all_contents == ["d/two"]


def test_deleting_the_last_file_is_not_taken_for_a_renamed_remote_folder(
    a: Person, b: Person
) -> None:
    b.options = Options()
    create_and_sync(a, b, "only")
    a.delete("only")
    sync(a, b)
    assert b.names == []


@pytest.mark.parametrize("then", ["renamed back", "released"])
async def test_a_watcher_waits_while_its_remote_folder_is_gone(a: Person, then: str) -> None:
    def problems() -> list[tuple[str, ProblemReason]]:
        ended = [event for event in a.events if isinstance(event, PassEnded)]
        return paths_and_reasons(ended[-1].outcome.problems)

    a.options = Options()
    a.create_files("one")
    async with watching_all(a):
        _rename_on_server(a, a.remote, f"/.trash{a.remote}")
        await until(lambda: problems() == [("", ProblemReason.HELD)])
        assert a.all_contents == ["one"]
        if then == "released":
            with Ledger(a.ledger) as ledger:
                assert release_deletions(ledger, Side.LOCAL) == 1
        else:
            _rename_on_server(a, f"/.trash{a.remote}", a.remote)
        await until(lambda: problems() == [])
    assert a.all_contents == ([] if then == "released" else ["one"])


def test_a_directory_with_ignored_files_that_became_a_file_is_a_clash(
    a: Person, b: Person
) -> None:
    b.options = Options(exclude=("*.o",))
    create_and_sync(a, b, "plan/one")
    b.create_files("plan/one.o")
    a.delete("plan")
    a.create_files("plan")
    a.sync()
    assert paths_and_reasons(b.sync().problems) == [("plan", ProblemReason.CLASH)]
    b.delete("plan")
    assert not b.sync().problems
    assert b.read("plan") == "plan"


@pytest.mark.parametrize("then", ["deleted", "replaced by a file"])
def test_a_directory_that_contains_a_conflict_is_deleted_in_one_pass(
    a: Person, b: Person, then: str
) -> None:
    create_conflict(a, b, path="d/e/f.txt")
    a.delete("d")
    a.sync()
    if then != "deleted":
        a.create_files("d")
        a.sync()
    b.sync()
    assert not [event for event in b.events if isinstance(event, Problem)]
    assert b.names == ([] if then == "deleted" else ["d"])


async def test_the_problem_of_an_unprintable_name_ends_when_it_is_renamed(a: Person) -> None:
    a.create_files("bell\a")
    async with watching_all(a):
        a.move("bell\a", "bell")
        await idle(a)
        assert any(isinstance(event, Mended) for event in a.events)
