"""Metrics, health and sync history, as monitoring tools see them."""

import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace
from prometheus_client.parser import text_string_to_metric_families

from aeorsync import __version__
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.node.api.attention import cluster_entries, node_entries
from aeorsync.node.api.state.counters import SIZES_CACHE_S, Counters
from aeorsync.node.cluster.acknowledgements.guarantees import PeerLag
from aeorsync.node.cluster.peers.sync_stats import CycleTotals, SyncStats
from aeorsync.node.storage.records.sync_history import SyncHistory
from aeorsync.node.storage.store.base import StoreSizes
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.peer_states import PeerState, SyncStatus
from aeorsync.wire.placement import Moves
from tests.api.streams import ServedNode
from tests.support.api.nodes import NodeClient, StandaloneMember, Start
from tests.support.messages import assert_mentions
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put
from tests.support.timing.clock import FakeClock

NOW = 1_800_000_000_000
PEER = PeerState(
    node_id=2,
    address="http://b:1",
    label=None,
    state="active",
    last_sync_at=NOW,
    sync_status=SyncStatus(),
    sync_paths=None,
    reason=None,
    since=NOW,
    clock_offset_ms=250.0,
    round_trip_ms=4.0,
    presence=Presence.FAILED,
    phi=9.5,
)
Samples = dict[tuple[str, frozenset[tuple[str, str]]], float]


@dataclass
class FakePeerMember(StandaloneMember):
    """A fake member that provides only the state of its peer connections."""

    node_id: int = 7
    states: list[PeerState] = field(default_factory=list)
    rebalancer = SimpleNamespace(moves=Moves(lacking=3, lacking_bytes=4000))

    def peers(self) -> list[PeerState]:
        return self.states

    def progress(self, node_id: int) -> PeerLag | None:
        return PeerLag(queue_size=4, lag_ms=700) if node_id == 2 else None

    def node_names(self) -> dict[int, str]:
        return {3: "cellar"}


@pytest.fixture
def links() -> FakePeerMember:
    return FakePeerMember()


@pytest.fixture
def call(start: Start, links: FakePeerMember) -> NodeClient:
    call = start(member=links, sync_stats=SyncStats(SyncHistory(None), FakeClock()))
    guarantees = call.here.node.member.guarantees
    guarantees.writers, guarantees.peer_lag = SimpleNamespace(waiting=["a client"]), links.progress
    call.repository.add_commit_listener(call.here.node.counters.record_commit)
    return call


def scrape(call: NodeClient, path: str = "/metrics") -> Samples:
    reply = call("GET", path)
    assert reply.status_code == 200, reply.text
    assert reply.headers["content-type"] == "text/plain; version=0.0.4; charset=utf-8"
    found: Samples = {}
    for family in text_string_to_metric_families(reply.text):
        assert family.name.startswith("aeorsync_")
        assert family.documentation
        for sample in family.samples:
            key = sample.name, frozenset(sample.labels.items())
            assert key not in found
            found[key] = sample.value
    return found


def value(samples: Samples, name: str, /, **labels: str) -> float | None:
    return samples.get((f"aeorsync_{name}", frozenset(labels.items())))


