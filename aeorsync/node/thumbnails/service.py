"""Makes thumbnails on request, one at a time. The caller has checked the access to the file."""

import asyncio
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.merge import decode_winner
from aeorsync.core.versions import Content
from aeorsync.errors import UnavailableError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.thumbnails.cache import FOLDER_NAME, ThumbnailCache
from aeorsync.runtime import blocking
from aeorsync.runtime.worker import WorkerExitedError, WorkerProcess

SIDES: Final = (512, 1920)
MAX_IMAGE_BYTES: Final = 100_000_000
_SIGNATURES: Final = (b"\xff\xd8\xff", b"\x89PNG", b"GIF8", b"BM")
_HEAD_BYTES: Final = 12
_MAX_FAILURES: Final = 10_000
_TIMEOUT_S: Final = 120.0
_IDLE_TIMEOUT_S: Final = 60.0
"""Seconds without a request after which the worker process is stopped."""

ContentReader = Callable[[Content, int, int], Iterable[bytes | memoryview]]


class Thumbnails:
    """The thumbnails of one node. Blocking and thread-safe, except for `run`.

    A result is a JPEG, or the reason why a file has none.
    """

    def __init__(self, data_folder: Path, has_space: Callable[[], bool]) -> None:
        """``has_space`` tells whether the disk has room that files do not need."""
        self._cache = ThumbnailCache(data_folder / FOLDER_NAME)
        self._has_space = has_space
        self._worker = WorkerProcess("aeorsync.node.thumbnails.render")
        self._lock = threading.Lock()
        # In memory only, because an upgrade or an extra may add a format.
        self._failures = BoundedDict[bytes, str](_MAX_FAILURES)
        self._was_used = False

    def find(self, content: Content, side: int) -> bytes | str | None:
        """Return the result for a content if that takes no decoding, or else None."""
        if content.size > MAX_IMAGE_BYTES:
            return f"it is larger than {MAX_IMAGE_BYTES // 1_000_000} MB"
        return self._failures.get(content.hash) or self._cache.get(_file_name(content, side))

    def make(self, content: Content, side: int, read: ContentReader) -> bytes | str:
        """Return the result for a content, after waiting for the turn of this call."""
        head = b"".join(read(content, 0, min(content.size, _HEAD_BYTES)))
        if not (head.startswith(_SIGNATURES) or head[4:8] == b"ftyp" or head[8:] == b"WEBP"):
            return "it is not a known image"
        generation = self._cache.generation
        with self._lock:  # only one original is in memory
            blocking.raise_if_cancelled()
            if (known := self.find(content, side)) is not None:
                return known
            self._was_used = True
            result = self._render(b"".join(read(content, 0, content.size)), side)
            if isinstance(result, str):
                self._failures[content.hash] = result
            elif self._has_space():
                self._cache.put(_file_name(content, side), result, generation)
            return result

    def _render(self, data: bytes, side: int) -> bytes | str:
        if self._worker.has_exited:  # which is not the fault of this image
            self._worker.stop()
        try:
            result: bytes | str = self._worker.call("render", data, side, timeout_s=_TIMEOUT_S)
        except WorkerExitedError as error:
            if self._worker.is_closed:
                raise
            return error.message
        return result

    def remove_unused(self, repository: Repository) -> None:
        """Remove the thumbnails that no current file has. A restored file gets new ones."""
        with repository.view() as view:
            self._cache.keep_only(
                decode_winner(data).content.hash.hex() for _, data in view.walk()
            )

    def clear(self) -> None:
        """Remove all thumbnails, and keep none of those that are being made."""
        self._cache.clear()

    def close(self) -> None:
        """Stop the worker, even in the middle of an image."""
        self._worker.close()

    async def run(self) -> None:
        """Stop the idle worker, and give up the cache on a full disk; runs until cancelled."""
        while True:
            await asyncio.sleep(_IDLE_TIMEOUT_S)
            was_used, self._was_used = self._was_used, False
            if not was_used:
                await blocking.run(self._worker.stop)
            if not await blocking.run(self._has_space):
                with suppress(UnavailableError):
                    await blocking.run(self.clear)


def _file_name(content: Content, side: int) -> str:
    return f"{content.hash.hex()}-{side}.jpg"
