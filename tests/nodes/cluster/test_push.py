"""A node that accepts no connections is still a full peer: it pushes and pulls changes."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from aeorsync.node.cluster.connections import loops
from tests.support.commands.processes import hidden_pair, seconds_until
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree, wait_until
from tests.support.seeded import seeded_bytes


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with hidden_pair(tmp_path_factory.mktemp("hidden")) as made:
        yield made


def state_of(node: NodeProcess) -> dict[str, object]:
    return node.peers()[0]


def test_changes_replicate_in_both_directions_through_a_firewall(nodes: Pair) -> None:
    a, b = nodes
    body = seeded_bytes(1_000_000)
    b.put("/from/b.bin", body)
    a.put("/from/a.txt", b"a")
    wait_until(lambda: a.read("/from/b.bin") == body)
    wait_until(lambda: b.read("/from/a.txt") == b"a")
    wait_until(lambda: have_same_tree(*nodes))
    assert state_of(a)["state"] == "disconnected"
    wait_until(lambda: state_of(b)["last_push_at"] is not None)
    assert state_of(b)["push_error"] is None
    # A peer that is kept current by pushes counts as in sync, although it is unreachable.
    assert state_of(a)["last_offer_at"] is not None
    assert state_of(a)["behind_since"] is None

    def is_pushed_without_grace_period() -> bool:
        news = seeded_bytes(8)
        b.put("/from/b.txt", news)
        return seconds_until(lambda: a.read("/from/b.txt") == news) < loops.FIRST_PUSH_DELAY_S

    wait_until(is_pushed_without_grace_period)  # a busy machine may delay any one attempt
    b.delete("/from/b.bin")
    wait_until(lambda: a.read("/from/b.bin") is None)
    wait_until(lambda: have_same_tree(*nodes))


def test_manually_triggered_push_finishes_before_the_response(nodes: Pair) -> None:
    a, b = nodes
    b.put("/asked.txt", b"now")
    answer = b.post("/sync/trigger?direction=push")
    assert (answer["peers_synced"], answer["peers_failed"]) == (1, 0)
    assert a.read("/asked.txt") == b"now"
    other = a.post(f"/sync/trigger?direction=push&peer={b.node_id}")
    assert [item["node_id"] for item in other["skipped"]] == [b.node_id]
    assert b.request("POST", "/sync/trigger?peer=5").status_code == 404


def test_kills_during_a_push_leave_no_partial_file_and_the_next_push_resumes(
    tmp_path: Path,
) -> None:
    body = seeded_bytes(24_000_000)
    with hidden_pair(tmp_path) as (a, b):
        wait_until(lambda: state_of(b)["last_push_at"] is not None)
        b.change(a, bandwidth_limit=4000)
        b.put("/big", body)
        # Kill the sender first, then the receiver.
        for victim, size in ((b, 2_000_000), (a, 8_000_000)):
            wait_until(partial(has_packed, a, size))
            victim.kill()
            left = packed(a)
            if victim is b:
                assert a.read("/big") is None
                assert packed(a) < len(body)
            victim.start()
        b.change(a, bandwidth_limit=0)
        wait_until(lambda: a.read("/big") == body)
        wait_until(lambda: have_same_tree(a, b))
        # Only the data in flight when the receiver was killed was sent twice.
        assert packed(a) < left + 1.02 * len(body)


def has_packed(node: NodeProcess, size: int) -> bool:
    return packed(node) > size


def packed(node: NodeProcess) -> int:
    """Bytes in a node's packs."""
    return sum(path.stat().st_size for path in (node.data / "packs").iterdir())
