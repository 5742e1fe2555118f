"""File identity in a synced folder: renames and saves keep it, and new files get their own."""

import os
from pathlib import Path
from typing import Any

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.upload import push
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    Person,
    create_and_sync,
    create_public_link,
    refuse_move_requests,
    sync,
)
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import pair, pause


def save(who: Person, path: str, text: str) -> None:
    who.write("new.tmp", text)
    who.move("new.tmp", path)


def test_links_follow_a_renamed_directory_and_not_the_new_one_under_its_name(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "delivery/smith", "delivery/deep/photo")
    whole, deep, photo = (
        create_public_link(a, f"delivery{path}") for path in ("", "/deep", "/deep/photo")
    )
    a.move("delivery", "done")
    a.write("delivery/jones", "for Jones")
    a.write("delivery/deep/photo", "for Jones")
    sync(a, b)
    assert (whole("smith"), whole("jones")) == ("delivery/smith", None)
    assert whole("deep/photo") == deep("photo") == photo() == "delivery/deep/photo"
    assert a.texts == b.texts


def test_a_downloaded_directory_is_distinguished_from_a_recreated_one(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "delivery/photo")
    whole, photo = create_public_link(a, "delivery"), create_public_link(a, "delivery/photo")
    b.delete("delivery")
    b.write("delivery/photo", "for Jones")
    b.sync()
    assert (whole("photo"), photo()) == (None, None)
    again = create_public_link(a, "delivery")
    b.write("delivery/more", "more")
    b.sync()
    assert (again("photo"), again("more")) == ("for Jones", "more")


def test_a_directory_that_is_emptied_and_filled_again_stays_shared(a: Person) -> None:
    a.create_files("latest/monday")
    a.sync()
    latest = create_public_link(a, "latest")
    (a.path / "archive").mkdir()
    a.move("latest/monday", "archive/monday")
    a.create_files("latest/tuesday", "archive/private")
    a.sync()
    assert (latest("tuesday"), latest("private")) == ("latest/tuesday", None)


def test_a_link_does_not_follow_files_into_another_directory(a: Person) -> None:
    a.create_files("shared/photo")
    a.sync()
    shared = create_public_link(a, "shared")
    a.create_files("other/private")
    a.move("shared/photo", "other/photo")
    a.delete("shared")
    a.sync()
    assert shared("private") is None


def test_a_rename_by_an_outdated_client_does_not_take_the_link_of_a_newer_directory(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "delivery/smith")
    b.delete("delivery")
    b.create_files("delivery/jones")
    b.sync()
    for_jones = create_public_link(b, "delivery")
    a.move("delivery", "done")
    a.sync()
    assert for_jones("smith") is None


@pytest.mark.parametrize("is_edited", [False, True])
def test_a_link_follows_a_renamed_file_and_not_the_new_one_under_its_name(
    a: Person, *, is_edited: bool
) -> None:
    a.write("offer", "for Smith")
    a.sync()
    offer = create_public_link(a, "offer")
    a.move("offer", "sent")
    if is_edited:
        a.write("sent", "for Smith, signed")
    a.write("offer", "for Jones")
    a.sync()
    assert offer() == a.read("sent")


def test_links_follow_two_files_that_swap_names(a: Person) -> None:
    a.create_files("one", "two")
    a.sync()
    one, two = create_public_link(a, "one"), create_public_link(a, "two")
    for path, to in (("one", "x"), ("two", "one"), ("x", "two")):
        a.move(path, to)
    a.sync()
    assert (one(), two()) == ("one", "two")


@pytest.mark.parametrize("shared", ["m", "m/photo"])
@pytest.mark.parametrize("to", ["a", "z"])
def test_no_commit_of_a_long_rename_lets_a_link_serve_the_new_content(
    a: Person, monkeypatch: pytest.MonkeyPatch, shared: str, to: str
) -> None:
    a.create_files("m/first", "m/photo")
    a.sync()
    visit, seen, commit = create_public_link(a, shared), [], SyncCalls.commit

    async def watched(*args: Any, **more: Any) -> Any:
        reply = await commit(*args, **more)
        seen.append(visit("photo" if shared == "m" else ""))
        return reply

    refuse_move_requests(monkeypatch)
    monkeypatch.setattr(push, "MAX_CHANGES_PER_COMMIT", 1)
    monkeypatch.setattr(SyncCalls, "commit", watched)
    a.move("m", to)
    a.write("m/photo", "for Jones")
    a.sync()
    assert len(seen) > 2
    assert set(seen) <= {"m/photo", None}


def test_a_link_survives_saves_by_temporary_file_and_by_backup(a: Person) -> None:
    a.write("plan.txt", "first")
    a.sync()
    plan = create_public_link(a, "plan.txt")
    save(a, "plan.txt", "second")
    a.sync()
    assert plan() == "second"
    for text in ("third", "fourth"):
        a.move("plan.txt", "plan.txt~")
        a.write("plan.txt", text)
        a.sync()
        assert plan() == text


