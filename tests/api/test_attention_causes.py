"""A cause that arises long after a command has warned of it appears in the attention list."""

import shlex
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from aeorsync.node.api.state.backups import BackupMonitor
from aeorsync.node.storage.backup.state import BackupState, write_state
from aeorsync.node.storage.maintenance import eviction
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.wire.members import Return
from aeorsync.wire.peer_states import SrvState
from aeorsync.wire.port_mapping import PortMappingStatus
from aeorsync.wire.status import ExposedKey
from tests.support.api.nodes import NodeClient, Start
from tests.support.timing.clock import FakeClock

DESK, NAS, ATTIC = 7, 8, 9
ZONES = {DESK: None, NAS: "cellar", ATTIC: "attic"}


def attention(call: NodeClient) -> dict[str, dict[str, Any]]:
    """Return the entries by the part of their ids that names the cause."""
    return {one["id"].partition(":")[0]: one for one in call.json("GET", "/attention")["items"]}


def set_members(call: NodeClient, monkeypatch: pytest.MonkeyPatch, *node_ids: int) -> None:
    roster = call.here.node.member.roster
    metadata = {node_id: NodeMetadata(None, zone=zone) for node_id, zone in ZONES.items()}
    monkeypatch.setattr(roster, "current_ids", AsyncMock(return_value=frozenset(node_ids)))
    monkeypatch.setattr(roster.facts, "all", lambda: metadata)


@pytest.mark.parametrize(
    ("policy", "cause"),
    [
        ({"writers": (ATTIC,)}, "policy-writers"),
        ({"copies": 3}, "policy-copies"),
        ({"copies": 2, "zones": ("attic", "cellar")}, "policy-zones"),
    ],
)
def test_a_policy_is_listed_once_the_node_that_it_needs_is_removed(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, policy: dict[str, object], cause: str
) -> None:
    set_members(call, monkeypatch, DESK, NAS, ATTIC)
    call.repository.policies.update("/a b", policy).result()
    call.repository.policies.update("/a b/inherits", {"conflicts": "merge"}).result()
    assert attention(call) == {}
    set_members(call, monkeypatch, DESK, NAS)
    (entry,) = call.json("GET", "/attention")["items"]
    assert entry["id"].startswith(f"{cause}:")
    assert shlex.split(entry["command"])[:4] == ["aeorsync", "policies", "set", "/a b"]
    call.repository.policies.remove("/a b").result()
    assert attention(call) == {}


def test_the_command_for_too_many_copies_counts_only_the_nodes_in_the_zones(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_members(call, monkeypatch, DESK, NAS, ATTIC)
    call.repository.policies.update("/films", {"copies": 2}).result()
    call.repository.policies.update("/films/old", {"zones": ("attic",)}).result()
    command = attention(call)["policy-copies"]["command"]
    assert command == "aeorsync policies set /films/old --copies 1"


@pytest.mark.parametrize(
    "policy", [{"copies": 1}, {"copies": "all"}, {"writers": ()}, {"writers": (NAS, ATTIC)}]
)
def test_a_policy_that_the_cluster_can_follow_needs_no_attention(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, policy: dict[str, object]
) -> None:
    set_members(call, monkeypatch, DESK, NAS)
    call.repository.policies.update("/films", policy).result()
    assert attention(call) == {}


def test_a_stored_key_is_listed_only_while_it_opens_the_cluster(call: NodeClient) -> None:
    scanner = call.here.node.files.exposed_keys
    scanner.found = (ExposedKey("/notes/root.key", None, is_valid=True, is_deleted=True),)
    assert "/notes/root.key" in attention(call)["key-exposed"]["text"]
    scanner.found = (ExposedKey("/notes/root.key", None, is_valid=False, is_deleted=False),)
    assert attention(call) == {}


def test_a_node_that_is_rejected_or_waits_for_a_decision_is_listed(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    member = call.here.node.member
    monkeypatch.setattr(member, "rejection", SimpleNamespace(reason="this node was removed"))
    monkeypatch.setattr(member.absence, "pending_check", lambda: Return(0, 1, ("/old.txt",)))
    entries = attention(call)
    assert entries["shut-out"]["text"] == "This node was removed"
    assert "aeorsync peers decide keep" in entries["long-absence"]["text"]


@pytest.mark.parametrize(
    ("attribute", "value", "cause"),
    [("is_rejecting_writes", True, "disk-failing"), ("copy_warning", "a copy", "bucket-shared")],
)
def test_a_store_that_has_stopped_writing_or_removing_is_listed(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, attribute: str, value: object, cause: str
) -> None:
    with monkeypatch.context() as patches:
        patches.setattr(type(call.repository.store), attribute, value)
        assert list(attention(call)) == [cause]
    assert attention(call) == {}


def test_old_versions_are_listed_only_while_they_block_uploads(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_ms = call.here.node.wall.now_ms()
    report = eviction._EvictionReport(evicted=3, evicted_at=now_ms, blocking=2, blocking_at=now_ms)
    eviction._REPORT.write(call.repository, report)
    disk_space = call.repository.store.disk_space
    monkeypatch.setattr(disk_space, "available_bytes", lambda: 0)
    assert "2 protected old versions" in attention(call)["versions-fill-disk"]["text"]
    monkeypatch.setattr(disk_space, "available_bytes", disk_space.total)
    assert attention(call) == {}


def test_an_unreadable_policy_is_listed(call: NodeClient) -> None:
    call.repository.policies.unreadable = ("record.json",)
    assert list(attention(call)) == ["policy-unreadable"]


@pytest.mark.parametrize("failure", [None, "It did not respond."])
def test_a_feature_that_was_turned_on_is_listed_while_it_fails(
    start: Start, tmp_path: Path, failure: str | None
) -> None:
    state = "no-router" if failure else "mapped"
    mapping = PortMappingStatus(enabled=True, state=state, reason=failure)
    call = start(
        tmp_path / "node",
        port_mapper=SimpleNamespace(status=mapping),
        srv_peers=SimpleNamespace(state=SrvState("_aeorsync._tcp.example", error=failure)),
        search=SimpleNamespace(problem=failure),
    )
    expected = ["port-mapping", "peer-discovery", "search-stopped"] if failure else []
    assert list(attention(call)) == expected


def test_the_answer_admits_that_an_accepted_partial_backup_lacks_files(
    start: Start, tmp_path: Path
) -> None:
    clock = FakeClock(1_800_000_000_000)
    state = BackupState("usb", good_ms=clock.now_ms(), lacking_files=7, allows_partial=True)
    write_state(tmp_path, state)
    call = start(tmp_path / "node", wall=clock, backups=BackupMonitor(tmp_path, clock))
    assert attention(call) == {}
    assert "that backup lacks 7 files" in call("GET", "/sync/safety").text
