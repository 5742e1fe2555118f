"""Starts the process of the index when it is needed, and calls it."""

import os
import select
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from aeorsync.errors import UnavailableError
from aeorsync.runtime.clock import SystemClock

PATIENCE_S: Final = 600.0
"""Seconds that one call may take, however busy the machine is."""
WORK_S: Final = 30.0
"""Seconds of processor time for one call; on a busy machine that may take minutes."""
LENGTH: Final = 4
_PIECE: Final = 1 << 20
_MOMENT_S: Final = 0.02
_ENDS_S: Final = 5.0
_MOST_SAID: Final = 300
_clock: Final = SystemClock()


def frame(message: object) -> bytes:
    """Return a message with its length before it."""
    data = msgspec.msgpack.encode(message)
    return len(data).to_bytes(LENGTH) + data


class LostWorkerError(UnavailableError):
    """The process ended during a call, or had to be ended; the next call starts another."""


class Worker:
    """The process of one index. Safe from any thread; one call at a time."""

    def __init__(self, path: Path) -> None:
        """Start nothing yet; ``path`` is the file of the index."""
        self.path = path
        self._process: subprocess.Popen[bytes] | None = None
        self._said = -1
        """Descriptor of what the process says of errors."""
        self._has_begun = False
        self._file: tuple[int, int] | None = None
        self._lock = threading.RLock()
        self.is_closed = False  # whether it was ended for good

    def call(
        self, name: str, *arguments: object, patience_s: float = PATIENCE_S, work_s: float = WORK_S
    ) -> Any:  # noqa: ANN401
        """Call a method of `search.index.Index`, with so much time, and time of the processor.

        Raises `LostWorkerError` if it crashed, or took too long, and `UnavailableError` if the
        disk refused, and nothing was changed.
        """
        with self._lock:
            process = self._running()
            try:
                answer = _exchange(process, frame((name, arguments, work_s)), patience_s)
            except OSError as error:
                if isinstance(error, ConnectionError):  # it ends, and is just saying why
                    with suppress(subprocess.TimeoutExpired):
                        process.wait(_ENDS_S)
                had_begun, said = self._has_begun, self.stop()
                if said and not had_begun:
                    raise LostWorkerError(f"its process does not start: {said}") from error
                raise LostWorkerError(f"{error} ({said})" if said else str(error)) from error
            self._has_begun = True
            result, refusal = msgspec.msgpack.decode(answer)
            if refusal is not None:
                raise UnavailableError(f"the index of the search cannot be written: {refusal}")
            self._file = self._file or _identity(self.path)
            return result

    def stop(self) -> str:
        """End the process; what it has not finished is done again.

        Returns what it said last, if it ended by itself.
        """
        with self._lock:
            process, self._process = self._process, None
            if process is None:
                return ""
            process.kill()
            process.communicate()
            with os.fdopen(self._said, "rb") as said:
                lines = said.read().decode(errors="replace").split("\n")
            return next((line.strip()[:_MOST_SAID] for line in lines[::-1] if line.strip()), "")

    def close(self) -> None:
        """End the process for good, also during a call, which then fails."""
        self.is_closed = True
        while not self._lock.acquire(timeout=_MOMENT_S):
            if (process := self._process) is not None:
                process.kill()
        try:
            self.stop()
        finally:
            self._lock.release()

    def stop_if_file_is_lost(self) -> None:
        """End a process whose file was removed or replaced, so that the next call begins anew."""
        if self._file is not None and _identity(self.path) != self._file:
            self.stop()
            self._file = None

    def _running(self) -> subprocess.Popen[bytes]:
        if self.is_closed:
            raise LostWorkerError("this node is shutting down")
        if self._process is None:
            # -P: where the node was started has nothing to say about which code runs.
            command = [sys.executable, "-P", "-m", "aeorsync.search.process", str(self.path)]
            self._has_begun = False
            self._said, says = os.pipe()
            os.set_blocking(says, False)  # a library that says much loses it, and goes on
            try:
                self._process = subprocess.Popen(  # noqa: S603  # our own module
                    command,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=says,
                    bufsize=0,
                )
            except BaseException:
                os.close(self._said)
                raise
            finally:
                os.close(says)
        return self._process


def _identity(path: Path) -> tuple[int, int] | None:
    try:
        found = path.stat()
    except FileNotFoundError:
        return None
    return found.st_dev, found.st_ino


def _exchange(process: subprocess.Popen[bytes], message: bytes, patience_s: float) -> bytes:
    """Send a message, and return the answer.

    Raises `OSError` if the process has ended, or does not answer in time.
    """
    assert process.stdin is not None  # noqa: S101  # for the type checker
    assert process.stdout is not None  # noqa: S101
    rest = memoryview(message)
    while rest:
        rest = rest[process.stdin.write(rest[:_PIECE]) or 0 :]
    until = _clock.monotonic() + patience_s
    source = process.stdout.fileno()
    return _receive(source, int.from_bytes(_receive(source, LENGTH, until)), until)


def _receive(source: int, size: int, until: float) -> bytes:
    data = bytearray()
    waiting = select.poll()
    waiting.register(source, select.POLLIN)
    while len(data) < size:
        if not waiting.poll(max(0.0, until - _clock.monotonic()) * 1000):
            text = "it took too long"
            raise TimeoutError(text)
        piece = os.read(source, size - len(data))
        if not piece:
            text = "it made the reader crash, or took too much time or memory"
            raise ConnectionResetError(text)
        data += piece
    return bytes(data)
