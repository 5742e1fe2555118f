"""Which nodes are registered as members, and which are refused."""

from types import SimpleNamespace

import httpx
import pytest

from aeorsync.core.auth.serials import Serial, format_serial, parse_serial
from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.wire.headers import CERTIFICATE_HEADER, FROM_HEADER, RUN_HEADER
from aeorsync.wire.sync import FRAMES_TYPE
from tests.api.diff_readers import read_frames
from tests.support.api.nodes import NodeClient, StandaloneMember


@pytest.fixture
def call(call: NodeClient) -> NodeClient:
    """A node whose fake member provides little more than the roster."""
    member = SimpleNamespace(
        node_id=7,
        roster=call.here.node.member.roster,
        absence=StandaloneMember.absence,
        connections=StandaloneMember.connections,
        upload_limit=None,
    )
    object.__setattr__(call.here.node, "member", member)
    return call


def call_as_node(
    call: NodeClient, fields: dict[str, str], path: str = "/sync/diff"
) -> httpx.Response:
    """Call as node 42, unless the fields say otherwise."""
    headers = {"Accept": FRAMES_TYPE, FROM_HEADER: "42", **fields}
    body = {} if path == "/sync/diff" else {"t0": 1, "node_id": 42}
    return call("POST", path, json=body, headers=headers, token=call.here.mint(scope=SYNC_SCOPE))


def test_diff_registers_the_caller_as_a_member_and_refuses_a_removed_node(
    call: NodeClient,
) -> None:
    roster = call.here.node.member.roster
    _, items, _ = read_frames(call_as_node(call, {}).content)
    assert any(key.endswith(b"members\x0042.json") for key, _ in items)
    assert call.run(roster.members()).keys() == {42, 7}
    call.run(roster.remove(42))
    for path in ("/sync/diff", "/sync/clock", "/sync/wake"):
        refused = call_as_node(call, {}, path)
        assert (refused.status_code, refused.json()["code"]) == (403, "REMOVED"), path
    assert call_as_node(call, {FROM_HEADER: "43"}).status_code == 200


def test_a_node_whose_certificate_was_revoked_is_refused_until_it_has_a_new_key(
    call: NodeClient,
) -> None:
    old, new = (format_serial(int(Serial(42, made, made))) for made in (100, 200))
    assert call_as_node(call, {CERTIFICATE_HEADER: old}).status_code == 200
    call.here.node.member.roster.revocations.add([parse_serial(old)])
    for refused in (call_as_node(call, {CERTIFICATE_HEADER: old}), call_as_node(call, {})):
        assert (refused.status_code, refused.json()["code"]) == (403, "REVOKED")
    assert (
        call_as_node(call, {CERTIFICATE_HEADER: new}).status_code
        == call_as_node(call, {}).status_code
        == 200
    )
    assert call_as_node(call, {CERTIFICATE_HEADER: "x"}).status_code == 400


def test_clone_of_a_running_node_is_refused(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.node.cluster.members.roster.LATE_REQUEST_GRACE_S", -1.0)
    replies = [call_as_node(call, {RUN_HEADER: run}) for run in ("a1", "b2", "a1", "b2", "a1")]
    assert [reply.status_code for reply in replies] == [200, 200, 200, 403, 200]
    assert replies[3].json()["code"] == "TWIN"
    for broken in ("", "x", "-1", "A1", "1" * 17, "0x1"):
        assert call_as_node(call, {RUN_HEADER: broken}).status_code == 400, broken
