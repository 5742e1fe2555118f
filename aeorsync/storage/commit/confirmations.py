"""Records which deletions a person has confirmed, so that no other machine asks again.

A version cannot get a new field, and a deletion may be confirmed long after it was made. So a
confirmation is a system tombstone of its own, which replicates and expires like any deletion. It
lies beside the records of `storage.commit.arrivals`, where older nodes keep it without reading it:

    /.aeordb-system/forks/settled/<directory>/confirmed.<incarnation>-<last n>

It covers the deletions directly in that directory whose dots range from the number in its target
to the one in its name. A range has no gaps, so it covers no deletion that was not confirmed.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from aeorsync.core import dots
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import MAX_PATH
from aeorsync.core.tree.nodes import Finder
from aeorsync.core.versions import Content, Dot, Kind, decode_entry
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.path_state import State
from aeorsync.storage.tree.snapshot_records import SETTLED
from aeorsync.storage.tree.views import View, is_system_key

_NAME: Final = b"confirmed."
_DIGITS: Final = 16


def confirm(draft: Draft, keys: Iterable[bytes] | None = None) -> None:
    """Confirm the deletions at some keys; by default, at all that the current operation wrote.

    The caller has checked that the client may delete these paths.
    """
    deletions = sorted(
        (_directory_of(key), version.dot)
        for key in (draft.edited if keys is None else keys)
        if not is_system_key(key) and (entry := draft.entry(key)) is not None
        for version in entry.versions
        if version.deleted
    )
    for directory, first, last in _ranges(deletions):
        place, target = _record_key(directory, last), b"%016x" % first[1]
        if len(place) < MAX_PATH:
            content = Content(content_hash(target), len(target))
            record = State(Kind.SYMLINK, deleted=True, content=content, target=target.decode())
            draft.set_aside(place, record)


def is_record(key: bytes) -> bool:
    """Whether a key is that of a confirmation."""
    return key.startswith(SETTLED) and key.rpartition(b"\0")[2].startswith(_NAME)


class Confirmations:
    """Reads the confirmations of one view; not for use by several threads."""

    def __init__(self, view: View) -> None:
        self._tombstones = Finder(view.head.graves, view.cache.read)

    def has(self, key: bytes, deletion: Dot) -> bool:
        """Whether a deletion of a path was confirmed."""
        start = _record_key(_directory_of(key), deletion)
        found = self._tombstones.first(start)
        if found is None or found[:-_DIGITS] != start[:-_DIGITS]:
            return False
        records = decode_entry(self._tombstones.get(found) or b"").versions
        return any(record.target.encode() <= start[-_DIGITS:] for record in records)


def _ranges(deletions: list[tuple[bytes, Dot]]) -> Iterator[tuple[bytes, Dot, Dot]]:
    """Yield the directory and the first and last dot of each run of consecutive deletions."""
    start = 0
    for at, (directory, (incarnation, n)) in enumerate(deletions):
        if at + 1 < len(deletions):
            next_directory, (next_incarnation, next_n) = deletions[at + 1]
            is_alike = (next_directory, next_incarnation) == (directory, incarnation)
            if is_alike and dots.count(next_n) == dots.count(n) + 1:
                continue
        yield directory, deletions[start][1], (incarnation, n)
        start = at + 1


def _record_key(directory: bytes, last: Dot) -> bytes:
    return b"%s%s\0%s%016x-%016x" % (SETTLED, directory, _NAME, *last)


def _directory_of(key: bytes) -> bytes:
    """Entries of the root use their own key: the filters of a link do not apply to the root."""
    return key.rpartition(b"\0")[0] or key
