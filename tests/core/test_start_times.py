"""Parsing and formatting of sync start times."""

import pytest

from aeorsync.core.start_times import parse_start, start_time_from_excludes, to_glob
from aeorsync.errors import BadRequestError

NOW = 1_797_760_000_000
AT = 1_797_759_000_000


@pytest.mark.parametrize(
    "stated",
    [AT, "2026-12-20T09:30:00Z", "2026-12-20T09:30:00.000+00:00", "2026-12-20 10:30+01:00"],
)
def test_a_time_with_its_zone_is_understood(stated: str | int) -> None:
    assert parse_start(stated, NOW) == AT


@pytest.mark.parametrize(
    "stated",
    ["", "yesterday", "2026-12-20", "2026-12-20T09:30:00", "2999-01-01T00:00:00Z", -1, NOW + 1],
)
def test_invalid_start_time_is_rejected(stated: str | int) -> None:
    with pytest.raises(BadRequestError, match="zone"):
        parse_start(stated, NOW)


def test_a_start_time_survives_among_globs() -> None:
    assert start_time_from_excludes(["/a", to_glob(AT + 1), "/b"]) == AT + 1
    assert start_time_from_excludes(["/a", "/written before yesterday"]) is None
