"""`/system/purges`: permanently removes a path and its history, and reports progress."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.access import Op
from aeorsync.core.auth.management import Manager
from aeorsync.core.equivalent_paths import to_nfc_path
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.tree import merkle
from aeorsync.core.versions import Entry
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    PreconditionError,
)
from aeorsync.node.api.accounts.key_visibility import manager_of
from aeorsync.node.api.accounts.people import require_person
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.node.cluster.peers.scope import PeerScope, filters_split_folder
from aeorsync.node.storage.maintenance.awaited_history import AwaitedHistory
from aeorsync.node.storage.records.purges import (
    Purge,
    changed_since_preview_error,
    purge_and_record,
    read_purges,
    vector_digest,
)
from aeorsync.node.storage.snapshots.earlier_paths import earlier_paths
from aeorsync.node.storage.snapshots.purge import (
    MAX_COPIES,
    PurgePreview,
    affects_others_error,
    preview_purge,
    require_own_versions,
)
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.purges import (
    BYTES_DEFERRED,
    PurgedReply,
    PurgesReply,
    PurgeState,
    PurgingNode,
    UnpurgedPath,
)

routes = Routes()


class PurgeRequest(RequestBody):
    """A request to purge a path.

    Attributes:
        path: A file, a symlink, or a folder with all its contents.
        dry_run: Only report what would be purged.
        seen: The ``seen`` value from a dry run. If more would be purged now, nothing is removed.
        old_versions: Remove only old versions and deleted files, and keep the current entries.
    """

    path: str
    dry_run: bool = False
    seen: str | None = None
    old_versions: bool = False


@routes.add(
    "POST",
    "/system/purges",
    access=Audience.USER,
    request=PurgeRequest,
    errors=(ConflictError, NotFoundError, PreconditionError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def purge(call: Call) -> Json[PurgedReply]:
    """Permanently remove a file or folder with its history, from all snapshots and nodes.

    The hashes are removed too, and a purge cannot be undone. The response is sent once this node
    has removed the visible entries. Each node then removes the remaining data. A person may
    purge inside their own folders.
    """
    require_person(call, "purge their files")
    request = await call.body(PurgeRequest)
    path = paths.parse(request.path)
    if path == paths.ROOT:
        raise BadRequestError("path must name a file or folder; the root cannot be purged")
    repository = call.node.repository
    found = await call.run_queued(lambda: _preview(call.node, call.caller, path, request))
    await _require_whole_folder(call.node, path)
    earlier = await blocking.run(_unpurged_earlier_paths, call, path)
    if request.dry_run:
        return json_response(_build_purge_reply(path, found, earlier, None))
    if request.seen not in {None, vector_digest(found.seen)}:
        raise changed_since_preview_error(path)
    name = randomness.token_hex(8)
    operation = partial(
        purge_and_record,
        repository,
        purge_id=name,
        path=path,
        seen=found.seen,
        is_exact=request.seen is not None or not call.caller.is_root,
        in_snapshots=found.in_snapshots,
    )
    return await call.commit(
        lambda by: repository.commit(operation, by, alone=True),
        lambda _: json_response(_build_purge_reply(path, found, earlier, name)),
    )


@routes.add("GET", "/system/purges", access=Audience.USER, parameters=PAGING_PARAMETERS)
async def list_purges(call: Call) -> Json[PurgesReply]:
    """List purges and the nodes that have not completed them. An owner sees only their own."""
    require_person(call, "list purges")
    node = call.node
    members = await node.member.roster.current_ids()
    filtered = (await node.member.guarantees.voters()).filtered
    reply = await blocking.run(_purge_states, call, members | {node.member.node_id}, filtered)
    return list_response(call, reply, lambda one: one.id)


async def _require_whole_folder(node: Node, path: TreePath) -> None:
    """Reject the purge of a folder of which this node may receive only a part.

    A peer knows the filters of its own connection, and spares the hidden files. A node behind that
    peer would erase their history.
    """
    connections = node.member.connections.records()
    if not any(filters_split_folder(path, one) for one in connections):
        return
    connected = {node.member.node_id, *(one.node_id for one in connections)}
    has_distant_members = bool(await node.member.roster.current_ids() - connected)
    if has_distant_members and not await blocking.run(_is_file_or_symlink, node, path):
        raise ConflictError(
            f"a peer filter may hide a part of {path} from this node, and other nodes would erase "
            "that part too; nothing was changed. Purge the folder on a node that has all of it, "
            "or purge single files"
        )


def _is_file_or_symlink(node: Node, path: TreePath) -> bool:
    """Whether a path is, or was when it was deleted, a file or a symlink. Blocking."""
    with node.repository.view() as view:
        entry = view.entry_at(path)
        return entry is not None and not any(one.is_folder for one in entry.versions)


def _preview(node: Node, caller: Caller, path: TreePath, request: PurgeRequest) -> PurgePreview:
    """Return what a purge removes, or reject a caller who may not remove all of it. Blocking."""
    preview = partial(preview_purge, node.repository, path, old_versions=request.old_versions)
    if caller.is_root:
        return preview()
    manager = manager_of(node, caller)
    if not (manager.owns(path) and (request.old_versions or caller.access.may(path, Op.DELETE))):
        raise DeniedError(
            f"{path} is not inside a folder that you own; nothing was changed. Name "
            "something inside your folder, or ask an administrator"
        )
    # The preview comes first, because the commit refuses any version that it has not seen.
    scope = preview(access=caller.access)
    require_own_versions(node.repository, path, caller.access)
    for affected in (path, *scope.later_paths):
        if not manager.owns(affected) or _has_inner_owner(node, manager, affected):
            raise affects_others_error(path)
    return scope


def _has_inner_owner(node: Node, manager: Manager, path: TreePath) -> bool:
    """Whether a path overlaps a folder that someone else owns inside those of the caller."""
    path = to_nfc_path(path)
    for share in manager.records:
        if share.is_owner and share.is_usable(node.wall.now_ms()):
            folder = to_nfc_path(devices.folder_of(share))
            overlaps = paths.are_nested(folder, path)
            is_inner = any(paths.is_inside(folder, to_nfc_path(own)) for own in manager.owned)
            if overlaps and is_inner and share.folder not in manager.owned:
                return True
    return False


def _unpurged_earlier_paths(call: Call, path: TreePath) -> list[UnpurgedPath]:
    with call.node.repository.view() as view:
        return [
            UnpurgedPath(old, is_in_use=view.visible_at(old) is not None or view.is_folder(old))
            for old in earlier_paths(view, path)
            if call.caller.access.may_read(old)
        ][:MAX_COPIES]


def _visible_purges(call: Call, purges: list[Purge]) -> Iterator[Purge]:
    """Yield the purges that the caller may see. The nodes' own reports can name snapshots."""
    if call.caller.is_root:
        yield from purges
        return
    manager = manager_of(call.node, call.caller)
    own_ids = set(map(str, manager.own_ids))
    for record in purges:
        author = call.node.files.authors.author_of_version(record.written)
        if author and author.key_id in own_ids and manager.owns(record.path):
            work = {
                node_id: left if left in {"", BYTES_DEFERRED} else "not finished"
                for node_id, left in record.remaining_work.items()
            }
            yield replace(record, remaining_work=work)


