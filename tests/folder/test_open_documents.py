"""Reads show on which version a save is based, so no incoming edit is lost."""

import os
import time
from asyncio import to_thread
from contextlib import asynccontextmanager

import httpx
import pytest

from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.root import DiskError, SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import (
    Conflicted,
    Downloaded,
    Problem,
    ProblemReason,
    Uploaded,
)
from aeorsync.device.folder.plan import open_files
from aeorsync.device.folder.saves import bases, polling, reads
from aeorsync.device.folder.saves.reads import MAX_WATCHED_FILES
from aeorsync.device.folder.stages.collect import ChangeCollector
from aeorsync.system import changes
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.linux.access_watch import InotifyAccessWatch
from tests.folder.scenarios import (
    has_event,
    idle,
    paths_and_reasons,
    record_calls,
    sync,
    watching_all,
)
from tests.support.timing.loops import until

# These texts show nothing about their versions, like binary files. See `test_stale_texts`.
DRAFT, THEIRS, OURS = "draft\n", "Bob's afternoon\n", "Ada's comma\n"


def save_in_place(who, text):
    who.write("doc", text)


def save_by_rename(who, text):
    who.write("doc.swap~", text)
    who.move("doc.swap~", "doc")


def save_and_read_back(who, text):
    who.write("doc", text)
    who.read("doc")


SAVES = pytest.mark.parametrize("save", [save_in_place, save_by_rename, save_and_read_back])


@pytest.fixture(autouse=True)
def shared_draft(a, b):
    b.write(".aeorsyncignore", "*~\n")
    b.write("doc", DRAFT)
    sync(b, a)


async def receive(a, b, text):
    """Let Bob's edit arrive in Ada's watched folder, without reading it there."""
    a.events.clear()
    b.read("doc")
    b.write("doc", text)
    await b.sync_async()
    await idle(a)
    assert has_event(a, Downloaded)


@asynccontextmanager
async def uploading(a):
    a.events.clear()
    yield
    await idle(a)
    assert has_event(a, Uploaded)


def versions(a, b):
    """Return the versions of the document that both users end up with."""
    sync(a, b, a)
    assert a.all_contents == b.all_contents
    return {text for name, text in b.texts.items() if name.startswith("doc")}


@SAVES
async def test_a_save_of_the_earlier_version_conflicts_with_an_unread_download(a, b, save):
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        async with uploading(a):
            save(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


@pytest.mark.parametrize(
    ("owner", "step"),
    [
        (Directory, "_replace_entry"),
        (InotifyAccessWatch, "was_written_first"),
        (ChangeCollector, "scan"),
    ],
)
async def test_a_save_right_after_a_download_conflicts_with_it(a, b, monkeypatch, owner, step):
    run_step, file = getattr(owner, step), a.path / "doc"

    def run_step_then_save(*arguments):
        result = run_step(*arguments)
        if file.stat().st_size == len(THEIRS):
            file.write_text(OURS)
            file.read_text()
        return result

    async with watching_all(a), b.client() as client:
        a.read("doc")
        with monkeypatch.context() as patch:
            patch.setattr(local, "TIMESTAMP_RESOLUTION_NS", 5 * 10**9)  # the edit counts as recent
            patch.setattr(owner, step, run_step_then_save)
            await client.put(f"{b.remote}/doc", THEIRS.encode(), mtime_ns=time.time_ns() - 10**8)
            await idle(a)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


@SAVES
async def test_a_person_who_reopens_the_download_gets_no_conflict(a, b, save):
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        a.read("doc")
        async with uploading(a):
            save(a, OURS)
    assert await to_thread(versions, a, b) == {OURS}


async def test_an_editor_that_stays_open_after_its_own_save_is_protected(a, b):
    async with watching_all(a):
        async with uploading(a):
            save_by_rename(a, "first save\n")
        await b.sync_async()
        await receive(a, b, THEIRS)
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


async def test_a_merge_after_several_unread_downloads_keeps_all_their_edits(a, b):
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, "draft\nfirst\n")
        await receive(a, b, "draft\nfirst\nsecond\n")
        async with uploading(a):
            save_by_rename(a, OURS + DRAFT)
    async with a.client() as client:
        await client.merge(f"{a.remote}/doc")
    assert await to_thread(versions, a, b) == {"Ada's comma\ndraft\nfirst\nsecond\n"}


async def save_over_an_unread_conflict(a, b):
    async with watching_all(a):
        async with uploading(a):
            save_by_rename(a, OURS)
        a.events.clear()
        b.write("doc", THEIRS)
        await b.sync_async()
        await idle(a)
        assert has_event(a, Conflicted)
        async with uploading(a):
            save_by_rename(a, "an export\n")


async def test_a_save_over_an_unread_conflict_replaces_none_of_its_versions(a, b):
    await save_over_an_unread_conflict(a, b)
    assert await to_thread(versions, a, b) == {THEIRS, OURS, "an export\n"}


