"""The ledger's table of the versions that files had when they were deselected.

A deselected file has no synced state, so that it never appears deleted. Its last synced content
hash shows later whether an edit is based on the server's version (`stages.former_state`). Older
clients stored the version's id instead, which a rename changes. A directory has a row ``PATH/.``
with its ID on the disk (`disk.directory_ids`), and a row ``PATH/..`` with its identity on the
server.

The table is created when it is first needed. Blocking.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from aeorsync.device.folder.ledger.database import LedgerFile
from aeorsync.device.folder.model import local

DIRECTORY_SUFFIX: Final = "/."
IDENTITY_SUFFIX: Final = "/.."
_CREATE_TABLE: Final = (
    "CREATE TABLE IF NOT EXISTS deselected (path TEXT PRIMARY KEY, version TEXT NOT NULL)"
    " WITHOUT ROWID"
)


def add_versions(ledger: LedgerFile, versions: Mapping[str, str]) -> None:
    """Store the rows of some files and directories, by path."""
    if versions:
        with ledger.transaction():
            ledger.write(_CREATE_TABLE, [()])
            ledger.write("INSERT OR REPLACE INTO deselected VALUES (?,?)", versions.items())


def read_versions(ledger: LedgerFile) -> dict[str, str]:
    """Return all stored rows, by path."""
    if not ledger.select("SELECT 1 FROM sqlite_master WHERE name = 'deselected'"):
        return {}
    return dict(ledger.select("SELECT path, version FROM deselected"))


def read_directory_ids(ledger: LedgerFile, suffix: str = DIRECTORY_SUFFIX) -> dict[str, int]:
    """Return the IDs or identities that directories had when they were deselected, by path."""
    return {
        local.parent(path): int(text)
        for path, text in read_versions(ledger).items()
        if path.endswith(suffix)
    }


def remove_versions(ledger: LedgerFile, paths: Iterable[str]) -> None:
    """Remove paths that `read_versions` has returned."""
    ledger.write_each("DELETE FROM deselected WHERE path = ?", paths)


def remove_missing(ledger: LedgerFile, exists: Callable[[str], bool]) -> None:
    """Remove the files whose directory was deleted. A later file there is no edit of them."""
    paths = [path for path in read_versions(ledger) if not path.endswith(DIRECTORY_SUFFIX)]
    gone = {
        directory for directory in set(map(local.parent, paths)) - {""} if not exists(directory)
    }
    remove_versions(ledger, (path for path in paths if local.parent(path) in gone))
