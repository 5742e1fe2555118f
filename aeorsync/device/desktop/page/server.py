"""Serves the page on a loopback port that the system chooses, in a thread of its own."""

import asyncio
import socket
from contextlib import AsyncExitStack
from functools import partial
from typing import Final, Self, cast

import uvicorn
from uvicorn.server import ServerState

from aeorsync.device.desktop.page import links
from aeorsync.device.desktop.page.app import PageApp
from aeorsync.node.server.http1 import BoundedProtocol
from aeorsync.runtime.concurrency.loop_thread import LoopThread
from aeorsync.system import network

_BACKLOG: Final = 128
_KEEP_ALIVE_S: Final = 60


class PageServer:
    """The page's server. `links.create_link` works from `start` until `stop`. Blocking."""

    def __init__(self) -> None:
        self.port = 0
        self._thread = LoopThread()
        self._resources = AsyncExitStack()

    def start(self) -> None:
        """Start serving. Raises `BusyError` if this user's page is already being served."""
        try:
            self._thread.run(self._start())
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        """Close all connections, and invalidate all links and tokens. Idempotent."""
        self._thread.run(self._resources.aclose())
        self._thread.close()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    async def _start(self) -> None:
        resources = self._resources
        listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        resources.enter_context(listener)
        network.prepare_listener(listener, (links.HOST, 0), is_dual_stack=False)
        listener.listen(_BACKLOG)
        self.port = listener.getsockname()[1]
        app, state = PageApp(self.port), ServerState()
        resources.push_async_callback(app.close)
        resources.push_async_callback(_abort_requests, state)
        config = uvicorn.Config(
            app,
            http=BoundedProtocol,
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            timeout_keep_alive=_KEEP_ALIVE_S,
        )
        config.load()
        protocol = partial(BoundedProtocol, config, state, {})
        resources.callback(await network.serve(listener.dup(), protocol, _BACKLOG))
        resources.enter_context(links.publish_port(self.port))


async def _abort_requests(state: ServerState) -> None:
    """End all requests now, because event streams never finish."""
    await asyncio.sleep(0)  # let newly accepted connections register
    for connection in tuple(cast("set[BoundedProtocol]", state.connections)):
        connection.abort()
    for task in state.tasks:
        task.cancel()
    await asyncio.gather(*state.tasks, asyncio.sleep(0), return_exceptions=True)
