"""Formats and parses the dates in HTTP headers, as whole seconds since the Unix epoch."""

from datetime import UTC, datetime
from email.utils import format_datetime, parsedate_tz
from functools import lru_cache

from aeorsync.core.times import utc_datetime

MAX_DATE_LENGTH = 64  # characters


@lru_cache(maxsize=1024)
def format_date(seconds: int) -> str:
    """Return the value of a header such as Last-Modified."""
    return format_datetime(utc_datetime(seconds * 1000), usegmt=True)


def parse_date(text: str) -> int | None:
    """Return the time of a date in one of the three forms of RFC 9110, or else None."""
    if len(text) > MAX_DATE_LENGTH:
        return None
    try:
        parts = parsedate_tz(text)
        if parts is None or parts[9]:  # no date, or one that is not in GMT
            return None
        return int(datetime(*parts[:6], tzinfo=UTC).timestamp())
    except ValueError, OverflowError:
        return None
