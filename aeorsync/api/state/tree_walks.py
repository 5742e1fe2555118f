"""Limits the long walks of the tree that run at a time, so that other requests are served.

Who asks for many walks waits for his own, not everybody for him: `WALKS` run at a time, and beside
them the first one of each other caller, up to `CALLERS`. Beyond that callers take turns. A walk
ends when its client leaves.

A short walk needs no turn, as long as its caller has only a few of them (`WalkLimit.at_once`).
"""

import asyncio
import threading
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

from starlette.requests import ClientDisconnect
from starlette.types import Receive

from aeorsync.core.auth.access import Access
from aeorsync.errors import OverloadedError
from aeorsync.runtime import bridge

T = TypeVar("T")

WALKS: Final = 2
CALLERS: Final = 6
"""Walks that run at most, if they are of different callers."""
FEW: Final = 20
"""Rows that anybody may always read without a turn."""
WAITING: Final = 64
"""Walks that may run and wait for one caller."""
_MOST: Final = 8 * WAITING


class WalkLimit:
    """Lets some walks run, and others wait. Belongs to one event loop."""

    def __init__(self) -> None:
        self._running = Counter[bytes]()
        self._short = Counter[bytes]()
        self._short_lock = threading.Lock()
        self._asked: dict[bytes, int] = {}
        self._turns: dict[bytes, deque[asyncio.Future[None]]] = {}  # the next caller first

    @contextmanager
    def at_once(self, owner: bytes, access: Access, rows: int) -> Iterator[int]:
        """Yield how many of some rows a caller may read now, without a turn. For any thread."""
        one = Counter((owner,))
        with self._short_lock:
            self._short += one
            is_crowded = self._short[owner] > WALKS
        try:
            yield min(rows, FEW) if is_crowded or access.is_slow else rows
        finally:
            with self._short_lock:
                self._short -= one

    async def run(
        self, walk: Callable[[], T], owner: bytes = b"", receive: Receive | None = None
    ) -> T:
        """Wait for a turn, then run a walk in a thread.

        The walk calls `bridge.wait_for_end` now and then. ``receive`` tells when the client
        leaves; its request has been read.

        Raises:
            OverloadedError: Too many walks wait already.
            ClientDisconnect: The client has left.
        """
        count = self._asked.get(owner, 0)
        if count >= WAITING or sum(self._asked.values()) >= _MOST:
            raise OverloadedError("this node lists too much at once; ask again")
        self._asked[owner] = count + 1
        try:
            work = self.go_on(walk, owner)
            return await (work if receive is None else _while_there(receive, work))
        finally:
            self._asked[owner] -= 1
            if not self._asked[owner]:
                del self._asked[owner]

    async def go_on(self, walk: Callable[[], T], owner: bytes) -> T:
        """Wait for a turn, then run a further step of an answer; it is never refused."""
        await self._enter(owner)
        try:
            return await bridge.run(walk)
        finally:
            self._leave(owner)

    def _has_room(self, owner: bytes) -> bool:
        return self._running.total() < (WALKS if owner in self._running else CALLERS)

    async def _enter(self, owner: bytes) -> None:
        if self._has_room(owner):
            self._running[owner] += 1
            return
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._turns.setdefault(owner, deque()).append(turn)
        try:
            await turn
        except asyncio.CancelledError:
            if not turn.cancelled():
                self._leave(owner)  # it was given the turn just now
            raise

    def _leave(self, done: bytes) -> None:
        """End a walk of a caller, and give turns to the next ones who wait."""
        self._running -= Counter((done,))
        while (owner := next(filter(self._has_room, self._turns), None)) is not None:
            turns = self._turns.pop(owner)
            turn = turns.popleft()
            if turns:
                self._turns[owner] = turns  # behind all others
            if not turn.done():
                turn.set_result(None)
                self._running[owner] += 1


async def _while_there(receive: Receive, work: Awaitable[T]) -> T:
    """Return the result of ``work``; cancel it if the client leaves before."""
    working, leaving = asyncio.ensure_future(work), asyncio.create_task(_left(receive))
    try:
        await asyncio.wait((working, leaving), return_when=asyncio.FIRST_COMPLETED)
        if not working.done() and leaving.result():
            raise ClientDisconnect
        return await working
    finally:
        working.cancel()
        leaving.cancel()
        await asyncio.gather(working, leaving, return_exceptions=True)


async def _left(receive: Receive) -> bool:
    """Wait until the client has left; False if a server does not tell that."""
    for _ in range(2):  # the first message may be the end of the request
        if (await receive())["type"] == "http.disconnect":
            return True
    return False
