"""Renames and deletes entries by handle.

On NTFS both use POSIX semantics: the name is free immediately, even while programs that share
deleting have the file open. FAT and file servers only have the older calls. There, an open file
cannot be replaced, and the name of a deleted one remains until it is closed.

The read-only attribute blocks neither operation. Windows reports "access denied" also for an entry
that is merely in use, so that error is examined before it is raised.
"""

import ctypes
import errno
import os
import stat
import struct
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from aeorsync.system.interface.files import (
    ExchangeUnsupportedError,
    FileInUseError,
    StrPath,
)
from aeorsync.system.windows import entries, handles, native
from aeorsync.system.windows.handles import Location

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_RENAME: Final = 10
_RENAME_EX: Final = 65
_RENAME_HEADER: Final = struct.Struct("@IPI")
_REPLACE: Final = 0x1
_REPLACE_LIKE_POSIX: Final = 0x43  # REPLACE_IF_EXISTS, POSIX_SEMANTICS, IGNORE_READONLY_ATTRIBUTE
_DISPOSITION: Final = 13
_DISPOSITION_EX: Final = 64
_DELETE_LIKE_POSIX: Final = struct.pack("<I", 0x13)  # DELETE, and the same two flags
_ERROR_SHARING_VIOLATION: Final = 32


def remove(path: StrPath, directory: int | None = None) -> None:
    location = handles.locate(path, directory)
    handles.retry_in_use(lambda: _delete(location, is_directory=False))


def remove_directory(path: StrPath, directory: int | None = None) -> None:
    location = handles.locate(path, directory)
    handles.retry_in_use(lambda: _delete(location, is_directory=True))


def replace(
    path: StrPath,
    to_path: StrPath,
    directory: int | None = None,
    to_directory: int | None = None,
) -> None:
    source, target = handles.locate(path, directory), handles.locate(to_path, to_directory)
    handles.retry_in_use(lambda: _replace(source, target))


def rename_no_replace(
    path: StrPath,
    to_path: StrPath,
    directory: int | None = None,
    to_directory: int | None = None,
) -> int:
    source, target = handles.locate(path, directory), handles.locate(to_path, to_directory)
    return handles.retry_in_use(lambda: _rename_to_free_name(source, target))


def exchange(
    path: StrPath,  # noqa: ARG001
    to_path: StrPath,  # noqa: ARG001
    directory: int | None = None,  # noqa: ARG001
    to_directory: int | None = None,  # noqa: ARG001
) -> None:
    raise ExchangeUnsupportedError(errno.EOPNOTSUPP, "this file system cannot swap two names")


@contextmanager
def without_read_only(handle: int) -> Iterator[None]:
    """Clear an entry's read-only attribute during a block. Its other hard links keep it."""
    attributes = handles.read_attributes(handle)[0]
    if not attributes & stat.FILE_ATTRIBUTE_READONLY:
        yield
        return
    # An entry that is being deleted can no longer be opened, so this handle stays open.
    with handles.open_raw(Location(handle), handles.WRITE_ATTRIBUTES) as writable:
        handles.set_attributes(writable, attributes & ~stat.FILE_ATTRIBUTE_READONLY)
        try:
            yield
        finally:
            with suppress(OSError):
                handles.set_attributes(writable, attributes)


def _delete(location: Location, *, is_directory: bool) -> None:
    with handles.open_raw(location, handles.DELETE) as handle:
        if _is_directory(handle) != is_directory:
            raise _posix_error(errno.ENOTDIR if is_directory else errno.EISDIR, location)
        try:
            if _try_newer_call(
                lambda: handles.set_information(
                    handle, _DISPOSITION_EX, _DELETE_LIKE_POSIX, location.shown
                )
            ):
                return
            with without_read_only(handle):
                handles.set_information(handle, _DISPOSITION, b"\1", location.shown)
        except PermissionError as error:
            # We have the right to delete it, so it is a running program or mapped into memory.
            raise native.os_error(_ERROR_SHARING_VIOLATION, location.shown) from error


