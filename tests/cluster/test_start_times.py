"""Tests for peer connections with a start time, which skip older files."""

from random import Random

import pytest

from aeorsync.core.hlc import wall_ms
from aeorsync.core.start_times import predates_start
from aeorsync.node.cluster.repair import run_repair
from aeorsync.node.storage.repository import Repository
from tests.support.cluster.cycles import context, cycle, remove
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import entry_at, files, get, pull, put
from tests.support.timing.loops import run


def test_old_files_are_pulled_once_they_are_rewritten(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/older", b"1")
    last = put(theirs, "/old", b"1")
    put(theirs, "/new", b"1")
    start = wall_ms(last.stamp)
    cycle(ours, peer, start_time=start)
    run(run_repair(context(ours, peer, start_time=start), is_gentle=False))
    assert files(ours) == {"/new": b"1"}
    put(theirs, "/old", b"2")
    cycle(ours, peer, start_time=start)
    assert files(ours) == {"/new": b"1", "/old": b"2"}
    # Without the start time, the skipped files are pulled too.
    cycle(ours, peer)
    assert files(ours) == files(theirs)


def test_existing_files_stay_in_sync_regardless_of_age(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/edited", b"1")
    put(theirs, "/deleted", b"1")
    pull(ours, theirs)
    put(theirs, "/edited", b"2")
    put(theirs, "/gone", b"1")
    remove(theirs, "/deleted")
    remove(theirs, "/gone")
    cycle(ours, peer, start_time=10**13)
    assert files(ours) == files(theirs) == {"/edited": b"2"}
    # The tombstone is stored locally, so the file cannot be resurrected.
    with theirs.view() as there, ours.view() as here:
        assert list(here.tombstones()) == list(there.tombstones())


def test_skipped_files_are_not_added_to_the_version_vector(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    version = put(theirs, "/old", b"1")
    cycle(ours, peer, start_time=10**13)
    assert version.incarnation not in dict(ours.known_versions())
    assert get(ours, "/old") is None


def test_repair_replaces_an_old_version_received_from_another_peer(
    ours: Repository, theirs: Repository, peer: FakePeer, third: FakePeer
) -> None:
    put(theirs, "/a", b"1")
    pull(third.repository, theirs)
    put(theirs, "/a", b"2")
    cycle(ours, peer, start_time=10**13)
    pull(ours, third.repository)
    assert get(ours, "/a") == b"1"
    run(run_repair(context(ours, peer, start_time=10**13), is_gentle=False))
    assert get(ours, "/a") == b"2"


@pytest.mark.parametrize("number", range(3))
def test_nodes_agree_on_every_shared_path_after_random_edits(
    ours: Repository, theirs: Repository, peer: FakePeer, number: int
) -> None:
    chance = Random(number)

    def edit(text: int) -> None:
        side, path = chance.choice((ours, theirs)), f"/{chance.randrange(9)}"
        if chance.random() < 0.3 and get(side, path) is not None:
            remove(side, path)
        else:
            put(side, path, b"%d" % text)

    for step in range(20):
        edit(step)
    start = wall_ms(theirs.head.stamp)
    for step in range(20, 60):
        edit(step)
        if chance.random() < 0.2 or step > 57:
            cycle(ours, peer, start_time=start)
            pull(theirs, ours)
    cycle(ours, peer, start_time=start)
    for path in (f"/{name}" for name in range(9)):
        here, there = entry_at(ours, path), entry_at(theirs, path)
        assert here == there or (
            here is None and there is not None and predates_start(there, start)
        )
