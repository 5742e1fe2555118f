"""Runs an event loop in a dedicated thread, for synchronous callers.

The first call starts the thread and `close` stops it. A program that never calls `close` can still
exit. A forked process does not inherit the thread, and its parent still uses the connections. A
portal therefore rejects calls in a forked process, which must create a new portal.

anyio's blocking portal is unsuitable: a call continues after its caller is interrupted, a program
that forgets to close the portal never exits, and each call takes more than twice as long.
"""

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import CancelledError, Future, wait
from queue import SimpleQueue
from typing import Any, Final

CallbackQueue = SimpleQueue[Callable[[], object] | None]
"""Functions that a coroutine asks the waiting thread to call; None ends the queue."""

_inherited_objects: Final[list[object]] = []
"""Objects inherited from the parent process. They are never released, because finalizing them
would close the parent's loop."""


class LoopThread:
    """Runs coroutines for other threads. Callable from any thread except its own."""

    def __init__(self) -> None:
        self._process = os.getpid()
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    @property
    def is_inherited_by_fork(self) -> bool:
        """Whether the portal was inherited from the parent process through a fork."""
        return self._process != os.getpid()

    def prevent_finalization(self, *others: object) -> None:
        """Prevent this portal and the objects that use it from being finalized in this process."""
        _inherited_objects.extend((self, *others))

    def run[T](self, work: Coroutine[Any, Any, T], calls: CallbackQueue | None = None) -> T:
        """Run a coroutine and return its result.

        If the caller is interrupted while waiting (Ctrl-C), the coroutine is cancelled, and the
        interrupt is raised after it has ended.

        Meanwhile this thread calls the functions in ``calls``, one after the other. Raises
        `RuntimeError` in a forked process or in the portal's own thread, where it would wait for
        ever.
        """
        if self.is_inherited_by_fork or threading.current_thread() is self._thread:
            work.close()
            raise RuntimeError(
                "this operation was started in another process; start it again in this process"
                if self.is_inherited_by_fork
                else "a call cannot be made from inside another call"
            )
        pending = _PendingCall(work, self._get_or_start_loop())
        try:
            if calls is not None:
                pending.result.add_done_callback(lambda _: calls.put(None))
                for call in iter(calls.get, None):
                    call()
            return pending.result.result()
        except BaseException:
            pending.cancel()
            raise

    def close_resource(
        self, closing: Callable[[], Coroutine[Any, Any, None]], *users: object, waits: bool = True
    ) -> None:
        """Close a resource that this portal opened, unless its loop is already closed.

        ``closing`` must be idempotent. A forked process must not close anything, so it retains
        ``users`` forever. Pass ``waits=False`` if the call can come from any thread at any time,
        such as during garbage collection.
        """
        if self.is_inherited_by_fork:
            self.prevent_finalization(*users)
            return
        loop = self._loop  # read without the lock, which this thread may already hold
        if loop is None or loop.is_closed():
            return
        if waits and threading.current_thread() is not self._thread:
            self.run(closing())
            return
        work = closing()
        try:
            asyncio.run_coroutine_threadsafe(work, loop)
        except RuntimeError:  # the loop has just closed
            work.close()

    def close(self) -> None:
        """Cancel all running coroutines and stop the thread. Idempotent."""
        with self._lock:
            loop, thread = self._loop, self._thread
            self._loop = self._thread = None
        if loop is None or thread is None:
            return
        asyncio.run_coroutine_threadsafe(_cancel_all(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()

    def _get_or_start_loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                loop = self._loop = asyncio.new_event_loop()
                self._thread = threading.Thread(
                    target=loop.run_forever, name="aeorsync-portal", daemon=True
                )
                self._thread.start()
            return self._loop


class _PendingCall[T]:
    """A coroutine that another thread waits for."""

    def __init__(self, work: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> None:
        self.result: Future[T] = Future()  # done when the coroutine has ended, never before
        self._loop = loop
        self._task: asyncio.Task[T] | None = None
        loop.call_soon_threadsafe(self._start_task, work)

    def cancel(self) -> None:
        """Cancel the coroutine and wait until it has ended; does nothing if it has."""
        if self.result.done():
            return
        self._loop.call_soon_threadsafe(self._cancel)
        wait((self.result,))

    def _start_task(self, work: Coroutine[Any, Any, T]) -> None:
        self._task = self._loop.create_task(work)
        self._task.add_done_callback(self._copy_result)

    def _cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def _copy_result(self, task: asyncio.Task[T]) -> None:
        if task.cancelled():
            self.result.set_exception(CancelledError())
        elif (error := task.exception()) is not None:
            self.result.set_exception(error)
        else:
            self.result.set_result(task.result())


async def _cancel_all() -> None:
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    await asyncio.get_running_loop().shutdown_asyncgens()
