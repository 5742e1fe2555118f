r"""Streams of events to clients that stay connected: ``text/event-stream``.

    id: 57\nevent: entries_created\ndata: {...}\n\n

sse-starlette sends what the generator of a stream yields: events, and signs of life. Each comes as
bytes, so that an event is printed once for all streams.

A stream ends when the client leaves, when the bus closes, or when the caller may no longer listen.
When the caller may hear other things than before, it ends, too, or goes on under the new rules.
The stream checks that when anything in the system namespace changes, and every 4 s, because keys
expire. Every 15 s it sends a heartbeat. To a client that asks for a pulse it also sends empty
comments, as often as asked, so the client knows that it is there.
"""

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from math import inf

from sse_starlette import EventSourceResponse, ServerSentEvent
from sse_starlette.sse import AppStatus

from aeorsync.api.web.endpoint import Call, Parameter
from aeorsync.errors import AeorError, OverloadedError
from aeorsync.runtime.concurrency.bus import Batch, Listener
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.tree.views import is_system_key
from aeorsync.wire import limits
from aeorsync.wire.headers import MAX_PULSE_S, PULSE, read_pulse
from aeorsync.wire.peers import ClockTold, Heartbeat

BEAT_S = 15.0
CHECK_S = 4.0
_SLOTS = 20
"""Times a second at which timers of streams may end. Streams share them, because waking an idle
process for each stream alone costs more than the streams do."""
_PEER_SLOTS = 1
"""The same for streams to peers, which are few, and all have a pulse."""
EMPTY = b":\n\n"
"""An empty comment: no event, and the client's last event id stays."""
STREAM_COST = 40 * limits.KIB
"""Bytes that a stream takes, its connection included."""
PULSES = Parameter(
    PULSE,
    {"type": "integer", "minimum": 1, "maximum": MAX_PULSE_S},
    "Seconds after which at least an empty comment comes.",
    "header",
)
"""A header of answers to clients that sent the same header."""

# When the node stops, it closes the bus, and each stream ends after its last event.
AppStatus.disable_automatic_graceful_drain()  # type: ignore[no-untyped-call]


class EventStream(EventSourceResponse):
    """Sends the events of a generator, and closes it as soon as the stream ends."""

    def __init__(self, events: AsyncGenerator[bytes, None], pulse_s: float = 0) -> None:
        super().__init__(events, headers={PULSE: str(pulse_s)} if pulse_s else None, ping=0)
        del self.headers["Connection"]  # the server decides whether the connection stays


def print_event(kind: str, data: bytes, mark: str) -> bytes:
    """Return one event: JSON on one line, and the client's position in the feed once it has it."""
    return ServerSentEvent(data.decode(), event=kind, id=mark, sep="\n").encode()


def print_mark(mark: str) -> bytes:
    """Return a comment that keeps the connection alive and moves the client's position."""
    return ServerSentEvent(comment="ping", id=mark, sep="\n").encode()


@dataclass(frozen=True, slots=True)
class Turn:
    """What a stream has to send after it woke up."""

    batch: Batch[Committed]  # commits from the bus; empty when only a timer ended
    beat: Heartbeat | None
    pulse: bytes | None


def require_room(call: Call) -> None:
    """Refuse a stream that this node has no room for."""
    if not call.caller.is_peer and call.node.bus.listeners >= limits.MAX_STREAMS:
        raise OverloadedError("too many event streams are open on this node; try again later")
    call.share.take(STREAM_COST)


def pulse_of(call: Call) -> float:
    """Return the seconds after which the client wants an empty comment; 0 if it wants none."""
    return read_pulse(call.request.headers.get(PULSE, ""))


class Watch:
    """Waits for one stream: for commits, and for its timers.

    With ``follows``, the stream goes on when the rules of the caller change.
    """

    def __init__(
        self, call: Call, listener: Listener[Committed], *, follows: bool = False
    ) -> None:
        self.access = call.caller.access  # what the caller may do, as of the last check
        self._follows = follows
        self._call = call
        self._listener = listener
        self._clock = asyncio.get_running_loop().time
        self._slots = _PEER_SLOTS if call.caller.is_peer else _SLOTS
        now = self._clock()
        self._next_check = 0.0  # the key may have ended before anybody listened
        self._next_beat = self._slot(now + BEAT_S)
        self._pulse_s = pulse_of(call)
        self._next_pulse = self._slot(now + self._pulse_s) if self._pulse_s else inf

    def _slot(self, when: float) -> float:
        """Return the slot, in time of the event loop, nearest to when a timer is due."""
        return round(when * self._slots) / self._slots

    async def turn(self, *, waits: bool = True) -> Turn | None:
        """Wait until there is something to send; None when the stream must end.

        Without ``waits`` it returns at once, because there is something to send already.
        """
        until = min(self._next_check, self._next_beat, self._next_pulse) if waits else 0.0
        self._call.node.bus.wake_at(until, self._listener)
        try:
            batch = await anext(self._listener)
        except StopAsyncIteration:
            return None
        # Checks go by the clock, not by what woke the stream: endless commits must not delay them.
        now = self._clock()
        if now >= self._next_check or _is_about_callers(batch):
            self._next_check = self._slot(now + CHECK_S)
            if not await self._may_stay():
                return None
        beat = pulse = None
        if now >= self._next_beat:
            beat, self._next_beat = self._beat(now - self._next_beat), self._slot(now + BEAT_S)
        if now >= self._next_pulse:
            pulse, self._next_pulse = EMPTY, self._slot(now + self._pulse_s)
        return Turn(batch, beat, pulse)

    async def may_send(self) -> bool:
        """Whether what was read since the last turn may be sent.

        If the key ended meanwhile and more was written, a listener for one commit has lagged.
        """
        return not self._listener.lagged or await self._may_stay()

    async def _may_stay(self) -> bool:
        was = self.access
        try:
            self.access = (await self._call.request.scope["recheck"]()).access
        except AeorError:
            return False
        return self._follows or self.access.digest == was.digest

    def _beat(self, late_s: float) -> Heartbeat:
        node = self._call.node
        now_ms = node.wall.now_ms()
        return Heartbeat(ClockTold(now_ms - int(late_s * 1000), now_ms, node.member.node_id))


def _is_about_callers(batch: Batch[Committed]) -> bool:
    """Whether a batch may change what callers may do: a revoked key ends its streams at once."""
    changes = (change for committed in batch.events for change in committed.changes)
    return batch.lagged or any(is_system_key(change.key) for change in changes)
