"""Shares folders with named people. `GET /auth/access` lists who has access to a folder.

Sharing is an invitation (`api.accounts.invitations`) that names a person. A user who is created
for it has no rules, and so no access until the code is used.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final
from uuid import UUID

import msgspec

from aeorsync.api.accounts.key_visibility import (
    may_see_grant,
    revocable_ids,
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
from aeorsync.core.auth.users import UserRecord, normalize_username
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, ConflictError, DeniedError, NotFoundError
from aeorsync.runtime import blocking, randomness

_WRITE_OPS: Final = (Op.CREATE, Op.UPDATE, Op.DELETE)
routes = Routes()


class FolderAccessItem(msgspec.Struct, frozen=True, kw_only=True):
    """A key or device that can read in a folder.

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
    """List the keys and devices that can read in a folder."""
    folder = paths.parse(Query.from_call(call).text("path") or paths.ROOT)
    permissions.require_folder_access(call, folder)
    items = await call.run_queued(lambda: list(_find_access(call.node, call.caller, folder)))
    return json_response(FolderAccess(items), headers=NO_STORE)


def _find_access(node: Node, caller: Caller, folder: TreePath) -> Iterator[FolderAccessItem]:
    """Yield the valid keys and grants that the caller may see and that reach a folder."""
    accounts, now = node.accounts, node.wall.now_ms()
    known, names = accounts.all(), usernames(accounts)
    revocable = revocable_ids(known, caller)
    holders = {one.key_id: one for one in visible_device_keys(known, caller, revocable)}
    for record in known:
        blocking.raise_if_cancelled()
        if record.is_device or record.public_link or not record.is_usable(now):
            continue
        if record.device:
            key = holders.get(record.device) if may_see_grant(caller, record) else None
        else:
            key = record if record.key_id in revocable else None
        access = None
        with suppress(BadRequestError):  # rules that cannot be read allow nothing
            access = accounts.access(record) if key else None
        if key and access and access.may_inside(folder, Op.READ):
            yield FolderAccessItem(
                key_id=key.key_id,
                username=names.get(key.user_id),
                label=key.label,
                is_device=key.is_device,
                is_current=key.key_id == caller.key_id,
                may_write=any(access.may_inside(folder, op) for op in _WRITE_OPS),
                expires_at=record.expires_at,
                folder=_given_folder(record, folder),
                may_revoke=not revocable.isdisjoint((record.key_id, key.key_id)),
            )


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


async def owner_for_person(call: Call, name: str, folder: TreePath, *, may_write: bool) -> UUID:
    """Return the user to whom an invited person's key will belong. Root may create that user.

    Raises:
        DeniedError: The caller lacks the access that it wants to grant.
        ConflictError: The name is ambiguous, or the user could not use the access.
    """
    caller, users = call.caller, call.node.accounts.users
    verb = "edit" if may_write else "read"
    if not caller.is_root:
        if not _allows(caller.access, folder, may_write=may_write):
            raise DeniedError(f"your key may not {verb} {folder}, so it cannot grant that")
        return caller.user
    wanted = normalize_username(name)
    known = await blocking.run(users.all)
    found = [one for one in known if normalize_username(one.username) == wanted]
    if not found:
        now = call.node.wall.now_ms()
        user = UserRecord(user_id=randomness.uuid(), username=name, created_at=now, updated_at=now)
        return (await blocking.await_result(users.add(user, call.intent))).user_id
    user = found[0]
    if len(found) > 1:
        problem = f"{len(found)} users are called {name}; rename one of them first"
    elif not user.is_active:
        problem = f"{user.username} is suspended; reactivate the user first"
    elif not _allows(_limits_of(user), folder, may_write=may_write):
        problem = (
            f"the permissions of {user.username} do not allow them to {verb} {folder}; add the "
            "folder to their permissions first"
        )
    else:
        return user.user_id
    raise ConflictError(f"{problem}. Nothing was shared")


def _limits_of(user: UserRecord) -> KeyAccess:
    return KeyAccess.from_rule_lists(
        [(rule.glob, rule.permitted) for rule in rules] for rules in user.rule_lists
    )


def _allows(access: KeyAccess, folder: TreePath, *, may_write: bool) -> bool:
    needed = (Op.READ, Op.UPDATE) if may_write else (Op.READ,)
    return all(access.may_inside(folder, op) for op in needed)
