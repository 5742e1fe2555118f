"""Tests for peer health and for paths that may still have changes pending on peers."""

from typing import Any

import pytest

from aeorsync.cluster.peers.lag import (
    LAGGY_MS,
    RECONNECT_GRACE_MS,
    UNHEALTHY_MS,
    SyncHealth,
    pending_paths,
    sync_health,
)
from aeorsync.cluster.peers.records import Direction, PeerState, SyncStatus
from tests.cluster.pairs import NOW

LONG_AGO = NOW - 10**9
BOTH = ["/a", "/b"]


def peer(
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
def test_what_is_said_of_a_peer(
    state: str, behind_ms: int | None, failures: int, word: str
) -> None:
    verdict = sync_health([peer(3, state, behind_ms, failures)], NOW, LONG_AGO)
    assert (verdict.unhealthy == (3,)) is (word == "unhealthy")
    assert (verdict.laggy == (3,)) is (word == "laggy")
    assert verdict.is_healthy is (word != "unhealthy")


def test_a_node_without_peers_or_with_paused_ones_is_healthy() -> None:
    paused = peer(3, "disconnected", 10**9, 7, enabled=False)
    assert sync_health([], NOW, LONG_AGO) == SyncHealth((), (), 0)
    assert sync_health([paused], NOW, LONG_AGO) == SyncHealth((), (), 0)


def test_a_node_that_has_just_started_gives_its_links_time() -> None:
    old = peer(3, "disconnected", 10**9, 1)
    assert sync_health([old], NOW, NOW - UNHEALTHY_MS + 1).is_healthy
    assert not sync_health([old], NOW, NOW - UNHEALTHY_MS).is_healthy


def test_the_mean_is_of_the_peers_from_which_data_comes() -> None:
    peers = [peer(1), peer(2, behind_ms=3000), peer(3, "disconnected", 10**9)]
    assert sync_health(peers, NOW, LONG_AGO) == SyncHealth((3,), (), 1500)
    assert sync_health([peer(behind_ms=-3000)], NOW, LONG_AGO).mean_lag_ms == 0


PENDING = {
    "in step": (peer(), []),
    "news": (peer(behind_ms=9), BOTH),
    "just lost": (peer(3, "disconnected", 10**9, since=NOW - 1), BOTH),
    "lost": (peer(3, "disconnected", 10**9, since=NOW - 10 * RECONNECT_GRACE_MS), []),
    "paused": (peer(3, "disconnected", enabled=False), BOTH),
    "takes nothing": (peer(direction=Direction.PUSH), BOTH),
    "only": (peer(sync_paths=("/a",)), ["/b"]),
    "but": (peer(excludes=("/a",)), ["/a"]),
    "given": (peer(given_paths=("/a",), keeps_back=True), ["/b"]),
    "has no more": (peer(given_paths=("/a",)), []),
}


@pytest.mark.parametrize(("other", "told"), PENDING.values(), ids=PENDING)
def test_what_a_peer_may_have_more_of_is_late(other: PeerState, told: list[str]) -> None:
    assert pending_paths(BOTH, [peer(2), other], NOW) == told


def test_what_was_made_from_all_that_is_here_need_not_come_by_a_link() -> None:
    keeping_back = peer(given_excludes=("/a",), keeps_back=True)
    assert pending_paths(BOTH, [peer(excludes=("/a", "/b"))], NOW, ["/a"]) == ["/b"]
    assert pending_paths(BOTH, [keeping_back], NOW, BOTH) == ["/a"]
    assert pending_paths(BOTH, [peer(behind_ms=9)], NOW, BOTH) == BOTH


def test_a_node_without_peers_hears_nothing_more() -> None:
    assert pending_paths(["/a"], [], NOW) == []
