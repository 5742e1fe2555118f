"""An ignored file is uploaded only after a decision that concerns that file."""

import asyncio
import errno
import os
import shutil
import time
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.context import PassStats, UrgentChanges
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import PassStarted, ProblemReason, Uploaded, Waiting
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.plan import growing_directories, withheld
from aeorsync.device.folder.scan import listing
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.device.folder.stages.planning import PlanBuilder
from aeorsync.device.folder.sync_pass import SyncPass
from aeorsync.errors import DeniedError
from tests.folder.scenarios import (
    PULL,
    Person,
    idle,
    paths_and_reasons,
    sync,
    sync_with_failure,
    wait_for_content,
    watching_all,
)
from tests.support.folders.synced_folders import (
    SyncedFolder,
    delete_ledger,
    delete_leftovers,
    tree,
)
from tests.support.private.folders import PrivateFolderSetup
from tests.support.timing.loops import until

RULES = f"shop/{IGNORE_FILE_NAME}"
WITHHELD = [("shop/.env", ProblemReason.WITHHELD), ("shop/build", ProblemReason.WITHHELD)]


@pytest.fixture
def project(a: Person, b: Person) -> None:
    """Both have a project with its own ignore file, and ``b`` has ignored files in it."""
    a.write(RULES, ".env\nbuild/\n")
    a.create_files("shop/main.js", "other")
    sync(a, b)
    b.write("shop/.env", "secret")
    b.write("shop/build/deep/x", "secret")


def ignored_paths_on_server(who: Person) -> list[str]:
    """The ignored paths that the server has."""
    listed = who.root_request("POST", "/sync/diff", json={"paths": [f"{who.remote}/**"]}).json()[
        "changes"
    ]
    paths = [one["path"] for one in (*listed["files_added"], *listed["directories_added"])]
    names = (path.removeprefix(f"{who.remote}/") for path in paths)
    return sorted(name for name in names if name.endswith(".env") or "build" in name)


def release(who: Person, path: str) -> list[str]:
    with Ledger(who.ledger) as ledger:
        return withheld.release_withheld(ledger, path)


def move_by_copying(who: Person) -> None:
    shutil.copytree(who.path / "shop", who.path / "store")
    who.delete("shop")


CHANGES = {
    "moves the project by copying it": move_by_copying,
    "deletes the project": lambda who: who.delete("shop"),
    "deletes the ignore file": lambda who: who.delete(RULES),
    "removes the rules": lambda who: who.write(RULES, "*.log\n"),
    "negates the rules": lambda who: who.write(RULES, ".env\nbuild/\n!*\n"),
}


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize("change", CHANGES)
def test_ignored_files_are_withheld_when_someone_else_removes_their_rule(
    a: Person, b: Person, change: str
) -> None:
    CHANGES[change](a)
    a.sync()
    for _ in range(2):
        assert paths_and_reasons(b.sync().failures) == WITHHELD
    assert ignored_paths_on_server(a) == []
    assert b.read("shop/.env") == b.read("shop/build/deep/x") == "secret"
    assert release(b, "shop/.env") == ["shop/.env"]
    assert paths_and_reasons(b.sync().failures) == WITHHELD[1:]
    assert ignored_paths_on_server(a) == ["shop/.env"]


@pytest.mark.usefixtures("project")
def test_ignored_files_are_uploaded_when_the_user_removes_their_rule(a: Person, b: Person) -> None:
    b.sync()
    b.write(RULES, "build/\n")
    assert not b.sync().problems
    assert ignored_paths_on_server(a) == ["shop/.env"]


@pytest.mark.usefixtures("project")
def test_a_half_deleted_project_uploads_no_ignored_file(a: Person, b: Person) -> None:
    b.delete(RULES)
    assert paths_and_reasons(b.sync().failures) == WITHHELD
    b.delete("shop")
    assert not b.sync().problems
    assert ignored_paths_on_server(a) == []
    b.write("shop/.env", "of another project")
    assert not b.sync().problems


