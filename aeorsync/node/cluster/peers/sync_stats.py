"""Monitors sync cycles: progress, cancellation, history and counters.

    report = await stats.run_and_record(record, "pull", partial(run_cycle, context))

A *routine* cycle is one that no user requested. It gets a row in the history only if it transfers,
changes or rejects something, or fails. An idle cluster therefore writes no history.

A cycle that changed something or failed also produces an event. The event is added to
`SyncStats.events`, which keeps the last `MAX_EVENTS`, and the listeners are called.
"""

import asyncio
from bisect import bisect_right
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from itertools import accumulate
from typing import Final, Protocol

import msgspec

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.paths import from_key, is_system
from aeorsync.core.versions import Content
from aeorsync.errors import AeorError
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.storage.records.sync_history import (
    DIRECTIONS,
    MAX_TEXT,
    CycleRow,
    Direction,
    Status,
    SyncHistory,
)
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.redact import redact
from aeorsync.wire.node_reports import BatchProgress
from aeorsync.wire.peer_states import CycleProgress
from aeorsync.wire.peers import ReportedCycle

MAX_EVENTS: Final = 256
MAX_PEERS: Final = 256
"""Maximum number of (peer, direction) pairs with totals; the oldest is dropped first."""
_MIN_SPEED_SAMPLE_MS: Final = 2000


class CycleCounts(Protocol):
    """The fields that the statistics need from a pull or push report."""

    @property
    def entries_sent(self) -> int:
        """Entries that were sent."""

    @property
    def files(self) -> int:
        """Files that changed, deleted ones included."""

    @property
    def skipped(self) -> int:
        """Entries that were sent although the receiver had them."""

    @property
    def bytes(self) -> int:
        """Bytes of chunks, as they were sent."""

    @property
    def changed(self) -> int:
        """Entries that changed."""

    @property
    def conflicts(self) -> int:
        """How many of them are in conflict."""

    @property
    def problem_summary(self) -> str | None:
        """A one-sentence summary of the rejected entries; None if there are none."""


class SyncCompleted(msgspec.Struct, frozen=True):
    """The payload of ``syncs_completed``."""

    peer_node_id: int
    direction: str
    operations_applied: int
    conflicts_detected: int


class SyncFailed(msgspec.Struct, frozen=True):
    """The payload of ``syncs_failed``."""

    peer_node_id: int
    direction: str
    error: str
    consecutive_failures: int


class PeerChanged(msgspec.Struct, frozen=True):
    """The payload of ``peers_changed``; see `wire.peer_states.PeerState`."""

    peer_node_id: int
    state: str
    presence: str


@dataclass(frozen=True, slots=True)
class SyncEvent:
    """The event of a cycle that changed something or failed, or of a connection that changed."""

    # 1, 2, 3, ... since the start.
    number: int
    kind: str
    at_ms: int
    payload: SyncCompleted | SyncFailed | PeerChanged


@dataclass(slots=True)
class CycleTotals:
    """Totals of all cycles with one peer in one direction since the node started."""

    cycles: dict[Status, int] = field(default_factory=dict)
    bytes: int = 0  # of chunks
    files: int = 0  # files that changed
    failures: int = 0  # cycles that failed in a row, up to the last one


class CycleStopped(msgspec.Struct, frozen=True):
    """A sync cycle that a user cancelled.

    Attributes:
        node_id: The peer's node id.
        direction: ``pull`` or ``push``.
    """

    node_id: int
    direction: str


class InterruptedReport(msgspec.Struct, frozen=True):
    """The partial report of a cancelled cycle; see `cluster.pull.cycle.CycleReport`."""

    files: int
    bytes: int
    problem_summary: str
    entries_sent: int = 0
    skipped: int = 0
    changed: int = 0
    conflicts: int = 0


