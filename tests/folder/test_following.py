"""All that a client knows about an item moves with it, and a move that would do harm waits."""

import re
import sqlite3
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.ledger import item_records
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Moved, Problem, ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.plan import open_files
from aeorsync.device.folder.plan.withheld import release_withheld
from aeorsync.device.folder.sync_pass import SyncPass
from aeorsync.errors import DeniedError
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    Person,
    create_and_sync,
    create_public_link,
    deny,
    has_event,
    idle,
    move_on_server,
    paths_and_reasons,
    refuse_move_requests,
    sync,
    watching_all,
)
from tests.support.timing.loops import until


def share_with(who: Person, path: str) -> None:
    shared = f"{who.remote}/{path}".rstrip("/")
    rules = [{shared: "crudl---"}, {f"{shared}/**": "crudl---"}]
    made = who.root_request("POST", "/auth/keys", json={"rules": rules, "follow": [shared]})
    who.token = made.json()["key"]


def release(who: Person, path: str) -> None:
    with Ledger(who.ledger) as ledger:
        assert release_withheld(ledger, path) == [path]


NOT_MOVED_WITH_ITEMS = {
    "`moves.records` rewrites them with the versions at the new paths, in the same transaction": (
        "copies",
        "entries",
        "folders",
        "items",
        "pending",
        "permissions",
        "unlinked",
    ),
    "they describe a path on the server": ("hidden", "moves", "tombstones", "unreported_changes"),
    "they prevent a rename, and each pass finds them again": (
        "exclusions",
        "exposing_moves",
        "held",
        "moves_in_use",
        "placeholders",
    ),
    "a receipt is for the report of one path": (
        "reported_folders",
        "reported_for_siblings",
        "reported_items",
        "reported_losses",
    ),
    "a release is for one path, so a moved deletion is held again": ("held_behind_uploads",),
    "the scan that reports the new path records it": ("unreadable_directories",),
    "they end before a pass follows moves": ("replacing", "unconfirmed_commits"),
    "they move when the mount shows the new name (`OnlineFiles.move_pins`)": ("pins",),
    "they only list paths, which later steps examine again": ("backlog", "listing"),
    "they are keyed by content, not by path": ("unlent",),
    "private folders follow no moves": ("forged",),
}


def test_every_record_of_a_ledger_moves_with_its_item_or_has_a_reason_to_stay(tmp_path):
    sources = "".join(
        path.read_text() for path in Path(item_records.__file__).parents[1].rglob("*.py")
    )
    tables = set(re.findall(r"CREATE TABLE (?:IF NOT EXISTS )?(\w+)", sources)) - {"notes"}
    with Ledger(tmp_path / "ledger") as ledger:
        records = vars(ledger.journal).keys() - {"record_cache"}
    staying = set().union(*NOT_MOVED_WITH_ITEMS.values())
    assert tables - staying == set(item_records.MOVING_TABLES)
    assert records - staying == set(item_records.MOVING_RECORDS)


class TestMergeBase:
    @pytest.mark.parametrize("name", ["list.md", "list.py"])
    @pytest.mark.parametrize("moved", ["directory", "file"])
    @pytest.mark.parametrize("steps", ["move edit", "edit move", "edit move edit move edit"])
    def test_edits_of_different_lines_merge_across_renames(self, a, b, name, moved, steps):
        a.root_request("PUT", "/sync/policies", json={"path": a.remote, "conflicts": "merge"})
        path = f"d/{name}"
        added = ""
        a.write(path, "Ann\nCarl\nDora\nEmil\n")
        sync(a, b)
        b.write(path, "Ann\nDora\nEmil\n")
        for number, step in enumerate(steps.split()):
            if step == "edit":
                added += f"guest{number}\n"
                a.write(path, f"Ann\nCarl\nDora\nEmil\n{added}")
            elif moved == "file":
                a.move(path, path := f"d/{number}{name}")
            else:
                a.move(path.partition("/")[0], str(number))
                path = f"{number}/{name}"
            a.sync()
        sync(b, a)
        assert a.texts == b.texts == {path: f"Ann\nDora\nEmil\n{added}"}

    def test_a_conflict_can_be_merged_after_its_directory_was_renamed(self, a, b):
        a.write("d/list.md", "Ann\nCarl\nDora\nEmil\n")
        sync(a, b)
        a.write("d/list.md", "Ann\nCarl\nDora\nEmil\nFay\n")
        b.write("d/list.md", "Ann\nDora\nEmil\n")
        sync(a, b)
        move_on_server(a, "d", "e")
        a.root_request("POST", f"/sync/conflicts{a.remote}/e/list.md", json={"pick": "merge"})
        a.sync()
        assert a.texts == {"e/list.md": "Ann\nDora\nEmil\nFay\n"}


