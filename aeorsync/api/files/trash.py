"""`/files/deleted` lists deleted paths, and `/files/restore` restores them.

The listing contains the paths that the caller may read. Restoring a path requires permission to
create it. The old path of a moved entry is listed with its new path, if the caller may read that.

A folder can be restored with everything that was deleted together with it. Each file is verified
first. If no node has all of a file's data, the response lists the file as missing, and the other
files are restored. Entries created in the folder since the deletion are left unchanged.
"""

import heapq
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain

from starlette.responses import Response

from aeorsync.api.bodies.streaming import with_recovery
from aeorsync.api.files import downloads
from aeorsync.api.files.resolve import resolve_entry
from aeorsync.api.request import permissions
from aeorsync.api.request.paging import AFTER, Paging
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Access,
    Call,
    Json,
    Parameter,
    Revisions,
    Routes,
    json_response,
    walk_response,
)
from aeorsync.api.web.replies import DeletedItem, DeletedListing, RestoredReply, RestoreRequest
from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, from_key, to_key
from aeorsync.core.private.layout import is_marker_type
from aeorsync.core.versions import Content, Entry, Kind, Version, decode_entry
from aeorsync.errors import (
    ConflictError,
    CorruptError,
    NotFoundError,
    StaleError,
    UnavailableError,
)
from aeorsync.runtime import blocking
from aeorsync.storage.changes import operations
from aeorsync.storage.changes.operations import DeletedPath, list_deleted_together
from aeorsync.storage.changes.permissions import require_create
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.snapshots.history import readable_move_target
from aeorsync.storage.tree.private_folders import (
    paths_to_skip,
    private_root,
    reject_private_restore,
)
from aeorsync.storage.tree.views import View
from aeorsync.wire.limits import MAX_PAGE

_PATH_WITH_SAME_URL = paths.parse("/deleted")

routes = Routes()


@routes.add(
    "GET",
    "/files/deleted",
    access=Access.USER,
    parameters=(
        Parameter("path", {"type": "string"}, "A folder or a single path."),
        Parameter(
            "name", {"type": "string"}, "List only names that contain this text, ignoring case."
        ),
        AFTER,
        Parameter(
            "limit", {"type": "integer", "minimum": 0}, "Maximum number of entries to return."
        ),
    ),
    revisions=Revisions.CURRENT,
)
async def list_deleted(call: Call) -> Json[DeletedListing] | Response:
    """List the deleted entries at and below a path, newest first.

    Without ``path``, the entry ``/deleted`` is read instead if it exists, because it has the same
    URL.
    """
    query = Query.from_call(call)
    paging = None if query.text("after") is None else Paging.read(query)
    limit = query.integer("limit", 0, MAX_PAGE)
    text = query.text("path")
    name = paths.fold_case(query.text("name") or "")
    access = call.caller.access
    if text is None and await blocking.run(
        _is_visible_path, call.node, _PATH_WITH_SAME_URL, access
    ):
        return await downloads.read_path(call, _PATH_WITH_SAME_URL)
    path = paths.parse(text or "/")
    if paging is not None:
        return await walk_response(
            call, partial(_deleted_page, call.node, path, name, paging, access)
        )
    return await walk_response(
        call, partial(_list_deleted, call.node, path, name, limit or 0, access)
    )


@routes.add(
    "POST",
    "/files/restore",
    access=Access.USER,
    request=RestoreRequest,
    errors=(ConflictError,),
    revisions=Revisions.CURRENT,
    parameters=(IDEMPOTENCY_KEY,),
)
async def restore(call: Call) -> Json[RestoredReply]:
    """Restore the entry that was most recently deleted at a path."""
    request = await call.body(RestoreRequest)
    return await restore_deleted(call, paths.parse(request.path), is_recursive=request.recursive)


async def restore_deleted(
    call: Call, path: TreePath, *, is_recursive: bool
) -> Json[RestoredReply]:
    """Restore a deleted entry, and optionally the entries that were deleted with a folder."""
    permissions.require(call, path, Op.CREATE, operations.nothing_deleted_error(path).message)
    if is_recursive:
        last = await blocking.run(_last_deleted, call.node, path)
        if last is None or last.kind == Kind.DIRECTORY:
            return await restore_folder(call, path)
    operation = await prepare_restore(call, path)
    return await call.commit(
        lambda by: call.node.repository.commit(operation, by),
        lambda _: json_response(RestoredReply(restored=True, path=path)),
    )


