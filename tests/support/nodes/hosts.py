"""In-process servers with the complete API, which start much faster than node processes.

A host is a node with its data folder. Clients call it through `HookedTransport`, whose hook can
fail at any request. Two hosts sync with the same cycle as real peer connections. The data folder
can be backed up and restored.
"""

import shutil
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Self, cast

import httpx
from blake3 import blake3

from aeorsync import AsyncClient
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.pull.cycle import PeerContext, run_cycle
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.connection import Connection
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import SystemClock, WallClock
from tests.support.api.nodes import RunningNode, running
from tests.support.storage.repositories import open_repository
from tools.simulation import cluster

Hook = Callable[[str, bool], Awaitable[None] | None]
"""Called before each request (False) and after its response (True). It may raise."""


class KilledError(BaseException):
    """Simulates ``kill -9`` of the client. The product must never catch this exception."""


class HookedTransport(httpx.AsyncBaseTransport):
    """Connects one client to one host without a socket."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.hook: Hook | None = None

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        await self._call_hook(request.url.path, is_done=False)
        inner = httpx.ASGITransport(self.host.here.app, raise_app_exceptions=False)
        response = await inner.handle_async_request(request)
        await self._call_hook(request.url.path, is_done=True)
        return response

    async def _call_hook(self, path: str, *, is_done: bool) -> None:
        if self.hook is not None and (waiting := self.hook(path, is_done)) is not None:
            await waiting


class Host:
    """A node with its own data folder. Enter it in the event loop of its clients."""

    def __init__(
        self, folder: Path, number: int, wall: WallClock | None = None, **changes: object
    ) -> None:
        """Make its folder; ``changes`` are fields of `Node`."""
        self.folder = folder
        self.number = number
        self.wall = wall or SystemClock()
        self.changes = changes
        self._stack = AsyncExitStack()
        folder.parent.mkdir(parents=True, exist_ok=True)
        open_repository(folder, number, self.wall).close()

    @property
    def repository(self) -> Repository:
        """The node's repository."""
        return self.here.node.repository

    async def start(self) -> None:
        """Start the node."""
        self.here: RunningNode = await self._stack.enter_async_context(
            running(self.folder, wall=self.wall, **self.changes)
        )

    async def stop(self) -> None:
        """Stop the node."""
        await self._stack.aclose()

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    def client(self, wire: HookedTransport | None = None, token: str | None = None) -> AsyncClient:
        """Return a client without retries, which uses the root token by default."""
        bearer = token or self.here.token
        connection = Connection("http://node", lambda: bearer, wire or HookedTransport(self))
        return AsyncClient("", connection=connection, patience_s=0)

    async def back_up(self) -> None:
        """Back up the data folder while the node is stopped."""
        await self.stop()
        shutil.rmtree(self._backup_path, ignore_errors=True)
        shutil.copytree(self.folder, self._backup_path)
        await self.start()

    async def restore_backup(self) -> None:
        """Restore the data folder from the last backup."""
        await self.stop()
        shutil.rmtree(self.folder)
        shutil.copytree(self._backup_path, self.folder)
        await self.start()

    async def replace_signing_key(self) -> None:
        """Restart the node with a new signing key. API keys stay valid, but tokens do not."""
        node = self.here.node
        secret = blake3(node.seal_secret).digest()
        await self.stop()
        self.changes |= {
            "signing_key": SigningKey(secret),
            "seal_secret": secret,
            "previous_fingerprints": (node.cluster, *node.previous_fingerprints),
        }
        await self.start()

    @property
    def _backup_path(self) -> Path:
        return self.folder.with_name(f"{self.folder.name}.copy")


async def pull(asker: Host, server: Host) -> None:
    """Run a complete pull cycle from ``server`` to ``asker``."""
    context = PeerContext(
        asker.repository,
        cast("PeerClient", cluster.Wire(server.repository)),
        PeerConnectionRecord(id=server.number, address="http://peer", node_id=server.number),
        None,
        server.repository.database_id,
        asker.wall.now_ms(),
        wants_knowledge=True,
    )
    await run_cycle(context)
