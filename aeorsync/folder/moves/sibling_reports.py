"""Reports the items that may have gone from one synced folder to another (`moves.vanished`).

The new folder may sync first, so it reports for the old one. It only reads the old folder's
ledger, and keeps the receipts in its own. They last until the old folder has ended a full pass,
which reports the item itself or finds that it has returned.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from aeorsync.core.dicts import group_pairs
from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger import receipts
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local
from aeorsync.folder.moves import vanished
from aeorsync.folder.moves.between_folders import SiblingMove
from aeorsync.folder.moves.siblings import DiskId, SyncedFolder
from aeorsync.runtime import blocking


class VanishedItem(NamedTuple):
    """An item that has left its synced path in a folder."""

    folder: SyncedFolder
    path: str


def find_missing(
    sibling: SyncedFolder, folder: SyncedFolder, arrived: dict[DiskId, str]
) -> list[VanishedItem]:
    """Return the items of a sibling whose absence no move explains. Blocking.

    An editor gives a file another inode, so a new file in ``folder`` may be any of them.
    """
    missing = sibling.find_vanished()
    if not missing:
        return []
    found = sibling.find_moved(missing, sibling, sibling.search_disk(missing))
    if sibling.may_send:
        found |= sibling.find_moved(missing, folder, folder.find_synced(missing) | arrived)
    return [VanishedItem(sibling, path) for path in missing.values() if path not in found]


def find_possible_backups(moves: Iterable[SiblingMove]) -> list[VanishedItem]:
    """Return the moved files that may be the backups of new files beside them. Blocking."""
    by_directory = group_pairs(
        (move.target.root.path / local.parent(move.new_path), move)
        for move in moves
        if not move.synced.is_folder
    )
    backups: list[VanishedItem] = []
    for some in by_directory.values():
        new_files = None  # stays so if the directory cannot be listed
        with suppress(AeorError, OSError):
            new_files = some[0].target.list_new_files(local.parent(some[0].new_path))
        if new_files is None or new_files.difference(move.new_path for move in some):
            backups += (VanishedItem(move.source, move.old_path) for move in some)
    return backups


def discard_obsolete(ledger: Ledger, siblings: Iterable[SyncedFolder]) -> None:
    """Remove the receipts for the siblings that have ended a full pass since. Blocking."""
    records, current = ledger.journal.reported_for_siblings, set(map(_subject_for, siblings))
    records.remove([path for path, one in records.all().items() if one.subject not in current])


async def report(context: PassContext, items: Sequence[VanishedItem]) -> None:
    """Report items of this folder and of its siblings, unless either has done so."""
    for some in group_pairs((item.folder.root.path, item) for item in items).values():
        folder = some[0].folder
        paths = [item.path for item in some]
        identities = await blocking.run(vanished.read_identities, folder.ledger, paths)
        if folder.ledger is context.ledger:
            await vanished.report_items(context, identities)
        else:
            await _report_for_sibling(context, folder, identities)


async def _report_for_sibling(
    context: PassContext, sibling: SyncedFolder, identities: dict[str, int]
) -> None:
    node = await context.server.node_id()
    own_subjects = {path: str(created) for path, created in identities.items()}
    paths = await blocking.run(
        receipts.select_unreported, sibling.ledger.journal.reported_items, own_subjects, node, None
    )
    absolute = sibling.scope.absolute
    items = {absolute(path): (absolute(path), identities[path]) for path in paths}
    subjects = dict.fromkeys(items, await blocking.run(_subject_for, sibling))
    records = context.ledger.journal.reported_for_siblings
    await vanished.report_once(context, records, subjects, items)


def _subject_for(sibling: SyncedFolder) -> str:
    return str(sibling.ledger.journal.last_full_pass_ms)
