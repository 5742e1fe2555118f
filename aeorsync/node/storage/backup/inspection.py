"""Opens a backup for ``verify``, ``backup ls``, ``history``, ``get`` and ``restore``.

This is the only reader of backups, so these commands agree on what a backup holds. It neither
writes to the backup's folder nor locks it.

    file              how it is read      if it is damaged
    ----              --------------      ----------------
    backup            in place            the database shows that this is a backup
    meta.sqlite3      a temporary copy    its readable rows are used (`storage.backup.salvaging`)
    foreign.sqlite3   a temporary copy    it is left out (`storage.backup.peer_states`)
    packs             in place            each damaged chunk costs the files that contain it

An update of the backup can meanwhile remove chunks that the copy still lists. They then appear
to be lost, but are never mistaken for other content, since a chunk is named by its hash.
"""

import errno
import re
import sqlite3
from collections.abc import Collection, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir
from typing import Final

from aeorsync.core.tree.check import TreePosition
from aeorsync.errors import AeorError, CorruptError, StartupError
from aeorsync.node.storage.backup.database_copies import copy_database, stat_database
from aeorsync.node.storage.backup.destination import (
    ORIGIN,
    SECRET_FILES,
    Origin,
    has_intact_marker,
    refusal,
    require_backup,
)
from aeorsync.node.storage.backup.peer_states import PEER_STATES, copy_peer_states
from aeorsync.node.storage.backup.reader import FolderReader, connect_read_only
from aeorsync.node.storage.backup.salvaging import salvage_database
from aeorsync.node.storage.backup.tree_gaps import salvage_trees
from aeorsync.node.storage.data_folder import BACKUP_MARKER, DATA_LOCKED, DATA_UNUSABLE
from aeorsync.node.storage.random_ids import first_head, new_node_id
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import ChunkRange, StoredChunk
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.packs import BorrowedPacks, Location
from aeorsync.node.storage.store.startup_checks import require_own_log
from aeorsync.runtime import databases, presence
from aeorsync.runtime.clock import SystemClock

_DATABASE: Final = "meta.sqlite3"


class OpenedBackup:
    """A complete backup as it was when `inspect_backup` opened it.

    Attributes:
        folder: The backup's own folder.
        scratch: A private folder with the copies of its databases, which is removed afterward.
        origin: The node that it was made from, and when.
        salvage: The damage in its database, and what could not be saved.
        damage: One sentence for each damaged file or table that a reader can do without. Damaged
            chunks are found only when they are read.
        has_lost_peer_states: Whether its peer states are damaged or missing.
    """

    def __init__(self, folder: Path, scratch: Path) -> None:
        self.folder = folder
        self.scratch = scratch
        self._repository: Repository | None = None
        # As in an update, the peer states come first, so that they are not newer than the store.
        has_peer_file = presence.exists(folder / PEER_STATES)
        are_peer_states_intact = copy_peer_states(folder, scratch)
        self._file_stats = copy_database(folder / _DATABASE, scratch)
        if _DATABASE not in self._file_stats:
            raise refusal(f"{folder} has no database", "Use another backup")
        self.salvage = salvage_database(scratch, folder)
        with closing(FolderReader(scratch)) as reader:
            origin = ORIGIN.read(reader)
            self._secret_files = SECRET_FILES.all(reader)
        _erase_secrets(scratch / _DATABASE)
        if origin is None:
            raise refusal(f"the first backup to {folder} was not finished", "Use another backup")
        self.origin = origin
        had_peer_states = has_peer_file or origin.has_peer_states
        self.has_lost_peer_states = had_peer_states and not are_peer_states_intact
        self.damage = self._describe_damage()

    def _describe_damage(self) -> list[str]:
        damage = list(self.salvage.repairs)
        if not has_intact_marker(self.folder):
            damage.append(f"the marker file {BACKUP_MARKER!r} is damaged or missing")
        if self.has_lost_peer_states:
            damage.append(f"{PEER_STATES} is damaged or missing")
        return damage

    @property
    def is_key_lost(self) -> bool:
        """Whether the signing key may have been among the records that could not be saved."""
        return bool(self.salvage.lost_records) and "signing.key" not in self._secret_files

    @property
    def repository(self) -> Repository:
        """The backup's files. Changes to them are discarded."""
        if self._repository is None:
            with explain_read_errors(self.folder):
                self._repository = _open_repository(self.scratch, self.folder)
        return self._repository

    def skip_gaps(self) -> list[TreePosition]:
        """Make the entries in damaged tree nodes appear not to exist, and return those nodes."""
        self.close()
        with (
            explain_read_errors(self.folder),
            closing(_InspectedStore(self.scratch, self.folder)) as store,
        ):
            return salvage_trees(store)

    def open_reader(self) -> FolderReader:
        """Return the source for a copy of the backup. Do not use `repository` before."""
        return _BackupReader(self.scratch, self.folder, self._secret_files)

    def has_changed(self) -> bool:
        """Whether an update has written to the backup since it was opened, or it is gone."""
        return stat_database(self.folder / _DATABASE) != self._file_stats

    def require_unchanged(self) -> None:
        """Raise `StartupError` if apparent damage may come from an update or an unplugged disk."""
        if self.has_changed():
            text = f"{self.folder} was updated or unplugged meanwhile. Run the command again"
            raise StartupError(text, DATA_LOCKED)

    def close(self) -> None:
        """Close `repository`, if it is open."""
        repository, self._repository = self._repository, None
        if repository is not None:
            repository.close()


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


