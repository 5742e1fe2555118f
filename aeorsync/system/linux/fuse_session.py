"""Reads FUSE requests on the event loop, and sends exactly one reply to each that expects one."""

import asyncio
import errno
import os
from functools import partial
from typing import Any, Final

from aeorsync.runtime.log import get_logger
from aeorsync.system.interface.fuse import FileSystem
from aeorsync.system.linux.fuse_messages import (
    MAX_REQUEST_BYTES,
    NUMBER,
    REPLY_HEADER,
    REQUEST_HEADER,
    Opcode,
)
from aeorsync.system.linux.fuse_operations import OPERATIONS, Operation, Request

REQUESTS_PER_TURN: Final = 16
"""How many requests are answered before the event loop's other work gets a turn."""
INTERRUPT_DELAY_S: Final = 0.5
"""Few programs expect ``EINTR`` from a file system, so a quick call is allowed to finish."""

_DISCONNECTED: Final = (errno.ENODEV, errno.ECONNABORTED)
_log = get_logger(__name__)


class Session:
    """A connection to the kernel. It owns the descriptor."""

    def __init__(self, descriptor: int, file_system: FileSystem) -> None:
        os.set_blocking(descriptor, False)
        self._descriptor = descriptor
        self._file_system = file_system
        self._loop = asyncio.get_running_loop()
        self._buffer = memoryview(bytearray(MAX_REQUEST_BYTES))
        self._tasks: dict[int, asyncio.Future[Any]] = {}
        self._interrupted: set[int] = set()
        self._closed = asyncio.Event()
        self._failure: OSError | None = None

    @property
    def is_closed(self) -> bool:
        """Whether the connection has ended."""
        return self._closed.is_set()

    async def serve(self) -> None:
        """Answer requests until the connection ends. No call is still running afterward."""
        try:
            if not self.is_closed:
                self._loop.add_reader(self._descriptor, self._read_requests)
            await self._closed.wait()
        finally:
            if not self.is_closed:
                self._stop()
            if self._tasks:
                await asyncio.wait(self._tasks.values())
        if self._failure is not None:
            raise self._failure

    def close(self) -> None:
        """End the connection. The kernel then fails all waiting and later requests."""
        if not self.is_closed:
            self._stop()
            self._closed.set()
            os.close(self._descriptor)

    def _stop(self) -> None:
        self._loop.remove_reader(self._descriptor)
        for request_id in self._tasks.keys() - self._interrupted:
            self._tasks[request_id].cancel()

    def _read_requests(self) -> None:
        for _ in range(REQUESTS_PER_TURN):
            try:
                size = os.readv(self._descriptor, (self._buffer,))
            except BlockingIOError, FileNotFoundError:  # the latter: a request was withdrawn
                return
            except OSError as error:
                self._failure = None if error.errno in _DISCONNECTED else error
                size = 0
            if size < REQUEST_HEADER.size:
                self.close()
                return
            self._dispatch(size)

    def _dispatch(self, size: int) -> None:
        _, opcode, request_id, node, pid = REQUEST_HEADER.unpack_from(self._buffer)
        body = self._buffer[REQUEST_HEADER.size : size]
        operation = OPERATIONS.get(opcode)
        if operation is None:
            if opcode == Opcode.INTERRUPT:
                self._interrupt(body)
            else:
                self._send(request_id, errno.ENOSYS)
            return
        try:
            result = operation.call(self._file_system, Request(node, pid, body))
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 - logged or replied
            number = _error_number(error)
            if operation.encode is not None:
                self._send(request_id, number)
            return
        if not hasattr(result, "__await__"):
            self._reply(request_id, operation, result)
            return
        if opcode == Opcode.WRITE:  # the task keeps the buffer that holds its data
            self._buffer = memoryview(bytearray(MAX_REQUEST_BYTES))
        task = self._tasks[request_id] = asyncio.ensure_future(result)
        task.add_done_callback(partial(self._finish, request_id, operation))

    def _interrupt(self, body: memoryview) -> None:
        """Cancel a request's task. The kernel sends this only after the request itself."""
        request_id = NUMBER.unpack_from(body)[0] if len(body) >= NUMBER.size else None
        if request_id in self._tasks and request_id not in self._interrupted:
            self._interrupted.add(request_id)
            self._loop.call_later(INTERRUPT_DELAY_S, self._tasks[request_id].cancel)

    def _finish(self, request_id: int, operation: Operation, task: asyncio.Future[Any]) -> None:
        del self._tasks[request_id]
        was_interrupted = request_id in self._interrupted
        self._interrupted.discard(request_id)
        if task.cancelled():
            # Programs repeat a call after EINTR, so only an interruption may cause it.
            self._send(request_id, errno.EINTR if was_interrupted else errno.EIO)
        elif (error := task.exception()) is not None:
            self._send(request_id, _error_number(error))
        else:
            self._reply(request_id, operation, task.result())

    def _reply(self, request_id: int, operation: Operation, result: object) -> None:
        if operation.encode is None:
            return
        try:
            if self._send(request_id, 0, operation.encode(result)):
                return
        except Exception as error:  # noqa: BLE001 - logged
            self._send(request_id, _error_number(error))
        try:
            operation.undo(self._file_system, result)
        except Exception:  # noqa: BLE001 - logged
            _log.exception("could not release the result of a failed file system call")

    def _send(self, request_id: int, error_number: int, body: bytes | memoryview = b"") -> bool:
        """Send a reply, and return whether the kernel accepted it."""
        if self._closed.is_set():
            return False
        header = REPLY_HEADER.pack(REPLY_HEADER.size + len(body), -error_number, request_id)
        try:
            os.writev(self._descriptor, (header, body))
        except OSError as error:
            if error.errno != errno.ENOENT and error.errno not in _DISCONNECTED:
                _log.error("the kernel rejected a reply of the file system", reason=str(error))
            return False
        return True


def _error_number(error: BaseException) -> int:
    """Return the error number for the calling program, and log an unexpected exception."""
    if isinstance(error, OSError) and error.errno and error.errno in errno.errorcode:
        # After ENOSYS, the kernel would skip every later open or fsync and report success.
        return errno.EOPNOTSUPP if error.errno == errno.ENOSYS else error.errno
    _log.error("a file system call failed", exc_info=error)
    return errno.EIO
