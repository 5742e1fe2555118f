"""Determines from the disk which uploads are renames, and which are new under an old name.

    on the disk                                              reported to the server as
    -----------                                              -------------------------
    a path has the file or directory that another path had   moved from there
    the same, but as a backup or by a guess (`same_file`)    copied from there
    a directory is not the one that was synced               new, and so are its files
    a file was replaced, and the old one has another name    new
    the same, and the old one is its backup                  nothing: a save is an edit
    a file was replaced, and the old one is gone             nothing: editors save like that
    the server has lost a file, and has another at its path  new: rule *a write names its item*

Most renamed directories are not among these, because `folder.moves` has moved them as a whole.
The server decides the consequences for public links and history (`storage.changes.origins`).
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from aeorsync.core import temporary_names
from aeorsync.core.dicts import without_none
from aeorsync.core.versions import MAX_SIZE, Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.disk.directory_ids import UNKNOWN, is_comparable, stored_directory_id
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.items import RememberedMove
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChange, SyncedState
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.model.steps import DeleteRemote, Plan, Upload, paths_of
from aeorsync.device.folder.scan import same_file
from aeorsync.device.folder.scan.same_file import Match
from aeorsync.wire.blobs import CommitOrigin, CommitReply


class MoveSource(NamedTuple):
    """The former path of a moved entry, with its synced state. A copy has no ETag."""

    path: str
    synced: SyncedState
    base: str | None = None
    match: Match = Match.CERTAIN


class UploadOrigins:
    """The origins of a plan's uploads that have not been sent to the server yet."""

    def __init__(self, sources: dict[str, MoveSource | None], ids: dict[str, int]) -> None:
        self._sources = sources  # None for what is new under an old name
        self._ids = ids  # of the replaced directories, to be stored once the server knows

    @classmethod
    def empty(cls) -> UploadOrigins:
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
        stated = {path: self._sources.pop(path) for path in paths}
        sources = {
            path: source.path
            for path, source in stated.items()
            if source is not None and source.match is Match.CERTAIN
        }
        if ids := {path: self._ids[path] for path in paths if path in self._ids}:
            directory_ids.store_ids(context.ledger, ids)
        known = context.ledger.items.at(sources.values())
        assigned = reply.created or {}
        moves = [
            RememberedMove(path, source, created, arrived_as)
            for path, source in sources.items()
            if (created := known[source].created) is not None
            if 0 < (arrived_as := assigned.get(context.scope.absolute(path), 0)) < MAX_SIZE
        ]
        context.ledger.items.remember_moves(moves, context.began_ns)


def find_origins(context: PassContext, plan: Plan) -> UploadOrigins:
    """Return the origins of what a plan uploads. Blocking."""
    root, ledger = context.root, context.ledger
    if ledger.is_private:
        return UploadOrigins.empty()  # origins would reveal plaintext names to the node
    non_folders = [upload for upload in plan.uploads if not upload.fingerprint.is_folder]
    moved = find_moved_files(root, plan)
    renamed = {
        source.path
        for path, source in moved.items()
        if source.match is not Match.BACKUP
        and not temporary_names.is_move_to_temporary(source.path, path)
    }
    directories, ids = _find_directory_origins(root, ledger, plan, renamed)
    sources: dict[str, MoveSource | None] = {**directories, **moved}
    for upload in non_folders:
        if upload.synced is None or upload.synced.is_folder:
            continue
        has_old_file_moved = upload.path in renamed or upload.path in context.refilled_paths
        is_new = has_old_file_moved or local.is_within(upload.path, ids.keys())
        if is_new or _was_renamed_earlier(root, ledger, upload, upload.synced):
            source = moved.get(upload.path)
            # The server would take a move from a temporary name for a save of the old file.
            if source is None or temporary_names.is_temporary_for(source.path, upload.path):
                sources[upload.path] = None
    if plan.repeated_moves or moved:
        _correct_for_lost_moves(ledger, plan, sources, moved)
    for path in plan.lost_items:
        sources.setdefault(path, None)
    return UploadOrigins(sources, ids)


