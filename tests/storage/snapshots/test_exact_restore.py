"""A restore to any time of the last hour gives exactly the tree that was there, on every node.

Each seed makes random changes on two nodes and records the tree after each. The restores to the
recorded times are changes like all others, so later restores go back across them.
"""

import random
from contextlib import closing, suppress

import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, ancestors, from_key, parse
from aeorsync.core.thinning import DAY_MS
from aeorsync.core.versions import Kind, decode_entry
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.changes import operations, resolve
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.commit.resolved_conflicts import find_resolved_conflict
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import restore, snapshots
from aeorsync.node.storage.snapshots.point_in_time import differences_since
from aeorsync.node.storage.snapshots.restore_to_time import restore_to_time
from aeorsync.node.storage.snapshots.revisions import ForkRevision
from aeorsync.node.storage.tree.views import View
from tests.storage.shortcuts import commit_alone, snapshot
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    exchange,
    memory_repository,
    put,
)
from tests.support.timing.clock import FakeClock

type Tree = dict[str, tuple[bytes, ...]]
"""The content hashes of the live versions at each path, best first; a directory has b""."""

STEPS = 60
DIRECTORIES = ("/a", "/b", "/a/sub")
FILES = ("/f", "/a/f", "/a/g", "/b/f", "/a/sub/f")


def entries_of(view: View) -> Tree:
    tree = {}
    for key, data in view.walk():
        sight = visible_versions(decode_entry(data))
        live = [one for one in (sight.winner, *sight.losers) if not one.deleted]
        tree[str(from_key(key))] = tuple(one.content.hash for one in live)
    return tree


def tree_of(node: Repository) -> Tree:
    with node.view() as view:
        return with_implied_directories(entries_of(view))


def with_implied_directories(tree: Tree) -> Tree:
    """Add the directories that have no entry of their own, which readers see all the same."""
    above = {one for path in tree for one in ancestors(parse(path)) if one != ROOT}
    return dict.fromkeys(above, (b"",)) | tree


