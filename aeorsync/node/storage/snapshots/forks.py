"""Implements forks, which are writable branches of the tree.

A fork consists of its base tree, which is retained, and its changes. The changes are ordinary
entries in the system namespace, so the usual code persists, replicates and merges them.

    in the fork       in the current tree
    -----------       -------------------
    /a.txt written    /.aeordb-system/forks/<id>/a.txt
    /a.txt deleted    a live entry at the same path, with the content type `DELETION_MARKER_TYPE`;
                      a tombstone would mean that the fork has not changed /a.txt
    not changed       no entry; readers see the base tree

A change hides the versions that the fork inherited at that path. Inherited versions that the
writer had not seen are therefore first copied into the fork, where they conflict with the change.

Every write to a fork also rewrites the fork's record, unchanged. If one client deletes the fork
while another client writes to it on another node, the record is in conflict and the fork is kept.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from heapq import merge
from itertools import groupby
from operator import attrgetter, itemgetter

from msgspec.structs import replace

from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import MAX_PATH, ROOT, TreePath, ancestors, from_key, parent, to_key
from aeorsync.core.versions import (
    Content,
    Entry,
    Kind,
    Vector,
    Version,
    covers,
    decode_entry,
    encode_entry,
)
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.node.storage.changes.operations import make_folder
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import (
    PathState,
    is_file_or_symlink,
    recreated_side_base,
    state_of,
)
from aeorsync.node.storage.commit.resolved_conflicts import Tombstone
from aeorsync.node.storage.records.record_cache import delete_record
from aeorsync.node.storage.tree.private_folders import paths_to_skip
from aeorsync.node.storage.tree.snapshot_records import Fork
from aeorsync.node.storage.tree.views import View, key_range_inside

DELETION_MARKER_TYPE = "\0gone"
"""Content type that marks a deletion in a fork. No HTTP header can contain this value."""
_NOTHING = Content(content_hash(b""), 0)


class ForkView(View):
    """A view of a fork: its changes layered over its base tree."""

    def __init__(self, view: View, fork: Fork) -> None:
        base = view.for_trees(*fork.trees)
        super().__init__(base.head, view.cache, lambda _: view.close())
        self._changed = view
        self._base = base
        self.fork = fork
        self._folder = to_key(fork.folder)

    def live_data(self, key: bytes) -> bytes | None:
        data = self._changed.live_data(_overlay_key(self._folder, key))
        return self._base.live_data(key) if data is None else _to_live_fork_data(data)

    def live_items(
        self, start: bytes = b"", stop: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        end = self._folder + b"\x01" if stop is None else _overlay_key(self._folder, stop)
        first = len(self._folder) + 1
        over = self._changed.live_items(_overlay_key(self._folder, start), end)
        changed = ((key[first:], 0, data) for key, data in over if len(key) >= first)
        kept = ((key, 1, data) for key, data in self._base.live_items(start, stop))
        for key, rows in groupby(merge(changed, kept, key=itemgetter(0, 1)), itemgetter(0)):
            _, is_kept, data = next(rows)
            if is_kept:
                yield key, data
            elif (seen := _to_live_fork_data(data)) is not None:
                yield key, seen

    def entry(self, key: bytes) -> Entry | None:
        data = self._changed.live_data(_overlay_key(self._folder, key))
        entry = None if data is None else _to_fork_entry(decode_entry(data))
        return self._base.entry(key) if entry is None else entry

    def changes(self, after: bytes) -> Iterator[tuple[bytes, bytes | None, bytes | None]]:
        """Yield the written keys after ``after``, each with its base and current entry."""
        first = len(self._folder) + 1
        start = _overlay_key(self._folder, after)
        for key, _ in self._changed.live_items(start, self._folder + b"\x01"):
            if key > start:
                own = key[first:]
                yield own, self._base.live_data(own), self.live_data(own)

    def folder_digest(self, folder: TreePath) -> bytes:
        return self._base.folder_digest(folder) + self._changed.folder_digest(
            _overlay_path(self.fork, folder)
        )

    def has_inside(self, key: bytes) -> bool:
        return next(self.live_items(*key_range_inside(key)), None) is not None


class ForkDraft(Draft):
    """Translates edits of a fork into edits of the current tree, which stores them.

    This draft holds no edits of its own. It rejects operations that only the current tree
    supports, such as `merge`.
    """

    def __init__(self, draft: Draft, fork: Fork) -> None:
        """Wrap a draft of the current tree, including its pending edits.

        Raises `NotFoundError` if the fork was deleted.
        """
        record = draft.live(fork.path)
        if record is None:
            raise NotFoundError(f"there is no fork {fork.name}")
        super().__init__(ForkView(draft.view, fork), draft.now_ms, own_incarnation=None)
        self.node, self.author = draft.node, draft.author
        self._draft = draft
        self._base = draft.view.for_trees(*fork.trees)
        self._fork = fork
        self._folder = to_key(fork.folder)
        self._unwritten: Version | None = record.winner

    def entry(self, key: bytes) -> Entry | None:
        over = self._draft.entry(_overlay_key(self._folder, key))
        entry = None if over is None else _to_fork_entry(over)
        return self._base.entry(key) if entry is None else entry

    def keys_inside(self, path: TreePath) -> list[bytes]:
        keys = {key for key, _ in self._base.walk(path)}
        for key, is_live in self._changed_inside(path):
            (keys.add if is_live else keys.discard)(key)
        return sorted(keys)

    def has_inside(self, key: bytes) -> bool:
        path = from_key(key)
        changed = dict(self._changed_inside(path))
        return any(changed.values()) or any(key not in changed for key, _ in self._base.walk(path))

    def is_key_unused(self, key: bytes) -> bool:
        return self.entry(key) is None and not self.has_inside(key)

    def write_first_version(self, key: bytes, state: PathState, context: Vector = ()) -> Version:
        return self.write(from_key(key), state, context)

    def write(
        self,
        path: TreePath,
        state: PathState,
        context: Vector | None = None,
        again: Version | None = None,
    ) -> Version:
        target = _overlay_path(self._fork, path)
        max_bytes = MAX_PATH - len(self._folder) - 1
        if len(to_key(path)) >= max_bytes:
            text = (
                f"{path[:100]}... is too long for a fork, where a path has up to {max_bytes} bytes"
            )
            raise BadRequestError(text)
        if self._unwritten is not None:
            # Rewrite the record, so that deleting the fork on another node causes a conflict.
            self._draft.write(self._fork.path, state_of(self._unwritten))
            self._unwritten = None
        if context is not None:
            self._copy_unseen_inherited(path, context)
        if state.deleted:
            state = _deletion_marker(state)
        version = self._draft.write(target, state, context, again)
        seen = _to_fork_entry(Entry((version,)))
        return version if seen is None else seen.versions[0]

    def _copy_unseen_inherited(self, path: TreePath, context: Vector) -> None:
        """Copy into the fork the inherited versions of a path that ``context`` does not cover."""
        target = _overlay_path(self._fork, path)
        own, inherited = self._draft.entry_at(target), self._base.visible_at(path)
        if inherited is None or (own is not None and _to_fork_entry(own) is not None):
            return
        for version in (*inherited.losers, inherited.winner):
            if not (version.deleted or covers(context, version.dot)):
                # The copy keeps the stamp and node, which `promote` uses to recognize it.
                self._draft.write(target, state_of(version), own.context if own else (), version)

    def write_tombstones(self, tombstones: Iterable[Tombstone]) -> None:
        """Do nothing: a fork does not track former version names, so it cannot delete by them."""

    def mark_possible_collision(self, path: TreePath) -> None:
        """Do nothing: a fork does not track name conflicts between a file and a folder."""

    def _set(self, key: bytes, entry: Entry, via: int) -> None:
        del key, entry, via
        raise BadRequestError("this operation is not supported in a fork; nothing was changed")

    def _changed_inside(self, path: TreePath) -> Iterator[tuple[bytes, bool]]:
        """Yield the keys below a path that the fork has changed, and whether each is live."""
        for key in self._draft.keys_inside(_overlay_path(self._fork, path)):
            own = key[len(self._folder) + 1 :]
            entry = self.entry(own)
            yield own, entry is not None and visible_versions(entry).is_live


@dataclass(frozen=True, slots=True)
class PromotionResult:
    """The result of promoting a fork."""

    paths: int
    conflicts: int  # number of paths in conflict because the tree had also changed them
    private: list[TreePath]  # private folders that the fork had changed; they are not promoted


def promote(draft: Draft, fork: Fork) -> PromotionResult:
    """Apply the changes of a fork to the current tree.

    If the tree has changed a path since the fork was created, both versions are kept as a
    conflict. The fork is not deleted, and private folders are not changed. If the fork has changed
    any private folder, it retains only those changes.
    """
    base = draft.view.for_trees(*fork.trees)
    folder = to_key(fork.folder)
    entries: dict[TreePath, Entry] = {}
    for key in draft.keys_inside(fork.folder):
        entry = draft.entry(key)
        if entry is not None and (seen := _to_fork_entry(entry)) is not None:
            entries[from_key(key[len(folder) + 1 :])] = seen
    kinds = {path: visible_versions(entry).winner.kind for path, entry in entries.items()}
    skipped, private = paths_to_skip(
        draft.view, {path: kinds[path] == Kind.DIRECTORY for path in kinds}
    )
    changed = [
        path
        for path, entry in entries.items()
        if path not in skipped and _promote_path(draft, base, path, entry)
    ]
    for path in entries.keys() - skipped if private else ():
        delete_record(draft, _overlay_path(fork, path))
    sights = [visible for path in changed if (visible := draft.live(path)) is not None]
    return PromotionResult(len(changed), sum(1 for visible in sights if visible.losers), private)


def discard(draft: Draft, fork: Fork) -> None:
    """Delete all changes of a fork, and its record."""
    for key in reversed(draft.keys_inside(fork.folder)):
        delete_record(draft, from_key(key))
    delete_record(draft, fork.path)


def _promote_path(draft: Draft, base: View, path: TreePath, entry: Entry) -> bool:
    """Write one path of a fork, based on the versions in the fork's base tree.

    Returns whether the path was written.
    """
    context: Vector = ()
    inherited: tuple[Version, ...] = ()
    original = None
    edited = b""
    if (before := base.entry(to_key(path))) is not None:
        context = before.context
        inherited = before.versions
        base_versions = visible_versions(before)
        if base_versions.is_live:
            original = base_versions.winner
            edited = original.content.hash
    visible = visible_versions(entry)
    if not visible.is_live:
        if original is None or draft.live(path) is None:
            return False
        draft.write(path, state_of(original, deleted=True, base=edited), context)
        return True
    _make_parent_unless_file(draft, path)
    sides = sorted(visible.sides, key=attrgetter("rank"))
    unseen = [old for old in inherited if any(_is_copy(side, old) for side in sides)]
    if unseen:
        # The originals stay in the tree, in conflict with what the fork has written.
        sides = _without_copies(sides, unseen)
        context = Entry(tuple(old for old in inherited if old not in unseen)).context
        edited = b""
    # Sides that diverged inside the fork have an ancestor that the main tree never had.
    has_own_ancestor = len(sides) > 1 and context and any(side.base != edited for side in sides)
    for version in sides:
        side_base = recreated_side_base(version) if has_own_ancestor else edited
        draft.write(path, state_of(version, base=side_base), context)
    draft.mark_possible_collision(path)
    return True


def _make_parent_unless_file(draft: Draft, path: TreePath) -> None:
    """Create the parent folder. A file in its way is kept, as when two nodes create both."""
    live_ancestors = filter(None, map(draft.live, ancestors(path)))
    above = next(live_ancestors, None)
    if not is_file_or_symlink(above) and parent(path) != ROOT:
        make_folder(draft, parent(path))


def _without_copies(sides: list[Version], originals: list[Version]) -> list[Version]:
    return [side for side in sides if not any(_is_copy(side, old) for old in originals)]


def _is_copy(version: Version, inherited: Version) -> bool:
    """Whether a version in a fork is an unchanged copy of an inherited version."""
    return (version.stamp, version.node) == (inherited.stamp, inherited.node)


def _deletion_marker(state: PathState) -> PathState:
    return PathState(
        kind=Kind.FILE,
        content=_NOTHING,
        content_type=DELETION_MARKER_TYPE,
        mtime=state.mtime,
        created=state.created,
        base=state.base,
    )


def _to_fork_entry(entry: Entry) -> Entry | None:
    """Convert a stored change to the entry that the fork shows; None if unchanged."""
    versions = [version for version in entry.versions if not version.deleted]
    if not versions:
        return None
    return Entry(tuple(map(_to_fork_version, versions)))


def _to_live_fork_data(data: bytes) -> bytes | None:
    entry = _to_fork_entry(decode_entry(data))
    return encode_entry(entry) if entry is not None and visible_versions(entry).is_live else None


def _to_fork_version(version: Version) -> Version:
    if version.content_type != DELETION_MARKER_TYPE:
        return version
    return replace(version, deleted=True, content_type="")


def _overlay_key(folder: bytes, key: bytes) -> bytes:
    """Return the key at which a fork stores its change of a key."""
    return folder + b"\0" + key


def _overlay_path(fork: Fork, path: TreePath) -> TreePath:
    return fork.folder if path == ROOT else TreePath(fork.folder + path)
