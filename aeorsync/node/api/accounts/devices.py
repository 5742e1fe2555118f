"""`GET /devices`: the devices that accepted invitations, and their folders.

    the caller has                 it sees
    --------------                 -------
    a root key without rules       all devices
    another key of root            itself, and the devices that it invited
    a person's login               that person's logins, app passwords and guests
    a key of another user          the devices of that user, without the logins

Of each device, it sees only the folders that it may see itself. The same rules apply to computers
that sync with an ordinary key. The states come from reports (`api.accounts.device_status`).
"""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.paths import TreePath
from aeorsync.node.api.accounts.device_status import (
    client_statuses,
    granted_folder_status,
    with_app_status,
)
from aeorsync.node.api.accounts.key_visibility import (
    manager_of,
    may_write,
    usernames,
    visible_device_keys,
    visible_folders,
)
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import NO_STORE, Audience, Call, Json, Routes, json_response
from aeorsync.wire.device_reports import ClientStatus
from aeorsync.wire.devices import DeviceFolder, DeviceItem, DevicesReply

_CLIENT_LISTED_MS: Final = 30 * 86_400_000
"""How long a computer with an ordinary key stays listed after its last report."""

routes = Routes()


@routes.add("GET", "/devices", access=Audience.USER)
async def list_devices(call: Call) -> Json[DevicesReply]:
    """List the devices that the caller may see, with the state of their folders."""
    reply = await call.run_queued(lambda: _describe_devices(call.node, call.caller))
    return json_response(reply, headers=NO_STORE)


def _describe_devices(node: Node, caller: Caller) -> DevicesReply:
    """Return the devices and other sync clients that a caller may see. Blocking."""
    clients = client_statuses(node, caller.access)
    items = [
        _with_status(node, device, [one for one in clients if one.key_id == device.id])
        for device in visible_devices(node, caller)
    ]
    items = [with_app_status(node, caller.access, device) for device in items]
    return DevicesReply(items=items, clients=_visible_clients(node, caller, clients))


def _with_status(node: Node, device: DeviceItem, clients: Sequence[ClientStatus]) -> DeviceItem:
    """Return a device with what the clients that use its key have reported."""

    def with_state(folder: DeviceFolder) -> DeviceFolder:
        status = granted_folder_status(folder.path, clients, {row.path for row in folders})
        return replace(
            folder,
            state=status.state,
            cause=status.cause,
            reason=status.reason,
            last_in_sync=status.last_in_sync,
        )

    folders = (*device.folders, *_synced_folders(node, device, clients))
    device = replace(device, folders=tuple(map(with_state, folders)))
    if not clients:
        return device
    latest = max(clients, key=lambda client: client.last_contact)
    return replace(
        device, system=latest.system, version=latest.version, last_contact=latest.last_contact
    )


def _synced_folders(
    node: Node, device: DeviceItem, clients: Sequence[ClientStatus]
) -> list[DeviceFolder]:
    """Return the folders that a login syncs without a grant of its own. Blocking."""
    key = node.accounts.by_id(device.id) if device.is_login and clients else None
    if key is None:
        return []
    synced = {TreePath(folder.path) for client in clients for folder in client.folders}
    return [
        DeviceFolder(
            path=path,
            may_write=may_write(node.accounts, key, path),
            expires_at=key.expires_at,
            is_granted=False,
        )
        for path in sorted(synced - {folder.path for folder in device.folders})
    ]


def _visible_clients(
    node: Node, caller: Caller, clients: Sequence[ClientStatus]
) -> list[ClientStatus]:
    """Return the clients without a device key that a caller may see. Blocking."""
    manager = manager_of(node, caller)
    now = node.wall.now_ms()
    ordinary = {key.key_id for key in manager.records if key.is_usable(now) and not key.is_device}
    return [
        client
        for client in clients
        if client.folders
        and now - client.last_contact < _CLIENT_LISTED_MS
        and (client.key_id is None or client.key_id in ordinary)
        and (
            caller.is_root
            or client.key_id in manager.own_ids
            or client.user_id == caller.user != ROOT
        )
    ]


def visible_devices(node: Node, caller: Caller) -> list[DeviceItem]:
    """Return the valid devices that a caller may see, oldest first. Blocking."""
    accounts, now = node.accounts, node.wall.now_ms()
    names = usernames(accounts)
    manager = manager_of(node, caller)
    grants = [key for key in manager.records if key.kind == "grant" and key.is_usable(now)]
    return [
        DeviceItem(
            id=device.key_id,
            name=device.label or str(device.key_id),
            user_id=device.user_id,
            username=names.get(device.user_id),
            created_at=device.created_at,
            is_current=device.key_id == caller.key_id,
            may_revoke=manager.may("revoke", device),
            folders=visible_folders(
                accounts, caller, [one for one in grants if one.device == device.key_id]
            ),
            kind="app"
            if device.login == "app"
            else "browser"
            if device.in_browser
            else "computer",
            is_login=bool(device.login),
        )
        for device in visible_device_keys(manager).values()
        if device.is_usable(now)
    ]
