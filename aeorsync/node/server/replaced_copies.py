"""Frees the space of the node's copies soon after clones of ordinary files have replaced them.

The node counts the replaced bytes durably, and compacts their packs without marking.
`storage.store.clones` decides when that is due.
"""

import asyncio
from functools import partial
from typing import Final

from aeorsync.errors import AeorError
from aeorsync.node.storage.store.clones import Clones
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.runtime.log import get_logger

_QUIET_S: Final = 3.0
"""Seconds without a new clone after which the lending of files counts as finished."""
_log = get_logger(__name__)


async def free_replaced_copies(clones: Clones) -> None:
    """Compact at startup and after new clones, if that is due. Runs until it is cancelled."""
    was_put = asyncio.Event()
    clones.on_put = partial(asyncio.get_running_loop().call_soon_threadsafe, was_put.set)
    try:
        while True:
            if clones.has_records:
                await _wait_until_quiet_or_urgent(clones, was_put)
                await _reclaim(clones)
                if await blocking.run(lambda: clones.reclaimable_bytes):
                    continue  # clones have replaced chunks while they were being copied
            await was_put.wait()
    finally:
        clones.on_put = lambda: None


async def _wait_until_quiet_or_urgent(clones: Clones, was_put: asyncio.Event) -> None:
    while True:
        was_put.clear()
        if await blocking.run(clones.is_reclaim_urgent):
            return
        await wait_for_event(was_put, _QUIET_S)
        if not was_put.is_set():
            return


async def _reclaim(clones: Clones) -> None:
    try:
        await blocking.run(clones.reclaim, blocking.raise_if_cancelled)
        await blocking.run(clones.shrink_log)
    except (AeorError, OSError) as error:
        _log.warning(
            "the space of replaced copies was not freed; garbage collection will try again",
            reason=str(error),
        )
