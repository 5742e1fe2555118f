"""The mass-deletion guard: which deletions it holds, and how confirmations propagate."""

import asyncio
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.times import DAY_MS
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.guard.git_checkouts import parse_index
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import PassEnded, Problem, Side
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from aeorsync.errors import UnavailableError
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    Person,
    PersonFactory,
    are_equal,
    create_and_sync,
    has_event,
    idle,
    sync,
    sync_with_failure,
    watching_all,
)
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess
from tests.support.private.folders import PrivateFolderSetup

PHOTOS = [f"photos/{number}" for number in range(30)]
NOTES = [f"notes/{number}" for number in range(5)]
HOUR_MS = DAY_MS // 24


@pytest.fixture
def a(person: PersonFactory) -> Person:
    return person("a", Options())


@pytest.fixture
def b(person: PersonFactory) -> Person:
    return person("b", Options())


def held_counts(who: SyncedFolder) -> dict[Side, int]:
    with Ledger(who.ledger) as ledger:
        return holds.unreleased_counts(ledger)


def sync_expecting_hold(who: SyncedFolder) -> dict[Side, int]:
    """Run a pass that the guard stops, and return the number of held deletions per side."""
    with pytest.raises(MassDeletionError):
        who.sync()
    return held_counts(who)


def release(who: SyncedFolder, side: Side) -> None:
    with Ledger(who.ledger) as ledger:
        assert holds.release_deletions(ledger, side)


def delete_on_server(who: Person, path: str, **headers: str) -> None:
    who.root_request("DELETE", f"/files{who.remote}/{path}?recursive=true", headers=headers)


def has_problems(who: Person) -> bool:
    return bool([one for one in who.events if isinstance(one, PassEnded)][-1].outcome.problems)


def shell(who: Person, script: str) -> None:
    names = dict.fromkeys(("GIT_AUTHOR_NAME", "GIT_COMMITTER_NAME", "EMAIL"), "a")
    environment = {"PATH": "/usr/bin:/bin", "HOME": str(who.path.parent), **names}
    subprocess.run(["/bin/sh", "-ec", script], cwd=who.path, env=environment, check=True)


# Two sides


def test_each_side_is_held_reported_and_released_separately(a: Person) -> None:
    a.options = Options(max_delete=DeleteLimit.parse("2"))
    a.create_files(*PHOTOS, *NOTES)
    a.sync()
    a.delete("photos")
    delete_on_server(a, "notes")
    with pytest.raises(MassDeletionError) as stopped:
        a.sync()
    assert "30 of 35 files were deleted locally" in stopped.value.message
    assert_mentions(stopped.value.message, "5 of 35", "deleted on the server")
    assert (stopped.value.paths, "30 of" in stopped.value.question) == (set(NOTES), False)
    release(a, Side.LOCAL)
    assert (sync_expecting_hold(a), a.names) == ({Side.REMOTE: 30}, [])
    a.create_files(*PHOTOS)
    assert a.sync().deleted_remote == 0
    assert (a.all_contents, held_counts(a)) == (sorted(PHOTOS), {})


def test_a_restore_revokes_the_release_of_the_files_that_it_restored(a: Person) -> None:
    a.create_files(*PHOTOS)
    a.sync()
    a.root_request("POST", "/versions/snapshots", json={"name": a.remote[1:]})
    a.delete(*PHOTOS[:10])
    a.sync()
    a.delete(*PHOTOS[10:])
    assert sync_expecting_hold(a) == {Side.REMOTE: 20}
    release(a, Side.REMOTE)
    a.root_request("POST", f"/versions/restore{a.remote}", json={"snapshot": a.remote[1:]})
    assert sync_expecting_hold(a) == {Side.REMOTE: 20}


# Slow deletion


