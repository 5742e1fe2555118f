"""`X-Read` selects the node for a file with limited copies."""

import signal
from collections.abc import Iterator

import httpx
import pytest

from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, mesh, wait_until

FILE = "/data/file"
Nodes = tuple[NodeProcess, NodeProcess, NodeProcess]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """The owner of `FILE`, its other holder, and a node that does not store it."""
    with mesh(tmp_path_factory.mktemp("preferences")) as three:
        three[0].request_json("PUT", "/sync/policies", json={"path": "/data", "copies": 2})
        await_idle(*three)
        [partition] = three[0].get(f"/sync/placement?path={FILE}")["items"][0]["partitions"]
        by_id = {node.node_id: node for node in three}
        owner, holder = (by_id.pop(node_id) for node_id in partition["holders"])
        [other] = by_id.values()
        owner.put(FILE, b"first")
        owner.put("/everywhere", b"all")
        owner.request_json("PUT", "/links/shortcut", json={"target": FILE})
        await_idle(*three)
        yield owner, holder, other


def read(node: NodeProcess, preference: str, path: str = FILE, wait_s: int = 30) -> httpx.Response:
    headers = {"X-Read": preference, "X-Ack-Timeout": str(wait_s)}
    return node.request("GET", f"/files{path}", headers=headers)


def source(response: httpx.Response) -> int:
    assert response.status_code == 200, response.text
    return int(response.headers["X-Read-From"])


def test_each_preference_selects_its_node(nodes: Nodes) -> None:
    owner, holder, other = nodes
    for node in nodes:
        assert source(read(node, "Primary")) == owner.node_id
        assert source(read(node, "primary", "/shortcut")) == owner.node_id
        assert source(read(node, "ANY")) == node.node_id
    assert source(read(holder, "replica")) == holder.node_id
    assert source(read(other, "replica")) in {owner.node_id, holder.node_id}
    assert "X-Read-From" not in read(other, "local").headers
    assert read(other, "nearest").status_code == 400


def test_listings_and_files_that_all_nodes_store_are_read_locally(nodes: Nodes) -> None:
    for node in nodes:
        for path in ("/everywhere", "/data/", "/data"):
            assert source(read(node, "primary", path)) == node.node_id
        assert read(node, "primary", "/data/missing").status_code == 404


def test_primary_read_sees_what_the_owner_has_just_accepted(nodes: Nodes) -> None:
    owner, _, other = nodes
    for number in range(5):
        owner.put(FILE, b"%d" % number)
        assert read(other, "primary").content == b"%d" % number


def test_primary_read_is_refused_if_the_owner_may_not_send_the_file(nodes: Nodes) -> None:
    owner, holder, other = nodes
    member = f"/sync/members/{owner.node_id}"
    other.request_json("PATCH", member, json={"replica_only": True})
    try:
        assert read(other, "primary").status_code == 503
        assert source(read(other, "replica")) in {owner.node_id, holder.node_id}
    finally:
        other.request_json("PATCH", member, json={"replica_only": False})
        await_idle(*nodes)


def test_only_a_primary_read_fails_without_the_owner_and_only_for_a_key_that_may_read(
    nodes: Nodes,
) -> None:
    owner, holder, other = nodes
    rules = [{"/everywhere": "-r--l---"}, {"**": "--------"}]
    key = other.request_json("POST", "/auth/keys", json={"rules": rules})["key"]
    owner.put(FILE, b"last")
    await_idle(*nodes)
    wait_until(lambda: holder.get(f"/sync/placement?path={FILE}")["is_here"])
    owner.process.send_signal(signal.SIGSTOP)
    try:
        refused = read(other, "primary", wait_s=1)
        assert (refused.status_code, refused.json()["code"]) == (503, "SERVICE_UNAVAILABLE")
        assert str(owner.node_id) in refused.json()["error"]
        limited = {"X-Read": "primary", "Authorization": f"Bearer {key}"}
        for path in (FILE, "/shortcut"):
            assert other.request("GET", f"/files{path}", headers=limited).status_code == 404
        assert source(read(other, "replica", wait_s=8)) == holder.node_id
        assert read(other, "any").content == b"last"
    finally:
        owner.process.send_signal(signal.SIGCONT)
    wait_until(lambda: read(other, "primary").is_success)
