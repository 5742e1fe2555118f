"""The entries of the attention list about folder policies that the cluster cannot follow.

id                      listed while
policy-writers:HASH     every node that may write to the folder has left the cluster
policy-zones:HASH       a zone that the folder names has no node
policy-copies:HASH      the folder asks for more copies than there are nodes for it

Every node has the same policies and members, so these entries are not sent to peers. An offline
node still counts, because `node_entries` lists it.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from aeorsync.core.hashing import short_hash
from aeorsync.core.plurals import format_count
from aeorsync.core.policies import PathPolicy, Policy
from aeorsync.node.api.state.node import Node
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import quote_posix
from aeorsync.wire.attention import AttentionItem

_PATH_HASH_DIGITS: Final = 12

type _ZonesByNode = Mapping[int, str | None]
"""The zone of each member that stays in the cluster, by node id."""


async def list_policy_entries(node: Node) -> list[AttentionItem]:
    """Return the entries in the table."""
    policies = node.repository.policies
    table = policies.cached_table
    if table is None:
        table = await blocking.run(lambda: policies.table)
    # A joining node may receive the policies before the records of the members.
    if not table.configured or node.member.is_joining:
        return []
    member_ids = await node.member.roster.current_ids() | {node.member.node_id}
    zones = await blocking.run(_read_zones, node, member_ids)
    return [
        entry
        for folder, policy in table.configured.items()
        for entry in _check_policy(policy, table.effective_policy(folder), zones)
    ]


def _read_zones(node: Node, member_ids: frozenset[int]) -> _ZonesByNode:
    metadata = node.member.roster.facts.all()
    staying = member_ids - node.repository.placement.roles.leaving_nodes()
    return {one: metadata[one].zone if one in metadata else None for one in staying}


def _check_policy(
    policy: Policy, effective: PathPolicy, zones: _ZonesByNode
) -> Iterator[AttentionItem]:
    """Yield the entries for the fields that a folder sets itself."""
    folder = policy.folder
    if policy.writers and zones.keys().isdisjoint(policy.writers):
        text = (
            f"Nobody can change the files in {folder}, because the nodes that may write there "
            "have left the cluster. Choose a node that has the files:"
        )
        yield _to_entry(policy, "writers", text, "NODE")
    empty_zones = [zone for zone in policy.zones or () if zone not in zones.values()]
    if empty_zones:
        text = (
            f"The files in {folder} have no copy in the zone {', '.join(empty_zones)}, because no "
            "node is there. Start a node with that --zone, or name other zones:"
        )
        yield _to_entry(policy, "zones", text, "ZONES")
        return  # a node in that zone may also be all that the copies need
    # Without a node in any of its zones, a folder is spread over all nodes (`core.placement`).
    eligible = sum(zone in effective.zones for zone in zones.values()) or len(zones)
    sets_placement = policy.copies is not None or policy.zones is not None
    if sets_placement and effective.copies and effective.copies > eligible:
        text = (
            f"The policy of {folder} asks for {effective.copies} copies, but only "
            f"{format_count(eligible, 'node')} can store them. Add a node, or ask for fewer:"
        )
        yield _to_entry(policy, "copies", text, str(eligible))


def _to_entry(policy: Policy, field: str, text: str, suggested: str) -> AttentionItem:
    return AttentionItem(
        id=f"policy-{field}:{short_hash(policy.folder, _PATH_HASH_DIGITS)}",
        kind="policy",
        text=text,
        command=f"aeorsync policies set {quote_posix(policy.folder)} --{field} {suggested}",
    )
