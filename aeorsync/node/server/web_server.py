"""Creates the web server of a node and its listening sockets.

Connections use the protocol in `server.http1`. Each address of the host gets a socket. This module
accepts TLS connections itself, because the event loop would allow any number of unfinished
handshakes.
"""

import asyncio
import contextlib
import errno
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import ExitStack, aclosing, contextmanager
from functools import partial
from typing import cast

import uvicorn
from uvicorn.server import ServerState

from aeorsync.config.settings import Exit, Settings
from aeorsync.config.values import config_error
from aeorsync.errors import StartupError
from aeorsync.node.api.app import App
from aeorsync.node.api.console.pages import ConsolePages
from aeorsync.node.api.web.cors import Cors
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.server.addresses import with_ipv4_mapped
from aeorsync.node.server.direct_reads import NodeProtocol
from aeorsync.node.server.endpoints import endpoints
from aeorsync.node.server.http1 import IDLE_SECONDS, BoundedProtocol, max_connections
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime.concurrency.task_group import loop_time, time_limit
from aeorsync.runtime.log import get_logger
from aeorsync.system import network

DRAIN_SECONDS = 20
URGENT_DRAIN_SECONDS = 2
KEEP_ALIVE_SECONDS = 150
"""Longer than the idle timeout of proxies (Caddy: 120 s), so that the proxy closes first.
Otherwise the node could close a connection just as the proxy sends a request, which the proxy
cannot retry."""
BACKLOG = 1024
_TLS_CLOSING_SECONDS = 86_400
"""Timeout for finishing a response over TLS. Clients that do not read are disconnected much
earlier, and the default of 30 s would also disconnect slow clients."""
_SPARE_HANDSHAKES = 32
"""Handshakes allowed beyond the connection limit, to replace idle connections or get an error."""
_CANCEL_SECONDS = 5
_POLL_SECONDS = 0.05
_ADDRESS_UNAVAILABLE_ERRNOS = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)

ContextChooser = Callable[[socket.socket], Awaitable[ssl.SSLContext]]
"""Returns the TLS context for a connection that has just been accepted."""

log = get_logger(__name__)


class WebServer:
    """Accepts connections from `start` until `stop`."""

    def __init__(self, config: uvicorn.Config) -> None:
        self.config = config
        self.state = ServerState()
        self._protocol_factory = partial(NodeProtocol, config, self.state, {})
        self._closers: list[Callable[[], object]] = []
        self.is_stop_urgent = False
        self._handshakes: dict[asyncio.Task[None], float] = {}  # start times, oldest first

    async def start(self, listeners: Iterable[socket.socket]) -> None:
        """Serve on duplicates of the sockets, so that clients queue on them after `stop`."""
        for listener in listeners:
            copy = listener.dup()
            if self.config.ssl is None:
                self._closers.append(await network.serve(copy, self._protocol_factory, BACKLOG))
            else:
                self._closers.append(self.serve_tls(copy, None).cancel)

    def serve_tls(
        self, listener: socket.socket, choose: ContextChooser | None
    ) -> asyncio.Task[None]:
        """Accept TLS connections until the task is cancelled, and then close the listener.

        ``choose`` replaces the node's own certificate.
        """
        listener.settimeout(0)
        listener.listen(BACKLOG)
        return asyncio.create_task(self._accept(listener, choose))

    async def _accept(self, listener: socket.socket, choose: ContextChooser | None) -> None:
        loop = asyncio.get_running_loop()
        with listener:
            async with aclosing(network.accept_connections(listener)) as connections:
                async for sock in connections:
                    handshake = loop.create_task(self._perform_tls_handshake(sock, choose))
                    self._handshakes[handshake] = loop.time()
                    handshake.add_done_callback(self._handshakes.pop)
                    await self._wait_for_handshake_slot()

    async def _wait_for_handshake_slot(self) -> None:
        """Wait for a free handshake slot; the oldest is cancelled after `IDLE_SECONDS`."""
        while len(self._handshakes) >= max(
            max_connections() - len(self.state.connections), _SPARE_HANDSHAKES
        ):
            oldest, since = next(iter(self._handshakes.items()))
            if since + IDLE_SECONDS <= loop_time():
                oldest.cancel()
            await asyncio.wait([oldest], timeout=_POLL_SECONDS)

    async def _perform_tls_handshake(
        self, sock: socket.socket, choose: ContextChooser | None
    ) -> None:
        try:
            context = self.config.ssl if choose is None else await choose(sock)
        except asyncio.CancelledError:
            sock.close()
            raise
        with contextlib.suppress(OSError):  # no TLS, untrusted certificate, or disconnect
            await asyncio.get_running_loop().connect_accepted_socket(
                self._protocol_factory,
                sock,
                ssl=context,
                ssl_shutdown_timeout=_TLS_CLOSING_SECONDS,
            )

    async def stop(self) -> None:
        """Stop accepting connections, and wait until all requests are finished or aborted."""
        if not self._closers:
            return
        while self._closers:
            self._closers.pop()()
        if self._handshakes:
            for late in (await asyncio.wait(self._handshakes, timeout=IDLE_SECONDS))[1]:
                late.cancel()
        connections, tasks = cast("set[BoundedProtocol]", self.state.connections), self.state.tasks
        async with time_limit(URGENT_DRAIN_SECONDS if self.is_stop_urgent else DRAIN_SECONDS):
            await asyncio.sleep(_POLL_SECONDS)  # let newly accepted connections register
            while connections or tasks:
                for connection in tuple(connections):
                    connection.shutdown()
                await asyncio.sleep(_POLL_SECONDS)
            return
        # A client retries after a broken connection, but would treat an error as final.
        log.warning("requests did not finish in time and are being aborted", requests=len(tasks))
        for connection in tuple(connections):
            connection.abort()
        await asyncio.sleep(_POLL_SECONDS)
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=_CANCEL_SECONDS)  # they may still use the store


