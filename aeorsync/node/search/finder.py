"""Finds the files that match a search query.

Results are collected in *rounds*: the newest 200 name matches and the newest 200 content matches,
sorted by score. The next round covers older files. A search therefore never ranks a million names,
and every page has the same cost.

Files that the caller may not see are excluded before anything is counted. Files are ordered by
when their paths were created, never by when their texts were indexed: a text may have been indexed
long ago for a file that the caller cannot see.

A *hint* narrows the search to the paths that the caller may find. It is an expression for the
names table that matches everything the rules allow, and possibly more. Permissions are checked
afterwards.

    /docs/**        /docs and its contents
    **/*.pdf        names whose last word is "pdf"
    **/public/**    the contents of folders with that name
    !/docs/**       no hint
"""

import sqlite3
from collections.abc import Callable, Iterable, Iterator
from itertools import islice, takewhile
from math import inf
from typing import Final, Literal, get_args

import msgspec

from aeorsync.core import paths
from aeorsync.core.auth.access import Access, Op, Rules
from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.paths import ROOT, TreePath, parent_key, to_key
from aeorsync.node.search.database import DUE_SLOW_RETRY, ExtractionState, full_text
from aeorsync.node.search.ranking import (
    Snippet,
    has_all_words,
    name_score,
    name_snippet,
    text_score,
    text_snippet,
)
from aeorsync.node.search.words import (
    SearchTerm,
    ancestor_name_token,
    exact_path_token,
    folder_token,
    template_ngrams,
)

ROUND_SIZE: Final = 200
_FIRST: Final = 1 << 62
_ENTRY: Final = "SELECT key, text FROM entries WHERE id = ?"
_NAMES: Final = """
SELECT entries.id, key FROM names CROSS JOIN entries ON entries.id = names.rowid
WHERE names MATCH ? AND names.rowid < ? ORDER BY names.rowid DESC
"""
_LATEST: Final = """
SELECT id FROM entries INDEXED BY with_text
WHERE text IS NOT NULL AND id < :before ORDER BY id DESC
"""
_LATEST_HINTED: Final = """
SELECT entries.id FROM names CROSS JOIN entries ON entries.id = names.rowid
WHERE names MATCH :hints AND names.rowid < :before ORDER BY names.rowid DESC
"""
_TEXTS: Final = """
SELECT entries.id FROM words CROSS JOIN entries ON entries.text = words.rowid
WHERE words MATCH :words AND entries.id < :before ORDER BY entries.id DESC
"""
"""The ``by_text`` index covers this query, so no row is read before sorting."""
_TEXTS_HINTED: Final = _TEXTS.replace(
    "ORDER", "AND +entries.id IN (SELECT rowid FROM names WHERE names MATCH :hints) ORDER"
)
_TEXT_OF_KEY: Final = """
SELECT text, hash, state, due FROM entries LEFT JOIN texts ON texts.id = text WHERE key = ?
"""
_MAX_MISSES: Final = 2000
"""The number of non-matching files allowed before the next query strategy is tried."""
_READ_COST: Final = 100
"""The cost, in non-matching files, of reading a text that does not match. A match refunds it."""
_LONG: Final = 4 << 10
"""The maximum stored size of a text that is read to test for a match."""
_MAX_HINT_ALTERNATIVES: Final = 100
"""The maximum number of alternatives in a hint. More would cost more than they save."""

FoundIn = Literal["name", "content"]
SearchFields = Literal["both", "name", "content"]
SEARCH_FIELDS: Final[tuple[SearchFields, ...]] = get_args(SearchFields)


class SearchQuery(msgspec.Struct, frozen=True):
    """A search query, with its scope and the caller's permissions."""

    words: tuple[SearchTerm, ...]  # all must occur in the name, or all in the text
    looks: SearchFields  # whether to search names, contents or both
    folder: bytes  # key of the folder to search, or empty for the whole tree
    access: Access  # the caller's permissions, for `path_hints`
    # Whether the caller may find a path by its `name` or by its `content`.
    allows: Callable[[bytes, FoundIn], bool]


class SearchCursor(msgspec.Struct, frozen=True, array_like=True):
    """The position at which the next page of results starts."""

    names: int = _FIRST  # names with smaller entry IDs remain, 0 if none
    texts: int = _FIRST  # the same for texts
    seen: int = 0  # results of this round returned on earlier pages


class SearchMatch(msgspec.Struct, frozen=True):
    """A file that matches the query."""

    key: bytes
    score: float  # relevance, from 0 to 1
    text: int | None = None  # ID of the matching text, or None for a name match