async def prepare_restore(call: Call, path: TreePath) -> Callable[[Draft], Version]:
    """Fetch the data of a deleted entry, and return the operation that restores it."""
    permissions.require(call, path, Op.CREATE, operations.nothing_deleted_error(path).message)
    last = await blocking.run(_last_deleted, call.node, path)
    if last is not None and last.kind == Kind.FILE:
        with suppress(UnavailableError):
            await call.node.member.snapshot_trees.fetch_contents([last.content])
    held = await with_recovery(call.node, _verify_restorable, call.node, path)

    def operation(draft: Draft) -> Version:
        require_create(draft, path, call.caller.access)
        version = operations.undelete(draft, path, call.caller.access)
        if not (is_marker_type(version.media_type) and private_root(draft.view, path) == path):
            reject_private_restore(draft.view, path)  # a marker file may follow its store
        if version.content != held:
            # A peer sent another deletion in the meantime, whose data may not be on this node.
            raise StaleError(f"{path} was deleted again during the restore; nothing was changed")
        return version

    return operation


def _is_visible_path(node: Node, path: TreePath, access: rules.Access) -> bool:
    with node.repository.view() as view, suppress(NotFoundError):
        resolve_entry(view, path, follow=False, access=access)
        return True
    return False


def _list_deleted(
    node: Node, path: TreePath, name: str, limit: int, access: rules.Access
) -> DeletedListing:
    total = 0

    def count_and_yield(view: View) -> Iterator[tuple[int, TreePath, Version]]:
        nonlocal total
        for at, version in _tombstones(view, path, name):
            if not _is_readable(access, at, version):
                continue
            total += 1
            yield version.updated, at, version

    with node.repository.view() as view:
        # With 0, `nlargest` would read nothing, and so count nothing.
        latest = heapq.nlargest(max(1, limit), count_and_yield(view), key=lambda found: found[:2])
        items = [_deleted_item(view, access, at, version) for _, at, version in latest[:limit]]
    return DeletedListing(items=items, total=total)


def _is_readable(access: rules.Access, path: TreePath, deletion: Version) -> bool:
    return access.may(path, Op.READ) and access.history_includes(path, deletion.updated)


def readable_deletions(view: View, path: TreePath, access: rules.Access) -> Iterator[DeletedPath]:
    """Yield the deletions at and below a path that a caller may see, in tree order."""
    return (
        deletion for deletion in _tombstones(view, path, "") if _is_readable(access, *deletion)
    )


def _deleted_page(
    node: Node, path: TreePath, name: str, paging: Paging, access: rules.Access
) -> DeletedListing:
    with node.repository.view() as view:
        found = _tombstones(view, path, name, paging.key)
        rows = (row for row in found if _is_readable(access, *row))
        page, last = paging.take_page(rows, lambda row: row[0])
        return DeletedListing(items=[_deleted_item(view, access, *row) for row in page], next=last)


def _tombstones(
    view: View, path: TreePath, name: str, after: bytes = b""
) -> Iterator[tuple[TreePath, Version]]:
    """Yield the deleted paths after a key, each with the version that would be restored.

    Only paths whose folded names contain ``name`` are included.
    """
    own = None if view.live_entry(path) is not None else view.entry(to_key(path))
    found: list[tuple[TreePath, Entry]] = []
    is_next = path != paths.ROOT and after < to_key(path)
    if own is not None and is_next and name in paths.fold_case(paths.name(path)):
        found.append((path, own))
    inside = (
        (from_key(at), decode_entry(data))
        for at, data in view.tombstones(path, after=after)
        if not name or name in paths.fold_case(at.rpartition(b"\0")[2].decode())
    )
    for at, entry in chain(found, inside):
        version = visible_versions(entry).winner
        if not version.is_purge:
            yield at, version


def _deleted_item(
    view: View, access: rules.Access, path: TreePath, version: Version
) -> DeletedItem:
    moved_to = readable_move_target(view, path, access)
    return DeletedItem(
        path=path,
        name=paths.name(path),
        deleted_at=version.updated,
        reason="deleted" if moved_to is None else "moved",
        entry_type=version.kind,
        size=version.content.size,
        moved_to=moved_to,
    )


def _last_deleted(node: Node, path: TreePath) -> Version | None:
    """Return the version that a restore would recover at a path."""
    with node.repository.view() as view:
        entry = view.entry(to_key(path))
    return None if entry is None else operations.last_deleted_version(entry)


