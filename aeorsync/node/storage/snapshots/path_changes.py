"""Derives the changes of one path from its entry and its past versions."""

from bisect import bisect_left
from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from aeorsync.core import dots, temporary_names
from aeorsync.core.hlc import MAX_STAMP, make_stamp
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import from_key, parent_key
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.timeline.changes import Action, DamageKind, FileChange
from aeorsync.core.versions import REF_SIZE, Entry, Kind, Version
from aeorsync.node.storage.changes.file_identity import SAVE_WINDOW_MS
from aeorsync.node.storage.commit.arrivals import ArrivalReader, ArrivalTime, record_key
from aeorsync.node.storage.commit.replaced_versions import DELETED_MARK, dot_in_name, parse
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion, list_resolved_sides
from aeorsync.node.storage.tree.snapshot_records import REPLACED, RESOLVED
from aeorsync.node.storage.tree.views import View

_SAME_COMMIT_MS: Final = 1000
"""Maximum time between the stamps of one commit."""
_OLDER_NS: Final = 60 * 1_000_000_000
"""Minimum decrease of a file's modification time that counts as backdating."""
_COARSE_SIZE_BITS: Final = 16
_STAMP: Final = b"%016x"
"""Name prefix of a replaced version; see `replaced_versions.replaced_version_key`."""
_LAST_DOT: Final = (2**64 - 1, 2**64 - 1)
_DIRECTORY: Final = int(Kind.DIRECTORY)
_arrival_of: Final = attrgetter("arrived_ms")

type _Row = tuple[bytes, bytes]
"""The name and encoded entry of a tombstone that stores a replaced version."""


class PathHistory(Struct, frozen=True, gc=False):
    """The changes of a path, with statistics from reading its history."""

    changes: list[FileChange]
    versions: int  # number of versions of the path
    # An upper bound for the write time of every version that the entry replaced.
    previous_ms: int


class PathHistoryReader:
    """Reads path histories, fastest in key order. Blocking and not thread-safe."""

    def __init__(self, view: View, before_ms: int) -> None:
        """Prepare to read the changes before a time."""
        self._view, self._before_ms = view, before_ms
        self._first_late_name = _STAMP % min(make_stamp(before_ms), MAX_STAMP)
        self._arrivals = ArrivalReader(view)
        self._records = view.tombstone_finder()
        self._replaced = view.tombstone_finder()
        self._directory, self._has_arrivals = b"", False

    def read(self, key: bytes, entry: Entry) -> PathHistory:
        """Return a path's changes before the cutoff time, given its key and entry."""
        rows = self._replaced_version_rows(key)
        visible = visible_versions(entry)
        sides = [] if visible.winner.kind == _DIRECTORY else self._read_conflict_sides(key)
        is_plain = not sides and len(entry.versions) == 1 and visible.is_live
        stop_at = bisect_left(rows, (self._first_late_name,))
        if not (is_plain and self._arrived_in_order(key, visible.winner, rows[stop_at:])):
            stop_at = len(rows)
        replaced, skipped = self._read_replaced_versions(key, rows, stop_at)
        # Versions after the first one past the cutoff do not affect the earlier changes.
        versions = (
            replaced
            if skipped
            else [*replaced, *self._read_current_versions(key, entry, replaced), *sides]
        )
        files = [past for past in versions if past.version.kind != _DIRECTORY]
        files.sort(key=_arrival_of)
        return PathHistory(
            _changes_before(key, files, self._before_ms),
            len(versions) + (skipped + 1 if skipped else 0),
            visible.winner.updated if skipped else _predecessor_time_ms(visible.winner, replaced),
        )

    def arrival(self, key: bytes, version: Version) -> ArrivalTime | None:
        """Return the recorded arrival of a version of a path."""
        return self._arrivals.find(key, version.dot) if self._may_have_arrival(key) else None

    def _may_have_arrival(self, key: bytes) -> bool:
        """Whether the directory of a path has any arrival records."""
        directory = parent_key(key)
        if not directory or directory != self._directory:  # root paths have separate records
            found = self._records.first_key_from(record_key(key, (0, 0)))
            self._directory = directory
            self._has_arrivals = found is not None and found <= record_key(key, _LAST_DOT)
        return self._has_arrivals

    def _replaced_version_rows(self, key: bytes) -> list[_Row]:
        """Return the tombstones that store the replaced versions of a path, oldest first."""
        prefix = REPLACED + key + b"\0"
        records, start = self._replaced.items(prefix + b"0", prefix + b"1"), len(prefix)
        return [(name, data) for record, data in records if 0 not in (name := record[start:])]

    def _read_conflict_sides(self, key: bytes) -> list[PastVersion]:
        """Return the sides of the resolved conflicts of a path."""
        prefix = RESOLVED + key + b"\0"
        if not (self._records.first_key_from(prefix) or b"").startswith(prefix):
            return []
        sides = list_resolved_sides(self._view, from_key(key), self._arrivals)
        return [side for side_key, side in sides if side_key == key]

    def _arrived_in_order(self, key: bytes, present: Version, late_rows: list[_Row]) -> bool:
        """Whether there are versions past the cutoff, and all of them arrived at their stamps."""
        late = [name for name, _ in late_rows]
        if not late or late[-1] > _STAMP % present.stamp or DELETED_MARK in b"/".join(late):
            return False
        if not self._may_have_arrival(key):
            return True
        late_dots = (present.dot, *map(dot_in_name, late))
        return not any(dot and self._arrivals.find(key, dot) for dot in late_dots)

    def _read_replaced_versions(
        self, key: bytes, rows: list[_Row], stop_at: int
    ) -> tuple[list[PastVersion], int]:
        """Return the versions in ``rows``, and the number of rows skipped as past the cutoff.

        From the index ``stop_at`` on, the first file that arrived past the cutoff is the last one.
        """
        versions, since = [], 0
        has_arrivals = self._may_have_arrival(key)
        for count, (name, data) in enumerate(rows, 1):
            if (past := parse(name, data, since)) is None:
                continue
            since = max(since, past.until)
            arrival = self._arrivals.find(key, past.version.dot) if has_arrivals else None
            versions.append(past if arrival is None else replace(past, arrival=arrival))
            is_late = count > stop_at and past.arrived_ms >= self._before_ms
            if is_late and past.version.kind != _DIRECTORY:
                return versions, len(rows) - count
        return versions, 0

    def _read_current_versions(
        self, key: bytes, entry: Entry, replaced: list[PastVersion]
    ) -> Iterator[PastVersion]:
        """Yield the versions of an entry, omitting a deletion that lost to an edit."""
        visible = visible_versions(entry)
        since = max((one.until for one in replaced), default=0)
        for version in entry.versions:
            arrival = self.arrival(key, version)
            is_shown = version == visible.winner or version in visible.losers
            if version.deleted and not (is_shown and visible.is_live):
                yield PastVersion(version, version.updated, "deleted", since, arrival)
            elif is_shown and not version.deleted:
                yield PastVersion(version, version.updated, "replaced", arrival=arrival)