class CycleStoppedError(AeorError):
    """A user cancelled the cycle; ``report`` has what was transferred until then."""

    def __init__(self, files: int, size: int) -> None:
        super().__init__("stopped by a person; the next run resumes from there")
        self.report = InterruptedReport(files, size, self.message)


class CycleProgressTracker:
    """The transfer progress of one cycle. Belongs to the event loop.

    A cycle discovers its files page by page, so the totals grow until the last page.
    """

    def __init__(self, overtaken: CycleProgressTracker | None = None) -> None:
        """``overtaken`` is the cycle that this transfer passes, whose `sent` includes it."""
        self._overtaken = overtaken
        self.remaining_bytes = 0  # bytes still to come of the files planned so far
        self.sent = 0  # bytes of the chunks that were transferred, as they were sent
        self.on_transfer: Callable[[], None] = lambda: None  # called by `start_files`
        self.total_bytes = 0  # of all files planned so far
        self._page_bytes = 0
        self._has_line = asyncio.Event()
        self._has_line.set()
        self._before = 0
        self._keys: list[bytes] = []
        self._ends: list[int] = []
        self._limit = asyncio.Timeout(None)

    def start_files(self, files: Mapping[Content, bytes]) -> None:
        """Start the next files, each with one of its tree keys; all earlier files are done."""
        self.on_transfer()
        self._before += len(self._keys)
        self._keys = list(files.values())
        _, *self._ends = accumulate((file.size for file in files), initial=self.total_bytes)
        self.remaining_bytes = self._page_bytes = sum(file.size for file in files)
        self.total_bytes += self.remaining_bytes

    def record_transfer(self, size: int, sent: int) -> None:
        """Count transferred chunks by their uncompressed size and their size on the wire."""
        self.remaining_bytes = max(0, self.remaining_bytes - size)
        self.sent += sent
        if self._overtaken is not None:
            self._overtaken.sent += sent

    def set_yielding(self, *, is_yielding: bool) -> None:
        """Set whether the cycle leaves the line to a smaller transfer that overtakes it."""
        if is_yielding:
            self._has_line.clear()
        else:
            self._has_line.set()

    async def wait_for_line(self) -> None:
        """Wait until the cycle may start another batch of chunks."""
        await self._has_line.wait()

    def current_state(self, direction: str, started_at: int) -> CycleProgress | None:
        """Return the current progress; None while there is nothing to transfer."""
        if not self._keys:
            return None
        done = self.total_bytes - self.remaining_bytes
        at = bisect_right(self._ends, done)
        path = from_key(self._keys[min(at, len(self._keys) - 1)])
        return CycleProgress(
            direction=direction,
            files_done=self._before + at,
            files_total=self._before + len(self._keys),
            bytes_done=done,
            bytes_total=self.total_bytes,
            path=None if is_system(path) else path,
            started_at=started_at,
            bytes_sent=self.sent,
        )

    def page_progress(self, took_ms: int) -> BatchProgress | None:
        """Return the progress of the current page; None while there is nothing to transfer."""
        if not self._keys:
            return None
        files_done = bisect_right(self._ends, self.total_bytes - self.remaining_bytes)
        return BatchProgress(
            files=len(self._keys),
            size=self._page_bytes,
            files_left=len(self._keys) - files_done,
            bytes_left=self.remaining_bytes,
            bytes_per_s=self.sent * 1000 // took_ms if took_ms >= _MIN_SPEED_SAMPLE_MS else 0,
        )

    async def run[T](self, cycle: Callable[[], Awaitable[T]]) -> T:
        """Run the cycle once, until it ends or `stop` is called.

        Raises `CycleStoppedError` after `stop`. The changes that the cycle had applied are kept.
        """
        try:
            async with self._limit:
                return await cycle()
        except TimeoutError as error:
            if self._limit.expired():
                raise CycleStoppedError(self._before, self.sent) from error
            raise

    def stop(self) -> bool:
        """Stop the cycle; return False if it has ended, or was stopped before."""
        try:
            self._limit.reschedule(loop_time())
        except RuntimeError:
            return False
        return True