@pytest.mark.parametrize("arrive_together", [False, True])
def test_a_save_of_the_open_version_keeps_an_edit_from_before_a_rename(a, b, arrive_together):
    create_and_sync(b, a, "d/note")
    a.read("d/note")
    b.write("d/note", "by b")
    b.sync()
    if not arrive_together:
        a.sync()
    b.move("d", "e")
    sync(b, a)
    a.write("e/note", "saved by a")
    sync(a, b)
    assert b.all_contents == ["by b", "saved by a"]


def test_a_guest_who_syncs_the_parent_gets_all_changes_of_a_renamed_share(a, b):
    a.create_files("trip/plan", "trip/wrong", "trip/days/1")
    a.sync()
    share_with(b, "trip")
    b.sync()
    b.write("trip/days/1", "by b")
    a.write("trip/plan", "by a")
    a.delete("trip/wrong")
    a.move("trip/days", "trip/diary")
    a.sync()
    a.move("trip", "norway")
    sync(a, b, a)
    assert a.texts == b.texts == {"norway/plan": "by a", "norway/diary/1": "by b"}


class TestMoreReaders:
    @pytest.mark.parametrize("item", ["form", "forms"])
    def test_unsent_work_waits_until_it_is_released(self, a, b, item):
        file = "form" if item == "form" else "forms/1"
        create_and_sync(a, b, file, "public/readme", "other")
        visit = create_public_link(a, "public")
        b.write(file, "filled in")
        b.write("other", "by b")
        a.move(item, f"public/{item}")
        a.sync()
        for _ in range(2):
            assert paths_and_reasons(b.sync().problems) == [(item, ProblemReason.WITHHELD)]
        a.sync()
        assert (visit(file), b.texts[file], a.texts["other"]) == (file, "filled in", "by b")
        release(b, item)
        sync(b, a)
        assert visit(file) == "filled in"
        assert a.texts == b.texts

    @pytest.mark.parametrize("limit", ["share", "denial"])
    def test_a_directory_that_was_taken_out_of_reach_is_not_moved_back(self, a, b, limit):
        a.create_files("shared/offer/draft", "own/notes")
        a.sync()
        if limit == "share":
            share_with(b, "shared")
        else:
            deny(b, "own")
        b.sync()
        a.move("shared/offer", "own/offer")
        a.write("own/offer/margin", "secret")
        b.move("shared/offer", "shared/v2")
        b.sync()
        assert paths_and_reasons(a.sync().problems) == [("own/offer", ProblemReason.WITHHELD)]
        a.move("own/offer/margin", "own/margin")
        sync(a, b)
        assert b.texts == {"shared/v2/draft": "shared/offer/draft"}
        assert a.texts["own/margin"] == "secret"

    @pytest.fixture
    def withheld_edit(self, a, b):
        create_and_sync(a, b, "own/d/f", "public/readme")
        create_public_link(a, "public")
        b.write("own/d/f", "by b")
        move_on_server(a, "own/d", "public/d")
        b.sync()

    @pytest.mark.usefixtures("withheld_edit")
    def test_taking_an_edit_out_leaves_the_shared_version(self, a, b):
        b.move("own/d/f", "mine")
        sync(b, a)
        assert a.texts == b.texts
        assert (a.texts["public/d/f"], a.texts["mine"]) == ("own/d/f", "by b")

    def test_taking_an_edit_out_of_a_directory_that_both_have_renamed_deletes_nothing(self, a, b):
        create_and_sync(a, b, "own/d/f", "public/readme")
        create_public_link(a, "public")
        b.move("own/d", "own/e")
        b.write("own/e/f", "by b")
        move_on_server(a, "own/d", "public/d")
        assert paths_and_reasons(b.sync().problems) == [("own/e", ProblemReason.WITHHELD)]
        b.move("own/e/f", "mine")
        sync(b, a)
        assert a.texts == {
            "public/d/f": "own/d/f",
            "public/readme": "public/readme",
            "mine": "by b",
        }

    @pytest.mark.usefixtures("withheld_edit")
    def test_a_release_does_not_cover_a_further_move_to_other_readers(self, a, b):
        a.root_request("PUT", f"/files{a.remote}/press/readme", content=b"")
        visit = create_public_link(a, "press")
        release(b, "own/d")
        move_on_server(a, "public/d", "press/d")
        assert paths_and_reasons(b.sync().problems) == [("own/d", ProblemReason.WITHHELD)]
        assert visit("d/f") == "own/d/f"

    @pytest.mark.usefixtures("withheld_edit")
    def test_a_withheld_edit_is_not_sent_as_the_save_of_a_renamed_file_in_use(self, a, b):
        move_on_server(a, "public/d/f", "public/d/g")
        with (b.path / "own/d/f").open("r+b"):
            b.sync()
        assert a.root_request("GET", f"/files{a.remote}/public/d/g").text == "own/d/f"

    @pytest.mark.usefixtures("withheld_edit")
    def test_other_directories_keep_syncing_or_say_that_they_wait(self, a, b):
        move_on_server(a, "public", "web")
        move_on_server(a, "own", "private")
        assert [problem.path for problem in b.sync().problems] == ["own", "own/d"]
        assert b.texts == {"own/d/f": "by b", "web/readme": "public/readme"}

    def test_work_follows_renames_of_a_share_and_inside_it(self, a, b):
        create_and_sync(a, b, "public/d/f")
        visit = create_public_link(a, "public")
        b.write("public/d/f", "by b")
        move_on_server(a, "public/d", "public/e")
        move_on_server(a, "public", "open")
        sync(b)
        assert visit("e/f") == "by b"

    @pytest.mark.parametrize("moved", ["home", "home/work"])
    def test_the_synced_path_waits_only_if_it_enters_a_share(self, a, b, moved):
        b.remote += "/home/work"
        create_and_sync(a, b, "home/work/f", "public/readme")
        home = create_public_link(a, "home")
        public = create_public_link(a, "public")
        b.write("f", "by b")
        if moved == "home":
            move_on_server(a, "home", "house")
            sync(b)
            assert home("work/f") == "by b"
            return
        move_on_server(a, "home/work", "public/work")
        for _ in range(2):
            assert paths_and_reasons(b.sync().problems) == [("", ProblemReason.WITHHELD)]
        assert public("work/f") == "home/work/f"
        release(b, "")
        sync(b)
        assert public("work/f") == "by b"


