"""Monitoring of real nodes: sync cycles, their progress, metrics and health."""

import json
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.commands.processes import hidden_pair
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, is_active, pair, wait_until
from tests.support.seeded import seeded_bytes

"""Cycles that the node ran itself. Cycles run by its peer are reported slightly later."""


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    # No periodic pulls: only change notifications trigger one.
    with pair(tmp_path_factory.mktemp("watching"), "--sync-interval", "3600") as made:
        yield made


def history(node: NodeProcess, **query: Any) -> list[dict[str, Any]]:
    return list(node.get("/sync/history", limit=1000, **query)["items"])


def pulls(node: NodeProcess) -> list[dict[str, Any]]:
    """Return the cycles that a node ran itself. Its peer's are reported slightly later."""
    return history(node, direction="pull")


def metric(node: NodeProcess, name: str, **labels: str) -> float:
    text = node.request("GET", "/metrics").text
    samples = [
        sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
        if sample.name == f"aeorsync_{name}" and labels.items() <= sample.labels.items()
    ]
    assert samples
    return sum(samples)


def cycles_of(nodes: Pair, *paths: tuple[str, bytes]) -> list[dict[str, Any]]:
    """Write files on the first node, and return the resulting cycles of the second."""
    await_idle(*nodes)
    a, b = nodes
    last = pulls(b)[0]["id"]
    for path, body in paths:
        assert a.request("PUT", f"/files{path}", content=body).status_code == 201
    await_idle(*nodes)
    assert pulls(b)[0]["id"] > last
    return [row for row in pulls(b) if row["id"] > last]


def test_history_counts_the_files_and_bytes_of_each_cycle(nodes: Pair) -> None:
    a, b = nodes
    body = bytes(range(256)) * 4
    many = cycles_of(nodes, *((f"/many/{n}", b"%d" % n + body) for n in range(20)))
    assert sum(row["files"] for row in many) == 20
    assert {row["status"] for row in many} == {"success"}
    assert {row["direction"] for row in many} == {"pull"}
    assert {row["peer"] for row in many} == {a.node_id}
    total = sum(row["bytes"] for row in many)
    assert total > 0
    one = cycles_of(nodes, ("/many/7", b"edited"))
    assert sum(row["files"] for row in one) == 1
    assert sum(row["bytes"] for row in one) == len(b"edited")
    # The same bytes under another name need no transfer.
    same = cycles_of(nodes, ("/many/copy", b"edited"))
    assert (sum(row["files"] for row in same), sum(row["bytes"] for row in same)) == (1, 0)
    # None of the 22 writes is echoed back, though the peer may send records about itself. The
    # sending node also lists these transfers.
    given = [row for row in history(a) if row["started_at"] >= many[-1]["started_at"]]
    assert sum(row["files"] for row in given if row["direction"] == "pull") < 10
    assert metric(b, "transferred_files_total", peer=str(a.node_id)) >= 22
    assert metric(b, "commit_seconds_count") >= 3
    # Every cycle is counted, and a requested one gets a row even if it is empty.
    counted, listed = metric(b, "cycles_total", result="success", direction="pull"), len(pulls(b))
    assert counted >= listed
    b.post("/sync/trigger")
    assert metric(b, "cycles_total", result="success", direction="pull") == counted + 1
    assert len(pulls(b)) == listed + 1


def test_idle_pair_is_in_sync_and_stays_healthy(nodes: Pair) -> None:
    await_idle(*nodes)
    good = {"healthy": True, "unhealthyNodes": [], "laggyNodes": [], "avgLagMs": 0}
    assert nodes[1].get("/sync/health") == good
    before = metric(nodes[1], "cycles_total", direction="pull")
    time.sleep(1.5)
    assert nodes[1].get("/sync/health") == good
    assert metric(nodes[1], "peer_lag_seconds") == 0
    assert metric(nodes[1], "cycles_total", direction="pull") == before


def test_event_stream_reports_completed_cycles(nodes: Pair) -> None:
    a, b = nodes
    await_idle(*nodes)
    path = "/system/events?events=syncs_completed"
    with a.client() as writer, b.client() as client, client.stream("GET", path) as events:
        lines = events.iter_lines()
        next(lines)
        began = time.monotonic()
        for number in range(5):
            writer.put(f"/files/heard{number}", content=b"%d" % number)
            data = next(line for line in lines if line.startswith("data: "))
        # Events are immediate: a stream that is not woken polls only every five seconds.
        assert time.monotonic() - began < 15
    payload = json.loads(data[6:])["payload"]
    assert payload["peer_node_id"] == a.node_id
    assert payload["operations_applied"] == 1


