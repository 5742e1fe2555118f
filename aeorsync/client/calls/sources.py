"""Opens the source of an upload as a sequentially readable file.

source                           read                     can be rewound
------                           ----                     --------------
bytes-like object                as is                    yes
file name or Path                with its mtime and mode  yes
open file with ``read``          from its position        if it is seekable
iterable or generator of bytes   piece by piece           no
asynchronous iterable or file    on the event loop        no
"""

import asyncio
import inspect
import io
import os
import stat
from collections.abc import (
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Iterator,
)
from contextlib import contextmanager
from os import PathLike
from pathlib import Path
from typing import Any, BinaryIO, Final, Protocol

from aeorsync.core.modes import missing_read_bits
from aeorsync.errors import StaleError
from aeorsync.runtime import blocking
from aeorsync.system import files, terminal, volumes
from aeorsync.wire.limits import MIB

Source = (
    bytes
    | bytearray
    | memoryview
    | str
    | PathLike[str]
    | BinaryIO
    | Iterable[bytes]
    | AsyncIterable[bytes]
)
"""The source of an upload: bytes, a local file name, an open file or an iterable of bytes."""
_END: Final = object()
"""Sentinel for an exhausted iterator."""
_CANCEL_POLL_S: Final = 0.2
"""How often a thread that waits for an idle source checks for cancellation, in seconds."""
_PIPE_BYTES: Final = 1 << 16
_has_modes_by_device: Final[dict[int, bool]] = {}


class _Readable(Protocol):
    def read(self, size: int, /) -> bytes:
        """Read at most ``size`` bytes. Return empty bytes at the end."""


class LocalFile:
    """The source of an upload, as an open file."""

    def __init__(
        self, file: _Readable, facts: os.stat_result | None, name: str, size: int | None = None
    ) -> None:
        self._file = file
        self.file_stat = facts  # None if the source is not a file on disk
        self._name = name
        self.size = size if facts is None else facts.st_size  # None if unknown
        self._bytes_read = 0
        self._start = _seekable_position(file)

    def read(self, size: int) -> bytes:
        """Return ``size`` bytes, fewer only at the end. Blocking."""
        pieces: list[bytes] = []
        # None is not end of file. A non-blocking file returns it when no data is available yet.
        while size > 0 and ((piece := self._file.read(size)) or piece is None):
            blocking.raise_if_cancelled()
            pieces.append(_require_bytes(piece, self._name))
            size -= len(piece)
            self._bytes_read += len(piece)
        return b"".join(pieces)

    def rewind(self) -> bool:
        """Rewind to the start and return whether that was possible. Blocking."""
        if self._start is None:
            return False
        self._file.seek(self._start)  # type: ignore[attr-defined]  # the file is seekable
        self._bytes_read = 0
        return True

    def has_mode(self) -> bool:
        """Whether the source has permission bits. On Windows, all files show a default mode."""
        if self.file_stat is None:
            return False
        mode, device = self.file_stat.st_mode, self.file_stat.st_dev
        if mode & stat.S_IXUSR or missing_read_bits(mode):
            return True
        if device not in _has_modes_by_device:
            volume = volumes.capabilities(self._file.fileno())  # type: ignore[attr-defined]  # a file on disk
            _has_modes_by_device[device] = not volume.ignores_modes
        return _has_modes_by_device[device]

    def require_unchanged(self) -> None:
        """Check that the file was not changed while it was read. Blocking.

        Raises:
            StaleError: It was changed.
        """
        if self.file_stat is None:
            return
        now = files.fstat(self._file.fileno())  # type: ignore[attr-defined]  # a file on disk
        if (
            _change_signature(now) != _change_signature(self.file_stat)
            or self._bytes_read != now.st_size
        ):
            error = StaleError(
                f"{self._name} changed while it was read; nothing was stored: try again when "
                "no program is writing to it"
            )
            error.details["path"] = self._name
            raise error


