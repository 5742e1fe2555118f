"""Judges from the signs of life of a node whether it is there. Does no I/O.

    active       it has been heard as expected
    suspected    it has been silent for unlikely long
    failed       it has been suspected for `DetectorSettings.confirmation_s`; the next sign of life
                 makes it active again

A sign of life says how soon the next one is due. How unlikely a silence is, *phi* tells, from the
pauses between the last signs: a node that is there is silent for so long once in 10 ** phi pauses.
That adapts itself to the line. Three things keep it from being rash:

- `PATIENCE` signs may be missing before phi counts. Else, after an hour of regular ones, the first
  that is late by half a second would raise it above 8.
- With few pauses phi grows evenly, and reaches the threshold after `DetectorSettings.suspicion_s`.
- Time in which this node itself did not listen does not count (`FailureDetector.excuse`).
"""

from collections import deque
from enum import Enum
from math import erfc, log10, sqrt
from typing import Final

import msgspec

PATIENCE: Final = 2
"""Signs of life in a row that may be lost or late without any meaning."""
MAX_PHI: Final = 300.0
"""Smaller probabilities are no numbers."""
_FEW: Final = 10
"""With fewer pauses than this, nothing is known of how even the line is."""


class Presence(Enum):
    """Whether a node is there; the value is what users see."""

    ACTIVE = "active"
    SUSPECTED = "suspected"
    FAILED = "failed"
    REMOVED = "removed"


class DetectorSettings(msgspec.Struct, frozen=True):
    """The numbers by which nodes are judged."""

    heartbeat_s: int = 1  # how often peers are asked to send a sign of life
    phi_threshold: int = 8  # a node of this phi is suspected
    suspicion_s: int = 5  # a node that is silent for so long is suspected, whatever phi says
    confirmation_s: int = 10  # a node that has been suspected for so long has failed
    samples: int = 200  # how many pauses phi rests on
    min_deviation_ms: int = 100  # pauses are taken to vary by this much at least


class FailureDetector:
    """Judges one node. All times are seconds of one monotonic clock."""

    def __init__(self, settings: DetectorSettings, now: float) -> None:
        """Begin with a node that has not been heard yet."""
        # Whether the node is there; suspected until it is heard.
        self.presence = Presence.SUSPECTED
        self.phi = 0.0  # how unlikely its silence was when `look` was last called
        self.heard_at: float | None = None  # when it was last heard; None if it never was
        self._settings = settings
        self._pauses: deque[float] = deque(maxlen=settings.samples)
        self._due_s = 0.0
        self._heard = self._lost = self._suspected = now

    def heard(self, now: float, due_s: float) -> None:
        """Record a sign of life.

        One that is not newer than all that is known means nothing. The next is due in ``due_s``.
        """
        if now <= max(self._heard, self._lost):
            return
        if due_s != self._due_s:
            self._pauses.clear()
        else:
            # Signs also come early, with news. That does not make the next ones due earlier.
            self._pauses.append(min(max(now - self._heard, due_s), self._limit_s))
        self._heard, self._due_s = now, due_s
        self.heard_at = now
        self.presence, self.phi = Presence.ACTIVE, 0.0

    def lost(self, now: float) -> None:
        """Record that the connection broke over which the next sign of life was due."""
        if self.presence is Presence.ACTIVE:
            self._heard = now
        self._lost, self._due_s = now, 0.0
        self._pauses.clear()

    def excuse(self, missed_s: float, now: float) -> None:
        """Leave out the last seconds, because this node itself did not listen."""
        self._heard = min(now, self._heard + missed_s)
        self._suspected = min(now, self._suspected + missed_s)

    def look(self, now: float) -> Presence:
        """Judge the silence up to now."""
        settings, silence = self._settings, now - self._heard
        self.phi = self._phi(silence)
        if self.presence is Presence.ACTIVE:
            if self.phi >= settings.phi_threshold or silence >= self._limit_s:
                self.presence, self._suspected = Presence.SUSPECTED, now
        elif now - self._suspected >= settings.confirmation_s:
            self.presence = Presence.FAILED
        return self.presence

    @property
    def _limit_s(self) -> float:
        """The longest silence of an active node."""
        heartbeat_s = self._settings.heartbeat_s
        limit_s = max(self._settings.suspicion_s, (PATIENCE + 1) * heartbeat_s)
        return limit_s + max(0.0, self._due_s - heartbeat_s)

    def _phi(self, silence: float) -> float:
        pauses, settings = self._pauses, self._settings
        if len(pauses) < min(_FEW, settings.samples):
            return min(MAX_PHI, settings.phi_threshold * silence / self._limit_s)
        late = silence - PATIENCE * self._due_s
        if late <= 0:
            return 0.0
        mean = sum(pauses) / len(pauses)
        spread = sqrt(sum((pause - mean) ** 2 for pause in pauses) / len(pauses))
        deviation = max(spread, settings.min_deviation_ms / 1000)
        return phi(late, mean, deviation)


def phi(silence: float, mean: float, deviation: float) -> float:
    """Return how unlikely it is that a normally distributed pause is longer than ``silence``.

    That is the negative decimal logarithm of the probability, and at most `MAX_PHI`.
    """
    probability = erfc((silence - mean) / (deviation * sqrt(2))) / 2
    return 0.0 - log10(max(probability, 10**-MAX_PHI))
