"""Removes surplus and purged versions in the background.

`storage.maintenance` does the work, and this module schedules it. Each node carries out its own
part of a purge, regardless of the node on which the purge was requested.
"""

import asyncio
from typing import Final

from aeorsync.errors import AeorError
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger

THINNING_INTERVAL_S: Final = 600.0
_IDLE_FACTOR: Final = 50
"""The pause after a pass of thinning or purging, as a multiple of the pass's duration."""

PURGE_POLL_S: Final = 2.0
"""How often the node checks whether to process the pending purges."""
PURGE_RETRY_S: Final = 60.0
"""The longest pause after a successful pass, and the initial backoff after a failure."""
_MAX_RETRY_S: Final = 600.0

_log = get_logger(__name__)


async def thin_versions_periodically(repository: Repository) -> None:
    """Periodically thin out the version history of all paths. Runs until cancelled."""
    pause_s = THINNING_INTERVAL_S
    while True:
        await asyncio.sleep(pause_s)
        began = loop_time()
        try:
            removed = await blocking.run(remove_surplus_versions, repository)
        except AeorError as error:
            _log.warning("old versions could not be thinned out", reason=error.message)
        else:
            if removed:
                _log.info("versions thinned out", removed=removed)
        pause_s = max(THINNING_INTERVAL_S, _IDLE_FACTOR * (loop_time() - began))


async def process_purges_periodically(repository: Repository, purging: PurgeWorker) -> None:
    """Carry out purges after each change, and while any is pending. Runs until cancelled.

    A purge stays pending for months if a node is offline, so a slow pass is followed by a long
    pause. A new purge, or a change of any node's purge status, ends that pause, because a user may
    be waiting.
    """
    done: tuple[bytes, bytes] | None = None
    failures, pause_ends_at = 0, loop_time()
    while True:
        head, sleep_s = repository.head, PURGE_POLL_S
        is_due = purging.has_changed_records or loop_time() >= pause_ends_at
        if is_due and (head.root, head.tombstone_root) != done:
            began, done = loop_time(), None
            try:
                if await blocking.run(purging.process_purges):
                    done = head.root, head.tombstone_root
            except AeorError as error:
                _log.warning("purge failed; will retry", reason=error.message)
                failures += 1
                sleep_s = backoff(failures, PURGE_RETRY_S, _MAX_RETRY_S, jitter=1)
            else:
                failures = 0
                ended = loop_time()
                pause_ends_at = ended + min(PURGE_RETRY_S, _IDLE_FACTOR * (ended - began))
        await asyncio.sleep(sleep_s)
