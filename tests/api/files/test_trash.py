"""What was deleted can be seen, and brought back."""

import pytest

from aeorsync.api.bodies import sending
from aeorsync.api.files import trash
from aeorsync.core import paths
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError
from aeorsync.runtime import bridge
from aeorsync.storage.changes import operations
from tests.api.conftest import Browser
from tests.support.repositories import files, put


def gone(call: Browser, **query: object) -> list[str]:
    reply = call("GET", "/files/deleted", params=query)
    assert reply.status_code == 200
    return [item["path"] for item in reply.json()["items"]]


def delete(call: Browser, *paths: str) -> None:
    for path in paths:
        call("PUT", f"/files{path}", content=b"was here")
        assert call("DELETE", f"/files{path}").status_code == 200


def test_deletions_are_listed_latest_first(call: Browser) -> None:
    delete(call, "/d/a", "/d/e/b", "/c")
    reply = call("GET", "/files/deleted?path=/").json()
    assert [item["path"] for item in reply["items"]] == ["/c", "/d/e/b", "/d/a"]
    assert reply["total"] == 3
    first = reply["items"][0]
    assert (first["name"], first["reason"], first["entry_type"]) == ("c", "deleted", 2)
    assert first["deleted_at"] > reply["items"][1]["deleted_at"]


def test_deletions_can_be_asked_for_by_path(call: Browser) -> None:
    delete(call, "/d/a", "/d/e/b", "/c")
    assert gone(call) == ["/c", "/d/e/b", "/d/a"]
    assert gone(call, path="/d") == ["/d/e/b", "/d/a"]
    assert gone(call, path="/d/a") == ["/d/a"]
    assert gone(call, path="/x") == []


def test_deletions_are_found_by_a_part_of_their_names(call: Browser) -> None:
    delete(call, "/d/Über.txt", "/d/e/overdue", "/c", "/d/over/x")
    assert gone(call, name="ÜBER") == ["/d/Über.txt"]
    assert gone(call, name="over") == ["/d/e/overdue"]
    assert gone(call, name="over", path="/c") == []
    page = call("GET", "/files/deleted?path=/&name=c&after=").json()
    assert [item["path"] for item in page["items"]] == ["/c"]


def test_the_limit_leaves_out_the_eldest_but_counts_them(call: Browser) -> None:
    delete(call, "/a", "/b", "/c")
    reply = call("GET", "/files/deleted?path=/&limit=2").json()
    assert ([item["path"] for item in reply["items"]], reply["total"]) == (["/c", "/b"], 3)
    assert call("GET", "/files/deleted?limit=0").json() == {"items": [], "total": 3}


def test_what_came_back_is_not_listed(call: Browser) -> None:
    delete(call, "/a")
    call("PUT", "/files/a", content=b"new")
    assert gone(call) == []


@pytest.mark.parametrize(
    ("query", "status"),
    [
        ("limit=-1", 400),
        ("limit=x", 400),
        ("path=/a/../b", 400),
        ("path=/.aeordb-system", 404),
        ("path=%00", 400),
        ("path=%ff", 400),
    ],
)
def test_a_question_that_makes_no_sense_is_refused(call: Browser, query: str, status: int) -> None:
    assert call("GET", f"/files/deleted?{query}").status_code == status


def test_a_folder_called_deleted_can_be_listed(call: Browser) -> None:
    call("PUT", "/files/deleted/a", content=b"1")
    assert call("GET", "/files/deleted").json()["items"][0]["path"] == "/deleted/a"
    assert gone(call, path="/") == []


def test_a_deletion_is_taken_back(call: Browser) -> None:
    headers = {"X-AeorSync-Mode": "755", "Content-Type": "text/x-mine"}
    call("PUT", "/files/d/a", content=b"precious", headers=headers)
    call("DELETE", "/files/d?recursive=1")
    reply = call("POST", "/files/restore", json={"path": "/d/a"})
    assert (reply.status_code, reply.json()) == (200, {"restored": True, "path": "/d/a"})
    back = call("GET", "/files/d/a")
    assert back.content == b"precious"
    assert back.headers["content-type"] == "text/x-mine"
    assert back.headers["x-aeorsync-mode"] == "755"


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/never", 404),
        ("/here", 409),
        ("/d", 409),
        ("/.aeordb-system/x", 404),
        ("/a/../b", 400),
    ],
)
def test_what_was_not_deleted_cannot_be_restored(call: Browser, path: str, status: int) -> None:
    call("PUT", "/files/here", content=b"1")
    call("PUT", "/files/d/x", content=b"1")
    reply = call("POST", "/files/restore", json={"path": path})
    assert reply.status_code == status


