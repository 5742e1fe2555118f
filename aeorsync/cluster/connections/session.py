"""Keeps a peer connection open, and runs each session with an aeorsync node until it breaks.

    disconnected    identify the node; on failure, back off, search for its new address and retry
    honeymoon       compare the clocks until they agree; no data is transferred
    active          sync files until the clocks disagree or the connection breaks

`core.replication.peer_state` defines the transitions. Each peer connection has its own task, so an
unresponsive peer delays no other.

While a peer connection is active, its `NodeSession` runs these tasks concurrently:

    listen       reads the peer's event stream; each change notification triggers a pull
    relay        pulls changes that the peer got from other nodes, unless they arrive directly
    pull         pulls after each notification, and at every sync interval
    greet        notifies the peer that this node is online, so that it ends its backoff
    push         sends the changes that the peer does not pull (`cluster.connections.loops`)
    repair       compares the trees when they differ unexpectedly (also in `loops`)
    rewrite      gives new timestamps to versions from the future, once per connection
    report       sends cycle results and acknowledgements to the peer (`CycleReporter`)
    calibrate    sends clock probes on heartbeats; if the clocks disagree, all tasks end
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.cluster.connections.peer_connection import PeerConnection, PullTrigger
from aeorsync.cluster.connections.status import HEARTBEAT_AFTER_RESPONSE_S
from aeorsync.cluster.connections.versionless import PeerSession, VersionlessPeers
from aeorsync.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore, is_valid_id
from aeorsync.cluster.pull.cycle import (
    CycleReport,
    PeerContext,
    PullState,
    recorded_cursor,
    run_cycle,
)
from aeorsync.cluster.repair import run_first_cycle
from aeorsync.core.replication.peer_state import (
    ClockEstimate,
    ClockSample,
    ConnectionEvent,
    clock_unsettled_reason,
    estimate_peer_clock,
)
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    NotFoundError,
    UnauthorizedError,
    UnavailableError,
)
from aeorsync.remote.peer import PROBE_TIMEOUT_S, PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.supervisor import backoff
from aeorsync.runtime.concurrency.task_group import (
    loop_time,
    task_group,
    time_limit,
    wait_for_event,
)
from aeorsync.runtime.log import get_logger
from aeorsync.storage.maintenance.future_versions import (
    may_have_future_versions,
    rewrite_future_versions,
)
from aeorsync.storage.repository import Repository
from aeorsync.wire.limits import MAX_CYCLES
from aeorsync.wire.peers import (
    ClockReply,
    CycleReports,
    Heartbeat,
    ReportedCycle,
    RootChangedEvent,
    SyncAcknowledgement,
)

HONEYMOON_RETRY_S: Final = 5.0
"""Pause between two comparisons while the clocks do not agree."""
BACK_OFF_S: Final = 0.5
BACK_OFF_CAP_S: Final = 300.0
AddressFinder = Callable[[PeerConnectionRecord], Awaitable[str | None]]
"""Returns the address at which the node of a peer connection responds; None if it is not known."""

RELAY_WAIT_S: Final = 5.0
"""Seconds to wait for relayed changes to arrive directly from their origin."""
RELAY_POLL_S: Final = 0.5
"""Pause between checks for the arrival of those changes."""
EVENT_STREAM_LIFETIME_S: Final = 150.0
"""Age at which an event stream is replaced. The peer closes the stream when its token expires,
which would end the whole connection and any transfer in progress."""

INITIAL_CLOCK_PROBES: Final = 5
"""Probes in a row when a connection begins."""
MAX_MISSED_PROBES: Final = 3
"""Consecutive unanswered probes after which the clock comparison is no longer valid."""
HEARTBEATS_PER_PROBE: Final = 4
"""Heartbeats between probes while the peer's clock behaves as expected."""
_TOLERANCE_MS: Final = 1_000
_CLOCK_SAMPLES: Final = 8
_MAX_CLOCK_READING: Final = (1 << 63) - 1

REPORT_DELAY_S: Final = 1.0

FOREIGN_REWRITE_DELAY_S: Final = 60.0
"""Time that other nodes get to rewrite their own versions. Afterwards this node rewrites those
that are left, since their writers may have left the cluster."""

_log = get_logger(__name__)


