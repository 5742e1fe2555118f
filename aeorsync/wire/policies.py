"""The responses about folder policies, and about the changes that a policy keeps on one node."""

import msgspec

from aeorsync.core.policies import Conflicts, Copies
from aeorsync.wire.bodies import ListReply


class PolicyState(msgspec.Struct, frozen=True):
    """A folder's policy. For each field, the nearest folder that sets it applies.

    Attributes:
        path: The folder, in the form ``/photos/**``.
        consistency: The consistency level of writes. Null if not set.
        conflicts: ``keep``, ``merge`` or ``newest``. Null if not set.
        writers: Ids of the nodes that may change files in the folder, or empty for all nodes. Null
            if not set.
        writer_names: Names of those nodes, or their ids as text. Null if not set.
        copies: Number of nodes that store the content of each file, or ``all``. Null if not set.
        zones: The zones of those nodes, or empty for all zones. Null if not set.
        warnings: Warnings about settings that could lose files.
        keep_versions: How long replaced versions are retained. Null if not set.
    """

    path: str
    consistency: str | None
    conflicts: Conflicts | None
    writers: list[int] | None
    writer_names: list[str] | None
    copies: Copies | None
    zones: list[str] | None
    warnings: list[str]
    keep_versions: str | None = None


class PoliciesReply(ListReply, frozen=True):
    """The policies of all folders, sorted by path.

    Attributes:
        unreadable: Number of policy records that this node cannot read. Their previous settings
            still apply.
    """

    items: list[PolicyState]
    unreadable: int = 0


class PolicyRemoved(msgspec.Struct, frozen=True):
    """The result of removing a folder's policy. The policies of its parents now apply."""

    removed: bool
    path: str


class DivergedPath(msgspec.Struct, frozen=True):
    """A path whose state on this node exists on no other node.

    Attributes:
        path: The path.
        deleted: Whether the path was deleted on this node.
        updated_at: When it was changed, in milliseconds since the Unix epoch.
    """

    path: str
    deleted: bool
    updated_at: int


class DivergedReply(msgspec.Struct, frozen=True):
    """A page of local changes that are not replicated, sorted by path.

    Attributes:
        more: Whether there may be more after ``next``.
        next: Cursor for the next page, or null on the last page.
    """

    items: list[DivergedPath]
    more: bool = False
    next: str | None = None
