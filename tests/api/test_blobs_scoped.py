"""Callers restricted by rules can use only chunks that they may read or have uploaded."""

import asyncio
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.storage.chunk_access import DAY_MS, LISTED_ACCESS_MS
from aeorsync.wire.sync import IDS_TYPE
from tests.api.blob_calls import (
    check,
    commit,
    commit_files,
    commit_framed,
    fetch_chunks_framed,
    fetch_chunks_json,
    file_entry,
    hex_ids,
    upload,
)
from tests.support.api.nodes import NodeClient, run_node_with_client
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put, put_many
from tests.support.timing.clock import FakeClock

READER = ("/open/**", "-r--l---")
WRITER = ("/open/**", "crudl---")


@pytest.fixture
def call(call: NodeClient) -> NodeClient:
    put(call.repository, "/open/a", b"one")
    put(call.repository, "/hidden/b", b"hidden")
    return call


def readable(call: NodeClient, token: str, *chunks: bytes) -> list[bytes]:
    """Return the chunks that the token can download. JSON and frames must agree."""
    sent = fetch_chunks_json(call, hex_ids(*chunks), token=token)
    framed_chunks, missing = fetch_chunks_framed(
        call, [chunk_id(data) for data in chunks], token=token
    )
    assert sorted(data for _, data in sent) == sorted(data for _, data in framed_chunks)
    assert {name for name, _ in framed_chunks} | set(missing) == {chunk_id(c) for c in chunks}
    return [data for _, data in sent]


def test_a_key_gets_the_chunks_of_what_it_may_read_now_and_no_others(call: NodeClient) -> None:
    for path in ("/open/both", "/hidden/both"):
        put(call.repository, path, b"both")
    token = call.here.key(READER)
    asked = (b"one", b"hidden", b"both", b"loser", b"winner")
    assert readable(call, token, *asked) == [b"one", b"both"]
    assert readable(call, call.here.key(("**", "--------")), *asked) == []
    for data in (b"loser", b"winner"):
        put(call.repository, "/open/later", data, base=())
    assert readable(call, token, *asked) == [b"one", b"both", b"loser", b"winner"]
    call("PATCH", "/files/open/a", json={"to": "/hidden/a"})
    call("DELETE", "/files/open/both")
    assert readable(call, token, *asked) == [b"loser", b"winner"]


def test_restricted_key_can_diff_and_fetch_a_file_with_many_chunks(call: NodeClient) -> None:
    parts = [b"%06d" % number * 500 for number in range(300)]
    upload(call, *parts)
    commit_files(call, file_entry("/open/a", *parts))
    assert readable(call, call.here.key(("/open/a", "-r------")), *parts[:5]) == parts[:5]
    token = call.here.key(READER)
    diff = call.json("POST", "/sync/diff", json={}, token=token)
    assert diff["chunk_hashes_needed"] == sorted(hex_ids(*parts))
    found = dict(fetch_chunks_json(call, diff["chunk_hashes_needed"], token=token))
    assert [found[name] for name in diff["changes"]["files_added"][0]["chunk_hashes"]] == parts


def test_chunks_listed_in_a_diff_can_be_fetched_after_the_file_is_replaced(
    call: NodeClient,
) -> None:
    token = call.here.key(READER)
    call("POST", "/sync/diff", json={}, token=token)
    put(call.repository, "/open/a", b"two")
    assert readable(call, token, b"one", b"two", b"hidden") == [b"one", b"two"]
    assert readable(call, call.here.key(("/open/**", "-r------")), b"one", b"two") == [b"two"]
    call.here.wait(LISTED_ACCESS_MS)
    assert readable(call, token, b"one", b"two") == [b"two"]


def test_blobs_are_read_by_the_same_rules(call: NodeClient) -> None:
    token = call.here.key(READER)
    assert call("GET", f"/blobs/{hex_ids(b'one')[0]}", token=token).content == b"one"
    [item] = call.json("GET", "/files/hidden")["items"]
    for name in (*hex_ids(b"hidden", b"unknown"), item["hash"]):
        reply = call("GET", f"/blobs/{name}", token=token)
        told = {"error": f"there is no chunk or file with hash {name}", "code": "NOT_FOUND"}
        assert (reply.status_code, reply.json()) == (404, told)


# Uploading
def test_key_commits_readable_previously_uploaded_or_attached_chunks(call: NodeClient) -> None:
    token = call.here.key(WRITER)
    upload(call, b"two", token=token)
    asked = (b"one", b"two", b"three")
    assert check(call, *asked, token=token) == (hex_ids(b"one", b"two"), hex_ids(b"three"))
    moved = file_entry("/open/b", b"one", b"two")
    [told] = commit_files(call, moved, deletes=[{"path": "/open/a"}], token=token)
    assert call.read("/open/b", token=token) == b"onetwo"
    assert commit_files(call, {**moved, "base": told["etag"]}, token=token) == [told]
    with patch.dict(call.client.headers, {"authorization": f"Bearer {token}"}):
        assert (
            commit_framed(call, [file_entry("/open/c", b"three")], [b"three"]).status_code == 200
        )


