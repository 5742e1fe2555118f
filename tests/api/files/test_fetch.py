"""`POST /files/fetch`: many files, or parts of files, in one response."""

import base64
import random
from typing import Any

import pytest
from httpx import Response

from aeorsync.wire import limits
from tests.api.api_requests import put, put_symlink, snapshot
from tests.support.api.nodes import NodeClient

TEXT = "one\ntwo\nthré\nfour"


def fetch(call: NodeClient, *items: dict[str, Any], **fields: Any) -> Response:
    return call("POST", "/files/fetch", json={"items": list(items), **fields})


def fetch_one(call: NodeClient, item: dict[str, Any]) -> dict[str, Any]:
    reply = fetch(call, item)
    assert (reply.status_code, reply.json()["has_errors"]) == (200, False), reply.text
    return reply.json()["items"][0]


def test_paths_request_returns_an_object_keyed_by_path(call: NodeClient) -> None:
    put(call, "/d/b", b"")
    stored = put(call, "/d/a", TEXT.encode(), mtime="1700000000123").json()
    found = call.json("POST", "/files/fetch", json={"paths": ["/d/a", "d/b"]})
    assert list(found) == ["/d/a", "d/b"]
    same = ("path", "size", "created_at", "updated_at", "content_type", "content_hash", "etag")
    own = {"name": "a", "content": TEXT, "lossy": False, "mtime": 1700000000123}
    assert found["/d/a"] == own | {name: stored[name] for name in same}
    assert (found["d/b"]["path"], found["d/b"]["content"]) == ("/d/b", "")
    assert call.json("POST", "/files/fetch", json={"paths": []}) == {}


def test_items_report_their_id_range_and_truncation(call: NodeClient) -> None:
    stored = put(call, "/a", TEXT.encode()).json()
    found = fetch_one(call, {"path": "/a", "id": 7, "content_hash": stored["content_hash"]})
    assert (found["id"], found["content"], found["truncated"]) == (7, TEXT, False)
    assert found["range"] == {"mode": "full", "start": 0, "end": 18, "pointer": None}
    assert (found["size"], found["source_size"], found["status"]) == (18, 18, 200)
    cut = fetch_one(call, {"path": "/a", "max_bytes": 5})
    assert (cut["id"], cut["content"]) == ("/a", "one\nt")
    assert (cut["truncated"], cut["status"]) == (True, 206)
    for span, content, at in (
        ({"mode": "bytes", "start": 4, "end": 7}, "two", (4, 7)),
        ({"mode": "bytes", "start": 14}, "four", (14, 18)),
        ({"mode": "bytes", "start": 18}, "", (18, 18)),
        ({"mode": "bytes", "end": 99}, TEXT, (0, 18)),
        ({"mode": "lines", "start": 1, "end": 3}, "two\nthré\n", (1, 3)),
        ({"mode": "lines", "start": 3}, "four", (3, None)),
        ({"mode": "lines", "start": 0, "end": 0}, "", (0, 0)),
        ({"mode": "lines", "start": 9}, "", (9, None)),
    ):
        part = fetch_one(call, {"path": "/a", "range": span})
        assert (part["content"], part["range"]["start"], part["range"]["end"]) == (content, *at)
        assert (part["status"], part["source_size"]) == (206, 18), span
        assert part["size"] == len(content.encode()), span


def test_json_pointer_returns_one_value_of_a_document(call: NodeClient) -> None:
    put(call, "/d/a", b'{"x": [1.50, {"y": 2}]}')
    put(call, "/d/b", b"no")
    span = {"mode": "json_pointer", "pointer": "/x/1"}
    found = fetch_one(call, {"path": "/d/a", "range": span})
    assert (found["content"], found["size"]) == ('{"y": 2}', 8)
    assert found["range"]["pointer"] == "/x/1"
    for path, pointer, status in (("/d/a", "/z", 404), ("/d/a", "z", 400), ("/d/b", "", 400)):
        item = {"path": path, "range": {"mode": "json_pointer", "pointer": pointer}}
        assert fetch(call, item).status_code == status