@pytest.mark.usefixtures("project")
def test_the_rules_of_a_project_that_was_moved_aside_withhold_nothing(b: Person) -> None:
    b.move("shop", "shop-old")
    b.write("shop/.env", "meant to be shared")
    assert not b.sync().problems
    assert ignored_paths_on_server(b) == ["shop/.env"]


@pytest.mark.usefixtures("project")
def test_files_stay_withheld_through_saves_rebuilds_renames_and_other_rule_changes(
    a: Person, b: Person
) -> None:
    move_by_copying(a)
    sync(a, b)
    b.delete("shop/build")
    b.write(IGNORE_FILE_NAME, "*.log\n")
    assert paths_and_reasons(b.sync().failures) == WITHHELD[:1]
    b.create_files("shop/build/new", "saved")
    b.move("saved", "shop/.env")
    b.move("shop", "attic")
    for _ in range(2):
        assert [one.path for one in b.sync().failures] == ["attic/.env", "attic/build"]
    assert ignored_paths_on_server(a) == []


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize(
    ("old", "new"), [("build", "shop/out"), ("build", "out"), ("build/deep", "out")]
)
def test_a_withheld_directory_stays_withheld_at_its_new_path(a, b, old: str, new: str) -> None:
    a.delete(RULES)
    sync(a, b)
    b.move(f"shop/{old}", new)
    for path in (new, "again"):
        b.move(new, path)
        outcome = b.sync()
        assert outcome.uploaded == 0
        assert (path, ProblemReason.WITHHELD) in paths_and_reasons(outcome.failures)
    release(b, "again")
    b.move("again", "released")
    sync(b, a)
    assert "secret" in a.texts.values()


def purge_and_lose_ledger(a: Person, b: Person) -> None:
    a.create_files("keep", "cv/old/a")
    sync(a, b)
    a.root_request("POST", "/system/purges", json={"path": f"{a.remote}/cv"})
    delete_ledger(b)
    b.sync()


def test_a_purged_directory_stays_withheld_for_that_cause_when_it_is_renamed(a, b) -> None:
    purge_and_lose_ledger(a, b)
    b.move("cv", "cv-old")
    assert delete_leftovers(b).paths == []
    for _ in range(2):
        outcome = b.sync()
        [problem] = outcome.problems
        assert (outcome.uploaded, problem.path, "purged" in problem.message) == (0, "cv-old", True)
    b.create_files("cv/new")
    assert b.sync().uploaded == 2


@pytest.fixture(params=["sent", "refused", "private"])
def renames(request, monkeypatch, node, tmp_path: Path, person) -> tuple[SyncedFolder, ...]:
    """Two devices, whose renames of directories the server may not get as such."""
    if request.param == "private":
        diary = PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)
        return diary.add_device(), diary.add_device()
    if request.param == "refused":
        monkeypatch.setattr(SyncCalls, "move_item", AsyncMock(side_effect=DeniedError("refused")))
    return person("a"), person("b")


def withhold_single_files(a: SyncedFolder, b: SyncedFolder) -> None:
    """Leave ``b`` with deleted files in directories that are still synced."""
    for path in ("d/keep", "d/gone", "d/sub/keep", "d/sub/gone"):
        a.write(path, path)
    sync(a, b)
    for path in ("d/gone", "d/sub/gone"):
        (a.path / path).unlink()
    a.sync()
    delete_ledger(b)
    b.sync()


def test_deleted_files_stay_withheld_when_their_synced_directory_moves(renames) -> None:
    a, b = renames
    withhold_single_files(a, b)
    (b.path / "attic").mkdir()
    for old, new in (("d", "e"), ("e", "attic/f")):
        (b.path / old).rename(b.path / new)
        problems = b.sync().problems
        assert sorted(one.path for one in problems) == [f"{new}/gone", f"{new}/sub/gone"]
        assert all("may have been deleted" in one.message for one in problems)
    a.sync()
    assert not list(a.path.rglob("gone"))
    assert a.read("attic/f/sub/keep") == "d/sub/keep"
    delete_leftovers(b)
    assert tree(b.path).keys() == tree(a.path).keys()


