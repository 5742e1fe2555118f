"""Lists paths in conflict.

Readers see the winner of a conflict; the losers stay readable at ``/files/{path}?version=<id>``.
A caller that may read the path sees its conflict.
"""

from collections.abc import Sequence
from functools import partial
from urllib.parse import quote

import msgspec

from aeorsync.api.request import etag_headers, permissions
from aeorsync.api.request.paging import BY_NAME, Paging
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import (
    Access,
    Call,
    Json,
    Routes,
    answer,
    walked,
)
from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import Op
from aeorsync.core.merge import is_same_state
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Entry, Kind, Version
from aeorsync.errors import NotFoundError
from aeorsync.runtime import bridge
from aeorsync.storage.changes.resolve import no_conflict
from aeorsync.storage.repository import Conflict
from aeorsync.storage.snapshots.history import history
from aeorsync.wire import limits
from aeorsync.wire.conflicts import Ancestor, ConflictsReply, Meta, Side, VersionMeta

_FILE_AND_FOLDER = "FileDirectory"

routes = Routes()


@routes.add("GET", "/sync/conflicts", access=Access.USER, parameters=BY_NAME)
async def list_conflicts(call: Call) -> Json[ConflictsReply]:
    """List the conflicts."""
    permissions.require_login(call)
    paging = Paging.read(Query(call.request.scope["query_string"]), limits.MAX_PAGE)
    return await walked(call, partial(_list, call.node, call.caller.access, paging))


@routes.add("GET", "/sync/conflicts/{path:path}", access=Access.USER, errors=(NotFoundError,))
async def show_conflict(call: Call) -> Json[Meta]:
    """Show one conflict."""
    permissions.require(call, call.path, Op.READ, no_conflict(call.path).message)
    return answer(await bridge.run(_show, call.node, call.path, call.caller.access))


def _list(node: Node, access: rules.Access, paging: Paging) -> ConflictsReply:
    found = node.repository.conflicts(paging.key)
    shown = filter(None, (visible(node, one, access) for one in found))
    page, last = paging.cut(shown, lambda one: one.path)
    return ConflictsReply([_meta(node, one) for one in page], more=last is not None, next=last)


def _show(node: Node, path: TreePath, access: rules.Access) -> Meta:
    conflict = node.repository.conflict(path)
    shown = None if conflict is None else visible(node, conflict, access)
    if shown is None:
        raise no_conflict(path)
    return _meta(node, shown, is_whole=True)


def visible(node: Node, conflict: Conflict, access: rules.Access) -> Conflict | None:
    """Return a conflict as the caller may see it; None if the caller may not know of it.

    A conflict between a file and a folder is hidden if the caller may know of nothing in the
    folder.
    """
    if paths.is_system(conflict.path) or not access.may(conflict.path, Op.READ):
        return None
    if not conflict.is_file_and_folder or access.is_everything:
        return conflict
    with node.repository.view() as view:
        is_both = permissions.has_shown(access, view, conflict.path)
    return (
        msgspec.structs.replace(conflict, is_file_and_folder=is_both)
        if conflict.sight.losers or is_both
        else None
    )


def _meta(node: Node, conflict: Conflict, *, is_whole: bool = False) -> Meta:
    path, sight = conflict.path, conflict.sight
    versions = (sight.winner, *sight.losers)
    loser = _side(path, sight.losers[0]) if sight.losers else Side()
    kind = sight.conflict_type
    if kind is None or conflict.is_file_and_folder:
        kind = _FILE_AND_FOLDER
    return Meta(
        path=path,
        conflict_type=kind,
        auto_winner="winner",
        created_at=max(version.updated for version in versions),
        winner=_side(path, sight.winner),
        loser=loser,
        versions=[_version(node, conflict, version) for version in versions],
        etag=etag_headers.etag(node, path, conflict.entry),
        base=_base(node, path, versions, is_whole=is_whole),
    )


def _base(
    node: Node, path: TreePath, versions: Sequence[Version], *, is_whole: bool
) -> Ancestor | None:
    """Return the common ancestor of all versions but deletions; None if it is not known.

    With ``is_whole``, its bytes are searched in the history of the path, for a link to them.
    """
    bases = {version.base for version in versions if not version.deleted}
    known = bases.pop() if len(bases) == 1 else b""
    if not known:
        return None
    return Ancestor(known.hex(), _base_href(node, path, known) if is_whole else None)


def _base_href(node: Node, path: TreePath, known: bytes) -> str | None:
    past = history(node.repository, path)
    versions = [step.version for step in past.steps]
    versions += [one.version for one in past.past]
    for version in versions:
        if version.content.hash == known and version.kind == Kind.FILE:
            return _href(path, version.id)
    return None


def _href(path: TreePath, version_id: str) -> str:
    return f"/files{quote(path)}?version={version_id}"


def _side(path: TreePath, version: Version) -> Side:
    if version.deleted:
        return Side(virtual_time=version.updated, node_id=version.node)
    return Side(
        hash=etag_headers.identity(path, version),
        virtual_time=version.updated,
        node_id=version.node,
        size=version.content.size,
        content_type=version.media_type or None,
    )


def _version(node: Node, conflict: Conflict, version: Version) -> VersionMeta:
    path = conflict.path
    # Equal ones are shown as one, so who deletes it deletes them all.
    equal = tuple(v for v in conflict.entry.versions if is_same_state(v, version))
    has_bytes = not version.deleted and version.kind == Kind.FILE
    return VersionMeta(
        id=version.id,
        kind=Kind(version.kind).name.lower(),
        deleted=version.deleted,
        size=version.content.size,
        content_hash=version.content.hash.hex(),
        content_type=version.media_type or None,
        target=version.target or None,
        node_id=version.node,
        updated_at=version.updated,
        mtime=version.mtime // 1_000_000,
        is_winner=version is conflict.sight.winner,
        href=_href(path, version.id) if has_bytes else None,
        etag=etag_headers.etag(node, path, Entry(equal)),
        mtime_ns=version.mtime,
        executable=version.executable,
        node_name=node.member.names().get(version.node),
        author=node.files.authors.of(version),
    )