async def keep_connected(
    connection: PeerConnection, find: AddressFinder, versionless: VersionlessPeers
) -> None:
    """Connect to a peer, and reconnect whenever the session ends; runs until cancelled."""
    mark = await blocking.run(
        PeerConnectionStore(connection.context.repository).pull_position, connection.record
    )
    connection.status.restore_last_sync(mark.synced_at if mark else None)
    while True:
        connection.record_connection_attempt()
        try:
            if connection.failures:
                address = await find(connection.record)
                if address not in {None, connection.record.address}:
                    await connection.update_record(**connection.record.address_changes(address))
            await _connect(connection, versionless)
        except AeorError as error:
            connection.handle_disconnect(error)
            if connection.context.rejection is not None:
                await connection.context.rejection.record_error(connection.record.peer_id, error)
        except BaseException as error:
            is_ours = isinstance(error, asyncio.CancelledError)
            connection.handle_disconnect(
                UnavailableError("this node closed the peer connection"), is_ours=is_ours
            )
            raise
        await connection.wait_before_retry(
            backoff(connection.failures, BACK_OFF_S, BACK_OFF_CAP_S, connection.context.jitter())
        )


async def _connect(connection: PeerConnection, versionless: VersionlessPeers) -> None:
    """Run one session with the node at a peer connection's address, until the session ends."""
    remote = connection.context.dial(connection.record.address)
    remote.throttle = connection.throttle
    connection.remote = remote
    session: PeerSession = NodeSession(connection, remote)
    try:
        while True:
            try:
                while not connection.apply_clock_check(await session.check_sync_blocker()):
                    await connection.wait_before_retry(HONEYMOON_RETRY_S)
            except NotFoundError:
                # Only a versionless peer lacks the clock probe route.
                session = await versionless.connect(connection, remote)
                continue
            with suppress(ClockOffError):
                await session.exchange_files()
    finally:
        connection.versionless = connection.remote = None
        await remote.close()


