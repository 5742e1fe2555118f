"""A simulated network that connects real HTTP clients to the real application, without sockets.

These faults can affect a request, either at random or on demand:

    late        each piece is delayed, so data can arrive out of order
    lost        the request never arrives; the client gets no response or a connection error
    unheard     the request is executed, but the response is lost in one of those ways
    twice       the request is executed again later, and the second response is discarded
    torn        the response is truncated
    cut         no data passes from one node to another, in one direction
    NAT         a node accepts no connections
    slow        a node's line has a limited speed (`lines`)

A node's connections end when it crashes. The other side is either notified or is left with a
half-open connection.
"""

import asyncio
import contextvars
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any, Protocol

import httpx

from tools.simulation.lines import Lines, framing_size, request_head_size, response_head_size

Place = tuple[int, int]
"""A node, and which of its lives."""
HERE: contextvars.ContextVar[Place | None] = contextvars.ContextVar("HERE", default=None)


@dataclass(slots=True)
class Weather:
    """The network's fault rates, as probabilities from 0 to 1 per message.

    Attributes:
        late_s: The maximum delay of a message in seconds.
        lost: The probability that a request or its response is lost.
        twice: The probability that a request arrives twice.
        torn: The probability that a response is truncated at one of its pieces.
    """

    late_s: float = 0.01
    lost: float = 0.0
    twice: float = 0.0
    torn: float = 0.0


class Server(Protocol):
    """The server at an address."""

    @property
    def place(self) -> Place: ...

    @property
    def app(self) -> Callable[..., Any] | None: ...


@dataclass(slots=True, eq=False)
class Exchange:
    """One request in transit.

    Attributes:
        asker: The sender of the request.
        server: The recipient of the request.
        pieces: The response: the head, pieces of the body and a final None, or an error.
        gone: Set when the sender has disconnected.
    """

    asker: Place
    server: Place
    pieces: asyncio.Queue[Any] = field(default_factory=asyncio.Queue)
    gone: asyncio.Event = field(default_factory=asyncio.Event)
    arrives_at: float = 0.0


