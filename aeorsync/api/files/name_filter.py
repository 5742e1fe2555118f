"""Finds entries by parts of their names, whatever the case and however letters are composed.

Names are judged by their keys in the tree, so only the entries that are found get decoded.
"""

import re
from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import Final

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import fold, from_key
from aeorsync.core.versions import decode_entry
from aeorsync.errors import BadRequestError
from aeorsync.storage.tree.views import Child

MAX_WORDS: Final = 16


class NameFilter:
    """Chooses the entries whose names contain a text."""

    def __init__(self, text: str) -> None:
        self.text = fold(text)

    def _may_have(self, key: str) -> bool:
        """Whether a folded key, or a folder above it, may be found."""
        return self.text in key

    def _is_found(self, names: list[str]) -> bool:
        """Whether a path is found, by its folded names."""
        return self.text in names[-1]

    def rows(self, items: Iterable[tuple[bytes, bytes]], before: bytes) -> Iterator[Child]:
        """Yield the entries found, and the folders that exist only because they have contents.

        ``items`` are live items of the tree in its order, after the key ``before``.
        """
        for key, data in items:
            folded = fold(key.decode())
            if self._may_have(folded):
                yield from self._found(key, data, folded.split("\0"), before)
            before = key

    def _found(self, key: bytes, data: bytes, folded: list[str], before: bytes) -> Iterator[Child]:
        names = key.split(b"\0")
        # A folder comes right before its contents, so those above `before` had their turn.
        pairs = zip(names, before.split(b"\0"), strict=False)
        passed = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
        for count in range(passed + 1, len(names)):
            if self._is_found(folded[:count]):
                yield Child(from_key(b"\0".join(names[:count])))
        if self._is_found(folded):
            entry = decode_entry(data)
            yield Child(from_key(key), entry, visible_versions(entry))


class WordFilter(NameFilter):
    """Chooses the entries whose paths have all words, in any order, and whose names have one.

    A word with ``*`` in it stands for the whole name.
    """

    def __init__(self, text: str) -> None:
        words = fold(text).replace("/", " ").split()
        if not 0 < len(words) <= MAX_WORDS:
            raise BadRequestError(f"words takes 1 to {MAX_WORDS} words")
        self.text = "\0".join(["", *words])
        self._plain = [word for word in words if "*" not in word]
        self._patterns = [re.split(r"\*+", word) for word in words if "*" in word]
        self._parts = {*self._plain, *(part for parts in self._patterns for part in parts)}

    def _may_have(self, key: str) -> bool:
        return all(part in key for part in self._parts)

    def _is_found(self, names: list[str]) -> bool:
        name, path = names[-1], "/".join(names)
        if not all(word in path for word in self._plain):
            return False
        if self._patterns:
            return all(_fits(name, parts) for parts in self._patterns)
        return any(word in name for word in self._plain)


def _fits(name: str, parts: list[str]) -> bool:
    """Whether a name is these parts, with anything between them; it never goes back."""
    first, *middle, last = parts
    if not name.startswith(first):
        return False
    rest = name[len(first) :]
    for part in middle:
        _, found, rest = rest.partition(part)
        if not found:
            return False
    return rest.endswith(last)
