"""Change notifications from one recursive ``ReadDirectoryChangesW``.

Windows reports neither that a file was closed nor that the top directory was renamed. It collects
events between two calls, and reports an overflow if they do not fit into the buffer.
"""

import ctypes
import os
import re
import stat
import struct
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from ctypes import wintypes
from typing import Final

from aeorsync.runtime.clock import SystemClock
from aeorsync.system.interface.changes import FileChange, PathEvent, WatchedTree
from aeorsync.system.windows import files, native
from aeorsync.system.windows.overlapped import Overlapped

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_BUFFER_SIZE: Final = 64 * 1024
"""The most that a network share accepts."""
_GATHER_MS: Final = 5
_MAX_BUFFERS_PER_READ: Final = 16
_RECENT_WRITE_S: Final = 3.0
"""More than the two-second steps of FAT's timestamps."""
_RECORD: Final = struct.Struct("<III")
"""``FILE_NOTIFY_INFORMATION``: offset of the next record, action, size of the name."""
_SHORT_NAME: Final = re.compile(r"(?=[^.]{3,8}(?:\.|\Z))[^.]+~\d+(?:\.[^.]{1,3})?")

_NOTIFY_FILTER: Final = 0x11F
"""File names, directory names, attributes, size, last write and security; not last access."""
_ACTION_MODIFIED: Final = 3
_LIST_DIRECTORY: Final = 1
_SHARE_ALL: Final = 7
_OPEN_EXISTING: Final = 3
_BACKUP_SEMANTICS_AND_OVERLAPPED: Final = 0x42000000
_INFINITE: Final = 0xFFFFFFFF
_WAIT_FAILED: Final = 0xFFFFFFFF
_ERROR_NOTIFY_ENUM_DIR: Final = 1022

_BOOL: Final = wintypes.BOOL
_DWORD: Final = wintypes.DWORD
_HANDLE: Final = wintypes.HANDLE
_POINTER: Final = wintypes.LPVOID
_create_file: Final = native.declare(
    "kernel32",
    "CreateFileW",
    _HANDLE,
    *(wintypes.LPCWSTR, _DWORD, _DWORD, _POINTER, _DWORD, _DWORD, _HANDLE),
)
_read_changes: Final = native.declare(
    "kernel32",
    "ReadDirectoryChangesW",
    _BOOL,
    *(_HANDLE, _POINTER, _DWORD, _BOOL, _DWORD, _POINTER, _POINTER, _POINTER),
)
_get_result: Final = native.declare(
    "kernel32", "GetOverlappedResult", _BOOL, _HANDLE, _POINTER, _POINTER, _BOOL
)
_cancel: Final = native.declare("kernel32", "CancelIoEx", _BOOL, _HANDLE, _POINTER)
_create_event: Final = native.declare(
    "kernel32", "CreateEventW", _HANDLE, _POINTER, _BOOL, _BOOL, wintypes.LPCWSTR
)
_set_event: Final = native.declare("kernel32", "SetEvent", _BOOL, _HANDLE)
_wait_for_objects: Final = native.declare(
    "kernel32", "WaitForMultipleObjects", _DWORD, _DWORD, _POINTER, _BOOL, _DWORD
)


