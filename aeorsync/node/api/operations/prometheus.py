"""Formats the metrics of a node in the Prometheus text format.

This module is imported only when metrics are first requested, because its library is slow to load
and would delay the start of the node.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from prometheus_client import generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector

from aeorsync import __version__
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.replication.peer_state import ConnectionState
from aeorsync.node.api.attention.troubles import cause_of, node_of
from aeorsync.node.api.state.counters import Counters, ScrapeValues
from aeorsync.node.cluster.peers.lag import lag_ms
from aeorsync.node.cluster.peers.sync_stats import CycleTotals
from aeorsync.node.storage.records.sync_history import DIRECTIONS, STATUSES
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoreSizes
from aeorsync.runtime.clock import WallClock
from aeorsync.wire.placement import Moves
from aeorsync.wire.safety import SafetyReply
from aeorsync.wire.status import BackupStatus, SearchState

_CYCLE_RESULTS: Final = tuple(status for status in STATUSES if status != "running")

_PRESENCES: Final = (Presence.ACTIVE, Presence.SUSPECTED, Presence.FAILED)
_SAFETY_STATES: Final = ("safe", "at-risk", "unknown", "single")


def counter_totals(counters: Counters) -> dict[str, float]:
    """Return the series of `_counter_families` by name, each summed over all labels. Blocking."""
    found: dict[str, float] = {}
    for family in _counter_families(counters):
        for sample in family.samples:
            if "le" not in sample.labels:
                found[sample.name] = found.get(sample.name, 0.0) + sample.value
    return found


def _counter_families(counters: Counters) -> Iterator[Metric]:
    """Yield the counters and the process metrics. Blocking."""
    with counters.lock:
        yield HistogramMetricFamily(
            "aeorsync_commit_seconds",
            "Time from starting operations until they were durable.",
            counters.commits.buckets(),
            counters.commits.sum,
        )
        yield CounterMetricFamily(
            "aeorsync_changes", "Entries changed by commits since the start.", counters.changes
        )
        requests = CounterMetricFamily(
            "aeorsync_http_requests",
            "Requests handled, by method and status class.",
            labels=("method", "status"),
        )
        for (method, status), count in counters.requests.items():
            requests.add_metric((method, f"{status}xx"), count)
        yield requests
        latency = HistogramMetricFamily(
            "aeorsync_http_request_seconds", "Time until the response started.", labels=("method",)
        )
        for method, histogram in counters.latency.items():
            latency.add_metric((method,), histogram.buckets(), histogram.sum)
        yield latency
    yield from ProcessCollector(namespace="aeorsync", registry=None).collect()


def render_metrics(
    counters: Counters, values: ScrapeValues, repository: Repository, wall: WallClock
) -> bytes:
    """Return all metrics in the text format. Blocking."""
    with repository.view() as view:
        entries = view.count()
    families = (
        *_node_families(values),
        *_attention_families(values),
        *_safety_families(values.safety),
        *_peer_families(values),
        *_replication_families(values),
        *_cycle_families(values),
        *_store_families(counters.store_sizes(repository, wall), entries),
        *_placement_families(values.moves, repository),
        *_search_families(values.search),
        _gauge(
            "room_bytes",
            "Bytes still available for files.",
            repository.store.disk_space.available_bytes(),
        ),
        *_subscription_families(counters),
        *_counter_families(counters),
    )
    return generate_latest(_StaticCollector(families))


class _StaticCollector(Collector):
    """A collector that returns previously collected metrics."""

    def __init__(self, families: Iterable[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families


def _gauge(name: str, description: str, value: float) -> GaugeMetricFamily:
    return GaugeMetricFamily(f"aeorsync_{name}", description, value=value)


def _node_families(values: ScrapeValues) -> Iterator[Metric]:
    build = GaugeMetricFamily(
        "aeorsync_build_info",
        "Always 1. The labels give the node id and software version.",
        labels=("node", "version"),
    )
    build.add_metric((str(values.node_id), __version__), 1)
    yield build
    health = values.sync_health
    yield _gauge("healthy", "1 while data arrives from every peer.", int(health.is_healthy))
    yield _gauge("unhealthy_peers", "Peers from which no data is arriving.", len(health.unhealthy))
    yield _gauge("laggy_peers", "Peers from which data is arriving too slowly.", len(health.laggy))
    yield _gauge("writer_queue", "Operations waiting for the writer thread.", values.queued_writes)
    yield _gauge("event_streams", "Event streams that are open.", values.streams)
    backup = values.backup or BackupStatus()
    yield _gauge(
        "backup_timestamp_seconds",
        "Time of the last good backup, or 0.",
        (backup.last_success_at or 0) / 1000,
    )
    yield _gauge(
        "backup_warning", "1 if the backup is missing, old or failing.", bool(backup.warning)
    )


def _attention_families(values: ScrapeValues) -> Iterator[Metric]:
    """Yield the attention list without its texts, which a key for metrics may not read."""
    if values.attention is None:
        return
    yield _gauge("attention_entries", "Entries in the attention list.", len(values.attention))
    family = GaugeMetricFamily(
        "aeorsync_attention",
        "Entries in the attention list, by cause and by the node that they are about, if any.",
        labels=("kind", "cause", "node"),
    )
    counts = Counter(
        (entry.kind, cause_of(entry.id), str(node_of(entry, values.node_id) or ""))
        for entry in values.attention
    )
    for labels, count in counts.items():
        family.add_metric(labels, count)
    yield family


def _safety_families(safety: SafetyReply | None) -> Iterator[Metric]:
    if safety is None:
        return
    state = GaugeMetricFamily(
        "aeorsync_safety_state",
        "1 for the current answer to whether all files have their copies.",
        labels=("state",),
    )
    for word in _SAFETY_STATES:
        state.add_metric((word,), int(word == safety.state))
    yield state
    yield _gauge("files_at_risk", "Files with too few confirmed copies.", safety.files_at_risk)
    yield _gauge("bytes_at_risk", "Size of the files at risk.", safety.bytes_at_risk)
    if safety.copies is not None:
        yield _gauge("fewest_copies", "The fewest confirmed copies of any file.", safety.copies)


def _peer_families(values: ScrapeValues) -> Iterator[Metric]:
    def family(name: str, description: str, *labels: str) -> GaugeMetricFamily:
        return GaugeMetricFamily(f"aeorsync_peer_{name}", description, labels=("peer", *labels))

    info = family("info", "Always 1. The label gives the name of the peer.", "name")
    state = family("state", "1 for the current state of the peer connection.", "state")
    presence = family("presence", "1 for the current presence status of the peer.", "presence")
    phi = family("phi", "Failure detector value. The peer is suspected at 8 or more.")
    lag = family(
        "lag_seconds", "Time for which this node may have been behind the peer. 0 when in sync."
    )
    failures = family("consecutive_failures", "Consecutive failures.")
    offset = family("clock_offset_seconds", "The peer's clock minus this node's clock.")
    trip = family("round_trip_seconds", "Minimum round-trip time to the peer.")
    awaited = family(
        "awaited_bytes", "Space needed for the peer's smallest file that did not fit on this node."
    )
    for number, peer in {peer.node_id: peer for peer in values.peers}.items():
        name = (str(number),)
        info.add_metric((*name, peer.label or values.names.get(number) or peer.address), 1)
        shown = peer.state if peer.enabled else ConnectionState.PAUSED.value
        for word in ConnectionState:
            state.add_metric((*name, word.value), int(word.value == shown))
        for availability in _PRESENCES:
            presence.add_metric((*name, availability.value), int(availability is peer.presence))
        phi.add_metric(name, peer.phi)
        if peer.enabled:
            lag.add_metric(name, lag_ms(peer, values.now_ms) / 1000)
        failures.add_metric(name, peer.sync_status.consecutive_failures)
        awaited.add_metric(name, peer.awaited_bytes)
        if peer.clock_offset_ms is not None:
            offset.add_metric(name, peer.clock_offset_ms / 1000)
        if peer.round_trip_ms is not None:
            trip.add_metric(name, peer.round_trip_ms / 1000)
    yield from (info, state, presence, phi, lag, failures, offset, trip, awaited)


def _replication_families(values: ScrapeValues) -> Iterator[Metric]:
    """Yield the peers' progress in replicating local writes, under TopGun's metric names."""
    health, waiting = values.sync_health, values.waiting_clients
    yield _gauge("replication_healthy", "The same as aeorsync_healthy.", int(health.is_healthy))
    yield _gauge(
        "replication_unhealthy_nodes",
        "The same as aeorsync_unhealthy_peers.",
        len(health.unhealthy),
    )
    yield _gauge("replication_pending_acks", "Writes whose clients wait for other nodes.", waiting)
    queue = GaugeMetricFamily(
        "aeorsync_replication_queue_size",
        "Changes that the peer has not acknowledged.",
        labels=("node",),
    )
    lag = GaugeMetricFamily(
        "aeorsync_replication_lag_ms", "Age of the oldest unacknowledged change.", labels=("node",)
    )
    for number, progress in values.progress.items():
        queue.add_metric((str(number),), progress.queue_size)
        lag.add_metric((str(number),), progress.lag_ms)
    yield from (queue, lag)


def _cycle_families(values: ScrapeValues) -> Iterator[Metric]:
    labels = ("peer", "direction")
    cycles = CounterMetricFamily(
        "aeorsync_cycles", "Cycles that ended, by result.", labels=(*labels, "result")
    )
    size = CounterMetricFamily(
        "aeorsync_transferred_bytes",
        "Bytes of chunks transferred, in the form in which they were sent.",
        labels=labels,
    )
    files = CounterMetricFamily(
        "aeorsync_transferred_files", "Files changed by cycles.", labels=labels
    )
    peer_ids = {peer.node_id for peer in values.peers}
    known = {(number, direction): CycleTotals() for number in peer_ids for direction in DIRECTIONS}
    for (number, direction), sums in {**known, **values.cycle_totals}.items():
        if number in peer_ids:
            name = (str(number), direction)
            for result in _CYCLE_RESULTS:
                cycles.add_metric((*name, result), sums.cycles.get(result, 0))
            size.add_metric(name, sums.bytes)
            files.add_metric(name, sums.files)
    yield from (cycles, size, files)


def _search_families(search: SearchState | None) -> Iterator[Metric]:
    if search is not None and search.state != "waiting":
        yield _gauge(
            "search_indexed", "Fraction of the files that are indexed for search.", search.indexed
        )
        yield _gauge("search_bytes", "Size of the search index in bytes.", search.bytes)
        yield _gauge("search_unread", "Files whose text cannot be read.", search.unread)


def _subscription_families(counters: Counters) -> Iterator[Metric]:
    active = GaugeMetricFamily(
        "aeorsync_subscriptions_active", "Open live queries and searches.", labels=("type",)
    )
    registrations = CounterMetricFamily(
        "aeorsync_subscriptions", "Requests to subscribe, by result.", labels=("type", "status")
    )
    updates = CounterMetricFamily(
        "aeorsync_subscription_updates",
        "Events that change the result of a subscription.",
        labels=("type", "direction", "change_type"),
    )
    latency = HistogramMetricFamily(
        "aeorsync_subscription_update_seconds",
        "Time from noticing changes until their events were ready.",
        labels=("type",),
    )
    with counters.lock:
        for name, counts in counters.subscriptions.items():
            active.add_metric((name,), counts.active)
            for status, count in counts.registrations.items():
                registrations.add_metric((name, status), count)
            for labels, count in counts.updates.items():
                updates.add_metric((name, *labels), count)
            latency.add_metric((name,), counts.latency.buckets(), counts.latency.sum)
    yield from (active, registrations, updates, latency)


def _placement_families(moves: Moves, repository: Repository) -> Iterator[Metric]:
    """Yield metrics on the data that must move in folders with a limited number of copies."""
    yield _gauge("placement_lacking_files", "Files still to be fetched.", moves.lacking)
    yield _gauge(
        "placement_lacking_bytes", "Size of the files still to be fetched.", moves.lacking_bytes
    )
    yield _gauge("placement_spare_files", "Files that belong on other nodes.", moves.spare)
    yield _gauge(
        "placement_spare_bytes", "Size of the files that belong on other nodes.", moves.spare_bytes
    )
    size = repository.chunk_source.size
    yield _gauge(
        "placement_borrowed_bytes", "Bytes from other nodes held in memory for readers.", size
    )


def _store_families(sizes: StoreSizes, entries: int) -> Iterator[Metric]:
    yield _gauge("chunks", "Chunks in the store.", sizes.chunks)
    yield _gauge("chunk_bytes", "Stored size of the chunks in bytes.", sizes.chunk_bytes)
    yield _gauge("metadata_bytes", "Size of the metadata database in bytes.", sizes.metadata_bytes)
    yield _gauge("entries", "Live entries in the tree.", entries)
    yield _gauge("conflicts", "Paths in conflict.", sizes.conflicts)
