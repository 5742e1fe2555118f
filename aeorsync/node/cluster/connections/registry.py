"""Adds, changes, moves and removes the peer connections of this node.

A peer connection belongs to a node, not to an address. Its cursor, receipt and filters belong to
that node, and its address is only where the node last responded. When a peer connection is
established, the node id in the response therefore decides what happens:

    node that responds at the address       result
    ---------------------------------       ------
    the node of the connection              the connection is established
    the node of another connection          that connection gets this address, unless it is active
    a member without a connection           it gets its own connection with default settings,
                                            unless a filter or a removed connection separates the
                                            two nodes
    any other node                          nothing is synced

A peer connection that has never had a response adopts the first node that responds. If that node
already has a peer connection, the two are merged: the existing connection gets the address and
settings of the new one.

If the node of a peer connection does not respond, `PeerDiscovery` searches for its new address.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from aeorsync.core.addresses import is_tls_downgrade, parse_address, replace_host, with_https
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.errors import DECODE_ERRORS, AeorError, ConflictError, NotFoundError
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.peer_connection import (
    PeerConnection,
    active_aeorsync_connections,
)
from aeorsync.node.cluster.connections.session import keep_connected, load_last_sync
from aeorsync.node.cluster.connections.versionless import VersionlessPeers
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.peers.records import (
    LOST_ADDRESSES,
    RESTART_FIELDS,
    PeerConnectionRecord,
    PeerConnectionRemoval,
    PeerConnectionStore,
    changed_fields,
    is_valid_id,
)
from aeorsync.node.cluster.peers.scope import PeerScope, scope_for_node
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.supervisor import Supervisor
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peer_states import PeerState
from aeorsync.wire.peers import PeerPatch
from aeorsync.wire.push import OfferHeader

ABANDONED_AFTER_MS: Final = 24 * 3_600_000
"""Time after which a connection with default settings is removed, if another node has taken its
address and its own node has not been found."""

_MAX_REMEMBERED_ADDRESSES: Final = 1000
_MAX_PEERS_TO_QUERY: Final = 3
_ATTEMPTS_PER_PEER_QUERY: Final = 12
_MAX_VACATED_ADDRESSES: Final = 16
_LOOPBACK_HOSTS: Final = ("localhost", "127.0.0.1", "::1")

IDENTIFY_TIMEOUT_S: Final = 1.0
"""Timeout for requesting a peer's node id."""
REMOVAL_NOTICE_TIMEOUT_S: Final = 2.0
"""Timeout for notifying a peer that its peer connection was removed."""
_OPPOSITE_DIRECTIONS: Final = {"pull": "push", "push": "pull"}

_log = get_logger(__name__)


