"""Tests for small files that are sent inline with a diff response."""

import pytest
from msgspec.structs import replace

from aeorsync.core.hashing import chunk_id
from aeorsync.core.replication.cursors import Cursor
from aeorsync.node.api.sync import diff
from aeorsync.node.cluster.feed import ReaderFilter
from aeorsync.node.cluster.inline import (
    INLINE_FILE_LIMIT,
    MAX_INLINE_BYTES,
    inline_frames,
    store_inline,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.wire import framing
from aeorsync.wire.framing import Chunk, Codec, Decoder, encode_chunk, parse_chunk
from tests.support.cluster.cycles import cycle, random_bytes
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import get, put


def send_inline(peer: FakePeer, *chunks: bytes) -> None:
    """Make the peer add the given frames to each diff page."""
    peer.frames = lambda name, told: [*told[:-1], *chunks, told[-1]] if name == "diff" else told


def chunks_in(frames: bytes) -> list[Chunk]:
    found = Decoder().feed(frames)
    return [parse_chunk(frame.payload) for frame in found if frame.kind is framing.Kind.CHUNK]


def inline_chunks(repository: Repository, root: str | None, since: int | None = 0) -> list[Chunk]:
    """Return the inline chunks of a diff after ``since``, for a reader with ``root``."""
    place = None if since is None else Cursor(repository.epoch, since)
    sieve = ReaderFilter(shows_system=True, includes_tombstones=True)
    return chunks_in(
        diff._framed_page(repository, place, sieve, diff.DiffOptions(inline_root_prefix=root))[0]
    )


@pytest.fixture
def synced_peer(ours: Repository, theirs: Repository, peer: FakePeer) -> FakePeer:
    """Return a peer whose changes have all been pulled."""
    put(theirs, "/before", b"before")
    cycle(ours, peer)
    assert "along" not in peer.requests[0].query, "a listing brings nothing along"
    peer.requests.clear()
    return peer


def test_inline_file_arrives_in_one_request_and_is_stored_once(
    ours: Repository, theirs: Repository, synced_peer: FakePeer
) -> None:
    root = ours.head.root.hex()
    send_inline(synced_peer, *inline_frames(theirs, [put(theirs, "/f", b"small").content]))
    report = cycle(ours, synced_peer)
    assert (report.chunks, report.bytes, report.changed) == (1, 5, 1)
    put(theirs, "/copy", b"small")
    assert cycle(ours, synced_peer).chunks == 0
    assert get(ours, "/f") == get(ours, "/copy") == b"small"
    assert [request.path for request in synced_peer.requests] == ["/sync/diff"] * 2
    assert (synced_peer.requests[0].query, ours.head.root) == (
        f"along={root[:16]}",
        theirs.head.root,
    )


def test_file_that_was_not_inlined_is_requested(
    ours: Repository, theirs: Repository, synced_peer: FakePeer
) -> None:
    send_inline(synced_peer, *inline_frames(theirs, [put(theirs, "/f", b"small").content]))
    put(theirs, "/g", random_bytes(10_000))
    assert (cycle(ours, synced_peer).chunks, synced_peer.count("/sync/chunks")) == (2, 1)
    assert (get(ours, "/f"), get(ours, "/g")) == (b"small", random_bytes(10_000))


def test_corrupt_inline_chunk_is_never_stored(
    ours: Repository, theirs: Repository, synced_peer: FakePeer
) -> None:
    put(theirs, "/f", b"small")
    send_inline(synced_peer, encode_chunk(chunk_id(b"small"), Codec.RAW, 5, b"smalk"))
    cycle(ours, synced_peer)
    assert (get(ours, "/f"), synced_peer.count("/sync/chunks")) == (b"small", 1)


def test_inline_chunk_that_belongs_to_no_file_is_discarded(
    ours: Repository, theirs: Repository, synced_peer: FakePeer
) -> None:
    put(theirs, "/f", b"small")
    before, synced_peer.withheld = ours.head.root, {chunk_id(b"small")}
    send_inline(synced_peer, encode_chunk(chunk_id(b"other"), Codec.RAW, 5, b"other"))
    assert (cycle(ours, synced_peer).problem_count, ours.head.root) == (1, before)
    assert ours.missing_chunks([chunk_id(b"other")]), "nobody needs it, so it is not kept"


def test_only_a_few_stored_small_files_count_as_complete(
    ours: Repository, theirs: Repository
) -> None:
    here, large = (
        ours.store_bytes(b"the same"),
        ours.store_bytes(random_bytes(MAX_INLINE_BYTES + 1)),
    )
    assert store_inline(ours, [here], []).has_all_files
    for other in (large, theirs.store_bytes(b"not here"), replace(here, hash=bytes(32))):
        assert not store_inline(ours, [here, other], []).has_all_files
    # With many files, the missing chunks are looked up later in one batch.
    assert not store_inline(ours, [here] * 1000, []).has_all_files


def test_all_inline_files_are_verified_however_many_there_are(
    ours: Repository, theirs: Repository
) -> None:
    contents = [theirs.store_bytes(b"%d" % number) for number in range(8 * INLINE_FILE_LIMIT)]
    assert store_inline(
        ours, contents, chunks_in(b"".join(inline_frames(theirs, contents)))
    ).has_all_files


def test_only_recent_local_writes_are_inlined(
    ours: Repository, theirs: Repository, synced_peer: FakePeer
) -> None:
    seq = theirs.head.seq
    put(theirs, "/f", b"small")
    assert [chunk.id for chunk in inline_chunks(theirs, "", seq)] == [chunk_id(b"small")]
    assert inline_chunks(theirs, None, seq) == [], "who did not ask is sent nothing"
    assert inline_chunks(theirs, theirs.head.root.hex()[:16], seq) == [], (
        "who has the tree has the file"
    )
    assert inline_chunks(theirs, "0" * 16, theirs.head.seq) == []
    cycle(ours, synced_peer)
    assert inline_chunks(ours, "0" * 16) == [], "what came from a peer is asked for"
    assert inline_chunks(theirs, "0" * 16, None) == [], "nor a listing"


def test_inlining_is_limited_by_file_size_and_count(theirs: Repository) -> None:
    seq = theirs.head.seq
    put(theirs, "/large", random_bytes(MAX_INLINE_BYTES + 1))
    assert inline_chunks(theirs, "", seq) == []
    put(theirs, "/largest", random_bytes(MAX_INLINE_BYTES, 2))
    assert len(inline_chunks(theirs, "", seq)) == 1
    for number in range(2 * INLINE_FILE_LIMIT):
        put(theirs, f"/many{number}", b"%d" % number)
    assert len(inline_chunks(theirs, "", seq)) < 2 * INLINE_FILE_LIMIT
