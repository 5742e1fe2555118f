"""Store helpers for the storage tests."""

import errno
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from unittest.mock import patch

from msgspec.structs import replace

from aeorsync.core.hashing import chunk_id
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.store import packs
from aeorsync.node.storage.store.base import Change, Commit, Head, Store, StoredChunk

HEAD = first_head(7)


def chunk(data: bytes) -> StoredChunk:
    return StoredChunk(chunk_id(data), 0, len(data), data)


def ids(chunks: Sequence[StoredChunk]) -> list[bytes]:
    return [one.id for one in chunks]


def has_all_chunks(store: Store, *chunks: StoredChunk) -> bool:
    """Whether these chunks are read back byte for byte."""
    return store.chunks(ids(chunks)) == list(chunks)


def put_durable_chunks(store: Store, *chunks: StoredChunk) -> None:
    """Put chunks and make them durable."""
    store.put_chunks(chunks)
    store.flush()


def lose_chunks(store: Store, names: Sequence[bytes]) -> None:
    """Remove chunks and quarantine them, as if a reader had found them missing."""
    store.flush()
    store.sweep((), names, 1 << 60)
    store.quarantine(names)


def next_head(head: Head, **changes: object) -> Head:
    return replace(head, **{"seq": head.seq + 1, **changes})


def commit_once(
    store: Store, key: bytes = b"k", root: bytes = b"r" * 32, **changes: object
) -> Head:
    """Commit one row of the feed."""
    before = store.head()
    after = next_head(before, root=root, **changes)
    store.commit(Commit(before, after, changes=[Change(after.seq, key, 0, 2)]))
    return after


def commit_next_head(store: Store, *parts: object, **named: object) -> list[bytes]:
    """Commit the next head with the given `Commit` parts. Return the deleted nodes."""
    return list(store.commit(Commit(store.head(), next_head(store.head()), *parts, **named)))


def flip_bit(file: Path, at: int) -> None:
    """Change one bit of a file."""
    body = bytearray(file.read_bytes())
    body[at] ^= 1
    with file.open("r+b") as opened:
        opened.write(body)


def pack_files(folder: Path) -> list[Path]:
    return sorted((folder / "packs").glob("*.pack"))


def count_open_files() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


def raise_no_space(*_: object) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


def full_disk() -> AbstractContextManager:
    """Make every write to a pack fail with ENOSPC."""
    return patch.object(packs, "_write_all", raise_no_space)
