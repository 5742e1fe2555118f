"""`DELETE /devices/{key_id}`: revokes a device or one of its folders, and what was made with it.

A caller may revoke the devices that it may revoke as keys (`api.accounts.keys`). It may revoke a
folder of such a device, or a folder that it granted or owns.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from uuid import UUID

import msgspec
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.people import EVERYONE
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError
from aeorsync.node.api.accounts.key_visibility import (
    manager_of,
    may_see_grant,
    usernames,
    visible_device_keys,
    visible_folders,
)
from aeorsync.node.api.accounts.keys import uuid_path_parameter
from aeorsync.node.api.accounts.public_links import is_link_path_hidden
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Parameter,
    Routes,
    json_response,
    text_parameter,
)
from aeorsync.node.storage.access.reach import who_reaches
from aeorsync.node.storage.access.sso import SsoAccounts
from aeorsync.runtime import blocking
from aeorsync.wire.devices import DeviceRevoked, Ending, RevokedItem

_FLAG = {"type": "boolean", "default": False}
_PARAMETERS = (
    IDEMPOTENCY_KEY,
    text_parameter("folder", "Revoke only this folder of the device."),
    Parameter("keep_made", _FLAG, "Keep the links, keys and devices that it made."),
    Parameter("dry_run", _FLAG, "Only report what would end."),
)
routes = Routes()


@dataclass(frozen=True, slots=True)
class _Request:
    """The parameters of a revocation."""

    device_id: UUID
    folder: str | None
    keeps_made: bool
    is_dry_run: bool


@routes.add(
    "DELETE",
    "/devices/{key_id}",
    access=Audience.USER,
    errors=(NotFoundError,),
    parameters=_PARAMETERS,
    limits_access=True,
)
async def revoke_device(call: Call) -> Json[DeviceRevoked]:
    """Revoke a device or one of its folders on all nodes, with everything made with it."""
    query = call.query
    text = query.text("folder")
    if text == "":  # such as from an unset variable; it stands for neither the device nor `/`
        raise BadRequestError("folder is empty; nothing was revoked")
    folder = None if text is None else paths.parse(text)
    request = _Request(
        uuid_path_parameter(call, "key_id"), folder, query.flag("keep_made"), query.flag("dry_run")
    )
    grant_ids, reply = await blocking.run(_prepare, call.node, call.caller, request)
    if request.is_dry_run:
        return json_response(reply)
    return await call.commit(
        lambda by: call.node.accounts.revoke_device(
            request.device_id, grant_ids, by, keeps_made=request.keeps_made
        ),
        lambda _: json_response(reply),
    )


def _prepare(
    node: Node, caller: Caller, request: _Request
) -> tuple[set[UUID] | None, DeviceRevoked]:
    """Check the caller's rights. Return the grants to revoke (None for all) and the response."""
    manager = manager_of(node, caller)
    known = manager.records
    device = visible_device_keys(manager).get(request.device_id)
    if device is None:
        raise NotFoundError("there is no such device")
    if request.keeps_made and device.key_id == caller.key_id:
        # A stolen device could otherwise leave the list of devices and keep its access.
        raise DeniedError(
            "a device cannot revoke itself and keep what it made; nothing was revoked. Revoke it "
            "from the machine that invited it"
        )
    grant_ids = None
    if request.folder is not None:
        grant_ids = _grants_of_folder(known, caller, device, request.folder)
    if not manager.may("revoke", device):
        revocable = {key.key_id for key in known if manager.may("revoke", key)}
        grant_ids = revocable.intersection(grant_ids or ())
        if not grant_ids:
            raise DeniedError(
                "you may not revoke this device as a whole; nothing was revoked. To end a folder "
                "that you own or gave to it, add --folder PATH"
            )
    start = grant_ids or {device.key_id}
    plan = devices.plan_revocation(known, start, node.wall.now_ms())
    return grant_ids, _describe_revocation(node, caller, request, device, plan)


