"""Reads the ID of the current boot with ``sysctlbyname``, and of the Mac with ``gethostuuid``."""

import ctypes
import re
from ctypes import c_char_p, c_int, c_long, c_size_t, c_void_p
from typing import Final

from aeorsync.system.macos.native.feature import NativeFeature, bind, check_result, require

_UUID: Final = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"


def _read_boot_id() -> str:
    sysctlbyname = bind("sysctlbyname", c_int, c_char_p, c_void_p, c_void_p, c_void_p, c_size_t)
    buffer = ctypes.create_string_buffer(64)
    size = c_size_t(len(buffer))
    check_result(sysctlbyname(b"kern.bootsessionuuid", buffer, ctypes.byref(size), None, 0))
    boot_id = buffer.value.decode("ascii", "replace").lower()
    require(re.fullmatch(_UUID, boot_id), "the value is not a UUID")
    return boot_id


def _read_machine_id() -> bytes:
    gethostuuid = bind("gethostuuid", c_int, c_void_p, c_void_p)
    buffer, one_second = ctypes.create_string_buffer(16), (c_long * 2)(1, 0)
    check_result(gethostuuid(buffer, one_second))
    require(any(buffer.raw), "the value is empty")
    return buffer.raw


BOOT_ID: Final = NativeFeature("kern.bootsessionuuid", _read_boot_id)
MACHINE_ID: Final = NativeFeature("gethostuuid", _read_machine_id)
