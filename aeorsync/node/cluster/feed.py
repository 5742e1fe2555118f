"""Reports this node's changes to a reader: first a listing of all entries, then the feed.

A reader is a peer that pulls or is pushed to, or a client that follows the changes. `iter_changes`
yields the reader's entries, each with the cursor from which the reader can resume. For a peer,
`read_page` collects them up to `PAGE_ITEMS` or `PAGE_BYTES`.

All rows of the feed about one path, between two positions, form a *span*. An exact reader is known
to have the state at the beginning of the span. A reader of pages may have received any
intermediate state, so each of those states is reported as gone:

    first      then             now        exact reader                 reader of pages
    -----      ----             ---        ------------                 ---------------
    -          file             -          nothing                      file gone
    -          file, symlink    file       file added                   symlink gone, file added
    file       -                file       file modified                file modified
    file       -                symlink    file gone, symlink added     file gone, symlink added
    file       symlink          -          file gone                    file gone, symlink gone
"""

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache, partial
from itertools import filterfalse
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.chunks.packed import PackedIds, join_ids
from aeorsync.core.globs import Filter
from aeorsync.core.paths import from_key
from aeorsync.core.replication.cursors import Cursor, Phase
from aeorsync.core.versions import Content, Entry, contents_of, decode_entry, encode_entry
from aeorsync.errors import StaleError
from aeorsync.node.cluster.inline import INLINE_FILE_LIMIT
from aeorsync.node.cluster.peers.scope import ALL_PATHS, PeerScope
from aeorsync.node.storage.chunk_access import file_chunk_ids
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change, Head
from aeorsync.node.storage.tree import move_records
from aeorsync.node.storage.tree.snapshot_records import (
    HISTORY_PREFIXES,
    REPLACED,
    is_record_key,
    path_in_fork,
    path_in_purge,
)
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime.concurrency.bus import Batch
from aeorsync.wire import framing
from aeorsync.wire.limits import KIB, MAX_PAGE, MIB
from aeorsync.wire.sync import KeyedEntry, pack

PAGE_ITEMS: Final = 4_000
PAGE_BYTES: Final = 8 * MIB
_FRAME_ITEMS: Final = 500
_FRAME_BYTES: Final = 512 * KIB
_AFTER_ALL_KEYS: Final = b"\xff"  # keys are UTF-8, which never has this byte

NO_FILTER: Final = Filter()
MAX_ROWS_PER_PAGE = 20_000
"""Maximum number of listing entries or feed rows that are read for one page."""


class ReaderFilter(msgspec.Struct, frozen=True):
    """Decides which changes a reader gets."""

    wanted: Filter = NO_FILTER  # the filter that the reader asks for
    # Whether the reader gets the system namespace. If so, filters hide only its snapshots and
    # forks.
    shows_system: bool = False
    # Node id of the reader, so that its own changes are not echoed back; 0 to include them.
    reader_id: int = 0
    includes_tombstones: bool = False  # whether the reader gets the entries of deleted paths
    access: Access = EVERYTHING  # the permissions of the reader's API key
    peer_scope: PeerScope = ALL_PATHS  # the paths that this node's filters allow for the reader

    @property
    def effective_access(self) -> Access:
        """The access rules that apply to the reader."""
        return self.access if self.peer_scope.is_everything else self.peer_scope.access

    def hides_path(self, key: bytes) -> bool:
        """Return whether the filters of this node hide a path from the reader."""
        return not (
            self.peer_scope.is_everything or key_matches_filter(self.peer_scope.filter, key)
        )

    def key_ranges(self) -> list[tuple[bytes, bytes]]:
        """Return the sorted (start, stop) ranges of the keys to list. They may overlap."""
        if self.shows_system or not self.peer_scope.is_everything:
            # A peer also needs system records and the hidden-change flag.
            return [(b"", _AFTER_ALL_KEYS)]
        found = set()
        for template in self.wanted.path_templates():
            prefix, wildcard, _ = template.partition(b"\0")
            key = prefix[1:].replace(b"/", b"\0")
            found.add((key, key + (_AFTER_ALL_KEYS if wildcard else b"\0")))
        return sorted(found)

    def allows_key(self, key: bytes) -> bool:
        """Return whether the reader gets the changes of a path."""
        if is_system_key(key) and not self.shows_system:
            return False
        may_read = self.access.is_unrestricted or self.access.may_read(from_key(key))
        return (
            may_read
            and key_matches_filter(self.wanted, key)
            and key_matches_filter(self.peer_scope.filter, key)
        )

    def names_hidden_path(self, step: FeedStep) -> bool:
        """Return whether a step is a move record whose source or destination is filtered out."""
        if step.key is None or not move_records.is_record(step.key) or step.entry is None:
            return False
        filters = self.wanted, self.peer_scope.filter
        named = (move_records.named_paths(step.key, version) for version in step.entry.versions)
        return not all(one.passes(path) for paths in named for path in paths for one in filters)


