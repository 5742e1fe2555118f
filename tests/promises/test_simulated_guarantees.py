"""Writes acknowledged by a majority survive simulated network, clock and node faults."""

from pathlib import Path

import pytest

from tests.tools.simulation.defects import broken
from tests.tools.simulation.running import decode, encode, make, play

PUT_BACK = (
    Path(__file__).parent
    / "schedules"
    / "a_holder_of_a_quorum_write_is_put_back_and_the_others_are_away.json"
)


@pytest.mark.parametrize("seed", range(3))
def test_an_answered_quorum_write_is_on_a_majority_and_later_quorum_reads_show_it(
    seed: int,
) -> None:
    ended = play(make("quorum", seed))
    assert ended.failure is None, encode(ended.schedule) + ended.where


def test_a_quorum_that_was_only_assumed_is_found() -> None:
    with broken("takes every node to hold everything"):
        assert any(play(make("quorum", seed)).failure for seed in range(10))


def test_a_holder_that_is_put_back_and_votes_at_once_is_found() -> None:
    schedule = decode(PUT_BACK.read_bytes())
    with broken("votes though it was put back"):
        assert play(schedule).failure
