"""Finds the previous path of a renamed or moved file or directory in a private folder.

These moves leave no records, and the client could not trust one: a node could use it to swap two
files. The client therefore applies the fallback (`core.timeline.changes.likely_sources`) to the
authenticated contents.
"""

import math
from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import islice
from typing import Final

from aeorsync.client.model import DIRECTORY, Entry, TrashEntry, Version
from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.timeline.changes import Action, FileChange, likely_sources

MAX_MOVES: Final = 8
"""How many consecutive moves are followed."""
_MAX_FILES: Final = 100
"""Maximum number of a directory's files that are searched for at its old path."""


def _change(path: str, when_ms: int, action: Action) -> FileChange:
    return FileChange(when_ms, to_key(TreePath(path)), action, NO_AUTHOR)


class MoveFinder:
    """Finds the moves in one private folder since a given time."""

    def __init__(
        self,
        deleted: Iterable[TrashEntry],
        since_ms: int,
        versions_of: Callable[[str], Awaitable[Sequence[Version]]],
        last_deleted: Callable[[str], Awaitable[Entry | None]],
    ) -> None:
        """Create the finder from the folder's trash and two lookup functions.

        ``versions_of`` returns the history of a path, and ``last_deleted`` its deleted version.
        """
        self._deleted = [
            one for one in deleted if one.entry_type != DIRECTORY and one.deleted_at > since_ms
        ]
        self._since_ms = since_ms
        self._versions_of = versions_of
        self._last_deleted = last_deleted
        self._entries: dict[str, Entry | None] = {}

    async def previous_path(self, path: str, present: Iterable[str]) -> str | None:
        """Return the previous path of a file or directory, or None if it was newly created.

        ``present`` lists the files that are currently at and below the path.
        """
        deleted_paths = (
            one.path for one in self._deleted if f"{one.path}/".startswith(f"{path}/")
        )
        for file in islice(dict.fromkeys((*present, *deleted_paths)), _MAX_FILES):
            inside = file[len(path) :]
            if source := await self._previous_file_path(file, inside):
                return source.removesuffix(inside)
        return None

    async def _previous_file_path(self, file: str, inside: str) -> str | None:
        """Return the previous path of a file, among those that end with ``inside``."""
        candidates = [
            one for one in self._deleted if one.path != file and one.path.endswith(inside)
        ]
        first = await self._first_version(file) if candidates else None
        if first is None:
            return None
        arrival = _change(file, first.written_at, "added")
        deletions = (_change(entry.path, entry.deleted_at, "deleted") for entry in candidates)
        for source in map(from_key, likely_sources(arrival, first.ended_at, deletions)):
            if source not in self._entries:
                self._entries[source] = await self._last_deleted(source)
            old = self._entries[source]
            if old is not None and old.content_hash == first.content_hash:
                return source
        return None

    async def _first_version(self, file: str) -> Version | None:
        """Return the first version written to a path since that time, or None if it is empty."""
        since = [
            one
            for one in await self._versions_of(file)
            if one.kind == "file" and (one.end is None or one.ended_at > self._since_ms)
        ]
        first = min(since, key=lambda one: one.ended_at if one.end else math.inf, default=None)
        return first if first is not None and first.size else None
