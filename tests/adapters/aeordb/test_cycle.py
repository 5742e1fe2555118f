"""For any order of changes on both sides, the nodes converge and lose nothing."""

import base64
from collections.abc import Callable, Sequence
from itertools import cycle
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import patch

import msgspec
import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st

from aeorsync.core.versions import Kind
from aeorsync.node.adapters.aeordb.cycle import DEFER_MS, AeordbContext, run_aeordb_cycle
from aeorsync.node.adapters.aeordb.peers import AeordbPeers
from aeorsync.node.adapters.aeordb.remote import AeordbDiff
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore
from aeorsync.node.adapters.aeordb.states import parse_token
from aeorsync.node.cluster.feed import ReaderFilter
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.runtime.clock import WallClock
from tests.support.aeordb.fake_node import AeorDB
from tests.support.cluster.cycles import remove
from tests.support.storage.repositories import entry_at, files, get, memory_repository, put
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import run

pytestmark = pytest.mark.usefixtures("virtual_time")
PATHS = ("/a", "/b", "/d/c")
LINK = PeerConnectionRecord(id=5, address="http://x")


class World:
    """An aeorsync node and a simulated AeorDB node that sync in turns, without sockets."""

    def __init__(self) -> None:
        self.ours = memory_repository()
        self.theirs = AeorDB()
        self.book = AeordbStateStore()
        self.cursor: str | None = None
        self.now = 0
        self.written = 0

    async def diff(
        self, since: str | None, _current: str, paths: Sequence[str] | None = None
    ) -> AeordbDiff:
        answer = self.theirs.diff(since, is_peer=True)
        if paths is not None:
            for items in answer["changes"].values():
                items[:] = [item for item in items if item["path"] in paths]
        return msgspec.convert(answer, AeordbDiff)

    async def chunks(self, ids: Sequence[bytes]) -> dict[bytes, bytes]:
        return {name: self.theirs.chunks[name.hex()] for name in ids}

    def look(self) -> CycleReport:
        """Let the aeorsync node pull."""
        self.now += 1
        remote = cast("Any", self)
        return run(
            run_aeordb_cycle(AeordbContext(self.ours, self.book, remote, LINK, "1", self.now))
        )

    def tick(self, *, is_cut_off: bool = False) -> int:
        """Let the AeorDB node pull. If it is cut off, it does not save its new cursor."""
        token = None if self.cursor is None else parse_token(self.cursor)
        self.book.record_acknowledgement(LINK.id, 0 if token is None else token.turn)
        self.look()
        wall = cast("WallClock", SimpleNamespace(now_ms=lambda: self.now))
        peers = AeordbPeers(self.ours, self.book, bytes(32), wall)
        reply = peers.read_page(LINK.id, self.cursor, ReaderFilter(includes_tombstones=True))
        told = msgspec.to_builtins(reply)
        found = self.ours.stored_chunks([bytes.fromhex(x) for x in told["chunk_hashes_needed"]])
        plain = [(c.id.hex(), bytes(self.ours.plain_chunk(c.id))) for c in found]
        data = [{"hash": name, "data": base64.b64encode(body)} for name, body in plain]
        self.theirs._store_received_chunks(data)
        self.theirs._apply(told["changes"])
        if not is_cut_off:
            self.cursor = reply.root_hash
        return sum(map(len, (value for value in told["changes"].values())))

    def do(self, what: str, path: str) -> None:
        self.written += 1
        text = b"%d" % self.written
        is_here, is_there = get(self.ours, path) is not None, path in self.theirs.tree
        deeds: dict[str, Callable[[], object]] = {
            "put here": lambda: put(self.ours, path, text),
            "put there": lambda: self.theirs.put(path, text),
            "delete here": lambda: remove(self.ours, path) if is_here else None,
            "delete there": lambda: self.theirs.delete(path) if is_there else None,
            "look": self.look,
            "tick": self.tick,
            "tick, cut off": lambda: self.tick(is_cut_off=True),
            "collect": self.theirs.collect_garbage,
        }
        deeds[what]()

    def settle(self) -> None:
        for _ in range(4):
            self.look()
            self.tick()


