"""The text and the date of a save show its version, whatever has read the download."""

import os
import random
import shutil
from asyncio import to_thread

import pytest

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.saves import bases, reads
from aeorsync.errors import AeorError, NotFoundError, UnavailableError
from tests.folder.scenarios import idle, sync, watching_all

PLAN = "Monday: pack\nTuesday: drive\nWednesday: rest\n"
VET, HIKE = "- [ ] Call the vet about Rex at 10\n", "Thursday: hike\n"
THEIRS, STALE = VET + PLAN, PLAN + HIKE


@pytest.fixture
def pair(hosted):
    """Ada has the plan open, and Bo has added a line that she has yet to download."""
    ada, bo = hosted("ada"), hosted("bo")
    bo.write("doc", PLAN)
    sync(bo, ada)
    ada.read("doc")
    bo.write("doc", THEIRS)
    bo.sync()
    return ada, bo


def save(who, text, *, by_rename=True):
    who.write("doc.new" if by_rename else "doc", text)
    if by_rename:
        who.move("doc.new", "doc")


def versions(one, other):
    sync(one, other, one)
    assert one.all_contents == other.all_contents
    return {text for name, text in other.texts.items() if name.startswith("doc")}


@pytest.fixture(params=[True, False], ids=["access times", "noatime"])
def any_disk(request, monkeypatch):
    monkeypatch.setattr(reads.DiskReads, "_records_reads", request.param)


@pytest.mark.usefixtures("any_disk")
@pytest.mark.parametrize("by_rename", [False, True])
def test_saves_from_one_stale_buffer_keep_a_download_that_was_read(pair, by_rename):
    ada, bo = pair
    ada.sync()
    for text in (STALE, STALE + "Friday: swim\n"):
        ada.read("doc")
        save(ada, text, by_rename=by_rename)
        assert versions(ada, bo) == {THEIRS, text}


@pytest.mark.usefixtures("any_disk")
@pytest.mark.parametrize(
    "text",
    [THEIRS.replace("[ ]", "[x]"), THEIRS.replace("10", "11"), PLAN, PLAN + VET],
    ids=["ticked", "corrected", "deleted", "moved"],
)
def test_taking_turns_causes_no_conflict(pair, text):
    ada, bo = pair
    ada.sync()
    ada.read("doc")
    for one in (text, STALE):  # once she has saved, she may remove all of Bo's line
        save(ada, one)
        assert versions(ada, bo) == {one}


def test_a_similar_line_conflicts_with_a_download_that_nobody_has_read(pair):
    ada, bo = pair
    ada.sync()
    save(ada, THEIRS.replace("Rex", "Tom"), by_rename=False)
    assert versions(ada, bo) == {THEIRS, THEIRS.replace("Rex", "Tom")}


def test_a_stale_save_keeps_several_downloads_that_were_read(pair):
    ada, bo = pair
    text = THEIRS
    for number in range(12):
        ada.sync()
        ada.read("doc")
        text += f"Bo's thought number {number}\n"
        bo.write("doc", text)
        bo.sync()
    ada.sync()
    save(ada, STALE)
    assert versions(ada, bo) == {text, STALE}


def test_an_editor_that_stays_open_after_its_own_save_is_recognized(pair):
    ada, bo = pair
    ada.sync()
    save(ada, THEIRS + HIKE)
    sync(ada, bo)
    bo.write("doc", "Buy a map\n" + THEIRS + HIKE)
    sync(bo, ada)
    save(ada, THEIRS + 2 * HIKE)
    assert versions(ada, bo) == {"Buy a map\n" + THEIRS + HIKE, THEIRS + 2 * HIKE}


def test_a_stale_save_keeps_a_download_to_which_a_program_has_appended(pair):
    ada, bo = pair
    ada.sync()
    for _ in range(2):
        with (ada.path / "doc").open("a") as log:
            log.write("checked\n")
        ada.sync()
    save(ada, STALE)
    assert versions(ada, bo) == {THEIRS + 2 * "checked\n", STALE}


def test_a_stale_save_keeps_a_file_that_was_deleted_and_created_again(pair):
    ada, bo = pair
    bo.delete("doc")
    sync(bo, ada)
    bo.write("doc", THEIRS)
    sync(bo, ada)
    save(ada, STALE)
    assert versions(ada, bo) == {THEIRS, STALE}


def test_a_stale_save_keeps_a_download_that_a_killed_client_did_not_record(pair, monkeypatch):
    def fail(_context, states):
        if states:
            raise AeorError("killed")

    ada, bo = pair
    with monkeypatch.context() as patch:
        patch.setattr(PassContext, "record_synced", fail)
        with pytest.raises(AeorError):
            ada.sync()
    assert ada.read("doc") == THEIRS
    ada.sync()
    save(ada, STALE)
    assert versions(ada, bo) == {THEIRS, STALE}


