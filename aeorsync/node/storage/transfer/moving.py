"""Moves a stopped node's data between two stores: its data folder or a shared store.

    1. mark the target, so that no node starts with partial data
    2. copy and verify the chunks and tree nodes that the target lacks
    3. write the remaining data in one transaction, which also removes the mark
    4. make the source unusable

An interrupted move is resumed by running it again. The source is unchanged before step 3. Between
steps 3 and 4 there are two complete stores. The next attempt keeps the store that has been used
since, and fails if both have been used.
"""

from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from functools import partial
from typing import Final

from msgspec.structs import replace

from aeorsync.core.hashing import node_id
from aeorsync.errors import BusyError, ConflictError, CorruptError, NotFoundError
from aeorsync.node.storage.random_ids import is_store_used
from aeorsync.node.storage.store.base import BEFORE_ALL, PACKS_MISSING_SINCE, UNREADABLE_CHUNKS
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.store.movable import (
    ARRIVED,
    MOVE,
    MOVED_TO,
    MOVING_FROM,
    MovableStore,
    MovableStoreState,
    reject_moved_store,
)
from aeorsync.node.storage.store.outgoing import (
    ESTIMATE_CHUNKS,
    compress_cloned,
    estimate_compressed_size,
)
from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.progress import Progress, ignore_progress

_PAGE: Final = 100_000
"""Number of chunks copied between flushes of the target."""
_BATCH: Final = 64
_CONCURRENT_BATCHES: Final = 4
"""Number of concurrent batches, because a bucket has high latency."""
_NODES: Final = 200


