"""Runs blocking work in threads.

    a single call      `WorkerPool.submit`    runs in one of a pool of threads
    a queue            `WorkerPool.attend`    is served by a thread of its own

In the pool so many threads work, however many wait. Threads mostly wait for the disk, for moments.
A server elsewhere may keep them waiting for long, and all others would stand still with them. So
a thread that asks one says so (`waiting`), and another takes its place meanwhile. When it comes
back there is one too many, which ends after its call.

A simulation replaces the worker pool by one that does everything in a single thread, in an order
that the simulation chooses.
"""

import atexit
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import cached_property
from typing import Any, Final, Protocol, TypeVar

T = TypeVar("T")

MAX_WORKING: Final = 16
"""Threads hash and compress without the interpreter lock; more would only compete for it."""

_MAX_THREADS: Final = 128
"""Beyond it, nobody takes the place of those who wait."""
_LOOK_S: Final = 0.02


class QueueWorker(Protocol):
    """Serves one queue; safe from any thread."""

    def promise(self) -> Future[Any]:
        """Return a future for ``serve`` to complete."""

    def call(self) -> None:
        """Tell the worker that an item was put into the queue."""

    def join(self) -> None:
        """Wait until the queue was served to its end."""


class WorkerPool(Protocol):
    """Runs blocking work."""

    def submit(self, call: Callable[[], T]) -> Future[T]:
        """Run a call as soon as a worker is free."""

    def attend(
        self, name: str, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> QueueWorker:
        """Serve a queue by calling ``serve`` again and again.

        ``serve`` waits until the queue has items, and processes them; it returns False at the end
        of the queue. ``is_waited_for`` tells a pool that must not wait whether the queue has
        items.
        """


class _Thread:
    """A thread that serves one queue; ``serve`` itself waits for items, so `call` does nothing."""

    def __init__(self, name: str, serve: Callable[[], bool]) -> None:
        self._serve = serve
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def promise(self) -> Future[Any]:
        return Future()

    def call(self) -> None:
        pass

    def join(self) -> None:
        self._thread.join()

    def _run(self) -> None:
        while self._serve():
            pass


class Workers:
    """The pool. Safe from any thread; its threads begin when they are needed."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._changed = threading.Condition(threading.Lock())
        self._calls: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._threads = self._idle = self._waiting = 0
        self._process = os.getpid()
        self._pause = threading.Event()  # never set: waiting for it is a pause
        atexit.register(self._finish)

    def submit(self, call: Callable[[], T]) -> Future[T]:
        """Run a call as soon as a thread is free."""
        future: Future[T] = Future()
        with self._changed:
            self._calls.append((future, call))
            self._call_one()
        return future

    def _call_one(self) -> None:
        """Have somebody look after the newest call, if there may be one more."""
        if self._idle >= len(self._calls):
            self._changed.notify()
        elif self._threads - self._waiting < MAX_WORKING and self._threads < _MAX_THREADS:
            try:
                threading.Thread(target=self._work, name=self._name, daemon=True).start()
            except RuntimeError:  # the system allows no more; those that there are do the work
                if not self._threads:
                    self._calls.clear()
                    raise
            else:
                self._threads += 1

    def _work(self) -> None:
        _own.pool = self
        while (taken := self._take()) is not None:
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

    def _take(self) -> tuple[Future[Any], Callable[[], Any]] | None:
        """Return the next call; None if this thread is one too many."""
        with self._changed:
            while True:
                if self._threads - self._waiting > MAX_WORKING:
                    self._threads -= 1
                    self._changed.notify()  # it may have been woken for a call
                    return None
                if self._calls:
                    return self._calls.popleft()
                self._idle += 1
                self._changed.wait()
                self._idle -= 1

    def leave(self) -> None:
        """Count the current thread among those who wait."""
        with self._changed:
            self._waiting += 1
            if self._calls:
                self._call_one()

    def come_back(self) -> None:
        """Count it among those who work."""
        with self._changed:
            self._waiting -= 1

    def _finish(self) -> None:
        """At the end of the process, wait for all calls but those that wait themselves."""
        if os.getpid() != self._process:
            return
        while self._calls or self._idle + self._waiting < self._threads:
            self._pause.wait(_LOOK_S)


class Threads:
    """Real threads; see `WorkerPool`."""

    @cached_property
    def _pool(self) -> Workers:
        return Workers("aeorsync")

    def submit(self, call: Callable[[], T]) -> Future[T]:
        """See `WorkerPool`."""
        return self._pool.submit(call)

    def attend(
        self, name: str, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> QueueWorker:
        """See `WorkerPool`."""
        del is_waited_for
        return _Thread(name, serve)


_workers: WorkerPool = Threads()


def _begin_anew() -> None:
    """Replace the pool in a forked process: the threads exist only in the parent."""
    global _workers  # noqa: PLW0603
    _workers = Threads()


os.register_at_fork(after_in_child=_begin_anew)


def worker_pool() -> WorkerPool:
    """Return the worker pool of this process."""
    return _workers


@contextmanager
def done_by(other: WorkerPool) -> Iterator[None]:
    """Use another worker pool in the whole process; for simulations only."""
    global _workers  # noqa: PLW0603  # replaces the pool for all callers
    before, _workers = _workers, other
    try:
        yield
    finally:
        _workers = before


class _Own(threading.local):
    pool: Workers | None = None


_own: Final = _Own()


@contextmanager
def waiting() -> Iterator[None]:
    """Say that this thread waits for a server elsewhere, which may take long."""
    pool = _own.pool
    if pool is None:
        yield
        return
    pool.leave()
    try:
        yield
    finally:
        pool.come_back()
