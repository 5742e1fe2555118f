"""Finds the version of a text from which a save was made.

Each edit between two versions adds and removes *marks*: lines, pairs of adjacent lines, and pairs
of adjacent words. A save is closer to the version with which it shares more of them:

    the save                                                    is made from
    --------                                                    ------------
    has most of what the edit removed, and less that it added   the earlier version
    has more of the old order, if the edit only moved lines     the earlier version
    has every line that the edit added                          the later version
    has other words in place of a short added line              the earlier version
    has most of the edit's new words, or adds mainly its lines  the later version
    changes one number in the only added line, unless earlier   either
    lines have the same words
    lacks text that the edit inserted, and keeps the rest       the earlier version
    changes the same words as the edit, or replaces everything  either

Words that the earlier version already has prove nothing, and neither does a word without one of
its neighbors. A corrected spelling is not another word. Line endings, trailing spaces and the
encoding are ignored. Marks are compared as sets, without aligning the texts, so the cost is linear
in their size.
"""

import zlib
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from difflib import get_close_matches
from enum import Enum, auto
from functools import cached_property
from itertools import batched, chain, pairwise
from operator import ne
from typing import Final, NamedTuple

from aeorsync.core.regexes import lazy_regex
from aeorsync.core.text import decode_text
from aeorsync.core.unicode import normalize
from aeorsync.errors import BadRequestError

MAX_TEXT_SIZE: Final = 1 << 20
"""A larger file is not compared."""
MAX_EARLIER_VERSIONS: Final = 8
"""How many earlier versions are worth comparing with one save."""
_MIN_QUOTED_WORDS: Final = 12
"""Two people do not write whole lines with this many words independently."""
_MIN_SHARED_PAIRS: Final = 3
"""Two people often begin their new lines alike, as in "call the …", but rarely for longer."""
_MAX_RESPELLED_LENGTH: Final = 40
_MAX_RESPELLING_CANDIDATES: Final = 100
_MIN_SPELLING_SIMILARITY: Final = 0.8
_CHECKSUM_SIZE: Final = 4
_LINE_END: Final = "\n"
_UNSPACED: Final = "\u0e00-\u0eff\u3040-\u9fff"
"""Scripts without spaces between words. Each character counts as a word."""
_WORD: Final = lazy_regex(rf"[{_UNSPACED}]|\d+(?:[.:/-]\d+)+|[^\W{_UNSPACED}]+|\n")
_WORD_OR_SIGN: Final = lazy_regex(r"\w+|[^ ]")

type _Pair = tuple[str, str]


class Text:
    """The marks of one version.

    Attributes:
        is_approximate: Whether it only resembles a version that is no longer kept. It cannot show
            that a save has a part of the next edit, so the save must have all of that.
    """

    def __init__(self, text: str) -> None:
        self.is_approximate = False
        self.lines = [line.rstrip() for line in text.splitlines()]
        if not text.isascii():
            self.lines = [normalize("NFC", line) for line in self.lines]
        self._text = _LINE_END.join(["", *self.lines, ""])

    @cached_property
    def line_counts(self) -> Counter[str]:
        """How often each line occurs."""
        return Counter(self.lines)

    @cached_property
    def line_pairs(self) -> set[_Pair]:
        """The adjacent lines. The start and the end of the text count as lines."""
        return set(pairwise([_LINE_END, *self.lines, _LINE_END]))

    @cached_property
    def words(self) -> list[str]:
        """The words and line ends, in order."""
        return _WORD.findall(self._text)

    @cached_property
    def word_pairs(self) -> set[_Pair]:
        """The adjacent words."""
        return set(pairwise(self.words))

    @cached_property
    def sign_pairs(self) -> set[_Pair]:
        """Like `word_pairs`, but punctuation counts as words."""
        return set(pairwise(_WORD_OR_SIGN.findall(self._text)))

    @property
    def checksums(self) -> bytes:
        """The checksums of the lines, for `rebuild_text`."""
        return b"".join(map(_checksum, self.lines))


class EditMatch(Enum):
    """What a save shows about an edit."""

    WHOLE = auto()  # it has all of the edit, so it may replace the later version in any case
    PART = auto()  # it has enough of the edit to be made from the later version
    TIE = auto()  # it can be made from either version
    STALE = auto()  # it is made from the earlier version


class Origin(NamedTuple):
    """The result of comparing a save with the versions of its file.

    Attributes:
        match: What the save shows about the newest version.
        position: The position of the version to which the save is closest.
    """

    match: EditMatch
    position: int


