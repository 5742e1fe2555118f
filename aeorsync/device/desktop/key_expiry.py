"""Asks the servers once a day, in the background, when the key of each folder expires."""

import asyncio
import dataclasses
from collections.abc import Iterable, Mapping
from concurrent.futures import Future
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Final, cast

from aeorsync.config.roaming import roaming_for
from aeorsync.config.settings import TargetNode, resolve_target
from aeorsync.device.folder.ledger.registry import StatusRecord
from aeorsync.device.service.folder_list import ListedFolder
from aeorsync.device.service.folder_status import ClientState
from aeorsync.errors import AeorError
from aeorsync.remote import admin
from aeorsync.runtime import blocking, log

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.devices import DevicesReply
    from aeorsync.wire.keys import KeysReply

_CHECK_INTERVAL_MS: Final = 86_400_000
_RETRY_INTERVAL_MS: Final = 3_600_000
_TIMEOUT_S: Final = 10
_log = log.get_logger(__name__)


class KeyExpiries:
    """The expiry times that are known so far. For one thread, which it never blocks."""

    def __init__(self) -> None:
        self._expiries: dict[Path, int] = {}
        self._next_check: dict[Path, int] = {}
        self._requests: dict[Path, Future[int | None]] = {}

    def update(self, folders: Iterable[ListedFolder], now_ms: int) -> Mapping[Path, int]:
        """Start the requests that are due, and return the expiry times by local folder."""
        for local in [local for local, request in self._requests.items() if request.done()]:
            try:
                expires_at = self._requests.pop(local).result()
            except (AeorError, OSError, KeyError, TypeError, ValueError) as error:
                _log.debug("cannot ask the node", folder=local, error=error)
                self._next_check[local] = now_ms + _RETRY_INTERVAL_MS
            else:
                self._expiries.pop(local, None)
                if expires_at is not None:
                    self._expiries[local] = expires_at
        for folder in folders:
            # A paused folder must cause no traffic, and an offline one would get no response.
            is_connected = folder.status.client is ClientState.WATCHING and not folder.status.pause
            if is_connected and now_ms >= self._next_check.get(folder.local, 0):
                self._next_check[folder.local] = now_ms + _CHECK_INTERVAL_MS
                self._requests[folder.local] = blocking.submit(
                    fetch_expiry, folder.status.status_record
                )
        return self._expiries


def fetch_expiry(folder: StatusRecord) -> int | None:
    """Return when the stored login loses access to a folder; None if unknown. Blocking."""
    node = dataclasses.replace(
        resolve_target(folder.url, None, profile=folder.profile), is_explicit=False
    )
    if node.key is None:
        return None
    keys = cast("JsonOf[KeysReply]", _fetch(node, "/auth/keys"))["items"]
    own = next((key for key in keys if key["is_current"]), None)
    if own is None:
        return None
    devices = (
        cast("JsonOf[DevicesReply]", _fetch(node, "/devices"))["items"]
        if own.get("is_device")
        else []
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


def _fetch(node: TargetNode, path: str) -> object:
    request = admin.request_json(
        node.url,
        node.key,
        "GET",
        path,
        ca_file=node.cluster_ca,
        deadline_s=_TIMEOUT_S,
        roaming=roaming_for(node, "one"),
    )
    return asyncio.run(request)
