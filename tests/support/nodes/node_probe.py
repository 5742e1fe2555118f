"""Runs `aeorsync start` with a probe that reports the node's `Activity` to the test.

Standard input is a socket. For each byte that arrives, the probe replies with one line of JSON.

The probe looks at where each task of the event loop is suspended. A task is busy unless it waits
at a place that is listed here, so new background work counts as busy until it is added.
Work that only a periodic timer starts counts from the moment when it begins. This applies to
rebalancing, fetching snapshot trees, the scan for exposed keys and device reports.

The probe changes two timers. It restarts the sync interval of waiting peer connections: with a
short interval on a busy machine, some pull would otherwise always be running, and a periodic pull
could hide a lost notification. It also keeps the pause between the steps of a purge at its
minimum, because a busy machine would stretch it to a minute.
"""

import asyncio
import gc
import os
import runpy
import socket
import threading
from collections.abc import AsyncGenerator, Callable, Iterator
from concurrent.futures import Future
from contextlib import aclosing, suppress
from dataclasses import dataclass
from types import FrameType
from typing import Any, Final

import msgspec

from aeorsync.core.replication.topology import Topology
from aeorsync.node.api.cluster import peer_events
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.connections import loops
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.members import version_cleanup
from aeorsync.node.server import merging
from aeorsync.remote.peer import PeerClient
from aeorsync.wire.peers import Heartbeat, HelloEvent
from tests.support.nodes.idle import Activity
from tests.support.timing import skewed_clock
from tests.support.timing.clock import SKEW

_LOOP_TIMEOUT_S: Final = 5

_WAITING_PLACES: Final = {
    "AddressPublisher.run",
    "Announcer.run",
    "BackupRepair.run",
    "ContentFetcher.run",
    "Departure.run",
    "DeviceReports.persist",
    "EventSourceResponse.__call__",
    "LeaderElection.follow_other_processes",
    "LeaderElection.run",
    "MissedDeletionGuard.run",
    "NodeSession._announce_online",
    "NodeSession._probe_clock_loop",
    "Notifier.run",
    "OwnCertificate.renew_periodically",
    "PublicAddress.run",
    "Thumbnails.run",
    "PeerConnection.wait_before_retry",
    "PeerConnectionRegistry._follow_address_changes",
    "PeerStream._run",
    "PortMapper.run",
    "PresenceWatch.run",
    "PushLoop._watch_commits",
    "Rebalancer.run",
    "Reloader.next_settings",
    "RotationFollower.run",
    "SearchService._wait_for_changes",
    "SearchService.run",
    "ReportFollower.run",
    "SnapshotTreeFetcher._wait_before_retry",
    "SnapshotTreeFetcher.run",
    "SrvPeerDiscovery.run",
    "StreamWatcher.next_wakeup",
    "TaskQueue.serve",
    "TombstoneCollector.run",
    "_Watcher.wait",
    "_poll_for_shutdown",
    "_wait_for_stop_or_restart",
    "backup_loop",
    "exposed_keys_loop",
    "free_replaced_copies",
    "maintain_chunk_index",
    "report_to_peers",
    "rewrite_future_versions_once",
    "scheduler_loop",
    "scrub_loop",
    "task_group",
    "thin_versions_periodically",
}
"""The functions in which a task waits for a trigger or for other tasks."""

_NETWORK_WAITS: Final = {
    "accept_connections",
    "EventSourceResponse._listen_for_disconnect",
    "PeerClient.stream_events",
    "PeerStream._receive",
}
"""The functions that wait for a new connection, or for the other end of an event stream."""

_COUNTED_EVENTS: Final = (b"hello", b"root", b"report")

_PRIMITIVES: Final = (
    "asyncio.",
    "anyio.",
    "aeorsync.runtime.concurrency.bus:",
    "aeorsync.runtime.concurrency.supervisor:_run_and_capture_error",
    "aeorsync.runtime.concurrency.task_group:wait_for_event",
    "aeorsync.node.cluster.members.roster:Roster.wait_for_change",
)
"""The code that waits on behalf of its caller."""


