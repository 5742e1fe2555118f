"""Lists the files whose content this node may drop because other nodes store it.

If a folder limits its copies, this node may hold content that belongs on other nodes, because it
was written here or the placement has changed. `cluster.placement` queries the holders of each such
file. Once enough holders have confirmed that they store a file, the file is *released*: one
garbage collection may drop its content from this node.

The store holds the permit of the single valid release (`storage.store.base.EVICTION_PERMIT`). It
drops released content only in a transaction that finds this permit. Once the permit is removed,
nothing more is dropped, even by another process of this node that was suspended in the meantime.
"""

from collections.abc import Callable, Iterable
from typing import Final

from aeorsync.core.hashing import content_hash

MAX_DROPPED_FILES: Final = 500_000
"""Maximum number of files dropped per garbage collection. The rest wait for the next."""
_BYTES: Final = 16


def file_digest(key: bytes, file_hash: bytes) -> bytes:
    """Return an identifier for the pair of a tree key and a content hash."""
    return content_hash(file_hash + key)[:_BYTES]


class DroppableFiles:
    """The files that one garbage collection may drop. Thread-safe."""

    def __init__(
        self,
        marks: Iterable[bytes] = (),
        placement: str = "",
        is_fresh: Callable[[], bool] = lambda: True,
        permit: bytes = b"",
    ) -> None:
        """Start with the candidate files; see `file_digest`.

        ``placement`` is the `ContentPlacement.digest` from when their holders were determined.
        ``is_fresh`` returns whether the holders' confirmations are still valid.
        """
        # The store's `EVICTION_PERMIT` while this is valid; empty if no permit is needed.
        self.permit = permit
        self._marks = frozenset(marks)
        self._placement = placement
        self._is_fresh = is_fresh

    def __len__(self) -> int:
        return len(self._marks)

    def has(self, key: bytes, file_hash: bytes) -> bool:
        """Whether this node may drop the content with a hash at the path with a tree key."""
        return file_digest(key, file_hash) in self._marks

    def restrict_to(self, marks: Iterable[bytes]) -> None:
        """Keep only the files in ``marks`` droppable. Call this before anything is dropped."""
        self._marks = self._marks.intersection(marks)

    def is_valid_for(self, placement: str) -> bool:
        """Whether the confirmations of other nodes are still valid for this placement."""
        return not self._marks or (placement == self._placement and self._is_fresh())


NO_DROPPABLE_FILES: Final = DroppableFiles()
"""The empty set, shared by all garbage collections that may drop no files."""
