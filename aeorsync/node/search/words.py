"""Tokenizes names, texts and queries, in the same way for all scripts.

`fold` maps each character to a letter without case and accents, or to a space. Folding preserves
length, so offsets in the folded text are valid in the original.

Chinese, Japanese, Thai and other scripts have no spaces between words. In those scripts each
character is a token, and a query word is a sequence of tokens.
"""

import re
import unicodedata
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Final, Literal

import msgspec
from blake3 import blake3

from aeorsync.core.text import on_one_line
from aeorsync.errors import BadRequestError

MAX_QUERY_CHARS: Final = 1000
"""The maximum length of a query, in characters."""
MAX_WORDS: Final = 32
_PIECE: Final = 256
"""The number of characters normalized at a time. No name is longer."""
_MARKS: Final = 32
"""The maximum number of combining marks on a letter."""
_GAPS: Final = "PZCS"
"""Unicode categories that separate words: punctuation, spaces, control characters, symbols."""
_UNSPACED: Final = (
    "\u0e00-\u0fff\u1000-\u109f\u1780-\u17ff\u3040-\u30ff\u3400-\u9fff\uac00-\ud7af\uf900-\ufaff"
    "\U0001f000-\U0001faff\U00020000-\U0003ffff"
)
"""Characters that are tokens by themselves: scripts without spaces, and emoji."""
_SINGLE_CHAR_TOKEN: Final = re.compile(f"[{_UNSPACED}]")
_SIGNS: Final = re.compile(rb"[^0-9a-z\0\x80-\xff]+")
_OPEN: Final = re.compile(rb"[\0\x80-\xff]+")
_INVISIBLE: Final = dict.fromkeys((0xAD, 0x200B, 0x200C, 0x200D, 0x2060, 0xFE0F, 0xFEFF, 0xFFFE))
"""Invisible characters."""
_ACCENTS: Final = re.compile(
    "[\u0300-\u036f\u0591-\u05bd\u05bf\u05c1\u05c2\u05c4\u05c5\u05c7\u0640\u064b-\u065f\u0670]"
)
"""Accents, vowel signs of Hebrew and Arabic, and the stroke that lengthens Arabic words."""
_STROKES: Final = dict(zip("łøđħŧı", "lodhti", strict=True))
"""Letters with a stroke or without a dot, which Unicode does not decompose."""
_PAIRS: Final = {"ß": "ss", "æ": "ae", "œ": "oe"}
"""Letters that are equivalent to a pair of letters."""
_SPELLINGS: Final = {
    **{pair: f"(?:{pair}|{letter})" for letter, pair in _PAIRS.items()},
    **{pair[0]: f"[{pair[0]}{letter}]" for letter, pair in _PAIRS.items()},
}
"""Patterns that match either spelling of a pair, or its first letter at the end of a prefix."""
_PAIR: Final = re.compile("|".join(_PAIRS.values()))
_PAIR_OR_HALF: Final = re.compile(
    f"{_PAIR.pattern}|[{''.join(pair[0] for pair in _PAIRS.values())}]\\Z"
)
_QUOTES: Final = dict.fromkeys(map(ord, "\u201c\u201d\u201e\u201f\xab\xbb"), '"')
"""Typographic quotes, as phone keyboards insert them."""
_PARTS: Final = re.compile(r'"([^"]*)(?:"|\Z)|([^\s"]+)')


class _FoldingTable(dict[int, int]):
    """A lazily filled translation table from characters to their folded forms."""

    def __missing__(self, code: int) -> int:
        self[code] = found = ord(_fold_character(chr(code)))
        return found


def _fold_character(char: str) -> str:
    base = _ACCENTS.sub("", unicodedata.normalize("NFD", char))
    letter = base if len(base) == 1 else char
    kind = unicodedata.category(letter)[0]
    if kind in _GAPS and not (kind == "S" and _SINGLE_CHAR_TOKEN.match(letter)):  # emoji are words
        return " "
    small = next((one for one in (letter.casefold(), letter.lower()) if len(one) == 1), letter)
    return _STROKES.get(small, small)


_FOLDING: Final = _FoldingTable()


