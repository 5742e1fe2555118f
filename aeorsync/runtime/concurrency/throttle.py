"""Limits how many bytes a link fetches and sends per second, with a token bucket.

`Bucket` computes the waiting times without doing any I/O. `Throttle` waits.

Bytes are paid for after they have passed. A piece is taken whole, even if it is larger than the
bucket; the bucket goes into debt, and the next piece waits until the debt is gone. So the order of
the waiting tasks does not matter. Between two moments without debt, at most one full bucket and
the rate times the seconds between them have passed.
"""

import asyncio

_SLICE_S = 1.0
"""Longest sleep before the wait is computed again, because the rate may have been changed."""


class Throttle:
    """Limits the rate of bytes for all tasks that share it. Used in one event loop.

    Small calls (probes, wake-up calls) and event streams do not pass through it, so no limit
    delays them.
    """

    def __init__(self, rate: int = 0) -> None:
        """Let ``rate`` bytes pass a second; 0 for no limit."""
        self._bucket = Bucket(rate, 0.0)

    def change(self, rate: int) -> None:
        """Use another rate from now on, also for tasks that are waiting already."""
        self._bucket.change(rate, _now())

    async def pay(self, size: int, timer: asyncio.Timeout | None = None) -> None:
        """Wait as long as ``size`` bytes take at this rate; call this after they have passed.

        ``timer`` is a deadline for the peer, which is extended by the time waited here.
        """
        self._bucket.take(size, _now())
        while (wait := self._bucket.wait_s(_now())) > 0:
            nap = min(wait, _SLICE_S)
            if timer is not None and (when := timer.when()) is not None:
                timer.reschedule(when + nap)
            await asyncio.sleep(nap)


def _now() -> float:
    return asyncio.get_running_loop().time()


BURST_S = 0.25
"""Size of the bucket, as the seconds in which that much passes at the rate."""


class Bucket:
    """Computes how long to wait so that amounts pass at a limited rate.

    ``rate`` is the most per second on average; 0 for no limit. ``now`` is in seconds, always by
    the same clock, which never goes back.
    """

    def __init__(self, rate: float, now: float) -> None:
        self._rate = rate
        self._level = rate * BURST_S
        self._at = now

    def change(self, rate: float, now: float) -> None:
        """Use another rate from now on; a debt remains, unless the new rate is unlimited."""
        self._refill(now)
        self._rate = rate
        self._level = min(self._level, rate * BURST_S) if rate else 0.0

    def take(self, amount: float, now: float) -> None:
        """Record that ``amount`` has passed."""
        self._refill(now)
        if self._rate:
            self._level -= amount

    def wait_s(self, now: float) -> float:
        """Return the seconds until the debt is gone; 0 when there is none."""
        self._refill(now)
        return max(0.0, -self._level / self._rate) if self._rate else 0.0

    def _refill(self, now: float) -> None:
        passed, self._at = max(0.0, now - self._at), max(now, self._at)
        self._level = min(self._rate * BURST_S, self._level + passed * self._rate)
