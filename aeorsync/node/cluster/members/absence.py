"""Prevents a node that was offline for a long time from resurrecting deleted files.

The members drop a tombstone when all have acknowledged it and it is older than the retention time
(`core.replication.knowledge`). A node that was restored from an older backup may still have files
whose tombstones were dropped, and its first cycle would recreate these files on all nodes. A node
cannot know that it was restored, but it knows when it last ran. If that was longer ago than the
retention time, it syncs neither with nodes nor with folder clients until it has compared its files
with a peer. If the peer deleted some of them, a user decides. The decision table is in
`core.replication.absence`.

A restored node may also run alone until those tombstones are gone. If the retention time passes
between its start and its first contact with a peer, it therefore checks with that peer too. Until
then it serves folder clients. Requests from other nodes must wait, but for at most
`RELIABLE_PEER_WAIT_S`, because this node may be unable to reach any of them.

A node that joins another cluster with its files has the same problem. Each side has dropped
tombstones independently, and the deletions of one side were never meant for the other. The node
therefore compares its files before it syncs, however briefly it was offline. A user decides about
all files that only one side has deleted. The node discards its own tombstones of those files, and
writes new ones if the user confirms the deletions. The cluster's trash then keeps them in full.

The list of these files is stored, so the decision stays pending after a restart, or if another
peer would find fewer files.

In the meantime the node serves files and accepts writes, which sync afterwards in either case.
System records (keys, snapshots) that the other nodes deleted are deleted without confirmation, so
that no revoked key becomes valid again.

A peer that was offline for a long time itself, or that does not know all versions of this node,
may lack the same tombstones. Its response is accepted only if all other members are equally
unreliable, or if none responds within `RELIABLE_PEER_WAIT_S`. This happens, for example, when a
whole cluster was restored.

The clock may be wrong when a node starts, and may be corrected later. It is therefore checked
again before any sync (`recheck_clock`): the wall clock must not differ from the elapsed run time
by the retention time or more.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from aeorsync.core.batches import batched
from aeorsync.core.dicts import without_keys
from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.hlc import wall_ms
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import from_key
from aeorsync.core.plurals import format_count, join_first
from aeorsync.core.replication.absence import Action, Event, absence_state, decide_action
from aeorsync.core.replication.knowledge import Knowledge, is_subset, merge_vectors
from aeorsync.core.replication.remote_deletions import FileOutcome, decide_outcome
from aeorsync.core.schedule import maintenance_day
from aeorsync.core.times import utc_datetime
from aeorsync.core.tree.diff import Difference, RemoteTreeWalk
from aeorsync.core.versions import Dot, Entry, Vector, decode_entry
from aeorsync.errors import (
    AeorError,
    ConflictError,
    LongOfflineError,
    NotFoundError,
    UnavailableError,
)
from aeorsync.node.cluster.members.tombstones import scan_interval_s
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.local_records import FLAG, LocalRecord, msgpack_encoding
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.wire.attention import ABSENCE_CHOICES
from aeorsync.wire.members import Return

RELIABLE_PEER_WAIT_S: Final = 60.0
"""Seconds to wait for a peer whose response is reliable."""
MAX_EXAMPLES: Final = 100
"""Maximum number of listed paths that need a user's decision."""
FROM_OTHER_CLUSTER: Final = LocalRecord("life", "apart", FLAG)
"""Local flag of a node that joins another cluster with its files, until it has compared them."""
NO_CONTACT_SINCE: Final = LocalRecord("life", "unmet", msgpack_encoding(int))
"""Local record of when the node last ran before a start, until it has contacted a peer."""
_MISSED_DELETIONS: Final = LocalRecord(
    "life", "found", msgpack_encoding(dict[bytes, tuple[Dot, ...]])
)
_LAST_RUNNING_AT: Final = LocalRecord("life", "last", msgpack_encoding(int))
_DELETION_VECTORS: Final = LocalRecord("life", "deletions", msgpack_encoding(dict[bytes, Vector]))
_OWN_DELETIONS: Final = LocalRecord("life", "own deletions", msgpack_encoding(dict[bytes, bytes]))
_LONG_RETENTION_S: Final = 14 * 86_400
_BATCH: Final = 1000

