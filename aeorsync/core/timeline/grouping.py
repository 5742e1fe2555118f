"""Groups changes into timeline entries, and detects bursts of damage.

A *step* holds the changes of one commit. An entry is a run of steps, so entries never overlap, and
the millisecond before an entry is a restore point.

A *burst* is a run of harmful changes by one author, without a pause of `MAX_GAP_MS`, that affects
enough files (`_is_damage`). It forms one entry, together with all other changes during that time.
The start of a burst matters most, so legitimate work just before it is split off in two cases:

- Most files on one side of a point are also overwritten or deleted on the other side. The earlier
  part then wrote the versions that the later part destroyed (`_best_split_index`).
- The burst only deletes, and a few edits precede it.

The remaining steps form entries by author, each lasting at most `MAX_ENTRY_MS`.
"""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby, pairwise
from operator import attrgetter
from typing import Final, NamedTuple

from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.timeline.changes import (
    MAX_GAP_MS,
    DamageKind,
    FileChange,
    time_of,
    without_extension,
)

MAX_ENTRY_MS: Final = 15 * 60_000
"""Maximum duration of an entry that is not damage."""
_MIN_FILES: Final = 3
_MANY_LOST: Final = 5
_MANY_OVERWRITTEN: Final = 10
_ALWAYS_DAMAGE: Final = 100
LARGE_FOLDER: Final = 10 * _ALWAYS_DAMAGE
"""The number of files beyond which the size of a directory has no effect on what is damage."""
_LARGE_STEP: Final = 10_000
"""Changes in one millisecond beyond which the stamps of a commit may run into the next one."""
_MAX_CUT_WORK: Final = 1_000_000
"""Changes that the search for cuts in one run may visit."""
_GIT: Final = b"\0.git\0"
"""Git routinely rewrites and deletes many files in this directory."""


class CommitStep(NamedTuple):
    """Changes that were made together."""

    when: int
    changes: list[FileChange]
    is_restore: bool = False


@dataclass(slots=True)
class ChangeGroup:
    """The steps of one entry, oldest first."""

    steps: Sequence[CommitStep]
    damage: DamageKind | None = None
    has_known_start: bool = False  # whether earlier changes cannot belong to it, however near
    damage_authors: frozenset[int] = frozenset()  # the authors of its bursts

    def is_damage(self, change: FileChange) -> bool:
        """Whether a change is part of a burst, and did not merely happen during one."""
        return change.harm is not None and change.author in self.damage_authors

    @property
    def start_ms(self) -> int:
        """The time of its first change."""
        return self.steps[0].when

    @property
    def changes(self) -> list[FileChange]:
        """All of its changes, oldest first."""
        return [one for step in self.steps for one in step.changes]


@dataclass(slots=True)
class _DamageBurst:
    began: int
    ended: int
    has_known_start: bool
    authors: frozenset[int]
    harms: Counter[DamageKind] = field(default_factory=Counter)


def group_changes(changes: Iterable[FileChange], file_count: int) -> Iterator[ChangeGroup]:
    """Yield the entries for the changes in a directory of ``file_count`` files, newest first."""
    steps = _group_into_steps(changes)
    stop = len(steps)
    for burst in reversed(_merge_overlapping(_find_damage_bursts(steps, file_count))):
        first = bisect_left(steps, burst.began, key=time_of)
        after = bisect_right(steps, burst.ended, key=time_of)
        yield from _ordinary_groups(steps[after:stop])
        # Renamed files count twice if they were also overwritten, which is stronger evidence.
        harm = max(burst.harms, key=lambda one: burst.harms[one] * (1 + (one == "renamed")))
        yield ChangeGroup(steps[first:after], harm, burst.has_known_start, burst.authors)
        stop = first
    yield from _ordinary_groups(steps[:stop])


def _group_into_steps(changes: Iterable[FileChange]) -> list[CommitStep]:
    commits: list[list[FileChange]] = []
    for when, same_time in groupby(sorted(changes, key=time_of), time_of):
        if commits and len(commits[-1]) > _LARGE_STEP and when - commits[-1][-1].when == 1:
            commits[-1] += same_time
        else:
            commits.append(list(same_time))
    return [
        CommitStep(commit[0].when, commit, "restored" in {one.action for one in commit})
        for commit in commits
    ]


# Bursts


def _find_damage_bursts(steps: Sequence[CommitStep], file_count: int) -> Iterator[_DamageBurst]:
    for run in _harmful_runs(steps):
        for part, is_cut in _split_damage_run(run, file_count):
            burst = _without_leading_edits(part, steps, file_count)
            harms = Counter([one.harm for step in burst for one in step.changes if one.harm])
            authors = frozenset([burst[0].changes[0].author])
            yield _DamageBurst(burst[0].when, burst[-1].when, is_cut, authors, harms)


def _harmful_runs(steps: Sequence[CommitStep]) -> Iterator[list[CommitStep]]:
    """Yield runs of harmful changes by one author; a pause or a restore ends a run."""
    runs: dict[int, list[CommitStep]] = {}
    for step in steps:
        if step.is_restore:
            yield from runs.values()
            runs = {}
            continue
        by_author: defaultdict[int, list[FileChange]] = defaultdict(list)
        harmful = [one for one in step.changes if one.harm and one.key.find(_GIT) < 0]
        for author, changes in groupby(harmful, attrgetter("author")):
            by_author[author] += changes
        for author, own in by_author.items():
            if author in runs and step.when - runs[author][-1].when > MAX_GAP_MS:
                yield runs.pop(author)
            runs.setdefault(author, []).append(CommitStep(step.when, own))
    yield from runs.values()


