"""The entries of the attention list that are for administrators, most urgent first.

id                     listed while                                           sent to peers
key-exposed            see `exposure_entries`                                 no
packs-lost             the node lacks packs that it was started without       yes
database-damaged       a check since the node started met a damaged record    yes
files-damaged          a current file needs a chunk that was found damaged    yes
ordinary-files-damaged see `clone_entries`                                    yes
quorum-lost            writes are rejected for lack of other nodes            yes
disk-full              the data folder's disk is over 90% full, or read-only  yes
backup-…               see `api.state.backups`                                yes
certificate-expiring   the renewal fails, and under 14 days are left          yes
notify-…               see `notification_entries`                             yes
copies-…               see `copy_entries`                                     no
shut-out and others    see `outage_entries`                                   yes
rejected-…             see `replication_entries`                              no
node-lost:ID           an offline, unpaused peer has not synced for a day     no
old-key:ID             a member has not confirmed the new signing key         no
policy-…               see `policy_entries`                                   no

Every report of an administrator's device asks for these entries, so each check must be cheap.

An entry's command with ``-D`` must run on the server, and is quoted for the server's shell. Any
other command can run on any computer, and has POSIX quoting.
"""

from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from aeorsync.core.plurals import format_count
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.times import DAY_MS, HOUR_MS
from aeorsync.node.api.attention.clone_entries import find_clone_entry
from aeorsync.node.api.attention.copy_entries import list_copy_entries
from aeorsync.node.api.attention.exposure_entries import list_exposure_entries
from aeorsync.node.api.attention.notification_entries import NotificationHealth
from aeorsync.node.api.attention.outage_entries import list_outage_entries
from aeorsync.node.api.attention.policy_entries import list_policy_entries
from aeorsync.node.api.attention.quorum_entries import find_quorum_entry
from aeorsync.node.api.attention.replication_entries import list_replication_entries
from aeorsync.node.api.cluster.peers import describe_peers
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.data_disk import describe_full_disk, disk_used_fraction
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.peers.records import PeerState
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import LONG_OFFLINE_MS, AttentionItem, explain_old_key

_CERTIFICATE_WARNING_MS: Final = 14 * DAY_MS
_MIN_OFFLINE_MS: Final = HOUR_MS
"""After a power failure, a peer may merely be starting later than this node."""
_MAX_NAMED_FILES: Final = 5
_MAX_ENTRIES_PER_PEER: Final = 5


@dataclass(slots=True)
class PeerEntries:
    """Each peer's entries from the exchange of device reports; 0.5.0 sends them only there."""

    by_node_id: dict[int, list[AttentionItem]] = field(default_factory=dict)


async def list_for_administrator(node: Node) -> list[AttentionItem]:
    """Return all entries in the table, and those that connected peers have sent."""
    return [
        *list_exposure_entries(node),
        *await list_own_entries(node),
        *await list_copy_entries(node),
        *await _entries_of_peers(node),
        *await list_replication_entries(node),
        *await _lost_nodes(node),
        *_nodes_with_old_key(node),
        *await list_policy_entries(node),
    ]


async def list_own_entries(node: Node) -> list[AttentionItem]:
    """Return the entries about this node itself."""
    damage, ordinary, disk, backup = await blocking.run(_check_storage, node)
    quorum = await find_quorum_entry(node)
    notification = node.feature_state(NotificationHealth).find_entry()
    damage = _lost_packs(node) or damage
    entries = damage, ordinary, quorum, disk, backup, _expiring_certificate(node), notification
    return [*filter(None, entries), *await list_outage_entries(node)]


def _check_storage(node: Node) -> tuple[AttentionItem | None, ...]:
    """Return the entries about damage, the disk and the backup. Blocking."""
    damage = None if node.repository.placement.has_lost_packs else _damaged_data(node)
    backup = node.backups.find_trouble() if node.backups else None
    return damage, find_clone_entry(node), _full_disk(node), backup


async def _entries_of_peers(node: Node) -> list[AttentionItem]:
    """Return the other nodes' entries. A silent node cannot say that its trouble has ended."""
    reported = node.member.reports.current()
    received = node.feature_state(PeerEntries).by_node_id
    connected = (peer.node_id for peer in node.member.peers() if peer.state == "active")
    entries = {node_id: tuple(received.get(node_id, ())) for node_id in connected}
    entries.update((node_id, report.attention) for node_id, report in reported.items())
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


def _lost_packs(node: Node) -> AttentionItem | None:
    if not node.repository.placement.has_lost_packs:
        return None
    text = f"The node is not ready: {node.member.rebalancer.moves.recovery_advice}."
    return AttentionItem(id="packs-lost", kind="damage", text=text)


def _damaged_data(node: Node) -> AttentionItem | None:
    damage = node.feature_state(DamagedFiles)
    paths = damage.list_paths(node.repository, node.wall.monotonic())
    if damage.is_database_damaged:
        text = (
            "The node's database is damaged, so some files may be unreadable. Check its disk. "
            "Then stop the node, and run this command on the server:"
        )
        command = command_line("verify", "-D", node.folder or "DATA")
        return AttentionItem(id="database-damaged", kind="damage", text=text, command=command)
    if not paths:
        return None
    names = ", ".join(paths[:_MAX_NAMED_FILES])
    if len(paths) > _MAX_NAMED_FILES:
        names += " and others"
    text = (
        f"The node has damaged data in {names}. Check its disk, and start any node that is off, "
        "since it may have a good copy. Otherwise upload one from a device or a backup, or delete "
        "the file on all nodes."
    )
    return AttentionItem(id="files-damaged", kind="damage", text=text)


def _full_disk(node: Node) -> AttentionItem | None:
    state = describe_full_disk(disk_used_fraction(node.folder))
    if state is None:
        return None
    text = (
        f"The node's disk is {state}. Check the disk, and remove unrelated files from it, or move "
        "the node to a larger one. Never delete anything inside its data folder."
    )
    return AttentionItem(id="disk-full", kind="disk", text=text)


def _expiring_certificate(node: Node) -> AttentionItem | None:
    if node.public_address is None:
        return None
    status = node.public_address.status
    if status.expires_at is None or status.reason is None:
        return None
    left_ms = status.expires_at - node.wall.now_ms()
    if left_ms > _CERTIFICATE_WARNING_MS:
        return None
    days = format_count(left_ms // DAY_MS + 1, "day")
    expiry = f"expires within {days}" if left_ms > 0 else "has expired"
    sentences = (
        f"The certificate for {status.name} {expiry}, and could not be renewed.",
        status.reason,
        status.advice,
    )
    text = " ".join(filter(None, sentences))
    return AttentionItem(id="certificate-expiring", kind="certificate", text=text)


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
