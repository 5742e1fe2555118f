r"""Patterns in gitignore syntax: which entries a list of them takes out, and which back in.

    *  ?            any characters of one name; one character
    [a-z] [!a-z]    one of these characters; one of the others. Also `[[:upper:]]` and the like
    **/  /**/  /**  any number of folders, also none; at the end, all that is inside
    \x              x itself
    !x              takes back in what a line above took out
    x/              folders only
    /x  x/y         from the folder of the list; any other pattern holds below as well

The last pattern that matches decides. A folder's answer holds for all that is in it: callers walk
from the top, and do not ask about entries of a folder that was taken out.

The answers are those of ``git check-ignore``, with three exceptions: `?` and `[…]` stand for
characters, not bytes; tabs at the end of a line count as spaces; and patterns and names are also
compared in composed Unicode form (NFC), because macOS stores ``ü`` as two code points.

*Linear time*: all patterns of a list are one set of RE2, which finds all matches in one pass.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, Protocol

from aeorsync.core.paths import MAX_PATH
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.unicode import normalize
from aeorsync.errors import BadRequestError

MAX_PATTERNS: Final = 2000
"""Patterns in one list."""
MAX_STARS: Final = 10_000
"""Stars in one list: the time to match one name grows with them."""
_FOLDER_END_REGEX: Final = r"\x00"
"""Marks the end of a folder's path."""
_NAME_CHAR_REGEX: Final = r"[^/\x00]"
_GLOB_SPECIAL_CHARS: Final = lazy_regex(r"[\[*?\\]")
_NAMED_CLASS_PATTERN: Final = lazy_regex(r"\[:([^]]*):\]")
_CLASS_NAMES_PATTERN: Final = lazy_regex(
    "alnum|alpha|blank|cntrl|digit|graph|lower|print|punct|space|upper|xdigit"
)


class _RegexSet(Protocol):
    def Match(self, text: bytes) -> list[int] | None: ...  # noqa: N802  # the library's name


class Patterns:
    """A list of patterns."""

    def __init__(self, patterns: Sequence[tuple[bool, str]]) -> None:
        """Compile the patterns in order. Each is given as whether it ignores, and its regex.

        Raises:
            BadRequestError: The patterns are too long, or are not valid Unicode.
        """
        # A set that has too little memory matches nothing; the first expression finds that out.
        self._ignores = [False, *(ignores for ignores, _ in patterns)]
        self._set = _compile([_FOLDER_END_REGEX, *(expression for _, expression in patterns)])

    def verdict(self, folder: str, name: str, *, is_folder: bool) -> bool | None:
        """Return True if an entry is ignored, False if re-included, None if nothing matches.

        ``folder`` is the path from the list's directory to the entry's, with a trailing slash.
        Raises `UnicodeEncodeError` for a name that is not UTF-8.
        """
        path = f"{folder}{name}\0" if is_folder else folder + name
        found = self._set.Match(path.encode()) or []
        if not path.isascii() and (composed := normalize("NFC", path)) != path:
            found += self._set.Match(composed.encode()) or []
        return self._ignores[max(found)] if found else None


def parse(lines: Iterable[str], on_invalid: Callable[[int, str], None]) -> Patterns:
    """Parse a list of patterns, one per line, without comments or line endings.

    ``on_invalid`` is called with the number and text of each line that can match nothing. Raises
    `BadRequestError` if the list exceeds the limits.
    """
    found: list[tuple[bool, str]] = []
    stars = 0
    for number, line in enumerate(lines, 1):
        if not (text := _strip_trailing_whitespace(line)):
            continue
        stars += text.count("*")
        if len(found) >= MAX_PATTERNS or stars > MAX_STARS or len(text) > MAX_PATH:
            raise BadRequestError(
                f"line {number} exceeds a limit: a list has at most {MAX_PATTERNS} patterns, "
                f"with {MAX_STARS} stars and {MAX_PATH} characters a line; make it shorter"
            )
        pattern = to_rule(text)
        if pattern is None:
            on_invalid(number, text)
        else:
            found.append(pattern)
    return Patterns(found)


