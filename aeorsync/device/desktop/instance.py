"""Starts, finds and stops the one desktop process of this user. Blocking.

    $XDG_STATE_HOME/aeorsync/desktop/
        instance.lock    locked for the lifetime of the process
        ready.lock       locked once the process has started completely
        pid              its process ID; valid while ``ready.lock`` is locked
        failure.txt      why it could not start, for a caller that cannot read its output

Locks end with their process, so a crash leaves nothing to clean up.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from aeorsync.config.settings import has_display
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger.lock import is_locked, try_lock_briefly
from aeorsync.errors import AeorError, BusyError
from aeorsync.runtime import clock, durable
from aeorsync.system import desktop, locks, processes
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.interface.processes import Signal

_INSTANCE_LOCK: Final = "instance.lock"
_READY_LOCK: Final = "ready.lock"
_PID_FILE: Final = "pid"
_FAILURE_FILE: Final = "failure.txt"
_POLL_S: Final = 0.1
_MAX_POLLS: Final = 600


class DesktopError(AeorError):
    """The desktop app cannot be started or stopped."""


class AlreadyRunningError(BusyError):
    """This user has a desktop process already."""


def state_file(name: str) -> Path:
    """Return the path of a state file of the desktop app. Its directory may be missing."""
    return app_directory("XDG_STATE_HOME") / "desktop" / name


def write_state_file(name: str, text: str) -> None:
    """Replace a state file, which only this user can read."""
    durable.make_private_parent(state_file(name))
    durable.write_atomically(state_file(name), text.encode(errors="replace"))


def is_installed() -> bool:
    """Whether the packages of the extra ``desktop`` are installed."""
    return all(find_spec(name) for name in ("PySide6", "desktop_notifier"))


def require_installed() -> None:
    """Raise `DesktopError` unless the extra is installed."""
    if not is_installed():
        raise DesktopError(
            "the desktop app is not installed. To add the extra aeorsync[desktop], follow the "
            "steps in docs/guide/desktop.md. Syncing works without it"
        )


def require_display() -> None:
    """Raise `DesktopError` unless there is a display."""
    if not has_display():
        raise DesktopError(
            "there is no display. Run this command in a desktop session, or see the state of "
            "your folders with `aeorsync sync status`"
        )


def is_running() -> bool:
    """Whether the desktop process has started completely."""
    return is_locked(state_file(_READY_LOCK))


@contextmanager
def claim() -> Iterator[None]:
    """Be the only desktop process during the block, or raise `AlreadyRunningError`."""
    durable.make_private_parent(state_file(_INSTANCE_LOCK))
    with _hold_lock(_INSTANCE_LOCK):
        yield


@contextmanager
def mark_running() -> Iterator[None]:
    """Tell other processes during the block that the page is served and signals are handled."""
    write_state_file(_PID_FILE, str(os.getpid()))
    with _hold_lock(_READY_LOCK):
        yield


@contextmanager
def _hold_lock(name: str) -> Iterator[None]:
    with FileDescriptor(locks.open_lock_file(state_file(name))) as handle:
        if not try_lock_briefly(handle):  # `is_locked` holds the lock for a moment
            raise AlreadyRunningError("the desktop app is already running")
        yield


def record_failure(message: str) -> None:
    """Store why this process cannot start, for `start`."""
    with suppress(OSError):
        write_state_file(_FAILURE_FILE, message)


def start() -> None:
    """Start the desktop process in the background, unless it runs. Raises `DesktopError`."""
    if is_running():
        return
    require_installed()
    require_display()
    failure = state_file(_FAILURE_FILE)
    failure.unlink(missing_ok=True)
    processes.start_detached([*desktop.program_command(), "desktop"])
    _wait_until(lambda: is_running() or failure.exists())
    if not is_running():
        with suppress(FileNotFoundError):
            raise DesktopError(failure.read_text("utf-8"))
        raise DesktopError("the desktop app did not start. Run `aeorsync desktop` to see why")


def stop() -> None:
    """Stop the desktop process, if it runs. Raises `DesktopError` if it does not exit."""
    lock = state_file(_INSTANCE_LOCK)
    _wait_until(lambda: is_running() or not is_locked(lock))  # it may be starting
    if not is_running():
        return
    pid = int(state_file(_PID_FILE).read_text("utf-8"))
    with suppress(ProcessLookupError):
        processes.send_signal(pid, Signal.TERMINATE)
    if not _wait_until(lambda: not is_locked(lock)):
        kill = processes.format_kill_command(pid)
        raise DesktopError(f"the desktop app does not respond. End it with {kill}")


def _wait_until(condition: Callable[[], bool]) -> bool:
    for _ in range(_MAX_POLLS):
        if condition():
            return True
        clock.sleep(_POLL_S)
    return False
