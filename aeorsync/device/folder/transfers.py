"""Transfers large files in the background, in pieces, so that small files need not wait.

A pass starts the transfer of a large file and continues without it. The transfer is complete when
its chunks are on the server, or when the whole file is in the folder under a temporary name. The
next pass then finishes the path like any other: it commits the file, or renames it into place.
Only passes change what users see, so an interrupted transfer costs only time.

    RequestSizer       adapts the request size, so that the next request never waits long
    TransferQueue      the large files of one direction, fewest remaining bytes first
    TransferManager    both queues, and the paths whose transfers have finished
"""

import asyncio
from bisect import insort
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator
from collections.abc import Set as AbstractSet
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any, Final, Protocol

import msgspec

from aeorsync.device.folder.model.local import is_within
from aeorsync.device.folder.read_ahead import ReadAhead
from aeorsync.errors import AeorError, UnavailableError
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import cancel_and_wait, wait_for_event
from aeorsync.wire.limits import KIB, MIB

MAX_CONCURRENT_PIECES: Final = 3
"""Number of pieces that are transferred concurrently in each direction."""
TARGET_REQUEST_S: Final = 0.5
"""Target duration of one request."""
MIN_REQUEST_BYTES: Final = 256 * KIB
MAX_REQUEST_BYTES: Final = 8 * MIB
INITIAL_REQUEST_BYTES: Final = MIB
_MAX_YIELD_S: Final = 1.0
"""Maximum time that a piece waits for a pass that is transferring small files."""
_CHECK_INTERVAL: Final = 8
"""After this many pieces of only new chunks on a fast line, one piece in this many is checked.

The pieces between two checks may therefore be sent needlessly.
"""
_GATHER_S: Final = 0.5
"""While many uploads are waiting, transfers that end within this time share a pass."""
_FIRST_GATHER_S: Final = _GATHER_S / 8
"""That time starts short and doubles, so that other devices can begin to download."""


class RequestSizer:
    """Estimates how many bytes one request can transfer in `TARGET_REQUEST_S`."""

    def __init__(self, clock: WallClock, max_rate: Callable[[], int] = int) -> None:
        """``max_rate`` returns the current bandwidth limit in bytes per second, or 0."""
        self._clock = clock
        self._max_rate = max_rate
        self._estimate = INITIAL_REQUEST_BYTES
        self._new_pieces = 0

    @property
    def request_bytes(self) -> int:
        """The current request size. Larger files are transferred in pieces."""
        if rate := self._max_rate():
            return min(self._estimate, max(int(rate * TARGET_REQUEST_S), MIN_REQUEST_BYTES))
        return self._estimate

    @property
    def has_spare_memory(self) -> bool:
        """Whether requests are so small that twice as many fit into the memory for uploads."""
        return 2 * self.request_bytes <= MAX_REQUEST_BYTES

    @property
    def is_line_fast(self) -> bool:
        """Whether requests have grown beyond their initial size, and no limit slows them."""
        return self._estimate > INITIAL_REQUEST_BYTES and not self._max_rate()

    def max_upload_pieces(self) -> int:
        """Return how many pieces of large uploads may be in memory.

        Those beyond `MAX_CONCURRENT_PIECES` are read and checked while the others are sent, so
        that a slow line does not stand idle for the round trip of each check.
        """
        return MAX_CONCURRENT_PIECES + (2 if self.has_spare_memory else 0)

    def skips_check(self) -> bool:
        """Count a piece of a new file, and return whether to send it without asking the server."""
        self._new_pieces += 1
        rounds, position = divmod(self._new_pieces, _CHECK_INTERVAL)
        return bool(rounds and position) and not self.has_spare_memory

    def resume_checks(self) -> None:
        """Check the next pieces, because the server may have their chunks."""
        self._new_pieces = 0

    def start_time(self) -> float:
        """Return the start time to pass to `record_request`."""
        return self._clock.monotonic()

    def record_request(self, size: int, began: float) -> None:
        """Adjust the request size after a request that transferred ``size`` bytes."""
        if size < self.request_bytes // 2:
            return
        wanted = int(size * TARGET_REQUEST_S / max(self._clock.monotonic() - began, 0.001))
        wanted = min(max(wanted, self.request_bytes // 4), self.request_bytes * 2)
        self._estimate = min(max(wanted, MIN_REQUEST_BYTES), MAX_REQUEST_BYTES)


class Transfer(Protocol):
    """A large file that is being uploaded or downloaded."""

    @property
    def path(self) -> str:
        """The path of the file."""

    @property
    def size(self) -> int:
        """The size of the file in bytes."""

    @property
    def bytes_done(self) -> int:
        """Bytes that were transferred or need no transfer."""

    async def transfer_piece(self) -> bool:
        """Transfer the next piece, or return False if none is left. Calls may overlap."""

    async def finish(self) -> None:
        """Verify that the whole file has arrived, after the last piece."""

    async def close(self) -> None:
        """Close the open files, keeping the data transferred so far."""


class _QueuedTransfer[T: Transfer](msgspec.Struct, eq=False):
    """A transfer in a queue.

    Attributes:
        in_flight: Number of tasks that are transferring a piece.
        is_exhausted: Whether every piece was started.
        has_ended: Whether the transfer has ended and is waiting to be claimed.
        was_offered: Whether a pass has had the chance to claim it.
    """

    transfer: T
    in_flight: int = 0
    is_exhausted: bool = False
    error: Exception | None = None
    has_ended: bool = False
    was_offered: bool = False


class TransferQueue[T: Transfer]:
    """The large transfers of one direction. Use it from a single event loop."""

    def __init__(
        self,
        no_small_files: asyncio.Event,
        on_end: Callable[[str], None],
        max_prepared: Callable[[], int] | None = None,
    ) -> None:
        """Create an empty queue.

        ``no_small_files`` is set while no pass is transferring small files. ``on_end`` is called
        with the path of each transfer that completes or fails.

        With ``max_prepared``, that many pieces start without waiting for small files, and each
        must wait for its `turn_to_send`.
        """
        self._max_prepared = max_prepared
        self._turns = asyncio.Semaphore(MAX_CONCURRENT_PIECES)
        self._no_small_files = no_small_files
        self._on_end = on_end
        self._slots: dict[str, _QueuedTransfer[T]] = {}
        # Transfers that may have pieces to start, fewest remaining bytes first.
        self.waiting: list[_QueuedTransfer[T]] = []
        self._cancelled: list[_QueuedTransfer[T]] = []
        self._tasks: set[asyncio.Task[None]] = set()

    def __len__(self) -> int:
        return len(self._slots)

    def __iter__(self) -> Iterator[T]:
        return iter([slot.transfer for slot in self._slots.values()])

    def __contains__(self, path: str) -> bool:
        """Return whether a transfer for a path is running or waiting to be claimed."""
        return path in self._slots

    def claim_finished(self, path: str) -> T | None:
        """Remove a completed transfer from the queue and return it. The caller closes it.

        Returns None if the path has no transfer, or the transfer is still running.

        Raises:
            AeorError: The transfer failed. A new transfer resumes where it stopped.
        """
        slot = self._slots.get(path)
        if slot is None or not slot.has_ended:
            return None
        del self._slots[path]
        if slot.error is not None:
            raise slot.error
        return slot.transfer

    def requeue_finished(self, transfer: T) -> None:
        """Let a claimed transfer be claimed again later."""
        self._slots[transfer.path] = _QueuedTransfer(
            transfer, is_exhausted=True, has_ended=True, was_offered=True
        )
        self._on_end(transfer.path)

    def start(self, path: str, can_reuse: Callable[[T], bool], make: Callable[[], T]) -> None:
        """Start a transfer, unless the path has a running one that ``can_reuse`` accepts.

        A transfer that is not accepted is cancelled. The new one starts after the old one is
        closed, because both may write to the same file.
        """
        slot = self._slots.get(path)
        if slot is None or not can_reuse(slot.transfer):
            self.cancel(path)
            self._slots[path] = _QueuedTransfer(make())
            self._enqueue(self._slots[path])
            self._start_next_pieces()

    def cancel(self, path: str) -> None:
        """Cancel the transfer for a path."""
        slot = self._slots.pop(path, None)
        if slot is not None:
            slot.is_exhausted = True
            self._cancelled.append(slot)
            if not slot.in_flight:
                self._start_task(self._close_cancelled(slot))

    async def stop(self, path: str) -> None:
        """Cancel the transfer for a path, and wait until it has closed its file."""
        self.cancel(path)
        while self._tasks and any(slot.transfer.path == path for slot in self._cancelled):
            await asyncio.wait(self._tasks, return_when=asyncio.FIRST_COMPLETED)

    def cancel_except(
        self, wanted: AbstractSet[str], scanned: AbstractSet[str] | None = None
    ) -> None:
        """Cancel the transfers that are not ``wanted``.

        If ``scanned`` is given, only transfers at or below those paths are cancelled.
        """
        for path in self._slots.keys() - wanted:
            if scanned is None or is_within(path, scanned):
                self.cancel(path)

    def offer_finished(self, paths: AbstractSet[str]) -> None:
        """Record that a pass is about to check the paths of some completed transfers."""
        for path in filter(self.__contains__, paths):
            self._slots[path].was_offered = self._slots[path].has_ended

    def discard_finished(self, path: str) -> None:
        """Discard a transfer that a pass has not claimed, but not one that it has restarted."""
        if path in self._slots and self._slots[path].was_offered:
            self.cancel(path)

    def discard_interrupted(self) -> set[str]:
        """Discard the transfers that an outage has ended, and return their paths."""
        paths = {
            path
            for path, slot in self._slots.items()
            if slot.has_ended and isinstance(slot.error, UnavailableError)
        }
        for path in paths:
            del self._slots[path]
        return paths

    async def close(self) -> None:
        """Stop all transfers."""
        slots, self._slots = [*self._slots.values(), *self._cancelled], {}
        self.waiting.clear()
        try:
            await cancel_and_wait(self._tasks)
        finally:
            for slot in slots:
                with suppress(AeorError):
                    await slot.transfer.close()

    @asynccontextmanager
    async def turn_to_send(self) -> AsyncIterator[None]:
        """Wait until a prepared piece may use the line, which it does during the block."""
        async with self._turns:
            await self._yield_to_small_files()
            yield

    async def _yield_to_small_files(self) -> None:
        await wait_for_event(self._no_small_files, _MAX_YIELD_S)

    def _enqueue(self, slot: _QueuedTransfer[T]) -> None:
        insort(
            self.waiting, slot, key=lambda other: other.transfer.size - other.transfer.bytes_done
        )

    def _start_next_pieces(self) -> None:
        while self.waiting and self.waiting[0].is_exhausted:
            del self.waiting[0]
        limit = MAX_CONCURRENT_PIECES if self._max_prepared is None else self._max_prepared()
        while len(self._tasks) < limit:
            taken = {slot.transfer.path for slot in self._cancelled}
            for slot in self.waiting:
                if not (slot.is_exhausted or slot.transfer.path in taken):
                    break
            else:
                return
            slot.in_flight += 1
            self._start_task(self._transfer_piece(slot))

    def _start_task(self, coroutine: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            self._start_next_pieces()
            task.result()

    async def _transfer_piece(self, slot: _QueuedTransfer[T]) -> None:
        """Transfer one piece, and end the transfer after the last piece."""
        if self._max_prepared is None:
            await self._yield_to_small_files()
        try:
            try:
                if not slot.is_exhausted and not await slot.transfer.transfer_piece():
                    slot.is_exhausted = True
            except Exception as error:  # noqa: BLE001  # raised again by `claim_finished`
                slot.is_exhausted, slot.error = True, slot.error or error
            if not slot.is_exhausted and slot in self.waiting:
                self.waiting.remove(slot)
                self._enqueue(slot)
            if slot.is_exhausted and slot.in_flight == 1:
                await self._finish_transfer(slot)
        finally:
            slot.in_flight -= 1

    async def _finish_transfer(self, slot: _QueuedTransfer[T]) -> None:
        """End a transfer that has no pieces left. Errors are raised later by `claim_finished`."""
        try:
            if slot.error is None and slot not in self._cancelled:
                await slot.transfer.finish()
        except Exception as error:  # noqa: BLE001  # raised again by `claim_finished`
            slot.error = error
        if slot.error is not None and slot not in self._cancelled:
            with suppress(Exception):  # the first error is the one to report
                await slot.transfer.close()
        slot.has_ended = True
        if slot in self._cancelled:
            await self._close_cancelled(slot)
        else:
            self._on_end(slot.transfer.path)

    async def _close_cancelled(self, slot: _QueuedTransfer[T]) -> None:
        """Close a cancelled transfer, so that another one can start for its path."""
        try:
            await slot.transfer.close()
        finally:
            self._cancelled.remove(slot)


class TransferManager:
    """The large uploads and downloads of one folder. Use it from a single event loop.

    Attributes:
        wakeup: Set when a pass is due for transfers that have ended.
        read_ahead: The requests for smaller files that may outlast a pass.
    """

    def __init__(self, clock: WallClock, max_rate: Callable[[], int] = int) -> None:
        self.request_sizer = RequestSizer(clock, max_rate)
        self._no_small_files = asyncio.Event()
        self._no_small_files.set()
        self._finished_paths: set[str] = set()
        self.wakeup = asyncio.Event()
        self._is_gathering = False
        self._gather_s = _FIRST_GATHER_S
        self.read_ahead = ReadAhead(MAX_CONCURRENT_PIECES)
        # `LargeUpload` and `LargeDownload`, whose modules import this one.
        self.uploads: TransferQueue[Any] = TransferQueue(
            self._no_small_files, self._on_finished, self.request_sizer.max_upload_pieces
        )
        self.downloads: TransferQueue[Any] = TransferQueue(self._no_small_files, self._on_finished)

    @property
    def is_idle(self) -> bool:
        """Whether no large file is being transferred."""
        return not (self.uploads or self.downloads)

    def paths(self) -> list[str]:
        """Return the paths of all large transfers."""
        return [transfer.path for transfer in (*self.uploads, *self.downloads)]

    @contextmanager
    def prioritize_small_files(self) -> Iterator[None]:
        """Let small files go first while the block runs."""
        self._no_small_files.clear()
        try:
            yield
        finally:
            self.resume_large_files()

    def resume_large_files(self) -> None:
        """End `prioritize_small_files`, because the small files no longer need the line."""
        self._no_small_files.set()

    @property
    def has_finished(self) -> bool:
        """Whether a pass is due for the paths of `pop_finished`."""
        return bool(self._finished_paths) and not self._is_gathering

    async def wait_for_finished(self) -> None:
        """Wait until a transfer has ended."""
        while not self.has_finished:
            self.wakeup.clear()
            await self.wakeup.wait()

    def pop_finished(self) -> frozenset[str]:
        """Return the paths whose transfers have ended since the last call."""
        ready, self._finished_paths = frozenset(self._finished_paths), set()
        self.uploads.offer_finished(ready)
        self.downloads.offer_finished(ready)
        return ready

    def requeue_finished(self, paths: Iterable[str]) -> None:
        """Make `pop_finished` return these paths again."""
        self._finished_paths.update(paths)

    def discard_finished(self, paths: Iterable[str]) -> None:
        """Discard the completed, unclaimed transfers for the given paths."""
        for path in paths:
            self.uploads.discard_finished(path)
            self.downloads.discard_finished(path)

    def discard_interrupted(self) -> set[str]:
        """Forget the errors of an outage, and return the paths that a retry has to resume.

        Otherwise each stored error would fail one more retry, long after the outage.
        """
        return self.uploads.discard_interrupted() | self.downloads.discard_interrupted()

    async def close(self) -> None:
        """Stop all transfers, keeping the data transferred so far."""
        await self.read_ahead.close()
        await self.uploads.close()
        await self.downloads.close()

    def _on_finished(self, path: str) -> None:
        if len(self.uploads.waiting) <= MAX_CONCURRENT_PIECES:
            self._gather_s = _FIRST_GATHER_S
            self._request_pass()
        elif not self._is_gathering:
            # Paths that are already due must not be held back again.
            self._is_gathering = not self._finished_paths
            asyncio.get_running_loop().call_later(self._gather_s, self._request_pass)
            self._gather_s = min(2 * self._gather_s, _GATHER_S)
        self._finished_paths.add(path)

    def _request_pass(self) -> None:
        self._is_gathering = False
        self.wakeup.set()
