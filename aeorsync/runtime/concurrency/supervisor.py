"""Runs background loops, and restarts a loop after it fails.

    async with Supervisor() as supervisor:
        supervisor.start("gc", collect_for_ever)
        ...                                       # exiting cancels all loops and waits

A loop is a long-running async function. A loop that returns is finished. If a loop raises, the
supervisor logs the error and restarts the loop after a delay that grows with each consecutive
failure.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Self

from aeorsync.runtime import randomness
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.log import get_logger

BASE_S = 0.5
CAP_S = 60.0

_log = get_logger(__name__)


class Supervisor:
    """Owns named background loops. Create and use it in one event loop.

    Restart delays grow from ``base`` to ``cap`` seconds. A loop that ran for longer than ``cap``
    resets its failure count.
    """

    def __init__(
        self,
        jitter: Callable[[], float] = randomness.fraction,
        base: float = BASE_S,
        cap: float = CAP_S,
    ) -> None:
        self._jitter = jitter
        self._base = base
        self._cap = cap
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._stopped: set[str] = set()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._cancel_and_wait(list(self._tasks.values()))

    def start(self, name: str, loop: Callable[[], Awaitable[None]]) -> None:
        """Call ``loop`` in the background.

        Raises `ValueError` if a loop of this name is running.
        """
        if name in self._tasks:
            message = f"{name} is running"
            raise ValueError(message)
        task = asyncio.create_task(self._run_with_restarts(name, loop), name=name)
        self._tasks[name] = task
        self._stopped.discard(name)
        task.add_done_callback(lambda _: self._tasks.pop(name, None))

    async def stop(self, name: str) -> None:
        """Cancel a loop and wait until it has ended; does nothing if no loop has this name."""
        if task := self._tasks.get(name):
            await self._cancel_and_wait([task])

    @property
    def names(self) -> list[str]:
        """Names of the loops that have not ended, in the order they were started."""
        return list(self._tasks)

    async def _cancel_and_wait(self, tasks: list[asyncio.Task[None]]) -> None:
        for task in tasks:
            self._stopped.add(task.get_name())
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    async def _run_with_restarts(self, name: str, loop: Callable[[], Awaitable[None]]) -> None:
        clock = asyncio.get_running_loop().time
        failures = 0
        while True:
            began = clock()
            failure = await _run_and_capture_error(loop)
            if failure is None:
                return
            if name in self._stopped:
                _log.warning("background task failed as it ended", task=name, exc_info=failure)
                return
            failures = 1 if clock() - began > self._cap else failures + 1
            pause = backoff(failures, self._base, self._cap, self._jitter())
            _log.warning("background task failed", task=name, retry_in_s=pause, exc_info=failure)
            await asyncio.sleep(pause)


async def _run_and_capture_error(loop: Callable[[], Awaitable[None]]) -> BaseException | None:
    """Run ``loop`` and return its exception, or None if it returned normally."""
    try:
        await loop()
    except asyncio.CancelledError as error:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        return error  # something it waited for was cancelled, not the loop itself
    except Exception as error:  # noqa: BLE001  # restart the loop after any error
        return error
    return None
