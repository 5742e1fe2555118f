"""`POST /sync/diff` as clients and nodes see it."""

import base64
from contextlib import closing
from typing import Any
from unittest.mock import patch

import msgspec
import pytest

from aeorsync.client.calls.inline import read_inline_chunks
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.globs import exact_path_globs
from aeorsync.core.hashing import chunk_id, content_hash, file_identity, symlink_identity
from aeorsync.core.paths import parse
from aeorsync.core.replication.cursors import Cursor, Phase, format_cursor, format_hex
from aeorsync.core.versions import decode_entry
from aeorsync.errors import UnavailableError
from aeorsync.node.cluster import feed
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.wire import limits
from aeorsync.wire.brief import UnchangedReply, state_digest
from aeorsync.wire.framing import Frame, Kind
from aeorsync.wire.sync import (
    FRAMES_TYPE,
    INLINE_HEADER,
    MAX_INLINE_BYTES,
    MAX_INLINE_FILES,
    NODE_HEADER,
    OMIT_HEADER,
    DiffEnd,
    DiffHeader,
    DiffReply,
    KeyedEntry,
)
from tests.api.blob_calls import commit_framed, file_entry, frames_of, hex_ids
from tests.api.diff_readers import paths_by_change, read_frames
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import memory_repository, pull, put, put_many

KINDS = {
    f"{what}_{how}"
    for what in ("files", "symlinks", "directories")
    for how in ("added", "modified", "deleted")
} - {"directories_modified"}
FRAMES = {"Accept": FRAMES_TYPE}


def diff(call: NodeClient, token: str | None = None, **body: Any) -> dict[str, Any]:
    """Request a diff and return the JSON response."""
    reply = call("POST", "/sync/diff", json=body, token=token)
    assert (reply.status_code, reply.headers["content-type"]) == (200, "application/json")
    assert set(reply.json()["changes"]) == KINDS
    return reply.json()


def framed_diff(
    call: NodeClient, token: str | None = None, **body: Any
) -> tuple[DiffHeader, list[KeyedEntry], DiffEnd]:
    reply = call("POST", "/sync/diff", json=body, token=token, headers=FRAMES)
    assert reply.headers["content-type"] == FRAMES_TYPE
    return read_frames(reply.content)


def keys(call: NodeClient, token: str | None = None, **body: Any) -> list[bytes]:
    return [key for key, _ in framed_diff(call, token, **body)[1]]


# In JSON
def test_an_empty_request_lists_everything_in_the_shape_of_aeordb(call: NodeClient) -> None:
    put(call.repository, "/b/a.txt", b"hello")
    call("PUT", "/links/l", json={"target": "/b/a.txt"})
    reply, name = diff(call), chunk_id(b"hello")
    assert reply["root_hash"] == call.repository.head.root.hex()
    assert paths_by_change(reply) == {
        "files_added": ["/b/a.txt"],
        "symlinks_added": ["/l"],
        "directories_added": ["/b"],
    }
    [file], [link] = reply["changes"]["files_added"], reply["changes"]["symlinks_added"]
    assert file["hash"] == file_identity("/b/a.txt", "text/plain", name).hex()
    assert (file["size"], file["content_type"]) == (5, "text/plain")
    assert file["chunk_hashes"] == reply["chunk_hashes_needed"] == [name.hex()]
    assert file["content_hash"] == content_hash(b"hello").hex()
    assert (link["target"], link["hash"]) == ("/b/a.txt", symlink_identity("/l", "/b/a.txt").hex())
    # The ETag can be used for a conditional write.
    write = {"content": b"2", "headers": {"If-Match": file["etag"]}}
    assert [call.status("PUT", "/files/b/a.txt", **write) for _ in range(2)] == [201, 412]


