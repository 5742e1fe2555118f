"""``/sync/locate``, ``exposure``, ``move`` and ``copies``: act on items by their identity.

A synced folder uses them to rename a directory as a whole, on its disk or on the server. A caller
learns only of moves between paths that it may see, and where a folder that is shared with it went.
"""

from collections.abc import Callable, Mapping, Sized
from functools import cache, partial
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import Op, not_found_error
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.equivalent_paths import to_nfc_path
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.errors import ConflictError, ItemMovedError, NotFoundError, TooLargeError
from aeorsync.node.api.accounts.new_devices import key_template
from aeorsync.node.api.accounts.open_invitations import Invitations
from aeorsync.node.api.cluster.members import require_may_sync
from aeorsync.node.api.files.changes import prepare_move
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
)
from aeorsync.node.storage.access import readers
from aeorsync.node.storage.access.bound_records import shared_paths
from aeorsync.node.storage.access.denial_marks import Report
from aeorsync.node.storage.access.reach import find_routes, route_of
from aeorsync.node.storage.changes.expectations import is_newer_than_tree
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.records.purges import Purge, read_purges
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Fate, Location, Reference, TreeReader
from aeorsync.node.storage.tree.move_records import winning_version
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking, randomness
from aeorsync.wire import limits
from aeorsync.wire.items import (
    MAX_LOCATED,
    CopiesReply,
    CopiesRequest,
    ExposureReply,
    ExposureRequest,
    ItemLocation,
    LocateReply,
    LocateRequest,
    MoveItemReply,
    MoveItemRequest,
    VanishedReply,
    VanishedRequest,
)

type _PurgeReader = Callable[[], list[Purge]]

routes = Routes()


class _Copy(NamedTuple):
    """A parsed `wire.items.ItemCopy`."""

    to: TreePath
    original: Reference


@routes.add(
    "POST",
    "/sync/locate",
    access=Audience.SYNC,
    request=LocateRequest,
    revisions=Revisions.CURRENT,
)
async def locate_items(call: Call) -> Json[LocateReply]:
    """Find where files and folders are now."""
    permissions.require_login(call)
    await require_may_sync(call)
    request = await call.body(LocateRequest, limits.MAX_BLOBS_JSON)
    _check_count(request.items)
    invited = _invited_keys(call.node)
    reply = await blocking.run(_locate_all, call.node, call.caller, request.items, invited)
    return json_response(reply)


@routes.add(
    "POST",
    "/sync/exposure",
    access=Audience.SYNC,
    request=ExposureRequest,
    revisions=Revisions.CURRENT,
)
async def find_exposing_moves(call: Call) -> Json[ExposureReply]:
    """Find the moves after which more people can read a file or folder."""
    permissions.require_login(call)
    await require_may_sync(call)
    request = await call.body(ExposureRequest, limits.MAX_BLOBS_JSON)
    _check_count(request.moves)
    invited = _invited_keys(call.node)
    reply = await blocking.run(_find_exposing, call.node, call.caller, request.moves, invited)
    return json_response(reply)


