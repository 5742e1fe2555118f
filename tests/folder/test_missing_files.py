"""A file that is missing from a folder is not treated as deleted unless a user deleted it."""

import asyncio
import os
import shutil
import sqlite3
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.paths import parse
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import generation
from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.guard.deletion_guard import DeletionGuard
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import TIMESTAMP_RESOLUTION_NS
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.stages.collect import ChangeCollector
from aeorsync.errors import UnavailableError
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.system import files
from aeorsync.system.linux import files as linux_files
from aeorsync.system.linux import mounts
from tests.folder.scenarios import PULL, PUSH, Person, PersonFactory, create_and_sync, sync
from tests.support.folders.synced_folders import delete_leftovers
from tests.support.nodes.hosts import Host
from tests.support.timing.clock import FastForwardClock


@pytest.fixture
def host(hosts: Callable[..., Host]) -> Host:
    """A node that keeps every version, because its clock advances 2 s before each pass."""
    return hosts(1, wall=FastForwardClock())


@pytest.fixture
def person(hosted: PersonFactory) -> PersonFactory:
    return hosted


# A deletion applies to one version
@pytest.mark.parametrize("text", ["tax", ""])
def test_a_file_restored_by_another_client_is_not_deleted_again(
    a: Person, b: Person, loop: asyncio.Runner, text: str
) -> None:
    async def undelete() -> None:
        async with a.client() as client:
            await client.undelete("/x")

    a.write("x", text)
    sync(a, b)
    b.delete("x")
    a.delete("x")
    a.sync()
    loop.run(undelete())
    sync(b, a)
    assert a.texts == b.texts == {"x": text}


def test_a_recreated_identical_file_survives_a_deletion_of_the_old_one(
    a: Person, b: Person
) -> None:
    a.write("__init__.py", "")
    sync(a, b)
    b.delete("__init__.py")
    a.delete("__init__.py")
    a.write("__init__.py", "")
    sync(b, a, b)
    assert a.texts == b.texts == {"__init__.py": ""}


# The ledger and the folder are restored from different points in time
def restore_snapshot(snapshot: Path, who: Person) -> None:
    """Restore a folder's contents as a disk snapshot does, keeping the directory itself."""
    who.delete(*who.names)
    for name in os.listxattr(who.path):
        os.removexattr(who.path, name)
    shutil.copytree(snapshot, who.path, dirs_exist_ok=True)  # with its attributes


def test_a_folder_restored_from_backup_deletes_and_reverts_nothing(
    a: Person, b: Person, tmp_path: Path
) -> None:
    create_and_sync(a, b, "old", "older", "gone", "same")
    a.sync()
    shutil.copytree(a.path, tmp_path / "snapshot")
    b.write("old", "old 2")
    b.write("older", "older 2")
    b.delete("gone")
    create_and_sync(b, a, "new")
    b.write("older", "older 3")
    sync(b, a)
    restore_snapshot(tmp_path / "snapshot", a)
    sync(a, b, a)
    assert delete_leftovers(a).paths == ["gone"]
    assert a.texts == b.texts == {"old": "old 2", "older": "older 3", "new": "new", "same": "same"}


@pytest.mark.parametrize("client", ["was killed", "failed in its pass", "keeps running"])
def test_a_rollback_is_noticed_seconds_after_the_snapshot(
    a: Person, b: Person, tmp_path: Path, loop: asyncio.Runner, client: str
) -> None:
    create_and_sync(a, b, "old")
    b.write("first", "first")
    b.sync()
    session = AsyncExitStack()
    folder = loop.run(session.enter_async_context(a.opened()))
    loop.run(folder.run_once())
    shutil.copytree(a.path, tmp_path / "snapshot")
    b.write("old", "old 2")
    b.write("new", "new")
    b.sync()
    if client == "failed in its pass":
        failing = patch.object(DeletionGuard, "finish", side_effect=UnavailableError("offline"))
        with failing, pytest.raises(UnavailableError):
            loop.run(folder.run_once())
    else:
        loop.run(folder.run_once())
    assert a.read("old") == "old 2"

    restore_snapshot(tmp_path / "snapshot", a)
    if client == "keeps running":
        with pytest.raises(RootGoneError, match="rolled back"):  # the service then opens it again
            loop.run(folder.run_once())
    loop.run(session.aclose())  # like a kill, this does not increment the generation
    sync(a, b, a)
    assert a.texts == b.texts == {"old": "old 2", "first": "first", "new": "new"}


