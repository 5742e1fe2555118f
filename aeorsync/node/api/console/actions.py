"""`GET /console/actions`: tells the console which changes the node would accept at a path.

The response depends only on the caller's rules and the node's settings. It is the same for a
missing, a hidden and an existing path.
"""

import msgspec

from aeorsync.core import paths
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.paths import TreePath
from aeorsync.node.api.web.endpoint import (
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
    text_parameter,
)

routes = Routes()


class AllowedActions(msgspec.Struct, frozen=True, kw_only=True):
    """What the caller may do at a path.

    Attributes:
        may_add: Whether the caller's rules allow new files directly in this folder.
        may_update: Whether they allow changing this path.
        may_change_contents: Whether they allow adding or changing anything below this folder.
        may_write_somewhere: Whether they allow writing to any path.
        has_public_links: Whether this node creates public links.
        is_read_only: Whether this node rejects all changes to files, whatever the rules allow.
    """

    may_add: bool
    may_update: bool
    may_change_contents: bool
    may_write_somewhere: bool
    has_public_links: bool
    is_read_only: bool


@routes.add(
    "GET",
    "/console/actions",
    access=Audience.USER,
    parameters=(text_parameter("path", "A file or folder. Defaults to `/`."),),
)
async def show_allowed_actions(call: Call) -> Json[AllowedActions]:
    """Get what the caller may do at a path, so that the console offers nothing else."""
    path, access = paths.parse(call.query.text("path") or paths.ROOT), call.caller.access
    reply = AllowedActions(
        may_add=_may_add(access, path),
        may_update=access.may(path, Op.UPDATE),
        may_change_contents=any(access.may_inside(path, op) for op in (Op.CREATE, Op.UPDATE)),
        may_write_somewhere=access.may_write_somewhere(),
        has_public_links=call.node.sharing.is_enabled,
        is_read_only=await call.node.member.write_rejection_reason() is not None,
    )
    return json_response(reply, headers=NO_STORE)


def _may_add(access: Access, folder: TreePath) -> bool:
    """Whether files can be created in a folder itself, and not only in some of its subfolders."""
    roots = access.allowed_roots(Op.CREATE)
    return access.may_inside(folder, Op.CREATE) and any(
        paths.is_inside(folder, TreePath(root)) for root in roots
    )