def test_large_text_and_binary_files_are_encoded_intact_across_chunks(call: NodeClient) -> None:
    text, data = 'é€😀\\"\n' * 100_000, random.Random(1).randbytes(2 * limits.MIB + 1)
    put(call, "/text", text.encode())
    put(call, "/data", data)
    for item, content, lossy in (
        ({"path": "/text"}, text, False),
        ({"path": "/data"}, data.decode("utf-8", "replace"), True),
        ({"path": "/data", "encoding": "base64"}, base64.b64encode(data).decode(), False),
    ):
        found = fetch_one(call, item)
        assert (found["content"] == content, found["lossy"]) == (True, lossy), item


@pytest.mark.parametrize(
    ("body", "status"),
    [
        *[({"paths": ["/a", path]}, 404) for path in ("/no", "/d", "/.aeordb-system/x")],
        ({"items": [{"path": "/a"}, {"path": "/d/../a"}]}, 400),
        ({"items": [{"path": "/a"}, {"path": "/a", "content_hash": "00" * 32}]}, 409),
        ({"items": [{"path": "/a", "range": {"mode": "bytes", "start": 3}}]}, 416),
        ({"items": [{"path": "/a", "range": {"mode": "words"}}]}, 422),
        ({}, 400),
        ({"paths": [], "items": []}, 400),
        ({"paths": ["/a"], "max_bytes": 1}, 413),
        *[({"paths": ["/a"], "max_bytes": most}, 400) for most in (-1, limits.MAX_FETCH + 1)],
        ({"paths": ["/a", "/b", "/l"]}, 413),
    ],
    ids=str,
)
def test_missing_invalid_or_oversized_item_fails_the_whole_request(
    still: NodeClient, monkeypatch: pytest.MonkeyPatch, body: object, status: int
) -> None:
    monkeypatch.setattr(limits, "MAX_FETCH_ITEMS", 2)
    assert still.status("POST", "/files/fetch", json=body) == status


def test_continue_on_error_reports_errors_per_item(call: NodeClient) -> None:
    put(call, "/d/a", b"12345")
    reply = fetch(
        call,
        {"path": "/d/no", "id": "x"},
        {"path": "/d/a"},
        {"path": "/d/a", "content_hash": "00" * 32},
        {"path": "/d/a"},
        continue_on_error=True,
        max_bytes=6,
    )
    assert (reply.status_code, reply.json()["has_errors"]) == (200, True)
    items = reply.json()["items"]
    assert [item["status"] for item in items] == [404, 200, 409, 413]
    assert (items[0]["id"], items[0]["code"]) == ("x", "NOT_FOUND")
    body = {"paths": ["/d/a", "/no"], "continue_on_error": True}
    found = call.json("POST", "/files/fetch", json=body)
    assert (found["/d/a"]["content"], found["/no"]["status"]) == ("12345", 404)


@pytest.mark.parametrize(
    "span", [{"mode": "lines", "start": 9, "end": 10}, {"mode": "json_pointer", "pointer": "/0"}]
)
def test_bytes_scanned_are_limited_even_if_few_are_returned(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, span: dict[str, Any]
) -> None:
    put(call, "/d/a", b"[1,\n2,\n3]")
    item = {"path": "/d/a", "range": span}
    assert fetch(call, *[item] * 3).status_code == 200
    monkeypatch.setattr(limits, "MAX_FETCH", 25)
    assert fetch(call, *[item] * 2, max_bytes=20).status_code == 200
    assert fetch(call, *[item] * 3, max_bytes=20).status_code == 413


def test_fetch_follows_symlinks_and_reads_snapshots(call: NodeClient) -> None:
    put(call, "/d/a", b"old")
    put_symlink(call, "/l", "/d/a")
    snapshot(call, "s")
    put(call, "/d/a", b"new")
    body = {"paths": ["/l"]}
    assert call.json("POST", "/files/fetch", json=body)["/l"]["content"] == "new"
    past = call.json("POST", "/files/fetch?snapshot=s", json=body)
    assert past["/l"]["content"] == "old"
