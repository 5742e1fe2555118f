"""Decides which other synced folders are the *siblings* of a folder, and opens them. Blocking.

Siblings are the unencrypted folders of one login and one cluster on one disk. Another process may
be syncing a sibling, so its ledger is only read, and its locks are never taken.

    the sibling                      is returned as
    -----------                      --------------
    is at its place                  `SyncedFolder`, which can be searched
    has left its place on the disk   `GoneFolder`
    has an unreadable ledger         `UnreadableFolder`, whichever disk it is on
    cannot be opened at its place    the same, if it is on this disk

A folder with a damaged status file is left out after a warning, since only that file has its login
and its paths.
"""

from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.disk.identity import RootId
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderState,
    StatusRecord,
    StoredOptions,
)
from aeorsync.device.folder.ledger.user_pauses import Pauses
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.siblings.synced_folder import SyncedFolder
from aeorsync.errors import AeorError


class GoneFolder(NamedTuple):
    """A sibling that is no longer at its place on the disk, with its path on the server."""

    path: str
    last_full_pass_ms: int | None


class UnreadableFolder(NamedTuple):
    """A sibling that cannot be searched, with its paths on the disk and on the server."""

    local: str
    path: str
    last_pass_ms: int


type Sibling = SyncedFolder | GoneFolder | UnreadableFolder


def open_siblings(pair: SyncPair, stack: ExitStack) -> list[Sibling]:
    """Open the siblings of a folder until the ``stack`` is closed."""
    own_record = FolderRecord(pair.ledger.path.parent)
    siblings: list[Sibling] = []
    for record, status in own_record.others_of_login(pair.login_id):
        try:
            if record.has_ledger and (sibling := _open_sibling(pair, record, status, stack)):
                siblings.append(sibling)
        except AeorError, OSError:
            # Before its first pass has ended, a folder may still be creating its ledger.
            if status.last_pass and _uploads(status):
                unreadable = UnreadableFolder(status.local, status.current_path, status.last_pass)
                siblings.append(unreadable)
    return siblings


def _open_sibling(
    pair: SyncPair, record: FolderRecord, status: StatusRecord, stack: ExitStack
) -> SyncedFolder | GoneFolder | None:
    """Open another folder of this login, or return None if it is no sibling."""
    ledger = stack.enter_context(Ledger(record.ledger, read_only=True))
    root_id = identity.stored_id(ledger)
    if not (_has_comparable_items(pair, ledger) and _is_on_same_disk(pair, root_id)):
        return None
    path = ledger.journal.moved_to or status.path
    try:
        root = stack.enter_context(SafeRoot(Path(status.local), pair.root.tag, root_id))
    except RootGoneError as error:
        if isinstance(error.__cause__, OSError) and not _is_missing(error.__cause__):
            raise
        may_be_source = root_id != pair.root.id and _uploads(status)
        return GoneFolder(path, ledger.journal.last_full_pass_ms) if may_be_source else None
    if root.settings.device != pair.root.settings.device or root.id == pair.root.id:
        return None
    options = status.options or StoredOptions()
    is_paused = Pauses(record.state_directory).find(root.path) is not None
    return SyncedFolder(
        root,
        ledger,
        RemoteScope.from_path(path, is_home=ledger.is_home),
        PathFilter(root, _read_rules(pair, ledger, options)),
        may_send=_uploads(status) and options.delete_remote,
        may_receive=_uploads(status) and not is_paused and status.state is not FolderState.STOPPED,
        is_pull_only=not _uploads(status),
        last_pass_ms=status.last_pass,
    )


def _is_missing(error: OSError) -> bool:
    return isinstance(error, FileNotFoundError | NotADirectoryError)


def _has_comparable_items(pair: SyncPair, other: Ledger) -> bool:
    """Whether another ledger knows its items by their current, plain paths in this cluster."""
    journal = other.journal
    if other.is_private or not journal.knows_items or journal.moved_from is not None:
        return False
    return journal.cluster == pair.ledger.journal.cluster


def _is_on_same_disk(pair: SyncPair, other: RootId | None) -> bool:
    """Whether a folder was on this disk. Another one is not opened, since it may be asleep."""
    return other is not None and other.filesystem_id == pair.root.id.filesystem_id


def _uploads(status: StatusRecord) -> bool:
    return status.direction != "pull"


def _read_rules(pair: SyncPair, ledger: Ledger, options: StoredOptions) -> Ignore:
    """Return the rules by which a sibling leaves entries out."""
    journal = ledger.journal
    rules = Ignore.parse(options.include, options.exclude)
    rules = rules.with_exclusions([*journal.exclusions.all(), *journal.deselected.all()])
    return replace(rules, is_private=pair.private_folders.is_private)
