"""Syncs files with AeorDB nodes, implementing `cluster.connections.versionless`.

*Pulling.* An AeorDB node supports no clock probes, event stream or wake-up calls. A session
therefore checks its health instead, and pulls at every sync interval.

*Serving pulls.* An AeorDB node overwrites its own files with whatever it receives. This node
therefore pulls from it first, so that a file changed there becomes a version here and cannot be
lost. A peer that cannot be pulled from receives no changes, and retries after 30 seconds. An
AeorDB node does not send its ID, so this node identifies it as follows:

    the request has                                       the sender is
    ---------------                                       -------------
    a token that this node issued                         the peer that received the token
    a root that a peer also has when this node pulls      that peer
    neither, and comes from the address of a peer that    unknown, and gets no changes for now
    may be an AeorDB node
    neither, and comes from another address               not a peer, and gets everything allowed
                                                          by the filters of all peer connections
                                                          that may lead to it

The response contains what the peer lacks, not what came from the peer. It has the paths that
changed here since the last request, and paths that were sent earlier but not applied, if they
differ from the peer's known state (`adapters.aeordb.state_store`). States are recorded before they
are sent, so they do not count as the peer's own changes when it reports them later. A path whose
file is too large for the peer is left out, so the peer keeps whatever it has there (`omissions`).
"""

import asyncio
import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final
from urllib.parse import urlsplit

import msgspec

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.replication.cursors import Cursor, parse_hex
from aeorsync.core.replication.peer_state import ConnectionEvent
from aeorsync.core.versions import Entry, covers
from aeorsync.errors import AeorError
from aeorsync.node.adapters.aeordb.adopt import aeordb_mark_of_version
from aeorsync.node.adapters.aeordb.cycle import AeordbContext, run_aeordb_cycle
from aeorsync.node.adapters.aeordb.omissions import (
    forget_omitted_files,
    list_omitted_files,
    record_omitted_file,
)
from aeorsync.node.adapters.aeordb.remote import AeordbPeer, identify_peer
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore, reject_shared_store
from aeorsync.node.adapters.aeordb.states import (
    ABSENT_MARK,
    INTERNAL_PATHS,
    KnownState,
    absolute_target,
    format_token,
    is_aeordb_internal,
    parse_token,
)
from aeorsync.node.api.sync.diff_page import DiffPage, is_too_large_for_aeordb
from aeorsync.node.cluster.connections.peer_connection import PeerConnection, PullTrigger
from aeorsync.node.cluster.connections.session import ClockOffError
from aeorsync.node.cluster.connections.status import (
    HEARTBEAT_AFTER_RESPONSE_S,
    VERSIONLESS_HEARTBEAT_INTERVALS,
)
from aeorsync.node.cluster.connections.versionless import VersionlessPullRequest
from aeorsync.node.cluster.feed import (
    FeedStep,
    ReaderFilter,
    can_resume_from,
    initial_cursor,
    is_caught_up,
    iter_changes,
)
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.cluster.peers.scope import PeerScope, WriteRights, intersect_scopes
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Head
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.wire.sync import Changes, DiffReply

_MAX_RESENT_PATHS = 1_000
"""The maximum number of unapplied paths that a page sends again."""
PULL_FIRST_TIMEOUT_S: Final = 10.0
"""The maximum time that a peer waits for its response while this node pulls from it."""
FOLLOW_UP_PULL_S: Final = 2.0
"""Seconds after sending changes until this node checks whether the peer applied them."""
_log = get_logger(__name__)


# Pulling


