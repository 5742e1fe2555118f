"""A restore reads old content first, and never replaces a good file with a damaged one."""

from pathlib import Path

import pytest

from tests.api.api_requests import advance_clock, put
from tests.support.api.nodes import NodeClient, Start
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot

GOOD = b"the current version"


def take_snapshot(call: NodeClient) -> str:
    return call.json("POST", "/versions/snapshots", json={"name": "keep"})["root_hash"]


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
    url, body = {
        "at": ("/versions/restore/d", {"at": then}),
        "version": ("/versions/restore/d/photo", {"version": kept["version"]}),
        "snapshot": ("/versions/restore/d", {"snapshot": "keep"}),
        "root": ("/versions/restore/d", {"version": root}),
        "tree": ("/versions/restore", {"name": "keep"}),
        "promote": (f"/versions/promote?hash={root}", None),
    }[route]
    response = call("POST", url, json=body)
    assert response.status_code == 503
    assert "/d/photo" in response.text
    assert call.read("/d/photo") == GOOD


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
