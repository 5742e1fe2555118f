"""Tests ``POST /sync/sources``, with which a node refers its peers to each other."""

import pytest

from tests.support.api.peers import EDGE, OTHER, PeerClient, call

__all__ = ["call"]

THIRD = 44
IDS = b"".join(bytes([number]) * 32 for number in range(4))


def sources(call, node_id: int, limit: int) -> list[int]:
    response = PeerClient(call, node_id).post_ids(f"/sync/sources?limit={limit}", content=IDS)
    return response.raise_for_status().json()["sources"]


def test_later_peer_is_referred_to_an_earlier_one(call) -> None:
    assert sources(call, OTHER, 2) == [0, 0]
    assert sources(call, THIRD, 1) == [OTHER, OTHER, 0]


@pytest.mark.parametrize(
    ("relays", "expected"), [(f"7,{OTHER}", [OTHER, 0]), ("7", [0]), ("", [0])]
)
def test_peer_is_referred_only_to_the_relays_that_it_names(call, relays, expected) -> None:
    assert sources(call, OTHER, 1) == [0]
    post = PeerClient(call, THIRD).post_ids
    headers = {**post.keywords["headers"], "X-AeorSync-Relays": relays}
    assert (
        post("/sync/sources?limit=1", content=IDS, headers=headers).json()["sources"] == expected
    )


def test_filtered_peer_learns_of_no_other_node_and_is_never_named(call) -> None:
    assert sources(call, OTHER, 2) == [0, 0]
    assert sources(call, EDGE, 4) == [0, 0, 0, 0]
    assert sources(call, THIRD, 4) == [OTHER, OTHER, 0, 0]


@pytest.mark.parametrize(
    ("query", "body", "status"),
    [("", IDS[:-1], 400), ("?limit=0", IDS, 400), ("", bytes(32 * 1001), 413)],
    ids=["a cut id", "no limit", "too many ids"],
)
def test_malformed_request_is_refused_and_wins_nothing(call, query, body, status) -> None:
    response = PeerClient(call, OTHER).post_ids(f"/sync/sources{query}", content=body)
    assert response.status_code == status
    assert sources(call, THIRD, 4) == [0, 0, 0, 0]
