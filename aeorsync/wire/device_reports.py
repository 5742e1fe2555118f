"""The reports that sync clients send about their folders, and the status that nodes derive.

A report contains no message and no file name, only a `Cause` and a count. The node words the
reason. So a report cannot reveal a name from a private folder, or one that a reader may not see.
"""

from enum import StrEnum
from typing import Annotated, Final
from uuid import UUID

import msgspec
from msgspec import Meta

REPORT_INTERVAL_S: Final = 15.0
"""A running client repeats its report this often, even if nothing has changed."""
REPORT_LIFETIME_S: Final = 45.0
"""A report that is older than this no longer shows that its client is running."""
MAX_REPORTED_FOLDERS: Final = 256

Identifier = Annotated[str, Meta(pattern=r"^[0-9a-f]+$", min_length=16, max_length=16)]
ShortText = Annotated[str, Meta(max_length=64)]


class SyncState(StrEnum):
    """The state of a folder on a device. ``unknown`` means that no client has reported it."""

    IN_SYNC = "in-sync"
    SYNCING = "syncing"
    PAUSED = "paused"
    HELD = "held"
    STOPPED = "stopped"
    UNKNOWN = "unknown"


class Cause(StrEnum):
    """Why a folder is in its state. Readers must accept other values too."""

    NONE = ""
    # In sync
    CONFLICTS = "conflicts"
    # Syncing
    STARTING = "starting"
    CHANGES = "changes"
    SERVER_CHANGES = "server-changes"
    # Paused
    COMMAND = "command"
    # Held
    DELETIONS = "deletions"
    WITHHELD = "withheld"
    PROBLEMS = "problems"
    # Stopped
    SERVER = "server"
    UNTRUSTED = "untrusted"
    REFUSED = "refused"
    OTHER_CLUSTER = "other-cluster"
    FOLDER = "folder"
    PRIVATE = "private"
    BUSY = "busy"
    DISK = "disk"
    DAMAGED = "damaged"
    ERROR = "error"
    NOT_RESPONDING = "not-responding"
    EXITED = "exited"
    FINISHED = "finished"
    SILENT = "silent"
    FORGOTTEN = "forgotten"
    # Unknown
    NO_REPORT = "no-report"


class FolderStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The current state of a folder on a device.

    Attributes:
        path: The path on the server.
        cause: Why the folder is in this state, for programs; empty if it is simply in sync.
        reason: The same for people.
        last_in_sync: When the folder was last reported as in sync, in milliseconds since the Unix
            epoch; null if it never was.
    """

    path: str
    state: SyncState
    cause: str
    reason: str
    last_in_sync: int | None


class ClientStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A computer whose sync client sends reports.

    Attributes:
        key_id: The key that it uses. Several computers may share one.
        key_label: The label of that key.
        name: Its host name.
        system: Its operating system, such as ``Linux`` or ``macOS``.
        version: Its version of aeorsync.
        last_contact: When its last report arrived, in milliseconds since the Unix epoch.
    """

    key_id: UUID | None
    key_label: str | None
    user_id: UUID
    name: str
    system: str
    version: str
    last_contact: int
    folders: list[FolderStatus]