def normalize_text(text: str) -> str:
    """Return a text in Unicode normal form NFKC.

    Invisible characters are removed. So are accents that do not compose with a letter, such as
    Russian stress marks and Arabic vowel signs.
    """
    if text.isascii():
        return text
    pieces = (
        unicodedata.normalize("NFKC", piece)
        for piece in _split_for_normalization(text.translate(_INVISIBLE))
    )
    return _ACCENTS.sub("", "".join(pieces))


def _split_for_normalization(text: str) -> Iterator[str]:
    """Split a text between letters, because sorting a run of marks takes quadratic time."""
    start = 0
    while start < len(text):
        stop, last = start + _PIECE, min(len(text), start + _PIECE + _MARKS)
        while stop < last and _is_combining(text[stop]):
            stop += 1
        yield text[start:stop]
        start = stop


def _is_combining(char: str) -> bool:
    """Whether a character may combine with the previous one, as a mark or Hangul jamo."""
    first = unicodedata.normalize("NFKD", char)[0]
    return unicodedata.category(first)[0] == "M" or "\u1160" <= first <= "\u11ff"


def fold(text: str) -> str:
    """Fold the case and accents of a `normalize_text` text, preserving its length."""
    return text.translate(_FOLDING)


def separate_words(folded: str) -> str:
    """Return a folded text in its indexed form, with spaces around all words."""
    return (
        folded
        if folded.isascii()
        else _SINGLE_CHAR_TOKEN.sub(r" \g<0> ", _expand_letter_pairs(folded))
    )


def _expand_letter_pairs(folded: str) -> str:
    """Expand the letters in `_PAIRS` to their two-letter spellings."""
    for letter, pair in _PAIRS.items():
        folded = folded.replace(letter, pair)
    return folded


def fold_name(name: str) -> str:
    """Return the words of a name with one space between them."""
    return _expand_letter_pairs(on_one_line(fold(normalize_text(name))))


def name_tokens(key: bytes) -> str:
    """Return the index tokens of a path: n-grams of its name, and location tokens.

    The n-grams are all runs of two and three characters, with ``_`` for the spaces around words.
    """
    above, _, name = key.rpartition(b"\0")
    folded = fold_name(name.decode())
    text = f"_{folded.replace(' ', '_')}_"
    parts = {text[at : at + size] for size in (2, 3) for at in range(len(text) - size + 1)}
    tokens = parts | set(_SINGLE_CHAR_TOKEN.findall(folded))
    return " ".join((*sorted(tokens), *_folder_tokens(above), exact_path_token(key)))


def template_ngrams(template: bytes) -> set[str]:
    """Return n-grams shared by all names that match a template, in which NUL is a wildcard.

    Non-ASCII letters count as wildcards, because their folded form depends on adjacent characters.
    """
    text = _SIGNS.sub(b"_", b"_%b_" % template.lower())
    parts = [part.decode() for part in _OPEN.split(text) if len(part) > 1]
    return {part[max(0, end - 3) : end] for part in parts for end in range(len(part), 1, -3)}


@lru_cache(maxsize=1024)
def _folder_tokens(key: bytes) -> tuple[str, ...]:
    """Return the location tokens for the contents of a folder, including its ancestors."""
    names = key.split(b"\0") if key else []
    places = [folder_token(b"\0".join(names[:count])) for count in range(1, len(names) + 1)]
    return (*places, *dict.fromkeys(map(ancestor_name_token, names)))


def folder_token(folder: bytes) -> str:
    """Return the token shared by all paths in a folder. It is longer than any n-gram."""
    return "in" + blake3(folder).hexdigest(5)


def ancestor_name_token(name: bytes) -> str:
    """Return the token shared by all paths below any folder with this name."""
    return "un" + blake3(name).hexdigest(5)


def exact_path_token(key: bytes) -> str:
    """Return the token that only the path itself has."""
    return "at" + blake3(key).hexdigest(5)


