"""Tests for changing files that are placed on other nodes, after garbage collection."""

import pytest

from aeorsync.core.thinning import HOUR_MS
from aeorsync.core.versions import decode_entry
from aeorsync.errors import UnavailableError
from aeorsync.node.storage.changes.operations import FileState, copy, put_file
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import winner
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.storage.repositories import commit_operation, memory_repository, put
from tests.support.timing.clock import FakeClock


@pytest.fixture(autouse=True)
def _keeps_some_files_and_has_collected_garbage(node: Repository, clock: FakeClock) -> None:
    node.placement = FakePlacement()
    put(node, "/away/text", b"old")
    clock.now += 48 * HOUR_MS
    GarbageCollector(node, clock).run()


def merge_entry_without_content(node: Repository, path: str) -> None:
    """Apply a peer's entry for a file without its content."""
    peer = memory_repository(8)
    put(peer, path, b"only there")
    with peer.view() as view:
        items = [(key, decode_entry(data)) for key, data in view.walk()]
    node.merge_peer_entries(items, 8).result(10)


def test_entry_without_content_is_accepted_for_a_file_placed_elsewhere(
    node: Repository,
) -> None:
    merge_entry_without_content(node, "/away/film")
    assert winner(node, "/away/film")
    assert not node.placement.has_missing_content


def test_entry_without_content_is_rejected_for_a_file_placed_here(node: Repository) -> None:
    with pytest.raises(UnavailableError):
        merge_entry_without_content(node, "/here/film")


def test_client_must_upload_collected_content_again_wherever_it_is_placed(
    node: Repository, clock: FakeClock
) -> None:
    content = node.store_bytes(b"sent long ago")
    clock.now += 48 * HOUR_MS
    GarbageCollector(node, clock).run()
    file = FileState(content, "text/plain")
    with pytest.raises(UnavailableError):
        commit_operation(node, put_file, "/away/new", file)


def test_copying_a_remote_file_to_a_local_path_makes_its_content_owed(
    node: Repository,
) -> None:
    merge_entry_without_content(node, "/away/film")
    commit_operation(node, copy, "/away/film", "/mine")
    assert node.placement.has_missing_content
