"""Connects to several addresses of a cluster concurrently, and yields the verified connections.

Attempts start `HEAD_START_S` apart, or immediately after a failure. A wrong certificate, a captive
portal and an unreachable address are all just failed candidates. While any attempt is still
waiting, failed candidates and discovery are retried, because the network may have changed.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Final

from aeorsync.remote.http1 import Http1Connection

HEAD_START_S: Final = 0.25
"""Delay before the next address is tried in parallel."""
MAX_CANDIDATES: Final = 48
"""Maximum number of known addresses in one race. Discovery adds its results to them."""
_DISCOVERY_DELAY_S: Final = 0.5
_RETRY_S: Final = 3.0

Dial = Callable[[str], Coroutine[Any, Any, Http1Connection]]
"""Opens a verified connection to a URL without sending a request, or raises OSError."""
Discover = Callable[[], Coroutine[Any, Any, list[str]]]
"""Returns candidate URLs from the local network."""

_log: Final = logging.getLogger(__name__)


class AddressRace:
    """One race, bound to one event loop. Call `close` when done.

    Attributes:
        errors: The latest error of each candidate that failed.
    """

    def __init__(self, urls: Iterable[str], dial: Dial, discover: Discover | None) -> None:
        """Prepare a race between URLs, best first."""
        self.errors: dict[str, OSError] = {}
        self._dial = dial
        self._discover = discover
        self._waiting = deque(list(dict.fromkeys(urls))[:MAX_CANDIDATES])
        self._seen = set(self._waiting)
        self._failed: list[str] = []
        self._attempts: dict[asyncio.Task[Http1Connection], str] = {}
        self._search: asyncio.Task[list[str]] | None = None
        self._has_searched = False
        self._now = asyncio.get_running_loop().time
        self._start_at = self._now()
        self._search_at = self._start_at + _DISCOVERY_DELAY_S
        self._retry_at = self._start_at + _RETRY_S

    async def next_connection(self, until: float) -> Http1Connection | None:
        """Return the next verified connection, which the caller must use or abort.

        Returns None at the loop time ``until``, or when all candidates have failed.
        """
        while (line := self._collect_results()) is None and self._now() < until:
            self._start_due_work()
            running = [*self._attempts, *([self._search] if self._search else [])]
            if not running:
                break
            timeout_s = min(HEAD_START_S, until - self._now())
            await asyncio.wait(running, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        return line

    def close(self) -> None:
        """Cancel all attempts, and close the connections that were not returned."""
        for task in self._attempts:
            task.add_done_callback(close_late_connection)
            task.cancel()
        if self._search is not None:
            self._search.cancel()

    def _collect_results(self) -> Http1Connection | None:
        if self._search is not None and self._search.done():
            search, self._search = self._search, None
            found = [url for url in search.result() if url not in self._seen]
            self._seen.update(found)
            self._waiting.extendleft(reversed(found))
        for task in [task for task in self._attempts if task.done()]:
            url = self._attempts.pop(task)
            self._start_at = self._now()
            try:
                return task.result()
            except OSError as error:
                _log.debug("cannot use %s: %s", url, error)
                self.errors[url] = error
                self._failed.append(url)
        return None

    def _start_due_work(self) -> None:
        now = self._now()
        if self._attempts and now >= self._retry_at:
            self._waiting.extend(self._failed)
            self._failed, self._retry_at = [], now + _RETRY_S
        if self._waiting and (now >= self._start_at or not self._attempts):
            url = self._waiting.popleft()
            self._attempts[asyncio.create_task(self._dial(url))] = url
            # Slightly less than the wait, whose timer may fire early.
            self._start_at = now + 0.9 * HEAD_START_S
        is_due = now >= self._search_at if self._attempts else not self._has_searched
        if is_due and self._discover is not None and self._search is None:
            self._search = asyncio.create_task(self._discover())
            self._has_searched, self._search_at = True, now + _RETRY_S


def close_late_connection(task: asyncio.Task[Http1Connection]) -> None:
    """Close a connection that was made too late."""
    if not task.cancelled() and task.exception() is None:
        task.result().abort()
