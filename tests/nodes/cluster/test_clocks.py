"""Nodes whose clock is wrong for a while and is then corrected."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair, root_of, wait_until
from tests.support.timing.clock import skewed

DAY = 86_400


@contextmanager
def another_time(node: NodeProcess, seconds: int) -> Iterator[None]:
    """Run a node with its clock offset by ``seconds``."""
    node.stop()
    before, node.environment = node.environment, {**node.environment, **skewed(seconds)}
    node.start()
    yield
    node.stop()
    node.environment = before
    node.start()


@pytest.mark.parametrize("days", [40, -40])
def test_changes_made_while_a_clock_was_wrong_reach_all_nodes(tmp_path: Path, days: int) -> None:
    with pair(tmp_path) as (a, b):
        for name in ("edited", "deleted", "moved"):
            a.put(f"/{name}", b"before")
        await_idle(a, b)
        with another_time(a, days * DAY):
            a.put("/new")
            a.put("/edited", b"during")
            a.delete("/deleted")
            a.request_json("PATCH", "/files/moved", json={"to": "/there"})
        a.put("/last", b"after")
        wait_until(lambda: root_of(a) == root_of(b), 15)
        assert b.paths() == {"/new", "/edited", "/there", "/last"}
        assert b.read("/edited") == b"during"
        assert b.get("/sync/conflicts")["items"] == []


def test_clock_far_ahead_does_not_expire_keys_or_snapshots(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        made = node.request("POST", "/auth/keys", json={"label": "guest", "expires_in_days": 7})
        key = made.raise_for_status().json()
        node.request("PUT", "/system/lifecycle", json={"snapshot_retention": {"manual_months": 1}})
        node.put("/a", b"a")
        node.post("/versions/snapshots", name="mine")
        with another_time(node, 400 * DAY), node.client() as client:
            cleaned = client.post("/system/tasks/cleanup").raise_for_status().json()
            assert (cleaned["keys_cleaned"], cleaned["snapshots_pruned"]) == (0, 0)
        assert key["key_id"] in node.request("GET", "/auth/keys").text
        assert "mine" in node.request("GET", "/versions/snapshots").text


def test_root_key_created_before_the_clock_was_set_stays_valid(
    tmp_path: Path,
) -> None:
    with NodeProcess(tmp_path / "node", **skewed(-56 * 365 * DAY)) as node:
        node.stop()
        node.environment = {}
        node.start()
        node.put("/a", b"a")
