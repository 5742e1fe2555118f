"""Clients ask for consistency by the same headers at every endpoint."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace
from typing import cast
from unittest.mock import AsyncMock

import pytest

from aeorsync.core.replication.cursors import Cursor, format_cursor
from aeorsync.node.api.request.consistency import read_consistency
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.cluster.acknowledgements.guarantees import ConsistencySettings
from aeorsync.node.storage.records.members import Members
from aeorsync.wire.peers import SyncAcknowledgement, VotingStatus
from tests.api.api_requests import assert_no_commits, put, status_and_code
from tests.support.api.nodes import NodeClient

QUORUM, READ = {"X-Consistency": "quorum"}, {"X-Read": "quorum"}
TOO_FEW = (503, "QUORUM_UNAVAILABLE")


@pytest.fixture
def call(call: NodeClient) -> NodeClient:
    """A client with a short acknowledgement timeout."""
    call.client.headers["X-Ack-Timeout"] = "0.05"
    return call


def acknowledge_all(call: NodeClient) -> None:
    """Acknowledge everything on this node on behalf of node 2."""
    cursor = format_cursor(Cursor(call.repository.epoch, call.repository.head.seq))
    taken = SyncAcknowledgement(cursor, standing=VotingStatus(members=[2, 3, 7]))
    call.run(call.here.node.member.guarantees.record_acknowledgement(2, taken))


@pytest.fixture
def stream(call: NodeClient) -> Iterator[ExitStack]:
    """The event stream of node 2. Node 3 is also a member, but is unreachable."""
    Members(call.repository).add_missing((2, 3, 7))
    with ExitStack() as stack:
        stack.enter_context(call.here.node.member.guarantees.positions.track_listener(2))
        acknowledge_all(call)
        yield stack


def test_single_node_is_a_quorum_and_reports_its_acknowledgement(call: NodeClient) -> None:
    assert put(call, "/a", **QUORUM).headers["x-acknowledged-by"] == "7"
    assert put(call, "/b?consistency=strong").headers["x-acknowledged-by"] == "7"
    assert "x-acknowledged-by" not in put(call, "/c").headers


def test_nothing_is_changed_or_read_when_too_few_nodes_can_be_reached(call: NodeClient) -> None:
    async def never() -> AsyncIterator[bytes]:
        pytest.fail("the body is read in vain")
        yield b""

    Members(call.repository).add_missing((2, 3, 7))
    for method, url, said in (
        ("PUT", "/files/a", {"content": never()}),
        ("POST", "/files/mkdir", {"json": {"path": "/d"}}),
        ("POST", "/files/copy", {"json": {"paths": ["/a"], "destination": "/d"}}),
        ("PUT", "/links/l", {"json": {"target": "/a"}}),
        ("POST", "/blobs/commit", {"json": {"folders": [{"path": "/d"}]}}),
        ("POST", "/versions/snapshots", {"json": {"name": "one"}}),
    ):
        with assert_no_commits(call):
            assert status_and_code(call(method, url, headers=QUORUM, **said)) == TOO_FEW, url
    assert status_and_code(call("GET", "/files/", headers=READ)) == TOO_FEW


def test_retry_after_504_writes_no_second_version_and_waits_for_a_quorum(
    call: NodeClient, stream: ExitStack
) -> None:
    fields = {"Idempotency-Key": "a", **QUORUM}
    write = partial(call, "PUT", "/files/a", content=b"1", headers=fields)
    reply = write()
    assert status_and_code(reply) == (504, "NOT_ACKNOWLEDGED")
    assert (reply.json()["acknowledged_by"], reply.json()["missing_nodes"]) == ([7], [2, 3])
    stream.close()  # node 2 is gone, but the retry is still accepted
    with assert_no_commits(call):
        assert write().status_code == 504
        acknowledge_all(call)
        reply = write()
    assert (reply.status_code, reply.headers["x-acknowledged-by"]) == (201, "2, 7")


@pytest.mark.usefixtures("stream")
def test_folder_policy_sets_consistency_and_a_request_can_override_it(call: NodeClient) -> None:
    call.json("PUT", "/sync/policies", json={"path": "/safe", "consistency": "quorum"})
    put(call, "/other")
    assert call.status("PUT", "/files/safe/a") == 504
    put(call, "/safe/b", x_consistency="eventual")
    body = {"folders": [{"path": "/other2"}, {"path": "/safe/d"}]}
    assert call.status("POST", "/blobs/commit", json=body) == 504


@pytest.mark.usefixtures("stream")
def test_quorum_read_shows_no_write_that_a_quorum_has_not_acknowledged(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def write_meanwhile(*_: object) -> None:
        await call.client.put("/files/a", content=b"1")

    # A local write arrives after the catch-up with all peers and before the read.
    monkeypatch.setattr(call.here.node.member.guarantees, "pull_from_majority", write_meanwhile)
    assert status_and_code(call("GET", "/files/a", headers=READ)) == TOO_FEW
    acknowledge_all(call)
    assert call("GET", "/files/a", headers=READ).text == "1"


async def test_cancelled_read_waits_for_no_other_node() -> None:
    guarantees = AsyncMock(settings=ConsistencySettings())
    request = SimpleNamespace(headers=READ, scope={"path_prefix": b""})
    node = SimpleNamespace(member=SimpleNamespace(guarantees=guarantees))
    with pytest.raises(asyncio.CancelledError):
        async with read_consistency(cast("Call", SimpleNamespace(request=request, node=node))):
            raise asyncio.CancelledError
    assert guarantees.pull_from_majority.await_count == 1
    assert guarantees.wait_for_majority.await_count == 0


def test_policies_can_be_changed_without_a_quorum(call: NodeClient) -> None:
    call.here.node.member.guarantees.settings = ConsistencySettings("quorum", 0.05)
    Members(call.repository).add_missing((2, 3, 7))
    assert call.status("POST", "/blobs/commit", json={"folders": [{"path": "/d"}]}) == 503
    call.json("PUT", "/sync/policies", json={"path": "/now", "consistency": "eventual"})
    put(call, "/now/a")
    assert call.status("PUT", "/files/a") == 503


def test_invalid_consistency_headers_are_rejected(still: NodeClient) -> None:
    times = [{**QUORUM, "X-Ack-Timeout": seconds} for seconds in ("0", "nan", "601")]
    for fields in ({"X-Consistency": "most"}, *times):
        assert still.status("PUT", "/files/new", headers=fields) == 400, fields
