"""Repository helpers for the storage tests."""

from collections.abc import Callable
from unittest.mock import patch

from aeorsync.core.chunks import manifest
from aeorsync.core.merge import visible_versions
from aeorsync.core.versions import Version
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.maintenance.marking import GarbageMarker
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.store.base import StoredChunk
from tests.storage.stores import lose_chunks
from tests.support.cluster.cycles import put_large
from tests.support.storage.repositories import commit_operation, entry_at, put


def winner(node: Repository, path: str) -> Version:
    """The version that readers see at a live path."""
    with node.view() as view:
        return view.visible_at(path).winner


def conflict_versions(node: Repository, path: str = "/f") -> list[Version]:
    """The winner and the losers at a path."""
    entry = entry_at(node, path)
    if entry is None:
        return []
    sight = visible_versions(entry)
    return [sight.winner, *sight.losers]


def text(node: Repository, version: Version) -> bytes:
    return b"".join(node.read(version.content))


def texts(node: Repository, path: str = "/f") -> list[bytes]:
    """Return the contents of the winner and the losers, skipping deletions."""
    return [text(node, one) for one in conflict_versions(node, path) if not one.deleted]


def make_conflict(node: Repository, path: str, *bodies: bytes) -> list[Version]:
    """Write concurrent versions. The last one wins."""
    return [put(node, path, body, base=()) for body in bodies or (b"loser", b"winner")]


def conflicts(node: Repository) -> list[str]:
    return [one.path for one in node.conflicts()]


def stored_chunk_ids(node: Repository) -> set[bytes]:
    """Return the ids of all chunks in the store."""
    return {row.id for row in node.store.chunk_rows(b"", 10**6)}


def tree_nodes(node: Repository, root: bytes) -> set[bytes]:
    """The names of the nodes of a tree."""
    marking = GarbageMarker(node.store, 1, lambda: None)
    marking.add_head_tree(root)
    return marking.nodes


def put_with_manifest(node: Repository, path: str, data: bytes) -> None:
    """Write a small file with a manifest chunk, as very large files are written."""
    with patch.object(manifest, "MAX_INLINE_REFS", 2):
        put_large(node, path, data)
    assert winner(node, path).content.depth == 1


def put_record(node: Repository, path: str, data: bytes) -> None:
    """Write a system record directly, as another program might."""
    commit_operation(node, put_file, path, FileState(node.store_bytes(data), "application/json"))


def lose_record(node: Repository, folder: str) -> list[StoredChunk]:
    """Simulate disk damage by removing the chunks of a folder's only record."""
    with node.view() as view:
        [record] = view.children(folder, system=True)
    names = [name for _, name, _ in node.references(record.version.content)]
    lost = node.store.peek(names)
    lose_chunks(node.store, names)
    return lost


def commit_alone[T](node: Repository, operation: Callable[..., T], *values: object) -> T:
    """Commit an operation on snapshots or forks and wait until it is durable."""
    return snapshots.commit(node, lambda draft: operation(node, draft, *values)).result(30)


def snapshot(node: Repository, name: str) -> snapshots.Snapshot:
    return commit_alone(node, snapshots.make_snapshot, name, {})[0]
