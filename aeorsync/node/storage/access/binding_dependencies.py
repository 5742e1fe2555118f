"""Remembers which entries of the tree the record of each key or user depends on.

This is bookkeeping, and decides nothing about access. It lets a commit skip the records that it
cannot affect, and lets a request skip following items that have not moved. A dependency is never
removed: an outdated one costs a check, whereas a missing one would miss a move.
"""

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple
from uuid import UUID

from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import TreePath, ancestors, from_key, is_inside, name, to_key
from aeorsync.core.versions import Entry
from aeorsync.errors import CorruptError
from aeorsync.node.storage.access import bound_records
from aeorsync.node.storage.access.json_records import RecordStore
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.store.base import Change, Head
from aeorsync.node.storage.tree.items import TreeReader
from aeorsync.node.storage.tree.views import View


class _RecordingReader:
    """A tree that reports each key before it reads the entry."""

    def __init__(self, tree: TreeReader, on_read: Callable[[bytes], None]) -> None:
        self._tree = tree
        self._on_read = on_read
        # False after `has_inside`, whose result depends on a range of keys that is not reported.
        self.has_reported_all = True

    def entry(self, key: bytes) -> Entry | None:
        self._on_read(key)
        return self._tree.entry(key)

    def has_inside(self, key: bytes) -> bool:
        self.has_reported_all = False
        return self._tree.has_inside(key)


class _UnmovedRecords(NamedTuple):
    """The records that `bound_records.follow` leaves unchanged at one head."""

    head: Head
    records: dict[UUID, KeyRecord | UserRecord]  # by key id or user id


class Dependencies:
    """Follows the items of records, and notes what that reads. Blocking and thread-safe."""

    def __init__(self, keys: RecordStore[KeyRecord], users: RecordStore[UserRecord]) -> None:
        self._repository = keys.repository
        self._keys = keys
        self._users = users
        self._lock = threading.Lock()
        # For each key of the tree, the records that depend on its entry, or once did.
        self._dependents: dict[bytes, set[TreePath]] = {}
        # The records whose dependencies may have changed. Before the first `refresh`, all are.
        self._are_all_outdated = True
        self._outdated: set[TreePath] = set()
        # Replaced as a whole without the lock, so that a head is never paired with other records.
        self._unmoved = _UnmovedRecords(self._repository.head, {})
        self._watchers: list[Callable[[], None]] = []
        self._repository.watch_records(
            self._on_records_changed, keys.schema.path, users.schema.path
        )
        self._repository.add_commit_listener(self._on_commit)

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call ``watcher`` after each commit that changes an entry on which a record depends."""
        self._watchers = [*self._watchers, watcher]

    def has_dependents(self, key: bytes) -> bool:
        """Whether a record depends on a key of the tree. Never blocks."""
        return key in self._dependents

    @property
    def is_empty(self) -> bool:
        """Whether no record depends on anything."""
        return not self._dependents

    def dependents_of(self, keys: Iterable[bytes]) -> list[TreePath]:
        """Return the sorted paths of the records that depend on some keys of the tree."""
        if self.is_empty:
            return []
        relevant_keys = [key for key in keys if key in self._dependents]
        if not relevant_keys:
            return []
        with self._lock:
            return sorted(set().union(*(self._dependents[key] for key in relevant_keys)))

    def all_dependents(self) -> list[TreePath]:
        """Return the sorted paths of the records that depend on anything."""
        with self._lock:
            return sorted(set().union(*self._dependents.values()))

    def follow[R: (KeyRecord, UserRecord)](self, record: R, tree: TreeReader) -> R:
        """Call `bound_records.follow`, and note the entries on which the result depends."""
        if isinstance(record, KeyRecord):
            record_path = self._keys.schema.record_path(record.key_id)
        else:
            record_path = self._users.schema.record_path(record.user_id)

        def add_dependency(key: bytes) -> None:
            with self._lock:
                self._dependents.setdefault(key, set()).add(record_path)

        followed = bound_records.follow(record, _RecordingReader(tree, add_dependency))
        for path in bound_records.bound_paths(followed) | _directories_above_denials(followed):
            add_dependency(to_key(path))
        return followed

    def follow_unless_unmoved[R: (KeyRecord, UserRecord)](self, record: R, view: View) -> R:
        """Like `follow`, but skip a record if nothing that it depends on has changed."""
        head, unmoved = self._unmoved
        if head != view.head:
            unmoved = {}
            self._unmoved = _UnmovedRecords(view.head, unmoved)
        record_id = record.key_id if isinstance(record, KeyRecord) else record.user_id
        if unmoved.get(record_id) == record:
            return record
        # `follow` notes the keys. This reader only shows whether the result depends on anything
        # else, in which case a commit could change it unnoticed.
        reader = _RecordingReader(view, lambda _: None)
        followed = self.follow(record, reader)
        if followed == record and reader.has_reported_all:
            unmoved[record_id] = record
        return followed

    def refresh(self, view: View) -> None:
        """Note the dependencies of new or changed records, and of those whose items changed."""
        if not (self._are_all_outdated or self._outdated):
            return
        with self._lock:
            are_all_outdated = self._are_all_outdated
            outdated = self._outdated
            self._are_all_outdated = False
            self._outdated = set()
        with suppress(CorruptError):  # a repair must be able to commit
            records = (
                self._read_all_records() if are_all_outdated else self._read_records(outdated)
            )
            for record in records:
                if isinstance(record, UserRecord):
                    self.follow(record, view)
                elif record.is_usable(self._repository.now_ms()):
                    self.follow(bound_records.with_older_grant_bound(record), view)

    def _read_all_records(self) -> Iterator[KeyRecord | UserRecord]:
        for store in (self._keys, self._users):
            yield from (record for _, record in store.all())

    def _read_records(self, paths: set[TreePath]) -> Iterator[KeyRecord | UserRecord]:
        """Yield the records at some paths, except those that no longer exist."""
        for store in (self._keys, self._users):
            names = (record_name(path) for path in paths if is_inside(path, store.schema.path))
            yield from filter(None, map(store.get, names))

    def _mark_outdated(self, record_paths: Iterable[TreePath]) -> None:
        with self._lock:
            if not self._are_all_outdated:
                self._outdated.update(record_paths)

    def _on_records_changed(self, changes: list[Change]) -> None:
        self._mark_outdated(from_key(change.key) for change in changes)

    def _on_commit(self, committed: Committed) -> None:
        head, unmoved = self._unmoved
        # Copy first: a record that is added later may depend on a key that is not checked here.
        unmoved = dict(unmoved)
        affected = self.dependents_of(change.key for change in committed.changes)
        if affected:
            self._mark_outdated(affected)
            for watcher in self._watchers:
                watcher()
            return
        # If nothing else lies between the two heads, the same records are unmoved at the new one.
        is_next_commit = bool(committed.changes) and committed.changes[0].seq == head.seq + 1
        if is_next_commit:
            self._unmoved = _UnmovedRecords(committed.head, unmoved)


def record_name(path: TreePath) -> str:
    """Return the name under which the record at a path is stored."""
    return name(path).removesuffix(".json")


def _directories_above_denials(record: KeyRecord | UserRecord) -> set[TreePath]:
    """Return the directories whose moves carry a denial along even if its path is vacant."""
    directories: set[TreePath] = set()
    for rules in bound_records.rule_lists(record):
        for rule in rules:
            if rule.item and rule.is_denial:
                directories.update(ancestors(TreePath(rule.item.path)))
    return directories