class Finder:
    """Runs one query against an open index."""

    def __init__(self, index: sqlite3.Connection, query: SearchQuery) -> None:
        self._index = index
        self._query = query
        self._in_names = [word.name_pattern() for word in query.words]
        self._in_texts = [word.text_pattern() for word in query.words]
        self._hints = _join_with_and(path_hints(query.folder, query.access))

    def find_page(
        self, cursor: SearchCursor, limit: int
    ) -> tuple[list[SearchMatch], SearchCursor | None]:
        """Return a page of matches, best first within each round, and the next cursor."""
        found: list[SearchMatch] = []
        while len(found) < limit and (cursor.names or cursor.texts):
            names, after_names = self._next_round(self._name_matches(cursor.names))
            texts, after_texts = self._next_round(self._content_matches(cursor.texts))
            ranked = sorted([*names, *texts], key=lambda one: (-one.score, one.key))
            part = ranked[cursor.seen : cursor.seen + limit - len(found)]
            found += part
            if cursor.seen + len(part) < len(ranked):
                return found, SearchCursor(cursor.names, cursor.texts, cursor.seen + len(part))
            cursor = SearchCursor(after_names, after_texts)
        return found, cursor if cursor.names or cursor.texts else None

    def match_key(self, key: bytes) -> SearchMatch | None:
        """Return the match that `find_page` would return for one path, if any."""
        query = self._query
        if query.folder and not key.startswith(query.folder + b"\0"):
            return None
        row = self._index.execute(_TEXT_OF_KEY, (key,)).fetchone()
        if row is None:
            return None
        score = None if query.looks == "content" else self._name_score(key)
        if score is not None:
            return SearchMatch(key, score) if query.allows(key, "name") else None
        text = row[0]
        if text is None or query.looks == "name" or not query.allows(key, "content"):
            return None
        words = " AND ".join(word.text_query() for word in query.words)
        has_words = "SELECT 1 FROM words WHERE words MATCH ? AND rowid = ?"
        if self._index.execute(has_words, (words, text)).fetchone() is None:
            return None
        return self._content_match(key, text)

    def is_text_pending(self, key: bytes, content_hash: bytes) -> bool:
        """Whether the indexer is about to read the text of a path that has this content."""
        row = self._index.execute(_TEXT_OF_KEY, (key,)).fetchone()
        if row is None or row[0] is None:
            return False
        _, text_hash, state, due = row
        is_queued: bool = state == ExtractionState.WAITING and due <= DUE_SLOW_RETRY
        return is_queued or text_hash[:HASH_SIZE] != content_hash

    def keys_with_texts(self, texts: Iterable[int], limit: int) -> set[bytes]:
        """Return up to ``limit`` paths that have one of these texts."""
        query = "SELECT key FROM entries WHERE text = ?"
        keys = (key for text in texts for [key] in self._index.execute(query, (text,)))
        return set(islice(keys, limit))

    def content_hash(self, text: int) -> bytes:
        """Return the hash of the content that a text was read from."""
        [[content]] = self._index.execute("SELECT hash FROM texts WHERE id = ?", (text,))
        return bytes(content[:HASH_SIZE])

    def snippet(self, found: SearchMatch) -> Snippet:
        """Return the snippet that shows why a file matches."""
        if found.text is None:
            return name_snippet(paths.name(paths.from_key(found.key)), self._query.words)
        return text_snippet(self._load_text(found.text), self._in_texts)

    def _next_round(
        self, rows: Iterator[tuple[int, SearchMatch]]
    ) -> tuple[list[SearchMatch], int]:
        """Return the next round of matches, and the ID to continue below (0 at the end)."""
        part = list(islice(rows, ROUND_SIZE))
        return [found for _, found in part], part[-1][0] if len(part) == ROUND_SIZE else 0

    def _name_matches(self, before: int) -> Iterator[tuple[int, SearchMatch]]:
        if not before or self._query.looks == "content":
            return
        words = _join_with_and(word.name_query() for word in self._query.words)
        bindings = f"{words} AND {self._hints}" if self._hints else words
        for number, key in self._index.execute(_NAMES, (bindings, before)):
            score = self._name_score(key)
            if score is not None and self._query.allows(key, "name"):
                yield number, SearchMatch(key, score)

    def _content_matches(self, before: int) -> Iterator[tuple[int, SearchMatch]]:
        """Yield the content matches, newest first.

        The full-text index collects all texts with a word before it can return the newest. The
        newest texts are therefore read directly for as long as most of them match, so a common
        word costs the same in an index of any size.
        """
        if not before or self._query.looks == "name":
            return
        words = " AND ".join(word.text_query() for word in self._query.words)
        hints = self._hints
        for query, max_misses in (
            (_LATEST_HINTED if hints else _LATEST, _MAX_MISSES),
            (_TEXTS, _MAX_MISSES if hints else inf),
            (_TEXTS_HINTED, inf),  # last, because it also collects all hint matches
        ):
            left, is_read = max_misses, ":words" not in query
            bindings = {"before": before, "words": words, "hints": hints}
            for [number] in self._index.execute(query, bindings):
                [[key, text]] = self._index.execute(_ENTRY, (number,))
                is_open = text is not None and self._is_content_candidate(key)
                fits = is_open and (not is_read or self._text_matches(text))
                if fits is None or left < 0:
                    break
                before = number
                left += _READ_COST if fits else -_READ_COST if is_open else -1
                if fits:
                    yield number, self._content_match(key, text)
            else:
                return

    def _is_content_candidate(self, key: bytes) -> bool:
        """Whether a file may be found by its text."""
        query = self._query
        if query.folder and not key.startswith(query.folder + b"\0"):
            return False
        if query.looks == "both" and self._name_score(key) is not None:
            return False  # already returned as a name match
        return query.allows(key, "content")

    def _text_matches(self, text: int) -> bool | None:
        """Whether a text contains all words, or None if it is too long to check directly."""
        query = "SELECT head, length(rest) FROM texts WHERE id = ?"
        [[head, more]] = self._index.execute(query, (text,))
        if head is None:
            return False
        # The last word of the head may continue in the rest.
        if has_all_words(head[: head.rfind(" ") + 1], self._in_texts):
            return True
        return (
            None if (more or 0) > _LONG else has_all_words(self._load_text(text), self._in_texts)
        )

    def _content_match(self, key: bytes, text: int) -> SearchMatch:
        [[head]] = self._index.execute("SELECT head FROM texts WHERE id = ?", (text,))
        return SearchMatch(key, text_score(head or "", self._in_texts), text)

    def _load_text(self, text: int) -> str:
        [row] = self._index.execute("SELECT head, rest FROM texts WHERE id = ?", (text,))
        return full_text(*row)

    def _name_score(self, key: bytes) -> float | None:
        return name_score(key.rpartition(b"\0")[2].decode(), self._in_names)


