"""Verifies the contents of a restore in the background, so that its requests can be short.

A *reading* is that verification: the node reads each content from its disk and checks its hashes.
A client that sends `READING_HEADER` gets `BusyError` while the node reads, and asks again.
All requests with the same id share the results, so a preview and its restore read only once.
"""

import asyncio
from collections.abc import Coroutine
from typing import Final

from aeorsync.core.versions import Content
from aeorsync.errors import BusyError

_WAIT_S: Final = 1.0
_FORGET_S: Final = 600.0
"""A reading ends, and its results are dropped, this long after its last request."""
_MAX_PER_CALLER: Final = 8


class Reading:
    """The contents that one operation has read. Used on the event loop.

    Attributes:
        is_intact: The result for each content that is to be restored.
        replaced: Whether each content that is to be replaced is complete on this node.
        read_bytes: How much of the current work is done.
        total_bytes: The size of the current work.
    """

    def __init__(self, wait_s: float | None = None) -> None:
        self.is_intact: dict[Content, bool] = {}
        self.replaced: dict[Content, bool] = {}
        self.read_bytes = self.total_bytes = 0
        self._wait_s = wait_s
        self._task: asyncio.Task[None] | None = None

    @property
    def is_running(self) -> bool:
        """Whether it is reading in the background."""
        return self._task is not None and not self._task.done()

    async def run(self, work: Coroutine[None, None, None], total_bytes: int) -> None:
        """Begin work and `wait` for it. Earlier work must have ended."""
        self.read_bytes, self.total_bytes = 0, total_bytes
        if self._wait_s is None:
            await work
        else:
            self._task = asyncio.create_task(work)
            await self.wait()

    async def wait(self) -> None:
        """Wait briefly for the work. Raise its error, or `BusyError` if it continues."""
        while (task := self._task) is not None:
            await asyncio.wait([task], timeout=self._wait_s)
            if not task.done():
                error = BusyError("the node is still reading the content; repeat the request")
                error.details |= {"read_bytes": self.read_bytes, "total_bytes": self.total_bytes}
                raise error
            if self._task is task:
                self._task = None
                task.result()

    def stop(self) -> None:
        """Cancel the work."""
        if self._task is not None:
            self._task.cancel()


class Readings:
    """The readings of a node, by caller and id. Used on the event loop."""

    def __init__(self) -> None:
        self._open: dict[tuple[bytes, str], tuple[Reading, asyncio.TimerHandle]] = {}

    def open(self, owner: bytes, name: str | None) -> Reading:
        """Return a caller's reading. Without a name or room, it lasts for only this request."""
        if not name:
            return Reading()
        key = owner, name
        if key in self._open:
            reading, timer = self._open.pop(key)
            timer.cancel()
        elif self._make_room(owner):
            reading = Reading(_WAIT_S)
        else:
            return Reading()
        timer = asyncio.get_running_loop().call_later(_FORGET_S, self._close, key)
        self._open[key] = reading, timer
        return reading

    def _make_room(self, owner: bytes) -> bool:
        own = {key: reading for key, (reading, _) in self._open.items() if key[0] == owner}
        if len(own) < _MAX_PER_CALLER:
            return True
        oldest = next((key for key, reading in own.items() if not reading.is_running), None)
        if oldest is not None:
            self._close(oldest)
        return oldest is not None

    def _close(self, key: tuple[bytes, str]) -> None:
        reading, timer = self._open.pop(key)
        timer.cancel()
        reading.stop()
