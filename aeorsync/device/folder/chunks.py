"""Obtains the chunks of files to download, from the disk if possible, else from the server.

The ledger knows where chunks may be found locally: in the old version of the same path, and in
other files with identical content. These locations are not trusted. Each chunk is hashed when it
is read, and is fetched if it no longer matches.

The hash of the whole file verifies a download before it is installed. So the first attempt does
not also hash the fetched chunks, or those that `download.large_files` copies from the old version.
If the file's hash is wrong, a second attempt checks each chunk, and has the server repair its own.
A large download resumes at its first wrong chunk, so damage near its start costs almost a second
download.

Chunks of edited files arrive as deltas against the chunks that they replace, which are found by
comparing the two chunk lists (`core.chunks.delta_bases`). The server does not report the sizes of
new chunks, so the client estimates them by dividing the rest of the file's size evenly, and also
offers the neighboring old chunks as bases. A chunk that cannot be rebuilt because its local base
has changed is fetched whole.
"""

import os
from array import array
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import aclosing
from itertools import chain
from typing import Final, Self

import msgspec

from aeorsync.core.chunks.chunking import MAX_CHUNK, PLAIN, Chunking
from aeorsync.core.chunks.delta_bases import DeltaBaseFinder, ReplacedChunks
from aeorsync.core.chunks.packed import ChunkList, PackedIds, first_window
from aeorsync.core.hashing import HASH_SIZE, Buffer, chunk_id
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import ParentDirectoryCache, read_range
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import ChunkRange, chunk_list, chunk_ranges, name, range_at
from aeorsync.device.folder.model.steps import Download, paths_of
from aeorsync.errors import AeorError, CorruptError, StaleError
from aeorsync.runtime import blocking
from aeorsync.runtime.compression import apply_delta, decompress
from aeorsync.wire.deltas import Delta, DeltaBases
from aeorsync.wire.framing import Chunk, Codec
from aeorsync.wire.limits import KIB

MIN_LOCAL_COPY_SIZE: Final = 64 * KIB
"""Smaller files are fetched instead of being copied from an identical local file."""
MIN_DELTA_SIZE: Final = 4096
"""A smaller file is fetched without deltas."""
_DAMAGED_MESSAGE: Final = "the server sent a chunk that does not match its ID"


class ChunkLocation(msgspec.Struct, frozen=True):
    """A possible location of a chunk on the local disk."""

    path: str
    chunk_range: ChunkRange


ChunkLocations = dict[bytes, ChunkLocation]


def split_chunk_ids(chunks: bytes) -> list[bytes]:
    """Split a joined list of ids."""
    if len(chunks) == HASH_SIZE:
        return [chunks]
    return [chunks[at : at + HASH_SIZE] for at in range(0, len(chunks), HASH_SIZE)]


def list_chunk_ids(downloads: Iterable[Download]) -> list[bytes]:
    """Return the chunk IDs of several files as one list, in order and with repetitions."""
    return split_chunk_ids(b"".join([step.remote.chunks for step in downloads]))


def _find_local_files(ledger: Ledger, download: Download) -> list[tuple[str, bytes]]:
    """Return the paths and packed chunk lists of files that may have a download's chunks."""
    found = []
    if download.synced is not None and download.fingerprint == download.synced.fingerprint:
        found.append((download.path, download.synced.chunks))
    if download.remote.size >= MIN_LOCAL_COPY_SIZE:
        identical = ledger.find_by_content(download.remote.content, limit=2)
        found += [(path, synced.chunks) for path, synced in identical]
    return found


def find_local_chunks(ledger: Ledger, download: Download) -> ChunkLocations:
    """Return the possible local locations of a small file's chunks. Blocking."""
    found: ChunkLocations = {}
    for path, chunks in _find_local_files(ledger, download):
        for chunk in first_window(chunk_ranges(chunks)):  # the old version may be large
            found.setdefault(chunk.id, ChunkLocation(path, chunk))
    return found


class LocalChunks:
    """Finds the local chunks and the delta bases of a large file, a few at a time."""

    def __init__(self, ledger: Ledger, download: Download) -> None:
        """Index the local files. Blocking."""
        files = [(path, chunk_list(one)) for path, one in _find_local_files(ledger, download)]
        self._files = [(path, chunks, chunks.index) for path, chunks in files]
        old = next((chunks for path, chunks in files if path == download.path), None)
        self._finder = None if old is None else _compare_versions(old, download)

    def locate(self, wanted: bytes) -> ChunkLocation | None:
        """Return a possible location of a chunk, preferably in the old version of the file."""
        for path, chunks, index in self._files:
            position = index.find(wanted)
            if position is not None:
                return ChunkLocation(path, range_at(chunks, position))
        return None

    def find_sources(self, ids: Sequence[bytes]) -> tuple[ChunkLocations, ReplacedChunks]:
        """Return the locations of some chunks and of their delta bases, and these bases."""
        bases = {} if self._finder is None else self._finder.find(ids)
        names = chain(ids, *bases.values())
        return {one: found for one in names if (found := self.locate(one))}, bases


