"""Reads and sets the access lists and attributes of files, which Windows has instead of modes."""

import ctypes
import stat
import struct
import sys
from collections.abc import Iterator
from contextlib import suppress
from ctypes import wintypes
from typing import Final

from aeorsync.system.interface.files import FileInUseError, LocalMetadata, StrPath
from aeorsync.system.windows import entries, handles, native, security, streams, volumes
from aeorsync.system.windows.handles import Location

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_OWNER: Final = 0x1
_DACL: Final = 0x4
_PROTECTED_DACL: Final = 0x80000000
_FILE_OBJECT: Final = 1
_IS_AUTO_INHERITED: Final = 0x400
_KEEP_AUTO_INHERITED: Final = 0x100
_DESCRIPTOR: Final = struct.Struct("<2xHI8xI")
"""Of a self-relative security descriptor: its flags, and the offsets of owner and access list."""
_LIST: Final = struct.Struct("<2xHH2x")
"""The size of an access list, and the number of its entries."""
_ENTRY: Final = struct.Struct("<BxHI")
"""The type, size and rights of an entry, which its SID follows."""
_DENYING_TYPES: Final = frozenset({1, 6, 10, 12})
_PLAIN_ALLOWING_TYPES: Final = frozenset({0, 9})
_HARMLESS_RIGHTS: Final = 0x1200A0  # synchronize, read the access list and attributes, traverse
_EVERYONE: Final = "S-1-1-0"
_TRUSTED_SIDS: Final = frozenset(
    {security.ADMINISTRATORS, security.OWNER_RIGHTS, "S-1-5-18", "S-1-3-0"}  # system, creator
)
_INHERITED_ATTRIBUTES: Final = (
    stat.FILE_ATTRIBUTE_READONLY
    | stat.FILE_ATTRIBUTE_HIDDEN
    | stat.FILE_ATTRIBUTE_SYSTEM
    | stat.FILE_ATTRIBUTE_NOT_CONTENT_INDEXED
)
_STATUS_BUFFER_TOO_SMALL: Final = 0xC0000023

_POINTER, _ULONG = wintypes.LPVOID, wintypes.ULONG
_query_security: Final = native.declare(
    "ntdll", "NtQuerySecurityObject", _ULONG, wintypes.HANDLE, _ULONG, _POINTER, _ULONG, _POINTER
)
_set_security: Final = native.declare(
    "ntdll", "NtSetSecurityObject", _ULONG, wintypes.HANDLE, _ULONG, _POINTER
)
_set_tree: Final = native.declare(
    "advapi32", "SetSecurityInfo", _ULONG, wintypes.HANDLE, _ULONG, _ULONG, *[_POINTER] * 4
)


def make_private(descriptor: int) -> None:
    _restrict_to_owner(handles.from_descriptor(descriptor))


def admit_remote_owner(handle: int) -> None:
    """On a file server, name the owner in the access list of a new private entry.

    The owner is unknown before the entry exists, and not every server understands
    `security.OWNER_RIGHTS`. The entry is private even if this fails.
    """
    if volumes.is_on_file_server(handle):
        with suppress(OSError):
            _restrict_to_owner(handle)


def _restrict_to_owner(handle: int) -> None:
    is_directory = bool(handles.read_attributes(handle)[0] & stat.FILE_ATTRIBUTE_DIRECTORY)
    if (owner := _owner_of(_read_descriptor(handle))) == _EVERYONE:
        owner = security.current_user_sid()
    owner_only = security.owner_only_descriptor(owner, is_directory=is_directory)
    try:
        _write_access_list(handle, owner_only, propagate=is_directory)
    except OSError as error:
        if error.errno not in handles.UNSUPPORTED_ERRNOS:  # FAT has no access lists
            raise


def is_private(descriptor: int) -> bool:
    return admits_only_owner(_read_descriptor(handles.from_descriptor(descriptor)))


def admits_only_owner(descriptor: bytes) -> bool:
    """Whether a security descriptor gives access only to its owner, us and administrators."""
    if not (access_list := _access_list_of(descriptor)):
        return False  # without a list, everyone has full access
    trusted = {*_TRUSTED_SIDS, security.current_user_sid(), _owner_of(descriptor)} - {_EVERYONE}
    return trusted.issuperset(_admitted_sids(access_list))


def is_own(target: StrPath | int, directory: int | None = None) -> bool:
    if isinstance(target, int):
        location = Location(handles.from_descriptor(target))
    else:
        location = handles.locate(target, directory, is_nested=True)
    try:
        with handles.open_raw(location, handles.READ_CONTROL) as handle:
            owner = _owner_of(_read_descriptor(handle))
    except PermissionError:  # an owner may always read the access list
        return False
    if owner == security.ADMINISTRATORS:  # the owner of what an elevated process creates
        return security.is_administrator()
    return owner in {security.current_user_sid(), _EVERYONE}


