"""Keeps this node's report up to date, and serves ``POST /sync/node-reports`` to its peers."""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from msgspec.structs import replace

from aeorsync.errors import BadRequestError, DeniedError
from aeorsync.node.api.cluster.unfinished_transfers import UnfinishedTransfers
from aeorsync.node.api.request.credentials import caller_node_id
from aeorsync.node.api.state.copies import CopyCount, counts_copies, view_cluster
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Json, Routes, integer_header, json_response
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.safety.exchange import exchange_reports
from aeorsync.node.cluster.safety.inventory import Inventory
from aeorsync.node.cluster.safety.table import has_connection
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.records.roles import DEFAULT_ROLE
from aeorsync.node.storage.store.disk_space import NO_SPACE_REASON
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time, time_limit, wait_for_event
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.headers import FROM_HEADER
from aeorsync.wire.node_reports import MAX_ENTRIES, BatchProgress, NodeReport, ReportExchange

_INTERVAL_S: Final = 5.0
_QUICK_UPDATE_S: Final = 0.5
_REST_FACTOR: Final = 10
"""After a longer update, the task rests this many times as long as the update has overrun."""
_MAX_REST_S: Final = 60.0
_PEER_WAIT_S: Final = 3.0
_LISTENER_WAIT_S: Final = 1.5
_POLL_S: Final = 0.05
_SHOWN_DIGITS: Final = 2
EntryLister = Callable[[Node], Awaitable[list[AttentionItem]]]

routes = Routes()


@routes.add(
    "POST",
    "/sync/node-reports",
    request=ReportExchange,
    errors=(DeniedError,),
    parameters=(integer_header(FROM_HEADER, "Node id of the caller."),),
)
async def exchange_node_reports(call: Call) -> Json[ReportExchange]:
    """Exchange the reports in which nodes describe themselves and the files that they store."""
    request, peer_id = await call.body(ReportExchange), caller_node_id(call.request.scope)
    if peer_id is None:
        raise BadRequestError(f"{FROM_HEADER} must name the node that sends the report")
    if not call.caller.is_peer:
        raise DeniedError("only a node can send a report about itself; nothing was changed")
    member = call.node.member
    member.reports.record_exchange(peer_id, request)
    if request.refresh:
        await _ask_unreachable_peers(call.node, caller_id=peer_id)
        await member.reports.refresh_own()
    is_filtered = member.connections.hides_paths_from(peer_id)
    return json_response(
        member.reports.message_for(peer_id, request.wanted, is_filtered=is_filtered)
    )


async def refresh_reports(node: Node) -> None:
    """Get new reports from all peers and count the copies, while a user waits."""
    member, table = node.member, node.member.reports
    if not await counts_copies(node):
        return
    await table.refresh_own()
    exchanges = (
        exchange_reports(
            table,
            one.record.peer_id,
            one.remote,
            is_filtered=member.connections.hides_paths_from(one.record.peer_id),
            refresh=True,
        )
        for one in member.connections.active()
        if one.remote is not None
    )
    async with time_limit(_PEER_WAIT_S):
        await asyncio.gather(_ask_unreachable_peers(node), *exchanges)
    await table.refresh_own()


async def _ask_unreachable_peers(node: Node, caller_id: int | None = None) -> None:
    """Ask for reports over the event streams of peers behind NAT, and wait briefly for them."""
    table, positions = node.member.reports, node.member.guarantees.positions
    asked = [
        node_id
        for node_id in table.members - {table.node_id, caller_id}
        if positions.is_connected(node_id) and not has_connection(table.own, node_id)
    ]
    if not asked:
        return
    began = node.wall.monotonic()
    table.report_requests += 1
    node.bus.publish(Committed(node.repository.head, ()))  # wakes the event streams
    async with time_limit(_LISTENER_WAIT_S):
        while not all(table.has_heard_since(node_id, began) for node_id in asked):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)


