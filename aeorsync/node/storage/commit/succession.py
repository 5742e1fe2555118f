"""Relates the versions of a path before a change to those after it.

Every state that leaves a path is recorded in one of three ways. It continues in a new version (its
*heir*: a deletion, or the same state with another date), is retained as a side of a resolved
conflict (`storage.commit.resolved_conflicts`), or is retained as a replaced version
(`storage.commit.replaced_versions`). An heir inherits the arrival time of the state
(`storage.commit.arrivals`).
"""

from collections.abc import Callable, Iterator

from aeorsync.core.merge import (
    conflict_resolutions,
    discarded_versions,
    is_same_state,
    replaced_versions,
    visible_versions,
)
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.versions import Entry, Version, covers
from aeorsync.node.storage.commit.arrivals import (
    ArrivalReader,
    ArrivalTime,
    NewVersion,
    arrival_from_record,
    build_arrival_records,
    default_arrival,
    record_key,
)
from aeorsync.node.storage.commit.draft import Draft


def superseded_versions(before: Entry, after: Entry) -> list[Version]:
    """Return the versions that a local change supersedes and that must be retained."""
    if not len(before.versions) == len(after.versions) == 1:
        return _superseded_concurrent_versions(before, after)
    [old] = before.versions
    [new] = after.versions
    is_other_directory = old.is_folder and old.created != new.created
    if _has_same_state(old, new) and not is_other_directory:
        is_undeleted = old.deleted and not new.deleted
        return [old] if is_undeleted and not old.is_purge else []
    if old.is_purge or discarded_versions(before, after):
        return []
    return [old]


def _superseded_concurrent_versions(before: Entry, after: Entry) -> list[Version]:
    """Return the `superseded_versions` of a path with several versions before or afterwards."""
    superseded = replaced_versions(before, after)
    visible = visible_versions(before)
    resolved: list[Version] = []
    for _, sides in conflict_resolutions(before, after):
        resolved += sides
    heirs = [new for new in after.versions if new not in before.versions]
    for old in before.versions:
        if old in superseded or old in after.versions or old.is_purge:
            continue
        is_visible = old == visible.winner or old in visible.losers
        continues = old in resolved or any(
            _find_replaced_version(before, new) == old for new in heirs
        )
        if old.deleted or (is_visible and not continues):
            superseded.append(old)
    return superseded


def newly_hidden_versions(before: Entry, after: Entry) -> list[Version]:
    """Return the versions that stay in an entry, but that a change hides; see `core.merge`."""
    if len(after.versions) == 1:
        return []
    was, now = visible_versions(before), visible_versions(after)
    return [
        old
        for old in was.sides
        if not old.deleted
        and old in after.versions
        and not any(is_same_state(old, shown) for shown in now.sides)
    ]


def creates_only_new_paths(draft: Draft) -> bool:
    """Whether the current operation needs no history records; adopted edits have theirs.

    This is true if it replaces nothing, and the stamp of each version shows when it arrived.
    """
    for _, before, after in draft.edits(0):
        if before is not None:
            return False
        for new in after.versions:
            if new.deleted or new.stamp <= draft.view.head.stamp or new.created < new.updated:
                return False
    return True


