"""Exports a tree to an archive. `storage.transfer.archive` describes the layout.

An archive contains the entries with all their versions, and one copy of each chunk they need. An
archive with a *base* snapshot is a patch. A patch contains only the entries that differ from the
base, and only the chunks that no file in the base has.
"""

from collections.abc import Callable, Collection, Generator, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path

from aeorsync.core.batches import batch_by_size
from aeorsync.core.chunks.manifest import data_references, manifest_piece_ids
from aeorsync.core.merge import visible_versions
from aeorsync.core.tree import merkle
from aeorsync.core.tree.diff import diff
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.core.versions import (
    Content,
    contents_of,
    decode_entry,
    encode_entry,
)
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    CorruptError,
    NotFoundError,
    UnavailableError,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import snapshots
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import is_intact, unpack
from aeorsync.node.storage.store.outgoing import compress_cloned
from aeorsync.node.storage.transfer.archive import (
    FORMAT,
    ArchiveEncoder,
    ArchiveWriter,
    ChunkCatalog,
    Header,
    Items,
)
from aeorsync.node.storage.tree.views import NodeCache, View
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.redact import format_tree_key

_PAGE_ITEMS = 500
_PAGE_BYTES = 512 << 10
_CHUNKS = 64
"""Number of chunks borrowed from other nodes per batch."""


@dataclass(frozen=True, slots=True)
class ExportResult:
    """Number of entries and chunks in an archive, and its size in bytes."""

    entries: int
    chunks: int
    size: int


@dataclass(frozen=True, slots=True)
class _ExportedTree:
    name: str
    root: bytes
    tombstone_root: bytes = EMPTY_ROOT  # root of a snapshot's tombstones
    is_now: bool = False


def export(
    repository: Repository,
    path: Path,
    *,
    now_ms: int,
    snapshot: str | None = None,
    base: str | None = None,
    progress: Progress = ignore_progress,
) -> ExportResult:
    """Write the current tree or a snapshot's tree to a new file; durable on return.

    ``snapshot`` is a name or id, or None for the current tree and its tombstones. If ``base`` is
    given, the archive is a patch against that snapshot, which the importing node must have.

    Nothing is written if the file exists or a patch would lack a deletion (`ConflictError`), if a
    stored file is damaged on this node (`CorruptError`), or if the disk write fails or only other
    nodes store a file (`UnavailableError`).
    """
    with closing(ArchiveWriter(path)) as writer, closing(ChunkCatalog()) as catalog:
        with repository.view() as view:
            source = _ExportSource(repository, view, catalog, progress)
            for data in source.archive(now_ms, snapshot, base):
                writer.write(data)
        size = writer.finish()
    return ExportResult(source.entries, source.chunks, size)


def stream_archive(
    repository: Repository,
    *,
    now_ms: int,
    snapshot: str | None = None,
    base: str | None = None,
    borrow: Callable[[Collection[bytes]], object] = len,
) -> Generator[bytes]:
    """Yield the bytes of an archive; see `export` for the other arguments and errors. Blocking.

    ``borrow`` is called with chunks that this node lacks, and may fetch them from other nodes.

    Errors about the arguments are raised before the first bytes. If the client stops reading
    early, its file has no END frame, so an import rejects it.
    """
    with closing(ChunkCatalog()) as catalog, repository.view() as view:
        source = _ExportSource(repository, view, catalog, ignore_progress, borrow)
        yield from source.archive(now_ms, snapshot, base)


def _find_tree(repository: Repository, name: str) -> _ExportedTree:
    if name.lower() == repository.head.root.hex():
        return _ExportedTree("current", repository.head.root, is_now=True)
    known = snapshots(repository)
    found = [s for s in known if name in (s.name, s.id)]
    found = found or [s for s in known if name.lower() == s.root][-1:]
    if not found:
        raise NotFoundError(f"there is no snapshot {name}; nothing was written")
    if len(found) > 1:
        ids = ", ".join(snapshot.id for snapshot in found)
        raise BadRequestError(f"several snapshots are named {name}; specify one by its id: {ids}")
    return _ExportedTree(found[0].name, *found[0].trees)


