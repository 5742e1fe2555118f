"""A client without synced state does not restore files that others deleted or renamed."""

import shlex
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.private.layout import MARKER_CONTENT
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Noted, Planned, PlannedAction, ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.observe import forgeries
from aeorsync.errors import UnavailableError
from aeorsync.wire.trash import TrashReply, TrashRequest
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    PULL,
    PUSH,
    Person,
    PersonFactory,
    are_equal,
    create_and_sync,
    names_on_server,
    paths_and_reasons,
    sync,
)
from tests.support.cluster.joining import node_in_first_sync
from tests.support.folders.git import commit, commit_subjects, git
from tests.support.folders.synced_folders import SyncedFolder, delete_ledger
from tests.support.messages import assert_mentions
from tests.support.nodes.hosts import Host
from tests.support.nodes.processes import NodeProcess
from tests.support.private.folders import PrivateFolderSetup

DEFAULT = Options()
NO_LOCAL_DELETES = Options(delete_local=False)


def notices(who: SyncedFolder) -> list[Noted]:
    return [event for event in who.events if isinstance(event, Noted)]


def delete_and_rename(a: SyncedFolder, b: SyncedFolder) -> None:
    """Both have a tree; then ``a`` deletes a file, a symlink and directories, and renames one."""
    for path in ("keep", "junk", "draft/x", "old/deep/y"):
        a.write(path, path)
    (a.path / "empty").mkdir()
    (a.path / "link").symlink_to("keep")
    sync(a, b)
    for path in ("junk", "link", "old/deep/y"):
        (a.path / path).unlink()
    for path in ("old/deep", "old", "empty"):
        (a.path / path).rmdir()
    (a.path / "draft").rename(a.path / "final")
    a.sync()


def stays_deleted(a: SyncedFolder, b: SyncedFolder) -> bool:
    assert not b.sync(DEFAULT).problems
    a.sync()
    return a.names == b.names == ["final", "final/x", "keep"]