class SearchTerm(msgspec.Struct, frozen=True):
    """A search term that must occur in a result."""

    text: str  # folded, with one space between words
    # A `word` or `start` matches any substring of a name. In a text, a `word` matches a whole word
    # and a `start` matches a prefix. A `phrase` matches whole words in both.
    form: Literal["word", "start", "phrase"] = "word"

    def name_query(self) -> str:
        """Return the index expression for candidate names, which `name_pattern` then verifies."""
        text = self.text.replace(" ", "_")
        text = f"{'_' * self._must_start_word}{text}{'_' * self._must_end_word}"
        # For a single word, non-overlapping n-grams suffice because names are verified afterwards.
        # For several words, overlapping n-grams check that the words are adjacent.
        step = 1 if "_" in text else 3
        starts = range(0, len(text) - 2, step)
        parts = {text[at : at + 3]: None for at in starts} | {text[-3:]: None}
        return " AND ".join(f'"{part}"' for part in parts)

    def text_query(self) -> str:
        """Return the index expression for texts that contain the term."""
        return f'"{separate_words(self.text)}"{" *" if self.form == "start" else ""}'

    def name_pattern(self) -> re.Pattern[str]:
        """Return the pattern that matches this term in folded names."""
        words = self.text.split()
        return _phrase_pattern(words, " +", begins=self._must_start_word, ends=self._must_end_word)

    def text_pattern(self) -> re.Pattern[str]:
        """Return the pattern that matches this term in folded texts."""
        words = separate_words(self.text).split()
        ends = self.form != "start" and not _SINGLE_CHAR_TOKEN.match(words[-1])
        return _phrase_pattern(
            words, " *", begins=not _SINGLE_CHAR_TOKEN.match(words[0]), ends=ends
        )

    @property
    def _must_start_word(self) -> bool:
        """Whether the term must start a word. A single letter would match most names."""
        return (self.form == "phrase" or len(self.text) == 1) and not _SINGLE_CHAR_TOKEN.match(
            self.text
        )

    @property
    def _must_end_word(self) -> bool:
        return self.form == "phrase" and not _SINGLE_CHAR_TOKEN.match(self.text[-1])


def _phrase_pattern(
    words: Sequence[str], close: str, *, begins: bool, ends: bool
) -> re.Pattern[str]:
    """Return a pattern for consecutive words. ``close`` separates words of unspaced scripts.

    The leading word boundary is checked by a lookbehind after the first letters, because a search
    for a literal prefix is ten times faster.
    """
    spelt = [_PAIR.sub(_alternative_spellings, word) for word in words]
    if not ends:
        spelt[-1] = _PAIR_OR_HALF.sub(_alternative_spellings, words[-1])
    text = spelt[0]
    if begins:
        first = re.split(r"[(\[]", text, maxsplit=1)[0]
        text = f"{first}(?<![^ {_UNSPACED}]{first}){text[len(first) :]}"
    for (before, word), next_text in zip(pairwise(words), spelt[1:], strict=True):
        is_close = _SINGLE_CHAR_TOKEN.match(before) or _SINGLE_CHAR_TOKEN.match(word)
        text += (close if is_close else " +") + next_text
    return re.compile(f"{text}(?![^ {_UNSPACED}])" if ends else text)


def _alternative_spellings(found: re.Match[str]) -> str:
    return _SPELLINGS[found[0]]


def parse_query(text: str) -> tuple[SearchTerm, ...]:
    """Parse a query such as ``annual "profit and loss" 20*`` into search terms.

    Quotes and a trailing star are operators. Everything else is text.

    Raises `BadRequestError` if the query is too long or has no letter or digit.
    """
    if len(text) > MAX_QUERY_CHARS:
        raise BadRequestError(f"q has more than {MAX_QUERY_CHARS} characters")
    found: dict[SearchTerm, None] = {}
    for phrase, word in _PARTS.findall(normalize_text(text).translate(_QUOTES)):
        folded = fold_name(phrase or word)
        if folded and phrase:
            found[SearchTerm(folded, "phrase")] = None
        elif folded:
            found[SearchTerm(folded, "start" if word.endswith("*") else "word")] = None
    if not found:
        raise BadRequestError("q must contain a letter or a digit")
    if len(found) > MAX_WORDS:
        raise BadRequestError(f"q has more than {MAX_WORDS} words")
    return tuple(found)
