"""Cuts depend on the content alone, and an insertion moves few of them."""

import random
from itertools import accumulate, product

import pytest

from aeorsync.core.chunks.chunking import MAX_CHUNK, MIN_CHUNK, Chunker
from aeorsync.core.hashing import chunk_id

DATA = random.Random(5).randbytes(1 << 20)


def cut(data: bytes, steps: list[int] | None = None) -> list[bytes]:
    chunker = Chunker()
    chunks: list[bytes] = []
    at = 0
    for step in steps or []:
        chunks += map(bytes, chunker.feed(data[at : at + step]))
        at += step
    chunks += map(bytes, chunker.feed(data[at:]))
    rest = chunker.finish()
    return [*chunks, rest] if rest else chunks


def test_a_small_file_is_one_chunk_and_an_empty_one_none() -> None:
    assert cut(b"") == []
    assert len(cut(DATA[:MIN_CHUNK])) == 1


def test_zeros_are_cut_at_the_maximum() -> None:
    assert {len(chunk) for chunk in cut(bytes(4 * MAX_CHUNK))} == {MAX_CHUNK}


def test_a_byte_at_the_head_changes_one_or_two_chunks() -> None:
    before = {chunk_id(chunk) for chunk in cut(DATA)}
    after = [chunk_id(chunk) for chunk in cut(b"!" + DATA)]
    assert sum(1 for name in after if name not in before) <= 2


def test_the_format_is_frozen() -> None:
    """Sizes of the first cuts of known bytes; when this fails, the format changed."""
    assert [len(chunk) for chunk in cut(DATA)][:4] == [225325, 137142, 262144, 78469]


def test_chunker_raises_if_its_chunks_do_not_add_up_to_the_input(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    chunker = Chunker()
    list(chunker.feed(DATA[:100_001]))
    monkeypatch.setattr(chunker, "_rest", DATA[:100_000])
    with pytest.raises(RuntimeError, match="add up"):
        list(chunker.feed(DATA[100_001:]))


@pytest.mark.parametrize(
    "source", [DATA, bytes(len(DATA)), DATA[:5000] * 200], ids=["noise", "zeros", "repeats"]
)
def test_chunks_are_the_file_and_within_bounds_however_the_bytes_arrive(source: bytes) -> None:
    for seed in range(12):
        draw = random.Random(seed)
        data = source[: draw.randrange(len(source))]
        chunks = cut(data)
        assert b"".join(chunks) == data
        assert all(MIN_CHUNK <= len(chunk) <= MAX_CHUNK for chunk in chunks[:-1])
        assert 0 < len(chunks[-1]) <= MAX_CHUNK
        steps = [draw.randrange(draw.choice([3, 50_000, 400_000])) for _ in range(seed)]
        assert cut(data, steps) == chunks, steps


@pytest.mark.parametrize("shift", range(2))
def test_input_split_near_a_chunk_boundary_gives_the_same_chunks(shift: int) -> None:
    # The cutter looks at two bytes at a time, so of what arrived an odd last one is not seen yet.
    data = DATA[shift:750_000]
    whole = cut(data)
    for at in accumulate(map(len, whole[:-1])):
        for first, more in product(range(at - 3, at + 4), ([], [1], [2, 1])):
            assert cut(data, [first, *more]) == whole, (first, more)
