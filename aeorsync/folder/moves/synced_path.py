"""Follows a move of the synced path itself."""

from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.items import Identities
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Noted
from aeorsync.folder.model.remote import RemoteScope
from aeorsync.folder.pair import SyncPair
from aeorsync.runtime import blocking
from aeorsync.wire.items import ItemLocation


async def follow(pair: SyncPair, context: PassContext, location: ItemLocation | None) -> bool:
    """Switch to the new path of the folder, if it has one, and return whether."""
    old = context.scope
    if location is None or location.path in {None, old.absolute("")} or pair.mount:
        return False
    new = RemoteScope.from_path(location.path or "")
    await blocking.run(_record_move, context, new, location)
    pair.scope = context.scope = new
    pair.has_new_scope.set()
    text = f"{old.prefix} was moved to {new.prefix} on the server; syncing continues there"
    context.report(Noted("", local.printable(text)))
    return True


def _record_move(context: PassContext, new: RemoteScope, location: ItemLocation) -> None:
    ledger = context.ledger
    journal = ledger.journal
    with ledger.transaction():
        journal.moved_from = journal.moved_from or context.scope.prefix
        journal.moved_to = new.prefix
        ledger.mark_moved()
        journal.remote_root_gone = None
        journal.unreported_changes.clear()
        journal.tombstones.clear()  # their ETags are those of the old path
        journal.request_listing()
        ledger.clear_pending(path for path, _ in ledger.pending())
        ledger.items.store({"": Identities(location.created, location.created)})
