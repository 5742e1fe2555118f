"""Counts recent and planned deletions against the limit of the mass-deletion guard.

Rule *each owner counts separately*: the limit applies to the files of each owner, so that many
shared files do not hide the loss of one's own. It also applies to the whole folder, because the
deletions that it always allows would otherwise be allowed once for each owner.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from typing import Final

import msgspec

from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.dicts import group_pairs
from aeorsync.device.folder.ledger.recent import RecentDeletion
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.remote import RemoteScope

BURST_GAP_MS: Final = 60_000
"""Deletions that follow each other within this time are one event."""
OWN: Final = ""
"""The owner of the files that are in no share."""
_DEFAULT_LIMIT: Final = DeleteLimit()


def owner_of(scope: RemoteScope, shares: AbstractSet[str], directory: str) -> str:
    """Return whose files a directory has: `OWN`, or the server's top folder that it is in."""
    if scope.is_shared(directory) or local.is_within(directory, shares):
        return "/" + scope.absolute(directory).split("/")[1]
    return OWN


class Owners(msgspec.Struct, frozen=True):
    """Whose files are deleted.

    Attributes:
        by_path: The owner of each deleted file. The default is `OWN`.
        totals: How many files each owner has in the folder now.
    """

    by_path: Mapping[str, str] = {}
    totals: Mapping[str, int] = {}

    def owner_at(self, path: str) -> str:
        """Return the owner of a deleted file."""
        return self.by_path.get(path, OWN)

    def total_at(self, path: str) -> int:
        """Return how many files the owner of a deleted file has."""
        return self.totals.get(self.owner_at(path), 0)


class DeletionCount(msgspec.Struct, frozen=True):
    """The unconfirmed deletions on one side: those that still count, and those of this pass."""

    earlier: list[RecentDeletion]
    planned: list[RecentDeletion]

    def exceeded_since(self, limit: DeleteLimit, burst_ms: int) -> int | None:
        """Return the latest time since which too many of the then existing files were deleted.

        Returns None if there is no such time. Times that are not within ``burst_ms`` count only if
        the default limit is exceeded too, because a limit of ten files does not mean ten files a
        day.
        """
        if not self.planned:
            return None
        now = self.planned[0]
        if not limit.allows(len(self.planned), now.total):
            return now.deleted_ms
        added_times = sorted(one.born_ms for one in (*self.earlier, *self.planned))
        deleted_times = sorted(one.deleted_ms for one in self.earlier)
        moments = {(one.deleted_ms, one.total) for one in self.earlier}
        for moment, total in sorted(moments, reverse=True):
            gone = bisect_left(added_times, moment) - bisect_left(deleted_times, moment)
            is_burst = 0 <= now.deleted_ms - moment < burst_ms
            if not (
                limit.allows(gone, total) or (not is_burst and _DEFAULT_LIMIT.allows(gone, total))
            ):
                return moment
        return None

    def of_each_owner(self, owners: Owners) -> list[DeletionCount]:
        """Return the count of each owner who loses files in this pass."""
        earlier = group_pairs((owners.owner_at(gone.path), gone) for gone in self.earlier)
        planned = group_pairs((owners.owner_at(gone.path), gone) for gone in self.planned)
        return [DeletionCount(earlier.get(owner, []), planned[owner]) for owner in sorted(planned)]

    def of_whole_folder(self, owners: Owners) -> DeletionCount:
        """Return the count in which the total of each deletion includes the other owners' files.

        A deletion stores only the total of the file's own owner. The other owners' totals at that
        time are estimated: their present files plus their recent deletions.
        """

        def with_others(gone: RecentDeletion, totals: Counter[str]) -> RecentDeletion:
            others = totals.total() - totals[owners.owner_at(gone.path)]
            return gone._replace(total=gone.total + others)

        present = Counter(owners.totals)
        former = present + Counter(owners.owner_at(gone.path) for gone in self.earlier)
        return DeletionCount(
            [with_others(gone, former) for gone in self.earlier],
            [with_others(gone, present) for gone in self.planned],
        )


def deletions_in_burst(deletions: list[RecentDeletion], moment: int) -> list[RecentDeletion]:
    """Return the deletions from the start of the burst that a moment is in."""
    for time in sorted({one.deleted_ms for one in deletions}, reverse=True):
        if 0 < moment - time < BURST_GAP_MS:
            moment = time
    return [one for one in deletions if one.deleted_ms >= moment]