def key_matches_filter(wanted: Filter, key: bytes) -> bool:
    """Return whether a key matches the filter of a peer connection.

    Most of the system namespace always matches. Snapshots and forks never match a filter, because
    each refers to a tree of all files. A node that received the record without the tree would wait
    for the tree forever, and would retain every replaced tree node in the meantime.
    """
    if wanted.accepts_everything:
        return True
    if not is_system_key(key):
        return wanted.passes(from_key(key))
    if is_record_key(key):
        return False
    # A purge record matches if its path matches, or if a path below it does.
    purged = path_in_purge(key)
    if purged is not None:
        return wanted.passes(purged) or wanted.includes_paths_below(purged)
    # The version history of a path matches if the path does.
    path = path_in_fork(key)
    return path is None or (key.startswith(HISTORY_PREFIXES) and wanted.passes(path))


class PathChangeSpan(msgspec.Struct, frozen=True, gc=False):
    """A span: all rows about one path in a range of the feed, combined."""

    key: bytes
    first_seq: int  # number of the first row
    previous_kind: int  # kind of the entry before that row; 0 if there was none
    kinds: frozenset[int]  # every kind that the entry had before, between and after the rows
    via: int  # node id of the peer that sent the last change; 0 if it was made on this node


def change_spans_by_path(rows: Iterable[Change]) -> list[PathChangeSpan]:
    """Return one span for each path, in the order of their first rows."""
    spans: dict[bytes, PathChangeSpan] = {}
    for row in rows:
        kinds = _kinds_of_row(row.was, row.now)
        span = spans.get(row.key)
        if span is None:
            spans[row.key] = PathChangeSpan(row.key, row.seq, row.was, kinds, row.via)
        else:
            spans[row.key] = replace(span, kinds=span.kinds | kinds, via=row.via)
    return list(spans.values())


@lru_cache
def _kinds_of_row(was: int, now: int) -> frozenset[int]:
    return frozenset({was, now} - {0})


def deleted_kinds(span: PathChangeSpan, now: int, *, exact: bool) -> set[int]:
    """Return the entry kinds to report as deleted; ``now`` is the current kind."""
    had = {span.previous_kind} if exact else span.kinds
    return set(had - {0, now})


class FeedStep(msgspec.Struct, frozen=True, gc=False):
    """One entry for the reader, or only a new cursor."""

    cursor: Cursor  # the reader's cursor after this step
    key: bytes | None = None  # tree key of the entry; None if the step only moves the cursor
    span: PathChangeSpan | None = None  # the span of the feed about it; None in a listing
    stored: bytes | None = None  # the bytes of the entry as stored, in a listing
    # The present entry, in the feed; None also if it was deleted and its tombstone has been
    # dropped or is not wanted.
    current_entry: Entry | None = None
    has_hidden_changes: bool = (
        False  # whether the filters of this node have hidden any change so far
    )

    @property
    def entry(self) -> Entry | None:
        """The entry, live or deleted."""
        return self.current_entry if self.stored is None else decode_entry(self.stored)

    @property
    def data(self) -> bytes | None:
        """The canonical bytes of the entry."""
        if self.stored is None and self.current_entry is not None:
            return encode_entry(self.current_entry)
        return self.stored


def can_resume_from(cursor: Cursor, head: Head, repository: Repository) -> bool:
    """Return whether a reader can resume from ``cursor`` without a new listing."""
    return cursor.seq <= head.seq and repository.has_feed_since(cursor.epoch, cursor.seq)


def initial_cursor(repository: Repository, head: Head) -> Cursor:
    """Return the cursor at which a reader without any entries begins."""
    return Cursor(repository.epoch, head.seq, Phase.LIVE)


def last_listed_key(cursor: Cursor | None) -> bytes | None:
    """Return the key up to which a listing has sent the live entries; None for the feed."""
    if cursor is None:
        return b""
    return {Phase.LIVE: cursor.key, Phase.TOMBSTONES: _AFTER_ALL_KEYS}.get(cursor.phase)


def is_caught_up(cursor: Cursor, head: Head) -> bool:
    """Return whether a reader with this cursor has everything up to ``head``."""
    return cursor.phase == Phase.FEED and cursor.seq >= head.seq


