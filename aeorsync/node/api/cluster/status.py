"""``GET /sync/status``: reports the status of a node and its peer connections."""

import msgspec

from aeorsync import __version__
from aeorsync.node.api.cluster.peers import peer_states
from aeorsync.node.api.cluster.rejections import PeerRejection, list_rejections
from aeorsync.node.api.state.backups import BackupStatus
from aeorsync.node.api.state.data_disk import describe_full_disk, disk_used_fraction
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.node.cluster.members.absence import Return
from aeorsync.node.cluster.peers.records import PeerState
from aeorsync.node.cluster.srv_peers import SrvState
from aeorsync.node.search.service import SearchState
from aeorsync.node.storage.access.exposed_keys import ExposedKey
from aeorsync.node.storage.maintenance import eviction
from aeorsync.runtime import blocking

routes = Routes()


class StatusReply(msgspec.Struct, frozen=True):
    """The status of this node and its peer connections.

    Attributes:
        node_id: Id of this node.
        peer_count: Number of peer connections.
        peers: The peer connections, oldest first.
        root_hash: Root hash of the live tree, in hex. Nodes with the same files have the same
            hash.
        seq: Sequence number of the last change in the feed.
        version: Software version.
        absence: The decision that is required before this node syncs files again. Null if there is
            none.
        shut_out: Why the cluster rejects this node, which then accepts no changes, and how to fix
            it. Null if it is not rejected.
        name: Name of this node.
        address: Base URL at which others reach this node, or null if unknown.
        cluster: Fingerprint of the signing key. It is the same on all nodes and is not secret.
        consistency: The default consistency level of writes (`--consistency`), used if neither the
            request nor the folder's policy sets one.
        srv: The state of peer discovery by SRV records (`--peers-srv`). Null if not configured.
        search: The state of the index for `GET /search`. Null if search is off.
        exposed_keys: Files that contain a cluster key because a node's data folder was uploaded.
            See `docs/reference/node-errors.md` for what to do.
        held_back: Why nothing is removed from the bucket of a shared store, and how to fix it, if
            another copy of the database uses the bucket. Null if none did in the last hour.
        lost_packs: The data that is missing because the node started without some of its packs,
            and how to fix it. Null if nothing is missing.
        full_disk: A warning about how full the data folder's disk is. Null up to 90%.
        old_versions: A description of the old versions that were evicted for lack of space in the
            last week, or are retained although uploads are rejected. Null if there are none.
        untrusted_proxy: The proxy through which a sign-in was last refused, and how to trust it.
            Null if there was none since the node started.
        backup: The status of the backup. Null with a shared store.
        unconfirmed_nodes: The names of the nodes that have not confirmed the new signing key since
            it was replaced. The old key may still open them.
        rejections: The changes that this node or a peer cannot store. Such a peer is not in sync.
        is_joining: Whether this node has joined a cluster, and has yet to finish its first sync.
    """

    node_id: int
    peer_count: int
    peers: list[PeerState]
    root_hash: str
    seq: int
    version: str
    absence: Return | None
    shut_out: str | None
    name: str | None
    address: str | None
    cluster: str
    consistency: str
    srv: SrvState | None
    search: SearchState | None
    exposed_keys: tuple[ExposedKey, ...]
    held_back: str | None
    lost_packs: str | None
    full_disk: str | None
    old_versions: str | None
    untrusted_proxy: str | None
    backup: BackupStatus | None
    unconfirmed_nodes: list[str]
    rejections: list[PeerRejection]
    is_joining: bool


@routes.add("GET", "/sync/status")
async def show_status(call: Call) -> Json[StatusReply]:
    """Get the status of this node and its peer connections."""
    node, member = call.node, call.node.member
    head = node.repository.head
    await member.absence.recheck_clock()
    peers = await peer_states(node)
    names = await blocking.run(node.member.node_names)
    lost_packs = None
    if node.repository.placement.has_lost_packs:
        lost_packs = f"this node is not ready: {member.rebalancer.moves.recovery_advice}"
    full_disk = None
    if disk_state := describe_full_disk(await blocking.run(disk_used_fraction, node.folder)):
        full_disk = f"the data folder's disk is {disk_state}; see docs/guide/troubleshooting.md"
    return json_response(
        StatusReply(
            node_id=member.node_id,
            peer_count=len(peers),
            peers=peers,
            root_hash=head.root.hex(),
            seq=head.seq,
            version=__version__,
            absence=member.absence.pending_check(),
            shut_out=member.rejection.reason,
            name=names.get(member.node_id),
            address=node.address,
            cluster=node.cluster,
            consistency=str(node.member.guarantees.settings.level),
            srv=None if node.srv_peers is None else node.srv_peers.state,
            search=None if node.search is None else await blocking.run(node.search.state),
            exposed_keys=node.files.exposed_keys.found,
            held_back=node.repository.store.copy_warning,
            lost_packs=lost_packs,
            untrusted_proxy=node.own_addresses.untrusted_proxy,
            backup=await node.backup_status(),
            unconfirmed_nodes=node.rotations.unconfirmed_names() if node.rotations else [],
            rejections=await list_rejections(node),
            is_joining=member.is_joining,
            full_disk=full_disk,
            old_versions=await blocking.run(
                eviction.describe_evictions, node.repository, node.wall.now_ms()
            ),
        )
    )
