"""Remembers the last states of this node's trees, to recognize a peer that has nothing new.

Merging loses nothing. If a peer's trees are what this node's trees are, or once were, a pull from
that peer would therefore find nothing.

A database can lose commits only between two epochs (`Store.epochs`), as in a failover. States of
an earlier epoch therefore do not count.
"""

from typing import Final, NamedTuple

from blake3 import blake3

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.encoders import to_base64url
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Head

MAX_RECENT_TREES: Final = 1024
"""Number of commits whose trees are remembered."""
_DIGEST_SIZE: Final = 15


def roots_digest(root_hash: str, tombstones_hash: str) -> str:
    """Return the digest of the hex roots of the live entries and of the tombstones."""
    return to_base64url(blake3((root_hash + tombstones_hash).encode()).digest(_DIGEST_SIZE))


def trees_digest(head: Head) -> str:
    """Return the `roots_digest` of a head."""
    return roots_digest(head.root.hex(), head.tombstone_root.hex())


class _PastState(NamedTuple):
    epoch: int
    root: bytes


class RecentTrees:
    """The last durable states. The writer thread adds them, and any thread may look one up."""

    def __init__(self, repository: Repository) -> None:
        """Follow the commits of ``repository``."""
        self._repository = repository
        self._states = BoundedDict[str, _PastState](MAX_RECENT_TREES)
        self._record_commit(Committed(repository.head, ()))
        repository.add_commit_listener(self._record_commit)

    def root_of(self, digest: str) -> bytes | None:
        """Return the live root of the trees with a digest; None unless this node has had them."""
        state = self._states.get(digest)
        if state is not None and state.epoch == self._repository.epoch:
            return state.root
        head = self._repository.head
        return head.root if digest == trees_digest(head) else None

    def _record_commit(self, committed: Committed) -> None:
        head = committed.head
        self._states[trees_digest(head)] = _PastState(self._repository.epoch, head.root)
