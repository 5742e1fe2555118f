"""The JSON bodies with which nodes manage their links.

joining the cluster       `JoinRequest`, `JoinReply`
being told to join one    `JoiningRequest`, `JoiningReply`
comparing clocks          `ClockRequest`, `ClockReply`
waking a peer             `WakeRequest`, `WakeReply`
telling it of cycles      `CyclesTold`, `CycleTold`, `Taken`, `CyclesNoted`
``GET /sync/events``      `Hello`, `RootMoved`, `Heartbeat`
settings of a link        `PeerTerms`, `PeerRequest`, `PeerPatch`
end of a link             `LeaveRequest`, `LeaveReply`
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from aeorsync.wire.limits import MAX_CYCLES, MAX_MEMBERS
from aeorsync.wire.sync import NodeId

Count = Annotated[int, Meta(ge=0, le=1 << 43)]
"""A figure of a cycle; the sum over a whole history fits into 63 bits."""


class JoinRequest(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A node that joins the cluster.

    Attributes:
        node_url: Base URL at which the joining node can be reached.
        label: Its name, for people.
        node_id: Its node id; an AeorDB node sends none.
    """

    node_url: str = ""
    label: str | None = None
    node_id: NodeId | None = None


class JoinReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a node needs to join.

    Attributes:
        signing_key: Standard base64 of the cluster's 32-byte Ed25519 seed.
        responding_node_id: Who answers.
        new_peer_node_id: Node id under which the joining node is known here.
        left: Members of a cluster that this one has left; their records do not count.
    """

    signing_key: str
    responding_node_id: int
    new_peer_node_id: int
    left: tuple[NodeId, ...] = ()


class JoiningReply(msgspec.Struct, frozen=True):
    """The two nodes belong to one cluster.

    Attributes:
        address: Base URL of the other node.
        node_id: The other node.
        cluster: Name of the cluster.
        is_restarting: Whether this node takes over the key of that cluster, and answers 503 for a
            moment. False if it belonged to it already, or if the other node joined this cluster.
    """

    address: str
    node_id: int
    cluster: str
    is_restarting: bool


class ClockRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A clock probe.

    Attributes:
        t0: When it was sent, in milliseconds of the clock of the caller.
    """

    t0: int


class ClockReply(msgspec.Struct, frozen=True):
    """The answer to a clock probe.

    Attributes:
        t0: As it was sent.
        t1: When the request was received, by the answering node's clock.
        t2: When the answer was made.
        node_id: The answering node.
        database: Id made with its database.
        version: Version of its software.
    """

    t0: int
    t1: int
    t2: int
    node_id: int
    database: int
    version: str = ""