async def report_to_peers(node: Node, list_entries: EntryLister | None = None) -> None:
    """Update this node's report and its count of copies, until cancelled.

    ``list_entries`` returns the entries of the attention list that belong in the report.
    """
    table, inventory = node.member.reports, Inventory(node.repository)
    transfers = UnfinishedTransfers(node)
    try:
        while True:
            began, finished = loop_time(), table.begin_refresh()
            table.members = await node.member.roster.current_ids() | {table.node_id}
            await transfers.update()
            if await counts_copies(node):
                entries = await list_entries(node) if list_entries else []
                table.own = replace(table.own, attention=tuple(entries[:MAX_ENTRIES]))
                await _update_report(node, inventory)
            finished.set()
            overtime_s = max(0.0, loop_time() - began - _QUICK_UPDATE_S)
            await asyncio.sleep(min(_REST_FACTOR * overtime_s, _MAX_REST_S))
            await wait_for_event(table.refresh_requested, _INTERVAL_S)
    finally:
        # After an error, such as a damaged tree, this node's copies must no longer count.
        table.own = replace(table.own, inventory=None)


async def _update_report(node: Node, inventory: Inventory) -> None:
    table, count = node.member.reports, node.feature_state(CopyCount)
    if table.own.inventory is None:  # the first count may take long
        table.own = await describe_this_node(node)
    moves = node.member.rebalancer.moves
    steps = inventory.update((count.releases, moves.fetched, moves.lacking))
    while await blocking.run(next, steps, StopIteration) is not StopIteration:
        pass
    partitions = inventory.partitions
    digest = table.parts.add_inventory(
        {one.digest: one.bucket for one in partitions}, [one.digest for one in partitions]
    )
    table.own = replace(table.own, inventory=digest)
    view, now = await view_cluster(node), node.wall.monotonic()
    table.drop_unused_parts()
    inventories = table.inventories()
    await blocking.run(count.tally.update, partitions, inventories, len(view.members), now)
    count.unknown_since = {one: count.unknown_since.get(one, now) for one in view.unknown}
    table.own = await describe_this_node(node)
    shortfall = (await view_cluster(node)).shortfall_to_report(count.tally, table.node_id)
    table.own = replace(table.own, copies=count.tally.current.fewest_copies, shortfall=shortfall)


async def describe_this_node(node: Node) -> NodeReport:
    """Return this node's report with its present state. The counts and entries are as before."""
    member, now_ms = node.member, node.wall.now_ms()
    free = await blocking.run(node.repository.store.disk_space.available_bytes)
    backup = await node.backup_status()
    roles = await blocking.run(member.roles.all)
    others = await member.roster.current_ids() - {member.node_id}
    connections = list(member.connections.all.values())
    reached = {connection.record.peer_id for connection in member.connections.active()}
    moves = member.rebalancer.moves
    pulls = list(node.sync_stats.page_progress("pull", now_ms).values())
    if moves.lacking and moves.problem is None:
        files, size = moves.lacking, moves.lacking_bytes
        pulls.append(BatchProgress(files, size, files, size, moves.bytes_per_s))
    return replace(
        member.reports.own,
        free=None if free == sys.maxsize else _round_down(free),
        reaches=None if reached >= others else tuple(sorted(reached)),
        is_full=not free or moves.lacks_space or _has_skipped_a_file(connections, free),
        is_rejecting=any(one.record.pulls and one.rejections.here for one in connections),
        is_stuck=moves.problem is not None,
        is_damaged=await _has_damaged_files(node),
        is_partial=any(one.record.is_filtered or not one.record.pulls for one in connections),
        is_paused=not all(
            one.record.enabled and one.context.defaults.auto_sync for one in connections
        ),
        is_replica=roles.get(member.node_id, DEFAULT_ROLE).replica_only,
        receiving=max(pulls, key=lambda one: one.bytes_left, default=None),
        pushing=node.sync_stats.page_progress("push", now_ms),
        backup_at=None if backup is None else backup.last_success_at,
        backup_lacks=0 if backup is None else backup.lacking_files,
        backup_was_receiving=backup is not None and backup.was_receiving,
    )


async def _has_damaged_files(node: Node) -> bool:
    damage, now_s = node.feature_state(DamagedFiles), node.wall.monotonic()
    return damage.may_exist(node.repository, now_s) and bool(
        await blocking.run(damage.find, node.repository, now_s)
    )


def _has_skipped_a_file(connections: Iterable[PeerConnection], free: int) -> bool:
    """Return whether a file that was pulled or pushed is waiting for disk space."""
    return any(
        one.status.space_needed > free
        if one.is_active
        else NO_SPACE_REASON in (one.rejections.here or "")
        for one in connections
    )


def _round_down(size: int) -> int:
    """Round a size, so that other programs' writes to the disk rarely change the report."""
    step: int = 10 ** max(0, len(str(size)) - _SHOWN_DIGITS)
    return size // step * step
