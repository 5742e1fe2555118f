"""Locates the files of a directory that the user has renamed, without a request for each.

Entries get a new identity when they move to paths that were used before, as when a rename is
undone. All entries of one move get the same one (`storage.changes.file_identity`).
"""

from collections.abc import Mapping

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.wire.items import ItemLocation


def locate_carried_files(
    context: PassContext,
    changes: LocalChanges,
    targets: Mapping[str, str],
    directories: Mapping[str, ItemLocation],
) -> dict[str, ItemLocation]:
    """Return the files that have moved unchanged with their directories on both sides. Blocking.

    Args:
        context: The context of the pass.
        changes: The local changes, by their current paths on the disk.
        targets: The path that each file has if it moved with its directory, by its old path.
        directories: The locations of the displaced directories, by their old paths.

    Returns:
        The locations of those files, by their old paths.
    """
    ledger = context.ledger
    identities = ledger.items.at(targets.values())
    located = {}
    for path, synced in ledger.synced_states(targets).items():
        target = targets[path]
        change = changes.get(target)
        is_unchanged_on_disk = change is not None and change.fingerprint == synced.fingerprint
        if target == path or not is_unchanged_on_disk:
            continue
        directory = directories.get(local.parent(path))
        created = identities[target].reported
        if directory is None or created is None or created != directory.created:
            continue  # the file at the target did not arrive in the same move as the directory
        on_server = ledger.pending_state(target)
        if on_server is not None and on_server.state == synced.state:
            located[path] = ItemLocation("live", context.scope.absolute(target), created)
    return located
