"""Guesses the old paths of the items that are uploaded again after a restore. Blocking.

The server may have lost a move of which this folder has no record. For example, a file was moved
and then saved, or another computer moved it between two folders. The old path then still has a
tombstone, in this folder or in a sibling. Only denials follow such a guess, so a wrong one only
hides an item from those who were denied the item that it resembles.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, suppress

from aeorsync.core.dicts import group_pairs
from aeorsync.errors import AeorError
from aeorsync.folder.model import local
from aeorsync.folder.model.local import FolderEntry
from aeorsync.folder.model.steps import Plan, paths_of
from aeorsync.folder.moves.siblings import SyncedFolder, open_siblings
from aeorsync.folder.pair import SyncPair
from aeorsync.folder.scan.ignore import Ignore
from aeorsync.folder.upload import similar_names
from aeorsync.folder.upload.denials import UNKNOWN_IDENTITY
from aeorsync.folder.upload.similar_names import MAX_CANDIDATES, Guess
from aeorsync.wire.items import ItemCopy


def guess_copies(pair: SyncPair, rules: Ignore, plan: Plan) -> list[ItemCopy]:
    """Pair the uploads that are new to the server with the deleted items that resemble them."""
    if pair.private is not None or not pair.ledger.journal.knows_items:
        return []
    identities = pair.ledger.items.at(paths_of(plan.uploads))
    new_entries = [
        FolderEntry(upload.path, upload.fingerprint.is_folder)
        for upload in plan.uploads
        if identities[upload.path].reported is None and upload.path not in plan.repeated_moves
    ]
    if not new_entries:
        return []
    own = SyncedFolder.of_pass(pair, rules)
    deleted = _list_undone_deletions(own, known_sources=set(plan.repeated_moves.values()))
    guesses = [
        *similar_names.guess_moves(_file_paths(deleted), _file_paths(new_entries)),
        *_guess_namesakes(deleted, new_entries),
    ]
    copies = list(_to_item_copies(own, own, set(guesses)))
    with ExitStack() as stack:
        for sibling in open_siblings(pair, stack) if pair.login_id else ():
            with suppress(AeorError, OSError):  # trouble with a sibling must not stop this folder
                deleted_there = sibling.ledger.journal.tombstones.entries()
                namesakes = _guess_namesakes(deleted_there, new_entries)
                copies += _to_item_copies(sibling, own, namesakes)
    return copies


def _list_undone_deletions(
    folder: SyncedFolder, known_sources: Collection[str]
) -> list[FolderEntry]:
    """Return the deleted entries that the server has again.

    Paths that are in use again are left out. So are ``known_sources``, whose moves need no guess.
    """
    tombstones = folder.ledger.journal.tombstones
    deleted = [entry for entry in tombstones.entries() if entry.path not in known_sources]
    paths = [entry.path for entry in deleted]
    identities, reused = folder.ledger.items.at(paths), folder.ledger.synced_states(paths)
    return [
        entry
        for entry in deleted
        if identities[entry.path].reported is not None and entry.path not in reused
    ]


def _file_paths(entries: Iterable[FolderEntry]) -> list[str]:
    return [entry.path for entry in entries if not entry.is_folder]


def _guess_namesakes(
    deleted: Iterable[FolderEntry], new_entries: Iterable[FolderEntry]
) -> Iterator[Guess]:
    """Yield each deleted entry with the new entries of the same name and kind."""
    new_by_name = group_pairs(
        ((local.name(path), is_folder), path) for path, is_folder in new_entries
    )
    for old_path, is_folder in deleted:
        new_paths = new_by_name.get((local.name(old_path), is_folder), [])
        if len(new_paths) <= MAX_CANDIDATES:
            yield from ((old_path, new_path) for new_path in new_paths)


def _to_item_copies(
    source: SyncedFolder, target: SyncedFolder, guesses: Iterable[Guess]
) -> Iterator[ItemCopy]:
    """Yield guesses with the server's paths."""
    for old_path, new_path in sorted(guesses):
        # Send no names from a directory that has since become private or ignored.
        if source.selection.may_sync_inside(local.parent(old_path)):
            yield ItemCopy(
                source.scope.absolute(old_path),
                UNKNOWN_IDENTITY,
                target.scope.absolute(new_path),
                is_guess=True,
            )
