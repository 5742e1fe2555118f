"""A peer cannot obtain anything outside its sync paths through any peer endpoint."""

import asyncio
import random
from functools import partial
from pathlib import Path
from typing import Any, cast

import msgspec
import pytest

from aeorsync.cluster.connections.context import PeerConnectionContext
from aeorsync.cluster.connections.peer_connection import PeerConnection
from aeorsync.cluster.connections.registry import PeerConnectionRegistry
from aeorsync.cluster.feed import contents_of
from aeorsync.cluster.members.roster import Roster
from aeorsync.cluster.peers.records import PeerConnectionRecord
from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import SYSTEM
from aeorsync.core.versions import decode_entry
from aeorsync.storage.chunk_access import file_chunk_ids
from aeorsync.storage.repository import Repository
from aeorsync.wire import framing
from aeorsync.wire.framing import Kind
from aeorsync.wire.headers import FROM_HEADER
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from tests.api.blob_calls import commit_framed, file_entry, frames_of
from tests.api.conftest import NodeClient, StandaloneMember, Start
from tests.api.diff_readers import read_frames
from tests.support.clock import FakeClock
from tests.support.repositories import entry_at, open_repository, put, put_many
from tests.support.versionless import versionless_peers

EDGE, OTHER = 42, 43


class MemberWithPeer(StandaloneMember):
    """A member with one peer connection, to the edge node."""

    def __init__(self, repository: Repository) -> None:
        self.roster = Roster(repository)
        nobody = cast("Any", None)
        site = PeerConnectionContext(
            repository, self.node_id, FakeClock(), nobody, 60, random.random
        )
        self.connections = PeerConnectionRegistry(
            site, self.roster, list, versionless_peers(repository)
        )
        self.link = PeerConnection(
            site, PeerConnectionRecord(id=1, address="http://edge", node_id=EDGE), nobody
        )
        self.connections.all[1] = self.link

    def change(self, *sync_paths: str) -> None:
        self.link.record = msgspec.structs.replace(self.link.record, sync_paths=sync_paths or None)


class PeerClient:
    """A peer that sends requests to the node."""

    def __init__(self, call: NodeClient, node_id: int) -> None:
        fields = {FROM_HEADER: str(node_id), "Accept": FRAMES_TYPE}
        self.post = partial(call, "POST", token=call.here.mint(scope=SYNC_SCOPE), headers=fields)
        self.post_ids = partial(self.post, headers={**fields, "Content-Type": IDS_TYPE})
        self.cursor: str | None = None

    def changed_keys(self) -> set[bytes]:
        """Return the keys of the files in folders that changed since the last request."""
        reply = self.post("/sync/diff", json={"cursor": self.cursor, "knowledge": True})
        self.header, items, self.end = read_frames(reply.content)
        self.cursor, self.keys = self.end.cursor, {key for key, _ in items}
        return {key for key in self.keys if b"\0" in key and not key.startswith(b".aeordb-")}

    def chunks(self, *names: bytes) -> set[bytes]:
        """Return the subset of the chunks that the peer can download."""
        frames = frames_of(self.post_ids("/sync/chunks", content=b"".join(names)))
        return {framing.parse_chunk(one.payload).id for one in frames if one.kind is Kind.CHUNK}


@pytest.fixture
def call(start: Start, loop: asyncio.Runner, tmp_path: Path) -> NodeClient:
    """A node that shares only /public with the edge node."""

    async def link() -> MemberWithPeer:
        return MemberWithPeer(repository)

    repository = open_repository(tmp_path)
    member = loop.run(link())
    member.change("/public/**")
    return start(member=member, repository=repository)


def test_restricted_peer_receives_only_its_sync_paths(call: NodeClient) -> None:
    edge, other = PeerClient(call, EDGE), PeerClient(call, OTHER)
    put_many(call.repository, ["/public/a", "/private/a", "/private/gone"])
    call.json("DELETE", "/files/private/gone")
    assert edge.changed_keys() == {b"public\0a"}
    assert (edge.header.sync_paths, edge.end.knowledge) == (("/public/**",), None)
    assert other.changed_keys() == {b"public\0a", b"private\0a", b"private\0gone"}
    assert other.header.sync_paths is None
    put(call.repository, "/private/b", b"1")
    assert edge.changed_keys() == set()


def test_widening_sync_paths_sends_the_newly_included_files(call: NodeClient) -> None:
    edge, member = PeerClient(call, EDGE), call.here.node.member
    member.change()
    put_many(call.repository, ["/a/1", "/b/1"])
    assert edge.changed_keys() == {b"a\x001", b"b\x001"}
    member.change("/a/**")
    put_many(call.repository, ["/a/2", "/b/2"])
    # Narrowing the sync paths needs no full listing.
    assert edge.changed_keys() == {b"a\x002"}
    member.change("/a/**", "/b/**")
    assert b"b\x002" in edge.changed_keys()
    assert edge.changed_keys() == set()
    member.change()
    assert b"b\x002" in edge.changed_keys()


def test_restricted_peer_cannot_fetch_chunks_outside_its_sync_paths(call: NodeClient) -> None:
    edge, other = PeerClient(call, EDGE), PeerClient(call, OTHER)
    put(call.repository, "/public/a", b"public")
    put(call.repository, "/private/a", b"private")
    public, private = chunk_id(b"public"), chunk_id(b"private")
    assert edge.chunks(public, private) == {public}
    assert other.chunks(public, private) == {public, private}
    # A chunk from a recent diff can be fetched although its file has been replaced.
    put(call.repository, "/public/b", b"short-lived")
    edge.changed_keys()
    put(call.repository, "/public/b", b"2")
    assert edge.chunks(chunk_id(b"short-lived"))


def test_restricted_peer_can_fetch_chunk_lists_and_system_records(call: NodeClient) -> None:
    parts = [b"%04d" % number * 1000 for number in range(40)]
    commit_framed(call, [file_entry("/public/large", *parts)], parts).raise_for_status()
    large = entry_at(call.repository, "/public/large").versions[0].content
    assert large.depth
    call.here.make_key()
    with call.repository.view() as view:
        system = [
            v for _, data in view.walk(SYSTEM, system=True) for v in decode_entry(data).versions
        ]
    # This includes the chunk lists of files and all keys, users and members.
    wanted = {
        name
        for one in (large, *contents_of(system))
        for name in file_chunk_ids(call.repository, one)
    }
    assert PeerClient(call, EDGE).chunks(*wanted) == wanted


def test_restricted_peer_gets_no_tree_nodes_snapshots_or_forks(call: NodeClient) -> None:
    put(call.repository, "/public/a", b"1")
    for kind in ("snapshots", "forks"):
        call.json("POST", f"/versions/{kind}", json={"name": kind})
    call("PUT", "/files/public/a?fork=forks", content=b"2")
    kept = {b".aeordb-system\0snapshots", b".aeordb-system\0forks"}
    for asker, status, sees in (
        (PeerClient(call, EDGE), 404, False),
        (PeerClient(call, OTHER), 200, True),
    ):
        assert asker.post_ids("/sync/nodes", content=b"").status_code == status
        asker.changed_keys()
        assert bool(kept & {key.rpartition(b"\0")[0] for key in asker.keys}) is sees
