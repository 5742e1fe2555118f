"""`/system/tasks` and `/system/cron`: this node's background tasks and their schedule."""

from typing import Any

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core.dicts import without_none
from aeorsync.core.schedule import next_run_ms
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.api.operations.jobs import Cleaned, GcArgs, ReindexArgs, check_job, clean_up
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Json, Routes, json_response
from aeorsync.node.storage.records.tasks import CronItem, ScheduleStore, Task
from aeorsync.runtime import randomness
from aeorsync.wire.bodies import ListReply, RequestBody
from aeorsync.wire.json_body import supplied_fields

_MAX_ARGS_BYTES = 64 * 1024
routes = Routes()


class TaskReply(msgspec.Struct, frozen=True, kw_only=True):
    """A background task.

    Attributes:
        id: Permanent id of the task.
        task_type: ``gc``, ``cleanup``, ``snapshot``, ``verify`` or ``reindex``.
        args: Arguments of the task.
        status: ``pending``, ``running``, ``completed``, ``failed``, ``cancelled`` or
            ``interrupted``. A task is interrupted if the node stops, and must then be started
            again.
        created_at: When the task was submitted.
        started_at: When the task started.
        completed_at: When the task ended.
        error: The reason why the task failed or was interrupted.
        checkpoint: The current or final step.
        result: The result of the task.
        cron: Id of the schedule entry that started the task, or ``overdue``. None if it was
            started manually.
        progress: Progress of the current step, from 0 to 1. Absent if unknown.
        eta_ms: Estimated milliseconds until the current step is done. Absent if unknown.
    """

    id: str
    task_type: str
    args: dict[str, Any]
    status: str
    created_at: int
    started_at: int | None
    completed_at: int | None
    error: str | None
    checkpoint: str | None
    result: dict[str, Any] | None
    cron: str | None
    progress: float | UnsetType = UNSET
    eta_ms: int | UnsetType = UNSET


class TasksReply(ListReply, frozen=True):
    """A list of tasks, newest first."""

    items: list[TaskReply]


class TaskBegun(msgspec.Struct, frozen=True):
    """A task that has been queued."""

    id: str
    task_type: str
    status: str


class TaskCancelled(msgspec.Struct, frozen=True):
    """A task that was cancelled."""

    id: str
    status: str


class CronRequest(RequestBody):
    """A request to schedule a task.

    Attributes:
        task_type: ``gc``, ``cleanup``, ``snapshot``, ``verify`` or ``reindex``.
        schedule: A cron expression of five fields, in UTC.
        id: Id of the schedule entry. Generated if omitted.
        args: Arguments of the task.
        enabled: Whether the task runs.
    """

    task_type: str
    schedule: str
    id: str | None = None
    args: dict[str, Any] = {}  # noqa: RUF012
    enabled: bool = True


class CronChange(RequestBody):
    """Changes to a schedule entry. Omitted fields are unchanged."""

    task_type: str | UnsetType = UNSET
    schedule: str | UnsetType = UNSET
    args: dict[str, Any] | UnsetType = UNSET
    enabled: bool | UnsetType = UNSET


class CronReply(msgspec.Struct, frozen=True):
    """A schedule entry.

    Attributes:
        id: Id of the entry.
        task_type: The type of task to run.
        schedule: A cron expression, in UTC.
        args: Arguments of the task.
        enabled: Whether the task runs.
        next_run_at: Time of the next run, in milliseconds since the Unix epoch. Null if it will
            not run.
    """

    id: str
    task_type: str
    schedule: str
    args: dict[str, Any]
    enabled: bool
    next_run_at: int | None


class CronListing(ListReply, frozen=True):
    """The schedule entries, sorted by id."""

    items: list[CronReply]


class CronRemoved(msgspec.Struct, frozen=True):
    """The result of deleting a schedule entry."""

    id: str
    deleted: bool


@routes.add("GET", "/system/tasks", parameters=PAGING_PARAMETERS)
async def list_tasks(call: Call) -> Json[TasksReply]:
    """List the tasks, newest first."""
    reply = TasksReply([_to_task_reply(call.node, task) for task in call.node.tasks.all()])
    return list_response(call, reply, lambda one: one.id)


@routes.add("GET", "/system/tasks/{id}", errors=(NotFoundError,))
async def show_task(call: Call) -> Json[TaskReply]:
    """Get a task."""
    return json_response(_to_task_reply(call.node, call.node.tasks.get(_id_from_url(call))))