class StoreMove:
    """A move of a node's data between two stores. Blocking; neither store may be in use."""

    def __init__(self, source: MovableStore, target: MovableStore) -> None:
        """Determine the progress of an earlier attempt.

        Raises `ConflictError` if the target contains other data. See `require_stopped_source` for
        other errors.
        """
        require_stopped_source(source)
        self._source = source
        self._target = target
        self._head = source.head()
        self._is_complete = self._is_target_complete()

    def copy(self, origin: str, progress: Progress = ignore_progress) -> None:
        """Copy the chunks and tree nodes that the target lacks.

        ``origin`` is the display name of the source. Raises `CorruptError` if data in the source
        is damaged or missing, and `DiskFullError` if the target's disk has too little free space.
        """
        if self._is_complete:
            return
        if PACKS_MISSING_SINCE.read(self._source) is not None:
            raise CorruptError(
                "packs of the node were missing, so it was not moved; nothing was changed. "
                "Mount their disk if necessary, start the node and wait until it is ready, "
                "then stop it and run the same command again"
            )
        MOVING_FROM.write(self._target, origin)
        self._require_space()
        # The disk failure may have been temporary.
        self._source.retry_quarantined(
            {bytes.fromhex(name) for name in UNREADABLE_CHUNKS.all(self._source)}
        )
        damaged = self._copy_chunks(progress) + self._copy_nodes(progress)
        if damaged:
            raise CorruptError(
                f"{damaged} chunks or tree nodes of the node are damaged, so it was not moved, and"
                " can be started as before. Verify it and let its peers repair it, then run the"
                " same command again"
            )

    def finish(self, disable_source: Callable[[], None] = lambda: None) -> None:
        """Complete the target, then call ``disable_source``, which makes the source unusable.

        No other process can start using a shared source meanwhile.

        Raises `BusyError` if the source has been used since the move began.
        """
        with self._source.write_lock():
            require_stopped_source(self._source)
            if self._source.head() != self._head:
                text = "the node was changed while it was copied; stop it, and run this again"
                raise BusyError(text)
            if not self._is_complete:
                rest, origin = self._build_target_metadata(), MOVING_FROM.read(self._target) or ""
                self._target.replace_metadata(rest)
                if not self._is_metadata_written(rest):
                    MOVING_FROM.write(self._target, origin)
                    raise CorruptError(
                        "not all records of the node reached the target, so it was not "
                        "moved, and can be started as before"
                    )
            disable_source()

    def _require_space(self) -> None:
        source, disk_space = self._source, self._target.disk_space
        size, copied = source.sizes().chunk_bytes, self._target.sizes().chunk_bytes
        if source.has_clones and size - copied > disk_space.available_bytes():
            rows = source.chunk_rows(b"", ESTIMATE_CHUNKS)
            sample = (chunk for row in rows for chunk in source.peek([row.id]))
            size = estimate_compressed_size(size, sample)
        disk_space.require(size - copied)

    def _is_metadata_written(self, rest: MovableStoreState) -> bool:
        """Whether the target returns the written metadata, so that the source may be disabled."""
        arrived = self._target.metadata()
        return (
            (arrived.head, arrived.responses) == (rest.head, rest.responses)
            and set(arrived.conflicts) == set(rest.conflicts)
            and rest.notes.items() <= arrived.notes.items()
        )

    def _is_target_complete(self) -> bool:
        """Whether an earlier attempt completed the target and the source is unused since."""
        target = self._target
        gone = MOVED_TO.read(target)
        if gone is not None:
            text = f"the data that was at the target has been moved to {gone}"
            raise ConflictError(f"{text}; nothing was changed. Specify an empty target")
        if MOVING_FROM.read(target) is not None or not is_store_used(target):
            return False
        arrived = ARRIVED.read(target)
        if arrived is None or target.head().node != self._head.node:
            raise ConflictError(
                "another node has its data at the target; nothing was changed. Specify an "
                "empty target"
            )
        if self._head == arrived:
            return True
        is_unused = target.head() == arrived and not target.other_process_urls()
        if is_unused and self._source.seq_of_root(arrived.root) is not None:
            return False
        raise ConflictError(
            "this node already has its data at the target, from an earlier move, and both "
            "copies were used since; nothing was changed. Continue with one of them"
        )

    def _build_target_metadata(self) -> MovableStoreState:
        rest = self._source.metadata()
        notes = {name: value for name, value in rest.notes.items() if name[0] != MOVE}
        notes[ARRIVED.key] = ARRIVED.encoding.encode(rest.head)
        return replace(rest, notes=notes)

    def _copy_chunks(self, progress: Progress) -> int:
        """Copy all chunks; return the number of damaged ones."""
        damaged = done = 0
        total = self._source.sizes().chunks
        after = BEFORE_ALL
        while locations := self._source.chunk_positions(after, _PAGE):
            after = locations[-1]
            in_flight: deque[Future[int]] = deque()
            try:
                for at in range(0, len(locations), _BATCH):
                    if len(in_flight) == _CONCURRENT_BATCHES:
                        damaged += in_flight.popleft().result()
                    names = [name for _, _, name, _ in locations[at : at + _BATCH]]
                    in_flight.append(
                        threads.worker_pool().submit(partial(self._copy_chunk_batch, names))
                    )
                    progress("chunks", done + at, total)
                damaged += sum(one.result() for one in in_flight)
            finally:
                wait(in_flight)
            done += len(locations)
            self._target.flush()
        unlisted = max(0, total - done)  # hidden by damage in the source's position index
        return damaged + unlisted

    def _copy_chunk_batch(self, names: Sequence[bytes]) -> int:
        wanted = self._target.touch(names)
        found = self._source.peek([name for name in names if name in wanted])
        intact = [chunk for chunk in found if is_intact(chunk)]
        self._target.put_chunks(compress_cloned(self._source, intact), are_missing=True)
        return len(wanted) - len(intact)

    def _copy_nodes(self, progress: Progress) -> int:
        """Copy all tree nodes; return the number of damaged ones."""
        damaged = done = 0
        after = b""
        while nodes := self._source.nodes(after, _NODES):
            after = max(nodes)
            intact = {name: body for name, body in nodes.items() if node_id(body) == name}
            missing = self._target.missing_nodes(intact)
            if missing:
                self._target.put_nodes({name: intact[name] for name in missing})
            damaged += len(nodes) - len(intact)
            done += len(nodes)
            progress("tree nodes", done, 0)
        return damaged


def require_stopped_source(source: MovableStore) -> None:
    """Check that a store contains the data of a stopped node.

    Raises `BusyError` if the node is running, `CorruptError` if its data was moved away or is
    incomplete, and `NotFoundError` if there is no data.
    """
    if not is_store_used(source):
        raise NotFoundError("no node has its data at the source; nothing was changed")
    reject_moved_store(source)
    others = source.other_process_urls()
    if others:
        raise BusyError(
            f"the node is still running: {', '.join(others)}. Stop all its processes; a "
            "crashed process counts as running for another minute"
        )
