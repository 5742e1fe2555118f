"""Keeps the library and the protocol importable under the names that earlier releases used.

New programs import everything from `aeorsync`. Modules that only the server or the command line
uses are internal, and have no entries here.
"""

import sys
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Final, ParamSpec, TypeVar

_MOVED: Final = {
    "aeorsync.client.calling": "aeorsync.client.call",
    "aeorsync.client.calls.downloading": "aeorsync.client.calls.downloads",
    "aeorsync.client.calls.moments": "aeorsync.client.calls.point_in_time",
    "aeorsync.client.calls.reading": "aeorsync.client.calls.reads",
    "aeorsync.client.calls.searching": "aeorsync.client.calls.search",
    "aeorsync.client.calls.syncing": "aeorsync.client.calls.sync",
    "aeorsync.client.calls.uploading": "aeorsync.client.calls.uploads",
    "aeorsync.client.calls.writing": "aeorsync.client.calls.writes",
    "aeorsync.client.conflicts": "aeorsync.client.calls.conflicts",
    "aeorsync.client.flow": "aeorsync.client.batched_iterator",
    "aeorsync.client.getting": "aeorsync.client.calls.downloads",
    "aeorsync.client.keeping": "aeorsync.client.folder_client",
    "aeorsync.client.keyring": "aeorsync.client.calls.keys",
    "aeorsync.client.listening": "aeorsync.client.calls.events",
    "aeorsync.client.nodes": "aeorsync.client.calls.server",
    "aeorsync.client.past": "aeorsync.client.history",
    "aeorsync.client.private.notes": "aeorsync.client.private.deletion_records",
    "aeorsync.client.private.past": "aeorsync.client.private.history",
    "aeorsync.client.private.reading": "aeorsync.client.private.reads",
    "aeorsync.client.private.writing": "aeorsync.client.private.writes",
    "aeorsync.client.reading": "aeorsync.client.calls.reads",
    "aeorsync.client.syncing": "aeorsync.client.calls.sync",
    "aeorsync.client.trees": "aeorsync.client.calls.trees",
    "aeorsync.client.uploading": "aeorsync.client.calls.uploads",
    "aeorsync.client.versions": "aeorsync.client.calls.snapshots",
    "aeorsync.client.writing": "aeorsync.client.calls.writes",
    "aeorsync.core.chunking": "aeorsync.core.chunks.chunking",
    "aeorsync.wire.answers": "aeorsync.wire.responses",
    "aeorsync.wire.cluster_port": "aeorsync.adapters.dnsplane.messages",
    "aeorsync.wire.encoding": "aeorsync.wire.compression",
    "aeorsync.wire.holding": "aeorsync.wire.holdings",
    "aeorsync.wire.links": "aeorsync.wire.peers",
    "aeorsync.wire.nodes": "aeorsync.wire.tree_nodes",
    "aeorsync.wire.offers": "aeorsync.wire.push",
    "aeorsync.wire.peer_events": "aeorsync.wire.peers",
    "aeorsync.wire.protocol": "aeorsync.wire.sync",
    "aeorsync.wire.recipes": "aeorsync.wire.deltas",
    "aeorsync.wire.terms": "aeorsync.wire.peers",
}
"""Maps the former path of a module to its current path."""
_TYPE_VARIABLES: Final = {
    "aeorsync.client.batched_iterator": ("T",),
    "aeorsync.client.blocking": ("P", "T"),
    "aeorsync.client.call": ("C", "T"),
    "aeorsync.client.private.store": ("A", "T"),
}
"""The type variables that a module defined before it used type parameters."""
_RENAMED: Final = {
    "aeorsync.adapters.dnsplane.messages": {
        "Answer": "ServerMessage",
        "Asked": "ClientMessage",
    },
    "aeorsync.client.batched_iterator": {
        "Flow": "BatchedIterator",
    },
    "aeorsync.client.blocking": {
        "Client.committed": "commit_result",
        "Client.deleted": "deleted_versions",
        "Client.deletions": "deletion_times",
        "Client.give_up": "discard_version",
        "Client.knows_deltas": "supports_deltas",
        "Client.older": "find_replaced_contents",
        "Client.parts": "chunk_parts",
        "Client.seen": "version_status",
        "LONGEST_LINE": "MAX_LINE_SIZE",
    },
    "aeorsync.client.call": {
        "BaseCalls.beside": "with_same_connection",
        "BaseCalls.rest": "sleep_backoff",
        "Caller": "BaseCalls",
        "IDEMPOTENT": "IDEMPOTENT_METHODS",
        "Items": "ItemsPage",
        "LAST_PAUSE_S": "MAX_PAUSE_S",
        "LONG_S": "LONG_TIMEOUT_S",
        "MAX_ANSWER": "MAX_RESPONSE_SIZE",
        "PATIENCE_S": "RETRY_TIMEOUT_S",
        "Pauses": "Backoff",
        "place": "url_path",
        "print_query": "format_query",
        "wish_for": "consistency_headers",
        "wish_for_one": "call_consistency_headers",
    },
    "aeorsync.client.calls.changes": {
        "pages": "diff_pages",
    },
    "aeorsync.client.calls.chunk_frames": {
        "Along": "ChunkProducer",
        "END": "END_FRAME",
        "HEADER": "EMPTY_HEADER_FRAME",
        "MAX_SENT": "MAX_BATCH_SIZE",
        "batches": "split_into_batches",
        "each": "iterate_async",
        "flowing": "stream_body",
        "lumps": "coalesce",
    },
    "aeorsync.client.calls.conflicts": {
        "ConflictCalls.give_up": "discard_version",
        "Conflicts": "ConflictsPage",
    },
    "aeorsync.client.calls.downloads": {
        "GetCalls": "DownloadCalls",
        "Partial": "PartialDownload",
    },
    "aeorsync.client.calls.events": {
        "SILENCE_S": "IDLE_TIMEOUT_S",
    },
    "aeorsync.client.calls.point_in_time": {
        "Moment": "PointInTime",
        "MomentCalls": "PointInTimeCalls",
        "version_of": "version_from_entry",
    },
    "aeorsync.client.calls.queries": {
        "Between": "ValueRange",
        "Kind": "ChangeKind",
    },
    "aeorsync.client.calls.reads": {
        "ReadCalls.patiently_open": "open_with_retries",
        "entry_of": "entry_from_headers",
        "missing": "explain_not_found",
    },
    "aeorsync.client.calls.sources": {
        "LocalFile.check": "require_unchanged",
        "LocalFile.facts": "file_stat",
        "opened": "open_source",
    },
    "aeorsync.client.calls.sync": {
        "MAX_ASKED": "MAX_SEEN_VERSIONS",
        "MAX_CHECKED": "MAX_CHECK_HASHES",
        "MAX_SENT": "MAX_BATCH_SIZE",
        "PACKED_FROM": "MIN_PACKED_CHUNKS",
        "SyncCalls.committed": "commit_result",
        "SyncCalls.deleted": "deleted_versions",
        "SyncCalls.deletions": "deletion_times",
        "SyncCalls.knows_deltas": "supports_deltas",
        "SyncCalls.older": "find_replaced_contents",
        "SyncCalls.parts": "chunk_parts",
        "SyncCalls.seen": "version_status",
    },
    "aeorsync.client.calls.trees": {
        "MAX_COUNTED": "MAX_OFFSET_PAGE_ROWS",
        "MAX_ROWS": "MAX_PAGE_ROWS",
    },
    "aeorsync.client.calls.uploads": {
        "AHEAD": "MAX_CONCURRENT_BATCHES",
        "BATCH": "BATCH_SIZE",
        "Cutter": "ChunkBatcher",
        "Taker": "ChunkTarget",
        "Upload": "ChunkUploader",
        "pack": "compress_chunk",
        "plain_of": "uncompressed_bytes",
        "squeezed": "pack_all",
    },
    "aeorsync.client.calls.writes": {
        "Local": "LocalFile",
        "PIECE": "READ_SIZE",
        "SMALL": "MAX_SINGLE_REQUEST_SIZE",
        "Wish": "WriteOptions",
        "WriteOptions.completed": "with_file_defaults",
        "WriteOptions.fields": "headers",
    },
    "aeorsync.client.folder_client": {
        "FolderClient.give_up": "discard_version",
    },
    "aeorsync.client.history": {
        "versions_of": "merge_versions",
    },
    "aeorsync.client.model": {
        "Copied": "CopyResult",
        "Found": "SearchResults",
        "Promoted": "PromoteResult",
        "Resolved": "ResolveResult",
        "Restored": "RestoreResult",
        "Trashed": "TrashEntry",
        "Unanswered": "UnsearchedNode",
        "Undeleted": "UndeleteResult",
        "Written": "WriteResult",
    },
    "aeorsync.client.private.deletion_records": {
        "DeletionNotes": "DeletionRecords",
        "Noting": "RecordChanges",
    },
    "aeorsync.client.private.history": {
        "FORGED": "FORGED_KIND",
        "PrivatePast": "PrivateHistoryCalls",
    },
    "aeorsync.client.private.pieces": {
        "BATCH": "PIECES_PER_FETCH",
        "Pieces": "EncryptedPieces",
        "Splitter": "PieceSplitter",
        "forged": "forged_error",
    },
    "aeorsync.client.private.reads": {
        "PrivateReads": "PrivateReadCalls",
        "require_match": "require_etag_match",
    },
    "aeorsync.client.private.renewal": {
        "Begun": "UnlockedFolder",
        "Renewed": "RenewalResult",
        "begin": "unlock_for_renewal",
        "renew": "renew_key",
    },
    "aeorsync.client.private.roots": {
        "Roots": "PrivateRootFinder",
        "has_rules": "has_access_rules",
        "roots_in": "find_roots_below",
        "store_of": "store_path",
    },
    "aeorsync.client.private.server": {
        "BACK": "REPLAYED",
        "NO_SEAL": "HEADER_UNAVAILABLE",
        "visible_of": "winning_version",
    },
    "aeorsync.client.private.store": {
        "FRESH_S": "RECORD_CACHE_S",
        "NOW": "CURRENT_STATE",
        "SHORT": "SMALL_VERSION_SIZE",
        "Sealed": "StoredVersion",
        "State": "VersionSelector",
        "Store": "EncryptedStore",
        "each": "map_concurrently",
        "entry_of": "entry_from_listing",
        "flawed": "authentication_error",
        "genuine": "require_authentic",
    },
    "aeorsync.client.private.vault": {
        "FIRST": "FIRST_LABEL",
        "Member": "StoredSlot",
        "RECOVERY": "RECOVERY_LABEL",
        "create": "create_folder",
        "ids_of": "chunk_ids_of",
        "mend_sign": "repair_marker",
        "owner": "owner_label",
        "read_small": "read_small_files",
        "require_room": "require_unused_path",
    },
    "aeorsync.client.private.writes": {
        "PrivateWrites": "PrivateWriteCalls",
        "Step": "AtomicStep",
        "Told": "ListedEntry",
        "deletion": "delete_change",
    },
    "aeorsync.errors": {
        "AeorError.is_doubtful": "may_have_been_applied",
        "AeorError.is_passing": "is_transient",
        "AeorError.told": "remote_message",
        "AwayError": "LongOfflineError",
        "EndedError": "LinkExpiredError",
        "FailedError": "UnexpectedResponseError",
        "FullError": "DiskFullError",
        "NotYetError": "RetryableStartupError",
        "OtherFolderError": "FolderMismatchError",
        "PlainError": "HttpsExpectedError",
        "SilentError": "ResponseTimeoutError",
        "TooDeepError": "PathTooLongError",
        "TwinError": "DuplicateNodeError",
        "UNREADABLE": "DECODE_ERRORS",
        "UntrustedError.is_unknown": "is_unknown_ca",
    },
    "aeorsync.wire.blobs": {
        "Committed": "CommittedPath",
        "MAX_OP": "MAX_OP_ID_LENGTH",
    },
    "aeorsync.wire.brief": {
        "Mark": "StateDigest",
        "ROOT_DIGITS": "ROOT_PREFIX_DIGITS",
        "Same": "UnchangedReply",
        "mark": "state_digest",
    },
    "aeorsync.wire.compression": {
        "Inflater": "Decompressor",
        "PIECE": "MAX_OUTPUT_SIZE",
        "Squeezer": "Compressor",
        "accept": "accept_encoding_header",
        "accepted": "negotiate_encoding",
        "takes_gzip": "accepts_gzip",
    },
    "aeorsync.wire.conflicts": {
        "BesideCopy": "SavedConflictCopy",
        "Kept": "RetainedVersion",
        "Meta": "ConflictDetails",
        "SettleRequest": "BulkResolveRequest",
        "Settled": "BulkResolveResult",
        "SettledReply": "BulkResolveReply",
        "Side": "ConflictSide",
    },
    "aeorsync.wire.dates": {
        "MAX_DATE": "MAX_DATE_LENGTH",
        "print_date": "format_date",
    },
    "aeorsync.wire.deltas": {
        "Bases": "DeltaBases",
        "MAX_DESCRIBED": "MAX_PARTS_REQUEST_IDS",
        "join_delta": "delta_payload",
    },
    "aeorsync.wire.event_kinds": {
        "KINDS": "EVENT_KINDS",
        "MAX_LISTED": "MAX_EVENT_LIST_SIZE",
        "OF_AEORDB": "AEORDB_ONLY_KINDS",
        "OF_AEORDB_BEGIN": "AEORDB_ONLY_PREFIXES",
    },
    "aeorsync.wire.headers": {
        "AT_HEADER": "CALLER_URL_HEADER",
        "COMING": "REMAINING_BYTES_HEADER",
        "CONSISTENCY": "CONSISTENCY_HEADER",
        "ID_HEADER": "REQUEST_ID_HEADER",
        "LOOK_HEADER": "COMPARE_ONLY_HEADER",
        "MAX_PULSE_S": "MAX_HEARTBEAT_S",
        "PULSE": "HEARTBEAT_HEADER",
        "READ": "READ_CONSISTENCY_HEADER",
        "REPEAT_HEADER": "RETRY_HEADER",
        "SAID_HEADER": "REQUEST_DIGEST_HEADER",
        "print_attachment": "format_attachment",
        "print_etag": "format_etag",
        "print_mode": "format_mode",
        "print_mtime": "format_mtime",
        "print_no_range": "format_unsatisfied_range",
        "print_path": "format_path",
        "print_range": "format_content_range",
        "read_pulse": "read_heartbeat_interval",
    },
    "aeorsync.wire.invitations": {
        "Guest": "Invitee",
        "TakeReply": "RedeemReply",
        "TakeRequest": "RedeemRequest",
        "Welcome": "InvitationGrant",
        "local_name": "local_folder_name",
    },
    "aeorsync.wire.limits": {
        "FRAME_COST": "FRAME_MEMORY_OVERHEAD",
        "MAX_FIELDS": "MAX_HEADER_FIELDS",
        "MAX_HELLOS": "MAX_INVITATION_ATTEMPTS",
        "MAX_LACKING": "MAX_MISSING_CHUNKS",
        "MAX_OFFERERS": "MAX_PUSHING_PEERS",
        "MAX_WAITING": "MAX_PIPELINED_REQUESTS",
    },
    "aeorsync.wire.peers": {
        "ClockTold": "ClockReadings",
        "Count": "CycleCounter",
        "CycleTold": "ReportedCycle",
        "CyclesNoted": "CycleReportsReply",
        "CyclesTold": "CycleReports",
        "Hello": "HelloEvent",
        "PeerTerms": "PeerSettings",
        "RootMoved": "RootChangedEvent",
        "Standing": "VotingStatus",
        "Taken": "SyncAcknowledgement",
    },
    "aeorsync.wire.responses": {
        "Copied": "CopyResult",
        "MomentChange": "PointInTimeChange",
        "Promoted": "PromoteResult",
        "Trashed": "TrashEntry",
        "Unanswered": "UnsearchedNode",
        "Undeleted": "UndeleteResult",
    },
    "aeorsync.wire.sync": {
        "Held": "ClientVersion",
        "Item": "KeyedEntry",
        "SaidFilters": "ConfiguredFilters",
        "SeenReply": "VersionStatusReply",
        "SeenRequest": "VersionStatusRequest",
    },
    "aeorsync.wire.tree_nodes": {
        "ANSWER_BYTES": "MAX_RESPONSE_BYTES",
        "MAX_NODES": "MAX_TREE_NODES",
        "PeerAside": "SkippedPeer",
    },
}
"""For each current module, maps the former names of its contents to their current names.

A key such as ``Class.member`` is the former name of a method or attribute."""


