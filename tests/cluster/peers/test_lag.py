"""Tests for peer health and for paths that may still have changes pending on peers."""

from typing import Any

import pytest

from aeorsync.node.cluster.peers.lag import (
    LAGGY_MS,
    RECONNECT_GRACE_MS,
    UNHEALTHY_MS,
    SyncHealth,
    pending_paths,
    sync_health,
)
from aeorsync.wire.peer_states import Direction, PeerState, SyncStatus
from tests.cluster.pairs import NOW

LONG_AGO = NOW - 10**9
BOTH = ["/a", "/b"]


def make_peer_state(
    node_id: int = 3,
    state: str = "active",
    behind_ms: int | None = None,
    failures: int = 0,
    **facts: Any,
) -> PeerState:
    known = {"address": "http://b:1", "label": None, "sync_paths": None, "reason": None}
    known |= {"since": LONG_AGO, "behind_since": None if behind_ms is None else NOW - behind_ms}
    known |= {"last_sync_at": LONG_AGO, "sync_status": SyncStatus(consecutive_failures=failures)}
    return PeerState(node_id=node_id, state=state, **known | facts)


@pytest.mark.parametrize(
    ("state", "behind_ms", "failures", "word"),
    [
        ("active", None, 0, "good"),
        ("active", 0, 0, "good"),
        ("active", LAGGY_MS - 1, 0, "good"),
        ("active", LAGGY_MS, 0, "laggy"),
        # A large backlog alone is not unhealthy.
        ("active", 10**8, 0, "laggy"),
        ("active", UNHEALTHY_MS - 1, 1, "good"),
        ("active", UNHEALTHY_MS, 1, "unhealthy"),
        ("disconnected", 0, 1, "good"),
        ("disconnected", UNHEALTHY_MS - 1, 1, "good"),
        ("disconnected", UNHEALTHY_MS, 1, "unhealthy"),
        ("honeymoon", UNHEALTHY_MS, 0, "unhealthy"),
        ("honeymoon", LAGGY_MS, 0, "good"),
        # The clock was set back in the meantime.
        ("active", -5, 0, "good"),
        ("disconnected", -5, 3, "good"),
    ],
)
def test_peer_health_depends_on_state_lag_and_failures(
    state: str, behind_ms: int | None, failures: int, word: str
) -> None:
    verdict = sync_health([make_peer_state(3, state, behind_ms, failures)], NOW, LONG_AGO)
    assert (verdict.unhealthy == (3,)) is (word == "unhealthy")
    assert (verdict.laggy == (3,)) is (word == "laggy")
    assert verdict.is_healthy is (word != "unhealthy")


def test_a_node_without_peers_or_with_paused_ones_is_healthy() -> None:
    paused = make_peer_state(3, "disconnected", 10**9, 7, enabled=False)
    assert sync_health([], NOW, LONG_AGO) == SyncHealth((), (), 0)
    assert sync_health([paused], NOW, LONG_AGO) == SyncHealth((), (), 0)


def test_peers_get_a_grace_period_after_startup() -> None:
    old = make_peer_state(3, "disconnected", 10**9, 1)
    assert sync_health([old], NOW, NOW - UNHEALTHY_MS + 1).is_healthy
    assert not sync_health([old], NOW, NOW - UNHEALTHY_MS).is_healthy


def test_mean_lag_covers_only_active_peers() -> None:
    peers = [
        make_peer_state(1),
        make_peer_state(2, behind_ms=3000),
        make_peer_state(3, "disconnected", 10**9),
    ]
    assert sync_health(peers, NOW, LONG_AGO) == SyncHealth((3,), (), 1500)
    assert sync_health([make_peer_state(behind_ms=-3000)], NOW, LONG_AGO).mean_lag_ms == 0


PENDING = {
    "in step": (make_peer_state(), []),
    "news": (make_peer_state(behind_ms=9), BOTH),
    "just lost": (make_peer_state(3, "disconnected", 10**9, since=NOW - 1), BOTH),
    "lost": (make_peer_state(3, "disconnected", 10**9, since=NOW - 10 * RECONNECT_GRACE_MS), []),
    "paused": (make_peer_state(3, "disconnected", enabled=False), BOTH),
    "takes nothing": (make_peer_state(direction=Direction.PUSH), BOTH),
    "only": (make_peer_state(sync_paths=("/a",)), ["/b"]),
    "but": (make_peer_state(excludes=("/a",)), ["/a"]),
    "given": (make_peer_state(given_paths=("/a",), keeps_back=True), ["/b"]),
    "has no more": (make_peer_state(given_paths=("/a",)), []),
}


@pytest.mark.parametrize(("other", "told"), PENDING.values(), ids=PENDING)
def test_paths_are_pending_if_a_peer_may_have_unseen_changes(
    other: PeerState, told: list[str]
) -> None:
    assert pending_paths(BOTH, [make_peer_state(2), other], NOW) == told


def test_paths_based_on_local_state_are_not_pending_due_to_own_filters() -> None:
    keeping_back = make_peer_state(given_excludes=("/a",), keeps_back=True)
    assert pending_paths(BOTH, [make_peer_state(excludes=("/a", "/b"))], NOW, ["/a"]) == ["/b"]
    assert pending_paths(BOTH, [keeping_back], NOW, BOTH) == ["/a"]
    assert pending_paths(BOTH, [make_peer_state(behind_ms=9)], NOW, BOTH) == BOTH


def test_node_without_peers_has_no_pending_paths() -> None:
    assert pending_paths(["/a"], [], NOW) == []
