"""A node on a socket of its own, and readers of its event streams."""

import asyncio
import json
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import httpx
import uvicorn

from aeorsync.node.storage.repository import Repository
from tests.support.timing.loops import until

if TYPE_CHECKING:
    from tests.support.api.nodes import RunningNode

PATIENCE_S = 20.0
NO_TRUST = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
"""For clients that use no TLS. Otherwise each client loads all system CA certificates."""


@dataclass
class Event:
    """One block of a stream. A position marker has no kind, and an opaque id has no number."""

    id: int | None
    kind: str | None
    data: Any
    mark: str = ""


@dataclass
class Stream:
    """An event stream, as a client reads it."""

    response: httpx.Response
    _blocks: AsyncIterator[str]
    seen: list[Event] = field(default_factory=list)

    async def event(self) -> Event:
        """The next block."""
        async with asyncio.timeout(PATIENCE_S):
            event = _parse(await anext(self._blocks))
        self.seen.append(event)
        return event

    async def next_of_kind(self, kind: str | None) -> Event:
        """Return the next block of a kind, skipping all others."""
        while (event := await self.event()).kind != kind:
            pass
        return event

    async def read_remaining(self) -> list[Event]:
        """Read all remaining events. The stream must end before the timeout."""
        async with asyncio.timeout(PATIENCE_S):
            return [_parse(block) async for block in self._blocks]


def _parse(block: str) -> Event:
    fields: dict[str, str] = {}
    for line in block.split("\n"):
        name, _, value = line.partition(": ")
        assert name not in fields
        fields[name] = value
    assert set(fields) in ({"id", "event", "data"}, {"", "id"})
    data = json.loads(fields["data"]) if "data" in fields else None
    number, dash, _ = fields["id"].partition("-")
    is_row = bool(dash) and number.isdecimal()
    return Event(int(number) if is_row else None, fields.get("event"), data, fields["id"])


async def _blocks(response: httpx.Response) -> AsyncIterator[str]:
    rest = ""
    async for text in response.aiter_text():
        assert "\r" not in text
        *whole, rest = (rest + text).split("\n\n")
        for block in whole:
            if block != ":":  # a keep-alive comment
                yield block


@dataclass
class ServedNode:
    """A node that listens on a socket."""

    here: RunningNode
    url: str
    server: uvicorn.Server

    @property
    def repository(self) -> Repository:
        return self.here.node.repository

    async def call(
        self, method: str, url: str, token: str | None = None, **fields: Any
    ) -> httpx.Response:
        """Send a request without the socket, as root unless ``token`` is given."""
        return await self.here.client(token).request(method, url, **fields)

    @asynccontextmanager
    async def listen(
        self, path: str, token: str | None = None, asked: object = None, **headers: str
    ) -> AsyncIterator[Stream]:
        """Open a stream. If ``asked`` is given, it is sent as the JSON body of a POST."""
        bearer = self.here.token if token is None else token
        fields = {"Authorization": f"Bearer {bearer}"} if bearer else {}
        async with (
            httpx.AsyncClient(base_url=self.url, timeout=PATIENCE_S, verify=NO_TRUST) as client,
            client.stream(
                "GET" if asked is None else "POST",
                path,
                headers={**fields, "Accept": "text/event-stream", **headers},
                json=asked,
            ) as response,
        ):
            yield Stream(response, _blocks(response))


@asynccontextmanager
async def serve_node(here: RunningNode, **settings: Any) -> AsyncIterator[ServedNode]:
    """Serve a node on the loopback; ``settings`` are uvicorn's."""
    config = uvicorn.Config(
        here.app, lifespan="off", log_config=None, proxy_headers=False, **settings
    )
    server = uvicorn.Server(config)
    # The protocol is explicit, because only then does asyncio turn off Nagle's algorithm.
    with socket.socket(proto=socket.IPPROTO_TCP) as door:
        door.bind(("127.0.0.1", 0))
        port = door.getsockname()[1]
        task = asyncio.create_task(server.serve(sockets=[door]))
        await until(lambda: server.started)
        try:
            yield ServedNode(here, f"http://127.0.0.1:{port}", server)
        finally:
            here.node.bus.close()
            server.should_exit = True
            await task
