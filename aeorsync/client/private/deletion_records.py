"""Reads and writes the records that authenticate deletions in a private folder.

Each commit that deletes files also writes a deletion record. Records are kept forever, so a
trusted device may be offline for any length of time and no clock is involved. Once there are
`_COMPACT_THRESHOLD` small records, the next writer merges them.

A key renewal starts new histories. It leaves *inherited* records of the same format, with the
histories of all files and deletions under the earlier keys (`folder.stages.former_state`).
"""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from aeorsync.client.calls.changes import diff_pages
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private import vault
from aeorsync.core.paths import path_to_literal_glob
from aeorsync.core.private import layout, seals
from aeorsync.core.private.keys import MAX_PLAINTEXT, FolderKey
from aeorsync.core.private.seals import Deletions, History, MarkedId
from aeorsync.errors import ForgedError
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.blobs import CommitDelete, CommitFile, CommitRequest
from aeorsync.wire.framing import Chunk
from aeorsync.wire.sync import FileAdded

_COMPACT_THRESHOLD: Final = 100
_SMALL_RECORD_SIZE: Final = MAX_PLAINTEXT // 4


class RecordChanges(NamedTuple):
    """The record changes that a commit must include with its deletions."""

    files: list[CommitFile]
    chunks: list[Chunk]
    deletes: list[CommitDelete]


class DeletionRecords:
    """The deletion records of one folder that were read so far, bound to one event loop."""

    def __init__(self, calls: SyncCalls, root: str, key: FolderKey) -> None:
        self._deletions: Deletions = {}
        self._calls = calls
        self._root = root
        self._key = key
        self._folder = f"{vault.store_path(root)}/{layout.DELETIONS_DIR}"
        self._inherited_folder = f"{vault.store_path(root)}/{layout.INHERITED_DIR}"
        self._kdf = f"{vault.store_path(root)}/{layout.KDF_FILE}"
        self._small_records: dict[str, tuple[str, Deletions]] = {}  # with their ETags, by path
        self._cursor: str | None = None
        self._read_at = float("-inf")
        self._lock = asyncio.Lock()

    def deleted_history(self, path: str) -> History:
        """Return the deleted history of a path according to the records read so far."""
        return self._deletions.get(self._path_id(path), {}) if self._deletions else {}

    def _path_id(self, path: str) -> bytes:
        return self._key.path_id(path[len(self._root) + 1 :])

    async def refresh(self, *, unless_within_s: float = 0) -> None:
        """Read new records, unless they were read within ``unless_within_s`` seconds.

        The same request verifies that the folder still uses our key, so every write starts with
        this call.

        Raises:
            FolderMismatchError: The folder has a different key or no key.
        """
        async with self._lock:
            if SystemClock().monotonic() < self._read_at + unless_within_s:
                return
            files, cursor, is_full = await self._fetch_changed_files()
            data = await vault.read_small_files(self._calls, filter(None, files.values()))
            if is_full or self._kdf in files:
                found = vault.parse_kdf(self._root, data.get(self._kdf))
                vault.require_key(self._root, found, self._key)
            if is_full:
                self._small_records.clear()
            for path, file in files.items():
                self._small_records.pop(path, None)
                if file is not None and path != self._kdf:
                    self._add_record(file, data.get(path, b""))
            self._cursor, self._read_at = cursor, SystemClock().monotonic()

    async def _fetch_changed_files(self) -> tuple[dict[str, FileAdded | None], str, bool]:
        """Return the changed files (None if deleted), the next cursor and the ``full`` flag."""
        globs = [path_to_literal_glob(self._kdf), f"{path_to_literal_glob(self._folder)}/*"]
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

    def _add_record(self, file: FileAdded, piece: bytes) -> None:
        with suppress(ForgedError):  # a forged record authenticates nothing, so ignore it
            deletions = seals.decrypt_deletions(self._key, piece)
            seals.add_deletions(self._deletions, deletions)
            if len(piece) < _SMALL_RECORD_SIZE:
                self._small_records[file.path] = file.etag or "", deletions

    def changes_for(self, deletes: Iterable[CommitDelete]) -> RecordChanges:
        """Return the record changes for some deletions, taking each history from its base."""
        deletions: Deletions = {}
        for one in deletes:
            if history := MarkedId.parse(one.base or "").history:
                seals.add_deletions(deletions, {self._path_id(one.path): history})
        merged = (
            self._small_records
            if deletions and len(self._small_records) >= _COMPACT_THRESHOLD
            else {}
        )
        for _, more in merged.values():
            seals.add_deletions(deletions, more)
        chunks = list(map(vault.as_chunk, seals.encrypt_deletions(self._key, deletions)))
        files = [_record_file(self._folder, chunk) for chunk in chunks]
        merged_deletes = [CommitDelete(path=path, base=etag) for path, (etag, _) in merged.items()]
        return RecordChanges(files, chunks, merged_deletes)

    async def read_inherited(self) -> Deletions:
        """Return the histories that key renewals have seen, by path IDs of the earlier keys."""
        glob = f"{path_to_literal_glob(self._inherited_folder)}/*"
        files = (await vault.list_changes(self._calls, [glob])).files_added
        histories: Deletions = {}
        for piece in (await vault.read_small_files(self._calls, files)).values():
            with suppress(ForgedError):
                seals.add_deletions(histories, seals.decrypt_deletions(self._key, piece))
        return histories

    async def collect_histories(self, files: Mapping[str, History]) -> Deletions:
        """Return what a renewed store inherits from this one, given its files by absolute path."""
        histories = await self.read_inherited()
        seals.add_deletions(histories, self._deletions)
        seals.add_deletions(histories, {self._path_id(at): one for at, one in files.items()})
        return histories

    async def write_inherited(self, histories: Deletions) -> None:
        """Store the result of the previous store's `collect_histories`."""
        for chunk in map(vault.as_chunk, seals.encrypt_deletions(self._key, histories)):
            request = CommitRequest(files=[_record_file(self._inherited_folder, chunk)])
            await self._calls.commit(request, [chunk])


def _record_file(folder: str, chunk: Chunk) -> CommitFile:
    name = chunk.id.hex()
    return CommitFile(path=f"{folder}/{name[:32]}", chunks=[name], content_type=layout.SEALED_TYPE)