@pytest.mark.parametrize("program", ["Excel", "KeePass"])
def test_a_link_survives_a_save_with_a_pass_after_each_step(a: Person, program: str) -> None:
    a.write("book.xlsx", "old")
    a.sync()
    book = create_public_link(a, "book.xlsx")
    a.write("4F2A91C0", "new")
    a.sync()
    a.move("book.xlsx", "7B3D.tmp") if program == "Excel" else a.delete("book.xlsx")
    a.sync()
    a.move("4F2A91C0", "book.xlsx")
    a.sync()
    if program == "Excel":
        a.delete("7B3D.tmp")
        a.sync()
    assert book() == "new"


def test_a_link_is_suspended_when_its_file_goes_to_a_trash_directory(a: Person) -> None:
    a.create_files("pay", ".trash/other")
    a.sync()
    pay = create_public_link(a, "pay")
    a.move("pay", ".trash/pay")
    a.write("pay", "another")
    a.sync()
    assert pay() is None


def test_a_file_of_another_client_under_the_same_name_is_not_served(a: Person, b: Person) -> None:
    a.write("offer", "shared")
    a.sync()
    offer = create_public_link(a, "offer")
    b.write("offer", "private")
    os.utime(b.path / "offer", (2e9, 2e9))
    b.sync()
    assert offer() in {"shared", None}


