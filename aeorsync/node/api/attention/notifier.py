"""Sends the administrator's attention list to the notification URL. See `troubles` for the rules.

Every node runs a `Notifier`, and `choose_sender` names the one that sends. What it has sent is in
a replicated record, so another node, or this one after a restart, continues from there. The record
is written after the message: a crash between the two repeats a message, and never loses one.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from aeorsync.core.replication.failure_detector import Presence
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.node.api.attention import troubles
from aeorsync.node.api.attention.cluster_entries import list_for_administrator
from aeorsync.node.api.attention.node_entries import NOTIFICATION_KIND, NotificationHealth
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.records.notifications import NotificationRecords, Target, Trouble
from aeorsync.remote.notifications import send_notification
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

POLL_S: Final = 15.0
FIRST_RETRY_S: Final = 60.0
_MAX_RETRY_S: Final = 900.0

log = get_logger(__name__)


def choose_sender(node: Node, target: Target) -> int:
    """Return the id of the node that sends for the cluster.

    The node that sent the test message is preferred, because it is known to reach the service. A
    full node comes last, because it may be unable to record what it has sent.
    """
    reports = node.member.reports.current()
    return min(
        reports,
        key=lambda node_id: (reports[node_id].is_full, node_id != target.node_id, node_id),
    )


@dataclass(slots=True)
class _Term:
    """The state of one period in which this node sends to one target. Times are monotonic."""

    target: Target
    changed_since: dict[str, float] = field(default_factory=dict)  # by the id of a trouble
    unsaved: dict[str, Trouble] | None = None  # what was sent, if the record could not be written
    retry_at: float = 0.0
    retry_pause_s: float = 0.0


class Notifier:
    """Runs in the leader process of a node."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._records = NotificationRecords(node.repository, node.seal_secret)
        self._health = node.feature_state(NotificationHealth)
        self._read_root: bytes | None = None  # the tree from which `_target` was read
        self._target: Target | None = None
        self._term: _Term | None = None

    async def run(self) -> None:
        """Send what is due, until cancelled."""
        while True:
            await asyncio.sleep(POLL_S)
            await self.send_due()

    async def send_due(self) -> None:
        """Send one message with all that is due, if this node is the sender."""
        term = await self._current_term()
        if term is None:
            return
        await self._save_sent(term)
        sent = term.unsaved
        if sent is None:
            sent = await blocking.run(self._records.read_sent, term.target)
        changes = troubles.find_changes(await self._list_troubles(), sent, await self._view())
        now = self._node.wall.monotonic()
        term.changed_since = {one.id: term.changed_since.get(one.id, now) for one in changes}
        due = [one for one in changes if now - term.changed_since[one.id] >= troubles.HOLD_S]
        if self._health.failure is None:
            term.retry_pause_s = 0.0
            if due:
                await self._send(term, due, sent)
        elif now >= term.retry_at:
            # Even with nothing due: only a message can show that the service works again.
            await self._send(term, due, sent)

    async def _current_term(self) -> _Term | None:
        node, root = self._node, self._node.repository.head.root
        if root != self._read_root:
            self._target, self._health.is_url_unreadable = await blocking.run(self._read_target)
            self._read_root = root
        target = self._target
        if target is None or choose_sender(node, target) != node.member.node_id:
            self._term = self._health.failure = None
        elif self._term is None or self._term.target != target:
            self._term, self._health.failure = _Term(target), None
        return self._term

    def _read_target(self) -> tuple[Target | None, bool]:
        """Return the target, and whether one is stored that cannot be read. Blocking."""
        is_stored, target = self._records.has_target(), self._records.read_target()
        return target, is_stored and target is None

    async def _list_troubles(self) -> dict[str, Trouble]:
        node = self._node
        entries = await list_for_administrator(node)
        if not entries:
            return {}
        names = await blocking.run(node.member.node_names)
        listed = (
            troubles.describe_trouble(entry, node.member.node_id, names)
            for entry in entries
            if entry.kind != NOTIFICATION_KIND  # if a message arrives, they are beside the point
        )
        return {trouble.id: trouble for trouble in listed}

    async def _view(self) -> troubles.SenderView:
        member = self._node.member
        peers = member.peers()
        # An AeorDB node is a peer, but not in the roster.
        known = {*await member.roster.current_ids(), *(peer.node_id for peer in peers)}
        connected = {
            peer.node_id
            for peer in peers
            if peer.state == "active" and peer.presence is Presence.ACTIVE
        }
        reports = member.reports.current()
        lacks_copies = any(report.shortfall for report in reports.values())
        has_transfer = any(report.receiving or report.pushing for report in reports.values())
        return troubles.SenderView(
            member.node_id, known, reports, connected, is_copying=lacks_copies and has_transfer
        )

    async def _send(self, term: _Term, due: list[Trouble], sent: dict[str, Trouble]) -> None:
        new = [trouble for trouble in due if trouble.id not in sent]
        fixed = [trouble for trouble in due if trouble.id in sent]
        remaining = [trouble for trouble in sent.values() if trouble not in fixed]
        title, body = troubles.compose_message(new, fixed, remaining)
        try:
            await send_notification(term.target.url, title, body)
        except BadRequestError as error:
            self._health.failure = error.message
            term.retry_pause_s = min(2 * term.retry_pause_s or FIRST_RETRY_S, _MAX_RETRY_S)
            term.retry_at = self._node.wall.monotonic() + term.retry_pause_s
            log.warning("a notification could not be sent", reason=error.message)
            return
        self._health.failure = None
        log.info("a notification was sent", new=len(new), fixed=len(fixed))
        for trouble in due:
            del term.changed_since[trouble.id]
        if due:
            term.unsaved = {trouble.id: trouble for trouble in (*remaining, *new)}
            await self._save_sent(term)

    async def _save_sent(self, term: _Term) -> None:
        if term.unsaved is None:
            return
        # A full or failing disk is a likely subject of the message, which must not be repeated.
        with suppress(UnavailableError, OSError):
            await blocking.await_result(self._records.set_sent(term.target, term.unsaved.values()))
            term.unsaved = None
