"""Creates repositories for tests, with shortcuts for common operations on them."""

from collections.abc import Callable
from pathlib import Path
from typing import cast

import msgspec

from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Entry, Vector, Version, decode_entry, parse_entry
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import MergeCounts, Repository
from aeorsync.node.storage.snapshots.revisions import Revision
from aeorsync.node.storage.snapshots.snapshots import Snapshot
from aeorsync.node.storage.store.base import Head, Store
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime.clock import WallClock
from tests.support.storage.memory_store import MemoryStore
from tests.support.timing.clock import FakeClock

make_store: Callable[[Path, Head, WallClock], Store] = EmbeddedStore
"""The store factory of `open_repository`. ``tests/api`` can replace it to use shared stores."""


def open_repository(folder: Path, node: int = 7, wall: WallClock | None = None) -> Repository:
    """Open the repository in a folder, and create it if necessary."""
    folder.mkdir(exist_ok=True)
    wall = wall or FakeClock()
    store = make_store(folder, first_head(node), wall)
    try:
        return Repository(store, wall)
    except BaseException:
        store.close()
        raise


def memory_repository(node: int = 7, wall: WallClock | None = None) -> Repository:
    """Return an in-memory repository."""
    wall = wall or FakeClock()
    return Repository(MemoryStore(first_head(node), wall), wall)


def put(
    tree: Revision,
    path: str,
    data: bytes,
    base: Vector | None = None,
    by: Intent = NODE_INTENT,
    store: Repository | None = None,
    **state: object,
) -> Version:
    """Write a file and wait until it is durable. For a fork, ``store`` stores the content."""
    content = (store or cast("Repository", tree)).store_bytes(data)
    file = FileState(content, "text/plain", **state)  # type: ignore[arg-type]
    conditions = Conditions(base=base)
    future = tree.commit(lambda draft: put_file(draft, parse(path), file, conditions), by)
    return future.result(timeout=30)


def put_many(repository: Repository, names: list[str], text: bytes = b"x") -> None:
    """Write many files with the same text and wait until they are durable."""
    content = repository.store_bytes(text)

    def operation(draft: Draft) -> None:
        for name in names:
            put_file(draft, parse(name), FileState(content, "text/plain"))

    repository.commit(operation).result(timeout=60)


def get(tree: Revision, path: str) -> bytes | None:
    """Return the visible content at a path, or None if there is none."""
    with tree.view() as view:
        sight = view.visible_at(parse(path))
    return None if sight is None else b"".join(tree.read(sight.winner.content))


def files(tree: Revision) -> dict[str, bytes]:
    """Return the content of every live file, by path."""
    with tree.view() as view:
        entries = [(key, decode_entry(data)) for key, data in view.walk()]
    return {
        "/" + key.replace(b"\0", b"/").decode(): get(tree, key.replace(b"\0", b"/").decode())
        or b""
        for key, entry in entries
        if any(version.kind == 2 for version in entry.versions)
    }


def pull(target: Repository, source: Repository) -> MergeCounts:
    """Copy all entries and chunks from ``source`` to ``target``, like a replication cycle."""
    with source.view() as view:
        items = [*view.walk(system=True), *view.tombstones(system=True)]
    entries = [(key, parse_entry(data)) for key, data in items]
    contents = [
        version.content
        for _, entry in entries
        for version in entry.versions
        if not version.deleted and version.kind == 2
    ]
    while True:
        wanted, _ = target.chunks_to_fetch(contents)
        if not wanted:
            break
        target.receive_chunks(source.stored_chunks(list(wanted)))
    return target.merge_peer_entries(entries, source.head.node).result(timeout=30)


def exchange(*repositories: Repository) -> None:
    """Let each repository pull from every other until all have the same entries."""
    for _ in range(2):
        for target in repositories:
            for source in repositories:
                if target is not source:
                    pull(target, source)


def entry_at(repository: Repository, path: str) -> Entry | None:
    """Return the entry at a path, whether it is live or deleted."""
    with repository.view() as view:
        return view.entry(to_key(parse(path)))


def commit_operation[T](
    tree: Revision, operation: Callable[..., T], *values: object, **named: object
) -> T:
    """Commit ``operation(draft, ...)`` and wait until it is durable."""
    return tree.commit(lambda draft: operation(draft, *values, **named)).result(timeout=30)


def take_snapshot(repository: Repository, name: str) -> bytes:
    """Take a snapshot like the endpoint: retain the current tree's nodes and record its root."""
    head = repository.head
    repository.store.retain_nodes_up_to(head.seq)
    root, graves = head.root.hex(), head.tombstone_root.hex()
    record = Snapshot(id=name, name=name, root=root, graves=graves, created_at=1, node=head.node)
    content = repository.store_bytes(msgspec.json.encode(record))
    commit_operation(repository, put_file, record.path, FileState(content, "application/json"))
    return head.root