class NodeSession:
    """One connection to an aeorsync node. Belongs to one event loop."""

    def __init__(self, connection: PeerConnection, remote: PeerClient) -> None:
        """Begin; ``remote`` leads to the address of ``connection``, and the caller closes it."""
        self._context = context = connection.context
        self._connection = connection
        self._remote = remote
        self._clock = PeerClock(context.wall)
        self._state = PullState()
        self._database = 0
        self._knowledge_due_at = 0.0
        self._wants_echo = True
        self._records_at: str | None = None
        self._probe_due = asyncio.Event()
        self._reporter = CycleReporter()
        self._relayed = RootChangedEvent("", 0)
        self._has_relayed = asyncio.Event()

    async def check_sync_blocker(self) -> str | None:
        """Verify the peer's id and compare the clocks; return why sync is blocked, or None.

        Raises NotFoundError if the node does not support clock probes, and so may be versionless.
        """
        connection, absence = self._connection, self._context.absence
        try:
            reason = await self._compare_clocks()
            if self._context.rejection is not None:
                self._context.rejection.record_acceptance(connection.record.peer_id)
            if absence is not None:
                # This check precedes any transfer, even if a user has forced the connection to be
                # active.
                await absence.check_with_peer(
                    connection.record.peer_id,
                    lambda: self._context.dial(connection.record.address),
                )
        except UnauthorizedError as error:
            meaning = "it belongs to another cluster, or the clocks are minutes apart"
            raise UnauthorizedError(f"{error.message}: {meaning}; nothing is exchanged") from error
        return reason

    async def exchange_files(self) -> None:
        """Exchange files until the connection ends, or the clocks disagree (`ClockOffError`)."""
        connection, context = self._connection, self._context
        self._knowledge_due_at = loop_time()
        self._wants_echo = True
        try:
            await task_group(
                self._listen(),
                self._pull_relayed_changes(),
                connection.run_pull_loop(self._pull, self._pull_records),
                self._probe_clock_loop(),
                self._announce_online(),
                connection.pusher.run(self._push_context),
                connection.repairs.run(self._pull_context),
                self._reporter.run(self._remote),
                rewrite_future_versions_once(
                    context.repository, context.wall, is_forced=connection.is_forced
                ),
            )
        finally:
            connection.presence.record_disconnect()

    def _pull_context(self) -> PeerContext:
        """Return the context for a new pull cycle."""
        context = self._context
        return PeerContext(
            context.repository,
            self._remote,
            context.rights.for_incoming(self._connection.record),
            context.node_id,
            self._database,
            context.wall.now_ms(),
            state=self._state,
            report_to_peer=self._reporter.add,
            downloads=context.downloads,
        )

    def _push_context(self) -> PeerContext:
        """Return the context for a new push cycle."""
        connection = self._context.rights.for_outgoing(self._connection.record)
        return replace(self._pull_context(), connection=connection)

    # Node id and clock

    async def _compare_clocks(self) -> str | None:
        """Send the initial clock probes; return why data may not flow, or None if it may."""
        await self._check_identity(await self._clock.probe(self._remote))
        for _ in range(INITIAL_CLOCK_PROBES - 1):
            try:
                reply = await self._clock.probe(self._remote)
            except UnavailableError as error:
                self._connection.apply_event(ConnectionEvent.PROBE_FAILED, error.message)
                return f"a clock probe failed: {error.message}"
            await self._check_identity(reply)
        return self._record_clock_estimate()

    async def _check_identity(self, reply: ClockReply) -> None:
        if not (is_valid_id(reply.node_id) and is_valid_id(reply.database)):
            raise BadRequestError("the peer responded with an impossible node id or database")
        await self._connection.record_node_id(reply.node_id)
        self._connection.presence.record_heartbeat(HEARTBEAT_AFTER_RESPONSE_S)
        self._database = reply.database
        self._connection.apply_event(ConnectionEvent.CONNECTED, "comparing clocks")

    def _record_clock_estimate(self) -> str | None:
        """Store the clock estimate in the status; return why data may not flow, or None."""
        self._connection.status.clock = self._clock.estimate
        return clock_unsettled_reason(self._clock.estimate)

    async def _probe_clock_loop(self) -> None:
        missed = 0
        while True:
            await self._probe_due.wait()
            self._probe_due.clear()
            try:
                await self._clock.probe(self._remote)
            except UnavailableError as error:
                # Whether the peer is gone is decided by the event stream, when it falls silent.
                self._connection.apply_event(ConnectionEvent.PROBE_FAILED)
                missed += 1
                if missed < MAX_MISSED_PROBES:
                    continue
                reason: str | None = f"{missed} clock probes in a row failed: {error.message}"
            else:
                missed = 0
                reason = self._record_clock_estimate()
            if not self._connection.apply_clock_check(reason):
                self._clock = PeerClock(self._context.wall)
                raise ClockOffError(reason or "")

    # Files

    async def _listen(self) -> None:
        while True:
            async with time_limit(EVENT_STREAM_LIFETIME_S):
                await self._read_events()

    async def _read_events(self) -> None:
        context, connection = self._context, self._connection
        heartbeat_s = context.defaults.detector.heartbeat_s
        async with aclosing(
            self._remote.stream_events(
                context.node_id, heartbeat_s, connection.presence.record_heartbeat
            )
        ) as events:
            async for event in events:
                if isinstance(event, Heartbeat):
                    can_skip = self._clock.can_skip_probe(event.clock.construct_time)
                    if not (can_skip and connection.pusher.is_pulled_from):
                        self._probe_due.set()
                    continue
                if isinstance(event, RootChangedEvent):
                    if event.awaited:
                        self._reporter.expedite_ack()
                    elif event.via and context.direct_sources().issuperset(event.via):
                        self._relayed = event
                        self._has_relayed.set()
                        continue
                # The first event of a stream also triggers a pull, because changes made before the
                # stream opened were not reported.
                self._trigger_pull()

    def _trigger_pull(self) -> None:
        self._connection.changes_reported.set()
        self._connection.status.record_remote_change()

    async def _pull_relayed_changes(self) -> None:
        """Pull relayed changes from the peer, unless they arrive directly from their origin.

        In a mesh, each node notifies all others of each change. If every node pulled from every
        other node, one write would cost as many requests as there are peer connections. Equal
        trees show that there is nothing to pull.
        """
        while True:
            await self._has_relayed.wait()
            until = loop_time() + RELAY_WAIT_S
            while not (has_all := self._has_same_roots(self._relayed)) and loop_time() < until:
                if not self._context.direct_sources().issuperset(self._relayed.via):
                    break
                await asyncio.sleep(RELAY_POLL_S)
            self._has_relayed.clear()
            if not has_all:
                self._trigger_pull()

    def _has_same_roots(self, reported: RootChangedEvent) -> bool:
        """Return whether this node's trees equal those that the peer reported."""
        head = self._context.repository.head
        return (head.root.hex(), head.tombstone_root.hex()) == (
            reported.root_hash,
            reported.graves_hash,
        )

    async def _announce_online(self) -> None:
        """Notify the peer that this node is online, because the peer may be backing off.

        After a failure, wait for a successful cycle first: the peer's attempt would fail as well.
        """
        await self._connection.is_working.wait()
        with suppress(AeorError):
            reply = await self._remote.wake(self._context.node_id)
            if reply.linked:
                self._connection.pusher.record_peer_pull()

    async def _pull(self, ahead: str | None, trigger: PullTrigger) -> CycleReport:
        """Run one pull cycle, from ``ahead`` or else from the recorded cursor."""
        context, record = self._context, self._connection.record
        if context.roster is not None:
            await context.roster.admit(record.peer_id)
        now = loop_time()
        asks_knowledge = ahead is None and now >= self._knowledge_due_at
        self._remote.encoding = self._connection.compression
        peer = replace(
            self._pull_context(),
            # This database may have been restored from a backup, and lack changes that this node
            # once wrote itself. So until one cycle has taken everything, those are requested, too.
            own_node_id=None if self._wants_echo else context.node_id,
            wants_knowledge=asks_knowledge,
        )
        is_first = ahead is None and await recorded_cursor(peer) is None
        cycle = partial(run_first_cycle, peer) if is_first else partial(run_cycle, peer, ahead)
        is_awaited = self._reporter.begin_cycle()
        report = await context.stats.run_and_record(
            peer.connection,
            "pull",
            cycle,
            peer.progress,
            is_routine=trigger is not PullTrigger.REQUEST and not self._wants_echo,
            tell=peer.report_to_peer,
        )
        if ahead is None and not report.is_partial:
            self._wants_echo = False
            if asks_knowledge:
                self._knowledge_due_at = loop_time() + context.knowledge_interval_s
        if ahead is None and context.acknowledge is not None and context.defaults.auto_sync:
            acknowledgement = await context.acknowledge(peer.connection, report)
            acknowledgement = replace(acknowledgement, hears=sorted(context.direct_sources()))
            self._reporter.queue_acknowledgement(acknowledgement, is_awaited=is_awaited)
        return replace(report, is_comparable=not peer.connection.is_filtered)

    async def _pull_records(self) -> None:
        """Pull keys, users and other cluster records, but no files.

        A revocation on another node therefore takes effect here even while automatic sync is off.
        """
        context, peer = self._context, self._pull_context()
        if context.roster is not None:
            await context.roster.admit(peer.connection.peer_id)
        cursor = self._records_at or await recorded_cursor(peer)
        connection = replace(peer.connection, sync_paths=None, excludes=("/**",))
        peer = replace(peer, connection=connection)
        cycle = partial(run_cycle, peer, cursor, lists_all=cursor is None)
        report = await context.stats.run_and_record(
            connection, "pull", cycle, peer.progress, is_enquiry=True, tell=peer.report_to_peer
        )
        if not report.is_partial:  # else the next cycle asks again for what was left out
            self._records_at = report.final_cursor


