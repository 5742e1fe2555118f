"""`/links/{path}`: creates, reads and deletes symlinks without following them.

Targets are stored verbatim, wherever they point. Only targets in the system namespace are
rejected, because that namespace exists only for peers.
"""

import re

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth.access import Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import MAX_TARGET, Content, Entry, Kind, Version, symlink_content
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    NotFoundError,
    PreconditionError,
)
from aeorsync.node.api.files.downloads import symlink_reply
from aeorsync.node.api.files.outcomes import deletion_reply, has_conflict
from aeorsync.node.api.files.uploads import WRITE_CONDITIONS
from aeorsync.node.api.past_versions import with_discarded_versions
from aeorsync.node.api.request import etag_headers, permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    ETAG,
    FORK,
    IDEMPOTENCY_KEY,
    SNAPSHOT,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
)
from aeorsync.node.api.web.replies import DeletedReply, LinkReply, LinkRequest
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.permissions import require_put
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.runtime import blocking

_FORBIDDEN_CHARACTERS = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")

routes = Routes()


@routes.add(
    "PUT",
    "/links/{path:path}",
    access=Audience.USER,
    request=LinkRequest,
    status=201,
    errors=(ConflictError, PreconditionError),
    parameters=(IDEMPOTENCY_KEY, *WRITE_CONDITIONS, FORK),
    response_headers=(ETAG,),
    revisions=Revisions.FORKS,
)
async def put(call: Call) -> Json[LinkReply]:
    """Create a symlink or change its target."""
    path = call.path
    permissions.require_any(call, path, (Op.CREATE, Op.UPDATE))
    conditions = etag_headers.write_conditions(call.node, path, call.headers())
    target = (await call.body(LinkRequest)).target
    link = operations.SymlinkState(target, check_target(path, target))

    def operation(draft: Draft) -> tuple[Version, Entry]:
        require_put(draft, path, call.caller.access)
        version = operations.put_symlink(draft, path, link, conditions)
        return version, draft.entry_at(path) or Entry((version,))

    def make_reply(written: tuple[Version, Entry]) -> Json[LinkReply]:
        version, entry = written
        # As for a file, the ETag must not cover versions that the client has not seen.
        seen = entry if conditions.base is None else Entry((version,))
        tag = etag_headers.etag(call.node, path, seen)
        reply = _describe_symlink(call.node, path, version, entry, tag)
        return json_response(reply, 201, {"ETag": tag})

    return await call.commit_to_tree(operation, make_reply)


@routes.add(
    "GET",
    "/links/{path:path}",
    access=Audience.USER,
    parameters=(SNAPSHOT, FORK),
    response_headers=(ETAG,),
    revisions=Revisions.ALL,
)
async def get(call: Call) -> Json[LinkReply]:
    """Get a symlink without following it."""
    path = call.path
    permissions.require(call, path, Op.READ, _no_symlink_error(path).message)
    entry = await blocking.run(_read_live_entry, call.node, path)
    version = None if entry is None else visible_versions(entry).winner
    if entry is None or version is None or not version.is_symlink:
        raise _no_symlink_error(path)
    tag = etag_headers.etag_of_read(call.node, path, entry)
    reply = _describe_symlink(call.node, path, version, entry, tag)
    return json_response(reply, 200, {"ETag": tag})


@routes.add(
    "DELETE",
    "/links/{path:path}",
    access=Audience.USER,
    errors=(PreconditionError,),
    parameters=(IDEMPOTENCY_KEY, *WRITE_CONDITIONS, FORK),
    revisions=Revisions.FORKS,
)
async def delete(call: Call) -> Json[DeletedReply]:
    """Delete a symlink, but not its target."""
    path = call.path
    permissions.require(call, path, Op.DELETE, _no_symlink_error(path).message)
    conditions = etag_headers.write_conditions(call.node, path, call.headers())

    def operation(draft: Draft) -> Kind:
        visible = draft.live(path)
        if visible is None or not visible.winner.is_symlink:
            raise _no_symlink_error(path)
        return operations.delete(draft, path, conditions=conditions)

    def delete_and_describe(draft: Draft) -> DeletedReply:
        kind, kept = with_discarded_versions(draft, path, operation, call.caller.access)
        return deletion_reply(call.node, path, kind, draft.entry_at(path), kept)

    return await call.commit_to_tree(delete_and_describe, json_response)


def check_target(path: TreePath, target: str) -> Content:
    """Validate a target and return the content of a symlink at ``path`` that points to it."""
    if _FORBIDDEN_CHARACTERS.search(target):
        raise BadRequestError("target has control characters or is not Unicode text")
    data = target.encode()
    if not 1 <= len(data) <= MAX_TARGET:
        raise BadRequestError(f"target must be 1 to {MAX_TARGET} bytes long")
    if paths.is_system(_resolve_target(path, target)):
        raise NotFoundError(f"not found: {target}")
    if paths.resolve_link(path, target) == path:
        raise BadRequestError("a symlink cannot point at itself")
    return symlink_content(data)


def _resolve_target(path: TreePath, target: str) -> str:
    """Return the path that a target leads to, which may be in the system namespace.

    ``..`` at the root stays at the root.
    """
    names = [] if target.startswith("/") else paths.to_names(paths.parent(path))
    for name in target.split("/"):
        if name == "..":
            names = names[:-1]
        elif name not in {"", "."}:
            names.append(name)
    return "/" + "/".join(names)


def _no_symlink_error(path: TreePath) -> NotFoundError:
    return NotFoundError(f"no symlink at {path}")


def _read_live_entry(node: Node, path: TreePath) -> Entry | None:
    with node.tree.view() as view:
        return view.live_entry(path)


def _describe_symlink(
    node: Node, path: TreePath, version: Version, entry: Entry, tag: str
) -> LinkReply:
    conflict = has_conflict(node, path, entry)
    return replace(symlink_reply(path, version, tag), conflict=conflict or UNSET)
