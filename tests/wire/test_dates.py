"""Tests for parsing and formatting HTTP dates."""

import pytest

from aeorsync.wire.dates import format_date, parse_date

SECONDS = 784_111_777


@pytest.mark.parametrize(
    "text",
    [
        "Sun, 06 Nov 1994 08:49:37 GMT",
        "Sunday, 06-Nov-94 08:49:37 GMT",
        "Sun Nov  6 08:49:37 1994",
    ],
)
def test_all_three_forms_of_a_date_are_read(text: str) -> None:
    assert parse_date(text) == SECONDS


def test_date_is_formatted_in_the_preferred_http_format() -> None:
    assert format_date(SECONDS) == "Sun, 06 Nov 1994 08:49:37 GMT"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "0",
        "*",
        "Sun, 99 Nov 1994 08:49:37 GMT",
        "Sun, 06 Nov 1994 25:49:37 GMT",
        "Sun, 06 Nov 1994 08:49:37 +0200",
        "06-Nov-94 -9999999999999999999908:49:37 08:49:37",
        "Sun, 06 Nov 1994 08:49:37 GMT" + " " * 99,
    ],
)
def test_invalid_date_parses_as_none(text: str) -> None:
    assert parse_date(text) is None
