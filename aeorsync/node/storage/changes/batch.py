"""Applies a batch of changes from one client atomically.

    deletes, folders, files, symlinks      in this order; each list in the client's order

A batch runs as one operation of the writer thread. If any change raises, none is applied, and the
error names the ``path`` of that change. Readers see the state either before or after the whole
batch.

A client may edit a version that lost a conflict. To keep the winner visible, the client rewrites
the winner in the same batch, so the file is listed twice, each time with its own base. If the
client gets no response and retries the batch, such a pair changes nothing, just like a single
file.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import msgspec

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.merge import VisibleVersions, visible_versions
from aeorsync.core.paths import ROOT, TreePath, to_key
from aeorsync.core.replication.knowledge import Knowledge
from aeorsync.core.versions import Entry, Vector, Version, covers
from aeorsync.errors import AeorError, BadRequestError, PreconditionError, StaleError
from aeorsync.node.storage.changes.conditions import Conditions, find_matching_version
from aeorsync.node.storage.changes.conflict_deletes import (
    clashing_files,
    delete_seen_versions,
    extend_base,
    is_already_deleted,
)
from aeorsync.node.storage.changes.operations import (
    FileState,
    SymlinkState,
    create_file,
    delete_entry,
    make_folder,
    put_file,
    put_symlink,
)
from aeorsync.node.storage.changes.permissions import (
    has_visible_entries,
    refusal_error,
    require_create,
    require_put,
)
from aeorsync.node.storage.commit import confirmations
from aeorsync.node.storage.commit.draft import MAX_OPEN_VERSIONS, Draft
from aeorsync.node.storage.commit.long_paths import MAX_KEY_LENGTH
from aeorsync.node.storage.commit.path_state import live_versions


class PutChange(msgspec.Struct, frozen=True, gc=False):
    """A file or symlink to create or replace. For ``base``, see `Conditions`."""

    path: TreePath
    state: FileState | SymlinkState
    base: Vector | None = None


class FolderChange(msgspec.Struct, frozen=True, gc=False):
    """A folder to create."""

    path: TreePath
    mtime: int | None = None  # nanoseconds since the Unix epoch; None for now
    closed: int = 0  # read permissions to remove; see `core.modes`


class DeleteChange(msgspec.Struct, frozen=True, gc=False):
    """A path to delete."""

    path: TreePath
    base: Vector | None = None  # the versions that the client had seen; None for all
    is_folder: bool = False  # the client had seen a folder; anything else at the path stays
    is_confirmed: bool = False  # confirmed by a user; see `storage.commit.confirmations`


@dataclass(frozen=True, slots=True)
class Batch:
    """The changes that one client requests."""

    access: Access
    deletes: Sequence[DeleteChange] = ()  # paths to delete, deepest first
    folders: Sequence[FolderChange] = ()
    puts: Sequence[PutChange] = ()  # files to write, then symlinks
    # Reject the whole batch if a path has a version that its base does not cover. If false, that
    # version remains as a conflict.
    rejects_conflicts: bool = False
    # The versions that this node knew before the batch. If set, deleting a file that has not
    # arrived here yet is rejected, because the tombstone could not cover the file and it would
    # reappear on arrival. None disables this check.
    known: Knowledge | None = None


class Done(msgspec.Struct, frozen=True, gc=False):
    """The result for one path."""

    path: TreePath
    # The version that has the change, new or already there; None if there was nothing to do.
    version: Version | None = None
    is_conflict: bool = False
    # Whether a file or symlink is the only version at its path, deleted ones included.
    is_alone: bool = False


@dataclass(frozen=True, slots=True)
class Outcome:
    """The results of a batch; each list in the order of the batch's list."""

    deletes: list[Done]
    folders: list[Done]
    puts: list[Done]


def apply_batch(draft: Draft, batch: Batch) -> Outcome:
    """Apply a batch. An error names the ``path`` of the change that failed."""
    deleted = [_delete(draft, batch, change) for change in batch.deletes]
    confirmations.confirm_deletions(
        draft, (to_key(one.path) for one in batch.deletes if one.is_confirmed)
    )
    return Outcome(
        deleted,
        [_make_folder(draft, batch, change) for change in batch.folders],
        list(_put_all(draft, batch)),
    )


class error_path:  # noqa: N801 - used like a function, thousands of times a commit
    """Add a path to the errors that a ``with`` block raises."""

    __slots__ = ("_path",)

    def __init__(self, path: str) -> None:
        self._path = path

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if isinstance(error, AeorError):
            error.details.setdefault("path", self._path)


# Deleting


def _delete(draft: Draft, batch: Batch, change: DeleteChange) -> Done:
    path = change.path
    with error_path(path):
        if path == ROOT:
            raise BadRequestError("the root cannot be deleted")
        if not batch.access.may(path, Op.DELETE):
            raise refusal_error(batch.access, path)
        entry = draft.entry_at(path)
        base = extend_base(draft, path, change.base, deletes=True)
        visible = live_versions(entry)
        if entry is None or visible is None or is_already_deleted(draft, path, entry, base):
            # The deleted version is gone, or was replaced by one that the client has not seen.
            _require_base_arrived(batch, entry, change)
            return Done(path, is_conflict=visible is not None and bool(visible.losers))
        if change.is_folder and not visible.winner.is_folder:
            return Done(path, is_conflict=bool(visible.losers))
        if visible.winner.is_folder:
            if base is not None and not covers(base, visible.winner.dot):
                if not change.is_folder:  # the file may be in conflict with the folder
                    delete_seen_versions(draft, path, entry, base)
                return Done(path)
            if has_visible_entries(draft, path, batch.access):
                raise BadRequestError(f"{path} is not empty; nothing was changed")
        _reject_stale_base(batch, visible, base, path)
        version = delete_entry(draft, path, base, clashing_files(visible))
        if version is None:
            left = draft.live(path)
            return Done(path, is_conflict=left is not None and bool(left.losers))
        return _build_result(draft, batch, path, version, len(visible.losers))


