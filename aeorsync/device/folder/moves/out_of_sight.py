"""Keeps a rename from counting as a deletion when the scan has not seen the new path. Blocking.

    a directory may be at                  result                  reason
    ------------------                     ------                  ------
    a path whose event is still to come    a full pass follows     the disk is ahead of the watcher
    a deselected path                      it stays on the server  deselecting deletes nothing

Both follow from rule *a move is not a deletion*, as does `siblings.invalid_names`.
"""

from collections.abc import Collection
from collections.abc import Set as AbstractSet
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.moves import detection, selection
from aeorsync.device.folder.pair import SyncPair

_DESELECTED_MESSAGE: Final = (
    "it was moved to {target}, which this computer does not sync, so the server keeps it under"
    " its old name. Move it back, or to a path that is synced. To delete it for everyone, delete"
    " {target} here"
)


def needs_full_scan(
    pair: SyncPair, scanned: AbstractSet[str], changes: LocalChanges, sent: Collection[str]
) -> bool:
    """Whether a partial scan may have seen only one end of a rename.

    ``sent`` are the new paths of the renames that this pass has sent.
    """
    missing = {path for path, change in changes.items() if change.fingerprint is None}
    if not missing.isdisjoint(sent):  # the item was renamed again during the request
        return True
    # A download can start a pass before the watcher has reported the rename of its directory.
    directories = (path for path in missing if is_folder(changes[path].synced))
    if pair.ledger.has_pending() and any(map(pair.ledger.has_pending_inside, directories)):
        return True
    return _has_passed_through(pair, scanned, changes)


def wait_for_deselected(pair: SyncPair, context: PassContext, changes: LocalChanges) -> list[Wait]:
    """Return the waits of the directories that the user has moved to or into deselected ones."""
    deselected = selection.deselected_paths(pair.ledger.journal, pair.options.exclude)
    deselected_on_disk = list(filter(pair.root.exists, deselected))
    if not deselected_on_disk:
        return []
    missing = [path for path, change in changes.items() if change.fingerprint is None]
    suspects = {*missing, *local.ancestor_folders(missing), *pair.moved_out_of_sight}
    moved = detection.find_directories_at(context, suspects, deselected_on_disk)
    return [
        Wait(
            waits.MOVED_TO_DESELECTED,
            source,
            local.printable(_DESELECTED_MESSAGE.format(target=target)),
        )
        for source, target in sorted(moved.items())
    ]


def _has_passed_through(pair: SyncPair, scanned: AbstractSet[str], changes: LocalChanges) -> bool:
    """Whether a directory is missing, and another scanned path is neither synced nor on the disk.

    The directory may have been renamed to that path, and then again.
    """
    missing = {
        path
        for path, change in changes.items()
        if change.fingerprint is None and is_folder(change.synced)
    }
    if not missing:
        return False
    unchanged = scanned - changes.keys()
    others = (path for path in unchanged if not local.is_within(path, missing))
    return not all(map(pair.root.exists, others))
