"""How many nodes must acknowledge a write at each consistency level."""

from itertools import combinations, product

import pytest

from aeorsync.core.replication.consistency import (
    Level,
    is_level_satisfied,
    parse_level,
    strictest_level,
)
from aeorsync.errors import BadRequestError


@pytest.mark.parametrize(
    ("text", "level"),
    [
        ("eventual",) * 2,
        ("QUORUM", "quorum"),
        (" strong ", "strong"),
        ("2", 2),
        ("0", "eventual"),
        ("00", "eventual"),
    ],
)
def test_a_level_is_a_word_or_a_number(text: str, level: Level) -> None:
    assert parse_level(text) == level


@pytest.mark.parametrize("voters", [{1}, {2}, {1, 2}, {1, 2, 3}, {2, 3, 4, 5}, {1, 2, 3, 4, 5}])
def test_two_majorities_have_a_node_in_common(voters: set[int]) -> None:
    groups = [set(some) for size in range(1, 7) for some in combinations(range(1, 7), size)]
    majorities = [one for one in groups if is_level_satisfied("quorum", one, voters, 1)]
    assert all(one & other & voters for one, other in product(majorities, repeat=2))


@pytest.mark.parametrize("text", ["most", "-1", "1001", "1.5", "٣", "0" * 5 + "9" * 5000])
def test_anything_else_is_refused_and_the_levels_are_named(text: str) -> None:
    with pytest.raises(BadRequestError, match="eventual, quorum, strong"):
        parse_level(text)


@pytest.mark.parametrize(
    ("level", "fewest"), [("eventual", 1), (1, 2), (2, 3), ("quorum", 3), ("strong", 4)]
)
def test_each_level_requires_the_expected_number_of_four_voters(level: Level, fewest: int) -> None:
    voters = {1, 2, 3, 4}
    enough = [
        count
        for count in range(1, 5)
        if is_level_satisfied(level, {*range(1, count + 1), 8, 9}, voters, own=1)
    ]
    assert enough == list(range(fewest, 5))


def test_the_level_that_waits_for_more_wins() -> None:
    assert strictest_level("quorum", 2) == "quorum"
    assert strictest_level("strong", "quorum") == "strong"
    assert strictest_level("eventual", 1) == 1
    assert strictest_level(3, 2) == 3
