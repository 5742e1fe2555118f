"""The ``processes`` part for Windows.

In a virtual environment, ``python.exe`` and ``aeorsync.exe`` are launchers that start the real
interpreter as their child. The id of a started process is therefore often not the id of the
process that runs our code.
"""

import _winapi
import asyncio
import ctypes
import msvcrt
import os
import struct
import subprocess
import sys
import threading
import weakref
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from ctypes import wintypes
from functools import cache, partial
from subprocess import DEVNULL, PIPE, Popen
from typing import Any, Final, NoReturn, TypeVar

from aeorsync.system.interface.processes import Signal
from aeorsync.system.windows import native
from aeorsync.system.windows.signals import (
    add_signal_handler,
    handle_signal,
    ignore_signal,
    is_signal_ignored,
    preserve_signal_handlers,
    reset_signal_handler,
    send_signal,
)

assert sys.platform == "win32"  # noqa: S101 - for the type checker


_MAX_DESCRIPTORS: Final = 8192
"""The fixed limit of the C runtime. Sockets do not count toward it."""
_STDERR_PIPE_SIZE: Final = 64 << 10
_TICKS_PER_SECOND: Final = 10_000_000
_CREATE_SUSPENDED: Final = 0x4
_QUERY_LIMITED_INFORMATION: Final = 0x1000
_SNAPSHOT_PROCESSES: Final = 0x2
_TIME_OF_DAY_INFORMATION: Final = 3
_TIME_OF_DAY: Final = struct.Struct("<q24xq8x")  # BootTime, BootTimeBias
_EXTENDED_LIMIT_INFORMATION: Final = 9
_LIMIT_PROCESS_TIME: Final = 0x2
_LIMIT_PROCESS_MEMORY: Final = 0x100
_LIMIT_DIE_ON_UNHANDLED_EXCEPTION: Final = 0x400  # instead of showing a dialog
_LIMIT_KILL_ON_JOB_CLOSE: Final = 0x2000

_HANDLE, _POINTER, _DWORD, _BOOL = wintypes.HANDLE, wintypes.LPVOID, wintypes.DWORD, wintypes.BOOL
_kernel32: Final = partial(native.declare, "kernel32")
_create_job: Final = _kernel32("CreateJobObjectW", _HANDLE, _POINTER, _POINTER)
_assign_to_job: Final = _kernel32("AssignProcessToJobObject", _BOOL, _HANDLE, _HANDLE)
_terminate_job: Final = _kernel32("TerminateJobObject", _BOOL, _HANDLE, _DWORD)
_set_job_information: Final = _kernel32(
    "SetInformationJobObject", _BOOL, _HANDLE, ctypes.c_int, _POINTER, _DWORD
)
_set_priority_class: Final = _kernel32("SetPriorityClass", _BOOL, _HANDLE, _DWORD)
_get_process_times: Final = _kernel32("GetProcessTimes", _BOOL, _HANDLE, *[_POINTER] * 4)
_create_snapshot: Final = _kernel32("CreateToolhelp32Snapshot", _HANDLE, _DWORD, _DWORD)
_first_process: Final = _kernel32("Process32FirstW", _BOOL, _HANDLE, _POINTER)
_next_process: Final = _kernel32("Process32NextW", _BOOL, _HANDLE, _POINTER)
_resume_process: Final = native.declare("ntdll", "NtResumeProcess", wintypes.LONG, _HANDLE)
_query_system: Final = native.declare(
    "ntdll", "NtQuerySystemInformation", wintypes.LONG, ctypes.c_int, _POINTER, _DWORD, _POINTER
)


class _JobLimits(ctypes.Structure):
    """``JOBOBJECT_EXTENDED_LIMIT_INFORMATION``."""

    _fields_ = (
        ("process_user_time", ctypes.c_int64),
        ("job_user_time", ctypes.c_int64),
        ("flags", _DWORD),
        ("working_set", ctypes.c_size_t * 2),
        ("active_processes", _DWORD),
        ("affinity", ctypes.c_size_t),
        ("classes", _DWORD * 2),
        ("io_counters", ctypes.c_uint64 * 6),
        ("process_memory", ctypes.c_size_t),
        ("job_memory_and_peaks", ctypes.c_size_t * 3),
    )


