"""Renames a directory with online-only files, or such a file in conflict, as a whole.

A program waits in the mount. The caller holds `MountBridge.pass_lock`. It calls `send_rename`,
renames the backing entry, and then calls `record_rename`. After a failure in between, the next
pass finishes the move.
"""

import asyncio
from functools import partial
from typing import Final

from aeorsync.client.calls.changes import diff_pages
from aeorsync.core.temporary_names import is_in_trash, is_temporary
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.items import RememberedMove
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.moves import requests
from aeorsync.device.folder.moves.records import PathMap, move_records
from aeorsync.runtime import blocking
from aeorsync.wire.sync import DiffReply

_TIMEOUT_S: Final = 600.0


async def send_rename(context: PassContext, path: str, new_path: str, *, is_file: bool) -> bool:
    """Move an item on the server, and store its listing.

    Return False if that is refused, or if it is a file that has only one version to move.
    """
    ledger, scope = context.ledger, context.scope

    def store(page: DiffReply) -> None:
        states = remote.read_page(page, scope)
        with ledger.transaction(durable=False):
            ledger.add_pending({at: remote.encode(state) for at, state in states.items()})
            ledger.items.report(remote.read_identities(page, scope, with_files=False))

    async with asyncio.timeout(_TIMEOUT_S):
        if is_file:
            is_moved = await _move_conflict(context, path, new_path)
        else:
            is_moved = bool(await requests.send_renames(context, {path: new_path}, set()))
        if not is_moved:
            return False
        globs = RemoteScope(scope.absolute(new_path)).globs
        async for page in diff_pages(partial(context.server.diff, omit_chunks=True), None, globs):
            await blocking.run(store, page)
    return True


async def _move_conflict(context: PassContext, path: str, new_path: str) -> bool:
    """Move a file on the server if it is in conflict. The mount shows no copies of such a file."""
    if is_temporary(new_path) or is_in_trash(new_path) or not context.ledger.journal.knows_items:
        return False
    globs = RemoteScope(context.scope.absolute(path)).globs
    async for page in diff_pages(partial(context.server.diff, omit_chunks=True), None, globs):
        for file in page.changes.files_added:
            if file.losers and file.created is not None:
                return await requests.send_rename(context, path, file.created, new_path)
    return False


async def record_rename(context: PassContext, path: str, new_path: str) -> None:
    """Move the records of an item that has its new name on both sides."""
    items = context.ledger.items

    def mark_as_moved() -> dict[str, int]:
        old = [at for at in items.paths() if local.is_inside(at, path)]
        items.report(dict.fromkeys(old))
        known = items.at({path, *map(paths.apply, old)})
        created, arrived_as = known[path].created, known[new_path].reported
        if created is not None and arrived_as is not None:
            # With this record, denials still apply if the item is uploaded again after a restore.
            move = RememberedMove(new_path, path, created, arrived_as)
            items.remember_moves([move], context.began_ns)
        arrived = ((at, known.get(paths.apply(at))) for at in old)
        return {at: both.reported for at, both in arrived if both and both.reported is not None}

    paths = PathMap({path: new_path})
    async with asyncio.timeout(_TIMEOUT_S):
        await move_records(context, paths, await blocking.run(mark_as_moved))
