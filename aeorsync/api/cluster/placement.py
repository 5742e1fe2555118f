"""``/sync/placement``: shows which nodes keep the content of which files (`core.placement`).

By ``/sync/leaving`` this node hands all that only it keeps to others, and leaves the cluster.
"""

import asyncio
from collections.abc import Mapping
from typing import Final

import msgspec

from aeorsync.api.request import permissions
from aeorsync.api.request.paging import BY_NAME, list_response
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import ID, Call, Json, Parameter, Routes, json_response
from aeorsync.api.web.replies import ListReply
from aeorsync.cluster.links.link import Link, active_nodes
from aeorsync.cluster.placement.leaving import LeavingState
from aeorsync.cluster.placement.rebalancer import Moves
from aeorsync.core.paths import ROOT, TreePath, parse
from aeorsync.core.placement import PARTITIONS, partition_of
from aeorsync.core.policies import Copies, to_glob
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, ConflictError, CorruptError, NotFoundError
from aeorsync.runtime import bridge
from aeorsync.storage.records.placement import EVERYWHERE, Placement, Rule

_ASK_S: Final = 3.0
"""For so long, other nodes are waited for."""


routes = Routes()


@routes.add("GET", "/sync/leaving")
async def show_leaving(call: Call) -> Json[LeavingState]:
    """Show whether this node is leaving the cluster, and how far it is."""
    return json_response(call.node.member.leaving.state)


@routes.add("PUT", "/sync/leaving", errors=(ConflictError,), parameters=(ID,))
async def leave(call: Call) -> Json[LeavingState]:
    """Let this node leave: others take over all that only it has."""
    permissions.require_person(call, "cannot make a node leave")
    await call.node.member.leaving.begin(call.intent)
    return json_response(call.node.member.leaving.state)


@routes.add("DELETE", "/sync/leaving", parameters=(ID,))
async def stay(call: Call) -> Json[LeavingState]:
    """Let this node stay after all."""
    permissions.require_person(call, "cannot make a node stay")
    await call.node.member.leaving.stay(call.intent)
    return json_response(call.node.member.leaving.state)


class PartitionState(msgspec.Struct, frozen=True):
    """The nodes that keep the files of one partition.

    Attributes:
        partition: Its number, from 0 to 270; the path of a file says in which it is.
        owner: The first of its holders; null if no node takes part.
        holders: Ids of the nodes that keep it.
    """

    partition: int
    owner: int | None
    holders: list[int]


class NodeShare(msgspec.Struct, frozen=True):
    """How much one node keeps.

    Attributes:
        node_id: The node.
        name: What it is called; null when unknown.
        copies: How many partitions it holds.
        owned: How many of these it owns.
    """

    node_id: int
    name: str | None
    copies: int
    owned: int


class FolderPlacement(msgspec.Struct, frozen=True):
    """Where the files of folders belong that have the same ``copies`` and ``zones``.

    Attributes:
        folders: The folders, as ``/photos/**``.
        copies: How many nodes keep each file, or ``all``.
        zones: The zones of these nodes; empty for all zones.
        digest: A text that is equal on two nodes if they know the same holders.
        nodes: The nodes that take part.
        partitions: All partitions, or that of the path that was asked for.
    """

    folders: list[str]
    copies: Copies
    zones: list[str]
    digest: str
    nodes: list[NodeShare]
    partitions: list[PartitionState]


class PlacementReply(ListReply, frozen=True):
    """Where the content of files belongs. There are at most 101 items.

    Attributes:
        moves: What the node that answers still has to fetch, and may drop.
        failed: Ids of the nodes that have been away for so long that others keep their copies.
        leaving: Ids of the nodes that are leaving the cluster.
        complete: Ids of the nodes that keep everything: somebody makes their links.
        is_here: Whether all bytes of the file that was asked for are on the node that answers;
            null if there is no such file, or none was named.
    """

    items: list[FolderPlacement]
    moves: Moves
    failed: list[int]
    leaving: list[int]
    complete: list[int]
    is_here: bool | None = None


