"""Lists directories and reads the metadata of entries, without downloading cloud placeholders.

Metadata comes from an opened entry, because a listing can be stale for open or hard-linked files.
Python's own `os.stat` is unsuitable: it reports the creation time as ``st_ctime``, guesses execute
bits from the extension, and takes junctions for directories.
"""

import ctypes
import errno
import hashlib
import os
import stat
import struct
import sys
from collections.abc import Iterator, Sequence
from ctypes import wintypes
from typing import Final, NamedTuple

from aeorsync.system.interface.files import (
    MISSING_STAT,
    FileInUseError,
    StatFields,
    StrPath,
)
from aeorsync.system.windows import handles, native
from aeorsync.system.windows.handles import Location

assert sys.platform == "win32"  # noqa: S101 - for the type checker

EPOCH_TICKS: Final = 116_444_736_000_000_000
"""The Unix epoch, in units of 100 ns since 1601."""
TICK_NS: Final = 100

_ALL_INFORMATION: Final = 18
_ALL: Final = struct.Struct("<8xqqqI4x8xqI4xQ32x")
"""Access, write and change time, attributes, size, number of links, 64-bit file ID."""
_ID_INFORMATION: Final = 59
_ID: Final = struct.Struct("<I4xQQ")
"""The low half of the volume's serial number, and both halves of the 128-bit file ID."""
_VOLUME_INFORMATION: Final = 1
_VOLUME: Final = struct.Struct("<8xI12x")
_FULL_DIRECTORY_INFORMATION: Final = 2
_LISTED: Final = struct.Struct("<I12xqqqq8xIII")
"""Offset of the next entry, three times, size, attributes, size of the name, reparse tag."""
_LISTING_BYTES: Final = 1 << 16
_END_OF_LISTING: Final = {0x80000006, 0xC000000F}  # NO_MORE_FILES, NO_SUCH_FILE
_RECALL_ON_DATA_ACCESS: Final = 0x400000
_JUNCTION_TAG: Final = 0xA0000003
_HIDDEN_BY_SYSTEM: Final = stat.FILE_ATTRIBUTE_HIDDEN | stat.FILE_ATTRIBUTE_SYSTEM
_SPECIAL_FILE_TAGS: Final = {  # made by WSL, or by binding a Unix socket
    0x80000023: stat.S_IFSOCK,
    0x80000024: stat.S_IFIFO,
    0x80000025: stat.S_IFCHR,
    0x80000026: stat.S_IFBLK,
}

_POINTER: Final = wintypes.LPVOID
_query_directory: Final = native.declare(
    "ntdll",
    "NtQueryDirectoryFile",
    wintypes.ULONG,
    *(wintypes.HANDLE, wintypes.HANDLE, _POINTER, _POINTER, _POINTER, _POINTER, wintypes.ULONG),
    *(wintypes.ULONG, wintypes.BOOLEAN, _POINTER, wintypes.BOOLEAN),
)


class ListedEntry(NamedTuple):
    """An entry of a listing. Its times are those of access, write and change."""

    name: str
    attributes: int
    tag: int
    size: int
    times: Sequence[int]

    def is_dir(self, *, follow_symlinks: bool) -> bool:  # noqa: ARG002
        return stat.S_ISDIR(mode_of(self.attributes, self.tag))

    def is_file(self, *, follow_symlinks: bool) -> bool:  # noqa: ARG002
        return stat.S_ISREG(mode_of(self.attributes, self.tag))

    def is_symlink(self) -> bool:
        return stat.S_ISLNK(mode_of(self.attributes, self.tag))


def mode_of(attributes: int, tag: int) -> int:
    """Return ``st_mode``. Its permission bits are constant, because Windows has none."""
    if tag & handles.NAME_SURROGATE:
        return stat.S_IFLNK | 0o777
    if attributes & stat.FILE_ATTRIBUTE_DIRECTORY:
        return stat.S_IFDIR | 0o755
    return _SPECIAL_FILE_TAGS.get(tag, stat.S_IFREG) | 0o644


def list_entries(directory: int, *, with_system_links: bool = False) -> Iterator[ListedEntry]:
    listed = _list(handles.from_descriptor(directory))
    return (
        entry for entry in listed if with_system_links or not _is_compatibility_junction(entry)
    )


def _is_compatibility_junction(entry: ListedEntry) -> bool:
    """Whether Windows put a link there for old programs, like ``My Music`` in ``Documents``.

    The user can neither see nor open these, so in a sync they would be a permanent false alarm.
    """
    return entry.tag == _JUNCTION_TAG and entry.attributes & _HIDDEN_BY_SYSTEM == _HIDDEN_BY_SYSTEM


def _list(directory: int, only_name: str | None = None) -> Iterator[ListedEntry]:
    mask = None if only_name is None else ctypes.byref(handles.UnicodeString.for_name(only_name))
    buffer, result = ctypes.create_string_buffer(_LISTING_BYTES), handles.IoStatus()
    options = handles.DIRECTORY | handles.NO_FOLLOW
    # The position of a listing belongs to its handle, so each listing needs its own.
    with handles.open_data(Location(directory), handles.READ_DATA, options) as handle:
        while True:
            status = _query_directory(
                *(handle, None, None, None, result, buffer, _LISTING_BYTES),
                *(_FULL_DIRECTORY_INFORMATION, 0, mask, 0),
            )
            if status in _END_OF_LISTING:
                return
            if status:
                raise native.status_error(status)
            yield from _unpack_listing(ctypes.string_at(buffer, result[1]))