type DotsByKey = dict[bytes, tuple[Dot, ...]]
"""Dots of the versions of this node, by tree key."""
type _OutcomeFunction = Callable[[Entry, Entry | None, Knowledge], FileOutcome]
"""`decide_outcome`, with its ``apart`` argument already bound."""
_NODES_PER_REQUEST: Final = 128
_MAX_COMPARISON_ATTEMPTS: Final = 10
_RETRY_PAUSE_S: Final = 0.05
_STANDALONE_HINT: Final = (
    "if no node will ever respond, stop this node and make it standalone: aeorsync leave -D DATA"
)

_log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class MissedDeletions:
    """The result of comparing this node with a peer."""

    # Entries that are live here, and that the peer deleted.
    entries: DotsByKey = field(default_factory=dict)
    # The version vector of each deletion for which the peer still has a tombstone.
    deletions: dict[bytes, Vector] = field(default_factory=dict)
    # The encoded entries of a peer from another cluster, for the files that this node deleted.
    own_deletions: dict[bytes, bytes] = field(default_factory=dict)
    # Local tombstones to discard, because the peer was in another cluster and has the files.
    obsolete_tombstones: list[tuple[bytes, Entry]] = field(default_factory=list)
    # Whether the result is reliable: the peer knows every version of this node, and was not
    # offline for a long time itself.
    is_reliable: bool = True


