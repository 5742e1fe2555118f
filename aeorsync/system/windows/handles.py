"""Opens files with ``NtCreateFile``, and reads and sets their information by handle.

Unlike ``CreateFileW``, this call opens a name relative to an open directory. Every name is checked
before it reaches the system. Every handle shares reading, writing and deleting unless the caller
says otherwise, and no handle is inherited.
"""

import ctypes
import errno
import msvcrt
import ntpath
import os
import stat
import struct
import sys
import time
from collections.abc import Callable
from ctypes import wintypes
from typing import Final, NamedTuple, Self

from aeorsync.system.interface.files import FileInUseError, ImpossibleNameError, StrPath
from aeorsync.system.windows import native
from aeorsync.system.windows.names import name_error

assert sys.platform == "win32"  # noqa: S101 - for the type checker


# Access rights. For a directory, the first three mean listing, adding files and adding folders.
READ_DATA: Final = 0x1
WRITE_DATA: Final = 0x2
APPEND_DATA: Final = 0x4
READ_ATTRIBUTES: Final = 0x80
WRITE_ATTRIBUTES: Final = 0x100
DELETE: Final = 0x10000
READ_CONTROL: Final = 0x20000
WRITE_DAC: Final = 0x40000
_SYNCHRONIZE: Final = 0x100000
_DATA_RIGHTS: Final = READ_DATA | WRITE_DATA | APPEND_DATA

SHARE_WRITE: Final = 0x2
SHARE_ALL: Final = 0x7

# Dispositions.
OPEN: Final = 1
CREATE: Final = 2
OPEN_OR_CREATE: Final = 3

# Options.
DIRECTORY: Final = 0x1
NON_DIRECTORY: Final = 0x40
NO_FOLLOW: Final = 0x200000  # FILE_OPEN_REPARSE_POINT
NO_RECALL: Final = 0x400000
_SYNCHRONOUS: Final = 0x20

NAME_SURROGATE: Final = 0x20000000
"""The bit of a reparse tag that marks a link, as opposed to a file with special storage."""
UNSUPPORTED_ERRNOS: Final = frozenset({errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP})

_CASE_INSENSITIVE: Final = 0x40
_MAX_PATH_BYTES: Final = 0xFFFE
_FIRST_LIST_BYTES: Final = 4096
_STATUS_BUFFER_OVERFLOW: Final = 0x80000005
_STATUS_DELETE_PENDING: Final = 0xC0000056
_ERROR_FILE_NOT_FOUND: Final = 2
_ERROR_FILENAME_TOO_LONG: Final = 206
_RETRY_PAUSES_S: Final = (0.001, 0.004, 0.015, 0.03, 0.05, 0.1, 0.2, 0.3, 0.3)

_BASIC_INFORMATION: Final = 4
_BASIC: Final = struct.Struct("<qqqqI4x")
_INTERNAL_INFORMATION: Final = 6
_ATTRIBUTE_TAG_INFORMATION: Final = 35
_ATTRIBUTE_TAG: Final = struct.Struct("<II")
_FILE_ID: Final = struct.Struct("<Q")
_SETTABLE_ATTRIBUTES: Final = 0x1A3127
_NAME_OPENED: Final = 0x8
_OBJECT_NAME_INFORMATION: Final = 1
VOLUME_NAME_NONE: Final = 0x4


class UnicodeString(ctypes.Structure):
    """``UNICODE_STRING``."""

    _fields_ = (
        ("length", wintypes.USHORT),
        ("capacity", wintypes.USHORT),
        ("buffer", ctypes.c_char_p),
    )

    @classmethod
    def for_name(cls, text: str) -> Self:
        """Return the structure for a name or path, which may contain unpaired surrogates."""
        data = text.encode("utf-16-le", "surrogatepass")
        if len(data) > _MAX_PATH_BYTES:
            raise native.os_error(_ERROR_FILENAME_TOO_LONG, text)
        return cls(len(data), len(data), data)


