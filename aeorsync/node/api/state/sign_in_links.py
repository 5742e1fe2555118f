"""Holds the short-lived, single-use links that sign a browser in to the console.

    http://localhost:6830/console/#sign-in=5f0c…

Browsers do not send the part after ``#``, so the code appears in no server or proxy log and in no
``Referer``. The node keeps only a hash of the code, in memory.
"""

from typing import Final
from uuid import UUID

from blake3 import blake3

from aeorsync.runtime import randomness

LIFETIME_S: Final = 15 * 60
MAX_LINKS_PER_KEY: Final = 20
"""Maximum number of links per key. A new link replaces the oldest."""
_CODE_BYTES: Final = 20  # random bytes
_DIGEST_CONTEXT: Final = "aeorsync 2026 sign-in link digest v1"


class SignInLinks:
    """The sign-in links of this process, held in memory and used on one event loop."""

    def __init__(self) -> None:
        # The oldest comes first.
        self._links: dict[bytes, tuple[UUID, float]] = {}

    def create(self, key_id: UUID, now: float) -> str:
        """Return the code of a new link that signs in with a key; ``now`` is monotonic seconds."""
        code = randomness.token_hex(_CODE_BYTES)
        self._links = {name: link for name, link in self._links.items() if now < link[1]}
        own = [name for name, (owner, _) in self._links.items() if owner == key_id]
        if len(own) >= MAX_LINKS_PER_KEY:
            del self._links[own[0]]
        self._links[_digest(code)] = key_id, now + LIFETIME_S
        return code

    def redeem(self, code: str, now: float) -> UUID | None:
        """Redeem a link and return its API key, or None if it is used, expired or unknown."""
        key_id, until = self._links.pop(_digest(code), (None, 0.0))
        return key_id if now < until else None


def _digest(code: str) -> bytes:
    return blake3(code.encode(), derive_key_context=_DIGEST_CONTEXT).digest()