def _is_damage(run: Sequence[CommitStep], file_count: int) -> bool:
    """Whether harmful changes affect enough files. Plain edits have a higher threshold."""
    affected: set[bytes] = set()
    for step in run:
        for one in step.changes:
            affected.add(one.key)
            if len(affected) >= _ALWAYS_DAMAGE:
                return True
    lost = {one.key for step in run for one in step.changes if one.harm != "overwritten"}
    return (
        len(lost) >= _MANY_LOST
        or len(affected) >= max(_MIN_FILES, file_count / 2)
        or len(affected) >= max(_MANY_OVERWRITTEN, file_count / 10)
    )


def _split_damage_run(
    run: list[CommitStep], file_count: int
) -> Iterator[tuple[list[CommitStep], bool]]:
    """Yield the parts of a run that are damage, each with whether a cut precedes it."""
    waiting, work = [(run, False)], 0
    while waiting:
        part, is_cut = waiting.pop()
        if not _is_damage(part, file_count):
            continue
        cut = _best_split_index(part) if work < _MAX_CUT_WORK else None
        if cut is None:
            yield part, is_cut
        else:
            work += sum(len(step.changes) for step in part)
            waiting += [(part[:cut], is_cut), (part[cut:], True)]


def _best_split_index(run: Sequence[CommitStep]) -> int | None:
    """Return the index that best separates writing files from destroying them later.

    The last of equally good indexes wins. The result is None if at most half of the files on the
    smaller side also occur on the other side.
    """
    if len(run) == 1 or not _destroys_twice(run):
        return None
    destroyed = [_destroyed_file_keys(step) for step in run]
    last_step = {key: at for at, keys in enumerate(destroyed) for key in keys}
    earlier: set[bytes] = set()
    shared: set[bytes] = set()  # those of `earlier` that a later step destroys
    later, best, cut = len(last_step), 0, None
    for at, step in enumerate(run[:-1]):
        written = {one.key for one in step.changes if one.action in {"changed", "deleted"}}
        finished = {key for key in destroyed[at] if last_step[key] == at}
        earlier.update([one.key for one in step.changes])
        shared |= written
        shared -= finished
        later -= len(finished)
        if len(shared) >= best and 2 * len(shared) > min(len(earlier), later):
            best, cut = len(shared), at + 1
    return cut


def _destroys_twice(run: Sequence[CommitStep]) -> bool:
    """Whether two steps destroy the same file."""
    seen: set[bytes] = set()
    for step in run:
        keys = _destroyed_file_keys(step)
        expected = len(seen) + len(keys)
        seen |= keys
        if len(seen) < expected:
            return True
    return False


def _destroyed_file_keys(step: CommitStep) -> set[bytes]:
    """Return the keys of the files whose content a harmful step destroys, or is about to."""
    return {
        without_extension(one.key) if one.harm == "duplicated" else one.key
        for one in step.changes
        if one.action != "renamed"
    }


def _without_leading_edits(
    run: list[CommitStep], steps: Sequence[CommitStep], file_count: int
) -> list[CommitStep]:
    """Return a burst without its first edits, if they are few and the rest only deletes."""
    is_edit = ({one.harm for one in step.changes} == {"overwritten"} for step in run)
    first = next((at for at, edit in enumerate(is_edit) if not edit), 0)
    if not first or _is_damage(run[:first], file_count) or not _is_damage(run[first:], file_count):
        return run
    start = bisect_left(steps, run[first].when, key=time_of)
    meanwhile = steps[start : bisect_right(steps, run[-1].when, key=time_of)]
    only_deletes = all(one.action == "deleted" for step in meanwhile for one in step.changes)
    return run[first:] if only_deletes else run


def _merge_overlapping(bursts: Iterable[_DamageBurst]) -> list[_DamageBurst]:
    """Return bursts in order of time; those that overlap become one."""
    merged: list[_DamageBurst] = []
    for burst in sorted(bursts, key=lambda one: one.began):
        if merged and burst.began <= merged[-1].ended:
            merged[-1].ended = max(merged[-1].ended, burst.ended)
            merged[-1].authors |= burst.authors
            merged[-1].harms += burst.harms
        else:
            merged.append(burst)
    return merged


# Other entries


def _ordinary_groups(steps: Sequence[CommitStep]) -> Iterator[ChangeGroup]:
    """Yield the entries for steps outside of bursts, newest first."""
    run: list[CommitStep] = []
    authors: set[int] = set()
    for step in reversed(steps):
        own = {one.author for one in step.changes} - {NO_AUTHOR}
        if run and (
            run[-1].when - step.when > MAX_GAP_MS
            or run[0].when - step.when > MAX_ENTRY_MS
            or step.is_restore != run[-1].is_restore
            or (own and authors and own.isdisjoint(authors))
        ):
            yield from _split_after_additions(run[::-1])
            run, authors = [], set()
        run.append(step)
        authors |= own
    if run:
        yield from _split_after_additions(run[::-1])


def _split_after_additions(run: Sequence[CommitStep]) -> list[ChangeGroup]:
    """Split a run into entries, newest first.

    An entry ends before a step that changes a file which the entry added or restored.
    """
    starts: list[int] = [0]
    arrived: set[bytes] = set()
    for at, step in enumerate(run):
        if arrived and not arrived.isdisjoint([one.key for one in step.changes]):
            starts.append(at)
            arrived = set()
        arrived.update([one.key for one in step.changes if one.action in {"added", "restored"}])
    return [ChangeGroup(run[start:stop]) for start, stop in pairwise([*starts, len(run)])][::-1]
