"""The responses that describe a node's peer connections and the results of their sync cycles."""

from enum import Enum

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.replication.failure_detector import Presence
from aeorsync.wire.bodies import ListReply
from aeorsync.wire.compression import Encoding


class Direction(Enum):
    """The direction in which data moves over a peer connection, as seen from this node."""

    BOTH = "both"
    PULL = "pull"
    PUSH = "push"


class CycleProgress(msgspec.Struct, frozen=True):
    """The progress of a running sync cycle.

    Attributes:
        direction: ``pull`` or ``push``.
        files_done: The number of files that were transferred completely.
        files_total: The number of files to transfer, as far as known.
        bytes_done: The bytes of those files that the receiver has, including bytes that it already
            had.
        bytes_total: The total size of those files.
        path: The file that is being transferred; None for a cluster record.
        started_at: When the cycle began, in milliseconds since the Unix epoch.
        bytes_sent: The bytes of chunks that this cycle has transferred, as they were sent.
    """

    direction: str
    files_done: int
    files_total: int
    bytes_done: int
    bytes_total: int
    path: str | None
    started_at: int
    bytes_sent: int = 0


class SyncStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The results of sync cycles with a peer. Times are milliseconds since the Unix epoch.

    Attributes:
        total_syncs: The number of attempts, including those that got no response.
    """

    last_success_at: int | None = None
    last_attempt_at: int | None = None
    last_error: str | None = None
    consecutive_failures: int = 0
    total_syncs: int = 0
    total_failures: int = 0


class PeerState(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a peer connection. Times are milliseconds since the Unix epoch.

    Attributes:
        node_id: The peer's node id, or a placeholder until that is known.
        address: The peer's base URL.
        label: A display name.
        state: ``disconnected``, ``honeymoon`` or ``active``.
        last_sync_at: When this node was last up to date with the peer.
        sync_status: The results of the sync cycles.
        sync_paths: Globs of the paths to sync; None for all paths.
        reason: Why the connection is not active or, if it was forced, which check was overridden.
        since: When the connection entered this state.
        enabled: False while a user has paused the connection.
        behind_since: Since when this node may be missing changes of the peer; None while it is up
            to date.
        clock_offset_ms: How far the peer's clock is ahead of this node's; None if unknown.
        round_trip_ms: The shortest measured round-trip time; None if unknown.
        jitter_ms: The variation of the round-trip time; None if unknown.
        samples: The number of clock comparisons behind these estimates.
        forced: Whether the connection is active only because a user forced it.
        excludes: Globs of the paths to exclude; None for no exclusions.
        direction: The direction in which data moves, as seen from this node.
        compression: The compression of the peer's responses.
        bandwidth_limit: The limit in thousands of bytes per second; 0 for no limit.
        last_push_at: When the peer last acknowledged all changes of this node; None if it never
            did, or if it pulls by itself.
        push_error: Why the last push failed; None if there is no error.
        last_offer_at: When this node last applied a complete push from the peer; None if the peer
            does not push.
        given_paths: Globs of the paths that the peer reports sending to this node; None for all
            paths.
        given_excludes: Globs of the paths that the peer excludes; None for no exclusions.
        awaited_bytes: The free disk space needed for the smallest file of the peer that did not
            fit; 0 if no file is waiting.
        other_addresses: The peer's previous addresses, latest first. They are tried when the peer
            is unreachable.
        keeps_back: Whether the peer's filters have hidden any entry from this node.
        progress: The progress of the running cycle; None while no files are being transferred.
        name: The peer's own name; None if unknown.
        added_at: When the connection was added.
        inherited: The names of the fields whose values come from this node's settings, because the
            connection does not set them.
        auto_sync: Whether files are synced automatically (`--auto-sync`).
        presence: Whether the peer is online: ``active``, ``suspected`` after an unusually long
            silence, and then ``failed`` until its next heartbeat.
        phi: The suspicion level for the peer's silence. 3 means that one pause in a thousand is
            this long, and at 8 the peer is suspected.
        heard_at: When the last heartbeat arrived; None if none has since this node started.
        start_time: Files last written before this time are not synced until they are written
            again; None to sync all files.
        meshed: Whether this node created the connection automatically, because both nodes are in
            one mesh.
        may_have_old_key: Whether the peer has yet to confirm the last new signing key.
        may_be_lost: Whether a key rotation paused the connection, because the owner did not keep
            the node at its address.
    """

    node_id: int
    address: str
    label: str | None
    state: str
    last_sync_at: int | None
    sync_status: SyncStatus
    sync_paths: tuple[str, ...] | None
    reason: str | None
    since: int
    enabled: bool = True
    behind_since: int | None = None
    clock_offset_ms: float | None = None
    round_trip_ms: float | None = None
    jitter_ms: float | None = None
    samples: int = 0
    forced: bool = False
    excludes: tuple[str, ...] | None = None
    direction: Direction = Direction.BOTH
    compression: Encoding = Encoding.ZSTD
    bandwidth_limit: int = 0
    last_push_at: int | None = None
    push_error: str | None = None
    last_offer_at: int | None = None
    given_paths: tuple[str, ...] | None = None
    given_excludes: tuple[str, ...] | None = None
    awaited_bytes: int = 0
    other_addresses: tuple[str, ...] = ()
    keeps_back: bool = False
    progress: CycleProgress | None = None
    name: str | None = None
    added_at: int = 0
    inherited: tuple[str, ...] = ()
    auto_sync: bool = True
    presence: Presence = Presence.SUSPECTED
    phi: float = 0.0
    heard_at: int | None = None
    start_time: int | None = None
    meshed: bool = False
    may_have_old_key: bool = False
    may_be_lost: bool = False

    @property
    def display_name(self) -> str:
        """The peer's display name: the peer connection's label, else its own name, else its id."""
        return self.label or self.name or str(self.node_id)


