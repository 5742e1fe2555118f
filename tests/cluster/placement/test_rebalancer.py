"""Tests that a node fetches all files placed on it, including past versions."""

from collections import Counter
from concurrent.futures import Future
from functools import partial
from threading import Event
from unittest.mock import patch

import pytest

from aeorsync.core.paths import from_key, parse, to_key
from aeorsync.core.thinning import HOUR_MS
from aeorsync.core.versions import Content
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.placement import content_scan
from aeorsync.node.cluster.placement import history_fetcher as fetching
from aeorsync.node.cluster.placement.confirmations import HISTORY_FETCHED_FOR, StorageConfirmations
from aeorsync.node.cluster.placement.rebalancer import Rebalancer
from aeorsync.node.storage.changes.operations import FileState, copy, delete, put_file
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.records.placement import Placement
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from tests.support.cluster.placement import Story
from tests.support.storage.maintenance import FakeDisk
from tests.support.storage.repositories import memory_repository, put, put_many
from tests.support.timing.clock import FakeClock
from tools.simulation.placed import FOLDER, PlacedNode
from tools.simulation.steps import STEPS


async def test_files_are_fetched_again_when_the_copy_limit_is_removed(it: Story) -> None:
    assert await it.drops()
    it.writer.repository.policies.remove(FOLDER).result(0)
    assert it.writer.placement.has_missing_content
    it.writer.restart()
    assert await it.writer.keeper.rebalance()
    assert it.writer.holds(it.content)
    assert not it.writer.placement.has_missing_content


async def test_copy_made_on_a_node_without_the_content_reaches_its_holders(
    it: Story,
) -> None:
    assert await it.drops()
    node = it.writer
    node.repository.commit(lambda draft: copy(draft, it.path, parse("/all"))).result(0)
    assert node.entry(to_key(parse(f"/all{it.path[2:]}")))
    await it.run.quiet()
    assert all(one.holds(it.content) for one in it.run.up())


async def test_entry_received_without_content_stays_owed_until_fetched(
    it: Story,
) -> None:
    assert await it.drops()
    taker = next(node for node in it.run.up() if node not in (it.writer, *it.keepers))
    folders = (parse(f"/d/{number}") for number in range(1000, 2000))
    name = it.path.rpartition("/")[2]
    folder = next(
        one for one in folders if taker.placement.is_placed_here(to_key(f"{one}/{name}"))
    )
    for node in it.keepers:
        it.run.apart |= {frozenset((node.id, other.id)) for other in it.run.up()}
    it.writer.repository.commit(lambda draft: copy(draft, it.path, folder)).result(0)
    await it.run.cycle(taker, it.writer)
    assert taker.entry(to_key(f"{folder}/{name}"))
    assert taker.placement.has_missing_content
    assert not await taker.keeper.rebalance()
    it.run.apart.clear()
    assert await taker.keeper.rebalance()
    assert taker.holds(it.content)
    assert not taker.placement.has_missing_content


async def test_file_received_with_the_policy_that_places_it_here_is_fetched_or_owed(
    it: Story,
) -> None:
    taker = next(node for node in it.run.up() if node not in (it.writer, *it.keepers))
    it.writer.repository.policies.update(FOLDER, {"copies": 4}).result(0)
    content = put(it.writer.repository, it.path, b"a new film").content
    await it.run.cycle(taker, it.writer)
    assert taker.holds(content) or taker.placement.has_missing_content


async def test_fetched_file_survives_a_restart(it: Story) -> None:
    assert await it.drops()
    it.writer.repository.policies.remove(FOLDER).result(0)
    assert await it.writer.keeper.rebalance()
    it.writer.restart()
    assert it.writer.holds(it.content)


