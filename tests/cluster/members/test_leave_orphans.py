"""What a node would leave behind."""

from collections.abc import Iterator

import pytest

from aeorsync.cluster.members.leave import Orphans, find_orphans, told
from aeorsync.core.paths import parse
from aeorsync.core.replication.topology import Topology
from aeorsync.storage.records.members import Members
from aeorsync.storage.records.node_facts import NodeFacts, NodeFactsBook
from aeorsync.storage.repository import Repository
from tests.support.repositories import exchange, memory_repository, put


@pytest.fixture
def repository() -> Iterator[Repository]:
    """Of node 7, which has one companion."""
    nodes = [memory_repository(node) for node in (7, 8)]
    for one in nodes:
        Members(one).write((7, 8))
        NodeFactsBook(one, NodeFacts("x", topology=Topology.MESH)).tell()
    exchange(*nodes)
    yield nodes[0]
    for one in nodes:
        one.close()


def test_the_last_writer_leaves_a_folder_that_nobody_may_change(repository: Repository) -> None:
    policies = repository.policies
    policies.change(parse("/open"), {"writers": ()}).result()
    policies.change(parse("/shared"), {"writers": (7, 8)}).result()
    policies.change(parse("/photos"), {"writers": (8,)}).result()
    assert find_orphans(repository, 7) == Orphans()
    assert find_orphans(repository, 8).unwritten == ("/photos/**",)
    Members(repository).remove(8)
    assert find_orphans(repository, 7).unwritten == ("/shared/**",)


def test_files_with_one_copy_are_named_with_the_node_that_has_it(repository: Repository) -> None:
    repository.policies.change(parse("/films"), {"copies": 1}).result()
    for number in range(40):
        put(repository, f"/films/{number}", b"film")
    put(repository, "/everywhere", b"x")
    found = [find_orphans(repository, node) for node in (7, 8)]
    assert sum(one.files for one in found) == 40
    assert all(0 < one.files == one.bytes / 4 for one in found)
    [line] = told(found[0], "nas")
    assert "on nas alone" in line
