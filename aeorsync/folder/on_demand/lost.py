"""Handles online-only files that the server has lost, or no longer shows to this user.

    the server                                  what happens
    ----------                                  ------------
    has a deleted file again                    the file is not deleted again
    has lost an edit of an online-only file     everything is listed again
    hides a directory                           it is removed if it is empty

A synced folder repairs a restored server from its own files. A mount cannot, so the old name of a
renamed file may be all that is left of it.
"""

from collections.abc import Collection
from contextlib import suppress

from msgspec.structs import replace

from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext
from aeorsync.folder.model import local
from aeorsync.folder.observe.unseen import VersionStatus
from aeorsync.folder.on_demand.state import is_online


def correct_status(
    context: PassContext, status: VersionStatus, unreported_edits: Collection[str]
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
    if unknown:
        ledger.journal.cursor = None
        context.remaining.needs_full_pass = True
    return replace(
        status, never_seen=status.never_seen - unknown - status.resurrected.keys(), resurrected={}
    )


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
