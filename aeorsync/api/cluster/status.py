"""``GET /sync/status``: shows a node, what it calls itself, and how its links stand."""

import msgspec

from aeorsync import __version__
from aeorsync.api.cluster.peers import links_of
from aeorsync.api.state.data_disk import disk_use, disk_warning
from aeorsync.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.cluster.members.absence import Return
from aeorsync.cluster.peers.records import PeerState
from aeorsync.cluster.placement.rebalancer import Moves
from aeorsync.cluster.srv_peers import SrvState
from aeorsync.runtime import bridge
from aeorsync.search.search import SearchState
from aeorsync.storage.maintenance import eviction
from aeorsync.storage.records.exposed_keys import ExposedKey

routes = Routes()


class StatusReply(msgspec.Struct, frozen=True):
    """This node and its links.

    Attributes:
        node_id: This node.
        peer_count: How many links it has.
        peers: The links, oldest first.
        root_hash: Hex root of its live tree; nodes with equal files have equal roots.
        seq: Number of the last change in its feed.
        version: Version of its software.
        absence: What somebody has to decide before this node exchanges files again; null for
            nothing.
        shut_out: Why its cluster refuses it, so that it takes no changes, and what to do; null if
            it does not.
        name: What it calls itself.
        address: Base URL at which others reach it; null when it does not know.
        cluster: Fingerprint of the signing key: the same on all nodes of the cluster, and no
            secret.
        consistency: How many nodes must hold a change before it is answered, where neither the
            request nor the policy of the folder says it (`--consistency`).
        srv: What is known of nodes by SRV records (`--peers-srv`); null if none were named.
        search: How the index for `GET /search` stands; null if it is off.
        exposed_keys: Files with a key of a cluster, which were uploaded with the data folder of a
            node: `docs/install.md` says what to do.
        held_back: Why nothing is removed from the bucket of a shared store, and what to do, if
            another copy of its database uses it; null if none did within the last hour.
        lost_packs: What it lacks since it was started without some of its packs,
            and what to do; null for nothing.
        full_disk: How full the disk of its data folder is, in words; null up to 90 %.
        old_versions: Which old versions it evicted for lack of space in the last week, or keeps
            although uploads are refused, in words; null for none.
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


@routes.add("GET", "/sync/status")
async def show_status(call: Call) -> Json[StatusReply]:
    """Show this node and its links."""
    node, member = call.node, call.node.member
    head = node.repository.head
    await member.absence.recheck_clock()
    peers = await links_of(node)
    names = await bridge.run(node.member.names)
    has_lost = node.repository.placement.has_lost
    return json_response(
        StatusReply(
            node_id=member.node_id,
            peer_count=len(peers),
            peers=peers,
            root_hash=head.root.hex(),
            seq=head.seq,
            version=__version__,
            absence=member.absence.pending_check(),
            shut_out=member.shut_out.reason,
            name=names.get(member.node_id),
            address=node.address,
            cluster=node.cluster,
            consistency=str(node.member.guarantees.terms.level),
            srv=None if node.srv_peers is None else node.srv_peers.state,
            search=None if node.search is None else await bridge.run(node.search.state),
            exposed_keys=node.files.exposed.found,
            held_back=node.repository.store.held_back,
            lost_packs=_lost(member.keeper.moves) if has_lost else None,
            full_disk=disk_warning(await bridge.run(disk_use, node.folder)),
            old_versions=await bridge.run(eviction.describe, node.repository, node.wall.now_ms()),
        )
    )


def _lost(moves: Moves) -> str:
    text = f"this node is not ready: {moves.recovery_message}"
    if moves.paths:
        text += f" ({', '.join(moves.paths)})"
    if moves.problem:
        text += ". Put the packs back; or send these files again, or delete them"
    return text
