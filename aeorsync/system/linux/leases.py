"""Detects whether another program has a file open for writing, using a Linux lease.

The lease is released immediately. The kernel's result means:

    result             on a local disk                   on NFS, SMB
    ------             ---------------                   -----------
    granted            no program writes                 no program writes
    refused (EAGAIN)   a program has it open for         the same, or the server grants no leases
                       writing                           (delegations, oplocks): then this user's
                                                         processes are searched for the file
    anything else      unknown                           unknown
"""

import errno
import fcntl
import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.system.linux import mounts, syncing

_PROCESSES: Final = "/proc"


def is_open_for_writing(descriptor: int) -> bool:
    """Whether a program has a file open or mapped for writing; False when that is unknown.

    It is unknown for files of other users, and where the system or the disk has no leases. On NFS
    and SMB it may also be unknown for programs of other users and of other machines.

    ``descriptor`` has to be open for reading only.
    """
    if not _is_lease_refused(descriptor, fcntl.F_RDLCK):
        return False
    return not mounts.leases_depend_on_server(
        mounts.file_system_type(descriptor)
    ) or _has_local_writer(descriptor)


def is_open_elsewhere(descriptor: int) -> bool:
    """Whether a file has another descriptor, even for reading; False when that is unknown."""
    return _is_lease_refused(descriptor, fcntl.F_WRLCK) and not mounts.leases_depend_on_server(
        mounts.file_system_type(descriptor)
    )


def ensure_next_write_updates_times(descriptor: int) -> None:
    """Ensure that the next write to a file updates its timestamps.

    A write through a memory mapping updates the timestamps only when it first dirties a page.
    Later writes do not, until that page has been written to disk.

    ``descriptor`` must be open read-only.
    """
    if _is_lease_refused(descriptor, fcntl.F_RDLCK):
        with suppress(OSError):
            syncing.sync_file(descriptor)


def _is_lease_refused(descriptor: int, kind: int) -> bool:
    if not hasattr(fcntl, "F_SETLEASE"):
        return False
    try:
        # The kernel grants a read lease only while no program has the file open for writing, and
        # a write lease only while none has it open at all. If one opens it while we hold the
        # lease, we get a signal, which is ignored by default.
        fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, kind)
    except OSError as error:
        return error.errno in {errno.EAGAIN, errno.EWOULDBLOCK}
    fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    return False


def _has_local_writer(descriptor: int) -> bool:
    """Whether a program of this user on this machine has a file open for writing."""
    wanted = Path(f"{_PROCESSES}/self/fd/{descriptor}").readlink()
    for process in _list_numeric_entries(_PROCESSES):
        for number in _list_numeric_entries(f"{_PROCESSES}/{process}/fd"):
            with suppress(OSError):  # it was closed meanwhile
                is_it = Path(f"{_PROCESSES}/{process}/fd/{number}").readlink() == wanted
                if is_it and _is_open_for_writing(process, number):
                    return True
    return False


def _list_numeric_entries(folder: str) -> list[str]:
    with suppress(OSError), os.scandir(folder) as entries:
        return [entry.name for entry in entries if entry.name.isdecimal()]
    return []  # the process has exited or belongs to another user


def _is_open_for_writing(process: str, number: str) -> bool:
    fdinfo = Path(f"{_PROCESSES}/{process}/fdinfo/{number}").read_text(encoding="ascii")
    flags = next(
        (line.split()[1] for line in fdinfo.splitlines() if line.startswith("flags:")), "0"
    )
    return int(flags, 8) & os.O_ACCMODE != os.O_RDONLY
