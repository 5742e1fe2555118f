"""Without synced state, a file that one side may have deleted is neither deleted nor copied."""

import os
import shlex
import shutil
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.hashing import content_hash
from aeorsync.core.private.layout import MARKER_CONTENT
from aeorsync.core.times import DAY_S
from aeorsync.core.versions import Kind
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks.last_synced import write_last_synced
from aeorsync.device.folder.model.events import Noted, Outcome, ProblemReason, Side
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.options import Options, RestorePass, RestoreStep
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.observe import forgeries
from aeorsync.device.folder.plan import leftover_answers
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
from tests.support.folders.synced_folders import SyncedFolder, delete_ledger, delete_leftovers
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
    """Whether the deletions of `delete_and_rename` last if ``b`` deletes what it withholds."""
    assert {one.why for one in b.sync(DEFAULT).problems} <= {ProblemReason.WITHHELD}
    delete_leftovers(b)
    assert not b.sync(DEFAULT).problems
    a.sync()
    return a.names == b.names == ["final", "final/x", "keep"]


def withheld(outcome: Outcome) -> list[str]:
    assert {one.why for one in outcome.problems} <= {ProblemReason.WITHHELD}
    return sorted(one.path for one in outcome.problems)


def upload_leftovers(who: SyncedFolder) -> None:
    with Ledger(who.ledger) as ledger:
        leftover_answers.upload_leftovers(ledger)


def set_date(who: SyncedFolder, path: str, *, days: float) -> None:
    """Date a file some days after the present."""
    os.utime(who.path / path, (0, time.time() + days * DAY_S))


