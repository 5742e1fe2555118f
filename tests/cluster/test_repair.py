"""Tests that repair makes trees equal in few round trips and rejects invalid data."""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from aeorsync.core.hashing import node_id
from aeorsync.core.paths import parse, to_key
from aeorsync.core.tree.merkle import edit
from aeorsync.core.tree.nodes import Node, encode_node
from aeorsync.errors import BadRequestError, CorruptError
from aeorsync.node.cluster.pull.cycle import apply_entries
from aeorsync.node.cluster.repair import RepairReport, run_first_cycle, run_repair
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Commit
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.wire.framing import Kind, encode
from tests.cluster.pairs import put_each, versions_in_conflict
from tests.support.cluster.cycles import context, put_large, random_bytes, remove
from tests.support.cluster.peer import FakePeer
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import files, open_repository, pull, put, put_many
from tests.support.timing.loops import run

NAMES = [f"/file{i:03d}" for i in range(300)]


def repair(ours: Repository, peer: FakePeer, **settings: object) -> RepairReport:
    return run(run_repair(context(ours, peer, **settings), is_gentle=False))


def lose_entries(repository: Repository, *paths: str) -> None:
    """Remove entries silently, without a tombstone or a feed row."""
    head = repository.head
    edited = edit(head.root, repository.trees.read, {to_key(parse(path)): None for path in paths})
    after = replace(head, root=edited.root)
    repository.store.commit(Commit(head, after, nodes=edited.new_bodies))


