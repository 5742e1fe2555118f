"""Serves the cluster port: accepts connections and handles their messages.

`adapters.dnsplane.messages` lists the messages. One message lets an administrator change this
node's settings. The whole message is validated before anything changes. A change takes effect
immediately and persists across restarts, until the node is started with a different value for that
setting.
"""

import asyncio
import hmac
import socket
from asyncio import StreamReader, StreamWriter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from aeorsync.config.settings import Settings
from aeorsync.core.addresses import parse_address
from aeorsync.core.dicts import without_none
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.node.adapters.dnsplane import messages as wire
from aeorsync.node.adapters.dnsplane.messages import AdminChange, AdminFail, AdminOk
from aeorsync.node.adapters.dnsplane.records import RecordFiles, SnapshotTracker, import_snapshot
from aeorsync.node.api.state.caller_limits import MemoryBudget
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.local_records import LocalRecord, msgpack_encoding
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.system import network
from aeorsync.wire.limits import MAX_LOGIN_JSON

_BACKLOG: Final = 100
MAX_CONNECTIONS: Final = 100
_CLOSE_S: Final = 5.0
AUTH_TIMEOUT_S: Final = 60.0
"""The timeout for the first message."""
MESSAGE_TIMEOUT_S: Final = 120.0
"""The timeout for each later message, and for sending a response."""
REJECTION_DELAY_S: Final = 1.0
"""The delay before a wrong token is rejected, to slow down guessing."""
_OWNER: Final = b"cluster port"
MAX_PEERS: Final = 32
MAX_TOKEN: Final = 1_000
MAX_INTERVAL_S: Final = 3600
_SETTING_OVERRIDES: Final = LocalRecord(
    "cluster port", "settings", msgpack_encoding(dict[str, tuple[Any, Any]])
)
"""The override of each setting, and the startup value that it replaces."""
_log = get_logger(__name__)

Handler = Callable[[wire.ClientMessage], Awaitable[wire.ServerMessage | None]]


class ClusterPort:
    """The state shared by all clients of the port. Use it from a single event loop."""

    def __init__(self, node: Node, given: Settings, settings: Settings) -> None:
        """Initialize the port.

        ``given`` holds the node's startup settings, and ``settings`` includes later overrides.
        """
        self._node = node
        self._admin = RemoteAdmin(node, given, settings)
        self._files = RecordFiles(node.repository)
        self._senders = SnapshotTracker(self._files)
        self._lock = asyncio.Lock()
        self._connections: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def serving(self, listeners: Sequence[socket.socket]) -> AsyncIterator[None]:
        """Accept connections on the given sockets until the block exits."""
        if listeners and not self._admin.token:
            _log.warning("the cluster port rejects all clients: AEORSYNC_CLUSTER_TOKEN is not set")
        closers = [
            await network.serve(one.dup(), self._create_protocol, _BACKLOG) for one in listeners
        ]
        try:
            yield
        finally:
            for close in closers:
                close()
            for task in self._connections:
                task.cancel()
            if self._connections:
                await asyncio.wait(self._connections)

    def _create_protocol(self) -> asyncio.Protocol:
        return asyncio.StreamReaderProtocol(StreamReader(), self._serve_connection)

    async def _serve_connection(self, reader: StreamReader, writer: StreamWriter) -> None:
        task = asyncio.current_task()
        if task is None or len(self._connections) >= MAX_CONNECTIONS:
            writer.transport.abort()
            return
        self._connections.add(task)
        caller = str((writer.get_extra_info("peername") or ("unknown",))[0])
        try:
            session = Session(reader, writer, caller, self._node.limits.budget)
            await session.run(lambda: self._admin.token, self._handle_message)
        finally:
            self._connections.discard(task)
            await _close(writer)

    async def _handle_message(self, message: wire.ClientMessage) -> wire.ServerMessage | None:
        if isinstance(message, wire.Ping):
            return wire.Pong()
        if isinstance(message, wire.Pull):
            async with self._lock:
                return await blocking.run(self._senders.own_snapshot, self._node.wall.now_ms())
        if isinstance(message, wire.AdminChange):
            return await self._admin.apply(message)
        if isinstance(message, wire.Snapshot):
            async with self._lock:
                await blocking.run(self._import_snapshot, message)
        return None

    def _import_snapshot(self, snapshot: wire.Snapshot) -> None:
        """Import another node's records.

        Errors are logged, because the message has no response.
        """
        sender = snapshot.node_id
        try:
            if not self._senders.is_newer(snapshot):
                _log.info("records already imported", sender=sender, seq=snapshot.seq)
                return
            records = snapshot.records or ()
            at_s = snapshot.timestamp_unix
            changed = import_snapshot(self._files, sender, records, at_s)
            self._senders.record_import(snapshot)
        except AeorError as error:
            _log.warning("records not imported", sender=sender, reason=error.message)
        else:
            _log.info("records imported", sender=sender, records=len(records), changed=changed)


