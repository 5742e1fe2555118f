"""No deletion reaches the server before the new file that may be its replacement."""

import asyncio
import os
import random
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Never

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.deletion_order import DeletionOrder, WaitingDeletions
from aeorsync.device.folder.model.events import ProblemReason, Side
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.stages import waiting_deletions
from aeorsync.device.folder.upload import push
from aeorsync.device.folder.upload.large_files import LargeUpload
from aeorsync.device.folder.watch import triggers
from aeorsync.errors import TooLargeError
from aeorsync.system import files
from aeorsync.wire.blobs import CommitReply, CommitRequest
from tests.folder.scenarios import (
    Person,
    create_and_sync,
    create_conflict,
    idle,
    paths_and_reasons,
    sync,
    watching_all,
)
from tests.support.folders import slices
from tests.support.messages import assert_mentions
from tests.support.timing.loops import until

HELD, REFUSED = ProblemReason.HELD, ProblemReason.REFUSED


class Gate:
    """Refuses the uploads of some names, and keeps track of the files that commits leave."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.refuses: Callable[[str], bool] = lambda _: False
        self.after_commit: Callable[[], None] = lambda: None
        self.names: set[str] = set()
        commit = SyncCalls.commit

        async def check(client: SyncCalls, request: CommitRequest, *more: Any) -> CommitReply:
            for file in request.files:
                if self.refuses(file.path.rpartition("/")[2]):
                    error = TooLargeError("it is too large")
                    error.path = file.path
                    raise error
            reply = await commit(client, request, *more)
            self.names -= {delete.path.rpartition("/")[2] for delete in request.deletes}
            self.names |= {file.path.rpartition("/")[2] for file in request.files}
            self.after_commit()
            return reply

        monkeypatch.setattr(SyncCalls, "commit", check)

    def refuse(self, *names: str) -> None:
        self.refuses = lambda name: name in names


@pytest.fixture
def gate(monkeypatch: pytest.MonkeyPatch) -> Gate:
    return Gate(monkeypatch)


def rename_and_save(who: Person, path: str, to: str, text: str | bytes = "saved") -> None:
    """Rename a file, and save it as editors do. Nothing then shows which file it was."""
    who.move(path, to)
    who.write("saving", text)
    who.move("saving", to)


def scan_only(who: Person, *paths: str) -> None:
    who.sync_scope(ScanScope("local", frozenset(paths)))


def release(who: Person) -> int:
    with Ledger(who.ledger) as ledger:
        assert holds.held_sides(ledger) == [Side.REMOTE]
        return holds.release_deletions(ledger, Side.REMOTE)


def test_a_renamed_and_saved_file_keeps_its_old_name_until_the_upload_succeeds(
    a: Person, b: Person, gate: Gate
) -> None:
    create_and_sync(a, b, "drafts/draft.doc")
    gate.refuse("thesis.odt")
    rename_and_save(a, "drafts/draft.doc", "thesis.odt")
    a.delete("drafts")
    for _ in range(2):  # the second run knows only what the ledger says
        problems = a.sync().problems
        assert paths_and_reasons(problems) == [("drafts/draft.doc", HELD), ("thesis.odt", REFUSED)]
    assert_mentions(problems[0].message, "thesis.odt", "release", "--delete-remote")
    b.sync()
    assert b.texts == {"drafts/draft.doc": "drafts/draft.doc"}

    gate.refuse()
    assert not a.sync().problems
    b.sync()
    assert b.names == ["thesis.odt"]
    with Ledger(a.ledger) as ledger:
        assert (holds.held_sides(ledger), ledger.journal.waiting_deletions) == ([], None)


def test_the_user_can_release_a_deletion_behind_a_refused_file(
    a: Person, b: Person, gate: Gate
) -> None:
    create_and_sync(a, b, "old")
    gate.refuse("new")
    rename_and_save(a, "old", "new")
    a.sync()
    assert release(a) == 1
    assert paths_and_reasons(a.sync().problems) == [("new", REFUSED)]
    b.sync()
    assert b.names == []


def test_a_file_that_is_put_back_is_no_longer_held(a: Person, b: Person, gate: Gate) -> None:
    create_and_sync(a, b, "old")
    gate.refuse("new")
    rename_and_save(a, "old", "new")
    a.sync()
    a.write("old", "old")
    assert paths_and_reasons(a.sync().problems) == [("new", REFUSED)]
    with Ledger(a.ledger) as ledger:
        assert holds.held_sides(ledger) == []


@pytest.mark.parametrize(
    ("deleted", "is_recent", "waits"),
    [
        ("draft.odt", True, True),
        ("draft.odt", False, False),
        ("photo.jpg", True, False),
        ("letters/draft.odt", True, False),
    ],
)
def test_a_file_that_was_refused_earlier_delays_only_deletions_that_it_may_replace(
    a: Person,
    gate: Gate,
    monkeypatch: pytest.MonkeyPatch,
    deleted: str,
    *,
    is_recent: bool,
    waits: bool,
) -> None:
    a.create_files(deleted, "thesis.odt")
    gate.refuse("thesis.odt")
    a.sync()
    if not is_recent:
        monkeypatch.setattr(waiting_deletions, "RECENT_NS", 0)
    a.delete(deleted)
    reasons = {problem.why for problem in a.sync().problems}
    assert (Path(deleted).name in gate.names, HELD in reasons) == (waits, waits)


def test_moves_and_deletions_that_make_way_do_not_wait(a: Person, b: Person, gate: Gate) -> None:
    create_and_sync(a, b, "moved", "edited", "directory/file")
    gate.refuse("new")
    a.delete("directory")
    a.create_files("new", "directory")
    a.move("moved", "moved here")
    a.move("edited", "edited here")
    a.write("edited here", "in place")
    assert paths_and_reasons(a.sync().problems) == [("new", REFUSED)]
    b.sync()
    assert b.names == ["directory", "edited here", "moved here"]


def test_the_versions_of_a_conflict_wait_with_their_file(a: Person, b: Person, gate: Gate) -> None:
    create_conflict(a, b)
    gate.refuse("merged.txt")
    a.write("merged.txt", "by both")
    a.delete("f.txt", *a.copies)
    sync(a, b)
    assert b.all_contents == ["by a", "by b"]
    gate.refuse()
    sync(a, b)
    assert b.texts == {"merged.txt": "by both"}


@pytest.fixture
def unreadable(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The names of the directories that the client may not open, even as root."""
    names, open_subdirectory = {"box"}, files.open_subdirectory

    def refuse(name: str, directory: int) -> int:
        if name in names:
            raise PermissionError(13, "Permission denied")
        return open_subdirectory(name, directory)

    monkeypatch.setattr(files, "open_subdirectory", refuse)
    return names