def _join_with_and(expressions: Iterable[str]) -> str:
    return " AND ".join(f"({one})" for one in dict.fromkeys(expressions))


def path_hints(folder: bytes, access: Access) -> Iterator[str]:
    """Yield the hints that describe the paths a caller may find in a folder.

    ``folder`` is the folder's key, or empty for the root.
    """
    if folder:
        yield f'"{folder_token(folder)}"'
    bounds = access.allowed_roots(Op.READ)
    if ROOT not in bounds:
        within = [f'"{folder_token(to_key(TreePath(path)))}"' for path in bounds]
        yield _join_with_or(
            [
                *within,
                *(expression for path in bounds for expression in _ancestor_expressions(path)),
            ]
        )
    # The grants of a device are folders, which the hint above already names.
    for rules in access.layers if len(access.alternatives) == 1 else ():
        expressions = set(_rule_expressions(rules))
        if "" not in expressions and len(expressions) <= _MAX_HINT_ALTERNATIVES:
            yield _join_with_or(expressions)


def _join_with_or(expressions: Iterable[str]) -> str:
    return " OR ".join(f"({one})" for one in sorted({*expressions})) or '"nothing"'


def _rule_expressions(rules: Rules) -> Iterator[str]:
    for rule in rules.rules:
        if rule.flags and not rule.glob.text.isascii():
            yield ""  # tokens stand for one Unicode form, and the rule matches both
        elif rule.flags:
            yield from _ancestor_expressions(rule.target)
        if {Op.READ, Op.LIST} & rule.flags:
            yield from (
                [""] if rule.glob.is_negated else map(_template_expression, rule.glob.templates())
            )


def _template_expression(template: bytes) -> str:
    """Return the expression for a glob template, or an empty string if it matches all."""
    *above, name = template.split(b"/")
    fixed = list(takewhile(_is_literal, above))
    tokens = [folder_token(b"\0".join(fixed[1:]))] if fixed[1:] else []
    tokens += [ancestor_name_token(one) for one in above[len(fixed) :] if _is_literal(one)]
    return " AND ".join(f'"{token}"' for token in (*tokens, *sorted(template_ngrams(name))))


def _is_literal(name: bytes) -> bool:
    return b"\0" not in name


def _ancestor_expressions(path: str) -> Iterator[str]:
    """Yield the expressions for a path and its ancestors."""
    key = to_key(TreePath(path))
    while key:
        yield f'"{exact_path_token(key)}"'
        key = parent_key(key)
