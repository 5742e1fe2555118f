"""Builds one page of the timeline of a directory.

A page contains as many complete entries as a bounded amount of work can find, and at least one. In
a large directory, a page may therefore be shorter than requested. Only paths that the API key may
read are included or counted as work.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice, takewhile
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.core import temporary_names
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.dicts import group_pairs
from aeorsync.core.paths import ROOT, TreePath, from_key, is_inside, parent_key, to_key
from aeorsync.core.timeline.changes import MAX_GAP_MS, FileChange, pair_renames
from aeorsync.core.timeline.grouping import ChangeGroup, group_changes
from aeorsync.node.storage.snapshots.change_reader import VERSION_WORK, ChangeReader
from aeorsync.node.storage.snapshots.trash import Trash
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.move_records import moved_from, moved_to, winning_version
from aeorsync.node.storage.tree.views import View

FIRST_VERSIONS: Final = 1000
"""Past versions that are read before the first attempt to fill a page."""
PAGE_WORK: Final = 15_000
"""The `ChangeReader.work` after which a partial page is returned."""
_SKIP_DIVISOR: Final = 4
"""An old page may add this part of the work that it took to skip the later changes."""
_MAX_EARLIER_PATHS: Final = 8
_SAMPLES: Final = 50
_SAMPLED_MS: Final = 10_000


class TimelinePage(NamedTuple):
    """Entries of a timeline, newest first."""

    groups: list[ChangeGroup]
    has_more: bool  # whether older entries may exist


class _ReaderAcrossMoves:
    """A `ChangeReader` of a directory, and of each earlier path for the time that it was there."""

    def __init__(
        self,
        whereabouts: Whereabouts,
        directory: TreePath,
        before_ms: int,
        check: Callable[[], object],
    ) -> None:
        view = whereabouts.view
        self._whereabouts = whereabouts
        own = ChangeReader(view, directory, whereabouts.access, before_ms, check)
        self._starts = {own: 0}
        for path, start_ms, end_ms in islice(
            _earlier_stays(whereabouts, directory), _MAX_EARLIER_PATHS
        ):
            access = whereabouts.access_at(end_ms)
            reader = ChangeReader(view, path, access, min(before_ms, end_ms + 1), check)
            self._starts[reader] = start_ms
        self.file_count = own.file_count
        self.path_count = sum(reader.path_count for reader in self._starts)

    @property
    def work(self) -> int:
        return sum(reader.work for reader in self._starts)

    @property
    def horizon(self) -> int:
        return self._latest().horizon

    @property
    def is_finished(self) -> bool:
        return self._latest().is_finished

    def read_more(self, versions: int) -> None:
        self._latest().read_more(versions)

    def changes(self, since_ms: int) -> list[FileChange]:
        changes = []
        for reader, start_ms in self._starts.items():
            changes += reader.changes(max(since_ms, start_ms))
        if len(self._starts) > 1:  # one path may be inside another
            changes = list(dict.fromkeys(changes))
        if self._whereabouts.access.is_unrestricted:
            return changes
        return list(filter(self._is_readable, changes))

    def _is_readable(self, change: FileChange) -> bool:
        # An arrival begins a state, so the files that came with a renamed share belong to it.
        until_ms = change.when + 1 if change.action in {"added", "restored"} else change.when
        return self._whereabouts.could_read(from_key(change.key), until_ms, change.created)

    def _latest(self) -> ChangeReader:
        unread = (reader for reader, start in self._starts.items() if reader.horizon >= start)
        return max(unread, key=lambda reader: reader.horizon)


def _earlier_stays(
    whereabouts: Whereabouts, directory: TreePath
) -> Iterator[tuple[TreePath, int, int]]:
    """Yield the earlier paths of a directory and of the shares in it, with their start and end."""
    access = whereabouts.access
    if not access.may_list(directory):
        return
    for move in whereabouts.readable(Trash(whereabouts).moves_to(directory)):
        if not is_inside(move.source, directory):
            yield move.source, move.source_created, whereabouts.left_ms(move)
    shares = {share for part in access.alternatives for share in part.former_shares}
    for share, stays in sorted(shares):
        if share != directory and is_inside(TreePath(share), directory):
            for path, start_ms, end_ms in reversed(stays):
                if is_inside(TreePath(path), directory) and not access.may_read(path):
                    yield TreePath(path), start_ms, end_ms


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
    whereabouts = Whereabouts(view, access)
    recorded_target = partial(_recorded_target, whereabouts)
    # The second half of a rename may lie after that time.
    reader = _ReaderAcrossMoves(whereabouts, directory, before_ms + MAX_GAP_MS, check)
    if not reader.path_count and not _is_directory(view, directory, access):
        return None
    reader.read_more(FIRST_VERSIONS)
    skipped = 0
    while reader.horizon >= before_ms and not reader.is_finished:  # no entry can be complete yet
        reader.read_more(FIRST_VERSIONS)
        skipped = reader.work
    while True:
        horizon = reader.horizon
        paired = pair_renames(reader.changes(horizon - MAX_GAP_MS), recorded_target)
        changes = [one for one in paired if one.when < before_ms]
        _attribute_moves_in(view, changes)
        groups = group_changes(
            _mark_moves_out_as_renames(whereabouts, directory, changes), reader.file_count
        )
        found = list(islice(groups, limit + 1))
        complete = _complete_groups(found, horizon)
        work = reader.work - skipped
        is_over_limit = work >= PAGE_WORK + skipped // _SKIP_DIVISOR
        if reader.is_finished or len(complete) >= limit or (complete and is_over_limit):
            page = (complete or found[:1])[:limit]
            return TimelinePage(page, bool(page) and (horizon > 0 or len(found) > len(page)))
        # Growing steps keep the cost of the repeated grouping in proportion.
        reader.read_more(max(FIRST_VERSIONS, max(work, len(changes)) // VERSION_WORK))


def _recorded_target(whereabouts: Whereabouts, deletion: FileChange) -> bytes | None:
    move = whereabouts.departure(from_key(deletion.key), deletion.created)
    return None if move is None else to_key(move.target)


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
    if not (may_read_inside or access.may_read(path)):
        return False
    if path == ROOT:
        return True
    last = winning_version(view, to_key(path))
    return last is not None and last.is_folder and not last.is_purge


def _attribute_moves_in(view: View, changes: list[FileChange]) -> None:
    """Attribute each addition caused by a move to who moved the file, not to who wrote it.

    Only one of the existing files that arrived in a folder at the same time is looked up.
    """
    movers: dict[tuple[int, bytes], int | None] = {}
    for at, one in enumerate(changes):
        if one.action != "added" or one.created >= one.when:
            continue
        batch = one.when, parent_key(one.key)
        if batch not in movers:
            move = moved_from(view, from_key(one.key), one.created)
            movers[batch] = (
                move.author if move and abs(move.when_ms - one.when) <= MAX_GAP_MS else None
            )
        if (mover := movers[batch]) is not None:
            changes[at] = replace(one, author=mover)


def _mark_moves_out_as_renames(
    whereabouts: Whereabouts, directory: TreePath, changes: list[FileChange]
) -> list[FileChange]:
    """Return the changes, with a rename in place of each deletion caused by a move out.

    Deletions that are close in time are sampled. Each deletion is looked up only if the samples
    disagree.
    """
    if directory == ROOT:
        return changes

    def is_moved(deletion: FileChange) -> bool:
        path = from_key(deletion.key)
        move = whereabouts.departure(path, deletion.created) or moved_to(whereabouts, path)
        return (
            move is not None
            and abs(move.when_ms - deletion.when) <= MAX_GAP_MS
            and not is_inside(move.target, directory)
            and not temporary_names.is_in_trash(move.target)
            and whereabouts.may_follow(move)
        )

    result = [one for one in changes if one.action != "deleted"]
    if len(result) == len(changes):
        return changes
    periods = group_pairs(
        (one.when // _SAMPLED_MS, one) for one in changes if one.action == "deleted"
    )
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