class TestOpenFiles:
    @pytest.fixture(autouse=True)
    def short_wait(self, monkeypatch):
        monkeypatch.setattr(open_files, "MIN_CLOSED_S", 0.2)

    @pytest.mark.parametrize(("old", "new", "file"), [("d", "e", "e/doc"), ("d/doc", "f", "f")])
    def test_a_rename_waits_and_saves_reach_the_moved_file(self, a, b, old, new, file):
        create_and_sync(a, b, "d/doc")
        b.move(old, new)
        b.sync()
        with (a.path / "d/doc").open("r+b"):
            assert paths_and_reasons(a.sync().problems) == [(old, ProblemReason.CHANGING)]
            for text in ("first save", "the second save"):
                a.write("d/doc", text)
                a.sync()
                b.sync()
                assert (a.texts, b.texts) == ({"d/doc": text}, {file: text})
        b.write(file, "by b")
        sync(b, a)
        assert a.texts == {file: "by b"}

    def test_a_move_out_of_a_waiting_directory_causes_no_further_report(self, a, b):
        create_and_sync(a, b, "d/doc", "d/other", "f/kept")
        b.move("d", "e")
        b.sync()
        with (a.path / "d/doc").open("r+b"):
            a.move("d/other", "f/other")
            assert paths_and_reasons(a.sync().problems) == [("d", ProblemReason.CHANGING)]
        sync(a, b)
        assert a.texts == b.texts == {"e/doc": "d/doc", "f/kept": "f/kept", "f/other": "d/other"}

    @pytest.mark.parametrize("is_edited_by_b", [False, True])
    def test_a_save_during_the_wait_blocks_no_later_file_at_the_old_path(
        self, a, b, is_edited_by_b
    ):
        create_and_sync(a, b, "d/doc")
        b.move("d", "e")
        b.sync()
        with (a.path / "d/doc").open("r+b"):
            a.write("d/doc", "saved")
            a.sync()
        b.sync()
        if is_edited_by_b:
            b.write("e/doc", "edited")
        sync(b, a)
        b.write("d/doc", "by b")
        b.sync()
        a.write("d/doc", "by a")
        assert not a.sync().problems
        b.sync()
        assert b.all_contents == ["by a", "by b", "edited" if is_edited_by_b else "saved"]

    def test_a_save_between_two_renames_blocks_no_later_file_at_the_old_path(self, a, b):
        create_and_sync(a, b, "d/doc")
        b.move("d", "e")
        b.sync()
        with (a.path / "d/doc").open("r+b"):
            a.write("d/doc", "saved")
            a.sync()
            b.sync()
            b.move("e", "f")
            b.sync()
        sync(a, b)
        b.write("d/doc", "by b")
        b.sync()
        a.write("d/doc", "by a")
        assert not a.sync().problems
        b.sync()
        assert b.all_contents == ["by a", "by b", "saved"]

    def test_a_save_during_the_wait_reaches_no_successor_and_replaces_no_edit(self, a, b):
        create_and_sync(a, b, "d/doc")
        b.move("d", "e")
        b.write("e/doc", "by b")
        b.write("d/doc", "successor")
        b.sync()
        with (a.path / "d/doc").open("r+b"):
            a.write("d/doc", "by a")
            a.write("d/new", "new")
            a.sync()
        sync(a, b)
        assert b.all_contents == ["by a", "by b", "new", "successor"]
        assert {name for name in b.texts if name.startswith("d/")} == {"d/doc"}

    def test_a_crashed_database_is_not_separated_from_its_log(self, a, b):
        create_and_sync(a, b, "db", "db-wal")
        move_on_server(b, "db", "renamed")
        with (a.path / "db").open("r+b"):
            a.sync()
        assert paths_and_reasons(a.sync().problems) == [("db", ProblemReason.CHANGING)]
        a.delete("db-wal")
        sync(a)
        assert a.texts == {"renamed": "db"}

    async def test_a_database_keeps_working_and_moves_when_it_is_closed(self, a):
        a.create_files("d/readme")
        async with watching_all(a):
            with closing(sqlite3.connect(a.path / "d/db", isolation_level=None)) as database:
                database.execute("CREATE TABLE t (n)")
                await idle(a)
                move_on_server(a, "d", "e")
                await until(lambda: has_event(a, Problem))
                database.execute("INSERT INTO t VALUES (1)")
            await until((a.path / "e/db").exists)
            await idle(a)
        assert (
            a.root_request("GET", f"/files{a.remote}/e/db").content
            == (a.path / "e/db").read_bytes()
        )
        assert not (a.path / "d").exists()


