"""Decides who fetches each missing chunk, so that it enters this node once.

Pulls, pushes and the rebalancer often need the same chunks at the same time. Each of them runs a
`Download`, and *claims* a batch of chunks before it requests them from its source. It passes over
the chunks that are already claimed. Several peers therefore send in parallel, and the fastest
sends the most. A download that has nothing left to claim watches the other claims:

    the other claim                              result
    ---------------                              ------
    ends, with or without its chunks             the download claims what is still missing
    stores nothing for `SLOWER_FACTOR` times     the download takes the chunks over, and the
    as long as the download's source would need  other request is cancelled
    stores nothing for `UNMEASURED_WAIT_S`, and  the same, for one batch, which measures the source
    the download's source has sent nothing yet

A source that loses a claim is known to be at least that slow, and waits accordingly before it
takes anything back. The waits therefore grow until a batch completes, on any line.

A claim decides only who fetches. Each download still looks its files up in the store before their
entries are applied, and asks its own peer for whatever is missing.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from math import inf
from typing import Final

from aeorsync.core.versions import Content
from aeorsync.remote.peer import MIN_BATCH_BYTES
from aeorsync.runtime.concurrency.task_group import loop_time, wait_for_event
from aeorsync.wire.limits import KIB, MAX_CHUNK, MIB

MIN_SHARED_BYTES: Final = 4 * MIB
"""A smaller download is not divided among sources, which would only add round trips."""
SMALL_BATCH_BYTES: Final = 256 * KIB
"""Size of the first batch of a divided download, and of all batches of a slow source."""
SLOWER_FACTOR: Final = 3
"""How many times as long as another source a source may take before it is replaced."""
MIN_WAIT_S: Final = 0.3
"""Time that every claim gets, so that a short hesitation does not cancel a request."""
UNMEASURED_WAIT_S: Final = 1.0
"""Time that a claim gets from a source whose own speed is not known yet."""
_MAX_GROWTH: Final = 4
_PIECE_BYTES: Final = 5 * KIB

FailedFiles = dict[Content, str]
"""Files that cannot be completed, and why."""


@dataclass(slots=True, eq=False)
class ChunkSource:
    """The measured speed of one peer in one download, and the size of its next batch.

    A batch is sized to take about ``target_s``. A slow source therefore holds few chunks, and
    little is wasted when it is replaced.
    """

    batch_bytes: int
    max_batch_bytes: int
    max_batch_chunks: int
    target_s: float
    open_claims: "list[Claim]" = field(default_factory=list)
    total_bytes: int = 0  # of all measured batches
    total_s: float = 0.0
    seconds_per_byte: float | None = None  # of one request; None before the first batch
    shortest_batch_s: float = inf  # an upper bound of the source's latency

    def record_batch(self, size: int, seconds: float) -> None:
        """Record how long a batch took, or how long it had taken when it was taken over."""
        self.total_bytes += size
        self.total_s += seconds
        # One slow batch counts immediately. One fast batch may only have been a burst.
        self.seconds_per_byte = max(seconds / size, self.total_s / self.total_bytes)
        self.shortest_batch_s = min(self.shortest_batch_s, seconds)
        fitting = size * self.target_s / seconds if seconds else inf
        largest = min(max(self.batch_bytes, _MAX_GROWTH * size), self.max_batch_bytes)
        self.batch_bytes = int(min(max(fitting, SMALL_BATCH_BYTES), largest))

    def patience_s(self, size: int) -> float:
        """Return how long another source may take for ``size`` bytes before this replaces it."""
        if self.seconds_per_byte is None:
            # One batch at a time is enough to measure this source.
            return inf if self.open_claims else UNMEASURED_WAIT_S
        own_s = max(self.shortest_batch_s, self.seconds_per_byte * size)
        # A source that is keeping this node waiting is not as fast as its last batch was.
        waits_s = (loop_time() - claim.progress_at for claim in self.open_claims)
        return max(MIN_WAIT_S, SLOWER_FACTOR * max([own_s, *waits_s]))


@dataclass(slots=True, eq=False)
class Claim:
    """One batch of chunks that a source is sending."""

    names: list[bytes]
    size: int
    source: ChunkSource
    began_at: float  # in seconds of the event loop
    progress_at: float  # when it began, or when some of its chunks were last stored
    is_open: bool = True
    is_taken_over: bool = False
    cancel_request: Callable[[], None] | None = None  # None if the request cannot be cancelled

    def overdue_at(self, other: ChunkSource) -> float:
        """Return the time from which another source may take this claim over."""
        if self.cancel_request is None:
            # The chunks would arrive twice, so the other source must be faster for all of them.
            return self.progress_at + other.patience_s(self.size)
        # Chunks are stored in groups, so progress shows after each group at the latest.
        return self.progress_at + other.patience_s(min(self.size, MIN_BATCH_BYTES))


class Downloads:
    """All chunks that are in transit to one node. Belongs to its event loop."""

    def __init__(self, has_several_sources: Callable[[], bool] = bool) -> None:
        """``has_several_sources`` returns whether more than one peer may send to this node."""
        self._has_several_sources = has_several_sources
        # Whether a large pull has applied the cluster's records ahead of its files. A joining node
        # may then connect to the other members before that pull ends.
        self.has_cluster_records = False
        self.claims: dict[bytes, Claim] = {}  # the open claim of each chunk
        self._running: list[Download] = []
        self._verifications: dict[Content, asyncio.Future[Collection[Content]]] = {}
        self._changed = asyncio.Event()

    def is_worth_dividing(self, size: int) -> bool:
        """Return whether a download of ``size`` bytes should begin with small batches."""
        return size >= MIN_SHARED_BYTES and self._has_several_sources()

    @contextmanager
    def begin(self) -> Iterator["Download"]:
        """Run a download. Call this before looking in the store, so that no arrival is missed."""
        download = Download(self)
        self._running.append(download)
        try:
            yield download
        finally:
            self._running.remove(download)
            self.notify()

    def record_stored(self, names: Collection[bytes]) -> None:
        """Tell all downloads that some chunks are now in the store."""
        now = loop_time()
        for name in names:
            if claim := self.claims.get(name):
                claim.progress_at = now
        for download in self._running:
            download.record_arrivals(names)
        self.notify()

    def release(self, claim: Claim) -> None:
        """End a claim, unless it has ended. Other downloads may then claim its missing chunks."""
        if not claim.is_open:
            return
        claim.is_open = False
        claim.source.open_claims.remove(claim)
        for name in claim.names:
            del self.claims[name]
        self.notify()

    def take_over(self, claim: Claim) -> None:
        """End a claim because its source is too slow, and cancel its request."""
        claim.is_taken_over = True
        claim.source.record_batch(claim.size, loop_time() - claim.began_at)
        claim.source.batch_bytes = min(claim.source.batch_bytes, SMALL_BATCH_BYTES)
        if claim.cancel_request is not None:
            claim.cancel_request()
        self.release(claim)

    def notify(self) -> None:
        """Wake all callers of `wait_for_change`."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_change(self, seconds: float | None = None) -> None:
        """Wait until chunks arrive, or a claim or a download ends; at most for ``seconds``."""
        await wait_for_event(self._changed, seconds)

    async def verify_once(
        self,
        contents: Sequence[Content],
        verify: Callable[[list[Content]], Awaitable[FailedFiles]],
    ) -> FailedFiles:
        """Verify stored files, and return the failures.

        Downloads that shared some files end at the same time. Only the first reads the files back.
        """
        running = (self._verifications.get(content) for content in contents)
        passed: set[Content] = set()
        for other in dict.fromkeys(filter(None, running)):
            passed.update(await asyncio.shield(other))
        unproven = [content for content in contents if content not in passed]
        result: asyncio.Future[Collection[Content]] = asyncio.get_running_loop().create_future()
        self._verifications.update(dict.fromkeys(unproven, result))
        proven: list[Content] = []
        try:
            failed = await verify(unproven)
            proven = [content for content in unproven if content not in failed]
            return failed
        finally:
            result.set_result(proven)
            for content in unproven:
                self._verifications.pop(content, None)


