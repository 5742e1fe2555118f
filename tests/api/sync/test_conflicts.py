"""Listing conflicts, resolving them and undoing a resolution through the API."""

import base64
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import chunk_id, content_hash, file_identity
from aeorsync.core.paths import TreePath, parse
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.commit.replaced_versions import MAX_BASE_SIZE
from aeorsync.node.storage.repository import Repository
from tests.api.blob_calls import commit, commit_files, commit_framed, file_entry, hex_ids, upload
from tests.api.conflict_requests import (
    conflict_paths,
    create_conflict,
    get_conflict,
    resolve_conflict,
)
from tests.support.api.nodes import NodeClient
from tests.support.messages import assert_mentions
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import (
    exchange,
    files,
    get,
    memory_repository,
    put,
    put_many,
)
from tests.support.timing.clock import FakeClock


@pytest.fixture
def other() -> Iterator[Repository]:
    """Another node, whose clock is behind so that its versions lose."""
    with closing(memory_repository(9, FakeClock(1_600_000_000_000))) as repository:
        yield repository


def write_concurrently(call: NodeClient, other: Repository, *paths: str) -> None:
    """Change the same files concurrently on both nodes."""
    put_many(call.repository, list(paths), b"base")
    exchange(call.repository, other)
    put_many(other, list(paths), b"theirs")
    put_many(call.repository, list(paths), b"ours")
    exchange(call.repository, other)


# Listing
@pytest.mark.parametrize(
    ("path", "url"), [("/a.txt", "/a.txt"), ("/ä b%25#?.txt", "/%C3%A4%20b%2525%23%3F.txt")]
)
def test_conflict_has_the_aeordb_fields_and_a_list_of_versions(
    call: NodeClient, other: Repository, path: str, url: str
) -> None:
    write_concurrently(call, other, path)
    [meta] = call.json("GET", "/sync/conflicts")["items"]
    alone = get_conflict(call, url)
    assert call("GET", alone["base"].pop("href")).content == b"base"
    assert meta["base"].pop("href") is None
    assert (alone, meta["base"]) == (meta, {"content_hash": content_hash(b"base").hex()})
    assert (meta["path"], meta["conflict_type"]) == (path, "ConcurrentModify")
    assert meta["auto_winner"] == "winner"
    shown = get(call.repository, path)
    texts = {"winner": shown, "loser": b"theirs" if shown == b"ours" else b"ours"}
    for (side, text), version in zip(texts.items(), meta["versions"], strict=True):
        assert set(meta[side]) == {"hash", "virtual_time", "node_id", "size", "content_type"}
        assert meta[side]["hash"] == file_identity(path, "text/plain", chunk_id(text)).hex()
        assert meta[side]["size"] == version["size"] == len(text)
        assert meta[side]["content_type"] == "text/plain"
        assert meta[side]["node_id"] == (7 if text == b"ours" else 9)
        assert version["content_hash"] == content_hash(text).hex()
        assert version["is_winner"] is (side == "winner")
        assert version["href"] == f"/files{url}?version={version['id']}"
        assert call("GET", version["href"]).content == text
    assert meta["created_at"] == max(version["updated_at"] for version in meta["versions"])


@pytest.mark.parametrize("has_snapshot", [True, False])
def test_a_large_common_base_is_readable_only_where_a_snapshot_has_it(
    call: NodeClient, *, has_snapshot: bool
) -> None:
    keep_no_versions(call.repository)
    base = bytes(MAX_BASE_SIZE + 1)
    put(call.repository, "/a", base)
    tag = call("HEAD", "/files/a").headers["etag"]
    if has_snapshot:
        call.json("POST", "/versions/snapshots", json={"name": "kept"})
    for text in (b"theirs", b"mine"):
        commit_framed(call, [file_entry("/a", text, base=tag)], [text])
    told = get_conflict(call)["base"]
    assert told["content_hash"] == content_hash(base).hex()
    assert call("GET", told["href"]).content == base if has_snapshot else told["href"] is None


