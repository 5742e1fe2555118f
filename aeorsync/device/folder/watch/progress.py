"""Reports how much of a folder is not in sync yet.

That includes paths that wait for a pass, the rest of a running pass, the backlog, files that a
program is writing, and running transfers of large files. A folder is never reported as in sync
before all of that is done.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Sized
from contextlib import asynccontextmanager
from typing import Final

from aeorsync.device.folder.ledger.backlog import Backlog
from aeorsync.device.folder.model.events import (
    DelayReason,
    Event,
    Late,
    PassEnded,
    PassStarted,
    Phase,
    Progress,
    Report,
    Waiting,
)
from aeorsync.device.folder.transfers import Transfer, TransferManager
from aeorsync.runtime.concurrency.pace import Pace
from aeorsync.runtime.concurrency.task_group import cancel_and_wait, loop_time

REPORT_INTERVAL_S: Final = 0.25
_MIN_REPORTED_PASS_S: Final = 0.5
"""Passes shorter than this are not reported as outstanding work."""
_ROUTINE_SCAN_S: Final = 30.0
"""Extra time for the periodic scan of an idle folder, which rarely finds anything."""
_BYTES_REPORT_INTERVAL_S: Final = 1.0
_MAX_LISTED_PATHS: Final = 20
_DELAY_REASONS: Final = {Phase.PUSH: DelayReason.SENDING, Phase.PULL: DelayReason.FETCHING}


class ProgressMeter:
    """Counts the outstanding work of one folder. Use it from a single event loop."""

    def __init__(
        self,
        traffic: TransferManager,
        report: Report,
        queued_paths: Sized = (),
        paths_being_written: Callable[[], Collection[str]] = tuple,
        pace: Pace | None = None,
        *,
        backlog: Backlog | None = None,
    ) -> None:
        """Prepare the meter.

        If the folder is watched, ``queued_paths`` are the paths that wait for a pass, and
        ``paths_being_written`` returns those that a program is currently writing. Their
        watcher records activity in ``pace``, as the meter does while any work is left.
        """
        self._pace = pace or Pace()
        self._traffic = traffic
        self._backlog = backlog
        self._report = report
        self._queued_paths = queued_paths
        self._paths_being_written = paths_being_written
        self._reported, self._reported_at = Waiting(), 0.0
        self._began: float | None = None
        self._left: dict[Phase, int] = {}
        self._has_failed = False

    def record_failure(self) -> None:
        """Record that a pass has failed: waiting for the server is not a path that differs."""
        self._began, self._has_failed = None, True

    def on_event(self, event: Event) -> None:
        """Count an event of a pass, and pass it on."""
        match event:
            case PassStarted(reason):
                self._began = loop_time()
                if reason == "interval" and self._pace.is_idle:
                    self._began += _ROUTINE_SCAN_S
                self._pace.record_activity()
            case Progress(Phase.LISTING) if self._backlog:
                event = self._progress_of_slices(self._backlog)
            case Progress(phase, done, total):
                self._left[phase] = max(0, total - done)
                event = self._with_backlog(event)
            case PassEnded():
                self._began, self._has_failed = None, False
                self._left.clear()
                # Report first what is left: the end of a pass must not look like "in sync".
                self._report_waiting()
            case _:
                pass
        self._report(event)
        if self._backlog and isinstance(event, PassStarted):
            self._report(self._progress_of_slices(self._backlog))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Report]:
        """Report outstanding work during the block. Yields the callback for pass events."""
        task = asyncio.create_task(self._report_periodically())
        try:
            yield self.on_event
        finally:
            await cancel_and_wait([task])

    def _progress_of_slices(self, backlog: Backlog) -> Progress:
        """Return the progress of all slices, for a pass that has not transferred anything yet."""
        phase = Phase.PULL if backlog.left[False].paths else Phase.PUSH
        return self._with_backlog(Progress(phase, 0, 0))

    def _with_backlog(self, event: Progress, *, is_of_queue: bool = False) -> Progress:
        """Return the progress of a slice, or of the large transfers, as that of all slices."""
        if not self._backlog or event.phase not in _DELAY_REASONS:
            return event
        is_local = event.phase is Phase.PUSH
        taken, left = self._backlog.done[is_local], self._backlog.left[is_local]
        if not left.paths:
            return event
        queue = list(self._traffic.uploads if is_local else self._traffic.downloads)
        files_done = taken.paths - len(queue)
        bytes_done = taken.size - sum(one.size - one.bytes_done for one in queue)
        if not is_of_queue:
            files_done += event.files_done
            bytes_done += event.bytes_done
        files, size = taken.paths + left.paths, taken.size + left.size
        return Progress(
            event.phase, min(max(files_done, 0), files), files, min(max(bytes_done, 0), size), size
        )

    async def _report_periodically(self) -> None:
        while True:
            if self._began is not None or self._reported.paths:
                self._pace.record_activity()
            await self._pace.wait_while_idle()
            await asyncio.sleep(REPORT_INTERVAL_S)
            for phase, queue in self._queues():
                if queue:
                    done, size = (
                        sum(one.bytes_done for one in queue),
                        sum(one.size for one in queue),
                    )
                    progress = Progress(phase, 0, len(queue), done, size)
                    self._report(self._with_backlog(progress, is_of_queue=True))
            self._report_waiting()

    def _report_waiting(self) -> None:
        now = self._count_outstanding()
        if self._began is not None and not now.paths:
            # The pass is processing these paths, so they are not done until it ends.
            return
        has_changed = _summary_without_bytes(now) != _summary_without_bytes(self._reported)
        # How many bytes are left changes all the time.
        if has_changed or (
            now != self._reported and loop_time() - self._reported_at >= _BYTES_REPORT_INTERVAL_S
        ):
            self._reported, self._reported_at = now, loop_time()
            self._report(now)

    def _count_outstanding(self) -> Waiting:
        late = [
            Late(one.path, _DELAY_REASONS[phase], one.bytes_done, one.size)
            for phase, queue in self._queues()
            for one in queue
        ]
        late += [Late(path, DelayReason.WRITING) for path in self._paths_being_written()]
        late.sort(key=lambda one: one.done - one.size)
        queued = len(self._queued_paths)
        now = loop_time()
        is_long = self._began is not None and now - self._began >= _MIN_REPORTED_PASS_S
        by_phase = dict(self._left)
        left = sum(one.size - one.done for one in late)
        if self._backlog is not None:
            for phase in _DELAY_REASONS:
                # It includes the running slice.
                amount = self._backlog.unsynced(is_local=phase is Phase.PUSH)
                by_phase[phase] = max(by_phase.get(phase, 0), amount.paths)
                left += amount.size
            if self._backlog.unsynced(is_local=False).paths:
                queued = 0  # nearly all of them are the files that the slices have just written
        paths_left = max(sum(by_phase.values()), int(is_long and not self._has_failed))
        listed = tuple(late[:_MAX_LISTED_PATHS])
        return Waiting(queued + len(late) + paths_left, left, listed, by_phase.get(Phase.PULL, 0))

    def _queues(self) -> Iterator[tuple[Phase, list[Transfer]]]:
        yield Phase.PUSH, list(self._traffic.uploads)
        yield Phase.PULL, list(self._traffic.downloads)


def _summary_without_bytes(waiting: Waiting) -> tuple[object, ...]:
    return waiting.paths, waiting.downloads, *((late.path, late.why) for late in waiting.late)
