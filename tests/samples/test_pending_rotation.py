"""A rotation that a release has begun is completed, and the node that was away accepts it."""

import json
from contextlib import suppress

import httpx

from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.storage.samples import Sample, of_kind

pytestmark = of_kind("rotation")


def test_a_pending_rotation_is_completed_and_a_known_node_accepts_it(sample: Sample) -> None:
    for name in ("node/rotation.json", "away/node-keys.json"):
        assert json.loads((sample.path / name).read_text())["format"] == 1
    old_key, new_key = sample.facts["old_key"], sample.facts["key"]

    def has_new_key() -> bool:
        with suppress(httpx.TransportError):  # the node restarts
            return away.request("GET", "/files/", new_key).is_success
        return False

    with NodeProcess(sample.node) as node, NodeProcess(sample.path / "away") as away:
        node.key, away.key = new_key, old_key
        # Both nodes have new ports, so the test carries the notice. A node accepts it only if
        # its node-keys.json has the key of the sender.
        old_cluster = away.get("/sync/status")["cluster"]
        notice = node.post("/system/rotations", cluster=old_cluster)["notice"]
        away.post("/system/rotations", notice=notice)
        wait_until(has_new_key)
        away.key = new_key
        for each in (node, away):
            assert each.read("/plan.txt") == b"leave on Friday\n"
            assert each.request("GET", "/files/", old_key).status_code == 401
            removed = [member for member in each.members().values() if member["removed_at"]]
            assert [member["name"] for member in removed] == ["lost"]
            assert not (each.data / "rotation.json").exists()
