"""A renamed file or directory stays the same item on every device, with its unsent work."""

import shutil
import stat
import time
from collections.abc import Iterator
from unittest.mock import patch

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.moves import follower, on_disk
from aeorsync.device.folder.moves.synced_path import PathMovedError
from aeorsync.device.folder.plan.withheld import release_withheld
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    Person,
    back_up_node,
    create_and_sync,
    create_conflict,
    create_public_link,
    deny,
    idle,
    move_on_server,
    names_on_server,
    paths_and_reasons,
    record_calls,
    restore_node,
    sync,
    watching_all,
)
from tests.support.commands.machines import accept
from tests.support.nodes.hosts import KilledError
from tests.support.nodes.processes import NodeProcess


def test_a_renamed_directory_is_one_request_and_no_content_is_transferred(a, b, monkeypatch):
    create_and_sync(a, b, "album/1", "album/deep/2")
    commits, moves = (record_calls(monkeypatch, SyncCalls, n) for n in ("commit", "move_item"))
    a.move("album", "2026")
    outcomes = a.sync(), b.sync()
    assert (len(commits), len(moves)) == (0, 1)
    assert [(o.moved, o.bytes_sent, o.bytes_received) for o in outcomes] == [(2, 0, 0)] * 2
    assert a.texts == b.texts == {"2026/1": "album/1", "2026/deep/2": "album/deep/2"}
    assert a.sync().changes == b.sync().changes == 0


def test_a_move_into_a_renamed_directory_waits_while_that_one_follows_its_parent(a, b):
    create_and_sync(a, b, "p/x/f", "y/g")
    visit = create_public_link(a, "p/x")
    move_on_server(a, "p", "q")
    b.move("p/x", "z")
    b.move("y", "z/y")
    sync(b, a)
    assert a.texts == b.texts == {"z/f": "p/x/f", "z/y/g": "y/g"}
    assert visit("f") == "p/x/f"


def test_a_move_into_a_renamed_directory_waits_while_that_one_awaits_a_release(a, b):
    create_and_sync(a, b, "p/x/f", "y/g", "public/h")
    create_public_link(a, "public")
    move_on_server(a, "p", "public/p")
    b.create_files("p/new")
    b.move("p/x", "z")
    b.move("y", "z/y")
    sync(b, a)
    assert a.texts.keys() == {"public/p/x/f", "y/g", "public/h"}
    b.delete("p/new")
    sync(b, a)
    assert a.texts == b.texts == {"z/f": "p/x/f", "z/y/g": "y/g", "public/h": "public/h"}


def test_a_move_into_a_renamed_directory_is_sent_if_that_one_has_left_the_server(a, b):
    create_and_sync(a, b, "x/f", "y/g", "other")
    visit = create_public_link(a, "y")
    a.root_request("DELETE", f"/files{a.remote}/x/f")
    a.root_request("DELETE", f"/files{a.remote}/x")
    b.move("x", "z")
    b.move("y", "z/y")
    sync(b, a)
    assert a.texts == b.texts
    assert a.read("z/y/g") == visit("g") == "y/g"


def test_offline_work_in_an_archived_directory_follows_it(a, b):
    create_and_sync(a, b, "client/contract", "client/old")
    a.move("client", "miller")
    a.write("client/contract", "for Novak")
    a.sync()
    visit = create_public_link(a, "client")
    b.write("client/contract", "second draft")
    b.write("client/notes/new", "new")
    b.delete("client/old")
    sync(b, a)
    expected = {"miller/contract": "second draft", "miller/notes/new": "new"}
    assert a.texts == b.texts == expected | {"client/contract": "for Novak"}
    assert visit("contract") == "for Novak"


@pytest.mark.parametrize("is_refilled", [False, True])
def test_a_denial_covers_a_renamed_directory_whose_old_name_another_one_takes(
    a, b, c, is_refilled
):
    create_and_sync(a, b, "x/g", "y/g", "y/flyer", "old/note")
    deny(c, "x/g")
    a.root_request("DELETE", f"/files{a.remote}/old?recursive=true")
    move_on_server(a, "x", "old")
    move_on_server(a, "y", "x")
    b.write("old/note", "edited")
    b.move("x", "archive")
    if is_refilled:
        b.write("x/new", "new")
    sync(b, a, b, c)
    assert {"x/g", "y/g", "edited"} <= set(a.all_contents)
    assert c.names == []


