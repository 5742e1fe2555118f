"""A new signing key voids every ETag. A folder must still end as it would without the new key."""

import pytest

from aeorsync.client.private.server import PrivateServer
from aeorsync.core.private.seals import MAX_INITIAL_WRITER
from aeorsync.device.folder.model.events import Problem
from aeorsync.device.folder.observe import forgeries
from aeorsync.device.folder.pair import ScanScope
from aeorsync.errors import UnavailableError
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    InProcessPerson,
    are_equal,
    create_and_sync,
    create_conflict,
    edit_concurrently,
    sync,
    sync_with_lost_response,
)
from tests.support.nodes.hosts import KilledError
from tests.support.private.folders import PrivateFolderSetup

ROOT = "/docs"


@pytest.fixture(params=[False, True], ids=["plain", "private"])
def person(request, host, loop, tmp_path, monkeypatch):
    monkeypatch.setattr(forgeries, "RECHECK_DELAY_S", 0)
    api_key = host.here.make_key()[0]

    class InProcessSetup(PrivateFolderSetup):
        def call(self, act):
            return loop.run(act(host.client()))

    setup = InProcessSetup(None, ROOT, tmp_path) if request.param else None

    def add_person(name):
        who = InProcessPerson(tmp_path / name, host, NO_DELETE_LIMIT, loop)
        who.remote, who.token = ROOT, api_key
        if setup:
            writer = MAX_INITIAL_WRITER + ord(name)
            who.private = lambda client: PrivateServer(client, ROOT, setup.key, writer=writer)
        return who

    return add_person


ONLY_PLAIN = pytest.mark.parametrize("person", [False], ids=["plain"], indirect=True)


@pytest.fixture
def rotate(host, loop):
    return lambda: loop.run(host.replace_signing_key())


def converge(*people):
    """Sync until all folders are equal, without a problem. Return their files."""
    for who in (*people, *people):
        assert not who.sync().problems
    assert people[0].all_contents == people[-1].all_contents
    return people[0].texts


def test_an_unchanged_folder_transfers_nothing(a, b, rotate):
    create_and_sync(a, b, "x", "d/y")
    rotate()
    for who in (a, b):
        outcome = who.sync()
        assert (outcome.changes, outcome.conflicts, outcome.problems) == (0, 0, ())


@pytest.mark.parametrize("is_sent_before", [False, True], ids=["unsent", "sent"])
def test_edits_renames_and_deletions_of_both_sides_arrive(a, b, rotate, is_sent_before):
    for name in "ab":
        create_and_sync(a, b, *(f"{name}-{path}" for path in ("edit", "gone", "old", "dir/x")))
    for name, who in (("a", a), ("b", b)):
        who.write(f"{name}-edit", "edited")
        who.write(f"{name}-added", "added")
        who.delete(f"{name}-gone")
        who.move(f"{name}-old", f"{name}-new")
        who.move(f"{name}-dir", f"{name}-moved")
    if is_sent_before:
        b.sync()
    rotate()
    expected = {}
    for name in "ab":
        expected |= {f"{name}-edit": "edited", f"{name}-added": "added"}
        expected |= {f"{name}-new": f"{name}-old", f"{name}-moved/x": f"{name}-dir/x"}
    assert converge(a, b) == expected
    assert are_equal(a, b)


def test_two_edits_of_a_file_are_both_kept(a, b, rotate):
    edit_concurrently(a, b)
    b.sync()
    rotate()
    assert sorted(converge(a, b).values()) == ["by a", "by b"]


@pytest.mark.parametrize("is_edit_first", [False, True])
def test_an_edit_survives_a_concurrent_deletion(a, b, rotate, is_edit_first):
    create_and_sync(a, b, "x", "other")
    a.write("x", "edited")
    b.delete("x")
    (a if is_edit_first else b).sync()
    rotate()
    assert converge(a, b) == {"x": "edited", "other": "other"}


@ONLY_PLAIN
@pytest.mark.parametrize("is_edit_first", [False, True])
@pytest.mark.parametrize(("old", "new", "file"), [("d", "e", "e/x"), ("d/x", "d/y", "d/y")])
def test_an_edit_follows_a_concurrent_rename(a, b, rotate, is_edit_first, old, new, file):
    create_and_sync(a, b, "d/x")
    a.write("d/x", "edited")
    b.move(old, new)
    (a if is_edit_first else b).sync()
    rotate()
    assert converge(a, b) == {file: "edited"}


@ONLY_PLAIN
def test_edits_of_different_lines_are_still_merged(a, b, host, rotate):
    host.repository.policies.update("/", {"conflicts": "merge"}).result()
    a.write("note", "one\ntwo\nthree\n")
    sync(a, b)
    a.write("note", "ONE\ntwo\nthree\n")
    b.write("note", "one\ntwo\nTHREE\n")
    b.sync()
    rotate()
    assert converge(a, b) == {"note": "ONE\ntwo\nTHREE\n"}


