"""Edits, deletions and links follow only a certain move. A likely one leaks no denied item."""

import asyncio
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import suppress
from random import Random

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.download import large_files
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.scan import same_file
from aeorsync.device.folder.scan.comparison import DirectoryComparison
from aeorsync.errors import LockedError
from aeorsync.system import files
from tests.folder.scenarios import (
    Person,
    back_up_node,
    create_and_sync,
    create_public_link,
    deny,
    idle,
    restore_node,
    suspended_paths,
    sync,
    watching,
    watching_all,
)
from tests.support.disks.mounts import disk
from tests.support.nodes.hosts import KilledError
from tests.support.nodes.processes import NodeProcess


def swap(who: Person, first: str, second: str) -> None:
    who.move(first, "aside")
    who.move(second, first)
    who.move("aside", second)


@pytest.fixture
def slow_saves(monkeypatch) -> None:
    """Let a busy machine take its time between the steps of a save."""
    monkeypatch.setattr(same_file, "REFILL_NS", 20 * 10**9)


@pytest.mark.usefixtures("slow_saves")
class TestBackups:
    @pytest.mark.parametrize("backup", ["plan.txt.old", "plan.txt1", "plan.txt~", "plan.skb"])
    @pytest.mark.parametrize("is_edit_first", [False, True])
    def test_only_the_denial_follows_into_a_backup(self, a, b, c, backup, is_edit_first):
        create_and_sync(a, b, "plan.txt", "old/other")
        visit = create_public_link(a, "plan.txt")
        deny(c, "plan.txt")
        b.write("plan.txt", "by b")
        if is_edit_first:
            b.sync()
        a.move("plan.txt", backup)
        a.write("plan.txt", "by a")
        sync(a, b, a, c)
        assert a.texts[backup] == "plan.txt"
        assert a.all_contents == ["by a", "by b", "old/other", "plan.txt"]
        assert visit() in {"by a", "by b"}
        assert c.all_contents == ["old/other"]

    @pytest.mark.parametrize("is_edited", [False, True])
    def test_a_backup_stays_one_when_its_file_follows_a_rename(self, a, b, c, is_edited):
        create_and_sync(a, b, "plan")
        visit = create_public_link(a, "plan")
        deny(c, "plan")
        b.move("plan", "final")
        if is_edited:
            b.write("final", "by b")
        a.move("plan", "plan.old")
        a.write("plan", "by a")
        sync(b, a, c)
        assert a.texts["plan.old"] == "plan"
        assert ("by b" in a.all_contents) == is_edited
        assert visit() == "by a"
        assert c.all_contents == []

    def test_a_backup_may_be_in_another_directory_if_the_new_content_was_written_first(self, a):
        a.create_files("plan", "old/other")
        a.sync()
        visit = create_public_link(a, "plan")
        for text in ("second", "third"):
            a.write("next", text)
            time.sleep(0.05)
            a.move("plan", "old/plan")
            a.move("next", "plan")
            a.sync()
            assert visit() == text

    @pytest.mark.parametrize(
        ("archived", "is_written_first"),
        [("invoice-miller.txt", False), ("invoice-miller.txt", True), ("sent/invoice.txt", False)],
    )
    def test_links_and_edits_follow_a_file_that_a_script_archives(
        self, a, b, archived, is_written_first
    ):
        create_and_sync(a, b, "invoice.txt", "sent/other")
        visit = create_public_link(a, "invoice.txt")
        b.write("invoice.txt", "for Miller, corrected")
        if is_written_first:
            a.write("next.tmp", "for Jones")
            time.sleep(0.05)
        a.move("invoice.txt", archived)
        if is_written_first:
            a.move("next.tmp", "invoice.txt")
        else:
            a.write("invoice.txt", "for Jones")
        a.sync()
        assert visit() == "invoice.txt"
        sync(b, a)
        assert a.texts == {
            archived: "for Miller, corrected",
            "invoice.txt": "for Jones",
            "sent/other": "sent/other",
        }

    async def test_a_watching_client_waits_for_the_second_step_of_a_save(self, a):
        a.create_files("plan")
        async with watching_all(a):
            await idle(a)
            visit = create_public_link(a, "plan")
            a.move("plan", "plan.old")
            await asyncio.sleep(0.4)
            a.write("plan", "second")
            await idle(a)
            assert visit() == "second"