def _has_conflicts_to_merge(merger: merging.ConflictMerger, commits: Any, **_: object) -> bool:
    is_first_attempt = (one.retry_s == merging._FIRST_RETRY_S for one in merger._pending.values())
    has_new_commits = commits._is_awake and merger._repository.policies.table.has_merging
    return has_new_commits or any(is_first_attempt)


def _has_first_push_ahead(pusher: loops.PushLoop, make_context: Any, **_: object) -> bool:
    is_first = pusher._due_at == pusher._knowledge_due_at + loops.FIRST_PUSH_DELAY_S
    return is_first and pusher._context.defaults.auto_sync and make_context().connection.pushes


def _is_joining_mesh(mesh: Any, **_: object) -> bool:
    own, connections = mesh._roster.facts.own, mesh._connections.all.values()
    has_synced = any(connection.status.synced_at is not None for connection in connections)
    return own is not None and own.topology is Topology.JOINING and has_synced


def _has_purge_step_ahead(repository: Any, purging: Any, head: Any, **names: object) -> bool:
    has_new_commits = repository.head.seq != head.seq
    return has_new_commits and not names["failures"] and bool(purging._open.current())


_HAS_DELAYED_WORK: Final[dict[str, Callable[..., object]]] = {
    "ConflictMerger.run": _has_conflicts_to_merge,
    "CycleReporter.run": lambda reporter, **_: reporter._has_pending.is_set(),
    "DavReads.run": lambda reads, **_: reads._has_pending.is_set(),
    "FullPullTimer.wait": lambda timer, **_: timer.postpone(),
    "LinkUsageBuffer.flush_periodically": lambda usage, **_: usage._has_buffered.is_set(),
    "Mesh.run": _is_joining_mesh,
    "PeerTrees.pull_missing_changes": lambda trees, **_: trees._has_news.is_set(),
    "PushLoop._schedule_pushes": lambda pusher, **names: (
        pusher._push_requested.is_set() or _has_first_push_ahead(pusher, **names)
    ),
    "RepairLoop._wait_until_due": lambda repairs, **_: (
        repairs._peer_asks and not repairs._ineffective_runs
    ),
    "process_purges_periodically": _has_purge_step_ahead,
}
"""The waiting places that also delay queued work. Each check receives the local variables."""


def _suspended_frames(awaitable: object) -> Iterator[FrameType]:
    """Yield the frames of a suspended coroutine and of all that it awaits, outermost first."""
    while awaitable is not None and not isinstance(awaitable, asyncio.Future):
        for prefix in ("cr", "ag"):
            if frame := getattr(awaitable, f"{prefix}_frame", None):
                yield frame
                awaitable = getattr(awaitable, f"{prefix}_await")
                break
        else:  # a built-in wrapper, such as that of `anext`, has no attribute for its target
            targets = (one for one in gc.get_referents(awaitable) if not isinstance(one, type))
            awaitable = next(targets, None)


def _is_primitive(frame: FrameType) -> bool:
    return f"{frame.f_globals.get('__name__')}:{frame.f_code.co_qualname}".startswith(_PRIMITIVES)


def _describe_work(task: asyncio.Task[Any]) -> str | None:
    """Return what a task is doing, or None if it only waits for something to do."""
    frames = [frame for frame in _suspended_frames(task.get_coro()) if not _is_primitive(frame)]
    names = [frame.f_code.co_qualname for frame in frames]
    waiter = task._fut_waiter  # type: ignore[attr-defined]
    if waiter is not None and not waiter.done():
        if not names or names[-1] in _WAITING_PLACES or not _NETWORK_WAITS.isdisjoint(names):
            return None
        if check := _HAS_DELAYED_WORK.get(names[-1]):
            variables = dict(frames[-1].f_locals)
            owner = [variables.pop("self")] if "self" in variables else []
            if not check(*owner, **variables):
                return None
    return " > ".join(names) or repr(task)


@dataclass(slots=True)
class _StreamPosition:
    """The number of events in one event stream so far, apart from heartbeats."""

    peer_id: int = 0
    events: int = 0


