"""The standard streams on Windows.

Python's defaults differ from Unix in four ways, which `prepare_process` removes. Pipes use CR LF,
and the local code page if UTF-8 mode is off. The null device claims to be a terminal. Writing to a
closed pipe fails with EINVAL. A program without a console has no streams at all.
"""

import ctypes
import errno
import io
import msvcrt
import os
import stat
import sys
import time
from ctypes import wintypes
from typing import TYPE_CHECKING, Final, TextIO

from aeorsync.system.interface.files import posix_error
from aeorsync.system.windows import native

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

assert sys.platform == "win32"  # noqa: S101  # for the type checker

_ENABLE_VIRTUAL_TERMINAL_PROCESSING: Final = 0x4
_FIRST_PAUSE_S: Final = 0.00005
_MAX_PAUSE_S: Final = 0.02

_get_console_mode: Final = native.declare(
    "kernel32", "GetConsoleMode", wintypes.BOOL, wintypes.HANDLE, wintypes.LPDWORD
)
_set_console_mode: Final = native.declare(
    "kernel32", "SetConsoleMode", wintypes.BOOL, wintypes.HANDLE, wintypes.DWORD
)
_peek_named_pipe: Final = native.declare(
    "kernel32",
    "PeekNamedPipe",
    wintypes.BOOL,
    *(wintypes.HANDLE, wintypes.LPVOID, wintypes.DWORD, *[wintypes.LPDWORD] * 3),
)


class _RedirectedStream(io.FileIO):
    """A standard stream that is a pipe, a file or the null device."""

    def isatty(self) -> bool:
        return False

    def write(self, data: ReadableBuffer, /) -> int:
        try:
            return super().write(data)
        except OSError as error:
            if error.errno == errno.EINVAL and _is_pipe(self.fileno()):
                raise posix_error(errno.EPIPE) from error
            raise


def prepare_process() -> None:
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        stream: TextIO | None = getattr(sys, name)
        if stream is None:
            _open_null_device_as(number)
        elif stream is not getattr(sys, f"__{name}__"):  # the caller captures it
            continue
        prepared = _prepare_input(stream) if number == 0 else _prepare_output(stream, number)
        # `getpass` shows the typed text unless both names refer to the same stream.
        setattr(sys, name, prepared)
        setattr(sys, f"__{name}__", prepared)


def _open_null_device_as(number: int) -> None:
    null = os.open(os.devnull, os.O_RDWR | os.O_BINARY)
    if null != number:
        os.dup2(null, number)
        os.close(null)


def _prepare_input(stream: TextIO | None) -> TextIO:
    if stream is not None and _console_mode(0) is not None:
        return stream
    raw = (_RedirectedStream if os.isatty(0) else io.FileIO)(0, "rb", closefd=False)
    # PowerShell may begin piped text with a byte order mark.
    return io.TextIOWrapper(io.BufferedReader(raw), "utf-8-sig", "surrogateescape")


def _prepare_output(stream: TextIO | None, number: int) -> TextIO:
    if isinstance(stream, io.TextIOWrapper) and (mode := _console_mode(number)) is not None:
        handle = msvcrt.get_osfhandle(number)
        _set_console_mode(handle, mode | _ENABLE_VIRTUAL_TERMINAL_PROCESSING)
        stream.reconfigure(errors="backslashreplace")
        return stream
    is_chosen = stream is not None and os.environ.get("PYTHONIOENCODING", "").partition(":")[0]
    is_unbuffered = isinstance(stream, io.TextIOWrapper) and stream.write_through
    return io.TextIOWrapper(
        io.BufferedWriter(_RedirectedStream(number, "wb", closefd=False)),
        stream.encoding if stream is not None and is_chosen else "utf-8",
        "backslashreplace",
        newline="\n",
        line_buffering=is_unbuffered or number != 1,
    )


def _console_mode(descriptor: int) -> int | None:
    """Return the mode of a console; None if the descriptor is not one."""
    mode = wintypes.DWORD()
    is_console = _get_console_mode(msvcrt.get_osfhandle(descriptor), ctypes.byref(mode))
    return mode.value if is_console else None


def _is_pipe(descriptor: int) -> bool:
    return stat.S_ISFIFO(os.fstat(descriptor).st_mode)


def can_prompt() -> bool:
    # A hidden prompt reads from the console itself, not from standard input.
    return sys.stdin.isatty() or sys.stderr.isatty()


def may_block(file: io.FileIO) -> bool:
    return _is_pipe(file.fileno())  # a pipe claims to be seekable


def wait_for_input(descriptor: int, timeout_s: float) -> bool:
    # An anonymous pipe cannot be waited for, so it is polled.
    handle, available = msvcrt.get_osfhandle(descriptor), wintypes.DWORD()
    waited_s, pause_s = 0.0, _FIRST_PAUSE_S
    while _peek_named_pipe(handle, None, 0, None, ctypes.byref(available), None):
        if available.value:
            break
        if waited_s >= timeout_s:
            return False
        time.sleep(pause_s)
        waited_s += pause_s
        pause_s = min(2 * pause_s, _MAX_PAUSE_S)
    return True  # after a failure, reading reports the end or the error


def discard_stdout() -> None:
    _open_null_device_as(sys.stdout.fileno())


def is_stdout_discarded() -> bool:
    return os.isatty(1) and _console_mode(1) is None


def is_all_output_discarded() -> bool:
    return is_stdout_discarded() and os.isatty(2) and _console_mode(2) is None
