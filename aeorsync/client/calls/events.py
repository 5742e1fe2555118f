"""Receives events from the server as they happen."""

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from aeorsync.client.call import Backoff, Caller, Query, print_query
from aeorsync.client.flow import Flow
from aeorsync.client.model import Event
from aeorsync.errors import (
    UNREADABLE,
    BadRequestError,
    FailedError,
    RateLimitedError,
    UnavailableError,
    UntrustedError,
)
from aeorsync.remote.messages import STRANGER, Request
from aeorsync.remote.sse import LISTENS, EventDecoder

CONNECTED: Final = "connected"
"""An event of ours: from here on nothing is missed."""
DISCONNECTED: Final = "disconnected"
"""An event of ours: from here on nothing is told, until the next `CONNECTED`."""
SILENCE_S: Final = 20.0
"""Longest silence of a stream whose server promises less than it does (`wire.headers.PULSE`): a
heartbeat, and then some."""
_MARK: Final = ""
_QUIET: Final = frozenset({_MARK, CONNECTED, DISCONNECTED, "heartbeat"})


class EventCalls(Caller):
    """Hear what happens."""

    def events(
        self,
        kinds: Iterable[str] = (),
        prefix: str | None = None,
        last_id: str | None = None,
        *,
        last: int = 0,
        reconnect: bool = True,
    ) -> AsyncGenerator[Event, None]:
        """Listen for ever; close the iterator to stop, from any thread.

        A stream that breaks is taken up again where it was, so nothing is missed but
        ``syncs_completed`` and ``syncs_failed``, which the server does not keep. Where it cannot
        go on there (its database was replaced), an event ``reset`` says so, whatever ``kinds``
        are asked for: list again.

        Args:
            kinds: Which events; none for all but heartbeats. With ``connected`` among them, each
                connection that was made is one, too: what happens from there on will be told.
                With ``disconnected``, so is each that was lost, or could not be made again; its
                payload has the ``reason``.
            prefix: Only what lies in this folder, and nothing that has no path.
            last_id: Go on after this event.
            last: Begin with so many past events; ignored with ``last_id``.
            reconnect: False: raise when the stream breaks.

        Raises:
            UnavailableError: The server was never reached, or the stream broke and is not to be
                taken up again.

        Example:
            >>> for event in client.events(["entries_created"], prefix="/photos"):
            ...     print(event.kind, event.payload.get("entries"))
        """
        words = frozenset([kinds] if isinstance(kinds, str) else kinds)
        asked: Query = {
            "events": ",".join(sorted(words - {CONNECTED, DISCONNECTED})) or None,
            "path_prefix": prefix,
            "last": last or None,
        }
        request = Request("GET", f"/system/events{print_query(asked)}")
        return Flow(self._listen(request, words, last_id, reconnect=reconnect))

    async def _listen(
        self,
        request: Request,
        words: frozenset[str] = frozenset(),
        last_id: str | None = None,
        *,
        reconnect: bool = True,
    ) -> AsyncGenerator[list[Event], None]:
        """Yield the events of any stream, whose request may be repeated; see `events`."""
        pauses = Backoff()
        while True:
            try:
                async with aclosing(self._stream(request, last_id)) as stream:
                    async for events in stream:
                        last_id, pauses = events[-1].id or last_id, Backoff()
                        if told := [event for event in events if _is_wanted(event.kind, words)]:
                            yield told
            except (UnavailableError, RateLimitedError) as error:
                # The login page of a network may answer in the server's place for a while.
                may_pass = error.is_passing or isinstance(error, FailedError | UntrustedError)
                is_hopeless = not (may_pass and self._was_there)
                if is_hopeless or not reconnect:
                    raise
                if DISCONNECTED in words:
                    yield [Event(last_id or "", DISCONNECTED, 0, {"reason": error.message})]
                await asyncio.sleep(pauses.next(error))

    async def _stream(
        self, request: Request, last_id: str | None
    ) -> AsyncGenerator[list[Event], None]:
        """Yield the events of one connection; the last of each time only carries the latest id."""
        fields = {**request.headers, **LISTENS}
        if last_id is not None:
            fields["Last-Event-ID"] = last_id
        decoder = EventDecoder()
        request = replace(request, headers=fields, idle_s=SILENCE_S, is_stream=True)
        async with self._connection.exchange(request) as answer:
            if "text/event-stream" not in answer.headers.get("content-type", ""):
                raise UnavailableError(f"{self.address} sent no event stream: {STRANGER}")
            self._was_there, is_new = True, True
            async for piece in answer.pieces:
                found = decoder.feed(piece)
                events = [
                    self._event(name, data, mark)
                    for (name, data), mark in zip(found, decoder.marks, strict=True)
                ]
                if is_new and decoder.mark:
                    events.insert(0, Event(last_id or decoder.mark, CONNECTED, 0, {}))
                    is_new = False
                yield [*events, Event(decoder.mark, _MARK, 0, {})]
        raise UnavailableError(f"{self.address} ended its event stream")

    def _event(self, name: str, data: bytes, mark: str) -> Event:
        try:
            event = msgspec.json.decode(data, type=_EventData)
        except UNREADABLE as error:
            raise BadRequestError(f"{self.address} sent a broken event: {error}") from error
        return Event(mark, name, event.timestamp, event.payload)


def _is_wanted(kind: str, words: frozenset[str]) -> bool:
    return (kind in words or kind == "reset") if words else kind not in _QUIET


class _EventData(msgspec.Struct, frozen=True):
    """The data of an event."""

    timestamp: int = 0
    payload: dict[str, Any] = {}