@pytest.mark.parametrize("moment", ["before the scan", "during the request"])
async def test_a_second_rename_during_the_pass_for_the_first_is_followed(a, monkeypatch, moment):
    a.create_files("first/x", "other")
    owner, name = (SyncPass, "run") if moment == "before the scan" else (SyncCalls, "move_item")
    original = getattr(owner, name)

    async def rename_again(*args):
        if (a.path / "second").exists():
            a.move("second", "third")
        return await original(*args)

    async with watching_all(a):
        await idle(a)
        visit = create_public_link(a, "first")
        monkeypatch.setattr(owner, name, rename_again)
        a.move("first", "second")
        await until(lambda: not (a.path / "second").exists())
        await idle(a)
    assert visit("x") == "first/x"


class TestDeselection:
    WITHOUT_FILMS = replace(NO_DELETE_LIMIT, exclude=("/films/",))

    @pytest.fixture(autouse=True)
    def files(self, a):
        a.create_files("films/1", "work/thesis", "work/old")
        a.sync()

    @pytest.mark.parametrize("target", ["films", "films/work"])
    def test_a_directory_that_is_moved_to_a_deselected_name_is_not_deleted(self, a, b, target):
        visit = create_public_link(a, "work")
        b.options = self.WITHOUT_FILMS
        b.sync()
        (b.path / target).parent.mkdir(exist_ok=True)
        b.move("work", target)
        a.write("work/thesis", "by a")
        for _ in range(2):
            a.sync()
            assert paths_and_reasons(b.sync().problems) == [("work", ProblemReason.CLASH)]
        b.move(target, "done")
        sync(b, a)
        assert a.texts == {"films/1": "films/1", "done/thesis": "by a", "done/old": "work/old"}
        assert visit("thesis") == "by a"

    def test_deleting_a_directory_under_its_deselected_name_deletes_it(self, a, b):
        b.options = self.WITHOUT_FILMS
        b.sync()
        b.move("work", "films")
        b.sync()
        b.delete("films")
        sync(b, a)
        assert a.texts.keys() == {"films/1"}

    async def test_a_watcher_follows_a_directory_through_a_deselected_name(self, a, b):
        visit = create_public_link(a, "work")
        b.options = self.WITHOUT_FILMS
        async with watching_all(b):
            await idle(b)
            b.move("work", "films")
            await until(lambda: b.folder.status().problems)
            b.move("films", "done")
            await until(lambda: has_event(b, Moved) and not b.folder.status().problems)
        assert visit("thesis") == "work/thesis"

    @pytest.mark.parametrize("then", ["renamed", "deleted"])
    def test_a_name_that_a_deselected_directory_had_can_be_used(self, a, b, then):
        b.options = self.WITHOUT_FILMS
        b.sync()
        a.move("films", "archive")
        sync(a, b)
        if then == "renamed":
            a.move("archive", "movies")
        else:
            a.delete("archive")
        sync(a, b)
        b.move("work", "archive")
        sync(b, a)
        assert a.texts["archive/thesis"] == "work/thesis"
        assert b.texts.keys() == {"archive/thesis", "archive/old"}

    @pytest.mark.parametrize("fate", ["done", "archive", "work (2)"])
    def test_an_edit_is_uploaded_when_a_deselected_directory_takes_its_name(self, a, b, fate):
        b.options = self.WITHOUT_FILMS
        b.sync()
        a.move("films", "archive")
        sync(a, b)
        b.write("work/thesis", "by b")
        move_on_server(a, "work", "aside")
        move_on_server(a, "archive", "work")
        if fate == "work (2)":
            a.root_request("DELETE", f"/files{a.remote}/aside?recursive=true")
        else:
            move_on_server(a, "aside", fate)
        sync(b, a, b)
        assert a.texts[f"{fate}/thesis"] == "by b"
        assert a.texts == b.texts | {"work/1": "films/1"}
        assert "work" not in b.names

    def test_what_is_left_on_the_disk_follows_an_archiving(self, a, b):
        b.sync()
        b.options = self.WITHOUT_FILMS
        b.sync()
        a.move("films", "2025")
        a.write("films/2", "new")
        sync(a, b)
        b.options = NO_DELETE_LIMIT
        sync(b, a)
        assert a.texts == b.texts
        assert {"2025/1", "films/2", "work/thesis", "work/old"} == a.texts.keys()

    def test_a_link_does_not_serve_the_local_successor_of_a_deselected_directory(self, a, b):
        visit = create_public_link(a, "films")
        b.sync()
        b.options = self.WITHOUT_FILMS
        b.sync()
        b.move("films", "2025")
        b.write("films/1", "next customer")
        b.write("films/2", "next customer")
        b.sync()
        b.options = NO_DELETE_LIMIT
        assert {problem.why for problem in b.sync().problems} == {ProblemReason.WITHHELD}
        assert (visit("1"), visit("2")) == ("films/1", None)
        assert b.texts["films/1"] == "next customer"

    @pytest.mark.parametrize("syncs_meanwhile", [False, True])
    @pytest.mark.parametrize("fate", ["deleted", "renamed"])
    @pytest.mark.parametrize("directory", ["films", "films/cuts"])
    def test_selecting_again_uploads_nothing_to_a_shared_successor(
        self, a, b, directory, fate, syncs_meanwhile
    ):
        a.create_files("films/cuts/1")
        sync(a, b)
        b.options = self.WITHOUT_FILMS
        b.sync()
        b.write(f"{directory}/unsent", "secret")
        if fate == "deleted":
            a.delete(directory)
        else:
            a.move(directory, "2025")
        sync(a, *[b] * syncs_meanwhile)
        a.write(f"{directory}/2", "next customer")
        sync(a, *[b] * syncs_meanwhile)
        visit = create_public_link(a, directory)
        b.options = NO_DELETE_LIMIT
        b.sync()
        b.sync()
        assert (visit("2"), visit("1"), visit("unsent")) == ("next customer", None, None)
        assert {"secret", "next customer"} <= set(b.all_contents)

    @pytest.mark.parametrize("syncs_before", [False, True])
    @pytest.mark.parametrize("names", [["movies"], ["cinema", "movies"]])
    def test_an_edit_in_a_renamed_deselected_directory_is_no_conflict(
        self, a, b, names, syncs_before
    ):
        b.sync()
        b.options = self.WITHOUT_FILMS
        sync(*[b] * syncs_before)
        b.write("films/1", "by b")
        for old, new in pairwise(["films", *names]):
            a.move(old, new)
            sync(a, b)
        b.options = NO_DELETE_LIMIT
        sync(b, b, a)
        expected = {"movies/1": "by b", "work/thesis": "work/thesis", "work/old": "work/old"}
        assert a.texts == b.texts == expected

    @pytest.mark.parametrize("syncs_meanwhile", [False, True])
    @pytest.mark.parametrize("moved", ["films", "films/cuts"])
    def test_work_in_a_deselected_directory_waits_if_a_move_gives_it_more_readers(
        self, a, b, moved, syncs_meanwhile
    ):
        a.create_files("films/cuts/2")
        sync(a, b)
        b.options = replace(NO_DELETE_LIMIT, exclude=("/films/cuts/",))
        b.sync()
        b.write("films/cuts/2", "a secret edit")
        b.write("films/cuts/unsent", "a secret")
        visit = create_public_link(a, "work")
        a.move(moved, "work/moved")
        sync(a, *[b] * syncs_meanwhile)
        b.options = NO_DELETE_LIMIT
        sync(b, b, a)
        cuts = "moved/cuts" if moved == "films" else "moved"
        assert (visit(f"{cuts}/2"), visit(f"{cuts}/unsent")) == ("films/cuts/2", None)
        shared = {text for path, text in a.texts.items() if path.startswith("work/")}
        assert not {"a secret edit", "a secret"} & shared
        assert {"a secret edit", "a secret"} <= {*b.all_contents}
        with Ledger(b.ledger) as ledger:
            release_withheld(ledger, "")
        sync(b, b, a)
        assert {"a secret edit", "a secret"} <= {*a.all_contents}

    def test_deselected_work_waits_if_the_synced_path_moves_into_a_shared_folder(self, a, b):
        b.sync()
        b.options = self.WITHOUT_FILMS
        b.sync()
        b.write("films/unsent", "a secret")
        shared = f"{a.remote}-shared"
        a.root_request("PUT", f"/files{shared}/note", content=b"")
        a.root_request("POST", "/auth/keys", json={"public_link": {"path": shared}})
        a.root_request("PATCH", f"/files{a.remote}", json={"to": f"{shared}/moved"})
        b.sync()
        b.options = NO_DELETE_LIMIT
        b.sync()
        assert paths_and_reasons(b.sync().problems) == [("films", ProblemReason.WITHHELD)]
        a.sync()
        assert a.texts.keys() == {"films/1", "work/thesis", "work/old"}

    def test_a_denied_directory_stays_denied_when_it_has_to_make_room(self, a, b, c):
        deny(c, "work")
        move_on_server(a, "work", "hr")
        b.options = self.WITHOUT_FILMS
        b.sync()
        b.write("hr/new", "secret")
        for path, to in (("hr", "aside"), ("films", "hr"), ("aside", "films")):
            move_on_server(a, path, to)
        sync(b, a, c)
        assert "secret" in a.all_contents
        assert "secret" not in c.all_contents


