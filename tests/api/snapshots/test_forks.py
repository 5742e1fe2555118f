"""Forks: isolated writable copies of the tree, which are promoted or abandoned."""

from pathlib import Path

import pytest

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.node.storage.snapshots.revisions import ForkRevision, Revision
from aeorsync.node.storage.snapshots.snapshots import forks
from tests.api.api_requests import listed_paths, put, snapshot
from tests.support.api.fork_requests import CHANGES, READS
from tests.support.api.nodes import NodeClient
from tests.support.storage import repositories
from tests.support.storage.repositories import files


@pytest.fixture
def call(call: NodeClient) -> NodeClient:
    """Has a few files, and a fork ``f`` of them."""
    for path in ("/d/a.txt", "/d/b.txt", "/c.txt"):
        put(call, path, Path(path).stem.encode())
    assert call.status("POST", "/versions/forks", json={"name": "f"}) == 201
    return call


def test_a_fork_has_the_fields_that_clients_know(call: NodeClient) -> None:
    made = call.json("POST", "/versions/forks", json={"name": "g"})
    assert (made["name"], made["base"], made["available"]) == ("g", None, True)
    assert made in call.json("GET", "/versions/forks")["items"]
    assert call.read(f"/c.txt?fork={made['id']}") == b"c"
    assert call.status("POST", "/versions/forks", json={"name": "f"}) == 409
    assert call.status("POST", "/versions/forks", json={"name": "h", "base": "none"}) == 404


def entries(tree: Revision) -> dict[bytes, bytes]:
    with tree.view() as view:
        return dict(view.walk())


def test_fork_parameter_directs_every_read_and_write_to_the_fork(call: NodeClient) -> None:
    fork = ForkRevision(call.repository, forks(call.repository)[0])
    before = entries(call.repository)
    for method, url, given in CHANGES:
        there = entries(fork)
        call.json(method, f"{url}?fork=f", **given)
        assert entries(call.repository) == before, url
        assert entries(fork) != there, url
    below = ["/c.txt", "/empty/a.txt", "/here/n.txt", "/l", "/large.bin", "/moved.txt"]
    assert sorted(listed_paths(call, depth=-1, fork="f")) == [*below, "/new.json"]
    assert listed_paths(call, fork="f")[:4] == ["/d", "/empty", "/here", "/c.txt"]
    assert (listed_paths(call, "/d/", fork="f"), call.read("/d/a.txt?fork=f")) == ([], None)
    for method, url, given in READS:
        answer = call(method, f"{url}{'&' if '?' in url else '?'}fork=f", **given)
        assert (answer.is_success, b"here" in answer.content) == (True, True), url
        assert b"here" not in call(method, url, **given).content.replace(b"/here", b""), url


def test_archive_url_uses_the_named_fork(call: NodeClient) -> None:
    put(call, "/here/n.txt?fork=f", b"here")
    assert call.status("POST", "/console/archives", json={"paths": ["/here"]}) == 404
    url = call.json("POST", "/console/archives?fork=f", json={"paths": ["/here"]})["url"]
    assert b"here/n.txt" in call("GET", f"{url}?fork=f").content
    assert call.status("GET", url) == 404


def test_file_deleted_in_a_fork_can_be_recreated(call: NodeClient) -> None:
    assert call.status("DELETE", "/files/d?recursive=true&fork=f") == 200
    assert call.read("/d/?fork=f") is None
    assert call.status("DELETE", "/files/d/a.txt?fork=f") == 404
    put(call, "/d/a.txt?fork=f", b"again")
    assert listed_paths(call, "/d", fork="f") == ["/d/a.txt"]


def test_conditional_requests_in_a_fork_use_the_etags_of_the_fork(call: NodeClient) -> None:
    outside = call("HEAD", "/files/c.txt").headers["etag"]
    inside = call("HEAD", "/files/c.txt?fork=f").headers["etag"]
    url = "/files/c.txt?fork=f"
    assert call.status("PUT", url, content=b"1", headers={"If-Match": outside}) == 412
    written = call("PUT", url, content=b"1", headers={"If-Match": inside})
    assert written.status_code == 201
    assert call.status("PUT", url, content=b"2", headers={"If-Match": inside}) == 412
    assert call.status("GET", url, headers={"If-None-Match": written.headers["etag"]}) == 304
    based = call("PUT", url, content=b"2", headers={"X-AeorSync-Base": inside})
    assert based.json()["conflict"] is True
    assert call.status("PUT", url, content=b"2", headers={"X-AeorSync-Base": outside}) == 400
    assert call.json("GET", "/sync/conflicts")["items"] == []


def test_a_deletion_in_a_fork_removes_only_what_its_author_had_seen(call: NodeClient) -> None:
    url = "/files/c.txt?fork=f"
    first = {"X-AeorSync-Base": call("HEAD", url).headers["etag"]}
    mine = {"X-AeorSync-Base": call("PUT", url, content=b"mine", headers=first).headers["etag"]}
    assert call.status("DELETE", url, headers=first) == 200
    assert call.read("/c.txt?fork=f") == b"mine"
    call("PUT", url, content=b"theirs", headers=first)
    assert call.status("DELETE", url, headers=mine) == 200
    assert call.read("/c.txt?fork=f") == b"theirs"


