"""After a pass ends without recording its work, the next pass recognizes that work."""

import itertools
import os
import shutil
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.core.versions import Kind
from aeorsync.device.folder import transfers
from aeorsync.device.folder.context import PassContext, synced_states_after_commit
from aeorsync.device.folder.disk.directory import Directory, StagedFile
from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.download.local_writer import LocalWriter, StateUpdates
from aeorsync.device.folder.download.pull import _Pull
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.installs import unrecorded_installs
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.model.steps import Download, SentChange
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.session import FolderSync
from aeorsync.device.folder.stages.collect import ChangeCollector
from aeorsync.errors import BadRequestError, NotFoundError, OverloadedError, UnavailableError
from aeorsync.runtime import randomness
from aeorsync.system import processes
from aeorsync.wire.blobs import CommitReply, CommittedPath
from tests.folder.scenarios import (
    Person,
    are_equal,
    create_and_sync,
    create_public_link,
    deny,
    record_calls,
    resume,
    sync,
    sync_with_failure,
    sync_with_lost_response,
)
from tests.support.disks.name_folding import fold_case
from tests.support.folders.synced_folders import tree
from tests.support.nodes.hosts import KilledError
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair, pause

REFUSED = UnavailableError("the disk refused the ledger")


def forget_commits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate a restarted node, so that the client must infer the result of a commit."""

    async def unknown(_: object, name: str) -> None:
        raise NotFoundError(name)

    monkeypatch.setattr(SyncCalls, "commit_result", unknown)


def test_a_replaced_folder_is_detected_after_an_interrupted_first_pass(a: Person) -> None:
    a.create_files("x")
    sync_with_failure(a, FolderSync, "_store_problems")
    a.path.rename(a.path.with_name("elsewhere"))
    a.path.mkdir()
    with pytest.raises(RootGoneError):
        a.sync()


# Interrupted downloads
def test_an_unrecorded_download_is_deleted_if_it_was_deleted_remotely(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_and_sync(a, b, "old")
    a.create_files("new")
    a.sync()
    sync_with_failure(b, _Pull, "_record_in_ledger", REFUSED)
    assert b.read("new") == "new"
    a.move("new", "moved")
    a.sync()
    scan = ChangeCollector.scan

    def scan_late(self: ChangeCollector) -> object:
        time.sleep(0.3)  # so the remote deletion is read first
        return scan(self)

    monkeypatch.setattr(ChangeCollector, "scan", scan_late)
    b.sync()
    assert are_equal(a, b)


@pytest.mark.parametrize("was_there", [False, True])
@pytest.mark.parametrize("kind", [Kind.FILE, Kind.SYMLINK])
def test_an_unrecorded_download_does_not_conflict_with_later_versions(
    a: Person, b: Person, kind: Kind, *, was_there: bool
) -> None:
    whole = _Pull._record_in_ledger

    def refused(self: _Pull, takes: list[Download], done: StateUpdates) -> None:
        if any(take.remote.kind == kind for take in takes):
            raise REFUSED
        whole(self, takes, done)

    def write(what: str) -> None:
        for name in "abc":
            a.write(name, f"{what} {name}")
        (a.path / "link").unlink(missing_ok=True)
        (a.path / "link").symlink_to(what)
        a.sync()

    if was_there:
        write("before")
        b.sync()
    write("first")
    with patch.object(_Pull, "_record_in_ledger", refused), pytest.raises(UnavailableError):
        b.sync()
    placed = "link" if kind is Kind.SYMLINK else "a"
    assert tree(a.path)[placed] == tree(b.path)[placed]
    write("second")
    if kind is Kind.FILE:
        b.write("c", "somebody wrote there before the next pass")
    assert b.sync().conflicts == (kind is Kind.FILE)
    assert (b.read("a"), b.read("b")) == ("second a", "second b")
    assert (b.path / "link").readlink() == Path("second")


def kill_during_download(who: Person, owner: object, name: str, calls: int = 0) -> None:
    """Kill a pass after some calls of a function. It can neither clean up nor record anything."""
    whole, counter = getattr(owner, name), itertools.count()
    with Ledger(who.ledger) as ledger:
        kept: list[object] = []

        def dying(*args: object) -> object:
            if next(counter) < calls:
                return whole(*args)
            ledger.detect_external_writes()
            kept.append(unrecorded_installs(ledger.journal).all())
            raise KilledError

        with (
            patch.object(owner, name, dying),
            patch.object(StagedFile, "close", StagedFile.close_descriptor),
            patch.object(_Pull, "_record_batch", side_effect=KilledError),
            pytest.raises(KilledError),
        ):
            who.sync()
        ledger.detect_external_writes()
        if kept:
            unrecorded_installs(ledger.journal).update(kept[0])


def require_held_until_released(a: Person, b: Person, path: str) -> None:
    for _ in range(2):
        with pytest.raises(holds.MassDeletionError) as held:
            b.sync()
        assert held.value.paths == {path}
    assert "an earlier sync state" in held.value.message
    a.sync()
    assert (path in a.names, path in b.names) == (True, False)
    with Ledger(b.ledger) as ledger:
        holds.release_deletions(ledger, Side.REMOTE)
    sync(b, a)
    assert path not in a.names
    assert are_equal(a, b)


@pytest.mark.parametrize("what", ["new", "edited", "many", "large", "symlink", "moved", "parent"])
def test_an_unrecorded_download_that_is_deleted_does_not_return(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, what: str
) -> None:
    create_and_sync(a, b, "keep", "d/old", *(["d/x"] if what == "edited" else []))
    if what == "symlink":
        (a.path / "d/x").symlink_to("old")
    else:
        a.write("d/x", {"moved": "d/old", "large": "long " * 20_000}.get(what, "new"))
    if what == "moved":
        a.delete("d/old")
        monkeypatch.setattr("aeorsync.device.folder.sync_pass.SyncPass._may_have_moves", no_moves)
    a.create_files(*(f"d/{number}" for number in range(9 if what == "many" else 0)))
    a.sync()
    if what == "large":
        for name in ("MIN_REQUEST_BYTES", "MAX_REQUEST_BYTES", "INITIAL_REQUEST_BYTES"):
            monkeypatch.setattr(transfers, name, 20_000)
    kill_during_download(b, _Pull, "_record_in_ledger")
    if what == "many":  # the record of a large batch outlasts a power failure
        monkeypatch.setattr(processes, "boot_id", lambda: "rebooted")
    (b.path / "d/x").unlink()
    if what == "parent":
        b.delete("d")
    require_held_until_released(a, b, "d/x")


async def no_moves(*_: object) -> bool:
    return False


@pytest.mark.parametrize(("count", "installed"), [(3, 0), (3, 2), (9, 0), (9, 4)])
def test_a_kill_during_a_first_download_asks_nothing(
    a: Person, b: Person, count: int, installed: int
) -> None:
    a.create_files(*map(str, range(count)))
    a.sync()
    kill_during_download(b, Directory, "install_staged", installed)
    assert sum(name.isdecimal() for name in b.names) == installed
    assert not b.sync().failures
    assert are_equal(a, b)
    assert len(b.names) == count


def test_a_download_that_failed_before_a_kill_is_not_taken_for_deleted(
    a: Person, b: Person
) -> None:
    a.create_files("x")
    a.sync()
    with patch.object(Directory, "install_staged", side_effect=OSError("refused")):
        sync_with_failure(b, _Pull, "_record_in_ledger")
    b.sync()
    assert b.texts == {"x": "x"}


def test_a_kill_right_after_an_exchange_does_not_bring_back_the_old_version(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "keep", "x")
    a.write("x", "new")
    a.sync()
    kill_during_download(b, Directory, "_is_unchanged")
    b.delete("x")
    require_held_until_released(a, b, "x")


def test_an_edit_wins_over_the_deletion_of_an_unrecorded_download(a: Person, b: Person) -> None:
    create_and_sync(a, b, "keep")
    a.create_files("x")
    a.sync()
    kill_during_download(b, _Pull, "_record_in_ledger")
    b.delete("x")
    a.write("x", "edited")
    sync(a, b)
    assert b.read("x") == "edited"


def test_a_download_blocked_by_a_case_collision_is_not_matched_to_the_other_file(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("Note", "note"):
        a.write(name, "the same")
        os.utime(a.path / name, ns=(1, 1_234_567_890_123_456_789))
    a.sync()
    fold_case(monkeypatch)
    sync(b, b, b)
    monkeypatch.undo()
    assert len(list(b.path.glob("[Nn]ote"))) == 1
    sync(b, a)
    assert a.names == ["Note", "note"]


def test_a_non_utf_8_symlink_that_clashes_with_a_remote_one_is_reported(
    a: Person, b: Person
) -> None:
    (a.path / "link").symlink_to("plain")
    (b.path / "link").symlink_to("caf\udce9")
    sync(a, b)
    assert [one.path for one in b.sync().problems] == ["link"]


def test_a_kill_during_a_deletion_does_not_delete_recreated_files(a: Person, b: Person) -> None:
    create_and_sync(a, b, "d/x", "d/y")
    shutil.copytree(a.path / "d", a.path.parent / "d")
    a.delete("d")
    a.sync()
    record = PassContext.record_synced

    def killed(work: PassContext, settled: Mapping[str, SyncedState | None]) -> None:
        if None in settled.values():
            raise KeyboardInterrupt
        record(work, settled)

    with patch.object(PassContext, "record_synced", killed), pytest.raises(KeyboardInterrupt):
        b.sync()
    assert b.names == []
    (a.path.parent / "d").rename(a.path / "d")  # with the same times
    sync(a, b, a)
    assert a.all_contents == b.all_contents == ["d/x", "d/y"]


# Interrupted uploads
@pytest.mark.parametrize("restarted", [False, True])
def test_changes_reverted_after_a_kill_stay_reverted(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, *, restarted: bool
) -> None:
    create_and_sync(a, b, "d/x", "d/y")
    a.move("d", "e")
    a.write("e/x", "second")
    sync_with_failure(a, PassContext, "record_commit")
    if restarted:
        forget_commits(monkeypatch)
    a.delete("e")
    a.create_files("d/x", "d/y")
    sync(a, a, b)
    assert a.texts == b.texts == {"d/x": "d/x", "d/y": "d/y"}
    assert a.status().conflicts == b.status().conflicts == ()


@pytest.mark.parametrize("came", [True, False], ids=["came", "never came"])
def test_a_commit_without_response_is_recovered_before_later_changes(
    a: Person, b: Person, *, came: bool
) -> None:
    create_and_sync(a, b, "other")
    a.sync()
    again = ScanScope("retry", frozenset({"x"}), remote=False, all_pending=True)
    a.create_files("x")
    with nullcontext() if came else patch.object(SyncCalls, "commit"):
        sync_with_lost_response(a, again)
    b.sync()
    if came:
        b.delete("x")
        b.sync()  # the server is back at the state that a knows
    a.sync_scope(again)
    sync(a, b)
    assert are_equal(a, b)
    a.write("x", "edited")
    assert a.sync().conflicts == 0


@pytest.mark.parametrize("then", ["a folder", "the same", "an edit", "nothing"])
def test_an_unsent_deletion_does_not_affect_later_changes(a: Person, b: Person, then: str) -> None:
    create_and_sync(a, b, "x")
    look = (a.path / "x").stat()
    a.delete("x")
    sync_with_failure(a, SyncCalls, "commit")
    if then == "a folder":
        a.create_files("x/inside")
    elif then == "the same":
        a.create_files("x")
        os.utime(a.path / "x", ns=(look.st_atime_ns, look.st_mtime_ns))
    elif then == "an edit":
        a.write("x", "second")
    wanted = tree(a.path)
    # Changed rules cause a full listing, which includes unchanged remote files.
    a.options = Options(exclude=("nothing of that name",))
    sync(a, b, a)
    assert tree(a.path) == tree(b.path) == wanted
    assert a.status().conflicts == ()
    if then == "a folder":
        a.move("x", "y")
        sync(a, b)
        assert a.names == b.names == ["y", "y/inside"]


@pytest.mark.parametrize("act", ["edited", "deleted"])
def test_a_dry_run_accounts_for_a_commit_without_response(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch, act: str
) -> None:
    a.create_files("seen")
    a.sync()
    a.create_files("f")
    sync_with_failure(a, PassContext, "record_commit")
    forget_commits(monkeypatch)
    a.write("f", "second") if act == "edited" else a.delete("f")
    dry = a.sync(Options(dry_run=True))
    assert (dry.uploaded, dry.deleted_remote) == ((1, 0) if act == "edited" else (0, 1))
    assert (dry.downloaded, dry.problems) == (0, ())
    assert (a.sync().changes, b.sync().conflicts) == (1, 0)
    assert are_equal(a, b)


def test_a_commit_of_a_symlink_and_a_file_at_one_path_records_the_symlink() -> None:
    sent = SentChange("f", (Kind.SYMLINK, 4, 0, 0, 0, False), content=b"ours")
    reply = CommitReply(
        committed=2,
        deletes=[],
        folders=[],
        files=[CommittedPath(path="/f", version="theirs")],
        links=[CommittedPath(path="/f", version="ours")],
    )
    agreed = synced_states_after_commit([sent], reply, RemoteScope.from_path("/"), is_racy=False)[
        "f"
    ]
    assert agreed is not None
    assert agreed.version == "ours"


@pytest.mark.parametrize("error", [BadRequestError, OverloadedError], ids=["garbled", "put off"])
def test_an_edit_after_an_inconclusive_response_causes_no_self_conflict(
    a: Person, error: type[Exception]
) -> None:
    a.create_files("f")
    a.sync()
    a.write("f", "second")
    sync_with_lost_response(a, error=error)
    a.write("f", "the third")
    assert (a.sync().conflicts, a.all_contents) == (0, ["the third"])


def test_an_edit_after_a_lost_response_overwrites_no_version_of_others(
    a: Person, b: Person
) -> None:
    a.sync()
    b.write("f", "theirs")
    b.sync()
    a.write("f", "ours")
    sync_with_failure(a, PassContext, "record_commit")
    a.write("f", "ours, edited")
    sync(a, b, a)
    assert a.all_contents == b.all_contents == ["ours, edited", "theirs"]


def test_commits_without_response_are_queried_in_order(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.create_files("thing/inside")
    a.sync()
    a.delete("thing")
    a.write("thing", "a file now")
    monkeypatch.setattr("aeorsync.device.folder.upload.push.MAX_CHANGES_PER_COMMIT", 1)
    falling = itertools.count(1 << 60, -1)
    monkeypatch.setattr(randomness, "token_hex", lambda size: f"{next(falling):0{2 * size}x}")
    sent = record_calls(monkeypatch, SyncCalls, "commit")
    asked = record_calls(monkeypatch, SyncCalls, "commit_result")
    sync_with_failure(a, PassContext, "record_commit", ZeroDivisionError())
    first, second = sent
    a.sync()
    assert asked == [first.op, second.op]
    assert a.sync().changes == 0
    assert a.texts == {"thing": "a file now"}


# The client reconnects to a different node
Nodes = tuple[NodeProcess, NodeProcess]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    with pair(tmp_path_factory.mktemp("turning")) as both:
        yield both


INTERVENING_ACTIONS: dict[str, Callable[[Person], None]] = {
    "moved": lambda who: who.move("docs", "papers"),
    "edited": lambda who: who.write("docs/new.txt", "edited by another"),
    "deleted": lambda who: who.delete("docs/new.txt"),
}


@pytest.mark.parametrize("what", INTERVENING_ACTIONS)
def test_later_changes_to_a_commit_without_response_apply_at_another_node(
    a: Person, b: Person, nodes: Nodes, what: str
) -> None:
    a.node = b.node = nodes[0]
    create_and_sync(a, b, "docs/old.txt")
    a.create_files("docs/new.txt")
    sync_with_lost_response(a)
    b.sync()
    INTERVENING_ACTIONS[what](b)
    b.sync()
    await_idle(*nodes)
    wanted, a.node = tree(b.path), nodes[1]
    assert a.sync().conflicts == 0
    b.sync()
    assert tree(a.path) == tree(b.path) == wanted


@pytest.mark.parametrize("what", ["deleted", "renamed"])
def test_a_directory_removed_through_a_lagging_node_is_eventually_removed_everywhere(
    a: Person, b: Person, nodes: Nodes, what: str
) -> None:
    a.node = b.node = nodes[0]
    a.consistency = "eventual"  # waiting for the other node would time out
    create_and_sync(a, b, "docs/old.txt")
    await_idle(*nodes)
    pause(*nodes, is_paused=True)
    create_and_sync(b, a, "docs/new.txt")
    a.node = nodes[1]
    a.delete("docs") if what == "deleted" else a.move("docs", "papers")
    wanted = tree(a.path)
    waiting = {"docs/new.txt"} if what == "deleted" else set()
    assert {one.path for one in a.sync().failures} == waiting
    pause(*nodes, is_paused=False)
    await_idle(*nodes)
    assert a.sync().failures == ()
    await_idle(*nodes)
    b.sync()
    assert tree(a.path) == tree(b.path) == wanted


def test_the_rename_of_a_directory_waits_until_a_lagging_node_has_received_it(
    a: Person, b: Person, nodes: Nodes
) -> None:
    a.node = b.node = nodes[0]
    a.consistency = "eventual"
    create_and_sync(a, b, "other")
    await_idle(*nodes)
    pause(*nodes, is_paused=True)
    create_and_sync(a, b, "client/contract")
    visit = create_public_link(b, "client")
    a.node = nodes[1]
    a.move("client", "miller")
    a.write("client/offer", "for Novak")
    assert "miller" in {problem.path for problem in a.sync().failures}
    pause(*nodes, is_paused=False)
    await_idle(*nodes)
    assert a.sync().failures == ()
    await_idle(*nodes)
    b.sync()
    assert b.texts.keys() == {"other", "miller/contract", "client/offer"}
    assert (visit("contract"), visit("offer")) == ("client/contract", None)


@pytest.mark.parametrize(
    ("denied", "new_path", "saved"),
    [("work/pay", "pay", "pay"), ("work", "jobs", "jobs/pay"), ("work", "jobs", "jobs/new")],
)
def test_a_denial_covers_a_save_on_a_node_that_has_not_received_the_rename(
    a: Person, c: Person, nodes: Nodes, denied: str, new_path: str, saved: str
) -> None:
    a.node = c.node = nodes[0]
    a.consistency = c.consistency = "eventual"
    a.create_files("work/pay", "open")
    a.sync()
    deny(c, denied)
    await_idle(*nodes)
    pause(*nodes, is_paused=True)
    try:
        a.move(denied, new_path)
        a.sync()
        a.node = c.node = nodes[1]
        a.write(saved, "secret")
        a.sync()
        c.sync()
        assert c.all_contents == []  # the node lacks a change, so the reader is suspended
    finally:
        pause(*nodes, is_paused=False)
    await_idle(*nodes)
    assert a.sync().failures == ()
    await_idle(*nodes)
    resume(a)
    c.sync()
    assert a.texts[saved] == "secret"
    assert c.all_contents == ["open"]


def test_a_denial_follows_a_second_rename_that_waited_for_a_lagging_node(
    a: Person, c: Person, nodes: Nodes
) -> None:
    a.node = c.node = nodes[0]
    a.consistency = c.consistency = "eventual"
    a.create_files("work/pay", "open")
    a.sync()
    deny(c, "work")
    await_idle(*nodes)
    pause(*nodes, is_paused=True)
    a.move("work", "jobs")
    a.sync()
    a.node = nodes[1]
    a.move("jobs", "staff")
    a.sync()
    pause(*nodes, is_paused=False)
    await_idle(*nodes)
    assert a.sync().failures == ()
    await_idle(*nodes)
    resume(a)  # the lagging node was told that it lacks a change
    await_idle(*nodes)
    c.sync()
    assert c.all_contents == ["open"]
    assert a.names == ["open", "staff", "staff/pay"]


@pytest.mark.parametrize("name", ["contract", "new"])
def test_a_write_that_crosses_an_archiving_is_not_served_by_the_new_folders_link(
    a: Person, b: Person, nodes: Nodes, name: str
) -> None:
    a.node, b.node = nodes
    a.consistency = b.consistency = "eventual"
    a.create_files("client/contract")
    a.sync()
    await_idle(*nodes)
    b.sync()
    pause(*nodes, is_paused=True)
    a.move("client", "miller")
    a.write("client/offer", "for Novak")
    a.sync()
    visit = create_public_link(a, "client")
    b.write(f"client/{name}", "for Miller")
    b.sync()
    pause(*nodes, is_paused=False)
    await_idle(*nodes)
    a.sync()
    assert visit(name) is None
    assert "for Miller" in a.all_contents


def test_a_directory_returns_if_it_is_restored_after_an_unrecorded_removal(
    a: Person, b: Person
) -> None:
    a.write("other", "other")
    (a.path / "empty").mkdir()
    sync(a, b)
    (a.path / "empty").rmdir()
    a.sync()
    sync_with_failure(b, LocalWriter, "delete_entries")
    (b.path / "empty").rmdir()  # as if the client had been killed just after this
    a.root_request("POST", "/files/restore", json={"path": f"{a.remote}/empty"})
    # The scan, which cleans up after the crash, may end after the remote changes are stored.
    scan = ChangeCollector.scan

    def slow_scan(collector: ChangeCollector):
        time.sleep(0.3)
        return scan(collector)

    with patch.object(ChangeCollector, "scan", slow_scan):
        b.sync()
    a.sync()
    assert a.names == b.names == ["empty", "other"]


@pytest.mark.parametrize("is_recreated", [False, True])
def test_an_interrupted_removal_applies_only_to_the_deleted_directory(
    a: Person, b: Person, *, is_recreated: bool
) -> None:
    a.write("other", "other")
    (a.path / "empty").mkdir()
    a.sync()
    b.sync()
    (a.path / "empty").rmdir()
    a.sync()
    with (
        patch.object(LocalWriter, "delete_entries", side_effect=KilledError),
        pytest.raises(KilledError),
    ):
        b.sync()
    if is_recreated:
        (b.path / "next").mkdir()  # while the old one exists, so that it gets another inode
        (b.path / "empty").rmdir()
        (b.path / "next").rename(b.path / "empty")
    b.sync()
    a.sync()
    assert a.names == b.names == (["empty", "other"] if is_recreated else ["other"])
