"""Follows the state of a peer's trees, so that only pulls that can find something are made.

A peer reports its `TreeState` when an event stream opens, and with a heartbeat if it has changed.
This node has all changes of a reported state in three cases:

    its own trees have had that digest    it *adopts* the cursor, without a request
    its last pull ended at that cursor    nothing has changed since
    a complete pull began afterwards      that pull has covered the state

The pull of the sync interval is then skipped. Otherwise the changes get `RELAY_WAIT_S` to arrive
from their origin, and are then pulled from this peer. The same applies to a ``root`` event for
changes that the peer has only relayed.

An adopted cursor is stored only after `MAX_UNSTORED_CHANGES`, so that one write does not cost a
disk write for each pair of nodes. After a restart, at most that many known entries are listed.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from aeorsync.core.replication.cursors import epoch_and_mark
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.recent_trees import roots_digest
from aeorsync.node.cluster.pull.cycle import (
    CycleReport,
    PeerContext,
    make_cursor_record,
    recorded_cursor,
    save_cursor,
)
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.peers import RootChangedEvent, TreeState

RELAY_WAIT_S: Final = 5.0
"""Seconds to wait for relayed changes to arrive directly from their origin."""
RELAY_POLL_S: Final = 0.5
"""Pause between checks for the arrival of those changes."""
MAX_UNSTORED_CHANGES: Final = 256
"""Number of changes on this node after which an adopted cursor is stored and acknowledged."""


class PeerTrees:
    """The reported trees of one peer, while its connection is active. Belongs to one loop."""

    def __init__(self, context: PeerConnectionContext, trigger_pull: Callable[[], None]) -> None:
        """``trigger_pull`` is called when the peer seems to have changes that this node lacks."""
        self.state: TreeState | None = None  # reported last; None if the peer reports none
        self._context = context
        self._trigger_pull = trigger_pull
        self._confirmed_at = 0.0  # loop time at which the peer last confirmed `state`
        self._is_covered = False  # whether the recorded cursor is at or past `state`
        self._relayed_event: RootChangedEvent | None = None
        self._has_news = asyncio.Event()  # set when the peer reports changes that may be missing
        # The result of an empty pull from the recorded cursor; None after an incomplete pull.
        self._empty_report: CycleReport | None = None
        # This node's seq when it last stored an adopted cursor, or at its first complete pull.
        self._stored_at_seq: int | None = None

    # Events

    def record_hello(self, state: TreeState | None) -> None:
        """Record the first event of a stream, and pull whatever was missed without a stream."""
        before = self.state
        self._record_state(state)
        if before is None or state is None or self._lacks_reported_state():
            self._trigger_pull()
        elif epoch_and_mark(state.cursor) != epoch_and_mark(before.cursor):
            # The peer has restarted or changed its filters, and needs a new acknowledgement.
            self._trigger_pull()

    def record_heartbeat(self, state: TreeState | None) -> None:
        """Record a heartbeat; ``state`` is None if it is unchanged."""
        self._record_state(state or self.state)
        if state is not None and self._lacks_reported_state():
            self._has_news.set()

    def record_relayed(self, event: RootChangedEvent) -> None:
        """Record changes that the peer got from nodes which this node pulls from, too."""
        self._relayed_event = event
        self._has_news.set()

    def _record_state(self, state: TreeState | None) -> None:
        self._confirmed_at = loop_time()
        if state != self.state:
            self.state = state
            self._is_covered = False

    async def pull_missing_changes(self) -> None:
        """Trigger a pull for reported changes that do not arrive in time; runs until cancelled."""
        while True:
            await self._has_news.wait()
            deadline = loop_time() + RELAY_WAIT_S
            # This polls, because the commits happen in another thread.
            while self._may_get_changes_from_origins() and loop_time() < deadline:  # noqa: ASYNC110
                await asyncio.sleep(RELAY_POLL_S)
            if self._lacks_changes():
                self._trigger_pull()
            self._has_news.clear()
            self._relayed_event = None

    def _may_get_changes_from_origins(self) -> bool:
        """Return whether changes are missing that may still arrive without this peer."""
        if not self._lacks_changes():
            return False
        event = self._relayed_event
        return event is None or self._context.direct_sources().issuperset(event.via)

    def _lacks_changes(self) -> bool:
        return self._lacks_reported_state() or self._lacks_relayed_changes()

    def _lacks_relayed_changes(self) -> bool:
        if self._relayed_event is None:
            return False
        digest = roots_digest(self._relayed_event.root_hash, self._relayed_event.graves_hash)
        return self._context.recent_trees.root_of(digest) is None

    def _lacks_reported_state(self) -> bool:
        """Return whether none of the three cases in the module docstring applies."""
        state, report = self.state, self._empty_report
        if state is None or self._is_covered:
            return False
        if report is not None and report.final_cursor == state.cursor:
            return False
        return self._context.recent_trees.root_of(state.digest) is None

    # Pulls

    @property
    def has_nothing_new(self) -> bool:
        """Whether this node has all that the peer reported within the last sync interval."""
        is_current = loop_time() - self._confirmed_at < self._context.sync_interval_s
        return self.state is not None and is_current and not self._lacks_reported_state()

    async def adopt_cursor(self, peer: PeerContext) -> bool:
        """Adopt the reported cursor, if this node has had the reported trees.

        Return whether the cursor was written to disk. It may also be adopted only in memory.
        """
        state = self.state
        if state is None or self._is_covered:
            return False
        root = self._context.recent_trees.root_of(state.digest)
        if root is None:
            return False
        self._is_covered = True
        if self._empty_report is not None:
            self._empty_report = replace(
                self._empty_report, final_cursor=state.cursor, root=root.hex()
            )
        seq, stored_seq = peer.repository.head.seq, self._stored_at_seq
        if state.cursor == await recorded_cursor(peer):
            return False
        if stored_seq is not None and seq - stored_seq < MAX_UNSTORED_CHANGES:
            peer.state.recorded = make_cursor_record(peer, state.cursor)
            return False
        await blocking.run(save_cursor, peer, state.cursor)
        self._stored_at_seq = seq
        return True

    def record_pull(self, state_at_start: TreeState | None, report: CycleReport) -> None:
        """Record a pull from the recorded cursor, and the peer's `state` when that pull began."""
        if report.is_partial:
            self._empty_report = None
            return
        if self._stored_at_seq is None:
            self._stored_at_seq = self._context.repository.head.seq
        if state_at_start is self.state:
            self._is_covered = True
        self._empty_report = CycleReport(
            final_cursor=report.final_cursor,
            root=report.root,
            peer_filters=report.peer_filters,
            is_inferred=True,
        )

    def infer_report(self, cursor: str | None) -> CycleReport | None:
        """Return what a pull from ``cursor`` would report; None unless it is known to be empty."""
        report = self._empty_report
        if report is None or report.final_cursor != cursor:
            return None
        return report if self.has_nothing_new else None
