"""Hashes uploaded files while their chunks arrive, so that a commit need not read them again.

A client says which chunk precedes those of a request. That is only a hint: the node records which
chunks it really hashed, and a commit uses the result only for a file of exactly those chunks. Any
other file is read, as it is after a restart.

No content is kept in memory. Chunks that overtake their predecessor are read back when it arrives.
Uploaders have separate records, so that none can detect or continue the upload of another.
"""

import threading
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from blake3 import blake3

from aeorsync.core.chunks.packed import in_windows
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hashing import FILE_START, Buffer, hasher
from aeorsync.errors import CorruptError
from aeorsync.node.storage.content.assembly import FilePlan, Taken
from aeorsync.node.storage.store.base import Store, StoredChunk
from aeorsync.node.storage.store.compression import unpack_unverified

MAX_RECORDS: Final = 256
"""The maximum of three counts: the files being hashed, the groups of chunks that wait for their
predecessor, and the chunks in one such group."""

_Position = tuple[bytes, bytes]
"""An uploader, and the ID of a chunk."""


class _FileHashers(NamedTuple):
    """The hash states of the part of a file that has arrived."""

    chunk_ids: blake3
    content: blake3


class ArrivalHashes:
    """The hash states of recent uploads. Blocking and thread-safe."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lock = threading.Condition()
        # The hash states of each file, by the last chunk that they include.
        self._hashers = BoundedDict[_Position, _FileHashers](MAX_RECORDS)
        # The IDs of chunks that arrived early, by the preceding chunk.
        self._early = BoundedDict[_Position, list[bytes]](MAX_RECORDS)

    def add(
        self,
        owner: bytes,
        after: bytes,
        chunks: Sequence[StoredChunk],
        taken: Taken,
        wait_s: float,
    ) -> None:
        """Hash verified chunks that were just stored, and that follow the chunk ``after``.

        Waits up to ``wait_s`` seconds for that chunk, which is cheaper than reading these back.
        """
        ids = [chunk.id for chunk in chunks]
        hashers = self._take_hashers_or_defer(owner, after, ids, wait_s)
        if hashers is None:
            return
        # The store keeps a copy that it already had, and that copy may be damaged.
        are_all_new = taken.created == len(ids)
        plain = taken.plain if are_all_new else self._read_back(ids)
        # Hash these chunks, and then each group that arrived early and continues them.
        while ids:
            try:
                for data in plain:
                    hashers.content.update(data)
            except KeyError, CorruptError:
                return  # the commit reads the file, and reports the lost chunk
            hashers.chunk_ids.update(b"".join(ids))
            position = (owner, ids[-1])
            with self._lock:
                ids = self._early.pop(position, [])
                if not ids:
                    self._hashers[position] = hashers
                    self._lock.notify_all()
                    return
            plain = self._read_back(ids)

    def confirms(self, owner: bytes, plan: FilePlan) -> bool:
        """Return whether the chunks of a file had the claimed hash on arrival, and forget them."""
        with self._lock:
            hashers = self._hashers.pop((owner, plan.chunks[-1]), None)
        if hashers is None:
            return False
        listed = hasher()
        for window in in_windows(plan.chunks):
            listed.update(b"".join(window))
        has_same_chunks = hashers.chunk_ids.digest() == listed.digest()
        return has_same_chunks and hashers.content.digest() == plan.content_hash

    def _take_hashers_or_defer(
        self, owner: bytes, after: bytes, ids: list[bytes], wait_s: float
    ) -> _FileHashers | None:
        """Remove and return the hash states that end with the chunk ``after``.

        If that chunk is not hashed in time, record that ``ids`` follow it, and return None.
        """
        position = (owner, after)
        with self._lock:
            if after == FILE_START:
                return _FileHashers(hasher(), hasher())
            has_arrived = self._lock.wait_for(lambda: position in self._hashers, wait_s)
            if has_arrived:
                return self._hashers.pop(position)
            self._early[position] = ids[:MAX_RECORDS]
            return None

    def _read_back(self, ids: list[bytes]) -> Iterable[Buffer]:
        """Yield the stored bytes. The content hash covers them, so IDs are not checked again."""
        stored = {chunk.id: chunk for chunk in self._store.chunks(ids)}
        for name in ids:
            yield unpack_unverified(stored[name])
