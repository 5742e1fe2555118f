"""Callers share tree walks and memory fairly, and failed attempts are rate limited."""

import asyncio
import sys
import threading
from collections.abc import Callable
from uuid import UUID

import msgspec
import pytest
from starlette.requests import ClientDisconnect
from starlette.types import Message

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.errors import OverloadedError, RateLimitedError
from aeorsync.node.api.state.attempts import LinkPasswords, PasswordHasher, RateLimit
from aeorsync.node.api.state.caller_limits import (
    MAX_CONCURRENT_WALKS,
    MAX_WALKING_CALLERS,
    MAX_WALKS_PER_CALLER,
    MIN_INLINE_ROWS,
    MemoryBudget,
    WalkLimit,
    estimate_parsed_size,
)
from aeorsync.runtime import passwords
from aeorsync.runtime.blocking import raise_if_cancelled
from tests.support.messages import assert_mentions


def endless_walk(begun: threading.Event) -> None:
    begun.set()
    while True:
        raise_if_cancelled()


async def start_task(
    limit: WalkLimit, owner: bytes, walk: Callable[[], object]
) -> asyncio.Task[object]:
    task = asyncio.create_task(limit.run(walk, owner))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    return task


async def test_walk_is_cancelled_when_its_client_disconnects() -> None:
    limit, leaves = WalkLimit(), asyncio.Event()

    async def receive() -> Message:
        await leaves.wait()
        return {"type": "http.disconnect"}

    for _ in range(MAX_CONCURRENT_WALKS + 1):
        begun = threading.Event()
        walk = asyncio.create_task(
            limit.run(lambda begun=begun: endless_walk(begun), b"", receive)
        )
        await asyncio.to_thread(begun.wait)
        leaves.set()
        with pytest.raises(ClientDisconnect):
            await walk
        leaves.clear()
    assert await limit.run(lambda: "free") == "free"


async def test_cancelled_waiter_passes_its_slot_to_the_next() -> None:
    limit, gate = WalkLimit(), threading.Event()
    first = [await start_task(limit, b"a", gate.wait) for _ in range(MAX_CONCURRENT_WALKS)]
    gone = await start_task(limit, b"b", lambda: "gone")
    last = await start_task(limit, b"b", lambda: "last")
    gone.cancel()
    gate.set()
    assert await last == "last"
    await asyncio.gather(*first)


async def test_walk_queue_is_limited_per_caller() -> None:
    limit, gate = WalkLimit(), threading.Event()
    many = [await start_task(limit, b"a", gate.wait) for _ in range(MAX_WALKS_PER_CALLER)]
    with pytest.raises(OverloadedError):
        await limit.run(gate.wait, b"a")
    other = await start_task(limit, b"b", lambda: "other")
    gate.set()
    assert await other == "other"
    await asyncio.gather(*many)


async def test_walks_of_one_caller_do_not_block_another_caller() -> None:
    limit, gate = WalkLimit(), threading.Event()
    much = [await start_task(limit, b"much", gate.wait) for _ in range(3 * MAX_CONCURRENT_WALKS)]
    try:
        assert await asyncio.wait_for(limit.run(lambda: "done", b"other"), 30) == "done"
    finally:
        gate.set()
    await asyncio.gather(*much)


async def test_number_of_concurrently_walking_callers_is_limited() -> None:
    limit, gate = WalkLimit(), threading.Event()
    first = [
        await start_task(limit, b"%d" % number, gate.wait) for number in range(MAX_WALKING_CALLERS)
    ]
    last = await start_task(limit, b"last", gate.is_set)
    await asyncio.to_thread(gate.set)
    assert await last
    await asyncio.gather(*first)


