"""Reads and writes extended attributes with the functions of ``<sys/xattr.h>``.

They have the same names as on Linux, but more parameters: a position and options.
"""

import ctypes
import os
from collections.abc import Callable
from ctypes import c_char_p, c_int, c_size_t, c_ssize_t, c_uint32, c_void_p
from typing import Final

from aeorsync.system.interface.files import StrPath
from aeorsync.system.macos.native.feature import (
    NativeFeature,
    bind,
    check_result,
    encode_path,
    require,
    scratch_file,
)


class AttributeCalls:
    """The bound functions. Each raises `OSError` if it fails."""

    def __init__(self) -> None:
        """Bind the functions."""
        value = (c_char_p, c_void_p, c_size_t, c_uint32, c_int)
        self._get = _bind_pair("getxattr", c_ssize_t, *value)
        self._set = _bind_pair("setxattr", c_int, *value)
        self._remove = _bind_pair("removexattr", c_int, c_char_p, c_int)
        self._list = _bind_pair("listxattr", c_ssize_t, c_void_p, c_size_t, c_int)

    def list_names(self, target: StrPath | int) -> list[str]:
        """Return the names of all attributes of a path or an open file."""
        names = _read_all(lambda buffer, size: self._list(target, buffer, size, 0))
        return [os.fsdecode(name) for name in names.split(b"\0") if name]

    def read(self, target: StrPath | int, name: str) -> bytes:
        """Return the value of an attribute."""
        key = os.fsencode(name)
        return _read_all(lambda buffer, size: self._get(target, key, buffer, size, 0, 0))

    def write(self, target: StrPath | int, name: str, value: bytes) -> None:
        """Create or replace an attribute."""
        self._set(target, os.fsencode(name), value, len(value), 0, 0)

    def remove(self, target: StrPath | int, name: str) -> None:
        """Remove an attribute."""
        self._remove(target, os.fsencode(name), 0)


def _bind_pair(name: str, result: type, *parameters: type) -> Callable[..., int]:
    """Return a function that takes a path or a descriptor, and raises `OSError` if it fails."""
    by_path = bind(name, result, c_char_p, *parameters)
    by_descriptor = bind(f"f{name}", result, c_int, *parameters)

    def call(target: StrPath | int, *arguments: object) -> int:
        if isinstance(target, int):
            return check_result(by_descriptor(target, *arguments))
        return check_result(by_path(encode_path(target), *arguments))

    return call


def _read_all(call: Callable[[object, int], int]) -> bytes:
    """Call a function first for the size of its result, and then for the result."""
    size = call(None, 0)
    if not size:
        return b""
    buffer = ctypes.create_string_buffer(size)
    size = call(buffer, size)
    return buffer.raw[:size]


def _load_and_check() -> AttributeCalls:
    calls, name, value = AttributeCalls(), "user.aeorsync.check", b"a\0b"
    with scratch_file() as file:
        calls.write(file, name, value)
        require(name in calls.list_names(file), "an attribute was not listed")
        require(calls.read(file, name) == value, "an attribute changed its value")
        calls.remove(file, name)
        require(name not in calls.list_names(file), "an attribute was not removed")
    return calls


FEATURE: Final = NativeFeature("extended attributes", _load_and_check)
