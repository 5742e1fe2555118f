"""Restores a path and its descendants to a past time, by reverting their differences.

    rule                 effect                              reason
    ----                 ------                              ------
    private              the folder is skipped               only its key's holder can tell which
                                                             encrypted files belong together
    not restorable       the path stays as it is             its past is unknown, or no node has
                                                             that content any more
    directory in use     a later directory stays, and        what is kept in it, such as a hidden
                         blocks the file that had its path   file, would be lost
    coexisted            that file is restored after all     two nodes had created both
    same item            a moved item keeps its identity     *grant needs both*: its links and
                                                             shares must still apply
    undone move          a forwarding record leads back      grants and denials follow the item
    can be undone        replaced versions are retained      a restore is a change like any other

`point_in_time` lists the differences.
"""

from collections.abc import Sequence
from collections.abc import Set as AbstractSet

from msgspec.structs import replace

from aeorsync.core.auth.access import EVERYTHING, Access, Op
from aeorsync.core.paths import ROOT, TreePath, ancestors, from_key, parent, to_key
from aeorsync.core.versions import Content, Kind, Version
from aeorsync.errors import ConflictError
from aeorsync.node.storage.changes.file_identity import forward_restored
from aeorsync.node.storage.changes.operations import delete_entry, make_folder
from aeorsync.node.storage.changes.permissions import refusal_error, require_put
from aeorsync.node.storage.commit import confirmations, replaced_versions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink, kind_of
from aeorsync.node.storage.snapshots.past_states import live_sides
from aeorsync.node.storage.snapshots.point_in_time import PathDifference, differences_since
from aeorsync.node.storage.snapshots.restore import restored_state
from aeorsync.node.storage.snapshots.timeline import timelines
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Reference
from aeorsync.node.storage.tree.private_folders import paths_to_skip, reject_private_restore
from aeorsync.node.storage.tree.snapshot_records import Snapshot
from aeorsync.node.storage.tree.views import View


def without_private(
    view: View, differences: Sequence[PathDifference]
) -> tuple[list[PathDifference], list[TreePath]]:
    """Return the differences that a restore may revert, and the skipped private folders."""
    was_folder_by_path = {change.path: _was_directory(change) for change in differences}
    skipped, private_folders = paths_to_skip(view, was_folder_by_path)
    return [change for change in differences if change.path not in skipped], private_folders


