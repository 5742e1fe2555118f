"""The trash: listing and restoring deleted files."""

from unittest.mock import patch

import pytest

from aeorsync.core import paths
from aeorsync.core.hashing import chunk_id
from aeorsync.core.private import layout
from aeorsync.errors import CorruptError
from aeorsync.node.api import past_versions
from aeorsync.node.api.bodies import streaming
from aeorsync.node.storage.changes import operations
from aeorsync.runtime import blocking
from tests.api.api_requests import (
    advance_clock,
    assert_no_commits,
    listed_paths,
    pages,
    put_files,
    status_and_code,
)
from tests.storage.stores import lose_chunks
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import files, put


def delete(call: NodeClient, *paths: str) -> None:
    for path in paths:
        call("PUT", f"/files{path}", content=b"was here")
        assert call.status("DELETE", f"/files{path}") == 200


def test_deleted_files_are_listed_newest_first_with_a_total(call: NodeClient) -> None:
    delete(call, "/d/a", "/d/e/b", "/back", "/c")
    put_files(call, "/back")
    reply = call.json("GET", "/files/deleted?path=/&limit=2")
    first, second = reply["items"]
    assert (first["name"], first["reason"], first["entry_type"]) == ("c", "deleted", 2)
    assert (reply["total"], first["deleted_at"] > second["deleted_at"]) == (3, True)
    assert call.json("GET", "/files/deleted?limit=0") == {"items": [], "total": 3}
    assert listed_paths(call, "/deleted") == ["/c", "/d/e/b", "/d/a"]
    for path, gone in {"/d": ["/d/e/b", "/d/a"], "/d/a": ["/d/a"], "/x": []}.items():
        assert listed_paths(call, "/deleted", path=path) == gone


def test_deletions_are_found_by_a_part_of_their_names(call: NodeClient) -> None:
    delete(call, "/d/Über.txt", "/d/e/overdue", "/c", "/d/over/x")
    assert listed_paths(call, "/deleted", name="ÜBER") == ["/d/Über.txt"]
    assert listed_paths(call, "/deleted", name="over") == ["/d/e/overdue"]
    assert listed_paths(call, "/deleted", name="over", path="/c") == []
    page = call.json("GET", "/files/deleted?path=/&name=c&after=")
    assert [item["path"] for item in page["items"]] == ["/c"]


@pytest.mark.parametrize("query", ["limit=-1", "limit=x", "path=/a/../b", "path=%00", "path=%ff"])
def test_invalid_trash_query_is_rejected(still: NodeClient, query: str) -> None:
    assert still.status("GET", f"/files/deleted?{query}") == 400


def test_live_unknown_and_system_paths_cannot_be_restored(still: NodeClient) -> None:
    statuses = {"/never": 404, "/a": 409, "/d": 409, "/.aeordb-system/x": 404, "/a/../b": 400}
    for path, status in statuses.items():
        assert still.status("POST", "/files/restore", json={"path": path}) == status, path
    assert still.status("GET", "/files/deleted?path=/.aeordb-system") == 404


def test_a_folder_called_deleted_can_be_listed(call: NodeClient) -> None:
    call("PUT", "/files/deleted/a", content=b"1")
    assert call.json("GET", "/files/deleted")["items"][0]["path"] == "/deleted/a"
    assert listed_paths(call, "/deleted", path="/") == []


def test_a_file_whose_bytes_are_gone_is_not_restored(call: NodeClient) -> None:
    delete(call, "/a")
    repository = call.repository
    store = repository.store
    store.missing = store.touch = set  # type: ignore[assignment]
    reply = call("POST", "/files/restore", json={"path": "/a"})
    assert reply.status_code == 404
    assert "no longer" in reply.json()["error"]


def test_file_with_a_wrong_content_hash_is_not_restored(call: NodeClient) -> None:
    delete(call, "/a")
    lie = CorruptError("the chunks of a file do not match its content hash")
    with assert_no_commits(call), patch.object(call.repository, "check_content", side_effect=lie):
        assert status_and_code(call("POST", "/files/restore", json={"path": "/a"})) == (
            500,
            "CORRUPT",
        )