def test_ordinary_and_system_paths_are_not_listed_as_conflicts(
    call: NodeClient, other: Repository
) -> None:
    put(call.repository, "/kept.txt", b"1")
    path = parse("/.aeordb-system/k", allow_system=True)
    for repository, text in ((call.repository, b"1"), (other, b"2")):
        state = operations.FileState(repository.store_bytes(text), "text/plain")
        repository.commit(partial(operations.put_file, path=path, file=state)).result()
    exchange(call.repository, other)
    assert [one.path for one in call.repository.conflicts()] == [path]
    assert call.json("GET", "/sync/conflicts") == {"items": [], "more": False, "next": None}
    for url in ("/nothing", "/kept.txt", path):
        assert call.status("GET", f"/sync/conflicts{url}") == 404, url


def test_truncated_conflict_list_sets_more(call: NodeClient) -> None:
    create_conflict(call, "/a", "/b", "/c")
    with patch("aeorsync.wire.limits.MAX_PAGE", 2):
        told = call.json("GET", "/sync/conflicts")
    assert ([meta["path"] for meta in told["items"]], told["more"]) == (["/a", "/b"], True)
    assert get_conflict(call)["base"] is None, "files made by two have no common base"


def test_a_file_and_a_folder_of_one_name_are_both_kept(
    call: NodeClient, other: Repository
) -> None:
    put(other, "/x/y", b"inside")
    put(call.repository, "/x", b"file")
    exchange(call.repository, other)
    meta = get_conflict(call, "/x")
    assert meta["conflict_type"] == "FileDirectory"
    assert (meta["winner"]["size"], meta["loser"]["hash"], meta["loser"]["size"]) == (4, "", 0)
    assert [version["kind"] for version in meta["versions"]] == ["file", "directory"]
    assert meta["versions"][1]["href"] is None
    assert resolve_conflict(call, "/x", pick="winner").status_code == 200
    meta = get_conflict(call, "/x")
    assert meta["conflict_type"] == "FileDirectory"
    assert [version["kind"] for version in meta["versions"]] == ["file"]
    assert resolve_conflict(call, "/x", pick="winner").status_code == 409
    assert files(call.repository) == {"/x": b"file", "/x/y": b"inside"}


def test_a_file_that_lost_to_a_folder_can_be_read(call: NodeClient, other: Repository) -> None:
    put(other, "/x", b"file")
    put(call.repository, "/x/y", b"inside")
    exchange(call.repository, other)
    meta = get_conflict(call, "/x")
    assert meta["conflict_type"] == "ConcurrentCreate"
    assert [version["kind"] for version in meta["versions"]] == ["directory", "file"]
    assert call("GET", meta["versions"][1]["href"]).content == b"file"


# Picking
@pytest.mark.parametrize("route", ["conflicts", "resolve"])
def test_resolution_replicates_to_all_nodes(
    call: NodeClient, other: Repository, route: str
) -> None:
    picks = {"/winner": 0, "/loser": 1, "/first id": 0, "/second id": 1}
    write_concurrently(call, other, *picks)
    wanted = {}
    for path, at in picks.items():
        chosen = get_conflict(call, path)["versions"][at]
        wanted[path] = call("GET", chosen["href"]).content
        word = chosen["id"] if path.endswith("id") else path[1:]
        told = call.json("POST", f"/sync/{route}{path}", json={"pick": word})
        assert (told["resolved"], told["path"], told["pick"]) == (True, path, word)
    exchange(call.repository, other)
    assert conflict_paths(call) == list(other.conflicts()) == []
    assert files(call.repository) == files(other) == wanted
    assert call.repository.head.root == other.head.root