@pytest.mark.parametrize("step", ["download", "upload", "move", "conflict"])
def test_a_rollback_is_noticed_after_a_kill_in_the_middle_of_a_pass(
    a: Person, b: Person, tmp_path: Path, step: str
) -> None:
    create_and_sync(a, b, "old", "kept")
    editor = a if step == "upload" else b
    if step == "conflict":
        a.write("old", "by a")
        a.sync()
    shutil.copytree(a.path, tmp_path / "snapshot")
    if step == "move":
        b.move("old", "moved")
    else:
        editor.write("old", "old 2")
        editor.write("new", "new")
    b.sync()
    expected, killed = editor.all_contents, tmp_path / "ledger at the kill"

    def kill(*_: object, **__: object) -> None:
        with closing(sqlite3.connect(a.ledger)) as now, closing(sqlite3.connect(killed)) as kept:
            now.backup(kept)
        raise UnavailableError("killed")

    # The upload has reached the server, but its response is not recorded.
    last = (PassContext, "record_commit") if step == "upload" else (DeletionGuard, "finish")
    with patch.object(*last, kill), pytest.raises(UnavailableError):
        a.sync()
    a.ledger.write_bytes(killed.read_bytes())

    restore_snapshot(tmp_path / "snapshot", a)
    sync(a, b, a)
    assert b.all_contents == expected
    assert ("old" in b.names) is (step != "move")


def test_a_rollback_during_a_pass_stops_its_uploads(a: Person, b: Person, tmp_path: Path) -> None:
    create_and_sync(a, b, "old")
    shutil.copytree(a.path, tmp_path / "snapshot")
    b.write("old", "old 2")
    sync(b, a)
    scan = ChangeCollector._run_scan

    def roll_back_and_scan(*arguments: Any) -> object:
        restore_snapshot(tmp_path / "snapshot", a)
        return scan(*arguments)

    with (
        patch.object(ChangeCollector, "_run_scan", roll_back_and_scan),
        pytest.raises(RootGoneError, match="rolled back"),
    ):
        a.sync()
    sync(a, b)
    assert a.texts == b.texts == {"old": "old 2"}


def test_a_ledger_restored_from_backup_restores_and_deletes_nothing(a: Person, b: Person) -> None:
    create_and_sync(a, b, "gone", "again", "edited")
    a.delete("again")
    sync(a, b)
    records = a.ledger.read_bytes()
    b.delete("gone")
    b.write("again", "2")
    b.write("edited", "2")
    sync(b, a)
    a.ledger.write_bytes(records)
    sync(a, b, a)
    assert a.texts == b.texts == {"again": "2", "edited": "2"}


# A new client starts with an outdated copy
def upload_versions(who: Person, *texts: str) -> None:
    """Write each text to ``x`` in turn and upload it."""
    for text in texts:
        who.write("x", text)
        who.sync()


def test_a_new_client_with_an_outdated_copy_is_updated_without_a_conflict(
    a: Person, b: Person
) -> None:
    upload_versions(a, "1", "2", "3")
    b.write("x", "1")
    create_and_sync(b, a, "y")
    assert a.texts == b.texts == {"x": "3", "y": "y"}
    b.write("x", "2")  # reverting to earlier content is an edit
    sync(b, a)
    assert a.texts == b.texts == {"x": "2", "y": "y"}


def test_a_push_only_client_also_uploads_outdated_content(a: Person, b: Person) -> None:
    upload_versions(a, "1", "2")
    b.write("x", "1")
    b.sync(PUSH)
    a.sync()
    assert a.all_contents == ["1", "2"]


@pytest.mark.parametrize("server", ["keeps no versions", "has only its name"])
def test_an_unknown_old_copy_is_kept_as_a_conflict_copy(
    a: Person, b: Person, host: Host, server: str
) -> None:
    if server == "keeps no versions":
        host.repository.policies.update(parse("/"), {"keep_versions": 0}).result(10)
    upload_versions(a, "1", "2")
    if server == "has only its name":
        GarbageCollector(host.repository, host.wall).run(deleted=True, erase_all=True)
    b.write("x", "1")
    sync(b, a)
    assert a.texts == b.texts
    assert a.all_contents == ["1", "2"]


# A disk that is carried between two computers
@pytest.fixture
def at_work(a: Person, person: PersonFactory) -> Person:
    """Another computer that syncs the folder of ``a`` with its own ledger."""
    other = person("at work")
    other.path = a.path
    other.ledger = other.ledger.with_name("elsewhere")  # or it is a pair on the same computer
    return other


def test_a_disk_carried_between_two_computers_causes_no_deletions(
    a: Person, at_work: Person, b: Person
) -> None:
    create_and_sync(a, b, "x")
    at_work.sync()
    a.delete("x")
    sync(at_work, b)
    create_and_sync(b, at_work, "x")
    create_and_sync(a, b, "y")
    a.sync()
    assert a.texts == b.texts == {"x": "x", "y": "y"}
    b.write("y", "3")
    sync(b, at_work)
    b.write("y", "4")
    sync(b, a, b)
    assert a.texts == b.texts == {"x": "x", "y": "4"}


