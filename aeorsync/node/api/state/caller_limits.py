"""Limits each caller's use of memory, tree walks and attempts, so that others are served.

Each request reserves the memory that it holds from a shared budget, and releases it when it ends.
If the budget is exhausted, the client is told to retry before more of the request is read. Memory
is therefore bounded for any number of clients, and a slow client holds only the bytes that have
arrived.

    all requests together    `MEMORY_BUDGET_BYTES`
    requests of one caller   half of that, so that no caller can take everything
    peers' chunk ids         not counted, so that large uploads do not stop nodes from syncing

Parsed JSON uses more memory than its text. `estimate_parsed_size` gives an upper bound.
"""

import asyncio
import threading
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, Self

from starlette.requests import ClientDisconnect
from starlette.types import Receive

from aeorsync.core.auth.access import Access
from aeorsync.errors import OverloadedError, TooLargeError
from aeorsync.node.api.state.attempts import (
    LinkPasswords,
    PasswordHasher,
    PersonPasswords,
    RateLimit,
)
from aeorsync.node.api.state.link_usage import LinkUsageBuffer
from aeorsync.node.api.state.path_index import PathIndex
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.limits import MIB

MEMORY_BUDGET_BYTES: Final = 512 * MIB
MAX_PARSED_BYTES: Final = 192 * MIB
"""Maximum memory of one parsed body, in bytes. It is less than one caller's limit."""
_QUOTE_COST, _COMMA_COST, _LIST_COST, _OBJECT_COST = 30, 40, 64, 232
"""Maximum overhead in bytes of each quote, comma, bracket and brace once JSON is parsed."""


MAX_CONCURRENT_WALKS: Final = 2
MAX_WALKING_CALLERS: Final = 6
"""Maximum number of concurrent walks, if they belong to different callers."""
MIN_INLINE_ROWS: Final = 20
"""Number of rows that any caller may always read without a walk slot."""
MAX_WALKS_PER_CALLER: Final = 64
"""Maximum number of running and queued walks per caller."""
_MAX_TOTAL_WALKS: Final = 8 * MAX_WALKS_PER_CALLER


class Limits:
    """The resource limits and rate limits of a node."""

    def __init__(self) -> None:
        # Failed logins by address, with any API key.
        self.address_logins = RateLimit(limits.MAX_ADDRESS_LOGINS, limits.LOGIN_WINDOW_S)
        self.budget = MemoryBudget()
        # The locks and properties that each caller has stored through WebDAV. See `api.dav.locks`
        # and `api.dav.dead_properties`.
        self.dav_locks = PathIndex[Any]()
        self.dav_properties = PathIndex[int]()
        # Invitation code exchanges that were started, by address.
        self.invitation_exchanges = RateLimit(
            limits.MAX_INVITATION_ATTEMPTS, limits.LOGIN_WINDOW_S
        )
        # Requests to join by address, in a minute and in an hour.
        self.joins = (RateLimit(5, 60), RateLimit(30, 3600))
        self.hasher = PasswordHasher()
        self.link_passwords = LinkPasswords(self.hasher)
        self.person_passwords = PersonPasswords(self.hasher)
        self.link_usage = LinkUsageBuffer()
        self.logins = RateLimit(limits.MAX_LOGINS, limits.LOGIN_WINDOW_S)  # by API key
        self.rotation_requests = RateLimit(120, 60)  # by address, in a minute
        self.sso_requests = RateLimit(120, 60)  # steps of single sign-on by address, in a minute
        self.clone_requests = RateLimit(limits.MAX_CLONE_REQUESTS, 1)  # by caller, in a second
        self.clones = WalkLimit("requests to clone files")
        self.walks = WalkLimit()
        self.thumbnails = WalkLimit("thumbnails")


# Memory