ACTIONS = ("put here", "put there", "delete here", "delete there", "look", "tick", "tick, cut off")


# An AeorDB node whose garbage collection made our cursor unknown, and that has nothing left of
# what we saw there, cannot be told from one that only added files: then a deletion is missed
# (docs/reference/protocol/aeordb.md). So collections are in the examples by hand only.
@settings(max_examples=30)
@example(
    [
        ("put here", "/a"),
        ("put there", "/b"),
        ("tick", "/a"),
        ("collect", "/a"),
        ("delete there", "/b"),
    ]
)
@given(st.lists(st.tuples(st.sampled_from(ACTIONS), st.sampled_from(PATHS)), max_size=14))
def test_nodes_converge_and_then_stay_idle(deeds: list[tuple[str, str]]) -> None:
    world = World()
    with patch.object(
        AeordbStateStore, "delete_peer", autospec=True, side_effect=AeordbStateStore.delete_peer
    ) as lost:
        for what, path in deeds:
            world.do(what, path)
        world.settle()
    # Nothing is deleted locally if the peer seems to have lost its data, even if it meant to
    # delete.
    assume(not lost.called)
    assert files(world.ours) == world.theirs.files()
    seq, head = world.ours.head.seq, world.theirs.head
    assert world.look().changed == 0
    world.tick()  # deletions may be resent, which changes nothing
    assert (world.ours.head.seq, world.theirs.head) == (seq, head)


@pytest.mark.parametrize("here", ["put here", "delete here"])
@pytest.mark.parametrize("there", ["put there", "delete there"])
@pytest.mark.parametrize("then", ["look", "tick", "tick, cut off"])
def test_concurrent_changes_on_both_sides_are_all_kept(here: str, there: str, then: str) -> None:
    world = World()
    put(world.ours, "/a", b"base")
    world.settle()
    for what in (here, there, then):
        world.do(what, "/a")
    world.settle()
    entry = entry_at(world.ours, "/a")
    assert entry is not None
    if here.startswith("delete") and there.startswith("delete"):
        assert get(world.ours, "/a") is None
    else:
        assert len(entry.versions) == 2
        kept = [v for v in entry.versions if v.kind == Kind.FILE and not v.deleted]
        assert len(kept) == here.startswith("put") + there.startswith("put")


def test_only_reported_states_count_after_a_restore_from_an_older_copy() -> None:
    world = World()
    world.theirs.put("/a", b"theirs")
    world.settle()
    world.ours = memory_repository()
    world.look()
    assert files(world.ours) == {"/a": b"theirs"}


PUTS = ("put here", "put there")
DELETIONS = ("delete here", "delete there", "delete there, and collect")
TURNS = [deed for first in PUTS for then in DELETIONS for deed in (first, then)]
TURNS += [deed for first in PUTS for then in PUTS for deed in (first, then)]
TURNS += [deed for first in DELETIONS for deed in (first, "put here", first, "put there")]
"""A sequence in which each action follows every action after which it has an effect."""


@pytest.mark.parametrize("paths", [PATHS[:1], PATHS], ids=["one path", "by turns"])
def test_sequential_changes_replicate_without_conflicts(
    paths: Sequence[str],
) -> None:
    world = World()
    # If all its files were deleted, the peer would be treated as having lost its data.
    world.theirs.put("/kept", b"kept")
    world.settle()
    expected = {"/kept": b"kept"}
    for turn, (what, path) in enumerate(zip(TURNS, cycle(paths))):
        deed, _, then = what.partition(", and ")
        world.do(deed, path)
        if then:
            world.do(then, path)
        if deed.startswith("put"):
            expected[path] = b"%d" % world.written
        else:
            expected.pop(path, None)
        world.settle()
        assert files(world.ours) == world.theirs.files() == expected, (turn, what)
        assert list(world.ours.conflicts()) == [], (turn, what)


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_echo_of_a_superseded_sent_state_is_not_a_peer_change(*, is_cut_off: bool) -> None:
    world = World()
    put(world.ours, "/a", b"1")
    world.tick(is_cut_off=is_cut_off)
    put(world.ours, "/a", b"2")
    put(world.ours, "/a", b"3")
    seq = world.ours.head.seq
    world.look()
    world.settle()
    assert world.ours.head.seq == seq
    assert world.theirs.files() == {"/a": b"3"}
    assert list(world.ours.conflicts()) == []


