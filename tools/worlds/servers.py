"""Runs real nodes in a thread of this process, at addresses that persist across scenarios.

`aeorsync sync` runs in the main thread and connects to the nodes over loopback, like any other
client. Each scenario gets empty nodes at the same addresses, which takes a few milliseconds.
"""

import asyncio
import socket
import threading
from collections.abc import Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Self

import uvicorn
from starlette.types import Receive, Scope, Send

from aeorsync.core.auth.api_keys import KeyRecord, KeyRule
from aeorsync.core.auth.tokens import SYNC_SCOPE, SigningKey
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse
from aeorsync.core.versions import Kind, Version, decode_entry
from aeorsync.core.write_permissions import EVERYTHING
from aeorsync.node.cluster.peers.scope import WriteRights
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.connection import Connection
from aeorsync.remote.peer import PeerClient
from tests.support.nodes.hosts import HookedTransport, Host
from tests.support.timing.clock import FastForwardClock
from tools.histories.histories import Link
from tools.worlds.truth import Place, file_text, link_text

CLUSTER: Final = 2
"""Nodes that belong together; there is an address for one more."""
_PATIENCE_S: Final = 60.0


class Addresses:
    """A thread with an event loop, and one listener for each node."""

    def __init__(self) -> None:
        """Listen."""
        self.loop = asyncio.new_event_loop()
        self.nodes: list[Host] = []
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        self._sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(CLUSTER + 1)]
        self._servers = [uvicorn.Server(self._config(number)) for number in range(CLUSTER + 1)]
        self._ends = [
            asyncio.run_coroutine_threadsafe(server.serve(sockets=[one]), self.loop)
            for server, one in zip(self._servers, self._sockets, strict=True)
        ]

    def _config(self, number: int) -> uvicorn.Config:
        async def app(scope: Scope, receive: Receive, send: Send) -> None:
            await self.nodes[number].here.app(scope, receive, send)

        return uvicorn.Config(app, log_config=None, lifespan="off", ws="none", access_log=False)

    def url(self, number: int) -> str:
        """Where a node answers."""
        return f"http://127.0.0.1:{self._sockets[number].getsockname()[1]}"

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Do something in the event loop of the nodes."""
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(_PATIENCE_S)

    def close(self) -> None:
        """End the listeners and the thread."""
        for server in self._servers:
            server.should_exit = server.force_exit = True
        for end in self._ends:
            with suppress(Exception):
                end.result(_PATIENCE_S)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(_PATIENCE_S)
        self.loop.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Member(Link):
    """A node's view of the other node, including the paths that the other node may write."""

    def __init__(self, servers: Servers, number: int) -> None:
        super().__init__(servers, number)  # type: ignore[arg-type]  # it has what a link asks for
        self.node_id = number + 1
        self._servers = servers

    @property
    def rights(self) -> WriteRights:  # type: ignore[override]  # of this world, not of all
        """Where each node may write."""
        here = self._servers.hosts[self.node_id - 1].repository
        return WriteRights(self.node_id, lambda: here.policies.table)

    async def trigger_sync(self) -> None:
        """Hear what the other node has, if it may say anything."""
        if 2 - self.node_id not in self._servers.closed:
            await super().trigger_sync()

    def dial_restricted_peers(self) -> list[PeerClient]:
        """The other node, if it may not write everywhere."""
        rights = self.rights
        hosts = [
            one for one in self._servers.hosts if rights.writable_paths(one.number) != EVERYTHING
        ]
        return [
            PeerClient(
                Connection(
                    "http://peer", lambda: here.mint(scope=SYNC_SCOPE), HookedTransport(host)
                )
            )
            for host in hosts
            if host.number != self.node_id and (here := host.here)
        ]


class Servers:
    """The two nodes of a scenario. They form a cluster and sync only on demand.

    Attributes:
        clock: The nodes' clock.
        hosts: The nodes, in the form that `tools.histories.histories.Link` expects.
        is_cut: Whether the nodes are disconnected.
        closed: The indexes of the nodes whose changes are not replicated.
        key: A root key, which both know.
    """

    def __init__(self, addresses: Addresses, base: Path) -> None:
        """Start them in empty data folders."""
        self.addresses = addresses
        self._base = base
        self.is_cut = False
        self.closed: set[int] = set()
        self.clock = FastForwardClock()
        self.hosts = [
            Host(base / f"node{number}", number + 1, self.clock, member=Member(self, number))
            for number in range(CLUSTER)
        ]
        for host in self.hosts:
            addresses.run(host.start())
        addresses.nodes = [*self.hosts]
        self.key, self._record = self.hosts[0].here.make_key()
        _save(self.hosts[1], self._record)

    def key_without(self, path: str) -> str:
        """A key that may do everything but see a folder."""
        denied = (KeyRule(path, "--------"), KeyRule(f"{path}/**", "--------"))
        key, record = self.hosts[0].here.make_key(
            rules=(*denied, KeyRule("/", "crudlify"), KeyRule("/**", "crudlify"))
        )
        _save(self.hosts[1], record)
        return key

    def start_stranger(self) -> int:
        """Start a node of another cluster, which knows the same root key; returns its number."""
        key = SigningKey(bytes(range(32)))
        host = Host(self._base / "stranger", CLUSTER + 1, self.clock, signing_key=key)
        self.addresses.run(host.start())
        self.addresses.nodes.append(host)
        _save(host, self._record)
        return CLUSTER

    def close_to(self, number: int, path: str) -> None:
        """Say that a node may not change a folder: what it takes goes nowhere."""
        writers = [host.number for host in self.hosts if host is not self.hosts[number]]
        for host in self.hosts:
            host.repository.policies.update(parse(path), {"writers": writers}).result(_PATIENCE_S)
        self.closed.add(number)

    def close(self) -> None:
        """Stop them."""
        for host in self.addresses.nodes:
            self.addresses.run(host.stop())

    def exchange(self) -> None:
        """Let each hear what the other has."""
        if not self.is_cut:
            for host in self.hosts:
                self.addresses.run(host.changes["member"].trigger_sync())

    def shown(self, top: str, number: int = 0) -> set[Place]:
        """All contents that a node shows below a path, losers of conflicts included."""
        repository, found = self.addresses.nodes[number].repository, set()
        with repository.view() as view:
            entries = [(key, decode_entry(data)) for key, data in view.walk()]
        for key, entry in entries:
            path = "/" + key.replace(b"\0", b"/").decode()
            if path.startswith(f"{top}/"):
                sight = visible_versions(entry)
                texts = [_text(repository, one) for one in (sight.winner, *sight.losers)]
                place = path.removeprefix(f"{top}/")
                found |= {(text, place) for text in texts if text is not None}
        return found


def _save(host: Host, record: KeyRecord) -> None:
    """Let a node know a key."""
    host.here.node.accounts.save(record).result(_PATIENCE_S)


def _text(repository: Repository, version: Version) -> str | None:
    """What a version holds; None for a deletion or a folder."""
    if version.deleted or version.kind == Kind.DIRECTORY:
        return None
    if version.kind == Kind.SYMLINK:
        return link_text(version.target)
    return file_text(b"".join(repository.read(version.content)))
