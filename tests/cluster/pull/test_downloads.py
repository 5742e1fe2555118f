"""Tests that each chunk enters a node once, however many peers offer it."""

import asyncio

import pytest
from msgspec.structs import replace

from aeorsync.errors import UnavailableError
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.push import run_push
from aeorsync.node.cluster.push_receiver import PushPolicy, PushReceiver
from tests.cluster.pairs import MIB, chunk_ids_of, content_of
from tests.cluster.pull.film import ALONE_S, FAST, FILM, pull, remote_at, requested_share
from tests.support.cluster.cycles import context
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import get
from tests.support.timing.loops import in_background, now, run, until


@pytest.fixture
def downloads() -> Downloads:
    return Downloads(lambda: True)


async def test_concurrent_pulls_fetch_each_chunk_once_and_read_the_file_back_once(
    ours, peers, downloads, monkeypatch
) -> None:
    read_back, check = [], ours.check_content
    monkeypatch.setattr(ours, "check_content", lambda file: read_back.append(file) or check(file))
    began = now()
    reports = await asyncio.gather(*(pull(ours, peer, downloads) for peer in peers))
    shares = list(map(requested_share, peers))
    assert sum(shares) == pytest.approx(1)
    assert min(shares) > 0.15
    assert now() - began < ALONE_S * 0.6
    assert not any(report.is_partial for report in reports)
    assert (get(ours, "/film"), downloads.claims) == (FILM, {})
    assert len(read_back) == 1


@pytest.mark.parametrize("trouble", ["frozen", "slow"])
async def test_source_that_began_first_and_does_not_deliver_is_replaced(
    ours, peers, downloads, trouble
) -> None:
    bad, good, _ = peers
    async with in_background(pull(ours, bad, downloads, 20_000 if trouble == "slow" else FAST)):
        if trouble == "frozen":
            await until(lambda: bad.count("/sync/chunks") > 2)
            bad.hang = {"/sync/chunks"}
        await until(lambda: bad.count("/sync/chunks") > 3)
        began = now()
        assert not (await pull(ours, good, downloads)).is_partial
    assert now() - began < ALONE_S * 1.25
    assert requested_share(bad) + requested_share(good) < 1.4
    assert get(ours, "/film") == FILM


def test_chunks_arrive_when_every_source_is_very_slow(ours, peers, downloads) -> None:
    async def pull_from_all() -> None:
        await asyncio.gather(*(pull(ours, peer, downloads, 10_000) for peer in peers))

    run(pull_from_all(), seconds=len(FILM) / 10_000 / 2)
    assert sum(map(requested_share, peers)) < 1.25
    assert get(ours, "/film") == FILM


async def test_chunks_that_one_peer_lacks_come_from_another(ours, peers, downloads) -> None:
    lacking, whole, _ = peers
    lacking.withheld = set(chunk_ids_of(lacking.repository, "/film"))
    _, report = await asyncio.gather(pull(ours, lacking, downloads), pull(ours, whole, downloads))
    assert (report.is_partial, get(ours, "/film")) == (False, FILM)


async def test_pull_that_breaks_leaves_its_chunks_to_the_others(ours, peers, downloads) -> None:
    breaking, whole, _ = peers
    pulls = [asyncio.create_task(pull(ours, peer, downloads)) for peer in (breaking, whole)]
    await until(lambda: requested_share(breaking))
    breaking.down = True
    failure, report = await asyncio.gather(*pulls, return_exceptions=True)
    assert isinstance(failure, UnavailableError)
    assert (report.is_partial, get(ours, "/film")) == (False, FILM)


async def test_placed_files_come_from_several_holders_and_a_frozen_one_is_replaced(
    ours, peers, downloads
) -> None:
    frozen, *healthy = peers
    frozen.hang = {"/sync/chunks"}
    remotes = [remote_at(peer, FAST) for peer in peers]
    film, began = content_of(frozen.repository, "/film"), now()
    result = await ContentFetcher(ours, lambda: remotes, downloads).fetch_files([film])
    assert (result, b"".join(ours.read(film))) == (([], None), FILM)
    assert now() - began < ALONE_S * 1.25
    shares = list(map(requested_share, healthy))
    assert min(shares) > 0.25
    assert sum(shares) == pytest.approx(1)


def receiver(ours, downloads) -> FakePeer:
    return FakePeer(ours, stance=PushPolicy(), offers=PushReceiver(downloads))


async def push(sender: FakePeer, target: FakePeer):
    return await run_push(
        replace(context(sender.repository, target), remote=remote_at(target, FAST))
    )


async def test_two_pushes_and_a_pull_send_each_chunk_once(ours, peers, downloads) -> None:
    target = receiver(ours, downloads)
    reports = await asyncio.gather(
        push(peers[0], target), push(peers[1], target), pull(ours, peers[2], downloads)
    )
    assert sum(report.bytes for report in reports) < len(FILM) * 1.01
    assert all(report.bytes > MIB and not report.is_partial for report in reports)
    assert get(ours, "/film") == FILM


async def test_sender_that_stops_pushing_does_not_hold_up_another(ours, peers, downloads) -> None:
    target = receiver(ours, downloads)
    async with in_background(push(peers[0], target)):
        await until(lambda: target.count("/sync/offer") > 2)
    began = now()
    assert not (await push(peers[1], target)).is_partial
    assert now() - began < ALONE_S * 1.5
    assert get(ours, "/film") == FILM


async def test_relay_waits_only_until_it_can_send_one_of_the_chunks_on_their_way(
    ours, peers, downloads
) -> None:
    first, *_, last = chunk_ids_of(peers[0].repository, "/film")
    async with in_background(pull(ours, peers[0], downloads)):
        await until(lambda: requested_share(peers[0]))
        began = now()
        await downloads.wait_for_arrival([bytes(32)], 20)
        assert (now() - began < 0.01, ours.missing_chunks([last])) == (True, {last})
        await downloads.wait_for_arrival([first, last], 20)
        assert ours.missing_chunks([first, last]) == {last}
        await downloads.wait_for_arrival([last], 20)
        assert ours.missing_chunks([last]) == set()
