"""Stores a node's background tasks, and its schedule of recurring tasks.

Both are local records and do not replicate: each node has its own.

    pending ── running ── completed | failed
       └──────────┴────── cancelled
                  └────── interrupted: the node stopped meanwhile; set at its next start

The last `MAX_ENDED` tasks that ended are kept.
"""

from typing import Any, Final, Literal

import msgspec
from msgspec.structs import replace

from aeorsync.core.schedule import check_schedule
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.store.base import MAINTENANCE_NOTES
from aeorsync.node.storage.store.local_records import FLAG, LocalRecord, LocalRecordMap, as_json
from aeorsync.runtime import randomness

MAX_ENDED: Final = 200
MAX_WAITING: Final = 100
MAX_ITEMS: Final = 100
MAX_ID: Final = 64
_HAS_DEFAULT_ITEMS: Final = LocalRecord(MAINTENANCE_NOTES, "timetable", FLAG)
"""Flag that `DEFAULT_ITEMS` were added to the schedule."""

Status = Literal["pending", "running", "completed", "failed", "cancelled", "interrupted"]
OPEN_STATUSES: Final[tuple[Status, ...]] = ("pending", "running")


class Task(msgspec.Struct, frozen=True, kw_only=True):
    """A background task, which runs once. Times are milliseconds since the Unix epoch."""

    id: str
    task_type: str  # the type of work, such as `gc`
    args: dict[str, Any] = {}
    status: Status = "pending"  # its status; see the top of this module
    created_at: int
    started_at: int | None = None
    completed_at: int | None = None  # when it ended, with or without success
    error: str | None = None
    # A short name of the current step, or of the last step if the task has ended.
    checkpoint: str | None = None
    result: dict[str, Any] | None = None
    cron: str | None = None  # id of its schedule item; None if added by a client

    @property
    def is_open(self) -> bool:
        """Whether the task is pending or running."""
        return self.status in OPEN_STATUSES


_TASKS: Final = LocalRecordMap("tasks", as_json(Task))


class CronItem(msgspec.Struct, frozen=True, kw_only=True):
    """A schedule item, which adds a task at regular times."""

    id: str
    task_type: str  # the type of work, such as `gc`
    schedule: str  # a cron expression, in UTC
    args: dict[str, Any] = {}
    enabled: bool = True


_CRON: Final = LocalRecordMap("cron", as_json(CronItem))
DEFAULT_ITEMS: Final = (
    CronItem(id="cleanup", task_type="cleanup", schedule="0 * * * *"),
    CronItem(id="gc", task_type="gc", schedule="0 3 * * *"),
)
"""The schedule of a new node."""


class TaskStore:
    """The tasks of one node. Blocking and not thread-safe."""

    def __init__(self, repository: PlainRepository, now_ms: int) -> None:
        """Read all tasks. Tasks that were running when the node stopped become interrupted."""
        self._repository = repository
        self._tasks: dict[str, Task] = {}
        found = _TASKS.all(repository).values()
        for task in sorted(found, key=lambda task: (task.created_at, task.id)):
            self._tasks[task.id] = task
            if task.status == "running":
                text = "the node stopped while the task was running; start the task again"
                self.save(replace(task, status="interrupted", completed_at=now_ms, error=text))

    def all(self) -> list[Task]:
        """Return all tasks, latest first."""
        return list(reversed(self._tasks.values()))

    def get(self, task_id: str) -> Task:
        """Return a task by id. Raises `NotFoundError` if there is no such task."""
        task = self._tasks.get(task_id)
        if task is None:
            raise NotFoundError(f"there is no task {task_id[:MAX_ID]}")
        return task

    def add(
        self, task_type: str, args: dict[str, Any], now_ms: int, cron: str | None = None
    ) -> Task:
        """Add a new task; durable on return.

        Raises `ConflictError` if too many tasks are waiting.
        """
        if sum(task.is_open for task in self._tasks.values()) >= MAX_WAITING:
            raise ConflictError(f"{MAX_WAITING} tasks are waiting already; try again later")
        task = Task(
            id=str(randomness.uuid()), task_type=task_type, args=args, created_at=now_ms, cron=cron
        )
        self.save(task)
        ended = [one for one in self._tasks if not self._tasks[one].is_open]
        for task_id in ended[:-MAX_ENDED]:
            _TASKS.at(task_id).remove(self._repository)
            del self._tasks[task_id]
        return task

    def save(self, task: Task) -> None:
        """Write the state of a task; durable on return."""
        _TASKS.at(task.id).write(self._repository, task)
        self._tasks[task.id] = task


class ScheduleStore:
    """The schedule of one node. Blocking and not thread-safe."""

    def __init__(self, repository: PlainRepository) -> None:
        """Read all items; a new node gets `DEFAULT_ITEMS`."""
        self._repository = repository
        self._items = {item.id: item for item in _CRON.all(repository).values()}
        if not _HAS_DEFAULT_ITEMS.read(repository):
            for item in DEFAULT_ITEMS:
                if item.id not in self._items:
                    self._save(item)
            _HAS_DEFAULT_ITEMS.write(repository, value=True)

    def all(self) -> list[CronItem]:
        """Return all items, ordered by id."""
        return sorted(self._items.values(), key=lambda item: item.id)

    def get(self, item_id: str) -> CronItem:
        """Return an item by id. Raises `NotFoundError` if there is no such item."""
        item = self._items.get(item_id)
        if item is None:
            raise NotFoundError(f"the schedule has no item {item_id[:MAX_ID]}")
        return item

    def add(self, item: CronItem) -> None:
        """Add an item; durable on return.

        Raises `BadRequestError` if its id or schedule is not valid, and `ConflictError` if the id
        is taken, or there are too many items.
        """
        if item.id in self._items:
            raise ConflictError(f"the schedule already has an item {item.id}")
        if len(self._items) >= MAX_ITEMS:
            raise ConflictError(f"a schedule can have at most {MAX_ITEMS} items")
        if not 0 < len(item.id) <= MAX_ID or not item.id.isprintable() or "/" in item.id:
            raise BadRequestError(f"an id has 1 to {MAX_ID} characters, and no slash")
        self._save(item)

    def update(self, item: CronItem) -> None:
        """Replace the item with the same id; durable on return. Raises as `get` does."""
        self.get(item.id)
        self._save(item)

    def remove(self, item_id: str) -> None:
        """Remove an item; durable on return. Raises `NotFoundError` if there is no such item."""
        self.get(item_id)
        _CRON.at(item_id).remove(self._repository)
        del self._items[item_id]

    def _save(self, item: CronItem) -> None:
        check_schedule(item.schedule)
        _CRON.at(item.id).write(self._repository, item)
        self._items[item.id] = item
