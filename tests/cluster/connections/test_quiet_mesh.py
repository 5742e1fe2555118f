"""A mesh of complete nodes is quiet when idle, and still delivers every change soon."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import permutations
from random import Random
from typing import Any

import pytest

from aeorsync.core.paths import parse, to_key
from aeorsync.core.replication.cursors import parse_cursor
from aeorsync.node.cluster.connections import peer_trees
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.wire.peers import PeerSettings
from tests.support.timing.virtual_loop import Loop
from tools.simulation.acts import commit
from tools.simulation.running import run_complete_nodes
from tools.simulation.small import Schedule
from tools.simulation.steps import STEPS
from tools.simulation.whole import Whole

pytestmark = pytest.mark.usefixtures("real_time")  # the simulation has its own virtual time
MONTH_S = 30 * 86_400
DIFF, CYCLES, OFFER = "/sync/diff", "/sync/cycles", "/sync/offer"


class Mesh(Whole):
    """Nodes 1, 2, 3, ..., and their requests by (caller, server, path)."""

    def __init__(self, size: int, loop: Loop, chance: Random) -> None:
        super().__init__(Schedule(0, size, (), "whole", retention_s=MONTH_S), loop, chance)
        self.requests: Counter[tuple[int, int, str]] = Counter()
        self.network.watch = self._count_request

    def _count_request(self, caller: int, server: int, scope: dict[str, Any]) -> None:
        self.requests[caller, server, scope["path"]] += 1

    async def connect_all(self) -> None:
        for node in self.nodes:
            self.restart(node)
            await self.begin(node)
        for caller, server in permutations(range(len(self.nodes)), 2):
            await self.set_link(caller, server, PeerSettings())
        await self.settle()

    async def settle(self) -> None:
        """Wait for a heartbeat and a sync interval, and forget the requests so far."""
        await asyncio.sleep(50)
        self.requests.clear()

    async def change(self, node_id: int, peer_id: int, **settings: Any) -> None:
        await self.set_link(node_id - 1, peer_id - 1, PeerSettings(**settings))

    async def put(self, node_id: int, path: str) -> None:
        await STEPS["put"](self, node_id - 1, path, 1)

    def member(self, node_id: int) -> Member:
        return self.lives[node_id].member

    def has(self, node_id: int, path: str) -> bool:
        return self.nodes[node_id - 1].entry(to_key(parse(path))) is not None

    def pairs(self, path: str) -> set[tuple[int, int]]:
        """Return the callers and servers of the requests for a path."""
        return {(caller, server) for caller, server, asked in self.requests if asked == path}

    def disk_writes(self) -> int:
        history_writes = sum(live.history_writes for live in self.lives.values() if live)
        return history_writes + sum(node.disk.operations for node in self.nodes)


def run_mesh(size: int, story: Callable[[Mesh], Awaitable[None]]) -> None:
    async def connected(mesh: Mesh) -> None:
        await mesh.connect_all()
        await story(mesh)

    run_complete_nodes(0, partial(Mesh, size), connected)


@pytest.mark.parametrize(
    "settings",
    [{}, {"sync_paths": ["/public/**"]}, {"direction": "push"}, {"direction": "pull"}],
    ids=str,
)
def test_idle_mesh_writes_pulls_and_acknowledges_nothing_across_stream_renewals(
    settings: dict[str, Any],
) -> None:
    async def story(mesh: Mesh) -> None:
        await mesh.change(3, 1, **settings)
        await mesh.change(3, 2, **settings)
        for node_id in (1, 2, 3):
            await mesh.put(node_id, f"/{node_id}")
        await asyncio.sleep(60)  # trees that stay different may be compared once
        await mesh.settle()
        writes = mesh.disk_writes()
        await asyncio.sleep(320)
        assert mesh.disk_writes() == writes
        assert {path for _, _, path in mesh.requests} == {"/sync/clock", "/sync/events"}
        now_ms = mesh.nodes[0].clock.now_ms()
        for peer in mesh.member(1).peers():
            assert peer.behind_since is None
            assert now_ms - peer.last_sync_at <= 31_000

    run_mesh(3, story)


def test_write_is_pulled_from_and_acknowledged_to_its_origin_only() -> None:
    async def story(mesh: Mesh) -> None:
        await mesh.put(1, "/a")
        await asyncio.sleep(1)
        assert all(mesh.has(node_id, "/a") for node_id in (2, 3, 4))
        await asyncio.sleep(160)  # including a renewal of all streams
        assert mesh.pairs(DIFF) == mesh.pairs(CYCLES) == {(2, 1), (3, 1), (4, 1)}
        lags = [mesh.member(2).guarantees.peer_lag(node_id) for node_id in (1, 3, 4)]
        assert [lag.queue_size for lag in lags] == [0, 0, 0]

    run_mesh(4, story)


def test_quorum_read_gets_the_positions_that_were_not_reported() -> None:
    async def story(mesh: Mesh) -> None:
        await mesh.put(1, "/a")
        await mesh.settle()
        read = mesh.member(2).guarantees.wait_for_majority(None, 1)
        await mesh.as_node(mesh.lives[2].place, read)

    run_mesh(3, story)


def test_change_of_an_origin_that_fails_halfway_reaches_the_others() -> None:
    async def story(mesh: Mesh) -> None:
        mesh.network.cuts.add((1, 3))
        await mesh.put(1, "/a")
        await asyncio.sleep(0.5)
        assert (mesh.has(2, "/a"), mesh.has(3, "/a")) == (True, False)
        mesh.kill(mesh.nodes[0])
        await asyncio.sleep(21)
        assert mesh.has(3, "/a")

    run_mesh(3, story)


def test_changes_of_a_lost_source_are_announced_by_the_other_peers() -> None:
    async def story(mesh: Mesh) -> None:
        await mesh.change(3, 1, enabled=False)
        await asyncio.sleep(2)
        for path in ("/a", "/b", "/c"):
            await mesh.put(1, path)
            await asyncio.sleep(1)
            assert mesh.has(3, path)

    run_mesh(3, story)


def test_large_file_comes_from_a_peer_soon_if_the_line_to_its_origin_is_slow() -> None:
    async def story(mesh: Mesh) -> None:
        await mesh.change(3, 1, bandwidth_limit=10)
        # The writes fall at different times between heartbeats.
        for path in ("/a", "/b", "/c"):
            origin = mesh.nodes[0]
            file = FileState(mesh.take_in(origin, Random(path).randbytes(1_000_000)), "text/plain")
            commit(origin, partial(put_file, path=parse(path), file=file))
            await asyncio.sleep(12)
            assert mesh.has(3, path)

    run_mesh(3, story)


def test_peer_that_can_no_longer_connect_is_pushed_to() -> None:
    async def story(mesh: Mesh) -> None:
        await mesh.as_member(mesh.nodes[1], lambda node: node.connections.remove_by_node_id(1))
        await mesh.put(1, "/a")
        await asyncio.sleep(35)
        assert mesh.has(2, "/a")
        assert mesh.pairs(OFFER) == {(1, 2)}

    run_mesh(2, story)


def test_adopted_cursor_is_stored_and_acknowledged_after_many_changes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(peer_trees, "MAX_UNSTORED_CHANGES", 5)

    async def story(mesh: Mesh) -> None:
        for number in range(5):
            await mesh.put(1, f"/{number}")
        await asyncio.sleep(50)
        record = mesh.member(3).connections.by_node_id(2).record
        stored = PeerConnectionStore(mesh.nodes[2].repository).pull_position(record)
        seq = mesh.nodes[1].repository.head.seq
        assert parse_cursor(stored.cursor).seq == seq
        assert mesh.member(2).guarantees.positions.for_node(3).seq == seq
        assert (3, 2) not in mesh.pairs(DIFF)

    run_mesh(3, story)


def test_returning_node_lists_its_missed_changes_from_three_peers() -> None:
    async def story(mesh: Mesh) -> None:
        returning = mesh.nodes[5]
        mesh.kill(returning)
        for number in range(60):
            await mesh.put(1, f"/{number}")
        await asyncio.sleep(2)
        traffic = mesh.network.lines.traffic
        traffic.clear()
        await mesh.revive(returning)
        await asyncio.sleep(10)
        assert returning.repository.head.root == mesh.nodes[0].repository.head.root
        # An entry has more than 100 bytes.
        listed = [traffic[peer_id, 6, DIFF] > 60 * 100 for peer_id in range(1, 6)]
        assert 1 <= sum(listed) <= 3

    run_mesh(6, story)
