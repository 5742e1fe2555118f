"""Parsing of the sizes and times that users type."""

from datetime import datetime, timedelta

import pytest

from aeorsync.cli import amounts
from aeorsync.cli.amounts import format_moment, parse_moment, parse_size
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from tests.support.timing.clock import FakeClock


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("0", 0),
        ("500", 500),
        ("500 bytes", 500),
        ("7b", 7),
        ("10k", 10_000),
        ("10kB", 10_000),
        ("10 KiB", 10_240),
        ("1.5M", 1_500_000),
        ("1.5GiB", 1_610_612_736),
        ("2T", 2_000_000_000_000),
    ],
)
def test_sizes_are_parsed_with_or_without_a_unit(text: str, size: int) -> None:
    assert parse_size(text, "--larger") == size


@pytest.mark.parametrize("text", ["", "k", "-5", "1,5M", "10 q", "5 MMB", "1e9", "inf", "٣"])
def test_an_invalid_size_error_names_its_flag(text: str) -> None:
    with pytest.raises(CommandError, match="--larger") as refused:
        parse_size(text, "--larger")
    assert refused.value.exit_code == Exit.USAGE


@pytest.mark.parametrize(
    ("text", "ago"),
    [
        ("90s", timedelta(seconds=90)),
        ("2h", timedelta(hours=2)),
        ("2 hours ago", timedelta(hours=2)),
        ("3 days", timedelta(days=3)),
        ("1 week", timedelta(weeks=1)),
        ("2 months", timedelta(days=60)),
        ("1y", timedelta(days=365)),
    ],
)
def test_relative_times_are_parsed(text: str, ago: timedelta) -> None:
    parsed = parse_moment(text, "--newer") / 1000
    assert abs(datetime.now().timestamp() - ago.total_seconds() - parsed) < 5  # noqa: DTZ005


def test_dates_are_parsed_in_the_local_time_zone() -> None:
    day = datetime(2026, 12, 1).astimezone()
    assert parse_moment("2026-12-01", "--newer") == day.timestamp() * 1000
    assert parse_moment("2026-12-01 14:30", "--newer") == (day.timestamp() + 52_200) * 1000
    assert parse_moment("2026-12-01T00:00Z", "--newer") == 1_796_083_200_000
    today = parse_moment("today", "--newer")
    assert datetime.fromtimestamp(today / 1000).strftime("%H:%M:%S") == "00:00:00"  # noqa: DTZ006
    assert parse_moment("yesterday", "--newer") < today <= parse_moment("0s", "--newer")


@pytest.mark.parametrize("text", ["", "soon", "3 parsecs", "2026-13-01", "-1d", "999999 years"])
def test_an_invalid_time_error_names_its_flag(text: str) -> None:
    with pytest.raises(CommandError, match="--older") as refused:
        parse_moment(text, "--older")
    assert refused.value.exit_code == Exit.USAGE


@pytest.fixture
def noon(monkeypatch: pytest.MonkeyPatch) -> None:
    """Set the clock to noon on Tuesday, 22 December 2026."""
    now = datetime(2026, 12, 22, 12).astimezone().timestamp() * 1000
    monkeypatch.setattr(amounts, "SystemClock", lambda: FakeClock(int(now)))


@pytest.mark.usefixtures("noon")
@pytest.mark.parametrize(
    ("text", "begin", "end"),
    [
        ("yesterday", "2026-12-21 00:00", "2026-12-21 23:59:59.999"),
        ("yesterday 15:00", "2026-12-21 15:00", "2026-12-21 15:00:59.999"),
        ("yesterday 9am", "2026-12-21 09:00", "2026-12-21 09:00:59.999"),
        ("Yesterday at 9:30 P.M.", "2026-12-21 21:30", "2026-12-21 21:30:59.999"),
        ("yesterday 12am", "2026-12-21 00:00", "2026-12-21 00:00:59.999"),
        ("yesterday noon", "2026-12-21 12:00", "2026-12-21 12:00:59.999"),
        ("last friday", "2026-12-18 00:00", "2026-12-18 23:59:59.999"),
        ("last friday 12pm", "2026-12-18 12:00", "2026-12-18 12:00:59.999"),
        ("Yesterday at 9:05", "2026-12-21 09:05", "2026-12-21 09:05:59.999"),
        ("11:30", "2026-12-22 11:30", "2026-12-22 11:30:59.999"),
        ("15:00", "2026-12-21 15:00", "2026-12-21 15:00:59.999"),
        ("friday", "2026-12-18 00:00", "2026-12-18 23:59:59.999"),
        ("tuesday 15:00", "2026-12-15 15:00", "2026-12-15 15:00:59.999"),
        ("2026-12-20", "2026-12-20 00:00", "2026-12-20 23:59:59.999"),
        ("2026-12-20 15:00:07", "2026-12-20 15:00:07", "2026-12-20 15:00:07.999"),
        ("2026-12-20 15:00:07.250", "2026-12-20 15:00:07.250", "2026-12-20 15:00:07.250"),
        ("today", "2026-12-22 00:00", "2026-12-22 12:00:00.001"),
        ("3d ago", "2026-12-19 12:00:00.001", "2026-12-19 12:00:00.001"),
    ],
)
def test_a_day_a_minute_and_a_second_have_a_beginning_and_an_end(
    text: str, begin: str, end: str
) -> None:
    for is_last, expected in ((False, begin), (True, end)):
        moment = datetime.fromisoformat(expected).astimezone().timestamp() * 1000
        assert parse_moment(text, "--at", use_end=is_last) == round(moment)


@pytest.mark.usefixtures("noon")
@pytest.mark.parametrize("text", ["2026-12-23", "today 12:01", "2027-01-01 00:00Z"])
def test_a_future_time_is_rejected(text: str) -> None:
    with pytest.raises(CommandError, match="in the future"):
        parse_moment(text, "--at", use_end=True)


@pytest.mark.usefixtures("noon")
@pytest.mark.parametrize("named", ["today 09:14", "yesterday 17:40", "2026-12-20 08:00"])
def test_a_displayed_time_can_be_parsed_back(named: str) -> None:
    moment = parse_moment(named, "--at", use_end=True)
    assert format_moment(moment) == format_moment(moment - 59_999) == named
