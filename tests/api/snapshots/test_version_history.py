"""Version history: replaced versions can be read and restored without a snapshot."""

from typing import Any

import pytest

from aeorsync.cli.files.history import history_lines
from aeorsync.core.hashing import chunk_id
from aeorsync.node.api.snapshots import restores
from tests.api.api_requests import advance_clock, listed_paths, pages, put, snapshot
from tests.storage.stores import lose_chunks
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import files

HOUR = 3600


def retained_versions(call: NodeClient, path: str) -> list[dict[str, Any]]:
    return call.json("GET", f"/versions/history/{path}")["kept"]


@pytest.fixture
def days(call: NodeClient) -> list[int]:
    """Change a folder over three days and return the times between the changes."""
    moments = []
    put(call, "/d/a.txt", b"monday")
    put(call, "/d/b.txt", b"stays")
    put(call, "/d/c.txt", b"deleted on tuesday")
    moments.append(advance_clock(call, HOUR))
    advance_clock(call, 24 * HOUR)
    put(call, "/d/a.txt", b"tuesday")
    call("DELETE", "/files/d/c.txt")
    moments.append(advance_clock(call, HOUR))
    advance_clock(call, 24 * HOUR)
    put(call, "/d/a.txt", b"wednesday")
    put(call, "/d/new/e.txt", b"new")
    advance_clock(call, HOUR)
    return moments


@pytest.mark.usefixtures("days")
def test_each_replaced_version_can_be_listed_read_and_restored(call: NodeClient) -> None:
    tuesday, monday = retained_versions(call, "d/a.txt")
    assert [one["end"] for one in (tuesday, monday)] == ["replaced", "replaced"]
    assert monday["written_at"] < monday["given_up_at"] <= tuesday["written_at"]
    assert monday["restore"] == f"aeorsync restore /d/a.txt --version {monday['version']}"
    assert call.read(f"/d/a.txt?version={monday['version']}") == b"monday"
    body = {"version": monday["version"]}
    done = call.json("POST", "/versions/restore/d/a.txt", json=body)
    assert (done["changed"], call.read("/d/a.txt")) == (1, b"monday")
    assert [one["end"] for one in retained_versions(call, "d/a.txt")] == [
        "replaced",
        "replaced",
        "replaced",
    ]
    call("POST", "/versions/restore/d/a.txt", json={"version": done["kept"][0]["version"]})
    assert call.read("/d/a.txt") == b"wednesday"


def test_folder_restore_to_a_time_matches_its_preview_and_can_be_undone(
    call: NodeClient, days: list[int]
) -> None:
    url, body, now = "/versions/restore/d", {"at": days[0]}, files(call.repository)
    looked = call.json("POST", url, json={**body, "dry_run": True})
    assert (looked["restored"], looked["changed"], looked["unknown"]) == (False, 4, [])
    told = {one["path"]: one["change"] for one in looked["changes"]}
    new = dict.fromkeys(("/d/new", "/d/new/e.txt"), "gone")
    assert told == {"/d/a.txt": "older", "/d/c.txt": "back", **new}
    assert files(call.repository) == now
    done = call.json("POST", url, json=body)
    assert {**done, "restored": False, "before": None} == looked
    then = {path: call.read(path) for path in listed_paths(call, "/d")}
    assert then == {"/d/a.txt": b"monday", "/d/b.txt": b"stays", "/d/c.txt": b"deleted on tuesday"}
    advance_clock(call, HOUR)
    call("POST", url, json={"at": done["before"]})
    assert files(call.repository) == now


@pytest.mark.usefixtures("days")
def test_deleted_version_is_listed_and_can_be_restored_repeatedly(
    call: NodeClient,
) -> None:
    for _ in range(2):
        [gone] = retained_versions(call, "d/c.txt")
        assert (gone["end"], gone["written_at"] < gone["given_up_at"]) == ("deleted", True)
        assert call.read(f"/d/c.txt?version={gone['version']}") == b"deleted on tuesday"
        call("POST", "/versions/restore/d/c.txt", json={"version": gone["version"]})
        assert call.read("/d/c.txt") == b"deleted on tuesday"


def test_deleted_file_with_a_future_mtime_is_restored_with_its_folder(
    call: NodeClient,
) -> None:
    put(call, "/d/a.jpg", b"a boat", mtime=str(1 << 42))
    then = advance_clock(call, HOUR)
    advance_clock(call, HOUR)
    call("DELETE", "/files/d?recursive=true")
    advance_clock(call, HOUR)
    done = call.json("POST", "/versions/restore/d", json={"at": then})
    assert done["unknown"] == []
    assert call.read("/d/a.jpg") == b"a boat"


def test_path_without_history_for_that_time_is_reported_and_left_unchanged(
    call: NodeClient, days: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restores, "_MAX_LISTED", 2)
    call("PUT", "/sync/policies", json={"path": "/d", "keep_versions": "0"})
    put(call, "/d/b.txt", b"changed while nothing was kept")
    url, body, told = "/versions/restore/d", {"at": days[0], "dry_run": True}, []
    for page in pages(lambda after: call("POST", url, json={**body, "after": after}), None):
        assert (page["changed"], page["stays"]) == (4, 1)
        told += [one["path"] for one in page["changes"]] + page["unknown"]
    assert told == ["/d/a.txt", "/d/b.txt", "/d/c.txt", "/d/new", "/d/new/e.txt"]
    assert call.json("POST", url, json={"at": days[0]})["unknown"] == ["/d/b.txt"]
    assert call.read("/d/b.txt") == b"changed while nothing was kept"


