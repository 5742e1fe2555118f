"""Tests that the compact set of hashes is exact."""

from aeorsync.core.digest_set import DigestSet
from aeorsync.core.hashing import chunk_id


def test_set_contains_exactly_the_added_hashes() -> None:
    hashes = [chunk_id(b"%d" % number) for number in range(4000)]
    members = DigestSet()
    for digest in hashes[::2]:
        members.add(digest)
    assert [digest for digest in hashes if digest in members] == hashes[::2]


def test_bytes_that_span_two_members_are_not_a_member() -> None:
    members, spanning = DigestSet(), b"xx" + b"a" * 8 + b"b" * 22
    members.add(b"xx" + b"a" * 30)
    members.add(b"xx" + b"b" * 30)
    assert spanning not in members
    members.add(spanning)
    assert spanning in members
