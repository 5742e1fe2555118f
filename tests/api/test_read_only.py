"""A read-only node rejects file changes from clients and serves all other requests."""

from unittest.mock import AsyncMock

import pytest

from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import files, memory_repository, pull, put

WHY = "this node rejects changes from clients"


@pytest.fixture
def call(call: NodeClient) -> NodeClient:
    """A read-only node with files and a conflict."""
    for path, data in (("/a", b"a"), ("/d/b", b"b"), ("/c", b"1"), ("/c", b"2")):
        put(call.repository, path, data, base=())
    call.here.node.member.write_rejection_reason = AsyncMock(return_value=WHY)
    return call


def test_every_change_of_a_file_is_refused_with_the_reason(call: NodeClient) -> None:
    before = files(call.repository)
    for method, url, body in (
        ("PUT", "/files/new", "1"),
        ("PUT", "/files/a", "1"),
        ("DELETE", "/files/a", None),
        ("DELETE", "/files/d?recursive=true", None),
        ("PATCH", "/files/a", {"to": "/e"}),
        ("POST", "/files/mkdir", {"path": "/new"}),
        ("POST", "/files/copy", {"paths": ["/a"], "destination": "/d"}),
        ("POST", "/files/batch", {"changes": [{"op": "delete", "path": "/a"}]}),
        ("PUT", "/links/l", {"target": "a"}),
        ("POST", "/sync/conflicts", {"pick": "winner", "paths": ["/c"]}),
        ("POST", "/sync/conflicts/c", {"pick": "loser"}),
        ("POST", "/blobs/commit", {"deletes": [{"path": "/a"}]}),
    ):
        reply = call(method, url, json=body)
        assert (reply.status_code, reply.json()["code"]) == (403, "READ_ONLY"), url
        assert (reply.json()["error"], files(call.repository)) == (WHY, before), url


def test_keys_snapshots_and_replication_work_but_a_restore_is_refused(call: NodeClient) -> None:
    assert call.status("POST", "/auth/keys", json={"label": "new"}) == 201
    assert call.status("POST", "/versions/snapshots", json={"name": "s"}) == 201
    other = memory_repository(8)
    put(other, "/theirs", b"2")
    pull(call.repository, other)
    other.close()
    assert call.status("POST", "/versions/restore", json={"name": "s"}) == 403
    assert call.read("/theirs") == b"2"
