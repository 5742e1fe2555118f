"""Determines from the disk which uploads are renames, and which are new under an old name.

    on the disk                                              reported to the server as
    -----------                                              -------------------------
    a path has the file or directory that another path had   moved from there
    a directory is not the one that was synced               new, and so are its files
    a file was replaced, and the old one has another name    new
    the same, and that is a temporary or backup name         nothing: a save is an edit
    a file was replaced, and the old one is gone             nothing: editors save like that

Most renamed directories are not among these, because `folder.moves` has moved them as a whole.
The server decides the consequences for public links and history (`storage.changes.origins`).
"""

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from aeorsync.core import temporary_names
from aeorsync.core.versions import MAX_SIZE, Kind
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import directory_ids
from aeorsync.folder.disk.directory_ids import UNKNOWN, is_comparable, stored_directory_id
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.ledger.items import Identities, RememberedMove
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.model.local import Fingerprint, SyncedState
from aeorsync.folder.model.remote import RemoteScope, is_folder
from aeorsync.folder.model.steps import Plan, Upload
from aeorsync.runtime.system import files
from aeorsync.wire.blobs import CommitOrigin, CommitReply

_MAX_DUPLICATES: Final = 100
"""Maximum number of files with equal content that are searched for a renamed file."""


class MoveSource(NamedTuple):
    """The former path of a moved entry, with its synced state and ETag."""

    path: str
    synced: SyncedState
    base: str | None = None


class UploadOrigins:
    """The origins of a plan's uploads that have not been sent to the server yet."""

    def __init__(self, sources: dict[str, MoveSource | None], ids: dict[str, int]) -> None:
        self._sources = sources  # None for what is new under an old name
        self._ids = ids  # of the replaced directories, to be stored once the server knows

    @classmethod
    def empty(cls) -> "UploadOrigins":
        """Return an empty set of origins."""
        return cls({}, {})

    def paths_for_commit(self, paths: Collection[str], uploads: Iterable[str]) -> list[str]:
        """Return the paths whose origins go with a commit that changes ``paths``."""
        if not self._sources:
            return []
        return sorted(self._sources.keys() & {*uploads, *local.ancestor_folders(paths)})

    def for_request(self, paths: Iterable[str], scope: RemoteScope) -> list[CommitOrigin]:
        """Return the origins of the given paths in the form that a commit request needs."""
        found = []
        for path in paths:
            source = self._sources[path]
            was_at, base = (scope.absolute(source.path), source.base) if source else (None, None)
            found.append(CommitOrigin(path=scope.absolute(path), source=was_at, base=base))
        return found

    def record_committed(
        self, context: PassContext, paths: Collection[str], reply: CommitReply
    ) -> None:
        """Record that the server has the origins of some paths. Blocking."""
        sources = {path: source.path for path in paths if (source := self._sources.pop(path))}
        if ids := {path: self._ids[path] for path in paths if path in self._ids}:
            directory_ids.store_ids(context.ledger, ids)
        known = context.ledger.items.at(sources.values())
        assigned = reply.created or {}
        moves = [
            RememberedMove(path, source, created, arrived_as)
            for path, source in sources.items()
            if (created := known.get(source, Identities()).created) is not None
            if 0 < (arrived_as := assigned.get(context.scope.absolute(path), 0)) < MAX_SIZE
        ]
        context.ledger.items.remember_moves(moves, context.began_ns)


def find_origins(root: SafeRoot, ledger: Ledger, plan: Plan) -> UploadOrigins:
    """Return the origins of what a plan uploads. Blocking."""
    if ledger.is_private:
        return UploadOrigins.empty()  # origins would reveal plaintext names to the node
    non_folders = [
        upload for upload in plan.uploads if upload.fingerprint.kind is not Kind.DIRECTORY
    ]
    moved = _moved_files(root, plan, non_folders)
    renamed = {
        source.path
        for path, source in moved.items()
        if not temporary_names.is_move_to_temporary(source.path, path)
    }
    directories, ids = _find_directory_origins(root, ledger, plan, renamed)
    sources: dict[str, MoveSource | None] = {**directories, **moved}
    for upload in non_folders:
        if upload.synced is None or upload.synced.kind is Kind.DIRECTORY:
            continue
        is_new = upload.path in renamed or not ids.keys().isdisjoint(
            local.path_and_ancestors(upload.path)
        )
        if is_new or _was_renamed_earlier(ledger, upload, upload.synced):
            source = moved.get(upload.path)
            # The server would take a move from a temporary name for a save of the old file.
            if source is None or temporary_names.is_temporary_for(source.path, upload.path):
                sources[upload.path] = None
    if plan.repeated_moves:
        bases = {upload.path: upload.base for upload in plan.uploads}
        bases |= {delete.path: delete.base for delete in plan.remote_deletes}
        used = {source.path for source in sources.values() if source}
        for path, source_path in plan.repeated_moves.items():
            if source_path not in used:
                lost = SyncedState(local.UNKNOWN_FINGERPRINT)
                sources[path] = MoveSource(source_path, lost, bases.get(source_path))
                used.add(source_path)
    return UploadOrigins(sources, ids)


