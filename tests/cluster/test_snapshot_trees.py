"""Tests for fetching and verifying the tree of a snapshot made on another node."""

import asyncio
import json
from itertools import count

import pytest

from aeorsync.core.hashing import node_id
from aeorsync.core.paths import join
from aeorsync.core.tree.nodes import Node, encode_node
from aeorsync.core.versions import Entry, decode_entry, encode_entry
from aeorsync.node.cluster import snapshot_trees
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.snapshot_trees import SnapshotTreeFetcher
from aeorsync.node.storage.changes.operations import FileState, delete, put_file
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.marking import GarbageMarker
from aeorsync.node.storage.maintenance.verify import verify
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import SNAPSHOTS, retained_roots
from tests.cluster.pairs import put_each
from tests.support.cluster.cycles import cycle, put_large, random_bytes, remove
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import put
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import in_background, run, until

RECORD = join(SNAPSHOTS, "ab.json")
THEN = {f"/file{at:03d}": b"old %d" % at for at in range(150)}


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_trees, "POLL_INTERVAL_S", 0.005)
    monkeypatch.setattr(snapshot_trees, "RETRY_S", 0.005)


def write_snapshot_record(repository: Repository, name: str, root: bytes) -> None:
    record = {"id": name, "name": name, "root": root.hex(), "created_at": 1}
    file = FileState(repository.store_bytes(json.dumps(record).encode()), "application/json")
    repository.commit(lambda draft: put_file(draft, join(SNAPSHOTS, f"{name}.json"), file)).result(
        30
    )


@pytest.fixture
def root(ours: Repository, theirs: Repository, peer: FakePeer) -> bytes:
    """Return the root of an older snapshot whose record is local but whose tree is not."""
    put_each(theirs, THEN)
    put_large(theirs, "/large", random_bytes(300_000))
    theirs.store.retain_nodes_up_to(1 << 40)
    snapshot = theirs.head.root
    put_each(theirs, dict.fromkeys(list(THEN)[::3], b"new"))
    remove(theirs, "/large")
    write_snapshot_record(theirs, "ab", snapshot)
    cycle(ours, peer)
    assert snapshot in retained_roots(ours)
    assert ours.trees.missing([snapshot])
    return snapshot


def is_snapshot_complete(repository: Repository, root: bytes) -> bool:
    """Return whether the snapshot's tree and files are complete."""
    found, waiting = {}, [root]
    while waiting:
        node = repository.trees.read(waiting.pop())
        if node.level:
            waiting += [ref[:32] for ref in node.values]
            continue
        for key, data in zip(node.keys, node.values, strict=True):
            content = decode_entry(data).versions[0].content
            found[f"/{key.decode()}"] = b"".join(repository.read(content))
    return found == {**THEN, "/large": random_bytes(300_000)}


def fetch_incomplete_trees(ours: Repository, *peers: FakePeer) -> bool:
    remotes = [peer.remote(f"http://peer{number}") for number, peer in enumerate(peers)]
    return run(
        SnapshotTreeFetcher(ours, ContentFetcher(ours, lambda: remotes)).fetch_incomplete_trees()
    )


def peer_with_request_limit(peer: FakePeer, answers: int) -> FakePeer:
    """Return a copy of the peer that serves a limited number of tree node requests."""
    left = count(answers, -1)
    return FakePeer(
        peer.repository,
        frames=lambda name, told: [] if name == "nodes" and next(left) < 1 else told,
    )


def test_snapshot_tree_is_fetched_once_and_forgotten_with_the_snapshot(
    ours: Repository, peer: FakePeer, root: bytes
) -> None:
    assert fetch_incomplete_trees(ours, peer)
    assert is_snapshot_complete(ours, root)
    peer.requests.clear()
    assert fetch_incomplete_trees(ours, peer)
    assert (peer.requests, list(ours.list_records("past trees"))) == ([], [root.hex()])
    ours.commit(lambda draft: delete(draft, RECORD)).result(timeout=30)
    assert fetch_incomplete_trees(ours, peer)
    assert ours.list_records("past trees") == {}


def test_interrupted_tree_fetch_resumes(ours: Repository, peer: FakePeer, root: bytes) -> None:
    assert not fetch_incomplete_trees(ours, peer_with_request_limit(peer, 2))
    assert fetch_incomplete_trees(ours, peer)
    assert root not in b"".join(request.body for request in peer.requests_to("/sync/nodes"))
    assert is_snapshot_complete(ours, root)


