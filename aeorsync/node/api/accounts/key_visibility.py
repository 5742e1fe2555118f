"""Applies `core.auth.management` to the caller of a request. All functions block."""

from collections.abc import Sequence
from contextlib import suppress
from uuid import UUID

from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.api_keys import KeyRecord, access_of
from aeorsync.core.auth.coverage import allowed_parts
from aeorsync.core.auth.management import Manager
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.labels import ROOT_NAME
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.reach import WRITE_OPS
from aeorsync.wire.devices import DeviceFolder


def usernames(accounts: Accounts) -> dict[UUID, str]:
    """Return the names of all users by id, root first."""
    named = {user.user_id: user.username for user in accounts.users.all()}
    return {ROOT: ROOT_NAME, **named}


def manager_of(node: Node, caller: Caller) -> Manager:
    """Return what decides which credentials a caller may manage."""
    return Manager(
        user_id=caller.user,
        key_id=caller.key_id,
        login=caller.login,
        is_root=caller.is_root,
        access=caller.access,
        owned=owned_folders(node.accounts, caller),
        records=node.accounts.all(),
        now_ms=node.wall.now_ms(),
    )


def visible_device_keys(manager: Manager) -> dict[UUID, KeyRecord]:
    """Return the devices that a caller may see by id, including those that have ended."""
    return {
        key.key_id: key for key in manager.records if key.is_device and manager.may("see", key)
    }


def may_see_grant(caller: Caller, grant: KeyRecord) -> bool:
    """Whether a caller may learn the folder of a grant."""
    return grant.device == caller.key_id or caller.access.may_list(devices.folder_of(grant))


def owned_folders(accounts: Accounts, caller: Caller) -> list[TreePath]:
    """Return the folders in which a caller may share with people."""
    if caller.is_root:
        return [paths.ROOT]
    shares = accounts.grants_of(caller.user) if caller.login == "person" else []
    owned = (share for share in shares if share.is_owner)
    return [devices.folder_of(s) for s in owned if not accounts.bindings.suspensions(s)]


def may_write(accounts: Accounts, record: KeyRecord, folder: TreePath) -> bool:
    """Whether a key or grant can write to its folder. Its maker's or user's rules may forbid."""
    with suppress(BadRequestError):  # rules that cannot be read allow nothing
        access = accounts.access(record)
        return access is not None and bool(allowed_parts(access, folder, *WRITE_OPS))
    return False


def visible_folders(
    accounts: Accounts, caller: Caller, grants: Sequence[KeyRecord]
) -> tuple[DeviceFolder, ...]:
    """Return the folders of a device's grants that the caller may see, each once."""
    shown = []
    for grant in grants:
        # A grant also follows its folder to where its maker cannot see it.
        has_left = grant.bounds and not access_of(grant).may_list(devices.folder_of(grant))
        if may_see_grant(caller, grant) and not (has_left and grant.device == caller.key_id):
            shown.append(grant)
    return tuple(
        DeviceFolder(
            path=folder,
            may_write=any(
                may_write(accounts, one, folder) for one in shown if devices.covers(one, folder)
            ),
            expires_at=max(one.expires_at for one in shown if one.folder == folder),
        )
        for folder in sorted({devices.folder_of(one) for one in shown})
    )
