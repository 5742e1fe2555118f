"""Runs blocking work in threads.

    a single call      `WorkerPool.submit`    runs in a pool thread
    a queue            `WorkerPool.serve_queue`    is served by a dedicated thread

The pool limits the number of working threads, not counting threads that wait for a remote server.
Disk waits are short, but a remote server may block threads for a long time and stall all other
work. A thread that calls a remote server therefore declares it (`waiting_for_remote`), and another
thread replaces it meanwhile. When the thread resumes, the pool has a surplus thread, which exits
after its current call.

A simulation replaces the worker pool with one that runs everything in a single thread, in an order
that the simulation chooses.
"""

import atexit
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from typing import Any, Final, Protocol

from aeorsync.system import processes

MAX_WORKING: Final = 16
"""Threads hash and compress without the interpreter lock; more would only compete for it."""

_MAX_THREADS: Final = 128
"""The limit on all threads. Beyond it, waiting threads are not replaced."""
_POLL_INTERVAL_S: Final = 0.02
_YIELD_ITERATIONS: Final = 5
"""Enough for an event loop to wake tasks, send responses, read requests and start their tasks."""
_MAX_YIELD_S: Final = 0.02


class EventLoop(Protocol):
    """The part of an event loop that other threads may use."""

    def call_soon_threadsafe(self, callback: Callable[[], object], /) -> object:
        """Call ``callback`` in the next iteration of the loop."""


class QueueWorker(Protocol):
    """Serves one queue; safe from any thread."""

    def create_future(self) -> Future[Any]:
        """Return a future for ``serve`` to complete."""

    def notify(self) -> None:
        """Tell the worker that an item was put into the queue."""

    def join(self) -> None:
        """Wait until the queue was served to its end."""


