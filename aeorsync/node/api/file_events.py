"""Converts feed rows to events for clients.

    feed row                       event
    --------                       -----
    a path was written             entries_created, even if it existed before
      ... and is in conflict       conflicts_created, before the other event
    a path was deleted             entries_deleted
    a path was moved               both; the deletion has ``moved_to``
    a snapshot or fork was made    versions_created; before a restore also versions_restored
      ... was deleted              versions_deleted; by a promotion versions_promoted
      ... was renamed or written   no event
    other system records           no event

Consecutive rows of the same type form one event, or several if the line would be too long. An
event has the number of its last row, so a client that has received it has everything up to that
number.

``conflicts_created`` has the number of the preceding event, so that a client that resumes from
there receives duplicates rather than missing an event. For the same reason, if one row produces
two events, the first has the number of the preceding row.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import groupby, islice

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.batches import split_into_batches
from aeorsync.core.encoders import encode_json
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.versions import Version, kind_name
from aeorsync.node.api.web.sse import format_event
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change, Head
from aeorsync.node.storage.tree.move_records import moved_to
from aeorsync.node.storage.tree.snapshot_records import (
    SNAPSHOTS,
    Fork,
    ReadContent,
    Snapshot,
    is_record_key,
    read_record,
)
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.wire.event_kinds import MAX_EVENT_LIST_SIZE

PAGE_ROWS = 500
_MAX_CACHED_PAGES = 64
_MAX_CACHED_ROWS = 4 * PAGE_ROWS
"""Maximum number of pages, and of rows in all pages, cached for streams at the same position. Rows
are limited because a client that was away for long reads full pages that no other stream needs."""
CREATED = "entries_created"
DELETED = "entries_deleted"
CONFLICT = "conflicts_created"
MAX_PAST_ROWS = 10 * PAGE_ROWS
"""Number of rows at the end of the feed that are searched for past events."""
MAX_PATHS_SEARCHED = 1000
"""Maximum number of paths in a folder that are searched for one visible to the client."""
_SNAPSHOTS = to_key(SNAPSHOTS)


class EventEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """One entry in an event. Only the path is always present.

    Attributes:
        path: Path of the entry.
        entry_type: ``file``, ``directory`` or ``symlink``.
        content_type: Media type of a file.
        size: Size in bytes.
        hash: BLAKE3 of the whole content, in hex. Empty for a folder.
        created_at: Milliseconds since the Unix epoch.
        updated_at: Milliseconds since the Unix epoch.
        mode: Permission bits for a local copy, as three octal digits. Absent for a symlink.
        moved_to: For a deletion caused by a move, the new path, if the stream includes it.
    """

    path: TreePath
    entry_type: str | UnsetType = UNSET
    content_type: str | UnsetType | None = UNSET
    size: int | UnsetType = UNSET
    hash: str | UnsetType = UNSET
    created_at: int | UnsetType = UNSET
    updated_at: int | UnsetType = UNSET
    mode: str | UnsetType = UNSET
    moved_to: TreePath | UnsetType = UNSET


class EntriesPayload(msgspec.Struct, frozen=True, omit_defaults=True):
    """The payload of an event about paths.

    Attributes:
        entries: The affected entries.
        root_hash: The ``root_hash`` that ``POST /sync/diff`` returns after these changes. A client
            at that position already has them. Absent if there are already later changes.
    """

    entries: tuple[EventEntry, ...]
    root_hash: str = ""


class EventVersion(msgspec.Struct, frozen=True, omit_defaults=True):
    """One snapshot or fork in an event.

    Attributes:
        name: Name of the snapshot or fork.
        version_type: ``snapshot`` or ``fork``.
        root_hash: Root hash of its tree. For a fork, the tree that it started from.
        id: Its id. Absent in ``versions_restored``.
        created_at: Milliseconds since the Unix epoch. Absent in ``versions_restored``.
    """

    name: str
    version_type: str
    root_hash: str
    id: str | UnsetType = UNSET
    created_at: int | UnsetType = UNSET


class VersionsPayload(msgspec.Struct, frozen=True):
    """The payload of an event about snapshots or forks."""

    versions: tuple[EventVersion, ...]


class EventEnvelope(msgspec.Struct, frozen=True):
    """The data of an event.

    Attributes:
        event_id: The same as the ``id`` of the event, to resume after it.
        event_type: Type of the event.
        timestamp: When the event was made, in milliseconds since the Unix epoch.
        user_id: Always ``system``: the feed does not record users.
        payload: Data of the event; its type depends on ``event_type``.
    """

    event_id: str
    event_type: str
    timestamp: int
    user_id: str
    payload: object


def format_event_id(seq: int, epoch: int) -> str:
    """Return the event id for a row of the feed and the epoch in which it was numbered."""
    return f"{seq}-{epoch:x}"


def encode_envelope(kind: str, event_id: str, now_ms: int, payload: object) -> bytes:
    """Return the data of an event, on one line."""
    return encode_json(EventEnvelope(event_id, kind, now_ms, "system", payload))


@dataclass(frozen=True)
class FileEvent:
    """One event about paths."""

    seq: int  # row of the feed that the client has reached once it has this event
    epoch: int  # epoch in which the rows were numbered
    kind: str
    # When the feed was read, in milliseconds since the Unix epoch. A past event has the time of
    # the change.
    now_ms: int
    # The paths it is about; empty for an event about snapshots and forks.
    entries: tuple[EventEntry, ...] = ()
    versions: tuple[EventVersion, ...] = ()  # the snapshots and forks it is about
    # For files in conflict with a folder of the same path: paths in that folder.
    inside: Mapping[TreePath, tuple[TreePath, ...]] = field(default_factory=dict)
    head: Head | None = None  # the head after these changes; None if there are later ones

    @cached_property
    def serialized(self) -> bytes:
        """The serialized event, cached for all streams."""
        root = "" if self.head is None else self.head.root.hex()
        payload = (
            VersionsPayload(self.versions) if self.versions else EntriesPayload(self.entries, root)
        )
        data = encode_envelope(self.kind, self.event_id, self.now_ms, payload)
        return format_event(self.kind, data, self.event_id)

    @property
    def event_id(self) -> str:
        """The event id."""
        return format_event_id(self.seq, self.epoch)

    def encode_filtered(
        self,
        is_wanted: Callable[[TreePath], bool],
        may_know: Callable[[TreePath], bool],
        event_id: str,
        root_hash: str,
    ) -> bytes | None:
        """Return the event as JSON with only the selected paths, or None if none remain.

        A conflict between a file and a folder is omitted if ``may_know`` is false for everything
        in the folder. ``event_id`` and ``root_hash`` are the id and `head` as this client may see
        them.
        """
        selected = tuple(
            _without_hidden_target(entry, is_wanted)
            for entry in self.entries
            if is_wanted(entry.path)
            and (entry.path not in self.inside or any(map(may_know, self.inside[entry.path])))
        )
        payload = EntriesPayload(selected, root_hash)
        return encode_envelope(self.kind, event_id, self.now_ms, payload) if selected else None


def _without_hidden_target(entry: EventEntry, is_wanted: Callable[[TreePath], bool]) -> EventEntry:
    if entry.moved_to is UNSET or is_wanted(entry.moved_to):
        return entry
    return msgspec.structs.replace(entry, moved_to=UNSET)


# Reading the feed


@dataclass(frozen=True, slots=True)
class EventPage:
    """The events for some rows of the feed."""

    events: list[FileEvent]
    end: int  # the last row that was read


class SharedFeedReader:
    """Reads the feed for all streams of a node, once for all streams at the same position."""

    def __init__(self, repository: Repository, wall: WallClock) -> None:
        self._repository = repository
        self._wall = wall
        self._lock = asyncio.Lock()
        self._pages: dict[int, EventPage] = {}
        self._rows = 0

    async def page(self, after: int) -> EventPage | None:
        """Return the page after a row; None if the feed does not reach back to it."""
        async with self._lock:
            page = self._pages.get(after)
            if page is None:
                page = await blocking.run(read_page, self._repository, after, self._wall.now_ms())
                if page is not None and page.end > after:
                    self._cache_page(after, page)
        return page

    def _cache_page(self, after: int, page: EventPage) -> None:
        self._pages[after] = page
        self._rows += page.end - after
        while len(self._pages) > _MAX_CACHED_PAGES or self._rows > _MAX_CACHED_ROWS:
            oldest = next(iter(self._pages))
            self._rows -= self._pages.pop(oldest).end - oldest


def read_page(repository: Repository, after: int, now_ms: int) -> EventPage | None:
    """Read at most `PAGE_ROWS` rows after a row; None when there is a gap. Blocking."""
    with repository.view() as view:
        head = view.head
        rows = [row for row in repository.changes(after, PAGE_ROWS) if row.seq <= head.seq]
        if after < head.seq and (not rows or rows[0].seq != after + 1):
            return None
        items = [item for row in rows for item in _row_items(view, repository, row)]
    events = list(_group_into_events(items, after, now_ms, repository.epoch))
    end = rows[-1].seq if rows else after
    if events and end == head.seq:
        events[-1] = replace(events[-1], head=head)
    return EventPage(events, end)


def read_past_events(
    repository: Repository,
    view: View,
    last: int,
    accepts_row: Callable[[Change], bool],
    filter_event: Callable[[FileEvent], bytes | None],
) -> Iterator[bytes]:
    """Yield the client's events up to a feed row, newest first. Blocking.

    Each path produces one event, with the time of its last change. ``filter_event`` returns an
    event as the client receives it, or None. Only the event of the latest change has a root hash.
    """
    seen: set[bytes] = set()
    latest_seq = _latest_file_row(repository, view.head.seq)
    for stop in range(last, max(0, last - MAX_PAST_ROWS), -PAGE_ROWS):
        after = max(0, stop - PAGE_ROWS)
        for row in reversed(repository.changes(after, stop - after)):
            if row.key in seen or not accepts_row(row):
                continue
            seen.add(row.key)
            entry = view.entry(row.key)
            if entry is not None:
                at_ms = visible_versions(entry).winner.updated
                items = _row_items(view, repository, row)
                events = list(_group_into_events(items, row.seq - 1, at_ms, repository.epoch))
                if events and row.seq == latest_seq:
                    events[-1] = replace(events[-1], head=view.head)
                yield from filter(None, map(filter_event, reversed(events)))


def _latest_file_row(repository: Repository, head_seq: int) -> int | None:
    """Return the last row outside the system namespace, if the last page of the feed has one."""
    after = max(0, head_seq - PAGE_ROWS)
    rows = repository.changes(after, head_seq - after)
    return max((row.seq for row in rows if not is_system_key(row.key)), default=None)


@dataclass(frozen=True, slots=True)
class _RowItem:
    """One item of an event, made from one row of the feed."""

    seq: int
    kind: str
    entry: EventEntry | None
    is_conflict: bool = False
    inside: tuple[TreePath, ...] = ()
    version: EventVersion | None = None


def _row_items(view: View, repository: Repository, row: Change) -> Iterator[_RowItem]:
    if is_system_key(row.key):
        for kind, version in version_events(view, repository.read, row):
            yield _RowItem(row.seq, kind, None, version=version)
    elif (item := _file_item(view, repository, row)) is not None:
        yield item


def _file_item(view: View, repository: Repository, row: Change) -> _RowItem | None:
    path = from_key(row.key)
    if not row.now:
        if not row.was:
            return None
        move = moved_to(view, path)
        target = UNSET if move is None else move.target
        return _RowItem(row.seq, DELETED, EventEntry(path, kind_name(row.was), moved_to=target))
    entry = view.entry(row.key)
    visible = (
        None if entry is None else repository.apply_conflict_policy(path, visible_versions(entry))
    )
    if visible is None or not visible.is_live:
        return None  # deleted since; a later row produces that event
    winner = visible.winner
    inside: tuple[TreePath, ...] = ()
    if not winner.is_folder and not visible.losers:
        inside = tuple(from_key(key) for key, _ in islice(view.walk(path), MAX_PATHS_SEARCHED))
    is_conflict = bool(visible.losers or inside)
    return _RowItem(row.seq, CREATED, _event_entry(path, winner), is_conflict, inside)


def _event_entry(path: TreePath, version: Version) -> EventEntry:
    return EventEntry(
        path=path,
        entry_type=kind_name(version.kind),
        content_type=version.media_type or None,
        size=version.content.size,
        hash=version.content.hash.hex(),
        created_at=version.created,
        updated_at=version.updated,
        mode=UNSET if version.is_symlink else f"{version.mode:o}",
    )


def _split_by_size(items: Iterable[_RowItem]) -> Iterator[list[_RowItem]]:
    """Yield items in groups, each of which fits into the line of an event."""
    sized = ((item, len(encode_json(item.entry or item.version)) + 1) for item in items)
    return split_into_batches(sized, MAX_EVENT_LIST_SIZE)


def _group_into_events(
    found: Iterable[_RowItem], after: int, now_ms: int, epoch: int
) -> Iterator[FileEvent]:
    same = (group for _, group in groupby(found, lambda item: item.kind))
    groups = [group for items in same for group in _split_by_size(items)]
    for at, items in enumerate(groups):
        entries = tuple(item.entry for item in items if item.entry is not None)
        versions = tuple(item.version for item in items if item.version is not None)
        conflicts = tuple(
            EventEntry(item.entry.path) for item in items if item.entry and item.is_conflict
        )
        if conflicts:
            inside = {item.entry.path: item.inside for item in items if item.entry and item.inside}
            yield FileEvent(after, epoch, CONFLICT, now_ms, conflicts, inside=inside)
        is_half = at + 1 < len(groups) and groups[at + 1][0].seq == items[-1].seq
        after = items[-1].seq - is_half
        yield FileEvent(after, epoch, items[0].kind, now_ms, entries, versions)


# Snapshots and forks


def version_events(view: View, read: ReadContent, row: Change) -> list[tuple[str, EventVersion]]:
    """Return the events for a row of the feed, each as its type and its snapshot or fork."""
    if not is_record_key(row.key) or bool(row.was) == bool(row.now):
        return []
    entry = view.entry(row.key)
    visible = None if entry is None else visible_versions(entry)
    if visible is None or visible.is_live != bool(row.now):
        return []  # it has changed since, and a later row makes that event
    content, is_snapshot = visible.winner.content, row.key.startswith(_SNAPSHOTS)
    one = read_record(content, read, Snapshot) if is_snapshot else read_record(content, read, Fork)
    if one is None:
        return []
    word = "snapshot" if is_snapshot else "fork"
    item = EventVersion(one.name, word, one.root, one.id, one.created_at)
    if not visible.is_live:
        is_promoted = isinstance(one, Fork) and one.is_promoted
        return [("versions_promoted" if is_promoted else "versions_deleted", item)]
    events = [("versions_created", item)]
    if isinstance(one, Snapshot) and one.restored is not None:
        name, root = one.restored
        events.append(("versions_restored", EventVersion(name, word, root)))
    return events
