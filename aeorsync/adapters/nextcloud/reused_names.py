"""Recognizes a folder that was renamed on a desktop, and whose name was reused before a sync.

The desktop client then moves no folder. In one run, it creates the new name and moves the contents
there, or exchanges the contents of two swapped folders. A person may have done the same by hand,
so the shares are suspended instead of moved.
"""

from collections.abc import Iterator
from functools import partial
from itertools import islice, permutations
from typing import Final

from starlette.responses import Response

from aeorsync.adapters.nextcloud.calls import is_sync_client
from aeorsync.adapters.nextcloud.desktop_records import DesktopRecord
from aeorsync.adapters.nextcloud.layout import Layout
from aeorsync.adapters.nextcloud.property_changes import requested_path
from aeorsync.api.dav import moving
from aeorsync.api.dav.resources import parse_address, to_tree_path
from aeorsync.api.web.endpoint import Call
from aeorsync.core.auth.access import Op
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import TreePath, ancestors, are_nested, from_key, is_inside, to_key
from aeorsync.runtime import blocking
from aeorsync.storage.changes import file_identity
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.tree.items import Reference, identity_at
from aeorsync.storage.tree.move_records import moved_from
from aeorsync.storage.tree.private_folders import is_private_part
from aeorsync.storage.tree.views import View

_MAX_COUNTED: Final = 100
_MAX_SCANNED: Final = 1000
"""Maximum entries read to find a swap. Every move into or out of a share has this cost."""


async def move(call: Call) -> Response:
    """Move an entry, and suspend the shares of a folder that this has replaced."""
    response = await moving.move(call)
    if is_sync_client(call):
        for old, new in await blocking.run(list, _renamed_folders(call)):
            await blocking.await_result(call.node.tree.commit(partial(_replace, call, old, new)))
    return response


def _renamed_folders(call: Call) -> Iterator[tuple[TreePath, TreePath]]:
    """Yield each shared or denied folder that this run has renamed, with its new path."""
    access, started_ms = call.caller.access, DesktopRecord(call).state.started_ms
    is_bound = call.node.accounts.bindings.depends_on
    with call.node.tree.view() as view:
        source = requested_path(call, view)
        target = to_tree_path(view, parse_address(call.request.headers["destination"]), access)
        for left, entered in zip(ancestors(source), ancestors(target), strict=False):
            if are_nested(left, entered) or not all(map(access.may_read, (left, entered))):
                return
            may_rename = access.may(left, Op.CREATE) and not Layout(call.caller).is_fixed(left)
            is_candidate = may_rename and is_bound(to_key(left))
            if is_candidate and _is_archived(view, left, entered, started_ms):
                yield left, entered
                continue
            for old, new in permutations((left, entered)):  # either can lose the last file
                if is_bound(to_key(old)) and _is_swapped(view, old, new, started_ms):
                    yield old, new


def _is_archived(view: View, old: TreePath, new: TreePath, started_ms: int) -> bool:
    """Whether a folder has lost half of its files to one that this run created."""
    if not (identity_at(view, old) or 0) < started_ms <= (identity_at(view, new) or 0):
        return False
    moved_count = _count_older_files(view, new, started_ms, _MAX_COUNTED)
    return _count_older_files(view, old, started_ms, moved_count + 1) <= moved_count


def _is_swapped(view: View, old: TreePath, new: TreePath, started_ms: int) -> bool:
    """Whether each of two folders has lost half of its files to the other in this run."""
    if (identity_at(view, old) or 0) >= started_ms:  # it has been replaced already
        return False
    moved_in, kept_in_old = _count_arrivals(view, old, new, started_ms)
    if not moved_in:
        return False
    moved_out, kept_in_new = _count_arrivals(view, new, old, started_ms)
    return moved_out >= max(kept_in_old, 1) and moved_in >= kept_in_new


def _count_arrivals(
    view: View, folder: TreePath, source: TreePath, started_ms: int
) -> tuple[int, int]:
    """Count the files that this run has moved into a folder from ``source``, and the others."""
    files = list(islice(_older_files(view, folder, started_ms, _MAX_SCANNED), _MAX_COUNTED))
    arrivals = filter(None, (moved_from(view, *file) for file in files))
    moved_count = sum(
        arrival.when_ms >= started_ms and is_inside(arrival.source, source) for arrival in arrivals
    )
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


def _replace(call: Call, old: TreePath, new: TreePath, draft: Draft) -> None:
    """Deny the new folder like the old one, and make the old path another item."""
    call.node.accounts.bindings.deny_strays(draft, {new: [old]})
    file_identity.set_identity(draft, old, file_identity.new_identity(draft, old))