def _require_base_arrived(batch: Batch, entry: Entry | None, change: DeleteChange) -> None:
    """Reject a deletion whose base has versions that have not reached this node yet."""
    if change.base is None or batch.known is None:
        return
    seen = entry.context if entry is not None else ()
    if any(not covers(seen, dot) and batch.known.get(dot[0], 0) < dot[1] for dot in change.base):
        raise StaleError(
            f"the base version of {change.path} has not reached this node yet; nothing was "
            "changed, try again"
        )


# Creating


def _make_folder(draft: Draft, batch: Batch, change: FolderChange) -> Done:
    path = change.path
    with error_path(path):
        if draft.live(path) is None or not batch.access.may_list(path):
            require_create(draft, path, batch.access)
        is_new = make_folder(draft, path, change.mtime, change.closed)
        visible = draft.live(path)
        return Done(path, visible.winner if is_new and visible is not None else None)


def _put_all(draft: Draft, batch: Batch) -> Iterator[Done]:
    counts = Counter(change.path for change in batch.puts)
    repeated: dict[TreePath, list[Version] | None] = {}
    folders: set[str] = set()
    for change in batch.puts:
        path = change.path
        if counts[path] == 1:
            # A put never replaces a folder, so each folder is checked only once.
            folder = path.rpartition("/")[0]
            try:
                done = _put(draft, batch, change, has_folder=folder in folders)
            except AeorError as error:
                error.details.setdefault("path", path)
                raise
            folders.add(folder)
            yield done
            continue
        with error_path(path):
            if path not in repeated:
                together = [other for other in batch.puts if other.path == path]
                repeated[path] = _find_matching_versions(draft, batch, path, together)
            found = repeated[path]
            if found is None:
                yield _put(draft, batch, change, is_again=True)
            else:
                yield _build_result(draft, batch, path, found.pop(0), MAX_OPEN_VERSIONS)


def _find_matching_versions(
    draft: Draft, batch: Batch, path: TreePath, changes: Sequence[PutChange]
) -> list[Version] | None:
    """Return the existing versions that match several changes of one path, winner last.

    Returns None if any state is missing, in which case all changes are written.
    """
    entry, visible = draft.entry_at(path), draft.live(path)
    require_put(draft, path, batch.access)
    bases = [extend_base(draft, path, change.base) for change in changes]
    found = [
        find_matching_version(entry, visible, base, change.state.matches_version)
        for base, change in zip(bases, changes, strict=True)
    ]
    versions = [version for version in found if version is not None]
    if visible is None or len(versions) < len(changes) or versions[-1] != visible.winner:
        return None
    return versions


def _put(
    draft: Draft,
    batch: Batch,
    change: PutChange,
    *,
    is_again: bool = False,
    has_folder: bool = False,
) -> Done:
    path, state = change.path, change.state
    require_put(draft, path, batch.access)
    key = to_key(path)
    if key and isinstance(state, FileState) and draft.is_key_unused(key):
        version = create_file(draft, key, state, change.base, has_folder=has_folder)
        return Done(path, version, is_alone=True)
    entry, base = draft.entry(key), extend_base(draft, path, change.base)
    visible = live_versions(entry)
    losers_before = 0 if visible is None else len(visible.losers)
    if batch.rejects_conflicts and (
        is_again or find_matching_version(entry, visible, base, state.matches_version) is None
    ):
        _reject_stale_base(batch, visible, base, path)
    conditions = Conditions(base=base, force_new_version=is_again)
    if isinstance(state, FileState):
        version = put_file(draft, path, state, conditions, has_folder=has_folder)
    else:
        version = put_symlink(draft, path, state, conditions)
    return _build_result(draft, batch, path, version, losers_before)


# Versions that a base does not cover


def _reject_stale_base(
    batch: Batch, old: VisibleVersions | None, base: Vector | None, path: TreePath
) -> None:
    """If ``rejects_conflicts`` is set, reject a base that covers none of the visible versions."""
    if not batch.rejects_conflicts or base is None or old is None:
        return
    if not any(covers(base, version.dot) for version in old.sides):
        raise _stale_base_error(path)


def _build_result(
    draft: Draft, batch: Batch, path: TreePath, version: Version, losers_before: int
) -> Done:
    """Return the result of a change. If ``rejects_conflicts`` is set, reject a new conflict."""
    entry = draft.entry_at(path) or Entry((version,))
    losers = len(visible_versions(entry).losers)
    # At a long path, every edit adds a side (`storage.commit.long_paths`).
    if batch.rejects_conflicts and losers > losers_before and len(to_key(path)) < MAX_KEY_LENGTH:
        raise _stale_base_error(path)
    return Done(path, version, losers > 0, len(entry.versions) == 1)


def _stale_base_error(path: TreePath) -> PreconditionError:
    return PreconditionError(f"{path} was changed since its base version; nothing was changed")
