"""All public types are importable from `aeorsync`, and released names stay importable."""

import pickle
import subprocess
import sys
from importlib import import_module

import msgspec
import pytest

import aeorsync

RELEASED = {
    "aeorsync.client.asynchronous": "AsyncClient",
    "aeorsync.client.blocking": "Client LONGEST_LINE P PrivateFolder Reader T",
    "aeorsync.client.call": """
        Backoff C Call Caller Consistency FIRST_PAUSE_S IDEMPOTENT Items LAST_PAUSE_S LONG_S
        MAX_ANSWER PATIENCE_S Query T connect place print_query wish_for wish_for_one
    """,
    "aeorsync.client.calling": """
        Call Caller FIRST_PAUSE_S IDEMPOTENT LAST_PAUSE_S LONG_S MAX_ANSWER PATIENCE_S Pauses Query
        connect place print_query
    """,
    "aeorsync.client.calls.changes": "pages",
    "aeorsync.client.calls.chunk_frames": """
        Along END HEADER MAX_SENT batches each flowing frames lumps
    """,
    "aeorsync.client.calls.conflicts": "ConflictCalls Conflicts",
    "aeorsync.client.calls.downloading": "GetCalls Partial Progress TEMP_PREFIX",
    "aeorsync.client.calls.events": "CONNECTED DISCONNECTED EventCalls SILENCE_S",
    "aeorsync.client.calls.keys": "KeyCalls",
    "aeorsync.client.calls.moments": "Moment MomentCalls version_of",
    "aeorsync.client.calls.queries": "Between Kind QueryCalls",
    "aeorsync.client.calls.reading": "Download ReadCalls entry_of missing",
    "aeorsync.client.calls.searching": "SearchCalls",
    "aeorsync.client.calls.server": "Json NodeCalls",
    "aeorsync.client.calls.snapshots": "VersionCalls",
    "aeorsync.client.calls.sources": "LocalFile Source opened",
    "aeorsync.client.calls.syncing": "MAX_ASKED MAX_CHECKED PACKED_FROM SyncCalls",
    "aeorsync.client.calls.trees": "Entries MAX_COUNTED MAX_ROWS Sort TreeCalls",
    "aeorsync.client.calls.uploading": """
        AHEAD BATCH ChunkTarget Cutter Upload pack plain_of squeezed
    """,
    "aeorsync.client.calls.writing": """
        LocalFile OnConflict PIECE Progress SMALL Source WriteCalls WriteOptions
    """,
    "aeorsync.client.conflicts": "ConflictCalls Conflicts",
    "aeorsync.client.flow": "Flow T",
    "aeorsync.client.folder_client": "FolderClient",
    "aeorsync.client.getting": "GetCalls Partial Progress TEMP_PREFIX",
    "aeorsync.client.keeping": "FolderClient",
    "aeorsync.client.keyring": "KeyCalls",
    "aeorsync.client.listening": "CONNECTED EventCalls SILENCE_S",
    "aeorsync.client.model": """
        Change Conflict ConflictVersion Copied DIRECTORY Entry Event FILE Fork Found History
        HistoryRow Key Kind Match Page Promoted PublicLink Resolved Restored SYMLINK Snapshot
        Snippet Trashed Unanswered Undeleted Version Written to_json
    """,
    "aeorsync.client.nodes": "Json NodeCalls",
    "aeorsync.client.past": "versions_of",
    "aeorsync.client.private.folder": "AsyncPrivateFolder",
    "aeorsync.client.private.notes": "DeletionNotes Noting",
    "aeorsync.client.private.past": "FORGED PAUSE_MS PrivatePast",
    "aeorsync.client.private.pieces": "BATCH Pieces PrivateDownload Splitter forged",
    "aeorsync.client.private.reading": "PrivateReads require_match",
    "aeorsync.client.private.renewal": "Begun Renewed begin renew",
    "aeorsync.client.private.roots": "Roots find_root has_rules roots_in store_of",
    "aeorsync.client.private.server": "BACK NO_SEAL PrivateServer visible_of written_again",
    "aeorsync.client.private.store": """
        A FRESH_S ForgedEntry NOW SHORT Sealed State Store T each entry_of flawed genuine
    """,
    "aeorsync.client.private.vault": """
        FIRST Member RECOVERY add_slot as_chunk create generate_passphrase ids_of list_changes
        list_files mend_sign open_slots owner parse_kdf read_chunks read_kdf read_keys read_small
        remove_slots require_key require_room unlock
    """,
    "aeorsync.client.private.writing": """
        Change MAX_CHANGES PrivateWrites Step Told deepest_first deletion
    """,
    "aeorsync.client.reading": "Download ReadCalls entry_of missing",
    "aeorsync.client.syncing": "MAX_ASKED MAX_CHECKED MAX_SENT PACKED_FROM SyncCalls",
    "aeorsync.client.trees": "MAX_ROWS Sort TreeCalls",
    "aeorsync.client.uploading": "AHEAD BATCH Cutter Taker Upload pack plain_of",
    "aeorsync.client.versions": "VersionCalls",
    "aeorsync.client.writing": "Local OnConflict PIECE Progress SMALL Source Wish WriteCalls",
    "aeorsync.core.chunks.chunking": "AVERAGE_CHUNK Chunker Chunking MAX_CHUNK MIN_CHUNK PLAIN",
    "aeorsync.errors": """
        AeorError AwayError BadRangeError BadRequestError BusyError ConflictError CorruptError
        DeniedError EndedError FailedError ForgedError FullError InvalidFieldError LockedError
        NotFoundError NotYetError OtherFolderError OverloadedError PassphraseError PlainError
        PreconditionError QuorumError RateLimitedError ReadOnlyError RemovedError ReusedIdError
        RevokedError SilentError StaleError StartupError TooDeepError TooLargeError TwinError
        UNREADABLE UnauthorizedError UnavailableError UnconfirmedError UntrustedError
        WouldMergeError
    """,
    "aeorsync.wire.answers": """
        Copied Difference MomentChange Promoted Trashed Unanswered Undeleted
    """,
    "aeorsync.wire.blobs": """
        BatchReply CHUNK_PREFIX CheckReply CheckRequest CommitDelete CommitFile CommitFolder
        CommitLink CommitReply CommitRequest Committed ConfigReply HASH_ALGORITHM MAX_OP
        StoredReply
    """,
    "aeorsync.wire.brief": "BriefClock BriefHello Mark ROOT_DIGITS Same diff_query mark",
    "aeorsync.wire.cluster_port": """
        AdminChange AdminFail AdminOk Answer Asked Auth AuthFail AuthOk HEAD_SIZE MAX_FRAME
        MAX_VALUES Ping Pong Problem Pull Snapshot encode parse_length parse_message
    """,
    "aeorsync.wire.compression": """
        Compressor Decompressor Encoding PIECE accept accepted takes_gzip
    """,
    "aeorsync.wire.conflicts": """
        Ancestor Author BesideCopy ConflictVersion ConflictsReply DismissedReply Kept Meta
        PickRequest ResolveRequest ResolvedReply SettleRequest Settled SettledReply Side
        VersionMeta
    """,
    "aeorsync.wire.dates": "MAX_DATE parse_date print_date",
    "aeorsync.wire.deltas": """
        Bases Delta MAX_DESCRIBED RecipesReply WANTS_TYPE encode_delta encode_parts encode_recipe
        encode_wants join_delta parse_delta parse_parts parse_recipe parse_wants
    """,
    "aeorsync.wire.encoding": "Encoding Inflater PIECE Squeezer accept accepted",
    "aeorsync.wire.event_kinds": "KINDS MAX_LISTED OF_AEORDB OF_AEORDB_BEGIN",
    "aeorsync.wire.framing": """
        CHUNK_HEAD_SIZE Chunk Codec Decoder Frame HEAD_SIZE Kind encode encode_chunk
        encode_chunk_head parse_chunk parse_missing
    """,
    "aeorsync.wire.headers": """
        ACKNOWLEDGED_BY ACK_TIMEOUT AT_HEADER CERTIFICATE_HEADER COMING CONSISTENCY ETag ETags
        FROM_HEADER ID_HEADER LOOK_HEADER MAX_NS MAX_PULSE_S MODE MTIME NS_PER_MS OWNER_MAY_EXECUTE
        PULSE READ REPEAT_HEADER RUN_HEADER SAID_HEADER parse_closed parse_etags parse_mode
        parse_mtime parse_path parse_range print_attachment print_etag print_mode print_mtime
        print_no_range print_path print_range read_pulse
    """,
    "aeorsync.wire.holding": "HeldFile HoldingReply HoldingRequest",
    "aeorsync.wire.invitations": """
        Guest HelloReply HelloRequest TakeReply TakeRequest Welcome local_name
    """,
    "aeorsync.wire.limits": """
        FRAME_COST GIB KIB LOGIN_WINDOW_S MAX_ACK_TIMEOUT_S MAX_ADDRESS_LOGINS MAX_BANDWIDTH
        MAX_BATCH MAX_BLOBS_JSON MAX_BODY MAX_CHUNK MAX_CHUNKS_BODY MAX_CHUNK_HASHES MAX_COMMIT
        MAX_CONNECTIONS MAX_CONTENT_TYPE MAX_COPIES MAX_CYCLES MAX_DEPTH MAX_DOWNLOAD
        MAX_DOWNLOAD_ENTRIES MAX_ERROR_BODY MAX_ETAGS MAX_FETCH MAX_FETCH_BODY MAX_FETCH_ITEMS
        MAX_FIELDS MAX_FILE MAX_FILE_CHUNKS MAX_FILTERS MAX_FRAME MAX_HEAD MAX_HEADER MAX_HELLOS
        MAX_JSON MAX_LACKING MAX_LINK_HOPS MAX_LOGINS MAX_LOGIN_JSON MAX_MEMBERS MAX_OFFERERS
        MAX_PAGE MAX_PAGE_BYTES MAX_PATCH MAX_QUERY_JSON MAX_RECIPES MAX_RENAME_JSON MAX_STREAMS
        MAX_WAITING MIB
    """,
    "aeorsync.wire.links": """
        ClockReply ClockRequest JoinReply JoinRequest WakeReply WakeRequest
    """,
    "aeorsync.wire.nodes": """
        ANSWER_BYTES MAX_NODES NodeData NodesEnd NodesHeader NodesReply NodesRequest PeerAside
        RepairReply RepairResult
    """,
    "aeorsync.wire.offers": "OfferHeader OfferProblem OfferReply OfferedChunksReply",
    "aeorsync.wire.peer_events": "ClockTold Heartbeat Hello RootMoved",
    "aeorsync.wire.peers": """
        ClockReply ClockRequest ClockTold Count CycleTold CyclesNoted CyclesTold Heartbeat Hello
        JoinReply JoinRequest JoiningReply JoiningRequest LeaveReply LeaveRequest PeerPatch
        PeerRequest PeerTerms RootMoved Standing Taken WakeReply WakeRequest
    """,
    "aeorsync.wire.protocol": """
        CHUNKS_HEADER Changes ChunkData ChunksReply ChunksRequest DiffEnd DiffHeader DiffReply
        DiffRequest FRAMES_TYPE FileAdded FolderAdded Held IDS_TYPE Item LinkAdded Loser
        NODE_HEADER NodeId PathOnly SeenReply SeenRequest pack
    """,
    "aeorsync.wire.push": "OfferHeader OfferProblem OfferReply OfferedChunksReply",
    "aeorsync.wire.recipes": """
        MAX_DESCRIBED RecipesReply encode_parts encode_recipe parse_parts parse_recipe
    """,
    "aeorsync.wire.sync": """
        CHUNKS_HEADER Changes ChunkData ChunksReply ChunksRequest DiffEnd DiffHeader DiffReply
        DiffRequest FRAMES_TYPE FileAdded FolderAdded Held IDS_TYPE Item LinkAdded Loser
        NODE_HEADER NodeId PathOnly SaidFilters SeenReply SeenRequest pack
    """,
    "aeorsync.wire.terms": "LeaveReply LeaveRequest PeerPatch PeerRequest PeerTerms",
    "aeorsync.wire.tree_nodes": """
        ANSWER_BYTES MAX_NODES NodeData NodesEnd NodesHeader NodesReply NodesRequest PeerAside
        RepairReply RepairResult
    """,
}
"""The importable names of the client and the protocol in ff8ae7e, 06b89cc0 and b96f12bf."""