def _correct_for_lost_moves(
    ledger: Ledger, plan: Plan, sources: dict[str, MoveSource | None], moved: dict[str, MoveSource]
) -> None:
    """Make ``sources`` name the paths at which the server has the items, as after its restore.

    An ETag also covers the earlier files at its path, so the server would move one of those.
    """
    repeated, copies = _clear_outdated_sources(ledger, plan, sources, moved)
    bases = {upload.path: upload.base for upload in plan.uploads}
    bases |= {delete.path: delete.base for delete in plan.remote_deletes}
    used = {source.path for source in sources.values() if source}
    lost = SyncedState(local.UNKNOWN_FINGERPRINT)
    for path, source_path in (repeated | copies).items():
        if source_path != path and source_path not in used:
            used.add(source_path)
            is_guess = path in copies or (path in moved and moved[path].match is not Match.CERTAIN)
            if is_guess:
                sources[path] = MoveSource(source_path, lost, None, Match.LIKELY)
            else:
                sources[path] = MoveSource(source_path, lost, bases.get(source_path))


def _clear_outdated_sources(
    ledger: Ledger, plan: Plan, sources: dict[str, MoveSource | None], moved: dict[str, MoveSource]
) -> tuple[dict[str, str], dict[str, str]]:
    """Clear the ``sources`` whose items the server does not have at those paths.

    Returns:
        By new path, the server's paths for the moves to repeat, and for those that become copies.
    """
    known = ledger.items.at(source.path for source in moved.values())
    doubtful = {path for path, both in known.items() if both.reported not in {None, both.created}}
    on_server = ledger.items.find_server_paths(known) if ledger.items.has_displaced() else {}
    # What the server lacks of a replaced file does not apply to its successor.
    repeated = {
        path: source
        for path, source in plan.repeated_moves.items()
        if path not in on_server and path not in moved
    }
    copies = {}
    for path, source in moved.items():
        if source.path in on_server:
            sources[path] = None
            repeated[path] = on_server[source.path]
        elif source.path in doubtful and sources[path] is not None:
            sources[path] = None
            copies[path] = source.path
    return repeated, copies


def find_moved_files(root: SafeRoot, plan: Plan) -> dict[str, MoveSource]:
    """Return where files and symlinks were moved from, by their new paths. Blocking."""
    non_folders = [upload for upload in plan.uploads if not upload.fingerprint.is_folder]
    steps: list[Upload | DeleteRemote] = [*plan.remote_deletes, *non_folders]
    synced = {
        step.path: MoveSource(step.path, step.synced, step.base) for step in steps if step.synced
    }
    for download in plan.downloads:  # someone else has edited it, so both names stay
        if download.fingerprint is None and download.synced:
            synced[download.path] = MoveSource(download.path, download.synced)
    if not synced:
        return {}
    changes = {path: LocalChange(path, None, source.synced) for path, source in synced.items()}
    changes |= {up.path: LocalChange(up.path, up.fingerprint, up.synced) for up in non_folders}
    moves = same_file.find_file_moves(root, changes)
    targets = {move.target for move in moves.values()}
    for target, delete in plan.find_moves().items():
        if target not in targets:
            moves.setdefault(delete.path, same_file.FileMove(target, Match.LIKELY))
    moved = {}
    for path, (target, match) in moves.items():
        # The server keeps a document at its path during the steps of a save.
        is_save = temporary_names.is_temporary(target) or temporary_names.is_temporary(path)
        base = synced[path].base if match is Match.CERTAIN or is_save else None
        moved[target] = synced[path]._replace(base=base, match=match)
    return moved


def _was_renamed_earlier(
    root: SafeRoot, ledger: Ledger, upload: Upload, before: SyncedState
) -> bool:
    """Whether an earlier pass has uploaded the file that was at a path, under another name."""
    if before.fingerprint.inode == upload.fingerprint.inode:
        return False
    old = (upload.path, before.fingerprint)
    successor = (upload.path, upload.fingerprint)
    for path, duplicate in ledger.find_by_content(before.content, same_file.MAX_DUPLICATES):
        moved = (path, duplicate.fingerprint)
        if path != upload.path and (match := same_file.match_file(root, old=old, new=moved)):
            if match is Match.BACKUP:
                return False
            return not same_file.is_backup(root, moved=moved, successor=successor)
    return False


def _find_directory_origins(
    root: SafeRoot, ledger: Ledger, plan: Plan, renamed: Collection[str]
) -> tuple[dict[str, MoveSource | None], dict[str, int]]:
    """Return the origins of directories, and the IDs of those that replaced synced ones."""
    dropped = paths_of(plan.remote_deletes)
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
        new = (upload.path for upload in plan.uploads if upload.fingerprint.is_folder)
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
    return without_none(found)
