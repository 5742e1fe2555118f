"""Reads the changes in a directory, newest first, without reading its whole history.

No index orders versions by time. However, the entry of a path contains its last change and gives
an upper bound for the time of the previous change:

- A tombstone records when the deleted version arrived.
- The version vector of a live version contains the dot of its predecessor. The dots of an
  incarnation increase with time, so the time of one dot is an upper bound for all lower dots.

The reader therefore scans the entries, newest first (`storage.tree.recent_entries`). It reads the
past versions of the scanned paths, starting with the path that has the latest bound. At any point,
all changes after the `horizon` are known.

There is one exception. If a file was deleted after a conflict, another side of the conflict may
have arrived later than the tombstone records. That edit is found only when the history of its path
is read.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from itertools import chain, islice
from operator import attrgetter
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core import dots
from aeorsync.core.auth.access import Access
from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.private.layout import IGNORE_FILE, RECORDS_DIR, SEALED_TYPE, SUFFIX
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.timeline.changes import MAX_GAP_MS, FileChange, time_of, without_extension
from aeorsync.core.timeline.grouping import LARGE_FOLDER
from aeorsync.core.versions import MERGED_BASE, UNMERGED_BASE, Entry, Kind, Version, decode_entry
from aeorsync.node.storage.commit.arrivals import default_arrival
from aeorsync.node.storage.snapshots.path_changes import (
    PathHistoryReader,
    arrival_change,
    deletion_change,
    merge_change,
    restore_change,
)
from aeorsync.node.storage.tree.private_folders import private_root
from aeorsync.node.storage.tree.recent_entries import (
    ALWAYS_RECENT,
    RecentEntries,
    TimedEntry,
    readable_ranges,
)
from aeorsync.node.storage.tree.views import View

VERSION_WORK: Final = 4
"""How many entries can be scanned in the time that reading one past version takes."""
_FIRST_ENTRIES: Final = 200
_MAX_SAMPLES: Final = 1000
_MAX_CHANGES: Final = 200_000
"""Maximum past changes held in memory, plus three per path. Older changes are dropped."""
_MAX_OVERHEAD: Final = 4096
"""Expected maximum bytes that encryption adds to a file, on top of half the file's size."""
_MIN_AGE_MS: Final = 1000
"""Files that arrive closer together than this are not an original and its copy."""
_SPECIAL_BASES: Final = frozenset({b"", RESTORED_BASE, MERGED_BASE, UNMERGED_BASE})
_DIRECTORY: Final = int(Kind.DIRECTORY)
_STORE: Final = SUFFIX.encode() + b"\0"
_STORE_RECORDS: Final = _STORE + RECORDS_DIR.encode()
_STORE_IGNORE_FILE: Final = _STORE + IGNORE_FILE.encode()


class _ReplacedVersion(msgspec.Struct, frozen=True, gc=False):
    """The version that the entry of a path replaced."""

    n: int  # the second component of the version's dot
    key: bytes


type _ByDot = defaultdict[int, list[_ReplacedVersion]]
"""The versions that entries replaced, by incarnation."""