class MissedDeletionGuard:
    """Checks whether this node was offline for a long time. Belongs to one event loop."""

    def __init__(self, repository: Repository, wall: WallClock, retention_s: float | None) -> None:
        """`load` runs the check. Without ``retention_s``, tombstones are never dropped."""
        self._repository = repository
        self._wall = wall
        self._retention_s = retention_s
        self._since = 0
        self._since_s = wall.monotonic()
        self._others: frozenset[int] = frozenset()
        self._unreliable_peers: set[int] = set()
        self._missed_deletions: DotsByKey | None = None
        self._own_deletions: dict[bytes, bytes] = {}  # valid while `_missed_deletions` is set
        self._is_from_other_cluster = False
        self._no_contact_since: int | None = None
        self._held_since: float | None = None  # when a peer's request was first held back
        self._began = wall.monotonic()
        self._was_offline = False  # and syncing has not resumed since
        self._findings_lock = asyncio.Lock()  # held while findings are stored, or decided on

    @property
    def may_sync(self) -> bool:
        """Whether this node may exchange files."""
        return self._decide(Event.CLIENT_REQUEST) is Action.SYNC

    def _decide(self, event: Event) -> Action:
        state = absence_state(
            has_missed_deletions=self._missed_deletions is not None,
            is_joining=self._is_from_other_cluster,
            was_offline=self._was_offline,
            is_contact_overdue=self._is_peer_contact_overdue(),
        )
        return decide_action(state, event)

    async def load(self) -> None:
        """Load the time of the last run and any pending decision, and check the clock."""
        self._is_from_other_cluster = bool(
            await blocking.run(FROM_OTHER_CLUSTER.read, self._repository)
        )
        if self._retention_s is not None or self._is_from_other_cluster:
            self._since = await blocking.run(self._read_last_running_time)
            await blocking.run(self._record_start_without_contact)
            self._missed_deletions = await blocking.run(_MISSED_DELETIONS.read, self._repository)
            own_deletions = await blocking.run(_OWN_DELETIONS.read, self._repository)
            self._own_deletions = own_deletions or {}
            await self.recheck_clock()

    async def recheck_clock(self) -> None:
        """Check against the current clock whether this node was offline for a long time."""
        action = self._decide(
            Event.CLOCK_GAP if self._was_offline_too_long() else Event.NO_CLOCK_GAP
        )
        if action is Action.RESUME:
            await self._resume_syncing("the absence was caused by a wrong clock")
        if action is not Action.PAUSE:
            return
        others = await blocking.run(self._connected_members)
        if not others:
            await self._record_running()
        elif self.may_sync:  # unless a concurrent check has paused it
            self._was_offline = True
            self._others, self._unreliable_peers = others, set()
            self._began = self._wall.monotonic()
            _log.warning(
                "this node was offline for a long time; checking for missed deletions before "
                "syncing"
            )

    async def run(self) -> None:
        """Periodically record that this node is running; runs until cancelled.

        Once a day is enough if the retention time is long. An older record makes an absence look
        longer, which at worst causes an unnecessary check.
        """
        recorded_day = None
        while self._retention_s is not None:
            await self.recheck_clock()
            day = maintenance_day(self._wall.now_ms())
            if self.may_sync and (day != recorded_day or self._retention_s < _LONG_RETENTION_S):
                await self._record_running()
                recorded_day = day
            await asyncio.sleep(scan_interval_s(self._retention_s))

    def pending_check(self) -> Return | None:
        """Return the pending check that blocks syncing; None if there is none."""
        if self.may_sync:
            return None
        since = self._no_contact_since or self._since
        if self._missed_deletions is None:
            return Return(since, None, (), self._is_from_other_cluster)
        paths = [from_key(key) for key in (*self._missed_deletions, *self._own_deletions)]
        return Return(
            since, len(paths), tuple(sorted(paths)[:MAX_EXAMPLES]), self._is_from_other_cluster
        )

    async def require_may_sync(self, *, for_node: bool = False) -> None:
        """Raise LongOfflineError if this node may not sync yet with a client or another node.

        The message names no paths, because the caller may not be allowed to see all of them.
        """
        await self.recheck_clock()
        action = self._decide(Event.PEER_REQUEST if for_node else Event.CLIENT_REQUEST)
        if action is Action.REJECT:
            raise LongOfflineError(
                "this node was away for longer than deletions are remembered; it will sync "
                "again once the deletions that it missed are resolved: on that node, run "
                "aeorsync status"
            )
        if action is Action.WAIT:
            if self._held_since is None:
                self._held_since = self._wall.monotonic()
            if self._wall.monotonic() - self._held_since < RELIABLE_PEER_WAIT_S:
                raise LongOfflineError(
                    "this node was alone for a long time and must first check for missed deletions"
                )
        if for_node:
            await self.record_peer_contact()

    async def check_with_peer(self, node_id: int, dial: Callable[[], PeerClient]) -> None:
        """If this node was offline, check a peer for missed deletions before syncing with it.

        Raises LongOfflineError if a user must decide first, or if another node must respond.
        """
        await self.recheck_clock()
        action = self._decide(Event.PEER_CONNECTED)
        if action is Action.SYNC:
            await self.record_peer_contact()
            return
        if action is Action.COMPARE:
            remote = dial()
            remote.connection.look_only()
            try:
                found = await find_missed_deletions(
                    self._repository, remote, apart=self._is_from_other_cluster
                )
            finally:
                await remote.close()
            await self._handle_peer_findings(node_id, found)
        pending_state = self.pending_check()
        if pending_state is not None:
            raise LongOfflineError(describe_pending(pending_state))

    async def apply_user_decision(self, *, deletes: bool, author: int = NO_AUTHOR) -> int:
        """Apply a user's decision and resume syncing; return the number of deleted files.

        Files that only one side has deleted are either deleted on all nodes, or restored on all
        nodes. Raises ConflictError if there is nothing to decide, or not yet.
        """
        async with self._findings_lock:
            return await self._apply_decision(author, deletes=deletes)

    async def _apply_decision(self, author: int, *, deletes: bool) -> int:
        action = self._decide(Event.USER_DELETES if deletes else Event.USER_KEEPS)
        if action is Action.REJECT:
            if self.may_sync:
                raise ConflictError("there is nothing to decide: this node is already syncing")
            if deletes:
                raise ConflictError(
                    "no other node has responded yet, so the deleted files are not known"
                )
            # Without the comparison, the deletions of each side would remove files of the other.
            raise ConflictError(f"no node of the cluster has responded yet; {_STANDALONE_HINT}")
        if action is Action.RESOLVE:
            await self.record_peer_contact()
        found = self._missed_deletions or {}
        count = 0
        if deletes:
            count += await blocking.run(self._delete_entries, found, author)
            count += await blocking.run(self._repeat_own_deletions, author)
        else:
            await blocking.run(self._revive_entries, found)
        returned = len(found) + len(self._own_deletions) - count
        await self._resume_syncing("resolved by a user", deleted=count, returned=returned)
        return count

    async def _handle_peer_findings(self, node_id: int, found: MissedDeletions) -> None:
        if self._decide(Event.PEER_CONNECTED) is not Action.COMPARE:
            return  # another peer responded first
        system = {key: dots for key, dots in found.entries.items() if is_system_key(key)}
        files = without_keys(found.entries, system)
        needs_decision = bool(files or found.own_deletions)
        if needs_decision:  # set now, so that no other peer's response ends the absence
            self._missed_deletions, self._was_offline = files, True
            self._own_deletions = found.own_deletions
        try:
            async with self._findings_lock:
                await blocking.run(self._apply_findings, found, system, files)
        except BaseException:
            if needs_decision:
                self._missed_deletions = None  # the next connection checks again
            raise
        if self._missed_deletions is None:
            await self.record_peer_contact()
        pending = self.pending_check()
        if pending is not None and pending.files is not None:  # found by this peer or another one
            _log.warning(
                "a user must decide about missed deletions", why=describe_pending(pending)
            )
        action = self._decide(Event.NONE_MISSED if found.is_reliable else Event.NONE_REPORTED)
        if action is Action.NONE:
            return
        if action is Action.WAIT:
            self._unreliable_peers.add(node_id)
            is_patient = self._wall.monotonic() - self._began < RELIABLE_PEER_WAIT_S
            if is_patient and not self._others <= self._unreliable_peers:
                return
        await self._resume_syncing("no local file was deleted elsewhere")

    async def _resume_syncing(self, why: str, **counts: int) -> None:
        self._was_offline = self._is_from_other_cluster = False
        self._missed_deletions, self._own_deletions = None, {}
        # First, so that a concurrent check of the clock does not find the same absence again.
        await self._record_running()
        await blocking.run(end_absence, self._repository)
        _log.info("syncing resumed after a long absence", why=why, **counts)

    async def _record_running(self) -> None:
        """Store that this node is running now."""
        self._since, self._since_s = self._wall.now_ms(), self._wall.monotonic()
        with suppress(AeorError):  # the disk is full; `run` retries later
            await blocking.run(_LAST_RUNNING_AT.write, self._repository, self._since)

    async def record_peer_contact(self) -> None:
        """Record that this node has contacted a peer, and so receives its deletions."""
        if self._no_contact_since is not None:
            self._no_contact_since = None
            with suppress(AeorError):  # the disk is full; at worst the check runs once more
                await blocking.run(NO_CONTACT_SINCE.remove, self._repository)

    def _is_peer_contact_overdue(self) -> bool:
        """Return whether this node has had no peer contact for the retention time."""
        if self._retention_s is None or self._no_contact_since is None:
            return False
        return self._wall.now_ms() - self._no_contact_since >= self._retention_s * 1000

    def _was_offline_too_long(self) -> bool:
        """Return whether this node did not run for the retention time or longer."""
        if self._retention_s is None or not self._since:
            return False
        ran_ms = (self._wall.monotonic() - self._since_s) * 1000
        return abs(self._wall.now_ms() - self._since - ran_ms) >= self._retention_s * 1000

    # Blocking

    def _read_last_running_time(self) -> int:
        """Return when this node last ran; 0 for never."""
        last = _LAST_RUNNING_AT.read(self._repository)
        if last is None:  # it last ran with a release that did not store this
            return wall_ms(self._repository.head.stamp)
        return last

    def _record_start_without_contact(self) -> None:
        """Record that this node has not contacted a peer yet, if it has any."""
        self._no_contact_since = NO_CONTACT_SINCE.read(self._repository)
        with suppress(AeorError):  # a full disk, or a damaged record that a peer will repair
            if self._no_contact_since is None and self._since and self._other_members():
                self._no_contact_since = self._since
                NO_CONTACT_SINCE.write(self._repository, self._since)

    def _connected_members(self) -> frozenset[int]:
        """Return the ids of the other members; none if this node has no peer connections."""
        return (
            self._other_members()
            if PeerConnectionStore(self._repository).load_all()
            else frozenset()
        )

    def _other_members(self) -> frozenset[int]:
        return frozenset(Members(self._repository).current_ids()) - {self._repository.head.node}

    def _apply_findings(self, found: MissedDeletions, system: DotsByKey, files: DotsByKey) -> None:
        """Apply the changes that need no decision. Storing ``files`` comes last and is final."""
        for batch in batched(found.obsolete_tombstones, _BATCH):
            self._repository.remove_tombstones(batch).result()
        self._delete_entries(system)
        if files or found.own_deletions:
            _OWN_DELETIONS.write(self._repository, found.own_deletions)
            _DELETION_VECTORS.write(self._repository, found.deletions)
            _MISSED_DELETIONS.write(self._repository, files)

    def _delete_entries(self, entries: DotsByKey, author: int = NO_AUTHOR) -> int:
        """Delete the entries that have not changed since they were found; return how many."""
        items = list(entries.items())
        count = 0
        for batch in batched(items, _BATCH):
            operation = partial(_delete_unchanged_entries, batch)
            count += self._repository.commit(operation, Intent(author)).result()
        return count

    def _repeat_own_deletions(self, author: int) -> int:
        """Delete the other cluster's files that this node had deleted; return how many."""
        count = 0
        for batch in batched(list(self._own_deletions.items()), _BATCH):
            operation = partial(_delete_remote_entries, batch)
            count += self._repository.commit(operation, Intent(author)).result()
        return count

    def _revive_entries(self, entries: DotsByKey) -> None:
        """Rewrite entries so that they supersede the deletions found on a peer."""
        seen = _DELETION_VECTORS.read(self._repository) or {}
        items = [(key, seen[key]) for key in entries if key in seen]
        for batch in batched(items, _BATCH):
            self._repository.commit(partial(_supersede_deletions, batch)).result()


