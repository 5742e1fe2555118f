"""The structure that gives a Windows call its file offset and its completion event."""

import ctypes
from ctypes import wintypes


class Overlapped(ctypes.Structure):
    """``OVERLAPPED``."""

    _fields_ = (
        ("status", ctypes.c_size_t),
        ("transferred", ctypes.c_size_t),
        ("offset", ctypes.c_uint64),
        ("event", wintypes.HANDLE),
    )
