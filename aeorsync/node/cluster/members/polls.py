"""Polls partial replicas to check that dropping a tombstone cannot resurrect a file.

A *partial replica* is a member whose peer connection has filters or a start time. It learns no
knowledge vector over that peer connection, so it cannot acknowledge tombstones
(`core.replication.knowledge`). Instead, it reports what it stores:

    /.aeordb-system/questions/<node id>    a query: tombstones that all others have acknowledged
    /.aeordb-system/answers/<node id>      the replies: what this member has at each path

Regardless of its current or future filters, a member cannot resurrect a file if it has nothing at
that path, or that same tombstone. Any other entry there retains the tombstone, which the member
receives once its filters match the path.

Each query is sent twice, and both replies must agree. Otherwise a member could reply "nothing",
and then receive the file from a member that replies "the tombstone" only later.

A member may be restored from an old backup, and must then find out which tombstones were dropped
in the meantime (`cluster.members.absence`). Its replies therefore count only if a node that knows
the tombstone lets it see all files.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import chain
from typing import Final

import msgspec
from blake3 import blake3

from aeorsync.core.paths import SYSTEM, TreePath, join
from aeorsync.core.versions import Entry, encode_entry
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.storage.records.members import Members, read_node_records, write_node_record
from aeorsync.node.storage.repository import Repository

QUERIES_FOLDER: Final = join(SYSTEM, "questions")
REPLIES_FOLDER: Final = join(SYSTEM, "answers")
MAX_POLLED: Final = 20_000
"""Maximum number of tombstones in one query."""
_HASH_BYTES: Final = 16


class PathState(IntEnum):
    """What a member has at the path of a tombstone."""

    NOTHING = 0
    THE_TOMBSTONE = 1
    SOMETHING_ELSE = 2


class TombstoneQuery(msgspec.Struct, frozen=True, array_like=True):
    """A node's query about tombstones. It contains no paths, because it bypasses filters.

    Attributes:
        node_id: The querying node.
        id: A value that is unique to each query.
        tombstones: The key hash and entry hash of each tombstone; empty if no query is open.
    """

    node_id: int
    id: bytes
    tombstones: list[tuple[bytes, bytes]]


class TombstoneReplies(msgspec.Struct, frozen=True, array_like=True):
    """A partial replica's replies to all open queries.

    Attributes:
        node_id: The member.
        sources: The nodes that it replicates partially, and that would send it everything.
        members: All members that it knows, and therefore may have sent files to.
        held: One `PathState` per tombstone, by query id.
    """

    node_id: int
    sources: frozenset[int]
    members: frozenset[int]
    held: dict[bytes, bytes]


@dataclass(frozen=True, slots=True)
class UnacknowledgedTombstone:
    """An old tombstone that only the partial replicas in ``by`` have not acknowledged."""

    key: bytes
    entry: Entry
    by: frozenset[int]


@dataclass(frozen=True, slots=True)
class _PendingPoll:
    """A query that is waiting for its replies.

    Attributes:
        id: The id of the query.
        asked: Its tombstones, in order.
        members: The members at the time of the first round.
        first: Each member's reply in the first round; None until all have replied.
    """

    id: bytes
    asked: Sequence[UnacknowledgedTombstone]
    members: frozenset[int]
    first: Mapping[int, bytes] | None


class TombstonePolls:
    """Sends and answers the queries of one node. Blocking; for one thread at a time.

    A restart discards the open query, which is then sent again.

    Attributes:
        kept: Keys of the tombstones at whose paths a member has a different entry.
    """

    def __init__(self, repository: Repository, is_quiet: Callable[[], bool]) -> None:
        """``is_quiet`` returns whether no entries are in transit to or from a peer."""
        self._repository = repository
        self._members = Members(repository)
        self._node = repository.head.node
        self._is_quiet = is_quiet
        self._poll: _PendingPoll | None = None
        self.retained_keys: set[bytes] = set()

    def read_replies(self) -> dict[int, TombstoneReplies]:
        """Return the latest replies of the partial replicas, by node id."""
        return self._read_records(REPLIES_FOLDER, TombstoneReplies)

    def reply_to_queries(self) -> None:
        """Reply to all queries if this node is a partial replica; durable on return."""
        sources = frozenset(
            connection.node_id
            for connection in PeerConnectionStore(self._repository).load_all()
            if connection.node_id
            and connection.has_local_filter
            and not (connection.given_paths or connection.given_excludes)
        )
        published = self.read_replies().get(self._node)
        if published is None and not sources:
            return
        queries = self._read_records(QUERIES_FOLDER, TombstoneQuery).values() if sources else ()
        # A file in transit is not stored yet, although its sender may already have acknowledged.
        if not self._is_quiet():
            return
        before = {} if published is None else published.held
        held = {
            one.id: before.get(one.id) or self._local_path_states(one)
            for one in queries
            if one.tombstones
        }
        replies = TombstoneReplies(self._node, sources, frozenset(self._members.all()), held)
        if replies != published:
            write_node_record(self._repository, REPLIES_FOLDER, replies)

    def _local_path_states(self, query: TombstoneQuery) -> bytes:
        paths = {path for path, _ in query.tombstones}
        with self._repository.view() as view:
            entries = chain(view.walk(system=True), view.tombstones(system=True))
            here = {
                path: _short_hash(data)
                for key, data in entries
                if (path := _short_hash(key)) in paths
            }
        return bytes(
            _compare_with_tombstone(here.get(path), entry) for path, entry in query.tombstones
        )

    def advance(
        self, unacknowledged: Sequence[UnacknowledgedTombstone], members: frozenset[int]
    ) -> list[UnacknowledgedTombstone]:
        """Advance the poll by one step, and return the tombstones that can be dropped.

        Args:
            unacknowledged: The tombstones that are currently waiting, excluding those in
                `retained_keys`.
            members: The members that were not removed.
        """
        poll = self._poll
        if poll is None or poll.members != members or not unacknowledged:
            self._publish_query(unacknowledged, members, None)
            return []
        replies = self.read_replies()
        asked = frozenset[int]().union(*(one.by for one in poll.asked))
        held = {node: replies[node].held.get(poll.id, b"") for node in asked & replies.keys()}
        if any(len(held.get(node, b"")) != len(poll.asked) for node in asked):
            return []
        if poll.first is None:
            self._publish_query(poll.asked, members, held)
            return []
        self._publish_query((), members, None)
        known = members | self._members.removed_or_former_ids()
        if not all(replies[node].members <= known for node in asked):
            return []
        return self._droppable_tombstones(poll.asked, poll.first, held, unacknowledged)

    def _droppable_tombstones(
        self,
        asked: Sequence[UnacknowledgedTombstone],
        first: Mapping[int, bytes],
        second: Mapping[int, bytes],
        unacknowledged: Sequence[UnacknowledgedTombstone],
    ) -> list[UnacknowledgedTombstone]:
        """Return the unchanged tombstones that both rounds of replies allow dropping."""
        waiting = {one.key: one for one in unacknowledged}
        free = []
        for at, one in enumerate(asked):
            if any(second[node][at] >= PathState.SOMETHING_ELSE for node in one.by):
                self.retained_keys.add(one.key)
            elif waiting.get(one.key) == one and all(
                first[node][at] == second[node][at] for node in one.by
            ):
                free.append(one)
        return free

    def _publish_query(
        self,
        asked: Sequence[UnacknowledgedTombstone],
        members: frozenset[int],
        first: Mapping[int, bytes] | None,
    ) -> None:
        """Publish a query, or withdraw the open query if there are no tombstones."""
        self._poll = None
        if not asked:
            standing = self._read_records(QUERIES_FOLDER, TombstoneQuery).get(self._node)
            if standing is not None and standing.tombstones:
                write_node_record(
                    self._repository, QUERIES_FOLDER, TombstoneQuery(self._node, b"", [])
                )
            return
        head = self._repository.head
        tombstones = [
            (_short_hash(one.key), _short_hash(encode_entry(one.entry))) for one in asked
        ]
        mark = _short_hash(msgspec.msgpack.encode((self._node, head.root, head.stamp, tombstones)))
        write_node_record(
            self._repository, QUERIES_FOLDER, TombstoneQuery(self._node, mark, tombstones)
        )
        self._poll = _PendingPoll(mark, asked, members, first)

    def _read_records[R: (TombstoneQuery, TombstoneReplies)](
        self, folder: TreePath, kind: type[R]
    ) -> dict[int, R]:
        """Return the records in a folder, except those in conflict after a restore."""
        with self._repository.view() as view:
            return read_node_records(self._repository, view, folder, kind)


def can_poll(
    unacknowledged: frozenset[int],
    members: frozenset[int],
    replies: Mapping[int, TombstoneReplies],
) -> bool:
    """Whether the replies of the members that have not acknowledged a tombstone count."""
    knowing = members - unacknowledged
    return all(node in replies and replies[node].sources & knowing for node in unacknowledged)


def _compare_with_tombstone(here: bytes | None, tombstone: bytes) -> PathState:
    if here is None:
        return PathState.NOTHING
    return PathState.THE_TOMBSTONE if here == tombstone else PathState.SOMETHING_ELSE


def _short_hash(data: bytes) -> bytes:
    return blake3(data).digest(length=_HASH_BYTES)
