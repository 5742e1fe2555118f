"""Deleting, moving, folders and copies."""

import pytest

from tests.api.api_requests import (
    advance_clock,
    assert_no_commits,
    listed_paths,
    put,
    put_files,
    put_symlink,
)
from tests.support.api.nodes import NodeClient


def test_delete_removes_a_file_or_a_symlink_but_not_its_target(call: NodeClient) -> None:
    put_files(call, "/d/a")
    put_symlink(call, "/l", "d/a")
    reply = call("DELETE", "/files/l")
    assert reply.json() == {"deleted": True, "path": "l", "entry_type": "symlink"}
    version = call("HEAD", "/files/d/a").headers["x-aeorsync-version"]
    reply = call("DELETE", "/files/d/a")
    assert (reply.status_code, reply.json()) == (200, {"deleted": True, "path": "d/a"})
    assert call.read("/d/a") is call.read(f"/d/a?version={version}") is None
    assert call.status("DELETE", "/files/d/a") == 404


def test_non_empty_folder_is_deleted_only_with_recursive(call: NodeClient) -> None:
    put_files(call, "/d/a", "/d/e/b", "/x")
    reply = call("DELETE", "/files/d")
    assert reply.status_code == 400
    assert "recursive" in reply.json()["error"]
    assert listed_paths(call, depth=-1) == ["/d/a", "/d/e/b", "/x"]
    reply = call("DELETE", "/files/d/?recursive=true")
    assert reply.json() == {"deleted": True, "path": "d", "entry_type": "directory"}
    assert listed_paths(call, depth=-1) == ["/x"]
    call("POST", "/files/mkdir", json={"path": "/empty"})
    assert call.status("DELETE", "/files/empty") == 200


@pytest.mark.parametrize(("method", "body"), [("DELETE", None), ("PATCH", {"to": "/b"})])
def test_delete_and_move_honor_if_match(call: NodeClient, method: str, body: object) -> None:
    old, new = (put(call, "/a", data).headers["etag"] for data in (b"1", b"2"))
    assert call.status(method, "/files/a", json=body, headers={"If-Match": old}) == 412
    assert call.status(method, "/files/a", json=body, headers={"If-Match": new}) == 200


def test_a_deletion_of_an_older_version_keeps_the_newer_one(call: NodeClient) -> None:
    old = call("PUT", "/files/a", content=b"1").headers["etag"]
    put(call, "/a", b"2")
    assert call.status("DELETE", "/files/a", headers={"X-AeorSync-Base": old}) == 200
    reply = call("GET", "/files/a")
    assert (reply.content, reply.headers["x-aeorsync-conflict"]) == (b"2", "true")


def test_move_preserves_content_and_metadata(call: NodeClient) -> None:
    born = put(call, "/a", mode="755", mtime="1").json()["created_at"]
    put_symlink(call, "/l", "../x")
    reply = call("PATCH", "/files/a", json={"to": "/d/e/b"})
    assert reply.status_code == 200
    assert reply.json() == {"from": "/a", "to": "/d/e/b", "entry_type": "file"}
    assert call.json("PATCH", "/files/l", json={"to": "d/m"})["entry_type"] == "symlink"
    assert call.json("PATCH", "/files/d/", json={"to": "/x/y"})["entry_type"] == "directory"
    assert listed_paths(call, depth=-1) == ["/x/y/e/b", "/x/y/m"]
    assert call.json("GET", "/links/x/y/m")["target"] == "../x"
    moved = call("GET", "/files/x/y/e/b")
    assert (moved.content, moved.headers["x-aeordb-created"]) == (b"x", str(born))
    assert (moved.headers["x-aeorsync-mode"], moved.headers["x-aeorsync-mtime"]) == ("755", "1")


def test_move_overwrites_only_with_replace(call: NodeClient) -> None:
    put_files(call, "/a", "/b", "/d/e")
    advance_clock(call, 2)  # short-lived versions are not kept
    assert call.status("PATCH", "/files/a", json={"to": "/b"}) == 409
    assert call.status("PATCH", "/files/a", json={"to": "/b", "replace": True}) == 200
    assert call.read("/b") == b"/a"
    assert call.status("PATCH", "/files/b", json={"to": "/d", "replace": True}) == 200
    assert listed_paths(call, depth=-1) == ["/d"]
    assert call.status("POST", "/files/restore", json={"path": "/d/e"}) == 409
    kept = call.json("GET", "/versions/history/b")["kept"]
    assert sorted(one["end"] for one in kept) == ["deleted", "replaced"]


