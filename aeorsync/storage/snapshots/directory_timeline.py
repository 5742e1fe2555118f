"""Builds one page of the timeline of a directory.

A page contains as many complete entries as a bounded amount of work can find, and at least one. In
a large directory, a page may therefore be shorter than requested. Only paths that the API key may
read are included or counted as work.
"""

import sys
from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import islice, takewhile
from typing import Final, NamedTuple

from aeorsync.core import temporary_names
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, from_key, is_inside, to_key
from aeorsync.core.timeline.changes import MAX_GAP_MS, FileChange, pair_renames
from aeorsync.core.timeline.grouping import ChangeGroup, group_changes
from aeorsync.core.versions import Kind
from aeorsync.storage.snapshots.change_reader import ChangeReader
from aeorsync.storage.tree.move_records import moved_to
from aeorsync.storage.tree.views import View

FIRST_VERSIONS: Final = 1000
"""Past versions that are read before the first attempt to fill a page."""
PAGE_WORK: Final = 100_000
"""Work limit after which a partial page is returned. An entry costs 1, a past version 4."""
_VERSION_WORK: Final = 4
_GROWTH: Final = 3
_SAMPLES: Final = 8
_SAMPLED_MS: Final = 10_000


class TimelinePage(NamedTuple):
    """Entries of a timeline, newest first."""

    groups: list[ChangeGroup]
    has_more: bool  # whether older entries may exist


def timeline_page(
    view: View,
    directory: TreePath,
    access: Access,
    limit: int,
    before_ms: int | None = None,
    *,
    check: Callable[[], object] = lambda: None,
) -> TimelinePage | None:
    """Return the newest entries before a time, or None if the directory is unknown.

    ``check`` is called periodically and may raise an exception to cancel the work. Blocking.
    """
    before_ms = sys.maxsize if before_ms is None else before_ms
    # The second half of a rename may lie after that time.
    reader = ChangeReader(view, directory, access, before_ms + MAX_GAP_MS)
    if not reader.path_count and not _is_directory(view, directory, access):
        return None
    reader.read_more(FIRST_VERSIONS, check)
    while reader.horizon >= before_ms and not reader.is_finished:  # no entry can be complete yet
        reader.read_more(FIRST_VERSIONS, check)
    while True:
        horizon = reader.horizon
        paired = pair_renames(reader.changes(horizon - MAX_GAP_MS))
        changes = [one for one in paired if one.when < before_ms]
        groups = group_changes(
            _mark_moves_out_as_renames(view, directory, access, changes), reader.file_count
        )
        found = list(islice(groups, limit + 1))
        complete = _complete_groups(found, horizon)
        work = reader.path_count + _VERSION_WORK * reader.version_count
        if reader.is_finished or len(complete) >= limit or (complete and work >= PAGE_WORK):
            page = (complete or found[:1])[:limit]
            return TimelinePage(page, bool(page) and (horizon > 0 or len(found) > len(page)))
        reader.read_more(max(FIRST_VERSIONS, (_GROWTH - 1) * reader.version_count), check)


def _complete_groups(groups: list[ChangeGroup], horizon: int) -> list[ChangeGroup]:
    """Return the newest groups to which no change up to the horizon can belong."""
    after = list(takewhile(lambda one: one.start_ms > horizon, groups))
    while horizon and after and not after[-1].has_known_start:
        if after[-1].start_ms - horizon > MAX_GAP_MS:
            break
        after.pop()
    return after


def _is_directory(view: View, path: TreePath, access: Access) -> bool:
    """Whether a path is or was a directory that is visible to the API key."""
    may_read_inside = access.may_list(path) and access.may_inside(path, Op.READ)
    if not (may_read_inside or access.may(path, Op.READ)):
        return False
    if path == ROOT:
        return True
    entry = view.entry(to_key(path))
    last = None if entry is None else visible_versions(entry).winner
    return last is not None and last.kind == Kind.DIRECTORY and not last.is_purge


def _mark_moves_out_as_renames(
    view: View, directory: TreePath, access: Access, changes: list[FileChange]
) -> list[FileChange]:
    """Return the changes, with a rename in place of each deletion caused by a move out.

    Deletions that are close in time are sampled. Each deletion is looked up only if the samples
    disagree.
    """
    if directory == ROOT:
        return changes

    def is_moved(deletion: FileChange) -> bool:
        move = moved_to(view, from_key(deletion.key))
        return (
            move is not None
            and abs(move.when_ms - deletion.when) <= MAX_GAP_MS
            and not is_inside(move.target, directory)
            and not temporary_names.is_in_trash(move.target)
            and access.may(move.target, Op.READ)
        )

    result = [one for one in changes if one.action != "deleted"]
    if len(result) == len(changes):
        return changes
    periods: defaultdict[int, list[FileChange]] = defaultdict(list)
    for one in changes:
        if one.action == "deleted":
            periods[one.when // _SAMPLED_MS].append(one)
    for deletions in periods.values():
        verdicts = set(map(is_moved, _sample_changes(deletions)))
        if verdicts == {False}:
            result += deletions
        else:
            result += [
                FileChange(one.when, one.key, "renamed", one.author)
                if verdicts == {True} or is_moved(one)
                else one
                for one in deletions
            ]
    return result


def _sample_changes(changes: Sequence[FileChange]) -> Sequence[FileChange]:
    return changes[:: max(1, len(changes) // _SAMPLES)]