def test_an_offline_rename_applies_after_someone_has_undone_another(a, b):
    create_and_sync(a, b, "d/f", "d/g")
    b.move("d", "mine")
    b.write("mine/f", "by b")
    move_on_server(a, "d", "e")
    move_on_server(a, "e", "d")
    sync(b, a)
    assert a.texts == b.texts == {"mine/f": "by b", "mine/g": "d/g"}


def test_an_offline_swap_makes_no_copies_if_one_directory_was_moved_into_the_other(a, b):
    create_and_sync(a, b, "x/f", "y/g")
    for path, to in (("x", "t"), ("y", "x"), ("t", "y")):
        b.move(path, to)
    move_on_server(a, "y", "x/inner")
    sync(b, a)
    assert a.texts == b.texts == {"y/f": "x/f", "y/inner/g": "y/g"}


def test_an_edit_follows_a_directory_into_its_former_subdirectory(a, b):
    create_and_sync(a, b, "outer/f", "outer/inner/g")
    b.write("outer/f", "by b")
    move_on_server(a, "outer/inner", "top")
    move_on_server(a, "outer", "top/below")
    sync(b, a)
    assert a.texts == b.texts == {"top/below/f": "by b", "top/g": "outer/inner/g"}


def test_an_offline_archiving_survives_renames_of_its_parent_and_of_the_synced_path(a, b):
    create_and_sync(a, b, "a/b/f", "a/g")
    b.move("a/b", "a/old")
    b.write("a/b/f", "successor")
    a.move("a", "d")
    a.write("a/g", "new g")
    a.sync()
    a.root_request("PATCH", f"/files{a.remote}", json={"to": f"{a.remote}-moved"})
    a.move("d", "e")
    a.write("d/g", "newer g")
    sync(a, b, a)
    expected = {"e/old/f": "a/b/f", "e/b/f": "successor", "e/g": "a/g"}
    assert a.texts == b.texts == expected | {"a/g": "new g", "d/g": "newer g"}


