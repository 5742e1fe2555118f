"""Tests that the Bloom filter has no false negatives and few false positives."""

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.storage.maintenance.marking import BloomFilter

NAMES = [chunk_id(b"%d" % number) for number in range(10_000)]


@pytest.mark.parametrize("expected", [0, 1, 100])
@pytest.mark.parametrize("salt", [0, 2**64 - 1])
def test_bloom_filter_has_no_false_negatives_at_any_size(salt: int, expected: int) -> None:
    marks, names = BloomFilter(expected, salt), [bytes(32), b"\xff" * 32, *NAMES[:50]]
    for name in names:
        marks.add(name)
    assert all(name in marks for name in names)


def test_false_positives_are_rare_and_depend_on_the_salt() -> None:
    wrong = []
    for salt in (1, 2):
        marks = BloomFilter(5000, salt)
        for name in NAMES[:5000]:
            marks.add(name)
        wrong.append({name for name in NAMES[5000:] if name in marks})
    assert all(2 < len(found) < 38 for found in wrong)
    assert len(wrong[0] & wrong[1]) < 3
