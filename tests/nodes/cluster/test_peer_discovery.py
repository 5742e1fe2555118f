"""Peer discovery by seed address and by SRV records, and after addresses change."""

import http.server
import json
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.processes import SOON
from tests.support.loopback.name_server import NAME, NameServer
from tests.support.loopback.ports import REFUSING_URL, free_port
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, is_active, pair, wait_until


def is_linked(*nodes: NodeProcess) -> bool:
    """Whether each node is connected to exactly the others, at their current addresses."""
    return all(
        {
            (peer["node_id"], peer["address"].replace("localhost", "127.0.0.1"), peer["state"])
            for peer in node.peers()
        }
        == {(other.node_id, other.url, "active") for other in nodes if other is not node}
        for node in nodes
    )


def test_nodes_that_joined_in_a_chain_keep_syncing_when_the_first_is_killed(
    tmp_path: Path,
) -> None:
    with ExitStack() as stack:
        a = stack.enter_context(NodeProcess(tmp_path / "a", *SOON))
        b = stack.enter_context(a.start_peer(tmp_path / "b", *SOON))
        c = stack.enter_context(b.start_peer(tmp_path / "c", *SOON))
        await_idle(a, b, c)
        assert is_linked(a, b, c)
        a.kill()
        b.put("/after", b"1")
        await_idle(b, c)
        assert c.read("/after") == b"1"
        # A node that joins later learns of the dead node too, and of those it did not join
        # directly.
        d = stack.enter_context(c.start_peer(tmp_path / "d", *SOON))
        await_idle(b, c, d)
        assert is_active(d)
        assert d.node_id in {one["node_id"] for one in b.peers()}
        a.start()
        wait_until(lambda: is_linked(a, b, c, d))


def srv(node: NodeProcess) -> dict[str, Any]:
    return dict(node.get("/sync/status")["srv"])


def test_srv_records_connect_nodes_and_a_dns_failure_changes_nothing(tmp_path: Path) -> None:
    auth = ("--auth", f"file://{tmp_path}/identity", "--topology", "explicit")
    with ExitStack() as stack:
        a, b = (stack.enter_context(NodeProcess(tmp_path / name, *auth)) for name in "ab")
        records = (f"0 0 {url.rpartition(':')[2]} 127.0.0.1." for url in (a.url, REFUSING_URL))
        server = stack.enter_context(NameServer(*records))
        config = tmp_path / "c.toml"
        config.write_text(f'[cluster]\npeers_srv = "{server.service}"\n')
        flags = ("--config", str(config), "--peers-srv-interval", "1")
        c = stack.enter_context(NodeProcess(tmp_path / "c", *auth, *flags))
        c.key = a.key
        wait_until(lambda: is_active(c))
        assert srv(c) == {
            "name": NAME,
            "addresses": sorted([REFUSING_URL, a.url]),
            "silent": [REFUSING_URL],
            "read_at": srv(c)["read_at"],
            "error": None,
        }
        server.fails = True
        wait_until(lambda: srv(c)["error"])
        assert a.url in srv(c)["addresses"]
        # One node's record is replaced by another's.
        server.records, server.fails = [f"0 0 {b.port} 127.0.0.1."], False
        wait_until(lambda: {one["node_id"] for one in c.peers()} == {a.node_id, b.node_id})
        assert srv(c)["error"] is None
        warned = [json.loads(line) for line in c.log.splitlines() if "SRV lookup failed" in line]
        assert len(warned) == 1


def test_srv_record_does_not_bypass_a_filter(tmp_path: Path) -> None:
    with ExitStack() as stack:
        server = stack.enter_context(NameServer())
        hub = stack.enter_context(NodeProcess(tmp_path / "hub", *SOON))
        port = free_port()
        hub.post("/sync/peers", address=f"http://127.0.0.1:{port}", sync_paths=["/public/**"])
        edge = stack.enter_context(hub.start_peer(tmp_path / "edge", *SOON, port=port))
        flags = ("--peers-srv", server.service, "--peers-srv-interval", "1")
        b = stack.enter_context(hub.start_peer(tmp_path / "b", *SOON, *flags))
        wait_until(lambda: b.members().get(edge.node_id, {}).get("name"))
        server.records = [f"0 0 {edge.port} 127.0.0.1."]
        wait_until(lambda: srv(b)["addresses"] and not srv(b)["silent"])
        assert [one["node_id"] for one in b.peers()] == [hub.node_id]


