"""Recognizes a folder that was renamed on a desktop, and whose name was reused before a sync.

The desktop client then moves no folder. In one run, it creates the new name and moves the contents
there. A person may have done the same by hand, so the shares are suspended instead of moved.
"""

from collections.abc import Iterator
from functools import partial
from itertools import islice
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
from aeorsync.core.paths import TreePath, ancestors, are_nested, to_key
from aeorsync.runtime import blocking
from aeorsync.storage.changes import file_identity
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.tree.items import identity_at
from aeorsync.storage.tree.views import View

_MAX_COUNTED: Final = 100


async def move(call: Call) -> Response:
    """Move an entry, and suspend the shares of a folder that this has replaced."""
    response = await moving.move(call)
    if is_sync_client(call):
        for old, new in await blocking.run(list, _renamed_folders(call)):
            await blocking.await_result(call.node.tree.commit(partial(_replace, call, old, new)))
    return response


def _renamed_folders(call: Call) -> Iterator[tuple[TreePath, TreePath]]:
    """Yield each shared or denied folder that has lost half of its files to a new one."""
    access, started_ms = call.caller.access, DesktopRecord(call).state.started_ms
    with call.node.tree.view() as view:
        source = requested_path(call, view)
        target = to_tree_path(view, parse_address(call.request.headers["destination"]), access)
        for old, new in zip(ancestors(source), ancestors(target), strict=False):
            may_rename = access.may(old, Op.CREATE) and not Layout(call.caller).is_fixed(old)
            if are_nested(old, new) or not may_rename:
                return
            is_new = (identity_at(view, old) or 0) < started_ms <= (identity_at(view, new) or 0)
            if is_new and call.node.accounts.bindings.depends_on(to_key(old)):
                moved_count = _count_older_files(view, new, started_ms, _MAX_COUNTED)
                if _count_older_files(view, old, started_ms, moved_count + 1) <= moved_count:
                    yield old, new


def _count_older_files(view: View, folder: TreePath, before_ms: int, limit: int) -> int:
    versions = (decode_winner(data) for _, data in view.walk(folder))
    older = (version for version in versions if version.is_file and version.created < before_ms)
    return len(list(islice(older, limit)))


def _replace(call: Call, old: TreePath, new: TreePath, draft: Draft) -> None:
    """Deny the new folder like the old one, and make the old path another item."""
    call.node.accounts.bindings.deny_strays(draft, {new: [old]})
    file_identity.set_identity(draft, old, file_identity.new_identity(draft, old))
