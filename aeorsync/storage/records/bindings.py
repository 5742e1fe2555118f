"""Keeps the records of keys and users in step with the items that they follow.

`bound_rules` says what a move means for a rule. A record is brought up to date whenever it is
read, so a move takes effect on a node with the commit that brings it there. The node that makes a
move also stores the new paths in that commit, for older nodes, which know only globs.
"""

import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from typing import TypeVar
from uuid import UUID

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core import dots
from aeorsync.core.auth.api_keys import KeyRecord, RuleList, merge_rule_lists
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.paths import TreePath, ancestors, from_key, is_inside, name, to_key
from aeorsync.core.versions import Entry
from aeorsync.errors import CorruptError
from aeorsync.storage.changes import crossed_writes, file_identity
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.records import bound_rules
from aeorsync.storage.records.bound_rules import Suspension
from aeorsync.storage.records.json_records import RecordEditor, RecordStore
from aeorsync.storage.records.past_items import item_at_time
from aeorsync.storage.store.base import Change
from aeorsync.storage.tree import items
from aeorsync.storage.tree.items import TreeReader
from aeorsync.storage.tree.move_records import winning_version
from aeorsync.storage.tree.views import View

R = TypeVar("R", KeyRecord, UserRecord)


class _RecordingReader:
    """A tree that reports each key before it reads the entry."""

    def __init__(self, tree: TreeReader, on_read: Callable[[bytes], None]) -> None:
        self._tree = tree
        self._on_read = on_read
        self.has_reported_all = True

    def entry(self, key: bytes) -> Entry | None:
        self._on_read(key)
        return self._tree.entry(key)

    def has_inside(self, key: bytes) -> bool:
        self.has_reported_all = False
        return self._tree.has_inside(key)


