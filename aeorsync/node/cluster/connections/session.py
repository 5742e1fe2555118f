"""Keeps a peer connection open, and runs each session with an aeorsync node until it breaks.

    disconnected    identify the node and check its protocol; on failure, back off, search for its
                    new address and retry
    honeymoon       compare the clocks until they agree; no data is transferred
    active          sync files until the clocks disagree or the connection breaks

`core.replication.peer_state` defines the transitions. Each peer connection has its own task, so an
unresponsive peer delays no other, except by a few seconds for a first pull (`turns`).

While a peer connection is active, its `NodeSession` runs these tasks concurrently:

    listen       reads the peer's event stream; each change notification triggers a pull
    relay        pulls changes that the peer got from other nodes, unless they arrive directly
    pull         pulls after each notification, and at every sync interval unless the peer's
                 heartbeats show nothing new (`cluster.connections.peer_trees`)
    greet        notifies the peer that this node is online, so that it ends its backoff
    push         sends the changes that the peer does not pull (`cluster.connections.loops`)
    repair       compares the trees when they differ unexpectedly (also in `loops`)
    rewrite      gives new timestamps to versions from the future, once per connection
    report       sends cycle results and acknowledgements to the peer (`CycleReporter`)
    follow       keeps the reports of the peer's heartbeats complete (`cluster.safety.exchange`)
    calibrate    sends clock probes on heartbeats; if the clocks disagree, all tasks end
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core.replication.peer_state import (
    ConnectionEvent,
    clock_unsettled_reason,
)
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    NotFoundError,
    UnauthorizedError,
    UnavailableError,
    UntrustedError,
)
from aeorsync.node.cluster.connections.cycle_reporter import CycleReporter
from aeorsync.node.cluster.connections.failed_paths import FailedPaths
from aeorsync.node.cluster.connections.loops import UNREACHABLE_CAP_S
from aeorsync.node.cluster.connections.peer_clock import PeerClock
from aeorsync.node.cluster.connections.peer_connection import PeerConnection, PullTrigger
from aeorsync.node.cluster.connections.peer_trees import PeerTrees
from aeorsync.node.cluster.connections.status import HEARTBEAT_AFTER_RESPONSE_S
from aeorsync.node.cluster.connections.versionless import PeerSession, VersionlessPeers
from aeorsync.node.cluster.overtaking.pull import overtake_pull, records_only
from aeorsync.node.cluster.overtaking.start import Overtaking
from aeorsync.node.cluster.peers.records import (
    PeerConnectionRecord,
    PeerConnectionStore,
    is_valid_id,
)
from aeorsync.node.cluster.pull.cycle import (
    CycleReport,
    PeerContext,
    PullState,
    recorded_cursor,
    run_cycle,
)
from aeorsync.node.cluster.repair import run_first_cycle
from aeorsync.node.cluster.safety.exchange import DeviceReportExchange, ReportFollower
from aeorsync.node.storage.maintenance.future_versions import (
    may_have_future_versions,
    rewrite_future_versions,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.task_group import (
    loop_time,
    task_group,
    time_limit,
    wait_for_event,
)
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peers import (
    ClockReply,
    Heartbeat,
    PositionAhead,
    ReportRequestedEvent,
    RootChangedEvent,
    SyncAcknowledgement,
    TreeState,
)
from aeorsync.wire.protocol import is_supported, too_old_error

HONEYMOON_RETRY_S: Final = 5.0
"""Pause between two comparisons while the clocks do not agree."""
BACK_OFF_S: Final = 0.5
BACK_OFF_CAP_S: Final = 300.0
AddressFinder = Callable[[PeerConnectionRecord], Awaitable[str | None]]
"""Returns the address at which the node of a peer connection responds; None if it is not known."""

EVENT_STREAM_LIFETIME_S: Final = 150.0
"""Age at which an event stream is replaced. The peer closes the stream when its token expires,
which would end the whole connection and any transfer in progress."""

HELLO_WAIT_S: Final = 0.25
"""Longest time for which a first pull waits for the first event of the peer."""

INITIAL_CLOCK_PROBES: Final = 5
"""Probes in a row when a connection begins."""
MAX_MISSED_PROBES: Final = 3
"""Consecutive unanswered probes after which the clock comparison is no longer valid."""

FOREIGN_REWRITE_DELAY_S: Final = 60.0
"""Time that other nodes get to rewrite their own versions. Afterwards this node rewrites those
that are left, since their writers may have left the cluster."""

_log = get_logger(__name__)


async def load_last_sync(connection: PeerConnection) -> None:
    """Show when a connection last synced before this process started, if it ever did."""
    mark = await blocking.run(
        PeerConnectionStore(connection.context.repository).pull_position, connection.record
    )
    if mark is not None and not mark.is_first_pull:
        connection.status.restore_last_sync(mark.synced_at)


async def keep_connected(
    connection: PeerConnection, find: AddressFinder, versionless: VersionlessPeers
) -> None:
    """Connect to a peer, and reconnect whenever the session ends; runs until cancelled."""
    await load_last_sync(connection)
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
            on_key_mismatch = connection.context.on_key_mismatch
            if on_key_mismatch and isinstance(error, UnauthorizedError | UntrustedError):
                await on_key_mismatch(connection.record)
        except BaseException as error:
            is_ours = isinstance(error, asyncio.CancelledError)
            connection.handle_disconnect(
                UnavailableError("this node closed the peer connection"), is_ours=is_ours
            )
            raise
        await connection.wait_before_retry(_pause_before_retry(connection))


def _pause_before_retry(connection: PeerConnection) -> float:
    """Return the seconds until the next attempt to connect.

    While there is no sign of the peer, an attempt costs a few packets and logs nothing, so it is
    repeated soon. Only other failures lead to long pauses, since they are expensive or hopeless.
    """
    jitter = connection.context.jitter()
    if connection.is_unreachable:
        return backoff(connection.failures, BACK_OFF_S, UNREACHABLE_CAP_S, jitter)
    answered = connection.failures - connection.unanswered_attempts
    return backoff(answered, BACK_OFF_S, BACK_OFF_CAP_S, jitter)


async def _connect(connection: PeerConnection, versionless: VersionlessPeers) -> None:
    """Run one session with the node at a peer connection's address, until the session ends."""
    remote = connection.context.dial(connection.record.address)
    remote.throttle = connection.throttle
    remote.upload_limit = connection.context.upload_limit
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
        self._trees = PeerTrees(context, self._trigger_pull)
        self._failed_paths = FailedPaths()
        self._has_pulled = False
        self._has_hello = asyncio.Event()
        self._has_news = asyncio.Event()  # for the reader that overtakes a slow pull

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
        self._trees = PeerTrees(context, self._trigger_pull)
        peer_id = connection.record.peer_id
        is_filtered = partial(context.hides_paths_from, peer_id)
        devices = DeviceReportExchange(
            context.device_reports,
            peer_id,
            self._remote,
            context.repository,
            context.wall,
            context.records,
        )
        reports = ReportFollower(context.reports, peer_id, self._remote, is_filtered, devices)
        try:
            await task_group(
                self._listen(reports),
                reports.run(),
                self._trees.pull_missing_changes(),
                connection.run_pull_loop(self._pull_in_turn, self._pull_records),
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
        if not is_supported(reply.protocol, reply.version):
            record, roster = self._connection.record, self._context.roster
            names = {} if roster is None else await blocking.run(roster.facts.names)
            name = record.label or names.get(reply.node_id, record.address)
            raise too_old_error(name, reply.version)
        self._connection.old_offer_reason = None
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

    async def _listen(self, reports: ReportFollower) -> None:
        while True:
            async with time_limit(EVENT_STREAM_LIFETIME_S):
                await self._read_events(reports)

    async def _read_events(self, reports: ReportFollower) -> None:
        context, connection = self._context, self._connection
        heartbeat_s = context.defaults.detector.heartbeat_s
        async with aclosing(
            self._remote.stream_events(
                context.node_id, heartbeat_s, connection.presence.record_heartbeat
            )
        ) as events:
            async for event in events:
                if isinstance(event, RootChangedEvent):
                    self._handle_root_event(event)
                    continue
                if isinstance(event, ReportRequestedEvent):
                    reports.record_request()
                    continue
                reports.record_event(event)
                state = None if event.state is UNSET else event.state
                if isinstance(event, Heartbeat):
                    self._handle_heartbeat(event, state)
                else:
                    self._handle_hello(state)

    def _handle_hello(self, state: TreeState | None) -> None:
        self._trees.record_hello(state)
        self._has_hello.set()
        self._postpone_push()
        if self._trees.has_nothing_new:
            self._connection.may_skip_turn.set()

    def _handle_heartbeat(self, heartbeat: Heartbeat, state: TreeState | None) -> None:
        self._trees.record_heartbeat(state)
        self._postpone_push()
        can_skip = self._clock.can_skip_probe(heartbeat.clock.construct_time)
        if not (can_skip and self._connection.pusher.is_pulled_from):
            self._probe_due.set()

    def _handle_root_event(self, event: RootChangedEvent) -> None:
        if event.awaited:
            self._reporter.expedite_ack()
        elif event.via and self._context.direct_sources().issuperset(event.via):
            self._trees.record_relayed(event)
            return
        if event.awaited or not event.via:
            self._connection.may_skip_turn.set()
        self._trigger_pull()

    def _postpone_push(self) -> None:
        """Treat a peer that is connected to this node like one that polls it."""
        state = self._trees.state
        if state is not None and state.is_connected:
            self._connection.pusher.record_peer_pull()

    def _trigger_pull(self) -> None:
        self._connection.changes_reported.set()
        self._has_news.set()
        self._connection.status.record_remote_change()

    async def _announce_online(self) -> None:
        """Notify the peer that this node is online, because the peer may be backing off.

        After a failure, wait for a successful cycle first: the peer's attempt would fail as well.
        """
        await self._connection.is_working.wait()
        with suppress(AeorError):
            reply = await self._remote.wake(self._context.node_id)
            if reply.linked:
                self._connection.pusher.record_peer_pull()

    async def _pull_in_turn(self, ahead: str | None, trigger: PullTrigger) -> CycleReport:
        """Run `_pull`. The first pull takes a turn, unless filters make this peer's unique."""
        connection, context = self._connection, self._context
        is_first, self._has_pulled = not self._has_pulled, True
        if not is_first or context.rights.for_incoming(connection.record).is_filtered:
            return await self._pull(ahead, trigger)
        async with context.turns.take(connection.may_skip_turn):
            if context.direct_sources() - {connection.record.peer_id}:
                # Another peer may have sent the trees that the first event is about to report.
                await wait_for_event(self._has_hello, HELLO_WAIT_S)
            return await self._pull(ahead, trigger)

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
        report = None
        if ahead is None:
            is_stored = await self._trees.adopt_cursor(peer)
            if trigger is PullTrigger.INTERVAL and not asks_knowledge:
                report = await self._infer_pull(peer, reports_position=is_stored)
        if report is None:
            report = await self._request_changes(peer, ahead, trigger)
        return replace(report, is_comparable=not peer.connection.is_filtered)

    async def _infer_pull(
        self, peer: PeerContext, *, reports_position: bool
    ) -> CycleReport | None:
        """Return the report of a pull that would find nothing; None if a request is needed."""
        report = self._trees.infer_report(await recorded_cursor(peer))
        if report is None:
            return None
        acknowledgement = await self._acknowledge(peer, report)
        if acknowledgement is None:
            return report
        if not acknowledgement.standing.votes:
            return None  # only real pulls earn this node its vote
        if reports_position:
            self._reporter.queue_acknowledgement(acknowledgement, is_awaited=False)
        else:
            # The position has only passed relayed changes. The peer asks for it if it needs it.
            self._reporter.queue_if_standing_changed(acknowledgement)
        return report

    async def _request_changes(
        self, peer: PeerContext, ahead: str | None, trigger: PullTrigger
    ) -> CycleReport:
        context, state = self._context, self._trees.state
        is_first = ahead is None and await recorded_cursor(peer) is None
        cycle = partial(run_first_cycle, peer) if is_first else partial(run_cycle, peer, ahead)
        if is_first:
            self._state.first_cursor = None if state is None else state.cursor
        acknowledge = partial(self._acknowledge_ahead, peer)
        reader = partial(overtake_pull, ahead=ahead, acknowledge=acknowledge)
        is_awaited = self._reporter.begin_cycle()
        report = await context.stats.run_and_record(
            peer.connection,
            "pull",
            partial(Overtaking(peer, self._has_news).run, cycle, reader),
            peer.progress,
            is_routine=trigger is not PullTrigger.REQUEST and not self._wants_echo,
            tell=peer.report_to_peer,
        )
        self._failed_paths.record_cycle(report, ahead)
        if ahead is None:
            self._trees.record_pull(state, report)
        if ahead is None and not report.is_partial:
            self._wants_echo = False
            if peer.wants_knowledge:
                self._knowledge_due_at = loop_time() + context.knowledge_interval_s
            acknowledgement = await self._acknowledge(peer, report)
        else:
            acknowledgement = await self._acknowledge_partial(peer, report)
        if acknowledgement is not None:
            self._reporter.queue_acknowledgement(acknowledgement, is_awaited=is_awaited)
        return report

    async def _acknowledge_partial(
        self, peer: PeerContext, report: CycleReport
    ) -> SyncAcknowledgement | None:
        """Return the acknowledgement while entries are left out. It earns no vote."""
        read = CycleReport(final_cursor=report.final_cursor, is_inferred=True)
        taken = await self._acknowledge(peer, read)
        if taken is None or taken.cursor is None:
            return taken  # content is missing at unknown paths
        return replace(taken, cursor=None, ahead=self._failed_paths.position)

    async def _acknowledge_ahead(
        self, peer: PeerContext, recorded: str, ahead: PositionAhead
    ) -> None:
        """Report what has overtaken a cycle. Like an inferred pull, this earns no vote."""
        taken = await self._acknowledge(peer, CycleReport(final_cursor=recorded, is_inferred=True))
        if taken is not None and taken.cursor is not None:
            self._reporter.queue_acknowledgement(replace(taken, ahead=ahead), is_awaited=True)

    async def _acknowledge(
        self, peer: PeerContext, report: CycleReport
    ) -> SyncAcknowledgement | None:
        """Return the acknowledgement of a cycle from the recorded cursor; None to send none."""
        context = self._context
        if context.acknowledge is None or not context.defaults.auto_sync:
            return None
        acknowledgement = await context.acknowledge(peer.connection, report)
        sources = context.direct_sources()
        if self._trees.state is not None:
            self._connection.reported_sources = sources
        return replace(acknowledgement, hears=sorted(sources))

    async def _pull_records(self, trigger: PullTrigger) -> None:
        """Pull keys, users and other cluster records, but no files.

        A revocation on another node therefore takes effect here even while automatic sync is off.
        """
        if trigger is PullTrigger.INTERVAL and self._trees.infer_report(self._records_at):
            return
        context, peer, state = self._context, self._pull_context(), self._trees.state
        if context.roster is not None:
            await context.roster.admit(peer.connection.peer_id)
        cursor = self._records_at or await recorded_cursor(peer)
        peer = records_only(peer)
        cycle = partial(run_cycle, peer, cursor, lists_all=cursor is None)
        report = await context.stats.run_and_record(
            peer.connection,
            "pull",
            cycle,
            peer.progress,
            is_enquiry=True,
            tell=peer.report_to_peer,
        )
        self._trees.record_pull(state, report)
        if not report.is_partial:  # else the next cycle asks again for what was left out
            self._records_at = report.final_cursor


class ClockOffError(AeorError):
    """The clocks no longer agree, though the peer connection was active."""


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