def test_verify_distinguishes_an_unfetched_tree_from_a_damaged_tree(
    ours: Repository, peer: FakePeer, root: bytes
) -> None:
    for answers in (0, 1, 1, 1, 99):
        stingy = peer_with_request_limit(peer, answers)
        stingy.chunk = lambda _: None
        assert not fetch_incomplete_trees(ours, stingy)
        found = verify(ours)
        assert (found.findings, found.awaited) == ([], ["snapshot ab"])
    assert fetch_incomplete_trees(ours, peer)
    found = verify(ours)
    assert (found.findings, found.awaited, is_snapshot_complete(ours, root)) == ([], [], True)
    ours.store.sweep([root], (), 0)
    found = verify(ours)
    assert ({finding.kind for finding in found.findings}, found.awaited) == ({"snapshot"}, [])
    # The tree is fetched again, and the damage is reported until then.
    ours.mark_tree_damaged(root)
    assert verify(ours).findings == found.findings
    assert fetch_incomplete_trees(ours, peer)
    assert verify(ours).findings == []


def test_peer_without_the_tree_is_skipped_and_invalid_tree_nodes_are_rejected(
    ours: Repository, theirs: Repository, peer: FakePeer, third: FakePeer, root: bytes
) -> None:
    liar, down = FakePeer(theirs, node=lambda body: body + b"\0"), FakePeer(theirs, down=True)
    assert not fetch_incomplete_trees(ours, third, liar, down)
    assert ours.trees.missing([root])
    assert fetch_incomplete_trees(ours, third, liar, down, peer)
    assert is_snapshot_complete(ours, root)


@pytest.mark.parametrize("is_connected", [True, False], ids=["a peer is down", "there is no peer"])
async def test_trees_are_fetched_in_the_background_once_a_peer_has_them(
    ours: Repository,
    peer: FakePeer,
    root: bytes,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_connected: bool,
) -> None:
    # If there was no peer to ask, the retry delay does not apply.
    monkeypatch.setattr(snapshot_trees, "RETRY_S", 0.005 if is_connected else 600)
    remotes, peer.down = [peer.remote()] if is_connected else [], True
    async with in_background(
        SnapshotTreeFetcher(ours, ContentFetcher(ours, lambda: remotes)).run()
    ):
        await asyncio.sleep(0.05)
        remotes, peer.down = [peer.remote()], False
        await until(lambda: ours.list_records("past trees"))
    assert is_snapshot_complete(ours, root)


@pytest.mark.parametrize("is_gone", [True, False])
@pytest.mark.parametrize("is_root", [True, False])
def test_damaged_snapshot_tree_is_fetched_again(
    ours: Repository, peer: FakePeer, root: bytes, *, is_gone: bool, is_root: bool
) -> None:
    assert fetch_incomplete_trees(ours, peer)
    shared, whole = (GarbageMarker(ours.store, 1, lambda: None) for _ in range(2))
    shared.add_head_tree(ours.head.root)
    whole.add_head_tree(root)
    lost = root if is_root else min(whole.nodes - shared.nodes - {root})
    ours.store.sweep([lost], (), 0)
    if not is_gone:
        ours.store.put_nodes({lost: b"damaged"})
    ours._cache.clear()
    assert GarbageCollector(ours, FakeClock()).run().held_back is not None
    assert fetch_incomplete_trees(ours, peer)
    assert is_snapshot_complete(ours, root)
    assert GarbageCollector(ours, FakeClock()).run().held_back is None


@pytest.mark.parametrize(
    "key", [b"..\0x", b"a\0..\0b", b"", b"a/b", b"a\0", b"\xff", b"a\0\0b", b"."]
)
def test_tree_with_invalid_paths_never_counts_as_complete(
    ours: Repository, theirs: Repository, peer: FakePeer, key: bytes
) -> None:
    entry = encode_entry(Entry((put(theirs, "/a", b"a"),)))
    hostile, sound = (encode_node(Node(0, [one], [entry])) for one in (key, b"sound"))
    for name, body in (("ab", hostile), ("cd", sound)):
        theirs.trees.put({node_id(body): body})
        write_snapshot_record(theirs, name, node_id(body))
    cycle(ours, peer)
    assert not fetch_incomplete_trees(ours, peer)
    assert list(ours.list_records("past trees")) == [node_id(sound).hex()]