def split_restorable(
    view: View,
    differences: Sequence[PathDifference],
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
    possible = [
        change
        for change in differences
        if change.is_known and not change.has_missing_content(absent)
    ]
    staying = _remaining_paths(view, possible, viewer)
    restored = {change.path for change in possible if change.was is not None}
    needed_directories: set[TreePath] = set()
    for path in staying | restored:
        needed_directories.update(ancestors(path))
    changes: list[PathDifference] = []
    blocked: list[PathDifference] = []
    for difference in possible:
        is_needed = difference.path in needed_directories
        is_directory_in_use = is_needed and _became_directory(difference)
        if not is_directory_in_use:
            changes.append(difference)
        elif difference.was is None:
            continue  # the directory stays, and no file needs its path
        elif _has_coexisted(view, difference.path, staying, when_ms):
            changes.append(difference)
        else:
            blocked.append(difference)
    return changes, blocked


def _has_coexisted(
    view: View, path: TreePath, staying: AbstractSet[TreePath], when_ms: int
) -> bool:
    """Whether all that stays in a directory existed at a time, when a file had its path too."""
    existed = _keys_at_time(view, path, when_ms)
    inside = (key for key, _ in view.walk(path, system=True))
    return all(key in existed or from_key(key) not in staying for key in inside)


def _keys_at_time(view: View, path: TreePath, when_ms: int) -> set[bytes]:
    """Return the keys at and below a path that had a version at a time."""
    return {key for key, _, timeline in timelines(view, path, when_ms) if timeline.present}


def _was_directory(difference: PathDifference) -> bool:
    return difference.was is not None and difference.was.is_folder


def _became_directory(difference: PathDifference) -> bool:
    """Whether a path is a directory now but was not at the restore time."""
    is_directory = difference.now is not None and difference.now.is_folder
    return is_directory and not _was_directory(difference)


def _remaining_paths(
    view: View, changes: Sequence[PathDifference], viewer: Access
) -> set[TreePath]:
    """Return the paths that the changes leave in the directories that they would remove."""
    to_delete = {change.path for change in changes if change.was is None}
    directories = {change.path for change in changes if _became_directory(change)}
    deletable = {directory for directory in directories if viewer.may(directory, Op.DELETE)}
    remaining = set()
    for directory in directories:
        if not directories.isdisjoint(ancestors(directory)):
            continue  # the walk of an outer directory includes this one
        for key, _ in view.walk(directory, system=True):
            path = from_key(key)
            if path in to_delete:
                continue
            # A hidden entry counts only for a viewer who may delete a directory around it.
            if viewer.may_read(path) or not deletable.isdisjoint(ancestors(path)):
                remaining.add(path)
    return remaining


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
    # Reading the keys makes the draft depend on them: changes below the path affect the result.
    draft.keys_inside(path)
    differences = differences_since(
        draft.view, path, when_ms, access, around, is_expired=is_expired
    )
    differences, _ = without_private(draft.view, differences)
    differences, _ = split_restorable(draft.view, differences, when_ms, absent)
    for difference in reversed(differences):  # the contents of a directory before the directory
        if _needs_removal(difference):
            _remove(draft, difference, access, when_ms)
    for difference in differences:
        if difference.versions:
            _write_past_versions(draft, difference, access, is_top=difference.path == path)
    forward_restored(
        draft,
        ((change.path, change.source or change.path) for change in differences if change.was),
    )
    confirmations.confirm_deletions(draft)
    return differences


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
    nearest_ancestor = next(filter(None, map(draft.live, ancestors(path))), None)
    # Within the restored tree, a file at a parent path also existed: two nodes had created both.
    is_below_restored_file = not is_top and is_file_or_symlink(nearest_ancestor)
    if parent(path) != ROOT and not is_below_restored_file:
        make_folder(draft, parent(path))
    if entry is not None:
        for version in live_sides(entry):
            replaced_versions.retain_version(draft, key, version)
    is_conflict = len(difference.versions) > 1
    # Using one context for all versions preserves the conflict between them.
    context = () if entry is None else entry.context
    for version in reversed(difference.versions):
        state = restored_state(entry, version, is_side=is_conflict)
        if difference.now is not None and _is_same_moved_item(draft.view, difference, version):
            state = replace(state, created=difference.now.created)
        draft.write(path, state, context)
    draft.mark_possible_collision(path)


def _is_same_moved_item(view: View, difference: PathDifference, version: Version) -> bool:
    """Whether the item of a past version has moved to the path, perhaps with a new identity."""
    source, now = difference.source, difference.now
    if now is None or source is None or source == difference.path:
        return False
    location = items.locate(view, Reference(source, version.created))
    return location.reference == (difference.path, now.created)


def _needs_removal(difference: PathDifference) -> bool:
    """Whether the current entry must go, because the path had none, or one of another kind."""
    if difference.now is None:
        return False
    return difference.was is None or difference.was.kind != difference.now.kind


def _remove(draft: Draft, difference: PathDifference, access: Access, when_ms: int) -> None:
    """Delete an entry.

    A folder with remaining entries is deleted only to restore a file that coexisted with those
    entries.
    """
    path = difference.path
    if not access.may(path, Op.DELETE):
        raise refusal_error(access, path)
    visible = draft.live(path)
    if visible is None:
        return
    if kind_of(visible) == Kind.DIRECTORY and draft.has_inside(to_key(path)):
        if difference.was is None:
            return  # no file needs the path
        existed = _keys_at_time(draft.view, path, when_ms)
        if not existed.issuperset(draft.keys_inside(path)):
            return  # some of the entries came later
    delete_entry(draft, path, None)
