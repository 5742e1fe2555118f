"""A path that waits: which of its steps are postponed, until when, and what the user is told.

The checks of a pass return a `Wait` for each path that must not be synced now. `Plan.postpone`
removes their steps, and `folder.sync_pass` reports them and schedules the next attempt. The
constants below list all reasons.

Every pass finds the waits again. Where that needs knowledge of an earlier pass, such as a rule
that was removed since, the check keeps it in the journal.
"""

from collections.abc import Callable, Collection, Iterable
from enum import Enum, Flag, auto
from typing import Final, NamedTuple

import msgspec

from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.model.local import is_within


class Step(Flag):
    """The kinds of steps in a plan. A ``REMOTE_CHANGE`` that waits is not planned at all."""

    NONE = 0
    REMOTE_CHANGE = auto()
    UPLOAD = auto()
    DOWNLOAD = auto()
    LOCAL_DELETE = auto()
    REMOTE_DELETE = auto()
    COPY_EDIT = auto()
    COPY_DELETE = auto()
    CONFLICT_UPDATE = auto()
    STATE_UPDATE = auto()

    DELETE = LOCAL_DELETE | REMOTE_DELETE | COPY_DELETE
    CHANGE = UPLOAD | DOWNLOAD | DELETE | COPY_EDIT | CONFLICT_UPDATE


class Until(Enum):
    """What ends a wait. The first three schedule a pass."""

    RETRY = auto()
    """The path is scanned again soon, and reported if that keeps failing."""
    TIME = auto()
    """The path is scanned again after `Wait.seconds`."""
    FULL_PASS = auto()
    """A full pass follows at once, and decides again."""
    SERVER = auto()
    """The server has to catch up, or to grant access."""
    USER = auto()
    """The message tells the user what to do."""


class WaitReason(NamedTuple):
    """The steps that wait, what ends the wait, and the reason under which it is reported."""

    steps: Step
    until: Until
    reported_as: ProblemReason | None = None


# Local changes
WITHHELD: Final = WaitReason(Step.UPLOAD, Until.USER, ProblemReason.WITHHELD)
PRIVATE_ON_SERVER: Final = WaitReason(Step.UPLOAD, Until.USER, ProblemReason.CLASH)
OUTSIDE_SHARES: Final = WaitReason(Step.UPLOAD, Until.USER, ProblemReason.REFUSED)
DELETED_OUTSIDE_SHARES: Final = WaitReason(Step.REMOTE_DELETE, Until.USER, ProblemReason.REFUSED)
HIDDEN: Final = WaitReason(Step.UPLOAD, Until.SERVER, ProblemReason.REFUSED)
UNSEEN_SOURCE: Final = WaitReason(
    Step.UPLOAD | Step.REMOTE_DELETE, Until.SERVER, ProblemReason.UNHEARD
)
STILL_WRITTEN: Final = WaitReason(Step.UPLOAD, Until.TIME)

# Remote changes that cannot be trusted
SERVER_LAGS: Final = WaitReason(Step.REMOTE_CHANGE, Until.SERVER, ProblemReason.UNHEARD)
NO_HEADER: Final = WaitReason(Step.REMOTE_CHANGE, Until.SERVER, ProblemReason.MISSING_CONTENT)
POSSIBLY_FORGED: Final = WaitReason(Step.REMOTE_CHANGE, Until.RETRY)
FORGED: Final = WaitReason(Step.REMOTE_CHANGE, Until.USER, ProblemReason.FORGED)
NOT_RECOVERED: Final = WaitReason(Step.REMOTE_CHANGE, Until.USER, ProblemReason.DISK)
LAST_GOOD_COPY: Final = WaitReason(
    Step.DOWNLOAD | Step.LOCAL_DELETE | Step.CONFLICT_UPDATE, Until.USER, ProblemReason.REFUSED
)

