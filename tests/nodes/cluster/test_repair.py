"""Two real nodes converge after either loses data, and repair each other's chunks."""

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from aeorsync.core.paths import parse, to_key
from aeorsync.core.tree.merkle import edit
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.store.base import Commit
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.tree.views import NodeCache
from tests.support.commands.processes import SOON
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import (
    NodeProcess,
    Pair,
    have_same_tree,
    is_active,
    pair,
    root_of,
    wait_until,
)
from tests.support.seeded import seeded_bytes


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with pair(tmp_path_factory.mktemp("repair"), *SOON) as made:
        yield made


@pytest.fixture(autouse=True)
def both(nodes: Pair) -> None:
    """Start each test with two nodes that are running, connected and in sync."""
    for node in nodes:
        if node.process.poll() is not None:
            node.start()
    await_idle(nodes[0], nodes[1])
    assert have_same_tree(*nodes)


def repair(node: NodeProcess, query: str = "") -> dict[str, Any]:
    (result,) = node.post(f"/sync/repair{query}")["results"]
    return dict(result)


def lose(node: NodeProcess, *paths: str) -> None:
    """Remove entries from a stopped node's database, leaving no tombstone and no feed row."""
    store = EmbeddedStore(node.data, first_head(1))
    head = store.head()
    edits: dict[bytes, bytes | None] = {to_key(parse(path)): None for path in paths}
    edited = edit(head.root, NodeCache(store).read, edits)
    after = msgspec.structs.replace(head, root=edited.root)
    store.commit(Commit(head, after, nodes=edited.new_bodies, dropped=edited.dropped))
    store.close()


def damage(node: NodeProcess, content: bytes) -> None:
    """Corrupt one byte of a file in the node's packs."""
    for pack in (node.data / "packs").glob("*.pack"):
        at = pack.read_bytes().find(content)
        if at >= 0:
            with pack.open("r+b") as file:
                file.seek(at + 5)
                file.write(bytes([content[5] ^ 1]))
            return
    raise AssertionError


def test_repair_restores_entries_lost_on_both_nodes(nodes: Pair) -> None:
    a, b = nodes
    for at in range(120):
        a.put(f"/r/file{at:03d}", b"text %d" % at)
    await_idle(*nodes)
    assert have_same_tree(*nodes)
    a.stop()
    b.stop()
    lose(b, "/r/file007", "/r/file070")
    lose(a, "/r/file090")
    a.start()
    b.start()
    await_idle(a, b)
    result = repair(b, f"?peer={a.node_id}")
    assert result["ok"], result
    assert result["node_id"] == a.node_id
    assert result["round_trips"] <= 6
    await_idle(*nodes)
    assert have_same_tree(*nodes)
    assert b.read("/r/file070") == b"text 70"
    assert a.read("/r/file090") == b"text 90"
    again = repair(b)
    assert (again["round_trips"], again["keys_repaired"], again["equal"]) == (1, 0, True)


def test_silently_lost_entries_are_restored_automatically(nodes: Pair) -> None:
    a, b = nodes
    for at in range(10):
        a.put(f"/s/file{at:03d}", b"text %d" % at)
    await_idle(*nodes)
    assert have_same_tree(*nodes)
    b.stop()
    lose(b, "/s/file002", "/s/file007")
    b.start()
    wait_until(lambda: have_same_tree(*nodes))
    assert b.read("/s/file007") == b"text 7"


def test_a_damaged_chunk_is_read_from_the_peer_and_healed(nodes: Pair) -> None:
    a, b = nodes
    body = seeded_bytes(3_000_000)
    a.put("/large", body)
    await_idle(*nodes)
    assert have_same_tree(*nodes)
    a.stop()
    for spot in (1_000, 1_500_000, 2_900_000):
        damage(a, body[spot : spot + 500])
    a.start()
    await_idle(a, b)
    assert a.read("/large") == body
    part = a.request("GET", "/files/large", headers={"Range": "bytes=1400000-1600000"})
    assert part.content == body[1_400_000:1_600_001]
    b.stop()
    assert a.read("/large") == body


@pytest.mark.parametrize(("query", "status"), [("?peer=12345", 404), ("?peer=x", 400)])
def test_repair_with_an_unknown_or_invalid_peer_is_refused(
    nodes: Pair, query: str, status: int
) -> None:
    assert nodes[0].request("POST", f"/sync/repair{query}").status_code == status


def test_repair_reports_an_offline_peer_as_skipped(nodes: Pair) -> None:
    a, b = nodes
    b.stop()
    wait_until(lambda: not is_active(a))
    reply = a.request("POST", "/sync/repair").json()
    assert reply["results"] == []
    (aside,) = reply["skipped"]
    assert (aside["node_id"], aside["state"]) == (b.node_id, "disconnected")
    assert reply["root_hash"] == root_of(a)


def test_repair_fetches_damaged_chunks_from_a_peer(nodes: Pair) -> None:
    a, b = nodes
    body = seeded_bytes(60_000)
    a.put("/precious", body)
    await_idle(a, b)
    assert have_same_tree(a, b)
    a.stop()
    damage(a, body[1_000:1_500])
    a.start()
    await_idle(a, b)

    found = a.post("/system/repair")
    assert found["damaged_chunks"] == found["recovered_chunks"]
    b.stop()
    assert a.read("/precious") == body
