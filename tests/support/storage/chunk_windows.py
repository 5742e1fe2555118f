"""Helpers for tests of files with more chunks than one window (`core.chunks.packed`)."""

import tracemalloc
from collections.abc import Callable

import pytest

from aeorsync.core.chunks import packed
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.content.assembly import FilePlan, KnownHashes
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk

PART_SIZE = 1024


def set_window(monkeypatch: pytest.MonkeyPatch, chunks: int) -> None:
    monkeypatch.setattr(packed, "WINDOW_CHUNKS", chunks)


def make_parts(count: int) -> list[bytes]:
    """Return distinct chunks of `PART_SIZE` bytes."""
    return [b"%08d" % number * (PART_SIZE // 8) for number in range(count)]


def store_parts(repository: Repository, parts: list[bytes]) -> list[bytes]:
    """Store chunks, and return their ids."""
    chunks = [StoredChunk(chunk_id(part), 0, len(part), part) for part in parts]
    repository.verify_and_store_chunks(chunks)
    return [chunk.id for chunk in chunks]


def put_parts(repository: Repository, path: str, parts: list[bytes]) -> None:
    """Write a file that has exactly these chunks."""
    plan = FilePlan(path, store_parts(repository, parts))
    [content] = repository.assemble_files([plan], KnownHashes())
    file = FileState(content, "application/octet-stream")
    repository.commit(lambda draft: put_file(draft, parse(path), file)).result(timeout=30)


def peak_bytes(work: Callable[[], object]) -> int:
    """Return the most memory that Python allocated during a call."""
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
