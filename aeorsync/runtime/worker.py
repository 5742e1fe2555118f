"""Runs slow and risky work, such as reading users' documents and images, in another process.

A worker has a low priority, and limits on its memory and processor time. If a file makes it crash
or hang, that call fails and the next one starts a new process. It is no sandbox.

    request   length (u32)  msgpack [name of a function, [argument, ...], seconds]
    response  length (u32)  msgpack result
"""

import errno
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import msgspec

from aeorsync.errors import UnavailableError
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import processes
from aeorsync.system.interface.files import posix_error

CALL_TIMEOUT_S: Final = 600.0
"""The wall-clock timeout of one call, in seconds."""
CPU_LIMIT_S: Final = 30.0
"""The CPU time limit of one call, in seconds. On a busy machine this may take minutes."""
MEMORY_LIMIT: Final = 1 << 30
"""The memory limit of a worker, in bytes."""
_LENGTH_PREFIX_SIZE: Final = 4
_PIECE: Final = 1 << 20
_LOCK_POLL_S: Final = 0.02
_EXIT_TIMEOUT_S: Final = 5.0
_MAX_STDERR_CHARS: Final = 300
_clock: Final = SystemClock()


def _encode_frame(message: object) -> bytes:
    """Encode a message with a length prefix."""
    data = msgspec.msgpack.encode(message)
    return len(data).to_bytes(_LENGTH_PREFIX_SIZE) + data


class WorkerExitedError(UnavailableError):
    """The worker exited or was killed during a call. The next call starts a new process."""


class WorkerProcess:
    """A handle to a worker process. Thread-safe, with one call at a time."""

    def __init__(self, module: str, *arguments: str) -> None:
        """Initialize the handle without starting the ``module``, which must call `serve`."""
        # -P keeps the working directory off the import path.
        self._command = [sys.executable, "-P", "-m", module, *arguments]
        self._process: subprocess.Popen[bytes] | None = None
        self._stderr_fd = -1
        """The read end of the process's stderr pipe."""
        self._has_begun = False
        self._lock = threading.RLock()
        self.is_closed = False  # whether the worker was closed permanently

    @property
    def has_exited(self) -> bool:
        """Whether something has ended the process since the last call."""
        return (process := self._process) is not None and process.poll() is not None

    def call(
        self,
        name: str,
        *arguments: object,
        timeout_s: float = CALL_TIMEOUT_S,
        work_s: float = CPU_LIMIT_S,
    ) -> Any:  # noqa: ANN401
        """Call a function of the worker, with a timeout and a CPU time limit.

        Raises `WorkerExitedError` if the process crashed or timed out.
        """
        with self._lock:
            process = self._get_or_start_process()
            try:
                response = _exchange(process, _encode_frame((name, arguments, work_s)), timeout_s)
            except OSError as error:
                if isinstance(error, ConnectionError):  # exiting: let it write its error
                    with suppress(subprocess.TimeoutExpired):
                        process.wait(_EXIT_TIMEOUT_S)
                had_begun, stderr_output = self._has_begun, self.stop()
                if stderr_output and not had_begun:
                    raise WorkerExitedError(
                        f"its process does not start: {stderr_output}"
                    ) from error
                raise WorkerExitedError(
                    f"{error} ({stderr_output})" if stderr_output else str(error)
                ) from error
            self._has_begun = True
            return msgspec.msgpack.decode(response)

    def stop(self) -> str:
        """Stop the process. Unfinished work is redone later.

        Returns the last line of its stderr, if it exited by itself.
        """
        with self._lock:
            process, self._process = self._process, None
            if process is None:
                return ""
            process.kill()
            process.communicate()
            with os.fdopen(self._stderr_fd, "rb") as stderr_output:
                lines = stderr_output.read().decode(errors="replace").split("\n")
            return next(
                (line.strip()[:_MAX_STDERR_CHARS] for line in lines[::-1] if line.strip()), ""
            )

    def close(self) -> None:
        """Stop the process permanently. A call in progress fails."""
        self.is_closed = True
        while not self._lock.acquire(timeout=_LOCK_POLL_S):
            if (process := self._process) is not None:
                process.kill()
        try:
            self.stop()
        finally:
            self._lock.release()

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Stop the process, and start no other within the block."""
        with self._lock:
            self.stop()
            yield

    def _get_or_start_process(self) -> subprocess.Popen[bytes]:
        if self.is_closed:
            raise WorkerExitedError("this node is shutting down")
        if self._process is None:
            self._has_begun = False
            self._process, self._stderr_fd = processes.start_worker(self._command)
        return self._process


def serve(handle: Callable[[str, list[Any]], object]) -> None:
    """Answer calls until the input is closed. This is the main function of a worker."""
    processes.limit_worker(MEMORY_LIMIT)  # the node handles Ctrl-C and stops this process
    # Redirect stdout, so that output from libraries cannot corrupt the responses.
    calls, responses = sys.stdin.buffer, os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    while head := calls.read(_LENGTH_PREFIX_SIZE):
        name, arguments, work_s = msgspec.msgpack.decode(calls.read(int.from_bytes(head)))
        processes.set_cpu_time_limit(work_s)
        responses.write(_encode_frame(handle(name, arguments)))
        responses.flush()
        processes.set_cpu_time_limit(0)


def _exchange(process: subprocess.Popen[bytes], message: bytes, timeout_s: float) -> bytes:
    """Send a request and return the response.

    Raises `OSError` if the process has exited or does not respond in time.
    """
    assert process.stdin is not None  # noqa: S101  # for the type checker
    rest = memoryview(message)
    while rest:
        try:
            rest = rest[process.stdin.write(rest[:_PIECE]) or 0 :]
        except OSError as error:  # Windows reports a closed pipe as EINVAL
            raise posix_error(errno.EPIPE) from error
    until = _clock.monotonic() + timeout_s
    return _receive(process, int.from_bytes(_receive(process, _LENGTH_PREFIX_SIZE, until)), until)


def _receive(process: subprocess.Popen[bytes], size: int, until: float) -> bytes:
    data = bytearray()
    while len(data) < size:
        timeout_s = max(0.0, until - _clock.monotonic())
        try:
            piece = processes.read_from_worker(process, size - len(data), timeout_s)
        except TimeoutError:
            text = "it took too long"
            raise TimeoutError(text) from None
        if not piece:
            text = "it made the reader crash, or took too much time or memory"
            raise ConnectionResetError(text)
        data += piece
    return bytes(data)