def test_a_name_that_is_refilled_later_holds_a_new_file(a):
    a.write("offer", "for Smith")
    a.sync()
    visit = create_public_link(a, "offer")
    a.move("offer", "offer.old")
    time.sleep(1.1)
    a.write("offer", "for Jones")
    a.sync()
    assert visit() == "for Smith"


@pytest.mark.parametrize("is_exchange", [False, True])
def test_links_and_edits_follow_renames_of_which_only_the_first_was_reported(a, b, is_exchange):
    names = ["new/1", "2", "3"]
    a.create_files(*names)
    for name in names:
        os.utime(a.path / name, (1.6e9, 1.6e9))
    sync(a, b)
    visits = [create_public_link(a, name) for name in names]
    b.write("3", "3, edited")
    a.move("3", "4")
    a.move("2", "3")
    a.move("new/1", "2")
    if is_exchange:
        a.move("4", "new/1")
    a.sync_scope(ScanScope("local", frozenset({"3", "4"}), remote=False))
    assert [visit() for visit in visits] == names
    sync(a, b)
    assert b.texts == {"2": "new/1", "3": "2", "new/1" if is_exchange else "4": "3, edited"}


@pytest.mark.parametrize("is_edited", [False, True])
def test_an_exchange_of_names_is_not_undone_when_another_rename_arrives(a, b, is_edited):
    create_and_sync(a, b, "1", "2", "other")
    b.move("other", "renamed")
    if is_edited:
        b.write("1", "edited")
    b.sync()
    swap(a, "1", "2")
    a.sync_scope(ScanScope("local", frozenset({"1", "2"})))
    sync(a, b)
    assert (
        a.texts == b.texts == {"1": "2", "2": "edited" if is_edited else "1", "renamed": "other"}
    )


def test_a_link_follows_a_large_file_whose_name_is_refilled(a):
    a.write("film", "Smith" * 2_000_000)
    a.sync()
    visit = create_public_link(a, "film")
    a.move("film", "sent")
    a.write("film", "Jones" * 400_000)
    a.sync()
    assert visit()[:5] == "Smith"


@pytest.mark.parametrize("doubt", ["a copy", "a reused inode", "no birth time"])
def test_a_guess_takes_the_denial_along_but_not_the_link(a, c, monkeypatch, doubt):
    a.create_files("form", "menu")
    a.sync()
    visit = create_public_link(a, "form")
    deny(c, "form")
    if doubt == "a copy":
        shutil.copy2(a.path / "form", a.path / "filled")
        a.delete("form")
    else:
        a.move("form", "filled")
        born = time.time_ns() if doubt == "a reused inode" else None
        monkeypatch.setattr(files, "birth_time_ns", lambda *_: born)
    assert a.sync().bytes_sent == 0
    c.sync()
    assert (visit(), c.all_contents) == (None, ["menu"])


def test_a_denial_follows_a_file_to_a_path_that_is_longer_than_any_rule_may_be(a, c):
    a.create_files("work/pay", "menu")
    a.sync()
    deny(c, "work/pay")
    long_path = "/".join(["x" * 250] * 8)
    (a.path / long_path).parent.mkdir(parents=True)
    a.move("work", long_path)
    sync(a, c)
    assert c.all_contents == ["menu"]
    a.move(long_path, "work")
    a.create_files("work/hours")
    sync(a, c)
    assert c.all_contents == ["menu", "work/hours"]


@pytest.mark.parametrize("is_deletion_first", [False, True])
@pytest.mark.parametrize(("inner", "size"), [("", 5), ("/photo", 0), ("/photo", 9 << 20)])
def test_a_rename_onto_a_duplicate_survives_its_deletion(a, b, is_deletion_first, inner, size):
    for name in ("import", "rome"):
        a.write(f"{name}/photo", "x" * size)
        os.utime(a.path / name / "photo", (1e9, 1e9))
    sync(a, b)
    b.delete(f"rome{inner}")
    if is_deletion_first:
        b.sync()
    a.delete(f"rome{inner}")
    a.move(f"import{inner}", f"rome{inner}")
    sync(a, b, a)
    assert list(a.texts) == list(b.texts) == ["rome/photo"]
    assert a.sync().changes == 0