class _DirectoryFeed:
    is_recursive = True
    is_complete = True

    def __init__(self, tree: WatchedTree) -> None:
        with ExitStack() as stack:

            def own(handle: int) -> int:
                native.check(handle)
                stack.callback(native.close_handle, handle)
                return handle

            self._top = tree.open_directory("")
            stack.callback(os.close, self._top)
            # Only a handle that was opened for overlapped calls can wait without blocking others.
            path = native.extended_path(files.real_path(self._top))
            flags = _BACKUP_SEMANTICS_AND_OVERLAPPED
            self._handle = own(
                _create_file(path, _LIST_DIRECTORY, _SHARE_ALL, None, _OPEN_EXISTING, flags, None)
            )
            self._stopped = own(_create_event(None, 1, 0, None))
            self._completed = own(_create_event(None, 1, 0, None))
            self._resources = stack.pop_all()
        self._buffer = (_DWORD * (_BUFFER_SIZE // ctypes.sizeof(_DWORD)))()  # must be aligned
        self._request = Overlapped(event=self._completed)
        self._is_pending = False
        self._failure: OSError | None = None

    def watch(self, path: str) -> None:  # noqa: ARG002 - the whole tree is watched
        if not (self._is_pending or self._failure):
            self._start_request()

    def read(self) -> list[PathEvent] | None:
        if self._failure is not None:
            raise self._failure
        if _wait(_INFINITE, self._stopped, self._completed) == self._stopped:
            return None
        if _wait(_GATHER_MS, self._stopped):
            return None
        records: list[tuple[int, str]] = []
        is_lost = False
        try:
            for _ in range(_MAX_BUFFERS_PER_READ):
                data = self._finish_request()
                self._start_request()
                is_lost |= not data
                records += _split_records(data)
                if not _wait(0, self._completed):
                    break
        except OSError as error:  # the directory was deleted, or its volume is gone
            self._failure, is_lost = error, True
        events = list(self._translate(records))
        return [*events, (FileChange.EVERYTHING, "")] if is_lost else events

    def stop(self) -> None:
        _set_event(self._stopped)

    def close(self) -> None:
        if self._is_pending:
            # The system may write to the buffer until the request has ended.
            request = ctypes.byref(self._request)
            _cancel(self._handle, request)
            _get_result(self._handle, request, ctypes.byref(_DWORD()), 1)
        self._resources.close()

    def _start_request(self) -> None:
        request = ctypes.byref(self._request)
        native.check(
            _read_changes(
                self._handle, self._buffer, _BUFFER_SIZE, 1, _NOTIFY_FILTER, None, request, None
            )
        )
        self._is_pending = True

    def _finish_request(self) -> bytes:
        """Return the records of the completed request; none after an overflow."""
        size = _DWORD()
        is_read = _get_result(self._handle, ctypes.byref(self._request), ctypes.byref(size), 1)
        self._is_pending = False
        if not is_read and ctypes.get_last_error() != _ERROR_NOTIFY_ENUM_DIR:
            raise native.last_error()
        return ctypes.string_at(self._buffer, size.value if is_read else 0)

    def _translate(self, records: list[tuple[int, str]]) -> Iterator[PathEvent]:
        modifications: dict[str, FileChange | None] = {}
        for action, name in records:
            names = name.partition(":")[0].split("\\")  # a colon introduces a stream of the file
            alias = next((at for at, one in enumerate(names) if _SHORT_NAME.fullmatch(one)), None)
            # The long name of a deleted entry cannot be looked up, so report the directory.
            path = "/".join(names[:alias])
            if alias is not None or action != _ACTION_MODIFIED:
                yield FileChange.CHANGED, path
                continue
            if path not in modifications:
                modifications[path] = self._classify_modification(path)
            if kind := modifications[path]:
                yield kind, path

    def _classify_modification(self, path: str) -> FileChange | None:
        """Return what a "modified" event means; None for nothing."""
        try:
            found = files.stat(path, self._top)
        except FileNotFoundError:
            return None  # another event reports that
        except OSError:
            return FileChange.CHANGED
        if stat.S_ISDIR(found.st_mode):
            return None  # a directory is "modified" with each of its entries
        # Moving a file may change its attributes. Waiting for more writes would then report the
        # new name later than the old one, and the move would look like a deletion.
        age_s = SystemClock().now_ms() / 1000 - found.st_mtime
        return FileChange.WRITING if abs(age_s) < _RECENT_WRITE_S else FileChange.CHANGED


def open_feed(tree: WatchedTree) -> _DirectoryFeed:
    return _DirectoryFeed(tree)


def watch_access(descriptor: int) -> None:  # noqa: ARG001
    return None


def limit_advice(error: OSError | None) -> str | None:  # noqa: ARG001 - Windows has no such limit
    return None


def _wait(timeout_ms: int, *events: int) -> int | None:
    """Return the first of some events that is set, or None after the timeout."""
    index: int = _wait_for_objects(len(events), (_HANDLE * len(events))(*events), 0, timeout_ms)
    if index == _WAIT_FAILED:
        raise native.last_error()
    return events[index] if index < len(events) else None


def _split_records(data: bytes) -> Iterator[tuple[int, str]]:
    """Yield the action and the name of each record."""
    at = 0
    while at < len(data):
        step, action, size = _RECORD.unpack_from(data, at)
        start = at + _RECORD.size
        yield action, data[start : start + size].decode("utf-16-le", "surrogatepass")
        at += step or len(data)
