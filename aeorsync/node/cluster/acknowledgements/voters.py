"""Counts the votes on a write: the voters, their positions, and this node's own vote.

Every member that should store the write is a voter, even if it is offline.

A peer connection with filters hides paths from a node, so that node has no vote on those paths. It
may have a vote on other paths of the same request, so each group of paths is decided separately.

If a folder limits its number of copies, a write needs two quorums: one of all voters, which store
its metadata, and one of the nodes that store its content.
"""

import asyncio
from collections import Counter
from collections.abc import (
    AsyncIterator,
    Callable,
    Collection,
    Container,
    Iterable,
    Iterator,
    Mapping,
)
from contextlib import asynccontextmanager, contextmanager
from typing import NamedTuple

import msgspec
from blake3 import blake3
from msgspec.structs import replace

from aeorsync.core.encoders import encode_msgpack
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.replication.consistency import Level, is_level_satisfied
from aeorsync.core.replication.cursors import Phase, parse_cursor
from aeorsync.core.replication.topology import Topology
from aeorsync.core.write_permissions import Filters
from aeorsync.errors import StaleError
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.overtaking.groups import ancestor_keys, owner_key
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.peers.scope import ALL_PATHS, PeerScope
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.storage.records.members import JOINING
from aeorsync.node.storage.records.placement import Placement
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.startup_checks import CATCHING_UP, CRASHED
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peers import PositionAhead, SyncAcknowledgement, VotingStatus

Nodes = frozenset[int]
_NO_NODES: Nodes = frozenset()
_LISTS_DIGEST_SIZE = 8

_log = get_logger(__name__)


class QuorumExclusions(NamedTuple):
    """The nodes that are excluded from the quorum for a group of paths."""

    absent: Nodes = _NO_NODES  # nodes that cannot store the paths, and have no vote
    # Nodes that may or may not store the paths. They are voters, but their acknowledgements do not
    # count.
    unsure: Nodes = _NO_NODES


NO_EXCLUSIONS = QuorumExclusions()


class Voters(msgspec.Struct, frozen=True):
    """The nodes that vote on local writes."""

    own: int
    members: Nodes  # all members that were not removed, this node included
    # The filters of both ends, for each node that receives only some paths.
    filtered: Mapping[int, tuple[PeerScope, ...]]
    # Whether this node has just joined, so that its own copy does not count yet.
    is_joining: bool = False
    # The paths that this node may write; peers reject its changes elsewhere.
    writable: PeerScope = ALL_PATHS
    # The placement of content on nodes; None if no folder limits its copies.
    placement: Placement | None = None

    @property
    def own_vote(self) -> Nodes:
        """This node, if its own copy counts as a vote."""
        return _NO_NODES if self.is_joining else frozenset((self.own,))

    @property
    def unknown_path_exclusions(self) -> QuorumExclusions:
        """The exclusions to use when the paths are unknown."""
        return (
            QuorumExclusions(unsure=frozenset(self.filtered)) if self.filtered else NO_EXCLUSIONS
        )

    def exclusions_for_keys(self, keys: Iterable[bytes]) -> set[QuorumExclusions]:
        """Return the distinct exclusions for the paths with these tree keys."""
        if not self.filtered and self.writable.is_everything and self.placement is None:
            return {NO_EXCLUSIONS}
        known = [(key, self._exclusions_for_key(key)) for key in keys]
        found = {exclusion for _, exclusion in known} or {self.unknown_path_exclusions}
        return found.union(*(self._content_exclusions(key, exclusion) for key, exclusion in known))

    def _content_exclusions(
        self, key: bytes, exclusion: QuorumExclusions
    ) -> tuple[QuorumExclusions, ...]:
        """Return the exclusions for the content of a path, if not all nodes store it."""
        holders = None if self.placement is None else self.placement.voting_holders(key)
        if holders is None:
            return ()
        return (
            QuorumExclusions(
                exclusion.absent | self.members.difference(holders), exclusion.unsure
            ),
        )

    def exclusions_for_retry(self, path: TreePath | None, level: Level) -> set[QuorumExclusions]:
        """Return the content exclusions for a retried write at a path; None means any path."""
        if self.placement is None:
            return set()
        if path is not None:
            return {*self._content_exclusions(to_key(path), self.unknown_path_exclusions)}
        groups = {
            self.members.intersection(nodes) for nodes in self.placement.all_voting_holders()
        }
        return {
            QuorumExclusions(self.members - nodes, self.unknown_path_exclusions.unsure)
            for nodes in groups
            if is_level_satisfied(level, nodes, nodes, self.own)  # else it was refused there
        }

    def _exclusions_for_key(self, key: bytes) -> QuorumExclusions:
        if key_matches_filter(self.writable.filter, key):
            return QuorumExclusions(self.nodes_filtering_out(key))
        # The peers should store the path, but never accept it from this node.
        return QuorumExclusions(unsure=self.members - {self.own})

    def nodes_filtering_out(self, key: bytes) -> Nodes:
        """Return the nodes that cannot hold the path with this tree key."""
        return frozenset(
            node
            for node, scopes in self.filtered.items()
            if not all(key_matches_filter(scope.filter, key) for scope in scopes)
        )

    def exclusions_for_read(self, path: TreePath | None) -> QuorumExclusions:
        """Return the exclusions for a read of a path and its subtree; None means any path."""
        if path is None or not self.filtered:
            return self.unknown_path_exclusions
        absent = self.nodes_filtering_out(to_key(path))
        folders = {
            node
            for node in absent
            if all(scope.access.may_list(path) for scope in self.filtered[node])
        }
        return QuorumExclusions(absent - folders, frozenset(folders))


