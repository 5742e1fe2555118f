"""The response of ``GET /sync/status``."""

from typing import Literal

import msgspec

from aeorsync.core.paths import TreePath
from aeorsync.wire.members import Return
from aeorsync.wire.peer_states import PeerRejection, PeerState, SrvState


class BackupStatus(msgspec.Struct, frozen=True):
    """The status of a node's backup.

    Attributes:
        last_success_at: When the last good backup began, in milliseconds since the Unix epoch.
            Null if there is none.
        warning: Why the backup needs attention. Null if it does not.
        last_checked_at: All content of the backup has been read and checked since this time, in
            milliseconds since the Unix epoch. Null if the first check is unfinished.
        lacking_files: The number of current files that the backup lacked after its last update,
            because only other nodes stored them.
        was_receiving: Whether it may lack files that the node was still receiving then.
    """

    last_success_at: int | None = None
    warning: str | None = None
    last_checked_at: int | None = None
    lacking_files: int = 0
    was_receiving: bool = False


class Failure(msgspec.Struct, frozen=True):
    """A file whose text cannot be extracted.

    Attributes:
        path: The path of the file.
        reason: The error reported by the extractor.
    """

    path: TreePath
    reason: str


class SearchState(msgspec.Struct, frozen=True):
    """The status of the index used by `GET /search`.

    Attributes:
        state: ``waiting`` until the first search, then ``behind`` or ``ready``.
        indexed: The fraction of files that are searchable, from 0 to 1.
        bytes: The size of the index on disk.
        files: The number of files, folders and symlinks that are searchable by name.
        texts: The number of files with text, counting identical files once.
        unread: The number of texts that cannot be extracted.
        failures: The first 100 paths whose text cannot be extracted.
        missing: Formats skipped because a library is missing. ``aeorsync[search]`` installs all.
        problem: The reason why the indexer process is not running, or null if there is no problem.
    """

    state: Literal["waiting", "behind", "ready"]
    indexed: float
    bytes: int
    files: int
    texts: int
    unread: int
    failures: list[Failure]
    missing: list[str]
    problem: str | None = None


class ExposedKey(msgspec.Struct, frozen=True):
    """A stored file that contains a cluster key.

    Attributes:
        path: The path of the file.
        folder: The data folder that was uploaded with the file; null if the file is not in one.
        is_valid: Whether the key currently grants access to this cluster.
        is_deleted: Whether the file was deleted but can still be restored.
    """

    path: TreePath
    folder: TreePath | None
    is_valid: bool
    is_deleted: bool


class StatusReply(msgspec.Struct, frozen=True):
    """The status of this node and its peer connections.

    Attributes:
        node_id: Id of this node.
        peer_count: Number of peer connections.
        peers: The peer connections, oldest first.
        root_hash: Root hash of the live tree, in hex. Nodes with the same files have the same
            hash.
        seq: Sequence number of the last change in the feed.
        version: Software version.
        absence: The decision that is required before this node syncs files again. Null if there is
            none.
        shut_out: Why the cluster rejects this node, which then accepts no changes, and how to fix
            it. Null if it is not rejected.
        name: Name of this node.
        address: Base URL at which others reach this node, or null if unknown.
        cluster: Fingerprint of the signing key. It is the same on all nodes and is not secret.
        consistency: The default consistency level of writes (`--consistency`), used if neither the
            request nor the folder's policy sets one.
        srv: The state of peer discovery by SRV records (`--peers-srv`). Null if not configured.
        search: The state of the index for `GET /search`. Null if search is off.
        exposed_keys: Files that contain a cluster key because a node's data folder was uploaded.
            See `docs/reference/node-errors.md` for what to do.
        held_back: Why nothing is removed from the bucket of a shared store, and how to fix it, if
            another copy of the database uses the bucket. Null if none did in the last hour.
        lost_packs: The data that is missing because the node started without some of its packs,
            and how to fix it. Null if nothing is missing.
        full_disk: A warning about how full the data folder's disk is. Null up to 90%.
        old_versions: A description of the old versions that were evicted for lack of space in the
            last week, or are retained although uploads are rejected. Null if there are none.
        untrusted_proxy: The proxy through which a sign-in was last refused, and how to trust it.
            Null if there was none since the node started.
        backup: The status of the backup. Null with a shared store.
        unconfirmed_nodes: The names of the nodes that have not confirmed the new signing key since
            it was replaced. The old key may still open them.
        rejections: The changes that this node or a peer cannot store. Such a peer is not in sync.
        is_joining: Whether this node has joined a cluster, and has yet to finish its first sync.
        last_read_at: All data of the node has been read and checked since this time, in
            milliseconds since the Unix epoch. Null if it has yet to be read for the first time.
    """

    node_id: int
    peer_count: int
    peers: list[PeerState]
    root_hash: str
    seq: int
    version: str
    absence: Return | None
    shut_out: str | None
    name: str | None
    address: str | None
    cluster: str
    consistency: str
    srv: SrvState | None
    search: SearchState | None
    exposed_keys: tuple[ExposedKey, ...]
    held_back: str | None
    lost_packs: str | None
    full_disk: str | None
    old_versions: str | None
    untrusted_proxy: str | None
    backup: BackupStatus | None
    unconfirmed_nodes: list[str]
    rejections: list[PeerRejection]
    is_joining: bool
    last_read_at: int | None = None