@pytest.mark.parametrize("is_edit_first", [False, True])
@pytest.mark.parametrize("inner", ["", "/list"])
def test_edits_and_links_follow_a_swap(a, b, inner, is_edit_first):
    create_and_sync(a, b, f"rome{inner}", f"paris{inner}")
    visit = create_public_link(a, "paris")
    b.write(f"rome{inner}", "by b")
    if is_edit_first:
        b.sync()
    swap(a, "rome", "paris")
    assert a.sync().bytes_sent == b.sync().bytes_received == 0
    a.sync()
    assert a.texts == b.texts == {f"paris{inner}": "by b", f"rome{inner}": f"paris{inner}"}
    assert visit(inner[1:]) == f"paris{inner}"


def test_a_link_follows_a_swap_of_directories_with_different_file_names(a):
    a.create_files("rome/forum", "paris/louvre")
    a.sync()
    visit = create_public_link(a, "rome")
    swap(a, "rome", "paris")
    a.sync()
    assert (visit("forum"), visit("louvre")) == ("rome/forum", None)


@pytest.mark.parametrize("parent", ["rome", "paris"])
def test_a_directory_moves_into_one_that_was_swapped(a, b, parent):
    create_and_sync(a, b, "rome/list", "paris/list", "maps/city")
    visit = create_public_link(a, "maps")
    swap(a, "rome", "paris")
    a.move("maps", f"{parent}/maps")
    expected = a.texts
    sync(a, b)
    assert a.texts == b.texts == expected
    assert visit("city") == "maps/city"


def test_a_directory_takes_the_name_of_one_that_was_moved_into_it(a, b):
    create_and_sync(a, b, "site/page", "next/page")
    visit_old = create_public_link(a, "site")
    visit_new = create_public_link(a, "next")
    a.move("site", "next/old")
    a.move("next", "site")
    sync(a, b)
    assert a.texts == b.texts == {"site/page": "next/page", "site/old/page": "site/page"}
    assert (visit_old("page"), visit_new("page")) == ("site/page", "next/page")


def fail_move_request(monkeypatch: pytest.MonkeyPatch, number: int, error: BaseException) -> None:
    move_item = SyncCalls.move_item
    calls = []

    async def fail_once(*args):
        calls.append(args)
        if len(calls) == number:
            raise error
        return await move_item(*args)

    monkeypatch.setattr(SyncCalls, "move_item", fail_once)


def rotate(who: Person, names: list[str]) -> None:
    """Give each item the name before its own, and the first item the last name."""
    for path, to in zip([*names, "aside"], ["aside", *names], strict=True):
        who.move(path, to)


@pytest.mark.parametrize("inner", ["", "/list"])
@pytest.mark.parametrize("error", [KilledError, LockedError])
@pytest.mark.parametrize(("count", "step"), [(2, 2), (2, 3), (3, 3), (4, 3), (4, 5)])
def test_an_interrupted_exchange_leaves_no_third_name(
    a, b, monkeypatch, count, step, error, inner
):
    names = ["rome", "paris", "oslo", "bern"][:count]
    paths = [name + inner for name in names]
    create_and_sync(a, b, *paths)
    visit = create_public_link(a, paths[-1])
    fail_move_request(monkeypatch, step, error("interrupted"))
    rotate(a, names)
    expected = a.names, a.texts
    with suppress(KilledError):
        a.sync()
    if error is KilledError:
        b.sync()  # it gets the third name for now
    sync(a, b)
    assert (a.names, a.texts) == (b.names, b.texts) == expected
    if error is KilledError:
        assert visit() == paths[-1]


def test_an_interrupted_exchange_whose_free_name_is_taken_ends_with_a_number(a, b, monkeypatch):
    names = ["rome", "paris", "oslo"]
    create_and_sync(a, b, *(f"{name}/list" for name in names))
    fail_move_request(monkeypatch, 3, KilledError("interrupted"))
    rotate(a, names)
    with suppress(KilledError):
        a.sync()
    b.sync()
    [free] = set(names) - set(b.names)
    b.write(f"{free}/new", "new")
    sync(b, a, b)
    assert a.texts == b.texts
    assert a.all_contents == ["new", "oslo/list", "paris/list", "rome/list"]
    assert not [name for name in a.names if "moving" in name]


