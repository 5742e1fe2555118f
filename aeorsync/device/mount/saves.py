"""Tracks the files that programs are saving, so that half of a file is not uploaded.

A *save* begins when a program creates or empties a file, and ends with the last ``close`` or with
``fsync``. A log stays open, so a save also ends after `MAX_IDLE_S` without a write, or after
`MAX_SAVE_S`. Time that a write spends waiting for free space does not count.
"""

import asyncio
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.mount.nodes import Node
from aeorsync.device.mount.overlay import Overlay
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.log import get_logger
from aeorsync.system import files

MAX_IDLE_S: Final = 30.0
MAX_SAVE_S: Final = 600.0
_STOP_GRACE_S: Final = 5.0
_POLL_S: Final = 0.05
_MAX_NAME_BYTES: Final = 200
_log = get_logger(__name__)


class _Save(msgspec.Struct):
    began: float
    written_at: float
    waiting_writes: int = 0

    def is_active(self, now: float) -> bool:
        is_recent = now - self.written_at < MAX_IDLE_S and now - self.began < MAX_SAVE_S
        return is_recent or self.waiting_writes > 0


class Saves:
    """The saves in progress. Belongs to one event loop."""

    def __init__(self, overlay: Overlay, backing: Path) -> None:
        self._overlay = overlay
        self._backing = backing
        self._saves: dict[Node, _Save] = {}
        self._now = SystemClock().monotonic

    def begin(self, node: Node) -> None:
        """Record that an open file was created or emptied."""
        self._saves[node] = _Save(self._now(), self._now())

    def record_write(self, node: Node) -> None:
        """Record a write. It does not revive a save that has ended."""
        if (save := self._saves.get(node)) is not None and save.is_active(self._now()):
            save.written_at = self._now()

    @contextmanager
    def waiting(self, node: Node) -> Iterator[None]:
        """Keep a save from ending while a write waits."""
        save = self._saves.get(node)
        if save is None or not save.is_active(self._now()):
            yield
            return
        save.waiting_writes += 1
        try:
            yield
        finally:
            save.began = save.written_at = self._now()
            save.waiting_writes -= 1

    def end(self, node: Node) -> bool:
        """Record that a file is complete, and return whether it was being saved."""
        return self._saves.pop(node, None) is not None

    def paths(self) -> set[str]:
        """Return the paths of the files that are being saved. Safe from any thread."""
        now, saves = self._now(), self._saves.copy()
        return {
            path
            for node, save in saves.items()
            if save.is_active(now) and (path := node.find_path())
        }

    async def wait_until_ended(self) -> None:
        """Give the programs a few seconds to finish their saves."""
        deadline = self._now() + _STOP_GRACE_S
        while self.paths() and self._now() < deadline:  # noqa: ASYNC110  # saves also end by time
            await asyncio.sleep(_POLL_S)

    async def set_aside_unfinished(self) -> None:
        """Give the half-written files names that are not synced. Their old versions show again."""
        for path in self.paths():
            try:
                async with self._overlay.changing():
                    self._set_aside(path)
            except OSError as error:
                _log.warning("cannot set an unfinished save aside", path=path, reason=str(error))

    def _set_aside(self, path: str) -> None:
        ledger, name = self._overlay.ledger, local.name(path)
        with SafeRoot(self._backing, ledger.journal.tag or "") as root:
            if not PathFilter(root, Ignore.parse()).includes(path, is_folder=False):
                return
        start = os.fsencode(name)[:_MAX_NAME_BYTES].decode(errors="ignore")
        new_name = f".#{start}.unfinished-{randomness.token_hex(2)}"  # ignored, as a lock file is
        ledger.online.remove_unlinked([path])
        with self._overlay.parent_directory(path) as folder:
            files.rename_no_replace(name, new_name, folder, folder)
        _log.warning(
            "the mount was stopped during a save; the incomplete file is kept, but not uploaded",
            path=path,
            kept_as=local.sibling(path, new_name),
        )
