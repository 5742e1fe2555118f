"""Sync resumes soon after a partition, while hopeless connections stay cheap."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any

import httpx
import pytest
from structlog.testing import capture_logs

from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.peer_states import Direction
from tests.cluster.pairs import SORRY, B, C, Network, run_peer_connection, wait_until_idle
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, put
from tests.support.timing.loops import now, run, until

HOUR_S = 3600
PROXY_ERROR = (502, b"Bad Gateway")
PARTITIONS_S = [300, 311, 323, HOUR_S]


def runs_for_hours(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Lift the usual limit on a test's virtual time."""

    @wraps(test)
    def run_test(**fixtures: Any) -> None:
        run(test(**fixtures), seconds=3 * HOUR_S)

    return run_test


def cut_line(peer: FakePeer, kind: str) -> None:
    if kind == "refused":
        peer.down = True
    elif kind == "silent":
        peer.hang = {"/sync/clock"}
    else:
        peer.status["/sync/clock"] = PROXY_ERROR


async def seconds_until_it_has(repository: Repository, path: str) -> float:
    began = now()
    for _ in range(HOUR_S):
        if path in files(repository):
            break
        await asyncio.sleep(1)
    return now() - began


@pytest.mark.parametrize("partition_s", PARTITIONS_S)
@pytest.mark.parametrize("kind", ["refused", "silent", "proxy"])
@pytest.mark.parametrize("direction", [Direction.PULL, Direction.PUSH])
@runs_for_hours
async def test_changes_arrive_within_30_s_after_a_partition(
    ours: Repository, theirs: Repository, direction: Direction, kind: str, partition_s: int
) -> None:
    peer = FakePeer(theirs, stance=PushPolicy())
    source, target = (theirs, ours) if direction is Direction.PULL else (ours, theirs)
    async with run_peer_connection(ours, peer, direction=direction) as connection:
        connection.context.jitter = lambda: 1.0  # the longest pauses
        await until(lambda: peer.listeners)
        cut_line(peer, kind)
        await peer.close_event_streams()
        await asyncio.sleep(partition_s)
        put(source, "/letter", b"1")
        peer.down, peer.hang, peer.status = False, set(), {}
        assert await seconds_until_it_has(target, "/letter") <= 30


@runs_for_hours
async def test_first_failure_after_a_partition_does_not_cause_a_long_pause(
    ours: Repository, peer: FakePeer
) -> None:
    peer.down = True
    put(peer.repository, "/letter", b"1")
    async with run_peer_connection(ours, peer):
        await asyncio.sleep(HOUR_S)
        peer.requests.clear()
        peer.down, peer.status["/sync/diff"] = False, SORRY
        await until(lambda: peer.count("/sync/diff"))
        peer.status.clear()
        assert await seconds_until_it_has(ours, "/letter") <= 30


@runs_for_hours
async def test_push_resumes_within_30_s_if_the_event_stream_survived_the_partition(
    ours: Repository,
    theirs: Repository,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    peer = FakePeer(theirs, stance=PushPolicy())
    put(ours, "/letter", b"1")

    async def refuse(*_: object) -> None:
        raise httpx.ConnectError("no route to host")

    async with run_peer_connection(ours, peer, direction=Direction.PUSH) as connection:
        with monkeypatch.context() as patch, capture_logs() as logged:
            patch.setattr(peer, "_handle_offer", refuse)
            for _ in range(60):
                await asyncio.sleep(5)
                peer.send_event()
        assert connection.failures == 0
        assert await seconds_until_it_has(theirs, "/letter") <= 30
    assert [line["event"] for line in logged].count("push failed") == 1


@pytest.mark.parametrize(
    ("path", "response"),
    [
        ("/sync/clock", (401, b'{"error":"another cluster"}')),
        ("/sync/clock", (403, b'{"error":"denied"}')),
        ("/sync/diff", SORRY),
        ("/sync/diff", (503, b'{"error":"the disk does not respond"}')),
    ],
)
@runs_for_hours
async def test_peer_that_responds_with_errors_is_retried_only_every_few_minutes(
    ours: Repository, peer: FakePeer, path: str, response: tuple[int, bytes]
) -> None:
    peer.status[path] = response
    async with run_peer_connection(ours, peer):
        await asyncio.sleep(HOUR_S)
        peer.requests.clear()
        await asyncio.sleep(HOUR_S)
        assert 1 <= peer.count(path) <= 30


@runs_for_hours
async def test_offline_peer_causes_no_log_lines(ours: Repository, peer: FakePeer) -> None:
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        peer.down = True
        with capture_logs() as logged:
            await peer.close_event_streams()
            await asyncio.sleep(300)
            assert "disconnected" in [line.get("state") for line in logged]
            logged.clear()
            await asyncio.sleep(HOUR_S)
        assert logged == []


@runs_for_hours
async def test_other_peers_are_asked_for_an_offline_peer_only_every_few_minutes(
    peer: FakePeer, third: FakePeer, network: Network
) -> None:
    third.status["/sync/members"] = (200, b'{"items":[]}')
    async with network.member(B, C):
        peer.down = True
        await peer.close_event_streams()
        for step in range(150):
            if step == 30:  # 20 minutes are left
                third.requests.clear()
            await asyncio.sleep(10)
            third.send_event()
        assert 4 <= third.count("/sync/members") <= 20
