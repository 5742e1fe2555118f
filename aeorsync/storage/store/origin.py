"""Finds out at the start whether a data folder is as it was left, or made of parts of backups.

    require_own_log    the write-ahead log may be that of another database
    look_at_packs      the packs may be older than the index, or on a disk that is not mounted
    begin              the database may be an older copy of itself

A copy has no trace of what came after it. But whoever puts it back makes new files, or wakes up a
machine that was switched off. So at each start a small file beside the database is made anew, and
the database notes which one, and the start of the machine:

    the file       the machine             the database    then it is
    --------       -----------             ------------    ----------
    the same       any                     was closed      as it was left
    the same       not started since       was not         the same: only its process died
    the same       started since           was not         `CRASHED`: the machine was switched
                                                           off, or put back to a snapshot of it
    another one                                            a copy: put back, or moved elsewhere

What may be an older copy does not vote, since it may have forgotten what it once confirmed
(`cluster.acknowledgements.voters`).
"""

import sqlite3
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.core.own_files import SQLITE
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.runtime import randomness
from aeorsync.runtime.disk.durable import sync_folder
from aeorsync.runtime.log import get_logger
from aeorsync.storage.store.base import MISSING
from aeorsync.storage.store.database import Database
from aeorsync.storage.store.notes import RAW, Note, NoteStore, packed
from aeorsync.storage.store.packs import Packs
from aeorsync.storage.store.tables import insert_locations, write_note

_BOOT: Final = Path("/proc/sys/kernel/random/boot_id")
DOUBT: Final = Note("votes", "joining", RAW)
"""The local record of a node that does not vote yet: why, `CRASHED` or anything else."""
CRASHED: Final = b"crashed"
_FILE: Final = "opened"
_NUMBER: Final = slice(68, 72)
"""Where SQLite keeps ``application_id``."""
_SIZES: Final = Note("packs", "sizes", packed(dict[int, int]))
"""Local record: the size of each pack when the store was last opened or closed."""
AWAY: Final = Note("packs", "away", packed(dict[int, int]))
"""Local record: the packs that were missing or too short, each with its size at the last look."""
_log = get_logger(__name__)


class Place(msgspec.Struct, frozen=True, array_like=True):
    """Where a database is open."""

    file: tuple[int, int]  # inode of the small file, and when it was made; no copy has both
    boot: str  # names the time since the machine was started; empty where the system does not tell
    is_closed: bool = False  # whether it was closed there


_PLACE: Final = Note("life", "place", packed(Place))


def begin(store: NoteStore, folder: Path) -> None:
    """Note that a database is open in a folder, and that it may be an older copy of itself."""
    marker = folder / _FILE
    now = _place(marker)
    before = _PLACE.read(store) or now  # an older version had it, or nobody
    with suppress(OSError):
        marker.unlink(missing_ok=True)
        marker.touch(mode=0o600)
    if before.file != now.file:
        DOUBT.write(store, b"copied")
    elif not before.is_closed and before.boot != now.boot and DOUBT.read(store) is None:
        DOUBT.write(store, CRASHED)
    _PLACE.write(store, _place(marker))


def end(store: NoteStore, folder: Path) -> None:
    """Note that a database is closed in good order."""
    _PLACE.write(store, _place(folder / _FILE, is_closed=True))


def _place(marker: Path, *, is_closed: bool = False) -> Place:
    try:
        found = marker.stat()
    except OSError:
        return Place((0, 0), _boot(), is_closed)
    return Place((found.st_ino, found.st_ctime_ns), _boot(), is_closed)


def _boot() -> str:
    with suppress(OSError):
        return _BOOT.read_text().strip()
    return ""


def require_own_log(path: Path) -> None:
    """Check that the log beside a database is its own; this process has not opened it yet.

    SQLite takes any ``-wal`` beside a database for its own. A backup of a stopped node has none.
    So if it is unpacked over the folder of a node that was killed, the pages of today would be
    written into the database of yesterday. Hence each run has a random number, which stands in the
    header of the database file (``application_id``), and in the name of an empty file beside it.
    Unpacking replaces the one and leaves the other, as it leaves the log:

        files with a number     the header       then the log is
        -------------------     ----------       ---------------
        none                    any              its own, as far as anybody knows
        some                    one of these     its own
        some                    another one      not its own: the store is not opened

    The file is there only while its number is durably in the header, so no crash looks like that.

    Raises `CorruptError` if it is that of another one; nothing was changed.
    """
    log, markers = path.with_name(f"{path.name}-wal"), _markers(path)
    if not (markers and path.exists() and log.exists() and log.stat().st_size):
        return
    with path.open("rb") as file:
        header = file.read(_NUMBER.stop)
    # A power cut may tear the header while the log is copied in; the log mends that.
    if header.startswith(SQLITE) and _marker(path, int.from_bytes(header[_NUMBER])) not in markers:
        raise CorruptError(
            f"{log} does not belong to the database beside it, as when a backup is unpacked over"
            " a folder that was in use; nothing was changed. Move the folder away, and put the"
            f" backup into an empty one. If the backup has no {log.name}, it is enough to move"
            " that file away"
        )


