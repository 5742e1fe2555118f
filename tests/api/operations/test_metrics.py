"""Metrics, health and the ledger, as those who watch a node see them."""

import asyncio
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from uuid import uuid4

import pytest
from prometheus_client.parser import text_string_to_metric_families

from aeorsync.api.state.counters import SIZES_S, Counters
from aeorsync.cluster.acknowledgements.guarantees import PeerProgress
from aeorsync.cluster.peers.records import PeerState, SyncStatus
from aeorsync.cluster.peers.sync_stats import Sums, SyncCompleted, SyncStats
from aeorsync.cluster.placement.keeper import Moves
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.tokens import SYNC
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.records.sync_history import SyncHistory
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import StoreSizes
from tests.api.conftest import Browser, running
from tests.api.streams import Served, served
from tests.support.clock import FakeClock
from tests.support.repositories import memory_repository, put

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
PRESENCES = ("active", "suspected", "failed")
Samples = dict[tuple[str, frozenset[tuple[str, str]]], float]


@dataclass
class Links:
    """A member of which only the links are looked at."""

    node_id: int = 7
    states: list[PeerState] = field(default_factory=list)
    keeper = SimpleNamespace(moves=Moves(lacking=3, lacking_bytes=4000))

    def peers(self) -> list[PeerState]:
        return self.states

    def progress(self, node_id: int) -> PeerProgress | None:
        return PeerProgress(queue_size=4, lag_ms=700) if node_id == 2 else None

    def names(self) -> dict[int, str]:
        return {3: "cellar"}


@pytest.fixture
def links() -> Links:
    return Links()


@pytest.fixture
def call(loop: asyncio.Runner, tmp_path: Path, links: Links) -> Iterator[Browser]:
    context = running(tmp_path, member=links, sync_stats=SyncStats(SyncHistory(None), FakeClock()))
    here = loop.run(context.__aenter__())
    guarantees = cast("Any", here.node.member.guarantees)
    guarantees.writers, guarantees.progress = SimpleNamespace(waiting=["a client"]), links.progress
    here.node.repository.listen(here.node.counters.note_commit)
    yield Browser(loop, here)
    loop.run(context.__aexit__(None, None, None))


def scrape(call: Browser, path: str = "/metrics") -> Samples:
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


@pytest.mark.parametrize("path", ["/metrics", "/system/metrics"])
def test_a_scrape_parses_and_tells_of_everything(call: Browser, links: Links, path: str) -> None:
    links.states = [PEER, replace_state(node_id=3, behind_since=NOW - 90_000, state="honeymoon")]
    call.here.node.sync_stats.sums[2, "pull"] = Sums({"success": 3, "failed": 1}, 500, 7)
    put(call.here.node.repository, "/a/b", b"x" * 5000)
    samples = scrape(call, path)
    assert value(samples, "build_info", node="7", version="0.1.0") == 1
    counts = {r: value(samples, "cycles_total", peer="2", direction="pull", result=r)
              for r in ("success", "partial", "failed")}  # fmt: skip
    assert counts == {"success": 3, "partial": 0, "failed": 1}
    assert value(samples, "transferred_bytes_total", peer="2", direction="pull") == 500
    assert value(samples, "transferred_files_total", peer="2", direction="pull") == 7
    assert value(samples, "peer_lag_seconds", peer="2") == 0
    assert value(samples, "peer_lag_seconds", peer="3") == pytest.approx(90, abs=5)
    assert value(samples, "peer_clock_offset_seconds", peer="2") == 0.25
    for peer, state in (("2", "active"), ("3", "honeymoon")):
        shown = {
            word: value(samples, "peer_state", peer=peer, state=word)
            for word in ("disconnected", "honeymoon", "active", "paused")
        }
        assert shown == {word: int(word == state) for word in shown}
    presences = {one: value(samples, "peer_presence", peer="2", presence=one) for one in PRESENCES}
    assert presences == {"active": 0, "suspected": 0, "failed": 1}
    assert value(samples, "peer_phi", peer="2") == 9.5
    assert value(samples, "peer_info", peer="2", name="http://b:1") == 1
    assert value(samples, "peer_info", peer="3", name="cellar") == 1
    assert value(samples, "replication_pending_acks") == 1
    assert value(samples, "replication_queue_size", node="2") == 4
    assert value(samples, "replication_lag_ms", node="2") == 700
    assert value(samples, "replication_lag_ms", node="3") is None
    assert value(samples, "writer_queue") == 0
    assert value(samples, "chunks") == 1
    assert (value(samples, "chunk_bytes") or 0) > 0
    assert (value(samples, "metadata_bytes") or 0) > 0
    assert value(samples, "entries") == 2
    assert value(samples, "conflicts") == 0
    assert value(samples, "commit_seconds_count") == 1
    assert value(samples, "changes_total") == 2
    assert value(samples, "event_streams") == 0
    assert (value(samples, "process_resident_memory_bytes") or 0) > 1e6


