"""Which folders are paused, and when a pause ends."""

from pathlib import Path

import pytest

from aeorsync.device.folder.ledger.user_pauses import METERED_PAUSE_S, PauseReason, Pauses
from tests.support.timing.clock import FakeClock

A, B = Path("/a"), Path("/b")
HOUR_MS = 3_600_000


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def pauses(tmp_path: Path, clock: FakeClock) -> Pauses:
    return Pauses(tmp_path / "state", clock)


def reasons(pauses: Pauses) -> list[PauseReason | None]:
    return [found and found.reason for found in map(pauses.find, (A, B))]


def test_one_folder_can_be_resumed_while_all_others_stay_paused(pauses: Pauses) -> None:
    pauses.pause()
    pauses.resume(A)
    assert reasons(pauses) == [None, "user"]
    pauses.pause()
    assert reasons(pauses) == ["user", "user"]
    pauses.resume()
    assert reasons(pauses) == [None, None]


def test_pausing_all_folders_for_a_while_does_not_end_the_pause_of_one(
    pauses: Pauses, clock: FakeClock
) -> None:
    pauses.pause(A)
    pauses.pause(seconds=3600)
    clock.now += HOUR_MS
    assert reasons(pauses) == ["user", None]


@pytest.mark.parametrize(
    ("jump_hours", "is_paused"), [(1, True), (2, False), (-1, True), (-24 * 365, False)]
)
def test_a_timed_pause_counts_sleep_and_ends_if_the_clock_is_set_far_back(
    pauses: Pauses, clock: FakeClock, jump_hours: int, *, is_paused: bool
) -> None:
    pauses.pause(A, 7200)
    clock.now += jump_hours * HOUR_MS
    assert (pauses.find(A) is not None) is is_paused


def test_the_metered_pause_expires_unless_it_is_renewed(pauses: Pauses, clock: FakeClock) -> None:
    pauses.pause(A)
    for _ in range(3):
        pauses.renew_metered()
        clock.now += METERED_PAUSE_S * 600
        assert reasons(pauses) == ["user", "metered"]
    clock.now += METERED_PAUSE_S * 600
    assert reasons(pauses) == ["user", None]


def test_sync_anyway_lasts_until_the_metered_network_is_left(
    pauses: Pauses, clock: FakeClock
) -> None:
    pauses.resume()  # before there is such a network, this allows nothing
    pauses.renew_metered()
    assert reasons(pauses) == ["metered", "metered"]
    pauses.allow_metered()
    clock.now += METERED_PAUSE_S * 600
    pauses.renew_metered()
    assert reasons(pauses) == [None, None]
    pauses.end_metered()
    pauses.renew_metered()
    assert reasons(pauses) == ["metered", "metered"]


def test_a_damaged_file_pauses_nothing_and_is_replaced(pauses: Pauses, tmp_path: Path) -> None:
    pauses.pause(A)
    (tmp_path / "state" / "pauses.json").write_bytes(b'{"folders": \xff')
    assert reasons(pauses) == [None, None]
    pauses.pause(B)
    assert reasons(pauses) == [None, "user"]
