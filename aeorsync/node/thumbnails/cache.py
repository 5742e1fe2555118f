"""Keeps thumbnails in a directory, and evicts the least recently used ones.

    DATA/thumbnails/<content hash>-<side>.jpg

The files are not flushed, and anyone may delete them. One that is missing or cut short is made
again. A disk error only means that a thumbnail is not kept. Blocking and thread-safe.
"""

import os
import shutil
import threading
from collections import OrderedDict
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.errors import UnavailableError
from aeorsync.runtime import presence

FOLDER_NAME: Final = "thumbnails"
MAX_BYTES: Final = 1_000_000_000
_BLOCK: Final = 4096  # the space that even the smallest file takes
_JPEG_START, _JPEG_END = b"\xff\xd8", b"\xff\xd9"


class ThumbnailCache:
    """The cached thumbnails of one node."""

    def __init__(self, folder: Path, max_bytes: int = MAX_BYTES) -> None:
        self._folder = folder
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        # The size of each file, least recently used first. The first write reads the directory.
        self._sizes: OrderedDict[str, int] | None = None
        self._total = 0
        self.generation = 0  # how often the cache was cleared

    def get(self, name: str) -> bytes | None:
        """Return a thumbnail, or None."""
        try:
            data = (self._folder / name).read_bytes()
        except OSError:
            return None
        with suppress(KeyError):
            if (sizes := self._sizes) is not None:
                sizes.move_to_end(name)
        return data if data.startswith(_JPEG_START) and data.endswith(_JPEG_END) else None

    def put(self, name: str, data: bytes, generation: int) -> None:
        """Keep a thumbnail, unless the cache was cleared since that ``generation``."""
        with self._lock, suppress(OSError):
            if generation != self.generation:
                return
            self._folder.mkdir(mode=0o700, exist_ok=True)
            sizes = self._load_sizes()
            self._total += len(data) + _BLOCK - sizes.pop(name, 0)
            sizes[name] = len(data) + _BLOCK
            (self._folder / name).write_bytes(data)
            while self._total > self._max_bytes:
                oldest, size = sizes.popitem(last=False)
                self._total -= size
                (self._folder / oldest).unlink(missing_ok=True)

    def keep_only(self, content_hashes: Iterable[str]) -> None:
        """Remove the thumbnails of all other contents. An empty cache does not read the hashes."""
        hashes = {
            path: path.name.partition("-")[0] for path in presence.glob(self._folder, "*.jpg")
        }
        if unused := set(hashes.values()):
            unused.difference_update(content_hashes)
            with self._lock:
                self._sizes = None
                for path, content_hash in hashes.items():
                    if content_hash in unused:
                        path.unlink(missing_ok=True)

    def clear(self) -> None:
        """Remove all thumbnails. Raises `UnavailableError` if some remain."""
        with self._lock:
            self.generation += 1
            self._sizes = None
            shutil.rmtree(self._folder, ignore_errors=True)
            if presence.exists(self._folder):
                raise UnavailableError(f"the thumbnails in {self._folder} cannot be removed")

    def _load_sizes(self) -> OrderedDict[str, int]:
        if self._sizes is None:
            with os.scandir(self._folder) as entries:
                stats = [(entry.name, entry.stat()) for entry in entries]
            stats.sort(key=lambda pair: pair[1].st_mtime_ns)
            self._sizes = OrderedDict((name, stat.st_size + _BLOCK) for name, stat in stats)
            self._total = sum(self._sizes.values())
        return self._sizes