def filtered_nodes(
    members: Nodes, connections: Iterable[PeerConnectionRecord], reported: Mapping[int, Filters]
) -> dict[int, tuple[PeerScope, ...]]:
    """Return `Voters.filtered`, given the filters that peers reported in acknowledgements."""
    scopes: dict[int, tuple[PeerScope, ...]] = {}
    for connection in connections:
        if connection.node_id is not None:
            theirs = reported.get(
                connection.node_id, (connection.given_paths, connection.given_excludes)
            )
            scopes[connection.node_id] = (
                PeerScope(connection.sync_paths, connection.excludes),
                PeerScope(*theirs),
            )
    for node, filters in reported.items():
        scopes.setdefault(node, (PeerScope(*filters),))
    filtered = {
        node: tuple(scope for scope in both if not scope.is_everything)
        for node, both in scopes.items()
        if node in members
    }
    return {node: both for node, both in filtered.items() if both}


def lists_digest(members: Iterable[int], direct_sources: Iterable[int]) -> str:
    """Return the digest of the two lists of nodes in an acknowledgement."""
    lists = encode_msgpack((sorted(members), sorted(direct_sources)))
    return blake3(lists).hexdigest(_LISTS_DIGEST_SIZE)


class PeerPosition(msgspec.Struct, frozen=True):
    """One peer's acknowledged position in this node's feed."""

    run: int  # id of the peer's process run that reported the position
    seq: int  # the peer has all writes up to this change
    filters: Filters  # the peer's filters
    filter_generation: int  # `PeerPositions.filter_generation` when those filters took effect
    votes: bool
    members: Nodes  # the members that it knows
    is_stuck: bool = False  # whether the peer's last pull was incomplete
    scope_fingerprint: str = (
        ""  # fingerprint of this node's filters for it (`PeerScope.fingerprint`)
    )
    direct_sources: Nodes = frozenset()  # the nodes that the peer pulls from directly
    ahead_seq: int = 0  # the peer has the writes up to this change too, except in `waiting`
    waiting: frozenset[bytes] = frozenset()  # tree keys, each with all keys below it

    @property
    def can_confirm(self) -> bool:
        """Whether the peer can be expected to acknowledge a new write, if it receives changes."""
        knows_paths = self.ahead_seq > 0 and b"" not in self.waiting
        return self.votes and (knows_paths or not self.is_stuck)

    def has_write(self, seq: int, keys: Collection[bytes] = ()) -> bool:
        """Return whether the peer has a write. ``keys`` are all that it has changed, if known."""
        if not (keys and self.seq < seq <= self.ahead_seq):
            return seq <= self.seq
        owners = set(map(owner_key, keys))
        paths = owners.union([b""], *map(ancestor_keys, owners))
        return self.waiting.isdisjoint(paths)

    def covers(self, seq: int, age: int, keys: Collection[bytes] = ()) -> bool:
        """Return whether the peer counts as a vote for a write; see `has_write`.

        ``age`` is the value of `PeerPositions.filter_generation` when the voters of the write were
        determined. A peer whose filters have changed since then does not count.
        """
        return self.votes and self.filter_generation <= age and self.has_write(seq, keys)


