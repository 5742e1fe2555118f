"""Makes a data folder that models terabytes of films, and takes 1 GB of disk for each terabyte.

The tree, the manifests and the rows of the database are real. The packs of the films are sparse
files, so their content cannot be read. The garbage is real, but each of its chunks has 8 bytes.

Run as a module with a data folder, this verifies the folder without reading any content.
"""

import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final
from unittest.mock import patch

from blake3 import blake3

from aeorsync.core.chunks.manifest import ReferenceListBuilder
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse
from aeorsync.core.versions import Content
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.maintenance import verify
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import PLAIN
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.packs import MAGIC, RECORD_HEAD, Packs
from aeorsync.node.storage.store.position_index import drop_position_index
from aeorsync.runtime.clock import SystemClock

CHUNK_BYTES: Final = 165_000
CHUNKS_PER_PACK: Final = 6500
_PACKS_PER_GARBAGE_PACK: Final = 50
_STRIDE: Final = 1_000_003
"""A prime. Chunks whose ids are neighbors lie this many chunks apart in the packs."""


def make_modelled_store(folder: Path, terabytes: float) -> None:
    """Make a data folder with one film of 1 GiB in each pack, and without a position index."""
    packs = max(1, round(terabytes * 1e12 / (CHUNKS_PER_PACK * CHUNK_BYTES)))
    folder.mkdir()
    store = EmbeddedStore(folder, first_head(1))
    with closing(Repository(store, SystemClock())) as repository:
        for number in range(packs // _PACKS_PER_GARBAGE_PACK):
            _add_garbage_pack(store, number)
        films = [
            _store_manifest(store, number, packs * CHUNKS_PER_PACK) for number in range(packs)
        ]

        def put_films(draft: Draft) -> None:
            for number, film in enumerate(films):
                put_file(draft, parse(f"/films/{number}.mkv"), FileState(film, "video/x-matroska"))

        repository.commit(put_films).result()
    _add_sparse_packs(folder, packs)


def _add_garbage_pack(store: EmbeddedStore, number: int) -> None:
    first = number * CHUNKS_PER_PACK
    bodies = [count.to_bytes(8) for count in range(first, first + CHUNKS_PER_PACK)]
    store.put_chunks([StoredChunk(chunk_id(body), PLAIN, len(body), body) for body in bodies])
    store._packs.seal(store._packs.newest)


def _modelled_id(rank: int, count: int) -> bytes:
    """Return an id that looks random, and is at position ``rank`` among ``count`` sorted ids."""
    return ((rank << 64) // count).to_bytes(8) + blake3(rank.to_bytes(8)).digest(24)


def _store_manifest(store: EmbeddedStore, number: int, count: int) -> Content:
    """Store the manifest of the film in one pack, of a store with ``count`` modelled chunks."""
    pieces: list[StoredChunk] = []
    builder = ReferenceListBuilder(
        lambda name, body: pieces.append(StoredChunk(name, PLAIN, len(body), body))
    )
    inverse = pow(_STRIDE, -1, count)
    for place in range(number * CHUNKS_PER_PACK, (number + 1) * CHUNKS_PER_PACK):
        builder.add(_modelled_id(place * inverse % count, count), CHUNK_BYTES)
    depth, refs = builder.finish()
    store.put_chunks(pieces)
    return Content(chunk_id(refs), CHUNKS_PER_PACK * CHUNK_BYTES, depth, refs)


def _add_sparse_packs(folder: Path, packs: int) -> None:
    """Add the films' packs and rows, and make all chunks old enough to be collected."""
    first = 1 + max(int(pack.stem) for pack in folder.glob("packs/*.pack"))
    count, record_bytes = packs * CHUNKS_PER_PACK, RECORD_HEAD + CHUNK_BYTES

    def rows() -> Iterator[tuple[bytes, int, int]]:
        for rank in range(count):
            pack, place = divmod(rank * _STRIDE % count, CHUNKS_PER_PACK)
            at = len(MAGIC) + RECORD_HEAD + place * record_bytes
            yield _modelled_id(rank, count), first + pack, at

    with closing(sqlite3.connect(folder / "meta.sqlite3")) as database, database:
        drop_position_index(database)
        database.execute("UPDATE chunks SET touched = 0")
        database.executemany(
            "INSERT INTO chunks (id, pack, at, stored, size, touched, codec)"  # noqa: S608
            f" VALUES (?, ?, ?, {CHUNK_BYTES}, {CHUNK_BYTES}, 0, {PLAIN})",
            rows(),
        )
    for number in range(first, first + packs):
        with (folder / f"packs/{number:08d}.pack").open("wb") as pack:
            pack.write(MAGIC)
            pack.truncate(len(MAGIC) + CHUNKS_PER_PACK * record_bytes)


def verify_without_content(folder: Path) -> int:
    """Verify the database, the tree and the manifests, and return the number of problems."""
    read_all = Packs.read_all

    def skip_films(packs: Packs, locations: dict) -> tuple[dict[bytes, StoredChunk], set[bytes]]:
        real = {name: at for name, at in locations.items() if at.size != CHUNK_BYTES}
        read, failed = read_all(packs, real)
        for name in locations.keys() - real.keys():
            read[name] = StoredChunk(name, PLAIN, CHUNK_BYTES, b"")
        return read, failed

    def walk_manifest(reader: FileReader, content: Content) -> None:
        for _ in reader.references(content):
            pass

    with (
        patch.object(Packs, "read_all", skip_films),
        patch.object(FileReader, "check_content", walk_manifest),
        patch.object(verify, "is_intact", lambda _: True),
        closing(Repository(EmbeddedStore(folder, first_head(1)), SystemClock())) as repository,
    ):
        return verify.verify(repository).count


if __name__ == "__main__":
    sys.exit(bool(verify_without_content(Path(sys.argv[1]))))
