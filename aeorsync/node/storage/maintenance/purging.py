"""Performs a node's share of each purge; see `storage.changes.purge`.

    forget    remove the path's history, and the content of deletions that arrived later
    rewrite   rewrite the snapshots and forks that contain the path. The originating node does
              this; another node does it only if it has not happened after `TAKEOVER_DELAY_MS`
    collect   collect all garbage immediately, and erase it from every file
    report    record that this node is done (`storage.records.purges`)

Each pass starts from the current state, and garbage is collected only after a pass has found
nothing. The work therefore resumes after a crash, and also covers data that an offline node
delivers later. Once all members are done, a purge is no longer checked until a member withdraws
its status. That happens if its data folder is an older copy (`storage.records.purges`) or it has
imported an older export.

Where a folder limits its copies, a member may have copied a purged file without having its content
(`storage.maintenance.awaited_history`). The collection spares such content, and runs again once
all members have acknowledged the purge. By then, every copy refers to its content here too.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from aeorsync.core.batches import batched
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Entry, encode_entry
from aeorsync.errors import BusyError, UnavailableError
from aeorsync.node.storage.changes.purge import (
    KeyedEntry,
    find_late_deletions,
    has_purged_version,
    purge_late_deletions,
    related_entries_in_view,
)
from aeorsync.node.storage.commit.replaced_versions import parse
from aeorsync.node.storage.maintenance.awaited_history import HELD_CONTENT, AwaitedHistory
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.records.members import MEMBERS, Members
from aeorsync.node.storage.records.purges import (
    Purge,
    PurgeScope,
    read_purges,
    report_purge_status,
)
from aeorsync.node.storage.records.record_cache import RecordCache
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.purge import (
    contains_purged_versions,
    describe_trees,
    remove_purged_versions,
)
from aeorsync.node.storage.tree.snapshot_records import (
    HISTORY_PREFIXES,
    PURGES,
    REPLACED,
    Fork,
    Snapshot,
    read_snapshots_and_forks,
)
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.clock import WallClock
from aeorsync.wire.purges import BYTES_DEFERRED

TAKEOVER_DELAY_MS: Final = 60_000
"""How long other nodes wait for the originating node to rewrite the snapshots."""
_BATCH: Final = 1000
_AWAITING_DELETIONS: Final = "some deletions have not reached the node yet"
_REMOVING_HISTORY: Final = "the version history is being removed"
_REWRITING: Final = "the snapshots are being rewritten"
_COLLECTING: Final = "the content is being removed"

type Record = Snapshot | Fork


class _RemainingPurgedData(NamedTuple):
    """The data of a purged path that remains on this node."""

    past: Sequence[KeyedEntry]  # its retained history
    deleted: Sequence[bytes]  # keys deleted by a client that was unaware of the purge
    records: Sequence[Record]  # snapshots and forks that contain the path
    awaited: str  # what this node is waiting for; empty if nothing


class PurgeWorker:
    """Performs one node's share of all purges. Blocking and not thread-safe."""

    def __init__(
        self,
        repository: Repository,
        collector: GarbageCollector,
        wall: WallClock,
        clear_copies: Callable[[], None],
        passes_from: Callable[[int, TreePath], bool] = lambda _node, _path: True,
        remove_local_records: Callable[[], None] = lambda: None,
    ) -> None:
        """``clear_copies`` removes the search index and thumbnails, which may show purged files.

        ``passes_from`` returns whether peer connection filters let a path replicate from a node to
        this node.

        ``remove_local_records`` runs before the collection, which erases what it has removed from
        the files of the database.
        """
        self._remove_local_records = remove_local_records
        self._passes_from = passes_from
        self._repository = repository
        self._collector = collector
        self._wall = wall
        self._clear_copies = clear_copies
        self._node = repository.head.node
        nothing: Sequence[Purge] = ()
        self._open = RecordCache(
            repository, PURGES, self._read_unfinished_purges, nothing, also=(MEMBERS,)
        )
        # Pairs of a purge and the trees of a snapshot or fork that contain none of its data.
        self._clean: set[tuple[str, tuple[bytes, bytes]]] = set()
        # Trees that were incomplete on this node.
        self._awaited: set[tuple[bytes, bytes]] = set()

    @property
    def has_changed_records(self) -> bool:
        """Whether a purge, a node's status or a member has changed since the last pass began."""
        return not self._open.is_fresh

    def process_purges(self) -> bool:
        """Perform all currently possible work, and return whether this node is finished.

        Raises `UnavailableError` if the content cannot be removed yet; retry later.
        """
        purges = self._open.current()
        if not purges:
            return True
        with self._repository.view() as view:
            records = read_snapshots_and_forks(view, self._repository.read)
        # Files of a tree may have been fetched before the tree was rewritten.
        has_missed = not self._awaited <= {record.trees for record in records}
        self._awaited.clear()
        due: list[Purge] = []
        is_done = True
        for purge in purges:
            found = self._find_remaining_data(purge, records)
            was_done = purge.remaining_work.get(self._node) == ""
            if found.past or found.deleted or found.records or has_missed:
                self._remove_remaining_data(purge, found)
                is_done = False
            elif found.awaited:
                # Most snapshots that other nodes create later do not contain the purged path.
                self._report_status(purge, "" if was_done else found.awaited)
                is_done = False
            elif not was_done:
                is_held = self._still_holds_content(purge)
                is_done = is_done and not is_held
                if not (is_held and purge.remaining_work.get(self._node) == BYTES_DEFERRED):
                    due.append(purge)
        return self._collect_garbage(due) and is_done

    def _read_unfinished_purges(self) -> Sequence[Purge]:
        """Return the purges that at least one member has not completed."""
        nodes = {self._node, *Members(self._repository).current_ids()}
        with self._repository.view() as view:
            found = read_purges(self._repository, view)
        return [one for one in found if any(one.remaining_work.get(node) != "" for node in nodes)]

    def _find_remaining_data(
        self, purge: Purge, records: Sequence[Record]
    ) -> _RemainingPurgedData:
        past: list[KeyedEntry] = []
        deleted: list[bytes] = []
        awaited = ""
        # The deletions were written before the purge record. Once this node has them, any live
        # version was unknown to the purging node, even if it is older than another version seen
        # there.
        written, known = purge.written, self._repository.known_versions()
        has_deletions = known.get(written.incarnation, 0) >= written.n
        with self._repository.view() as view:
            scope = self._make_purge_scope(purge, view)
            for key, entry in related_entries_in_view(view, purge.path):
                if not has_purged_version(
                    (key, entry), purge.seen, purge.current
                ) or scope.is_filtered_out(key):
                    continue
                if scope.is_undeleted_local_file(key, entry):
                    awaited = awaited if has_deletions else _AWAITING_DELETIONS
                elif key.startswith(HISTORY_PREFIXES):
                    past.append((key, entry))
                elif find_late_deletions(entry):
                    deleted.append(key)
                elif not (has_deletions or any(one.is_purge for one in entry.versions)):
                    awaited = _AWAITING_DELETIONS
            stale, awaited_trees = self._find_stale_records(
                scope, records, has_deletions=has_deletions
            )
        return _RemainingPurgedData(past, deleted, stale, awaited_trees or awaited)

    def _find_stale_records(
        self, scope: PurgeScope, records: Sequence[Record], *, has_deletions: bool
    ) -> tuple[list[Record], str]:
        """Return the snapshots and forks to rewrite, and what this node has to wait for."""
        purge = scope.purge
        stale: list[Record] = []
        awaited = ""
        for record in records:
            if (purge.id, record.trees) in self._clean:
                continue
            if not self._repository.has_trees(record.trees):
                self._awaited.add(record.trees)
                awaited = f"{describe_trees(record)} has not fully reached the node yet"
                continue
            has = partial(
                contains_purged_versions,
                scope.view,
                record,
                purge.path,
                purge.seen,
                current=purge.current,
            )
            if not has():
                self._clean.add((purge.id, record.trees))
            elif has(scope.applies_to):
                stale.append(record)
            elif not has_deletions and has(lambda key, _: not scope.is_filtered_out(key)):
                awaited = _AWAITING_DELETIONS
        return stale, awaited

    def _make_purge_scope(self, purge: Purge, view: View) -> PurgeScope:
        return PurgeScope(purge, view, partial(self._passes_from, purge.written.node))

    def _remove_remaining_data(self, purge: Purge, found: _RemainingPurgedData) -> None:
        age_ms = self._wall.now_ms() - purge.written.updated
        rewrites = purge.written.node == self._node or age_ms >= TAKEOVER_DELAY_MS
        # Report first, so that this node is not done until it has collected garbage again.
        self._report_status(purge, _REWRITING if found.records else _REMOVING_HISTORY)
        self._hold_awaited_content(purge, found.past)
        for batch in batched(found.past, _BATCH):
            self._repository.remove_tombstones(batch).result()
        for keys in batched(found.deleted, _BATCH):
            self._repository.commit(partial(purge_late_deletions, keys=keys)).result()
        for record in found.records if rewrites else ():
            with self._repository.view() as view:
                applies = self._make_purge_scope(purge, view).applies_to
                remove_purged_versions(
                    self._repository, record, purge.path, purge.seen, applies, purge.current
                )

    def _hold_awaited_content(self, purge: Purge, past: Sequence[KeyedEntry]) -> None:
        """Keep the content of the history records that a member has not acknowledged."""
        awaited, record = AwaitedHistory(self._repository), HELD_CONTENT.at(purge.id)
        held = {
            key: [one.content for one in entry.versions if one.is_file]
            for key, entry in past
            if any(one.is_file for one in entry.versions) and _is_awaited(awaited, key, entry)
        }
        if held:
            record.write(self._repository, (record.read(self._repository) or {}) | held)

    def _still_holds_content(self, purge: Purge) -> bool:
        """Release the content of a purge that all members have acknowledged, or return True."""
        record = HELD_CONTENT.at(purge.id)
        held = record.read(self._repository)
        if held is None:
            return False
        awaited, written = AwaitedHistory(self._repository), Entry((purge.written,))
        if any(awaited.includes(key, written, written_ms=0) for key in held):
            return True
        record.remove(self._repository)
        return False

    def _collect_garbage(self, due: Sequence[Purge]) -> bool:
        """Remove the content of purged files; return False if some must remain for now."""
        if not due:
            return True
        for purge in due:
            # This is also the first commit that needs none of the tree nodes with the purged
            # hashes.
            self._report_status(purge, _COLLECTING)
        self._remove_local_records()
        try:
            held_back = self._collector.run(erase_all=True).held_back
        except BusyError:
            # Another collection is running. That is no failure, so the next pass needs no backoff.
            return False
        if held_back is None:
            self._clear_copies()
        for purge in due:
            left = BYTES_DEFERRED if HELD_CONTENT.at(purge.id).read(self._repository) else ""
            report_purge_status(self._repository, purge, held_back or left)
        if held_back is not None:
            raise UnavailableError(held_back)
        return True

    def _report_status(self, purge: Purge, left: str) -> None:
        if purge.remaining_work.get(self._node) != left:
            report_purge_status(self._repository, purge, left)


def _is_awaited(awaited: AwaitedHistory, key: bytes, record: Entry) -> bool:
    """Whether a member may not know yet that the version in a history record has ended."""
    past = parse(key, encode_entry(record)) if key.startswith(REPLACED) else None
    if past is None:
        return awaited.includes(key, record)
    # The record of a deleted file may be much newer than the deletion.
    ending = Entry((past.version,)) if past.end == "deleted" else record
    return awaited.includes(key, ending, past.arrived_ms)
