"""`/versions/snapshots` and `/versions/restore`: makes snapshots, and restores files from them.

A caller with rules may list the snapshots, and read in them the paths that its rules allow. Only
root makes and restores snapshots, because they hold all files, also those that users delete later.
One exception: a caller that may write at a path may restore a version that was given up there
(`api.snapshots.restores`).
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec import UNSET, UnsetType

from aeorsync.api.given_up import kept_now
from aeorsync.api.request import permissions, revision
from aeorsync.api.request.paging import BY_NAME, listed
from aeorsync.api.request.positions import FeedPositions
from aeorsync.api.snapshots.replies import (
    DeletedSnapshotReply,
    MomentReply,
    NameRequest,
    RenamedSnapshotReply,
    RestoredPathReply,
    RestoredTreeReply,
    SnapshotReply,
    SnapshotRequest,
    SnapshotsReply,
    SourceRequest,
    WhichRequest,
)
from aeorsync.api.snapshots.restores import bring_back, have_here, restore_at, unless_changed
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import ID, Access, Call, Json, Parameter, Revisions, Routes, answer
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Version
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    PreconditionError,
)
from aeorsync.runtime import bridge
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.snapshots import restore, snapshots
from aeorsync.storage.snapshots.restore import Restored
from aeorsync.storage.snapshots.snapshots import Snapshot
from aeorsync.wire.conflicts import Kept

_IF_MATCH: Final = Parameter(
    "If-Match", {"type": "string"}, "Only if the path still has this ETag.", "header"
)

routes = Routes()


@routes.add(
    "POST",
    "/versions/snapshots",
    request=SnapshotRequest,
    status=201,
    errors=(ConflictError,),
    parameters=(ID,),
)
async def make_snapshot(call: Call) -> Json[SnapshotReply]:
    """Keep the present tree under a name."""
    request = await call.body(SnapshotRequest)
    name = snapshots.check_name(request.name)
    snapshots.check_metadata(request.metadata)
    repository = call.node.repository

    def make_reply(made: tuple[Snapshot, bool]) -> Json[SnapshotReply]:
        snapshot, is_known = made
        reply = _reply(snapshot, snapshot.root, is_here=True, is_duplicate=is_known)
        return answer(reply, 200 if is_known else 201)

    return await call.commit(
        lambda by: snapshots.commit(
            repository,
            lambda draft: snapshots.make_snapshot(repository, draft, name, request.metadata),
            by,
        ),
        make_reply,
    )


@routes.add("GET", "/versions/snapshots", access=Access.USER, parameters=BY_NAME)
async def list_snapshots(call: Call) -> Json[SnapshotsReply]:
    """List the snapshots, oldest first; none for a key that may not read the root."""
    permissions.require_login(call)
    if not call.caller.access.may_know(ROOT):
        return listed(call, SnapshotsReply([]), lambda one: one.id)
    reply = await bridge.run(_list, call.node, permissions.positions_of(call))
    return listed(call, reply, lambda one: one.id)


@routes.add(
    "PATCH",
    "/versions/snapshots/{id_or_name}",
    request=NameRequest,
    errors=(NotFoundError, ConflictError),
    parameters=(ID,),
)
async def rename_snapshot(call: Call) -> Json[RenamedSnapshotReply]:
    """Give a snapshot another name."""
    text = _which(call)
    name = snapshots.check_name((await call.body(NameRequest)).name)
    repository = call.node.repository
    return await call.commit(
        lambda by: snapshots.commit(
            repository, lambda draft: snapshots.rename_snapshot(repository, draft, text, name), by
        ),
        lambda was: answer(
            RenamedSnapshotReply(renamed=True, source=was.name, to=name, id=was.id)
        ),
    )


@routes.add(
    "DELETE",
    "/versions/snapshots/{id_or_name}",
    errors=(NotFoundError, ConflictError),
    parameters=(ID,),
)
async def delete_snapshot(call: Call) -> Json[DeletedSnapshotReply]:
    """Forget a snapshot, on all nodes."""
    text = _which(call)
    repository = call.node.repository
    return await call.commit(
        lambda by: snapshots.commit(
            repository, lambda draft: snapshots.delete_snapshot(repository, draft, text), by
        ),
        lambda was: answer(DeletedSnapshotReply(deleted=True, id=was.id, name=was.name)),
    )


@routes.add(
    "POST",
    "/versions/restore",
    request=WhichRequest,
    errors=(ConflictError,),
    sees=Revisions.PRESENT,
    parameters=(ID,),
)
async def restore_tree(call: Call) -> Json[RestoredTreeReply]:
    """Make all files what they were in a snapshot."""
    request = await call.body(WhichRequest)
    text = _one_of(id=request.id, name=request.name)[1]
    repository = call.node.repository
    snapshot = await find_whole(call.node, text)
    return await call.commit(
        lambda by: snapshots.commit(
            repository, lambda draft: restore.restore_tree(repository, draft, snapshot), by
        ),
        lambda restored: answer(
            RestoredTreeReply(
                restored=True,
                id=snapshot.id,
                name=snapshot.name,
                auto_snapshot=_name(restored),
                changed=restored.changed,
                private=[*restored.private] or UNSET,
            )
        ),
    )


@routes.add(
    "POST",
    "/versions/restore/{path:path}",
    access=Access.USER,
    request=SourceRequest,
    errors=(ConflictError, PreconditionError),
    sees=Revisions.PRESENT,
    parameters=(ID, _IF_MATCH),
)
async def restore_path(call: Call) -> Json[RestoredPathReply] | Json[MomentReply]:
    """Make a file, or a folder with all below it, what it was."""
    path = call.path
    request = await call.body(SourceRequest)
    moment = None if request.at is None else str(request.at)
    word, text = _one_of(
        id=request.id, snapshot=request.snapshot, version=request.version, at=moment
    )
    if request.at is not None:
        after = request.after or ""
        return await restore_at(call, path, request.at, is_dry=request.dry_run, after=after)
    if request.dry_run or request.after is not None:
        raise BadRequestError("dry_run goes with at; nothing was changed")
    if path != ROOT and word == "version":
        reply = await bring_back(call, path, text)
        if reply is not None:
            return reply
    if not call.caller.is_root:
        raise DeniedError("Root access required")
    if path == ROOT:
        raise BadRequestError("name a path, or restore everything by POST /versions/restore")
    if word != "version":
        snapshot = await bridge.run(revision.find_snapshot, call.node, text)
        return await _restore_from(call, path, snapshot.trees, snapshot=snapshot.name)
    if revision.VERSION_ID.match(text):
        return await _restore_version(call, path, text)
    if not revision.is_root(text):
        raise BadRequestError("version must be the id of a version, or a hash")
    trees = await bridge.run(revision.find_root, call.node, text)
    return await _restore_from(call, path, trees, version=text)


def _one_of(**fields: str | None) -> tuple[str, str]:
    """Return the name and the value of the one field that says what to restore."""
    given = [(word, text) for word, text in fields.items() if text]
    if len(given) != 1:
        words = " or ".join((", ".join([*fields][:-1]), [*fields][-1]))
        many = f"; {' and '.join(word for word, _ in given)} were sent" if given else ""
        raise BadRequestError(
            f"say what to bring back by {words}, by one of them{many}; nothing was changed"
        )
    return given[0]


async def _restore_from(
    call: Call,
    path: TreePath,
    trees: tuple[bytes, bytes],
    snapshot: str | UnsetType = UNSET,
    version: str | UnsetType = UNSET,
) -> Json[RestoredPathReply]:
    repository = call.node.repository
    await have_here(call.node, lambda: restore.contents_at(repository, path, trees))
    make_reply = partial(
        RestoredPathReply,
        size=await bridge.run(_size, call.node, path, trees),
        from_snapshot=snapshot,
        from_version=version,
    )
    return await _restore(
        call, path, lambda draft: restore.restore_path(repository, draft, path, trees), make_reply
    )


async def _restore_version(call: Call, path: TreePath, version_id: str) -> Json[RestoredPathReply]:
    repository = call.node.repository
    version, snapshot = await bridge.run(_find_version, call.node, path, version_id)
    await have_here(call.node, lambda: [version.content])
    make_reply = partial(
        RestoredPathReply,
        size=version.content.size,
        from_snapshot=UNSET if snapshot is None else snapshot.name,
        from_version=version_id,
    )
    return await _restore(
        call,
        path,
        lambda draft: restore.restore_version(repository, draft, path, version),
        make_reply,
    )


async def _restore(
    call: Call,
    path: TreePath,
    restore: Callable[[Draft], Restored],
    make_reply: Callable[..., RestoredPathReply],
) -> Json[RestoredPathReply]:
    """Restore a path in the writer thread, and answer.

    ``make_reply`` makes the answer from the fields that only the restore decides.
    """
    require = unless_changed(call)

    def operation(draft: Draft) -> tuple[Restored, list[Kept]]:
        require(draft)
        restored = restore(draft)
        return restored, kept_now(draft, path, restored.replaced)

    def reply(done: tuple[Restored, list[Kept]]) -> Json[RestoredPathReply]:
        restored, kept = done
        name, changed = _name(restored), restored.changed
        return answer(
            make_reply(
                restored=True,
                path=path,
                auto_snapshot=name,
                changed=changed,
                kept=kept,
                private=[*restored.private] or UNSET,
            )
        )

    return await call.commit(
        lambda by: snapshots.commit(call.node.repository, operation, by), reply
    )


def _which(call: Call) -> str:
    text: str = call.request.scope["path_params"]["id_or_name"]
    return text


def _name(restored: Restored) -> str | None:
    return None if restored.before is None else restored.before.name


def _list(node: Node, positions: FeedPositions) -> SnapshotsReply:
    return SnapshotsReply(
        [
            _reply(one, positions.root(one.root), is_here=node.repository.has_trees(one.trees))
            for one in snapshots.snapshots(node.repository)
        ]
    )


async def find_whole(node: Node, text: str) -> Snapshot:
    """Return a snapshot by its id, name or root, once every byte that a restore needs is here."""
    snapshot = await bridge.run(revision.find_snapshot, node, text)
    root = snapshot.trees[0]
    await have_here(node, lambda: restore.contents_of_tree(node.repository, root))
    return snapshot


def _size(node: Node, path: TreePath, trees: tuple[bytes, bytes]) -> int:
    with node.repository.view() as view:
        sight = view.at(*trees).sight(path)
    return 0 if sight is None else sight.winner.content.size


def _find_version(node: Node, path: TreePath, version_id: str) -> tuple[Version, Snapshot | None]:
    found = snapshots.find_version(node.repository, path, version_id)
    if found is None or found[0].deleted:
        raise NotFoundError(f"{path} has no version {version_id} that could be brought back")
    return found


def _reply(
    snapshot: Snapshot, root: str, *, is_here: bool, is_duplicate: bool = False
) -> SnapshotReply:
    return SnapshotReply(
        id=snapshot.id,
        name=snapshot.name,
        root_hash=root,
        created_at=snapshot.created_at,
        metadata={**snapshot.metadata, "type": snapshot.kind},
        node_id=snapshot.node,
        available=is_here,
        duplicate=is_duplicate,
    )