def add_released_names(module_name: str) -> None:
    """Define the former names of a module's contents. The module calls this on its last line.

    The type checker does not see these aliases, so our own code cannot use them.
    """
    names = vars(sys.modules[module_name])
    for variable in _TYPE_VARIABLES.get(module_name, ()):
        names[variable] = ParamSpec(variable) if variable == "P" else TypeVar(variable)
    for old, new in _RENAMED[module_name].items():
        class_name, _, member = old.rpartition(".")
        if class_name:
            setattr(names[class_name], member, _MemberAlias(new))
        else:
            names[old] = names[new]


def schema_name[Class: type](name: str) -> Callable[[Class], Class]:
    """Return a decorator that keeps a renamed class's released name in the OpenAPI document."""

    def set_name(cls: Class) -> Class:
        cls.__name__ = name
        return cls

    return set_name


def find(name: str) -> ModuleSpec | None:
    """Return the import specification of a module that has moved, or None for any other name."""
    loader: Any = _AliasLoader()  # its base class, `importlib.abc.Loader`, is slow to import
    return ModuleSpec(name, loader) if name in _MOVED else None


class _MemberAlias:
    """Forwards the former name of a method or attribute to its current name.

    The lookup happens on each access, so it finds the overrides in subclasses.
    """

    def __init__(self, name: str) -> None:
        self._name = name

    def __get__(self, instance: object, owner: type | None = None) -> object:
        return getattr(owner if instance is None else instance, self._name)

    def __set__(self, instance: object, value: object) -> None:
        setattr(instance, self._name, value)

    def __delete__(self, instance: object) -> None:
        delattr(instance, self._name)


class _AliasLoader:
    """Loads a former module path as a copy of the current module's public names."""

    def create_module(self, _spec: ModuleSpec) -> None:
        """Let Python create an empty module."""

    def exec_module(self, module: ModuleType) -> None:
        """Copy the public names into the module."""
        current = vars(import_module(_MOVED[module.__name__]))
        vars(module).update({name: current[name] for name in current if not name.startswith("_")})