class PeerConnectionRegistry:
    """The peer connections of one node. Belongs to its event loop."""

    def __init__(
        self,
        context: PeerConnectionContext,
        roster: Roster,
        helpers: Callable[[], list[PeerClient]],
        versionless: VersionlessPeers,
    ) -> None:
        """``helpers`` returns a new `PeerClient` for each active peer; the caller closes them."""
        self.all: dict[int, PeerConnection] = {}  # by the id of their record, oldest first
        self.discovery = PeerDiscovery(context, helpers)
        self._context = context
        context.direct_sources = self.direct_sources
        context.hides_paths_from = self.hides_paths_from
        context.records = self.records
        context.on_connection_change = self._replace_lost_sources
        self._roster = roster
        self._versionless = versionless
        self._store = PeerConnectionStore(context.repository)
        self._supervisor: Supervisor | None = None
        self._lock = asyncio.Lock()
        self._unexpected_responders: dict[str, int] = {}
        self._has_unexpected_responder = asyncio.Event()

    async def start(self, supervisor: Supervisor) -> None:
        """Run the stored peer connections, and from now on those that are added."""
        async with self._lock:
            self._supervisor = supervisor
            for record in await blocking.run(self._store.load_all):
                if record.id not in self.all:
                    self._create_connection(record)
            for connection in self.all.values():
                if not connection.record.enabled:  # the others do this when they start
                    await load_last_sync(connection)
                self._start_connection(connection)
            supervisor.start("addresses", self._follow_address_changes)

    def stop_starting_connections(self) -> None:
        """Start no more peer connections; the owner of the supervisor stops the running ones."""
        self._supervisor = None

    def by_node_id(self, node_id: int) -> PeerConnection | None:
        """Return the peer connection whose recorded node id this is; None without one."""
        return next((x for x in self.all.values() if x.record.node_id == node_id), None)

    def active(self) -> list[PeerConnection]:
        """Return the active connections to aeorsync nodes."""
        return active_aeorsync_connections(self.all.values())

    def records(self) -> list[PeerConnectionRecord]:
        """Return the records of all connections. Any thread may call this."""
        return [connection.record for connection in tuple(self.all.values())]

    def direct_sources(self) -> set[int]:
        """Return the nodes that this node pulls all changes from, over active connections."""
        return {
            connection.record.peer_id
            for connection in self.all.values()
            if connection.is_active
            and connection.record.pulls
            and not connection.record.is_filtered
            and connection.presence.state is Presence.ACTIVE
        }

    def _replace_lost_sources(self) -> None:
        """Pull from the peers that still count on a direct source which this node has lost.

        Such a peer does not announce that source's changes. The pull fetches those that were
        missed, and its acknowledgement tells the peer to announce later ones.
        """
        sources = self.direct_sources()
        for connection in self.all.values():
            if not connection.reported_sources <= sources:
                connection.reported_sources = set()
                connection.changes_reported.set()

    def record_incoming_request(self, node_id: int) -> None:
        """Record a request from a node, which shows that it is online even if unreachable."""
        if connection := self.by_node_id(node_id):
            connection.record_incoming_request()

    def record_peer_pull(self, node_id: int) -> None:
        """Record that a node pulls from this one by itself, so that nothing has to be pushed."""
        if connection := self.by_node_id(node_id):
            connection.pusher.record_peer_pull()

    def scope_for(self, node_id: int | None) -> PeerScope:
        """Return the paths that a node may receive; ``node_id`` is None if it sent no id."""
        return self._context.rights.narrow_scope(scope_for_node(node_id, self.records()))

    def hides_paths_from(self, node_id: int) -> bool:
        """Return whether filters keep any path from a node."""
        return not self.scope_for(node_id).is_everything

    async def record_peer_filters(self, header: OfferHeader) -> None:
        """Store the filters that a pushing node applies to what it sends."""
        if connection := self.by_node_id(header.node_id):
            await connection.record_peer_filters(header.link_filters, kept_back=header.kept_back)

    def find(self, node_id: int) -> PeerConnection | None:
        """Return the peer connection with this node id or placeholder id; None if there is none.

        A peer connection whose node has never responded is shown under a placeholder id.
        """
        # A real node id takes precedence over a placeholder id.
        placeholder = (x for x in self.all.values() if x.record.has_id(node_id))
        return self.by_node_id(node_id) or next(placeholder, None)

    def require(self, node_id: int) -> PeerConnection:
        """Return the result of `find`; raise NotFoundError if there is no such peer connection."""
        connection = self.find(node_id)
        if connection is None:
            raise NotFoundError(f"there is no peer {node_id}")
        return connection

    def select(self, node_id: int | None) -> list[PeerConnection]:
        """Return the connection to one peer, as `require` does, or all connections for None."""
        return list(self.all.values()) if node_id is None else [self.require(node_id)]

    async def add(
        self, address: str, changes: dict[str, object], node_id: int | None
    ) -> PeerState:
        """Add a peer connection to a node, or change the existing one.

        ``changes`` are fields of the record. ``node_id`` is None if no node responds at the
        address.
        """
        async with self._lock:
            connection = (
                self._find_by_address(address)
                if node_id is None
                else self._find_by_node_or_address(address, node_id)
            )
            if connection is None:
                return await self._add(address, changes, node_id)
            if node_id is not None:
                changes = {
                    **changes,
                    "node_id": node_id,
                    **_safe_address_changes(connection.record, address),
                }
            return await self._apply_changes(connection, changes)

    async def add_mesh_connection(self, address: str, node_id: int) -> None:
        """Add a peer connection to a member that responds at an address, unless one exists."""
        async with self._lock:
            if self._find_by_node_or_address(address, node_id) is None:
                await self._add(address, {"meshed": True}, node_id)

    async def change(
        self, node_id: int, changes: dict[str, object], responder_id: int | None
    ) -> PeerState:
        """Change fields of a peer connection's record atomically.

        ``responder_id`` is the node that responds at the new address, if any. Raises ConflictError
        if that node is not valid for this peer connection.
        """
        async with self._lock:
            connection = self.require(node_id)
            if responder_id not in {None, connection.record.node_id}:
                if not await self._accepts_node(connection, responder_id):
                    text = self._describe_responder(responder_id, changes["address"])
                    raise ConflictError(f"{text}; nothing was changed")
                changes = {**changes, "node_id": responder_id}
            if isinstance(address := changes.get("address"), str):
                changes = {**changes, **connection.record.address_changes(address)}
            return await self._apply_changes(connection, changes)

    async def remove_by_node_id(self, node_id: int) -> PeerConnectionRecord | None:
        """Durably remove a peer connection and its stored state, and return its record."""
        async with self._lock:
            connection = self.find(node_id)
            if connection is not None:
                await self._remove(connection)
            return None if connection is None else connection.record

    # Matching nodes to addresses

    async def verify_responder(self, connection: PeerConnection, node_id: int) -> None:
        """Check that the node that responds at a peer connection's address is valid for it.

        After a ConflictError, the task `_follow_address_changes` moves the peer connections to
        their nodes' new addresses.
        """
        if not await self._accepts_node(connection, node_id):
            self._unexpected_responders[connection.record.address] = node_id
            self._has_unexpected_responder.set()
            raise ConflictError(self._describe_responder(node_id, connection.record.address))

    async def _accepts_node(self, connection: PeerConnection, node_id: int) -> bool:
        """Return whether a peer connection may lead to another node than the recorded one."""
        if node_id == self._context.node_id or self.by_node_id(node_id) not in {None, connection}:
            return False
        # A versionless peer that lost its data returns with a new id. It is no member of the
        # cluster, so its address is all that identifies it.
        was = connection.record.node_id
        return was is None or (
            connection.versionless is not None and was not in await self._roster.members()
        )

    async def _find_peer_address(self, record: PeerConnectionRecord) -> str | None:
        """Search for the address at which the node of a peer connection responds."""
        others = [
            connection for connection in self.all.values() if connection.record.id != record.id
        ]
        vacant = [one for connection in others for one in connection.record.others[:1]]
        vacant += [connection.record.address for connection in others if not connection.is_active]
        if self.all[record.id].may_be_https:
            vacant.insert(0, with_https(record.address))
        asks_peers = _may_ask_peers(self.all[record.id])
        return await self.discovery.find_new_address(record, vacant, asks_peers=asks_peers)

    def _describe_responder(self, node_id: int, address: object) -> str:
        """Return a message that names the node that responds at an address."""
        if node_id == self._context.node_id:
            return f"{address} leads to this node itself"
        connection = self.by_node_id(node_id)
        who = (
            ""
            if connection is None or not connection.record.label
            else f" ({connection.record.label})"
        )
        return f"node {node_id}{who} answers at {address} now"

    async def _follow_address_changes(self) -> None:
        """Move peer connections to their nodes' new addresses; runs until cancelled."""
        while True:
            await self._has_unexpected_responder.wait()
            self._has_unexpected_responder.clear()
            while self._unexpected_responders:
                address, node_id = self._unexpected_responders.popitem()
                try:
                    await self._assign_address(address, node_id)
                except AeorError as error:
                    _log.warning(
                        "peer address could not be updated",
                        peer=address,
                        node=node_id,
                        why=error.message,
                    )

    async def _assign_address(self, address: str, node_id: int) -> None:
        """Assign an address to the node that responded there, although another connection has it.

        See the table at the top of this module.
        """
        async with self._lock:
            here = [
                connection
                for connection in self.all.values()
                if connection.record.address == address
            ]
            unanswered = [connection for connection in here if connection.record.node_id is None]
            settings: dict[str, object] = {}
            for connection in unanswered:
                settings |= connection.record.explicit_settings()
            known = self.by_node_id(node_id)
            if known is not None:
                if unanswered or not known.is_active:
                    settings |= _safe_address_changes(known.record, address)
                await self._apply_changes(known, settings)
            elif node_id in await self._roster.auto_connectable_ids(
                await self._roster.current_ids()
            ):
                await self._add(address, settings, node_id)
            for connection in here:
                if connection in unanswered or (
                    connection is not known and self._is_abandoned(connection)
                ):
                    await self._remove(connection)

    def _is_abandoned(self, connection: PeerConnection) -> bool:
        """Return whether a peer connection whose address another node took may be removed."""
        since = connection.status.behind_since
        is_plain = not connection.record.explicit_settings().keys() - {"label"}
        is_old = since is not None and self._context.wall.now_ms() - since > ABANDONED_AFTER_MS
        return is_plain and is_old and not connection.is_active

    def _find_by_address(self, address: str) -> PeerConnection | None:
        """Return the connection with this address, else one that had it before, else None."""
        now = (x for x in self.all.values() if x.record.address == address)
        before = (x for x in self.all.values() if address in x.record.others)
        return next(now, None) or next(before, None)

    def _find_by_node_or_address(self, address: str, node_id: int) -> PeerConnection | None:
        """Return the connection to a node, else one to its address that never had a response."""
        at = self._find_by_address(address)
        return self.by_node_id(node_id) or (at if at and at.record.node_id is None else None)

    # One peer connection

    async def _add(
        self, address: str, changes: dict[str, object], node_id: int | None
    ) -> PeerState:
        record = PeerConnectionRecord(
            id=new_node_id(),
            address=address,
            node_id=node_id,
            added_at=self._context.wall.now_ms(),
        )
        record = replace(record, **changes)
        await blocking.run(self._store.save, record)
        connection = self._create_connection(record)
        self._start_connection(connection)
        return connection.peer_state()

    async def _apply_changes(
        self, connection: PeerConnection, changes: dict[str, object]
    ) -> PeerState:
        changes = changed_fields(connection.record, changes)
        if RESTART_FIELDS.isdisjoint(changes):
            if changes:
                await connection.update_record(**changes)
            connection.retry_now()
            return connection.peer_state()
        await self._stop(connection)
        try:
            await connection.update_record(**changes)
            connection.resume() if connection.record.enabled else connection.pause()
        finally:
            self._start_connection(connection)
        return connection.peer_state()

    async def _remove(self, connection: PeerConnection) -> None:
        await self._stop(connection)
        await blocking.run(self._store.remove, connection.record)
        await self._versionless.delete_peer_state(connection.record.id)
        del self.all[connection.record.id]
        if connection.record.node_id is not None:  # in case the peer connection is added again
            self.discovery.remember_address(connection.record.node_id, connection.record.address)
        _log.info(
            "peer connection removed",
            peer=connection.record.address,
            node=connection.record.peer_id,
        )

    def _create_connection(self, record: PeerConnectionRecord) -> PeerConnection:
        connection = self.all[record.id] = PeerConnection(
            self._context, record, self.verify_responder
        )
        return connection

    def _start_connection(self, connection: PeerConnection) -> None:
        if self._supervisor is not None and connection.record.enabled:
            run = partial(keep_connected, connection, self._find_peer_address, self._versionless)
            self._supervisor.start(_task_name(connection), run)

    async def _stop(self, connection: PeerConnection) -> None:
        if self._supervisor is not None:
            await self._supervisor.stop(_task_name(connection))


