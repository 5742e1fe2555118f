"""Events that a folder client reports while it works, and the outcome of a pass.

A reporter is a function that takes one event, and must return at once. It is called in the order
in which things happened, in the event loop; only `Problem` and `Noted` may come from a thread.
Paths are relative to the folder, without a leading slash. Bytes are those of files, not those that
were transferred, unless stated otherwise.

    PassStarted  Progress*  Uploaded* Downloaded* Deleted* Moved* ...  PassEnded
    Waiting*                    at any time, whenever more or less is left
    Offline ... Online          between and instead of passes, while watching; once for each cause
    Blocked ... Resumed         the same for causes other than the server
"""

from collections.abc import Callable
from enum import Enum
from typing import Final

import msgspec


class Side(Enum):
    """The folder, or the server."""

    LOCAL = "local"
    REMOTE = "remote"


class Phase(Enum):
    """What a pass is doing."""

    SCAN = "scan"
    LISTING = "listing"
    PULL = "pull"
    PUSH = "push"
    LEND = "lend"


class ProblemReason(Enum):
    """The reason a path is not in sync after a pass. The value appears in JSON output.

    The last three reasons follow from the options. The others need the user's attention.
    """

    UNREADABLE = "unreadable"
    CHANGING = "changing"
    SPECIAL = "special"
    NAME = "name"
    CLASH = "clash"
    REFUSED = "refused"
    DISK = "disk"
    MISSING_CONTENT = "missing-content"
    HELD = "held"
    UNHEARD = "unheard"
    FORGED = "forged"
    WITHHELD = "withheld"
    LOCAL_CHANGE = "local-change"
    REMOTE_CHANGE = "remote-change"
    NOT_EMPTY = "not-empty"


EXPECTED_REASONS = frozenset(
    {ProblemReason.LOCAL_CHANGE, ProblemReason.REMOTE_CHANGE, ProblemReason.NOT_EMPTY}
)


class PassStarted(msgspec.Struct, frozen=True):
    """A pass begins.

    Attributes:
        reason: ``start``, ``local``, ``remote``, ``interval`` or ``retry``.
        is_full: Whether the whole folder is scanned.
    """

    reason: str
    is_full: bool


class Progress(msgspec.Struct, frozen=True):
    """Progress of a phase. Totals grow as more is found, and are 0 while unknown."""

    phase: Phase
    files_done: int
    files_total: int
    bytes_done: int = 0
    bytes_total: int = 0


class Uploaded(msgspec.Struct, frozen=True):
    """A file, symlink or folder is on the server, durably."""

    path: str
    size: int
    is_new: bool


class Downloaded(msgspec.Struct, frozen=True):
    """A file, symlink or folder of the server is in the folder, durably.

    Attributes:
        is_merge: Whether the downloaded version is the merge of a conflict.
    """

    path: str
    size: int
    is_new: bool
    is_merge: bool = False


class Deleted(msgspec.Struct, frozen=True):
    """A path was deleted on ``side``, because it was deleted on the other one."""

    path: str
    side: Side


class Moved(msgspec.Struct, frozen=True):
    """The entry at ``source`` was moved to ``path`` on ``side`` without a transfer."""

    source: str
    path: str
    side: Side


class Conflicted(msgspec.Struct, frozen=True):
    """A path has several versions; readers see one of them.

    Attributes:
        copies: Files beside it that show the other versions; a deletion has no copy.
    """

    path: str
    copies: tuple[str, ...]


class Settled(msgspec.Struct, frozen=True):
    """A conflict is resolved, and its copies are deleted."""

    path: str


class Noted(msgspec.Struct, frozen=True):
    """An informational message about a path that was still synced. It is reported once."""

    path: str
    message: str


NOT_ALL_WATCHED: Final = "not every folder can be watched"
"""The start of the message of the `Problem` that reports a limit on watched directories."""


class Problem(msgspec.Struct, frozen=True):
    """A path could not be synced. The pass continued with the other paths.

    Attributes:
        path: The path, or an empty string for the whole folder.
        message: Says what happened, what was kept and what to do.
    """

    path: str
    why: ProblemReason
    message: str


class Mended(msgspec.Struct, frozen=True):
    """A `Problem` that was reported earlier for this path no longer exists."""

    path: str


class PlannedAction(Enum):
    """The action that a dry run plans for a path. The value appears in JSON output."""

    UPLOAD = "upload"
    DOWNLOAD = "download"
    DELETE_LOCAL = "delete-local"
    DELETE_REMOTE = "delete-remote"
    CONFLICT = "conflict"


