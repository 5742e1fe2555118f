"""Long reference lists become a shallow tree, read back exactly, and change locally."""

import random
from itertools import accumulate

import pytest

from aeorsync.core.chunks.manifest import (
    MAX_EXTRA_CHUNKS,
    MAX_INLINE_REFS,
    MIN_AVERAGE_CHUNK,
    ReferenceListBuilder,
    check_piece,
    data_references,
    manifest_piece_ids,
)
from aeorsync.core.hashing import chunk_id
from aeorsync.core.versions import MAX_DEPTH, Content, pack_references
from aeorsync.errors import CorruptError

Pairs = list[tuple[bytes, int]]


@pytest.mark.parametrize(
    "count", [0, 1, MAX_INLINE_REFS, MAX_INLINE_REFS + 1, 129, 700, 3000, 9000]
)
def test_the_list_reads_back_exactly_and_a_range_names_the_chunks_that_hold_it(count: int) -> None:
    content, shelf = build(pairs := random_references(count, seed=count))
    assert (content.depth == 0) == (shelf == {}) == (count <= MAX_INLINE_REFS)
    assert (content.depth <= MAX_DEPTH, len(content.refs) <= MAX_INLINE_REFS * 40) == (True, True)
    assert set(manifest_piece_ids(content, shelf.__getitem__)) == set(shelf)
    offsets = list(accumulate((size for _, size in pairs), initial=0))
    placed = [(at, *pair) for at, pair in zip(offsets, pairs, strict=False)]
    assert list(data_references(content, shelf.__getitem__)) == placed
    draw = random.Random(count)
    for _ in range(12):
        start, stop = sorted(max(0, draw.choice(offsets) + draw.randint(-1, 1)) for _ in range(2))
        stop = min(stop, content.size)
        expected = [one for one in placed if one[0] < stop and one[0] + one[2] > start]
        assert list(data_references(content, shelf.__getitem__, start, stop)) == expected


def test_the_format_is_frozen() -> None:
    content, shelf = build(random_references(3000, least=1))
    assert (content.depth, len(shelf)) == (2, 98)
    frozen = "2de4ba3ef051b0d6879b313249f6a04bd57719068c7ef5b3cd4d9b2cb3e8cbba"
    assert chunk_id(content.refs).hex() == frozen


def test_a_changed_chunk_changes_few_pieces() -> None:
    pairs = random_references(8000)
    assert (
        len(build(random_references(2, seed=99) + pairs[1:])[1].keys() - build(pairs)[1].keys())
        <= 4
    )


def build(pairs: Pairs) -> tuple[Content, dict[bytes, bytes]]:
    shelf: dict[bytes, bytes] = {}
    listing = ReferenceListBuilder(shelf.__setitem__)
    for name, size in pairs:
        listing.add(name, size)
    depth, refs = listing.finish()
    return Content(b"h" * 32, sum(size for _, size in pairs), depth, refs), shelf


def random_references(count: int, seed: int = 0, least: int = MIN_AVERAGE_CHUNK) -> Pairs:
    source = random.Random(seed)
    return [(source.randbytes(32), source.randint(least, least + 999)) for _ in range(count)]


def test_crafted_ids_make_no_long_piece() -> None:
    content, shelf = build([(bytes(31) + b"\xff", MIN_AVERAGE_CHUNK)] * 5000)
    assert max(map(len, shelf.values())) <= 128 * 40
    assert sum(1 for _ in data_references(content, shelf.__getitem__)) == 5000


@pytest.mark.parametrize("body", [b"", b"x" * 39, b"x" * 40 * 129])
def test_a_torn_piece_is_refused(body: bytes) -> None:
    with pytest.raises(CorruptError):
        check_piece(body, 0)


def test_a_piece_of_another_size_is_refused() -> None:
    content, shelf = build(random_references(200))
    name = content.refs[:32]
    shelf[name] = shelf[name][:-40]
    with pytest.raises(CorruptError):
        list(data_references(content, shelf.__getitem__))


@pytest.mark.parametrize("sizes", [(0,), (0, 5), (5, 0)])
def test_a_reference_that_covers_nothing_is_refused(sizes: tuple[int, ...]) -> None:
    refs = pack_references((bytes(32), size) for size in sizes)
    with pytest.raises(CorruptError, match="zero bytes"):
        check_piece(refs, sum(sizes))
    content = Content(b"h" * 32, sum(sizes) + 1, 0, refs)
    with pytest.raises(CorruptError, match="zero bytes"):
        list(data_references(content, lambda _: b""))


def manifest_bomb(depth: int) -> tuple[Content, dict[bytes, bytes]]:
    """A few pieces, each of which names the next 128 times."""
    shelf: dict[bytes, bytes] = {}
    name, size = chunk_id(b"x"), 1
    for _ in range(depth):
        body = pack_references([(name, size)] * 128)
        name, size = chunk_id(body), size * 128
        shelf[name] = body
    return Content(b"h" * 32, size * 32, depth, pack_references([(name, size)] * 32)), shelf


def test_a_file_cut_finer_than_any_is_read_no_further_than_the_rule_allows() -> None:
    content, shelf = manifest_bomb(4)
    found: list[tuple[int, bytes, int]] = []
    with pytest.raises(CorruptError, match="more chunks"):
        found.extend(data_references(content, shelf.__getitem__))
    assert sorted(manifest_piece_ids(content, shelf.__getitem__)) == sorted(
        shelf
    )  # each is listed once
    assert (
        sum(1 for _ in data_references(content, shelf.__getitem__, 10, 10 + MAX_EXTRA_CHUNKS))
        == MAX_EXTRA_CHUNKS
    )
    with pytest.raises(CorruptError, match="more chunks"):
        list(data_references(content, shelf.__getitem__, 10, 11 + MAX_EXTRA_CHUNKS))


def test_a_file_as_finely_cut_as_the_rule_allows_is_read() -> None:
    pairs = random_references(MAX_EXTRA_CHUNKS, least=1) + [(bytes(32), MIN_AVERAGE_CHUNK)] * 1000
    content, shelf = build(pairs)
    assert sum(1 for _ in data_references(content, shelf.__getitem__)) == len(pairs)
