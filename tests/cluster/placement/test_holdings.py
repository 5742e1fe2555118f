"""Tests that a node drops a file only after all assigned holders have confirmed it."""

from collections.abc import Callable
from functools import partial
from unittest.mock import patch

import pytest

from aeorsync.cluster.placement import holdings
from aeorsync.cluster.placement.holdings import PROMISE_S, RELEASE_S, Holdings
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Content, references
from aeorsync.storage.changes.operations import FileState, put_file
from aeorsync.storage.repository import Repository
from aeorsync.storage.snapshots import snapshots
from aeorsync.storage.store.base import StoredChunk
from aeorsync.storage.tree.views import NodeCache
from aeorsync.wire.holding import HeldFile
from tests.cluster.pairs import put_each
from tests.cluster.placement.conftest import Story
from tests.support.clock import FakeClock
from tests.support.repositories import put
from tests.tools.simulation.placed import FOLDER, PLACED, ZONES, Placed, PlacedNode
from tests.tools.simulation.running import act
from tests.tools.simulation.small import Schedule
from tests.tools.simulation.steps import STEPS


async def test_a_file_goes_once_all_who_keep_it_have_read_it(it: Story) -> None:
    assert await it.drops()
    assert all(node.holds(it.content) for node in it.keepers)


def _lose(node: PlacedNode, content: Content) -> StoredChunk:
    return node.disk._chunks.pop(content.refs[:32])


def _damage(node: PlacedNode, content: Content) -> None:
    for name, size in references(content.refs):
        node.disk._chunks[name] = StoredChunk(name, 0, size, bytes(size))


def _borrow(node: PlacedNode, content: Content) -> None:
    node.repository.borrowed.borrow([_lose(node, content)])


def _cut_off(node: PlacedNode, content: Content) -> None:
    del content
    node.cluster.apart.add(frozenset((1, node.id)))


@pytest.mark.parametrize("happens", [_lose, _damage, _borrow, _cut_off])
async def test_a_file_stays_if_one_of_two_has_not_got_it(
    it: Story, happens: Callable[[PlacedNode, Content], object]
) -> None:
    happens(it.keepers[1], it.content)
    assert not await it.drops()


async def test_a_file_stays_if_fewer_nodes_can_keep_it_than_the_folder_asks_for(it: Story) -> None:
    await it.say(3, ("attic" if it.writer.id % 2 else "cellar",))
    await it.run.quiet()
    assert not it.writer.placement.keeps(it.key)
    assert not await it.drops()


async def test_a_file_stays_if_the_others_have_its_bytes_only_in_other_chunks(it: Story) -> None:
    put(it.writer.repository, it.path, b"a film 2")
    await it.run.quiet()
    it.content = it.run.take_in(it.writer, b"a film 2")  # another client splits it into two chunks
    file = FileState(it.content, "text/plain", mtime=5)
    it.writer.repository.commit(lambda draft: put_file(draft, it.path, file)).result(0)
    assert not await it.drops()
    await it.run.quiet()
    assert await it.drops()
    assert all(node.holds(it.content) for node in it.keepers)


async def test_what_snapshots_share_is_read_once_to_confirm_the_files_in_them(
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
    monkeypatch.setattr(holdings, "past_versions", lambda *_: ())  # thinned out by now
    with patch.object(NodeCache, "read", autospec=True, side_effect=NodeCache.read) as read:
        reply = await Holdings(ours, dict, FakeClock()).confirm(files)
    assert reply.held == list(range(1, 300))
    assert read.call_count < 10 * len(files)


async def test_nobody_confirms_what_belongs_on_others(it: Story) -> None:
    assert not await it.asks(it.writer)
    assert await it.asks(it.keepers[0])


async def test_who_confirmed_a_file_drops_none_there_for_a_while_whatever_is_said_of_the_folder(
    it: Story,
) -> None:
    node = it.keepers[0]
    assert await it.asks(node)
    await it.say(2, ("attic" if node.id % 2 else "cellar",))
    assert not node.placement.keeps(it.key)
    await it.run.quiet()
    assert not (await node.holdings.release()).has(it.key, it.content.hash)
    it.run.world.now += int(PROMISE_S * 1000) + 1
    assert (await node.holdings.release()).has(it.key, it.content.hash)


@pytest.mark.parametrize("sleeps", [False, True])
async def test_what_others_said_is_not_relied_on_for_long(it: Story, *, sleeps: bool) -> None:
    released = await it.writer.holdings.release()
    assert it.has(released)
    if sleeps:  # during suspend, only the wall clock advances
        it.writer.clock.offset += int(RELEASE_S * 1000)
    else:
        it.run.world.now += int(RELEASE_S * 1000)
    assert not it.has(released)


async def test_who_is_about_to_drop_a_file_confirms_it_only_if_it_stays(it: Story) -> None:
    released = await it.writer.holdings.release()
    others = frozenset(node.id for node in it.run.up() if node is not it.writer)
    it.writer.placement.failed = others
    assert await it.asks(it.writer)
    it.writer.placement.failed = frozenset()  # the original placement is restored
    assert not it.has(released)


async def test_a_second_collection_ends_what_was_confirmed_for_the_first(it: Story) -> None:
    first = await it.writer.holdings.release()
    second = await it.writer.holdings.release()
    assert (it.has(first), it.has(second)) == (False, True)


async def test_who_is_leaving_drops_nothing_and_is_relied_on_for_nothing(it: Story) -> None:
    for node in (it.writer, it.keepers[0]):
        node.placement.roles.change(node.id, {"leaving": True}).result(0)
        await it.run.gather()
    await it.run.quiet()
    assert not await it.drops()
    assert not await it.asks(it.keepers[0])
    assert await it.asks(it.keepers[1])


@pytest.mark.parametrize("first", range(3))
def test_two_that_change_places_while_each_drops_what_the_other_keeps_lose_nothing(
    first: int,
) -> None:
    files = [parse(f"/d/{number}") for number in range(12)]

    async def story(run: Placed, left: int) -> None:
        one, other = run.placed(0), run.placed(1)
        run.steps = {**STEPS, **PLACED}
        one.repository.policies.change(FOLDER, {"copies": 1, "zones": (ZONES[0],)}).result(0)
        for path in files:
            put(one.repository, path, path.encode())
        await run.quiet()
        assert [node.placement.keeps(to_key(files[0])) for node in (one, other)] == [False, True]
        run.later = [
            (left, ("say copies", 0, 1, [ZONES[1]])),
            (0, ("pull", 1, 0)),
            (0, ("collect", 1, False, [])),
        ]
        await run.collect(one)
        run.look()

    for left in range(first, 30, 3):
        act(Schedule(7, 2, (), size="placed"), Placed, partial(story, left=left))


async def test_a_snapshot_whose_tree_is_not_all_here_keeps_no_other_file_from_being_confirmed(
    ours: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(ours, "/a", b"a")
    monkeypatch.setattr(holdings, "kept_roots", lambda _: {content_hash(b"absent"): "snapshot"})
    files = [HeldFile("/a", content_hash(body).hex()) for body in (b"then", b"a")]
    assert (await Holdings(ours, dict, FakeClock()).confirm(files)).held == [1]