def test_what_has_to_move_between_nodes_is_told(call: Browser, links: Links) -> None:
    del links
    samples = scrape(call, "/metrics")
    assert value(samples, "placement_lacking_files") == 3
    assert value(samples, "placement_lacking_bytes") == 4000
    assert value(samples, "placement_spare_files") == 0
    assert value(samples, "placement_borrowed_bytes") == 0


def replace_state(**changes: object) -> PeerState:
    fields = {name: getattr(PEER, name) for name in PEER.__struct_fields__}
    return PeerState(**{**fields, **changes})


def test_requests_are_counted_by_method_and_class_of_status(call: Browser) -> None:
    call("PUT", "/files/a", content=b"1")
    call("GET", "/files/a")
    call("GET", "/files/nothing")
    call("GET", "/no/such/endpoint")
    call("GET", "/files/a", token="")
    call("BREW", "/files/a")
    call("DANCE", "/files/a")
    samples = scrape(call)
    assert value(samples, "http_requests_total", method="PUT", status="2xx") == 1
    assert value(samples, "http_requests_total", method="GET", status="2xx") == 1
    assert value(samples, "http_requests_total", method="GET", status="4xx") == 3
    # Whatever somebody calls a method, it makes no series of its own.
    assert value(samples, "http_requests_total", method="other", status="4xx") == 2
    assert value(samples, "http_request_seconds_count", method="GET") == 4


def test_who_is_no_longer_linked_leaves_no_series(call: Browser, links: Links) -> None:
    links.states = [PEER]
    for number in range(2, 40):
        call.here.node.sync_stats.sums[number, "pull"] = Sums({"success": 1})
    names = {key for key in scrape(call) if ("peer", "3") in key[1]}
    assert names == set()


def test_a_paused_link_has_no_lag(call: Browser, links: Links) -> None:
    links.states = [replace_state(enabled=False, state="disconnected", behind_since=NOW - 10**7)]
    samples = scrape(call)
    assert value(samples, "peer_lag_seconds", peer="2") is None
    assert value(samples, "peer_state", peer="2", state="paused") == 1
    assert value(samples, "healthy") == 1


def test_two_nodes_in_one_process_do_not_count_each_other(
    call: Browser, loop: asyncio.Runner, tmp_path: Path
) -> None:
    context = running(tmp_path / "other", member=Links(8))
    (tmp_path / "other").mkdir()
    other = Browser(loop, loop.run(context.__aenter__()))
    for _ in range(5):
        call("GET", "/files/nothing")
    assert value(scrape(other), "http_requests_total", method="GET", status="4xx") == 0
    loop.run(context.__aexit__(None, None, None))


@pytest.mark.parametrize("path", ["/metrics", "/system/metrics"])
def test_who_may_configure_the_root_may_scrape_and_nobody_else(call: Browser, path: str) -> None:
    scraper = call.here.make_key(user_id=uuid4(), rules=(KeyRule("/", "-------y"),))[0]
    assert call("GET", path, token=scraper).status_code == 200
    assert call("GET", f"{path}?token={scraper}", token="").status_code == 200
    call("PUT", "/files/a", content=b"1")
    assert call("GET", "/files", token=scraper).json()["items"] == []
    assert call("GET", path, token=call.here.make_key()[0]).status_code == 200
    reader = call.here.make_key(rules=(KeyRule("**", "crudlif-"),))[0]
    assert call("GET", path, token=reader).status_code == 403
    assert call("GET", path, token=call.here.mint(subject=uuid4())).status_code == 403
    assert call("GET", path, token=call.here.mint(scope=SYNC)).status_code == 403
    assert call("GET", path, token="").status_code == 401


@pytest.mark.parametrize("path", ["/sync/health", "/sync/history"])
def test_health_and_history_are_for_root_and_peers(call: Browser, path: str) -> None:
    assert call("GET", path, token=call.here.mint(scope=SYNC)).status_code == 200
    assert call("GET", path, token=call.here.mint(subject=uuid4())).status_code == 403
    assert call("GET", path, token="").status_code == 401


