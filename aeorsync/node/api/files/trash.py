"""`/files/deleted` lists deleted paths, and `/files/restore` restores them.

The listing contains the paths that the caller may read. Restoring a path requires permission to
create it. The old path of a moved entry is listed with its new path, if the caller may read that.

A folder can be restored with everything that was deleted together with it. Each file is verified
first. If no node has all of a file's data, the response lists the file as missing, and the other
files are restored. Entries created in the folder since the deletion are left unchanged.
"""

import heapq
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice

from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import Op
from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.private.layout import is_marker_type
from aeorsync.core.temporary_names import is_temporary
from aeorsync.core.versions import Version
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    CorruptError,
    NotFoundError,
    StaleError,
)
from aeorsync.node.api.files import downloads
from aeorsync.node.api.files.resolve import resolve_entry
from aeorsync.node.api.past_versions import (
    READING,
    find_unreadable_contents,
    missing_chunks,
    resume_reading,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.paging import AFTER, Paging
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Parameter,
    Revisions,
    Routes,
    flag_parameter,
    integer_parameter,
    json_response,
    text_parameter,
    walk_response,
)
from aeorsync.node.api.web.replies import RestoredReply, RestoreRequest
from aeorsync.node.storage.access.denied_past import with_temporary_names
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.permissions import require_create
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import (
    is_file_or_symlink,
    recreated_side_base,
    state_of,
)
from aeorsync.node.storage.snapshots.trash import (
    Deletion,
    Trash,
    is_current,
    other_private_sides,
    restore_deletion,
)
from aeorsync.node.storage.snapshots.trash_groups import DeletionGroup, TrashGroups
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.private_folders import (
    paths_to_skip,
    private_root,
    reject_private_restore,
)
from aeorsync.runtime import blocking
from aeorsync.wire.limits import MAX_PAGE
from aeorsync.wire.trash import DeletedItem, DeletedListing

_PATH_WITH_SAME_URL = paths.parse("/deleted")
_GROUP_CURSOR = re.compile(r"([0-9]{1,18})(/.*)", re.DOTALL)  # a deletion's time and path
_FILES_PER_LOOKUP = 1000

routes = Routes()


@routes.add(
    "GET",
    "/files/deleted",
    access=Audience.USER,
    parameters=(
        text_parameter("path", "A folder or a single path."),
        text_parameter("name", "List only names that contain this text, ignoring case."),
        Parameter(
            "skip_moved",
            {"type": "boolean", "default": False},
            "Omit the old paths of moved entries.",
        ),
        flag_parameter(
            "grouped",
            "List a folder and everything that was deleted with it as one entry, and omit moved "
            "entries. Pages are sorted newest first, and `name` also matches inside a folder.",
        ),
        flag_parameter("stored_size", "Add the total size of the deleted files on this node."),
        AFTER,
        integer_parameter("limit", "Maximum number of entries to return.", minimum=0),
    ),
    revisions=Revisions.CURRENT,
)
async def list_deleted(call: Call) -> Json[DeletedListing] | Response:
    """List the deleted entries at and below a path, newest first.

    Without ``path``, the entry ``/deleted`` is read instead if it exists, because it has the same
    URL.
    """
    query = call.query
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
    with_moves = not query.flag("skip_moved")
    group_paging = Paging.read(query) if query.flag("grouped") else None
    with_size = query.flag("stored_size")

    def list_trash() -> DeletedListing:
        with call.node.repository.view() as view:
            # A group is counted whole, even if only one of its names matches.
            entry_name = name if group_paging is None else ""
            trash = Trash(Whereabouts(view, access), entry_name, blocking.raise_if_cancelled)
            if group_paging is not None:
                groups = TrashGroups(trash, view, access, name).readable(path)
                listing = _newest_groups(groups, group_paging, access)
            elif paging is None:
                listing = _newest(trash.readable(path, with_moves=with_moves), limit or 0)
            else:
                deletions = trash.readable(path, paging.key, with_moves=with_moves)
                page, last = paging.take_page(deletions, lambda deletion: deletion.path)
                listing = DeletedListing(items=list(map(_deleted_item, page)), next=last)
            if with_size:
                size = _stored_size(call.node, trash.readable(path, with_moves=False))
                listing = replace(listing, stored_size=size)
            return listing

    return await walk_response(call, list_trash)


