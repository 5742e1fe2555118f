"""``POST /sync/locate``, ``/sync/move`` and ``/sync/copies``: act on items by their identity.

A synced folder uses them to rename a directory as a whole, on its disk or on the server. A caller
learns only of moves between paths that it may see, and where a folder that is shared with it went.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from aeorsync.api.cluster.members import require_may_sync
from aeorsync.api.files.changes import prepare_move
from aeorsync.api.request import permissions
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Access,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
)
from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import Op, not_found_error
from aeorsync.core.paths import TreePath, is_inside, to_key
from aeorsync.errors import ConflictError, ItemMovedError, NotFoundError, TooLargeError
from aeorsync.runtime import blocking
from aeorsync.storage.changes.expectations import is_newer_than_tree
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.records.bindings import shared_paths
from aeorsync.storage.tree import items
from aeorsync.storage.tree.items import Fate, Reference
from aeorsync.storage.tree.views import View
from aeorsync.wire import limits
from aeorsync.wire.items import (
    MAX_LOCATED,
    CopiesReply,
    CopiesRequest,
    ItemLocation,
    LocateReply,
    LocateRequest,
    MoveItemReply,
    MoveItemRequest,
)

routes = Routes()


@routes.add(
    "POST", "/sync/locate", access=Access.SYNC, request=LocateRequest, revisions=Revisions.CURRENT
)
async def locate_items(call: Call) -> Json[LocateReply]:
    """Find where files and folders are now."""
    permissions.require_login(call)
    await require_may_sync(call)
    request = await call.body(LocateRequest, limits.MAX_BLOBS_JSON)
    if len(request.items) > MAX_LOCATED:
        raise TooLargeError(f"a request may list at most {MAX_LOCATED} items")
    return json_response(await blocking.run(_locate_all, call.node, call.caller, request.items))


@routes.add(
    "POST",
    "/sync/move",
    access=Access.USER,
    request=MoveItemRequest,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
    revisions=Revisions.CURRENT,
)
async def move_item(call: Call) -> Json[MoveItemReply]:
    """Move a file or folder, unless another one has taken its path."""
    permissions.require_login(call)
    request = await call.body(MoveItemRequest, limits.MAX_RENAME_JSON)
    path, to = paths.parse(request.path), paths.parse(request.to)
    permissions.require(call, path, Op.READ)
    permissions.require(call, path, Op.DELETE)
    move = await prepare_move(call, path, to)

    def operation(draft: Draft) -> None:
        present = items.live_identities(draft.entry(to_key(path)))
        if not present:
            raise not_found_error(path)
        if request.created not in present:
            raise ItemMovedError(f"{path} was moved or replaced; nothing was changed")
        move(draft)

    return await call.commit(
        lambda by: call.node.repository.commit(operation, by),
        lambda _: json_response(MoveItemReply(to)),
    )


@routes.add(
    "POST",
    "/sync/copies",
    access=Access.USER,
    request=CopiesRequest,
    parameters=(IDEMPOTENCY_KEY,),
    revisions=Revisions.CURRENT,
)
async def announce_copies(call: Call) -> Json[CopiesReply]:
    """Extend the denials of files and folders to the paths at which they will be uploaded."""
    permissions.require_login(call)
    request = await call.body(CopiesRequest, limits.MAX_BLOBS_JSON)
    if len(request.items) > MAX_LOCATED:
        raise TooLargeError(f"a request may list at most {MAX_LOCATED} items")
    originals = await blocking.run(_permitted_copies, call.caller.access, request)

    def operation(draft: Draft) -> None:
        strays = {
            to: [reference.path for reference in (item, *items.destinations(draft, item))]
            for to, item in originals.items()
        }
        call.node.accounts.bindings.deny_strays(draft, strays)

    return await call.commit(
        lambda by: call.node.repository.commit(operation, by),
        lambda _: json_response(CopiesReply(len(originals))),
    )


def _permitted_copies(access: rules.Access, request: CopiesRequest) -> dict[TreePath, Reference]:
    originals = {
        paths.parse(copy.to): Reference(paths.parse(copy.path), copy.created)
        for copy in request.items
    }
    return {
        to: item
        for to, item in originals.items()
        if to != paths.ROOT and _may_see(access, item.path) and access.may(to, Op.CREATE)
    }


def _locate_all(node: Node, caller: Caller, wanted: Mapping[str, int]) -> LocateReply:
    located, shared = dict[str, ItemLocation](), None
    with node.repository.view() as view:
        for text, created in wanted.items():
            reference = Reference(paths.parse(text), created)
            location = _locate(view, caller.access, reference)
            is_here = location.path == reference.path or location.state == "unseen"
            may_write = caller.access.may_inside(reference.path, Op.CREATE)
            if not is_here and may_write and view.live_entry(reference.path) is not None:
                shared = _shared_with_others(node, caller) if shared is None else shared
                visible = (path for path in shared if _may_see(caller.access, path))
                is_shared = any(is_inside(path, reference.path) for path in visible)
                location = replace(location, is_successor_shared=is_shared)
            located[text] = location
    return LocateReply(located)


def _locate(view: View, access: rules.Access, reference: Reference) -> ItemLocation:
    location = items.locate(view, reference)
    path, created = location.reference
    knows_source = _may_see(access, reference.path)
    is_share = any(path == share for part in access.alternatives for share, _ in part.shares)
    if location.fate is Fate.LIVE and _may_see(access, path) and (knows_source or is_share):
        return ItemLocation("live", path, created)
    is_unseen = knows_source and is_newer_than_tree(view, reference, location)
    return ItemLocation("unseen" if is_unseen else "gone")


def _may_see(access: rules.Access, path: TreePath) -> bool:
    return access.may(path, Op.READ) or (
        access.may_list(path) and access.may_inside(path, Op.READ)
    )


def _shared_with_others(node: Node, caller: Caller) -> set[TreePath]:
    now_ms, accounts = node.wall.now_ms(), node.accounts
    keys = (key for key in accounts.all() if key.is_usable(now_ms))
    own = {caller.key_id, caller.user if caller.login else None}
    others = [key for key in keys if (key.device or key.key_id) not in own]
    users = [accounts.bindings.current(user) for user in accounts.users.all()]
    return set().union(*map(shared_paths, others), *map(shared_paths, users))
