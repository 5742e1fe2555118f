"""GET and HEAD /files: whole files, ranges, versions, symlinks."""

import asyncio
import random
import threading
from collections.abc import Iterator
from unittest.mock import patch
from urllib.parse import unquote

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.api.bodies import streaming
from aeorsync.node.api.files import downloads
from aeorsync.node.storage.content import files
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.packs import Location, Packs
from tests.api.api_requests import listed_paths, put, put_symlink, status_and_code
from tests.support.api.nodes import NodeClient


def test_a_file_is_served_with_all_its_headers(call: NodeClient) -> None:
    stored = call.json("PUT", "/files/d/a b.txt", content=b"hello")
    reply = call("GET", "/files/d/a b.txt")
    assert reply.status_code == 200
    assert reply.content == b"hello"
    expected = {
        "accept-ranges": "bytes",
        "content-length": "5",
        "content-type": "text/plain",
        "etag": stored["etag"],
        "x-aeordb-path": "/d/a%20b.txt",
        "x-aeordb-size": "5",
        "x-aeordb-type": "file",
        "x-aeordb-created": str(stored["created_at"]),
        "x-aeordb-created-at": str(stored["created_at"]),
        "x-aeordb-updated": str(stored["updated_at"]),
        "x-aeordb-updated-at": str(stored["updated_at"]),
        "x-aeorsync-content-hash": stored["content_hash"],
        "x-aeorsync-mode": "644",
        "x-content-type-options": "nosniff",
        "content-security-policy": "sandbox",
        "cache-control": "private, no-cache",
    }
    assert {name: reply.headers.get(name) for name in expected} == expected
    assert "x-aeordb-link-target" not in reply.headers
    head = call("HEAD", "/files/d/a b.txt")
    assert (head.status_code, head.content) == (200, b"")
    assert {**head.headers, "x-request-id": ""} == {**reply.headers, "x-request-id": ""}


