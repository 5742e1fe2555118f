"""A sync with very many additions plans a few at a time, and has the same result as a whole plan.

Here a slice has `SLICE` paths. ``TEST_SLICES=2`` runs all other folder tests in slices too.
"""

import asyncio
import os
import shutil
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder import sync_pass
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger import backlog
from aeorsync.device.folder.model.events import (
    Deleted,
    Moved,
    PassStarted,
    Phase,
    Progress,
    Side,
    Uploaded,
    Waiting,
)
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.plan import growing_directories
from aeorsync.device.folder.plan.planner import Planner
from tests.folder.scenarios import (
    Person,
    are_equal,
    create_public_link,
    deny,
    idle,
    suspended_paths,
    sync,
    watching,
    watching_all,
)
from tests.support.folders import slices
from tests.support.folders.synced_folders import delete_leftovers
from tests.support.seeded import seeded_bytes
from tests.support.timing.loops import until

SLICE = 5
PHOTOS = [f"{year}/{month}/{day}.jpg" for year in "ab" for month in "123" for day in range(10)]
LONG_AGO = 1_500_000_000


@pytest.fixture(autouse=True)
def _small_slices(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 0.0)
    with slices.of_size(SLICE):
        yield


@pytest.fixture
def plan_sizes(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of paths in each plan."""
    sizes, finish = [], Planner.finish

    def record(*arguments):
        plan = finish(*arguments)
        sizes.append(len(plan.paths()) + len(plan.state_updates))
        return plan

    monkeypatch.setattr(Planner, "finish", record)
    return sizes


def before_commit(number: int, action: Callable[[], None]):
    """Return a patch that runs an action before the commit with this number."""
    commit, count = SyncCalls.commit, iter(range(1, 10_000))

    async def act_and_commit(*arguments, **options):
        if next(count) == number:
            action()
        return await commit(*arguments, **options)

    return patch.object(SyncCalls, "commit", act_and_commit)


def kill() -> None:
    raise KeyboardInterrupt


def test_a_first_sync_never_plans_much_more_than_a_slice(
    a: Person, b: Person, plan_sizes: list[int]
) -> None:
    a.create_files(*PHOTOS)
    assert a.sync().uploaded == b.sync().downloaded == 60 + 8
    assert b.texts == {path: path for path in PHOTOS}
    assert max(plan_sizes) <= 2 * SLICE
    assert a.sync().changes == b.sync().changes == 0


def test_a_folder_within_the_limit_is_planned_whole(a: Person, plan_sizes: list[int]) -> None:
    a.create_files(*PHOTOS)
    with patch.object(backlog, "MAX_PLANNED_PATHS", 68):
        a.sync()
    assert plan_sizes[0] == 68


def test_long_chunk_lists_are_sliced_like_many_files(
    a: Person, b: Person, plan_sizes: list[int]
) -> None:
    a.create_files(*PHOTOS)
    a.sync()
    plan_sizes.clear()
    with patch.multiple(backlog, MAX_PLANNED_PATHS=1000, MAX_PLANNED_BYTES=1000):
        b.sync()
    assert are_equal(a, b)
    assert max(plan_sizes) <= 2 * SLICE


@pytest.mark.parametrize("copy", [shutil.copy2, shutil.copyfile], ids=["same-dates", "new-dates"])
def test_a_laptop_that_has_the_files_compares_a_few_at_a_time_and_transfers_none(
    a: Person, b: Person, plan_sizes: list[int], copy: Callable[[str, str], object]
) -> None:
    a.create_files(*PHOTOS)
    a.sync()
    shutil.copytree(a.path, b.path, copy_function=copy, dirs_exist_ok=True)
    outcome = b.sync()
    assert (outcome.uploaded, outcome.bytes_sent, outcome.bytes_received) == (0, 0, 0)
    assert are_equal(a, b)
    assert max(plan_sizes) <= 2 * SLICE
    assert a.sync().changes == b.sync().changes == 0


def test_an_old_copy_learns_of_deletions_and_edits_and_keeps_its_own_work(
    a: Person, b: Person, plan_sizes: list[int]
) -> None:
    a.create_files(*PHOTOS)
    a.sync()
    shutil.copytree(a.path, b.path, dirs_exist_ok=True)
    a.delete("a/1/1.jpg")
    a.write("a/2/2.jpg", "edited by a")
    a.write("b/3/3.jpg", "one side")
    b.write("b/3/3.jpg", "the other")
    b.write("b/new.jpg", "only on b")
    a.sync()
    b.sync(Options())
    a.sync()
    assert delete_leftovers(b).paths == ["a/1/1.jpg"]
    expected = {*PHOTOS, "edited by a", "one side", "the other", "only on b"}
    expected -= {"a/1/1.jpg", "a/2/2.jpg", "b/3/3.jpg"}
    assert a.all_contents == b.all_contents == sorted(expected)
    assert max(plan_sizes) <= 2 * SLICE


@pytest.mark.parametrize("paths", [SLICE, None], ids=["in-slices", "whole"])
def test_a_directory_that_is_renamed_during_its_upload_is_moved_and_not_deleted(
    a: Person, b: Person, paths: int | None
) -> None:
    a.create_files(*PHOTOS)
    few_per_commit = patch("aeorsync.device.folder.upload.push.MAX_CHANGES_PER_COMMIT", SLICE)
    with slices.of_size(paths), few_per_commit, before_commit(3, lambda: a.move("a", "renamed")):
        outcome = a.sync()
    assert outcome.problems == ()
    assert [event for event in a.events if isinstance(event, Moved | Deleted)] == [
        Moved("a", "renamed", Side.REMOTE)
    ]
    b.sync()
    assert b.all_contents == sorted(PHOTOS)
    assert are_equal(a, b)


def move_denied_file_onto_waiting_upload(a: Person, b: Person, target: str) -> None:
    a.create_files("secret")
    a.sync()
    deny(b, "secret")
    a.create_files(*PHOTOS, target)
    few_per_commit = patch("aeorsync.device.folder.upload.push.MAX_CHANGES_PER_COMMIT", SLICE)
    with few_per_commit, before_commit(2, lambda: a.move("secret", target)):
        a.sync()
    sync(a, b)


@pytest.mark.parametrize("paths", [SLICE, None], ids=["in-slices", "whole"])
def test_a_denial_follows_a_file_that_is_moved_onto_one_that_waits_for_its_upload(
    a: Person, b: Person, paths: int | None
) -> None:
    with slices.of_size(paths):
        move_denied_file_onto_waiting_upload(a, b, "c/last.jpg")
    assert (suspended_paths(a), b.all_contents) == ([], PHOTOS)


def test_a_denied_file_that_is_moved_among_the_new_files_of_a_later_slice_suspends_its_reader(
    a: Person, b: Person
) -> None:
    """The moved file could be the backup that an editor has left of one of those files."""
    move_denied_file_onto_waiting_upload(a, b, PHOTOS[-1])
    assert (suspended_paths(a), b.all_contents) == ([f"{a.remote}/secret"], [])


def test_a_rename_among_many_additions_is_no_mass_deletion(a: Person, b: Person) -> None:
    old = [f"old/{number}" for number in range(30)]
    a.create_files(*old)
    sync(a, b)
    a.create_files(*PHOTOS)
    for path in old:
        a.move(path, path.replace("old/", "b/moved "))
    a.sync(Options())
    assert b.sync(Options()).moved == 30
    assert are_equal(a, b)


def test_a_link_follows_an_empty_directory_whose_name_many_new_files_have_taken(a: Person) -> None:
    (a.path / "a").mkdir()
    a.sync()
    visit = create_public_link(a, "a")
    a.move("a", "z")
    a.create_files(*PHOTOS, "z/shared")
    a.sync()
    assert (visit("1/1.jpg"), visit("shared")) == (None, "z/shared")


def test_many_new_files_do_not_join_a_shared_directory_of_the_same_name(
    a: Person, b: Person
) -> None:
    a.create_files("list")
    sync(a, b)
    a.create_files(*(f"trip/map {number}" for number in range(2 * SLICE)))
    a.sync()
    visit = create_public_link(a, "trip")
    diary = [f"diary {number}" for number in range(2 * SLICE)]
    b.create_files(*(f"trip/{name}" for name in diary))
    sync(b, b)
    assert visit("map 0") == "trip/map 0"
    assert [name for name in diary if visit(name)] == []


def test_the_files_of_a_first_sync_stay_protected_by_the_guard(a: Person) -> None:
    a.create_files(*PHOTOS)
    for path in PHOTOS:
        os.utime(a.path / path, (LONG_AGO, LONG_AGO))
    a.sync(Options())
    a.delete(*PHOTOS[:25])
    a.sync(Options())
    a.delete(*PHOTOS[25:40])
    # The deletions of young files would no longer count.
    with (
        patch("aeorsync.device.folder.guard.deletion_guard._YOUNG_DELETION_WINDOW_MS", 0),
        pytest.raises(MassDeletionError),
    ):
        a.sync(Options())


def test_many_files_stay_withheld_when_someone_else_removes_their_rule(
    a: Person, b: Person
) -> None:
    a.write(".aeorsyncignore", "b/\n")
    sync(a, b)
    b.create_files(*PHOTOS)
    a.write(".aeorsyncignore", "# nothing\n")
    sync(a, b, b, a)
    assert sorted(a.texts) == [".aeorsyncignore", *PHOTOS[:30]]
    b.move("b", "renamed")
    sync(b, b, a)
    assert sorted(a.texts) == [".aeorsyncignore", *PHOTOS[:30]]


def test_a_refused_upload_does_not_stop_the_slices_of_a_first_download(
    a: Person, b: Person
) -> None:
    a.create_files(*PHOTOS)
    a.sync()
    b.token = a.root_request("POST", "/auth/keys", json={"rules": [{"**": "-r--l---"}]}).json()[
        "key"
    ]
    b.write("stray", "stray")
    assert [problem.path for problem in b.sync().problems] == ["stray"]
    assert sorted(b.texts) == [*PHOTOS, "stray"]


def test_a_killed_first_sync_does_not_count_as_complete_and_resumes(a: Person, b: Person) -> None:
    a.create_files(*PHOTOS)
    with before_commit(4, kill), pytest.raises(KeyboardInterrupt):
        a.sync()
    assert a.status().last_pass == 0
    assert 0 < a.sync().uploaded < 68
    assert a.status().last_pass > 0
    b.sync()
    assert are_equal(a, b)


def test_the_backlog_of_a_killed_client_is_deleted_by_the_next_run(a: Person) -> None:
    leftover = Path(f"{a.ledger}-backlog")
    leftover.write_text("paths")
    a.sync()
    assert not leftover.exists()


def test_progress_covers_all_slices(a: Person, b: Person) -> None:
    a.create_files(*PHOTOS)
    sync(a, b)
    progress = [one for one in b.events if isinstance(one, Progress) and one.phase is Phase.PULL]
    assert {one.files_total for one in progress} == {68}
    done = [one.files_done for one in progress]
    assert done == sorted(done)
    assert done[-1] == 68


def test_a_large_plan_reports_its_total_before_its_first_transfer(a: Person, b: Person) -> None:
    a.create_files(*map(str, range(100)))
    with slices.of_size(None):
        sync(a, b)
    for person, phase in ((a, Phase.PUSH), (b, Phase.PULL)):
        events = [one for one in person.events if isinstance(one, Progress) and one.phase is phase]
        assert (events[0].files_done, events[0].files_total) == (0, 100)


async def test_a_watcher_shows_the_upload_from_the_start_of_each_slice(a: Person) -> None:
    a.create_files(*PHOTOS)
    async with watching_all(a):
        await idle(a)
    uploads = [at for at, event in enumerate(a.events) if isinstance(event, Uploaded)]
    events = a.events[uploads[0] : uploads[-1]]
    firsts = [after for event, after in pairwise(events) if isinstance(event, PassStarted)]
    assert len(firsts) > 10
    assert all(isinstance(event, Progress) for event in firsts)
    assert {event.phase for event in events if isinstance(event, Progress)} == {Phase.PUSH}


async def test_a_watcher_counts_each_download_that_is_left_once(a: Person, b: Person) -> None:
    a.create_files(*PHOTOS)
    await asyncio.to_thread(a.sync)
    async with watching_all(b):
        await idle(b)
    counts = [event for event in b.events if isinstance(event, Waiting) and event.downloads]
    assert max(event.paths for event in counts) == 68
    assert all(event.paths == event.downloads for event in counts)


async def test_the_rest_is_still_counted_when_a_slice_asks_for_a_full_pass(a: Person) -> None:
    a.create_files(*PHOTOS)
    run_stages, slice_numbers = sync_pass.SyncPass._run_stages, iter(range(10_000))

    async def abandon_first_slice(self) -> bool:
        is_first = bool(self._scan_scope.additions) and next(slice_numbers) == 0
        return is_first or await run_stages(self)

    with patch.object(sync_pass.SyncPass, "_run_stages", abandon_first_slice):
        async with watching_all(a):
            await until(lambda: sum(isinstance(event, Uploaded) for event in a.events) == 68)
            await idle(a)
    full = [at for at, one in enumerate(a.events) if isinstance(one, PassStarted) and one.is_full]
    counts = [event.paths for event in a.events[: full[1]] if isinstance(event, Waiting)]
    assert counts[-1] >= 30


def test_small_files_arrive_before_large_ones(a: Person) -> None:
    a.create_files(*PHOTOS)
    for number in range(SLICE):
        a.write(f"a/1/film {number}", seeded_bytes(2 << 20))
    a.sync()
    paths = [event.path for event in a.events if isinstance(event, Uploaded)]
    assert all("film" in path for path in paths[-SLICE:])


async def test_a_watcher_reports_no_idle_moment_before_its_last_slice(a: Person) -> None:
    a.create_files(*PHOTOS)
    async with watching_all(a):
        await idle(a)
        events = [event for event in a.events if isinstance(event, Uploaded | Waiting)]
        last_upload = max(at for at, event in enumerate(events) if isinstance(event, Uploaded))
        assert all(event.paths for event in events[:last_upload] if isinstance(event, Waiting))
        assert sum(isinstance(event, Uploaded) for event in events) == 68
        assert a.status().last_pass > 0


async def test_a_save_passes_the_backlog(a: Person, monkeypatch: pytest.MonkeyPatch) -> None:
    a.create_files(*PHOTOS)
    run = sync_pass.SyncPass.run

    async def save_during_first_slice(self):
        if self._scan_scope.additions and not (a.path / "z.txt").exists():
            a.write("z.txt", "saved")
            await until(lambda: self._context.urgent_changes.is_set)
        return await run(self)

    monkeypatch.setattr(sync_pass.SyncPass, "run", save_during_first_slice)
    async with watching(a):
        await until(lambda: sum(isinstance(event, Uploaded) for event in a.events) == 69)
    paths = [event.path for event in a.events if isinstance(event, Uploaded)]
    assert paths.index("z.txt") < 3 * SLICE


async def test_a_file_that_is_moved_into_a_waiting_directory_and_saved_suspends_its_reader(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret, moved = "old s.txt", "b/3/s.txt"
    a.create_files(secret)
    await asyncio.to_thread(a.sync)
    deny(b, secret)
    a.create_files(*PHOTOS)
    run = sync_pass.SyncPass.run

    async def move_during_first_slice(self):
        if self._scan_scope.additions and (a.path / secret).exists():
            monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 1.0)
            a.move(secret, moved)
            a.write("b/3/t.tmp", "saved")
            a.move("b/3/t.tmp", moved)
            await until(lambda: self._context.urgent_changes.is_set)
        return await run(self)

    monkeypatch.setattr(sync_pass.SyncPass, "run", move_during_first_slice)
    async with watching(a):
        await until(
            lambda: {*PHOTOS, moved} <= {e.path for e in a.events if isinstance(e, Uploaded)}
        )
    await asyncio.to_thread(b.sync)
    assert b.names == []