def test_diff_from_a_known_root_lists_only_changes(call: NodeClient) -> None:
    put_many(call.repository, ["/kept", "/changed", "/gone", "/turned"])
    call("POST", "/files/mkdir", json={"path": "/old"})
    call("PUT", "/links/l", json={"target": "kept"})
    root = diff(call)["root_hash"]
    with patch.object(type(call.repository), "view", side_effect=AssertionError("a read")):
        same = diff(call, since_root_hash=root)
    assert (same["root_hash"], paths_by_change(same), same["chunk_hashes_needed"]) == (
        root,
        {},
        [],
    )
    for path in ("/changed", "/new", "/passing"):
        put(call.repository, path, path.encode())
    for path in ("/gone", "/passing", "/turned", "/old", "/l"):
        call("DELETE", "/files" + path)
    call("PUT", "/links/turned", json={"target": "kept"})
    call("POST", "/files/mkdir", json={"path": "/d"})
    reply = diff(call, since_root_hash=root)
    assert paths_by_change(reply) == {
        "files_added": ["/new"],
        "files_modified": ["/changed"],
        "files_deleted": ["/gone", "/turned"],
        "symlinks_added": ["/turned"],
        "symlinks_deleted": ["/l"],
        "directories_added": ["/d"],
        "directories_deleted": ["/old"],
    }
    assert reply["changes"]["directories_deleted"] == [{"path": "/old"}]
    assert reply["chunk_hashes_needed"] == sorted(hex_ids(b"/changed", b"/new"))
    assert reply["full"] is False
    assert diff(call, since_root_hash=root.upper()) == reply


def test_large_file_lists_all_chunks_in_order_as_hashes_or_raw_ids(call: NodeClient) -> None:
    parts = [b"%04d" % number * 1000 for number in range(40)]
    commit_framed(call, [file_entry("/big", *parts), file_entry("/small", parts[0])], parts)
    plain, packed = (diff(call, packed=one)["changes"]["files_added"] for one in (False, True))
    assert plain[0]["chunk_hashes"] == hex_ids(*parts)
    for said, raw, listed in zip(plain, packed, call.json("GET", "/files/")["items"], strict=True):
        for name in ("hash", "etag", "mtime", "content_hash"):
            assert said[name] == listed[name]
        assert base64.b64decode(raw.pop("chunk_ids")).hex() == "".join(said["chunk_hashes"])
        assert raw == {**said, "chunk_hashes": []}


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({"since_root_hash": "xyz"}, 400),
        ({"since_root_hash": "abc"}, 400),
        ({"since_root_hash": "ü" * 64}, 400),
        ({"paths": ["/a"] * 101}, 400),
        ({"paths": ["/a/**"] * 100_000}, 400),
        ({"paths": ["/[a"]}, 400),
        ({"paths": ["a/**"]}, 400),
        ({"paths": "/a"}, 422),
    ],
)
def test_malformed_request_is_rejected(common: NodeClient, body: object, status: int) -> None:
    reply = common("POST", "/sync/diff", json=body)
    assert (reply.status_code, set(reply.json())) == (status, {"error", "code"})


@pytest.mark.parametrize("node_id", ["x", "-1", "1" * 40, "٣"])
def test_invalid_node_id_is_rejected(common: NodeClient, node_id: str) -> None:
    peer = common.here.mint(scope=SYNC_SCOPE)
    headers = {NODE_HEADER: node_id.encode()}
    reply = common("POST", "/sync/diff", json={}, token=peer, headers=headers)
    assert reply.status_code == 400


def write_system_file(call: NodeClient) -> None:
    put(call.repository, "/a", b"1")
    path = parse("/.aeordb-system/k", allow_system=True)
    state = operations.FileState(call.repository.store_bytes(b"secret"), "text/plain")
    call.repository.commit(lambda draft: operations.put_file(draft, path, state)).result()


def test_system_namespace_is_sent_to_peers_and_to_root_on_request(call: NodeClient) -> None:
    write_system_file(call)
    for scope, body, sees in (
        (SYNC_SCOPE, {}, True),
        (SYNC_SCOPE, {"paths": ["/a"]}, True),
        (None, {}, False),
        (None, {"include_system": True}, True),
        (None, {"paths": ["/.aeordb-system/**"]}, False),
    ):
        token = call.here.mint(scope=scope)
        assert (b".aeordb-system\0k" in keys(call, token, **body)) is sees, (scope, body)
        answer = diff(call, token, **body)
        assert ("/.aeordb-system/k" in paths_by_change(answer).get("files_added", ())) is sees, (
            scope,
            body,
        )
        assert (chunk_id(b"secret").hex() in answer["chunk_hashes_needed"]) is sees, (scope, body)


def test_aeordb_peer_receives_no_system_config_permission_or_log_paths(
    call: NodeClient,
) -> None:
    write_system_file(call)
    put_many(call.repository, ["/.aeordb-config/cors.json", "/.aeordb-permissions"])
    put(call.repository, "/.aeordb-logs/old/x", b"x")
    as_aeordb = {"current_root_hash": "ab" * 32, "node_id": 2**64 - 1, "virtual_time": 5}
    answer = diff(call, call.here.mint(scope=SYNC_SCOPE), **as_aeordb)
    assert (paths_by_change(answer), answer["chunk_hashes_needed"]) == (
        {"files_added": ["/a"]},
        hex_ids(b"1"),
    )


