"""Opens a backup as a repository, without writing to its folder or locking it.

SQLite creates files beside a database even to read it, and a store records the damage that it
finds. The store therefore uses a temporary copy of the database. The packs are read in place.

An update of the backup can meanwhile remove chunks that the copy still lists. They then appear
to be lost, but are never mistaken for other content, since a chunk is named by its hash.
"""

import errno
import filecmp
import shutil
import sqlite3
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir
from typing import Final, NamedTuple

from aeorsync.core.tree.check import TreePosition
from aeorsync.errors import AeorError, StartupError
from aeorsync.runtime import databases
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.system import files
from aeorsync.storage.backup.destination import ORIGIN, SECRET_FILES, refusal, require_backup
from aeorsync.storage.backup.reader import connect_read_only
from aeorsync.storage.backup.tree_gaps import salvage_trees
from aeorsync.storage.data_folder import DATA_LOCKED, DATA_UNUSABLE
from aeorsync.storage.random_ids import first_head, new_node_id
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import ChunkRange
from aeorsync.storage.store.embedded import EmbeddedStore
from aeorsync.storage.store.packs import BorrowedPacks
from aeorsync.storage.store.startup_checks import require_own_log

_DATABASE: Final = "meta.sqlite3"
_DATABASE_FILES: Final = (_DATABASE, f"{_DATABASE}-wal")
_ATTEMPTS: Final = 20


class OpenedBackup(NamedTuple):
    """A backup as it was when it was opened."""

    repository: Repository  # changes to it are discarded
    scratch: Path  # a private folder that is removed afterward
    has_changed: Callable[[], bool]  # whether an update has written to the backup since
    gaps: list[TreePosition]  # the damaged tree nodes that were left out


class _InspectedStore(EmbeddedStore):
    """A store with a copy of a backup's database, and the backup's own packs."""

    def __init__(self, scratch: Path, backup: Path) -> None:
        super().__init__(scratch, first_head(new_node_id()))
        self._packs = BorrowedPacks(scratch / "packs", backup / "packs", *self._packs.indexed)

    def ranges(self, ids: Collection[bytes]) -> dict[bytes, ChunkRange]:
        """Return no ranges, because an unreadable one would abort a response of many chunks."""
        del ids
        return {}

    def _reconcile_packs(self) -> None:
        """Keep the index, although the temporary folder has none of its packs."""

    def _index_returned_packs(self) -> bool:
        return False


@contextmanager
def inspect_backup(folder: Path, *, salvage: bool = False) -> Iterator[OpenedBackup]:
    """Open a complete backup for reading, or raise `StartupError`.

    With ``salvage``, the entries in damaged tree nodes appear not to exist.
    """
    with ExitStack() as stack:
        try:
            require_backup(folder)
            require_own_log(folder / _DATABASE)
            scratch = Path(stack.enter_context(TemporaryDirectory(prefix="aeorsync-")))
            file_stats = _copy_database(folder, scratch)
            _erase_secrets(scratch / _DATABASE)
            repository, gaps = _open_repository(scratch, folder, salvage=salvage)
            stack.enter_context(closing(repository))
        except StartupError:
            raise
        except (AeorError, OSError) as error:
            text = f"{folder} cannot be read: {_describe_failure(error)}"
            raise StartupError(text, DATA_UNUSABLE) from error

        def has_changed() -> bool:
            return _stat_database_files(folder) != file_stats

        yield OpenedBackup(repository, scratch, has_changed, gaps)


@contextmanager
def inspect_running_node(folder: Path) -> Iterator[Repository]:
    """Open the data of a running node as it is now. Changes to the repository are discarded.

    Raises `AeorError`, `OSError` or `sqlite3.Error` if the data cannot be copied or read.
    """
    with TemporaryDirectory(prefix="aeorsync-") as scratch:
        database = Path(scratch, _DATABASE)
        with (
            closing(connect_read_only(folder / _DATABASE)) as original,
            closing(databases.connect(database, isolation_level=None)) as copy,
        ):
            original.backup(copy)
        with ExitStack() as on_failure:
            store = on_failure.enter_context(closing(_InspectedStore(Path(scratch), folder)))
            repository = Repository(store, SystemClock())
            on_failure.pop_all()  # from here on, closing the repository closes the store
        with closing(repository):
            yield repository


def _open_repository(
    scratch: Path, folder: Path, *, salvage: bool
) -> tuple[Repository, list[TreePosition]]:
    """Open the copied database as a repository, and return it with the gaps in its trees."""
    with ExitStack() as on_failure:
        store = on_failure.enter_context(closing(_InspectedStore(scratch, folder)))
        if ORIGIN.read(store) is None:
            raise refusal(f"the first backup to {folder} was not finished", "Use another backup")
        gaps = salvage_trees(store) if salvage else []
        repository = Repository(store, SystemClock())
        on_failure.pop_all()  # from here on, closing the repository closes the store
    return repository, gaps


def _describe_failure(error: Exception) -> str:
    if getattr(error, "errno", None) in {errno.ENOSPC, errno.EDQUOT}:
        return (
            f"the temporary folder {gettempdir()} is full. Free some space there, or set "
            "TMPDIR to another folder"
        )
    # The store's advice after the semicolon assumes a node's own folder.
    return str(error).partition("; ")[0]


def _copy_database(folder: Path, scratch: Path) -> dict[str, tuple[int, int]]:
    """Copy the database and its log from one moment, and return their sizes and times."""
    if not (folder / _DATABASE).exists():
        raise refusal(f"{folder} has no database", "Use another backup")
    for _ in range(_ATTEMPTS):
        file_stats = _stat_database_files(folder)
        for name in _DATABASE_FILES:
            (scratch / name).unlink(missing_ok=True)
        with suppress(FileNotFoundError):  # an update removes its log when it ends
            for name in file_stats:
                with (
                    files.open_reader(folder / name) as original,
                    (scratch / name).open("wb") as copy,
                ):
                    shutil.copyfileobj(original, copy)
            # Modification times alone are too coarse on some disks.
            if (
                _are_equal(folder, scratch, file_stats)
                and _stat_database_files(folder) == file_stats
            ):
                return file_stats
    raise StartupError(f"{folder} is being updated. Try again in a moment", DATA_LOCKED)


def _erase_secrets(copy: Path) -> None:
    """Erase the node's keys from the copy, because a killed command leaves the copy behind."""
    # The store reports a database that is too damaged for this.
    with (
        suppress(sqlite3.Error),
        closing(databases.connect(copy, isolation_level=None)) as database,
    ):
        database.execute("PRAGMA secure_delete = ON")
        database.execute("DELETE FROM notes WHERE space = ?", (SECRET_FILES.space,))
        database.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def _are_equal(folder: Path, scratch: Path, names: Collection[str]) -> bool:
    filecmp.clear_cache()
    return all(filecmp.cmp(folder / name, scratch / name, shallow=False) for name in names)


def _stat_database_files(folder: Path) -> dict[str, tuple[int, int]]:
    """Return the size and modification time of each database file that exists."""
    file_stats = {}
    for name in _DATABASE_FILES:
        with suppress(FileNotFoundError):
            status = files.stat(folder / name, follow_symlinks=True)
            file_stats[name] = (status.st_size, status.st_mtime_ns)
    return file_stats
