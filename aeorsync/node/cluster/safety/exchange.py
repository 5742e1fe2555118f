"""Follows the reports in one peer's heartbeats, and makes a request if they are not enough.

A request is needed in these cases:

    the peer relays other reports than before
    an inventory has parts that this node lacks
    the peer has no connection to this node, and so gets no heartbeats from it
    a user is waiting for the answer, on this node or on such a peer
"""

import asyncio
from collections.abc import Callable
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.errors import AeorError
from aeorsync.node.cluster.safety.table import ReportTable, has_connection
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger
from aeorsync.wire.node_reports import NodeReport
from aeorsync.wire.peers import Heartbeat, HelloEvent

_TIME_FOR_PARTS_S: Final = 1.0
"""Time after which parts wait for the next heartbeat, so that they leave a slow line to files."""
_MIN_REQUESTS: Final = 4
"""The requests that one new inventory can take: its digest, its top part, and then its buckets."""
_log = get_logger(__name__)


class ReportFollower:
    """Follows the reports of one peer while its connection is active. Belongs to one loop."""

    def __init__(
        self, table: ReportTable, peer_id: int, remote: PeerClient, is_filtered: Callable[[], bool]
    ) -> None:
        self._table = table
        self._peer_id = peer_id
        self._remote = remote
        self._is_filtered = is_filtered
        self._report: NodeReport | None = None  # the last one in an event
        self._relayed_digest = ""
        self._needs_reports = False
        self._is_requested = False
        self._has_event = asyncio.Event()

    def record_event(self, event: HelloEvent | Heartbeat) -> None:
        """Record an event. A heartbeat omits what has not changed since the previous event."""
        if event.report is not UNSET:
            self._report = event.report
        if event.relayed is not UNSET or isinstance(event, HelloEvent):
            self._relayed_digest = event.relayed or ""
        if self._report is None:
            return
        table = self._table
        is_known = table.record_heartbeat(self._peer_id, self._report, self._relayed_digest)
        self._needs_reports = not (is_known and has_connection(self._report, table.node_id))
        self._has_event.set()

    def record_request(self) -> None:
        """Record that the peer wants a new report now."""
        self._is_requested = True
        self._has_event.set()

    async def run(self) -> None:
        """Make the requests that the events call for; runs until cancelled."""
        table, peer_id = self._table, self._peer_id
        try:
            while True:
                await self._has_event.wait()
                self._has_event.clear()
                is_requested, self._is_requested = self._is_requested, False
                # The missing parts may describe files that this node has too, but has not counted.
                if is_requested or table.parts_wanted_from(peer_id):
                    await table.refresh_own()
                if is_requested or self._needs_reports or table.parts_wanted_from(peer_id):
                    await exchange_reports(
                        table, peer_id, self._remote, is_filtered=self._is_filtered()
                    )
        finally:
            table.record_disconnect(peer_id)


async def exchange_reports(
    table: ReportTable,
    peer_id: int,
    remote: PeerClient,
    *,
    is_filtered: bool,
    refresh: bool = False,
) -> None:
    """Exchange reports with a peer, and then missing parts for a limited time.

    A failure is only logged. The reports then grow old, which the answer shows.
    """
    deadline, requests = loop_time() + _TIME_FOR_PARTS_S, 0
    peer_wants: list[bytes] = []
    previous = None
    while requests < _MIN_REQUESTS or loop_time() < deadline:
        request = table.message_for(peer_id, peer_wants, is_filtered=is_filtered)
        is_repetition = previous == (request.wanted, request.parts)
        if requests and (is_repetition or not (request.wanted or request.parts)):
            return
        try:
            reply = await remote.exchange_reports(
                replace(request, refresh=refresh and not requests)
            )
        except AeorError as error:
            _log.debug("reports were not exchanged", peer=remote.address, reason=error.message)
            return
        table.record_exchange(peer_id, reply)
        peer_wants, previous = reply.wanted, (request.wanted, request.parts)
        requests += 1
