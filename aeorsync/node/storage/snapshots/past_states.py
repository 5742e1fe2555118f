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
    unrecorded move      as if the move had been recorded        older nodes recorded none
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
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion
from aeorsync.node.storage.snapshots.timeline import Timeline, timelines
from aeorsync.node.storage.snapshots.trash import Trash
from aeorsync.node.storage.snapshots.unrecorded_moves import (
    infer_move_times,
    likely_moves,
    likely_source,
)
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.move_records import Move
from aeorsync.node.storage.tree.snapshot_records import Snapshot
from aeorsync.node.storage.tree.views import View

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
    first_versions: dict[bytes, PastVersion] = field(default_factory=dict)
    was_empty: bool = True  # whether nothing existed at or below the path


def read_past_states(
    whereabouts: Whereabouts, path: TreePath, when_ms: int, nearest_snapshots: Sequence[Snapshot]
) -> dict[bytes, PastState]:
    """Return the past states at a path or, if it was vacant, those of the item that came later.

    Keys that have not changed since then are left out. ``nearest_snapshots`` are the snapshots
    just before and after that time, as far as they exist, oldest first.
    """
    here = _read_subtree_state(whereabouts.view, path, when_ms, nearest_snapshots)
    # What had the path before a share moved there is not that share's past.
    was_share_elsewhere = is_in_moved_share(whereabouts.access, path, when_ms)
    was_in_place = not here.was_empty and not was_share_elsewhere
    if path == ROOT or was_in_place:
        return here.states
    # The item came to this path later. If it was moved here, its past is at its former path.
    states = {key: PastState(key, was=(), now=state.now) for key, state in here.states.items()}
    former = _find_former_location(whereabouts, path, here, when_ms, nearest_snapshots)
    if former is not None:
        _add_former_states(whereabouts, states, path, former, when_ms)
    return states


# The state at one path


def _read_subtree_state(
    view: View, path: TreePath, when_ms: int, nearest_snapshots: Sequence[Snapshot]
) -> _SubtreeState:
    subtree = _SubtreeState()
    # The deletions of files that seem to have existed then, but may have been moved here later.
    estimated: dict[bytes, Version] = {}
    trees = [view.for_trees(*snapshot.trees) for snapshot in nearest_snapshots]
    for key, entry, timeline in timelines(view, path, when_ms):
        state = _state_at_time(key, entry, timeline, trees)
        first = timeline.first_after
        is_unchanged = state.is_known and state.was == state.now and first is None
        if is_unchanged:
            if state.was:
                subtree.was_empty = False
            continue
        subtree.states[key] = state
        if not state.was and first is not None:
            subtree.first_versions[key] = first
        elif _is_estimated(entry, timeline):
            estimated[key] = entry.versions[0]
    has_later_snapshot = bool(nearest_snapshots) and nearest_snapshots[-1].created_at >= when_ms
    if has_later_snapshot:
        subtree.states.update(_find_snapshot_only_files(view, trees[-1], path, when_ms))
    _detect_unrecorded_moves(view, subtree, estimated, when_ms)
    if any(state.was or not state.is_known for state in subtree.states.values()):
        subtree.was_empty = False
    return subtree


def _state_at_time(
    key: bytes, entry: Entry, timeline: Timeline, trees: Iterable[View]
) -> PastState:
    """Return the past state of a key. ``trees`` are snapshots from about that time."""
    now = live_sides(entry)
    if timeline.is_undated:
        return PastState(key, (), now, is_known=False)
    return (
        _recorded_state(key, now, timeline)
        or _state_from_snapshot(key, now, timeline, trees)
        or _nearest_older_state(key, now, timeline)
        or PastState(key, (), now, is_known=_is_known_to_be_absent(timeline))
    )


def _recorded_state(key: bytes, now: tuple[Version, ...], timeline: Timeline) -> PastState | None:
    shown = timeline.visible_at_time()
    if not shown:
        return None
    return PastState(key, tuple(past.version for past in shown), now, shown[0].arrived_ms)


def _state_from_snapshot(
    key: bytes, now: tuple[Version, ...], timeline: Timeline, trees: Iterable[View]
) -> PastState | None:
    """Return a version that followed the last known one, and that only a snapshot retains."""
    if timeline.was_deleted or timeline.replaced is None:
        last_known_ms = timeline.deleted_ms
    else:
        last_known_ms = timeline.replaced.until
    fitting = []
    for tree in trees:
        versions = _read_snapshot_versions(tree, key)
        if versions and last_known_ms <= versions[0].updated <= timeline.when_ms:
            fitting.append(versions)
    if not fitting:
        return None
    was = max(fitting, key=lambda versions: versions[0].updated)
    return PastState(key, was, now, was[0].updated, is_exact=False)


def _nearest_older_state(
    key: bytes, now: tuple[Version, ...], timeline: Timeline
) -> PastState | None:
    older = timeline.replaced
    if timeline.was_deleted or older is None:
        return None
    return PastState(key, (older.version,), now, older.arrived_ms, is_exact=False)


