"""Recognizes a folder that was renamed on a desktop, and whose name was reused before a sync.

The desktop client then moves no folder. It moves the contents, in one of two ways within one run:

    archive   it creates the new name, and moves the contents of the old folder there
    swap      it exchanges the contents of two folders

A folder counts as renamed once at least half of its files have moved. Files that were created
during the run are ignored. A person may have made the same moves by hand, so the folder's shares
are suspended instead of moved.
"""

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from starlette.responses import Response

from aeorsync.core.auth.access import Op
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import TreePath, ancestors, are_nested, from_key, is_inside, to_key
from aeorsync.node.adapters.nextcloud.calls import is_sync_client
from aeorsync.node.adapters.nextcloud.desktop_records import DesktopRecord
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.property_changes import requested_path
from aeorsync.node.api.dav import moving
from aeorsync.node.api.dav.resources import parse_address, to_tree_path
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.changes import file_identity
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree.items import Reference, identity_at
from aeorsync.node.storage.tree.move_records import moved_from
from aeorsync.node.storage.tree.private_folders import is_private_part
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking

_MAX_COUNTED: Final = 100
"""Maximum files of one folder that are compared with those of the other."""
_MAX_SCANNED: Final = 1000
"""Maximum entries read to find a swap. Every move into or out of a share has this cost."""


async def move(call: Call) -> Response:
    """Move an entry, and suspend the shares of a folder that this has replaced."""
    response = await moving.move(call)
    if is_sync_client(call):
        renames = await blocking.run(lambda: list(_find_renamed_folders(call)))
        for old, new in renames:
            operation = partial(_mark_as_replaced, call, old, new)
            await blocking.await_result(call.node.tree.commit(operation))
    return response


def _find_renamed_folders(call: Call) -> Iterator[tuple[TreePath, TreePath]]:
    """Yield each shared or denied folder that this run has renamed, with its new path."""
    access = call.caller.access
    started_ms = DesktopRecord(call).state.started_ms

    def is_shared_or_denied(folder: TreePath) -> bool:
        return call.node.accounts.bindings.depends_on(to_key(folder))

    with call.node.tree.view() as view:
        source = requested_path(call, view)
        target = to_tree_path(view, parse_address(call.request.headers["destination"]), access)
        # Compare the folder that the entry has left with the one it has entered, level by level.
        for left, entered in zip(ancestors(source), ancestors(target), strict=False):
            if are_nested(left, entered):
                return
            if not (access.may_read(left) and access.may_read(entered)):
                return
            may_rename = access.may(left, Op.CREATE) and not Layout(call.caller).is_fixed(left)
            is_candidate = may_rename and is_shared_or_denied(left)
            if is_candidate and _is_archived(view, left, entered, started_ms):
                yield left, entered
                continue
            # The move that completes a swap can go in either direction.
            for old, new in ((left, entered), (entered, left)):
                if is_shared_or_denied(old) and _is_swapped(view, old, new, started_ms):
                    yield old, new


def _is_created_in_run(view: View, folder: TreePath, started_ms: int) -> bool:
    """Whether a folder got its identity, which is its creation time, during this run."""
    created_ms = identity_at(view, folder) or 0
    return created_ms >= started_ms


def _is_archived(view: View, old: TreePath, new: TreePath, started_ms: int) -> bool:
    """Whether a folder has lost half of its files to one that this run created."""
    if _is_created_in_run(view, old, started_ms) or not _is_created_in_run(view, new, started_ms):
        return False
    moved_count = _count_older_files(view, new, started_ms, limit=_MAX_COUNTED)
    remaining_count = _count_older_files(view, old, started_ms, limit=moved_count + 1)
    return remaining_count <= moved_count


def _is_swapped(view: View, old: TreePath, new: TreePath, started_ms: int) -> bool:
    """Whether each of two folders has lost half of its files to the other in this run."""
    if _is_created_in_run(view, old, started_ms):  # it has been replaced already
        return False
    moved_to_old, remaining_in_old = _count_arrivals(view, old, new, started_ms)
    if not moved_to_old:
        return False
    moved_to_new, remaining_in_new = _count_arrivals(view, new, old, started_ms)
    if not moved_to_new:
        return False
    return moved_to_new >= remaining_in_old and moved_to_old >= remaining_in_new


def _count_arrivals(
    view: View, folder: TreePath, source: TreePath, started_ms: int
) -> tuple[int, int]:
    """Count the files that this run has moved into a folder from ``source``, and the others."""
    files = list(islice(_older_files(view, folder, started_ms, _MAX_SCANNED), _MAX_COUNTED))
    moved_count = 0
    for file in files:
        arrival = moved_from(view, file.path, file.created)
        if arrival and arrival.when_ms >= started_ms and is_inside(arrival.source, source):
            moved_count += 1
    return moved_count, len(files) - moved_count


def _older_files(
    view: View, folder: TreePath, before_ms: int, max_entries: int | None = None
) -> Iterator[Reference]:
    """Yield the files from before a time, except private ones, which the app does not see."""
    for key, data in islice(view.walk(folder), max_entries):
        path, version = from_key(key), decode_winner(data)
        is_older_file = version.is_file and version.created < before_ms
        if is_older_file and not is_private_part(view, path, version):
            yield Reference(path, version.created)


def _count_older_files(view: View, folder: TreePath, before_ms: int, limit: int) -> int:
    return len(list(islice(_older_files(view, folder, before_ms), limit)))


def _mark_as_replaced(call: Call, old: TreePath, new: TreePath, draft: Draft) -> None:
    """Extend the old folder's denials to the new one, and suspend the old folder's shares.

    A share is suspended when its path has an item with another identity.
    """
    call.node.accounts.bindings.deny_strays(draft, {new: [old]})
    file_identity.set_identity(draft, old, file_identity.new_identity(draft, old))
