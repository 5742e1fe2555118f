"""Tests for fetching missing chunks from peers, to repair them or to serve a read."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import UnavailableError
from aeorsync.node.cluster import content_fetcher as source_module
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import LOST_CHUNKS
from aeorsync.wire.framing import Chunk, Codec, encode_chunk
from tests.storage.stores import lose_chunks
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, memory_repository, open_repository, put
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import in_background, now, run, until

NAME = chunk_id(b"precious")
BODIES = {chunk_id(body): body for body in (b"%d" % number for number in range(600))}


def damaged(repository: Repository) -> Repository:
    put(repository, "/a", b"precious")
    lose_chunks(repository.store, [NAME])
    return repository


def make_fetcher(ours: Repository, *peers: FakePeer) -> ContentFetcher:
    remotes = [peer.remote() for peer in peers]
    return ContentFetcher(ours, lambda: remotes)


# Chunks that are damaged or lost locally


async def test_chunk_comes_from_the_first_peer_that_has_a_valid_copy(
    ours: Repository, theirs: Repository, peer: FakePeer, third: FakePeer
) -> None:
    damaged(ours)
    put(theirs, "/other", b"precious")
    liar = FakePeer(theirs, chunk=lambda chunk: encode_chunk(chunk.id, Codec.RAW, 4, b"lies"))
    assert not await make_fetcher(ours, liar).fetch_chunks([NAME])
    assert ours.missing_chunks([NAME]) == {NAME}
    assert await make_fetcher(ours, third, FakePeer(theirs, down=True), liar, peer).fetch_chunks(
        [NAME]
    )
    assert files(ours) == {"/a": b"precious"}
    assert peer.requests_to("/sync/chunks")[0].headers["x-aeorsync-chunks"] == "held"


def test_read_skips_a_stalled_peer_and_times_out(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_module, "STALL_S", 0.01)
    monkeypatch.setattr(source_module, "TIMEOUT_S", 0.05)
    damaged(ours)
    peer.hang.add("/sync/chunks")
    assert not run(make_fetcher(ours, peer).fetch_chunks([NAME]))
    assert not run(make_fetcher(ours).fetch_chunks([NAME]))
    monkeypatch.setattr(source_module, "TIMEOUT_S", 20)
    put(theirs, "/a", b"precious")
    assert run(make_fetcher(ours, peer, FakePeer(theirs)).fetch_chunks([NAME]))


async def test_connection_closed_during_a_file_fetch_is_skipped(
    ours: Repository, theirs: Repository, peer: FakePeer, third: FakePeer
) -> None:
    content = put(theirs, "/a", b"precious").content
    remotes = [one.remote() for one in (third, peer, FakePeer(theirs))]
    await remotes[1].close()
    left, _ = await ContentFetcher(ours, lambda: remotes).fetch_files([content])
    assert (left, peer.requests) == ([], [])


async def test_damaged_chunk_is_refetched_in_the_background_after_a_restart(
    theirs: Repository, peer: FakePeer, tmp_path: Path
) -> None:
    put(theirs, "/a", b"precious")
    damaged(open_repository(tmp_path)).close()
    with closing(open_repository(tmp_path)) as ours:
        assert ours.lost_chunks.list_to_fetch(10) == [NAME]
        async with in_background(make_fetcher(ours, peer).run()):
            await until(lambda: not ours.missing_chunks([NAME]))
        assert (ours.lost_chunks.list_to_fetch(10), LOST_CHUNKS.all(ours)) == ([], {})
    with closing(open_repository(tmp_path)) as ours:
        assert files(ours) == {"/a": b"precious"}


async def test_chunks_that_no_peer_has_do_not_keep_the_others_waiting(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_module, "RESTORE_BATCH_CHUNKS", 2)
    ours.store.quarantine([bytes([0, number]) * 16 for number in range(5)])
    put(theirs, "/a", b"precious")
    monkeypatch.setattr(source_module, "RESTORE_PAUSE_S", 0.01)
    async with in_background(make_fetcher(damaged(ours), peer).run()):
        await until(lambda: not ours.missing_chunks([NAME]))


async def test_background_repair_works_over_a_connection_too_slow_for_reads(
    ours: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, seconds in {"STALL_S": 0.01, "TIMEOUT_S": 0.02, "RESTORE_PAUSE_S": 0.01}.items():
        monkeypatch.setattr(source_module, name, seconds)

    async def slowly(_: Sequence[bytes], take: Any, manner: str) -> None:
        assert manner == "held"
        await asyncio.sleep(0.2)
        await take([Chunk(NAME, Codec.RAW, 8, b"precious")])

    slow = SimpleNamespace(address="http://slow", fetch_chunks=slowly)
    async with in_background(ContentFetcher(damaged(ours), lambda: [slow]).run()):
        await until(lambda: not ours.missing_chunks([NAME]))
    assert files(ours) == {"/a": b"precious"}


async def test_unavailable_chunk_is_retried_with_backoff_and_then_forgotten(
    peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(source_module, "RESTORE_PAUSE_S", 0.01)
    clock, began = FakeClock(), now()
    with closing(damaged(memory_repository(node=1, wall=clock))) as ours:
        async with in_background(make_fetcher(ours, peer).run()):
            await until(lambda: peer.count("/sync/chunks") >= 5)
        assert now() - began > 0.14  # at least 10, 20, 40 and 80 ms
        clock.now += 31 * 24 * 3_600_000
        assert (ours.lost_chunks.list_to_fetch(10), LOST_CHUNKS.all(ours)) == ([], {})


# Chunks stored on other nodes


class DisconnectingPeer:
    """A node that holds some chunks and disconnects after sending them."""

    address = "http://peer"

    def __init__(self, *held: bytes, is_damaged: bool = False) -> None:
        self._held = held
        self.is_damaged = is_damaged
        self.asked = 0

    async def fetch_chunks(self, ids: Sequence[bytes], take: Any, manner: str) -> None:
        assert manner in {"own", "held"}
        self.asked += len(ids)
        found = [name for name in ids if name in self._held]
        if self.is_damaged:
            wrong = [Chunk(name, Codec.RAW, 5, b"wrong") for name in found]
            await take(wrong if manner == "own" else [])
            return
        await take([Chunk(name, Codec.RAW, len(BODIES[name]), BODIES[name]) for name in found])
        raise UnavailableError("the connection broke")


@asynccontextmanager
async def partial_replica_fetcher(
    ours: Repository, lenders: list[DisconnectingPeer]
) -> AsyncIterator[ContentFetcher]:
    """Yield a fetcher for a node that stores only some of the files."""
    ours.placement = FakePlacement()
    borrower = ContentFetcher(ours, lambda: lenders)
    yield borrower
    await borrower.close()


async def test_chunks_from_a_broken_connection_are_used_and_the_next_peer_sends_the_rest(
    ours: Repository,
) -> None:
    first, second, *_ = BODIES
    async with partial_replica_fetcher(ours, lenders := [DisconnectingPeer(first)]) as borrower:
        assert await borrower.fetch_chunks([first])
        lenders.append(DisconnectingPeer(second))
        assert all(
            await asyncio.gather(
                borrower.fetch_chunks([second]), borrower.fetch_chunks([first, second])
            )
        )
    assert {one.id for one in ours.chunk_source.chunks([first, second])} == {first, second}


async def test_read_ahead_prefetches_a_bounded_number_of_chunks(
    ours: Repository,
) -> None:
    lender, names = DisconnectingPeer(*BODIES), [*BODIES]
    async with partial_replica_fetcher(ours, [lender]) as borrower:
        assert await borrower.fetch_chunks(names[:1], names[1:])
        await asyncio.sleep(0.05)
        asked = lender.asked
        assert asked < 300
        ours.chunk_source.chunks(names[:200])
        await until(lambda: lender.asked > asked)


async def test_damaged_borrowed_chunk_is_fetched_from_another_node(ours: Repository) -> None:
    name = next(iter(BODIES))
    async with partial_replica_fetcher(
        ours, [DisconnectingPeer(name, is_damaged=True), DisconnectingPeer(name)]
    ) as borrower:
        assert await borrower.fetch_chunks([name])
        with pytest.raises(LostChunkError):
            ours.plain_chunk(name)
        assert await borrower.fetch_chunks([name])
    assert (ours.plain_chunk(name), LOST_CHUNKS.all(ours)) == (BODIES[name], {})


async def test_repaired_chunk_is_stored_while_other_chunks_are_only_borrowed(
    ours: Repository,
) -> None:
    lost, other, *_ = BODIES
    ours.store_bytes(BODIES[lost])
    lose_chunks(ours.store, [lost])
    async with partial_replica_fetcher(ours, [DisconnectingPeer(lost, other)]) as borrower:
        assert await borrower.fetch_chunks([lost, other])
    assert (ours.missing_chunks([lost, other]), ours.plain_chunk(other)) == (
        {other},
        BODIES[other],
    )


async def test_idle_node_does_not_read_its_list_of_lost_chunks_until_one_is_lost(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    reads, read = [], ours.store.list_records
    async with in_background(make_fetcher(ours, peer).run()):
        await asyncio.sleep(1)
        monkeypatch.setattr(ours.store, "list_records", lambda *a: reads.append(a) or read(*a))
        await asyncio.sleep(16)
        assert reads == []
        ours.store.quarantine([bytes(32)])
        await asyncio.sleep(15)
        assert peer.count("/sync/chunks") > 0