def _compile(expressions: Iterable[str]) -> _RegexSet:
    # Imported here, because many folders have no patterns. It ships no types; see `_RegexSet`.
    import re2  # type: ignore[import-untyped]  # noqa: PLC0415

    options = re2.Options()
    options.dot_nl = True
    options.log_errors = False
    options.max_mem = 32 << 20
    compiled = re2.Set.FullMatchSet(options)
    try:
        for expression in expressions:
            compiled.Add(expression.encode())
        compiled.Compile()
    except (re2.error, UnicodeEncodeError) as error:
        raise BadRequestError(
            "the patterns are too long or are not valid text; change them"
        ) from error
    if not compiled.Match(b"\0"):
        raise BadRequestError("the patterns are too long; make them shorter")
    found: _RegexSet = compiled
    return found


def _strip_trailing_whitespace(line: str) -> str:
    """Return a line without the white space at its end, unless a backslash keeps it."""
    text = line.rstrip(" \t")
    slashes = len(text) - len(text.rstrip("\\"))
    return line[: len(text) + 1] if slashes % 2 else text


def to_rule(text: str) -> tuple[bool, str] | None:
    """Return whether a pattern ignores, and its regex. None if it can match nothing."""
    glob = text.removeprefix("!").removesuffix("/")
    is_path = "/" in glob
    expression = _glob_to_regex(glob.removeprefix("/"), is_path=is_path)
    if expression is None:
        return None
    if (composed := normalize("NFC", glob)) != glob:
        other = _glob_to_regex(composed.removeprefix("/"), is_path=is_path)
        expression = f"(?:{expression}|{other or expression})"
    start, end = "" if is_path else "(?:.*/)?", "" if text.endswith("/") else "?"
    return not text.startswith("!"), f"{start}{expression}{_FOLDER_END_REGEX}{end}"


def _glob_to_regex(glob: str, *, is_path: bool) -> str | None:
    """Return the expression of a glob; None for one that can match nothing."""
    found: list[str] = []
    at = 0
    while at < len(glob):
        char = glob[at]
        if char == "*":
            piece, at = _translate_stars(glob, at, is_path=is_path)
        elif char == "?":
            piece, at = _NAME_CHAR_REGEX, at + 1
        elif char == "[":
            piece, at = _translate_bracket(glob, at + 1)
        elif char == "\\":
            piece, at = re.escape(glob[at + 1 : at + 2]), at + 2
        else:
            piece, at = re.escape(char), at + 1
        if not piece:
            return None
        found.append(piece)
    return "".join(found) or None


def _translate_stars(glob: str, at: int, *, is_path: bool) -> tuple[str, int]:
    end = at + len(glob[at:]) - len(glob[at:].lstrip("*"))
    is_first = at == 0 or glob[at - 1] == "/"
    if is_path and end - at > 1:
        if is_first and end == len(glob):
            return r"[^\x00]*", end
        # After plain text git takes them for folders, too: `a**/b` is also `ab` and `a/x/b`.
        if glob[end : end + 1] == "/" and (
            is_first or not _GLOB_SPECIAL_CHARS.search(glob, 0, at)
        ):
            return "(?:.*/)?", end + 1
    return f"{_NAME_CHAR_REGEX}*", end


def _translate_bracket(glob: str, at: int) -> tuple[str, int]:
    """Return the expression of a bracket, and where it ends; none for one that is no bracket."""
    start = at = at + (is_negated := glob[at : at + 1] in {"!", "^"})
    found: list[str] = []
    while at == start or glob[at : at + 1] != "]":
        if named := _NAMED_CLASS_PATTERN.match(glob, at):
            if not _CLASS_NAMES_PATTERN.fullmatch(named[1]):
                return "", at
            found.append(named[0])
            at = named.end()
            continue
        first, at = _read_bracket_char(glob, at)
        last = first
        if glob[at : at + 1] == "-" and glob[at + 1 : at + 2] not in {"", "]"}:
            last, at = _read_bracket_char(glob, at + 1)
        if not (first and last):
            return "", at
        found += _char_range_regexes(ord(first), ord(last))
    if is_negated:
        return f"[^/\\x00{''.join(found)}]", at + 1
    return f"[{''.join(found)}]" if found else "", at + 1


def _read_bracket_char(glob: str, at: int) -> tuple[str, int]:
    """Return one character of a bracket, and where the next one is."""
    at += glob[at : at + 1] == "\\"
    return glob[at : at + 1], at + 1


def _char_range_regexes(first: int, last: int) -> Iterator[str]:
    """Yield the range of characters from ``first`` to ``last``, without the slash."""
    last = max(first, last)
    for low, high in ((first, min(last, ord("/") - 1)), (max(first, ord("/") + 1), last)):
        if low <= high:
            yield f"\\x{{{low:x}}}-\\x{{{high:x}}}"