@pytest.mark.parametrize("deed", ["put there", "delete there"])
@pytest.mark.parametrize("was_there", [True, False])
def test_peer_change_right_after_a_sync_is_based_on_the_sent_state(
    deed: str, *, was_there: bool
) -> None:
    world = World()
    if was_there:
        put(world.ours, "/a", b"before")
        world.settle()
    put(world.ours, "/a", b"taken")
    world.tick()
    world.do(deed, "/a")
    world.look()
    world.tick()
    expected = {"/a": b"1"} if deed == "put there" else {}
    assert files(world.ours) == world.theirs.files() == expected
    assert list(world.ours.conflicts()) == []


def test_change_after_a_partly_applied_response_is_kept() -> None:
    world = World()
    put(world.ours, "/a", b"before")
    world.settle()
    put(world.ours, "/a", b"ours")
    world.tick(is_cut_off=True)
    world.theirs.put("/a", b"theirs")
    world.look()
    world.tick()
    entry = entry_at(world.ours, "/a")
    assert entry is not None
    contents = {b"".join(world.ours.read(version.content)) for version in entry.versions}
    assert contents == {b"ours", b"theirs"}


def test_unacknowledged_path_is_not_deferred_forever() -> None:
    world = World()
    put(world.ours, "/a", b"ours")
    world.tick()
    world.theirs.put("/a", b"theirs")
    world.look()
    assert get(world.ours, "/a") == b"ours"
    world.now += DEFER_MS
    world.look()
    assert get(world.ours, "/a") == b"theirs"
    assert len(list(world.ours.conflicts())) == 1


def test_nothing_is_concluded_when_a_chunk_could_not_be_sent() -> None:
    world = World()
    put(world.ours, "/a", b"ours")
    world.tick()
    world.theirs.delete("/a")  # stands for: it skipped the file
    world.book.mark_sent_states_uncertain()
    world.settle()
    assert files(world.ours) == world.theirs.files() == {"/a": b"ours"}


def test_existing_chunks_of_a_pulled_file_survive_concurrent_garbage_collection() -> None:
    class Slow(World):
        async def chunks(self, ids: Sequence[bytes]) -> dict[bytes, bytes]:
            GarbageCollector(self.ours, clock).run()
            return await super().chunks(ids)

    world, clock = Slow(), FakeClock()
    world.ours = memory_repository(wall=clock)
    world.ours.store_bytes(b"unused")
    clock.now += GRACE_MS + 1
    world.theirs.put("/a", b"unused")
    world.theirs.put("/b", b"new")
    assert world.look().problem_count == 0
    assert files(world.ours) == {"/a": b"unused", "/b": b"new"}


@pytest.mark.parametrize("is_file_lost", [False, True])
def test_token_from_before_a_peer_state_reset_deletes_nothing(*, is_file_lost: bool) -> None:
    world = World()
    world.do("put here", "/a")
    world.settle()
    if is_file_lost:
        world.book = AeordbStateStore()
    else:
        world.do("delete there", "/a")
        world.do("collect", "")
    put(world.ours, "/b", b"new")
    with patch.object(world.theirs, "_apply"):
        world.tick(is_cut_off=True)
    world.settle()
    assert get(world.ours, "/b") == b"new"
    assert "/b" in world.theirs.tree


def test_a_listed_file_that_cannot_be_fetched_is_not_deleted_whatever_its_name() -> None:
    world, path = World(), "/9.41\N{NARROW NO-BREAK SPACE}AM.png"
    world.theirs.put("/a", b"a")
    world.theirs.put(path, b"old")
    world.look()
    world.theirs.put(path, b"new")
    world.do("collect", "")
    with patch.object(world, "chunks", return_value={}):
        assert world.look().problem_count == 1
    assert get(world.ours, path) == b"old"
