"""Root purges a path permanently, and sees what is affected and which nodes are done."""

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from tests.api.api_requests import put, snapshot
from tests.support.api.nodes import EACH_STORE, NodeClient


def test_dry_run_reports_the_effect_and_changes_nothing(call: NodeClient) -> None:
    put(call, "/a/secret", b"hunter2")
    put(call, "/copy", b"hunter2")
    snapshot(call, "monday")
    reply = call.json("POST", "/system/purges", json={"path": "/a", "dry_run": True})
    assert reply.pop("seen")
    assert reply == {
        "id": None,
        "path": "/a",
        "files": 1,
        "contents": 1,
        "snapshots": ["monday"],
        "copies": ["/copy"],
        "current_copies": ["/copy"],
    }
    assert call.read("/a/secret") == b"hunter2"
    assert call.json("GET", "/system/purges") == {"items": []}


def test_purged_file_cannot_be_read_or_restored(call: NodeClient) -> None:
    put(call, "/a/secret", b"hunter2")
    name = call.json("POST", "/system/purges", json={"path": "/a/secret"})["id"]
    assert call.read("/a/secret") is None
    assert call.json("GET", "/files/deleted?path=/") == {"items": [], "total": 0}
    for body in ({"path": "/a/secret"}, {"path": "/a/secret", "recursive": True}):
        assert call.status("POST", "/files/restore", json=body) == 404
    assert call.status("GET", "/versions/history/a/secret") == 404
    [item] = call.json("GET", "/system/purges")["items"]
    assert (item["id"], item["path"], item["entries"]) == (name, "/a/secret", 0)
    told = [(one["node_id"], one["done"], one["left"], one["is_older"]) for one in item["nodes"]]
    assert told == [(7, False, None, False)]


def test_restored_folder_excludes_purged_files(call: NodeClient) -> None:
    for name in ("keep", "secret"):
        put(call, f"/a/{name}", name.encode())
    call("DELETE", "/files/a?recursive=true")
    assert call.status("POST", "/system/purges", json={"path": "/a/secret"}) == 200
    back = call.json("POST", "/files/restore", json={"path": "/a", "recursive": True})
    assert back["paths"] == ["/a", "/a/keep"]


def test_purge_is_refused_if_the_path_changed_after_the_dry_run(call: NodeClient) -> None:
    put(call, "/a/secret", b"hunter2")
    asked = call.json("POST", "/system/purges", json={"path": "/a", "dry_run": True})
    request = {"path": "/a", "seen": asked["seen"]}
    put(call, "/elsewhere", b"is no matter")
    put(call, "/a/new", b"a thesis")
    refused = call("POST", "/system/purges", json=request)
    assert (refused.status_code, "nothing was removed" in refused.text) == (412, True)
    assert call.read("/a/secret") == b"hunter2"
    again = call.json("POST", "/system/purges", json={"path": "/a", "dry_run": True})
    assert again["files"] == 2
    done = call.json("POST", "/system/purges", json={"path": "/a", "seen": again["seen"]})
    assert (done["files"], done["seen"]) == (2, again["seen"])
    assert call.read("/a/new") is None


@EACH_STORE
@pytest.mark.usefixtures("kept_in")
def test_purge_removes_only_the_chunks_of_purged_files(call: NodeClient) -> None:
    node = call.here.node
    repository, wall = node.repository, node.wall
    for text in (b"hunter1", b"hunter2"):
        call("PUT", "/files/a/secret", content=text)
        wall.now += 5000  # type: ignore[attr-defined]
    put(call, "/a/other", b"stays")
    snapshot(call, "monday")
    call("POST", "/system/purges", json={"path": "/a/secret"})
    purging = PurgeWorker(repository, GarbageCollector(repository, wall), wall, lambda: None)
    assert any(purging.process_purges() for _ in range(4))
    names = [chunk_id(text) for text in (b"hunter1", b"hunter2", b"stays")]
    assert repository.missing_chunks(names) == set(names[:2])
    [item] = call.json("GET", "/system/purges")["items"]
    assert [one["done"] for one in item["nodes"]] == [True]
    assert call.read("/a/other?snapshot=monday") == b"stays"
    assert call.read("/a/secret?snapshot=monday") is None


@pytest.mark.parametrize(
    ("path", "status"), [("/", 400), ("/no", 404), ("/.aeordb-system/x", 404)]
)
def test_root_unknown_or_system_path_is_rejected(
    still: NodeClient, path: str, status: int
) -> None:
    assert still.status("POST", "/system/purges", json={"path": path}) == status
