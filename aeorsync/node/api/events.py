"""``GET /system/events``: streams file changes to clients as they happen.

File events come from the feed, and an event id is a feed row. A client that reconnects with
``Last-Event-ID`` receives the events that it missed. If the feed does not reach back that far, or
the id is from another database, the client receives a ``reset`` and must list everything
again. The bus only wakes the stream, which then reads the feed. A slow client therefore misses
nothing and uses no extra memory. A client may prefer a ``reset`` to a long backlog, such as the
events of a large move.

A new client may request the most recent events from before it connected. They are read from the
feed, so they survive a restart. They name a deleted path only if the caller's history has it.

Events about sync cycles, tasks and similar activity are not in the feed. They do not advance the
client's position, and a disconnected client misses them.

A caller with rules receives only events about paths that it may read, about the cluster's
addresses, and about the stream itself (greeting, heartbeat, reset). Its event ids are encrypted
(`api.request.positions`).
"""

import re
from collections.abc import AsyncGenerator, Iterable
from dataclasses import dataclass, replace
from itertools import chain, islice
from weakref import WeakKeyDictionary

from starlette.responses import Response

from aeorsync import __version__
from aeorsync.core.paths import ROOT, TreePath, from_key, is_inside, parse, to_key
from aeorsync.errors import BadRequestError
from aeorsync.node.api.file_events import (
    CONFLICT,
    CREATED,
    DELETED,
    FileEvent,
    SharedFeedReader,
    encode_envelope,
    format_event_id,
    read_past_events,
)
from aeorsync.node.api.operations.stats import recent_stats
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.state.transient_events import LinksUsed, TransientEvent
from aeorsync.node.api.sync.diff import omitted_parts
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Routes,
    integer_parameter,
    text_header,
    text_parameter,
)
from aeorsync.node.api.web.sse import (
    KEEPALIVE_HEADER,
    EventStream,
    StreamWatcher,
    format_event,
    format_position,
    keepalive_interval,
    reserve_stream,
)
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change
from aeorsync.node.storage.tree.move_records import winning_version
from aeorsync.node.storage.tree.snapshot_records import is_record_key
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.wire.addresses import ADDRESSES_EVENT
from aeorsync.wire.event_kinds import AEORDB_ONLY_KINDS, AEORDB_ONLY_PREFIXES, EVENT_KINDS
from aeorsync.wire.peers import Heartbeat
from aeorsync.wire.sync import OMIT_BACKLOG, OMIT_HEADER

_EVENT_ID_PATTERN = re.compile(r"([0-9]{1,18})-([0-9a-f]{1,16})\Z")
"""Matches an event id: a feed row and the epoch that assigned it (`Repository.epoch`)."""
MAX_PAST_EVENTS = 500
"""Maximum number of past events that a client may request."""
MAX_BACKLOG = 6000
"""Maximum number of waiting changes that a client with `OMIT_BACKLOG` receives. It exceeds two
commits of a synced folder, because a ``reset`` interrupts that folder's upload."""
_FEED_KIND_PREFIXES = ("entries_", "conflicts_", "versions_")
_LOST_POSITION = -1
"""Stands for a position that is not in the feed."""
_feed_readers: WeakKeyDictionary[Bus[Committed], SharedFeedReader] = WeakKeyDictionary()

routes = Routes()


