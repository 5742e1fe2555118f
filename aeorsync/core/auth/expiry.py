"""Defines the expiry of access that lasts until it is removed."""

from typing import Final

from aeorsync.core.hlc import EARLIEST_MS
from aeorsync.core.times import DAY_MS, MINUTE_MS

NEVER_MS: Final = 32_503_680_000_000
"""The year 3000. Records need a date, and Windows cannot format much later ones."""
_YEAR_MS: Final = 365 * DAY_MS


def has_former_default(created_at: int, expires_at: int, login: str | None) -> bool:
    """Whether a record has the ten years that versions up to 0.3.0 stored in place of never."""
    if expires_at >= NEVER_MS:
        return False
    lifetime = expires_at - max(created_at, EARLIEST_MS)
    if login == "person":
        # The expiry was computed just before the creation time, so the lifetime is a bit shorter.
        return lifetime >= 10 * _YEAR_MS - MINUTE_MS
    is_whole_minutes = lifetime % MINUTE_MS == 0
    if login == "app" and not is_whole_minutes:
        # A chosen lifetime has whole minutes. This app password inherited the expiry of its login,
        # so its lifetime is ten years minus the age that the login had then.
        return lifetime > 9 * _YEAR_MS
    return lifetime >= 10 * _YEAR_MS
