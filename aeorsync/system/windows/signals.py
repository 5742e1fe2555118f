r"""Turns the ways in which Windows asks a process to stop or reload into `Signal` values.

    Ctrl-C, Ctrl-Break                         a console control handler    INTERRUPT
    the console window is closed               the same handler             TERMINATE
    logoff, shutdown, taskkill without /F      a hidden window              TERMINATE
    the event Global\aeorsync-PID-NAME is set  a waiting thread             the signal NAME

The window is needed because Windows sends no console event at logoff to a program that has loaded
``user32.dll``, or that has no console. When the console or the session ends, Windows kills the
process as soon as its handler returns, and otherwise after about five seconds.
"""

import _thread
import _winapi
import asyncio
import atexit
import ctypes
import errno
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import wintypes
from functools import cache
from typing import Final

from aeorsync.system.interface.processes import Signal
from aeorsync.system.windows import native, security

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_CTRL_C_AND_BREAK: Final = (0, 1)
_CTRL_CLOSE_EVENT: Final = 2
_WM_CLOSE: Final = 0x10
_WM_ENDSESSION: Final = 0x16
_EVENT_MODIFY_STATE: Final = 0x2
_STATUS_CONTROL_C_EXIT: Final = 0xC000013A
_FIRST_SHUTDOWN_LEVEL: Final = 0x3FF

_ConsoleHandler: Final = ctypes.WINFUNCTYPE(wintypes.BOOL, wintypes.DWORD)
_MESSAGE: Final = (wintypes.HWND, wintypes.UINT, wintypes.WPARAM, wintypes.LPARAM)
_WindowProcedure: Final = ctypes.WINFUNCTYPE(wintypes.LPARAM, *_MESSAGE)

_set_console_handler: Final = native.declare(
    "kernel32", "SetConsoleCtrlHandler", wintypes.BOOL, _ConsoleHandler, wintypes.BOOL
)
_create_event: Final = native.declare(
    "kernel32",
    "CreateEventW",
    wintypes.HANDLE,
    *(wintypes.LPVOID, wintypes.BOOL, wintypes.BOOL, wintypes.LPCWSTR),
)
_open_event: Final = native.declare(
    "kernel32", "OpenEventW", wintypes.HANDLE, wintypes.DWORD, wintypes.BOOL, wintypes.LPCWSTR
)
_set_event: Final = native.declare("kernel32", "SetEvent", wintypes.BOOL, wintypes.HANDLE)
_set_shutdown_order: Final = native.declare(
    "kernel32", "SetProcessShutdownParameters", wintypes.BOOL, wintypes.DWORD, wintypes.DWORD
)

_handlers: Final[dict[Signal, Callable[[], bool]]] = {}
"""Each handler returns False if it is no longer in effect, because its event loop has closed."""
_is_ending: Final = threading.Lock()
"""Acquired permanently when the console or the session ends."""


class _WindowClass(ctypes.Structure):
    """``WNDCLASSW``."""

    _fields_ = (
        ("style", wintypes.UINT),
        ("procedure", _WindowProcedure),
        ("extra_bytes", ctypes.c_int * 2),
        ("handles", wintypes.HANDLE * 4),
        ("menu", wintypes.LPCWSTR),
        ("name", wintypes.LPCWSTR),
    )


def add_signal_handler(signal: Signal, callback: Callable[[], object]) -> None:
    loop = asyncio.get_running_loop()

    def schedule() -> bool:
        try:
            loop.call_soon_threadsafe(callback)
        except RuntimeError:  # the loop has closed
            return False
        return True

    _set_handler(signal, schedule)


def reset_signal_handler(signal: Signal) -> None:
    _handlers[signal] = _exit_now


def ignore_signal(signal: Signal) -> None:
    _handlers[signal] = _ignore
    _listen_to_console()


def is_signal_ignored(signal: Signal) -> bool:
    return _handlers.get(signal) is _ignore


@contextmanager
def handle_signal(signal: Signal, callback: Callable[[], object]) -> Iterator[None]:
    def call() -> bool:
        callback()
        return True

    before = _handlers.get(signal, _decline)
    _set_handler(signal, call)
    try:
        yield
    finally:
        _handlers[signal] = before


@contextmanager
def preserve_signal_handlers() -> Iterator[None]:
    before = {signal: _handlers.get(signal, _decline) for signal in Signal}
    try:
        yield
    finally:
        _handlers.update(before)


def send_signal(pid: int, signal: Signal) -> None:
    event = _open_event(_EVENT_MODIFY_STATE, False, _event_name(pid, signal))  # noqa: FBT003
    if not event:
        error = native.last_error()
        if isinstance(error, FileNotFoundError):
            raise ProcessLookupError(errno.ESRCH, f"no aeorsync process has the id {pid}")
        raise error
    try:
        native.check(_set_event(event))
    finally:
        native.close_handle(event)


