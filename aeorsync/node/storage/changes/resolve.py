"""Resolves conflicts and undoes resolutions. Both are draft edits, so they replicate.

resolve, choose    one version remains, and the others are discarded
keep_both          nothing is discarded: the other versions are saved beside the path
undo               the conflict is restored
"""

from collections.abc import Callable, Iterator, Sequence

import msgspec

from aeorsync.core import paths
from aeorsync.core.auth.access import EVERYTHING, Access, Op
from aeorsync.core.copy_names import conflict_copy_name, next_numbered_name
from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import ROOT, TreePath, parent, to_key
from aeorsync.core.versions import UNMERGED_BASE, Entry, Kind, Version
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.changes.conflict_deletes import keep_only_versions
from aeorsync.node.storage.changes.operations import delete_entry, make_folder, new_folder_state
from aeorsync.node.storage.changes.permissions import (
    has_visible_entries,
    is_path_occupied,
    require_move,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink, state_of
from aeorsync.node.storage.commit.resolved_conflicts import (
    ResolvedConflict,
    conflict_copy_record,
    conflict_side_records,
    discarded_version_record,
)


def resolve(draft: Draft, path: TreePath, pick: str, access: Access = EVERYTHING) -> Version:
    """Resolve a conflict on all nodes: one version replaces all others.

    ``pick`` is ``winner``, ``loser`` (the highest-ranked one), or the id of a version. Raises
    `NotFoundError` if there is no conflict, or no such version.
    """
    entry = draft.entry_at(path)
    visible = draft.live(path)
    if entry is None or visible is None or not visible.losers:
        if is_file_or_symlink(visible) and has_visible_entries(draft, path, access):
            raise ConflictError(f"{path} is a file and a folder; rename or delete one of them")
        raise no_conflict_error(path)
    chosen = pick_version(path, entry, pick)
    return draft.write(path, state_of(chosen, base=chosen.content.hash))


def pick_version(path: TreePath, entry: Entry, pick: str) -> Version:
    """Return the version of an entry that ``pick`` means; see `resolve`."""
    visible = visible_versions(entry)
    words = {"winner": visible.winner, "loser": next(iter(visible.losers), None)}
    chosen = words.get(pick) or entry.version(pick)
    if chosen is None:
        raise NotFoundError(f"{path} has no version {pick}")
    return chosen


def discard_version(draft: Draft, path: TreePath, version_id: str) -> Version:
    """Discard one losing version. Other losing versions remain in conflict.

    Returns a new version with the winner's state, which covers the discarded version. Raises
    `ConflictError` if the version is the winner, and `NotFoundError` if there is no conflict or no
    such version in it.
    """
    entry, visible = draft.entry_at(path), draft.live(path)
    if entry is None or visible is None or not visible.losers:
        raise no_conflict_error(path)
    if visible.winner.id == version_id:
        raise ConflictError(f"{version_id} is the winning version of {path}; pick another instead")
    discarded = next((loser for loser in visible.losers if loser.id == version_id), None)
    if discarded is None:
        raise NotFoundError(f"{path} has no version {version_id} to discard")
    left = [loser for loser in visible.losers if loser is not discarded]
    return keep_only_versions(draft, path, entry, [visible.winner, *left])


def no_conflict_error(path: TreePath) -> NotFoundError:
    """Return the error for a path that is not in conflict."""
    return NotFoundError(f"no conflict at {path}")


class ConflictCopy(msgspec.Struct, frozen=True):
    """A version that was saved beside its path, as a file of its own."""

    path: TreePath
    version: Version


def keep_both(
    draft: Draft,
    path: TreePath,
    name: str = "",
    pick: str | None = None,
    access: Access = EVERYTHING,
    *,
    device_of: Callable[[Version], str] = lambda _: "",
) -> tuple[Version, list[ConflictCopy]]:
    """Resolve a conflict, and save the other versions as conflict copies beside the path.

        in conflict                     remains                     saved as a copy
        -----------                     -------                     ---------------
        files and symlinks              the picked version          all others
        an edit and a deletion          the edit                    nothing
        the same, the deletion picked   nothing                     the edit
        a file and a non-empty folder   the folder, as its content  the file
                                        has that name

    No data is copied, because the new files refer to the same chunks.

    ``name`` is the name of the first copy, and further copies are numbered. If it is empty, copies
    are named like the conflict copies of synced folders. ``pick`` selects the version to keep (see
    `resolve`). None selects the folder if there is one, otherwise the winner.

    Returns the version now visible at the path, and the copies, highest-ranked first. Raises
    `NotFoundError` if there is no conflict or no such version, or if the client may not create the
    copies. Raises `ConflictError` if a name is taken, or if a file was picked over a non-empty
    folder.
    """
    key = to_key(path)
    entry = draft.entry(key)
    visible = draft.live(path)
    if entry is None or visible is None:
        raise no_conflict_error(path)
    has_content = has_visible_entries(draft, path, access)
    is_conflict = visible.losers or (has_content and is_file_or_symlink(visible))
    if not is_conflict:
        raise no_conflict_error(path)
    sides = visible.sides
    if has_content and pick is None:
        folders = (side for side in sides if side.is_folder and not side.deleted)
        chosen = next(folders, None)
    else:
        chosen = pick_version(path, entry, pick or "winner")
        if has_content and not chosen.is_folder:
            raise ConflictError(f"{path} is also a folder, and only the folder can keep this name")
    saved = _sides_to_copy(sides, chosen)
    copies = list(_save_copies(draft, path, saved, name, access, device_of=device_of))
    if chosen is None:
        state = new_folder_state(draft)
    else:
        state = state_of(chosen, base=chosen.content.hash)
    version = draft.write(path, state)
    if len(sides) == 1:
        # The draft cannot detect a conflict between a file and the contents of a folder.
        draft.write_tombstones(conflict_side_records(key, version, sides))
    draft.write_tombstones(
        conflict_copy_record(key, version, copy.path, copy.version) for copy in copies
    )
    return version, copies


def _sides_to_copy(sides: Sequence[Version], chosen: Version | None) -> list[Version]:
    """Return the live files and symlinks that differ from the chosen version."""
    if chosen is not None:
        sides = [side for side in sides if not is_same_state(side, chosen)]
    return [side for side in sides if side.is_live_file_or_symlink]


def _save_copies(
    draft: Draft,
    path: TreePath,
    versions: Sequence[Version],
    name: str,
    access: Access,
    *,
    device_of: Callable[[Version], str],
) -> Iterator[ConflictCopy]:
    if versions:
        _make_parent(draft, path)
    taken = _UsedNames(draft, parent(path), access)
    for number, version in enumerate(versions, 1):
        if not name:
            own = conflict_copy_name(
                paths.name(path), version.id, version.updated, taken, device=device_of(version)
            )
        elif number == 1:
            own = name
        else:
            own = next_numbered_name(name, taken)
        target = _build_sibling_path(path, own)
        if not access.may(target, Op.CREATE):
            raise NotFoundError(
                f"{target} cannot be created with this API key; nothing was changed"
            )
        require_move(draft, path, target, access)
        if own in taken:
            raise ConflictError(f"{target} exists already; nothing was changed")
        yield ConflictCopy(target, draft.write(target, state_of(version, base=b"")))


def _make_parent(draft: Draft, path: TreePath) -> None:
    if parent(path) != ROOT and draft.live(parent(path)) is None:
        make_folder(draft, parent(path))


class _UsedNames(msgspec.Struct, frozen=True):
    """The names in a folder that may not be used for a new file."""

    draft: Draft
    folder: TreePath
    access: Access

    def __contains__(self, name: object) -> bool:
        return is_path_occupied(
            self.draft, paths.join(self.folder, str(name)), self.access, Kind.FILE
        )


def _build_sibling_path(path: TreePath, name: str) -> TreePath:
    """Return the path of a sibling with the given name.

    Raises `BadRequestError` if the name is invalid, and `ConflictError` if some file systems would
    treat it as the path's own name.
    """
    target = paths.parse(paths.join(parent(path), name))
    if paths.name(target) != name:
        raise BadRequestError(f"{name!r:.100} is not a valid name for a file beside {path}")
    if paths.fold_case(name) == paths.fold_case(paths.name(path)):
        raise ConflictError(f"{path} itself has this name; nothing was changed")
    return target


def undo_resolution(
    draft: Draft,
    path: TreePath,
    version_id: str,
    resolved: ResolvedConflict,
    access: Access = EVERYTHING,
) -> tuple[Version, list[ConflictCopy]]:
    """Restore the conflict that a version resolved, and delete its conflict copies.

    The sides of the conflict are rewritten as versions that replace only the resolving version.
    Concurrent changes have these effects:

    - If someone replaced the resolving version, the undo is rejected.
    - If someone edited the path on another node without having seen the resolving version, the
      edit remains beside the sides, except the side that it was based on (`core.merge`).
    - If two nodes undo concurrently, both write equal sides, which are shown as one.
    - If one node undoes while another node edits the path, the edit replaces the side that it was
      based on and conflicts with the others.

    The sides get new ids. Their times, nodes, bases and other visible fields are unchanged, except
    that the sides of a merge get `UNMERGED_BASE`.

    Returns the version now visible, and the copies that remain because someone changed them or the
    client may not create such a file. Raises `ConflictError` if the version was replaced.
    """
    key = to_key(path)
    entry = draft.entry(key) or Entry(())
    resolving_version = entry.version(version_id)
    if resolving_version is None:
        raise ConflictError(f"{path} was changed since then; nothing was changed")
    if not resolving_version.deleted and not any(
        is_same_state(resolving_version, side) for side in resolved.sides
    ):
        draft.write_tombstones([discarded_version_record(key, resolving_version)])
    _make_parent(draft, path)
    # Other nodes may have made the same merge.
    twins = (v for v in entry.versions if v.is_merge and is_same_state(v, resolving_version))
    context = Entry((resolving_version, *twins)).context
    sides = sorted(resolved.sides, key=lambda side: side.rank)
    mark = {"base": UNMERGED_BASE} if resolving_version.is_merge else {}
    back = [draft.write(path, state_of(side, **mark), context, side) for side in sides]
    draft.mark_possible_collision(path)
    visible = draft.live(path)
    shown = back[-1] if visible is None else visible.winner
    return shown, list(_delete_copies(draft, resolved, access))


def _delete_copies(
    draft: Draft, resolved: ResolvedConflict, access: Access
) -> Iterator[ConflictCopy]:
    """Delete the unchanged copies, and yield the others that are visible to the client."""
    for path, version_id in resolved.copies:
        visible = draft.live(path)
        if visible is None:
            continue
        if visible.winner.id == version_id and not visible.losers and access.may(path, Op.CREATE):
            delete_entry(draft, path, None)
        elif access.may_know_exists(path):
            yield ConflictCopy(path, visible.winner)
