"""Last-Modified, and conditional reads and writes by date."""

from tests.api.api_requests import advance_clock, put
from tests.support.api.nodes import NodeClient

OLD = "Sun, 06 Nov 1994 08:49:37 GMT"


def last_modified(call: NodeClient, path: str = "/files/a") -> str:
    return call("HEAD", path).headers["last-modified"]


def test_if_modified_since_detects_changes_within_the_same_second(call: NodeClient) -> None:
    put(call, "/a", b"one")
    first = last_modified(call)
    since = {"If-Modified-Since": first}
    assert call.status("GET", "/files/a", headers=since) == 304
    # Within the same second.
    put(call, "/a", b"two")
    assert call("GET", "/files/a", headers=since).content == b"two"
    early = last_modified(call)
    put(call, "/a", b"three")
    assert call("GET", "/files/a", headers={"If-Modified-Since": early}).content == b"three"
    advance_clock(call, 5)
    last = last_modified(call)
    assert call.status("HEAD", "/files/a", headers={"If-Modified-Since": last}) == 304
    assert call.status("GET", "/files/a", headers={"If-Modified-Since": OLD}) == 200


def test_etag_conditions_take_precedence_over_date_conditions(call: NodeClient) -> None:
    put(call, "/a", b"one")
    both = {"If-None-Match": '"x"', "If-Modified-Since": last_modified(call)}
    assert call.status("GET", "/files/a", headers=both) == 200
    both = {"If-Match": "*", "If-Unmodified-Since": OLD}
    assert call.status("GET", "/files/a", headers=both) == 200
    assert call.status("PUT", "/files/a", content=b"two", headers=both) == 201


def test_if_unmodified_since_rejects_requests_after_a_change(call: NodeClient) -> None:
    seen = {"If-Unmodified-Since": OLD}
    assert call.status("PUT", "/files/a", content=b"one", headers=seen) == 201
    seen = {"If-Unmodified-Since": last_modified(call)}
    assert call.status("PUT", "/files/a", content=b"two", headers=seen) == 201
    for method, fields in (
        ("PUT", {"content": b"three"}),
        ("PATCH", {"json": {"to": "/b"}}),
        ("DELETE", {}),
        ("GET", {}),
    ):
        assert call.status(method, "/files/a", headers=seen, **fields) == 412, method
    assert call.read("/a") == b"two"


def test_if_range_with_a_date_needs_an_exact_match(call: NodeClient) -> None:
    put(call, "/a", b"hello")
    part = {"Range": "bytes=0-1", "If-Range": last_modified(call)}
    assert call("GET", "/files/a", headers=part).content == b"he"
    put(call, "/a", b"world")
    assert call("GET", "/files/a", headers=part).content == b"world"
    advance_clock(call, 5)
    assert call("GET", "/files/a", headers=part).content == b"world"
    ahead = {"Range": "bytes=0-1", "If-Range": "Fri, 31 Dec 2100 23:59:59 GMT"}
    assert call("GET", "/files/a", headers=ahead).content == b"world"


def test_invalid_date_header_is_ignored(call: NodeClient) -> None:
    put(call, "/a")
    for text in ("", "yesterday"):
        for name in ("If-Modified-Since", "If-Unmodified-Since"):
            assert call.status("GET", "/files/a", headers={name: text}) == 200
        put(call, "/a", text.encode(), if_unmodified_since=text)


def test_file_read_through_a_symlink_has_no_last_modified(still: NodeClient) -> None:
    reply = still("GET", "/files/l", headers={"If-Unmodified-Since": OLD})
    assert (reply.content, reply.headers.get("last-modified")) == (b"/a", None)