@pytest.mark.parametrize(
    ("action", "has_synced_since"), [("delete", True), ("edit", False), ("choose", False)]
)
def test_a_conflict_can_still_be_resolved(a, b, rotate, action, has_synced_since):
    create_conflict(a, b)
    [copy] = a.copies
    visible, hidden = a.read("f.txt"), a.read(copy)
    rotate()
    if has_synced_since:
        sync(a, b)
    match action:
        case "delete":
            a.delete(copy)
            expected = [visible]
        case "edit":
            a.write(copy, "edited")
            expected = [visible, "edited"]
        case _:
            a.move(copy, "f.txt")
            expected = [hidden]
    assert sorted(converge(a, b).values()) == sorted(expected)


@pytest.mark.parametrize("is_resolved_before", [False, True])
def test_a_resolved_conflict_does_not_return_from_another_computer(
    a, b, rotate, is_resolved_before
):
    create_conflict(a, b)
    if not is_resolved_before:
        rotate()
        sync(a, b)
    b.delete(*b.copies)
    b.sync()
    expected = b.texts
    if is_resolved_before:
        rotate()
    assert converge(a, b) == expected


def test_a_save_of_an_open_document_does_not_replace_an_unread_download(a, b, rotate):
    b.write("doc", "draft\n")
    sync(b, a)
    a.read("doc")
    b.write("doc", "Bob's afternoon\ndraft\n")
    sync(b, a)
    rotate()
    a.sync()
    a.write("doc", "Ada's comma\ndraft\n")
    assert sorted(converge(a, b).values()) == ["Ada's comma\ndraft\n", "Bob's afternoon\ndraft\n"]


def test_changes_that_are_sent_before_the_new_key_is_noticed_arrive(a, b, loop, rotate):
    create_and_sync(a, b, "edited", "deleted", "old")
    a.sync()
    rotate()
    a.write("edited", "by a")
    a.delete("deleted")
    a.move("old", "new")
    expected, events = a.texts, []

    async def sync_as_a_watching_client():
        async with a.opened() as folder:
            scope = ScanScope(frozenset({"edited", "deleted", "old", "new"}), remote=False)
            return await folder._run_until_done(scope, events.append)

    loop.run(sync_as_a_watching_client())
    assert [event for event in events if isinstance(event, Problem)] == []
    b.sync()
    assert b.texts == converge(a, b) == expected


def test_an_upload_that_the_rotation_interrupts_is_completed(a, b, host, big):
    create_and_sync(a, b, "film")
    a.write("film", big)

    def rotate_once(path, is_done):
        if (
            path.startswith("/blobs/commit")
            and not is_done
            and not host.here.node.previous_fingerprints
        ):
            return host.replace_signing_key()
        return None

    a.hook = rotate_once
    assert not a.sync().problems
    assert host.here.node.previous_fingerprints
    b.sync()
    assert (b.names, (b.path / "film").read_bytes()) == (["film"], big)


@ONLY_PLAIN
def test_an_edit_whose_response_was_lost_is_no_conflict(a, b, rotate):
    create_and_sync(a, b, "x")
    a.write("x", "first")
    sync_with_lost_response(a, error=UnavailableError)
    rotate()
    a.write("x", "second")
    assert converge(a, b) == {"x": "second"}


@pytest.mark.parametrize("request_number", [3, 4])
def test_a_client_that_is_killed_while_it_adopts_the_key_loses_no_edit(
    a, b, rotate, request_number
):
    create_and_sync(a, b, "ours", "theirs", "gone")
    a.write("ours", "by a")
    b.write("theirs", "by b")
    b.delete("gone")
    b.sync()
    rotate()
    requests = []

    def kill(path, _):
        requests.append(path)
        if len(requests) == 2 * request_number:
            raise KilledError

    a.hook = kill
    with pytest.raises(KilledError):
        a.sync()
    a.hook = None
    assert converge(a, b) == {"ours": "by a", "theirs": "by b"}


def test_work_that_a_restored_server_lacks_is_kept_although_the_key_is_new(
    a, b, host, loop, rotate
):
    create_and_sync(a, b, "edited", "unchanged")
    loop.run(host.back_up())
    a.write("edited", "after the backup")
    a.create_files("added", "folder/added")
    sync(a, b)
    expected = a.texts
    loop.run(host.restore_backup())
    rotate()
    assert converge(a, b) == expected


def test_an_edit_that_a_restored_server_lacks_survives_another_edit_before_its_upload(
    a, b, host, loop, rotate
):
    create_and_sync(a, b, "x")
    loop.run(host.back_up())
    a.write("x", "by a")
    a.sync()
    loop.run(host.restore_backup())
    rotate()

    def kill_before_upload(path, _):
        if path.startswith("/blobs/commit"):
            raise KilledError

    a.hook = kill_before_upload
    with pytest.raises(KilledError):
        a.sync()
    a.hook = None
    b.sync()
    b.write("x", "by b")
    b.sync()
    assert sorted(converge(a, b).values()) == ["by a", "by b"]
