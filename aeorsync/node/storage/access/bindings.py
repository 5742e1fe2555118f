"""Keeps the records of keys and users in step with the items that they follow.

This module decides when a record changes. The rules in italics are those of the model in
``docs/internals/design.md``.

    when                        what happens               reason
    ----                        ------------               ------
    a record is read            it follows its items       a move takes effect on a node with the
                                                           commit that brings it there
    access is checked           suspended rules are left   *a suspension is derived*
                                out
    this node changes an item   the same commit stores     some steps need the tree from before
                                the record
    a peer's changes arrive     no move is stored          the peer has stored it, and two writers
                                                           would overwrite each other's records
    a write has crossed a move  the item that took the     *grant needs both*: the write was not
                                path gets a new identity   meant for its audience
    content has strayed         denials extend to it       *denial needs either*
    a client misses an item     its denials are marked     *a lost denial suspends*
    move records expire soon    all records are stored     the items could not be followed later

`bound_rules` says what a move means for one rule, and `binding_updates` what an operation changes
in a record. `binding_dependencies` knows which records a commit can affect.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from uuid import UUID

from aeorsync.core.auth import devices, people
from aeorsync.core.auth.api_keys import KeyRecord, RuleList
from aeorsync.core.auth.public_links import PublicLink
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import TreePath, ancestors, is_inside, to_key
from aeorsync.errors import CorruptError
from aeorsync.node.storage.access import (
    binding_updates,
    bound_records,
    bound_rules,
    denial_marks,
    spared_folders,
)
from aeorsync.node.storage.access.binding_dependencies import Dependencies, record_name
from aeorsync.node.storage.access.bound_records import map_rules, rule_lists
from aeorsync.node.storage.access.bound_rules import Suspension
from aeorsync.node.storage.access.json_records import RecordEditor, RecordStore
from aeorsync.node.storage.access.key_lookup import KeyLookup
from aeorsync.node.storage.access.past_items import item_at_time
from aeorsync.node.storage.changes import crossed_writes, file_identity
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.move_records import winning_version
from aeorsync.node.storage.tree.views import View


class Bindings:
    """The bound rules and public links of all keys and users. Blocking and thread-safe."""

    def __init__(self, keys: RecordStore[KeyRecord], users: RecordStore[UserRecord]) -> None:
        self._repository = keys.repository
        self._keys, self._users = keys, users
        self._dependencies = Dependencies(keys, users)
        self._repository.add_closing_step(self.store_moves)

    def watch(self, watcher: Callable[[], None]) -> None:
        """Call ``watcher`` after each commit that may move or suspend a binding."""
        self._dependencies.watch(watcher)

    def depends_on(self, key: bytes) -> bool:
        """Whether a change at a key of the tree may move or suspend a binding. Never blocks."""
        return self._dependencies.has_dependents(key)

    # Reading

    def current[R: (KeyRecord, UserRecord)](self, record: R) -> R:
        """Return a record with the current paths of its items."""
        record = bound_records.with_older_grant_bound(record)
        if not bound_records.bound_paths(record):
            return record
        # Damage to one part of the tree must not block a key's access to other parts.
        with suppress(CorruptError), self._repository.view() as view:
            return self._dependencies.follow_unless_unmoved(record, view)
        return record

    def in_force[R: (KeyRecord, UserRecord)](self, record: R) -> R:
        """Return a `current` record without its suspended rules."""
        if not any(rule.item for rules in rule_lists(record) for rule in rules):
            return record
        with self._repository.view() as view:
            followed = self._dependencies.follow(record, view)
            if not _is_wholly_suspended(followed, view):
                return map_rules(followed, partial(bound_rules.without_suspended, view=view))
            if spared := self._find_spared(followed, view):
                return spared_folders.confine(followed, spared, view)
            return map_rules(followed, lambda rules: rules and devices.NO_RIGHTS)

    def is_wholly_suspended(self, record: KeyRecord | UserRecord) -> bool:
        """Whether a `current` record allows nothing outside the folders that are spared."""
        return any(one.reason != "replaced" for one in self.suspensions(record))

    def suspensions(self, record: KeyRecord | UserRecord) -> list[Suspension]:
        """Return the suspensions of a `current` record."""
        suspensions = set[Suspension]()
        link = record.public_link if isinstance(record, KeyRecord) else None
        with self._repository.view() as view:
            for rules in rule_lists(record):
                suspensions.update(bound_rules.find_suspensions(rules, view))
            if suspensions and self._is_all_spared(record, view):
                suspensions = {one for one in suspensions if one.reason == "replaced"}
            if link and _is_link_replaced(link, view):
                suspensions.add(Suspension(TreePath(link.path), "replaced"))
        return sorted(suspensions)

    def _find_spared(self, record: KeyRecord | UserRecord, view: View) -> list[TreePath]:
        """Return the spared own folders of the people whose suspension has stopped a record."""
        lookup, now_ms = KeyLookup.in_store(self._keys), self._repository.now_ms()
        makers = devices.with_makers(record, lookup)[1:] if isinstance(record, KeyRecord) else []
        maker_ids = {maker.user_id for maker in makers}
        lost = spared_folders.find_lost_paths(record, view)

        def is_denied_too(user_id: UUID) -> bool:
            user = self._users.get(user_id)
            followed = user and self._dependencies.follow(user, view)
            return followed is not None and lost <= spared_folders.find_lost_paths(followed, view)

        # A maker's folder is spared only if the maker is denied all that has vanished. Otherwise
        # the maker may have moved one of those items into it.
        user_ids = ({record.user_id} - maker_ids) | set(filter(is_denied_too, maker_ids))
        shares = (lookup.valid_grants(user_id, now_ms) for user_id in sorted(user_ids))
        ownerships = filter(None, map(people.own_folder_share, shares))
        return spared_folders.find_spared(record, list(map(self.current, ownerships)), view)

    def _is_all_spared(self, record: KeyRecord | UserRecord, view: View) -> bool:
        """Whether a record is a share, grant or link within a spared folder."""
        if not isinstance(record, KeyRecord) or not (record.is_grant or record.public_link):
            return False
        path = (
            TreePath(record.public_link.path) if record.public_link else devices.folder_of(record)
        )
        return any(is_inside(path, folder) for folder in self._find_spared(record, view))

    def would_mark(self, report: denial_marks.Report) -> bool:
        """Whether `mark_vanished` would change a record. Unlike it, this needs no commit."""
        now_ms = self._repository.now_ms()
        keys = (key for _, key in self._keys.all() if not key.is_revoked)
        users = (user for _, user in self._users.all())
        with self._repository.view() as view:
            try:
                records: list[KeyRecord | UserRecord] = [*keys, *users]
                lists = (rules for record in records for rules in rule_lists(record))
                denying = filter(bound_rules.list_denials, lists)
                return any(
                    denial_marks.mark(rules, report, view, now_ms) != rules
                    for rules in map(partial(bound_rules.follow_rules, tree=view), denying)
                )
            except CorruptError:
                return True  # the intact records may still need marks

    # Storing

    def follow[R: (KeyRecord, UserRecord)](self, draft: Draft, record: R) -> R:
        """Like `current`, for the tree of a draft."""
        return self._dependencies.follow(bound_records.with_older_grant_bound(record), draft)

    def store_moves(self, draft: Draft) -> int:
        """Store what an operation means for the bindings. Return how many links it moves."""
        self._dependencies.refresh(draft.view)
        if draft.peer_merged_keys:
            self._guard_crossed_writes(draft)
            return 0
        return self._store_records(draft, self._dependencies.dependents_of(draft.edited))

    def store_all(self, draft: Draft) -> None:
        """Store the moves that other nodes made, before their forwarding records expire."""
        self._store_records(draft, self._dependencies.all_dependents())

    def _store_records(self, draft: Draft, record_paths: list[TreePath]) -> int:
        """Bring some stored records up to date. Return how many are links that have moved."""
        moved_links = 0
        for path in record_paths:
            with suppress(CorruptError):  # a damaged record must not block changes to files
                if is_inside(path, self._users.schema.path):
                    self._store_user(draft, record_name(path))
                else:
                    is_moved_link = self._store_key(draft, record_name(path))
                    moved_links += is_moved_link
        return moved_links

    def _store_user(self, draft: Draft, name: str) -> None:
        users = self._users.edit(draft)
        stored = users.get(name)
        if stored is None:
            return
        updated = binding_updates.after_operation(draft, stored, self._dependencies, self._keys)
        if updated != stored:
            users.put(name, updated)

    def _store_key(self, draft: Draft, name: str) -> bool:
        """Bring the record of a key up to date. Return whether it is a link that has moved."""
        keys = self._keys.edit(draft)
        stored = keys.get(name)
        if stored is None or not stored.is_usable(draft.now_ms):
            return False
        updated = binding_updates.after_operation(draft, stored, self._dependencies, self._keys)
        if updated == stored:
            return False
        keys.put(name, updated)
        return updated.public_link is not None and updated.rules != stored.rules

    # Writes that have crossed a move

    def _guard_crossed_writes(self, draft: Draft) -> None:
        """Keep the writes that a merge with a peer has misplaced from gaining readers."""
        crossed_writes.separate(draft, self.depends_on)
        has_bindings = not self._dependencies.is_empty
        if strays := crossed_writes.find_strays(draft, in_directories=has_bindings):
            self.deny_strays(draft, {stray.path: [to] for stray, to in strays.items()})
        if destinations := crossed_writes.find_concurrent_moves(draft):
            self.deny_strays(draft, destinations)

    def guard_late_write(self, draft: Draft, path: TreePath, read_ms: int) -> None:
        """Keep a write from the audience of items that have taken its path since it was read.

        This stands in for rule *a write names its item* where a protocol cannot name one.
        """
        for reused_path in (path, *ancestors(path)):
            archive_path = _find_archive_path(draft, reused_path, read_ms)
            if archive_path is None:
                continue
            if reused_path != path:
                meant_path = TreePath(archive_path + path.removeprefix(reused_path))
                self.deny_strays(draft, {path: [meant_path]})
            self._suspend_grants_of(draft, reused_path)

    def _suspend_grants_of(self, draft: Draft, path: TreePath) -> None:
        """Give the item at a path a new identity if anything is bound to it."""
        self._dependencies.refresh(draft.view)
        if self.depends_on(to_key(path)):
            file_identity.set_identity(draft, path, file_identity.new_identity(draft, path))

    def deny_strays(self, draft: Draft, strays: Mapping[TreePath, Collection[TreePath]]) -> None:
        """Extend denials to the second paths of items; see `bound_rules.deny_strays`."""

        def deny(rules: RuleList) -> RuleList:
            return bound_rules.deny_strays(rules, strays)

        self._change_rules(self._keys.edit(draft), deny)
        self._change_rules(self._users.edit(draft), deny)

    def mark_vanished(self, draft: Draft, report: denial_marks.Report) -> None:
        """Suspend the keys and users that are denied some paths; see `denial_marks`."""
        # The stamps of the tree may be ahead of this clock.
        now_ms = max(draft.now_ms, draft.view.head.stamp >> TICK_BITS)
        mark = partial(denial_marks.mark, report=report, tree=draft, now_ms=now_ms)
        self._change_rules(self._keys.edit(draft), mark)
        self._change_rules(self._users.edit(draft), mark)

    def _change_rules[R: (KeyRecord, UserRecord)](
        self,
        records: RecordEditor[R],
        change: Callable[[RuleList], RuleList],
    ) -> None:
        names: list[str] = []
        with suppress(CorruptError):
            names = records.names()
        for name in names:
            with suppress(CorruptError):  # a damaged record must not leave the others exposed
                stored = records.get(name)
                if stored is None or (isinstance(stored, KeyRecord) and stored.is_revoked):
                    continue
                followed = self._dependencies.follow(stored, records.draft)
                changed = map_rules(followed, change)
                if changed != followed:
                    records.put(name, changed)


def _is_wholly_suspended(record: KeyRecord | UserRecord, view: View) -> bool:
    return any(bound_rules.is_wholly_suspended(rules, view) for rules in rule_lists(record))


def _is_link_replaced(link: PublicLink, view: View) -> bool:
    """Whether a link's path has something that the link may not serve."""
    is_taken = items.identity_at(view, TreePath(link.path)) is not None
    return is_taken and not bound_rules.is_link_served(link, view)


def _find_archive_path(draft: Draft, path: TreePath, read_ms: int) -> TreePath | None:
    """Return where the item that had a path at some time is, if it was archived since."""
    meant = item_at_time(draft.view, path, read_ms)
    present = items.identity_at(draft, path)
    if meant is None or present in {None, meant.created}:
        return None
    moved_to = items.locate(draft, meant).reference.path
    if moved_to == path:
        return None  # it was replaced, not moved away
    before = winning_version(draft.view, to_key(path))
    if before is None or before.created != present:
        return None  # this operation has brought the new item
    return moved_to
