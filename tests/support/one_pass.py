"""A process that syncs one folder once: URL, key, folder, path there, ledger.

With the name of a signal after these, it gets that in the middle of a large file.
"""

import asyncio
import itertools
import signal
import sys
from pathlib import Path

from aeorsync import AsyncClient
from aeorsync.folder import transfers
from aeorsync.folder.model.options import DeleteLimit, Options
from aeorsync.folder.session import FolderSync

PIECES = 10
"""So many have travelled when the signal comes."""


def stop_half_way(name: str) -> None:
    """Have pieces be small, and the signal come after some."""
    count = itertools.count(1)

    def took(*_: object) -> None:
        if next(count) == PIECES:
            signal.raise_signal(signal.Signals[name])

    transfers.INITIAL_REQUEST_BYTES = transfers.MIN_REQUEST_BYTES
    transfers.RequestSizer.record_request = took


async def main(url: str, key: str, root: str, remote: str, ledger: str, stop: str = "") -> None:
    """Say that the folder is open, then sync it."""
    if stop:
        stop_half_way(stop)
    async with AsyncClient(url, key) as client:
        options = Options(max_delete=DeleteLimit.parse("100%"))
        async with FolderSync(Path(root), client, remote, options, Path(ledger)) as sync:
            sys.stdout.write("open\n")
            sys.stdout.flush()
            await sync.run_once()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