class _ObjectAttributes(ctypes.Structure):
    _fields_ = (
        ("length", wintypes.ULONG),
        ("root", wintypes.HANDLE),
        ("name", ctypes.POINTER(UnicodeString)),
        ("flags", wintypes.ULONG),
        ("security", ctypes.c_char_p),
        ("quality_of_service", wintypes.LPVOID),
    )


IoStatus: Final = ctypes.c_size_t * 2
"""``IO_STATUS_BLOCK``: the status, and the number of bytes transferred."""

_POINTER, _ULONG = wintypes.LPVOID, wintypes.ULONG
_INFORMATION_ARGUMENTS: Final = (wintypes.HANDLE, _POINTER, _POINTER, _ULONG, _ULONG)
_create_file: Final = native.declare(
    "ntdll",
    "NtCreateFile",
    _ULONG,
    *(_POINTER, _ULONG, _POINTER, _POINTER, _POINTER),
    *(_ULONG, _ULONG, _ULONG, _ULONG, _POINTER, _ULONG),
)
_query_file: Final = native.declare(
    "ntdll", "NtQueryInformationFile", _ULONG, *_INFORMATION_ARGUMENTS
)
_query_volume: Final = native.declare(
    "ntdll", "NtQueryVolumeInformationFile", _ULONG, *_INFORMATION_ARGUMENTS
)
_set_file: Final = native.declare("ntdll", "NtSetInformationFile", _ULONG, *_INFORMATION_ARGUMENTS)
_query_object: Final = native.declare(
    "ntdll", "NtQueryObject", _ULONG, wintypes.HANDLE, _ULONG, _POINTER, _ULONG, _POINTER
)
_get_final_path: Final = native.declare(
    "kernel32", "GetFinalPathNameByHandleW", _ULONG, wintypes.HANDLE, _POINTER, _ULONG, _ULONG
)


class Handle(int):
    """A handle, which a ``with`` block closes at its end."""

    __slots__ = ()

    def __enter__(self) -> int:
        return self

    def __exit__(self, *_: object) -> None:
        native.close_handle(self)


class Location(NamedTuple):
    """An entry as the native API addresses it.

    Attributes:
        root: The handle of a directory, or 0 for an absolute path.
        path: The checked path. An empty one means ``root`` itself, which may also be a file.
        shown: The name for error messages.
    """

    root: int
    path: str = ""
    shown: str | None = None


def from_descriptor(descriptor: int) -> int:
    """Return the handle behind a descriptor, which still owns it."""
    return msvcrt.get_osfhandle(descriptor)


def to_descriptor(handle: int, flags: int = 0) -> int:
    """Return a binary descriptor that owns a handle. After an error, the handle is closed."""
    try:
        return msvcrt.open_osfhandle(handle, flags | os.O_NOINHERIT)
    except OSError:
        native.close_handle(handle)
        raise


def locate(path: StrPath, directory: int | None = None, *, is_nested: bool = False) -> Location:
    """Return the location of a path, or raise `ImpossibleNameError`.

    Below a ``directory``, the path is one name. With ``is_nested``, it may also be ``.`` or have
    slashes. It can never lead upwards or to another drive.
    """
    text = os.fspath(path)
    if directory is not None:
        names = ([] if text == "." else text.split("/")) if is_nested else [text]
        _require_possible(names, text)
        return Location(from_descriptor(directory), "\\".join(names), text)
    if not text:
        raise native.os_error(_ERROR_FILE_NOT_FOUND, text)
    # This precedes making the path absolute, which would drop final dots and resolve devices.
    names = ntpath.splitdrive(text)[1].replace("/", "\\").split("\\")
    _require_possible([name for name in names if name not in {"", ".", ".."}], text)
    drive, rest = ntpath.splitdrive(native.extended_path(text))
    return Location(0, "\\??" + drive[3:] + (rest or "\\"), text)