def test_empty_resolution_or_dismissal_keeps_the_winner(call: NodeClient) -> None:
    for body in (b"", b" ", b"{}", b'{"pick": null}'):
        create_conflict(call, path := f"/{len(body)}")
        told = call.json("POST", f"/sync/conflicts{path}", content=body)
        assert (told["resolved"], told["pick"], call.read(path)) == (True, "winner", b"winner")
    create_conflict(call)
    told = call.json("POST", "/sync/dismiss/a")
    assert (told["dismissed"], told["path"], call.read("/a")) == (True, "/a", b"winner")
    assert call.status("GET", "/sync/conflicts/a") == call.status("POST", "/sync/dismiss/a") == 404


@pytest.mark.parametrize(("pick", "left"), [("winner", b"edited"), ("loser", None)])
def test_a_deletion_is_a_side_that_may_be_picked(
    call: NodeClient, other: Repository, pick: str, left: bytes | None
) -> None:
    put(call.repository, "/a", b"base")
    exchange(call.repository, other)
    other.commit(lambda draft: operations.delete(draft, parse("/a"))).result()
    put(call.repository, "/a", b"edited")
    exchange(call.repository, other)
    meta = get_conflict(call)
    assert meta["conflict_type"] == "ModifyDelete"
    assert (meta["loser"]["hash"], meta["loser"]["size"]) == ("", 0)
    assert (meta["versions"][1]["deleted"], meta["versions"][1]["href"]) == (True, None)
    call.json("POST", "/sync/resolve/a", json={"pick": pick})
    assert (call.read("/a"), conflict_paths(call)) == (left, [])


def test_resolution_with_a_stale_if_match_returns_412(call: NodeClient) -> None:
    create_conflict(call)
    before = get_conflict(call)["etag"]
    put(call.repository, "/a", b"third", base=())
    for tag, status, left in ((before, 412, ["/a"]), (get_conflict(call)["etag"], 200, [])):
        reply = call("POST", "/sync/resolve/a", json={"pick": "winner"}, headers={"If-Match": tag})
        assert (reply.status_code, conflict_paths(call)) == (status, left)


def test_invalid_resolution_request_changes_nothing(call: NodeClient) -> None:
    put(call.repository, "/taken", b"taken")
    create_conflict(call)
    root, winner = call.repository.head.root, get_conflict(call)["versions"][0]["id"]
    for url, body, status in (
        ("conflicts/a", {"pick": "both"}, 400),
        ("conflicts/a", {"pick": "1-1; rm"}, 400),
        ("conflicts/a", {"pick": 5}, 422),
        ("conflicts/a", {"pick": "1-1"}, 404),
        ("conflicts/.aeordb-system/x", {"pick": "winner"}, 404),
        ("conflicts/a%00b", {}, 400),
        ("resolve/a", {"pick": "ffffffffffffffff-ffffffffffffffff"}, 404),
        ("resolve/a", {}, 422),
        ("resolve/nothing", {"pick": "winner"}, 404),
        ("conflicts/a", {"keep_both": "taken"}, 409),
        ("conflicts/a", {"keep_both": "x/y"}, 400),
        ("conflicts/a", {"keep_both": "b", "give_up": "1-1"}, 400),
        ("conflicts/a", {"keep_both": "b", "pick": "1-1"}, 404),
        ("conflicts/a", {"give_up": winner}, 409),
        ("conflicts/a", {"give_up": "1-1"}, 404),
        ("conflicts/a", {"give_up": ""}, 404),
        ("conflicts/a", {"give_up": winner, "pick": "winner"}, 400),
        ("conflicts/b", {"give_up": winner}, 404),
        ("conflicts/a", {"undo": "1-1"}, 404),
        ("conflicts/a", {"undo": ""}, 404),
        ("conflicts/a", {"undo": "1-1", "pick": "winner"}, 400),
        ("conflicts/a", {"undo": "1-1", "keep_both": ""}, 400),
        ("conflicts", {"pick": "winner"}, 400),
        ("conflicts", {"pick": "winner", "paths": [], "prefix": "/"}, 400),
        ("conflicts", {"pick": "other", "prefix": "/"}, 422),
        ("conflicts", {"prefix": "/"}, 422),
        ("conflicts", {"pick": "winner", "paths": ["/../x"]}, 400),
        ("conflicts", {"pick": "winner", "prefix": "/.aeordb-system"}, 404),
        ("conflicts", {"pick": "winner", "undo": {"/a": winner}}, 400),
    ):
        assert call.status("POST", f"/sync/{url}", json=body) == status, (url, body)
        assert call.repository.head.root == root, (url, body)


