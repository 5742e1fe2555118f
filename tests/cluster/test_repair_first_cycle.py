"""Nodes that have nearly the same files find out what differs without a list of all."""

import msgspec
import pytest

from aeorsync.cluster import repair
from aeorsync.cluster.pull.cycle import Report
from aeorsync.cluster.repair import run_first_cycle
from aeorsync.storage.repository import Repository
from tests.support.cycles import context
from tests.support.loops import run
from tests.support.peer import FakePeer
from tests.support.repositories import files, pull, put_many

BOTH = 150


@pytest.fixture(autouse=True)
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repair, "_FEW", 100)
    monkeypatch.setattr(repair, "BATCH", 4)


def first(ours: Repository, peer: FakePeer, lacking: int) -> Report:
    """The first cycle of a node that lacks so many of a peer's files."""
    put_many(peer.repository, [f"/both/{number}" for number in range(BOTH)])
    pull(ours, peer.repository)
    put_many(peer.repository, [f"/theirs/{number}" for number in range(lacking)])
    report = run(run_first_cycle(context(ours, peer)))
    assert len(files(ours)) == BOTH + lacking
    assert report.files == lacking
    return report


def says_it_has_all(peer: FakePeer) -> bool:
    """Whether the first page was asked for with the roots of the peer's own trees."""
    asked = msgspec.json.decode(peer.asked("/sync/diff")[0].body)
    return bool(asked["current_root_hash"] == peer.repository.head.root.hex())


def test_what_differs_a_little_is_compared_and_not_listed(
    ours: Repository, peer: FakePeer
) -> None:
    first(ours, peer, 5)
    assert says_it_has_all(peer)


def test_what_differs_much_is_listed_before_all_of_it_was_compared(
    ours: Repository, peer: FakePeer
) -> None:
    first(ours, peer, 900)
    assert not says_it_has_all(peer)


def test_a_peer_that_shows_no_tree_is_asked_for_a_list(ours: Repository, peer: FakePeer) -> None:
    peer.status["/sync/nodes"] = (404, b"")
    first(ours, peer, 5)
    assert not says_it_has_all(peer)