def _moved_files(root: SafeRoot, plan: Plan, non_folders: list[Upload]) -> dict[str, MoveSource]:
    """Return where files and symlinks were moved from, by their new paths."""
    left = {
        source.synced.fingerprint.inode: source for source in _vacated_paths(plan, non_folders)
    }
    moved: dict[str, MoveSource] = {}
    if not left:
        return moved
    with root.open_directory() as top:
        for upload in non_folders:
            source = left.get(upload.fingerprint.inode)
            if source is not None and _is_same_file(top.handle, upload, source.synced.fingerprint):
                moved[upload.path] = left.pop(upload.fingerprint.inode)
    # Some file systems give a renamed file another inode number.
    used, fingerprints = (
        {source.path for source in moved.values()},
        {g.path: g.fingerprint for g in non_folders},
    )
    for path, delete in plan.find_moves().items():
        if delete.path not in used and _is_unchanged(
            fingerprints[path], delete.synced.fingerprint
        ):
            moved.setdefault(path, MoveSource(delete.path, delete.synced, delete.base))
    return moved


def _vacated_paths(plan: Plan, non_folders: Iterable[Upload]) -> Iterator[MoveSource]:
    """Yield the synced files and symlinks that are no longer at their paths."""
    for delete in plan.remote_deletes:
        if delete.kind is not Kind.DIRECTORY:
            yield MoveSource(delete.path, delete.synced, delete.base)
    for download in plan.downloads:  # someone else has edited it, so both names stay
        if download.fingerprint is None and download.synced and not is_folder(download.synced):
            yield MoveSource(download.path, download.synced)
    for upload in non_folders:
        before = upload.synced
        if (
            before
            and before.kind is not Kind.DIRECTORY
            and before.fingerprint.inode != upload.fingerprint.inode
        ):
            yield MoveSource(upload.path, before, upload.base)


def _is_same_file(top: int, upload: Upload, before: Fingerprint) -> bool:
    """Whether an upload with the inode of a synced file is that file, perhaps edited."""
    if _is_unchanged(upload.fingerprint, before):
        return True
    born = files.birth_time_ns(upload.path, top)
    return upload.fingerprint.kind is before.kind and born is not None and born <= before.ctime_ns


def _is_unchanged(fingerprint: Fingerprint, before: Fingerprint) -> bool:
    return (fingerprint.kind, fingerprint.size, fingerprint.mtime_ns) == (
        before.kind,
        before.size,
        before.mtime_ns,
    )


def _was_renamed_earlier(ledger: Ledger, upload: Upload, before: SyncedState) -> bool:
    """Whether an earlier pass has uploaded the file that was at a path, under another name."""
    fingerprint = before.fingerprint
    return (
        fingerprint.inode != upload.fingerprint.inode
        and not fingerprint.is_online
        and any(
            path != upload.path
            and duplicate.fingerprint.equals_ignoring_ctime(fingerprint)
            and not temporary_names.is_move_to_temporary(upload.path, path)
            for path, duplicate in ledger.find_by_content(before.content, _MAX_DUPLICATES)
        )
    )


def _find_directory_origins(
    root: SafeRoot, ledger: Ledger, plan: Plan, renamed: Collection[str]
) -> tuple[dict[str, MoveSource | None], dict[str, int]]:
    """Return the origins of directories, and the IDs of those that replaced synced ones."""
    dropped = {delete.path for delete in plan.remote_deletes}
    above = local.ancestor_folders([*dropped, *(upload.path for upload in plan.uploads)]) - dropped
    rows = ((path, ledger.synced_state(path)) for path in above)
    synced = {
        path: before
        for path, before in rows
        if before is not None and before.kind is Kind.DIRECTORY
    }
    now = directory_ids.read_ids(root, synced) if synced else {}
    refilled = _find_refilled_directories(ledger, plan, {*dropped, *renamed})
    replaced = {
        path: now.get(path, UNKNOWN)
        for path, before in synced.items()
        if _is_replaced(
            stored_directory_id(before), now.get(path, UNKNOWN), is_refilled=path in refilled
        )
    }
    sources: dict[str, MoveSource | None] = dict.fromkeys(replaced)
    left = [
        MoveSource(delete.path, delete.synced)
        for delete in plan.remote_deletes
        if delete.kind is Kind.DIRECTORY
    ]
    left += [MoveSource(path, synced[path]) for path in replaced]
    if by_id := _index_by_directory_id(left):
        new = (upload.path for upload in plan.uploads if upload.fingerprint.kind is Kind.DIRECTORY)
        ids = directory_ids.read_ids(root, new) | replaced
        sources |= {path: by_id.pop(one) for path, one in ids.items() if one in by_id}
    return sources, replaced


def _is_replaced(before: int, now: int, *, is_refilled: bool) -> bool:
    return before != now if is_comparable(before, now) else is_refilled


def _find_refilled_directories(ledger: Ledger, plan: Plan, gone: Collection[str]) -> set[str]:
    """Return the directories that lose all their entries and get others.

    Where the disk cannot tell directories apart, these count as new.
    """
    both = {local.parent(path) for path in gone} & {
        local.parent(upload.path) for upload in plan.uploads
    }
    return {
        directory
        for directory in both
        if directory
        and all(local.join(directory, one) in gone for one in ledger.entry_names(directory))
    }


def _index_by_directory_id(directories: Iterable[MoveSource]) -> dict[int, MoveSource]:
    """Return directories by their ids, without those whose id is unknown or ambiguous."""
    found: dict[int, MoveSource | None] = {UNKNOWN: None}
    for source in directories:
        found[stored_directory_id(source.synced)] = (
            None if stored_directory_id(source.synced) in found else source
        )
    return {key: source for key, source in found.items() if source is not None}
