"""`POST /blobs/commit`: files are assembled from chunks and committed atomically."""

import asyncio
import threading
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.etags import make_etag
from aeorsync.core.hashing import HASH_SIZE, chunk_id, content_hash
from aeorsync.core.paths import parse
from aeorsync.node.storage.changes.operations import delete
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.content.files import FileReader
from aeorsync.wire import limits
from aeorsync.wire.headers import format_etag
from tests.api.blob_calls import (
    check,
    commit,
    commit_files,
    commit_framed,
    file_entry,
    hex_ids,
    upload,
)
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import entry_at, put
from tests.support.timing.loops import until

PARTS = [b"%04d" % number * 1000 for number in range(40)]
"""More chunks than an entry stores inline."""


def test_missing_chunks_are_named(common: NodeClient) -> None:
    upload(common, b"one")
    reply = commit(common, file_entry("/ok", b"one"), file_entry("/bad", b"one", b"lost", b"too"))
    assert (reply.status_code, reply.json()["path"], common.read("/ok")) == (400, "/bad", None)
    assert reply.json()["missing"] == hex_ids(b"lost", b"too")


@pytest.mark.parametrize("chunks", [[b"one"], [b"one", b"two"]], ids=["one chunk", "two"])
@pytest.mark.parametrize(
    "wrong", [{"size": 4}, {"size": 0}, {"content_hash": content_hash(b"twoone").hex()}]
)
def test_declared_size_and_content_hash_are_verified(
    common: NodeClient, wrong: dict[str, object], chunks: list[bytes]
) -> None:
    files = [file_entry("/ok", b"one"), file_entry("/bad", *chunks, **wrong)]
    upload(common, *chunks)
    for reply in (commit(common, *files), commit_framed(common, files, chunks)):
        assert (reply.status_code, reply.json()["path"], common.read("/ok")) == (400, "/bad", None)


def test_file_split_into_too_many_small_chunks_is_rejected(call: NodeClient) -> None:
    crumbs = [b"%d" % number for number in range(100)]
    upload(call, *crumbs, b"x" * 200_000)
    assert commit(call, file_entry("/crumbs", *crumbs)).status_code == 400
    assert commit(call, file_entry("/hidden", b"x" * 200_000, *crumbs)).status_code == 400
    commit_files(call, file_entry("/few", *crumbs[:64]))
    assert call.read("/few") == b"".join(crumbs[:64])


@pytest.mark.parametrize(
    ("path", "status"),
    [("/", 400), ("", 400), ("/a/", 400), ("/../b", 400), ("/.aeordb-system/x", 404)],
)
def test_bad_path_rejects_the_whole_commit_and_is_reported(
    common: NodeClient, path: str, status: int
) -> None:
    reply = commit(common, file_entry("/ok"), file_entry(path))
    assert (reply.status_code, reply.json()["path"], common.read("/ok")) == (status, path, None)


def test_empty_or_oversized_commit_or_a_duplicate_path_is_rejected(call: NodeClient) -> None:
    upload(call, b"one", b"two")
    twice = commit(call, file_entry("/a", b"one"), file_entry("/a", b"two"))
    assert (twice.status_code, twice.json()["path"]) == (400, "/a")
    assert (
        commit(call, file_entry("/a"), links=[{"path": "/a", "target": "/b"}]).status_code == 400
    )
    assert commit(call, file_entry("/a"), folders=[{"path": "/a"}]).status_code == 400
    assert commit(call, deletes=[{"path": "/a"}] * 2).status_code == 400
    assert commit(call).status_code == 400
    with patch.object(limits, "MAX_COMMIT", 2):
        assert (
            commit(call, file_entry("/a"), file_entry("/b"), file_entry("/c")).status_code == 413
        )
        assert call.read("/a") is None
        commit_files(call, file_entry("/a"), file_entry("/b"))