def _predecessor_time_ms(present: Version, replaced: list[PastVersion]) -> int:
    """Return the stamp of the current version's predecessor, or its own if that is gone."""
    last = replaced[-1] if replaced else None
    if last is None or last.version.dot not in present.vector:
        return present.updated
    is_adjacent = last.end == "deleted" or last.until > present.updated - _SAME_COMMIT_MS
    return last.version.updated if is_adjacent else present.updated


def fingerprint(version: Version) -> bytes:
    """Return a value that does not change when a file is renamed or restored."""
    content = version.content
    if version.content_type != SEALED_TYPE:
        return content.hash
    # An encrypted file's first chunk contains its path. A large file's chunks are not listed here.
    return (
        (content.size >> _COARSE_SIZE_BITS).to_bytes(8)
        if content.depth
        else content.refs[REF_SIZE:]
    )


def arrival_change(
    key: bytes, version: Version, when: int, action: Action, harm: DamageKind | None = None
) -> FileChange:
    """Return the change by which a version arrived."""
    author = dots.author_mark(version.n)
    return FileChange(
        when, key, action, author, harm, fingerprint(version), version.created, version.mtime
    )


def restore_change(
    key: bytes, version: Version, when: int, arrival: ArrivalTime | None
) -> FileChange:
    """Return the change by which a version was restored, given its recorded arrival.

    A restored version may keep the author of its content, so only the record says who restored it.
    """
    change = arrival_change(key, version, when, "restored")
    if arrival is not None and arrival.is_restore_of(version):
        return replace(change, author=arrival.recorded_by)
    return replace(change, author=dots.NO_AUTHOR)


def merge_change(key: bytes, version: Version, when: int) -> FileChange:
    """Return the change by which a merged version arrived. It keeps all edits, so is harmless."""
    return FileChange(when, key, "changed", version.author, created=version.created, is_merge=True)


def deletion_change(key: bytes, version: Version, since: int) -> FileChange | None:
    """Return the deletion that a tombstone records, or None for an editor's temporary file."""
    when = version.updated
    if when - since < SAVE_WINDOW_MS and temporary_names.is_temporary(from_key(key)):
        return None
    author, content = dots.author_mark(version.n), fingerprint(version)
    return FileChange(
        when, key, "deleted", author, "deleted", content, version.created, version.mtime, since
    )


