"""``POST /sync/trash`` lists the versions kept at deleted paths, except hidden ones."""

from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import content_hash
from aeorsync.core.times import DAY_MS, HOUR_MS
from tests.api.api_requests import put
from tests.support.api.nodes import NodeClient


def look_up(call: NodeClient, *paths: str, token: str | None = None) -> dict[str, Any]:
    reply = call.json("POST", "/sync/trash", json={"paths": paths}, token=token)
    return {one["path"]: one for one in reply["items"]}


def restorable(call: NodeClient, item: dict[str, Any], token: str | None = None) -> bool:
    body = {"versions": {item["kept_at"]: item["versions"][0]["version"]}}
    return "restorable" in call.json("POST", "/sync/trash", json=body, token=token)


def move(call: NodeClient, path: str, to: str) -> None:
    call.json("POST", "/files/batch", json={"changes": [{"op": "move", "path": path, "to": to}]})


@pytest.fixture
def deleted(call: NodeClient) -> dict[str, Any]:
    """The item of ``/a/d/x``, which was deleted with its directory."""
    put(call, "/a/d/x", b"text")
    put(call, "/a/live", b"live")
    call.json("DELETE", "/files/a/d?recursive=true")
    return look_up(call, "/a/d/x")["/a/d/x"]


def test_only_deleted_paths_are_listed_with_their_hashes(call: NodeClient, deleted) -> None:
    found = look_up(call, "/", "/a", "/a/live", "/a/never", "/a/d", "/a/d/x", "/.aeordb-system")
    assert found.keys() == {"/a/d", "/a/d/x"}
    assert found["/a/d"]["is_directory"]
    assert [one["content_hash"] for one in deleted["versions"]] == [content_hash(b"text").hex()]
    assert restorable(call, deleted)


def test_a_node_in_its_first_sync_says_that_it_may_lack_deletions(call: NodeClient) -> None:
    body = {"paths": ["/a"]}
    assert call.json("POST", "/sync/trash", json=body).keys() == {"items", "forgotten_before"}
    with patch.object(call.here.node.member, "is_joining", new=True):
        assert call.json("POST", "/sync/trash", json=body)["is_joining"]


def test_the_response_dates_each_deletion_and_the_end_of_the_trash(call, deleted) -> None:
    now_ms = call.here.node.repository.now_ms()
    reply = call.json("POST", "/sync/trash", json={"paths": ["/a/never"]})
    assert reply["forgotten_before"] == pytest.approx(now_ms - 30 * DAY_MS, abs=HOUR_MS)
    assert deleted["deleted_at"] == pytest.approx(now_ms, abs=HOUR_MS)


def test_a_version_without_its_bytes_is_not_restorable(call: NodeClient, deleted) -> None:
    with patch.object(
        call.here.node.repository, "touch_file_chunks", return_value=({b"lost": 4}, False)
    ):
        assert not restorable(call, deleted)


def test_a_limited_key_learns_nothing_of_hidden_deletions(call: NodeClient, deleted) -> None:
    move(call, "/a", "/b")
    put(call, "/a/secret", b"hunter2")
    call.json("POST", "/system/purges", json={"path": "/a/secret"})
    paths = "/a/d/x", "/a/secret", "/b/d", "/b/d/x"
    assert look_up(call, *paths).keys() == set(paths)
    assert look_up(call, "/b/d/x")["/b/d/x"]["kept_at"] == "/a/d/x"
    guest = call.here.key(("/b/**", "crudl---"), ("/b", "crudl---"))
    assert look_up(call, *paths, token=guest) == {}
    assert not restorable(call, deleted, guest)


def test_a_reader_of_the_old_path_learns_that_a_file_moved_but_not_where(call: NodeClient) -> None:
    guest = call.here.key(("/a/**", "crudl---"), ("/a", "crudl---"))
    stranger = call.here.key(("/c/**", "crudl---"))
    for name in ("moved", "lost", "deleted"):
        put(call, f"/a/{name}", name.encode())
    move(call, "/a/moved", "/hidden")
    move(call, "/a/lost", "/lost")
    for path in ("/lost", "/a/deleted"):
        call.json("DELETE", f"/files{path}")
    items = look_up(call, "/a/moved", "/a/lost", "/a/deleted")
    body = {"versions": {path: item["versions"][0]["version"] for path, item in items.items()}}
    reply = call.json("POST", "/sync/trash", json=body, token=guest)
    assert reply == {"items": [], "restorable": list(items), "moved": ["/a/moved"]}
    assert call.json("POST", "/sync/trash", json=body, token=stranger) == {"items": []}


def test_a_long_response_names_the_remaining_paths(call, deleted, monkeypatch) -> None:
    monkeypatch.setattr("aeorsync.node.api.sync.deleted_paths._VERSIONS_PER_RESPONSE", 1)
    reply = call.json("POST", "/sync/trash", json={"paths": ["/a/d/x", "/a/d"]})
    assert (reply["items"], reply["remaining"]) == ([deleted], ["/a/d"])


def test_too_many_paths_are_refused_and_invalid_ones_skipped(common: NodeClient) -> None:
    assert common.status("POST", "/sync/trash", json={"paths": ["/a"] * 2001}) == 413
    assert look_up(common, "a\0", "/a" * 5000, "/" + "a" * 300) == {}
