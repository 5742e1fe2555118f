"""Keeps a full btrfs or XFS volume from killing a process that uses an SQLite database.

SQLite writes the index of its log, the ``-shm`` file, through a memory map. If such a write needs
a new block and the volume has none, the kernel sends SIGBUS. On btrfs every write needs a new
block. On XFS only a block that is shared with a reflink copy does.

Three measures prevent that, and each covers the gaps of the one before:

1. On btrfs, the index is not copied on write, so writes need no new block. This does not help
   after a snapshot or reflink copy, or if the kernel reserves space for such a write anyway.
2. `MappedIndex.is_writable` lets the caller report an error. This does not help before Linux 5.14,
   or if the pages are flushed just after the check.
3. A handler for SIGBUS makes the write wait for space.

The index stays where SQLite expects it, so other programs and versions can share the database.
"""

import ctypes
import errno
import fcntl
import os
import signal
import stat
import struct
import traceback
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.runtime import presence
from aeorsync.system.interface.files import FileDescriptor

_SUFFIX: Final = "-shm"
_REGION_BYTES: Final = 32 << 10
"""The size of the first part of an index, which holds its header."""
_IN_USE_BYTE: Final = 128
"""Every process that uses an index holds a shared lock on this byte."""
_LONG_BYTES: Final = struct.calcsize("l")
_GET_FLAGS: Final = 0x80006601 | _LONG_BYTES << 16  # FS_IOC_GETFLAGS
_SET_FLAGS: Final = 0x40006602 | _LONG_BYTES << 16  # FS_IOC_SETFLAGS
_NO_COPY_ON_WRITE: Final = 0x00800000  # FS_NOCOW_FL
_POPULATE_WRITE: Final = 23  # MADV_POPULATE_WRITE
_WITH_SIGNAL_INFO: Final = 4  # SA_SIGINFO
_EXIT_INTERRUPTED: Final = 128 + signal.SIGINT

_libc: Final = ctypes.CDLL(None, use_errno=True)
_libc.madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)


class MappedIndex:
    """The index of one connection's database. See `interface.volumes.WalIndex`."""

    def __init__(self, database: Path, *, is_btrfs: bool) -> None:
        self._database = database
        self._path = f"{database}{_SUFFIX}"
        self._is_btrfs = is_btrfs
        self._address: int | None = None

    def protect(self, wait: Callable[[str], None]) -> None:
        _install_handler(wait)
        if self._is_btrfs:
            with suppress(OSError):  # the index is in use, or SQLite will report the problem
                self._disable_copy_on_write()

    def is_writable(self) -> bool:
        if self._address is None:
            first_parts = (one for one in _read_index_maps() if one.offset == 0)
            self._address = next(
                (one.start for one in first_parts if one.path == self._path), None
            )
        if self._address is None:
            return True  # SQLite reports an error if it cannot create the index
        # This prepares the pages as a write would, but returns an error instead of a signal.
        has_failed = _libc.madvise(self._address, _REGION_BYTES, _POPULATE_WRITE) != 0
        return not (has_failed and ctypes.get_errno() == errno.EFAULT)

    def _disable_copy_on_write(self) -> None:
        """Create the index, or empty an unused one, because only an empty file takes the flag."""
        database = self._database.stat()
        # Closing the file would release the locks that other connections of this process hold.
        if _count_descriptors(str(self._database)) != 1:
            return
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
        with FileDescriptor(os.open(self._path, flags, stat.S_IMODE(database.st_mode))) as index:
            if os.geteuid() == 0:  # like SQLite, so that the database's owner can still open it
                os.fchown(index, database.st_uid, database.st_gid)
            fcntl.lockf(index, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, _IN_USE_BYTE)
            os.ftruncate(index, 0)  # SQLite also discards an index that nobody uses
            (attributes,) = struct.unpack("i", fcntl.ioctl(index, _GET_FLAGS, bytes(4)))
            fcntl.ioctl(index, _SET_FLAGS, struct.pack("i", attributes | _NO_COPY_ON_WRITE))