@pytest.mark.parametrize("renames", ["refused"], indirect=True)
async def test_a_watcher_keeps_the_files_of_a_renamed_directory_withheld(renames) -> None:
    a, b = renames
    await asyncio.to_thread(withhold_single_files, a, b)
    async with watching_all(b):
        await idle(b)
        b.move("d", "e")
        await until(lambda: "e/sub/gone" in str(b.events))
        await idle(b)
    await asyncio.to_thread(a.sync)
    assert set(a.texts) == {"e/keep", "e/sub/keep"}


@pytest.mark.parametrize("path", ["mine", "mine/x"])
def test_renaming_a_directory_does_not_release_what_is_withheld_from_it(renames, path) -> None:
    a, _ = renames
    a.write("shared/other", "other")
    a.sync()
    a.write(f"shared/{path}", "secret")
    with Ledger(a.ledger) as ledger:
        withheld_paths.add_left_behind(ledger, ["shared/mine"])
    a.sync()
    (a.path / "shared").rename(a.path / "renamed")
    a.write("shared/new", "new")
    [problem] = a.sync().problems
    assert (problem.path, "more people" in problem.message) == ("renamed/mine", True)
    release(a, "renamed")
    assert not a.sync().problems


def test_a_directory_that_is_withheld_from_its_place_is_uploaded_only_from_another(a) -> None:
    a.create_files("shared/other")
    a.sync()
    a.create_files("shared/mine/x")
    with Ledger(a.ledger) as ledger:
        withheld_paths.add_left_behind(ledger, ["shared/mine"])
    a.sync()
    a.move("shared/mine", "shared/renamed")
    [problem] = a.sync().problems
    assert (problem.path, "more people" in problem.message) == ("shared/renamed", True)
    a.move("shared/renamed", "mine")
    assert a.sync().uploaded == 2


@pytest.mark.usefixtures("project")
async def test_a_watcher_keeps_a_renamed_directory_withheld(a: Person, b: Person) -> None:
    a.delete(RULES)
    await asyncio.to_thread(sync, a, b)
    async with watching_all(a, b):
        b.move("shop/build", "shop/build-old")
        await until(lambda: "shop/build-old" in str(b.events))
    assert ignored_paths_on_server(a) == []


@pytest.mark.usefixtures("project")
def test_a_file_that_is_ignored_again_is_no_longer_withheld(a: Person, b: Person) -> None:
    a.write(RULES, "")
    sync(a, b)
    b.write(RULES, ".env\nbuild/\n")
    assert not b.sync().problems
    b.write(RULES, "build/\n")
    assert not b.sync().problems
    assert ignored_paths_on_server(a) == ["shop/.env"]


def test_an_edit_made_while_a_synced_file_was_ignored_is_withheld(a: Person, b: Person) -> None:
    a.create_files("config", "same")
    sync(a, b)
    a.write(IGNORE_FILE_NAME, "config\nsame\n")
    sync(a, b)
    b.write("config", "secret")
    a.write(IGNORE_FILE_NAME, "")
    a.sync()
    assert paths_and_reasons(b.sync().failures) == [("config", ProblemReason.WITHHELD)]
    a.sync()
    assert (a.all_contents, b.read("config")) == (["", "config", "same"], "secret")


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize("between", ["crash", "dry run", "pull only"])
def test_ignored_files_are_withheld_whatever_happens_after_their_rule_was_removed(
    a: Person, b: Person, between: str
) -> None:
    a.delete(RULES)
    a.sync()
    if between == "pull only":
        b.sync(PULL)
    else:
        sync_with_failure(b, SyncPass, "_remove_stale_temps")
    assert RULES not in b.names
    if between == "dry run":
        assert paths_and_reasons(b.sync(Options(dry_run=True)).failures) == WITHHELD
    assert paths_and_reasons(b.sync().failures) == WITHHELD
    assert ignored_paths_on_server(a) == []


