"""Requests the chunks of one download from its peer, `MAX_BATCHES_IN_FLIGHT` batches at a time.

`cluster.pull.downloads` decides which chunks each request may ask for.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from aeorsync.node.cluster.pull.downloads import Download
from aeorsync.node.cluster.pull.sources import SMALL_BATCH_BYTES, ChunkSource, Claim
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.task_group import loop_time, task_group
from aeorsync.wire.limits import MIB

BATCH_IDS: Final = 1000
BATCH_BYTES: Final = 8 * MIB
MAX_BATCHES_IN_FLIGHT: Final = 3
BATCH_TARGET_S: Final = 1.0
"""Time that one batch should take."""
_FIRST_BATCH_BYTES: Final = MIB
"""The first batches of a long download measure the line, and do not occupy a slow one for long."""
_MIN_DIVIDED_BATCHES: Final = 4 * MAX_BATCHES_IN_FLIGHT
"""With this many batches, no source holds more than a quarter of a download at a time."""

BatchRequest = Callable[[PeerClient, Claim], Awaitable[None]]
"""Requests the chunks of a claim from a peer, and stores those that arrive."""


def new_source(remote: PeerClient, first_bytes: int, max_bytes: int) -> ChunkSource:
    """Return the state of a peer that has not sent anything for a download yet."""
    max_bytes = min(max_bytes, BATCH_BYTES)
    return ChunkSource(min(first_bytes, max_bytes), max_bytes, BATCH_IDS, BATCH_TARGET_S, remote)


class ChunkTransfer:
    """Requests the chunks of one download from its peer. Used by one task and its child tasks."""

    def __init__(self, download: Download, remote: PeerClient, request: BatchRequest) -> None:
        self.download = download
        self.remote = remote
        self._request = request
        self.source = self.choose_batch_sizes()

    def choose_batch_sizes(self) -> ChunkSource:
        """Return the peer's initial state. In a divided download, its batches are small."""
        if not self.download.is_worth_dividing:
            is_long = self.download.missing_bytes > BATCH_BYTES
            first_bytes = _FIRST_BATCH_BYTES if is_long else BATCH_BYTES
            return new_source(self.remote, first_bytes, BATCH_BYTES)
        part_bytes = self.download.missing_bytes // _MIN_DIVIDED_BATCHES
        return new_source(self.remote, SMALL_BATCH_BYTES, max(SMALL_BATCH_BYTES, part_bytes))

    async def run(self) -> None:
        """Return when each missing chunk has arrived from some source, or the peer lacks it."""
        count = min(MAX_BATCHES_IN_FLIGHT, len(self.download.missing))
        if count:
            await task_group(*(self._fetch_from_peer() for _ in range(count)))

    async def _fetch_from_peer(self) -> None:
        download = self.download
        while download.missing:
            if download.wait_for_line is not None:
                await download.wait_for_line()
            claim = download.claim_free(self.source)
            if claim is None:
                claim = await self.find_more_work()
            if claim is None:
                continue
            try:
                await self.request_claim(claim, self.remote)
                if not claim.is_taken_over:
                    # The response is complete, so the peer lacks whatever is still missing.
                    download.abandon(claim.names)
            finally:
                download.downloads.release(claim)

    async def find_more_work(self) -> Claim | None:
        """Called when no chunk is free. Take over a claim, or wait and then return None."""
        return await self.download.replace_or_wait(self.source)

    async def request_claim(self, claim: Claim, remote: PeerClient) -> None:
        """Request the chunks of a claim, until the response ends or the claim is taken over."""
        try:
            # This timeout expires only on a takeover. It cancels the request, but not the task.
            async with asyncio.timeout(None) as timeout:
                claim.cancel_request = lambda: timeout.reschedule(loop_time())
                await self._request(remote, claim)
        except TimeoutError:
            if not claim.is_taken_over:
                raise
        finally:
            claim.cancel_request = None
        if not claim.is_taken_over:
            claim.source.record_batch(claim)
