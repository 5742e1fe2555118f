"""Implements the operations on paths: put, create a folder, delete, move, copy, restore.

Each function checks the draft and then writes new versions to it. If the function raises, the
writer thread undoes the edits. No function performs I/O itself. The caller has already checked
that the client may perform the operation on the path. Functions that traverse a folder check every
entry in it (`storage.changes.permissions`).
"""

from collections.abc import Iterator, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from aeorsync.core import modes
from aeorsync.core.auth.access import EVERYTHING, Access, Op, not_found_error
from aeorsync.core.deletion_series import series_start
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import (
    ROOT,
    TreePath,
    ancestors,
    from_key,
    is_inside,
    join,
    name,
    reject_system,
    to_key,
)
from aeorsync.core.policies import PolicyTable
from aeorsync.core.versions import (
    EMPTY_CONTENT_HASH,
    Content,
    Entry,
    Kind,
    Vector,
    Version,
    covers,
    decode_entry,
)
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.changes import file_identity
from aeorsync.node.storage.changes.conditions import (
    NO_CONDITIONS,
    Conditions,
    check_preconditions,
    edited_content_hash,
    edited_version,
    find_matching_version,
)
from aeorsync.node.storage.changes.conflict_deletes import (
    clashing_files,
    delete_seen_versions,
    extend_base,
    is_already_deleted,
    keep_only_versions,
)
from aeorsync.node.storage.changes.moved_versions import write_moved_versions
from aeorsync.node.storage.changes.permissions import (
    has_visible_entries,
    is_path_occupied,
    permitted_paths,
    refusal_error,
    require_copy,
    require_move,
    require_put,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import (
    PathState,
    is_file_or_symlink,
    live_versions,
    state_of,
)
from aeorsync.node.storage.commit.resolved_conflicts import merge_ancestor_record
from aeorsync.node.storage.tree.directory_moves import rebase
from aeorsync.node.storage.tree.items import IMPLICIT
from aeorsync.node.storage.tree.move_records import Move
from aeorsync.node.storage.tree.views import View

type DeletedPath = tuple[TreePath, Version]
"""A deleted path and the version that restoring it would bring back."""


class FileState(msgspec.Struct, frozen=True, gc=False):
    """A file as a client sends it. A field set to None keeps its current or default value."""

    content: Content
    content_type: str
    executable: bool | None = None
    mtime: int | None = None
    created: int | None = None  # its identity, if the client specified an origin
    has_exact_mode: bool = False  # whether it may also restore permissions (`core.modes`)
    is_merge: bool = False  # whether the client made it by merging the versions of a conflict
    edited_from: bytes = b""  # the hash of the edited content, if a move has voided its ETag
    is_emptied: bool = False  # whether it was emptied at the path from which it has moved

    def stored_type(self, previous: Version | None) -> str:
        """Return the media type to store, with the permissions inherited from a version."""
        kept = "" if previous is None else previous.content_type
        return modes.inherit_restrictions(self.content_type, kept, is_exact=self.has_exact_mode)

    def matches_version(self, version: Version) -> bool:
        """Whether a version already has this state."""
        return (
            version.is_file
            and not version.deleted
            and version.content.hash == self.content.hash
            and self.stored_type(version) == version.content_type
            and self.executable in (None, version.executable)
            and self.mtime in (None, version.mtime)
        )


class SymlinkState(msgspec.Struct, frozen=True, gc=False):
    """A symlink as a client sends it. A field set to None gets its default value."""

    target: str
    content: Content  # hash and size of the target's text
    mtime: int | None = None  # nanoseconds since the Unix epoch
    created: int | None = None  # as in `FileState`

    def matches_version(self, version: Version) -> bool:
        """Whether a version already has this state."""
        return (
            version.is_symlink
            and not version.deleted
            and version.target == self.target
            and self.mtime in (None, version.mtime)
        )


def put_file(
    draft: Draft,
    path: TreePath,
    file: FileState,
    conditions: Conditions = NO_CONDITIONS,
    *,
    has_folder: bool = False,
) -> Version:
    """Create or replace a file. Nothing changes if the file already has this state.

    ``has_folder`` means that the operation has already checked or created the parent folder.
    """
    key = to_key(path)
    if key and conditions.if_match is None and draft.is_key_unused(key):
        return create_file(draft, key, file, conditions.base, has_folder=has_folder)
    entry = check_preconditions(draft, path, conditions)
    old = live_versions(entry)
    _reject_if_folder(draft, path, old)
    base = extend_base(draft, path, conditions.base)
    again = find_matching_version(entry, old, base, file.matches_version)
    if again is not None and not conditions.force_new_version:
        return again
    previous = edited_version(entry, base) or (old.winner if old is not None else None)
    previous = previous or file_identity.find_file_moved_to_temp(draft, path)
    if not has_folder:
        _make_parents(draft, path)
    executable = previous is not None and previous.executable
    state = PathState(
        kind=Kind.FILE,
        content=file.content,
        content_type=file.stored_type(previous),
        executable=executable if file.executable is None else file.executable,
        mtime=_mtime_or_now(draft, file.mtime),
        created=_identity_of(draft, path, file, previous, base),
        base=edited_content_hash(entry, base, file.edited_from),
        author=_restated_author(again, old),
    )
    version = draft.write(path, state, base)
    if file.is_merge and old is not None and _replaces_conflict(version, old):
        draft.write_tombstones([merge_ancestor_record(key, version, None)])
    return version


def _replaces_conflict(version: Version, old: VisibleVersions) -> bool:
    sides = old.sides
    return bool(old.losers) and all(covers(version.vector, side.dot) for side in sides)


def create_file(
    draft: Draft, key: bytes, file: FileState, base: Vector | None, *, has_folder: bool
) -> Version:
    """Like `put_file`, for an unused key that has no entry to compare with."""
    if not has_folder:
        _make_parents(draft, from_key(key))
    now = draft.now_ms
    state = PathState(
        kind=Kind.FILE,
        content=file.content,
        content_type=file.content_type,
        executable=bool(file.executable),
        mtime=now * 1_000_000 if file.mtime is None else file.mtime,
        created=now if file.created is None else file.created,
        base=EMPTY_CONTENT_HASH if file.is_emptied else b"",
    )
    return draft.write_first_version(key, state, base or ())


def put_symlink(
    draft: Draft, path: TreePath, link: SymlinkState, conditions: Conditions = NO_CONDITIONS
) -> Version:
    """Create or replace a symlink; if it already has this state, change nothing."""
    entry = check_preconditions(draft, path, conditions)
    old = live_versions(entry)
    _reject_if_folder(draft, path, old)
    base = extend_base(draft, path, conditions.base)
    again = find_matching_version(entry, old, base, link.matches_version)
    if again is not None and not conditions.force_new_version:
        return again
    previous = old.winner if old is not None else None
    _make_parents(draft, path)
    state = PathState(
        kind=Kind.SYMLINK,
        content=link.content,
        target=link.target,
        mtime=_mtime_or_now(draft, link.mtime),
        created=_identity_of(draft, path, link, previous, base),
        base=edited_content_hash(entry, base),
        author=_restated_author(again, old),
    )
    return draft.write(path, state, base)


def _restated_author(again: Version | None, old: VisibleVersions | None) -> int | None:
    """Return the author of a side of a conflict that is written again only to stay visible."""
    return again.author if again and old and old.losers else None


def _identity_of(
    draft: Draft,
    path: TreePath,
    state: FileState | SymlinkState,
    previous: Version | None,
    base: Vector | None,
) -> int:
    """Return the identity of an entry written over ``previous``."""
    if state.created is not None:
        return state.created
    if previous is None:
        return file_identity.new_identity(draft, path)
    is_seen = base is None or previous.deleted or covers(base, previous.dot)
    if is_seen or previous.content.hash == state.content.hash:
        return previous.created
    if not base:  # the client created a new file and knew of no other
        return file_identity.new_identity(draft, path)
    return file_identity.identity_of_edit(draft, path, previous, base)


def _reject_if_folder(draft: Draft, path: TreePath, old: VisibleVersions | None) -> None:
    if draft.has_inside(to_key(path)) if old is None else old.winner.is_folder:
        raise ConflictError(f"{path} is a folder")


def make_folder(draft: Draft, path: TreePath, mtime: int | None = None, closed: int = 0) -> bool:
    """Make a folder and its missing parents; return whether the folder is new.

    ``mtime`` (nanoseconds since the Unix epoch, None for now) and ``closed`` (see `core.modes`)
    apply only to a new folder.
    """
    if path == ROOT:
        raise BadRequestError("the root always exists")
    old = draft.live(path)
    if is_file_or_symlink(old):
        raise ConflictError(f"{path} is a file")
    _make_parents(draft, path)
    if old is None:
        _write_folder(draft, path, mtime, closed)
    return old is None


def delete(
    draft: Draft,
    path: TreePath,
    *,
    recursive: bool = False,
    conditions: Conditions = NO_CONDITIONS,
    access: Access = EVERYTHING,
    bases: Mapping[TreePath, Vector] | None = None,
    means_folder: bool = False,
) -> Kind:
    """Delete a file, a symlink, or a folder, which must be empty unless ``recursive``.

    ``bases`` holds the versions that the client had seen of paths in the folder. Other paths are
    deleted unconditionally. If the path is both a file and a folder, the file is deleted, unless
    ``means_folder`` is set.
    """
    check_preconditions(draft, path, conditions)
    visible = draft.live(path)
    if is_file_or_symlink(visible) and means_folder and has_visible_entries(draft, path, access):
        visible = None
    if not (is_file_or_symlink(visible) or recursive) and has_visible_entries(draft, path, access):
        text = "is not empty; to delete it with its contents: rm -r, or recursive=true"
        raise BadRequestError(f"{path} {text}")
    keys = draft.keys_inside(path) if recursive and not is_file_or_symlink(visible) else []
    inside = permitted_paths(keys, access, Op.DELETE)
    if visible is None and not inside:
        raise not_found_error(path)
    for one in reversed(inside):
        base = extend_base(draft, one, bases.get(one), deletes=True) if bases else None
        delete_entry(draft, one, base)
    if visible is not None:
        base = extend_base(draft, path, conditions.base, deletes=True)
        delete_entry(draft, path, base, clashing_files(visible))
    return _kind_at_path(visible)


def _kind_at_path(visible: VisibleVersions | None) -> Kind:
    """Return the kind of a path. A path without an entry is an implicit folder."""
    return Kind.DIRECTORY if visible is None else Kind(visible.winner.kind)


def rename(
    draft: Draft,
    path: TreePath,
    to: TreePath,
    conditions: Conditions = NO_CONDITIONS,
    *,
    access: Access = EVERYTHING,
    replaces: bool = False,
    seen: Vector | None = None,
) -> Kind:
    """Move a file, a symlink, or a folder with its contents. No chunks are copied.

    Conflicting versions also move, and remain in conflict, but a file that clashes with the
    folder itself stays. The move is rejected if it would let the client read anything that it
    could not read before.

    ``replaces`` and ``seen`` apply to the entry at the destination (see `_clear_destination`).

    In the current tree, use `storage.changes.moves.move`, which also records the move.
    """
    kind, _ = move_entries(
        draft, path, to, conditions, access=access, replaces=replaces, seen=seen
    )
    return kind


def move_entries(
    draft: Draft,
    path: TreePath,
    to: TreePath,
    conditions: Conditions,
    *,
    access: Access,
    replaces: bool,
    seen: Vector | None,
    policies: PolicyTable | None = None,
) -> tuple[Kind, list[Move]]:
    """Like `rename`, but also return each entry that was moved.

    The versions that ``policies`` hide at the source do not move. They remain in the history.
    """
    _check_source_and_destination(path, to, "moved", replaces=replaces)
    check_preconditions(draft, path, conditions)
    visible = draft.live(path)
    inside = permitted_paths(draft.keys_inside(path), access, Op.UPDATE)
    if visible is None and not inside:
        raise not_found_error(path)
    moved = {source: rebase(source, path, to) for source in (path, *inside)}
    for source, target in moved.items():
        require_move(draft, source, target, access)
    _clear_destination(draft, to, _kind_at_path(visible), access, replaces=replaces)
    has_hidden = draft.has_inside(to_key(to))
    if has_hidden:
        for source in inside:
            if draft.live(moved[source]) is not None:
                raise ConflictError(f"{moved[source]} exists already")
    _make_parents(draft, to)
    moves = [] if visible is not None else [Move(path, to, IMPLICIT, IMPLICIT)]
    moves += [
        file_identity.plan_move(draft, source, here.winner, target, may_save=source == path)
        for source, target in moved.items()
        if (here := draft.live(source)) is not None
    ]
    for move, following in zip(moves, (*inside, ROOT), strict=True):
        if move.source == path:
            _move_entry(draft, move, seen, policies, clashing_files(visible))
        else:
            _move_entry(draft, move, None, policies, ())
        if has_hidden or is_inside(following, move.source):
            # A path that was both a file and a folder is also both at the destination.
            draft.mark_possible_collision(move.target)
    return _kind_at_path(visible), moves


def _check_source_and_destination(
    path: TreePath, to: TreePath, done: str, *, replaces: bool
) -> None:
    """Reject a move or copy if either path is the root or contains the other."""
    if path == to:
        raise BadRequestError("source and destination are the same")
    if ROOT in (path, to):
        raise BadRequestError(f"the root cannot be {done} or replaced")
    if is_inside(to, path):
        raise BadRequestError(f"{path} cannot be {done} into itself")
    if replaces and is_inside(path, to):
        raise BadRequestError(f"{path} cannot replace a folder that contains it")


def _clear_destination(
    draft: Draft, path: TreePath, kind: Kind, access: Access, *, replaces: bool
) -> None:
    """Prepare a destination for an entry of the given kind.

    A folder is deleted with all contents visible to the client. A file or symlink that another
    will overwrite is left in place, so that versions that the client had not seen can remain
    beside the new one.

    Raises `ConflictError` if the destination exists and ``replaces`` is false, or if entries
    hidden from the client remain. Raises `NotFoundError` if the client may not replace the
    destination.
    """
    if not is_path_occupied(draft, path, access, kind):
        return
    if replaces:
        are_leaves = is_file_or_symlink(draft.live(path)) and kind != Kind.DIRECTORY
        if are_leaves and not draft.has_inside(to_key(path)):
            require_put(draft, path, access)
            return
        if not access.may(path, Op.DELETE):
            raise refusal_error(access, path)
        delete(draft, path, recursive=True, access=access)
    if is_path_occupied(draft, path, access, kind):
        raise ConflictError(f"{path} exists already")


def copy(
    draft: Draft, path: TreePath, folder: TreePath, access: Access = EVERYTHING
) -> list[TreePath]:
    """Copy a file, symlink or folder into a folder, under its own name; return the new paths.

    An existing folder of that name also gets the contents; an existing file is replaced.
    """
    to = join(folder, name(path))
    reject_system(to)
    if path in (ROOT, to, folder) or is_inside(folder, path):
        raise BadRequestError(f"{path} cannot be copied onto or into itself")
    _, inside = _read_copy_source(draft, path, access)
    return _copy_all(draft, path, to, inside, access)


def copy_as(
    draft: Draft,
    path: TreePath,
    to: TreePath,
    *,
    access: Access = EVERYTHING,
    replaces: bool = False,
    seen: Vector | None = None,
    with_contents: bool = True,
) -> None:
    """Copy a file, symlink or folder to a new path; ``replaces`` and ``seen`` as for `rename`."""
    _check_source_and_destination(path, to, "copied", replaces=replaces)
    visible, inside = _read_copy_source(draft, path, access)
    _clear_destination(draft, to, _kind_at_path(visible), access, replaces=replaces)
    _copy_all(draft, path, to, inside if with_contents else [], access, Conditions(base=seen))


def _read_copy_source(
    draft: Draft, path: TreePath, access: Access
) -> tuple[VisibleVersions | None, list[TreePath]]:
    """Return the entry at a path and the paths below it that the client may copy."""
    visible = draft.live(path)
    inside = permitted_paths(draft.keys_inside(path), access, Op.READ)
    may = access.may_read(path) or (not is_file_or_symlink(visible) and access.may_list(path))
    if not may or (visible is None and not inside):
        raise not_found_error(path)
    return visible, inside


def _copy_all(
    draft: Draft,
    path: TreePath,
    to: TreePath,
    inside: list[TreePath],
    access: Access,
    conditions: Conditions = NO_CONDITIONS,
) -> list[TreePath]:
    """Copy an entry and the listed entries below it, and return the new paths."""
    # Read all sources first, because a copy into an ancestor may overwrite some of them.
    sources = {one: visible.winner for one in (path, *inside) if (visible := draft.live(one))}
    if path not in sources:
        require_put(draft, to, access)
        make_folder(draft, to)
    made = []
    for source, version in sources.items():
        target = rebase(source, path, to)
        require_copy(draft, source, target, access)
        _copy_entry(draft, version, target, conditions if source == path else NO_CONDITIONS)
        made.append(target)
    return made


def undelete(draft: Draft, path: TreePath, access: Access = EVERYTHING) -> Version:
    """Restore the most recently deleted version of a path."""
    entry = draft.entry_at(path)
    last = None if entry is None else last_deleted_version(entry)
    if (
        last is not None
        and last.deleted
        and not access.history_includes(path, last.updated, last.created)
    ):
        last = None
    if is_path_occupied(draft, path, access, Kind.DIRECTORY if last is None else last.kind):
        raise ConflictError(f"{path} exists; rename or delete it first")
    if last is None or last.is_purge:
        raise nothing_deleted_error(path)
    _make_parents(draft, path)
    return draft.write(path, state_of(last, deleted=False, base=b""))


def last_deleted_version(entry: Entry) -> Version:
    """Return the version of a deleted path that `undelete` brings back."""
    return max(entry.versions, key=lambda version: version.rank)


def nothing_deleted_error(path: TreePath) -> NotFoundError:
    """Return the error for a path without a deleted version."""
    return NotFoundError(f"nothing was deleted at {path}")


def _make_parents(draft: Draft, path: TreePath) -> None:
    """Make the missing folders above a path."""
    missing_folders = []
    for folder in ancestors(path):
        visible = draft.live(folder)
        if visible is not None:
            if not visible.winner.is_folder:
                kind = "symlink" if visible.winner.is_symlink else "file"
                raise ConflictError(f"{folder} is a {kind}, not a folder")
            break
        missing_folders.append(folder)
    for folder in reversed(missing_folders):
        _write_folder(draft, folder)


def _write_folder(draft: Draft, path: TreePath, mtime: int | None = None, closed: int = 0) -> None:
    created = file_identity.new_identity(draft, path)
    draft.write(path, replace(new_folder_state(draft, mtime, closed), created=created))


def new_folder_state(draft: Draft, mtime: int | None = None, closed: int = 0) -> PathState:
    """Return the state of a folder that is made now."""
    kept, mtime = modes.restrict_read_bits("", closed), _mtime_or_now(draft, mtime)
    return PathState(kind=Kind.DIRECTORY, content_type=kept, mtime=mtime, created=draft.now_ms)


def _mtime_or_now(draft: Draft, mtime: int | None) -> int:
    return draft.now_ms * 1_000_000 if mtime is None else mtime


def delete_entry(
    draft: Draft, path: TreePath, base: Vector | None, kept: Sequence[Version] = ()
) -> Version | None:
    """Delete the live entry at a path, but nothing below it.

    Versions that ``base`` does not cover remain (see `keep_only_versions`), or else those in
    ``kept``. None covers all versions. Returns the deletion, or None if another version takes the
    place of the deleted one.
    """
    entry, visible = draft.entry_at(path), draft.live(path)
    if entry is None or visible is None:
        raise not_found_error(path)
    if is_already_deleted(draft, path, entry, base) or delete_seen_versions(
        draft, path, entry, base
    ):
        return None
    if kept:
        keep_only_versions(draft, path, entry, kept)
        return None
    version = edited_version(entry, base)
    gone = version or visible.winner
    # A version that the client had not seen stays, in conflict with the deletion.
    was_seen = base is None or version is not None or base == entry.context
    state = state_of(gone, deleted=True, base=gone.content.hash if was_seen else b"")
    return draft.write(path, state, base)


def _move_entry(
    draft: Draft,
    move: Move,
    seen: Vector | None,
    policies: PolicyTable | None,
    staying: Sequence[Version],
) -> None:
    """Move the live versions at one path, except those in ``staying``, but nothing below it."""
    visible = draft.live(move.source)
    if visible is None:
        return
    if policies is not None:
        visible = policies.effective_policy(move.source).apply_conflict_policy(visible)
    write_moved_versions(draft, move, visible, staying, seen)
    delete_entry(draft, move.source, None, staying)


def _copy_entry(draft: Draft, version: Version, target: TreePath, conditions: Conditions) -> None:
    if version.is_folder:
        make_folder(draft, target, closed=version.restricted_read_bits)
    elif version.is_symlink:
        put_symlink(draft, target, SymlinkState(version.target, version.content), conditions)
    else:
        file = FileState(version.content, version.content_type, version.executable, version.mtime)
        put_file(draft, target, file, conditions)


def list_deleted_together(view: View, path: TreePath) -> list[DeletedPath]:
    """Return the latest deletion at and below a path, with folders before their contents.

    `core.deletion_series` defines which deletions count as one. Earlier deletions in the folder
    are not included.

    If the folder has been recreated since, its tombstone no longer exists. The last deletion in
    the folder before the new folder's creation time is then used. A restored folder keeps its
    original, much earlier creation time.

    For an existing folder, the result is the entries deleted with its predecessor.
    """
    entry = view.entry_at(path)
    deleted = (
        last_deleted_version(entry) if entry is not None and live_versions(entry) is None else None
    )
    own = [] if deleted is None or deleted.is_purge else [(path, deleted)]
    visible = view.visible_at(path)
    times = [version.updated for _, version in _list_deleted_inside(view, path)]
    if visible is not None:
        times = [when for when in times if when < visible.winner.created]
    last = own[0][1].updated if own else max(times, default=0)
    first = series_start(last, times)
    inside = (one for one in _list_deleted_inside(view, path) if first <= one[1].updated <= last)
    return [*own, *inside]


def _list_deleted_inside(view: View, path: TreePath) -> Iterator[DeletedPath]:
    for key, data in view.tombstones(path):
        last = last_deleted_version(decode_entry(data))
        if not last.is_purge:
            yield from_key(key), last
