"""The thread pool keeps making progress no matter how many of its threads are blocked."""

import asyncio
import queue
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import wait
from functools import partial
from unittest.mock import Mock, patch

import pytest

from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.concurrency.threads import MAX_WORKING, ElasticThreadPool, waiting_for_remote
from tests.support.nodes.processes import wait_until


@pytest.fixture
def pool() -> ElasticThreadPool:
    return ElasticThreadPool("test")


def wait_for_remote(answer: threading.Event) -> None:
    with waiting_for_remote():
        answer.wait(20)


def test_waiting_threads_are_replaced_and_surplus_threads_exit(pool: ElasticThreadPool) -> None:
    answer = threading.Event()
    asking = [pool.submit(lambda: wait_for_remote(answer)) for _ in range(3 * MAX_WORKING)]
    assert pool.submit(lambda: "a login").result(10) == "a login"
    wait_until(lambda: pool._waiting == len(asking))
    assert pool._threads >= len(asking)
    assert not any(one.done() for one in asking)
    answer.set()
    wait(asking, 10)
    wait_until(lambda: pool._threads <= MAX_WORKING)
    assert pool.submit(lambda: 1).result(10) == 1


def test_replacement_threads_are_limited(
    pool: ElasticThreadPool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(threads, "_MAX_THREADS", 20)
    answer = threading.Event()
    asking = [pool.submit(lambda: wait_for_remote(answer)) for _ in range(50)]
    wait_until(lambda: pool._waiting >= 20)
    assert pool._threads == 20
    answer.set()
    assert not wait(asking, 10).not_done


def test_pool_survives_failing_and_cancelled_calls(pool: ElasticThreadPool) -> None:
    with pytest.raises(ZeroDivisionError):
        pool.submit(lambda: 1 / 0).result(10)
    goes_on = threading.Event()
    busy = [pool.submit(lambda: goes_on.wait(20)) for _ in range(MAX_WORKING)]
    never = pool.submit(lambda: 1)
    assert never.cancel()
    goes_on.set()
    wait(busy, 10)
    assert pool.submit(lambda: 2).result(10) == 2


def test_calls_are_queued_or_rejected_when_no_thread_can_be_started(
    pool: ElasticThreadPool,
) -> None:
    refusing = patch.object(threading.Thread, "start", side_effect=RuntimeError("no thread"))
    made, goes_on = Mock(), threading.Event()
    with refusing, pytest.raises(RuntimeError):
        pool.submit(made)
    pool.submit(lambda: goes_on.wait(20))
    with refusing:
        behind = [pool.submit(lambda: 1) for _ in range(2 * MAX_WORKING)]
    goes_on.set()
    assert (wait(behind, 10).not_done, pool._threads, made.called) == (set(), 1, False)


@pytest.mark.starts_process
def test_a_process_ends_when_its_calls_are_done() -> None:
    code = (
        "import threading, time; from aeorsync.runtime.concurrency.threads import *\n"
        "pool = ElasticThreadPool('x')\n"
        "def ask():\n"
        "    with waiting_for_remote(): threading.Event().wait(60)\n"
        "pool.submit(ask)\n"
        "pool.submit(lambda: (time.sleep(0.3), print('done', flush=True)))\n"
    )
    ended = subprocess.run(
        [sys.executable, "-c", code], check=False, capture_output=True, timeout=30
    )
    assert (ended.returncode, ended.stdout) == (0, b"done\n")


def serve_items(
    waiting: list[str], loop: threads.EventLoop, arriving: list[str], results: int = 1
) -> list[list[str]]:
    """Return a queue's batches. ``waiting`` arrive during the first, ``arriving`` in response."""
    items, batches = queue.SimpleQueue[str](), list[list[str]]()

    def respond() -> None:
        for item in arriving:
            loop.call_soon_threadsafe(partial(items.put, item))

    def serve() -> bool:
        batches.append([items.get() for _ in range(items.qsize())])
        if len(batches) > 1:
            return False
        for item in waiting:
            items.put(item)
        for _ in range(results):
            threads.wake_loop(loop, respond)
        return True

    items.put("first")
    threads.ThreadWorkerPool().serve_queue("test", serve, lambda: not items.empty()).join()
    return batches


def test_items_that_the_woken_loop_queues_join_the_waiting_batch() -> None:
    async def run() -> list[list[str]]:
        return await asyncio.to_thread(serve_items, ["a"], asyncio.get_running_loop(), ["b", "c"])

    with patch.object(threads, "_MAX_YIELD_S", 60):
        assert asyncio.run(run()) == [["first"], ["a", "b", "c"]]


def test_items_in_response_to_several_results_form_one_batch() -> None:
    turns = queue.SimpleQueue[Callable[[], object]]()

    def run_after_results(callback: Callable[[], object]) -> None:
        """Act as a loop that runs only once the queue's thread has delivered both results."""
        turns.put(callback)
        while loop.call_soon_threadsafe.call_count > 2 and not turns.empty():
            turns.get()()

    loop = Mock(call_soon_threadsafe=Mock(side_effect=run_after_results))
    assert serve_items([], loop, ["a"], results=2) == [["first"], ["a", "a"]]


@pytest.mark.parametrize("error", [None, RuntimeError], ids=["blocked", "closed"])
def test_queue_is_served_even_if_the_woken_loop_does_not_run(
    error: type[Exception] | None,
) -> None:
    loop = Mock(call_soon_threadsafe=Mock(side_effect=[None, error]))
    assert serve_items(["a"], loop, []) == [["first"], ["a"]]


def test_queue_thread_does_not_wait_for_the_loop_if_no_items_are_waiting() -> None:
    loop = Mock()
    serve_items([], loop, [])
    loop.call_soon_threadsafe.assert_called_once()