def _changes_before(key: bytes, versions: list[PastVersion], before_ms: int) -> list[FileChange]:
    """Return the changes between the sorted versions of a path that happened before a time."""
    changes: list[FileChange] = []
    previous: PastVersion | None = None
    for at, past in enumerate(versions, 1):
        when, is_deleted = past.arrived_ms, past.end == "deleted"
        deletion = deletion_change(key, past.version, when) if is_deleted else None
        if is_deleted and deletion is None:
            continue
        if (
            previous is not None
            and previous.until < before_ms
            and _has_thinned_version_between(previous, past)
        ):
            changes.append(
                FileChange(
                    previous.until,
                    key,
                    "changed",
                    dots.NO_AUTHOR,
                    "overwritten",
                    created=previous.version.created,
                )
            )
        if when < before_ms and past.version.is_merge:
            changes.append(merge_change(key, past.version, when))
        elif when < before_ms and (arrival := _classify_arrival(key, previous, past, when)):
            if is_deleted and arrival.action != "restored":
                arrival = replace(arrival, author=_author_of_deleted(past, versions))
            changes.append(arrival)
        if deletion is not None and deletion.when < before_ms:
            following = versions[at] if at < len(versions) else None
            if not (following and _is_part_of_save(past, following)):
                changes.append(deletion)
        previous = past
    return changes


def _has_thinned_version_between(previous: PastVersion, one: PastVersion) -> bool:
    """Whether a version between two retained versions was removed by thinning."""
    is_current = previous.until == previous.version.updated  # both are sides of a conflict
    is_replaced = previous.end == "replaced" and not is_current
    return is_replaced and one.arrived_ms - previous.until > _SAME_COMMIT_MS


def _classify_arrival(
    key: bytes, previous: PastVersion | None, one: PastVersion, when: int
) -> FileChange | None:
    """Return the change that introduced a version, or None if the content is unchanged."""
    version = one.version
    if version.base == RESTORED_BASE:
        return restore_change(key, version, when, _own_arrival(one))
    if previous is None:
        return _classify_oldest(key, one, when)
    old = previous.version
    is_same = fingerprint(old) == fingerprint(version)
    if (
        previous.end == "deleted"
        and previous.until <= when
        and not _is_part_of_save(previous, one)
    ):
        # In a private folder the client performs the restore, so the file gets a new identity.
        is_back = is_same and (old.created == version.created or old.content_type == SEALED_TYPE)
        if is_back:
            return restore_change(key, version, when, _own_arrival(one))
        return arrival_change(key, version, when, "added")
    if old.content.hash == version.content.hash and not _has_thinned_version_between(
        previous, one
    ):
        return None
    is_older = version.mtime < old.mtime - _OLDER_NS
    harm: DamageKind = "backdated" if is_older else "overwritten"
    change = arrival_change(key, version, when, "changed", harm)
    # Resolving a conflict, or undoing that, repeats a version under its original author.
    is_repeated = version.base == version.content.hash or when > version.updated
    return replace(change, author=dots.NO_AUTHOR) if is_repeated else change


def _classify_oldest(key: bytes, one: PastVersion, when: int) -> FileChange:
    """Return the change that introduced the oldest retained version of a path."""
    if _is_first_version(one):
        return arrival_change(key, one.version, when, "added")
    return arrival_change(key, one.version, when, "changed", "overwritten")


def _own_arrival(one: PastVersion) -> ArrivalTime | None:
    """Return the arrival that was recorded with a version, and not when it was removed.

    A deletion or a move writes a record of its own, whose author did not restore the version.
    """
    return one.arrival if one.end == "replaced" else None


def _is_first_version(one: PastVersion) -> bool:
    """Whether the oldest retained version of a path was also its first version."""
    own_arrival = _own_arrival(one)
    is_restored = own_arrival is not None and own_arrival.is_restore_of(one.version)
    # The record of a restore never has `is_first`. Trusting it would turn a file that came back
    # from the trash into an overwritten one, which counts as damage.
    if one.arrival is not None and not is_restored:
        return one.arrival.is_first
    return not one.version.base or one.arrived_ms - one.version.created < _SAME_COMMIT_MS


def _is_part_of_save(gone: PastVersion, following: PastVersion) -> bool:
    """Whether a deletion was only part of saving the next version of the same file."""
    old, new = gone.version, following.version
    return (
        0 <= following.arrived_ms - gone.until < SAVE_WINDOW_MS
        and new.created == old.created
        and new.base != RESTORED_BASE
        and new.content.hash != old.content.hash
    )


def _author_of_deleted(deleted: PastVersion, versions: list[PastVersion]) -> int:
    """Return the author of a deleted version, taken from its tombstone's version vector."""
    known = {one.version.dot for one in versions}
    authors = {dots.author_mark(n) for i, n in deleted.version.vector if (i, n) not in known}
    return authors.pop() if len(authors) == 1 else dots.NO_AUTHOR
