"""Decides whether a file on the disk is one that was synced under another path. Blocking.

    a file with the inode number of a synced one                         is
    --------------------------------------------                         --
    was born before that one was synced, or numbers are never reused     certainly that file
    was born later                                                       another file
    has no birth time, but the same name, or the same size and mtime     likely that file
    gave its name to new content in one save (`is_backup`)               a backup of that file

Edits, deletions, links and shares follow only a certain move. Denials follow all three.
"""

from collections.abc import Iterable
from contextlib import suppress
from enum import Enum, auto
from typing import Final, NamedTuple

from aeorsync.core import temporary_names
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import Fingerprint, LocalChanges
from aeorsync.system import files

REFILL_NS: Final = 1_000_000_000
"""Longest time for which a save leaves the file's name vacant."""
_MAX_WRITING_NS: Final = 60_000_000_000
"""Longest time for which a save writes its temporary file."""
MAX_DUPLICATES: Final = 100
"""Maximum number of files with equal content that are searched for a renamed file."""
BACKED_UP: Final = -1
"""The ctime in the synced state of a file whose inode is known to be a backup now."""

type FileAtPath = tuple[str, Fingerprint]


class Match(Enum):
    """How a file is related to a synced one."""

    CERTAIN = auto()
    LIKELY = auto()
    BACKUP = auto()


class FileMove(NamedTuple):
    """The path at which a synced file is now."""

    target: str
    match: Match


def match_file(root: SafeRoot, *, old: FileAtPath, new: FileAtPath) -> Match | None:
    """Return how sure it is that ``new`` is the ``old`` file, perhaps edited. None if not."""
    old_path, before = old
    path, now = new
    if (before.kind, before.inode) != (now.kind, now.inode) or now.inode <= 0:
        return None
    if before.ctime_ns == BACKED_UP:
        return Match.BACKUP
    volume = root.volume
    # A file in a renamed directory even keeps its ctime, which no later file can have.
    if volume.has_unique_inodes or (volume.has_stable_inodes and before == now):
        return Match.CERTAIN
    born = birth_time_ns(root, path)
    is_unchanged = (before.size, before.mtime_ns) == (now.size, now.mtime_ns)
    if born is not None and born <= before.ctime_ns:
        return Match.CERTAIN if volume.has_stable_inodes or is_unchanged else Match.LIKELY
    if born is not None and volume.has_stable_inodes:
        return None
    return Match.LIKELY if is_unchanged or local.name(old_path) == local.name(path) else None


def is_same_file(root: SafeRoot, *, old: FileAtPath, new: FileAtPath) -> bool:
    """Whether ``new`` is at least likely to be the ``old`` file."""
    return match_file(root, old=old, new=new) is not None


def is_backup(root: SafeRoot, *, moved: FileAtPath, successor: FileAtPath) -> bool:
    """Whether a file was moved only so that a save could give its name to the ``successor``.

    A script that archives a file and begins the next one is just as fast, so speed is not enough
    for rule *a save is an edit*. The backup's path decides what else is needed:

        the backup has                          it is a save if
        --------------                          ---------------
        a temporary name                        always
        the name with another extension         the name was refilled at once
        the same name in another directory      the same, with content that was written before
        any other name                          never: the file was renamed
    """
    backup_path, backup = moved
    path, now = successor
    if temporary_names.is_move_to_temporary(path, backup_path):
        return True
    moved_ns = backup.ctime_ns
    born = birth_time_ns(root, path) or now.mtime_ns
    is_moved_in = 0 <= now.ctime_ns - moved_ns <= REFILL_NS and moved_ns - born <= _MAX_WRITING_NS
    if temporary_names.is_named_after(backup_path, path):
        return is_moved_in or abs(born - moved_ns) <= REFILL_NS
    if temporary_names.is_in_backup_directory(backup_path, path):
        # A file's birth and the move can fall into one tick of the disk's clock.
        return is_moved_in and born <= moved_ns and now.mtime_ns < moved_ns
    return False