def estimate_parsed_size(text: bytes) -> int:
    """Return an upper bound of the bytes that JSON takes once it is parsed, its text included."""
    count = text.count
    extra = _QUOTE_COST * count(b'"') + _COMMA_COST * count(b",")
    return len(text) + extra + _LIST_COST * count(b"[") + _OBJECT_COST * count(b"{")


class MemoryBudget:
    """The memory budget shared by all requests, in bytes. Thread-safe."""

    def __init__(self, limit: int = MEMORY_BUDGET_BYTES) -> None:
        self.available = limit
        self._max_per_caller = limit // 2
        self._held: dict[bytes, int] = {}
        self._lock = threading.Lock()

    def new_reservation(self, owner: bytes = b"") -> MemoryReservation:
        """Return an empty reservation for one request. Use it in a ``with`` block."""
        return MemoryReservation(self, owner)

    def reserved_by(self, owner: bytes) -> int:
        """Return the bytes that the requests of a caller hold."""
        return self._held.get(owner, 0)

    def is_half_used(self, owner: bytes) -> bool:
        """Whether a caller, or all callers, hold so much that new requests should use less."""
        return (
            self.reserved_by(owner) * 2 > self._max_per_caller
            or self.available < self._max_per_caller
        )

    def try_reserve(self, owner: bytes, size: int) -> bool:
        """Reserve bytes for a `MemoryReservation`. Return whether enough were available."""
        with self._lock:
            held = self._held.get(owner, 0) + size
            if size > self.available or held > self._max_per_caller:
                return False
            self.available -= size
            self._held[owner] = held
            return True

    def release(self, owner: bytes, size: int) -> None:
        """Release bytes of a `MemoryReservation`."""
        with self._lock:
            self.available += size
            held = self._held.get(owner, 0) - size
            self._held[owner] = held
            if not held:
                del self._held[owner]


class MemoryReservation:
    """The memory reserved by one request, released at the end of its ``with`` block."""

    def __init__(self, budget: MemoryBudget, owner: bytes) -> None:
        self._budget = budget
        self.owner = owner
        self._held = 0

    @property
    def is_memory_low(self) -> bool:
        """Whether memory is short, so that the request should use smaller buffers."""
        return self._budget.is_half_used(self.owner)

    def reserve(self, size: int) -> None:
        """Reserve bytes from the budget. Raises `OverloadedError` if too few are available."""
        if not self.try_reserve(size):
            raise OverloadedError(
                "this node has too little memory for more requests right now; nothing was "
                "changed; retry the request"
            )

    def reserve_for_json(self, text: bytes) -> None:
        """Reserve the memory that parsed JSON needs in addition to its text."""
        weight = estimate_parsed_size(text)
        if weight > MAX_PARSED_BYTES:
            raise TooLargeError("the body has too many values; nothing was changed; send fewer")
        self.reserve(weight - len(text))

    def try_reserve(self, size: int) -> bool:
        """Reserve bytes from the budget. Returns False if too few are available."""
        if not self._budget.try_reserve(self.owner, size):
            return False
        self._held += size
        return True

    def release(self, size: int) -> None:
        """Release bytes before the request ends."""
        if size:
            self._budget.release(self.owner, size)
            self._held -= size

    def release_all(self) -> None:
        """Release all bytes, because the request has ended."""
        self.release(self._held)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release_all()


# Long walks of the tree


