"""The ``files`` part for Windows: descriptors of the C runtime around native handles.

Windows has no permission bits and no extended attributes here, and symlinks are never created.
"""

import ctypes
import errno
import os
import struct
import sys
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, suppress
from ctypes import wintypes
from pathlib import Path
from typing import BinaryIO, Final

from aeorsync.system.interface.files import FileInUseError, ModesUnsupportedError, StrPath
from aeorsync.system.windows import entries, handles, native, renames, security
from aeorsync.system.windows.access import (
    admit_remote_owner,
    apply_metadata,
    hide,
    is_own,
    is_private,
    is_readable,
    make_private,
    read_metadata,
)
from aeorsync.system.windows.entries import (
    fstat,
    is_placeholder,
    list_entries,
    real_name,
    stat_entries,
)
from aeorsync.system.windows.entries import stat_path as stat
from aeorsync.system.windows.handles import Location
from aeorsync.system.windows.renames import (
    exchange,
    remove,
    remove_directory,
    rename_no_replace,
    replace,
)

assert sys.platform == "win32"  # noqa: S101 - for the type checker


_READ: Final = 0x20089  # FILE_GENERIC_READ
_WRITE: Final = 0x20116  # FILE_GENERIC_WRITE
_FILE_ONLY: Final = handles.NON_DIRECTORY | handles.NO_FOLLOW
_END_OF_FILE_INFORMATION: Final = 20
_DIRECTORY_ATTRIBUTE: Final = 0x10
_STATUS_END_OF_FILE: Final = 0xC0000011
_MAX_TRANSFER: Final = 1 << 24
"""File servers reject much larger reads and writes."""
_MAX_TICKS: Final = (1 << 63) - 1
_FAT_TICKS: Final = (119_600_928_000_000_000, 159_992_064_000_000_000)
"""The dates that FAT can store in every time zone: 2 January 1980 to 31 December 2107."""

_POINTER: Final = wintypes.LPVOID
_TRANSFER_ARGUMENTS: Final = (
    *(wintypes.HANDLE, wintypes.HANDLE, _POINTER, _POINTER, _POINTER),
    *(_POINTER, wintypes.ULONG, _POINTER, _POINTER),
)
_read_file: Final = native.declare("ntdll", "NtReadFile", wintypes.ULONG, *_TRANSFER_ARGUMENTS)
_write_file: Final = native.declare("ntdll", "NtWriteFile", wintypes.ULONG, *_TRANSFER_ARGUMENTS)
_flush_file: Final = native.declare("kernel32", "FlushFileBuffers", wintypes.BOOL, wintypes.HANDLE)


def open_directory(path: StrPath) -> int:
    location = handles.locate(path)
    return handles.to_descriptor(handles.open_data(location, handles.READ_DATA, handles.DIRECTORY))


def open_subdirectory(name: str, directory: int) -> int:
    location = handles.locate(name, directory, is_nested=name == ".")
    options = handles.DIRECTORY | handles.NO_FOLLOW
    return handles.to_descriptor(handles.open_data(location, handles.READ_DATA, options))


def open_beneath(path: str, directory: int) -> None:  # noqa: ARG001
    return None


def open_to_read(path: StrPath, directory: int | None = None) -> int:
    location = handles.locate(path, directory, is_nested=path == ".")
    return handles.to_descriptor(handles.open_data(location, _READ))


def open_reader(path: StrPath) -> BinaryIO:
    def opener(*_: object) -> int:
        location = handles.locate(path)
        return handles.to_descriptor(handles.open_data(location, _READ, handles.NON_DIRECTORY))

    return open(os.fspath(path), "rb", opener=opener)


def create(
    path: StrPath,
    directory: int | None = None,
    *,
    mode: int = 0o666,  # noqa: ARG001
    private: bool = False,
) -> int:
    location = handles.locate(path, directory)
    try:
        return _open_file(location, _READ | _WRITE, _FILE_ONLY, handles.CREATE, private=private)
    except IsADirectoryError:
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), location.shown) from None


