"""Decides who fetches each missing chunk, so that it enters this node once.

Pulls, pushes and the rebalancer often need the same chunks at the same time. Each of them runs a
`Download`, and *claims* a batch of chunks before it requests them from its source. It passes over
the chunks that are already claimed. Several peers therefore send in parallel, and the fastest
sends the most. When a claim ends, any download may claim those of its chunks that are still
missing. A source that has nothing left to claim replaces slow and frozen sources
(`cluster.pull.sources`), which cancels their requests.

A claim decides only who fetches. Each download still looks its files up in the store before their
entries are applied, and asks its own peer for whatever is missing.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from math import ceil
from typing import Final

from aeorsync.core.versions import Content
from aeorsync.node.cluster.pull.sources import ChunkSource, Claim, MeasuredSpeed
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.task_group import loop_time, time_limit, wait_for_event
from aeorsync.wire.limits import KIB, MAX_CHUNK, MIB

MIN_SHARED_BYTES: Final = 4 * MIB
"""A smaller download is not divided among sources, which would only add round trips."""
WHOLE_BATCH_WAIT_S: Final = 0.1
"""Time that a relay waits for all requested chunks, before it sends those that it has."""
_PIECE_BYTES: Final = 5 * KIB
"""The size that is assumed for a manifest piece."""
_CHECKS_PER_SILENCE_TIMEOUT: Final = 4
"""How often an idle source examines the claims of others within its silence timeout."""

FailedFiles = dict[Content, str]
"""Files that cannot be completed, and why."""


class Downloads:
    """All chunks that are in transit to one node. Belongs to its event loop."""

    def __init__(
        self,
        has_several_sources: Callable[[], bool] = lambda: False,
        relays: Callable[[], Mapping[int, PeerClient]] = dict,
    ) -> None:
        """``has_several_sources`` returns whether more than one peer may send to this node.

        ``relays`` returns the peers that may send chunks in place of each other, by node id.
        """
        self._has_several_sources = has_several_sources
        self.relays = relays
        # Whether a large pull has applied the cluster's records ahead of its files. A joining node
        # may then connect to the other members before that pull ends.
        self.has_cluster_records = False
        self.claims: dict[bytes, Claim] = {}  # the open claim of each chunk
        # The speed of each relay that was too slow, by node id (`cluster.pull.relays`).
        self.slow_relays: dict[int, MeasuredSpeed] = {}
        self._running: list[Download] = []
        # The running verification of each file. Its result is all the files that have passed it.
        self._verifications: dict[Content, asyncio.Future[Collection[Content]]] = {}
        self._changed = asyncio.Event()
        self._overtaken: Downloads | None = None

    @cached_property
    def overtaking(self) -> Downloads:
        """The small downloads that overtake these. They never wait for a claim of these."""
        overtaking = Downloads()
        overtaking._overtaken = self
        return overtaking

    def is_worth_dividing(self, size: int) -> bool:
        """Return whether a download of ``size`` bytes should begin with small batches."""
        return size >= MIN_SHARED_BYTES and self._has_several_sources()

    @contextmanager
    def begin(self) -> Iterator[Download]:
        """Run a download. Call this before looking in the store, so that no arrival is missed."""
        download = Download(self)
        self._running.append(download)
        try:
            yield download
        finally:
            self._running.remove(download)
            self.notify()

    def record_stored(self, names: Collection[bytes]) -> None:
        """Notify all downloads that some chunks are now in the store."""
        for download in self._running:
            download.record_arrivals(names)
        self.notify()
        if self._overtaken is not None:
            self._overtaken.record_stored(names)

    def release(self, claim: Claim) -> None:
        """End a claim, unless it has ended. Other downloads may then claim its missing chunks."""
        if not claim.is_open:
            return
        claim.is_open = False
        claim.source.open_claims -= 1
        for name in claim.names:
            del self.claims[name]
        self.notify()

    def take_over(self, claim: Claim) -> None:
        """End a claim because its source is too slow, and cancel its request."""
        claim.is_taken_over = True
        claim.source.record_batch(claim)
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

    async def wait_for_arrival(self, names: Collection[bytes], seconds: float) -> None:
        """Wait briefly for all of some chunks, and then for any of them; at most for ``seconds``.

        Only chunks that a running download lacks are awaited. Waiting for all of them would let
        relays wait for each other in a circle, because one request can hold chunks of several
        origins.
        """
        wanted = set(names)
        async with time_limit(seconds):
            async with time_limit(WHOLE_BATCH_WAIT_S):
                while self._still_awaited(wanted):
                    await self.wait_for_change()
            while wanted and self._still_awaited(wanted) == wanted:
                await self.wait_for_change()

    def _still_awaited(self, names: set[bytes]) -> set[bytes]:
        """Return those of some chunks that a running download lacks."""
        awaited: set[bytes] = set()
        for download in self._running:
            awaited |= download.missing.keys() & names
        return awaited

    async def verify_once(
        self,
        contents: Sequence[Content],
        verify: Callable[[list[Content]], Awaitable[FailedFiles]],
    ) -> FailedFiles:
        """Verify stored files, and return the failures.

        Downloads that shared some files end at the same time. Only the first reads the files back.
        """
        passed_elsewhere = await self._wait_for_verifications(contents)
        unverified = [content for content in contents if content not in passed_elsewhere]
        result: asyncio.Future[Collection[Content]] = asyncio.get_running_loop().create_future()
        self._verifications.update(dict.fromkeys(unverified, result))
        passed: list[Content] = []  # stays empty if `verify` raises or is cancelled
        try:
            failed = await verify(unverified)
            passed = [content for content in unverified if content not in failed]
            return failed
        finally:
            result.set_result(passed)
            for content in unverified:
                self._verifications.pop(content, None)

    async def _wait_for_verifications(self, contents: Sequence[Content]) -> set[Content]:
        """Wait for other downloads that are verifying these files; return those that passed."""
        verifications = [
            self._verifications[content] for content in contents if content in self._verifications
        ]
        passed: set[Content] = set()
        for verification in dict.fromkeys(verifications):  # each only once
            passed.update(await asyncio.shield(verification))
        return passed


@dataclass(slots=True, eq=False)
class Download:
    """The chunks that one pull, push or rebalancing step lacks, and the claims on them."""

    downloads: Downloads
    missing: dict[bytes, int] = field(default_factory=dict)  # the size of each chunk, by id
    queue: deque[bytes] = field(default_factory=deque)  # the chunks to claim next
    chunk_bytes: float = MAX_CHUNK  # the average size of the chunks
    # Called with the ids of missing chunks when they arrive, whoever has fetched them.
    on_arrival: Callable[[list[bytes]], None] | None = None
    # Awaited before each batch, so that a smaller download can have the line.
    wait_for_line: Callable[[], Awaitable[None]] | None = None
    # This download's chunks in each claim. They are queued again when that claim ends.
    _watched_claims: dict[Claim, list[bytes]] = field(default_factory=dict)
    # The chunks that were stored while the lookup was running. None after `expect`.
    _arrived_early: set[bytes] | None = field(default_factory=set)

    @property
    def missing_bytes(self) -> int:
        """The total size of the missing chunks."""
        return sum(self.missing.values())

    @property
    def is_worth_dividing(self) -> bool:
        """Whether so much is missing that several sources should share it."""
        return self.downloads.is_worth_dividing(self.missing_bytes)

    def expect(self, wanted: Mapping[bytes, int]) -> None:
        """Set the chunks that the lookup found missing; a manifest piece has the size 0."""
        arrived = self._arrived_early or set()
        self._arrived_early = None
        # Sizes are capped, so that a chunk with an overstated size does not fill a whole batch.
        self.missing = {
            name: _PIECE_BYTES if size == 0 else min(size, MAX_CHUNK)
            for name, size in wanted.items()
            if name not in arrived
        }
        self.queue = deque(self.missing)
        if self.missing:
            self.chunk_bytes = self.missing_bytes / len(self.missing)

    def batch_chunks(self, source: ChunkSource) -> int:
        """Return the number of chunks in the next batch of a source."""
        return min(ceil(source.batch_bytes / self.chunk_bytes), source.max_batch_chunks)

    def record_arrivals(self, names: Collection[bytes]) -> None:
        """Record that some chunks are now in the store."""
        if self._arrived_early is not None:
            self._arrived_early.update(names)
            return
        awaited = []
        for name in names:
            if name in self.missing:
                del self.missing[name]
                awaited.append(name)
        if awaited and self.on_arrival is not None:
            self.on_arrival(awaited)

    def abandon(self, names: Collection[bytes]) -> None:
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
                self._watched_claims.setdefault(other, []).append(name)
                continue
            size += self.missing[name]
            if batch and size > max_bytes:
                queue.appendleft(name)
                break
            batch.append(name)
        return batch

    def claim_from(self, queue: deque[bytes], source: ChunkSource) -> Claim | None:
        """Claim the next batch of a queue; None if none of its chunks is free."""
        names = self.pop_unclaimed(queue, source.max_batch_bytes, self.batch_chunks(source))
        if not names:
            return None
        claim = Claim(names, sum(self.missing[name] for name in names), source, loop_time())
        source.open_claims += 1
        self.downloads.claims.update(dict.fromkeys(names, claim))
        self._watched_claims[claim] = names
        return claim

    def return_to(self, queue: deque[bytes], claim: Claim) -> None:
        """Put the chunks of an ending claim at the front of a queue."""
        names = self._watched_claims.pop(claim)
        queue.extendleft(name for name in reversed(names) if name in self.missing)

    def claim_free(self, source: ChunkSource) -> Claim | None:
        """Claim a batch that nobody is fetching, beginning with what ended claims left behind."""
        ended_claims = [claim for claim in self._watched_claims if not claim.is_open]
        for claim in ended_claims:
            self.return_to(self.queue, claim)
        return self.claim_from(self.queue, source)

    async def replace_or_wait(self, source: ChunkSource) -> Claim | None:
        """Take over the claim of a slower source, or else wait for something to change."""
        others = self._claims_of_others(source)
        if source.open_claims or not others:
            await self.downloads.wait_for_change()
            return None
        replaced = source.choose_claims(others)
        if not replaced:
            # A claim becomes slow or silent without any event, so check again soon.
            pause_s = source.silence_timeout_s / _CHECKS_PER_SILENCE_TIMEOUT
            await self.downloads.wait_for_change(pause_s)
            return None
        for claim in replaced:
            self.downloads.take_over(claim)
            self.return_to(self.queue, claim)
        return self.claim_from(self.queue, source)

    def _claims_of_others(self, source: ChunkSource) -> list[Claim]:
        """Return the open claims of other sources that hold chunks which are still missing."""
        return [
            claim
            for claim, names in self._watched_claims.items()
            if claim.is_open
            and not source.is_same_peer(claim.source)
            and not self.missing.keys().isdisjoint(names)
        ]
