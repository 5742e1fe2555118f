"""The reports that sync clients send about their folders, and the status that nodes derive.

A report contains no message and no file name, only a `Cause` and a count. The node words the
reason. So a report cannot reveal a name from a private folder, or one that a reader may not see.
"""

from enum import StrEnum
from typing import Annotated, Final
from uuid import UUID

import msgspec
from msgspec import UNSET, Meta, UnsetType

from aeorsync.core import paths
from aeorsync.errors import AeorError
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.bodies import RequestBody

REPORT_INTERVAL_S: Final = 15.0
"""A running client repeats its report this often, even if nothing has changed."""
REPORT_LIFETIME_S: Final = 45.0
"""A report that is older than this no longer shows that its client is running."""
MAX_KNOWN_FOLDERS: Final = 256
MAX_TEXT: Final = 64
MAX_PATH_BYTES: Final = 1024
MAX_PAGE_REPORTS: Final = 200
"""Maximum reports in one message between nodes, which then stays below `limits.MAX_JSON`."""
APP_CONTACT: Final = "app-contact"
APP_REFUSAL: Final = "app-refusal"
"""The causes of what a node reports for an app. A refusal has an upload's path and HTTP status."""

Identifier = Annotated[str, Meta(pattern=r"^[0-9a-f]+$", min_length=16, max_length=16)]
ShortText = Annotated[str, Meta(max_length=MAX_TEXT)]
Count = Annotated[int, Meta(ge=0, le=2**43)]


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
    USER = "user"
    METERED = "metered"
    # Held
    DELETIONS = "deletions"
    WITHHELD = "withheld"
    PROBLEMS = "problems"
    # Stopped
    SERVER = "server"
    REFUSED = "refused"
    FOLDER = "folder"
    MOVED = "moved"
    PRIVATE = "private"
    DISK = "disk"
    DAMAGED = "damaged"
    ERROR = "error"
    EXITED = "exited"
    FINISHED = "finished"
    SILENT = "silent"
    FORGOTTEN = "forgotten"
    # Unknown
    NO_REPORT = "no-report"
    NODE_RESTARTED = "node-restarted"


class FolderReport(RequestBody, kw_only=True):
    """A sync client's report about one folder.

    Attributes:
        client_id: An id of the computer and its user account.
        name: The host name of the computer.
        system: Its operating system.
        version: Its version of aeorsync.
        folder_id: An id of the local folder.
        path: The path on the server. Inside a private folder, this is the private folder's root.
        cause: Why the folder is in this state.
        count: The number of paths that the cause applies to, or 0 if that is unknown.
        run_id: A random id of this run of the client.
        sequence: Orders the reports of one run.
        is_final: Whether the client is exiting.
    """

    client_id: Identifier
    name: ShortText
    system: ShortText
    version: ShortText
    folder_id: Identifier
    path: Annotated[str, Meta(max_length=MAX_PATH_BYTES)]
    state: SyncState
    cause: Annotated[str, Meta(pattern=r"^[a-z-]*$", max_length=32)] = ""
    count: Count = 0
    run_id: Identifier
    sequence: Count
    is_final: bool = False

    def __post_init__(self) -> None:
        if not f"{self.name}{self.system}{self.version}{self.cause}".isprintable():
            message = "name, system, version and cause must be printable"
            raise ValueError(message)
        if not (_is_normal_path(self.path) and len(self.path.encode()) <= MAX_PATH_BYTES):
            message = f"path must be a normalized absolute path of up to {MAX_PATH_BYTES} bytes"
            raise ValueError(message)


def _is_normal_path(text: str) -> bool:
    try:
        return paths.parse(text) == text
    except AeorError:
        return False


class ReportRequest(RequestBody):
    """The body of ``POST /devices/reports``.

    Attributes:
        known_folders: The ids of all folders that the computer has records of. The node stops
            listing its other folders. Null leaves them listed.
    """

    report: FolderReport
    known_folders: Annotated[list[Identifier], Meta(max_length=MAX_KNOWN_FOLDERS)] | None = None


class ReportReply(msgspec.Struct, frozen=True):
    """Confirms that the node has received a report.

    Attributes:
        attention: What needs the caller's attention, as in ``GET /attention``.
        damage: As in the response to `POST /sync/diff`.
    """

    ok: bool = True
    attention: list[AttentionItem] = []
    damage: str | UnsetType = UNSET


class ReceivedReport(RequestBody, kw_only=True):
    """A report with its sender, as nodes exchange and store it.

    Attributes:
        key_id: The key that sent it; null if there was none.
        account_id: The key or user whose share of the table it counts toward.
        age_ms: The time since a node received it. Unlike a date, this needs no agreeing clocks.
        in_sync_age_ms: The age of the folder's last report that said ``in-sync``, or null.
    """

    report: FolderReport
    key_id: UUID | None
    user_id: UUID
    account_id: UUID
    age_ms: Count
    in_sync_age_ms: Count | None = None


ReportPage = Annotated[list[ReceivedReport], Meta(max_length=MAX_PAGE_REPORTS)]


class ExchangeRequest(RequestBody, kw_only=True):
    """The body of ``POST /sync/device-reports``.

    Attributes:
        reports: Reports that the caller has not sent to this node yet.
        table_id: The value from the previous response; null in the first request.
        after: The ``revision`` of the previous response.
    """

    reports: ReportPage = []
    table_id: Identifier | None = None
    after: Count = 0


class ExchangeReply(msgspec.Struct, frozen=True, kw_only=True):
    """The reports that the calling node does not have yet.

    Attributes:
        table_id: Changes when the node restarts. The caller then sends all its reports again.
        revision: The value of ``after`` for the next request.
        has_more: Whether more reports follow this page.
        will_push: Whether this node sends new reports to the caller, which then need not poll.
    """

    reports: ReportPage
    table_id: Identifier
    revision: Count
    has_more: bool
    will_push: bool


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
