"""The guarantees hold in many small simulated clusters, for any order of events."""

from pathlib import Path

import pytest

from tools.simulation.defects import DEFECTS, broken
from tools.simulation.running import decode, encode, make, play
from tools.simulation.shrinking import shrink

STALE_DEFECT = ("AttributeError", "NameError", "TypeError")
"""Failures of a defect that no longer fits the code. Finding these proves nothing."""

SCHEDULES = sorted((Path(__file__).parent / "schedules").glob("*.json"))
SEEDS = {
    "first": range(100),
    "next": range(100, 200),
    "leading where few do": (254, 464, 497, 690, 704, 857, 864, 953),
}


@pytest.mark.parametrize("some", SEEDS)
def test_repositories_converge_without_loss_for_random_schedules(some: str) -> None:
    ended = [play(make("small", seed)) for seed in SEEDS[some]]
    assert [encode(one.schedule) + one.where for one in ended if one.failure] == []


@pytest.mark.parametrize("path", SCHEDULES, ids=lambda path: path.stem)
def test_regression_schedule_passes(path: Path) -> None:
    ended = play(decode(path.read_bytes()))
    assert ended.failure is None, ended.where


@pytest.mark.parametrize(
    ("name", "story"),
    [
        ("keeps only one file that a folder hid", "a_deleted_folder_leaves_a_file_and_a_symlink"),
        ("takes every writer to have seen all", "a_clock_steps_back_just_after_the_comparison"),
    ],
)
def test_rewrite_that_replaces_another_side_of_a_conflict_is_found(name: str, story: str) -> None:
    [path] = [path for path in SCHEDULES if path.stem == story]
    with broken(name):
        ended = play(decode(path.read_bytes()))
    assert ended.kind.startswith("BrokenError: over:"), ended.where


def test_a_seed_gives_the_same_run_again() -> None:
    first, again = ([play(make("small", seed)).trace for seed in range(5)] for _ in range(2))
    assert first == again
    assert len(set(first)) == 5


@pytest.mark.parametrize(
    "name",
    [
        "drops a loser",
        "hides what a deletion met",
        "records the cursor before it applies",
        "keeps nothing that is saved over",
        "thins out all but the latest",
    ],
)
def test_injected_defect_is_found_and_its_schedule_is_shrunk(name: str) -> None:
    with broken(name):
        ended = next(one for seed in range(300) if (one := play(make("small", seed))).failure)
        assert not ended.failure.startswith(STALE_DEFECT), ended.failure
        least = shrink(ended.schedule, lambda other: play(other).kind == ended.kind)
        assert play(least).kind == ended.kind
    assert len(least.steps) <= min(6, len(ended.schedule.steps))
    assert play(least).failure is None
    assert encode(decode(encode(least))) == encode(least)


def test_every_defect_of_the_list_can_be_switched_on_and_off() -> None:
    for name in DEFECTS:
        with broken(name):
            failure = play(make("small", 0)).failure or ""
        assert not failure.startswith(STALE_DEFECT), (name, failure)
    assert play(make("small", 0)).failure is None
