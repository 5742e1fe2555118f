"""Virtual time for ordinary tests: timers cost no real time, and load cannot change an outcome.

Request `virtual_time` before any fixture that opens a repository, as ``usefixtures`` does. The
test, and each call of `loops.run` in it, then runs on a `virtual_loop.Loop`.

A thread's work takes real time, during which the clock would jump ahead. So there are no threads:
blocking work runs in the loop's next iteration, and takes a microsecond. So
``await asyncio.sleep(n)`` returns only after everything that is due earlier has happened.
"""

import threading
from collections.abc import Iterator
from typing import NoReturn
from unittest.mock import patch

import pytest

from aeorsync.runtime.concurrency import threads
from tests.support.timing import loops
from tests.support.timing.crews import NextIterationCrew
from tests.support.timing.virtual_loop import Loop


@pytest.fixture
def virtual_time() -> Iterator[None]:
    """Use virtual time. The test cannot use sockets or threads."""
    with (
        patch.object(loops, "loop_factory", Loop),
        patch.object(threading.Thread, "start", _refuse_thread),
        threads.use_worker_pool(NextIterationCrew()),
    ):
        yield


@pytest.fixture
def real_time() -> None:
    """Keep real time and threads in a directory whose tests use `virtual_time` by default."""


def _refuse_thread(thread: threading.Thread) -> NoReturn:
    pytest.fail(f"virtual time would not wait for the thread {thread.name}")