@pytest.mark.parametrize("step", [1, -1])
def test_renumbered_photos_are_neither_transferred_nor_a_problem(a, b, step):
    photos = {number: Random(number).randbytes(800_000).hex() for number in range(1, 7)}
    for number, text in photos.items():
        a.write(f"{number}.jpg", text)
    sync(a, b)
    for number in sorted(photos, reverse=step > 0):
        a.move(f"{number}.jpg", f"{number + step}.jpg")
    for outcome in (a.sync(), b.sync()):
        assert (outcome.problems, outcome.bytes_sent, outcome.bytes_received) == ((), 0, 0)
    assert b.texts == {f"{number + step}.jpg": text for number, text in photos.items()}


def test_a_name_that_is_refilled_during_a_scan_is_no_disk_problem(a, monkeypatch):
    a.create_files("1.jpg", "2.jpg")
    a.sync()
    a.move("2.jpg", "3.jpg")
    compare = DirectoryComparison.run

    def renumber_first(comparison, listing):
        if (a.path / "1.jpg").exists():
            a.move("1.jpg", "2.jpg")
        return compare(comparison, listing)

    monkeypatch.setattr(DirectoryComparison, "run", renumber_first)
    assert ProblemReason.DISK not in {problem.why for problem in a.sync().problems}


def test_the_first_sync_with_identities_moves_only_the_directories_that_it_has_seen(a, b):
    create_and_sync(a, b, "month/may", "album/1")
    with Ledger(b.ledger) as ledger:
        ledger.write("DELETE FROM items", [()])
        ledger.journal.knows_items = False
    b.move("month", "old")
    b.move("album", "photos")
    a.move("month", "2026-05")
    a.create_files("month/june", "album/2")
    sync(a, b, a)
    assert {"month/june", "2026-05/may", "photos/2"} <= a.texts.keys()
    a.move("month", "2026-06")
    b.write("month/new", "new")
    sync(a, b)
    assert b.texts["2026-06/new"] == "new"


@pytest.mark.parametrize(("path", "to"), [("d/film", "d/new"), ("d/film", "e/film"), ("d", "e")])
async def test_a_download_continues_after_a_rename(a, b, monkeypatch, path, to):
    text = Random(1).randbytes(10 << 20).hex()
    a.write("d/film", text)
    await asyncio.to_thread(a.sync)
    transfer_piece = large_files.LargeDownload.transfer_piece
    has_begun = asyncio.Event()
    staged = []
    stage_download = large_files.stage_download

    async def stall_at_old_path(download):
        if download.path == "d/film" and download.bytes_done:
            has_begun.set()
            await asyncio.sleep(0.05)
            return True
        return await transfer_piece(download)

    def stage(folder, step):
        staged.append(step.path)
        return stage_download(folder, step)

    monkeypatch.setattr(large_files.LargeDownload, "transfer_piece", stall_at_old_path)
    monkeypatch.setattr(large_files, "stage_download", stage)
    async with watching(b):
        await has_begun.wait()
        a.root_request("PATCH", f"/files{a.remote}/{path}", json={"to": f"{a.remote}/{to}"})
        await idle(b)
    assert staged == ["d/film"]
    assert b.texts == {"d/film".replace(path, to, 1): text}


def test_a_large_reorganisation_reaches_an_exfat_disk(a, b, tmp_path):
    a.create_files(*(f"old/{number}/inner/photo" for number in range(30)), "new/readme")
    with disk("exfat", tmp_path / "disk") as stick:
        b.path = stick.path
        sync(a, b)
        for number in range(30):
            a.move(f"old/{number}/inner/photo", f"new/{number}")
        a.delete("old")
        a.sync()
        assert not b.sync().problems
        assert len(list((b.path / "new").iterdir())) == 31
        assert not (b.path / "old").exists()


@pytest.mark.usefixtures("slow_saves")
@pytest.mark.parametrize("denied_at", ["before the save", "after the save"])
def test_a_denial_covers_the_backup_of_a_file_that_someone_else_has_moved(a, b, c, denied_at):
    create_and_sync(a, b, "plan")
    b.move("plan", "final")
    b.write("plan", "another plan")
    b.sync()
    if denied_at == "before the save":
        deny(c, "final")
    a.move("plan", "plan.old")
    a.write("plan", "by a")
    a.sync()
    assert a.texts == {"final": "by a", "plan": "another plan", "plan.old": "plan"}
    if denied_at == "after the save":
        deny(c, "final")
    a.move("final", "sent")
    a.sync()
    c.sync()
    assert c.names == ["plan"]