def end_absence(repository: Repository) -> None:
    """Remove the stored findings and the pending check; durable on return. Blocking."""
    for note in (FROM_OTHER_CLUSTER, _MISSED_DELETIONS, _DELETION_VECTORS, _OWN_DELETIONS):
        note.remove(repository)


def _supersede_deletions(items: Sequence[tuple[bytes, Vector]], draft: Draft) -> None:
    for key, deletion in items:
        entry = draft.entry(key)
        if entry is None:
            continue
        visible = visible_versions(entry)
        context = merge_vectors(entry.context, deletion)
        for version in visible.sides:
            if not version.deleted:
                draft.write(from_key(key), state_of(version), context, again=version)


def _delete_unchanged_entries(items: Sequence[tuple[bytes, tuple[Dot, ...]]], draft: Draft) -> int:
    count = 0
    for key, dots in items:
        entry = draft.entry(key)
        # An entry that was edited here since then stays.
        if entry is not None and _version_dots(entry) == dots:
            draft.write(
                from_key(key), state_of(visible_versions(entry).winner, deleted=True, base=b"")
            )
            count += 1
    return count


def _delete_remote_entries(items: Sequence[tuple[bytes, bytes]], draft: Draft) -> int:
    count = 0
    for key, data in items:
        theirs, ours = decode_entry(data), draft.entry(key)
        if ours is not None and visible_versions(ours).is_live:
            continue  # it was created again here, so both files stay
        context = merge_vectors(theirs.context, ours.context if ours else ())
        tombstone = state_of(visible_versions(theirs).winner, deleted=True, base=b"")
        draft.write(from_key(key), tombstone, context)
        count += 1
    return count


