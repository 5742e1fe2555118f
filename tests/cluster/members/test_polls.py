"""Tests that a filtered member neither blocks tombstone expiry nor resurrects files."""

from functools import partial
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import Phase, given, settings

from aeorsync.core.paths import join
from aeorsync.node.cluster.members.polls import QUERIES_FOLDER, REPLIES_FOLDER
from aeorsync.node.storage.changes.operations import FileState, put_file
from tests.support.cluster.members import AGE_MS, nodes, opened, perform, rounds, tombstones
from tests.support.timing.loops import run
from tools.simulation.cluster import PARTS, PATHS, Cluster, Sim

ONLY_A: dict[str, Any] = {"sync_paths": ("/a",)}
ENOUGH = 6
"""Enough rounds for all acknowledgements and for two complete polls."""


async def deleted_long_ago(cluster: Cluster, *paths: str) -> None:
    for path in paths:
        cluster.delete(cluster.nodes[0], path)
    cluster.clock.now += AGE_MS
    await rounds(cluster, ENOUGH)


async def write_and_sync(cluster: Cluster, *paths: str) -> None:
    for path in paths:
        cluster.write(cluster.nodes[0], path, 1)
    await cluster.settle()


@pytest.mark.parametrize("terms", [ONLY_A, {"excludes": ("/b",)}, {"start_time": 1}])
async def test_tombstones_expire_and_files_stay_deleted_when_filters_are_removed(
    cluster: Cluster, terms: dict[str, Any]
) -> None:
    a, b, part = nodes(cluster, 3)
    cluster.narrow(part, **terms)
    await write_and_sync(cluster, "/a", "/b")
    await deleted_long_ago(cluster, "/a", "/b")
    assert tombstones(a) == tombstones(b) == set()
    await rounds(cluster, 2)
    heads = [node.repository.head for node in cluster.nodes]
    cluster.clock.now += AGE_MS
    await rounds(cluster, 2)
    assert [node.repository.head for node in cluster.nodes] == heads
    cluster.narrow(part)
    await rounds(cluster, 3)
    assert not any(node.entries() for node in cluster.nodes)


async def test_tombstone_is_kept_while_a_member_has_the_file_outside_its_filters(
    cluster: Cluster,
) -> None:
    a, part = nodes(cluster, 2)
    await write_and_sync(cluster, "/b")
    cluster.narrow(part, **ONLY_A)
    await write_and_sync(cluster, "/c")
    for _ in range(2):
        await rounds_pulling_only_polls(cluster, a, part, "/b", "/c")
        assert tombstones(a) == {"/b"}
    assert list(part.live()) == [b"b"]
    cluster.narrow(part)
    await rounds(cluster, 3)
    assert a.entries() == part.entries() == {}


async def rounds_pulling_only_polls(cluster: Cluster, whole: Sim, part: Sim, *paths: str) -> None:
    """Delete paths and let time pass, pulling only poll responses from the member."""
    for path in paths:
        cluster.delete(whole, path)
    cluster.clock.now += AGE_MS
    for _ in range(ENOUGH):
        await cluster.cycle(part, whole)
        cluster.tend(part)
        await cluster.part(whole, part, REPLIES_FOLDER)
        cluster.tend(whole)


async def test_file_passed_between_filtered_members_during_a_poll_stays_deleted(
    cluster: Cluster,
) -> None:
    a, one, other = nodes(cluster, 3)
    cluster.narrow(one, **ONLY_A)
    await write_and_sync(cluster, "/b")
    cluster.narrow(other, **ONLY_A)
    cluster.delete(a, "/b")
    cluster.clock.now += AGE_MS
    await rounds(cluster, 2)  # all have reported their filters, and the poll is open
    await cluster.cycle(one, a)
    cluster.tend(one)
    await cluster.part(one, other, "/b")
    await cluster.part(other, a, "/b")
    await rounds(cluster, ENOUGH)
    assert (tombstones(a), list(one.live())) == ({"/b"}, [b"b"])