def test_mkdir_creates_parents_and_is_idempotent(call: NodeClient) -> None:
    reply = call("POST", "/files/mkdir", json={"path": "d/e/f"})
    assert reply.status_code == 201
    assert reply.json() == {"path": "/d/e/f", "entry_type": 3, "created": True}
    assert call("HEAD", "/files/d/e/f").headers["x-aeordb-type"] == "directory"
    put_files(call, "/d/e/f/a")
    reply = call("POST", "/files/mkdir", json={"path": "/d/e/f"})
    assert (reply.status_code, reply.json()["created"]) == (201, False)
    assert listed_paths(call, depth=-1) == ["/d/e/f/a"]


def test_copy_into_a_folder_reports_errors_per_source(call: NodeClient) -> None:
    put_files(call, "/a", "/d/b", "/d/e/c")
    reply = call("POST", "/files/copy", json={"paths": ["/a", "d"], "destination": "/to"})
    assert reply.json() == {"copied": ["/to/a", "/to/d", "/to/d/b", "/to/d/e", "/to/d/e/c"]}
    assert (call.read("/to/d/e/c"), call.read("/a")) == (b"/d/e/c", b"/a")
    sources = ["/a", "/no", "/x/../y", "/.aeordb-system/api-keys", "/d/b"]
    reply = call("POST", "/files/copy", json={"paths": sources, "destination": "/n"})
    assert (reply.status_code, reply.json()["copied"]) == (200, ["/n/a", "/n/b"])
    assert [error.partition(": ")[0] for error in reply.json()["errors"]] == sources[1:4]


def test_exact_copy_uses_the_destination_as_the_new_path(call: NodeClient) -> None:
    put_files(call, "/plan.txt", "/d/b", "/d/e/c")

    def copy(path: str, to: str, **more: bool) -> tuple[int, object]:
        body = {"paths": [path], "destination": to, "exact": True, **more}
        reply = call("POST", "/files/copy", json=body)
        return reply.status_code, reply.json().get("copied")

    assert copy("/plan.txt", "/plan.txt.bak") == (200, ["/plan.txt.bak"])
    assert call.read("/plan.txt.bak") == b"/plan.txt"
    assert copy("/d", "/x/y") == (200, ["/x/y", "/x/y/b", "/x/y/e", "/x/y/e/c"])
    assert copy("/d/b", "/plan.txt") == (409, None)
    assert copy("/d/b", "/x") == (409, None)
    assert call.read("/plan.txt") == b"/plan.txt"
    advance_clock(call, 2)  # short-lived versions are not kept
    assert copy("/d/b", "/plan.txt", replace=True) == (200, ["/plan.txt"])
    assert call.read("/plan.txt") == b"/d/b"
    [kept] = call.json("GET", "/versions/history/plan.txt")["kept"]
    assert kept["size"] == len("/plan.txt")


MOVE, MKDIR, COPY = "PATCH /files/a", "POST /files/mkdir", "POST /files/copy"


@pytest.mark.parametrize(
    ("line", "body", "status"),
    [
        ("DELETE /files/", None, 400),
        ("DELETE /files/a/", None, 404),
        ("DELETE /files/a?recursive=perhaps", None, 400),
        *[(MOVE, {"to": to}, 400) for to in ("", "/", "/a")],
        *[(MOVE, {"to": to}, 409) for to in ("/b", "/d", "/b/c")],
        *[(MOVE, body, 422) for body in ({"to": 5}, {"to": None}, [], "to")],
        (MOVE, {}, 400),
        *[(f"PATCH /files/{path}", {"to": "/x"}, 404) for path in ("no", "a/")],
        *[(MKDIR, {"path": path}, 400) for path in ("/", "", "/..")],
        *[(MKDIR, {"path": path}, 409) for path in ("/a", "/a/b")],
        (COPY, {"paths": ["/a"]}, 422),
        (COPY, {"paths": ["/a"], "destination": "/.aeordb-system"}, 404),
        (COPY, {"paths": ["/a"], "destination": "/x/.."}, 400),
        (COPY, {"paths": [], "destination": "/to"}, 200),
        (COPY, {"paths": [], "destination": "/to", "exact": True}, 400),
        (COPY, {"paths": ["/a", "/a"], "destination": "/to", "exact": True}, 400),
        (COPY, {"paths": ["/a"], "destination": "/a", "exact": True, "replace": True}, 400),
        (COPY, {"paths": ["/no"], "destination": "/to", "exact": True}, 404),
        (COPY, {"paths": ["/a"], "destination": "/to", "replace": True}, 400),
        (COPY, {"paths": ["/.."] * 1000, "destination": "/to"}, 200),
        (COPY, {"paths": ["/a"] * 1001, "destination": "/to"}, 413),
    ],
    ids=lambda value: str(value)[:60],
)
def test_invalid_request_changes_nothing(
    still: NodeClient, line: str, body: object, status: int
) -> None:
    assert still.status(*line.split(), json=body) == status


