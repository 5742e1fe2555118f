"""Buffers the usage counts of public links.

A use is written immediately, but at most once per second for each link, so that repeated downloads
cannot keep the disks of all nodes busy. Buffered uses are written a second later, and when the
node stops. A crash loses that second. Links with a download limit are never buffered.

A view changes only the time of the last use. It is always buffered, and noted once a minute.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from typing import Final
from uuid import UUID

from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.errors import AeorError
from aeorsync.node.api.state.partial_uploads import PartialUploads
from aeorsync.node.api.state.unfinished_downloads import UnfinishedDownloads
from aeorsync.node.api.state.unfinished_uploads import UnfinishedUploads
from aeorsync.node.storage.access.public_links import LinkUsage
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

_FLUSH_INTERVAL_S: Final = 1.0
_VIEW_INTERVAL_S: Final = 60.0
_log = get_logger(__name__)

UsageWriter = Callable[[KeyRecord, LinkUsage], "Future[None]"]
"""Stores the usage counts of a link in a commit."""


class LinkUsageBuffer:
    """The link uses that this process has not written yet. Used on a single event loop."""

    def __init__(self) -> None:
        """Start with an empty buffer."""
        self._buffered: dict[UUID, tuple[KeyRecord, LinkUsage]] = {}
        self._written: dict[UUID, float] = {}
        self._viewed: dict[UUID, float] = {}
        self._has_buffered = asyncio.Event()
        self._is_failing = False
        self.unfinished_downloads = UnfinishedDownloads()
        self.unfinished_uploads = UnfinishedUploads()
        self.partial_uploads = PartialUploads()

    async def count(self, key: KeyRecord, use: LinkUsage, now: float, write: UsageWriter) -> bool:
        """Count a use of a link. Return whether it is the link's first use in this second.

        Args:
            key: The link.
            use: How it was used.
            now: Monotonic seconds.
            write: Stores the counts.
        """
        if now - self._written.get(key.key_id, -_FLUSH_INTERVAL_S) < _FLUSH_INTERVAL_S:
            self._buffer(key, use)
            return False
        self._written = {
            name: at for name, at in self._written.items() if now - at < _FLUSH_INTERVAL_S
        }
        self._written[key.key_id] = now
        _, before = self._buffered.pop(key.key_id, (key, LinkUsage()))
        await self._write(key, before + use, write)
        return True

    def note_view(self, key: KeyRecord, now_ms: int, now: float) -> None:
        """Note that a visitor viewed a link's contents. ``now`` is in monotonic seconds."""
        if key.key_id in self._viewed and now - self._viewed[key.key_id] < _VIEW_INTERVAL_S:
            return
        self._viewed = {
            key_id: at for key_id, at in self._viewed.items() if now - at < _VIEW_INTERVAL_S
        }
        self._viewed[key.key_id] = now
        self._buffer(key, LinkUsage(last_used_at=now_ms))

    async def flush_periodically(self, write: UsageWriter) -> None:
        """Write buffered uses a second after they occur, until cancelled."""
        while True:
            await self._has_buffered.wait()
            await asyncio.sleep(_FLUSH_INTERVAL_S)
            await self.flush(write)

    async def flush(self, write: UsageWriter) -> None:
        """Write all buffered uses."""
        self._has_buffered.clear()
        for key_id in list(self._buffered):
            if due := self._buffered.pop(key_id, None):
                await self._write(*due, write)

    async def _write(self, key: KeyRecord, use: LinkUsage, write: UsageWriter) -> None:
        try:
            await blocking.await_result(write(key, use))
        except AeorError as error:  # a node that cannot write still serves its files
            if not self._is_failing:
                _log.warning(
                    "could not store the usage counts of public links; they stay buffered",
                    reason=error.message,
                )
            self._is_failing = True
            self._buffer(key, use)
        else:
            self._is_failing = False

    def _buffer(self, key: KeyRecord, use: LinkUsage) -> None:
        self._buffered[key.key_id] = key, self.buffered_uses(key.key_id) + use
        self._has_buffered.set()

    def buffered_uses(self, key_id: UUID) -> LinkUsage:
        """Return the uses of a link that are still to be written. Safe from any thread."""
        found = self._buffered.get(key_id)
        return LinkUsage() if found is None else found[1]
