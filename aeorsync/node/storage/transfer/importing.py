"""Imports an archive that `storage.transfer.exporting` wrote.

The archive's entries are merged like entries from a peer. A path that was changed on both sides
therefore becomes a conflict, nothing is lost, and importing the same archive again changes
nothing. The steps are:

1. Verify every checksum, chunk and entry of the archive.
2. Read every file that is new to this node, and check its content hash.
3. Store the chunks.
4. Merge the entries, with one commit per page.

All errors in the archive are found in steps 1 and 2, before anything is changed. After a crash in
step 3 or 4, importing again adds the remaining data.

Purged versions are skipped. Their chunks are stored along with all other chunks, so this node then
repeats its share of those purges.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from aeorsync.core.paths import ROOT, parse_key
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.versions import Content, Entry, covers, parse_entry
from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError, CorruptError, TooLargeError
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.records.purges import (
    Purge,
    purges_covering,
    read_purges,
    report_purge_status,
    without_purged,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import unpack
from aeorsync.node.storage.transfer.archive import ArchiveReader, ChunkCatalog, EndFrame, Header
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.redact import format_tree_key
from aeorsync.wire.file_limit import check_file_size
from aeorsync.wire.framing import Kind as Frame
from aeorsync.wire.framing import parse_chunk

_BATCH_BYTES = 8 << 20
_IMPORTED = "an import has added the purged content again"


@dataclass(frozen=True, slots=True)
class ImportResult:
    """The result of an import."""

    header: Header
    entries: int = 0  # number of entries in the archive
    skipped: int = 0  # number of skipped entries of the system namespace
    changed: int = 0  # number of entries that changed on this node
    conflicts: int = 0  # number of changed entries that are in conflict now


def import_archive(
    repository: Repository,
    path: Path,
    *,
    system: bool = False,
    progress: Progress = ignore_progress,
) -> ImportResult:
    """Merge the entries of an archive into a repository; durable on return.

    With ``system``, API keys and the other records of the system namespace are also imported.

    Raises `BadRequestError` if the file is not an archive, or is incomplete, altered or invalid.
    Raises `CorruptError` if it needs chunks that neither the archive nor this node has, such as
    those of a patch's base. Raises `TooLargeError` if a new file exceeds the limit. Nothing is
    changed in any of these cases.
    """
    with (
        ArchiveReader(path) as archive,
        closing(ChunkCatalog()) as catalog,
        repository.view() as view,
    ):
        purges = read_purges(repository, view)
        work = _Import(repository, archive, catalog, system, progress, purges, view)
        found = work.verify()
        work.verify_new_files(found.header)
        try:
            work.store_chunks()
            return work.apply(found)
        finally:
            # Report only now, or garbage collection would remove the chunks of unmerged entries.
            for purge in work.affected_purges.values():
                report_purge_status(repository, purge, _IMPORTED)


@dataclass(slots=True)
class _Import:
    """The state of one import."""

    repository: Repository
    archive: ArchiveReader
    catalog: ChunkCatalog
    system: bool
    progress: Progress
    purges: Sequence[Purge]
    before: View  # the tree at the start, so that every pass skips the same versions
    # The purges that cover a version in the archive, by id.
    affected_purges: dict[str, Purge] = field(default_factory=dict)

    def verify(self) -> ImportResult:
        """Check the whole archive, and record the positions of its chunks."""
        header = Header(0, 0, 0, b"", "")
        entries = chunks = skipped = 0
        for at, (kind, payload) in self.archive.frames():
            self.progress("verifying", at, self.archive.size)
            if kind is Frame.HEADER:
                header = self.archive.parse_header(payload)
            elif kind is Frame.CHUNK:
                chunk = StoredChunk(*parse_chunk(payload))
                _verify_chunk(chunk)
                self.catalog.add(chunk.id, at, len(payload))
                chunks += 1
            elif kind is Frame.ENTRIES:
                items = _parse(payload)
                entries += len(items)
                skipped += sum(not self._should_import(key) for key, _ in items)
                self._check_stamps(items)
                for item in items:
                    self.affected_purges |= {
                        one.id: one for one in purges_covering(self.purges, *item)
                    }
            elif kind is Frame.END and payload != msgspec.msgpack.encode(
                EndFrame(entries, chunks)
            ):
                raise BadRequestError(
                    "the contents of the file do not match the counts in its last frame"
                )
        return ImportResult(header, entries, 0 if self.system else skipped)

    def _should_import(self, key: bytes) -> bool:
        return self.system or not is_system_key(key)

    def _check_stamps(self, items: list[tuple[bytes, Entry]]) -> None:
        for key, entry in items:
            if self.repository.is_too_far_ahead(entry):
                text = (
                    f"{format_tree_key(key)} was written in the future; check the clock of "
                    "this machine"
                )
                raise BadRequestError(f"{text}; nothing was changed")

    def _iter_entry_pages(self, doing: str) -> Iterator[list[tuple[bytes, Entry]]]:
        purges = [*self.affected_purges.values()]
        for at, (kind, payload) in self.archive.frames():
            self.progress(doing, at, self.archive.size)
            if kind is Frame.ENTRIES:
                yield [
                    (key, rest)
                    for key, entry in _parse(payload)
                    if self._should_import(key)
                    and (rest := without_purged(purges, key, entry, self.before))
                ]

    def verify_new_files(self, header: Header) -> None:
        """Check the size and content hash of every file that is new to this node."""
        reader = FileReader(_ArchiveChunkSource(self.archive, self.catalog, self.repository))
        with self.repository.view() as view:
            for page in self._iter_entry_pages("reading through"):
                for key, entry in page:
                    for content in _new_contents(view.entry(key), entry):
                        _check_size(key, entry, content)
                        try:
                            reader.check_content(content)
                        except CorruptError as error:
                            raise _incomplete_archive_error(key, header, error) from error

    def store_chunks(self) -> None:
        """Store the chunks that this node does not hold."""
        batch: list[StoredChunk] = []
        size = 0
        for at, (kind, payload) in self.archive.frames():
            self.progress("storing", at, self.archive.size)
            if kind is Frame.CHUNK:
                batch.append(StoredChunk(*parse_chunk(payload)))
                size += len(payload)
            if size >= _BATCH_BYTES or (kind is Frame.END and batch):
                self.repository.receive_chunks(batch)
                batch, size = [], 0

    def apply(self, found: ImportResult) -> ImportResult:
        """Merge the entries, with one commit per page."""
        changed = conflicts = 0
        for page in self._iter_entry_pages("applying"):
            applied = self.repository.merge_peer_entries(page, 0).result()
            changed += applied.changed
            conflicts += applied.conflicts
        return ImportResult(found.header, found.entries, found.skipped, changed, conflicts)


def _check_size(key: bytes, entry: Entry, content: Content) -> None:
    is_encrypted = any(version.media_type == SEALED_TYPE for version in entry.versions)
    try:
        check_file_size(None, content.size, is_encrypted=is_encrypted)
    except TooLargeError as error:
        raise TooLargeError(f"{format_tree_key(key)}: {error.message}") from error


class _ArchiveChunkSource:
    """A `ChunkSource` that reads from the archive and falls back to the store."""

    def __init__(
        self, archive: ArchiveReader, catalog: ChunkCatalog, repository: Repository
    ) -> None:
        self._archive = archive
        self._catalog = catalog
        self._store = repository.store

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """See `ChunkSource`."""
        found: list[StoredChunk] = []
        for name in ids:
            location = self._catalog.find(name)
            found += (
                self._store.peek([name]) if location is None else [self._archive.chunk(*location)]
            )
        return found

    def quarantine(self, ids: Collection[bytes]) -> None:
        """See `ChunkSource`."""


def _verify_chunk(chunk: StoredChunk) -> None:
    try:
        unpack(chunk)
    except CorruptError as error:
        raise BadRequestError(f"{error.message}; nothing was changed") from error


def _parse(payload: bytes) -> list[tuple[bytes, Entry]]:
    """Decode and check a page of entries."""
    try:
        items = msgspec.msgpack.decode(payload, type=list[tuple[bytes, bytes]])
    except DECODE_ERRORS as error:
        raise BadRequestError(
            f"the file contains an invalid page of entries: {error}; nothing was changed"
        ) from error
    return [(key, _parse_entry(key, data)) for key, data in items]


def _parse_entry(key: bytes, data: bytes) -> Entry:
    try:
        if parse_key(key, allow_system=True) == ROOT:
            raise BadRequestError("the root cannot be an entry")
        return parse_entry(data)
    except AeorError as error:
        text = (
            f"{format_tree_key(key)} in the file is invalid: {error.message}; nothing was changed"
        )
        raise BadRequestError(text) from error


def _new_contents(ours: Entry | None, theirs: Entry) -> list[Content]:
    """Return the contents of the file versions in ``theirs`` that are new to ``ours``."""
    known = () if ours is None else ours.versions
    return [
        version.content
        for version in theirs.versions
        if version.is_live_file
        and version not in known
        and not any(covers(other.vector, version.dot) for other in known)
    ]


def _incomplete_archive_error(key: bytes, header: Header, error: CorruptError) -> CorruptError:
    text = (
        f"{format_tree_key(key)} cannot be imported from this file: {error.message}; nothing "
        "was changed"
    )
    if header.base:
        text += f"; it is a patch to snapshot {header.base_name}: import that first"
    return CorruptError(text)
