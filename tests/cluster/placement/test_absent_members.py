"""Tests that content with limited copies waits for absent members, however long they are away."""

from functools import partial
from itertools import permutations

import pytest

from aeorsync.core.paths import parse
from aeorsync.core.replication.topology import Topology
from aeorsync.core.times import DAY_MS, HOUR_MS
from aeorsync.node.cluster.acknowledgements.voters import Voters
from aeorsync.node.cluster.peers.records import (
    DisconnectedNodes,
    PeerConnectionRecord,
    PeerConnectionStore,
    RemovalSide,
)
from aeorsync.node.storage.changes.operations import copy, delete
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from aeorsync.node.storage.maintenance.scrub import scrub
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.records.node_metadata import NodeMetadata, NodeMetadataStore
from aeorsync.node.storage.records.purges import purge_and_record
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.snapshots.purge import preview_purge
from aeorsync.runtime.progress import ignore_progress
from tests.support.cluster.placement import Story
from tests.support.storage.maintenance import FakeDisk
from tests.support.storage.repositories import put
from tools.simulation.placed import FOLDER, PlacedNode
from tools.simulation.steps import STEPS


def isolate(it: Story, node: PlacedNode) -> None:
    it.run.apart |= {frozenset((node.id, other.id)) for other in it.run.up()}


def connect(node: PlacedNode, peer: PlacedNode, *excludes: str) -> None:
    """Give a node a peer connection that excludes some paths."""
    node.filters[peer.id] = None, excludes or None
    record = PeerConnectionRecord(id=peer.id, address="", node_id=peer.id, excludes=excludes)
    PeerConnectionStore(node.repository).save(record)


def filter_out(it: Story, node: PlacedNode, glob: str) -> None:
    for other in it.run.up():
        if other is not node:
            connect(node, other, glob)
            connect(other, node, glob)


async def exchange_acknowledgements(it: Story, rounds: int = 2, *, pushes: bool = False) -> None:
    """Let the nodes that reach each other sync, and acknowledge what they have received."""
    present = [node for node in it.run.up() if any(node.ways())]
    for _ in range(rounds):
        for asker in present:
            for server in present:
                if asker is not server:
                    await (it.run.push if pushes else it.run.cycle)(asker, server)
        for node in present:
            await STEPS["tend"](it.run, it.run.nodes.index(node))


async def clean_up_after(it: Story, wait_ms: int, *, deleted: bool = False) -> None:
    """Let time pass, and have the holders remove all that they may."""
    it.run.world.now += wait_ms
    await exchange_acknowledgements(it)
    for node in it.keepers:
        await STEPS["thin"](it.run, it.run.nodes.index(node))
        await it.run.collect(node, deleted=deleted)


@pytest.mark.parametrize(
    "situation", ["default", "no history", "lifted", "full disks", "emptied trash"]
)
async def test_a_copy_made_on_an_absent_node_keeps_its_content(it: Story, situation: str) -> None:
    holder = it.keepers[0].repository
    put(holder, it.path, b"an earlier cut")
    it.run.world.now += 2 * DAY_MS
    film = put(holder, it.path, b"the film").content
    await it.run.quiet()
    assert not it.writer.holds(film)
    isolate(it, it.writer)
    it.writer.repository.commit(lambda draft: copy(draft, it.path, parse("/d/kept"))).result(0)
    it.run.world.now += HOUR_MS
    if situation == "no history":
        holder.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    elif situation == "lifted":
        holder.policies.remove(FOLDER).result(0)
        assert await it.keepers[0].keeper.rebalance()
    elif situation == "full disks":
        for node in it.keepers:
            node.disk.disk_space = FakeDisk(size=10**6, free=10**4)  # type: ignore[misc]
    if situation == "emptied trash":
        holder.commit(lambda draft: delete(draft, it.path)).result(0)
    else:
        put(holder, it.path, b"another cut")
    for _ in range(5):
        for node in it.keepers:
            node.disk.disk_space.is_under_pressure = situation == "full disks"
        await clean_up_after(it, 20 * DAY_MS, deleted=situation == "emptied trash")
    assert all(node.holds(film) for node in it.keepers)


