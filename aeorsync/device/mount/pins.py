"""Keeps pins on the right paths during renames, and fulfils them from the cache while offline."""

import asyncio
from contextlib import suppress
from typing import Final

from aeorsync.device.folder.ledger.online import OnlineFiles
from aeorsync.device.folder.on_demand.rewrites import require_server
from aeorsync.device.folder.on_demand.state import MountBridge
from aeorsync.device.mount.local_copies import LocalCopier
from aeorsync.errors import AeorError
from aeorsync.runtime.clock import SystemClock

_SAVE_S: Final = 60.0
"""A name that is used again this soon after a rename is taken for a save."""
_POLL_S: Final = 1.0
_PROBE_TIMEOUT_S: Final = 2.0


class PinMover:
    """Moves pins with their entries. Editors rename a file to a backup, and write a new one.

    The new file then gets the pin. The backup loses it if its name ends in a tilde, or when it is
    removed. Call the methods inside `Overlay.changing`.
    """

    def __init__(self, online: OnlineFiles) -> None:
        self._online = online
        self._renames: dict[str, tuple[str, float]] = {}  # the new path and time, by old path
        self._clock = SystemClock()

    def record_rename(self, path: str, new_path: str) -> None:
        """Move the pins at and below a path."""
        if self._online.copy_pins(path, new_path):
            self._online.remove_pins(path)
            self._renames[path] = new_path, self._clock.monotonic()
        self.record_creation(new_path)

    def record_creation(self, path: str) -> None:
        """Pin a new entry if it replaces a pinned one that was just renamed."""
        if (backup := self._recent_renames().get(path)) is not None:
            self._online.copy_pins(backup, path)
            if backup.endswith("~"):
                self._online.remove_pins(backup)

    def record_removal(self, path: str) -> None:
        """Unpin a backup that was removed."""
        if path in self._recent_renames().values():
            self._online.remove_pins(path)

    def _recent_renames(self) -> dict[str, str]:
        oldest = self._clock.monotonic() - _SAVE_S
        self._renames = {
            old: rename for old, rename in self._renames.items() if rename[1] > oldest
        }
        return {old: new for old, (new, _) in self._renames.items()}


async def copy_pinned_from_cache(
    online: OnlineFiles, copier: LocalCopier, on_demand: MountBridge
) -> None:
    """Make the cached files of each new pin local if no pass can, until cancelled."""
    known: set[str] = set()
    while True:
        await asyncio.sleep(_POLL_S)
        pins = set(online.pins())
        new, known = [pin for pin in pins - known if online.missing_below(pin)[0]], pins
        if new and not await is_server_reachable(on_demand):
            for path in (path for pin in new for path in online.paths_below(pin)):
                with suppress(OSError):  # a pass downloads it later
                    if copier.is_path_cached(path):
                        await copier.make_path_local(path)
                await asyncio.sleep(0)


async def is_server_reachable(on_demand: MountBridge) -> bool:
    """Whether the folder client is open and the server responds promptly."""
    try:
        async with asyncio.timeout(_PROBE_TIMEOUT_S):
            await require_server(on_demand)
    except AeorError, TimeoutError:
        return False
    return True