def test_a_file_whose_bytes_are_gone_is_not_restored(call: Browser) -> None:
    delete(call, "/a")
    repository = call.here.node.repository
    store = repository._store
    store.missing = store.touch = set  # type: ignore[assignment]
    reply = call("POST", "/files/restore", json={"path": "/a"})
    assert reply.status_code == 404
    assert "no longer" in reply.json()["error"]


def test_a_file_that_is_not_what_its_hash_says_is_not_restored(
    call: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    delete(call, "/a")
    repository = call.here.node.repository

    def lie(_content: object) -> None:
        text = "the chunks of a file do not add up to its content hash"
        raise CorruptError(text)

    monkeypatch.setattr(repository, "check_content", lie)
    root = repository.head.root
    reply = call("POST", "/files/restore", json={"path": "/a"})
    assert (reply.status_code, reply.json()["code"]) == (500, "CORRUPT")
    assert repository.head.root == root


def test_what_is_brought_back_is_what_was_looked_at(
    call: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    delete(call, "/a")
    rescued = sending.with_recovery

    async def overtaken(node, *rest):  # type: ignore[no-untyped-def]
        found = await rescued(node, *rest)
        await bridge.run(put, node.repository, "/a", b"deleted later")
        path = paths.parse("/a")
        await bridge.await_result(
            node.repository.commit(lambda draft: operations.delete(draft, path))
        )
        return found

    monkeypatch.setattr(trash, "with_recovery", overtaken)
    reply = call("POST", "/files/restore", json={"path": "/a"})
    assert (reply.status_code, reply.json()["code"]) == (409, "STALE")
    assert call("GET", "/files/a").status_code == 404
    monkeypatch.undo()
    assert call("POST", "/files/restore", json={"path": "/a"}).status_code == 200
    assert call("GET", "/files/a").content == b"deleted later"


def test_a_folder_comes_back_with_what_was_deleted_with_it_and_no_more(call: Browser) -> None:
    for name in ("long ago", "a", "sub/b"):
        call("PUT", f"/files/d/{name}", content=name.encode())
    call("DELETE", "/files/d/long ago")
    call.here.node.wall.now += 3_600_000  # type: ignore[attr-defined]
    call("DELETE", "/files/d/a")
    call.here.node.wall.now += 10_000  # type: ignore[attr-defined]
    call("DELETE", "/files/d?recursive=1")
    reply = call("POST", "/files/restore", json={"path": "/d", "recursive": True})
    assert (reply.status_code, reply.json()["changed"]) == (200, 4)
    assert files(call.here.node.repository) == {"/d/a": b"a", "/d/sub/b": b"sub/b"}
    again = call("POST", "/files/restore", json={"path": "/d", "recursive": True})
    assert again.status_code == 409


def test_what_was_made_in_a_deleted_folder_since_stays_and_the_rest_comes_back(
    call: Browser,
) -> None:
    for name in ("a", "b", "sub/c", "file/d"):
        call("PUT", f"/files/d/{name}", content=b"old")
    call("DELETE", "/files/d?recursive=1")
    call.here.node.wall.now += 1_000_000  # type: ignore[attr-defined]
    for name in ("a", "new", "file", "newer"):
        call("PUT", f"/files/d/{name}", content=b"made since")
    call.here.node.wall.now += 1000  # type: ignore[attr-defined]
    call("DELETE", "/files/d/newer")
    reply = call("POST", "/files/restore", json={"path": "/d", "recursive": True}).json()
    assert reply["paths"] == ["/d/b", "/d/sub", "/d/sub/c"]
    assert (reply["changed"], reply["taken"]) == (3, ["/d/file/d"])
    assert files(call.here.node.repository) == {
        "/d/a": b"made since",
        "/d/b": b"old",
        "/d/file": b"made since",
        "/d/new": b"made since",
        "/d/sub/c": b"old",
    }


@pytest.mark.parametrize("path", ["/", "/d"])
def test_no_folder_comes_back_in_the_place_of_something_else(call: Browser, path: str) -> None:
    call("PUT", "/files/d/a", content=b"1")
    call("DELETE", "/files/d?recursive=1")
    call("PUT", "/files/d", content=b"a file now")
    reply = call("POST", "/files/restore", json={"path": path, "recursive": True})
    assert (reply.status_code, files(call.here.node.repository)) == (409, {"/d": b"a file now"})


def test_of_a_folder_comes_back_what_somebody_still_has(call: Browser) -> None:
    for name in ("here", "gone"):
        call("PUT", f"/files/d/{name}", content=name.encode())
    call("DELETE", "/files/d?recursive=1")
    repository = call.here.node.repository
    repository.store.quarantine([chunk_id(b"gone")])
    reply = call("POST", "/files/restore", json={"path": "/d", "recursive": True}).json()
    assert (reply["changed"], reply["missing"]) == (2, ["/d/gone"])
    assert files(repository) == {"/d/here": b"here"}
