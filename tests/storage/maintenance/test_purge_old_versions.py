"""A purge of old versions removes them from all nodes, and leaves what is current."""

from functools import partial

import msgspec
import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse
from aeorsync.core.versions import Vector, decode_entry
from aeorsync.storage.maintenance.purging import TAKEOVER_DELAY_MS
from aeorsync.storage.records.members import Members
from aeorsync.storage.records.purges import purge_and_record
from aeorsync.storage.repository import Repository
from aeorsync.storage.snapshots.purge import preview_purge
from aeorsync.storage.tree.snapshot_records import PURGES, path_in_purge
from tests.storage.maintenance.test_purging import carry_out, in_snapshot, left, past_of, share
from tests.storage.shortcuts import snapshot
from tests.support.clock import FakeClock
from tests.support.cycles import random_bytes, remove
from tests.support.repositories import exchange, files, memory_repository, put

OLD, DELETED, CURRENT = (random_bytes(5000, seed) for seed in range(3))


@pytest.fixture
def here(clock: FakeClock) -> Repository:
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


def test_old_versions_leave_history_trash_and_snapshots_of_all_nodes(here, clock) -> None:
    there = memory_repository(2, clock)
    snapshot(here, "monday")
    share(there, here)
    edit(here)
    share(there, here)
    before = files(here)
    found = preview_purge(here, parse("/docs"), old_versions=True)
    assert (found.files, found.contents, found.snapshots) == (2, 2, ["monday"])
    purge_old_versions(here)
    share(there, here)
    clock.now += TAKEOVER_DELAY_MS
    assert carry_out(here, clock)
    assert carry_out(there, clock)
    share(there, here)
    for node in (here, there):
        assert files(node) == before
        assert lacks_old_bytes(node)
        assert past_of(node, "/docs/a") == past_of(node, "/docs/gone") == []
        assert past_of(node, "/other") == ["replaced"]
        assert in_snapshot(node) == {"/docs/same": b"same", "/other": b"1"}
    assert left(here) == [{1: "", 2: ""}]


def test_a_node_that_was_away_removes_the_version_that_was_current_there(here, clock) -> None:
    there = memory_repository(2, clock)
    exchange(there, here)
    edit(here)
    purge_old_versions(here)
    assert carry_out(here, clock)
    exchange(there, here)
    assert carry_out(there, clock)
    assert files(there) == files(here)
    assert lacks_old_bytes(there)


def test_current_versions_get_a_history_while_the_purge_is_unfinished(here, clock) -> None:
    Members(here).add_missing([1, 2])
    edit(here)
    purge_old_versions(here)
    snapshot(here, "tuesday")
    clock.now += 5000
    put(here, "/docs/a", b"later")
    remove(here, "/docs/same")
    assert carry_out(here, clock)
    assert (past_of(here, "/docs/a"), past_of(here, "/docs/same")) == (["replaced"], ["deleted"])
    assert in_snapshot(here) == {"/docs/a": CURRENT, "/docs/same": b"same", "/other": b"2"}


@pytest.mark.parametrize("latest", [CURRENT, b"edited meanwhile"], ids=["unchanged", "edited"])
def test_a_deleted_version_beside_a_new_file_is_removed(here, clock, latest: bytes) -> None:
    remove(here, "/docs/a")
    remove(here, "/docs/gone")
    clock.now += 5000
    there = memory_repository(2, clock)
    created = put(there, "/docs/a", CURRENT)
    share(there, here)
    share(here, there)
    assert preview_purge(here, parse("/docs"), old_versions=True).conflicts == []
    clock.now += 5000
    put(there, "/docs/a", latest, base=(created.dot,))
    clock.now += 5000
    purge_old_versions(here)
    share(there, here)
    share(here, there)
    for node in (here, there):
        assert carry_out(node, clock)
        assert (files(node)["/docs/a"], lacks_old_bytes(node)) == (latest, True)
        assert preview_purge(node, parse("/docs"), old_versions=True).conflicts == []


def test_conflicts_are_kept_and_reported(here, clock) -> None:
    there = memory_repository(2, clock)
    put(there, "/docs/a", CURRENT)
    exchange(there, here)
    assert preview_purge(here, parse("/docs"), old_versions=True).conflicts == ["/docs/a"]
    purge_old_versions(here)
    assert carry_out(here, clock)
    assert not here.missing_chunks([chunk_id(OLD), chunk_id(CURRENT)])


def test_released_nodes_cannot_read_the_record_as_a_full_purge(here: Repository) -> None:
    purge_old_versions(here)
    with here.view() as view:
        [data] = [data for key, data in view.walk(PURGES, system=True) if path_in_purge(key)]
    record = b"".join(here.read(decode_entry(data).versions[0].content))
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(record, type=Vector)