def let_an_hour_pass(*people: Person) -> None:
    for who in people:
        with Ledger(who.ledger) as ledger:
            ledger.write("UPDATE recent_additions SET born = max(0, born - ?)", [(HOUR_MS,)])
            text = "UPDATE recent_deletions SET deleted = deleted - ?1, born = max(0, born - ?1)"
            ledger.write(text, [(HOUR_MS,)])


def make_old(who: Person, *paths: str) -> None:
    who.create_files(*paths)
    for path in paths:
        os.utime(who.path / path, (1_600_000_000, 1_600_000_000))


def test_deleting_old_files_over_hours_is_held(a: Person) -> None:
    make_old(a, *PHOTOS)
    a.sync()
    for start in (0, 5, 10):
        a.delete(*PHOTOS[start : start + 5])
        a.sync()
        let_an_hour_pass(a)
    a.delete(PHOTOS[15])
    assert sync_expecting_hold(a) == {Side.REMOTE: 1}


def test_rotating_backups_are_not_held(a: Person, b: Person) -> None:
    create_and_sync(a, b, *PHOTOS[:15])
    for start in range(0, 15, 5):
        a.delete(*PHOTOS[start : start + 5])
        create_and_sync(a, b, *PHOTOS[start + 15 : start + 20])
        let_an_hour_pass(a, b)
    assert b.all_contents == PHOTOS[15:]


def test_emptying_an_inbox_over_hours_is_not_held(a: Person, b: Person) -> None:
    create_and_sync(a, b, "README")
    make_old(a, *PHOTOS)
    sync(a, b)
    for start in range(0, 30, 10):
        b.delete(*PHOTOS[start : start + 10])
        sync(b, a)
        let_an_hour_pass(a, b)
    assert a.all_contents == ["README"]


@pytest.mark.parametrize("renames_first", [False, True])
def test_deleting_file_by_file_while_adding_others_is_held(
    a: Person, *, renames_first: bool
) -> None:
    a.create_files(*PHOTOS)
    a.sync()

    def encrypt(path: str) -> None:
        if renames_first:
            a.move(path, f"{path}.work")
            a.sync()
        a.write(f"{path}.locked", f"encrypted {path}")
        a.delete(f"{path}.work" if renames_first else path)

    for path in PHOTOS[:15]:
        encrypt(path)
        a.sync()
    encrypt(PHOTOS[15])
    assert sync_expecting_hold(a) == {Side.REMOTE: 1}


def test_deletions_stop_counting_after_a_day(a: Person) -> None:
    make_old(a, *PHOTOS)
    a.sync()
    a.delete(*PHOTOS[:15])
    a.sync()
    with Ledger(a.ledger) as ledger:
        ledger.write("UPDATE recent_deletions SET deleted = deleted - ?, born = 0", [(DAY_MS,)])
    a.delete(*PHOTOS[15:20])
    assert a.sync().deleted_remote == 5


def test_a_limit_in_files_is_not_a_limit_per_day(a: Person) -> None:
    a.options = Options(max_delete=DeleteLimit.parse("3"))
    a.create_files(*PHOTOS)
    a.sync()
    for start in (0, 3, 6):
        a.delete(*PHOTOS[start : start + 3])
        assert a.sync().deleted_remote == 3


# Confirmations


@pytest.mark.parametrize("how", ["release", "terminal", "raised limit"])
def test_one_confirmation_is_enough_for_other_machines(a: Person, b: Person, how: str) -> None:
    create_and_sync(a, b, *PHOTOS, *NOTES)
    a.delete("photos")
    sync_expecting_hold(a)
    if how == "release":
        release(a, Side.REMOTE)
    a.sync(
        {
            "terminal": Options(confirmed_paths=frozenset(PHOTOS)),
            "raised limit": NO_DELETE_LIMIT,
        }.get(how)
    )
    b.sync()
    assert b.all_contents == NOTES


def test_a_confirmation_survives_an_interrupted_run(a: Person, b: Person) -> None:
    create_and_sync(a, b, *PHOTOS, *NOTES)
    a.delete("photos")
    a.options = Options(confirmed_paths=frozenset(PHOTOS))
    sync_with_failure(a, SyncCalls, "commit", UnavailableError("gone"))
    a.sync(Options())
    b.sync()
    assert b.all_contents == NOTES


