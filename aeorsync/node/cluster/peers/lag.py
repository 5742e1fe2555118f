"""Computes this node's replication lag from its peer connections, and the paths still pending.

    a user paused the connection                             not rated
    up to date                                               good
    behind for `LAGGY_MS`, and data flows                    laggy
    behind for `UNHEALTHY_MS`, and data does not flow        unhealthy

A node is *behind* from the moment when the peer reports a change, or when the connection that
would report it breaks. An idle cluster therefore stays up to date. Data does not flow if the peer
connection is inactive or its cycles fail.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from aeorsync.core.globs import Filter
from aeorsync.core.replication.peer_state import ConnectionState
from aeorsync.wire.peer_states import Direction, PeerState

LAGGY_MS: Final = 5_000
UNHEALTHY_MS: Final = 10_000

RECONNECT_GRACE_MS: Final = 60_000
"""Time after a disconnect during which a peer is expected to reconnect soon."""


@dataclass(frozen=True, slots=True)
class SyncHealth:
    """How well this node keeps up with its peers."""

    unhealthy: tuple[int, ...]  # node ids of peers from which data should come, but does not
    laggy: tuple[int, ...]  # node ids of peers from which data comes too slowly
    # The mean lag behind the peers from which data flows.
    mean_lag_ms: int

    @property
    def is_healthy(self) -> bool:
        """Whether data comes from every peer from which it should."""
        return not self.unhealthy


def lag_ms(peer: PeerState, now_ms: int) -> int:
    """Return how long this node has been behind a peer; 0 if it is up to date.

    An active peer connection with automatic sync turned off has no lag.
    """
    is_manual = peer.state == ConnectionState.ACTIVE.value and not peer.auto_sync
    return 0 if peer.behind_since is None or is_manual else max(0, now_ms - peer.behind_since)


def may_lack_changes(peer: PeerState, now_ms: int) -> bool:
    """Whether this node may lack more than the changes that are just arriving from a peer."""
    if peer.behind_since is None:
        return False
    has_caught_up = peer.state == ConnectionState.ACTIVE.value and peer.behind_since > peer.since
    return not has_caught_up or now_ms - peer.behind_since > LAGGY_MS


def sync_health(peers: Iterable[PeerState], now_ms: int, started_ms: int) -> SyncHealth:
    """Rate the peer connections of this node.

    Time before this node was ready (``started_ms``) does not count: no peer could reach it.
    """
    unhealthy: list[int] = []
    laggy: list[int] = []
    lags: list[int] = []
    for peer in peers:
        if not peer.enabled:
            continue
        lag = lag_ms(peer, now_ms)
        waited = min(lag, max(0, now_ms - started_ms))
        flows = peer.state == ConnectionState.ACTIVE.value
        flows = flows and peer.sync_status.consecutive_failures == 0
        if flows:
            lags.append(lag)
        if not flows and waited >= UNHEALTHY_MS:
            unhealthy.append(peer.node_id)
        elif flows and waited >= LAGGY_MS:
            laggy.append(peer.node_id)
    return SyncHealth(tuple(unhealthy), tuple(laggy), sum(lags) // len(lags) if lags else 0)


def pending_paths(
    paths: Collection[str], peers: Sequence[PeerState], now_ms: int, ahead: Collection[str] = ()
) -> list[str]:
    """Return the paths of which a peer may have versions that it has not sent to this node yet.

    A folder client may hold a version that this node has never seen. Either a peer is about to
    send it, or this node was restored from a backup and has lost it. At the paths in ``ahead``,
    the client's version replaces all that this node has. If only this node's own filters hide it,
    there is nothing to wait for: the client can upload it.
    """
    if any(_may_have_unsent_changes(peer, now_ms) for peer in peers):
        return list(paths)
    ours = [Filter.parse(peer.sync_paths, peer.excludes) for peer in peers]
    # A peer whose filters have hidden nothing so far sends everything that it has.
    hiding = [peer for peer in peers if peer.keeps_back]
    theirs = [Filter.parse(peer.given_paths, peer.given_excludes) for peer in hiding]
    return [
        path
        for path in paths
        if not _passes_all_filters(theirs, path)
        or (path not in ahead and not _passes_all_filters(ours, path))
    ]


def _passes_all_filters(filters: Sequence[Filter], path: str) -> bool:
    return all(one.accepts_everything or one.passes(path) for one in filters)


def _may_have_unsent_changes(peer: PeerState, now_ms: int) -> bool:
    """Return whether the peer connection is paused or push-only, or changes are expected soon."""
    if not peer.enabled or peer.direction is Direction.PUSH:
        return True
    is_soon = (
        peer.state == ConnectionState.ACTIVE.value or now_ms - peer.since < RECONNECT_GRACE_MS
    )
    return peer.behind_since is not None and is_soon
