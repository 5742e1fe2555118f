"""Helpers for two connected nodes: a real local node and a `FakePeer`.

`run_peer_connection` runs a single peer connection between them. `Network.member` runs a complete
cluster member. Helpers for single cycles are in `tests.support.cluster.cycles`.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aeorsync.core.paths import parse
from aeorsync.core.versions import Content
from aeorsync.errors import ConflictError
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.connections.session import keep_connected
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.records import (
    CursorRecord,
    PeerConnectionRecord,
    PeerConnectionStore,
)
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.connection import Connection, TokenFactory
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.wire.peer_states import PeerState, SyncStatus
from aeorsync.wire.peers import PeerSettings
from tests.support.aeordb.versionless import versionless_peers
from tests.support.cluster.cycles import context
from tests.support.cluster.peer import ADDRESS, FakePeer
from tests.support.storage.repositories import entry_at, get
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import in_background, until

NOW = 1_700_000_000_000
MIB = 1 << 20
B, C = "http://b:1", "http://c:1"
SORRY = (500, b'{"error":"sorry"}')


@asynccontextmanager
async def run_peer_connection(
    ours: Repository,
    peer: FakePeer,
    *,
    interval: float = 60,
    commits: Bus[Committed] | None = None,
    **terms: Any,
) -> AsyncIterator[PeerConnection]:
    """Run a peer connection with the given settings. It connects at the first ``await``."""

    async def claim(_: PeerConnection, node: int) -> None:
        if node == ours.head.node:
            raise ConflictError("that address leads to this node itself")

    async def nowhere(_: PeerConnectionRecord) -> None:
        pass

    site = PeerConnectionContext(
        ours, ours.head.node, FakeClock(), peer.remote, interval, lambda: 0.0, commits=commits
    )
    record = PeerConnectionRecord(id=1, address=ADDRESS, **terms)
    PeerConnectionStore(ours).save(record)
    connection = PeerConnection(site, record, claim)
    async with in_background(keep_connected(connection, nowhere, versionless_peers(ours))):
        yield connection


def status(connection: PeerConnection) -> SyncStatus:
    """Return the sync status of a peer connection."""
    return connection.peer_state().sync_status


async def wait_until_idle(connection: PeerConnection, peer: FakePeer) -> None:
    """Wait until the connection listens to the peer and has no pending cycle."""
    await until(lambda: connection.is_active and peer.listeners)
    await connection.wait_for_pull()


async def wait_for_file(repository: Repository, path: str) -> None:
    """Wait until a file exists."""
    await until(lambda: get(repository, path) is not None)


@dataclass
class Network:
    """The local node, the peer at each address, and the addresses dialed so far."""

    ours: Repository
    peers: dict[str, FakePeer]
    dialed: list[str] = field(default_factory=list)

    def unstarted(
        self, wall: WallClock | None = None, facts: NodeMetadata | None = None
    ) -> Member:
        """Return the local node without starting it."""
        return Member(
            self.ours,
            lambda: "token",
            wall or FakeClock(),
            sync_interval_s=60,
            versionless=versionless_peers(self.ours),
            own_url="http://me:1",
            facts=facts,
            dial=self._dial,
            jitter=lambda: 0.0,
        )

    @asynccontextmanager
    async def member(self, *addresses: str, **given: Any) -> AsyncIterator[Member]:
        """Run the local node, after an initial pull from the given addresses."""
        member = self.unstarted(**given)
        await member.start()
        try:
            for address in addresses:
                await add(member, address)
            yield member
        finally:
            await member.stop()

    def _dial(self, address: str, mint: TokenFactory | None) -> PeerClient:
        self.dialed.append(address)
        peer = self.peers.get(address) or FakePeer(self.ours, down=True)
        return PeerClient(Connection(address, mint, peer))


async def add(member: Member, address: str, **terms: Any) -> None:
    """Add a peer and wait for the first pull."""
    await member.add_peer(address, PeerSettings(**terms))
    await until(lambda: any(one.last_sync_at for one in member.peers() if one.address == address))


def state(member: Member) -> PeerState:
    """Return the state of the member's only peer."""
    [only] = member.peers()
    return only


def saved_cursor(ours: Repository, peer: FakePeer) -> CursorRecord | None:
    """Return the saved cursor for the peer."""
    return PeerConnectionStore(ours).pull_position(context(ours, peer).connection)


def put_each(repository: Repository, bodies: dict[str, bytes]) -> None:
    """Write many small files in one commit."""
    contents = {parse(path): repository.store_bytes(body) for path, body in bodies.items()}
    repository.commit(
        lambda draft: [
            put_file(draft, path, FileState(content, "text/plain"))
            for path, content in contents.items()
        ]
    ).result(timeout=30)


def content_of(repository: Repository, path: str) -> Content:
    """Return the content of the only version at a path."""
    return entry_at(repository, path).versions[0].content


def versions_in_conflict(repository: Repository) -> list[bytes]:
    """Return the contents of all versions of the repository's only conflict."""
    [conflict] = repository.conflicts()
    return sorted(b"".join(repository.read(v.content)) for v in conflict.entry.versions)


def chunk_ids_of(repository: Repository, path: str) -> list[bytes]:
    """Return the chunk ids of a file, in order."""
    return [name for _, name, _ in repository.references(content_of(repository, path))]
