"""Simulation steps for snapshots and forks, with one function for each kind of step."""

from typing import Any, cast

from aeorsync.core.paths import parse
from aeorsync.core.versions import Kind, Version, decode_entry
from aeorsync.node.storage.changes.operations import (
    FileState,
    delete,
    put_file,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.snapshots import snapshots as past
from aeorsync.node.storage.snapshots.forks import ForkDraft, ForkView
from aeorsync.node.storage.snapshots.restore import restore_tree
from aeorsync.node.storage.tree.views import is_system_key
from tools.simulation.acts import commit, step, store
from tools.simulation.checking import live
from tools.simulation.history import Seen, require
from tools.simulation.nodes import Claims, Node
from tools.simulation.small import Small, StepRun

PASTS: dict[str, StepRun] = {}


@step("snapshot", PASTS)
async def _snapshot(run: Small, at: int) -> None:
    """Somebody keeps the present state."""
    node = run.node(at)
    name = f"s{len(run.snapshots)}"
    node.repository.remove_tombstones([]).result(
        timeout=0
    )  # what waits to be committed comes before it
    before = node.disk.head()
    with node.repository.view() as view:
        there = live(view.walk(system=True))
    operation = node.write(lambda draft: past.make_snapshot(node.repository, draft, name, {}))
    snapshot, _ = cast("Any", past.commit(node.repository, operation).result(timeout=0))
    require(snapshot.root == before.root.hex(), "a snapshot is not of the present")
    run.snapshots[snapshot.id] = (node.id, there)


@step("bring back", PASTS)
async def _bring_back(run: Small, at: int, which: int) -> None:
    """Somebody makes everything what it was in a snapshot."""
    node = run.node(at)
    known = past.snapshots(node.repository)
    if not known:
        return
    chosen = known[which % len(known)]
    if not node.repository.has_trees(chosen.trees) or _lacks(node, chosen.trees[0]):
        return
    operation = node.write(lambda draft: restore_tree(node.repository, draft, chosen))
    past.commit(node.repository, operation).result(timeout=0)
    with node.repository.view() as view:
        there = live(view.walk(system=True))
    if chosen.id in run.snapshots:
        require(there == run.snapshots[chosen.id][1], f"{there} came back, not what was there")


def _lacks(node: Node, root: bytes) -> bool:
    """Whether files of a tree are not all here; then nobody may bring them back."""
    with node.repository.view() as view:
        found = [decode_entry(data) for _, data in view.for_trees(root).walk()]
    contents = [
        version.content
        for entry in found
        for version in entry.versions
        if version.kind == Kind.FILE and not version.deleted
    ]
    return bool(node.repository.chunks_to_fetch(contents)[0])


@step("forget snapshot", PASTS)
async def _forget_snapshot(run: Small, at: int, which: int) -> None:
    """Somebody deletes a snapshot."""
    node = run.node(at)
    known = past.snapshots(node.repository)
    if known:
        chosen = known[which % len(known)].id
        operation = node.write(lambda draft: past.delete_snapshot(node.repository, draft, chosen))
        past.commit(node.repository, operation).result(timeout=0)


@step("fork", PASTS)
async def _fork(run: Small, at: int) -> None:
    """Somebody begins a fork of the present."""
    node = run.node(at)
    began = {
        key: run.history.closure(version.dot for version in entry.versions)
        for key, entry in node.entries().items()
    }
    name = f"f{len(run.forks)}"
    operation = node.write(lambda draft: past.make_fork(node.repository, draft, name, ""))
    fork = cast("Any", past.commit(node.repository, operation).result(timeout=0))
    run.forks[fork.id] = began


@step("fork put", PASTS)
async def _fork_put(run: Small, at: int, path: str, number: int) -> None:
    """Somebody writes into a fork."""
    node = run.node(at)
    known = past.forks(node.repository)
    if known and node.repository.has_trees(known[-1].trees):
        file = FileState(store(run, node, number), "text/plain")
        commit(node, lambda draft: put_file(ForkDraft(draft, known[-1]), parse(path), file))


@step("fork delete", PASTS)
async def _fork_delete(run: Small, at: int, path: str) -> None:
    """Somebody deletes in a fork."""
    node = run.node(at)
    known = past.forks(node.repository)
    if known and node.repository.has_trees(known[-1].trees):
        fork = known[-1]
        commit(node, lambda draft: delete(ForkDraft(draft, fork), parse(path), recursive=True))


@step("end fork", PASTS)
async def _end_fork(run: Small, at: int, promotes: bool) -> None:  # noqa: FBT001
    """Somebody applies a fork, or abandons it."""
    node = run.node(at)
    known = past.forks(node.repository)
    if not known or known[-1].id not in run.forks:
        return
    chosen = known[-1].id
    began = run.forks[chosen]

    def operation(draft: Draft) -> object:
        if promotes:
            return past.promote_fork(node.repository, draft, chosen)
        return past.abandon_fork(node.repository, draft, chosen)

    seen = _began(run, began) if promotes else None
    changed = _changed_in_fork(node, known[-1])
    past.commit(node.repository, node.write(operation, seen)).result(timeout=0)
    for key, content in changed.items() if promotes else ():
        entry = node.entry(key)
        versions = () if entry is None else entry.versions
        require(
            any(version.content.hash == content for version in versions),
            f"node {node.id} promoted a fork without {key!r}",
        )


def _changed_in_fork(node: Node, fork: past.Fork) -> dict[bytes, bytes]:
    """The files that a fork has and its beginning had not, and the content of each."""
    if not node.repository.has_trees(fork.trees):
        return {}
    with node.repository.view() as view:
        there = live(ForkView(view, fork).walk())
        before = live(view.for_trees(*fork.trees).walk())
    return {key: content for key, content in there.items() if before.get(key) != content}


def _began(run: Small, began: dict[bytes, Seen]) -> Claims:
    """What whoever promotes a fork has seen: what it began with, and of its records all."""

    def of(key: bytes, version: Version) -> Seen | None:
        if is_system_key(key):
            return None
        if version.kind == Kind.DIRECTORY:
            # Of the fork, or made for what is in it: who knows.
            return run.history.told(key, version)
        return began.get(key, frozenset())

    return of
