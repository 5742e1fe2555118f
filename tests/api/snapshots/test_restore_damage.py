"""A restore or a resolution reads content first, and never prefers a damaged version."""

import re
import threading
from pathlib import Path

import pytest

from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Content
from aeorsync.node.api.state import readings
from tests.api.api_requests import advance_clock, put
from tests.api.conflict_requests import (
    conflict_paths,
    create_conflict,
    get_conflict,
    resolve_conflict,
)
from tests.support.api.nodes import NodeClient, Start
from tests.support.nodes.processes import wait_until
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot

GOOD = b"the current version"


def take_snapshot(call: NodeClient) -> str:
    return call.json("POST", "/versions/snapshots", json={"name": "keep"})["root_hash"]


def restore_request(route: str, root: str, then: int, version: str) -> tuple[str, object]:
    return {
        "at": ("/versions/restore/d", {"at": then}),
        "version": ("/versions/restore/d/photo", {"version": version}),
        "snapshot": ("/versions/restore/d", {"snapshot": "keep"}),
        "root": ("/versions/restore/d", {"version": root}),
        "tree": ("/versions/restore", {"name": "keep"}),
        "promote": (f"/versions/promote?hash={root}", None),
    }[route]


@pytest.mark.parametrize("route", ["at", "version", "snapshot", "root", "tree", "promote"])
def test_unread_damage_fails_the_restore_and_names_the_file(
    start: Start, tmp_path: Path, route: str
) -> None:
    call, old = start(tmp_path / "node"), seeded_bytes(300_000)
    put(call, "/d/photo", old)
    root, then = take_snapshot(call), advance_clock(call, 10)
    advance_clock(call, 10)
    put(call, "/d/photo", GOOD)
    (kept,) = call.json("GET", "/versions/history/d/photo")["kept"]
    rot(tmp_path / "node", old, 200_000)
    url, body = restore_request(route, root, then, kept["version"])
    response = call("POST", url, json=body)
    assert response.status_code == 503
    assert "/d/photo" in response.text
    assert call.read("/d/photo") == GOOD


@pytest.mark.parametrize("route", ["at", "version", "snapshot", "root", "tree", "promote"])
def test_a_restore_finds_the_damage_in_what_it_replaces(
    start: Start, tmp_path: Path, route: str
) -> None:
    call, newer = start(tmp_path / "node"), seeded_bytes(300_000)
    put(call, "/d/photo", GOOD)
    root, then = take_snapshot(call), advance_clock(call, 10)
    advance_clock(call, 10)
    put(call, "/d/photo", newer)
    (kept,) = call.json("GET", "/versions/history/d/photo")["kept"]
    rot(tmp_path / "node", newer, 200_000)
    url, body = restore_request(route, root, then, kept["version"])
    call.json("POST", url, json=body)
    assert call.read("/d/photo") == GOOD
    held = [{"path": "/d/photo", "version": "", "content_hash": content_hash(newer).hex()}]
    assert call.json("POST", "/sync/damaged", json={"held": held})["needed"] == held


@pytest.mark.parametrize("is_dry_run", [False, True])
def test_a_restore_to_a_time_skips_only_the_damaged_file(
    start: Start, tmp_path: Path, *, is_dry_run: bool
) -> None:
    call, old = start(tmp_path / "node"), seeded_bytes(300_000)
    put(call, "/d/photo", old)
    put(call, "/d/note", b"old")
    then = advance_clock(call, 10)
    advance_clock(call, 10)
    for path in ("/d/photo", "/d/note"):
        put(call, path, GOOD)
    rot(tmp_path / "node", old)
    body = {"at": then, "dry_run": is_dry_run, "check_content": is_dry_run}
    reply = call.json("POST", "/versions/restore/d", json=body)
    assert [one["path"] for one in reply["changes"]] == ["/d/note"]
    assert reply["unknown"] == ["/d/photo"]
    assert call.read("/d/photo") == GOOD


def test_a_skipped_file_is_not_reported_as_replaced(start: Start, tmp_path: Path) -> None:
    call, old, newer = start(tmp_path / "node"), seeded_bytes(300_000), seeded_bytes(20_000)[::-1]
    put(call, "/d/photo", old)
    put(call, "/d/note", b"old")
    then = advance_clock(call, 10)
    advance_clock(call, 10)
    put(call, "/d/photo", newer)
    put(call, "/d/note", b"new")
    for content in (old, newer):
        rot(tmp_path / "node", content)
    reply = call.json("POST", "/versions/restore/d", json={"at": then})
    assert (reply["unknown"], reply.get("damaged")) == (["/d/photo"], None)


