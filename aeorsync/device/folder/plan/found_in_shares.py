"""Withholds what a folder has in "Shared with me" when this computer first syncs it as a home.

Nobody knows where those files come from, so rule *no new readers unasked* applies. The folder may
be an outdated copy, another person's home, or no home at all. Blocking.

    the entry                                      is
    ---------                                      --
    the server has it too                          synced, without a transfer
    an earlier or deleted version of the server's  replaced or deleted, as in any first sync
    a directory without files                      not withheld, since there is nothing to decide
    anything else, also in a share that has ended  withheld
"""

from collections.abc import Iterable

from aeorsync.core.home import SHARED_NAME
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChange, LocalChanges
from aeorsync.device.folder.model.remote import PendingChanges, RemoteState, is_folder


def withhold_found(
    context: PassContext, changes: LocalChanges, pending: PendingChanges, unread: Iterable[str]
) -> None:
    """Withhold what differs from the server, and what is ``unread``. Call it in a full pass."""
    journal = context.ledger.journal
    if not journal.has_unchecked_shares:
        return
    remote_changes = dict(pending)
    unknown = {
        path
        for path, change in changes.items()
        if change.is_untracked and not _is_known(change, remote.decode(remote_changes.get(path)))
    }
    files = {path for path in unknown if not is_folder(changes[path].fingerprint)}
    files.update(unread)
    directories = unknown & local.ancestor_folders(files)
    in_shares = {path for path in files | directories if local.is_inside(path, SHARED_NAME)}
    outermost = {path for path in in_shares if local.parent(path) not in in_shares}
    with context.ledger.transaction():
        withheld_paths.add_found(context.ledger, outermost)
        journal.has_unchecked_shares = False


def _is_known(change: LocalChange, on_server: RemoteState | None) -> bool:
    """Whether an entry would tell the server nothing new."""
    if is_folder(change.fingerprint):
        # Withholding an owner's directory would also cover the shares that come later.
        return is_folder(on_server) or local.parent(change.path) in {WHOLE_FOLDER, SHARED_NAME}
    content = change.content.hash if change.content else change.target.encode()
    return on_server is not None and content == on_server.content
