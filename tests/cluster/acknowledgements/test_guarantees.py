"""A writer is answered when enough nodes have said that they hold what it wrote."""

import asyncio
from collections.abc import Collection, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field

import msgspec
import pytest

from aeorsync.cluster.acknowledgements.voters import NO_GAPS, OwnVote
from aeorsync.cluster.acknowledgements.writers import WaitingWriter
from aeorsync.cluster.members.roster import Roster
from aeorsync.cluster.peers.records import LinkRecord
from aeorsync.cluster.pull.cycle import Report
from aeorsync.core.paths import parse
from aeorsync.core.replication.consistency import Level
from aeorsync.core.replication.cursors import Cursor, print_cursor
from aeorsync.errors import QuorumError, UnconfirmedError
from aeorsync.storage.commit.intent import Intent
from aeorsync.storage.records.members import Members
from aeorsync.storage.repository import Repository
from aeorsync.wire.peers import Standing, Taken
from tests.support.clock import FakeClock
from tests.support.guarantees import guarantees_alone
from tests.support.loops import run
from tests.support.repositories import memory_repository, pull, put

SOON = 0.02


@pytest.fixture
def ours() -> Iterator[Repository]:
    repository = memory_repository(node=1)
    yield repository
    repository.close()


@dataclass
class Cluster:
    """Node 1, and what the others tell it. Enter it in an event loop."""

    repository: Repository
    size: int = 3
    _stack: ExitStack = field(default_factory=ExitStack)

    def __post_init__(self) -> None:
        Members(self.repository).write(range(1, self.size + 1))
        self.guarantees = guarantees_alone(self.repository, FakeClock())

    async def tell(  # what a node says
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
        """Node ``node`` has taken everything up to a change, or up to the last one."""
        seq = self.repository.head.seq if seq is None else seq
        cursor = print_cursor(Cursor(epoch or self.repository.epoch, seq))
        standing = Standing(votes, sorted({*range(1, self.size + 1), *members}))
        await self.guarantees.acknowledged(node, Taken(cursor, paths, None, standing), run_id)

    async def meet(self, *nodes: int) -> None:
        """These nodes are connected, and in step."""
        for node in nodes:
            self._stack.enter_context(self.guarantees.positions.listening(node))
            await self.tell(node)

    async def write(self, level: Level, path: str = "/a") -> WaitingWriter:
        """Write a file as a client that asks for a level."""
        writer = await self.guarantees.writers.begin(level, parse(path))
        put(self.repository, path, b"1", by=Intent(witness=writer))
        return writer

    async def holders(self, writer: WaitingWriter) -> frozenset[int]:
        """Who has it when the client is answered, or when its patience ends."""
        try:
            return await self.guarantees.writers.wait(writer, SOON)
        finally:
            self.guarantees.writers.end(writer)


def test_a_quorum_is_more_than_half_of_all_members_those_away_included(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours, size=4)
        await cluster.meet(2, 3)
        writer = await cluster.write("quorum")
        await cluster.tell(2)
        with pytest.raises(UnconfirmedError) as caught:
            await cluster.holders(writer)
        assert caught.value.details["acknowledged_by"] == [1, 2]
        assert caught.value.details["missing_nodes"] == [3, 4]
        writer = await cluster.write("quorum")
        waiting = asyncio.create_task(cluster.holders(writer))
        await asyncio.sleep(0)
        await cluster.tell(2)
        await cluster.tell(3)
        assert await waiting == {1, 2, 3}

    run(main())


def test_too_few_reachable_nodes_refuse_a_write_before_it_is_made(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours, size=5)
        await cluster.meet(2)
        await cluster.tell(3)  # it is not connected any more
        before = ours.head
        with pytest.raises(QuorumError, match="3 of 5 nodes"):
            await cluster.write("quorum")
        assert ours.head == before
        assert not cluster.guarantees.writers.is_awaited

    run(main())


def test_nodes_that_go_while_a_long_upload_comes_refuse_it_in_the_last_moment(
    ours: Repository,
) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        with cluster.guarantees.positions.listening(2):
            await cluster.tell(2)
            writer = await cluster.guarantees.writers.begin("quorum", parse("/a"))
        before = ours.head
        with pytest.raises(QuorumError, match="nothing was changed"):
            put(ours, "/a", b"1", by=Intent(witness=writer))
        assert ours.head == before

    run(main())


def test_an_older_position_says_nothing_of_a_later_write(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2)
        writer = await cluster.write("quorum")
        await cluster.tell(2, writer.seq - 1)
        with pytest.raises(UnconfirmedError):
            await cluster.holders(writer)

    run(main())


def test_a_cursor_of_a_feed_that_this_database_never_had_proves_nothing(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2)
        writer = await cluster.write("quorum")
        await cluster.tell(2, epoch=ours.epoch + 1)
        with pytest.raises(UnconfirmedError):
            await cluster.holders(writer)

    run(main())


def test_what_a_peer_held_before_it_restarted_has_to_be_said_anew(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2)
        writer = await cluster.write("quorum")
        await cluster.tell(2)
        await cluster.tell(2, writer.seq - 1, run_id=2)  # an older copy of itself
        with pytest.raises(UnconfirmedError):
            await cluster.holders(writer)

    run(main())


def test_a_node_does_not_vote_on_paths_that_its_filters_leave_out(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2, 3)
        await cluster.tell(3, paths=("/photos/**",))
        writer = await cluster.write("strong", "/notes/a")
        await cluster.tell(2)
        assert await cluster.holders(writer) == {1, 2}
        writer = await cluster.write("strong", "/photos/a")
        await cluster.tell(2)
        with pytest.raises(UnconfirmedError):
            await cluster.holders(writer)

    run(main())


def test_nobody_takes_what_this_node_may_not_write_so_no_majority_can_hold_it(
    ours: Repository,
) -> None:
    async def main() -> None:
        ours.policies.change(parse("/theirs"), {"writers": (2,)}).result(30)
        cluster = Cluster(ours)
        await cluster.meet(2, 3)
        with pytest.raises(QuorumError, match="no other node can be reached for it"):
            await cluster.write("quorum", "/theirs/a")
        writer = await cluster.write("quorum")
        await cluster.tell(2)
        assert await cluster.holders(writer) == {1, 2}

    run(main())


def test_what_was_written_before_a_peer_changed_its_filters_does_not_count_for_it(
    ours: Repository,
) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2, 3)
        writer = await cluster.write("quorum", "/notes/a")
        await cluster.tell(3, paths=("/photos/**",))
        with pytest.raises(UnconfirmedError):
            await cluster.holders(writer)

    run(main())