def _safe_address_changes(connection: PeerConnectionRecord, address: str) -> dict[str, object]:
    """Return the field changes for a new address; none for a downgrade from ``https``."""
    return (
        {}
        if is_tls_downgrade(address, connection.address)
        else connection.address_changes(address)
    )


def _task_name(connection: PeerConnection) -> str:
    return f"peer connection {connection.record.id}"


class _ListedMember(msgspec.Struct, frozen=True):
    """The fields that are needed here of an item of ``GET /sync/members``."""

    node_id: int
    address: str | None = None


class _MemberListResponse(msgspec.Struct, frozen=True):
    items: list[_ListedMember] = []


class PeerDiscovery:
    """Finds the new addresses of nodes that moved. Belongs to one event loop.

    The first candidates are the address that the node sent when it last connected
    (`wire.headers.CALLER_URL_HEADER`), the addresses that it publishes to all members
    (`storage.records.node_metadata`), and its previous addresses (`PeerConnectionRecord.others`).
    Next come the addresses at which active peers reach it, and those that other nodes have
    vacated, because addresses get swapped and reused.

    A peer that has switched to HTTPS closes ``http`` connections. Its address is then also tried
    with ``https``.

    An address is accepted only if the node with the expected id responds there. An ``https``
    address is never replaced by an ``http`` address, because an attacker who can redirect
    addresses could then eavesdrop.
    """

    def __init__(
        self, context: PeerConnectionContext, helpers: Callable[[], list[PeerClient]]
    ) -> None:
        self._context = context
        self._dial_active_peers = helpers
        self._observed_addresses = BoundedDict[int, str](_MAX_REMEMBERED_ADDRESSES)

    def remember_address(self, node_id: int, address: str) -> None:
        """Remember an observed or advertised address of a node."""
        self._observed_addresses[node_id] = address

    async def find_new_address(
        self, connection: PeerConnectionRecord, vacant: list[str], *, asks_peers: bool
    ) -> str | None:
        """Return an address at which the node of a connection responds; None if none is found.

        ``vacant`` lists the addresses at which the nodes of other peer connections no longer
        respond.
        """
        if connection.node_id is None:
            return None
        known = [
            connection.address,
            *await self._advertised_addresses(connection.node_id),
            *connection.others,
        ]
        # Each probe carries a token. The node may once have had the address of a lost machine.
        lost = await blocking.run(LOST_ADDRESSES.read, self._context.repository) or frozenset()
        lost -= {connection.address, self._observed_addresses.get(connection.node_id)}
        known = [address for address in known if address not in lost]
        vacant = [address for address in vacant if address not in lost]
        return await self._search_for_address(
            connection.node_id, known, vacant, asks_peers=asks_peers
        )

    async def find_member_address(self, node_id: int) -> str | None:
        """Return an address at which an unconnected member responds; None if none is found."""
        return await self._search_for_address(
            node_id, await self._advertised_addresses(node_id), [], asks_peers=True
        )

    async def _search_for_address(
        self, node_id: int, known: list[str], vacant: list[str], *, asks_peers: bool
    ) -> str | None:
        """Try the addresses that are known here, then those that peers know; see `find`."""
        best = next((one for one in known if one.startswith("https:")), "")
        known = _without_downgrades(best, known)
        found = await self._probe_addresses(node_id, known)
        if found is None:
            reported = await self._query_peers_for_address(node_id) if asks_peers else []
            more = _without_downgrades(best, [*reported, *vacant[:_MAX_VACATED_ADDRESSES]])
            found = await self._probe_addresses(node_id, [one for one in more if one not in known])
        return found

    async def _advertised_addresses(self, node_id: int) -> list[str]:
        """Return the advertised addresses of a node."""
        heard = self._observed_addresses.get(node_id)
        published = None
        if self._context.roster is not None:
            published = (await blocking.run(self._context.roster.facts.all)).get(node_id)
        return [*([heard] if heard else []), *(published.addresses if published else ())]

    async def _probe_addresses(self, node_id: int, addresses: list[str]) -> str | None:
        """Return the first of some addresses at which a node responds, or None."""
        node_ids = await asyncio.gather(*(fetch_node_id(self._context, one) for one in addresses))
        there = list(zip(addresses, node_ids, strict=True))
        for address, response in there:
            if response is not None:
                self.remember_address(response, address)  # that node may be missing as well
        return next((address for address, response in there if response == node_id), None)

    async def _query_peers_for_address(self, node_id: int) -> list[str]:
        """Return the addresses at which active peers reach a node."""
        helpers = self._dial_active_peers()
        try:
            found = await asyncio.gather(
                *(_query_peer_for_address(one, node_id) for one in helpers[:_MAX_PEERS_TO_QUERY])
            )
        finally:
            for helper in helpers:
                await helper.close()
        return [address for address in found if address is not None]


