"""Determines the state of a path and its descendants at a past time, and restores it.

The state follows from the timeline of each path (`storage.snapshots.timeline`):

    at the requested time                       resulting state
    ---------------------                       ---------------
    versions had arrived and not yet ended      those versions; more than one is a conflict
    the path was deleted or not yet created     the path did not exist
    only an older version is retained           that older version
    otherwise                                   unknown; a restore leaves the path unchanged

Past versions are thinned after an hour. From then on the result may be a slightly older version,
unless a snapshot from about that time contains the exact version.

If a path did not exist at that time because it was moved there later, its state is taken from its
previous path (`storage.snapshots.whereabouts`).

The versions that a restore replaces are retained, so a restore can be undone like any other
change.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from aeorsync.core.auth.access import EVERYTHING, Access, Op
from aeorsync.core.auth.former_paths import is_in_moved_share
from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import ROOT, TreePath, ancestors, from_key, parent, to_key
from aeorsync.core.versions import Content, Entry, Kind, Version, decode_entry
from aeorsync.errors import ConflictError, CorruptError
from aeorsync.storage.changes.file_identity import forward_restored
from aeorsync.storage.changes.operations import delete_entry, make_folder
from aeorsync.storage.changes.permissions import refusal_error, require_put
from aeorsync.storage.commit import confirmations, replaced_versions
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.path_state import is_file_or_symlink, kind_of
from aeorsync.storage.commit.resolved_conflicts import PastVersion
from aeorsync.storage.repository import Repository
from aeorsync.storage.snapshots.restore import restored_state
from aeorsync.storage.snapshots.timeline import Timeline, timelines
from aeorsync.storage.snapshots.trash import Trash
from aeorsync.storage.snapshots.unrecorded_moves import (
    infer_move_times,
    likely_moves,
    likely_source,
)
from aeorsync.storage.snapshots.whereabouts import Whereabouts
from aeorsync.storage.tree import items
from aeorsync.storage.tree.items import Fate, Reference
from aeorsync.storage.tree.private_folders import paths_to_skip, reject_private_restore
from aeorsync.storage.tree.snapshot_records import Snapshot, read_snapshots
from aeorsync.storage.tree.views import View

_MAX_MOVES: Final = 8
"""Maximum number of consecutive unrecorded moves that are traced back."""


class PathDifference(msgspec.Struct, frozen=True):
    """The state of a path at a point in time, if it differs from the current state."""

    path: TreePath
    was: Version | None  # the version at that time; None if the path did not exist
    now: Version | None  # the current version; None if the path does not exist
    written: int = 0  # when `was` was written, in milliseconds since the Unix epoch
    is_known: bool = True  # whether the past state could be determined
    was_at: TreePath | None = None  # the path at that time; None if it has not moved
    others: tuple[Version, ...] = ()  # the versions that were in conflict with `was`, best first
    source: TreePath | None = None  # the path at that time, even if the caller has lost it

    @property
    def versions(self) -> tuple[Version, ...]:
        """All versions at that time, best first."""
        return () if self.was is None else (self.was, *self.others)

    def has_missing_content(self, absent: AbstractSet[Content]) -> bool:
        """Whether the content of any version is in ``absent``, the unavailable contents."""
        return any(version.content in absent for version in self.versions)


def snapshots_around(repository: Repository, when_ms: int) -> list[Snapshot]:
    """Return the nearest snapshots before and after a time that are complete locally."""
    with repository.view() as view:
        found = read_snapshots(view, repository.read)
    after = [one for one in found if one.created_at >= when_ms]
    before = found[: len(found) - len(after)]
    local_state = (
        (s for s in side if repository.has_trees(s.trees)) for side in (before[::-1], after)
    )
    return [first for side in local_state for first in islice(side, 1)]


def differences_since(
    view: View,
    path: TreePath,
    when_ms: int,
    access: Access,
    around: Sequence[Snapshot] = (),
    *,
    is_expired: bool = False,
) -> list[PathDifference]:
    """Return the readable paths at or below a path that were different at a given time.

    The result is sorted so that each folder precedes its contents. Blocking.

    For ``around``, see `snapshots_around`. ``is_expired`` says that the records of later moves may
    have expired. The past of an item that existed then is unknown unless its old path is found, so
    that a restore does not delete the only copy.
    """
    whereabouts = Whereabouts(view, access)
    differences = []
    states = _states_across_moves(whereabouts, path, when_ms, around)
    untraced = _untraced_keys(states, when_ms) if is_expired else set()
    for key, past in sorted(states.items()):
        state = past
        if key in untraced or not _is_within_history(whereabouts, past, when_ms):
            state = _PastAndCurrentVersions(key, (), past.now, is_known=not past.now)
        is_different = not state.is_known or not _is_unchanged(view, key, state)
        if is_different and access.may_read(from_key(key)):
            # A caller that has lost the old path reads the version at the new one.
            source = from_key(state.key)
            has_source = access.may_read(source) and access.history_includes(source, when_ms)
            was_at = source if has_source and state.key != key else None
            was, now = (next(iter(versions), None) for versions in (state.was, state.now))
            details = state.written, state.is_known, was_at, state.was[1:], source
            differences.append(PathDifference(from_key(key), was, now, *details))
    return differences


def _untraced_keys(states: Mapping[bytes, "_PastAndCurrentVersions"], when_ms: int) -> set[bytes]:
    """Return the keys of items that existed at a time, but at none of the paths in ``states``."""
    traced = {(past.created, past.content) for state in states.values() for past in state.was}
    return {
        key
        for key, state in states.items()
        for current in state.now
        if not state.was
        and current.created <= when_ms
        and (current.created, current.content) not in traced
    }


def _is_within_history(
    whereabouts: Whereabouts, state: "_PastAndCurrentVersions", when_ms: int
) -> bool:
    """Whether a past state has certainly lasted into the caller's history."""
    until_ms = when_ms if state.is_exact else state.written
    return all(
        whereabouts.could_read(from_key(state.key), until_ms, version.created)
        for version in state.was
    )


