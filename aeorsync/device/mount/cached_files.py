"""Reads whole files from a block cache, without a mount or a server. Blocking."""

import sys
from collections.abc import Iterator
from pathlib import Path

from aeorsync.device.mount.cache import BlockCache, block_count, block_length


def read_cached_file(directory: Path, content: bytes, size: int) -> Iterator[memoryview]:
    """Yield the blocks of a file up to the first damaged one; none unless all are cached."""
    cache = BlockCache(directory, sys.maxsize)  # that of a mount belongs to its event loop
    for number in range(block_count(size) if cache.is_complete(content, size) else 0):
        if (block := cache.get(content, number, block_length(size, number))) is None:
            return
        yield block
