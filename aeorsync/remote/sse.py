"""Decodes server-sent events; does no I/O.

    event: root
    data: {"seq":7}
    <empty line>

Lines end in LF, CR LF or CR. A leading byte-order mark, and fields other than ``event``, ``data``
and ``id``, are skipped. A line or an event longer than the limit is an error, so memory does not
depend on the peer.
"""

import re
from codecs import BOM_UTF8
from typing import Final, NamedTuple

from aeorsync.errors import BadRequestError
from aeorsync.wire.headers import HEARTBEAT_HEADER
from aeorsync.wire.limits import MIB

EVENT_STREAM_HEADERS: Final = {"Accept": "text/event-stream", HEARTBEAT_HEADER: "2"}
"""Request headers for an event stream. They ask for regular heartbeats."""
MAX_EVENT_SIZE = MIB
_LINE_END = re.compile(rb"\r\n|\n|\r")


class ServerEvent(NamedTuple):
    """One event."""

    name: str  # its name; ``message`` if the sender gave none
    data: bytes  # its data lines, joined by LF


class EventDecoder:
    """Decodes one stream; keeps at most one unfinished event."""

    def __init__(self, limit: int = MAX_EVENT_SIZE) -> None:
        # For each event of the last `feed`, the event ID from which to resume after it.
        self.event_ids: list[str] = []
        self.last_event_id = (
            ""  # the last event id, even if it came without an event; empty without one
        )
        self._next_event_id = ""
        self._limit = limit
        self._rest = bytearray()
        self._searched = 0
        self._is_first_line = True
        self._name = ""
        self._data: list[bytes] = []
        self._size = 0

    def feed(self, data: bytes) -> list[ServerEvent]:
        """Return the events that ``data`` completes, in order.

        BadRequestError if a line or an event has more bytes than the limit.
        """
        events: list[ServerEvent] = []
        self.event_ids = []
        text, at = self._rest, 0
        text += data
        # Bytes that were searched before are skipped, since a line may arrive byte by byte.
        while found := _LINE_END.search(text, max(at, self._searched)):
            # A CR at the very end may be the first half of CR LF; the next bytes will show.
            if found.end() == len(text) and found[0] == b"\r":
                break
            event = self._handle_line(bytes(text[at : found.start()]))
            at = found.end()
            if event is not None:
                events.append(event)
                self.event_ids.append(self.last_event_id)
        # The match refers to the buffer, which could not shrink otherwise.
        del found
        del text[:at]
        self._searched = max(0, len(text) - 1)
        if len(text) > self._limit:
            raise BadRequestError("a line of an event stream is too long")
        return events

    def _handle_line(self, line: bytes) -> ServerEvent | None:
        if self._is_first_line:
            line, self._is_first_line = line.removeprefix(BOM_UTF8), False
        if not line:
            return self._finish_event()
        field, _, value = line.partition(b":")
        value = value.removeprefix(b" ")
        if field == b"event":
            self._name = value.decode("utf-8", "replace")
        elif field == b"id" and b"\0" not in value:
            self._next_event_id = value.decode("utf-8", "replace")
        elif field == b"data":
            self._data.append(value)
            self._size += len(value) + 1
        if self._size > self._limit or len(line) > self._limit:
            raise BadRequestError("an event of an event stream is too long")
        return None

    def _finish_event(self) -> ServerEvent | None:
        name, data = self._name or "message", self._data
        self.last_event_id = self._next_event_id
        self._name, self._data, self._size = "", [], 0
        return ServerEvent(name, b"\n".join(data)) if data else None