async def test_content_waits_for_the_tree_of_a_snapshot_that_has_only_been_announced(
    it: Story,
) -> None:
    assert await it.drops()
    there, holder = it.writer.repository, it.keepers[0].repository
    put(there, "/unsent", b"makes the tree unique")
    snapshots.commit(there, lambda draft: snapshots.make_snapshot(there, draft, "a", {})).result(0)
    holder.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    put(holder, it.path, b"another cut")
    for _ in range(3):
        await clean_up_after(it, 2 * DAY_MS)
    assert all(node.holds(it.content) for node in it.keepers)


@pytest.mark.parametrize("absence", ["none", "removed"])
async def test_content_goes_once_all_members_know(it: Story, absence: str) -> None:
    holder = it.keepers[0]
    if absence == "removed":
        isolate(it, it.writer)
        holder.members.remove(it.writer.id)
    holder.repository.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    put(holder.repository, it.path, b"another cut")
    await clean_up_after(it, 2 * DAY_MS)
    assert not holder.holds(it.content)


@pytest.mark.parametrize("pushes", [False, True], ids=["pulled", "pushed"])
@pytest.mark.parametrize(
    "member", ["filtered", "filtered author", "leaf", "leaf without the folder"]
)
async def test_a_member_with_a_filter_lets_the_history_expire(
    it: Story, member: str, *, pushes: bool
) -> None:
    holder = it.keepers[0]
    if member.startswith("leaf"):
        facts = NodeMetadata("leaf", topology=Topology.EXPLICIT)
        NodeMetadataStore(it.writer.repository, facts).publish()
        await it.run.quiet()
    filter_out(it, it.writer, "/d/**" if member == "leaf without the folder" else "/other/**")
    if member.startswith("leaf"):
        for node in (one for one in it.run.up() if one not in (it.writer, it.keepers[1])):
            it.run.apart.add(frozenset((it.writer.id, node.id)))
            for one, other in ((node, it.writer), (it.writer, node)):
                gone = PeerConnectionRecord(id=other.id, address="")
                PeerConnectionStore(one.repository).remove(gone)
                DisconnectedNodes(one.repository).add(other.id, RemovalSide.HERE)
    holder.repository.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    author = it.writer if member == "filtered author" else holder
    put(author.repository, it.path, b"another cut")
    await exchange_acknowledgements(it, 6, pushes=pushes)
    it.run.world.now += 2 * DAY_MS
    await STEPS["thin"](it.run, it.run.nodes.index(holder))
    await it.run.collect(holder)
    assert not holder.holds(it.content)


@pytest.mark.parametrize("name", ["copy", "snapshot"])
async def test_content_stays_while_a_filter_hides_its_other_name(it: Story, name: str) -> None:
    assert await it.drops()
    there, holder = it.writer.repository, it.keepers[0].repository
    filter_out(it, it.writer, "/d/own/**" if name == "copy" else "/other/**")
    if name == "copy":
        there.commit(lambda draft: copy(draft, it.path, parse("/d/own/kept"))).result(0)
    else:
        snapshots.commit(there, lambda draft: snapshots.make_snapshot(there, draft, "a", {}))
    holder.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    put(holder, it.path, b"another cut")
    for _ in range(4):
        await clean_up_after(it, 2 * DAY_MS)
    assert all(node.holds(it.content) for node in it.keepers)


async def test_a_member_acknowledges_nothing_while_its_source_of_the_folder_is_away(
    it: Story,
) -> None:
    holder = it.keepers[0]
    film = put(holder.repository, it.path, b"the film").content
    await it.run.quiet()
    filter_out(it, it.writer, "/d/**")
    connect(it.writer, holder, "/other/**")
    connect(holder, it.writer, "/other/**")
    await exchange_acknowledgements(it)
    it.run.apart.add(frozenset((it.writer.id, holder.id)))
    holder.repository.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    put(holder.repository, it.path, b"another cut")
    for _ in range(4):
        await clean_up_after(it, 2 * DAY_MS)
    assert all(node.holds(film) for node in it.keepers)


def keep_routes(it: Story, routes: dict[tuple[int, int], tuple[str, ...]]) -> None:
    """Leave only some peer connections, each with the paths that it excludes."""
    for one, other in permutations(it.run.up(), 2):
        excludes = routes.get((one.id, other.id), routes.get((other.id, one.id)))
        if excludes is None:
            it.run.apart.add(frozenset((one.id, other.id)))
            DisconnectedNodes(one.repository).add(other.id, RemovalSide.HERE)
        else:
            connect(one, other, *excludes)


