"""Decides which replaced versions are expendable, and removes those that are surplus.

Before its retention ends, a version may be thinned out or evicted only if it is *expendable*: its
own author replaced it with an edit, and it is not the last good version. These are never
expendable:

- A version that another author replaced. An author is an API key on one node.
- A deleted file, and the version before it. A deletion does not record who wrote the content.
- A version that a restore, a merge, a move or a copy replaced. It may be the only copy of an edit.
- A restored version, which is the only record of that restore.
- A version that repeats the content of its predecessor, as after ``touch``. Another author may
  have written that content.
- The *last good version* of a file: the latest one that stayed unchanged for `SERIES_GAP_MS`, or
  else the oldest. Ransomware cannot displace it by writing the file repeatedly.

Replaced versions cannot resurrect a deleted file, so each node removes them independently. A
removed version is not fetched again from a peer, because this node has already seen it
(`cluster.pull.plan`). Where a folder limits its copies, even an expired version first waits for
all members (`storage.maintenance.awaited_history`).
"""

from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.core.paths import from_key, parent_key
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.thinning import Span, removable_versions
from aeorsync.core.times import HOUR_MS
from aeorsync.core.versions import MERGED_BASE, UNMERGED_BASE, Entry, Version, decode_entry
from aeorsync.node.storage.commit.replaced_versions import parse
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion
from aeorsync.node.storage.maintenance.awaited_history import AwaitedHistory
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.snapshot_records import REPLACED, REPLACED_PATH
from aeorsync.node.storage.tree.views import View

BATCH: Final = 1000
"""Number of versions removed per commit."""
SERIES_GAP_MS: Final = 12 * HOUR_MS
"""Minimum gap between two series of changes to a file."""
_SPECIAL_BASES: Final = frozenset((RESTORED_BASE, MERGED_BASE, UNMERGED_BASE))


class ReplacedVersion(NamedTuple):
    """A replaced version, with the key and encoded entry of the tombstone that stores it."""

    key: bytes
    data: bytes
    past: PastVersion
    is_expendable: bool

    def is_awaited(self, awaited: AwaitedHistory) -> bool:
        """Whether a member may still depend on its content."""
        return awaited.includes(self.key, decode_entry(self.data), self.past.arrived_ms)


def replaced_by_path(view: View) -> Iterator[tuple[bytes, list[ReplacedVersion]]]:
    """Yield each path key that has replaced versions, with those versions, oldest first."""
    rows = view.tombstones(REPLACED_PATH, system=True)
    for folder, of_path in groupby(rows, key=lambda row: parent_key(row[0])):
        path_key, since = folder[len(REPLACED) :], 0
        found: list[tuple[bytes, bytes, PastVersion]] = []
        for key, data in of_path:
            if past := parse(key, data, since):
                since = max(since, past.until)
                found.append((key, data, past))
        if found:
            expendable = _find_expendable([past for _, _, past in found], view.entry(path_key))
            pairs = zip(found, expendable, strict=True)
            yield path_key, [ReplacedVersion(*row, is_expendable) for row, is_expendable in pairs]


def _find_expendable(history: Sequence[PastVersion], current: Entry | None) -> Iterator[bool]:
    """Yield whether each replaced version of a path is expendable."""
    versions = [
        replace(one.version, deleted=True) if one.end == "deleted" else one.version
        for one in history
    ]
    successors = [*((one,) for one in versions[1:]), current.versions if current else ()]
    last_good = _last_good_version(history)
    for past, version, following in zip(history, versions, successors, strict=True):
        is_superseded = bool(following) and all(_is_own_edit(one, version) for one in following)
        yield is_superseded and past is not last_good


def _is_own_edit(successor: Version, version: Version) -> bool:
    """Whether one author wrote the content of both versions, and the successor is an edit."""
    return (
        (successor.author, successor.node) == (version.author, version.node)
        and bool(successor.base)
        and _has_own_content(successor)
        and _has_own_content(version)
    )


def _has_own_content(version: Version) -> bool:
    """Whether the author of a version also wrote its content."""
    is_repeated = version.base == version.content.hash
    return not (version.deleted or is_repeated or version.base in _SPECIAL_BASES)


def _last_good_version(history: Sequence[PastVersion]) -> PastVersion | None:
    """Return the version that a file had before its latest series of changes.

    The gaps between the retained versions cannot show that, because thinning widens them.
    """
    filled = [one for one in history if one.version.content.size]
    lasting = (one for one in reversed(filled) if one.until - one.arrived_ms >= SERIES_GAP_MS)
    return next(lasting, filled[0] if filled else None)


def remove_surplus_versions(repository: Repository) -> int:
    """Remove the surplus replaced versions of all paths and return their number. Blocking."""
    removed = 0
    repository.policies.retry_unreadable()
    awaited = AwaitedHistory(repository)
    awaited.remember()
    with repository.view() as view:
        found = _find_surplus_tombstones(repository, view, awaited)
        while batch := list(islice(found, BATCH)):
            removed += repository.remove_tombstones(batch).result()
    return removed


def _find_surplus_tombstones(
    repository: Repository, view: View, awaited: AwaitedHistory
) -> Iterator[tuple[bytes, Entry]]:
    """Yield the tombstones that store the surplus replaced versions."""
    now_ms = repository.rate_limited_clock.now_ms()
    for path_key, versions in replaced_by_path(view):
        spans = [Span(one.past.arrived_ms, one.past.until) for one in versions]
        keep_ms = 1000 * repository.version_retention_s(from_key(path_key))
        gone = removable_versions(set(spans), now_ms, keep_ms)
        for one, span in zip(versions, spans, strict=True):
            may_go = one.is_expendable or now_ms - span.replaced >= keep_ms
            if span in gone and may_go and not one.is_awaited(awaited):
                yield one.key, decode_entry(one.data)
