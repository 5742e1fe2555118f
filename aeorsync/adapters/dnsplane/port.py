"""Runs the cluster port: takes connections, and does what their messages ask for."""

import asyncio
import socket
from asyncio import StreamReader, StreamWriter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final

from aeorsync.adapters.dnsplane import messages as wire
from aeorsync.adapters.dnsplane.admin import Admin
from aeorsync.adapters.dnsplane.records import RecordFiles, take_snapshot
from aeorsync.adapters.dnsplane.senders import Senders
from aeorsync.adapters.dnsplane.session import Session
from aeorsync.api.state.node import Node
from aeorsync.config.settings import Settings
from aeorsync.errors import AeorError
from aeorsync.runtime import bridge
from aeorsync.runtime.log import get_logger

MAX_CONNECTIONS: Final = 100
_CLOSE_S: Final = 5.0
_log = get_logger(__name__)


class ClusterPort:
    """What the clients of the port share. Belongs to one event loop."""

    def __init__(self, node: Node, given: Settings, settings: Settings) -> None:
        """``given`` is what the node was started with; ``settings`` have the changes since."""
        self._node = node
        self._admin = Admin(node, given, settings)
        self._files = RecordFiles(node.repository)
        self._senders = Senders(self._files)
        self._turn = asyncio.Lock()
        self._connections: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def serving(self, listeners: Sequence[socket.socket]) -> AsyncIterator[None]:
        """Take connections at some sockets, until the end of the block."""
        if listeners and not self._admin.token:
            _log.warning("the cluster port lets nobody in: AEORSYNC_CLUSTER_TOKEN is not set")
        servers = [
            await asyncio.start_server(self._connected, sock=one.dup()) for one in listeners
        ]
        try:
            yield
        finally:
            for server in servers:
                server.close()
            for task in self._connections:
                task.cancel()
            if self._connections:
                await asyncio.wait(self._connections)

    async def _connected(self, reader: StreamReader, writer: StreamWriter) -> None:
        task = asyncio.current_task()
        if task is None or len(self._connections) >= MAX_CONNECTIONS:
            writer.transport.abort()
            return
        self._connections.add(task)
        caller = str((writer.get_extra_info("peername") or ("unknown",))[0])
        try:
            session = Session(reader, writer, caller, self._node.limits.budget)
            await session.run(lambda: self._admin.token, self._answer)
        finally:
            self._connections.discard(task)
            await _close(writer)

    async def _answer(self, message: wire.Asked) -> wire.Answer | None:
        if isinstance(message, wire.Ping):
            return wire.Pong()
        if isinstance(message, wire.Pull):
            async with self._turn:
                return await bridge.run(self._senders.own_snapshot, self._node.wall.now_ms())
        if isinstance(message, wire.AdminChange):
            return await self._admin.apply(message)
        if isinstance(message, wire.Snapshot):
            async with self._turn:
                await bridge.run(self._take, message)
        return None

    def _take(self, snapshot: wire.Snapshot) -> None:
        """Take the records of another node; errors are logged, since nothing answers them."""
        sender = snapshot.node_id
        try:
            if not self._senders.is_news(snapshot):
                _log.info("records known already", sender=sender, seq=snapshot.seq)
                return
            records = snapshot.records or ()
            at_s = snapshot.timestamp_unix
            changed = take_snapshot(self._files, sender, records, at_s)
            self._senders.note(snapshot)
        except AeorError as error:
            _log.warning("records not taken", sender=sender, reason=error.message)
        else:
            _log.info("records taken", sender=sender, records=len(records), changed=changed)


async def _close(writer: StreamWriter) -> None:
    """Close a connection, once the client has read its last answer."""
    writer.close()
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(_CLOSE_S):
            await writer.wait_closed()
    writer.transport.abort()