def describe_pending(pending_state: Return, max_paths: int = 3) -> str:
    """Return the message that explains the pending decision and how to make it."""
    day = utc_datetime(pending_state.since).date()
    away = f"this node was away since {day}, longer than deletions are remembered"
    if pending_state.apart:
        away = "this node was in a cluster of its own, which may have deleted other files"
    if pending_state.files is None:
        hint = (
            _STANDALONE_HINT
            if pending_state.apart
            else "if no other node is left: aeorsync peers decide keep"
        )
        return (
            f"{away}, so it does not sync until another node reports what was deleted since; "
            f"{hint}"
        )
    paths = join_first(pending_state.examples, max_paths, pending_state.files)
    count = format_count(pending_state.files, "file")
    finding = f"{away}, and has {count} that the others deleted ({paths})"
    if pending_state.apart:
        finding = (
            f"this node was in a cluster of its own, and only one side has deleted {count} "
            f"({paths}). Your decision applies to both sides"
        )
    return f"{finding}. Syncing is paused until you decide: {ABSENCE_CHOICES}"


class _TreeChangedError(Exception):
    """The peer's trees changed during the comparison, which must restart."""


async def find_missed_deletions(
    repository: Repository, remote: PeerClient, *, apart: bool = False
) -> MissedDeletions:
    """Compare this node with a peer.

        knowledge     request the peer's knowledge vector, without entries
        live tree     find entries that only this node has; if the two were in different clusters,
                      also those that only the peer has and this node has deleted
        tombstones    find out which of these the peer has deleted

    `core.replication.remote_deletions` decides about each. The vector is requested first, so
    every version it covers is in the trees that are compared afterwards. Nothing is taken over.
    Each request is marked as a *look*, which a peer answers even while it exchanges nothing
    itself. ``apart`` says that the two were in different clusters until now.
    """
    for attempt in range(_MAX_COMPARISON_ATTEMPTS):
        await asyncio.sleep(attempt * _RETRY_PAUSE_S)
        try:
            return await _compare_once(repository, remote, apart=apart)
        except _TreeChangedError:
            continue
        except NotFoundError:
            return MissedDeletions(
                is_reliable=False
            )  # the peer serves no tree nodes, or filters them
    raise UnavailableError(f"{remote.address} changes faster than this node can read it")


