"""Two linked nodes: ours is real, and its peer is a `FakePeer`.

`linked` runs one bare link between them, and `Network.member` all that a node has around its
links. Single cycles are in `tests.support.cycles`.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aeorsync.cluster.links.context import LinkContext
from aeorsync.cluster.links.link import Link
from aeorsync.cluster.links.session import keep_connected
from aeorsync.cluster.member import Member
from aeorsync.cluster.peers.records import (
    CursorRecord,
    LinkRecord,
    LinkStore,
    PeerState,
    SyncStatus,
)
from aeorsync.core.paths import parse
from aeorsync.core.versions import Content
from aeorsync.errors import ConflictError
from aeorsync.remote.connection import Connection, TokenFactory
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.storage.changes.operations import FileState, put_file
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.records.node_facts import NodeFacts
from aeorsync.storage.repository import Repository
from aeorsync.wire.peers import PeerTerms
from tests.support.clock import FakeClock
from tests.support.cycles import context
from tests.support.loops import beside, until
from tests.support.peer import ADDRESS, FakePeer
from tests.support.repositories import entry_at, get
from tests.support.versionless import versionless_peers

NOW = 1_700_000_000_000
MIB = 1 << 20
B, C = "http://b:1", "http://c:1"
SORRY = (500, b'{"error":"sorry"}')


@asynccontextmanager
async def linked(
    ours: Repository,
    peer: FakePeer,
    *,
    interval: float = 60,
    commits: Bus[Committed] | None = None,
    **terms: Any,
) -> AsyncIterator[Link]:
    """A link with these terms; it begins to connect at the first ``await``."""

    async def claim(_: Link, node: int) -> None:
        if node == ours.head.node:
            raise ConflictError("that address leads to this node itself")

    async def nowhere(_: LinkRecord) -> None:
        pass

    site = LinkContext(
        ours, ours.head.node, FakeClock(), peer.remote, interval, lambda: 0.0, commits=commits
    )
    record = LinkRecord(id=1, address=ADDRESS, **terms)
    LinkStore(ours).save(record)
    link = Link(site, record, claim)
    async with beside(keep_connected(link, nowhere, versionless_peers(ours))):
        yield link


def status(link: Link) -> SyncStatus:
    """How its cycles went."""
    return link.peer_state().sync_status


async def settled(link: Link, peer: FakePeer) -> None:
    """Wait until it listens to the peer, and has no cycle left to run."""
    await until(lambda: link.is_active and peer.listeners)
    await link.wait_for_pull()


async def arrived(repository: Repository, path: str) -> None:
    """Wait until a file is there."""
    await until(lambda: get(repository, path) is not None)


@dataclass
class Network:
    """Our node, who answers it at which address, and whom it has called."""

    ours: Repository
    peers: dict[str, FakePeer]
    dialed: list[str] = field(default_factory=list)

    def unstarted(self, wall: WallClock | None = None, facts: NodeFacts | None = None) -> Member:
        """Our node before it runs."""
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
        """Our node while it runs; it has pulled from these addresses."""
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
    """Add a peer, and wait until it was pulled from."""
    await member.add_peer(address, PeerTerms(**terms))
    await until(lambda: any(one.last_sync_at for one in member.peers() if one.address == address))


def state(member: Member) -> PeerState:
    """That of its only link."""
    [only] = member.peers()
    return only


def recorded(ours: Repository, peer: FakePeer) -> CursorRecord | None:
    """How far we have followed the peer."""
    return LinkStore(ours).cursor(context(ours, peer).link)


def put_each(repository: Repository, bodies: dict[str, bytes]) -> None:
    """Write many small files in one commit."""
    contents = {parse(path): repository.store_small(body) for path, body in bodies.items()}
    repository.commit(
        lambda draft: [
            put_file(draft, path, FileState(content, "text/plain"))
            for path, content in contents.items()
        ]
    ).result(timeout=30)


def content_of(repository: Repository, path: str) -> Content:
    """That of the only version at a path."""
    return entry_at(repository, path).versions[0].content


def versions_in_conflict(repository: Repository) -> list[bytes]:
    """The bytes of all sides of its only conflict."""
    [conflict] = repository.conflicts()
    return sorted(b"".join(repository.read(v.content)) for v in conflict.entry.versions)


def ids_of(repository: Repository, path: str) -> list[bytes]:
    """The chunks of a file, in their order."""
    return [name for _, name, _ in repository.references(content_of(repository, path))]
