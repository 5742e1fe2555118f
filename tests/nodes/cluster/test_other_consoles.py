"""Consoles and programs written for other servers can monitor and control real nodes."""

from pathlib import Path
from typing import Any

import httpx

from tests.support.commands.processes import SOON
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, pair, wait_until
from tests.support.seeded import seeded_bytes

CLUSTER = "/api/console/cluster"


def ask(at: NodeProcess, path: str, **query: Any) -> Any:
    return at.get(f"{CLUSTER}/{path}", **query)


def tell(node: NodeProcess, path: str, body: object = None) -> httpx.Response:
    return node.request("POST", f"{CLUSTER}/{path}", json=body)


def test_replication_is_monitored_stopped_and_restarted_through_the_console_api(
    nodes: Pair,
) -> None:
    a, b = nodes
    b.change(a, label="west", bandwidth_limit=500)
    body = seeded_bytes(4_000_000)
    a.put("/slow", body)
    wait_until(lambda: ask(b, "status")["replication"]["progress"] > 0)
    status = ask(b, "status")
    running = status["replication"]
    assert (running["running"], running["current_peer"]) == (True, "west")
    assert (running["direction"], running["current_file"]) == ("pull", "/slow")
    assert running["start_time"] < running["estimated_end"]
    assert (status["peers_count"], status["bandwidth_limit"]) == (1, 500)
    assert (b.key or "") not in str(status)
    [node] = ask(b, "nodes")["nodes"]
    assert (node["name"], node["port"]) == ("west", a.port)
    assert (node["id"], node["status"]) == (a.node_id, "syncing")

    assert tell(b, "stop").json()["status"] == "stopping"
    wait_until(lambda: ask(b, "history", status="partial")["events"])
    assert tell(b, "stop").json()["status"] == "not_running"
    b.change(a, bandwidth_limit=0)
    assert tell(b, "replicate", {"peer": "west", "direction": "pull"}).status_code == 200
    await_idle(a, b)
    assert b.read("/slow") == body

    assert ask(b, "stats")["total_bytes_synced"] >= len(body)
    stats = ask(b, "stats")
    assert (stats["total_nodes"], stats["active_replications"]) == (1, 0)
    assert stats["average_bandwidth"] > 0
    events = ask(b, "history", node="west", direction="pull")["events"]
    assert {event["node_name"] for event in events} == {"west"}