def test_a_directory_that_refills_a_name_makes_room_for_the_one_that_has_moved_there(a, b):
    create_and_sync(a, b, "x/f", "y/g")
    visit = create_public_link(a, "y")
    move_on_server(a, "x", "old")
    move_on_server(a, "y", "x")
    b.move("x", "archive")
    b.write("x/g", "new")
    b.move("y", "old")
    sync(b, a)
    assert a.texts == b.texts == {"old/f": "x/f", "x/g": "y/g", "x (2)/g": "new"}
    assert visit("g") == "y/g"


def test_an_offline_edit_of_an_archived_file_follows_it(a, b):
    create_and_sync(a, b, "invoice")
    a.move("invoice", "miller")
    a.write("invoice", "for Novak")
    a.sync()
    visit = create_public_link(a, "invoice")
    b.write("invoice", "for Miller")
    sync(b, a)
    assert a.texts == b.texts == {"miller": "for Miller", "invoice": "for Novak"}
    assert visit() == "for Novak"


def test_a_new_file_does_not_follow_its_namesake_that_was_renamed_over_another(a, b):
    create_and_sync(a, b, "invoice", "draft")
    a.move("invoice", "public")
    a.sync()
    visit = create_public_link(a, "public")
    b.move("invoice", "draft")
    b.write("invoice", "for Novak")
    sync(b, a)
    assert (visit(), a.texts["invoice"]) == ("invoice", "for Novak")


def test_edits_on_both_sides_of_a_move_are_a_conflict_that_keeps_the_link(a, b):
    create_and_sync(a, b, "d/f")
    visit = create_public_link(a, "d/f")
    a.write("d/f", "by a")
    a.move("d", "e")
    a.sync()
    b.write("d/f", "by b")
    sync(b, a)
    assert a.all_contents == b.all_contents == ["by a", "by b"]
    assert all(name.startswith("e") for name in a.names)
    assert visit() in {"by a", "by b"}


def test_a_link_never_serves_an_offline_edit_of_the_file_that_a_restore_has_replaced(a, b):
    create_and_sync(a, b, "invoice")
    visit = create_public_link(a, "invoice")
    a.root_request("POST", "/versions/snapshots", json={"name": a.remote[1:]})
    a.move("invoice", "miller")
    a.write("invoice", "for Novak")
    sync(a, b)
    a.root_request("POST", f"/versions/restore{a.remote}", json={"snapshot": a.remote[1:]})
    assert visit() == "invoice"
    b.write("invoice", "for Novak, edited")
    sync(b, a)
    assert a.all_contents == b.all_contents == ["for Novak, edited", "invoice"]
    assert visit() in {None, "invoice"}


def test_a_directory_that_is_renamed_before_its_download_moves_as_a_whole(a, b):
    create_and_sync(a, b, "album/1")
    a.create_files("album/2")
    a.sync()
    b.move("album", "trip")
    sync(b, a)
    assert a.texts == b.texts == {"trip/1": "album/1", "trip/2": "album/2"}


def test_the_name_on_the_server_wins_if_both_sides_rename_an_item(a, b):
    create_and_sync(a, b, "d/x", "f")
    a.move("d", "d by a")
    a.move("f", "f by a")
    b.move("d", "d by b")
    b.move("f", "f by b")
    sync(a, b, a)
    assert a.texts == b.texts == {"d by a/x": "d/x", "f by a": "f"}


def test_directories_that_exchange_their_names_take_their_unsent_work_along(a, b):
    create_and_sync(a, b, "x/f", "y/f")
    for path, to in (("x", "t"), ("y", "x"), ("t", "y")):
        move_on_server(a, path, to)
    b.write("x/f", "edit of x")
    b.write("y/new", "new in y")
    sync(b, a)
    assert a.texts == b.texts == {"y/f": "edit of x", "x/f": "y/f", "x/new": "new in y"}


