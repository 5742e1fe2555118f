"""Tests that chunks are compressed when that saves space and verified when unpacked."""

import pytest
import zstandard

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import PLAIN, ZSTD, compress_chunk, unpack
from aeorsync.wire.limits import MAX_CHUNK
from tests.storage.shortcuts import stored_chunk_ids
from tests.support.cluster.cycles import random_bytes


@pytest.mark.parametrize(
    ("data", "codec"),
    [(b"a", PLAIN), (b"text " * 5000, ZSTD), (random_bytes(128_000), PLAIN)],
    ids=["short", "text", "noise"],
)
def test_only_compressible_chunks_are_compressed_and_all_round_trip(
    data: bytes, codec: int
) -> None:
    stored = compress_chunk(chunk_id(data), data)
    assert (stored.codec, unpack(stored)) == (codec, data)
    assert len(stored.data) <= len(data)


@pytest.mark.parametrize(
    ("codec", "size", "data"),
    [(0, 1, b"b"), (0, 2, b"a"), (9, 1, b"a"), (1, 1, b"not zstd"), (1, 1, b"")],
)
def test_a_chunk_that_does_not_match_its_name_is_never_unpacked(
    codec: int, size: int, data: bytes
) -> None:
    with pytest.raises(CorruptError):
        unpack(StoredChunk(chunk_id(b"a"), codec, size, data))


@pytest.mark.parametrize(("size", "said"), [(200_000, 10), (MAX_CHUNK + 1, MAX_CHUNK + 1)])
def test_decompression_bomb_is_rejected_whatever_size_it_declares(size: int, said: int) -> None:
    with pytest.raises(CorruptError, match="declares a wrong size"):
        unpack(StoredChunk(b"n" * 32, ZSTD, said, zstandard.compress(bytes(size))))


@pytest.mark.parametrize("are_plain", [False, True])
def test_chunks_from_elsewhere_are_checked_before_any_is_stored(
    node: Repository, *, are_plain: bool
) -> None:
    right, wrong = (
        compress_chunk(chunk_id(b"right"), b"right"),
        compress_chunk(chunk_id(b"right!"), b"wrong!"),
    )
    with pytest.raises(CorruptError):
        node.receive_chunks([right, wrong], are_plain=are_plain)
    assert stored_chunk_ids(node) == set()
    node.receive_chunks([right], are_plain=are_plain)
    assert stored_chunk_ids(node) == {right.id}