def _describe_revocation(
    node: Node, caller: Caller, request: _Request, device: KeyRecord, plan: devices.Revocation
) -> DeviceRevoked:
    accounts = node.accounts
    made = [key for key in plan.ended if key.device != device.key_id]
    ending = describe_ending(node, caller, device.user_id, made, plan.kept)
    ended_ids = {key.key_id for key in plan.ended}
    grants = accounts.grants_of(device.key_id)
    lost = [grant for grant in grants if grant.key_id in ended_ids]
    remaining = [grant for grant in grants if grant.key_id not in ended_ids]
    ends_key = request.folder is None
    if request.folder is not None and device.login:
        remaining += _grants_of_person(node, device.user_id, paths.parse(request.folder))
    has_password = False
    if ends_key and device.kind == "login":
        has_password = accounts.has_valid_password(device.user_id)
        kept = ending.kept + describe_linked_account(node, device.user_id)
        ending = replace(ending, kept=kept)
    return DeviceRevoked(
        revoked=not request.is_dry_run,
        id=device.key_id,
        name=device.label or str(device.key_id),
        ends_key=ends_key,
        folders=visible_folders(accounts, caller, lost),
        remaining=visible_folders(accounts, caller, remaining),
        keeps_made=request.keeps_made,
        has_password=has_password,
        ends_password=has_password and not request.keeps_made and _ends_password(node, device),
        **msgspec.structs.asdict(ending),
    )


def _ends_password(node: Node, login: KeyRecord) -> bool:
    if login.is_revoked and not login.keeps_made:
        return False
    return any(key.key_id == login.key_id for key in node.accounts.password_setters(login.user_id))


def _grants_of_person(node: Node, user_id: UUID, folder: paths.TreePath) -> Iterator[KeyRecord]:
    """Yield the shares and rules through which each login of a person reaches a folder."""
    for route, _, _ in who_reaches(node.accounts, folder, user_id):
        if route.record.is_share:
            yield route.record
        elif route.through == "rules":
            yield replace(route.record, folder=folder)


def _grants_of_folder(
    known: Sequence[KeyRecord], caller: Caller, device: KeyRecord, folder: str
) -> set[UUID]:
    """Return the ids of a device's grants for exactly this folder, including ended ones."""
    found = {
        one.key_id
        for one in known
        if one.is_grant
        and one.device == device.key_id
        and to_nfc(devices.folder_of(one)) == to_nfc(folder)
        and may_see_grant(caller, one)
    }
    if not found:
        raise NotFoundError(f"{folder} is not one of this device's folders; nothing was revoked")
    return found


def describe_ending(
    node: Node,
    caller: Caller,
    user_id: UUID,
    ended: Sequence[KeyRecord],
    kept: Sequence[KeyRecord],
) -> Ending:
    """Describe an ending that concerns a user, as far as the caller may see it. Blocking.

    It includes what reaches nothing today but could again, such as the keys of a suspended user.
    """
    manager = manager_of(node, caller)
    names = usernames(node.accounts)
    ended_ids = {key.key_id for key in ended}
    # A device that ends stands for its grants.
    listed = [key for key in ended if key.is_device or key.device not in ended_ids]

    def describe(keys: Sequence[KeyRecord], implied_user: UUID | None) -> Iterator[RevokedItem]:
        for key in map(node.accounts.bindings.current, keys):
            if not manager.may("see" if key.is_share else "revoke", key):
                continue
            item = _describe(node, caller, key)
            person = names.get(key.user_id)
            if key.is_share:
                item = replace(item, name=EVERYONE if key.user_id == ROOT else person)
            elif key.user_id != implied_user:
                item = replace(item, name=f"{item.name or item.id} ({person})")
            yield item

    made = tuple(describe(listed, user_id))
    return Ending(made=made, hidden=len(listed) - len(made), kept=tuple(describe(kept, None)))


def describe_linked_account(node: Node, user_id: UUID) -> tuple[RevokedItem, ...]:
    """Describe the provider's account that still signs a person in, if any. Blocking."""
    link = SsoAccounts(node.accounts).link_of(user_id)
    if link is None:
        return ()
    name = f"{link.name or 'account'} (single sign-on; unlink it in Settings)"
    return (RevokedItem(kind="key", id=user_id, name=name),)  # 0.6.0 rejects other kinds


def _describe(node: Node, caller: Caller, key: KeyRecord) -> RevokedItem:
    if key.public_link is not None:
        path = None if is_link_path_hidden(key, caller.access) else key.public_link.path
        return RevokedItem(kind="link", id=key.key_id, name=key.label, path=path)
    if key.is_share:
        return RevokedItem(kind="share", id=key.key_id, name=None, path=devices.folder_of(key))
    if key.device and key.is_grant:
        holder = node.accounts.by_id(key.device) or key
        path = devices.folder_of(key) if may_see_grant(caller, key) else None
        return RevokedItem(kind="folder", id=key.device, name=holder.label, path=path)
    return RevokedItem(kind="device" if key.is_device else "key", id=key.key_id, name=key.label)
