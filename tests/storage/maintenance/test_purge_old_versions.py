"""A purge of old versions removes them from all nodes, and leaves what is current."""

from functools import partial

import msgspec
import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse
from aeorsync.core.versions import Vector, decode_entry
from aeorsync.node.storage.maintenance.purging import TAKEOVER_DELAY_MS
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.purges import purge_and_record
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.purge import preview_purge
from aeorsync.node.storage.tree.snapshot_records import PURGES, path_in_purge
from tests.storage.shortcuts import snapshot
from tests.support.cluster.cycles import random_bytes, remove
from tests.support.storage.maintenance import (
    end_reasons,
    remaining_purge_work,
    run_purge_worker,
    snapshot_files,
    sync_with_snapshot_trees,
)
from tests.support.storage.repositories import exchange, files, memory_repository, put
from tests.support.timing.clock import FakeClock

OLD, DELETED, CURRENT = (random_bytes(5000, seed) for seed in range(3))


@pytest.fixture
def local_node(clock: FakeClock) -> Repository:
    node = memory_repository(1, clock)
    for path, data in (("/docs/a", OLD), ("/docs/gone", DELETED), ("/docs/same", b"same")):
        put(node, path, data)
    put(node, "/other", b"1")
    clock.now += 5000
    return node


def edit(node: Repository) -> None:
    put(node, "/docs/a", CURRENT)
    put(node, "/other", b"2")
    remove(node, "/docs/gone")


def purge_old_versions(node: Repository) -> None:
    path = parse("/docs")
    found = preview_purge(node, path, old_versions=True)
    facts = {"path": path, "seen": found.seen, "in_snapshots": found.in_snapshots}
    node.commit(partial(purge_and_record, node, purge_id="0" * 16, **facts), alone=True).result(30)


def lacks_old_bytes(node: Repository) -> bool:
    old = {chunk_id(OLD), chunk_id(DELETED)}
    return node.missing_chunks([*old, chunk_id(CURRENT)]) == old


def test_old_versions_leave_history_trash_and_snapshots_of_all_nodes(local_node, clock) -> None:
    there = memory_repository(2, clock)
    snapshot(local_node, "monday")
    sync_with_snapshot_trees(there, local_node)
    edit(local_node)
    sync_with_snapshot_trees(there, local_node)
    before = files(local_node)
    found = preview_purge(local_node, parse("/docs"), old_versions=True)
    assert (found.files, found.contents, found.snapshots) == (2, 2, ["monday"])
    purge_old_versions(local_node)
    sync_with_snapshot_trees(there, local_node)
    clock.now += TAKEOVER_DELAY_MS
    assert run_purge_worker(local_node, clock)
    assert run_purge_worker(there, clock)
    sync_with_snapshot_trees(there, local_node)
    for node in (local_node, there):
        assert files(node) == before
        assert lacks_old_bytes(node)
        assert end_reasons(node, "/docs/a") == end_reasons(node, "/docs/gone") == []
        assert end_reasons(node, "/other") == ["replaced"]
        assert snapshot_files(node) == {"/docs/same": b"same", "/other": b"1"}
    assert remaining_purge_work(local_node) == [{1: "", 2: ""}]


def test_a_node_that_was_away_removes_the_version_that_was_current_there(
    local_node, clock
) -> None:
    there = memory_repository(2, clock)
    exchange(there, local_node)
    edit(local_node)
    purge_old_versions(local_node)
    assert run_purge_worker(local_node, clock)
    exchange(there, local_node)
    assert run_purge_worker(there, clock)
    assert files(there) == files(local_node)
    assert lacks_old_bytes(there)


def test_current_versions_get_a_history_while_the_purge_is_unfinished(local_node, clock) -> None:
    Members(local_node).add_missing([1, 2])
    edit(local_node)
    purge_old_versions(local_node)
    snapshot(local_node, "tuesday")
    clock.now += 5000
    put(local_node, "/docs/a", b"later")
    remove(local_node, "/docs/same")
    assert run_purge_worker(local_node, clock)
    assert (end_reasons(local_node, "/docs/a"), end_reasons(local_node, "/docs/same")) == (
        ["replaced"],
        ["deleted"],
    )
    assert snapshot_files(local_node) == {
        "/docs/a": CURRENT,
        "/docs/same": b"same",
        "/other": b"2",
    }


@pytest.mark.parametrize("latest", [CURRENT, b"edited meanwhile"], ids=["unchanged", "edited"])
def test_a_deleted_version_beside_a_new_file_is_removed(local_node, clock, latest: bytes) -> None:
    remove(local_node, "/docs/a")
    remove(local_node, "/docs/gone")
    clock.now += 5000
    there = memory_repository(2, clock)
    created = put(there, "/docs/a", CURRENT)
    sync_with_snapshot_trees(there, local_node)
    sync_with_snapshot_trees(local_node, there)
    assert preview_purge(local_node, parse("/docs"), old_versions=True).conflicts == []
    clock.now += 5000
    put(there, "/docs/a", latest, base=(created.dot,))
    clock.now += 5000
    purge_old_versions(local_node)
    sync_with_snapshot_trees(there, local_node)
    sync_with_snapshot_trees(local_node, there)
    for node in (local_node, there):
        assert run_purge_worker(node, clock)
        assert (files(node)["/docs/a"], lacks_old_bytes(node)) == (latest, True)
        assert preview_purge(node, parse("/docs"), old_versions=True).conflicts == []


def test_conflicts_are_kept_and_reported(local_node, clock) -> None:
    there = memory_repository(2, clock)
    put(there, "/docs/a", CURRENT)
    exchange(there, local_node)
    assert preview_purge(local_node, parse("/docs"), old_versions=True).conflicts == ["/docs/a"]
    purge_old_versions(local_node)
    assert run_purge_worker(local_node, clock)
    assert not local_node.missing_chunks([chunk_id(OLD), chunk_id(CURRENT)])


def test_released_nodes_cannot_read_the_record_as_a_full_purge(local_node: Repository) -> None:
    purge_old_versions(local_node)
    with local_node.view() as view:
        [data] = [data for key, data in view.walk(PURGES, system=True) if path_in_purge(key)]
    record = b"".join(local_node.read(decode_entry(data).versions[0].content))
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(record, type=Vector)