async def test_file_dropped_under_a_temporary_policy_is_fetched_again(
    it: Story,
) -> None:
    node = it.keepers[0]
    await it.say(1, ("attic" if node.id % 2 else "cellar",))  # a zone that the node is not in
    for other in it.run.up():
        assert other is node or await other.keeper.rebalance()
    await it.run.collect(node)
    assert not node.holds(it.content)
    await it.say(2)
    assert await node.keeper.rebalance()
    assert node.holds(it.content)


async def test_isolated_node_no_longer_owes_a_file_once_it_is_deleted(it: Story) -> None:
    assert await it.drops()
    node = it.writer
    it.run.apart |= {frozenset((node.id, other.id)) for other in it.run.up()}
    node.repository.policies.remove(FOLDER).result(0)
    assert not await node.keeper.rebalance()
    assert node.keeper.moves.paths == [it.path]
    node.repository.commit(lambda draft: delete(draft, it.path)).result(0)
    assert await node.keeper.rebalance()
    assert not node.placement.has_missing_content


@pytest.mark.usefixtures("real_time")
@pytest.mark.parametrize("when", ["before it looks", "as it ends"])
async def test_file_that_arrives_without_content_during_a_scan_stays_owed(
    ours: Repository, monkeypatch: pytest.MonkeyPatch, when: str
) -> None:
    placement, set_note, writer = ours.placement, ours.set_record, ours._writer
    ours.policies.update(FOLDER, {"copies": 1}).result(30)
    source = ContentFetcher(ours, list)
    history = fetching.HistoryFetcher(ours, source, source, lambda: True)
    keeper = Rebalancer(StorageConfirmations(ours, dict, FakeClock()), source, 600, dict, history)
    file = FileState(memory_repository().store_bytes(b"a film"), "")
    is_noted, has_looked, written = Event(), Event(), list[Future[object]]()

    def write() -> None:
        written.append(ours.commit(lambda draft: put_file(draft, parse("/d/a"), file)))

    def owe_slowly() -> None:
        Placement.mark_content_missing(placement)
        is_noted.set()
        while not (writer.queued_operations or has_looked.wait(0.01)):
            pass

    def write_first(space: str, name: str, value: bytes | None) -> None:
        if name == "owed" and value is None:
            is_in_commit = writer._holds_write_lock
            write()
            if not is_in_commit:
                written[0].result(30)
        set_note(space, name, value)

    if when == "as it ends":
        placement.mark_content_missing()
        monkeypatch.setattr(ours, "set_record", write_first)
    else:
        monkeypatch.setattr(placement, "mark_content_missing", owe_slowly)
        write()
        assert is_noted.wait(30)
    try:
        await keeper.rebalance()
    finally:
        has_looked.set()
    written[0].result(30)
    assert placement.has_missing_content


# Old versions


def past_contents(node: PlacedNode, key: bytes) -> set[Content]:
    """Return the contents of the past versions that a node knows at a path."""
    with node.repository.view() as view:
        return {one.version.content for one in past_versions(view, from_key(key))}


async def save_twice(it: Story) -> Content:
    """Overwrite the file twice before syncing, and return the intermediate content."""
    it.run.world.now += HOUR_MS
    between = put(it.writer.repository, it.path, b"another film").content
    it.run.world.now += HOUR_MS
    put(it.writer.repository, it.path, b"the last film")
    await it.run.quiet()
    return between


async def test_surplus_old_versions_are_dropped_once_the_holders_have_them(
    it: Story,
) -> None:
    between = await save_twice(it)
    assert all(past_contents(node, it.key) == {it.content, between} for node in it.run.up())
    for node in (it.writer, *it.keepers):
        await it.run.collect(node)
        assert node.holds(between) is node.holds(it.content) is (node is not it.writer)