def test_renames_of_a_directory_and_of_its_parent_on_different_sides_both_apply(a, b):
    create_and_sync(a, b, "p/c/f", "q/c/f")
    a.move("p", "p2")
    a.move("q/c", "q/c2")
    b.move("p/c", "p/c2")
    b.move("q", "q2")
    sync(a, b, a)
    assert a.texts == b.texts == {"p2/c2/f": "p/c/f", "q2/c2/f": "q/c/f"}


@pytest.mark.parametrize("is_chain", [False, True])
def test_a_directory_follows_into_one_that_is_renamed_here_while_their_parent_moves(
    a, b, is_chain
):
    create_and_sync(a, b, "p/x/f", "p/x/g", "p/x/i", "p/y/h")
    visit = create_public_link(a, "p/x")
    move_on_server(a, "p/x", "p/y/x")
    move_on_server(a, "p/y/x/g", "p/y/x/g2")
    move_on_server(a, "p", "q")
    b.write("p/x/f", "edit of f")
    b.write("p/x/g", "edit of g")
    b.move("p/y", "p/z")
    if is_chain:
        b.move("p/x", "p/y")
    sync(b, a)
    expected = {"q/z/x/f": "edit of f", "q/z/x/g2": "edit of g", "q/z/x/i": "p/x/i"}
    assert a.texts == b.texts == expected | {"q/z/h": "p/y/h"}
    assert visit("f") == "edit of f"


def test_a_move_that_follows_its_parents_move_still_waits_if_it_exposes_work(a, b):
    create_and_sync(a, b, "p/x/f", "p/y/h")
    visit = create_public_link(a, "p/y")
    move_on_server(a, "p/x", "p/y/x")
    move_on_server(a, "p", "q")
    b.write("p/x/f", "secret")
    b.move("p/y", "p/z")
    for _ in range(2):
        assert paths_and_reasons(b.sync().problems) == [("q/x", ProblemReason.WITHHELD)]
    assert (visit("x/f"), b.read("q/x/f")) == ("p/x/f", "secret")
    with Ledger(b.ledger) as ledger:
        release_withheld(ledger, "q/x")
    sync(b, a)
    assert a.texts == b.texts == {"q/z/x/f": "secret", "q/z/h": "p/y/h"}


def test_work_in_a_waiting_move_is_not_uploaded_after_its_directory_is_purged(a, b):
    create_and_sync(a, b, "p/x/f", "p/y/h")
    create_public_link(a, "p/y")
    move_on_server(a, "p/x", "p/y/x")
    move_on_server(a, "p", "q")
    b.write("p/x/f", "secret")
    b.move("p/y", "p/z")
    assert paths_and_reasons(b.sync().problems) == [("q/x", ProblemReason.WITHHELD)]
    a.sync()
    (moved_file,) = (path for path, text in a.texts.items() if text == "p/x/f")
    directory = moved_file.removesuffix("/f")
    a.root_request("POST", "/system/purges", json={"path": f"{a.remote}/{directory}"})
    sync(b, b, a)
    assert "secret" in b.all_contents
    assert a.all_contents == ["p/y/h"]


@pytest.mark.parametrize("denied", ["p/x", "p/x/pay"])
def test_a_denial_covers_work_that_follows_only_the_move_of_its_parent(a, c, person, denied):
    b = person("b", Options(exclude=("/q/unwanted/",)))
    create_and_sync(a, b, "p/x/pay", "p/flyer")
    deny(c, denied)
    move_on_server(a, "p/x", "p/unwanted")
    move_on_server(a, "p", "q")
    b.write("p/x/pay", "raised")
    b.move("p/x", "p/mine")
    sync(b, c)
    assert "raised" in b.all_contents
    assert c.names == []


def test_replacing_a_directory_by_two_renames_needs_no_transfer(a, b):
    create_and_sync(a, b, "site/page", "site.new/page")
    a.move("site", "site.old")
    a.move("site.new", "site")
    outcomes = a.sync(), b.sync()
    assert a.texts == b.texts == {"site.old/page": "site/page", "site/page": "site.new/page"}
    assert [(o.failures, o.bytes_sent, o.bytes_received) for o in outcomes] == [((), 0, 0)] * 2


