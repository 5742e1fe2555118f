"""Implements consistency levels: waits for write acknowledgements and for quorum reads.

The API requests these guarantees, peers report their positions, and the health and metrics
endpoints read their figures from here. `Member` creates one `ConsistencyGuarantees` per node.
"""

import asyncio
from bisect import bisect_left
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from functools import reduce
from typing import Final

import msgspec

from aeorsync.core.paths import ROOT, TreePath, from_key, to_key
from aeorsync.core.plurals import format_size
from aeorsync.core.replication.consistency import (
    Level,
    is_level_satisfied,
    parse_level,
    strictest_level,
)
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.errors import AeorError, BadRequestError, QuorumError, UnavailableError
from aeorsync.node.cluster.acknowledgements.voters import (
    OwnVote,
    PeerPositions,
    Voters,
    filtered_nodes,
)
from aeorsync.node.cluster.acknowledgements.writers import WaitingWriter, WaitingWriters
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.peers.scope import PeerScope, scope_for_node
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.records.roles import Roles
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import time_limit
from aeorsync.wire.peers import SyncAcknowledgement

MAX_COUNTED_CHANGES: Final = 10_000
"""Maximum number of unacknowledged changes that are counted per peer."""
_MAX_COMMITS: Final = 4096


class ConsistencySettings(msgspec.Struct, frozen=True):
    """The consistency settings of this node."""

    level: Level = "eventual"  # default for writes that specify no level
    timeout_s: float = 5.0  # maximum time that a client waits for other nodes


EVENTUAL: Final = ConsistencySettings()


class PeerLag(msgspec.Struct, frozen=True):
    """The replication lag of one peer."""

    queue_size: int = 0  # unacknowledged local changes, at most `MAX_COUNTED_CHANGES`
    lag_ms: int = 0  # milliseconds since the oldest of them was made; 0 without any
    pending_acks: int = 0  # unacknowledged requests whose clients are waiting


