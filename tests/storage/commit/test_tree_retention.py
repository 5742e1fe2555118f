"""Tests that trees referenced by records are retained across later commits."""

import threading
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from aeorsync.core.paths import to_key
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.core.versions import decode_entry
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.tree_retention import RETAIN_ALL_SEQ
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import restore, snapshots
from aeorsync.node.storage.snapshots.revisions import PastRevision
from aeorsync.node.storage.snapshots.snapshots import SNAPSHOTS, retained_roots
from tests.storage.shortcuts import commit_alone, snapshot, stored_chunk_ids, tree_nodes
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import files, get, open_repository, pull, put, put_many

FULL = UnavailableError("the disk refused a write")


def files_in_trees(node: Repository, trees: tuple[bytes, bytes]) -> dict[str, bytes]:
    node._cache.clear()
    return files(PastRevision(node, trees))


def replace_all_tree_nodes(node: Repository, rounds: int = 2) -> None:
    """Replace all nodes of a multi-node tree, repeatedly."""
    for _ in range(rounds):
        put_many(node, [f"/{n % 7}/{n % 13}" for n in range(40)], b"%d" % node.head.seq)


def count_tree_nodes(node: Repository) -> int:
    node.recheck_trees().result(30)
    return len(node.store.node_names(b"", 100_000))


def copy_tree_nodes(target: Repository, source: Repository) -> None:
    target.store.put_nodes(source.store.nodes(b"", 100_000))


def test_a_snapshot_stays_readable_through_a_restart_right_after_it(tmp_path: Path) -> None:
    with closing(open_repository(tmp_path)) as node:
        replace_all_tree_nodes(node)
        expected, kept = files(node), snapshot(node, "s")
        assert set(retained_roots(node)) == {*kept.trees} - {EMPTY_ROOT}
    with closing(open_repository(tmp_path)) as node:
        replace_all_tree_nodes(node, 3)
        assert files_in_trees(node, kept.trees) == expected


def test_old_tree_nodes_are_not_retained_without_a_snapshot(node: Repository) -> None:
    keep_no_versions(node)
    replace_all_tree_nodes(node)
    put(node, "/x", b"0")
    before = count_tree_nodes(node)
    snapshot(node, "s")
    replace_all_tree_nodes(node)
    assert count_tree_nodes(node) > before
    commit_alone(node, snapshots.delete_snapshot, "s")
    kept = count_tree_nodes(node)
    replace_all_tree_nodes(node, 6)
    put(node, "/x", b"1")
    assert count_tree_nodes(node) <= kept + 2


def test_an_operation_that_failed_keeps_nothing(node: Repository) -> None:
    keep_no_versions(node)

    def failing(*_: object) -> None:
        node.retain_all_tree_nodes()
        raise FULL

    put(node, "/x", b"0")
    with pytest.raises(UnavailableError):
        commit_alone(node, failing)
    before = count_tree_nodes(node)
    for number in range(4):
        put(node, "/y", b"%d" % number)
    assert count_tree_nodes(node) <= before + 2


def test_peer_snapshot_tree_is_retained_as_soon_as_its_record_arrives(
    node: Repository, other: Repository
) -> None:
    replace_all_tree_nodes(other)
    pull(node, other)
    expected, kept = files(other), snapshot(other, "s")
    with other.view() as view:
        [(key, record)] = view.walk(SNAPSHOTS, system=True)
    node.receive_chunks(other.stored_chunks(list(stored_chunk_ids(other))))
    busy = threading.Event()
    node.commit(lambda _: busy.wait(30))
    waiting = [node.merge_peer_entries([(key, decode_entry(record))], 8)]
    for number in range(5):
        state = FileState(node.store_bytes(b"%d" % number), "text/plain")
        waiting.append(node.commit(partial(put_file, path="/0/0", file=state), alone=True))
    busy.set()
    for future in waiting:
        future.result(30)
    replace_all_tree_nodes(node)
    assert node.has_trees(kept.trees)
    assert files_in_trees(node, kept.trees) == expected


def test_snapshot_tree_is_reported_missing_until_it_arrives(
    node: Repository, other: Repository
) -> None:
    replace_all_tree_nodes(other)
    expected, kept = files(other), snapshot(other, "s")
    replace_all_tree_nodes(other)
    pull(node, other)
    assert [one.name for one in snapshots.snapshots(node)] == ["s"]
    assert not node.has_trees(kept.trees)
    # While a tree is incomplete, no tree node is deleted, because any could belong to it.
    before = count_tree_nodes(node)
    for number in range(8):
        put(node, "/0/0", b"changed %d" % number)
    assert count_tree_nodes(node) >= before + 8
    copy_tree_nodes(node, other)
    # Content that has not arrived is reported as unavailable, not as corrupt.
    with pytest.raises(UnavailableError):
        get(PastRevision(node, kept.trees), "/0/0")
    needed = restore.contents_of_tree(node, kept.trees[0])
    assert node.chunks_to_fetch([content for _, content in needed])[0]
    node.receive_chunks(other.stored_chunks(list(stored_chunk_ids(other))))
    node.recheck_trees().result(30)
    assert node.has_trees(kept.trees)
    replace_all_tree_nodes(node, 3)
    assert files_in_trees(node, kept.trees) == expected


def test_a_disk_that_is_full_when_a_record_comes_stops_no_later_write(
    node: Repository, other: Repository
) -> None:
    put(other, "/a", b"1")
    snapshot(other, "s")
    with patch.object(node.store, "retain_nodes_up_to", side_effect=FULL):
        assert pull(node, other).changed
        put(node, "/b", b"2")
    assert get(node, "/a") == b"1"


def test_full_disk_does_not_drop_retained_tree_nodes(tmp_path: Path) -> None:
    with closing(open_repository(tmp_path)) as node:
        replace_all_tree_nodes(node)
        expected, trees = files(node), (node.head.root, node.head.tombstone_root)
        with (
            patch.object(node.store._database, "transaction", side_effect=FULL),
            pytest.raises(UnavailableError),
        ):
            node.retain_all_tree_nodes()
        replace_all_tree_nodes(node, 3)
        assert files_in_trees(node, trees) == expected


def test_all_tree_nodes_are_retained_if_the_records_cannot_be_read(node: Repository) -> None:
    snapshot(node, "s")
    node.recheck_trees().result(30)
    [new] = [row for row in node.changes(0, 100) if row.key.startswith(to_key(SNAPSHOTS) + b"\0")]
    assert node.store._kept != RETAIN_ALL_SEQ
    with patch.object(node.store, "node", side_effect=CorruptError("as if")):
        node._cache.clear()
        node._retention.on_changes([replace(new, was=new.now)])
    assert node.store._kept == RETAIN_ALL_SEQ


def test_repaired_tree_node_is_retained_for_its_snapshot(tmp_path: Path) -> None:
    with closing(open_repository(tmp_path)) as node:
        replace_all_tree_nodes(node)
        expected, kept = files(node), snapshot(node, "s")
        put(node, "/later", b"later")
        shared = tree_nodes(node, kept.trees[0]) & tree_nodes(node, node.head.root)
        assert shared
        for name in shared:  # damaged on the disk, and brought back from a peer
            node.trees.repair_node(name, node.store.node(name))
        replace_all_tree_nodes(node, 3)
        assert files_in_trees(node, kept.trees) == expected
