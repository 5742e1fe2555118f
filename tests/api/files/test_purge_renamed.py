"""A purge lists the earlier paths that still hold versions of what it removes."""

from typing import Any

from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from tests.support.api.nodes import NodeClient
from tests.support.api.versions import move, read_earlier_versions, write


def purge(call: NodeClient, path: str, *, dry_run: bool = True) -> Any:
    return call.json("POST", "/system/purges", json={"path": path, "dry_run": dry_run})


def earlier(call: NodeClient, path: str) -> dict[str, bool]:
    found = purge(call, path).get("earlier_paths", [])
    return {one["path"]: one["is_in_use"] for one in found}


def test_a_purge_lists_all_earlier_paths_of_a_file(call: NodeClient) -> None:
    write(call, "/d/untitled", b"hunter2", b"1")
    move(call, "/d/untitled", "/d/notes")
    write(call, "/d/notes", b"2")
    move(call, "/d", "/e")
    write(call, "/d/untitled", b"another file")
    assert earlier(call, "/e/notes") == {"/d/notes": False, "/d/untitled": True}
    assert len(purge(call, "/e/notes", dry_run=False)["earlier_paths"]) == 2


def test_a_purge_of_a_directory_lists_where_it_and_its_files_came_from(call: NodeClient) -> None:
    for path in ("/x/early", "/x/late", "/x/unrelated", "/d/inside"):
        write(call, path, path.encode())
    move(call, "/x/early", "/d/early")
    move(call, "/d", "/e")
    move(call, "/x/late", "/e/late")
    move(call, "/e/inside", "/e/renamed")
    move(call, "/x/unrelated", "/d/unrelated")
    assert earlier(call, "/e") == {"/d": True, "/x/early": False, "/x/late": False}


def test_a_purged_earlier_path_is_neither_listed_nor_readable(call: NodeClient) -> None:
    write(call, "/a", b"hunter2", b"1")
    move(call, "/a", "/b")
    assert read_earlier_versions(call, "/b") == [b"hunter2"]
    version = call.json("GET", "/versions/history/b")["kept"][0]["version"]
    purge(call, "/a", dry_run=False)
    repository, wall = call.repository, call.here.node.wall
    purging = PurgeWorker(repository, GarbageCollector(repository, wall), wall, lambda: None)
    assert any(purging.process_purges() for _ in range(4))
    assert read_earlier_versions(call, "/b") == []
    assert call.status("GET", f"/files/b?version={version}") == 404
    assert call.status("POST", "/versions/restore/b", json={"version": version}) == 404
    assert earlier(call, "/b") == {}


def test_a_purge_does_not_count_move_records_as_files_or_contents(call: NodeClient) -> None:
    write(call, "/d/a", b"1")
    move(call, "/d", "/e")
    found = purge(call, "/e")
    assert (found["files"], found["contents"]) == (1, 1)


def test_a_purge_lists_the_first_path_of_a_rotated_archive(call: NodeClient) -> None:
    write(call, "/in/a", b"hunter2", b"1")
    move(call, "/in", "/old")
    write(call, "/in/b", b"2")
    move(call, "/old", "/older")
    move(call, "/in", "/old")
    assert read_earlier_versions(call, "/older/a") == [b"hunter2"]
    assert earlier(call, "/older") == {"/in": False, "/old": True}


def test_a_purge_lists_the_moved_items_that_lose_their_past(call: NodeClient) -> None:
    write(call, "/in/a", b"1", b"2")
    write(call, "/in/deleted", b"3")
    call.json("DELETE", "/files/in/deleted")
    move(call, "/in", "/old")
    move(call, "/old", "/older")
    write(call, "/in/deleted", b"4")
    write(call, "/in/draft", b"5")
    move(call, "/in/draft", "/in/new")
    for name in ("", "/a", "/deleted"):
        assert purge(call, f"/in{name}")["later_paths"] == [f"/older{name}"]
    assert "later_paths" not in purge(call, "/in/new")