def test_a_lost_ledger_does_not_undo_deletions_and_renames(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    assert stays_deleted(a, b)
    [notice] = notices(b)
    assert_mentions(notice.message, "3 more files", "on the server")
    assert (b.sync().changes, notices(b)) == (0, [])


@pytest.mark.parametrize("options", [DEFAULT, PUSH, PULL], ids=["both", "push", "pull"])
def test_a_fresh_start_waits_for_a_node_in_its_first_sync(
    a: Person, b: Person, options: Options
) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    with node_in_first_sync(), pytest.raises(UnavailableError) as raised:
        b.sync(options)
    assert_mentions(str(raised.value), "first sync", "aeorsync cluster remove")
    assert stays_deleted(a, b)


def test_stale_copies_are_not_uploaded_to_a_node_in_its_first_sync(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    b.sync(NO_LOCAL_DELETES)
    with node_in_first_sync(), pytest.raises(UnavailableError):
        b.sync(DEFAULT)
    assert stays_deleted(a, b)


def test_only_unknown_local_files_wait_for_a_node_in_its_first_sync(a: Person, b: Person) -> None:
    create_and_sync(a, a, "keep")
    with node_in_first_sync():
        b.sync()
        b.write("new", "new")
        assert b.sync().uploaded == 1
    assert b.names == ["keep", "new"]


def test_a_new_folder_is_not_in_sync_until_its_node_has_finished_its_first_sync(
    a: Person, b: Person
) -> None:
    create_and_sync(a, a, "keep")
    with node_in_first_sync():
        for _ in range(2):
            [problem] = b.sync().problems
            assert_mentions(problem.message, "first sync", "files may be missing")
    assert b.names == ["keep"]
    assert not b.sync().problems


@pytest.mark.parametrize(
    "once",
    [
        PUSH,
        NO_LOCAL_DELETES,
        Options(delete_remote=False),
        Options(include=("keep",)),
        Options(exclude=("junk", "old/", "draft/")),
    ],
    ids=["push", "no-delete-local", "no-delete-remote", "include", "exclude"],
)
@pytest.mark.parametrize("has_ledger", [True, False])
def test_one_run_with_other_options_does_not_undo_deletions(
    a: Person, b: Person, once: Options, *, has_ledger: bool
) -> None:
    delete_and_rename(a, b)
    if not has_ledger:
        delete_ledger(b)
    assert b.sync(once).uploaded == 0
    assert stays_deleted(a, b)


def test_a_file_that_was_restored_and_deleted_again_stays_deleted(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "junk")
    a.delete("junk")
    sync(a, b)
    create_and_sync(a, b, "junk")
    a.delete("junk")
    a.sync()
    b.sync(Options(include=("keep",)))
    b.sync()
    assert b.names == ["keep"]


def test_deletions_from_before_a_rename_of_the_parent_stay_deleted(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    change = {"op": "move", "path": a.remote, "to": f"{a.remote}-new"}
    a.root_request("POST", "/files/batch", json={"changes": [change]})
    for who in (a, b):
        who.remote += "-new"
        delete_ledger(who)
    assert stays_deleted(a, b)


def test_a_renewed_limited_key_does_not_undo_deletions(hosted: PersonFactory, host: Host) -> None:
    a, b = hosted("a"), hosted("b")
    delete_and_rename(a, b)
    b.token, _ = host.here.make_key(rules=(KeyRule("/**", "crudl---"), KeyRule("/", "crudl---")))
    delete_ledger(b)
    assert stays_deleted(a, b)


def test_a_fresh_start_without_access_does_not_undo_deletions_later(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    token, rules = b.token, [{"/elsewhere/**": "crudlify"}]
    b.token = b.root_request("POST", "/auth/keys", json={"rules": rules}).json()["key"]
    assert {one.why for one in b.sync(DEFAULT).problems} == {ProblemReason.REFUSED}
    b.token = token
    assert stays_deleted(a, b)


def test_edited_and_unknown_files_are_uploaded_after_a_fresh_start(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "d/edited", "d/same", "d/older")
    a.write("d/older", "newer")
    a.sync()
    a.delete("d")
    a.sync()
    b.write("d/edited", "by b")
    b.write("d/new", "d/same")
    delete_ledger(b)
    sync(b, a)
    assert a.texts == b.texts == {"keep": "keep", "d/edited": "by b", "d/new": "d/same"}


@pytest.mark.parametrize(
    "then", [NO_DELETE_LIMIT, Options(exclude=("*.tmp",)), Options(include=("keep",))]
)
def test_a_deleted_file_that_the_user_puts_back_is_uploaded(
    a: Person, b: Person, then: Options
) -> None:
    create_and_sync(a, b, "keep", "d/back")
    a.delete("d")
    sync(a, b)
    b.create_files("d/back")
    b.sync(then)
    sync(b, a)
    assert a.names == b.names == ["d", "d/back", "keep"]


def test_a_stale_copy_that_the_user_puts_back_is_uploaded(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    b.sync()
    b.create_files("junk")
    sync(b, a)
    assert a.read("junk") == "junk"


def test_a_dry_run_lists_stale_copies_and_decides_nothing(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    before = b.names
    assert b.sync(Options(dry_run=True)).uploaded == 0
    assert Planned("junk", PlannedAction.DELETE_LOCAL) in b.events
    assert b.names == before
    assert stays_deleted(a, b)


# The server has to be able to restore the file


@pytest.fixture
def lose_bytes(monkeypatch: pytest.MonkeyPatch):
    """Return a function that makes the server report every deleted file as not restorable."""
    deleted = SyncCalls.deleted_versions

    async def without_bytes(self: SyncCalls, request: TrashRequest) -> TrashReply:
        return replace(await deleted(self, request), restorable=[])

    return lambda: monkeypatch.setattr(SyncCalls, "deleted_versions", without_bytes)


def test_a_file_that_the_server_cannot_restore_is_uploaded(a, b, lose_bytes) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    lose_bytes()
    sync(b, a)
    assert a.read("old/deep/y") == "old/deep/y"
    assert are_equal(a, b)


def test_a_postponed_deletion_checks_again_that_the_file_is_restorable(a, b, lose_bytes) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    crash = patch("aeorsync.device.folder.stages.execute.pull", side_effect=KeyboardInterrupt)
    with crash, pytest.raises(KeyboardInterrupt):
        b.sync()
    lose_bytes()
    sync(b, a)
    assert a.read("old/deep/y") == b.read("old/deep/y") == "old/deep/y"


def test_an_interrupted_first_pass_does_not_undo_deletions(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    for step in (
        "client.calls.sync.SyncCalls.deleted_versions",
        "device.folder.stages.execute.pull",
    ):
        crash = patch(f"aeorsync.{step}", side_effect=KeyboardInterrupt)
        with crash, pytest.raises(KeyboardInterrupt):
            b.sync()
    assert stays_deleted(a, b)


# An emptied server


@pytest.fixture(params=[2, 30])
def backup(a: Person, b: Person, request: pytest.FixtureRequest) -> Person:
    """A copy of a folder that was emptied on the server since."""
    create_and_sync(a, b, *(f"d/{number}" for number in range(request.param)))
    a.delete("d")
    a.sync()
    delete_ledger(b)
    return b


def test_a_backup_is_not_wiped_without_asking_and_can_refill_the_server(
    backup: Person, person: PersonFactory
) -> None:
    before = backup.names
    assert paths_and_reasons(backup.sync(Options(dry_run=True)).problems) == [
        ("", ProblemReason.HELD)
    ]
    for _ in range(2):
        with pytest.raises(MassDeletionError, match="--direction push"):
            backup.sync(DEFAULT)
    backup.sync(PUSH)
    backup.sync(DEFAULT)
    assert backup.names == sorted(names_on_server(person)) == before


@pytest.mark.parametrize("by_terminal", [True, False])
def test_a_backup_is_deleted_once_the_user_agrees(backup: Person, *, by_terminal: bool) -> None:
    with pytest.raises(MassDeletionError) as asked:
        backup.sync(PULL)
    backup.sync(Options(confirmed_paths=asked.value.paths) if by_terminal else NO_DELETE_LIMIT)
    assert backup.names == []


def test_the_deletion_limit_counts_all_files_of_a_fresh_start(a: Person, b: Person) -> None:
    create_and_sync(a, b, *(f"d/{number}" for number in range(12)), *map(str, range(20)))
    a.delete("d")
    a.sync()
    delete_ledger(b)
    with pytest.raises(MassDeletionError, match="12 of 32"):
        b.sync(Options(max_delete=DeleteLimit.parse("5")))
    b.sync(DEFAULT)
    assert are_equal(a, b)


# Ignored and purged files


def test_a_stale_ignore_file_does_not_release_what_it_ignored(a, b, person) -> None:
    a.write("shop/.aeorsyncignore", ".env\n")
    create_and_sync(a, b, "keep", "shop/code")
    b.create_files("shop/.env")
    a.move("shop", "store")
    a.sync()
    delete_ledger(b)
    assert ("shop/.env", ProblemReason.WITHHELD) in paths_and_reasons(b.sync().problems)
    assert b.read("shop/.env") == "shop/.env"
    assert not any(name.endswith(".env") for name in names_on_server(person))


@pytest.mark.parametrize("is_edited", [True, False])
def test_a_purged_file_does_not_return_without_notice(a, b, *, is_edited: bool) -> None:
    create_and_sync(a, b, "keep", "secret")
    a.root_request("POST", "/system/purges", json={"path": f"{a.remote}/secret"})
    b.write("secret", "edited") if is_edited else delete_ledger(b)
    b.sync()
    [notice] = notices(b)
    assert (notice.path, "was purged" in notice.message) == ("secret", True)
    assert notice.message.endswith(shlex.join(["aeorsync", "purge", f"{a.remote}/secret"]))
    assert "secret" in b.names


def test_no_purge_notice_for_files_that_a_private_folder_blocks_from_upload(a, b) -> None:
    create_and_sync(a, b, "keep", "vault/secret")
    a.root_request("POST", "/system/purges", json={"path": f"{a.remote}/vault/secret"})
    a.root_request("DELETE", f"/files{a.remote}/vault?recursive=true")
    a.root_request("PUT", f"/files{a.remote}/vault", content=MARKER_CONTENT)
    delete_ledger(b)
    outcome = b.sync()
    assert (outcome.uploaded, paths_and_reasons(outcome.problems)) == (
        0,
        [("vault", ProblemReason.CLASH)],
    )
    assert notices(b) == []


# Git repositories


@pytest.fixture
def repository(a: Person, b: Person) -> Path:
    """The repository ``r`` in the folder of ``b``; ``a`` has it too."""
    a.create_files("keep", "r/f")
    for line in ("init -q --template= -b main", "add -A", "commit -qm one"):
        git(a.path / "r", line)
    sync(a, b)
    return b.path / "r"


@pytest.mark.parametrize("order", ["deletion first", "index first", "lost ledger"])
def test_a_deleted_repository_does_not_return_as_its_index(
    a: Person, b: Person, repository: Path, order: str
) -> None:
    index = (repository / ".git/index").read_bytes()
    git(repository, "status")
    assert (repository / ".git/index").read_bytes() != index
    b.write("r/.git/FETCH_HEAD", "fetched")
    a.delete("r")
    if order == "lost ledger":
        delete_ledger(b)
    sync(*((b, a) if order == "index first" else (a, b)), a, b)
    assert a.names == b.names == ["keep"]


def test_a_deleted_repository_with_new_commits_stays_whole(a, b, repository: Path) -> None:
    b.create_files("r/g")
    git(repository, "add -A")
    git(repository, "commit -qm two")
    a.delete("r")
    a.sync()
    delete_ledger(b)
    sync(b, a)
    for place in (repository, a.path / "r"):
        git(place, "fsck --strict")
        assert commit_subjects(place) == ["two", "one"]


def test_a_deleted_branch_stays_deleted_and_its_objects_stay(a: Person, b: Person) -> None:
    git(a.path, "init -q --template= -b main")
    commit(a, "one")
    git(a.path, "checkout -qb topic")
    commit(a, "two")
    git(a.path, "checkout -q main")
    sync(a, b)
    git(b.path, "branch mine topic")
    for line in ("branch -qD topic", "reflog expire --expire=now --all", "prune"):
        git(a.path, line)
    a.sync()
    delete_ledger(b)
    b.sync()
    assert git(b.path, "branch --format=%(refname:short)").split() == ["main", "mine"]
    assert commit_subjects(b.path, "mine") == ["two", "one"]


# Private folders


@pytest.fixture
def diary(
    node: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> PrivateFolderSetup:
    monkeypatch.setattr(forgeries, "RECHECK_DELAY_S", 0)
    return PrivateFolderSetup(node, f"/{tmp_path.name}", tmp_path)


def test_a_lost_ledger_does_not_undo_deletions_in_a_private_folder(
    diary: PrivateFolderSetup,
) -> None:
    a, b = diary.add_device(), diary.add_device()
    delete_and_rename(a, b)
    delete_ledger(b)
    assert stays_deleted(a, b)


def test_a_node_cannot_pass_off_a_private_file_as_deleted(diary: PrivateFolderSetup) -> None:
    home = diary.add_device()
    for name in ("keep", "dropped"):
        home.write(name, name)
    home.sync()
    diary.drop("dropped")
    delete_ledger(home)
    home.sync()
    assert home.names == ["dropped", "keep"]
    with Ledger(home.ledger) as ledger:
        assert not ledger.journal.stale_copies


@pytest.mark.parametrize("is_name_reused", [False, True])
def test_a_copy_of_a_folder_that_was_itself_moved_is_not_deleted_unasked(
    a: Person, *, is_name_reused: bool
) -> None:
    a.create_files("x", "y")
    a.sync()
    delete_ledger(a)
    a.root_request("PATCH", f"/files{a.remote}", json={"to": f"{a.remote}-moved"})
    if is_name_reused:
        a.root_request("PUT", f"/files{a.remote}/next", content=b"next")
    with pytest.raises(MassDeletionError):
        a.sync(DEFAULT)
    assert a.names == ["x", "y"]