def test_a_lost_ledger_does_not_undo_deletions_and_renames(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    before = b.names
    for _ in range(2):
        outcome = b.sync()
        assert withheld(outcome) == ["draft", "empty", "junk", "link", "old"]
        assert (outcome.uploaded, b.names) == (0, sorted([*before, "final", "final/x"]))
    assert_mentions(outcome.problems[0].message, "release --withheld", "release --delete-withheld")
    assert stays_deleted(a, b)


def test_a_file_that_was_put_back_without_a_ledger_is_kept_until_it_is_released(a, b) -> None:
    create_and_sync(a, b, "keep", "d/contract")
    b.delete("d")
    sync(b, a)
    delete_ledger(b)
    b.create_files("d/contract")
    assert withheld(b.sync()) == ["d"]
    upload_leftovers(b)
    sync(b, a)
    assert a.names == b.names == ["d", "d/contract", "keep"]


def test_deleting_leftovers_spares_what_was_written_since(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    b.sync()
    b.write("junk", "edited since")
    b.create_files("old/new")
    assert delete_leftovers(b).kept == ["junk", "old"]
    assert withheld(b.sync()) == ["junk", "old"]
    assert b.names == ["final", "final/x", "junk", "keep", "old", "old/new"]


def test_deleting_leftovers_spares_an_edit_that_kept_the_date(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    b.sync()
    file = b.path / "junk"
    before = file.stat()
    file.write_bytes(b"!" * before.st_size)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert delete_leftovers(b).kept == ["junk"]


@pytest.mark.parametrize("is_private", [False, True])
@pytest.mark.parametrize("top", ["", "d"])
def test_deleting_leftovers_spares_an_edit_that_was_never_sent(a, b, diary, top, is_private):
    if is_private:
        a, b = diary.add_device(), diary.add_device()
    for path in ("keep", "d/copy", "d/edited"):
        a.write(path, path)
    sync(a, b)
    b.write("d/edited", "only here")
    set_date(b, "d/edited", days=-1)
    shutil.rmtree(a.path / "d")
    a.sync()
    delete_ledger(b)
    assert_mentions(b.sync().problems[0].message, "cannot restore")
    result = delete_leftovers(b, top)
    assert (result.paths, result.kept, result.unrestorable) == (["d/copy"], [], ["d/edited"])
    assert (b.path / "d/edited").read_text() == "only here"
    assert withheld(b.sync()) == ["d"]
    assert delete_leftovers(b, "d/edited").paths == ["d/edited"]


def test_deleting_leftovers_spares_a_file_whose_content_the_server_has_lost(a, b) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    look_up = SyncCalls.deleted_versions

    async def respond(self: SyncCalls, request: TrashRequest) -> TrashReply:
        reply = await look_up(self, request)
        return replace(reply, restorable=[x for x in reply.restorable if "junk" not in x])

    with patch.object(SyncCalls, "deleted_versions", respond):
        b.sync()
    assert delete_leftovers(b).unrestorable == ["junk"]


def test_a_leftover_that_the_server_has_again_is_synced_and_not_deleted(a, b) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    b.sync()
    a.root_request("POST", "/files/restore", json={"path": f"{a.remote}/junk"})
    b.sync()
    delete_leftovers(b)
    sync(b, a)
    assert a.names == b.names == ["final", "final/x", "junk", "keep"]


def test_the_stale_copies_of_an_older_ledger_are_withheld(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep")
    b.create_files("old/stale")
    with Ledger(b.ledger) as ledger:  # what 0.6.0 has recorded before it deletes such files
        paths = "old", "old/stale"
        ledger.record_synced((path, unversioned_state(b, path)) for path in paths)
        ledger.add_pending(dict.fromkeys(paths, b""))
        ledger.journal.stale_copies.update(dict.fromkeys(paths, ("/old/stale", "1")))
    outcome = b.sync()
    assert (withheld(outcome), outcome.changes) == (["old"], 0)
    assert delete_leftovers(b).unrestorable == ["old/stale"]
    b.delete("old")
    assert not b.sync().problems


def unversioned_state(who: Person, path: str) -> SyncedState:
    fingerprint = Fingerprint.from_stat((who.path / path).stat())
    content = b"" if fingerprint.is_folder else content_hash(path.encode())
    return SyncedState(fingerprint, fingerprint.mtime_ns, content)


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
    delete_leftovers(b)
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


def test_only_unknown_paths_and_later_contents_are_uploaded_after_a_fresh_start(a, b) -> None:
    create_and_sync(a, b, "keep", "d/edited", "d/rewritten", "d/copied", "d/older")
    a.write("d/older", "newer")
    a.sync()
    a.delete("d")
    a.sync()
    for path, days in (("d/edited", -1), ("d/rewritten", 1)):
        b.write(path, "by b")
        set_date(b, path, days=days)
    set_date(b, "d/copied", days=1)
    b.write("d/new", "d/copied")
    delete_ledger(b)
    assert withheld(b.sync()) == ["d/copied", "d/edited", "d/older"]
    a.sync()
    assert a.texts == {"keep": "keep", "d/rewritten": "by b", "d/new": "d/copied"}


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


def test_a_leftover_that_the_user_deletes_and_puts_back_is_uploaded(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    b.sync()
    b.delete("junk")
    b.sync()
    b.create_files("junk")
    sync(b, a)
    assert a.read("junk") == "junk"


def test_a_dry_run_lists_leftovers_and_decides_nothing(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    before = b.names
    outcome = b.sync(Options(dry_run=True))
    assert (outcome.uploaded, outcome.deleted_local) == (0, 0)
    assert "junk" in withheld(outcome)
    assert b.names == before
    assert stays_deleted(a, b)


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


@pytest.mark.parametrize("options", [DEFAULT, NO_DELETE_LIMIT, PUSH, PULL])
def test_a_backup_of_an_emptied_server_is_kept_and_can_refill_it(a, b, person, options) -> None:
    create_and_sync(a, b, *(f"d/{number}" for number in range(30)))
    a.delete("d")
    a.sync()
    delete_ledger(b)
    before = b.names
    assert b.sync(options).changes == 0
    upload_leftovers(b)
    b.sync(DEFAULT if options is PULL else options)
    assert b.names == sorted(names_on_server(person)) == before


# Deletions that the server does not know


def server_with(**fields: object) -> AbstractContextManager[object]:
    """Make the server know no deletion, and give a reason in these fields of its response."""
    deleted = SyncCalls.deleted_versions

    async def respond(self: SyncCalls, request: TrashRequest) -> TrashReply:
        return replace(await deleted(self, request), items=[], **fields)

    return patch.object(SyncCalls, "deleted_versions", respond)


def expired_trash() -> AbstractContextManager[object]:
    """Make the server forget all deletions until tomorrow."""
    return server_with(forgotten_before=int(1000 * (time.time() + DAY_S)))


@pytest.mark.parametrize("is_private", [False, True])
def test_deletions_that_have_expired_are_not_undone(a, b, diary, *, is_private: bool) -> None:
    if is_private:
        a, b = diary.add_device(), diary.add_device()
    delete_and_rename(a, b)
    delete_ledger(b)
    b.write("recent", "recent")
    set_date(b, "recent", days=2)
    with expired_trash():
        assert withheld(b.sync()) == ["draft", "junk", "link", "old"]
    a.sync()
    assert sorted(filter(lambda name: name != "empty", a.names)) == [
        *("final", "final/x", "keep", "recent")
    ]


def test_deletions_that_a_lagging_node_lacks_are_not_undone(a: Person, b: Person) -> None:
    delete_and_rename(a, b)
    delete_ledger(b)
    with server_with(is_lagging=True):
        assert withheld(b.sync()) == ["draft", "junk", "link", "old"]


@pytest.mark.parametrize("is_private", [False, True])
def test_old_files_are_uploaded_to_a_folder_that_is_younger_than_the_trash(
    a: Person, b: Person, diary: PrivateFolderSetup, *, is_private: bool
) -> None:
    if is_private:
        a, b = diary.add_device(), diary.add_device()
    for who, path in ((a, "shared"), (b, "shared"), (b, "photo")):
        who.write(path, path)
        set_date(who, path, days=-1000)
    a.sync()
    outcome = b.sync()
    assert (withheld(outcome), outcome.uploaded) == ([], 1)


def test_a_folder_that_is_no_earlier_copy_is_uploaded_to_an_old_or_lagging_server(a, b, c) -> None:
    a.create_files("photos/a")
    a.sync()
    for who, server in ((b, expired_trash()), (c, server_with(is_lagging=True))):
        who.create_files(f"photos/{who}")
        with server:
            outcome = who.sync()
        assert (withheld(outcome), outcome.uploaded) == ([], 1)


def test_old_files_that_the_user_stops_excluding_are_uploaded(a: Person) -> None:
    a.create_files("keep", "film")
    a.sync(Options(exclude=("film",)))
    with expired_trash():
        assert a.sync().uploaded == 1


# Deletions that were not sent


def forget(who: Person) -> None:
    """Do what ``sync forget`` does."""
    with Ledger(who.ledger) as ledger:
        write_last_synced(who.path, ledger, None, RemoteScope(who.remote))
    delete_ledger(who)


def save_ledger(who: Person) -> Callable[[], object]:
    """Return a function that continues with the present ledger, as another computer would."""
    copy = shutil.copy(who.ledger, who.ledger.with_name("copy"))
    return lambda: shutil.copy(copy, who.ledger)


def carry_back(who: Person) -> Callable[[], object]:
    """Copy the ledger, let the folder sync on, and return a function that puts the copy back."""
    carry = save_ledger(who)
    who.create_files("later")
    who.sync()
    return carry


@pytest.mark.parametrize("options", [DEFAULT, NO_DELETE_LIMIT])
@pytest.mark.parametrize("loss", ["forget", "carried disk", "no ledger"])
def test_an_unsent_deletion_is_held_when_its_record_is_outdated(a, b, loss, options) -> None:
    create_and_sync(a, b, "keep", "d/gone", "edited", "renamed")
    drop = forget if loss == "forget" else delete_ledger
    lose_record = carry_back(b) if loss == "carried disk" else lambda: drop(b)
    b.delete("d", "edited")
    b.move("renamed", "moved")
    a.write("edited", "by a")
    a.sync()
    lose_record()
    for _ in range(2):
        with pytest.raises(MassDeletionError) as held:
            b.sync(options)
        assert held.value.paths == {"d/gone", "renamed"}
    assert_mentions(held.value.message, "--held remote", "--delete-remote")
    a.sync()
    assert ("d/gone" in a.names, "d" in b.names) == (True, False)
    with Ledger(b.ledger) as ledger:
        holds.release_deletions(ledger, Side.REMOTE)
    sync(b, a)
    assert are_equal(a, b)
    assert {*a.names} - {"later"} == {"edited", "keep", "moved"}


def test_files_that_are_deleted_after_forget_are_downloaded(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "freed")
    forget(b)
    b.delete("freed")
    assert not b.sync().problems
    assert b.names == ["freed", "keep"]


@pytest.mark.parametrize("left", [[], ["copied"]])
def test_a_partial_copy_without_a_ledger_deletes_nothing_and_can_be_refilled(a, b, left) -> None:
    paths = ["copied", "d/lacking", "lacking"]
    create_and_sync(a, b, *paths)
    b.delete(*{"copied", "d", "lacking"}.difference(left))
    for _ in range(2):
        delete_ledger(b)
        with pytest.raises(MassDeletionError) as held:
            b.sync(NO_DELETE_LIMIT)
        assert held.value.paths == {*paths}.difference(left)
    restore = RestorePass(RestoreStep.REFILL)
    with Ledger(b.ledger) as ledger:
        holds.forget_held(ledger, restore)
    b.sync(Options(restore=restore))
    sync(b, a)
    assert sorted(a.texts) == sorted(b.texts) == paths


@pytest.mark.parametrize("options", [PUSH, PULL, Options(delete_remote=False)])
def test_a_one_way_script_without_a_ledger_is_not_asked_about_missing_files(a, options) -> None:
    a.create_files("keep", "rotated")
    a.sync()
    a.delete("rotated")
    delete_ledger(a)
    assert a.sync(options).deleted_remote == 0


def test_files_that_the_lost_ledger_had_excluded_are_not_held(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "films/old")
    elsewhere = (b.path / "films").rename(b.path.with_name("larger disk"))
    (b.path / "films").symlink_to(elsewhere)
    a.create_files("films/new")
    b.create_files("own")
    sync(a, b)
    (b.path / "films").unlink()
    delete_ledger(b)
    b.sync()
    assert sorted(b.texts) == ["films/new", "films/old", "keep", "own"]


def test_a_download_only_folder_gets_its_missing_files_after_forget(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "gone")
    b.delete("gone")
    forget(b)
    b.sync(PULL)
    assert b.names == ["gone", "keep"]


def test_a_file_that_was_put_back_on_a_carried_disk_is_not_deleted(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "contract")
    restore_ledger = carry_back(b)
    b.delete("contract")
    b.sync()
    b.create_files("contract")
    set_date(b, "contract", days=1)
    restore_ledger()
    assert withheld(b.sync()) == ["contract"]


@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize("kind", ["plain", "limited key", "private"])
def test_a_carried_disk_shows_what_the_other_computer_had(a, b, diary, kind, is_new) -> None:
    if kind == "limited key":
        rules = [{f"{b.remote}/**": "crudlify"}, {b.remote: "crudlify"}]
        b.token = b.root_request("POST", "/auth/keys", json={"rules": rules}).json()["key"]
    if kind == "private":
        a, b = diary.add_device(), diary.add_device()
    for path in ("keep", "updated"):
        a.write(path, path)
    sync(a, b)
    carry = save_ledger(b)
    for who, path in ((a, "updated"), (a, "d/gone"), (a, "edited"), (b, "own")):
        who.write(path, f"later {path}")
    sync(a, b)
    shutil.rmtree(b.path / "d")
    for path in ("edited", "own", "updated"):
        (b.path / path).unlink()
    for path in ("edited", "new"):
        a.write(path, "by a")
    a.sync()
    carry()
    if is_new:
        delete_ledger(b)
    with pytest.raises(MassDeletionError) as held:
        b.sync()
    assert held.value.paths == {"d/gone", "own", "updated"}
    with Ledger(b.ledger) as ledger:
        holds.release_deletions(ledger, Side.REMOTE)
    sync(b, a)
    for who in (a, b):
        assert [name for name in who.names if name[0] != "."] == ["edited", "keep", "new"]


@pytest.mark.parametrize(
    "options", [PUSH, Options(exclude=("film",)), Options(delete_remote=False)]
)
def test_a_carried_disk_asks_nothing_about_what_the_other_computer_left_out(a, b, options) -> None:
    create_and_sync(a, b, "keep")
    carry = save_ledger(b)
    a.create_files("film")
    a.sync()
    b.create_files("own")
    b.sync(options)
    (b.path / "film").unlink(missing_ok=True)
    carry()
    b.sync()
    assert b.names == ["film", "keep", "own"]


@pytest.mark.parametrize("seed", range(6))
def test_lost_and_outdated_ledgers_neither_remove_nor_return_files(a, b, seed: int) -> None:
    """Nobody answers a question. Each file has one content, and is deleted or put back by hand."""
    random, paths = Random(seed), [f"{top}{number}" for top in ("", "d/") for number in range(4)]
    create_and_sync(a, b, "keep", *paths)
    copy = shutil.copy(b.ledger, b.ledger.with_name("copy"))
    deleted, put_back = set[str](), set[str]()  # by the last thing that someone did to the file
    for _ in range(25):
        path = random.choice(paths)
        match random.choice(["delete", "delete", "put back", "drop", "copy", "restore", "sync"]):
            case "delete" if path in a.names and path not in put_back:
                a.delete(path)
                a.sync()
                deleted.add(path)
            case "put back" if path not in b.names:
                b.create_files(path)
                deleted.remove(path)
                put_back.add(path)
            case "drop":
                delete_ledger(b)
            case "copy" if b.ledger.exists():
                shutil.copy(b.ledger, copy)
            case "restore":
                delete_ledger(b)
                shutil.copy(copy, b.ledger)
        if random.random() < 0.5:
            with suppress(MassDeletionError):
                b.sync()
            a.sync()
            assert {*paths} - deleted <= {*b.names}
            assert {*paths} - deleted - put_back <= {*a.names}
            assert deleted.isdisjoint(a.names)


# Ignored and purged files


def test_a_stale_ignore_file_does_not_release_what_it_ignored(a, b, person) -> None:
    a.write("shop/.aeorsyncignore", ".env\n")
    create_and_sync(a, b, "keep", "shop/code")
    b.create_files("shop/.env")
    a.move("shop", "store")
    a.sync()
    delete_ledger(b)
    b.sync()
    assert delete_leftovers(b).kept == ["shop"]
    upload_leftovers(b)
    assert withheld(b.sync()) == ["shop/.env"]
    assert b.read("shop/.env") == "shop/.env"
    assert not any(name.endswith(".env") for name in names_on_server(person))


@pytest.mark.parametrize("purged", ["d", "d/secret"])
def test_a_purged_file_is_withheld_whatever_its_date(a: Person, b: Person, purged: str) -> None:
    create_and_sync(a, b, "keep", "d/secret")
    a.root_request("POST", "/system/purges", json={"path": f"{a.remote}/{purged}"})
    set_date(b, "d/secret", days=1)
    delete_ledger(b)
    outcome = b.sync()
    assert (withheld(outcome), outcome.uploaded, notices(b)) == ([purged], 0, [])


def test_the_conflict_copies_of_a_leftover_share_its_fate(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "d/secret")
    for who in (a, b):
        who.write("d/secret", str(who))
    sync(a, b)
    b.sync(Options(include=("keep",)))
    a.root_request("POST", "/system/purges", json={"path": f"{a.remote}/d"})
    assert withheld(b.sync()) == withheld(b.sync()) == ["d"]
    for path in (*delete_leftovers(b).unrestorable, "d"):
        assert delete_leftovers(b, path).kept == []
    assert (b.sync().problems, b.status().conflicts, b.names) == ((), (), ["keep"])


def test_an_edit_of_a_purged_file_does_not_return_without_notice(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep", "secret")
    a.root_request("POST", "/system/purges", json={"path": f"{a.remote}/secret"})
    b.write("secret", "edited")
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
    delete_leftovers(b)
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


def test_deleting_leftovers_spares_all_of_a_repository_or_none(a, b, repository: Path) -> None:
    a.delete("r")
    a.sync()
    head = git(repository, "rev-parse HEAD").strip()
    purged = f"{a.remote}/r/.git/objects/{head[:2]}/{head[2:]}"
    a.root_request("POST", "/system/purges", json={"path": purged})
    delete_ledger(b)
    b.sync()
    assert "r/.git/HEAD" in delete_leftovers(b).unrestorable
    git(repository, "fsck --strict")
    assert commit_subjects(repository) == ["one"]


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
    delete_leftovers(b)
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
    assert withheld(a.sync(DEFAULT)) == ["x", "y"]
    assert {"x", "y"} <= {*a.names}


@pytest.mark.parametrize("is_withheld_first", [True, False])
def test_uploading_leftovers_spares_one_that_may_have_other_readers(
    tmp_path: Path, *, is_withheld_first: bool
) -> None:
    fingerprints = dict.fromkeys(["plain", "private"], Fingerprint(Kind.FILE))
    with Ledger(tmp_path / "ledger") as ledger:
        withheld_paths.add_suspects(ledger, fingerprints)
        if is_withheld_first:
            withheld_paths.add_leftovers(ledger, fingerprints)
        withheld_paths.add_left_behind(ledger, ["private"])
        withheld_paths.add_leftovers(ledger, {"plain": fingerprints["plain"]})
        leftover_answers.upload_leftovers(ledger)
        assert list(ledger.journal.withheld.all()) == ["private"]