@pytest.mark.usefixtures("project")
def test_a_directory_that_was_unreadable_when_a_rule_was_removed_is_withheld(
    a: Person, b: Person
) -> None:
    b.write("shop/sub/.env", "secret")
    b.sync()
    a.write(RULES, "build/\n")
    a.sync()
    inode, read = (b.path / "shop/sub").stat().st_ino, listing.read

    def fail(handle: int, known: list[str] | None = None) -> listing.Listing:
        if os.fstat(handle).st_ino == inode:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return read(handle, known)

    with patch.object(listing, "read", fail):
        b.sync()
    assert [one.path for one in b.sync().failures] == ["shop/.env", "shop/sub"]
    assert ignored_paths_on_server(a) == []


@pytest.mark.usefixtures("project")
def test_an_ignore_file_that_was_invalid_in_between_still_protects(a: Person, b: Person) -> None:
    for text in (b"caf\xe9\n", b""):
        a.write(RULES, text)
        sync(a, b)
    assert paths_and_reasons(b.sync().failures) == WITHHELD


@pytest.mark.usefixtures("project")
async def test_a_watcher_withholds_ignored_files_and_uploads_them_once_released(
    a: Person, b: Person
) -> None:
    async with watching_all(a, b):
        a.delete(RULES)
        await idle(a, b)
        assert paths_and_reasons(b.folder.status().problems) == WITHHELD
        b.create_files("shop/build/deep/y", "shop/later")
        await idle(a, b)
        assert a.read("shop/later") == "shop/later"
        assert ignored_paths_on_server(a) == []
        release(b, "")
        await idle(a, b)
        assert a.read("shop/.env") == "secret"
        assert not b.folder.status().problems


async def test_a_watcher_waits_for_an_ignore_file_that_it_cannot_write(a: Person, b: Person):
    a.write(RULES, ".env")
    await asyncio.to_thread(a.sync)
    b.write("shop/.env", "secret")
    full_disk = patch.object(SafeRoot, "has_free_space", return_value=False)
    with ExitStack() as fault:
        fault.enter_context(full_disk)
        async with watching_all(b):
            await asyncio.sleep(2)  # long enough for dozens of passes
            assert sum(isinstance(event, PassStarted) for event in b.events) <= 4
            fault.close()
            b.create_files("shop/later")
            await idle(b)
    await asyncio.to_thread(a.sync)
    assert a.texts.keys() == {RULES, "shop/later"}


@pytest.mark.parametrize("is_made_before", [False, True], ids=["new", "empty"])
async def test_a_copied_project_is_not_uploaded_before_its_ignore_file_has_arrived(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, *, is_made_before: bool
) -> None:
    if is_made_before:
        (a.path / "shop").mkdir()
    a.create_files("other")
    await a.sync_async()
    monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 600.0)
    async with watching_all(a, b):
        a.create_files("shop/.env", "shop/build/x", "later")
        await wait_for_content(b, "later", "later")
        a.write(f"shop/sub/{IGNORE_FILE_NAME}", "*.o\n")  # causes a full pass
        a.create_files("last")
        await wait_for_content(b, "last", "last")
        assert [event for event in a.events if isinstance(event, Waiting)][-1].paths
        a.write(RULES, ".env\nbuild/\n")
        monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 0.1)
        a.create_files("shop/main.js")
        await wait_for_content(b, "shop/main.js", "shop/main.js")
        await wait_for_content(b, RULES, ".env\nbuild/\n")
    assert ignored_paths_on_server(a) == []


async def test_a_renamed_directory_does_not_wait(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.create_files("old/x")
    await a.sync_async()
    monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 600.0)
    async with watching_all(a, b):
        a.move("old", "new")
        await idle(a, b)
        assert b.read("new/x") == "old/x"


async def test_a_renamed_directory_without_files_does_not_wait_so_its_link_follows(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    (a.path / "inbox").mkdir()
    await a.sync_async()
    a.root_request("POST", "/auth/keys", json={"public_link": {"path": f"{a.remote}/inbox"}})
    monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 600.0)
    async with watching_all(a, b):
        a.move("inbox", "received")
        a.create_files("later")
        await idle(a, b)
        assert b.read("later") == "later"
    assert f'"{a.remote}/received"' in a.root_request("GET", "/auth/keys").text