class _HistoryRow:
    """The row of one cycle in the history. It does not exist until `create` is called."""

    def __init__(
        self, history: SyncHistory, peer: PeerConnectionRecord, direction: Direction, now_ms: int
    ) -> None:
        self._history = history
        self._insert = partial(history.begin_cycle, peer.peer_id, peer.address, direction, now_ms)
        self._id: Future[int] | None = None

    def create(self) -> None:
        """Insert the row in the background, unless that was done before."""
        if self._id is None:
            self._id = blocking.submit(self._insert)

    async def finish(
        self, now_ms: int, status: Status, report: CycleCounts | None, error: str | None
    ) -> None:
        """Store the result of the cycle, if the row was created."""
        if self._id is None:
            return
        await blocking.run(
            self._history.end_cycle,
            await blocking.await_result(self._id),
            now_ms=now_ms,
            status=status,
            files=report.files if report else 0,
            skipped=report.skipped if report else 0,
            bytes=report.bytes if report else 0,
            error=error,
        )


class SyncStats:
    """Counts the cycles of one node. Belongs to the event loop."""

    def __init__(self, history: SyncHistory | None = None, wall: WallClock | None = None) -> None:
        """Begin with empty sums; without a history, one is kept in memory."""
        self.history = history or SyncHistory(None)
        # By node id of the peer and direction.
        self.sums = BoundedDict[tuple[int, Direction], CycleTotals](MAX_PEERS)
        self.events: deque[SyncEvent] = deque(maxlen=MAX_EVENTS)  # the last events, oldest first
        self.pulled_bytes = 0  # of the chunks of all finished pulls
        self._wall = wall or SystemClock()
        self._number = 0
        self._listeners: list[Callable[[], None]] = []
        self._running: dict[tuple[int, Direction], tuple[int, CycleProgressTracker]] = {}

    @property
    def last_event_number(self) -> int:
        """Number of the last event."""
        return self._number

    def listen(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` after each new event in `events`."""
        self._listeners.append(listener)

    def progress(self, peer: int) -> CycleProgress | None:
        """Return the progress of the cycle with a peer; None if no files are in transfer."""
        told = (
            run[1].current_state(direction, run[0])
            for direction in DIRECTIONS
            if (run := self._running.get((peer, direction)))
        )
        return next(filter(None, told), None)

    def page_progress(self, direction: Direction, now_ms: int) -> dict[int, BatchProgress]:
        """Return the progress of the pages that are being pulled or pushed, by peer."""
        pages = {
            peer: tracker.page_progress(now_ms - started_at)
            for (peer, its_direction), (started_at, tracker) in self._running.items()
            if its_direction == direction
        }
        return {peer: page for peer, page in pages.items() if page is not None}

    def is_idle(self) -> bool:
        """Return whether no cycle is running. Safe from any thread."""
        return not self._running

    def stop(self, peer: int) -> list[Direction]:
        """Stop the running cycles with a peer, and return their directions."""
        return [
            direction
            for direction in DIRECTIONS
            if (run := self._running.get((peer, direction))) and run[1].stop()
        ]

    async def run_and_record[R: CycleCounts](
        self,
        connection: PeerConnectionRecord,
        direction: Direction,
        cycle: Callable[[], Awaitable[R]],
        progress: CycleProgressTracker | None = None,
        *,
        is_routine: bool = False,
        is_enquiry: bool = False,
        tell: Callable[[ReportedCycle], None] | None = None,
    ) -> R:
        """Run a cycle, record its result, and return its report or raise its error.

        The history row is created concurrently, so the cycle does not wait for it. A cycle that
        only checks for work (``is_enquiry``) is routine, and is not even counted unless there was
        work. ``tell`` reports a cycle that changed or rejected something to the peer.
        """
        peer, began_ms = connection.peer_id, self._wall.now_ms()
        row = _HistoryRow(self.history, connection, direction, began_ms)

        async def end(report: CycleCounts) -> None:
            await self._record_report(peer, direction, row, report)
            took_ms = max(0, self._wall.now_ms() - began_ms)
            has_rejections = report.entries_sent > 0 and report.problem_summary is not None
            if tell is not None and (report.files or report.changed or has_rejections):
                counts = report.files, report.skipped, report.bytes
                tell(ReportedCycle(direction, took_ms, *counts, report.problem_summary))

        progress = progress or CycleProgressTracker()
        progress.on_transfer = row.create
        if not (is_routine or is_enquiry):
            row.create()
        run = self._running[peer, direction] = began_ms, progress
        try:
            report = await progress.run(cycle)
        except CycleStoppedError as stopped:
            await end(stopped.report)
            raise
        except BaseException as error:
            if not is_enquiry:
                row.create()
            await self._record_failure(peer, direction, row, error)
            raise
        finally:
            if self._running.get((peer, direction)) is run:
                del self._running[peer, direction]
        if is_enquiry and not report.entries_sent:
            return report
        await end(report)
        return report

    def record_peer_cycles(self, peer: int, address: str, cycles: Sequence[ReportedCycle]) -> None:
        """Record cycles that a peer ran with this node, as this node sees them. Blocking."""
        now_ms = self._wall.now_ms()
        self.history.add(
            CycleRow(
                id=0,
                peer=peer,
                address=address,
                direction="push" if cycle.direction == "pull" else "pull",
                started_at=max(0, now_ms - cycle.duration_ms),
                duration_ms=cycle.duration_ms,
                files=cycle.files,
                skipped=cycle.skipped,
                bytes=cycle.bytes,
                status="success" if cycle.error is None else "partial",
                error=None if cycle.error is None else redact(cycle.error)[:MAX_TEXT],
            )
            for cycle in cycles
        )

    async def _record_failure(
        self, peer: int, direction: Direction, row: _HistoryRow, error: BaseException
    ) -> None:
        sums = self._count_cycle(peer, direction, "failed")
        sums.failures += 1
        await row.finish(self._wall.now_ms(), "failed", None, _failure_reason(error))
        if isinstance(error, AeorError):
            failed = SyncFailed(peer, direction, error.message, sums.failures)
            self.publish("syncs_failed", failed)

    async def _record_report(
        self, peer: int, direction: Direction, row: _HistoryRow, report: CycleCounts
    ) -> None:
        status: Status = "success" if report.problem_summary is None else "partial"
        sums = self._count_cycle(peer, direction, status)
        sums.failures = 0
        sums.bytes += report.bytes
        sums.files += report.files
        if direction == "pull":
            self.pulled_bytes += report.bytes
        if report.changed or report.problem_summary is not None:
            row.create()
        await row.finish(self._wall.now_ms(), status, report, report.problem_summary)
        if report.changed:
            done = SyncCompleted(peer, direction, report.changed, report.conflicts)
            self.publish("syncs_completed", done)

    def _count_cycle(self, peer: int, direction: Direction, status: Status) -> CycleTotals:
        sums = self.sums.setdefault((peer, direction), CycleTotals())
        sums.cycles[status] = sums.cycles.get(status, 0) + 1
        return sums

    def publish(self, kind: str, payload: SyncCompleted | SyncFailed | PeerChanged) -> None:
        """Add an event to `events` and call the listeners."""
        self._number += 1
        self.events.append(SyncEvent(self._number, kind, self._wall.now_ms(), payload))
        for listener in self._listeners:
            listener()


def _failure_reason(error: BaseException) -> str:
    if isinstance(error, AeorError):
        return error.message
    if isinstance(error, asyncio.CancelledError):
        return "the cycle was interrupted: the peer connection was lost, or this node closed it"
    return "this is a bug; see the log for details"