def test_a_conflict_moves_with_its_directory(a, b):
    create_conflict(a, b, path="d/f.txt")
    a.move("d", "e")
    sync(a, b, a)
    assert a.all_contents == b.all_contents == ["by a", "by b"]
    assert len(a.copies) == 1
    assert all(name.startswith("e") for name in (*a.names, *b.names))


def test_a_new_private_parent_of_a_moved_directory_is_private_everywhere(a, b):
    create_and_sync(a, b, "d/f")
    (a.path / "safe").mkdir(mode=0o700)
    a.move("d", "safe/d")
    sync(a, b)
    assert b.texts == {"safe/d/f": "d/f"}
    assert stat.S_IMODE((b.path / "safe").stat().st_mode) == 0o700


@pytest.mark.parametrize("step", [(on_disk, "_make_parents"), (follower, "move_records")])
def test_a_client_that_is_killed_while_it_follows_a_move_finishes_it(a, b, step):
    create_and_sync(a, b, "d/f", "d/g")
    move_on_server(a, "d", "e")
    b.write("d/f", "edited")
    with patch.object(*step, side_effect=KilledError), pytest.raises(KilledError):
        b.sync()
    sync(b, a)
    assert a.texts == b.texts == {"e/f": "edited", "e/g": "d/g"}


def test_a_commit_into_a_directory_that_was_just_archived_is_redirected_by_the_client(a, b):
    create_and_sync(a, b, "client/f")
    b.write("client/late", "for Miller")
    commit = SyncCalls.commit

    async def archive_first(self, *args, **more):
        if not (a.path / "done").exists():
            (a.path / "done").touch()
            move_on_server(a, "client", "miller")
            a.root_request("PUT", f"/files{a.remote}/client/hello", content=b"for Novak")
        return await commit(self, *args, **more)

    with patch.object(SyncCalls, "commit", archive_first):
        assert b.sync().failures == ()
    assert b.texts == {
        "miller/f": "client/f",
        "miller/late": "for Miller",
        "client/hello": "for Novak",
    }


def test_work_in_a_deleted_directory_is_withheld_from_a_shared_successor(a, b):
    create_and_sync(a, b, "client/contract")
    a.delete("client")
    a.sync()
    a.write("client/hello", "for Novak")
    a.sync()
    visit = create_public_link(a, "client")
    b.write("client/contract", "for Miller")
    assert paths_and_reasons(b.sync().problems) == [("client/contract", ProblemReason.WITHHELD)]
    assert (visit("contract"), b.read("client/contract")) == (None, "for Miller")
    with Ledger(b.ledger) as ledger:
        release_withheld(ledger, "client")
    assert b.sync().failures == ()
    assert visit("contract") == "for Miller"


def test_work_in_a_recreated_directory_that_is_not_shared_is_uploaded(a, b):
    create_and_sync(a, b, "src/main")
    a.delete("src")
    a.sync()
    a.create_files("src/other")
    a.sync()
    b.create_files("src/new")
    assert b.sync().failures == a.sync().failures == ()
    assert a.texts == b.texts == {"src/other": "src/other", "src/new": "src/new"}


def test_an_ignored_file_is_not_uploaded_when_someone_renames_its_directory(a, b, person):
    a.write(".aeorsyncignore", "/d/secret\n*.log\n")
    create_and_sync(a, b, "d/f")
    b.create_files("d/secret", "d/run.log")
    a.move("d", "e")
    a.sync()
    assert paths_and_reasons(b.sync().problems) == [("e/secret", ProblemReason.WITHHELD)]
    assert names_on_server(person) == {".aeorsyncignore", "e", "e/f"}
    assert (b.read("e/secret"), b.read("e/run.log")) == ("d/secret", "d/run.log")


def test_a_file_that_the_mover_cannot_see_stays_in_the_old_directory(a, b):
    create_and_sync(a, b, "crew/all", "crew/wages")
    b.delete("crew/wages")
    deny(b, "crew/wages")
    b.sync()
    b.move("crew", "ours")
    sync(b, a, b)
    assert a.texts == {"ours/all": "crew/all", "crew/wages": "crew/wages"}
    assert b.texts == {"ours/all": "crew/all"}


