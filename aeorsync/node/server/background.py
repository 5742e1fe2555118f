"""Starts a node's background work: addresses, peer connections, scheduled tasks, the key scan.

Scheduled tasks are only submitted here. `api.state.task_queue` runs them one at a time:

    timetable    each schedule item when it is due; missed runs of an item are merged into one
    overdue      garbage collection, if none ran for `--gc-interval` hours: a machine that sleeps
                 at night misses the 03:00 run every day
    pressed      garbage collection after a write was rejected on a full disk, with backoff
    spare        the same, while this node stores files that belong only on other nodes

Every two minutes the node also frees unused caches and memory. A cluster key that is found among
the stored files is logged.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, cast

from aeorsync.config.settings import Settings
from aeorsync.config.values import config_error
from aeorsync.core.addresses import format_url, is_loopback
from aeorsync.core.paths import TreePath
from aeorsync.core.schedule import maintenance_day, next_run_ms
from aeorsync.core.times import HOUR_MS
from aeorsync.errors import AeorError, UnavailableError
from aeorsync.node.adapters.nextcloud.properties import forget_deleted_files, remove_unused_records
from aeorsync.node.api.attention.node_entries import list_own_entries
from aeorsync.node.api.attention.notifier import Notifier
from aeorsync.node.api.cluster.node_reports import report_to_peers
from aeorsync.node.api.operations.jobs import (
    make_task_runner,
    open_task_queue,
    publish_placement_event,
)
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.members.version_cleanup import process_purges_periodically
from aeorsync.node.cluster.peers.scope import filters_allow_path_from
from aeorsync.node.cluster.srv_peers import SrvPeerDiscovery
from aeorsync.node.search import database
from aeorsync.node.search.service import SearchService
from aeorsync.node.server.address_publisher import start_publishing_addresses
from aeorsync.node.server.automatic_backup import WATCHED_RECORDS, backup_loop
from aeorsync.node.server.backup_repair import BackupRepair
from aeorsync.node.server.merging import ConflictMerger
from aeorsync.node.server.open_data import OpenedData
from aeorsync.node.server.replaced_copies import free_replaced_copies
from aeorsync.node.server.scrubbing import scrub_loop
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.maintenance.purging import PurgeWorker
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.tasks import DEFAULT_ITEMS, CronItem
from aeorsync.node.storage.signing_key import JOINED, fingerprint
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.thumbnails.service import Thumbnails
from aeorsync.runtime import blocking, resources
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.concurrency.supervisor import Supervisor
from aeorsync.runtime.concurrency.task_group import time_limit
from aeorsync.runtime.log import get_logger
from aeorsync.wire.placement import Moves

if TYPE_CHECKING:
    from aeorsync.node.storage.shared.store import SharedStore

_WILDCARD_HOSTS: Final = {"0.0.0.0", "::"}  # noqa: S104
_FIRST_API_KEYS_TIMEOUT_S: Final = 10

GC_OVERDUE_SCHEDULE_ID: Final = "overdue"
"""The schedule id of a task that was started because garbage collection was overdue."""
GC_DISK_FULL_SCHEDULE_ID: Final = "pressed"
"""The schedule id of a task that was started because the disk was full."""
GC_SURPLUS_SCHEDULE_ID: Final = "spare"
"""The schedule id of a task that was started because files belong on other nodes."""
_INITIAL_GC_PAUSE_S: Final = 600.0
_MAX_GC_PAUSE_S: Final = 86_400.0
"""The initial and the maximum pause between collections on a full disk."""
_MAX_SURPLUS_GC_PAUSE_S: Final = 3600.0
"""Longest pause between two collections because files belong elsewhere."""
_STARTUP_GRACE_S: Final = 600
"""Seconds after startup during which no overdue collection starts, to save resources."""
_POLL_S: Final = 10.0
_CACHE_TRIM_S: Final = 120.0
_CHUNK_INDEX_PAUSE_S: Final = 1.0
_KEY_SCAN_PAUSE_S: Final = 1.0
"""Seconds between scans of newly written files for exposed keys."""

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class BackgroundServices:
    """The background work of a node."""

    node: Node
    data: OpenedData
    settings: Settings
    srv: SrvPeerDiscovery
    supervisor: Supervisor

    async def start(self, port: int, restart: Callable[[], None]) -> None:
        """Start the work; if several processes form the node, only the leader runs it.

        ``restart`` restarts the node within its process.
        """
        self.supervisor.start("keys", partial(exposed_keys_loop, self.node))
        self.supervisor.start("chunk index", partial(maintain_chunk_index, self.node))
        if isinstance(store := self.node.repository.store, EmbeddedStore):
            self.supervisor.start("replaced copies", partial(free_replaced_copies, store.clones))
        if self.settings.shared is None:
            await self._start_leader_work(port)
            return
        from aeorsync.node.server.leader_election import LeaderElection  # noqa: PLC0415  # needs psycopg

        store = cast("SharedStore", self.node.repository.store)
        url = process_url(self.settings, port, await blocking.run(store.own_address))
        start_work = partial(self._start_leader_work, port)
        election = LeaderElection(self.node, store, url, start_work, restart)
        await election.check_lease()
        self.supervisor.start("caretaker", election.run)
        self.supervisor.start("news", election.follow_other_processes)

    async def _start_leader_work(self, port: int) -> None:
        node, supervisor = self.node, self.supervisor
        await start_publishing_addresses(node, self.settings, port, supervisor)
        await node.member.start()
        await complete_pending_join(
            DataFolder(self.settings.data), node.member, self.data, node.bus
        )
        await node.member.add_peers(self.settings.peers)
        cleanups = node.files.collector.cleanups
        cleanups.append(partial(remove_unused_records, node))
        await open_task_queue(node)
        node.member.rebalancer.on_change = partial(_announce_placement, node)
        supervisor.start("tasks", partial(node.tasks.serve, make_task_runner(node)))
        supervisor.start("timetable", partial(scheduler_loop, node))
        supervisor.start("merging", ConflictMerger(node).run)
        supervisor.start("notifications", Notifier(node).run)
        supervisor.start("srv", self.srv.run)
        supervisor.start(
            "saved reports",
            partial(node.member.device_reports.persist, node.repository, node.wall),
        )
        supervisor.start("node reports", partial(report_to_peers, node, list_own_entries))
        purging = await blocking.run(self._create_purge_worker)
        supervisor.start("purges", partial(process_purges_periodically, node.repository, purging))
        if node.search is not None:
            supervisor.start("search", node.search.run)
        if node.thumbnails is not None:
            cleanups.append(partial(node.thumbnails.remove_unused, node.repository))
            supervisor.start("thumbnails", node.thumbnails.run)
        if node.backups is not None:
            node.repository.watch_records(node.backups.record_change, *WATCHED_RECORDS)
            supervisor.start("backup", partial(backup_loop, node.backups))
            supervisor.start("backup repair", BackupRepair(node, self.settings.data).run)
        if self.settings.scrub_interval:
            supervisor.start("scrub", partial(scrub_loop, node, self.settings.scrub_interval))

    def _create_purge_worker(self) -> PurgeWorker:
        """Return the object that carries out this node's part of purges. Blocking."""
        node, search_index = self.node, self.settings.data / database.FILE_NAME
        remove_search_index = (
            partial(database.remove, search_index)
            if node.search is None
            else node.search.remove_index
        )

        def clear_copies() -> None:
            remove_search_index()
            node.files.chunk_access.index.remove()
            if node.thumbnails is not None:
                node.thumbnails.clear()

        def passes(node_id: int, path: str) -> bool:
            return filters_allow_path_from(node_id, path, node.member.connections.records())

        return PurgeWorker(
            node.repository,
            node.files.collector,
            node.wall,
            clear_copies,
            passes,
            partial(forget_deleted_files, node),
        )