class AeordbSession:
    """A connection to an AeorDB node. Belongs to one event loop."""

    def __init__(
        self, connection: PeerConnection, peer: AeordbPeer, book: AeordbStateStore
    ) -> None:
        """Start a session with a peer from `identify_peer`. ``book`` holds its states."""
        self._connection = connection
        self._peer = peer
        self._book = book

    async def check_sync_blocker(self) -> str | None:
        """Check the peer's health. Return the reason why syncing is blocked, or None."""
        reason = await self._peer.check_sync_blocker(self._connection.context.wall)
        connection = self._connection
        connection.status.clock = self._peer.clock
        connection.presence.record_heartbeat(
            max(
                HEARTBEAT_AFTER_RESPONSE_S,
                VERSIONLESS_HEARTBEAT_INTERVALS * connection.context.sync_interval_s,
            )
        )
        return reason

    async def exchange_files(self) -> None:
        """Pull for as long as the peer is healthy.

        Raises:
            ClockOffError: The peer's clock is off, or the peer reports that it is unhealthy.
            AeorError: Anything else that ends the connection.
        """
        self._connection.changes_reported.set()
        await self._connection.run_pull_loop(self._pull, self._check_health)

    async def _check_health(self, _trigger: PullTrigger) -> None:
        if not self._connection.apply_clock_check(await self.check_sync_blocker()):
            raise ClockOffError("its clock is off")

    async def _pull(self, _ahead: str | None, trigger: PullTrigger) -> CycleReport:
        connection, peer = self._connection, self._peer
        context = connection.context
        await self._check_health(trigger)
        ours = AeordbContext(
            context.repository,
            self._book,
            peer.remote,
            context.rights.for_incoming(connection.record),
            peer.node,
            context.wall.now_ms(),
            peer.is_first,
        )
        cycle = partial(run_aeordb_cycle, ours)
        # Requested pulls are routine, too: each poll by the peer requests one.
        report = await context.stats.run_and_record(
            connection.record, "pull", cycle, is_routine=True
        )
        peer.root, peer.is_first = report.root, False
        return report


# Serving pulls


class AeordbPeers:
    """The AeorDB nodes that this node connects to, or that pull from it."""

    def __init__(
        self, repository: Repository, book: AeordbStateStore, secret: bytes, wall: WallClock
    ) -> None:
        """Sync the files of ``repository``. ``secret`` is `Node.seal_secret`."""
        self._repository = repository
        self._book = book
        self._secret = secret
        self._wall = wall

    async def connect(self, connection: PeerConnection, remote: PeerClient) -> AeordbSession:
        """Identify the AeorDB node of a peer connection, and start a session.

        Raises:
            LongOfflineError: This node may not sync yet. See `cluster.members.absence`.
            ConflictError: Another peer connection leads to that node.
            DeniedError: This node has a shared store.
            UnavailableError: No AeorDB node responds.
        """
        if connection.context.absence is not None:
            await connection.context.absence.require_may_sync()
        connection.versionless = peer = await identify_peer(remote)
        reject_shared_store(connection.context.repository.store)
        if peer.node_id is not None:
            await connection.record_node_id(peer.node_id)
        connection.apply_event(ConnectionEvent.CONNECTED, "checking its health")
        return AeordbSession(connection, peer, self._book)

    async def record_missing_chunks(self) -> None:
        """Record that an AeorDB node did not get all chunks that it requested."""
        await blocking.run(self._book.mark_sent_states_uncertain)

    async def delete_peer_state(self, connection: int) -> None:
        """Delete all stored data of a peer connection."""
        await blocking.run(self._book.delete_peer, connection)
        await blocking.run(forget_omitted_files, self._repository, connection)

    async def omitted_files(self, connection: int) -> list[TreePath]:
        """Return the current files that were not sent to a peer because they are too large."""
        return await blocking.run(list_omitted_files, self._repository, connection)

    async def respond_to_pull(
        self,
        connections: Mapping[int, PeerConnection],
        rights: WriteRights,
        request: VersionlessPullRequest,
    ) -> DiffReply | VersionlessPullRequest:
        """Return one page of changes. The page is empty until a pull from the peer succeeds."""
        reject_shared_store(self._repository.store)
        since = request.since
        pullers = AeordbPullerResolver(
            connections, rights, self._book, PeerConnectionStore(self._repository)
        )
        puller = await pullers.identify(request)
        reader_filter = msgspec.structs.replace(request.reader_filter, peer_scope=puller.scope)
        if not puller.is_ready:
            head = self._repository.head
            root = since or format_token(0, 0, initial_cursor(self._repository, head))
            return DiffReply(root_hash=root, changes=Changes())
        if puller.connection is None:
            wanted = msgspec.structs.replace(reader_filter.wanted, excluded=INTERNAL_PATHS)
            reader_filter = msgspec.structs.replace(reader_filter, wanted=wanted)
            return replace(request, since=_cursor_in_token(since), reader_filter=reader_filter)
        reader_filter = msgspec.structs.replace(reader_filter, includes_tombstones=True)
        reply = await blocking.run(
            self.read_page, puller.connection.record.id, since, reader_filter
        )
        if reply.changes != Changes():
            puller.schedule_follow_up()
        return reply

    def read_page(
        self, connection: int, since: str | None, reader_filter: ReaderFilter
    ) -> DiffReply:
        """Return one page of changes for a peer connection. Blocking."""
        repository, book, mark = self._repository, self._book, reader_filter.peer_scope.fingerprint
        token = None if since is None else parse_token(since)
        if token is not None and token.given not in {"", mark}:
            # The connection's filters changed, so the peer may need paths that it never received.
            since = None
        with repository.view() as view:
            head = view.head
            cursor = _resume_cursor(repository, head, since)
            page = DiffPage(
                repository, self._secret, exact=False, bounds_chunks=True, target=absolute_target
            )
            filler = _PageFiller(repository, book, connection, page)
            # Unapplied changes come first, because they are few and already overdue.
            for key in book.pending_keys(connection, b"", _MAX_RESENT_PATHS):
                step = FeedStep(cursor, key, current_entry=view.entry(key))
                if not page.can_add(step):
                    break
                if reader_filter.allows_key(key):
                    filler.add(step)
            for step in iter_changes(repository, view, cursor, reader_filter):
                if not page.can_add(step):
                    break
                cursor = step.cursor
                filler.add(step)
            turn = filler.record_sent_states(self._wall.now_ms())
        next_token = format_token(connection, turn, cursor, mark)
        return page.reply(next_token, more=not is_caught_up(cursor, head), full=False)


