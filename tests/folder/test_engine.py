"""Changes in one synced folder reach a second folder through a real node."""

import asyncio
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.disk.root import DiskClock
from aeorsync.device.folder.download.pull import pull
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.lock import PairLock, lock_path
from aeorsync.device.folder.model.events import Deleted, Mended, Planned, ProblemReason, Side
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.pair import ScanScope
from aeorsync.errors import AeorError
from aeorsync.runtime.clock import WallClock
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    PULL,
    PUSH,
    Person,
    are_equal,
    create_and_sync,
    create_conflict,
    paths_and_reasons,
    sync,
)
from tests.support.cluster.cycles import random_bytes
from tests.support.folders.synced_folders import RandomEditModel
from tests.support.restricted.selection import needs
from tests.support.restricted.systems import Capability


@needs(Capability.MODES, Capability.SYMLINKS)
def test_files_folders_links_modes_and_times_are_synced(a: Person, b: Person) -> None:
    a.create_files("docs/hello.txt", "run")
    (a.path / "run").chmod(0o755)
    (a.path / "empty").mkdir()
    (a.path / "link").symlink_to("docs/hello.txt")
    os.utime(a.path / "run", ns=(1, 1_234_567_890_123_456_789))
    assert a.sync().uploaded == b.sync().downloaded == 5
    assert are_equal(a, b)
    assert a.sync().changes == b.sync().changes == 0


def test_edits_sync_both_ways_in_one_pass_and_win_over_deletions(a: Person, b: Person) -> None:
    create_and_sync(a, b, "one", "two", "b deletes", "a deletes")
    edits = {"one": "by a", "b deletes": "edited by a", "two": "by b", "a deletes": "edited by b"}
    for who, (name, text) in zip((a, a, b, b), edits.items(), strict=True):
        who.write(name, text)
    a.delete("a deletes")
    b.delete("b deletes")
    sync(a, b, a)
    assert a.texts == edits
    assert are_equal(a, b)


def test_inserting_a_byte_into_a_large_file_transfers_about_one_chunk(
    a: Person, b: Person
) -> None:
    """Use the default transfer limits."""
    data = random_bytes(12_000_000, 12)
    a.write("big", data)
    sync(a, b)
    a.write("big", b"!" + data)
    assert a.sync().bytes_sent < 60_000
    assert b.sync().bytes_received < 3000
    assert (b.path / "big").read_bytes() == b"!" + data


@needs(Capability.MODES)
def test_a_copy_a_touch_and_a_mode_change_transfer_no_content(a: Person, b: Person) -> None:
    a.write("one", random_bytes(200_000, 11))
    create_and_sync(a, b, "f")
    shutil.copy2(a.path / "one", a.path / "two")
    assert a.sync().bytes_sent == 0
    (a.path / "f").chmod(0o755)
    os.utime(a.path / "f", ns=(5, 1_000_000_007))
    a.sync()
    assert b.sync().bytes_received == 0
    assert are_equal(a, b)


def test_a_deletion_persists_although_the_creator_has_not_synced_since(
    a: Person, b: Person
) -> None:
    b.create_files("other")
    sync(b, a)
    create_and_sync(a, b, "d/x", "d/y")
    b.delete("d")
    assert b.sync().deleted_remote == 3
    assert Deleted("d/x", Side.REMOTE) in b.events
    assert a.sync().deleted_local == 3
    assert b.sync().changes == a.sync().changes == 0
    assert a.names == b.names == ["other"]


