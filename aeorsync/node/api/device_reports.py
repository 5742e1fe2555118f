"""Receives the reports of sync clients, directly and from peers (`cluster.safety.exchange`)."""

from typing import Final
from uuid import UUID

from aeorsync.node.api.attention.listing import list_for_report
from aeorsync.node.api.operations.damaged import damage_token
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import caller_node_id
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.cluster.device_reports import Now
from aeorsync.node.cluster.peers.scope import scope_for_node
from aeorsync.wire.device_reports import (
    ExchangeReply,
    ExchangeRequest,
    FolderReport,
    ReceivedReport,
    ReportReply,
    ReportRequest,
)
from aeorsync.wire.limits import KIB

_MAX_REPORT_BYTES: Final = 16 * KIB

routes = Routes()


@routes.add("POST", "/devices/reports", access=Audience.USER, request=ReportRequest)
async def receive_report(call: Call) -> Json[ReportReply]:
    """Report the state of a synced folder, for `GET /devices`."""
    permissions.require_login(call)
    request = await call.body(ReportRequest, _MAX_REPORT_BYTES)
    node = call.node
    received, now = add_report(call, request.report), Now.read(node.wall)
    if request.known_folders is not None:
        node.member.device_reports.forget_obsolete(received, set(request.known_folders), now)
    attention = await list_for_report(call)
    return json_response(ReportReply(attention=attention, damage=await damage_token(call)))


@routes.add("POST", "/sync/device-reports", request=ExchangeRequest)
async def exchange_reports(call: Call) -> Json[ExchangeReply]:
    """Exchange the reports of sync clients with another node."""
    request = await call.body(ExchangeRequest)
    node, table = call.node, call.node.member.device_reports
    now, peer_id = Now.read(node.wall), caller_node_id(call.request.scope)
    table.add_relayed(request.reports, now, node.repository.head.seq, peer_id)
    after = request.after if request.table_id == table.table_id else 0
    connections = node.member.connections
    scope = scope_for_node(peer_id, connections.records())
    reports, revision = table.page_after(after, now, peer_id, scope)
    is_connected = any(one.record.peer_id == peer_id for one in connections.active())
    return json_response(
        ExchangeReply(
            reports=reports,
            table_id=table.table_id,
            revision=revision,
            has_more=revision < table.revision,
            will_push=is_connected,  # 0.6.0 reads it
        )
    )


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
    node.member.device_reports.add(received, Now.read(node.wall), node.repository.head.seq)
    return received
