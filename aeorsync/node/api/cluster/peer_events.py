"""``GET /sync/events``: notifies a peer when there are changes to pull.

hello        the first event
root         the tree changed. Sent once per batch of commits, and not for changes that came from
             this peer or that it does not receive. It states whether a client is waiting. Changes
             that the peer pulls directly from their source are announced with the next keepalive.
             Also sent to request the peer's progress.
heartbeat    every 15 s; the peer uses it to compare clocks
report       asks a peer that this node cannot reach for its report, because a user is waiting

A *quiet* peer (`QUIET_HEADER`) gets the state of this node's trees in ``hello``, and in each
``heartbeat`` after a change (`cluster.connections.peer_trees`). Changes that it pulls directly
from their source are not announced to it, unless it reports that it has lost that source, or they
are large (`MIN_ANNOUNCED_BYTES`). The same events carry this node's report
(`cluster.safety.table`).
"""

from collections.abc import AsyncGenerator, Iterator

from msgspec import UNSET, UnsetType
from msgspec.structs import replace
from starlette.responses import Response

from aeorsync import __version__
from aeorsync.core.encoders import encode_json
from aeorsync.core.replication.cursors import Cursor, format_cursor
from aeorsync.node.api.cluster.members import scope_of_caller
from aeorsync.node.api.web.endpoint import (
    Call,
    Routes,
    integer_parameter,
    text_header,
)
from aeorsync.node.api.web.sse import (
    KEEPALIVE_HEADER,
    EventStream,
    StreamWakeup,
    StreamWatcher,
    format_event,
    keepalive_interval,
    reserve_stream,
)
from aeorsync.node.cluster.connections.recent_trees import trees_digest
from aeorsync.node.cluster.feed import batch_senders, has_relevant_changes
from aeorsync.node.cluster.safety.table import has_connection
from aeorsync.node.storage.store.base import Head
from aeorsync.wire.headers import QUIET_HEADER
from aeorsync.wire.limits import KIB
from aeorsync.wire.node_reports import NodeReport
from aeorsync.wire.peers import Heartbeat, HelloEvent, RootChangedEvent, TreeState

MIN_ANNOUNCED_BYTES = 256 * KIB
"""Size from which relayed changes are announced to quiet peers, too. Their line to the source may
be slow, and the announcements cost little in comparison."""
_MAX_QUEUED_COMMITS = 16

routes = Routes()


@routes.add(
    "GET",
    "/sync/events",
    media=("text/event-stream",),
    response_headers=(KEEPALIVE_HEADER,),
    parameters=(
        KEEPALIVE_HEADER,
        integer_parameter(
            "node_id",
            "Node id of the listener, so that its own changes are not echoed.",
            minimum=1,
        ),
        text_header(QUIET_HEADER, "Any value, to receive the state of the trees in heartbeats."),
    ),
)
async def stream_peer_events(call: Call) -> Response:
    """Stream notifications to a peer when there are changes to pull."""
    reserve_stream(call)
    peer_id = call.query.integer("node_id", 1) or 0
    return EventStream(_generate_peer_events(call, peer_id), keepalive_interval(call))


async def _generate_peer_events(call: Call, peer_id: int) -> AsyncGenerator[bytes]:
    node = call.node
    # Listen first, then read the head, so that no commit between the two is missed. A short queue
    # is enough: a listener that lags knows that there is something to pull.
    positions = node.member.guarantees.positions
    with node.bus.listen(limit=_MAX_QUEUED_COMMITS) as listener, positions.track_listener(peer_id):
        watch, events = StreamWatcher(call, listener), _PeerEvents(call, peer_id)
        for event in events.opening():
            yield event
        while (wakeup := await watch.next_wakeup()) is not None:
            for event in events.after(wakeup):
                yield event


