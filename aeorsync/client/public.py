"""The library's public types, which the `aeorsync` package re-exports."""

from aeorsync.client.asynchronous import AsyncClient
from aeorsync.client.blocking import Client, PrivateFolder, Reader
from aeorsync.client.call import Consistency
from aeorsync.client.calls.downloads import Progress
from aeorsync.client.calls.point_in_time import PointInTime
from aeorsync.client.calls.queries import ValueRange
from aeorsync.client.calls.reads import Download
from aeorsync.client.calls.sources import Source
from aeorsync.client.calls.trees import Sort
from aeorsync.client.calls.writes import OnConflict
from aeorsync.client.model import (
    Ancestor,
    Author,
    Change,
    Conflict,
    ConflictVersion,
    CopyResult,
    DeleteResult,
    Difference,
    Entry,
    Event,
    Fork,
    History,
    HistoryRow,
    Key,
    Match,
    PointInTimeChange,
    PromoteResult,
    PublicLink,
    ResolveResult,
    RestoreResult,
    RetainedVersion,
    SavedConflictCopy,
    SearchResults,
    Snapshot,
    Snippet,
    TrashEntry,
    UndeleteResult,
    UnsearchedNode,
    Version,
    WriteResult,
    to_json,
)
from aeorsync.client.private.folder import AsyncPrivateFolder
from aeorsync.client.private.store import ForgedEntry
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    BusyError,
    ConflictError,
    CorruptError,
    DeniedError,
    DiskFullError,
    FolderMismatchError,
    ForgedError,
    HttpsExpectedError,
    NodeChangedError,
    NotFoundError,
    NotMergeableError,
    OverloadedError,
    PassphraseError,
    PathTooLongError,
    PreconditionError,
    QuorumError,
    RateLimitedError,
    ReadOnlyError,
    ResponseTimeoutError,
    StaleError,
    StartupError,
    TooLargeError,
    UnauthorizedError,
    UnavailableError,
    UnconfirmedError,
    UnexpectedResponseError,
    UntrustedError,
)
from aeorsync.remote.address_cache import Roaming
from aeorsync.remote.connection import Connection
from aeorsync.wire.blobs import (
    CommitDelete,
    CommitFile,
    CommitFolder,
    CommitLink,
    CommitOrigin,
    CommitReply,
    CommitRequest,
    CommittedPath,
    ConfigReply,
)
from aeorsync.wire.clones import ClonePiece, CloneReply, PieceResult, PieceState
from aeorsync.wire.deltas import Delta
from aeorsync.wire.device_reports import ClientStatus, FolderStatus, SyncState
from aeorsync.wire.devices import (
    DeviceFolder,
    DeviceItem,
    DeviceRevoked,
    DevicesReply,
    RefusedUpload,
    RevokedItem,
)
from aeorsync.wire.framing import Chunk, Codec
from aeorsync.wire.items import ItemCopy, ItemLocation
from aeorsync.wire.sync import (
    Changes,
    ClientVersion,
    DiffReply,
    FileAdded,
    FolderAdded,
    InlineChunk,
    LinkAdded,
    Loser,
    PathOnly,
    VersionStatusReply,
)
from aeorsync.wire.timeline import Timeline, TimelineDetail, TimelineEntry, TimelineFile
from aeorsync.wire.trash import DeletedPath, DeletedVersion, TrashReply, TrashRequest

__all__ = [
    "AeorError",
    "Ancestor",
    "AsyncClient",
    "AsyncPrivateFolder",
    "Author",
    "BadRequestError",
    "BesideCopy",
    "Between",
    "BusyError",
    "Change",
    "Changes",
    "Chunk",
    "Client",
    "ClientStatus",
    "ClientVersion",
    "ClonePiece",
    "CloneReply",
    "Codec",
    "CommitDelete",
    "CommitFile",
    "CommitFolder",
    "CommitLink",
    "CommitOrigin",
    "CommitReply",
    "CommitRequest",
    "Committed",
    "CommittedPath",
    "ConfigReply",
    "Conflict",
    "ConflictError",
    "ConflictVersion",
    "Connection",
    "Consistency",
    "Copied",
    "CopyResult",
    "CorruptError",
    "DeleteResult",
    "DeletedPath",
    "DeletedVersion",
    "Delta",
    "DeniedError",
    "DeviceFolder",
    "DeviceItem",
    "DeviceRevoked",
    "DevicesReply",
    "DiffReply",
    "Difference",
    "DiskFullError",
    "Download",
    "Entry",
    "Event",
    "FailedError",
    "FileAdded",
    "FolderAdded",
    "FolderMismatchError",
    "FolderStatus",
    "ForgedEntry",
    "ForgedError",
    "Fork",
    "Found",
    "FullError",
    "Held",
    "History",
    "HistoryRow",
    "HttpsExpectedError",
    "InlineChunk",
    "ItemCopy",
    "ItemLocation",
    "Kept",
    "Key",
    "LinkAdded",
    "Loser",
    "Match",
    "Moment",
    "MomentChange",
    "NodeChangedError",
    "NotFoundError",
    "NotMergeableError",
    "OnConflict",
    "OtherFolderError",
    "OverloadedError",
    "PassphraseError",
    "PathOnly",
    "PathTooLongError",
    "PieceResult",
    "PieceState",
    "PlainError",
    "PointInTime",
    "PointInTimeChange",
    "PreconditionError",
    "PrivateFolder",
    "Progress",
    "PromoteResult",
    "Promoted",
    "PublicLink",
    "QuorumError",
    "RateLimitedError",
    "ReadOnlyError",
    "Reader",
    "RefusedUpload",
    "ResolveResult",
    "Resolved",
    "ResponseTimeoutError",
    "RestoreResult",
    "Restored",
    "RetainedVersion",
    "RevokedItem",
    "Roaming",
    "SavedConflictCopy",
    "SearchResults",
    "SeenReply",
    "SilentError",
    "Snapshot",
    "Snippet",
    "Sort",
    "Source",
    "StaleError",
    "StartupError",
    "SyncState",
    "Timeline",
    "TimelineDetail",
    "TimelineEntry",
    "TimelineFile",
    "TooDeepError",
    "TooLargeError",
    "TrashEntry",
    "TrashReply",
    "TrashRequest",
    "Trashed",
    "Unanswered",
    "UnauthorizedError",
    "UnavailableError",
    "UnconfirmedError",
    "UndeleteResult",
    "Undeleted",
    "UnexpectedResponseError",
    "UnsearchedNode",
    "UntrustedError",
    "ValueRange",
    "Version",
    "VersionStatusReply",
    "WriteResult",
    "Written",
    "to_json",
]

# The names from earlier releases. They are assigned here so that type checkers see them too.
BesideCopy = SavedConflictCopy
Between = ValueRange
Committed = CommittedPath
Copied = CopyResult
FailedError = UnexpectedResponseError
Found = SearchResults
FullError = DiskFullError
Held = ClientVersion
Kept = RetainedVersion
Moment = PointInTime
MomentChange = PointInTimeChange
OtherFolderError = FolderMismatchError
PlainError = HttpsExpectedError
Promoted = PromoteResult
Resolved = ResolveResult
Restored = RestoreResult
SeenReply = VersionStatusReply
SilentError = ResponseTimeoutError
TooDeepError = PathTooLongError
Trashed = TrashEntry
Unanswered = UnsearchedNode
Undeleted = UndeleteResult
Written = WriteResult