def make_server(settings: Settings, gate: StartupGate) -> WebServer:
    """Return the web server of a node, which may still be starting."""
    cors = Cors(frozenset(settings.cors_origins))
    pages = ConsolePages(has_console=settings.console)
    app = App(gate, endpoints(has_console=settings.console), cors, pages)
    if settings.tls_cert and (former := DataFolder(settings.data).certificate_path).exists():
        log.warning(
            "this node used --tls auto before. Devices that signed in then reject the certificate "
            "of --tls-cert and stop syncing. Run `aeorsync login URL` on each, or go back to "
            "--tls auto. To end this warning, delete the former certificate",
            former_certificate=str(former),
        )
    try:
        config = uvicorn.Config(
            app,
            http=NodeProtocol,
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            # Rate limits and audits use the client's address. Only trusted proxies may state it;
            # any other client could claim any address.
            proxy_headers=bool(settings.trusted_proxies),
            forwarded_allow_ips=with_ipv4_mapped(settings.trusted_proxies),
            timeout_keep_alive=KEEP_ALIVE_SECONDS,
            ssl_certfile=settings.tls_cert,
            ssl_keyfile=settings.tls_key,
            ssl_context_factory=_auto_tls_context_factory(settings) if settings.tls else None,
        )
        config.load()
    except (OSError, ssl.SSLError) as error:
        text = (
            f"the TLS certificate {settings.tls_cert} with the key {settings.tls_key} cannot be"
            f" used: {error.strerror or error}"
        )
        raise StartupError(text, Exit.TLS) from error
    return WebServer(config)


def _auto_tls_context_factory(settings: Settings) -> Callable[[object, object], ssl.SSLContext]:
    """Return the TLS context factory of a node that issues its own certificate.

    Until the node knows its cluster's key, it presents the certificate of its last run. On the
    first start it has none, and handshakes fail.
    """

    def make(_config: object, _default: object) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with contextlib.suppress(OSError):
            context.load_cert_chain(DataFolder(settings.data).certificate_path)
        return context

    return make


def listen(settings: Settings) -> list[socket.socket]:
    """Listen at all addresses of ``--host``, at ``--port``; see `listen_at`."""
    return listen_at(settings.host, settings.port, "--port")


@contextmanager
def listen_on_cluster_port(settings: Settings) -> Iterator[list[socket.socket]]:
    """Listen on ``--cluster-port`` within the block. Yield no sockets if it is not set."""
    with ExitStack() as stack:
        port = settings.cluster_port
        sockets = listen_at(settings.host, port, "--cluster-port") if port else []
        yield [stack.enter_context(one) for one in sockets]


def listen_at(host: str, port: int, flag: str) -> list[socket.socket]:
    """Listen on one port at all addresses of a host. The caller closes the sockets.

    Port 0 selects a free port. ``flag`` is the option that sets the port, for the error message.
    The call fails if the port is in use at any address, or if this machine has none of the
    addresses.
    """
    try:
        return _listen(host, port)
    except UnicodeError as error:
        text = (
            f"cannot listen on {host}: it is not a valid host name or address; choose another "
            "--host"
        )
        raise config_error(text) from error
    except OSError as error:
        where = f"{host}:{port}"
        if error.errno == errno.EADDRINUSE:
            text = (
                f"{where} is in use; stop the program that listens there, or choose another {flag}"
            )
        else:
            text = f"cannot listen on {where}: {error.strerror}"
        raise StartupError(text, Exit.PORT_IN_USE) from error


def _listen(host: str, port: int) -> list[socket.socket]:
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    addresses = list(dict.fromkeys((family, address) for family, _, _, _, address in found))
    listeners: list[socket.socket] = []
    absent: OSError | None = None
    with ExitStack() as opened:
        for family, (name, _, *scope) in addresses:
            try:
                listener = _open_listener(
                    family, (name, port, *scope), is_alone=len(addresses) == 1
                )
            except OSError as error:
                # A host name may have addresses that this machine lacks, such as ::1 without IPv6.
                if error.errno not in _ADDRESS_UNAVAILABLE_ERRNOS:
                    raise
                absent = error
            else:
                listeners.append(opened.enter_context(listener))
                port = listener.getsockname()[1]
        opened.pop_all()
    if not listeners and absent is not None:
        raise absent
    return listeners


def _open_listener(
    family: socket.AddressFamily, address: tuple[object, ...], *, is_alone: bool
) -> socket.socket:
    # With an explicit protocol, asyncio disables Nagle's algorithm, which would delay responses.
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        network.prepare_listener(listener, address, is_dual_stack=is_alone)
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener
