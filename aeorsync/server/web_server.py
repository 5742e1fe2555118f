"""Makes the web server of a node: Uvicorn with our own HTTP/1.1 protocol."""

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Generator

import uvicorn

from aeorsync.api.app import App
from aeorsync.api.console.pages import Pages
from aeorsync.api.web.cors import Cors
from aeorsync.api.web.startup_gate import StartupGate
from aeorsync.config.settings import Exit, Settings
from aeorsync.errors import StartupError
from aeorsync.server.addresses import spellings
from aeorsync.server.endpoints import endpoints
from aeorsync.server.http1 import BoundedProtocol
from aeorsync.server.listeners import BACKLOG
from aeorsync.storage.data_folder import DataFolder

DRAIN_SECONDS = 20
KEEP_ALIVE_SECONDS = 150
"""Longer than proxies keep an idle connection (Caddy: 120 s), so that the proxy closes it first. A
node could close it just as the proxy sends a request, which a proxy cannot repeat."""


class WebServer(uvicorn.Server):
    """Uvicorn without its signal handlers; ours make a clean stop exit with 0.

    It is told to stop, and so need not look ten times a second whether it has to.
    """

    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self._stops = asyncio.Event()

    def stop(self) -> None:
        """Take no more connections, and end when all requests are answered."""
        self.should_exit = True
        self._stops.set()

    async def main_loop(self) -> None:
        """Keep the date of answers right until `stop` is called."""
        while not await self.on_tick(0):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await self._stops.wait()

    @contextlib.contextmanager
    def capture_signals(self) -> Generator[None, None, None]:
        """Handle no signals."""
        yield


def make_server(settings: Settings, gate: StartupGate) -> WebServer:
    """Return the web server of a node, which may still be starting."""
    cors = Cors(frozenset(settings.cors_origins))
    pages = Pages(has_console=settings.console)
    app = App(gate, endpoints(has_console=settings.console), cors, pages)
    try:
        config = uvicorn.Config(
            app,
            http=BoundedProtocol,
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            server_header=False,
            # Rate limits and audits use the client's address. Only trusted proxies may state it;
            # any other client could claim any address.
            proxy_headers=bool(settings.trusted_proxies),
            forwarded_allow_ips=spellings(settings.trusted_proxies),
            backlog=BACKLOG,
            timeout_keep_alive=KEEP_ALIVE_SECONDS,
            timeout_graceful_shutdown=DRAIN_SECONDS,
            ssl_certfile=settings.tls_cert,
            ssl_keyfile=settings.tls_key,
            ssl_context_factory=_own_context(settings) if settings.tls else None,
        )
        config.load()
    except (OSError, ssl.SSLError) as error:
        text = (
            f"the TLS certificate {settings.tls_cert} with the key {settings.tls_key} cannot be"
            f" used: {error.strerror or error}"
        )
        raise StartupError(text, Exit.TLS) from error
    return WebServer(config)


def _own_context(settings: Settings) -> Callable[[object, object], ssl.SSLContext]:
    """Return what makes the TLS context of a node that makes its own certificate.

    Until the node knows its cluster's key, it shows the certificate of its last run. In a first
    start it has none, and handshakes fail.
    """

    def make(_config: object, _default: object) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with contextlib.suppress(OSError):
            context.load_cert_chain(DataFolder(settings.data).certificate)
        return context

    return make