@pytest.mark.parametrize(
    "how", ["rename", "rename and edit", "rename and delete", "replace a directory", "swap"]
)
def test_a_denied_item_stays_denied_however_a_client_renames_it(a, b, c, how):
    create_and_sync(a, b, "hr/pay", "pub/flyer")
    deny(c, "hr/pay" if how == "rename and edit" else "hr")
    if how == "rename":
        a.move("hr", "pub/people")
    elif how == "rename and edit":
        b.write("hr/pay", "raised")
        b.sync()
        a.move("hr/pay", "pub/pay")
    elif how == "rename and delete":
        b.delete("hr")
        b.sync()
        a.move("hr", "people")
    elif how == "replace a directory":
        a.delete("pub")
        a.move("hr", "pub")
    else:
        for path, to in (("hr", "t"), ("pub", "hr"), ("t", "pub")):
            a.move(path, to)
    sync(a, c)
    assert ("raised" if how == "rename and edit" else "hr/pay") in a.all_contents
    assert set(c.all_contents) <= {"pub/flyer"}


def test_a_denial_covers_a_file_that_both_sides_renamed_below_two_renamed_directories(a, b, c):
    create_and_sync(a, b, "top/hr/pay", "top/hr/flyer")
    deny(c, "top/hr/pay")
    a.move("top/hr/pay", "top/hr/wage")
    a.sync()
    for path, to in (("top", "new"), ("new/hr", "new/staff"), ("new/staff/pay", "mine")):
        b.move(path, to)
    sync(b, c)
    assert "top/hr/pay" in b.all_contents
    assert c.texts == {"new/staff/flyer": "top/hr/flyer"}


@pytest.mark.parametrize("denied", ["hr", "hr/pay"])
def test_a_denial_covers_a_swap_that_crosses_moves_of_its_item_and_of_the_synced_path(
    a, b, c, denied
):
    create_and_sync(a, b, "hr/pay", "pub/flyer", "menu")
    deny(c, denied)
    c.sync()
    a.move("hr", "pub/staff")
    a.sync()
    a.root_request("PATCH", f"/files{a.remote}", json={"to": f"{a.remote}-2025"})
    for path, to in (("hr", "aside"), ("pub", "hr"), ("aside", "pub")):
        b.move(path, to)
    b.write("menu", "soup")
    sync(b, c)
    assert "hr/pay" in b.all_contents
    assert set(c.all_contents) == {"menu", "pub/flyer"}


@pytest.mark.parametrize("denied", ["p/hr", "p/hr/pay"])
def test_a_denial_covers_a_swap_that_crosses_moves_of_its_item_and_of_its_parent(a, b, c, denied):
    create_and_sync(a, b, "p/hr/pay", "p/pub/flyer")
    deny(c, denied)
    move_on_server(a, "p/hr", "p/pub/staff")
    move_on_server(a, "p", "q")
    for path, to in (("p/hr", "p/aside"), ("p/pub", "p/hr"), ("p/aside", "p/pub")):
        b.move(path, to)
    sync(b, c)
    assert "p/hr/pay" in b.all_contents
    assert "p/hr/pay" not in c.all_contents


@pytest.mark.parametrize("denied", ["first", "first/pay"])
def test_a_denial_covers_a_second_offline_rename_of_a_deleted_directory(a, b, c, denied):
    create_and_sync(a, b, "hr/pay", "flyer")
    a.root_request("DELETE", f"/files{a.remote}/hr?recursive=true")
    a.move("hr", "first")
    a.write("hr/notice", "notice")
    a.sync()
    deny(c, denied)
    b.move("hr", "second")
    sync(b, c)
    assert b.texts["second/pay"] == "hr/pay"
    assert c.names == []


