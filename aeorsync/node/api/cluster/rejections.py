"""Describes the changes that do not reach a node, for the status and the attention list.

cause              listed while
rejected-here      this node rejects entries of the peer
rejected-by-peer   the peer rejects entries of this node
omitted            files are too large for the peer, which is an AeorDB node

Each node of a pair learns of a rejection from their sync cycles. A peer that is paused or offline
is not listed, because no cycle can show that the cause has ended.
"""

from collections.abc import Sequence
from typing import Final

from aeorsync.core.replication.failure_detector import Presence
from aeorsync.node.api.cluster.peers import describe_peers
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.wire import limits
from aeorsync.wire.file_limit import format_limit
from aeorsync.wire.peer_states import PeerRejection

_MAX_NAMED_FILES: Final = 5


async def list_rejections(node: Node) -> list[PeerRejection]:
    """Return the rejections on all peer connections."""
    rejections = []
    for connection in list(node.member.connections.all.values()):
        if connection.record.enabled and connection.presence.state is not Presence.FAILED:
            rejections += await _rejections_of_peer(node, connection)
    return rejections


async def _rejections_of_peer(node: Node, connection: PeerConnection) -> list[PeerRejection]:
    record, rejections = connection.record, connection.rejections
    here = rejections.here if record.pulls else None
    there = rejections.by_peer if record.pushes else None
    omitted: Sequence[str] = ()
    if connection.versionless is not None:
        omitted = await node.member.versionless.omitted_files(record.id)
    if here is None and there is None and not omitted:
        return []
    [peer] = await describe_peers(node, [connection.peer_state()])
    name = peer.display_name
    texts = {}
    if here is not None:
        texts["rejected-here"] = (
            f"This node cannot store some changes from the node {name} ({here}). They are kept "
            "on that node, and will arrive once the cause is gone."
        )
    if there is not None:
        texts["rejected-by-peer"] = (
            f"The node {name} cannot store some changes from this node ({there}). They are kept "
            "here, and will arrive once the cause is gone."
        )
    if omitted:
        texts["omitted"] = _explain_omission(name, omitted)
    return [PeerRejection(peer.node_id, cause, text) for cause, text in texts.items()]


def _explain_omission(name: str, paths: Sequence[str]) -> str:
    names = ", ".join(paths[:_MAX_NAMED_FILES])
    if len(paths) > _MAX_NAMED_FILES:
        names += f" and {len(paths) - _MAX_NAMED_FILES} more"
    return (
        f"The AeorDB node {name} does not get files of over "
        f"{format_limit(limits.MAX_AEORDB_FILE)}: {names}. It keeps any earlier version that "
        "it has. If it needs such a file, split the file into smaller ones."
    )
