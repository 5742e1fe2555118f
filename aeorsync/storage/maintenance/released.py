"""Lists the files whose bytes may go from this node, since other nodes keep them.

Where a folder limits its copies, this node may have content that belongs on other nodes: it was
written here, or the placement has changed. `cluster.placement` asks the holders of each such file.
Only what enough of them have confirmed is *released*, for one garbage collection.

The store has the permit of the one release that is valid (`storage.store.base.PERMIT`), and drops
released content only in a transaction that finds it there. Once somebody has removed it, nothing
more is dropped, not even by another process of this node that stood still meanwhile.
"""

from collections.abc import Callable, Iterable
from typing import Final

from aeorsync.core.hashing import content_hash

MAX_RELEASED: Final = 500_000
"""Files that one garbage collection drops at most; the others go with the next."""
_BYTES: Final = 16


def mark_of(key: bytes, whole: bytes) -> bytes:
    """Return what names the content with a hash at the path with a tree key."""
    return content_hash(whole + key)[:_BYTES]


class Released:
    """The files that one garbage collection may drop. Safe from any thread."""

    def __init__(
        self,
        marks: Iterable[bytes] = (),
        placement: str = "",
        is_fresh: Callable[[], bool] = lambda: True,
        permit: bytes = b"",
    ) -> None:
        """Begin with the files that may be released; see `mark_of`.

        ``placement`` is `Keeping.digest` of when it was found out which nodes keep them;
        ``is_fresh`` says whether what those nodes said may still be relied on.
        """
        # What the store has as `PERMIT` while this release is valid; empty if it needs none.
        self.permit = permit
        self._marks = frozenset(marks)
        self._placement = placement
        self._is_fresh = is_fresh

    def __len__(self) -> int:
        return len(self._marks)

    def has(self, key: bytes, whole: bytes) -> bool:
        """Whether the content with a hash was released at the path with a tree key."""
        return mark_of(key, whole) in self._marks

    def narrow(self, marks: Iterable[bytes]) -> None:
        """Keep only those that are also among ``marks``, before anything is dropped."""
        self._marks = self._marks.intersection(marks)

    def holds_for(self, placement: str) -> bool:
        """Whether what other nodes said may still be relied on."""
        return not self._marks or (placement == self._placement and self._is_fresh())


NOTHING: Final = Released()
"""Every collection without a release uses this one."""
