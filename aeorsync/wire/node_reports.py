"""The reports in which nodes describe themselves to each other. They are never stored.

``hello`` and ``heartbeat`` events   the sender's `NodeReport`, if it has changed
``POST /sync/node-reports``          `ReportExchange`, in both directions
"""

from typing import Annotated, Final

import msgspec
from msgspec import Meta

from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.limits import MAX_MEMBERS

MAX_WANTED_PARTS: Final = 300
MAX_ENTRIES: Final = 20
_Count = Annotated[int, Meta(ge=0, le=1 << 62)]


class BatchProgress(msgspec.Struct, frozen=True):
    """The progress of the files that a node is transferring now. More may follow.

    Attributes:
        files: Their number. None of them counts as stored until all have arrived.
        size: Their total size in bytes.
        files_left: The number of those that have not arrived.
        bytes_left: The bytes that have not arrived.
        bytes_per_s: The speed, or 0 if it is not known yet.
    """

    files: _Count
    size: _Count
    files_left: _Count
    bytes_left: _Count
    bytes_per_s: _Count


class Shortfall(msgspec.Struct, frozen=True):
    """The files in a node's tree that have too few confirmed copies.

    Attributes:
        files: Their number.
        size: Their total size in bytes.
        text: Where they are and why, without file names.
        is_certain: False if a node that does not report may have them.
        needs_attention: False for the first minute, and if they are in transfer or filtered out.
        holders: The nodes that store the files which the text describes.
        share: The number and the size of those files whose holder with the lowest id is this node.
            The shares of all nodes add up to the cluster's total, also if their trees differ. Null
            if the holders are not certain, or if a file has none.
    """

    files: _Count
    size: _Count
    text: str
    is_certain: bool
    needs_attention: bool
    holders: Annotated[tuple[int, ...], Meta(max_length=MAX_MEMBERS)] = ()
    share: Annotated[tuple[_Count, ...], Meta(min_length=2, max_length=2)] | None = None


class NodeReport(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A node's description of itself.

    Attributes:
        inventory: The digest of the files that it stores completely. Absent until it has counted.
        free: The bytes that files may still take, rounded down to two digits. Absent if unlimited.
        reaches: The members that it has an active connection to. Absent if it reaches all.
        is_full: Whether it has no space for a file that it should store.
        is_rejecting: Whether it rejects changes of a peer.
        is_stuck: Whether it lacks content that belongs on it, and cannot fetch it.
        is_damaged: Whether it has found the content of a current file damaged.
        is_partial: Whether a filter or a one-way connection keeps some changes from it.
        is_paused: Whether automatic sync is off, or a connection is paused.
        is_replica: Whether it sends no files to other nodes.
        receiving: What it is pulling or fetching.
        pushing: What it is pushing, by the id of the receiver.
        backup_at: When its last good backup began, in milliseconds since the Unix epoch.
        backup_lacks: How many files that backup lacks, because only other nodes stored them.
        backup_was_receiving: Whether that backup may lack files that were on their way.
        copies: The fewest copies of a file in its tree.
        shortfall: Its files at risk.
        attention: Its own entries of the attention list.
    """

    inventory: bytes | None = None
    free: _Count | None = None
    reaches: Annotated[tuple[int, ...], Meta(max_length=MAX_MEMBERS)] | None = None
    is_full: bool = False
    is_rejecting: bool = False
    is_stuck: bool = False
    is_damaged: bool = False
    is_partial: bool = False
    is_paused: bool = False
    is_replica: bool = False
    receiving: BatchProgress | None = None
    pushing: dict[int, BatchProgress] = {}
    backup_at: _Count | None = None
    backup_lacks: _Count = 0
    backup_was_receiving: bool = False
    copies: _Count | None = None
    shortfall: Shortfall | None = None
    attention: Annotated[tuple[AttentionItem, ...], Meta(max_length=MAX_ENTRIES)] = ()


class RelayedReport(msgspec.Struct, frozen=True):
    """The report of a third node.

    Attributes:
        node_id: Id of that node.
        age_s: The greatest possible number of seconds since that node confirmed the report.
        report: The report.
    """

    node_id: int
    age_s: _Count
    report: NodeReport


class ReportExchange(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One side of an exchange of reports.

    Attributes:
        report: The sender's report.
        relayed: The reports of the nodes that have no connection with the receiver.
        relayed_digest: A digest of ``relayed``. Heartbeats confirm those reports by repeating it.
        wanted: The digests of the parts of inventories that the sender needs.
        parts: Parts that the receiver has asked for.
        refresh: Whether the receiver should update its report first, because a user is waiting.
    """

    report: NodeReport
    relayed: Annotated[list[RelayedReport], Meta(max_length=MAX_MEMBERS)] = []
    relayed_digest: str = ""
    wanted: Annotated[list[bytes], Meta(max_length=MAX_WANTED_PARTS)] = []
    parts: Annotated[list[bytes], Meta(max_length=MAX_WANTED_PARTS)] = []
    refresh: bool = False
