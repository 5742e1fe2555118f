"""Compares this node's clock with a peer's; `core.replication.peer_state` rates the result."""

from collections import deque
from typing import Final

from aeorsync.core.replication.peer_state import ClockEstimate, ClockSample, estimate_peer_clock
from aeorsync.errors import BadRequestError
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import WallClock
from aeorsync.wire.peers import ClockReply

HEARTBEATS_PER_PROBE: Final = 4
"""Heartbeats between probes while the peer's clock behaves as expected."""
_TOLERANCE_MS: Final = 1_000
_CLOCK_SAMPLES: Final = 8
_MAX_CLOCK_READING: Final = (1 << 63) - 1


class PeerClock:
    """The last `_CLOCK_SAMPLES` comparisons with one peer's clock. Belongs to the event loop.

    A connection starts with several probes, followed by one per heartbeat. Most of these are
    skipped if the peer's heartbeats carry the expected time and the peer pulls from this node. A
    peer that does not pull needs the probes to know that this node is online.
    """

    def __init__(self, wall: WallClock) -> None:
        """Begin without comparisons; ``wall`` is this node's clock."""
        self._wall = wall
        self._samples: deque[ClockSample] = deque(maxlen=_CLOCK_SAMPLES)
        self._heartbeats_since_probe = HEARTBEATS_PER_PROBE  # so the first probe is not skipped

    @property
    def estimate(self) -> ClockEstimate:
        """Offset, round trip and jitter, estimated from all comparisons."""
        return estimate_peer_clock(self._samples)

    def can_skip_probe(self, reported_ms: int) -> bool:
        """Count a heartbeat and check its time; return whether the next probe can be skipped."""
        self._heartbeats_since_probe += 1
        ahead_ms = reported_ms - self._wall.now_ms()
        is_expected = abs(ahead_ms - self.estimate.offset_ms) < _TOLERANCE_MS
        return is_expected and self._heartbeats_since_probe < HEARTBEATS_PER_PROBE

    async def probe(self, remote: PeerClient) -> ClockReply:
        """Compare the clocks once; return the response, which includes the peer's node id."""
        # No probe may be skipped until one has succeeded.
        self._heartbeats_since_probe = HEARTBEATS_PER_PROBE
        began_s = self._wall.monotonic()
        sent_ms = self._wall.now_ns() / 1e6
        reply = await remote.probe_clock(int(sent_ms))
        if not all(0 < reading <= _MAX_CLOCK_READING for reading in (reply.t1, reply.t2)):
            raise BadRequestError(f"{remote.address} responded with an impossible time")
        # The round trip is measured by the monotonic clock, since the wall clock may be set.
        returned_ms = sent_ms + (self._wall.monotonic() - began_s) * 1e3
        self._samples.append(ClockSample(sent_ms, reply.t1, reply.t2, returned_ms))
        self._heartbeats_since_probe = 0
        return reply
