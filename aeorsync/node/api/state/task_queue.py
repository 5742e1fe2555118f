"""Runs the background tasks of a node sequentially.

    POST ──> submit ──> stored durably ──> serve runs the task ──> the result is stored
                                              └── TaskControl: progress and cancellation

Only one task runs at a time. Each task reads or writes the whole store, so concurrent tasks would
be slower.
"""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from aeorsync.errors import AeorError, ConflictError, UnavailableError
from aeorsync.node.storage.records.tasks import ScheduleStore, Task, TaskStore
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger

_INTERNAL_ERROR_MESSAGE: Final = "something went wrong on this node; see its log for details"
_log = get_logger(__name__)


class TaskCancelledError(AeorError):
    """A caller cancelled the task."""

    def __init__(self) -> None:
        super().__init__("the task was cancelled")


@dataclass(slots=True)
class TaskControl:
    """Reports the progress of a running task, and asks it to stop. Safe from any thread."""

    now: Callable[[], float]  # the monotonic clock
    began: float = 0.0  # when the current step began, on the monotonic clock
    step: str | None = None
    done: int = 0
    total: int = 0  # units of the whole step; 0 if that is not known
    _cancelled: threading.Event = field(default_factory=threading.Event)

    def report_progress(self, step: str, done: int, total: int) -> None:
        """Set the progress; the task calls this. See `runtime.progress`."""
        if step != self.step:
            self.step, self.began = step, self.now()
        self.done, self.total = done, total

    def cancel(self) -> None:
        """Make the task stop at its next `raise_if_cancelled`."""
        self._cancelled.set()

    def raise_if_cancelled(self) -> None:
        """End the task here if it was cancelled, or the node is stopping."""
        blocking.raise_if_cancelled()
        if self._cancelled.is_set():
            raise TaskCancelledError

    @property
    def progress(self) -> float | None:
        """The completed fraction of the current step, from 0 to 1."""
        return min(1.0, self.done / self.total) if self.total else None

    @property
    def eta_ms(self) -> int | None:
        """Estimated milliseconds until the current step is done. None if unknown."""
        if not self.total or not self.done:
            return None
        return round((self.now() - self.began) * 1000 * max(0, self.total - self.done) / self.done)


TaskRunner = Callable[[Task, TaskControl], Awaitable[dict[str, Any]]]
StatusCallback = Callable[[Task], None]


class TaskQueue:
    """The task queue and schedule of a node. Used on a single event loop."""

    def __init__(self) -> None:
        self._wall: WallClock | None = None
        self._task_store: TaskStore | None = None
        self._schedule_store: ScheduleStore | None = None
        self._on_change: StatusCallback = lambda _: None
        self._wake = asyncio.Event()
        self._lock = asyncio.Lock()
        self._running: tuple[str, TaskControl] | None = None
        # The outcome of the last task, until it is written to the task's record.
        self._unsaved_outcome: tuple[str, dict[str, Any]] | None = None

    def open(
        self, store: TaskStore, cron: ScheduleStore, wall: WallClock, on_change: StatusCallback
    ) -> None:
        """Start accepting tasks. ``on_change`` is called whenever a task's status changes."""
        self._task_store, self._schedule_store, self._wall, self._on_change = (
            store,
            cron,
            wall,
            on_change,
        )

    @property
    def _store_and_clock(self) -> tuple[TaskStore, WallClock]:
        if self._task_store is None or self._wall is None:
            raise UnavailableError("this node is not accepting tasks right now; try again later")
        return self._task_store, self._wall

    @property
    def schedule(self) -> ScheduleStore:
        """The schedule of automatic tasks. Modify it only through `update_schedule`."""
        if self._schedule_store is None:
            raise UnavailableError(
                "the schedule of this node is not available right now; try again later"
            )
        return self._schedule_store

    async def update_schedule[T](self, change: Callable[[ScheduleStore], T]) -> T:
        """Update the schedule. The change is durable on return."""
        schedule = self.schedule
        async with self._lock:
            return await blocking.run(change, schedule)

    def all(self) -> list[Task]:
        """Return all tasks, newest first."""
        return self._store_and_clock[0].all()

    def get(self, task_id: str) -> Task:
        """Return one task."""
        return self._store_and_clock[0].get(task_id)

    def control(self, task_id: str) -> TaskControl | None:
        """Return the `TaskControl` of a task while it runs; None for any other."""
        return self._running[1] if self._running and self._running[0] == task_id else None

    async def submit(self, task_type: str, args: dict[str, Any], cron: str | None = None) -> Task:
        """Add a task to the queue; durable on return.

        Raises:
            ConflictError: Too many tasks wait.
            UnavailableError: The node runs no tasks now.
        """
        store, wall = self._store_and_clock
        async with self._lock:
            task = await blocking.run(store.add, task_type, args, wall.now_ms(), cron)
        self._on_change(task)
        self._wake.set()
        return task

    async def cancel(self, task_id: str) -> Task:
        """Cancel a pending or running task."""
        task = self.get(task_id)
        if not task.is_open:
            raise ConflictError(f"the task has already ended: its status is {task.status}")
        changed = await self._update_task(
            task_id, status="cancelled", completed_at=self._store_and_clock[1].now_ms()
        )
        control = self.control(task_id)
        if control is not None:
            control.cancel()
        return changed

    async def serve(self, run: TaskRunner) -> None:
        """Run the pending tasks sequentially, forever.

        Fails if a record cannot be written, and resumes at that point when it is called again.
        """
        store, _ = self._store_and_clock
        while True:
            if self._unsaved_outcome is not None:
                await self._update_task(self._unsaved_outcome[0], **self._unsaved_outcome[1])
                self._unsaved_outcome = None
            waiting = [task for task in reversed(store.all()) if task.status == "pending"]
            if waiting:
                await self._run_task(waiting[0], run)
            else:
                self._wake.clear()
                await self._wake.wait()

    async def _run_task(self, task: Task, run: TaskRunner) -> None:
        wall = self._store_and_clock[1]
        control = TaskControl(wall.monotonic)
        self._running = task.id, control
        try:
            task = await self._update_task(task.id, status="running", started_at=wall.now_ms())
            if task.status == "running":
                changes = await _run_for_outcome(run, task, control)
                changes |= {"completed_at": wall.now_ms(), "checkpoint": control.step}
                self._unsaved_outcome = task.id, changes
        finally:
            self._running = None

    async def _update_task(self, task_id: str, **changes: Any) -> Task:  # noqa: ANN401 - of Task
        """Change a task unless it has ended, and return it."""
        store, _ = self._store_and_clock
        async with self._lock:
            task = store.get(task_id)
            if not task.is_open:
                return task
            changed = replace(task, **changes)
            await blocking.run(store.save, changed)
        self._on_change(changed)
        return changed


async def _run_for_outcome(run: TaskRunner, task: Task, control: TaskControl) -> dict[str, Any]:
    """Run a task, and return the fields of its record that this changes.

    When the node stops, the task ends first. Its record still says that it is running.
    """
    try:
        return {"status": "completed", "result": await run(task, control)}
    except TaskCancelledError:
        return {"status": "cancelled"}
    except AeorError as error:
        return {"status": "failed", "error": error.message}
    except Exception as error:  # noqa: BLE001 - the next task has to run all the same
        _log.error("task failed", task=task.task_type, id=task.id, exc_info=error)
        return {"status": "failed", "error": _INTERNAL_ERROR_MESSAGE}
