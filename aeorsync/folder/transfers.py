"""Moves large files beside the passes, in pieces, so that small files need not wait for them.

A pass hands a large file over and goes on without it. Once all of it has travelled (its chunks are
on the server, or the complete file lies in the folder under a temporary name), the next pass looks
at its path and finishes it like any other file: it commits the file, or puts it in its place. So
only passes change what users see, and an interrupted transfer costs nothing but time.

    Line       finds out how many bytes one request carries, so that the next never waits long
    Lane       the large files of one direction; the one with the fewest bytes left goes first
    Traffic    both lanes, and which files have arrived
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from collections.abc import Set as AbstractSet
from contextlib import contextmanager, suppress
from typing import Any, Final, Generic, Protocol, TypeVar

import msgspec

from aeorsync.errors import AeorError
from aeorsync.folder.model.local import path_and_ancestors
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import end
from aeorsync.wire.limits import KIB, MIB

IN_FLIGHT: Final = 3
"""Pieces of one direction that travel at the same time."""
AIM_S: Final = 0.5
"""About how long one request should take."""
LEAST: Final = 256 * KIB
MOST: Final = 8 * MIB
FIRST: Final = MIB
_GIVE_WAY_S: Final = 1.0
"""How long a piece waits at most for a pass that carries small files."""


class Line:
    """Finds out how many bytes a request can carry in `AIM_S`.

    Attributes:
        portion: Bytes for one request. A larger file is a large file, and travels in pieces.
    """

    def __init__(self, clock: WallClock) -> None:
        self._clock = clock
        self.portion = FIRST

    def began(self) -> float:
        """Return the time, for `took`."""
        return self._clock.monotonic()

    def took(self, size: int, began: float) -> None:
        """Learn from a request that carried ``size`` bytes."""
        if size < self.portion // 2:
            return
        wanted = int(size * AIM_S / max(self._clock.monotonic() - began, 0.001))
        wanted = min(max(wanted, self.portion // 4), self.portion * 2)
        self.portion = min(max(wanted, LEAST), MOST)


class Transfer(Protocol):
    """A large file that is being uploaded or downloaded."""

    @property
    def path(self) -> str:
        """Its path."""

    @property
    def size(self) -> int:
        """Its size in bytes."""

    @property
    def done(self) -> int:
        """Bytes that have travelled, or need not."""

    async def piece(self) -> bool:
        """Move the next piece; return False when none is left. Several calls may run at a time."""

    async def finish(self) -> None:
        """Check that the whole file has arrived, once every piece has travelled."""

    async def close(self) -> None:
        """Close the files it holds; what has travelled is kept."""


T = TypeVar("T", bound=Transfer)


class _Slot(msgspec.Struct, Generic[T], eq=False):
    """A transfer in a lane.

    Attributes:
        flying: Tasks that move a piece of it now.
        is_empty: Whether every piece was begun.
        has_ended: Whether the transfer is over and waits to be claimed.
    """

    transfer: T
    flying: int = 0
    is_empty: bool = False
    error: Exception | None = None
    has_ended: bool = False


class Lane(Generic[T]):
    """The large files of one direction. Belongs to one event loop."""

    def __init__(self, clear: asyncio.Event, on_end: Callable[[str], None]) -> None:
        """Begin empty.

        ``clear`` is set while no pass carries small files. ``on_end`` gets the path of a transfer
        that is complete, or has failed.
        """
        self._clear = clear
        self._on_end = on_end
        self._slots: dict[str, _Slot[T]] = {}
        self._leaving: list[_Slot[T]] = []
        self._tasks: set[asyncio.Task[None]] = set()

    def __len__(self) -> int:
        return len(self._slots)

    def __iter__(self) -> Iterator[T]:
        return iter([slot.transfer for slot in self._slots.values()])

    def __contains__(self, path: str) -> bool:
        """Return whether a transfer at a path is under way, or waits to be claimed."""
        return path in self._slots

    def claim(self, path: str) -> T | None:
        """Take over a complete transfer; the caller closes it.

        Returns None if there is none at this path, or it is still under way.

        Raises:
            AeorError: The transfer failed. A new one goes on where it stopped.
        """
        slot = self._slots.get(path)
        if slot is None or not slot.has_ended:
            return None
        del self._slots[path]
        if slot.error is not None:
            raise slot.error
        return slot.transfer

    def put_back(self, transfer: T) -> None:
        """Let a claimed transfer be claimed again later."""
        self._slots[transfer.path] = _Slot(transfer, is_empty=True, has_ended=True)
        self._on_end(transfer.path)

    def send(self, path: str, is_right: Callable[[T], bool], make: Callable[[], T]) -> None:
        """Begin a transfer, unless one is under way at its path and ``is_right`` accepts that.

        A transfer that is not accepted is dropped. The new one begins when the old one is closed,
        for both may write to the same file.
        """
        slot = self._slots.get(path)
        if slot is None or not is_right(slot.transfer):
            self.drop(path)
            self._slots[path] = _Slot(make())
            self._go_on()

    def drop(self, path: str) -> None:
        """Give up the transfer at a path."""
        slot = self._slots.pop(path, None)
        if slot is not None:
            slot.is_empty = True
            self._leaving.append(slot)
            if not slot.flying:
                self._start(self._let_go(slot))

    def keep(self, wanted: AbstractSet[str], seen: AbstractSet[str] | None = None) -> None:
        """Give up the transfers that are not ``wanted``.

        If ``seen`` is given, only at and below these paths.
        """
        for path in self._slots.keys() - wanted:
            if seen is None or not seen.isdisjoint(path_and_ancestors(path)):
                self.drop(path)

    def forget(self, path: str) -> None:
        """Give up a complete transfer that no pass has claimed."""
        if path in self._slots and self._slots[path].has_ended:
            self.drop(path)

    async def close(self) -> None:
        """Stop all transfers."""
        slots, self._slots = [*self._slots.values(), *self._leaving], {}
        try:
            await end(self._tasks)
        finally:
            for slot in slots:
                with suppress(AeorError):
                    await slot.transfer.close()

    def _go_on(self) -> None:
        while len(self._tasks) < IN_FLIGHT:
            taken = {slot.transfer.path for slot in self._leaving}
            open_ = [
                slot for path, slot in self._slots.items() if not (slot.is_empty or path in taken)
            ]
            if not open_:
                return
            slot = min(open_, key=lambda one: one.transfer.size - one.transfer.done)
            slot.flying += 1
            self._start(self._carry(slot))

    def _start(self, some: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(some)
        self._tasks.add(task)
        task.add_done_callback(self._landed)

    def _landed(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            self._go_on()
            task.result()

    async def _carry(self, slot: _Slot[T]) -> None:
        """Move one piece; end the transfer after the last one."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_GIVE_WAY_S):
                await self._clear.wait()
        try:
            try:
                if not slot.is_empty and not await slot.transfer.piece():
                    slot.is_empty = True
            except Exception as error:  # noqa: BLE001  # raised again by `claim`
                slot.is_empty, slot.error = True, slot.error or error
            if slot.is_empty and slot.flying == 1:
                await self._end(slot)
        finally:
            slot.flying -= 1

    async def _end(self, slot: _Slot[T]) -> None:
        """End a transfer when no piece is left; `claim` raises what went wrong."""
        try:
            if slot.error is None and slot not in self._leaving:
                await slot.transfer.finish()
        except Exception as error:  # noqa: BLE001  # raised again by `claim`
            slot.error = error
        if slot.error is not None and slot not in self._leaving:
            with suppress(Exception):  # the first error is the one to report
                await slot.transfer.close()
        slot.has_ended = True
        if slot in self._leaving:
            await self._let_go(slot)
        else:
            self._on_end(slot.transfer.path)

    async def _let_go(self, slot: _Slot[T]) -> None:
        """Close a dropped transfer; then another one may begin at its path."""
        try:
            await slot.transfer.close()
        finally:
            self._leaving.remove(slot)


