"""A git repository that two machines sync, with alternating commits and git open on both."""

import asyncio
import os
import shutil
from pathlib import Path

import pytest

from aeorsync.device.folder.model.events import Noted
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.plan import growing_directories
from tests.folder.scenarios import (
    PULL,
    Person,
    PersonFactory,
    create_and_sync,
    idle,
    sync,
    watching_all,
)
from tests.support.folders.git import commit, commit_subjects, git
from tests.support.folders.synced_folders import tree


def init_repository(who: Person) -> None:
    git(who.path, "init -q --template= -b main")
    commit(who, "one")


def refresh_git_index(who: Person) -> None:
    """Run ``git status`` so that git rewrites its index, as editors often do."""
    os.utime(who.path / "one")
    git(who.path, "status")


def branches(place: Path) -> list[str]:
    return git(place, "branch --format=%(refname:short)").split()


def is_intact(who: Person, *names: str) -> bool:
    git(who.path, "fsck --strict")
    return git(who.path, "status --porcelain") == "" and commit_subjects(who.path) == list(names)


def sync_without_conflicts(*people: Person) -> None:
    for who in people:
        assert who.sync().conflicts == 0


@pytest.fixture
def a(person: PersonFactory) -> Person:
    """A user whose repository has been uploaded to the server."""
    a = person("a")
    init_repository(a)
    a.sync()
    return a


@pytest.fixture
def b(a: Person, person: PersonFactory) -> Person:
    """A user who has downloaded the repository of ``a``."""
    b = person("b", a.options)
    b.sync()
    return b


@pytest.mark.parametrize("packs", [False, True])
async def test_a_watched_repository_is_intact_as_soon_as_a_commit_or_git_gc_has_arrived(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, *, packs: bool
) -> None:
    # The objects and the first pack are in new directories, unlike the references.
    monkeypatch.setattr(growing_directories, "QUIET_PERIOD_S", 600.0)
    async with watching_all(a):
        await asyncio.to_thread(commit, a, "two")
        if packs:
            await asyncio.to_thread(git, a.path, "gc -q")
        await idle(a)
    await b.sync_async()
    assert is_intact(b, "two", "one")


@pytest.mark.parametrize("is_first", [True, False])
def test_git_open_on_two_machines_makes_no_conflicts_and_loses_no_commit(
    a: Person, b: Person, *, is_first: bool
) -> None:
    commit(a, "two")
    refresh_git_index(b)
    sync_without_conflicts(*((a, b, a) if is_first else (b, a, b)))
    assert is_intact(a, "two", "one")
    assert is_intact(b, "two", "one")
    commit(b, "three")  # then the other machine commits
    sync_without_conflicts(b, a)
    assert is_intact(a, "three", "two", "one")
    assert not a.copies + b.copies


def test_concurrent_commits_conflict_only_in_the_branch_ref(a: Person, b: Person) -> None:
    commit(a, "two")
    commit(b, "three")
    tips = {git(who.path, "rev-parse HEAD") for who in (a, b)}
    sync(a, b, a)
    for who in (a, b):
        (copy,) = who.copies
        assert copy.startswith(".git/refs/heads/main (conflict")
        assert {who.read(copy), who.read(".git/refs/heads/main")} == tips


def test_a_pull_only_folder_gets_no_conflict_copy_of_the_git_index(person: PersonFactory) -> None:
    a, b = person("a"), person("b", PULL)
    create_and_sync(a, b, ".git/index")
    a.write(".git/index", "2")
    b.write(".git/index", "3")
    sync(a, b)
    assert b.all_contents in (["2"], ["3"])


def test_git_open_in_a_submodule_makes_no_conflict(
    a: Person, c: Person, person: PersonFactory
) -> None:
    init_repository(c)
    git(a.path, "-c protocol.file.allow=always submodule --quiet add", c.path, "libs/ours")
    sync(a, b := person("b"))
    a.write("libs/ours/one", "2 by a")
    git(a.path / "libs/ours", "commit -qam two")
    os.utime(b.path / "libs/ours/one")
    git(b.path / "libs/ours", "status")
    sync_without_conflicts(a, b, a)
    assert (
        commit_subjects(a.path / "libs/ours")
        == commit_subjects(b.path / "libs/ours")
        == ["two", "one"]
    )


def test_a_submodule_branch_is_never_treated_as_git_bookkeeping(person: PersonFactory) -> None:
    a, b = person("a"), person("b")
    for who, tip in ((a, "1"), (b, "2")):
        who.write(".git/modules/app/logs/viewer/refs/heads/index", tip)
    assert (a.sync().conflicts, b.sync().conflicts) == (0, 1)


