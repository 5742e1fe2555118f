"""Scores search matches and builds their snippets.

A score ranges from 0 to 1 and depends only on the query and the file itself, so it reveals nothing
about other files.

    name    whole words count most, then word prefixes, then other substrings
    text    how often the words occur near the start
"""

import re
from collections.abc import Sequence
from typing import Final

import msgspec

from aeorsync.core.text import on_one_line
from aeorsync.node.search.words import SearchTerm, fold, fold_name, normalize_text

MAX_SNIPPET_CHARS: Final = 200
"""The maximum length of a snippet, in characters."""
_BEFORE: Final = 50
"""The maximum number of characters before the first match."""
_SLICE: Final = 20_000
"""Characters that are searched at a time."""
_OVERLAP: Final = 1000
_RAW: Final = 5 * MAX_SNIPPET_CHARS
"""The number of source characters for a snippet, before whitespace is collapsed."""
_PART, _START, _WHOLE = 0.4, 0.7, 1.0
_TEXT: Final = 0.75
"""The maximum score of a content match, relative to a name match."""


class Snippet(msgspec.Struct, frozen=True):
    """A short excerpt of a text, with the positions of the matching words.

    Attributes:
        text: At most 200 characters, on one line.
        places: Start and length of each match, in Unicode characters.
    """

    text: str
    places: list[list[int]]


def name_score(name: str, patterns: Sequence[re.Pattern[str]]) -> float | None:
    """Return the score of a name; None if it does not have all words."""
    folded = fold_name(name)
    total, covered = 0.0, 0
    for pattern in patterns:
        found = pattern.search(folded)
        if found is None:
            return None
        begins = found.start() == 0 or folded[found.start() - 1] == " "
        ends = found.end() == len(folded) or folded[found.end()] == " "
        total += _WHOLE if begins and ends else _START if begins else _PART
        covered += found.end() - found.start()
    return round(total / len(patterns) * (0.75 + 0.25 * min(1.0, covered / len(folded))), 3)


def text_score(head: str, patterns: Sequence[re.Pattern[str]]) -> float:
    """Return the score of a text that contains all words, based on its start."""
    folded = fold(head)
    counts = [len(pattern.findall(folded)) for pattern in patterns]
    return round(_TEXT * sum((1 + n) / (3 + n) for n in counts) / len(counts), 3)


def has_all_words(text: str, patterns: Sequence[re.Pattern[str]]) -> bool:
    """Whether a text has all words."""
    folded = fold(text)
    return all(pattern.search(folded) for pattern in patterns)


def name_snippet(name: str, words: Sequence[SearchTerm]) -> Snippet:
    """Return a name as a snippet, with the positions of its matches."""
    shown = normalize_text(name)
    patterns = [word.name_pattern() for word in words]
    return Snippet(shown, _match_spans(fold(shown), patterns))


def text_snippet(text: str, patterns: Sequence[re.Pattern[str]]) -> Snippet:
    """Return the part of a text around the first match."""
    for start in range(0, max(1, len(text)), _SLICE):
        if places := _match_spans(fold(text[start : start + _SLICE + _OVERLAP]), patterns):
            return _snippet_at(text, start + places[0][0], patterns)
    return _snippet_at(text, 0, patterns)


def _snippet_at(text: str, first: int, patterns: Sequence[re.Pattern[str]]) -> Snippet:
    before = on_one_line(f"{text[max(0, first - _RAW) : first]}|")[:-1]
    if len(before) > _BEFORE:
        before = before[-_BEFORE:]
        before = before[before.find(" ") + 1 :]
    part = before + on_one_line(text[first : first + _RAW])
    if len(part) > MAX_SNIPPET_CHARS:
        end = part.rfind(
            " ", MAX_SNIPPET_CHARS // 2, MAX_SNIPPET_CHARS + 1
        )  # some scripts have no spaces
        part = part[: end if end > 0 else MAX_SNIPPET_CHARS]
    return Snippet(part, _match_spans(fold(part), patterns))


def _match_spans(folded: str, patterns: Sequence[re.Pattern[str]]) -> list[list[int]]:
    """Return the start and length of each match, with overlapping matches merged."""
    spans = sorted(match.span() for pattern in patterns for match in pattern.finditer(folded))
    joined: list[list[int]] = []
    for start, end in spans:
        if joined and start < joined[-1][1]:
            joined[-1][1] = max(joined[-1][1], end)
        else:
            joined.append([start, end])
    return [[start, end - start] for start, end in joined]
