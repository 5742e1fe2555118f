"""Follows a live search on the other nodes, which may store content that this node lacks.

Each peer runs the search on its own index, and streams its matches. A peer's matches are dropped
when it cannot be reached, as in a single search.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final

import msgspec

from aeorsync.core import paths
from aeorsync.errors import AeorError
from aeorsync.node.api.files.local_search import MAX_LIVE_RESULTS, Match, NodeSearch, SearchRequest
from aeorsync.node.api.files.subscriptions import Left
from aeorsync.node.api.state.node import Node
from aeorsync.remote.messages import Request
from aeorsync.remote.peer import EVENT_IDLE_TIMEOUT_S, PeerClient, parse_response
from aeorsync.remote.sse import EVENT_STREAM_HEADERS, EventDecoder

_FIRST_RETRY_S: Final = 0.5
_LONGEST_RETRY_S: Final = 60.0


class _MatchEvent(msgspec.Struct):
    payload: Match


class _LeaveEvent(msgspec.Struct):
    payload: Left


class PeerStream:
    """The matches of one peer under one set of rules.

    Attributes:
        matches: The peer's matches, by key.
        is_first_attempt: Whether the first attempt to subscribe has neither succeeded nor failed.
        has_overflowed: Whether the peer has too many matches. This ends the subscription.
    """

    def __init__(self, node: Node, on_change: Callable[[Iterable[bytes]], None]) -> None:
        self._node = node
        self._on_change = on_change
        self._task: asyncio.Task[None] | None = None
        self._source: tuple[str, NodeSearch] | None = None
        self.matches: dict[bytes, Match] = {}
        self.is_first_attempt = True
        self.has_overflowed = False

    def follow(self, address: str, body: NodeSearch) -> None:
        """Subscribe, unless this is done already. Old matches stay until the peer is ready."""
        if self._source != (address, body):
            self.stop()
            self._source = address, body
            self._task = asyncio.create_task(self._run(address, body))

    def stop(self) -> None:
        """End the subscription."""
        if self._task is not None:
            self._task.cancel()

    def replace_matches(self, matches: dict[bytes, Match]) -> None:
        """Replace all matches, and report the paths."""
        old_matches, self.matches = self.matches, matches
        self.is_first_attempt = False
        self._on_change([*old_matches, *matches])

    async def _run(self, address: str, body: NodeSearch) -> None:
        pause_s = _FIRST_RETRY_S
        while not self.has_overflowed:
            received: dict[bytes, Match] = {}
            await self._subscribe_once(address, body, received)
            was_ready = self.matches is received  # the `ready` event installs this dict
            if was_ready:  # the stream worked, and may only need a new token
                pause_s = _FIRST_RETRY_S
            else:
                self.replace_matches({})
                pause_s = min(2 * pause_s, _LONGEST_RETRY_S)
            await asyncio.sleep(pause_s)

    async def _subscribe_once(
        self, address: str, body: NodeSearch, received: dict[bytes, Match]
    ) -> None:
        """Read one stream until it ends or fails. Do nothing if the peer is not active."""
        # New clients, so that subscriptions cannot use up the connections of the sync. A client
        # connects only when it is used, so those of the other peers open no connection.
        remotes = {remote.address: remote for remote in self._node.member.dial_active_peers()}
        try:
            with suppress(AeorError):
                if address in remotes:
                    await self._receive(remotes[address], body, received)
        finally:
            for remote in remotes.values():
                await remote.close()

    async def _receive(
        self, remote: PeerClient, body: NodeSearch, received: dict[bytes, Match]
    ) -> None:
        """Read one stream into ``received``."""
        request = Request(
            "POST",
            "/sync/search",
            msgspec.json.encode(body),
            {**EVENT_STREAM_HEADERS, "Content-Type": "application/json"},
            idle_s=EVENT_IDLE_TIMEOUT_S,
            is_stream=True,
        )
        decoder = EventDecoder()
        async with remote.connection.exchange(request) as response:
            async for piece in response.pieces:
                for kind, data in decoder.feed(piece):
                    self._apply(kind, data, received)
                    if kind == "overflow" or len(received) > MAX_LIVE_RESULTS:
                        self.has_overflowed = True
                        self._on_change(())  # wakes the search, which reports the overflow
                        return

    def _apply(self, kind: str, data: bytes, received: dict[bytes, Match]) -> None:
        self._node.counters.record_update("search", "received", kind)
        if kind == "ready":
            self.replace_matches(received)
        elif kind == "leave":
            left = parse_response("a peer", data, _LeaveEvent).payload
            key = paths.to_key(paths.parse(left.path))
            received.pop(key, None)
            self._on_change([key])
        elif kind in {"enter", "update"}:
            match = parse_response("a peer", data, _MatchEvent).payload
            key = paths.to_key(paths.parse(match.entry.path))
            received[key] = match
            self._on_change([key])


class PeerMatches:
    """The streams of all active peers for one live search."""

    def __init__(self, node: Node, on_change: Callable[[Iterable[bytes]], None]) -> None:
        self._node = node
        self._on_change = on_change
        self._streams: dict[tuple[str, int], PeerStream] = {}  # by address and set of rules

    def __iter__(self) -> Iterator[PeerStream]:
        return iter(list(self._streams.values()))

    def follow(self, request: SearchRequest) -> None:
        """Adjust the streams to the peers that are active now, and to the caller's rules."""
        sources = {
            (remote.address, number): body
            for number, body in enumerate(request.peer_requests())
            for remote in self._node.member.active_peer_clients()
        }
        self._stop_streams(self._streams.keys() - sources.keys())
        for (address, number), body in sources.items():
            name = address, number
            if name not in self._streams:
                self._streams[name] = PeerStream(self._node, self._on_change)
            self._streams[name].follow(address, body)

    def stop(self) -> None:
        """End all streams, and drop their matches."""
        self._stop_streams(list(self._streams))

    def _stop_streams(self, names: Iterable[tuple[str, int]]) -> None:
        for name in names:
            stream = self._streams.pop(name)
            stream.stop()
            stream.replace_matches({})
