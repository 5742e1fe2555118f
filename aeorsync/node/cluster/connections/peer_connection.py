"""One peer connection: its stored record, its state, and its pull loop.

`cluster.connections.session` opens a network connection and passes it to a session, which
implements the peer's protocol. The session calls `PeerConnection.run_pull_loop`, which decides
when a pull cycle runs:

- The first change notification of a burst starts a cycle immediately.
- A notification during a cycle starts another cycle `DEBOUNCE_S` after the first ends, so that it
  covers the rest of the burst. Two cycles never run at the same time.

A user may *force* a peer connection to be active although the clocks disagree. This lasts until
the clocks agree, the network connection is lost, the peer connection is paused, or the node stops.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from enum import Enum, auto
from typing import Final

from msgspec.structs import replace

from aeorsync.core.globs import Filter
from aeorsync.core.replication.peer_state import ConnectionEvent, ConnectionState
from aeorsync.core.write_permissions import Filters
from aeorsync.errors import (
    AeorError,
    ConflictError,
    CorruptError,
    HttpsExpectedError,
    TooOldError,
    UnavailableError,
    UntrustedError,
)
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.loops import PushLoop, RepairLoop, ReportWaiters
from aeorsync.node.cluster.connections.rejections import Rejections
from aeorsync.node.cluster.connections.status import PeerConnectionStatus, PeerPresence
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.cluster.peers.sync_stats import CycleStoppedError, PeerChanged
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time, wait_for_event
from aeorsync.runtime.concurrency.throttle import Throttle
from aeorsync.runtime.log import get_logger
from aeorsync.wire.compression import Encoding
from aeorsync.wire.peer_states import PeerState

MIN_RETRY_S: Final = 0.25
"""Shortest pause between two attempts to connect, however often the peer wakes this node."""
EARLY_RETRY_S: Final = 0.5
"""Time after a request has ended the backoff until another may do so. It doubles each time."""
DEBOUNCE_S: Final = 0.01
"""Pause after a cycle during which more changes were reported."""
MANUAL_SYNC_REASON: Final = "files are exchanged only on request, since --auto-sync is off"
_INHERITED: Final = ("compression", "bandwidth_limit")
PullCycleRunner = Callable[[str | None, "PullTrigger"], Awaitable[CycleReport]]
"""Runs one pull cycle, from the cursor that an earlier, partial cycle reached, or with None from
the recorded cursor."""

SPACE_CHECK_S: Final = 2.0
"""Seconds between checks of the free disk space, while files are waiting for space."""
_MAX_INTERVALS: Final = 10
"""Maximum number of sync intervals between full pulls, while files are waiting for space."""

_log = get_logger(__name__)


class PullTrigger(Enum):
    """The reason for a pull cycle; of several reasons, the first one listed here."""

    REQUEST = auto()  # a caller waits for the result
    NOTIFICATION = auto()
    INTERVAL = auto()


class PeerConnection:
    """The configured connection to one peer. Belongs to one event loop."""

    def __init__(
        self,
        context: PeerConnectionContext,
        record: PeerConnectionRecord,
        claim: Callable[[PeerConnection, int], Awaitable[None]],
    ) -> None:
        """``claim`` raises ConflictError if the responding node is not the expected peer."""
        self.record = record
        self.status = PeerConnectionStatus(context.wall, is_paused=not record.enabled)
        self.presence = PeerPresence(context.defaults.detector, self._on_presence_change)
        self.rejections = Rejections()
        self.pusher = PushLoop(context, self.rejections)
        self.repairs = RepairLoop(self.status.record_failure, auto_sync=context.defaults.auto_sync)
        # The adapter's state for a connected versionless peer (`cluster.connections.versionless`);
        # None for all other peers.
        self.versionless: object | None = None
        self.remote: PeerClient | None = None  # None while there is no connection
        self.failures = 0  # connections lost in a row since the last successful cycle
        self.unanswered_attempts = 0  # those of the failures with no sign of the peer
        self.is_unreachable = False  # whether the last failure was such an attempt
        self.is_forced = False
        self._too_old_reason: str | None = None
        # Why the peer's last offer was refused as too old. Only this shows an old peer behind NAT.
        self.old_offer_reason: str | None = None
        self.may_be_https = False  # whether the peer seems to speak HTTPS at its ``http`` address
        self.changes_reported = asyncio.Event()
        # Set when the first pull of a session need not wait for its turn any longer.
        self.may_skip_turn = asyncio.Event()
        # The direct sources in the last acknowledgement, if the peer does not relay their changes.
        self.reported_sources: set[int] = set()
        # Cleared when the connection is lost, set when a cycle succeeds.
        self.is_working = asyncio.Event()
        self.is_working.set()
        self.context = context
        self.throttle = Throttle(self._bandwidth_limit * 1000)
        self._claim = claim
        self._store = PeerConnectionStore(context.repository)
        self._partial_cursor: str | None = None
        self._is_stopped = False
        self._retry_requested = asyncio.Event()
        self._has_sent_request = False  # whether the peer has, since the last failure
        self._early_retry_at = 0.0  # loop time from which a request of the peer ends the backoff
        self._early_retry_s = EARLY_RETRY_S
        self._waiters = ReportWaiters[CycleReport]("cycle")
        self._record_lock = asyncio.Lock()

    @property
    def is_active(self) -> bool:
        """Whether data may flow."""
        return self.status.state is ConnectionState.ACTIVE

    @property
    def compression(self) -> Encoding:
        """The compression that the peer uses for its responses."""
        return self.record.compression or self.context.defaults.compression

    @property
    def _bandwidth_limit(self) -> int:
        own = self.record.bandwidth_limit
        return self.context.defaults.bandwidth_limit if own is None else own

    def peer_state(self) -> PeerState:
        """Return the state of this peer connection as the API shows it."""
        state, auto_sync = self.status.to_peer_state(self.record), self.context.defaults.auto_sync
        is_waiting, silence = self.is_active and not auto_sync, self.presence.silence_s
        now_ms = self.context.wall.now_ms()
        return replace(
            state,
            reason=state.reason or (MANUAL_SYNC_REASON if is_waiting else None),
            auto_sync=auto_sync,
            compression=self.compression,
            bandwidth_limit=self._bandwidth_limit,
            inherited=tuple(name for name in _INHERITED if getattr(self.record, name) is None),
            last_push_at=self.pusher.pushed_at,
            push_error=self.pusher.error,
            progress=self.context.stats.progress(self.record.peer_id),
            presence=self.presence.state,
            phi=round(self.presence.phi, 2),
            heard_at=None if silence is None else now_ms - round(silence * 1000),
        )

    # Called by the API and by peers

    def wake(self) -> None:
        """Pull, or try to connect, without waiting for the end of the pause.

        The next pause is as long as it would have been anyway: otherwise two nodes that both fail
        would keep waking each other, and neither would ever back off.
        """
        self.changes_reported.set()
        self._retry_requested.set()

    def record_incoming_request(self) -> None:
        """Record a request from the peer. It shows that the peer is online, and ends the backoff.

        Requests do so ever more rarely until a cycle succeeds. Otherwise this node would dial
        an unreachable peer after each push, and two failing nodes would keep each other dialing.
        """
        self.presence.record_incoming_request()
        self._has_sent_request = True
        if self.status.state is not ConnectionState.DISCONNECTED:
            return
        now = loop_time()
        if self._retry_requested.is_set() or now < self._early_retry_at:
            return
        self._early_retry_at = now + self._early_retry_s
        self._early_retry_s *= 2
        self._retry_requested.set()

    def retry_now(self) -> None:
        """Retry immediately and reset the backoff, because a user is waiting."""
        self._reset_backoff()
        self.wake()

    def force_active(self) -> None:
        """Activate the connection as soon as the peer responds, even if the clocks disagree."""
        self.is_forced = True
        self.retry_now()

    async def wait_for_pull(self) -> CycleReport:
        """Wait for a whole pull cycle that begins after this call, and return its report.

        AeorError if the cycle fails, or the connection is lost.
        """
        waiter = self._waiters.add()
        self.may_skip_turn.set()
        self.changes_reported.set()
        return await waiter

    async def update_record(self, **changes: object) -> None:
        """Change fields of the record; durable on return. On an error nothing is changed."""
        async with self._record_lock:
            record = replace(self.record, **changes)
            await blocking.run(self._store.save, record)
            self.record = record
            self._partial_cursor = None
            self.throttle.set_rate(self._bandwidth_limit * 1000)
        self.context.on_connection_change()
        if self.context.roster is not None:
            self.context.roster.notify_changed()

    async def record_peer_filters(self, given: Filters, *, kept_back: bool) -> None:
        """Store the filters that the peer applies to its outgoing changes; durable on return.

        ``kept_back`` is whether the filters have just hidden a change. Raises BadRequestError if a
        filter is malformed.
        """
        record = self.record
        is_filtered = any(given)
        keeps_back = is_filtered and (kept_back or record.keeps_back)
        before = (record.given_paths, record.given_excludes, record.keeps_back)
        if (*given, keeps_back) != before:
            Filter.parse(*given)
            paths, excludes = given
            await self.update_record(
                given_paths=paths, given_excludes=excludes, keeps_back=keeps_back
            )

    def pause(self) -> None:
        """Mark this peer connection, which must not be connected, as paused."""
        self.is_forced = False
        self.apply_event(ConnectionEvent.PAUSED, "paused")

    def resume(self) -> None:
        """Mark this paused peer connection as disconnected, so that it may be connected again."""
        self._is_stopped = False
        self.apply_event(ConnectionEvent.RESUMED, "not tried yet")

    # Called by the connection

    def record_connection_attempt(self) -> None:
        """Record that a connection begins; a `wake` from here on shortens the next pause."""
        self._retry_requested.clear()
        self.status.record_attempt()

    def apply_event(self, event: ConnectionEvent, reason: str | None = None) -> None:
        """Apply an event to the connection's state; see `PeerConnectionStatus.apply_event`."""
        was = self.status.state
        self.status.apply_event(self.record, event, reason)
        if self.status.state is not was:
            self._publish_change()

    async def record_node_id(self, node_id: int) -> None:
        """Record the id of the responding node, unless the registry rejects that node."""
        if node_id != self.record.node_id or node_id == self.context.node_id:
            await self._claim(self, node_id)
            await self.update_record(node_id=node_id)

    def apply_clock_check(self, reason: str | None) -> bool:
        """Activate the connection, or return it to its honeymoon; return whether data may flow.

        ``reason`` says why data should not flow, and is None if it may. A forced peer connection
        is activated anyway.
        """
        if reason is None:
            self.is_forced = False
            self.apply_event(ConnectionEvent.CLOCK_SETTLED)
        elif self.is_forced:
            self.apply_event(ConnectionEvent.FORCED, reason)
        else:
            self.apply_event(ConnectionEvent.CLOCK_OFF, reason)
        return self.is_active

    @property
    def too_old_reason(self) -> str | None:
        """What to tell the user, if the last attempt to connect found that the peer is too old."""
        return self._too_old_reason if self.status.state is ConnectionState.DISCONNECTED else None

    def handle_disconnect(self, error: AeorError, *, is_ours: bool = False) -> None:
        """Record that the connection is lost, and raise the error in all waiting callers.

        If this node closed the connection (``is_ours``), the status shows no failure.
        """
        self.failures += 1
        has_connected = self.status.state is not ConnectionState.DISCONNECTED
        is_refusal = isinstance(error, UntrustedError | TooOldError) or not isinstance(
            error, UnavailableError
        )
        # A peer behind NAT can never be dialed, but syncs over its own connection.
        self.is_unreachable = not (has_connected or is_refusal or self._has_sent_request)
        self._has_sent_request = False
        if self.is_unreachable:
            self.unanswered_attempts += 1
        self.may_be_https = isinstance(error, HttpsExpectedError)
        too_old_reason = error.message if isinstance(error, TooOldError) else None
        if too_old_reason not in {None, self._too_old_reason}:
            _log.warning("peer is too old", peer=self.record.address, why=too_old_reason)
        self._too_old_reason = too_old_reason
        self.is_working.clear()
        self.may_skip_turn.clear()
        self.is_forced = False
        self.apply_event(ConnectionEvent.LOST, error.message)
        if not is_ours:
            self.status.record_failure(error.message)
        self._waiters.take().fail(error)
        self.pusher.fail_waiters(error)
        self.repairs.fail_waiters(error)
        if isinstance(error, CorruptError):
            self.repairs.report_mismatch()

    async def wait_before_retry(self, seconds: float) -> None:
        """Wait for ``seconds``; `wake` ends the pause early, but not before `MIN_RETRY_S`."""
        await asyncio.sleep(floor := min(MIN_RETRY_S, seconds))
        await wait_for_event(self._retry_requested, seconds - floor)
        self._retry_requested.clear()

    # Pulling

    async def run_pull_loop(
        self, cycle: PullCycleRunner, pull_records: Callable[[PullTrigger], Awaitable[None]]
    ) -> None:
        """Run a cycle on each notification, interval and user request, until a cycle fails.

        ``pull_records`` is called instead if automatic sync is off and no caller is waiting.
        """
        self._partial_cursor = None
        auto_sync = self.context.defaults.auto_sync
        timer = FullPullTimer(
            self.context.repository,
            self.status,
            lambda: self.context.sync_interval_s,
            watches_space=auto_sync,
        )
        while True:
            trigger = await self._wait_for_trigger(timer)
            # Check this even after a notification. Otherwise skipped files would never be
            # requested again from a peer that changes constantly.
            is_due = timer.due_in_s() <= 0
            waiters = self._waiters.take()
            if not self.record.pulls:
                timer.postpone()
                waiters.fail(ConflictError("this peer connection only pushes; nothing was pulled"))
                self._reset_backoff()
                continue
            if not (auto_sync or waiters):
                timer.postpone()
                with suppress(CycleStoppedError):
                    await pull_records(trigger)
                self._reset_backoff()
                await asyncio.sleep(DEBOUNCE_S)
                continue
            try:
                # Files that a partial cycle left out are requested again only when a full pull is
                # due, since that reads everything from the recorded cursor on.
                ahead = None if is_due or waiters else self._partial_cursor
                report = await self._run_pull_cycle(cycle, ahead, trigger)
                if ahead is None and timer.record_full_pull(self.record, report, is_due=is_due):
                    self.repairs.report_mismatch()
            except CycleStoppedError as error:
                waiters.fail(error)
                timer.postpone()
                continue
            except BaseException as error:
                waiters.fail(error)
                raise
            waiters.set_result(report)
            if self.changes_reported.is_set() and not self._waiters:
                await asyncio.sleep(DEBOUNCE_S)

    async def _wait_for_trigger(self, timer: FullPullTimer) -> PullTrigger:
        """Wait until a cycle has to run, and return why.

        After a user has cancelled a cycle, change notifications do not start another one.
        """
        while True:
            await timer.wait(self.changes_reported)
            is_notified = self.changes_reported.is_set()
            self.changes_reported.clear()
            if self._waiters:
                return PullTrigger.REQUEST
            if timer.due_in_s() <= 0 or not self._is_stopped:
                return PullTrigger.NOTIFICATION if is_notified else PullTrigger.INTERVAL

    async def _run_pull_cycle(
        self, cycle: PullCycleRunner, ahead: str | None, trigger: PullTrigger
    ) -> CycleReport:
        self.status.record_attempt()
        record = self.record
        self._is_stopped = False
        try:
            report = await cycle(ahead, trigger)
        except CycleStoppedError as error:
            self._is_stopped = True
            self.status.record_failure(error.message)
            raise
        self._reset_backoff()
        self.status.record_space_needed(self.record, report.space_needed, is_whole=ahead is None)
        self.rejections.record_received(report.problem_summary, is_whole=ahead is None)
        is_behind = ahead is not None or report.is_partial
        # If the filters changed during this cycle, the next one begins at the recorded cursor.
        self._partial_cursor = report.final_cursor if is_behind and record is self.record else None
        if report.problem_summary is not None:
            self.status.record_failure(report.problem_summary)
        elif ahead is None:
            self.status.record_success()
        await self.record_peer_filters(report.peer_filters, kept_back=report.has_hidden_changes)
        return report

    def _reset_backoff(self) -> None:
        self.failures = self.unanswered_attempts = 0
        self._early_retry_at = 0.0
        self._early_retry_s = EARLY_RETRY_S
        self.is_working.set()

    def _on_presence_change(self) -> None:
        """Log and publish a change in the peer's presence."""
        _log.info(
            "peer",
            peer=self.record.address,
            node=self.record.peer_id,
            presence=self.presence.state.value,
        )
        self._publish_change()

    def _publish_change(self) -> None:
        """Publish an event for a change in the peer connection's state or the peer's presence."""
        state, presence = self.status.state.value, self.presence.state.value
        self.context.stats.publish(
            "peers_changed", PeerChanged(self.record.peer_id, state, presence)
        )
        self.context.on_connection_change()


