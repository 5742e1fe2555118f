"""The responses about the cluster's members: their state, certificates, absence and departure."""

import msgspec

from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.replication.topology import Topology
from aeorsync.wire.bodies import ListReply


class MemberState(msgspec.Struct, frozen=True, kw_only=True):
    """A member of the cluster. Times are milliseconds since the Unix epoch.

    Attributes:
        node_id: Id of the node.
        is_self: Whether it is the responding node.
        address: Base URL of the peer connection to the node. Null without a connection.
        label: The label that a user gave to the peer connection on the responding node.
        name: Name of the node, disambiguated from members with the same name. Null if unknown.
        presence: ``active``, ``suspected``, ``failed`` or ``removed``. Null without a peer
            connection.
        phi: Failure detector value; see `PeerState`. Null without a peer connection.
        joined_at: When the node first became known.
        removed_at: When the node was permanently removed, or null if it was not.
        acknowledged_at: When the node last announced its knowledge to all others. Null if it never
            has.
        addresses: The base URLs that the node advertises, best first.
        version: Software version of the node, or null if unknown.
        zone: The configured zone of the node, or null if it has none.
        topology: ``mesh`` if the node connects to all other mesh members, or ``explicit`` if its
            peer connections are configured manually. Null if unknown.
        is_linked: Whether the responding node has a peer connection to it.
        replica_only: Whether the node receives files from other nodes but sends none.
        reject_local_writes: Whether the node rejects all file changes from clients.
        leaving: Whether the node is leaving the cluster, in which case it also rejects them.
        queue_size: Number of the responding node's changes that it has not acknowledged, up to
            10,000. Null if it has not reported its progress.
        lag_ms: Age of the oldest unacknowledged change in milliseconds. Null like ``queue_size``.
        waiting_paths: The files and folders with changes that it has not received yet, including
            those in transit. It reports them only during a slow transfer from the responding node.
    """

    node_id: int
    is_self: bool
    address: str | None
    label: str | None
    joined_at: int
    removed_at: int | None
    acknowledged_at: int | None
    name: str | None
    addresses: tuple[str, ...]
    version: str | None
    zone: str | None
    topology: Topology | None
    is_linked: bool
    presence: Presence | None
    phi: float | None
    replica_only: bool
    reject_local_writes: bool
    leaving: bool
    queue_size: int | None
    lag_ms: int | None
    waiting_paths: tuple[str, ...] = ()


class MembersReply(ListReply, frozen=True):
    """All members, including removed ones, sorted by node id."""

    items: list[MemberState]


class CertificateState(msgspec.Struct, frozen=True, kw_only=True):
    """The certificate of a member. Times are milliseconds since the Unix epoch.

    Attributes:
        node_id: Id of the member.
        is_self: Whether the member is the responding node.
        name: Name of the member, or null if unknown.
        serial: Serial number in hex. Null if the member has presented no certificate since this
            node started.
        signed_at: When the certificate was signed, or null if unknown.
        revoked_at: When the certificate was revoked, or null if it was not.
    """

    node_id: int
    is_self: bool
    name: str | None
    serial: str | None
    signed_at: int | None
    revoked_at: int | None


class CertificatesReply(ListReply, frozen=True):
    """The certificates of all members, sorted by node id.

    Attributes:
        fingerprint: SHA-256 of the cluster's CA certificate, which signed them.
        items: One item for each member that has not been removed.
    """

    fingerprint: str
    items: list[CertificateState]


class Return(msgspec.Struct, frozen=True):
    """The pending check for missed deletions on a node that has returned to the cluster.

    Attributes:
        since: When the node last ran or joined the cluster, in milliseconds since the Unix epoch.
        files: The number of its files, symlinks and folders that the other nodes deleted and no
            longer keep tombstones for; None until another node has responded. If ``apart``, those
            that only one side has deleted.
        examples: The first of those paths.
        apart: Whether the node comes from another cluster, rather than having been offline.
    """

    since: int
    files: int | None
    examples: tuple[str, ...]
    apart: bool = False


class AbsenceReply(msgspec.Struct, frozen=True):
    """The result of the decision about missed deletions.

    Attributes:
        deleted: Number of deleted files. Each can be restored.
    """

    deleted: int


class Orphans(msgspec.Struct, frozen=True):
    """The folders and files that depend on a node that is about to leave.

    Attributes:
        unwritten: The folders that no node could write to any more, such as ``/photos/**``.
        unkept: The folders with files that no node would store.
        files: The number of files that only this node stores, according to folder policies.
        bytes: The total size of those files.
        examples: The first of their paths.
    """

    unwritten: tuple[str, ...] = ()
    unkept: tuple[str, ...] = ()
    files: int = 0
    bytes: int = 0
    examples: tuple[str, ...] = ()


class OrphansReply(msgspec.Struct, frozen=True):
    """The items that would be orphaned if a node left or was removed.

    Attributes:
        orphans: The orphaned items.
        lacking: Number of files that other nodes should store but have not fetched yet. The node
            may have the only copy of them.
        lines: The same information as human-readable sentences, and a warning if the node may have
            unsent files. Empty if nothing is orphaned.
    """

    orphans: Orphans
    lacking: int
    lines: list[str]


class LeavingState(msgspec.Struct, frozen=True):
    """The progress of a node that is leaving the cluster.

    Attributes:
        leaving: Whether the node is leaving.
        done: Whether the node may be switched off: other nodes have everything except the files
            counted in ``deleted``.
        files: The number of files that their new holders have not confirmed yet, as far as
            counted.
        bytes: The total size of those files.
        deleted: The number of deleted files and old versions that can be restored only while this
            node is online, as far as known.
        kept_by: The id of another node that has all fully replicated data; null if there is none
            yet.
        removed: Whether the node has since been removed from the cluster.
        problem: What the node is waiting for, if a user may need to act. Once ``done``, the reason
            why the files in ``deleted`` were rejected.
    """

    leaving: bool = False
    done: bool = False
    files: int = 0
    bytes: int = 0
    deleted: int = 0
    kept_by: int | None = None
    removed: bool = False
    problem: str | None = None