def _verify_restorable(node: Node, path: TreePath) -> Content | None:
    """Verify that the data for a restore is stored locally. Return its content, or None.

    Raises:
        NotFoundError: Some data is no longer stored.
        CorruptError: The data does not match its hash.
    """
    last = _last_deleted(node, path)
    if last is None:
        return None
    if node.repository.touch_file_chunks([last.content])[0]:
        raise NotFoundError(f"the content of {path} is no longer on any reachable node")
    if last.kind == Kind.FILE:
        # If the deletion came from a peer, this node has not checked the deleted file yet.
        node.repository.check_content(last.content)
    return last.content


async def restore_folder(call: Call, path: TreePath) -> Json[RestoredReply]:
    """Restore the entry last deleted at a path, and everything that was deleted with it."""
    node, access = call.node, call.caller.access
    found, exists = await blocking.run(_find_deleted, node, path, access)
    wanted = [one for one in found if access.may(one[0], Op.CREATE)]
    if not wanted:
        if exists:
            raise ConflictError(f"{path} is not deleted on the server; nothing was changed")
        raise operations.nothing_deleted_error(path)
    contents = {version.content for _, version in wanted if version.kind == Kind.FILE}
    with suppress(UnavailableError):
        await node.member.snapshot_trees.fetch_contents(list(contents))
    intact = {content for content in contents if await _is_intact(node, content)}
    missing: list[str] = []
    restorable: list[DeletedPath] = []
    for at, version in wanted:
        if version.kind == Kind.FILE and version.content not in intact:
            missing.append(at)
        else:
            restorable.append((at, version))

    def reply(result: tuple[list[str], list[str], list[str]]) -> Json[RestoredReply]:
        done, taken, private = result
        return json_response(
            RestoredReply(
                restored=True,
                path=path,
                changed=len(done),
                paths=done[:MAX_PAGE],
                missing=missing,
                taken=taken,
                private=private,
            )
        )

    operation = partial(_restore_all, deleted=restorable, access=access)
    return await call.commit(lambda by: node.repository.commit(operation, by), reply)


def _find_deleted(
    node: Node, path: TreePath, access: rules.Access
) -> tuple[list[DeletedPath], bool]:
    """Return the entries deleted together, and whether the caller sees a folder there."""
    with node.repository.view() as view:
        visible = view.visible_at(path)
        if path == ROOT or (visible is not None and visible.winner.kind != Kind.DIRECTORY):
            raise _path_exists_error(path)
        reject_private_restore(view, path)
        deleted = list_deleted_together(view, path)
        recent = [(at, last) for at, last in deleted if access.history_includes(at, last.updated)]
        return recent, visible is not None and access.may_list(path)


def _path_exists_error(path: TreePath) -> ConflictError:
    return ConflictError(f"{path} exists; rename or delete it first")


async def _is_intact(node: Node, content: Content) -> bool:
    """Whether this node has or can fetch all data of a file, and it matches the hash."""
    try:
        await with_recovery(node, node.repository.check_content, content)
    except CorruptError:
        return False
    return True


def _restore_all(
    draft: Draft, deleted: Sequence[DeletedPath], access: rules.Access
) -> tuple[list[str], list[str], list[str]]:
    """Restore deleted paths.

    Returns the restored paths, the paths that are blocked, and the private folders that were
    skipped.
    """
    skipped, private = paths_to_skip(
        draft.view, {at: one.kind == Kind.DIRECTORY for at, one in deleted}
    )
    done: list[str] = []
    taken: list[str] = []
    for one in deleted:
        if one[0] in skipped:
            continue
        is_restored = _restore_entry(draft, one, access)
        if is_restored or access.may_know_exists(one[0]):
            (done if is_restored else taken).append(one[0])
    if taken and not done:
        raise _path_exists_error(TreePath(taken[0]))
    return done, taken, [*private]


def _restore_entry(draft: Draft, deleted: DeletedPath, access: rules.Access) -> bool:
    path, version = deleted
    entry = draft.entry(to_key(path))
    if (
        entry is None
        or draft.live(path) is not None
        or operations.last_deleted_version(entry) != version
    ):
        return False  # another client changed it meanwhile
    with suppress(ConflictError):  # a file has replaced its parent folder, or the reverse
        operations.undelete(draft, path, access)
        return True
    return False
