"""The supervisor restarts failed loops with backoff and waits for stopped loops to finish."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.runtime.concurrency import supervisor
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.supervisor import Supervisor

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize(
    ("failures", "jitter", "seconds"),
    [(1, 1.0, 0.5), (2, 1.0, 1.0), (3, 1.0, 2.0), (3, 0.0, 1.0), (8, 1.0, 60.0), (8, 0.0, 30.0)],
)
def test_backoff_doubles_up_to_its_cap(failures: int, jitter: float, seconds: float) -> None:
    assert backoff(failures, 0.5, 60.0, jitter) == seconds


@given(st.integers(0, 10**9), st.floats(0.001, 10), st.floats(10, 1000), st.floats(0, 1))
def test_backoff_is_positive_and_never_exceeds_its_cap(
    failures: int, base: float, cap: float, jitter: float
) -> None:
    pause = backoff(failures, base, cap, jitter)
    assert 0 < pause <= cap
    assert pause <= backoff(failures + 1, base, cap, jitter)


async def _for_ever() -> None:
    await asyncio.Event().wait()


def _supervisor() -> Supervisor:
    return Supervisor(jitter=lambda: 0.0, base=0.001, cap=0.002)


async def test_a_loop_that_fails_is_called_again() -> None:
    calls: list[int] = []
    recovered = asyncio.Event()

    async def loop() -> None:
        calls.append(1)
        if len(calls) == 2:
            raise asyncio.CancelledError  # as if an awaited task was cancelled
        if len(calls) < 4:
            raise ValueError("again")
        recovered.set()
        await _for_ever()

    async with _supervisor() as supervisor:
        supervisor.start("loop", loop)
        await asyncio.wait_for(recovered.wait(), 5)
        assert supervisor.names == ["loop"]
    assert supervisor.names == []
    assert len(calls) == 4


async def test_backoff_grows_with_failures_and_resets_after_a_long_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    counts: list[int] = []
    enough = asyncio.Event()

    def counted(failures: int, base: float, cap: float, jitter: float) -> float:
        counts.append(failures)
        if len(counts) == 5:
            enough.set()
        return backoff(failures, base, cap, jitter)

    async def loop() -> None:
        if len(counts) == 3:
            await asyncio.sleep(11)  # longer than the cap
        raise ValueError("again")

    monkeypatch.setattr(supervisor, "backoff", counted)
    async with Supervisor(jitter=lambda: 0.0, base=0.001, cap=10) as running:
        running.start("loop", loop)
        await enough.wait()
    assert counts[:5] == [1, 2, 3, 1, 2]


async def test_a_loop_that_returns_is_done() -> None:
    calls: list[int] = []

    async def loop() -> None:
        calls.append(1)

    async with _supervisor() as supervisor:
        supervisor.start("loop", loop)
        await asyncio.sleep(0.01)
        assert calls == [1]
        assert supervisor.names == []
        supervisor.start("loop", loop)


async def test_a_name_is_taken_until_its_loop_is_stopped_and_has_cleaned_up() -> None:
    cleaned: list[str] = []

    async def loop() -> None:
        try:
            await _for_ever()
        finally:
            await asyncio.sleep(0.005)
            cleaned.append("loop")

    async with _supervisor() as supervisor:
        supervisor.start("other", _for_ever)
        supervisor.start("loop", loop)
        with pytest.raises(ValueError, match="loop"):
            supervisor.start("loop", _for_ever)
        await asyncio.sleep(0)
        await supervisor.stop("loop")
        assert cleaned == ["loop"]
        assert supervisor.names == ["other"]
        await supervisor.stop("loop")
        supervisor.start("loop", loop)
        await asyncio.sleep(0)
    assert cleaned == ["loop", "loop"]


async def test_a_loop_that_fails_while_it_is_stopped_is_not_called_again() -> None:
    async def loop() -> None:
        try:
            await _for_ever()
        finally:
            raise OSError("the disk is full")

    supervisor = _supervisor()
    supervisor.start("loop", loop)
    await asyncio.sleep(0)
    await asyncio.wait_for(supervisor.stop("loop"), 2)


async def test_owner_error_stops_loops_even_during_backoff_and_propagates() -> None:
    async def fails() -> None:
        raise ValueError("always")

    async def owner() -> None:
        async with Supervisor(jitter=lambda: 1.0, base=60, cap=60) as supervisor:
            supervisor.start("runs", _for_ever)
            supervisor.start("pauses", fails)
            await asyncio.sleep(0.001)
            raise KeyError("mine")

    with pytest.raises(KeyError, match="mine"):
        await asyncio.wait_for(owner(), 5)