class FullPullTimer:
    """Schedules the full pulls of one connection. Belongs to one event loop.

    After a partial cycle, later cycles resume past the skipped files. A *full pull* starts from
    the recorded cursor again, and so retries those files. It runs at every sync interval. If files
    were skipped because the disk is full, it runs as soon as the smallest of them fits. Until then
    it backs off, because each full pull reads all changes since the cursor again.
    """

    def __init__(
        self,
        repository: Repository,
        status: PeerConnectionStatus,
        interval_s: Callable[[], float],
        *,
        watches_space: bool = True,
    ) -> None:
        """With ``watches_space``, a full pull is due as soon as a skipped file fits on disk."""
        self._watches_space = watches_space
        self._repository = repository
        self._status = status
        self._intervals = 1
        self._interval_s = interval_s
        self._last_at = loop_time()
        self._roots: tuple[str, str] | None = None

    def due_in_s(self) -> float:
        """Return the seconds until the next full pull; negative when it is overdue."""
        return self._last_at + self._intervals * self._interval_s() - loop_time()

    async def wait(self, changes_reported: asyncio.Event) -> None:
        """Wait until the peer reports changes, a full pull is due, or a skipped file fits."""
        while not changes_reported.is_set() and (rest := self.due_in_s()) > 0:
            awaited = self._status.space_needed if self._watches_space else 0
            await wait_for_event(changes_reported, min(rest, SPACE_CHECK_S) if awaited else rest)
            if (
                awaited
                and await blocking.run(self._repository.store.disk_space.available_bytes)
                >= awaited
            ):
                self._last_at, self._intervals = -self._interval_s(), 1

    def postpone(self) -> None:
        """Wait a whole interval from now."""
        self._last_at = loop_time()

    def record_full_pull(
        self, record: PeerConnectionRecord, report: CycleReport, *, is_due: bool
    ) -> bool:
        """Record the result of a full pull; return whether the trees must be compared.

        A comparison is needed if the roots differ although neither changed for a whole interval
        and the peer sent everything since the cursor. The cursor has then probably skipped a
        change.
        """
        self.postpone()
        self._intervals = min(2 * self._intervals, _MAX_INTERVALS) if report.space_needed else 1
        if report.is_partial or record.is_filtered or not report.is_comparable:
            self._roots = None
            return False
        roots = (self._repository.head.root.hex(), report.root)
        is_stuck = is_due and roots == self._roots and roots[0] != roots[1]
        self._roots = roots
        return is_stuck


def active_aeorsync_connections(connections: Iterable[PeerConnection]) -> list[PeerConnection]:
    """Return the active peer connections that lead to aeorsync nodes."""
    return [
        connection
        for connection in connections
        if connection.is_active and connection.versionless is None
    ]
