"""Writing, deleting, moving and copying, as WebDAV clients do."""

import hashlib

import pytest

from aeorsync.core.versions import Kind
from tests.api.api_requests import listed_paths, put, put_files, put_symlink
from tests.api.conflict_requests import conflict_paths
from tests.support.api.dav import LOCK_BODY, Dav, create_as_other_node, properties_by_path
from tests.support.api.nodes import NodeClient


def test_put_creates_or_replaces_a_file_without_a_prior_read(call: NodeClient, dav: Dav) -> None:
    assert dav("PUT", "/a", b"1", agent="Ada").status_code == 201
    reply = dav("PUT", "/a", b"2", agent="Bob")
    assert (reply.status_code, call.read("/a"), conflict_paths(call)) == (204, b"2", [])
    assert reply.headers["etag"] == dav("GET", "/a").headers["etag"]


def test_missing_parent_folder_returns_409(call: NodeClient, dav: Dav) -> None:
    assert dav("PUT", "/d/a", b"1").status_code == 409
    assert dav("MKCOL", "/d/e").status_code == 409
    dav("PUT", "/a", b"1")
    assert dav("MOVE", "/a", destination="/d/a").status_code == 409
    assert dav("PUT", "/a/b", b"1").status_code == 409
    assert call.read("/a") == b"1"


def test_a_folder_is_made_once_and_no_file_takes_its_place(dav: Dav) -> None:
    assert dav("MKCOL", "/d/").status_code == 201
    assert dav("MKCOL", "/d/").status_code == 405
    assert dav("PUT", "/d", b"x").status_code == 405
    assert dav("MKCOL", "/e", "what is this?").status_code == 415


def test_failed_precondition_changes_nothing(call: NodeClient, dav: Dav) -> None:
    old = dav("PUT", "/a", b"1").headers["etag"]
    dav("PUT", "/a", b"2")
    assert dav("PUT", "/a", b"3", if_match=old).status_code == 412
    assert dav("PUT", "/a", b"3", if_none_match="*").status_code == 412
    assert dav("PUT", "/b", b"3", if_match="*").status_code == 412
    assert dav("DELETE", "/a", if_match=old).status_code == 412
    assert dav("PUT", "/a", b"3", if_=f"([{old}])").status_code == 204  # no such header
    assert dav("PUT", "/a", b"4", holds=f"[{old}]").status_code == 412
    assert (call.read("/a"), call.read("/b")) == (b"3", None)


def test_malformed_if_none_match_is_ignored(dav: Dav) -> None:
    """Joplin sends this header with every request."""
    for method, path in (("PUT", "/a"), ("MKCOL", "/d"), ("PROPFIND", "/a"), ("GET", "/a")):
        assert dav(method, path, if_none_match="JoplinIgnore-123").status_code < 300


def test_owncloud_mtime_and_checksum_headers_are_honored(call: NodeClient, dav: Dav) -> None:
    right = f"SHA1:{hashlib.sha1(b'1', usedforsecurity=False).hexdigest()}"
    reply = dav("PUT", "/a", b"1", x_oc_mtime="1700000000", oc_checksum=right)
    assert reply.headers["x-oc-mtime"] == "accepted"
    assert dav("GET", "/a").headers["last-modified"] == "Tue, 14 Nov 2023 22:13:20 GMT"
    assert dav("PUT", "/a", b"2", oc_checksum=right).status_code == 400
    assert call.read("/a") == b"1"


