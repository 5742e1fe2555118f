"""Tests that a write is confirmed only after enough nodes have acknowledged it."""

import asyncio
from collections.abc import Collection
from contextlib import ExitStack

import pytest

from aeorsync.core.paths import parse
from aeorsync.core.replication.consistency import Level
from aeorsync.core.replication.cursors import Cursor, format_cursor
from aeorsync.core.replication.topology import Topology
from aeorsync.errors import QuorumError, UnconfirmedError
from aeorsync.node.cluster.acknowledgements.voters import NO_EXCLUSIONS, OwnVote
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import NodeMetadata, NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.wire.peers import PositionAhead, SyncAcknowledgement, VotingStatus
from tests.support.cluster.cycles import remove
from tests.support.cluster.guarantees import standalone_guarantees
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import memory_repository, pull, put
from tests.support.timing.clock import FakeClock

SOON = 0.02


class Cluster:
    """Node 1 and the acknowledgements that it receives."""

    def __init__(self, repository: Repository) -> None:
        self.repository = repository
        self._stack = ExitStack()

    async def begin(self, size: int, *met: int) -> None:
        """Create ``size`` members, of which those in ``met`` are connected and in sync."""
        self.members = range(1, size + 1)
        Members(self.repository).add_missing(self.members)
        self.guarantees = standalone_guarantees(self.repository, FakeClock())
        for node in met:
            self._stack.enter_context(self.guarantees.positions.track_listener(node))
            await self.tell(node)

    async def tell(
        self,
        node: int,
        seq: int | None = None,
        *,
        run_id: int = 1,
        paths: tuple[str, ...] | None = None,
        members: Collection[int] = (),
        votes: bool = True,
        epoch: int | None = None,
    ) -> None:
        """Receive a node's acknowledgement up to ``seq``, by default the latest change."""
        seq = self.repository.head.seq if seq is None else seq
        cursor = format_cursor(Cursor(epoch or self.repository.epoch, seq))
        standing = VotingStatus(votes, sorted({*self.members, *members}))
        await self.guarantees.record_acknowledgement(
            node, SyncAcknowledgement(cursor, paths, None, standing), run_id
        )

    async def tell_failed(self, node: int, *paths: str) -> None:
        """Receive a node's report that it has all changes, except files that it cannot fetch."""
        cursor = format_cursor(Cursor(self.repository.epoch, self.repository.head.seq))
        standing = VotingStatus(votes=True, members=[*self.members])
        taken = SyncAcknowledgement(None, standing=standing, ahead=PositionAhead(cursor, [*paths]))
        await self.guarantees.record_acknowledgement(node, taken, 1)

    async def write(self, level: Level = "quorum", path: str = "/a") -> int:
        """Write a file at the given consistency level and return the change's seq."""
        self.writer = await self.guarantees.writers.begin(level, parse(path))
        put(self.repository, path, b"1", by=Intent(observer=self.writer))
        return self.writer.seq

    async def holders(self) -> frozenset[int]:
        """Wait for the last write to be confirmed and return the nodes that hold it."""
        try:
            return await self.guarantees.writers.wait(self.writer, SOON)
        finally:
            self.guarantees.writers.end(self.writer)

    async def missing(self, words: str | None = None) -> list[int]:
        """Return the nodes that lack the last write when the wait times out."""
        with pytest.raises(UnconfirmedError, match=words) as caught:
            await self.holders()
        details = caught.value.details
        assert not {*details["acknowledged_by"]} & {*details["missing_nodes"]}
        self.acknowledged_by = details["acknowledged_by"]
        return details["missing_nodes"]

    async def joining(self, *linked: int) -> OwnVote:
        """Return the vote of node 1, newly joined and connected to the given nodes."""
        positions, roster = self.guarantees.positions, Roster(self.repository)
        vote = OwnVote(self.repository, roster, positions, lambda: {*linked}, lambda: None)
        await vote.begin_joining()
        return vote


@pytest.fixture
def cluster(ours: Repository) -> Cluster:
    return Cluster(ours)