def test_a_folder_is_moved_in_a_fork_as_the_fork_has_it(call: NodeClient) -> None:
    put(call, "/d/new.txt?fork=f", b"new")
    call("DELETE", "/files/d/a.txt?fork=f")
    assert call.status("DELETE", "/files/d?fork=f") == 400
    call.json("PATCH", "/files/d?fork=f", json={"to": "/e"})
    assert sorted(listed_paths(call, depth=-1, fork="f")) == ["/c.txt", "/e/b.txt", "/e/new.txt"]


def test_promoting_a_fork_applies_its_changes_and_removes_it(call: NodeClient) -> None:
    put(call, "/c.txt?fork=f", b"new c")
    call("DELETE", "/files/d/a.txt?fork=f")
    put(call, "/x/y.txt?fork=f", b"y")
    put(call, "/d/b.txt", b"b, now")
    promoted = call.json("POST", "/versions/forks/f/promote")
    assert call.read(f"/c.txt?snapshot={promoted.pop('auto_snapshot')}") == b"c"
    assert promoted == {"promoted": True, "name": "f", "changed": 4, "conflicts": 0, "private": []}
    assert files(call.repository) == {"/c.txt": b"new c", "/d/b.txt": b"b, now", "/x/y.txt": b"y"}
    assert call.json("GET", "/versions/forks") == {"items": []}
    assert call.read("/c.txt?fork=f") is None
    assert call.status("PUT", "/files/c.txt?fork=f") == 404
    assert call.status("POST", "/versions/forks/f/promote") == 404
    # Chunks written in the fork are now served to callers that may read them.
    told = call.json("POST", "/sync/diff", json={})["changes"]["files_added"]
    chunk = next(item["chunk_hashes"] for item in told if item["path"] == "/c.txt")
    assert len(call.json("POST", "/sync/chunks", json={"hashes": chunk})["chunks"]) == 1


def test_promotion_keeps_both_versions_of_concurrently_changed_paths(call: NodeClient) -> None:
    put(call, "/c.txt?fork=f", b"forked")
    put(call, "/c.txt", b"main")
    put(call, "/same.txt?fork=f", b"same")
    put(call, "/same.txt", b"same")
    call("DELETE", "/files/d/a.txt?fork=f")
    put(call, "/d/a.txt", b"edited")
    put(call, "/d/b.txt?fork=f", b"edited")
    call("DELETE", "/files/d/b.txt")
    promoted = call.json("POST", "/versions/forks/f/promote")
    assert promoted["conflicts"] == 3
    found = {item["path"]: item for item in call.json("GET", "/sync/conflicts")["items"]}
    assert sorted(found) == ["/c.txt", "/d/a.txt", "/d/b.txt"]
    hrefs = [version["href"] for version in found["/c.txt"]["versions"]]
    assert {call("GET", href).text for href in hrefs} == {"forked", "main"}
    assert call.read("/d/a.txt") == b"edited"
    assert call.read("/d/b.txt") == b"edited"


def test_file_deleted_before_the_fork_is_promoted_without_a_conflict(call: NodeClient) -> None:
    call("DELETE", "/files/c.txt")
    call("POST", "/versions/forks", json={"name": "g"})
    put(call, "/c.txt?fork=g", b"2")
    assert call.json("POST", "/versions/forks/g/promote")["conflicts"] == 0
    assert call.read("/c.txt") == b"2"


def test_a_folder_in_place_of_a_file_is_kept_beside_it(call: NodeClient) -> None:
    put(call, "/x/y?fork=f", b"inside")
    put(call, "/x", b"file")
    call("POST", "/versions/forks/f/promote")
    (conflict,) = call.json("GET", "/sync/conflicts")["items"]
    hrefs = [version["href"] for version in conflict["versions"] if version["href"]]
    assert [call("GET", href).text for href in hrefs] == ["file"]
    assert call.read("/x/y") == b"inside"


def test_a_file_in_place_of_a_folder_is_kept_beside_what_a_fork_wrote_there(
    call: NodeClient,
) -> None:
    put(call, "/d/a.txt?fork=f", b"inside")
    call("DELETE", "/files/d?recursive=true")
    put(call, "/d", b"file")
    call.json("POST", "/versions/forks/f/promote")
    assert files(call.repository) == {"/c.txt": b"c", "/d": b"file", "/d/a.txt": b"inside"}


def test_an_abandoned_fork_leaves_nothing(call: NodeClient) -> None:
    before = files(call.repository)
    put(call, "/c.txt?fork=f", b"forked")
    assert call.json("DELETE", "/versions/forks/f") == {"abandoned": True, "name": "f"}
    assert call.json("GET", "/versions/forks") == {"items": []}
    assert call.read("/c.txt?fork=f") is None
    assert files(call.repository) == before
    with call.repository.view() as view:
        left = [key for key, _ in view.walk(system=True) if b"forks\0" in key]
    assert left == []
    call("POST", "/versions/forks", json={"name": "f"})
    assert call.read("/c.txt?fork=f") == b"c"


