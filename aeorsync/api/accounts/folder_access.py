"""`GET /auth/access`: lists who has access to a folder."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final
from uuid import UUID

import msgspec

from aeorsync.api.accounts.key_visibility import (
    manager_of,
    may_see_grant,
    usernames,
    visible_device_keys,
)
from aeorsync.api.request import permissions
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.endpoint import (
    NO_STORE,
    Access,
    Call,
    Json,
    Parameter,
    Routes,
    json_response,
)
from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.access import Access as KeyAccess
from aeorsync.core.auth.access import Op
from aeorsync.core.auth.api_keys import KeyRecord, without_items
from aeorsync.core.auth.people import Role, role_of
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.runtime import blocking

_WRITE_OPS: Final = (Op.CREATE, Op.UPDATE, Op.DELETE)
routes = Routes()


class FolderAccessItem(msgspec.Struct, frozen=True, kw_only=True):
    """A person, key or device that can read in a folder.

    Attributes:
        key_id: Id of the key or device.
        username: The user that it belongs to.
        label: Its label.
        is_device: Whether it is a device.
        is_current: Whether it made this request.
        may_write: Whether it can change anything in the folder.
        expires_at: When this access ends.
        folder: The folder that it was given: this one, or one above or inside it. Null if it has
            other rules.
        may_revoke: Whether the caller may revoke this access.
        role: The role, if this is the share of a person. ``key_id`` is then that of the share.
    """

    key_id: UUID
    username: str | None
    label: str | None
    is_device: bool
    is_current: bool
    may_write: bool
    expires_at: int
    folder: str | None
    may_revoke: bool
    role: Role | None = None


class FolderAccess(msgspec.Struct, frozen=True):
    """The keys and devices with access to a folder that the caller may see, without public links.

    Attributes:
        items: Oldest first. A device appears once for each grant that gives it access.
    """

    items: list[FolderAccessItem]


@routes.add(
    "GET",
    "/auth/access",
    access=Access.USER,
    errors=(NotFoundError,),
    parameters=(Parameter("path", {"type": "string"}, "The folder. Defaults to the root."),),
)
async def list_folder_access(call: Call) -> Json[FolderAccess]:
    """List the people, keys and devices that can read in a folder."""
    folder = paths.parse(Query.from_call(call).text("path") or paths.ROOT)
    # An owner may ask about a file, too.
    if not (await blocking.run(manager_of, call.node, call.caller)).owns(folder):
        permissions.require_folder_access(call, folder)
    items = await call.run_queued(lambda: list(_find_access(call.node, call.caller, folder)))
    return json_response(FolderAccess(items), headers=NO_STORE)


def _find_access(node: Node, caller: Caller, folder: TreePath) -> Iterator[FolderAccessItem]:
    """Yield the valid keys and grants that the caller may see and that reach a folder."""
    accounts, now = node.accounts, node.wall.now_ms()
    names = usernames(accounts)
    manager = manager_of(node, caller)
    holders = visible_device_keys(manager)
    for record in manager.records:
        blocking.raise_if_cancelled()
        if record.is_device or record.public_link or not record.is_usable(now):
            continue
        if record.is_share:
            key = record if manager.may("see", record) else None
        elif record.device:
            key = holders.get(record.device) if may_see_grant(caller, record) else None
        else:
            key = record if manager.may("see", record) else None
        access = None
        with suppress(BadRequestError):  # rules that cannot be read allow nothing
            access = accounts.access(record) if key else None
        if key and access and _allows(access, folder, Op.READ):
            may_revoke = manager.may("revoke", record) or manager.may("revoke", key)
            if key.is_share:
                is_managed = manager.owns(devices.folder_of(key)) and not key.is_owner
                may_revoke = caller.is_root or is_managed
            yield FolderAccessItem(
                key_id=key.key_id,
                username=names.get(key.user_id),
                label=key.label,
                is_device=key.is_device,
                is_current=key.key_id == caller.key_id or key.device == caller.user,
                may_write=any(_allows(access, folder, op) for op in _WRITE_OPS),
                expires_at=record.expires_at,
                folder=_given_folder(record, folder),
                may_revoke=may_revoke,
                role=role_of(key) if key.is_share else None,
            )


def _allows(access: KeyAccess, path: TreePath, op: Op) -> bool:
    return access.may_inside(path, op) or (op is not Op.CREATE and access.may(path, op))


def _given_folder(record: KeyRecord, folder: TreePath) -> TreePath | None:
    """Return the folder of a grant, or of a key that was made for this folder or one above it."""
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