def test_nodes_are_added_changed_and_removed_by_name(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        nowhere = {"name": "gone", "address": f"127.0.0.1:{a.port}", "enabled": False}
        assert tell(b, "nodes/add", nowhere).json()["status"] == "success"
        [node] = ask(b, "nodes")["nodes"]
        assert (node["name"], node["enabled"], node["status"]) == ("gone", False, "offline")
        assert tell(b, "nodes/add", {**nowhere, "enabled": True}).json()["status"] == "success"
        await_idle(a, b)
        assert ask(b, "nodes")["nodes"][0]["status"] == "online"
        for _ in range(2):
            assert tell(b, "nodes/remove", {"name": "gone"}).json()["status"] == "success"
        assert ask(b, "nodes") == {"nodes": []}
        assert ask(b, "stats")["total_nodes"] == 0


def test_a_refusal_has_a_status_and_a_message(nodes: Pair) -> None:
    node = nodes[0]
    for path, body, status in (
        ("nodes/add", {"name": "x"}, 400),
        ("nodes/add", {"name": "x", "address": "not an address"}, 400),
        ("nodes/add", {"name": "x", "address": f"127.0.0.1:{node.port}"}, 409),
        ("nodes/remove", {}, 400),
        ("replicate", {"peer": "x"}, 404),
        ("replicate", {"direction": "up"}, 400),
    ):
        reply = tell(node, path, body)
        assert (reply.status_code, reply.json()["status"]) == (status, "error"), path
        assert reply.json()["message"]


def test_dashboard_data_describes_the_cluster(nodes: Pair) -> None:
    a, b = nodes
    cluster = a.get("/stats/dashboard/data")["cluster"]
    assert (cluster["node_id"], cluster["static_peer_count"]) == (str(a.node_id), 1)
    [peer] = cluster["peers"]
    assert (peer["address"].endswith(f":{b.port}"), peer["reachable"]) == (True, True)


# Harper's clustering operations


def operate(node: NodeProcess, operation: str, **fields: Any) -> httpx.Response:
    """Send an operation as ``curl -u`` does, to the root of the server."""
    body = {"operation": operation, **fields}
    return node.request("POST", "/", auth=("", node.key or ""), json=body)


def done(node: NodeProcess, operation: str, **fields: Any) -> Any:
    reply = operate(node, operation, **fields)
    assert reply.status_code == 200, reply.text
    return reply.json()


def host(node: NodeProcess) -> str:
    return f"127.0.0.1:{node.port}"


def let_in(node: NodeProcess, password: str | None = None) -> dict[str, Any]:
    """Return the connection fields that Harper's documentation shows for another host."""
    login = {"username": "admin", "password": password or node.key}
    return {"hostname": host(node), "verify_tls": False, "authorization": login}


def test_own_route_is_skipped_like_existing_routes(nodes: Pair) -> None:
    a, _ = nodes
    before = done(a, "cluster_get_routes")
    reply = done(a, "cluster_set_routes", routes=[host(a), *before])
    assert (reply["set"], reply["skipped"]) == ([], [host(a), *before])


def test_failed_operation_leaves_no_unfiltered_peer_connection(tmp_path: Path) -> None:
    with pair(tmp_path, "--topology", "explicit") as (a, b):
        b.change(a, label="west wing")
        assert "Successfully" in done(b, "update_node", hostname="west wing")["message"]
        await_idle(a, b)
        assert a.members()[b.node_id]["addresses"]
        # Once b is stopped, a recognizes only the addresses that b has announced so far.
        announced = a.members()[b.node_id]["addresses"][0]
        a.request_json("DELETE", f"/sync/peers/{b.node_id}")
        refused = operate(a, "configure_cluster", connections=[{"url": b.url}, {}])
        assert (refused.status_code, a.peers()) == (400, [])
        b.stop()
        wish = {"database": "dev", "table": "docs", "subscribe": True, "publish": True}
        assert operate(a, "add_node", url=announced, subscriptions=[wish]).status_code == 503
        assert all(one["sync_paths"] == ["/dev/docs/**"] for one in a.peers())


def test_cluster_is_built_and_dismantled_with_harper_operations(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "a", *SOON, "--name", "one") as a,
        NodeProcess(tmp_path / "b", *SOON, "--name", "two") as b,
        NodeProcess(tmp_path / "c", *SOON, "--name", "three") as c,
    ):
        a.put("/a")
        b.put("/b")
        refused = operate(a, "add_node", **let_in(b, "password"))
        assert (refused.status_code, operate(a, "cluster_get_routes").json()) == (400, [])
        assert done(b, "cluster_status")["is_enabled"] is False

        reply = done(a, "add_node", **let_in(b))
        assert reply == {"message": f"Successfully added '{host(b)}' to cluster"}
        await_idle(a, b)
        assert a.paths() == b.paths() == {"/a", "/b"}
        shown = done(a, "cluster_status")
        [connection] = shown["connections"]
        assert (shown["type"], shown["node_name"], shown["is_enabled"]) == (
            "cluster-status",
            "one",
            True,
        )
        assert (connection["name"], connection["subscriptions"]) == ("two", None)
        assert connection["database_sockets"][0]["lastReceivedRemoteTime"].endswith("GMT")

        connections = [let_in(b), let_in(c)]
        reply = done(a, "configure_cluster", connections=connections)
        assert reply == {"message": "Cluster successfully configured."}
        await_idle(a, b, c)
        assert c.paths() == {"/a", "/b"}
        # By now a node may have learned the host name that its peer advertises, so compare ports.
        routes = done(a, "cluster_get_routes")
        assert [route["port"] for route in routes] == [b.port, c.port]

        # From now on the node only receives changes from that peer, and sends none to it.
        wish = {"database": "dev", "table": "docs", "subscribe": True, "publish": False}
        reply = done(a, "update_node", hostname=host(c), subscriptions=[wish])
        assert reply == {"message": f"Successfully updated '{host(c)}'"}
        assert done(a, "cluster_status")["connections"][1]["subscriptions"] == [wish]
        c.put("/dev/docs/x")
        await_idle(a, c)
        assert "/dev/docs/x" in a.paths()

        reply = done(a, "remove_node", hostname=host(c))
        assert reply == {"message": f"Successfully removed '{host(c)}' from cluster"}
        assert done(a, "cluster_get_routes") == routes[:1]
        assert operate(a, "remove_node", hostname=host(c)).status_code == 404
        a.put("/later")
        await_idle(a, b)
        assert "/later" in b.paths()
        assert "/later" not in c.paths()


def test_a_wss_route_of_a_linked_node_does_not_add_it_again(nodes: Pair) -> None:
    a, b = nodes
    before = done(a, "cluster_get_routes")
    reply = done(a, "cluster_set_routes", routes=[f"wss://{host(b)}"])
    assert (reply["set"], done(a, "cluster_get_routes")) == ([], before)
