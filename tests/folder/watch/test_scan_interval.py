"""The time between periodic scans follows their cost."""

from collections.abc import Callable, Iterator

import pytest

from aeorsync.device.folder.watch.scan_interval import ScanInterval

Measure = Callable[..., ScanInterval]


@pytest.fixture
def measure() -> Iterator[Measure]:
    """Return a function that adds a watched folder whose full passes had the given costs."""
    intervals: list[ScanInterval] = []

    def add_folder(*costs: float, is_large: bool = False) -> ScanInterval:
        intervals.append(ScanInterval())
        for cost_s in costs:
            intervals[-1].record_pass(cost_s, is_large=is_large)
        return intervals[-1]

    yield add_folder
    for interval in intervals:
        interval.close()


@pytest.mark.parametrize("costs", [[0.5], [20, 20], [1, 6, 6], [10, 10, 12, 12]])
def test_scans_take_less_than_a_hundredth_of_the_time(measure: Measure, costs: list[float]):
    assert costs[-1] / measure(*costs).seconds < 0.01


def test_one_expensive_pass_does_not_lengthen_the_interval(measure: Measure):
    assert measure(0.02, 0.02, 500).seconds < 10


def test_an_expensive_first_pass_delays_the_second_by_at_most_five_minutes(measure: Measure):
    assert measure(500).seconds <= 300


def test_a_first_pass_that_synced_many_files_does_not_lengthen_the_interval(measure: Measure):
    assert measure(500, is_large=True).seconds == 0


def test_the_folders_of_one_process_share_the_hundredth(measure: Measure):
    folders = [measure(1) for _ in range(10)]
    for folder in folders:
        folder.record_pass(1, is_large=False)
    assert sum(1 / folder.seconds for folder in folders) < 0.01


def test_a_large_folder_does_not_delay_a_small_one(measure: Measure):
    measure(20, 20)
    assert measure(0.02, 0.02).seconds < 10


def test_a_closed_folder_no_longer_delays_the_others(measure: Measure):
    measure(1).close()
    assert measure(1).seconds == 150
