"""Tests that a purge spares paths that filters hid from the purging node."""

from pathlib import Path

import pytest

from aeorsync.core.globs import Filter
from aeorsync.core.paths import parse
from aeorsync.core.versions import parse_entry
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.node.storage.changes.purge import related_entries_in_view
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.purging import TAKEOVER_DELAY_MS, PurgeWorker
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.transfer.exporting import export
from aeorsync.node.storage.transfer.importing import import_archive
from aeorsync.node.storage.tree.snapshot_records import HISTORY_PREFIXES
from tests.storage.shortcuts import snapshot
from tests.support.cluster.cycles import remove
from tests.support.storage.maintenance import (
    end_reasons,
    purge,
    run_purge_worker,
    snapshot_files,
)
from tests.support.storage.repositories import get, memory_repository, put
from tests.support.timing.clock import FakeClock

OWN, SHARED = "/d/own/x", "/d/shared"
FILTER = Filter.parse(None, ["/d/own/**"])


def pull_filtered(target: Repository, source: Repository) -> None:
    with source.view() as view:
        items = [*view.walk(system=True), *view.tombstones(system=True)]
    entries = [(key, parse_entry(data)) for key, data in items if key_matches_filter(FILTER, key)]
    versions = (one for _, entry in entries for one in entry.versions)
    wanted, _ = target.chunks_to_fetch([one.content for one in versions if one.kind == 2])
    target.receive_chunks(source.stored_chunks(list(wanted)))
    target.merge_peer_entries(entries, source.head.node).result(30)


@pytest.fixture
def edge(clock: FakeClock) -> Repository:
    """Return a node with two versions each of an unshared file and a shared file."""
    node = memory_repository(2, clock)
    for text in (b"first", b"second"):
        put(node, OWN, text)
        put(node, SHARED, text + b" shared")
        clock.now += 5000
    snapshot(node, "monday")
    return node


def purge_at_the_hub(edge: Repository, clock: FakeClock) -> Repository:
    hub = memory_repository(1, clock)
    pull_filtered(hub, edge)
    purge(hub, "/d")
    pull_filtered(edge, hub)
    clock.now += TAKEOVER_DELAY_MS
    return hub


def test_history_and_snapshots_behind_a_filter_stay(edge: Repository, clock: FakeClock) -> None:
    remove(edge, OWN)
    clock.now += 5000
    put(edge, OWN, b"another file of that name")
    before = end_reasons(edge, OWN)
    purge_at_the_hub(edge, clock)
    purging = PurgeWorker(
        edge,
        GarbageCollector(edge, clock),
        clock,
        lambda: None,
        lambda _, path: FILTER.passes(path),
    )
    assert any(purging.process_purges() for _ in range(4))
    assert before
    assert (end_reasons(edge, OWN), end_reasons(edge, SHARED)) == (before, [])
    assert snapshot_files(edge) == {OWN: b"second"}


def test_a_node_that_does_not_know_the_filter_keeps_the_history_of_a_file_that_stays(
    edge: Repository, clock: FakeClock
) -> None:
    hub = purge_at_the_hub(edge, clock)
    put(edge, OWN, b"third")
    before = end_reasons(edge, OWN)
    assert not run_purge_worker(edge, clock)  # the deletion of that file may still arrive
    edge.add_knowledge(hub.known_versions())
    assert run_purge_worker(edge, clock)
    assert (end_reasons(edge, OWN), end_reasons(edge, SHARED)) == (before, [])
    assert (get(edge, OWN), snapshot_files(edge)) == (b"third", {OWN: b"second"})


def test_an_import_brings_back_the_history_of_a_file_that_stays(
    edge: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    export(edge, tmp_path / "old.export", now_ms=clock.now)
    before = end_reasons(edge, OWN)
    purge_at_the_hub(edge, clock)
    with edge.view() as view:
        past = [
            one
            for one in related_entries_in_view(view, parse("/d"))
            if one[0].startswith(HISTORY_PREFIXES)
        ]
    edge.remove_tombstones(past).result(30)
    import_archive(edge, tmp_path / "old.export", system=True)
    assert (end_reasons(edge, OWN), end_reasons(edge, SHARED)) == (before, [])
