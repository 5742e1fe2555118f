"""Detects at startup whether a data folder is unchanged or was assembled from backups.

    require_own_log    the write-ahead log may belong to another database
    reconcile_packs    the packs may be older than the index, or on a disk that is not mounted
    begin              the database may be an older copy of itself

A copy has no trace of later changes. Restoring one, however, either creates new files or boots a
machine that was switched off. At each start, a marker file beside the database is therefore
recreated, and the database records the identity of that file and the machine's boot id:

    marker file    machine          database      conclusion
    -----------    -------          --------      ----------
    the same       any              closed        unchanged
    the same       not rebooted     not closed    unchanged: only the process died
    the same       rebooted         not closed    `CRASHED`: the machine was switched off, or
                                                  was restored from a snapshot
    different                                     a copy: restored, or moved elsewhere

A node that may be an older copy does not vote, because it may have lost data that it once
acknowledged (`cluster.acknowledgements.voters`).
"""

import os
import sqlite3
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.core.internal_files import SQLITE_HEADER
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.store.base import PACKS_MISSING_SINCE
from aeorsync.node.storage.store.database import Database
from aeorsync.node.storage.store.local_records import (
    RAW,
    LocalRecord,
    LocalRecordStore,
    msgpack_encoding,
)
from aeorsync.node.storage.store.packs import Packs
from aeorsync.node.storage.store.tables import insert_locations, write_local_record
from aeorsync.runtime import presence, randomness
from aeorsync.runtime.durable import sync_folder
from aeorsync.runtime.log import get_logger
from aeorsync.system import files, processes

NON_VOTING_REASON: Final = LocalRecord("votes", "joining", RAW)
"""The local record of why a node does not vote yet: `CRASHED` or any other value."""
CRASHED: Final = b"crashed"
CATCHING_UP: Final = b"1"
"""The reason of a node that has joined a cluster, or whose peers know changes that it has lost."""
COPY_MARK: Final = LocalRecord("life", "copy", RAW)
"""The local record of a random value that changes when a data folder turns out to be a copy."""
ROLLBACK_MARK: Final = LocalRecord("life", "rollback", RAW)
"""The local record of a random value that changes when the store may have gone back in time."""
_FILE: Final = "opened"
_NUMBER: Final = slice(68, 72)
"""Where SQLite keeps ``application_id``."""
_SIZES: Final = LocalRecord("packs", "sizes", msgpack_encoding(dict[int, int]))
"""Local record: the size of each pack when the store was last opened or closed."""
MISSING_PACKS: Final = LocalRecord("packs", "away", msgpack_encoding(dict[int, int]))
"""Local record: the packs that were missing or too short, with their last observed sizes."""
_log = get_logger(__name__)


class OpenIdentity(msgspec.Struct, frozen=True, array_like=True):
    """Identifies the folder and boot in which a database was opened."""

    file: tuple[int, int]  # marker file's inode and ctime; no copy has both
    boot: str  # the boot id; empty if the system has none
    is_closed: bool = False  # whether it was closed there


_OPEN_IDENTITY: Final = LocalRecord("life", "place", msgpack_encoding(OpenIdentity))


def record_open(store: LocalRecordStore, folder: Path) -> None:
    """Record that a database is open in a folder, and whether it may be an older copy."""
    marker = folder / _FILE
    now = _open_identity(marker)
    # Without a record, the database is new, or was last opened by an older version.
    before = _OPEN_IDENTITY.read(store) or _open_identity(marker, is_closed=True)
    with suppress(OSError):
        with suppress(FileNotFoundError):
            files.remove(marker)
        _create_marker(marker)
    if before.file != now.file:
        NON_VOTING_REASON.write(store, b"copied")
        COPY_MARK.write(store, randomness.token_bytes(16))
    elif not before.is_closed:
        mark_possible_rollback(store)  # a snapshot of a running node looks like this too
        if before.boot != now.boot and NON_VOTING_REASON.read(store) is None:
            NON_VOTING_REASON.write(store, CRASHED)
    _OPEN_IDENTITY.write(store, _open_identity(marker))


def mark_possible_rollback(store: LocalRecordStore) -> None:
    """Record that the store may lack changes that it once had."""
    ROLLBACK_MARK.write(store, randomness.token_bytes(16))


def record_clean_close(store: LocalRecordStore, folder: Path) -> None:
    """Record that a database was closed cleanly."""
    _OPEN_IDENTITY.write(store, _open_identity(folder / _FILE, is_closed=True))


def _open_identity(marker: Path, *, is_closed: bool = False) -> OpenIdentity:
    try:
        found = files.stat(marker, follow_symlinks=True)
    except OSError:
        return OpenIdentity((0, 0), processes.boot_id(), is_closed)
    return OpenIdentity((found.st_ino, found.st_ctime_ns), processes.boot_id(), is_closed)


def _create_marker(path: Path) -> None:
    os.close(files.open_to_update(path, create=True, private=True))


