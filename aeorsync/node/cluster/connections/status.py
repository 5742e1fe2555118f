"""Tracks the status of a peer connection: its state, cycle results and the peer's presence.

These events count as heartbeats of a peer:

    event                           next heartbeat is due
    -----                           ---------------------
    bytes on its event stream       at the interval in `wire.headers.HEARTBEAT_HEADER`, or else
                                    with the next heartbeat event
    a response, before the stream   after `HEARTBEAT_AFTER_RESPONSE_S`
    a versionless peer's response   after `VERSIONLESS_HEARTBEAT_INTERVALS` sync intervals: it is
                                    polled once per interval, and sends nothing by itself
    a request from an unreachable   after `HEARTBEAT_AFTER_REQUEST_S`: it compares clocks at every
    peer                            heartbeat event of this node
"""

import asyncio
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from aeorsync.core.replication.failure_detector import (
    DetectorSettings,
    FailureDetector,
    Presence,
)
from aeorsync.core.replication.peer_state import (
    ClockEstimate,
    ConnectionEvent,
    ConnectionState,
    next_state,
)
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peer_states import PeerState, SyncStatus

RECENT_PUSH_MS: Final = 90_000
"""Time after its last push during which a peer counts as up to date: three of its intervals."""

HEARTBEAT_AFTER_RESPONSE_S: Final = 5.0
HEARTBEAT_AFTER_REQUEST_S: Final = 15.0
VERSIONLESS_HEARTBEAT_INTERVALS: Final = 3

_log = get_logger(__name__)


class PeerConnectionStatus:
    """The status of one peer connection, in memory only. Belongs to the event loop.

    Times are milliseconds since the Unix epoch.
    """

    def __init__(self, wall: WallClock, *, is_paused: bool) -> None:
        """Begin as paused or disconnected, without results."""
        self.state = ConnectionState.PAUSED if is_paused else ConnectionState.DISCONNECTED
        self.clock = ClockEstimate()
        self.cycles = SyncStatus()
        # When this node last had all of the peer's changes; None if never.
        self.synced_at: int | None = None
        self.is_forced = False  # whether the connection is active only because a user forced it
        # When this node last applied a complete push from the peer; None if never.
        self.offered_at: int | None = None
        # Free bytes needed for the smallest file that did not fit on this node's disk; 0 if all
        # fitted.
        self.space_needed = 0
        self._wall = wall
        self._since = wall.now_ms()
        # Since when this node may be missing changes of the peer; None while it is up to date.
        self.behind_since: int | None = self._since
        self._change_reported_at: int | None = None
        self._is_trying = False
        self._reason: str | None = "paused" if is_paused else "not tried yet"

    def apply_event(
        self, record: PeerConnectionRecord, event: ConnectionEvent, reason: str | None = None
    ) -> None:
        """Change the state as `next_state` says; events that do not fit the state are ignored.

        ``reason`` says why the peer connection is not active afterwards, or would not be if not
        forced.
        """
        state = next_state(self.state, event)
        if state is None:
            return
        was_forced = self.is_forced
        # An unanswered probe says nothing about the clocks, so a forced peer connection stays
        # forced.
        is_unclear = event is ConnectionEvent.PROBE_FAILED and state is ConnectionState.ACTIVE
        self.is_forced = event is ConnectionEvent.FORCED or (was_forced and is_unclear)
        if self.is_forced and not was_forced:
            _log.warning(
                "peer connection is forced to be active",
                peer=record.address,
                node=record.peer_id,
                although=reason,
            )
        if state is not self.state:
            self._since = self._wall.now_ms()
            self.state = state
            if state is not ConnectionState.ACTIVE:
                # Without a connection, this node is not notified of changes.
                self.behind_since = self.behind_since or self._since
            _log.info(
                "peer connection",
                peer=record.address,
                node=record.peer_id,
                state=state.value,
                why=reason,
            )
        if is_unclear:
            return
        is_plain = state is ConnectionState.ACTIVE and not self.is_forced
        self._reason = None if is_plain else reason

    def restore_last_sync(self, synced_at: int) -> None:
        """Restore the time of the last sync from before this process started."""
        if self.synced_at is None:
            self.synced_at = synced_at
            self.behind_since = min(self.behind_since or synced_at, synced_at)

    def record_remote_change(self) -> None:
        """Record that the peer reported changes."""
        self._change_reported_at = self._change_reported_at or self._wall.now_ms()
        self.behind_since = self.behind_since or self._change_reported_at

    def record_received_push(self) -> None:
        """Record that this node applied a complete push from the peer, even an empty one."""
        self.offered_at = self._wall.now_ms()

    def record_space_needed(
        self, record: PeerConnectionRecord, awaited: int, *, is_whole: bool
    ) -> None:
        """Record the disk space needed for the files that a cycle skipped on a full disk.

        Unless the cycle began at the recorded cursor (``is_whole``), the files that earlier cycles
        skipped are still waiting.
        """
        before, others = self.space_needed, 0 if is_whole else self.space_needed
        self.space_needed = min(filter(None, (awaited, others)), default=0)
        if bool(before) != bool(self.space_needed):
            text = (
                "files are waiting for free disk space"
                if awaited
                else "no files are waiting for disk space any more"
            )
            _log.warning(text, peer=record.address, node=record.peer_id, bytes=self.space_needed)

    def record_attempt(self) -> None:
        """Record the start of a cycle or connection, which may miss later changes."""
        self._change_reported_at = None
        self.cycles = replace(
            self.cycles,
            last_attempt_at=self._wall.now_ms(),
            total_syncs=self.cycles.total_syncs + (not self._is_trying),
        )
        self._is_trying = True

    def record_success(self) -> None:
        """Record that a cycle pulled all of the peer's changes."""
        self._is_trying = False
        self.synced_at = self._wall.now_ms()
        self.behind_since = self._change_reported_at
        self.cycles = replace(
            self.cycles, last_success_at=self.synced_at, last_error=None, consecutive_failures=0
        )

    def record_failure(self, text: str) -> None:
        """Record that a cycle left something out, or that the connection broke."""
        self._is_trying = False
        self.behind_since = self.behind_since or self._wall.now_ms()
        self.cycles = replace(
            self.cycles,
            last_error=text,
            consecutive_failures=self.cycles.consecutive_failures + 1,
            total_failures=self.cycles.total_failures + 1,
        )

    def to_peer_state(self, record: PeerConnectionRecord) -> PeerState:
        """Return status and record together, as the API shows them."""
        is_known = self.clock.samples > 0
        is_paused = self.state is ConnectionState.PAUSED
        shown = ConnectionState.DISCONNECTED if is_paused else self.state
        return PeerState(
            node_id=record.peer_id,
            address=record.address,
            label=record.label,
            state=shown.value,
            last_sync_at=self.synced_at,
            sync_status=self.cycles,
            sync_paths=record.sync_paths,
            reason=self._reason,
            since=self._since,
            enabled=record.enabled,
            behind_since=self._effective_behind_since(record),
            clock_offset_ms=self.clock.offset_ms if is_known else None,
            round_trip_ms=self.clock.round_trip_ms if is_known else None,
            jitter_ms=self.clock.jitter_ms if is_known else None,
            samples=self.clock.samples,
            forced=self.is_forced,
            excludes=record.excludes,
            start_time=record.start_time,
            direction=record.direction,
            last_offer_at=self.offered_at,
            given_paths=record.given_paths,
            given_excludes=record.given_excludes,
            awaited_bytes=self.space_needed,
            other_addresses=record.others,
            keeps_back=record.keeps_back,
            added_at=record.added_at,
            meshed=record.meshed,
        )

    def _effective_behind_since(self, record: PeerConnectionRecord) -> int | None:
        if record.pulls:
            return self._adjust_for_received_pushes(self.behind_since)
        # This node pulls nothing, but without a connection it cannot push either.
        return None if self.state is ConnectionState.ACTIVE else self._since

    def _adjust_for_received_pushes(self, behind_since: int | None) -> int | None:
        """Correct ``behind_since`` for a peer that pushes because this node cannot reach it."""
        if self.offered_at is None or behind_since is None or self.state is ConnectionState.ACTIVE:
            return behind_since
        # A push from before the connection was lost does not show that the peer still pushes.
        is_fresh = self._since <= self.offered_at > self._wall.now_ms() - RECENT_PUSH_MS
        return None if is_fresh else max(behind_since, self.offered_at)