def test_restore_is_stale_if_the_path_changes_concurrently(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    delete(call, "/a")
    rescued = streaming.with_recovery

    async def overtaken(node, *rest):  # type: ignore[no-untyped-def]
        found = await rescued(node, *rest)
        await blocking.run(put, node.repository, "/a", b"deleted later")
        path = paths.parse("/a")
        await blocking.await_result(
            node.repository.commit(lambda draft: operations.delete(draft, path))
        )
        return found

    monkeypatch.setattr(past_versions, "with_recovery", overtaken)
    reply = call("POST", "/files/restore", json={"path": "/a"})
    assert status_and_code(reply) == (409, "STALE")
    assert call.read("/a") is None
    monkeypatch.undo()
    assert call.status("POST", "/files/restore", json={"path": "/a"}) == 200
    assert call.read("/a") == b"deleted later"


def test_folder_restore_includes_only_files_deleted_around_the_same_time(call: NodeClient) -> None:
    for name in ("long ago", "a", "sub/b"):
        call("PUT", f"/files/d/{name}", content=name.encode())
    call("DELETE", "/files/d/long ago")
    advance_clock(call, 3_600)
    call("DELETE", "/files/d/a")
    advance_clock(call, 10)
    call("DELETE", "/files/d?recursive=1")
    reply = call("POST", "/files/restore", json={"path": "/d", "recursive": True})
    assert (reply.status_code, reply.json()["changed"]) == (200, 4)
    assert files(call.repository) == {"/d/a": b"a", "/d/sub/b": b"sub/b"}
    again = call("POST", "/files/restore", json={"path": "/d", "recursive": True})
    assert (again.status_code, "is not deleted" in again.text) == (409, True)


def test_folder_restore_keeps_newer_files_and_restores_the_rest(
    call: NodeClient,
) -> None:
    for name in ("a", "b", "sub/c", "file/d"):
        call("PUT", f"/files/d/{name}", content=b"old")
    call("DELETE", "/files/d?recursive=1")
    advance_clock(call, 1_000)
    for name in ("a", "new", "file", "newer"):
        call("PUT", f"/files/d/{name}", content=b"made since")
    advance_clock(call, 1)
    call("DELETE", "/files/d/newer")
    reply = call.json("POST", "/files/restore", json={"path": "/d", "recursive": True})
    assert reply["paths"] == ["/d/b", "/d/sub", "/d/sub/c"]
    assert (reply["changed"], reply["taken"]) == (3, ["/d/file/d"])
    since = dict.fromkeys(("/d/a", "/d/file", "/d/new"), b"made since")
    assert files(call.repository) == {**since, "/d/b": b"old", "/d/sub/c": b"old"}


@pytest.mark.parametrize("path", ["/", "/d"])
def test_folder_restore_does_not_replace_a_file(call: NodeClient, path: str) -> None:
    call("PUT", "/files/d/a", content=b"1")
    call("DELETE", "/files/d?recursive=1")
    call("PUT", "/files/d", content=b"a file now")
    reply = call("POST", "/files/restore", json={"path": path, "recursive": True})
    assert (reply.status_code, files(call.repository)) == (409, {"/d": b"a file now"})


def test_folder_restore_reports_files_whose_chunks_are_missing(call: NodeClient) -> None:
    for name in ("here", "gone"):
        call("PUT", f"/files/d/{name}", content=name.encode())
    call("DELETE", "/files/d?recursive=1")
    repository = call.repository
    lose_chunks(repository.store, [chunk_id(b"gone")])
    reply = call.json("POST", "/files/restore", json={"path": "/d", "recursive": True})
    assert (reply["changed"], reply["missing"]) == (2, ["/d/gone"])
    assert files(repository) == {"/d/here": b"here"}


def groups(call: NodeClient, **query: str) -> list[tuple[str, int]]:
    items = call.json("GET", "/files/deleted", params={"grouped": "true", **query})["items"]
    return [(item["path"], item["files"]) for item in items]


def test_a_folder_deleted_in_several_steps_is_one_group_that_one_restore_brings_back(
    call: NodeClient,
) -> None:
    delete(call, "/album/old/1")
    assert call.status("DELETE", "/files/album/old") == 200
    advance_clock(call, 61)
    for name in "a", "b", "c/d", "e":  # in name order, the earliest comes first
        delete(call, f"/album/{name}")
        advance_clock(call, 40)
    assert call.status("DELETE", "/files/album?recursive=true") == 200
    assert groups(call) == [("/album", 4), ("/album/old", 1)]
    call.json("POST", "/files/restore", json={"path": "/album", "recursive": True})
    restored = ["/album/a", "/album/b", "/album/c/d", "/album/e"]
    assert sorted(listed_paths(call, "/album", depth=-1)) == restored
    assert groups(call) == [("/album/old", 1)]


def test_groups_are_paginated_newest_first_and_found_by_any_name(call: NodeClient) -> None:
    put_files(call, "/m/Letter", "/m/other", "/moved")
    delete(call, "/z", "/a-letter")
    assert call.status("DELETE", "/files/m?recursive=true") == 200
    delete(call, "/b")
    assert call.status("PATCH", "/files/moved", json={"to": "/kept"}) == 200
    query = {"grouped": "true", "limit": 2}
    found = pages(lambda after: call("GET", "/files/deleted", params={**query, "after": after}))
    names = [[item["name"] for item in page["items"]] for page in found]
    assert names == [["b", "m"], ["a-letter", "z"]]
    assert groups(call, name="LETTER") == [("/m", 2), ("/a-letter", 1)]
    assert call.status("GET", "/files/deleted?grouped=true&after=/m") == 400


def test_a_private_folder_is_one_group_and_its_encrypted_names_are_omitted(
    call: NodeClient,
) -> None:
    marker_type = {"Content-Type": layout.MARKER_TYPE}
    call("PUT", "/files/diary", content=layout.MARKER_CONTENT, headers=marker_type)
    put_files(call, f"/diary.private/{layout.KDF_FILE}", "/diary.private/AAA")
    delete(call, "/diary.private/BBB", "/plain.private/a")
    assert groups(call) == [("/plain.private/a", 1)]
    advance_clock(call, 61)
    for path in "/diary.private", "/diary":
        assert call.status("DELETE", f"/files{path}?recursive=true") == 200
    items = call.json("GET", "/files/deleted?grouped=true")["items"]
    markers = [(item["path"], item["marker"]) for item in items]
    assert markers == [("/diary.private", "/diary"), ("/plain.private/a", None)]


def test_stored_size_counts_only_deleted_files_whose_content_is_still_stored(
    call: NodeClient,
) -> None:
    sizes = {"/d/a": 10, "/d/collected": 200, "/d/empty": 0, "/other": 3000, "/d/moved": 40_000}
    for path, size in sizes.items():
        call("PUT", f"/files{path}", content=b"x" * size)
    assert call.status("PATCH", "/files/d/moved", json={"to": "/kept"}) == 200
    for path in "/d", "/other":
        assert call.status("DELETE", f"/files{path}?recursive=true") == 200
    url = "/files/deleted?path=/d&limit=0&stored_size=true"
    assert call.json("GET", url)["stored_size"] == 210
    lose_chunks(call.repository.store, [chunk_id(b"x" * 200)])
    assert call.json("GET", url)["stored_size"] == 10


def test_a_group_counts_what_its_restore_brings_back_when_a_move_bridges_a_pause(
    call: NodeClient,
) -> None:
    put_files(call, "/album/moved")
    delete(call, "/album/a")
    advance_clock(call, 40)
    assert call.status("PATCH", "/files/album/moved", json={"to": "/kept"}) == 200
    advance_clock(call, 40)
    assert call.status("DELETE", "/files/album?recursive=true") == 200
    assert groups(call) == [("/album", 1)]
    call.json("POST", "/files/restore", json={"path": "/album", "recursive": True})
    assert listed_paths(call, "/album") == ["/album/a"]