def test_scrape_parses_and_has_the_expected_metrics(
    call: NodeClient, links: FakePeerMember
) -> None:
    links.states = [PEER, replace(PEER, node_id=3, behind_since=NOW - 90_000, state="honeymoon")]
    for peer in (2, 4):
        call.here.node.sync_stats.sums[peer, "pull"] = CycleTotals(
            {"success": 3, "failed": 1}, 500, 7
        )
    put(call.repository, "/a/b", b"x" * 5000)
    samples = scrape(call)
    assert set(scrape(call, "/system/metrics")) >= set(samples)
    assert value(samples, "build_info", node="7", version=__version__) == 1
    pulls = {"peer": "2", "direction": "pull"}
    for result, count in (("success", 3), ("partial", 0), ("failed", 1)):
        assert value(samples, "cycles_total", result=result, **pulls) == count
    assert value(samples, "transferred_bytes_total", **pulls) == 500
    assert value(samples, "transferred_files_total", **pulls) == 7
    # Counters start at zero so that the first failure is an increase. Removed peers have no
    # series.
    assert value(samples, "cycles_total", peer="2", direction="push", result="failed") == 0
    assert value(samples, "cycles_total", peer="3", direction="pull", result="failed") == 0
    assert not [name for name, labels in samples if ("peer", "4") in labels]
    assert value(samples, "peer_lag_seconds", peer="2") == 0
    assert value(samples, "peer_lag_seconds", peer="3") == pytest.approx(90, abs=5)
    assert value(samples, "peer_clock_offset_seconds", peer="2") == 0.25
    for peer, state in (("2", "active"), ("3", "honeymoon")):
        for word in ("disconnected", "honeymoon", "active", "paused"):
            assert value(samples, "peer_state", peer=peer, state=word) == (word == state)
    for word in ("active", "suspected", "failed"):
        assert value(samples, "peer_presence", peer="2", presence=word) == (word == "failed")
    assert value(samples, "peer_phi", peer="2") == 9.5
    assert value(samples, "peer_info", peer="2", name="http://b:1") == 1
    assert value(samples, "peer_info", peer="3", name="cellar") == 1
    assert value(samples, "replication_queue_size", node="2") == 4
    assert [value(samples, "replication_lag_ms", node=node) for node in "23"] == [700, None]
    plain = {"replication_pending_acks": 1, "writer_queue": 0, "event_streams": 0, "conflicts": 0}
    plain |= {"chunks": 1, "entries": 2, "commit_seconds_count": 1, "changes_total": 2}
    plain |= {"placement_lacking_files": 3, "placement_lacking_bytes": 4000}
    plain |= {"placement_spare_files": 0, "placement_borrowed_bytes": 0}
    assert {name: value(samples, name) for name in plain} == plain
    assert min(value(samples, "chunk_bytes"), value(samples, "metadata_bytes")) > 0
    assert value(samples, "process_resident_memory_bytes") > 1e6


def test_requests_are_counted_by_method_class_of_status_and_node(
    call: NodeClient, start: Start, tmp_path: Path
) -> None:
    other = start(tmp_path / "other", member=FakePeerMember(8))
    for method in ("PUT", "GET", "BREW", "DANCE"):
        call(method, "/files/a")
    for url, token in (("/files/nothing", None), ("/no/such/endpoint", None), ("/files/a", "")):
        call("GET", url, token=token)
    samples = scrape(call)
    # An unknown HTTP method creates no series of its own.
    for method, counts in {"PUT": [1, 0, 0], "GET": [1, 3, 0], "other": [0, 2, 0]}.items():
        told = [
            value(samples, "http_requests_total", method=method, status=f"{n}xx") for n in "245"
        ]
        assert [told[0] or 0, told[1] or 0, told[2]] == counts, method
    assert value(samples, "http_request_seconds_count", method="GET") == 4
    assert value(scrape(other), "http_requests_total", method="GET", status="4xx") == 0


async def test_streams_that_are_open_are_counted(there: ServedNode) -> None:
    async with there.listen("/system/events") as stream:
        await stream.event()
        assert "aeorsync_event_streams 1.0\n" in (await there.call("GET", "/metrics")).text


def test_scraping_needs_the_configure_permission_on_the_root(call: NodeClient) -> None:
    scraper = call.here.make_key(user_id=seeded_uuid(), rules=(KeyRule("/", "-------y"),))[0]
    put(call.repository, "/a", b"1")
    assert call.json("GET", "/files", token=scraper)["items"] == []
    reader = call.here.key(("**", "crudlif-"))
    for path in ("/metrics", "/system/metrics"):
        assert [call.status("GET", path, token=one) for one in (scraper, reader)] == [200, 403]
        assert call.status("GET", f"{path}?token={scraper}", token="") == 200


