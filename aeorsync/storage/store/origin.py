"""Finds out at the start whether a database may be an older copy of itself.

A copy has no trace of what came after it. But whoever puts it back makes new files, or wakes up a
machine that was switched off. So at each start a small file beside the database is made anew, and
the database notes which one, and the start of the machine:

    the file       the machine             the database    then it is
    --------       -----------             ------------    ----------
    the same       any                     was closed      as it was left: `SAME`
    the same       not started since       was not         the same: only its process died
    the same       started since           was not         `CRASHED`: the machine was switched
                                                           off, or put back to a snapshot of it
    another one                                            `COPIED`: put back, or moved elsewhere

What may be an older copy does not vote, since it may have forgotten what it once confirmed
(`cluster.acknowledgements.voters`).
"""

from contextlib import suppress
from enum import IntEnum
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.storage.store.notes import RAW, Note, NoteStore, packed

_BOOT: Final = Path("/proc/sys/kernel/random/boot_id")
DOUBT: Final = Note("votes", "joining", RAW)
"""The local record of a node that does not vote yet: why, `CRASHED` or anything else."""
CRASHED: Final = b"crashed"
_FILE: Final = "opened"


class Origin(IntEnum):
    """What is known of a database that was just opened; see the module."""

    SAME = 0
    CRASHED = 1
    COPIED = 2


class Place(msgspec.Struct, frozen=True, array_like=True):
    """Where a database is open.

    Attributes:
        file: Inode of the small file, and when it was made; no copy has both.
        boot: Names the time since the machine was started; empty where the system does not tell.
        is_closed: Whether it was closed there.
    """

    file: tuple[int, int]
    boot: str
    is_closed: bool = False


_PLACE: Final = Note("life", "place", packed(Place))


def find_origin(before: Place | None, now: Place) -> Origin:
    """Return what a database is that is opened in one place, after another one."""
    if before is None:
        return Origin.SAME  # an older version had it, or nobody
    if before.file != now.file:
        return Origin.COPIED
    return Origin.SAME if before.is_closed or before.boot == now.boot else Origin.CRASHED


def begin(store: NoteStore, folder: Path) -> None:
    """Note that a database is open in a folder, and that it may be an older copy of itself."""
    marker = folder / _FILE
    origin = find_origin(_PLACE.read(store), Place(_identity(marker), _boot()))
    with suppress(OSError):
        marker.unlink(missing_ok=True)
        marker.touch(mode=0o600)
    if origin is Origin.COPIED or (origin is Origin.CRASHED and DOUBT.read(store) is None):
        DOUBT.write(store, CRASHED if origin is Origin.CRASHED else b"copied")
    _PLACE.write(store, Place(_identity(marker), _boot()))


def end(store: NoteStore, folder: Path) -> None:
    """Note that a database is closed in good order."""
    _PLACE.write(store, Place(_identity(folder / _FILE), _boot(), is_closed=True))


def _identity(marker: Path) -> tuple[int, int]:
    try:
        found = marker.stat()
    except OSError:
        return 0, 0
    return found.st_ino, found.st_ctime_ns


def _boot() -> str:
    with suppress(OSError):
        return _BOOT.read_text().strip()
    return ""
