"""The responses that show which nodes store which content, and their progress in fetching it."""

import msgspec

from aeorsync.core.policies import Copies
from aeorsync.wire.bodies import ListReply
from aeorsync.wire.members import LeavingState


class Moves(msgspec.Struct, frozen=True):
    """This node's progress in fetching the content that belongs on it.

    Attributes:
        is_complete: Whether this node has all content that belongs on it.
        lacking: The number of files that remain to be fetched, as far as known.
        lacking_bytes: The total size of those files.
        paths: The paths of the first of those files, excluding system records.
        fetched: The number of files that were fetched since the node started.
        fetched_bytes: The total size of the fetched files.
        bytes_per_s: The transfer rate of the latest files.
        spare: The number of local files that belong on other nodes, as of the last scan.
        spare_bytes: The total size of those files.
        problem: Why the remaining files could not be fetched; None if there is no problem.
        lacks_space: Whether the disk has no room for some files of which this node is a holder.
    """

    is_complete: bool = True
    lacking: int = 0
    lacking_bytes: int = 0
    paths: list[str] = []
    fetched: int = 0
    fetched_bytes: int = 0
    bytes_per_s: int = 0
    spare: int = 0
    spare_bytes: int = 0
    problem: str | None = None
    lacks_space: bool = False

    @property
    def recovery_message(self) -> str:
        """The public status message of a node that was started without some of its packs."""
        lost = "it was started without some of its packs"
        if not self.lacking:
            return f"{lost}, and is checking which files are missing"
        because = "" if self.problem is None else f"; {self.problem}"
        return f"{lost}, and is fetching their contents: {self.lacking} files are missing{because}"

    @property
    def recovery_advice(self) -> str:
        """The `recovery_message` for an administrator, with paths and what to do."""
        text = self.recovery_message
        if self.paths:
            text += f" ({', '.join(self.paths)})"
        if self.problem:
            text += ". Put the packs back, upload these files again, or delete them"
        return text


class PartitionState(msgspec.Struct, frozen=True):
    """The nodes that store the files of one partition.

    Attributes:
        partition: The partition number, from 0 to 270. A file's path determines its partition.
        owner: The first holder, or null if no node participates.
        holders: Ids of the nodes that store the partition.
    """

    partition: int
    owner: int | None
    holders: list[int]


class NodeShare(msgspec.Struct, frozen=True):
    """The partitions that one node stores.

    Attributes:
        node_id: Id of the node.
        name: Name of the node, or null if unknown.
        copies: Number of partitions that it holds.
        owned: Number of those partitions that it owns.
    """

    node_id: int
    name: str | None
    copies: int
    owned: int


class FolderPlacement(msgspec.Struct, frozen=True):
    """The placement of files in the folders with the same ``copies`` and ``zones``.

    Attributes:
        folders: The folders, in the form ``/photos/**``.
        copies: Number of nodes that store each file, or ``all``.
        zones: The zones of those nodes. Empty for all zones.
        digest: A digest that is equal on two nodes if they agree on the holders.
        nodes: The participating nodes.
        partitions: All partitions, or only that of the requested path.
    """

    folders: list[str]
    copies: Copies
    zones: list[str]
    digest: str
    nodes: list[NodeShare]
    partitions: list[PartitionState]


class PlacementReply(ListReply, frozen=True):
    """The placement of file content. There are at most 101 items.

    Attributes:
        moves: The data that the responding node still has to fetch, and the data that it may drop.
        failed: Ids of the nodes that have been offline for so long that others store their copies.
        leaving: Ids of the nodes that are leaving the cluster.
        complete: Ids of the nodes that store everything, because their peer connections are
            configured manually.
        is_here: Whether the responding node has all data of the requested file. Null if no file
            was requested or it does not exist.
        full: Ids of the nodes that have been full for so long that others also store their copies.
    """

    items: list[FolderPlacement]
    moves: Moves
    failed: list[int]
    leaving: list[int]
    complete: list[int]
    is_here: bool | None = None
    full: list[int] = msgspec.field(default_factory=list)


class NodeWork(msgspec.Struct, frozen=True):
    """The placement progress of one node.

    Attributes:
        node_id: Id of the node.
        moves: The data that it still has to fetch, and the data that it may drop.
        leaving: Whether it is leaving, and its progress.
    """

    node_id: int
    moves: Moves
    leaving: LeavingState


class WorkReply(msgspec.Struct, frozen=True):
    """The progress of all reachable nodes that support placement, the responding node first."""

    items: list[NodeWork]
