"""Requests the chunks of one download from its peer, `MAX_BATCHES_IN_FLIGHT` batches at a time.

`cluster.pull.downloads` decides which chunks each request may ask for.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from aeorsync.cluster.pull.downloads import SMALL_BATCH_BYTES, ChunkSource, Claim, Download
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.task_group import loop_time, task_group
from aeorsync.wire.limits import MIB

BATCH_IDS: Final = 1000
BATCH_BYTES: Final = 8 * MIB
MAX_BATCHES_IN_FLIGHT: Final = 3
BATCH_TARGET_S: Final = 1.0
"""Time that one batch should take."""

BatchRequest = Callable[[PeerClient, list[bytes]], Awaitable[None]]
"""Requests some chunks from a peer, and stores those that arrive."""


async def transfer_chunks(download: Download, remote: PeerClient, request: BatchRequest) -> None:
    """Return when each missing chunk has arrived from some source, or ``remote`` lacks it."""
    source = new_source(download)

    async def work() -> None:
        while download.missing:
            claim = download.claim_free(source) or download.claim_overdue(source)
            if claim is None:
                await download.wait(source)
                continue
            try:
                await request_claim(claim, remote, request)
                if not claim.is_taken_over:
                    download.give_up(claim.names)
            finally:
                download.downloads.release(claim)

    await task_group(*(work() for _ in range(min(MAX_BATCHES_IN_FLIGHT, len(download.missing)))))


def new_source(download: Download) -> ChunkSource:
    """Return the state of a peer that has not sent anything for this download yet."""
    is_divided = download.downloads.is_worth_dividing(sum(download.missing.values()))
    first_bytes = SMALL_BATCH_BYTES if is_divided else BATCH_BYTES
    return ChunkSource(first_bytes, BATCH_BYTES, BATCH_IDS, BATCH_TARGET_S)


async def request_claim(claim: Claim, remote: PeerClient, request: BatchRequest) -> None:
    """Request the chunks of a claim, until the response ends or the claim is taken over."""
    try:
        async with asyncio.timeout(None) as limit:
            claim.cancel_request = lambda: limit.reschedule(loop_time())
            await request(remote, claim.names)
    except TimeoutError:
        if not claim.is_taken_over:
            raise
    finally:
        claim.cancel_request = None
    if not claim.is_taken_over:
        claim.source.record_batch(claim.size, loop_time() - claim.began_at)