def test_after_another_computer_has_synced_a_disk_the_next_deletion_counts(
    a: Person, at_work: Person, b: Person
) -> None:
    create_and_sync(a, at_work, "x")
    a.sync()
    a.delete("x")
    sync(a, b)
    assert a.texts == b.texts == {}


def test_reverting_to_older_content_is_an_edit_on_any_computer_that_syncs_the_disk(
    a: Person, at_work: Person, b: Person
) -> None:
    for text in ("1", "2"):
        a.write("x", text)
        sync(a, at_work)
    a.write("x", "1")
    sync(a, b)
    assert a.texts == b.texts == {"x": "1"}


def test_remote_deletions_are_not_undone_by_a_disk_that_another_computer_synced(
    a: Person, at_work: Person, b: Person
) -> None:
    create_and_sync(b, a, "x")
    at_work.sync()
    b.write("x", "2")
    sync(b, at_work)
    b.delete("x")
    sync(b, a, b)
    assert delete_leftovers(a).paths == ["x"]
    assert a.texts == b.texts == {}


def test_a_disk_syncs_on_two_computers_when_one_mounts_it_over_nfs(
    a: Person, at_work: Person, b: Person
) -> None:
    for number in "02":
        upload_versions(b, number)
        a.sync()
        assert [text for name, text in a.texts.items() if name[0] != "."] == [number]
        upload_versions(b, f"after {number}")
        with (
            patch.object(mounts, "file_system_type", lambda _: "nfs4"),
            patch.object(generation, "_ATTRIBUTE_PREFIX", "user.unseen."),
        ):
            at_work.sync()
        assert [text for name, text in a.texts.items() if name[0] != "."] == [f"after {number}"]


def test_a_copy_of_a_conflict_resolved_elsewhere_is_not_uploaded(
    a: Person, at_work: Person, b: Person
) -> None:
    create_and_sync(a, at_work, "x")
    b.sync()
    a.write("x", "1")
    b.write("x", "2")
    sync(b, at_work, b)
    assert a.all_contents == b.all_contents == ["1", "2"]
    b.delete(*b.copies)
    b.write("x", "3")
    sync(b, a, b)  # the ledger of a does not list the copy that the other computer wrote
    assert a.texts == b.texts == {"x": "3"}


# Paths that become hidden are removed from the synced state
def key_without(host: Host, hidden: str) -> str:
    denied = KeyRule(f"{hidden}/**", "--------"), KeyRule(hidden, "--------")
    return host.here.make_key(
        rules=(*denied, KeyRule("/**", "crudlify"), KeyRule("/", "crudlify"))
    )[0]


@pytest.mark.parametrize("by", ["who does not see it", "another"])
def test_a_hidden_folder_is_deleted_only_if_another_user_deleted_it(
    a: Person, b: Person, host: Host, by: str
) -> None:
    create_and_sync(b, a, "secret/deep/x", "open")
    before, a.token = a.names, key_without(host, "/secret")
    a.sync()
    assert a.names == before
    if by == "another":
        b.delete("secret")
        sync(b, a)
    else:
        a.delete("secret")
    a.token = None
    sync(a, b)
    assert a.names == b.names == (["open"] if by == "another" else before)


def test_remote_changes_to_a_hidden_path_apply_when_access_returns(
    a: Person, b: Person, host: Host
) -> None:
    create_and_sync(
        b, a, *(f"secret/{name}" for name in ("edited", "deleted", "removed", "mine", "same"))
    )
    limited = key_without(host, "/secret")
    for number in ("2", "3"):
        a.token = limited
        a.sync()
        b.write("secret/edited", number)
        (b.path / "secret/deleted").unlink(missing_ok=True)
        a.write("secret/mine", number)
        a.delete("secret/removed")
        sync(b, a)
        a.token = None
        sync(a, b)
        wanted = {"secret/edited": number, "secret/mine": number}
        assert (
            a.texts
            == b.texts
            == wanted | {name: name for name in ("secret/removed", "secret/same")}
        )


def test_a_path_hidden_twice_is_not_deleted_when_access_returns(
    a: Person, b: Person, host: Host
) -> None:
    create_and_sync(b, a, "secret/x", "secret/y")
    a.token = key_without(host, "/secret")
    a.sync()
    a.token = None
    a.sync(Options(exclude=("secret",)))
    a.delete("secret/x")
    sync(a, b)
    assert a.all_contents == b.all_contents == ["secret/x", "secret/y"]


