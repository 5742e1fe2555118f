"""Tests that bodies share an upload limit, and that none of them has to wait long."""

import asyncio
from itertools import pairwise

import pytest

from aeorsync.runtime.concurrency.upload_limit import UploadLimit
from tests.support.seeded import seeded_bytes
from tests.support.timing.loops import in_background, now

pytestmark = pytest.mark.usefixtures("virtual_time")


async def send(limit: UploadLimit, size: int) -> list[float]:
    """Send a body, and return the seconds after which each slice left."""
    began = now()
    return [now() - began async for _ in limit.pace(bytes(size))]


async def send_many(limit: UploadLimit, count: int, size: int) -> list[list[float]]:
    return await asyncio.gather(*(send(limit, size) for _ in range(count)))


async def test_body_arrives_unchanged() -> None:
    parts = [b"head", b"", seeded_bytes(100_001), b"end"]

    async def stream():
        for part in parts:
            yield part

    assert b"".join([one async for one in UploadLimit(50_000).pace(stream())]) == b"".join(parts)


@pytest.mark.parametrize("size", [50_000, 200_000])
async def test_all_bodies_together_obey_the_rate(size: int) -> None:
    times = await send_many(UploadLimit(100_000), 1_000_000 // size, size)
    assert max(map(max, times)) == pytest.approx(10, abs=0.3)


@pytest.mark.parametrize(("rate", "longest_s"), [(2_500_000, 0.2), (100_000, 0.2), (25_000, 0.7)])
async def test_none_of_fifteen_large_bodies_falls_silent(rate: int, longest_s: float) -> None:
    for times in await send_many(UploadLimit(rate), 15, 70_000):
        assert max(later - earlier for earlier, later in pairwise([0, *times])) < longest_s


async def test_small_body_does_not_wait_for_large_ones() -> None:
    limit = UploadLimit(50_000)
    async with in_background(send_many(limit, 15, 1_000_000)):
        await asyncio.sleep(5)
        assert max(await send(limit, 20_000)) < 0.7


async def test_small_bodies_do_not_starve_a_large_one() -> None:
    limit = UploadLimit(100_000)
    async with in_background(send_many(limit, 100, 50_000)):
        assert max(await send(limit, 100_000)) < 5


async def test_waiting_does_not_count_toward_the_deadline() -> None:
    async with asyncio.timeout(5) as timer:
        assert (
            sum([len(one) async for one in UploadLimit(2000).pace(bytes(70_000), timer)]) == 70_000
        )