class _Probe:
    """Observes the node of this process, also after it restarts within the process."""

    def __init__(self) -> None:
        self._gate: StartupGate | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._outgoing: dict[object, _StreamPosition] = {}
        self._incoming: dict[object, _StreamPosition] = {}
        self._events = 0

    def install(self) -> None:
        """Wrap the functions that reveal the node, and the events that it sends and receives."""
        open_gate, send, receive = (
            StartupGate.open,
            peer_events._generate_peer_events,
            PeerClient.stream_events,
        )

        def open_and_record(gate: StartupGate, node: Node) -> None:
            self._gate, self._loop = gate, asyncio.get_running_loop()
            open_gate(gate, node)

        async def count_sent(call: Any, peer_id: int, **options: bool) -> AsyncGenerator[bytes]:
            async with aclosing(send(call, peer_id, **options)) as events:
                position = self._outgoing[events] = _StreamPosition(peer_id)
                try:
                    async for event in events:
                        if any(b"event: %s\n" % name in event for name in _COUNTED_EVENTS):
                            self._count(position)
                        yield event
                finally:
                    del self._outgoing[events]

        async def count_received(*arguments: Any) -> AsyncGenerator[object]:
            async with aclosing(receive(*arguments)) as events:
                position = self._incoming[events] = _StreamPosition()
                try:
                    async for event in events:
                        if isinstance(event, HelloEvent):
                            position.peer_id = event.node_id
                        if not isinstance(event, Heartbeat):
                            self._count(position)
                        yield event
                finally:
                    del self._incoming[events]

        version_cleanup._IDLE_FACTOR = 0  # type: ignore[misc]
        StartupGate.open = open_and_record  # type: ignore[assignment,method-assign]
        peer_events._generate_peer_events = count_sent  # type: ignore[assignment]
        PeerClient.stream_events = count_received  # type: ignore[assignment,method-assign]

    def _count(self, position: _StreamPosition) -> None:
        position.events += 1
        self._events += 1

    def serve(self, channel: socket.socket) -> None:
        """Reply to requests until the test closes the channel."""
        with suppress(OSError):
            while channel.recv(1):
                channel.sendall(msgspec.json.encode(self._ask_event_loop()) + b"\n")

    def _ask_event_loop(self) -> Activity:
        reply: Future[Activity] = Future()

        def observe() -> None:
            try:
                reply.set_result(self._activity())
            except Exception as error:  # noqa: BLE001  # the timeout shows it
                reply.set_result(Activity([f"the probe failed: {error!r}"]))

        with suppress(RuntimeError, TimeoutError):  # the loop is closed or blocked
            if self._loop is not None:
                self._loop.call_soon_threadsafe(observe)
                return reply.result(_LOOP_TIMEOUT_S)
        return Activity(["the event loop does not respond"])

    def _activity(self) -> Activity:
        node = self._gate and self._gate.node
        if node is None:
            return Activity(["starting or stopping"])
        busy = sorted(filter(None, map(_describe_work, asyncio.all_tasks())))
        if node.repository.queued_operations:
            busy.append("operations wait for a commit")
        if not all(position.events for position in self._incoming.values()):
            busy.append("opening the event stream of a peer")
        unconnected = dict.fromkeys(node.member.mesh._searches, "joining the mesh")
        for connection in node.member.connections.all.values():
            if connection.record.enabled and not connection.is_active:
                if connection.record.node_id is None:
                    busy.append(f"identifying the node at {connection.record.address}")
                else:
                    unconnected[connection.record.node_id] = _state_of(connection)
        # Not the number of requests, because observing a client makes it send one.
        cycles = [
            (peer.since, peer.sync_status, peer.last_push_at) for peer in node.member.peers()
        ]
        return Activity(
            busy,
            progress=[node.started_ms, node.repository.head.seq, cycles, self._events],
            node_id=node.member.node_id,
            unconnected=unconnected,
            sent={position.peer_id: position.events for position in self._outgoing.values()},
            received={position.peer_id: position.events for position in self._incoming.values()},
        )


def _state_of(connection: PeerConnection) -> str:
    state = connection.peer_state()
    return f"{state.state} ({state.reason})"


def main() -> None:
    """Start the probe, and run aeorsync."""
    probe = _Probe()
    probe.install()
    threading.Thread(target=probe.serve, args=[socket.socket(fileno=0)], daemon=True).start()
    if SKEW in os.environ:
        skewed_clock.main()
    else:
        runpy.run_module("aeorsync", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