class TestRestoredNode:
    @pytest.fixture
    def node(self, tmp_path) -> Iterator[NodeProcess]:
        with NodeProcess(tmp_path / "node") as process:
            yield process

    def test_a_denial_covers_a_lost_backup_of_its_file(self, node, a, b, c):
        create_and_sync(a, b, "pay", "menu")
        deny(c, "pay")
        backup = back_up_node(node)
        a.move("pay", "pay.old")
        a.write("pay", "raised")
        sync(a, b)
        restore_node(node, backup)
        sync(b, a, c)
        assert a.read("pay.old") == "pay"
        assert c.names == []

    @pytest.mark.parametrize("denied", ["pay", "plan"])
    def test_a_denial_covers_a_lost_rename_that_ended_in_a_conflict(self, node, a, b, c, denied):
        create_and_sync(a, b, "pay", "plan", "menu")
        deny(c, denied)
        backup = back_up_node(node)
        a.write("pay", "pay, raised")
        b.write("plan", "plan, revised")
        sync(a, b, a)
        a.move("pay", "new")
        b.move("plan", "new")
        sync(a, b, a)
        restore_node(node, backup)
        sync(a, c)
        assert {"pay, raised", "plan, revised"} <= set(a.all_contents)
        assert c.names == []

    @pytest.mark.parametrize(("denied", "is_changed_later"), [("old", False), ("old/hr", True)])
    def test_a_denial_covers_a_lost_rename_that_crossed_a_deletion(
        self, node, a, c, denied, is_changed_later
    ):
        create_and_sync(a, a, "old/hr/pay", "menu")
        deny(c, denied)
        backup = back_up_node(node)
        a.move("old", "new")
        a.sync()
        a.move("new/hr", "new/staff")
        a.root_request("DELETE", f"/files{a.remote}/new?recursive=true")
        sync(a, a)
        if is_changed_later:
            a.move("new/staff", "new/people")
            a.sync()
            a.write("new/people/pay", "raised")
        a.write("new/flyer", "flyer")
        a.sync()
        expected = a.texts
        restore_node(node, backup)
        sync(a, c)
        assert expected.items() <= a.texts.items()
        assert c.names == []

    @pytest.mark.parametrize("first", ["renamer", "follower"])
    @pytest.mark.parametrize("name", ["pay", "flyer"])
    @pytest.mark.parametrize("per_commit", [1, 100])
    def test_a_lost_swap_of_directories_exposes_neither(
        self, monkeypatch, node, a, b, c, name, first, per_commit
    ):
        monkeypatch.setattr(
            "aeorsync.device.folder.upload.push.MAX_CHANGES_PER_COMMIT", per_commit
        )
        create_and_sync(a, b, "hr/pay", "hr/plan", f"public/{name}", "menu")
        deny(c, "hr")
        visit = create_public_link(a, "public")
        backup = back_up_node(node)
        swap(a, "hr", "public")
        a.write("public/new", "hr/new")
        sync(a, b)
        expected = a.texts
        restore_node(node, backup)
        sync(a if first == "renamer" else b, c, a, b, a)
        assert a.texts == b.texts == expected
        assert c.names == []
        assert visit("plan") is visit("new") is None

    @pytest.mark.parametrize("first", ["renamer", "follower"])
    @pytest.mark.parametrize("change", ["swap", "archive", "refill"])
    def test_an_old_copy_that_reappears_gets_no_new_readers(self, node, a, b, c, change, first):
        create_and_sync(a, b, "hr/pay", "hr/plan", "public/plan", "public/flyer", "menu")
        deny(c, "hr")
        visit = create_public_link(a, "public")
        backup = back_up_node(node)
        if change == "refill":
            a.move("hr/plan", "hr/2025")
            a.write("hr/plan", "hr/next")
            a.move("public/plan", "public/2025")
            sync(a, b)
            swap(a, "hr", "public")
        elif change == "swap":
            swap(a, "hr", "public")
            a.delete("hr/plan")
        else:
            a.move("hr", "archive")
            a.move("public", "hr")
            a.delete("hr/plan")
        sync(a, b)
        expected = a.texts
        restore_node(node, backup)
        sync(a if first == "renamer" else b, c, a, b, c)
        assert expected.items() <= a.texts.items()
        assert c.names == []
        seen = filter(None, map(visit, ("plan", "pay", "2025")))
        assert not [text for text in seen if text.startswith("hr/")]

    @pytest.mark.parametrize("name", ["hr", "staff"])
    def test_a_denial_covers_the_copy_of_a_synced_path_whose_move_was_lost(self, node, a, c, name):
        a.options = Options(configured_path=a.remote)
        a.create_files("hr/pay", "menu")
        a.sync()
        deny(c, "hr")
        backup = back_up_node(node)
        if name != "hr":
            a.move("hr", name)
            a.sync()
        moved = f"{a.remote}-2025"
        a.root_request("PATCH", f"/files{a.remote}", json={"to": moved})
        a.sync()
        restore_node(node, backup)
        a.sync()
        assert node.read(f"{moved}/{name}/pay")
        assert node.request("GET", f"/files{moved}/{name}/pay", c.token).status_code == 404
        assert suspended_paths(a) == [f"{a.remote}/hr"]

    @pytest.mark.parametrize("other", ["menu", "pay"])
    @pytest.mark.parametrize("inner", ["", "/list"])
    def test_a_link_does_not_serve_what_was_swapped_with_its_item(self, node, a, b, inner, other):
        create_and_sync(a, b, f"flyer{inner}", f"pay{inner}", f"menu{inner}")
        visit = create_public_link(a, "flyer")
        backup = back_up_node(node)
        swap(a, "flyer", "pay")
        sync(a, b)
        restore_node(node, backup)
        swap(a, "flyer", other)
        for who in (a, b):
            who.sync()
            assert visit(inner[1:]) in {f"flyer{inner}", None}
        sync(a, b)
        assert a.texts == b.texts
        assert set(a.all_contents) == {f"flyer{inner}", f"pay{inner}", f"menu{inner}"}

    @pytest.mark.parametrize(("inner", "edited"), [("", "flyer"), ("", "pay"), ("/list", "flyer")])
    def test_an_edit_that_precedes_a_lost_swap_exposes_nothing(self, node, a, b, inner, edited):
        create_and_sync(a, b, f"flyer{inner}", f"pay{inner}")
        visit = create_public_link(a, "flyer")
        shared = f"{a.remote}/flyer"
        rules = [{shared: "-r--l---"}, {f"{shared}/**": "-r--l---"}]
        guest = a.root_request("POST", "/auth/keys", json={"rules": rules, "follow": [shared]})
        backup = back_up_node(node)
        swap(a, "flyer", "pay")
        a.sync()
        b.write(f"{edited}{inner}", f"{edited}, edited")
        restore_node(node, backup)
        for who in (b, a, b, a):
            who.sync()
            assert not (visit(inner[1:]) or "").startswith("pay")
            for name in ("flyer", "pay"):
                url = f"/files{a.remote}/{name}{inner}"
                assert not node.request("GET", url, guest.json()["key"]).text.startswith("pay")
        unedited = "pay" if edited == "flyer" else "flyer"
        assert {f"{edited}, edited", f"{unedited}{inner}"} <= set(a.all_contents)

    @pytest.mark.parametrize("change", ["rename", "recreate"])
    def test_an_edit_that_precedes_a_lost_successor_exposes_nothing(self, node, a, b, c, change):
        create_and_sync(a, b, "flyer", "pay", "menu")
        visit = create_public_link(a, "flyer")
        deny(c, "pay")
        backup = back_up_node(node)
        a.delete("flyer")
        a.sync()
        if change == "rename":
            a.move("pay", "flyer")
            a.sync()
        a.write("flyer", "pay, raised")
        a.sync()
        b.write("flyer", "flyer, edited")
        restore_node(node, backup)
        for who in (b, a, b, c):
            who.sync()
            assert visit() in {"flyer, edited", None}
        assert {"flyer, edited", "pay, raised"} <= set(a.all_contents)
        if change == "rename":
            assert "pay, raised" not in c.all_contents


@pytest.mark.parametrize("renamed", ["d", "d/log"])
def test_an_emptied_file_conflicts_with_an_edit_that_follows_its_move(a, b, renamed):
    create_and_sync(a, b, "d/log")
    a.write("d/log", "")
    a.sync()
    a.move(renamed, "new")
    a.sync()
    b.write("d/log", "by b")
    sync(b, a, b)
    assert a.all_contents == b.all_contents == ["", "by b"]
