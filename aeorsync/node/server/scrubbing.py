"""Reads all of a node's data once a month, and has what is damaged replaced.

`storage.maintenance.scrub_round` decides what is due. Damage is repaired by the first of these:

    peers             immediately, and later `cluster.content_fetcher`
    the backup        `server.backup_repair`
    synced folders    their clients learn of it from `api.operations.damaged`
"""

import asyncio
from typing import Final

from aeorsync.core.times import DAY_MS
from aeorsync.errors import AeorError, CorruptError
from aeorsync.node.api.operations.jobs import repair_from_peers
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.maintenance.scrub import scrub_trees
from aeorsync.node.storage.maintenance.scrub_round import ScrubRound
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

_POLL_S: Final = 10.0
_RETRY_S: Final = 600.0
_PAUSE_PER_READ_TIME: Final = 3
"""The scrub takes a quarter of the disk's time, and less of a disk that users keep busy."""
_MAX_PAUSE_S: Final = 10.0

log = get_logger(__name__)


async def scrub_loop(node: Node, interval_days: int) -> None:
    """Read each day's portion of the data, until cancelled."""
    scrub = await blocking.run(
        ScrubRound, node.repository.store, node.wall, interval_days * DAY_MS
    )
    while True:
        try:
            while scrub.is_due:
                await _read_portion(node, scrub)
        except AeorError as error:
            log.warning(
                "the data could not be read back; it will be retried", reason=error.message
            )
            if isinstance(error, CorruptError):
                node.feature_state(DamagedFiles).is_database_damaged = True
            await asyncio.sleep(_RETRY_S)
        await asyncio.sleep(_POLL_S)


async def _read_portion(node: Node, scrub: ScrubRound) -> None:
    """Read the chunks that are due, and at the end of a round also the trees."""
    steps = scrub.read_portion()
    while True:
        began_s = node.wall.monotonic()
        damaged = await blocking.run(next, steps, None)
        read_s = node.wall.monotonic() - began_s
        if damaged is None:
            break
        if damaged:
            log.error("damaged chunks were found", count=len(damaged))
            await node.member.content_fetcher.fetch_chunks(damaged)
        await asyncio.sleep(min(_PAUSE_PER_READ_TIME * read_s, _MAX_PAUSE_S))
    if scrub.is_at_end:
        await _check_trees(node)
        await blocking.run(scrub.finish)


async def _check_trees(node: Node) -> None:
    try:
        found = await blocking.run(scrub_trees, node.repository, check=blocking.raise_if_cancelled)
    except CorruptError:  # reading again would not help, and the chunks still need their rounds
        node.feature_state(DamagedFiles).is_database_damaged = True
    else:
        await repair_from_peers(node, found)