@routes.add(
    "POST",
    "/sync/move",
    access=Audience.USER,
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
        present = items.live_identities(draft.entry_at(path))
        if not present:
            raise not_found_error(path)
        if request.created not in present:
            raise ItemMovedError(f"{path} was moved or replaced; nothing was changed")
        move(draft)

    return await call.commit_to_tree(operation, lambda _: json_response(MoveItemReply(to)))


@routes.add(
    "POST",
    "/sync/copies",
    access=Audience.USER,
    request=CopiesRequest,
    parameters=(IDEMPOTENCY_KEY,),
    revisions=Revisions.CURRENT,
)
async def announce_copies(call: Call) -> Json[CopiesReply]:
    """Extend the denials of files and folders to the paths at which they will be uploaded."""
    permissions.require_login(call)
    request = await call.body(CopiesRequest, limits.MAX_BLOBS_JSON)
    _check_count(request.items)
    copies = await blocking.run(_permitted_copies, call.caller.access, request)

    def operation(draft: Draft) -> None:
        strays: dict[TreePath, list[TreePath]] = {}
        for copy in copies:
            original_paths = strays.setdefault(copy.to, [])
            original_paths.append(copy.original.path)
            original_paths.extend(later.path for later in items.destinations(draft, copy.original))
        call.node.accounts.bindings.deny_strays(draft, strays)

    return await call.commit_to_tree(operation, lambda _: json_response(CopiesReply(len(copies))))


@routes.add(
    "POST",
    "/sync/vanished",
    access=Audience.USER,
    request=VanishedRequest,
    parameters=(IDEMPOTENCY_KEY,),
    revisions=Revisions.CURRENT,
)
async def report_vanished(call: Call) -> Json[VanishedReply]:
    """Suspend those who are denied files or folders that may be uploaded under other paths."""
    permissions.require_login(call)
    request = await call.body(VanishedRequest, limits.MAX_BLOBS_JSON)
    _check_count([*request.items, *request.folders])
    access = call.caller.access
    reported = [Reference(paths.parse(text), created) for text, created in request.items.items()]
    folder_paths = list(map(paths.parse, request.folders))
    folders = set(map(to_nfc_path, folder_paths))
    bindings = call.node.accounts.bindings

    def report_in(tree: TreeReader) -> Report:
        # A folder that is not at its path may have been renamed, with the denials inside it.
        has_moved = any(items.identity_at(tree, path) is None for path in folder_paths)
        vanished, is_behind = set[TreePath](), request.is_behind
        for item in reported:
            later = (moved.path for moved in items.destinations(tree, item))
            vanished.update(map(to_nfc_path, (item.path, *later)))
            if item.created and is_newer_than_tree(tree, item, items.locate(tree, item)):
                is_behind = True  # this node knows the item by another path, if at all

        def is_reported(path: TreePath) -> bool:
            name = to_nfc_path(path)
            is_in_folder = any(is_inside(name, folder) for folder in folders)
            return has_moved or name in vanished or is_in_folder

        def is_vanished(path: TreePath) -> bool:
            # Nobody can upload what they may not read.
            return (is_behind or is_reported(path)) and _may_see(access, path)

        return Report(is_vanished, is_precaution=lambda path: not is_reported(path))

    def concerns_anyone() -> bool:
        # The first check is cheap, and enough on a node without denials.
        if not bindings.would_mark(Report(partial(_may_see, access))):
            return False
        with call.node.repository.view() as view:
            return bindings.would_mark(report_in(view))

    if not (access.may_write_somewhere() and await blocking.run(concerns_anyone)):
        return json_response(VanishedReply())
    return await call.commit_to_tree(
        lambda draft: bindings.mark_vanished(draft, report_in(draft)),
        lambda _: json_response(VanishedReply()),
    )


def _check_count(listed: Sized) -> None:
    if len(listed) > MAX_LOCATED:
        raise TooLargeError(f"a request may list at most {MAX_LOCATED} items")


def _invited_keys(node: Node) -> list[KeyRecord]:
    """Return a record of the key that each open invitation to a folder would create."""
    return [
        replace(key_template(node, terms.user_id, ""), key_id=randomness.uuid(), rules=terms.rules)
        for terms in node.feature_state(Invitations).open_terms(node.wall.monotonic())
    ]


def _permitted_copies(access: rules.Access, request: CopiesRequest) -> list[_Copy]:
    """Return the copies for which the caller may see the original and create the target."""
    permitted = []
    for copy in request.items:
        to = paths.parse(copy.to)
        original = Reference(paths.parse(copy.path), copy.created)
        if to != paths.ROOT and _may_see(access, original.path) and access.may(to, Op.CREATE):
            permitted.append(_Copy(to, original))
    return permitted


def _find_exposing(
    node: Node, caller: Caller, moves: Mapping[str, str], invited: list[KeyRecord]
) -> ExposureReply:
    """Compare the readers of each move's source and target.

    A target at which the caller may not write is skipped. A move from a source that the caller
    does not know is not examined, and counts as exposing.
    """
    access = caller.access
    sources: dict[TreePath, TreePath] = {}
    unknown: list[str] = []
    with node.repository.view() as view:
        for target_text, source_text in moves.items():
            target = paths.parse(target_text)
            source = paths.parse(source_text)
            if not (access.may(target, Op.UPDATE) or access.may_inside(target, Op.CREATE)):
                continue
            if _knows_former_path(view, access, source, target):
                sources[target] = source
            else:
                unknown.append(target)
        routes_of_others = [
            route for route in find_routes(node.accounts) if not _holds(caller, route.record)
        ]
        invited_routes = [route_of(node.accounts, key) for key in invited]
        routes_of_others += [route for route in invited_routes if route is not None]
        exposing = readers.find_exposing_moves(view, routes_of_others, sources)
    return ExposureReply([*exposing, *unknown])


def _locate_all(
    node: Node, caller: Caller, wanted: Mapping[str, int], invited: list[KeyRecord]
) -> LocateReply:
    located = dict[str, ItemLocation]()
    access = caller.access
    with node.repository.view() as view:
        # Each of these is read at most once, and only if an item needs it.
        shared_with_others = cache(partial(_shared_with_others, node, caller, view, invited))
        purges = cache(partial(read_purges, node.repository, view))
        for text, created in wanted.items():
            old_path = paths.parse(text)
            location = _locate(view, access, Reference(old_path, created), purges)
            has_left = location.path != old_path and location.state != "unseen"
            successor_identity = items.identity_at(view, old_path) if has_left else None
            if successor_identity is not None:
                successor = Reference(old_path, successor_identity)
                location = _with_successor(access, location, successor, shared_with_others())
            located[text] = location
    return LocateReply(located)


def _with_successor(
    access: rules.Access, location: ItemLocation, successor: Reference, shared: set[TreePath]
) -> ItemLocation:
    """Add what the caller may know of the successor: the item that has taken the old path."""
    if access.may_inside(successor.path, Op.CREATE):
        is_shared = any(is_inside(path, successor.path) for path in shared)
        location = replace(location, is_successor_shared=is_shared)
    if location.state == "live" and _may_see(access, successor.path):
        is_share = location.path in shared or location.path in _shares_of(access)
        location = replace(location, successor=successor.created, is_share=is_share)
    return location


def _locate(
    view: View, access: rules.Access, reference: Reference, purges: _PurgeReader
) -> ItemLocation:
    """Return what the caller may know of where an item is now."""
    location = items.locate(view, reference)
    old_path = reference.path
    path, created = location.reference
    if location.fate is Fate.LIVE and _may_follow_move(view, access, old_path, path):
        return ItemLocation("live", path, created, moved_ms=location.arrived_ms)
    if _may_see(access, old_path) and is_newer_than_tree(view, reference, location):
        return ItemLocation("unseen")
    purged_path = _find_purged_path(view, location, purges)
    if purged_path is None:
        return ItemLocation("gone")
    if _knows_former_path(view, access, old_path) and _knows_former_path(view, access, path):
        return ItemLocation("gone", purged_path=purged_path)
    return ItemLocation("gone")


def _may_follow_move(view: View, access: rules.Access, old_path: TreePath, path: TreePath) -> bool:
    """Whether the caller may learn that the item of ``old_path`` is now at ``path``."""
    if not _may_see(access, path):
        return False
    return _knows_former_path(view, access, old_path, path) or path in _shares_of(access)


def _find_purged_path(view: View, location: Location, purges: _PurgeReader) -> TreePath | None:
    """Return the path of the latest purge that has erased an item, or the record of its move.

    A conversion to a private folder purges that folder, and recommends purging its old paths.
    """
    path, created = location.reference
    last = winning_version(view, paths.to_key(path))
    is_erased = last is not None and last.is_purge
    if not is_erased and location.fate is not Fate.UNKNOWN:
        return None
    for purge in purges():
        purges_only_old_versions = purge.current is not None
        if purges_only_old_versions or not is_inside(path, purge.path):
            continue
        # If the path was reused, only the time shows whether the item came before the purge.
        if is_erased or created <= purge.written.updated:
            return purge.path
    return None


def _knows_former_path(
    view: View, access: rules.Access, former: TreePath, path: TreePath | None = None
) -> bool:
    """Whether the caller may see a former path, or could see it before one of its shares moved.

    With a ``path``, only the shares that contain that path count.
    """
    if _may_see(access, former):
        return True
    for share in _shares_of(access):
        if path is not None and not is_inside(path, share):
            continue
        for move in readers.moves_to(view, share):
            if not is_inside(former, move.source):
                continue
            path_in_moved_share = TreePath(share + former.removeprefix(move.source))
            if _may_see(access, path_in_moved_share):
                return True
    return False


def _shares_of(access: rules.Access) -> set[TreePath]:
    """Return the paths that are shared with the caller."""
    return {share for part in access.alternatives for share, _ in part.shares}


def _may_see(access: rules.Access, path: TreePath) -> bool:
    """Whether the caller may read a path, or may list it and read something inside it."""
    return access.may_read(path) or (access.may_list(path) and access.may_inside(path, Op.READ))


def _holds(caller: Caller, key: KeyRecord) -> bool:
    """Whether a key or a grant is the caller's own, or that of the person who is logged in."""
    holder_id = key.device or key.key_id
    if holder_id == caller.key_id:
        return True
    return bool(caller.login) and holder_id == caller.user


def _shared_with_others(
    node: Node, caller: Caller, view: View, invited: list[KeyRecord]
) -> set[TreePath]:
    """Return the shared paths that the caller may see, without those of deleted items."""
    users = [node.accounts.bindings.current(user) for user in node.accounts.users.all()]
    now_ms = node.wall.now_ms()
    keys = [
        key for key in node.accounts.all() if key.is_usable(now_ms) and not _holds(caller, key)
    ]
    keys += map(node.accounts.bindings.current, invited)
    shared = set[TreePath]().union(*map(shared_paths, keys), *map(shared_paths, users))
    deleted = {path for path in shared if view.entry_at(path) and not view.live_entry(path)}
    return {path for path in shared - deleted if _may_see(caller.access, path)}
