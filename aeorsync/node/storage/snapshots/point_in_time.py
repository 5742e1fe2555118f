"""Lists how a path and its descendants differ from a past time, as one caller may see it.

`past_states` determines the past, and `restore_to_time` brings it back. The rules in between:

    rule             effect                                  reason
    ----             ------                                  ------
    untraced         the past is unknown                     the record of a move may have expired,
                                                             and a restore would then delete the
                                                             item's only copy
    outside history  the past is unknown                     *history follows the reader*
    unchanged        left out, if it is also the same item   equal content does not make it the
                                                             item that links and grants mean
    unreadable       left out                                even its name must stay hidden
    hidden source    the former path is not named            *history follows the reader*
"""

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from itertools import islice

import msgspec

from aeorsync.core.auth.access import Access
from aeorsync.core.merge import is_same_state
from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.versions import Content, Version
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.past_states import PastState, read_past_states
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Fate, Reference
from aeorsync.node.storage.tree.snapshot_records import Snapshot, read_snapshots
from aeorsync.node.storage.tree.views import View


class PathDifference(msgspec.Struct, frozen=True):
    """The state of a path at a point in time, if it differs from the current state."""

    path: TreePath
    was: Version | None  # the version at that time; None if the path did not exist
    now: Version | None  # the current version; None if the path does not exist
    written: int = 0  # when `was` was written, in milliseconds since the Unix epoch
    is_known: bool = True  # whether the past state could be determined
    was_at: TreePath | None = None  # the path at that time; None if it has not moved
    others: tuple[Version, ...] = ()  # the versions that were in conflict with `was`, best first
    source: TreePath | None = None  # the path at that time, even if the caller has lost it

    @property
    def versions(self) -> tuple[Version, ...]:
        """All versions at that time, best first."""
        return () if self.was is None else (self.was, *self.others)

    def has_missing_content(self, absent: AbstractSet[Content]) -> bool:
        """Whether the content of any version is in ``absent``, the unavailable contents."""
        return any(version.content in absent for version in self.versions)


def snapshots_around(repository: Repository, when_ms: int) -> list[Snapshot]:
    """Return the nearest snapshots before and after a time that are complete locally."""
    with repository.view() as view:
        snapshots = read_snapshots(view, repository.read)
    after = [snapshot for snapshot in snapshots if snapshot.created_at >= when_ms]
    before = snapshots[: len(snapshots) - len(after)]
    nearest: list[Snapshot] = []
    for nearest_first in (reversed(before), after):
        complete = (snapshot for snapshot in nearest_first if repository.has_trees(snapshot.trees))
        nearest += islice(complete, 1)
    return nearest


def differences_since(
    view: View,
    path: TreePath,
    when_ms: int,
    access: Access,
    around: Sequence[Snapshot] = (),
    *,
    is_expired: bool = False,
) -> list[PathDifference]:
    """Return the readable paths at or below a path that were different at a given time.

    The result is sorted so that each folder precedes its contents. Blocking.

    For ``around``, see `snapshots_around`. ``is_expired`` says that the records of later moves may
    have expired. The past of an item that existed then is unknown unless its old path is found, so
    that a restore does not delete the only copy.
    """
    whereabouts = Whereabouts(view, access)
    differences = []
    states = read_past_states(whereabouts, path, when_ms, around)
    untraced = _untraced_keys(states, when_ms) if is_expired else set()
    for key, past in sorted(states.items()):
        state = past
        if key in untraced or not _is_within_history(whereabouts, past, when_ms):
            state = PastState(key, (), past.now, is_known=not past.now)
        if state.is_known and _is_unchanged(view, key, state):
            continue
        if access.may_read(from_key(key)):
            differences.append(_to_difference(key, state, access, when_ms))
    return differences


def _to_difference(key: bytes, state: PastState, access: Access, when_ms: int) -> PathDifference:
    source = from_key(state.key)
    has_moved = state.key != key
    # A caller that has lost the old path reads the version at the new one.
    may_name_source = access.may_read(source) and access.history_includes(source, when_ms)
    return PathDifference(
        path=from_key(key),
        was=next(iter(state.was), None),
        now=next(iter(state.now), None),
        written=state.written,
        is_known=state.is_known,
        was_at=source if has_moved and may_name_source else None,
        others=state.was[1:],
        source=source,
    )


def _untraced_keys(states: Mapping[bytes, PastState], when_ms: int) -> set[bytes]:
    """Return the keys of items that existed at a time, but at none of the paths in ``states``."""
    traced = {(past.created, past.content) for state in states.values() for past in state.was}
    return {
        key
        for key, state in states.items()
        for current in state.now
        if not state.was
        and current.created <= when_ms
        and (current.created, current.content) not in traced
    }


def _is_within_history(whereabouts: Whereabouts, state: PastState, when_ms: int) -> bool:
    """Whether a past state has certainly lasted into the caller's history."""
    until_ms = when_ms if state.is_exact else state.written
    return all(
        whereabouts.could_read(from_key(state.key), until_ms, version.created)
        for version in state.was
    )


def _is_unchanged(view: View, key: bytes, state: PastState) -> bool:
    """Whether a key has the same item now, in the same state."""
    was, now = state.was, state.now
    if len(was) != len(now) or not all(map(is_same_state, was, now, strict=True)):
        return False
    if not was or was[0].created == now[0].created:
        return True
    location = items.locate(view, Reference(from_key(state.key), was[0].created))
    return location.fate is Fate.LIVE and location.reference.path == from_key(key)
