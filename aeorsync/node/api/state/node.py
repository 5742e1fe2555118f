"""`Node` holds the state that handlers use. `Caller` is the authenticated client or peer."""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol
from uuid import UUID

from starlette.types import Scope

from aeorsync.core import dots
from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.auth.api_keys import KeyRecord, LoginKind
from aeorsync.core.auth.refresh_tokens import RefreshToken
from aeorsync.core.auth.sso_settings import SsoSettings
from aeorsync.core.auth.tokens import ROOT, SigningKey
from aeorsync.core.paths import TreePath
from aeorsync.node.api.state.backups import BackupMonitor
from aeorsync.node.api.state.caller_limits import Limits
from aeorsync.node.api.state.counters import Counters
from aeorsync.node.api.state.files import FileServices
from aeorsync.node.api.state.leader import LeaderTracker
from aeorsync.node.api.state.own_addresses import OwnAddresses
from aeorsync.node.api.state.sign_in_links import SignInLinks
from aeorsync.node.api.state.task_queue import TaskQueue
from aeorsync.node.api.state.transient_events import TransientEvents
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.sync_stats import SyncStats
from aeorsync.node.cluster.rotation.follower import RotationFollower
from aeorsync.node.cluster.srv_peers import SrvPeerDiscovery
from aeorsync.node.search.service import SearchService
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.people import People
from aeorsync.node.storage.access.public_links import LinkUsage
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.revisions import Revision
from aeorsync.node.thumbnails.service import Thumbnails
from aeorsync.remote.forwarding import Forwarder
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.concurrency.call_batcher import CallBatcher
from aeorsync.wire.peers import JoiningReply, JoiningRequest
from aeorsync.wire.port_mapping import PortMappingStatus
from aeorsync.wire.public_address import PublicAddressRequest, PublicAddressStatus
from aeorsync.wire.status import BackupStatus


@dataclass(frozen=True, slots=True)
class Caller:
    """The caller of a request."""

    user: UUID  # id of the user; nil for root
    # Whether the caller is another node of the cluster: a root token of scope ``sync``.
    is_peer: bool = False
    key_id: UUID | None = None  # id of the API key that was sent, or that the token was made with
    access: Access = EVERYTHING
    # The token in the cookie of a browser; None for a caller with a bearer.
    session: RefreshToken | None = None
    # Id of the root-issued key from which the caller's key descends.
    ancestor_key_id: UUID | None = None
    # `api_keys.derive_holder_secret` the key that was sent; empty for a caller with a token or a
    # cookie.
    secret: bytes = field(default=b"", repr=False, compare=False)
    login: LoginKind | None = None  # set if the key has the shares of its user
    is_sso: bool = False  # whether the key is a login from single sign-on
    home_access: Access | None = None  # of an administrator: the own folder and the shares
    access_outside_home: Access | None = None  # set if the request is limited to `home_access`
    top_grant: UUID | None = None  # see `KeyRecord`
    granted_folders: dict[UUID, TreePath] = field(default_factory=dict, compare=False)  # by grant

    @property
    def quota_account(self) -> bytes:
        """The account charged for memory and walk slots. Creating more keys adds no quota."""
        return self.owner if self.ancestor_key_id is None else self.ancestor_key_id.bytes

    @property
    def owner(self) -> bytes:
        """A 16-byte id of the caller, which owns its uploaded chunks and stored responses."""
        return (self.key_id or self.user).bytes

    @property
    def author_mark(self) -> int:
        """The caller's id as the author of versions; see `core.dots`."""
        return dots.NO_AUTHOR if self.key_id is None else dots.author_mark_of_key(self.key_id)

    @property
    def is_root(self) -> bool:
        """Whether the caller is root or an administrator; a key with rules never is."""
        return (self.user == ROOT or self.login == "person") and self.access.is_unrestricted

    @property
    def login_id(self) -> UUID | None:
        """The id of the caller's key, if that is a login."""
        return self.key_id if self.login else None


class ClusterJoiner(Protocol):
    """Joins another cluster; see `server.joining`."""

    async def join(self, request: JoiningRequest, *, is_host: bool = False) -> JoiningReply:
        """Merge this node's cluster with that of another node."""


class PortMappingSwitch(Protocol):
    """Opens a port for this node on its router; see `server.port_mapper`."""

    @property
    def status(self) -> PortMappingStatus:
        """The result of the last attempt."""

    async def set_enabled(self, *, enabled: bool) -> PortMappingStatus:
        """Turn port mapping on or off, and return the first result."""


class PublicAddressSwitch(Protocol):
    """Serves browsers with a trusted certificate; see `server.public_address`."""

    @property
    def status(self) -> PublicAddressStatus:
        """The name, its certificate and the last failure."""

    async def change(self, request: PublicAddressRequest) -> PublicAddressStatus:
        """Set or remove the name, and return the first result."""

    async def follow_port_mapping(self) -> None:
        """Open or close the router's port for the name, after port mapping was switched."""


@dataclass(frozen=True, slots=True)
class PublicLinkSettings:
    """The node's settings for public links."""

    is_enabled: bool = True
    # Base URL of public links. None means the URL of the request.
    url: str | None = None


class PendingRequests:
    """Makes a retry wait while the original request is running. Used on one event loop."""

    def __init__(self) -> None:
        self._completions: dict[bytes, asyncio.Future[None]] = {}

    async def begin_request(self, name: bytes) -> None:
        """Start a request once no other with its name is running. `end_request` must follow."""
        await self.wait_until_finished(name)
        self._completions[name] = asyncio.get_running_loop().create_future()

    async def wait_until_finished(self, name: bytes) -> None:
        """Wait until no request with this name is running."""
        while (end := self._completions.get(name)) is not None:
            # `wait` does not cancel the shared future when this request is cancelled.
            await asyncio.wait([end])

    def end_request(self, name: bytes) -> None:
        """End the request that `begin_request` began."""
        self._completions.pop(name).set_result(None)


