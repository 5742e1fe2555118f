"""Rate limiting: throttle delays, and token bucket bounds for any sequence of transfers."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.runtime.concurrency.throttle import BURST_S, Throttle, TokenBucket
from tests.support.timing.loops import in_background, now

pytestmark = pytest.mark.usefixtures("virtual_time")


async def test_concurrent_tasks_share_one_rate_limit() -> None:
    throttle = Throttle(1_000_000)
    await asyncio.gather(*(throttle.wait_for_bandwidth(50_000) for _ in range(9)))
    assert 0.19 < now() < 0.5


async def test_without_a_limit_nobody_waits() -> None:
    async with asyncio.timeout(0.5):
        await Throttle().wait_for_bandwidth(10**12)


async def test_removing_the_limit_releases_waiting_tasks() -> None:
    throttle = Throttle(1)
    waiting = asyncio.create_task(throttle.wait_for_bandwidth(1_000_000))
    await asyncio.sleep(0.05)
    assert not waiting.done()
    throttle.set_rate(0)
    async with asyncio.timeout(1):
        await waiting


async def test_deadline_is_extended_by_the_throttling_delay() -> None:
    throttle = Throttle(100_000)
    async with asyncio.timeout(0.1) as timer:
        await throttle.wait_for_bandwidth(50_000, timer)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1):
            await throttle.wait_for_bandwidth(50_000)


RATES = st.integers(1, 10_000_000)
AMOUNTS = st.lists(st.tuples(st.integers(0, 1_000_000), st.floats(0, 2)), max_size=50)


@given(RATES, AMOUNTS)
def test_transfer_never_exceeds_the_rate_plus_one_burst(
    rate: int, pieces: list[tuple[int, float]]
) -> None:
    bucket, time, passed = TokenBucket(rate, 0.0), 0.0, 0
    for amount, idle in pieces:
        time += idle
        bucket.consume(amount, time)
        passed += amount
        time += bucket.wait_s(time)
        assert passed <= rate * (time + BURST_S) * (1 + 1e-9) + 1


@given(RATES, AMOUNTS)
def test_continuous_sender_achieves_the_full_rate(
    rate: int, pieces: list[tuple[int, float]]
) -> None:
    bucket, time, passed = TokenBucket(rate, 0.0), 0.0, 0
    for amount, _ in pieces:
        bucket.consume(amount, time)
        passed += amount
        time += bucket.wait_s(time)
    assert time <= passed / rate * (1 + 1e-9) + 1e-6


@given(RATES, st.integers(0, 10**9), st.floats(0, 10))
def test_concurrent_senders_share_one_bucket(rate: int, amount: int, later: float) -> None:
    one, two = TokenBucket(rate, 0.0), TokenBucket(rate, 0.0)
    one.consume(2 * amount, later)
    two.consume(amount, later)
    two.consume(amount, later)
    assert one.wait_s(later) == two.wait_s(later)


def test_rate_change_applies_immediately_and_keeps_the_debt() -> None:
    bucket = TokenBucket(100, 0.0)
    bucket.consume(1025, 0.0)
    assert bucket.wait_s(0.0) == 10
    bucket.set_rate(1000, 5.0)
    assert bucket.wait_s(5.0) == 0.5
    bucket.set_rate(0, 5.0)
    bucket.consume(10**9, 5.0)
    assert bucket.wait_s(5.0) == 0
    bucket.set_rate(100, 5.0)
    bucket.consume(100, 5.0)
    assert bucket.wait_s(5.0) == 1


def test_clock_going_backwards_adds_no_tokens() -> None:
    bucket = TokenBucket(100, 10.0)
    bucket.consume(125, 10.0)
    assert bucket.wait_s(5.0) == 1
    assert bucket.wait_s(10.0) == 1


async def test_task_is_not_delayed_by_blocks_that_others_transfer_after_it() -> None:
    throttle = Throttle(1000)
    first = asyncio.create_task(throttle.wait_for_bandwidth(1250))
    async with in_background(throttle.wait_for_bandwidth(60_000)):
        await asyncio.sleep(1.01)
        assert first.done()
