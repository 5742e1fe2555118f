"""Decides which entries have moved from one synced folder to a sibling (`finding`). Blocking.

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

These races lose no content, but can lose shares and links:

- A file moves to a sibling and back before both have synced. Its shares end or stay at the
  sibling's path, and the original path gets a copy.
- A file is renamed, and a file from a sibling takes its name before either has synced. The second
  file can lose its link.
"""

from typing import Final, NamedTuple

from aeorsync.core.temporary_names import is_in_trash, is_temporary
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.local_checks.exclusions import remote_private_folders
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import (
    WHOLE_FOLDER,
    Fingerprint,
    LocalChange,
    LocalChanges,
    SyncedState,
)
from aeorsync.device.folder.moves import detection
from aeorsync.device.folder.plan.shared_folders import is_outside_shares
from aeorsync.device.folder.plan.withheld import withheld_predicate
from aeorsync.device.folder.scan.same_file import Match, birth_time_ns, find_file_moves
from aeorsync.device.folder.siblings.synced_folder import DiskId, SyncedFolder

_MAX_ARRIVALS: Final = 10_000
"""How many new entries are looked up in a sibling's ledger."""


class SiblingMove(NamedTuple):
    """A synced item of one folder, and its new path in another one.

    Attributes:
        synced: The item's synced state in the ``source`` folder.
        created: The item's identity at its old path.
    """

    source: SyncedFolder
    old_path: str
    synced: SyncedState
    created: int
    target: SyncedFolder
    new_path: str


def has_lost_entry(change: LocalChange) -> bool:
    """Whether a synced path is vacant, or another entry has taken it. Never blocks."""
    if change.fingerprint is None:
        return True
    return (
        change.synced is not None and change.synced.fingerprint.inode != change.fingerprint.inode
    )


def find_departed(context: PassContext, changes: LocalChanges) -> dict[DiskId, str]:
    """Return the synced entries that are nowhere in the folder any more."""
    moved_files = find_file_moves(context.root, changes)
    departed = {
        path: change.synced
        for path, change in changes.items()
        if change.synced is not None
        and not change.synced.is_folder
        and has_lost_entry(change)
        and path not in moved_files
    }
    directories = detection.find_moved_directories(context, changes)
    gone = [path for path, new_path in directories.items() if new_path is None]
    departed |= context.ledger.synced_states(gone)
    return {DiskId.of_synced(synced): path for path, synced in departed.items()}


def find_arrived(folder: SyncedFolder, changes: LocalChanges) -> dict[DiskId, str]:
    """Return the new entries and the files that have replaced synced ones, up to a limit."""
    entries: dict[str, Fingerprint] = {}
    for path, change in changes.items():
        entry = change.fingerprint
        if entry is None:
            continue
        if change.synced is not None:
            has_same_inode = change.synced.fingerprint.inode == entry.inode
            if has_same_inode or entry.is_folder:
                continue
        entries[path] = entry

    def rank(path: str) -> tuple[bool, int]:
        # A move changes only the ctime of a file. A write makes both times equal again.
        entry = entries[path]
        was_written_last = not entry.is_folder and entry.ctime_ns == entry.mtime_ns
        return was_written_last, path.count("/")

    likeliest = sorted(entries, key=rank)[:_MAX_ARRIVALS]
    return folder.read_ids({path: entries[path] for path in likeliest})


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
    """Whether the disk proves that the entry at the new path is the synced item."""
    root = move.target.root
    if not root.exists(move.new_path) or root.is_on_other_device(local.parent(move.new_path)):
        return False
    if not move.synced.is_folder:
        old = move.old_path, move.synced.fingerprint
        return move.target.match_file(move.new_path, old) is Match.CERTAIN
    has_birth_time = birth_time_ns(root, move.new_path) is not None
    return root.volume.has_unique_inodes or (root.volume.has_stable_inodes and has_birth_time)


def _has_left(move: SiblingMove) -> bool:
    """Whether the item has left its old path, and not only as the backup of a save there."""
    source, target = move.source, move.target
    if source.has_entry(move.old_path, DiskId.of_synced(move.synced)):
        return False
    if move.synced.is_folder or not source.root.exists(move.old_path):
        return True
    return source.has_unrelated_successor(move.old_path, target, move.new_path)


def _source_may_send(move: SiblingMove) -> bool:
    """Whether the old folder may remove the item from its path on the server."""
    source, path = move.source, move.old_path
    shares = source.shares
    if is_outside_shares(source.scope, shares, path):
        return False
    # A share that has left as a whole is downloaded again, with everything that was in it.
    if path in shares:
        return False
    enclosing_shares = (share for share in shares if local.is_inside(path, share))
    return all(source.root.exists(share) for share in enclosing_shares)


def _target_uploads(move: SiblingMove) -> bool:
    """Whether the new folder would upload a new entry at the item's path."""
    target, path = move.target, move.new_path
    if is_temporary(path) or is_in_trash(path):
        return False
    if target.ledger.synced_state(path) is not None:
        return False  # it has replaced a synced item
    if is_outside_shares(target.scope, target.shares, path):
        return False
    is_withheld = withheld_predicate(target.ledger)
    if is_withheld(path, move.synced.is_folder):
        return False
    path_and_parents = set(local.path_and_ancestors(path))
    private_folders = remote_private_folders(target.ledger, path_and_parents)
    return path_and_parents.isdisjoint(private_folders)


def _parents_are_same(move: SiblingMove) -> bool:
    """Whether no directory above the new path was renamed or replaced, on either side."""
    root, ledger = move.target.root, move.target.ledger
    parents = local.ancestor_folders([move.new_path])
    states = ledger.synced_states(parents)
    unsynced_ids = []
    for path, current_id in directory_ids.read_ids(root, parents).items():
        stored_id = directory_ids.stored_directory_id(states.get(path))
        if path not in states:
            unsynced_ids.append(current_id)
        elif directory_ids.is_comparable(stored_id, current_id) and stored_id != current_id:
            return False  # it was replaced on the disk
    if directory_ids.find_by_ids(root, ledger, unsynced_ids):
        return False  # a parent that looks new is a synced directory under another name
    identities = ledger.items.at({WHOLE_FOLDER, *states})
    return all(created == reported for created, reported in identities.values())


def _is_outside_both(move: SiblingMove) -> bool:
    """Whether neither folder syncs both paths, as it may if the folders overlap."""
    source, target, is_directory = move.source, move.target, move.synced.is_folder
    # One folder may be inside the other on the disk.
    if source.syncs_path_of(target, move.new_path, is_directory=is_directory):
        return False
    if target.syncs_path_of(source, move.old_path, is_directory=is_directory):
        return False
    # They may also overlap on the server, so that the new folder has its own copy of the item.
    own_copy = target.scope.relative(source.scope.absolute(move.old_path))
    return own_copy is None or target.ledger.synced_state(own_copy) is None


_RULES: Final = (
    _is_certain,
    _has_left,
    _source_may_send,
    _target_uploads,
    _parents_are_same,
    _is_outside_both,
)