@dataclass(slots=True)
class _ExportSource:
    """Reads the entries and chunks for an export."""

    repository: Repository
    view: View
    catalog: ChunkCatalog
    progress: Progress
    borrow: Callable[[Collection[bytes]], object] = len
    entries: int = 0
    chunks: int = 0
    _cache: NodeCache = field(init=False)

    def __post_init__(self) -> None:
        self._cache = NodeCache(self.repository.store)

    def archive(self, now_ms: int, snapshot: str | None, base: str | None) -> Iterator[bytes]:
        """Yield the header, and then pages of entries, each after the chunks that it needs."""
        head = self.view.head
        target = (
            _find_tree(self.repository, snapshot)
            if snapshot
            else _ExportedTree("current", head.root, is_now=True)
        )
        below = _find_tree(self.repository, base) if base else _ExportedTree("", EMPTY_ROOT)
        header = Header(
            format=FORMAT,
            created=now_ms,
            node=head.node,
            root=target.root,
            name=target.name,
            base=below.root if base else b"",
            base_name=below.name,
        )
        if base:
            for _ in self._items(below.root, target):  # it raises before the first bytes are sent
                self.progress("base", 0, 0)
            self.exclude_chunks(below)
        encoder = ArchiveEncoder()
        yield encoder.header(header)
        for page in _group_into_pages(self.items(below.root, target)):
            for key, data in page:
                for content in contents_of(decode_entry(data).versions):
                    with _with_path_in_errors(key):
                        yield from map(encoder.chunk, self._chunks(key, content))
            yield encoder.entries(page)
            self.entries += len(page)
            self.progress("entries", self.entries, 0)
        yield encoder.end()

    def exclude_chunks(self, tree: _ExportedTree) -> None:
        """Mark every chunk of a tree as written, so that the export leaves it out."""
        for key, data in self._items(EMPTY_ROOT, tree):
            for content in contents_of(decode_entry(data).versions):
                with _with_path_in_errors(key):
                    for name in self._list_required_chunks(key, content):
                        self.catalog.add(name)
            self.progress("base", 0, 0)

    def items(self, base: bytes, tree: _ExportedTree) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries that differ from those of the base, in tree order, with tombstones."""
        yield from self._items(base, tree)
        if tree.is_now and base == EMPTY_ROOT:
            yield from self.view.tombstones(system=True)

    def _items(self, base: bytes, tree: _ExportedTree) -> Iterator[tuple[bytes, bytes]]:
        read = self._cache.read
        for key, _, new in diff(base, tree.root, read, read):
            # The path may have been written again since a snapshot, which has its own tombstones.
            data = new or merkle.get(tree.tombstone_root, read, key) or self._tombstone(key)
            if data is None:
                raise ConflictError(
                    f"this node no longer records the deletion of {format_tree_key(key)}, so an "
                    "import would keep that file; nothing was written. Start from a newer "
                    "snapshot, or import a full export into a new folder"
                )
            yield key, data

    def _tombstone(self, key: bytes) -> bytes | None:
        entry = self.view.entry(key)
        return (
            encode_entry(entry)
            if entry is not None and not visible_versions(entry).is_live
            else None
        )

    def _chunks(self, key: bytes, content: Content) -> Iterator[StoredChunk]:
        names = self._list_required_chunks(key, content)
        is_placed = self.repository.placement.is_limited_at(key)
        while some := list(islice(names, _CHUNKS)):
            if is_placed:
                self.borrow([name for name in some if self.catalog.find(name) is None])
            for name in some:
                if self.catalog.find(name) is None:
                    chunk = self._chunk(key, name, is_placed=is_placed)
                    self.catalog.add(name)
                    self.chunks += 1
                    yield from compress_cloned(self.repository.store, [chunk])

    def _chunk(self, key: bytes, name: bytes, *, is_placed: bool) -> StoredChunk:
        """Return a verified chunk of a file. A remote chunk must already have been borrowed."""
        found = self.repository.store.peek([name])
        if not found and is_placed:
            found = self._read_borrowed_chunk(name)
            if not found:
                raise _stored_elsewhere_error(key)
        if not (found and is_intact(found[0])):
            raise CorruptError(f"chunk {name.hex()} is missing or damaged")
        return found[0]

    def _read_borrowed_chunk(self, name: bytes) -> list[StoredChunk]:
        """Return a chunk from another node, retrying once if it arrived damaged."""
        borrowed = self.repository.chunk_source
        found = borrowed.chunks([name])
        if found and not is_intact(found[0]):
            borrowed.quarantine([name])
            self.borrow([name])
            found = borrowed.chunks([name])
        return found

    def _list_required_chunks(self, key: bytes, content: Content) -> Iterator[bytes]:
        """Yield the ids of a file's manifest pieces, then of its data chunks."""
        is_placed = self.repository.placement.is_limited_at(key)

        def piece(name: bytes) -> bytes:
            if is_placed and self.repository.missing_chunks([name]):
                self.borrow([name])
            return bytes(unpack(self._chunk(key, name, is_placed=is_placed)))

        yield from manifest_piece_ids(content, piece)
        yield from (name for _, name, _ in data_references(content, piece))


@contextmanager
def _with_path_in_errors(key: bytes) -> Iterator[None]:
    """Add the file's path to any `CorruptError` raised in the block."""
    try:
        yield
    except CorruptError as error:
        text = f"{format_tree_key(key)} cannot be exported: {error.message}"
        raise CorruptError(f"{text}; nothing was written; see aeorsync verify") from error


def _stored_elsewhere_error(key: bytes) -> UnavailableError:
    return UnavailableError(
        f"{format_tree_key(key)} cannot be exported: only other nodes store it; nothing was "
        "written. While this node is running and can reach them, POST /versions/export "
        "exports everything"
    )


def _group_into_pages(items: Iterator[tuple[bytes, bytes]]) -> Iterator[Items]:
    return batch_by_size(items, lambda item: len(item[0]) + len(item[1]), _PAGE_BYTES, _PAGE_ITEMS)
