"""The responses about purges, and a text of purge records that clients compare verbatim."""

from typing import Final

import msgspec

from aeorsync.core.paths import TreePath
from aeorsync.wire.bodies import ListReply
from aeorsync.wire.conflicts import Author

BYTES_DEFERRED: Final = "its bytes go once all nodes have acknowledged the purge"
"""A node has removed all references to the content, and deliberately delays freeing it."""


class UnpurgedPath(msgspec.Struct, frozen=True):
    """A former path of a moved entry, whose versions are not purged.

    Attributes:
        path: The path, with its leading slash.
        is_in_use: Whether the path has an entry now, which purging the path would also remove.
    """

    path: TreePath
    is_in_use: bool


class PurgedReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """The scope of a purge.

    Attributes:
        id: The id in `GET /system/purges`. Null for a dry run.
        path: The purged path.
        files: Number of files and symlinks, including deleted ones.
        contents: Number of distinct contents in their current and past versions.
        snapshots: Names of the snapshots and forks that contain any of them.
        copies: The first 100 other paths with one of these contents. They are not purged.
        seen: A fingerprint of everything that was found.
        earlier_paths: The first 100 paths from before a move that still hold versions. Absent if
            there are none.
        conflicts: With ``old_versions``, the first 100 files that have several current contents,
            all of which are kept. Absent if there are none.
        later_paths: The first 100 paths of items that were moved away. They lose their versions
            and trash from before the move. Absent if there are none.
        current_copies: The ``copies`` that have such a content now. Absent if there are none.
    """

    id: str | None
    path: str
    files: int
    contents: int
    snapshots: list[str]
    copies: list[TreePath]
    seen: str
    earlier_paths: list[UnpurgedPath] = []
    conflicts: list[TreePath] = []
    later_paths: list[TreePath] = []
    current_copies: list[TreePath] = []


class PurgingNode(msgspec.Struct, frozen=True):
    """The progress of a purge on one node.

    Attributes:
        node_id: Id of the node.
        name: Name of the node, or null if unknown.
        done: Whether the node has removed all purged data.
        left: The work that remains or that the node is waiting for. Null if it has not reported.
        is_linked: Whether the responding node can currently reach the node.
        is_older: Always false.
    """

    node_id: int
    name: str | None
    done: bool
    left: str | None
    is_linked: bool
    is_older: bool


class PurgeState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The status of a purge.

    Attributes:
        id: Permanent id of the purge.
        path: The purged path.
        purged_at: Time of the purge, in milliseconds since the Unix epoch.
        author: Who requested the purge, or null if unknown.
        entries: Number of files and folders now at the path. They were written after the purge, or
            on another node before it learned of the purge.
        nodes: The cluster members, except those that peer connection filters exclude from the
            path.
        old_versions: Whether only old versions were purged. Absent if everything was.
        unacknowledged: The names of the members whose acknowledgement some content still waits
            for. Absent if there are none.
    """

    id: str
    path: str
    purged_at: int
    author: Author | None
    entries: int
    nodes: list[PurgingNode]
    old_versions: bool = False
    unacknowledged: list[str] = []


class PurgesReply(ListReply, frozen=True):
    """A list of purges, newest first."""

    items: list[PurgeState]