def _require_possible(names: list[str], path: str) -> None:
    for name in names:
        if reason := name_error(name):
            message = f"Windows does not allow this name: {reason}"
            raise ImpossibleNameError(errno.EINVAL, message, path)


def retry_in_use[T](attempt: Callable[[], T]) -> T:
    """Repeat a call for a second while its file is in use. Virus scanners hold new files."""
    for seconds in _RETRY_PAUSES_S:
        try:
            return attempt()
        except FileInUseError:
            time.sleep(seconds)
    return attempt()


def open_raw(
    location: Location,
    access: int,
    options: int = NO_FOLLOW,
    disposition: int = OPEN,
    *,
    share: int = SHARE_ALL,
    security: bytes | None = None,
) -> Handle:
    """Try once to open an entry. By default a link itself is opened. For data, use `open_data`."""
    if access & (_DATA_RIGHTS | DELETE):  # reading attributes needs no right to synchronize
        access, options = access | _SYNCHRONIZE, options | _SYNCHRONOUS
    name = ctypes.pointer(UnicodeString.for_name(location.path))
    size, handle = ctypes.sizeof(_ObjectAttributes), wintypes.HANDLE()
    attributes = _ObjectAttributes(size, location.root, name, _CASE_INSENSITIVE, security, None)
    status = _create_file(
        *(ctypes.byref(handle), access | READ_ATTRIBUTES, ctypes.byref(attributes), IoStatus()),
        *(None, stat.FILE_ATTRIBUTE_NORMAL, share, disposition, options, None, 0),
    )
    if status == _STATUS_DELETE_PENDING and disposition == OPEN:
        # It was deleted, and its name remains only until its last handle is closed.
        raise native.os_error(_ERROR_FILE_NOT_FOUND, location.shown)
    if status >= _STATUS_BUFFER_OVERFLOW:
        raise native.status_error(status, location.shown)
    return Handle(handle.value or 0)


def open_data(
    location: Location,
    access: int,
    options: int = NO_FOLLOW,
    disposition: int = OPEN,
    security: bytes | None = None,
) -> Handle:
    """Open an entry for its content, with retries. With `NO_FOLLOW`, a link raises ELOOP."""
    handle = retry_in_use(
        lambda: open_raw(location, access, options, disposition, security=security)
    )
    if disposition == CREATE or not options & NO_FOLLOW:
        return handle
    try:
        tag = read_attributes(handle)[1]
    except OSError:
        native.close_handle(handle)
        raise
    if not tag:
        return handle
    with handle:
        if tag & NAME_SURROGATE:
            raise OSError(errno.ELOOP, "It is a symbolic link or a junction", location.shown)
        # This handle bypasses the driver that provides a deduplicated, compressed or cloud file.
        file_id = query(handle, _INTERNAL_INFORMATION, _FILE_ID)
        served = retry_in_use(lambda: open_raw(location, access, options & ~NO_FOLLOW))
    try:
        if query(served, _INTERNAL_INFORMATION, _FILE_ID) != file_id:
            raise FileInUseError(errno.EBUSY, "Another program replaced it", location.shown)
    except OSError:
        native.close_handle(served)
        raise
    return served


def with_access[T](handle: int, access: int, use: Callable[[int], T]) -> T:
    """Call ``use`` with a handle, or with a second one for the file if it lacks a right."""
    try:
        return use(handle)
    except PermissionError:
        with retry_in_use(lambda: open_raw(Location(handle), access)) as stronger:
            return use(stronger)


def query(handle: int, kind: int, layout: struct.Struct) -> tuple[int, ...]:
    """Return the fields of a class of file information. A name at its end is cut off."""
    return _query(_query_file, handle, kind, layout)


def query_list(handle: int, kind: int) -> bytes:
    """Return all of a class of file information that has a variable length."""
    size = _FIRST_LIST_BYTES
    while True:
        buffer, result = ctypes.create_string_buffer(size), IoStatus()
        status = _query_file(handle, result, buffer, size, kind)
        if status > _STATUS_BUFFER_OVERFLOW:
            raise native.status_error(status)
        if status != _STATUS_BUFFER_OVERFLOW:
            return buffer.raw[: result[1]]
        size *= 2


