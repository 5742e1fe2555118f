"""Handles online-only files that the server has lost, or no longer shows to this user.

    the server                                  what happens
    ----------                                  ------------
    has a deleted file again                    the file is not deleted again
    has lost an edit of an online-only file     everything is listed again
    has lost a fully cached file                the file becomes local, and is uploaded again
    has lost another online-only file           the server's state wins, and the user is told
    hides a directory                           it is removed if it is empty

A synced folder repairs a restored server from its own files. A mount lacks most of them, so the
old name of a renamed file may be all that is left of it.
"""

from collections.abc import Collection
from contextlib import closing, suppress
from itertools import chain
from typing import Final

from msgspec.structs import replace

from aeorsync.core.hashing import hasher
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.events import Noted
from aeorsync.device.folder.model.waits import Step, Wait, waiting_paths
from aeorsync.device.folder.observe.unseen import VersionStatus
from aeorsync.device.folder.on_demand.state import CacheReader, is_online, to_remote_state
from aeorsync.errors import AeorError
from aeorsync.system import files

_LOST_MESSAGE: Final = (
    "the server has lost its latest version, probably in a restore from a backup, and this disk"
    " has no copy. A computer that syncs the folder uploads it again"
)


def correct_status(
    context: PassContext,
    status: VersionStatus,
    unreported_edits: Collection[str],
    read_cached: CacheReader,
) -> VersionStatus:
    """Apply the table above, and return the status to plan with. Blocking."""
    ledger = context.ledger
    if status.hidden:
        _remove_empty_directories(context, status.hidden)
    # The server has not said which version it has at these paths.
    unknown = {
        path
        for path in status.never_seen.intersection(unreported_edits)
        if is_online(ledger.synced_state(path)) and not ledger.pending_at(path)
    }
    postponed: list[Wait] = []
    if unknown:
        ledger.journal.request_listing()
        postponed.append(Wait(waits.OUTDATED_PLAN, covers=()))
    never_seen = status.never_seen - unknown - status.resurrected.keys()
    for path in sorted(never_seen):
        if not _is_shown_online(context.root, ledger, path):
            continue
        try:
            if not recover_from_cache(context.root, ledger, path, read_cached):
                context.report(Noted(path, _LOST_MESSAGE))
        except AeorError as error:
            postponed.append(Wait(waits.NOT_RECOVERED, path, error.message))
    return replace(
        status,
        never_seen=never_seen - waiting_paths(postponed, Step.REMOTE_CHANGE),
        waits=(*status.waits, *postponed),
        resurrected={},
    )


def recover_from_cache(root: SafeRoot, ledger: Ledger, path: str, read: CacheReader) -> bool:
    """Make an online-only file local; return False unless all of it is cached. Blocking.

    Raises:
        AeorError: The file cannot be written.
    """
    synced = ledger.synced_state(path)
    if synced is None:
        return False
    state, digest = to_remote_state(synced), hasher()
    blocks = iter(read(state.content, state.size))
    if (first := next(blocks, None)) is None and state.size:
        return False
    with root.open_parent(path) as (folder, name), closing(folder.create_staged_file()) as staged:
        for block in () if first is None else chain([first], blocks):
            digest.update(block)
            staged.write(block)
        if digest.digest() != state.content:
            return False
        staged.set_times_and_mode(state.mtime_ns, executable=state.executable, closed=state.closed)
        staged.sync()
        with ledger.transaction():
            # A program may have changed or removed the file meanwhile.
            if _is_shown_online(root, ledger, path) and ledger.synced_state(path) == synced:
                files.rename_no_replace(staged.name, name, folder.handle, folder.handle)
                staged.name = ""
                folder.sync()
                if fingerprint := folder.fingerprint(name):
                    now = replace(synced, fingerprint=fingerprint, is_racy=True)
                    ledger.record_synced([(path, now)])
    return True


def _is_shown_online(root: SafeRoot, ledger: Ledger, path: str) -> bool:
    is_changed = ledger.online.is_unlinked(path) or root.exists(path)
    return is_online(ledger.synced_state(path)) and not is_changed


def _remove_empty_directories(context: PassContext, paths: Collection[str]) -> None:
    """Remove hidden directories, which every pass would otherwise try to upload as new ones."""
    ledger, root = context.ledger, context.root
    for path in sorted(paths, reverse=True):
        if root.fingerprint(path) != local.FOLDER_FINGERPRINT:
            continue
        with ledger.transaction(durable=False):
            if not ledger.online.names_in(path, limit=1):
                with suppress(AeorError, OSError), root.open_parent(path) as (folder, name):
                    folder.remove_folder(name)