def test_a_denied_directory_stays_denied_if_it_is_archived_under_a_name_just_taken(a, b, c):
    create_and_sync(a, b, "hr/salaries")
    deny(c, "hr")
    a.create_files("2025/photo")
    a.sync()
    b.move("hr", "2025")
    b.write("hr/new", "new")
    sync(b, c)
    assert "hr/salaries" not in c.all_contents


def test_the_server_wins_if_two_people_move_two_directories_into_each_other(a, b):
    create_and_sync(a, b, "x/f", "y/g")
    b.move("x", "y/x")
    b.write("y/x/f", "by b")
    move_on_server(a, "y", "x/y")
    sync(b, a)
    assert a.texts == b.texts == {"x/f": "by b", "x/y/g": "y/g"}


def test_a_subdirectory_that_changes_sides_during_an_offline_swap_is_not_copied(a, b):
    create_and_sync(a, b, "x/sub/f", "x/g", "y/h")
    for path, to in (("x", "t"), ("y", "x"), ("t", "y")):
        b.move(path, to)
    move_on_server(a, "x/sub", "y/sub")
    sync(b, a)
    assert a.texts == b.texts == {"x/sub/f": "x/sub/f", "y/g": "x/g", "x/h": "y/h"}


def test_a_denial_covers_a_renamed_and_saved_file_that_someone_else_has_renamed_too(a, b, c):
    create_and_sync(a, b, "draft.txt", "other")
    move_on_server(a, "draft.txt", "salaries.txt")
    deny(c, "salaries.txt")
    b.write("final.txt", "secret")
    b.delete("draft.txt")
    sync(b, c)
    assert "secret" in b.all_contents
    assert c.names == []