def test_git_fetch_and_gc_on_two_machines_cause_no_conflict(
    a: Person, b: Person, c: Person
) -> None:
    init_repository(c)
    for who in (a, b):
        commit(c, who.path.parent.name)
        git(who.path, "gc -q")
        git(who.path, "fetch -q", c.path, "main:refs/remotes/origin/main")
        git(who.path, "repack -q")
    sync_without_conflicts(a, b, a)
    for who in (a, b):
        git(who.path, "gc -q")


def test_stashes_made_on_two_machines_all_stay_listed(a: Person, b: Person) -> None:
    stashed = []
    for who in (a, a, b, b):
        who.write("one", f"work {len(stashed)}")
        git(who.path, "stash -q")
        stashed.append(git(who.path, "rev-parse stash").strip())
    sync(a, b, a)
    for who in (a, b):
        lists = "".join(path.read_text() for path in who.path.glob(".git/logs/refs/stash*"))
        assert all(one in lists for one in stashed)


@pytest.mark.parametrize("is_first", [True, False])
def test_git_gc_on_an_outdated_machine_rewinds_no_branch(
    a: Person, b: Person, *, is_first: bool
) -> None:
    git(a.path, "tag packed")
    git(a.path, "gc -q")
    sync(a, b)
    commit(a, "two")
    git(a.path, "gc -q")
    git(b.path, "branch other")
    git(b.path, "gc -q")
    refresh_git_index(b)
    sync_without_conflicts(*((a, b, a) if is_first else (b, a, b)))
    for who in (a, b):
        assert is_intact(who, "two", "one")
        assert branches(who.path) == ["main", "other"]


# A copy that was never synced
@pytest.fixture
def copy(a: Person, person: PersonFactory) -> Person:
    """An unsynced copy of the repository of ``a``. The server keeps no old versions."""
    a.root_request("PUT", "/sync/policies", json={"path": a.remote, "keep_versions": "0"})
    copy = person("copy")
    shutil.copytree(a.path, copy.path, dirs_exist_ok=True)
    return copy


@pytest.mark.parametrize("packed", ["nowhere", "here", "there", "both"])
@pytest.mark.parametrize("the_copy", ["is old", "is ahead"])
def test_the_branch_that_is_ahead_wins_regardless_of_timestamps(
    a: Person, copy: Person, the_copy: str, packed: str
) -> None:
    ahead, behind = (a, copy) if the_copy == "is old" else (copy, a)
    commit(ahead, "two")
    if packed in {"there", "both"}:
        git(a.path, "gc -q" if a is ahead else "pack-refs --all")
    if packed in {"here", "both"}:
        git(copy.path, "pack-refs --all")
    for path in (behind.path / ".git").rglob("*"):
        os.utime(path)
    sync_without_conflicts(a, copy, a)
    for who in (a, copy):
        assert is_intact(who, "two", "one")
        assert branches(who.path) == ["main"]


def test_an_old_copy_does_not_bring_back_a_finished_git_merge(a: Person, copy: Person) -> None:
    copy.write(".git/MERGE_HEAD", git(a.path, "rev-parse HEAD"))
    commit(a, "two")
    sync(a, copy, a)
    assert ".git/MERGE_HEAD" not in a.names + copy.names


@pytest.mark.parametrize("is_packed", [True, False])
def test_commits_that_only_an_old_copy_has_stay_on_branches(
    a: Person, copy: Person, *, is_packed: bool
) -> None:
    commit(a, "two")
    git(a.path, "gc -q")
    a.sync()
    git(copy.path, "branch only/here")
    commit(copy, "three")
    rescued = f"main-rescued-{git(copy.path, 'rev-parse HEAD')[:7]}"
    if is_packed:
        git(copy.path, "pack-refs --all")
    before = tree(copy.path)
    copy.sync(Options(dry_run=True))
    assert tree(copy.path) == before
    assert not copy.ledger.exists()
    sync(copy, a)
    assert any(isinstance(one, Noted) and rescued in one.message for one in copy.events)
    for who in (a, copy):
        assert branches(who.path) == ["main", rescued, "only/here"]
        assert commit_subjects(who.path) == ["two", "one"]
        assert commit_subjects(who.path, rescued) == ["three", "one"]
        assert not who.copies


def test_an_old_copy_of_a_bare_repository_rewinds_no_branch(
    c: Person, person: PersonFactory
) -> None:
    a, copy = person("a"), person("copy")
    init_repository(c)
    git(a.path, "init -q --template= --bare -b main ours")
    git(c.path, "push -q", a.path / "ours", "main")
    a.sync()
    shutil.copytree(a.path, copy.path, dirs_exist_ok=True)
    commit(c, "two")
    git(c.path, "push -q", a.path / "ours", "main")
    git(a.path / "ours", "gc -q")
    sync(a, copy, a)
    for who in (a, copy):
        assert (commit_subjects(who.path / "ours"), branches(who.path / "ours")) == (
            ["two", "one"],
            ["main"],
        )