# Keeping both versions, discarding one
@pytest.mark.parametrize(
    ("pick", "texts"), [(None, (b"winner", b"loser")), ("loser", (b"loser", b"winner"))]
)
def test_keep_both_saves_the_other_version_beside_the_path_idempotently(
    call: NodeClient, pick: str | None, texts: tuple[bytes, bytes]
) -> None:
    create_conflict(call, "/d/a")
    asked = {"json": {"keep_both": "b", "pick": pick}, "headers": {"Idempotency-Key": "once"}}
    told, again = (call.json("POST", "/sync/conflicts/d/a", **asked) for _ in range(2))
    [copy] = told["copies"]
    assert (told["resolved"], told["pick"], copy["path"]) == (True, pick, "/d/b")
    assert (again, conflict_paths(call)) == (told, [])
    assert files(call.repository) == dict(zip(("/d/a", "/d/b"), texts, strict=True))
    assert call.status("HEAD", f"/files/d/b?version={copy['version']}") == 200


def test_empty_give_up_field_sent_to_guard_older_servers_is_ignored(
    call: NodeClient,
) -> None:
    create_conflict(call)
    settled = resolve_conflict(call, keep_both="b", give_up="").json()
    assert settled["resolved"]
    assert resolve_conflict(call, undo=settled["version"], give_up="").status_code == 200
    assert conflict_paths(call) == ["/a"]


def test_keep_both_needs_permission_to_read_and_to_create_the_copy(
    call: NodeClient,
) -> None:
    create_conflict(call, "/d/a")
    blind = call.here.key(("/d/a", "c-u-----"), ("/d/**", "crudl---"))
    narrow = call.here.key(("/d/a", "-ru-----"))
    for token in (blind, narrow):
        reply = resolve_conflict(call, "/d/a", token, keep_both="b")
        assert (reply.status_code, conflict_paths(call)) == (404, ["/d/a"])
    assert_mentions(reply.json()["error"], "/d/b", "created", "API key")
    assert resolve_conflict(call, "/d/a", narrow).status_code == 200


def test_versions_are_discarded_one_by_one_until_the_conflict_is_resolved(
    call: NodeClient,
) -> None:
    create_conflict(call, texts=[b"%d" % number for number in range(6)])
    for given in (2, 1, 3, 1, 1):
        versions = get_conflict(call)["versions"]
        told = resolve_conflict(call, give_up=versions.pop(given)["id"]).json()
        assert (told["resolved"], call.read("/a")) == (len(versions) == 1, b"5")
        if not told["resolved"]:
            left = [one["content_hash"] for one in get_conflict(call)["versions"]]
            assert left == [one["content_hash"] for one in versions]
    assert conflict_paths(call) == []
    upload(call, b"next")
    assert not commit_files(call, file_entry("/a", b"next", base=told["etag"]))[0]["conflict"]


# Batch resolution
def resolved(items: list[dict[str, Any]]) -> list[tuple[str, bool]]:
    return [(one["path"], one["resolved"]) for one in items]


