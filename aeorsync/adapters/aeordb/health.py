"""Identifies an AeorDB node, and checks its health and clock.

A peer is an AeorDB node if it does not know clock probes (404) but reports its health. Data may
flow while it is healthy and the ``Date`` of its answers is no more than 30 s off. AeorDB's changes
carry no times, so this rough comparison of the clocks is enough.

Its answers to a pull do not have its node id, so that is requested once a connection. Another id
at the same address means another database, about which nothing is known.
"""

from dataclasses import dataclass, field
from typing import Final

from aeorsync.adapters.aeordb.remote import AeordbRemote
from aeorsync.cluster.peers.records import is_id
from aeorsync.core.hlc import MAX_AHEAD_MS
from aeorsync.core.replication.peer_state import ClockEstimate
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.remote.peer import Remote
from aeorsync.runtime.clock import WallClock

_GOOD: Final = frozenset({"healthy", "degraded", "unhealthy"})
_DATE_MS: Final = 1000
"""Resolution of a ``Date`` header."""


@dataclass(slots=True)
class AeordbPeer:
    """A connected AeorDB node."""

    remote: AeordbRemote
    node: str  # its node id, as text
    node_id: int | None  # its node id, if that is valid here; else None
    root: str = ""  # its root in the last pull; its requests are recognised by that
    is_first: bool = True  # whether no cycle has succeeded yet
    clock: ClockEstimate = field(default_factory=ClockEstimate)  # estimated offset of its clock

    async def unsettled(self, wall: WallClock) -> str | None:
        """Check health and clock of the node; return why data may not flow, or None if it may."""
        began, sent = wall.monotonic(), wall.now_ms()
        look = await self.remote.look()
        trip = (wall.monotonic() - began) * 1e3
        if look.health.status not in _GOOD:
            return f"it says that it is {look.health.status!r:.50}"
        if look.date_ms is None:
            return None
        # The answer was made about halfway through the round trip, at some moment of that second.
        offset = look.date_ms + _DATE_MS / 2 - (sent + trip / 2)
        self.clock = ClockEstimate(offset, trip, 0.0, self.clock.samples + 1)
        if abs(offset) <= MAX_AHEAD_MS + _DATE_MS:
            return None
        relation = "ahead of" if offset > 0 else "behind"
        return f"its clock is {abs(offset) / 1000:.0f} s {relation} ours; check NTP on both"


async def greet(remote: Remote) -> AeordbPeer:
    """Identify the AeorDB node at the address of a peer that knows no clock probe."""
    foreign = AeordbRemote(remote.connection)
    try:
        await foreign.look()
    except BadRequestError as error:
        raise UnavailableError(
            f"neither aeorsync nor AeorDB answers at {remote.address}; check the address"
        ) from error
    node = await remote.node_id()
    if node is None:
        return AeordbPeer(foreign, "", None)
    return AeordbPeer(foreign, str(node), node if is_id(node) else None)
