"""Restores the tree, a folder or a file to an earlier state.

The old state is written as new versions, which replace all current versions, including tombstones.
A restore is therefore an ordinary change: it replicates, and it may conflict with concurrent edits
on other nodes. Paths that were in conflict in the old state are in conflict again.

The same commit creates a snapshot of the state before the restore. If snapshots are disabled, only
a single file can be restored, and the replaced version is retained
(`storage.commit.replaced_versions`).

Existing private folders are not changed (`storage.tree.private_folders`).
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from aeorsync.core import modes
from aeorsync.core.auth.access import Access
from aeorsync.core.merge import decode_winner, visible_versions
from aeorsync.core.paths import ROOT, TreePath, from_key, is_inside, parent, to_key
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.versions import Content, Entry, Kind, Version, decode_entry, encode_entry
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.changes.file_identity import forward_restored
from aeorsync.node.storage.changes.operations import make_folder
from aeorsync.node.storage.changes.permissions import require_put
from aeorsync.node.storage.commit import confirmations, replaced_versions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.long_paths import MAX_KEY_LENGTH
from aeorsync.node.storage.commit.path_state import (
    PathState,
    kind_of,
    recreated_side_base,
    state_of,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.retention import snapshots_enabled
from aeorsync.node.storage.snapshots.snapshots import auto_snapshot
from aeorsync.node.storage.tree.private_folders import paths_to_skip, reject_private_restore
from aeorsync.node.storage.tree.snapshot_records import Snapshot
from aeorsync.node.storage.tree.views import View, is_system_key


@dataclass(frozen=True, slots=True)
class RestoreResult:
    """The result of a restore."""

    changed: int
    # Name of the pre-restore snapshot; None if nothing changed or snapshots are disabled.
    before: str | None = None
    replaced: Sequence[Version] = ()  # replaced versions that are kept without a snapshot
    private: Sequence[TreePath] = ()  # private folders that differed and were left unchanged


def contents_of_tree(repository: Repository, root: bytes) -> Iterator[tuple[TreePath, Content]]:
    """Yield the files whose content `restore_tree` would bring back."""
    with repository.view() as view:
        for key, current, data in repository.diff_trees(view.head.root, root):
            if data is not None and not is_system_key(key):
                yield from _returning_files(key, current, data)


def contents_at(
    repository: Repository, path: TreePath, trees: tuple[bytes, bytes]
) -> Iterator[tuple[TreePath, Content]]:
    """Yield the files whose content `restore_path` would bring back."""
    with repository.view() as view:
        for key, data in _live_entries_at(view.for_trees(*trees), path):
            yield from _returning_files(key, view.live_data(key), data)


def replaced_contents(repository: Repository, path: TreePath, root: bytes) -> Iterator[Content]:
    """Yield the current contents at and below a path that a restore of a tree would remove."""
    with repository.view() as view:
        for key, current, data in repository.diff_trees(view.head.root, root):
            if current is not None and not is_system_key(key) and is_inside(from_key(key), path):
                yield from (content for _, content in _returning_files(key, data, current))


def _returning_files(
    key: bytes, current: bytes | None, data: bytes
) -> Iterator[tuple[TreePath, Content]]:
    """Yield the files of an old entry, except the one that the path serves already."""
    served = None if current is None else decode_winner(current)
    for version in decode_entry(data).versions:
        is_served = (
            served is not None and served.is_live_file and served.content == version.content
        )
        # A deletion that is one side of a conflict is restored without the deleted content.
        if version.is_live_file and not is_served:
            yield from_key(key), version.content


def _live_entries_at(view: View, path: TreePath) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys and live entries at a path and below it."""
    if (own := view.live_data(to_key(path))) is not None:
        yield to_key(path), own
    yield from view.walk(path)


def restore_tree(repository: Repository, draft: Draft, snapshot: Snapshot) -> RestoreResult:
    """Restore the whole tree to the state of a snapshot. Needs a commit of its own."""
    plan = [
        (key, data)
        for key, _, data in repository.diff_trees(draft.view.head.root, snapshot.trees[0])
        if not is_system_key(key)
    ]
    return _apply_plan(repository, draft, plan, by=snapshot)


def restore_path(
    repository: Repository, draft: Draft, path: TreePath, trees: tuple[bytes, bytes]
) -> RestoreResult:
    """Restore a path, and everything below it, from older trees. Needs a commit of its own.

    Raises `NotFoundError` if the path did not exist in these trees, and `ConflictError` if a file
    is in place of a parent folder.
    """
    reject_private_restore(draft.view, path)
    was = dict(_live_entries_at(draft.view.for_trees(*trees), path))
    if not was:
        raise NotFoundError(f"{path} did not exist at that time")
    is_now = set(draft.keys_inside(path))
    if draft.live(path) is not None:
        is_now.add(to_key(path))
    plan = [(key, was.get(key)) for key in sorted(is_now | was.keys())]
    return _apply_plan(repository, draft, plan, parent(path))


def restore_version(
    repository: Repository, draft: Draft, path: TreePath, version: Version
) -> RestoreResult:
    """Restore one version of a path. Needs a commit of its own.

    Raises `ConflictError` if a folder is at the path, or a file is in place of a parent folder.
    """
    if path == ROOT:
        raise BadRequestError("the root has no versions")
    reject_private_restore(draft.view, path)
    _reject_if_folder(draft, path)
    plan: _Plan = [(to_key(path), encode_entry(Entry((version,))))]
    return _apply_plan(repository, draft, plan, parent(path))