def _announce_placement(node: Node, digest: str, moves: Moves) -> None:
    publish_placement_event(node, digest, moves)
    if node.search is not None and moves.is_complete:
        node.search.index_new_content()


def open_search(
    settings: Settings, data: OpenedData, bus: Bus[Committed], wall: WallClock
) -> SearchService | None:
    """Return the search of a node; if it is switched off, remove the index and return None."""
    if settings.search:
        return SearchService(data.repository, bus, wall, settings.data)
    database.remove(settings.data / database.FILE_NAME)
    return None


def open_thumbnails(settings: Settings, data: OpenedData) -> Thumbnails | None:
    """Return the thumbnails of a node, or None if they are switched off. Blocking."""
    disk_space = data.repository.store.disk_space
    thumbnails = Thumbnails(settings.data, lambda: not disk_space.is_low)
    if not settings.thumbnails or settings.shared:  # this process may have missed a purge
        with contextlib.suppress(UnavailableError):
            thumbnails.clear()
    return thumbnails if settings.thumbnails else None


def process_url(settings: Settings, port: int, client_address: str | None) -> str:
    """Return the URL at which other processes of the same node reach this process.

    ``client_address`` is the address from which this process connects to the database, or None for
    a local database.
    """
    location, host = settings.shared, settings.host
    if location is not None and location.own_url is not None:
        return location.own_url
    if client_address is None or is_loopback(client_address):
        client_address = "localhost"
    elif is_loopback(host):
        text = f"processes on other machines cannot reach {host}: specify a URL with --own-url"
        raise config_error(text)
    host = client_address if host in _WILDCARD_HOSTS else host
    return format_url(settings.scheme, host, port)