class WalkLimit:
    """Limits concurrent long tree walks and queues the rest. Used on a single event loop.

    A caller that requests many walks delays only itself. `MAX_CONCURRENT_WALKS` run concurrently,
    plus the first walk of each other caller, up to `MAX_WALKING_CALLERS` in total. Beyond that,
    callers are served round-robin. A walk is cancelled when its client disconnects. A short walk
    needs no slot, as long as its caller has only a few of them (`inline_row_limit`).
    """

    def __init__(self, what: str = "listings") -> None:
        self._what = what  # names the work in errors
        self._running = Counter[bytes]()
        self._short_walks = Counter[bytes]()
        self._short_lock = threading.Lock()
        self._walk_counts: dict[bytes, int] = {}
        self._queues: dict[bytes, deque[asyncio.Future[None]]] = {}  # the next caller first

    @contextmanager
    def inline_row_limit(self, owner: bytes, access: Access, rows: int) -> Iterator[int]:
        """Yield how many of the rows a caller may read now without a slot. Thread-safe."""
        one = Counter((owner,))
        with self._short_lock:
            self._short_walks += one
            is_crowded = self._short_walks[owner] > MAX_CONCURRENT_WALKS
        try:
            yield min(rows, MIN_INLINE_ROWS) if is_crowded or access.is_slow_to_check else rows
        finally:
            with self._short_lock:
                self._short_walks -= one

    async def run[T](
        self, walk: Callable[[], T], owner: bytes = b"", receive: Receive | None = None
    ) -> T:
        """Wait for a slot, then run a walk in a thread.

        The walk must call `blocking.raise_if_cancelled` periodically. ``receive`` detects a
        disconnect, so the request body must already have been read.

        Raises:
            OverloadedError: Too many walks are already queued.
            ClientDisconnect: The client has disconnected.
        """
        count = self._walk_counts.get(owner, 0)
        if count >= MAX_WALKS_PER_CALLER or sum(self._walk_counts.values()) >= _MAX_TOTAL_WALKS:
            raise OverloadedError(f"this node has too many {self._what} queued; try again")
        self._walk_counts[owner] = count + 1
        try:
            work = self.run_continuation(walk, owner)
            return await (work if receive is None else _cancel_on_disconnect(receive, work))
        finally:
            self._walk_counts[owner] -= 1
            if not self._walk_counts[owner]:
                del self._walk_counts[owner]

    async def run_continuation[T](self, walk: Callable[[], T], owner: bytes) -> T:
        """Wait for a slot, then run a further step of a response. This is never rejected."""
        await self._acquire_slot(owner)
        try:
            return await blocking.run(walk)
        finally:
            self._release_slot(owner)

    def _has_free_slot(self, owner: bytes) -> bool:
        return self._running.total() < (
            MAX_CONCURRENT_WALKS if owner in self._running else MAX_WALKING_CALLERS
        )

    async def _acquire_slot(self, owner: bytes) -> None:
        if self._has_free_slot(owner):
            self._running[owner] += 1
            return
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._queues.setdefault(owner, deque()).append(waiter)
        try:
            await waiter
        except asyncio.CancelledError:
            if not waiter.cancelled():
                self._release_slot(owner)  # it had just been granted the slot
            raise

    def _release_slot(self, done: bytes) -> None:
        """End a caller's walk, and grant slots to the next callers in the queue."""
        self._running -= Counter((done,))
        while (owner := next(filter(self._has_free_slot, self._queues), None)) is not None:
            waiters = self._queues.pop(owner)
            waiter = waiters.popleft()
            if waiters:
                self._queues[owner] = waiters  # behind all others
            if not waiter.done():
                waiter.set_result(None)
                self._running[owner] += 1


async def _cancel_on_disconnect[T](receive: Receive, work: Awaitable[T]) -> T:
    """Return the result of ``work``, or cancel it if the client disconnects first."""
    working, disconnect = (
        asyncio.ensure_future(work),
        asyncio.create_task(_wait_for_disconnect(receive)),
    )
    try:
        await asyncio.wait((working, disconnect), return_when=asyncio.FIRST_COMPLETED)
        if not working.done() and disconnect.result():
            raise ClientDisconnect
        return await working
    finally:
        working.cancel()
        disconnect.cancel()
        await asyncio.gather(working, disconnect, return_exceptions=True)


async def _wait_for_disconnect(receive: Receive) -> bool:
    """Wait until the client disconnects. Return False if the server does not report that."""
    for _ in range(2):  # the first message may be the end of the request
        if (await receive())["type"] == "http.disconnect":
            return True
    return False
