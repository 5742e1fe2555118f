"""Checks the access times of unread downloads, on systems that report no reads."""

import asyncio
from typing import Final

from aeorsync.device.folder.saves.reads import ReadEvidence
from aeorsync.runtime import blocking

POLL_INTERVAL_S: Final = 2.0
"""A person needs longer than this to open, edit and save a file."""


async def poll_reads(reads: ReadEvidence, has_pass_ended: asyncio.Event) -> None:
    """Poll for as long as the passes leave unread downloads. Never returns."""
    while await has_pass_ended.wait():
        has_pass_ended.clear()
        while reads.needs_polling:
            await asyncio.sleep(POLL_INTERVAL_S)
            await blocking.run(reads.poll)