class Counted:
    """A repository that is slow to tell its sizes."""

    def __init__(self, clock: FakeClock, takes_ms: int) -> None:
        self.clock = clock
        self.takes_ms = takes_ms
        self.count = 0

    def sizes(self) -> StoreSizes:
        self.count += 1
        self.clock.now += self.takes_ms
        return StoreSizes(self.count, 0, 0)


@pytest.mark.parametrize(("takes_ms", "good_for_s"), [(0, SIZES_S), (1000, 50)])
def test_sizes_are_remembered_the_longer_the_dearer_they_are(
    takes_ms: int, good_for_s: float
) -> None:
    clock = FakeClock()
    repository = Counted(clock, takes_ms)
    meter = Counters()
    for _ in range(3):
        assert meter.sizes(repository, clock).chunks == 1  # type: ignore[arg-type]
    clock.now += int(good_for_s * 1000) - 100
    assert meter.sizes(repository, clock).chunks == 1  # type: ignore[arg-type]
    clock.now += 200
    assert meter.sizes(repository, clock).chunks == 2  # type: ignore[arg-type]


def test_the_store_counts_its_conflicts() -> None:
    ours = memory_repository()
    put(ours, "/a", b"one")
    put(ours, "/a", b"two", base=())
    assert ours.sizes().conflicts == 1
    ours.close()


def test_health_has_four_fields_and_names_who_is_missing(call: Browser, links: Links) -> None:
    assert call("GET", "/sync/health").json() == {
        "healthy": True,
        "unhealthyNodes": [],
        "laggyNodes": [],
        "avgLagMs": 0,
    }
    gone = replace_state(node_id=3, state="disconnected", behind_since=NOW)
    slow = replace_state(node_id=4, behind_since=NOW)
    links.states = [PEER, gone, slow]
    call.here.node.wall.now += 3_600_000  # type: ignore[attr-defined]
    reply = call("GET", "/sync/health")
    told = reply.json()
    assert reply.status_code == 200
    assert (told["healthy"], told["unhealthyNodes"], told["laggyNodes"]) == (False, [3], [4])
    assert told["avgLagMs"] == pytest.approx(1_800_000, abs=1000)
    samples = scrape(call)
    assert value(samples, "healthy") == value(samples, "replication_healthy") == 0
    assert value(samples, "unhealthy_peers") == 1
    assert value(samples, "replication_unhealthy_nodes") == 1
    assert value(samples, "laggy_peers") == 1


def fill(call: Browser) -> list[int]:
    ledger = call.here.node.sync_stats.history
    ids = []
    for number in range(9):
        at = NOW + number
        row = ledger.begin(2 + number % 2, "http://b:1", "push" if number > 5 else "pull", at)
        ledger.end(row, now_ms=at, status="failed" if number == 4 else "success", files=number)
        ids.append(row)
    return ids


def history(call: Browser, query: str = "") -> tuple[list[int], bool]:
    reply = call("GET", f"/sync/history{query}")
    assert reply.status_code == 200, reply.text
    told = reply.json()
    return [item["id"] for item in told["items"]], told["more"]


def test_history_is_told_newest_first_filtered_and_in_pages(call: Browser) -> None:
    ids = fill(call)
    assert history(call) == (ids[::-1], False)
    assert history(call, "?peer=3") == (ids[1::2][::-1], False)
    assert history(call, "?peer=999") == ([], False)
    assert history(call, "?direction=push") == (ids[6:][::-1], False)
    assert history(call, "?status=failed") == ([ids[4]], False)
    assert history(call, "?status=failed&peer=3") == ([], False)
    assert history(call, "?changed=true") == (ids[:0:-1], False)
    assert history(call, "?limit=4") == (ids[:4:-1], True)
    assert history(call, f"?limit=4&before={ids[5]}") == (ids[4:0:-1], True)
    assert history(call, f"?limit=4&before={ids[1]}") == (ids[:1], False)
    assert history(call, "?peer=&direction=&status=&before=&limit=") == (ids[::-1], False)
    [item] = call("GET", "/sync/history?limit=1").json()["items"]
    assert item == {
        "id": ids[-1],
        "peer": 2,
        "address": "http://b:1",
        "direction": "push",
        "started_at": NOW + 8,
        "duration_ms": 0,
        "files": 8,
        "skipped": 0,
        "bytes": 0,
        "status": "success",
        "error": None,
    }


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("direction=sideways", "direction must be one of pull, push"),
        ("status=ok", "status must be one of running, success, partial, failed"),
        ("limit=0", "limit must be a whole number"),
        ("limit=1001", "limit must be a whole number from 1 to 1000"),
        ("limit=x", "limit must be a whole number"),
        ("peer=me", "peer must be a whole number"),
        ("peer=0", "peer must be a whole number"),
        ("peer=-1", "peer must be a whole number"),
        ("peer=9223372036854775808", "peer must be a whole number"),
        ("before=99999999999999999999", "before must be a whole number"),
        ("before=%C2%B2", "before must be a whole number"),
    ],
)
def test_a_filter_that_cannot_be_meant_is_refused_with_what_can(
    call: Browser, query: str, text: str
) -> None:
    reply = call("GET", f"/sync/history?{query}")
    assert (reply.status_code, reply.json()["code"]) == (400, "INVALID_INPUT")
    assert text in reply.json()["error"]


