"""Copies a ledger for work that must leave the real one unchanged, such as a dry run."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from aeorsync.device.folder.ledger.database import LedgerFile
from aeorsync.errors import StartupError
from aeorsync.runtime import databases, presence

_EXIT_DATA_UNUSABLE: Final = 5


@contextmanager
def scratch_copy(ledger: Path) -> Iterator[Path]:
    """Yield the path of a temporary copy, which is missing if the ledger is. Blocking.

    Another process may be syncing the folder.
    """
    with TemporaryDirectory(prefix="aeorsync-plan-") as scratch:
        copy = Path(scratch, ledger.name)
        try:
            if presence.exists(ledger):
                with (
                    closing(databases.connect(ledger)) as old,
                    closing(sqlite3.connect(copy)) as new,
                ):
                    old.backup(new)
        except sqlite3.Error as error:
            LedgerFile(ledger, read_only=True).close()  # raises if the ledger itself is at fault
            text = f"cannot copy {ledger} to {scratch} for the dry run: {error}"
            raise StartupError(text, _EXIT_DATA_UNUSABLE) from error
        yield copy