async def _close(writer: StreamWriter) -> None:
    """Close a connection after the client has read the last response."""
    writer.close()
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(_CLOSE_S):
            await writer.wait_closed()
    writer.transport.abort()


@dataclass(frozen=True, slots=True)
class Session:
    """The connection of one client."""

    reader: StreamReader
    writer: StreamWriter
    caller: str  # its address, for the log
    budget: MemoryBudget

    async def run(self, secret: Callable[[], str], handle: Handler) -> None:
        """Serve the client until it disconnects, times out or sends an invalid message.

        ``secret`` returns the token that clients must present.
        """
        try:
            if await self._authenticate(secret):
                while True:
                    await self._serve_one(handle)
        except asyncio.IncompleteReadError, TimeoutError, OSError:
            return  # the client disconnected or timed out
        except AeorError as error:
            _log.warning(
                "cluster port client disconnected after an error", caller=self.caller, reason=error
            )
            with suppress(OSError, TimeoutError):
                await self._send(wire.encode(wire.Problem(error.message)))

    async def _authenticate(self, secret: Callable[[], str]) -> bool:
        """Read the first message, and return whether it authenticates the client."""
        try:
            async with asyncio.timeout(AUTH_TIMEOUT_S):
                head = await self.reader.readexactly(wire.HEAD_SIZE)
                body = await self.reader.readexactly(wire.parse_length(head, MAX_LOGIN_JSON))
            first = wire.parse_message(body)
        except BadRequestError:
            first = None
        if not isinstance(first, wire.Auth):
            raise BadRequestError("auth required")
        if token_matches(first.token, secret()):
            await self._send(wire.encode(wire.AuthOk()))
            return True
        _log.warning("wrong token at the cluster port", caller=self.caller)
        await asyncio.sleep(REJECTION_DELAY_S)
        await self._send(wire.encode(wire.AuthFail()))
        return False

    async def _serve_one(self, handle: Handler) -> None:
        with self.budget.new_reservation(_OWNER) as share:
            async with asyncio.timeout(MESSAGE_TIMEOUT_S):
                length = wire.parse_length(await self.reader.readexactly(wire.HEAD_SIZE))
                share.reserve(2 * length)  # the text, and the records in it
                body = await self.reader.readexactly(length)
            # Parse in a thread, because a large message would block the event loop.
            message = await blocking.run(wire.parse_message, body)
            response = None if message is None else await handle(message)
            if response is not None:
                frame = await blocking.run(wire.encode, response)
                share.reserve(len(frame))
                await self._send(frame)

    async def _send(self, frame: bytes) -> None:
        async with asyncio.timeout(MESSAGE_TIMEOUT_S):
            self.writer.write(frame)
            await self.writer.drain()


def token_matches(token: str, secret: str) -> bool:
    """Whether a token matches a secret. An empty secret never matches."""
    return bool(secret) and hmac.compare_digest(token.encode(), secret.encode())


# Settings that an administrator changes


