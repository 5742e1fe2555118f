"""Tests for detecting versions that are dated in the future."""

import pytest

from aeorsync.core.hlc import EARLIEST_MS
from aeorsync.node.storage.maintenance.future_versions import may_have_future_versions
from tests.support.storage.repositories import memory_repository, put
from tests.support.timing.clock import FakeClock

DAY_MS = 86_400_000


@pytest.mark.parametrize(("days_behind", "expected"), [(0, False), (30, True), (400, False)])
def test_versions_count_as_future_only_if_the_clock_is_plausible(
    days_behind: int, *, expected: bool
) -> None:
    clock = FakeClock(EARLIEST_MS + 100 * DAY_MS)
    repository = memory_repository(7, clock)
    put(repository, "/x", b"x")
    clock.now -= days_behind * DAY_MS
    assert may_have_future_versions(repository, clock) == expected
