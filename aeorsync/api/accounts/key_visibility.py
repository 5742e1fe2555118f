"""Decides which keys, devices and folders of devices a caller may see. All functions block."""

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from uuid import UUID

from aeorsync.api.state.node import Caller, Node
from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.access import Op
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import ROOT_NAME
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError
from aeorsync.storage.records.accounts import Accounts
from aeorsync.wire.devices import DeviceFolder


def usernames(accounts: Accounts) -> dict[UUID, str]:
    """Return the names of all users by id, root first."""
    named = {user.user_id: user.username for user in accounts.users.all()}
    return {ROOT: ROOT_NAME, **named}


@dataclass(frozen=True, slots=True)
class VisibleKeys:
    """The keys that are visible to a caller. Grants are not among them."""

    records: Sequence[KeyRecord]
    is_limited: bool


def visible_keys(node: Node, caller: Caller) -> VisibleKeys:
    """Return the keys visible to a caller; see `api.accounts.keys`."""
    known = node.accounts.all()
    ids, is_limited = _own_ids(known, caller)
    return VisibleKeys(
        [one for one in known if one.key_id in ids and not one.is_grant], is_limited
    )


def _own_ids(known: Sequence[KeyRecord], caller: Caller) -> tuple[set[UUID], bool]:
    caller_key = next((one for one in known if one.key_id == caller.key_id), None)
    is_limited = caller_key is not None and caller_key.is_limited
    if caller_key is None or not is_limited or caller.login == "person":
        return {one.key_id for one in known if one.user_id == caller.user}, is_limited
    return devices.made_ids(known, caller_key.key_id) | {caller_key.key_id}, True


def revocable_ids(known: Sequence[KeyRecord], caller: Caller) -> set[UUID]:
    """Return the ids of the keys and grants that a caller may revoke."""
    return {one.key_id for one in known} if caller.is_root else _own_ids(known, caller)[0]


def visible_device_keys(
    known: Sequence[KeyRecord], caller: Caller, revocable: Collection[UUID]
) -> list[KeyRecord]:
    """Return the devices that a caller may see, including those that have ended.

    Guests belong to root too, so a limited key of root sees only itself and whom it invited.
    The guests of a person do not see that person's logins.
    """
    invited = {one.device for one in known if one.key_id in revocable}
    return [
        one
        for one in known
        if one.is_device
        if one.key_id in invited or (one.user_id == caller.user != ROOT and not one.login)
    ]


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


def manages(owned: Sequence[TreePath], path: str) -> bool:
    """Whether a path is in one of the `owned_folders`."""
    return any(paths.is_inside(TreePath(to_nfc(path)), TreePath(to_nfc(top))) for top in owned)


def may_see_share(caller: Caller, owned: Sequence[TreePath], share: KeyRecord) -> bool:
    """Whether a share is the caller's, or that of something in the caller's folders."""
    path = devices.folder_of(share)
    is_visible = caller.access.may_list(path) or caller.access.may_know_exists(path)
    is_own = caller.login is not None and share.user_id == caller.user
    return is_own or (is_visible and manages(owned, path))


def may_write(accounts: Accounts, record: KeyRecord, folder: TreePath) -> bool:
    """Whether a key or grant can write to its folder. Its maker's or user's rules may forbid."""
    with suppress(BadRequestError):  # rules that cannot be read allow nothing
        access = accounts.access(record)
        return (
            access is not None
            and access.may_inside_or_above(folder, Op.CREATE, Op.UPDATE)
            and access.may_write_somewhere()
        )
    return False


def visible_folders(
    accounts: Accounts, caller: Caller, grants: Sequence[KeyRecord]
) -> tuple[DeviceFolder, ...]:
    """Return the folders of a device's grants that the caller may see, each once."""
    shown = [one for one in grants if may_see_grant(caller, one)]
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