@dataclass(frozen=True, slots=True)
class _EventFilter:
    """Selects the events that a client requested and may receive."""

    kinds: frozenset[str] | None  # types of events; None for all
    folder: TreePath | None  # only events about paths in this folder; None for all events
    positions: FeedPositions  # encrypts event ids for the caller, and has its access

    @classmethod
    def read(cls, call: Call) -> _EventFilter:
        """Parse the filter of a request. Reject a filter that can never match."""
        query = call.query
        kinds = query.text("events")
        prefix = query.text("path_prefix")
        types = None if kinds is None else frozenset(map(_validate_event_type, kinds.split(",")))
        positions = permissions.feed_positions_for(call)
        if not prefix:
            return cls(types, None, positions)
        folder = parse(prefix)
        return cls(types, folder, replace(positions, folders=(folder,)))

    @property
    def is_unrestricted(self) -> bool:
        """Whether the caller has no rules."""
        return self.positions.access.is_unrestricted

    def accepts(self, kind: str) -> bool:
        """Whether the client requested events of this type."""
        return self.kinds is None or kind in self.kinds

    @property
    def needs_feed(self) -> bool:
        """Whether the client requested any type of event that comes from the feed."""
        if self.kinds is None:
            return True
        return any(kind.startswith(_FEED_KIND_PREFIXES) for kind in self.kinds)

    def accepts_pathless(self, kind: str) -> bool:
        """Whether the client requested events of this type, which has no path."""
        return self.folder is None and self.accepts(kind)

    def accepts_row(self, row: Change) -> bool:
        """Whether the client may receive an event for this feed row."""
        if is_system_key(row.key):
            return self.folder in {None, ROOT} and is_record_key(row.key) and self.is_unrestricted
        kinds = (CREATED, CONFLICT) if row.now else (DELETED,)
        return any(map(self.accepts, kinds)) and self.accepts_path(from_key(row.key))

    def filter_event(self, event: FileEvent) -> bytes | None:
        """Return an event with only the client's paths, or None if there are none."""
        if not self.accepts(event.kind):
            return None
        if self.is_unrestricted and self.folder in {None, ROOT}:
            return event.serialized
        event_id = self.event_id(event.seq, event.epoch)
        root = (
            "" if event.head is None else self.positions.position_at_head(event.head, event.epoch)
        )
        data = event.encode_filtered(
            self.accepts_path, self.positions.access.may_know_exists, event_id, root
        )
        return None if data is None else format_event(event.kind, data, event_id)

    def event_id(self, seq: int, epoch: int) -> str:
        """Return the event id for a row of the feed."""
        return (
            format_event_id(seq, epoch)
            if self.is_unrestricted
            else self.positions.encrypt_row(seq, epoch)
        )

    def resume_position(self, repository: Repository, text: str) -> int:
        """Return the feed row of an event id, or `_LOST_POSITION` if it cannot be resumed."""
        position = (
            _split_event_id(text) if self.is_unrestricted else self.positions.decrypt_row(text)
        )
        if position is None:
            return _LOST_POSITION
        seq, epoch = position
        return seq if repository.has_feed_since(epoch, seq) else _LOST_POSITION

    def accepts_path(self, path: TreePath) -> bool:
        """Whether the client requested events about a path and may receive them."""
        is_in_folder = self.folder is None or is_inside(path, self.folder)
        return is_in_folder and self.positions.access.may_read(path)


@dataclass(frozen=True, slots=True)
class _ReplayFilter(_EventFilter):
    """Selects past events for a caller from whom a part of the history is hidden."""

    view: View
    start: int  # the row at which the stream starts

    def event_id(self, seq: int, epoch: int) -> str:
        """Return an id that cannot be used to resume in the hidden past."""
        return self.positions.encrypt_row(max(seq, self.start), epoch)

    def accepts_path(self, path: TreePath) -> bool:
        """Also require that the path exists, or that the caller's history has its deletion."""
        if not _EventFilter.accepts_path(self, path):
            return False
        last = winning_version(self.view, to_key(path))
        if last is None or last.is_purge:
            return False
        access = self.positions.access
        return not last.deleted or access.history_includes(path, last.updated, last.created)


@routes.add(
    "GET",
    "/system/events",
    access=Audience.USER,
    media=("text/event-stream",),
    is_event_source=True,
    response_headers=(KEEPALIVE_HEADER,),
    parameters=(
        KEEPALIVE_HEADER,
        text_parameter("events", "Comma-separated event types to receive."),
        text_parameter("path_prefix", "Receive only events about paths in this folder."),
        integer_parameter(
            "last",
            "Number of past events to send first. Ignored when resuming after an event id.",
            minimum=0,
            maximum=MAX_PAST_EVENTS,
        ),
        text_header(
            OMIT_HEADER,
            f"`{OMIT_BACKLOG}` replaces more than {MAX_BACKLOG} waiting changes with a `reset`.",
        ),
        text_parameter("last_event_id", "The same as the `Last-Event-ID` header."),
        text_header("Last-Event-ID", "Id of the last event received, to resume after it."),
    ),
)
async def stream_events(call: Call) -> Response:
    """Stream file changes as server-sent events."""
    reserve_stream(call)
    permissions.require_login(call)
    query = call.query
    event_filter = _EventFilter.read(call)
    if event_filter.folder is not None and "*" in event_filter.folder:
        await blocking.run(_require_folder, call, event_filter.folder)
    # Some `EventSource` libraries send the last event id as a parameter, in either spelling.
    stated = (query.text(name) for name in ("last_event_id", "lastEventId"))
    since = call.request.headers.get("last-event-id") or next(filter(None, stated), None)
    position = (
        None
        if since is None
        else await blocking.run(event_filter.resume_position, call.node.repository, since)
    )
    past = min(query.integer("last", 0, 0) or 0, MAX_PAST_EVENTS) if position is None else 0
    return EventStream(
        _generate_events(call, event_filter, position, past), keepalive_interval(call)
    )


