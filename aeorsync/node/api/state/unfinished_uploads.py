"""Counts the bytes that arrived through an upload link and belong to no file.

A node stores an upload while it arrives. If the upload is interrupted or rejected, its bytes stay
until garbage collection removes them. A link may therefore have only as many such bytes as its
quota, plus `SLACK_BYTES`. The bytes count until the grace period of garbage collection ends.

Retrying a file stores nothing twice, so it does not count twice: a block is named by the hash of
the body up to its end. The store is never queried, because a rejection would then tell a visitor
whether the node has some content.

The counts belong to this process and are lost when it restarts.
"""

from collections import Counter, OrderedDict
from typing import Final, NamedTuple
from uuid import UUID

from aeorsync.core.hashing import hasher
from aeorsync.core.times import HOUR_MS
from aeorsync.errors import TooLargeError
from aeorsync.node.storage.maintenance.collector import GRACE_MS
from aeorsync.runtime.clock import WallClock
from aeorsync.wire.limits import MIB

SLACK_BYTES: Final = 16 * MIB
"""Bytes beyond a link's space: each failed attempt leaves a partial block that counts again."""
_BLOCK_SIZE: Final = MIB


class _Charge(NamedTuple):
    size: int
    until_ms: int


class UnfinishedUploads:
    """The uncommitted bytes of all upload links. Belongs to one event loop."""

    def __init__(self) -> None:
        # By link and name; the one that expires first comes first.
        self._charges = OrderedDict[tuple[UUID, bytes], _Charge]()
        self._totals = Counter[UUID]()

    def total(self, link: UUID, now_ms: int) -> int:
        """Return the bytes that count against a link."""
        while self._charges:
            oldest, charge = next(iter(self._charges.items()))
            if charge.until_ms > now_ms:
                break
            self.release(*oldest)
        return self._totals[link]

    def charge(self, link: UUID, name: bytes, size: int, now_ms: int) -> None:
        """Count bytes under a name."""
        self._charges[link, name] = _Charge(size, now_ms + GRACE_MS)
        self._totals[link] += size

    def release(self, link: UUID, name: bytes) -> int:
        """Stop counting the bytes under a name; return how many they were."""
        size, _ = self._charges.pop((link, name), _Charge(0, 0))
        self._totals[link] -= size
        if not self._totals[link]:
            del self._totals[link]
        return size


class UploadMeter:
    """Charges one upload to its link; `commit` or `abandon` ends it."""

    def __init__(
        self, uploads: UnfinishedUploads, link: UUID, space: int, wall: WallClock
    ) -> None:
        """Begin an upload; raises `TooLargeError` if the link is over its limit already."""
        self._uploads, self._link, self._wall = uploads, link, wall
        self._limit = space + SLACK_BYTES
        self._hash = hasher()
        self._blocks: list[bytes] = []
        self._partial = 0  # bytes since the last whole block
        self._check_quota(0)

    def __enter__(self) -> None:
        """Begin a block that ends the upload."""

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        """Commit the upload, or abandon it after an error."""
        if error_type is None:
            self.commit()
        else:
            self.abandon()

    def add(self, data: bytes) -> None:
        """Count the next bytes before they are stored; raises `TooLargeError` for too many."""
        rest = memoryview(data)
        while len(rest) >= (needed := _BLOCK_SIZE - self._partial):
            self._hash.update(rest[:needed])
            name, rest = self._hash.digest(), rest[needed:]
            if not self._uploads.release(self._link, name):
                self._check_quota(_BLOCK_SIZE)
            self._uploads.charge(self._link, name, _BLOCK_SIZE, self._wall.now_ms())
            self._blocks.append(name)
            self._partial = 0
        self._hash.update(rest)
        self._partial += len(rest)

    def commit(self) -> None:
        """Stop counting the bytes, since they belong to a file now."""
        for name in self._blocks:
            self._uploads.release(self._link, name)

    def abandon(self) -> None:
        """Keep counting the bytes. Partial blocks are summed by the hour, to bound memory."""
        now_ms = self._wall.now_ms()
        name = b"%d" % (now_ms // HOUR_MS)
        size = self._uploads.release(self._link, name) + self._partial
        if size:
            self._uploads.charge(self._link, name, size, now_ms)

    def _check_quota(self, size: int) -> None:
        if self._uploads.total(self._link, self._wall.now_ms()) + size > self._limit:
            raise TooLargeError(
                "too many uploads to this link are unfinished or have failed; the file was not"
                " stored. Try again in two days, or ask the sender of the link for a new one"
            )
