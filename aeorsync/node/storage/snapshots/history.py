"""Lists the states of a path in each snapshot and in the current tree, and its past versions.

The past versions include those that the file had under earlier names (`whereabouts`).
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain

from msgspec.structs import replace

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Entry, Version
from aeorsync.node.storage.commit.arrivals import ArrivalTime
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.commit.resolved_conflicts import EndReason, PastVersion
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.trash import Trash
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.move_records import Move
from aeorsync.node.storage.tree.snapshot_records import Snapshot, read_snapshots
from aeorsync.node.storage.tree.views import View


@dataclass(frozen=True, slots=True)
class HistoryStep:
    """One change in the history of a path."""

    snapshot: Snapshot | None  # the first snapshot with the new state; None for the current tree
    # The creation time of that snapshot or, for the current tree, the time when the state was
    # written. In milliseconds since the Unix epoch.
    when: int
    change: str  # `added`, `modified` or `deleted`
    version: Version  # the version after the change; for a deletion, the version before it
    entry: Entry | None  # the whole entry after the change; None for a deletion


@dataclass(frozen=True, slots=True)
class History:
    """The history of a path, as far as this node knows it."""

    steps: list[HistoryStep]  # all changes, newest first
    unseen: list[Snapshot]  # snapshots skipped because their trees are incomplete on this node
    head: bytes  # root of the current live tree
    # Versions that were replaced, deleted or discarded, or are in conflict; newest first.
    past: list[PastVersion]
    moves: list[Move]  # the moves that brought the file to this path, newest first
    moved_to: TreePath | None  # the destination, if the file was moved away from this path


def history(repository: Repository, path: TreePath, access: Access = EVERYTHING) -> History:
    """Return the history of a path, without other paths that ``access`` may not read.

    Blocking; O(snapshots).
    """
    points: list[_Point] = []
    unseen = []
    with repository.view() as view:
        for snapshot in read_snapshots(view, repository.read):
            if not access.history_includes(path, snapshot.created_at):
                continue
            if repository.has_trees(snapshot.trees):
                entry = view.for_trees(*snapshot.trees).live_entry(path)
                created = None if entry is None else visible_versions(entry).winner.created
                if access.history_includes(path, snapshot.created_at, created):
                    points.append((snapshot, snapshot.created_at, entry))
            else:
                unseen.append(snapshot)
        last = view.entry_at(path)
        when = 0 if last is None else visible_versions(last).winner.updated
        points.append((None, when, view.live_entry(path)))
        head = view.head.root
        kept = [*losing_versions(repository, view, path), *readable_past(view, path, access)]
        whereabouts = Whereabouts(view, access)
        moves = _readable_moves(whereabouts, path)
        earlier = [*_carried_versions(whereabouts, path), *_earlier_versions(whereabouts, moves)]
        deletion = Trash(whereabouts).at(path)
        if deletion is not None and deletion.source != path:
            kept += [past for past in earlier if past.version.id == deletion.version.id][:1]
        kept += _without_duplicates(earlier, kept, last)
        past = sorted(kept, key=lambda one: (one.until, one.version.id), reverse=True)
    moved_to = None if deletion is None else deletion.moved_to
    return History(list(_build_history_steps(points))[::-1], unseen, head, past, moves, moved_to)


def readable_past(view: View, path: TreePath, access: Access) -> Iterator[PastVersion]:
    """Yield the past versions of a path that are part of the caller's history."""
    return (
        past
        for past in past_versions(view, path)
        if access.history_includes(path, past.until, past.version.created)
    )


def is_version_hidden(
    repository: Repository, path: TreePath, version_id: str, access: Access
) -> bool:
    """Whether a past version of a path is outside the caller's history. Blocking."""
    if access.history_includes(path, 1) and not access.has_denials:
        return False
    known = history(repository, path, access)
    versions = [past.version for past in known.past] + [step.version for step in known.steps]
    if any(version.id == version_id for version in versions):
        return False
    with repository.view() as view:  # the history omits the duplicates that a move leaves
        return find_earlier_version(view, path, version_id, access) is None