def open_to_update(
    path: StrPath,
    directory: int | None = None,
    *,
    create: bool = False,
    mode: int = 0o666,  # noqa: ARG001
    private: bool = False,
    follow_symlinks: bool = False,
) -> int:
    location = handles.locate(path, directory)
    options = handles.NON_DIRECTORY if follow_symlinks else _FILE_ONLY
    disposition = handles.OPEN_OR_CREATE if create else handles.OPEN
    return _open_file(location, _READ | _WRITE, options, disposition, private=private)


def open_to_append(path: StrPath, *, private: bool = False) -> int:
    # Without the right to write elsewhere, the system itself appends, atomically.
    access = _WRITE & ~handles.WRITE_DATA
    return _open_file(
        handles.locate(path),
        access,
        handles.NON_DIRECTORY,
        handles.OPEN_OR_CREATE,
        private=private,
    )


def _open_file(
    location: Location, access: int, options: int, disposition: int, *, private: bool
) -> int:
    descriptor = security.owner_only_descriptor() if private else None
    handle = handles.open_data(location, access, options, disposition, descriptor)
    if private:
        admit_remote_owner(handle)
    return handles.to_descriptor(handle, 0 if access & handles.WRITE_DATA else os.O_APPEND)


def birth_time_ns(path: str, directory: int) -> None:  # noqa: ARG001
    # The creation time proves nothing: Windows passes it on to a new entry with the same name.
    # NTFS does not need it either, because its file IDs count how often they were reused.
    return None


def real_path(descriptor: int) -> str:
    return native.plain_path(handles.final_path(handles.from_descriptor(descriptor)))


def is_encrypted_and_locked(directory: int) -> bool:  # noqa: ARG001
    return False  # EFS does not encrypt names, and a locked BitLocker volume cannot be opened


def is_open_elsewhere(descriptor: int) -> bool:  # noqa: ARG001
    return False


def is_open_for_writing(descriptor: int) -> bool:
    location = Location(handles.from_descriptor(descriptor))
    share = handles.SHARE_ALL & ~handles.SHARE_WRITE
    try:
        with handles.open_raw(location, handles.READ_DATA, share=share):
            return False
    except OSError as error:
        return isinstance(error, FileInUseError)


def ensure_next_write_updates_times(descriptor: int) -> None:
    """Do nothing: no call makes a write through a mapping update the timestamps."""


def read_at(descriptor: int, size: int, offset: int) -> bytes:
    handle, result = handles.from_descriptor(descriptor), handles.IoStatus()
    buffer, blocks = ctypes.create_string_buffer(min(size, _MAX_TRANSFER)), []
    while size:
        position, wanted = ctypes.byref(ctypes.c_int64(offset)), min(size, len(buffer))
        status = _read_file(handle, None, None, None, result, buffer, wanted, position, None)
        if status and status != _STATUS_END_OF_FILE:
            raise native.status_error(status)
        if status or not result[1]:
            break
        blocks.append(ctypes.string_at(buffer, result[1]))
        size, offset = size - result[1], offset + result[1]
    return b"".join(blocks)


def write_at(descriptor: int, buffers: Sequence[bytes | memoryview], offset: int) -> int:
    handle, result = handles.from_descriptor(descriptor), handles.IoStatus()
    data = b"".join(buffers)
    position, size = ctypes.byref(ctypes.c_int64(offset)), min(len(data), _MAX_TRANSFER)
    if status := _write_file(handle, None, None, None, result, data, size, position, None):
        raise native.status_error(status)
    return int(result[1])


def preallocate(descriptor: int, offset: int, size: int) -> None:
    end = struct.pack("<q", offset + size)  # files are not sparse unless they are marked so
    handles.set_information(handles.from_descriptor(descriptor), _END_OF_FILE_INFORMATION, end)