class NodeWork(msgspec.Struct, frozen=True):
    """What one node does for the placement.

    Attributes:
        node_id: The node.
        moves: What it still has to fetch, and may drop.
        leaving: Whether it is leaving, and how far it is.
    """

    node_id: int
    moves: Moves
    leaving: LeavingState


class WorkReply(msgspec.Struct, frozen=True):
    """What all nodes do that can be reached and know of placement; the one that answers first."""

    items: list[NodeWork]


@routes.add(
    "GET",
    "/sync/placement",
    errors=(NotFoundError,),
    parameters=(*BY_NAME, Parameter("path", {"type": "string"}, "Only where this file belongs.")),
)
async def show_placement(call: Call) -> Json[PlacementReply]:
    """Show which nodes keep the content of which files."""
    text = Query.of(call).text("path")
    path = None if text is None else parse(text)
    present = await call.node.member.roster.present()
    reply = await bridge.run(_placement, call.node, present, path)
    return list_response(call, reply, lambda one: one.folders[0])


def _placement(node: Node, present: frozenset[int], path: TreePath | None) -> PlacementReply:
    """Compute the answer. Blocking."""
    names = node.member.names()
    placement = node.repository.placement
    folders: dict[Rule, list[str]] = {}
    for folder, rule in sorted({ROOT: EVERYWHERE, **placement.rules()}.items()):
        folders.setdefault(rule, []).append(to_glob(folder))
    partitions = range(PARTITIONS)
    if path is not None:
        here = node.repository.policies.at(path)
        rule, partition = (here.copies, here.zones), partition_of(path)
        folders, partitions = {rule: folders[rule]}, range(partition, partition + 1)
    complete = (present | {node.member.node_id}) - placement.nodes
    return PlacementReply(
        [_folder(placement, rule, some, names, partitions) for rule, some in folders.items()],
        node.member.keeper.moves,
        failed=sorted(placement.failed),
        leaving=sorted(placement.leaving),
        complete=sorted(complete),
        is_here=None if path is None else _is_here(node, path),
    )


def _folder(
    placement: Placement, rule: Rule, folders: list[str], names: Mapping[int, str], chosen: range
) -> FolderPlacement:
    found = placement.map(rule)
    shares = [
        NodeShare(one, names.get(one), found.copies_of(one), found.owned_by(one))
        for one in sorted(placement.nodes)
    ]
    partitions = [
        PartitionState(one, next(iter(found.holders(one)), None), list(found.holders(one)))
        for one in chosen
    ]
    copies, zones = rule
    return FolderPlacement(folders, copies or "all", list(zones), found.digest, shares, partitions)


def _is_here(node: Node, path: TreePath) -> bool | None:
    with node.repository.view() as view:
        sight = view.sight(path)
    if sight is None or sight.winner.kind != Kind.FILE:
        return None
    try:
        return not node.repository.lacking([sight.winner.content])[0]
    except CorruptError:
        return False


@routes.add(
    "GET",
    "/sync/placement/nodes",
    parameters=(
        Parameter("own", {"type": "boolean"}, "Only the node that answers; it asks no other."),
    ),
)
async def show_work(call: Call) -> Json[WorkReply]:
    """Show what each node still has to fetch, and which are leaving.

    Other nodes are asked.
    """
    if Query.of(call).flag("own"):
        return json_response(WorkReply([_own_work(call.node)]))
    return json_response(WorkReply(await work_of_all(call.node)))


async def work_of_all(node: Node) -> list[NodeWork]:
    """Return what all nodes do for the placement that can be reached and know of it."""
    links = active_nodes(node.member.links.all.values())
    told = await asyncio.gather(*map(_work_of, links))
    return [_own_work(node), *(one for some in told for one in some)]


def _own_work(node: Node) -> NodeWork:
    return NodeWork(node.member.node_id, node.member.keeper.moves, node.member.leaving.state)


async def _work_of(link: Link) -> list[NodeWork]:
    """Return what another node does; nothing if it does not say so in time, or is older."""
    if link.remote is None:
        return []
    try:
        told = await link.remote.connection.call(
            "GET", "/sync/placement/nodes?own=true", deadline_s=_ASK_S
        )
        return msgspec.json.decode(told, type=WorkReply).items
    except (AeorError, msgspec.MsgspecError):
        return []