def test_file_with_missing_content_does_not_block_restoring_the_others(
    call: NodeClient, days: list[int]
) -> None:
    lose_chunks(call.repository.store, [chunk_id(b"monday")])
    done = call.json("POST", "/versions/restore/d", json={"at": days[0]})
    assert done["unknown"] == ["/d/a.txt"]
    assert call.read("/d/a.txt") == b"wednesday"
    assert call.read("/d/c.txt") == b"deleted on tuesday"
    assert call.status("POST", "/versions/restore/d/a.txt", json={"at": days[0]}) == 503


def test_restore_to_a_time_follows_a_later_folder_rename(
    call: NodeClient, days: list[int]
) -> None:
    call("PATCH", "/files/d", json={"to": "/e"})
    advance_clock(call, 5)
    put(call, "/e/a.txt", b"after the move")
    body = {"at": days[0], "dry_run": True}
    [file] = call.json("POST", "/versions/restore/e/a.txt", json=body)["changes"]
    assert (file["path"], file["was_at"], file["kind"]) == ("/e/a.txt", "/d/a.txt", "file")
    assert call.read(f"{file['was_at']}?version={file['version']}") == b"monday"
    call("POST", "/versions/restore/e", json={"at": days[0]})
    assert call.read("/e/a.txt") == b"monday"
    assert call.read("/e/c.txt") == b"deleted on tuesday"
    assert call.read("/e/new/e.txt") is None
    assert call.read("/d/a.txt") is None


def test_long_history_is_paginated(call: NodeClient) -> None:
    for number in range(8):
        call("PUT", "/files/log", content=b"%d" % number)
        advance_clock(call, 5)
        if number % 3 == 0:
            snapshot(call, f"{number}")
    whole = call.json("GET", "/versions/history/log")
    assert (len(whole["history"]), len(whole["kept"]), whole["next"]) == (4, 7, None)
    parts = [*pages(lambda after: call("GET", f"/versions/history/log?limit=2&after={after}"))]
    for kind in ("history", "kept"):
        assert [row for page in parts for row in page[kind]] == whole[kind]


@pytest.mark.parametrize("way", ["at", "version", "snapshot"])
def test_restore_honors_if_match(call: NodeClient, days: list[int], way: str) -> None:
    snapshot(call, "s")
    seen = call("HEAD", "/files/d/a.txt").headers["etag"]
    put(call, "/d/a.txt", b"thursday")
    monday = retained_versions(call, "d/a.txt")[-1]["version"]
    body = {way: {"at": days[0], "version": monday, "snapshot": "s"}[way]}
    url = "/versions/restore/d/a.txt"
    assert call.status("POST", url, json=body, headers={"If-Match": seen}) == 412
    assert call.read("/d/a.txt") == b"thursday"
    now = call("HEAD", "/files/d/a.txt").headers["etag"]
    assert call.status("POST", url, json=body, headers={"If-Match": now}) == 200
    assert call.read("/d/a.txt") != b"thursday"


@pytest.mark.usefixtures("days")
def test_an_evicted_version_is_not_found_and_a_damaged_current_one_is_corrupt(
    call: NodeClient,
) -> None:
    _, monday = retained_versions(call, "d/a.txt")
    current = call("HEAD", "/files/d/a.txt").headers["x-aeorsync-version"]
    lose_chunks(call.repository.store, [chunk_id(b"monday"), chunk_id(b"wednesday")])
    reply = call("GET", f"/files/d/a.txt?version={monday['version']}")
    assert (reply.status_code, "no longer has the content" in reply.text) == (404, True)
    assert call.status("GET", f"/files/d/a.txt?version={current}") == 500


@pytest.mark.usefixtures("days")
def test_head_of_an_evicted_version_is_not_found(call: NodeClient) -> None:
    tuesday, monday = (
        f"/files/d/a.txt?version={one['version']}" for one in retained_versions(call, "d/a.txt")
    )
    lose_chunks(call.repository.store, [chunk_id(b"monday")])
    assert (call.status("HEAD", monday), call.status("HEAD", tuesday)) == (404, 200)
    assert call.status("HEAD", f"{monday}&nofollow=true") == 200


@pytest.mark.usefixtures("days")
def test_the_history_marks_an_evicted_version(call: NodeClient) -> None:
    lose_chunks(call.repository.store, [chunk_id(b"monday")])
    reply = call.json("GET", "/versions/history/d/a.txt")
    assert [one.get("content_missing") for one in reply["kept"]] == [None, True]
    lines = [line.plain for line in history_lines(reply, 10)]
    (marked,) = (at for at, line in enumerate(lines) if "not on this node" in line)
    assert lines[marked - 1].strip() == reply["kept"][1]["version"]


@pytest.mark.usefixtures("days")
def test_restoring_an_evicted_version_says_that_it_may_be_gone(call: NodeClient) -> None:
    _, monday = retained_versions(call, "d/a.txt")
    lose_chunks(call.repository.store, [chunk_id(b"monday")])
    reply = call("POST", "/versions/restore/d/a.txt", json={"version": monday["version"]})
    assert reply.status_code == 503
    assert "space is low" in reply.text
    assert call.read("/d/a.txt") == b"wednesday"
