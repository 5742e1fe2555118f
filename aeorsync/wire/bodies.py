"""The base classes of JSON request bodies and of listings."""

from typing import dataclass_transform

import msgspec
from msgspec import UNSET, UnsetType


@dataclass_transform(frozen_default=True, field_specifiers=(msgspec.field,))
class RequestBody(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The base of JSON request bodies and their parts. An unknown field is an error."""


class ListReply(msgspec.Struct, frozen=True, kw_only=True):
    """Base of responses that return ``items`` in full or paginated by name.

    Attributes:
        next: Cursor for the next page, or None on the last page. Absent without pagination.
    """

    next: str | UnsetType | None = UNSET
