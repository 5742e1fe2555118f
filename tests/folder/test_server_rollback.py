"""No local file is lost when the server is restored from a backup or lags behind."""

import asyncio
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.private.layout import MARKER_CONTENT
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Settled, Side
from aeorsync.device.folder.model.local import path_and_ancestors
from aeorsync.device.folder.model.options import Options, RestorePass, RestoreStep
from aeorsync.device.folder.observe.changes import OtherClusterError
from aeorsync.device.folder.transfers import MAX_REQUEST_BYTES
from aeorsync.node.api import commits
from aeorsync.wire.peer_states import PeerState, SyncStatus
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    PULL,
    PUSH,
    InProcessPerson,
    Person,
    PersonFactory,
    are_equal,
    create_and_sync,
    create_conflict,
    edit_concurrently,
    has_event,
    sync,
)
from tests.support.api.nodes import StandaloneMember
from tests.support.folders.synced_folders import tree
from tests.support.nodes.hosts import Host, KilledError, pull
from tests.support.seeded import seeded_bytes
from tests.support.storage.repositories import get


@pytest.fixture
def person(hosted: PersonFactory) -> PersonFactory:
    return hosted


def forget_cluster_name(who: Person) -> None:
    """Make a ledger look as if it predated the names of clusters."""
    with Ledger(who.ledger) as ledger:
        ledger.journal.cluster = None


def sync_and_kill_after_commit(who: Person) -> None:
    """Run a pass that is killed before the first request after its commit."""
    answered: list[str] = []

    def hook(path: str, is_done: bool) -> None:  # noqa: FBT001 - as it is called
        if answered and not is_done:
            raise KilledError
        if is_done and path == "/blobs/commit":
            answered.append(path)

    # The server has more changes than the commit response reports.
    more = patch.object(commits._CommitOperation, "_position_after_commit", lambda *_: None)
    with more, patch.object(who, "hook", hook), pytest.raises(KilledError):
        who.sync()


def commit_and_lose(who: InProcessPerson, change: Callable[[], object]) -> None:
    """Commit a change to ``x`` and ``y``, kill the client, and restore the server.

    The backup also knows the client's cursor, so the client gets no sign of the restore.
    """
    who.create_files("x", "y")
    who.sync()
    who.loop.run(who.host.back_up())
    change()
    sync_and_kill_after_commit(who)
    who.loop.run(who.host.restore_backup())


@pytest.mark.parametrize("name", ["x", "new"])
def test_changes_that_the_server_silently_lost_are_uploaded_again(
    a: Person, b: Person, name: str
) -> None:
    commit_and_lose(a, lambda: a.write(name, "after"))
    sync(a, b)
    assert a.sync().changes == 0
    assert a.texts == b.texts == {"x": "x", "y": "y", name: "after"}


@pytest.mark.parametrize(("count", "size"), [(20, 8000), (1, 12_000_000)])
def test_files_that_the_server_lost_are_sent_again_in_one_commit(
    a: InProcessPerson, b: Person, count: int, size: int
) -> None:
    create_and_sync(a, b, "x")
    a.loop.run(a.host.back_up())
    for number in range(count):
        a.write(f"note {number}", seeded_bytes(size))
    a.sync()
    a.loop.run(a.host.restore_backup())
    requests = []
    a.hook = lambda path, is_done: None if is_done else requests.append(path)
    sync(a, b)
    assert requests.count("/blobs/commit") == 1
    assert are_equal(a, b)