def mark_log(database: Database, path: Path) -> None:
    """Note whose the log is from now on; a disk that refuses costs only the check."""
    with suppress(OSError, UnavailableError):
        number = randomness.nonzero(31)
        _renumber(database, path, number)
        if database.fold():
            _marker(path, number).touch(mode=0o600)


def unmark_log(database: Database, path: Path) -> None:
    """Note that a database is about to be closed, after which no log is its own."""
    with suppress(OSError, UnavailableError):
        _renumber(database, path, 0)


def _renumber(database: Database, path: Path, number: int) -> None:
    for marker in _markers(path):
        marker.unlink()
    sync_folder(path.parent)
    with database.transaction() as db:
        db.execute(f"PRAGMA application_id={number}")


def _markers(path: Path) -> list[Path]:
    return list(path.parent.glob(f"{path.name}-run-*"))


def _marker(path: Path, number: int) -> Path:
    return path.with_name(f"{path.name}-run-{number:08x}")


def look_at_packs(store: NoteStore, database: Database, packs: Packs, now_ms: int) -> None:
    """Compare the packs with the index; what is not here leaves the index, durably.

    A data folder may be put together of parts that do not belong together: packs from yesterday
    and a database from today, or a disk with the packs that is not mounted. The index alone cannot
    tell. But packs only grow until they are compacted, so it is enough to know their names and
    lengths:

    all are there, and as long as they were    the index holds (this costs one look at the folder)
    one is missing, or shorter                 the index is compared with all. What lies behind the
                                               end of a pack is not here: it leaves the index, and
                                               `MISSING` says so until nothing is lacking
    one that was missing is back               its chunks are in the index again, also while the
                                               node runs (`are_back`). It may be half copied, so it
                                               stays in `AWAY`, and nothing is appended to it

    The numbers of missing packs are never given to new ones, so a disk may come back at any time.
    The caller holds the write lock.
    """
    sizes = packs.sizes()
    known, away = _SIZES.read(store), AWAY.read(store) or {}
    back = grown(away, sizes)
    for number in away:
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
        lost = _forget(db, sizes)
        away |= {number: sizes.get(number, 0) for number in back | lost}
        if lost:
            write_note(db, *MISSING.row(now_ms))
        write_note(db, *AWAY.row(away))
        write_note(db, *_SIZES.row(sizes))
    if lost:
        _log.error("packs are missing or too short, and chunks with them", packs=sorted(lost))


def are_back(store: NoteStore, packs: Packs) -> set[int]:
    """Return the packs that were missing or too short, and have records the index lacks."""
    away = AWAY.read(store)
    return grown(away, packs.sizes()) if away else set()


def grown(away: dict[int, int], sizes: dict[int, int]) -> set[int]:
    """Return the packs that are longer than `AWAY` says."""
    return {number for number, size in away.items() if sizes.get(number, 0) > size}


def note_packs(store: NoteStore, packs: Packs) -> None:
    """Record how long the packs are; durable on return."""
    sizes = packs.sizes()
    if sizes != _SIZES.read(store):
        _SIZES.write(store, sizes)


def _forget(db: sqlite3.Connection, sizes: dict[int, int]) -> set[int]:
    """Remove the chunks from the index that lie behind the ends of packs; return those packs."""
    db.execute("CREATE TEMP TABLE here (pack INTEGER PRIMARY KEY, size INTEGER NOT NULL)")
    try:
        db.executemany("INSERT INTO here VALUES (?, ?)", sizes.items())
        behind = "at + stored > coalesce((SELECT size FROM here WHERE pack = chunks.pack), 0)"
        query = f"SELECT DISTINCT pack FROM chunks WHERE {behind}"  # noqa: S608 - our own words
        lost = {pack for (pack,) in db.execute(query)}
        if lost:
            db.execute(f"DELETE FROM chunks WHERE {behind}")  # noqa: S608
        return lost
    finally:
        db.execute("DROP TABLE here")
