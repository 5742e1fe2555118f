"""Notices when another machine confirms deletions that a watching client holds.

A later confirmation changes no file, so the server sends no event for it. While the client holds
deletions that came from the server, it polls for their confirmation; otherwise it sends nothing.
The poll only starts a pass, in which the guard decides (`guard.deletion_guard`).
"""

import asyncio
from contextlib import suppress
from typing import Final

from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.watch.triggers import PassTriggers
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.pace import Pace

POLL_INTERVAL_S: Final = 3.0
MAX_PATHS: Final = 500
"""Maximum number of paths in one request. A larger hold is polled in batches."""


async def poll_confirmations(pair: SyncPair, triggers: PassTriggers, pace: Pace) -> None:
    """Start a full pass whenever a held deletion is newly confirmed, until cancelled."""
    if pair.options.max_delete.is_strict:
        return
    queue: list[str] = []
    # Each confirmed version starts one pass at most, even if the guard still holds it afterwards.
    noticed: set[tuple[str, str]] = set()
    while True:
        await asyncio.sleep(POLL_INTERVAL_S)
        with suppress(AeorError):  # a pass reports what is wrong with the server or the ledger
            if not await blocking.run(_awaits_confirmation, pair.ledger):
                queue, noticed = [], set()
                await pace.wait_while_idle()  # only a pass begins a hold
                continue
            queue = queue or await blocking.run(_unreleased_paths, pair.ledger)
            batch, queue = queue[:MAX_PATHS], queue[MAX_PATHS:]
            versions = await blocking.run(holds.synced_versions, pair.ledger, pair.scope, batch)
            reply = await pair.server.version_status(versions)
            confirmed = {(x, versions[x].version) for x in versions.keys() & reply.confirmed}
            if not confirmed <= noticed:
                noticed |= confirmed
                queue = []
                triggers.add_local(None)


def _awaits_confirmation(ledger: Ledger) -> bool:
    """Whether the folder has a hold that a confirmation on another machine can end. Blocking."""
    journal = ledger.journal
    if (
        journal.remote_root_gone or journal.server_in_doubt
    ):  # only this machine's user decides about these
        return False
    return any(hold.side is Side.LOCAL for hold in journal.holds or ())


def _unreleased_paths(ledger: Ledger) -> list[str]:
    return sorted(holds.held_paths(ledger)[Side.LOCAL].waiting)
