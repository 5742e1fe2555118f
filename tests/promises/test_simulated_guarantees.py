"""Writes acknowledged by a majority survive simulated network, clock and node faults."""

from pathlib import Path

import pytest

from tools.simulation.defects import broken
from tools.simulation.running import decode, encode, make, play

PUT_BACK = (
    Path(__file__).parent
    / "schedules"
    / "a_holder_of_a_quorum_write_is_put_back_and_the_others_are_away.json"
)


@pytest.mark.parametrize("seed", range(3))
def test_acknowledged_quorum_write_is_on_a_majority_and_visible_to_quorum_reads(
    seed: int,
) -> None:
    ended = play(make("quorum", seed))
    assert ended.failure is None, encode(ended.schedule) + ended.where


def test_simulation_detects_a_quorum_that_was_only_assumed() -> None:
    with broken("takes every node to hold everything"):
        assert any(play(make("quorum", seed)).failure for seed in range(10))


def test_simulation_detects_a_restored_node_that_votes_immediately() -> None:
    schedule = decode(PUT_BACK.read_bytes())
    with broken("votes though it was put back"):
        assert play(schedule).failure