def _cursor_in_token(since: str | None) -> str | None:
    """Return the cursor in a token of `format_token`; any other text unchanged."""
    token = None if since is None else parse_token(since)
    return since if token is None else token.since


def _resume_cursor(repository: Repository, head: Head, since: str | None) -> Cursor:
    token = parse_hex(_cursor_in_token(since) or "")
    if token is not None and can_resume_from(token, head, repository):
        return token
    return initial_cursor(repository, head)


class _PageFiller:
    """Adds paths to a page if the peer's state differs from the local state."""

    def __init__(
        self, repository: Repository, book: AeordbStateStore, connection: int, page: DiffPage
    ) -> None:
        self._repository = repository
        self._book = book
        self._connection = connection
        self._page = page
        self._sent: dict[bytes, KnownState] = {}
        self._in_sync: list[bytes] = []

    def add(self, step: FeedStep) -> None:
        """Add a path, unless the peer has the same state."""
        key, entry = step.key, step.entry
        if key is None or key in self._sent or is_aeordb_internal(from_key(key)):
            return
        if is_too_large_for_aeordb(entry):
            record_omitted_file(self._repository, self._connection, key)
            return
        observed = self._book.observed_states(self._connection, [key]).get(key)
        state = self._state_to_send(key, entry, observed)
        if state is None or state.mark == (ABSENT_MARK if observed is None else observed.mark):
            self._in_sync.append(key)
            return
        self._sent[key] = state
        self._page.add_for_known_state(key, entry, 0 if observed is None else observed.kind)

    def record_sent_states(self, now_ms: int) -> int:
        """Record the states that the page sends, and return the response number."""
        self._book.clear_pending(self._connection, self._in_sync)
        return self._book.record_sent_states(self._connection, self._sent, now_ms)

    def _state_to_send(
        self, key: bytes, entry: Entry | None, observed: KnownState | None
    ) -> KnownState | None:
        """Return a path's local state in AeorDB's form, or None if the peer already has it."""
        if entry is None:
            return KnownState(0, ABSENT_MARK, ())
        version = visible_versions(entry).winner
        if version.deleted or version.is_folder:
            return KnownState(0, ABSENT_MARK, entry.context)
        is_alone = len(entry.versions) == 1
        if is_alone and observed is not None and covers(observed.context, version.dot):
            return None
        context = version.context
        return KnownState(
            version.kind, aeordb_mark_of_version(self._repository, from_key(key), version), context
        )


# Identifying the sender of a request


