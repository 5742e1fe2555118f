"""The limit of the mass-deletion guard, as the user writes it.

`DeleteLimit` protects against mass deletion by limiting how much a pass may delete on either side.
A pass that would delete more stops before it changes anything.

    text     meaning
    ----     -------
    50%      half of the synced paths, but at least 10 (the default)
    100      100 paths
    100%     no limit
"""

import re
from typing import Final

import msgspec

from aeorsync.errors import BadRequestError

ALWAYS_ALLOWED_DELETIONS: Final = 10
"""Deletions that every percentage limit except 0% allows, since small folders change often."""
_LIMIT_PATTERN: Final = re.compile(r"(\d{1,9})(%?)\Z", re.ASCII)
_HUNDRED_PERCENT: Final = 100
_DEFAULT_PERCENT: Final = 50


class DeleteLimit(msgspec.Struct, frozen=True):
    """The maximum that a pass may delete on one side, as a count or a percentage of paths."""

    number: int = _DEFAULT_PERCENT
    is_percent: bool = True

    @classmethod
    def parse(cls, text: str) -> DeleteLimit:
        """Read a limit that the user wrote."""
        found = _LIMIT_PATTERN.match(text.strip())
        if found is None or (found[2] and int(found[1]) > _HUNDRED_PERCENT):
            raise BadRequestError(f"{text!r} is not a valid limit: use a number or a percentage")
        return cls(int(found[1]), bool(found[2]))

    @property
    def is_unlimited(self) -> bool:
        """Whether everything may be deleted."""
        return self.is_percent and self.number >= _HUNDRED_PERCENT

    @property
    def is_strict(self) -> bool:
        """Whether the user has chosen a limit that also covers deletions confirmed elsewhere."""
        return not self.is_percent or self.number < _DEFAULT_PERCENT

    def allows(self, deleted: int, known: int) -> bool:
        """Whether ``deleted`` of ``known`` paths may be deleted."""
        if self.is_unlimited:
            return True
        if not self.is_percent:
            return deleted <= self.number
        return (
            deleted <= ALWAYS_ALLOWED_DELETIONS * (self.number > 0)
            or deleted * _HUNDRED_PERCENT <= known * self.number
        )

    def __str__(self) -> str:
        return f"{self.number}{'%' * self.is_percent}"
