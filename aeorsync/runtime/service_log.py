"""Writes and reads the log of a service whose manager keeps none. Only the user can read it.

$XDG_STATE_HOME/aeorsync/services/NAME.log      moved to NAME.log.1 when it is full
"""

import faulthandler
import io
import os
import threading
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final

from aeorsync.core.internal_files import SERVICE_LOG_HEADER
from aeorsync.runtime import durable
from aeorsync.runtime.clock import SystemClock, format_exact_time
from aeorsync.system import files
from aeorsync.system.interface.services import ServiceDefinition, ServiceManager

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

_MAX_LOG_BYTES: Final = 1 << 20
_MAX_LINE_BYTES: Final = 1 << 14
_TAIL_BYTES: Final = 8192
_TAIL_LINES: Final = 8


def log_file(service: ServiceDefinition) -> Path:
    """Return the path of a service's log."""
    return service.state_directory / "services" / f"{service.name}.log"


class BoundedLog:
    """A log file of limited size. A failed write loses only that text, and never raises."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.RLock()  # a signal handler may print
        self._crash_descriptor: int | None = None

    def capture_crashes(self) -> None:
        """From the next `write` on, a native crash of this process appends its traceback."""
        self._crash_descriptor = os.dup(2)
        faulthandler.enable(self._crash_descriptor)

    def write(self, line: bytes) -> None:
        """Append a line, preceded by the time."""
        text = f"{format_exact_time(SystemClock().now_ms())} ".encode() + line.rstrip() + b"\n"
        with self._lock, suppress(OSError):
            try:
                if files.stat(self._path).st_size + len(text) > _MAX_LOG_BYTES:
                    self._rotate()
            except FileNotFoundError:
                durable.make_private_parent(self._path.parent)
                durable.make_private_parent(self._path)
            with os.fdopen(files.open_to_append(self._path, private=True), "wb") as file:
                if self._crash_descriptor is not None:  # the file changes with each rotation
                    os.dup2(file.fileno(), self._crash_descriptor, inheritable=False)
                is_new = not files.fstat(file.fileno()).st_size
                file.write(SERVICE_LOG_HEADER * is_new + text)

    def copy_from(self, stream: IO[bytes]) -> None:
        """Append the lines of a stream until it ends."""
        with stream:
            while line := stream.readline(_MAX_LINE_BYTES):
                self.write(line)

    def open_stream(self, descriptor: int) -> io.TextIOWrapper:
        """Return a replacement for the standard stream with this descriptor."""
        lines = io.BufferedWriter(_LogLines(self, descriptor))
        return io.TextIOWrapper(lines, "utf-8", "backslashreplace", line_buffering=True)

    def _rotate(self) -> None:
        try:
            files.replace(self._path, f"{self._path}.1")
        except OSError:  # a viewer has one of the files open
            with os.fdopen(files.open_to_update(self._path), "wb") as file:
                file.truncate(0)


class _LogLines(io.RawIOBase):
    """A binary stream that appends to a log."""

    def __init__(self, log: BoundedLog, descriptor: int) -> None:
        self._log = log
        self._descriptor = descriptor

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def write(self, data: ReadableBuffer) -> int:
        written = bytes(data)
        for line in filter(None, written.splitlines()):
            self._log.write(line[:_MAX_LINE_BYTES])
        return len(written)


class ManagerWithLogFile(ServiceManager):
    """A service manager whose services write to their `log_file`."""

    def log_location(self, service: ServiceDefinition) -> str:
        """Return the path of the log."""
        return str(log_file(service))

    def read_log_tail(self, service: ServiceDefinition, since_ms: int) -> str:
        """Return the last lines of the log, without their times."""
        lines = []
        with suppress(OSError), files.open_reader(log_file(service)) as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - _TAIL_BYTES))
            for line in log.read().decode(errors="replace").splitlines():
                with suppress(ValueError):  # the header, or an incomplete first line
                    day, clock, text = line.split(" ", 2)
                    if datetime.fromisoformat(f"{day} {clock}").timestamp() * 1000 >= since_ms:
                        lines.append(text)
        return "\n".join(lines[-_TAIL_LINES:])