def test_health_and_metrics_report_a_peer_that_dies_and_returns(nodes: Pair) -> None:
    a, b = nodes
    await_idle(*nodes)
    a.kill()
    wait_until(lambda: not is_active(b))
    wait_until(lambda: b.get("/sync/health")["unhealthyNodes"] == [a.node_id], 60)
    assert b.get("/sync/health")["healthy"] is False
    assert metric(b, "healthy") == 0
    assert metric(b, "peer_lag_seconds") >= 10
    assert metric(b, "peer_state", state="active") == 0
    a.start()
    await_idle(a, b)
    assert b.get("/sync/health")["healthy"]
    assert metric(b, "peer_lag_seconds") == 0
    assert metric(b, "peer_state", state="active") == 1


def test_cycle_interrupted_by_kill_9_is_marked_failed_at_the_next_start(nodes: Pair) -> None:
    a, b = nodes
    await_idle(a, b)
    # Freeze the peer, so that a cycle with it cannot finish.
    a.process.send_signal(signal.SIGSTOP)
    try:
        with b.client() as client, pytest.raises(httpx.ReadTimeout):
            client.post("/sync/trigger", timeout=httpx.Timeout(30, read=0.3))
        wait_until(lambda: history(b, status="running"))
        [running] = history(b, status="running")
        assert (running["peer"], running["duration_ms"]) == (a.node_id, None)
        b.kill()
    finally:
        a.process.send_signal(signal.SIGCONT)
    b.start()
    [row] = [row for row in history(b) if row["id"] == running["id"]]
    assert (row["status"], row["error"]) == ("failed", "the node stopped")
    assert history(b, status="failed", peer=a.node_id)[0]["id"] == row["id"]
    await_idle(a, b)
    assert history(b)[0]["id"] > row["id"]


def test_damaged_ledger_does_not_stop_a_node(node: NodeProcess) -> None:
    node.stop()
    (node.data / "ledger.sqlite3").write_bytes(b"no database" * 500)
    node.start()
    assert history(node) == []
    assert "sync history: the damaged" in node.log
    assert (node.data / "ledger.sqlite3.damaged").exists()


# Both ends of a cycle, and its progress


CONSOLE = "/api/console/cluster"


FACTS = ("files", "bytes", "skipped", "status", "error")


def changes(node: NodeProcess, direction: str) -> list[dict[str, Any]]:
    """Return the cycles in one direction that changed files, not just keys or names."""
    return [
        row for row in history(node, direction=direction, changed="true") if row["bytes"] > 9000
    ]


def test_sender_and_receiver_record_matching_history_rows(tmp_path: Path) -> None:
    with pair(tmp_path, "--auto-sync", "off") as (a, b):
        for number in range(5):
            a.put(f"/{number}", seeded_bytes(10_000))
        assert b.post("/sync/trigger")["peers_synced"] == 1
        await_idle(a, b)
        assert changes(a, "push")
        [taken], [given] = changes(b, "pull"), changes(a, "push")
        assert (given["files"], given["status"]) == (taken["files"], "success")
        assert taken["files"] >= 5
        assert [given[name] for name in FACTS] == [taken[name] for name in FACTS]
        assert given["peer"] == b.node_id
        assert 0 <= given["duration_ms"] <= taken["duration_ms"] + 1000
        assert (changes(a, "pull"), changes(b, "push")) == ([], [])
        assert a.get(f"{CONSOLE}/stats")["total_files_synced"] >= 5
        events = a.get(f"{CONSOLE}/history", direction="push")["events"]
        assert taken["bytes"] in {event["bytes_transferred"] for event in events}

        b.put("/pushed", seeded_bytes(10_000))
        assert b.post("/sync/trigger?direction=push")["peers_synced"] == 1
        await_idle(a, b)
        assert changes(a, "pull")
        [given], [taken] = changes(b, "push"), changes(a, "pull")
        assert [given[name] for name in FACTS] == [taken[name] for name in FACTS]
        assert len(changes(a, "push")) == len(changes(b, "pull")) == 1


SIZE, FILES = 1_000_000, 6


def peer_of(node: NodeProcess) -> dict[str, Any]:
    return dict(node.get("/sync/status")["peers"][0])