def test_the_body_of_a_move_is_limited(still: NodeClient) -> None:
    assert still.status("PATCH", "/files/a", content=b'{"to": "/x"}' + b" " * 65_536) == 413


def test_copy_into_an_ancestor_reads_the_state_before_the_copy(call: NodeClient) -> None:
    put_files(call, "/a/a/x", "/a/a/a/x")
    assert call.status("POST", "/files/copy", json={"paths": ["/a/a"], "destination": "/"}) == 200
    assert (call.read("/a/x"), call.read("/a/a/x")) == (b"/a/a/x", b"/a/a/a/x")


@pytest.mark.parametrize("replace", [False, True])
def test_a_moved_folder_replaces_no_hidden_file(call: NodeClient, *, replace: bool) -> None:
    put_files(call, "/mine/a", "/box/a")
    key = call.here.key(("/box/a", "c-------"), ("/**", "crudl---"))
    if not replace:
        assert call.status("DELETE", "/files/box?recursive=true", token=key) == 200
    wish = {"to": "/box", "replace": replace}
    assert call.status("PATCH", "/files/mine", json=wish, token=key) == 409
    assert (call.read("/box/a"), call.read("/mine/a")) == (b"/box/a", b"/mine/a")


def test_a_key_that_may_replace_nothing_causes_no_snapshot(call: NodeClient) -> None:
    put_files(call, "/mine/a", "/secret")
    call("PUT", "/system/lifecycle", json={"snapshot_before_delete": True})
    key = call.here.key(("/mine/**", "crudl---"))
    wish = {"paths": ["/mine/a"], "destination": "/secret", "exact": True, "replace": True}
    with assert_no_commits(call):
        assert call.status("POST", "/files/copy", json=wish, token=key) == 404


# Replies that report a conflict
def write_twice(call: NodeClient, path: str) -> dict[str, str]:
    """Write a file twice, and return the header that names the first version as the base."""
    outdated = put(call, path, b"first").headers["etag"]
    put(call, path, b"second")
    return {"X-AeorSync-Base": outdated}


def test_deletion_with_an_outdated_base_reports_the_conflict(call: NodeClient) -> None:
    reply = call("DELETE", "/files/a", headers=write_twice(call, "/a"))
    assert reply.json() == {"deleted": True, "path": "a", "conflict": True, "remains": True}
    assert call.read("/a") == b"second"


def test_deletion_with_the_current_base_reports_no_conflict(call: NodeClient) -> None:
    base = {"X-AeorSync-Base": put(call, "/a").headers["etag"]}
    assert call("DELETE", "/files/a", headers=base).json() == {"deleted": True, "path": "a"}


def test_deletion_of_one_side_of_a_conflict_reports_that_the_file_remains(
    call: NodeClient,
) -> None:
    own = call("PUT", "/files/a", content=b"third", headers=write_twice(call, "/a"))
    reply = call("DELETE", "/files/a", headers={"X-AeorSync-Base": own.headers["etag"]}).json()
    assert call.read("/a") == b"second"
    has_conflict = "x-aeorsync-conflict" in call("GET", "/files/a").headers
    assert (reply["remains"], reply.get("conflict", False)) == (True, has_conflict)


def test_move_reports_the_conflict_that_it_takes_along(call: NodeClient) -> None:
    call("PUT", "/files/a", content=b"third", headers=write_twice(call, "/a"))
    assert call.json("PATCH", "/files/a", json={"to": "/b"})["conflict"] is True


def test_move_onto_a_conflict_lists_the_versions_that_it_discards(call: NodeClient) -> None:
    call("PUT", "/files/a", content=b"third", headers=write_twice(call, "/a"))
    put(call, "/new")
    reply = call.json("PATCH", "/files/new", json={"to": "/a", "replace": True})
    assert len(b"second") in [version["size"] for version in reply["kept"]]


def test_copy_onto_a_conflict_lists_the_versions_that_it_discards(call: NodeClient) -> None:
    call("PUT", "/files/a", content=b"third", headers=write_twice(call, "/a"))
    put(call, "/new")
    request = {"paths": ["/new"], "destination": "/a", "exact": True, "replace": True}
    reply = call.json("POST", "/files/copy", json=request)
    assert len(b"second") in [version["size"] for version in reply["kept"]]