class _ProcessEntry(ctypes.Structure):
    """``PROCESSENTRY32W``."""

    _fields_ = (
        ("size", _DWORD),
        ("usage", _DWORD),
        ("pid", _DWORD),
        ("heap", ctypes.c_size_t),
        ("module_and_threads", _DWORD * 2),
        ("parent", _DWORD),
        ("priority_and_flags", _DWORD * 2),
        ("program", wintypes.WCHAR * wintypes.MAX_PATH),
    )


_worker_limits: Final = _JobLimits()


def run[T](main: Coroutine[Any, Any, T]) -> T:
    return asyncio.run(main)


def is_alive(pid: int) -> bool:
    if not 0 < pid < 1 << 32:
        return False
    try:
        with _open_process(pid, _winapi.SYNCHRONIZE) as process:
            return _winapi.WaitForSingleObject(process, 0) == _winapi.WAIT_TIMEOUT
    except OSError as error:
        return isinstance(error, PermissionError)  # it belongs to another user


def format_kill_command(pid: int) -> str:
    return f"taskkill /F /PID {pid}"


def call_after_fork(callback: Callable[[], object]) -> None:
    """Do nothing, because Windows cannot fork."""


def start_detached(command: Sequence[str]) -> int:
    # With DETACHED_PROCESS, a launcher's child would open a visible console of its own.
    flags = subprocess.CREATE_NO_WINDOW | subprocess.CREATE_NEW_PROCESS_GROUP
    start = partial(Popen, command, stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL)
    try:
        # Terminals and SSH servers end all processes of their job when they close.
        return start(creationflags=flags | subprocess.CREATE_BREAKAWAY_FROM_JOB).pid
    except PermissionError:  # the job does not allow it
        return start(creationflags=flags).pid


def stop_child(child: Popen[bytes]) -> None:
    if child.poll() is not None:
        return
    pids = [child.pid]
    for pid in pids:  # the list grows: find the first descendant that is not a launcher
        try:
            send_signal(pid, Signal.TERMINATE)
        except OSError:
            with suppress(OSError):
                pids += [one for one in _list_children(pid) if one not in pids]
        else:
            return
    child.kill()


def _list_children(parent: int) -> list[int]:
    snapshot = _create_snapshot(_SNAPSHOT_PROCESSES, 0)
    native.check(snapshot)
    entry, children = _ProcessEntry(size=ctypes.sizeof(_ProcessEntry)), []
    try:
        has_entry = _first_process(snapshot, ctypes.byref(entry))
        while has_entry:
            # An older process is the child of an earlier process with the same id.
            with suppress(OSError):
                if entry.parent == parent and _started_at(entry.pid) >= _started_at(parent):
                    children.append(entry.pid)
            has_entry = _next_process(snapshot, ctypes.byref(entry))
    finally:
        native.close_handle(snapshot)
    return children


def _started_at(pid: int) -> int:
    with _open_process(pid, _QUERY_LIMITED_INFORMATION) as process:
        return _read_times(process)[0]


def _read_times(process: int) -> list[int]:
    """Return the creation, exit, kernel and user time of a process, in units of 100 ns."""
    times = [ctypes.c_int64() for _ in range(4)]
    native.check(_get_process_times(process, *map(ctypes.byref, times)))
    return [one.value for one in times]


@contextmanager
def _open_process(pid: int, access: int) -> Iterator[int]:
    process = _winapi.OpenProcess(access, False, pid)  # noqa: FBT003
    try:
        yield process
    finally:
        _winapi.CloseHandle(process)


def start_worker(command: Sequence[str]) -> tuple[Popen[bytes], int]:
    read_handle, write_handle = _winapi.CreatePipe(None, _STDERR_PIPE_SIZE)
    reader = msvcrt.open_osfhandle(read_handle, os.O_RDONLY | os.O_NOINHERIT)
    writer = msvcrt.open_osfhandle(write_handle, os.O_WRONLY | os.O_NOINHERIT)
    try:
        os.set_blocking(writer, False)
        worker = ChildInJob(command, stdin=PIPE, stdout=PIPE, stderr=writer, bufsize=0)
    except BaseException:
        os.close(reader)
        raise
    finally:
        os.close(writer)
    return worker, reader


