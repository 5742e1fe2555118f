"""Reads and writes the notes by which a private folder vouches for its deletions.

The commit that deletes writes a note. Notes stay for ever, so that a home may be away for any
time, and no clock has a say. Once there are `_MANY` small ones, the next writer joins them.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from aeorsync.client.calls.changes import diff_pages
from aeorsync.client.calls.syncing import SyncCalls
from aeorsync.client.private import vault
from aeorsync.core.paths import literal
from aeorsync.core.private import layout, seals
from aeorsync.core.private.keys import MAX_PLAIN, FolderKey
from aeorsync.core.private.seals import Deletions, History, Marked
from aeorsync.errors import ForgedError
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.blobs import CommitDelete, CommitFile
from aeorsync.wire.framing import Chunk
from aeorsync.wire.sync import FileAdded

_MANY: Final = 100
_SMALL: Final = MAX_PLAIN // 4


class Noting(NamedTuple):
    """What a commit has to do besides its deletions."""

    files: list[CommitFile]
    chunks: list[Chunk]
    deletes: list[CommitDelete]


class DeletionNotes:
    """The notes of one folder, as far as they were read. Belongs to one event loop."""

    def __init__(self, calls: SyncCalls, root: str, key: FolderKey) -> None:
        self._known: Deletions = {}
        self._calls = calls
        self._root = root
        self._key = key
        self._folder = f"{vault.store_of(root)}/{layout.GONE}"
        self._kdf = f"{vault.store_of(root)}/{layout.KDF}"
        self._small: dict[str, tuple[str, Deletions]] = {}  # with their ETags, by path
        self._cursor: str | None = None
        self._read_at = float("-inf")
        self._turn = asyncio.Lock()

    def deleted(self, path: str) -> History:
        """Return what was deleted at a path of the folder, by the notes that were read."""
        return self._known.get(self._name(path), {}) if self._known else {}

    def _name(self, path: str) -> bytes:
        return self._key.path_id(path[len(self._root) + 1 :])

    async def read(self, *, unless_within_s: float = 0) -> None:
        """Read the notes that are new, unless that was done a moment ago.

        The same request shows whether the folder still has our key, so every write begins here.

        Raises:
            OtherFolderError: It has another one, or none.
        """
        async with self._turn:
            if SystemClock().monotonic() < self._read_at + unless_within_s:
                return
            files, cursor, is_full = await self._changes()
            data = await vault.read_small(self._calls, filter(None, files.values()))
            if is_full or self._kdf in files:
                found = vault.parse_kdf(self._root, data.get(self._kdf))
                vault.require_key(self._root, found, self._key)
            if is_full:
                self._small.clear()
            for path, file in files.items():
                self._small.pop(path, None)
                if file is not None and path != self._kdf:
                    self._take(file, data.get(path, b""))
            self._cursor, self._read_at = cursor, SystemClock().monotonic()

    async def _changes(self) -> tuple[dict[str, FileAdded | None], str, bool]:
        """Return what changed (None: it is gone), the next cursor, and whether that is all."""
        globs = [literal(self._kdf), f"{literal(self._folder)}/*"]
        files: dict[str, FileAdded | None] = {}
        cursor, is_full = "", False
        async for page in diff_pages(self._calls.diff, self._cursor, globs):
            is_full |= page.full
            changes = page.changes
            files.update((one.path, None) for one in changes.files_deleted)
            files.update(
                (one.path, one) for one in (*changes.files_added, *changes.files_modified)
            )
            cursor = page.root_hash
        return files, cursor, is_full

    def _take(self, file: FileAdded, piece: bytes) -> None:
        with suppress(ForgedError):  # it vouches for nothing, and that is noticed where it counts
            deletions = seals.open_note(self._key, piece)
            seals.add_deletions(self._known, deletions)
            if len(piece) < _SMALL:
                self._small[file.path] = file.etag or "", deletions

    def write(self, deletes: Iterable[CommitDelete]) -> Noting:
        """Return what vouches for some deletions, whose bases tell their histories."""
        deletions: Deletions = {}
        for one in deletes:
            if history := Marked.parse(one.base or "").history:
                seals.add_deletions(deletions, {self._name(one.path): history})
        joins = self._small if deletions and len(self._small) >= _MANY else {}
        for _, more in joins.values():
            seals.add_deletions(deletions, more)
        chunks = list(map(vault.as_chunk, seals.close_notes(self._key, deletions)))
        files = [
            CommitFile(
                path=f"{self._folder}/{chunk.id.hex()[:32]}",
                chunks=[chunk.id.hex()],
                content_type=layout.SEALED_TYPE,
            )
            for chunk in chunks
        ]
        joined = [CommitDelete(path=path, base=etag) for path, (etag, _) in joins.items()]
        return Noting(files, chunks, joined)