async def loopback_host_name() -> str:
    """Return the name by which only this machine reaches itself."""
    return "localhost"


@dataclass(frozen=True, slots=True)
class Node:
    """One running node, assembled by `server`."""

    repository: Repository
    # The state of the tree that a request is about: `repository`, a past one, or a fork.
    tree: Revision
    member: Member
    accounts: Accounts
    files: FileServices
    signing_key: SigningKey  # signs tokens; shared by the cluster
    seal_secret: bytes  # 32 bytes that authenticate ETags; derived from the signing key
    bus: Bus[Committed]  # sends each commit to event streams, in order
    wall: WallClock
    is_auth_disabled: bool  # whether auth is disabled, so that every caller is root
    jwt_expiry: int  # life of a user token in seconds
    started_ms: int  # when the node was ready, in milliseconds since the Unix epoch
    # Data folder, for the free disk space in the health report; None if there is none.
    folder: Path | None = None
    # A folder for state that must outlast a rollback of the data folder; None if there is none.
    state_folder: Path | None = None
    limits: Limits = field(default_factory=Limits)
    read_batcher: CallBatcher = field(default_factory=CallBatcher)  # see `run_short_read`
    sign_in_links: SignInLinks = field(default_factory=SignInLinks)
    sync_stats: SyncStats = field(default_factory=SyncStats)
    counters: Counters = field(default_factory=Counters)
    tasks: TaskQueue = field(default_factory=TaskQueue)
    transient_events: TransientEvents = field(default_factory=TransientEvents)
    # Maximum hours between garbage collections. 0 disables automatic collection.
    gc_interval: int = 24
    pending_requests: PendingRequests = field(default_factory=PendingRequests)
    # Fingerprints of the cluster's previous signing keys. See `cluster`.
    previous_fingerprints: tuple[str, ...] = ()
    former_app_secret: bytes | None = None  # see `app_secret`
    # Base URL at which others reach the node; None when it does not know.
    address: str | None = None
    own_addresses: OwnAddresses = field(default_factory=OwnAddresses)  # published to clients
    # Returns a name or address at which other machines in the network reach this one.
    find_lan_host: Callable[[], Awaitable[str]] = loopback_host_name
    # Joins another cluster; None where no server runs that could restart.
    joiner: ClusterJoiner | None = None
    # Follows new signing keys; None with an identity file or a shared store.
    rotations: RotationFollower | None = None
    port_mapper: PortMappingSwitch | None = None  # None where no server listens on a port
    # Peer connections discovered by SRV records. None if not configured.
    srv_peers: SrvPeerDiscovery | None = None
    search: SearchService | None = None  # the search index; None if search is disabled
    thumbnails: Thumbnails | None = None  # None if they are turned off
    public_address: PublicAddressSwitch | None = None  # None where no server listens on a port
    sharing: PublicLinkSettings = field(default_factory=PublicLinkSettings)
    backups: BackupMonitor | None = None  # None with a shared store
    sso: SsoSettings | None = None  # None without single sign-on
    # Host names by which root callers reached the node over HTTPS.
    seen_hosts: set[str] = field(default_factory=set)
    leader: LeaderTracker = field(default_factory=LeaderTracker)
    forwarder: Forwarder = field(default_factory=Forwarder)  # forwards requests to the leader
    _feature_states: dict[object, Any] = field(default_factory=dict)

    def feature_state[T](self, kind: Callable[[], T]) -> T:
        """Return this node's only instance of a class that one feature owns. Thread-safe."""
        if kind not in self._feature_states:
            self._feature_states.setdefault(kind, kind())
        state: T = self._feature_states[kind]
        return state

    @property
    def is_current_tree(self) -> bool:
        """Whether the request is for the current tree."""
        return self.tree is self.repository

    @property
    def people(self) -> People:
        """The shares, logins and passwords among the accounts."""
        return People(self.accounts)

    @property
    def cluster(self) -> str:
        """The fingerprint that identifies the cluster: the same on all nodes, and no secret."""
        return self.signing_key.fingerprint

    @property
    def app_secret(self) -> bytes:
        """The key of the ids that apps see. It outlasts a signing key, and proves nothing."""
        return self.former_app_secret or self.seal_secret

    def run_short_read[T](self, read: Callable[[], T]) -> Awaitable[T]:
        """Call blocking code that usually reads little from the store, in a thread."""
        # Reads of a shared store wait for the network, so they must overlap.
        return (blocking.run if self.repository.store.is_shared else self.read_batcher.run)(read)

    async def backup_status(self) -> BackupStatus | None:
        """Return the status of the backup, or None if this node cannot have one."""
        if self.backups is None:
            return None
        return await blocking.run(self.backups.status, has_peers=bool(self.member.peers()))

    def record_link_use(self, key: KeyRecord, use: LinkUsage) -> Future[None]:
        """Count uses of a public link at this node, in a commit of their own."""
        return self.accounts.public_links.commit_usage(key, self.member.node_id, use)

    def count_failed_login(self, scope: Scope) -> None:
        """Count an invalid key against the client's address.

        Valid keys are never rejected because of their address, since many clients may share the
        address of a proxy or a router.
        """
        host, _ = scope.get("client") or ("unknown", 0)
        self.limits.address_logins.count_attempt(host, self.wall.monotonic())