class PeerPositions:
    """The positions of all peers. The event loop changes them; any thread may read them.

    An acknowledgement is a *position* in the feed. A peer that has received everything up to that
    position durably stores each earlier version, or a version that replaced it. One number per
    peer therefore covers all writes and all waiting clients. During a slow cycle, the peer also
    reports a later position, with the paths that still wait (`cluster.overtaking`). It does the
    same after files have failed (`cluster.connections.failed_paths`).

    A position applies to one run of the peer, and to its current filters:

        the peer has restarted      it reports its position again, since it may have been restored
        its filters have changed    the same, and clients that are already waiting do not count it
        this node has restarted     no position is known until the peers report theirs again
    """

    def __init__(self, repository: Repository, is_receiving: Callable[[int, bool], bool]) -> None:
        """``is_receiving`` returns whether a peer receives changes, given whether it listens."""
        self._repository = repository
        self._is_receiving = is_receiving
        self.filter_generation = (
            0  # how often the filters between this node and a peer have changed
        )
        self._known: dict[int, PeerPosition] = {}
        self._listening: Counter[int] = Counter()

    @contextmanager
    def track_listener(self, node_id: int) -> Iterator[None]:
        """Count a peer as connected while it listens to this node's events."""
        self._listening[node_id] += 1
        try:
            yield
        finally:
            self._listening[node_id] -= 1

    def record_acknowledgement(
        self, node_id: int, run: int, taken: SyncAcknowledgement, mark: str
    ) -> None:
        """Record a peer's acknowledgement.

        ``mark`` is the fingerprint of this node's filters for the peer (`PeerScope.fingerprint`).
        """
        before = self._known.get(node_id)
        filters = taken.sync_paths, taken.excludes
        seq, age = (
            self._seq_from_cursor(taken.cursor, mark) or 0,
            0 if before is None else before.filter_generation,
        )
        if before is not None and (before.filters, before.scope_fingerprint) != (filters, mark):
            age = self.filter_generation = self.filter_generation + 1
        elif before is not None and before.run == run:
            seq = max(seq, before.seq)
        ahead = taken.ahead or PositionAhead("", [])
        self._known[node_id] = PeerPosition(
            run=run,
            seq=seq,
            filters=filters,
            filter_generation=age,
            votes=taken.standing.votes,
            members=frozenset(taken.standing.members),
            is_stuck=taken.cursor is None,
            scope_fingerprint=mark,
            direct_sources=frozenset(taken.hears),
            ahead_seq=self._seq_from_cursor(ahead.cursor, mark) or 0,
            waiting=frozenset(to_key(TreePath(path)) for path in ahead.waiting),
        )

    def restore_lists(
        self, node_id: int, taken: SyncAcknowledgement, digest: str
    ) -> SyncAcknowledgement:
        """Add the lists that a peer replaced by their digest; StaleError if they are unknown."""
        known = self._known.get(node_id)
        if known is None or lists_digest(known.members, known.direct_sources) != digest:
            raise StaleError("the lists of the last acknowledgement are unknown; send them again")
        standing = replace(taken.standing, members=sorted(known.members))
        return replace(taken, standing=standing, hears=sorted(known.direct_sources))

    def _seq_from_cursor(self, text: str | None, mark: str) -> int | None:
        """Return the change that a cursor names, 0 for none; None if this node has lost it."""
        cursor = None if text is None else parse_cursor(text, mark)
        if cursor is None or cursor.phase is not Phase.FEED:
            return 0
        return cursor.seq if self._repository.has_issued_seq(cursor.epoch, cursor.seq) else None

    def acknowledges_lost_changes(self, taken: SyncAcknowledgement, mark: str) -> bool:
        """Whether a peer acknowledged changes that this node lost by being restored."""
        return self._seq_from_cursor(taken.cursor, mark) is None

    def for_node(self, node_id: int) -> PeerPosition | None:
        """Return the position of a peer; None if it has not reported one."""
        return self._known.get(node_id)

    def pulls_directly_from(self, node_id: int, others: Collection[int]) -> bool:
        """Return whether a peer pulls directly from all of the given nodes.

        Returns False if no nodes are given, or if the peer has not reported a position.
        """
        position = self._known.get(node_id)
        return position is not None and bool(others) and position.direct_sources.issuperset(others)

    def reported_filters(self) -> Mapping[int, Filters]:
        """Return the filters that peers have reported, by node id."""
        return {node: position.filters for node, position in self._known.items()}

    def reported_members(self) -> Nodes:
        """Return all members that any peer knows."""
        return frozenset().union(*(position.members for position in self._known.values()))

    def nodes_with_write(
        self, seq: int, age: int, exclusions: QuorumExclusions, keys: Collection[bytes] = ()
    ) -> Nodes:
        """Return the peers that have the write with this number; see `PeerPosition.covers`."""
        held = {node for node, one in self._known.items() if one.covers(seq, age, keys)}
        return frozenset(held - exclusions.absent - exclusions.unsure)

    def nodes_storing(self, seq: int, keys: Collection[bytes]) -> Nodes:
        """Return the peers that have a write of cluster records, whether or not they vote."""
        return frozenset(node for node, one in self._known.items() if one.has_write(seq, keys))

    def waiting_keys(self, node_id: int) -> frozenset[bytes]:
        """Return the tree keys that a connected peer still lacks, if it reports a slow cycle."""
        position = self._known.get(node_id)
        if position is None or position.is_stuck or position.ahead_seq <= position.seq:
            return frozenset()
        return position.waiting if self.is_connected(node_id) else frozenset()

    def has_failed_files(self, node_id: int) -> bool:
        """Return whether a connected peer reports files that it could not fetch."""
        position = self._known.get(node_id)
        if position is None or not self.is_connected(node_id):
            return False
        return position.is_stuck and bool(position.waiting)

    def is_connected(self, node_id: int) -> bool:
        """Return whether a peer listens to this node's events, or this node pushes to it."""
        return self._listening[node_id] > 0 or self._is_receiving(node_id, False)  # noqa: FBT003

    def voting_nodes(self) -> Nodes:
        """Return the peers that report that they vote."""
        return frozenset(node for node, position in self._known.items() if position.votes)

    def is_catching_up(self, node_id: int) -> bool:
        """Return whether a peer receives changes, but cannot confirm a write yet."""
        position = self._known.get(node_id)
        if position is not None and position.can_confirm:
            return False
        return self._is_receiving(node_id, self._listening[node_id] > 0)

    def reachable_voters(self) -> Nodes:
        """Return the peers that can be expected to acknowledge what is written now."""
        return frozenset(
            node
            for node, position in list(self._known.items())
            if position.can_confirm and self._is_receiving(node, self._listening[node] > 0)
        )