class World:
    """Two nodes that sync after each step."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.clock = FakeClock()
        self.nodes = [memory_repository(number, self.clock) for number in (1, 2)]
        self.trees: dict[int, Tree] = {}
        self.seen: dict[str, list] = {path: [()] for path in FILES}
        self.resolutions: list[tuple[TreePath, str]] = []
        self.log: list[str] = []

    def close(self) -> None:
        for node in self.nodes:
            node.close()

    def step(self) -> None:
        self.clock.now += self.random.choice((5, 300, 20_000))
        names = [name for name in vars(World) if name.startswith("do_")]
        name = self.random.choice([*names, "do_save", "do_save", "do_delete", "do_rename"])
        self.log.append(f"{self.clock.now} {name}")
        with suppress(BadRequestError, ConflictError, NotFoundError):
            getattr(self, name)(self.random.choice(self.nodes))
        exchange(*self.nodes)
        self.clock.now += 5
        self.trees[self.clock.now] = tree_of(self.nodes[0])
        for path in FILES:
            if entry := entry_at(self.nodes[0], path):
                self.seen[path].append(entry.context)

    def pick(self, paths: tuple[str, ...] = FILES) -> TreePath:
        path = self.random.choice(paths)
        self.log[-1] += f" {path}"
        return parse(path)

    def pair(self) -> tuple[TreePath, TreePath]:
        paths = self.random.choice((FILES, DIRECTORIES))
        return self.pick(paths), self.pick(paths)

    def text(self) -> bytes:
        return self.random.choice((b"", b"common", *[b"%d" % self.random.getrandbits(40)] * 4))

    def date(self) -> int:
        offset_ms = self.random.choice((-DAY_MS, 0, 1000, 30_000, DAY_MS))
        return (self.clock.now + offset_ms) * 1_000_000

    def do_save(self, node: Repository) -> None:
        put(node, self.pick(), self.text(), mtime=self.date())

    def do_save_from_an_old_version(self, node: Repository) -> None:
        path = self.pick()
        put(node, path, self.text(), self.random.choice(self.seen[path]))

    def do_save_on_both_nodes(self, _: Repository) -> None:
        path = self.pick()
        for node in self.nodes:
            put(node, path, self.text())

    def do_save_and_delete_on_two_nodes(self, _: Repository) -> None:
        path = self.pick()
        put(self.nodes[0], path, self.text())
        commit_operation(self.nodes[1], operations.delete, path)

    def do_save_by_temporary_file(self, node: Repository) -> None:
        path = self.pick()
        put(node, f"{path}.tmp", self.text())
        commit_operation(node, operations.rename, parse(f"{path}.tmp"), path, replaces=True)

    def do_touch(self, node: Repository) -> None:
        path = self.pick()
        with node.view() as view:
            sight = view.visible_at(path)
        if sight is not None and sight.winner.kind == Kind.FILE:
            put(node, path, b"".join(node.read(sight.winner.content)), mtime=self.date())

    def do_make_directory(self, node: Repository) -> None:
        commit_operation(node, operations.make_folder, self.pick(DIRECTORIES))

    def do_delete(self, node: Repository) -> None:
        commit_operation(node, operations.delete, self.pick(FILES + DIRECTORIES), recursive=True)

    def do_delete_an_old_version(self, node: Repository) -> None:
        path = self.pick()
        base = self.random.choice(self.seen[path])
        commit_operation(node, operations.delete, path, conditions=Conditions(base=base))

    def do_undelete(self, node: Repository) -> None:
        commit_operation(node, operations.undelete, self.pick(FILES + DIRECTORIES))

    def do_rename(self, node: Repository) -> None:
        commit_operation(node, operations.rename, *self.pair(), replaces=True)

    def do_copy(self, node: Repository) -> None:
        commit_operation(node, operations.copy_as, *self.pair(), replaces=True)

    def do_resolve(self, node: Repository) -> None:
        path = self.pick(self.conflicts(node) or FILES)
        version = commit_operation(
            node, resolve.resolve, path, self.random.choice(("winner", "loser"))
        )
        self.resolutions.append((path, version.id))

    def do_keep_both(self, node: Repository) -> None:
        path = self.pick(self.conflicts(node) or FILES)
        self.resolutions.append((path, commit_operation(node, resolve.keep_both, path)[0].id))

    def do_undo_resolving(self, node: Repository) -> None:
        for path, version_id in self.resolutions[-1:]:
            with node.view() as view:
                settlement = find_resolved_conflict(view, path, version_id)
            if settlement is not None:
                commit_operation(node, resolve.undo_resolution, path, version_id, settlement)

    def do_change_in_a_fork(self, node: Repository) -> None:
        forks = snapshots.forks(node)
        fork = ForkRevision(
            node, forks[0] if forks else commit_alone(node, snapshots.make_fork, "f", "")
        )
        if self.random.random() < 0.7:
            put(fork, self.pick(), self.text(), store=node)
        else:
            commit_operation(fork, operations.delete, self.pick())

    def do_promote(self, node: Repository) -> None:
        commit_alone(node, snapshots.promote_fork, "f")

    def do_restore_a_version(self, node: Repository) -> None:
        path = self.pick()
        with node.view() as view:
            past = sorted(past_versions(view, path), key=lambda one: one.until)
        if past:
            commit_operation(
                node,
                restore.restore_discarded_version,
                path,
                self.random.choice(past).version,
                EVERYTHING,
            )

    def do_restore_a_snapshot(self, node: Repository) -> None:
        saved = snapshots.snapshots(node)
        if saved:
            commit_alone(node, restore.restore_tree, self.random.choice(saved))
        else:
            snapshot(node, "first")

    def do_restore_to_a_time(self, node: Repository) -> None:
        if self.trees:
            self.restore_to(node, self.random.choice(list(self.trees)))

    def conflicts(self, node: Repository) -> tuple[str, ...]:
        with node.view() as view:
            return tuple(one for one in FILES if (sight := view.visible_at(one)) and sight.losers)

    def restore_to(self, node: Repository, when_ms: int) -> None:
        self.log[-1] += f" {when_ms}"
        try:
            commit_operation(node, restore_to_time, ROOT, when_ms, EVERYTHING)
        except (BadRequestError, ConflictError, NotFoundError) as error:
            pytest.fail(f"{error}\n" + "\n".join(self.log))
        assert tree_of(node) == self.trees[when_ms], "\n".join(self.log)

    def previewed(self, node: Repository, when_ms: int) -> Tree:
        """Return the tree that a dry run promises."""
        with node.view() as view:
            tree = entries_of(view)
            for then in differences_since(view, ROOT, when_ms, EVERYTHING):
                assert then.is_known, f"{then.path} at {when_ms}\n" + "\n".join(self.log)
                tree[then.path] = tuple(one.content.hash for one in then.versions)
        return with_implied_directories({path: hashes for path, hashes in tree.items() if hashes})


@pytest.mark.parametrize("seed", [*range(8), 63, 78])
def test_restore_to_any_recorded_time_gives_the_recorded_tree(seed: int) -> None:
    with closing(World(seed)) as world:
        for _ in range(STEPS):
            world.step()
        for node in world.nodes:
            remove_surplus_versions(node)
            for when_ms, tree in world.trees.items():
                assert world.previewed(node, when_ms) == tree, f"{when_ms}\n" + "\n".join(
                    world.log
                )
