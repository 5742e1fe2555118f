"""A node that has never seen something says whether it may hear of it yet."""

from typing import Any

import pytest

from aeorsync.cluster.peers.behind import PATIENCE_MS, pending_paths
from aeorsync.cluster.peers.records import Direction, PeerState, SyncStatus

NOW = 10 * PATIENCE_MS


def peer(**facts: Any) -> PeerState:
    known = {"node_id": 2, "address": "http://peer", "label": None, "state": "active"}
    known |= {"last_sync_at": None, "sync_status": SyncStatus(), "sync_paths": None}
    return PeerState(**{**known, "reason": None, "since": 0, **facts})


@pytest.mark.parametrize(
    ("facts", "told"),
    [
        ({}, []),
        ({"behind_since": 1}, ["/a", "/b"]),
        ({"behind_since": 1, "state": "disconnected", "since": NOW - 1}, ["/a", "/b"]),
        ({"behind_since": 1, "state": "disconnected"}, []),
        ({"enabled": False, "state": "disconnected"}, ["/a", "/b"]),
        ({"direction": Direction.PUSH}, ["/a", "/b"]),
        ({"sync_paths": ("/a",)}, ["/b"]),
        ({"excludes": ("/a",)}, ["/a"]),
        ({"given_paths": ("/a",), "keeps_back": True}, ["/b"]),
        ({"given_paths": ("/a",)}, []),
    ],
    ids=[
        "in step",
        "news",
        "just lost",
        "lost",
        "paused",
        "takes nothing",
        "only",
        "but",
        "given",
        "has no more",
    ],
)
def test_what_a_peer_may_have_more_of_is_late(facts: dict[str, Any], told: list[str]) -> None:
    assert pending_paths(["/a", "/b"], [peer(), peer(**facts)], NOW) == told


def test_what_was_made_from_all_that_is_here_need_not_come_by_a_link() -> None:
    both = ["/a", "/b"]
    assert pending_paths(both, [peer(excludes=("/a", "/b"))], NOW, ["/a"]) == ["/b"]
    assert pending_paths(both, [peer(given_excludes=("/a",), keeps_back=True)], NOW, both) == [
        "/a"
    ]
    assert pending_paths(both, [peer(behind_since=1)], NOW, both) == both


def test_a_node_without_peers_hears_nothing_more() -> None:
    assert pending_paths(["/a"], [], NOW) == []
