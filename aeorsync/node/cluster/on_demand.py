"""Runs sync cycles and repairs on several peer connections concurrently, at a user's request."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import UNSET

from aeorsync.errors import AeorError
from aeorsync.node.cluster.connections.peer_connection import (
    PeerConnection,
    active_aeorsync_connections,
)
from aeorsync.wire.peer_states import PeerResult, PeerSkipped, TriggerReport
from aeorsync.wire.tree_nodes import RepairResult, SkippedPeer

SYNC_TIMEOUT_S: Final = 60.0
"""Timeout for one peer's cycle."""
REPAIR_TIMEOUT_S: Final = 300.0
"""Timeout for one peer's repair."""


async def run_cycles(
    connections: Sequence[PeerConnection], *, force_activate: bool, is_push: bool
) -> TriggerReport:
    """Run a cycle over every active connection and wait for it, at most `SYNC_TIMEOUT_S` each.

    ``force_activate`` first activates the peer connections that are not active, even if clocks are
    off.
    """
    eligible = [
        connection for connection in connections if _direction_allows(connection, is_push=is_push)
    ]
    inactive = [connection for connection in eligible if not connection.is_active]
    forced = [
        connection for connection in inactive if force_activate and connection.record.enabled
    ]
    for connection in forced:
        connection.force_active()
    selected = [
        connection for connection in eligible if connection.is_active or connection in forced
    ]
    results = await asyncio.gather(
        *(_run_sync_cycle(connection, is_push=is_push) for connection in selected)
    )
    skipped = [connection for connection in connections if connection not in selected]
    good = sum(result.ok for result in results)
    return TriggerReport(
        peers_synced=good,
        peers_failed=len(results) - good,
        peers_skipped=len(skipped),
        results=tuple(results),
        skipped=tuple(_make_skipped_result(connection, is_push=is_push) for connection in skipped),
        forced_active=tuple(
            connection.record.peer_id for connection in forced if connection.is_active
        ),
    )


def _direction_allows(connection: PeerConnection, *, is_push: bool) -> bool:
    """Return whether the direction of a peer connection allows a push, or a pull."""
    return connection.record.pushes if is_push else connection.record.pulls


def _make_skipped_result(connection: PeerConnection, *, is_push: bool) -> PeerSkipped:
    state = connection.peer_state()
    reason = state.reason or "not active"
    if not _direction_allows(connection, is_push=is_push):
        word = "pushed" if is_push else "pulled"
        reason = f"nothing is {word}: its direction is {connection.record.direction.value}"
    return PeerSkipped(state.node_id, state.state, reason)


async def _run_sync_cycle(connection: PeerConnection, *, is_push: bool) -> PeerResult:
    node_id = connection.record.peer_id
    if is_push and connection.versionless is not None:
        text = "changes cannot be pushed to an AeorDB node, because it only pulls"
        return PeerResult(node_id=node_id, ok=False, error=text)
    try:
        async with asyncio.timeout(SYNC_TIMEOUT_S):
            report = await (
                connection.pusher.wait_for_push() if is_push else connection.wait_for_pull()
            )
    except TimeoutError:
        return PeerResult(node_id=node_id, ok=False, error=f"timed out after {SYNC_TIMEOUT_S:g} s")
    except AeorError as error:
        return PeerResult(node_id=node_id, ok=False, error=error.message)
    return PeerResult(
        node_id=connection.record.peer_id,  # the id may have become known during the cycle
        ok=not report.is_partial,
        changes_applied=report.changed > 0,
        operations_applied=report.changed,
        conflicts_detected=report.conflicts,
        error=UNSET if report.problem_summary is None else report.problem_summary,
    )


@dataclass(frozen=True, slots=True)
class RepairSummary:
    """The results of repairs over several peer connections."""

    results: list[RepairResult]
    skipped: list[SkippedPeer]  # inactive peer connections, and those to versionless peers


async def repair_all(connections: Sequence[PeerConnection]) -> RepairSummary:
    """Compare trees over all active peer connections at the same time."""
    selected = active_aeorsync_connections(connections)
    results = await asyncio.gather(*map(_repair_with_peer, selected))
    skipped = [connection.peer_state() for connection in connections if connection not in selected]
    return RepairSummary(
        list(results),
        [
            SkippedPeer(state.node_id, state.state, state.reason or "not active")
            for state in skipped
        ],
    )


async def _repair_with_peer(connection: PeerConnection) -> RepairResult:
    node_id = connection.record.peer_id
    try:
        async with asyncio.timeout(REPAIR_TIMEOUT_S):
            report = await connection.repairs.wait_for_repair()
    except TimeoutError:
        text = f"timed out after {REPAIR_TIMEOUT_S:g} s; the repair continues in the background"
        return RepairResult(node_id=node_id, ok=False, error=text)
    except AeorError as error:
        return RepairResult(node_id=node_id, ok=False, error=error.message)
    pulled = report.pulled
    return RepairResult(
        node_id=node_id,
        ok=pulled.problem_summary is None,
        equal=report.is_equal,
        round_trips=report.round_trips,
        nodes=report.nodes,
        bytes=report.bytes,
        keys_compared=report.compared,
        keys_repaired=pulled.changed,
        conflicts_detected=pulled.conflicts,
        chunks_fetched=pulled.chunks,
        peer_asked=report.asked_peer,
        error=UNSET if pulled.problem_summary is None else pulled.problem_summary,
    )
