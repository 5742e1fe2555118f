"""Packed chunk lists behave like lists, and take a few bytes for each chunk."""

from hypothesis import given
from hypothesis import strategies as st

from aeorsync.core.chunks.delta_bases import DeltaBaseFinder
from aeorsync.core.chunks.packed import ChunkList, IdIndex, PackedIds
from tests.support.storage.chunk_windows import peak_bytes


def id_of(number: int) -> bytes:
    return number.to_bytes(32)


@given(st.lists(st.integers(0, 20)), st.sampled_from([b"", b"size"]))
def test_packed_ids_and_their_index_agree_with_a_list(numbers: list[int], suffix: bytes) -> None:
    ids = [id_of(number) for number in numbers]
    packed = PackedIds(b"".join(name + suffix for name in ids), 32 + len(suffix))
    assert (list(packed), len(packed), packed[1:-1]) == (ids, len(ids), ids[1:-1])
    index = IdIndex(packed)
    for name in map(id_of, range(22)):
        assert index.find(name) == (ids.index(name) if name in ids else None)


def test_comparing_two_versions_takes_under_50_bytes_for_each_chunk() -> None:
    count = 10_000
    old = b"".join(map(id_of, range(count)))
    new = old.replace(id_of(9000), id_of(count))

    def compare() -> None:
        lists = (ChunkList(PackedIds(ids), (1000 for _ in range(count))) for ids in (old, new))
        assert DeltaBaseFinder(*lists).find([id_of(count)]) == {id_of(count): (id_of(9000),)}

    assert peak_bytes(compare) < 50 * count