@pytest.mark.parametrize("name", ["x", "new"])
@pytest.mark.parametrize("is_remounted", [False, True])
@pytest.mark.parametrize("is_silent", [False, True])
def test_a_large_file_that_the_server_lost_is_uploaded_again(
    a: InProcessPerson, b: Person, name: str, *, is_remounted: bool, is_silent: bool
) -> None:
    content = b"v" * (MAX_REQUEST_BYTES + 1)
    if is_silent:
        commit_and_lose(a, lambda: a.write(name, content))
    else:
        create_and_sync(a, b, "x", "y")
        a.loop.run(a.host.back_up())
        a.write(name, content)
        a.sync()
        a.loop.run(a.host.restore_backup())
    if is_remounted:
        shutil.copy2(a.path / name, a.path / "copy")
        a.move("copy", name)
    sync(a, a, b)
    assert a.sync().changes == 0
    assert (a.path / name).read_bytes() == content
    assert are_equal(a, b)


def test_a_lost_large_file_that_was_saved_just_before_its_upload_is_uploaded_again(
    a: InProcessPerson, b: Person
) -> None:
    content = b"v" * (MAX_REQUEST_BYTES + 1)
    # On a disk with coarse timestamps, every scan must read such a file again.
    with patch("aeorsync.device.folder.model.local.TIMESTAMP_RESOLUTION_NS", 3600 * 10**9):
        commit_and_lose(a, lambda: a.write("x", content))
        sync(a, a, b)
    assert (b.path / "x").read_bytes() == content


@pytest.mark.parametrize("another", ["edits", "deletes"])
def test_an_edit_that_the_server_lost_survives_changes_by_another_client(
    a: Person, b: Person, another: str
) -> None:
    commit_and_lose(a, lambda: a.write("x", "after"))
    b.sync()
    b.write("x", "by b") if another == "edits" else b.delete("x")
    sync(b, a, b)
    assert a.read("x") in {"after", "by b"}
    assert (
        a.all_contents
        == b.all_contents
        == (["after", "by b", "y"] if another == "edits" else ["after", "y"])
    )


@pytest.mark.parametrize("step", [RestoreStep.APPLY, RestoreStep.REFILL])
def test_a_restore_downloads_held_files_whose_deletion_the_server_lost(
    a: InProcessPerson, step: RestoreStep
) -> None:
    names = [f"old/{number}" for number in range(12)]
    a.create_files("x", *names)
    a.sync()
    a.loop.run(a.host.back_up())
    a.delete("old")
    a.sync(NO_DELETE_LIMIT)
    a.sync()
    a.loop.run(a.host.restore_backup())
    with pytest.raises(MassDeletionError):
        a.sync()
    a.sync(Options(restore=RestorePass(step, "old")))
    assert a.sync().changes == 0
    assert a.texts.keys() == {"x", *names}


def requests_of_sync(who: InProcessPerson) -> list[str]:
    """Run a pass and return the paths of its requests."""
    paths: list[str] = []
    with patch.object(who, "hook", lambda path, is_done: None if is_done else paths.append(path)):
        who.sync()
    return paths


@pytest.mark.parametrize("options", [Options(), PULL], ids=["both ways", "download only"])
def test_a_successor_of_the_synced_version_is_downloaded_without_a_query(
    a: Person, b: InProcessPerson, options: Options
) -> None:
    b.options = options
    create_and_sync(a, b, "x", "y")
    a.write("x", "after")
    a.sync()
    assert requests_of_sync(b) == ["/sync/diff", "/sync/chunks"]
    assert b.read("x") == "after"


@pytest.mark.parametrize("reason", ["deletion", "listing", "earlier pass", "unnamed cluster"])
def test_other_changes_are_queried(a: Person, b: InProcessPerson, reason: str) -> None:
    create_and_sync(a, b, "x", "y")
    a.delete("x") if reason == "deletion" else a.write("x", "after")
    a.sync()
    if reason == "listing":
        with Ledger(b.ledger) as ledger:
            ledger.journal.cursor = None
    elif reason == "earlier pass":
        b.sync(PUSH)
    elif reason == "unnamed cluster":
        forget_cluster_name(b)
    assert "/sync/seen" in requests_of_sync(b)
    assert a.texts == b.texts