class PeerPresence:
    """Tracks whether one peer is online. Belongs to one event loop."""

    def __init__(self, settings: DetectorSettings, on_change: Callable[[], None]) -> None:
        """Start with no heartbeat received; ``on_change`` is called after each change."""
        self._now = asyncio.get_running_loop().time
        self._detector = FailureDetector(settings, self._now())
        self._called_at: float | None = None
        self._notified_state = self._detector.presence
        self._on_change = on_change

    @property
    def state(self) -> Presence:
        """The peer's presence according to the failure detector."""
        return self._detector.presence

    @property
    def phi(self) -> float:
        """The failure detector's suspicion level, which grows while the peer is silent."""
        return self._detector.phi

    @property
    def silence_s(self) -> float | None:
        """Seconds since the last heartbeat; None if none was ever received."""
        heard = self._detector.last_heartbeat_at
        return None if heard is None else max(0.0, self._now() - heard)

    def record_heartbeat(self, due_s: float) -> None:
        """Record a heartbeat; the next one is due in ``due_s``."""
        self._detector.record_heartbeat(self._now(), due_s)
        self._notify_if_changed()

    def record_disconnect(self) -> None:
        """Record the loss of the connection on which the next heartbeat was expected."""
        self._detector.record_disconnect(self._now())

    def record_incoming_request(self) -> None:
        """Record an incoming request from the peer."""
        self._called_at = self._now()

    def evaluate(self, missed_s: float, *, is_connected: bool) -> None:
        """Update the peer's presence from the time since its last heartbeat.

        This node was not listening during the last ``missed_s``. A connected peer sends regular
        heartbeats, which are more reliable than its requests, so its requests are then ignored.
        """
        now = self._now()
        if missed_s:
            self._detector.discount_pause(missed_s, now)
        if self._called_at is not None and not is_connected:
            self._detector.record_heartbeat(self._called_at, HEARTBEAT_AFTER_REQUEST_S)
        self._detector.evaluate(now)
        self._notify_if_changed()

    def _notify_if_changed(self) -> None:
        if self.state is not self._notified_state:
            self._notified_state = self.state
            self._on_change()