def test_utf_8_text_is_served_to_browsers_with_a_charset(call: NodeClient) -> None:
    page = {"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}
    for data, stored, shown in (
        ("Grüße".encode(), "text/plain", "text/plain; charset=utf-8"),
        (b"x" * 5000 + "日本".encode(), "text/csv", "text/csv; charset=utf-8"),
        ("# Café".encode(), "text/markdown", "text/plain; charset=utf-8"),
        ("Grüße".encode("latin-1"), "text/plain", "text/plain"),
        ("Grüße".encode("utf-16"), "text/plain", "text/plain"),
        ("Grüße".encode("latin-1"), "text/html; charset=latin-1", "text/html; charset=latin-1"),
        ("Grüße".encode(), "image/png", "image/png"),
    ):
        put(call, "/a", data, content_type=stored)
        assert call("GET", "/files/a", headers=page).headers["content-type"] == shown, data
        assert call("GET", "/files/a").headers["content-type"] == stored


def test_no_file_can_act_as_a_page_of_the_server(call: NodeClient) -> None:
    for kind, policy in {
        "text/html": "sandbox",
        "image/svg+xml": "sandbox",
        "application/xhtml+xml": "sandbox",
        "application/pdfx": "sandbox",
        # If several types are given, browsers use the last.
        "application/pdf;a=b, text/html": "sandbox",
        "video/mp4;, text/html": "sandbox",
        # Browsers show these with built-in viewers, which a full sandbox breaks.
        "video/mp4": "sandbox allow-same-origin",
        "audio/x+xml": "sandbox allow-same-origin",
        "application/pdf": None,
        "Application/PDF; x=y": None,
    }.items():
        put(call, "/a", b"<script>", content_type=kind)
        told = call("GET", "/files/a").headers
        assert told.get("content-security-policy") == policy, kind
        assert told["x-content-type-options"] == "nosniff"


@pytest.mark.parametrize("path", ["/files/d", "/files/d/", "/files", "/files/"])
def test_head_distinguishes_a_folder_from_a_file(still: NodeClient, path: str) -> None:
    reply = still("HEAD", path)
    assert (reply.status_code, reply.content) == (200, b"")
    assert reply.headers["x-aeordb-type"] == "directory"


@pytest.mark.parametrize("path", ["/files/no", "/files/no/", "/files/a/", "/files/a/b"])
def test_missing_path_is_not_found(still: NodeClient, path: str) -> None:
    assert status_and_code(still("GET", path)) == (404, "NOT_FOUND")
    head = still("HEAD", path)
    assert (head.status_code, head.content) == (404, b"")


def test_one_range_of_bytes_is_served(call: NodeClient) -> None:
    size = 2 * streaming.BATCH_BYTES + 9
    data = (bytes(range(251)) * (size // 250))[:size]
    put(call, "/a", data)
    for asked, start, stop in (
        ("0-0", 0, 1),
        ("-1", size - 1, size),
        ("262143-262144", 262_143, 262_145),
        ("1000-99999999", 1000, size),
        ("7-1200000", 7, 1_200_001),
    ):
        reply = call("GET", "/files/a", headers={"Range": f"bytes={asked}"})
        assert (reply.status_code, reply.content == data[start:stop]) == (206, True), asked
        assert reply.headers["content-range"] == f"bytes {start}-{stop - 1}/{size}"
        assert reply.headers["content-length"] == str(stop - start)


def test_unsupported_range_returns_the_whole_file_and_unsatisfiable_416(call: NodeClient) -> None:
    for data, ignored, beyond in ((b"hello", "0-1,3-4", "5-"), (b"", "0-", "1-")):
        put(call, "/a", data)
        reply = call("GET", "/files/a", headers={"Range": f"bytes={ignored}"})
        assert (reply.status_code, reply.content) == (200, data)
        reply = call("GET", "/files/a", headers={"Range": f"bytes={beyond}"})
        assert status_and_code(reply) == (416, "BAD_RANGE")
        assert reply.headers["content-range"] == f"bytes */{len(data)}"


def test_if_none_match_if_range_and_if_match_are_honored(call: NodeClient) -> None:
    tag = put(call, "/a", b"hello").headers["etag"]
    for method, field in (("GET", tag), ("GET", f'"x", W/{tag}'), ("GET", "*"), ("HEAD", tag)):
        reply = call(method, "/files/a", headers={"If-None-Match": field})
        assert (reply.status_code, reply.content, reply.headers["etag"]) == (304, b"", tag)
        assert reply.headers["cache-control"] == "private, no-cache"
    part = {"Range": "bytes=0-1", "If-Range": tag}
    assert call.status("GET", "/files/a", headers=part) == 206
    put(call, "/a", b"world")
    for fields in (part, {"If-None-Match": tag}):
        reply = call("GET", "/files/a", headers=fields)
        assert (reply.status_code, reply.content) == (200, b"world")
    assert call.status("GET", "/files/a", headers={"If-Match": tag}) == 412


def test_the_loser_of_a_conflict_can_be_read(call: NodeClient) -> None:
    put(call, "/a", b"theirs")
    put(call, "/a", b"mine", base='""')
    ids = {}
    for version in call.json("GET", "/sync/conflicts/a")["versions"]:
        reply = call("GET", f"/files/a?version={version['id']}")
        assert reply.headers["x-aeorsync-version"] == version["id"]
        assert reply.headers["etag"] == f'"{version["id"]}"'
        ids[reply.content] = version["id"]
    assert set(ids) == {b"theirs", b"mine"}
    assert call.status("PUT", "/files/a", headers={"If-Match": f'"{ids[b"mine"]}"'}) == 412


@pytest.mark.parametrize(
    ("query", "status"),
    [
        *[(f"version={text}", 404) for text in ("1-1", "abcd", "ab" * 32)],
        *[(text, 400) for text in ("version=xyz", "version=1-2-3", "nofollow=maybe", "%ff=1")],
        ("version=", 200),
        ("nofollow=true", 200),
        ("&".join(f"a{at}=1" for at in range(70)), 400),
    ],
)
def test_query_parameters_are_validated(still: NodeClient, query: str, status: int) -> None:
    assert still.status("GET", f"/files/a?{query}") == status


def test_a_symlink_is_followed(call: NodeClient) -> None:
    put(call, "/d/real.txt", b"hello")
    put_symlink(call, "/d/l", "real.txt")
    put_symlink(call, "/far", "/d/l")
    put_symlink(call, "/up/down", "../d/./real.txt")
    for path in ("/d/l", "/far", "/up/down"):
        reply = call("GET", f"/files{path}")
        assert (reply.status_code, reply.content) == (200, b"hello")
        assert reply.headers["x-aeordb-path"] == path
        assert reply.headers["x-aeordb-link-target"] == "/d/real.txt"
        assert call("HEAD", f"/files{path}").headers["x-aeordb-type"] == "file"
    put_symlink(call, "/folder", "d")
    assert (
        listed_paths(call, "/folder") == listed_paths(call, "/folder/") == ["/d/l", "/d/real.txt"]
    )


def test_nofollow_returns_the_symlink_itself(call: NodeClient) -> None:
    put_symlink(call, "/l", "../x y/é")
    reply = call("GET", "/files/l?nofollow=true")
    body = reply.json()
    assert body["target"] == "../x y/é"
    assert (body["path"], body["entry_type"]) == ("/l", 8)
    assert body["created_at"] > 0
    head = call("HEAD", "/files/l?nofollow=true")
    assert head.headers["x-aeordb-type"] == "symlink"
    assert head.headers["x-aeordb-link-target"] == "../x%20y/%C3%A9"


def test_symlink_chain_length_is_limited(call: NodeClient) -> None:
    put(call, "/l0", b"end")
    for at in range(33):
        put_symlink(call, f"/l{at + 1}", f"l{at}")
    assert call.read("/l32") == b"end"
    assert call.status("GET", "/files/l33") == 400


def test_dangling_or_looping_symlink_fails_get_but_answers_head(call: NodeClient) -> None:
    put_symlink(call, "/around", "l")
    put_symlink(call, "/chain", "gone/too")
    nowhere = ("nowhere", "../../etc/passwd", "/chain", "a\u200b/../..")
    for target, status in {**dict.fromkeys(nowhere, 404), "/around": 400}.items():
        put_symlink(call, "/l", target)
        assert call.status("GET", "/files/l") == status, target
        assert call.json("GET", "/files/l?nofollow=1")["target"] == target
        head = call("HEAD", "/files/l")
        assert (head.status_code, head.headers["x-aeordb-type"]) == (200, "symlink"), target
        assert unquote(head.headers["x-aeordb-link-target"]) == target
        assert head.headers["etag"] == call("GET", "/links/l").headers["etag"]
        assert call.status("HEAD", "/files/l/") in {400, 404}, target


@pytest.mark.parametrize("seed", range(3))
def test_the_shortcuts_for_small_files_change_no_response(call: NodeClient, seed: int) -> None:
    rng = random.Random(seed)
    sizes = (0, 1, 1024, 65_536, 131_072, 131_073, 400_000)
    for size in sizes:
        put(call, f"/{size}", rng.choice((rng.randbytes(size), b"x" * size)))
    keys = ({}, {"token": call.here.key(("/1*", "-r------"), ("**", "--------"))})
    conditions = (
        *({}, {"If-None-Match": "*"}, {"If-Match": '"other"'}, {"Accept": "text/html"}),
        *({"Range": f"bytes={text}"} for text in ("0-", "0-0", "1-", "-5", "60000-140000")),
    )
    requests = [(rng.choice(sizes), rng.choice(keys), rng.choice(conditions)) for _ in range(100)]

    def responses() -> Iterator[tuple[int, dict[str, str], bytes]]:
        for size, key, headers in requests:
            reply = call("GET", f"/files/{size}", headers=headers, **key)
            yield reply.status_code, {**reply.headers, "x-request-id": ""}, reply.content

    with (
        patch.object(downloads, "SMALL_BATCH_BYTES", -1),
        patch.object(files, "is_single_chunk", return_value=False),
        patch.object(EmbeddedStore, "_try_indexed_chunk", return_value=None),
    ):
        expected = list(responses())
    assert list(responses()) == expected
    assert {200, 206, 304, 404, 412} <= {status for status, _, _ in expected}


def test_a_stalled_disk_read_holds_up_no_other_request(call: NodeClient) -> None:
    def read(packs: Packs, name: bytes, location: Location) -> StoredChunk:
        if name == chunk_id(b"slow"):
            release.wait()
        return read_from_disk(packs, name, location)

    async def request_all() -> list[bytes]:
        paths = ("/files/fast", "/files/slow", "/files/fast")
        before, slow, after = (asyncio.create_task(call.client.get(path)) for path in paths)
        try:
            async with asyncio.timeout(30):
                replies = [await before, await after, await call.client.get("/files/fast")]
                assert (await call.client.get("/system/health")).is_success
            assert not slow.done()
        finally:
            release.set()
        return [reply.content for reply in (*replies, await slow)]

    put(call, "/slow", b"slow")
    put(call, "/fast", b"fast")
    release, read_from_disk = threading.Event(), Packs.read
    with patch.object(Packs, "read", read):
        assert call.run(request_all()) == [b"fast", b"fast", b"fast", b"slow"]