def _is_unchanged(view: View, key: bytes, state: "_PastAndCurrentVersions") -> bool:
    """Whether a key has the same item now, in the same state."""
    was, now = state.was, state.now
    if len(was) != len(now) or not all(map(is_same_state, was, now)):
        return False
    if not was or was[0].created == now[0].created:
        return True
    location = items.locate(view, Reference(from_key(state.key), was[0].created))
    return location.fate is Fate.LIVE and location.reference.path == from_key(key)


class _PastAndCurrentVersions(NamedTuple):
    """The live versions of a key at a past time and now, best first; see `PathDifference`."""

    key: bytes
    was: tuple[Version, ...]
    now: tuple[Version, ...]
    written: int = 0
    is_known: bool = True
    is_exact: bool = True  # False if a later version may have replaced `was` by that time


@dataclass(slots=True)
class _SubtreeState:
    """The state of a path and its descendants at a point in time."""

    # The state of each key that has changed since then.
    states: dict[bytes, _PastAndCurrentVersions] = field(default_factory=dict)
    # The first later version of each file that did not exist then.
    firsts: dict[bytes, PastVersion] = field(default_factory=dict)
    was_empty: bool = True  # whether nothing existed at or below the path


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
    for tree in trees[-1:] if around and around[-1].created_at >= when_ms else ():
        subtree.states.update(_find_snapshot_only_files(view, tree, path, when_ms))
    _detect_unrecorded_moves(view, subtree, undated, when_ms)
    subtree.was_empty &= all(not one.was and one.is_known for one in subtree.states.values())
    return subtree


def _state_at_time(
    key: bytes, entry: Entry, line: Timeline, trees: Iterable[View]
) -> _PastAndCurrentVersions:
    """Return the past state of a key. ``trees`` are snapshots from about that time."""
    now = _live_versions(entry)
    if line.is_undated:
        return _PastAndCurrentVersions(key, (), now, is_known=False)
    if shown := line.visible_at_time():
        return _PastAndCurrentVersions(
            key, tuple(one.version for one in shown), now, shown[0].arrived_ms
        )
    older, first = None if line.was_deleted else line.replaced, line.first_after
    # A version may have followed the last known version and no longer be retained.
    since = line.deleted_ms if older is None else older.until
    saved = [one for tree in trees if (one := _read_snapshot_versions(tree, key))]
    if fitting := [one for one in saved if since <= one[0].updated <= line.when_ms]:
        was = max(fitting, key=lambda one: one[0].updated)
        return _PastAndCurrentVersions(key, was, now, was[0].updated, is_exact=False)
    if older is not None:
        return _PastAndCurrentVersions(
            key, (older.version,), now, older.arrived_ms, is_exact=False
        )
    if line.deleted_ms or first is None:
        return _PastAndCurrentVersions(key, (), now)
    # If the first retained version belongs to an older file, earlier versions may have existed.
    is_first = first.arrival is not None and first.arrival.is_first
    return _PastAndCurrentVersions(
        key, (), now, is_known=is_first or first.version.created > line.when_ms
    )


def _is_estimated(entry: Entry, line: Timeline) -> bool:
    """Whether the only evidence of a file is a deletion without an arrival record."""
    return (
        len(entry.versions) == len(line.present) == 1
        and line.present[0].version.dot == entry.versions[0].dot
        and line.present[0].end == "deleted"
        and line.present[0].arrival is None
        and not line.ended_ms
    )


