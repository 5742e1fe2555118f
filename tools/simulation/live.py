"""One running instance of a simulated node: peer connections, event streams and the HTTP app."""

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from blake3 import blake3

from aeorsync.core.auth import tokens
from aeorsync.core.auth.tokens import ROOT, SigningKey
from aeorsync.core.replication.failure_detector import DetectorSettings
from aeorsync.core.replication.topology import Topology
from aeorsync.errors import AeorError
from aeorsync.node.api.app import App
from aeorsync.node.api.cluster.node_reports import report_to_peers
from aeorsync.node.api.state.files import FileServices
from aeorsync.node.api.state.node import Node as Answering
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.records import PeerConnectionDefaults
from aeorsync.node.cluster.peers.sync_stats import SyncStats
from aeorsync.node.cluster.rotation.follower import RotationFollower
from aeorsync.node.server.endpoints import ENDPOINTS
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.node.storage.tree.views import PinnedViews
from aeorsync.remote.connection import Connection, TokenFactory
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import randomness
from aeorsync.runtime.concurrency.bus import Bus
from tests.support.aeordb.versionless import versionless_peers
from tools.simulation.net import HERE, Network, Place, Way
from tools.simulation.nodes import Node

KEY = SigningKey(b"k" * 32)
TOKEN_S = 300
SYNC_INTERVAL_S = 30.0
HEARTBEAT_S = 5
"""Heartbeats are most of what idle nodes do, so one every second would take a third more time."""


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """The settings that all nodes of a run share."""

    retention_s: int  # of tombstones
    heartbeat_s: int = HEARTBEAT_S
    topology: Topology | None = None  # None for nodes that publish no metadata
    # Whether each event of the statistics wakes all event streams, as in a real node.
    wakes_streams: bool = True
    upload_limits: Mapping[int, int] = field(default_factory=dict)  # in kB/s, by node id
    replace_after_s: float = PeerConnectionDefaults().replace_after_s


class Live:
    """One running instance of a node, from a start to the next stop.

    Attributes:
        place: Identifies the node and the instance.
        member: The cluster membership with its peer connections. None until the node has started.
        app: The application that handles requests. None while the node is not serving.
        answering: The state that the application works on, once the node has started.
        key: The signing key.
        accounts: The keys and users, once the node has started.
        files: The services of the API, once the node has started.
        rotations: Follows new signing keys. None in runs without rotations.
    """

    def __init__(self, node: Node, network: Network, settings: NodeSettings) -> None:
        self.node = node
        self._facts = None if settings.topology is None else metadata(node.id, settings.topology)
        self.place: Place = (node.id, node.life)
        self.member: Member | None = None
        self.app: App | None = None
        self.answering: Answering | None = None
        self.key = KEY
        self.rotations: RotationFollower | None = None
        self.tasks: list[asyncio.Task[Any]] = []
        self._network = network
        self._settings = settings
        self._stats = SyncStats(wall=node.clock)
        network.place_at(address(node.id), self)

    @property
    def history_writes(self) -> int:
        """The number of rows of the sync history that this instance has added or changed."""
        database = self._stats.history._db
        return 0 if database is None else database.total_changes

    async def start(self) -> None:
        """Run, as `server` does it."""
        node, wall = self.node, self.node.clock
        bus: Bus[Committed] = Bus()
        node.repository.add_commit_listener(bus.publish_threadsafe)
        tally = self._stats
        if self._settings.wakes_streams:
            tally.listen(lambda: bus.publish(Committed(node.repository.head, ())))
        member = Member(
            node.repository,
            mint=self._token,
            wall=wall,
            sync_interval_s=SYNC_INTERVAL_S,
            versionless=versionless_peers(node.repository, wall),
            own_url=address(node.id),
            facts=self._facts,
            tombstone_retention_s=self._settings.retention_s,
            commits=bus,
            dial=self._dial,
            jitter=randomness.fraction,
            stats=tally,
            defaults=PeerConnectionDefaults(
                detector=DetectorSettings(self._settings.heartbeat_s),
                upload_limit=self._settings.upload_limits.get(node.id, 0),
                replace_after_s=self._settings.replace_after_s,
            ),
            rotations=self.rotations,
        )
        accounts = self.accounts = Accounts(node.repository)
        files = self.files = FileServices(node.repository, accounts, self.key, wall)
        files.paging_views = PinnedViews(wall.monotonic)
        answering = Answering(
            repository=node.repository,
            tree=node.repository,
            member=member,
            accounts=accounts,
            files=files,
            signing_key=self.key,
            seal_secret=blake3(
                self.key.seed, derive_key_context="aeorsync 2026 etag seal"
            ).digest(),
            bus=bus,
            wall=wall,
            is_auth_disabled=False,
            jwt_expiry=3600,
            started_ms=wall.now_ms(),
            sync_stats=tally,
            rotations=self.rotations,
        )
        gate = StartupGate(wall)
        await member.start()
        gate.open(answering)
        self.member, self.answering = member, answering
        self.app = App(gate, ENDPOINTS)
        self.tasks.append(asyncio.create_task(report_to_peers(answering)))

    async def asked(self, call: Callable[[Member], Coroutine[Any, Any, object]]) -> None:
        """Somebody wants something of its links; it may refuse."""
        if self.member is not None:
            with suppress(AeorError):
                await call(self.member)

    def _token(self) -> str:
        now = self.node.clock.now_ms() // 1000
        return tokens.mint(
            self.key, subject=ROOT, issued=now, expires=now + TOKEN_S, scope=tokens.SYNC_SCOPE
        )

    def _dial(self, at: str, mint: TokenFactory | None) -> PeerClient:
        return PeerClient(Connection(at, mint, Way(self._network, at)))


def address(node_id: int) -> str:
    """Where a node answers."""
    return f"http://node{node_id}.test"


def metadata(node_id: int, topology: Topology, linked: tuple[int, ...] = ()) -> NodeMetadata:
    """Return the metadata that a node publishes about itself."""
    return NodeMetadata(f"node {node_id}", (address(node_id),), topology=topology, linked=linked)


def here() -> Place | None:
    """Whose code is running."""
    return HERE.get()
