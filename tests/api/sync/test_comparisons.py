"""POST /sync/nodes: tree nodes are served only to callers that may see the whole tree."""

import base64
from typing import Any

import msgspec
import pytest

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.hashing import node_id
from aeorsync.core.tree.nodes import EMPTY_ROOT, child_id, decode_node
from aeorsync.node.storage.tree import views as shelf_module
from aeorsync.node.storage.tree.views import MAX_PINNED_VIEWS, PinnedViews
from aeorsync.wire.framing import Kind
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from aeorsync.wire.tree_nodes import MAX_TREE_NODES, NodesHeader
from tests.api.blob_calls import frames_of
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put, put_many

IDS = {"Content-Type": IDS_TYPE}


def request_tree_nodes(call: NodeClient, *ids: str) -> dict[str, Any]:
    return call.json("POST", "/sync/nodes", json={"ids": ids, "include_system": True})


def test_response_has_the_roots_the_requested_nodes_and_the_missing_ids(call: NodeClient) -> None:
    put_many(call.repository, ["/a", "/gone"])
    call("DELETE", "/files/gone")
    head = call.repository.head
    roots = {
        "root_hash": head.root.hex(),
        "graves_hash": head.tombstone_root.hex(),
        "seq": head.seq,
    }
    assert request_tree_nodes(call) == {
        **roots,
        "node_id": head.node,
        "nodes": [],
        "missing": [],
        "more": False,
    }
    assert head.tombstone_root != EMPTY_ROOT
    told = request_tree_nodes(call, head.root.hex(), "ab" * 32)
    [node] = told["nodes"]
    body = base64.b64decode(node["data"])
    assert node["hash"] == head.root.hex() == node_id(body).hex()
    assert (b"a" in decode_node(body).keys, told["missing"]) == (True, ["ab" * 32])


def test_peers_receive_framed_responses(common: NodeClient) -> None:
    put(common.repository, "/a", b"x")
    root, peer = common.repository.head.root, common.here.mint(scope=SYNC_SCOPE)
    fields = {"Accept": FRAMES_TYPE, **IDS}
    reply = common("POST", "/sync/nodes", content=root + bytes(32), headers=fields, token=peer)
    header, entries, missing, end = frames_of(reply)
    told = msgspec.msgpack.decode(header.payload, type=NodesHeader)
    assert (told.node_id, told.database) == (7, common.repository.database_id)
    assert [node_id(body) for body in msgspec.msgpack.decode(entries.payload)] == [root]
    assert (missing.kind, missing.payload, end.kind) == (Kind.MISSING, bytes(32), Kind.END)


def test_root_sees_a_tree_only_by_asking_for_the_system_too(common: NodeClient) -> None:
    refusal = common("POST", "/sync/nodes", json={"ids": []})
    assert (refusal.status_code, "include_system" in refusal.json()["error"]) == (403, True)
    assert common.status("POST", "/sync/nodes", content=b"", headers=IDS) == 403


def test_bad_requests_are_refused(common: NodeClient) -> None:
    for ids, status in ((["zz"], 400), (7, 422), (["ab" * 32] * (MAX_TREE_NODES + 1), 400)):
        assert common.status("POST", "/sync/nodes", json={"ids": ids}) == status
    assert common.status("POST", "/sync/nodes", content=b"nonsense") == 400
    assert common.status("POST", "/sync/nodes", content=b"x" * 33, headers=IDS) == 400


def test_reported_tree_stays_readable_after_later_writes(call: NodeClient) -> None:
    put_many(call.repository, [f"/f{at}" for at in range(200)])
    told = request_tree_nodes(call)["root_hash"]
    for at in range(3):
        put(call.repository, f"/f{at}", b"y")
    [node] = request_tree_nodes(call, told)["nodes"]
    root = decode_node(base64.b64decode(node["data"]))
    below = [child_id(ref).hex() for ref in root.values] if root.level else []
    assert request_tree_nodes(call, *below)["missing"] == []


def test_pinned_trees_are_limited_in_number_and_expire(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing() -> set[bytes]:
        for _ in range(2):
            put(repository, "/a", seeded_uuid().bytes)
        return set(repository.trees.read_encoded_nodes(told, 1 << 20).missing)

    monkeypatch.setattr(shelf_module, "HOLD_S", 10.0)
    repository, shelf, told = call.repository, PinnedViews(call.here.node.wall.monotonic), []
    for at in range(MAX_PINNED_VIEWS + 2):
        put(repository, "/a", b"%d" % at)
        told.append(repository.head.root)
        shelf.put(repository.view())
        shelf.put(repository.view())
    assert missing() == set(told[:2])
    # A response ends at its size limit.
    left = [repository.trees.read_encoded_nodes(told[-2:], most).rest for most in (1, 1 << 20)]
    assert left == [told[-1:], []]
    call.here.wait(20_000)
    shelf.close_expired()
    assert missing() == set(told)
