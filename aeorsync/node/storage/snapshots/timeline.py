"""Finds the versions that each path had at a given time, from their start and end times.

The sources are the current entries, the replaced versions (`storage.commit.replaced_versions`),
the sides of resolved conflicts and the arrival records (`storage.commit.arrivals`).
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from aeorsync.core.hlc import MAX_AHEAD_MS, make_stamp
from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import ROOT, TreePath, parent_key, to_key
from aeorsync.core.versions import EMPTY_CONTENT_HASH, Entry, Version, covers, decode_entry
from aeorsync.node.storage.commit.arrivals import ArrivalReader
from aeorsync.node.storage.commit.replaced_versions import parse
from aeorsync.node.storage.commit.resolved_conflicts import (
    PastVersion,
    list_history_records,
    list_resolved_sides,
)
from aeorsync.node.storage.tree.snapshot_records import REPLACED
from aeorsync.node.storage.tree.views import View

_SAME_CHANGE_MS: Final = 1000
"""Maximum time between the stamps of a deletion and of the version that it saves."""


@dataclass(slots=True)
class Timeline:
    """The known versions of one path around a point in time."""

    when_ms: int
    present: list[PastVersion] = field(default_factory=list)  # the versions at that time
    first_after: PastVersion | None = None  # the first version that arrived later
    replaced: PastVersion | None = None  # the last version that was replaced by then
    deleted_ms: int = 0  # when the last deletion before then was made
    ended_ms: int = 0  # when the last replaced version ended, even if after that time
    # The arrival of the last version whose successor was stamped by a clock that was behind.
    undated_ms: int = 0

    def add_current(self, one: PastVersion) -> None:
        """Add a current version of the path. Call this after adding all past versions."""
        if one.arrived_ms > self.when_ms:
            self.add(one)
            return
        # A peer's record may end late, because it records when that node received the change.
        seen = one.version.vector
        self.present = [*(old for old in self.present if not covers(seen, old.version.dot)), one]

    def add(self, one: PastVersion) -> None:
        """Add a version that has ended."""
        written = one.arrived_ms
        if written > self.when_ms:
            if self.first_after is None or _version_sort_key(one) < _version_sort_key(
                self.first_after
            ):
                self.first_after = one
        elif one.until > self.when_ms:
            self.present.append(one)
        elif one.until < written - MAX_AHEAD_MS:
            self.undated_ms = max(self.undated_ms, written)
        elif one.end == "deleted":
            self.deleted_ms = max(self.deleted_ms, one.until)
        elif self.replaced is None or _version_sort_key(one) > _version_sort_key(self.replaced):
            self.replaced = one

    @property
    def is_undated(self) -> bool:
        """Whether the path was changed at an unknown time, before or after `when_ms`."""
        known = [one.arrived_ms for one in (*self.present, self.replaced) if one is not None]
        return self.undated_ms > max([self.deleted_ms, *known])

    @property
    def was_deleted(self) -> bool:
        """Whether the last known event before that time is a deletion."""
        last = self.replaced
        earliest = 1 if last is None else max(last.arrived_ms, last.until - _SAME_CHANGE_MS)
        return self.deleted_ms >= earliest

    def visible_at_time(self) -> list[PastVersion]:
        """Return the versions that readers saw, best first: several for a conflict."""
        if len(self.present) <= 1:
            return self.present
        ranked = tuple(_with_historical_rank(one, self.when_ms) for one in self.present)
        visible = visible_versions(Entry(ranked))
        return [
            next(one for one in self.present if is_same_state(one.version, version))
            for version in visible.sides
        ]


def timelines(view: View, path: TreePath, when_ms: int) -> Iterator[tuple[bytes, Entry, Timeline]]:
    """Yield the key, entry and timeline of a path and of each path below it."""
    arrivals = ArrivalReader(view)
    past: defaultdict[bytes, Timeline] = defaultdict(lambda: Timeline(when_ms))
    for record_key, data in list_history_records(view, REPLACED, path):
        key = parent_key(record_key[len(REPLACED) :])
        line = past[key]
        if (one := parse(record_key, data, line.ended_ms)) is not None:
            line.ended_ms = max(line.ended_ms, one.until)
            line.add(replace(one, arrival=arrivals.find(key, one.version.dot)))
    for key, one in list_resolved_sides(view, path, arrivals):
        past[key].add(one)
    for key, entry in _entries(view, path):
        line = past.pop(key) if key in past else Timeline(when_ms)
        _add_entry(line, key, entry, arrivals)
        yield key, entry, line


def _add_entry(line: Timeline, key: bytes, entry: Entry, arrivals: ArrivalReader) -> None:
    visible = visible_versions(entry)
    for version in entry.versions:
        arrival = arrivals.find(key, version.dot)
        if version.deleted:
            held = replace(version, deleted=False)
            line.add(PastVersion(held, version.updated, "deleted", line.ended_ms, arrival))
        # A version that another version superseded was saved as replaced.
        elif any(is_same_state(version, shown) for shown in visible.sides):
            line.add_current(PastVersion(version, version.updated, "replaced", arrival=arrival))


def _entries(view: View, path: TreePath) -> Iterator[tuple[bytes, Entry]]:
    """Yield the entries at a path and below it, live and deleted."""
    own = view.entry_at(path)
    if path != ROOT and own is not None:
        yield to_key(path), own
    for rows in (view.walk(path), view.tombstones(path)):
        yield from ((key, decode_entry(data)) for key, data in rows)


def _with_historical_rank(one: PastVersion, when_ms: int) -> Version:
    """Return a version with the stamp and base by which readers ranked it at a time."""
    version = one.version
    if version.updated > when_ms:  # it holds the state of an earlier version
        version = replace(version, stamp=make_stamp(one.arrived_ms), base=b"")
    # The version was visible, so it must not rank as a new empty file, which loses to content.
    return (
        replace(version, base=EMPTY_CONTENT_HASH)
        if version.content.hash == EMPTY_CONTENT_HASH
        else version
    )


def _version_sort_key(one: PastVersion) -> tuple[int, int]:
    return one.arrived_ms, one.until
