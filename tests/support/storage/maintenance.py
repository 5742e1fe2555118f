"""Purges, thins and restores the history of a repository."""

from functools import partial

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.paths import parse
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from aeorsync.node.storage.records.purges import purge_and_record, read_purges
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.snapshots.point_in_time import PathDifference
from aeorsync.node.storage.snapshots.purge import preview_purge
from aeorsync.node.storage.snapshots.restore_to_time import restore_to_time
from aeorsync.node.storage.snapshots.revisions import PastRevision
from tests.support.disks.small_disk import FakeStorageSpace
from tests.support.storage.repositories import (
    exchange,
    files,
)
from tests.support.timing.clock import FakeClock

PATH = "/docs/secret"


def purge(node: Repository, path: str = PATH) -> None:
    operation = partial(
        purge_and_record, node, purge_id="0" * 16, path=path, seen=preview_purge(node, path).seen
    )
    node.commit(operation, alone=True).result(30)


def snapshot_files(node: Repository) -> dict[str, bytes]:
    """The files of the only snapshot."""
    [kept] = snapshots.snapshots(node)
    assert node.has_trees(kept.trees)
    return files(PastRevision(node, kept.trees))


def run_purge_worker(node: Repository, clock: FakeClock) -> bool:
    """Run a node's purge work, as its background task does."""
    purging = PurgeWorker(node, GarbageCollector(node, clock), clock, lambda: None)
    return any(purging.process_purges() for _ in range(4))


def sync_with_snapshot_trees(target: Repository, source: Repository) -> None:
    """Exchange everything, and give ``target`` the trees of snapshots, as its task does."""
    exchange(target, source)
    names = source.store.node_names(b"", 10**6)
    target.trees.put(source.trees.read_encoded_nodes(names, 1 << 30).found)
    target.recheck_trees().result(30)


def end_reasons(node: Repository, path: str) -> list[str]:
    with node.view() as view:
        return [one.end for one in past_versions(view, parse(path))]


def remaining_purge_work(node: Repository) -> list[dict[int, str]]:
    with node.view() as view:
        return [dict(one.remaining_work) for one in read_purges(node, view)]


SIZE = 10_000


class FakeDisk(FakeStorageSpace):
    def __init__(self, size: int, free: int) -> None:
        super().__init__(free)
        self.size = size

    def total(self) -> int:
        return self.size


def restore_path_to_time(
    node: Repository, when_ms: int, path: str = "/", access: Access = EVERYTHING
) -> tuple[list[PathDifference], int]:
    """Restore a path. Return the differences and the time just before the restore."""

    def operation(draft):
        before = draft.start_new_millisecond() - 1
        return restore_to_time(draft, parse(path), when_ms, access), before

    return node.commit(operation, alone=True).result(30)