def test_chunk_uploads_of_a_key_are_remembered_across_a_restart_for_a_day(
    loop: asyncio.Runner, tmp_path: Path
) -> None:
    wall = FakeClock()
    with run_node_with_client(loop, tmp_path, wall=wall) as call:
        token = call.here.key(WRITER)
        upload(call, b"one", token=token)
    with run_node_with_client(loop, tmp_path, wall=wall) as call:
        assert check(call, b"one", token=token) == (hex_ids(b"one"), [])
        wall.now += DAY_MS
        assert check(call, b"one", token=token) == ([], hex_ids(b"one"))


def test_knowing_a_hash_gives_no_access_to_the_chunk(call: NodeClient) -> None:
    token = call.here.key(WRITER)
    for data in (b"hidden", b"unknown"):
        [name] = hex_ids(data)
        assert call.status("PUT", f"/blobs/chunks/{name}", content=b"wrong!", token=token) == 400
        assert check(call, data, token=token) == ([], [name])
        ids = {"Content-Type": IDS_TYPE}
        raw = call("POST", "/blobs/check", content=chunk_id(data), headers=ids, token=token)
        assert raw.content == chunk_id(data)
        reply = commit(call, file_entry("/open/b", data), token=token)
        told = reply.json()
        assert (reply.status_code, told["path"], told["missing"]) == (400, "/open/b", [name])
        text = (
            "/open/b: 1 of its chunks are missing on this node; upload them first;"
            " nothing was changed"
        )
        assert told["error"] == text
    assert call.read("/open/b") is None


def test_uploader_may_commit_a_chunk_and_learns_nothing_of_other_uploaders(
    call: NodeClient,
) -> None:
    token, other = call.here.key(WRITER), call.here.key(WRITER)
    for status in (201, 200):
        url = f"/blobs/chunks/{hex_ids(b'hidden')[0]}"
        assert call.status("PUT", url, content=b"hidden", token=token) == status
    assert check(call, b"hidden", token=other)[0] == []
    assert commit(call, file_entry("/open/b", b"hidden"), token=other).status_code == 400
    assert upload(call, b"hidden", b"new", b"new", token=other) == {"created": 2, "exists": 1}
    assert upload(call, b"hidden", b"new", token=other) == {"created": 0, "exists": 2}
    assert upload(call, b"new", token=token) == {"created": 1, "exists": 0}
    commit_files(call, file_entry("/open/b", b"hidden"), token=token)


@pytest.mark.parametrize(
    ("flags", "kind", "path", "status"),
    [
        ("c------", "files", "/open/new", 200),
        ("c------", "files", "/open/old", 404),
        ("--u----", "files", "/open/new", 404),
        ("--u----", "files", "/open/old", 200),
        ("-r--l--", "files", "/open/old", 404),
        ("crudl--", "files", "/hidden/new", 404),
        ("cru-l--", "deletes", "/open/old", 404),
        ("---d---", "deletes", "/open/old", 200),
        ("crudl--", "deletes", "/hidden/b", 404),
        ("crudl--", "deletes", "/hidden/not", 404),
        ("c------", "links", "/open/new", 200),
        ("-r--l--", "links", "/open/new", 404),
        ("c------", "folders", "/open/new", 200),
        ("-ru-l--", "folders", "/open/new", 404),
        ("crudl--", "folders", "/hidden", 404),
        ("crudl--", "folders", "/unknown", 404),
    ],
)
def test_commit_enforces_key_rules_without_revealing_hidden_paths(
    common: NodeClient, flags: str, kind: str, path: str, status: int
) -> None:
    top = f"/{seeded_uuid().hex}"
    put_many(common.repository, [f"{top}/open/old", f"{top}/hidden/b"])
    token, path = common.here.key((f"{top}/open/**", flags + "-")), top + path
    change = {"path": path, **({"target": "x"} if kind == "links" else {})}
    before = common.repository.head
    reply = common("POST", "/blobs/commit", json={"files": [], kind: [change]}, token=token)
    assert reply.status_code == status, reply.text
    if status == 404:
        text = f"not found: {path}"
        if "r" in flags and "/open/" in path:
            text = f"you can open {path}, but have no permission for this change. Ask its owner"
        assert reply.json() == {"error": text, "code": "NOT_FOUND", "path": path}
        assert common.repository.head == before


def test_deleting_a_folder_preserves_files_hidden_from_the_caller(call: NodeClient) -> None:
    put_many(call.repository, ["/open/f/secret/x", "/open/f/a"])
    token = call.here.key(("/open/f/secret{,/**}", "--------"), WRITER)
    reply = commit(call, deletes=[{"path": "/open/f"}], token=token)
    assert (reply.status_code, reply.json()["path"]) == (400, "/open/f")
    commit_files(call, deletes=[{"path": "/open/f/a"}, {"path": "/open/f"}], token=token)
    assert call.read("/open/f/secret/x") == b"x"


def test_root_cannot_read_system_chunks_by_committing_them_as_a_file(call: NodeClient) -> None:
    call.here.make_key(label="a secret label")
    repository = call.repository
    hidden = sorted(call.run(call.here.node.files.chunk_access.system_only_chunks()))
    assert hidden
    asked = {"hashes": [name.hex() for name in hidden]}
    assert call("POST", "/blobs/check", json=asked).json()["have"] == []
    request = {"files": [{"path": "/a", "chunks": asked["hashes"][:1]}]}
    assert call("POST", "/blobs/commit", json=request).status_code == 400
    data = bytes(repository.plain_chunk(hidden[0]))
    upload(call, data)
    assert call("POST", "/blobs/commit", json=request).status_code == 200