class Bindings:
    """The bound rules and public links of all keys and users. Blocking and thread-safe."""

    def __init__(self, keys: RecordStore[KeyRecord], users: RecordStore[UserRecord]) -> None:
        self._repository = keys.repository
        self._keys, self._users = keys, users
        self._lock = threading.Lock()
        # For each key of the tree, the records that depend on its entry, or once did.
        self._dependents: dict[bytes, set[TreePath]] = {}
        # The records whose dependencies may have changed. None stands for all.
        self._outdated: set[TreePath] | None = None
        # A head, and the records that `current` leaves as they are at that head.
        self._unmoved = (self._repository.head, dict[UUID, KeyRecord | UserRecord]())
        self._watchers: list[Callable[[], None]] = []
        self._repository.watch_records(
            self._on_records_changed, keys.schema.path, users.schema.path
        )
        self._repository.add_commit_listener(self._on_commit)
        self._repository.add_closing_step(self.store_moves)

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call ``watcher`` after each commit that may move or suspend a binding."""
        self._watchers = [*self._watchers, watcher]

    def depends_on(self, key: bytes) -> bool:
        """Whether a change at a key of the tree may move or suspend a binding. Never blocks."""
        return key in self._dependents

    def current(self, record: R) -> R:
        """Return a record with the current paths of its items."""
        record = _with_older_grant_bound(record)
        if not _bound_paths(record):
            return record
        # Damage to one part of the tree must not block a key's access to other parts.
        with suppress(CorruptError), self._repository.view() as view:
            head, unmoved = self._unmoved
            if head != view.head:
                unmoved = {}
                self._unmoved = (view.head, unmoved)
            record_id = record.key_id if isinstance(record, KeyRecord) else record.user_id
            if unmoved.get(record_id) == record:
                return record
            reader = _RecordingReader(view, lambda _: None)
            followed = self._follow(record, reader)
            if followed == record and reader.has_reported_all:
                unmoved[record_id] = record
            return followed
        return record

    def in_force(self, record: R) -> R:
        """Return a `current` record without its suspended rules."""
        if not any(rule.item for rules in _rule_lists(record) for rule in rules):
            return record
        with self._repository.view() as view:
            followed = self._follow(record, view)
            return _map_lists(followed, lambda rules: bound_rules.without_suspended(rules, view))

    def suspensions(self, record: KeyRecord | UserRecord) -> list[Suspension]:
        """Return the suspensions of a `current` record."""
        with self._repository.view() as view:
            lists = _rule_lists(record)
            found = {one for rules in lists for one in bound_rules.find_suspensions(rules, view)}
            if isinstance(record, KeyRecord) and (link := record.public_link):
                path = TreePath(link.path)
                is_taken = items.identity_at(view, path) is not None
                if is_taken and not bound_rules.is_link_served(link, view):
                    found.add(Suspension(path, "replaced"))
        return sorted(found)

    def resume(self, draft: Draft, record: R, path: TreePath) -> R:
        """Return a record whose rules and link for a path are bound to the item there now."""
        record = self._follow(_with_older_grant_bound(record), draft)
        record = _map_lists(record, lambda rules: bound_rules.resume(rules, path, draft))
        created = items.identity_at(draft, path)
        if isinstance(record, KeyRecord) and (link := record.public_link) and link.path == path:
            if created is not None:
                merged = bound_rules.merged_identities(draft, path, created)
                link = replace(link, thing_created=created, merged=merged, deleted_digest=UNSET)
            return record.with_public_link(link)
        return record

    def store_moves(self, draft: Draft) -> int:
        """Store what an operation means for the bindings. Return how many links it moves."""
        if self._outdated is None or self._outdated:
            self._read_dependencies(draft.view)
        if draft.peer_merged_keys:
            crossed_writes.separate(draft, self.depends_on)
            if strays := crossed_writes.find_strays(draft, in_directories=bool(self._dependents)):
                self.deny_strays(draft, {stray.path: [to] for stray, to in strays.items()})
            if destinations := crossed_writes.find_concurrent_moves(draft):
                self.deny_strays(draft, destinations)
            return 0
        edited = self._dependents and [key for key in draft.edited if key in self._dependents]
        if not edited:
            return 0
        with self._lock:
            paths = set().union(*(self._dependents[key] for key in edited))
        return sum(self._store(draft, path) for path in sorted(paths))

    def guard_late_write(self, draft: Draft, path: TreePath, read_ms: int) -> None:
        """Keep a write from the audience of items that have taken its path since it was read.

        As in `crossed_writes`, they get new identities, which suspends their links and grants.
        """
        for at in (path, *ancestors(path)):
            meant = item_at_time(draft.view, at, read_ms)
            present = items.identity_at(draft, at)
            if meant is None or present in {None, meant.created}:
                continue
            moved_to = items.locate(draft, meant).reference.path
            last = winning_version(draft.view, to_key(at))
            if moved_to == at or last is None or last.created != present:
                continue  # nothing was archived, or this operation has brought the item
            if at != path:
                self.deny_strays(draft, {path: [TreePath(moved_to + path.removeprefix(at))]})
            self._read_dependencies(draft.view)
            if self.depends_on(to_key(at)):
                file_identity.set_identity(draft, at, file_identity.new_identity(draft, at))

    def deny_strays(
        self,
        draft: Draft,
        strays: Mapping[TreePath, Collection[TreePath]],
        *,
        is_guess: bool = False,
    ) -> None:
        """Extend denials to the second paths of items; see `bound_rules.deny_strays`."""

        def deny(rules: RuleList) -> RuleList:
            return bound_rules.deny_strays(rules, strays, is_guess=is_guess)

        self._change_rules(self._keys.edit(draft), deny)
        self._change_rules(self._users.edit(draft), deny)

    def _change_rules(
        self,
        records: RecordEditor[R],
        change: Callable[[RuleList], RuleList],
    ) -> None:
        with suppress(CorruptError):
            for record_name in records.names():
                if stored := records.get(record_name):
                    record = self._follow(stored, records.draft)
                    new = _map_lists(record, change)
                    if new != record:
                        records.put(record_name, new)

    def store_all(self, draft: Draft) -> None:
        """Store the moves that other nodes made, before their forwarding records expire."""
        with self._lock:
            paths = set().union(*self._dependents.values())
        for path in sorted(paths):
            self._store(draft, path)

    def _store(self, draft: Draft, path: TreePath) -> bool:
        """Bring one stored record up to date. Return whether it is a link that has moved."""
        record_name = name(path).removesuffix(".json")
        with suppress(CorruptError):
            if is_inside(path, self._users.schema.path):
                users = self._users.edit(draft)
                if (user := users.get(record_name)) and (
                    new := self._after_operation(draft, user)
                ) != user:
                    users.put(record_name, new)
                return False
            keys = self._keys.edit(draft)
            key = keys.get(record_name)
            if (
                key
                and key.is_usable(draft.now_ms)
                and (moved := self._after_operation(draft, key)) != key
            ):
                keys.put(record_name, moved)
                return moved.public_link is not None and moved.rules != key.rules
        return False

    def _after_operation(self, draft: Draft, record: R) -> R:
        """Return a record as it must be after the current operation."""
        view = draft.view

        def bind_before(rules: RuleList) -> RuleList:
            return bound_rules.bind_newcomers(rules, view, bound_rules.lost_denials(rules, view))

        # A rule that had no item yet means the one that was there before the operation.
        before = _map_lists(self._follow(_with_older_grant_bound(record), view), bind_before)
        lost = {
            item for rules in _rule_lists(before) for item in bound_rules.lost_denials(rules, view)
        }
        after = _map_lists(before, lambda rules: bound_rules.restart_history(rules, draft))
        after = _map_lists(after, lambda rules: bound_rules.detach_merged_grants(rules, draft))
        if isinstance(after, KeyRecord) and (link := after.public_link):
            after = replace(after, public_link=bound_rules.detach_merged_link(link, draft))
        after = self._follow(after, draft)
        after = _map_lists(
            after, lambda rules: bound_rules.carry_vacant_denials(rules, view, draft)
        )
        after = _map_lists(after, lambda rules: bound_rules.bind_newcomers(rules, draft, lost))
        after = _map_lists(after, lambda rules: bound_rules.retire_denials(rules, draft))
        if isinstance(after, KeyRecord):
            if link := after.public_link:
                after = replace(after, public_link=bound_rules.remember_deleted(link, draft))
            for path in list(_recreated_grants(after, draft)):
                if self._is_author(after, draft):  # nobody else's files are in there
                    after = self.resume(draft, after, path)
        return after

    def _is_author(self, record: KeyRecord, draft: Draft) -> bool:
        holders = [record.device or record.key_id]
        if record.is_share:
            keys = self._keys.edit(draft).all()
            holders = [key.key_id for key in keys if key.login and key.user_id == record.user_id]
        return record.public_link is None and draft.author in map(dots.author_mark_of_key, holders)

    def _follow(self, record: R, tree: TreeReader) -> R:
        if isinstance(record, KeyRecord):
            path = self._keys.schema.record_path(record.key_id)
        else:
            path = self._users.schema.record_path(record.user_id)

        def add_dependency(key: bytes) -> None:
            with self._lock:
                self._dependents.setdefault(key, set()).add(path)

        reader = _RecordingReader(tree, add_dependency)
        followed = _map_lists(record, lambda rules: bound_rules.follow_rules(rules, reader))
        if isinstance(followed, KeyRecord):
            if link := followed.public_link:
                followed = bound_rules.follow_link(followed, link, reader)
            elif followed.folder and (item := followed.rules and followed.rules[0].item):
                followed = replace(followed, folder=item.path)
        denials = (r.item for rules in _rule_lists(followed) for r in rules if r.is_denial)
        above = {up for item in denials if item for up in ancestors(TreePath(item.path))}
        for bound_path in _bound_paths(followed) | above:
            add_dependency(to_key(bound_path))
        return followed

    def _read_dependencies(self, view: View) -> None:
        with self._lock:
            outdated, self._outdated = self._outdated, set()
        with suppress(CorruptError):  # a repair must be able to commit
            for record in self._read_records(outdated):
                if isinstance(record, UserRecord):
                    self._follow(record, view)
                elif record.is_usable(self._repository.now_ms()):
                    self._follow(_with_older_grant_bound(record), view)

    def _read_records(self, paths: set[TreePath] | None) -> Iterator[KeyRecord | UserRecord]:
        for store in (self._keys, self._users):
            if paths is None:
                yield from (record for _, record in store.all())
                continue
            names = (name(path) for path in paths if is_inside(path, store.schema.path))
            yield from filter(None, (store.get(one.removesuffix(".json")) for one in names))

    def _on_records_changed(self, changes: list[Change]) -> None:
        with self._lock:
            if self._outdated is not None:
                self._outdated.update(from_key(change.key) for change in changes)

    def _on_commit(self, committed: Committed) -> None:
        head, unmoved = self._unmoved
        # Copy first: a record that is added later may depend on a key that is not checked here.
        unmoved = dict(unmoved)
        dependents = self._dependents
        keys = dependents and [one.key for one in committed.changes if one.key in dependents]
        if keys:
            with self._lock:
                if self._outdated is not None:
                    self._outdated.update(*(dependents[key] for key in keys))
            for watcher in self._watchers:
                watcher()
        elif committed.changes and committed.changes[0].seq == head.seq + 1:
            self._unmoved = (committed.head, unmoved)


def shared_paths(record: KeyRecord | UserRecord) -> set[TreePath]:
    """Return the paths that a record shares by a public link or a bound grant."""
    lists = _rule_lists(record)[:1]
    paths = {r.item.path for rules in lists for r in rules if r.item and not r.is_denial}
    if isinstance(record, KeyRecord) and record.public_link:
        paths.add(record.public_link.path)
    return set(map(TreePath, paths))


def _bound_paths(record: KeyRecord | UserRecord) -> set[TreePath]:
    lists = _rule_lists(record)
    bound = {TreePath(rule.item.path) for rules in lists for rule in rules if rule.item}
    return bound | shared_paths(record)


def _rule_lists(record: KeyRecord | UserRecord) -> tuple[RuleList, ...]:
    return record.rules, *record.bounds


def _map_lists(record: R, change: Callable[[RuleList], RuleList]) -> R:
    lists = tuple(map(change, _rule_lists(record)))
    if lists == _rule_lists(record):
        return record
    return replace(record, rules=lists[0], bounds=tuple(merge_rule_lists(lists[1:])))


def _with_older_grant_bound(record: R) -> R:
    return bound_rules.bind_older_grant(record) if isinstance(record, KeyRecord) else record


def _recreated_grants(record: KeyRecord, draft: Draft) -> Iterator[TreePath]:
    """Yield the paths at which the operation has put a new item in place of a granted one."""
    for item in {rule.item for rule in record.rules if rule.item and not rule.is_denial}:
        path = TreePath(item.path)
        before = draft.entry_before_operation(to_key(path))
        was_granted = before is None or all(v.created == item.created for v in before.versions)
        if was_granted and items.identity_at(draft, path) not in {None, item.created}:
            yield path
