"""Runs a node in the test's process, and sends requests to it."""

import asyncio
from collections.abc import (
    AsyncIterator,
    Callable,
    Collection,
    Coroutine,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import patch
from urllib.parse import unquote

import httpx
import msgspec
import pytest
from blake3 import blake3
from starlette.types import Message

from aeorsync.core.auth import tokens
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule
from aeorsync.core.auth.tokens import ROOT, SYNC_SCOPE, SigningKey
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Content
from aeorsync.node.api.app import App
from aeorsync.node.api.console.pages import ConsolePages
from aeorsync.node.api.state.files import FileServices
from aeorsync.node.api.state.leader import LeaderTracker
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.router import Router
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.acknowledgements.guarantees import ConsistencyGuarantees
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.connections.versionless import VersionlessPeers
from aeorsync.node.cluster.device_reports import DeviceReports
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.members.absence import MissedDeletionGuard
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.overtaking.offers import OvertakingReceiver
from aeorsync.node.cluster.peers.scope import ALL_PATHS, UNRESTRICTED_WRITE_RIGHTS, PeerScope
from aeorsync.node.cluster.placement.rebalancer import NO_MOVES
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.push_receiver import PushReceiver
from aeorsync.node.cluster.safety.table import ReportTable
from aeorsync.node.server.endpoints import ENDPOINTS
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.maintenance.droppable_files import NO_DROPPABLE_FILES, DroppableFiles
from aeorsync.node.storage.records.policies import Policies
from aeorsync.node.storage.records.roles import Roles
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.wire.holdings import HoldingReply
from tests.support.aeordb.versionless import versionless_peers
from tests.support.cluster.guarantees import standalone_guarantees
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import open_repository
from tests.support.timing.clock import FakeClock

EACH_STORE = pytest.mark.parametrize(
    "kept_in",
    ["embedded", pytest.param("shared", marks=pytest.mark.starts_process)],
    indirect=True,
)
"""Runs a module on both stores. ``TEST_STORE=shared`` runs all other modules on the shared store.
"""

KEY = SigningKey(b"k" * 32)
JWT_EXPIRY = 3600
PAGES = ConsolePages()
"""Loaded once, because loading the pages reads a hundred files."""
ROUTER = cache(Router)
"""Made once for each table of routes."""


class FakeSnapshotTrees:
    """A fake that fetches no past versions from peers."""

    async def fetch_contents(self, contents: Sequence[Content]) -> None:
        pass


class FakeConfirmations:
    """Fake holdings: no peer stores files for this node, and it stores none for peers."""

    has_surplus = False

    async def find_releasable_files(self) -> DroppableFiles:
        return NO_DROPPABLE_FILES

    def complete_trees(self, trees: Sequence[str]) -> list[int]:
        del trees
        return []

    async def confirm_stored_files(self, files: Sequence[object]) -> HoldingReply:
        del files
        return HoldingReply([])


class FakePeerConnections:
    """Fake peer connections for a node that has no peers."""

    all: Mapping[int, PeerConnection] = {}

    def active(self) -> list[PeerConnection]:
        """Return no peers."""
        return []

    def records(self) -> list[object]:
        """Return no peers."""
        return []

    def by_node_id(self, node_id: int) -> None:
        """Return no peer."""

    def scope_for(self, node_id: int | None) -> PeerScope:
        """Return the full scope, since no peer has announced one."""
        del node_id
        return ALL_PATHS

    def record_incoming_request(self, node_id: int) -> None:
        """Do nothing, since there are no peers."""

    def record_peer_pull(self, node_id: int) -> None:
        """Do nothing, since there are no peers."""


class StandaloneMember:
    """A fake cluster member for tests that need no cluster."""

    node_id = 7
    is_joining = False
    snapshot_trees = FakeSnapshotTrees()
    confirmations = FakeConfirmations()
    rebalancer = SimpleNamespace(moves=NO_MOVES)
    connections = FakePeerConnections()
    rights = UNRESTRICTED_WRITE_RIGHTS
    downloads = Downloads()
    upload_limit = None
    push_receiver = PushReceiver()
    overtaking_receiver = OvertakingReceiver(push_receiver)
    versionless: VersionlessPeers
    policies: Policies
    roster: Roster
    guarantees: ConsistencyGuarantees
    absence = MissedDeletionGuard(cast("Repository", None), FakeClock(), None)
    rejection = SimpleNamespace(reason=None)

    async def write_rejection_reason(self) -> str | None:
        return None

    def write_rejection_reason_at(self, _: TreePath) -> str | None:
        return None

    def node_names(self) -> dict[int, str]:
        return {}

    def peers(self) -> list[object]:
        return []

    def dial_active_peers(self) -> list[PeerClient]:
        return []

    def dial_restricted_peers(self) -> list[PeerClient]:
        return []

    @property
    def content_fetcher(self) -> StandaloneMember:
        return self

    async def fetch_chunks(self, chunks: Collection[bytes], *_: object) -> bool:
        return not chunks

    async def fetch_files(
        self, contents: Collection[object], **_: object
    ) -> tuple[list[object], None]:
        return [*contents], None


@dataclass
class RunningNode:
    """A running node, with helpers that create tokens, keys, users and clients."""

    node: Node
    app: App

    @property
    def token(self) -> str:
        """A root token that outlives every test, whatever it does to the clock."""
        return self.mint(life=10**9)

    def mint(self, *, life: int = 600, scope: str | None = None, **claims: Any) -> str:
        """A token of this cluster."""
        now = self.node.wall.now_ms() // 1000
        subject = claims.pop("subject", ROOT)
        return tokens.mint(KEY, subject, issued=now - 1, expires=now + life, scope=scope, **claims)

    def make_key(self, **changes: Any) -> tuple[str, KeyRecord]:
        """Save a root key and return its text and record. ``changes`` are record fields.

        If the key belongs to a user who does not exist, that user is created without rules.
        """
        text, record = new_root_key(self.node.wall.now_ms())
        record = msgspec.structs.replace(record, **changes)
        if record.user_id != ROOT and self.node.accounts.users.get(record.user_id) is None:
            self.make_user(user_id=record.user_id)
        self.node.accounts.save(record).result(30)
        return text, record

    def key(self, *rules: tuple[str, str]) -> str:
        """Create a key for root that is restricted by (glob, flags) rules. Return its text."""
        return self.make_key(rules=tuple(KeyRule(*rule) for rule in rules))[0]

    def wait(self, ms: float) -> None:
        """Advance the node's clock."""
        cast("FakeClock", self.node.wall).now += int(ms)

    def make_user(self, **changes: Any) -> UserRecord:
        """The saved record of a user; ``changes`` are fields of the record."""
        now = self.node.wall.now_ms()
        user_id = changes.pop("user_id", None) or seeded_uuid()
        name = changes.pop("username", f"u{user_id.hex[:12]}")
        record = UserRecord(user_id=user_id, username=name, created_at=now, updated_at=now)
        record = msgspec.structs.replace(record, **changes)
        self.node.accounts.users.add(record).result(30)
        return record

    def client(self, token: str | None = None, **headers: str) -> httpx.AsyncClient:
        """Return a client with this bearer token: root's for None, none for an empty string."""
        bearer = self.token if token is None else token
        fields = {"Authorization": f"Bearer {bearer}"} if bearer else {}
        return httpx.AsyncClient(
            transport=httpx.ASGITransport(self.app, raise_app_exceptions=False),
            base_url="http://node",
            headers={**fields, **headers},
        )

    def peer(self) -> httpx.AsyncClient:
        """A client that is another node of the cluster."""
        return self.client(self.mint(scope=SYNC_SCOPE))


@asynccontextmanager
async def running(
    folder: Path,
    *,
    member: object = None,
    wall: WallClock | None = None,
    repository: Repository | None = None,
    **changes: Any,
) -> AsyncIterator[RunningNode]:
    """A node in a folder, or of a repository; ``changes`` are fields of `Node`."""
    clock = wall or FakeClock(1_800_000_000_000)
    repository = repository or open_repository(folder, wall=clock)
    bus: Bus[Committed] = Bus()
    repository.add_commit_listener(bus.publish_threadsafe)
    if member is None:
        member = StandaloneMember()
        member.roles = Roles(repository)
        member.roster = Roster(repository)
        member.versionless = versionless_peers(repository, clock)
    usual = StandaloneMember()
    usual.guarantees = standalone_guarantees(repository, clock)
    usual.roster = getattr(member, "roster", None) or Roster(repository)
    usual.roles = Roles(repository)
    usual.reports = ReportTable(member.node_id, clock)
    usual.device_reports = DeviceReports()
    shared = ("roster", "guarantees", "reports", "device_reports", "roles")
    for name in (*shared, "write_rejection_reason", "write_rejection_reason_at"):
        if not hasattr(member, name):
            setattr(member, name, getattr(usual, name))
    accounts = Accounts(repository)
    node = Node(
        repository=repository,
        tree=repository,
        member=cast("Member", member),
        accounts=accounts,
        files=FileServices(repository, accounts, KEY, clock),
        signing_key=KEY,
        seal_secret=blake3(KEY.seed, derive_key_context="test seal").digest(),
        bus=bus,
        wall=clock,
        is_auth_disabled=False,
        jwt_expiry=JWT_EXPIRY,
        started_ms=clock.now_ms(),
        folder=folder,
        leader=LeaderTracker(repository.catch_up),
    )
    node = replace(node, **changes)
    gate = StartupGate(clock)
    gate.open(node)
    with patch("aeorsync.node.api.app.Router", ROUTER):
        app = App(gate, ENDPOINTS, pages=PAGES)
    try:
        yield RunningNode(node, app)
    finally:
        bus.close()
        repository.close()


@pytest.fixture
def loop() -> Iterator[asyncio.Runner]:
    """An event loop for the whole of a test."""
    with asyncio.Runner() as runner:
        yield runner


class NodeClient:
    """Calls a node from a test that is not async."""

    def __init__(self, runner: asyncio.Runner, here: RunningNode) -> None:
        self._runner = runner
        self.here = here
        self.client = here.client()

    @property
    def repository(self) -> Repository:
        return self.here.node.repository

    def __call__(self, method: str, url: str, **fields: Any) -> httpx.Response:
        """Send a request as root. ``token`` selects another caller, and "" is anonymous."""
        token = fields.pop("token", None)
        request = self.client.build_request(method, url, **fields)
        if token is not None:
            del request.headers["authorization"]
        if token:
            request.headers["authorization"] = f"Bearer {token}"
        return self.run(self.client.send(request))

    def status(self, method: str, url: str, **fields: Any) -> int:
        """Return the status code of the response."""
        return self(method, url, **fields).status_code

    def json(self, method: str, url: str, **fields: Any) -> Any:
        """Return the JSON body of the response, which must be successful."""
        reply = self(method, url, **fields)
        assert reply.is_success, reply.text
        return reply.json()

    def read(self, path: str, **fields: Any) -> bytes | None:
        """The bytes of a file; None where none is found."""
        reply = self("GET", f"/files{path}", **fields)
        assert reply.status_code in {200, 404}, reply.text
        return reply.content if reply.status_code == 200 else None

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run something in the event loop of the node."""
        return self._runner.get_loop().run_until_complete(work)

    def raw(
        self, method: str, path: bytes, body: bytes = b"", token: str | None = None
    ) -> httpx.Response:
        """Send a request with a raw path that bypasses URL parsing."""
        bearer = f"Bearer {token}" if token else self.client.headers["authorization"]
        scope = {
            "type": "http",
            "method": method,
            "path": unquote(path.decode("ascii")),
            "raw_path": path,
            "query_string": b"",
            "headers": [
                (b"authorization", bearer.encode()),
                (b"content-length", b"%d" % len(body)),
            ],
        }
        sent: list[Message] = []

        async def receive() -> Message:
            return {"type": "http.request", "body": body, "more_body": False}

        async def send(message: Message) -> None:
            sent.append(message)

        self.run(self.here.app(scope, receive, send))
        content = b"".join(message.get("body", b"") for message in sent[1:])
        return httpx.Response(sent[0]["status"], headers=sent[0]["headers"], content=content)


def client_of(app: App, address: str = "127.0.0.1") -> httpx.AsyncClient:
    """A client without a bearer, at an address, of an application that a test put together."""
    door = httpx.ASGITransport(app, raise_app_exceptions=False, client=(address, 123))
    return httpx.AsyncClient(transport=door, base_url="http://node")


@contextmanager
def run_node_with_client(
    runner: asyncio.Runner, folder: Path, **changes: Any
) -> Iterator[NodeClient]:
    """The synchronous version of `running`."""
    context = running(folder, **changes)
    here = runner.run(context.__aenter__())
    try:
        yield NodeClient(runner, here)
    finally:
        runner.run(context.__aexit__(None, None, None))


Start = Callable[..., NodeClient]