@pytest.mark.parametrize("is_full", [False, True])
def test_a_move_into_a_new_unreadable_directory_is_no_deletion(
    a: Person, gate: Gate, unreadable: set[str], *, is_full: bool
) -> None:
    a.create_files("thesis.odt")
    a.sync()
    (a.path / "box").mkdir()
    a.move("thesis.odt", "box/final.odt")
    if not is_full:
        scan_only(a, "box", "thesis.odt")
    for _ in range(2):
        assert ("thesis.odt", HELD) in paths_and_reasons(a.sync().problems)
        assert gate.names == {"thesis.odt"}
    unreadable.clear()
    assert not a.sync().problems
    assert gate.names == {"final.odt"}


def report_unreadable_box(who: Person) -> None:
    (who.path / "box").mkdir()
    assert paths_and_reasons(who.sync().problems) == [("box", ProblemReason.UNREADABLE)]
    time.sleep(0.02)  # for a later ctime


@pytest.mark.parametrize("is_full", [False, True])
def test_a_move_into_a_directory_that_was_reported_as_unreadable_is_no_deletion(
    a: Person, gate: Gate, unreadable: set[str], *, is_full: bool
) -> None:
    a.create_files("thesis.odt", "junk")
    report_unreadable_box(a)
    rename_and_save(a, "thesis.odt", "box/final.odt")
    if not is_full:
        scan_only(a, "box")
        scan_only(a, "thesis.odt")
    assert ("thesis.odt", HELD) in paths_and_reasons(a.sync().problems)
    a.delete("junk")
    a.sync()
    assert gate.names == {"thesis.odt"}

    unreadable.clear()
    gate.refuse("final.odt")
    a.sync()
    assert gate.names == {"thesis.odt"}
    gate.refuse()
    assert not a.sync().problems
    assert gate.names == {"final.odt"}


@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize("box", ["is unchanged", "changed before", "is not writable"])
@pytest.mark.usefixtures("unreadable")
def test_an_unreadable_directory_that_received_no_move_delays_no_deletion(
    a: Person, gate: Gate, monkeypatch: pytest.MonkeyPatch, box: str, *, is_full: bool
) -> None:
    a.create_files("junk")
    report_unreadable_box(a)
    if box != "is unchanged":
        a.write("box/log", "by another program")
    if box == "changed before":
        a.sync()
    elif box == "is not writable":
        monkeypatch.setattr(os, "access", lambda *_: False)
        monkeypatch.setattr(files, "is_own", lambda *_: False)
    a.delete("junk")
    a.sync_scope(ScanScope("local", None if is_full else frozenset(["junk"])))
    assert gate.names == set()