class PeersReply(ListReply, frozen=True):
    """The peer connections of this node, oldest first."""

    items: list[PeerState]


class RemovedReply(msgspec.Struct, frozen=True):
    """The result of removing a peer connection.

    Attributes:
        removed: Always true.
        node_id: Id of the peer.
        peer_told: Whether the peer has also removed its connection to this node.
        reason: The reason why the peer could not be notified.
    """

    removed: bool
    node_id: int
    peer_told: bool
    reason: str | None


class PeerRejection(msgspec.Struct, frozen=True):
    """Changes that do not get from this node to a peer, or from the peer to this node.

    Attributes:
        node_id: Id of the peer.
        cause: ``rejected-here``, ``rejected-by-peer``, or ``omitted`` if files are too large for
            an AeorDB node.
        text: Which changes are affected, and what to do.
    """

    node_id: int
    cause: str
    text: str


class PeerResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a manually triggered sync cycle with one peer.

    Attributes:
        node_id: The peer's node id.
        ok: Whether all of the peer's changes were pulled or, for a push, all local changes were
            delivered.
        changes_applied: Whether anything changed on this node or, for a push, on the peer.
        operations_applied: The number of entries that changed.
        conflicts_detected: The number of changed entries that are in conflict.
        error: The reason for the failure.
    """

    node_id: int
    ok: bool
    changes_applied: bool | UnsetType = UNSET
    operations_applied: int | UnsetType = UNSET
    conflicts_detected: int | UnsetType = UNSET
    error: str | UnsetType = UNSET


class PeerSkipped(msgspec.Struct, frozen=True):
    """A peer that was skipped, with the reason."""

    node_id: int
    state: str
    reason: str


class TriggerReport(msgspec.Struct, frozen=True, kw_only=True):
    """The results of manually triggered sync cycles.

    Attributes:
        peers_synced: The number of peers that synced successfully.
        peers_failed: The number of peers that failed to sync.
        peers_skipped: The number of peers that were skipped.
        results: The result for each peer that was contacted.
        skipped: The peers that were skipped.
        forced_active: The node ids of the inactive peers that ``force_activate`` activated.
    """

    peers_synced: int
    peers_failed: int
    peers_skipped: int
    results: tuple[PeerResult, ...] = ()
    skipped: tuple[PeerSkipped, ...] = ()
    forced_active: tuple[int, ...] = ()


class SrvState(msgspec.Struct, frozen=True):
    """The state of peer discovery through DNS SRV records.

    Attributes:
        name: The DNS name of the records.
        addresses: The base URLs from the last successful lookup.
        silent: The addresses at which no node of this cluster responded after that lookup.
        read_at: The time of that lookup, in milliseconds since the Unix epoch; None if no lookup
            has succeeded.
        error: The reason why the last lookup failed; None if it succeeded.
    """

    name: str
    addresses: tuple[str, ...] = ()
    silent: tuple[str, ...] = ()
    read_at: int | None = None
    error: str | None = None
