"""Last-Modified, and what readers and writers ask by it."""

import pytest

from tests.api.conftest import Browser
from tests.support.clock import FakeClock

OLD = "Sun, 06 Nov 1994 08:49:37 GMT"


@pytest.fixture
def clock(call: Browser) -> FakeClock:
    wall = call.here.node.wall
    assert isinstance(wall, FakeClock)
    return wall


def dated(call: Browser, path: str = "/files/a") -> str:
    return call("HEAD", path).headers["last-modified"]


def test_who_keeps_only_a_date_is_told_what_is_new(call: Browser, clock: FakeClock) -> None:
    call("PUT", "/files/a", content=b"one")
    first = dated(call)
    since = {"If-Modified-Since": first}
    assert call("GET", "/files/a", headers=since).status_code == 304
    # Within the same second.
    call("PUT", "/files/a", content=b"two")
    assert call("GET", "/files/a", headers=since).content == b"two"
    early = dated(call)
    call("PUT", "/files/a", content=b"three")
    assert call("GET", "/files/a", headers={"If-Modified-Since": early}).content == b"three"
    clock.now += 5000
    last = dated(call)
    assert call("HEAD", "/files/a", headers={"If-Modified-Since": last}).status_code == 304
    assert call("GET", "/files/a", headers={"If-Modified-Since": OLD}).status_code == 200


def test_a_cache_hears_by_a_304_how_to_keep_what_it_has(call: Browser) -> None:
    call("PUT", "/files/a", content=b"one")
    whole = call("GET", "/files/a")
    same = call("GET", "/files/a", headers={"If-None-Match": whole.headers["etag"]})
    assert same.status_code == 304
    assert same.headers["cache-control"] == whole.headers["cache-control"] == "private, no-cache"


def test_a_tag_says_more_than_a_date(call: Browser) -> None:
    call("PUT", "/files/a", content=b"one")
    both = {"If-None-Match": '"x"', "If-Modified-Since": dated(call)}
    assert call("GET", "/files/a", headers=both).status_code == 200
    both = {"If-Match": "*", "If-Unmodified-Since": OLD}
    assert call("GET", "/files/a", headers=both).status_code == 200
    assert call("PUT", "/files/a", content=b"two", headers=both).status_code == 201


def test_nobody_writes_over_what_changed_since_the_date_they_saw(call: Browser) -> None:
    seen = {"If-Unmodified-Since": OLD}
    assert call("PUT", "/files/a", content=b"one", headers=seen).status_code == 201
    seen = {"If-Unmodified-Since": dated(call)}
    assert call("PUT", "/files/a", content=b"two", headers=seen).status_code == 201
    for method, fields in (
        ("PUT", {"content": b"three"}),
        ("PATCH", {"json": {"to": "/b"}}),
        ("DELETE", {}),
        ("GET", {}),
    ):
        assert call(method, "/files/a", headers=seen, **fields).status_code == 412, method
    assert call("GET", "/files/a").content == b"two"


def test_a_part_is_sent_only_of_what_has_that_date(call: Browser, clock: FakeClock) -> None:
    call("PUT", "/files/a", content=b"hello")
    part = {"Range": "bytes=0-1", "If-Range": dated(call)}
    assert call("GET", "/files/a", headers=part).content == b"he"
    call("PUT", "/files/a", content=b"world")
    assert call("GET", "/files/a", headers=part).content == b"world"
    clock.now += 5000
    assert call("GET", "/files/a", headers=part).content == b"world"
    later = {"Range": "bytes=0-1", "If-Range": "Fri, 31 Dec 2100 23:59:59 GMT"}
    assert call("GET", "/files/a", headers=later).content == b"world"


@pytest.mark.parametrize("text", ["", "yesterday", "0", "Sun, 99 Nov 1994 08:49:37 GMT", "x" * 99])
def test_what_is_no_date_is_passed_over(call: Browser, text: str) -> None:
    call("PUT", "/files/a", content=b"one")
    for name in ("If-Modified-Since", "If-Unmodified-Since"):
        assert call("GET", "/files/a", headers={name: text}).status_code == 200
    assert call("PUT", "/files/a", headers={"If-Unmodified-Since": text}).status_code == 201


def test_what_may_come_to_lead_to_something_older_has_no_date(call: Browser) -> None:
    call("PUT", "/files/a", content=b"one")
    call("PUT", "/links/l", json={"target": "a"})
    reply = call("GET", "/files/l", headers={"If-Unmodified-Since": OLD})
    assert (reply.status_code, reply.content) == (200, b"one")
    assert "last-modified" not in reply.headers


def test_no_cache_keeps_a_file_without_asking(call: Browser) -> None:
    call("PUT", "/files/a", content=b"one")
    assert call("GET", "/files/a").headers["cache-control"] == "private, no-cache"
