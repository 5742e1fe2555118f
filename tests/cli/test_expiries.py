"""``aeorsync status`` announces an expiry 30 days ahead."""

import json

from aeorsync import Client
from tests.support.commands.processes import Run, environment, node, run
from tests.support.nodes.processes import NodeProcess

__all__ = ["environment", "node", "run"]


def test_status_names_what_expires_within_30_days(run: Run, node: NodeProcess) -> None:
    with Client(node.url, node.key) as client:
        client.put("/trip/plan", b"Rome")
    node.post("/auth/keys", label="later", expires_in_days=31)
    node.post("/auth/keys", public_link={"path": "/trip"})
    assert b"expires" not in run("status").stdout
    node.post("/auth/keys", label="backup", expires_in_days=29)
    node.post("/system/users", username="bob")
    node.post("/auth/shares", path="/trip", person="bob", expires_in_days=3)
    assert b"the key backup" in run("status").stdout
    expiring = json.loads(run("status", "--json").stdout)["expiring"]
    assert [item["name"] for item in expiring] == ["/trip, shared with bob", "the key backup"]
