"""What a pass spends: files opened, bytes read, requests made, syncs waited for."""

import asyncio
import itertools
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync.client.calls.syncing import SyncCalls
from aeorsync.errors import UnavailableError
from aeorsync.folder import transfers
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk.directory import Directory
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.download import pull
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model.events import Deleted
from aeorsync.folder.model.local import NOWHERE, SURE_NS, Agreed, Found
from aeorsync.folder.scan.ignore import Ignore
from aeorsync.folder.scan.scan import Scan
from aeorsync.folder.transfers import Traffic
from aeorsync.folder.upload import large_files, push
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.disk import mounts
from aeorsync.storage.store.embedded import EmbeddedStore
from aeorsync.wire.blobs import CommitRequest
from aeorsync.wire.limits import MIB
from tests.support.cycles import noise
from tests.support.people import Synced, tree

Make = Callable[..., Synced]
BIG = 20_000_000


@pytest.fixture
def opened(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Names of the files that were opened for reading; there is no file of patterns."""
    names: list[str] = []
    whole = Directory.open

    def count(folder: Directory, name: str) -> int:
        handle = whole(folder, name)
        names.append(name)
        return handle

    monkeypatch.setattr(Directory, "open", count)
    return names


def counted(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[object]:
    """What each call of a method was given."""
    calls: list[object] = []
    whole = getattr(owner, name)

    def count(self: object, *given: object, **more: object) -> object:
        calls.append(given[0] if given else None)
        return whole(self, *given, **more)

    monkeypatch.setattr(owner, name, count)
    return calls


def test_a_new_file_is_opened_once(person: Make, opened: list[str]) -> None:
    a = person("a")
    for number in range(20):
        a.write(f"folder/{number}", f"text {number}" * 50)
    assert a.sync().uploaded == 21
    assert sorted(opened) == sorted(map(str, range(20)))
    opened.clear()
    assert a.sync().changes == 0


def test_the_table_of_mounts_is_not_read_for_each_file(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    read: list[str] = []
    whole = mounts._rows
    monkeypatch.setattr(mounts, "_rows", lambda: read.append("") or whole())
    a, b = person("a"), person("b")
    for number in range(100):
        a.write(str(number), "text")
    assert a.sync().uploaded == 100
    assert len(read) < 50
    read.clear()
    assert b.sync().downloaded == 100
    assert len(read) < 50


def test_a_large_file_is_read_once(person: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    read = 0
    whole = os.pread

    def count(handle: int, size: int, at: int) -> bytes:
        nonlocal read
        data = whole(handle, size, at)
        read += len(data)
        return data

    a = person("a")
    (a.path / "big").write_bytes(noise(BIG))
    monkeypatch.setattr(os, "pread", count)
    assert a.sync().bytes_sent == BIG
    assert read == BIG


def test_files_of_some_megabytes_are_read_and_travel_once(
    person: Make, opened: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    for number in range(8):
        (a.path / f"photo {number}").write_bytes(noise(3_000_000, number))
    a.sync()
    assert len(opened) == 8
    asked = counted(monkeypatch, SyncCalls, "chunks")
    b.sync()
    ids = [one for some in asked for one in some]  # type: ignore[attr-defined]
    assert len(ids) == len(set(ids))
    assert tree(b.path) == tree(a.path)


def test_the_server_does_not_read_a_new_large_file_again(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    (a.path / "big").write_bytes(noise(BIG))
    read = counted(monkeypatch, EmbeddedStore, "chunks")
    a.sync()
    assert read == []
    b.sync()
    assert (b.path / "big").read_bytes() == (a.path / "big").read_bytes()


def test_of_a_large_file_that_was_edited_only_what_is_new_is_sent(
    person: Make, opened: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    body = noise(BIG)
    (a.path / "big").write_bytes(body)
    a.sync()
    opened.clear()
    asked = counted(monkeypatch, SyncCalls, "check")
    (a.path / "big").write_bytes(b"!" + body)
    assert a.sync().bytes_sent < BIG // 20
    # As a whole, and once more where the new chunks lie.
    assert opened == ["big", "big"]
    assert len(asked) == 1
    b.sync()
    assert (b.path / "big").read_bytes() == b"!" + body


def test_a_large_file_that_was_edited_in_place_is_not_read_while_others_wait(
    person: Make, opened: list[str]
) -> None:
    a, b = person("a"), person("b")
    big = a.path / "big"
    big.write_bytes(noise(BIG))
    a.sync()
    for at in (1000, None):
        with big.open("r+b") as file:
            if at is not None:
                file.seek(at)
                file.write(b"edited")
        os.utime(big)
        opened.clear()
        seen = list(_scanned(a))
        assert [(found.path, found.is_unread) for found in seen] == [("big", True)]
        assert opened == []
        assert a.sync().bytes_sent < BIG // 20
        b.sync()
        assert tree(a.path) == tree(b.path)
        assert a.sync().changes == 0


def test_a_large_file_that_only_looks_different_is_no_new_version(person: Make) -> None:
    a, b = person("a"), person("b")
    big = a.path / "big"
    big.write_bytes(noise(BIG))
    a.sync()
    b.sync()
    was = big.stat()
    # Another inode, as a stick counts them anew.
    (a.path / "copy").write_bytes(big.read_bytes())
    (a.path / "copy").replace(big)
    os.utime(big, ns=(was.st_atime_ns, was.st_mtime_ns))
    assert (a.sync().changes, a.sync().changes, b.sync().changes) == (0, 0, 0)


def _scanned(who: Synced) -> Iterator[Found]:
    with Ledger(who.ledger) as ledger, SafeRoot(who.path, "0123abcd") as root:
        rules = Ignore.parse()
        yield from Scan(root, ledger, rules, SystemClock(), print, defers=True).all()


def test_a_large_file_that_was_moved_is_named_and_not_asked_about(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    (a.path / "big").write_bytes(noise(BIG))
    a.sync()
    b.sync()
    asked = counted(monkeypatch, SyncCalls, "check")
    (a.path / "big").rename(a.path / "moved")
    outcome = a.sync()
    assert (outcome.moved, outcome.bytes_sent, asked) == (1, 0, [])
    got = b.sync()
    assert (got.moved, got.bytes_received) == (1, 0)
    assert (b.path / "moved").stat().st_size == BIG


def test_in_a_renamed_folder_only_what_was_edited_is_read(person: Make, opened: list[str]) -> None:
    a, b = person("a"), person("b")
    for number in range(20):
        a.write(f"before/f{number}", f"text {number:02d}")
    time.sleep(2 * SURE_NS / 1e9)
    a.sync()
    edited = a.path / "before/f7"
    was = edited.stat()
    edited.write_text("edited!")
    os.utime(edited, ns=(was.st_atime_ns, was.st_mtime_ns))
    (a.path / "before").rename(a.path / "after")
    opened.clear()
    assert a.sync().moved == 19
    assert set(opened) == {"f7"}
    b.sync()
    assert tree(b.path) == tree(a.path)
    assert b.read("after/f7") == "edited!"


def test_a_moved_file_comes_and_goes_in_one_commit(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a = person("a")
    for number in range(30):
        a.write(f"before/f{number:02d}", f"text {number}")
    a.sync()
    (a.path / "before").rename(a.path / "after")
    monkeypatch.setattr(push, "MAX_CHANGES", 10)
    asked = counted(monkeypatch, SyncCalls, "commit")
    a.events.clear()
    assert a.sync().moved == 30
    assert len(asked) > 5
    for request in asked:
        assert isinstance(request, CommitRequest)
        came = {file.path.rpartition("/")[2] for file in request.files}
        assert came == {gone.path.rpartition("/")[2] for gone in request.deletes if gone.base}
    assert [event.path for event in a.events if isinstance(event, Deleted)] == ["before"]


def test_a_large_file_that_changes_while_it_is_sent_is_not_sent_half(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    big = a.path / "big"
    big.write_bytes(noise(BIG)[::-1])
    whole = SyncCalls.send_chunks
    is_first = True

    async def edit_meanwhile(client: SyncCalls, chunks: list[object], **how: bool) -> None:
        nonlocal is_first
        if is_first:
            is_first = False
            with big.open("r+b") as file:
                file.write(b"edited")
        await whole(client, chunks, **how)  # type: ignore[arg-type]

    monkeypatch.setattr(SyncCalls, "send_chunks", edit_meanwhile)
    outcome = a.sync()
    assert outcome.failures == ()
    b.sync()
    assert (b.path / "big").read_bytes() == big.read_bytes()
    assert big.read_bytes().startswith(b"edited")


def test_a_folder_that_was_moved_there_costs_each_file_once_here(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    for number in range(200):
        a.write(f"before/f{number}", f"text {number}")
    a.sync()
    b.sync()
    (a.path / "before").rename(a.path / "after")
    a.sync()
    recorded = counted(monkeypatch, PassContext, "record_agreed")
    assert b.sync().moved == 200
    assert len(recorded) < 10


def test_what_the_server_lost_before_the_commit_is_sent_again_and_kept_at_once(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("LEAST", "MOST", "FIRST"):
        monkeypatch.setattr(transfers, name, 4 * MIB)
    monkeypatch.setattr(large_files, "UNSYNCED", 8 * MIB)
    a, b = person("a"), person("b")
    body = os.urandom(BIG)  # other tests have left their noise there
    (a.path / "big").write_bytes(body)
    whole, at_once = SyncCalls.send_chunks, 0

    async def lose(
        client: SyncCalls,
        chunks: list[Any],
        *,
        volatile: bool = False,
        coming: int = 0,
    ) -> None:
        nonlocal at_once
        if not volatile:
            at_once += sum(len(chunk.stored) for chunk in chunks)
            await whole(client, chunks, coming=coming)

    monkeypatch.setattr(SyncCalls, "send_chunks", lose)
    assert a.sync().failures == ()
    # About every second window; all of it comes once more with the commit that was refused.
    assert 0.3 * BIG < at_once < 0.8 * BIG
    b.sync()
    assert (b.path / "big").read_bytes() == body


def test_batches_that_come_one_after_the_other_share_their_syncs(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pull, "MAX_FILES", 10)
    a, b = person("a"), person("b")
    for number in range(60):
        a.write(f"f{number}", f"text {number}")
    a.sync()
    synced = counted(monkeypatch, SafeRoot, "sync")
    assert b.sync().downloaded == 60
    # One for each of six batches, and one for the names of the last.
    assert len(synced) == 7
    assert b.sync().changes == 0


def test_notes_are_read_once_for_all_passes(person: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    a, b = person("a"), person("b")
    for who in (a, b):
        who.sync()
    b.write("of b", "text")
    b.sync()
    a.write("of a", "text")
    read = counted(monkeypatch, Ledger, "select")
    assert a.sync().changes == 2
    assert sum("FROM notes WHERE name <" in str(text) for text in read) == 1


def test_a_commit_waits_for_the_ledger_once(person: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    a = person("a")
    a.write("file", "text")
    a.sync()
    lasting = 0
    whole = Ledger.transaction

    def count(ledger: Ledger, *, lasts: bool = True) -> object:
        nonlocal lasting
        with ledger.lock:
            lasting += lasts and not ledger._db.in_transaction
        return whole(ledger, lasts=lasts)

    monkeypatch.setattr(Ledger, "transaction", count)
    monkeypatch.setattr(push, "MAX_CHANGES", 10)
    spent = []
    for count_of_commits in (2, 7):
        before = lasting
        for number in range(10 * count_of_commits):
            a.write(f"new{count_of_commits}-{number}", "text")
        assert a.sync().uploaded == 10 * count_of_commits
        spent.append(lasting - before)
    # The name of each; what it came to goes along with the next one's.
    assert spent[1] - spent[0] == 5


def test_a_commit_is_recorded_while_the_next_is_under_way_and_whatever_becomes_of_that(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a = person("a")
    a.sync()
    monkeypatch.setattr(push, "MAX_CHANGES", 10)
    for number in range(40):
        a.write(f"file{number:02}", "text")
    commit, record, close = SyncCalls.commit, PassContext.record_commit, Traffic.close
    begun = [threading.Event() for _ in range(3)]
    recorded: list[object] = []
    recorded_at_end = 0
    under_way: list[int] = []

    async def counted_commit(client: SyncCalls, *given: object) -> object:
        number = sum(event.is_set() for event in begun)
        under_way.append(number)
        assert len(under_way) == 1
        begun[number].set()
        if number == 2:
            raise UnavailableError("the network is gone")
        reply = await commit(client, *given)  # type: ignore[arg-type]
        under_way.remove(number)
        return reply

    def late_record(work: PassContext, *given: object, **how: object) -> None:
        assert begun[len(recorded) + 1].wait(60)
        time.sleep(0.1)
        record(work, *given, **how)  # type: ignore[arg-type]
        recorded.append(given)

    async def noted_end(traffic: Traffic) -> None:
        nonlocal recorded_at_end
        recorded_at_end = len(recorded)
        await close(traffic)

    monkeypatch.setattr(SyncCalls, "commit", counted_commit)
    monkeypatch.setattr(PassContext, "record_commit", late_record)
    monkeypatch.setattr(Traffic, "close", noted_end)
    with pytest.raises(UnavailableError):
        a.sync()
    assert recorded_at_end == 2
    monkeypatch.undo()
    assert a.sync().uploaded == 20


def test_commits_that_nobody_heard_of_are_asked_about_in_their_order(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a = person("a")
    a.write("thing/inside", "text")
    a.sync()
    (a.path / "thing" / "inside").unlink()
    (a.path / "thing").rmdir()
    a.write("thing", "a file now")
    monkeypatch.setattr(push, "MAX_CHANGES", 1)
    falling = itertools.count(1 << 60, -1)
    monkeypatch.setattr(randomness, "token_hex", lambda size: f"{next(falling):0{2 * size}x}")
    sent, asked = list[str](), list[str]()
    commit, committed = SyncCalls.commit, SyncCalls.committed

    async def noted_commit(client: SyncCalls, request: CommitRequest, *given: object) -> object:
        sent.append(request.op)
        return await commit(client, request, *given)  # type: ignore[arg-type]

    async def noted_committed(client: SyncCalls, op: str) -> object:
        asked.append(op)
        return await committed(client, op)

    def killed(*_: object, **__: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(SyncCalls, "commit", noted_commit)
    monkeypatch.setattr(SyncCalls, "committed", noted_committed)
    with monkeypatch.context() as patch:
        patch.setattr(PassContext, "record_commit", killed)
        with pytest.raises(ZeroDivisionError):
            a.sync()
    assert len(sent) == 2
    a.sync()
    assert asked == sent[:2]
    assert a.sync().changes == 0
    assert (a.names, a.read("thing")) == (["thing"], "a file now")


def test_of_what_was_sent_nothing_is_asked_unless_others_did_something(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = person("a"), person("b")
    for who in (a, b):
        who.sync()
    asked = counted(monkeypatch, SyncCalls, "diff")
    monkeypatch.setattr(push, "MAX_CHANGES", 10)
    for number in range(40):
        a.write(f"file{number}", "text")
    assert (a.sync().uploaded, len(asked)) == (40, 1)
    assert (a.sync().changes, len(asked)) == (0, 2)
    (a.path / "file1").unlink()
    a.write("file2", "edited")
    assert (a.sync().changes, len(asked)) == (2, 3)
    whole = SyncCalls.commit

    async def after_another(client: SyncCalls, *given: object) -> object:
        monkeypatch.setattr(SyncCalls, "commit", whole)
        b.write("of b", "text")
        (b.path / "file3").unlink()
        await asyncio.to_thread(b.sync)
        return await whole(client, *given)  # type: ignore[arg-type]

    b.sync()
    monkeypatch.setattr(SyncCalls, "commit", after_another)
    a.write("of a", "text")
    outcome = a.sync()
    assert (outcome.uploaded, outcome.downloaded, outcome.deleted_local) == (1, 1, 1)
    assert b.sync().downloaded == 1
    assert a.names == b.names


def test_an_edit_is_told_by_its_answer_though_the_server_keeps_what_it_replaces(
    person: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    a = person("a")
    a.write("file", "first")
    a.sync()
    time.sleep(1.1)  # a version that stood for less is not kept
    asked = counted(monkeypatch, SyncCalls, "diff")
    a.write("file", "second")
    assert (a.sync().uploaded, len(asked)) == (1, 1)


def break_off(ledger: Ledger) -> None:
    with ledger.transaction(lasts=False):
        ledger.record([("b", Agreed(NOWHERE))])
        raise ZeroDivisionError


def test_what_lasts_later_is_all_or_nothing_and_what_lasts_takes_it_along(
    tmp_path: Path,
) -> None:
    with Ledger(tmp_path / "ledger") as ledger:
        with ledger.transaction(lasts=False):
            ledger.record([("a", Agreed(NOWHERE))])
        with pytest.raises(ZeroDivisionError):
            break_off(ledger)
        assert ledger._db.execute("PRAGMA synchronous").fetchone() == (1,)
        ledger.journal.tag = "value"
        assert ledger._db.execute("PRAGMA synchronous").fetchone() == (2,)
        assert ledger.agreed("a") is not None
        assert ledger.agreed("b") is None