@pytest.mark.parametrize(("takes_ms", "good_for_s"), [(0, SIZES_CACHE_S), (1000, 50)])
def test_store_sizes_are_cached_longer_if_they_are_slow_to_compute(
    takes_ms: int, good_for_s: float
) -> None:
    def sizes() -> StoreSizes:
        clock.now += takes_ms
        return StoreSizes(next(readings), 0, 0)

    clock, meter, readings = FakeClock(), Counters(), iter((1, 2))
    for ms, reading in ((0, 1), (0, 1), (int(good_for_s * 1000) - 100, 1), (200, 2)):
        clock.now += ms
        assert meter.store_sizes(SimpleNamespace(sizes=sizes), clock).chunks == reading


def test_health_lists_disconnected_and_lagging_peers_but_not_paused_ones(
    call: NodeClient, links: FakePeerMember
) -> None:
    links.states = [replace(PEER, enabled=False, state="disconnected", behind_since=NOW - 10**7)]
    well = {"healthy": True, "unhealthyNodes": [], "laggyNodes": [], "avgLagMs": 0}
    samples = scrape(call)
    assert (call.json("GET", "/sync/health"), value(samples, "healthy")) == (well, 1)
    assert value(samples, "peer_lag_seconds", peer="2") is None
    assert value(samples, "peer_state", peer="2", state="paused") == 1

    gone = replace(PEER, node_id=3, state="disconnected", behind_since=NOW)
    links.states = [PEER, gone, replace(PEER, node_id=4, behind_since=NOW)]
    call.here.wait(3_600_000)
    told, samples = call.json("GET", "/sync/health"), scrape(call)
    assert (told["healthy"], told["unhealthyNodes"], told["laggyNodes"]) == (False, [3], [4])
    assert told["avgLagMs"] == pytest.approx(1_800_000, abs=1000)
    assert value(samples, "healthy") == value(samples, "replication_healthy") == 0
    for name in ("unhealthy_peers", "replication_unhealthy_nodes", "laggy_peers"):
        assert value(samples, name) == 1, name


def history(call: NodeClient, query: str = "") -> tuple[list[int], bool]:
    told = call.json("GET", f"/sync/history{query}")
    return [item["id"] for item in told["items"]], told["more"]


def test_history_is_newest_first_filtered_and_paginated(call: NodeClient) -> None:
    ledger, ids, greatest = call.here.node.sync_stats.history, [], (1 << 63) - 1
    for number in range(9):
        at, peer = NOW + number, greatest if number % 2 else 2
        ids.append(ledger.begin_cycle(peer, "http://b:1", "push" if number > 5 else "pull", at))
        ledger.end_cycle(
            ids[-1], now_ms=at, status="failed" if number == 4 else "success", files=number
        )
    assert history(call) == (ids[::-1], False)
    assert history(call, f"?peer={greatest}") == (ids[1::2][::-1], False)
    assert history(call, "?peer=999") == ([], False)
    assert history(call, "?direction=push") == (ids[6:][::-1], False)
    assert history(call, "?status=failed") == ([ids[4]], False)
    assert history(call, f"?status=failed&peer={greatest}") == ([], False)
    assert history(call, "?changed=true") == (ids[:0:-1], False)
    assert history(call, "?limit=4") == (ids[:4:-1], True)
    assert history(call, f"?limit=4&before={ids[5]}") == (ids[4:0:-1], True)
    assert history(call, f"?limit=4&before={ids[1]}") == (ids[:1], False)
    assert history(call, "?peer=&direction=&status=&before=&limit=") == (ids[::-1], False)
    item = {"id": ids[-1], "peer": 2, "address": "http://b:1", "direction": "push"}
    item |= {"started_at": NOW + 8, "duration_ms": 0, "status": "success", "error": None}
    item |= {"files": 8, "skipped": 0, "bytes": 0}
    assert call.json("GET", "/sync/history?limit=1")["items"] == [item]


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("direction=sideways", "pull, push"),
        ("status=ok", "running, success, partial, failed"),
        ("limit=0", "at least 1"),
        ("limit=1001", "1 to 1000"),
        ("peer=0", "whole number"),
        ("peer=9223372036854775808", "whole number"),
        ("before=99999999999999999999", "whole number"),
        ("before=%C2%B2", "whole number"),
    ],
)
def test_invalid_history_filter_is_rejected_with_the_allowed_values(
    common: NodeClient, query: str, text: str
) -> None:
    reply = common("GET", f"/sync/history?{query}")
    assert (reply.status_code, reply.json()["code"]) == (400, "INVALID_INPUT")
    assert_mentions(reply.json()["error"], query.partition("=")[0], text)