def test_batch_resolves_each_conflict_independently_by_path_or_prefix(call: NodeClient) -> None:
    create_conflict(call, "/a", "/b", "/d/a.txt", "/d/e/b.txt", "/dd", "/e")
    put(call.repository, "/fine", b"1")
    items = resolve_conflict(call, "", paths=["/a", "/b", "/fine", "/none"], pick="loser").json()[
        "items"
    ]
    assert resolved(items) == [("/a", True), ("/b", True), ("/fine", False), ("/none", False)]
    assert (items[2]["code"], items[2]["error"]) == ("NOT_FOUND", "no conflict at /fine")
    assert call.read("/a") == call.read("/b") == b"loser"

    items = resolve_conflict(call, "", prefix="/d", pick="both").json()["items"]
    assert resolved(items) == [("/d/a.txt", True), ("/d/e/b.txt", True)]
    copies = [copy["path"] for one in items for copy in one["copies"]]
    assert [path.partition(" (conflict ")[0] for path in copies] == ["/d/a", "/d/e/b"]
    assert {call.read(path) for path in copies} == {b"loser"}

    items = resolve_conflict(call, "", prefix="/", pick="winner").json()["items"]
    assert ([one["path"] for one in items], conflict_paths(call)) == (["/dd", "/e"], [])


def test_resolving_needs_update_permission_and_reveals_no_hidden_conflict(
    call: NodeClient,
) -> None:
    create_conflict(call, "/open/a", "/readonly/b", "/hidden/c")
    token = call.here.key(("/open/**", "crudl---"), ("/readonly/**", "-r--l---"))
    items = resolve_conflict(call, "", token, prefix="/", pick="winner").json()["items"]
    assert resolved(items) == [("/open/a", True), ("/readonly/b", False)]
    paths = ["/hidden/c", "/hidden/none"]
    items = resolve_conflict(call, "", token, paths=paths, pick="winner").json()["items"]
    assert [one["error"] for one in items] == [f"no conflict at {path}" for path in paths]
    reply = resolve_conflict(
        call, "/hidden/c", token, give_up=get_conflict(call, "/hidden/c")["versions"][1]["id"]
    )
    assert (reply.status_code, reply.json()["error"]) == (404, "no conflict at /hidden/c")


# Undoing
@pytest.mark.parametrize("asked", [{"pick": "winner"}, {"pick": "loser", "keep_both": "b"}])
def test_resolution_is_undone_with_the_version_in_its_response(
    call: NodeClient, asked: dict[str, str]
) -> None:
    create_conflict(call)
    before = get_conflict(call)
    told = resolve_conflict(call, undo=resolve_conflict(call, **asked).json()["version"]).json()
    assert (told["resolved"], told["copies"], told["kept"]) == (False, [], [])
    after = get_conflict(call)
    assert told["version"] == after["versions"][0]["id"]
    for field in ("conflict_type", "created_at", "winner", "loser", "base"):
        assert after[field] == before[field], field
    unnamed = dict.fromkeys(("id", "etag", "href"))
    assert [one | unnamed for one in after["versions"]] == [
        one | unnamed for one in before["versions"]
    ]
    assert [call("GET", one["href"]).content for one in after["versions"]] == [b"winner", b"loser"]
    assert list(files(call.repository)) == ["/a"]


def test_undoing_a_manual_merge_keeps_the_merged_version_in_history(call: NodeClient) -> None:
    create_conflict(call)
    call("PUT", "/files/a", content=b"combined")
    settled = call.json("GET", "/versions/history/a")["history"][0]["version"]
    [kept] = resolve_conflict(call, undo=settled).json()["kept"]
    assert (kept["size"], call.read(f"/a?version={kept['version']}")) == (8, b"combined")


def test_undo_needs_the_same_permission_as_resolving(call: NodeClient) -> None:
    create_conflict(call, "/d/a")
    settled = resolve_conflict(call, "/d/a").json()["version"]
    denied = resolve_conflict(call, "/d/a", call.here.key(("/d/**", "c--dl---")), undo=settled)
    reader = resolve_conflict(call, "/d/a", call.here.key(("/d/**", "cr-dl---")), undo=settled)
    assert (reader.status_code, conflict_paths(call)) == (404, [])
    missing = resolve_conflict(call, "/d/b", undo=settled)
    assert (denied.status_code, missing.status_code) == (404, 404)
    assert denied.json()["error"] == missing.json()["error"].replace("/d/b", "/d/a")
    resolve_conflict(
        call, "/d/a", call.here.key(("/d/a", "-ru-----")), undo=settled
    ).raise_for_status()
    assert conflict_paths(call) == ["/d/a"]