async def copy_in_isolation(it: Story) -> None:
    """Let the writer copy the file while the holders clean up."""
    isolate(it, it.writer)
    it.writer.repository.commit(lambda draft: copy(draft, it.path, parse("/d/kept"))).result(0)
    await exchange_acknowledgements(it, 4)
    await clean_up_after(it, 2 * DAY_MS, deleted=True)


@pytest.mark.parametrize("relays", [1, 2])
async def test_content_stays_for_a_member_whose_relay_was_not_sent_the_deletion(
    it: Story, relays: int
) -> None:
    """The deletion takes a second route, which opens only after the member has gone offline."""
    assert await it.drops()
    (author, detour), member = it.keepers, it.writer
    [relay] = (node for node in it.run.up() if node not in (author, detour, member))
    source = relay if relays == 1 else detour
    keep_routes(
        it,
        {
            (author.id, relay.id): ("/d/**",),
            (author.id, detour.id): (),
            (detour.id, relay.id): (),
            (source.id, member.id): ("/other/**",),
        },
    )
    await exchange_acknowledgements(it)
    closed = frozenset((author.id, detour.id))
    it.run.apart.add(closed)
    author.repository.commit(lambda draft: delete(draft, it.path)).result(0)
    await exchange_acknowledgements(it, 5)
    it.run.apart.remove(closed)
    await copy_in_isolation(it)
    assert all(node.holds(it.content) for node in it.keepers)


@pytest.mark.parametrize("pushes", [False, True], ids=["pulled", "pushed"])
async def test_content_stays_for_a_file_that_a_narrowed_filter_left_behind(
    it: Story, *, pushes: bool
) -> None:
    await exchange_acknowledgements(it, pushes=pushes)
    filter_out(it, it.writer, it.path)
    it.keepers[0].repository.commit(lambda draft: delete(draft, it.path)).result(0)
    await exchange_acknowledgements(it, 4, pushes=pushes)
    assert await it.drops()
    await copy_in_isolation(it)
    assert all(node.holds(it.content) for node in it.keepers)


async def test_a_member_that_has_no_file_behind_its_filter_lets_the_history_expire(
    it: Story,
) -> None:
    holder, path = it.keepers[0], parse("/d/hidden/film")
    filter_out(it, it.writer, "/d/hidden/**")
    holder.repository.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    film = put(holder.repository, path, b"the film").content
    put(holder.repository, path, b"another cut")
    await exchange_acknowledgements(it, 4)
    await clean_up_after(it, 2 * DAY_MS)
    assert not holder.holds(film)


async def test_acknowledgements_of_filtered_members_come_to_rest(it: Story) -> None:
    filter_out(it, it.writer, "/other/**")
    put(it.writer.repository, it.path, b"another cut")
    await exchange_acknowledgements(it, 6)
    heads = [node.repository.head.seq for node in it.run.up()]
    await exchange_acknowledgements(it)
    assert [node.repository.head.seq for node in it.run.up()] == heads


def purge(it: Story, path: str, *, old_versions: bool = False) -> None:
    node = it.keepers[0].repository
    found = preview_purge(node, parse(path), old_versions=old_versions)
    operation = partial(
        purge_and_record,
        node,
        purge_id="0" * 16,
        path=parse(path),
        seen=found.seen,
        in_snapshots=found.in_snapshots,
    )
    node.commit(operation, alone=True).result(0)


def work_on_purges(nodes: list[PlacedNode]) -> bool:
    """Let some nodes do their share of the purges; return whether they have finished."""
    finished = []
    for node in nodes:
        worker = PurgeWorker(node.repository, node.collector, node.clock, lambda: None)
        node.is_tending = True
        finished.append(any(worker.process_purges() for _ in range(3)))
        node.is_tending = False
    return all(finished)


