"""Records which on-disk directory each synced directory is.

A directory's *ID* is a hash of its inode number and birth time. It survives a rename, and a new
directory with the same name has a different one. The ledger stores it as `SyncedState.mtime_ns`,
which directories do not otherwise use, so it is dropped with its row.

The upper bits identify the root. They change when the whole folder is copied or restored, and
earlier IDs then count as unknown. Blocking.
"""

import stat
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from aeorsync.core.dicts import without_none
from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.system import files

UNKNOWN: Final = 0
_DIRECTORY_ID_BITS: Final = 47
_ROOT_ID_BITS: Final = 15


def read_ids(root: SafeRoot, paths: Iterable[str]) -> dict[str, int]:
    """Return the IDs of the paths that are directories, if the disk can identify them."""
    with root.open_directory() as top:
        prefix = _id_prefix(root, top.handle) << _DIRECTORY_ID_BITS
        hashes = ((path, _hash_directory_identity(root, top.handle, path)) for path in paths)
        return {path: prefix | one % (1 << _DIRECTORY_ID_BITS) for path, one in hashes if one}


def is_comparable(one: int, other: int) -> bool:
    """Whether two ids are known, and were read in the same top folder."""
    return UNKNOWN not in {one, other} and one >> _DIRECTORY_ID_BITS == other >> _DIRECTORY_ID_BITS


def stored_directory_id(synced: SyncedState | None) -> int:
    """Return the stored ID of a synced directory, or `UNKNOWN` for anything else."""
    return synced.mtime_ns if synced is not None and synced.is_folder else UNKNOWN


def read_prefix(root: SafeRoot) -> int:
    """Return the upper bits of all IDs in a folder."""
    with root.open_directory() as top:
        return _id_prefix(root, top.handle)


def with_prefix(directory_id: int, prefix: int) -> int:
    """Return the ID that a directory has after a move to the folder with this prefix."""
    if directory_id == UNKNOWN:
        return UNKNOWN
    return prefix << _DIRECTORY_ID_BITS | directory_id % (1 << _DIRECTORY_ID_BITS)


def find_by_ids(root: SafeRoot, ledger: Ledger, ids: Iterable[int]) -> set[str]:
    """Return the synced directories with any of these IDs, whatever their prefixes are."""
    prefix = read_prefix(root)
    wanted = (with_prefix(directory_id, prefix) for directory_id in ids if directory_id != UNKNOWN)
    return ledger.find_by_directory_ids(wanted)


def add_directory_ids(
    root: SafeRoot, ledger: Ledger, states: Mapping[str, SyncedState | None]
) -> Iterable[tuple[str, SyncedState]]:
    """Return the rows to record for new synced states, adding each directory's ID.

    A stored ID is kept. If the directory was replaced, that has yet to be reported to the server.
    """
    rows = without_none(states)
    directories = [path for path, one in rows.items() if one.kind is Kind.DIRECTORY]
    ids = {path: stored_directory_id(ledger.synced_state(path)) for path in directories}
    if unknown := [path for path, one in ids.items() if one == UNKNOWN]:
        ids |= read_ids(root, unknown)
    rows |= {path: replace(rows[path], mtime_ns=one) for path, one in ids.items()}
    return rows.items()


def store_ids(ledger: Ledger, ids: Mapping[str, int]) -> None:
    """Store the IDs of those paths that are synced directories."""
    with ledger.transaction(durable=False):
        rows = ((path, ledger.synced_state(path)) for path in ids)
        known = [(path, synced) for path, synced in rows if synced and synced.is_folder]
        ledger.record_synced((path, replace(synced, mtime_ns=ids[path])) for path, synced in known)


def store_missing_ids(root: SafeRoot, ledger: Ledger) -> None:
    """Store the ids that an older ledger lacks, or that a restore made useless."""
    paths = ledger.find_without_id_prefix(read_prefix(root), _DIRECTORY_ID_BITS)
    if ids := read_ids(root, paths):
        store_ids(ledger, ids)


def _id_prefix(root: SafeRoot, top: int) -> int:
    """Return the upper bits of all ids in a top folder; never 0."""
    return _hash_directory_identity(root, top, ".") % (1 << _ROOT_ID_BITS) or 1


def _hash_directory_identity(root: SafeRoot, top: int, path: str) -> int:
    """Return a hash of a directory's inode and birth time, or 0 if that is not possible."""
    try:
        found = files.stat(path, top)
    except OSError:
        return 0
    # Some file systems renumber their inodes at each mount.
    identity = (
        found.st_ino if root.volume.has_stable_inodes else None,
        files.birth_time_ns(path, top),
    )
    if not stat.S_ISDIR(found.st_mode) or identity == (None, None):
        return 0
    return int.from_bytes(content_hash(repr(identity).encode())[:8])
