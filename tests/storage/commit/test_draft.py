"""Tests for `Draft`, which turns the edits of one group commit into a `Commit`."""

from collections.abc import Callable
from unittest.mock import patch

import pytest

from aeorsync.core.paths import to_key
from aeorsync.node.storage.changes import resolve
from aeorsync.node.storage.changes.operations import delete, make_folder, rename
from aeorsync.node.storage.commit import draft as drafts
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.restore import restore_path
from tests.storage.shortcuts import conflicts
from tests.support.cluster.cycles import remove
from tests.support.storage.repositories import commit_operation, exchange, put, put_many


def test_large_rename_sorts_its_keys_once(
    node: Repository,
) -> None:
    put_many(node, [f"/a/{number:03}" for number in range(200)])

    def operation(draft: Draft) -> list[bytes]:
        rename(draft, "/a", "/b")
        return draft.keys_inside("/b")

    with patch.object(drafts, "insort", wraps=drafts.insort) as insort:
        assert commit_operation(node, operation) == [b"b\0%03d" % number for number in range(200)]
    assert insort.call_count <= 2


def remove_paths(node: Repository, *paths: str) -> None:
    for path in paths:
        remove(node, path)


def replace_file_with_folder(draft: Draft) -> None:
    delete(draft, "/d/x")
    make_folder(draft, "/d/x")


def resolve_file_conflict(node: Repository) -> None:
    put(node, "/d/x", b"another", base=())
    commit_operation(node, resolve.resolve, "/d/x", "winner")


def remove_and_restore(node: Repository, what: str) -> None:
    with node.view() as before:
        remove_paths(node, "/d/x/y", "/d/x")
        assert conflicts(node) == []
        trees = (before.head.root, before.head.tombstone_root)
        node.commit(lambda draft: restore_path(node, draft, what, trees), alone=True).result(30)


THEN = {
    "nothing": (lambda _: None, ["/d/x"]),
    "the inside goes": (lambda node: remove_paths(node, "/d/x/y"), []),
    "the file goes": (lambda node: remove_paths(node, "/d/x"), []),
    "both go": (lambda node: remove_paths(node, "/d/x/y", "/d/x"), []),
    "the file gives way to a folder": (
        lambda node: commit_operation(node, replace_file_with_folder),
        [],
    ),
    "versions of the file are settled": (resolve_file_conflict, ["/d/x"]),
    "both are moved": (lambda node: commit_operation(node, rename, "/d/x", "/e"), ["/e"]),
    "both come back with the tree": (lambda node: remove_and_restore(node, "/"), ["/d/x"]),
    "both come back with their folder": (lambda node: remove_and_restore(node, "/d"), ["/d/x"]),
}


@pytest.mark.parametrize(("then", "listed"), THEN.values(), ids=THEN)
def test_file_with_children_is_listed_as_a_conflict_while_both_exist(
    node: Repository, other: Repository, then: Callable, listed: list[str]
) -> None:
    put(node, "/d/x/first", b"1")
    exchange(node, other)
    remove_paths(node, "/d/x/first", "/d/x")
    put(node, "/d/x", b"a file")
    put(other, "/d/x/y", b"in a folder")
    exchange(node, other)
    then(node)
    assert node.store.conflicts(b"", 9) == [to_key(path) for path in listed]
    exchange(node, other)
    for one in (node, other):
        assert one.store.conflicts(b"", 9) == [to_key(path) for path in listed]
        found = [(c.path, c.is_file_and_folder, c.visible.losers) for c in one.conflicts()]
        assert found == [(path, True, ()) for path in listed]
        assert verify(one).findings == []