def _validate_event_type(text: str) -> str:
    """Validate and return an event type."""
    kind = text.strip()
    if (
        kind
        and kind not in (*EVENT_KINDS, *AEORDB_ONLY_KINDS)
        and not kind.startswith(AEORDB_ONLY_PREFIXES)
    ):
        known = ", ".join(EVENT_KINDS)
        raise BadRequestError(f"unknown event type {kind[:40]!r}; the valid types are {known}")
    return kind


def _require_folder(call: Call, folder: TreePath) -> None:
    """Reject a glob pattern given as the folder, since it would never match. Blocking."""
    with call.node.repository.view() as view:
        exists = view.exists(folder)
    if not (exists and call.caller.access.may_know_exists(folder)):
        raise BadRequestError(
            f"path_prefix must be a folder, not a pattern like {folder[:80]!r}; POST /query "
            "accepts patterns"
        )


def _split_event_id(text: str) -> tuple[int, int] | None:
    """Parse an event id into its row and epoch. Return None if it is malformed."""
    match = _EVENT_ID_PATTERN.match(text)
    return None if match is None else (int(match[1]), int(match[2], 16))


async def _generate_events(
    call: Call, event_filter: _EventFilter, position: int | None, past: int
) -> AsyncGenerator[bytes]:
    # Listen first, then read the head, so that no commit between the two is missed.
    with call.node.bus.listen(limit=1) as listener:
        watch = StreamWatcher(call, listener)
        reader = _EventProducer(call, event_filter, position)
        yield reader.initial_event()
        for event in (
            [reader.reset_event()]
            if position == _LOST_POSITION
            else await reader.past_events(past)
        ):
            yield event
        while (wakeup := await watch.next_wakeup(waits=not reader.is_behind)) is not None:
            events = chain(
                await reader.read_file_events(),
                reader.sync_cycle_events(),
                reader.transient_events(),
            )
            if not await watch.may_send():
                return
            for event in events:
                yield event
            if wakeup.keepalive is not None:
                yield wakeup.keepalive
            if wakeup.heartbeat is not None:
                yield reader.heartbeat_event(wakeup.heartbeat)
                for event in await reader.metrics_events():
                    yield event