def _build_purge_reply(
    path: TreePath, found: PurgePreview, earlier: list[UnpurgedPath], name: str | None
) -> PurgedReply:
    return PurgedReply(
        id=name,
        path=path,
        files=found.files,
        contents=found.contents,
        snapshots=found.snapshots,
        copies=found.copies,
        seen=vector_digest(found.seen),
        earlier_paths=earlier,
        conflicts=found.conflicts,
        later_paths=found.later_paths[:MAX_COPIES],
        current_copies=found.current_copies,
    )


def _purge_states(
    call: Call, members: Collection[int], filtered: Mapping[int, Sequence[PeerScope]]
) -> PurgesReply:
    node = call.node
    connected_ids = {peer.node_id for peer in node.member.peers() if peer.state == "active"}
    connected_ids.add(node.member.node_id)
    items = []
    with node.repository.view() as view:
        for one in _visible_purges(call, read_purges(node.repository, view)):
            key, read = to_key(one.path), view.cache.read
            affected = [
                at
                for at in sorted(members)
                if all(scope.access.may_list(one.path) for scope in filtered.get(at, ()))
            ]
            first, last = (merkle.rank(view.head.root, read, end) for end in (key, key + b"\x01"))
            items.append(
                PurgeState(
                    id=one.id,
                    path=one.path,
                    purged_at=one.written.updated,
                    author=node.files.authors.author_of_version(one.written),
                    entries=last - first,
                    nodes=[
                        _node_purge_state(node, one, at, at in connected_ids) for at in affected
                    ],
                    old_versions=one.current is not None,
                    unacknowledged=_list_awaited_members(node, one),
                )
            )
    return PurgesReply(items)


def _list_awaited_members(node: Node, purge: Purge) -> list[str]:
    """Return the names of the members for which a node still keeps purged content."""
    if BYTES_DEFERRED not in purge.remaining_work.values():
        return []
    unaware = AwaitedHistory(node.repository).list_unaware_members(Entry((purge.written,)))
    names = node.member.node_names()
    return [names.get(one) or str(one) for one in unaware]


def _node_purge_state(node: Node, one: Purge, node_id: int, is_connected: bool) -> PurgingNode:  # noqa: FBT001
    left = one.remaining_work.get(node_id)
    return PurgingNode(
        node_id=node_id,
        name=node.member.node_names().get(node_id),
        done=left == "",
        left=left,
        is_linked=is_connected,
        is_older=False,  # 0.6.0 reads it
    )
