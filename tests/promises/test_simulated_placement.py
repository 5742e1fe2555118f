"""No file is lost in simulated clusters in which not every node stores every file."""

from pathlib import Path

import pytest

from tools.simulation.defects import broken
from tools.simulation.running import decode, encode, make, play

SEEDS = (*range(12), 16, 23, 30, 32, 93)
"""The last five seeds reach rare states."""


@pytest.mark.parametrize("seed", SEEDS)
def test_no_file_is_lost_and_each_ends_up_where_it_belongs(seed: int) -> None:
    ended = play(make("placed", seed))
    assert ended.failure is None, encode(ended.schedule) + ended.where


@pytest.mark.parametrize(
    ("defect", "story"),
    [
        (
            "confirms what another process drops",
            "what_one_process_confirms_another_one_does_not_drop",
        ),
        ("leaves with what only it has", "who_leaves_takes_nothing_along"),
    ],
)
def test_a_defect_is_found(defect: str, story: str) -> None:
    schedule = decode((Path(__file__).parent / "schedules" / f"{story}.json").read_bytes())
    with broken(defect):
        assert "nobody has" in str(play(schedule).failure)