def test_one_reachable_seed_of_several_is_enough(tmp_path: Path) -> None:
    auth = ("--auth", f"file://{tmp_path}/identity")
    with ExitStack() as stack:
        a = stack.enter_context(NodeProcess(tmp_path / "a", *auth))
        b = stack.enter_context(NodeProcess(tmp_path / "b", *auth, "--peers", a.url))
        seeds = f"{REFUSING_URL},{b.url},http://127.0.0.1:{free_port()}"
        c = stack.enter_context(NodeProcess(tmp_path / "c", *auth, AEORSYNC_PEERS=seeds))
        c.key = a.key
        both = {a.node_id, b.node_id}
        wait_until(
            lambda: {one["node_id"] for one in c.peers() if one["state"] == "active"} == both
        )


# Addresses that change


SOON_S = 20.0
"""It takes a few seconds on an idle machine."""

Nodes = list[NodeProcess]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    folder = tmp_path_factory.mktemp("moves")
    with pair(folder) as (a, b), a.start_peer(folder / "c") as c:
        b.post("/sync/peers", address=c.url)
        c.post("/sync/peers", address=b.url)
        await_idle(a, b, c)
        assert is_linked(a, b, c)
        yield [a, b, c]


def start(*nodes: NodeProcess) -> None:
    """Start all nodes concurrently, so that none finds another already running."""
    for node in nodes:
        node.launch()
    for node in nodes:
        node.await_ready()


def test_node_announces_its_new_address_to_its_peers(nodes: Nodes) -> None:
    a, b, c = nodes
    a.change(b, label="west", excludes=["/not-here/**"])
    b.stop()
    b.port = free_port()
    a.put("/while-away", b"1")
    b.start()
    wait_until(lambda: is_linked(*nodes), SOON_S)
    assert (a.link(b)["label"], a.link(b)["excludes"]) == ("west", ["/not-here/**"])
    b.put("/from-there", b"2")
    await_idle(*nodes)
    assert c.read("/from-there")
    assert b.read("/while-away")
    a.change(b, excludes=None)


def test_two_nodes_that_swap_addresses_reconnect_to_each_other_and_to_a_third(
    nodes: Nodes,
) -> None:
    a, b, _ = nodes
    a.stop()
    b.stop()
    a.port, b.port = b.port, a.port
    start(a, b)
    wait_until(lambda: is_linked(*nodes), SOON_S)
    await_idle(*nodes)
    assert have_same_tree(*nodes)


def test_two_nodes_that_both_move_find_each_other_through_a_third(nodes: Nodes) -> None:
    a, b, _ = nodes
    a.stop()
    b.stop()
    a.port, b.port = free_port(), free_port()
    start(a, b)
    wait_until(lambda: is_linked(*nodes), SOON_S)


def test_nodes_that_all_move_together_find_each_other_through_their_settings(nodes: Nodes) -> None:
    for node in nodes:
        node.stop()
        node.port = free_port()
    for node in nodes:
        # All nodes get the same list, as from one template, so each list includes the node itself.
        node.flags = ("--peers", ",".join(other.url for other in nodes))
    start(*nodes)
    wait_until(lambda: is_linked(*nodes), SOON_S)
    await_idle(*nodes)
    assert have_same_tree(*nodes)


@contextmanager
def web_page(port: int) -> Iterator[None]:
    server = http.server.ThreadingHTTPServer(
        ("127.0.0.1", port), http.server.SimpleHTTPRequestHandler
    )
    threading.Thread(target=server.serve_forever).start()
    try:
        yield
    finally:
        server.shutdown()
        server.server_close()


def test_other_server_at_an_old_peer_address_is_not_synced_with(
    nodes: Nodes, tmp_path: Path
) -> None:
    a, b, c = nodes
    was = b.port, c.port
    b.stop()
    c.stop()
    with NodeProcess(tmp_path / "other", port=was[0]) as other, web_page(was[1]):
        other.put("/other-cluster", b"1")
        wait_until(lambda: "401" in a.link(b)["reason"], SOON_S)
        wait_until(lambda: "responded with 501" in a.link(c)["reason"], SOON_S)
        b.port, c.port = free_port(), free_port()
        b.flags = c.flags = ()
        start(b, c)
        wait_until(lambda: is_linked(*nodes), SOON_S)
        assert other.peers() == []
        assert a.read("/other-cluster") is None
        assert other.read("/from-there") is None
