"""Acknowledgements leave out the lists of nodes only if the peer has them."""

import asyncio

from aeorsync.node.cluster.connections.cycle_reporter import CycleReporter
from aeorsync.wire.peers import SyncAcknowledgement, VotingStatus
from tests.support.cluster.peer import FakePeer
from tests.support.timing.loops import in_background

CYCLES = "/sync/cycles"
WITH_DIGEST = (200, b'{"noted":0,"lists":"ab"}')


async def acknowledge(reporter: CycleReporter, cursor: str, *hears: int) -> None:
    taken = SyncAcknowledgement(cursor, standing=VotingStatus(members=[1, 2]), hears=list(hears))
    reporter.queue_acknowledgement(taken, is_awaited=True)
    await asyncio.sleep(0.1)


def sent_lists(peer: FakePeer) -> list[object]:
    """Return the digest of each request, or else its direct sources."""
    return [body.get("lists") or body["taken"]["hears"] for body in peer.json_bodies(CYCLES)]


async def test_unchanged_lists_are_replaced_by_the_digest_of_the_peer(peer: FakePeer) -> None:
    peer.status[CYCLES], reporter = WITH_DIGEST, CycleReporter()
    async with in_background(reporter.run(peer.remote())):
        await acknowledge(reporter, "a", 2)
        await acknowledge(reporter, "b", 2)
        await acknowledge(reporter, "c", 2, 3)
        await acknowledge(reporter, "d", 2, 3)
    assert sent_lists(peer) == [[2], "ab", [2, 3], "ab"]


async def test_lists_are_sent_again_immediately_if_the_peer_has_lost_them(peer: FakePeer) -> None:
    peer.status[CYCLES], reporter = WITH_DIGEST, CycleReporter()
    async with in_background(reporter.run(peer.remote())):
        await acknowledge(reporter, "a", 2)
        peer.status[CYCLES] = (409, b'{"error":"unknown","code":"STALE"}')
        await acknowledge(reporter, "b", 2)
    assert sent_lists(peer) == [[2], "ab", [2]]
