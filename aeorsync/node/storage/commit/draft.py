"""Collects the edits of one group commit on top of a view, and turns them into a `Commit`.

The writer thread calls `begin_operation` and runs an operation on the draft. It then calls
`keep_operation` if the operation succeeded, or `undo_operation` if it failed. Each operation sees
the edits of the earlier successful operations. A draft never writes to the store.
"""

from bisect import bisect_left, insort
from collections.abc import Collection, Iterable, Iterator
from itertools import islice

import msgspec
from msgspec.structs import replace

from aeorsync.core import dots, hlc
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.merge import VisibleVersions, join, maximal_versions, visible_versions
from aeorsync.core.paths import MAX_PATH, TreePath, from_key, to_key
from aeorsync.core.tree import merkle
from aeorsync.core.versions import (
    UNMERGED_BASE,
    Content,
    Dot,
    Entry,
    Vector,
    Version,
    covers,
    decode_entry,
    encode_entry,
)
from aeorsync.errors import BadRequestError, ConflictError
from aeorsync.node.storage.commit.conflict_marks import ConflictMarks
from aeorsync.node.storage.commit.long_paths import MAX_KEY_LENGTH, would_lose_content
from aeorsync.node.storage.commit.path_state import (
    PathState,
    kind_of,
    live_versions,
    state_of,
)
from aeorsync.node.storage.commit.resolved_conflicts import (
    Tombstone,
    resolution_records,
    skipped_version_records,
    unseen_version_records,
)
from aeorsync.node.storage.random_ids import new_incarnation
from aeorsync.node.storage.store.base import Change, Commit
from aeorsync.node.storage.tree.views import (
    NodeCache,
    View,
    is_within,
    key_range_inside,
)

MAX_OPEN_VERSIONS = 64
"""Maximum concurrent versions that clients may write to a path before resolving them."""

_MAX_SINGLE_INSERTS = 32
"""Up to this many new keys are inserted one by one. With more, the whole list is sorted."""
_MAX_CACHED_ENTRIES = 20_000
"""Maximum number of the view's entries that a draft caches."""


class Edit(msgspec.Struct, frozen=True, gc=False):
    """The data that a commit needs about one edit."""

    entry: Entry
    data: bytes  # `entry`, encoded
    was: int  # kind before, see `Change`
    now: int  # kind after
    is_live: bool
    liveness_changed: bool  # whether an existing entry changed between live and deleted


class DetachedEdits(msgspec.Struct, frozen=True):
    """The edits that a long operation made on a separate draft."""

    entries: dict[bytes, Entry]
    via: dict[bytes, int]  # the source of each edit; see `Change.via`
    replaced: dict[bytes, Entry | None]  # the entries before the edits
    read_keys: set[bytes]  # the keys that the operation read
    read_subtrees: set[bytes]  # the keys whose subtrees it read or checked for entries
    merged: set[bytes]  # the keys that may now be both a file and a folder
    leading_tombstones: list[bytes]  # see `Draft.write_leading_tombstone`
    node: int
    stamp: int  # the latest stamp that it issued
    ended: tuple[Dot, ...]  # the last dots of its incarnations
    edits: dict[bytes, Edit]
    conflicts: dict[bytes, bool]  # the conflict marks that it changes
    # Precomputed tree leaves of its live entries, so that the commit need not build them.
    live_leaves: dict[bytes, merkle.Leaf]
    dead_leaves: dict[bytes, merkle.Leaf]  # likewise for its tombstones

    def depends_on(self, key: bytes) -> bool:
        """Whether a change to this key could have altered the result of the operation."""
        if key in self.read_keys:
            return True
        while key not in self.read_subtrees:
            if not key:
                return False
            key = key.rpartition(b"\0")[0]
        return True


