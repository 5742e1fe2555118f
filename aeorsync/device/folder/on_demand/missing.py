"""Corrects a scan of a backing folder, which knows nothing about online-only files.

    the ledger has          the disk has    unlinked    result
    --------------          ------------    --------    ------
    anything                nothing         yes         a deletion
    a file                  nothing         no          the file is online-only
    a directory, a symlink  nothing         no          it is created again
    a conflict copy         nothing         no          it is downloaded again
    an online-only file     an entry                    an edit of that version

So neither a crash nor a program that cleans up the backing folder deletes anything on the server.
"""

from collections.abc import Collection, Iterable
from contextlib import suppress

from msgspec.structs import replace

from aeorsync.core import modes
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChange, LocalChanges, SyncedState
from aeorsync.device.folder.on_demand.state import (
    LocalRules,
    is_online,
    request_downloads,
    to_online_state,
    to_remote_state,
)
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.errors import AeorError
from aeorsync.system import files


def correct_changes(
    context: PassContext, detected: LocalChanges, scanned: Collection[str] | None
) -> dict[str, LocalChange]:
    """Return the true changes among the ``scanned`` paths, or in the whole folder. Blocking."""
    ledger = context.ledger
    root = context.root
    changes: dict[str, LocalChange] = {}
    tops = [""] if scanned is None else scanned
    with ledger.transaction(durable=False):
        unlinked = {path for top in tops for path in ledger.online.unlinked_below(top)}
        for path, change in detected.items():
            synced = ledger.synced_state(path)
            if change.fingerprint is None:
                if ledger.online.is_unlinked(path):
                    changes[path] = change
                elif not root.exists(path):
                    _recover(context, change, synced)
            elif is_online(synced):
                changes[path] = replace(change, synced=synced)
            elif change.is_untracked and synced is not None:
                context.retry_later(path)  # it was fetched during the scan
            else:
                changes[path] = change
        existing = {path for path in unlinked if root.exists(path)}
        changes |= _resolve_unlinked(ledger, unlinked, existing)
        _request_required_files(context, scanned)
    return {
        path: change
        for path, change in changes.items()
        if change.fingerprint or path not in existing
    }


def _resolve_unlinked(
    ledger: Ledger, unlinked: set[str], existing: set[str]
) -> dict[str, LocalChange]:
    """Return the deletions of online-only files, and drop the obsolete records of unlinking."""
    deletions = {}
    states = {path: ledger.synced_state(path) for path in unlinked - existing}
    for path, synced in states.items():
        if is_online(synced):
            deletions[path] = LocalChange(path, None, synced, was_looked_up=True)
    ledger.online.remove_unlinked(existing)
    if not ledger.journal.unconfirmed_commits:  # such a commit may yet add a synced state
        settled = {path for path, synced in states.items() if synced is None}
        ledger.online.remove_unlinked(settled - ledger.conflict_copies().keys())
    return deletions


def _recover(context: PassContext, change: LocalChange, synced: SyncedState | None) -> None:
    """Handle a missing entry that nobody has removed through the mount."""
    ledger, path = context.ledger, change.path
    if change.copy is not None:
        ledger.drop_copy(path)
        if (original := ledger.synced_state(change.copy.path)) and original.kind is Kind.FILE:
            request_downloads(ledger, {change.copy.path: original})
        return
    if synced is None:
        return
    if synced.is_file and not synced.version:  # it stood for a state that must go
        ledger.forget([path])
        ledger.journal.tombstones.remove([path])  # the user has accepted the server's state
        ledger.journal.patterns_digest = None  # the pass starts again, with a listing
        return
    with suppress(AeorError, OSError):
        make_directories(context, path if synced.is_folder else local.parent(path))
        if synced.kind is Kind.SYMLINK:
            with context.root.open_parent(path) as (folder, name):
                files.make_symlink(synced.content.decode(), name, folder.handle)
                files.set_symlink_times(name, folder.handle, synced.fingerprint.mtime_ns)
    if synced.is_file and not is_online(synced):
        ledger.record_synced([(path, to_online_state(to_remote_state(synced)))])
        if LocalRules(ledger).must_be_local(path):
            request_downloads(ledger, {path: synced})


def create_implicit_directories(context: PassContext, folders: Iterable[str]) -> set[str]:
    """Create those of some directories that have files, but are missing. Blocking.

    The server reports no directory that exists only because it contains files. That happens when
    one node deletes a directory while another stores a file in it.

    Returns:
        The directories to retry: a pass has yet to create them or a parent, or creation failed.
    """
    ledger, root, waiting = context.ledger, context.root, set[str]()
    for path in sorted(one for one in folders if one and not root.exists(one)):
        with ledger.transaction(durable=False), suppress(AeorError, OSError):
            missing = [one for one in local.path_and_ancestors(path) if not root.exists(one)]
            if not (missing and ledger.online.names_in(path, limit=1)):
                continue
            waiting.add(path)
            if not any(map(ledger.pending_at, missing)):
                make_directories(context, path)
                context.retry_later(missing[-1])
                waiting.remove(path)
    return waiting


def make_directories(context: PassContext, path: str) -> None:
    """Create a directory and its ancestors, with their synced permissions. Blocking."""
    for one in local.paths_down_to(path):
        if not context.root.exists(one):
            synced = context.ledger.synced_state(one)
            closed = synced.permissions.shared if synced and synced.permissions else 0
            with context.root.open_parent(one) as (folder, name):
                files.make_directory(name, folder.handle, mode=modes.restrict_mode(0o777, closed))


def _request_required_files(context: PassContext, scanned: Collection[str] | None) -> None:
    """Make the online-only files pending that must be local."""
    ledger, rules = context.ledger, LocalRules(context.ledger)
    if scanned is None:
        tops = [*ledger.online.pins(), *ledger.online.paths_named(IGNORE_FILE_NAME)]
        tops += [copy.path for copy in ledger.conflict_copies().values()]
    else:
        tops = [path for path in scanned if rules.must_be_local(path)]
    paths = {path for top in tops for path in ledger.online.paths_below(top)}
    request_downloads(ledger, {at: synced for at in paths if (synced := ledger.synced_state(at))})