@routes.add(
    "POST",
    "/files/restore",
    access=Audience.USER,
    request=RestoreRequest,
    errors=(ConflictError,),
    revisions=Revisions.CURRENT,
    parameters=(IDEMPOTENCY_KEY, READING),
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
        last = await blocking.run(_last_deleted, call, path)
        if last is None or last.version.is_folder:
            return await restore_folder(call, path)
    operation = await prepare_restore(call, path)
    return await call.commit_to_tree(
        operation, lambda _: json_response(RestoredReply(restored=True, path=path))
    )


async def prepare_restore(call: Call, path: TreePath) -> Callable[[Draft], Version]:
    """Fetch the data of a deleted entry, and return the operation that restores it."""
    permissions.require(call, path, Op.CREATE, operations.nothing_deleted_error(path).message)
    last = await blocking.run(_last_deleted, call, path)
    held = None
    if last is not None:
        held = last.version.content
        if last.version.is_file and await find_unreadable_contents(call, [held]):
            if await blocking.run(missing_chunks, call.node, held):
                raise NotFoundError(f"the content of {path} is no longer on any reachable node")
            raise CorruptError(f"the content of {path} does not match its hash")

    def operation(draft: Draft) -> Version:
        require_create(draft, path, call.caller.access)
        if last is None:
            version = operations.undelete(draft, path, call.caller.access)
        else:
            version = restore_deletion(draft, last, call.caller.access)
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


def _newest(deletions: Iterator[Deletion], limit: int) -> DeletedListing:
    total = 0

    def count_and_yield() -> Iterator[Deletion]:
        nonlocal total
        for deletion in deletions:
            total += 1
            yield deletion

    # With 0, `nlargest` would read nothing, and so count nothing.
    latest = heapq.nlargest(max(1, limit), count_and_yield(), key=_time_and_path)
    return DeletedListing(items=list(map(_deleted_item, latest[:limit])), total=total)


def _newest_groups(
    groups: Iterator[DeletionGroup], paging: Paging, access: rules.Access
) -> DeletedListing:
    if paging.after:
        cursor = _GROUP_CURSOR.fullmatch(paging.after)
        if cursor is None:
            raise BadRequestError("after must be the next value of the previous page")
        previous = int(cursor[1]), cursor[2]
        groups = (group for group in groups if _time_and_path(group.top) < previous)
    newest = heapq.nlargest(paging.limit + 1, groups, key=lambda group: _time_and_path(group.top))
    page, last = paging.take_page(
        iter(newest), lambda group: f"{group.top.version.updated}{group.top.path}"
    )
    items = [
        replace(
            _deleted_item(group.top),
            files=group.files,
            marker=group.marker,
            may_restore=access.may(group.top.path, Op.CREATE),
        )
        for group in page
    ]
    return DeletedListing(items=items, next=last)


def _time_and_path(deletion: Deletion) -> tuple[int, str]:
    return deletion.version.updated, deletion.path


def _stored_size(node: Node, deletions: Iterator[Deletion]) -> int:
    """Return the total size of the deleted files whose first chunk is on this node.

    A file stays listed after garbage collection has removed its content.
    """
    contents = (deletion.version.content for deletion in deletions if deletion.version.is_file)
    first_chunks = (
        (content.refs[:HASH_SIZE], content.size) for content in contents if content.size
    )
    total = 0
    while batch := list(islice(first_chunks, _FILES_PER_LOOKUP)):
        missing = node.repository.missing_chunks({chunk for chunk, _ in batch})
        total += sum(size for chunk, size in batch if chunk not in missing)
    return total


def _deleted_item(deletion: Deletion) -> DeletedItem:
    return DeletedItem(
        path=deletion.path,
        name=paths.name(deletion.path),
        deleted_at=deletion.version.updated,
        reason="deleted" if deletion.moved_to is None else "moved",
        entry_type=deletion.version.kind,
        size=deletion.version.content.size,
        moved_to=deletion.moved_to,
    )


def _last_deleted(call: Call, path: TreePath) -> Deletion | None:
    """Return the deletion that a restore would undo at a path."""
    with call.node.repository.view() as view:
        return Trash(Whereabouts(view, call.caller.access)).restorable_at(path)


async def restore_folder(call: Call, path: TreePath) -> Json[RestoredReply]:
    """Restore the entry last deleted at a path, and everything that was deleted with it."""
    node, access = call.node, call.caller.access
    await resume_reading(call)
    found, exists = await blocking.run(_find_deleted, node, path, access)
    wanted = [deletion for deletion in found if access.may(deletion.path, Op.CREATE)]
    if not wanted:
        if exists:
            raise ConflictError(f"{path} is not deleted on the server; nothing was changed")
        raise operations.nothing_deleted_error(path)
    omits_temporary = access.for_folders(path).has_denials
    temporary = (
        await blocking.run(_skipped_temporary, node, path, access, found)
        if omits_temporary
        else []
    )
    losers = await blocking.run(_find_losers, node, wanted)
    contents = {version.content for _, version, *_ in wanted if version.is_file}
    contents.update(loser.content for sides in losers.values() for loser in sides)
    intact = contents - await find_unreadable_contents(call, contents)
    losers = {at: [one for one in sides if one.content in intact] for at, sides in losers.items()}
    missing: list[str] = []
    restorable: list[Deletion] = []
    for deletion in wanted:
        if deletion.version.is_file and deletion.version.content not in intact:
            missing.append(deletion.path)
        else:
            restorable.append(deletion)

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
                omits_temporary=omits_temporary,
                temporary=temporary[:MAX_PAGE],
            )
        )

    operation = partial(_restore_all, deleted=restorable, losers=losers, access=access)
    return await call.commit_to_tree(operation, reply)


