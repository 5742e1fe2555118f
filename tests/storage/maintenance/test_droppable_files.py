"""Tests that surplus content is dropped only if confirmed and not needed locally."""

import pytest

from aeorsync.core.paths import to_key
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.droppable_files import DroppableFiles, file_digest
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import EVICTION_PERMIT
from tests.storage.shortcuts import conflict_versions, stored_chunk_ids
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.storage.repositories import get, put
from tests.support.timing.clock import FakeClock

AWAY = "/away/film"


@pytest.fixture(autouse=True)
def _has_a_file_that_belongs_elsewhere(node: Repository) -> None:
    node.placement = FakePlacement()
    put(node, AWAY, b"film" * 5000)


def droppable_file(node: Repository, path: str = AWAY, permit: bytes = b"") -> DroppableFiles:
    marks = [file_digest(to_key(path), one.content.hash) for one in conflict_versions(node, path)]
    return DroppableFiles(marks, node.placement.digest, permit=permit)


def test_unconfirmed_content_is_kept(node: Repository, clock: FakeClock) -> None:
    clock.now += 10**12
    assert GarbageCollector(node, clock).run().chunks == 0
    assert get(node, AWAY) == b"film" * 5000


def test_confirmed_content_is_dropped_immediately(node: Repository, clock: FakeClock) -> None:
    put(node, "/here", b"stays" * 100)
    found = GarbageCollector(node, clock).run(droppable=droppable_file(node))
    assert (found.chunks, found.held_back) == (1, None)
    assert get(node, "/here") == b"stays" * 100
    assert len(stored_chunk_ids(node)) == 1


def test_content_shared_with_a_local_file_is_kept(node: Repository, clock: FakeClock) -> None:
    put(node, "/here", b"film" * 5000)
    assert GarbageCollector(node, clock).run(droppable=droppable_file(node)).chunks == 0
    assert get(node, "/here") == b"film" * 5000


def test_release_applies_only_to_the_confirmed_path_and_content(
    node: Repository, clock: FakeClock
) -> None:
    put(node, "/away/copy", b"film" * 5000)
    assert GarbageCollector(node, clock).run(droppable=droppable_file(node)).chunks == 0
    before = droppable_file(node)
    put(node, AWAY, b"newer" * 5000)
    GarbageCollector(node, clock).run(droppable=before)
    assert get(node, AWAY) == b"newer" * 5000


@pytest.mark.parametrize("how", ["another one began", "the placement changes"])
def test_invalidated_release_drops_nothing(node: Repository, clock: FakeClock, how: str) -> None:
    said = droppable_file(node, permit=b"this one")
    EVICTION_PERMIT.write(node, b"this one" if how == "the placement changes" else b"another")
    if how == "the placement changes":
        node.placement = FakePlacement(digest="two")
    found = GarbageCollector(node, clock).run(droppable=said)
    assert found.chunks == 0
    assert found.held_back
    assert get(node, AWAY) == b"film" * 5000
