"""Decides what may be concluded about stored bytes: that they are lost, or garbage.

Absence is not an act. A proxy answers for a bucket, a disk is not mounted, a copy of the database
runs elsewhere: bytes are not seen then, and nobody has removed them. It depends on whose the place
is in which they have to be:

    the place is             bytes that nobody needs    bytes that it says it lacks, or has damaged
    ------------             -----------------------    -------------------------------------------
    ours alone               are garbage                are lost: they leave the index, and may
                                                        come again
    that of a copy as well   stay                       are lost
    another one's, or it     stay                       are not seen: nothing is changed
    does not answer

What a place that is not ours takes is not kept: a server of buckets that was started without its
disk takes everything, and shows none of it once the disk is back (`is_kept`).

Only the place itself can say that; silence, and the word of somebody in between, are errors before
anybody asks here (`storage.shared.bucket`, `storage.store.packs`).

`is_garbage` is asked by each collection (`Store.objection`) and before a pack is removed from a
bucket; `is_lost` whenever a read, an upload, a check or a rewritten pack meets bytes that are not
as the index says (``_lose`` of each store). One thing needs neither, since it can be taken back:
at the start, a node leaves out what its packs do not hold (`storage.store.origin`).

A place is known by its marks: names that only one history of one database has written there
(`whose`). A copy of a database has all marks that were written before it was made, and none of
those that came later.
"""

from collections.abc import Collection
from enum import Enum, auto


class Place(Enum):
    """Whose a place with stored bytes is."""

    OURS = auto()
    COPIED = auto()
    """Another copy of this database uses it as well."""
    FOREIGN = auto()
    UNKNOWN = auto()
    """It does not answer."""


def is_garbage(place: Place) -> bool:
    """Whether bytes that nobody needs, as far as this database knows, may be removed."""
    return place is Place.OURS


def is_lost(place: Place) -> bool:
    """Whether bytes are lost of which their place says that they are missing or damaged."""
    return place in {Place.OURS, Place.COPIED}


def is_kept(place: Place) -> bool:
    """Whether bytes that a place has just taken will be found there."""
    return place in {Place.OURS, Place.COPIED}


def whose(marks: Collection[str], known: Collection[str], *, is_named: bool) -> Place:
    """Return whose a place is.

    Of the ``marks`` that are there, this database has written the ``known`` ones. ``is_named``
    says whether the place names this node.
    """
    if not is_named:
        return Place.FOREIGN
    return Place.OURS if set(marks) <= set(known) else Place.COPIED
