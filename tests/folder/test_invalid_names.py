"""An item that is moved to a name that the server cannot store is neither deleted nor revealed."""

import pytest

from aeorsync.device.folder.model.events import ProblemReason
from tests.folder.scenarios import (
    create_and_sync,
    create_public_link,
    deny,
    idle,
    paths_and_reasons,
    sync,
    wait_for_content,
    watching_all,
)
from tests.support.timing.loops import until

LATIN_1 = "B\udcfcro"
invalid_names = pytest.mark.parametrize("name", [LATIN_1, "two\nlines"], ids=["bytes", "newline"])


@invalid_names
@pytest.mark.parametrize("below", ["", "/deep/inside"])
@pytest.mark.parametrize(("item", "file"), [("work", "/pay"), ("work/pay", "")])
def test_links_denials_and_edits_follow_an_item_once_its_name_is_repaired(
    a, b, c, name, below, item, file
):
    create_and_sync(a, b, "work/pay", "open")
    visit = create_public_link(a, "work/pay")
    deny(c, item)
    (b.path / f"{name}{below}").parent.mkdir(parents=True, exist_ok=True)
    b.move(item, f"{name}{below}")
    for text in ("first edit", "second edit"):
        assert (item, ProblemReason.NAME) in paths_and_reasons(b.sync().problems)
        a.sync()
        assert (a.path / "work/pay").exists()
        a.write("work/pay", text)
        a.sync()
    b.move(name, "office")
    sync(b, a, c)
    assert a.texts == b.texts == {"open": "open", f"office{below}{file}": "second edit"}
    assert visit() == "second edit"
    assert c.all_contents == ["open"]


@invalid_names
def test_deleting_the_item_under_its_invalid_name_deletes_it(a, b, name):
    create_and_sync(a, b, "work/pay", "open")
    b.move("work/pay", name)
    b.delete("work")
    b.sync()
    a.sync()
    assert a.texts.keys() == {"work/pay", "open"}
    b.delete(name)
    assert not b.sync().problems
    a.sync()
    assert a.texts.keys() == {"open"}


def test_a_file_that_is_saved_under_its_invalid_name_suspends_its_denied_reader(a, b, c):
    create_and_sync(a, b, "pay.txt", "open")
    deny(c, "pay.txt")
    b.move("pay.txt", f"{LATIN_1}.txt")
    b.sync()
    b.write("saving", "new pay")
    b.move("saving", f"{LATIN_1}.txt")
    assert ("pay.txt", ProblemReason.NAME) in paths_and_reasons(b.sync().problems)
    b.move(f"{LATIN_1}.txt", "office.txt")
    sync(b, a, c)
    assert a.texts == {"open": "open", "office.txt": "new pay"}
    assert c.names == []


@pytest.mark.parametrize("denied", ["work", "work/pay"])
@pytest.mark.parametrize("meanwhile", ["renamed", "deleted"])
def test_denied_readers_are_suspended_if_a_directory_leaves_its_path_on_the_server_meanwhile(
    a, b, c, denied, meanwhile
):
    create_and_sync(a, b, "work/pay", "open")
    deny(c, denied)
    b.move("work", LATIN_1)
    b.sync()
    a.move("work", "jobs") if meanwhile == "renamed" else a.delete("work")
    a.sync()
    b.sync()
    b.move(LATIN_1, "office")
    sync(b, a, c)
    assert a.texts == b.texts
    assert c.names == []


def test_an_unrelated_file_with_an_invalid_name_delays_no_deletion(a, b):
    create_and_sync(a, b, "old", "open")
    b.delete("old")
    b.write(LATIN_1, "unrelated")  # most disks give it the inode number of the deleted file
    assert len(b.sync().problems) == 1
    a.sync()
    assert a.texts.keys() == {"open"}


def test_a_name_that_is_not_utf_8_is_reported_in_a_directory_that_is_otherwise_unchanged(a):
    a.create_files("archive/inner/old")
    a.sync()
    a.sync()  # records that nothing in the directory needs to be compared
    a.write(f"archive/{LATIN_1}", "new")
    assert paths_and_reasons(a.sync().problems) == [("archive/B\\udcfcro", ProblemReason.NAME)]


@invalid_names
async def test_a_watcher_follows_a_directory_through_an_invalid_name(a, b, name):
    a.create_files("work/pay", "archive/old")
    async with watching_all(a, b):
        await wait_for_content(b, "work/pay", "work/pay")
        await idle(a, b)
        visit = create_public_link(a, "work")
        b.move("work", f"archive/{name}")
        await until(lambda: "work" in {problem.path for problem in b.folder.status().problems})
        a.create_files("work/new", "later")
        await wait_for_content(b, "later", "later")
        b.move(f"archive/{name}", "archive/office")
        await wait_for_content(b, "archive/office/new", "work/new")
        await until(lambda: not b.folder.status().problems)
    assert visit("pay") == "work/pay"
    assert not (b.path / "work").exists()
