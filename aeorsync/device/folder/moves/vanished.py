"""Tells the server which synced items have left their paths without a move that it performs.

Such an item may be among the uploads, under any name and with any content. The client does not
guess which upload it is. If the item is denied to someone, the server suspends their access until
the owner has looked (rule *a lost denial suspends*).

A refused report is raised, and must end the pass before it uploads anything. A confirmed one gets
a receipt (`ledger.receipts`), which lasts until the path is synced or the item has returned.
"""

from collections.abc import Collection, Mapping
from enum import Enum, auto
from typing import Final

from aeorsync.core.dicts import group_pairs
from aeorsync.core.temporary_names import is_in_backup_directory, is_move_to_temporary
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger import receipts
from aeorsync.device.folder.ledger.journal import PathRecords, Receipt
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChange, LocalChanges
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import OUTSIDE_LINK, Step, subtree_test
from aeorsync.device.folder.moves import detection
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.scan.same_file import Match, find_file_moves, match_file
from aeorsync.device.folder.upload.origins import find_moved_files
from aeorsync.runtime import blocking

_UNKNOWN_IDENTITY: Final = 0


class _AllItems(Enum):
    """A report that names no single item."""

    IN_FOLDERS = auto()
    """Its subjects are folders, by their paths on the server."""
    ON_NODE = auto()
    """The server is behind."""


async def report_before_plan(
    context: PassContext, scan_scope: ScanScope, changes: LocalChanges, plan: Plan
) -> None:
    """Report what a plan leaves unexplained, before any of its steps reaches the server.

    A plan without uploads reports too, because no later pass may see what has vanished.
    """
    journal = context.ledger.journal
    unexplained = await blocking.run(_find_unexplained, context, scan_scope, changes, plan)
    checks_state = scan_scope.remote and bool(plan.uploads)
    if plan.lost_paths:
        lost = dict.fromkeys(plan.lost_paths, "")
        records = journal.reported_losses
        await report_once(context, records, lost, _AllItems.ON_NODE, checks_state=checks_state)
    await report_items(context, unexplained, checks_state=checks_state)
    await report_folders(context, await blocking.run(_find_replaced_by_links, context, plan))


async def report_folders(context: PassContext, subjects: Mapping[str, str]) -> None:
    """Report folders that no scan examines any more, given a `Receipt.subject` by server path."""
    records = context.ledger.journal.reported_folders
    await report_once(context, records, subjects, _AllItems.IN_FOLDERS)


async def report_items(
    context: PassContext, identities: Mapping[str, int], *, checks_state: bool = False
) -> None:
    """Report some items of this folder, given their identities by synced path."""
    records = context.ledger.journal.reported_items
    subjects = {path: str(created) for path, created in identities.items()}
    items = {path: (context.scope.absolute(path), created) for path, created in identities.items()}
    await report_once(context, records, subjects, items, checks_state=checks_state)


async def report_once(
    context: PassContext,
    records: PathRecords[Receipt],
    subjects: Mapping[str, str],
    items: Mapping[str, tuple[str, int]] | _AllItems,
    *,
    checks_state: bool = False,
) -> None:
    """Report the ``subjects`` that have no receipt among the ``records``, and add theirs.

    ``items`` has the server's path and the identity for each. With ``checks_state``, the ledger's
    cursor is taken for the server's current state.
    """
    if not subjects:
        return
    ledger, node = context.ledger, await context.server.node_id()
    cursor = await blocking.run(lambda: ledger.journal.cursor or "")
    new = await blocking.run(
        receipts.select_unreported, records, subjects, node, cursor if checks_state else None
    )
    if not new:
        return
    reported = {} if isinstance(items, _AllItems) else dict(items[path] for path in new)
    folders = list(new) if items is _AllItems.IN_FOLDERS else []
    is_behind = items is _AllItems.ON_NODE
    await context.server.report_vanished(reported, is_behind=is_behind, folders=folders)
    await blocking.run(_record, ledger, records, new, node, cursor)


