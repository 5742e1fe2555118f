"""Tests for error mapping, timeouts and token reuse on a connection to a peer."""

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import Mock

import httpx
import pytest

from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    RateLimitedError,
    TooLargeError,
    UnauthorizedError,
    UnavailableError,
    UnexpectedResponseError,
)
from aeorsync.remote import messages
from aeorsync.remote.connection import Connection
from tests.support.cluster.peer import Body, make_response, stream_pieces
from tests.support.loopback.ports import REFUSING_URL
from tests.support.timing.loops import run


def call(
    *replies: httpx.Response | Exception, deadline_s: float = messages.CALL_TIMEOUT_S
) -> bytes:
    """Call a peer that returns these replies in order, and check that all were used."""
    peer = Mock(side_effect=replies)
    try:
        way = Connection("http://peer", None, httpx.MockTransport(peer))
        return run(way.call("POST", "/x", b"{}", deadline_s=deadline_s))
    finally:
        assert peer.call_count == len(replies)


async def test_https_is_suggested_only_for_a_server_that_has_never_responded() -> None:
    closed = httpx.RemoteProtocolError("closed")
    replies = Mock(side_effect=[closed, closed, make_response(200), closed, closed])
    way = Connection("http://node", None, httpx.MockTransport(replies))
    with pytest.raises(UnavailableError, match="must begin with https://"):
        await way.call("POST", "/x", b"{}")
    await way.call("POST", "/x", b"{}")
    with pytest.raises(UnavailableError, match=r"closed$"):
        await way.call("POST", "/x", b"{}")


@pytest.mark.parametrize(
    ("status", "error"),
    [
        (400, BadRequestError),
        (401, UnauthorizedError),
        (403, DeniedError),
        (404, NotFoundError),
        (409, ConflictError),
        (413, TooLargeError),
        (429, RateLimitedError),
        (405, BadRequestError),
        (408, UnavailableError),
        (500, UnexpectedResponseError),
        (502, UnavailableError),
        (503, UnavailableError),
        (504, UnavailableError),
        (301, UnexpectedResponseError),
    ],
)
def test_an_error_response_raises_the_error_for_its_status_with_its_message(
    status: int, error: type[AeorError]
) -> None:
    with pytest.raises(error, match=r"http://peer responded with .*: not today") as caught:
        call(make_response(status, b'{"error":"not today","code":"X"}'))
    assert type(caught.value) is error


@pytest.mark.parametrize(
    ("body", "shown"),
    [
        (b"", "no reason given"),
        (b'{"status":"starting","message":"The node is starting."}', "400: The node is starting."),
        (b"<html><h1>400 Bad</h1></html>", "400: Bad Request (a web page): the response"),
        (b"\x1b[31mred\n\xff", "\\x1b[31mred\\n"),
        (b'{"error": 5}', '{"error": 5}'),
        (b'{"error":"Bearer abc.def"}', "Bearer ***"),
        (b"[" * 10_000, "[["),
    ],
    ids=["empty", "starting", "a page", "terminal escapes", "wrong type", "a secret", "deep"],
)
def test_peer_error_text_is_truncated_and_sanitized(body: bytes, shown: str) -> None:
    with pytest.raises(BadRequestError) as caught:
        call(make_response(400, body))
    assert shown in caught.value.message
    assert caught.value.message.isprintable()
    assert len(caught.value.message) < 1000


@pytest.mark.parametrize(
    ("location", "shown"),
    [
        ("https://files.example/system/health", "it redirects to https://files.example;"),
        ("/login", "Moved Permanently (a web page)"),
        ("javascript://x", "Moved Permanently (a web page)"),
    ],
)
def test_a_redirect_is_not_followed_and_its_target_is_reported(location: str, shown: str) -> None:
    with pytest.raises(UnexpectedResponseError) as caught:
        call(make_response(301, b"<html>301</html>", Location=location))
    assert shown in caught.value.message