def _rename_to_free_name(source: Location, target: Location) -> int:
    with handles.open_raw(source, handles.DELETE) as handle:
        # The rename refuses an existing name, except another name or spelling of the same file.
        with suppress(FileNotFoundError, PermissionError), handles.open_raw(target, 0):
            raise _posix_error(errno.EEXIST, target)
        before = entries.read_stable_id(handle)
        try:
            _set_name(handle, _RENAME, 0, source, target)
        except PermissionError as error:
            # A directory cannot be renamed while anything below it is open.
            if _is_directory(handle) and _may_add_entry(target, handles.APPEND_DATA):
                raise native.os_error(_ERROR_SHARING_VIOLATION, source.shown) from error
            raise
        with suppress(OSError):  # the rename has succeeded
            # On FAT, the ID is the position of the name in its directory.
            after = entries.stat_handle(handle).st_ino
            return 0 if before is not None and before[1] == after else after
        return 0


def _replace(source: Location, target: Location) -> None:
    with handles.open_raw(source, handles.DELETE) as handle:
        with suppress(PermissionError):
            if _try_newer_call(
                lambda: _set_name(handle, _RENAME_EX, _REPLACE_LIKE_POSIX, source, target)
            ):
                return
        try:
            _set_name(handle, _RENAME, _REPLACE, source, target)
        except PermissionError as error:
            if not _replace_read_only(handle, source, target):
                raise _explain_denied_replace(error, handle, target) from None


def _replace_read_only(handle: int, source: Location, target: Location) -> bool:
    """Replace a read-only file with the older call. Return False, with nothing changed, if not."""
    try:
        with handles.open_raw(target, handles.WRITE_ATTRIBUTES) as old:
            attributes = handles.read_attributes(old)[0]
            if not attributes & stat.FILE_ATTRIBUTE_READONLY or _is_directory(old):
                return False
            handles.set_attributes(old, attributes & ~stat.FILE_ATTRIBUTE_READONLY)
    except OSError:
        return False
    try:
        _set_name(handle, _RENAME, _REPLACE, source, target)  # the old file must be closed
    except OSError:
        with suppress(OSError), handles.open_raw(target, handles.WRITE_ATTRIBUTES) as old:
            handles.set_attributes(old, attributes)
        return False
    return True


def _explain_denied_replace(denied: OSError, handle: int, target: Location) -> OSError:
    try:
        with handles.open_raw(target, handles.DELETE) as old:
            if _is_directory(old):
                is_directory = _is_directory(handle)
                return _posix_error(errno.ENOTEMPTY if is_directory else errno.EISDIR, target)
    except FileInUseError as error:
        return error
    except FileNotFoundError:
        pass
    except OSError:
        return denied
    if _may_add_entry(target, handles.WRITE_DATA):
        return native.os_error(_ERROR_SHARING_VIOLATION, target.shown)
    return denied


def _set_name(handle: int, kind: int, flags: int, source: Location, target: Location) -> None:
    def rename(root: int, path: str) -> None:
        name = path.encode("utf-16-le", "surrogatepass")
        padding = bytes(ctypes.sizeof(ctypes.c_void_p))
        data = _RENAME_HEADER.pack(flags, root, len(name)) + name + padding
        handles.set_information(handle, kind, data, source.shown)

    try:
        rename(target.root, target.path)
    except OSError as error:
        if not (kind == _RENAME and target.root and error.errno == errno.EINVAL):
            raise
        # Some network drivers accept only an absolute path.
        parent = handles.final_path(target.root).rstrip("\\")
        rename(0, f"\\??{parent[3:]}\\{target.path}")


def _try_newer_call(call: Callable[[], None]) -> bool:
    """Make a call with POSIX semantics; return False if the volume lacks them."""
    try:
        call()
    except OSError as error:
        if error.errno not in handles.UNSUPPORTED_ERRNOS:
            raise
        return False
    return True


def _may_add_entry(target: Location, right: int) -> bool:
    """Whether the user has a right to the directory that would contain an entry."""
    parent = "" if target.root else target.path.rpartition("\\")[0] + "\\"
    try:
        with handles.open_raw(Location(target.root, parent), right, 0):
            return True
    except OSError as error:
        return isinstance(error, FileInUseError)


def _is_directory(handle: int) -> bool:
    return stat.S_ISDIR(entries.mode_of(*handles.read_attributes(handle)))


def _posix_error(number: int, location: Location) -> OSError:
    return OSError(number, os.strerror(number), location.shown)