def test_a_hidden_file_is_not_uploaded_under_another_name(
    a: Person, b: Person, host: Host
) -> None:
    create_and_sync(b, a, "team/secret/x", "team/open")
    a.token = key_without(host, "/team/secret")
    a.move("team", "crew")
    for _ in range(2):
        assert [one.path for one in a.sync().failures] == ["crew/secret/x"]
    b.sync()
    assert b.texts == {"crew/open": "team/open", "team/secret/x": "team/secret/x"}


@pytest.mark.parametrize("has_birth_times", [True, False])
def test_a_new_file_that_reuses_the_inode_of_a_hidden_one_is_uploaded(
    a: Person, b: Person, host: Host, *, has_birth_times: bool
) -> None:
    create_and_sync(b, a, "hr/x", "hr/y", "open")
    a.token = key_without(host, "/hr")
    a.sync()
    a.delete("hr/x")
    a.move("hr", "renamed")
    a.write("renamed/y", "edited in place")
    a.create_files("new")
    with Ledger(a.ledger) as ledger:  # not every file system reuses the number at once
        was = ledger.journal.hidden.get("hr/x")
        reused = was.fingerprint._replace(inode=(a.path / "new").stat().st_ino)
        ledger.journal.hidden.update({"hr/x": replace(was, fingerprint=reused)})
    with patch.object(linux_files, "_statx", linux_files._statx if has_birth_times else None):
        assert [one.path for one in a.sync().failures] == ["renamed/y"]
    b.sync()
    assert b.all_contents == ["hr/x", "hr/y", "new", "open"]


HOLDING = {
    "only pulls": PULL,
    "none there": Options(delete_remote=False),
    "none here": Options(delete_local=False),
}


@pytest.mark.parametrize("is_older", [False, True], ids=["this client", "an older client"])
@pytest.mark.parametrize("before", HOLDING.values(), ids=HOLDING)
def test_after_an_option_change_only_restorable_deletions_are_synced(
    a: Person, b: Person, before: Options, *, is_older: bool
) -> None:
    b.create_files("x", "y")
    b.sync()
    a.sync(before if before.delete_local and not is_older else None)
    if before.delete_local:
        a.delete("x")
    else:
        b.delete("x")
        b.sync()
    a.sync(before)
    assert a.names == (["y"] if before.delete_local else ["x", "y"])
    if is_older:
        with Ledger(a.ledger) as ledger:
            ledger.journal.deletion_flags = None  # older clients did not record this
    dry = a.sync(Options(dry_run=True))
    assert (dry.changes, dry.deleted_local, dry.deleted_remote) == (1, not before.delete_local, 0)
    sync(a, b)
    assert a.names == b.names == (["x", "y"] if before.delete_local else ["y"])


@pytest.mark.parametrize(
    "before",
    [Options(exclude=("notes/",)), Options(delete_remote=False), PULL],
    ids=["excluded", "no deletions", "only pulls"],
)
def test_deleting_a_conflict_copy_while_it_is_not_synced_discards_no_version(
    a: Person, b: Person, before: Options
) -> None:
    a.write("notes/x", "by a")
    b.write("notes/x", "by b")
    sync(b, a)
    a.sync(before)
    (copy,) = a.copies
    a.delete(copy)
    a.sync(before)
    sync(a, b)
    assert a.all_contents == b.all_contents == ["by a", "by b"]


# Incomplete directory listings
def sync_with_partial_listing(who: Person, listed: set[str]) -> None:
    """Sync on a disk that lists only some names. Expect a disk problem and no deletions."""
    time.sleep(2 * TIMESTAMP_RESOLUTION_NS / 1e9)  # a newer file may have come after the listing
    real = files.list_entries
    with patch.object(
        files, "list_entries", lambda it: (one for one in real(it) if one.name in listed)
    ):
        outcome = who.sync()
    assert (outcome.deleted_remote, {one.why for one in outcome.failures}) == (
        0,
        {ProblemReason.DISK},
    )


@pytest.mark.parametrize("listed", [set(), {"a"}], ids=["none", "one"])
def test_an_incomplete_directory_listing_deletes_nothing(
    a: Person, b: Person, listed: set[str]
) -> None:
    create_and_sync(a, b, "a", "b", "d/c")
    sync_with_partial_listing(a, listed)
    sync(b, a)
    assert a.all_contents == b.all_contents == ["a", "b", "d/c"]


def test_a_conflict_copy_missing_from_a_listing_is_not_treated_as_deleted(
    a: Person, b: Person
) -> None:
    a.write("a", "by a")
    b.write("a", "by b")
    sync(a, b, a)
    before = a.texts
    sync_with_partial_listing(a, {"a"})
    sync(b, a)
    assert (a.texts, b.all_contents) == (before, ["by a", "by b"])
