"""`GET /devices`: the devices that accepted invitations, and their folders.

    the caller has                 it sees
    --------------                 -------
    a root key without rules       all devices
    another key of root            itself, and the devices that it invited
    a key of another user          the devices of that user

Of each device, it sees only the folders that it may see itself.
"""

from aeorsync.api.accounts.key_visibility import (
    revocable_ids,
    usernames,
    visible_device_keys,
    visible_folders,
)
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.endpoint import NO_STORE, Access, Call, Json, Routes, json_response
from aeorsync.runtime import blocking
from aeorsync.wire.devices import DeviceItem, DevicesReply

routes = Routes()


@routes.add("GET", "/devices", access=Access.USER)
async def list_devices(call: Call) -> Json[DevicesReply]:
    """List the devices that the caller may see, with their folders."""
    items = await blocking.run(visible_devices, call.node, call.caller)
    return json_response(DevicesReply(items=items), headers=NO_STORE)


def visible_devices(node: Node, caller: Caller) -> list[DeviceItem]:
    """Return the valid devices that a caller may see, oldest first. Blocking."""
    accounts, now = node.accounts, node.wall.now_ms()
    known, names = accounts.all(), usernames(accounts)
    revocable = revocable_ids(known, caller)
    grants = [one for one in known if one.is_grant and one.is_usable(now)]
    return [
        DeviceItem(
            id=device.key_id,
            name=device.label or str(device.key_id),
            user_id=device.user_id,
            username=names.get(device.user_id),
            created_at=device.created_at,
            is_current=device.key_id == caller.key_id,
            may_revoke=device.key_id in revocable,
            folders=visible_folders(
                accounts, caller, [one for one in grants if one.device == device.key_id]
            ),
        )
        for device in visible_device_keys(known, caller, revocable)
        if device.is_usable(now)
    ]