class Draft:
    """Edits on top of one view. Only the writer thread uses it."""

    def __init__(self, view: View, now_ms: int, own_incarnation: int | None) -> None:
        """Start with no edits.

        ``own_incarnation`` is the incarnation this process began, if any.
        """
        self.view = view  # the head this is built on, without any edits
        self._live = view.live_finder()
        self._dead = view.tombstone_finder()
        self.now_ms = now_ms
        self._incarnation = view.head.incarnation
        # Whether this process began the current incarnation.
        self.owns_incarnation = self._incarnation == own_incarnation
        self._n = view.head.n
        self._stamp = view.head.stamp
        self.node = view.head.node
        self._kept: dict[bytes, Entry] = {}
        self._kept_via: dict[bytes, int] = {}
        self._open: dict[bytes, Entry] = {}
        self._open_via: dict[bytes, int] = {}
        self._read_keys: set[bytes] = set()
        self._read_subtrees: set[bytes] = set()  # keys whose subtrees the operation depends on
        self._read: dict[bytes, Entry | None] = BoundedDict(_MAX_CACHED_ENTRIES)
        self._replaced: dict[bytes, Entry | None] = {}  # original entries of the edited keys
        self._undo_point = (
            self.node,
            self.last_dot,
            self.owns_incarnation,
            0,
        )  # for `undo_operation`
        self.ended_dots: list[Dot] = []  # last dots of the incarnations that ended in this draft
        # Last dots of incarnations that other long operations may continue after this commit.
        self.reusable_dots: list[Dot] = []
        self._open_free: list[Dot] = []
        self._leading_tombstones: list[bytes] = []
        self._adopted: DetachedEdits | None = None  # edits adopted by the current operation
        self._after_adoption: list[bytes] = []  # the keys that it has written since
        self._ready: dict[bytes, Edit] = {}
        self._live_leaves: dict[bytes, merkle.Leaf] = {}
        self._dead_leaves: dict[bytes, merkle.Leaf] = {}
        self._conflicts: dict[bytes, bool] = {}
        self._forgotten, self._open_forgotten = set[bytes](), set[bytes]()
        self._sorted: list[bytes] = []  # keys edited so far, also by undone operations
        self._unsorted: list[bytes] = []  # keys edited since the list was last sorted
        self._merged: set[bytes] = set()
        self.peer_merged_keys: set[bytes] = (
            set()
        )  # keys that the current operation merged from a peer
        self.author = dots.NO_AUTHOR  # author of the current operation, see `core.dots`
        self.operations = 0  # number of operations kept
        # The commit that `build_commit` returned; None before that, and when nothing changed.
        self.built_commit: Commit | None = None

    def begin_operation(self, author: int = dots.NO_AUTHOR) -> None:
        """Start an operation of an author, see `core.dots`."""
        self._open, self._open_via = {}, {}
        self.author, self._open_forgotten, self._open_free = author, set(), []
        self._read_keys, self._read_subtrees = set(), set()
        self.peer_merged_keys, self._leading_tombstones, self._adopted = set(), [], None
        self._undo_point = self.node, self.last_dot, self.owns_incarnation, len(self.ended_dots)

    def keep_operation(self) -> None:
        """End an operation and keep its edits."""
        self.operations += 1
        # These records go first in the feed. Otherwise a peer could receive a page of edits
        # without them and store the replaced versions again.
        for record_key in self._leading_tombstones:
            self._kept[record_key] = self._open[record_key]
        self._kept.update(self._open)
        self._kept_via.update(self._open_via)
        self._forgotten |= self._open_forgotten
        self.reusable_dots += self._open_free
        self._open, self._open_via, self._open_forgotten = {}, {}, set()
        if self._adopted is not None:
            self._ready |= self._adopted.edits
            self._conflicts |= self._adopted.conflicts
            self._live_leaves |= self._adopted.live_leaves
            self._dead_leaves |= self._adopted.dead_leaves

    def undo_operation(self) -> None:
        """End an operation and discard its edits and dots."""
        self._open, self._open_via, self._open_forgotten = {}, {}, set()
        self.node, (self._incarnation, self._n), self.owns_incarnation, ended = self._undo_point
        del self.ended_dots[ended:]

    @property
    def last_dot(self) -> Dot:
        """The last dot of the current incarnation."""
        return self._incarnation, self._n

    @property
    def stamp_ms(self) -> int:
        """The time of the latest stamp, in milliseconds since the Unix epoch."""
        return hlc.wall_ms(self._stamp)

    def set_node_id(self, node_id: int) -> None:
        """Give this node another id."""
        self.node = node_id

    def start_new_millisecond(self) -> int:
        """Make later writes use a later millisecond than all earlier ones, and return it."""
        self._stamp |= hlc.make_stamp(1) - 1
        return hlc.wall_ms(hlc.next_stamp(self._stamp, self.now_ms))

    def mark_possible_collision(self, path: TreePath) -> None:
        """Make `build_commit` check whether a path is now both a file and a folder."""
        self._merged.add(to_key(path))

    # Reading

    def entry(self, key: bytes) -> Entry | None:
        """Return the entry at a key, live or deleted, with this draft's edits."""
        self._read_keys.add(key)
        return self._open.get(key) or self._kept.get(key) or self._original_entry(key)

    def entry_at(self, path: TreePath) -> Entry | None:
        """Return the `entry` at a path."""
        return self.entry(to_key(path))

    def entry_before_operation(self, key: bytes) -> Entry | None:
        """Return the entry at a key without the edits of the current operation."""
        return self._kept.get(key) or self._original_entry(key)

    def _original_entry(self, key: bytes) -> Entry | None:
        """Return the entry at a key without any edits; cached, since each is read often."""
        if key in self._replaced:
            return self._replaced[key]
        if key in self._read:
            return self._read[key]
        data = self._live.get(key) or self._dead.get(key)
        entry = self._read[key] = None if data is None else decode_entry(data)
        return entry

    def live(self, path: TreePath) -> VisibleVersions | None:
        """Return the versions that readers will see at a path; None unless it is live."""
        return live_versions(self.entry(to_key(path)))

    def keys_inside(self, path: TreePath) -> list[bytes]:
        """Return the keys of all live entries below a path, in tree order."""
        self._read_subtrees.add(to_key(path))
        keys = {key for key, _ in self.view.walk(path, system=True)}
        for key, is_live in self._edited_inside(to_key(path)):
            (keys.add if is_live else keys.discard)(key)
        return sorted(keys)

    def has_inside(self, key: bytes) -> bool:
        """Whether anything is live below a key."""
        self._read_subtrees.add(key)
        start, _ = key_range_inside(key)
        if not is_within(self._first_edited(start), key):
            return is_within(self._live.first_key_from(start), key)
        return any(dict(self._edited_inside(key)).values()) or bool(
            self.keys_inside(from_key(key))
        )

    def is_key_unused(self, key: bytes) -> bool:
        """Whether a key has no entry, not even a tombstone, and nothing live below it."""
        self._read_keys.add(key)
        self._read_subtrees.add(key)
        if is_within(self._first_edited(key), key):
            return self.entry(key) is None and not self.has_inside(key)
        return (
            not is_within(self._live.first_key_from(key), key)
            and self._original_entry(key) is None
        )

    @property
    def _sorted_edited_keys(self) -> list[bytes]:
        """The keys edited so far, also by undone operations, sorted."""
        fresh, self._unsorted = self._unsorted, []
        if len(fresh) > _MAX_SINGLE_INSERTS:
            self._sorted += fresh
            self._sorted.sort()
        else:
            for key in fresh:
                insort(self._sorted, key)
        return self._sorted

    def _first_edited(self, start: bytes) -> bytes | None:
        """Return the first key from ``start`` on that an operation edited, even if undone."""
        order = self._sorted_edited_keys
        at = bisect_left(order, start)
        return order[at] if at < len(order) else None

    def _edited_inside(self, folder: bytes) -> Iterator[tuple[bytes, bool]]:
        """Yield the keys below a folder that this draft has edited, and whether each is live."""
        start, stop = key_range_inside(folder)
        order = self._sorted_edited_keys
        first = bisect_left(order, start)
        last = len(order) if stop is None else bisect_left(order, stop)
        for key in order[first:last]:
            entry = self._open.get(key) or self._kept.get(key)
            if entry is not None:
                yield key, visible_versions(entry).is_live

    def edits(self, taken: int | None = None) -> Iterator[tuple[bytes, Entry | None, Entry]]:
        """Yield each key that the current operation writes, with its old and new entry.

        ``taken`` limits the edits adopted from another draft to the last ``taken``. None yields
        all.
        """
        entries = self._open
        if taken is not None and self._adopted is not None:
            last = list(islice(reversed(self._adopted.entries), taken))
            entries = {key: self._open[key] for key in (*reversed(last), *self._after_adoption)}
        for key, entry in tuple(entries.items()):
            yield key, self._kept.get(key) or self._original_entry(key), entry

    @property
    def edited(self) -> Collection[bytes]:
        """The keys that the current operation writes."""
        return self._open.keys()

    @property
    def edited_entries(self) -> Iterable[tuple[bytes, Entry]]:
        """The keys that the current operation writes, with their new entries."""
        return self._open.items()

    @property
    def leading_tombstones(self) -> Collection[bytes]:
        """The keys that the current operation has passed to `write_leading_tombstone`."""
        return self._leading_tombstones

    def is_edited(self, key: bytes) -> bool:
        """Whether the current operation writes a key."""
        return key in self._open

    def list_prior_contents(self) -> set[Content]:
        """Return the live contents, before this operation, of the entries that it has read."""
        entries = (self._kept.get(key) or self._original_entry(key) for key in self._read_keys)
        versions = (version for entry in entries if entry for version in entry.versions)
        return {version.content for version in versions if not version.deleted}

    # Writing

    def write(
        self,
        path: TreePath,
        state: PathState,
        context: Vector | None = None,
        again: Version | None = None,
    ) -> Version:
        """Add a new version of a path.

        ``context`` covers the versions that the author had seen, and None means all of them.
        Versions that it does not cover remain, in conflict. ``again`` is the old version if its
        state is only being rewritten, in which case its stamp and node are preserved. At a very
        long path, an edit replaces no version (`storage.commit.long_paths`).

        Raises `BadRequestError` if the path is too long, which can happen when a folder is moved.
        Raises `ConflictError` if the path already has too many unresolved versions.
        """
        key = to_key(path)
        if len(key) >= MAX_PATH:
            raise _path_too_long_error(key)
        entry = self.entry(key)
        known = entry.context if entry else ()
        is_long = len(key) >= MAX_KEY_LENGTH
        if is_long and entry and not again and would_lose_content(key, entry, state, context):
            context, state = (), replace(state, base=UNMERGED_BASE)
        if context is None:
            context = known
        self._detect_copied_database(context)
        if entry is not None and not all(covers(context, v.dot) for v in entry.versions):
            # A version vector covers all dots up to n. In the same incarnation, a vector that
            # covers the new version would also cover an older version that is still in conflict
            # with it.
            self._renew_incarnation()
        version = self._create_version(state, context, again)
        merged = join(entry, Entry((version,)))
        if len(merged.versions) > MAX_OPEN_VERSIONS:
            text = f"{path} has {MAX_OPEN_VERSIONS} unresolved versions; resolve them first"
            raise ConflictError(text)
        if context != known:
            self.write_tombstones(unseen_version_records(key, known, context))
            if entry is not None:
                self.write_tombstones(skipped_version_records(key, entry, context))
        self._replace(key, entry, merged, via=0)
        return version

    def write_first_version(self, key: bytes, state: PathState, context: Vector = ()) -> Version:
        """Add the first version of a path for which `is_key_unused` is true; see `write`."""
        if len(key) >= MAX_PATH:
            raise _path_too_long_error(key)
        if context:
            self._detect_copied_database(context)
            self.write_tombstones(unseen_version_records(key, (), context))
        version = self._create_version(state, context)
        self._set(key, Entry((version,)), via=0)
        return version

    def merge(self, key: bytes, theirs: Entry, via: int) -> bool:
        """Merge a peer's entry into the local entry at a key, and return whether it changed."""
        ours, sent = self.entry(key), theirs
        self._detect_copied_database(theirs.context)
        for version in theirs.versions:
            self._stamp = hlc.observe(self._stamp, version.stamp)
        merged = theirs if ours is None else join(*self._separate_duplicate_dots(ours, theirs))
        if merged == ours:
            return False
        self._replace(key, ours, merged, via=via if merged == sent else 0)
        self._merged.add(key)
        self.peer_merged_keys.add(key)
        return True

    def write_tombstones(self, tombstones: Iterable[Tombstone]) -> None:
        """Write system tombstones at the keys that have no entry yet."""
        for record_key, state in tombstones:
            if record_key is not None and self.entry(record_key) is None:
                self._set(record_key, Entry((self._create_version(state, ()),)), via=0)

    def write_leading_tombstone(self, key: bytes, state: PathState) -> None:
        """Write a system tombstone that precedes the operation's edits in the feed.

        Because of this order, a peer's tombstone may already exist here without its edit. An
        existing tombstone is replaced, because the retention period starts now.
        """
        existing = self.entry(key)
        context = existing.context if existing else ()
        self._detect_copied_database(context)
        self._leading_tombstones.append(key)
        self._set(key, Entry((self._create_version(state, context),)), via=0)

    def _replace(self, key: bytes, before: Entry | None, after: Entry, via: int) -> None:
        """Replace an entry, after storing the records needed to undo the replacement."""
        # The records go first in the feed, so peers receive them before the resolved conflict.
        if before is not None:
            self.write_tombstones(resolution_records(key, before, after))
        self._set(key, after, via)

    def remove_tombstone(self, key: bytes, entry: Entry) -> bool:
        """Remove a tombstone from the trees; return False if the entry has changed meanwhile.

        No feed row is written, because no reader has to act on the removal. The tombstone is kept
        if this draft also edits it, earlier or later.
        """
        if self.entry(key) != entry or visible_versions(entry).is_live:
            return False
        self._open_forgotten.add(key)
        return True

    def _create_version(
        self, state: PathState, context: Vector, again: Version | None = None
    ) -> Version:
        """Make a version with a new dot and stamp."""
        if not self.owns_incarnation or self._n >= dots.LAST_NUMBER:
            # The database may have been restored from a backup, so its next dots may exist.
            self._renew_incarnation()
        self._stamp = hlc.next_stamp(self._stamp, self.now_ms)
        self._n = dots.next_number(self._n, self.author if state.author is None else state.author)
        return Version(
            kind=int(state.kind),
            deleted=state.deleted,
            content=state.content,
            target=state.target,
            content_type=state.content_type,
            executable=state.executable,
            mtime=state.mtime,
            created=state.created,
            stamp=again.stamp if again else self._stamp,
            node=again.node if again else self.node,
            incarnation=self._incarnation,
            n=self._n,
            vector=context,
            base=state.base,
        )

    def _set(self, key: bytes, entry: Entry, via: int) -> None:
        if key not in self._open and key not in self._kept:
            self._unsorted.append(key)
            self._replaced[key] = self._original_entry(key)
        self._open[key] = entry
        self._open_via[key] = via
        if self._adopted is not None:
            self._after_adoption.append(key)

    def _detect_copied_database(self, seen: Vector) -> None:
        """Begin a new incarnation if a vector has dots that this node has not issued yet.

        Such dots were issued by a copy of this database, so the next dot would identify two
        versions.
        """
        for incarnation, n in seen:
            if incarnation == self._incarnation and dots.is_ahead_of_counter(n, self._n):
                self._renew_incarnation()
                return

    def _renew_incarnation(self) -> None:
        if self._n:
            self.ended_dots.append(self.last_dot)
        self._incarnation, self._n = new_incarnation(), 0
        self.owns_incarnation = True

    def _separate_duplicate_dots(self, ours: Entry, theirs: Entry) -> tuple[Entry, Entry]:
        """Give one of two different versions with the same dot a new dot, so that both are kept.

        Only a copied database produces duplicate dots. On every node, the version with the smaller
        encoding keeps the dot, so all nodes agree.
        """
        own = {version.dot: version for version in ours.versions}
        other = {version.dot: version for version in theirs.versions}
        clashes = [dot for dot in own.keys() & other.keys() if own[dot] != other[dot]]
        if not clashes:
            return ours, theirs
        for dot in clashes:
            first, second = sorted((own[dot], other[dot]), key=msgspec.msgpack.encode)
            self._renew_incarnation()
            own[dot] = other[dot] = first
            renamed = self._create_version(state_of(second), second.vector)
            own[renamed.dot] = renamed
        return Entry(maximal_versions(own)), Entry(maximal_versions(other))

    # Long operations

    def begin_detached(self, author: int, last: Dot | None) -> None:
        """Start this draft's only operation, whose edits another draft will adopt.

        ``last`` is the last dot of an incarnation that only this operation continues, or None to
        begin a new incarnation. Reuse matters because each additional incarnation stays in the
        vectors of all entries that it changes.
        """
        self._incarnation, self._n = last or (new_incarnation(), 0)
        self.owns_incarnation = True
        self.begin_operation(author)

    def detached_edits(self) -> DetachedEdits:
        """Return the edits of the operation that `begin_detached` started."""
        marks = ConflictMarks(self.entry, self.has_inside)
        built = ((key, self._build_edit(key, entry, marks)) for key, entry in self._open.items())
        edits = {key: one for key, one in built if one is not None}
        return DetachedEdits(
            entries=self._open,
            via=self._open_via,
            replaced=self._replaced,
            read_keys=self._read_keys,
            read_subtrees=self._read_subtrees,
            merged=self._merged,
            leading_tombstones=self._leading_tombstones,
            node=self.node,
            stamp=self._stamp,
            ended=(*self.ended_dots, self.last_dot),
            edits=edits,
            conflicts=marks.found,
            live_leaves=merkle.precompute_leaves(
                {k: one.data for k, one in edits.items() if one.is_live}
            ),
            dead_leaves=merkle.precompute_leaves(
                {key: one.data for key, one in edits.items() if not one.is_live}
            ),
        )

    def adopt_edits(self, detached: DetachedEdits, changed: Collection[bytes]) -> bool:
        """Adopt the edits of an operation that ran on another draft, on an earlier head.

        ``changed`` holds the keys that commits have changed since that head. Returns False if the
        operation depended on any of them and must run again.
        """
        if detached.node != self.node or any(map(detached.depends_on, (*changed, *self._kept))):
            return False
        self._unsorted += detached.entries
        self._replaced |= detached.replaced
        # Copy, because the commit may be retried without the other edits of this attempt.
        self._open, self._open_via = dict(detached.entries), dict(detached.via)
        self._leading_tombstones, self._adopted = list(detached.leading_tombstones), detached
        self._read_keys, self._read_subtrees = set(detached.read_keys), set(detached.read_subtrees)
        self._after_adoption = []
        self._merged |= detached.merged
        self._stamp = max(self._stamp, detached.stamp)
        self.ended_dots += detached.ended
        self._open_free = [detached.ended[-1]]
        return True

    # Committing

    def build_commit(self, cache: NodeCache) -> Commit | None:
        """Return the commit with the edits of all kept operations; None when nothing changed."""
        before = self.view.head
        visible: dict[bytes, bytes | None] = {}
        tombstones: dict[bytes, bytes | None] = {}
        changes: list[Change] = []
        marks = ConflictMarks(self.entry, self.has_inside)
        for key, entry in self._kept.items():
            edit = self._ready.get(key)
            if edit is None or edit.entry is not entry:
                self._conflicts.pop(key, None)
                edit = self._build_edit(key, entry, marks)
                if edit is None:
                    continue
            home, other = (visible, tombstones) if edit.is_live else (tombstones, visible)
            home[key] = edit.data
            if edit.liveness_changed:
                other[key] = None
            seq = before.seq + len(changes) + 1
            changes.append(Change(seq, key, edit.was, edit.now, self._kept_via[key]))
        tombstones.update(dict.fromkeys(self._forgotten - self._kept.keys()))
        if not changes and not tombstones and self.node == before.node:
            return None
        live = merkle.edit(before.root, cache.read, visible, self._live_leaves)
        dead = merkle.edit(before.tombstone_root, cache.read, tombstones, self._dead_leaves)
        cache.add(live)
        cache.add(dead)
        after = replace(
            before,
            root=live.root,
            tombstone_root=dead.root,
            seq=changes[-1].seq if changes else before.seq,
            stamp=self._stamp,
            incarnation=self._incarnation,
            n=self._n,
            node=self.node,
        )
        self.built_commit = Commit(
            before=before,
            after=after,
            nodes={**live.new_bodies, **dead.new_bodies},
            dropped=(live.dropped | dead.dropped)
            - live.new_bodies.keys()
            - dead.new_bodies.keys(),
            changes=changes,
            conflicts=self._conflicts | marks.found,
        )
        return self.built_commit

    def _build_edit(self, key: bytes, entry: Entry, marks: ConflictMarks) -> Edit | None:
        """Return the `Edit` for a new entry, or None if the entry is unchanged."""
        old = self._original_entry(key)
        if old == entry:
            return None
        was, now = None if old is None else visible_versions(old), visible_versions(entry)
        is_live = now.is_live
        if was is not None or (is_live and (key in self._merged or now.losers)):
            marks.check_path(key, was, now, is_merged=key in self._merged)
        has_turned = was is not None and was.is_live != is_live
        return Edit(entry, encode_entry(entry), kind_of(was), kind_of(now), is_live, has_turned)


def _path_too_long_error(key: bytes) -> BadRequestError:
    return BadRequestError(f"{from_key(key)[:100]}... would be longer than {MAX_PATH} bytes")
