"""``/sync/placement``: reports which nodes store which content (`core.placement`).

With ``/sync/leaving``, this node transfers the data that only it stores, and leaves the cluster.
"""

import asyncio
from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import group_pairs
from aeorsync.core.paths import ROOT, TreePath, parse
from aeorsync.core.placement import PARTITIONS, partition_of
from aeorsync.core.policies import to_glob
from aeorsync.errors import AeorError, ConflictError, CorruptError, NotFoundError
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Call,
    Json,
    Routes,
    flag_parameter,
    json_response,
    text_parameter,
)
from aeorsync.node.cluster.connections.peer_connection import (
    PeerConnection,
)
from aeorsync.node.storage.records.placement import EVERYWHERE, Placement, PlacementRule
from aeorsync.runtime import blocking
from aeorsync.wire.members import LeavingState
from aeorsync.wire.placement import (
    FolderPlacement,
    NodeShare,
    NodeWork,
    PartitionState,
    PlacementReply,
    WorkReply,
)

_PEER_TIMEOUT_S: Final = 3.0
"""Timeout for other nodes, in seconds."""


routes = Routes()


@routes.add("GET", "/sync/leaving")
async def show_leaving(call: Call) -> Json[LeavingState]:
    """Get whether this node is leaving the cluster, and its progress."""
    return json_response(call.node.member.departure.state)


@routes.add("PUT", "/sync/leaving", errors=(ConflictError,), parameters=(IDEMPOTENCY_KEY,))
async def start_leaving(call: Call) -> Json[LeavingState]:
    """Start leaving the cluster. Other nodes fetch all data that only this node has."""
    permissions.reject_peer(call, "cannot make a node leave")
    await call.node.member.departure.begin(call.intent)
    return json_response(call.node.member.departure.state)


@routes.add("DELETE", "/sync/leaving", parameters=(IDEMPOTENCY_KEY,))
async def cancel_leaving(call: Call) -> Json[LeavingState]:
    """Cancel leaving the cluster."""
    permissions.reject_peer(call, "cannot cancel a node's departure")
    await call.node.member.departure.cancel(call.intent)
    return json_response(call.node.member.departure.state)


@routes.add(
    "GET",
    "/sync/placement",
    errors=(NotFoundError,),
    parameters=(
        *PAGING_PARAMETERS,
        text_parameter("path", "Report only the placement of this file."),
    ),
)
async def show_placement(call: Call) -> Json[PlacementReply]:
    """Get which nodes store the content of which files."""
    text = call.query.text("path")
    path = None if text is None else parse(text)
    member_ids = await call.node.member.roster.current_ids()
    reply = await blocking.run(_placement_reply, call.node, member_ids, path)
    return list_response(call, reply, lambda one: one.folders[0])


def _placement_reply(
    node: Node, member_ids: frozenset[int], path: TreePath | None
) -> PlacementReply:
    """Build the response. Blocking."""
    names = node.member.node_names()
    placement = node.repository.placement
    folders = group_pairs(
        (rule, to_glob(folder))
        for folder, rule in sorted({ROOT: EVERYWHERE, **placement.rules()}.items())
    )
    partitions = range(PARTITIONS)
    if path is not None:
        policy = node.repository.policies.at(path)
        rule, partition = (policy.copies, policy.zones), partition_of(path)
        folders, partitions = {rule: folders[rule]}, range(partition, partition + 1)
    complete = (member_ids | {node.member.node_id}) - placement.nodes
    failed = sorted(placement.failed)  # read before the moves, which must not be older
    moves = node.member.rebalancer.moves
    if placement.digest != placement.complete_digest or placement.has_missing_content:
        moves = replace(moves, is_complete=False)  # the rebalancer may not have noticed yet
    return PlacementReply(
        [
            _folder_placement(placement, rule, some, names, partitions)
            for rule, some in folders.items()
        ],
        moves,
        failed=failed,
        leaving=sorted(placement.leaving),
        complete=sorted(complete),
        is_here=None if path is None else _is_stored_locally(node, path),
        full=sorted(placement.space.full),
    )


def _folder_placement(
    placement: Placement,
    rule: PlacementRule,
    folders: list[str],
    names: Mapping[int, str],
    partition_numbers: range,
) -> FolderPlacement:
    found = placement.placement_map(rule)
    shares = [
        NodeShare(one, names.get(one), found.count_held(one), found.count_owned(one))
        for one in sorted(placement.nodes)
    ]
    partitions = [
        PartitionState(one, next(iter(found.holders(one)), None), list(found.holders(one)))
        for one in partition_numbers
    ]
    copies, zones = rule
    return FolderPlacement(folders, copies or "all", list(zones), found.digest, shares, partitions)


def _is_stored_locally(node: Node, path: TreePath) -> bool | None:
    with node.repository.view() as view:
        visible = view.visible_at(path)
    if visible is None or not visible.winner.is_file:
        return None
    try:
        return not node.repository.chunks_to_fetch([visible.winner.content])[0]
    except CorruptError:
        return False


@routes.add(
    "GET",
    "/sync/placement/nodes",
    parameters=(
        flag_parameter("own", "Report only the responding node, without querying others."),
    ),
)
async def show_placement_progress(call: Call) -> Json[WorkReply]:
    """Get the data that each node still has to fetch, and which nodes are leaving.

    This queries the other nodes.
    """
    if call.query.flag("own"):
        return json_response(WorkReply([_local_progress(call.node)]))
    return json_response(WorkReply(await progress_of_all_nodes(call.node)))


async def progress_of_all_nodes(node: Node) -> list[NodeWork]:
    """Return the placement progress of all reachable nodes that support placement."""
    connections = node.member.connections.active()
    reported = await asyncio.gather(*map(_query_peer_progress, connections))
    return [_local_progress(node), *(one for some in reported for one in some)]


def _local_progress(node: Node) -> NodeWork:
    return NodeWork(node.member.node_id, node.member.rebalancer.moves, node.member.departure.state)


async def _query_peer_progress(connection: PeerConnection) -> list[NodeWork]:
    """Return another node's progress, or nothing if the request fails."""
    if connection.remote is None:
        return []
    try:
        reported = await connection.remote.connection.call(
            "GET", "/sync/placement/nodes?own=true", deadline_s=_PEER_TIMEOUT_S
        )
        return msgspec.json.decode(reported, type=WorkReply).items
    except AeorError, msgspec.MsgspecError:
        return []
