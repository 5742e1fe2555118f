"""`GET /system/stats`: node statistics for dashboards. Also `POST /system/repair`.

`/metrics` provides these statistics and more for Prometheus. Event streams send them every 15 s as
`metrics` events. Totals count from the start of the node. Store sizes may be 5 s old or older.
"""

import asyncio
import shutil
from typing import Any, Final
from weakref import WeakKeyDictionary

import msgspec

from aeorsync import __version__
from aeorsync.node.api.operations.jobs import verify_and_repair
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.data_disk import disk_status, disk_used_fraction
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.state.task_queue import TaskControl
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.cluster.peers.lag import sync_health
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.wire.stats import (
    Counts,
    HealthFacts,
    Identity,
    Memory,
    Sizes,
    StatsReply,
    Throughput,
)
from aeorsync.wire.tree_nodes import RepairReply

_STATS_CACHE_S: Final = 10.0

routes = Routes()


class MendReply(msgspec.Struct, frozen=True):
    """The result of verifying and repairing the store.

    Attributes:
        chunks: Number of chunks read.
        chunk_bytes: Stored size of those chunks in bytes.
        nodes: Number of tree nodes read.
        damaged_chunks: Number of chunks that were damaged, or missing although files need them.
        recovered_chunks: Number of those chunks recovered from peers. The rest are retried later.
        damaged_nodes: Number of damaged tree nodes.
        unreadable_files: The first 1000 files whose missing data no node could supply.
        peers: The result of comparing trees with the peers.
        duration_ms: Total duration.
    """

    chunks: int
    chunk_bytes: int
    nodes: int
    damaged_chunks: int
    recovered_chunks: int
    damaged_nodes: int
    unreadable_files: list[str]
    peers: RepairReply
    duration_ms: int


_cached_stats: WeakKeyDictionary[Bus[Committed], tuple[float, asyncio.Task[StatsReply]]] = (
    WeakKeyDictionary()
)


@routes.add("GET", "/system/stats", access=Audience.USER)
async def show_stats(call: Call) -> Json[StatsReply]:
    """Get the statistics of the node."""
    permissions.require_node_access(call)
    return json_response(await collect_stats(call.node))


async def collect_stats(node: Node) -> StatsReply:
    """Collect the statistics of the node."""
    # Only the event loop may read these.
    cycles, peers = list(node.sync_stats.sums.values()), node.member.peers()
    repository, now_ms, streams = node.repository, node.wall.now_ms(), node.bus.listener_count
    health = sync_health(peers, now_ms, node.started_ms)

    def read() -> StatsReply:
        from aeorsync.node.api.operations.prometheus import counter_totals  # noqa: PLC0415 - see there

        held = node.counters.store_sizes(repository, node.wall)
        counted = counter_totals(node.counters)
        disk = None if node.folder is None else shutil.disk_usage(node.folder)
        with repository.view() as view:
            entries, system_entries = view.count(), view.count_system()
        return StatsReply(
            identity=Identity(
                node_id=node.member.node_id,
                version=__version__,
                database=str(repository.database_id),
                started_at=node.started_ms,
                uptime_ms=max(0, now_ms - node.started_ms),
                store="shared" if repository.store.is_shared else "embedded",
            ),
            counts=Counts(
                entries=entries,
                system_entries=system_entries,
                chunks=held.chunks,
                conflicts=held.conflicts,
                snapshots=len(snapshots.snapshots(repository)),
                forks=len(snapshots.forks(repository)),
                peers=len(peers),
                event_streams=streams,
            ),
            sizes=Sizes(
                chunk_bytes=held.chunk_bytes,
                metadata_bytes=held.metadata_bytes,
                disk_total=0 if disk is None else disk.total,
                disk_free=0 if disk is None else disk.free,
                cloned_bytes=held.cloned_bytes,
            ),
            throughput=Throughput(
                requests=int(counted.get("aeorsync_http_requests_total", 0)),
                commits=int(counted.get("aeorsync_commit_seconds_count", 0)),
                changes=int(counted.get("aeorsync_changes_total", 0)),
                transferred_bytes=sum(one.bytes for one in cycles),
                transferred_files=sum(one.files for one in cycles),
                waiting=repository.queued_operations,
            ),
            health=HealthFacts(
                status=disk_status(disk_used_fraction(node.folder)),
                in_step=health.is_healthy,
                unhealthy_peers=len(health.unhealthy),
                laggy_peers=len(health.laggy),
            ),
            memory=Memory(
                resident_bytes=int(counted.get("aeorsync_process_resident_memory_bytes", 0)),
                virtual_bytes=int(counted.get("aeorsync_process_virtual_memory_bytes", 0)),
            ),
        )

    return await blocking.run(read)


async def recent_stats(node: Node) -> StatsReply:
    """Return statistics that may be a few seconds old, shared by all event streams."""
    now = node.wall.monotonic()
    cached = _cached_stats.get(node.bus)
    if cached is None or not 0 <= now - cached[0] < _STATS_CACHE_S:
        # Cache the task, not its result, because all streams request it at the same moment.
        cached = _cached_stats[node.bus] = now, asyncio.create_task(collect_stats(node))
    return await asyncio.shield(cached[1])


@routes.add("POST", "/system/repair")
async def repair_store(call: Call) -> Json[MendReply]:
    """Check the store for damage and repair it from peers."""
    node = call.node
    began = node.wall.monotonic()
    found: dict[str, Any] = await verify_and_repair(node, TaskControl(node.wall.monotonic))
    repaired = await node.member.repair(None)
    root = node.repository.head.root.hex()
    peers = RepairReply(results=repaired.results, skipped=repaired.skipped, root_hash=root)
    duration_ms = round((node.wall.monotonic() - began) * 1000)
    return json_response(MendReply(**found, peers=peers, duration_ms=duration_ms))
