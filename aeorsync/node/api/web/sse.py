"""Server-sent event streams (``text/event-stream``).

sse-starlette sends the events and keepalives that a stream's generator yields. Each event has the
lines ``id``, ``event`` and ``data``. The generator yields bytes, so that an event is serialized
once for all streams.

A stream ends when the client disconnects, the bus closes, or the caller loses access. When the
caller's rules change, the stream either ends or continues under the new rules. Access is checked
after any change in the system namespace, and every 4 s because keys expire. A heartbeat event is
sent every 15 s. A client can also request empty keepalive comments at an interval of its choice,
to confirm that the connection is alive.
"""

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from math import inf

from sse_starlette import EventSourceResponse, ServerSentEvent
from sse_starlette.sse import AppStatus

from aeorsync.errors import AeorError, OverloadedError
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Parameter
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime.concurrency.bus import Batch, Listener
from aeorsync.wire import limits
from aeorsync.wire.headers import HEARTBEAT_HEADER, MAX_HEARTBEAT_S, read_heartbeat_interval
from aeorsync.wire.peers import ClockReadings, Heartbeat

HEARTBEAT_INTERVAL_S = 15.0
ACCESS_CHECK_INTERVAL_S = 4.0
_TIMER_SLOTS_PER_S = 20
"""Timer slots per second. Streams share the slots, because waking an idle process separately for
each stream would cost more than the streams themselves."""
_PEER_TIMER_SLOTS_PER_S = 1
"""Timer slots per second for streams to peers, which are few and all use keepalives."""
EVENT_STREAM_TYPE = "text/event-stream"
KEEPALIVE_COMMENT = b":\n\n"
"""An empty comment. It is not an event and does not change the client's last event id."""
STREAM_MEMORY_BYTES = 40 * limits.KIB
"""Memory used by one stream, including its connection, in bytes."""
KEEPALIVE_HEADER = Parameter(
    HEARTBEAT_HEADER,
    {"type": "integer", "minimum": 1, "maximum": MAX_HEARTBEAT_S},
    "Keepalive interval in seconds. At least an empty comment is sent this often.",
    "header",
)
"""The response header for clients that sent the same header in the request."""

# When the node stops, it closes the bus, and each stream ends after its last event.
AppStatus.disable_automatic_graceful_drain()  # type: ignore[no-untyped-call]


class EventStream(EventSourceResponse):
    """Sends the events of a generator, and closes it as soon as the stream ends."""

    def __init__(self, events: AsyncGenerator[bytes], keepalive_s: float = 0) -> None:
        super().__init__(
            events, headers={HEARTBEAT_HEADER: str(keepalive_s)} if keepalive_s else None, ping=0
        )
        del self.headers["Connection"]  # the server decides whether the connection stays


def format_event(kind: str, data: bytes, position: str) -> bytes:
    """Serialize an event: one line of JSON, and the feed position that follows it."""
    return ServerSentEvent(data.decode(), event=kind, id=position, sep="\n").encode()


def format_position(position: str) -> bytes:
    """Return a keepalive comment that advances the client's position in the feed."""
    return ServerSentEvent(comment="ping", id=position, sep="\n").encode()


@dataclass(frozen=True, slots=True)
class StreamWakeup:
    """The data that a stream must send after it wakes up."""

    batch: Batch[Committed]  # commits from the bus; empty if only a timer fired
    heartbeat: Heartbeat | None
    keepalive: bytes | None


def reserve_stream(call: Call) -> None:
    """Reserve memory for a new stream, or reject it if the node is at capacity."""
    if not call.caller.is_peer and call.node.bus.listener_count >= limits.MAX_STREAMS:
        raise OverloadedError("too many event streams are open on this node; try again later")
    call.memory.reserve(STREAM_MEMORY_BYTES)


def keepalive_interval(call: Call) -> float:
    """Return the keepalive interval that the client requested, in seconds, or 0."""
    return read_heartbeat_interval(call.request.headers.get(HEARTBEAT_HEADER, ""))


class StreamWatcher:
    """Waits for commits and timers on behalf of one stream.

    With ``follows_rules``, the stream continues when the caller's rules change.
    """

    def __init__(
        self, call: Call, listener: Listener[Committed], *, follows_rules: bool = False
    ) -> None:
        self.access = call.caller.access  # what the caller may do, as of the last check
        self._follows_rules = follows_rules
        self._call = call
        self._listener = listener
        self._clock = asyncio.get_running_loop().time
        self._slots = _PEER_TIMER_SLOTS_PER_S if call.caller.is_peer else _TIMER_SLOTS_PER_S
        now = self._clock()
        self._next_check = 0.0  # the key may have expired or been revoked before the stream began
        self._next_heartbeat = self._round_to_slot(now + HEARTBEAT_INTERVAL_S)
        self._keepalive_s = keepalive_interval(call)
        self._next_keepalive = (
            self._round_to_slot(now + self._keepalive_s) if self._keepalive_s else inf
        )

    def _round_to_slot(self, when: float) -> float:
        """Round a deadline to the nearest timer slot, in event loop time."""
        return round(when * self._slots) / self._slots

    async def next_wakeup(self, *, waits: bool = True) -> StreamWakeup | None:
        """Wait until there is something to send. Return None if the stream must end.

        If ``waits`` is false, return immediately, because the caller already has data to send.
        """
        until = min(self._next_check, self._next_heartbeat, self._next_keepalive) if waits else 0.0
        self._call.node.bus.wake_at(until, self._listener)
        try:
            batch = await anext(self._listener)
        except StopAsyncIteration:
            return None
        # Schedule checks by the clock, so that a steady flow of commits cannot delay them.
        now = self._clock()
        if now >= self._next_check or _may_affect_permissions(batch, self._call.node):
            self._next_check = self._round_to_slot(now + ACCESS_CHECK_INTERVAL_S)
            if not await self._is_still_authorized():
                return None
        heartbeat = keepalive = None
        if now >= self._next_heartbeat:
            heartbeat, self._next_heartbeat = (
                self._make_heartbeat(now - self._next_heartbeat),
                self._round_to_slot(now + HEARTBEAT_INTERVAL_S),
            )
        if now >= self._next_keepalive:
            keepalive, self._next_keepalive = (
                KEEPALIVE_COMMENT,
                self._round_to_slot(now + self._keepalive_s),
            )
        return StreamWakeup(batch, heartbeat, keepalive)

    async def may_send(self) -> bool:
        """Whether data read since the last wakeup may be sent.

        If the key was invalidated and more was written since, a listener that buffers one commit
        has lagged.
        """
        return not self._listener.lagged or await self._is_still_authorized()

    async def _is_still_authorized(self) -> bool:
        previous = self.access
        try:
            self.access = (await self._call.request.scope["recheck"]()).access
        except AeorError:
            return False
        return self._follows_rules or self.access.digest == previous.digest

    def _make_heartbeat(self, late_s: float) -> Heartbeat:
        node = self._call.node
        now_ms = node.wall.now_ms()
        return Heartbeat(ClockReadings(now_ms - int(late_s * 1000), now_ms, node.member.node_id))


def _may_affect_permissions(batch: Batch[Committed], node: Node) -> bool:
    """Whether a batch may affect permissions. Revoking a key ends its streams immediately."""
    changes = (change for committed in batch.events for change in committed.changes)
    is_bound = node.accounts.bindings.depends_on
    return batch.lagged or any(is_system_key(one.key) or is_bound(one.key) for one in changes)