def set_times(descriptor: int, mtime_ns: int) -> None:
    handle = handles.from_descriptor(descriptor)
    # Zero and negative values are commands, not times.
    ticks = min(max(mtime_ns // entries.TICK_NS + entries.EPOCH_TICKS, 1), _MAX_TICKS)
    try:
        handles.set_file_times(handle, ticks)
    except OSError as error:
        nearest = min(max(ticks, _FAT_TICKS[0]), _FAT_TICKS[1])
        if error.errno != errno.EINVAL or nearest == ticks:
            raise
        handles.set_file_times(handle, nearest)


def set_symlink_times(name: str, directory: int, mtime_ns: int) -> None:  # noqa: ARG001
    raise _unsupported("symbolic links", name)


def set_mode(descriptor: int, mode: int) -> None:  # noqa: ARG001
    raise ModesUnsupportedError(errno.EPERM, "Windows has no permission bits")


def umask() -> int:
    return 0o022  # matches the constant modes that `stat` reports


def restore_ownership(directory: Path, entries: Iterable[Path]) -> None:
    """Do nothing: new entries inherit the directory's access list, whoever creates them."""


def get_attribute(target: StrPath | int, name: str) -> None:  # noqa: ARG001
    return None


def set_attribute(target: StrPath | int, name: str, value: bytes) -> None:  # noqa: ARG001
    raise _unsupported("extended attributes", name)


def remove_attribute(target: StrPath | int, name: str) -> None:  # noqa: ARG001
    raise _unsupported("extended attributes", name)


def list_attributes(target: StrPath | int) -> list[str]:  # noqa: ARG001
    return []


def make_directory(
    path: StrPath,
    directory: int | None = None,
    *,
    mode: int = 0o777,  # noqa: ARG001
    private: bool = False,
) -> None:
    location = handles.locate(path, directory)
    descriptor = security.owner_only_descriptor(is_directory=True) if private else None
    options = handles.DIRECTORY | handles.NO_FOLLOW
    try:
        with handles.open_data(
            location, handles.READ_DATA, options, handles.CREATE, descriptor
        ) as created:
            if private:
                admit_remote_owner(created)
    except (NotADirectoryError, PermissionError) as error:
        # An existing file, or the root of a drive, is not reported as a name collision.
        try:
            native.close_handle(handles.open_raw(location, 0))
        except OSError:
            raise error from None
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), location.shown) from None


def make_symlink(target: str, name: str, directory: int) -> None:  # noqa: ARG001
    # They need a privilege, and must know whether their target is a directory.
    raise _unsupported("symbolic links", name)


def read_symlink(name: str, directory: int) -> str:
    parent = handles.final_path(handles.locate(name, directory).root).rstrip("\\")
    try:
        return native.plain_path(os.readlink(f"{parent}\\{name}"))  # noqa: PTH115
    except ValueError as error:  # another kind of link, such as one of WSL
        raise _unsupported("links of this kind", name) from error


def _unsupported(feature: str, name: str) -> OSError:
    return OSError(errno.EOPNOTSUPP, f"{feature} are not supported on Windows", name)


def sync_file(descriptor: int) -> None:
    handle = handles.from_descriptor(descriptor)
    with suppress(PermissionError):
        _flush(handle)
        return
    if handles.read_attributes(handle)[0] & _DIRECTORY_ATTRIBUTE:
        sync_directory(descriptor)
        return
    # Flushing needs a handle that may write.
    with ExitStack() as stack:
        with renames.without_read_only(handle):
            writable = stack.enter_context(
                handles.open_data(Location(handle), handles.APPEND_DATA)
            )
        _flush(writable)


def sync_file_and_metadata(descriptor: int) -> None:
    sync_file(descriptor)


def sync_directory(directory: int) -> None:
    location = Location(handles.from_descriptor(directory))
    try:
        with handles.open_raw(location, handles.WRITE_DATA) as writable:
            _flush(writable)
    except OSError as error:
        # File servers cannot flush directories, and a user may lack the right to add files.
        cannot = {errno.EACCES, errno.EBUSY, errno.EISDIR, errno.ENOENT, errno.EROFS}
        if error.errno not in cannot | handles.UNSUPPORTED_ERRNOS:
            raise


def sync_in_batch(descriptor: int) -> None:
    sync_file(descriptor)


def finish_batch(descriptor: int) -> None:
    """Do nothing: each flush has already emptied the drive's cache."""


def drop_cache(descriptor: int, offset: int = 0, size: int = 0) -> None:
    """Do nothing: reads may still come from the cache."""


def start_writeback(descriptor: int, offset: int, size: int) -> None:
    """Do nothing: the cache manager begins writing within a second by itself."""


def _flush(handle: int) -> None:
    native.check(_flush_file(handle))