def parse_text(data: bytes) -> Text | None:
    """Return the text in a file, or None if the file is binary or too large."""
    if len(data) > MAX_TEXT_SIZE:
        return None
    try:
        return Text(decode_text(data))
    except BadRequestError:  # any code page will do, because the text is only compared
        return None if b"\0" in data else Text(data.decode("cp1252", "surrogateescape"))


def rebuild_text(checksums: bytes, others: Iterable[Text]) -> Text:
    """Return a version of which only `Text.checksums` is left, using the lines of other texts.

    If none of them has one of its lines, the result is approximate.
    """
    known = {_checksum(line): line for text in others for line in text.line_counts}
    wanted = [bytes(one) for one in batched(checksums, _CHECKSUM_SIZE, strict=True)]
    rebuilt = Text("".join(known.get(one, one.hex()) + _LINE_END for one in wanted))
    rebuilt.is_approximate = not known.keys() >= set(wanted)
    return rebuilt


def find_origin(save: Text, versions: Sequence[Text]) -> Origin:
    """Compare a save with two or more versions of its file, given oldest first.

    A save that equals an earlier version is a tie. It has no work of its own, and is what a person
    gets by deleting the line that someone has just added.
    """
    newest = closest = len(versions) - 1
    newest_match = None
    for position in reversed(range(newest)):
        match = _compare(versions[position], versions[closest], save)
        newest_match = newest_match or match
        if match is EditMatch.STALE:
            closest = position
        elif match is not EditMatch.TIE and _has_text_introduced_by(
            save, versions[closest], versions[:closest]
        ):
            break
    if closest == newest:
        return Origin(newest_match or EditMatch.TIE, newest)
    return Origin(
        EditMatch.TIE if save.lines == versions[closest].lines else EditMatch.STALE, closest
    )


def is_certain_origin(position: int, *, compared: int, known: int) -> bool:
    """Whether a save is made from the earlier version at ``position``, and from no other.

    Of the ``known`` earlier versions, ``compared`` could be read. A full list may have dropped
    older ones, and a save that is made from one of those is closest to the first.
    """
    may_be_older = position == 0 and known >= MAX_EARLIER_VERSIONS
    return compared == known and not may_be_older


def _checksum(line: str) -> bytes:
    return zlib.crc32(line.encode(errors="surrogatepass")).to_bytes(_CHECKSUM_SIZE)


def _has_text_introduced_by(save: Text, version: Text, older: Iterable[Text]) -> bool:
    """Whether a save has something that first appeared in a version."""
    return bool((save.word_pairs & version.word_pairs).difference(*(v.word_pairs for v in older)))


class _Difference:
    """The marks that one version has and another lacks, and those of them that a save has."""

    def __init__(self, version: Text, other: Text, save: Text) -> None:
        if version.words == other.words:
            pairs = version.sign_pairs - other.sign_pairs
            self.saved_pairs = pairs & save.sign_pairs
        else:
            pairs = version.word_pairs - other.word_pairs
            self.saved_pairs = pairs & save.word_pairs
        line_pairs = version.line_pairs - other.line_pairs
        self.lines = version.line_counts - other.line_counts
        self.saved_lines = self.lines & (save.line_counts - other.line_counts)
        self.are_lines_saved = self.saved_lines == self.lines and _count_words(self.lines) > 0
        self.words = set(version.words).difference(other.words)
        self.count = len(pairs) + len(line_pairs) + len(self.lines)
        self.saved_count = (
            len(self.saved_pairs) + len(line_pairs & save.line_pairs) + len(self.saved_lines)
        )
        # An edit anywhere in a line changes that line, but leaves most of its pairs of words.
        self.saved_share = max(
            self.saved_count / max(self.count, 1), len(self.saved_pairs) / max(len(pairs), 1)
        )


def _compare(earlier: Text, later: Text, save: Text) -> EditMatch:
    """Apply the table in the module docstring."""
    added, removed = _Difference(later, earlier, save), _Difference(earlier, later, save)
    if not added.count and not removed.count:
        return EditMatch.TIE
    if added.are_lines_saved and not removed.lines:
        return EditMatch.WHOLE
    if _undoes_edit(added, removed):
        return EditMatch.STALE
    if added.saved_lines == added.lines:
        keeps_the_rest = later.line_counts <= save.line_counts or _is_similar(later, save)
        return EditMatch.WHOLE if added.lines or keeps_the_rest else EditMatch.TIE
    if earlier.is_approximate:
        return EditMatch.STALE
    return _compare_partial(earlier, later, save, added, removed)