class DamagedChunkError(CorruptError):
    """A chunk is missing, or the bytes that the server sent do not match its ID."""


class ChunkCheckNeededError(StaleError):
    """The file could not be assembled without checking each of its chunks."""

    def __init__(self) -> None:
        super().__init__("a part of it has changed or is damaged; it will be downloaded again")


def mismatch_error(message: str, *, were_chunks_checked: bool) -> AeorError:
    """Return the error for a file whose chunks do not add up to its reported size or hash.

    If the chunks were not checked, one of them may be damaged, and a second attempt that checks
    each can succeed. Otherwise the file is corrupt, and ``message`` says how.
    """
    if were_chunks_checked:
        return CorruptError(message)
    return ChunkCheckNeededError()


def verify_and_unpack(chunk: Chunk, chunking: Chunking) -> Buffer:
    """Return the file data in a fetched chunk. Raise `DamagedChunkError` if it is corrupt."""
    plain = _decompress(chunk)
    if chunk_id(plain) != chunk.id:
        raise DamagedChunkError(_DAMAGED_MESSAGE)
    return chunking.from_chunk(plain)


def _decompress(chunk: Chunk) -> Buffer:
    try:
        plain = chunk.stored if chunk.codec is Codec.RAW else decompress(chunk.stored, chunk.size)
    except CorruptError as error:
        raise DamagedChunkError(_DAMAGED_MESSAGE) from error
    if len(plain) != chunk.size:
        raise DamagedChunkError(_DAMAGED_MESSAGE)
    return plain


