"""Calls the Windows API through ctypes: libraries, errors, handles and long paths.

Every function is declared with its argument types, because ctypes otherwise passes a 64-bit
handle as a 32-bit integer. Failures become `OSError` with the POSIX ``errno`` that the same
failure has on Linux, and with the Windows error code in ``winerror``.
"""

import ctypes
import errno
import os
import sys
from collections.abc import Callable
from ctypes import wintypes
from functools import cache
from typing import Any, Final

from aeorsync.system.interface.files import FileInUseError

assert sys.platform == "win32"  # noqa: S101 - for the type checker

INVALID_HANDLE: Final = wintypes.HANDLE(-1).value
"""``INVALID_HANDLE_VALUE``, as a function with the result type ``HANDLE`` returns it."""

_LOAD_LIBRARY_SEARCH_SYSTEM32: Final = 0x800
_FILE_TYPE_DISK: Final = 1
_EXTENDED: Final = "\\\\?\\"
_EXTENDED_UNC: Final = "\\\\?\\UNC\\"
_DEVICE: Final = "\\\\.\\"

_ERRNOS: Final = {
    1: errno.EOPNOTSUPP,  # INVALID_FUNCTION
    19: errno.EROFS,  # WRITE_PROTECT
    21: errno.ENODEV,  # NOT_READY: the drive has no medium
    23: errno.EIO,  # CRC
    29: errno.EIO,  # WRITE_FAULT
    30: errno.EIO,  # READ_FAULT
    31: errno.EIO,  # GEN_FAILURE
    32: errno.EBUSY,  # SHARING_VIOLATION
    33: errno.EBUSY,  # LOCK_VIOLATION
    39: errno.ENOSPC,  # HANDLE_DISK_FULL
    50: errno.EOPNOTSUPP,  # NOT_SUPPORTED
    # Python reports a missing drive or file server as ENOENT, which would read as "deleted".
    15: errno.ENODEV,  # INVALID_DRIVE
    53: errno.ENODEV,  # BAD_NETPATH
    67: errno.ENODEV,  # BAD_NET_NAME
    82: errno.ENOSPC,  # CANNOT_MAKE: a FAT directory is full
    87: errno.EINVAL,  # INVALID_PARAMETER
    120: errno.ENOSYS,  # CALL_NOT_IMPLEMENTED
    123: errno.EINVAL,  # INVALID_NAME
    124: errno.EINVAL,  # INVALID_LEVEL
    131: errno.EINVAL,  # NEGATIVE_SEEK
    161: errno.EINVAL,  # BAD_PATHNAME
    170: errno.EBUSY,  # BUSY
    206: errno.ENAMETOOLONG,  # FILENAME_EXCED_RANGE
    223: errno.EFBIG,  # FILE_TOO_LARGE
    225: errno.EACCES,  # VIRUS_INFECTED
    303: errno.EBUSY,  # DELETE_PENDING
    1224: errno.EBUSY,  # USER_MAPPED_FILE
    1295: errno.ENOSPC,  # DISK_QUOTA_EXCEEDED
    1314: errno.EPERM,  # PRIVILEGE_NOT_HELD
    1920: errno.EACCES,  # CANT_ACCESS_FILE
    1921: errno.ELOOP,  # CANT_RESOLVE_FILENAME
    4390: errno.EINVAL,  # NOT_A_REPARSE_POINT
}
"""The Windows errors for which Python's own translation is missing or misleading."""
_STATUS_ERRNOS: Final = {
    0xC0000056: errno.EBUSY,  # DELETE_PENDING
    0xC00000BA: errno.EISDIR,  # FILE_IS_A_DIRECTORY
    0xC0000123: errno.ENOENT,  # FILE_DELETED
    0xC000000E: errno.ENODEV,  # NO_SUCH_DEVICE
}
"""The NTSTATUS values whose meaning is lost in the corresponding Windows error."""


