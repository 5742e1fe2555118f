"""Exchanges the reports of nodes and of their devices with one peer, in one loop.

The peer's heartbeats are the only clock: they carry its own report, and each one repeats a request
that has failed. A request is needed in these cases:

    node reports     the peer relays other reports than before
                     an inventory has parts that this node lacks
                     the peer has no connection to this node, and so gets no heartbeats from it
                     a user asks whether the files are safe, on this node or on such a peer
    device reports   this node has new ones, whether from a device or from another peer
                     the peer has no connection to this node, and so cannot send its own
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.errors import AeorError, BadRequestError
from aeorsync.node.cluster.device_reports import DeviceReports, Now
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.peers.scope import scope_for_node
from aeorsync.node.cluster.safety.table import ReportTable, has_connection
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import loop_time, wait_for_event
from aeorsync.runtime.log import get_logger
from aeorsync.wire.device_reports import ExchangeRequest
from aeorsync.wire.node_reports import NodeReport
from aeorsync.wire.peers import Heartbeat, HelloEvent

_TIME_FOR_PARTS_S: Final = 1.0
"""Time after which parts wait for the next heartbeat, so that they leave a slow line to files."""
_MIN_REQUESTS: Final = 4
"""The requests that one new inventory can take: its digest, its top part, and then its buckets."""
_BURST_S: Final = 1.0
"""Time for which new device reports wait, so that a burst shares one request."""
_log = get_logger(__name__)


@dataclass(slots=True)
class DeviceReportExchange:
    """This node's position in the exchange of device reports with one peer."""

    table: DeviceReports
    peer_id: int
    remote: PeerClient
    repository: Repository
    wall: WallClock
    records: Callable[[], Sequence[PeerConnectionRecord]]  # for the peer's present filters
    has_failed: bool = False  # whether the last request failed
    _table_id: str | None = None
    _received_revision: int = 0
    _sent_revision: int = 0
    _has_more: bool = False  # whether the peer has further pages

    async def exchange_page(self, *, is_poll: bool) -> bool:
        """Send a request if it is needed, and return whether more pages remain on either side."""
        table, scope = self.table, scope_for_node(self.peer_id, self.records())
        reports, revision = table.page_after(
            self._sent_revision, Now.read(self.wall), self.peer_id, scope
        )
        if not (reports or is_poll or self._has_more):
            self._sent_revision, self.has_failed = revision, False
            return False
        request = ExchangeRequest(
            reports=reports, table_id=self._table_id, after=self._received_revision
        )
        try:
            reply = await self.remote.exchange_device_reports(request)
        except AeorError as error:
            if isinstance(error, BadRequestError) and not self.has_failed:
                _log.warning("device reports of a peer were ignored", reason=error.message)
            self.has_failed = True
            return False
        self.has_failed = False
        seq = self.repository.head.seq
        table.add_relayed(reply.reports, Now.read(self.wall), seq, self.peer_id)
        has_restarted = self._table_id not in {None, reply.table_id}
        self._sent_revision = 0 if has_restarted else revision
        self._table_id, self._received_revision = reply.table_id, reply.revision
        self._has_more = reply.has_more
        return reply.has_more or self._sent_revision < table.revision


class ReportFollower:
    """Follows the reports of one peer while its connection is active. Belongs to one loop."""

    def __init__(
        self,
        table: ReportTable,
        peer_id: int,
        remote: PeerClient,
        is_filtered: Callable[[], bool],
        devices: DeviceReportExchange,
    ) -> None:
        self._table = table
        self._peer_id = peer_id
        self._remote = remote
        self._is_filtered = is_filtered
        self._devices = devices
        self._is_peer_connected = False  # whether it has a connection to this node
        self._report: NodeReport | None = None  # the last one in an event
        self._relayed_digest = ""
        self._needs_reports = False
        self._is_requested = False
        self._has_event = asyncio.Event()
        self._has_work = asyncio.Event()  # an event, or device reports to exchange

    def record_event(self, event: HelloEvent | Heartbeat) -> None:
        """Record an event. A heartbeat omits what has not changed since the previous event."""
        if event.report is not UNSET:
            self._report = event.report
        if event.relayed is not UNSET or isinstance(event, HelloEvent):
            self._relayed_digest = event.relayed or ""
        if event.state is not UNSET:
            self._is_peer_connected = event.state.is_connected
        self._wake()
        if self._report is None:
            return
        table = self._table
        is_known = table.record_heartbeat(self._peer_id, self._report, self._relayed_digest)
        self._needs_reports = not (is_known and has_connection(self._report, table.node_id))

    def record_request(self) -> None:
        """Record that the peer wants a new report now."""
        self._is_requested = True
        self._wake()

    def _wake(self) -> None:
        self._has_event.set()
        self._has_work.set()

    async def run(self) -> None:
        """Make the requests that events and new device reports call for, until cancelled."""
        devices = self._devices
        devices.table.listeners.add(self._has_work)
        try:
            while True:
                await self._has_work.wait()
                await wait_for_event(self._has_event, _BURST_S)
                has_event = self._has_event.is_set()
                self._has_event.clear()
                self._has_work.clear()
                if has_event:
                    await self._exchange_node_reports()
                elif devices.has_failed:
                    continue
                # One page in each round, so that the node reports never wait for long.
                if await devices.exchange_page(is_poll=has_event and not self._is_peer_connected):
                    self._has_work.set()
        finally:
            devices.table.listeners.remove(self._has_work)
            self._table.record_disconnect(self._peer_id)

    async def _exchange_node_reports(self) -> None:
        table, peer_id = self._table, self._peer_id
        is_requested, self._is_requested = self._is_requested, False
        # The missing parts may describe files that this node has too, but has not counted.
        if is_requested or table.parts_wanted_from(peer_id):
            await table.refresh_own()
        if is_requested or self._needs_reports or table.parts_wanted_from(peer_id):
            await exchange_reports(table, peer_id, self._remote, is_filtered=self._is_filtered())


async def exchange_reports(
    table: ReportTable,
    peer_id: int,
    remote: PeerClient,
    *,
    is_filtered: bool,
    refresh: bool = False,
) -> None:
    """Exchange node reports with a peer, and then missing parts for a limited time.

    A failure is only logged. The reports then grow old, which ``aeorsync status`` shows.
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
