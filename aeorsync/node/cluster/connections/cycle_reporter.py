"""Reports cycle results and acknowledgements to a peer, with ``POST /sync/cycles``.

Both nodes record the cycles that changed something in their history. This node's position
acknowledges all earlier writes on the peer (`cluster.acknowledgements`).

Reports are sent up to `REPORT_DELAY_S` after a cycle ends, so that a burst shares one request.
They are sent immediately if a client of the peer is waiting.

An acknowledgement lists the members and the direct sources, which grow with the cluster and rarely
change. If the peer has responded with a digest of these lists, the digest is sent in their place.
"""

import asyncio
from collections import deque
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.errors import AeorError, StaleError
from aeorsync.remote.peer import PROBE_TIMEOUT_S, PeerClient, parse_response
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import MAX_CYCLES
from aeorsync.wire.peers import (
    CycleReports,
    CycleReportsReply,
    ReportedCycle,
    SyncAcknowledgement,
)

REPORT_DELAY_S: Final = 1.0

_log = get_logger(__name__)


class CycleReporter:
    """The queue of reports for one peer. Belongs to one event loop."""

    def __init__(self) -> None:
        self._pending_cycles: deque[ReportedCycle] = deque(maxlen=MAX_CYCLES)
        self._pending_ack: SyncAcknowledgement | None = None
        self._sent_ack: SyncAcknowledgement | None = None
        self._last_queued_ack: SyncAcknowledgement | None = None  # whether sent or not
        self._lists_digest: str | None = None  # the peer's digest of the lists in `_sent_ack`
        # The peer may have just started, and then does not know this node's position.
        self._is_next_cycle_awaited = True
        self._has_pending = asyncio.Event()
        self._is_urgent = asyncio.Event()

    def add(self, cycle: ReportedCycle) -> None:
        """Queue a cycle report for the peer."""
        self._pending_cycles.append(cycle)
        self._has_pending.set()

    def expedite_ack(self) -> None:
        """Send the acknowledgement immediately after the next cycle."""
        self._is_next_cycle_awaited = True

    def begin_cycle(self) -> bool:
        """Begin a cycle; return whether the peer waits for its result."""
        is_awaited = self._is_next_cycle_awaited
        self._is_next_cycle_awaited = False
        return is_awaited

    def queue_acknowledgement(
        self, acknowledgement: SyncAcknowledgement, *, is_awaited: bool
    ) -> None:
        """Queue an acknowledgement, unless the same one was already sent."""
        # If a different one was queued in between, it may reach the peer, so this one is resent.
        if acknowledgement == self._sent_ack and acknowledgement == self._last_queued_ack:
            return
        self._last_queued_ack = acknowledgement
        self._pending_ack = acknowledgement
        self._has_pending.set()
        if is_awaited:
            self._is_urgent.set()

    def queue_if_standing_changed(self, acknowledgement: SyncAcknowledgement) -> None:
        """Queue an acknowledgement, unless it differs from the last one only in its position."""
        last = self._last_queued_ack
        if last is None or _without_position(acknowledgement) != _without_position(last):
            self.queue_acknowledgement(acknowledgement, is_awaited=False)

    async def run(self, remote: PeerClient) -> None:
        """Send the queued reports until cancelled."""
        while True:
            await self._has_pending.wait()
            await wait_for_event(self._is_urgent, REPORT_DELAY_S)
            cycles, acknowledgement = list(self._pending_cycles), self._pending_ack
            self._pending_cycles.clear()
            self._pending_ack = None
            self._has_pending.clear()
            self._is_urgent.clear()
            try:
                await self._send(remote, cycles, acknowledgement)
            except AeorError as error:
                _log.info(
                    "cycle reports could not be sent", peer=remote.address, why=error.message
                )
                self._lists_digest = None
                if acknowledgement is not None and self._pending_ack is None:
                    # Retry: a client may be waiting, and the next cycle may be far off.
                    self._pending_ack = acknowledgement
                    self._has_pending.set()

    async def _send(
        self,
        remote: PeerClient,
        cycles: list[ReportedCycle],
        acknowledgement: SyncAcknowledgement | None,
    ) -> None:
        if acknowledgement is None:
            await _post_reports(remote, CycleReports(cycles))
            return
        try:
            reply = await _post_reports(remote, self._shorten(cycles, acknowledgement))
        except StaleError:  # the peer no longer has the lists that the digest stands for
            reply = await _post_reports(remote, CycleReports(cycles, acknowledgement))
        self._sent_ack = acknowledgement
        self._lists_digest = reply.lists or None

    def _shorten(
        self, cycles: list[ReportedCycle], acknowledgement: SyncAcknowledgement
    ) -> CycleReports:
        """Return the request, without the lists of nodes if the peer already has them."""
        sent, standing = self._sent_ack, acknowledgement.standing
        if sent is None or self._lists_digest is None:
            return CycleReports(cycles, acknowledgement)
        if standing.members != sent.standing.members or acknowledgement.hears != sent.hears:
            return CycleReports(cycles, acknowledgement)
        short = replace(acknowledgement, standing=replace(standing, members=[]), hears=[])
        return CycleReports(cycles, short, lists=self._lists_digest)


def _without_position(acknowledgement: SyncAcknowledgement) -> SyncAcknowledgement:
    """Return an acknowledgement that shows only whether it has a cursor, and not which."""
    cursor = None if acknowledgement.cursor is None else ""
    return replace(acknowledgement, cursor=cursor, ahead=None)


async def _post_reports(remote: PeerClient, reports: CycleReports) -> CycleReportsReply:
    response = await remote.connection.call(
        "POST", "/sync/cycles", msgspec.json.encode(reports), deadline_s=PROBE_TIMEOUT_S
    )
    return parse_response(remote.address, response, CycleReportsReply)