@pytest.mark.parametrize("target", ["d/secret", "d/e/secret", "d/new/secret"])
@pytest.mark.parametrize("obstacle", ["deleted", "replaced", "refused"])
def test_a_denial_covers_a_directory_whose_move_meets_an_obstacle(
    a, b, c, monkeypatch, obstacle, target
):
    a.options = b.options = NO_DELETE_LIMIT
    create_and_sync(a, b, "secret/pay", "d/e/old", "other")
    deny(c, "secret")
    if obstacle == "refused":
        refuse_move_requests(monkeypatch)
    else:
        a.delete("d")
        a.sync()
    if obstacle == "replaced":
        a.create_files("d/next")
    a.create_files("secret/added")
    a.sync()
    b.create_files("d/new/beside")
    b.move("secret", target)
    sync(b, a, c)
    assert a.texts[f"{target}/pay"] == "secret/pay"
    assert not [text for text in c.texts.values() if text.startswith("secret")]


def test_a_denial_covers_a_directory_that_takes_the_name_of_a_deleted_one(a, b, c):
    a.options = b.options = NO_DELETE_LIMIT
    create_and_sync(a, b, "secret/pay", "d/old", "other")
    deny(c, "secret")
    a.create_files("secret/added")
    a.sync()
    b.delete("d")
    b.move("secret", "d")
    sync(b, a, c)
    assert a.texts["d/pay"] == "secret/pay"
    assert not [text for text in c.texts.values() if text.startswith("secret")]


@pytest.mark.parametrize("target", ["d/trip", "d/e/trip"])
@pytest.mark.parametrize("successors", [[], ["d/next"]], ids=["deleted", "replaced"])
def test_a_directory_moves_whole_into_one_that_someone_else_has_removed(a, b, successors, target):
    a.options = b.options = NO_DELETE_LIMIT
    create_and_sync(a, b, "trip/plan", "d/e/old")
    visit = create_public_link(a, "trip")
    a.delete("d")
    a.sync()
    a.create_files("trip/added", *successors)
    a.sync()
    b.move("trip", target)
    sync(b, a)
    assert a.texts.keys() == b.texts.keys() == {f"{target}/plan", f"{target}/added", *successors}
    assert visit("plan") == "trip/plan"


