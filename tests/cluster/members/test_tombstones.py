"""Tests that tombstones expire only when no member can resurrect the file."""

from typing import Any

import hypothesis.strategies as st
from hypothesis import given, settings

from aeorsync.core.paths import from_key, parse
from aeorsync.core.replication.knowledge import Ack, to_vector
from aeorsync.core.versions import Entry
from aeorsync.node.cluster.members.tombstones import (
    MAX_INTERVAL_S,
    MIN_INTERVAL_S,
    scan_interval_s,
)
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.records.members import ACKS
from tests.support.cluster.members import AGE_MS, nodes, opened, perform, rounds, tombstones
from tests.support.storage.repositories import put
from tests.support.timing.loops import run
from tools.simulation.cluster import PARTS, PATHS, Cluster

NODES = st.integers(0, 4)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("write"), NODES, st.sampled_from(PATHS), st.integers(0, 9)),
        st.tuples(st.just("delete"), NODES, st.sampled_from(PATHS)),
        st.tuples(st.just("cycle"), NODES, NODES),
        st.tuples(st.just("cycle"), NODES, NODES),
        st.tuples(st.just("part"), NODES, NODES, st.sampled_from(PARTS)),
        st.tuples(st.just("wait"), st.integers(1, AGE_MS)),
        st.tuples(st.just("grow old")),
        st.tuples(st.just("tend"), NODES),
        st.tuples(st.just("restart"), NODES),
        st.tuples(st.just("join"), NODES),
        st.tuples(st.just("remove"), NODES, NODES),
    ),
    min_size=15,
    max_size=40,
)


@given(STEPS)
@settings(max_examples=6)
def test_version_vectors_stay_accurate_and_deleted_files_stay_deleted(
    steps: list[tuple[Any, ...]],
) -> None:
    async def story(cluster: Cluster) -> None:
        for step in steps:
            await perform(cluster, step)
            assert cluster.overclaims() == []
        await cluster.settle()
        expected = cluster.expected()
        assert all(node.live() == expected for node in cluster.staying())
        # Tombstones may remain if their writer was removed before publishing its version vector.
        staying = cluster.staying()
        ids = {node.id for node in staying}
        kept = {from_key(key) for key, made in cluster.written.values() if made.node not in ids}
        cluster.clock.now += AGE_MS
        for _ in range(12):
            await rounds(cluster, 1)
            if all(tombstones(node) <= kept for node in staying):
                break
        await rounds(cluster, 1)
        assert cluster.overclaims() == []
        for node in staying:
            assert (node.live(), tombstones(node) - kept) == (expected, set())

    with opened(3) as cluster:
        run(story(cluster), 120)


async def is_forgotten(cluster: Cluster) -> bool:
    """Sync all nodes and return whether no entry or tombstone remains."""
    await rounds(cluster, 5)
    return not any(node.entries() for node in cluster.nodes)


async def test_tombstone_is_dropped_after_all_acknowledge_it_and_the_roots_are_unchanged(
    cluster: Cluster,
) -> None:
    a, b, c = nodes(cluster, 3)
    cluster.write(a, "/a", 1)
    await rounds(cluster, 1)
    cluster.delete(b, "/a")
    await rounds(cluster, 3)
    assert tombstones(a) == tombstones(b) == tombstones(c) == {"/a"}
    assert len({node.repository.head.root for node in cluster.nodes}) == 1
    cluster.clock.now += AGE_MS
    assert await is_forgotten(cluster)
    assert len({node.repository.head.root for node in cluster.nodes}) == 1


async def test_tombstones_are_kept_while_a_member_is_offline_and_dropped_after_its_removal(
    cluster: Cluster,
) -> None:
    a, b, away = nodes(cluster, 3)
    cluster.write(a, "/a", 1)
    await rounds(cluster, 2)
    cluster.delete(a, "/a")
    cluster.clock.now += AGE_MS
    await rounds(cluster, 4, a, b)
    assert tombstones(a) == tombstones(b) == {"/a"}
    cluster.remove(a, away)
    await rounds(cluster, 3)
    # The removed node still has the deleted file, and no member accepts it.
    assert away.live()
    await cluster.cycle(a, away)
    await cluster.cycle(b, away)
    assert a.entries() == b.entries() == {}


async def test_tombstone_waits_for_a_node_known_only_to_a_silent_member(cluster: Cluster) -> None:
    a, b, stranger = nodes(cluster, 3)
    cluster.write(a, "/a", 1)
    await cluster.cycle(b, a)
    await cluster.cycle(a, b)
    await cluster.part(stranger, a, "/a")
    cluster.delete(a, "/a")
    cluster.clock.now += AGE_MS
    await rounds(cluster, 4, b, a)
    assert tombstones(b) == {"/a"}
    assert await is_forgotten(cluster)