def is_readable(name: str, directory: int) -> bool:
    options = handles.NO_FOLLOW | handles.NO_RECALL
    try:
        with handles.open_raw(handles.locate(name, directory), handles.READ_DATA, options):
            return True
    except OSError as error:
        return isinstance(error, FileInUseError)  # sharing is checked after permissions


def read_metadata(descriptor: int) -> LocalMetadata:
    handle = handles.from_descriptor(descriptor)
    attributes, tag = handles.read_attributes(handle)
    acl = b""
    with suppress(PermissionError):
        acl = _read_descriptor(handle)
    mode = entries.mode_of(attributes, tag) & 0o777
    kept = streams.read_streams(handle)
    return LocalMetadata(mode, 0, 0, acl, kept, attributes & _INHERITED_ATTRIBUTES)


def apply_metadata(descriptor: int, metadata: LocalMetadata) -> None:
    handle = handles.from_descriptor(descriptor)
    # First, because the access list or the read-only attribute may forbid it.
    streams.write_streams(handle, metadata.attributes)
    if _access_list_of(metadata.acl):
        with suppress(OSError):
            _write_access_list(handle, metadata.acl)
    if metadata.flags:
        with suppress(OSError):
            handles.set_attributes(handle, handles.read_attributes(handle)[0] | metadata.flags)


def hide(path: StrPath, directory: int | None = None) -> None:
    with (
        suppress(OSError),
        handles.open_raw(handles.locate(path, directory), handles.WRITE_ATTRIBUTES) as handle,
    ):
        attributes = handles.read_attributes(handle)[0]
        if not attributes & stat.FILE_ATTRIBUTE_HIDDEN:
            handles.set_attributes(handle, attributes | stat.FILE_ATTRIBUTE_HIDDEN)


def _read_descriptor(handle: int) -> bytes:
    """Return the owner and access list of an entry; empty if its volume has none."""

    def read(readable: int) -> bytes:
        size, status = _ULONG(512), _STATUS_BUFFER_TOO_SMALL
        buffer = ctypes.create_string_buffer(0)
        while status == _STATUS_BUFFER_TOO_SMALL:
            buffer = ctypes.create_string_buffer(size.value)
            status = _query_security(
                readable, _OWNER | _DACL, buffer, len(buffer), ctypes.byref(size)
            )
        if status:
            raise native.status_error(status)
        return buffer.raw[: size.value]

    try:
        return handles.with_access(handle, handles.READ_CONTROL, read)
    except OSError as error:
        if error.errno not in handles.UNSUPPORTED_ERRNOS:
            raise
        return b""


def _write_access_list(handle: int, descriptor: bytes, *, propagate: bool = False) -> None:
    """Give an entry exactly the access list of a descriptor.

    With ``propagate``, the entries of a directory inherit it. Windows does not check the
    directories above a file, so a private directory would not protect its existing files.
    """
    data = ctypes.create_string_buffer(descriptor)
    flags = wintypes.WORD.from_buffer(data, 2)
    if flags.value & _IS_AUTO_INHERITED:
        flags.value |= _KEEP_AUTO_INHERITED
    with handles.open_raw(Location(handle), handles.READ_CONTROL | handles.WRITE_DAC) as writable:
        if propagate:
            parts, access_list = _DACL | _PROTECTED_DACL, _access_list_of(descriptor)
            if code := _set_tree(writable, _FILE_OBJECT, parts, None, None, access_list, None):
                raise native.os_error(code)
        if status := _set_security(writable, _DACL, data):
            raise native.status_error(status)


def _owner_of(descriptor: bytes) -> str:
    offset = _DESCRIPTOR.unpack_from(descriptor)[1] if descriptor else 0
    return security.format_sid(descriptor[offset:]) if offset else _EVERYONE


def _access_list_of(descriptor: bytes) -> bytes:
    offset = _DESCRIPTOR.unpack_from(descriptor)[2] if descriptor else 0
    if not offset:
        return b""
    return descriptor[offset : offset + _LIST.unpack_from(descriptor, offset)[0]]


def _admitted_sids(access_list: bytes) -> Iterator[str]:
    offset = _LIST.size
    for _ in range(_LIST.unpack_from(access_list)[1]):
        kind, size, rights = _ENTRY.unpack_from(access_list, offset)
        if kind not in _DENYING_TYPES and rights & ~_HARMLESS_RIGHTS:
            sid = access_list[offset + _ENTRY.size : offset + size]
            yield security.format_sid(sid) if kind in _PLAIN_ALLOWING_TYPES else _EVERYONE
        offset += size
