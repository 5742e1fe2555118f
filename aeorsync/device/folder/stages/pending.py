"""Selects the pending remote changes that a pass plans."""

from collections.abc import Iterator
from itertools import chain

from aeorsync.core.batches import batch_by_size
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger import backlog
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.remote import PendingChanges
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.stages.collect import Changes
from aeorsync.runtime import blocking

_Rows = Iterator[tuple[str, bytes]]


async def select_pending(
    pair: SyncPair, scan_scope: ScanScope, context: PassContext, changes: Changes
) -> PendingChanges | None:
    """Return the pending changes in the scope of a pass, without those that it sets aside.

    Returns None if the server is known to have the synced state, so that no check applies.
    """
    rows, more = await blocking.run(_read_up_to_limit, pair, scan_scope, changes)
    if rows is None or more is None:
        return rows
    from aeorsync.device.folder.stages.set_aside import AdditionSorter  # noqa: PLC0415  # slow to load

    sorter = AdditionSorter(pair, scan_scope, context, pair.transfers.paths())
    kept = await sorter.sort_remote(chain(rows, more), changes.local.changes, changes.rules)
    return await blocking.run(_with_waiting_directories, pair, scan_scope, kept)


def _read_up_to_limit(
    pair: SyncPair, scan_scope: ScanScope, changes: Changes
) -> tuple[PendingChanges | None, _Rows | None]:
    """Return the changes in the scope; if too many, those read and an iterator over the rest."""
    ledger = pair.ledger
    is_all = scan_scope.paths is None or scan_scope.all_pending
    if not (is_all or ledger.has_pending()):
        is_unsure = (
            pair.generation.is_rolled_back or changes.remote.unreported_edits or ledger.is_empty()
        )
        return [] if is_unsure else None, None
    rows = _rows_in_scope(pair, scan_scope, changes)
    first: PendingChanges = []
    size = 0
    for path, row in rows:
        first.append((path, row))
        size += len(row)
        is_too_much = len(first) > backlog.MAX_PLANNED_PATHS or size > backlog.MAX_PLANNED_BYTES
        if is_too_much and pair.may_sync_in_slices:
            return first, rows
    return _with_waiting_directories(pair, scan_scope, first), None


def _rows_in_scope(pair: SyncPair, scan_scope: ScanScope, changes: Changes) -> _Rows:
    """Yield the pending changes that concern a pass, some of them twice. Blocking."""
    ledger, scanned = pair.ledger, scan_scope.paths
    if scanned is None:
        yield from ledger.each_pending()
        return
    # A remote directory deletion may have been waiting for its last local entry to go, and a
    # change inside a directory may have been blocked by a file with the same name.
    named = scan_scope.named_paths()
    named |= local.ancestor_folders(named)
    yield from ledger.pending_rows(named.union(changes.remote.paths, changes.local.changes))
    if scan_scope.all_pending or changes.remote.has_more_paths:
        inside = ledger.each_pending()
    else:
        inside = chain.from_iterable(map(ledger.each_pending, filter(None, scanned)))
    for batch in batch_by_size(inside, lambda item: len(item[1]), backlog.BATCH_BYTES):
        waiting = pair.backlog.waiting_among([path for path, _ in batch])
        yield from (item for item in batch if item[0] not in waiting)


def _with_waiting_directories(
    pair: SyncPair, scan_scope: ScanScope, rows: PendingChanges
) -> PendingChanges:
    """Return the changes by path, with the directories above them that wait in the backlog."""
    by_path = dict(rows)
    if pair.backlog and scan_scope.paths is not None:
        directories = pair.backlog.waiting_among(local.ancestor_folders(by_path))
        by_path.update(pair.ledger.pending_rows(directories))
    return sorted(by_path.items())
