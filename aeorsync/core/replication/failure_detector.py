"""A phi accrual failure detector, which infers a node's availability from its heartbeats.

    active       heartbeats arrive as expected
    suspected    the node has been silent for an improbably long time
    failed       the node has been suspected for `DetectorSettings.confirmation_s`; the next
                 heartbeat makes it active again

Each heartbeat states when the next one is due. *Phi* measures how improbable a silence is, based
on recent heartbeat intervals: a live node is silent that long once in 10 ** phi intervals. The
detector thus adapts to the network. It does no I/O. Three rules prevent false alarms:

- `TOLERATED_MISSES` heartbeats may be missed before phi counts. Otherwise, after an hour of
  regular heartbeats, a delay of half a second would raise phi above 8.
- With few samples, phi grows linearly and reaches the threshold after
  `DetectorSettings.suspicion_s`.
- Time during which the local node was not listening is ignored (`FailureDetector.discount_pause`).
"""

from collections import deque
from enum import Enum
from math import erfc, log10, sqrt
from typing import Final

import msgspec

TOLERATED_MISSES: Final = 2
"""Number of consecutive heartbeats that may be lost or late without effect."""
MAX_PHI: Final = 300.0
"""The upper limit of phi. Smaller probabilities cannot be represented."""
_MIN_SAMPLES: Final = 10
"""Minimum number of intervals needed to estimate their variation."""


class Presence(Enum):
    """The availability of a node. The value is displayed to users."""

    ACTIVE = "active"
    SUSPECTED = "suspected"
    FAILED = "failed"
    REMOVED = "removed"


class DetectorSettings(msgspec.Struct, frozen=True):
    """The parameters of the failure detector."""

    heartbeat_s: int = 1  # requested interval between heartbeats
    phi_threshold: int = 8  # a node is suspected once phi reaches this value
    suspicion_s: int = 5  # a node silent this long is suspected, regardless of phi
    confirmation_s: int = 10  # a node that has been suspected for so long has failed
    samples: int = 200  # number of intervals that phi is computed from
    min_deviation_ms: int = 100  # lower limit for the standard deviation of intervals


class FailureDetector:
    """Tracks the availability of one node. All times are seconds on one monotonic clock."""

    def __init__(self, settings: DetectorSettings, now: float) -> None:
        """Start with a node from which no heartbeat has been received."""
        # The node's availability. It is suspected until the first heartbeat.
        self.presence = Presence.SUSPECTED
        self.phi = 0.0  # phi at the last call of `evaluate`
        self.last_heartbeat_at: float | None = None  # time of the last heartbeat, if any
        self._settings = settings
        self._intervals: deque[float] = deque(maxlen=settings.samples)
        self._due_s = 0.0
        self._silent_since = self._lost = self._suspected = now

    def record_heartbeat(self, now: float, due_s: float) -> None:
        """Record a heartbeat. The next one is due in ``due_s`` seconds.

        A heartbeat that is not newer than the last recorded event is ignored.
        """
        if now <= max(self._silent_since, self._lost):
            return
        if due_s != self._due_s:
            self._intervals.clear()
        else:
            # Heartbeats that carry changes arrive early, but that does not make later heartbeats
            # due sooner.
            self._intervals.append(min(max(now - self._silent_since, due_s), self._max_silence_s))
        self._silent_since, self._due_s = now, due_s
        self.last_heartbeat_at = now
        self.presence, self.phi = Presence.ACTIVE, 0.0

    def record_disconnect(self, now: float) -> None:
        """Record that the connection that carried the heartbeats was lost."""
        if self.presence is Presence.ACTIVE:
            self._silent_since = now
        self._lost, self._due_s = now, 0.0
        self._intervals.clear()

    def discount_pause(self, missed_s: float, now: float) -> None:
        """Ignore the last ``missed_s`` seconds, during which this node was not listening."""
        self._silent_since = min(now, self._silent_since + missed_s)
        self._suspected = min(now, self._suspected + missed_s)

    def evaluate(self, now: float) -> Presence:
        """Update and return the node's availability as of ``now``."""
        settings, silence = self._settings, now - self._silent_since
        self.phi = self._phi(silence)
        if self.presence is Presence.ACTIVE:
            if self.phi >= settings.phi_threshold or silence >= self._max_silence_s:
                self.presence, self._suspected = Presence.SUSPECTED, now
        elif now - self._suspected >= settings.confirmation_s:
            self.presence = Presence.FAILED
        return self.presence

    @property
    def _max_silence_s(self) -> float:
        """The longest silence of an active node."""
        heartbeat_s = self._settings.heartbeat_s
        limit_s = max(self._settings.suspicion_s, (TOLERATED_MISSES + 1) * heartbeat_s)
        return limit_s + max(0.0, self._due_s - heartbeat_s)

    def _phi(self, silence: float) -> float:
        intervals, settings = self._intervals, self._settings
        if len(intervals) < min(_MIN_SAMPLES, settings.samples):
            return min(MAX_PHI, settings.phi_threshold * silence / self._max_silence_s)
        late = silence - TOLERATED_MISSES * self._due_s
        if late <= 0:
            return 0.0
        mean = sum(intervals) / len(intervals)
        spread = sqrt(sum((pause - mean) ** 2 for pause in intervals) / len(intervals))
        deviation = max(spread, settings.min_deviation_ms / 1000)
        return phi(late, mean, deviation)


def phi(silence: float, mean: float, deviation: float) -> float:
    """Return how unlikely it is that a normally distributed pause is longer than ``silence``.

    That is the negative decimal logarithm of the probability, and at most `MAX_PHI`.
    """
    probability = erfc((silence - mean) / (deviation * sqrt(2))) / 2
    return 0.0 - log10(max(probability, 10**-MAX_PHI))