def _may_ask_peers(connection: PeerConnection) -> bool:
    """Whether this attempt to connect may also ask other peers for the node's address.

    A node that is switched off is dialed often, and that must not keep the other nodes busy.
    """
    attempts = connection.unanswered_attempts
    if not connection.is_unreachable or attempts < _ATTEMPTS_PER_PEER_QUERY:
        return True
    return attempts % _ATTEMPTS_PER_PEER_QUERY == 0


async def _query_peer_for_address(helper: PeerClient, node_id: int) -> str | None:
    """Return the address at which a peer reaches a node, as seen from this machine; or None."""
    try:
        response = await helper.connection.call(
            "GET", "/sync/members", deadline_s=IDENTIFY_TIMEOUT_S
        )
        members = msgspec.json.decode(response, type=_MemberListResponse).items
        address = next((one.address for one in members if one.node_id == node_id), None)
        return (
            None
            if address is None
            else _replace_loopback_host(helper.address, parse_address(address))
        )
    except (AeorError, *DECODE_ERRORS):
        return None


def _replace_loopback_host(helper: str, address: str) -> str:
    """Return an address given by a peer, with the peer's host in place of ``localhost``."""
    parts = urlsplit(address)
    if parts.hostname not in _LOOPBACK_HOSTS:
        return address
    return replace_host(address, urlsplit(helper).hostname or "")


