"""Removes old versions in the background: surplus ones, and those that somebody has purged.

`storage.maintenance` does the work, and this module decides when. Each node does its part of a
purge, wherever in the cluster somebody asked for it.
"""

import asyncio
from typing import Final

from aeorsync.errors import AeorError
from aeorsync.runtime import bridge
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.log import get_logger
from aeorsync.storage.maintenance.purging import Purging
from aeorsync.storage.maintenance.thinning import thin
from aeorsync.storage.repository import Repository

THINNING_S: Final = 600.0
_IDLE_PART: Final = 50
"""How many times as long as a look at all replaced versions took until the next one begins."""

PAUSE_S: Final = 2.0
"""Pause between two looks for something to do."""
RETRY_S: Final = 60.0
"""Longest such pause, and that after a failure; it doubles with each further one."""
_MAX_RETRY_S: Final = 600.0

_log = get_logger(__name__)


async def thin_regularly(repository: Repository) -> None:
    """Thin out the versions of all paths again and again. Runs until cancelled."""
    loop = asyncio.get_running_loop()
    pause_s = THINNING_S
    while True:
        await asyncio.sleep(pause_s)
        began = loop.time()
        try:
            removed = await bridge.run(thin, repository)
        except AeorError as error:
            _log.warning("versions not thinned out", reason=error.message)
        else:
            if removed:
                _log.info("versions thinned out", removed=removed)
        pause_s = max(THINNING_S, _IDLE_PART * (loop.time() - began))


async def purge_regularly(repository: Repository, purging: Purging) -> None:
    """Look whenever something has changed, or something is left to do. Runs until cancelled."""
    loop = asyncio.get_running_loop()
    done: tuple[bytes, bytes] | None = None
    failures = 0
    while True:
        head, pause_s = repository.head, PAUSE_S
        if (head.root, head.graves) != done:
            began, done = loop.time(), None
            try:
                if await bridge.run(purging.carry_out):
                    done = head.root, head.graves
            except AeorError as error:
                _log.warning("a purge has to wait", reason=error.message)
                failures += 1
                pause_s = backoff(failures, RETRY_S, _MAX_RETRY_S, jitter=1)
            else:
                failures = 0
                pause_s = min(RETRY_S, max(PAUSE_S, _IDLE_PART * (loop.time() - began)))
        await asyncio.sleep(pause_s)