class Network:
    """The simulated network between all nodes.

    Attributes:
        weather: The fault rates.
        cuts: The (from, to) pairs between which no data passes.
        behind_nat: The nodes that can call others, but accept no connections.
        lines: The speed of each node's line, and the bytes that were sent.
        requests: The number of executed requests.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, chance: Random) -> None:
        self.weather = Weather()
        self.cuts: set[tuple[int, int]] = set()
        self.behind_nat: set[int] = set()
        self.lines = Lines(loop)
        self.requests = 0
        self.watch: Callable[[int, int, dict[str, Any]], None] = lambda *_: None
        self._loop = loop
        self._chance = chance
        self._servers: dict[str, Server] = {}
        self._servers_by_node: dict[int, Server] = {}
        self._open: dict[Exchange, None] = {}  # an ordered set
        self._nowhere = contextvars.Context()

    def place_at(self, address: str, server: Server) -> None:
        """Let somebody answer at an address."""
        self._servers[address] = server
        self._servers_by_node[server.place[0]] = server

    def server(self, address: str) -> Server:
        """Who answers there."""
        return self._servers[address]

    def sever(self, place: Place) -> None:
        """A node is dead: break its connections."""
        for exchange in self._open:
            if exchange.server == place and self._chance.random() < 0.8:
                self._deliver(exchange, httpx.ReadError("connection reset"))
            if exchange.asker == place:
                exchange.gone.set()
        self._open = {e: None for e in self._open if place not in (e.asker, e.server)}

    def later(self, call: Callable[[], object]) -> None:
        """Do something when a message sent now would have arrived."""
        self._loop.call_later(self.delay(), call, context=self._nowhere)

    def delay(self) -> float:
        """How long a message takes."""
        slow = 20 if self._chance.random() < 0.02 else 1
        return self._chance.random() * self.weather.late_s * slow

    def happens(self, likelihood: float) -> bool:
        """Whether something does."""
        return likelihood > 0 and self._chance.random() < likelihood

    def begin(self, exchange: Exchange, scope: dict[str, Any], body: bytes) -> None:
        """Send a request on its way."""
        self._open[exchange] = None
        asker, server = exchange.asker[0], exchange.server[0]
        # Now, not when it arrives: it may take so long that the link is gone by then.
        self.watch(asker, server, scope)

        def arrive() -> None:
            if (asker, server) not in self.cuts:
                self._serve(exchange, scope, body)

        if self.happens(self.weather.lost / 2):
            if self._chance.random() < 0.5:
                self._deliver(exchange, httpx.ReadError("connection reset"))
            return
        self.later(arrive)
        if self.happens(self.weather.twice):
            other = Exchange(exchange.asker, exchange.server)
            self._loop.call_later(
                self._chance.random(),
                lambda: self._serve(other, dict(scope), body),
                context=self._nowhere,
            )

    def end(self, exchange: Exchange) -> None:
        """Nobody reads the answer any more."""
        exchange.gone.set()
        self._open.pop(exchange, None)

    def _serve(self, exchange: Exchange, scope: dict[str, Any], body: bytes) -> None:
        found = self._servers_by_node[exchange.server[0]]
        is_reachable = found.place == exchange.server and found.place[0] not in self.behind_nat
        if not is_reachable or found.app is None:
            self._deliver(exchange, httpx.ConnectError("connection refused"))
            return
        self.requests += 1
        context = self._nowhere.copy()
        context.run(HERE.set, found.place)
        work = self._answer(found.app, exchange, scope, body)
        self._loop.create_task(work, context=context)

    async def _answer(
        self, app: Callable[..., Any], exchange: Exchange, scope: dict[str, Any], body: bytes
    ) -> None:
        coming: list[dict[str, Any]] = [{"type": "http.request", "body": body}]
        route = (exchange.server[0], exchange.asker[0], scope["path"])

        async def receive() -> dict[str, Any]:
            if coming:
                return coming.pop()
            await exchange.gone.wait()
            return {"type": "http.disconnect"}

        async def send(message: dict[str, Any]) -> None:
            await asyncio.sleep(0)
            if message["type"] == "http.response.start":
                self.lines.count(*route, response_head_size(message["headers"]))
                self._reply(exchange, (message["status"], message["headers"]))
                return
            piece = bytes(message.get("body", b""))
            async for segment in self.lines.transmit(*route, piece):
                self._reply(exchange, segment)
                if exchange.gone.is_set():
                    break
            if message.get("more_body"):
                self.lines.count(*route, framing_size(piece))
            else:
                self._reply(exchange, None)

        try:
            await app(scope, receive, send)
        except Exception as error:  # noqa: BLE001  # the server breaks the connection off
            self._deliver(exchange, httpx.ReadError(f"broken off: {error}"))

    def _reply(self, exchange: Exchange, piece: object) -> None:
        if (exchange.server[0], exchange.asker[0]) in self.cuts:
            return
        if self.happens(self.weather.torn) or (
            isinstance(piece, tuple) and self.happens(self.weather.lost / 2)
        ):
            self._deliver(exchange, httpx.ReadError("connection reset"))
            return
        self._deliver(exchange, piece)

    def _deliver(self, exchange: Exchange, piece: object) -> None:
        # One after the other, as on one connection.
        exchange.arrives_at = max(exchange.arrives_at, self._loop.time() + self.delay()) + 1e-5
        self._loop.call_at(
            exchange.arrives_at, exchange.pieces.put_nowait, piece, context=self._nowhere
        )


class Way(httpx.AsyncBaseTransport):
    """The HTTP transport from one node to any address."""

    def __init__(self, network: Network, address: str) -> None:
        self._network = network
        self._address = address

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        body = b"".join([piece async for piece in request.stream])  # type: ignore[union-attr]
        here = HERE.get()
        server = self._network.server(self._address)
        if here is None:
            raise AssertionError("nobody in particular asks a node")
        exchange = Exchange(here, server.place)
        await self._transmit(exchange, request, body)
        patience = request.extensions["timeout"]["read"]
        self._network.begin(exchange, _scope(request), body)
        try:
            head = await self._next(exchange, patience)
        except BaseException:
            self._network.end(exchange)
            raise
        status, headers = head
        return httpx.Response(
            status, headers=headers, stream=_Body(self._network, exchange, patience, self._next)
        )

    async def _transmit(self, exchange: Exchange, request: httpx.Request, body: bytes) -> None:
        """Count a request, and wait until its body has passed the lines."""
        lines = self._network.lines
        route = (exchange.asker[0], exchange.server[0], request.url.path)
        target = request.url.raw_path
        lines.count(*route, request_head_size(request.method, target, request.headers.raw))
        async for _ in lines.transmit(*route, body):
            pass

    async def _next(self, exchange: Exchange, patience: float) -> Any:
        try:
            async with asyncio.timeout(patience):
                piece = await exchange.pieces.get()
        except TimeoutError as error:
            raise httpx.ReadTimeout("silence") from error
        if isinstance(piece, Exception):
            raise piece
        return piece


class _Body(httpx.AsyncByteStream):
    """The streamed body of a response."""

    def __init__(
        self, network: Network, exchange: Exchange, patience: float, following: Callable[..., Any]
    ) -> None:
        self._network = network
        self._exchange = exchange
        self._patience = patience
        self._following = following

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while (piece := await self._following(self._exchange, self._patience)) is not None:
            yield piece

    async def aclose(self) -> None:
        self._network.end(self._exchange)


def _scope(request: httpx.Request) -> dict[str, Any]:
    raw = request.url.raw_path
    path, _, query = raw.partition(b"?")
    return {
        "type": "http",
        "asgi": {"version": "3.0", "spec_version": "2.3"},
        "http_version": "1.1",
        "method": request.method,
        "scheme": "http",
        "path": path.decode(),
        "raw_path": raw,
        "root_path": "",
        "query_string": query,
        "headers": [(name.lower(), value) for name, value in request.headers.raw],
        "client": ("127.0.0.1", 40_000),
        "server": (request.url.host, 80),
        "extensions": {},
    }