def iter_changes(
    repository: Repository, view: View, cursor: Cursor, reader_filter: ReaderFilter
) -> Iterator[FeedStep]:
    """Yield the reader's entries from ``cursor``. Blocking.

    At most `MAX_ROWS_PER_PAGE` rows are scanned. The last step only advances the cursor, and is
    yielded even if there was no entry for the reader. The caller may stop after any step. Raises
    StaleError if the feed no longer reaches back to the cursor.
    """
    # A position that is valid now is valid in this epoch, whatever epoch the cursor is from.
    cursor = replace(cursor, epoch=repository.epoch)
    if cursor.phase == Phase.FEED:
        steps = _read_feed(repository, view, cursor, reader_filter)
    else:
        steps = _iter_listing_steps(view, cursor, reader_filter)
    if not reader_filter.shows_system:
        return steps
    return filterfalse(reader_filter.names_hidden_path, steps)


def _iter_listing_steps(
    view: View, cursor: Cursor, reader_filter: ReaderFilter
) -> Iterator[FeedStep]:
    scanned, kept_back = 0, False
    for phase in (Phase.LIVE, Phase.TOMBSTONES):
        if phase < cursor.phase or (
            phase is Phase.TOMBSTONES and not reader_filter.includes_tombstones
        ):
            continue
        if phase != cursor.phase:
            cursor = replace(cursor, phase=phase, key=b"")
        read = view.walk if phase is Phase.LIVE else view.tombstones
        for key, data in _read_ranges(
            partial(read, system=True), reader_filter.key_ranges(), cursor.key
        ):
            here = replace(cursor, key=key)
            kept_back = kept_back or reader_filter.hides_path(key)
            if reader_filter.allows_key(key):
                yield FeedStep(here, key, stored=data, has_hidden_changes=kept_back)
            scanned += 1
            if scanned >= MAX_ROWS_PER_PAGE:
                yield FeedStep(here, has_hidden_changes=kept_back)
                return
    yield FeedStep(Cursor(cursor.epoch, cursor.seq), has_hidden_changes=kept_back)


def _read_ranges(
    read: Callable[..., Iterator[KeyedEntry]],
    ranges: Iterable[tuple[bytes, bytes]],
    after: bytes,
) -> Iterator[KeyedEntry]:
    """Yield the entries after a key that lie in one of the sorted ranges, each once."""
    for start, stop in ranges:
        for key, data in read(after=max(after, key_before(start))):
            if key >= stop:
                break
            after = key
            yield key, data


def key_before(key: bytes) -> bytes:
    """Return bytes that sort before a key, with no other key in between."""
    if key and key[-1]:
        return key[:-1] + bytes([key[-1] - 1]) + _AFTER_ALL_KEYS
    return key[:-1]


def _next_rows(repository: Repository, cursor: Cursor, last: int) -> list[Change]:
    """Return a page of the rows after a cursor, up to row ``last``, or raise `StaleError`."""
    # Rows beyond the end of a full page would be read again for the next one.
    limit = min(MAX_ROWS_PER_PAGE, MAX_PAGE)
    rows = [row for row in repository.changes(cursor.seq, limit) if row.seq <= last]
    if cursor.seq < last and (not rows or rows[0].seq != cursor.seq + 1):
        raise StaleError(
            "the change feed was truncated while it was being read; retry the request"
        )
    return rows


def _read_feed(
    repository: Repository, view: View, cursor: Cursor, reader_filter: ReaderFilter
) -> Iterator[FeedStep]:
    rows = _next_rows(repository, cursor, view.head.seq)
    end = rows[-1].seq if rows else cursor.seq
    is_filtered = not reader_filter.peer_scope.is_everything
    has_hidden_changes = is_filtered and any(reader_filter.hides_path(row.key) for row in rows)
    if not reader_filter.shows_system:
        rows = [row for row in rows if not is_system_key(row.key)]
    spans = change_spans_by_path(rows)
    # A move alternates between two places in the tree, and a finder remembers only one.
    new_paths = view.live_finder()
    old_paths = view.live_finder()
    tombstones = view.tombstone_finder()
    for at, span in enumerate(spans):
        is_echo = reader_filter.reader_id != 0 and span.via == reader_filter.reader_id
        if is_echo or not reader_filter.allows_key(span.key):
            continue
        live = old_paths if span.previous_kind else new_paths
        data = live.get(span.key)
        if data is None and reader_filter.includes_tombstones:
            data = tombstones.get(span.key)
        # All rows before the first one of the next span are about paths that were yielded.
        reached = spans[at + 1].first_seq - 1 if at + 1 < len(spans) else end
        yield FeedStep(
            Cursor(cursor.epoch, reached),
            span.key,
            span,
            current_entry=None if data is None else decode_entry(data),
            has_hidden_changes=has_hidden_changes,
        )
    yield FeedStep(replace(cursor, seq=end), has_hidden_changes=has_hidden_changes)


