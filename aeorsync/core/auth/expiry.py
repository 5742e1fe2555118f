"""Defines the expiry of access that lasts until it is removed."""

from typing import TYPE_CHECKING, Final

from aeorsync.core.hlc import EARLIEST_MS

if TYPE_CHECKING:
    from aeorsync.core.auth.api_keys import KeyRecord

NEVER_MS: Final = 32_503_680_000_000
"""The year 3000. Older versions need a date, and Windows cannot format much later ones."""
_MINUTE_MS: Final = 60_000
_YEAR_MS: Final = 365 * 86_400_000


def has_former_default(record: "KeyRecord") -> bool:
    """Whether a record has the ten years that versions up to 0.3.0 stored in place of never."""
    is_first_root_key = not (record.user_id.int or record.made_by or record.is_limited)
    if record.expires_at >= NEVER_MS or not (record.device or is_first_root_key):
        return False
    lifetime = record.expires_at - max(record.created_at, EARLIEST_MS)
    if record.kind == "app password" and lifetime % _MINUTE_MS:  # inherited from its login
        return lifetime > 9 * _YEAR_MS
    return lifetime >= 10 * _YEAR_MS