class ChangeReader:
    """Reads the changes before a time, for the paths that an API key may read. Blocking.

    Attributes:
        path_count: The number of entries that were scanned, live or deleted.
        file_count: The number of live files and symlinks in the directory, up to `LARGE_FOLDER`.
        version_count: The number of versions of the paths whose history was read.
    """

    def __init__(
        self,
        view: View,
        directory: TreePath,
        access: Access,
        before_ms: int,
        check: Callable[[], object] = lambda: None,
    ) -> None:
        """Scan the newest entries of the directory.

        ``check`` is called periodically and may raise an exception to cancel the work.
        """
        self.path_count = self.version_count = 0
        self._access, self._before_ms, self._check = access, before_ms, check
        self._is_private = private_root(view, directory) is not None
        self._history_reader = PathHistoryReader(view, before_ms)
        self._live = view.live_finder()
        self._tombstones = view.tombstone_finder()
        self._last: list[FileChange] = []  # each is valid only until its path's history is read
        self._past: list[FileChange] = []  # changes of the paths whose history was read
        self._previous_ms: dict[bytes, int] = {}  # see `PathHistory`
        self._dropped_ms = 0  # changes up to this time were dropped from memory
        # Unread paths, sorted by their bound, or in queues by their predecessor's dot. Each scan
        # adds one queue for each incarnation.
        self._by_time: list[tuple[int, bytes]] = []
        self._by_dot: list[list[_ReplacedVersion]] = []
        self._queues: list[tuple[int, int]] = []  # a heap of negated bounds and `_by_dot` indexes
        self._samples: dict[int, FileChange | None] = {}
        self.file_count = sum(1 for _ in islice(self._live_files(view, directory), LARGE_FOLDER))
        self._unscanned = RecentEntries(view, directory, access, self._is_included, check)
        if self._unscanned.next_ms == ALWAYS_RECENT:
            self._scan(self._unscanned.take(1))
        # No page can end within this time of the newest change.
        self._scan(self._unscanned.take(_FIRST_ENTRIES, self._unscanned.next_ms - MAX_GAP_MS))

    @property
    def work(self) -> int:
        """The work done so far. An entry costs 1, a past version `VERSION_WORK`."""
        return self.path_count + VERSION_WORK * self.version_count

    @property
    def horizon(self) -> int:
        """The time after which all changes are known, or 0 if the whole history is known."""
        return max(self._dropped_ms, self._unscanned.next_ms, *self._latest_time_bounds())

    @property
    def is_finished(self) -> bool:
        """Whether `read_more` cannot move the horizon any further."""
        return self.horizon <= self._dropped_ms

    def changes(self, since_ms: int) -> list[FileChange]:
        """Return the changes from a time on that are known so far, in no particular order."""
        read, before_ms = self._previous_ms, self._before_ms
        self._last = [one for one in self._last if one.key not in read]
        return [one for one in chain(self._last, self._past) if since_ms <= one.when < before_ms]

    def read_more(self, versions: int) -> None:
        """Read approximately ``versions`` more past versions, and scan as much if necessary."""
        if self._unscanned.next_ms >= max(1, *self._latest_time_bounds()):
            self._scan(self._unscanned.take(VERSION_WORK * versions))
        goal = self.version_count + versions
        while self.version_count < goal and self._read_next():
            self._check()
            if len(self._past) > 2 * (max_changes := _MAX_CHANGES + 3 * self.path_count):
                self._past.sort(key=time_of)
                self._dropped_ms = max(self._dropped_ms, self._past[-max_changes].when)
                del self._past[:-max_changes]

    def _latest_time_bounds(self) -> tuple[int, int]:
        """Return the latest bound of the paths in `_by_time`, and of those in `_by_dot`."""
        return (
            self._by_time[-1][0] if self._by_time else 0,
            -self._queues[0][0] if self._queues else 0,
        )

    def _read_next(self) -> bool:
        """Read the path with the latest bound. Return False if that cannot move the horizon."""
        by_time, by_dot = self._latest_time_bounds()
        if max(by_time, by_dot) <= self._dropped_ms:
            return False
        if by_time >= by_dot:
            self._read_path(self._by_time.pop()[1])
            return True
        _, queue = heappop(self._queues)
        paths = self._by_dot[queue]
        bound_ms = min(by_dot, self._read_path(paths.pop().key))
        if paths:
            heappush(self._queues, (-bound_ms, queue))
        return True

    def _read_path(self, key: bytes) -> int:
        """Read a path's history if it is still unread, and return `PathHistory.previous_ms`."""
        if key not in self._previous_ms:
            past = self._history_reader.read(key, self._entry(key))
            self._past += map(self._flag_encrypted_copy, past.changes)
            self._previous_ms[key] = past.previous_ms
            self.version_count += past.versions
        return self._previous_ms[key]

    def _is_included(self, key: bytes, versions: tuple[Version, ...]) -> bool:
        """Whether an entry belongs to the timeline, if the API key may read it."""
        version = versions[0]
        if key.find(_STORE) >= 0 and _is_excluded(key, version, is_private=self._is_private):
            return False
        return version.kind != _DIRECTORY or not all(one.is_purge for one in versions)

    def _live_files(self, view: View, directory: TreePath) -> Iterator[bytes]:
        """Yield the keys of the included files and symlinks."""
        for part in readable_ranges(directory, self._access):
            for key, data in view.live_items(*part):
                self._check()
                if self._access.may_read(from_key(key)):
                    versions = decode_entry(data).versions
                    is_file = len(versions) > 1 or versions[0].kind != _DIRECTORY
                    if is_file and self._is_included(key, versions):
                        yield key

    def _scan(self, entries: list[TimedEntry]) -> None:
        """Add the last change of each entry, and queue its path for `_read_next`."""
        last, author_of = self._last, dots.author_mark
        by_dot: _ByDot = defaultdict(list)
        for when, key, data in entries:
            versions = decode_entry(data).versions
            version = versions[0]
            base = version.base
            if len(versions) > 1 or version.kind == _DIRECTORY:
                self._add_conflict_or_directory(key, versions)
            elif version.deleted:
                self._check()
                self._add_tombstone(key, version)
            elif base not in _SPECIAL_BASES and base != version.content.hash and version.vector:
                # A plain edit, the most common case, is handled here without further calls.
                author = author_of(version.n)
                last.append(
                    FileChange(when, key, "changed", author, "overwritten", b"", version.created)
                )
                for incarnation, n in version.vector:
                    by_dot[incarnation].append(_ReplacedVersion(n, key))
            else:
                self._check()
                self._add_file(key, version, by_dot)
        self.path_count += len(entries)
        self._by_time.sort()
        for paths in by_dot.values():
            paths.sort(key=attrgetter("n"))
            [successor] = self._entry(paths[-1].key).versions
            heappush(self._queues, (-successor.updated, len(self._by_dot)))
            self._by_dot.append(paths)

    def _add_conflict_or_directory(self, key: bytes, versions: tuple[Version, ...]) -> None:
        version = versions[0]
        if len(versions) > 1:
            self._by_time.append((max(one.updated for one in versions), key))
        elif version.vector and not version.deleted:  # it may have been a file before
            self._by_time.append((version.updated, key))

    def _entry(self, key: bytes) -> Entry:
        """Return the entry of one of the scanned paths."""
        return decode_entry(self._live.get(key) or self._tombstones.get(key) or b"")

    def _add_tombstone(self, key: bytes, version: Version) -> None:
        arrival = self._history_reader.arrival(key, version)
        since = arrival.when_ms if arrival else default_arrival(version, is_deletion=True)
        if deletion := deletion_change(key, version, since):
            self._last.append(deletion)
        self._by_time.append((max(1, since), key))

    def _add_file(self, key: bytes, version: Version, by_dot: _ByDot) -> None:
        """Add a live file whose last change was not a plain edit."""
        when, base = version.updated, version.base
        if not version.vector:
            added = arrival_change(key, version, when, "added")
            self._last.append(self._flag_encrypted_copy(added))
            return
        if base == version.content.hash:  # only its date or mode was changed
            self._by_time.append((when, key))
            return
        for incarnation, n in version.vector:
            by_dot[incarnation].append(_ReplacedVersion(n, key))
        if base == RESTORED_BASE:
            self._add_restored(key, version, when)
        elif version.is_merge:
            self._last.append(merge_change(key, version, when))
        else:
            self._add_without_base(key, version, when)

    def _add_restored(self, key: bytes, version: Version, when: int) -> None:
        arrival = self._history_reader.arrival(key, version)
        self._last.append(restore_change(key, version, when, arrival))

    def _add_without_base(self, key: bytes, version: Version, when: int) -> None:
        """Add a version that is new, restored or moved here.

        Only the path's history distinguishes these cases. One path per commit is read as a sample,
        and its result is assumed for the other paths until they are read too.
        """
        if when not in self._samples and len(self._samples) < _MAX_SAMPLES:
            known = len(self._past)
            self._read_path(key)
            own = (one for one in self._past[known:] if one.when == when)
            self._samples[when] = next(own, None)
        elif (sample := self._samples.get(when)) is None:
            self._by_time.append((when, key))
        elif sample.action == "restored":
            self._add_restored(key, version, when)
        else:
            harm = None if sample.action == "added" else sample.harm
            change = arrival_change(key, version, when, sample.action, harm)
            self._last.append(self._flag_encrypted_copy(change))

    def _flag_encrypted_copy(self, added: FileChange) -> FileChange:
        """Mark a new file that may be an encrypted copy: ``a.txt.locked`` beside ``a.txt``.

        Ransomware creates such copies, and the mass-deletion guard may be holding the deletions of
        the originals.
        """
        if added.action != "added" or added.when >= self._before_ms:
            return added
        if (stem := without_extension(added.key)) == added.key:
            return added
        data = self._live.get(stem) or self._tombstones.get(stem)
        if data is None or not self._access.may_read(from_key(stem)):
            return added
        original, copy = decode_entry(data).versions[0], self._entry(added.key).versions[0]
        size = original.content.size
        is_copy = (
            original.is_file
            and added.when - original.created >= _MIN_AGE_MS
            and original.content.hash != copy.content.hash
            and size <= copy.content.size <= size * 3 // 2 + _MAX_OVERHEAD
        )
        return replace(added, harm="duplicated") if is_copy else added


def _is_excluded(key: bytes, version: Version, *, is_private: bool) -> bool:
    """Whether a path is a private folder's record, or is in a nested private folder.

    A restore of the directory would not change these paths.
    """
    if _STORE_RECORDS in key or key.endswith(_STORE_IGNORE_FILE):
        return True
    return not is_private and version.content_type == SEALED_TYPE
