from itertools import product

import pytest

from aeorsync.core.replication.peer_state import (
    MAX_JITTER_MS,
    ClockSample,
    ConnectionEvent,
    ConnectionState,
    clock_unsettled_reason,
    estimate_peer_clock,
    next_state,
)
from tools.generated_docs import render_state_diagram

DISCONNECTED, HONEYMOON, ACTIVE, PAUSED = ConnectionState

# The table of the module once more, as a person would say it; what is not here has no place.
STEPS = {
    DISCONNECTED: {HONEYMOON: "CONNECTED", DISCONNECTED: "PROBE_FAILED LOST RESUMED"},
    HONEYMOON: {
        ACTIVE: "CLOCK_SETTLED FORCED",
        HONEYMOON: "CLOCK_OFF PROBE_FAILED RESUMED",
        DISCONNECTED: "LOST",
    },
    ACTIVE: {
        ACTIVE: "CLOCK_SETTLED PROBE_FAILED FORCED RESUMED",
        HONEYMOON: "CLOCK_OFF",
        DISCONNECTED: "LOST",
    },
    PAUSED: {DISCONNECTED: "RESUMED"},
}


@pytest.mark.parametrize("state", ConnectionState)
def test_every_event_in_every_state_does_what_the_table_says(state: ConnectionState) -> None:
    """So nothing leads to active without a connection and a settled or overruled clock."""
    said = {name: after for after, names in STEPS[state].items() for name in names.split()}
    found = {event.name: after for event in ConnectionEvent if (after := next_state(state, event))}
    assert found == said | {"PAUSED": PAUSED}


def sample(offset: float, there: float, back: float, *, at: float = 1e12) -> ClockSample:
    """An exchange with a clock that is ahead by ``offset``, and so long on the way."""
    received = at + there + offset
    return ClockSample(at, received, received + 3, at + there + 3 + back)


@pytest.mark.parametrize(
    ("offset", "there", "back"), [(1234, 20, 20), (-(10**7), 5000, 0), (10**7, 1, 4000), (0, 0, 0)]
)
def test_offset_error_is_half_the_asymmetry_of_the_round_trip(
    offset: int, there: int, back: int
) -> None:
    one = sample(offset, there, back)
    assert (one.offset_ms, one.round_trip_ms) == (offset + (there - back) / 2, there + back)


def test_round_trip_is_never_negative() -> None:
    assert ClockSample(1000, 1000, 1010, 1005).round_trip_ms == 0


def test_nothing_is_known_without_samples() -> None:
    assert (
        estimate_peer_clock([]).samples,
        bool(clock_unsettled_reason(estimate_peer_clock([]))),
    ) == (
        0,
        True,
    )


def test_slow_exchanges_do_not_spoil_the_estimate() -> None:
    samples = [sample(100, 500, 1), sample(100, 2, 2), sample(100, 1, 700), sample(100, 3, 300)]
    clock = estimate_peer_clock(samples)
    assert clock.offset_ms == 100
    assert clock.round_trip_ms == 4
    assert clock.jitter_ms == pytest.approx((497 + 697 + 398) / 3)
    assert clock.samples == 4


@pytest.mark.parametrize(
    ("offset", "count", "complaint"),
    [
        (0, 5, None),
        (30_000, 5, None),
        (-30_000, 5, None),
        (30_001, 5, "30.0 s ahead of ours"),
        (-90_000, 5, "90.0 s behind ours"),
        (0, 2, "compared 2 times"),
    ],
)
def test_a_clock_settles_when_it_was_compared_often_and_is_near_enough(
    offset: int, count: int, complaint: str | None
) -> None:
    reason = clock_unsettled_reason(estimate_peer_clock([sample(offset, 1, 1)] * count))
    assert complaint in reason if complaint else reason is None


def test_high_jitter_prevents_settling_but_one_slow_probe_is_tolerated() -> None:
    slow = [sample(0, 1, 1), sample(0, 5000, 0)] * 4
    assert "round trips differ by 5.0 s" in clock_unsettled_reason(estimate_peer_clock(slow))
    once = [sample(0, 1, 1)] * 4 + [sample(0, 5000, 0)] + [sample(0, 1, 1)] * 3
    assert clock_unsettled_reason(estimate_peer_clock(once)) is None
    assert MAX_JITTER_MS < 5000  # a probe that takes longer gets no answer at all


def test_the_diagram_has_an_arrow_for_every_cell_of_the_table() -> None:
    lines = render_state_diagram().splitlines()
    drawn = {
        (*line.strip().partition(":")[0].split(" --> "), event)
        for line in lines[2:]
        for event in line.partition(": ")[2].split(", ")
    }
    steps = (
        (state, event, next_state(state, event))
        for state, event in product(ConnectionState, ConnectionEvent)
    )
    assert drawn == {(s.value, after.value, e.name) for s, e, after in steps if after is not None}
