"""`/system/tasks` and `/system/cron`."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import msgspec
import pytest

from aeorsync.errors import DiskFullError
from aeorsync.node.api.operations import jobs
from aeorsync.node.api.operations.jobs import make_task_runner, open_task_queue
from aeorsync.node.server.background import (
    GC_DISK_FULL_SCHEDULE_ID,
    GC_OVERDUE_SCHEDULE_ID,
    due_schedule_items,
    scheduler_loop,
)
from aeorsync.node.storage.maintenance.collector import GRACE_MS
from aeorsync.node.storage.records import tasks
from aeorsync.node.storage.records.tasks import CronItem, TaskStore
from aeorsync.runtime import resources
from aeorsync.runtime.concurrency.supervisor import Supervisor
from tests.support.api.nodes import NodeClient
from tests.support.storage.no_history import keep_no_versions
from tests.support.timing.loops import until

HOUR = 3_600_000


@pytest.fixture
def call(call: NodeClient, loop: asyncio.Runner) -> Iterator[NodeClient]:
    """A node that runs its task queue."""
    call.run(open_task_queue(call.here.node))
    supervisor = Supervisor(base=0.001, cap=0.01)
    serve = partial(call.here.node.tasks.serve, make_task_runner(call.here.node))
    loop.get_loop().call_soon(supervisor.start, "tasks", serve)
    yield call
    call.run(supervisor.stop("tasks"))


def wait_for_task(call: NodeClient, task_id: str) -> dict[str, Any]:
    """Wait for all tasks to finish and return the given one."""
    call.run(until(lambda: not any(one.is_open for one in call.here.node.tasks.all())))
    return call.json("GET", f"/system/tasks/{task_id}")


def start_task(call: NodeClient, kind: str, **args: object) -> str:
    told = call.json("POST", f"/system/tasks/{kind}", json=args or None)
    assert (told["task_type"], told["status"]) == (kind, "pending")
    return told["id"]


def test_garbage_is_collected_in_the_background(call: NodeClient) -> None:
    keep_no_versions(call.repository)
    for body in (b"old " * 100, b"new " * 100):
        call("PUT", "/files/a.txt", content=body)
    call.here.wait(2 * GRACE_MS)
    told = wait_for_task(call, start_task(call, "gc", dry_run=True))
    assert (told["status"], told["result"]["chunks"]) == ("completed", 1)
    done = wait_for_task(call, start_task(call, "gc"))
    assert (done["status"], done["error"], done["result"]["chunks"]) == ("completed", None, 1)
    assert done["created_at"] <= done["started_at"] <= done["completed_at"]
    listed = call.json("GET", "/system/tasks")["items"]
    assert [task["id"] for task in listed] == [done["id"], told["id"]]


def test_verify_and_reindex_run_as_tasks(call: NodeClient) -> None:
    task = wait_for_task(call, start_task(call, "verify"))
    assert (task["status"], task["result"]["damaged_chunks"]) == ("completed", 0)
    task = wait_for_task(call, start_task(call, "reindex", path="/", force=True))
    assert (task["status"], task["result"]["indexes"]) == ("completed", 0)


def test_failed_task_reports_an_error_and_the_next_task_runs(call: NodeClient) -> None:
    failing = AsyncMock(side_effect=ZeroDivisionError)
    with patch.dict(jobs.JOBS, reindex=(jobs.ReindexArgs, failing)):
        task = wait_for_task(call, start_task(call, "reindex"))
    assert (task["status"], "log" in task["error"]) == ("failed", True)
    assert wait_for_task(call, start_task(call, "gc"))["status"] == "completed"


def test_task_result_is_saved_again_after_a_full_disk(call: NodeClient) -> None:
    """The scheduler starts no task while the previous task of its type is unfinished."""
    save, refusals = TaskStore.save, [DiskFullError("the disk is full")] * 2

    def refusing(book: TaskStore, task: tasks.Task) -> None:
        if refusals and not task.is_open:
            raise refusals.pop()
        save(book, task)

    with patch.object(TaskStore, "save", refusing):
        task = wait_for_task(call, start_task(call, "reindex"))
    assert (task["status"], task["result"]["indexes"]) == ("completed", 0)


def test_running_task_reports_progress_and_can_be_cancelled(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def slow(_node: object, _args: object, control: Any) -> dict[str, Any]:
        control.report_progress("counting", 0, 10)
        call.here.wait(1000)
        control.report_progress("counting", 2, 10)
        reached.set()
        while True:
            await asyncio.sleep(0.01)
            control.raise_if_cancelled()

    reached = asyncio.Event()
    monkeypatch.setitem(jobs.JOBS, "reindex", (jobs.ReindexArgs, slow))
    url, waiting = f"/system/tasks/{start_task(call, 'reindex')}", start_task(call, "gc")
    call.run(reached.wait())
    task = call.json("GET", url)
    assert (task["status"], task["checkpoint"], task["progress"]) == ("running", "counting", 0.2)
    assert 4000 <= task["eta_ms"] < 5000
    told = call.json("DELETE", f"/system/tasks/{waiting}")
    assert told == {"id": waiting, "status": "cancelled"}
    assert (call.json("DELETE", url)["status"], call.status("DELETE", url)) == ("cancelled", 409)
    assert wait_for_task(call, start_task(call, "gc"))["status"] == "completed"
    assert wait_for_task(call, waiting)["started_at"] is None


def test_unknown_tasks_and_wrong_bodies_are_refused(call: NodeClient) -> None:
    for method in ("GET", "DELETE"):
        assert call.status(method, "/system/tasks/no") == 404
    assert call.status("POST", "/system/tasks/gc", content=b"{") == 400
    assert call.status("POST", "/system/tasks/gc", json={"dry_run": 1}) == 422


def test_restart_interrupts_running_tasks_and_keeps_pending_ones(
    call: NodeClient,
) -> None:
    repository = call.repository
    book = TaskStore(repository, 1)
    ran, waits = book.add("gc", {}, 1), book.add("gc", {}, 2)
    book.save(msgspec.structs.replace(ran, status="running", started_at=1))
    later = TaskStore(repository, 9)
    assert [task.status for task in later.all()] == ["pending", "interrupted"]
    assert later.get(ran.id).completed_at == 9
    assert "again" in str(later.get(ran.id).error)
    assert later.get(waits.id).is_open


def test_task_history_is_bounded(call: NodeClient) -> None:
    book = TaskStore(call.repository, 1)
    with patch.object(tasks, "MAX_ENDED", 5):
        for n in range(10):
            book.save(msgspec.structs.replace(book.add("gc", {}, n), status="completed"))
    assert 5 <= len(book.all()) == len(TaskStore(call.repository, 1).all()) <= 6


# The schedule
def test_a_new_node_cleans_up_each_hour_and_collects_each_night(call: NodeClient) -> None:
    items = call("GET", "/system/cron").json()["items"]
    told = [(item["id"], item["schedule"], item["enabled"]) for item in items]
    assert told == [("cleanup", "0 * * * *", True), ("gc", "0 3 * * *", True)]
    assert all(item["next_run_at"] > call.here.node.wall.now_ms() for item in items)


def test_schedule_changes_are_persisted(call: NodeClient) -> None:
    item = {"id": "nightly", "task_type": "snapshot", "schedule": "30 1 * * *"}
    made, again = (call("POST", "/system/cron", json=item) for _ in range(2))
    assert (made.status_code, made.json() | item, again.status_code) == (201, made.json(), 409)
    told = call.json("PATCH", "/system/cron/nightly", json={"enabled": False})
    assert (told["enabled"], told["next_run_at"], told["schedule"]) == (False, None, "30 1 * * *")
    weekly = {"task_type": "verify", "schedule": "0 0 * * 0"}
    unnamed = call.json("POST", "/system/cron", json=weekly)
    for name in ("gc", unnamed["id"]):
        assert call.json("DELETE", f"/system/cron/{name}") == {"id": name, "deleted": True}
    for method in ("DELETE", "PATCH"):
        assert call.status(method, "/system/cron/gc", json={}) == 404
    call.run(open_task_queue(call.here.node))
    listed = call.json("GET", "/system/cron")["items"]
    assert [one["id"] for one in listed] == ["cleanup", "nightly"]


async def test_concurrent_changes_of_a_schedule_item_are_both_applied(call: NodeClient) -> None:
    changes = {"enabled": False}, {"schedule": "0 4 * * *"}
    await asyncio.gather(*(call.client.patch("/system/cron/gc", json=one) for one in changes))
    item = call.here.node.tasks.schedule.get("gc")
    assert (item.enabled, item.schedule) == (False, "0 4 * * *")


def test_an_item_with_arguments_of_an_older_version_can_be_switched_off(call: NodeClient) -> None:
    item = CronItem(id="old", task_type="gc", schedule="0 3 * * *", args={"unknown": 1})
    call.here.node.tasks.schedule.add(item)
    assert call.json("PATCH", "/system/cron/old", json={"enabled": False})["next_run_at"] is None


def test_invalid_schedule_item_is_rejected(call: NodeClient) -> None:
    before = call.json("GET", "/system/cron")
    item = {"task_type": "gc", "schedule": "0 3 * * *", "id": "x"}
    for bad in ({"schedule": "hourly"}, {"schedule": "0 0 31 2 *"}, {"task_type": "format-disk"}):
        assert call.status("POST", "/system/cron", json=item | bad) == 400, bad
        assert call.status("PATCH", "/system/cron/gc", json=bad) == 400, bad
    for name in ("", "a/b"):
        assert call.status("POST", "/system/cron", json=item | {"id": name}) == 400, name
    assert call.json("GET", "/system/cron") == before


Passing = Callable[[int], Awaitable[list[str | None]]]


@pytest.fixture
def passing(
    call: NodeClient, loop: asyncio.Runner, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Passing]:
    """Return a function that advances the scheduler's clock and returns each task's trigger."""

    async def pass_ms(ms: int) -> list[str | None]:
        call.here.wait(ms)
        before = looks.call_count
        await until(lambda: looks.call_count > before + 1)
        await until(lambda: not any(task.is_open for task in node.tasks.all()))
        return [task.cron for task in node.tasks.all()]

    node, looks = call.here.node, Mock()
    monkeypatch.setattr(resources, "release_memory", Mock())  # slow with the objects of all tests
    monkeypatch.setattr(type(node.repository.store.disk_space), "maintain_reserve", looks)
    keeping = loop.get_loop().create_task(scheduler_loop(node, 0.002))
    call.run(pass_ms(0))
    yield pass_ms
    keeping.cancel()
    call.run(asyncio.wait({keeping}))


async def test_overdue_task_runs_once_however_late(call: NodeClient, passing: Passing) -> None:
    assert sorted(await passing(49 * HOUR)) == ["cleanup", "gc"]
    assert all(task.task_type == task.cron for task in call.here.node.tasks.all())


def test_an_idle_node_cleans_up_only_once_a_day(call: NodeClient, passing: Passing) -> None:
    def cleanups_after(ms: int) -> int:
        return call.run(passing(ms)).count("cleanup")

    assert cleanups_after(28 * HOUR - call.here.node.wall.now_ms() % (24 * HOUR)) == 1  # at 04:00
    assert cleanups_after(HOUR) == 1
    assert call("PUT", "/files/a.txt", content=b"a").is_success
    assert [cleanups_after(hours * HOUR) for hours in (1, 1, 24)] == [2, 2, 3]


def test_an_idle_node_stores_its_proven_time_only_once_a_day(call: NodeClient) -> None:
    def stored_after(ms: int) -> bytes | None:
        call.here.wait(ms)
        call.repository.rate_limited_clock.now_ms()
        return call.repository.get_record("care", "proven")

    first = stored_after(28 * HOUR - call.here.node.wall.now_ms() % (24 * HOUR))  # at 04:00
    assert stored_after(22 * HOUR) == first
    assert stored_after(2 * HOUR) != first


def test_garbage_waits_no_longer_than_the_interval(call: NodeClient, passing: Passing) -> None:
    for name in ("gc", "cleanup"):
        call.json("DELETE", f"/system/cron/{name}")
    assert call.run(passing(601_000)) == call.run(passing(0)) == [GC_OVERDUE_SCHEDULE_ID]


async def test_low_disk_space_triggers_gc_with_increasing_backoff(
    call: NodeClient, passing: Passing
) -> None:
    counts = []
    for _ in range(18):
        call.repository.store.disk_space.is_under_pressure = True
        counts.append((await passing(120_000)).count(GC_DISK_FULL_SCHEDULE_ID))
    assert (counts[0], counts[-1]) in {(1, 3), (1, 4)}


async def test_idle_memory_is_released_every_two_minutes(
    call: NodeClient, passing: Passing
) -> None:
    with patch.object(type(call.repository), "trim_node_cache") as rest:
        await passing(60_000)
        assert rest.call_count == 0
        await passing(61_000)
        assert rest.call_count == 1


def test_zero_gc_interval_disables_scheduled_gc() -> None:
    items = [
        CronItem(id="gc", task_type="gc", schedule="0 3 * * *"),
        CronItem(id="c", task_type="cleanup", schedule="0 3 * * *"),
        CronItem(id="off", task_type="cleanup", schedule="0 3 * * *", enabled=False),
    ]
    assert [item.id for item in due_schedule_items(items, 0, 24 * HOUR, 24)] == ["gc", "c"]
    assert [item.id for item in due_schedule_items(items, 0, 24 * HOUR, 0)] == ["c"]
    assert due_schedule_items(items, 5 * HOUR, 4 * HOUR, 24) == []