async def test_a_read_by_a_search_indexer_does_not_count_as_reopening(a, b):
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        with FileDescriptor(os.open(a.path / "doc", os.O_RDONLY | os.O_NOATIME)) as file:
            assert os.read(file, 100) == THEIRS.encode()
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


async def test_the_protection_survives_a_restart_of_the_client(a, b):
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
    async with watching_all(a), uploading(a):
        save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


async def test_a_save_just_before_the_client_stops_is_still_recognized(a, b):
    async with watching_all(a) as (task,):
        a.read("doc")
        await receive(a, b, THEIRS)
        task.cancel()
        save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


async def test_a_bulk_download_does_not_displace_the_most_recently_used_file(a, b):
    others = [f"other/{number}" for number in range(3 * MAX_WATCHED_FILES)]
    a.create_files(*others)
    await to_thread(sync, a, b)
    descriptors = len(os.listdir("/proc/self/fd"))  # noqa: PTH208
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        for path in others:
            b.write(path, "changed")
        await b.sync_async()
        await idle(a)
        assert all((a.path / path).stat().st_size == 7 for path in others)
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}
    assert len(os.listdir("/proc/self/fd")) < descriptors + 20  # noqa: PTH208


async def test_a_download_that_cannot_be_examined_does_not_stop_the_sync(a, b, monkeypatch):
    def deny(root, path):
        if path == "doc":
            raise DiskError("permission denied")
        return fingerprint(root, path)

    fingerprint = SafeRoot.fingerprint
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
    monkeypatch.setattr(SafeRoot, "fingerprint", deny)
    a.write("other", "text")
    assert (await a.sync_async()).uploaded == 1


async def test_overwriting_a_file_that_no_program_has_used_is_no_conflict(a, b):
    async with watching_all(a):
        await receive(a, b, THEIRS)
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {OURS}


async def test_appending_to_an_unread_download_is_no_conflict(a, b):
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        async with uploading(a):
            with (a.path / "doc").open("a") as log:
                log.write("more\n")
    assert await to_thread(versions, a, b) == {THEIRS + "more\n"}


async def test_a_stale_save_does_not_silently_undo_the_removal_of_the_last_line(a, b):
    async with watching_all(a):
        await receive(a, b, "one\ntwo\n")
        a.read("doc")
        await receive(a, b, "one\n")
        async with uploading(a):
            save_in_place(a, "one\ntwo\nthree\n")
    assert await to_thread(versions, a, b) == {"one\n", "one\ntwo\nthree\n"}


@pytest.mark.parametrize(("reopens", "expected"), [(False, {THEIRS, OURS}), (True, {OURS})])
async def test_without_access_watches_a_read_is_polled(a, b, monkeypatch, reopens, expected):
    monkeypatch.setattr(changes, "watch_access", lambda _: None)
    monkeypatch.setattr(polling, "POLL_INTERVAL_S", 0.02)
    polls = record_calls(monkeypatch, reads.DiskReads, "poll")
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        await until(lambda: polls)
        if reopens:
            a.read("doc")
            await until(lambda: not a.folder._open_pair.save_bases.reads.needs_polling)
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == expected


@pytest.mark.parametrize(("reopens", "expected"), [(False, {THEIRS, OURS}), (True, {OURS})])
async def test_without_access_times_a_watch_notices_a_read(a, b, monkeypatch, reopens, expected):
    monkeypatch.setattr(reads.DiskReads, "_records_reads", False)
    async with watching_all(a):
        await receive(a, b, THEIRS)
        if reopens:
            a.read("doc")
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == expected


async def test_a_save_while_the_client_is_stopped_needs_an_observed_read(a, b):
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
    save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


@pytest.mark.parametrize(("reopens", "expected"), [(False, {THEIRS, OURS}), (True, {OURS})])
def test_single_runs_recognize_a_stale_save_in_place(a, b, reopens, expected):
    a.read("doc")
    b.write("doc", THEIRS)
    sync(b, a)
    if reopens:
        a.read("doc")
    save_in_place(a, OURS)
    assert versions(a, b) == expected


def test_overwriting_a_bookkeeping_file_of_git_causes_no_conflict(a, b):
    path = ".git/COMMIT_EDITMSG"
    b.write(path, "first")
    sync(b, a)
    a.read(path)
    b.write(path, "second")
    sync(b, a)
    a.write(path, "third")
    a.sync()
    history = a.root_request("GET", f"/versions/history{a.remote}/{path}").text
    assert "given up" not in history
    assert "replaced" in history


async def test_a_download_waits_while_a_program_closes_its_document_to_save_it(a, b, monkeypatch):
    monkeypatch.setattr(open_files, "MIN_CLOSED_S", 600.0)
    async with watching_all(a):
        with (a.path / "doc").open("r+b"):
            b.write("doc", THEIRS)
            await b.sync_async()
            await until(lambda: a.folder.status().waiting == 1)
        a.write("other", "text")  # its pass follows the one that noticed the close
        await until(lambda: has_event(a, Uploaded))
        assert a.read("doc") == DRAFT
        a.events.clear()
        save_by_rename(a, OURS)
        await until(lambda: has_event(a, Uploaded))
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