def test_pages_follow_the_cursor_and_fit_the_chunk_limit_of_a_peer(call: NodeClient) -> None:
    for number in range(5):
        put(call.repository, f"/{number}", b"%d" % number * 1000)
    token = None
    for wanted in (["/0", "/1"], ["/2", "/3"], ["/4"]):
        with patch.object(limits, "MAX_PAGE", 2):
            reply = diff(call, since_root_hash=token)
        token = reply["root_hash"]
        assert (paths_by_change(reply)["files_added"], len(token) > 64) == (wanted, reply["more"])
    assert token == call.repository.head.root.hex()
    with patch("aeorsync.node.api.sync.diff_page.MAX_CHUNKS_JSON_BYTES", 3000):
        reply = diff(call, call.here.mint(scope=SYNC_SCOPE))
        assert (paths_by_change(reply)["files_added"], reply["more"]) == (["/0", "/1"], True)
        assert not diff(call)["more"]


# Invalid cursors
def test_unknown_forged_foreign_or_future_cursor_causes_a_full_listing(
    call: NodeClient,
) -> None:
    put(call.repository, "/a", b"1")
    epoch, seq = call.repository.epoch, call.repository.head.seq
    wrong = (epoch ^ 1, seq), (epoch, seq + 10**6)
    places = [Cursor(*at, phase, b"b") for at in wrong for phase in Phase]
    for since in (
        "",
        "ab",
        "00" * 32,
        "f" * 64,
        "0123" * 100,
        "AB" * 32,
        *map(format_hex, places),
    ):
        answer = diff(call, since_root_hash=since)
        assert (paths_by_change(answer), answer["full"]) == ({"files_added": ["/a"]}, True), since
    for cursor in ("", "garbage", "k" * 10_000, "\u0000", "kwABAMQA", *map(format_cursor, places)):
        assert keys(call, cursor=cursor) == [b"a"], cursor


def test_truncated_feed_is_never_read_with_a_gap(call: NodeClient) -> None:
    repository = call.repository
    put(repository, "/a", b"1")
    root = diff(call)["root_hash"]
    for path in ("/b", "/c"):
        put(repository, path, b"1")
    with patch.object(repository.store, "first_seq", return_value=repository.head.seq + 1):
        answer = diff(call, since_root_hash=root)
    assert (paths_by_change(answer), answer["full"]) == ({"files_added": ["/a", "/b", "/c"]}, True)
    # The feed is truncated while it is being read.
    with patch.object(repository, "changes", return_value=repository.changes(0, 10)[2:]):
        reply = call("POST", "/sync/diff", json={"since_root_hash": root})
    assert (reply.status_code, reply.json()["code"]) == (409, "STALE")


# In frames
def test_frames_identify_the_node_and_carry_the_next_cursor(call: NodeClient) -> None:
    put_many(call.repository, ["/a", "/gone"])
    call("DELETE", "/files/gone")
    peer = call.here.mint(scope=SYNC_SCOPE)
    header, items, end = framed_diff(call, peer, cursor=None)
    assert (header.node_id, header.database) == (7, call.repository.database_id)
    assert header.deltas is True
    assert header.root_hash == end.root_hash == call.repository.head.root.hex()
    assert ([key for key, _ in items], end.more) == ([b"a", b"gone"], False)
    assert decode_entry(items[1][1]).versions[0].deleted
    assert framed_diff(call, peer, cursor=end.cursor)[1:] == ([], end)


def test_caller_with_identical_trees_skips_the_full_listing(call: NodeClient) -> None:
    put_many(call.repository, ["/a", "/gone"])
    call("DELETE", "/files/gone")
    root, graves = call.repository.head.root.hex(), call.repository.head.tombstone_root.hex()
    _, items, end = framed_diff(call, current_root_hash=root, current_graves_hash=graves)
    assert items == []
    assert keys(call, current_root_hash=root, current_graves_hash=root) == [b"a", b"gone"]
    assert keys(call, current_root_hash=root) == [b"a", b"gone"]
    put(call.repository, "/b", b"3")
    assert keys(call, cursor=end.cursor) == [b"b"]


