"""Reports which nodes have not confirmed a change that may take access away.

A client asks for this with `X-Ack-Report`, on an endpoint that declares ``limits_access``. The
response waits briefly for the connected nodes. It never fails because of them, since access must
be revocable on a node that is cut off. `X-Unconfirmed` then lists each other node that has not
acknowledged the change, with a reason:

    timeout     it is connected, but did not acknowledge the change in time
    offline     this node has a peer connection to it, which is down
    paused      that peer connection is paused
    indirect    there is no peer connection, and acknowledgements are not relayed

The changes are cluster records, which pass every filter. So every node counts, also one that has
no vote.
"""

from collections.abc import Mapping
from typing import Final

from starlette.responses import Response

from aeorsync.node.api.request.credentials import parse_id
from aeorsync.node.api.web.endpoint import Call, Endpoint
from aeorsync.node.cluster.acknowledgements.writers import WaitingWriter
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.runtime import blocking
from aeorsync.wire.headers import ACK_REPORT, UNCONFIRMED
from aeorsync.wire.unconfirmed import ACCESS_CHANGE_TIMEOUT_S, UnconfirmedNode, format_unconfirmed

_REPORT_HEADER: Final = ACK_REPORT.lower().encode()


def is_report_requested(call: Call, endpoint: Endpoint) -> bool:
    """Whether the client of a request wants to know which nodes have not confirmed it."""
    return endpoint.limits_access and _REPORT_HEADER in call.headers()


async def add_report(call: Call, writer: WaitingWriter, response: Response) -> None:
    """Wait for the connected nodes, and name those without the change in the response."""
    member, excluded = call.node.member, _excluded_node(call)
    if excluded == member.node_id:
        return  # another node has made the change, and the others now reject this one
    guarantees = member.guarantees
    records = {
        connection.record.peer_id: connection.record
        for connection in member.connections.all.values()
        if connection.versionless is None  # other systems receive no cluster records
    }
    known = {
        *records,
        *await member.roster.current_ids(),
        *guarantees.positions.reported_members(),
    }
    others = known - await blocking.run(member.roster.departed_ids) - {member.node_id, excluded}
    connected = frozenset(filter(guarantees.positions.is_connected, others))
    if not writer.has_edited:
        # An earlier request may have made the change, at or before this position in the feed.
        writer.on_committed(call.node.repository.head.seq)
    holders = await guarantees.writers.wait_for_nodes(writer, connected, ACCESS_CHANGE_TIMEOUT_S)
    names = await blocking.run(member.node_names)
    unconfirmed = [
        UnconfirmedNode(
            node_id,
            _node_name(call, node_id, records.get(node_id), names),
            _reason(records.get(node_id), is_connected=node_id in connected),
        )
        for node_id in others - holders
    ]
    unconfirmed.sort(key=lambda node: node.name)
    response.headers[UNCONFIRMED] = format_unconfirmed(unconfirmed)


def _excluded_node(call: Call) -> int | None:
    """Return the node whose membership or certificate the request ends, if it is about one."""
    text = call.request.path_params.get("node_id")
    return parse_id(text) if text is not None and call.request.method == "DELETE" else None


def _node_name(
    call: Call, node_id: int, record: PeerConnectionRecord | None, names: Mapping[int, str]
) -> str:
    """Return a node's name. Only root may see the label and the address of a peer connection."""
    if record is not None and call.caller.is_root:
        return record.label or names.get(node_id) or record.address
    return names.get(node_id) or f"node {node_id}"


def _reason(record: PeerConnectionRecord | None, *, is_connected: bool) -> str:
    if record is not None and not record.enabled:
        return "paused"
    if is_connected:
        return "timeout"
    return "indirect" if record is None else "offline"
