"""Peer connections between real nodes: limits, filters, removal, chains and manual sync."""

import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands.processes import SOON, pull_twice, seconds_until
from tests.support.loopback.ports import free_port
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree, pair, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess
from tools.folders.trees import look

CONSOLE = "/api/console/cluster"


CHAIN = ("--topology", "explicit")


def test_healthy_peer_connection_becomes_active_and_reports_clock_statistics(nodes: Pair) -> None:
    a, b = nodes
    b.change(a, enabled=False)
    assert (b.link(a)["state"], b.link(a)["reason"]) == ("disconnected", "paused")
    b.change(a, enabled=True)
    await_idle(a, b)
    assert b.link(a)["state"] == "active"
    for where in (b.link(a), b.get("/sync/status")["peers"][0]):
        assert abs(where["clock_offset_ms"]) < 1000
        assert 0 <= where["round_trip_ms"] < 1000
        assert where["jitter_ms"] >= 0
        assert where["samples"] >= 5
        assert where["since"] > 0
        assert (where["reason"], where["forced"]) == (None, False)


def test_a_write_is_on_the_other_node_in_a_few_milliseconds(nodes: Pair) -> None:
    a, b = nodes

    def seconds_on_the_way() -> float:
        body = seeded_bytes(8)
        a.put("/latency", body)
        return seconds_until(lambda: b.read("/latency") == body)

    # Replication takes a few ms on an idle machine. On a busy one, only some attempts are as fast.
    for _ in range(3):
        wait_until(lambda: seconds_on_the_way() < 0.1)


def test_data_received_uncompressed_is_still_stored_compressed(nodes: Pair) -> None:
    a, b = nodes
    body = b"text" * 200_000 + seeded_bytes(300_000)
    b.change(a, compression="none")
    a.put("/plain", body)
    await_idle(a, b)
    assert b.read("/plain") == body
    b.change(a, compression=None)
    packs = sum(path.stat().st_size for path in b.data.glob("packs/*"))
    assert packs < sum(path.stat().st_size for path in a.data.glob("packs/*")) + 500_000


def test_lifting_a_bandwidth_limit_applies_to_transfers_in_progress(nodes: Pair) -> None:
    a, b = nodes
    body = seeded_bytes(3_000_000)
    b.change(a, bandwidth_limit=50)
    a.put("/crawling", body)
    wait_until(lambda: b.get("/sync/status")["peers"][0]["progress"])
    b.change(a, bandwidth_limit=0)
    await_idle(a, b, seconds=20)  # at the old limit, the transfer would take a minute
    assert b.read("/crawling") == body


