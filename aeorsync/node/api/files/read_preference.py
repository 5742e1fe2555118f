"""Implements the values of `X-Read` that select a node for a file with limited copies.

    primary    the owner of the file's partition, and no other node
    replica    the nearest holder that responds, which may be this node
    any        this node, which fetches missing content from any node that has it

Every node has the whole tree, so a read is never forwarded. This node pulls the changes of the
selected node, and then asks that node first for content that it does not store.
"""

from collections.abc import Collection

from aeorsync.core.paths import TreePath, to_key
from aeorsync.errors import UnavailableError
from aeorsync.node.api.request.consistency import ack_timeout
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.cluster.acknowledgements.guarantees import pull_all_from_peer
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.scope import PeerScope
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import time_limit


async def select_node(call: Call, preference: str, path: TreePath | None) -> int:
    """Catch up with the node that a preference selects, and return its id.

    ``path`` is None if the read is not about a file.

    Raises:
        UnavailableError: No suitable node responded in time.
    """
    member = call.node.member
    timeout_s = ack_timeout(call, member.guarantees)
    if path is None or preference == "any":
        return member.node_id
    holders = await blocking.run(call.node.repository.placement.holders, path)
    if holders is None:
        return member.node_id
    candidates = holders[:1] if preference == "primary" else holders
    if member.node_id in candidates:
        return member.node_id
    if preference == "primary" and not await blocking.run(_may_send, member, holders[0], path):
        raise UnavailableError(
            f"the owner of {path}, node {holders[0]}, sends no changes of it, because it is "
            "read-only or not a writer of the folder; read with X-Read: replica"
        )
    node_id = await _pull_from_nearest(member, candidates, path, timeout_s)
    if node_id is None:
        transfers = await member.guarantees.describe_transfers(candidates)
        raise UnavailableError(
            f"X-Read: {preference} needs node {' or '.join(map(str, candidates))} for {path}, but "
            f"this node cannot pull from it{transfers}; try again later, or read with X-Read: any"
        )
    return node_id


def _may_send(member: Member, node_id: int, path: TreePath) -> bool:
    """Whether roles and policies let a node send changes of a path. Blocking."""
    writable = PeerScope(*member.rights.writable_paths(node_id))
    return writable.access.may_read(path)  # tests only whether the path is in the scope


async def _pull_from_nearest(
    member: Member, candidates: Collection[int], path: TreePath, timeout_s: float
) -> int | None:
    """Pull from the nearest candidate that responds; return its id, or None if none does."""
    voters = await member.guarantees.voters()
    usable = set(candidates) - voters.nodes_filtering_out(to_key(path))
    connections = {
        connection.remote: connection
        for connection in member.connections.active()
        if connection.record.node_id in usable and connection.record.pulls
    }
    for remote in member.active_peer_clients():
        if remote not in connections:
            continue
        # Each candidate gets a share of the time, so that a frozen one leaves time for the next.
        async with time_limit(timeout_s / len(connections)):
            node_id = await pull_all_from_peer(connections[remote])
            if node_id is not None:
                member.content_fetcher.prefer(remote)
                return node_id
    return None
