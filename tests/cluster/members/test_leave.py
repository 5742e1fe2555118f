"""Tests for leaving a cluster and for the data that a departure would orphan."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.paths import parse
from aeorsync.core.replication.topology import Topology
from aeorsync.node.cluster.members.absence import FROM_OTHER_CLUSTER, MissedDeletionGuard
from aeorsync.node.cluster.members.leave import describe_orphans, find_orphans, make_standalone
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.records.members import JOINING, Members
from aeorsync.node.storage.records.node_metadata import NodeMetadata, NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.signing_key import load_or_create_key
from aeorsync.wire.members import Orphans
from tests.support.storage.repositories import exchange, files, memory_repository, put, put_many
from tests.support.timing.clock import FakeClock


@pytest.fixture
def folder(tmp_path: Path) -> DataFolder:
    made = DataFolder(tmp_path / "data")
    made.create()
    return made


async def test_a_node_that_left_votes_alone_and_has_nothing_to_decide(folder: DataFolder) -> None:
    with closing(open_repository(folder, 7)) as repository:
        put(repository, "/a", b"one")
        JOINING.write(repository, b"1")
        FROM_OTHER_CLUSTER.write(repository, value=True)
        joined = MissedDeletionGuard(repository, FakeClock(), None)
        await joined.load()
        assert joined.pending_check() is not None, "it waits for the cluster that it joins"
        make_standalone(folder, repository)
        alone = MissedDeletionGuard(repository, FakeClock(), None)
        await alone.load()
        await alone.require_may_sync()
        assert (alone.pending_check(), JOINING.read(repository)) == (None, None)


def test_interrupted_leave_has_already_replaced_the_signing_key(folder: DataFolder) -> None:
    with closing(open_repository(folder, 7)) as repository:
        old = load_or_create_key(folder, repository)
        with patch.object(repository, "commit", side_effect=SystemExit), pytest.raises(SystemExit):
            make_standalone(folder, repository)
        assert folder.read_signing_key().fingerprint != old.fingerprint


def test_node_that_left_gets_a_new_id_and_keeps_its_write_rights(folder: DataFolder) -> None:
    with closing(open_repository(folder, 7)) as repository:
        put(repository, "/photos/a", b"one")
        repository.policies.update(parse("/photos"), {"writers": (7,)}).result()
        repository.policies.update(parse("/films"), {"writers": (8,)}).result()
        Members(repository).add_missing((7, 8))
        Members(repository).remove(7)
        make_standalone(folder, repository)
    with closing(open_repository(folder, 9)) as repository:
        own, members = repository.head.node, Members(repository)
        assert own not in {7, 8, 9}
        assert (files(repository), members.all()) == ({"/photos/a": b"one"}, {})
        members.add_missing((own, 10))
        assert (members.all().keys(), members.removed_or_former_ids()) == ({own, 10}, {7, 8})
        assert repository.policies.at(parse("/photos/a")).writers == tuple(sorted((7, own)))
        assert repository.policies.at(parse("/films/a")).writers == (8,)


@pytest.fixture
def repository() -> Iterator[Repository]:
    """Yield the repository of node 7, in a cluster with one other member."""
    nodes = [memory_repository(node) for node in (7, 8)]
    for one in nodes:
        Members(one).add_missing((7, 8))
        NodeMetadataStore(one, NodeMetadata("x", topology=Topology.MESH)).publish()
    exchange(*nodes)
    yield nodes[0]
    for one in nodes:
        one.close()


def test_removing_the_last_writer_reports_the_folder_as_unwritable(repository: Repository) -> None:
    policies = repository.policies
    policies.update(parse("/open"), {"writers": ()}).result()
    policies.update(parse("/shared"), {"writers": (7, 8)}).result()
    policies.update(parse("/photos"), {"writers": (8,)}).result()
    assert find_orphans(repository, 7) == Orphans()
    assert find_orphans(repository, 8).unwritten == ("/photos/**",)
    Members(repository).remove(8)
    assert find_orphans(repository, 7).unwritten == ("/shared/**",)


def test_files_with_one_copy_are_named_with_the_node_that_has_it(repository: Repository) -> None:
    repository.policies.update(parse("/films"), {"copies": 1}).result()
    put_many(repository, [f"/films/{number}" for number in range(40)], b"film")
    put(repository, "/everywhere", b"x")
    found = [find_orphans(repository, node) for node in (7, 8)]
    assert sum(one.files for one in found) == 40
    assert all(0 < one.files == one.bytes / 4 for one in found)
    [line] = describe_orphans(found[0], "nas")
    assert "on nas alone" in line
