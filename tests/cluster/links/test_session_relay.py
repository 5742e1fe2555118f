"""What a peer has from nodes that this node hears itself is pulled if they do not bring it."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest

from aeorsync.cluster.links import session
from aeorsync.cluster.member import Member
from aeorsync.storage.repository import Repository
from aeorsync.wire.peers import PeerTerms, RootMoved
from tests.cluster.test_member import Network, started
from tests.support.loops import run, until
from tests.support.peer import FakePeer
from tests.support.repositories import memory_repository, put

pytestmark = pytest.mark.usefixtures("short_pauses")

WRITER, OTHER = 2, 3


@pytest.fixture
def other() -> Iterator[FakePeer]:
    repository = memory_repository(node=OTHER)
    yield FakePeer(repository)
    repository.close()


@pytest.fixture(autouse=True)
def short_looks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "RELAY_LOOK_S", 0.01)


@asynccontextmanager
async def linked(ours: Repository, writer: FakePeer, other: FakePeer) -> AsyncIterator[Member]:
    """A node with links to two others, from which it has pulled."""
    network = Network({"http://b:1": writer, "http://c:1": other})
    async with started(network.member(ours)) as member:
        for address in network.peers:
            await member.add_peer(address)
        await until(lambda: {one.state for one in member.peers()} == {"active"})
        await until(lambda: writer.listeners and other.listeners)
        await member.trigger()
        yield member


def relayed(ours: Repository | None = None, *via: int) -> RootMoved:
    """What a peer tells that has the trees of a repository; by default, some that nobody has."""
    if ours is None:
        return RootMoved("01", 1, via=via or (WRITER,), graves_hash="02")
    head = ours.head
    return RootMoved(head.root.hex(), 1, via=(WRITER,), graves_hash=head.graves.hex())


def pulls(peer: FakePeer) -> int:
    return len(peer.asked("/sync/diff"))


def test_what_the_writer_brings_is_not_pulled_from_others(
    ours: Repository, peer: FakePeer, other: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "RELAY_S", 0.2)

    async def main() -> None:
        async with linked(ours, peer, other):
            before = pulls(other)
            put(ours, "/a", b"1")
            there = relayed(ours)
            other.tell(data=there)
            await asyncio.sleep(0.3)
            # Nor if the others have it first.
            put(ours, "/b", b"2")
            head = ours.head
            put(peer.repository, "/c", b"3")
            other.tell(data=relayed())
            await asyncio.sleep(0.05)
            assert (head.root, pulls(other)) == (ours.head.root, before)
            peer.tell()
            await until(lambda: ours.head.root != head.root)
            other.tell(data=relayed(ours))
            await asyncio.sleep(0.3)
            assert pulls(other) == before

    run(main())


def test_what_the_writer_does_not_bring_is_pulled_once(
    ours: Repository, peer: FakePeer, other: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "RELAY_S", 0.2)

    async def main() -> None:
        async with linked(ours, peer, other):
            before = pulls(other)
            for _ in range(10):
                other.tell(data=relayed())
                await asyncio.sleep(0.01)
            assert pulls(other) == before
            await until(lambda: pulls(other) > before)
            await asyncio.sleep(0.1)
            assert pulls(other) == before + 1

    run(main())


def test_what_comes_from_a_node_that_is_not_heard_is_pulled_at_once(
    ours: Repository, peer: FakePeer, other: FakePeer
) -> None:
    async def main() -> None:
        async with linked(ours, peer, other):
            before = pulls(other)
            other.tell(data=relayed(None, WRITER, 7))
            await until(lambda: pulls(other) > before)
            # So it is when the writer is lost before it has told this node.
            before = pulls(other)
            other.tell(data=relayed())
            await asyncio.sleep(0.05)
            assert pulls(other) == before
            peer.down = True
            await peer.hang_up()
            await until(lambda: pulls(other) > before)

    run(main())


def test_a_connection_that_has_ended_has_no_news(
    ours: Repository, peer: FakePeer, other: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "RELAY_S", 0.1)

    async def main() -> None:
        async with linked(ours, peer, other) as member:
            link = member.links.known(OTHER)
            assert link is not None
            other.tell(data=relayed())
            await asyncio.sleep(0.02)
            await member.change_peer(OTHER, PeerTerms(enabled=False))
            link.news.clear()
            await asyncio.sleep(0.2)
            assert not link.news.is_set()

    run(main())