@dataclass(slots=True, eq=False)
class Download:
    """The chunks that one pull, push or rebalancing step lacks, and the claims on them."""

    downloads: Downloads
    missing: dict[bytes, int] = field(default_factory=dict)  # the size of each chunk, by id
    queue: deque[bytes] = field(default_factory=deque)  # the chunks to claim next
    # Called with the ids of missing chunks when they arrive, whoever has fetched them.
    on_arrival: Callable[[list[bytes]], None] | None = None
    _watched: dict[Claim, list[bytes]] = field(default_factory=dict)
    _arrived_early: set[bytes] | None = field(default_factory=set)  # None after `expect`

    def expect(self, wanted: Mapping[bytes, int]) -> None:
        """Set the chunks that the lookup found missing; a manifest piece has the size 0."""
        arrived, self._arrived_early = self._arrived_early or (), None
        # Sizes are cut to the limit, so that a false one does not make a batch of its own.
        self.missing = {
            name: min(size, MAX_CHUNK) or _PIECE_BYTES
            for name, size in wanted.items()
            if name not in arrived
        }
        self.queue = deque(self.missing)

    def record_arrivals(self, names: Collection[bytes]) -> None:
        """Record that some chunks are now in the store."""
        if self._arrived_early is not None:
            self._arrived_early.update(names)
            return
        awaited = [name for name in names if self.missing.pop(name, None)]
        if awaited and self.on_arrival is not None:
            self.on_arrival(awaited)

    def give_up(self, names: Collection[bytes]) -> None:
        """Stop waiting for chunks that this download's peer cannot send."""
        for name in names:
            self.missing.pop(name, None)

    def pop_unclaimed(self, queue: deque[bytes], max_bytes: float, max_chunks: int) -> list[bytes]:
        """Remove a batch of unclaimed chunks from a queue, and watch the claims on the others."""
        batch: list[bytes] = []
        size = 0
        while queue and len(batch) < max_chunks:
            name = queue.popleft()
            if name not in self.missing:
                continue
            if other := self.downloads.claims.get(name):
                self._watched.setdefault(other, []).append(name)
                continue
            size += self.missing[name]
            if batch and size > max_bytes:
                queue.appendleft(name)
                break
            batch.append(name)
        return batch

    def claim_from(self, queue: deque[bytes], source: ChunkSource) -> Claim | None:
        """Claim the next batch of a queue; None if none of its chunks is free."""
        names = self.pop_unclaimed(queue, source.batch_bytes, source.max_batch_chunks)
        if not names:
            return None
        now = loop_time()
        claim = Claim(names, sum(self.missing[name] for name in names), source, now, now)
        source.open_claims.append(claim)
        self.downloads.claims.update(dict.fromkeys(names, claim))
        self._watched[claim] = names
        return claim

    def claim_free(self, source: ChunkSource) -> Claim | None:
        """Claim a batch that nobody is fetching, beginning with what ended claims left behind."""
        for ended in [claim for claim in self._watched if not claim.is_open]:
            self.queue.extendleft(reversed(self._watched.pop(ended)))
        return self.claim_from(self.queue, source)

    def claim_overdue(self, source: ChunkSource) -> Claim | None:
        """Take over the claim of a slower source; None if no claim is overdue."""
        for claim in self._claims_of_others(source):
            if claim.overdue_at(source) <= loop_time():
                self.downloads.take_over(claim)
                return self.claim_free(source)
        return None

    async def wait(self, source: ChunkSource) -> None:
        """Wait until something changes, or a claim of another source becomes overdue."""
        deadlines = (claim.overdue_at(source) for claim in self._claims_of_others(source))
        seconds = min(deadlines, default=inf) - loop_time()
        await self.downloads.wait_for_change(None if seconds == inf else seconds)

    def _claims_of_others(self, source: ChunkSource) -> list[Claim]:
        """Return the open claims of other sources that hold chunks which are still missing."""
        return [
            claim
            for claim, names in self._watched.items()
            if claim.is_open
            and claim.source is not source
            and not self.missing.keys().isdisjoint(names)
        ]
