"""``/sync/join`` admits another node, and ``/sync/joining`` makes this one join a cluster."""

import re

import msgspec
from msgspec import UNSET

from aeorsync.core.paths import SYSTEM, join
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    UnavailableError,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import client_address
from aeorsync.node.api.state.node import ClusterJoiner, Node
from aeorsync.node.api.web.endpoint import (
    NO_STORE,
    Call,
    Json,
    Routes,
    json_response,
    text_parameter,
)
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.records.members import Members
from aeorsync.runtime import blocking
from aeorsync.wire.peers import (
    JoiningReply,
    JoiningRequest,
    JoinReply,
    JoinRequest,
    PeerSettings,
)

JOIN_AUDIT_FOLDER = join(SYSTEM, "join-audit")
_UNSAFE_NAME_CHARACTERS = re.compile(r"[^0-9A-Za-z.:_-]")

routes = Routes()


class JoinRecord(msgspec.Struct, frozen=True):
    """An audit record, in the system namespace, that a node received the cluster's key."""

    at: int
    address: str
    node_url: str
    label: str | None
    node_id: int
    key_id: str | None


@routes.add(
    "POST",
    "/sync/join",
    request=JoinRequest,
    errors=(ConflictError,),
    parameters=(
        text_parameter(
            "name", "Name of the joining node. Returns 409 if an active node already has it."
        ),
    ),
)
async def admit_joining_node(call: Call) -> Json[JoinReply]:
    """Admit a node to the cluster. The node receives the signing key and becomes a peer."""
    node = call.node
    permissions.reject_peer(call, "cannot join")
    permissions.reject_administrator(call, "add a node")
    address = client_address(call.request.scope)
    for window in node.limits.joins:
        window.count_attempt(address, node.wall.monotonic())
    request = await call.body(JoinRequest)
    if not request.node_url:
        raise BadRequestError("node_url is missing")
    if name := call.query.text("name"):
        await _reject_duplicate_name(node, name, request.node_id)
    settings = PeerSettings(label=request.label or UNSET)
    peer = await node.member.admit_joining_node(request.node_url, settings, request.node_id)
    key_id = None if call.caller.key_id is None else str(call.caller.key_id)
    record = JoinRecord(
        at=node.wall.now_ms(),
        address=address,
        node_url=request.node_url,
        label=request.label,
        node_id=peer.node_id,
        key_id=key_id,
    )
    # The record is written first, so that no node gets the key without one.
    await _write_join_record(call, record)
    former_members = tuple(
        sorted(await blocking.run(Members(node.repository).former_cluster_members))
    )
    reply = JoinReply(
        node.signing_key.to_text(), node.member.node_id, peer.node_id, former_members
    )
    return json_response(reply, headers=NO_STORE)


async def _reject_duplicate_name(node: Node, name: str, joining_id: int | None) -> None:
    """Check that no other active node has this name.

    An offline node with the name may be the one that is now starting over, so it does not count.
    """
    metadata = await blocking.run(node.member.roster.facts.all)
    active = {peer.node_id for peer in node.member.peers() if peer.state == "active"}
    for node_id in (active | {node.member.node_id}) & metadata.keys() - {joining_id}:
        if metadata[node_id].name == name:
            text = f"node {node_id} of this cluster is already named {name}"
            raise ConflictError(f"{text}; choose another --name. Nothing was changed")


async def _write_join_record(call: Call, record: JoinRecord) -> None:
    path = join(
        JOIN_AUDIT_FOLDER, f"{record.at}-{_UNSAFE_NAME_CHARACTERS.sub('_', record.address)}.json"
    )
    data = msgspec.json.format(msgspec.json.encode(record))
    repository = call.node.repository
    content = await blocking.run(repository.store_bytes, data)

    def operation(draft: Draft) -> None:
        put_file(draft, path, FileState(content, "application/json"))

    await blocking.await_result(repository.commit(operation, call.intent))


@routes.add("POST", "/sync/joining", request=JoiningRequest, errors=(ConflictError,))
async def join_other_cluster(call: Call) -> Json[JoiningReply]:
    """Join the cluster of another node, keeping all files and keys."""
    request = await call.body(JoiningRequest)
    return json_response(await require_joiner(call).join(request))


def require_joiner(call: Call) -> ClusterJoiner:
    """Return the service that joins clusters, after checking that the caller is no peer."""
    permissions.reject_peer(call, "cannot make a node join")
    permissions.reject_administrator(call, "make a node join")
    if call.node.joiner is None:
        raise UnavailableError("this node cannot join another cluster while it runs")
    return call.node.joiner
