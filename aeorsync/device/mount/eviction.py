"""Keeps the cached blocks and the unpinned local files within the cache size and the disk.

The least recently used go first. A file is evicted only if it has the synced content, the server
has just read its own copy, and no program has the file open. Eviction runs between passes.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Container, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Final

from aeorsync.device.folder.disk.file_content import hash_file
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.on_demand.proofs import find_proven
from aeorsync.device.folder.on_demand.state import (
    LocalRules,
    MountBridge,
    request_downloads,
    to_online_state,
    to_remote_state,
)
from aeorsync.device.mount.cache import BlockCache
from aeorsync.device.mount.nodes import NodeTable
from aeorsync.device.mount.overlay import Overlay
from aeorsync.device.mount.space import DiskSpace
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger
from aeorsync.system import files
from aeorsync.system.interface.changes import FileChange
from aeorsync.system.interface.files import FileDescriptor

_MIN_INTERVAL_S: Final = 1.0
_INTERVAL_TO_WORK_RATIO: Final = 20
_BLOCKED_RETRY_S: Final = 4.0
_URGENT_INTERVAL_S: Final = 0.5
_POLL_S: Final = 0.25
_FILES_PER_PROOF: Final = 200
_log = get_logger(__name__)


class Evictor:
    """Evicts blocks and files. Belongs to one event loop."""

    def __init__(
        self,
        overlay: Overlay,
        nodes: NodeTable,
        cache: BlockCache,
        space: DiskSpace,
        on_demand: MountBridge,
        last_opened_ns: dict[str, int],
    ) -> None:
        self._overlay = overlay
        self._nodes = nodes
        self._cache = cache
        self._space = space
        self._on_demand = on_demand
        self._last_opened_ns = last_opened_ns

    async def run(self) -> None:
        """Evict after each pass and whenever there is too much on the disk, until cancelled."""
        pass_ended = self._on_demand.pass_ended
        await pass_ended.wait()
        while True:
            pass_ended.clear()
            began = loop_time()
            candidates = await self._find_candidates()
            work_s = loop_time() - began
            try:
                await self._evict(candidates)
            except OSError as error:
                _log.warning("a file could not be evicted", reason=str(error))
            self._cache.reserve(self._space.file_bytes)
            ended = loop_time()
            while not self._is_due(loop_time() - ended, work_s):  # noqa: ASYNC110  # no event tells of a full disk
                await asyncio.sleep(_POLL_S)

    def _is_due(self, idle_s: float, work_s: float) -> bool:
        if self._on_demand.is_out_of_space:
            return idle_s >= max(_URGENT_INTERVAL_S, 2 * work_s)
        if idle_s < max(_MIN_INTERVAL_S, _INTERVAL_TO_WORK_RATIO * work_s):
            return False
        return self._on_demand.pass_ended.is_set() or (
            idle_s >= _BLOCKED_RETRY_S and self._space.file_bytes > 0 and self._excess() > 0
        )

    def _excess(self) -> int:
        space = self._space
        return max(space.file_bytes + self._cache.size - self._cache.limit, space.bytes_to_evict())

    async def _find_candidates(self) -> list[tuple[int, str, int]]:
        """Return the last use, path and size of each unpinned local file, oldest first."""
        opened = dict(self._last_opened_ns)

        def read() -> list[tuple[int, str, int]]:
            with Ledger(self._overlay.ledger.path, read_only=True) as ledger:
                return _unpinned_files(ledger, opened)

        candidates = await blocking.run(read)
        for path in opened.keys() - {path for _, path, _ in candidates}:
            self._last_opened_ns.pop(path, None)
        self._space.file_bytes = sum(size for _, _, size in candidates)
        return candidates

    async def _evict(self, candidates: list[tuple[int, str, int]]) -> None:
        cache, space = self._cache, self._space
        if not candidates or self._excess() <= 0:
            return
        async with self._between_passes():
            # Counted down, because some disks report freed space only after a while.
            excess = self._excess()
            proofs = _Proofs(self._on_demand, self._state_if_evictable, candidates)
            for at, (used_ns, path, size) in enumerate(candidates):
                while excess > 0 and (
                    (oldest := cache.oldest_use_ns) is not None and oldest <= used_ns
                ):
                    size_before = cache.size
                    cache.evict_oldest()
                    excess -= size_before - cache.size
                    await asyncio.sleep(0)
                if excess <= 0:
                    return
                await proofs.request_from(at, excess)
                space.make_room_for_ledger(is_deletion=False)
                with suppress(PermissionError):  # a read-only directory must not block the rest
                    if await self._evict_file(path, proofs.contents):
                        excess -= size
                        space.record_evicted(path, size)
                await asyncio.sleep(0)

    @asynccontextmanager
    async def _between_passes(self) -> AsyncIterator[None]:
        """Hold the pass lock. While writers wait, a long pass ends after its current commit."""

        async def shorten_pass() -> None:
            while True:
                await asyncio.sleep(_URGENT_INTERVAL_S)
                if self._on_demand.is_out_of_space and (context := self._on_demand.last_pass):
                    context.urgent_changes.register_changes(None)

        shortening = asyncio.create_task(shorten_pass())
        try:
            async with self._on_demand.pass_lock:
                shortening.cancel()
                yield
        finally:
            shortening.cancel()

    async def _evict_file(self, path: str, proven: Container[bytes]) -> bool:
        """Make a file online-only if nothing can be lost, and return whether it did."""
        ledger = self._overlay.ledger
        ledger.detect_external_writes()
        synced = self._state_if_evictable(path)
        if synced is None or synced.content not in proven:
            return False
        content = await blocking.run(self._hash, path)
        if content is None:
            return False
        async with self._overlay.changing():
            if self._state_if_evictable(path) != synced:
                return False
            if content != synced.content:  # the next pass keeps both versions
                ledger.mark_altered(path, synced.fingerprint)
                request_downloads(ledger, {path: synced})
                self._on_demand.report_changes([(FileChange.CHANGED, path)])
                return False
            ledger.record_synced([(path, to_online_state(to_remote_state(synced)))])
            ledger.online.remove_unlinked([path])
            with self._overlay.parent_directory(path) as folder:
                files.remove(local.name(path), folder)
        return True

    def _hash(self, path: str) -> bytes | None:
        """Return the hash of a local file, or None if it cannot be read. Blocking."""
        with (
            suppress(OSError),
            self._overlay.parent_directory(path) as folder,
            FileDescriptor(files.open_to_read(local.name(path), folder)) as handle,
        ):
            return hash_file(handle)
        return None

    def _state_if_evictable(self, path: str) -> SyncedState | None:
        """Return the synced state of a file that seems unchanged, and that nothing needs."""
        ledger, entry = self._overlay.ledger, self._overlay.find(path)
        synced, journal = ledger.synced_state(path), ledger.journal
        if (
            synced is None
            or not (synced.version and synced.base)
            or not isinstance(entry, os.stat_result)
            or Fingerprint.from_stat(entry) != synced.fingerprint
            or self._nodes.handles_of(self._nodes.at_path(path))
            or path in self._nodes.opening
            or ledger.pending_at(path) is not None
            or path in journal.conflicts
            or path in journal.unreported_changes
            or journal.server_in_doubt
            or LocalRules(ledger).must_be_local(path)
        ):
            return None
        if synced.is_racy:  # a scan has to confirm the content first
            self._on_demand.report_changes([(FileChange.CHANGED, path)])
            return None
        return synced


class _Proofs:
    """Has the server read the candidates of one eviction, a batch ahead of their removal.

    Attributes:
        contents: The hashes of the files that the server has read intact.
    """

    def __init__(
        self,
        on_demand: MountBridge,
        state_if_evictable: Callable[[str], SyncedState | None],
        candidates: list[tuple[int, str, int]],
    ) -> None:
        self.contents: set[bytes] = set()
        self._on_demand = on_demand
        self._state_if_evictable = state_if_evictable
        self._candidates = candidates
        self._next = 0

    async def request_from(self, at: int, wanted_bytes: int) -> None:
        """Cover the candidate at an index, and as many following ones as are likely to go."""
        if at < self._next:
            return
        batch: dict[str, SyncedState] = {}
        for _, path, size in self._candidates[at : at + _FILES_PER_PROOF]:
            self._next += 1
            if (synced := self._state_if_evictable(path)) is not None:
                batch[path] = synced
                wanted_bytes -= size
            if wanted_bytes <= 0:
                break
        try:
            if batch:
                self.contents |= await find_proven(self._on_demand, batch)
        except AeorError, TimeoutError:  # the passes report that, and the files stay
            self._next = len(self._candidates)


def _unpinned_files(ledger: Ledger, opened_ns: Mapping[str, int]) -> list[tuple[int, str, int]]:
    rules = LocalRules(ledger)
    return sorted(
        (max(ctime_ns, opened_ns.get(path, 0)), path, size)
        for path, size, ctime_ns in ledger.online.local_files()
        if not rules.must_be_local(path)
    )
