"""Carries out the user's decision about withheld leftovers (`guard.leftovers`). Blocking.

A file that the server cannot restore is deleted only if the user names that very file, since an
answer for a directory is about old copies.

A client may be running meanwhile. It sees a deleted leftover like any new file that is gone again.
"""

from pathlib import Path

import msgspec

from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.journal import Leftover
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local


class DeletedLeftovers(msgspec.Struct, frozen=True):
    """The result of a deletion.

    Attributes:
        paths: The outermost paths that are gone.
        kept: The paths that stay withheld, because they have changed or hold other files.
        unrestorable: The unchanged files that stay withheld, because they may be the only copies.
    """

    paths: list[str]
    kept: list[str]
    unrestorable: list[str]


def upload_leftovers(ledger: Ledger) -> None:
    """Allow the upload of the leftovers that are withheld for no other cause."""
    with ledger.transaction():
        ledger.detect_external_writes()
        withheld_paths.remove(ledger, withheld_paths.find_plain_leftovers(ledger))
        ledger.journal.needs_rescan = True


def delete_leftovers(folder: Path, ledger: Ledger, top: str = "") -> DeletedLeftovers:
    """Delete the leftovers at or below ``top`` that are as they were when they were withheld.

    Raises:
        RootGoneError: The folder is missing, or is not the ledger's folder.
        DiskError: An entry cannot be deleted. The command can be repeated.
    """
    journal = ledger.journal
    suspects = withheld_paths.find_suspects(ledger)
    listed = {
        path: stamp
        for path, stamp in journal.leftovers.all().items()
        if local.is_inside(path, top) and path not in suspects
    }
    for path in ledger.synced_states(listed):
        del listed[path]
    if not listed:
        return DeletedLeftovers([], [], [])
    with SafeRoot(folder, journal.tag or "", identity.stored_id(ledger)) as root:
        # A missing entry keeps its record, because it may have been renamed.
        listed = {path: stamp for path, stamp in listed.items() if root.exists(path)}
        # Compare all of them first, because deleting a hard link changes the ctime of the others.
        unchanged = [path for path, stamp in listed.items() if _is_unchanged(root, path, stamp)]
        spared = {path for path in unchanged if not listed[path].is_restorable and path != top}
        gone = {
            path
            for path in sorted(unchanged, reverse=True)
            if path not in spared and _delete(root, path, listed[path])
        }
        root.sync()
    with ledger.transaction():
        ledger.detect_external_writes()
        # The records of other causes outlast their paths.
        withheld_paths.remove(ledger, gone.difference(journal.left_behind.all()))
        journal.needs_rescan = True
    kept = listed.keys() - gone
    return DeletedLeftovers(
        sorted(path for path in gone if local.parent(path) not in gone),
        sorted(kept - local.ancestor_folders(kept) - spared),
        sorted(spared),
    )


def _is_unchanged(root: SafeRoot, path: str, stamp: Leftover) -> bool:
    """Whether an entry is as it was. The ctime shows an edit that kept the date."""
    now = root.fingerprint(path)
    return now is not None and (now.size, now.mtime_ns, now.ctime_ns) == stamp[:3]


def _delete(root: SafeRoot, path: str, stamp: Leftover) -> bool:
    """Delete an empty directory, or a file of this size and date. Return whether it is gone."""
    fingerprint = root.fingerprint(path)
    if fingerprint is None:
        return not root.exists(path)
    if (fingerprint.size, fingerprint.mtime_ns) != stamp[:2]:
        return False
    with root.open_parent(path) as (directory, name):
        if fingerprint.is_folder:
            return directory.remove_folder(name)
        directory.remove(name, fingerprint)
    return True
