"""Reads whole files from a block cache, without a mount or a server. Blocking."""

import sys
from collections.abc import Iterator
from pathlib import Path

from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.mount.cache import BlockCache, block_count, block_length


def read_cached_file(directory: Path, content: bytes, size: int) -> Iterator[memoryview]:
    """Yield the blocks of a file up to the first damaged one; none unless all are cached."""
    cache = BlockCache(directory, sys.maxsize)  # that of a mount belongs to its event loop
    for number in range(block_count(size) if cache.is_complete(content, size) else 0):
        if (block := cache.get(content, number, block_length(size, number))) is None:
            return
        yield block


def list_cached_files(directory: Path, ledger: Ledger) -> dict[str, SyncedState]:
    """Return the online-only files whose blocks are all cached, by path."""
    cache = BlockCache(directory, sys.maxsize)
    return {
        path: synced
        for path, synced in ledger.synced_below()
        if synced.fingerprint.is_online
        and synced.fingerprint.size
        and cache.is_complete(synced.content, synced.fingerprint.size)
    }