class TestNamesakes:
    """Two people create a directory of one name, and one shares it before the other syncs."""

    def test_unsent_work_does_not_reach_the_readers_of_a_namesake(self, a, b):
        create_and_sync(a, b, "list")
        b.create_files("trip/diary", "trip/plan")
        a.create_files("trip/plan", "trip/map")
        a.sync()
        visit = create_public_link(a, "trip")
        for _ in range(2):
            assert paths_and_reasons(b.sync().problems) == [("trip/diary", ProblemReason.WITHHELD)]
        assert (visit("diary"), b.texts["trip/map"]) == (None, "trip/map")
        release(b, "trip/diary")
        assert b.sync().problems == ()
        assert visit("diary") == "trip/diary"

    def test_a_directory_that_is_moved_into_a_namesake_does_not_reach_its_readers(self, a, b):
        create_and_sync(a, b, "list", "taxes/2025")
        (b.path / "trip").mkdir()
        b.move("taxes", "trip/taxes")
        a.create_files("trip/map")
        a.sync()
        visit = create_public_link(a, "trip")
        for _ in range(2):
            assert paths_and_reasons(b.sync().problems) == [("trip/taxes", ProblemReason.WITHHELD)]
        assert (visit("taxes/2025"), b.texts["trip/taxes/2025"]) == (None, "taxes/2025")

    def test_a_renamed_directory_gets_a_number_and_keeps_its_link(self, a, b):
        create_and_sync(a, b, "draft/plan")
        visit_draft = create_public_link(a, "draft")
        a.create_files("trip/map")
        a.sync()
        visit_trip = create_public_link(a, "trip")
        b.move("draft", "trip")
        assert b.sync().problems == ()
        a.sync()
        assert a.texts == b.texts == {"trip/map": "trip/map", "trip (2)/plan": "draft/plan"}
        assert (visit_draft("plan"), visit_trip("plan")) == ("draft/plan", None)

    def test_a_long_name_is_shortened_to_make_room_for_the_number(self, a, b):
        create_and_sync(a, b, "draft/plan")
        a.write("文" * 85 + "/map", "map")
        a.sync()
        b.move("draft", "文" * 85)
        assert b.sync().problems == ()
        a.sync()
        expected = {"文" * 85 + "/map": "map", "文" * 83 + " (2)/plan": "draft/plan"}
        assert a.texts == b.texts == expected

    def test_a_renamed_directory_keeps_its_deselections_and_new_files(self, a, b, person):
        c = person("c", Options(exclude=("/draft/films/",)))
        create_and_sync(a, b, "draft/films/old")
        c.sync()
        a.create_files("trip/map", "draft/films/new")
        a.sync()
        b.move("draft", "trip")
        sync(b, c, a)
        assert c.texts.keys() == {"trip/map"}
        assert a.texts.keys() == {"trip/map", "trip (2)/films/old", "trip (2)/films/new"}

    def test_what_is_moved_into_a_renamed_directory_stays_with_it(self, a, b):
        create_and_sync(a, b, "draft/plan", "photos/beach")
        a.create_files("trip/map")
        a.sync()
        b.move("draft", "trip")
        b.move("photos", "trip/photos")
        sync(b, a)
        assert a.texts.keys() == {"trip/map", "trip (2)/plan", "trip (2)/photos/beach"}

    def test_a_renamed_directory_is_not_given_an_ignored_name(self, a, b):
        b.options = Options(exclude=("* (2)",))
        create_and_sync(a, b, "draft/plan")
        a.create_files("trip/map")
        a.sync()
        b.move("draft", "trip")
        sync(b, a)
        assert a.texts == {"trip/map": "trip/map", "trip/plan": "draft/plan"}

    def test_a_number_does_not_release_a_directory_that_was_ignored(self, a, b):
        a.write(".aeorsyncignore", "/trip/\n")
        create_and_sync(a, b, "draft/plan")
        b.move("draft", "trip")
        b.create_files("trip/secret")
        a.write(".aeorsyncignore", "")
        a.create_files("trip/map")
        sync(a, b, b, a)
        assert "trip/secret" not in a.all_contents

    def test_a_file_in_use_in_a_renamed_directory_does_not_reach_its_namesake(self, a, b):
        create_and_sync(a, b, "draft/plan")
        a.create_files("trip/map")
        a.sync()
        visit = create_public_link(a, "trip")
        b.move("draft", "trip")
        with (b.path / "trip/plan").open("a"):
            b.sync()
        b.write("trip/plan", "the next save")
        b.sync()
        assert visit("plan") is None

    def test_a_directory_whose_rename_is_refused_is_not_its_own_namesake(self, a, b, monkeypatch):
        create_and_sync(a, b, "draft/plan", "photos/beach")
        move_item = SyncCalls.move_item

        async def refuse_draft(self, source, *more):
            if source.endswith("/draft"):
                raise DeniedError("not allowed")
            return await move_item(self, source, *more)

        monkeypatch.setattr(SyncCalls, "move_item", refuse_draft)
        b.move("draft", "trip")
        b.move("photos", "trip/photos")
        sync(b, a)
        assert a.texts.keys() == b.texts.keys() == {"trip/plan", "trip/photos/beach"}

    @pytest.mark.parametrize("shared", ["", "trip/tickets"])
    def test_namesakes_merge_if_nobody_new_can_read_the_work(self, a, b, shared):
        create_and_sync(a, b, "list")
        b.create_files("trip/diary")
        a.create_files("trip/tickets/train")
        a.sync()
        create_public_link(a, shared)
        assert b.sync().problems == ()
        a.sync()
        assert a.texts.keys() == {"list", "trip/diary", "trip/tickets/train"}

    def test_namesakes_with_the_longest_name_merge(self, a, b):
        create_and_sync(a, b, "list")
        a.create_files(f"{'n' * 255}/1")
        b.create_files(f"{'n' * 255}/2")
        sync(a, b, a)
        assert len(a.texts) == len(b.texts) == 3

    def test_a_first_sync_merges_into_a_shared_directory(self, a, b):
        a.create_files("trip/map")
        a.sync()
        visit = create_public_link(a, "trip")
        b.create_files("trip/diary")
        assert b.sync().problems == ()
        assert visit("diary") == "trip/diary"


@pytest.mark.parametrize("route", ["move", "successor", "namesake", "renamed invitation"])
def test_unsent_work_is_withheld_from_a_guest_who_has_yet_to_accept(a, b, route):
    create_and_sync(a, b, "list", *["trip/plan"] * (route != "namesake"))
    b.write("trip/diary", "secret")
    if route == "successor":
        a.delete("trip")
        a.sync()
    shared = "trip" if route in {"successor", "namesake"} else "public"
    a.create_files(f"{shared}/readme")
    a.sync()
    a.root_request("POST", "/invitations", json={"path": f"{a.remote}/{shared}"})
    if route == "renamed invitation":
        move_on_server(a, shared, "guests")
        move_on_server(a, "trip", "guests/trip")
    elif route == "move":
        move_on_server(a, "trip", "public/trip")
    assert {problem.why for problem in b.sync().problems} == {ProblemReason.WITHHELD}
    a.sync()
    assert "secret" not in a.all_contents


def test_unsent_work_follows_a_directory_that_has_an_open_invitation(a, b):
    create_and_sync(a, b, "trip/plan")
    b.create_files("trip/diary")
    a.root_request("POST", "/invitations", json={"path": f"{a.remote}/trip"})
    move_on_server(a, "trip", "norway")
    assert b.sync().problems == ()
    a.sync()
    assert a.texts.keys() == {"norway/plan", "norway/diary"}
