"""`GET /auth/access`: lists who has access to a folder."""

from collections.abc import Collection
from uuid import UUID

from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.api_keys import KeyRecord, without_items
from aeorsync.core.auth.management import Manager
from aeorsync.core.auth.people import holder_name, role_of
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath
from aeorsync.errors import NotFoundError
from aeorsync.node.api.accounts.key_visibility import (
    manager_of,
    usernames,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
    text_parameter,
)
from aeorsync.node.storage.access.reach import Route, who_reaches
from aeorsync.runtime import blocking
from aeorsync.wire.shares import FolderAccess, FolderAccessItem

routes = Routes()


@routes.add(
    "GET",
    "/auth/access",
    access=Audience.USER,
    errors=(NotFoundError,),
    parameters=(text_parameter("path", "The folder. Defaults to the root."),),
)
async def list_folder_access(call: Call) -> Json[FolderAccess]:
    """List the people, keys, devices and links that can read or write in a folder."""
    folder = paths.parse(call.query.text("path") or paths.ROOT)
    manager = await blocking.run(manager_of, call.node, call.caller)
    if not manager.owns(folder):  # an owner may ask about a file, too
        permissions.require_folder_access(call, folder)
    listed = await call.run_queued(lambda: describe_access(call.node, manager, folder))
    reply = FolderAccess(
        items=[item for item in listed if item.through != "link"],
        links=[item for item in listed if item.through == "link"],
        is_complete=manager.owns(folder),
    )
    return json_response(reply, headers=NO_STORE)


def describe_access(
    node: Node,
    manager: Manager,
    path: TreePath,
    user_id: UUID | None = None,
    without: Collection[UUID] = (),
) -> list[FolderAccessItem]:
    """Return what a caller may see of `who_reaches`, without some credentials. Blocking."""
    names = usernames(node.accounts)
    device_keys = {key.device: key for key in manager.records if key.is_device}
    listed = []
    shown_for_everyone = set()
    for route, may_read, may_write in who_reaches(node.accounts, path, user_id):
        record = route.record
        holder = device_keys.get(record.device, record)
        folder = _given_folder(record, path)
        if record.key_id in without or not manager.knows(folder or path):
            continue
        is_current = _is_callers(manager, route)
        if not (manager.owns(path) or is_current or manager.may("see", holder)):
            continue
        if record.for_everyone:
            if (folder, may_write) in shown_for_everyone:
                continue
            shown_for_everyone.add((folder, may_write))
        may_revoke = manager.may("revoke", record) or manager.may("revoke", holder)
        listed.append(
            FolderAccessItem(
                key_id=holder.key_id,
                username=holder_name(record, names),
                label=None if record.is_share else holder.label,
                is_device=holder.is_device,
                is_current=is_current,
                may_read=may_read,
                may_write=may_write,
                expires_at=record.expires_at,
                folder=folder,
                may_revoke=may_revoke and route.through != "rules",
                role=role_of(record) if record.is_share else None,
                through=route.through,
            )
        )
    return listed


def _is_callers(manager: Manager, route: Route) -> bool:
    holder_id = route.record.device or route.record.key_id
    return holder_id == manager.key_id or (bool(manager.login) and holder_id == manager.user_id)


def _given_folder(record: KeyRecord, folder: TreePath) -> TreePath | None:
    """Return the folder of a grant or link, or of a key for this folder or one above it."""
    if record.public_link:
        return TreePath(record.public_link.path)
    if record.is_grant:
        granted = devices.folder_of(record)
        return folder if to_nfc(granted) == to_nfc(folder) else granted
    for path in (folder, *paths.ancestors(folder), paths.ROOT):
        if any(
            without_items(record.rules) == devices.folder_rules(path, may_write=w)
            for w in (False, True)
        ):
            return path
    return None