@pytest.mark.parametrize("module", RELEASED)
def test_released_names_are_still_importable(module: str) -> None:
    there = import_module(module)
    assert [name for name in RELEASED[module].split() if not hasattr(there, name)] == []


@pytest.mark.starts_process
def test_moved_name_is_the_same_object_and_unknown_modules_still_fail() -> None:
    program = "from aeorsync.wire import protocol, sync; assert protocol.Held is sync.Held"
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
    with pytest.raises(ModuleNotFoundError, match=r"aeorsync\.wire\.nothing"):
        import_module("aeorsync.wire.nothing")


def test_former_type_names_are_exported_and_schemas_keep_them() -> None:
    assert aeorsync.Kept is aeorsync.RetainedVersion
    assert aeorsync.SilentError is aeorsync.ResponseTimeoutError
    assert {"Kept", "RetainedVersion"} <= set(aeorsync.__all__)
    assert "Kept" in msgspec.json.schema(aeorsync.RetainedVersion)["$defs"]
    version = aeorsync.RetainedVersion(version="1-1")
    assert pickle.loads(pickle.dumps(version)) == version  # noqa: S301


def test_former_attribute_name_reads_and_writes_the_current_attribute() -> None:
    error = aeorsync.UnavailableError("offline")
    error.told = "from the server"
    assert (error.remote_message, error.told) == ("from the server", "from the server")
    assert (error.is_passing, aeorsync.DiskFullError.is_passing) == (True, False)


@pytest.mark.parametrize("name", ["Client", "AsyncClient", "PrivateFolder", "AsyncPrivateFolder"])
def test_former_method_name_resolves_to_the_override_of_each_client(name: str) -> None:
    client = getattr(aeorsync, name)
    assert client.give_up is client.discard_version
    assert client.seen is client.version_status
