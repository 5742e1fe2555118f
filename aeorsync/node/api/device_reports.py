"""Receives the reports of sync clients, and spreads them through the cluster without commits.

One request between two nodes carries new reports in both directions. A node sends it to each peer
when their connection opens, and whenever it has new reports. It also polls a peer that cannot
connect back. Relayed reports are passed on, so they reach nodes without a direct connection.

A peer receives only the reports about paths that its filters allow. Nodes of older releases refuse
the request, and are asked again only rarely.
"""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final
from uuid import UUID

import msgspec

from aeorsync.errors import AeorError, BadRequestError, NotFoundError
from aeorsync.node.api.attention.listing import list_for_report
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import caller_node_id
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.cluster.device_reports import Now
from aeorsync.node.cluster.peers.scope import scope_for_node
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.runtime.log import get_logger
from aeorsync.wire.device_reports import (
    ExchangeReply,
    ExchangeRequest,
    FolderReport,
    ReceivedReport,
    ReportReply,
    ReportRequest,
)
from aeorsync.wire.json_body import parse_body
from aeorsync.wire.limits import KIB

_MAX_REPORT_BYTES: Final = 16 * KIB
_CHECK_INTERVAL_S: Final = 1.0
_POLL_INTERVAL_S: Final = 10.0
_RARE_POLL_INTERVAL_S: Final = 600.0
"""The interval for a peer that pushes its reports, or that does not support them."""
_EXCHANGE_TIMEOUT_S: Final = 10.0
_log = get_logger(__name__)

routes = Routes()


@routes.add("POST", "/devices/reports", access=Audience.USER, request=ReportRequest)
async def receive_report(call: Call) -> Json[ReportReply]:
    """Report the state of a synced folder, for `GET /devices`."""
    permissions.require_login(call)
    request = await call.body(ReportRequest, _MAX_REPORT_BYTES)
    node = call.node
    received, now = add_report(call, request.report), Now.read(node.wall)
    if request.known_folders is not None:
        node.device_reports.forget_obsolete(received, set(request.known_folders), now)
    return json_response(ReportReply(attention=await list_for_report(call)))


@routes.add("POST", "/sync/device-reports", request=ExchangeRequest)
async def exchange_reports(call: Call) -> Json[ExchangeReply]:
    """Exchange the reports of sync clients with another node."""
    request = await call.body(ExchangeRequest)
    node, table = call.node, call.node.device_reports
    now, peer_id = Now.read(node.wall), caller_node_id(call.request.scope)
    table.add_relayed(request.reports, now, node.repository.head.seq, peer_id)
    after = request.after if request.table_id == table.table_id else 0
    reports, revision = table.page_after(after, now, peer_id, _path_filter(node, peer_id))
    return json_response(
        ExchangeReply(
            reports=reports,
            table_id=table.table_id,
            revision=revision,
            has_more=revision < table.revision,
            will_push=peer_id in _active_peers(node),
        )
    )


def _path_filter(node: Node, peer_id: int | None) -> Callable[[str], bool]:
    """Return a predicate for whether a peer's filters allow a path."""
    scope = scope_for_node(peer_id, node.member.connections.records())
    return lambda path: scope.is_everything or scope.filter.passes(path)


def _active_peers(node: Node) -> dict[int, PeerClient]:
    """Return the open connections to other nodes, by node id."""
    return {
        connection.record.peer_id: connection.remote
        for connection in node.member.connections.active()
        if connection.remote is not None
    }


@dataclass(slots=True)
class PeerExchange:
    """Exchanges reports with one peer, for as long as its connection stays open."""

    node: Node
    peer_id: int
    remote: PeerClient
    _table_id: str | None = None
    _received_revision: int = 0
    _sent_revision: int = 0
    _poll_at_s: float = -math.inf
    _retry_at_s: float = -math.inf

    async def run(self) -> None:
        """Exchange reports until cancelled."""
        while True:
            await self.exchange_if_due()
            await asyncio.sleep(_CHECK_INTERVAL_S)

    async def exchange_if_due(self) -> None:
        """Send one request if there are new reports for the peer, or if a poll is due."""
        node, table = self.node, self.node.device_reports
        now_s = node.wall.monotonic()
        is_poll_due = now_s >= self._poll_at_s
        if now_s < self._retry_at_s or not (is_poll_due or self._sent_revision < table.revision):
            return
        reports, revision = table.page_after(
            self._sent_revision,
            Now.read(node.wall),
            self.peer_id,
            _path_filter(node, self.peer_id),
        )
        if not (reports or is_poll_due):
            self._sent_revision = revision
            return
        try:
            reply = await self._send(reports)
        except AeorError as error:
            if isinstance(error, BadRequestError):
                _log.warning("device reports of a peer were ignored", reason=error.message)
            is_lasting = isinstance(error, NotFoundError | BadRequestError)
            self._retry_at_s = now_s + (_RARE_POLL_INTERVAL_S if is_lasting else _POLL_INTERVAL_S)
            return
        table.add_relayed(
            reply.reports, Now.read(node.wall), node.repository.head.seq, self.peer_id
        )
        has_restarted = self._table_id not in {None, reply.table_id}
        self._sent_revision = 0 if has_restarted else revision
        self._table_id, self._received_revision = reply.table_id, reply.revision
        interval_s = _RARE_POLL_INTERVAL_S if reply.will_push else _POLL_INTERVAL_S
        self._poll_at_s = now_s if reply.has_more else now_s + interval_s

    async def _send(self, reports: list[ReceivedReport]) -> ExchangeReply:
        request = ExchangeRequest(
            reports=reports, table_id=self._table_id, after=self._received_revision
        )
        response = await self.remote.connection.call(
            "POST",
            "/sync/device-reports",
            msgspec.json.encode(request),
            deadline_s=_EXCHANGE_TIMEOUT_S,
        )
        return parse_exchange_reply(response)


def parse_exchange_reply(data: bytes) -> ExchangeReply:
    """Parse a peer's response. Raises `BadRequestError` if it is malformed."""
    return parse_body(data, ExchangeReply, is_lenient=True)


async def exchange_with_peers(node: Node) -> None:
    """Run a `PeerExchange` for each open peer connection, until cancelled."""
    tasks: dict[tuple[int, PeerClient], asyncio.Task[None]] = {}
    try:
        while True:
            peers = set(_active_peers(node).items())
            for task in tasks.values():
                if task.done():
                    task.result()  # the supervisor logs the error and restarts this loop
            await cancel_and_wait([tasks.pop(peer) for peer in tasks.keys() - peers])
            for peer in peers - tasks.keys():
                tasks[peer] = asyncio.create_task(PeerExchange(node, *peer).run())
            await asyncio.sleep(_CHECK_INTERVAL_S)
    finally:
        await cancel_and_wait(tasks.values())


def add_report(call: Call, report: FolderReport) -> ReceivedReport:
    """Add a report in the name of the caller."""
    node, caller = call.node, call.caller
    received = ReceivedReport(
        report=report,
        key_id=caller.key_id,
        user_id=caller.user,
        account_id=UUID(bytes=caller.quota_account),
        age_ms=0,
    )
    node.device_reports.add(received, Now.read(node.wall), node.repository.head.seq)
    return received
