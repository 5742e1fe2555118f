"""Fetches content that is missing on this node from the nearest node that has it.

    a chunk that was damaged or lost    is read from the disk again, in case the error was
                                        transient; otherwise it is fetched, verified and stored
    a chunk that belongs on other       is borrowed: it stays in memory while a client reads it,
    nodes                               and is never stored (`storage.content.remote_chunks`)

The first request goes to the node that sent the last chunks, or else to the nearest node. A node
that lacks the chunks responds immediately. If a node sends nothing for `STALL_S`, the next node is
queried in parallel. Nodes do not forward these requests, because two nodes that both lack a chunk
would query each other forever.

While the first chunks are read, the following chunks are prefetched, so that the reader never
waits for a response to start.

The files of a change that a peer has just reported are fetched by its pull instead
(`cluster.pull`). That peer has the files and can send deltas, and the transfer counts toward its
peer connection.
"""

import asyncio
from collections.abc import (
    Awaitable,
    Callable,
    Collection,
    Coroutine,
    Iterable,
    Mapping,
    Sequence,
    Sized,
)
from contextlib import suppress
from itertools import islice
from typing import Any, Final, Literal

from aeorsync.core.dicts import without_keys
from aeorsync.core.versions import Content
from aeorsync.errors import AeorError, CorruptError
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.pull.fetch import fetch_contents, is_missing_chunk_reason
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import LOST_CHUNKS, StoredChunk
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import cancel_and_wait, loop_time
from aeorsync.runtime.log import get_logger
from aeorsync.wire.deltas import Delta
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import MIB

STALL_S: Final = 1.0
"""Seconds without a chunk after which another node is queried in parallel."""
TIMEOUT_S: Final = 10.0
"""Seconds without a chunk after which the fetch fails, once all nodes were queried."""
RESTORE_PAUSE_S: Final = 15.0
"""Pause between attempts to fetch damaged chunks."""
MAX_RESTORE_PAUSE_S: Final = 3600.0
"""Maximum of that pause, which doubles while no node has any of the chunks."""
RESTORE_BATCH_CHUNKS: Final = 200
"""Damaged chunks that are fetched at a time."""
MAX_FILE_SOURCES: Final = 3
"""Nodes that are asked at a time for files that this node is to store."""
_PREFETCH_WINDOW: Final = 256
"""Maximum chunks in flight or waiting to be read; half as many are requested at a time."""
_WAIT_BATCH: Final = 64
"""Number of in-flight chunks that a reader waits for at a time."""
_MIN_PREFETCH_SPACE: Final = 32 * MIB
"""Free space for borrowed chunks below which prefetching stops."""
_PendingChunks = dict[bytes, asyncio.Future[bool]]
"""Chunks in flight; each future's result is whether its chunk arrived."""
_log = get_logger(__name__)


