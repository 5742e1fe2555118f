"""Reads and writes the access control list of a file with the functions of ``<sys/acl.h>``."""

import ctypes
import errno
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from ctypes import c_char_p, c_int, c_ssize_t, c_void_p
from typing import Final

from aeorsync.system.macos.native.feature import (
    NativeFeature,
    bind,
    check_result,
    last_error,
    require,
    scratch_file,
)
from aeorsync.system.posix.files import UNSUPPORTED_ERRNOS

_ACL_TYPE_EXTENDED: Final = 0x100
_EVERYONE: Final = bytes.fromhex("abcdefabcdefabcdefabcdef0000000c")
_HEADER: Final = struct.Struct(">I32xII")
"""``struct kauth_filesec``: magic number, owner and group, entry count, flags."""
_ENTRY: Final = struct.Struct(">16sII")
"""``struct kauth_ace``: user or group, kind and flags, rights."""
_MAGIC, _KIND_MASK, _DENY = 0x012CC16D, 0xF, 2
_EXECUTE, _DELETE = 1 << 3, 1 << 4
_SAMPLE_ENTRY: Final = _ENTRY.pack(_EVERYONE, _DENY, _EXECUTE)
_SAMPLE: Final = _HEADER.pack(_MAGIC, 1, 0) + _SAMPLE_ENTRY


class AccessListCalls:
    """The bound functions. Each raises `OSError` if it fails."""

    def __init__(self) -> None:
        """Bind the functions."""
        self._get = bind("acl_get_fd_np", c_void_p, c_int, c_int)
        self._set = bind("acl_set_fd_np", c_int, c_int, c_void_p, c_int)
        self._size = bind("acl_size", c_ssize_t, c_void_p)
        self._export = bind("acl_copy_ext", c_ssize_t, c_void_p, c_void_p, c_ssize_t)
        self._import = bind("acl_copy_int", c_void_p, c_char_p)
        self._free = bind("acl_free", c_int, c_void_p)

    def read(self, descriptor: int) -> bytes:
        """Return the list of an open file in its external form; empty if it has none."""
        try:
            with self._owning(self._get(descriptor, _ACL_TYPE_EXTENDED)) as acl:
                buffer = ctypes.create_string_buffer(check_result(self._size(acl)))
                check_result(self._export(buffer, acl, len(buffer)))
                return buffer.raw
        except OSError as error:
            if error.errno == errno.ENOENT or error.errno in UNSUPPORTED_ERRNOS:
                return b""
            raise

    def write(self, descriptor: int, access_list: bytes) -> None:
        """Give an open file a list that `read` returned."""
        with self._owning(self._import(access_list)) as acl:
            check_result(self._set(descriptor, acl, _ACL_TYPE_EXTENDED))

    @contextmanager
    def _owning(self, acl: int | None) -> Iterator[int]:
        if acl is None:
            raise last_error()
        try:
            yield acl
        finally:
            self._free(acl)


def without_delete_protection(access_list: bytes) -> bytes:
    """Return a list without the rule that denies everyone the right to rename or delete."""
    entries = [access_list[: _HEADER.size]]
    for who, flags, rights in _ENTRY.iter_unpack(access_list[_HEADER.size :]):
        is_denied_to_all = who == _EVERYONE and flags & _KIND_MASK == _DENY
        entries.append(_ENTRY.pack(who, flags, rights & ~_DELETE if is_denied_to_all else rights))
    return b"".join(entries)


def _load_and_check() -> AccessListCalls:
    calls = AccessListCalls()
    with scratch_file() as file:
        calls.write(file, _SAMPLE)
        require(_SAMPLE_ENTRY in calls.read(file), "an entry was not stored")
    return calls


FEATURE: Final = NativeFeature("access control lists", _load_and_check)