async def complete_pending_join(
    folder: DataFolder, member: Member, data: OpenedData, bus: Bus[Committed]
) -> None:
    """Connect to the node that admitted this node to its cluster, if a join is pending."""
    granted = await blocking.run(folder.read_granted_join)
    if granted is None:
        return
    # An AeorDB node is not a member and acknowledges nothing. The peer connection learns its id
    # later.
    peer_id = None if granted.is_foreign else granted.node_id
    with bus.listen() as commits:
        if peer_id is None:
            await member.admit_and_connect(granted.address, granted.terms, None)
        else:
            async with member.guarantees.vote.joining():
                members = Members(data.repository)
                await blocking.run(members.prepare_join, granted.left, through=peer_id)
                await member.admit_and_connect(granted.address, granted.terms, peer_id)
        key_fingerprint = fingerprint(data.key)
        for address in filter(None, (granted.address, granted.settled)):
            await blocking.run(JOINED.at(address).write, data.repository, key_fingerprint)
        await blocking.run(folder.remove_granted_join)
        # The cluster's API keys arrive with the first entries; before that, no login works here.
        async with time_limit(_FIRST_API_KEYS_TIMEOUT_S):
            while not await blocking.run(data.accounts.has_keys):
                await anext(commits)


def create_srv_discovery(settings: Settings, member: Member) -> SrvPeerDiscovery:
    """Return the peer discovery through DNS SRV records."""
    interval = settings.peers_srv_interval
    return SrvPeerDiscovery(member, settings.peers_srv, SystemClock(), interval, settings.scheme)


# Scheduled tasks


async def scheduler_loop(node: Node, poll_s: float = _POLL_S) -> None:
    """Submit tasks when they are due."""
    last_check_ms = node.wall.now_ms()
    cleaned_state = None
    began = last_trim = node.wall.monotonic()
    disk_full = _GcTrigger(
        node,
        GC_DISK_FULL_SCHEDULE_ID,
        lambda: node.repository.store.disk_space.is_under_pressure,
    )
    surplus = _GcTrigger(
        node,
        GC_SURPLUS_SCHEDULE_ID,
        lambda: node.member.confirmations.has_surplus,
        _MAX_SURPLUS_GC_PAUSE_S,
    )
    while True:
        await blocking.run(node.repository.store.disk_space.maintain_reserve)
        await disk_full.submit_if_due()
        await surplus.submit_if_due()
        await asyncio.sleep(poll_s)
        now_ms = node.wall.now_ms()
        if node.wall.monotonic() - last_trim > _CACHE_TRIM_S:
            last_trim = node.wall.monotonic()
            node.repository.trim_node_cache()
            node.files.sorted_folders.evict_unused()
            node.files.live_query_views.close_expired()
            resources.release_memory()
        for item in due_schedule_items(
            node.tasks.schedule.all(), last_check_ms, now_ms, node.gc_interval
        ):
            if item.task_type == "cleanup" and item in DEFAULT_ITEMS:
                # A task's record wakes the disk, so an idle node cleans up only once a day.
                state = node.repository.head.root, maintenance_day(now_ms)
                if state == cleaned_state:
                    continue
                cleaned_state = state
            await _submit_task(node, item.task_type, item.args, item.id)
        if node.wall.monotonic() - began > _STARTUP_GRACE_S and await _is_gc_overdue(node, now_ms):
            await _submit_task(node, "gc", {}, GC_OVERDUE_SCHEDULE_ID)
        last_check_ms = now_ms


