"""Holds the chunks that a pull has requested before it is ready to write their files.

A pull requests its next batch while it writes the current one (`download.pull`). If the pass then
ends early for newer changes, those requests go on, and the next pass takes their chunks. A pull
that has no next batch of its own requests one that an earlier pass has deferred. The line
therefore stays busy while the client writes, flushes, reads the server's changes and plans. A pull
reads ahead only on a fast line without a bandwidth limit.

Chunks are named by their content, and each file is verified when it is written. So a chunk that is
outdated costs only traffic. What the next pass does not take, for example because its file was
deleted, is dropped. A request that fails is forgotten: the pass then fetches the chunks itself,
and reports the error.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Final

from aeorsync.device.folder.model.steps import Download, paths_of
from aeorsync.errors import AeorError
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.wire.framing import Chunk

_MAX_DEFERRED_BATCHES: Final = 32

Fetch = Callable[[], Awaitable[list[Chunk]]]


@dataclass(slots=True, eq=False)
class _Request:
    """A request that is running or has ended.

    Attributes:
        paths: The files whose chunks it fetches.
        untaken: The IDs of those chunks that no pass has asked for yet.
        is_from_earlier_pass: Whether the pass that made it has ended.
    """

    paths: Collection[str]
    untaken: set[bytes]
    task: asyncio.Task[list[Chunk]]
    is_from_earlier_pass: bool = False


class ReadAhead:
    """The requests that one folder has made ahead. Use it from a single event loop."""

    def __init__(self, max_requests: int) -> None:
        self._max_requests = max_requests
        self._requests: list[_Request] = []
        self._running: set[asyncio.Task[list[Chunk]]] = set()
        self._deferred: list[list[Download]] = []

    @property
    def paths(self) -> set[str]:
        """The files that the next pass should write, so that their memory is freed."""
        return {path for request in self._requests for path in request.paths}

    def start(self, paths: Collection[str], ids: Iterable[bytes], fetch: Fetch) -> None:
        """Start a request for the chunks ``ids`` of the files at ``paths``, by calling ``fetch``.

        Nothing happens if too many requests are waiting to be taken, or if one of the files was
        already requested.
        """
        if len(self._requests) >= self._max_requests:
            return
        if not self.paths.isdisjoint(paths):
            return
        request = _Request(paths, set(ids), asyncio.create_task(_fetch_ignoring_errors(fetch)))
        self._requests.append(request)
        self._running.add(request.task)
        request.task.add_done_callback(self._running.discard)

    async def take(self, ids: Collection[bytes]) -> list[Chunk]:
        """Return the chunks among ``ids`` that were requested ahead, once they have arrived."""
        # Claim all chunks before the first ``await``, since several tasks call this method.
        taken = {request: request.untaken.intersection(ids) for request in self._requests}
        for request, taken_ids in taken.items():
            request.untaken -= taken_ids
        self._requests = [request for request in self._requests if request.untaken]
        chunks: list[Chunk] = []
        for request, taken_ids in taken.items():
            if taken_ids:
                # The request may also have chunks for another caller.
                received = await asyncio.shield(request.task)
                chunks += (chunk for chunk in received if chunk.id in taken_ids)
        return chunks

    def add_deferred(self, batches: Iterable[list[Download]]) -> None:
        """Remember the first few of the batches that a pass has left to later ones."""
        self._deferred += islice(batches, _MAX_DEFERRED_BATCHES - len(self._deferred))

    def pop_deferred(self) -> list[Download]:
        """Remove and return the oldest deferred batch; an empty one if there is none."""
        return self._deferred.pop(0) if self._deferred else []

    def remove_deferred(self, paths: AbstractSet[str]) -> None:
        """Forget the deferred batches with any of the files that a pass is about to download."""
        self._deferred = [batch for batch in self._deferred if paths.isdisjoint(paths_of(batch))]

    def end_pass(self) -> None:
        """Drop the older requests that a pass did not take, and keep its own for the next one."""
        self._requests = [
            request for request in self._requests if not request.is_from_earlier_pass
        ]
        for request in self._requests:
            request.is_from_earlier_pass = True
        if not self._requests:  # the download has ended, so these may never be wanted
            self._deferred.clear()

    async def close(self) -> None:
        """Stop all requests, and drop their chunks."""
        self._requests.clear()
        await cancel_and_wait(self._running)


async def _fetch_ignoring_errors(fetch: Fetch) -> list[Chunk]:
    with suppress(AeorError):
        return await fetch()
    return []
