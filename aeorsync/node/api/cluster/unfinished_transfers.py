"""Records that files are on their way to this node, so that a backup can say that it lacks them.

A backup is made by another process, which sees only the database. The record outlasts a broken
connection and a restart, because the files are still missing then. It is updated with the node's
report, so a transfer that began in the last few seconds may not be in it yet.
"""

from aeorsync.errors import AeorError
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.backup.destination import UNFINISHED_SENDERS
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peer_states import PeerState

_log = get_logger(__name__)


class UnfinishedTransfers:
    """Keeps `UNFINISHED_SENDERS` up to date. Used by one task."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._recorded: frozenset[int] | None = None  # None until it has been read
        self._seen_at: dict[int, int] = {}  # when each sender's transfer was last seen running

    async def update(self) -> None:
        """Add the peers that are sending files, and remove those that have finished."""
        node = self._node
        if node.backups is None:
            return
        if self._recorded is None:
            stored = await blocking.run(UNFINISHED_SENDERS.read, node.repository)
            self._recorded = stored or frozenset()
            self._seen_at = dict.fromkeys(self._recorded, node.started_ms)
        now_ms = node.wall.now_ms()
        unfinished = {
            peer.node_id: self._seen_at[peer.node_id]
            for peer in node.member.peers()
            if peer.node_id in self._seen_at and _is_behind(peer, self._seen_at[peer.node_id])
        }
        self._seen_at = unfinished | dict.fromkeys(self._current_senders(now_ms), now_ms)
        senders = frozenset(self._seen_at)
        node.backups.is_receiving = bool(senders)
        if senders == self._recorded:
            return
        try:
            await blocking.run(self._write, senders)
        except (AeorError, OSError) as error:  # as on a full disk; the next update tries again
            _log.debug("unfinished transfers were not recorded", reason=str(error))
        else:
            self._recorded = senders

    def _current_senders(self, now_ms: int) -> set[int]:
        """Return the peers from which files are being pulled, or that report pushing some."""
        table = self._node.member.reports
        pushers = {
            node_id
            for node_id, report in table.current().items()
            if table.node_id in report.pushing
        }
        return pushers.union(self._node.sync_stats.page_progress("pull", now_ms))

    def _write(self, senders: frozenset[int]) -> None:
        if senders:
            UNFINISHED_SENDERS.write(self._node.repository, senders)
        else:
            UNFINISHED_SENDERS.remove(self._node.repository)


def _is_behind(peer: PeerState, since_ms: int) -> bool:
    """Return whether this node has not caught up with a peer at any time after ``since_ms``."""
    caught_up_at = max(peer.last_sync_at or 0, peer.last_offer_at or 0)
    return peer.behind_since is not None and caught_up_at < since_ms
