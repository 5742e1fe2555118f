"""Tests that a node drops a file only after all assigned holders have confirmed it."""

from collections.abc import Callable
from functools import partial
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Content, references
from aeorsync.node.cluster.placement import confirmations
from aeorsync.node.cluster.placement.confirmations import (
    CONFIRMATION_LIFETIME_S,
    RETENTION_PROMISE_S,
    StorageConfirmations,
)
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.tree.views import NodeCache
from aeorsync.wire.holdings import HeldFile
from tests.cluster.pairs import put_each
from tests.support.cluster.placement import Story
from tests.support.storage.repositories import put
from tests.support.timing.clock import FakeClock
from tools.simulation.placed import FOLDER, PLACED, ZONES, Placed, PlacedNode
from tools.simulation.running import act
from tools.simulation.small import Schedule
from tools.simulation.steps import STEPS


async def test_surplus_copy_is_dropped_once_all_holders_confirm_it(it: Story) -> None:
    assert await it.drops()
    assert all(node.holds(it.content) for node in it.keepers)


def _lose_chunk(node: PlacedNode, content: Content) -> StoredChunk:
    return node.disk._chunks.pop(content.refs[:32])


def _damage_chunks(node: PlacedNode, content: Content) -> None:
    for name, size in references(content.refs):
        node.disk._chunks[name] = StoredChunk(name, 0, size, bytes(size))


def _move_chunk_to_cache(node: PlacedNode, content: Content) -> None:
    node.repository.chunk_source.cache_chunks([_lose_chunk(node, content)])


def _partition_from_writer(node: PlacedNode, content: Content) -> None:
    del content
    node.cluster.apart.add(frozenset((1, node.id)))


@pytest.mark.parametrize(
    "happens", [_lose_chunk, _damage_chunks, _move_chunk_to_cache, _partition_from_writer]
)
async def test_surplus_copy_stays_if_one_holder_lacks_the_file(
    it: Story, happens: Callable[[PlacedNode, Content], object]
) -> None:
    happens(it.keepers[1], it.content)
    assert not await it.drops()


async def test_surplus_copy_stays_if_there_are_fewer_holders_than_required(it: Story) -> None:
    await it.say(3, ("attic" if it.writer.id % 2 else "cellar",))
    await it.run.quiet()
    assert not it.writer.placement.is_placed_here(it.key)
    assert not await it.drops()


async def test_surplus_copy_stays_if_holders_chunked_the_file_differently(it: Story) -> None:
    put(it.writer.repository, it.path, b"a film 2")
    await it.run.quiet()
    it.content = it.run.take_in(it.writer, b"a film 2")  # another client splits it into two chunks
    file = FileState(it.content, "text/plain", mtime=5)
    it.writer.repository.commit(lambda draft: put_file(draft, it.path, file)).result(0)
    assert not await it.drops()
    await it.run.quiet()
    assert await it.drops()
    assert all(node.holds(it.content) for node in it.keepers)


async def test_tree_nodes_shared_by_snapshots_are_read_once_for_confirmation(
    ours: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = {f"/d/{number}": b"%d" % number for number in range(300)}
    put_each(ours, old)
    for name in map(str, range(40)):
        make = partial(snapshots.make_snapshot, ours, name=name, metadata={})
        snapshots.commit(ours, make).result(30)
        put(ours, f"/d/{name}", b"new")
    old["/d/0"] = b"never there"
    files = [HeldFile(path, content_hash(body).hex()) for path, body in old.items()]
    monkeypatch.setattr(confirmations, "past_versions", lambda *_: ())  # thinned out by now
    with patch.object(NodeCache, "read", autospec=True, side_effect=NodeCache.read) as read:
        reply = await StorageConfirmations(ours, dict, FakeClock()).confirm_stored_files(files)
    assert reply.held == list(range(1, 300))
    assert read.call_count < 10 * len(files)


async def test_node_does_not_confirm_a_file_placed_on_other_nodes(it: Story) -> None:
    assert not await it.asks(it.writer)
    assert await it.asks(it.keepers[0])


async def test_confirmed_file_is_retained_for_a_while_despite_policy_changes(
    it: Story,
) -> None:
    node = it.keepers[0]
    assert await it.asks(node)
    await it.say(2, ("attic" if node.id % 2 else "cellar",))
    assert not node.placement.is_placed_here(it.key)
    await it.run.quiet()
    assert not (await node.holdings.find_releasable_files()).has(it.key, it.content.hash)
    it.run.world.now += int(RETENTION_PROMISE_S * 1000) + 1
    assert (await node.holdings.find_releasable_files()).has(it.key, it.content.hash)


@pytest.mark.parametrize("sleeps", [False, True])
async def test_confirmations_from_holders_expire(it: Story, *, sleeps: bool) -> None:
    released = await it.writer.holdings.find_releasable_files()
    assert it.has(released)
    if sleeps:  # during suspend, only the wall clock advances
        it.writer.clock.offset += int(CONFIRMATION_LIFETIME_S * 1000)
    else:
        it.run.world.now += int(CONFIRMATION_LIFETIME_S * 1000)
    assert not it.has(released)


async def test_confirming_a_file_cancels_its_pending_release(it: Story) -> None:
    released = await it.writer.holdings.find_releasable_files()
    others = frozenset(node.id for node in it.run.up() if node is not it.writer)
    it.writer.placement.failed = others
    assert await it.asks(it.writer)
    it.writer.placement.failed = frozenset()  # the original placement is restored
    assert not it.has(released)


async def test_second_release_invalidates_the_first(it: Story) -> None:
    first = await it.writer.holdings.find_releasable_files()
    second = await it.writer.holdings.find_releasable_files()
    assert (it.has(first), it.has(second)) == (False, True)


async def test_leaving_node_neither_drops_nor_confirms_files(it: Story) -> None:
    for node in (it.writer, it.keepers[0]):
        node.placement.roles.update(node.id, {"leaving": True}).result(0)
        await it.run.gather()
    await it.run.quiet()
    assert not await it.drops()
    assert not await it.asks(it.keepers[0])
    assert await it.asks(it.keepers[1])


@pytest.mark.parametrize("first", range(3))
def test_swapping_placement_during_garbage_collection_loses_nothing(
    first: int,
) -> None:
    files = [parse(f"/d/{number}") for number in range(12)]

    async def story(run: Placed, left: int) -> None:
        one, other = run.placed(0), run.placed(1)
        run.steps = {**STEPS, **PLACED}
        one.repository.policies.update(FOLDER, {"copies": 1, "zones": (ZONES[0],)}).result(0)
        for path in files:
            put(one.repository, path, path.encode())
        await run.quiet()
        assert [node.placement.is_placed_here(to_key(files[0])) for node in (one, other)] == [
            False,
            True,
        ]
        run.later = [
            (left, ("say copies", 0, 1, [ZONES[1]])),
            (0, ("pull", 1, 0)),
            (0, ("collect", 1, False, [])),
        ]
        await run.collect(one)
        run.look()

    for left in range(first, 30, 3):
        act(Schedule(7, 2, (), size="placed"), Placed, partial(story, left=left))


async def test_incomplete_snapshot_tree_does_not_block_other_confirmations(
    ours: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(ours, "/a", b"a")
    monkeypatch.setattr(
        confirmations, "retained_roots", lambda _: {content_hash(b"absent"): "snapshot"}
    )
    files = [HeldFile("/a", content_hash(body).hex()) for body in (b"then", b"a")]
    assert (
        await StorageConfirmations(ours, dict, FakeClock()).confirm_stored_files(files)
    ).held == [1]
