"""Tests that the copies of a full node go to a node with room, and that no copy is lost by it."""

import asyncio

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Content
from tests.support.cluster.placement import Story
from tests.support.seeded import seeded_bytes
from tests.support.storage.repositories import put
from tools.simulation.disk import LimitedSpace
from tools.simulation.placed import REPLACE_S, PlacedNode


def idle_node(it: Story) -> PlacedNode:
    """Return the node that neither wrote the file nor is one of its holders."""
    [node] = [one for one in it.run.up() if one not in (it.writer, *it.keepers)]
    return node


async def report(it: Story, full: list[PlacedNode], old: list[PlacedNode], seconds: float) -> None:
    """Let all nodes but the old ones report for some time whether they are full."""
    reporting = [node for node in it.run.up() if node not in old]
    for node in reporting:
        node.fullness = {one.id: one in full for one in reporting}
        await node.keeper.rebalance()
    await asyncio.sleep(seconds)
    for node in reporting:
        await node.keeper.rebalance()


async def fill_a_holder(it: Story) -> Content:
    """Fill the disk of the first holder, and return a new version that the second one writes."""
    full, other = it.keepers
    full.disk.disk_space = LimitedSpace(0)
    content = put(other.repository, it.path, b"a new film").content
    await it.run.round()
    assert not full.holds(content)
    return content


async def test_node_with_room_stores_the_copy_of_a_full_node_until_that_has_it(it: Story) -> None:
    full, stand_in = it.keepers[0], idle_node(it)
    content = await fill_a_holder(it)
    await report(it, [full], [it.writer], REPLACE_S + 1)
    assert stand_in.holds(content)

    await report(it, [], [it.writer], 0)  # as when the full node's reports stop arriving
    await it.run.collect(stand_in)
    assert stand_in.holds(content)

    full.disk.disk_space = LimitedSpace(1000)
    await it.run.quiet()
    await it.run.collect(stand_in)
    assert full.holds(content)
    assert not stand_in.holds(content)


async def test_nothing_moves_for_a_node_that_is_full_only_briefly(it: Story) -> None:
    for _ in range(2):
        await report(it, it.keepers[:1], [it.writer], REPLACE_S - 1)
        await report(it, [], [it.writer], 0)
    assert not idle_node(it).holds(it.content)


async def test_full_node_keeps_its_files_and_lacks_space_until_it_has_all(it: Story) -> None:
    full = it.keepers[0]
    names = (parse(f"/d/more {number}") for number in range(1000))
    path = next(one for one in names if full.placement.is_placed_here(to_key(one)))
    full.disk.disk_space = LimitedSpace(5)
    content = put(it.writer.repository, path, b"a new film").content
    await it.run.round()
    await report(it, [full], [], REPLACE_S + 1)
    await it.run.collect(full)
    assert full.holds(it.content)
    assert full.keeper.moves.lacks_space

    full.disk.disk_space = LimitedSpace(1000)
    assert await full.keeper.rebalance()
    assert full.holds(content)
    assert not full.keeper.moves.lacks_space


async def test_stand_in_is_no_holder_and_so_counts_for_no_quorum(it: Story) -> None:
    await report(it, it.keepers[:1], [], REPLACE_S + 1)
    for node in it.run.up():
        assert {*node.placement.holders(it.path)} == {one.id for one in it.keepers}
        assert not node.placement.failed


async def test_stand_in_without_room_for_a_large_file_still_collects_garbage(it: Story) -> None:
    stand_in = idle_node(it)
    put(it.keepers[1].repository, it.path, seeded_bytes(8_000_000))
    await it.run.round()
    content = visible_versions(stand_in.entry(it.key)).winner.content
    stand_in.disk.disk_space = LimitedSpace(available=100, total=1000)
    await report(it, it.keepers[:1], [it.writer], REPLACE_S + 1)
    assert content.depth
    assert not stand_in.holds(content)
    assert stand_in.collector.run().held_back is None


async def test_stand_in_leaves_a_tenth_of_its_disk_for_new_files(it: Story) -> None:
    stand_in = idle_node(it)
    stand_in.disk.disk_space = LimitedSpace(available=100, total=1000)
    await report(it, it.keepers[:1], [it.writer], REPLACE_S + 1)
    assert not stand_in.holds(it.content)
    assert not stand_in.keeper.moves.is_complete
    assert not stand_in.keeper.moves.lacks_space

    assert stand_in.holds(await fill_a_holder(it))