MONITORING = Path(__file__).parents[3] / "monitoring"
SELECTOR = re.compile(r"\b(aeorsync_\w+)(?:\{([^}]*)\})?")
MATCH = re.compile(r'(\w+)(=~|=|!=)"([^"]*)"')
LABELS = re.compile(r"\b(?:by|on|group_left) \(([^)]*)\)|\{\{(\w+)\}\}")
BY_PROMETHEUS = {"instance", "job", "le"}


def queries() -> dict[str, str]:
    """Return all dashboard and alert queries, each with its legend format."""
    dashboard = json.loads((MONITORING / "grafana.json").read_text())
    shown = {
        target["expr"]: target["legendFormat"]
        for panel in dashboard["panels"]
        for target in panel.get("targets", ())
    }
    alerts = re.findall(r"expr: (.*)\n", (MONITORING / "alerts.yml").read_text())
    assert min(len(shown), len(alerts)) > 10
    return shown | dict.fromkeys(alerts, "")


def test_the_attention_list_and_the_safety_of_files_are_metrics_without_paths(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    samples = scrape(call)
    assert value(samples, "attention_entries") == value(samples, "files_at_risk") == 0
    assert [value(samples, "safety_state", state=one) for one in ("single", "safe")] == [1, 0]
    ids = ("files-damaged", "old-key:2", "policy-zones:123456789012", "policy-zones:abcdef")
    entries = [AttentionItem(id=one, kind="some", text="About /tax.pdf.") for one in ids]
    monkeypatch.setattr(cluster_entries, "list_own_entries", AsyncMock(return_value=entries))
    samples = scrape(call)
    assert value(samples, "attention_entries") == 4
    assert value(samples, "attention", kind="some", cause="files-damaged", node="7") == 1
    assert value(samples, "attention", kind="some", cause="old-key", node="2") == 1
    assert value(samples, "attention", kind="some", cause="policy-zones", node="") == 2
    assert "tax.pdf" not in call("GET", "/metrics").text


def test_dashboard_and_alerts_use_only_exported_metrics_and_labels(
    call: NodeClient, links: FakePeerMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_entries, "disk_used_fraction", lambda _: 0.95)
    links.states = [PEER]
    call("GET", "/files/nothing")
    told: dict[str, list[dict[str, str]]] = {}
    for name, labels in scrape(call):
        told.setdefault(name, []).append(dict(labels))
    for query, legend in queries().items():
        known = set(BY_PROMETHEUS)
        for name, selector in SELECTOR.findall(query):
            assert name in told, query
            known |= told[name][0].keys()
            for label, how, wanted in MATCH.findall(selector):
                if label not in BY_PROMETHEUS:
                    values = [labels[label] for labels in told[name]]
                    assert any(re.fullmatch(wanted, one) for one in values), (query, how)
        for grouped, shown in LABELS.findall(query + legend):
            assert set(re.split(", ?", grouped or shown)) <= known, query
