"""Decides whether a file counts as deleted because another node deleted it.

`cluster.members.absence` calls this before any exchange, for a node that was offline for a long
time or that joins another cluster with its files. After that, causality decides (`core.merge`).

A deletion applies only to nodes that could have received it. Nodes in different clusters could not
communicate, so a deletion on one does not automatically apply to the other (``apart``):

    the other node has         it knew the file    apart    outcome
    ------------------         ----------------    -----    -------
    nothing                    no                           kept: that node never had the file
    nothing                    yes                          a user decides: the file was deleted
                                                            there, and the tombstone is gone
    a deletion that does not                                kept, possibly as a conflict
    replace the file
    any other deletion                             no       deleted
    any other deletion                             yes      a user decides
"""

from enum import Enum

from aeorsync.core.merge import join, visible_versions
from aeorsync.core.replication.knowledge import Knowledge, knows_all_versions
from aeorsync.core.versions import Entry


class FileOutcome(Enum):
    """The outcome for a file that another node does not have."""

    KEPT = "stays"
    DELETED = "deleted"
    USER_DECIDES = "a user decides"


def decide_outcome(
    file: Entry, deletion: Entry | None, known: Knowledge, *, apart: bool
) -> FileOutcome:
    """Decide the outcome for a file that another node does not have.

    ``deletion`` is that node's entry for the path, or None. ``known`` is that node's knowledge.
    ``apart`` is true if the two nodes were in different clusters until now.
    """
    if deletion is None:
        return FileOutcome.USER_DECIDES if knows_all_versions(known, file) else FileOutcome.KEPT
    if visible_versions(join(file, deletion)).is_live:
        return FileOutcome.KEPT
    return FileOutcome.USER_DECIDES if apart else FileOutcome.DELETED
