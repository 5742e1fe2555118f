"""A peer cannot obtain anything outside its sync paths through any peer endpoint."""

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import SYSTEM
from aeorsync.core.versions import contents_of, decode_entry
from aeorsync.node.storage.chunk_access import file_chunk_ids
from tests.api.blob_calls import commit_framed, file_entry
from tests.support.api.nodes import NodeClient
from tests.support.api.peers import EDGE, OTHER, PeerClient, call
from tests.support.storage.repositories import entry_at, put, put_many

__all__ = ["call"]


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
