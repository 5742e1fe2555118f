"""An exact set of hashes, for walks that meet millions of them."""

from typing import Final

_BUCKET_BYTES: Final = 2
_STORED_BYTES: Final = 16


class DigestSet:
    """A set of cryptographic hashes that takes about 20 bytes for each, rather than 120.

    The first two bytes of a hash select a bucket, which holds the next 16 bytes of its members.
    Finding two hashes that agree in all of those is infeasible.
    """

    def __init__(self) -> None:
        self._buckets: dict[bytes, bytes] = {}

    def add(self, digest: bytes) -> None:
        """Add a hash that is not in the set yet."""
        bucket, stored = _split(digest)
        self._buckets[bucket] = self._buckets.get(bucket, b"") + stored

    def __contains__(self, digest: bytes) -> bool:
        bucket, stored = _split(digest)
        members = self._buckets.get(bucket, b"")
        at = members.find(stored)
        # A match that spans two members does not count.
        while at > 0 and at % _STORED_BYTES:
            at = members.find(stored, at + 1)
        return at >= 0


def _split(digest: bytes) -> tuple[bytes, bytes]:
    return digest[:_BUCKET_BYTES], digest[_BUCKET_BYTES : _BUCKET_BYTES + _STORED_BYTES]