def test_one_commit_applies_files_deletes_folders_and_symlinks_together(call: NodeClient) -> None:
    upload(call, b"one")
    commit_files(call, file_entry("/old/a", b"one"), file_entry("/kept", b"one"))
    before = call.repository.head.seq
    reply = commit(
        call,
        file_entry("/new/a", b"one", mtime_ns=1_700_000_000_123_456_789, executable=True),
        deletes=[{"path": "/old/a"}, {"path": "/old"}, {"path": "/never"}],
        folders=[{"path": "/empty/deep", "mtime_ns": 5_000_000}],
        links=[{"path": "/link", "target": "kept", "mtime_ns": 7_000_000}],
    )
    assert (reply.status_code, reply.json()["committed"]) == (200, 6)
    assert [call.read(path) for path in ("/new/a", "/old/a", "/old/")] == [b"one", None, None]
    assert call.json("GET", "/links/link")["target"] == "kept"
    head = call("HEAD", "/files/new/a").headers
    assert (head["x-aeorsync-mtime"], head["x-aeorsync-mode"]) == ("1700000000123.456789", "755")
    assert call.status("GET", "/files/empty/deep/") == 200
    assert len(call.repository.changes(before, 100)) == call.repository.head.seq - before


def test_out_of_range_mtime_is_clamped(common: NodeClient) -> None:
    upload(common, b"one")
    far = {"mtime_ns": (1 << 63) - 1}
    links = [{"path": "/link", "target": "late", **far}]
    commit_files(
        common, file_entry("/late", b"one", **far), folders=[{"path": "/d", **far}], links=links
    )
    assert common("HEAD", "/files/late").headers["x-aeorsync-mtime"] == "4611686018427.387903"


def test_deleting_a_version_that_has_not_replicated_yet_is_stale(common: NodeClient) -> None:
    """The client has an ETag from another node, whose version has not replicated here yet."""
    assert common("PUT", "/files/stays", content=b"1").status_code == 201
    base = format_etag(make_etag(common.here.node.seal_secret, "/a", ((4711, 1),)))
    reply = commit(common, deletes=[{"path": "/stays"}, {"path": "/a", "base": base}])
    assert (reply.status_code, reply.json()["code"]) == (409, "STALE")
    assert reply.json()["path"] == "/a"
    assert common("GET", "/files/stays").status_code == 200


def test_rejected_change_rolls_back_the_commit_and_is_reported(call: NodeClient) -> None:
    commit_files(call, file_entry("/folder/a"), file_entry("/file"))
    for kind, change in (
        ("deletes", {"path": "/folder"}),
        ("files", file_entry("/folder")),
        ("files", file_entry("/file/below")),
        ("folders", {"path": "/file"}),
        ("links", {"path": "/folder", "target": "x"}),
    ):
        body = {"files": [file_entry("/other")]}
        body.setdefault(kind, []).append(change)
        reply = call("POST", "/blobs/commit", json=body)
        assert reply.status_code in {400, 409}, reply.text
        assert (reply.json()["path"], call.read("/other")) == (change["path"], None)


def test_content_type_is_guessed_if_none_is_given(call: NodeClient) -> None:
    texts = {"/a.json": b"{}", "/b": b"words", "/c": b"\0\1", "/d.bin": b"words"}
    upload(call, *texts.values())
    files = [file_entry(path, data) for path, data in texts.items()]
    commit_files(call, *files, file_entry("/e", b"words", content_type="x/y"))
    told = [call("HEAD", f"/files{path}").headers["content-type"] for path in (*texts, "/e")]
    plain, unknown = "text/plain", "application/octet-stream"
    assert told == ["application/json", plain, unknown, unknown, "x/y"]
    attached = [file_entry("/f", b"fresh words"), file_entry("/g", b"\0\2", b"more")]
    assert commit_framed(call, attached, [b"fresh words", b"\0\2", b"more"]).status_code == 200
    told = [call("HEAD", f"/files{path}").headers["content-type"] for path in ("/f", "/g")]
    assert told == [plain, unknown]