class _GcTrigger:
    """Submits garbage collections with backoff while a condition, such as a full disk, holds."""

    def __init__(
        self,
        node: Node,
        cron: str,
        is_needed: Callable[[], bool],
        max_pause_s: float = _MAX_GC_PAUSE_S,
    ) -> None:
        self._node = node
        self._max_pause_s = max_pause_s
        self._schedule_id = cron
        self._is_needed = is_needed
        self._pause_s = _INITIAL_GC_PAUSE_S
        self._next_at = node.wall.monotonic()

    async def submit_if_due(self) -> None:
        """Submit a collection if the condition holds and the pause has elapsed."""
        now = self._node.wall.monotonic()
        if not (self._node.gc_interval and self._is_needed()):
            if now > self._next_at + _MAX_GC_PAUSE_S:
                self._pause_s = _INITIAL_GC_PAUSE_S
        elif now >= self._next_at:
            self._next_at = now + self._pause_s
            self._pause_s = min(2 * self._pause_s, self._max_pause_s)
            await _submit_task(self._node, "gc", {}, self._schedule_id)


def due_schedule_items(
    items: list[CronItem], after_ms: int, now_ms: int, gc_interval: int
) -> list[CronItem]:
    """Return the enabled items that became due after ``after_ms``, up to ``now_ms``."""
    return [
        item
        for item in items
        if item.enabled
        and (item.task_type != "gc" or gc_interval)
        and next_run_ms(item.schedule, after_ms) <= now_ms
    ]


async def _is_gc_overdue(node: Node, now_ms: int) -> bool:
    if not node.gc_interval:
        return False
    tasks = [task for task in node.tasks.all() if task.task_type == "gc"]
    tried = [task.created_at for task in tasks if task.cron == GC_OVERDUE_SCHEDULE_ID]
    if any(task.is_open for task in tasks) or (tried and 0 <= now_ms - tried[0] < HOUR_MS):
        return False  # a collection is waiting or running, or one was tried within the last hour
    last_ms = await blocking.run(node.files.collector.last_run_ms)
    # Use the absolute difference, in case the clock was far ahead at the last collection.
    return abs(now_ms - last_ms) >= node.gc_interval * HOUR_MS


async def _submit_task(node: Node, task_type: str, args: dict[str, object], cron: str) -> None:
    """Submit a task, unless the previous task of the same schedule item is unfinished."""
    if any(task.cron == cron and task.is_open for task in node.tasks.all()):
        return
    try:
        await node.tasks.submit(task_type, args, cron)
    except AeorError as error:
        log.warning(
            "scheduled task could not be submitted",
            task=task_type,
            cron=cron,
            reason=error.message,
        )


async def maintain_chunk_index(node: Node) -> None:
    """Keep the chunk index up to date, once the node has users or a limited key has needed it."""
    chunk_access = node.files.chunk_access
    with node.bus.listen(1) as commit_events:
        commit_events.wake()
        async for _ in commit_events:
            has_users = not await blocking.run(node.accounts.users.records.is_empty)
            if has_users or await blocking.run(chunk_access.index.exists):
                await chunk_access.update_index()
            await asyncio.sleep(_CHUNK_INDEX_PAUSE_S)


async def exposed_keys_loop(node: Node) -> None:
    """Keep `ExposedKeyScanner.found` up to date."""
    logged: set[TreePath] = set()
    with node.bus.listen(1) as commit_events:
        while True:
            began = node.wall.monotonic()
            while await blocking.run(node.files.exposed_keys.scan_next_batch):
                # Use at most half of the time, so that clients have priority.
                await asyncio.sleep(node.wall.monotonic() - began)
                began = node.wall.monotonic()
            paths = {one.path for one in node.files.exposed_keys.found if one.is_valid}
            for path in sorted(paths - logged):
                log.error("a key of this cluster is exposed in a stored file", path=path)
            logged = paths
            await asyncio.sleep(_KEY_SCAN_PAUSE_S)
            async for _ in commit_events:
                break
            else:
                return