class ClockOffError(AeorError):
    """The clocks no longer agree, though the peer connection was active."""


class PeerClock:
    """The last `_CLOCK_SAMPLES` comparisons with one peer's clock. Belongs to the event loop.

    A connection starts with several probes, followed by one per heartbeat. Most of these are
    skipped if the peer's heartbeats carry the expected time and the peer pulls from this node. A
    peer that does not pull needs the probes to know that this node is online.
    """

    def __init__(self, wall: WallClock) -> None:
        """Begin without comparisons; ``wall`` is this node's clock."""
        self._wall = wall
        self._samples: deque[ClockSample] = deque(maxlen=_CLOCK_SAMPLES)
        self._beats = HEARTBEATS_PER_PROBE

    @property
    def estimate(self) -> ClockEstimate:
        """Offset, round trip and jitter, estimated from all comparisons."""
        return estimate_peer_clock(self._samples)

    def can_skip_probe(self, reported_ms: int) -> bool:
        """Check the time in a heartbeat; return whether the next probe can be skipped."""
        self._beats += 1
        ahead_ms = reported_ms - self._wall.now_ms()
        is_expected = abs(ahead_ms - self.estimate.offset_ms) < _TOLERANCE_MS
        return is_expected and self._beats < HEARTBEATS_PER_PROBE

    async def probe(self, remote: PeerClient) -> ClockReply:
        """Compare the clocks once; return the response, which includes the peer's node id."""
        self._beats = HEARTBEATS_PER_PROBE  # until it is answered
        began, sent = self._wall.monotonic(), self._wall.now_ns() / 1e6
        reply = await remote.probe_clock(int(sent))
        if not all(0 < reading <= _MAX_CLOCK_READING for reading in (reply.t1, reply.t2)):
            raise BadRequestError(f"{remote.address} responded with an impossible time")
        # The round trip is measured by the monotonic clock, since the wall clock may be set.
        returned = sent + (self._wall.monotonic() - began) * 1e3
        self._samples.append(ClockSample(sent, reply.t1, reply.t2, returned))
        self._beats = 0
        return reply