def test_removing_a_peer_removes_the_connection_on_both_nodes(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        answer = a.request("DELETE", f"/sync/peers/{b.node_id}").json()
        both = {"removed": True, "node_id": b.node_id, "peer_told": True, "reason": None}
        assert answer == both
        assert a.peers() == b.peers() == []
        a.put("/after", b"1")
        await_idle(a, b)
        assert b.read("/after") is None
        a.post("/sync/peers", address=b.url)
        b.post("/sync/peers", address=a.url)
        await_idle(a, b)
        assert b.read("/after") == b"1"
        b.kill()
        answer = a.request_json("DELETE", f"/sync/peers/{b.node_id}")
        assert (answer["removed"], answer["peer_told"]) == (True, False)
        assert "cannot reach" in answer["reason"]
        assert a.peers() == []


def test_a_change_goes_through_a_chain_and_no_chunk_comes_back(tmp_path: Path) -> None:
    body = seeded_bytes(500_000)
    with ExitStack() as stack:
        # Whatever A fetches from B comes through here.
        port = free_port()
        wire = stack.enter_context(Relay(port))
        a = stack.enter_context(NodeProcess(tmp_path / "a", *CHAIN))
        flags = (*CHAIN, "--advertise-url", wire.url)
        b = stack.enter_context(a.start_peer(tmp_path / "b", *flags, port=port))
        c = stack.enter_context(b.start_peer(tmp_path / "c", *CHAIN))
        everybody = (a, b, c)
        await_idle(*everybody)
        assert [len(node.peers()) for node in everybody] == [1, 2, 1]
        before = wire.bytes_returned
        a.put("/chain", body)
        await_idle(*everybody)
        assert c.read("/chain") == body
        assert have_same_tree(*everybody)
        assert wire.bytes_returned - before < 20_000
        seq = a.get("/sync/status")["seq"]
        c.put("/back", body[::-1])
        await_idle(*everybody)
        assert a.read("/back") == body[::-1]
        assert wire.bytes_returned - before > len(body)
        assert a.get("/sync/status")["seq"] == seq + 1


# Filters apply in both directions


PUBLIC = ["/public/**"]
EXIT_WAITS = 31


@pytest.fixture
def origin(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "origin") as node:
        node.put("/public/a")
        node.put("/private/a")
        yield node


def test_edge_node_connected_with_a_filter_never_receives_excluded_files(
    origin: NodeProcess, tmp_path: Path
) -> None:
    port = free_port()
    # The edge node has not started yet, so its node id is unknown.
    terms = {"address": f"http://127.0.0.1:{port}", "label": "CDN Edge", "sync_paths": PUBLIC}
    origin.request_json("POST", "/sync/peers", json=terms)
    with origin.start_peer(tmp_path / "edge", port=port) as edge:
        await_idle(origin, edge)
        assert edge.read("/public/a")
        origin.put("/private/b")
        origin.put("/public/b")
        edge.put("/public/edge")
        edge.put("/other/edge")
        await_idle(origin, edge)
        assert edge.read("/public/b")
        assert origin.read("/public/edge")
        pull_twice(edge, origin)
        public = {"/public/a", "/public/b", "/public/edge"}
        assert edge.paths() == public | {"/other/edge"}
        assert origin.paths() == public | {"/private/a", "/private/b"}
        assert edge.link(origin)["given_paths"] == PUBLIC


def test_filter_can_be_set_widened_and_narrowed_on_a_connected_edge_node(
    origin: NodeProcess, tmp_path: Path
) -> None:
    with origin.start_peer(tmp_path / "edge") as edge:
        await_idle(origin, edge)
        assert edge.read("/private/a")
        origin.change(edge, sync_paths=PUBLIC)
        origin.put("/private/late")
        origin.put("/more/late")
        origin.put("/public/late")
        await_idle(origin, edge)
        assert edge.read("/public/late")
        assert edge.paths() == {"/public/a", "/private/a", "/public/late"}
        origin.delete("/private/a")
        pull_twice(edge, origin)
        assert edge.read("/private/a")
        origin.change(edge, sync_paths=None, excludes=["/private/**"])
        wait_until(lambda: edge.read("/more/late"), 20)
        pull_twice(edge, origin)
        assert edge.paths() == {"/public/a", "/private/a", "/public/late", "/more/late"}
        origin.change(edge, excludes=None)
        wait_until(lambda: edge.read("/private/late") and not edge.read("/private/a"), 20)
        await_idle(origin, edge)
        assert edge.paths() == origin.paths()
        wait_until(lambda: edge.link(origin)["given_excludes"] is None)


def test_folder_switching_between_origin_and_edge_keeps_filtered_files_and_edits(
    origin: NodeProcess, tmp_path: Path
) -> None:
    with origin.start_peer(tmp_path / "edge") as edge:
        await_idle(origin, edge)
        origin.change(edge, sync_paths=PUBLIC)
        origin.put("/private/b")
        wait_until(lambda: edge.link(origin)["keeps_back"])
        folder = FolderProcess(tmp_path, "folder", origin.url, origin.key or "")
        assert folder.once().returncode == 0
        before = look(folder.root).tree
        folder.url = edge.url
        assert folder.once().returncode == EXIT_WAITS
        assert look(folder.root).tree == before
        (folder.root / "private/b").write_text("edited")
        assert "uploaded private/b" in folder.once().stdout
        folder.url = origin.url
        assert "uploaded private/b" in folder.once().stdout
        assert origin.read("/private/b") == b"edited"


# Node settings that apply to all peer connections


def test_peer_connection_inherits_node_settings_until_they_are_overridden(tmp_path: Path) -> None:
    config = tmp_path / "aeorsync.toml"
    config.write_text('[cluster]\ncompression = "gzip"\nbandwidth_limit = 300\n')
    with (
        NodeProcess(tmp_path / "a") as a,
        a.start_peer(tmp_path / "b", "--config", str(config)) as b,
    ):

        def shown_terms() -> tuple[str, int, list[str]]:
            link = b.link(a)
            return link["compression"], link["bandwidth_limit"], link["inherited"]

        await_idle(a, b)
        assert shown_terms() == ("gzip", 300, ["compression", "bandwidth_limit"])
        shown = b.get(f"{CONSOLE}/status")
        assert (shown["compression"], shown["bandwidth_limit"]) == ("gzip", 300)
        b.change(a, compression="zstd", bandwidth_limit=0)
        assert shown_terms() == ("zstd", 0, [])
        config.write_text('[cluster]\ncompression = "none"\nbandwidth_limit = 200\n')
        b.process.send_signal(signal.SIGHUP)
        wait_until(lambda: b.log.count('"event": "ready"') == 2)
        assert shown_terms() == ("zstd", 0, [])
        b.change(a, compression=None, bandwidth_limit=None)
        assert shown_terms() == ("none", 200, ["compression", "bandwidth_limit"])

        await_idle(a, b)
        began = time.monotonic()
        a.put("/slow", bytes(400_000))
        wait_until(lambda: b.read("/slow") == bytes(400_000))
        assert time.monotonic() - began > 1


def test_with_auto_sync_off_files_sync_on_request_but_keys_sync_immediately(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, "--auto-sync", "off", *SOON) as (a, b):
        a.put("/theirs", b"1")
        b.put("/ours", b"2")
        made = a.post("/auth/keys", rules=[{"/**": "-r--l---"}])
        await_idle(a, b)
        assert b.request("GET", "/files/", made["key"]).status_code == 200
        time.sleep(2.5)  # two sync intervals, in which no file may arrive
        a.request_json("DELETE", f"/auth/keys/{made['key_id']}")
        await_idle(a, b)
        assert b.request("GET", "/files/", made["key"]).status_code == 401
        assert b.read("/theirs") is a.read("/ours") is None
        link = b.link(a)
        assert (link["state"], link["auto_sync"]) == ("active", False)
        assert "--auto-sync" in link["reason"]
        assert b.get(f"{CONSOLE}/status")["auto_replicate"] is False
        assert b.get("/sync/health")["healthy"] is True
        assert b.get("/sync/health")["laggyNodes"] == []

        assert b.post("/sync/trigger")["peers_synced"] == 1
        assert b.read("/theirs") == b"1"
        assert b.post("/sync/trigger?direction=push")["peers_synced"] == 1
        assert a.read("/ours") == b"2"
        a.put("/later", b"3")
        assert b.post(f"{CONSOLE}/replicate", direction="pull")["status"] == "success"
        await_idle(a, b)
        assert b.read("/later") == b"3"
