"""Stamps always go forward, whatever the wall clock does."""

from itertools import permutations

import pytest

from aeorsync.core import hlc

NOW = 1_700_000_000_000
NEXT = {
    # The millisecond and the tick of the last stamp, and those of the next.
    "the first": ((0, 0), (NOW, 0)),
    "time has passed": ((NOW - 1, 65_535), (NOW, 0)),
    "the same millisecond": ((NOW, 0), (NOW, 1)),
    "a full millisecond runs into the next": ((NOW, 65_535), (NOW + 1, 0)),
    "the clock went back": ((NOW + 1, 3), (NOW + 1, 4)),
    "as far ahead as may be": ((NOW + 30_000, 7), (NOW + 30_000, 8)),
    "a wrong clock is not followed": ((NOW + 30_001, 0), (NOW, 0)),
}


@pytest.mark.parametrize(("last", "following"), NEXT.values(), ids=NEXT)
def test_the_next_stamp_is_just_later_than_both_the_last_and_the_wall(
    last: tuple[int, int], following: tuple[int, int]
) -> None:
    assert hlc.next_stamp(hlc.make_stamp(*last), NOW) == hlc.make_stamp(*following)


def test_thirty_seconds_ahead_is_accepted_and_one_millisecond_more_is_not() -> None:
    assert not hlc.is_too_far_ahead(hlc.make_stamp(NOW + 30_000, 65_535), NOW)
    assert hlc.is_too_far_ahead(hlc.make_stamp(NOW + 30_001), NOW)


def test_next_stamp_is_later_than_both_the_observed_and_the_last_stamp() -> None:
    for last, remote in permutations([hlc.make_stamp(NOW + 5), hlc.make_stamp(NOW + 9, 2)]):
        assert hlc.next_stamp(hlc.observe(last, remote), NOW) == hlc.make_stamp(NOW + 9, 3)
