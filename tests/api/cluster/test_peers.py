"""Peer connections, joins and clock probes, as operators and peers see them."""

import base64
import json
from dataclasses import dataclass, field
from typing import Any

import httpx
import pytest

from aeorsync.core.addresses import parse_address
from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.errors import NotFoundError
from aeorsync.node.cluster.members.absence import MissedDeletionGuard
from aeorsync.node.cluster.peers.records import PeerConnectionRemoval, parse_peer_settings
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.wire.compression import Encoding
from aeorsync.wire.headers import CALLER_URL_HEADER
from aeorsync.wire.peer_states import Direction, PeerState, SyncStatus, TriggerReport
from aeorsync.wire.peers import PeerSettings
from tests.support.api.nodes import KEY, NodeClient, StandaloneMember, Start, client_of
from tests.support.storage.repositories import put


def peer_state(node_id: int, address: str, label: str | None) -> PeerState:
    unknown = dict.fromkeys(("last_sync_at", "sync_paths", "reason"))
    return PeerState(
        node_id=node_id,
        address=address,
        label=label,
        state="disconnected",
        sync_status=SyncStatus(),
        since=1,
        **unknown,
    )


@dataclass
class FakeMember:
    """A fake cluster member with the methods that the API uses."""

    node_id: int = 7
    peer_states: dict[int, PeerState] = field(default_factory=dict)
    asked: list[Any] = field(default_factory=list)
    absence: MissedDeletionGuard = StandaloneMember.absence
    rejection = StandaloneMember.rejection
    is_joining = False
    connections = StandaloneMember.connections
    addresses: list[str | None] = field(default_factory=list)

    def node_names(self) -> dict[int, str]:
        return {7: "here"}

    def peers(self) -> list[PeerState]:
        return list(self.peer_states.values())

    async def add_peer(
        self, address: str, terms: PeerSettings, node_id: int | None = None
    ) -> PeerState:
        changes = parse_peer_settings(terms, 0)
        self.asked.append(changes)
        node_id = node_id or 1000 + len(self.peer_states)
        peer = peer_state(node_id, parse_address(address), terms.label or None)
        return self.peer_states.setdefault(node_id, peer)

    async def admit_joining_node(
        self, address: str, terms: PeerSettings, node_id: int | None
    ) -> PeerState:
        return await self.add_peer(address, terms, node_id)

    async def change_peer(self, node_id: int, terms: PeerSettings) -> PeerState:
        self.asked.append(parse_peer_settings(terms, 0))
        if node_id not in self.peer_states:
            raise NotFoundError("no such peer")
        return self.peer_states[node_id]

    async def remove_peer(self, node_id: int) -> PeerConnectionRemoval:
        if self.peer_states.pop(node_id, None) is None:
            raise NotFoundError("no such peer")
        return PeerConnectionRemoval(node_id, peer_told=False, reason="it is down")

    async def forget_peer(self, node_id: int) -> PeerState | None:
        return self.peer_states.pop(node_id, None)

    async def trigger_sync(
        self, *, force_activate: bool, node_id: int | None, is_push: bool
    ) -> TriggerReport:
        self.asked.append((force_activate, node_id, is_push))
        return TriggerReport(peers_synced=0, peers_failed=0, peers_skipped=0)

    def wake_peer_connection(self, node_id: int, *, repair: bool, address: str | None) -> None:
        self.asked.append(-node_id if repair else node_id)
        self.addresses.append(address)

    def push_policy(self, node_id: int) -> PushPolicy:
        return PushPolicy(pulls_from_peer=node_id in self.peer_states)


@pytest.fixture
def member() -> FakeMember:
    return FakeMember()


@pytest.fixture
def call(start: Start, member: FakeMember) -> NodeClient:
    return start(member=member)


def test_a_peer_is_added_shown_with_the_status_and_removed(
    call: NodeClient, member: FakeMember
) -> None:
    body = {"address": "http://b:1", "label": "B", "sync_paths": ["/p/**"]}
    reply = call("POST", "/sync/peers", json=body)
    peer = reply.json()
    assert (reply.status_code, member.asked) == (201, [{**body, "sync_paths": ("/p/**",)}])
    assert (peer["address"], peer["label"], peer["state"]) == ("http://b:1", "B", "disconnected")
    times = {"last_success_at", "last_attempt_at"}
    counts = {"consecutive_failures", "total_failures"}
    assert set(peer["sync_status"]) == {*times, *counts, "total_syncs", "last_error"}
    assert call.json("GET", "/sync/peers") == {"items": [peer]}
    put(call.repository, "/a", b"1")
    status, head = call.json("GET", "/sync/status"), call.repository.head
    assert (status["node_id"], status["peer_count"], status["peers"]) == (7, 1, [peer])
    assert (status["root_hash"], status["seq"]) == (head.root.hex(), head.seq)
    assert status["name"] == "here"
    url, told = f"/sync/peers/{peer['node_id']}", {"peer_told": False, "reason": "it is down"}
    assert call.json("DELETE", url) == {"removed": True, "node_id": peer["node_id"], **told}
    assert call.status("DELETE", url) == 404


