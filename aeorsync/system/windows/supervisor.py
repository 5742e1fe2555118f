"""Runs a service without a window, logs its output, and restarts it after a crash.

Windows offers this only to administrators, so one supervising process per service does it. Its
files are in the ``services`` directory of the state directory, which only the user can read:

    NAME.json    the definition; its path is the supervisor's only argument
    NAME.lock    locked while the supervisor runs; contains its process ID
    NAME.log     the output; see `runtime.service_log`
"""

import ctypes
import json
import os
import subprocess
import sys
import threading
import time
from ctypes import wintypes
from pathlib import Path
from typing import Final, NamedTuple, Self

from aeorsync.runtime import durable
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.service_log import BoundedLog
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.interface.processes import Signal
from aeorsync.system.windows import files, locks, native, processes, security

assert sys.platform == "win32"  # noqa: S101 - for the type checker

STOP_TIMEOUT_S: Final = 60
"""How long a service may take to finish its writes before it is killed."""
_RESTART_PAUSES_S: Final = (1, 2, 5, 10, 30, 60)
_HEALTHY_RUN_S: Final = 60
"""After a run of this length, the pauses begin again with the shortest."""
_POLL_S: Final = 0.1
_LOCK_ATTEMPTS: Final = 10
"""A command that checks whether the service runs holds the lock for a moment."""

_POINTER: Final = wintypes.LPVOID
_create_environment: Final = native.declare(
    "userenv", "CreateEnvironmentBlock", wintypes.BOOL, _POINTER, wintypes.HANDLE, wintypes.BOOL
)
_destroy_environment: Final = native.declare(
    "userenv", "DestroyEnvironmentBlock", wintypes.BOOL, _POINTER
)


class StoredDefinition(NamedTuple):
    """The content of ``NAME.json``; see `ServiceDefinition`."""

    arguments: list[str]
    variables: dict[str, str]
    final_exit_codes: list[int]
    prints_secrets: bool

    @classmethod
    def read(cls, file: Path) -> Self:
        """Read a definition. Raises `OSError`, or `ValueError` if it is damaged."""
        with files.open_reader(file) as reader:
            stored = json.load(reader)
        try:
            return cls(
                [str(word) for word in stored["arguments"]],
                {name: str(value) for name, value in stored["variables"].items()},
                [int(code) for code in stored["final_exit_codes"]],
                bool(stored["prints_secrets"]),
            )
        except (LookupError, TypeError, AttributeError) as error:
            raise ValueError("it is not the definition of a service") from error

    def write(self, file: Path) -> None:
        """Store the definition durably."""
        durable.make_private_parent(file.parent)
        durable.make_private_parent(file)
        durable.write_atomically(file, json.dumps(self._asdict(), indent=2).encode())


def login_environment() -> dict[str, str]:
    """Return the variables that a program gets at login, without those of the current shell."""
    block = _POINTER()
    with security.open_own_token() as token:
        native.check(_create_environment(ctypes.byref(block), token, 0))
    try:
        variables, address = {}, block.value or 0
        while entry := ctypes.wstring_at(address):
            name, _, value = entry.partition("=")
            if name:
                variables[name.upper()] = value
            address += len(entry.encode("utf-16-le", "surrogatepass")) + 2
        return variables
    finally:
        _destroy_environment(block)


def program_command() -> list[str]:
    """Return the words that run this program with the console interpreter, from anywhere."""
    python = Path(sys.executable)
    if python.name.lower() == "pythonw.exe":
        python = python.with_name("python.exe")
    return [str(python), "-P", "-m", "aeorsync"]


def find_pid(definition_file: Path) -> int | None:
    """Return the ID of a service's supervisor: None if none runs, and 0 while it starts."""
    try:
        lock = locks.open_lock_file(definition_file.with_suffix(".lock"), create=False)
    except FileNotFoundError:
        return None
    try:
        if locks.try_lock(lock, shared=True):
            locks.unlock(lock)
            return None
        text = files.read_at(lock, 20, 0)
        return int(text) if text.isdigit() else 0
    finally:
        os.close(lock)


def supervise(definition_file: Path) -> int:
    """Run a service until it is stopped or cannot succeed, and return the exit code."""
    definition_file = definition_file.absolute()
    log, is_stopping = BoundedLog(definition_file.with_suffix(".log")), threading.Event()
    try:
        definition = StoredDefinition.read(definition_file)
        with (
            FileDescriptor(locks.open_lock_file(definition_file.with_suffix(".lock"))) as lock,
            processes.handle_signal(Signal.TERMINATE, is_stopping.set),
        ):
            if not _take_lock(lock):
                return 0  # it runs already, for example from another session
            os.chdir(Path.home())  # a process keeps its directory from being renamed
            return _run_until_final_exit(definition, log, is_stopping)
    except (OSError, ValueError) as error:
        log.write(f"cannot run the service: {error}".encode(errors="replace"))
        return 1


def _take_lock(lock: int) -> bool:
    for _ in range(_LOCK_ATTEMPTS):
        if locks.try_lock(lock):
            os.ftruncate(lock, 0)
            files.write_at(lock, [b"%d" % os.getpid()], 0)
            return True
        time.sleep(_POLL_S)
    return False


def _run_until_final_exit(
    definition: StoredDefinition, log: BoundedLog, is_stopping: threading.Event
) -> int:
    clock, failures = SystemClock(), 0
    while not is_stopping.is_set():
        started_at = clock.monotonic()
        log.write(f"starting: aeorsync {' '.join(definition.arguments)}".encode(errors="replace"))
        try:
            code = _run_once(definition, log, is_stopping)
        except OSError as error:  # for example during an upgrade
            log.write(f"cannot start: {error}".encode(errors="replace"))
            code = 1
        if is_stopping.is_set():
            break
        if code in {0, *definition.final_exit_codes}:
            log.write(b"exited with code %d; a restart would not help" % code)
            return code
        failures = 0 if clock.monotonic() - started_at > _HEALTHY_RUN_S else failures
        pause = _RESTART_PAUSES_S[min(failures, len(_RESTART_PAUSES_S) - 1)]
        failures += 1
        log.write(b"exited with code %d; restarting in %d s" % (code, pause))
        is_stopping.wait(pause)
    log.write(b"stopped")
    return 0


def _run_once(definition: StoredDefinition, log: BoundedLog, is_stopping: threading.Event) -> int:
    child = processes.ChildInJob(
        [*program_command(), *definition.arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL if definition.prints_secrets else subprocess.PIPE,
        stderr=subprocess.PIPE,
        env=login_environment() | definition.variables | {"PYTHONUNBUFFERED": "1"},
    )
    readers = [
        threading.Thread(target=log.copy_from, args=[stream], daemon=True)
        for stream in (child.stdout, child.stderr)
        if stream is not None
    ]
    for reader in readers:
        reader.start()
    while child.poll() is None and not is_stopping.wait(5 * _POLL_S):
        pass
    processes.stop_child(child)
    try:
        child.wait(STOP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        child.kill()
    for reader in readers:
        reader.join(10 * _POLL_S)
    return child.wait()