def test_a_client_with_the_guard_disabled_confirms_no_deletions_for_others(
    b: Person, c: Person
) -> None:
    create_and_sync(c, b, *PHOTOS, *NOTES)
    c.delete("photos")
    c.sync()
    assert sync_expecting_hold(b) == {Side.LOCAL: 30}


def test_an_api_deletion_is_held_until_one_machine_releases_it(a: Person, b: Person) -> None:
    create_and_sync(a, b, *PHOTOS, *NOTES)
    delete_on_server(a, "photos")
    assert sync_expecting_hold(a) == sync_expecting_hold(b) == {Side.LOCAL: 30}
    release(a, Side.LOCAL)
    sync(a, b)
    assert a.all_contents == b.all_contents == NOTES


async def test_a_watcher_follows_a_later_confirmation_without_waiting_for_a_rescan(
    a: Person, b: Person
) -> None:
    await asyncio.to_thread(create_and_sync, a, b, *PHOTOS, *NOTES)
    await asyncio.to_thread(delete_on_server, a, "photos")
    async with watching_all(b):
        await idle(b)
        assert has_problems(b)
        await asyncio.to_thread(a.sync, Options(confirmed_paths=frozenset(PHOTOS)))
        await idle(b)
        assert not has_problems(b)
    assert b.all_contents == NOTES


async def test_a_watcher_reports_held_deletions_that_include_an_ignore_file(a, b) -> None:
    await asyncio.to_thread(create_and_sync, a, b, *PHOTOS, *NOTES, "photos/.aeorsyncignore")
    before = b.all_contents
    await asyncio.to_thread(delete_on_server, a, "photos")
    async with watching_all(b):
        await idle(b)
        assert has_problems(b)
    assert b.all_contents == before