def test_the_greatest_node_id_can_be_asked_for(call: Browser) -> None:
    greatest = (1 << 63) - 1
    row = call.here.node.sync_stats.history.begin(greatest, "http://b:1", "pull", NOW)
    assert history(call, f"?peer={greatest}") == ([row], False)


def wake(repository: Repository, there: Served) -> None:
    there.here.node.bus.publish(Committed(repository.head, ()))


def test_cycles_are_told_as_events_that_move_no_mark(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as here, served(here) as there:
            repository, tally = here.node.repository, here.node.sync_stats
            tally.listen(lambda: wake(repository, there))
            await asyncio.to_thread(put, repository, "/a", b"1")
            seq = repository.head.seq
            async with (
                there.listen("/system/events") as everything,
                there.listen("/system/events?events=entries_created") as other,
                there.listen("/system/events?path_prefix=/a") as folder,
                there.listen("/sync/events", here.mint(scope=SYNC)) as peer,
            ):
                for stream in (everything, other, folder, peer):
                    await stream.event()
                tally.tell("syncs_completed", SyncCompleted(2, "pull", 5, 1))
                event = await everything.of("syncs_completed")
                assert event.id == seq
                assert event.data["payload"] == {
                    "peer_node_id": 2,
                    "direction": "pull",
                    "operations_applied": 5,
                    "conflicts_detected": 1,
                }
                await asyncio.to_thread(put, repository, "/a", b"2")
                assert (await everything.event()).kind == "entries_created"
                # Those who did not want it, or cannot, hear of the write next.
                assert (await other.event()).kind == "entries_created"
                assert (await folder.event()).kind == "entries_created"
                assert (await peer.event()).kind == "root"
            # Who comes back later is not told of what is past.
            mark = f"{seq}-{repository.epoch:x}"
            async with there.listen("/system/events", **{"Last-Event-ID": mark}) as again:
                kinds = [(await again.event()).kind for _ in range(2)]
                await asyncio.to_thread(put, repository, "/a", b"3")
                kinds.append((await again.event()).kind)
            assert kinds == ["server_ready", "entries_created", "entries_created"]

    asyncio.run(main())


def test_streams_that_are_open_are_counted(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path, member=Links()) as here, served(here) as there:
            browser = here.client()
            async with there.listen("/system/events") as stream:
                await stream.event()
                text = (await browser.get("/metrics")).text
            assert "aeorsync_event_streams 1.0\n" in text

    asyncio.run(main())


def test_the_first_failure_is_an_increase(call: Browser, links: Links) -> None:
    links.states.append(PEER)
    told = scrape(call)
    for method in ("GET", "PUT", "other"):
        assert value(told, "http_requests_total", method=method, status="5xx") == 0
    for direction in ("pull", "push"):
        name = {"peer": "2", "direction": direction, "result": "failed"}
        assert value(told, "cycles_total", **name) == 0


MONITORING = Path(__file__).parents[3] / "monitoring"
SELECTOR = re.compile(r"\b(aeorsync_\w+)(?:\{([^}]*)\})?")
MATCH = re.compile(r'(\w+)(=~|=|!=)"([^"]*)"')
LABELS = re.compile(r"\b(?:by|on|group_left) \(([^)]*)\)|\{\{(\w+)\}\}")
BY_PROMETHEUS = {"instance", "job", "le"}


def queries() -> dict[str, str]:
    """Return all queries of the files for monitoring, each with what is shown of its results."""
    dashboard = json.loads((MONITORING / "grafana.json").read_text())
    shown = {
        target["expr"]: target["legendFormat"]
        for panel in dashboard["panels"]
        for target in panel.get("targets", ())
    }
    alerts = re.findall(r"expr: (.*)\n", (MONITORING / "alerts.yml").read_text())
    assert min(len(shown), len(alerts)) > 10
    return shown | dict.fromkeys(alerts, "")


def test_dashboard_and_alerts_ask_only_for_what_a_node_tells(call: Browser, links: Links) -> None:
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