class _PeerEvents:
    """Decides which events one stream sends."""

    def __init__(self, call: Call, peer_id: int) -> None:
        self._call = call
        self._peer_id = peer_id
        self._repository = call.node.repository
        self._positions = call.node.member.guarantees.positions
        self._writers = call.node.member.guarantees.writers
        self._is_quiet = call.caller.is_peer and QUIET_HEADER in call.request.headers
        self._scope = scope_of_caller(call)
        self._position_requests = self._writers.position_requests
        self._relayed: set[int] = set()  # the senders of changes that were not reported yet
        self._stats = call.node.sync_stats
        self._reported_bytes = self._stats.pulled_bytes  # as of the last report
        self._state: TreeState | None = None  # reported last
        self._reports = call.node.member.reports
        self._report_requests = self._reports.report_requests
        self._report: NodeReport | None = None  # likewise
        self._relayed_digest = ""  # likewise

    def opening(self) -> Iterator[bytes]:
        """Yield the first events."""
        head = self._repository.head
        hello = HelloEvent(
            node_id=self._call.node.member.node_id,
            database=self._repository.database_id,
            root_hash=head.root.hex(),
            seq=head.seq,
            version=__version__,
            state=self._changed_state(head),
        )
        greeting = self._with_changed_reports(hello)
        yield format_event("hello", encode_json(greeting), str(head.seq))
        if self._is_quiet and self._writers.has_waiting_clients:
            # The request for the peer's position may have fallen between two streams.
            yield self._root_event(())

    def after(self, wakeup: StreamWakeup) -> Iterator[bytes]:
        """Yield the events for a wakeup."""
        via = self._senders_to_announce(wakeup)
        if via is not None:
            yield self._root_event(via)
        elif wakeup.keepalive is not None:
            yield wakeup.keepalive
        if self._report_requests != self._reports.report_requests:
            self._report_requests = self._reports.report_requests
            if self._is_quiet and not has_connection(self._reports.own, self._peer_id):
                yield format_event("report", b"{}", str(self._repository.head.seq))
        if wakeup.heartbeat is not None:
            head = self._repository.head
            self._mark_reported()
            heartbeat = replace(wakeup.heartbeat, state=self._changed_state(head))
            heartbeat = self._with_changed_reports(heartbeat)
            yield format_event("heartbeat", encode_json(heartbeat), str(head.seq))

    def _senders_to_announce(self, wakeup: StreamWakeup) -> tuple[int, ...] | None:
        """Return ``via`` for a ``root`` event; None if no event is needed now."""
        before = self._scope, self._position_requests
        self._scope = scope_of_caller(self._call)
        self._position_requests = self._writers.position_requests
        if (self._scope, self._position_requests) != before:
            return ()
        if has_relevant_changes(wakeup.batch, self._peer_id, self._scope):
            via = batch_senders(wakeup.batch, self._peer_id)
            if not self._positions.pulls_directly_from(self._peer_id, via):
                return via
            self._relayed.update(via)
        if not self._relayed or not (wakeup.keepalive or wakeup.heartbeat):
            return None
        return None if self._can_wait_for_heartbeat() else tuple(sorted(self._relayed))

    def _can_wait_for_heartbeat(self) -> bool:
        """Return whether the state in the next heartbeat is enough for the relayed changes."""
        if not self._is_quiet:
            return False
        if self._stats.pulled_bytes - self._reported_bytes >= MIN_ANNOUNCED_BYTES:
            return False
        return self._positions.pulls_directly_from(self._peer_id, self._relayed)

    def _mark_reported(self) -> None:
        self._relayed.clear()
        self._reported_bytes = self._stats.pulled_bytes

    def _root_event(self, via: tuple[int, ...]) -> bytes:
        head = self._repository.head
        self._mark_reported()
        tombstones_hash = head.tombstone_root.hex() if via else ""
        is_awaited = self._writers.has_waiting_clients
        event = RootChangedEvent(head.root.hex(), head.seq, is_awaited, via, tombstones_hash)
        return format_event("root", encode_json(event), str(head.seq))

    def _with_changed_reports[Event: (HelloEvent, Heartbeat)](self, event: Event) -> Event:
        """Add the report and the digest of the relayed reports, unless they were sent last."""
        if not self._is_quiet:
            return event
        is_filtered = not self._scope.is_everything
        reports = self._reports.reports_for(self._peer_id, is_filtered=is_filtered)
        if reports.report != self._report:
            event = replace(event, report=reports.report)
        if reports.relayed_digest != self._relayed_digest:
            event = replace(event, relayed=reports.relayed_digest)
        self._report, self._relayed_digest = reports.report, reports.relayed_digest
        return event

    def _changed_state(self, head: Head) -> TreeState | UnsetType:
        """Return the state for a quiet peer, unless it is the one that was reported last."""
        if not self._is_quiet:
            return UNSET
        connection = self._call.node.member.connections.by_node_id(self._peer_id)
        state = TreeState(
            trees_digest(head),
            format_cursor(Cursor(self._repository.epoch, head.seq), self._scope.fingerprint),
            is_connected=connection is not None and connection.is_active,
        )
        if state == self._state:
            return UNSET
        self._state = state
        return state
