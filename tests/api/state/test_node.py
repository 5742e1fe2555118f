"""A node's resources are created once, whichever revisions of its tree are requested."""

from tests.api.api_requests import put, snapshot
from tests.support.api.nodes import NodeClient


def test_reading_a_snapshot_or_fork_leaks_no_listeners(call: NodeClient) -> None:
    put(call, "/a", b"a")
    snapshot(call, "old")
    assert call.status("POST", "/versions/forks", json={"name": "draft"}) == 201
    writer = call.repository._writer
    listeners = list(writer._listeners)
    for revision in ("snapshot=old", "fork=draft"):
        assert call.read(f"/a?{revision}") == b"a"
    assert writer._listeners == listeners
