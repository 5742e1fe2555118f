"""Lists the states of a path: in each snapshot and now, and its past versions."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TypeAlias

from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Entry, Kind, Version
from aeorsync.storage.commit.given_up import PastVersion
from aeorsync.storage.commit.past import past_versions
from aeorsync.storage.repository import Repository
from aeorsync.storage.tree.snapshot_records import Snapshot, read_snapshots
from aeorsync.storage.tree.views import View


@dataclass(frozen=True, slots=True)
class Step:
    """One change in the history of a path."""

    snapshot: Snapshot | None  # the first snapshot with the new state; None for the present tree
    # When that snapshot was made, or for the present tree, when the state was written;
    # milliseconds since the Unix epoch.
    when: int
    change: str  # `added`, `modified` or `deleted`
    version: Version  # the version after the change; for a deletion, the version before it
    entry: Entry | None  # the whole entry after the change; None for a deletion


@dataclass(frozen=True, slots=True)
class History:
    """The history of a path, as far as this node knows it."""

    steps: list[Step]  # all changes, newest first
    unseen: list[Snapshot]  # snapshots that were skipped, since their trees are incomplete here
    head: bytes  # root of the present live tree
    # Versions that were replaced, deleted or given up, and are kept; newest first.
    past: list[PastVersion]


def history(repository: Repository, path: TreePath) -> History:
    """Return the history of a path. Blocking; O(snapshots)."""
    points: list[_Point] = []
    unseen = []
    with repository.view() as view:
        for snapshot in read_snapshots(view, repository.read):
            if repository.has_trees(snapshot.trees):
                entry = view.at(*snapshot.trees).live_entry(path)
                points.append((snapshot, snapshot.created_at, entry))
            else:
                unseen.append(snapshot)
        last = view.entry(to_key(path))
        when = 0 if last is None else visible_versions(last).winner.updated
        points.append((None, when, view.live_entry(path)))
        head = view.head.root
        kept = [*overruled(repository, view, path), *past_versions(view, path)]
        past = sorted(kept, key=lambda one: (one.until, one.version.id), reverse=True)
    return History(list(_steps(points))[::-1], unseen, head, past)


def overruled(repository: Repository, view: View, path: TreePath) -> Iterator[PastVersion]:
    """Yield the present versions that lost where a policy says that the newest one holds."""
    entry = view.live_entry(path)
    if entry is None or repository.policies.at(path).asks:
        return
    sight = visible_versions(entry)
    when = max(version.updated for version in entry.versions)
    for loser in sight.losers:
        if not loser.deleted and loser.kind != Kind.DIRECTORY:
            yield PastVersion(loser, when, "given up")


_Point: TypeAlias = tuple[Snapshot | None, int, Entry | None]


def _steps(points: list[_Point]) -> Iterator[Step]:
    last: Version | None = None
    for snapshot, when, entry in points:
        now = None if entry is None else visible_versions(entry).winner
        if now is not None:
            if last is None:
                yield Step(snapshot, when, "added", now, entry)
            elif (
                not is_same_state(last, now)
                or last.mtime != now.mtime
                or (snapshot is None and last.id != now.id)  # it was written again since
            ):
                yield Step(snapshot, when, "modified", now, entry)
        elif last is not None:
            yield Step(snapshot, when, "deleted", last, None)
        last = now
