"""Fetches the content that belongs on this node and is missing.

Content is missing after the placement changes: a node joined, a node was offline or full for so
long that others take over its copies, or a user changed a folder's number of copies. Content is
also missing if an entry came from a node that did not have the file, or if a user copied such a
file on this node.

`Rebalancer` compares the local content with the placement (`cluster.placement.content_scan`), but
only after such an event. It then fetches over the peer connections to the nodes that may have the
content, within their bandwidth limits.

A full node still has most of its files. Its stand-in therefore fetches them only while a tenth of
its own disk stays free for new files. Otherwise one full disk could fill all others.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from itertools import islice
from typing import Final

from msgspec.structs import replace

from aeorsync.core.paths import from_key
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.versions import Content
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.placement.confirmations import StorageConfirmations
from aeorsync.node.cluster.placement.content_scan import (
    SurveyResult,
    is_stored_locally,
    scan_placement,
)
from aeorsync.node.cluster.placement.history_fetcher import HistoryFetcher
from aeorsync.node.cluster.pull.fetch import group_by_size
from aeorsync.node.cluster.pull.lookup import RESERVE_DIVISOR
from aeorsync.node.storage.records.placement import NodeSpace
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import MIB
from aeorsync.wire.placement import Moves

POLL_S: Final = 2.0
"""Seconds between checks for placement changes."""
RETRY_S: Final = 30.0
"""Seconds until the next attempt, if not everything could be fetched."""
MAX_MISSING_FILES: Final = 100_000
"""Maximum number of files to fetch before the next full comparison."""
_GROUP_BYTES: Final = 16 * MIB
_MAX_LISTED_PATHS: Final = 10
_NO_SOURCE: Final = "no reachable node has them"
_NO_ROOM_TO_STAND_IN: Final = "this node has too little space for all files of a full node"

_log = get_logger(__name__)


NO_MOVES: Final = Moves()


class Rebalancer:
    """Fetches the content that the placement assigns to this node. Belongs to one event loop."""

    def __init__(
        self,
        holdings: StorageConfirmations,
        source: ContentFetcher,
        replace_after_s: float,
        fullness: Callable[[], Mapping[int, bool]],
        history: HistoryFetcher,
    ) -> None:
        """After ``replace_after_s``, others take over the copies of a missing or full node.

        ``fullness`` returns whether each node is full. It omits the nodes that do not report.
        """
        self._repository, self._placement = holdings.repository, holdings.repository.placement
        self._connections = holdings.connections
        self._holdings = holdings
        self._source = source
        self._replace_after_s = replace_after_s
        self._fullness = fullness
        self._full_since: dict[int, float] = {}
        self._history_fetcher = history
        self._reported_digest: str | None = None
        self._checked_failed = self._placement.failed  # the failed nodes that `_moves` is for
        self._last_scan: tuple[int, list[Content]] = (0, [])
        self._moves = NO_MOVES
        # Called when the placement changes, and when all assigned content has arrived.
        self.on_change: Callable[[str, Moves], object] = lambda *_: None

    @property
    def moves(self) -> Moves:
        """The progress of this node. Safe from any thread.

        More content may belong on this node after the set of failed nodes has changed. The node is
        therefore not complete until `rebalance` has checked the new set.
        """
        if self._checked_failed != self._placement.failed:
            return replace(self._moves, is_complete=False)
        return self._moves

    async def run(self) -> None:
        """Fetch assigned content whenever some may be missing; runs until cancelled."""
        again_at = 0.0
        while True:
            await asyncio.sleep(POLL_S)
            changes = self._update_failed_nodes(), self._update_full_nodes()
            if any(changes) or loop_time() >= again_at:
                again_at = 0.0 if await self.rebalance() else loop_time() + RETRY_S

    async def rebalance(self) -> bool:
        """Fetch assigned content if some may be missing; return whether all is present."""
        self._update_failed_nodes()
        self._update_full_nodes()
        if self._is_isolated_and_unchanged() and await blocking.run(self._are_files_still_missing):
            return False  # another comparison would have the same result
        failed = self._placement.failed
        (digest, before), owes = await blocking.run(self._read_placement_state)
        is_whole = digest == before
        if self._reported_digest not in {None, digest}:
            self._moves = replace(self._moves, is_complete=is_whole)
            self.on_change(digest, self._moves)
        self._reported_digest, self._checked_failed = digest, failed
        if not is_whole or owes:
            if not await self._fetch_assigned_content():
                return False
            await blocking.run(self._placement.record_complete, digest, before)
            if not is_whole:
                self.on_change(digest, self._moves)
        await self._history_fetcher.fetch_missing(digest)
        return True

    def _is_isolated_and_unchanged(self) -> bool:
        """Whether no peer has been reachable and nothing has changed since the last scan."""
        is_alone = self._moves.problem == _NO_SOURCE and not self._has_peers
        return is_alone and self._last_scan[0] == self._repository.head.seq

    def _are_files_still_missing(self) -> bool:
        """Whether the first files that were missing still are; clients may send them. Blocking."""
        return not any(
            is_stored_locally(self._repository, content) for content in self._last_scan[1]
        )

    def _read_placement_state(self) -> tuple[tuple[str, str], bool]:
        """Return the placement digests, and whether content is known to be owed. Blocking."""
        return self._placement.begin_scan(), self._placement.has_missing_content

    def _update_failed_nodes(self) -> bool:
        """Update the set of nodes that are offline for too long; return whether it changed."""
        failed = frozenset(
            connection.record.peer_id
            for connection in self._connections().values()
            if connection.presence.state is Presence.FAILED
            and (connection.presence.silence_s or 0.0) > self._replace_after_s
        )
        if failed == self._placement.failed:
            return False
        _log.info("other nodes take over the copies of offline nodes", nodes=sorted(failed))
        self._placement.failed = failed
        return True

    def _update_full_nodes(self) -> bool:
        """Update the nodes that are full for too long; return whether the placement changed."""
        fullness, now = self._fullness(), loop_time()
        self._full_since = {
            node: self._full_since.get(node, now) for node, is_full in fullness.items() if is_full
        }
        full = frozenset(
            node for node, since in self._full_since.items() if now - since > self._replace_after_s
        )
        space = NodeSpace(full, frozenset(fullness) - full) if full else NodeSpace()
        if space == self._placement.space:
            return False
        _log.info("other nodes stand in for full nodes", nodes=sorted(full))
        self._placement.space = space
        return True

    async def _fetch_assigned_content(self) -> bool:
        """Fetch everything that belongs here; return whether nothing is missing any more."""
        owed = await blocking.run(lambda: self._placement.missing_content_token)
        if owed is not None:
            # Owed content is recorded before the commit that causes it becomes visible.
            await blocking.await_result(self._repository.commit(lambda _: None))
        seq = self._repository.head.seq
        found, has_left_out = await blocking.run(self._scan_placement)
        self._last_scan = seq, list(islice(found.lacking, _MAX_LISTED_PATHS))
        size = sum(content.size for content in found.lacking)
        self._holdings.has_surplus |= bool(found.surplus)
        keys = (key for key in found.lacking.values() if not is_system_key(key))
        self._moves = replace(
            self._moves,
            is_complete=not (found.lacking or has_left_out),
            lacking=len(found.lacking),
            lacking_bytes=size,
            paths=[*map(from_key, islice(keys, _MAX_LISTED_PATHS))],
            spare=len(found.surplus),
            spare_bytes=sum(one.content.size for one in found.surplus),
            problem=_NO_ROOM_TO_STAND_IN if has_left_out else None,
            lacks_space=self._moves.lacks_space and bool(found.lacking),
        )
        if not found.lacking:
            await blocking.run(self._repository.flush)  # before recording that nothing is missing
            if owed is not None:
                paid = self._repository.commit(
                    lambda _: self._placement.clear_missing_content(owed)
                )
                await blocking.await_result(paid)
            return not has_left_out
        _log.info(
            "fetching files that are assigned to this node", files=len(found.lacking), bytes=size
        )
        if not self._has_peers:
            self._moves = replace(self._moves, problem=_NO_SOURCE)
            return False
        left: dict[Content, bytes] = {}
        for group in group_by_size(found.lacking, _GROUP_BYTES):
            left |= {one: found.lacking[one] for one in await self._fetch_group(group)}
        lacks_space = await blocking.run(self._lacks_space_for, left)
        self._moves = replace(self._moves, lacks_space=lacks_space)
        # Compare again to cover the writes made in the meantime.
        return not left and await self._fetch_assigned_content()

    def _scan_placement(self) -> tuple[SurveyResult, bool]:
        """Compare everything; also return whether a full node's files were left out. Blocking."""
        whole = SurveyResult({}, [])
        standing_in: dict[Content, bytes] = {}
        with closing(scan_placement(self._repository, find_missing=True)) as steps:
            for found in steps:
                for content, key in found.lacking.items():
                    if not self._placement.is_standing_in(key):
                        whole.lacking[content] = key
                    elif len(standing_in) <= MAX_MISSING_FILES:
                        standing_in[content] = key
                whole.surplus.extend(found.surplus)
                if len(whole.lacking) > MAX_MISSING_FILES:
                    break
        fitting = self._files_that_fit(standing_in, sum(one.size for one in whole.lacking))
        for content in fitting:
            whole.lacking.setdefault(content, standing_in[content])
        return whole, len(fitting) < len(standing_in)

    def _files_that_fit(self, contents: Iterable[Content], own_bytes: int) -> list[Content]:
        """Return the files that a stand-in has room for after its own. Blocking."""
        disk = self._repository.store.disk_space
        room = disk.available_bytes() - disk.total() // RESERVE_DIVISOR - own_bytes
        fitting = []
        for content in contents:
            if content.size <= room:
                room -= content.size
                fitting.append(content)
        return fitting

    def _lacks_space_for(self, files: Mapping[Content, bytes]) -> bool:
        """Whether one of these files is this node's own, and does not fit. Blocking.

        Two full nodes that stood in for each other would otherwise stay full forever.
        """
        available = self._repository.store.disk_space.available_bytes()
        return any(
            content.size > available and not self._placement.is_standing_in(key)
            for content, key in files.items()
        )

    @property
    def _has_peers(self) -> bool:
        return any(connection.is_active for connection in self._connections().values())

    async def _fetch_group(self, contents: list[Content]) -> list[Content]:
        """Fetch files from any node that has them; return those that did not arrive."""
        began = loop_time()
        left, problem = await self._source.fetch_files(contents, is_own=True)
        brought = len(contents) - len(left)
        size = sum(one.size for one in contents) - sum(one.size for one in left)
        moves = self._moves
        self._moves = replace(
            moves,
            lacking=moves.lacking - brought,
            lacking_bytes=moves.lacking_bytes - size,
            fetched=moves.fetched + brought,
            fetched_bytes=moves.fetched_bytes + size,
            bytes_per_s=round(size / max(loop_time() - began, 0.001)),
            problem=(problem or _NO_SOURCE) if left else moves.problem,
        )
        return left