@pytest.mark.parametrize("purged", ["file", "deleted file", "old version"])
async def test_a_purge_spares_the_copy_that_an_absent_node_has_made(
    it: Story, purged: str
) -> None:
    assert await it.drops()
    isolate(it, it.writer)
    holder, kept = it.keepers[0].repository, parse("/d/kept")
    it.writer.repository.commit(lambda draft: copy(draft, it.path, kept)).result(0)
    if purged == "deleted file":
        holder.commit(lambda draft: delete(draft, it.path)).result(0)
    elif purged == "old version":
        put(holder, it.path, b"another cut")
    purge(it, it.path, old_versions=purged != "file")
    for _ in range(3):
        await exchange_acknowledgements(it)
        work_on_purges(it.keepers)
        await clean_up_after(it, 20 * DAY_MS)
    for node in it.keepers:
        assert node.holds(it.content)
        with node.repository.view() as view:
            assert not list(past_versions(view, it.path))
    it.run.apart.clear()
    await exchange_acknowledgements(it, 3)
    assert work_on_purges(it.run.up())
    assert any(node.holds(it.content) for node in it.run.up())


async def test_a_purge_erases_as_soon_as_all_members_have_acknowledged_it(it: Story) -> None:
    purge(it, it.path)
    await it.run.round()
    assert not work_on_purges(it.run.up())
    await exchange_acknowledgements(it)
    assert work_on_purges(it.run.up())
    assert not any(node.holds(it.content) for node in it.run.up())


@pytest.mark.parametrize("purged", ["old version", "deleted file", "file without a limit"])
async def test_a_purge_waits_for_nobody_if_no_member_can_need_the_content(
    it: Story, purged: str
) -> None:
    holder, path, content = it.keepers[0], it.path, it.content
    it.run.world.now += HOUR_MS
    if purged == "old version":
        put(holder.repository, path, b"another cut")
    elif purged == "deleted file":
        holder.repository.commit(lambda draft: delete(draft, it.path)).result(0)
    else:
        path = parse("/secret")
        content = put(holder.repository, path, b"a password").content
    await exchange_acknowledgements(it)
    isolate(it, it.writer)
    purge(it, path, old_versions=path == it.path)
    assert work_on_purges([holder])
    assert not holder.holds(content)


async def test_an_absent_node_does_not_hold_back_folders_without_a_limit(it: Story) -> None:
    holder = it.keepers[0].repository
    isolate(it, it.writer)
    it.run.world.now += HOUR_MS
    for body in (b"first", b"second"):
        put(holder, "/everywhere", body)
    it.run.world.now += HOUR_MS
    for _ in range(3):
        await clean_up_after(it, 20 * DAY_MS)
    with holder.view() as view:
        assert not list(past_versions(view, parse("/everywhere")))


async def test_acknowledgements_still_count_after_a_node_has_fallen_behind(
    it: Story, monkeypatch: pytest.MonkeyPatch
) -> None:
    holder = it.keepers[0]
    put(holder.repository, it.path, b"another cut")
    await clean_up_after(it, DAY_MS)
    holder.repository.policies.update(FOLDER, {"keep_versions": 0}).result(0)
    monkeypatch.setattr(holder.repository, "known_versions", dict)
    holder.is_tending = True
    assert remove_surplus_versions(holder.repository) == 1


async def test_a_failed_holder_counts_toward_a_quorum_and_its_successor_does_not(
    it: Story,
) -> None:
    holder, failed = it.keepers
    it.run.missed.add((holder.id, failed.id))
    await holder.keeper.rebalance()
    assert failed.id not in (holder.placement.holders(it.path) or ())
    members = frozenset(node.id for node in it.run.up())
    voters = Voters(holder.id, members, {}, placement=holder.placement)
    groups = {members - one.absent for one in voters.exclusions_for_keys([it.key])}
    assert groups == {members, frozenset((holder.id, failed.id))}


@pytest.mark.parametrize("has_limit_elsewhere", [False, True])
async def test_files_on_their_way_after_a_lifted_limit_are_not_damage(
    it: Story, *, has_limit_elsewhere: bool
) -> None:
    assert await it.drops()
    node = it.writer
    if has_limit_elsewhere:
        node.repository.policies.update(parse("/other"), {"copies": 1}).result(0)
    node.repository.policies.remove(FOLDER).result(0)
    with pytest.raises(LostChunkError):
        list(node.repository.read(it.content))
    assert not node.repository.lost_chunks.list_to_fetch(1)
    assert not scrub(node.repository, ignore_progress, lambda: None).damaged_chunks
    found = verify(node.repository)
    assert (found.findings, found.elsewhere) == ([], 1)
    assert await node.keeper.rebalance()
    node.disk._chunks.pop(it.content.refs[:32])
    assert [one.path for one in verify(node.repository).findings] == [it.path]
