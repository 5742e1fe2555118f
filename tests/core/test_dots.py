"""A dot encodes the author of a version and stays compatible with older nodes."""

from itertools import product
from uuid import UUID

import pytest

from aeorsync.core import dots

MARKS = [0, 1, 0x1A2B3C4D, (1 << 32) - 1]


@pytest.mark.parametrize(("a", "b"), list(product(MARKS, repeat=2)))
def test_numbers_increase_keep_their_author_and_reveal_a_copied_database(a: int, b: int) -> None:
    own = dots.next_number(1 << 32, a)
    later = dots.next_number(own, b)
    assert 0 < dots.next_number(0, a) < own < later
    assert (dots.author_mark(own), dots.author_mark(later)) == (a, b)
    assert dots.is_ahead_of_counter(dots.next_number(1 << 32, b), own) == (a != b)  # never issued
    assert (dots.is_ahead_of_counter(later, own), dots.is_ahead_of_counter(1 << 32, own)) == (
        True,
        False,
    )


def test_numbers_from_older_nodes_have_no_author() -> None:
    assert {dots.author_mark(n) for n in MARKS[1:]} == {dots.NO_AUTHOR}


def test_the_mark_of_a_key_is_the_beginning_of_its_id() -> None:
    assert (
        f"{dots.author_mark_of_key(UUID('1a2b3c4d-0000-4000-8000-000000000000')):08x}"
        == "1a2b3c4d"
    )


def test_a_full_incarnation_still_has_numbers_that_fit() -> None:
    assert dots.next_number(dots.LAST_NUMBER - (1 << 32), (1 << 32) - 1) < 1 << 64