def _earlier_versions(whereabouts: Whereabouts, moves: list[Move]) -> Iterator[PastVersion]:
    """Yield the retained versions that a file had before its moves.

    The versions carry the file's current identity, so that restoring one counts as an edit.
    """
    for move in moves:
        for past in past_versions(whereabouts.view, move.source):
            created = past.version.created
            is_own = created == move.source_created and past.arrived_ms <= move.when_ms
            if is_own and whereabouts.could_read(move.source, past.until, created):
                yield replace(past, version=replace(past.version, created=moves[0].target_created))


def _versions_at_sources(
    whereabouts: Whereabouts, path: TreePath
) -> Iterator[tuple[TreePath, PastVersion]]:
    """Yield the readable versions at the paths from which directories were moved above a path."""
    for source in sorted(whereabouts.directories.sources(path, inside=False)):
        for past in past_versions(whereabouts.view, source):
            if whereabouts.could_read(source, past.until, past.version.created):
                yield source, past


def _carried_versions(whereabouts: Whereabouts, path: TreePath) -> Iterator[PastVersion]:
    """Yield the versions of all files that had a name before its directory was moved."""
    for source, past in _versions_at_sources(whereabouts, path):
        moves = list(whereabouts.directories.carry(source, past.version))
        if moves and moves[-1].target == path:
            yield past


def earlier_versions(view: View, path: TreePath, access: Access) -> Iterator[PastVersion]:
    """Yield the retained versions that the file at a path had under earlier names."""
    whereabouts = Whereabouts(view, access)
    return _earlier_versions(whereabouts, _readable_moves(whereabouts, path))


def find_earlier_version(
    view: View, path: TreePath, version_id: str, access: Access
) -> Version | None:
    """Return a version from an earlier path of a file, or of one of its directories."""
    at_sources = _versions_at_sources(Whereabouts(view, access), path)
    earlier = chain(earlier_versions(view, path, access), (past for _, past in at_sources))
    return next((past.version for past in earlier if past.version.id == version_id), None)


def _readable_moves(whereabouts: Whereabouts, path: TreePath) -> list[Move]:
    return whereabouts.readable(Trash(whereabouts).moves_to(path))


def _without_duplicates(
    earlier: list[PastVersion], kept: list[PastVersion], entry: Entry | None
) -> list[PastVersion]:
    """Return the earlier versions, omitting duplicates that a move left behind."""
    found = {one.version.id: one for one in earlier}
    for one in kept:
        found.pop(one.version.id, None)  # the file has returned to an earlier name
    listed = [one for one in found.values() if one.end != "deleted"]
    contents = {one.version.content for one in (*kept, *listed)}
    contents.update(version.content for version in (entry.versions if entry else ()))
    for one in found.values():
        if one.version.content not in contents:
            contents.add(one.version.content)
            listed.append(replace(one, end="replaced"))
    return listed


def losing_versions(repository: Repository, view: View, path: TreePath) -> Iterator[PastVersion]:
    """Yield the current versions of a path that are hidden by the winning version.

    These versions are in conflict, or were discarded by a policy under which the newest version
    wins.
    """
    entry = view.live_entry(path)
    if entry is None:
        return
    when = entry.updated
    for loser in visible_versions(entry).losers:
        if loser.is_live_file_or_symlink:
            end: EndReason = (
                "in conflict"
                if repository.policies.at(path).needs_manual_resolution
                else "given up"
            )
            yield PastVersion(loser, when, end, arrival=ArrivalTime(loser.updated))


def discarded_versions(
    repository: Repository, view: View, path: TreePath
) -> Iterator[PastVersion]:
    """Yield the `losing_versions` that a policy has discarded."""
    return (one for one in losing_versions(repository, view, path) if one.end == "given up")


type _Point = tuple[Snapshot | None, int, Entry | None]


def _build_history_steps(points: list[_Point]) -> Iterator[HistoryStep]:
    last: Version | None = None
    for snapshot, when, entry in points:
        now = None if entry is None else visible_versions(entry).winner
        if now is not None:
            if last is None:
                yield HistoryStep(snapshot, when, "added", now, entry)
            elif (
                not is_same_state(last, now)
                or last.mtime != now.mtime
                or (snapshot is None and last.id != now.id)  # rewritten since the snapshot
            ):
                yield HistoryStep(snapshot, when, "modified", now, entry)
        elif last is not None:
            yield HistoryStep(snapshot, when, "deleted", last, None)
        last = now
