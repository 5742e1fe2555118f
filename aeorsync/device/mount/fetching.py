"""Fetches ranges of blocks from the server, and turns every failure into ``EIO``.

A program that reads a file cannot be told to try later, so a fetch fails after `SILENCE_S` seconds
without progress. The kernel then repeats the read, so fetches fail at once for a moment.

In a private folder, opening a download is expensive. It stays open for the next range.
"""

import asyncio
import errno
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from aeorsync.client.base import BaseClient
from aeorsync.client.calls.reads import Download
from aeorsync.core.private.seals import strip_mark
from aeorsync.device.mount.cache import BLOCK_SIZE, block_length
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    CorruptError,
    ForgedError,
    NotFoundError,
    PreconditionError,
)
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import MIB

SILENCE_S = 8.0
FAIL_AT_ONCE_S = 1.5
_CHECKS_PER_SILENCE: Final = 16
_MAX_HIDDEN_PROGRESS_S: Final = 300.0
"""How long a private download may take for one batch of pieces while the server responds."""
_MAX_IDLE_DOWNLOADS: Final = 6
"""Each can hold about 8 MiB."""
_LARGE_PRIVATE_SIZE: Final = 3 * MIB
"""A smaller private file is fetched whole when it is opened."""

log = get_logger(__name__)

Connect = Callable[[], Awaitable[BaseClient]]
BlockSink = Callable[[int, bytes], None]


class RemoteFile(msgspec.Struct, frozen=True):
    """One version of a file on the server."""

    path: str
    version: str
    content: bytes
    """The hash of the whole file."""
    size: int
    snapshot: str | None = None
    """If set, the file is read from this snapshot instead of by its version."""


class _OpenDownload(NamedTuple):
    client: BaseClient
    download: Download
    stack: AsyncExitStack