@pytest.mark.parametrize("is_one_item", [True, False])
def test_a_denial_covers_an_offline_rename_of_a_restored_conflict(a, b, c, is_one_item):
    create_and_sync(a, b, "hr/flyer", *["hr/pay"] * is_one_item)
    create_conflict(a, b, path="hr/pay")
    a.root_request("POST", "/versions/snapshots", json={"name": a.remote[1:]})
    a.move("hr", "old")
    a.write("hr/notice", "notice")
    sync(a, b)
    a.root_request("POST", f"/versions/restore{a.remote}", json={"snapshot": a.remote[1:]})
    deny(c, "hr/pay")
    for who, name in ((a, "first"), (b, "second")):
        who.move("old", name)
    sync(a, b, c)
    assert set(c.all_contents) == {"hr/flyer"}


def test_a_directory_that_is_downloaded_under_a_vacated_name_keeps_its_identity(a, b):
    create_and_sync(a, b, "job/old")
    a.root_request("DELETE", f"/files{a.remote}/job?recursive=true")
    a.root_request("PUT", f"/files{a.remote}/job/new", content=b"new")
    b.move("job", "kept")
    b.sync()
    visit = create_public_link(b, "job")
    b.move("job", "done")
    b.write("job/next", "next")
    b.sync()
    assert (visit("new"), visit("next")) == ("new", None)


@pytest.mark.parametrize("has_unsent_work", [False, True])
def test_an_offline_rename_yields_to_a_restore_that_undoes_an_archiving(a, b, has_unsent_work):
    create_and_sync(a, b, "job/first")
    a.root_request("POST", "/versions/snapshots", json={"name": a.remote[1:]})
    a.move("job", "old")
    a.write("job/second", "second")
    sync(a, b)
    a.root_request("POST", f"/versions/restore{a.remote}", json={"snapshot": a.remote[1:]})
    b.move("old", "older")
    if has_unsent_work:
        b.write("job/unsent", "unsent")
    sync(b, a, b)
    assert a.texts == b.texts
    if has_unsent_work:
        assert set(b.all_contents) == {"job/first", "unsent"}
    else:
        assert set(b.names) == {"job", "job/first"}


class TestDeselection:
    @pytest.fixture
    def b(self, person) -> Person:
        return person("b", Options(exclude=("/media/films/",)))

    @pytest.mark.parametrize("path", ["media", "media/films"])
    def test_a_deselected_directory_stays_deselected_after_each_rename(self, a, b, path):
        create_and_sync(a, b, "media/films/long", "media/list")
        for old, new in ((path, "first"), ("first", "second")):
            a.move(old, new)
            sync(a, b)
            assert b.all_contents == ["media/list"]
        b.options = NO_DELETE_LIMIT
        b.sync()
        assert b.texts == a.texts

    @pytest.mark.parametrize("is_on_disk", [False, True])
    def test_a_directory_that_returns_from_its_renamed_parent_stays_deselected(
        self, a, b, is_on_disk
    ):
        without_films = b.options
        if is_on_disk:
            b.options = NO_DELETE_LIMIT
        create_and_sync(a, b, "media/films/long", "media/list")
        b.options = without_films
        b.sync()
        a.move("media", "fun")
        a.write("fun/films/new", "not wanted")
        sync(a, b)
        a.move("fun", "2025")
        a.sync()
        a.write("fun/next", "next")
        a.sync()
        a.move("2025/films", "fun/films")
        sync(a, b, b)
        leftovers = {"fun/films/long"} if is_on_disk else set()
        assert b.texts.keys() == {"2025/list", "fun/next"} | leftovers
        b.options = NO_DELETE_LIMIT
        sync(b, a)
        assert b.texts == a.texts
        assert a.texts.keys() == {"2025/list", "fun/next", "fun/films/long", "fun/films/new"}

    def test_renaming_the_parent_of_a_deselected_directory_moves_it_too(self, a, b):
        create_and_sync(a, b, "media/films/long", "media/list")
        b.move("media", "fun")
        sync(b, a, b)
        assert a.texts == {"fun/films/long": "media/films/long", "fun/list": "media/list"}
        assert b.texts == {"fun/list": "media/list"}