class ContentFetcher:
    """Fetches chunks and files from peers. Belongs to one event loop."""

    def __init__(
        self,
        repository: Repository,
        peers: Callable[[], Sequence[PeerClient]],
        downloads: Downloads | None = None,
    ) -> None:
        """``peers`` returns the connections to the peers to query, nearest first."""
        self.peers = peers
        self._downloads = downloads or Downloads()
        self._repository = repository
        self._in_flight: _PendingChunks = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._first_source: PeerClient | None = None

    async def run(self) -> None:
        """Periodically fetch damaged or lost chunks again; runs until cancelled."""
        pause, skipped = RESTORE_PAUSE_S, 0
        try:
            while True:
                listed = await blocking.run(
                    self._repository.lost_chunks.list_to_fetch, skipped + RESTORE_BATCH_CHUNKS + 1
                )
                lost = listed[skipped : skipped + RESTORE_BATCH_CHUNKS]
                left = await self._restore_damaged_chunks(lost) if lost else ()
                if len(left) < len(lost):
                    _log.info("damaged chunks fetched again", count=len(lost) - len(left))
                # Chunks that no peer has must not keep the following ones waiting.
                has_more = len(listed) > skipped + len(lost)
                skipped = skipped + len(left) if has_more else 0
                if not lost or len(left) < len(lost):
                    pause = RESTORE_PAUSE_S
                elif not has_more:
                    pause = min(pause * 2, MAX_RESTORE_PAUSE_S)
                await asyncio.sleep(pause)
        finally:
            with suppress(asyncio.CancelledError):
                await self.close()

    async def _restore_damaged_chunks(self, lost: Collection[bytes]) -> set[bytes]:
        """Fetch chunks in the background, with no timeout; return those that no peer has."""
        await blocking.run(self._repository.store.retry_quarantined, lost)
        left = await blocking.run(self._repository.missing_chunks, lost)

        async def take(chunks: list[StoredChunk]) -> None:
            left.difference_update(await blocking.run(self._verify_and_store_chunks, chunks))

        for remote in self.peers():
            if left:
                await _request_chunks(remote, [*left], take, "held")
        return left

    async def close(self) -> None:
        """Cancel all running fetches."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    # Files to store locally

    async def fetch_files(
        self, contents: Collection[Content], *, is_own: bool = False
    ) -> tuple[list[Content], str | None]:
        """Fetch and store files from several nodes, which divide the chunks among them.

        When a node cannot complete the files, the next one is asked for those that are left. With
        ``is_own``, the nodes send only content that they store themselves. Returns the files that
        no node provided, and the last error other than a missing chunk.
        """
        left, problem = list(contents), None
        remotes = iter(self.peers())
        running: list[asyncio.Task[tuple[set[Content], str | None]]] = []
        try:
            while left:
                for remote in islice(remotes, MAX_FILE_SOURCES - len(running)):
                    fetch = self._fetch_files_from(remote, left, is_own=is_own)
                    running.append(asyncio.create_task(fetch))
                if not running:
                    break
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                for task in [task for task in running if task.done()]:
                    running.remove(task)
                    completed, error = task.result()
                    left = [content for content in left if content not in completed]
                    problem = error or problem
        finally:
            await cancel_and_wait(running)
        return left, problem

    async def _fetch_files_from(
        self, remote: PeerClient, contents: list[Content], *, is_own: bool
    ) -> tuple[set[Content], str | None]:
        """Return the files that are now complete, and an error other than a missing chunk."""
        try:
            fetched = await fetch_contents(
                self._repository, remote, contents, downloads=self._downloads, is_own=is_own
            )
        except AeorError as error:
            _log.info(
                "files could not be fetched from a peer", peer=remote.address, reason=error.message
            )
            return set(), error.message
        errors = (text for text in fetched.failed.values() if not is_missing_chunk_reason(text))
        return set(contents) - fetched.failed.keys(), next(errors, None)

    # Chunks that a reader is waiting for

    def prefer(self, remote: PeerClient) -> None:
        """Send the next request for chunks to this peer first."""
        self._first_source = remote

    async def fetch_chunks(self, names: Collection[bytes], ahead: Sequence[bytes] = ()) -> bool:
        """Fetch chunks that are missing locally; return whether all of them are now readable.

        The chunks in ``ahead`` will be needed next, and may already be present.
        """
        has_space = self._repository.chunk_source.available_bytes > _MIN_PREFETCH_SPACE
        unrequested = await self._find_unrequested_chunks(
            [*names, *ahead[:_PREFETCH_WINDOW]] if has_space else names
        )
        is_begun = not any(name in names for name in unrequested)
        if not is_begun:
            self._start_chunk_fetch(unrequested)
            if len(ahead) > _PREFETCH_WINDOW:
                self._start_task(self._prefetch(ahead))
        # A reader that is faster than the transfer waits for several chunks, which costs less.
        awaited = [*names, *ahead[:_WAIT_BATCH]] if is_begun else names
        coming = [self._in_flight[name] for name in awaited if name in self._in_flight]
        for future in coming:
            if not future.done():
                await asyncio.wait((future,))  # others may wait for it, too
        return all(future.result() for future in coming)

    async def _prefetch(self, names: Sequence[bytes]) -> None:
        """Prefetch chunks for as long as the reader continues and there is free space."""
        borrowed = self._repository.chunk_source
        for at in range(_PREFETCH_WINDOW, len(names), _PREFETCH_WINDOW // 2):
            middle = names[at - _PREFETCH_WINDOW // 2]
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    if middle in self._in_flight:
                        await asyncio.wait((self._in_flight[middle],))
                    await asyncio.shield(asyncio.wrap_future(borrowed.when_read(middle)))
            except TimeoutError:
                return
            if borrowed.available_bytes <= _MIN_PREFETCH_SPACE or borrowed.filter_uncached(
                (middle,)
            ):
                return
            self._start_chunk_fetch(
                await self._find_unrequested_chunks(names[at : at + _PREFETCH_WINDOW // 2])
            )

    async def _find_unrequested_chunks(self, names: Iterable[bytes]) -> dict[bytes, bool]:
        """Return the chunks that are missing locally and have not been requested yet.

        Each id maps to whether the chunk is to be stored after it arrives.
        """
        unasked = [name for name in dict.fromkeys(names) if name not in self._in_flight]
        lacking = await blocking.run(self._find_missing_chunks, unasked)
        return without_keys(lacking, self._in_flight)

    def _find_missing_chunks(self, names: Iterable[bytes]) -> dict[bytes, bool]:
        repository = self._repository
        lacking = repository.chunk_source.filter_uncached(names)
        missing = repository.missing_chunks(lacking) if lacking else ()
        is_limited = repository.placement.is_limited
        lost = LOST_CHUNKS.all(repository) if missing and is_limited else {}
        return {n: not is_limited or n.hex() in lost for n in lacking if n in missing}

    def _start_chunk_fetch(self, unrequested: Mapping[bytes, bool]) -> None:
        if unrequested:
            loop = asyncio.get_running_loop()
            waiting = {name: loop.create_future() for name in unrequested}
            self._in_flight.update(waiting)
            self._start_task(
                self._fetch_from_peers(
                    waiting, {name for name, stays in unrequested.items() if stays}
                )
            )

    def _start_task(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _fetch_from_peers(self, waiting: _PendingChunks, kept: Collection[bytes]) -> None:
        """Request chunks from each node in turn, adding the next node when one stalls.

        Chunks that arrive are removed from ``waiting``. Those in ``kept`` are stored.
        """
        requests = set[asyncio.Task[None]]()
        try:
            if kept:
                store = self._repository.store
                self._finish_pending_chunks(
                    await blocking.run(store.retry_quarantined, kept), waiting
                )
            remotes = iter(sorted(self.peers(), key=lambda one: one is not self._first_source))
            progress_at = loop_time()
            while waiting:
                remote = next(remotes, None)
                if remote is not None:
                    requests.add(asyncio.create_task(self._fetch_from(remote, waiting, kept)))
                    progress_at = loop_time()
                elif not requests or loop_time() - progress_at > TIMEOUT_S:
                    return
                before = len(waiting)
                requests = await _wait_for_result_or_stall(requests, waiting)
                if len(waiting) < before:
                    progress_at = loop_time()
        except AeorError as error:
            _log.warning("missing chunks could not be fetched", reason=error.message)
        finally:
            for task in requests:
                task.cancel()
            self._finish_pending_chunks(
                [*waiting], waiting, came=False
            )  # they may be requested again

    async def _fetch_from(
        self, remote: PeerClient, waiting: _PendingChunks, kept: Collection[bytes]
    ) -> None:
        """Request all outstanding chunks from one node."""
        borrowed = self._repository.chunk_source

        async def take(whole: list[StoredChunk]) -> None:
            # The reader verifies them, and then sends them while they are in the CPU cache.
            lent = [chunk for chunk in whole if chunk.id not in kept]
            borrowed.cache_chunks(lent)
            came = [chunk.id for chunk in lent]
            if len(lent) < len(whole):
                came += await blocking.run(
                    self._verify_and_store_chunks, [one for one in whole if one.id in kept]
                )
            if came:
                self._first_source = remote
            self._finish_pending_chunks(came, waiting)

        # The peer must verify chunks that will be stored here, or that arrived damaged before.
        is_checked = not waiting.keys().isdisjoint(kept) or borrowed.were_damaged(waiting)
        await _request_chunks(remote, [*waiting], take, "held" if is_checked else "own")

    def _verify_and_store_chunks(self, chunks: Sequence[StoredChunk]) -> list[bytes]:
        """Store chunks, and return the ids of the valid ones. Blocking."""
        valid = []
        for chunk in chunks:
            with suppress(CorruptError):
                self._repository.receive_chunks([chunk])
                valid.append(chunk.id)
        return valid

    def _finish_pending_chunks(
        self, names: Iterable[bytes], waiting: _PendingChunks, *, came: bool = True
    ) -> None:
        for name in names:
            future = waiting.pop(name, None)
            if future is not None:
                self._in_flight.pop(name, None)
                if not future.done():
                    future.set_result(came)


async def _request_chunks(
    remote: PeerClient,
    names: list[bytes],
    take: Callable[[list[StoredChunk]], Awaitable[None]],
    manner: Literal["held", "own"],
) -> None:
    """Request complete chunks from a node; after a failure, ``take`` receives fewer."""

    async def take_whole(chunks: list[Chunk | Delta]) -> None:
        await take([StoredChunk(*chunk) for chunk in chunks if isinstance(chunk, Chunk)])

    try:
        await remote.fetch_chunks(names, take_whole, manner=manner)
    except AeorError as error:
        _log.info(
            "chunks could not be fetched from a peer", peer=remote.address, reason=error.message
        )


async def _wait_for_result_or_stall(
    requests: set[asyncio.Task[None]], waiting: Sized
) -> set[asyncio.Task[None]]:
    """Wait until a task has ended, or nothing has arrived for `STALL_S`; return the others."""
    while requests:
        before = len(waiting)
        done, requests = await asyncio.wait(
            requests, timeout=STALL_S, return_when=asyncio.FIRST_COMPLETED
        )
        if done or len(waiting) == before:
            break
    return requests
