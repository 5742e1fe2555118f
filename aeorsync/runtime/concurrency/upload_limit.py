"""Limits the rate at which a node sends bodies to all of its peers together.

Bodies are sent in slices, and take turns. Each receiver therefore sees steady progress, and does
not take this node for silent. There are two queues, which also take turns: one for small bodies,
and one for all others. A small body is thus not slowed by the number of large ones, and neither
kind can starve the other.
"""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator
from typing import Final

from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.concurrency.throttle import Throttle, extend_deadline

SMALL_BODY_BYTES: Final = 64 * 1024
"""A body counts as small until a part takes it beyond this size."""
_SMALL_BODY_WEIGHT: Final = 3
"""The slices of small bodies are this many times as large, which gives them most of the rate."""
_SLICES_PER_S: Final = 100
_MIN_SLICE_BYTES: Final = 1024
"""Smaller slices would consist largely of packet headers."""
_MAX_SLICE_BYTES: Final = 64 * 1024
_MIN_SLICES_PER_S: Final = 20
"""Overrides `_MIN_SLICE_BYTES`, so that turns come often even under a very low limit."""


class UploadLimit:
    """A rate that all bodies for peers share. Belongs to one event loop."""

    def __init__(self, rate: int) -> None:
        """Allow ``rate`` bytes per second, which must be positive."""
        self._throttle = Throttle(rate)
        min_bytes = min(_MIN_SLICE_BYTES, max(1, rate // _MIN_SLICES_PER_S))
        self._slice_bytes = min(max(rate // _SLICES_PER_S, min_bytes), _MAX_SLICE_BYTES)
        self._small_queue, self._large_queue = asyncio.Lock(), asyncio.Lock()

    async def pace(
        self, body: bytes | AsyncIterable[bytes], timer: asyncio.Timeout | None = None
    ) -> AsyncIterator[bytes]:
        """Yield a body in slices, each when it may be sent.

        ``timer`` is a deadline for the peer, which is extended by the time waited here.
        """
        total = 0
        async for part in _as_stream(body) if isinstance(body, bytes) else body:
            total += len(part)
            queue, size = self._large_queue, self._slice_bytes
            if total <= SMALL_BODY_BYTES:
                queue, size = self._small_queue, size * _SMALL_BODY_WEIGHT
            for at in range(0, len(part), size):
                piece, began_at = part[at : at + size], loop_time()
                async with queue:
                    await self._throttle.wait_for_bandwidth(len(piece))
                extend_deadline(timer, loop_time() - began_at)
                yield piece


async def _as_stream(body: bytes) -> AsyncIterator[bytes]:
    yield body