@pytest.mark.parametrize("is_guest", [False, True])
def test_a_folder_follows_its_path_and_not_the_successor(a, b, is_guest):
    if is_guest:
        a.create_files("f")
        a.sync()
        b.token = accept(a.node, b.remote).key
    create_and_sync(a, b, "f", "d/g", "gone")
    a.delete("gone")
    a.sync()
    a.root_request("PATCH", f"/files{a.remote}", json={"to": f"{a.remote}-2025"})
    a.root_request("PUT", f"/files{a.remote}/next", content=b"for the next customer")
    b.write("d/g", "edited")
    if not is_guest:  # it is no share, so each user has to name the new path
        with pytest.raises(PathMovedError):
            b.sync()
        a.options = b.options = Options(configured_path=f"{a.remote}-2025")
    assert b.sync().failures == a.sync().failures == ()
    assert a.texts == b.texts == {"f": "f", "d/g": "edited"}
    assert a.root_request("GET", f"/files{a.remote}-2025/d/g").text == "edited"


async def test_watching_clients_follow_renames_of_their_path_and_of_directories(a, b):
    a.create_files("d/f")
    async with watching_all(a, b):
        await idle(a, b)
        a.root_request("PATCH", f"/files{a.remote}", json={"to": f"{a.remote}-moved"})
        await idle(a, b)
        a.move("d", "e")
        await idle(a, b)
        a.write("e/f", "edited")
        await idle(a, b)
        assert a.texts == b.texts == {"e/f": "edited"}


class TestRestoredNode:
    @pytest.fixture
    def node(self, tmp_path) -> Iterator[NodeProcess]:
        with NodeProcess(tmp_path / "node") as process:
            yield process

    @pytest.mark.parametrize("first", ["the mover", "another client"])
    def test_lost_moves_are_repeated_and_links_and_denials_follow(self, node, a, b, c, first):
        a.options = b.options = Options()
        create_and_sync(a, b, "offer", "pay", *(f"out/{number}" for number in range(20)))
        folder, file = create_public_link(a, "out"), create_public_link(a, "offer")
        deny(c, "pay")
        backup = node.data.with_name("backup")
        node.stop()
        shutil.copytree(node.data, backup)
        node.start()
        for path in ("out", "offer", "pay"):
            a.move(path, f"{path} 2025")
        sync(a, b)
        create_and_sync(a, b, "out/salaries")
        a.write("offer", "confidential")
        sync(a, b)
        expected = a.texts
        node.stop()
        shutil.rmtree(node.data)
        shutil.copytree(backup, node.data)
        node.start()
        people = (a, b) if first == "the mover" else (b, a)
        assert [who.sync().failures for who in people] == [(), ()]
        c.sync()
        assert a.texts == b.texts == expected
        assert (folder("7"), folder("salaries"), file()) == ("out/7", None, "offer")
        assert "pay" not in c.all_contents

    @pytest.mark.parametrize("text", ["saved", "saved again"])
    def test_a_save_during_a_lost_rename_is_uploaded_again(self, node, a, b, text):
        create_and_sync(a, b, "d/doc")
        backup = back_up_node(node)
        move_on_server(b, "d", "e")
        with (a.path / "d/doc").open("r+b"):
            a.write("d/doc", "saved")
            a.sync()
            restore_node(node, backup)
            if text != "saved":
                a.write("d/doc", text)
        assert not a.sync().problems
        b.sync()
        assert b.texts["d/doc"] == text

    @pytest.mark.parametrize("is_saved", [False, True])
    @pytest.mark.parametrize(
        ("denied", "item", "file"),
        [("work", "work", "/pay"), ("work/pay", "work", "/pay"), ("work/pay", "work/pay", "")],
    )
    def test_a_second_rename_after_a_restore_undid_the_first_suspends_the_reader(
        self, node, a, c, denied, item, file, is_saved
    ):
        a.create_files("work/pay", "open")
        a.sync()
        deny(c, denied)
        backup = back_up_node(node)
        a.move(item, "jobs")
        a.sync()
        restore_node(node, backup)
        a.move("jobs", "staff")
        if is_saved:
            a.write(f"staff{file}", "saved")
        sync(a, c)
        assert a.texts.keys() == {"open", f"staff{file}"}
        assert c.names == []

    def test_a_lost_restore_that_undid_a_rename_keeps_its_content(self, node, a, b):
        create_and_sync(a, b, "d/f")
        moment = time.time_ns() // 1_000_000
        a.move("d", "e")
        a.sync()
        a.write("e/f", "damaged")
        a.sync()
        backup = node.data.with_name("backup")
        node.stop()
        shutil.copytree(node.data, backup)
        node.start()
        a.root_request("POST", f"/versions/restore{a.remote}", json={"at": moment})
        a.sync()
        assert a.texts == {"d/f": "d/f"}
        node.stop()
        shutil.rmtree(node.data)
        shutil.copytree(backup, node.data)
        node.start()
        sync(a, b)
        assert "d/f" in b.all_contents


