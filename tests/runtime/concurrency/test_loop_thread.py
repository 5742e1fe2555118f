"""Blocking calls into an event loop that runs in another thread."""

import asyncio
from concurrent.futures import CancelledError
from queue import SimpleQueue

import pytest

from aeorsync.runtime.concurrency.loop_thread import CallbackQueue, LoopThread


def test_closing_the_portal_cancels_a_running_call() -> None:
    portal = LoopThread()
    calls: CallbackQueue = SimpleQueue()
    calls.put(portal.close)
    with pytest.raises(CancelledError):
        portal.run(asyncio.sleep(60), calls)
