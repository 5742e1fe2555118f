"""`DELETE /devices/{key_id}`: revokes a device or one of its folders, and what was made with it.

A caller may revoke the devices that it may revoke as keys (`api.accounts.keys`). It may revoke a
folder of such a device, or a folder that it granted itself.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from uuid import UUID

from aeorsync.api.accounts.key_visibility import (
    manager_of,
    may_see_grant,
    usernames,
    visible_device_keys,
    visible_folders,
)
from aeorsync.api.accounts.keys import uuid_path_parameter
from aeorsync.api.accounts.public_links import is_link_path_hidden
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Access,
    Call,
    Json,
    Parameter,
    Routes,
    json_response,
)
from aeorsync.core import paths
from aeorsync.core.auth import devices
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.management import Manager
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError
from aeorsync.runtime import blocking
from aeorsync.wire.devices import DeviceRevoked, RevokedItem

_FLAG = {"type": "boolean", "default": False}
_PARAMETERS = (
    IDEMPOTENCY_KEY,
    Parameter("folder", {"type": "string"}, "Revoke only this folder of the device."),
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
    access=Access.USER,
    errors=(NotFoundError,),
    parameters=_PARAMETERS,
)
async def revoke_device(call: Call) -> Json[DeviceRevoked]:
    """Revoke a device or one of its folders on all nodes, with everything made with it."""
    query = Query.from_call(call)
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
    revocable = {key.key_id for key in known if manager.may("revoke", key)}
    visible = visible_device_keys(manager)
    device = visible.get(request.device_id)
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
    if device.key_id not in revocable and (grant_ids is None or not grant_ids & revocable):
        raise DeniedError("a limited key can revoke only itself and what was made with it")
    if device.key_id not in revocable and grant_ids is not None:
        grant_ids &= revocable
    plan = devices.plan_revocation(known, device.key_id, grant_ids, node.wall.now_ms())
    made = _without_grants_of_ending_devices(plan.made)
    items = tuple(_describe(made, caller, revocable, visible))
    return grant_ids, DeviceRevoked(
        revoked=not request.is_dry_run,
        id=device.key_id,
        name=device.label or str(device.key_id),
        ends_key=grant_ids is None,
        folders=visible_folders(node.accounts, caller, plan.lost),
        remaining=visible_folders(node.accounts, caller, plan.remaining),
        made=items,
        hidden=len(made) - len(items),
        keeps_made=request.keeps_made,
        kept=tuple(_describe_kept(node, manager, plan.kept)),
    )


def _describe_kept(
    node: Node, manager: Manager, kept: Sequence[KeyRecord]
) -> Iterator[RevokedItem]:
    """Yield the shares and logins that the caller may see."""
    names = usernames(node.accounts)
    for key in kept:
        person = names.get(key.user_id)
        if key.is_share and manager.may("see", key):
            yield RevokedItem(kind="share", id=key.key_id, name=person, path=key.folder or None)
        elif key.login and manager.may("revoke", key):
            yield RevokedItem(kind="device", id=key.key_id, name=f"{key.label} ({person})")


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


def _without_grants_of_ending_devices(made: Sequence[KeyRecord]) -> list[KeyRecord]:
    ending = {one.key_id for one in made}
    return [one for one in made if not (one.is_grant and one.device in ending)]


def _describe(
    made: Sequence[KeyRecord],
    caller: Caller,
    revocable: Collection[UUID],
    visible_devices: dict[UUID, KeyRecord],
) -> Iterator[RevokedItem]:
    """Yield the items that the caller may see."""
    for one in made:
        if one.key_id not in revocable:
            continue
        if one.public_link is not None:
            path = None if is_link_path_hidden(one, caller.access) else one.public_link.path
            yield RevokedItem(kind="link", id=one.key_id, name=one.label, path=path)
        elif not one.is_grant:
            yield RevokedItem(
                kind="device" if one.is_device else "key", id=one.key_id, name=one.label
            )
        elif one.device and (holder := visible_devices.get(one.device)):
            path = devices.folder_of(one) if may_see_grant(caller, one) else None
            yield RevokedItem(kind="folder", id=holder.key_id, name=holder.label, path=path)