@pytest.mark.parametrize(("status", "words", "most"), [(400, "400", 1), (200, "too large", 64)])
def test_endless_response_is_cut_off(status: int, words: str, most: int) -> None:
    pieces = iter([b"x" * (1 << 16)] * 16 * most)
    with pytest.raises(BadRequestError, match=words):
        call(httpx.Response(status, stream=Body(stream_pieces(pieces))))
    assert next(pieces, None), f"less than {most} MiB of it is read"


@pytest.mark.parametrize(("wait", "seconds"), [("7", 7), ("later", 60), ("9" * 30, 60), ("", 1)])
def test_retry_after_is_parsed_and_bounded(wait: str, seconds: int) -> None:
    with pytest.raises(RateLimitedError) as caught:
        call(make_response(429, b"", **{"Retry-After": wait}))
    assert caught.value.retry_after == seconds


@pytest.mark.parametrize(
    "fault", [httpx.ConnectError, httpx.ConnectTimeout, httpx.ReadTimeout, httpx.PoolTimeout]
)
def test_a_peer_that_cannot_be_reached_is_unavailable(fault: type[httpx.TransportError]) -> None:
    with pytest.raises(UnavailableError, match="http://peer") as caught:
        call(fault("gone"))
    assert caught.value.retry


def test_a_connection_the_peer_had_just_closed_is_tried_once_more() -> None:
    assert call(httpx.ReadError("reset"), make_response(200, b"{}")) == b"{}"
    with pytest.raises(UnavailableError):
        call(httpx.ReadError("reset"), httpx.RemoteProtocolError("closed"))


async def test_closed_connection_fails_pending_and_later_requests() -> None:
    async def fail(_: httpx.Request) -> httpx.Response:
        await way.close()
        raise httpx.ReadError("reset")

    way = Connection("http://peer", None, httpx.MockTransport(fail))
    for _ in range(2):
        with pytest.raises(UnavailableError, match="http://peer"):
            await way.call("GET", "/x")


@pytest.mark.usefixtures("virtual_time")
def test_a_peer_that_sends_slowly_hits_the_deadline() -> None:
    async def drip() -> AsyncIterator[bytes]:
        while True:
            await asyncio.sleep(0.005)
            yield b"x"

    with pytest.raises(UnavailableError, match=r"did not finish its response within 0\.05 s"):
        call(httpx.Response(200, stream=Body(drip())), deadline_s=0.05)


def test_an_invalid_address_is_a_bad_request() -> None:
    with pytest.raises(BadRequestError):
        Connection("http://[::1")


async def test_a_token_is_reused_and_dropped_when_the_peer_refuses_it() -> None:
    peer = Mock(side_effect=[make_response(status, b"{}") for status in (200, 401, 200)])
    way = Connection("http://peer", Mock(side_effect=["one", "two"]), httpx.MockTransport(peer))
    await way.call("GET", "/")
    with pytest.raises(UnauthorizedError):
        await way.call("GET", "/")
    await way.call("GET", "/")
    shown = [asked.args[0].headers["Authorization"] for asked in peer.call_args_list]
    assert shown == ["Bearer one", "Bearer one", "Bearer two"]


async def test_key_is_not_sent_to_another_origin() -> None:
    peer = Mock(side_effect=[make_response(200, b"{}")])
    way = Connection("https://peer", lambda: "key", httpx.MockTransport(peer))
    for other in ("https://other/x", "http://peer/x", "https://peer:1/x"):
        with pytest.raises(BadRequestError, match="nothing was sent"):
            await way.call("GET", other)
    assert await way.call("GET", "https://peer/x") == b"{}"


def test_httpx_does_not_pick_up_proxies_from_the_environment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("HTTP_PROXY", REFUSING_URL)
    monkeypatch.setenv("ALL_PROXY", REFUSING_URL)
    way = Connection("http://peer")
    assert way._client._mounts == {}
    run(way.close())


def test_plain_http_creates_no_tls_context(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ssl.SSLContext.__new__", Mock(side_effect=AssertionError))
    with pytest.raises(UnavailableError):
        run(Connection(REFUSING_URL).call("GET", "/"))