# Damage
def damaged(call: NodeClient, name: bytes, **changes: object) -> Any:
    """Return a context manager in which the store returns wrong bytes for one chunk."""
    store, sound = call.repository.store, call.repository.store.peek

    def read(ids: list[bytes]) -> list:
        return [replace(c, **changes) if c.id == name else c for c in sound(ids)]

    return patch.multiple(store, chunks=read, peek=read)


def test_large_file_is_verified_by_content_hash_and_a_bad_chunk_is_found(call: NodeClient) -> None:
    upload(call, *PARTS)
    with patch.object(FileReader, "compute_hash", side_effect=AssertionError("chunk by chunk")):
        commit_files(call, file_entry("/right", *PARTS))
    assert call.read("/right") == b"".join(PARTS)
    part = call("GET", "/files/right", headers={"Range": "bytes=99990-100009"})
    assert part.content == b"".join(PARTS)[99_990:100_010]
    reply = commit(call, file_entry("/lie", *PARTS, content_hash=content_hash(b"other").hex()))
    assert (reply.status_code, reply.json()["path"]) == (400, "/lie")
    with damaged(call, chunk_id(PARTS[33]), codec=0, data=b"x" * 4000):
        reply = commit(call, file_entry("/bad", *PARTS))
    assert (reply.status_code, reply.json()["missing"]) == (400, hex_ids(PARTS[33]))


def test_damaged_chunk_list_is_detected_and_rebuilt(call: NodeClient) -> None:
    upload(call, *PARTS)
    commit_files(call, file_entry("/a", *PARTS))
    content = entry_at(call.repository, "/a").versions[0].content
    assert content.depth == 1
    with damaged(call, content.refs[:HASH_SIZE], data=b"x"):
        assert commit(call, file_entry("/b", *PARTS)).status_code == 400
    commit_files(call, file_entry("/b", *PARTS))
    assert call.read("/a") == call.read("/b") == b"".join(PARTS)


def test_damaged_chunk_is_requested_again(call: NodeClient) -> None:
    upload(call, b"one", b"two")
    with damaged(call, chunk_id(b"one"), data=b"bad"):
        reply = commit(call, file_entry("/a", b"one", b"two"))
    assert (reply.status_code, reply.json()["missing"]) == (400, hex_ids(b"one"))
    assert check(call, b"one", b"two")[1] == hex_ids(b"one")
    upload(call, b"one")
    commit_files(call, file_entry("/a", b"one", b"two"))
    assert call.read("/a") == b"onetwo"


# A sender whose cursor is current receives the cursor after its commit, and misses no change
class Sender:
    """A client that follows the changes in /d and commits there."""

    def __init__(self, call: NodeClient, token: str | None) -> None:
        self.call, self.token = call, token

    def diff(self, since: str | None = None) -> tuple[str, set[str]]:
        """Return the current cursor and the paths that changed after ``since``."""
        body = {"since_root_hash": since}
        told = self.call.json("POST", "/sync/diff", json=body, token=self.token)
        assert not told["more"]
        assert since is None or not told["full"]
        paths = {one["path"] for some in told["changes"].values() for one in some}
        return told["root_hash"], paths

    def position(self) -> str:
        return self.diff()[0]

    def commit(self, since: str | None, *files: dict[str, object], **more: Any) -> Any:
        body = {"files": files, **more} | ({} if since is None else {"since_root_hash": since})
        return self.call.json("POST", "/blobs/commit", json=body, token=self.token)


@pytest.fixture(params=["root", "a key with rules"])
def sender(request: pytest.FixtureRequest, call: NodeClient) -> Sender:
    files = [file_entry("/d/one", b"one"), file_entry("/d/two", b"two"), file_entry("/hidden")]
    commit_framed(call, files, [b"one", b"two"]).raise_for_status()
    if request.param == "root":
        return Sender(call, None)
    rules = (KeyRule("/d/**", "crudl---"),)
    return Sender(call, call.here.make_key(user_id=seeded_uuid(), rules=rules)[0])