def _undoes_edit(added: _Difference, removed: _Difference) -> bool:
    """Whether a save has what an edit removed, rather than what it added."""
    if not added.lines and not removed.lines and removed.saved_count > added.saved_count:
        return True  # the edit only moved lines
    has_removed = 2 * removed.saved_share >= 1 or removed.are_lines_saved
    return has_removed and removed.saved_count >= added.saved_count


def _compare_partial(
    earlier: Text, later: Text, save: Text, added: _Difference, removed: _Difference
) -> EditMatch:
    """Judge a save that lacks a line that the edit added."""
    own_lines = save.line_counts - earlier.line_counts
    is_short_insertion = not removed.lines and _count_words(added.lines) < _MIN_QUOTED_WORDS
    is_respelled = False
    if is_short_insertion and not added.saved_lines and _is_similar(earlier, save):
        theirs, ours = (
            _find_words_without_numbers(added.lines),
            _find_words_without_numbers(own_lines),
        )
        missing, new = theirs - ours, ours - theirs
        is_respelled = _are_respelled(missing, new)
        if missing and new and not is_respelled and len(added.saved_pairs) < _MIN_SHARED_PAIRS:
            return EditMatch.STALE

    saved_words = added.words.intersection(chain.from_iterable(added.saved_pairs))
    share = max(len(saved_words) / max(len(added.words), 1), added.saved_share)
    quoted = _count_words(added.saved_lines)
    is_mainly_quoted = 2 * quoted > _count_words(own_lines)
    if 2 * share > 1 or is_mainly_quoted or quoted >= _MIN_QUOTED_WORDS:
        return EditMatch.PART
    if 2 * share == 1 or is_respelled or _corrects_number(added.lines, own_lines, earlier):
        return EditMatch.TIE

    has_more_words = len(later.words) > len(earlier.words) + 1 and not removed.words
    is_insertion = len(later.lines) > len(earlier.lines) or has_more_words
    keeps_the_rest = not any(earlier.lines) or _is_similar(earlier, save)
    return EditMatch.STALE if is_insertion and keeps_the_rest else EditMatch.TIE


def _is_similar(one: Text, other: Text) -> bool:
    """Whether two texts share half of the shorter one, or differ in an only line's numbers."""
    if len(one.lines) == 1 and _find_renumbered(one.lines[0], other.lines):
        return True
    shorter = min(len(one.word_pairs), len(other.word_pairs))
    return 2 * len(one.word_pairs & other.word_pairs) >= max(shorter, 1)


def _are_respelled(missing: Collection[str], new: Collection[str]) -> bool:
    """Whether there are missing words, and each resembles one of a few new ones."""
    if not missing or len(new) > _MAX_RESPELLING_CANDIDATES:
        return False
    candidates = [word.casefold() for word in new if len(word) <= _MAX_RESPELLED_LENGTH]
    return all(
        word.isalpha()  # "task1" and "task2" are different things
        and len(word) <= _MAX_RESPELLED_LENGTH
        and get_close_matches(word.casefold(), candidates, 1, _MIN_SPELLING_SIMILARITY)
        for word in missing
    )


def _corrects_number(added: Collection[str], own: Iterable[str], earlier: Text) -> bool:
    """Whether a save changes one number in the only added line, which is not a row of a log."""
    if len(added) != 1:
        return False
    [line] = added
    words = _WORD.findall(line)
    changes = (sum(map(ne, words, one, strict=True)) for one in _find_renumbered(line, own))
    return 1 in changes and not _find_renumbered(line, earlier.line_counts)


def _find_renumbered(line: str, others: Iterable[str]) -> list[list[str]]:
    """Return the words of each other line that has the words of a line, with any numbers."""
    pattern = _mask_numbers(_WORD.findall(line))
    if not any(pattern):
        return []
    return [words for words in map(_WORD.findall, others) if _mask_numbers(words) == pattern]


def _mask_numbers(words: Iterable[str]) -> list[str]:
    return ["" if word[0].isdigit() else word for word in words]


def _find_words_without_numbers(lines: Iterable[str]) -> set[str]:
    return {word for word in _WORD.findall(" ".join(lines)) if not word[0].isdigit()}


def _count_words(lines: Iterable[str]) -> int:
    return len(_WORD.findall(" ".join(lines)))
