"""Keys that have rules: create, update, delete, move, fetch and patch, each by its own flag."""

import io
import zipfile

import pytest
from httpx import Response

from tests.support.api.limited_keys import key
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import files, put_many

OLD = b'{"a":1}'


@pytest.fixture
def call(call: NodeClient) -> NodeClient:
    put_many(call.repository, ["/d/old", "/d/sub/x", "/secret"], OLD)
    return call


def move(call: NodeClient, token: str, path: str, to: str) -> int:
    return call.status("PATCH", f"/files{path}", json={"to": to}, token=token)


def mkdir(call: NodeClient, token: str | None, path: str) -> Response:
    return call("POST", "/files/mkdir", json={"path": path}, token=token)


@pytest.mark.parametrize("size", [1, 3_000_000])
def test_create_only_key_cannot_overwrite(call: NodeClient, size: int) -> None:
    mine, data = key(call, ("/d/**", "c-------")), b"2" * size
    for path, status in (("new", 201), ("new", 404), ("old", 404)):
        assert call.status("PUT", f"/files/d/{path}", content=data, token=mine) == status
    assert call.status("PUT", "/links/d/old", json={"target": "x"}, token=mine) == 404
    assert call.read("/d/new", token=mine) is None
    assert (call.read("/d/new"), call.read("/d/old")) == (data, OLD)


def test_update_only_key_cannot_create(call: NodeClient) -> None:
    mine = key(call, ("/d/**", "--u-----"))
    assert call.status("PUT", "/files/d/old", content=b"2", token=mine) == 201
    assert call.status("PUT", "/files/d/new", content=b"2", token=mine) == 404
    assert call.status("DELETE", "/files/d/old", token=mine) == 404
    assert move(call, mine, "/d/old", "/d/new") == 404
    assert (call.read("/d/old"), call.read("/d/new")) == (b"2", None)


def test_moving_a_file_does_not_grant_read_access(call: NodeClient) -> None:
    mine = key(call, ("/d/**", "--ud----"), ("/mine/**", "crudl---"))
    for source in ("/d/old", "/d/sub/x"):
        assert (move(call, mine, source, "/mine/got"), call.read("/mine/got")) == (404, None)
    dark = key(call, ("/d/**", "--u-----"), ("/drop/**", "c-------"))
    assert move(call, dark, "/d/old", "/drop/old") == 200


def test_move_needs_permission_on_source_and_destination(call: NodeClient) -> None:
    for source, target, status in (
        ("cr-dl---", "crudl---", 404),
        ("-ru-l---", "-rudl---", 404),
        ("-ru-l---", "cr------", 200),
    ):
        mine = key(call, ("/d/**", source), ("/to/**", target))
        assert move(call, mine, "/d/old", "/to/old") == status, (source, target)


def test_error_does_not_name_a_hidden_file_that_blocks_a_write(call: NodeClient) -> None:
    mine = key(call, ("/secret/**", "crudl---"))
    reply = call("PUT", "/files/secret/x", content=b"1", token=mine)
    assert (reply.status_code, reply.json()["error"]) == (404, "not found: /secret/x")
    assert (mkdir(call, mine, "/secret/x/y").status_code, call.read("/secret")) == (404, OLD)


def test_key_may_create_and_list_only_the_parents_of_its_writable_paths(
    call: NodeClient,
) -> None:
    mine = key(call, ("/far/away/**", "crudl---"), ("/d/sub/**", "crudl---"))
    assert call.status("PUT", "/files/far/away/x", content=b"1", token=mine) == 201
    assert call.read("/far/away/x", token=mine) == b"1"
    for path in ("/d", "/d/sub"):
        reply = mkdir(call, mine, path)
        assert (reply.status_code, reply.json()["created"]) == (201, False)
    mkdir(call, None, "/e")
    assert [mkdir(call, mine, path).status_code for path in ("/e", "/far/other")] == [404, 404]


def test_folder_move_leaves_hidden_files_behind(call: NodeClient) -> None:
    mine = key(call, ("/d/sub/x", "--------"), ("/{d,e}{,/**}", "crudl---"))
    assert move(call, mine, "/d", "/e") == 200
    assert list(files(call.repository)) == ["/d/sub/x", "/e/old", "/secret"]
    assert (call.read("/e/old"), call.read("/d", token=mine)) == (OLD, None)


def test_copy_includes_only_readable_files(call: NodeClient) -> None:
    mine = key(call, ("/d/sub/x", "--------"), ("/d{,/**}", "-r--l---"), ("/to/**", "crudl---"))
    body = {"paths": ["/d", "/secret"], "destination": "/to"}
    reply = call("POST", "/files/copy", json=body, token=mine).json()
    assert reply["copied"] == ["/to/d", "/to/d/old", "/to/d/sub"]
    assert (reply["errors"], call.read("/to/d/sub/x")) == (["/secret: not found"], None)


# Paths in bodies


def test_zip_archive_includes_only_readable_files(call: NodeClient) -> None:
    put_many(call.repository, ["/desk/a", "/other/a"])
    hidden, shown = ("/d/sub{,/**}", "--------"), ("/d/**", "-r--l---")
    mine = call.here.key(hidden, shown, ("/desk/**", "cru-----"), ("/drop/**", "c-------"))
    reply = call("POST", "/files/download", json={"paths": ["/"]}, token=mine)
    archive = zipfile.ZipFile(io.BytesIO(reply.content))
    assert sorted(archive.namelist()) == ["d/", "d/old", "desk/", "desk/a"]


def test_merge_patch_of_an_existing_file_needs_read_and_update_permission(
    call: NodeClient,
) -> None:
    def merge(path: str) -> Response:
        fields = {"content-type": "application/merge-patch+json"}
        return call("PATCH", f"/files{path}", content=b'{"b":2}', headers=fields, token=mine)

    for flags, old, new in (
        ("c-u-----", 404, 201),
        ("-r--l---", 404, 404),
        ("c-------", 404, 201),
        ("cru-----", 200, 201),
    ):
        mine = call.here.key(("/d/**", flags))
        assert call.read("/d/old") == OLD
        reply = merge("/d/old")
        assert (reply.status_code, merge(f"/d/{flags}").status_code) == (old, new), flags
        assert old == 200 or "hash" not in reply.text
    assert call.json("GET", "/files/d/c-------") == {"b": 2}
    assert merge("/secret").text.replace("/secret", "/none") == merge("/none").text
    assert call.read("/secret") == OLD
