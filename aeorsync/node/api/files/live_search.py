"""Live searches: event streams that report the results of a search, and then changes to them.

The events are those of a live query. The index keeps no past states, so the node remembers a
digest of each result that it has sent, and a client that reconnects starts over. The index and the
peers name the paths that have changed, and only those are checked again. Event ids count the
events of the connection, so they reveal nothing about hidden files.
"""

import asyncio
import sqlite3
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

import msgspec
from blake3 import blake3
from starlette.responses import Response

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import from_key
from aeorsync.core.private.layout import KDF_FILE, SUFFIX
from aeorsync.errors import BadRequestError, OverloadedError, UnavailableError
from aeorsync.node.api.files.local_search import (
    MAX_LIVE_RESULTS,
    Match,
    SearchRequest,
    current_match,
    localize_match,
    may_find,
)
from aeorsync.node.api.files.peer_matches import PeerMatches
from aeorsync.node.api.files.subscriptions import (
    OVERLOAD_PAUSE_S,
    RESET_REASON,
    Left,
    format_change,
)
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.api.web.sse import (
    EventStream,
    StreamWatcher,
    format_position,
    keepalive_interval,
    reserve_stream,
)
from aeorsync.node.search.changes import MAX_CHANGES, IndexChanges
from aeorsync.node.search.finder import Finder, SearchCursor
from aeorsync.node.search.service import SearchService
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.concurrency.task_group import loop_time

MIN_STEP_INTERVAL_S: Final = 0.1
"""Minimum seconds between two checks of changed paths."""
PEER_WAIT_S: Final = 5.0
"""Seconds for which a silent peer delays ``ready``."""
# Estimated memory for each result.
_SENT_RESULT_BYTES: Final = 400
_PEER_MATCH_BYTES: Final = 2000
_PRIVATE_STORE_MARK: Final = f"{SUFFIX}\0{KDF_FILE}".encode()
"""The end of the key of the file that makes a folder the store of a private folder."""

type Results = dict[bytes, Match | None]
"""The current match of some paths, by key. None means that the path does not match."""


class _SentResult(NamedTuple):
    """What the node remembers of a result that the client has."""

    digest: bytes
    entry_type: int  # for the ``leave`` event


class _TooManyResultsError(BadRequestError):
    def __init__(self) -> None:
        super().__init__(
            f"a live search is limited to {MAX_LIVE_RESULTS} results: add a word or set a folder"
        )