def test_a_peer_with_other_filters_counts_for_later_readers_once_it_has_what_they_let_pass(
    ours: Repository,
) -> None:
    async def main() -> None:
        cluster = Cluster(ours, size=2)
        await cluster.meet(2)
        put(ours, "/photos/a", b"1")
        await cluster.tell(2)
        await cluster.tell(2, 1, paths=("/photos/**",))
        with pytest.raises(QuorumError):
            await cluster.guarantees.spread(parse("/photos/a"), SOON)
        await cluster.tell(2, paths=("/photos/**",))
        await cluster.guarantees.spread(parse("/photos/a"), SOON)

    run(main())


def test_what_a_peer_took_under_a_narrow_filter_of_this_node_does_not_count_under_a_wider_one(
    ours: Repository,
) -> None:
    async def main() -> None:
        put(ours, "/a", b"1")
        positions, seq = Cluster(ours).guarantees.positions, ours.head.seq
        cursor = print_cursor(Cursor(ours.epoch, seq), "narrow")
        taken = Taken(cursor, None, None, Standing(votes=True, members=[1, 2, 3]))
        positions.hear(2, 1, taken, "narrow")
        assert positions.holders(seq, positions.age, NO_GAPS) == {2}
        positions.hear(2, 1, taken, "wide")
        assert positions.holders(seq, positions.age, NO_GAPS) == frozenset()

    run(main())


def test_members_that_only_a_peer_knows_count_too(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2)
        writer = await cluster.write("quorum")
        await cluster.tell(2, members=(4, 5))
        with pytest.raises(UnconfirmedError, match="2 of 5 nodes hold"):
            await cluster.holders(writer)

    run(main())


def test_a_node_that_has_just_joined_counts_but_holds_nothing_yet(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2, 3)
        writer = await cluster.write("strong")
        await cluster.tell(2)
        await cluster.tell(3, votes=False)
        with pytest.raises(UnconfirmedError) as caught:
            await cluster.holders(writer)
        assert caught.value.details["missing_nodes"] == [3]

    run(main())


def test_this_node_votes_when_it_has_everything_from_a_majority_of_the_others(
    ours: Repository,
) -> None:
    async def main() -> None:
        cluster = Cluster(ours, size=4)
        vote = OwnVote(
            ours,
            Roster(ours),
            cluster.guarantees.positions,
            linked=lambda: {2, 3, 4},
            tell=lambda: None,
        )
        await vote.begin_joining()
        await cluster.meet(2, 3)
        await vote.note_taken(2)
        await vote.note_taken(4)  # it has not said that it votes itself
        assert not await vote.is_given()
        await vote.note_taken(3)
        assert await vote.is_given()
        assert ours.note("votes", "joining") is None

    run(main())


@pytest.mark.parametrize("size", [2, 3])
def test_nodes_whose_only_voter_was_removed_vote_once_they_have_all_of_each_other(
    ours: Repository, size: int
) -> None:
    async def main() -> None:
        cluster = Cluster(ours, size=size)
        vote = OwnVote(
            ours, Roster(ours), cluster.guarantees.positions, lambda: {2}, tell=lambda: None
        )
        await vote.begin_joining()
        await cluster.tell(2, votes=False)
        await vote.reconsider()
        assert not await vote.is_given()
        await vote.note_taken(2)
        assert await vote.is_given() is (size == 2)  # node 3 may vote, though none leads there

    run(main())


def test_what_was_taken_in_part_is_not_acknowledged(ours: Repository) -> None:
    async def main() -> None:
        vote = Cluster(ours).guarantees.vote
        link = LinkRecord(id=2, address="http://peer", node_id=2)
        whole = Report(reached="cursor")
        assert (await vote.take(link, whole)).cursor == "cursor"
        refused = msgspec.structs.replace(whole, problem_count=1)
        assert (await vote.take(link, refused)).cursor is None

    run(main())


def test_how_far_a_peer_is_behind_is_told(ours: Repository) -> None:
    async def main() -> None:
        cluster = Cluster(ours)
        await cluster.meet(2)
        assert cluster.guarantees.progress(3) is None
        assert cluster.guarantees.progress(2).queue_size == 0
        writer = await cluster.write("quorum")
        found = cluster.guarantees.progress(2)
        assert (found.queue_size, found.pending_acks) == (1, 1)
        assert found.lag_ms > 0
        await cluster.tell(2)
        await cluster.holders(writer)
        assert cluster.guarantees.progress(2).queue_size == 0
        # What it takes from another node itself, it need not take from this one.
        third = memory_repository(node=3)
        put(third, "/third", b"1")
        pull(ours, third)
        third.close()
        assert cluster.guarantees.progress(2).queue_size > 0
        cluster.guarantees.positions.hear(2, 1, Taken(None, hears=[3]), "")
        assert cluster.guarantees.progress(2).queue_size == 0

    run(main())