def test_peer_connection_settings_are_updated(call: NodeClient, member: FakeMember) -> None:
    member.peer_states[9] = peer_state(9, "http://b", None)
    plain = {"label": None, "enabled": False, "bandwidth_limit": 200}
    body = {"sync_paths": ["/p/**"], "excludes": [], "direction": "pull", "compression": "gzip"}
    told = call.json("PATCH", "/sync/peers/9", json={**plain, **body, "address": "http://C:1/"})
    assert set(told) >= {"direction", "enabled", "compression", "excludes", "forced"}
    read = {"sync_paths": ("/p/**",), "excludes": None, "address": "http://c:1"}
    read |= {"direction": Direction.PULL, "compression": Encoding.GZIP}
    call.json("PATCH", "/sync/peers/9", json={})
    assert member.asked == [plain | read, {}]


def test_invalid_peer_setting_is_rejected_with_the_allowed_values(
    call: NodeClient, member: FakeMember
) -> None:
    member.peer_states[9] = peer_state(9, "http://b", None)
    for name, value, status, told in (
        ("direction", "sideways", 400, "both, pull, push"),
        ("direction", None, 422, "direction"),
        ("compression", "lz4", 400, "zstd, gzip, none"),
        ("bandwidth_limit", -1, 400, "0 (no limit)"),
        ("bandwidth_limit", 10**9, 400, "0 (no limit)"),
        ("bandwidth_limit", 1.5, 422, "bandwidth_limit"),
        ("enabled", None, 422, "enabled"),
        ("sync_paths", ["["], 400, "glob"),
        ("sync_paths", ["photos/**"], 400, 'use "/photos/**"'),
        ("excludes", ["/a/**", "private"], 400, "'private': it matches nothing"),
        ("excludes", ["/a"] * 101, 400, "100"),
        ("label", "a\nb", 400, "label"),
    ):
        for method, path in (("PATCH", "/sync/peers/9"), ("POST", "/sync/peers")):
            reply = call(method, path, json={name: value, "address": "http://c:1"})
            assert (reply.status_code, told in reply.json()["error"]) == (status, True), name
    assert (member.asked, list(member.peer_states)) == ([], [9])


def test_malformed_request_is_rejected(call: NodeClient, member: FakeMember) -> None:
    for method, path, body, status in (
        ("POST", "peers", {}, 400),
        ("POST", "peers", {"address": ""}, 400),
        ("POST", "peers", {"address": "b:1"}, 400),
        ("POST", "peers", {"address": "http://b", "node_id": 0}, 422),
        ("POST", "peers", {"address": "http://b", "node_id": 2**63}, 422),
        ("PATCH", "peers/x", {}, 400),
        ("PATCH", "peers/5", {}, 404),
        ("POST", "leave", {}, 422),
        ("DELETE", "peers/x", None, 400),
        ("DELETE", "peers/-1", None, 400),
        ("DELETE", "peers/" + "9" * 30, None, 400),
        ("POST", "trigger?force_activate=maybe", None, 400),
        ("POST", "trigger?peer=b", None, 400),
        ("POST", "trigger?peer=-1", None, 400),
        ("POST", "trigger?direction=up", None, 400),
        ("POST", "wake", {}, 422),
        ("POST", "wake", {"node_id": -1}, 422),
        ("POST", "clock", {}, 422),
        ("POST", "join", {}, 400),
        ("POST", "join", {"node_url": "nowhere"}, 400),
    ):
        reply = call(method, f"/sync/{path}", json=body)
        assert (reply.status_code, set(reply.json())) == (status, {"error", "code"}), (path, body)
    assert not any(isinstance(one, tuple | int) for one in member.asked), "nothing was set off"


def test_a_peer_may_leave(call: NodeClient, member: FakeMember) -> None:
    call("POST", "/sync/peers", json={"address": "http://b:1", "node_id": 9})
    token = call.here.mint(scope=SYNC_SCOPE)
    for body, removed in (
        ({"node_id": 9, "told": 8}, False),  # another node was meant
        ({"node_id": 9, "told": 7}, True),
        ({"node_id": 9}, False),
    ):
        reply = call("POST", "/sync/leave", json=body, token=token)
        assert (reply.status_code, reply.json()) == (200, {"removed": removed})
    assert member.peer_states == {}