@pytest.mark.parametrize("has_limit_elsewhere", [False, True])
async def test_all_nodes_fetch_the_old_versions_and_the_trash_after_a_limit_is_lifted(
    it: Story, *, has_limit_elsewhere: bool
) -> None:
    between = await save_twice(it)
    it.writer.repository.commit(lambda draft: delete(draft, it.path)).result(0)
    if has_limit_elsewhere:
        it.writer.repository.policies.update(parse("/other"), {"copies": 1}).result(0)
    it.writer.repository.policies.remove(FOLDER).result(0)
    await it.run.quiet()
    last = it.writer.repository.store_bytes(b"the last film")
    assert all(node.holds(one) for node in it.run.up() for one in (it.content, between, last))


async def test_old_versions_without_a_limit_leave_a_tenth_of_the_disk_free(it: Story) -> None:
    it.writer.repository.policies.remove(FOLDER).result(0)
    await it.run.quiet()
    tight, roomy = it.keepers
    tight.disk.disk_space = FakeDisk(size=100_000, free=10_000)  # type: ignore[misc]
    between = await save_twice(it)
    assert (tight.holds(between), roomy.holds(between)) == (False, True)


async def test_surplus_old_version_stays_until_all_holders_have_it(it: Story) -> None:
    between = await save_twice(it)
    name = between.refs[:32]
    it.keepers[1].disk._chunks.pop(name)
    await it.run.collect(it.writer)
    assert it.writer.holds(between)


