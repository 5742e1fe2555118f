"""A join can be repeated after an interruption at any point, and the node stays one member.

`tests/promises/test_power_cuts_start.py` interrupts the joining node at each of its first writes.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from tests.support.commands.processes import SOON
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeFailedError, NodeProcess, wait_until
from tests.support.processes.patches import patched


class JoinResponseDropper(Relay):
    """A relay that cuts all connections when a node responds to a join request."""

    def __init__(self, target: int) -> None:
        super().__init__(target)
        self.captured = bytearray()

    def _throttle(self, size: int, *, is_forward: bool) -> None:
        # The interim response precedes the admission, so it must pass.
        is_response = not is_forward and size > len(b"HTTP/1.1 100 Continue\r\n\r\n")
        if is_response and b"POST /sync/join" in (self.captured or b""):
            self.cut()


@pytest.fixture
def first(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "first", *SOON) as node:
        yield node


def killed_after(module: str, function: str) -> dict[str, str]:
    """Return the environment of a node that is killed when a coroutine function has returned."""
    return patched(
        f"import os, {module} as module",
        f"original = module.{function}",
        "async def run_and_die(*arguments):",
        "    await original(*arguments)",
        "    os.kill(os.getpid(), 9)",
        f"module.{function} = run_and_die",
    )


def lose_join_response(member: NodeProcess, data: Path) -> int:
    """Start a node that is admitted but gets no response; return the id of the new member."""
    before = {member.node_id, *member.members()}
    with JoinResponseDropper(member.port) as relay, pytest.raises(NodeFailedError) as failure:
        NodeProcess(data, *SOON, "--join", relay.url, "--join-token", member.key or "")
    [admitted_id] = member.members().keys() - before
    assert failure.value.code == Exit.JOIN_UNREACHABLE
    assert f"aeorsync cluster remove {admitted_id}" in failure.value.output
    return admitted_id


def assert_sound_cluster(*nodes: NodeProcess) -> None:
    """Check that exactly these nodes are members, are healthy and accept strong writes."""
    await_idle(*nodes)
    for node in nodes:
        members = [member for member in node.members().values() if not member["removed_at"]]
        assert {member["node_id"] for member in members} == {other.node_id for other in nodes}
        assert all(member["name"] for member in members)
        wait_until(lambda node=node: node.get("/sync/health")["healthy"])
        strong = {"X-Consistency": "strong"}
        node.request_json("PUT", f"/files/{node.node_id}", content=b"x", headers=strong)


def test_join_with_a_lost_response_can_be_repeated_through_another_member(
    tmp_path: Path, first: NodeProcess
) -> None:
    with first.start_peer(tmp_path / "second", *SOON) as second:
        await_idle(first, second)
        lose_join_response(first, tmp_path / "new")
        with second.start_peer(tmp_path / "new", *SOON) as new:
            wait_until(lambda: [peer["state"] for peer in first.peers()] == ["active"] * 2)
            assert_sound_cluster(first, second, new)


def test_refusal_of_a_repeated_join_keeps_the_admitted_id(
    tmp_path: Path, first: NodeProcess
) -> None:
    lose_join_response(first, tmp_path / "new")
    with pytest.raises(NodeFailedError) as refusal:
        NodeProcess(tmp_path / "new", "--join", first.url, "--join-token", "e.y.J")
    assert refusal.value.code == Exit.JOIN_REFUSED
    with first.start_peer(tmp_path / "new", *SOON) as new:
        assert_sound_cluster(first, new)


def test_node_that_ran_alone_after_an_interrupted_join_merges_as_the_same_member(
    tmp_path: Path, first: NodeProcess
) -> None:
    first.put("/theirs")
    lose_join_response(first, tmp_path / "new")
    with NodeProcess(tmp_path / "new", *SOON) as new:
        new.put("/ours")
        assert (new.paths(), new.peers()) == ({"/ours"}, [])
        new.restart(*SOON, *first.join_flags, "--merge")
        assert_sound_cluster(first, new)
        assert first.read("/ours") == b"/ours"


def test_join_is_repeated_with_a_new_id_if_the_admitted_one_was_removed(
    tmp_path: Path, first: NodeProcess
) -> None:
    admitted_id = lose_join_response(first, tmp_path / "new")
    first.request_json("DELETE", f"/sync/members/{admitted_id}")
    with first.start_peer(tmp_path / "new", *SOON) as new:
        assert_sound_cluster(first, new)


@pytest.mark.parametrize(
    ("module", "function"),
    [
        ("aeorsync.node.cluster.members.roster", "Roster.admit"),
        ("aeorsync.node.cluster.member", "Member.add_peer"),
        ("aeorsync.node.api.cluster.joining", "_write_join_record"),
    ],
    ids=["member", "connection", "audit"],
)
def test_join_can_be_repeated_after_the_admitting_node_was_killed(
    tmp_path: Path, module: str, function: str
) -> None:
    with NodeProcess(tmp_path / "first", *SOON, **killed_after(module, function)) as first:
        with pytest.raises(NodeFailedError):
            first.start_peer(tmp_path / "new", *SOON)
        first.kill()
        first.environment = {}
        first.start()
        with first.start_peer(tmp_path / "new", *SOON) as new:
            assert_sound_cluster(first, new)


def test_join_can_be_repeated_after_the_joining_node_was_killed_at_each_step(
    tmp_path: Path, first: NodeProcess
) -> None:
    steps = (
        ("aeorsync.remote.peer", "PeerClient.join"),
        ("aeorsync.node.cluster.acknowledgements.voters", "OwnVote.begin_joining"),
        ("aeorsync.node.cluster.members.roster", "Roster.admit"),
        ("aeorsync.node.cluster.member", "Member.add_peer"),
    )
    for step in steps:
        with pytest.raises(NodeFailedError) as failure:
            first.start_peer(tmp_path / "new", *SOON, **killed_after(*step))
        assert failure.value.code == -9
    with first.start_peer(tmp_path / "new", *SOON) as new:
        assert_sound_cluster(first, new)


def test_a_slowly_starting_node_is_not_complete_before_its_first_sync(
    tmp_path: Path, first: NodeProcess
) -> None:
    # A node checks its vote in the background when it starts. Here, it knows no member by then.
    late_check = patched(
        "import asyncio; from aeorsync.node.cluster.member import Member",
        "async def connect(member, *arguments, connect=Member.admit_and_connect):",
        "    check = asyncio.create_task(member.guarantees.vote.start_voting_if_ready())",
        "    await asyncio.wait([check], timeout=1)",
        "    return await connect(member, *arguments)",
        "Member.admit_and_connect = connect",
    )
    first.put("/plan.txt")
    with first.start_peer(tmp_path / "new", "--auto-sync", "off", **late_check) as new:
        assert new.get("/sync/status")["is_joining"]


def test_running_node_can_repeat_a_merge_whose_response_was_lost(
    tmp_path: Path, first: NodeProcess
) -> None:
    with NodeProcess(tmp_path / "new", *SOON) as new, JoinResponseDropper(first.port) as relay:
        new.put("/ours")
        lost = {"address": relay.url, "key": first.key, "merge": True}
        failure = new.request("POST", "/sync/joining", json=lost)
        assert failure.status_code == 503
        assert f"aeorsync cluster remove {new.node_id}" in failure.json()["error"]
        new.post("/sync/joining", address=first.url, key=first.key, merge=True)
        assert_sound_cluster(first, new)
        assert first.read("/ours") == b"/ours"


def test_join_with_an_unusable_address_adds_no_member(first: NodeProcess) -> None:
    for address, status in ((f"http://localhost:{first.port}", 409), ("nonsense", 400)):
        request = {"node_url": address, "node_id": 42}
        assert first.request("POST", "/sync/join", json=request).status_code == status
        assert 42 not in first.members()