def _is_known_to_be_absent(timeline: Timeline) -> bool:
    """Whether a path without a retained version from then certainly had none."""
    first = timeline.first_after
    if timeline.deleted_ms or first is None:
        return True
    if first.arrival is not None and first.arrival.is_first:
        return True
    # If the first retained version belongs to an older file, earlier versions may have existed.
    return first.version.created > timeline.when_ms


def _is_estimated(entry: Entry, timeline: Timeline) -> bool:
    """Whether the only evidence of a file is a deletion without an arrival record."""
    if len(entry.versions) != 1 or len(timeline.present) != 1:
        return False
    if timeline.ended_ms:
        return False  # the path also has a replaced version
    past = timeline.present[0]
    is_from_entry = past.version.dot == entry.versions[0].dot
    return is_from_entry and past.end == "deleted" and past.arrival is None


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
    with suppress(CorruptError):  # the snapshot was deleted a moment ago
        keys = [to_key(path)]
        keys += (key for key, _ in tree.walk(path))
        for key in keys:
            if view.entry(key) is not None:
                continue  # the key has a timeline
            was = _read_snapshot_versions(tree, key)
            if was and was[0].updated <= when_ms:
                yield key, PastState(key, was, (), was[0].updated)


# Move detection


def _detect_unrecorded_moves(
    view: View, subtree: _SubtreeState, deleted: Mapping[bytes, Version], when_ms: int
) -> None:
    """Detect files that were moved by older nodes, which did not record arrivals.

    ``subtree`` holds the states without move detection and is updated in place. ``deleted`` holds
    the last version of each deleted file that appears to have existed at that time.
    """
    # A deleted file that was moved here after that time did not exist here yet.
    for key, arrived_ms in infer_move_times(view, deleted).items():
        if arrived_ms > when_ms:
            deletion = deleted[key]
            subtree.states[key] = PastState(key, was=(), now=())
            subtree.first_versions[key] = PastVersion(
                deletion, until=deletion.updated, end="deleted", since=arrived_ms
            )
    # A file that was created before its first version at this path has an unknown past. If it was
    # probably moved here, it is known to have been absent.
    unknown = {
        key: first
        for key, first in subtree.first_versions.items()
        if not subtree.states[key].is_known
    }
    for key, _ in likely_moves(view, unknown):
        subtree.states[key] = subtree.states[key]._replace(is_known=True)


class _FormerLocation(NamedTuple):
    """The path that an item had at a past time, and the state there."""

    path: TreePath
    subtree: _SubtreeState
    is_recorded: bool  # False if a move on the way was only inferred from equal content


def _find_former_location(
    whereabouts: Whereabouts,
    path: TreePath,
    subtree: _SubtreeState,
    when_ms: int,
    nearest_snapshots: Sequence[Snapshot],
) -> _FormerLocation | None:
    """Trace the item at a path back through its moves, to the path that it had at a time."""
    view = whereabouts.view
    is_recorded = True
    for _ in range(_MAX_MOVES):
        move = _first_move_since(whereabouts, path, when_ms)
        if move is not None:
            path = move.source
        else:
            source = likely_source(view, path, subtree.first_versions)
            if source is None:
                return None
            path = source
            is_recorded = False
        subtree = _read_subtree_state(view, path, when_ms, nearest_snapshots)
        if subtree.was_empty:
            continue  # the item came to that path later too
        if move is not None and not _was_at_source(whereabouts, move, when_ms):
            return None  # another item had that path then
        return _FormerLocation(path, subtree, is_recorded)
    return None


def _first_move_since(whereabouts: Whereabouts, path: TreePath, when_ms: int) -> Move | None:
    """Return the first recorded move that the item now at a path has made after a time."""
    newest_first = [move for move in Trash(whereabouts).moves_to(path) if move.when_ms > when_ms]
    return newest_first[-1] if newest_first else None


def _was_at_source(whereabouts: Whereabouts, move: Move, when_ms: int) -> bool:
    """Whether a moved item had been created by a time, and had not left the source yet."""
    return move.source_created <= when_ms <= whereabouts.left_ms(move)


def _add_former_states(
    whereabouts: Whereabouts,
    states: dict[bytes, PastState],
    path: TreePath,
    former: _FormerLocation,
    when_ms: int,
) -> None:
    """Add the states at an item's former path to ``states``, under the keys of its ``path``."""
    # If only some files came from that folder, its other deletions are unrelated.
    has_moved_entirely = former.is_recorded or not whereabouts.view.is_folder(former.path)
    for key, state in former.subtree.states.items():
        if not whereabouts.could_read(from_key(key), when_ms, None):
            continue  # rule *history follows the reader*: what came from a hidden path looks new
        target = to_key(path) + key[len(to_key(former.path)) :]
        if target in states:
            states[target] = state._replace(now=states[target].now)
        elif has_moved_entirely and state.was:
            states[target] = state._replace(now=())