class Planned(msgspec.Struct, frozen=True):
    """A step that a dry run would have done."""

    path: str
    act: PlannedAction
    size: int = 0


class Outcome(msgspec.Struct, frozen=True):
    """The outcome of a pass.

    Attributes:
        uploaded: Files, symlinks and folders that were uploaded.
        downloaded: Files, symlinks and folders that were downloaded.
        moved: Those of these paths that were moved without a transfer.
        conflicts: Paths that have several versions now.
        bytes_sent: Bytes of chunks sent to the server, compressed.
        bytes_received: Bytes of chunks that came from the server, compressed.
        seconds: The duration, including the background transfers of the files that are counted.
        is_dry: Whether nothing was changed; then the counts are what would have been done.
    """

    uploaded: int = 0
    downloaded: int = 0
    deleted_local: int = 0
    deleted_remote: int = 0
    moved: int = 0
    conflicts: int = 0
    problems: tuple[Problem, ...] = ()
    bytes_sent: int = 0
    bytes_received: int = 0
    seconds: float = 0.0
    is_dry: bool = False

    @property
    def changes(self) -> int:
        """How many changes were made to either side."""
        return self.uploaded + self.downloaded + self.deleted_local + self.deleted_remote

    @property
    def failures(self) -> tuple[Problem, ...]:
        """The problems that do not follow from the options."""
        return tuple(problem for problem in self.problems if problem.why not in EXPECTED_REASONS)


class PassEnded(msgspec.Struct, frozen=True):
    """A pass has ended. Every path that could be synced is in sync."""

    outcome: Outcome


class DelayReason(Enum):
    """The reason a path is not in sync yet. The value appears in JSON output."""

    SENDING = "sending"
    FETCHING = "fetching"
    WRITING = "writing"


class Late(msgspec.Struct, frozen=True):
    """A path that is not in sync yet.

    Attributes:
        done: Bytes transferred so far.
        size: Size of the file in bytes, or 0 while unknown.
    """

    path: str
    why: DelayReason
    done: int = 0
    size: int = 0


class Waiting(msgspec.Struct, frozen=True):
    """The amount of work left. It is reported on every change, including to zero.

    Attributes:
        paths: Number of paths known to be out of sync.
        bytes_left: Bytes left in the running transfers of large files.
        late: Some of the paths, each with its reason.
        downloads: How many of the paths are downloads in the pass or in the backlog. They are
            also pending in the ledger.
    """

    paths: int = 0
    bytes_left: int = 0
    late: tuple[Late, ...] = ()
    downloads: int = 0


class Cause(Enum):
    """The reason a watched folder is not being synced. The value appears in JSON output."""

    SERVER = "server"
    UNTRUSTED = "untrusted"
    REFUSED = "refused"
    OTHER_CLUSTER = "other-cluster"
    FOLDER = "folder"
    MOVED = "moved"
    PRIVATE = "private"
    BUSY = "busy"
    DISK = "disk"
    DAMAGED = "damaged"
    ERROR = "error"


class Offline(msgspec.Struct, frozen=True):
    """The server cannot be used; the client keeps trying, first in ``retry_in_s`` seconds."""

    reason: str
    retry_in_s: float
    cause: Cause = Cause.SERVER


class Online(msgspec.Struct, frozen=True):
    """The server is responding again."""


class Blocked(msgspec.Struct, frozen=True):
    """Something else prevents syncing; the client keeps trying, first in ``retry_in_s`` s."""

    reason: str
    retry_in_s: float
    cause: Cause


class Resumed(msgspec.Struct, frozen=True):
    """Syncing works again after it was `Blocked` or `Paused`."""


class Paused(msgspec.Struct, frozen=True):
    """The folder is closed because of a pause. The fields are those of `user_pauses.Pause`."""

    reason: str
    until: int = 0


type Failure = Offline | Blocked
Event = (
    PassStarted
    | Progress
    | Uploaded
    | Downloaded
    | Deleted
    | Moved
    | Conflicted
    | Settled
    | Noted
    | Problem
    | Mended
    | Planned
    | PassEnded
    | Waiting
    | Offline
    | Online
    | Blocked
    | Resumed
    | Paused
)
type Report = Callable[[Event], None]


def discard_event(_event: Event) -> None:
    """Discard an event."""
