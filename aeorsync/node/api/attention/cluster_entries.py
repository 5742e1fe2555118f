"""The attention list of administrators, and its entries about the cluster, most urgent first.

id                   listed while
key-exposed          a stored file contains a key that opens the cluster
(this node's own)    see `node_entries`
copies-missing       files have had too few copies for a minute, and none is on its way
copies-unknown       a member has not reported for a minute; replaces copies-missing meanwhile
(another node's):ID  that node reports one of its own entries
CAUSE:ID             files do not reach a node; `api.cluster.rejections` lists the causes
node-too-old:ID      a peer runs a version that is no longer supported
node-lost:ID         an offline, unpaused peer has not synced for a day
old-key:ID           a member has not confirmed the new signing key
policy-writers:HASH  every node that may write to the folder has left the cluster
policy-zones:HASH    a zone that the folder names has no node
policy-copies:HASH   the folder asks for more copies than there are nodes for it

Each node finds the entries about the cluster for itself, so they are not sent to peers. The rules
of `node_entries` about cost and quoting apply here too.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from aeorsync.core.hashing import short_hash
from aeorsync.core.plurals import format_count, join_first
from aeorsync.core.policies import PathPolicy, Policy
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.times import HOUR_MS
from aeorsync.node.api.attention.node_entries import list_own_entries
from aeorsync.node.api.cluster.peers import describe_peers
from aeorsync.node.api.cluster.rejections import list_rejections
from aeorsync.node.api.state.copies import CopyCount, counts_copies, view_cluster
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.safety.tally import SETTLE_S
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import command_line, quote_posix
from aeorsync.wire.attention import LONG_OFFLINE_MS, AttentionItem, explain_old_key
from aeorsync.wire.peer_states import PeerState

_MIN_OFFLINE_MS: Final = HOUR_MS
"""After a power failure, a peer may merely be starting later than this node."""
_MAX_NAMED_FILES: Final = 5
_MAX_ENTRIES_PER_PEER: Final = 5
_PATH_HASH_DIGITS: Final = 12

type _ZonesByNode = Mapping[int, str | None]
"""The zone of each member that stays in the cluster, by node id."""


async def list_for_administrator(node: Node) -> list[AttentionItem]:
    """Return the entries in the table."""
    return [
        *_exposed_key(node),
        *await list_own_entries(node),
        *await list_missing_copies(node),
        *await _entries_of_peers(node),
        *await _rejections(node),
        *_too_old_nodes(node),
        *await _lost_nodes(node),
        *_nodes_with_old_key(node),
        *await _unmet_policies(node),
    ]


def _exposed_key(node: Node) -> list[AttentionItem]:
    """List only valid keys. Any other may be another cluster's, and stored on purpose."""
    paths = [
        f"{key.path} (deleted, but it can be restored)" if key.is_deleted else key.path
        for key in node.files.exposed_keys.found
        if key.is_valid
    ]
    if not paths:
        return []
    text = (
        f"A key of this cluster is in {join_first(paths, _MAX_NAMED_FILES)}. Anyone who can read "
        "or restore it can read and change everything. Upgrade aeorsync on all machines that sync "
        "that folder, replace the keys, and then purge the files. To replace the keys, run on a "
        "server:"
    )
    command = "aeorsync key rotate"
    return [AttentionItem(id="key-exposed", kind="security", text=text, command=command)]


async def list_missing_copies(node: Node) -> list[AttentionItem]:
    """Return the entry about the copies in the whole cluster, if any. Its text names no files."""
    if not await counts_copies(node):
        return []
    view, now = await view_cluster(node), node.wall.monotonic()
    unknown_since = node.feature_state(CopyCount).unknown_since
    has_unknown = any(now - unknown_since.get(one, now) >= SETTLE_S for one in view.unknown)
    shortfalls = (report.shortfall for report in view.current.values())
    troubles = [one for one in shortfalls if one is not None and one.needs_attention]
    if troubles:
        worst = max(troubles, key=lambda one: one.files)
        return [
            AttentionItem(
                id="copies-unknown" if has_unknown else "copies-missing",
                kind="copies",
                text=f"{worst.text} To list the files at risk:",
                command=command_line("cluster", "at-risk"),
            )
        ]
    if has_unknown:
        text = f"It is not known whether all files are safe: {view.describe_unknown_nodes()}."
        return [AttentionItem(id="copies-unknown", kind="copies", text=text)]
    return []


async def _entries_of_peers(node: Node) -> list[AttentionItem]:
    """Return the other nodes' entries. A silent node cannot say that its trouble has ended."""
    reports = node.member.reports.current()
    entries = {node_id: report.attention for node_id, report in reports.items()}
    del entries[node.member.node_id]
    if not any(entries.values()):
        return []
    names = await blocking.run(node.member.node_names)
    return [
        replace(
            entry,
            id=f"{entry.id}:{node_id}",
            text=f"On the node {names.get(node_id, node_id)}: {entry.text}",
        )
        for node_id, some in sorted(entries.items())
        for entry in some[:_MAX_ENTRIES_PER_PEER]
    ]


