"""Asks the servers once a day when the key of each folder expires."""

from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Final, cast

from aeorsync.desktop.node_queries import NodeQueries, connect
from aeorsync.folder.ledger.registry import StatusRecord

if TYPE_CHECKING:
    from aeorsync.api.accounts.replies import KeysReply
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.devices import DevicesReply

_CHECK_INTERVAL_MS: Final = 86_400_000


class KeyExpiries(NodeQueries[int]):
    """The expiry times that are known so far."""

    def __init__(self) -> None:
        super().__init__(fetch_expiry, _CHECK_INTERVAL_MS)


def fetch_expiry(folder: StatusRecord) -> int | None:
    """Return when the stored login loses access to a folder; None if unknown. Blocking."""
    fetch = connect(folder)
    if fetch is None:
        return None
    keys = cast("JsonOf[KeysReply]", fetch("/auth/keys"))["items"]
    own = next((key for key in keys if key.get("is_current")), None)
    if own is None:
        return None
    devices = (
        cast("JsonOf[DevicesReply]", fetch("/devices"))["items"] if own.get("is_device") else []
    )
    # The key of a device has no rights of its own, and each of its grants expires separately.
    grants = [
        int(grant["expires_at"])
        for device in devices
        if device["is_current"]
        for grant in device["folders"]
        if PurePosixPath(folder.current_path).is_relative_to(grant["path"])
    ]
    expires_at = int(own["expires_at"])
    return min(expires_at, max(grants, default=expires_at))