def _find_deleted(node: Node, path: TreePath, access: rules.Access) -> tuple[list[Deletion], bool]:
    """Return the entries deleted together, and whether the caller sees a folder there."""
    with node.repository.view() as view:
        visible = view.visible_at(path)
        if path == ROOT or (is_file_or_symlink(visible)):
            raise _path_exists_error(path)
        reject_private_restore(view, path)
        deleted = Trash(Whereabouts(view, access)).deleted_together(path)
        return deleted, visible is not None and access.may_list(path)


def _skipped_temporary(
    node: Node, path: TreePath, access: rules.Access, found: Sequence[Deletion]
) -> list[str]:
    """Name the temporary files that were deleted with a folder, and are not among ``found``."""
    listed = {one.path for one in found}
    with node.repository.view() as view:
        deleted = Trash(Whereabouts(view, with_temporary_names(view, access))).deleted_together(
            path
        )
    return [
        one.path
        for one in deleted
        if is_temporary(one.path) and one.path not in listed and access.may_read(one.path)
    ]


def _find_losers(node: Node, deleted: Sequence[Deletion]) -> dict[TreePath, list[Version]]:
    """Return the versions that return in conflict with the deleted ones, by path."""
    with node.repository.view() as view:
        return {one.path: sides for one in deleted if (sides := other_private_sides(view, one))}


def _path_exists_error(path: TreePath) -> ConflictError:
    return ConflictError(f"{path} exists; rename or delete it first")


def _restore_all(
    draft: Draft,
    deleted: Sequence[Deletion],
    losers: Mapping[TreePath, Sequence[Version]],
    access: rules.Access,
) -> tuple[list[str], list[str], list[str]]:
    """Restore deleted paths.

    Returns the restored paths, the paths that are blocked, and the private folders that were
    skipped.
    """
    skipped, private = paths_to_skip(
        draft.view, {at: version.is_folder for at, version, *_ in deleted}
    )
    done: list[str] = []
    taken: list[str] = []
    for one in deleted:
        if one[0] in skipped:
            continue
        is_restored = _restore_entry(draft, one, losers.get(one.path, ()), access)
        if is_restored or access.may_know_exists(one[0]):
            (done if is_restored else taken).append(one[0])
    if taken and not done:
        raise _path_exists_error(TreePath(taken[0]))
    return done, taken, [*private]


def _restore_entry(
    draft: Draft, deletion: Deletion, losers: Sequence[Version], access: rules.Access
) -> bool:
    if draft.live(deletion.path) is not None or not is_current(draft, deletion):
        return False  # another client changed it meanwhile
    with suppress(ConflictError):  # a file has replaced its parent folder, or the reverse
        winner = restore_deletion(draft, deletion, access)
        for loser in losers:  # each keeps its earlier stamp, and so stays a loser
            state = state_of(loser, base=recreated_side_base(loser), created=winner.created)
            draft.write(deletion.path, state, winner.vector, again=loser)
        return True
    return False
