"""Tests that chunks borrowed from other nodes can be read without being stored."""

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.storage.content import remote_chunks
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import LOST_CHUNKS, StoredChunk
from tests.storage.shortcuts import stored_chunk_ids
from tests.support.cluster.cycles import random_bytes
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.storage.repositories import memory_repository, put


def test_read_reports_the_chunks_it_needs_and_borrowed_ones_are_not_stored(
    node: Repository, other: Repository
) -> None:
    node.placement, body = FakePlacement(), random_bytes(3 << 20)
    content = put(other, "/away/film", body).content
    with pytest.raises(LostChunkError) as lost:
        next(node.read(content))
    needed = {*lost.value.chunks, *lost.value.ahead}
    assert lost.value.chunks < needed == {name for _, name, _ in other.references(content)}
    node.chunk_source.cache_chunks(other.stored_chunks([*needed]))
    assert (b"".join(node.read(content)), stored_chunk_ids(node), LOST_CHUNKS.all(node)) == (
        body,
        set(),
        {},
    )


def test_read_chunks_are_evicted_before_unread_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remote_chunks, "MAX_CACHED_BYTES", 30)
    shelf = memory_repository().chunk_source
    chunks = [StoredChunk(bytes([n]) * 32, 0, 10, b"x" * 10) for n in range(5)]
    shelf.cache_chunks(chunks[:3])
    assert shelf.chunks([chunks[1].id]) == [chunks[1]]
    shelf.cache_chunks(chunks[3:4])
    assert shelf.filter_uncached([chunk.id for chunk in chunks]) == [chunks[1].id, chunks[4].id]
    shelf.cache_chunks(chunks[4:])
    assert shelf.filter_uncached([chunk.id for chunk in chunks]) == [chunks[0].id, chunks[1].id]
    assert shelf.available_bytes == 0


def test_quarantine_drops_only_damaged_borrowed_chunks() -> None:
    reader = memory_repository()
    reader.placement = FakePlacement()
    sound = StoredChunk(chunk_id(b"sound"), 0, 5, b"sound")
    damaged = StoredChunk(chunk_id(b"whole"), 0, 5, b"wrong")
    reader.chunk_source.cache_chunks([sound, damaged])
    reader.chunk_source.quarantine([sound.id, damaged.id])
    assert reader.chunk_source.filter_uncached([sound.id, damaged.id]) == [damaged.id]
    assert reader.chunk_source.size == 5
    assert not reader.chunk_source.were_damaged([sound.id])
    assert reader.chunk_source.were_damaged([sound.id, damaged.id])
