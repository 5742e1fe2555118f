"""The options of a folder sync.

`DeleteLimit` protects against mass deletion: it is what a pass may delete on either side. A pass
that would delete more stops before it has changed anything.

    text     means
    ----     -----
    50%      half of what both sides last agreed on; the default
    100      a hundred paths
    100%     no limit
"""

import re
from enum import Enum, auto
from typing import Final

import msgspec

from aeorsync.core.reconcile import Direction
from aeorsync.errors import BadRequestError

FEW: Final = 10
"""Every limit in percent but 0% allows so many deletions: small folders change all the time."""
_LIMIT: Final = re.compile(r"(\d{1,9})(%?)\Z", re.ASCII)
_ALL: Final = 100
_HALF: Final = 50


class DeleteLimit(msgspec.Struct, frozen=True):
    """How much a pass may delete on one side: so many paths, or percent of the agreed ones."""

    number: int = _HALF
    is_percent: bool = True

    @classmethod
    def parse(cls, text: str) -> "DeleteLimit":
        """Read a limit that the user wrote."""
        found = _LIMIT.match(text.strip())
        if found is None or (found[2] and int(found[1]) > _ALL):
            raise BadRequestError(f"{text!r} is no limit: write a number, or a percentage")
        return cls(int(found[1]), bool(found[2]))

    @property
    def is_none(self) -> bool:
        """Whether everything may be deleted."""
        return self.is_percent and self.number >= _ALL

    @property
    def is_strict(self) -> bool:
        """Whether the user has chosen a limit that also holds deletions confirmed elsewhere."""
        return not self.is_percent or self.number < _HALF

    def allows(self, deleted: int, known: int) -> bool:
        """Whether ``deleted`` of ``known`` paths may be deleted."""
        if self.is_none:
            return True
        if not self.is_percent:
            return deleted <= self.number
        return deleted <= FEW * (self.number > 0) or deleted * _ALL <= known * self.number

    def __str__(self) -> str:
        return f"{self.number}{'%' * self.is_percent}"


class RestoreStep(Enum):
    """What a pass does for ``aeorsync restore``; see `folder.plan.restoring`."""

    COMPARE = auto()
    SAVE = auto()
    APPLY = auto()
    REFILL = auto()


class RestorePass(msgspec.Struct, frozen=True):
    """A pass that is one step of a restore.

    Attributes:
        path: What is restored, relative to the folder; empty for all of it.
        spared: Paths that stay as they are on the disk, since the server cannot restore them.
    """

    step: RestoreStep
    path: str = ""
    spared: frozenset[str] = frozenset()


class Options(msgspec.Struct, frozen=True, kw_only=True):
    """What the user chose.

    Attributes:
        include: Patterns in gitignore syntax; if there are any, only what matches takes part.
        exclude: Patterns in gitignore syntax of what takes no part, besides `.aeorsyncignore`.
        delete_local: Whether a path that is deleted on the server is deleted here.
        delete_remote: Whether a path that is deleted here is deleted on the server.
        agreed: Files that a single run may delete or replace beyond `max_delete`; if there is one
            more, all of them count again.
        dry_run: Whether to report what would be done, and change nothing.
        rescan_s: While watching, seconds between scans of the whole folder.
        debounce_s: While watching, seconds for which a burst of local changes is collected.
        restore: Restricts the passes to a step of a restore; None for an ordinary sync.
    """

    direction: Direction = Direction.BOTH
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    delete_local: bool = True
    delete_remote: bool = True
    max_delete: DeleteLimit = msgspec.field(default_factory=DeleteLimit)
    agreed: frozenset[str] = frozenset()
    dry_run: bool = False
    rescan_s: float = 300.0
    debounce_s: float = 0.03
    restore: RestorePass | None = None