def find_file_moves(root: SafeRoot, changes: LocalChanges) -> dict[str, FileMove]:
    """Return where synced files and symlinks have gone, by their synced paths."""
    departed: dict[int, FileAtPath] = {}
    for path, change in changes.items():
        if change.synced is not None and change.synced.kind is not Kind.DIRECTORY:
            before = change.synced.fingerprint
            if change.fingerprint is None or change.fingerprint.inode != before.inode:
                departed[before.inode] = (path, before)
    if not departed:
        return {}
    moves: dict[str, FileMove] = {}
    sources: dict[str, str] = {}
    refilled: list[tuple[FileAtPath, FileAtPath]] = []
    for path, change in changes.items():
        now = change.fingerprint
        if now is None or now.inode not in departed:
            continue
        if match := match_file(root, old=departed[now.inode], new=(path, now)):
            source, before = departed.pop(now.inode)
            moves[source] = FileMove(path, match)
            sources[path] = source
            successor = changes[source].fingerprint
            is_carried = now == before and local.name(path) == local.name(source)
            if successor is not None and successor.kind is now.kind and not is_carried:
                refilled.append(((path, now), (source, successor)))
    for moved, (path, successor) in refilled:
        if path in sources and not temporary_names.is_temporary_for(sources[path], path):
            continue  # another document has taken the name
        if is_backup(root, moved=moved, successor=(path, successor)):
            moves[path] = FileMove(moved[0], Match.BACKUP)
    return moves


def has_moved_inode(changes: LocalChanges) -> bool:
    """Whether a file has the inode number of another synced path. Never blocks."""
    synced_paths = {c.synced.fingerprint.inode: path for path, c in changes.items() if c.synced}
    return any(
        synced_paths.get(change.fingerprint.inode, path) != path
        for path, change in changes.items()
        if change.fingerprint is not None and change.fingerprint.inode > 0
    )


def find_replacing_inodes(changes: LocalChanges) -> set[int]:
    """Return the inode numbers of older files that have taken synced names. Never blocks.

    A save is left out, because it gets the name right after it was written.
    """
    return {
        now.inode
        for change in changes.values()
        if change.synced
        and (now := change.fingerprint)
        and 0 < now.inode != change.synced.fingerprint.inode
        and abs(now.ctime_ns - now.mtime_ns) > REFILL_NS
    }


def find_edited_in_place(changes: LocalChanges) -> list[str]:
    """Return the changed files that still have their synced inodes. Never blocks."""
    return [
        path
        for path, change in changes.items()
        if change.synced
        and change.synced.is_file
        and change.fingerprint
        and 0 < change.fingerprint.inode == change.synced.fingerprint.inode
    ]


def find_hard_linked(root: SafeRoot, paths: Iterable[str]) -> set[int]:
    """Return the inode numbers of those files that have further names."""
    inodes = set()
    with root.open_directory() as top:
        for path in paths:
            with suppress(OSError):
                if (found := files.stat(path, top.handle)).st_nlink > 1:
                    inodes.add(local.inode(found))
    return inodes


def find_arrived_inodes(changes: LocalChanges, since_ns: int) -> set[int]:
    """Return the inode numbers of the new files that may have been renamed since some time."""
    return {
        now.inode
        for change in changes.values()
        if change.is_untracked
        and (now := change.fingerprint)
        and now.inode > 0
        and local.is_recent_timestamp(now.ctime_ns, since_ns)
    }


def find_begun_saves(root: SafeRoot, changes: LocalChanges, now_ns: int) -> list[str]:
    """Return the vacant paths whose files may have become backups a moment ago."""
    vacant = []
    for source, move in find_file_moves(root, changes).items():
        backup = changes[move.target].fingerprint
        if (
            changes[source].fingerprint is None
            and backup is not None
            and abs(now_ns - backup.ctime_ns) < REFILL_NS
            and temporary_names.is_named_after(move.target, source)
        ):
            vacant.append(source)
    return vacant


def birth_time_ns(root: SafeRoot, path: str) -> int | None:
    """Return when the entry at a path was created, if the disk records that."""
    with root.open_directory() as top:
        return files.birth_time_ns(path, top.handle)
