"""Decides which entries have moved from one synced folder to a sibling (`siblings`). Blocking.

Such a move is sent to the server if all of these rules allow it. Otherwise one folder deletes the
item, and the other uploads a copy.

    rule                 the move is sent only if                      reason
    ----                 ------------------------                      ------
    `_is_certain`        the inode number and birth time prove it      shares follow it
    `_has_left`          it has left, and is no save's backup          else the item is still there
    `_source_may_send`   the old folder may take the item away         a share is its owner's
    `_target_uploads`    the new folder would upload it there          nothing ignored is sent
    `_parents_are_same`  no directory above it is renamed or replaced  that rename needs its name
    `_is_outside_both`   neither folder syncs both places              that folder moves it itself
"""

from typing import Final, NamedTuple

from aeorsync.core.temporary_names import is_in_trash, is_temporary
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import directory_ids
from aeorsync.folder.local_checks.exclusions import remote_private_folders
from aeorsync.folder.model import local
from aeorsync.folder.model.local import LocalChanges, SyncedState
from aeorsync.folder.moves import detection
from aeorsync.folder.moves.siblings import DiskId, SyncedFolder
from aeorsync.folder.plan.shared_folders import is_outside_shares
from aeorsync.folder.plan.withheld import withheld_predicate
from aeorsync.folder.scan.same_file import Match, birth_time_ns, is_backup, match_file

_MAX_ARRIVALS: Final = 10_000
"""How many new entries are looked up in a sibling's ledger, the outermost first."""


class SiblingMove(NamedTuple):
    """A synced item of one folder, and its new path in another one."""

    source: SyncedFolder
    old_path: str
    synced: SyncedState
    created: int
    target: SyncedFolder
    new_path: str


def find_departed(context: PassContext, changes: LocalChanges) -> dict[DiskId, str]:
    """Return the synced entries that are nowhere in the folder any more."""
    present = {change.fingerprint.inode for change in changes.values() if change.fingerprint}
    departed = {
        path: change.synced
        for path, change in changes.items()
        if change.synced is not None
        and not change.synced.is_folder
        and change.synced.fingerprint.inode not in present
    }
    directories = detection.find_moved_directories(context, changes)
    gone = [path for path, new_path in directories.items() if new_path is None]
    departed |= context.ledger.synced_states(gone)
    return {DiskId.of_synced(synced): path for path, synced in departed.items()}


def find_arrived(folder: SyncedFolder, changes: LocalChanges) -> dict[DiskId, str]:
    """Return the new entries that may have come from elsewhere.

    A move changes the ctime of a file, so one that was only written is left out.
    """
    entries = [
        (path, entry)
        for path, change in changes.items()
        if change.synced is None
        and (entry := change.fingerprint) is not None
        and (entry.is_folder or entry.ctime_ns != entry.mtime_ns)
    ]
    entries.sort(key=lambda pair: pair[0].count("/"))
    return folder.read_ids(dict(entries[:_MAX_ARRIVALS]))


def select_moves(
    source: SyncedFolder,
    old_paths: dict[DiskId, str],
    target: SyncedFolder,
    new_paths: dict[DiskId, str],
) -> list[SiblingMove]:
    """Return the moves to send, in their order. What is in a moved directory goes with it."""
    pairs = [(new_paths[key], old_paths[key]) for key in new_paths.keys() & old_paths.keys()]
    moves: list[SiblingMove] = []
    decided: set[str] = set()
    for new_path, old_path in sorted(pairs):
        if local.is_within(old_path, decided):
            continue
        decided.add(old_path)
        synced = source.ledger.synced_state(old_path)
        created, reported = source.ledger.items.at([old_path])[old_path]
        if synced is None or created is None or created != reported:
            continue  # the server no longer has the item there
        move = SiblingMove(source, old_path, synced, created, target, new_path)
        if all(rule(move) for rule in _RULES):
            moves.append(move)
    return moves


def _is_certain(move: SiblingMove) -> bool:
    root = move.target.root
    entry = root.fingerprint(move.new_path)
    if entry is None or root.is_on_other_device(local.parent(move.new_path)):
        return False
    if not entry.is_folder:
        old = move.old_path, move.synced.fingerprint
        return match_file(root, old=old, new=(move.new_path, entry)) is Match.CERTAIN
    has_birth_time = birth_time_ns(root, move.new_path) is not None
    return root.volume.has_unique_inodes or (root.volume.has_stable_inodes and has_birth_time)


def _has_left(move: SiblingMove) -> bool:
    source, target = move.source, move.target
    if source.has_entry(move.old_path, DiskId.of_synced(move.synced)):
        return False
    if move.synced.is_folder or not source.root.exists(move.old_path):
        return True
    entry = target.root.fingerprint(move.new_path)
    successor = source.root.fingerprint(move.old_path)
    if entry is None or successor is None:
        return False
    # Absolute, so that it differs from the old path even if both folders use the same name.
    moved = target.scope.absolute(move.new_path), entry
    return not is_backup(source.root, moved=moved, successor=(move.old_path, successor))


def _source_may_send(move: SiblingMove) -> bool:
    source, path = move.source, move.old_path
    shares = source.shares
    if is_outside_shares(source.scope, shares, path):
        return False
    # A share that has left as a whole comes back, with everything that was in it.
    return path not in shares and all(
        source.root.exists(share) for share in shares if local.is_inside(path, share)
    )


def _target_uploads(move: SiblingMove) -> bool:
    target, path = move.target, move.new_path
    above = set(local.path_and_ancestors(path))
    return not (
        is_temporary(path)
        or is_in_trash(path)
        or is_outside_shares(target.scope, target.shares, path)
        or withheld_predicate(target.ledger)(path, move.synced.is_folder)
        or above & remote_private_folders(target.ledger, above)
    )


def _parents_are_same(move: SiblingMove) -> bool:
    root, ledger = move.target.root, move.target.ledger
    parents = local.ancestor_folders([move.new_path])
    states = ledger.synced_states(parents)
    new_ids = []
    for path, current_id in directory_ids.read_ids(root, parents).items():
        stored_id = directory_ids.stored_directory_id(states.get(path))
        if path not in states:
            new_ids.append(current_id)
        elif directory_ids.is_comparable(stored_id, current_id) and stored_id != current_id:
            return False
    if directory_ids.find_by_ids(root, ledger, new_ids):
        return False
    return all(both.created == both.reported for both in ledger.items.at({"", *states}).values())


def _is_outside_both(move: SiblingMove) -> bool:
    source, target, is_directory = move.source, move.target, move.synced.is_folder
    second_copy = target.scope.relative(source.scope.absolute(move.old_path))
    return not (
        source.syncs_place_of(target, move.new_path, is_directory=is_directory)
        or target.syncs_place_of(source, move.old_path, is_directory=is_directory)
        or (second_copy is not None and target.ledger.synced_state(second_copy))
    )


_RULES: Final = (
    _is_certain,
    _has_left,
    _source_may_send,
    _target_uploads,
    _parents_are_same,
    _is_outside_both,
)
