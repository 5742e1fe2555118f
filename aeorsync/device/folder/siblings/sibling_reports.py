"""Reports the items that may have gone from one synced folder to another (`moves.vanished`).

The new folder may sync first, so it reports for the old one. It only reads the old folder's
ledger, and keeps the receipts in its own, from which the other folders copy them. They last until
the old folder has ended a full pass, or the item's directory has changed: the item may then have
returned and left again.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import product
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.core.dicts import group_pairs
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.ledger import receipts
from aeorsync.device.folder.ledger.journal import Receipt
from aeorsync.device.folder.model import local
from aeorsync.device.folder.moves import vanished
from aeorsync.device.folder.siblings.between_folders import SiblingMove, select_moves
from aeorsync.device.folder.siblings.synced_folder import DiskId, SyncedFolder
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking


class VanishedItem(NamedTuple):
    """An item that has left its synced path in a folder."""

    folder: SyncedFolder
    path: str


def find_missing(
    sibling: SyncedFolder,
    folder: SyncedFolder,
    arrived: dict[DiskId, str],
    siblings: Iterable[SyncedFolder],
) -> list[VanishedItem]:
    """Return the items of a sibling whose absence no move explains. Blocking.

    An editor gives a file another inode, so a new file in ``folder`` may be any of them.
    """
    missing = sibling.find_vanished()
    if not missing:
        return []
    found = set(sibling.find_moved(missing, sibling, sibling.search_disk(missing)))
    if sibling.may_send:
        found.update(sibling.find_moved(missing, folder, folder.find_synced(missing) | arrived))
        for third in siblings:
            rest = {key: path for key, path in missing.items() if path not in found}
            if rest and third is not sibling and third.may_receive:
                found.update(_find_moved_to(third, sibling, rest))
    return [VanishedItem(sibling, path) for path in missing.values() if path not in found]


def _find_moved_to(
    target: SyncedFolder, source: SyncedFolder, missing: dict[DiskId, str]
) -> list[str]:
    """Return the missing items that ``target`` has synced, or whose moves it can send."""
    listed = target.search_disk(missing)
    valid = {key: path for key, path in listed.items() if not names.path_error(path)}
    tops = {move.old_path for move in select_moves(source, missing, target, valid)}
    movable = {key: path for key, path in missing.items() if local.is_within(path, tops)}
    synced = source.find_moved(missing, target, target.find_synced(missing))
    return [*synced, *source.find_moved(movable, target, valid)]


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


def refresh_receipts(folder: SyncedFolder, siblings: Sequence[SyncedFolder]) -> None:
    """Copy the siblings' valid receipts, and remove this folder's obsolete ones. Blocking.

    The *holder* of a receipt has reported an item for its *owner*. If this folder is the owner,
    the copy goes to `reported_items`, by its local path. Otherwise it goes to
    `reported_for_siblings`, by its path on the server.
    """
    journal = folder.ledger.journal
    records = journal.reported_for_siblings
    obsolete = set(records.all())
    for holder, owner in product([folder, *siblings], repeat=2):
        with suppress(AeorError, OSError):  # without its receipt, an item is reported again
            valid = _read_valid_receipts(holder, owner)
            if holder is folder:
                obsolete.difference_update(map(owner.scope.absolute, valid))
            elif owner is folder:
                identities = vanished.read_identities(folder.ledger, valid)
                own = {path: replace(valid[path], subject=str(identities[path])) for path in valid}
                receipts.merge(journal.reported_items, own)
            else:
                copies = {owner.scope.absolute(path): one for path, one in valid.items()}
                receipts.merge(records, copies)
                obsolete.difference_update(copies)
    records.remove(obsolete)


def _read_valid_receipts(holder: SyncedFolder, owner: SyncedFolder) -> dict[str, Receipt]:
    """Return the receipts that one folder has for the items of another, by their paths in it."""
    return {
        path: receipt
        for server_path, receipt in holder.ledger.journal.reported_for_siblings.all().items()
        if (path := owner.scope.relative(server_path))
        and receipt.subject == _subject_for(owner, path)
    }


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
    subjects = await blocking.run(
        lambda: {absolute(path): _subject_for(sibling, path) for path in paths}
    )
    records = context.ledger.journal.reported_for_siblings
    await vanished.report_once(context, records, subjects, items)


def _subject_for(sibling: SyncedFolder, path: str) -> str:
    return f"{sibling.ledger.journal.last_full_pass_ms} {sibling.read_change_time(path)}"
