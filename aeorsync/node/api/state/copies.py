"""Holds this node's count of the copies of its files (`cluster.safety`)."""

from dataclasses import dataclass, field

from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.safety.tally import Tally
from aeorsync.node.cluster.safety.verdict import ClusterView
from aeorsync.runtime import blocking


@dataclass(slots=True)
class CopyCount:
    """The state that `api.cluster.node_reports` keeps up to date."""

    tally: Tally = field(default_factory=Tally)
    # Counts the garbage collections that may have dropped the content of current files.
    releases: int = 0
    # The monotonic time from which each member has had no report that counts.
    unknown_since: dict[int, float] = field(default_factory=dict)


async def counts_copies(node: Node) -> bool:
    """Return whether there is anything to count. A sole node usually has all of its files."""
    others = await node.member.roster.current_ids() - {node.member.node_id}
    return bool(others) or not node.member.rebalancer.moves.is_complete


async def view_cluster(node: Node) -> ClusterView:
    """Return what this node knows about all members now."""
    table = node.member.reports
    table.members = await node.member.roster.current_ids() | {node.member.node_id}
    names = await blocking.run(node.member.node_names)
    compared = node.feature_state(CopyCount).tally.compared
    return ClusterView(table.members, names, table.latest(), compared)