def query_volume(handle: int, kind: int, layout: struct.Struct) -> tuple[int, ...]:
    """Return the fields of a class of volume information. A name at its end is cut off."""
    return _query(_query_volume, handle, kind, layout)


def _query(
    call: Callable[..., int], handle: int, kind: int, layout: struct.Struct
) -> tuple[int, ...]:
    buffer = ctypes.create_string_buffer(layout.size)
    status = call(handle, IoStatus(), buffer, layout.size, kind)
    if status > _STATUS_BUFFER_OVERFLOW:
        raise native.status_error(status)
    return layout.unpack_from(buffer)


def set_information(handle: int, kind: int, data: bytes, shown: str | None = None) -> None:
    """Set a class of file information."""
    if status := _set_file(handle, IoStatus(), ctypes.create_string_buffer(data), len(data), kind):
        raise native.status_error(status, shown)


def read_attributes(handle: int) -> tuple[int, int]:
    """Return the ``FILE_ATTRIBUTE_*`` bits of an entry, and its reparse tag or 0."""
    attributes = query(handle, _BASIC_INFORMATION, _BASIC)[-1]
    return attributes, read_reparse_tag(handle, attributes)


def read_reparse_tag(handle: int, attributes: int) -> int:
    """Return the reparse tag of an entry with the given attributes, or 0 if it has none."""
    if not attributes & stat.FILE_ATTRIBUTE_REPARSE_POINT:
        return 0
    return query(handle, _ATTRIBUTE_TAG_INFORMATION, _ATTRIBUTE_TAG)[1]


def set_attributes(handle: int, attributes: int) -> None:
    """Set the ``FILE_ATTRIBUTE_*`` bits of an entry, as far as they can be set."""
    _set_basic(handle, 0, attributes)


def set_file_times(handle: int, ticks: int) -> None:
    """Set the access and modification times, in units of 100 ns since 1601."""
    # Windows takes zero attributes for "unchanged", but Wine clears them.
    _set_basic(handle, ticks, query(handle, _BASIC_INFORMATION, _BASIC)[-1])


def _set_basic(handle: int, ticks: int, attributes: int) -> None:
    bits = attributes & _SETTABLE_ATTRIBUTES or stat.FILE_ATTRIBUTE_NORMAL
    data = _BASIC.pack(0, ticks, ticks, 0, bits)
    with_access(
        handle, WRITE_ATTRIBUTES, lambda one: set_information(one, _BASIC_INFORMATION, data)
    )


def final_path(handle: int, volume_form: int = 0) -> str:
    """Return the current path of an open entry, without links; by default an extended path."""
    try:
        return _read_final_path(handle, volume_form)
    except OSError:
        if volume_form:
            raise
    # Some RAM disks and virtual drives are unknown to the mount manager.
    buffer = ctypes.create_string_buffer(2 * _MAX_PATH_BYTES)
    if status := _query_object(handle, _OBJECT_NAME_INFORMATION, buffer, len(buffer), None):
        raise native.status_error(status)
    start, size = ctypes.sizeof(UnicodeString), UnicodeString.from_buffer(buffer).length
    name = buffer.raw[start : start + size].decode("utf-16-le", "surrogatepass")
    return "\\\\?" + (name[3:] if name.startswith("\\??\\") else "\\GLOBALROOT" + name)


def _read_final_path(handle: int, volume_form: int) -> str:
    buffer = ctypes.create_unicode_buffer(_MAX_PATH_BYTES // 2 + 1)
    native.check(
        _get_final_path(handle, buffer, len(buffer), volume_form)
        # A file server may refuse to look up the stored spelling of the parents.
        or _get_final_path(handle, buffer, len(buffer), volume_form | _NAME_OPENED)
    )
    return buffer.value