class _BackupReader(FolderReader):
    """Reads the same copy of the database as `_InspectedStore`, and the packs in the same way."""

    is_backup = True

    def __init__(self, scratch: Path, backup: Path, secret_files: dict[str, bytes]) -> None:
        super().__init__(scratch)
        self.folder = backup
        self.secret_files = secret_files
        self._packs = BorrowedPacks(scratch / "packs", backup / "packs", 0, 0)

    def close(self) -> None:
        self._packs.close()
        super().close()

    def _read_stored(self, name: bytes, location: Location) -> StoredChunk | None:
        try:
            return self._packs.read(name, location)
        except CorruptError:
            return None


@contextmanager
def inspect_backup(folder: Path) -> Iterator[OpenedBackup]:
    """Open a complete backup for reading, or raise `StartupError`."""
    with ExitStack() as stack:
        with explain_read_errors(folder):
            require_backup(folder)
            require_own_log(folder / _DATABASE)
            scratch = Path(stack.enter_context(TemporaryDirectory(prefix="aeorsync-")))
            backup = stack.enter_context(closing(OpenedBackup(folder, scratch)))
        yield backup


def read_origin(folder: Path) -> Origin:
    """Return the origin of a complete backup, or raise `StartupError`."""
    with inspect_backup(folder) as backup:
        return backup.origin


@contextmanager
def explain_read_errors(folder: Path) -> Iterator[None]:
    """Convert errors of reading a backup to a `StartupError` that names it."""
    try:
        yield
    except StartupError:
        raise
    except (AeorError, OSError, sqlite3.Error) as error:
        text = f"{folder} cannot be read: {_describe_failure(error)}"
        raise StartupError(text, DATA_UNUSABLE) from error


def reword_for_backup(problem: str) -> str:
    """Return a problem that verification has found in a backup, which it takes for a node."""
    return re.sub("missing (from|on) this node", "damaged or missing in the backup", problem)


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
        with closing(_open_repository(Path(scratch), folder)) as repository:
            yield repository


def _open_repository(scratch: Path, folder: Path) -> Repository:
    """Open the database in ``scratch`` with the packs in ``folder``."""
    with ExitStack() as on_failure:
        store = on_failure.enter_context(closing(_InspectedStore(scratch, folder)))
        repository = Repository(store, SystemClock())
        on_failure.pop_all()  # from here on, closing the repository closes the store
    return repository


def _describe_failure(error: Exception) -> str:
    is_full = getattr(error, "errno", None) in {errno.ENOSPC, errno.EDQUOT}
    if is_full or getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL:
        return (
            f"the temporary folder {gettempdir()} is full. Free some space there, or set "
            "TMPDIR to another folder"
        )
    # The store's advice after the semicolon assumes a node's own folder.
    return str(error).partition("; ")[0]


def _erase_secrets(copy: Path) -> None:
    """Erase the node's keys from the copy, because a killed command leaves the copy behind."""
    with closing(databases.connect(copy, isolation_level=None)) as database:
        database.execute("DELETE FROM notes WHERE space = ?", (SECRET_FILES.space,))
        database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
