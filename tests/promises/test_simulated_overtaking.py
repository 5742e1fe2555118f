"""Changes that overtake a slow transfer neither leak content nor weaken a quorum."""

from pathlib import Path

import pytest

from aeorsync.node.cluster.feed import PAGE_ITEMS
from tools.simulation.defects import broken
from tools.simulation.overtaking import LEAK
from tools.simulation.running import decode, encode, make, play
from tools.simulation.small import Schedule, Step

OLDER_USER = (
    Path(__file__).parent / "schedules" / "a_first_sync_brings_a_user_without_a_denial.json"
)
THRESHOLDS = {"SMALL_BYTES": 8192, "MIN_SLOW_BYTES": 8192, "PAGE_ITEMS": PAGE_ITEMS}
ROUTES: dict[str, list[Step]] = {
    "pull": [("tie", 0, 1), ("tie", 1, 0)],
    "push": [("behind nat", 0), ("tie", 0, 1)],
}
SMALL_WRITES: list[Step] = [("confirmed", "quorum", ("upload", "/notes/new", 10, 0))]
DEFECTS: dict[str, tuple[list[Step], str]] = {
    "lets a grant precede its files": ([("new key", 1, "/videos", True)], LEAK),
    "lets files precede a waiting denial": (
        [("allow only", 0, "/videos", True), ("upload", "/notes/new", 10, 0)],
        LEAK,
    ),
    "acknowledges without the waiting paths": (
        [("confirmed", "quorum", ("upload", "/videos/next", 10, 400_000))],
        "a quorum counts a node that lacks",
    ),
}
"""For each defect, the steps that reveal it and the text of the failure."""


def during_an_edit(route: list[Step], steps: list[Step]) -> Schedule:
    """Return a schedule whose steps happen while the edit of a video needs 15 s to arrive."""
    all_steps: list[Step] = [
        ("upload", "/videos/trip", 0, 0),
        ("upload", "/notes/old", 1, 0),
        ("new key", 0, "/notes", True),
        *route,
        ("pass", 6),
        ("line", 0, 20),
        ("upload", "/videos/trip", 2, 300_000),
        ("pass", 2),
        *steps,
        ("pass", 30),
    ]
    return Schedule(0, 2, tuple(all_steps), size="overtaking", thresholds=THRESHOLDS)


@pytest.mark.parametrize("seed", range(4))
def test_overtaking_leaks_nothing_and_keeps_quorums(seed: int) -> None:
    ended = play(make("overtaking", seed))
    assert ended.failure is None, encode(ended.schedule) + ended.where


@pytest.mark.parametrize("route", ROUTES)
def test_simulation_counts_overtaking_by_route(route: str) -> None:
    ended = play(during_an_edit(ROUTES[route], SMALL_WRITES))
    assert ended.failure is None, ended.where
    assert set(ended.overtook) == {route, "vote"}


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("defect", DEFECTS)
def test_simulation_detects_a_defect_in_overtaking(defect: str, route: str) -> None:
    steps, failure = DEFECTS[defect]
    schedule = during_an_edit(ROUTES[route], steps)
    assert play(schedule).failure is None
    with broken(defect):
        assert failure in str(play(schedule).failure)


def test_simulation_detects_a_file_that_precedes_an_older_user_record() -> None:
    with broken("forgets the versions that the cycle still brings"):
        assert LEAK in str(play(decode(OLDER_USER.read_bytes())).failure)
