r"""Globs: patterns over paths, for key rules and for what a link replicates.

    *               any run of bytes without a slash, leading dots included
    **              as a whole segment, any number of segments, also none: `/a/**/b` matches `/a/b`
    ** at the end   anything: `/a/**` matches `/a/x/y`, not `/a`; `/a**` matches `/abc/d`
    ** elsewhere    the same as `*`
    ?               one byte but a slash
    [ab] [a-z]      one byte of those; `[!a]` and `[^a]` one byte of the others; never a slash
    {a,b}           either, nested to ten
    !               at the start: matches what the rest does not
    \x              x itself

A glob matches whole paths, byte by byte of their UTF-8, and case matters. Globs without a meaning
(an open bracket, three stars) are refused, so that no rule silently protects nothing.

*Linear time*: globs become regular expressions of RE2, which never backtracks. Still, the time for
each byte grows with what may follow a star, so globs that anybody may state have a limit for that
(`check_match_cost`). Those that are stored already stay valid.

A link replicates the paths that match a glob of its first list and none of its second. The
second list also matches the other Unicode form of a name (`core.equivalent_paths`).
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import pairwise
from typing import Protocol

import msgspec
import re2  # type: ignore[import-untyped]  # ships no types; `_Pattern` is what we use

from aeorsync.core.batches import split_into_batches
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import path_to_literal_glob
from aeorsync.core.start_times import start_time_from_excludes
from aeorsync.errors import BadRequestError

MAX_GLOB = 1024  # bytes of UTF-8
MAX_GLOBS = 100
MAX_NESTING = 10
# `{a,b}{a,b}…` doubles with every pair; these bound the expression that RE2 is given.
MAX_ALTERNATIVES = 256
MAX_EXPANDED = 4096  # symbols of one glob, braces expanded
MAX_EXPANDED_ALL = 16_384  # symbols in a set; worst case 0.1 ms per byte of a path

MAX_WEIGHT = 4096  # limit for user globs; worst case 1 ms for a 250-byte path
_WILDCARD_WEIGHT = 64
"""Weight of a `?` or of brackets after a star. Each may double the number of RE2 states."""

_SLASH, _STAR, _STARS = b"/", b"*", b"**"
_ONE_BYTE = b"[^/]"
_SEGMENT_RUN, _ANYTHING, _SEGMENTS = b"[^/]*", b".*", b"(?:.*/)?"

_LITERAL_PREFIX = re.compile(r"(?:/(?:[^*?\[{\\/]|\\[^/])*+(?=/|\Z))+")
"""Matches the leading path segments that contain no wildcard."""
_SPECIAL = frozenset("\\*?[]{}!")
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)

_OPTIONS = re2.Options()
_OPTIONS.encoding = re2.Options.Encoding.LATIN1
_OPTIONS.dot_nl = True
_OPTIONS.log_errors = False
_OPTIONS.max_mem = 16 << 20


class _Pattern(Protocol):
    def fullmatch(self, text: bytes) -> object | None: ...


@dataclass(frozen=True, slots=True)
class Glob:
    """A parsed glob pattern."""

    text: str
    is_negated: bool = field(repr=False)  # whether the result of the expression is inverted
    expression: bytes = field(repr=False)  # regular expression over bytes
    size: int = field(repr=False)  # symbols in all alternatives together
    weight: int = field(repr=False)  # how long matching may take; see `MAX_WEIGHT`
    # Whether the expression cannot match any valid path. Valid paths begin with a slash, do not
    # end in a slash and have no consecutive slashes.
    matches_no_path: bool = field(repr=False)
    _pattern: _Pattern = field(repr=False, compare=False)

    @classmethod
    @lru_cache(MAX_GLOBS)  # a request's globs are parsed to validate them, and again to use them
    def parse(cls, text: str) -> Glob:
        """Parse ``text`` as a glob."""
        try:
            raw = text.encode()
        except UnicodeEncodeError as error:
            raise BadRequestError("A glob must be Unicode text.") from error
        if len(raw) > MAX_GLOB:
            raise BadRequestError(f"A glob is longer than {MAX_GLOB} bytes.")
        body = raw.lstrip(b"!")
        alternatives = _read_alternatives(body)
        expression = b"|".join(map(_symbols_to_regex, alternatives))
        return cls(
            text=text,
            is_negated=(len(raw) - len(body)) % 2 == 1,
            expression=expression,
            size=sum(map(len, alternatives)),
            weight=sum(map(_matching_cost, alternatives)),
            matches_no_path=all(map(_matches_no_path, alternatives)),
            _pattern=_compile(expression),
        )

    def matches(self, path: str) -> bool:
        """Whether the whole of ``path`` matches."""
        return (self._pattern.fullmatch(path.encode()) is None) is self.is_negated

    def matches_in_listing(self, path: str) -> bool:
        """Whether a path matches, or its name if the glob has no slash.

        Accents that are stored decomposed also match the composed ones that keyboards produce.
        """
        text = path if "/" in self.text else path.rpartition("/")[2]
        if text.isascii():
            return self.matches(text)
        verdicts = self.matches(text), self.matches(to_nfc(text))
        return all(verdicts) if self.is_negated else any(verdicts)

    def templates(self) -> list[bytes]:
        """Return a template for each alternative, with a NUL in place of each wildcard."""
        return [
            _symbols_to_template(symbols)
            for symbols in _read_alternatives(self.text.encode().lstrip(b"!"))
        ]


def literal_prefix(text: str) -> str:
    """Return the path that every match of a glob equals or lies below; empty for the root."""
    found = _LITERAL_PREFIX.match(text)
    return _ESCAPE.sub(r"\1", found[0]) if found else ""


def escape(path: str) -> str:
    """Return a glob that matches only this path."""
    return "".join(f"\\{letter}" if letter in _SPECIAL else letter for letter in path)


def exact_path_globs(paths: Iterable[str]) -> Iterator[list[str]]:
    """Yield globs for some paths, in batches that each fit into one request for changes.

    The braces stop a node from adding a second glob for the contents of each path. A path that is
    too long for a glob is matched by its beginning, so callers must ignore additional results.
    """
    sized = ((glob, len(glob.encode())) for glob in map(_exact_path_glob, paths))
    return split_into_batches(sized, MAX_EXPANDED_ALL, MAX_GLOBS)


def _exact_path_glob(path: str) -> str:
    glob = f"{{{path_to_literal_glob(path)}}}"
    if len(glob.encode()) <= MAX_GLOB:
        return glob
    return prefix_glob(path)


def prefix_glob(path: str) -> str:
    """Return a glob within `MAX_GLOB` for all paths that start with the first bytes of one."""
    # Escaping at most doubles the length.
    beginning = path.encode()[: MAX_GLOB // 2 - 1].decode(errors="ignore")
    return f"{path_to_literal_glob(beginning)}**"


def is_literal_path(text: str) -> bool:
    """Whether a glob has no wildcard. Escaped characters are not wildcards."""
    return _LITERAL_PREFIX.fullmatch(text) is not None


def parse_user_glob(text: str) -> Glob:
    """Parse a glob from a rule or setting, and check that it can match a path."""
    glob = Glob.parse(text)
    if not glob.matches_no_path:
        return glob
    plain = "/".join(filter(None, text.lstrip("!").split("/")))
    sign, matched = ("!", "everything") if glob.is_negated else ("", "nothing")
    if not plain:
        advice = 'use "**" to match everything'
    elif text.endswith("/"):
        advice = f'no path ends in a slash; use "{sign}/{plain}/**"'
    elif "//" in text:
        advice = f'no path has two slashes in a row; use "{sign}/{plain}"'
    else:
        advice = f'paths begin with a slash; use "{sign}/{plain}" or "{sign}**/{plain}"'
    raise BadRequestError(f"it matches {matched}: {advice}")


def check_match_cost(globs: Iterable[Glob]) -> None:
    """Reject user-supplied globs for a query or key if they are too expensive to match."""
    if sum(glob.weight for glob in globs) > MAX_WEIGHT:
        raise BadRequestError(
            "it would take too long to match: use fewer ? and brackets after stars, and "
            "fewer characters between them"
        )


@dataclass(frozen=True, slots=True)
class Globs:
    """A set of globs that matches a path if any glob does. An empty set matches nothing."""

    globs: tuple[Glob, ...]
    _plain: _Pattern | None = field(repr=False, compare=False)
    # Prefixes of paths that certainly match. Comparing them is much faster than calling RE2.
    _subtrees: tuple[str, ...] = field(repr=False, compare=False)

    @classmethod
    def parse(cls, texts: Iterable[str]) -> Globs:
        """Parse ``texts`` as a set of globs."""
        globs: list[Glob] = []
        for text in texts:
            globs.append(Glob.parse(text))
            if len(globs) > MAX_GLOBS or sum(glob.size for glob in globs) > MAX_EXPANDED_ALL:
                raise BadRequestError(
                    f"There are more than {MAX_GLOBS} globs, or the globs are too long."
                )
        plain = [glob.expression for glob in globs if not glob.is_negated]
        subtrees = []
        for glob in globs:
            directory = _LITERAL_PREFIX.match(glob.text)
            if directory and glob.text[directory.end() :] == "/**":
                subtrees.append(literal_prefix(glob.text) + "/")
        return cls(tuple(globs), _compile(b"|".join(plain)) if plain else None, tuple(subtrees))

    def matches(self, path: str) -> bool:
        """Whether any of the globs matches the whole of ``path``."""
        if path.startswith(self._subtrees):
            return True
        if self._plain is not None and self._plain.fullmatch(path.encode()) is not None:
            return True
        return any(glob.matches(path) for glob in self.globs if glob.is_negated)


@dataclass(frozen=True, slots=True)
class _BraceGroup:
    alternatives: list[_Sequence]


# A symbol is `_SLASH`, `_STAR`, `_STARS`, or an expression for exactly one byte.
_Symbols = list[bytes]
_Sequence = list[bytes | _BraceGroup]


class _GlobReader:
    """Reads the symbols of one glob from left to right."""

    def __init__(self, text: bytes) -> None:
        self._text = text
        self._at = 0

    def read_sequence(self, depth: int) -> _Sequence:
        """Read to the end of the glob or, inside braces, to the end of the alternative."""
        found: _Sequence = []
        while self._at < len(self._text):
            if depth and self._peek() in {b",", b"}"}:
                break
            found.append(self._read_symbol(depth))
        return found

    def _read_symbol(self, depth: int) -> bytes | _BraceGroup:
        match byte := self._next():
            case b"*":
                return self._read_stars()
            case b"[":
                return self._read_char_class()
            case b"{":
                return self._read_brace_group(depth + 1)
            case b"?":
                return _ONE_BYTE
            case _:
                return _literal_symbol(self._next() if byte == b"\\" else byte)

    def _read_stars(self) -> bytes:
        if self._peek() != b"*":
            return _STAR
        self._at += 1
        if self._peek() == b"*":
            raise BadRequestError("A glob has three stars in a row.")
        return _STARS

    def _read_char_class(self) -> bytes:
        is_negated = self._peek() in {b"!", b"^"}
        self._at += is_negated
        members: set[int] = set()
        byte = self._next()  # a bracket that comes first is a member
        while True:
            members.update(self._read_class_range(byte))
            if (byte := self._next()) == b"]":
                break
        chosen = members ^ set(range(256)) if is_negated else members
        # Without any member this is the empty class, which RE2 spells as the negation of all.
        listed = b"".join(b"\\x%02x" % member for member in sorted(chosen - {_SLASH[0]}))
        return b"[%b]" % listed if listed else b"[^\\x00-\\xff]"

    def _read_class_range(self, byte: bytes) -> range:
        first = self._next() if byte == b"\\" else byte
        last = first
        if self._peek() == b"-" and self._text[self._at + 1 : self._at + 2] != b"]":
            self._at += 1
            byte = self._next()
            last = self._next() if byte == b"\\" else byte
        if first > last:
            raise BadRequestError("A character range in a glob is reversed.")
        return range(first[0], last[0] + 1)

    def _read_brace_group(self, depth: int) -> _BraceGroup:
        if depth > MAX_NESTING:
            raise BadRequestError(f"A glob has more than {MAX_NESTING} nested braces.")
        alternatives = [self.read_sequence(depth)]
        while self._next() == b",":
            alternatives.append(self.read_sequence(depth))
        return _BraceGroup(alternatives)

    def _peek(self) -> bytes:
        return self._text[self._at : self._at + 1]

    def _next(self) -> bytes:
        """Consume one byte. Input that ends here has an unclosed bracket, brace or escape."""
        if self._at >= len(self._text):
            raise BadRequestError("A glob ends within brackets, braces or an escape.")
        self._at += 1
        return self._text[self._at - 1 : self._at]


def _literal_symbol(byte: bytes) -> bytes:
    # A slash is always the same symbol, even if escaped, because it separates segments.
    return _SLASH if byte == _SLASH else b"\\x%02x" % byte[0]


def _read_alternatives(body: bytes) -> list[_Symbols]:
    return _expand_braces(_GlobReader(body).read_sequence(depth=0))


def _expand_braces(sequence: _Sequence) -> list[_Symbols]:
    """Return every sequence of symbols that the braces of ``sequence`` allow."""
    expansions: list[_Symbols] = [[]]
    for item in sequence:
        if isinstance(item, bytes) and len(expansions) == 1 and len(expansions[0]) < MAX_EXPANDED:
            expansions[0].append(item)  # the usual case, such as an encrypted path
            continue
        tails = (
            [tail for alternative in item.alternatives for tail in _expand_braces(alternative)]
            if isinstance(item, _BraceGroup)
            else [[item]]
        )
        count = len(expansions) * len(tails)
        size = len(tails) * sum(map(len, expansions)) + len(expansions) * sum(map(len, tails))
        if count > MAX_ALTERNATIVES or size > MAX_EXPANDED:
            raise BadRequestError("The braces of a glob expand to too many alternatives.")
        if count == 1:
            expansions[0] += tails[0]
        else:
            expansions = [head + tail for head in expansions for tail in tails]
    return expansions


def _symbols_to_regex(symbols: _Symbols) -> bytes:
    parts = []
    at = 0
    while at < len(symbols):
        symbol, before, after = symbols[at], symbols[at - 1 : at], symbols[at + 1 : at + 2]
        at += 1
        if symbol == _STARS and not after:
            parts.append(_ANYTHING)
        elif symbol == _STARS and before in ([], [_SLASH]) and after == [_SLASH]:
            parts.append(_SEGMENTS)
            at += 1  # the expression includes the slash, so zero segments match no slash
        elif symbol in {_STAR, _STARS}:
            parts.append(_SEGMENT_RUN)
        else:
            parts.append(symbol)
    return b"".join(parts)


def _symbols_to_template(symbols: _Symbols) -> bytes:
    above, slash, name = b"".join(map(_symbol_to_template, symbols)).rpartition(_SLASH)
    # A trailing `**` also matches slashes.
    return above + slash + (b"\0" if symbols[-1:] == [_STARS] else name)


def _symbol_to_template(symbol: bytes) -> bytes:
    if symbol.startswith(b"\\x"):
        return symbol.decode("unicode_escape").encode("latin-1")
    return symbol if symbol == _SLASH else b"\0"


def _matching_cost(symbols: _Symbols) -> int:
    """Return the matching cost of the symbols that follow a star."""
    weight, star = 0, b""
    for symbol in symbols:
        if symbol in {_STAR, _STARS}:
            star = max(star, symbol)
        elif star == _STAR and symbol == _SLASH:
            star = b""
        elif star:
            weight += _WILDCARD_WEIGHT if symbol.startswith(b"[") else 1
    return weight


def _matches_no_path(symbols: _Symbols) -> bool:
    if symbols == [_SLASH]:
        return False
    is_rooted = symbols[:1] == [_SLASH] or symbols[:2] in ([_STARS], [_STARS, _SLASH])
    return not is_rooted or symbols[-1] == _SLASH or (_SLASH, _SLASH) in pairwise(symbols)


def _compile(expression: bytes) -> _Pattern:
    try:
        pattern: _Pattern = re2.compile(expression, _OPTIONS)
    except re2.error as error:
        raise BadRequestError("The globs are too large.") from error
    return pattern


_MAX_SHOWN = 100


class Filter(msgspec.Struct, frozen=True):
    """A path filter with a list of included globs and a list of excluded globs."""

    included: Globs | None = None  # only paths that match one of these pass; None for all paths
    # Paths that match one of these globs are rejected. None excludes nothing.
    excluded: Globs | None = None
    start_ms: int | None = None  # start time, if any; see `core.start_times`
    excluded_in_nfc: Globs | None = None  # `excluded` in composed form, without negated globs

    @classmethod
    def parse(
        cls, included: Sequence[str] | None = None, excluded: Sequence[str] | None = None
    ) -> Filter:
        """Return the filter of two lists of globs; None and an empty list mean the same."""
        return cls(
            Globs.parse(included) if included else None,
            Globs.parse(excluded) if excluded else None,
            start_time_from_excludes(excluded or ()),
            _nfc_globs(excluded or ()),
        )

    @property
    def accepts_everything(self) -> bool:
        """Whether the filter accepts every path."""
        return self.included is None and self.excluded is None

    def passes(self, path: str) -> bool:
        """Whether the filter accepts a path.

        Callers skip this check for the system namespace, which is always accepted.
        """
        if self.included is not None and not self.included.matches(path):
            return False
        if self.excluded is not None and self.excluded.matches(path):
            return False
        in_nfc = self.excluded_in_nfc
        return in_nfc is None or path.isascii() or not in_nfc.matches(to_nfc(path))

    def path_templates(self) -> list[bytes]:
        """Return templates (see `Glob.templates`) such that every accepted path fits one."""
        if self.included is None or any(glob.is_negated for glob in self.included.globs):
            return [b"\0"]
        return [template for glob in self.included.globs for template in glob.templates()]

    def includes_paths_below(self, folder: str) -> bool:
        """Whether an included glob names a path below a folder, even if the folder is rejected."""
        globs = () if self.included is None else self.included.globs
        inside = folder.encode() + b"/"
        return any(
            template.startswith(inside)
            for glob in globs
            if not glob.is_negated
            for template in glob.templates()
        )


def _nfc_globs(texts: Sequence[str]) -> Globs | None:
    """Return the NFC form of the non-ASCII globs that are not negated, or None."""
    chosen = [to_nfc(text) for text in texts if not (text.isascii() or text.startswith("!"))]
    with suppress(BadRequestError):  # composing can break a range of bytes in brackets
        return Globs.parse(chosen) if chosen else None
    return None


def validate_peer_globs(texts: Sequence[str]) -> tuple[str, ...]:
    """Validate and return the globs that a user supplied for a peer connection.

    A path without a wildcard means the file, or the folder and all its contents.

    Raises `BadRequestError` if a glob cannot be parsed or cannot match any path. The message names
    the glob.
    """
    found: list[str] = []
    for text in texts:
        try:
            parse_user_glob(text)
        except BadRequestError as error:
            raise BadRequestError(f"{text[:_MAX_SHOWN]!r}: {error.message}") from error
        found.append(text)
        # Only programs escape a hyphen (`paths.path_to_literal_glob`), and they request folder
        # contents separately.
        if is_literal_path(text) and "\\-" not in text:
            found.append(f"{text.rstrip('/')}/**")
    return tuple(dict.fromkeys(found))
