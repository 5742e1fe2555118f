"""Model-based tests that snapshots and forks keep their contents under any operations."""

from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pytest

from aeorsync.errors import AeorError, BadRequestError, NotFoundError
from aeorsync.node.storage.changes.operations import delete
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import restore as restoring
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.snapshots.revisions import ForkRevision, PastRevision
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from tests.storage.shortcuts import commit_alone, snapshot, texts, tree_nodes
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    files,
    open_repository,
    put,
)

PATHS = ("/a", "/d/b", "/d/e/c", "/z")
NAMES = ("one", "two", "three")
WORDS = (
    *("put", "put", "put", "put", "delete", "snapshot", "snapshot", "forget", "restore"),
    *("restore_folder", "fork", "fork", "fork_put", "fork_put", "fork_delete", "promote"),
    *("abandon", "sweep", "sweep", "reopen"),
)


@dataclass
class Tree:
    """The expected contents of a snapshot or a fork."""

    base: dict[str, bytes]
    now: dict[str, bytes]
    # Paths that got a new version since, even one with the same content.
    touched_main: set[str]
    touched: set[str] = field(default_factory=set)


class World:
    """A node and its model. Each step applies to both, or fails before changing the model."""

    def __init__(self, folder: Path, draw: Random) -> None:
        self.folder, self.node, self.draw = folder, open_repository(folder), draw
        self.main: dict[str, bytes] = {}
        self.snapshots: dict[str, Tree] = {}
        self.forks: dict[str, Tree] = {}

    def chosen(self, name: str) -> snapshots.Snapshot:
        return snapshots.find_record(snapshots.snapshots(self.node), name, "snapshot")

    def forked(self, name: str) -> ForkRevision:
        return ForkRevision(
            self.node, snapshots.find_record(snapshots.forks(self.node), name, "fork")
        )

    def put(self, _: str, path: str) -> None:
        put(self.node, path, data := self.draw.randbytes(8))
        self.main[path] = data

    def delete(self, _: str, path: str) -> None:
        commit_operation(self.node, delete, path)
        del self.main[path]

    def snapshot(self, name: str, _: str) -> None:
        if not commit_alone(self.node, snapshots.make_snapshot, name, {})[1]:
            self.snapshots[name] = Tree(dict(self.main), dict(self.main), set())

    def forget(self, name: str, _: str) -> None:
        commit_alone(self.node, snapshots.delete_snapshot, name)
        del self.snapshots[name]

    def restore(self, name: str, _: str) -> None:
        commit_alone(self.node, restoring.restore_tree, self.chosen(name))
        self.main = dict(self.snapshots[name].now)

    def restore_folder(self, name: str, _: str) -> None:
        commit_alone(self.node, restoring.restore_path, "/d", self.chosen(name).trees)
        self.main = {path: data for path, data in self.main.items() if path[:3] != "/d/"}
        self.main |= {
            path: data for path, data in self.snapshots[name].now.items() if path[:3] == "/d/"
        }

    def fork(self, name: str, _: str) -> None:
        base = self.draw.choice(["", *self.snapshots])
        commit_alone(self.node, snapshots.make_fork, name, base)
        begins = self.snapshots.get(base) or Tree({}, self.main, set())
        self.forks[name] = Tree(dict(begins.now), dict(begins.now), set(begins.touched_main))

    def fork_put(self, name: str, path: str) -> None:
        put(self.forked(name), path, data := self.draw.randbytes(8), store=self.node)
        self.forks[name].touched.add(path)
        self.forks[name].now[path] = data

    def fork_delete(self, name: str, path: str) -> None:
        commit_operation(self.forked(name), delete, path)
        self.forks[name].touched.add(path)
        del self.forks[name].now[path]

    def promote(self, name: str, _: str) -> None:
        commit_alone(self.node, snapshots.promote_fork, name)
        fork = self.forks.pop(name)
        for path in fork.touched:
            if path in fork.now:
                if path in fork.touched_main and path in self.main:  # kept as a conflict
                    assert self.main[path] in texts(self.node, path)
                self.main[path] = fork.now[path]
            elif path in fork.base and path not in fork.touched_main:
                del self.main[path]

    def abandon(self, name: str, _: str) -> None:
        commit_alone(self.node, snapshots.abandon_fork, name)
        del self.forks[name]

    def reopen(self, *_: str) -> None:
        self.node.close()
        self.node = open_repository(self.folder)

    def sweep(self, *_: str) -> None:
        """Delete every tree node that no retained root refers to."""
        node = self.node
        node.recheck_trees().result(30)
        roots = (node.head.root, node.head.tombstone_root, *retained_roots(node))
        needed = set().union(*(tree_nodes(node, root) for root in roots))
        node.store.sweep(set(node.store.node_names(b"", 100_000)) - needed, [], 0)
        node._cache.clear()

    def step(self, word: str) -> None:
        entries = {path: entry_at(self.node, path) for path in PATHS}
        with suppress(AeorError):
            getattr(self, word)(self.draw.choice(NAMES), self.draw.choice(PATHS))
        for tree in (*self.snapshots.values(), *self.forks.values()):
            tree.touched_main |= {
                path for path in PATHS if entries[path] != entry_at(self.node, path)
            }
        assert files(self.node) == self.main, word
        named = [one for one in snapshots.snapshots(self.node) if one.kind == "manual"]
        found = {one.name: files(PastRevision(self.node, one.trees)) for one in named}
        assert found == {name: tree.now for name, tree in self.snapshots.items()}, word
        found = {
            one.name: files(ForkRevision(self.node, one)) for one in snapshots.forks(self.node)
        }
        assert found == {name: tree.now for name, tree in self.forks.items()}, word


@pytest.mark.parametrize("seed", range(3))
def test_snapshots_and_forks_match_the_model_under_random_operations(
    tmp_path: Path, seed: int
) -> None:
    world = World(tmp_path, Random(seed))
    try:
        for word in (*world.draw.choices(WORDS, k=100), "reopen", "sweep"):
            world.step(word)
    finally:
        world.node.close()


def test_a_fork_that_is_gone_cannot_be_written(node: Repository) -> None:
    fork = ForkRevision(node, commit_alone(node, snapshots.make_fork, "f", ""))
    commit_alone(node, snapshots.abandon_fork, "f")
    with pytest.raises(NotFoundError):
        put(fork, "/a", b"1", store=node)
    assert files(node) == {}


def test_fork_rejects_merging_peer_entries(node: Repository) -> None:
    fork = ForkRevision(node, commit_alone(node, snapshots.make_fork, "f", ""))
    put(node, "/a", b"1")
    with pytest.raises(BadRequestError, match="in a fork"):
        commit_operation(fork, lambda draft: draft.merge(b"a", entry_at(node, "/a"), 8))


def test_restoring_an_unchanged_folder_writes_nothing(node: Repository) -> None:
    put(node, "/d/b", b"1")
    trees, head = snapshot(node, "s").trees, node.head
    commit_alone(node, restoring.restore_path, "/d", trees)
    assert node.head == head
