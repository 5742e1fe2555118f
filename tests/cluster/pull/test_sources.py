"""Tests when an idle source takes over the claims of others."""

import asyncio

from aeorsync.node.cluster.pull.sources import ChunkSource, Claim
from tests.cluster.pairs import MIB
from tests.support.timing.loops import now


def begin_claim(source: ChunkSource | None = None) -> Claim:
    source = source or ChunkSource(MIB, MIB, 100, 1.0)
    return Claim([b"id"], MIB, source, now(), cancel_request=lambda: None)


async def fast_source() -> ChunkSource:
    claim = begin_claim()
    await asyncio.sleep(0.01)
    claim.record_received(MIB)
    claim.source.record_batch(claim)
    return claim.source


async def test_claim_is_not_taken_over_while_this_node_is_storing_it() -> None:
    idle, claim = await fast_source(), begin_claim()
    claim.record_received(MIB)
    with claim.storing():
        await asyncio.sleep(5)
        assert idle.choose_claims([claim]) == []
    assert idle.choose_claims([claim]) == []


async def test_silent_peers_are_replaced_one_at_a_time_with_all_their_claims() -> None:
    idle, first, other = await fast_source(), begin_claim(), begin_claim()
    second = begin_claim(first.source)
    await asyncio.sleep(1)
    assert idle.choose_claims([first, other, second]) == [first, second]
    assert idle.choose_claims([other]) == []
    await asyncio.sleep(1)
    assert idle.choose_claims([other]) == [other]
