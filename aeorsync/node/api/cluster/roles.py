"""``PATCH /sync/members/{node_id}``: sets the role of a node (`storage.records.roles`)."""

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import parse_id
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Json, Routes, json_response
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.json_body import supplied_fields

routes = Routes()


class RoleRequest(RequestBody):
    """Changes to a node's role. Null clears a field, and omitted fields are unchanged.

    Attributes:
        replica_only: Whether the node receives files from other nodes but sends none.
        reject_local_writes: Whether the node rejects all file changes from clients.
    """

    replica_only: bool | UnsetType | None = UNSET
    reject_local_writes: bool | UnsetType | None = UNSET


class RoleState(msgspec.Struct, frozen=True):
    """The role of a node.

    Attributes:
        node_id: Id of the node.
        replica_only: Whether the node receives files from other nodes but sends none.
        reject_local_writes: Whether the node rejects all file changes from clients.
        given: Names of the fields that the node's own settings define, which take precedence.
    """

    node_id: int
    replica_only: bool
    reject_local_writes: bool
    given: list[str]


@routes.add(
    "PATCH",
    "/sync/members/{node_id}",
    request=RoleRequest,
    errors=(ConflictError, NotFoundError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def change_role(call: Call) -> Json[RoleState]:
    """Set the role of a node."""
    permissions.reject_peer(call, "cannot change roles")
    node_id = parse_id(call.request.path_params["node_id"])
    request = await call.body(RoleRequest)
    settings = supplied_fields(request)
    if not settings:
        raise BadRequestError("specify a setting: replica_only or reject_local_writes")
    member = call.node.member
    known = (await member.roster.members()).get(node_id)
    if node_id != member.node_id and (known is None or known.is_removed):
        raise NotFoundError(f"node {node_id} is not a member of this cluster")
    await blocking.await_result(member.roles.update(node_id, settings, call.intent))
    role = await blocking.run(member.roles.get_role, node_id)
    state = RoleState(node_id, role.replica_only, role.reject_local_writes, given=list(role.given))
    return json_response(state)
