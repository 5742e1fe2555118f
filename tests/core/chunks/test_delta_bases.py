"""Which old chunks a new one replaced."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.core.chunks.delta_bases import MAX_BASES, Reference, find_replaced_chunks


def chunks(names: str, size: int = 10) -> list[Reference]:
    """A file of chunks of equal size, one a letter."""
    return [(name.encode(), size) for name in names]


def replaced_letters(old: str, new: str) -> dict[str, str]:
    """What the letters of a new file replaced."""
    found = find_replaced_chunks(chunks(old), chunks(new), {name.encode() for name in new})
    return {name.decode(): b"".join(bases).decode() for name, bases in found.items()}


REPLACED = {
    "between the same neighbours": ("abcde", "abXde", {"X": "c"}),
    "at the beginning": ("abcde", "Xbcde", {"X": "a"}),
    "at the end": ("abcde", "abcdX", {"X": "e"}),
    "each of a run": ("abcdef", "aXYZef", {"X": "b", "Y": "c", "Z": "d"}),
    "at a seam the ends of both neighbours count": ("abcd", "cXb", {"X": "da"}),
    "put between two neighbours": ("abcd", "abXcd", {}),
    "a file of one chunk": ("a", "X", {"X": "a"}),
    "what is in use is not replaced": ("abc", "aXcb", {}),
}


@pytest.mark.parametrize(("old", "new", "found"), REPLACED.values(), ids=REPLACED)
def test_delta_base_is_the_old_chunk_at_the_same_position(
    old: str, new: str, found: dict[str, str]
) -> None:
    assert replaced_letters(old, new) == found


def test_chunk_that_overlaps_two_old_chunks_has_both_as_bases() -> None:
    old = [(b"a", 10), (b"b", 10), (b"c", 10), (b"d", 10)]
    new = [(b"a", 10), (b"X", 20), (b"d", 10)]
    assert find_replaced_chunks(old, new, {b"X"}) == {b"X": (b"b", b"c")}


def test_base_that_overlaps_most_is_not_displaced_by_those_from_the_other_anchor() -> None:
    old = [*chunks("abcd", 5), (b"e", 10), (b"f", 40), (b"g", 10)]
    new = [(b"X", 40), (b"g", 10), (b"e", 10)]
    assert b"f" in find_replaced_chunks(old, new, {b"X"})[b"X"]


def test_bases_are_returned_only_for_wanted_chunks() -> None:
    assert find_replaced_chunks(chunks("abc"), chunks("XbY"), {b"Y"}) == {b"Y": (b"c",)}


@given(st.text("abcdefgh", max_size=30), st.text("abcdefghXYZW", max_size=30))
def test_bases_are_few_old_chunks_that_are_not_in_use(old: str, new: str) -> None:
    for name, bases in replaced_letters(old, new).items():
        assert name not in old
        assert 1 <= len(bases) <= MAX_BASES
        assert set(bases) <= set(old) - set(new)


def test_bases_are_found_for_a_large_completely_rewritten_file() -> None:
    old = [(b"%d" % at, 10) for at in range(20_000)]
    new = [(b"x%d" % at, 10) for at in range(20_000)]
    found = find_replaced_chunks(old, new, {name for name, _ in new})
    assert found[b"x7"] == (b"7",)
    assert len(found) == 20_000