def test_many_edits_on_a_restored_server_do_not_pass_for_successors_of_a_lost_edit(
    a: InProcessPerson, b: Person
) -> None:
    commit_and_lose(a, lambda: a.write("x", "after"))
    b.sync()
    for number in range(5):
        b.write("x", f"edit {number}")
        b.sync()
    assert "/sync/seen" in requests_of_sync(a)
    assert a.all_contents == ["after", "edit 4", "y"]


def test_folders_converge_after_the_server_lost_a_deletion(a: Person, b: Person) -> None:
    commit_and_lose(a, lambda: a.delete("x"))
    sync(a, b, a)
    assert are_equal(a, b)
    assert a.read("y") == "y"


@pytest.mark.parametrize("name", ["old", "new"])
def test_acknowledged_changes_that_the_server_lost_are_uploaded_again(
    a: Person, b: Person, host: Host, loop: asyncio.Runner, name: str
) -> None:
    a.create_files("old", "gone")
    a.sync()
    loop.run(host.back_up())
    a.write(name, "after")
    a.delete("gone")
    a.sync()
    loop.run(host.restore_backup())
    sync(b, a, b)
    assert a.texts == b.texts == {"old": "old", name: "after"}


@pytest.mark.parametrize("name", ["old", "new"])
def test_local_changes_that_an_unverified_server_lost_are_not_discarded(
    a: Person, host: Host, loop: asyncio.Runner, name: str
) -> None:
    a.create_files("old")
    a.sync()
    loop.run(host.back_up())
    a.write(name, "after")
    a.sync()
    loop.run(host.restore_backup())
    forget_cluster_name(a)
    with pytest.raises(MassDeletionError):
        a.sync()
    assert a.texts == {"old": "old", name: "after"}


def test_the_recommended_release_command_accepts_a_rolled_back_server(
    a: Person, b: Person, host: Host, loop: asyncio.Runner
) -> None:
    a.write("x", "old")
    a.sync()
    loop.run(host.back_up())
    a.write("x", "new")
    a.sync()
    b.sync(PULL)
    loop.run(host.restore_backup())
    with pytest.raises(MassDeletionError) as asked:
        b.sync(PULL)
    assert holds.release_command(b.path, Side.LOCAL) in asked.value.message
    with Ledger(b.ledger) as ledger:
        holds.release_deletions(ledger, Side.LOCAL)
    b.sync(PULL)
    assert b.texts == {"x": "old"}


@pytest.mark.parametrize(
    "yes", [NO_DELETE_LIMIT, Options(confirmed_paths=frozenset("x"))], ids=["flag", "terminal"]
)
def test_a_pull_only_client_asks_before_accepting_a_rolled_back_server(
    a: Person, b: Person, host: Host, loop: asyncio.Runner, yes: Options
) -> None:
    a.write("x", "old")
    a.sync()
    loop.run(host.back_up())
    a.write("x", "new")
    a.sync()
    b.sync(PULL)
    loop.run(host.restore_backup())
    with pytest.raises(MassDeletionError, match="1 replaced") as asked:
        b.sync(PULL)
    assert (b.texts, asked.value.paths) == ({"x": "new"}, {"x"})
    b.sync(replace(yes, direction=Direction.PULL))
    assert b.texts == {"x": "old"}