def test_undo_invalidates_the_last_modified_date_of_the_resolution(
    call: NodeClient,
) -> None:
    create_conflict(call)
    call.here.wait(60_000)
    settled = resolve_conflict(call, pick="loser").json()["version"]
    seen = call("HEAD", "/files/a").headers["last-modified"]
    resolve_conflict(call, undo=settled)
    assert call.read("/a", headers={"If-Modified-Since": seen}) == b"winner"
    assert call.status("PUT", "/files/a", headers={"If-Unmodified-Since": seen}) == 412


def test_batch_undo_is_per_path_and_never_overwrites_a_later_write(
    call: NodeClient,
) -> None:
    create_conflict(call, "/a", "/b", "/c")
    told = resolve_conflict(call, "", pick="both", prefix="/").json()["items"]
    settled = {one["path"]: one["version"] for one in told} | {"/none": "1-1"}
    call("PUT", "/files/b", content=b"since")
    codes = {
        one["path"]: one["code"]
        for one in resolve_conflict(call, "", undo=settled).json()["items"]
    }
    assert codes == {"/a": None, "/b": "ALREADY_EXISTS", "/c": None, "/none": "NOT_FOUND"}
    assert resolve_conflict(call, "/b", undo=settled["/b"]).status_code == 409
    assert (conflict_paths(call), call.read("/b")) == (["/a", "/c"], b"since")


# Conflicts in a diff, for clients that keep conflict copies
def diff(call: NodeClient, **asked: object) -> Any:
    return call.json("POST", "/sync/diff", json=asked)


def only_file(call: NodeClient, **asked: object) -> Any:
    """Return the only file in the diff."""
    [told] = diff(call, **asked)["changes"]["files_added"]
    return told


def test_diff_has_exact_mtimes_and_no_base_without_a_conflict(call: NodeClient) -> None:
    commit_files(call, file_entry("/d/a", mtime_ns=1_800_000_000_123_456_789))
    assert only_file(call)["mtime_ns"] == 1_800_000_000_123_456_789
    assert not {"base", "losers"} & set(only_file(call))
    assert diff(call)["changes"]["directories_added"][0]["mtime_ns"] > 0


def test_diff_lists_losing_versions_with_their_chunks_and_etags(call: NodeClient) -> None:
    create_conflict(call, texts=[b"first", b"second", b"third"])
    winner = only_file(call)
    second, first = winner["losers"]
    for told, text in ((winner, b"third"), (second, b"second"), (first, b"first")):
        assert told["content_hash"] == content_hash(text).hex()
        assert told["chunk_hashes"] == hex_ids(text)
    assert (second["kind"], second["size"], second["node_id"]) == ("file", 6, 7)
    assert diff(call)["chunk_hashes_needed"] == hex_ids(b"third")
    by_id = {version["id"]: version["etag"] for version in get_conflict(call)["versions"]}
    assert by_id[second["version"]] == second["etag"]
    assert by_id[winner["version"]] == winner["base"] != winner["etag"]
    packed = only_file(call, packed=True)
    assert base64.b64decode(packed["chunk_ids"]) == chunk_id(b"third")
    assert base64.b64decode(packed["losers"][0]["chunk_ids"]) == chunk_id(b"second")
    assert "chunk_hashes" not in packed["losers"][0]


def test_a_base_from_a_diff_edits_just_that_version(call: NodeClient) -> None:
    create_conflict(call)
    told = only_file(call)
    upload(call, b"edited", b"winner")
    edit, again = commit_files(
        call,
        file_entry("/a", b"edited", base=told["losers"][0]["etag"]),
        file_entry("/a", b"winner", base=told["base"]),
    )
    told = only_file(call)
    assert (edit["conflict"], told["base"], call.read("/a")) == (True, again["etag"], b"winner")
    assert [loser["etag"] for loser in told["losers"]] == [edit["etag"]]


