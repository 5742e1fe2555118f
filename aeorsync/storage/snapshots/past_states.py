"""Determines which versions a path and its descendants had at a past time.

The first rule that applies to the timeline of a path (`storage.snapshots.timeline`) decides:

    rule                 state at that time                      reason
    ----                 ------------------                      ------
    undated              unknown                                 its versions cannot be placed
    recorded             the versions that had arrived and not   the timeline is exact; more than
                         yet ended                               one version is a conflict
    from a snapshot      a fitting version in a nearby snapshot  versions are thinned after an
                                                                 hour, but snapshots keep theirs
    nearest older        the last retained version before then   it is the best that is left
    absent               none, if deleted or not yet created     a restore removes what came later
    before all retained  unknown                                 a restore must not delete a file
                                                                 whose past has merely expired

Three more rules add what no timeline at the path shows:

    only in a snapshot   that version                            the deletion's record has expired
    unrecorded move      as if the move had been recorded        older nodes record no arrivals
    moved here later     the state at the item's former path     history is shown at the new path,
                                                                 but *history follows the reader*

Blocking.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from aeorsync.core.auth.former_paths import is_in_moved_share
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, from_key, to_key
from aeorsync.core.versions import Entry, Version, decode_entry
from aeorsync.errors import CorruptError
from aeorsync.storage.commit.resolved_conflicts import PastVersion
from aeorsync.storage.snapshots.timeline import Timeline, timelines
from aeorsync.storage.snapshots.trash import Trash
from aeorsync.storage.snapshots.unrecorded_moves import (
    infer_move_times,
    likely_moves,
    likely_source,
)
from aeorsync.storage.snapshots.whereabouts import Whereabouts
from aeorsync.storage.tree.snapshot_records import Snapshot
from aeorsync.storage.tree.views import View

_MAX_MOVES: Final = 8
"""Maximum number of consecutive unrecorded moves that are traced back."""


class PastState(NamedTuple):
    """The live versions of a key at a past time and now, best first."""

    key: bytes
    was: tuple[Version, ...]
    now: tuple[Version, ...]
    written: int = 0  # when `was` was written, in milliseconds since the Unix epoch
    is_known: bool = True  # whether `was` could be determined
    is_exact: bool = True  # False if a later version may have replaced `was` by that time


@dataclass(slots=True)
class _SubtreeState:
    """The state of a path and its descendants at a point in time."""

    # The state of each key that has changed since then.
    states: dict[bytes, PastState] = field(default_factory=dict)
    # The first later version of each file that did not exist then.
    firsts: dict[bytes, PastVersion] = field(default_factory=dict)
    was_empty: bool = True  # whether nothing existed at or below the path


def read_past_states(
    whereabouts: Whereabouts, path: TreePath, when_ms: int, around: Sequence[Snapshot]
) -> dict[bytes, PastState]:
    """Return the past states at a path or, if it was vacant, those of the item that came later.

    Keys that have not changed since then are left out. ``around`` are the nearest snapshots.
    """
    here = _read_subtree_state(whereabouts.view, path, when_ms, around)
    # What had the path before a share moved there is not that share's past.
    is_foreign = is_in_moved_share(whereabouts.access, path, when_ms)
    if path == ROOT or not (here.was_empty or is_foreign):
        return here.states
    states = {key: PastState(key, (), state.now) for key, state in here.states.items()}
    if former := _find_former_place(whereabouts, path, here, when_ms, around):
        _add_former_states(whereabouts, states, path, former, when_ms)
    return states


# The state at one path


def _read_subtree_state(
    view: View, path: TreePath, when_ms: int, around: Sequence[Snapshot]
) -> _SubtreeState:
    subtree = _SubtreeState()
    undated: dict[bytes, Version] = {}
    trees = [view.for_trees(*snapshot.trees) for snapshot in around]
    for key, entry, line in timelines(view, path, when_ms):
        state = _state_at_time(key, entry, line, trees)
        first = line.first_after
        if state.is_known and state.was == state.now and first is None:
            subtree.was_empty &= not state.was
            continue
        subtree.states[key] = state
        if not state.was and first is not None:
            subtree.firsts[key] = first
        elif _is_estimated(entry, line):
            undated[key] = entry.versions[0]
    has_later_snapshot = bool(around) and around[-1].created_at >= when_ms
    if has_later_snapshot:
        subtree.states.update(_find_snapshot_only_files(view, trees[-1], path, when_ms))
    _detect_unrecorded_moves(view, subtree, undated, when_ms)
    subtree.was_empty &= all(state.is_known and not state.was for state in subtree.states.values())
    return subtree


def _state_at_time(key: bytes, entry: Entry, line: Timeline, trees: Iterable[View]) -> PastState:
    """Return the past state of a key. ``trees`` are snapshots from about that time."""
    now = live_sides(entry)
    if line.is_undated:
        return PastState(key, (), now, is_known=False)
    return (
        _recorded_state(key, now, line)
        or _state_from_snapshot(key, now, line, trees)
        or _nearest_older_state(key, now, line)
        or PastState(key, (), now, is_known=_is_known_to_be_absent(line))
    )


def _recorded_state(key: bytes, now: tuple[Version, ...], line: Timeline) -> PastState | None:
    shown = line.visible_at_time()
    if not shown:
        return None
    return PastState(key, tuple(past.version for past in shown), now, shown[0].arrived_ms)


def _state_from_snapshot(
    key: bytes, now: tuple[Version, ...], line: Timeline, trees: Iterable[View]
) -> PastState | None:
    """Return a version that followed the last known one, and that only a snapshot retains."""
    older = None if line.was_deleted else line.replaced
    since_ms = line.deleted_ms if older is None else older.until
    saved = filter(None, (_read_snapshot_versions(tree, key) for tree in trees))
    fitting = [versions for versions in saved if since_ms <= versions[0].updated <= line.when_ms]
    if not fitting:
        return None
    was = max(fitting, key=lambda versions: versions[0].updated)
    return PastState(key, was, now, was[0].updated, is_exact=False)


def _nearest_older_state(key: bytes, now: tuple[Version, ...], line: Timeline) -> PastState | None:
    older = line.replaced
    if line.was_deleted or older is None:
        return None
    return PastState(key, (older.version,), now, older.arrived_ms, is_exact=False)


def _is_known_to_be_absent(line: Timeline) -> bool:
    """Whether a path without a retained version from then certainly had none."""
    first = line.first_after
    if line.deleted_ms or first is None:
        return True
    if first.arrival is not None and first.arrival.is_first:
        return True
    # If the first retained version belongs to an older file, earlier versions may have existed.
    return first.version.created > line.when_ms


def _is_estimated(entry: Entry, line: Timeline) -> bool:
    """Whether the only evidence of a file is a deletion without an arrival record."""
    return (
        len(entry.versions) == len(line.present) == 1
        and line.present[0].version.dot == entry.versions[0].dot
        and line.present[0].end == "deleted"
        and line.present[0].arrival is None
        and not line.ended_ms
    )


def live_sides(entry: Entry) -> tuple[Version, ...]:
    """Return the live versions that readers see in an entry, best first."""
    return tuple(side for side in visible_versions(entry).sides if not side.deleted)


def _read_snapshot_versions(tree: View, key: bytes) -> tuple[Version, ...]:
    """Return the live versions of a key in a snapshot."""
    with suppress(CorruptError):  # the snapshot was deleted a moment ago
        data = tree.live_data(key)
        return () if data is None else live_sides(decode_entry(data))
    return ()


def _find_snapshot_only_files(
    view: View, tree: View, path: TreePath, when_ms: int
) -> Iterator[tuple[bytes, PastState]]:
    """Yield the files that were deleted so long ago that only a snapshot records them."""
    with suppress(CorruptError):
        for key in (to_key(path), *(key for key, _ in tree.walk(path))):
            was = _read_snapshot_versions(tree, key) if view.entry(key) is None else ()
            if was and was[0].updated <= when_ms:
                yield key, PastState(key, was, (), was[0].updated)


# Move detection


def _detect_unrecorded_moves(
    view: View, subtree: _SubtreeState, deleted: Mapping[bytes, Version], when_ms: int
) -> None:
    """Detect files that were moved by older nodes, which do not record arrivals.

    ``subtree`` holds the states without move detection and is updated in place. ``deleted`` holds
    the last version of each deleted file that appears to have existed at that time.
    """
    for key, came in infer_move_times(view, deleted).items():
        if came > when_ms:
            subtree.states[key] = PastState(key, (), ())
            subtree.firsts[key] = PastVersion(deleted[key], deleted[key].updated, "deleted", came)
    unsure = {
        key: first for key, first in subtree.firsts.items() if not subtree.states[key].is_known
    }
    for key, _ in likely_moves(view, unsure):
        subtree.states[key] = subtree.states[key]._replace(is_known=True)


class _FormerPlace(NamedTuple):
    """The path that an item had at a past time, and the state there."""

    path: TreePath
    subtree: _SubtreeState
    is_recorded: bool  # False if a move on the way was only inferred from equal content


def _find_former_place(
    whereabouts: Whereabouts,
    path: TreePath,
    subtree: _SubtreeState,
    when_ms: int,
    around: Sequence[Snapshot],
) -> _FormerPlace | None:
    """Trace the item at a path back through its moves, to the path that it had at a time."""
    view = whereabouts.view
    is_recorded = True
    for _ in range(_MAX_MOVES):
        moves = [move for move in Trash(whereabouts).moves_to(path) if move.when_ms > when_ms]
        source = moves[-1].source if moves else likely_source(view, path, subtree.firsts)
        if source is None:
            return None
        path = source
        is_recorded &= bool(moves)
        subtree = _read_subtree_state(view, path, when_ms, around)
        if subtree.was_empty:
            continue
        if moves and not moves[-1].source_created <= when_ms <= whereabouts.left_ms(moves[-1]):
            return None  # another item had that path then
        return _FormerPlace(path, subtree, is_recorded)
    return None


def _add_former_states(
    whereabouts: Whereabouts,
    states: dict[bytes, PastState],
    path: TreePath,
    former: _FormerPlace,
    when_ms: int,
) -> None:
    """Add the states at an item's former path to ``states``, under the keys of its ``path``."""
    # If only some files came from that folder, its other deletions are unrelated.
    is_whole = former.is_recorded or not whereabouts.view.is_folder(former.path)
    for key, state in former.subtree.states.items():
        if not whereabouts.could_read(from_key(key), when_ms, None):
            continue  # rule *history follows the reader*: what came from a hidden path looks new
        target = to_key(path) + key[len(to_key(former.path)) :]
        if target in states:
            states[target] = state._replace(now=states[target].now)
        elif is_whole and state.was:
            states[target] = state._replace(now=())
