"""Checks the passwords of public links, one at a time, so that guessing costs others nothing.

A right password is remembered, so a whole class may open a link at once. Of others, one address
may try ten a minute, and all together thirty for one link.
"""

import asyncio
from typing import Final
from uuid import UUID

from blake3 import blake3

from aeorsync.api.state.rate_limit import RateLimit
from aeorsync.runtime import bridge, passwords, randomness

_WINDOW_S: Final = 60
_MOST_KNOWN: Final = 1000


class LinkPasswords:
    """What this process knows of the passwords of public links. Belongs to one event loop."""

    def __init__(self) -> None:
        self._by_address = RateLimit(10, _WINDOW_S)
        self._by_link = RateLimit(30, _WINDOW_S)
        self._turn = asyncio.Lock()
        self._key = randomness.token_bytes(32)
        self._known: dict[bytes, None] = {}

    async def check(
        self, key_id: UUID, stored: str, password: str, address: str, now: float
    ) -> bool:
        """Whether a password fits the ``stored`` hash of a link; ``now`` is in monotonic seconds.

        Raises:
            RateLimitedError: There were too many tries.
        """
        name = blake3(f"{stored}\0{password}".encode(errors="replace"), key=self._key).digest()
        if name in self._known:
            return True
        self._by_address.take(address, now)
        self._by_link.take(str(key_id), now)
        async with self._turn:
            is_right = name in self._known or await bridge.run(
                passwords.is_password, password, stored
            )
        if is_right:
            self._known[name] = None
            if len(self._known) > _MOST_KNOWN:
                del self._known[next(iter(self._known))]
        return is_right
