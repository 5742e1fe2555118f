"""Drops the tombstones that all nodes have seen.

    plan       read each node's acknowledgement, and check every old tombstone
    publish    publish this node's knowledge vector, if another node is waiting for it
    drop       remove the tombstones that all nodes acknowledged from the tree
    poll       query partial replicas, which cannot acknowledge (`cluster.members.polls`)

`core.replication.knowledge` defines when a tombstone may be dropped. Publishing comes first, and a
node drops only what its own published knowledge covers. Otherwise other nodes would wait forever
for an acknowledgement that this node no longer has a reason to send. Nothing is written while no
tombstone is old enough, so an idle cluster stays idle. Where a folder limits its copies, a node
also publishes whenever others keep content until it does (`cluster.members.content_acks`).
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from aeorsync.core.batches import batched
from aeorsync.core.paths import join, to_key
from aeorsync.core.replication.knowledge import (
    Ack,
    Knowledge,
    acknowledged_knowledge,
    deleted_at_ms,
    is_subset,
    is_tombstone,
    knows_all_ancestors,
    knows_all_versions,
    to_vector,
)
from aeorsync.core.versions import Entry, decode_entry
from aeorsync.errors import AeorError
from aeorsync.node.cluster.members.content_acks import ContentAcknowledgement
from aeorsync.node.cluster.members.polls import (
    MAX_POLLED,
    TombstonePolls,
    UnacknowledgedTombstone,
    can_poll,
)
from aeorsync.node.storage.records.members import ACKS, Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change
from aeorsync.node.storage.tree.snapshot_records import REPLACED
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.runtime.log import get_logger

SCANS_PER_RETENTION: Final = 24
"""Number of scans per retention period, within the limits below."""
MIN_INTERVAL_S: Final = 1.0
MAX_INTERVAL_S: Final = 3600.0
TOMBSTONES_PER_COMMIT: Final = 1000
"""Tombstones that one commit drops."""

_log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class TombstoneDropPlan:
    """The result of one scan of the tombstones.

    Attributes:
        known: This node's knowledge vector.
        must_publish: Whether other nodes are waiting for this node to publish its knowledge.
        is_retracted: Whether this node has published more than it knows now, because its database
            was restored from an older copy.
        droppable: The first `TOMBSTONES_PER_COMMIT` tombstones that can be dropped.
        waiting: Number of old tombstones that some node has not acknowledged.
        pollable: The first `MAX_POLLED` waiting tombstones that a poll can decide.
        members: The members that were not removed.
    """

    known: Knowledge
    must_publish: bool
    is_retracted: bool
    droppable: Sequence[tuple[bytes, Entry]]
    waiting: int
    pollable: Sequence[UnacknowledgedTombstone]
    members: frozenset[int]


@dataclass(frozen=True, slots=True)
class TombstoneDropReport:
    """Numbers of tombstones that were dropped, and that some node has not acknowledged yet."""

    forgotten: int
    waiting: int


class TombstoneCollector:
    """Drops the tombstones of one node when all members have acknowledged them."""

    def __init__(
        self,
        repository: Repository,
        wall: WallClock,
        retention_s: float,
        is_quiet: Callable[[], bool] = lambda: True,
    ) -> None:
        """Prepare the collector; `run` is the background task.

        Args:
            repository: This node's files.
            wall: The clock.
            retention_s: Minimum age in seconds at which a tombstone is dropped.
            is_quiet: Returns whether no cycle with a peer is running; called from any thread.
        """
        self._repository = repository
        self._members = Members(repository)
        self._node = repository.head.node
        self._wall = wall
        self._retention_ms = int(retention_s * 1000)
        self._is_quiet = is_quiet
        self._polls = TombstonePolls(repository, is_quiet)
        self._kept_since = wall.now_ms()
        self.interval_s = scan_interval_s(retention_s)

    async def run(self) -> None:
        """Call `collect` periodically, and when a peer has outdated knowledge of this node.

        Runs until cancelled.
        """
        loop = asyncio.get_running_loop()
        contradicted = asyncio.Event()

        own = to_key(join(ACKS, str(self._node)))

        def notice(records: list[Change]) -> None:
            # A record of this node's knowledge that comes from a peer was published before this
            # database was restored from an older copy.
            if any(change.via and change.key == own for change in records):
                with suppress(RuntimeError):
                    loop.call_soon_threadsafe(contradicted.set)

        self._repository.watch_records(notice, ACKS)
        while True:
            await wait_for_event(contradicted, self.interval_s)
            contradicted.clear()
            try:
                report = await blocking.run(self.collect)
            except AeorError as error:
                _log.warning("tombstone collection failed", reason=error.message)
                continue
            if report.forgotten:
                _log.info("tombstones", forgotten=report.forgotten, waiting=report.waiting)

    def collect(self) -> TombstoneDropReport:
        """Publish this node's knowledge if needed, then drop tombstones. Blocking; durable."""
        content = ContentAcknowledgement(self._repository)
        plan = self._plan(is_awaited=content.is_due)
        if plan.is_retracted:
            _log.warning("this database was restored from an older copy", node=self._node)
        # A push that began earlier may still bring a deleted file to a member that is then polled.
        may_publish = self._is_quiet() or not self._polls.read_replies()
        if (plan.must_publish and may_publish) or plan.is_retracted:
            self._publish_knowledge(plan.known, content)
            plan = self._plan()
        forgotten = 0
        while True:
            if plan.droppable:
                forgotten += self._repository.remove_tombstones(plan.droppable).result()
            if len(plan.droppable) < TOMBSTONES_PER_COMMIT:
                polled = self._poll(plan)
                return TombstoneDropReport(forgotten + polled, plan.waiting - polled)
            plan = self._plan()

    def _poll(self, plan: TombstoneDropPlan) -> int:
        """Reply to queries and advance the poll; return the number of dropped tombstones."""
        self._polls.reply_to_queries()
        free = [(one.key, one.entry) for one in self._polls.advance(plan.pollable, plan.members)]
        if abs(self._wall.now_ms() - self._kept_since) >= self._retention_ms and not plan.pollable:
            self._polls.retained_keys.clear()
            self._kept_since = self._wall.now_ms()
        batches = batched(free, TOMBSTONES_PER_COMMIT)
        return sum(self._repository.remove_tombstones(batch).result() for batch in batches)

    def _plan(self, *, is_awaited: bool = False) -> TombstoneDropPlan:
        """``is_awaited``: other nodes wait for this node, whatever the tombstones need."""
        # The knowledge is read before the trees, so the trees contain all that it covers.
        known = self._repository.known_versions()
        limit = self._repository.rate_limited_clock.now_ms() - self._retention_ms
        droppable: list[tuple[bytes, Entry]] = []
        pollable: list[UnacknowledgedTombstone] = []
        waiting = 0
        members = self._members.current_ids()
        everybody = frozenset(members)
        replies = self._polls.read_replies()
        with self._repository.view() as view:
            acks = self._members.acks(view)
            ours = dict(acks[self._node].vector) if self._node in acks else {}
            is_retracted = not is_subset(ours, known)
            vectors = acknowledged_knowledge(acks, members, known)
            for key, data in view.tombstones(system=True):
                if key.startswith(REPLACED):
                    continue  # `storage.maintenance.thinning` removes them
                entry = decode_entry(data)
                if not (_is_expired_tombstone(entry, limit) and knows_all_ancestors(known, entry)):
                    continue
                if all(knows_all_versions(vector, entry) for vector in vectors):
                    droppable.append((key, entry))
                    if len(droppable) >= TOMBSTONES_PER_COMMIT:
                        break
                    continue
                waiting += 1
                is_awaited = is_awaited or not knows_all_versions(ours, entry)
                if replies and len(pollable) < MAX_POLLED and key not in self._polls.retained_keys:
                    unaware = _unaware_members(members, vectors, entry)
                    if self._node not in unaware and can_poll(unaware, everybody, replies):
                        pollable.append(UnacknowledgedTombstone(key, entry, unaware))
        can_publish = to_vector(known) is not None
        must_publish = can_publish and self._owes_knowledge(members, acks, is_awaited=is_awaited)
        return TombstoneDropPlan(
            known,
            must_publish,
            is_retracted and can_publish,
            droppable,
            waiting,
            pollable,
            everybody,
        )

    def _owes_knowledge(
        self, members: Sequence[int], acks: Mapping[int, Ack], *, is_awaited: bool
    ) -> bool:
        """Whether others need this node's knowledge. ``is_awaited``: a tombstone waits for it."""
        # A new member has to publish its knowledge, too: others wait for it, even if it never
        # gets the tombstones in question.
        is_late = bool(acks) and self._node not in acks
        return self._node in members and (is_awaited or is_late)

    def _publish_knowledge(self, known: Knowledge, content: ContentAcknowledgement) -> None:
        vector = to_vector(known)
        if vector is not None:
            offered, wanted = to_vector(content.offered) or (), to_vector(content.to_request) or ()
            ack = Ack(self._node, self._wall.now_ms(), vector, offered, wanted)
            self._members.acknowledge(ack)


def _is_expired_tombstone(entry: Entry, limit_ms: int) -> bool:
    return is_tombstone(entry) and deleted_at_ms(entry) <= limit_ms


def _unaware_members(
    members: Sequence[int], vectors: Sequence[Knowledge], tombstone: Entry
) -> frozenset[int]:
    """Return the members that have not acknowledged a tombstone, given the knowledge of each."""
    pairs = zip(members, vectors, strict=True)
    return frozenset({node for node, vector in pairs if not knows_all_versions(vector, tombstone)})


def scan_interval_s(retention_s: float) -> float:
    """Return the interval between scans, and between requests for a peer's knowledge."""
    return min(max(retention_s / SCANS_PER_RETENTION, MIN_INTERVAL_S), MAX_INTERVAL_S)
