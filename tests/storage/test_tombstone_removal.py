"""Tests that dropping tombstones adds no feed row and does not disturb readers."""

from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.core.versions import Entry, decode_entry
from aeorsync.errors import BadRequestError
from aeorsync.node.storage.changes.operations import FileState, delete, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import conflicts
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    exchange,
    files,
    open_repository,
    put,
    put_many,
)


def make_tombstone(node: Repository) -> tuple[bytes, Entry]:
    """Create a tombstone at /a and return its key and entry."""
    put(node, "/a", b"1")
    commit_operation(node, delete, "/a")
    return b"a", entry_at(node, "/a")


def test_dropping_a_tombstone_changes_only_the_tombstone_tree(tmp_path: Path) -> None:
    with closing(open_repository(tmp_path)) as node:
        grave, told = make_tombstone(node), []
        put(node, "/kept", b"1")
        node.add_commit_listener(told.append)
        before = node.head
        assert node.remove_tombstones([grave]).result(30) == 1
        assert (node.head.root, node.head.seq, node.head.n) == (before.root, before.seq, before.n)
        assert (node.head.tombstone_root, told) == (EMPTY_ROOT, [])
    with closing(open_repository(tmp_path)) as again:
        assert (entry_at(again, "/a"), files(again)) == (None, {"/kept": b"1"})


def test_open_view_still_sees_dropped_tombstones(tmp_path: Path) -> None:
    with closing(open_repository(tmp_path)) as node:
        put_many(node, [f"/d/{number}" for number in range(299)])
        commit_operation(node, delete, "/d", recursive=True)
        with node.view() as view:
            graves = list(view.tombstones())
            assert (
                node.remove_tombstones([(key, decode_entry(data)) for key, data in graves]).result(
                    30
                )
                == 300
            )
            for number in range(3):
                put(node, f"/new{number}", b"1")
            node._cache.clear()  # what was dropped is read from the store
            assert list(view.tombstones()) == graves
        with node.view() as view:
            assert list(view.tombstones()) == []


def test_changed_tombstone_or_recreated_path_is_not_dropped(
    node: Repository,
) -> None:
    old, new = make_tombstone(node), make_tombstone(node)
    assert (node.remove_tombstones([old]).result(30), entry_at(node, "/a")) == (0, new[1])
    put(node, "/a", b"2")
    assert (node.remove_tombstones([new]).result(30), files(node)) == (0, {"/a": b"2"})


def test_failed_operation_drops_no_tombstone_and_an_edit_in_the_commit_wins(
    node: Repository,
) -> None:
    key, entry = make_tombstone(node)
    file = FileState(node.store_bytes(b"2"), "text/plain")

    def both(draft: Draft, path: str) -> None:
        assert draft.remove_tombstone(key, entry)
        put_file(draft, path, file)

    with pytest.raises(BadRequestError):
        commit_operation(node, both, "/")
    assert entry_at(node, "/a") == entry
    commit_operation(node, both, "/a")
    assert files(node) == {"/a": b"2"}


def test_version_vector_survives_restarts(tmp_path: Path) -> None:
    known = []
    for number in range(3):
        with closing(open_repository(tmp_path)) as node:
            put(node, f"/{number}", b"1")
            node.add_knowledge({99: number + 1})
            known.append(node.known_versions())
    assert [len(each) for each in known] == [2, 3, 4]
    assert all(known[2][i] >= n for each in known for i, n in each.items())
    assert known[2][99] == 3


def test_recreated_path_does_not_conflict_with_a_tombstone_on_a_peer(
    node: Repository, other: Repository
) -> None:
    grave = make_tombstone(node)
    exchange(node, other)
    assert node.remove_tombstones([grave]).result(30) == 1
    put(node, "/a", b"new")
    exchange(node, other)
    assert node.head.root == other.head.root
    assert [(files(one), conflicts(one)) for one in (node, other)] == [({"/a": b"new"}, [])] * 2