class CycleReporter:
    """Reports cycle results and acknowledgements to one peer. Belongs to one event loop.

    Both nodes record the cycles that changed something in their history. This node's position
    acknowledges all earlier writes on the peer (`cluster.acknowledgements`).

    Reports are sent up to `REPORT_DELAY_S` after a cycle ends, so that a burst shares one request.
    They are sent immediately if a client of the peer is waiting. Older peers do not support them.
    """

    def __init__(self) -> None:
        self._waiting: deque[ReportedCycle] = deque(maxlen=MAX_CYCLES)
        self._pending_ack: SyncAcknowledgement | None = None
        self._sent_ack: SyncAcknowledgement | None = None
        self._is_awaited = True  # the peer may have just started, with no known positions
        self._has_some = asyncio.Event()
        self._is_urgent = asyncio.Event()

    def add(self, cycle: ReportedCycle) -> None:
        """Queue a cycle report for the peer."""
        self._waiting.append(cycle)
        self._has_some.set()

    def expedite_ack(self) -> None:
        """Send the acknowledgement immediately after the next cycle."""
        self._is_awaited = True

    def begin_cycle(self) -> bool:
        """Begin a cycle; return whether the peer waits for its result."""
        is_awaited, self._is_awaited = self._is_awaited, False
        return is_awaited

    def queue_acknowledgement(
        self, acknowledgement: SyncAcknowledgement, *, is_awaited: bool
    ) -> None:
        """Queue an acknowledgement, unless the same one was already sent."""
        if acknowledgement != self._sent_ack:
            self._pending_ack = acknowledgement
            self._has_some.set()
            if is_awaited:
                self._is_urgent.set()

    async def run(self, remote: PeerClient) -> None:
        """Send the queued reports; return if the peer does not support them."""
        while True:
            await self._has_some.wait()
            await wait_for_event(self._is_urgent, REPORT_DELAY_S)
            acknowledgement, body = (
                self._pending_ack,
                CycleReports(list(self._waiting), self._pending_ack),
            )
            self._waiting.clear()
            self._pending_ack = None
            self._has_some.clear()
            self._is_urgent.clear()
            try:
                await remote.connection.call(
                    "POST", "/sync/cycles", msgspec.json.encode(body), deadline_s=PROBE_TIMEOUT_S
                )
            except NotFoundError:
                return
            except AeorError as error:
                _log.info(
                    "cycle reports could not be sent", peer=remote.address, why=error.message
                )
                if acknowledgement is not None and self._pending_ack is None:
                    # Retry: a client may be waiting, and the next cycle may be far off.
                    self._pending_ack = acknowledgement
                    self._has_some.set()
            else:
                self._sent_ack = acknowledgement or self._sent_ack


async def rewrite_future_versions_once(
    repository: Repository, wall: WallClock, *, is_forced: bool
) -> None:
    """Rewrite versions from the future, once a peer's clock agrees with this node's.

    `storage.maintenance.future_versions` selects and rewrites these versions.

    Nothing is done if a user forced the connection, because the clocks may then disagree.
    """
    if is_forced or not await blocking.run(may_have_future_versions, repository, wall):
        return
    for node, pause_s in ((repository.head.node, 0.0), (None, FOREIGN_REWRITE_DELAY_S)):
        await asyncio.sleep(pause_s)
        try:
            count = await blocking.run(rewrite_future_versions, repository, wall, node)
        except AeorError as error:
            # This is tried again at the next connection to a peer.
            _log.warning(
                "versions with future timestamps could not be rewritten", reason=error.message
            )
            return
        if count:
            _log.info("versions with future timestamps were rewritten", versions=count)