def test_changes_from_the_requesting_node_are_omitted(call: NodeClient) -> None:
    peer = call.here.mint(scope=SYNC_SCOPE)
    cursor = framed_diff(call, peer)[2].cursor
    with closing(memory_repository(5)) as source:
        put(source, "/x", b"1")
        pull(call.repository, source)
    for node_id, wanted in (("5", []), ("6", [b"x"]), ("0", [b"x"])):
        call.client.headers[NODE_HEADER] = node_id
        assert keys(call, peer, cursor=cursor) == wanted, node_id


def test_knowledge_is_sent_only_on_request_to_an_unfiltered_caught_up_peer(
    call: NodeClient,
) -> None:
    put_many(call.repository, ["/a", "/b", "/c"])
    peer = call.here.mint(scope=SYNC_SCOPE)
    known = framed_diff(call, peer, knowledge=True)[2].knowledge
    assert dict(known) == call.repository.known_versions() != {}
    assert framed_diff(call, peer, knowledge=False)[2].knowledge is None
    assert framed_diff(call, peer, knowledge=True, paths=["/a"])[2].knowledge is None
    assert framed_diff(call, knowledge=True)[2].knowledge is None
    with patch("aeorsync.node.cluster.feed.PAGE_ITEMS", 2):
        assert framed_diff(call, peer, knowledge=True)[2].knowledge is None


def test_up_to_date_peer_receives_a_single_end_frame(call: NodeClient) -> None:
    def page(same: str, token: str | None, **body: Any) -> list[Frame]:
        asked = {"cursor": end.cursor, "node_id": 3, "knowledge": True, **body}
        reply = call("POST", f"/sync/diff?same={same}", json=asked, headers=FRAMES, token=token)
        return frames_of(reply)

    put(call.repository, "/a", b"a")
    peer = call.here.mint(scope=SYNC_SCOPE)
    end = framed_diff(call, peer, node_id=3, knowledge=True)[2]
    text = state_digest(end.root_hash, end.knowledge).text
    [word] = page(text, peer)
    same = msgspec.msgpack.decode(word.payload, type=UnchangedReply)
    assert (word.kind, same.node_id, same.same) == (Kind.END, 7, True)
    for other, token in (("", peer), ("0" * 16, peer), (text, None)):
        assert len(page(other, token)) > 1, (other, token)
    for body in ({"cursor": None}, {"knowledge": False}, {"paths": ["/b/**"]}):
        assert len(page(text, peer, **body)) > 1, body
    call.repository.add_knowledge({77 << 32: 5})
    assert len(page(text, peer)) > 1
    end = framed_diff(call, peer, node_id=3, knowledge=True)[2]
    put(call.repository, "/b", b"b")
    assert len(page(state_digest(end.root_hash, end.knowledge).text, peer)) > 2


# Listings without chunk ids
@pytest.mark.parametrize("packed", [False, True])
def test_omitting_chunks_changes_nothing_else_and_reads_no_manifest(
    call: NodeClient, *, packed: bool
) -> None:
    put(call.repository, "/a", b"ours")
    with closing(memory_repository(2)) as other:
        put(other, "/a", b"theirs")
        pull(call.repository, other)
    expected = diff(call, packed=packed)
    (file,) = expected["changes"]["files_added"]
    (loser,) = file["losers"]
    for version in (file, loser):
        assert version.pop("chunk_ids" if packed else "chunk_hashes")
    file["chunk_hashes"] = expected["chunk_hashes_needed"] = []
    headers = {OMIT_HEADER: "unknown, chunks", INLINE_HEADER: file["content_hash"]}
    with patch.object(call.repository, "references", side_effect=AssertionError):
        found = call.json("POST", "/sync/diff", json={"packed": packed}, headers=headers)
    assert found == expected


def test_exact_paths_are_listed_without_scanning_other_entries(call: NodeClient) -> None:
    put_many(call.repository, {f"/d/{number}": b"x" for number in range(1500)})
    wanted = [f"/d/{number}" for number in range(100)]
    (globs,) = exact_path_globs(wanted)
    with patch.object(feed, "MAX_ROWS_PER_PAGE", len(wanted) + 1):
        page = diff(call, paths=globs)
    assert not page["more"]
    assert [one["path"] for one in page["changes"]["files_added"]] == sorted(wanted)