@dataclass(frozen=True, slots=True)
class AeordbPuller:
    """The AeorDB node that sent a request."""

    connection: PeerConnection | None  # the peer connection, or None if it is not a peer
    is_ready: bool  # whether it may get changes now
    scope: PeerScope  # the paths whose changes it may receive

    def schedule_follow_up(self) -> None:
        """Schedule a pull in `FOLLOW_UP_PULL_S`, to check that the node applied the changes."""
        if self.connection is not None:
            asyncio.get_running_loop().call_later(FOLLOW_UP_PULL_S, self.connection.wake)


@dataclass(frozen=True, slots=True)
class AeordbPullerResolver:
    """Identifies the AeorDB nodes that pull from this node. Belongs to one event loop."""

    connections: Mapping[int, PeerConnection]
    rights: WriteRights
    state_store: AeordbStateStore
    connection_store: PeerConnectionStore

    async def identify(self, request: VersionlessPullRequest) -> AeordbPuller:
        """Identify the AeorDB node that sent a request, and pull from it if it is a peer."""
        connections, since = list(self.connections.values()), request.since
        token = None if since is None else parse_token(since)
        known = None if token is None else self.connections.get(token.connection_id)
        if token is not None and known is not None:
            # The node saves a token only after processing the response that carried it, so it has
            # all changes of that response.
            await blocking.run(
                self.state_store.record_acknowledgement, token.connection_id, token.turn
            )
            return await self._pull_and_describe(known)
        connected = [
            connection
            for connection in connections
            if isinstance(connection.versionless, AeordbPeer)
        ]
        are_seen = await asyncio.gather(*map(_pull_first, connected))
        for connection, is_seen in zip(connected, are_seen, strict=True):
            peer = connection.versionless
            if is_seen and isinstance(peer, AeordbPeer) and peer.root == request.root:
                # A known peer without a token is starting over, and may have lost its data.
                peer.is_first = True
                await blocking.run(
                    self.state_store.record_acknowledgement, connection.record.id, 0
                )
                return await self._pull_and_describe(connection)
        records = [connection.record for connection in connections]
        records = await blocking.run(
            _possible_aeordb_peers, records, self.state_store, self.connection_store
        )
        given = self._scope_of(records)
        if await blocking.run(_any_resolves_to, request.host, records):
            _log.info(
                "no changes are sent to this host until it is identified as a peer",
                host=request.host,
            )
            return AeordbPuller(None, is_ready=False, scope=given)
        return AeordbPuller(None, is_ready=True, scope=given)

    async def _pull_and_describe(self, connection: PeerConnection) -> AeordbPuller:
        return AeordbPuller(
            connection, await _pull_first(connection), self._scope_of([connection.record])
        )

    def _scope_of(self, connections: Sequence[PeerConnectionRecord]) -> PeerScope:
        return self.rights.narrow_scope(intersect_scopes(connections))


async def _pull_first(connection: PeerConnection) -> bool:
    """Pull from a peer; return whether it may get changes now."""
    if not connection.record.pushes:
        return False
    if not connection.record.pulls:
        return connection.is_active  # a push-only connection needs no pull first
    if connection.versionless is None or not connection.is_active:
        return False
    try:
        async with asyncio.timeout(PULL_FIRST_TIMEOUT_S):
            await connection.wait_for_pull()
    except TimeoutError, AeorError:
        return False
    return True


def _possible_aeordb_peers(
    records: Sequence[PeerConnectionRecord],
    book: AeordbStateStore,
    connection_store: PeerConnectionStore,
) -> list[PeerConnectionRecord]:
    """Return the peer connections whose peer may be an AeorDB node. Blocking.

    A peer with a recorded cursor has used aeorsync's protocol, so it is not an AeorDB node.
    """
    return [
        record
        for record in records
        if book.pull_progress(record.id) is not None
        or connection_store.pull_position(record) is None
    ]


def _any_resolves_to(host: str, records: Sequence[PeerConnectionRecord]) -> bool:
    """Return whether any peer's host name resolves to the given IP address. Blocking."""
    for record in records:
        name = urlsplit(record.address).hostname or ""
        try:
            found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except OSError:
            continue
        if host in {address[4][0] for address in found}:
            return True
    return False