def test_commit_returns_the_new_cursor_and_implicitly_created_folders(sender: Sender) -> None:
    begin = sender.position()
    new = file_entry("/d/so/far/in", b"one", base="", mtime_ns=5)
    first = sender.commit(begin, new, on_conflict="keep")
    place = first["root_hash"]
    assert first["above"] == ["/d/so", "/d/so/far"]
    assert sender.diff(begin) == (place, {"/d/so", "/d/so/far", "/d/so/far/in"})
    # A commit that changes nothing returns the same cursor.
    assert sender.commit(place, new, on_conflict="keep")["root_hash"] == place != begin
    end = sender.commit(
        place,
        folders=[{"path": "/d/folder"}],
        links=[{"path": "/d/link", "target": "new"}],
        deletes=[{"path": "/d/one"}],
    )["root_hash"]
    assert sender.diff(end) == (end, set())
    assert sender.diff(place) == (end, {"/d/folder", "/d/link", "/d/one"})


def test_commit_returns_no_cursor_for_an_outdated_or_invalid_cursor(sender: Sender) -> None:
    for where in ("/d/two", "/hidden"):
        begin = sender.position()
        put(sender.call.repository, where, b"meanwhile")
        assert sender.commit(begin, file_entry(f"/d/after{where}", b"one"))["root_hash"] == "", (
            where
        )
    for at, since in enumerate((None, "", "00" * 32, "no place", "x" * 100_000)):
        assert sender.commit(since, file_entry(f"/d/{at}", b"one"))["root_hash"] == "", at


def test_commit_returns_no_cursor_after_a_conflict_or_overwritten_deletion(sender: Sender) -> None:
    reply = sender.commit(sender.position(), file_entry("/d/two", b"one", base=""))
    assert (reply["files"][0]["conflict"], reply["root_hash"]) == (True, "")
    commit(sender.call, deletes=[{"path": "/d/one"}])
    reply = sender.commit(sender.position(), file_entry("/d/one", b"one", base=""))
    # Its ETag does not cover the deletion.
    assert (reply["files"][0]["conflict"], reply["root_hash"]) == (False, "")


def test_commit_returns_no_cursor_if_an_implicit_folder_replaces_a_file(sender: Sender) -> None:
    reply = sender.commit(
        sender.position(), file_entry("/d/one/in", b"one"), deletes=[{"path": "/d/one"}]
    )
    assert reply["root_hash"] == ""
    begin, named = sender.position(), [{"path": "/d/two"}]
    reply = sender.commit(begin, file_entry("/d/two/in", b"one"), deletes=named, folders=named)
    assert reply["root_hash"] == sender.diff(begin)[0]


def test_commit_returns_no_cursor_if_batched_with_other_writers(call: NodeClient) -> None:
    upload(call, b"mine", b"theirs")
    begin = call("POST", "/sync/diff", json={}).json()["root_hash"]
    call("PUT", "/files/brief", content=b"brief")
    repository, runs, goes = call.repository, threading.Event(), threading.Event()

    def hold(draft: Draft) -> None:
        delete(draft, parse("/brief"))
        runs.set()
        goes.wait(20)

    repository.commit(hold)
    assert runs.wait(20)
    wanted = {"files": [file_entry("/p", b"mine", base="")], "since_root_hash": begin}

    async def both() -> dict[str, Any]:
        mine = asyncio.ensure_future(call.client.post("/blobs/commit", json=wanted))
        await until(lambda: repository.queued_operations == 1)
        theirs = asyncio.ensure_future(call.client.put("/files/p", content=b"theirs"))
        await until(lambda: repository.queued_operations == 2)
        goes.set()
        assert (await theirs).status_code in {200, 201}
        return (await mine).json()

    assert call.run(both())["root_hash"] == ""
    assert call("GET", "/files/p").content == b"theirs"
