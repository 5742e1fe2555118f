"""Measures how fast a peer sends chunks, and decides when it should replace a slower peer.

A source that has nothing to send watches the claims of the others:

    situation                                    result
    ---------                                    ------
    some claims are arriving, but this source    it takes all of them over, which also frees the
    would finish each of them far sooner         slow peers' uplinks for their own downloads
    other claims are arriving                    it keeps watching, because a silent claim may
                                                 only be waiting for its share of this node's line
    nothing is arriving, and a claim has been    it takes over the silent claims of that source
    silent for too long

The *silence timeout* of a source is the shortest silence after which it takes over the claim of
another. A source that has not sent anything yet assumes that it needs `INITIAL_SILENCE_TIMEOUT_S`
for a claim. It takes over only one arriving claim, which shows its speed.

A source that loses a claim gets a longer silence timeout itself. Chunks therefore cannot move back
and forth forever, however slow all lines are.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.limits import KIB

SMALL_BATCH_BYTES: Final = 256 * KIB
"""Size of the first batch of a divided download, and of all batches of a slow source."""
MIN_SILENCE_TIMEOUT_S: Final = 0.4
"""Shortest silence after which a source is replaced. A healthy node that is busy can pause for
several tenths of a second, and replacing it costs the writer another copy of its chunks."""
INITIAL_SILENCE_TIMEOUT_S: Final = 1.0
"""Silence that a source tolerates from others while its own speed is not known yet."""
MIN_SAVING_S: Final = 0.5
"""Time that must be saved by replacing a request that is still sending."""
_MAX_GROWTH: Final = 4
"""Largest factor by which the batch size grows after a fast batch."""
_WAIT_FACTOR: Final = 2
"""A sender that has reason to wait gets this many times as long as another source would need."""


class MeasuredSpeed(NamedTuple):
    """The speed of one request, when it was measured, and for how long it applies."""

    seconds_per_byte: float
    measured_at: float
    valid_for_s: float


@dataclass(slots=True, eq=False)
class Claim:
    """One batch of chunks that a source is sending. Times are in seconds of the event loop."""

    names: list[bytes]
    size: int
    source: ChunkSource
    began_at: float
    received_bytes: int = 0  # as transferred
    first_bytes_at: float = inf  # infinite until bytes arrive
    last_bytes_at: float = 0.0
    is_storing: bool = False  # whether this node is writing chunks of it, and reads no more
    is_open: bool = True
    is_taken_over: bool = False
    cancel_request: Callable[[], None] | None = None  # None for an upload

    def record_received(self, size: int) -> None:
        """Count bytes of the batch as they arrive from the network."""
        if size:
            self.received_bytes += size
            self.last_bytes_at = loop_time()
            self.first_bytes_at = min(self.first_bytes_at, self.last_bytes_at)

    @contextmanager
    def storing(self) -> Iterator[None]:
        """Mark the time in which this node writes chunks, which is not the source's silence."""
        self.is_storing = True
        try:
            yield
        finally:
            self.is_storing = False
            self.last_bytes_at = loop_time()

    @property
    def age_s(self) -> float:
        """The time since the batch was claimed."""
        return loop_time() - self.began_at

    @property
    def sending_s(self) -> float:
        """The time since the first bytes arrived; negative before that."""
        return loop_time() - self.first_bytes_at

    @property
    def silent_s(self) -> float:
        """The time since bytes last arrived, or since the batch was claimed."""
        if self.is_storing:
            return 0.0
        return loop_time() - max(self.began_at, self.last_bytes_at)

    @property
    def remaining_s(self) -> float:
        """The time that the rest of the batch will take at its speed so far, once it has begun."""
        return self.sending_s * max(0, self.size - self.received_bytes) / self.received_bytes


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
    remote: PeerClient | None = None  # None for a peer that pushes
    open_claims: int = 0
    total_bytes: int = 0  # of all batches that have ended, as transferred
    total_s: float = 0.0
    # How long this source tolerates the silence of another before it takes a claim over.
    silence_timeout_s: float = field(default_factory=lambda: INITIAL_SILENCE_TIMEOUT_S)
    _min_silence_timeout_s: float = 0.0  # at least doubles whenever this source loses a claim
    _replaced_silent_at: float = -inf  # when this source last took over silent claims

    @property
    def is_measured(self) -> bool:
        """Whether the source has sent anything, so that its speed is known."""
        return self.total_bytes > 0

    def record_batch(self, claim: Claim) -> None:
        """Record a batch that has ended or was taken over, and choose the size of the next."""
        seconds = claim.age_s
        self.total_bytes += claim.received_bytes
        self.total_s += seconds
        if claim.is_taken_over:
            self._min_silence_timeout_s = 2 * max(seconds, self._min_silence_timeout_s)
        self.silence_timeout_s = max(
            MIN_SILENCE_TIMEOUT_S, self._min_silence_timeout_s, seconds / 2
        )
        self.batch_bytes = int(min(self._next_batch_bytes(claim), self.max_batch_bytes))

    def _next_batch_bytes(self, claim: Claim) -> float:
        if claim.is_taken_over:
            return SMALL_BATCH_BYTES
        seconds = claim.age_s
        bytes_in_target_time = claim.size * self.target_s / seconds if seconds else inf
        if seconds > self.target_s:
            # Shrink by at most half: a batch that was not full may have been slow because of
            # latency alone.
            return max(bytes_in_target_time, self.batch_bytes / 2, SMALL_BATCH_BYTES)
        grown_bytes = min(bytes_in_target_time, _MAX_GROWTH * claim.size)
        return max(grown_bytes, self.batch_bytes)

    def seconds_for(self, size: int) -> float:
        """Return how long this source would need to send ``size`` bytes."""
        if self.is_measured:
            seconds = size * self.total_s / self.total_bytes
        else:
            seconds = self.silence_timeout_s
        if self.remote is None or not self.remote.throttle.rate:
            return seconds
        # A bandwidth limit lets a first burst through, which says nothing about later batches.
        return max(seconds, size / self.remote.throttle.rate)

    def is_same_peer(self, other: ChunkSource) -> bool:
        """Return whether two sources use one connection, so that neither can be faster."""
        return other is self or (self.remote is not None and other.remote is self.remote)

    def choose_claims(self, claims: list[Claim]) -> list[Claim]:
        """Return those claims of other sources that this idle source should take over."""
        trickling = [claim for claim in claims if self._is_trickling(claim)]
        if trickling:
            return trickling if self.is_measured else trickling[:1]
        if any(self._is_arriving(claim) for claim in claims):
            return []
        silent = [claim for claim in claims if self._is_silent(claim)]
        if not silent:
            return []
        # If several peers are silent at once, the cause is more likely on this node. So only one
        # of them is replaced per silence timeout.
        if loop_time() < self._replaced_silent_at + self.silence_timeout_s:
            return []
        self._replaced_silent_at = loop_time()
        replaced_source = silent[0].source
        return [claim for claim in silent if claim.source is replaced_source]

    def _is_arriving(self, claim: Claim) -> bool:
        """Return whether bytes of a claim have arrived within the silence timeout."""
        return claim.received_bytes > 0 and claim.silent_s < self.silence_timeout_s

    def _is_trickling(self, claim: Claim) -> bool:
        """Return whether a claim is arriving, but this source would finish it far sooner."""
        own_s = self.seconds_for(claim.size)
        if claim.sending_s < max(MIN_SILENCE_TIMEOUT_S, own_s / 2):
            return False  # it is watched for half the time that fetching it again would take
        return claim.remaining_s > 2 * own_s + MIN_SAVING_S

    def _is_silent(self, claim: Claim) -> bool:
        """Return whether nothing of a claim has arrived for too long."""
        own_s = self.seconds_for(claim.size)
        # A pushing peer waits for its bandwidth limit before each upload.
        is_upload = claim.cancel_request is None
        # A relay waits until it has a part of the batch, perhaps from another relay.
        has_not_begun = self.is_measured and not claim.received_bytes
        if is_upload or has_not_begun:
            return claim.silent_s >= max(self.silence_timeout_s, _WAIT_FACTOR * own_s)
        return claim.silent_s >= max(self.silence_timeout_s, own_s / 2)
