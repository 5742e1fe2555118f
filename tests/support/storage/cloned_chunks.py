"""Puts chunks into a store as clones, on a disk that can clone or with a fake that copies."""

import os
import sqlite3
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from itertools import accumulate, pairwise
from pathlib import Path
from typing import cast
from unittest.mock import patch

from aeorsync.core.chunks.chunking import PLAIN
from aeorsync.core.hashing import chunk_id
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.clone_records import ChunkRun
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime.durable import write_all_at
from aeorsync.system import clones, files


@contextmanager
def copying_clones() -> Iterator[None]:
    """Let any disk clone, by copying. As on a real one, only whole blocks can be cloned."""

    def clone_range(source: int, start: int, size: int, target: int, at: int) -> None:
        assert start % 4096 == at % 4096 == 0
        assert size % 4096 == 0 or start + size == os.fstat(source).st_size
        write_all_at(target, [files.read_at(source, size, start)], at)

    with (
        patch.multiple(
            clones, clone_range=clone_range, open_unnamed=_open_unnamed, can_clone=lambda _: True
        ),
        patch(
            "aeorsync.node.storage.store.disk_space._RELEASE_POLL_S", 0
        ),  # copies are freed at once
    ):
        yield


def _open_unnamed(_folder: Path | None = None) -> int:
    with tempfile.TemporaryFile() as file:
        return os.dup(file.fileno())


def verify_file(
    store: EmbeddedStore, file: Path, chunks: Sequence[bytes], start: int = 0
) -> ChunkRun:
    """Verify that a file has some chunks at an offset."""
    with file.open("rb") as opened:
        listed = [(chunk_id(data), len(data)) for data in chunks]
        return store.clones.verify(opened.fileno(), start, listed)


def clone_file(store: EmbeddedStore, file: Path, chunks: Sequence[bytes]) -> None:
    """Write chunks to a file, and store them as its clone."""
    file.write_bytes(b"".join(chunks))
    store.clones.put([verify_file(store, file, chunks)])


def clone_contents(repository: Repository, *contents: bytes) -> None:
    """Store the chunks of some files in one clone record, on any disk."""
    chunks = [
        data[start:end]
        for data in contents
        for start, end in pairwise(accumulate(PLAIN.lengths(data), initial=0))
    ]
    with copying_clones(), tempfile.TemporaryDirectory() as folder:
        clone_file(cast("EmbeddedStore", repository.store), Path(folder, "lent"), chunks)


def format_version(folder: Path) -> int:
    """Return the format of a data folder."""
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db:
        return db.execute("PRAGMA user_version").fetchone()[0]
