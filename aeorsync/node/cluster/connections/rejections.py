"""Tracks the entries that either end of a peer connection rejects, for the attention list.

    cycle              the receiver learns from    the sender learns from
    -----              ------------------------    ----------------------
    pull               its own report              the reported cycle, and the acknowledgement
    push               the offer that it applied   the response to the offer

Nothing is stored. No position is recorded past a rejected entry, so each cycle that begins at the
recorded position finds the rejection again, or shows that it has ended.
"""

from collections.abc import Sequence

from aeorsync.node.cluster.pull.cycle import is_rejection_summary
from aeorsync.runtime.redact import redact
from aeorsync.wire.peers import ReportedCycle, SyncAcknowledgement


class Rejections:
    """The rejections on one peer connection. Belongs to the event loop.

    Attributes:
        here: A summary of the peer's entries that this node rejects; None if there are none.
        by_peer: The same for this node's entries.
    """

    def __init__(self) -> None:
        self.here: str | None = None
        self.by_peer: str | None = None
        self._peer_lacks_cursor = False  # whether its last acknowledgement had no cursor

    def record_received(self, summary: str | None, *, is_whole: bool) -> None:
        """Record what this node has rejected of a pull or an offer.

        ``is_whole`` means that it began at the recorded position. Otherwise earlier rejections
        are kept.
        """
        self.here = summary if is_whole else self.here or summary

    def record_pushed(self, summary: str | None, *, is_whole: bool) -> None:
        """Record what the peer has rejected of a push; see `record_received`."""
        self.by_peer = summary if is_whole else self.by_peer or summary

    def record_peer_pulls(
        self, cycles: Sequence[ReportedCycle], acknowledgement: SyncAcknowledgement | None
    ) -> None:
        """Record what the peer reports about its pulls from this node."""
        if acknowledgement is not None:
            self._peer_lacks_cursor = acknowledgement.cursor is None
        for cycle in cycles:
            if cycle.direction != "pull":
                continue
            if cycle.error is not None and is_rejection_summary(cycle.error):
                self.by_peer = redact(cycle.error)
            elif cycle.error is None and not self._peer_lacks_cursor:
                self.by_peer = None  # a peer that syncs only on request sends no acknowledgements
        if acknowledgement is not None and acknowledgement.cursor is not None:
            self.by_peer = None