class RemoteAdmin:
    """The remotely changeable settings of a node. Use it from a single event loop."""

    def __init__(self, node: Node, given: Settings, settings: Settings) -> None:
        """Start with ``settings``. ``given`` holds the node's startup settings."""
        self.token = settings.cluster_token  # authenticates clients of the port
        self._node = node
        self._given = given
        self._lock = asyncio.Lock()

    async def apply(self, change: AdminChange) -> AdminOk | AdminFail:
        """Apply the settings in a message, or reject the message."""
        if not self._given.admin_token:
            return AdminFail("remote admin disabled (empty cluster_admin_token)")
        if not token_matches(change.admin_token, self._given.admin_token):
            _log.warning("wrong admin token at the cluster port")
            return AdminFail("invalid admin token")
        try:
            values, peers = _validate_change(change)
            member = self._node.member
            async with self._lock:
                # Change the role first, because the node's settings may forbid it.
                if role := _role_changes(change):
                    await blocking.await_result(member.roles.update(member.node_id, role))
                await blocking.run(
                    save_setting_overrides, self._given, self._node.repository, values
                )
                self.token = str(values.get("cluster_token", self.token))
                if change.cluster_sync_interval_seconds is not None:
                    member.set_sync_interval(change.cluster_sync_interval_seconds)
                await member.add_peers(await self._member_urls_at(peers))
        except AeorError as error:
            return AdminFail(error.message)
        changed = [*sorted(values), *role]
        _log.info("settings changed through the cluster port", changed=changed, peers=peers)
        return AdminOk()

    async def _member_urls_at(self, addresses: list[str]) -> list[str]:
        """Return the URLs of the cluster members that are known to be at the given addresses.

        The other addresses in dnsplane's list are dnsplane nodes. They do not speak HTTP, so they
        are never contacted.
        """
        if not addresses:
            return []
        member = self._node.member
        others = await member.roster.current_ids() - {member.node_id}
        located = await asyncio.gather(
            *map(member.connections.discovery.find_member_address, others)
        )
        urls = [*(one.address for one in member.peers()), *filter(None, located)]
        known = {urlsplit(url).netloc: url for url in urls}
        unknown_addresses = [one for one in addresses if urlsplit(one).netloc not in known]
        if unknown_addresses:
            _log.info(
                "ignoring addresses that are not nodes of this cluster", peers=unknown_addresses
            )
        return [known[urlsplit(one).netloc] for one in addresses if one not in unknown_addresses]


def _role_changes(change: AdminChange) -> dict[str, bool | None]:
    """Return the role fields that a message sets for this node."""
    fields = {
        "replica_only": change.cluster_replica_only,
        "reject_local_writes": change.cluster_reject_local_writes,
    }
    return without_none(fields)


def _validate_change(change: AdminChange) -> tuple[dict[str, object], list[str]]:
    """Validate a change. Return the new values by `Settings` field, and the peer URLs."""
    if change.cluster_admin:
        raise BadRequestError(
            "cluster_admin must be false, because an aeorsync node never sends admin messages"
        )
    values: dict[str, object] = {}
    token, interval_s = change.cluster_auth_token, change.cluster_sync_interval_seconds
    if token:
        if len(token) > MAX_TOKEN or token != token.strip():
            raise BadRequestError(
                f"cluster_auth_token can have at most {MAX_TOKEN} characters, and must not "
                "begin or end with whitespace"
            )
        values["cluster_token"] = token
    if interval_s is not None:
        if not 1 <= interval_s <= MAX_INTERVAL_S:
            raise BadRequestError(f"cluster_sync_interval_seconds must be 1 to {MAX_INTERVAL_S}")
        values["sync_interval"] = interval_s
    peers = change.cluster_peers or ()
    if len(peers) > MAX_PEERS:
        raise BadRequestError(f"cluster_peers can have at most {MAX_PEERS} entries")
    return values, [parse_address(one if "://" in one else f"http://{one}") for one in peers]


def apply_setting_overrides(settings: Settings, repository: Repository) -> Settings:
    """Apply the stored overrides that are still valid, and discard the others. Blocking."""
    changes = _SETTING_OVERRIDES.read(repository) or {}
    held = {name: both for name, both in changes.items() if getattr(settings, name) == both[1]}
    if held != changes:
        with suppress(AeorError):  # a full disk; the next start tries again
            _SETTING_OVERRIDES.write(repository, held)
    return replace(settings, **{name: both[0] for name, both in held.items()})


def save_setting_overrides(
    settings: Settings, repository: Repository, values: dict[str, object]
) -> None:
    """Store overrides for settings atomically. Blocking, and durable on return.

    ``settings`` holds the node's startup values. ``values`` is keyed by their field names.
    """
    changes = _SETTING_OVERRIDES.read(repository) or {}
    changes |= {name: (value, getattr(settings, name)) for name, value in values.items()}
    _SETTING_OVERRIDES.write(repository, changes)
