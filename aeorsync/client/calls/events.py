"""Receives events from the server as they happen."""

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from typing import Any, ClassVar, Final

import msgspec
from msgspec.structs import replace

from aeorsync.client.batched_iterator import BatchedIterator
from aeorsync.client.call import Backoff, BaseCalls, Query, format_query
from aeorsync.client.model import Event
from aeorsync.errors import (
    DECODE_ERRORS,
    BadRequestError,
    RateLimitedError,
    UnavailableError,
    UnexpectedResponseError,
    UntrustedError,
)
from aeorsync.remote.messages import NOT_A_NODE_HINT, Request
from aeorsync.remote.sse import EVENT_STREAM_HEADERS, EventDecoder
from aeorsync.wire.sync import OMIT_BACKLOG, OMIT_HEADER

CONNECTED: Final = "connected"
"""A client-generated event: no events are missed from this point on."""
DISCONNECTED: Final = "disconnected"
"""A client-generated event: no events arrive until the next `CONNECTED`."""
IDLE_TIMEOUT_S: Final = 20.0
"""Idle timeout for streams from servers without frequent heartbeats
(`wire.headers.HEARTBEAT_HEADER`).

It is one regular heartbeat interval plus a margin."""
_ID_MARKER_KIND: Final = ""
_HIDDEN_BY_DEFAULT: Final = frozenset({_ID_MARKER_KIND, CONNECTED, DISCONNECTED, "heartbeat"})


class EventCalls(BaseCalls):
    """Calls that subscribe to server events."""

    _event_headers: ClassVar[dict[str, str]] = {}

    def events(
        self,
        kinds: Iterable[str] = (),
        prefix: str | None = None,
        last_id: str | None = None,
        *,
        last: int = 0,
        reconnect: bool = True,
    ) -> AsyncGenerator[Event]:
        """Yield server events until the iterator is closed, which any thread may do.

        An interrupted stream resumes where it stopped. No events are missed except
        ``syncs_completed`` and ``syncs_failed``, which the server does not store. If the server
        cannot resume because its database was replaced, a ``reset`` event is yielded regardless of
        ``kinds``. The caller should then list the files again.

        Args:
            kinds: The event types to receive. The default is all except heartbeats. Include
                ``connected`` to get an event for each established connection, after which all
                changes are reported. Include ``disconnected`` to get an event for each lost
                connection or failed reconnect, with the ``reason`` in its payload.
            prefix: Receive only events for paths in this folder. Events without a path are
                excluded.
            last_id: Resume after the event with this ID.
            last: Start with this many past events. Ignored if ``last_id`` is given.
            reconnect: If False, raise an exception when the stream is interrupted.

        Raises:
            UnavailableError: The server was never reached, or the stream was interrupted and is
                not resumed.

        Example:
            >>> for event in client.events(["entries_created"], prefix="/photos"):
            ...     print(event.kind, event.payload.get("entries"))
        """
        wanted_kinds = frozenset([kinds] if isinstance(kinds, str) else kinds)
        query: Query = {
            "events": ",".join(sorted(wanted_kinds - {CONNECTED, DISCONNECTED})) or None,
            "path_prefix": prefix,
            "last": last or None,
        }
        request = Request(
            "GET", f"/system/events{format_query(query)}", headers=self._event_headers
        )
        return BatchedIterator(self._listen(request, wanted_kinds, last_id, reconnect=reconnect))

    async def _listen(
        self,
        request: Request,
        wanted_kinds: frozenset[str] = frozenset(),
        last_id: str | None = None,
        *,
        reconnect: bool = True,
    ) -> AsyncGenerator[list[Event]]:
        """Yield the events of any stream whose request is safe to retry. See `events`."""
        backoff = Backoff()
        while True:
            try:
                async with aclosing(self._stream(request, last_id)) as stream:
                    async for events in stream:
                        last_id, backoff = events[-1].id or last_id, Backoff()
                        if wanted := [
                            event for event in events if _is_wanted(event.kind, wanted_kinds)
                        ]:
                            yield wanted
            except (UnavailableError, RateLimitedError) as error:
                # A captive portal may respond instead of the server for a while.
                may_be_transient = error.is_transient or isinstance(
                    error, UnexpectedResponseError | UntrustedError
                )
                is_permanent = not (may_be_transient and self._has_responded)
                if is_permanent or not reconnect:
                    raise
                if DISCONNECTED in wanted_kinds:
                    yield [Event(last_id or "", DISCONNECTED, 0, {"reason": error.message})]
                await asyncio.sleep(backoff.next(error))

    async def _stream(self, request: Request, last_id: str | None) -> AsyncGenerator[list[Event]]:
        """Yield event batches from one connection, each ending with a marker of the latest ID."""
        fields = {**request.headers, **EVENT_STREAM_HEADERS}
        if last_id is not None:
            fields["Last-Event-ID"] = last_id
        decoder = EventDecoder()
        request = replace(request, headers=fields, idle_s=IDLE_TIMEOUT_S, is_stream=True)
        async with self._connection.exchange(request) as response:
            if "text/event-stream" not in response.headers.get("content-type", ""):
                raise UnavailableError(f"{self.address} sent no event stream: {NOT_A_NODE_HINT}")
            self._has_responded, is_new = True, True
            async for piece in response.pieces:
                found = decoder.feed(piece)
                events = [
                    self._build_event(name, data, event_id)
                    for (name, data), event_id in zip(found, decoder.event_ids, strict=True)
                ]
                if is_new and decoder.last_event_id:
                    events.insert(0, Event(last_id or decoder.last_event_id, CONNECTED, 0, {}))
                    is_new = False
                yield [*events, Event(decoder.last_event_id, _ID_MARKER_KIND, 0, {})]
        raise UnavailableError(f"{self.address} ended its event stream")

    def _build_event(self, name: str, data: bytes, event_id: str) -> Event:
        try:
            event = msgspec.json.decode(data, type=_EventData)
        except DECODE_ERRORS as error:
            raise BadRequestError(f"{self.address} sent a malformed event: {error}") from error
        return Event(event_id, name, event.timestamp, event.payload)


class FolderEventCalls(EventCalls):
    """The events for a synced folder, which reads all changes from ``/sync/diff`` anyway."""

    _event_headers: ClassVar[dict[str, str]] = {OMIT_HEADER: OMIT_BACKLOG}


def _is_wanted(kind: str, wanted_kinds: frozenset[str]) -> bool:
    return (
        (kind in wanted_kinds or kind == "reset")
        if wanted_kinds
        else kind not in _HIDDEN_BY_DEFAULT
    )


class _EventData(msgspec.Struct, frozen=True):
    """The data of an event."""

    timestamp: int = 0
    payload: dict[str, Any] = {}