async def test_member_does_not_answer_a_poll_during_transfers(cluster: Cluster) -> None:
    a, part = nodes(cluster, 2)
    cluster.narrow(part, **ONLY_A)
    await write_and_sync(cluster, "/b")
    part.is_quiet = False
    await deleted_long_ago(cluster, "/b")
    assert tombstones(a) == {"/b"}
    part.is_quiet = True
    await rounds(cluster, ENOUGH)
    assert tombstones(a) == set()


async def test_tombstone_waits_for_a_member_that_could_not_check_after_a_restore(
    cluster: Cluster,
) -> None:
    a, part = nodes(cluster, 2)
    cluster.narrow(part, **ONLY_A, given_paths=("/a",))
    await write_and_sync(cluster, "/a")
    await deleted_long_ago(cluster, "/a")
    assert tombstones(a) == {"/a"}


async def test_tombstone_waits_for_a_node_known_only_to_a_filtered_member(
    cluster: Cluster,
) -> None:
    a, part, stranger = nodes(cluster, 3)
    cluster.narrow(part, **ONLY_A)
    cluster.write(a, "/a", 1)
    await cluster.cycle(part, a)
    await cluster.part(stranger, part, "/a")
    await rounds_pulling_only_polls(cluster, a, part, "/a")
    assert stranger.id not in a.members.all()
    assert tombstones(a) == {"/a"}


@pytest.mark.parametrize("data", [b"", b"\xc1", b"\x91" * 5000, b"\x93\x02\xc4\x00\x91\x01"])
async def test_malformed_poll_records_are_ignored(cluster: Cluster, data: bytes) -> None:
    a, other = nodes(cluster, 2)
    cluster.narrow(a, **ONLY_A)
    await write_and_sync(cluster, "/a")
    file = FileState(a.repository.store_bytes(data), "application/msgpack")
    for folder in (QUERIES_FOLDER, REPLIES_FOLDER):
        write = partial(put_file, path=join(folder, str(other.id)), file=file)
        a.repository.commit(write).result()
    cluster.delete(a, "/a")
    cluster.clock.now += AGE_MS
    for _ in range(ENOUGH):
        cluster.tend(a)
    assert tombstones(a) == {"/a"}


NODES = st.integers(0, 2)
TERMS = st.sampled_from([ONLY_A, {"excludes": ("/a",)}, {"start_time": 1}, {}])
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("write"), st.sampled_from([0, 0, 1]), st.sampled_from(PATHS), NODES),
        st.tuples(st.just("delete"), st.sampled_from([0, 0, 1]), st.sampled_from(PATHS)),
        st.tuples(st.just("cycle"), NODES, NODES),
        st.tuples(
            st.just("part"),
            NODES,
            NODES,
            st.sampled_from([*PARTS, QUERIES_FOLDER, REPLIES_FOLDER]),
        ),
        st.tuples(st.just("narrow"), st.integers(1, 2), TERMS),
        st.tuples(st.just("grow old")),
        st.tuples(st.just("tend"), NODES),
        st.tuples(st.just("restart"), NODES),
    ),
    min_size=10,
    max_size=30,
)


@given(STEPS)
@settings(max_examples=4, phases=[Phase.generate])
def test_no_filter_change_resurrects_a_deleted_file(steps: list[tuple[Any, ...]]) -> None:
    async def story(cluster: Cluster) -> None:
        cluster.narrow(cluster.nodes[1], **ONLY_A)
        await write_and_sync(cluster, *PATHS)
        cluster.narrow(cluster.nodes[2], **ONLY_A)
        for step in steps:
            if step[0] == "narrow":
                cluster.narrow(cluster.nodes[step[1]], **step[2])
            else:
                await perform(cluster, step)
        await deleted_long_ago(cluster)
        for node in cluster.nodes:
            cluster.narrow(node)
        await cluster.settle()
        assert cluster.overclaims() == []
        assert all(node.live() == cluster.expected() for node in cluster.nodes)

    with opened(3) as cluster:
        run(story(cluster), 120)