# Downloads that the disk cannot take
OPEN_FILE: Final = WaitReason(Step.DOWNLOAD | Step.CONFLICT_UPDATE, Until.RETRY)
JUST_CLOSED: Final = WaitReason(Step.DOWNLOAD | Step.CONFLICT_UPDATE, Until.TIME)
IMPOSSIBLE_NAME: Final = WaitReason(Step.DOWNLOAD, Until.USER, ProblemReason.NAME)
COLLIDING_NAME: Final = WaitReason(Step.DOWNLOAD, Until.USER, ProblemReason.CLASH)
UNSUPPORTED_LINK: Final = WaitReason(Step.DOWNLOAD, Until.USER, ProblemReason.DISK)
LARGE_SHARE: Final = WaitReason(Step.CHANGE, Until.USER, ProblemReason.DISK)
RENAME_BUSY: Final = WaitReason(Step.DOWNLOAD | Step.LOCAL_DELETE, Until.RETRY)
RENAME_FAILED: Final = WaitReason(
    Step.DOWNLOAD | Step.LOCAL_DELETE, Until.USER, ProblemReason.DISK
)

# Moves on the server. Nothing at or below the paths that they cover is planned.
MOVE_IN_USE: Final = WaitReason(Step.CHANGE, Until.RETRY, ProblemReason.CHANGING)
MOVE_JUST_USED: Final = WaitReason(Step.CHANGE, Until.TIME, ProblemReason.CHANGING)
MOVE_DEPENDS: Final = WaitReason(Step.CHANGE, Until.USER, ProblemReason.CHANGING)
MOVE_EXPOSES: Final = WaitReason(Step.CHANGE, Until.USER, ProblemReason.WITHHELD)

# Moves on the disk, which also cover everything below their paths
MOVED_TO_DESELECTED: Final = WaitReason(Step.CHANGE, Until.USER, ProblemReason.CLASH)
MOVED_TO_INVALID_NAME: Final = WaitReason(Step.CHANGE, Until.USER, ProblemReason.NAME)

# Deletions beyond the limit
HELD: Final = WaitReason(Step.DELETE, Until.USER, ProblemReason.HELD)
POSSIBLY_RENAMED: Final = WaitReason(Step.DELETE, Until.FULL_PASS)

# The ignore rules or the synced state are about to change
OUTDATED_PLAN: Final = WaitReason(Step.CHANGE, Until.FULL_PASS)

# Excluded paths, which the ignore rules keep out of the plan
OTHER_DISK: Final = WaitReason(Step.NONE, Until.USER, ProblemReason.SPECIAL)
OUTSIDE_LINK: Final = WaitReason(Step.NONE, Until.USER, ProblemReason.CLASH)
KEPT_LOCAL: Final = WaitReason(Step.NONE, Until.USER, ProblemReason.LOCAL_CHANGE)
KEPT_REMOTE: Final = WaitReason(Step.NONE, Until.USER, ProblemReason.REMOTE_CHANGE)


class Wait(msgspec.Struct, frozen=True):
    """A path that waits.

    Attributes:
        path: The path that is reported or scanned again. Empty for the whole folder.
        message: What happened, what was kept and what to do. Empty if the user is not told.
        covers: The paths whose steps wait, if that is not just ``path``.
        seconds: The duration of a wait that ends with `Until.TIME`.
    """

    reason: WaitReason
    path: str = ""
    message: str = ""
    covers: Collection[str] | None = None
    seconds: float = 0.0

    @property
    def paths(self) -> Collection[str]:
        """The paths whose steps wait."""
        return (self.path,) if self.covers is None else self.covers

    @property
    def problem(self) -> Problem | None:
        """The problem that reports the wait, or None if the user is not told."""
        reported_as = self.reason.reported_as
        return (
            Problem(self.path, reported_as, self.message) if reported_as and self.message else None
        )


def subtree_test(waits: Iterable[Wait]) -> Callable[[str], bool]:
    """Return a test of whether a path is at or below one that waits."""
    tops = {path for wait in waits for path in wait.paths}
    return lambda path: "" in tops or is_within(path, tops)


def waiting_paths(waits: Iterable[Wait], step: Step) -> set[str]:
    """Return the paths at which a kind of step waits."""
    return {path for wait in waits if step in wait.reason.steps for path in wait.paths}