def test_trigger_accepts_force_peer_and_direction(call: NodeClient, member: FakeMember) -> None:
    counts = dict.fromkeys(("peers_synced", "peers_failed", "peers_skipped"), 0)
    for query, asked in (
        ("", (False, None, False)),
        ("force_activate=true", (True, None, False)),
        ("peer=12&direction=push", (False, 12, True)),
    ):
        told = call.json("POST", f"/sync/trigger?{query}")
        assert told == {**counts, "results": [], "skipped": [], "forced_active": []}
        assert (member.asked.pop(), member.asked) == (asked, []), query


def test_wake_passes_on_the_peer_address_and_reports_whether_it_is_linked(
    call: NodeClient, member: FakeMember
) -> None:
    token = call.here.mint(scope=SYNC_SCOPE)
    reply = call("POST", "/sync/wake", json={"node_id": 9}, token=token)
    assert (reply.status_code, reply.json()) == (202, {"accepted": True, "linked": False})
    member.peer_states[9] = peer_state(9, "http://b", None)
    assert call.json("POST", "/sync/wake", json={"node_id": 9, "repair": True})["linked"] is True
    assert (member.asked, member.addresses) == ([9, -9], [None, None])
    for said, heard in (
        ("http://:6830", "http://127.0.0.1:6830"),
        ("https://:6830", "https://127.0.0.1:6830"),
        ("http://b.example:6830", "http://b.example:6830"),
        ("http://:x", None),
        ("nonsense", None),
        ("http://user@b.example", None),
    ):
        fields = {CALLER_URL_HEADER: said}
        call.json("POST", "/sync/wake", json={"node_id": 9}, token=token, headers=fields)
        assert member.addresses[-1] == heard, said


def test_clock_probe_returns_two_readings(common: NodeClient) -> None:
    token = common.here.mint(scope=SYNC_SCOPE)
    whole = common.json("POST", "/sync/clock", json={"t0": 5}, token=token)
    assert (whole["t0"], whole["node_id"]) == (5, 7)
    assert whole["database"] == common.repository.database_id
    assert 1_800_000_000_000 < whole["t1"] < whole["t2"]


# Joining
def audits(call: NodeClient) -> list[dict[str, Any]]:
    """Return the join audit records."""
    repository = call.repository
    with repository.view() as view:
        children = list(view.children("/.aeordb-system/join-audit", system=True))  # type: ignore[arg-type]
    contents = [child.version.content for child in children if child.version is not None]
    return [json.loads(b"".join(repository.read(content))) for content in contents]


def join(call: NodeClient, body: dict[str, Any] | None = None, **fields: Any) -> httpx.Response:
    body = {"node_url": "http://c:1"} if body is None else body
    return call("POST", "/sync/join", json=body, **fields)


def test_a_joining_node_is_given_the_key_and_becomes_a_peer(
    call: NodeClient, member: FakeMember
) -> None:
    # A sync token cannot join, and does not count.
    assert {join(call, token=call.here.mint(scope=SYNC_SCOPE)).status_code for _ in range(6)} == {
        403
    }
    reply = join(call, {"node_url": "http://c:1", "label": "C", "node_id": 99})
    told = reply.json()
    assert (reply.status_code, reply.headers["cache-control"]) == (200, "no-store")
    assert base64.b64decode(told["signing_key"]) == KEY.seed
    assert (told["responding_node_id"], told["new_peer_node_id"]) == (7, 99)
    [record] = audits(call)
    assert (record["address"], member.peer_states[99].address) == ("127.0.0.1", "http://c:1")
    assert (record["node_url"], record["label"], record["node_id"]) == ("http://c:1", "C", 99)
    assert call.read("/.aeordb-system/join-audit/") is None
    assert join(call).json()["new_peer_node_id"] > 0, "an AeorDB node joins without an id"


def test_joins_are_rate_limited_by_socket_address_not_by_headers(call: NodeClient) -> None:
    for number, status in enumerate([400] * 5 + [429]):
        claimed = dict.fromkeys(("X-Forwarded-For", "X-Real-IP"), f"10.0.0.{number}")
        reply = join(call, {}, headers=claimed)
        assert reply.status_code == status
    assert 0 < int(reply.headers["retry-after"]) <= 60
    elsewhere = client_of(call.here.app, "10.1.1.1")
    reply = call.run(elsewhere.post("/sync/join", json={}, headers=call.client.headers))
    assert reply.status_code == 400


def test_joins_are_limited_to_thirty_an_hour(call: NodeClient) -> None:
    for status in [400] * 30 + [429]:
        call.here.wait(61_000)
        assert (reply := join(call, {})).status_code == status
    assert 60 < int(reply.headers["retry-after"]) <= 3600


def test_without_auth_a_node_joins_through_localhost_without_a_token(start: Start) -> None:
    call = start(member=FakeMember(), is_auth_disabled=True)
    assert join(call, headers={"Host": "localhost"}, token="").status_code == 200
    assert join(call, token="").status_code == 403