class ArrivalRecorder:
    """Writes the arrival records of the current operation of a draft."""

    def __init__(self, draft: Draft, is_kept: Callable[[bytes, Version], bool]) -> None:
        """``is_kept`` returns whether the operation retains a version as replaced."""
        self._draft = draft
        self._is_kept = is_kept
        self._stored = ArrivalReader(draft.view)
        self._new: list[NewVersion] = []

    def record_change(self, key: bytes, before: Entry | None, after: Entry) -> None:
        """Record a local change to a path."""
        old = () if before is None else before.versions
        is_first = all(one.is_purge for one in old)
        for new in after.versions:
            if new not in old:
                inherited = self._find_inherited_arrival(key, before, after, new)
                arrival = inherited or ArrivalTime(self._written_ms(new), is_first)
                # A restored version may keep its author, so the record names who restored it.
                is_restore = inherited is None and _is_restore(new, old)
                is_needed = is_restore or _needs_record(new, arrival, old)
                self._new.append((key, new.dot, arrival if is_needed else None))
        if before is not None and (len(old) > 1 or old[0].updated > self._draft.stamp_ms):
            # Write separate records, because the dots in between belong to other operations.
            for version in self._find_undated_versions(key, before, after):
                self._write([version])

    def finish(self) -> None:
        """Write the records for all changes."""
        if any(arrival is not None for _, _, arrival in self._new):
            self._write(self._new)

    def _write(self, versions: list[NewVersion]) -> None:
        for tombstone_key, state in build_arrival_records(versions):
            self._draft.write_leading_tombstone(tombstone_key, state)

    def _written_ms(self, version: Version) -> int:
        """Return the write time of a new version, which may reuse an earlier stamp."""
        if version.deleted or self._has_new_stamp(version):
            return version.updated
        return self._draft.stamp_ms

    def _has_new_stamp(self, version: Version) -> bool:
        return version.stamp > self._draft.view.head.stamp

    def _find_inherited_arrival(
        self, key: bytes, before: Entry | None, after: Entry, new: Version
    ) -> ArrivalTime | None:
        """Return the arrival that a new version inherits, or None if it is not an heir."""
        if before is None:
            return None
        old = _find_replaced_version(before, new)
        if old is None:
            return None
        if new.deleted:
            # A deletion restored into a conflict has its old stamp and supersedes nothing.
            is_rewritten = len(after.versions) > 1 and not self._has_new_stamp(new)
            return None if is_rewritten else self._find_earliest_arrival(key, before, old)
        if self._is_kept(key, old):
            return None  # that record ends where the new version begins
        arrival = self._find_earliest_arrival(key, before, old)
        # A version dated in the future is rewritten once the clock is correct.
        return arrival._replace(when_ms=min(arrival.when_ms, self._draft.stamp_ms))

    def _find_undated_versions(
        self, key: bytes, before: Entry, after: Entry
    ) -> Iterator[NewVersion]:
        """Yield the replaced versions whose stamps will not show their arrival time.

        A state may have arrived earlier, in a concurrent version. A stamp is also clamped to the
        time of the replacement, which is earlier if the clock has moved backward.
        """
        visible = visible_versions(before)
        for old in visible.sides:
            if not (old.deleted or old in after.versions or self._find_recorded_arrival(key, old)):
                arrival = self._find_earliest_arrival(key, before, old)
                is_cut = old.updated > self._draft.stamp_ms and self._is_kept(key, old)
                if is_cut or arrival.when_ms != old.updated:
                    yield key, old.dot, arrival

    def _find_earliest_arrival(self, key: bytes, entry: Entry, version: Version) -> ArrivalTime:
        """Return when the state of a live version arrived; equal versions are shown as one."""
        return min(
            self._find_recorded_arrival(key, one) or ArrivalTime(one.updated, not one.vector)
            for one in entry.versions
            if one is version or is_same_state(one, version)
        )

    def _find_recorded_arrival(self, key: bytes, version: Version) -> ArrivalTime | None:
        return self._stored.find(key, version.dot) or self._find_pending_arrival(key, version)

    def _find_pending_arrival(self, key: bytes, version: Version) -> ArrivalTime | None:
        """Return the arrival recorded by an earlier operation of the same commit."""
        if not self._draft.operations:
            return None
        entry = self._draft.entry(record_key(key, version.dot))
        return None if entry is None else arrival_from_record(entry.versions[0])


def _needs_record(version: Version, arrival: ArrivalTime, before: tuple[Version, ...]) -> bool:
    """Whether a new version needs a record."""
    if arrival.when_ms != default_arrival(version, is_deletion=version.deleted):
        return True
    # A file created elsewhere could be mistaken for an edit of an expired version.
    is_moved_in = arrival.is_first and version.created < arrival.when_ms
    # Readers assume that a deleted version came after all others, which is wrong in a conflict.
    return is_moved_in or (version.deleted and len(before) > 1)


def _is_restore(version: Version, before: tuple[Version, ...]) -> bool:
    """Whether a new version brings back earlier content, or a deleted file."""
    if version.deleted or version.is_folder:
        return False
    return version.base == RESTORED_BASE or any(
        old.deleted and old.created == version.created and _has_same_state(old, version)
        for old in before
    )


def _find_replaced_version(before: Entry, new: Version) -> Version | None:
    """Return the version that ``new`` is the heir of. A conflict resolution has none."""
    if len(before.versions) == 1:
        [old] = before.versions
        is_heir = not old.deleted and _has_same_state(new, old) and covers(new.vector, old.dot)
        return old if is_heir else None
    visible = visible_versions(before)
    seen = [old for old in visible.sides if covers(new.vector, old.dot)]
    if len(seen) > 1 and not new.deleted:
        return None
    return next((old for old in seen if not old.deleted and _has_same_state(new, old)), None)


def _has_same_state(one: Version, other: Version) -> bool:
    """Whether two versions hold the same state, live or deleted."""
    return (
        one.content.hash == other.content.hash
        and (one.kind, one.target, one.executable) == (other.kind, other.target, other.executable)
        and (one.content_type == other.content_type or one.media_type == other.media_type)
    )
