"""Finds the chunks of files to download: on the disk where it has them, else on the server.

The ledger knows where on the disk chunks may lie: in the old version of the same path, and in
other files of exactly the same content. None of that is trusted: each chunk is hashed when it is
read, and one that is gone is fetched.

Chunks of edited files come as deltas against the chunks that they replace. Both chunk lists tell
which these are (`core.chunks.delta_bases`). The server does not say how long the new chunks are:
the client shares out what the kept chunks leave of the file's size. A chunk that cannot be made,
because its base has changed here meanwhile, is fetched whole.
"""

import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, Self

from aeorsync.core.chunks.chunking import Chunking
from aeorsync.core.chunks.delta_bases import find_replaced
from aeorsync.core.hashing import HASH_SIZE, Buffer, chunk_id
from aeorsync.errors import AeorError, CorruptError
from aeorsync.folder.disk.file_content import Holder, read_place
from aeorsync.folder.disk.root import SafeRoot, disk_errors
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model.local import ChunkRange, name, places
from aeorsync.folder.model.remote import Server
from aeorsync.folder.model.steps import Download
from aeorsync.runtime import bridge
from aeorsync.runtime.compression import apply_delta, decompress
from aeorsync.wire.deltas import Bases, Delta
from aeorsync.wire.framing import Chunk, Codec
from aeorsync.wire.limits import KIB

MIN_TWIN: Final = 64 * KIB
"""A smaller file is fetched, not copied from another one here."""
MIN_SIZE: Final = 4096
"""A smaller file is fetched without deltas."""


class ChunkLocation(NamedTuple):
    """Where on the disk a chunk may lie."""

    path: str
    place: ChunkRange


ChunkLocations = dict[bytes, ChunkLocation]


def chunk_ids(chunks: bytes) -> list[bytes]:
    """Split a joined list of ids."""
    if len(chunks) == HASH_SIZE:
        return [chunks]
    return [chunks[at : at + HASH_SIZE] for at in range(0, len(chunks), HASH_SIZE)]


def find_sources(ledger: Ledger, take: Download) -> ChunkLocations:
    """Return where chunks of a file may lie on the disk. Blocking."""
    wanted = take.told
    found: ChunkLocations = {}
    if take.was is not None and take.was.chunks and take.here == take.was.fingerprint:
        found.update(
            (place.id, ChunkLocation(take.path, place)) for place in places(take.was.chunks)
        )
    if wanted.size >= MIN_TWIN:
        for path, agreed in ledger.by_content(wanted.content, limit=2):
            for place in places(agreed.chunks):
                found.setdefault(place.id, ChunkLocation(path, place))
    return found


class DamagedError(CorruptError):
    """The server sent a chunk as it lies there, and it does not match its id."""


async def fetch(server: Server, ids: Iterable[bytes], *, checked: bool = False) -> list[Chunk]:
    """Fetch chunks; leave out those that the server does not have. See `Server.chunks`."""
    wanted = list(dict.fromkeys(ids))
    if not wanted:
        return []
    found = server.chunks(wanted, checked=checked)
    return [chunk async for chunk in found if isinstance(chunk, Chunk)]


def unpack(chunk: Chunk, chunking: Chunking) -> Buffer:
    """Return the bytes of a file in a chunk from the server; `DamagedError` if they are others."""
    text = "the server sent a chunk that does not match its name"
    try:
        plain = chunk.stored if chunk.codec is Codec.RAW else decompress(chunk.stored, chunk.size)
    except CorruptError as error:
        raise DamagedError(text) from error
    if len(plain) != chunk.size or chunk_id(plain) != chunk.id:
        raise DamagedError(text)
    return chunking.from_chunk(plain)


