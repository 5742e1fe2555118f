"""The retry policy of a watched folder: backoff, and one event for each cause."""

import pytest

from aeorsync.device.folder.disk.root import RootGoneError
from aeorsync.device.folder.model.events import Blocked, Event, Offline, Resumed, discard_event
from aeorsync.device.folder.watch import retry
from aeorsync.device.folder.watch.retry import Retry
from aeorsync.errors import DeniedError, RateLimitedError, UnavailableError


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    now = [0.0]
    monkeypatch.setattr(retry, "loop_time", lambda: now[0])
    return now


def test_each_change_of_cause_is_reported_and_no_repetition() -> None:
    reported: list[Event] = []
    policy = Retry(reported.append)
    for seconds in (30, 29, 7):
        policy.record_failure(RateLimitedError(f"try again in {seconds} seconds", seconds))
    for _ in range(3):
        policy.record_failure(RootGoneError("the folder is gone"))
    policy.record_success()
    policy.record_success()
    assert [type(event) for event in reported] == [Offline, Blocked, Resumed]


@pytest.mark.parametrize(
    ("error", "maximum"),
    [(RootGoneError("gone"), 2), (UnavailableError("away"), 15), (ValueError("bug"), 60)],
)
def test_the_backoff_grows_to_a_maximum_that_is_short_for_local_causes(
    error: Exception, maximum: float
) -> None:
    policy = Retry(discard_event)
    pauses = [policy.record_failure(error) for _ in range(20)]
    assert pauses[0] <= 0.5
    assert maximum / 2 <= pauses[-1] <= maximum


def test_the_backoff_starts_again_only_after_a_recovery_that_lasted(clock: list[float]) -> None:
    policy = Retry(discard_event)
    for _ in range(10):
        policy.record_failure(ValueError("bug"))
        policy.record_success()
    assert policy.record_failure(ValueError("bug")) >= 30
    policy.record_success()
    clock[0] += 60
    assert policy.record_failure(ValueError("bug")) <= 0.5


def test_a_large_folder_whose_passes_fail_is_not_scanned_all_the_time(clock: list[float]) -> None:
    policy = Retry(discard_event)
    policy.record_failure(DeniedError("no rights"))
    policy.record_opened()
    clock[0] += 4
    assert policy.record_failure(DeniedError("no rights")) == 40
