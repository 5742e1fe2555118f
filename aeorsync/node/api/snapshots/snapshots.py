"""`/versions/snapshots` and `/versions/restore`: creates and restores snapshots.

A caller with rules may list snapshots and read the paths in them that its rules allow. Only root
may create and restore snapshots, because they contain all files, including those that users delete
later. As an exception, a caller that may write to a path may restore a discarded version of it
(`api.snapshots.restores`).
"""

from collections.abc import Callable
from functools import partial
from typing import Annotated, Final

import msgspec
from msgspec import UNSET, UnsetType
from starlette.responses import Response

from aeorsync.core.paths import ROOT, TreePath
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    PreconditionError,
)
from aeorsync.node.api.past_versions import (
    READING,
    read_current_file,
    read_replaced_contents,
    require_contents,
    retained_versions,
)
from aeorsync.node.api.request import permissions, revision
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.snapshots.restores import (
    MomentReply,
    precondition_check,
    restore_past_version,
    restore_subtree_at_time,
)
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
    text_header,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import restore, snapshots
from aeorsync.node.storage.snapshots.restore import RestoreResult
from aeorsync.node.storage.snapshots.snapshots import Snapshot
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.limits import MAX_RESTORE_PAGE
from aeorsync.wire.snapshots import (
    DeletedSnapshotReply,
    RestoredPathReply,
    RestoredTreeReply,
    SnapshotReply,
    SnapshotsReply,
)

_IF_MATCH: Final = text_header("If-Match", "Restore only if the path still has this ETag.")


routes = Routes()


class SnapshotRequest(RequestBody):
    """A request to create a snapshot.

    Attributes:
        name: Name of the snapshot.
        metadata: String keys and values, at most 16 KiB in total.
    """

    name: str
    metadata: dict[str, str] = {}  # noqa: RUF012


class NameRequest(RequestBody):
    """A request to rename a snapshot."""

    name: str


class WhichRequest(RequestBody):
    """Identifies a snapshot by either its id or its name."""

    id: str | None = None
    name: str | None = None


class SourceRequest(RequestBody):
    """The source of a restore. Exactly one of the first four fields must be set.

    Attributes:
        id: Id of a snapshot.
        snapshot: Name or id of a snapshot.
        version: Id of a version, or root hash of a snapshot.
        at: A point in time, in milliseconds since the Unix epoch. No snapshot is needed.
        dry_run: With ``at``, only report what would change.
        after: With ``dry_run``, list only paths after this one.
        limit: With ``dry_run``, the maximum number of paths to list. Defaults to 1000.
        check_content: With ``dry_run``, also detect content that no reachable node has. This node
            fetches missing content, as the restore would.
    """

    id: str | None = None
    snapshot: str | None = None
    version: str | None = None
    at: int | None = None
    dry_run: bool = False
    after: str | None = None
    limit: Annotated[int, msgspec.Meta(ge=1, le=MAX_RESTORE_PAGE)] | None = None
    check_content: bool = False


class RenamedSnapshotReply(msgspec.Struct, frozen=True):
    """The result of renaming a snapshot."""

    renamed: bool
    source: str = msgspec.field(name="from")
    to: str
    id: str


async def commit_snapshot_operation[Reply: Response, T](
    call: Call, operation: Callable[[Repository, Draft], T], reply: Callable[[T], Reply]
) -> Reply:
    """Commit an operation that may create snapshots or forks; see `Call.commit`."""
    repository = call.node.repository
    on_draft = partial(operation, repository)
    return await call.commit(lambda by: snapshots.commit(repository, on_draft, by), reply)


@routes.add(
    "POST",
    "/versions/snapshots",
    request=SnapshotRequest,
    status=201,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
)
async def create_snapshot(call: Call) -> Json[SnapshotReply]:
    """Create a named snapshot of the current tree."""
    request = await call.body(SnapshotRequest)
    name = snapshots.check_name(request.name)
    snapshots.check_metadata(request.metadata)

    def make_reply(made: tuple[Snapshot, bool]) -> Json[SnapshotReply]:
        snapshot, is_known = made
        reply = _snapshot_reply(snapshot, snapshot.root, is_available=True, is_duplicate=is_known)
        return json_response(reply, 200 if is_known else 201)

    making = partial(snapshots.make_snapshot, name=name, metadata=request.metadata)
    return await commit_snapshot_operation(call, making, make_reply)