def _count_descriptors(path: str) -> int:
    """Return how many descriptors of this process refer to a file."""
    file = os.stat(path)  # noqa: PTH116
    name = os.path.basename(path)  # noqa: PTH119
    count = 0
    for link in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):  # it was closed meanwhile
            # The name comes first, because `stat` of another file could block on its disk.
            if link.readlink().name == name and os.path.samestat(link.stat(), file):
                count += 1
    return count


class _IndexMap(NamedTuple):
    """A part of an index that is mapped into this process."""

    start: int
    end: int
    offset: int
    path: str


def _read_index_maps() -> Iterator[_IndexMap]:
    for line in Path("/proc/self/maps").read_bytes().split(b"\n"):
        if line.removesuffix(b" (deleted)").endswith(_SUFFIX.encode()):
            addresses, _, offset, _, _, name = line.split(maxsplit=5)
            start, end = addresses.split(b"-")
            path = os.fsdecode(name.removesuffix(b" (deleted)").replace(b"\\012", b"\n"))
            yield _IndexMap(int(start, 16), int(end, 16), int(offset, 16), path)


class _SignalInfo(ctypes.Structure):
    """The start of ``siginfo_t``. The code is positive if the kernel reports a fault."""

    _fields_ = (
        ("number", ctypes.c_int),
        ("error", ctypes.c_int),
        ("code", ctypes.c_int),
        ("address", ctypes.c_size_t),
    )


_Handler: Final = ctypes.CFUNCTYPE(
    None, ctypes.c_int, ctypes.POINTER(_SignalInfo), ctypes.c_void_p
)


class _SignalAction(ctypes.Structure):
    """``struct sigaction``."""

    _fields_ = (
        ("handler", _Handler),
        ("mask", ctypes.c_byte * 128),
        ("flags", ctypes.c_int),
        ("restorer", ctypes.c_void_p),
    )


@cache  # installs it once, and keeps the callback alive
def _install_handler(wait: Callable[[str], None]) -> _SignalAction:
    """Make a failed write to an index wait. Any other SIGBUS goes to the previous handler.

    A handler of the `signal` module would run only after the write, which never completes. This
    one runs in the writing thread, and the write is repeated when it returns. Running Python code
    there is safe: the thread was interrupted in SQLite's own code, not in the interpreter or the
    C library's allocator. It holds the connection's mutex and needs the GIL, so no other thread
    may use that connection at the same time.
    """
    previous = _SignalAction()

    def handle(number: int, info: ctypes._Pointer[_SignalInfo], _context: int) -> None:
        try:
            path = _find_blocked_index(info.contents)
            if path is None:
                _libc.sigaction(number, ctypes.byref(previous), None)
                signal.raise_signal(number)
            else:
                wait(path)
        except KeyboardInterrupt:  # no exception can pass through SQLite
            os._exit(_EXIT_INTERRUPTED)
        except BaseException:  # noqa: BLE001  # ctypes would drop it, and the fault would repeat
            traceback.print_exc()
            os._exit(1)

    action = _SignalAction(handler=_Handler(handle), flags=_WITH_SIGNAL_INFO)
    _libc.sigaction(signal.SIGBUS, ctypes.byref(action), ctypes.byref(previous))
    return action


def _find_blocked_index(info: _SignalInfo) -> str | None:
    """Return the path of the index in which a fault occurred, if free space could end it."""
    if info.code <= 0:
        return None
    with suppress(OSError):  # the disk has failed
        for part in _read_index_maps():
            if part.start <= info.address < part.end:
                return part.path if _may_become_writable(part, info.address) else None
    return None


def _may_become_writable(part: _IndexMap, address: int) -> bool:
    path = Path(part.path)
    is_truncated = (
        presence.exists(path) and path.stat().st_size <= part.offset + address - part.start
    )
    is_read_only = os.statvfs(path.parent).f_flag & os.ST_RDONLY
    return not (is_truncated or is_read_only)