def _live_versions(entry: Entry) -> tuple[Version, ...]:
    return tuple(side for side in visible_versions(entry).sides if not side.deleted)


def _read_snapshot_versions(tree: View, key: bytes) -> tuple[Version, ...]:
    """Return the live versions of a key in a snapshot."""
    with suppress(CorruptError):  # the snapshot was deleted a moment ago
        data = tree.live_data(key)
        return () if data is None else _live_versions(decode_entry(data))
    return ()


def _find_snapshot_only_files(
    view: View, tree: View, path: TreePath, when_ms: int
) -> Iterator[tuple[bytes, _PastAndCurrentVersions]]:
    """Yield the files that were deleted so long ago that only a snapshot records them."""
    with suppress(CorruptError):
        for key in (to_key(path), *(key for key, _ in tree.walk(path))):
            was = _read_snapshot_versions(tree, key) if view.entry(key) is None else ()
            if was and was[0].updated <= when_ms:
                yield key, _PastAndCurrentVersions(key, was, (), was[0].updated)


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
            subtree.states[key] = _PastAndCurrentVersions(key, (), ())
            subtree.firsts[key] = PastVersion(deleted[key], deleted[key].updated, "deleted", came)
    unsure = {
        key: first for key, first in subtree.firsts.items() if not subtree.states[key].is_known
    }
    for key, _ in likely_moves(view, unsure):
        subtree.states[key] = subtree.states[key]._replace(is_known=True)


def _states_across_moves(
    whereabouts: Whereabouts, path: TreePath, when_ms: int, around: Sequence[Snapshot]
) -> dict[bytes, _PastAndCurrentVersions]:
    """Return the past states at a path or, if it was vacant, those of the item that came later."""
    view = whereabouts.view
    local = _read_subtree_state(view, path, when_ms, around)
    is_foreign = is_in_moved_share(whereabouts.access, path, when_ms)
    if path == ROOT or not (local.was_empty or is_foreign):
        return local.states
    states = {key: _PastAndCurrentVersions(key, (), old.now) for key, old in local.states.items()}
    source = path
    subtree = local
    is_recorded = True
    for _ in range(_MAX_MOVES):
        moves = [move for move in Trash(whereabouts).moves_to(source) if move.when_ms > when_ms]
        origin = moves[-1].source if moves else likely_source(view, source, subtree.firsts)
        if origin is None:
            break
        source = origin
        is_recorded &= bool(moves)
        subtree = _read_subtree_state(view, source, when_ms, around)
        if subtree.was_empty:
            continue
        if moves and not moves[-1].source_created <= when_ms <= whereabouts.left_ms(moves[-1]):
            break  # another item had that path then
        # If only some files came from that folder, its other deletions are unrelated.
        is_whole = is_recorded or not view.is_folder(source)
        for key, state in subtree.states.items():
            target = to_key(path) + key[len(to_key(source)) :]
            if not whereabouts.could_read(from_key(key), when_ms, None):
                continue  # what came from a hidden path looks new
            if target in states:
                states[target] = state._replace(now=states[target].now)
            elif is_whole and state.was:
                states[target] = state._replace(now=())
        break
    return states


def without_private(
    view: View, found: Sequence[PathDifference]
) -> tuple[list[PathDifference], list[TreePath]]:
    """Return the differences that a restore may revert, and the skipped private folders."""
    left, private = paths_to_skip(
        view, {one.path: one.was is not None and one.was.is_folder for one in found}
    )
    return [one for one in found if one.path not in left], private


def split_restorable(
    view: View,
    found: Sequence[PathDifference],
    when_ms: int,
    absent: AbstractSet[Content],
    viewer: Access = EVERYTHING,
) -> tuple[list[PathDifference], list[PathDifference]]:
    """Return the differences that a restore reverts, and the blocked files. Blocking.

    The ``absent`` contents are not available anywhere. A directory that was created later is kept
    if any entry in it is kept, such as a file that is hidden from the API key. Such a directory
    blocks a file that previously had its path.

    For a preview, ``viewer`` is the caller's access. Hidden entries then do not keep a directory
    that the caller may not delete, because the result would reveal them to a mere reader.
    """
    possible = [one for one in found if one.is_known and not one.has_missing_content(absent)]
    staying = _remaining_paths(view, possible, viewer)
    staying_or_back = {*staying, *(one.path for one in possible if one.was is not None)}
    holding = {up for path in staying_or_back for up in ancestors(path)}
    changes: list[PathDifference] = []
    blocked: list[PathDifference] = []
    for one in possible:
        if one.path not in holding or not _became_directory(one):
            changes.append(one)
        elif one.was is not None:
            was = {key for key, _, line in timelines(view, one.path, when_ms) if line.present}
            inside = (key for key, _ in view.walk(one.path, system=True))
            # Two nodes may have created a file and a directory with one name, so both existed.
            is_free = all(key in was or from_key(key) not in staying for key in inside)
            (changes if is_free else blocked).append(one)
    return changes, blocked