async def test_tombstone_waits_for_a_node_that_was_only_partly_pulled(cluster: Cluster) -> None:
    a, b, stranger = nodes(cluster, 3)
    cluster.write(stranger, "/a", 1)
    await cluster.part(a, stranger, "/a")
    cluster.delete(a, "/a")
    cluster.clock.now += AGE_MS
    await rounds(cluster, 4, b, a)
    assert tombstones(a) == tombstones(b) == {"/a"}


async def test_acknowledgement_received_before_its_dependencies_does_not_count(
    cluster: Cluster,
) -> None:
    a, b, z, stranger = nodes(cluster, 4)
    cluster.write(a, "/a", 1)
    for asker, server in ((b, a), (z, a), (a, b), (a, z)):
        await cluster.cycle(asker, server)
    cluster.delete(a, "/a")
    # Only z knows the unlisted node, which has the deleted file.
    await cluster.part(stranger, z, "/a")
    await cluster.cycle(z, a)
    await cluster.cycle(b, a)
    cluster.clock.now += AGE_MS
    for node in (b, z):
        cluster.tend(node)
    await cluster.cycle(a, b)
    await cluster.part(a, z, ACKS)
    assert stranger.id not in a.members.all()
    cluster.tend(a)
    cluster.tend(a)
    assert tombstones(a) == {"/a"}
    assert await is_forgotten(cluster)


async def test_resent_dropped_tombstone_is_ignored_but_a_live_version_is_accepted(
    cluster: Cluster,
) -> None:
    a, b = nodes(cluster, 2)
    cluster.write(a, "/a", 1)
    cluster.write(a, "/b", 1)
    await cluster.settle()
    cluster.delete(a, "/a")
    cluster.clock.now += AGE_MS
    await cluster.settle()
    b.members.acknowledge(Ack(b.id, 1, to_vector(b.repository.known_versions())))
    await cluster.cycle(a, b)
    cluster.tend(a)
    assert (tombstones(a), tombstones(b)) == (set(), {"/a"})
    await cluster.part(a, b, "/a")
    assert tombstones(a) == set()
    cluster.write(b, "/b", 2)
    await cluster.part(a, b, "/b")
    assert a.live() == b.live()


async def test_single_node_expires_tombstones_by_age_across_restarts(cluster: Cluster) -> None:
    (a,) = nodes(cluster, 1)
    cluster.write(a, "/a", 1)
    cluster.restart(a)
    cluster.write(a, "/a", 2)
    cluster.restart(a)
    cluster.delete(a, "/a")
    cluster.restart(a)
    cluster.write(a, "/b", 1)
    cluster.tend(a)
    assert tombstones(a)
    cluster.clock.now += AGE_MS
    cluster.tend(a)
    assert not tombstones(a)
    assert cluster.overclaims() == []


async def test_tombstone_is_kept_until_all_that_its_writer_had_seen_is_known(
    cluster: Cluster,
) -> None:
    a, b, stranger = nodes(cluster, 3)
    version = put(stranger.repository, "/a", b"1")
    await cluster.cycle(b, a)
    await cluster.cycle(a, b)
    # A client read the file on the unlisted node and deletes it on a node that never saw it.
    seen, deleted = Entry((version,)).context, state_of(version, deleted=True)
    a.repository.commit(lambda draft: draft.write(parse("/a"), deleted, seen)).result(timeout=30)
    cluster.clock.now += AGE_MS
    await rounds(cluster, 4, b, a)
    assert tombstones(a) == tombstones(b) == {"/a"}
    cluster.note()
    assert await is_forgotten(cluster)


async def test_an_idle_cluster_writes_nothing(cluster: Cluster) -> None:
    nodes(cluster, 3)
    cluster.write(cluster.nodes[0], "/a", 1)
    await rounds(cluster, 3)
    heads = [node.repository.head for node in cluster.nodes]
    for _ in range(3):
        cluster.clock.now += AGE_MS
        await rounds(cluster, 1)
    assert [node.repository.head for node in cluster.nodes] == heads


async def test_node_that_published_more_than_it_knows_retracts_it(cluster: Cluster) -> None:
    a, _ = nodes(cluster, 2)
    cluster.write(a, "/a", 1)
    await cluster.settle()
    a.members.acknowledge(Ack(a.id, 1, ((12345, 7),)))
    cluster.tend(a)
    with a.repository.view() as view:
        told = dict(a.members.acks(view)[a.id].vector)
    assert 12345 not in told
    assert told


def test_tombstone_scan_interval_stays_within_its_limits() -> None:
    assert scan_interval_s(1) == MIN_INTERVAL_S
    assert scan_interval_s(30 * 86400) == MAX_INTERVAL_S
    assert scan_interval_s(24 * 60) == 60
