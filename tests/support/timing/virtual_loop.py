"""An event loop with virtual time, which advances only when no callback is ready.

Callbacks run in the order in which they became ready. Timers that are due at the same time run in
random order. When no callback is ready, the clock jumps to the next timer. If there is no timer
either, no waiting task can ever continue, and the loop raises `StuckError`.
"""

import asyncio
import heapq
from collections.abc import Callable
from contextvars import Context
from random import Random


class StuckError(AssertionError):
    """A task waits for something that can never happen."""


class Loop(asyncio.BaseEventLoop):
    """A deterministic event loop with virtual time.

    Attributes:
        turns: The number of callbacks run so far.
        may_run: Called with each callback's context. False discards the callback. None defers it
            until after `go_on`.
    """

    def __init__(self, chance: Random | None = None) -> None:
        super().__init__()
        self.turns = 0
        self.may_run: Callable[[Context], bool | None] = lambda _: True
        self._held: list[asyncio.Handle] = []
        self._now = 0.0
        self._chance = chance or Random(0)

    def time(self) -> float:
        return self._now

    def jump(self, seconds: float) -> None:
        """Let time pass at once; timers that come due meanwhile are late."""
        self._now += seconds

    def go_on(self) -> None:
        """Run what had to wait, unless it still has to."""
        self._ready.extend(self._held)  # type: ignore[attr-defined]
        self._held.clear()

    def call_at(
        self,
        when: float,
        callback: Callable[..., object],
        *args: object,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        # A moment's difference, so that what is due together comes in any order.
        return super().call_at(
            when + self._chance.random() * 1e-6, callback, *args, context=context
        )

    def call_soon_threadsafe(
        self, callback: Callable[..., object], *args: object, context: Context | None = None
    ) -> asyncio.Handle:
        return self.call_soon(callback, *args, context=context)

    def _write_to_self(self) -> None:
        pass

    def _process_events(self, event_list: object) -> None:
        pass

    def _run_once(self) -> None:
        ready, timers = self._ready, self._scheduled  # type: ignore[attr-defined]
        if not ready:
            while timers and timers[0]._cancelled:
                heapq.heappop(timers)._scheduled = False
            if not timers:
                if self._stopping:  # type: ignore[attr-defined]
                    return
                raise StuckError("nothing can ever happen again, and somebody waits")
            self._now = max(self._now, timers[0]._when)
        while timers and timers[0]._when <= self._now:
            timer = heapq.heappop(timers)
            timer._scheduled = False
            ready.append(timer)
        for _ in range(len(ready)):
            handle = ready.popleft()
            self._run(handle)

    def _run(self, handle: asyncio.Handle) -> None:
        may_run = not handle._cancelled and self.may_run(handle._context)  # type: ignore[attr-defined]
        if may_run:
            self.turns += 1
            handle._run()
        elif may_run is None:
            self._held.append(handle)

    def _asyncgen_finalizer_hook(self, agen: object) -> None:
        """Nobody ends what a dead node has begun."""

    def close(self) -> None:
        if not self.is_closed():
            super().close()