def _record(
    ledger: Ledger,
    records: PathRecords[Receipt],
    subjects: Mapping[str, str],
    node: int,
    cursor: str,
) -> None:
    with ledger.transaction(durable=False):
        receipts.add(records, subjects, node, cursor)


def _find_replaced_by_links(context: PassContext, plan: Plan) -> dict[str, str]:
    """Return the folders that are now links to other places, with their subjects. Blocking."""
    linked = [wait.path for wait in plan.waits if wait.reason is OUTSIDE_LINK]
    links = {path: context.root.fingerprint(path) for path in linked}
    return {context.scope.absolute(path): str(one.mtime_ns) for path, one in links.items() if one}


def read_identities(ledger: Ledger, paths: Collection[str]) -> dict[str, int]:
    """Return the identities of some synced items. Blocking."""
    known = ledger.items.at(paths)
    return {path: known[path].created or _UNKNOWN_IDENTITY for path in paths}


def find_left(context: PassContext, changes: LocalChanges) -> set[str]:
    """Return the synced paths whose entries are gone, or are elsewhere on the disk. Blocking."""
    gone = {
        path
        for path, change in changes.items()
        if change.synced
        and (change.fingerprint is None or change.fingerprint.kind is not change.synced.kind)
    }
    directories = detection.find_moved_directories(context, changes)
    return {*gone, *directories, *find_file_moves(context.root, changes)}


def _find_unexplained(
    context: PassContext, scan_scope: ScanScope, changes: LocalChanges, plan: Plan
) -> dict[str, int]:
    """Return the identities of the items to report, and discard obsolete receipts. Blocking."""
    journal, scanned = context.ledger.journal, scan_scope.paths
    left = find_left(context, changes)

    def has_returned(path: str) -> bool:
        return path not in left and (scanned is None or local.is_within(path, scanned))

    receipts.discard(journal.reported_items, has_returned)
    if scanned is None and not plan.needs_full_pass:
        receipts.discard(journal.reported_losses, lambda path: path not in plan.lost_paths)
    if not left:
        return {}
    is_waiting = subtree_test(wait for wait in plan.waits if wait.reason.steps is Step.CHANGE)
    unexplained = left - _find_stated_moves(context, changes, plan)
    return read_identities(context.ledger, [path for path in unexplained if not is_waiting(path)])


def _find_stated_moves(context: PassContext, changes: LocalChanges, plan: Plan) -> set[str]:
    """Return the old paths of the files whose moves the plan's commits state (`upload.origins`).

    If a moved file was then saved, its inode may be the backup of a new file. That file is beside
    it, or has its name in another directory. If the name is temporary, the file can be anywhere.
    """
    moved = find_moved_files(context.root, plan)
    saved = {source.path for source in moved.values() if source.match is Match.BACKUP}
    renamed = {target: source.path for target, source in moved.items() if source.path not in saved}
    if not renamed:
        return saved
    others = paths_of(plan.uploads).union(plan.paths_still_written()) - moved.keys() - saved
    new_files = [path for path in others & changes.keys() if _is_new(context, changes[path])]
    with_new_files = set(map(local.parent, new_files))
    by_name = group_pairs((local.name(path), path) for path in new_files)

    def may_be_backup(source: str, target: str) -> bool:
        if local.parent(target) in with_new_files:
            return True
        if is_move_to_temporary(source, target):
            return bool(new_files)
        # `is_backup` has already judged a new file at the old path.
        namesakes = (path for path in by_name.get(local.name(target), ()) if path != source)
        return any(is_in_backup_directory(target, path) for path in namesakes)

    return saved | {old for new, old in renamed.items() if not may_be_backup(old, new)}


def _is_new(context: PassContext, change: LocalChange) -> bool:
    """Whether a path has a file that may not be the synced one, as after most editors' saves."""
    path, now = change.path, change.fingerprint
    if now is None or not now.is_file:
        return False
    if change.synced is None:
        return True
    old = path, change.synced.fingerprint
    return match_file(context.root, old=old, new=(path, now)) is not Match.CERTAIN