@cache
def _load_library(name: str) -> ctypes.WinDLL:
    """Load a system library from System32 only, so that no other file can pose as it."""
    return ctypes.WinDLL(name, use_last_error=True, winmode=_LOAD_LIBRARY_SEARCH_SYSTEM32)


def declare(library: str, name: str, result: Any, *arguments: Any) -> Callable[..., Any]:  # noqa: ANN401
    """Return a function of a system library, such as ``kernel32``, with the given C types."""
    function = _load_library(f"{library}.dll")[name]  # a new object, unlike an attribute
    function.restype = result
    function.argtypes = arguments
    return function


close_handle: Final = declare("kernel32", "CloseHandle", wintypes.BOOL, wintypes.HANDLE)
local_free: Final = declare("kernel32", "LocalFree", wintypes.LPVOID, wintypes.LPVOID)
_status_to_winerror: Final = declare(
    "ntdll", "RtlNtStatusToDosError", wintypes.ULONG, wintypes.ULONG
)
_get_file_type: Final = declare("kernel32", "GetFileType", wintypes.DWORD, wintypes.HANDLE)


def is_wine() -> bool:
    """Whether this is Wine, which lacks some features of Windows."""
    return hasattr(_load_library("ntdll.dll"), "wine_get_version")


def is_disk_file(handle: int) -> bool:
    """Whether a handle is a file or directory, as opposed to a pipe, a console or ``NUL``."""
    return bool(_get_file_type(handle) == _FILE_TYPE_DISK)


def os_error(winerror: int, name: str | None = None, other_name: str | None = None) -> OSError:
    """Return the exception for a Windows error code."""
    number = _ERRNOS.get(winerror) or OSError(0, "", None, winerror).errno
    if number is None or (number == errno.EINVAL and winerror not in _ERRNOS):
        number = errno.EIO  # Python's default, EINVAL, would read as "not supported here"
    return _build_error(number, winerror, name, other_name)


def last_error(name: str | None = None, other_name: str | None = None) -> OSError:
    """Return the exception for the declared function that has just failed in this thread."""
    return os_error(ctypes.get_last_error(), name, other_name)


def status_error(status: int, name: str | None = None, other_name: str | None = None) -> OSError:
    """Return the exception for an NTSTATUS, which the functions of ``ntdll`` return."""
    status &= 0xFFFFFFFF
    winerror = _status_to_winerror(status)
    if status in _STATUS_ERRNOS:
        return _build_error(_STATUS_ERRNOS[status], winerror, name, other_name)
    return os_error(winerror, name, other_name)


def check(result: object, name: str | None = None) -> None:
    """Raise `last_error` if a function returned FALSE, NULL or ``INVALID_HANDLE_VALUE``."""
    if not result or result == INVALID_HANDLE:
        raise last_error(name)


def _build_error(number: int, winerror: int, name: str | None, other_name: str | None) -> OSError:
    # Passing winerror to the constructor would replace our errno with Python's translation.
    message = ctypes.FormatError(winerror).strip().rstrip(".")
    kind = FileInUseError if number == errno.EBUSY else OSError
    error = kind(number, message, name, None, other_name)
    error.winerror = winerror
    return error


def extended_path(path: str | os.PathLike[str]) -> str:
    r"""Return an absolute ``\\?\`` path, to which the limit of 260 characters does not apply."""
    text = os.fspath(path)
    if text.startswith(_EXTENDED):
        return text
    text = os.path.abspath(text)  # noqa: PTH100 - must not follow links
    if text.startswith((_DEVICE, _EXTENDED)):
        return _EXTENDED + text[len(_DEVICE) :]
    return _EXTENDED_UNC + text[2:] if text.startswith("\\\\") else _EXTENDED + text


def plain_path(path: str) -> str:
    """Return the usual form of an extended path. A volume without a drive letter has none."""
    if path.startswith(_EXTENDED_UNC):
        return "\\\\" + path[len(_EXTENDED_UNC) :]
    rest = path.removeprefix(_EXTENDED)
    return rest if rest[1:2] == ":" else path
