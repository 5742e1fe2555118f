"""Finds the version from which the sides of a conflict diverged, or none if that is uncertain.

A merge needs the *latest* common ancestor. With an older one, a line that was added before the
fork and removed after it would come back. The versions that both sides had seen are *common*. The
minimum of the sides' vectors covers exactly those, and its dots are the *tips*. The first rule
that applies gives the ancestor:

1. All sides were edited from the same content: that content.
2. A side was edited directly from the common versions: the content that it was edited from. There
   are none if the side was edited at an earlier path of the file.
3. A side contains a merge of the newest tip with other common versions: that merge. This happens
   when two nodes merged the same conflict.
4. The newest retained tip, if no tip is missing or a version that is not common directly replaced
   it. After a node was restored from a backup, a missing tip may lie between the two.

Rules 3 and 4 fail if the sides also diverged from a tip that is concurrent with the result.
Retained versions have lost their vectors, so this module works with their dots, stamps and bases.
A save that arrives after a merge has replaced the edited version has no base. The next merge
therefore records where each of its sides branched off (`Lineage.branch_points`).
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from itertools import combinations, takewhile
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.versions import (
    EMPTY_CONTENT_HASH,
    MERGED_BASE,
    UNMERGED_BASE,
    Dot,
    Entry,
    Kind,
    Vector,
    Version,
    covers,
)

_stamp = attrgetter("stamp", "dot")


class MergeOrder(NamedTuple):
    """The sides of a conflict, in the order in which they can be merged."""

    sides: list[Version]
    ancestors: list[Version]  # one for each side but the first


@dataclass(frozen=True, slots=True)
class Lineage:
    """What a node knows about the current and earlier versions of one path."""

    versions: Mapping[Dot, Version]
    # Further versions that can supply content, but whose stamps are lost.
    undated: Mapping[Dot, Version]
    resolved: Mapping[Dot, Sequence[Dot]]  # for each resolution, the sides that it replaced
    # For each replaced version, the tombstones that retain it. Each was written right after
    # a version that replaced it, in the same incarnation.
    tombstones: Mapping[Dot, Sequence[Version]]
    merged_from: Mapping[Dot, Dot]  # for each merge, the ancestor that it used
    branched_from: Mapping[Dot, Sequence[Dot]]  # the recorded `branch_points` of merged sides
    # Versions whose successor was edited from a later version that its node did not have.
    indirectly_replaced: Collection[Dot] = ()

    def merge_order(self, sides: Sequence[Version]) -> MergeOrder | None:
        """Return an order in which each side has an ancestor in common with those before it.

        Any side may have to come first. For example, a merge must precede two edits of its sides.
        """
        is_restored = self.is_restored(sides)
        if is_restored and (used := self._ancestor_of_undone_merge(sides)):
            return MergeOrder(list(sides), [used] * (len(sides) - 1))
        for first in sides:
            order = [first, *(side for side in sides if side is not first)]
            if ancestors := self._ancestors(order, is_restored=is_restored):
                return MergeOrder(order, ancestors)
        return None

    def _ancestors(self, sides: Sequence[Version], *, is_restored: bool) -> list[Version] | None:
        found = []
        for count in range(1, len(sides)):
            group = sides[: count + 1]
            common = _common(Entry(tuple(sides[:count])).context, sides[count].context)
            if len({side.base for side in group}) == 1 and is_content_base(group[0].base):
                ancestor = self._with_content(group[0].base, common)
            else:
                ancestor = None if is_restored else self._find(group, common)
            if ancestor is None or not ancestor.is_live_file:
                return None
            found.append(ancestor)
        return found

    def are_new_files(self, sides: Sequence[Version]) -> bool:
        """Whether the sides were created independently, and the largest may replace the others.

        A side that has shrunk may have lost the very lines that the largest one seems to add.
        """
        for one, other in combinations(sides, 2):
            common = _common(one.context, other.context)
            tips = [self.versions[dot] for dot in common if dot in self.versions]
            if common and not (tips and max(tips, key=_stamp).deleted):
                return False
        *smaller, _ = sorted(sides, key=lambda side: side.content.size)
        return not self.is_restored(sides) and all(map(self._has_only_grown, smaller))

    def _has_only_grown(self, side: Version) -> bool:
        seen = (one for one in self.versions.values() if covers(side.vector, one.dot))
        earlier = sorted(seen, key=_stamp, reverse=True)
        sizes = [one.content.size for one in takewhile(lambda one: not one.deleted, earlier)]
        return bool(earlier or not side.vector) and max(sizes, default=0) <= side.content.size

    def merged_sides(self, is_client_merge: Callable[[Dot], bool]) -> set[Dot]:
        """Return the versions that a merge has replaced."""
        merges = {*self.merged_from, *(dot for dot, one in self.versions.items() if one.is_merge)}
        merges.update(filter(is_client_merge, self.resolved))
        return {side for merge in merges for side in self.resolved.get(merge, ())}

    def branch_points(self, sides: Sequence[Version]) -> list[tuple[Version, Version]]:
        """Return each side with the newest version that it shares with another side.

        A side is omitted if its base already names that version.
        """
        found = []
        for side in sides:
            others = Entry(tuple(one for one in sides if one is not side))
            common = _common(side.context, others.context)
            tips = (self.versions[dot] for dot in common if dot in self.versions)
            tip = max(tips, key=_stamp, default=None)
            if tip is not None and not side.is_merge and side.base != tip.content.hash:
                found.append((side, tip))
        return found

    def is_restored(self, sides: Sequence[Version]) -> bool:
        """Whether an undo, a restore or a move made this conflict.

        An undo rewrites the sides with their old stamps. Other recreated sides, and those of an
        undone merge, are marked, unless they date from before merges existed.
        """
        common = reduce(_common, (side.context for side in sides))
        written = [one for one in self.versions.values() if not self._is_rewritten_winner(one)]
        uses = Counter(map(_origin, written))
        return any(
            one.base == UNMERGED_BASE or uses[_origin(one)] > 1
            for one in _not_common(written, sides, common)
        )

    def _is_rewritten_winner(self, version: Version) -> bool:
        """Whether a version continues one side of a conflict after another side was discarded."""
        return any(_origin(side) == _origin(version) for side in self._sides_of(version.dot))

    def _sides_of(self, resolution: Dot) -> list[Version]:
        return [self.versions[dot] for dot in self.resolved.get(resolution, ())]

    def _ancestor_of_undone_merge(self, sides: Sequence[Version]) -> Version | None:
        for merge, used in self.merged_from.items():
            if {*map(_origin, self._sides_of(merge))} == {*map(_origin, sides)}:
                return self.versions.get(used) or self.undated.get(used)
        return None

    def _with_content(self, content_hash: bytes, common: Vector) -> Version | None:
        """Return a file with this content: preferably a common one, and then the newest."""
        found = [
            one
            for one in {**self.undated, **self.versions}.values()
            if one.content.hash == content_hash and one.kind == Kind.FILE
        ]
        best = max(found, key=lambda one: (covers(common, one.dot), _stamp(one)), default=None)
        return None if best is None else replace(best, deleted=False)

    def _find(self, sides: Sequence[Version], common: Vector) -> Version | None:
        """Apply rules 2 to 4."""
        bases = {
            side.base
            for side in sides
            if side.vector == common and is_content_base(side.base)
            if side.dot not in self.resolved
        }
        if not common:
            bases.discard(EMPTY_CONTENT_HASH)  # a move marks an emptied side in this way
        if len(bases) > 1:
            return None
        if bases:
            return self._with_content(bases.pop(), common)
        return self._find_from_tips(sides, common)

    def _find_from_tips(self, sides: Sequence[Version], common: Vector) -> Version | None:
        """Apply rules 3 and 4."""
        tips = sorted((self.versions[dot] for dot in common if dot in self.versions), key=_stamp)
        if not tips:
            return None
        later = _not_common(self.versions.values(), sides, common)
        merges = [
            version
            for version in later
            if version.is_merge and tips[-1].dot in self.resolved.get(version.dot, ())
            if all(covers(common, dot) for dot in self.resolved[version.dot])
        ]
        if merges:  # rule 3
            if len({merge.content.hash for merge in merges}) > 1:
                return None
            best = max(merges, key=_stamp)
        else:  # rule 4
            best = tips[-1]
            is_tip_missing = len(tips) != len(common)
            if is_tip_missing and not self._is_fork(best, later, common):
                return None
        return None if self._has_concurrent_fork(best, tips, later) else best

    def _has_concurrent_fork(
        self, ancestor: Version, tips: Sequence[Version], later: Sequence[Version]
    ) -> bool:
        """Whether the sides also diverged from a tip that is not known to precede ``ancestor``."""
        forks = (tip for tip in tips if any(self._is_parent(tip, version) for version in later))
        others = {tip.dot for tip in forks if tip.content.hash != ancestor.content.hash}
        return bool(others) and not others <= self._known_ancestors(ancestor)

    def _is_fork(self, tip: Version, later: Sequence[Version], common: Vector) -> bool:
        """Whether a version that is not common directly replaced a tip.

        A base is no proof of that, because a file can return to an earlier content.
        """
        if tip.dot in self.indirectly_replaced:
            return False
        return any(tip.dot in self.resolved.get(one.dot, ()) for one in later) or any(
            tombstone.incarnation == tip.incarnation
            or tombstone.incarnation not in dict(common)
            or any(covers((tombstone.dot,), one.dot) for one in later)
            for tombstone in self.tombstones.get(tip.dot, ())
        )

    def _is_parent(self, older: Version, newer: Version) -> bool:
        if newer.dot in self.resolved:
            return older.dot in self.resolved[newer.dot]
        return newer.base == older.content.hash and newer.stamp > older.stamp

    def _known_ancestors(self, version: Version) -> set[Dot]:
        """Return the versions that an unbroken chain of retained versions leads back to."""
        found: set[Dot] = set()
        dots, contents = {version.dot}, set[bytes]()
        for one in sorted(self.versions.values(), key=_stamp, reverse=True):
            if one.dot in dots or one.content.hash in contents:
                found.add(one.dot)
                contents.discard(one.content.hash)
                dots.update(self.branched_from.get(one.dot, ()))
                if one.dot in self.resolved:
                    dots.update(self.resolved[one.dot])
                else:
                    contents.add(one.base)
        return found


def is_content_base(base: bytes) -> bool:
    """Whether the ``base`` of a version is the hash of the content that it was edited from."""
    return base not in {b"", MERGED_BASE, UNMERGED_BASE, RESTORED_BASE}


def _common(one: Vector, other: Vector) -> Vector:
    """Return the vector of the versions that both vectors cover."""
    limits = dict(other)
    return tuple((run, min(n, limits[run])) for run, n in one if run in limits)


def _not_common(
    versions: Iterable[Version], sides: Sequence[Version], common: Vector
) -> list[Version]:
    """Return the versions that lead to a side, or are one, and that are not common."""
    seen, shared = dict(Entry(tuple(sides)).context), dict(common)
    return [
        one
        for one in versions
        if shared.get(one.incarnation, 0) < one.n <= seen.get(one.incarnation, 0)
    ]


def _origin(version: Version) -> tuple[int, int]:
    """Return what identifies a version even after it was rewritten with a new dot."""
    return version.stamp, version.node