def test_damage_in_an_unchanged_file_does_not_block_a_snapshot(
    start: Start, tmp_path: Path
) -> None:
    call, photo = start(tmp_path / "node"), seeded_bytes(300_000)
    put(call, "/d/photo", photo)
    put(call, "/d/note", b"old")
    take_snapshot(call)
    put(call, "/d/note", b"new")
    rot(tmp_path / "node", photo)
    call.json("POST", "/versions/restore/d", json={"snapshot": "keep"})
    assert call.read("/d/note") == b"old"


def test_a_deleted_file_with_unread_damage_is_not_restorable(start: Start, tmp_path: Path) -> None:
    call, photo = start(tmp_path / "node"), seeded_bytes(300_000)
    put(call, "/photo", photo)
    call.json("DELETE", "/files/photo")
    (item,) = call.json("POST", "/sync/trash", json={"paths": ["/photo"]})["items"]
    body = {"versions": {"/photo": item["versions"][0]["version"]}}
    assert call.json("POST", "/sync/trash", json=body)["restorable"] == ["/photo"]
    rot(tmp_path / "node", photo)
    assert not call.json("POST", "/sync/trash", json=body).get("restorable")


@pytest.mark.parametrize(
    "route", ["pick", "resolve", "dismiss", "give_up", "bulk", "keep_both", "dav"]
)
def test_a_damaged_side_does_not_replace_a_good_one(
    start: Start, tmp_path: Path, route: str
) -> None:
    call, photo = start(tmp_path / "node"), seeded_bytes(300_000)
    picks_loser = route in {"pick", "resolve", "bulk", "keep_both"}
    create_conflict(call, texts=(photo, GOOD) if picks_loser else (GOOD, photo))
    before = get_conflict(call)
    rot(tmp_path / "node", photo, 200_000)
    if route == "dav":
        listing = call("PROPFIND", "/dav/", headers={"Depth": "1"}).text
        (copy,) = re.findall(r"href>([^<]*conflict[^<]*)<", listing)
        response = call("DELETE", copy)
    else:
        url, body = {
            "pick": ("/sync/conflicts/a", {"pick": "loser"}),
            "resolve": ("/sync/resolve/a", {"pick": "loser"}),
            "dismiss": ("/sync/dismiss/a", None),
            "give_up": ("/sync/conflicts/a", {"give_up": before["versions"][1]["id"]}),
            "bulk": ("/sync/conflicts", {"pick": "loser", "paths": ["/a"]}),
            "keep_both": ("/sync/conflicts/a", {"pick": "loser", "keep_both": ""}),
        }[route]
        response = call("POST", url, json=body)
    assert response.status_code == (200 if route == "bulk" else 412)
    assert "damaged" in response.text
    assert get_conflict(call) == before

    resolve_conflict(call, pick="winner" if picks_loser else "loser").raise_for_status()
    assert call.read("/a") == GOOD


def test_both_sides_can_be_kept_although_the_visible_one_is_damaged(
    start: Start, tmp_path: Path
) -> None:
    call, photo = start(tmp_path / "node"), seeded_bytes(300_000)
    create_conflict(call, texts=(GOOD, photo))
    rot(tmp_path / "node", photo)
    resolve_conflict(call, keep_both="b").raise_for_status()
    assert call.read("/b") == GOOD


def test_a_resolution_is_not_undone_if_a_side_is_damaged(start: Start, tmp_path: Path) -> None:
    call, photo = start(tmp_path / "node"), seeded_bytes(300_000)
    create_conflict(call, texts=(GOOD, photo))
    version = resolve_conflict(call, pick="loser").json()["version"]
    rot(tmp_path / "node", photo, 200_000)
    assert resolve_conflict(call, undo=version).status_code == 503
    assert (call.read("/a"), conflict_paths(call)) == (GOOD, [])


def test_a_slow_read_reports_progress_and_serves_the_preview_and_the_restore(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(call, "/d/a", b"one")
    put(call, "/d/b", b"three")
    then = advance_clock(call, 10)
    advance_clock(call, 10)
    for path in ("/d/a", "/d/b"):
        put(call, path, GOOD)
    sizes, may_finish, check = [], threading.Event(), call.repository.check_content

    def slow_check(content: Content) -> None:
        sizes.append(content.size)
        if len(sizes) == 2:
            may_finish.wait(60)
        check(content)

    def restore(**options: bool) -> dict[str, object]:
        body, headers = {"at": then, **options}, {"X-AeorSync-Reading": "one"}
        return call("POST", "/versions/restore/d", json=body, headers=headers).json()

    monkeypatch.setattr(call.repository, "check_content", slow_check)
    monkeypatch.setattr(readings, "_WAIT_S", 0.01)
    wait_until(lambda: restore(dry_run=True, check_content=True).get("read_bytes") == 3)
    busy = restore()
    assert (busy["code"], busy["total_bytes"], call.read("/d/a")) == ("BUSY", 8, GOOD)
    may_finish.set()
    wait_until(lambda: restore().get("changed") == 2)
    assert (sizes, call.read("/d/b")) == ([3, 5], b"three")