async def test_a_download_arrives_once_the_document_stays_closed(a, b, monkeypatch):
    monkeypatch.setattr(open_files, "MIN_CLOSED_S", 0.2)
    async with watching_all(a):
        with (a.path / "doc").open("r+b"):
            b.write("doc", THEIRS)
            await b.sync_async()
            await until(lambda: a.folder.status().waiting == 1)
        await idle(a)
        assert a.read("doc") == THEIRS


async def test_a_download_waits_for_a_reader_but_not_forever(a, b, monkeypatch):
    monkeypatch.setattr(bases, "MAX_READER_WAIT_S", 600.0)
    async with watching_all(a):
        with (a.path / "doc").open() as reader:
            assert reader.read() == DRAFT
            b.write("doc", THEIRS)
            await b.sync_async()
            await until(lambda: a.folder.status().waiting == 1)
            assert a.read("doc") == DRAFT
            monkeypatch.setattr(bases, "MAX_READER_WAIT_S", 0.0)
            await until(lambda: a.read("doc") == THEIRS)


def test_a_new_libreoffice_lock_file_delays_a_download_and_an_old_one_does_not(a, b):
    a.write(".~lock.doc#", "Ada")
    a.write("lu1187567sy.tmp", "half of a save")
    b.write("doc", THEIRS)
    b.sync()
    assert paths_and_reasons(a.sync().problems) == [("doc", ProblemReason.CHANGING)]
    assert a.read("doc") == DRAFT
    os.utime(a.path / ".~lock.doc#", (time.time() - 60,) * 2)
    sync(a, b)
    assert a.read("doc") == THEIRS
    assert set(b.names) == {".aeorsyncignore", "doc"}


def share(who):
    """Return a function that reads the document through a new public link."""
    request = {"public_link": {"path": f"{who.remote}/doc"}}
    url = who.root_request("POST", "/auth/keys", json=request).json()["url"]
    return lambda: httpx.get(url, headers={"user-agent": "curl/8.5.0"}).text


async def test_a_public_link_survives_a_stale_save(a, b):
    visit = share(a)
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        async with uploading(a):
            save_by_rename(a, OURS)
    assert visit() in {THEIRS, OURS}


async def test_a_save_over_an_unread_conflict_suspends_a_link_until_it_is_resolved(a, b):
    visit = share(a)
    await save_over_an_unread_conflict(a, b)
    assert "currently unavailable" in visit()  # the export may be an unrelated file
    async with a.client() as client:
        conflict = await client.conflict(f"{a.remote}/doc")
        (theirs,) = (version for version in conflict.versions if version.size == len(THEIRS))
        await client.resolve(f"{a.remote}/doc", theirs.id)
    assert visit() == THEIRS


async def test_a_stale_save_conflicts_with_an_edit_over_webdav(a, b):
    async with watching_all(a):
        a.read("doc")
        a.events.clear()
        a.root_request("PUT", f"/dav{a.remote}/doc", content=THEIRS)
        await idle(a)
        assert has_event(a, Downloaded)
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


async def test_a_stale_save_that_the_key_may_not_upload_stays_on_the_disk(a, b):
    rules = [{"/**": "-r--l---"}]
    a.token = a.root_request("POST", "/auth/keys", json={"rules": rules}).json()["key"]
    async with watching_all(a):
        a.read("doc")
        await receive(a, b, THEIRS)
        a.events.clear()
        save_by_rename(a, OURS)
        await idle(a)
        assert has_event(a, Problem)
    await b.sync_async()
    assert (a.read("doc"), b.read("doc"), b.copies) == (OURS, THEIRS, [])
    a.token = None
    assert await to_thread(versions, a, b) == {THEIRS, OURS}


async def test_a_stale_save_does_not_replace_another_file_that_reuses_the_name(a, b):
    visit = share(a)
    async with watching_all(a):
        a.read("doc")
        b.move("doc", "renamed")
        b.write("doc", "")
        await receive(a, b, THEIRS)
        await idle(a)
        assert a.read("renamed") == DRAFT
        async with uploading(a):
            save_by_rename(a, OURS)
    assert await to_thread(versions, a, b) == {THEIRS, OURS}
    assert (b.read("renamed"), visit()) == (DRAFT, DRAFT)


def test_a_stale_save_keeps_an_edit_that_a_restored_node_has_lost(hosted, host, loop):
    ada, bob = hosted("ada"), hosted("bob")
    bob.write("doc", DRAFT)
    sync(bob, ada)
    loop.run(host.back_up())
    ada.read("doc")
    bob.write("doc", THEIRS)
    sync(bob, ada)
    loop.run(host.restore_backup())
    save_in_place(ada, OURS)
    sync(ada, bob)
    assert versions(ada, bob) == {THEIRS, OURS}