async def test_a_slow_read_of_the_earlier_state_does_not_undo_a_join(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run_and_join(function, *arguments):
        monkeypatch.undo()
        result = await blocking.run(function, *arguments)
        await vote.begin_joining()
        return result

    await cluster.begin(2, 2)
    positions, roster = cluster.guarantees.positions, Roster(cluster.repository)
    vote = OwnVote(cluster.repository, roster, positions, set, lambda: None)
    monkeypatch.setattr(blocking, "run", run_and_join)
    assert not await vote.is_voting()


async def test_quorum_is_a_majority_of_all_members_including_offline_ones(
    cluster: Cluster,
) -> None:
    await cluster.begin(4, 2, 3)
    await cluster.write()
    await cluster.tell(2)
    assert (await cluster.missing(), cluster.acknowledged_by) == ([3, 4], [1, 2])
    await cluster.write()
    waiting = asyncio.create_task(cluster.guarantees.writers.wait(cluster.writer, 20))
    await asyncio.sleep(0)
    await cluster.tell(2)
    await cluster.tell(3)
    assert await waiting == {1, 2, 3}


async def test_write_is_rejected_up_front_if_too_few_nodes_are_reachable(
    ours: Repository, cluster: Cluster
) -> None:
    await cluster.begin(5, 2)
    await cluster.tell(3)  # no longer connected
    before = ours.head
    with pytest.raises(QuorumError, match="3 of 5 nodes"):
        await cluster.write()
    assert (ours.head, cluster.guarantees.writers.has_waiting_clients) == (before, False)
    # The write is also rejected if nodes disconnect during a long upload.
    with cluster.guarantees.positions.track_listener(3):
        await cluster.tell(3)
        writer = await cluster.guarantees.writers.begin("quorum", parse("/a"))
    with pytest.raises(QuorumError, match="nothing was changed"):
        put(ours, "/a", b"1", by=Intent(observer=writer))
    assert ours.head == before


async def test_older_acknowledgement_does_not_confirm_a_later_write(cluster: Cluster) -> None:
    await cluster.begin(3, 2)
    await cluster.tell(2, await cluster.write() - 1)
    assert await cluster.missing() == [2, 3]


async def test_cursor_from_an_unknown_epoch_confirms_nothing(
    ours: Repository, cluster: Cluster
) -> None:
    await cluster.begin(3, 2)
    await cluster.tell(2, await cluster.write(), epoch=ours.epoch + 1)
    assert await cluster.missing() == [2, 3]


async def test_restarted_peer_must_acknowledge_again(cluster: Cluster) -> None:
    await cluster.begin(3, 2)
    await cluster.tell(2, seq := await cluster.write())
    await cluster.tell(2, seq - 1, run_id=2)  # restored from an older copy
    assert await cluster.missing() == [2, 3]


async def test_members_that_only_a_peer_knows_count_too(cluster: Cluster) -> None:
    await cluster.begin(3, 2)
    await cluster.tell(2, await cluster.write(), members=(4, 5))
    assert await cluster.missing("2 of 5 nodes hold") == [3, 4, 5]


async def test_newly_joined_node_counts_as_a_member_but_confirms_nothing(cluster: Cluster) -> None:
    await cluster.begin(3, 2, 3)
    await cluster.tell(2, await cluster.write("strong"))
    await cluster.tell(3, votes=False)
    assert await cluster.missing() == [3]


@pytest.mark.parametrize("is_in_url", [True, False])
@pytest.mark.parametrize("commits", [False, True], ids=["its answer is kept", "it is no change"])
async def test_retried_write_waits_for_the_nodes_that_store_its_content(
    ours: Repository, cluster: Cluster, *, is_in_url: bool, commits: bool
) -> None:
    for node in (2, 3):
        other = memory_repository(node)
        NodeMetadataStore(other, NodeMetadata(f"{node}", topology=Topology.MESH)).publish()
        pull(ours, other)
    await cluster.begin(3, 2, 3)
    ours.policies.update(parse("/d"), {"copies": 1}).result(30)
    paths = (parse(f"/d/{number}") for number in range(100))
    path = next(one for one in paths if ours.placement.holders(one) == (3,))
    await cluster.tell(2, await cluster.write("quorum", path))
    assert 3 in await cluster.missing()

    async def repeat() -> None:
        named = path if is_in_url else None
        cluster.writer = await cluster.guarantees.writers.begin("quorum", named, is_done=True)
        if commits:
            put(ours, path, b"1", by=Intent(observer=cluster.writer))
        cluster.writer.on_committed(ours.head.seq)

    await repeat()
    assert 3 in await cluster.missing()
    await cluster.tell(3)
    await repeat()
    assert await cluster.holders()


# Filters and rights


async def test_a_node_does_not_vote_on_paths_that_its_filters_leave_out(cluster: Cluster) -> None:
    await cluster.begin(3, 2, 3)
    await cluster.tell(3, paths=("/photos/**",))
    await cluster.tell(2, await cluster.write("strong", "/notes/a"))
    assert await cluster.holders() == {1, 2}
    await cluster.tell(2, await cluster.write("strong", "/photos/a"))
    assert await cluster.missing() == [3]


async def test_quorum_write_fails_on_a_path_this_node_may_not_write(
    ours: Repository, cluster: Cluster
) -> None:
    ours.policies.update(parse("/theirs"), {"writers": (2,)}).result(30)
    await cluster.begin(3, 2, 3)
    with pytest.raises(QuorumError, match="no other node can be reached;"):
        await cluster.write("quorum", "/theirs/a")
    await cluster.tell(2, await cluster.write())
    assert await cluster.holders() == {1, 2}


async def test_peer_that_changed_its_filters_does_not_confirm_earlier_writes(
    cluster: Cluster,
) -> None:
    await cluster.begin(3, 2, 3)
    await cluster.tell(3, await cluster.write("quorum", "/notes/a"), paths=("/photos/**",))
    assert await cluster.missing() == [2, 3]


async def test_peer_with_new_filters_counts_for_reads_once_it_has_caught_up(
    ours: Repository, cluster: Cluster
) -> None:
    await cluster.begin(2, 2)
    put(ours, "/photos/a", b"1")
    await cluster.tell(2)
    await cluster.tell(2, 1, paths=("/photos/**",))
    with pytest.raises(QuorumError):
        await cluster.guarantees.wait_for_majority(parse("/photos/a"), SOON)
    await cluster.tell(2, paths=("/photos/**",))
    await cluster.guarantees.wait_for_majority(parse("/photos/a"), SOON)


async def test_acknowledgement_under_a_narrow_filter_is_void_under_a_wider_one(
    ours: Repository, cluster: Cluster
) -> None:
    put(ours, "/a", b"1")
    await cluster.begin(3)
    positions, seq = cluster.guarantees.positions, ours.head.seq
    cursor = format_cursor(Cursor(ours.epoch, seq), "narrow")
    taken = SyncAcknowledgement(cursor, None, None, VotingStatus(votes=True, members=[1, 2, 3]))
    positions.record_acknowledgement(2, 1, taken, "narrow")
    assert positions.nodes_with_write(seq, positions.filter_generation, NO_EXCLUSIONS) == {2}
    positions.record_acknowledgement(2, 1, taken, "wide")
    assert (
        positions.nodes_with_write(seq, positions.filter_generation, NO_EXCLUSIONS) == frozenset()
    )


# This node's votes and acknowledgements


async def test_node_votes_after_a_complete_pull_from_a_majority_of_the_others(
    ours: Repository, cluster: Cluster
) -> None:
    await cluster.begin(4, 2, 3)
    vote = await cluster.joining(2, 3, 4)
    await vote.record_complete_pull(2)
    await vote.record_complete_pull(4)  # node 4 has not reported that it votes
    assert not await vote.is_voting()
    await vote.record_complete_pull(3)
    assert await vote.is_voting()
    assert ours.get_record("votes", "joining") is None


@pytest.mark.parametrize("size", [2, 3])
async def test_nodes_whose_only_voter_was_removed_vote_after_syncing_with_all(
    cluster: Cluster, size: int
) -> None:
    await cluster.begin(size)
    vote = await cluster.joining(2)
    await cluster.tell(2, votes=False)
    await vote.start_voting_if_ready()
    assert not await vote.is_voting()
    await vote.record_complete_pull(2)
    assert await vote.is_voting() is (size == 2)  # node 3 may be an unreachable voter


async def test_partial_pull_is_not_acknowledged(cluster: Cluster) -> None:
    await cluster.begin(3)
    vote, connection = (
        cluster.guarantees.vote,
        PeerConnectionRecord(id=2, address="http://peer", node_id=2),
    )
    assert (
        await vote.acknowledge_pull(connection, CycleReport(final_cursor="cursor"))
    ).cursor == "cursor"
    assert (
        await vote.acknowledge_pull(
            connection, CycleReport(final_cursor="cursor", problem_count=1)
        )
    ).cursor is None


async def test_node_that_lacks_a_file_confirms_writes_to_other_paths(cluster: Cluster) -> None:
    await cluster.begin(2, 2)
    await cluster.write(path="/big")
    await cluster.tell_failed(2, "/big")
    assert await cluster.missing("node 2 could not store some files") == [2]
    await cluster.write(path="/small")
    await cluster.tell_failed(2, "/big")
    assert await cluster.holders() == {1, 2}


async def test_write_that_has_moved_to_a_path_that_a_node_lacks_is_not_confirmed(
    ours: Repository, cluster: Cluster
) -> None:
    await cluster.begin(2, 2)
    await cluster.write(path="/big")
    put(ours, "/moved", b"1")
    remove(ours, "/big")
    await cluster.tell_failed(2, "/moved")
    assert await cluster.missing() == [2]


async def test_refused_write_does_not_call_a_node_that_rejects_changes_unreachable(
    cluster: Cluster,
) -> None:
    await cluster.begin(2, 2)
    taken = SyncAcknowledgement(None, standing=VotingStatus(votes=True, members=[1, 2]))
    await cluster.guarantees.record_acknowledgement(2, taken, 1)
    with pytest.raises(QuorumError, match="1 connected node has not caught up"):
        await cluster.write()


async def test_lag_is_measured_from_the_missing_change_or_from_startup(
    ours: Repository,
) -> None:
    put(ours, "/before", b"1")
    guarantees = standalone_guarantees(ours, clock := FakeClock())
    clock.now += 60_000
    guarantees.positions.record_acknowledgement(2, 1, SyncAcknowledgement(None), "")
    lags = [guarantees.peer_lag(2).lag_ms]
    guarantees.positions.record_acknowledgement(
        2, 1, SyncAcknowledgement(format_cursor(Cursor(ours.epoch, ours.head.seq))), ""
    )
    put(ours, "/new folder/a", b"1")
    lags.append(guarantees.peer_lag(2).lag_ms)
    assert [lag // 1000 for lag in lags] == [60, 0]


async def test_replication_lag_of_a_peer_is_reported(
    ours: Repository, third: FakePeer, cluster: Cluster
) -> None:
    await cluster.begin(3, 2)
    progress = cluster.guarantees.peer_lag
    assert (progress(3), progress(2).queue_size) == (None, 0)
    await cluster.write()
    assert (progress(2).queue_size, progress(2).pending_acks) == (1, 1)
    assert progress(2).lag_ms > 0
    await cluster.tell(2)
    await cluster.holders()
    assert progress(2).queue_size == 0
    # Changes that the peer pulls directly from another node are not counted as queued.
    put(third.repository, "/third", b"1")
    pull(ours, third.repository)
    assert progress(2).queue_size > 0
    cluster.guarantees.positions.record_acknowledgement(
        2, 1, SyncAcknowledgement(None, hears=[3]), ""
    )
    assert progress(2).queue_size == 0


async def test_refused_write_does_not_call_a_node_in_its_first_sync_unreachable(
    cluster: Cluster,
) -> None:
    await cluster.begin(2)
    with (
        cluster.guarantees.positions.track_listener(2),
        pytest.raises(QuorumError, match="1 connected node has not caught up"),
    ):
        await cluster.write()
    with pytest.raises(QuorumError, match="no other node can be reached"):
        await cluster.write()