async def _rejections(node: Node) -> list[AttentionItem]:
    return [
        AttentionItem(id=f"{one.cause}:{one.node_id}", kind="replication", text=one.text)
        for one in await list_rejections(node)
    ]


def _too_old_nodes(node: Node) -> list[AttentionItem]:
    return [
        AttentionItem(id=f"node-too-old:{one.record.peer_id}", kind="node", text=reason)
        for one in node.member.connections.all.values()
        if (reason := one.too_old_reason or one.old_offer_reason)
    ]


async def _lost_nodes(node: Node) -> list[AttentionItem]:
    now_ms = node.wall.now_ms()
    lost = [peer for peer in node.member.peers() if _seems_lost(peer, now_ms)]
    if not lost:
        return []
    member_ids = await node.member.roster.current_ids()
    entries = []
    for peer in await describe_peers(node, lost):
        command_group = "cluster" if peer.node_id in member_ids else "peers"
        text = (
            f"The node {peer.display_name} is offline, and has not synced for over a day. Start "
            "it, or check its network. If it is lost for good, remove it:"
        )
        command = command_line(command_group, "remove", str(peer.node_id))
        entries.append(
            AttentionItem(id=f"node-lost:{peer.node_id}", kind="node", text=text, command=command)
        )
    return entries


def _seems_lost(peer: PeerState, now_ms: int) -> bool:
    if not peer.enabled or peer.presence is not Presence.FAILED:
        return False
    if now_ms - peer.since < _MIN_OFFLINE_MS:
        return False
    # Unlike ``since``, the time of the last sync survives a restart of this node.
    unsynced_since_ms = min(peer.since, peer.behind_since or now_ms)
    return now_ms - unsynced_since_ms > LONG_OFFLINE_MS


def _nodes_with_old_key(node: Node) -> list[AttentionItem]:
    if node.rotations is None:
        return []
    unconfirmed = zip(
        node.rotations.unconfirmed_ids(), node.rotations.unconfirmed_names(), strict=True
    )
    return [
        AttentionItem(id=f"old-key:{node_id}", kind="node", text=explain_old_key(name))
        for node_id, name in unconfirmed
    ]


async def _unmet_policies(node: Node) -> list[AttentionItem]:
    """Check the folders' policies. An offline node counts, because `_lost_nodes` lists it."""
    policies = node.repository.policies
    table = policies.cached_table
    if table is None:
        table = await blocking.run(lambda: policies.table)
    # A joining node may receive the policies before the records of the members.
    if not table.configured or node.member.is_joining:
        return []
    member_ids = await node.member.roster.current_ids() | {node.member.node_id}
    zones = await blocking.run(_read_zones, node, member_ids)
    names = await blocking.run(node.member.node_names)
    return [
        entry
        for folder, policy in table.configured.items()
        for entry in _check_policy(policy, table.effective_policy(folder), zones, names)
    ]


def _read_zones(node: Node, member_ids: frozenset[int]) -> _ZonesByNode:
    metadata = node.member.roster.facts.all()
    staying = member_ids - node.repository.placement.roles.leaving_nodes()
    return {one: metadata[one].zone if one in metadata else None for one in staying}


def _check_policy(
    policy: Policy, effective: PathPolicy, zones: _ZonesByNode, names: Mapping[int, str]
) -> Iterator[AttentionItem]:
    """Yield the entries for the fields that a folder sets itself."""
    folder = policy.folder
    if policy.writers and zones.keys().isdisjoint(policy.writers):
        writers = ", ".join(names.get(one) or str(one) for one in policy.writers)
        text = (
            f"Nobody can change the files in {folder}, because the nodes that may write there "
            f"have left the cluster. The files were last on {writers}, and nodes that joined "
            "later lack them. Choose a node that has the files:"
        )
        yield _policy_entry(policy, "writers", text, "NODE")
    empty_zones = [zone for zone in policy.zones or () if zone not in zones.values()]
    if empty_zones:
        text = (
            f"The files in {folder} have no copy in the zone {', '.join(empty_zones)}, because no "
            "node is there. Start a node with that --zone, or name other zones:"
        )
        yield _policy_entry(policy, "zones", text, "ZONES")
        return  # a node in that zone may also be all that the copies need
    # Without a node in any of its zones, a folder is spread over all nodes (`core.placement`).
    eligible = sum(zone in effective.zones for zone in zones.values()) or len(zones)
    sets_placement = policy.copies is not None or policy.zones is not None
    if sets_placement and effective.copies and effective.copies > eligible:
        text = (
            f"The policy of {folder} asks for {effective.copies} copies, but only "
            f"{format_count(eligible, 'node')} can store them. Add a node, or ask for fewer:"
        )
        yield _policy_entry(policy, "copies", text, str(eligible))


def _policy_entry(policy: Policy, field: str, text: str, suggested: str) -> AttentionItem:
    return AttentionItem(
        id=f"policy-{field}:{short_hash(policy.folder, _PATH_HASH_DIGITS)}",
        kind="policy",
        text=text,
        command=f"aeorsync policies set {quote_posix(policy.folder)} --{field} {suggested}",
    )
