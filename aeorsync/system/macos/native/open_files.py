"""Finds out who else has a file open, with ``<libproc.h>`` and ``ffsctl`` of ``<sys/fsctl.h>``."""

import ctypes
import os
import struct
from collections.abc import Callable
from ctypes import c_int, c_uint, c_uint32, c_uint64, c_ulong, c_void_p
from functools import partial
from typing import Final

from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.macos.native.feature import NativeFeature, bind, require, scratch_directory

_FSIOC_FD_ONLY_OPEN_ONCE: Final = 0xC0044115
_PROC_ALL_PIDS: Final = 1
_PROC_PIDLISTFDS: Final = 1
_PROC_PIDFDVNODEINFO: Final = 1
_PROX_FDTYPE_VNODE: Final = 1
_FWRITE: Final = 0x2
_PID: Final = struct.Struct("=i")
_PROC_FDINFO: Final = struct.Struct("=iI")
_VNODE_FDINFO: Final = struct.Struct("=I20xI4xQ136x")
"""``fi_openflags``, ``vst_dev`` and ``vst_ino``."""
_FIRST_LIST_SIZE: Final = 1 << 12


class ProcessCalls:
    """Searches the descriptors of all processes that this user may inspect."""

    def __init__(self) -> None:
        """Bind the functions. Each returns the number of bytes that it wrote, or 0 on failure."""
        self._listpids = bind("proc_listpids", c_int, c_uint32, c_uint32, c_void_p, c_int)
        self._pidinfo = bind("proc_pidinfo", c_int, c_int, c_int, c_uint64, c_void_p, c_int)
        self._pidfdinfo = bind("proc_pidfdinfo", c_int, c_int, c_int, c_int, c_void_p, c_int)

    def has_writer(self, descriptor: int) -> bool:
        """Whether a process has a descriptor through which it can write the same file."""
        file, _ = self._describe(os.getpid(), descriptor)
        return file is not None and any(
            self._describe(pid, number) == (file, True)
            for (pid,) in _read_list(partial(self._listpids, _PROC_ALL_PIDS, 0), _PID)
            for number in self._list_descriptors(pid)
        )

    def _list_descriptors(self, pid: int) -> list[int]:
        listed = _read_list(partial(self._pidinfo, pid, _PROC_PIDLISTFDS, 0), _PROC_FDINFO)
        return [number for number, kind in listed if kind == _PROX_FDTYPE_VNODE]

    def _describe(self, pid: int, descriptor: int) -> tuple[tuple[int, int] | None, bool]:
        """Return a descriptor's device and inode, or None if it is gone, and whether it writes."""
        buffer = ctypes.create_string_buffer(_VNODE_FDINFO.size)
        if self._pidfdinfo(pid, descriptor, _PROC_PIDFDVNODEINFO, buffer, len(buffer)) <= 0:
            return None, False
        flags, device, inode = _VNODE_FDINFO.unpack(buffer)
        return (device, inode), bool(flags & _FWRITE)


def _read_list(fill: Callable[..., int], entry: struct.Struct) -> list[tuple[int, ...]]:
    """Return a whole list from a function that silently cuts it to the size of the buffer."""
    buffer = ctypes.create_string_buffer(_FIRST_LIST_SIZE)
    while (size := fill(buffer, len(buffer))) == len(buffer):
        buffer = ctypes.create_string_buffer(4 * size)
    return list(entry.iter_unpack(buffer.raw[: max(size, 0)]))


def _require_detection(is_detected: Callable[[int], bool], *, counts_readers: bool) -> None:
    with scratch_directory() as (_, directory):

        def open_file(flags: int) -> FileDescriptor:
            return FileDescriptor(os.open("file", flags | os.O_CREAT, 0o600, dir_fd=directory))

        with open_file(os.O_RDONLY) as file:
            with open_file(os.O_WRONLY):
                require(is_detected(file), "it missed a writer")
            with open_file(os.O_RDONLY):
                require(is_detected(file) == counts_readers, "it misjudged a reader")
            require(not is_detected(file), "it reported a program that has closed the file")


def _load_process_calls() -> ProcessCalls:
    calls = ProcessCalls()
    _require_detection(calls.has_writer, counts_readers=False)
    return calls


def _load_descriptor_check() -> Callable[[int], bool]:
    ffsctl = bind("ffsctl", c_int, c_int, c_ulong, c_void_p, c_uint)

    def may_be_open_elsewhere(descriptor: int) -> bool:
        return bool(ffsctl(descriptor, _FSIOC_FD_ONLY_OPEN_ONCE, ctypes.byref(c_uint32()), 0))

    _require_detection(may_be_open_elsewhere, counts_readers=True)
    return may_be_open_elsewhere


PROCESSES: Final = NativeFeature("proc_pidfdinfo", _load_process_calls)
SOLE_DESCRIPTOR_CHECK: Final = NativeFeature("FSIOC_FD_ONLY_OPEN_ONCE", _load_descriptor_check)
"""Tells with one system call that a descriptor is the only one of its file."""