class OwnVote:
    """Decides whether this node votes. Belongs to one event loop.

    A node that joins a cluster has no files yet, and most members may not know it. If it voted, it
    could form a majority that lacks a write acknowledged by an earlier majority. It therefore
    votes only after a complete pull from more than half of the other voters. At least one of them
    has each write that a majority acknowledged, and all of them know this node from then on. If no
    voters are left, it votes after a complete pull from all other members.

    The same applies to a node that may have been restored from an older copy, and may have lost
    writes that it acknowledged (`storage.store.startup_checks`,
    `PeerPositions.acknowledges_lost_changes`). A node that crashed cannot be distinguished from a
    copy of a running machine. But if it cannot reach any voter, most likely all nodes lost power.
    It is then enough that this node and the nodes that it has pulled from completely form a
    majority.
    """

    def __init__(
        self,
        repository: Repository,
        roster: Roster,
        positions: PeerPositions,
        connected_ids: Callable[[], Container[int]],
        notify_peers: Callable[[], None],
    ) -> None:
        """``notify_peers`` is called when this node starts to vote."""
        self._repository = repository
        self._roster = roster
        self._positions = positions
        self._connected_ids = connected_ids
        self._notify_peers = notify_peers
        self._votes: bool | None = None
        self._has_crashed = False
        self._pulled_from: set[int] = set()
        self._lock = asyncio.Lock()

    @property
    def may_lack_files(self) -> bool:
        """Whether this node has joined or was restored, and may not have caught up."""
        return not (self._votes or self._has_crashed)

    async def is_voting(self) -> bool:
        """Return whether this node votes."""
        if self._votes is None:
            stored = await blocking.run(JOINING.read, self._repository)
            if self._votes is None:  # else a join has begun meanwhile
                self._votes, self._has_crashed = stored is None, stored == CRASHED
        return self._votes and not self._repository.placement.has_lost_packs

    async def voting_status(self) -> VotingStatus:
        """Return the voting status that this node reports to peers."""
        members = await self._roster.current_ids()
        return VotingStatus(await self.is_voting(), sorted(members))

    async def suspend(self) -> None:
        """Stop voting, because a peer has seen changes of this node that it no longer has."""
        if await self.is_voting():
            _log.warning(
                "this node was restored from an older copy; it will vote once it has caught up"
            )
            await self.begin_joining()

    async def begin_joining(self) -> None:
        """Record that this node is joining a cluster and does not vote yet; durable on return."""
        await blocking.run(JOINING.write, self._repository, CATCHING_UP)
        self._votes = self._has_crashed = False
        self._pulled_from.clear()

    @asynccontextmanager
    async def joining(self) -> AsyncIterator[None]:
        """Call `begin_joining`, and do not vote during the block, which adds the first member.

        A node that knows no other member would take itself for complete.
        """
        async with self._lock:
            await self.begin_joining()
            yield

    async def acknowledge_pull(
        self, connection: PeerConnectionRecord, report: CycleReport
    ) -> SyncAcknowledgement:
        """Record a finished pull from the stored cursor; return the acknowledgement to send."""
        # An inferred report rests on a heartbeat, which may precede an acknowledged write.
        if not (report.is_partial or report.is_inferred) and connection.start_time is None:
            await self.record_complete_pull(connection.peer_id)
        # All pages up to this cursor were recorded, so what they had is durable here.
        is_whole = not (report.is_partial or self._repository.placement.has_missing_content)
        cursor = report.final_cursor if is_whole else None
        paths, excludes = connection.said_filters or (
            connection.sync_paths,
            connection.effective_excludes,
        )
        return SyncAcknowledgement(cursor, paths, excludes, await self.voting_status())

    async def record_complete_pull(self, node_id: int) -> None:
        """Record a complete pull from a peer."""
        if not await self.is_voting():
            self._pulled_from.add(node_id)
            await self.start_voting_if_ready()

    async def _pullable_members(self) -> set[int]:
        """Return the members that this node will eventually be able to pull from.

        A node in a star or chain topology never gets peer connections to all other members.
        """
        facts, connected_ids = await blocking.run(self._roster.facts.all), self._connected_ids()
        meshed = {node for node, fact in facts.items() if fact.topology is Topology.MESH}
        present, own = await self._roster.current_ids(), self._roster.node_id
        return {node for node in present - {own} if node in connected_ids or {node, own} <= meshed}

    async def start_voting_if_ready(self) -> None:
        """Start voting if this node has pulled completely from enough voters."""
        if await self.is_voting():
            return
        async with self._lock:
            others = await self._pullable_members()
            positions = {node: self._positions.for_node(node) for node in others}
            joining = {
                node for node, one in positions.items() if one is not None and not one.votes
            }
            proven = self._pulled_from & self._positions.voting_nodes() & others
            is_enough = not others or 2 * len(proven) > len(others - joining)
            # If all voters were removed, no majority can hold any other writes.
            known = await self._roster.current_ids() - {self._roster.node_id}
            is_enough = is_enough or known <= joining & self._pulled_from
            if self._has_crashed and not self._positions.voting_nodes() & known:
                is_enough = is_enough or 2 * len(self._pulled_from & known) + 2 > len(known) + 1
            if is_enough and not self._votes:
                await blocking.run(JOINING.remove, self._repository)
                self._votes = True
                self._notify_peers()