class Source:
    """The state that successive fetches of one content share."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()  # for the download of a private file


class _Attempt:
    """What is known about the progress of one fetch."""

    def __init__(self, next_block: int) -> None:
        self.next_block = next_block
        self.download: Download | None = None
        self.progress_at = loop_time()


def read_error(file: RemoteFile, cause: str) -> OSError:
    """Log why a file cannot be read, and return the error for the reading program."""
    log.warning("cannot read a file", path=file.path, cause=cause)
    return OSError(errno.EIO, cause, file.path)


class Fetcher:
    """Fetches blocks with the client that ``connect`` returns."""

    def __init__(self, connect: Connect) -> None:
        self._connect = connect
        self._idle: dict[Source, _OpenDownload] = {}  # least recently used first
        self._fails_until = 0.0
        self._failure = ""
        self._heard_at = 0.0

    async def fetch(
        self,
        source: Source,
        file: RemoteFile,
        numbers: range,
        slots: asyncio.Semaphore,
        sink: BlockSink,
    ) -> None:
        """Pass each block to ``sink`` as it arrives, holding one of ``slots`` meanwhile.

        Raises:
            OSError: ``EIO`` if the fetch failed. Errors of ``sink`` pass through.
        """
        attempt = _Attempt(numbers.start)
        self._raise_if_just_failed(file)
        try:
            async with asyncio.timeout(SILENCE_S):
                client = await self._connect()
            async with source.lock if client.is_private else AsyncExitStack(), slots:
                self._raise_if_just_failed(file)
                attempt = _Attempt(numbers.start)
                async with asyncio.timeout(SILENCE_S) as timer:
                    watcher = asyncio.create_task(self._extend_deadline(timer, client, attempt))
                    try:
                        if client.is_private:
                            await self._fetch_private(source, client, file, numbers, attempt, sink)
                        else:
                            await self._fetch_plain(client, file, numbers, attempt, sink)
                    finally:
                        watcher.cancel()
        except (AeorError, TimeoutError) as error:
            cause = str(error) or f"the server sent nothing for {SILENCE_S:g} s"
            now = loop_time()
            if now - attempt.progress_at > SILENCE_S / 3:
                self._fails_until, self._failure = now + FAIL_AT_ONCE_S, cause
            raise read_error(file, cause) from error

    async def release(self, source: Source) -> None:
        """Close the download that was kept open for a source."""
        if (idle := self._idle.pop(source, None)) is not None:
            await idle.stack.aclose()

    async def close(self) -> None:
        """Close all downloads that were kept open."""
        while self._idle:
            await self.release(next(iter(self._idle)))

    def _raise_if_just_failed(self, file: RemoteFile) -> None:
        if loop_time() < self._fails_until:
            raise read_error(file, self._failure)

    async def _extend_deadline(
        self, timer: asyncio.Timeout, client: BaseClient, attempt: _Attempt
    ) -> None:
        """Move the deadline for as long as the fetch makes progress.

        A private download shows progress only after megabytes. In between, a slow line is told
        from a silent server by whether the server responds to anything else.
        """
        position = None
        while True:
            await asyncio.sleep(SILENCE_S / _CHECKS_PER_SILENCE)
            if attempt.download is not None and attempt.download.at != position:
                position, attempt.progress_at = attempt.download.at, loop_time()
            alive_at = attempt.progress_at
            if client.is_private and loop_time() - alive_at < _MAX_HIDDEN_PROGRESS_S:
                if loop_time() - max(alive_at, self._heard_at) > SILENCE_S / 8:
                    with suppress(AeorError):
                        await client.exists("/")
                        self._heard_at = loop_time()
                alive_at = max(alive_at, self._heard_at)
            if not timer.expired():
                timer.reschedule(alive_at + SILENCE_S)

    async def _fetch_plain(
        self,
        client: BaseClient,
        file: RemoteFile,
        numbers: range,
        attempt: _Attempt,
        sink: BlockSink,
    ) -> None:
        start, stop = numbers.start * BLOCK_SIZE, min(numbers.stop * BLOCK_SIZE, file.size)
        opened = await _open_any_version(client, file, start, stop)
        async with opened.stack:
            await self._read_blocks(opened.download, file, numbers, attempt, sink)

    async def _fetch_private(
        self,
        source: Source,
        client: BaseClient,
        file: RemoteFile,
        numbers: range,
        attempt: _Attempt,
        sink: BlockSink,
    ) -> None:
        async def read_from(opened: _OpenDownload) -> None:
            try:
                await opened.download.seek(attempt.next_block * BLOCK_SIZE)
                await self._read_blocks(opened.download, file, numbers, attempt, sink)
            except Exception:
                await opened.stack.aclose()
                raise
            except asyncio.CancelledError:
                self._idle[source] = opened
                await opened.download.close()  # it restarts on the next read
                raise
            self._idle[source] = opened

        try:
            if source in self._idle and self._idle[source].client is client:
                with suppress(AeorError):  # the file may have been renamed since it was opened
                    return await read_from(self._idle.pop(source))
            await self.release(source)
            return await read_from(await _open_private(client, file))
        finally:
            while len(self._idle) > _MAX_IDLE_DOWNLOADS:
                await self.release(next(iter(self._idle)))

    async def _read_blocks(
        self,
        download: Download,
        file: RemoteFile,
        numbers: range,
        attempt: _Attempt,
        sink: BlockSink,
    ) -> None:
        attempt.download = download
        for number in range(attempt.next_block, numbers.stop):
            length = block_length(file.size, number)
            data = await download.read(length)
            if len(data) != length:
                raise CorruptError("the server sent fewer bytes than the file has")
            attempt.next_block = number + 1
            attempt.progress_at = self._heard_at = loop_time()
            sink(number, data)


async def _open_private(client: BaseClient, file: RemoteFile) -> _OpenDownload:
    """Open a private file at its end, because one opened at 0 begins by fetching megabytes."""
    if file.snapshot is None and file.size > _LARGE_PRIVATE_SIZE:
        # Only the current version lists its pieces; any other is read once to find them.
        with suppress(
            BadRequestError, CorruptError, ForgedError, NotFoundError, PreconditionError
        ):
            return await _open(client, file, file.size, None, is_current=True)
    return await _open_any_version(client, file, file.size, None)


async def _open_any_version(
    client: BaseClient, file: RemoteFile, start: int, stop: int | None
) -> _OpenDownload:
    """Open a file's version, or another one with its content.

    After a deletion or a rename, the history of the path has the content under a new version id.
    """
    try:
        return await _open(client, file, start, stop)
    except NotFoundError:
        if file.snapshot is not None:
            raise
        for version in (await client.history(file.path)).versions:
            if version.content_hash == file.content.hex():
                kept = replace(file, path=version.path or file.path, version=version.id)
                return await _open(client, kept, start, stop)
        raise


async def _open(
    client: BaseClient, file: RemoteFile, start: int, stop: int | None, *, is_current: bool = False
) -> _OpenDownload:
    version = None if is_current or file.snapshot is not None else strip_mark(file.version)
    async with AsyncExitStack() as stack:
        download = await stack.enter_async_context(
            client.open(file.path, start=start, stop=stop, version=version, snapshot=file.snapshot)
        )
        if (download.entry.content_hash, download.entry.size) != (file.content.hex(), file.size):
            raise CorruptError("the server sent other content than that of the listed version")
        return _OpenDownload(client, download, stack.pop_all())