async def test_a_directory_that_never_stops_growing_is_uploaded_in_the_end(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(growing_directories, "MAX_WAIT_S", 0.2)
    async with watching_all(a, b), asyncio.timeout(30):
        while not any(isinstance(event, Uploaded) for event in a.events):
            a.create_files(f"frames/{len(a.names)}")
            await asyncio.sleep(0.05)
        await idle(a, b)
        assert b.read("frames/0") == "frames/0"


@pytest.mark.parametrize("copies_times", [False, True])
def test_a_single_run_waits_for_a_directory_that_grows_during_the_run(
    a: Person, monkeypatch: pytest.MonkeyPatch, *, copies_times: bool
) -> None:
    a.create_files("shop/.env")
    plan = PlanBuilder.build

    def copy_on(self: PlanBuilder, **options: bool) -> object:
        while (
            RULES not in a.names or (a.path / "shop").stat().st_ctime_ns <= self._context.began_ns
        ):
            a.write("rules", ".env\n")
            a.move("rules", RULES)
        if copies_times:
            os.utime(a.path / "shop", (1_600_000_000, 1_600_000_000))
        monkeypatch.setattr(PlanBuilder, "build", plan)
        return plan(self, **options)

    monkeypatch.setattr(PlanBuilder, "build", copy_on)
    monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 0.1)
    assert a.sync().uploaded == 2
    assert ignored_paths_on_server(a) == []


@pytest.mark.usefixtures("project")
def test_a_withheld_directory_stays_listed_when_the_server_gets_one_of_that_name(
    a: Person, b: Person
) -> None:
    a.write(RULES, ".env\n")
    a.create_files("shop/build/deep/theirs")
    a.sync()
    assert paths_and_reasons(b.sync().failures) == WITHHELD[1:]
    assert b.read("shop/build/deep/theirs") == "shop/build/deep/theirs"


@pytest.mark.usefixtures("project")
def test_withheld_files_stay_listed_when_their_directory_is_uploaded_again(
    a: Person, b: Person
) -> None:
    a.delete("shop")
    sync(a, b)
    b.create_files("shop/new")
    b.sync_scope(ScanScope("local", frozenset({"shop/new"}), remote=False))
    assert [
        one for one in paths_and_reasons(b.status().problems) if one[1] is ProblemReason.WITHHELD
    ] == WITHHELD


def wait_until_older_than(directory: Path, seconds: float) -> None:
    changed = max(path.stat().st_ctime for path in (directory, *directory.rglob("*")))
    time.sleep(max(0.0, changed + seconds - time.time()))


@pytest.mark.parametrize("is_moved", [True, False], ids=["moved", "copied with its times"])
async def test_a_new_directory_waits_only_if_it_was_not_moved_in_whole(
    a: Person, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_moved: bool
) -> None:
    album = tmp_path / "album"
    (album / "day 1").mkdir(parents=True)
    (album / "day 1/photo").write_text("photo")
    await a.sync_async()
    monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 1.0)
    wait_until_older_than(album, 1.1)
    async with a.opened() as folder:
        bring_in = shutil.move if is_moved else shutil.copytree
        bring_in(album, a.path / "album")
        began_ns = (a.path / "album").stat().st_ctime_ns
        pair = folder._open_pair
        pair.is_watching = True
        find_waits = growing_directories.GrowingDirectories.find_waits

        def right_afterwards(self, context, *arguments, **options):
            return find_waits(self, replace(context, began_ns=began_ns), *arguments, **options)

        monkeypatch.setattr(growing_directories.GrowingDirectories, "find_waits", right_afterwards)
        scope = ScanScope("local", frozenset({"album"}))
        stats = PassStats()
        remaining = await SyncPass(pair, scope, a.events.append, stats, UrgentChanges()).run()
    assert list(remaining.timed_waits) == ([] if is_moved else ["album"])
    assert stats.uploaded == (3 if is_moved else 0)
