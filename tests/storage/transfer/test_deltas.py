"""Tests for encoding deltas against stored chunks and for applying them."""

from contextlib import suppress
from random import Random
from unittest.mock import patch

import pytest
import zstandard

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import compress_chunk, unpack
from aeorsync.node.storage.transfer.deltas import DeltaEncoder, apply_deltas
from aeorsync.runtime.compression import apply_delta, make_delta
from aeorsync.wire.deltas import Delta
from aeorsync.wire.limits import MAX_CHUNK

OLD = Random(1).randbytes(100_000)
NEW = OLD[:40_000] + b"edited" + OLD[40_006:]


@pytest.fixture(autouse=True)
def _has_the_old_chunk(node: Repository) -> None:
    store_chunk(node, OLD)


@pytest.mark.parametrize("position", range(4))
def test_a_delta_finds_its_data_in_each_of_four_large_bases(position: int) -> None:
    bases = [Random(number).randbytes(MAX_CHUNK) for number in range(4)]
    new = b"edit" + bases[position][4:]
    delta = make_delta(new, b"".join(bases))
    assert len(delta) < 1000
    assert apply_delta(delta, b"".join(bases), len(new)) == new


def store_chunk(node: Repository, plain: bytes) -> bytes:
    name = chunk_id(plain)
    node.receive_chunks([compress_chunk(name, plain)])
    return name


def delta_of(node: Repository, plain: bytes, *bases: bytes) -> Delta | None:
    return DeltaEncoder(node).make(
        compress_chunk(chunk_id(plain), plain), [chunk_id(b) for b in bases]
    )


def test_delta_reconstructs_any_edit(node: Repository) -> None:
    for seed in range(25):
        draw, plain = Random(seed), OLD
        for _ in range(draw.randint(1, 6)):
            at = draw.choice([0, len(plain), draw.randrange(len(plain))])
            plain = (
                plain[:at]
                + draw.randbytes(draw.randint(1, 50))
                + plain[at + draw.randrange(500) :]
            )
        delta = delta_of(node, plain, OLD)
        assert len(delta.stored) < 1000, seed
        assert unpack(*apply_deltas(node, [delta])) == plain, seed


def test_a_delta_may_be_made_of_several_chunks(node: Repository) -> None:
    other = Random(2).randbytes(50_000)
    store_chunk(node, other)
    plain = other[-20_000:] + OLD[:30_000]
    delta = delta_of(node, plain, other, OLD)
    assert delta.bases == (chunk_id(other), chunk_id(OLD))
    assert len(delta.stored) < 200
    assert unpack(apply_deltas(node, [delta])[0]) == plain


def test_reconstructed_chunk_is_compressed(node: Repository) -> None:
    text = b"".join(b"line %d\n" % at for at in range(9000))
    store_chunk(node, text)
    delta = delta_of(node, b"!" + text, text)
    (chunk,) = apply_deltas(node, [delta])
    assert len(chunk.data) < len(text) // 2


def test_no_delta_is_made_unless_it_saves_space(node: Repository) -> None:
    assert delta_of(node, Random(3).randbytes(100_000), OLD) is None
    assert delta_of(node, b"!" + OLD[:500], OLD) is None
    assert delta_of(node, NEW) is None
    assert delta_of(node, NEW, b"not here") is None
    assert delta_of(node, OLD, OLD) is None


def test_a_damaged_base_or_chunk_makes_no_delta(node: Repository) -> None:
    maker, name = DeltaEncoder(node), chunk_id(NEW)
    assert maker.make(StoredChunk(name, 0, len(OLD), OLD), [chunk_id(OLD)]) is None
    torn = StoredChunk(chunk_id(b"x" * 5000), 0, 5000, b"y" * 5000)
    node.store.put_chunks([torn])
    assert maker.make(compress_chunk(name, NEW), [torn.id]) is None


def test_encoder_backs_off_after_unprofitable_deltas(node: Repository) -> None:
    maker = DeltaEncoder(node)
    with patch(f"{DeltaEncoder.__module__}.make_delta", wraps=make_delta) as tried:
        for seed in range(64):
            plain = Random(seed + 10).randbytes(2000)
            assert maker.make(compress_chunk(chunk_id(plain), plain), [chunk_id(OLD)]) is None
    assert tried.call_count == 8 + 7
    assert [maker.make(compress_chunk(chunk_id(NEW), NEW), [chunk_id(OLD)]) for _ in range(9)][-1]


def test_invalid_delta_yields_a_chunk_that_is_rejected(node: Repository) -> None:
    good = delta_of(node, NEW, OLD)
    other = store_chunk(node, Random(4).randbytes(100_000))
    hostile = [
        good._replace(bases=(other,)),
        good._replace(bases=(b"?" * 32,)),
        good._replace(bases=(*good.bases, other)),
        good._replace(id=other[::-1]),
        good._replace(size=good.size - 1),
        good._replace(stored=b""),
        good._replace(stored=b"no zstd at all"),
        *(good._replace(stored=good.stored[:at]) for at in range(0, len(good.stored), 7)),
    ]
    for chunk in apply_deltas(node, hostile):
        with pytest.raises(CorruptError):
            node.receive_chunks([chunk])
    assert not node.stored_chunks([chunk_id(NEW)])
    assert node.receive_chunks(apply_deltas(node, [good])) == [NEW]


@pytest.mark.parametrize("states", [True, False])
def test_a_bomb_takes_no_more_memory_than_a_chunk(*, states: bool) -> None:
    bomb = zstandard.ZstdCompressor(write_content_size=states).compress(bytes(MAX_CHUNK * 4))
    for size in (100, MAX_CHUNK, MAX_CHUNK * 4):
        with pytest.raises(CorruptError):
            apply_delta(bomb, OLD, size)


def test_any_bytes_are_an_error_or_the_size_they_state() -> None:
    for seed in range(100):
        with suppress(CorruptError):
            assert len(apply_delta(Random(seed).randbytes(3 * seed), OLD[:300], seed)) == seed


def test_a_base_of_a_few_bytes_gives_no_delta(node: Repository) -> None:
    base = store_chunk(node, b"draft\n")
    assert DeltaEncoder(node).make(compress_chunk(chunk_id(NEW), NEW), [base]) is None
