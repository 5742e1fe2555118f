"""Measures how fast a peer sends chunks, and decides when it should replace a slower peer.

A source that has nothing to send *watches* how fast the rest of its download arrives from others.
After each period of `ChunkSource.patience_s` it compares:

    situation                                     result
    ---------                                     ------
    some requests are sending, but this source    it takes all of them over; a full uplink would
    would finish each of them far sooner          also delay the downloads of their senders
    the others together sent much less than this  it takes over the slowest claim, if it would
    source would have                             finish that claim sooner by starting again
    otherwise                                     it keeps watching

A source that has not sent anything yet takes one claim over to find out its speed, unless the
others are about to finish. A source that loses a claim becomes more patient itself. Chunks
therefore cannot move back and forth forever, however slow all lines are.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.limits import KIB

SMALL_BATCH_BYTES: Final = 256 * KIB
"""Size of the first batch of a divided download, and of all batches of a slow source."""
MIN_PATIENCE_S: Final = 0.15
"""Shortest period over which the speed of other sources is judged."""
UNMEASURED_PATIENCE_S: Final = 1.0
"""That period for a source whose own speed is not known yet."""
MIN_PACE: Final = 0.7
"""Fraction of a source's speed that the other sources must reach together."""
MIN_SAVING_S: Final = 0.5
"""Time that must be saved before a request is replaced although the others keep the pace."""
_MAX_GROWTH: Final = 4
_OVERDUE_FACTOR: Final = 3
"""How many times as long as another source a batch may take, however much of it has arrived."""


class MeasuredSpeed(NamedTuple):
    """The speed of one request, and when it was measured."""

    seconds_per_byte: float
    measured_at: float


@dataclass(slots=True, eq=False)
class Claim:
    """One batch of chunks that a source is sending. Times are in seconds of the event loop."""

    names: list[bytes]
    size: int
    source: "ChunkSource"
    began_at: float
    received_bytes: int = 0  # as transferred
    first_bytes_at: float = inf
    is_open: bool = True
    is_taken_over: bool = False
    cancel_request: Callable[[], None] | None = None  # None for an upload

    @property
    def age_s(self) -> float:
        """The time since the batch was claimed."""
        return loop_time() - self.began_at

    @property
    def sending_s(self) -> float:
        """The time since the first bytes arrived; negative before that."""
        return loop_time() - self.first_bytes_at

    @property
    def remaining_s(self) -> float:
        """The time that the rest of the batch will take at its speed so far."""
        if not self.received_bytes:
            return inf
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
    open_claims: int = 0
    total_bytes: int = 0  # of all batches that have ended, as transferred
    total_s: float = 0.0
    patience_s: float = field(default_factory=lambda: UNMEASURED_PATIENCE_S)
    # When it began to watch the others, and how much they had sent by then; None if it does not.
    watch: tuple[float, int] | None = None
    _min_patience_s: float = 0.0

    def record_batch(self, claim: Claim) -> None:
        """Record a batch that has ended or was taken over, and choose the size of the next."""
        seconds = claim.age_s
        self.total_bytes += claim.received_bytes
        self.total_s += seconds
        if claim.is_taken_over:
            self._min_patience_s = 2 * max(seconds, self._min_patience_s)
        self.patience_s = max(MIN_PATIENCE_S, self._min_patience_s, seconds / 2)
        self.batch_bytes = int(min(self._next_batch_bytes(claim), self.max_batch_bytes))

    def _next_batch_bytes(self, claim: Claim) -> float:
        if claim.is_taken_over:
            return SMALL_BATCH_BYTES
        fitting = claim.size * self.target_s / claim.age_s if claim.age_s else inf
        if claim.age_s > self.target_s:
            # A batch that was not full may have been slow because of latency alone.
            return max(fitting, self.batch_bytes / 2, SMALL_BATCH_BYTES)
        return max(min(fitting, _MAX_GROWTH * claim.size), self.batch_bytes)

    def seconds_for(self, size: int) -> float:
        """Return how long this source would need to send ``size`` bytes."""
        if not self.total_bytes:
            return self.patience_s
        return size * self.total_s / self.total_bytes

    def choose_claims(self, claims: list[Claim], size: int, seconds: float) -> list[Claim]:
        """Return the claims to take over, after their sources sent ``size`` in ``seconds``."""
        is_measured = self.total_bytes > 0
        trickling = list(filter(self._would_finish_far_sooner, claims))
        if is_measured and trickling:
            return trickling
        others_keep_pace = is_measured and self.seconds_for(size) >= MIN_PACE * seconds
        replaceable = list(filter(self._would_finish_sooner, claims))
        if others_keep_pace or not replaceable:
            return []
        return [max(replaceable, key=lambda claim: claim.remaining_s)]

    def _would_finish_far_sooner(self, claim: Claim) -> bool:
        """Return whether a request is sending, but far more slowly than this source would."""
        if claim.cancel_request is None or claim.sending_s < MIN_PATIENCE_S / 2:
            return False
        return claim.remaining_s > 2 * self.seconds_for(claim.size) + MIN_SAVING_S

    def _would_finish_sooner(self, claim: Claim) -> bool:
        """Return whether it pays to start a claim of another source again with this one."""
        own_s = self.seconds_for(claim.size)
        if claim.age_s > _OVERDUE_FACTOR * own_s:
            return True
        # An upload cannot be cancelled, so its chunks would arrive twice.
        return claim.cancel_request is not None and claim.remaining_s > own_s
