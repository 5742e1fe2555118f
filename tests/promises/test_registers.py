"""Single files at consistency level `quorum` are linearizable despite node failures."""

import itertools
import random
from pathlib import Path

import pytest

from tools.registers.history import UNKNOWN, Request, unexplained
from tools.registers.rounds import run


def write(value: str, began: float, ended: float = UNKNOWN) -> Request:
    return Request(value, began, ended, is_write=True)


def read(value: str | None, began: float, ended: float) -> Request:
    return Request(value, began, ended)


A, B = write("a", 1, 2), write("b", 3, 4)


@pytest.mark.parametrize(
    "history",
    [
        [],
        [read(None, 0, 9), A, B, read("b", 5, 6)],
        [A, B, read("a", 2.5, 3.5)],
        [A, write("b", 1.5, 5), read("b", 2, 3), read("b", 4, 6)],
        [A, write("b", 3), read("a", 4, 5), read("b", 6, 7)],
        [A, write("b", 3), read("a", 6, 7)],
    ],
)
def test_checker_accepts_linearizable_histories(history: list[Request]) -> None:
    assert unexplained(history) == []


@pytest.mark.parametrize(
    "history",
    [
        [A, read(None, 3, 4)],  # an acknowledged write is lost
        [A, B, read("a", 5, 6)],  # an older version is back
        [A, read("b", 2, 2.5), B],  # read before it was written
        [A, write("b", 3), read("b", 4, 5), read("a", 6, 7)],  # time runs backwards
        [A, write("b", 1, 2), read("a", 3, 4), read("b", 5, 6), read("a", 7, 8)],
        [A, read("c", 3, 4)],  # nobody wrote it
    ],
)
def test_checker_rejects_histories_that_are_not_linearizable(history: list[Request]) -> None:
    assert unexplained(history) != []


def is_one_copy(history: list[Request]) -> bool:
    """Check linearizability by trying all orders."""
    sure = [one for one in history if one.ended != UNKNOWN]
    doubtful = [one for one in history if one.ended == UNKNOWN]
    for count in range(len(doubtful) + 1):
        for some in itertools.combinations(doubtful, count):
            if any(map(_is_possible, itertools.permutations([*sure, *some]))):
                return True
    return False


def _is_possible(order: tuple[Request, ...]) -> bool:
    value = None
    for at, one in enumerate(order):
        if any(later.ended < one.began for later in order[at:]):
            return False
        if one.is_write:
            value = one.value
        elif one.value != value:
            return False
    return True


def test_checker_agrees_with_a_brute_force_search() -> None:
    chance = random.Random(7)
    verdicts = set()
    for _ in range(400):
        history = []
        for value in "ab":
            began = chance.uniform(0, 5)
            ended = chance.choice([UNKNOWN, began + chance.uniform(0, 4)])
            history.append(write(value, began, ended))
        for _ in range(3):
            began = chance.uniform(0, 8)
            history.append(
                read(chance.choice(["a", "b", None]), began, began + chance.uniform(0, 3))
            )
        verdicts.add(is_one_copy(history))
        assert is_one_copy(history) == (unexplained(history) == []), history
    assert verdicts == {True, False}


def test_three_nodes_stay_linearizable_when_frozen_and_killed(tmp_path: Path) -> None:
    notes = run(tmp_path, seed=2, faults=2, say=print)
    assert notes.judge() == []
    assert notes.counts["writes: 201"] > 10
