"""A node recognizes only trees that it has had, and still has all changes of."""

import pytest

from aeorsync.node.cluster.connections import recent_trees
from aeorsync.node.cluster.connections.recent_trees import RecentTrees, trees_digest
from aeorsync.node.storage.repository import Repository
from tests.support.storage.repositories import put


def test_last_states_are_recognized(
    ours: Repository, theirs: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recent_trees, "MAX_RECENT_TREES", 2)
    recent, heads = RecentTrees(ours), []
    for path in ("/a", "/b", "/c"):
        put(ours, path, b"1")
        heads.append(ours.head)
    put(theirs, "/a", b"1")
    roots = [recent.root_of(trees_digest(head)) for head in (*heads, theirs.head)]
    assert roots == [None, heads[1].root, heads[2].root, None]


def test_states_of_an_earlier_epoch_are_not_recognized(ours: Repository) -> None:
    recent = RecentTrees(ours)
    put(ours, "/a", b"1")
    earlier = ours.head
    put(ours, "/b", b"1")
    ours.store.epochs = [*ours.store.epochs, (ours.epoch + 1, ours.head.seq + 1)]
    assert recent.root_of(trees_digest(earlier)) is None
    assert recent.root_of(trees_digest(ours.head)) == ours.head.root