def test_repair_pulls_all_missing_entries_and_the_next_needs_one_round_trip(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    keep_no_versions(ours)
    keep_no_versions(theirs)
    put_each(theirs, {"/kept": b"kept", "/gone": b"gone"})
    pull(ours, theirs)
    put_each(theirs, {"/kept": b"changed", "/new": b"new"})
    put_large(theirs, "/large", random_bytes(300_000))
    remove(theirs, "/gone")
    report = repair(ours, peer)
    assert (report.pulled.changed, report.is_equal) == (4, True)
    assert (ours.head.root, ours.head.tombstone_root) == (
        theirs.head.root,
        theirs.head.tombstone_root,
    )
    assert files(ours) == {"/kept": b"changed", "/new": b"new", "/large": random_bytes(300_000)}
    before, report = ours.head, repair(ours, peer)
    assert (report.round_trips, report.nodes, report.pulled.changed) == (1, 0, 0)
    assert run(apply_entries(context(ours, peer), [])).changed == 0
    assert (report.is_equal, ours.head, peer.requests_to("/sync/wake")) == (True, before, [])


def test_repair_keeps_local_only_files_and_asks_the_peer_to_pull_them(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/both", b"both")
    pull(ours, theirs)
    put(ours, "/ours", b"ours")
    report = repair(ours, peer)
    assert (report.pulled.changed, report.is_equal, report.asked_peer) == (0, False, True)
    assert files(ours) == {"/both": b"both", "/ours": b"ours"}
    run(run_repair(context(ours, peer), asks_peer=False))
    assert peer.json_bodies("/sync/wake") == [{"node_id": 1, "repair": True}]


def test_edits_on_both_sides_conflict_although_the_peer_cannot_be_notified(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/theirs", b"t")
    put(ours, "/theirs", b"o")
    peer.status["/sync/wake"] = (503, b"{}")
    report = repair(ours, peer)
    assert (report.pulled.changed, report.is_ahead, report.asked_peer) == (1, True, False)
    assert (report.pulled.conflicts, versions_in_conflict(ours)) == (1, [b"o", b"t"])


def test_few_differences_in_a_large_tree_cost_few_round_trips_and_bytes(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "aeorsync.node.storage.commit.draft._MAX_CACHED_ENTRIES", 1000
    )  # simulate a larger tree
    names = [f"/folder{i % 40}/file{i:05d}" for i in range(3000)]
    put_many(theirs, names)
    pull(ours, theirs)
    lose_entries(ours, *names[7::1001])
    lose_entries(theirs, *names[5::1500])
    report = repair(ours, peer)
    assert report.pulled.changed == 3
    assert report.round_trips <= 7
    assert len(peer.requests) <= 12
    assert report.bytes < 100_000
    assert report.compared < 100
    report = repair(theirs, FakePeer(ours))
    assert (report.pulled.changed, report.is_equal, ours.head.root) == (2, True, theirs.head.root)


def test_filtered_repair_pulls_only_matching_paths(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/in/a", b"a")
    put(theirs, "/out/b", b"b")
    report = repair(ours, peer, sync_paths=("/in/**",))
    assert report.pulled.changed >= 1
    assert files(ours) == {"/in/a": b"a"}
    put(ours, "/out/c", b"c")
    assert not repair(ours, peer, sync_paths=("/in/**",)).asked_peer


def test_repair_continues_in_the_new_tree_after_a_concurrent_commit(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_many(theirs, NAMES)
    writes = iter(range(2))

    def write_before(name: str, frames: list[bytes]) -> list[bytes]:
        if name == "nodes" and (number := next(writes, None)) is not None:
            put_many(theirs, NAMES, b"moved %d" % number)
        return frames

    peer.frames = write_before
    report = repair(ours, peer)
    assert report.is_equal
    assert report.round_trips > 4
    assert set(files(ours).values()) == {b"moved 1"}


def test_repair_gives_up_on_a_constantly_changing_peer(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/a", b"a")
    peer.root = bytes(32)
    report = repair(ours, peer)
    assert "faster" in (report.pulled.problem_summary or "")
    assert not report.is_equal
    assert peer.count("/sync/nodes") == 10


# The first cycle


@pytest.mark.parametrize(
    ("lacking", "shows_tree", "is_compared"),
    [(5, True, True), (900, True, False), (5, False, False)],
    ids=["little differs", "much differs", "no tree is shown"],
)
def test_first_cycle_compares_similar_trees_and_lists_dissimilar_ones(
    ours: Repository,
    theirs: Repository,
    peer: FakePeer,
    monkeypatch: pytest.MonkeyPatch,
    lacking: int,
    *,
    shows_tree: bool,
    is_compared: bool,
) -> None:
    monkeypatch.setattr("aeorsync.node.cluster.repair._SMALL_LISTING", 100)
    monkeypatch.setattr("aeorsync.node.cluster.repair.NODES_PER_REQUEST", 4)
    peer.status = {} if shows_tree else {"/sync/nodes": (404, b"")}
    put_many(theirs, [f"/both/{number}" for number in range(150)])
    pull(ours, theirs)
    put_many(theirs, [f"/theirs/{number}" for number in range(lacking)])
    assert run(run_first_cycle(context(ours, peer))).files == lacking
    assert ours.head.root == theirs.head.root
    # After a tree comparison, the first page request carries the peer's own root hash.
    asked = peer.json_bodies("/sync/diff")[0]
    assert (asked["current_root_hash"] == theirs.head.root.hex()) is is_compared


# Invalid responses


def report_tree_as_root(*nodes: Node) -> Callable[[FakePeer], None]:
    """Store the tree nodes on the peer and make it report the first one as its root."""

    def prepare(peer: FakePeer) -> None:
        bodies = {node_id(encode_node(node)): encode_node(node) for node in nodes}
        peer.repository.trees.put(bodies)
        peer.root = next(iter(bodies))

    return prepare


def append_extra_frame(peer: FakePeer) -> None:
    def frames(name: str, made: list[bytes]) -> list[bytes]:
        extra = encode(Kind.ENTRIES, msgspec.msgpack.encode([b"unasked"]))
        return [made[0], extra, *made[1:]] if name == "nodes" else made

    peer.frames = frames


LEAF = Node(0, [b"a", b"b"], [b"x", b"y"])
REF = node_id(encode_node(LEAF)) + (2).to_bytes(8)
LIES: dict[str, Callable[[FakePeer], None]] = {
    "bytes of another name": lambda peer: setattr(peer, "node", lambda body: body + b"\0"),
    "a node nobody asked for": append_extra_frame,
    "a level that is not below": report_tree_as_root(Node(3, [b"b", b"c"], [REF, REF]), LEAF),
    "the same child twice": report_tree_as_root(Node(1, [b"b", b"c"], [REF, REF]), LEAF),
    "keys that come back": report_tree_as_root(Node(0, [b"b", b"a"], [b"x", b"y"])),
    "no node": lambda peer: setattr(peer, "node", lambda _: b"\xc1"),
}


@pytest.mark.parametrize("lie", LIES.values(), ids=LIES)
def test_invalid_tree_node_ends_the_repair_and_nothing_is_stored(
    ours: Repository, theirs: Repository, peer: FakePeer, lie: Callable[[FakePeer], None]
) -> None:
    put(theirs, "/a", b"a")
    lie(peer)
    before = ours.head
    with pytest.raises(BadRequestError):
        repair(ours, peer)
    assert ours.head == before
    assert files(ours) == {}


def test_invalid_entry_in_a_valid_tree_is_a_problem_and_the_rest_is_applied(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/good", b"good")
    with theirs.view() as view:
        [(key, good)] = view.walk(system=True)
    report_tree_as_root(Node(0, [b"bad", key], [b"\xc1", good]))(peer)
    report = repair(ours, peer)
    assert files(ours) == {"/good": b"good"}
    assert (report.pulled.problem_count, report.merged_roots) == (1, None)
    assert "/bad" in report.pulled.problem_summary


# The local tree


def test_a_node_missing_from_our_own_tree_is_fetched(
    theirs: Repository, peer: FakePeer, tmp_path: Path
) -> None:
    put_many(theirs, NAMES)
    with closing(open_repository(tmp_path, node=1)) as ours:
        pull(ours, theirs)
        lost = [ref[:32] for ref in ours.trees.read(ours.head.root).values][:3]
    with closing(open_repository(tmp_path, node=1)) as ours:
        ours.store.sweep(lost, [], 0)
        put_many(theirs, ["/more"])
        assert repair(ours, peer).refetched_nodes >= 1
        assert list(files(ours)) == [*NAMES, "/more"]


def test_tree_node_missing_on_both_nodes_is_reported_as_corruption(
    theirs: Repository, peer: FakePeer, tmp_path: Path
) -> None:
    with closing(open_repository(tmp_path, node=1)) as ours:
        put(ours, "/only/here", b"x")
        root = ours.head.root
    with closing(EmbeddedStore(tmp_path, first_head(1))) as store:
        store.sweep([root], [], 0)
    put(theirs, "/theirs", b"y")
    with (
        closing(open_repository(tmp_path, node=1)) as ours,
        pytest.raises(CorruptError, match="does not hold it"),
    ):
        repair(ours, peer)