class ChunkReader:
    """Reads fetched chunks and local chunks. Blocking. For one thread at a time."""

    def __init__(
        self,
        root: SafeRoot,
        chunks: Sequence[Chunk],
        on_disk: ChunkLocations,
        *,
        check_each_chunk: bool = True,
    ) -> None:
        """Without ``check_each_chunk``, the caller must verify the hash of the whole file."""
        # In a private folder, a damaged chunk would fail to decrypt, and pass for a forgery.
        self.checks_each_chunk = check_each_chunk or root.chunking is not PLAIN
        self._parents = ParentDirectoryCache(root)
        self._chunking = root.chunking
        self._fetched = {chunk.id: chunk for chunk in chunks}
        self._on_disk = on_disk
        self._open_files: dict[str, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._parents.__exit__()
        for handle in self._open_files.values():
            os.close(handle)

    def get(self, wanted: bytes) -> Buffer | None:
        """Return the data of a chunk like `verify_and_unpack`, or None if it is not available."""
        chunk = self._fetched.get(wanted)
        if chunk is None:
            location = self._on_disk.get(wanted)
            return None if location is None else self._read_local_chunk(location)
        if self.checks_each_chunk:
            return verify_and_unpack(chunk, self._chunking)
        return _decompress(chunk)

    def _read_local_chunk(self, location: ChunkLocation) -> bytes | None:
        try:
            handle = self._open_files.get(location.path)
            if handle is None:
                if self._open_files:
                    # Files are read one after the other: keep only one open.
                    os.close(self._open_files.popitem()[1])
                handle = self._parents.open_parent(location.path).open(name(location.path))
                self._open_files[location.path] = handle
            return read_range(handle, location.chunk_range, self._chunking)[0]
        except AeorError, OSError:
            return None


def find_delta_bases(download: Download, on_disk: Collection[bytes]) -> ReplacedChunks:
    """Return the delta bases of a file's new chunks: local chunks that are probably similar."""
    if download.synced is None or not download.synced.chunks:
        return {}
    finder = _compare_versions(chunk_list(download.synced.chunks), download)
    found = {} if finder is None else finder.find(PackedIds(download.remote.chunks))
    return {name: some for name, some in found.items() if all(one in on_disk for one in some)}


def _compare_versions(old: ChunkList, download: Download) -> DeltaBaseFinder | None:
    """Return a finder of delta bases, or None if no chunk needs any."""
    if download.remote.size < MIN_DELTA_SIZE:
        return None
    ids = PackedIds(download.remote.chunks)
    positions = map(old.index.find, ids)
    known_sizes = array("I", (0 if at is None else old.size_at(at) for at in positions))
    new_count = known_sizes.count(0)
    if not new_count:
        return None
    # The limit keeps a file size that the server overstates from overflowing the offsets.
    each = min(max(1, (download.remote.size - sum(known_sizes)) // new_count), MAX_CHUNK)
    new = ChunkList(ids, (size or each for size in known_sizes))
    return DeltaBaseFinder(old, new, tolerance=MAX_CHUNK)


async def fetch_chunks(
    context: PassContext,
    ids: Iterable[bytes],
    on_disk: ChunkLocations | None = None,
    bases: DeltaBases | None = None,
    *,
    checked: bool = False,
) -> list[Chunk]:
    """Fetch the chunks that are not ``on_disk`` or inline, omitting those the server lacks.

    See `Server.chunks` for ``checked`` and for ``bases``, which must be on the disk.
    """
    on_disk = on_disk or {}
    bases = bases or {}
    unique_ids = dict.fromkeys(ids)
    at_hand = _find_inline_chunks(context, unique_ids)
    if not checked:  # a check follows damage, which the chunks that were read ahead may have too
        at_hand |= await _take_read_ahead(context, unique_ids)
    chunks = list(at_hand.values())
    wanted = [name for name in unique_ids if name not in on_disk and name not in at_hand]
    if not wanted:
        return chunks
    known = {name: bases[name] for name in wanted if name in bases}
    received = await _request_chunks(context, wanted, known, checked=checked)
    context.stats.bytes_received += _stored_size(received)
    chunks += [item for item in received if isinstance(item, Chunk)]
    if deltas := [item for item in received if isinstance(item, Delta) and item.id in known]:
        chunks += await _rebuild_or_refetch(context, deltas, known, on_disk)
    return chunks


def _find_inline_chunks(context: PassContext, ids: Iterable[bytes]) -> dict[bytes, Chunk]:
    inline = context.inline_chunks
    return {
        name: Chunk(name, Codec.RAW, len(inline[name]), inline[name])
        for name in ids
        if name in inline
    }


async def _take_read_ahead(context: PassContext, ids: Collection[bytes]) -> dict[bytes, Chunk]:
    chunks = await context.transfers.read_ahead.take(ids)
    context.stats.bytes_received += _stored_size(chunks)
    return {chunk.id: chunk for chunk in chunks}


def start_reading_ahead(context: PassContext, batch: Sequence[Download]) -> None:
    """Start to fetch the new files of a batch, if the line is fast. See `folder.read_ahead`.

    An edited file is left out, because most of its chunks are probably on the disk.
    """
    if not context.request_sizer.is_line_fast:
        return
    new_files = [
        step
        for step in batch
        if step.synced is None
        and step.remote.size
        and step.remote.chunks not in context.inline_chunks
    ]

    def find_missing() -> list[bytes]:
        # The pull looks the local chunks up again when it writes these files. This result is not
        # kept for it, because the ledger changes until then, and a later pass may write them.
        return list_chunk_ids(
            step for step in new_files if not find_local_chunks(context.ledger, step)
        )

    async def fetch() -> list[Chunk]:
        missing = await blocking.run(find_missing)
        received = await _request_chunks(context, missing, {}) if missing else []
        return [item for item in received if isinstance(item, Chunk)]

    if new_files:
        context.transfers.read_ahead.start(paths_of(new_files), list_chunk_ids(new_files), fetch)


async def _request_chunks(
    context: PassContext, ids: Sequence[bytes], bases: DeltaBases, *, checked: bool = False
) -> list[Chunk | Delta]:
    """Make one request, and let its duration adjust the size of the next ones."""
    began = context.request_sizer.start_time()
    async with aclosing(context.server.chunks(ids, bases, checked=checked)) as items:
        received = [item async for item in items]
    context.request_sizer.record_request(_stored_size(received), began)
    return received


def _stored_size(items: Iterable[Chunk | Delta]) -> int:
    return sum(len(item.stored) for item in items)


async def _rebuild_or_refetch(
    context: PassContext, deltas: Sequence[Delta], bases: DeltaBases, on_disk: ChunkLocations
) -> list[Chunk]:
    """Rebuild chunks from deltas, and fetch those in full for which that fails."""
    rebuilt = await blocking.run(_apply_deltas, context.root, deltas, bases, on_disk)
    failed = {delta.id for delta in deltas} - {chunk.id for chunk in rebuilt}
    return rebuilt + await fetch_chunks(context, failed)


def _apply_deltas(
    root: SafeRoot,
    deltas: Sequence[Delta],
    requested_bases: Mapping[bytes, Sequence[bytes]],
    on_disk: ChunkLocations,
) -> list[Chunk]:
    """Rebuild chunks from deltas, omitting those that do not match their IDs."""
    rebuilt: list[Chunk] = []
    with ChunkReader(root, (), on_disk) as sources:
        for delta in deltas:
            parts = [
                sources.get(base) for base in delta.bases if base in requested_bases[delta.id]
            ]
            base = b"".join(part for part in parts if part is not None)
            try:
                plain = apply_delta(delta.stored, base, delta.size)
            except CorruptError:
                continue
            if chunk_id(plain) == delta.id:
                rebuilt.append(Chunk(delta.id, Codec.RAW, len(plain), plain))
    return rebuilt