@contextmanager
def open_source(source: Source) -> Iterator[LocalFile]:
    """Open a source for reading. A file that the caller opened is left open afterward.

    Raises:
        TypeError: The source is not readable or yields text.
        OSError: The local file cannot be opened.
    """
    if isinstance(source, str | PathLike):
        with _open_path(source) as file:
            file_stat = files.fstat(file.fileno())
            # A pipe has no size, and can be read only once.
            known = file_stat if stat.S_ISREG(file_stat.st_mode) else None
            yield LocalFile(_cancellable(file), known, str(source))
    elif (read := getattr(source, "read", None)) is not None:
        if inspect.iscoroutinefunction(read):
            yield LocalFile(
                _IteratorReader(_blocking_iterator(_read_pieces(read))), None, "the stream"
            )
        else:
            yield LocalFile(_cancellable(source), None, "the stream")  # type: ignore[arg-type]  # it has `read`
    elif isinstance(source, AsyncIterable):
        yield LocalFile(_IteratorReader(_blocking_iterator(aiter(source))), None, "the iterator")
    elif (body := _as_bytes(source)) is not None:
        yield LocalFile(io.BytesIO(body), None, "the bytes", len(body))
    elif isinstance(source, Iterable):
        yield LocalFile(_IteratorReader(iter(source)), None, "the iterator")
    else:
        kind = type(source).__name__
        raise TypeError(
            f"expected bytes, a Path, a binary file or an iterable of bytes, not {kind}"
        )


def _open_path(source: str | PathLike[str]) -> BinaryIO:
    try:
        return files.open_reader(Path(source))
    except FileNotFoundError as error:
        if isinstance(source, str):
            error.add_note(
                "A string is treated as a file name. To store the text itself, pass text.encode()."
            )
        raise


def _cancellable(file: _Readable) -> _Readable:
    """Wrap a pipe or terminal so that a blocked read can be cancelled.

    Only plain files are wrapped, because a file that wraps another may end while its descriptor
    has no data.
    """
    raw = file.raw if type(file) is io.BufferedReader else file
    if type(raw) is not io.FileIO or not terminal.may_block(raw):
        return file
    read = getattr(file, "read1", file.read)

    def piece() -> bytes:
        while not terminal.wait_for_input(raw.fileno(), _CANCEL_POLL_S):
            blocking.raise_if_cancelled()
        return read(_PIPE_BYTES)

    return _IteratorReader(iter(piece, b""))


def _as_bytes(source: object) -> bytes | None:
    try:
        return memoryview(source).tobytes()  # type: ignore[arg-type]  # a type probe
    except TypeError:
        return None


def _seekable_position(file: object) -> int | None:
    """Return the position of a file, or None if the file is not seekable."""
    seekable = getattr(file, "seekable", None)
    return file.tell() if seekable is not None and seekable() else None  # type: ignore[attr-defined]


def _require_bytes(piece: object, name: str) -> bytes:
    if isinstance(piece, bytes):
        return piece
    if isinstance(piece, str):
        raise TypeError(f"{name} yields text; open it in binary mode, or encode it")
    body = _as_bytes(piece)
    if body is None:
        raise TypeError(f"{name} yields {type(piece).__name__}, not bytes")
    return body


def _change_signature(file_stat: os.stat_result) -> tuple[int, int, int]:
    return file_stat.st_size, file_stat.st_mtime_ns, file_stat.st_ino


class _IteratorReader:
    """A blocking file-like reader over an iterator of bytes."""

    def __init__(self, pieces: Iterator[object]) -> None:
        self._pieces = pieces
        self._rest = memoryview(b"")

    def read(self, size: int, /) -> bytes:
        """Read at most ``size`` bytes. Return empty bytes at the end."""
        while not self._rest:
            piece = next(self._pieces, _END)
            if piece is _END:
                return b""
            self._rest = memoryview(_require_bytes(piece, "the iterator"))
        piece, self._rest = self._rest[:size], self._rest[size:]
        return bytes(piece)


async def _read_pieces(read: Callable[[int], Awaitable[bytes]]) -> AsyncIterator[bytes]:
    while (piece := await read(MIB)) or piece is None:
        yield piece


def _blocking_iterator(source: AsyncIterator[Any]) -> Iterator[object]:
    """Return a blocking iterator that lets other threads consume an asynchronous one."""
    loop = asyncio.get_running_loop()

    def items() -> Iterator[object]:
        while (item := _wait_for(_next_or_end(source), loop)) is not _END:
            yield item

    return items()


async def _next_or_end(source: AsyncIterator[Any]) -> object:
    return await anext(source, _END)


def _wait_for(work: Any, loop: asyncio.AbstractEventLoop) -> object:  # noqa: ANN401  # a coroutine
    future = asyncio.run_coroutine_threadsafe(work, loop)
    while True:
        try:
            return future.result(_CANCEL_POLL_S)
        except TimeoutError:
            if future.done():
                raise
            try:
                blocking.raise_if_cancelled()
            except asyncio.CancelledError:
                future.cancel()
                raise