class ChunkSources:
    """Chunks at hand: those fetched, and those on the disk. Blocking; for one thread at a time."""

    def __init__(self, root: SafeRoot, chunks: Sequence[Chunk], on_disk: ChunkLocations) -> None:
        self._held = Holder(root)
        self._chunking = root.chunking
        self._fetched = {chunk.id: chunk for chunk in chunks}
        self._on_disk = on_disk
        self._open: dict[str, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._held.__exit__()
        for handle in self._open.values():
            os.close(handle)

    def get(self, wanted: bytes) -> Buffer | None:
        """Return the bytes of a chunk, as `unpack` does; None when it is nowhere."""
        chunk = self._fetched.get(wanted)
        if chunk is not None:
            return unpack(chunk, self._chunking)
        where = self._on_disk.get(wanted)
        return None if where is None else self._read(where)

    def _read(self, where: ChunkLocation) -> bytes | None:
        try:
            handle = self._open.get(where.path)
            if handle is None:
                if self._open:
                    # Files are read one after the other: keep only one open.
                    os.close(self._open.popitem()[1])
                folder = self._held.folder_of(where.path)
                with disk_errors(where.path):
                    handle = folder.open(name(where.path))
                self._open[where.path] = handle
            return read_place(handle, where.place, self._chunking)[0]
        except (AeorError, OSError):
            return None


class Came(NamedTuple):
    """Fetched chunks, as they came or as the deltas made them, and the bytes that travelled."""

    chunks: list[Chunk]
    bytes: int


def bases_of(take: Download, on_disk: Collection[bytes]) -> dict[bytes, tuple[bytes, ...]]:
    """Return the delta bases of a file's new chunks: old chunks here that are probably similar."""
    if take.was is None or not take.was.chunks or take.told.size < MIN_SIZE:
        return {}
    old = [(place.id, place.size) for place in places(take.was.chunks)]
    sizes = dict(old)
    names = chunk_ids(take.told.chunks)
    fresh = [name for name in names if name not in sizes]
    if not fresh:
        return {}
    rest = take.told.size - sum(sizes.get(name, 0) for name in names)
    each = max(1, rest // len(fresh))
    found = find_replaced(old, [(name, sizes.get(name, each)) for name in names], set(fresh))
    return {name: bases for name, bases in found.items() if set(bases) <= set(on_disk)}


async def fetch_with_deltas(
    server: Server, root: SafeRoot, ids: Iterable[bytes], bases: Bases, on_disk: ChunkLocations
) -> Came:
    """Fetch chunks, some as deltas; leave out those that the server does not have.

    ``bases`` are the delta bases by chunk id; ``on_disk`` says where on the disk they lie.
    """
    wanted = list(dict.fromkeys(ids))
    known = {name: bases[name] for name in wanted if name in bases}
    came = [chunk async for chunk in server.chunks(wanted, known)] if wanted else []
    size = sum(len(chunk.stored) for chunk in came)
    chunks = [chunk for chunk in came if isinstance(chunk, Chunk)]
    deltas = [chunk for chunk in came if isinstance(chunk, Delta)]
    if deltas:
        made = await bridge.run(_make, root, deltas, known, on_disk)
        chunks += made
        done = {chunk.id for chunk in made}
        rest = [delta.id for delta in deltas if delta.id not in done]
        again = (
            [one async for one in server.chunks(rest) if isinstance(one, Chunk)] if rest else []
        )
        chunks += again
        size += sum(len(chunk.stored) for chunk in again)
    return Came(chunks, size)


def _make(
    root: SafeRoot,
    deltas: Sequence[Delta],
    named: Mapping[bytes, Sequence[bytes]],
    on_disk: ChunkLocations,
) -> list[Chunk]:
    """Return the chunks that deltas make; leave out those whose bytes do not match the id."""
    made: list[Chunk] = []
    with ChunkSources(root, (), on_disk) as sources:
        for delta in deltas:
            parts = [sources.get(base) for base in delta.bases if base in named[delta.id]]
            base = b"".join(part for part in parts if part is not None)
            try:
                plain = apply_delta(delta.stored, base, delta.size)
            except CorruptError:
                continue
            if chunk_id(plain) == delta.id:
                made.append(Chunk(delta.id, Codec.RAW, len(plain), plain))
    return made
