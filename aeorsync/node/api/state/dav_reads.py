"""Commits the reads of WebDAV clients in batches, at most one commit a second.

The first read after a pause is committed immediately, later ones within a second, and the rest
when the node stops. No response waits for that. A crash loses at most the last second.
"""

import asyncio
from functools import partial
from typing import Final

from aeorsync.errors import AeorError
from aeorsync.node.storage.records.dav_reads import PendingReads, ReadBatch, ReadRecord, save_batch
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

_INTERVAL_S: Final = 1.0
_log = get_logger(__name__)


class DavReads:
    """Holds the reads that are not committed yet. Belongs to one event loop."""

    def __init__(self, repository: Repository) -> None:
        self.pending = PendingReads()
        self._repository = repository
        self._has_pending = asyncio.Event()
        self._is_failing = False
        # The last batch stays pending until the next one: a request may have an older view.
        self._committed: ReadBatch = {}

    def add(self, owner: bytes, read: ReadRecord) -> None:
        """Record a read. This process uses it from now on, others after the next commit."""
        self.pending.add(owner, read)
        self._has_pending.set()

    async def run(self) -> None:
        """Commit pending reads until cancelled."""
        while True:
            await self._has_pending.wait()
            await self.flush()
            await asyncio.sleep(_INTERVAL_S)

    async def flush(self) -> None:
        """Commit all pending reads. If that is not possible, they wait until the next read."""
        self._has_pending.clear()
        self.pending.discard(self._committed)
        batch = self.pending.batch()
        # The last space of a full disk is for deletions and garbage collection.
        if not batch or not await blocking.run(self._repository.store.disk_space.available_bytes):
            return
        try:
            await blocking.await_result(self._repository.commit(partial(save_batch, batch)))
        except AeorError as error:  # a node that cannot write still serves its files
            if not self._is_failing:
                _log.warning(
                    "could not record which versions WebDAV clients have read",
                    reason=error.message,
                )
            self._is_failing = True
        else:
            self._is_failing = False
            self._committed = batch