def test_inline_row_limit_drops_for_concurrent_reads_or_slow_rules() -> None:
    limit = WalkLimit()
    plain = Access.from_rule_lists([[(f"/team/{number}/**", "-r--l---") for number in range(100)]])
    slow = Access.from_rule_lists([[(f"/team/*a*{number}", "-r--l---") for number in range(100)]])
    with (
        limit.inline_row_limit(b"a", plain, 999) as one,
        limit.inline_row_limit(b"a", EVERYTHING, 999) as two,
        limit.inline_row_limit(b"a", plain, 999) as three,
        limit.inline_row_limit(b"b", plain, 999) as other,
    ):
        assert (one, two, three, other) == (999, 999, MIN_INLINE_ROWS, 999)
    with (
        limit.inline_row_limit(b"a", plain, 999) as again,
        limit.inline_row_limit(b"c", slow, 999) as slowly,
    ):
        assert (again, slowly) == (999, MIN_INLINE_ROWS)


def test_rate_limit_window_slides_per_name_and_ignores_refused_attempts() -> None:
    attempts = RateLimit(limit=2, window_s=10)
    attempts.count_attempt("a", 0.0)
    attempts.count_attempt("a", 5.0)
    with pytest.raises(RateLimitedError) as refused:
        attempts.count_attempt("a", 9.0)
    assert refused.value.retry_after == 2
    attempts.count_attempt("b", 9.0)
    attempts.count_attempt("a", 10.0)
    with pytest.raises(RateLimitedError):
        attempts.count_attempt("a", 14.9)
    attempts.count_attempt("a", 15.0)


async def test_guesses_beyond_the_limit_of_a_link_reveal_nothing_about_its_password(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(passwords, "verify_password", lambda password, stored: password == stored)
    checker = LinkPasswords(PasswordHasher())

    async def guess(password: str, address: str, now: float) -> bool | str:
        try:
            return await checker.check(UUID(int=1), "right", password, address, now)
        except RateLimitedError as error:
            return error.message

    assert [await guess("right", "visitor", 0) for _ in range(100)] == [True] * 100
    assert [await guess("wrong", f"address {n}", 0) for n in range(29)] == [False] * 29
    # More than the limit of an address, so that counting only the wrong ones would show.
    wrong = [await guess("wrong", "first", 30) for _ in range(12)]
    right = [await guess("right", "second", 30) for _ in range(12)]
    assert right == wrong == [right[0]] * 12
    assert_mentions(right[0], "too many", "31 seconds")
    assert await guess("right", "first", 60) is True


def test_rate_limiter_evicts_the_least_recently_used_name() -> None:
    attempts = RateLimit(limit=1, window_s=1000, max_names=3)
    for at, name in enumerate("abc"):
        attempts.count_attempt(name, float(at))
    with pytest.raises(RateLimitedError):
        attempts.count_attempt("a", 3.0)
    attempts.count_attempt("d", 4.0)
    with pytest.raises(RateLimitedError):
        attempts.count_attempt("a", 5.0)
    attempts.count_attempt("b", 6.0)
    assert len(attempts._times) == 3


def test_one_caller_leaves_half_of_the_budget_to_the_others() -> None:
    budget = MemoryBudget(1000)
    with (
        budget.new_reservation(b"a") as first,
        budget.new_reservation(b"a") as second,
        budget.new_reservation(b"b") as other,
    ):
        first.reserve(300)
        second.reserve(200)
        assert not second.try_reserve(1)
        with pytest.raises(OverloadedError):
            first.reserve(1)
        other.reserve(500)
        assert budget.available == 0
    assert budget.available == 1000


def test_json_size_estimate_covers_the_parsed_size() -> None:
    def size(value: object) -> int:
        parts = [*value, *value.values()] if isinstance(value, dict) else value
        return sys.getsizeof(value) + (sum(map(size, parts)) if isinstance(parts, list) else 0)

    words = ['"a"', '"é"', f'"{"x" * 99}"', '{"a":"b"}', '{"a":{}}']
    for piece in (*words, "[]", "{}", "1.5", "[[]]"):
        text = f"[{','.join([piece] * 2000)}]".encode()
        assert estimate_parsed_size(text) * 1.1 > size(msgspec.json.decode(text)), piece