@pytest.mark.usefixtures("real_time")
@pytest.mark.parametrize("obstacle", ["none", "no peer has them", "the disk is full at first"])
async def test_history_counts_as_fetched_only_after_every_version_was_requested(
    ours: Repository, monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    ours.policies.update(FOLDER, {"copies": 1}).result(30)
    texts = {put(ours, f"/d/{n}", b"film %d" % n).content: b"film %d" % n for n in range(300)}
    ours.commit(lambda draft: [delete(draft, parse(f"/d/{n}")) for n in range(300)]).result(30)
    ours.store.sweep((), [content.refs[:32] for content in texts], 1 << 62)
    requested = list[Content]()

    async def fetch_files(contents: list[Content], **_: bool) -> tuple[list[Content], None]:
        requested.extend(contents)
        if obstacle == "no peer has them":
            return contents, None
        for content in contents:
            ours.store_bytes(texts[content])
        return [], None

    source = ContentFetcher(ours, list)
    monkeypatch.setattr(source, "fetch_files", fetch_files)
    monkeypatch.setattr(content_scan, "LEAVES_PER_STEP", 1)
    monkeypatch.setattr(fetching, "_MAX_VERSIONS_PER_BATCH", 1)
    fetcher = fetching.HistoryFetcher(ours, source, source, lambda: True)
    digest = ours.placement.digest
    if obstacle == "the disk is full at first":
        with monkeypatch.context() as patch:
            patch.setattr(ours.store, "disk_space", FakeDisk(size=100_000, free=0))
            await fetcher.fetch_missing(digest)
        assert HISTORY_FETCHED_FOR.read(ours) is None
    await fetcher.fetch_missing(digest)
    assert 0 < len(requested) < len(texts)
    for _ in texts:
        if HISTORY_FETCHED_FOR.read(ours) is None:
            await fetcher.fetch_missing(digest)
    assert HISTORY_FETCHED_FOR.read(ours) == digest
    assert Counter(requested) == dict.fromkeys(texts, 1)


@pytest.mark.usefixtures("real_time")
def test_a_resumed_scan_reads_no_tree_node_that_it_has_passed(
    ours: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    ours.policies.update(FOLDER, {"copies": 1}).result(30)
    for text in (b"first", b"second"):
        put_many(ours, [f"/d/{number}" for number in range(1500)], text)
    monkeypatch.setattr(content_scan, "LEAVES_PER_STEP", 1)
    scan = partial(content_scan.iter_missing_old_versions, ours, everywhere=True)
    with patch.object(content_scan, "decode_node", wraps=content_scan.decode_node) as read:
        positions = [position for _, position in scan()]
        all_reads = read.call_count
        assert len(positions) > 20
        for done in (1, len(positions) // 2, len(positions) - 1):
            read.reset_mock()
            rest = [position for _, position in scan(below=positions[done - 1])]
            assert rest == positions[done:]
            assert read.call_count <= all_reads - done + 1


@pytest.mark.parametrize("breaks", [False, True], ids=["as usual", "connections break once"])
async def test_a_node_that_leaves_hands_over_old_versions_and_deleted_files(
    it: Story, monkeypatch: pytest.MonkeyPatch, *, breaks: bool
) -> None:
    tried, files = set[ContentFetcher](), ContentFetcher.fetch_files

    async def broken_once(
        self: ContentFetcher, contents: list[Content], *, is_own: bool = False
    ) -> tuple[list[Content], str | None]:
        if is_own and self not in tried:
            tried.add(self)
            return contents, "the connection broke"
        return await files(self, contents, is_own=is_own)

    between = await save_twice(it)
    it.writer.repository.commit(lambda draft: delete(draft, it.path)).result(0)
    await it.run.quiet()
    await it.run.collect(it.writer)
    first, second = it.keepers
    if breaks:
        monkeypatch.setattr(ContentFetcher, "fetch_files", broken_once)
    for leaver in (first, second):
        tried.clear()
        await leaver.leaving.begin()
        while not leaver.leaving.state.done:
            await it.run.quiet()
            await leaver.leaving._check_progress(None)
        if leaver is second:
            break
        it.run.burned.add(leaver.id)
        await it.run.quiet()
    others = [node for node in it.run.up() if node not in it.keepers]
    assert bool(tried) == breaks
    for content in (between, it.content, *past_contents(others[0], it.key)):
        assert all(node.holds(content) for node in others)


@pytest.mark.parametrize("is_in_snapshot", [False, True])
async def test_leaving_waits_for_files_of_a_folder_whose_copy_limit_was_removed(
    it: Story, *, is_in_snapshot: bool
) -> None:
    await it.say(1)
    await it.run.quiet()
    for node in it.run.up():
        await it.run.collect(node)
    [leaver] = [node for node in it.run.up() if node.holds(it.content)]
    there = leaver.repository
    if is_in_snapshot:
        snapshots.commit(there, lambda d: snapshots.make_snapshot(there, d, "a", {})).result(0)
        await it.run.quiet()
        there.commit(lambda draft: delete(draft, it.path)).result(0)
    there.policies.update(parse("/other"), {"copies": 1}).result(0)
    there.policies.remove(FOLDER).result(0)
    await leaver.leaving.begin()
    await it.run.gather()
    await leaver.leaving._check_progress(None)
    assert not leaver.leaving.state.done
    await it.run.quiet()
    await leaver.leaving._check_progress(None)
    assert leaver.leaving.state.done


async def test_evicted_old_versions_are_not_fetched_again(it: Story) -> None:
    between = await save_twice(it)
    node = it.keepers[0]
    for at in range(len(it.run.nodes)):
        await STEPS["tend"](it.run, at)  # acknowledges the history
    await it.run.quiet()
    it.run.world.now += 48 * HOUR_MS
    await it.run.collect(node, deleted=True)
    assert not node.holds(between)
    put(it.writer.repository, it.path, b"a new film")
    await it.run.quiet()
    assert not node.holds(between)
    assert it.keepers[1].holds(between)


async def test_node_is_not_complete_until_it_has_checked_a_change_of_failed_nodes(
    it: Story, monkeypatch: pytest.MonkeyPatch
) -> None:
    keeper = it.writer.keeper
    assert await keeper.rebalance()
    # Keep `rebalance` from resetting the failed nodes.
    monkeypatch.setattr(keeper, "_update_failed_nodes", lambda: False)
    it.writer.placement.failed = frozenset({12345})
    assert not keeper.moves.is_complete
    assert await keeper.rebalance()
    assert keeper.moves.is_complete
