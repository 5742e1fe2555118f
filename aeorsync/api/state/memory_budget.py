"""Bounds the memory that requests hold: bodies being received, listings and files being sent.

Each request takes what it holds from one budget, and gives it back at its end. If the budget is
used up, the client is told to send the request again, before more of it is read. So memory is
bounded however many clients call at once, and a slow client holds only what has arrived.

    all requests together    `BYTES`
    requests of one caller   half of it, so that no caller can take all
    peers' ids of chunks     not counted, so that large uploads do not stop nodes from syncing

Parsed JSON takes more memory than its text; `weigh` estimates how much at most.
"""

import threading
from types import TracebackType
from typing import Final, Self

from aeorsync.errors import OverloadedError, TooLargeError
from aeorsync.wire.limits import MIB

BYTES: Final = 512 * MIB
MAX_PARSED: Final = 192 * MIB
"""Bytes that one body may take once it is parsed: less than what one caller may hold."""
_STRING, _ITEM, _LIST, _OBJECT = 30, 40, 64, 232
"""Bytes that a quote, a comma, a bracket, a brace of JSON may cost beside its text, at most."""


def weigh(text: bytes) -> int:
    """Return an upper bound of the bytes that JSON takes once it is parsed, its text included."""
    count = text.count
    extra = _STRING * count(b'"') + _ITEM * count(b",")
    return len(text) + extra + _LIST * count(b"[") + _OBJECT * count(b"{")


class Budget:
    """Bytes that may be held at once. Safe from any thread."""

    def __init__(self, limit: int = BYTES) -> None:
        self.left = limit
        self._most = limit // 2
        self._held: dict[bytes, int] = {}
        self._lock = threading.Lock()

    def share(self, owner: bytes = b"") -> "Share":
        """Return the share of one request, empty at first; use it in a ``with`` block."""
        return Share(self, owner)

    def held(self, owner: bytes) -> int:
        """Return the bytes that the requests of a caller hold."""
        return self._held.get(owner, 0)

    def is_half_used(self, owner: bytes) -> bool:
        """Whether a caller, or all together, hold so much that new requests should use less."""
        return self.held(owner) * 2 > self._most or self.left < self._most

    def take(self, owner: bytes, size: int) -> bool:
        """Take bytes if enough are left, and return whether that was so; for `Share`."""
        with self._lock:
            held = self._held.get(owner, 0) + size
            if size > self.left or held > self._most:
                return False
            self.left -= size
            self._held[owner] = held
            return True

    def give(self, owner: bytes, size: int) -> None:
        """Give bytes back; for `Share`."""
        with self._lock:
            self.left += size
            held = self._held.get(owner, 0) - size
            self._held[owner] = held
            if not held:
                del self._held[owner]


class Share:
    """The bytes that one request holds; given back at the end of its ``with`` block."""

    def __init__(self, budget: Budget, owner: bytes) -> None:
        self._budget = budget
        self.owner = owner
        self._held = 0

    @property
    def should_save(self) -> bool:
        """Whether memory is short, so that the request should use smaller buffers."""
        return self._budget.is_half_used(self.owner)

    def take(self, size: int) -> None:
        """Take bytes from the budget; raises `OverloadedError` if not enough are left."""
        if not self.try_take(size):
            raise OverloadedError(
                "this node has too much to hold at once; nothing was changed; send it again"
            )

    def take_parsed(self, text: bytes) -> None:
        """Take what JSON needs once it is parsed, beside its text."""
        weight = weigh(text)
        if weight > MAX_PARSED:
            raise TooLargeError("the body has too many values; nothing was changed; send fewer")
        self.take(weight - len(text))

    def try_take(self, size: int) -> bool:
        """Take bytes from the budget; returns False if not enough are left."""
        if not self._budget.take(self.owner, size):
            return False
        self._held += size
        return True

    def give(self, size: int) -> None:
        """Give bytes back before the request ends."""
        if size:
            self._budget.give(self.owner, size)
            self._held -= size

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        _kind: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        self.give(self._held)
