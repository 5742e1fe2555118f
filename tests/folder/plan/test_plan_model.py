"""Model-based test: plans run in any order terminate, converge and lose nothing.

All clients start with the same tree, and then each client changes it. The changes are edits,
deletions, moves (including cycles and moves into directories that another client deletes),
replacing files with directories and back, symlinks, times, executable bits, and names that differ
by case. Sync passes then run in random order until no work is left.
"""

import random
from collections.abc import Callable
from typing import Final

import pytest

from aeorsync.core.reconcile import FOLDER, State
from aeorsync.core.versions import Kind
from tests.support.folders.plan_model import (
    Client,
    Server,
    Tree,
    ancestors,
    descendants,
    has_valid_ancestors,
)
from tests.support.seeded import GENERATOR

NAMES: Final = ("a", "A", "b", "c")
ROUNDS: Final = 12


class World:
    """A server, its clients, and a record of all user actions."""

    def __init__(self, seed: int, clients: int) -> None:
        self.chance = random.Random(seed)
        self.server = Server()
        self.clients = [Client(self.server, self.chance) for _ in range(clients)]
        self.ended: set[bytes] = set()
        self.born: set[bytes] = set()
        self.number = 0
        base: Tree = {}
        for _ in range(self.chance.randrange(2, 9)):
            self.write(base, self.path())
        for path, state in base.items():
            self.server.put(path, state, "")
        for client in self.clients:
            self.sync_until_stable(client)

    def path(self) -> str:
        depth = self.chance.choice((1, 1, 2, 2, 3))
        return "/".join(self.chance.choice(NAMES) for _ in range(depth))

    def sync_until_stable(self, client: Client) -> None:
        for _ in range(5):
            if client.run():
                break
        assert client.tree == self.server.tree

    # User actions

    def write(self, tree: Tree, path: str, kind: Kind = Kind.FILE) -> None:
        if not has_valid_ancestors(tree, path) or tree.get(path) == FOLDER:
            return
        self.end(tree.get(path))
        for folder in ancestors(path):
            tree[folder] = FOLDER
        self.number += 1
        content = b"%d" % self.number
        self.born.add(content)
        tree[path] = State(kind, content, mtime_ns=0 if kind is Kind.SYMLINK else self.number)

    def link(self, tree: Tree, path: str) -> None:
        self.write(tree, path, Kind.SYMLINK)

    def end(self, state: State | None) -> None:
        """Record that a user saw this content and removed it."""
        if state is not None and state.content:
            self.ended.add(state.content)

    def delete(self, tree: Tree, path: str) -> None:
        for one in (path, *descendants([*tree], path)):
            self.end(tree.pop(one, None))

    def make_folder(self, tree: Tree, path: str) -> None:
        if has_valid_ancestors(tree, path):
            self.end(tree.get(path))
            for folder in (*ancestors(path), path):
                tree[folder] = FOLDER

    def move(self, tree: Tree, path: str) -> None:
        goal = self.path()
        is_inside = goal == path or goal.startswith(f"{path}/") or path.startswith(f"{goal}/")
        if path not in tree or is_inside or not has_valid_ancestors(tree, goal):
            return
        self.delete(tree, goal)
        for folder in ancestors(goal):
            tree[folder] = FOLDER
        for one in (path, *descendants([*tree], path)):
            tree[goal + one[len(path) :]] = tree.pop(one)

    def swap(self, tree: Tree, path: str) -> None:
        """Swap two paths, as if through a temporary name."""
        other = self.path()
        is_inside = other.startswith(f"{path}/") or path.startswith(f"{other}/")
        if path == other or is_inside or path not in tree or other not in tree:
            return
        first = {one[len(path) :]: tree.pop(one) for one in (path, *descendants([*tree], path))}
        second = {
            one[len(other) :]: tree.pop(one) for one in (other, *descendants([*tree], other))
        }
        tree.update({other + tail: state for tail, state in first.items()})
        tree.update({path + tail: state for tail, state in second.items()})

    def change_kind(self, tree: Tree, path: str) -> None:
        """A file becomes a folder, or a folder a file."""
        was = tree.get(path)
        self.delete(tree, path)
        if was == FOLDER:
            self.write(tree, path)
        else:
            self.write(tree, f"{path}/a")

    def touch(self, tree: Tree, path: str) -> None:
        state = tree.get(path)
        if state is not None and state.kind is Kind.FILE:
            self.number += 1
            tree[path] = state._replace(mtime_ns=self.number)

    def toggle_executable(self, tree: Tree, path: str) -> None:
        state = tree.get(path)
        if state is not None and state.kind is Kind.FILE:
            tree[path] = state._replace(executable=not state.executable)

    def change_case(self, tree: Tree, path: str) -> None:
        head, slash, last = path.rpartition("/")
        goal = f"{head}{slash}{last.swapcase()}"
        if path in tree and goal not in tree and goal != path:
            for one in (path, *descendants([*tree], path)):
                tree[goal + one[len(path) :]] = tree.pop(one)

    def perturb(self, tree: Tree) -> None:
        deeds: tuple[Callable[[Tree, str], None], ...] = (
            *(self.write, self.write, self.link, self.delete, self.delete, self.make_folder),
            *(
                self.move,
                self.move,
                self.swap,
                self.change_kind,
                self.touch,
                self.toggle_executable,
            ),
            self.change_case,
        )
        for _ in range(self.chance.randrange(1, 6)):
            path = self.path()
            if tree and self.chance.random() < 0.7:
                path = self.chance.choice(sorted(tree))
            self.chance.choice(deeds)(tree, path)

    # Expected results

    def settle(self) -> None:
        for _ in range(ROUNDS):
            for _ in range(self.chance.randrange(4)):
                self.chance.choice(self.clients).run()
            changed = [client for client in self.clients if not client.run()]
            if not changed:
                return
        raise AssertionError("it does not come to an end")

    def check(self) -> None:
        clashes = set[str]().union(*(client.clashes for client in self.clients))

        def is_open(path: str) -> bool:
            """Return whether the path or one of its ancestors has an unresolved clash."""
            return path in clashes or not clashes.isdisjoint(ancestors(path))

        server = {path: state for path, state in self.server.tree.items() if not is_open(path)}
        for client in self.clients:
            here = {path: state for path, state in client.tree.items() if not is_open(path)}
            assert here == server
        held = {state.content for state in self.server.tree.values()}
        held |= {state.content for client in self.clients for state in client.tree.values()}
        held |= set[bytes]().union(*self.server.conflicts.values())
        assert self.born - self.ended <= held, "something is lost"
        assert held - {b""} <= self.born


@pytest.mark.parametrize("clients", [1, 2, 3])
def test_random_plans_terminate_converge_and_lose_nothing(clients: int) -> None:
    for seed in (*range(80), *GENERATOR.sample(range(1 << 40), 20)):
        print("seed", seed)  # noqa: T201  # the last seed printed is the one that failed
        world = World(seed, clients)
        for _ in range(2):
            for client in world.clients:
                world.perturb(client.tree)
            world.settle()
            world.check()