def _unpack_listing(data: bytes) -> Iterator[ListedEntry]:
    offset, step = 0, -1
    while step:
        step, *times, size, attributes, name_size, tag = _LISTED.unpack_from(data, offset)
        start = offset + _LISTED.size
        name = data[start : start + name_size].decode("utf-16-le", "surrogatepass")
        if name not in {".", ".."}:
            is_reparse_point = attributes & stat.FILE_ATTRIBUTE_REPARSE_POINT
            yield ListedEntry(name, attributes, tag if is_reparse_point else 0, size, times)
        offset += step


def real_name(name: str, directory: int) -> str:
    location = handles.locate(name, directory)  # also refuses wildcards
    found = [entry.name for entry in _list(location.root, name)]
    if not found:
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name)
    return name if name in found else found[0]


def stat_path(
    path: StrPath, directory: int | None = None, *, follow_symlinks: bool = False
) -> os.stat_result:
    """Implement `Files.stat`."""
    location = handles.locate(path, directory, is_nested=True)
    try:
        with handles.open_raw(location, 0, handles.NO_FOLLOW | handles.NO_RECALL) as handle:
            found = stat_handle(handle)
    except PermissionError, FileInUseError:
        # Some entries cannot be opened at all, such as the paging file.
        listed = _stat_from_listing(location)
        if listed is None:
            raise
        found = listed
    if follow_symlinks and stat.S_ISLNK(found.st_mode):
        with handles.open_raw(location, 0, handles.NO_RECALL) as handle:
            return stat_handle(handle)
    return found


def fstat(descriptor: int) -> os.stat_result:
    handle = handles.from_descriptor(descriptor)
    return stat_handle(handle) if native.is_disk_file(handle) else os.fstat(descriptor)


def stat_entries(names: Sequence[str], directory: int) -> list[StatFields]:
    fields = []
    for name in names:
        try:
            found = stat_path(name, directory)
        except FileNotFoundError:
            fields.append(MISSING_STAT)
        else:
            times = found.st_mtime_ns, found.st_ctime_ns
            fields.append((found.st_mode, found.st_size, *times, found.st_ino))
    return fields


def is_placeholder(found: os.stat_result) -> bool:
    return bool(found.st_file_attributes & (_RECALL_ON_DATA_ACCESS | stat.FILE_ATTRIBUTE_OFFLINE))


def stat_handle(handle: int) -> os.stat_result:
    """Return the metadata of an open entry."""
    *times, attributes, size, links, short_id = handles.query(handle, _ALL_INFORMATION, _ALL)
    device, inode = read_stable_id(handle) or (volume_serial(handle), short_id)
    entry = ListedEntry("", attributes, handles.read_reparse_tag(handle, attributes), size, times)
    return _build_stat(entry, device, inode, links)


def read_stable_id(handle: int) -> tuple[int, int] | None:
    """Return the device and inode of an entry; None on FAT and other volumes without true IDs."""
    try:
        device, low, high = handles.query(handle, _ID_INFORMATION, _ID)
    except OSError as error:
        if error.errno not in handles.UNSUPPORTED_ERRNOS:
            raise
        return None
    return device, fold_file_id(low, high)


def fold_file_id(low: int, high: int) -> int:
    """Return an inode number for a 128-bit file ID. Only ReFS uses the high half."""
    if not high:
        return low
    digest = hashlib.blake2b(struct.pack("<QQ", low, high), digest_size=8).digest()
    return int.from_bytes(digest, "little")


def volume_serial(handle: int) -> int:
    """Return the 32-bit serial number of a volume, or 0 if it has none."""
    try:
        return handles.query_volume(handle, _VOLUME_INFORMATION, _VOLUME)[0]
    except OSError as error:
        if error.errno not in handles.UNSUPPORTED_ERRNOS:
            raise
        return 0


def _stat_from_listing(location: Location) -> os.stat_result | None:
    """Return what the parent's listing shows of an entry, which has no inode number there."""
    parent, separator, name = location.path.rpartition("\\")
    path = parent if location.root else parent + separator
    try:
        with handles.open_raw(Location(location.root, path), 0, 0) as handle:
            listed = list(_list(handle, name)) if name else []
            return _build_stat(listed[0], stat_handle(handle).st_dev, 0, 1) if listed else None
    except OSError:
        return None


def _build_stat(entry: ListedEntry, device: int, inode: int, links: int) -> os.stat_result:
    accessed, written, changed = entry.times
    # FAT has no change time.
    atime, mtime, ctime = (
        (ticks - EPOCH_TICKS) * TICK_NS for ticks in (accessed, written, changed or written)
    )
    seconds = (atime // 10**9, mtime // 10**9, ctime // 10**9)
    return os.stat_result(
        (mode_of(entry.attributes, entry.tag), inode, device, links, 0, 0, entry.size, *seconds),
        {
            "st_atime": atime / 1e9,
            "st_mtime": mtime / 1e9,
            "st_ctime": ctime / 1e9,
            "st_atime_ns": atime,
            "st_mtime_ns": mtime,
            "st_ctime_ns": ctime,
            "st_file_attributes": entry.attributes,
            "st_reparse_tag": entry.tag,
        },
    )
