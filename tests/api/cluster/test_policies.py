"""/sync/policies: the policy of each folder."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.wire.status import BackupStatus
from tests.support.api.nodes import FakePeerConnections, NodeClient, Start

GONE = 6


@pytest.fixture
def call(start: Start) -> NodeClient:
    """Node 7, called "desk", in a cluster with node 8, "nas"; another "nas" was removed."""
    roster = SimpleNamespace(
        current_ids=AsyncMock(return_value=frozenset({7, 8})),
        removed_ids=AsyncMock(return_value={GONE}),
        facts=SimpleNamespace(
            all=lambda: {7: NodeMetadata("desk"), 8: NodeMetadata("nas", zone="attic")},
        ),
    )
    known = {7: "desk", 8: "nas", GONE: "nas"}
    member = SimpleNamespace(node_id=7, node_names=known.copy, roster=roster)
    member.connections = FakePeerConnections()
    return start(member=member)


def policies(call: NodeClient, field: str = "path") -> list[Any]:
    return [one[field] for one in call.json("GET", "/sync/policies")["items"]]


def set_policy(call: NodeClient, path: str, **body: Any) -> dict[str, Any]:
    return call.json("PUT", "/sync/policies", json={"path": path, **body})


def test_a_policy_is_made_changed_and_removed(call: NodeClient) -> None:
    unsaid = dict.fromkeys(("consistency", "conflicts", "copies", "zones", "keep_versions"))
    writers = {"writers": [7, 8], "writer_names": ["desk", "nas"]}
    said = {"path": "/photos/**", **writers, "warnings": []}
    assert set_policy(call, "/photos", writers=["nas", 7]) == unsaid | said
    made = set_policy(call, "photos/**", consistency=2, conflicts="global_lww")
    assert (made["consistency"], made["conflicts"], made["writers"]) == ("2", "newest", [7, 8])
    assert set_policy(call, "/photos/", writers=None) == {
        **made,
        "writers": None,
        "writer_names": None,
    }
    assert policies(call) == ["/photos/**"]
    removed = call.json("DELETE", "/sync/policies?path=/photos")
    assert removed == {"removed": True, "path": "/photos/**"}
    assert (policies(call), call.status("DELETE", "/sync/policies?path=/photos")) == ([], 404)


def test_invalid_policy_changes_nothing(call: NodeClient) -> None:
    for body in (
        {},
        {"path": "/photos/*.jpg", "conflicts": "newest"},
        {"conflicts": "oldest"},
        {"consistency": "most"},
        {"consistency": 1001},
        {"writers": ["nas2"]},
        {"writers": [9]},
        {"writer": ["nas"]},
        {"copies": 0},
        {"copies": "some"},
        {"zones": [""]},
    ):
        status = call.status("PUT", "/sync/policies", json={"path": "/photos", **body})
        assert status in {400, 422}, body
    assert policies(call) == []


def test_no_writers_mean_all_nodes_and_writers_nested_too_deeply_are_refused(
    call: NodeClient,
) -> None:
    assert set_policy(call, "/", writers=[])["writers"] == []
    for path, writers in (("/a", ["nas"]), ("/a/a", []), ("/a/a/a", ["nas"])):
        set_policy(call, path, writers=writers)
    assert call.status("PUT", "/sync/policies", json={"path": "/a/a/a/a", "writers": []}) == 400
    assert len(policies(call)) == 4


def test_placement_policy_warns_about_a_single_copy_or_an_unknown_zone(call: NodeClient) -> None:
    made = set_policy(call, "/films", copies=2, zones=["attic"])
    assert (made["copies"], made["zones"], made["warnings"]) == (2, ["attic"], [])
    assert "on one node only" in set_policy(call, "/films", copies="1")["warnings"][0]
    assert policies(call, "warnings") != [[]]
    made = set_policy(call, "/films", copies="all", zones=["attic", "cellar"])
    assert (made["copies"], ["cellar" in one for one in made["warnings"]]) == ("all", [True])
    made = set_policy(call, "/films", copies=None, zones=None)
    assert (made["copies"], made["zones"], made["warnings"]) == (None, None, [])


def test_removed_writer_is_distinguished_from_a_new_node_of_the_same_name(
    call: NodeClient,
) -> None:
    call.repository.policies.update("/old", {"writers": (GONE,)}).result()
    assert set_policy(call, "/new", writers=["nas"])["writers"] == [8]
    assert policies(call, "writer_names") == [["nas"], ["nas (removed)"]]


@pytest.mark.parametrize(("copies", "is_warned"), [(1, True), (2, False), ("all", False)])
def test_a_limit_that_keeps_files_from_a_backup_gets_a_warning(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, copies: int | str, *, is_warned: bool
) -> None:
    assert "backup" not in str(set_policy(call, "/films", copies=copies)["warnings"])
    backup = BackupStatus(last_success_at=1)
    monkeypatch.setattr(Node, "backup_status", AsyncMock(return_value=backup))
    assert ("backup" in str(set_policy(call, "/films", copies=copies)["warnings"])) == is_warned
