"""A hybrid logical clock, whose stamps order events across nodes.

A stamp stays close to the wall clock. It is one integer, ``wall_ms << 16 | tick``: the
milliseconds since the Unix epoch, and a tick that orders events within a millisecond. Stamps are
compared as integers. They only rank concurrent versions. Causal order is decided by
`core.versions`.

*Progress*: `next_stamp` is always greater than the last stamp, whatever the wall clock does.

*Bound*: a stamp is at most `MAX_AHEAD_MS` ahead of every wall clock that accepted it.
"""

TICK_BITS = 16
MAX_STAMP = 2**63 - 1
MAX_AHEAD_MS = 30_000
EARLIEST_MS = 1_796_083_200_000
"""December 2026. An earlier clock reading is wrong, because it predates this program."""


def make_stamp(wall_ms: int, tick: int = 0) -> int:
    """Return the stamp of a millisecond and a tick within it (0..65535)."""
    return wall_ms << TICK_BITS | tick


def next_stamp(last: int, wall_ms: int) -> int:
    """Return a stamp after ``last``, even if the wall clock stood still or went back.

    A tick that overflows carries into the next millisecond. ``last`` is ignored if it is further
    in the future than the allowed clock skew. Such a stamp came from a wrong clock, and other
    nodes would reject later stamps until their own clocks had caught up.
    """
    now = wall_ms << TICK_BITS
    return now if last < now or is_too_far_ahead(last, wall_ms) else last + 1


def wall_ms(stamp: int) -> int:
    """Return the wall clock part of a stamp, in milliseconds since the Unix epoch."""
    return stamp >> TICK_BITS


def is_too_far_ahead(stamp: int, wall_ms: int) -> bool:
    """Whether ``stamp`` is so far in the future that the clock of its node must be wrong."""
    return stamp >> TICK_BITS > wall_ms + MAX_AHEAD_MS


def observe(last: int, remote: int) -> int:
    """Return the new value of ``last`` after accepting a stamp from another node.

    The caller must already have rejected stamps for which `is_too_far_ahead` is true.
    """
    return max(last, remote)
