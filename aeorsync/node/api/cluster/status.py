"""``GET /sync/status``: reports the status of a node and its peer connections."""

from aeorsync import __version__
from aeorsync.node.api.cluster.peers import peer_states
from aeorsync.node.api.cluster.rejections import list_rejections
from aeorsync.node.api.state.data_disk import describe_full_disk, disk_used_fraction
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.node.storage.maintenance import eviction
from aeorsync.node.storage.maintenance.scrub_round import last_read_ms
from aeorsync.runtime import blocking
from aeorsync.wire.status import StatusReply

routes = Routes()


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
            last_read_at=await blocking.run(last_read_ms, node.repository),
            full_disk=full_disk,
            old_versions=await blocking.run(
                eviction.describe_evictions, node.repository, node.wall.now_ms()
            ),
        )
    )