def test_a_listing_restarts_if_the_server_is_restored_during_it(
    a: Person,
    b: Person,
    c: Person,
    host: Host,
    loop: asyncio.Runner,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("aeorsync.wire.limits.MAX_PAGE", 2)
    b.create_files(*"012345")
    b.sync()
    b.delete("0")
    b.sync()
    loop.run(host.back_up())
    b.write("0", "again")
    sync(b, a)
    done: list[str] = []

    async def replaced(path: str, is_done: bool) -> None:  # noqa: FBT001 - as it is called
        if is_done and path == "/sync/diff" and not done:
            done.append(path)
            await host.restore_backup()

    a.hook, a.options = replaced, replace(NO_DELETE_LIMIT, exclude=("*.tmp",))
    sync(a, a, c)
    assert done
    assert are_equal(a, c)


# Cases that are not a rollback of the server
def test_a_deletion_by_a_client_that_saw_the_version_is_applied_locally(
    a: Person, b: Person
) -> None:
    a.create_files("x")
    sync_and_kill_after_commit(a)
    b.sync()
    b.delete("x")
    sync(b, a)
    assert a.texts == {}


def test_a_file_recreated_after_a_deletion_is_downloaded(a: Person, b: Person) -> None:
    create_and_sync(a, b, "d/x")
    a.delete("d")
    sync(a, b)
    b.create_files("d/x")
    b.sync()
    a.sync(Options(exclude=("*.tmp",)))  # changed rules cause a new full listing
    assert a.all_contents == ["d/x"]


def test_a_write_only_key_uploads_nothing_twice(a: Person, host: Host) -> None:
    a.token, _ = host.here.make_key(rules=(KeyRule("/**", "c-u-----"), KeyRule("/", "c-u-----")))
    for text in ("1", "22"):
        a.write("x", text)
        assert a.sync().uploaded <= 2
        assert a.sync().uploaded == 0
        assert a.texts == {"x": text}
        assert get(host.repository, "/x") == text.encode()


# A lagging node
def switch_to_lagging_node(who: InProcessPerson, late: Host) -> None:
    """Edit, create and delete files that ``late`` does not receive, then switch to that node."""
    who.create_files("x", "y", "gone", "d/gone")
    who.sync()
    who.loop.run(pull(late, who.host))
    who.write("x", "after")
    who.write("y", "after")
    who.create_files("e/new")
    (who.path / "empty").mkdir()
    who.delete("gone", "d")
    who.sync()
    who.host = late


def test_edits_through_a_lagging_node_cause_no_conflict_with_own_versions(
    a: Person, b: Person, host: Host, hosts: Callable[..., Host], loop: asyncio.Runner
) -> None:
    switch_to_lagging_node(a, late := hosts(2))
    a.write("y", "later")
    for _ in range(2):
        a.sync()
        assert a.texts == {"x": "after", "y": "later", "e/new": "e/new"}
        loop.run(pull(late, host))
        loop.run(pull(host, late))
    b.sync()
    assert are_equal(a, b)


class LaggingMember(StandaloneMember):
    """A member with a peer that has newer changes and is currently unreachable."""

    def peers(self) -> list[object]:
        facts = {"node_id": 3, "address": "http://peer", "label": None, "state": "active"}
        facts |= {"last_sync_at": None, "sync_status": SyncStatus(), "sync_paths": None}
        return [PeerState(**facts, reason=None, since=0, behind_since=1)]  # type: ignore[arg-type]

    async def trigger_sync(self) -> None:
        pass


@pytest.mark.parametrize("direction", Direction)
@pytest.mark.parametrize("is_named", [False, True])
def test_a_version_that_a_node_has_not_received_yet_is_left_unchanged(
    a: Person, hosts: Callable[..., Host], *, direction: Direction, is_named: bool
) -> None:
    switch_to_lagging_node(a, late := hosts(2, member=LaggingMember()))
    if not is_named:
        forget_cluster_name(a)
    before = tree(a.path)
    for _ in range(2):
        a.sync(Options(direction=direction))
        assert tree(a.path) == before
    assert get(late.repository, "/x") == b"x"


def test_one_of_two_unverified_servers_behind_one_address_may_lag(
    a: Person, host: Host, hosts: Callable[..., Host], loop: asyncio.Runner
) -> None:
    switch_to_lagging_node(a, late := hosts(2))
    forget_cluster_name(a)
    before = tree(a.path)
    with pytest.raises(MassDeletionError):
        a.sync()
    loop.run(pull(late, host))
    assert a.sync().changes == 0
    assert tree(a.path) == before


# A different server
def test_a_different_cluster_is_refused_until_the_ledger_is_deleted(
    a: Person, b: Person, hosts: Callable[..., Host]
) -> None:
    a.write("both", "of the first")
    a.sync()
    other = a.host = b.host = hosts(2, signing_key=SigningKey(bytes(range(32))))
    a.token = b.token = other.here.make_key()[0]
    b.write("both", "of the second")
    b.sync()
    a.create_files("y")
    for options in (Options(), NO_DELETE_LIMIT):
        with pytest.raises(OtherClusterError, match="another cluster"):
            a.sync(options)
    assert (a.all_contents, get(other.repository, "/y")) == (["of the first", "y"], None)
    a.ledger.unlink()
    sync(a, b)
    assert a.all_contents == b.all_contents == ["of the first", "of the second", "y"]


def test_a_cluster_with_a_new_signing_key_is_the_same_one(
    a: Person, b: Person, host: Host, loop: asyncio.Runner
) -> None:
    create_and_sync(a, b, "x", "y", "gone", "back")
    for who in (a, b):
        who.delete("back")
        who.sync()
    b.write("y", "by b")
    b.write("back", "by b")
    b.delete("gone")
    b.sync()
    loop.run(host.stop())
    secret, formerly = bytes(range(32)), (host.here.node.cluster,)
    host.changes = {
        "signing_key": SigningKey(secret),
        "seal_secret": secret,
        "previous_fingerprints": formerly,
    }
    loop.run(host.start())
    a.token = b.token = host.here.make_key()[0]
    a.write("x", "by a")
    sync(a, b, a)
    assert a.texts == b.texts == {"x": "by a", "y": "by b", "back": "by b"}


def test_a_client_requested_full_listing_is_also_checked_for_a_rollback(
    a: Person, b: Person, hosts: Callable[..., Host]
) -> None:
    a.create_files("x")
    (a.path / "link").symlink_to("x")
    a.sync()
    a.host = b.host = hosts(2)
    (b.path / "link").symlink_to("elsewhere")
    b.sync()
    forget_cluster_name(a)
    with pytest.raises(MassDeletionError, match=r"1 files .* 1 replaced"):
        a.sync(Options(exclude=("*.tmp",)))
    assert ((a.path / "link").readlink(), a.read("x")) == (Path("x"), "x")


@pytest.mark.parametrize("knows_of_lag", [True, False])
@pytest.mark.parametrize("inside", [["x"], ["x", "empty/"], ["x", "deep/y"], ["empty/"]], ids=str)
def test_a_lagging_node_does_not_bring_back_the_old_name_of_a_directory(
    a: Person,
    host: Host,
    hosts: Callable[..., Host],
    loop: asyncio.Runner,
    *,
    inside: list[str],
    knows_of_lag: bool,
) -> None:
    late = hosts(2, member=LaggingMember()) if knows_of_lag else hosts(2)
    a.create_files("other")
    for name in inside:
        (a.path / "old" / name).mkdir(parents=True) if name[-1] == "/" else a.create_files(
            f"old/{name}"
        )
    a.sync()
    loop.run(pull(late, host))
    a.move("old", "new")
    a.sync()
    before, a.host = a.names, late
    for _ in range(2):
        a.sync()
        # Directories have no versions, so only a file or the node itself can reveal the lag.
        assert a.names == before or not knows_of_lag
        assert "old" not in a.names or not (knows_of_lag or "x" in inside)
    loop.run(pull(late, host))
    loop.run(pull(host, late))
    assert not a.sync().problems
    assert a.names == before


@pytest.mark.parametrize("change", ["d/x", "d/deep/y", "d/new/"])
def test_a_directory_that_a_change_on_a_lagging_node_brought_back_can_be_deleted_again(
    a: Person, b: Person, hosts: Callable[..., Host], loop: asyncio.Runner, *, change: str
) -> None:
    host, late = a.host, hosts(2, member=LaggingMember())
    create_and_sync(a, b, "other", "d/x", "d/deep/y")
    loop.run(pull(late, host))
    a.delete("d")
    a.sync()
    a.host = b.host = late
    (b.path / change).mkdir() if change.endswith("/") else b.write(change, "by b")
    b.sync()
    a.sync()
    # The directories on the way to the change return, and nothing else does.
    assert set(a.names) == {"other", *path_and_ancestors(change.rstrip("/"))} - {""}
    a.delete("d")
    loop.run(pull(late, host))
    sync(a, b, a)
    assert a.names == b.names == ["other"]


def test_a_conflict_copy_that_the_server_lost_is_uploaded_again(
    a: InProcessPerson, b: Person
) -> None:
    create_and_sync(a, b, "x")
    a.loop.run(a.host.back_up())
    a.write("x", "from a")
    b.write("x", "from b")
    sync(a, b, a)
    a.loop.run(a.host.restore_backup())
    sync(a, a, b, a, b)
    assert a.all_contents == b.all_contents == ["from a", "from b"]


@pytest.mark.parametrize("has_unsent_work", [False, True])
def test_a_server_restored_to_before_a_conversion_keeps_the_files(a, b, has_unsent_work):
    async def convert() -> None:
        async with a.client() as client:
            await client.put("/taxes.private/.aeorsyncignore", b"*\n")
            await client.delete("/taxes", recursive=True)
            await client.put("/taxes", MARKER_CONTENT)

    a.create_files("x", "y", "z", "taxes/form", "taxes/2026/form")
    a.sync()
    a.loop.run(a.host.back_up())
    if has_unsent_work:
        a.write("taxes/receipt", "secret")
    a.loop.run(convert())
    a.sync()
    a.loop.run(a.host.restore_backup())
    sync(a, a, b)
    assert {"taxes/form", "taxes/2026/form"} <= b.texts.keys()
    assert "secret" not in b.all_contents


def test_a_conflict_that_a_node_has_not_received_yet_is_not_called_resolved(a, b, hosts):
    first, late = a.host, hosts(2, member=LaggingMember())
    edit_concurrently(a, b)
    a.loop.run(pull(late, first))
    sync(b, a)
    a.host = late
    a.write("f.txt", "edited again")
    for _ in range(2):
        assert [problem.path for problem in a.sync().problems] == ["f.txt"]
        assert not has_event(a, Settled)
    a.loop.run(pull(late, first))
    assert a.sync().problems == ()
    assert set(a.all_contents) == {"edited again", "by b"}


@pytest.mark.parametrize("first", ["a", "b"])
def test_a_lost_rename_leaves_no_version_of_a_conflict_at_the_old_path(a, b, first):
    create_and_sync(a, b, "old/other", "old/plan")
    create_conflict(a, b, path="old/plan")
    a.loop.run(a.host.back_up())
    a.move("old", "new")
    sync(a, b)
    renamed = dict(a.texts)
    a.loop.run(a.host.restore_backup())
    sync(*([a, b] if first == "a" else [b, a]))
    sync(a, b)
    assert sorted(a.texts.values()) == sorted(b.texts.values()) == sorted(renamed.values())
    assert [path for path in {*a.texts, *b.texts} if not path.startswith("new/")] == []


@pytest.mark.parametrize("is_oldest", [False, True])
def test_a_repeated_rename_keeps_a_version_that_joined_the_conflict_since(a, b, c, is_oldest):
    create_and_sync(a, b, "old/other", "old/plan")
    c.sync()
    create_conflict(a, b, path="old/plan")
    a.loop.run(a.host.back_up())
    a.move("old", "new")
    sync(a, b)
    a.loop.run(a.host.restore_backup())
    c.write("old/plan", "by c")
    if is_oldest:
        os.utime(c.path / "old/plan", (1, 1))
    sync(c, a, b)
    sync(a, b, c)
    for who in (a, b, c):
        assert {"by a", "by b", "by c"} <= set(who.texts.values())
