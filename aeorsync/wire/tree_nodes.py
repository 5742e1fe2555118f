"""The bodies of ``POST /sync/nodes`` and ``POST /sync/repair``.

A framed response is

    HEADER `NodesHeader`, ENTRIES list[bytes]..., MISSING, END `NodesEnd`

where each item of ENTRIES is the body of a tree node, and its hash is the id of the tree node.
Hashes and times are written as in `wire.sync`.
"""

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.hashing import parse_hash
from aeorsync.wire.bodies import RequestBody

MAX_TREE_NODES = 1_000
"""Maximum number of tree nodes in one request."""
MAX_RESPONSE_BYTES = 6 << 20
"""Size of the tree nodes after which a response ends; the peer requests the rest again."""


class NodesRequest(RequestBody, kw_only=True):
    """A request for Merkle tree nodes.

    Attributes:
        ids: The hex ids of the tree nodes. If empty, only the roots are returned.
        include_system: Must be set by root, because every tree contains the system namespace.
            Peers need not set it.
    """

    ids: list[str] = []
    include_system: bool = False


class NodesHeader(msgspec.Struct, frozen=True):
    """The first frame: the responding node and its current trees."""

    node_id: int  # the responding node
    database: int  # id of its database
    root_hash: str  # hex root of its live tree
    graves_hash: str  # hex root of its tree of tombstones
    seq: int  # number of the last change in its feed
    version: str = ""  # version of its software
    # Whether it was offline for a long time, and must first check for missed deletions
    # (`cluster.members.absence`).
    away: bool = False

    def roots(self) -> tuple[bytes, bytes]:
        """Parse the roots of the live tree and of the tree of tombstones."""
        return parse_hash(self.root_hash), parse_hash(self.graves_hash)


class NodesEnd(msgspec.Struct, frozen=True):
    """The last frame."""

    more: bool = False  # whether tree nodes were omitted because the response is full


class NodeData(msgspec.Struct, frozen=True):
    """One tree node; ``data`` is its body, standard base64 in JSON."""

    hash: str
    data: bytes


class NodesReply(msgspec.Struct, frozen=True, kw_only=True):
    """The requested Merkle tree nodes.

    Attributes:
        node_id: The id of the responding node.
        root_hash: The hex root of its live tree.
        graves_hash: The hex root of its tombstone tree.
        seq: The number of the last change in its feed.
        nodes: The available tree nodes, in the order of the request.
        missing: The unavailable tree nodes, which belong to no tree that must stay readable.
        more: Whether available tree nodes were omitted because the response is full.
    """

    node_id: int
    root_hash: str
    graves_hash: str
    seq: int
    nodes: list[NodeData]
    missing: list[str]
    more: bool


class RepairResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a repair with one peer.

    Attributes:
        node_id: The peer's node id.
        ok: Whether this node now has all of the peer's changes.
        equal: Whether both trees of the two nodes were equal at the end.
        round_trips: The number of requests for tree nodes.
        nodes: The number of received tree nodes.
        bytes: The total size of those requests and responses.
        keys_compared: The number of compared entries of both nodes.
        keys_repaired: The number of entries that changed on this node.
        conflicts_detected: The number of changed entries that are in conflict.
        chunks_fetched: The number of chunks that were downloaded for them.
        peer_asked: Whether the peer was asked to repair itself from this node.
        error: The reason for the failure.
    """

    node_id: int
    ok: bool
    equal: bool = False
    round_trips: int = 0
    nodes: int = 0
    bytes: int = 0
    keys_compared: int = 0
    keys_repaired: int = 0
    conflicts_detected: int = 0
    chunks_fetched: int = 0
    peer_asked: bool = False
    error: str | UnsetType = UNSET


class SkippedPeer(msgspec.Struct, frozen=True):
    """A peer that was skipped, with the reason."""

    node_id: int
    state: str
    reason: str


class RepairReply(msgspec.Struct, frozen=True, kw_only=True):
    """The results of a repair with the peers.

    Attributes:
        results: The result for each peer that was contacted.
        skipped: The peers that were skipped because their connections are not active.
        root_hash: The hex root of this node's live tree at the end.
    """

    results: list[RepairResult]
    skipped: list[SkippedPeer]
    root_hash: str