class WorkerPool(Protocol):
    """Runs blocking work."""

    def submit[T](self, call: Callable[[], T]) -> Future[T]:
        """Run a call as soon as a worker is free."""

    def serve_queue(
        self, name: str, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> QueueWorker:
        """Serve a queue by calling ``serve`` again and again.

        ``serve`` waits until the queue has items, and processes them; it returns False at the end
        of the queue. ``is_waited_for`` returns whether the queue has items.
        """


class _QueueThread:
    """A thread that serves one queue; ``serve`` itself waits for items.

    If a batch had several results, or items are already waiting, the event loop that it woke runs
    first, and delivers the results. It also queues the requests that arrived since. Otherwise
    concurrent clients would split into two alternating batches, which doubles the fixed costs and
    makes both threads compete for the interpreter lock. An idle loop causes no noticeable delay.
    """

    def __init__(
        self, name: str, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> None:
        self._serve = serve
        self._is_waited_for = is_waited_for
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def create_future(self) -> Future[Any]:
        return Future()

    def notify(self) -> None:
        pass

    def join(self) -> None:
        self._thread.join()

    def _run(self) -> None:
        while self._serve():
            (loop, results), _thread_state.woken = _thread_state.woken, (None, 0)
            if loop is not None and (results > 1 or self._is_waited_for()):
                _wait_for_iterations(loop)


def _wait_for_iterations(loop: EventLoop) -> None:
    """Let another thread's loop run `_YIELD_ITERATIONS` times, for at most `_MAX_YIELD_S`."""
    done = threading.Event()

    def count_down(left: int) -> None:
        if left:
            loop.call_soon_threadsafe(partial(count_down, left - 1))
        else:
            done.set()

    with suppress(RuntimeError):  # the loop is closed
        count_down(_YIELD_ITERATIONS)
        done.wait(_MAX_YIELD_S)


class ElasticThreadPool:
    """A thread-safe pool that starts its threads on demand."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._lock = threading.Lock()
        # Each idle thread waits for its own lock. The last one is woken first, because its stack
        # and its database connection are still in the processor's cache.
        self._idle: list[threading.Lock] = []
        self._calls: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._threads = self._waiting = 0
        self._process = os.getpid()
        self._pause = threading.Event()  # never set, so waiting on it is a sleep
        atexit.register(self._wait_at_exit)

    def submit[T](self, call: Callable[[], T]) -> Future[T]:
        """Run a call as soon as a thread is free."""
        future: Future[T] = Future()
        with self._lock:
            self._calls.append((future, call))
            self._dispatch()
        return future

    def _dispatch(self) -> None:
        """Wake or start a thread for the newest call, if the limits allow."""
        if self._idle:
            self._idle.pop().release()
        elif self._threads - self._waiting < MAX_WORKING and self._threads < _MAX_THREADS:
            try:
                threading.Thread(target=self._run_worker, name=self._name, daemon=True).start()
            except RuntimeError:  # system thread limit reached: existing threads do the work
                if not self._threads:
                    self._calls.clear()
                    raise
            else:
                self._threads += 1

    def _run_worker(self) -> None:
        _thread_state.pool = self
        while (taken := self._next_call()) is not None:
            future, call = taken
            if future.set_running_or_notify_cancel():
                try:
                    result = call()
                except BaseException as error:  # noqa: BLE001 - whoever waits for it gets it
                    future.set_exception(error)
                else:
                    future.set_result(result)
                    del result
            del taken, future, call  # or an idle thread would keep them in memory

    def _next_call(self) -> tuple[Future[Any], Callable[[], Any]] | None:
        """Return the next call, or None if this thread is surplus and should exit."""
        while True:
            with self._lock:
                if self._threads - self._waiting > MAX_WORKING:
                    self._threads -= 1
                    if self._calls and self._idle:  # it may have been woken for a call
                        self._idle.pop().release()
                    return None
                if self._calls:
                    return self._calls.popleft()
                wake_up = threading.Lock()
                wake_up.acquire()
                self._idle.append(wake_up)
            wake_up.acquire()

    def begin_remote_wait(self) -> None:
        """Count the current thread as waiting for a remote server."""
        with self._lock:
            self._waiting += 1
            if self._calls:
                self._dispatch()

    def end_remote_wait(self) -> None:
        """Count the current thread as working again."""
        with self._lock:
            self._waiting -= 1

    def _wait_at_exit(self) -> None:
        """At process exit, wait for all calls except those blocked on a remote server."""
        if os.getpid() != self._process:
            return
        while self._calls or len(self._idle) + self._waiting < self._threads:
            self._pause.wait(_POLL_INTERVAL_S)


class ThreadWorkerPool:
    """Real threads; see `WorkerPool`."""

    @cached_property
    def _pool(self) -> ElasticThreadPool:
        return ElasticThreadPool("aeorsync")

    def submit[T](self, call: Callable[[], T]) -> Future[T]:
        """Run the call in a thread of the shared pool."""
        return self._pool.submit(call)

    def serve_queue(
        self, name: str, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> QueueWorker:
        """Serve the queue in a dedicated thread."""
        return _QueueThread(name, serve, is_waited_for)


_workers: WorkerPool = ThreadWorkerPool()


def _reset_after_fork() -> None:
    """Replace the pool in a forked process: the threads exist only in the parent."""
    global _workers  # noqa: PLW0603
    _workers = ThreadWorkerPool()


processes.call_after_fork(_reset_after_fork)


def worker_pool() -> WorkerPool:
    """Return the worker pool of this process."""
    return _workers


@contextmanager
def use_worker_pool(other: WorkerPool) -> Iterator[None]:
    """Use another worker pool in the whole process; for simulations only."""
    global _workers  # noqa: PLW0603  # replaces the pool for all callers
    before, _workers = _workers, other
    try:
        yield
    finally:
        _workers = before


class _ThreadState(threading.local):
    pool: ElasticThreadPool | None = None
    woken: tuple[EventLoop | None, int] = None, 0  # the loop of `wake_loop`, and how often


_thread_state: Final = _ThreadState()


def wake_loop(loop: EventLoop, deliver: Callable[[], object]) -> None:
    """Make a loop deliver a result of this thread. A queue's thread then lets that loop run."""
    loop.call_soon_threadsafe(deliver)
    _thread_state.woken = loop, _thread_state.woken[1] + 1


@contextmanager
def waiting_for_remote() -> Iterator[None]:
    """Mark this thread as waiting for a remote server, which may take a long time."""
    pool = _thread_state.pool
    if pool is None:
        yield
        return
    pool.begin_remote_wait()
    try:
        yield
    finally:
        pool.end_remote_wait()
