"""A process that syncs one folder once.

Arguments: URL, API key, local folder, remote path, ledger, and optionally a signal name. The
process sends itself that signal in the middle of a large transfer.
"""

import asyncio
import itertools
import signal
import sys
from pathlib import Path

from aeorsync import AsyncClient
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.device.folder import transfers
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.session import FolderSync
from tests.support.restricted.child import inherited_restrictions

REQUESTS_BEFORE_SIGNAL = 10
"""The number of transfer requests that complete before the signal is raised."""


def raise_signal_mid_transfer(name: str) -> None:
    """Make transfer requests small, and raise a signal after `REQUESTS_BEFORE_SIGNAL` requests."""
    count = itertools.count(1)

    def took(*_: object) -> None:
        if next(count) == REQUESTS_BEFORE_SIGNAL:
            signal.raise_signal(signal.Signals[name])

    transfers.INITIAL_REQUEST_BYTES = transfers.MIN_REQUEST_BYTES
    transfers.RequestSizer.record_request = took


async def main(url: str, key: str, root: str, remote: str, ledger: str, stop: str = "") -> None:
    """Print "open" once the folder is open, then sync the folder."""
    if stop:
        raise_signal_mid_transfer(stop)
    async with AsyncClient(url, key) as client:
        options = Options(max_delete=DeleteLimit.parse("100%"))
        async with FolderSync(Path(root), client, remote, options, Path(ledger)) as sync:
            sys.stdout.write("open\n")
            sys.stdout.flush()
            await sync.run_once()


if __name__ == "__main__":
    with inherited_restrictions():
        asyncio.run(main(*sys.argv[1:]))