def test_diff_reports_a_change_to_losing_versions_only(call: NodeClient) -> None:
    create_conflict(call, texts=[b"first", b"second", b"third"])
    told, since = only_file(call), diff(call)["root_hash"]
    given = resolve_conflict(call, give_up=told["losers"][1]["version"]).json()
    news = diff(call, since_root_hash=since)
    [modified] = news["changes"]["files_modified"]
    assert (modified["content_hash"], modified["base"]) == (told["content_hash"], given["etag"])
    assert [one["version"] for one in modified["losers"]] == [told["losers"][0]["version"]]

    upload(call, b"edited")
    commit_files(call, file_entry("/a", b"edited", base=modified["losers"][0]["etag"]))
    resolve_conflict(call, pick=modified["version"]).raise_for_status()
    changes = diff(call, since_root_hash=news["root_hash"])["changes"]
    [modified] = changes["files_modified"]
    assert ("losers" in modified, changes["files_added"]) == (False, [])


def test_edit_conflicts_with_a_deletion_and_fails_if_a_folder_replaced_it(
    call: NodeClient,
) -> None:
    put_many(call.repository, ["/a", "/b"])
    tags = {path: call("HEAD", f"/files{path}").headers["etag"] for path in ("/a", "/b")}
    commit_files(call, deletes=[{"path": path} for path in tags])
    call("POST", "/files/mkdir", json={"path": "/b"})
    commit_files(call, file_entry("/a", base=tags["/a"]))
    reply = commit(call, file_entry("/b", base=tags["/b"]))
    assert (reply.status_code, reply.json()["path"]) == (409, "/b")
    [loser] = only_file(call)["losers"]
    assert (loser["deleted"], "chunk_hashes" in loser) == (True, False)
    assert [one["path"] for one in diff(call)["changes"]["directories_added"]] == ["/b"]


def test_a_loser_of_the_same_bytes_and_another_mode_is_not_dropped_by_an_edit(
    call: NodeClient,
) -> None:
    for executable in (True, False):
        put(call.repository, "/a", b"same", base=(), executable=executable)
    assert len(only_file(call)["losers"]) == 1
    upload(call, b"edited")
    assert commit_files(call, file_entry("/a", b"edited", base=only_file(call)["base"]))[0][
        "conflict"
    ]


# The "newest" policy: the newest version wins, and the others can be restored
def set_conflict_policy(call: NodeClient, what: str) -> None:
    call.repository.policies.update(TreePath("/auto"), {"conflicts": what}).result()


def losers(call: NodeClient) -> list[int]:
    return [len(one.get("losers", ())) for one in diff(call)["changes"]["files_added"]]


def test_conflicts_are_hidden_while_the_newest_policy_applies(call: NodeClient) -> None:
    set_conflict_policy(call, "newest")
    create_conflict(call, "/auto/a", "/b")
    assert (conflict_paths(call), losers(call)) == (["/b"], [0, 1])
    assert call.status("GET", "/sync/conflicts/auto/a") == 404
    assert resolve_conflict(call, "/auto/a", pick="loser").status_code == 404
    reply = call("GET", "/files/auto/a")
    assert (reply.content, "x-aeorsync-conflict" in reply.headers) == (b"winner", False)
    assert [row["conflict"] for row in call.json("GET", "/files/auto/")["items"]] == [False]
    assert call.json("GET", "/system/stats")["counts"]["conflicts"] == 1
    before = diff(call)["policies"]
    set_conflict_policy(call, "keep")
    assert (conflict_paths(call), losers(call)) == (["/auto/a", "/b"], [1, 1])
    assert diff(call)["policies"] != before
    set_conflict_policy(call, "newest")
    assert conflict_paths(call) == ["/b"]


def test_version_that_lost_under_the_newest_policy_can_be_restored(call: NodeClient) -> None:
    set_conflict_policy(call, "newest")
    create_conflict(call, "/auto/a")
    [lost] = call.json("GET", "/versions/history/auto/a")["kept"]
    assert call.read(f"/auto/a?version={lost['version']}") == b"loser"
    call.json("POST", "/versions/restore/auto/a", json={"version": lost["version"]})
    assert call.read("/auto/a") == b"loser"
    kept = call.json("GET", "/versions/history/auto/a")["kept"]
    assert len(b"winner") in {one["size"] for one in kept}


