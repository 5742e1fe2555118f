"""Runs a reader beside a cycle, from the moment at which the cycle turns out to be slow.

The reader records no cursor, adds no knowledge and makes no joining node a voter. The cycle later
reads the same entries again, so the reader may fail or be cancelled at any moment.

Reading twice costs processor time, so the reader starts only if one of these holds:

- In `_SLOW_CHECKS` checks in a row, the files of one page needed over `SLOW_S` more.
- The cycle has run for `SLOW_S`, and the sender has made a change since it began.
- The cycle has run for `LONG_S`.
"""

import asyncio
from collections.abc import Awaitable, Callable
from copy import copy
from typing import Final

from msgspec.structs import replace

from aeorsync.core.globs import Filter
from aeorsync.errors import AeorError
from aeorsync.node.cluster.peers.sync_stats import CycleProgressTracker
from aeorsync.node.cluster.pull.cycle import CycleReport, PeerContext
from aeorsync.runtime.concurrency.task_group import cancel_and_wait, loop_time
from aeorsync.runtime.concurrency.throttle import PriorityThrottle
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import KIB

CHECK_INTERVAL_S: Final = 0.25
SLOW_S: Final = 1.0
LONG_S: Final = 10.0
_SLOW_CHECKS: Final = 2
MIN_SLOW_BYTES: Final = 256 * KIB
RETRY_S: Final = 5.0
ALL_FILES: Final = ("/**",)
"""Excluding these leaves the cluster's records, which pass every filter."""
ONLY_RECORDS: Final = Filter.parse(None, ALL_FILES)

_log = get_logger(__name__)


class Overtaking:
    """The state that a cycle shares with its reader. Belongs to one event loop.

    Attributes:
        cycle: The context of the cycle.
        news: Set when the sender has changes that the reader has not read.
    """

    def __init__(self, cycle: PeerContext, news: asyncio.Event) -> None:
        self.cycle = cycle
        self.news = news
        self._done = CycleReport()

    def make_context(self) -> PeerContext:
        """Return a context that waits for neither the claims nor the bandwidth of the cycle."""
        remote = copy(self.cycle.remote)
        remote.throttle = PriorityThrottle(self.cycle.remote.throttle)
        return replace(
            self.cycle,
            remote=remote,
            wants_knowledge=False,
            progress=CycleProgressTracker(self.cycle.progress),
            downloads=self.cycle.downloads.overtaking,
            merged_roots=None,
        )

    def count(self, done: CycleReport) -> None:
        """Count work of the reader, which the cycle's report will include."""
        self._done = _add_counts(self._done, done)

    async def run[R: CycleReport](
        self,
        cycle: Callable[[], Awaitable[R]],
        reader: Callable[[Overtaking], Awaitable[None]],
    ) -> R:
        """Run a cycle, and beside it ``reader``, which is cancelled when the cycle ends."""
        task = asyncio.create_task(self._read_when_slow(reader))
        try:
            report = await cycle()
        finally:
            await cancel_and_wait([task])
        if not task.cancelled():
            task.result()
        return _add_counts(report, self._done) if self._done.changed else report

    async def _read_when_slow(self, reader: Callable[[Overtaking], Awaitable[None]]) -> None:
        await self._wait_until_slow()
        while True:
            try:
                return await reader(self)
            except AeorError as error:
                _log.info("changes could not overtake a transfer", why=error.message)
            await asyncio.sleep(RETRY_S)

    async def _wait_until_slow(self) -> None:
        progress, began_at = self.cycle.progress, loop_time()
        await asyncio.sleep(CHECK_INTERVAL_S)
        self.news.clear()  # most likely the cycle has read these itself
        slow_checks = 0
        while slow_checks < _SLOW_CHECKS:
            age_s = loop_time() - began_at
            if age_s >= (SLOW_S if self.news.is_set() else LONG_S):
                return
            total_bytes, remaining_bytes = progress.total_bytes, progress.remaining_bytes
            await asyncio.sleep(CHECK_INTERVAL_S)
            speed = (remaining_bytes - progress.remaining_bytes) / CHECK_INTERVAL_S
            is_slow = progress.remaining_bytes > max(MIN_SLOW_BYTES, speed * SLOW_S)
            is_same_page = progress.total_bytes == total_bytes
            slow_checks = slow_checks + 1 if is_slow and is_same_page else 0


def _add_counts[R: CycleReport](report: R, other: CycleReport) -> R:
    return replace(
        report,
        changed=report.changed + other.changed,
        files=report.files + other.files,
        conflicts=report.conflicts + other.conflicts,
        chunks=report.chunks + other.chunks,
        bytes=report.bytes + other.bytes,
    )