async def test_a_watcher_follows_a_confirmation_of_some_files_and_holds_the_others(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.device.folder.watch.confirmations.POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr("aeorsync.device.folder.watch.confirmations.MAX_PATHS", 4)
    a.options = Options(exclude=("photos",))
    await asyncio.to_thread(b.create_files, *PHOTOS, *NOTES)
    await asyncio.to_thread(sync, b, a)
    await asyncio.to_thread(delete_on_server, a, "photos")
    await asyncio.to_thread(delete_on_server, a, "notes")
    async with watching_all(b):
        assert held_counts(b) == {Side.LOCAL: 35}
        await asyncio.to_thread(a.sync, replace(a.options, confirmed_paths=frozenset(NOTES)))
        await idle(b)
        assert not (b.path / "notes").exists()
    assert (b.all_contents, held_counts(b)) == (sorted(PHOTOS), {Side.LOCAL: 30})


async def test_a_watcher_ends_its_hold_when_another_machine_deletes_the_same_files(
    a: Person, b: Person
) -> None:
    await asyncio.to_thread(create_and_sync, a, b, *PHOTOS, *NOTES)
    b.delete("photos")
    async with watching_all(b):
        assert held_counts(b) == {Side.REMOTE: 30}
        await asyncio.to_thread(delete_on_server, a, "photos", **{"X-AeorSync-Confirmed": "true"})
        await idle(b)
        assert not has_problems(b)
        assert held_counts(b) == {}
    assert b.all_contents == NOTES


def test_a_key_that_may_not_delete_confirms_only_for_itself(a: Person, b: Person) -> None:
    create_and_sync(a, b, *PHOTOS, *NOTES)
    rules = [{"/**": "-r--l---"}]
    a.token = a.root_request("POST", "/auth/keys", json={"rules": rules}).json()["key"]
    delete_on_server(a, "photos")
    sync_expecting_hold(a)
    release(a, Side.LOCAL)
    a.sync()
    assert (a.all_contents, sync_expecting_hold(b)) == (NOTES, {Side.LOCAL: 30})


def test_a_confirmation_covers_no_other_file_and_no_later_deletion(a: Person, b: Person) -> None:
    create_and_sync(a, b, *PHOTOS, *NOTES)
    a.delete(*PHOTOS[::3])
    a.sync(Options(confirmed_paths=frozenset(PHOTOS[::3])))
    a.write(PHOTOS[0], "another one")
    a.sync()
    delete_on_server(a, "photos")
    assert sync_expecting_hold(b) == {Side.LOCAL: 21}


@pytest.mark.parametrize("limit", ["0", "20", "49%"])
def test_a_strict_limit_also_holds_confirmed_deletions(a: Person, b: Person, limit: str) -> None:
    b.options = Options(max_delete=DeleteLimit.parse(limit))
    create_and_sync(a, b, *PHOTOS, *NOTES)
    delete_on_server(a, "photos", **{"X-AeorSync-Confirmed": "true"})
    assert (a.sync().deleted_local, sync_expecting_hold(b)) == (31, {Side.LOCAL: 30})


def test_the_deletions_of_a_restore_are_not_held(a: Person) -> None:
    a.create_files(*NOTES)
    a.sync()
    a.root_request("POST", "/versions/snapshots", json={"name": a.remote[1:]})
    a.create_files(*PHOTOS)
    a.sync()
    a.root_request("POST", f"/versions/restore{a.remote}", json={"snapshot": a.remote[1:]})
    a.sync()
    assert a.all_contents == NOTES


@pytest.mark.parametrize("confirming", [Side.REMOTE, Side.LOCAL])
def test_a_deletion_confirmation_is_synced_in_a_private_folder(
    node: NodeProcess, tmp_path: Path, confirming: Side
) -> None:
    diary = PrivateFolderSetup(node, f"/{tmp_path.name}-{confirming.value}", tmp_path)
    one, two, three = diary.add_device(), diary.add_device(), diary.add_device()
    two.options = three.options = Options()
    for path in (*PHOTOS, *NOTES):
        one.write(path, path)
    sync(one, two, three)
    shutil.rmtree((two if confirming is Side.REMOTE else one).path / "photos")
    one.sync()
    assert sync_expecting_hold(two) == {confirming: 30}
    release(two, confirming)
    sync(two, three)
    assert three.names == ["notes", *NOTES]


# Everyday work

COMMITS = (
    "git init -qb main; for i in $(seq 20); do echo $i >f; git add f; git commit -qm $i; done"
)


def test_git_gc_is_no_mass_deletion(a: Person, b: Person) -> None:
    shell(a, f"{COMMITS}; for i in $(seq 60); do git tag v$i; done")
    sync(a, b)
    shell(a, "git gc -q")
    sync(a, b)
    assert are_equal(a, b)


@pytest.mark.parametrize("path", [".git", ".git/objects", ".git/objects/??"])
def test_deleting_a_git_repository_or_its_objects_is_held(a: Person, path: str) -> None:
    shell(a, f"git init -qb main; echo >g; git add g; git commit -qm g; git gc -q; {COMMITS}")
    a.sync()
    shell(a, f"rm -rf {path}")
    assert sync_expecting_hold(a)[Side.REMOTE] >= 60


def make_branches(who: Person) -> None:
    shell(who, "git init -qb empty; git commit -q --allow-empty -m 0; git checkout -qb main")
    who.create_files(*(f"src/{number}" for number in range(80)))
    shell(who, "git add .; git commit -qm 1; git gc -q")


def test_git_checkout_of_another_branch_is_no_mass_deletion(a: Person, b: Person) -> None:
    make_branches(a)
    sync(a, b)
    for branch in ("empty", "main", "empty"):
        shell(a, f"git checkout -q {branch}")
        sync(a, b)
        assert are_equal(a, b)


@pytest.mark.parametrize(
    "script",
    [
        "rm -r src; echo >new; git add new",
        "rm -rf src .git; git init -q; echo >new; git add new",
        "rm -r src; git update-index --split-index",
    ],
)
def test_deleting_a_working_tree_is_held_although_the_index_changes(
    a: Person, script: str
) -> None:
    make_branches(a)
    a.sync()
    shell(a, script)
    assert sync_expecting_hold(a)[Side.REMOTE] >= 80


def test_a_hard_reset_of_files_that_were_never_committed_is_held(a: Person) -> None:
    shell(a, "git init -qb main; git commit -q --allow-empty -m 0")
    for number in range(80):
        a.write(f"src/{number}", f"text {number % 2}")
    shell(a, "git add .")
    a.sync()
    shell(a, "git reset -q --hard")
    assert sync_expecting_hold(a) == {Side.REMOTE: 80}


def test_a_damaged_git_index_lists_nothing(a: Person) -> None:
    make_branches(a)
    index = (a.path / ".git/index").read_bytes()
    assert parse_index(index) == {f"src/{number}" for number in range(80)}
    assert {parse_index(index[:size]) for size in (0, 11, 100, len(index) - 1)} == {None}


@pytest.mark.parametrize("cache", ["node_modules", "target"])
def test_deleting_a_build_cache_is_not_held_but_its_project_is(a: Person, cache: str) -> None:
    built = [f"{cache}/{number}" for number in range(90)] + ["target/CACHEDIR.TAG"]
    a.create_files(*PHOTOS, *built)
    a.sync()
    a.delete(cache)
    a.sync()
    a.create_files(*built)
    a.sync()
    a.delete(cache, "photos")
    assert sync_expecting_hold(a) == {Side.REMOTE: 30}


def test_a_directory_whose_cache_tag_was_removed_is_protected(a: Person) -> None:
    a.create_files(*PHOTOS, "photos/CACHEDIR.TAG")
    a.sync()
    a.delete("photos/CACHEDIR.TAG")
    a.sync()
    with Ledger(a.ledger) as ledger:  # a tombstone begins with its day
        text = "UPDATE notes SET value = substr(value, 2) WHERE name LIKE ?"
        ledger.write(text, [("%CACHEDIR.TAG",)])
    a.delete("photos")
    assert sync_expecting_hold(a) == {Side.REMOTE: 30}


def test_a_cache_whose_tag_was_deleted_first_is_not_held(a: Person) -> None:
    a.create_files(*PHOTOS, "photos/CACHEDIR.TAG")
    a.sync()
    for path in ("photos/CACHEDIR.TAG", "photos"):
        a.delete(path)
        a.sync()
    assert held_counts(a) == {}


def test_short_lived_files_do_not_add_up(a: Person, b: Person) -> None:
    create_and_sync(a, b, *PHOTOS[:12])
    for build in range(4):
        names = [f"build/{build}-{number}.tmp" for number in range(11)]
        create_and_sync(a, b, *names)
        a.delete(*names)
        sync(a, b)
    assert b.all_contents == sorted(PHOTOS[:12])


def test_a_rename_whose_new_half_was_synced_first_is_no_mass_deletion(a: Person) -> None:
    a.options = Options(max_delete=DeleteLimit.parse("5"))
    a.create_files(*PHOTOS)
    a.sync()
    for old, new in (("photos", "one"), ("one", "two")):
        a.move(old, new)
        a.sync_scope(ScanScope(paths=frozenset({new})))
        a.sync()
    assert {path.partition("/")[0] for path in a.names} == {"two"}


# The end of a hold


@pytest.mark.parametrize("back", ["here", "on the server", "under another name"])
async def test_a_hold_ends_when_the_files_are_back(a: Person, back: str) -> None:
    a.create_files(*PHOTOS, *NOTES)
    await a.sync_async()
    outside = a.path.parent / "outside"
    if back == "on the server":
        await asyncio.to_thread(delete_on_server, a, "photos")
    else:
        (a.path / "photos").rename(outside)
    async with watching_all(a):
        await idle(a)
        assert has_problems(a)
        if back == "on the server":
            body = {"path": f"{a.remote}/photos", "recursive": True}
            await asyncio.to_thread(a.root_request, "POST", "/files/restore", json=body)
        else:
            outside.rename(a.path / ("photos" if back == "here" else "pictures"))
        await idle(a)
        assert not has_problems(a)
        assert not a.status().problems
    assert (held_counts(a), (await a.sync_async()).changes, len(a.all_contents)) == ({}, 0, 35)


@pytest.mark.parametrize("directory", ["", "notes/"])
@pytest.mark.parametrize("is_released", [False, True])
def test_an_arriving_ignore_file_neither_ends_a_hold_nor_blocks_its_end(
    a: Person, b: Person, directory: str, *, is_released: bool
) -> None:
    create_and_sync(a, b, *PHOTOS, *NOTES)
    a.delete("photos")
    sync_expecting_hold(a)
    b.write(f"{directory}.aeorsyncignore", "*.tmp")
    b.delete(PHOTOS[0])
    b.sync()
    if is_released:
        assert not a.sync(NO_DELETE_LIMIT).problems
        assert held_counts(a) == {}
    else:
        assert sync_expecting_hold(a) == {Side.REMOTE: 29}


def test_a_limit_applies_to_all_passes_of_a_run_together(a: Person, b: Person) -> None:
    a.options = Options(max_delete=DeleteLimit.parse("1"))
    create_and_sync(a, b, *PHOTOS, *NOTES)
    b.write("photos/.aeorsyncignore", "*.tmp")  # its directory waits for a second pass
    b.delete(PHOTOS[0], NOTES[0])
    b.sync()
    assert sync_expecting_hold(a) == {Side.LOCAL: 1}
    assert (a.path / PHOTOS[0]).exists()
    release(a, Side.LOCAL)
    assert a.sync().deleted_local == 1


def test_the_rest_stays_held_while_files_are_put_back(a: Person) -> None:
    a.create_files(*PHOTOS)
    a.sync()
    a.delete("photos")
    sync_expecting_hold(a)
    for back, reason in ((5, "over the limit of 50%"), (25, "An earlier hold")):
        a.create_files(*PHOTOS[:back])
        with pytest.raises(MassDeletionError, match=f"{30 - back} of 30 files.*{reason}"):
            a.sync()
    assert held_counts(a) == {Side.REMOTE: 5}


def test_a_few_deletions_do_not_stay_held_once_the_rest_is_confirmed(a: Person, b: Person) -> None:
    create_and_sync(a, b, *PHOTOS, *NOTES)
    delete_on_server(a, "notes")
    a.sync()
    delete_on_server(a, "photos")
    assert (sync_expecting_hold(a), sync_expecting_hold(b)) == ({Side.LOCAL: 30}, {Side.LOCAL: 35})
    release(a, Side.LOCAL)
    sync(a, b)
    assert b.names == []


def test_a_few_deletions_do_not_stay_held_once_the_rest_turns_out_renamed(a: Person) -> None:
    a.create_files(*PHOTOS, *NOTES)
    a.sync()
    a.delete("notes")
    a.move("photos", "../outside")
    sync_expecting_hold(a)
    a.move("../outside", "pictures")
    a.sync()
    assert held_counts(a) == {}


async def test_a_watcher_runs_a_full_scan_before_it_reports_a_hold(a: Person) -> None:
    a.create_files(*PHOTOS)
    async with a.opened() as folder:
        await folder.run_once()
        folder._open_pair.is_watching = True
        a.move("photos", "pictures")  # the event for the new name comes later
        await folder._run_until_done(ScanScope(paths=frozenset({"photos"})), a.events.append)
    assert not has_event(a, Problem)
    assert (held_counts(a), (await a.sync_async()).changes) == ({}, 0)