class WakeRequest(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A peer has news.

    Attributes:
        node_id: The peer.
        repair: Whether its feed may not tell all of it: compare the trees.
    """

    node_id: NodeId
    repair: bool = False


class WakeReply(msgspec.Struct, frozen=True):
    """The node will pull soon.

    Attributes:
        accepted: Always true.
        linked: Whether an active link leads from the answering node to the caller: it pulls, and
            needs no offers.
    """

    accepted: bool = True
    linked: bool = False


class CycleTold(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A cycle that has just ended and had changed something.

    Attributes:
        direction: ``pull`` or ``push``, as the node sees it that ran the cycle.
        duration_ms: How long it took.
        files: Files that changed, deleted ones included.
        skipped: Entries that the receiver knew already.
        bytes: Bytes of the chunks that were transferred, as they were sent.
        error: What was not taken, and why; None for nothing.
    """

    direction: Literal["pull", "push"]
    duration_ms: Count
    files: Count = 0
    skipped: Count = 0
    bytes: Count = 0
    error: str | None = None


class Standing(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """What a node says of its vote on the writes of others.

    Attributes:
        votes: Whether it votes; a node that has just joined does not yet.
        members: Node ids of all members that it knows, without removed ones.
    """

    votes: bool = True
    members: Annotated[list[NodeId], Meta(max_length=MAX_MEMBERS)] = []


class Taken(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """How far a node has taken the changes of the one that it calls, durably and with all files.

    Attributes:
        cursor: The cursor that it got last; None if it could not take everything.
        sync_paths: Globs of the paths that it takes; None for all.
        excludes: Globs of exceptions; None for no exception.
        standing: What it says of its vote.
        hears: Node ids of those whose changes it takes from themselves: it need not be told of
            these at once.
    """

    cursor: str | None
    sync_paths: tuple[str, ...] | None = None
    excludes: tuple[str, ...] | None = None
    standing: Standing = Standing()
    hears: Annotated[list[NodeId], Meta(max_length=MAX_MEMBERS)] = []


class CyclesTold(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Cycles that the calling node ran with the one that it calls.

    Attributes:
        cycles: Those that changed something, oldest first.
        taken: How far it is by now; None if it has not moved.
    """

    cycles: Annotated[list[CycleTold], Meta(max_length=MAX_CYCLES)] = []
    taken: Taken | None = None


class CyclesNoted(msgspec.Struct, frozen=True):
    """They are in the history.

    Attributes:
        noted: How many.
    """

    noted: int


class Hello(msgspec.Struct, frozen=True):
    """The first event, ``hello``: the answering node and its tree; if brief, only ``seq``."""

    node_id: int = 0  # the answering node
    database: int = 0  # id made with its database
    root_hash: str = ""  # hex root of its live tree
    seq: int = 0  # number of the last change in its feed
    version: str = ""  # version of its software


class RootMoved(msgspec.Struct, frozen=True, omit_defaults=True):
    """The event ``root``: the tree changed, so there is something to pull."""

    root_hash: str  # hex root of the live tree
    seq: int  # number of the last change in the feed
    # Whether a client waits until other nodes hold its write: a node that pulls tells at once how
    # far it is.
    awaited: bool = False
    # Nodes that sent all that is new; empty if any of it was made on the telling node.
    via: tuple[int, ...] = ()
    graves_hash: str = ""  # with `via`, the hex root of the tree of its deletions


class ClockTold(msgspec.Struct, frozen=True):
    """Two readings of the sender's clock."""

    intent_time: int  # when the heartbeat was due
    construct_time: int  # when it was made
    node_id: int  # the sender


class Heartbeat(msgspec.Struct, frozen=True):
    """The event ``heartbeat``, sent every 15 s."""

    clock: ClockTold


class PeerTerms(
    msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True
):
    """The settings of a link; omitted ones stay as they are. `cluster.peers.records` checks them.

    Attributes:
        label: Its name, for people, of at most 255 characters; None, the default, for none.
        sync_paths: At most 100 globs of what is exchanged; None, the default, for everything.
            ``/docs``, without a wildcard, means the folder and everything in it.
        excludes: At most 100 globs of what is not exchanged after all; None, the default, for no
            exception.
        direction: ``both``, the default, ``pull`` (this node never offers) or ``push`` (it never
            takes).
        enabled: False pauses the link, over restarts.
        compression: How the peer compresses what it sends: ``zstd``, ``gzip`` or ``none``; None,
            the default, as `--compression` of this node says.
        bandwidth_limit: Thousands of bytes a second for pages and chunks, up to 100 000 000; 0 for
            no limit; None, the default, as `--bandwidth-limit` of this node says.
        start_time: Files last written at this time or before do not come until they are written
            again: text with a zone, or milliseconds since the Unix epoch; None, the default, for
            all files.
    """

    label: str | msgspec.UnsetType | None = msgspec.UNSET
    sync_paths: list[str] | msgspec.UnsetType | None = msgspec.UNSET
    excludes: list[str] | msgspec.UnsetType | None = msgspec.UNSET
    direction: str | msgspec.UnsetType = msgspec.UNSET
    enabled: bool | msgspec.UnsetType = msgspec.UNSET
    compression: str | msgspec.UnsetType | None = msgspec.UNSET
    bandwidth_limit: int | msgspec.UnsetType | None = msgspec.UNSET
    start_time: str | int | msgspec.UnsetType | None = msgspec.UNSET


class PeerRequest(PeerTerms, frozen=True, kw_only=True, omit_defaults=True):
    """A link to make.

    Attributes:
        address: Base URL at which it answers.
        node_id: The node to expect there; None to ask.
    """

    address: str = ""
    node_id: NodeId | None = None


class PeerPatch(PeerTerms, frozen=True, kw_only=True, omit_defaults=True):
    """What to change of a link; what is left out stays, null takes back.

    Attributes:
        address: Base URL at which the peer answers from now on.
    """

    address: str | msgspec.UnsetType = msgspec.UNSET


class JoiningRequest(PeerTerms, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster to join, by one of its nodes, and the settings of the link to that node.

    Attributes:
        address: Base URL of that node.
        key: A root key of that cluster, or a root token.
        merge: Whether a person agreed that two clusters become one.
        verify_tls: False trusts any certificate of that node while it is asked.
        fingerprint: That of the authority of its cluster, where the certificate is not trusted.
    """

    address: str
    key: str
    merge: bool = False
    verify_tls: bool = True
    fingerprint: str | None = None


class LeaveRequest(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A node that has dropped its link.

    Attributes:
        node_id: That node.
        told: The node that is meant; another one that answers at that address by now changes
            nothing.
    """

    node_id: NodeId
    told: NodeId | None = None


class LeaveReply(msgspec.Struct, frozen=True):
    """A link was dropped here, too.

    Attributes:
        removed: Whether there was one.
    """

    removed: bool