def test_a_moved_file_is_not_confused_with_its_namesake_in_a_new_directory(a, b):
    create_and_sync(a, b, "d/f", "d/g")
    a.move("d/f", "d/renamed")
    a.sync()
    b.move("d", "old")
    b.write("d/f", "new")
    sync(b, a)
    assert a.texts == b.texts == {"old/renamed": "d/f", "old/g": "d/g", "d/f": "new"}


def test_a_file_that_takes_the_name_of_a_renamed_one_does_not_follow_it(a, b):
    create_and_sync(a, b, "invoice")
    move_on_server(a, "invoice", "miller")
    b.move("invoice", "old")
    b.write("invoice", "for Novak")
    sync(b, a)
    assert a.texts == b.texts == {"miller": "invoice", "invoice": "for Novak"}


def test_unsent_renames_and_deletions_survive_a_rename_of_the_synced_path(a, b):
    create_and_sync(a, b, "d/f", "d/gone")
    a.root_request("PATCH", f"/files{a.remote}", json={"to": f"{a.remote}-2025"})
    a.delete("d/gone")
    a.move("d", "e")
    sync(a, b)
    assert a.texts == b.texts == {"e/f": "d/f"}


def test_a_renamed_file_takes_an_edit_along_that_reached_the_server_first(a, b):
    create_and_sync(a, b, "invoice")
    visit = create_public_link(a, "invoice")
    a.write("invoice", "corrected")
    a.sync()
    b.move("invoice", "miller")
    b.write("invoice", "for Novak")
    sync(b, a)
    assert a.texts == b.texts == {"miller": "corrected", "invoice": "for Novak"}
    assert visit() == "corrected"


def test_a_conflict_copy_that_is_deleted_in_a_renamed_directory_settles_the_conflict(a, b):
    create_conflict(a, b, path="d/f")
    [copy] = b.texts.keys() - {"d/f"}
    b.delete(copy)
    b.move("d", "e")
    assert b.sync().failures == ()
    sync(a, b)
    assert list(a.texts) == list(b.texts) == ["e/f"]


def test_a_new_directory_is_not_mixed_with_one_that_was_moved_to_its_name(a, b):
    create_and_sync(a, b, "client/contract")
    move_on_server(a, "client", "2025")
    b.write("client/contract", "edited")
    b.write("2025/taxes", "mine")
    sync(b, a)
    assert a.texts == b.texts == {"2025/contract": "edited", "2025 (2)/taxes": "mine"}


def test_a_renamed_file_is_not_taken_for_an_old_version_of_a_path_that_it_once_had(a, b):
    create_and_sync(a, b, "offer")
    move_on_server(a, "offer", "sent")
    move_on_server(a, "sent", "offer")
    a.sync()
    a.write("sent", "another one")
    a.sync()
    b.move("offer", "sent")
    b.write("offer", "the next one")
    sync(b, a, b)
    assert sorted(a.texts.values()) == ["another one", "offer", "the next one"]


def test_the_ledger_forgets_the_former_names_of_a_renamed_directory(a, b):
    create_and_sync(a, b, "album/1", "album/deep/2")
    for old, new in (("album", "2025"), ("2025", "2026"), ("2026", "album")):
        a.move(old, new)
        sync(a, b)
    for person in (a, b):
        assert person.sync().changes == 0
        with Ledger(person.ledger, read_only=True) as ledger:
            assert sorted(ledger.online.directories()) == ["", "album", "album/deep"]
