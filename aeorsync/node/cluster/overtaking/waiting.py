"""Holds the changes that were read ahead of a slow cycle, and selects those that go first.

The changes must be all that the peer had at one moment. A group is *ready* once its files are
stored and verified, and is then applied. The others are fetched in two lanes:

    lane     takes the groups that need                         in the order
    ----     --------------------------                         ------------
    small    at most `SMALL_BYTES`, and that much at a time     newest first
    large    at most a quarter of what the cycle has left       smallest first

Both lanes together fetch at most a quarter of the cycle's bytes, apart from small changes that
are newer than all before them. So the cycle, which can use relays, still does most of the work.

This module only reads the repository.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from aeorsync.core.merge import new_versions
from aeorsync.core.paths import SYSTEM, from_key, join, to_key
from aeorsync.core.versions import Entry, contents_of
from aeorsync.node.cluster.overtaking import grants
from aeorsync.node.cluster.overtaking.groups import (
    Change,
    Group,
    covering_keys,
    depends_on_older_files,
    find_groups,
    total_size,
)
from aeorsync.node.cluster.pull.plan import IncomingEntry, PullPlan
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.limits import MIB

SMALL_BYTES: Final = MIB
LARGE_BATCH_BYTES: Final = 8 * MIB
"""Size up to which the large lane fetches several groups together."""
MAX_REMOVED_BYTES: Final = 4 * MIB
"""Total size of the files whose deletion may overtake one cycle."""
MAX_WAITING_ENTRIES: Final = 20_000
"""With more waiting changes than this, only records overtake."""
SMALLER_BY: Final = 4
"""How many times smaller a transfer must be than the one that it overtakes."""
_RECORD_FOLDERS: Final = tuple(
    to_key(join(SYSTEM, name)) + b"\0"
    for name in (
        *("api-keys", "users", "revocations", "passwords", "sso-links", "refresh", "link-uses"),
        *("policies", "members", "nodes", "roles", "addresses", "join-audit", "webdav-reads"),
        "notifications",
    )
)


@dataclass(frozen=True, slots=True)
class Batch:
    """Entries whose files are fetched together."""

    items: list[IncomingEntry]
    size: int = 0  # of the files that are not here under another name
    stamp: int = 0  # of the newest version

    @property
    def plan(self) -> PullPlan:
        """The plan that fetches the files."""
        return PullPlan(len(self.items), self.items, [])


@dataclass(slots=True)
class Selection:
    """What can be done with the waiting changes now."""

    ready: list[IncomingEntry] = field(default_factory=list)  # to apply in one transaction
    removed_bytes: int = 0  # see `Group.removed_bytes`
    unfetched: list[Batch] = field(default_factory=list)  # one for each group that lacks files


class WaitingChanges:
    """The changes that were read ahead of one cycle, and are not applied. Used by one task.

    Attributes:
        takes_files: Whether files can overtake too. If not, only records are held.
        has_rejections: Whether any entry was invalid, and is neither applied nor held.
    """

    def __init__(self, *, is_listing: bool = False) -> None:
        """``is_listing``: whether the cycle is a listing, whose files the reader does not see."""
        self.takes_files = True
        self.has_rejections = False
        self._is_listing = is_listing
        self._items: dict[bytes, IncomingEntry] = {}
        self._fetched: dict[bytes, Entry] = {}  # the entries whose files are stored and verified
        self._failed: dict[bytes, Entry] = {}  # those whose files are left to the cycle
        self._removed_bytes = 0
        self._fetched_bytes = 0
        self._newest_small_stamp = 0

    def __contains__(self, key: bytes) -> bool:
        """Return whether a change of a key waits."""
        return key in self._items

    @property
    def has_all_records(self) -> bool:
        """Whether no record was rejected, and the content of all has arrived."""
        records = (item for key, item in self._items.items() if _is_record(key))
        return not self.has_rejections and all(map(self._is_ready, records))

    def add(self, plan: PullPlan) -> None:
        """Add the new entries of a page. They replace earlier entries of their keys."""
        self.has_rejections |= bool(plan.problems)
        for item in plan.new_entries:
            if self.takes_files or _is_record(item.key):
                self._items[item.key] = item
        if self.takes_files and len(self._items) > MAX_WAITING_ENTRIES:
            self.give_up_files()

    def give_up_files(self) -> None:
        """Leave all files to the cycle. From now on, any of them may be outdated."""
        self.takes_files = False
        self._items = {key: item for key, item in self._items.items() if _is_record(key)}

    # Fetching

    def unfetched_records(self) -> Batch:
        """Return the records whose content must be fetched before `select`."""
        records = (item for key, item in self._items.items() if _is_record(key))
        return Batch(
            [one for one in records if not (self._is_ready(one) or self._has_failed(one))]
        )

    def small_batch(self, selection: Selection, total_bytes: int) -> Batch | None:
        """Return the next batch of the small lane. ``total_bytes`` are those of the cycle."""
        has_share = self._fetched_bytes < total_bytes // SMALLER_BY
        batches = (
            batch
            for batch in selection.unfetched
            if batch.size <= SMALL_BYTES
            and (has_share or not batch.size or batch.stamp > self._newest_small_stamp)
        )
        return _join(sorted(batches, key=lambda batch: -batch.stamp), SMALL_BYTES)

    def large_batch(
        self, selection: Selection, remaining_bytes: int, total_bytes: int
    ) -> Batch | None:
        """Return the next batch of the large lane, given the bytes of the cycle."""
        limit = min(remaining_bytes // SMALLER_BY, total_bytes // SMALLER_BY - self._fetched_bytes)
        batches = (batch for batch in selection.unfetched if SMALL_BYTES < batch.size <= limit)
        return _join(sorted(batches, key=lambda batch: batch.size), min(limit, LARGE_BATCH_BYTES))

    def record_fetched(self, batch: Batch, complete: Iterable[IncomingEntry]) -> None:
        """Record which entries of a batch have their files now. The others have failed."""
        complete_keys = {item.key for item in complete}
        for item in batch.items:
            outcome = self._fetched if item.key in complete_keys else self._failed
            outcome[item.key] = item.entry
        self._fetched_bytes += batch.size
        if batch.size <= SMALL_BYTES:
            self._newest_small_stamp = max(self._newest_small_stamp, batch.stamp)

    def _is_ready(self, item: IncomingEntry) -> bool:
        return not (item.contents or item.elsewhere) or self._fetched.get(item.key) == item.entry

    def _has_failed(self, item: IncomingEntry) -> bool:
        return self._failed.get(item.key) == item.entry

    # Applying

    def select(self, repository: Repository, *, holds_files: bool = False) -> Selection:
        """Decide what to apply and what may be fetched. Blocking.

        With ``holds_files``, only records are applied this time.
        """
        changes = self._read_changes(repository)
        files = [change for change in changes if not _is_record(change.item.key)]
        records = [
            (change.item, self._read_record(repository, change))
            for change in changes
            if _is_record(change.item.key)
        ]
        groups = find_groups(files)
        selection = self._select_groups(repository, groups, lambda _: holds_files)
        outdated = self._find_outdated(files if records else (), selection.ready)
        early = {item.key: record for item, record in records if record.is_early(outdated)}
        if any(record.may_deny for record in early.values()):
            # A denial waits with its record. No other grant may precede it, nor what they hide.
            early |= {item.key: record for item, record in records if record.may_grant}
            tests = [record.make_denial_test() for record in early.values() if record.may_deny]
            selection = self._select_groups(
                repository, groups, lambda group: holds_files or any(map(group.touches, tests))
            )
        selection.ready += (item for item, _ in records if item.key not in early)
        return selection

    def record_applied(self, selection: Selection) -> None:
        """Forget the ready entries of a selection, which are durable now."""
        self._removed_bytes += selection.removed_bytes
        for item in selection.ready:
            self._forget(item.key)

    def waiting_paths(self) -> list[str] | None:
        """Return a few paths, at or below which all missing changes lie; None if unknown."""
        if self._is_listing or self.has_rejections or not self.takes_files:
            return None
        return sorted(map(from_key, covering_keys(self._items)))

    def _forget(self, key: bytes) -> None:
        for known in (self._items, self._fetched, self._failed):
            known.pop(key, None)

    def _read_changes(self, repository: Repository) -> list[Change]:
        """Compare the entries with the tree, and forget those that have arrived in another way."""
        changes = []
        with repository.view() as view:
            for item in list(self._items.values()):
                ours = view.entry(item.key)
                if fresh := new_versions(ours, item.entry):
                    live = [one for one in ours.versions if not one.deleted] if ours else []
                    changes.append(Change(item, live, fresh, ours.context if ours else ()))
                else:
                    self._forget(item.key)
        return changes

    def _read_record(self, repository: Repository, change: Change) -> grants.RecordChange:
        if not self._is_ready(change.item):
            return grants.UNREADABLE
        return grants.read_change(repository, change)

    def _select_groups(
        self, repository: Repository, groups: Iterable[Group], is_held: Callable[[Group], bool]
    ) -> Selection:
        """Select among the groups. One that ``is_held`` may be fetched, but is not applied."""
        selection = Selection()
        for group in sorted(groups, key=lambda one: one.stamp):
            if any(self._must_wait(repository, change) for change in group.changes):
                continue
            removed_bytes = selection.removed_bytes + group.removed_bytes
            if self._removed_bytes + removed_bytes > MAX_REMOVED_BYTES:
                continue
            if unfetched := [item for item in group.items if not self._is_ready(item)]:
                selection.unfetched.append(_make_batch(repository, group, unfetched))
            elif not is_held(group):
                selection.ready += group.items
                selection.removed_bytes = removed_bytes
        return selection

    def _must_wait(self, repository: Repository, change: Change) -> bool:
        item = change.item
        if change.must_wait or self._has_failed(item):
            return True
        if self._is_listing and depends_on_older_files(item.key):
            return True
        # A policy has arrived since the entry was planned without its content.
        return bool(item.elsewhere) and repository.placement.is_placed_here(item.key)

    def _find_outdated(
        self, changes: Iterable[Change], ready: Iterable[IncomingEntry]
    ) -> grants.Outdated:
        ready_keys = {item.key for item in ready}
        waiting = [change for change in changes if change.item.key not in ready_keys]
        return grants.Outdated(
            paths={path for change in waiting if (path := change.outdated_path)},
            is_incomplete=not self.takes_files,
            erased={path for change in waiting if (path := change.erased_path)},
        )


def _make_batch(repository: Repository, group: Group, items: list[IncomingEntry]) -> Batch:
    """Return the batch of a group's unfetched entries. A renamed file is only looked up."""
    held = {
        content
        for change in group.changes
        if change.ours and repository.placement.is_placed_here(change.item.key)
        for content in contents_of(change.ours)
    }
    needed = {content for item in items for content in item.contents}
    if not held.isdisjoint(needed):
        items = [replace(item, local_contents=(*held & {*item.contents},)) for item in items]
    return Batch(items, total_size(needed - held), group.stamp)


def _join(batches: Sequence[Batch], max_bytes: int) -> Batch | None:
    """Join the first batch with the others that fit into ``max_bytes``; None without any."""
    if not batches:
        return None
    items: list[IncomingEntry] = []
    size = stamp = 0
    for batch in batches:
        if not items or size + batch.size <= max_bytes:
            items += batch.items
            size, stamp = size + batch.size, max(stamp, batch.stamp)
    return Batch(items, size, stamp)


def has_unlisted_files(repository: Repository, listed_key: bytes) -> bool:
    """Whether this node has files that a listing has not compared yet. Blocking.

    ``listed_key`` is the last key of the listing so far.
    """
    with repository.view() as view:
        return any(view.walk(after=listed_key))


def _is_record(key: bytes) -> bool:
    """Whether a key is that of an API key, user, member, policy or similar record."""
    return key.startswith(_RECORD_FOLDERS)
