"""Tests for the snapshot records in the tree."""

import msgspec
import pytest

from aeorsync.core.paths import join
from aeorsync.errors import ConflictError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.restore import contents_of_tree
from aeorsync.node.storage.snapshots.snapshots import (
    SNAPSHOTS,
    Snapshot,
    find_record,
    retained_roots,
    snapshots,
)
from tests.storage.shortcuts import put_record, snapshot, tree_nodes
from tests.support.storage.repositories import pull, put, put_many


def test_snapshots_are_listed_from_their_records(node: Repository) -> None:
    assert snapshots(node) == []
    late = Snapshot(id="a", name="late", root="11" * 32, created_at=2)
    early = Snapshot(id="b", name="early", root="22" * 32, created_at=1)
    for one in (late, early):
        put_record(node, join(SNAPSHOTS, f"{one.id}.json"), msgspec.json.encode(one))
    assert snapshots(node) == [early, late]
    assert retained_roots(node) == {b"\x11" * 32: "snapshot late", b"\x22" * 32: "snapshot early"}


RECORD = b'{"id": "%s", "name": "n", "root": "%s", "created_at": 1}'
NO_RECORDS = {
    "empty": b"",
    "null": b"null",
    "torn": b"{",
    "no root": RECORD % (b"x", b"zz"),
    "a long root": RECORD % (b"x", b"ab" * 40),
    "another id": RECORD % (b"other", b"ab" * 32),
    "too long": b"x" * 100_000,
}


@pytest.mark.parametrize("data", NO_RECORDS.values(), ids=NO_RECORDS)
def test_malformed_snapshot_record_is_ignored(node: Repository, data: bytes) -> None:
    put_record(node, join(SNAPSHOTS, "x.json"), data)
    assert (snapshots(node), retained_roots(node)) == ([], {})
    node.recheck_trees().result(30)


def test_two_snapshots_of_one_name_are_both_kept_and_told_apart_by_id(
    node: Repository, other: Repository
) -> None:
    put(node, "/a", b"here")
    put(other, "/b", b"there")
    mine, theirs = snapshot(node, "s"), snapshot(other, "s")
    pull(node, other)
    assert {one.id for one in snapshots(node)} == {mine.id, theirs.id}
    with pytest.raises(ConflictError, match="use an id"):
        find_record(snapshots(node), "s", "snapshot")
    assert find_record(snapshots(node), mine.id, "snapshot") == mine


def test_tree_contents_are_readable_during_concurrent_writes(
    node: Repository, other: Repository
) -> None:
    names = [f"/{number:03}" for number in range(100)]
    for name in names:
        put(other, name, name.encode())
    put_many(node, names, b"new")
    node.trees.put(
        other.trees.read_encoded_nodes([*tree_nodes(other, other.head.root)], 1 << 30).found
    )
    contents = contents_of_tree(node, other.head.root)
    found = [next(contents)]
    for body in (b"newer", b"newest", b"last"):
        put_many(node, names, body)
    assert len([*found, *contents]) == 100
