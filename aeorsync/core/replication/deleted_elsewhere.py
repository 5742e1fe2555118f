"""Decides whether a file counts as deleted since another node has deleted it. Pure.

`cluster.members.absence` asks this for a node that was away for long, or joins another cluster
with its files, before it exchanges anything. From then on causality decides (`core.merge`).

A deletion counts where its author could be heard. Two nodes that were in different clusters could
not hear each other, so what one deleted is no deletion on the other (`apart`):

    the other node has         it knew the file    apart    then
    ------------------         ----------------    -----    ----
    nothing                    no                           it stays: that node never had it
    nothing                    yes                          somebody decides: it was deleted there,
                                                            and the deletion has been forgotten
    a deletion that does not                                it stays, perhaps as a conflict
    replace the file
    another deletion                               no       it is deleted
    another deletion                               yes      somebody decides
"""

from enum import Enum

from aeorsync.core.merge import join, visible_versions
from aeorsync.core.replication.knowledge import Knowledge, knows
from aeorsync.core.versions import Entry


class Fate(Enum):
    """What becomes of a file."""

    STAYS = "stays"
    DELETED = "deleted"
    ASKED = "somebody decides"


def fate_of(file: Entry, deletion: Entry | None, known: Knowledge, *, apart: bool) -> Fate:
    """Decide what becomes of a file that another node does not have.

    ``deletion`` is what that node has in its place, None for nothing, and ``known`` what it knows.
    ``apart`` says whether the two were in different clusters until now.
    """
    if deletion is None:
        return Fate.ASKED if knows(known, file) else Fate.STAYS
    if visible_versions(join(file, deletion)).is_live:
        return Fate.STAYS
    return Fate.ASKED if apart else Fate.DELETED
