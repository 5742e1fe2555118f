"""Records the deletions that a user has confirmed, so that no other machine asks again.

The version format cannot gain a field, and a deletion may be confirmed long after it was made. A
confirmation is therefore a separate record (see `storage.commit.range_records`) of the kind
``confirmed``. Its range has no gaps, so it never covers an unconfirmed deletion.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from aeorsync.core import dots
from aeorsync.core.paths import MAX_PATH
from aeorsync.core.versions import Dot
from aeorsync.node.storage.commit import range_records
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree.views import View, is_system_key

_KIND: Final = b"confirmed"


def confirm_deletions(draft: Draft, keys: Iterable[bytes] | None = None) -> None:
    """Confirm the deletions at ``keys``, or by default all those of the current operation.

    The caller must have checked that the client may delete these paths.
    """
    deletions = sorted(
        (range_records.directory_of(key), version.dot)
        for key in (draft.edited if keys is None else keys)
        if not is_system_key(key) and (entry := draft.entry(key)) is not None
        for version in entry.versions
        if version.deleted
    )
    for directory, first, last in _group_deletion_ranges(deletions):
        tombstone_key = range_records.record_key(_KIND, directory, last)
        if len(tombstone_key) < MAX_PATH:
            draft.write_leading_tombstone(tombstone_key, range_records.record_state(first))


def is_record(key: bytes) -> bool:
    """Whether a key is that of a confirmation."""
    return range_records.is_record(_KIND, key)


class ConfirmationReader:
    """Reads the confirmations of one view. Not thread-safe."""

    def __init__(self, view: View) -> None:
        self._tombstones = view.tombstone_finder()

    def is_confirmed(self, key: bytes, deletion: Dot) -> bool:
        """Whether a deletion of a path was confirmed."""
        start = range_records.record_key(_KIND, range_records.directory_of(key), deletion)
        ranges = range_records.next_ranges(self._tombstones, start)
        return any(one.first_key <= start for one in ranges)


def _group_deletion_ranges(deletions: list[tuple[bytes, Dot]]) -> Iterator[tuple[bytes, Dot, Dot]]:
    """Yield the directory and the first and last dot of each run of consecutive deletions."""
    start = 0
    for at, (directory, (incarnation, n)) in enumerate(deletions):
        if at + 1 < len(deletions):
            next_directory, (next_incarnation, next_n) = deletions[at + 1]
            is_alike = (next_directory, next_incarnation) == (directory, incarnation)
            if is_alike and dots.write_count(next_n) == dots.write_count(n) + 1:
                continue
        yield directory, deletions[start][1], (incarnation, n)
        start = at + 1