@routes.add("GET", "/versions/snapshots", access=Audience.USER, parameters=PAGING_PARAMETERS)
async def list_snapshots(call: Call) -> Json[SnapshotsReply]:
    """List snapshots, oldest first. The list is empty for a key that cannot read the root."""
    permissions.require_login(call)
    found = []
    if call.caller.access.may_know_exists(ROOT):
        found = await blocking.run(
            _list_snapshot_replies, call.node, permissions.feed_positions_for(call)
        )
    return list_response(call, SnapshotsReply(found), lambda one: one.id)


@routes.add(
    "PATCH",
    "/versions/snapshots/{id_or_name}",
    request=NameRequest,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def rename_snapshot(call: Call) -> Json[RenamedSnapshotReply]:
    """Rename a snapshot."""
    name = snapshots.check_name((await call.body(NameRequest)).name)
    return await commit_snapshot_operation(
        call,
        partial(snapshots.rename_snapshot, text=call.request.path_params["id_or_name"], name=name),
        lambda was: json_response(
            RenamedSnapshotReply(renamed=True, source=was.name, to=name, id=was.id)
        ),
    )


@routes.add(
    "DELETE",
    "/versions/snapshots/{id_or_name}",
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def delete_snapshot(call: Call) -> Json[DeletedSnapshotReply]:
    """Delete a snapshot on all nodes."""
    return await commit_snapshot_operation(
        call,
        partial(snapshots.delete_snapshot, text=call.request.path_params["id_or_name"]),
        lambda was: json_response(DeletedSnapshotReply(deleted=True, id=was.id, name=was.name)),
    )


@routes.add(
    "POST",
    "/versions/restore",
    request=WhichRequest,
    errors=(ConflictError,),
    revisions=Revisions.CURRENT,
    parameters=(IDEMPOTENCY_KEY, READING),
)
async def restore_tree(call: Call) -> Json[RestoredTreeReply]:
    """Restore the whole tree to a snapshot."""
    request = await call.body(WhichRequest)
    snapshot = await fetch_snapshot(
        call, _single_source_field(id=request.id, name=request.name)[1]
    )
    return await commit_snapshot_operation(
        call,
        partial(restore.restore_tree, snapshot=snapshot),
        lambda restored: json_response(
            RestoredTreeReply(
                restored=True,
                id=snapshot.id,
                name=snapshot.name,
                auto_snapshot=restored.before,
                changed=restored.changed,
                private=[*restored.private] or UNSET,
            )
        ),
    )


@routes.add(
    "POST",
    "/versions/restore/{path:path}",
    access=Audience.USER,
    request=SourceRequest,
    errors=(ConflictError, PreconditionError),
    revisions=Revisions.CURRENT,
    parameters=(IDEMPOTENCY_KEY, _IF_MATCH, READING),
)
async def restore_path(call: Call) -> Json[RestoredPathReply] | Json[MomentReply]:
    """Restore a file, or a folder with its contents, to an earlier state."""
    path = call.path
    request = await call.body(SourceRequest)
    at_text = None if request.at is None else str(request.at)
    field, text = _single_source_field(
        id=request.id, snapshot=request.snapshot, version=request.version, at=at_text
    )
    if not request.dry_run and (request.limit is not None or request.check_content):
        raise BadRequestError("limit and check_content require dry_run; nothing was changed")
    if request.at is not None:
        return await restore_subtree_at_time(
            call,
            path,
            request.at,
            is_dry_run=request.dry_run,
            after=request.after or "",
            limit=request.limit,
            check_content=request.check_content,
        )
    if request.dry_run or request.after is not None:
        raise BadRequestError("dry_run requires at; nothing was changed")
    if path != ROOT and field == "version":
        reply = await restore_past_version(call, path, text)
        if reply is not None:
            return reply
    if not call.caller.is_root:
        raise DeniedError("Root access required")
    if path == ROOT:
        raise BadRequestError("specify a path, or restore everything with POST /versions/restore")
    if field != "version":
        snapshot = await blocking.run(revision.find_snapshot, call.node, text)
        return await _restore_from_tree(call, path, snapshot.trees, from_snapshot=snapshot.name)
    if revision.VERSION_ID.match(text):
        return await _restore_version(call, path, text)
    if not revision.is_root_hash(text):
        raise BadRequestError("version must be the id of a version, or a hash")
    trees = await blocking.run(revision.find_root, call.node, text)
    return await _restore_from_tree(call, path, trees, from_version=text)


def _single_source_field(**fields: str | None) -> tuple[str, str]:
    """Return the name and value of the single field that specifies the source."""
    given = [(field, text) for field, text in fields.items() if text]
    if len(given) != 1:
        words = " or ".join((", ".join([*fields][:-1]), [*fields][-1]))
        many = f"; {' and '.join(field for field, _ in given)} were sent" if given else ""
        raise BadRequestError(
            f"specify what to restore with exactly one of {words}{many}; nothing was changed"
        )
    return given[0]


async def _restore_from_tree(
    call: Call, path: TreePath, trees: tuple[bytes, bytes], **source: str
) -> Json[RestoredPathReply]:
    await require_contents(call, lambda: restore.contents_at(call.node.repository, path, trees))
    await _read_replaced(call, path, trees[0])
    size = await blocking.run(_size_in_tree, call.node, path, trees)
    restoring = partial(restore.restore_path, path=path, trees=trees)
    return await _commit_restore(call, restoring, size, **source)


async def _restore_version(call: Call, path: TreePath, version_id: str) -> Json[RestoredPathReply]:
    found = await blocking.run(snapshots.find_version, call.node.repository, path, version_id)
    if found is None or found[0].deleted:
        raise NotFoundError(f"{path} has no restorable version {version_id}")
    version, snapshot = found
    if version.is_file:
        await require_contents(call, lambda: [(path, version.content)])
    await read_current_file(call, path)
    restoring = partial(restore.restore_version, path=path, version=version)
    name = UNSET if snapshot is None else snapshot.name
    return await _commit_restore(call, restoring, version.content.size, name, version_id)


async def _commit_restore(
    call: Call,
    restoring: Callable[[Repository, Draft], RestoreResult],
    size: int,
    from_snapshot: str | UnsetType = UNSET,
    from_version: str | UnsetType = UNSET,
) -> Json[RestoredPathReply]:
    path, require = call.path, precondition_check(call)

    def operation(repository: Repository, draft: Draft) -> RestoredPathReply:
        require(draft)
        restored = restoring(repository, draft)
        return RestoredPathReply(
            restored=True,
            path=path,
            auto_snapshot=restored.before,
            size=size,
            changed=restored.changed,
            from_snapshot=from_snapshot,
            from_version=from_version,
            kept=retained_versions(draft, path, restored.replaced),
            private=[*restored.private] or UNSET,
        )

    return await commit_snapshot_operation(call, operation, json_response)


def _list_snapshot_replies(node: Node, positions: FeedPositions) -> list[SnapshotReply]:
    return [
        _snapshot_reply(
            one, positions.mask_root(one.root), is_available=node.repository.has_trees(one.trees)
        )
        for one in snapshots.snapshots(node.repository)
    ]


async def fetch_snapshot(call: Call, text: str) -> Snapshot:
    """Find a snapshot by id, name or root hash, and read all data that a restore needs."""
    snapshot = await blocking.run(revision.find_snapshot, call.node, text)
    root = snapshot.trees[0]
    await require_contents(call, lambda: restore.contents_of_tree(call.node.repository, root))
    await _read_replaced(call, ROOT, root)
    return snapshot


async def _read_replaced(call: Call, path: TreePath, root: bytes) -> None:
    find = partial(restore.replaced_contents, call.node.repository, path, root)
    await read_replaced_contents(call, find)


def _size_in_tree(node: Node, path: TreePath, trees: tuple[bytes, bytes]) -> int:
    with node.repository.view() as view:
        visible = view.for_trees(*trees).visible_at(path)
    return 0 if visible is None else visible.winner.content.size


def _snapshot_reply(
    snapshot: Snapshot, root: str, *, is_available: bool, is_duplicate: bool = False
) -> SnapshotReply:
    return SnapshotReply(
        id=snapshot.id,
        name=snapshot.name,
        root_hash=root,
        created_at=snapshot.created_at,
        metadata={**snapshot.metadata, "type": snapshot.kind},
        node_id=snapshot.node,
        available=is_available,
        duplicate=is_duplicate,
    )