async def test_a_watcher_follows_a_refused_file_through_further_saves(
    a: Person, gate: Gate
) -> None:
    a.create_files("first.doc", "unrelated.jpg")
    gate.refuse("second.odt", "third.pdf")
    async with watching_all(a):
        await idle(a)
        for old, new in (("first.doc", "second.odt"), ("second.odt", "third.pdf")):
            rename_and_save(a, old, new)
            await idle(a)
            assert "first.doc" in gate.names
        a.delete("unrelated.jpg")
        await idle(a)
        assert gate.names == {"first.doc"}
        rename_and_save(a, "third.pdf", "accepted")
        await idle(a)
        assert gate.names == {"accepted"}
        assert not a.status().problems


async def test_a_deletion_waits_without_a_question_for_a_running_upload(
    a: Person, gate: Gate, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.create_files("photo.jpg")
    has_begun, may_end, finish = asyncio.Event(), asyncio.Event(), LargeUpload.finish

    async def stall(upload: LargeUpload) -> None:
        has_begun.set()
        await may_end.wait()
        await finish(upload)

    monkeypatch.setattr(LargeUpload, "finish", stall)
    async with watching_all(a):
        await idle(a)
        a.write("photos.zip", big)
        await has_begun.wait()
        a.delete("photo.jpg")
        a.write("note", "small files do not wait")
        await until(lambda: "note" in gate.names)
        assert "photo.jpg" in gate.names
        may_end.set()
        await idle(a)
    assert gate.names == {"note", "photos.zip"}
    assert not any(getattr(event, "why", None) is HELD for event in a.events)


async def test_a_deletion_waits_for_files_that_later_passes_will_scan(
    a: Person, gate: Gate, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(triggers, "MAX_PATHS_PER_PASS", 1)
    old, new = {"1", "2", "3"}, {"1 new", "2 new", "3 new"}
    a.create_files(*old)
    states: list[set[str]] = []
    async with watching_all(a):
        await idle(a)
        gate.after_commit = lambda: states.append(set(gate.names))
        a.create_files(*new)
        a.delete(*old)
        await idle(a)
    assert states[-1] == new
    assert all(old <= names or new <= names for names in states)


async def test_a_deletion_waits_for_the_slices_of_a_copy(a: Person, gate: Gate) -> None:
    new = {f"copy {number}" for number in range(20)}
    a.create_files("original")
    states: list[set[str]] = []

    def delete_during_the_first_slice() -> None:
        states.append(set(gate.names))
        (a.path / "original").unlink(missing_ok=True)

    with slices.of_size(2):
        async with watching_all(a):
            await idle(a)
            gate.after_commit = delete_during_the_first_slice
            a.create_files(*new)
            await idle(a)
    assert states[-1] == new
    assert all("original" in names or new <= names for names in states)


@pytest.mark.parametrize("seed", range(4))
def test_after_each_commit_the_server_has_every_document_in_some_version(
    a: Person, gate: Gate, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(push, "MAX_CHANGES_PER_COMMIT", 2)
    choices = random.Random(seed)
    # A name begins with the number of its document.
    documents = {str(number): f"{number} first" for number in range(8)}
    a.create_files(*documents.values())
    a.sync()

    def check() -> None:
        assert documents.keys() <= {name.split()[0] for name in gate.names}

    gate.after_commit = check
    gate.refuses = lambda name: random.Random(f"{name} {step // 10}").random() < 0.5
    for step in range(40):
        number = choices.choice(sorted(documents))
        old, new = documents[number], f"{number} step {step}.{choices.choice(['doc', 'odt'])}"
        match choices.choice(["save", "save", "rename", "sync", "sync part", "delete"]):
            case "save":
                rename_and_save(a, old, new, new)
                documents[number] = new
            case "rename":
                a.move(old, new)
                documents[number] = new
            case "delete" if len(documents) > 4:
                a.delete(documents.pop(number))
            case "sync part":
                scan_only(a, choices.choice(sorted(gate.names | {old})))
            case _:
                a.sync()
    gate.refuse()
    assert not a.sync().problems
    assert gate.names == set(documents.values())


def test_a_commit_examines_only_the_groups_of_its_own_deletions() -> None:
    class Unexamined(frozenset[str]):
        def __iter__(self) -> Never:
            raise AssertionError

    own = WaitingDeletions(frozenset(["old"]), frozenset(["new"]))
    other = WaitingDeletions(frozenset(["other"]), Unexamined())
    order = DeletionOrder({"old": own, "other": other})
    assert order.postpone_among({"old", "unknown"}, set()) == {"old"}
    assert order.postpone_among({"old"}, {"new"}) == set()
