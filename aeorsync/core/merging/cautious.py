"""Merges the lines of a file that is not a note, but only where ``git merge-file`` would.

Edits of different sides must be identical, or have an unchanged line between them. Adjacent lines
often depend on each other, through indentation or columns.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import pairwise
from math import isqrt
from typing import Final

from aeorsync.core.line_diff import Budget, Hunk, changed_hunks

_CHANGED_PER_FREQUENT_LINE: Final = 3


def merge_cautiously(
    ancestor: list[bytes], sides: Sequence[list[bytes]], budget: Budget
) -> list[bytes] | None:
    """Return the lines with the edits of all sides, or None if two edits touch."""
    hunks = sorted({hunk for side in sides for hunk in _joined_hunks(ancestor, side, budget)})
    if any(first.stop >= second.start for first, second in pairwise(hunks)):
        return None
    return apply_hunks(ancestor, hunks)


def apply_hunks(ancestor: Sequence[bytes], hunks: Iterable[Hunk]) -> list[bytes]:
    """Apply sorted hunks that do not overlap."""
    lines: list[bytes] = []
    at = 0
    for hunk in hunks:
        lines += (*ancestor[at : hunk.start], *hunk.lines)
        at = hunk.stop
    return [*lines, *ancestor[at:]]


def _joined_hunks(old: list[bytes], new: list[bytes], budget: Budget) -> Iterator[Hunk]:
    """Yield the hunks of a side, joining those that only a few frequent lines separate.

    Git does not pair such lines, for example the braces between two rewritten functions.
    """
    hunks = list(changed_hunks(old, new, budget))
    old_counts, new_counts = Counter(old), Counter(new)
    threshold = max(2, isqrt(min(len(old), len(new))))

    def are_frequent(lines: list[bytes]) -> bool:
        return all(max(old_counts[line], new_counts[line]) >= threshold for line in lines)

    for run in _join_runs(old, hunks, are_frequent):
        changed = sum(max(hunk.stop - hunk.start, len(hunk.lines)) for hunk in run)
        for group in _join_runs(old, run, partial(_are_few, changed=changed)):
            start, stop = group[0].start, group[-1].stop
            shifted = (Hunk(one.start - start, one.stop - start, one.lines) for one in group)
            yield Hunk(start, stop, tuple(apply_hunks(old[start:stop], shifted)))


def _are_few(lines: list[bytes], changed: int) -> bool:
    return len(lines) * _CHANGED_PER_FREQUENT_LINE < changed


def _join_runs(
    old: list[bytes], hunks: list[Hunk], joins: Callable[[list[bytes]], bool]
) -> list[list[Hunk]]:
    """Group consecutive hunks for which ``joins`` accepts the lines between them."""
    runs: list[list[Hunk]] = []
    for hunk in hunks:
        if runs and joins(old[runs[-1][-1].stop : hunk.start]):
            runs[-1].append(hunk)
        else:
            runs.append([hunk])
    return runs