def _event_name(pid: int, signal: Signal) -> str:
    # Global, so that the same user can reach the process from another session, as over SSH.
    return f"Global\\aeorsync-{pid}-{signal.name.lower()}"


def _ignore() -> bool:
    return True


def _decline() -> bool:
    return False


def _exit_now() -> bool:
    _winapi.TerminateProcess(_winapi.GetCurrentProcess(), _STATUS_CONTROL_C_EXIT)
    return True


def _set_handler(signal: Signal, handler: Callable[[], bool]) -> None:
    _handlers[signal] = handler
    _listen_to_console()
    if signal is not Signal.INTERRUPT:  # short commands need no threads
        _listen_to_events_and_session()


def _deliver(signal: Signal) -> None:
    """Call the handler of a signal, or take the default action."""
    if _handlers.get(signal, _decline)():
        return
    if signal is Signal.INTERRUPT:
        _thread.interrupt_main()
    elif signal is Signal.TERMINATE:
        _exit_now()


def _terminate_and_wait() -> None:
    """Deliver `Signal.TERMINATE` once, and block until the process has exited."""
    if _is_ending.acquire(blocking=False):
        _deliver(Signal.TERMINATE)
    threading.Event().wait()


def _on_console_event(event: int) -> bool:
    """Return whether the event was handled. Windows calls this in a new thread."""
    if event in _CTRL_C_AND_BREAK:
        return _handlers.get(Signal.INTERRUPT, _decline)()
    if event == _CTRL_CLOSE_EVENT:
        _terminate_and_wait()
    return False


_console_handler: Final = _ConsoleHandler(_on_console_event)


@cache
def _listen_to_console() -> None:
    _set_console_handler(_console_handler, True)  # noqa: FBT003
    atexit.register(_stop_listening_to_console)


def _stop_listening_to_console() -> None:
    """Keep Windows from calling into an interpreter that is shutting down."""
    if not _is_ending.locked():  # removing a handler waits for the one that is running
        _set_console_handler(_console_handler, False)  # noqa: FBT003


@cache
def _listen_to_events_and_session() -> None:
    events = {}
    # By default, the events of an elevated process would refuse its user's ordinary terminals.
    for_user = ctypes.byref(security.owner_only_attributes())
    for signal in Signal:
        name = _event_name(os.getpid(), signal)
        ctypes.set_last_error(0)
        event = _create_event(for_user, False, False, name)  # noqa: FBT003
        if event and ctypes.get_last_error() == _winapi.ERROR_ALREADY_EXISTS:
            native.close_handle(event)  # another user may have created it, and could set it
        elif event:
            events[event] = signal
    if events:
        threading.Thread(target=_wait_for_events, args=[events], name="stop", daemon=True).start()
    # The launcher that started this interpreter would take it along if it were ended first.
    _set_shutdown_order(_FIRST_SHUTDOWN_LEVEL, 0)
    threading.Thread(target=_run_hidden_window, name="session", daemon=True).start()


def _wait_for_events(events: dict[int, Signal]) -> None:
    handles = list(events)
    while True:
        index = _winapi.WaitForMultipleObjects(handles, False, _winapi.INFINITE)  # noqa: FBT003
        _deliver(events[handles[index]])


def _run_hidden_window() -> None:
    """Receive the messages that announce the end of the session, if there is a desktop."""
    pointer, number = wintypes.LPVOID, ctypes.c_int
    try:
        default = native.declare("user32", "DefWindowProcW", wintypes.LPARAM, *_MESSAGE)
    except OSError:  # Nano Server has no windows
        return
    register = native.declare("user32", "RegisterClassW", wintypes.ATOM, pointer)
    create = native.declare(
        "user32",
        "CreateWindowExW",
        wintypes.HWND,
        *(wintypes.DWORD, wintypes.LPCWSTR, wintypes.LPCWSTR, wintypes.DWORD),
        *[number] * 4,
        *[pointer] * 4,
    )
    receive = native.declare("user32", "GetMessageW", number, pointer, pointer, number, number)
    dispatch = native.declare("user32", "DispatchMessageW", wintypes.LPARAM, pointer)

    def on_message(window: int, kind: int, first: int, second: int) -> int:
        if kind == _WM_ENDSESSION and first:
            _terminate_and_wait()
        if kind == _WM_CLOSE:
            _deliver(Signal.TERMINATE)
            return 0
        return int(default(window, kind, first, second))

    # A top-level window that is never shown. Message-only windows get no broadcasts.
    window_class = _WindowClass(procedure=_WindowProcedure(on_message), name="aeorsync")
    title = f"aeorsync-{os.getpid()}"
    if register(ctypes.byref(window_class)) and create(
        0, window_class.name, title, 0, 0, 0, 0, 0, None, None, None, None
    ):
        message = ctypes.byref(wintypes.MSG())
        while receive(message, None, 0, 0) > 0:
            dispatch(message)