def underway(node: NodeProcess) -> dict[str, Any] | None:
    """Return the progress of the running cycle once it has transferred data."""
    progress = peer_of(node)["progress"]
    return progress if progress and progress["bytes_done"] else None


def stop(node: NodeProcess) -> Any:
    return node.post(f"/sync/stop?peer={peer_of(node)['node_id']}")


def test_pull_is_monitored_stopped_and_resumed(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        b.change(a, enabled=False)
        bodies = {f"/d/{number}": seeded_bytes(SIZE) for number in range(FILES)}
        for path, body in bodies.items():
            a.put(path, body)
        b.change(a, enabled=True, bandwidth_limit=500)
        wait_until(lambda: (underway(b) or {"files_done": 0})["files_done"] >= 2)
        progress = underway(b)
        assert progress is not None
        assert (progress["direction"], progress["bytes_total"]) == ("pull", SIZE * FILES)
        assert 2 <= progress["files_done"] < progress["files_total"] == FILES
        assert progress["path"] in bodies
        assert 2 * SIZE <= progress["bytes_done"] < SIZE * FILES

        assert stop(b) == {"stopped": [{"node_id": a.node_id, "direction": "pull"}]}
        await_idle(b)
        assert history(b, status="partial")
        assert peer_of(b)["progress"] is None
        assert stop(b) == b.post("/sync/stop") == {"stopped": []}
        assert b.request("POST", "/sync/stop?peer=5").status_code == 404
        [stopped] = history(b, status="partial")
        assert "stopped" in stopped["error"]
        assert stopped["bytes"] >= 2 * SIZE
        a.put("/news", b"1")
        b.change(a, bandwidth_limit=0)
        asked_ms = int(time.time() * 1000)
        [result] = b.request("POST", "/sync/trigger").json()["results"]
        assert result["ok"]
        later = [row for row in history(b, direction="pull") if row["id"] > stopped["id"]]
        assert later[-1]["started_at"] >= asked_ms, "news began what a person had stopped"
        assert all(b.read(path) == body for path, body in bodies.items())
        assert sum(row["bytes"] for row in history(b)) < SIZE * (FILES + 1)


def test_push_is_listed_once_on_each_side_monitored_and_stopped(tmp_path: Path) -> None:
    with hidden_pair(tmp_path) as (a, b):
        for number in range(3):
            b.put(f"/{number}", seeded_bytes(10_000))
        wait_until(lambda: sum(row["bytes"] for row in changes(a, "pull")) >= 30_000)
        given, taken = changes(b, "push"), changes(a, "pull")
        assert [row["bytes"] for row in given] == [row["bytes"] for row in taken]
        assert (changes(a, "push"), changes(b, "pull")) == ([], [])

        b.change(a, bandwidth_limit=500)
        body = seeded_bytes(4 * SIZE)
        b.put("/out", body)
        wait_until(lambda: (underway(b) or {}).get("path") == "/out")
        assert (underway(b) or {})["direction"] == "push"
        assert stop(b) == {"stopped": [{"node_id": a.node_id, "direction": "push"}]}
        wait_until(lambda: history(b, status="partial", direction="push"))
        b.change(a, bandwidth_limit=0)
        b.request_json("POST", "/sync/trigger", params={"direction": "push"})
        assert a.read("/out") == body


def test_frozen_node_is_marked_failed_and_recovers_without_suspecting_its_peer(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, AEORSYNC_FAILURE_DETECTOR="confirmation_s=2") as (a, b):

        def is_(node: NodeProcess, presence: str) -> bool:
            return peer_of(node)["presence"] == presence

        assert is_(a, "active")
        assert is_(b, "active")
        b.process.send_signal(signal.SIGSTOP)
        began = time.monotonic()
        wait_until(lambda: is_(a, "suspected"))
        assert time.monotonic() - began > 2
        assert peer_of(a)["phi"] > 1
        wait_until(lambda: is_(a, "failed"))
        assert [a.members()[one.node_id]["presence"] for one in (a, b)] == ["active", "failed"]
        b.process.send_signal(signal.SIGCONT)
        wait_until(lambda: is_(a, "active"))
        assert "suspected" in a.log
        assert "suspected" not in b.log
        # A killed process sends no heartbeats either.
        b.kill()
        wait_until(lambda: is_(a, "failed"))
        b.start()
        wait_until(lambda: is_(a, "active"))
