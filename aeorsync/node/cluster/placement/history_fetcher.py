"""Fetches the content of old versions and deleted files, which replication only lists.

A node stores the history of every file that it stores. Current files have priority: a fetch starts
when all of them are present, and stops when one is missing.

    a folder with limited copies   from any peer, and immediately after the placement changes,
                                   because other nodes wait for that before they drop their copies
    any other folder               only from the peers that this node pulls from automatically, and
                                   only while a tenth of the disk stays free for new files

Versions that this node evicted to free space are not fetched again
(`storage.maintenance.eviction`).
"""

import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Final

from aeorsync.core.versions import Content
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.placement.confirmations import HISTORY_FETCHED_FOR
from aeorsync.node.cluster.placement.content_scan import ScanPosition, iter_missing_old_versions
from aeorsync.node.cluster.pull.fetch import group_by_size
from aeorsync.node.cluster.pull.lookup import RESERVE_DIVISOR
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger

SCAN_PAUSE_S: Final = 20.0
"""Minimum seconds between two scans, while the placement is unchanged."""
RETRY_S: Final = 300.0
"""The same, after a scan has found versions that no peer provided."""
_MAX_RETRY_S: Final = 86_400.0
_IDLE_FACTOR: Final = 100
"""The pause after a scan, as a multiple of its duration."""
_MAX_VERSIONS_PER_BATCH: Final = 100_000
"""Missing versions after which a scan pauses to fetch them; the next call continues it."""

_log = get_logger(__name__)


@dataclass(slots=True)
class _Scan:
    """The progress of one scan over all old versions."""

    digest: str
    state: object  # the tombstones and peers when it began
    position: ScanPosition | None = None  # where it continues; None before and after the scan
    duration_s: float = 0.0  # without the fetching
    left: int = 0  # versions that are still missing
    has_fetch_failed: bool = False


class HistoryFetcher:
    """Fetches the old versions and deleted files of this node. Belongs to one event loop."""

    def __init__(
        self,
        repository: Repository,
        source: ContentFetcher,
        pulled: ContentFetcher,
        is_quiet: Callable[[], bool],
    ) -> None:
        """``source`` fetches from all peers, and ``pulled`` from those pulled automatically.

        ``is_quiet`` returns whether no cycle with a peer is running.
        """
        self._repository, self._placement = repository, repository.placement
        self._source, self._pulled, self._is_quiet = source, pulled, is_quiet
        self._digest = self._retried_digest = ""
        self._unfinished: _Scan | None = None
        self._scanned: object = None  # the tombstones and peers at the last scan
        self._failures = 0
        self._rest_until: float | None = None
        self._retry_at = math.inf

    async def fetch_missing(self, digest: str) -> None:
        """Fetch missing old versions if a scan is due.

        All current files must be present for the placement with this `Placement.digest`.
        """
        peers = {remote.address for remote in self._pulled.peers()}
        state = self._repository.head.tombstone_root, peers
        if self._unfinished is not None and self._unfinished.digest != digest:
            self._unfinished = None
        if not (digest or peers) or (digest == self._digest and not self._is_due(state)):
            return
        scan = self._unfinished = self._unfinished or _Scan(digest, state)
        if await self._fetch_next_batch(scan, everywhere=bool(peers)) and scan.position is None:
            self._unfinished = None
            await self._finish(scan)

    async def _fetch_next_batch(self, scan: _Scan, *, everywhere: bool) -> bool:
        """Advance a scan by one batch of missing versions. Return False if that has to wait."""
        if await blocking.run(lambda: self._repository.store.disk_space.is_low):
            return False
        began = loop_time()
        lacking, position = await blocking.run(
            self._find_missing_contents, scan.position, everywhere=everywhere
        )
        duration_s, left = loop_time() - began, len(lacking)
        for group in group_by_size(lacking):
            if await blocking.run(self._may_lack_current_files, scan.digest):
                return False
            wanted = await blocking.run(self._select_wanted, group, lacking)
            for source, contents in zip((self._source, self._pulled), wanted, strict=True):
                missing, problem = await source.fetch_files(contents, is_own=True)
                left -= len(contents) - len(missing)
                scan.has_fetch_failed |= problem is not None
        if left < len(lacking):
            await blocking.run(self._repository.flush)
            _log.info("old versions fetched", files=len(lacking) - left, left=left)
        scan.position = position
        scan.duration_s += duration_s
        scan.left += left
        return True

    async def _finish(self, scan: _Scan) -> None:
        """Record a complete scan, and schedule the next one."""
        if scan.has_fetch_failed and scan.digest != self._retried_digest:
            self._retried_digest = scan.digest  # retry once: a peer may have been offline briefly
            return
        if scan.digest != self._digest:
            await blocking.run(HISTORY_FETCHED_FOR.write, self._repository, scan.digest)
        is_repeated = scan.left and scan.state == self._scanned
        self._failures = self._failures + 1 if is_repeated else int(scan.left > 0)
        self._digest, self._scanned = scan.digest, scan.state
        min_rest_s = RETRY_S if scan.left else SCAN_PAUSE_S
        self._rest_until = loop_time() + max(_IDLE_FACTOR * scan.duration_s, min_rest_s)
        self._retry_at = math.inf
        if scan.left:
            self._retry_at = loop_time() + backoff(self._failures, RETRY_S, _MAX_RETRY_S, jitter=1)

    def _is_due(self, state: object) -> bool:
        now = loop_time()
        if self._rest_until is None:  # a node that has just started first catches up
            self._rest_until = now + SCAN_PAUSE_S
        has_cause = state != self._scanned or now >= self._retry_at
        return has_cause and now >= self._rest_until and self._is_quiet()

    def _find_missing_contents(
        self, below: ScanPosition | None, *, everywhere: bool
    ) -> tuple[dict[Content, bytes], ScanPosition | None]:
        """Return a batch of missing versions, and its position unless it is the last. Blocking."""
        found: dict[Content, bytes] = {}
        steps = iter_missing_old_versions(self._repository, everywhere=everywhere, below=below)
        with closing(steps):
            for some, position in steps:
                found.update(some)
                if len(found) > _MAX_VERSIONS_PER_BATCH:
                    return found, position
        return found, None

    def _select_wanted(
        self, group: Sequence[Content], keys: Mapping[Content, bytes]
    ) -> tuple[list[Content], list[Content]]:
        """Return the versions of limited folders, and the others that fit. Blocking.

        Versions that were purged or thinned out since the scan are omitted.
        """
        disk = self._repository.store.disk_space
        free_bytes = disk.available_bytes() - disk.total() // RESERVE_DIVISOR
        placed, optional = list[Content](), list[Content]()
        with self._repository.view() as view:
            for content in group:
                entry = view.entry(keys[content])
                if entry is None or all(one.content != content for one in entry.versions):
                    continue
                if self._placement.is_limited_at(keys[content]):
                    placed.append(content)
                elif content.size <= free_bytes:
                    free_bytes -= content.size
                    optional.append(content)
        return placed, optional

    def _may_lack_current_files(self, digest: str) -> bool:
        """Return whether a current file may be missing. Blocking."""
        return self._placement.has_missing_content or self._placement.digest != digest