def require_own_log(path: Path) -> None:
    """Check that the write-ahead log belongs to a database, before opening the database.

    SQLite assumes that any ``-wal`` file beside a database belongs to it. A backup of a stopped
    node has no such file. If the backup is unpacked over the folder of a node that was killed,
    newer pages would be written into the older database. Each run therefore has a random number,
    stored in the database header (``application_id``) and in the name of an empty marker file.
    Unpacking replaces the header but leaves the marker file, just as it leaves the log:

        marker files    header              the log
        ------------    ------              -------
        none            any                 is assumed to belong to the database
        some            matches a marker    belongs to the database
        some            matches none        is foreign, and the store is not opened

    A marker file exists only while its number is durably in the header, so a crash cannot cause a
    mismatch.

    Raises `CorruptError`, with nothing changed, if the log belongs to another database.
    """
    log, markers = path.with_name(f"{path.name}-wal"), _list_run_marker_files(path)
    if not (markers and presence.exists(path) and presence.exists(log) and log.stat().st_size):
        return
    with path.open("rb") as file:
        header = file.read(_NUMBER.stop)
    # A power failure during a checkpoint may tear the header, which the log then repairs.
    if (
        header.startswith(SQLITE_HEADER)
        and _run_marker_path(path, int.from_bytes(header[_NUMBER])) not in markers
    ):
        raise CorruptError(
            f"{log} does not belong to the database beside it, as when a backup is unpacked over"
            " a folder that was in use; nothing was changed. Move the folder away, and put the"
            f" backup into an empty one. If the backup has no {log.name}, it is enough to move"
            " that file away"
        )


def mark_log(database: Database, path: Path) -> None:
    """Mark the log as belonging to this database. A failed write only disables the check."""
    with suppress(OSError, UnavailableError):
        number = randomness.nonzero(31)
        _set_application_id(database, path, number)
        if database.checkpoint_wal():
            _create_marker(_run_marker_path(path, number))


def unmark_log(database: Database, path: Path) -> None:
    """Remove the log marker before the database is closed, after which it has no log."""
    with suppress(OSError, UnavailableError):
        _set_application_id(database, path, 0)


def _set_application_id(database: Database, path: Path, number: int) -> None:
    for marker in _list_run_marker_files(path):
        files.remove(marker)
    sync_folder(path.parent)
    with database.transaction() as db:
        db.execute(f"PRAGMA application_id={number}")


def _list_run_marker_files(path: Path) -> list[Path]:
    return presence.glob(path.parent, f"{path.name}-run-*")


def _run_marker_path(path: Path, number: int) -> Path:
    return path.with_name(f"{path.name}-run-{number:08x}")


def reconcile_packs(
    store: LocalRecordStore, database: Database, packs: Packs, now_ms: int
) -> None:
    """Compare the packs with the index, and durably remove missing chunks from the index.

    A data folder may be assembled from mismatched parts, such as older packs with a newer
    database, or the disk with the packs may not be mounted. The index alone cannot detect this.
    Packs only grow until they are compacted, so their names and sizes are enough:

        all are present and not shorter   the index is valid (this costs one directory listing)
        one is missing or shorter         the index is compared with all packs. Chunks beyond the
                                          end of a pack leave the index, and `PACKS_MISSING_SINCE`
                                          is set until nothing is missing
        a missing pack has reappeared     its chunks are indexed again, even while the node runs
                                          (`reappeared_packs`). It may be partly copied, so it
                                          stays in `MISSING_PACKS` and nothing is appended to it

    The numbers of missing packs are never reused, so a disk may reappear at any time. The caller
    holds the write lock.
    """
    sizes = packs.sizes()
    known, missing = _SIZES.read(store), MISSING_PACKS.read(store) or {}
    back = find_grown_packs(missing, sizes)
    for number in missing:
        packs.seal(number)
    least = dict(known or {})
    least[packs.indexed[0]] = max(packs.indexed[1], least.get(packs.indexed[0], 0))
    is_whole = all(sizes.get(number, 0) >= size for number, size in least.items())
    if known is not None and is_whole and not back:
        return
    with database.transaction() as db:
        for number in back:
            packs.reopen(number)
            insert_locations(db, dict(packs.records(number)), now_ms, is_newest=False)
        lost = _drop_truncated_chunks(db, sizes)
        missing |= {number: sizes.get(number, 0) for number in back | lost}
        if lost:
            write_local_record(db, *PACKS_MISSING_SINCE.row(now_ms))
        write_local_record(db, *MISSING_PACKS.row(missing))
        write_local_record(db, *_SIZES.row(sizes))
    if lost:
        _log.error(
            "packs are missing or truncated, so their chunks are unavailable", packs=sorted(lost)
        )


def reappeared_packs(store: LocalRecordStore, packs: Packs) -> set[int]:
    """Return the packs that were missing or too short, and have records the index lacks."""
    missing = MISSING_PACKS.read(store)
    return find_grown_packs(missing, packs.sizes()) if missing else set()


def find_grown_packs(missing: dict[int, int], sizes: dict[int, int]) -> set[int]:
    """Return the packs that are longer than the size recorded in `MISSING_PACKS`."""
    return {number for number, size in missing.items() if sizes.get(number, 0) > size}


def record_pack_sizes(store: LocalRecordStore, packs: Packs) -> None:
    """Record how long the packs are; durable on return."""
    sizes = packs.sizes()
    if sizes != _SIZES.read(store):
        _SIZES.write(store, sizes)


def _drop_truncated_chunks(db: sqlite3.Connection, sizes: dict[int, int]) -> set[int]:
    """Remove chunks beyond the ends of packs from the index, and return those packs."""
    db.execute("CREATE TEMP TABLE here (pack INTEGER PRIMARY KEY, size INTEGER NOT NULL)")
    try:
        db.executemany("INSERT INTO here VALUES (?, ?)", sizes.items())
        behind = "at + stored > coalesce((SELECT size FROM here WHERE pack = chunks.pack), 0)"
        query = f"SELECT DISTINCT pack FROM chunks WHERE {behind}"  # noqa: S608 - our own words
        lost = {pack for (pack,) in db.execute(query)}
        if lost:
            # One statement would keep every changed page in memory, to be able to undo itself.
            ids = db.execute(f"SELECT id FROM chunks WHERE {behind}")  # noqa: S608
            db.executemany("DELETE FROM chunks WHERE id = ?", ids)
        return lost
    finally:
        db.execute("DROP TABLE here")