async def _compare_once(
    repository: Repository, remote: PeerClient, *, apart: bool
) -> MissedDeletions:
    header = (await remote.fetch_tree_nodes([])).header
    head = repository.head
    if (head.root, head.tombstone_root) == header.roots():
        return MissedDeletions(is_reliable=not header.away)
    known = await _fetch_peer_knowledge(remote, header.roots())
    if known is None:
        return MissedDeletions(is_reliable=False)
    header = (await remote.fetch_tree_nodes([])).header
    live_root, tombstone_root = header.roots()
    ours = repository.known_versions()
    is_sure = not header.away and (apart or is_subset(ours, known))
    found = MissedDeletions(is_reliable=is_sure)
    decide = partial(decide_outcome, apart=apart)
    await _diff_tree_with_peer(
        repository,
        remote,
        live_root,
        partial(_collect_one_sided_entries, found, known, ours if apart else {}, decide),
        which=0,
    )
    if found.entries or apart:
        take = partial(_collect_peer_tombstones, found, known, decide)
        await _diff_tree_with_peer(repository, remote, tombstone_root, take, which=1)
    return found


async def _fetch_peer_knowledge(
    remote: PeerClient, roots: tuple[bytes, bytes]
) -> Knowledge | None:
    """Return the peer's knowledge vector; None if it is too long to be sent."""
    # The peer sends no entries to a node that claims to have the same trees.
    page = await remote.fetch_changes(None, None, None, knowledge=True, held=roots)
    if page.end.more or page.parts:
        raise _TreeChangedError
    return None if page.end.knowledge is None else dict(page.end.knowledge)


def _collect_one_sided_entries(  # arguments are bound with `partial`
    found: MissedDeletions,
    known: Knowledge,
    ours: Knowledge,
    decide: _OutcomeFunction,
    view: View,
    differences: Iterable[Difference],
) -> None:
    """Add the entries that only one node has, assuming that the peer has no tombstones.

    At this point, only the local tombstones can be evaluated. ``ours`` is this node's knowledge,
    or empty if its own deletions need no decision.
    """
    for key, here, there in differences:
        if here is not None and there is None:
            entry = decode_entry(here)
            if decide(entry, None, known) is FileOutcome.USER_DECIDES:
                found.entries[key] = _version_dots(entry)
        elif here is None and there is not None and not is_system_key(key):
            tombstone = view.entry(key)
            if decide(decode_entry(there), tombstone, ours) is FileOutcome.USER_DECIDES:
                found.own_deletions[key] = there
                if tombstone is not None:
                    found.obsolete_tombstones.append((key, tombstone))


def _collect_peer_tombstones(
    found: MissedDeletions,
    known: Knowledge,
    decide: _OutcomeFunction,
    view: View,
    differences: Iterable[Difference],
) -> None:
    """Decide about the entries for which the peer still has a tombstone."""
    for key, _, there in differences:
        if there is None:
            continue
        found.entries.pop(key, None)
        deletion, entry = decode_entry(there), view.entry(key)
        if entry is None or not visible_versions(entry).is_live:
            continue
        if decide(entry, deletion, known) is FileOutcome.USER_DECIDES:
            found.entries[key] = _version_dots(entry)
            found.deletions[key] = deletion.context


def _version_dots(entry: Entry) -> tuple[Dot, ...]:
    return tuple(version.dot for version in entry.versions)


async def _diff_tree_with_peer(
    repository: Repository,
    remote: PeerClient,
    root: bytes,
    take: Callable[[View, Iterable[Difference]], None],
    *,
    which: int,
) -> None:
    """Pass all differences between one of this node's trees and the peer's to ``take``.

    That is called in a thread. ``which`` is 0 for the live tree, and 1 for tombstones.
    """
    descent = RemoteTreeWalk(root)

    def compare(bodies: dict[bytes, bytes]) -> None:
        with repository.view() as view:
            ours = repository.trees.local_trees(view.head)[which]
            if not bodies:
                take(view, descent.compare_roots(ours))
            for name, body in bodies.items():
                take(view, descent.compare_node(name, body, ours))

    await blocking.run(compare, {})
    while names := descent.needed_node_ids(_NODES_PER_REQUEST):
        response = await remote.fetch_tree_nodes(names)
        if response.missing:
            raise _TreeChangedError
        await blocking.run(compare, response.bodies)