def restore_discarded_version(
    draft: Draft, path: TreePath, version: Version, access: Access
) -> list[Version] | None:
    """Restore a version that was discarded in a conflict.

    Returns the replaced versions, which are retained in the same way, or None if the path already
    has the state of the version. Raises `NotFoundError` if the client may not write to the path.
    Raises `ConflictError` if the path is a folder, or a file is in place of a parent folder.
    """
    require_put(draft, path, access)
    reject_private_restore(draft.view, path)
    key = to_key(path)
    entry = draft.entry(key)
    version = _with_current_restrictions(version, entry)
    state = Entry((version,))
    if _visible_states(entry) == _visible_states(state):
        return None
    _reject_if_folder(draft, path)
    replaced = _save_current_versions(draft, key)
    if parent(path) != ROOT:
        make_folder(draft, parent(path))
    draft.write(path, restored_state(entry, version))
    return replaced


def _save_current_versions(draft: Draft, key: bytes) -> list[Version]:
    """Save the current versions of a path as past versions, and return them."""
    entry = draft.entry(key)
    found = [one for one in _visible_by_rank(entry) if not one.is_folder] if entry else []
    for one in found:
        replaced_versions.retain_version(draft, key, one)
    return found


def _reject_if_folder(draft: Draft, path: TreePath) -> None:
    is_folder = kind_of(draft.live(path)) == Kind.DIRECTORY
    if is_folder or draft.has_inside(to_key(path)):
        raise ConflictError(f"{path} is a folder now; move or delete it first")


type _Plan = list[tuple[bytes, bytes | None]]
"""Keys with the encoded entry to restore at each; None to delete the path."""


def _apply_plan(
    repository: Repository,
    draft: Draft,
    plan: _Plan,
    folder: TreePath = ROOT,
    by: Snapshot | None = None,
) -> RestoreResult:
    steps = [(key, data) for key, data in plan if _would_change_entry(draft.entry(key), data)]
    left, private = paths_to_skip(
        draft.view, {from_key(key): _is_folder(data) for key, data in steps}
    )
    steps = [(key, data) for key, data in steps if from_key(key) not in left]
    if not steps:
        return RestoreResult(0, private=private)
    before, replaced = None, []
    if _is_one_file(plan) and not snapshots_enabled(repository, draft):
        replaced = (
            _save_current_versions(draft, plan[0][0]) if draft.live(from_key(plan[0][0])) else []
        )
    else:
        before = auto_snapshot(repository, draft, "restore", by).name
    if folder != ROOT:
        make_folder(draft, folder)
    for key, data in steps:
        entry = draft.entry(key)
        context = entry.context if entry is not None else ()
        if data is not None:
            # Using one context for all versions recreates any conflict between them.
            versions = _visible_by_rank(_entry_to_restore(data, entry))
            for version in versions:
                state = restored_state(entry, version, is_side=len(versions) > 1)
                draft.write(from_key(key), state, context)
            draft.mark_possible_collision(from_key(key))
        elif entry is not None:
            gone = state_of(visible_versions(entry).winner, deleted=True, base=b"")
            draft.write(from_key(key), gone, context)
    forward_restored(draft, ((from_key(key), from_key(key)) for key, data in steps if data))
    confirmations.confirm_deletions(draft)
    return RestoreResult(len(steps), before, replaced, private)


def restored_state(entry: Entry | None, version: Version, *, is_side: bool = False) -> PathState:
    """Return the state that restores a version over an entry; see `core.restore_marker`.

    ``is_side`` means that the version is restored as one side of a conflict.
    """
    if entry is None or not version.is_file:
        return state_of(version, base=b"")
    if is_side:
        return state_of(version, base=recreated_side_base(version))
    is_other = visible_versions(entry).winner.content.hash != version.content.hash
    return state_of(version, base=RESTORED_BASE if is_other else b"")


def _is_folder(data: bytes | None) -> bool:
    return data is not None and decode_winner(data).is_folder


def _is_one_file(plan: _Plan) -> bool:
    """Whether the plan restores one file or symlink, at a path short enough to have a history."""
    (key, data), *others = plan
    return not others and data is not None and not _is_folder(data) and len(key) < MAX_KEY_LENGTH


def _would_change_entry(entry: Entry | None, data: bytes | None) -> bool:
    """Whether restoring an encoded entry would change the current entry."""
    return _visible_states(entry) != (
        [] if data is None else _visible_states(_entry_to_restore(data, entry))
    )


def _entry_to_restore(data: bytes, entry: Entry | None) -> Entry:
    """Decode an old entry and apply the permission restrictions of the current entry."""
    return Entry(
        tuple(_with_current_restrictions(old, entry) for old in decode_entry(data).versions)
    )


def _with_current_restrictions(old: Version, entry: Entry | None) -> Version:
    """Return an old version with the permission restrictions of the current file applied."""
    if entry is None or not old.is_file or not modes.has_mode_mark(old.content_type):
        return old
    closed = visible_versions(entry).winner.restricted_read_bits
    return replace(old, content_type=modes.restrict_read_bits(old.content_type, closed))


def _visible_states(entry: Entry | None) -> list[PathState]:
    """Return the states of an entry's visible versions, without history; empty if deleted."""
    if entry is None or not visible_versions(entry).is_live:
        return []
    return [state_of(version, base=b"") for version in _visible_by_rank(entry)]


def _visible_by_rank(entry: Entry) -> list[Version]:
    visible = visible_versions(entry)
    return sorted(visible.sides, key=lambda version: version.rank)