def test_json_diff_leaves_out_the_excluded_paths(call: NodeClient) -> None:
    put_many(call.repository, {"/d/a.txt": b"a", "/d/b.tmp": b"b", "/e.txt": b"e"})
    filters = {"paths": ["/d/**"], "excludes": ["**/*.tmp"]}
    page = diff(call, **filters)
    assert [file["path"] for file in page["changes"]["files_added"]] == ["/d/a.txt"]
    call("DELETE", "/files/d?recursive=true")
    page = diff(call, since_root_hash=page["root_hash"], **filters)
    assert [file["path"] for file in page["changes"]["files_deleted"]] == ["/d/a.txt"]


def test_exact_path_globs_of_any_paths_are_accepted(call: NodeClient) -> None:
    names = ["a,b", "{c}", "*", "[é]-!", "/".join(["é*" * 60] * 6)]
    wanted = [f"/{'x' * 200}/{number}/{name}" for number in range(25) for name in names]
    put_many(call.repository, dict.fromkeys(wanted, b"x"))
    pages = [diff(call, paths=globs)["changes"] for globs in exact_path_globs(wanted)]
    assert {one["path"] for page in pages for one in page["files_added"]} == set(wanted)


# Inline files
def inline_contents(
    call: NodeClient, *wanted: bytes, token: str | None = None, **body: Any
) -> set[bytes]:
    """Ask for some contents inline, and return the chunks that arrive, all of them intact."""
    headers = {INLINE_HEADER: ", ".join(content_hash(one).hex() for one in wanted)}
    reply = call("POST", "/sync/diff", json=body, token=token, headers=headers)
    page = msgspec.json.decode(reply.content, type=DiffReply)
    found = read_inline_chunks(page)
    assert len(found) == len(page.inline or ())
    return set(found.values())


@pytest.mark.parametrize("packed", [False, True])
def test_only_requested_files_on_the_page_are_inline(call: NodeClient, *, packed: bool) -> None:
    put(call.repository, "/earlier", b"earlier")
    since = diff(call)["root_hash"]
    for text in (b"raw", b"compressed" * 500, b"other"):
        put(call.repository, f"/{text[:5].decode()}", text)
    wanted = b"raw", b"compressed" * 500, b"earlier", b"unknown"
    assert inline_contents(call, *wanted, since_root_hash=since, packed=packed) == {*wanted[:2]}
    assert "inline" not in diff(call)
    assert "inline" not in call.json("POST", "/sync/diff", json={}, headers={INLINE_HEADER: "x,,"})


def test_inline_files_are_limited_in_number_and_size(call: NodeClient) -> None:
    small = [b"%d" % number for number in range(MAX_INLINE_FILES + 1)]
    thirds = [one * (MAX_INLINE_BYTES // 3) for one in small[:4]]
    large = b"x" * (MAX_INLINE_BYTES + 1)
    for number, data in enumerate((*small, *thirds, large)):
        put(call.repository, f"/{number}", data)
    assert inline_contents(call, *small) == {*small[:-1]}
    assert len(inline_contents(call, *thirds)) == 3
    assert inline_contents(call, large, b"1") == {b"1"}


def test_files_that_the_caller_may_not_read_are_not_inline(call: NodeClient) -> None:
    for name in ("read", "listed", "hidden"):
        put(call.repository, f"/{name}/f", name.encode())
    rules = KeyRule("/read/**", "-r--l---"), KeyRule("/listed/**", "----l---")
    key = call.here.make_key(rules=rules)[0]
    assert inline_contents(call, b"read", b"listed", b"hidden", token=key) == {b"read"}
    files = diff(call, include_system=True)["changes"]["files_added"]
    system = [one["content_hash"] for one in files if one["path"].startswith("/.")]
    assert system
    headers = {INLINE_HEADER: ",".join(system)}
    for body in ({}, {"include_system": True}):
        assert "inline" not in call.json("POST", "/sync/diff", json=body, headers=headers)


def test_damaged_or_unavailable_chunks_are_not_inline(call: NodeClient) -> None:
    put(call.repository, "/a", b"one")
    damaged = [StoredChunk(chunk_id(b"one"), 0, 3, b"bad")]
    with patch.object(call.repository, "stored_chunks", return_value=damaged):
        assert inline_contents(call, b"one") == set()
    with patch.object(call.repository, "stored_chunks", side_effect=UnavailableError("no disk")):
        assert inline_contents(call, b"one") == set()
