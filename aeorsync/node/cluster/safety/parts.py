"""Holds the inventories of all nodes as *parts* that are addressed by their content.

An *inventory* lists the current files whose content a node stores completely:

    digest of the inventory
      └ its top part: the digest of a bucket for each of the 271 partitions
          └ a bucket: the sorted fingerprints of the files in that partition

Nodes that store the same files of a partition have the same bucket. Only the buckets that differ
from this node's are therefore transferred and take memory. Placement also follows partitions, so
that holds for folders with limited copies, too.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.core.placement import PARTITIONS

DIGEST_SIZE: Final = 8
"""The size of a part's digest, and of a file's fingerprint."""


def short_digest(data: bytes) -> bytes:
    """Return the digest of a part, or the fingerprint of a file."""
    return content_hash(data)[:DIGEST_SIZE]


def split_digests(part: bytes) -> list[bytes]:
    """Return the digests in a top part, or the fingerprints in a bucket."""
    return [part[at : at + DIGEST_SIZE] for at in range(0, len(part), DIGEST_SIZE)]


class Parts:
    """The parts that this node has. Belongs to one event loop."""

    def __init__(self) -> None:
        self._parts: dict[bytes, bytes] = {}
        self._complete: set[bytes] = set()  # the inventories whose parts are all here

    def add(self, part: bytes) -> bytes:
        """Keep a part, and return its digest."""
        digest = short_digest(part)
        self._parts.setdefault(digest, part)
        return digest

    def add_inventory(self, buckets: dict[bytes, bytes], digests: Sequence[bytes]) -> bytes:
        """Keep the inventory that has the buckets with these ``digests``; return its digest."""
        self._parts.update(buckets)
        return self.add(b"".join(digests))

    def get(self, digest: bytes) -> bytes | None:
        """Return a part, or None if it is not here."""
        return self._parts.get(digest)

    def buckets_of(self, inventory: bytes) -> list[bytes | None]:
        """Return the bucket of each partition; None for one that is not here."""
        return [*map(self._parts.get, self._bucket_digests(inventory))] or [None] * PARTITIONS

    def missing_from(self, inventory: bytes) -> list[bytes]:
        """Return the digests of an inventory's parts that are to be fetched next."""
        if inventory in self._complete:
            return []
        if inventory not in self._parts:
            return [inventory]
        missing = [one for one in self._bucket_digests(inventory) if one not in self._parts]
        if not missing:
            self._complete.add(inventory)
        return missing

    def keep_only(self, inventories: Collection[bytes]) -> None:
        """Drop the parts that none of these inventories has."""
        used = set(inventories).union(*map(self._bucket_digests, inventories))
        self._parts = {digest: part for digest, part in self._parts.items() if digest in used}
        self._complete.intersection_update(inventories)

    def _bucket_digests(self, inventory: bytes) -> Iterable[bytes]:
        top = self._parts.get(inventory, b"")
        return split_digests(top) if len(top) == PARTITIONS * DIGEST_SIZE else ()
