"""Collects the metrics for Prometheus. `api.operations.prometheus` formats them.

    counted as it happens      commits, requests, subscriptions
    read for each scrape       peers, queue, sizes of the store, process

Labels are the node ids of connected peers and constants of this module, so the number of peer
connections bounds the number of series. The sizes of the store are counted row by row. They are
therefore cached for five seconds, or longer if counting is slow, so that counting uses at most 2 %
of the time.
"""

import threading
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Final, Literal, get_args

from aeorsync.node.cluster.acknowledgements.guarantees import PeerLag
from aeorsync.node.cluster.peers.lag import SyncHealth
from aeorsync.node.cluster.peers.sync_stats import CycleTotals as CycleSums
from aeorsync.node.cluster.placement.rebalancer import NO_MOVES
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.records.sync_history import Direction
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoreSizes
from aeorsync.runtime.clock import WallClock
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.peer_states import PeerState
from aeorsync.wire.placement import Moves
from aeorsync.wire.safety import SafetyReply
from aeorsync.wire.status import BackupStatus, SearchState

MEDIA_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
SIZES_CACHE_S: Final = 5.0
_SIZES_CACHE_FACTOR: Final = 50.0
_METHODS: Final = ("GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "other")
_STATUS_CLASSES: Final = (2, 3, 4, 5)
_COMMIT_BUCKETS_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10)
_REQUEST_BUCKETS_S: Final = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10, 60)

SubscriptionType = Literal["query", "search"]


class Histogram:
    """A histogram of durations. Used under the lock of its `Counters`."""

    __slots__ = ("_bounds", "counts", "sum")

    def __init__(self, bounds: Sequence[float]) -> None:
        """Create an empty histogram. ``bounds`` has each bucket's upper bound, ascending."""
        self._bounds = bounds
        # Durations in each bucket; the last is for those over the last bound.
        self.counts = [0] * (len(bounds) + 1)
        self.sum = 0.0  # sum of all durations, in seconds

    def observe(self, seconds: float) -> None:
        """Count one duration."""
        self.counts[bisect_left(self._bounds, seconds)] += 1
        self.sum += seconds

    def buckets(self) -> list[tuple[str, float]]:
        """Return each bound, formatted for Prometheus, with its cumulative count."""
        names = [*(str(float(bound)) for bound in self._bounds), "+Inf"]
        return list(zip(names, map(float, accumulate(self.counts)), strict=True))


class SubscriptionCounters:
    """The counters of the live queries or of the live searches."""

    def __init__(self) -> None:
        self.active = 0
        self.registrations = {"success": 0, "refused": 0}
        self.updates = {
            (direction, change): 0
            for direction in ("sent", "received")
            for change in ("enter", "update", "leave")
        }
        self.latency = Histogram(_REQUEST_BUCKETS_S)


class Counters:
    """The counters of one node. Updates are cheap and thread-safe."""

    def __init__(self) -> None:
        self.commits = Histogram(
            _COMMIT_BUCKETS_S
        )  # durations of commits, until they were durable
        self.changes = 0  # entries that commits changed
        # Series begin at 0, because Prometheus does not see the first increase of a new series.
        # Requests answered, by method and class of status.
        self.requests = {(method, status): 0 for method in _METHODS for status in _STATUS_CLASSES}
        self.latency: dict[str, Histogram] = {}  # time until the response started, by method
        self.subscriptions = {name: SubscriptionCounters() for name in get_args(SubscriptionType)}
        self.lock = threading.Lock()
        self._sizes: StoreSizes | None = None
        self._sizes_until = 0.0
        self._sizes_lock = threading.Lock()

    def record_commit(self, committed: Committed) -> None:
        """Count a commit. The repository calls this as a listener."""
        with self.lock:
            self.commits.observe(committed.seconds)
            self.changes += len(committed.changes)

    def record_request(self, method: str, status: int, seconds: float) -> None:
        """Count a request whose response is starting."""
        word = method if method in _METHODS else "other"
        key = word, status // 100
        with self.lock:
            self.requests[key] = self.requests.get(key, 0) + 1
            histogram = self.latency.get(word)
            if histogram is None:
                histogram = self.latency[word] = Histogram(_REQUEST_BUCKETS_S)
            histogram.observe(seconds)

    @contextmanager
    def subscription(self, subscription: SubscriptionType) -> Iterator[None]:
        """Count a subscription that is active during this block. Only on the event loop."""
        counters = self.subscriptions[subscription]
        counters.registrations["success"] += 1
        counters.active += 1
        try:
            yield
        finally:
            counters.active -= 1

    def record_update(self, subscription: SubscriptionType, direction: str, kind: str) -> None:
        """Count an event of a subscription, if it changes the result."""
        updates = self.subscriptions[subscription].updates
        if (direction, kind) in updates:
            with self.lock:
                updates[direction, kind] += 1

    def record_update_latency(self, subscription: SubscriptionType, seconds: float) -> None:
        """Count the time from noticing changes until their events were ready."""
        with self.lock:
            self.subscriptions[subscription].latency.observe(seconds)

    def store_sizes(self, repository: Repository, wall: WallClock) -> StoreSizes:
        """Return the sizes of the store, which may be some seconds old. Blocking."""
        with self._sizes_lock:
            began = wall.monotonic()
            if self._sizes is None or began >= self._sizes_until:
                self._sizes = repository.sizes()
                if self._sizes.conflicts and repository.policies.table.has_newest_wins:
                    # The store counts every path with other versions, whatever its policy.
                    count = sum(1 for _ in repository.conflicts())
                    self._sizes = replace(self._sizes, conflicts=count)
                now = wall.monotonic()
                self._sizes_until = now + max(SIZES_CACHE_S, (now - began) * _SIZES_CACHE_FACTOR)
            return self._sizes


@dataclass(frozen=True, slots=True)
class ScrapeValues:
    """The metrics that are read on the event loop for each scrape."""

    node_id: int
    now_ms: int  # time of the scrape, in milliseconds since the Unix epoch
    peers: list[PeerState]
    names: Mapping[int, str]  # what nodes call themselves, by node id
    # Replication progress of the peers that report it, by node id.
    progress: Mapping[int, PeerLag]
    waiting_clients: int  # requests whose clients wait until other nodes hold what they wrote
    cycle_totals: Mapping[
        tuple[int, Direction], CycleSums
    ]  # totals of sync cycles, by peer and direction
    sync_health: SyncHealth  # whether the node is in sync with its peers
    queued_writes: int  # operations that wait for the writer
    streams: int  # event streams that are open
    # What this node still has to fetch for folders that limit their copies.
    moves: Moves = NO_MOVES
    backup: BackupStatus | None = None
    search: SearchState | None = None  # state of the search index; None if there is none
    # These two are None in a process that is not its node's leader, and has no peer connections.
    attention: list[AttentionItem] | None = None
    safety: SafetyReply | None = None
