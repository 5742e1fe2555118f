"""Compresses the chunks that leave a store with clones.

A cloned chunk has the bytes of an ordinary file, so it is plain even if it would shrink. All other
chunks were compressed when they were stored. Only a sample of a large chunk is tried first, so
films and photos cost almost nothing.
"""

from collections.abc import Iterable
from typing import Final, Protocol

from aeorsync.node.storage.store.base import ChunkRange, StoredChunk
from aeorsync.node.storage.store.compression import PLAIN, compress_chunk
from aeorsync.runtime.compression import SAMPLE_SIZE, compress
from aeorsync.system import files

ESTIMATE_CHUNKS: Final = 1000
"""Number of chunks from which `estimate_compressed_size` is accurate to a few percent."""
_SAMPLING_STEP: Final = 8
"""One chunk in this many is sampled, or about one in each MiB. Each sample may cost a seek."""


class ChunkHolder(Protocol):
    """A store, or a reader of its folder."""

    @property
    def has_clones(self) -> bool:
        """See `Store.has_clones`."""


def compress_cloned(source: ChunkHolder, chunks: list[StoredChunk]) -> list[StoredChunk]:
    """Return chunks from ``source`` in the form that they would have without cloning."""
    return list(map(_compress_plain, chunks)) if source.has_clones else chunks


def _compress_plain(chunk: StoredChunk) -> StoredChunk:
    # A truncated chunk keeps its declared size, so that it is recognized as damaged.
    is_whole = chunk.codec == PLAIN and len(chunk.data) == chunk.size
    return compress_chunk(chunk.id, chunk.data) if is_whole else chunk


def is_worth_compressing(ranges: Iterable[ChunkRange]) -> bool:
    """Whether samples show that some of these chunks are plain and would shrink. Blocking."""
    plain = [one for one in ranges if one.codec == PLAIN and one.stored >= SAMPLE_SIZE]
    # The first chunk is avoided, because the header of a film or photo often shrinks.
    first = min(len(plain), _SAMPLING_STEP) // 2
    try:
        return any(compress(_read_sample(one)) for one in plain[first::_SAMPLING_STEP])
    except OSError:
        return False  # sending the chunk handles the failure


def _read_sample(chunk: ChunkRange) -> bytes:
    middle = chunk.at + (chunk.stored - SAMPLE_SIZE) // 2
    return files.read_at(chunk.file.descriptor, SAMPLE_SIZE, middle)


def estimate_compressed_size(size: int, sample: Iterable[StoredChunk]) -> int:
    """Return about how many bytes remain of ``size`` stored bytes after `compress_cloned`.

    ``sample`` is a random choice of those chunks, such as the ones with the lowest ids.
    """
    stored = compressed = 0
    for chunk in sample:
        stored += len(chunk.data)
        compressed += len(_compress_plain(chunk).data)
    return size * compressed // stored if stored else size
