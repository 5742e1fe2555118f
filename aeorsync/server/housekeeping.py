"""Starts regular tasks of a node: those of its timetable, and garbage collection.

This module only submits tasks; `api.state.task_queue` runs them, one after the other. Every two
minutes it also frees caches and memory that are no longer in use.

    timetable    each item when it is due; an item that fell due several times meanwhile runs once
    overdue      garbage collection, if there was none for `--gc-interval` hours: a machine that
                 sleeps at night misses its 03:00 each day
    pressed      garbage collection, after a write was refused because the disk was full; with a
                 longer pause each time
    spare        the same, while there are files here that belong on other nodes only
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from aeorsync.api.state.node import Node
from aeorsync.core.schedule import next_ms
from aeorsync.errors import AeorError
from aeorsync.runtime import bridge, resources
from aeorsync.runtime.log import get_logger
from aeorsync.storage.records.tasks import CronItem

OVERDUE: Final = "overdue"
"""In place of a timetable item, in a task that was started because garbage collection was overdue.
"""
PRESSED: Final = "pressed"
"""In place of a timetable item, in a task that was started because the disk was full."""
SPARE: Final = "spare"
"""In place of a timetable item, in a task that was started because files belong elsewhere."""
_HOUR_MS: Final = 3_600_000
_PRESSED_S: Final = 600.0
_MAX_PRESSED_S: Final = 86_400.0
"""Pause between two collections because of a full disk: the first, and the longest."""
_MAX_SPARE_S: Final = 3600.0
"""Longest pause between two collections because files belong elsewhere."""
_SETTLE_S: Final = 600
"""Seconds after the start in which no overdue collection begins, to leave the node its resources.
"""
_LOOK_S: Final = 10.0
_REST_S: Final = 120.0

log = get_logger(__name__)


def keeping_time(node: Node, look_s: float = _LOOK_S) -> Callable[[], Awaitable[None]]:
    """Return a background loop that submits tasks when they are due."""

    async def loop() -> None:
        looked_ms = node.wall.now_ms()
        began = rested = node.wall.monotonic()
        pressed = _Pressed(node, PRESSED, lambda: node.repository.store.room.is_pressed)
        spare = _Pressed(node, SPARE, lambda: node.member.holdings.has_spare, _MAX_SPARE_S)
        while True:
            await bridge.run(node.repository.store.room.keep)
            await pressed.look()
            await spare.look()
            await asyncio.sleep(look_s)
            now_ms = node.wall.now_ms()
            if node.wall.monotonic() - rested > _REST_S:
                rested = node.wall.monotonic()
                node.repository.rest()
                node.files.orders.rest()
                node.files.told.tidy()
                resources.give_back()
            for item in due(node.tasks.timetable.all(), looked_ms, now_ms, node.gc_interval):
                await _ask(node, item.task_type, item.args, item.id)
            if node.wall.monotonic() - began > _SETTLE_S and await _is_overdue(node, now_ms):
                await _ask(node, "gc", {}, OVERDUE)
            # A clock that was set back must not make everything due once more.
            looked_ms = now_ms

    return loop


class _Pressed:
    """Submits garbage collections while there is a reason, such as a full disk."""

    def __init__(
        self,
        node: Node,
        cron: str,
        is_pressed: Callable[[], bool],
        most_s: float = _MAX_PRESSED_S,
    ) -> None:
        self._node = node
        self._most_s = most_s
        self._cron = cron
        self._is_pressed = is_pressed
        self._pause_s = _PRESSED_S
        self._next_at = node.wall.monotonic()

    async def look(self) -> None:
        """Submit a collection, if there is a reason and the pause is over."""
        now = self._node.wall.monotonic()
        if not (self._node.gc_interval and self._is_pressed()):
            if now > self._next_at + _MAX_PRESSED_S:
                self._pause_s = _PRESSED_S
        elif now >= self._next_at:
            self._next_at = now + self._pause_s
            self._pause_s = min(2 * self._pause_s, self._most_s)
            await _ask(self._node, "gc", {}, self._cron)


def due(items: list[CronItem], after_ms: int, now_ms: int, gc_interval: int) -> list[CronItem]:
    """Return the enabled items that fell due after ``after_ms`` and until now."""
    return [
        item
        for item in items
        if item.enabled
        and (item.task_type != "gc" or gc_interval)
        and next_ms(item.schedule, after_ms) <= now_ms
    ]


async def _is_overdue(node: Node, now_ms: int) -> bool:
    if not node.gc_interval:
        return False
    tasks = [task for task in node.tasks.all() if task.task_type == "gc"]
    tried = [task.created_at for task in tasks if task.cron == OVERDUE]
    if any(task.is_open for task in tasks) or (tried and 0 <= now_ms - tried[0] < _HOUR_MS):
        return False  # a collection is waiting or running, or one was tried within the last hour
    last_ms = await bridge.run(node.files.collector.last_ms)
    # If the clock was far ahead at the last collection, do not wait until it is that late again.
    return abs(now_ms - last_ms) >= node.gc_interval * _HOUR_MS


async def _ask(node: Node, task_type: str, args: dict[str, object], cron: str) -> None:
    """Submit a task, unless the last one of the same item has not ended yet."""
    if any(task.cron == cron and task.is_open for task in node.tasks.all()):
        return
    try:
        await node.tasks.submit(task_type, args, cron)
    except AeorError as error:
        log.warning("task not begun", task=task_type, cron=cron, reason=error.message)
