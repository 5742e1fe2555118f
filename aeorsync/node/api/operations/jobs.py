"""Runs the background tasks of a node. `JOBS` maps each task type to its function.

gc         collects garbage
cleanup    deletes snapshots past their retention, expired login sessions, and old keys
snapshot   takes a snapshot, unless the latest one has the same tree
verify     reads all data, quarantines damaged chunks, and fetches them again from peers
reindex    does nothing: this node has no indexes
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from typing import Annotated, Any, Final

import msgspec

from aeorsync.core.batches import batched
from aeorsync.errors import AeorError, BadRequestError, UnavailableError
from aeorsync.node.api.state.copies import CopyCount
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.state.task_queue import TaskControl, TaskRunner
from aeorsync.node.cluster.repair import NODES_PER_REQUEST
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.maintenance.collector import CollectionResult
from aeorsync.node.storage.maintenance.scrub import ScrubResult, scrub
from aeorsync.node.storage.maintenance.scrub_round import record_complete_read
from aeorsync.node.storage.records.tasks import ScheduleStore, Task, TaskStore
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.store.base import BACKUP_DAYS
from aeorsync.runtime import blocking
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.json_body import convert_json
from aeorsync.wire.placement import Moves


class GcArgs(RequestBody):
    """Options for garbage collection.

    Attributes:
        dry_run: Only report what would be collected.
        deleted: Also collect the data of deleted files.
        backup_days: Keep the data that backups of a shared store's database need, for backups up
            to this many days old. With 0, no data is kept for backups or for a lagging standby.
    """

    dry_run: bool = False
    deleted: bool = False
    backup_days: Annotated[int, msgspec.Meta(ge=0)] = BACKUP_DAYS


class NoArgs(RequestBody):
    """The arguments of a task that takes none."""


class ReindexArgs(RequestBody):
    """AeorDB's reindexing options. They are accepted and ignored."""

    path: str = "/"
    force: bool = False
    metadata_only: bool = False
    index_flush_writes: int | None = None
    index_flush_ms: int | None = None


class Cleaned(msgspec.Struct, frozen=True):
    """The result of a cleanup.

    Attributes:
        tokens_cleaned: Number of expired login sessions removed.
        links_cleaned: Always 0, because there are no magic links.
        snapshots_pruned: Number of snapshots removed after their retention period.
        keys_cleaned: Number of API keys removed after being invalid for 90 days.
    """

    tokens_cleaned: int
    links_cleaned: int
    snapshots_pruned: int
    keys_cleaned: int


def publish_event(node: Node, kind: str, payload: object) -> None:
    """Send an event to all event streams. Call it only in the event loop."""
    node.transient_events.post(kind, node.wall.now_ms(), payload)
    # An empty commit only wakes the streams, which then read the transient events.
    node.bus.publish(Committed(node.repository.head, ()))


def publish_placement_event(node: Node, digest: str, moves: Moves) -> None:
    """Publish an event about content placement and this node's progress with it."""
    placement = node.repository.placement
    unavailable_nodes = {"failed": sorted(placement.failed), "leaving": sorted(placement.leaving)}
    progress_fields = {
        "digest": digest,
        "is_complete": moves.is_complete,
        "lacking": moves.lacking,
    }
    publish_event(node, "placement_changed", {**progress_fields, **unavailable_nodes})


async def collect_garbage(
    node: Node,
    args: GcArgs,
    progress: Progress = ignore_progress,
    check: Callable[[], None] = lambda: None,
) -> CollectionResult:
    """Collect garbage, and send events about it."""
    dry_run = args.dry_run
    began = node.wall.monotonic()
    if not dry_run:
        publish_event(node, "gc_started", {"dry_run": False})
    released = await node.member.confirmations.find_releasable_files()
    run = partial(node.files.collector.run, **msgspec.structs.asdict(args), droppable=released)
    try:
        found = await blocking.run(run, progress=progress, check=check)
    finally:
        node.feature_state(CopyCount).releases += bool(released)
    if not dry_run:
        publish_event(node, "gc_completed", gc_summary(found, args, node.wall.monotonic() - began))
    return found


def gc_summary(found: CollectionResult, args: GcArgs, seconds: float) -> dict[str, Any]:
    """Return the collection statistics shared by the event and the response."""
    return {
        "versions_scanned": found.versions,
        "live_entries": found.live_entries,
        "garbage_entries": found.chunks + found.nodes,
        "reclaimed_bytes": found.chunk_bytes,
        "duration_ms": round(seconds * 1000),
        "dry_run": args.dry_run,
    }


async def clean_up(node: Node) -> Cleaned:
    """Delete snapshots, login sessions and keys that have expired."""
    now_ms = await blocking.run(node.repository.rate_limited_clock.now_ms)
    pruned = await blocking.run(snapshots.prune_snapshots, node.repository, now_ms)
    # Every node does this. Deleting the same record on several nodes is harmless.
    sessions, keys = await blocking.await_result(
        await blocking.run(node.accounts.remove_expired, now_ms)
    )
    return Cleaned(sessions, links_cleaned=0, snapshots_pruned=pruned, keys_cleaned=keys)


