"""Collects what has changed in the index, so that a live search checks only those paths."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

MAX_CHANGES: Final = 2000
"""The number of changes above which it is cheaper to repeat a search."""


@dataclass(slots=True)
class IndexChanges:
    """Paths and texts whose matches may have changed. Truthy if it holds any change."""

    keys: set[bytes] = field(default_factory=set)  # the tree keys of the paths
    texts: set[int] = field(default_factory=set)  # row IDs in ``texts``
    needs_full_search: bool = False  # whether any other path may have changed too

    def __bool__(self) -> bool:
        return bool(self.keys or self.texts or self.needs_full_search)

    def add(self, keys: Iterable[bytes] = (), texts: Iterable[int] = ()) -> None:
        """Add changes. If there are too many, remember only that fact."""
        self.keys.update(keys)
        self.texts.update(texts)
        if len(self.keys) + len(self.texts) > MAX_CHANGES:
            self.keys = set()
            self.texts = set()
            self.needs_full_search = True

    def merge(self, other: IndexChanges) -> None:
        """Add all changes of another collection."""
        self.add(other.keys, other.texts)
        self.needs_full_search |= other.needs_full_search