def test_a_fork_may_begin_with_a_snapshot_and_outlives_it(call: NodeClient) -> None:
    snapshot(call, "s")
    put(call, "/c.txt", b"2")
    assert call.json("POST", "/versions/forks", json={"name": "g", "base": "s"})["base"] == "s"
    call("DELETE", "/versions/snapshots/s")
    call("DELETE", "/versions/forks/f")
    for number in range(30):
        repositories.put(call.repository, f"/{number}", b"x")
    assert call.read("/c.txt?fork=g") == b"c"
    put(call, "/c.txt?fork=g", b"3")
    assert call.json("POST", "/versions/forks/g/promote")["conflicts"] == 1


def test_a_path_that_is_too_long_for_a_fork_is_refused(call: NodeClient) -> None:
    path = "/".join(["x" * 250] * 16) + "/" + "y" * 60
    put(call, f"/{path}", b"")
    answer = call("PUT", f"/files/{path}?fork=f", content=b"")
    assert answer.status_code == 400
    assert "too long for a fork" in answer.json()["error"]


def test_fork_contents_are_hidden_unless_the_fork_is_named(call: NodeClient) -> None:
    put(call, "/docs/secret?fork=f")
    assert "secret" not in call("POST", "/sync/diff", json={}).text
    assert "secret" not in call("GET", "/files?depth=-1").text + call("GET", "/files/deleted").text
    assert call.read("/.aeordb-system/forks") is None
    part = {"json": {"paths": ["/docs/**"]}, "token": call.here.mint(scope=SYNC_SCOPE)}
    told = call.json("POST", "/sync/diff", **part)["changes"]["files_added"]
    assert [item["path"] for item in told if "fork" in item["path"]] == []


def test_operations_unsupported_in_a_fork_are_rejected(still: NodeClient) -> None:
    for method, url, body in (
        ("POST", "/files/restore?", {"path": "/a"}),
        ("GET", "/files/deleted?", {}),
        ("POST", "/versions/restore?", {"name": "kept"}),
        ("POST", "/versions/restore/a?", {"snapshot": "kept"}),
        ("POST", "/sync/dismiss/a?", {}),
        ("PUT", "/files/a?version=ab-1&", {}),
    ):
        assert still.status(method, f"{url}fork=apart", json=body) == 400, url


def write_in_fork(call: NodeClient, method: str, base: str) -> None:
    body = {"content": b"mine"} if method == "PUT" else {}
    call.json(method, "/files/c.txt?fork=f", headers={"X-AeorSync-Base": base}, **body)


def sides(call: NodeClient, path: str) -> list[bytes | None]:
    """The contents of the versions that readers see at a path; None for a deletion."""
    with call.repository.view() as view:
        sight = view.visible_at(path)
    return [
        None if one.deleted else call.read(f"{path}?version={one.id}")
        for one in (sight.winner, *sight.losers)
    ]


@pytest.mark.parametrize(
    ("method", "expected"), [("PUT", [b"mine", b"c"]), ("DELETE", [b"c", None])]
)
def test_a_write_in_a_fork_with_an_empty_base_conflicts_with_the_inherited_file(
    call: NodeClient, method: str, expected: list[bytes | None]
) -> None:
    write_in_fork(call, method, '""')
    assert call.read("/c.txt?fork=f") == expected[0]
    call.json("POST", "/versions/forks/f/promote")
    assert sides(call, "/c.txt") == expected


@pytest.mark.parametrize("is_inherited_file_hidden", [False, True])
def test_a_write_in_a_fork_replaces_the_inherited_file_only_if_it_has_read_it(
    call: NodeClient, *, is_inherited_file_hidden: bool
) -> None:
    if is_inherited_file_hidden:
        call.json("PUT", "/files/c.txt?fork=f", content=b"x", headers={"X-AeorSync-Base": '""'})
    write_in_fork(call, "PUT", call("GET", "/files/c.txt?fork=f").headers["etag"])
    call.json("POST", "/versions/forks/f/promote")
    assert sides(call, "/c.txt") == ([b"mine", b"c"] if is_inherited_file_hidden else [b"mine"])


def test_promoting_a_conflict_does_not_bring_back_an_inherited_file_that_was_edited(
    call: NodeClient,
) -> None:
    write_in_fork(call, "PUT", '""')
    put(call, "/c.txt", b"edited")
    call.json("POST", "/versions/forks/f/promote")
    assert sides(call, "/c.txt") == [b"mine", b"edited"]


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
@pytest.mark.parametrize("query", ["", "?fork=f"])
def test_changing_only_ones_own_side_of_a_conflict_keeps_the_other_side(
    call: NodeClient, method: str, query: str
) -> None:
    url = f"/files/c.txt{query}"
    own = call("PUT", url, content=b"mine", headers={"X-AeorSync-Base": '""'}).headers["etag"]
    body = {"content": b"mine again"} if method == "PUT" else {}
    call.json(method, url, headers={"X-AeorSync-Base": own}, **body)
    call.json("POST", "/versions/forks/f/promote")
    assert b"c" in sides(call, "/c.txt")