def _became_directory(difference: PathDifference) -> bool:
    """Whether a path is a directory now but was not at the restore time."""
    was, now = (one is not None and one.is_folder for one in (difference.was, difference.now))
    return now and not was


def _remaining_paths(
    view: View, changes: Sequence[PathDifference], viewer: Access
) -> set[TreePath]:
    """Return the paths that the changes leave in the directories that they would remove."""
    gone = {one.path for one in changes if one.was is None}
    removed = {one.path for one in changes if _became_directory(one)}
    outermost = (path for path in removed if removed.isdisjoint(ancestors(path)))
    inside = (from_key(key) for path in outermost for key, _ in view.walk(path, system=True))
    deletable = {path for path in removed if viewer.may(path, Op.DELETE)}
    return {
        path
        for path in inside
        if path not in gone
        and (viewer.may_read(path) or not deletable.isdisjoint(ancestors(path)))
    }


def restore_to_time(
    draft: Draft,
    path: TreePath,
    when_ms: int,
    access: Access,
    absent: AbstractSet[Content] = frozenset(),
    around: Sequence[Snapshot] = (),
    *,
    is_expired: bool = False,
) -> list[PathDifference]:
    """Restore a path and its descendants to a point in time, and return the changes.

    Private folders and paths whose contents are no longer available (``absent``) are not changed.

    Raises `NotFoundError`, without changing anything, if the client may not write to one of the
    paths.
    """
    draft.keys_inside(path)  # concurrent changes below the path affect the result
    found, _ = without_private(
        draft.view,
        differences_since(draft.view, path, when_ms, access, around, is_expired=is_expired),
    )
    found, _ = split_restorable(draft.view, found, when_ms, absent)
    for difference in reversed(found):
        if difference.now is not None and (
            difference.was is None or difference.was.kind != difference.now.kind
        ):
            _remove(draft, difference, access, when_ms)
    for difference in found:
        if difference.versions:
            _write_past_versions(draft, difference, access, is_top=difference.path == path)
    forward_restored(draft, ((one.path, one.source or one.path) for one in found if one.was))
    confirmations.confirm_deletions(draft)
    return found


def _write_past_versions(
    draft: Draft, difference: PathDifference, access: Access, *, is_top: bool
) -> None:
    """Write the past versions of a path, and recreate any conflict between them."""
    path, key = difference.path, to_key(difference.path)
    require_put(draft, path, access)
    reject_private_restore(draft.view, path)
    entry = draft.entry(key)
    if not difference.versions[0].is_folder and kind_of(draft.live(path)) == Kind.DIRECTORY:
        raise ConflictError(f"{path} is a folder now; move or delete it first")
    above = next(filter(None, map(draft.live, ancestors(path))), None)
    # Within the restored tree, a file at a parent path also existed: two nodes had created both.
    if parent(path) != ROOT and (is_top or not is_file_or_symlink(above)):
        make_folder(draft, parent(path))
    for version in () if entry is None else _live_versions(entry):
        replaced_versions.retain_version(draft, key, version)
    for version in reversed(difference.versions):
        state = restored_state(entry, version, is_side=len(difference.versions) > 1)
        if difference.now is not None and difference.source not in {None, path}:
            # A move may have given the item a new identity, which its records name.
            then = Reference(difference.source or path, version.created)
            if items.locate(draft.view, then).reference == (path, difference.now.created):
                state = replace(state, created=difference.now.created)
        draft.write(path, state, () if entry is None else entry.context)
    draft.mark_possible_collision(path)


def _remove(draft: Draft, difference: PathDifference, access: Access, when_ms: int) -> None:
    """Delete an entry.

    A folder with remaining entries is deleted only to restore a file that coexisted with those
    entries.
    """
    path = difference.path
    if not access.may(path, Op.DELETE):
        raise refusal_error(access, path)
    kind = kind_of(draft.live(path))
    if kind == Kind.DIRECTORY and draft.has_inside(to_key(path)):
        if difference.was is None:
            return
        was = {key for key, _, line in timelines(draft.view, path, when_ms) if line.present}
        if not was.issuperset(draft.keys_inside(path)):
            return
    if kind:
        delete_entry(draft, path, None)