@routes.add(
    "DELETE",
    "/system/tasks/{id}",
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def cancel_task(call: Call) -> Json[TaskCancelled]:
    """Cancel a pending or running task."""
    task = await call.node.tasks.cancel(_id_from_url(call))
    return json_response(TaskCancelled(task.id, task.status))


@routes.add(
    "POST",
    "/system/tasks/gc",
    request=GcArgs,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def start_gc_task(call: Call) -> Json[TaskBegun]:
    """Collect garbage in the background."""
    return await _submit_task(call, "gc", await _read_task_args(call, GcArgs))


@routes.add(
    "POST",
    "/system/tasks/verify",
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def start_verify_task(call: Call) -> Json[TaskBegun]:
    """Check the store for damage in the background and repair it from peers."""
    return await _submit_task(call, "verify", {})


@routes.add(
    "POST",
    "/system/tasks/reindex",
    request=ReindexArgs,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def start_reindex_task(call: Call) -> Json[TaskBegun]:
    """Start a reindex task, which does nothing because there is nothing to index."""
    return await _submit_task(call, "reindex", await _read_task_args(call, ReindexArgs))


@routes.add("POST", "/system/tasks/cleanup", parameters=(IDEMPOTENCY_KEY,), is_local=True)
async def run_cleanup(call: Call) -> Json[Cleaned]:
    """Remove expired snapshots, login sessions and keys.

    The response is sent when the cleanup has finished.
    """
    return json_response(await clean_up(call.node))


@routes.add("GET", "/system/cron", parameters=PAGING_PARAMETERS)
async def list_scheduled_tasks(call: Call) -> Json[CronListing]:
    """List the scheduled tasks."""
    items = call.node.tasks.schedule.all()
    reply = CronListing([_to_cron_reply(call.node, item) for item in items])
    return list_response(call, reply, lambda one: one.id)


@routes.add(
    "POST",
    "/system/cron",
    request=CronRequest,
    status=201,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def add_scheduled_task(call: Call) -> Json[CronReply]:
    """Schedule a task."""
    request = await call.body(CronRequest)
    item = CronItem(
        id=str(randomness.uuid()) if request.id is None else request.id,
        task_type=request.task_type,
        schedule=request.schedule,
        args=request.args,
        enabled=request.enabled,
    )
    check_job(item.task_type, item.args)
    await call.node.tasks.update_schedule(lambda store: store.add(item))
    return json_response(_to_cron_reply(call.node, item), 201)


@routes.add(
    "PATCH",
    "/system/cron/{id}",
    request=CronChange,
    errors=(NotFoundError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def update_scheduled_task(call: Call) -> Json[CronReply]:
    """Update a scheduled task."""
    request = await call.body(CronChange)
    changes = supplied_fields(request)

    def change(store: ScheduleStore) -> CronItem:
        item = replace(store.get(_id_from_url(call)), **changes)
        if changes.keys() & {"task_type", "args"}:  # older versions accepted unknown arguments
            check_job(item.task_type, item.args)
        store.update(item)
        return item

    return json_response(_to_cron_reply(call.node, await call.node.tasks.update_schedule(change)))


@routes.add(
    "DELETE",
    "/system/cron/{id}",
    errors=(NotFoundError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def remove_scheduled_task(call: Call) -> Json[CronRemoved]:
    """Delete a scheduled task."""
    item_id = _id_from_url(call)
    await call.node.tasks.update_schedule(lambda store: store.remove(item_id))
    return json_response(CronRemoved(item_id, deleted=True))


def _id_from_url(call: Call) -> str:
    return str(call.request.path_params["id"])


async def _read_task_args(call: Call, shape: type[msgspec.Struct]) -> dict[str, Any]:
    """Return the arguments in the body; none if it is empty."""
    data = await call.bytes(_MAX_ARGS_BYTES)
    return dict(msgspec.to_builtins(call.parse(data, shape))) if data.strip() else {}


async def _submit_task(call: Call, task_type: str, args: dict[str, Any]) -> Json[TaskBegun]:
    task = await call.node.tasks.submit(task_type, args)
    return json_response(TaskBegun(task.id, task.task_type, task.status))


def _to_task_reply(node: Node, task: Task) -> TaskReply:
    control = node.tasks.control(task.id)
    fields = msgspec.structs.asdict(task)
    if control is not None:
        now = {"checkpoint": control.step, "progress": control.progress, "eta_ms": control.eta_ms}
        fields |= without_none(now)
    return TaskReply(**fields)


def _to_cron_reply(node: Node, item: CronItem) -> CronReply:
    will_run = item.enabled and (item.task_type != "gc" or bool(node.gc_interval))
    next_run_at = next_run_ms(item.schedule, node.wall.now_ms()) if will_run else None
    return CronReply(**msgspec.structs.asdict(item), next_run_at=next_run_at)