def test_a_directory_deleted_locally_during_a_remote_deletion_in_it_stays_gone(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_and_sync(a, b, "d/x", "d/y")
    a.delete("d/x")
    a.sync()

    async def late(work: PassContext, plan: Plan, clock: WallClock, **options: bool) -> None:
        shutil.rmtree(b.path / "d", ignore_errors=True)
        await pull(work, plan, clock, **options)

    monkeypatch.setattr("aeorsync.device.folder.stages.execute.pull", late)
    sync(b, a)
    assert a.names == b.names == []


def test_a_file_may_become_a_folder_and_a_folder_a_file(a: Person, b: Person) -> None:
    create_and_sync(a, b, "one", "two/inner")
    a.delete("one", "two")
    create_and_sync(a, b, "one/inner", "two")
    assert are_equal(a, b)
    assert b.status().conflicts == ()


def test_a_locally_deleted_directory_is_kept_for_new_remote_files_in_it(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "d/old")
    a.delete("d")
    b.create_files("d/new")
    sync(b, a, b)
    assert a.names == ["d", "d/new"]
    assert are_equal(a, b)


@pytest.mark.parametrize("how", ["deleted", "deleted by another", "moved"])
def test_a_file_that_was_removed_and_restored_unchanged_can_be_edited(
    a: Person, b: Person, how: str
) -> None:
    create_and_sync(a, b, "f")
    if how == "moved":
        a.move("f", "g")
    else:
        (a if how == "deleted" else b).delete("f")
    sync(b, a)
    a.move("g", "f") if how == "moved" else a.create_files("f")
    a.sync()
    a.write("f", "edited")
    assert a.sync().conflicts == b.sync().conflicts == 0
    assert b.texts == {"f": "edited"}


@pytest.mark.parametrize("seed", range(2))
def test_random_changes_by_two_users_lose_and_resurrect_nothing(
    a: Person, b: Person, seed: int
) -> None:
    model = RandomEditModel([a, b], seed)
    try:
        for _ in range(3):
            for _ in range(20):
                model.step()
            model.sync_until_stable()
            model.check_edits()
    except AssertionError:
        print("\n".join(model.log))  # noqa: T201  # the steps that led to the failure
        raise


# Directions and limits
def test_a_pull_only_folder_keeps_and_reports_its_local_changes(a: Person, b: Person) -> None:
    b.options = PULL
    create_and_sync(a, b, "f", "g")
    b.write("f", "edited where nobody should")
    b.create_files("new")
    b.delete("g")
    a.write("f", "two")
    a.sync()
    outcome = b.sync()
    assert outcome.uploaded == outcome.deleted_remote == 0
    assert paths_and_reasons(outcome.problems) == [
        (name, ProblemReason.LOCAL_CHANGE) for name in ("f", "g", "new")
    ]
    assert outcome.failures == ()
    assert b.read("f") == "edited where nobody should"
    assert a.sync().changes == 0


def test_a_push_only_folder_downloads_nothing(a: Person, b: Person) -> None:
    b.options = PUSH
    create_and_sync(b, a, "f")
    a.write("f", "edited there")
    a.create_files("new")
    a.sync()
    outcome = b.sync()
    assert (outcome.downloaded, b.texts) == (0, {"f": "f"})
    assert {problem.path for problem in outcome.problems} == {"f", "new"}
    assert b.status().waiting == 2


def test_syncing_of_deletions_can_be_disabled(a: Person, b: Person) -> None:
    b.options = Options(delete_local=False, delete_remote=False)
    create_and_sync(a, b, "x", "y")
    a.delete("x")
    b.delete("y")
    a.sync()
    assert b.sync().changes == 0
    assert (a.names, b.names) == (["y"], ["x"])


def test_a_mass_deletion_changes_nothing_until_it_is_allowed(a: Person, b: Person) -> None:
    b.options = Options()
    names = [f"{number}/f" for number in range(20)]  # folders do not count
    create_and_sync(a, b, *names)
    b.delete(*names[:11])
    b.write("new", "not sent either")
    with pytest.raises(MassDeletionError, match="11 of 20") as refused:
        b.sync()
    assert "on the server" in refused.value.message
    dry = b.sync(Options(dry_run=True))
    assert (dry.deleted_remote, [problem.why for problem in dry.problems]) == (
        11,
        [ProblemReason.HELD],
    )
    assert {one.path for one in b.events if isinstance(one, Planned)} == {"new", *names[:11]}
    assert a.sync().changes == 0
    b.sync(NO_DELETE_LIMIT)
    a.sync()
    assert are_equal(a, b)


def test_a_dry_run_reports_its_plan_and_changes_nothing(a: Person, b: Person) -> None:
    a.create_files("there")
    a.sync()
    b.create_files("here")
    assert b.sync(Options(dry_run=True)).is_dry
    assert {event.path for event in b.events if isinstance(event, Planned)} == {"here", "there"}
    assert b.names == ["here"]
    assert a.sync().changes == 0


def test_a_dry_run_leaves_the_ledger_unchanged_while_another_client_has_it(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, *(f"file {number}" for number in range(20)))
    a.create_files("there")
    a.sync()
    for name in b.names:
        b.delete(name)
    before = b.ledger.read_bytes()
    other_client = PairLock(lock_path(b.ledger))
    planned = b.sync(Options(dry_run=True))
    other_client.release()
    assert (planned.downloaded, planned.deleted_remote) == (1, 20)
    assert [problem.why for problem in planned.problems] == [ProblemReason.HELD]
    assert b.ledger.read_bytes() == before


def test_a_dry_run_of_a_new_folder_creates_neither_it_nor_a_ledger(a: Person, b: Person) -> None:
    a.create_files("there")
    a.sync()
    b.path.rmdir()
    assert b.sync(Options(dry_run=True)).downloaded == 1
    assert not b.path.exists()
    assert not b.ledger.exists()


def test_a_dry_run_keeps_the_temporary_files_of_a_running_sync(a: Person) -> None:
    a.sync()
    with Ledger(a.ledger) as ledger:
        arriving = a.path / temp_names.staged_name(ledger.journal.tag)
    arriving.write_text("half")
    assert not a.sync(Options(dry_run=True)).problems
    assert arriving.exists()


def test_the_disk_clock_and_the_ledger_are_never_called_on_the_event_loop(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    in_loop = set[str]()

    def noting(call: Callable[..., object]) -> Callable[..., object]:
        def noted(*given: object, **more: object) -> object:
            with suppress(RuntimeError):
                asyncio.get_running_loop()
                in_loop.add(call.__name__)
            return call(*given, **more)

        return noted

    for owner, name in ((DiskClock, "now_ns"), (Ledger, "select"), (Ledger, "write")):
        monkeypatch.setattr(owner, name, noting(getattr(owner, name)))
    create_conflict(a, b)
    assert not in_loop


# Problems


async def test_any_pass_that_finds_a_problem_fixed_clears_only_that_problem(a: Person):
    (a.path / "d").mkdir()
    for name in ("one", "d/two"):
        os.mkfifo(a.path / name)
    async with a.opened() as folder:

        async def look(path: str) -> tuple[list[str], set[str]]:
            """Scan a path.

            Return the paths reported as fixed and those that still have problems.
            """
            a.events.clear()
            await folder._run_until_done(
                ScanScope("local", frozenset({path}), remote=False), a.events.append
            )
            mended = [event.path for event in a.events if isinstance(event, Mended)]
            return mended, {problem.path for problem in folder.status().problems}

        await folder.run_once()
        a.delete("one", "d/two")
        a.write("one", "a file")
        assert await look("elsewhere") == ([], {"one", "d/two"})
        assert await look("one") == (["one"], {"d/two"})
        os.mkfifo(a.path / "three")
        assert await look("three") == ([], {"d/two", "three"})
        assert await look("d") == (["d/two"], {"three"})


def test_a_local_directory_and_a_remote_file_of_one_name_are_reported_and_kept(
    a: Person, b: Person
) -> None:
    a.create_files("x")
    a.sync()
    b.create_files("x/inner")
    assert ProblemReason.CLASH in {problem.why for problem in b.sync().problems}
    create_and_sync(b, a, "y")
    assert (b.read("x/inner"), a.read("y")) == ("x/inner", "y")
    b.move("x", "z")
    sync(b, a)
    assert are_equal(a, b)


OTHERS: dict[str, Callable[[Path], object]] = {
    "file": lambda path: path.write_text("mine"),
    "link": lambda path: path.symlink_to("elsewhere"),
    "pipe": os.mkfifo,
}


@pytest.mark.parametrize("other", OTHERS)
def test_replacing_a_directory_that_got_remote_additions_is_reported_as_a_clash(
    a: Person, b: Person, other: str
) -> None:
    create_and_sync(a, b, "docs/plan/a", "docs/plan/b", "rest")
    a.delete("docs/plan")
    OTHERS[other](a.path / "docs/plan")
    b.write("docs/plan/new/c", "c")
    b.delete("docs/plan/a")
    b.sync()
    a.write("rest", "edited")
    for _ in range(2):
        problems = a.sync().problems
        assert {one.why for one in problems} & {ProblemReason.CLASH, ProblemReason.CHANGING} == {
            ProblemReason.CLASH
        }
        assert any("Rename" in one.message for one in problems)
        b.sync()
        assert (b.read("docs/plan/new/c"), b.read("rest")) == ("c", "edited")
    a.move("docs/plan", "docs/mine")
    sync(a, a)
    assert a.read("docs/plan/new/c") == "c"
    assert {path.name for path in (a.path / "docs").iterdir()} == {"mine", "plan"}


def test_syncing_with_a_remote_path_that_is_a_file_fails(a: Person, b: Person) -> None:
    a.create_files("file")
    a.sync()
    b.remote += "/file"
    with pytest.raises(AeorError, match="not a folder"):
        b.sync()