def batch_senders(batch: Batch[Committed], reader_id: int) -> tuple[int, ...]:
    """Return the nodes that sent the changes of a batch, excluding the requesting node.

    The result is empty if any change was made on this node, or if the batch has lost changes.
    """
    found = {change.via for committed in batch.events for change in committed.changes}
    return () if batch.lagged or 0 in found else tuple(sorted(found - {reader_id}))


def has_relevant_changes(
    batch: Batch[Committed], reader_id: int, peer_scope: PeerScope = ALL_PATHS
) -> bool:
    """Return whether a batch has a change that a node may receive and did not send itself."""
    return batch.lagged or any(
        (change.via != reader_id or not reader_id)
        and key_matches_filter(peer_scope.filter, change.key)
        for committed in batch.events
        for change in committed.changes
    )


class FeedPage(msgspec.Struct, frozen=True):
    """One page of changes."""

    items: list[KeyedEntry]
    cursor: Cursor  # the reader's cursor after it has applied the page
    has_more: bool
    head: Head
    # The first files (about `INLINE_FILE_LIMIT`) that were written on this node since the reader's
    # cursor. They are sent inline, because the reader is unlikely to have them.
    inline_candidates: list[Content] = []
    has_hidden_changes: bool = (
        False  # whether the filters of this node hid any change from the reader
    )


def read_page(
    repository: Repository,
    cursor: Cursor | None,
    reader_filter: ReaderFilter,
    max_content: int | None = None,
    held: tuple[str, str] | None = None,
) -> FeedPage:
    """Read the next page from one consistent view. Blocking.

    Without a usable cursor, a listing of all entries starts. The listing is skipped if the reader
    already has this node's trees (``held``: the hex roots of live entries and of tombstones). The
    files of a page total at most ``max_content`` bytes, unless the page has a single file. The
    request can be retried after a StaleError.
    """
    items: list[KeyedEntry] = []
    fresh: list[Content] = []
    size = content = 0
    kept_back = False
    with repository.view() as view:
        head = view.head
        if cursor is None or not can_resume_from(cursor, head, repository):
            cursor = initial_cursor(repository, head)
            if held == (head.root.hex(), head.tombstone_root.hex()):
                cursor = Cursor(repository.epoch, head.seq)
        for step in iter_changes(repository, view, cursor, reader_filter):
            if max_content is not None:
                content += sum(file.size for file in _contents_of_step(step))
                if items and content > max_content:
                    break
            cursor = step.cursor
            kept_back = kept_back or step.has_hidden_changes
            if step.key is not None and (data := step.data) is not None:
                items.append((step.key, data))
                size += len(step.key) + len(data)
                if step.span is not None and not step.span.via and len(fresh) < INLINE_FILE_LIMIT:
                    fresh += _contents_of_step(step)
            if len(items) >= PAGE_ITEMS or size >= PAGE_BYTES:
                break
    return FeedPage(items, cursor, not is_caught_up(cursor, head), head, fresh, kept_back)


def entry_frames(items: list[KeyedEntry]) -> list[bytes]:
    """Return the ENTRIES frames that carry some items."""
    frames: list[bytes] = []
    first = size = 0
    for at, (key, data) in enumerate(items):
        if at > first and (at - first >= _FRAME_ITEMS or size + len(data) > _FRAME_BYTES):
            frames.append(framing.encode(framing.Kind.ENTRIES, pack(items[first:at])))
            first, size = at, 0
        size += len(key) + len(data)
    if items:
        frames.append(framing.encode(framing.Kind.ENTRIES, pack(items[first:])))
    return frames


def chunks_in_scope(
    repository: Repository, items: Iterable[KeyedEntry], *, with_history: bool = False
) -> PackedIds:
    """Return the ids of all chunks of the files in some entries, with repeats. Blocking."""
    files = {
        version.content
        for key, data in items
        for version in decode_entry(data).versions
        if version.is_live_file or (with_history and version.is_file and key.startswith(REPLACED))
    }
    ids = (name for content in files for name in file_chunk_ids(repository, content))
    return PackedIds(join_ids(ids))


def _contents_of_step(step: FeedStep) -> list[Content]:
    return [] if (entry := step.entry) is None else contents_of(entry.versions)
