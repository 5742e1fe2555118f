"""Limits attempts to guess keys, codes and passwords. Used on a single event loop.

The counters are in memory, because strangers must not cause commits. So each node counts alone.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from ipaddress import IPv6Address, IPv6Network
from typing import Final
from uuid import UUID

from blake3 import blake3

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.times import DAY_S
from aeorsync.errors import OverloadedError, RateLimitedError
from aeorsync.runtime import blocking, passwords, randomness

MAX_RATE_LIMITED_NAMES = 10_000
MAX_WAITING_HASHES: Final = 50
_PASSWORD_WINDOW_S: Final = 60
_MAX_CACHED_PASSWORDS: Final = 1000
_SIGN_IN_WINDOW_S: Final = 15 * 60
_MAX_SHOWN_S: Final = 120  # a longer wait is shown in minutes
_MAX_NAME: Final = 256  # characters that tell names apart


class RateLimit:
    """A sliding-window rate limit, held in memory and used on a single event loop.

    Each name may make ``limit`` attempts in any window. Beyond ``max_names``, the least recently
    used name is evicted.
    """

    def __init__(
        self, limit: int, window_s: float, max_names: int = MAX_RATE_LIMITED_NAMES
    ) -> None:
        self._limit = limit
        self._window_s = window_s
        self._times = BoundedDict[str, deque[float]](max_names)

    def count_attempt(self, name: str, now: float) -> None:
        """Count one attempt, unless it is rejected. ``now`` is in monotonic seconds.

        Raises:
            RateLimitedError: The window is full.
        """
        self.require_capacity(name, now)
        self._times[name].append(now)

    def require_capacity(self, name: str, now: float) -> None:
        """Raise `RateLimitedError` if the window is full, without counting an attempt."""
        times = self._times.get(name) or deque()
        while times and times[0] <= now - self._window_s:
            times.popleft()
        self._times[name] = times  # a rejected attempt also keeps its name from eviction
        if len(times) >= self._limit:
            wait = int(times[0] + self._window_s - now) + 1
            raise RateLimitedError(f"too many attempts; try again in {_format_wait(wait)}", wait)

    def cancel_attempt(self, name: str, when: float) -> None:
        """Stop counting the attempt that was made at a time."""
        with suppress(KeyError, ValueError):
            self._times[name].remove(when)


def _format_wait(seconds: int) -> str:
    return f"{seconds} seconds" if seconds <= _MAX_SHOWN_S else f"{-(-seconds // 60)} minutes"


class PasswordHasher:
    """Hashes one password at a time, so that hashing takes one thread and 64 MiB at most."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._waiting = 0

    def require_capacity(self) -> None:
        """Raise `OverloadedError` if too many passwords are waiting."""
        if self._waiting >= MAX_WAITING_HASHES:
            raise OverloadedError("this node is checking too many passwords; try again")

    async def run[T](self, work: Callable[[], T]) -> T:
        """Wait for the turn of a function that hashes, and call it in a thread."""
        self.require_capacity()
        self._waiting += 1
        try:
            async with self._lock:
                return await blocking.run(work)
        finally:
            self._waiting -= 1

    async def hash(self, password: str) -> str:
        """Return the hash of a new password."""
        return await self.run(lambda: passwords.hash_password(password))


class PersonPasswords:
    """Verifies the passwords of people, and limits the failures.

        for a name, from one address    5 in 15 minutes
        from one address                30 in 15 minutes
        for a name                      100 in a day

    Beyond a limit the right password is refused too. Unknown names get the same responses after
    the same time, but have counters of their own, so that they cannot evict those of people.
    """

    def __init__(self, hasher: PasswordHasher) -> None:
        self._hasher = hasher
        self._by_address = RateLimit(30, _SIGN_IN_WINDOW_S)
        self._by_name = {
            is_known: (RateLimit(100, DAY_S), RateLimit(5, _SIGN_IN_WINDOW_S))
            for is_known in (True, False)
        }

    async def check(
        self, name: str, stored: Sequence[str], password: str, address: str, now: float
    ) -> int:
        """Count the ``stored`` hashes that a password matches. ``now`` is in monotonic seconds.

        Raises:
            RateLimitedError: There were too many failures.
        """
        name = f"{name[:_MAX_NAME]} {stored}"  # a new password starts without failures
        network = _network_of(address)
        by_name, by_both = self._by_name[bool(stored)]
        counters = (self._by_address, network), (by_name, name), (by_both, f"{network} {name}")
        for limit, key in counters:
            limit.require_capacity(key, now)
        self._hasher.require_capacity()
        for limit, key in counters:  # before hashing, so that parallel guesses count too
            limit.count_attempt(key, now)
        if not stored:
            await self._hasher.hash(password)
            return 0
        matches = await self._hasher.run(
            lambda: sum(passwords.verify_password(password, text) for text in stored)
        )
        if matches == len(stored):
            for limit, key in counters:
                limit.cancel_attempt(key, now)
        return matches


def _network_of(address: str) -> str:
    """Return an IPv4 address, or the IPv6 network whose addresses one machine can choose from."""
    try:
        parsed = IPv6Address(address)
    except ValueError:
        return address
    return str(parsed.ipv4_mapped or IPv6Network((int(parsed), 64), strict=False))


class LinkPasswords:
    """Verifies the passwords of public links.

    A correct password is cached and not counted again, so that many people can open a link at the
    same time. Other attempts are limited to ten per minute per address, and thirty per minute per
    link. Beyond a limit the correct password is refused too, and nothing is counted. Any
    difference would tell the caller which guess was right.
    """

    def __init__(self, hasher: PasswordHasher) -> None:
        self._hasher = hasher
        self._by_address = RateLimit(10, _PASSWORD_WINDOW_S)
        self._by_link = RateLimit(30, _PASSWORD_WINDOW_S)
        self._key = randomness.token_bytes(32)
        self._verified = BoundedDict[bytes, None](_MAX_CACHED_PASSWORDS)

    async def check(
        self, key_id: UUID, stored: str, password: str, address: str, now: float
    ) -> bool:
        """Whether a password matches a link's ``stored`` hash. ``now`` is in monotonic seconds.

        Raises:
            RateLimitedError: There were too many attempts.
        """
        self._by_address.require_capacity(address, now)
        self._by_link.require_capacity(str(key_id), now)
        name = blake3(f"{stored}\0{password}".encode(errors="replace"), key=self._key).digest()
        if name in self._verified:
            return True
        self._by_address.count_attempt(address, now)
        self._by_link.count_attempt(str(key_id), now)
        is_correct = await self._hasher.run(
            lambda: name in self._verified or passwords.verify_password(password, stored)
        )
        if is_correct:
            self._verified[name] = None
        return is_correct
