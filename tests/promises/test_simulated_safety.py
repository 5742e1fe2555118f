"""The answer to whether the files are safe is never too good for long, and exact at rest."""

import pytest

from tools.simulation.defects import broken
from tools.simulation.running import encode, make, play
from tools.simulation.safety import LAG_S, TOO_GOOD
from tools.simulation.small import Schedule, Step

PHOTOS: list[Step] = [("put", 1, f"/d/{number}", number) for number in range(6)]
SCENES: dict[str, list[Step]] = {
    "reports content that it lacks": [("copies", "/d", 2), ("pass", 20), *PHOTOS],
    "counts the copies of a silent node": [*PHOTOS, ("pass", 40), ("lose", 1)],
}
"""For each defect, the steps that reveal it."""


def in_two_homes(steps: list[Step]) -> Schedule:
    """Return a schedule for two nodes behind NAT and their common peer."""
    homes: list[Step] = [("behind nat", 1), ("behind nat", 2), ("tie", 1, 0), ("tie", 2, 0)]
    return Schedule(0, 3, (*homes, ("pass", 20), *steps, ("pass", LAG_S + 40)), size="safety")


@pytest.mark.parametrize("seed", range(4))
def test_answers_agree_with_what_the_nodes_store(seed: int) -> None:
    ended = play(make("safety", seed))
    assert ended.failure is None, encode(ended.schedule) + ended.where


@pytest.mark.parametrize("defect", SCENES)
def test_simulation_detects_an_answer_that_is_too_good(defect: str) -> None:
    schedule = in_two_homes(SCENES[defect])
    ended = play(schedule)
    assert ended.failure is None, ended.where
    with broken(defect):
        assert TOO_GOOD in (play(schedule).failure or "")


def test_no_copies_are_claimed_while_a_silent_node_may_have_files_of_its_own() -> None:
    steps: list[Step] = [*PHOTOS, ("pass", 40), ("cut", 2, 0), ("put", 2, "/e/0", 9)]
    ended = play(in_two_homes(steps))
    assert ended.failure is None, ended.where


@pytest.mark.parametrize("every_s", [4, 20])
@pytest.mark.parametrize("writers", [None, [0]], ids=["replicated", "rejected"])
def test_saves_neither_raise_nor_postpone_the_alarm(
    every_s: int, writers: list[int] | None
) -> None:
    policy: list[Step] = [("say", 0, "/d", "keep", writers), ("pass", 20)] if writers else []
    ended = play(in_two_homes([*policy, ("keep saving", 1, "/d/0", every_s)]))
    assert ended.failure is None, ended.where