class ChildInJob(Popen[bytes]):
    """A child without a window that ends with this process. `kill` also ends its descendants.

    Killing only a launcher is not enough: it may not have tied the interpreter to itself yet.
    """

    def __init__(self, command: Sequence[str], **options: Any) -> None:  # noqa: ANN401
        # Suspended, so that a launcher is in the job before it starts the interpreter.
        flags = subprocess.CREATE_NO_WINDOW | _CREATE_SUSPENDED
        super().__init__(command, creationflags=flags, **options)
        self._job: int | None = _create_job(None, None)
        try:
            if self._job:
                weakref.finalize(self, native.close_handle, self._job).atexit = False
            _set_limits(self._job, _JobLimits(flags=_LIMIT_KILL_ON_JOB_CLOSE))
            with _open_process(self.pid, _winapi.PROCESS_ALL_ACCESS) as process:
                _assign_to_job(self._job, process)  # otherwise it ends with its input
                if (status := _resume_process(process)) < 0:
                    raise native.status_error(status)  # noqa: TRY301
        except BaseException:
            self.kill()
            self.communicate()
            raise

    def kill(self) -> None:
        super().kill()
        _terminate_job(self._job, 1)


def _set_limits(job: int | None, limits: _JobLimits) -> None:
    size = ctypes.sizeof(limits)
    _set_job_information(job, _EXTENDED_LIMIT_INFORMATION, ctypes.byref(limits), size)


def read_from_worker(worker: Popen[bytes], size: int, timeout_s: float) -> bytes:
    assert worker.stdout is not None  # noqa: S101 - for the type checker
    timed_out = threading.Event()

    def end_read() -> None:
        timed_out.set()
        worker.kill()

    # A read from an anonymous pipe has no timeout, but it ends when the writer does.
    timer = threading.Timer(timeout_s, end_read)
    timer.daemon = True
    timer.start()
    try:
        data = os.read(worker.stdout.fileno(), size)
    finally:
        timer.cancel()
        timer.join()
    if timed_out.is_set():
        raise TimeoutError
    return data


def limit_worker(memory_bytes: int) -> None:
    ignore_signal(Signal.INTERRUPT)
    _set_priority_class(_winapi.GetCurrentProcess(), subprocess.BELOW_NORMAL_PRIORITY_CLASS)
    _worker_limits.flags |= _LIMIT_PROCESS_MEMORY | _LIMIT_DIE_ON_UNHANDLED_EXCEPTION
    _worker_limits.process_memory = memory_bytes
    _set_limits(_own_job(), _worker_limits)


def set_cpu_time_limit(seconds: float) -> None:
    if seconds:
        used = _read_times(_winapi.GetCurrentProcess())[-1]
        _worker_limits.process_user_time = used + int(seconds * _TICKS_PER_SECOND)
        _worker_limits.flags |= _LIMIT_PROCESS_TIME
    else:
        _worker_limits.flags &= ~_LIMIT_PROCESS_TIME
    _set_limits(_own_job(), _worker_limits)


@cache
def _own_job() -> int | None:
    """Put this process into a new job, which is nested in any job that it is already in."""
    job: int | None = _create_job(None, None)
    _assign_to_job(job, _winapi.GetCurrentProcess())
    return job


def open_file_limit() -> int:
    return _MAX_DESCRIPTORS


def raise_open_file_limit() -> None:
    """Do nothing, because the limit is fixed."""


def limit_malloc_arenas(count: int) -> bool:  # noqa: ARG001
    return False


def set_malloc_thresholds(mmap_bytes: int, trim_bytes: int) -> bool:  # noqa: ARG001
    return False


def trim_heaps() -> None:
    """Do nothing, because the Windows heap releases free pages itself."""


def boot_id() -> str:
    information = ctypes.create_string_buffer(_TIME_OF_DAY.size)
    if _query_system(_TIME_OF_DAY_INFORMATION, information, len(information), None) < 0:
        return ""
    # Setting the clock moves the boot time. The bias is the sum of those changes.
    boot_time, bias = _TIME_OF_DAY.unpack(information.raw)
    return str(boot_time - bias)


def has_fixed_features() -> bool:
    return not native.is_wine()


def uptime_s() -> float | None:
    return None