class _EventProducer:
    """Produces the events for one client and tracks its position in the feed."""

    def __init__(self, call: Call, event_filter: _EventFilter, position: int | None) -> None:
        node = self._node = call.node
        self._is_unrestricted_root = call.caller.is_root and call.caller.access.is_unrestricted
        self._filter = event_filter
        self._omits_backlog = OMIT_BACKLOG in omitted_parts(call)
        self._counted_seq = 0  # the row up to which the backlog is known to be short
        if node.bus not in _feed_readers:
            _feed_readers[node.bus] = SharedFeedReader(node.repository, node.wall)
        self._feed = _feed_readers[node.bus]
        self._last_cycle = node.sync_stats.last_event_number
        self._last_transient = node.transient_events.last_number
        # `_LOST_POSITION` stays until the reset, so a client that has only the greeting is still
        # lost.
        self._position = node.repository.head.seq if position is None else position

    def initial_event(self) -> bytes:
        """Return the first event, or a comment with the position if it is filtered out."""
        if not self._filter.accepts_pathless("server_ready"):
            return format_position(self._current_event_id())
        now_ms, started_ms = self._node.wall.now_ms(), self._node.started_ms
        payload = {
            "status": "ready",
            "version": __version__,
            "startup_time": started_ms,
            "uptime_ms": max(0, now_ms - started_ms),
        }
        return self._format("server_ready", now_ms, payload)

    async def past_events(self, count: int) -> list[bytes]:
        """Return the last events before the client's position, oldest first, and the position."""
        if not count:
            return []
        events = await blocking.run(self._read_past_events, count)
        return [*reversed(events), format_position(self._current_event_id())]

    def _read_past_events(self, count: int) -> list[bytes]:
        repository = self._node.repository
        wanted = self._filter
        access = wanted.positions.access
        start = self._position
        with repository.view() as view:
            if access.has_denials or any(grant.shares for grant in access.alternatives):
                wanted = _ReplayFilter(wanted.kinds, wanted.folder, wanted.positions, view, start)
            events = read_past_events(
                repository, view, start, wanted.accepts_row, wanted.filter_event
            )
            return list(islice(events, count))

    @property
    def is_behind(self) -> bool:
        """Whether the feed has unread rows."""
        return self._position < self._node.repository.head.seq

    async def read_file_events(self) -> Iterable[bytes]:
        """Read the next page of the feed and return its events for the client.

        Each event is serialized only when it is sent, so a slow client uses no extra memory.
        """
        if await self._skip_unwanted_rows():
            if not self.is_behind:
                return ()
            page = await self._feed.page(self._position)
            if page is not None:
                self._position = page.end
                return filter(None, map(self._filter.filter_event, page.events))
        return (self.reset_event(),)

    async def _skip_unwanted_rows(self) -> bool:
        """Pass over rows without events for the client. Return False if it needs a ``reset``."""
        head_seq = self._node.repository.head.seq
        uncounted = head_seq - max(self._position, self._counted_seq)
        if not self._filter.needs_feed:
            self._position = head_seq
        elif self._omits_backlog and uncounted > MAX_BACKLOG:
            backlog = await blocking.run(self._read_backlog, head_seq)
            if backlog is None:
                return False
            self._counted_seq = head_seq
            self._position = backlog[0].seq - 1 if backlog else head_seq
        return True

    def _read_backlog(self, head_seq: int) -> list[Change] | None:
        """Return the client's unread rows; None if some are lost or there are too many. Blocking.

        Rows that the client may not see do not count, because a ``reset`` would reveal them.
        """
        backlog: list[Change] = []
        after = self._position
        while after < head_seq:
            rows = self._node.repository.changes(after, min(MAX_BACKLOG, head_seq - after))
            backlog += filter(self._filter.accepts_row, rows)
            if not rows or rows[0].seq != after + 1 or len(backlog) > MAX_BACKLOG:
                return None
            after = rows[-1].seq
        return backlog

    def sync_cycle_events(self) -> list[bytes]:
        """Return events about the sync cycles that ended since the last call."""
        after, self._last_cycle = self._last_cycle, self._node.sync_stats.last_event_number
        if after == self._last_cycle or not self._filter.is_unrestricted:
            return []
        return [
            self._format(event.kind, event.at_ms, event.payload)
            for event in self._node.sync_stats.events
            if event.number > after and self._filter.accepts_pathless(event.kind)
        ]

    def transient_events(self) -> list[bytes]:
        """Return the transient events since the last call that the client may receive."""
        found = self._node.transient_events.events_after(self._last_transient)
        self._last_transient = self._node.transient_events.last_number
        return [
            self._format(one.kind, one.at_ms, one.payload)
            for one in found
            if self._may_receive(one)
        ]

    def _may_receive(self, one: TransientEvent) -> bool:
        """Whether the client may receive a transient event. Most require full root."""
        if one.kind == ADDRESSES_EVENT:
            # A synced folder needs it in the same stream as the events of its path.
            is_named = one.kind in (self._filter.kinds or ())
            return is_named or self._filter.accepts_pathless(one.kind)
        if isinstance(one.payload, LinksUsed):
            return self._filter.accepts(one.kind) and self._filter.accepts_path(
                one.payload.links[0].path
            )
        return self._is_unrestricted_root and self._filter.accepts_pathless(one.kind)

    async def metrics_events(self) -> list[bytes]:
        """Return an event with the node's statistics, only for root without rules."""
        if not (self._is_unrestricted_root and self._filter.accepts_pathless("metrics")):
            return []
        stats = await recent_stats(self._node)
        return [self._format("metrics", self._node.wall.now_ms(), stats)]

    def _current_event_id(self) -> str:
        return self._filter.event_id(self._position, self._node.repository.epoch)

    def reset_event(self) -> bytes:
        """Skip to the end of the feed and return a ``reset`` event, which no filter hides."""
        self._position = self._node.repository.head.seq
        reason = "missed events are no longer available; list everything again"
        return self._format("reset", self._node.wall.now_ms(), {"reason": reason})

    def heartbeat_event(self, heartbeat: Heartbeat) -> bytes:
        """Return the heartbeat, or a comment with the position if it is filtered out."""
        if not self._filter.accepts_pathless("heartbeat"):
            return format_position(self._current_event_id())
        return self._format("heartbeat", heartbeat.clock.construct_time, heartbeat)

    def _format(self, kind: str, now_ms: int, payload: object) -> bytes:
        return format_event(
            kind,
            encode_envelope(kind, self._current_event_id(), now_ms, payload),
            self._current_event_id(),
        )