def test_a_stale_save_is_recognized_after_many_other_downloads(pair):
    ada, bo = pair
    others = [f"other/{number}" for number in range(reads.MAX_WATCHED_FILES + 1)]
    ada.create_files(*others)
    sync(ada, bo)
    for path in others:
        ada.read(path)
        bo.write(path, "changed")
    sync(bo, ada)
    save(ada, STALE)
    assert versions(ada, bo) == {THEIRS, STALE}


def test_both_versions_are_kept_if_the_server_cannot_provide_the_texts(pair, monkeypatch):
    async def fail(*_, **__):
        raise UnavailableError("the content is on another node")

    ada, bo = pair
    ada.sync()
    save(ada, STALE)
    monkeypatch.setattr(type(ada.client()), "read", fail)
    assert versions(ada, bo) == {THEIRS, STALE}


def thin_out(text, who, monkeypatch):
    async def read_kept(client, path, *, version):
        if (data := await read(client, path, version=version)) == text.encode():
            raise NotFoundError("it was thinned out")
        return data

    read = type(who.client()).read
    monkeypatch.setattr(type(who.client()), "read", read_kept)


@pytest.mark.parametrize("is_old", [False, True], ids=["soon", "after a month"])
@pytest.mark.parametrize(
    ("text", "expected"),
    [(STALE, {THEIRS, STALE}), (THEIRS.replace("[ ]", "[x]"), {THEIRS.replace("[ ]", "[x]")})],
    ids=["stale", "ticked"],
)
def test_a_text_that_has_left_the_history_is_still_compared(
    pair, monkeypatch, text, expected, is_old
):
    ada, bo = pair
    thin_out(PLAN, ada, monkeypatch)
    ada.sync()
    ada.read("doc")
    if is_old:
        monkeypatch.setattr(bases, "_MAX_RECORD_AGE_NS", 0)
        ada.sync()
    save(ada, text)
    assert versions(ada, bo) == expected


async def test_a_watching_client_compares_a_text_that_has_left_the_history(a, b, monkeypatch):
    thin_out(PLAN, a, monkeypatch)
    b.write("doc", PLAN)
    await to_thread(sync, b, a)
    async with watching_all(a):
        a.read("doc")
        b.write("doc", THEIRS)
        await b.sync_async()
        await idle(a)
        assert a.read("doc") == THEIRS
        save(a, STALE, by_rename=False)
        await idle(a)
    assert await to_thread(versions, a, b) == {THEIRS, STALE}


def test_the_ledger_holds_no_text(pair):
    ada, _ = pair
    ada.sync()
    stored = b"".join(one.read_bytes() for one in ada.ledger.parent.glob(f"{ada.ledger.name}*"))
    assert not any(word in stored for word in (b"Monday", b"Rex"))


@pytest.mark.parametrize("content", [PLAN, "\0binary"])
@pytest.mark.parametrize("is_own", [False, True])
def test_an_unpacked_backup_replaces_no_newer_edit(hosted, tmp_path, content, is_own):
    ada, bo = hosted("ada"), hosted("bo")
    ada.write("doc", content)
    os.utime(ada.path / "doc", (1e9, 1e9))
    shutil.copy2(ada.path / "doc", tmp_path / "backup")
    sync(ada, bo)
    (ada if is_own else bo).write("doc", THEIRS)
    sync(bo, ada)
    ada.read("doc")
    shutil.copy2(tmp_path / "backup", ada.path / "doc")
    assert versions(ada, bo) == {THEIRS, content}


def test_renaming_an_older_synced_file_over_a_newer_one_causes_no_conflict(hosted):
    ada, bo = hosted("ada"), hosted("bo")
    ada.write("draft", PLAN)
    os.utime(ada.path / "draft", (1e9, 1e9))
    ada.write("doc", THEIRS)
    sync(ada, bo)
    ada.move("draft", "doc")
    assert versions(ada, bo) == {PLAN}


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("always_reloads", [False, True])
def test_editors_with_buffers_lose_no_line(hosted, seed, always_reloads):
    """Two people add unique lines, while other programs read. Every sync is a new client."""
    source, people = random.Random(seed), [hosted("ada"), hosted("bo")]
    people[0].write("doc", PLAN)
    sync(*people)
    buffers = {who: who.read("doc").splitlines(keepends=True) for who in people}
    expected = set(PLAN.splitlines())
    for number in range(10):
        who = source.choice(people)
        who.sync()
        if always_reloads or source.random() < 0.3:
            buffers[who] = who.read("doc").splitlines(keepends=True)
        elif source.random() < 0.7:
            who.read("doc")  # a search
        line = f"{source.choice(['Buy', 'Ask for'])} item{number} from shop{number}"
        buffers[who].insert(source.randrange(len(buffers[who]) + 1), f"{line}\n")
        expected.add(line)
        save(who, "".join(buffers[who]), by_rename=source.random() < 0.5)
        who.sync()
    found = versions(*people)
    assert {line for text in found for line in text.splitlines()} == expected
    assert len(found) == 1 or not always_reloads
