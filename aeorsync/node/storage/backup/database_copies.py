"""Copies the SQLite files of a backup byte by byte, without SQLite.

SQLite creates files beside a database even to read it, cannot recover a log on a read-only disk,
and stops at the first bad sector. A copy in a temporary folder has none of these problems.
"""

import errno
import zlib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.errors import StartupError
from aeorsync.node.storage.data_folder import DATA_LOCKED
from aeorsync.system import files

type FileStats = dict[str, tuple[int, int]]
"""The size and modification time of a database and of its log, by name, if they exist."""
_ATTEMPTS: Final = 20
_BLOCK_BYTES: Final = 1 << 20
_SECTOR_BYTES: Final = 4096


def copy_database(original: Path, scratch: Path) -> FileStats:
    """Copy a database and its log from one moment. Unreadable sectors are copied as zeros."""
    for _ in range(_ATTEMPTS):
        file_stats = stat_database(original)
        remove_database(scratch / original.name)
        with suppress(FileNotFoundError):  # an update removes its log when it ends
            paths = [original.with_name(name) for name in file_stats]
            copied = [_copy_file(path, scratch / path.name) for path in paths]
            # Modification times alone are too coarse on some disks.
            if copied == list(map(_checksum, paths)) and stat_database(original) == file_stats:
                return file_stats
    raise StartupError(f"{original.parent} is being updated. Try again in a moment", DATA_LOCKED)


def stat_database(database: Path) -> FileStats:
    """Return what changes when a database is written to."""
    file_stats = {}
    for path in (database, Path(f"{database}-wal")):
        with suppress(FileNotFoundError):
            status = files.stat(path, follow_symlinks=True)
            file_stats[path.name] = (status.st_size, status.st_mtime_ns)
    return file_stats


def remove_database(database: Path) -> None:
    """Remove a database that is not open, with the files that SQLite keeps beside it."""
    for suffix in ("-wal", "-shm", "-journal", ""):
        Path(f"{database}{suffix}").unlink(missing_ok=True)


def _copy_file(original: Path, target: Path) -> int:
    """Copy a file, and return the checksum of the copy."""
    with target.open("wb") as copy:
        copy.writelines(_read_blocks(original))
    return _checksum(target)


def _checksum(path: Path) -> int:
    checksum = 0
    for block in _read_blocks(path):
        checksum = zlib.crc32(block, checksum)
    return checksum


def _read_blocks(path: Path) -> Iterator[bytes]:
    with files.open_reader(path) as file:
        size = files.fstat(file.fileno()).st_size
        for start in range(0, size, _BLOCK_BYTES):
            yield _read_block(file.fileno(), start, min(start + _BLOCK_BYTES, size))


def _read_block(descriptor: int, start: int, end: int) -> bytes:
    """Read a range of a file. If that fails or ends early, read each of its sectors alone."""
    try:
        block = files.read_at(descriptor, end - start, start)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        block = b""
    if len(block) == end - start or end - start <= _SECTOR_BYTES:
        return block.ljust(end - start, b"\0")
    sectors = range(start, end, _SECTOR_BYTES)
    return b"".join(_read_block(descriptor, at, min(at + _SECTOR_BYTES, end)) for at in sectors)