class Traffic:
    """The large files that travel to and from one folder. Belongs to one event loop.

    Attributes:
        rung: Set whenever a transfer has ended.
    """

    def __init__(self, clock: WallClock) -> None:
        self.line = Line(clock)
        self._clear = asyncio.Event()
        self._clear.set()
        self._ready: set[str] = set()
        self.rung = asyncio.Event()
        # `LargeUpload` and `LargeDownload`, whose modules import this one.
        self.uploads: Lane[Any] = Lane(self._clear, self._arrived)
        self.downloads: Lane[Any] = Lane(self._clear, self._arrived)

    @property
    def is_idle(self) -> bool:
        """Whether no large file is under way."""
        return not (self.uploads or self.downloads)

    @contextmanager
    def first(self) -> Iterator[None]:
        """Let small files go first while the block runs."""
        self._clear.clear()
        try:
            yield
        finally:
            self._clear.set()

    @property
    def has_arrived(self) -> bool:
        """Whether there are paths to `queue_acknowledgement`."""
        return bool(self._ready)

    async def arrived(self) -> None:
        """Wait until a transfer has ended."""
        while not self._ready:
            self.rung.clear()
            await self.rung.wait()

    def queue_acknowledgement(self) -> frozenset[str]:
        """Return the paths whose transfers have ended since the last call."""
        ready, self._ready = frozenset(self._ready), set()
        return ready

    def put_back(self, paths: Iterable[str]) -> None:
        """Have `queue_acknowledgement` return some paths again."""
        self._ready.update(paths)

    def forget(self, paths: Iterable[str]) -> None:
        """Give up the complete transfers at some paths that no pass has claimed."""
        for path in paths:
            self.uploads.forget(path)
            self.downloads.forget(path)

    async def close(self) -> None:
        """Stop all transfers; what has travelled is kept."""
        await self.uploads.close()
        await self.downloads.close()

    def _arrived(self, path: str) -> None:
        self._ready.add(path)
        self.rung.set()