async def verify_and_repair(node: Node, control: TaskControl) -> dict[str, Any]:
    """Read all chunks and tree nodes, and fetch what is damaged or missing from peers."""
    began_ms = node.wall.now_ms()
    found = await blocking.run(
        scrub, node.repository, control.report_progress, control.raise_if_cancelled
    )
    lost = found.damaged_chunks
    if lost:
        control.report_progress("fetching", 0, len(lost))
    await repair_from_peers(node, found)
    with suppress(UnavailableError):  # a full disk must not hide the result
        await blocking.run(record_complete_read, node.repository, began_ms)
    missing = await blocking.run(node.repository.missing_chunks, lost)
    return {
        "chunks": found.chunks,
        "chunk_bytes": found.chunk_bytes,
        "nodes": found.nodes,
        "damaged_chunks": len(lost),
        "recovered_chunks": len(lost) - len(missing),
        "damaged_nodes": len(found.damaged_nodes),
        "unreadable_files": [path for path, names in found.files.items() if names & missing],
    }


async def repair_from_peers(node: Node, found: ScrubResult) -> None:
    """Fetch the chunks and tree nodes that a scrub has found damaged or missing."""
    fetcher, damaged_nodes = node.member.content_fetcher, set(found.damaged_nodes)
    for remote in fetcher.peers():
        for batch in batched(sorted(damaged_nodes), NODES_PER_REQUEST):
            with suppress(AeorError):  # another peer may have them
                response = await remote.fetch_tree_nodes(list(batch))
                for name in damaged_nodes & response.bodies.keys():
                    body = response.bodies[name]
                    await blocking.run(node.repository.trees.repair_node, name, body)
                    damaged_nodes.remove(name)
    node.feature_state(DamagedFiles).is_database_damaged = bool(damaged_nodes)
    if found.damaged_chunks:
        await fetcher.fetch_chunks(set(found.damaged_chunks))


async def _gc_job(node: Node, args: GcArgs, control: TaskControl) -> dict[str, Any]:
    return asdict(
        await collect_garbage(node, args, control.report_progress, control.raise_if_cancelled)
    )


async def _cleanup_job(node: Node, _args: NoArgs, _control: TaskControl) -> dict[str, Any]:
    return dict(msgspec.to_builtins(await clean_up(node)))


async def _snapshot_job(node: Node, _args: NoArgs, _control: TaskControl) -> dict[str, Any]:
    repository = node.repository
    made = await blocking.await_result(
        snapshots.commit(repository, partial(snapshots.scheduled_snapshot, repository))
    )
    return {"snapshot": None if made is None else made.name}


async def _reindex_job(_node: Node, _args: ReindexArgs, _control: TaskControl) -> dict[str, Any]:
    return {"indexes": 0, "note": "this node keeps no indexes, so there was nothing to do"}


_Job = Callable[[Node, Any, TaskControl], Awaitable[dict[str, Any]]]
JOBS: Final[dict[str, tuple[type[msgspec.Struct], _Job]]] = {
    "gc": (GcArgs, _gc_job),
    "cleanup": (NoArgs, _cleanup_job),
    "snapshot": (NoArgs, _snapshot_job),
    "verify": (NoArgs, lambda node, _args, control: verify_and_repair(node, control)),
    "reindex": (ReindexArgs, _reindex_job),
}


def check_job(task_type: str, args: dict[str, Any]) -> None:
    """Check the type and the arguments of a task."""
    if task_type not in JOBS:
        raise BadRequestError(f"task_type must be one of {', '.join(sorted(JOBS))}")
    convert_json(args, JOBS[task_type][0], "args.")


def make_task_runner(node: Node) -> TaskRunner:
    """Return the function that runs the tasks of a node."""

    async def run(task: Task, control: TaskControl) -> dict[str, Any]:
        shape, job = JOBS[task.task_type]
        # Older versions accepted items with unknown arguments, so these are ignored here.
        return await job(node, convert_json(task.args, shape, is_lenient=True), control)

    return run


async def open_task_queue(node: Node) -> None:
    """Load the tasks and the schedule of a node, and start accepting tasks."""
    store = await blocking.run(TaskStore, node.repository, node.wall.now_ms())
    cron = await blocking.run(ScheduleStore, node.repository)

    def publish_status(task: Task) -> None:
        words = {"pending": "created", "running": "started"}
        kind = f"tasks_{words.get(task.status, task.status)}"
        item = {"id": task.id, "task_type": task.task_type, "status": task.status}
        publish_event(node, kind, {"tasks": [item]})

    node.tasks.open(store, cron, node.wall, publish_status)