class LiveSearch:
    """Produces the events for one client, which may be another node.

    ``nodes`` is as in `GET /search`, or empty for the default. For a peer, ``peer_access``
    returns the permissions of the search, and the stream ends if the peer's token changes.
    """

    def __init__(
        self,
        call: Call,
        index: SearchService,
        request: SearchRequest,
        nodes: str,
        peer_access: Callable[[], Access] | None = None,
    ) -> None:
        self._call = call
        self._node = call.node
        self._index = index
        self._request = request
        self._nodes = nodes
        self._peer_access = peer_access
        self._peers = PeerMatches(
            call.node, lambda keys: self._queue_changes(IndexChanges(set(keys)))
        )
        self._changes = IndexChanges(needs_full_search=True)
        self._sent: dict[bytes, _SentResult] = {}  # by key
        self._event_count = 0
        self._reserved_bytes = 0
        self._wake: Callable[[], None] = lambda: None

    async def open(self) -> Response:
        """Return the stream."""
        reserve_stream(self._call)
        await self._index.prepare()
        return EventStream(self._generate_events(), keepalive_interval(self._call))

    async def check_result_limit(self) -> None:
        """Refuse a search that has too many results on this node alone."""
        await self._index.prepare()
        query = self._request.index_query(self._node)
        read = partial(self._index.read, lambda index: _all_keys(Finder(index, query)))
        await self._node.limits.walks.run(read, self._call.memory.owner)

    def _queue_changes(self, changes: IndexChanges) -> None:
        self._changes.merge(changes)
        self._wake()

    async def _generate_events(self) -> AsyncGenerator[bytes]:
        # After a temporary failure the stream ends, and the client subscribes again.
        with (
            suppress(UnavailableError, OverloadedError),
            self._node.counters.subscription("search"),
            self._node.bus.listen(limit=1) as listener,
            self._index.watch(self._queue_changes),
        ):
            self._wake = listener.wake
            watch = StreamWatcher(self._call, listener, follows_rules=self._peer_access is None)
            is_ready = False
            ready_deadline = loop_time() + PEER_WAIT_S
            self._node.bus.wake_at(loop_time() + PEER_WAIT_S, listener)
            try:
                if self._call.request.headers.get("last-event-id"):
                    yield self._format("reset", {"reason": RESET_REASON})
                while (wakeup := await watch.next_wakeup()) is not None:
                    self._apply_access(watch.access)
                    self._follow_peers()
                    awaits_peers = any(stream.is_first_attempt for stream in self._peers)
                    has_changes = bool(self._changes)
                    began = loop_time()
                    results = await self._check_changes()
                    if not await watch.may_send():
                        return
                    have_rules_changed = self._apply_access(watch.access)
                    if have_rules_changed:
                        continue  # the results were read under the old rules
                    if events := self._events(results):
                        self._node.counters.record_update_latency("search", loop_time() - began)
                        yield events
                    if not is_ready and (not awaits_peers or began >= ready_deadline):
                        is_ready = True
                        yield self._format("ready", {})
                    if wakeup.keepalive is not None:
                        yield wakeup.keepalive
                    if wakeup.heartbeat is not None:
                        yield format_position(str(self._event_count))
                    if has_changes:
                        await asyncio.sleep(MIN_STEP_INTERVAL_S)
            except _TooManyResultsError as error:
                yield self._format("overflow", {"reason": error.message})
            finally:
                self._peers.stop()

    def _apply_access(self, caller_access: Access) -> bool:
        """Continue under the caller's current rules. Return whether they have changed."""
        access = caller_access if self._peer_access is None else self._peer_access()
        if access.digest == self._request.access.digest:
            return False
        self._request = replace(self._request, access=access)
        self._queue_changes(IndexChanges(needs_full_search=True))
        return True

    def _follow_peers(self) -> None:
        """Start or stop the search on the peers. The default can change while a stream is open."""
        default_nodes = "all" if self._node.repository.placement.is_limited else "own"
        if (self._nodes or default_nodes) == "all":
            self._peers.follow(self._request)
        else:
            self._peers.stop()
        if any(stream.has_overflowed for stream in self._peers):
            raise _TooManyResultsError

    async def _check_changes(self) -> Results:
        """Return the current matches of the paths that may have changed."""
        if not self._changes:
            return {}
        changes, self._changes = self._changes, IndexChanges()
        peer_matches = [stream.matches.copy() for stream in self._peers]
        read = partial(self._index.read, partial(self._read_results, changes, peer_matches))
        results = await self._run_when_admitted(read)
        if results is None:  # the index is being created
            await self._index.prepare()
            self._queue_changes(changes)
            return {}
        return results

    async def _run_when_admitted(self, read: Callable[[], Results | None]) -> Results | None:
        """Run a read, and retry for as long as the caller has too many long requests.

        One change wakes all searches of a caller, which may be more than it can queue.
        """
        while True:
            with suppress(OverloadedError):
                return await self._node.limits.walks.run(read, self._call.memory.owner)
            await asyncio.sleep(OVERLOAD_PAUSE_S)

    def _read_results(
        self,
        changes: IndexChanges,
        peer_matches: list[dict[bytes, Match]],
        index: sqlite3.Connection,
    ) -> Results:
        finder = Finder(index, self._request.index_query(self._node))
        keys = changes.keys | finder.keys_with_texts(changes.texts, MAX_CHANGES + 1)
        changes_privacy = any(key.endswith(_PRIVATE_STORE_MARK) for key in keys)
        if changes.needs_full_search or changes_privacy or len(keys) > MAX_CHANGES:
            # Check every path that matches here or on a peer, and every result of the client.
            keys = {*_all_keys(finder), *self._sent}.union(*peer_matches)
        results: Results = {}
        with self._node.repository.view() as view:
            for key in sorted(keys):
                match = self._local_match(view, finder, key)
                if match is None and self._awaits_text(view, finder, key):
                    continue  # an edited file must not leave only to enter again
                results[key] = match or self._peer_match(view, peer_matches, key)
        return results

    def _local_match(self, view: View, finder: Finder, key: bytes) -> Match | None:
        indexed = finder.match_key(key)
        if indexed is None:
            return None
        return current_match(self._node, view, self._request.access, indexed, finder)

    def _awaits_text(self, view: View, finder: Finder, key: bytes) -> bool:
        """Whether a result that the client has is about to be indexed again."""
        if key not in self._sent or not may_find(self._node, self._request.access, key, "content"):
            return False
        visible = view.visible_at(from_key(key))
        return visible is not None and finder.is_text_pending(key, visible.winner.content.hash)

    def _peer_match(
        self, view: View, peer_matches: Iterable[dict[bytes, Match]], key: bytes
    ) -> Match | None:
        for matches in peer_matches:
            if key in matches:
                return localize_match(self._node, view, self._request.access, matches[key])
        return None

    def _events(self, results: Results) -> bytes:
        """Return the events that bring the client's results up to date, departures first."""
        events = []
        for key, match in results.items():
            if match is None and key in self._sent:
                sent = self._sent.pop(key)
                events.append(self._format("leave", Left(from_key(key), sent.entry_type)))
        for key, match in results.items():
            if match is None:
                continue
            digest = blake3(msgspec.json.encode(match)).digest()
            current = _SentResult(digest, match.entry.entry_type)
            if self._sent.get(key) != current:
                events.append(self._format("update" if key in self._sent else "enter", match))
                self._sent[key] = current
        if len(self._sent) > MAX_LIVE_RESULTS:
            raise _TooManyResultsError
        self._reserve_memory()
        return b"".join(events)

    def _reserve_memory(self) -> None:
        peer_match_count = sum(len(stream.matches) for stream in self._peers)
        needed = len(self._sent) * _SENT_RESULT_BYTES + peer_match_count * _PEER_MATCH_BYTES
        if needed > self._reserved_bytes:
            self._call.memory.reserve(needed - self._reserved_bytes)
            self._reserved_bytes = needed

    def _format(self, kind: str, payload: object) -> bytes:
        self._event_count += 1
        return format_change(self._node, "search", kind, str(self._event_count), payload)


def _all_keys(finder: Finder) -> list[bytes]:
    matches, _ = finder.find_page(SearchCursor(), MAX_LIVE_RESULTS + 1)
    if len(matches) > MAX_LIVE_RESULTS:
        raise _TooManyResultsError
    return [match.key for match in matches]