class ConsistencyGuarantees:
    """The guarantees of one node. Belongs to its event loop."""

    def __init__(
        self,
        context: PeerConnectionContext,
        roster: Roster,
        connections: Callable[[], Mapping[int, PeerConnection]],
        roles: Roles,
        terms: ConsistencySettings = EVENTUAL,
    ) -> None:
        """Start with no acknowledgements, and register the callbacks for peer connections."""
        own = context.node_id
        self.settings = terms
        self.positions = PeerPositions(context.repository, self._is_receiving)
        self.vote = OwnVote(
            context.repository,
            roster,
            self.positions,
            self._connected_peer_ids,
            self._wake_peer_connections,
        )
        self.writers = WaitingWriters(
            self.positions,
            Voters(own, frozenset(), {}),
            self.voters,
            self._wake_event_streams,
            self.describe_transfers,
        )
        self._repository = context.repository
        self._commits, self._rights = context.commits, context.rights
        self._roster, self._stats = roster, context.stats
        self._connections = connections
        self._policies, self._roles = context.repository.policies, roles
        context.acknowledge, context.record_acknowledgement = (
            self.vote.acknowledge_pull,
            self.record_acknowledgement,
        )
        self._times = CommitTimes(context.wall, context.repository.head.seq)
        self._repository.add_commit_listener(self._times.record_commit)

    def _is_receiving(self, node_id: int, is_listening: bool) -> bool:  # noqa: FBT001  # called by name
        """Return whether a peer is currently receiving changes, by pull or by push."""
        connections = list(self._connections().values())
        connection = next((one for one in connections if one.record.node_id == node_id), None)
        if connection is None:
            return is_listening
        is_pushed_to = connection.is_active and connection.pusher.is_needed
        return (is_listening or is_pushed_to) and connection.presence.state is Presence.ACTIVE

    def _wake_event_streams(self) -> None:
        """Wake the event streams of all peers."""
        if self._commits is not None:
            self._commits.publish(Committed(self._repository.head, ()))

    def _connected_peer_ids(self) -> set[int]:
        return {connection.record.peer_id for connection in self._connections().values()}

    def _wake_peer_connections(self) -> None:
        """Trigger a cycle with each peer, which reports this node's new voting status."""
        for connection in self._connections().values():
            connection.wake()

    async def begin_write(
        self,
        level: Level | None,
        path: TreePath | None,
        may_be_done: Callable[[], Awaitable[bool]],
        *,
        is_about_files: bool,
    ) -> WaitingWriter | None:
        """Begin a write request; return None if its client does not need to wait.

        ``level`` is None if the client specified none. Folder policies and node settings then
        apply to files. Changes to cluster records do not wait, because an administrator changes
        them to recover a cluster that has lost its majority. ``path`` is None if only the request
        body identifies the affected paths. Raises the same errors as `WaitingWriters.begin`.
        """
        if level is not None:
            if level == "eventual":
                return None
            return await self.writers.begin(level, path, is_done=await may_be_done())
        stated = await self._policy_levels()
        if self.settings.level == "eventual" and not stated:
            return None
        is_done = await may_be_done()
        least: Level = "eventual"
        if path is not None:
            least = await blocking.run(self._level_at, to_key(path))
        elif is_about_files and (is_done or not stated):
            # The paths of a retried request are no longer known, so use the strictest level.
            least = reduce(strictest_level, stated, self.settings.level)
        return await self.writers.begin(least, path, level_at=self._level_at, is_done=is_done)

    async def is_quorum_lost(self) -> bool:
        """Return whether a write is rejected now at the level of the settings or of a policy."""
        if self.is_eventual_everywhere:
            return False
        levels = await blocking.run(self._levels_by_folder)
        voters = self.writers.voters = await self.voters()
        try:
            for key, level in levels.items():
                self.writers.require_quorum(level, voters.exclusions_for_keys([key]))
        except QuorumError:
            return True
        return False

    def _levels_by_folder(self) -> dict[bytes, Level]:
        """Return the levels of the folders with a policy that this node may write. Blocking."""
        if self._roles.write_rejection_reason() is not None:
            return {}
        writable = PeerScope(*self._rights.writable_paths(self._roster.node_id)).filter
        keys = map(to_key, (ROOT, *self._policies.table.applied))
        return {key: self._level_at(key) for key in keys if key_matches_filter(writable, key)}

    def requires_acknowledgements(self) -> bool:
        """Whether a setting or a policy makes clients wait for other nodes. Blocking at first."""
        asked = (policy.consistency for policy in self._policies.table.applied.values())
        return self.settings.level != "eventual" or any(asked)

    @property
    def is_eventual_everywhere(self) -> bool:
        """Whether it is known, without blocking, that no setting or policy has a level."""
        table = self._policies.cached_table
        return table is not None and not table.has_levels and self.settings.level == "eventual"

    async def _policy_levels(self) -> list[Level]:
        """Return all consistency levels that folder policies set."""
        table = self._policies.cached_table
        if table is None:
            table = await blocking.run(lambda: self._policies.table)
        texts = (policy.consistency for policy in table.applied.values())
        return [self._level_or_default(text) for text in texts if text is not None]

    def _level_at(self, key: bytes) -> Level:
        """Return the consistency level that applies to a path. Blocking."""
        if is_system_key(key):
            return "eventual"
        return self._level_or_default(self._policies.at(from_key(key)).consistency)

    def _level_or_default(self, text: str | None) -> Level:
        """Parse a policy's level, using the default for an unknown level from a newer node."""
        with suppress(BadRequestError):
            if text is not None:
                return parse_level(text)
        return self.settings.level

    async def voters(self) -> Voters:
        """Return the nodes that vote on local writes.

        Members that only a peer knows also count. Otherwise two majorities might not overlap.
        """
        own, known = self._roster.node_id, await self._roster.members()
        if not self._roles.is_fresh:
            await blocking.run(self._roles.all)
        others = {node for node, member in known.items() if member.is_removed}
        others |= {node for node, role in self._roles.all().items() if role.replica_only}
        members = frozenset({own, *known, *self.positions.reported_members()} - others)
        records = [connection.record for connection in self._connections().values()]
        placement = self._repository.placement
        return Voters(
            own,
            members,
            filtered_nodes(members, records, self.positions.reported_filters()),
            is_joining=not await self.vote.is_voting(),
            writable=PeerScope(*self._rights.writable_paths(own)),
            placement=placement if placement.is_limited else None,
        )

    async def record_acknowledgement(
        self, node_id: int, taken: SyncAcknowledgement, run: int = 0
    ) -> None:
        """Record a peer's acknowledgement of this node's changes.

        ``run`` is 0 if the peer sent no run id.
        """
        records = [connection.record for connection in self._connections().values()]
        scope = self._rights.narrow_scope(scope_for_node(node_id, records))
        if self.positions.acknowledges_lost_changes(taken, scope.fingerprint):
            await self.vote.suspend()
        if taken.ahead is not None and self.writers.has_waiting_clients:
            # Such a file may have moved to a path that the peer lacks.
            for writer in await blocking.run(self._find_changed_writes, self.writers.waiting):
                writer.keys = []
        self.positions.record_acknowledgement(node_id, run, taken, scope.fingerprint)
        await self.vote.start_voting_if_ready()
        if self.writers.has_waiting_clients:
            await self.writers.release_acknowledged()

    def _find_changed_writes(self, writers: Collection[WaitingWriter]) -> list[WaitingWriter]:
        """Return the requests whose files have changed since they were written. Blocking."""
        committed = [writer for writer in writers if writer.seq and writer.keys]
        with self._repository.view() as view:
            return [
                writer
                for writer in committed
                if any(view.entry(key) != entry for key, entry in writer.files.items())
            ]

    async def pull_from_majority(self, path: TreePath | None, timeout_s: float) -> None:
        """Pull from a majority of the voters, so that a local read sees all their writes.

        ``path`` covers its whole subtree, and None means any path. Raises QuorumError if too few
        nodes respond in time.
        """
        done = set[int]()
        asked = [
            connection
            for connection in self._connections().values()
            if connection.is_active and connection.record.pulls
        ]
        pulls = {
            asyncio.create_task(pull_all_from_peer(connection))
            for connection in asked
            if connection.versionless is None
        }
        try:
            async with time_limit(timeout_s):
                while pulls and not await self._is_majority(done, path):
                    ended, pulls = await asyncio.wait(pulls, return_when=asyncio.FIRST_COMPLETED)
                    done |= {node for task in ended if (node := task.result()) is not None}
        finally:
            for task in pulls:
                task.cancel()
        if not await self._is_majority(done, path):
            members = (await self.voters()).members
            count, transfers = len(members), await self.describe_transfers(members - done)
            when = "later" if transfers else "when more nodes are online"
            raise QuorumError(
                f"{count // 2 + 1} of {count} nodes must respond for this read, but only "
                f"{len(done) + 1} did{transfers}; try again {when}, or read the "
                "local copy without X-Read"
            )

    async def wait_for_majority(self, path: TreePath | None, timeout_s: float) -> None:
        """Wait until a majority has the data that was just read on this node.

        Otherwise a later read on another node could still return an older version. ``path`` and
        the error are as in `pull_from_majority`.
        """
        await self.writers.wait_for_majority(self._repository.head.seq, path, timeout_s)

    async def pull_from(self, address: str) -> None:
        """Pull all changes from the peer at an address."""
        connections = self._connections().values()
        connection = next((one for one in connections if one.record.address == address), None)
        if connection is None or (await connection.wait_for_pull()).is_partial:
            raise UnavailableError(
                f"the change was made at {address}, but has not reached this node yet"
            )

    async def describe_transfers(self, node_ids: Collection[int]) -> str:
        """Return a clause about the running or failed transfers with some nodes, for an error.

        It is empty if none is known. It names no paths, because the caller may not read them.
        """
        names = await blocking.run(self._roster.facts.names)
        clauses = []
        for node_id in sorted(node_ids):
            name = names.get(node_id) or f"node {node_id}"
            if progress := self._stats.progress(node_id):
                left = format_size(progress.bytes_total - progress.bytes_done)
                clauses.append(f"a transfer with {name} is under way ({left} left)")
            elif self.positions.waiting_keys(node_id):
                # The peer pulls, so only the peer knows how much is left.
                clauses.append(f"a transfer to {name} is under way")
            elif self.positions.has_failed_files(node_id):
                clauses.append(f"{name} could not store some files")
        return "".join(f"; {clause}" for clause in clauses)

    async def _is_majority(self, done: set[int], path: TreePath | None) -> bool:
        # Recount each time, because a peer may have reported members that this node did not know.
        voters = await self.voters()
        gaps = voters.exclusions_for_read(path)
        responded = (done & self.positions.voting_nodes() - gaps.unsure) | voters.own_vote
        return is_level_satisfied("quorum", responded, voters.members - gaps.absent, voters.own)

    def peer_lag(self, node_id: int) -> PeerLag | None:
        """Return a peer's replication lag; None if it has reported no position. Blocking."""
        position = self.positions.for_node(node_id)
        if position is None:
            return None
        writers = [one for one in self.writers.waiting if one.seq]
        waiting = [
            one for one in writers if not position.covers(one.seq, one.filter_generation, one.keys)
        ]
        voters, elsewhere = self.writers.voters, position.direct_sources | {node_id}
        lacking = [
            row.seq
            for row in self._repository.changes(position.seq, MAX_COUNTED_CHANGES)
            if row.via not in elsewhere and node_id not in voters.nodes_filtering_out(row.key)
        ]
        lag = self._times.age_ms(lacking[0]) if lacking else 0
        return PeerLag(len(lacking), lag, len(waiting))


async def pull_all_from_peer(connection: PeerConnection) -> int | None:
    """Pull everything from a peer; return its node id, or None if that failed."""
    with suppress(AeorError):
        report = await connection.wait_for_pull()
        if not report.is_partial and connection.record.start_time is None:
            return connection.record.node_id
    return None


class CommitTimes:
    """The times of recent commits. The writer thread appends, and any thread may read."""

    def __init__(self, wall: WallClock, seq: int) -> None:
        """The changes up to ``seq`` were made before this run of the node."""
        self._wall = wall
        self._began = wall.monotonic()
        self._times = deque([(seq, self._began)], maxlen=_MAX_COMMITS)

    def record_commit(self, committed: Committed) -> None:
        """Add a commit."""
        if committed.changes:
            self._times.append((committed.head.seq, self._wall.monotonic()))

    def age_ms(self, seq: int) -> int:
        """Return the age of a change, counted at most from the start of this process."""
        times, now = list(self._times), self._wall.monotonic()
        at = bisect_left(times, (seq, 0.0))
        when = self._began if at == 0 else times[at][1] if at < len(times) else now
        return max(0, round((now - when) * 1000))
