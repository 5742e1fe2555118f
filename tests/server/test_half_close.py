"""A client that shuts down its sending side still gets its responses."""

from collections.abc import AsyncIterator
from unittest.mock import patch

import pytest
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from aeorsync.node.server import half_close
from aeorsync.node.server.http1 import LONG_BODY_BYTES
from tests.server.site import GET, IN_ASYNCIO, Site, serving, statuses
from tests.support.timing.loops import until

PUT = b"PUT /body HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n"
REQUESTS = {
    "one": (GET % 1, [200]),
    "pipelined": (GET % 1 + GET % 2 + GET % 3, [200, 200, 200]),
    "HTTP/1.0": (b"GET / HTTP/1.0\r\n\r\n", [200]),
    "short body": (PUT % 3 + b"abc", [200]),
    "long body": (PUT % (4 * LONG_BODY_BYTES) + bytes(4 * LONG_BODY_BYTES), [200]),
}


async def respond_after_half_close(site: Site, request: bytes) -> list[int]:
    """The final statuses of responses that begin only after the server has seen the shutdown."""
    site.may_answer.clear()
    with patch.object(half_close, "PROBE_SECONDS", 0):
        reader, writer = await site.connect(request)
        writer.write_eof()
        await until(lambda: any(vars(one).get("_watcher") for one in site.state.connections))
        site.may_answer.set()
        received = await reader.read()
    writer.close()
    return [status for status in statuses(received) if status != 100]


@pytest.mark.parametrize("name", REQUESTS)
async def test_a_half_closed_client_gets_its_responses(site: Site, name: str) -> None:
    request, expected = REQUESTS[name]
    assert await respond_after_half_close(site, request) == expected


@IN_ASYNCIO
async def test_a_half_closed_client_gets_its_response_in_asyncio(site: Site) -> None:
    assert await respond_after_half_close(site, GET % 1) == [200]


async def test_a_half_close_in_the_middle_of_a_body_is_a_broken_request(site: Site) -> None:
    _, writer = await site.connect(PUT % 3 + b"a")
    writer.write_eof()
    await until(lambda: site.seen)
    assert site.seen == [("/body", None)]
    writer.close()


async def test_a_waiting_request_learns_that_its_client_has_closed_the_connection() -> None:
    messages = []

    async def app(_scope: Scope, receive: Receive, _send: Send) -> None:
        for _ in range(2):
            messages.append((await receive())["type"])  # noqa: PERF401 - seen one by one

    async with serving(app) as site:
        _, writer = await site.connect(GET % 1)
        await until(lambda: messages)
        writer.close()
        await site.free()
    assert messages == ["http.request", "http.disconnect"]


@pytest.mark.parametrize(
    ("media_type", "is_completed"), [("text/plain", True), ("text/event-stream", False)]
)
async def test_a_half_close_ends_an_event_stream_but_no_download(
    media_type: str, *, is_completed: bool
) -> None:
    async def parts() -> AsyncIterator[bytes]:
        yield b"first"
        await until(lambda: any(vars(one).get("_watcher") for one in site.state.connections))
        yield b"second"

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        await StreamingResponse(parts(), media_type=media_type)(scope, receive, send)

    async with serving(app) as site:
        reader, writer = await site.connect(GET % 1)
        await reader.readuntil(b"first")
        writer.write_eof()
        assert (b"second" in await reader.read()) == is_completed
        writer.close()
