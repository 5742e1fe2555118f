"""Encodes chunks as deltas for a peer, and reconstructs chunks from a peer's deltas.

A delta is sent if it is at most half the size of the stored chunk. Encoding a delta costs one read
of the delta bases, at most 1 MiB, and one fast search. After several useless deltas,
`DeltaEncoder` therefore tries only some of the following chunks.
"""

from collections.abc import Sequence
from typing import Final

from aeorsync.errors import CorruptError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import PLAIN, compress_chunk, unpack
from aeorsync.runtime.compression import MIN_BASE_SIZE, apply_delta, make_delta
from aeorsync.wire.deltas import Delta
from aeorsync.wire.framing import Chunk

MIN_SIZE: Final = 1024
"""Chunks smaller than this are sent without delta encoding."""
_MAX_USELESS_DELTAS: Final = 8
"""After this many useless deltas in a row, only every nth chunk is tried, with this n."""


class DeltaEncoder:
    """Encodes the deltas for one response. Not thread-safe."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self._useless_count = 0

    def make(self, chunk: StoredChunk, bases: Sequence[bytes]) -> Delta | None:
        """Return a delta of a chunk; None if it would save too little. Blocking.

        ``bases`` are ids of chunks that the peer holds and may read; missing ones are skipped.
        """
        if not bases or len(chunk.data) < MIN_SIZE:
            return None
        if (
            self._useless_count >= _MAX_USELESS_DELTAS
            and self._useless_count % _MAX_USELESS_DELTAS
        ):
            self._useless_count += 1
            return None
        try:
            plain = unpack(chunk)
        except CorruptError:
            return None
        found = [held for held in self._repository.stored_chunks(bases) if held.id != chunk.id]
        base, names = _concatenate_chunks(found)
        delta = make_delta(plain, base) if len(base) >= MIN_BASE_SIZE else None
        if delta is None or len(delta) > len(chunk.data) // 2:
            self._useless_count += 1
            return None
        self._useless_count = 0
        return Delta(chunk.id, chunk.size, names, delta)


def apply_deltas(repository: Repository, chunks: Sequence[Chunk | Delta]) -> list[StoredChunk]:
    """Return received chunks, with deltas applied; the ids are not checked yet. Blocking.

    A delta that cannot be applied becomes a chunk whose bytes do not match its id.
    """
    return [
        _reconstruct_chunk(repository, one) if isinstance(one, Delta) else StoredChunk(*one)
        for one in chunks
    ]


def _reconstruct_chunk(repository: Repository, delta: Delta) -> StoredChunk:
    base, names = _concatenate_chunks(repository.stored_chunks(delta.bases))
    try:
        if names == delta.bases:
            return compress_chunk(delta.id, apply_delta(delta.stored, base, delta.size))
    except CorruptError:
        pass
    return StoredChunk(delta.id, PLAIN, 0, b"")


def _concatenate_chunks(found: Sequence[StoredChunk]) -> tuple[bytes, tuple[bytes, ...]]:
    """Return the concatenated bytes and the ids of the given chunks, skipping damaged ones."""
    parts: list[bytes | memoryview] = []
    names: list[bytes] = []
    for chunk in found:
        try:
            parts.append(unpack(chunk))
        except CorruptError:
            continue
        names.append(chunk.id)
    return b"".join(parts), tuple(names)
