"""Merges the lines of a note. A line of prose rarely depends on its neighbor.

    two hunks                      result
    ---------                      ------
    are apart, or identical        as in any file
    are adjacent                   both are applied, unless both add the same line
    insert at the same place       both are kept, in the order of `_insertion_rank`
    change the same line           refused

Inside fenced code and tables, hunks that touch are refused (`blocks`).
"""

import re
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise, takewhile
from typing import Final

from aeorsync.core.line_diff import Budget, Hunk, changed_hunks
from aeorsync.core.merging.blocks import find_blocks, is_block_markup, is_table_row
from aeorsync.core.merging.cautious import apply_hunks
from aeorsync.core.merging.front_matter import keep_later_dates

_Lines = tuple[bytes, ...]

_NOTE_EXTENSIONS: Final = frozenset({"md", "markdown", "mdown", "mkd", "org", "text", "txt"})
_PROGRAM_INPUT: Final = re.compile(
    r"(cmakelists|cmakecache|conanfile|robots|(.*[-_.])?(requirements|constraints)([-_.].*)?)\.txt"
)
_SECTION_START: Final = re.compile(rb"\s*$|#+ |\*{2,} ")
_LIST_ITEM: Final = re.compile(rb"[-+*] ")


def is_note_name(name: str) -> bool:
    """Whether a file name in lower case is that of Markdown, Org or plain text."""
    _, dot, extension = name.rpartition(".")
    return bool(dot) and extension in _NOTE_EXTENSIONS and not _PROGRAM_INPUT.fullmatch(name)


def merge_new_notes(sides: Sequence[list[bytes]]) -> list[bytes] | None:
    """Return the longest of some unrelated notes, if it only adds lines to each of the others."""
    keep_later_dates([], sides)
    longest = max(sides, key=len)
    return longest if all(_is_subsequence(side, longest) for side in sides) else None


def merge_notes(
    ancestor: list[bytes], sides: Sequence[list[bytes]], budget: Budget
) -> list[bytes] | None:
    """Return the lines with the edits of all sides, or None. Every line must have an ending."""
    keep_later_dates(ancestor, sides)
    all_hunks = sorted({hunk for side in sides for hunk in changed_hunks(ancestor, side, budget)})
    hunks: list[Hunk] = []
    for hunk in all_hunks:
        if hunks and (pair := _as_insertions(ancestor, hunks[-1], hunk)):
            hunks[-1:] = pair
        else:
            hunks.append(hunk)
    # The positions at which two edits meet, in the ancestor and in the result.
    old_seams, new_seams, growth = set(), set(), 0
    for first, second in pairwise(hunks):
        growth += first.growth
        if first.stop > second.start or (first.stop == second.start and _repeat(first, second)):
            return None
        if first.stop == second.start:
            old_seams.add(first.stop)
            new_seams.add(first.stop + growth)
    merged = apply_hunks(ancestor, hunks)
    if old_seams and _revives_a_line(ancestor, sides, merged):
        return None
    if _is_in_block(ancestor, old_seams, budget) or _is_in_block(merged, new_seams, budget):
        return None
    return merged


def _repeat(first: Hunk, second: Hunk) -> bool:
    """Whether both sides may have added the same line, next to a line that one of them changed."""
    if first.start == second.stop:
        return False
    return any({line.strip() for line in first.lines} & {line.strip() for line in second.lines})


def _revives_a_line(
    ancestor: list[bytes], sides: Sequence[list[bytes]], merged: list[bytes]
) -> bool:
    """Whether one side moved a line that another side removed. A further copy does not count."""
    old_counts, side_counts = Counter(ancestor), [*map(Counter, sides)]
    for line in old_counts.keys() & merged:
        counts = [side[line] for side in side_counts]
        if min(counts) == 0 and max(counts) <= old_counts[line]:
            return True
    return False


def _is_in_block(lines: Sequence[bytes], seams: set[int], budget: Budget) -> bool:
    blocks = find_blocks(lines, budget) if seams else ()
    return any(not seams.isdisjoint(range(block.start + 1, block.stop)) for block in blocks)


def _as_insertions(ancestor: Sequence[bytes], first: Hunk, second: Hunk) -> list[Hunk] | None:
    """Return two hunks as insertions at one place, in their final order; None if they are not.

    A new paragraph can be inserted before or after a blank line, so its hunk includes that line.
    """
    at = min(first.stop, second.stop)
    if at < max(first.start, second.start):
        return None
    one, other = (_inserted_at(ancestor, hunk, at) for hunk in (first, second))
    if one is None or other is None:
        return None
    one, other = sorted((one, other), key=_insertion_rank)
    return [Hunk(at, at, lines) for lines in _without_common_lines(one, other)]


def _inserted_at(ancestor: Sequence[bytes], hunk: Hunk, at: int) -> _Lines | None:
    """Return the lines whose insertion at a position has the effect of the hunk, if any."""
    before, after = tuple(ancestor[hunk.start : at]), tuple(ancestor[at : hunk.stop])
    lines = hunk.lines[len(before) : len(before) + hunk.growth]
    return lines if hunk.growth > 0 and before + lines + after == hunk.lines else None


def _insertion_rank(lines: _Lines) -> tuple[object, ...]:
    """Sort first what continues the text above, and last what begins a paragraph or section."""
    starts_section = [bool(_SECTION_START.match(line)) for line in lines]
    indentation = len(lines[0]) - len(lines[0].lstrip(b" \t"))
    return not is_table_row(lines[0]), starts_section[0], -indentation, any(starts_section), lines


def _without_common_lines(first: _Lines, second: _Lines) -> tuple[_Lines, _Lines]:
    """Remove from the second insertion what the first one already says."""
    if all(map(_LIST_ITEM.match, first + second)):
        known = set(first)
        return first, tuple(line for line in second if line not in known)
    for shorter, longer in ((first, second), (second, first)):
        if _is_subsequence(shorter, longer) and not any(map(is_block_markup, shorter)):
            return longer, ()
    pairs = zip(first, second, strict=False)
    common = list(takewhile(lambda two: two[0] == two[1] and not is_block_markup(two[0]), pairs))
    while common and not common[-1][0].strip() and first[-1].strip():
        common.pop()  # a blank line still separates the two
    return first, second[len(common) :]


def _is_subsequence(shorter: Sequence[bytes], longer: Sequence[bytes]) -> bool:
    remaining = iter(longer)
    return all(line in remaining for line in shorter)