def test_a_refilled_directory_counts_as_new_where_the_disk_cannot_tell(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(directory_ids, "_hash_directory_identity", lambda *_: 0)
    a.create_files("delivery/smith")
    a.sync()
    delivery = create_public_link(a, "delivery")
    a.create_files("delivery/more")
    a.sync()
    assert delivery("more") == "delivery/more"
    a.delete("delivery")
    a.create_files("delivery/jones")
    a.sync()
    assert delivery("jones") is None


def test_directories_in_the_ledger_of_a_released_client_get_their_ids(a: Person) -> None:
    a.create_files("delivery/photo")
    a.sync()
    delivery = create_public_link(a, "delivery")
    with Ledger(a.ledger) as ledger:
        ledger.write("UPDATE entries SET mtime = 0 WHERE kind = 3", [()])
    a.sync()
    a.delete("delivery")
    a.write("delivery/photo", "for Jones")
    a.sync()
    assert delivery("photo") is None


def test_a_restore_to_before_a_rename_brings_back_only_the_old_name(a: Person) -> None:
    a.create_files("d/old")
    a.sync()
    then = a.root_request("HEAD", f"/files{a.remote}/d/old").headers["x-aeordb-updated-at"]
    a.move("d/old", "d/new")
    a.sync()
    a.delete("d/new")
    a.sync()
    a.root_request("POST", f"/versions/restore{a.remote}/d", json={"at": int(then)})
    a.sync()
    assert a.texts == {"d/old": "d/old"}


def test_a_link_follows_moves_made_through_a_node_unaware_of_it(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (here, there):
        writer = Person(tmp_path / "writer", there, "/docs", NO_DELETE_LIMIT)
        writer.create_files("delivery/photo", "offer", "one", "two")
        writer.sync()
        await_idle(here, there)
        pause(here, there, is_paused=True)
        owner = Person(tmp_path / "owner", here, "/docs", NO_DELETE_LIMIT)
        whole, photo, offer, one = (
            create_public_link(owner, path)
            for path in ("delivery", "delivery/photo", "offer", "one")
        )
        for path, to in (("delivery", "done"), ("offer", "sent"), ("one", "x"), ("two", "one")):
            writer.move(path, to)
        writer.write("delivery/photo", "for Jones")
        writer.write("offer", "for Jones")
        writer.sync()
        pause(here, there, is_paused=False)
        await_idle(here, there)
        assert here.read("/docs/offer") == b"for Jones"
        assert (whole("photo"), photo(), offer(), one()) == (
            "delivery/photo",
            "delivery/photo",
            "offer",
            "one",
        )
        history = here.get("/versions/history/docs/done/photo")
        assert [one["path"] for one in history["earlier_paths"]] == ["/docs/delivery/photo"]


@pytest.mark.parametrize("name", ["pay", "new"])
def test_a_write_that_crosses_the_rename_of_a_folder_is_denied_with_it(tmp_path, name):
    with pair(tmp_path) as (here, there):
        here.put("/docs/hr/pay")
        here.put("/docs/menu")
        await_idle(here, there)
        pause(here, there, is_paused=True)
        there.put(f"/docs/hr/{name}", b"secret")
        here.request_json("PATCH", "/files/docs/hr", json={"to": "/docs/people"})
        rules = [{"/docs/people": "--------"}, {"/docs/people/**": "--------"}, {"**": "-r--l---"}]
        key = here.post("/auth/keys", rules=rules, follow=["/docs/people"])["key"]
        pause(here, there, is_paused=False)
        await_idle(here, there)
        for node in (here, there):
            assert node.read(f"/docs/hr/{name}") == b"secret"
            assert node.request("GET", f"/files/docs/hr/{name}", key).status_code == 404
            assert node.request("GET", "/files/docs/menu", key).status_code == 200


def test_a_denial_covers_the_renames_of_two_nodes_although_the_name_was_reused(tmp_path):
    with pair(tmp_path) as (here, there):
        here.put("/docs/pay", b"secret")
        here.put("/docs/menu")
        await_idle(here, there)
        pause(here, there, is_paused=True)
        rules = [{"/docs/pay": "--------"}, {"/docs/pay/**": "--------"}, {"**": "-r--l---"}]
        key = here.post("/auth/keys", rules=rules, follow=["/docs/pay"])["key"]
        there.request_json("PATCH", "/files/docs/pay", json={"to": "/docs/theirs"})
        here.request_json("PATCH", "/files/docs/pay", json={"to": "/docs/mine"})
        here.put("/docs/pay", b"next")
        pause(here, there, is_paused=False)
        await_idle(here, there)
        for node in (here, there):
            assert node.read("/docs/theirs") == b"secret"
            assert node.request("GET", "/files/docs/theirs", key).status_code == 404
            assert node.request("GET", "/files/docs/menu", key).status_code == 200


def test_a_recreated_file_that_is_replaced_on_a_lagging_node_stays_in_the_history(tmp_path):
    with pair(tmp_path) as (here, there):
        here.put("/docs/plan", b"first")
        await_idle(here, there)
        pause(here, there, is_paused=True)
        here.request_json("PATCH", "/files/docs/plan", json={"to": "/docs/old"})
        as_new = {"x-aeorsync-base": '""'}
        here.request_json("PUT", "/files/docs/plan", content=b"second", headers=as_new)
        second = here.request("HEAD", "/files/docs/plan").headers
        based = {"x-aeorsync-base": second["etag"]}
        there.request_json("PUT", "/files/docs/plan", content=b"third", headers=based)
        pause(here, there, is_paused=False)
        await_idle(here, there)
        query = {"version": second["x-aeorsync-version"]}
        assert here.read("/docs/plan") == b"third"
        assert here.request("GET", "/files/docs/plan", params=query).content == b"second"


@pytest.mark.parametrize("inside", [[], ["plan/inside"]])
class TestClashAcrossNodes:
    @pytest.fixture
    def people(self, tmp_path, inside):
        """Ada has created the file ``plan``, and Bob a directory of that name on another node."""
        with pair(tmp_path) as (here, there):
            a = Person(tmp_path / "ada", here, "/docs", NO_DELETE_LIMIT)
            b = Person(tmp_path / "bob", there, "/docs", NO_DELETE_LIMIT)
            here.put("/docs/menu", b"menu")
            await_idle(here, there)
            pause(here, there, is_paused=True)
            a.create_files("plan")
            (b.path / "plan").mkdir()
            b.create_files(*inside)
            sync(a, b)
            pause(here, there, is_paused=False)
            await_idle(here, there)
            yield a, b

    def test_it_lasts_until_the_file_is_renamed(self, people, inside):
        a, b = people
        for _ in range(2):
            reasons = {problem.path: problem.why.value for problem in a.sync().problems}
            assert reasons.get("plan") == "clash"
        a.move("plan", "my plan")
        assert not a.sync().problems
        await_idle(a.node, b.node)
        assert b.node.request_json("GET", "/sync/conflicts")["items"] == []
        assert [who.sync().conflicts for who in (a, b)] == [0, 0]
        expected = {"menu": "menu", "my plan": "plan"} | {path: path for path in inside}
        assert (a.texts, b.texts, (a.path / "plan").is_dir()) == (expected, expected, True)

    @pytest.mark.parametrize("route", ["delete", "rename", "HTTP"])
    def test_the_file_outlasts_the_directory(self, people, route):
        a, b = people
        sync(a, b)
        if route == "delete":
            b.delete("plan")
        elif route == "rename":
            b.move("plan", "plans")
        else:
            b.root_request("DELETE", "/files/docs/plan?recursive=true")
        b.sync()
        await_idle(a.node, b.node)
        for who in (a, b):
            outcome = who.sync()
            assert (who.texts.get("plan"), outcome.conflicts, outcome.problems) == ("plan", 0, ())

    def test_the_file_outlasts_a_deletion_of_the_parent(self, people, tmp_path):
        a, _ = people
        c = Person(tmp_path / "cy", a.node, "/", NO_DELETE_LIMIT)
        c.create_files("other")
        c.sync()
        c.delete("docs")
        c.sync()
        assert c.sync().problems == ()
        assert c.texts == {"other": "other", "docs/plan": "plan"}


def test_a_link_follows_an_empty_directory(a: Person) -> None:
    (a.path / "inbox").mkdir()
    a.sync()
    inbox = create_public_link(a, "inbox")
    a.move("inbox", "received")
    a.sync()
    a.create_files("received/scan")
    a.sync()
    assert inbox("scan") == "received/scan"