@pytest.mark.parametrize("is_webdav", [False, True])
def test_version_that_lost_stays_in_the_history_when_its_file_leaves_the_newest_policy(
    call: NodeClient, *, is_webdav: bool
) -> None:
    set_conflict_policy(call, "newest")
    call.repository.policies.update(TreePath("/auto/d/manual"), {"conflicts": "keep"}).result()
    create_conflict(call, "/auto/d/a", "/auto/d/manual/b")
    if is_webdav:
        assert call.status("MOVE", "/dav/auto/d", headers={"Destination": "/dav/out"}) == 201
    else:
        call.json("PATCH", "/files/auto/d", json={"to": "/out"})
    assert (conflict_paths(call), call.read("/out/a")) == (["/out/manual/b"], b"winner")
    kept = call.json("GET", "/versions/history/out/a")["kept"]
    assert b"loser" in {call.read(f"/out/a?version={row['version']}") for row in kept}


def test_nodes_agree_on_the_newest_but_a_file_and_a_folder_stay_a_conflict(
    call: NodeClient, other: Repository
) -> None:
    set_conflict_policy(call, "newest")
    exchange(call.repository, other)
    put_many(call.repository, ["/auto/both", "/auto/c"], b"ours")
    put_many(other, ["/auto/both/inside", "/auto/c"], b"theirs")
    exchange(call.repository, other)
    assert call.repository.head.root == other.head.root
    assert conflict_paths(call) == [one.path for one in other.conflicts()] == ["/auto/both"]


def test_key_cannot_resolve_a_conflict_with_a_folder_of_hidden_files(
    call: NodeClient, other: Repository
) -> None:
    set_conflict_policy(call, "newest")
    put(other, "/auto/both/hidden", b"theirs")
    create_conflict(call, "/auto/both", "/auto/alone")
    exchange(call.repository, other)
    token = call.here.key(("/auto/both/hidden", "--------"), ("/auto/**", "crudl---"))
    for path in ("/auto/alone", "/auto/both"):
        assert resolve_conflict(call, path, token, pick="winner").status_code == 404, path


READ_ETAGS = {
    "GET": lambda call: call("GET", "/files/a").headers["etag"],
    "HEAD": lambda call: call("HEAD", "/files/a").headers["etag"],
    "listing": lambda call: call.json("GET", "/files")["items"][0]["etag"],
}


@pytest.mark.parametrize("read_etag", READ_ETAGS.values(), ids=READ_ETAGS)
def test_a_write_with_the_etag_of_a_read_keeps_the_side_that_was_not_read(
    call: NodeClient, read_etag: Any
) -> None:
    create_conflict(call)
    tag = read_etag(call)
    refused = call("PUT", "/files/a", content=b"edited", headers={"If-Match": tag})
    assert (refused.status_code, "in conflict" in refused.text) == (412, True)
    call("PUT", "/files/a", content=b"edited", headers={"X-AeorSync-Base": tag})
    sides = {call("GET", one["href"]).content for one in get_conflict(call)["versions"]}
    assert sides == {b"loser", b"edited"}


def test_the_etag_of_a_conflict_matches_a_read_and_resolves_with_a_write(call: NodeClient) -> None:
    create_conflict(call)
    whole = {"If-Match": get_conflict(call)["etag"]}
    read = call("GET", "/files/a", headers=whole)
    cached = call("GET", "/files/a", headers={"If-None-Match": read.headers["etag"]})
    assert (cached.status_code, cached.headers["x-aeorsync-conflict"]) == (304, "true")
    call("PUT", "/files/a", content=b"merged", headers=whole)
    assert (call.read("/a"), conflict_paths(call)) == (b"merged", [])