def test_body_shorter_than_finder_announced_is_rejected(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    request = call.client.build_request(
        "PUT", "/dav/a", content=b"12", headers={"x-expected-entity-length": "3"}
    )
    del request.headers["content-length"]
    assert call.run(call.client.send(request)).status_code == 400
    assert call.read("/a") == b"1"


def test_concurrent_write_by_another_client_is_kept_as_a_conflict(
    call: NodeClient, dav: Dav
) -> None:
    dav("PUT", "/a", b"base", agent="Ada")
    dav("GET", "/a", agent="Bob")
    dav("PUT", "/a", b"Ada's", agent="Ada")
    dav("PROPFIND", "/a", agent="Bob")
    assert dav("PUT", "/a", b"Bob's", agent="Bob").status_code == 204
    assert conflict_paths(call) == ["/a"]
    assert dav("PUT", "/a", b"Bob's next", agent="Bob").status_code == 204
    conflict = call.json("GET", "/sync/conflicts/a")
    assert (call.read("/a"), conflict_paths(call)) == (b"Bob's next", ["/a"])
    assert {conflict["winner"]["size"], conflict["loser"]["size"]} == {10, 5}


def test_truncating_a_file_keeps_its_previous_version(call: NodeClient, dav: Dav) -> None:
    """Explorer and Finder truncate first, and the network may fail before they send the text."""
    dav("PUT", "/a", b"text")
    dav("PUT", "/a", b"")
    assert [one["size"] for one in call.json("GET", "/versions/history/a")["kept"]] == [4]


def test_a_file_moved_over_an_unseen_edit_leaves_a_conflict(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/doc", b"base", agent="KeePass")
    put(call, "/doc", b"Ada's")
    dav("PUT", "/doc.tmp", b"KeePass'", agent="KeePass")
    assert dav("MOVE", "/doc.tmp", destination="/doc", agent="KeePass").status_code == 204
    assert (call.read("/doc"), conflict_paths(call)) == (b"KeePass'", ["/doc"])
    assert call.read("/doc.tmp") is None


def test_a_move_replaces_in_one_commit(call: NodeClient, dav: Dav) -> None:
    for path in ("/d", "/d/e", "/x", "/x/y"):
        dav("MKCOL", path)
    dav("PUT", "/d/e/a", b"1")
    dav("PUT", "/x/y/b", b"2")
    seq = call.repository.head.seq
    assert dav("MOVE", "/d/", destination="/x", overwrite="F").status_code == 412
    assert call.repository.head.seq == seq
    assert dav("MOVE", "/d/", destination="/x/").status_code == 204
    assert list(properties_by_path(dav("PROPFIND", "/"))) == [
        "/dav/",
        "/dav/x/",
        "/dav/x/e/",
        "/dav/x/e/a",
    ]


def test_a_copy_takes_a_folder_with_or_without_its_contents(call: NodeClient, dav: Dav) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/a", b"1")
    assert dav("COPY", "/d", destination="/e").status_code == 201
    assert dav("COPY", "/d", destination="/f", depth=0).status_code == 201
    assert (call.read("/e/a"), call.read("/f/a")) == (b"1", None)
    assert dav("COPY", "/d/a", destination="/e").status_code == 204
    assert call.read("/e") == b"1"


@pytest.mark.parametrize("method", ["MOVE", "COPY"])
def test_invalid_destination_is_rejected(call: NodeClient, dav: Dav, method: str) -> None:
    dav("MKCOL", "/d")
    dav("PUT", "/d/a", b"1")
    for path, to in (("/d", "/d"), ("/d", "/d/x"), ("/d/a", "/d"), ("/", "/x"), ("/d", "/")):
        assert dav(method, path, destination=to).status_code == 403
    assert call.status(method, "/dav/d") == 400
    assert call.status(method, "/dav/d", headers={"destination": "http://x/y"}) == 400
    assert call.read("/d/a") == b"1"


@pytest.mark.parametrize(
    ("name", "text"),
    [("host", "Files.Example"), ("host", "files.example:8443"), ("x-forwarded-for", "192.0.2.5")],
)
def test_move_behind_a_proxy_ignores_the_destination_scheme(
    call: NodeClient, dav: Dav, name: str, text: str
) -> None:
    dav("PUT", "/a b", b"1")
    headers = {"destination": "https://files.example:8443/dav/c%20d", name: text}
    assert call.status("MOVE", "/dav/a%20b", headers=headers) == 201
    assert call.read("/c d") == b"1"


@pytest.mark.parametrize("method", ["MOVE", "COPY"])
@pytest.mark.parametrize(("host", "status"), [("other", 502), ("node:81", 502), ("node:x", 400)])
def test_a_destination_on_another_host_is_refused(
    call: NodeClient, dav: Dav, method: str, host: str, status: int
) -> None:
    dav("PUT", "/a", b"1")
    headers = {"destination": f"http://{host}/dav/b", "host": "node:80"}
    assert (call.status(method, "/dav/a", headers=headers), listed_paths(call)) == (status, ["/a"])


@pytest.mark.parametrize("method", ["DELETE", "MOVE"])
def test_a_limited_depth_neither_deletes_nor_moves_what_is_in_a_folder(
    call: NodeClient, dav: Dav, method: str
) -> None:
    put_files(call, "/d/a")
    for depth in (0, 1):
        assert dav(method, "/d", depth=depth, destination="/e").status_code == 400
    assert dav(method, "/d/a", depth=0, destination="/a").is_success
    assert dav(method, "/d", depth=0, destination="/e").is_success


def test_deleting_or_moving_a_symlink_leaves_its_target(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    put_symlink(call, "/l", "a")
    assert dav("MOVE", "/l", destination="/m").status_code == 201
    assert dav("GET", "/m").content == b"1"
    assert dav("DELETE", "/m").status_code == 204
    assert call.read("/a") == b"1"


def test_a_symlink_is_deleted_by_the_etag_that_it_shows(call: NodeClient, dav: Dav) -> None:
    old = dav("PUT", "/a", b"1").headers["etag"]
    put_symlink(call, "/l", "a")
    new = dav("PUT", "/a", b"2").headers["etag"]
    assert [dav("DELETE", "/l", if_match=tag).status_code for tag in (old, new)] == [412, 204]
    assert (call.read("/a"), call.status("GET", "/links/l")) == (b"2", 404)


def test_put_and_lock_on_a_symlink_apply_to_its_target(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    put_symlink(call, "/l", "a")
    token = dav("LOCK", "/l", LOCK_BODY).headers["lock-token"]
    assert dav("PUT", "/a", b"2").status_code == 423
    assert dav("PUT", "/l", b"2", holds=token).status_code == 204
    assert dav("UNLOCK", "/l", lock_token=token).status_code == 204
    assert (call.read("/a"), conflict_paths(call)) == (b"2", [])
    assert call.json("GET", "/links/l")["target"] == "a"


@pytest.mark.parametrize(
    ("field", "text"), [("if_match", "{}"), ("holds", "[{}]"), ("if_match", "*")]
)
def test_matching_etag_counts_as_a_read_but_a_wildcard_does_not(
    call: NodeClient, dav: Dav, field: str, text: str
) -> None:
    dav("PUT", "/a", b"1")
    put(call, "/a", b"Ada's")
    named = text.format(dav("HEAD", "/a").headers["etag"])
    assert dav("PUT", "/a", b"2", **{field: named}).status_code == 204
    assert conflict_paths(call) == (["/a"] if text == "*" else [])


def test_invalid_file_name_is_forbidden(dav: Dav) -> None:
    assert dav("PUT", "/" + "x" * 256, b"1").status_code == 403
    assert dav("MKCOL", "/a%01b").status_code == 403


def test_restricted_key_gets_403_on_readable_paths_and_404_on_hidden_ones(
    call: NodeClient, dav: Dav
) -> None:
    put(call, "/read/a", b"1")
    put(call, "/secret/a", b"1")
    key = call.here.key(("/read/**", "-r--l---"))
    for method in ("PUT", "MKCOL", "LOCK", "DELETE", "PROPPATCH"):
        body = {"LOCK": LOCK_BODY, "PROPPATCH": '<propertyupdate xmlns="DAV:"/>'}.get(method, "")
        name = "new" if method == "MKCOL" else "a"
        assert dav(method, f"/read/{name}", body, token=key).status_code == 403
        assert dav(method, f"/secret/{name}", body, token=key).status_code == 404
    assert call.read("/read/a") == call.read("/secret/a") == b"1"


@pytest.mark.parametrize("method", ["MOVE", "COPY"])
def test_move_and_copy_honor_if_match(call: NodeClient, dav: Dav, method: str) -> None:
    old = dav("PUT", "/a", b"1").headers["etag"]
    new = dav("PUT", "/a", b"2").headers["etag"]
    assert dav(method, "/a", destination="/b", if_match=old).status_code == 412
    assert listed_paths(call) == ["/a"]
    assert dav(method, "/a", destination="/b", if_match=new).status_code == 201


@pytest.mark.parametrize("may", ["c-------", "c-ud----"])
def test_no_condition_confirms_a_guess_at_a_hidden_file(
    call: NodeClient, dav: Dav, may: str
) -> None:
    put_files(call, "/box/other")
    wrong, right = (dav("PUT", "/box/vote", text).headers["etag"] for text in (b"no", b"yes"))
    key = call.here.key(("/box/**", may))
    for method in ("PUT", "DELETE", "MOVE", "COPY"):
        for field in ("if_match", "if_none_match"):
            one, other = (
                dav(method, "/box/vote", token=key, destination="/box/to", **{field: tag}).text
                for tag in (wrong, right)
            )
            assert one == other, (method, field)


def test_a_copy_over_a_file_is_no_conflict_with_the_next_save(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/doc.bak", b"1")
    dav("PUT", "/doc", b"2")
    assert dav("COPY", "/doc.bak", destination="/doc").status_code == 204
    dav("PUT", "/doc", b"3")
    assert conflict_paths(call) == []
    dav("COPY", "/doc.bak", destination="/doc")
    put(call, "/doc", b"Ada's")
    dav("PUT", "/doc", b"4")
    assert conflict_paths(call) == ["/doc"]


def test_editing_the_copy_of_a_symlink_leaves_the_original(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/a", b"1")
    put_symlink(call, "/l", "a")
    assert dav("COPY", "/l", destination="/copy").status_code == 201
    dav("PUT", "/copy", b"2")
    assert (call.read("/a"), call.read("/copy")) == (b"1", b"2")


@pytest.mark.parametrize("method", ["MOVE", "COPY"])
def test_symlink_cannot_replace_its_own_target(call: NodeClient, dav: Dav, method: str) -> None:
    put_files(call, "/d/a")
    put_symlink(call, "/l", "/d/a")
    for to in ("/d/a", "/d"):
        assert dav(method, "/l", destination=to).status_code == 403
    assert call.read("/d/a") == b"/d/a"


def test_an_unseen_edit_outlasts_the_deletion_of_its_folder(call: NodeClient, dav: Dav) -> None:
    dav("PUT", "/doc", b"base")
    put(call, "/doc", b"Ada's")
    dav("MKCOL", "/doc.sb")
    dav("PUT", "/doc.sb/read", b"1")
    put(call, "/doc.sb/unread")
    dav("MOVE", "/doc", destination="/doc.sb/old")
    assert dav("DELETE", "/doc.sb").status_code == 403
    assert (call.read("/doc.sb/old"), call.read("/doc.sb/read")) == (b"Ada's", b"1")
    assert dav("DELETE", "/doc.sb").status_code == 204
    assert listed_paths(call) == []


def test_a_deleted_folder_leaves_the_file_of_its_name(call: NodeClient, dav: Dav) -> None:
    """If a file and a folder share a name, clients see only the folder."""
    put_files(call, "/x/a")
    create_as_other_node(call, "/x", Kind.FILE)
    assert dav("DELETE", "/x/").status_code == 204
    assert (call.read("/x/a"), call.read("/x")) == (None, b"file")


def test_a_move_keeps_what_it_replaces_in_a_snapshot_if_wanted(call: NodeClient, dav: Dav) -> None:
    put_files(call, "/a", "/b")
    call("PUT", "/system/lifecycle", json={"snapshot_before_delete": True})
    dav("MOVE", "/a", destination="/b")
    [kept] = call.json("GET", "/versions/snapshots")["items"]
    assert call.read(f"/b?snapshot={kept['name']}") == b"/b"


@pytest.mark.parametrize("trash", ["/.Trash-1000", "/d/.Trashes", "/$RECYCLE.BIN"])
def test_a_desktop_trash_takes_no_files_and_can_be_emptied(
    call: NodeClient, dav: Dav, trash: str
) -> None:
    put(call, "/d/pay", b"salaries")
    assert dav("MKCOL", trash).status_code == 403
    put(call, f"{trash}/old", b"of an older client")
    assert dav("PUT", f"{trash}/pay", b"salaries").status_code == 403
    assert dav("LOCK", f"{trash}/pay", LOCK_BODY).status_code == 403
    for method in ("MOVE", "COPY"):
        assert dav(method, "/d/pay", destination=f"{trash}/pay").status_code == 403
    assert (call.read("/d/pay"), call.status("GET", f"/files{trash}/pay")) == (b"salaries", 404)
    assert dav("MOVE", f"{trash}/old", destination="/d/old").status_code == 201
    assert dav("DELETE", trash).status_code == 204