def _without_downgrades(known: str, addresses: Iterable[str]) -> list[str]:
    """Return the addresses to try, each once; no ``http`` if ``https`` is known of the node."""
    return [one for one in dict.fromkeys(addresses) if not is_tls_downgrade(one, known)]


async def fetch_node_id(context: PeerConnectionContext, address: str) -> int | None:
    """Return the id of the node at an address; None if it does not respond in time."""
    async with context.dial(address) as remote:
        try:
            reply = await remote.probe_clock(context.wall.now_ms(), deadline_s=IDENTIFY_TIMEOUT_S)
        except AeorError:
            return None
    return reply.node_id if is_valid_id(reply.node_id) else None


def reverse_direction(direction: str) -> str:
    """Return a direction as the node at the other end of the peer connection sees it."""
    return _OPPOSITE_DIRECTIONS.get(direction, direction)


async def set_remote_direction(remote: PeerClient, node_id: int, direction: str) -> None:
    """Set the matching direction on a peer's connection to this node, if it has one.

    ``node_id`` and ``direction`` are those of this node.
    """
    body = msgspec.json.encode(PeerPatch(direction=reverse_direction(direction)))
    with suppress(NotFoundError):
        await remote.connection.call("PATCH", f"/sync/peers/{node_id}", body)


async def notify_removal(
    context: PeerConnectionContext, record: PeerConnectionRecord
) -> PeerConnectionRemoval:
    """Ask a peer to remove its peer connection to this node; a failure is returned, not raised."""
    async with context.dial(record.address) as remote:
        try:
            # Any response is a success: the peer has removed its peer connection, or had none.
            await remote.leave(context.node_id, record.node_id, REMOVAL_NOTICE_TIMEOUT_S)
        except AeorError as error:
            _log.warning(
                "peer could not be notified of the removal", peer=record.address, why=error.message
            )
            return PeerConnectionRemoval(record.peer_id, peer_told=False, reason=error.message)
    return PeerConnectionRemoval(record.peer_id, peer_told=True)


class PresenceWatch:
    """Runs failure detection for the peers of one node. Belongs to its event loop.

    Time during which this node was suspended or overloaded does not count against the peers.
    """

    def __init__(
        self,
        connections: Callable[[], Iterable[PeerConnection]],
        wall: WallClock,
        heartbeat_s: int,
    ) -> None:
        """``wall`` keeps running while this machine is suspended, unlike the monotonic clock."""
        self._connections = connections
        self._wall = wall
        self._heartbeat_s = heartbeat_s

    async def run(self) -> None:
        """Watch until cancelled."""
        while True:
            began, wall_ms = loop_time(), self._wall.now_ms()
            await asyncio.sleep(self._heartbeat_s)
            took_s = max(loop_time() - began, (self._wall.now_ms() - wall_ms) / 1000)
            late_s = took_s - self._heartbeat_s
            missed_s = late_s if late_s > self._heartbeat_s else 0.0
            for connection in self._connections():
                connection.presence.evaluate(missed_s, is_connected=connection.is_active)
