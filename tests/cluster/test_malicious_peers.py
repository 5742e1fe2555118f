"""Tests that invalid peer data is rejected and reported while valid data still syncs."""

from collections.abc import Callable
from contextlib import closing, suppress
from itertools import count

import msgspec
import pytest
import zstandard
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.hlc import MAX_AHEAD_MS, make_stamp
from aeorsync.core.versions import Content, Entry, Kind, Version, encode_entry, pack_references
from aeorsync.errors import AeorError, BadRequestError, UnavailableError
from aeorsync.node.cluster.pull import plan
from aeorsync.node.cluster.pull.plan import make_plan
from aeorsync.node.cluster.pull.transfer import BATCH_BYTES
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.wire import framing
from aeorsync.wire.framing import Codec, encode, encode_chunk
from aeorsync.wire.limits import MAX_CHUNK, MAX_FILE, MAX_REPLICATED_FILE
from aeorsync.wire.sync import KeyedEntry, pack
from tests.cluster.pairs import NOW, chunk_ids_of, content_of, saved_cursor
from tests.support.cluster.cycles import cycle, put_large, random_bytes
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, memory_repository, put

GOOD = {"/good": b"good", "/large": random_bytes(300_000)}


@pytest.fixture
def malicious_peer(theirs: Repository, peer: FakePeer) -> FakePeer:
    put(theirs, "/good", GOOD["/good"])
    put_large(theirs, "/large", GOOD["/large"])
    return peer


def version(text: bytes = b"bad", **changes: object) -> Version:
    """Return a valid version of a file that contains ``text``, with fields overridden."""
    refs = pack_references([(chunk_id(text), len(text))])
    sound = Version(
        kind=int(Kind.FILE),
        deleted=False,
        content=Content(content_hash(text), len(text), 0, refs),
        target="",
        content_type="",
        executable=False,
        mtime=0,
        created=0,
        stamp=make_stamp(NOW),
        node=2,
        incarnation=77,
        n=1,
    )
    return replace(sound, **changes)


def item(key: bytes = b"bad", text: bytes = b"bad", **changes: object) -> KeyedEntry:
    return key, encode_entry(Entry((version(text, **changes),)))


def content(**changes: object) -> Content:
    return replace(version().content, **changes)


def send_invalid_entries(malicious_peer: FakePeer, *lies: KeyedEntry) -> None:
    """Make the peer send invalid entries around the valid ones, and store their content."""
    malicious_peer.repository.store_bytes(b"bad")
    malicious_peer.items = lambda items: [*lies, *items, *lies]


LIES: dict[str, KeyedEntry] = {
    "a path that leads up": item(b"..\0etc\0passwd"),
    "a path that leads up further down": item(b"a\0..\0b"),
    "a path that leads up when decoded again": item(b"%2e%2e"),
    "a dot": item(b"."),
    "an empty name": item(b"a\0\0b"),
    "a slash in a name": item(b"a/b"),
    "a trailing separator": item(b"a\0"),
    "the root": item(b""),
    "no UTF-8": item(b"\xff\xfe"),
    "a control character": item(b"a\nb"),
    "a name too long": item(b"x" * 256),
    "the system namespace in another spelling": item(b".AEORDB-system\0api-keys\0x"),
    "no entry": (b"bad", b"\xc1"),
    "an empty entry": (b"bad", b"\x91\x90"),
    "not msgpack at all": (b"bad", b"<html>"),
    "nothing": (b"bad", b""),
    "an unknown kind": item(kind=9),
    "an n of zero": item(n=0),
    "a vector that covers itself": item(vector=((77, 5),)),
    "an unsorted vector": item(vector=((9, 1), (8, 1))),
    "a stamp in the future": item(stamp=make_stamp(NOW + MAX_AHEAD_MS + 60_000)),
    "a stamp at the end of time": item(stamp=(1 << 63) - 1),
    "references that do not add up": item(content=content(size=4)),
    "a torn reference list": item(content=content(refs=b"xyz")),
    "a file larger than any": item(
        content=Content(
            bytes(32),
            MAX_REPLICATED_FILE + 1,
            0,
            pack_references([(bytes(32), MAX_REPLICATED_FILE + 1)]),
        )
    ),
    "a wrong content hash": item(content=content(hash=bytes(32))),
    "a link with another target than its hash": item(
        kind=int(Kind.SYMLINK), target="/there", content=Content(bytes(32), 6)
    ),
    "a chunk nobody has": item(
        content=content(refs=pack_references([(bytes(31) + b"\1", 3)]), hash=bytes(32))
    ),
    "manifest levels without end": item(content=content(depth=5)),
    "a data chunk for a manifest piece": item(content=content(depth=2)),
}


@pytest.mark.parametrize("lie", LIES.values(), ids=LIES)
def test_invalid_entry_is_a_problem_and_the_others_are_applied(
    ours: Repository, theirs: Repository, malicious_peer: FakePeer, lie: KeyedEntry
) -> None:
    send_invalid_entries(malicious_peer, lie)
    report = cycle(ours, malicious_peer)
    assert (files(ours), ours.head.root) == (GOOD, theirs.head.root)
    assert (report.problem_count, saved_cursor(ours, malicious_peer)) == (2, None)
    assert report.problem_summary.isprintable()


@pytest.mark.parametrize("lie", LIES.values(), ids=LIES)
def test_invalid_entry_is_rejected_even_with_inline_content(
    ours: Repository, theirs: Repository, peer: FakePeer, lie: KeyedEntry
) -> None:
    send_invalid_entries(peer, lie)
    small = encode_chunk(chunk_id(b"bad"), Codec.RAW, 3, b"bad")
    peer.frames = lambda name, told: [*told[:-1], small, told[-1]] if name == "diff" else told
    assert cycle(ours, peer, ahead="feed:0:0").problem_count == 2
    assert ours.head.root == theirs.head.root


def test_rejected_entry_is_retried_and_accepted_once_it_is_valid(
    ours: Repository, theirs: Repository, malicious_peer: FakePeer
) -> None:
    put(theirs, "/late", b"late")
    malicious_peer.withheld = {chunk_id(b"late")}
    [problem] = cycle(ours, malicious_peer).problems
    assert (problem.path, files(ours)) == ("/late", GOOD)
    assert "does not hold" in problem.text
    malicious_peer.withheld.clear()
    assert not cycle(ours, malicious_peer).is_partial
    assert files(ours) == {**GOOD, "/late": b"late"}
    assert saved_cursor(ours, malicious_peer) is not None


def test_pages_after_a_partial_page_are_applied_but_the_cursor_stays(
    ours: Repository, malicious_peer: FakePeer
) -> None:
    malicious_peer.page_size = 1
    malicious_peer.items = lambda items: (
        [*items, item(kind=9)] if malicious_peer.count("/sync/diff") == 2 else items
    )
    report = cycle(ours, malicious_peer)
    assert (files(ours), report.problem_count, report.final_cursor) == (GOOD, 1, "feed:2:0")
    assert saved_cursor(ours, malicious_peer).cursor.startswith("list:1:")


def test_key_sent_twice_is_merged(ours: Repository, malicious_peer: FakePeer) -> None:
    first = item(b"twice", text=b"one")
    second = item(b"twice", text=b"two", n=2, incarnation=78)
    for text in (b"one", b"two"):
        malicious_peer.repository.store_bytes(text)
    malicious_peer.items = lambda items: [first, *items, second, first]
    report = cycle(ours, malicious_peer)
    assert not report.is_partial
    [conflict] = ours.conflicts()
    assert len(conflict.entry.versions) == 2


@pytest.mark.parametrize("lie", ["flipped", "bomb", "quiet bomb", "other size"])
@pytest.mark.parametrize("victim", GOOD)
def test_chunk_that_does_not_match_its_hash_is_not_stored(
    ours: Repository, malicious_peer: FakePeer, lie: str, victim: str
) -> None:
    name, honest = chunk_ids_of(malicious_peer.repository, victim)[0], malicious_peer.chunk
    data = malicious_peer.repository.plain_chunk(name)
    quiet = zstandard.ZstdCompressor(write_content_size=False)
    wrong = {
        "flipped": (Codec.RAW, len(data), bytes([data[0] ^ 1]) + data[1:]),
        "bomb": (Codec.ZSTD, len(data), zstandard.compress(bytes(8 * MAX_CHUNK))),
        "quiet bomb": (Codec.ZSTD, len(data), quiet.compress(bytes(8 * MAX_CHUNK))),
        "other size": (Codec.ZSTD, len(data) - 1, zstandard.compress(data)),
    }[lie]
    malicious_peer.chunk = lambda chunk: (
        encode_chunk(name, *wrong) if chunk.id == name else honest(chunk)
    )
    assert [problem.path for problem in cycle(ours, malicious_peer).problems] == [victim]
    assert files(ours) == {path: data for path, data in GOOD.items() if path != victim}
    assert ours.missing_chunks([name]) == {name}


# Forged contents


def rejection_reason(ours: Repository, malicious_peer: FakePeer, forged: Content) -> str:
    """Check that only the file with this content is rejected, and return the reason."""
    send_invalid_entries(malicious_peer, item(content=forged))
    report = cycle(ours, malicious_peer)
    assert (report.problem_count, files(ours)) == (2, GOOD)
    return report.problems[0].text


def store_manifest_piece(malicious_peer: FakePeer, body: bytes) -> bytes:
    """Store a manifest piece on the peer and return its id."""
    malicious_peer.repository.receive_chunks([StoredChunk(chunk_id(body), 0, len(body), body)])
    return chunk_id(body)


def manifest(malicious_peer: FakePeer, body: bytes, size: int) -> Content:
    return Content(
        content_hash(b"bad"),
        size,
        1,
        pack_references([(store_manifest_piece(malicious_peer, body), size)]),
    )


def test_a_large_file_with_a_wrong_content_hash_is_not_applied(
    ours: Repository, malicious_peer: FakePeer
) -> None:
    forged = replace(content_of(malicious_peer.repository, "/large"), hash=bytes(32))
    assert "content hash" in rejection_reason(ours, malicious_peer, forged)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"xyz",
        pack_references([(bytes(32), 99)]),
        pack_references([(bytes(32), 1)] * 129),
        pack_references([(bytes(32), 1 << 63)] * 2),
    ],
    ids=["empty", "torn", "does not add up", "too long", "overflows"],
)
def test_inconsistent_manifest_fails_only_its_own_file(
    ours: Repository, malicious_peer: FakePeer, body: bytes
) -> None:
    assert rejection_reason(ours, malicious_peer, manifest(malicious_peer, body, 129))


def test_manifest_that_expands_to_billions_of_chunks_fails_only_its_own_file(
    ours: Repository, malicious_peer: FakePeer
) -> None:
    name, size = store_manifest_piece(malicious_peer, b"x"), 1
    for _ in range(4):
        name, size = (
            store_manifest_piece(malicious_peer, pack_references([(name, size)] * 128)),
            size * 128,
        )
    # 8 GiB of one-byte chunks, which is within every size limit.
    forged = Content(bytes(32), size * 32, 4, pack_references([(name, size)] * 32))
    assert "more chunks" in rejection_reason(ours, malicious_peer, forged)
    assert ours.chunks_to_fetch([forged]) == ({}, False)


@pytest.mark.parametrize("depth", [0, 1])
def test_zero_length_chunk_reference_is_rejected(
    ours: Repository, malicious_peer: FakePeer, depth: int
) -> None:
    refs = pack_references([(chunk_id(b"bad"), 3), (chunk_id(b""), 0)])
    forged = manifest(malicious_peer, refs, 3) if depth else content(refs=refs)
    assert "zero bytes" in rejection_reason(ours, malicious_peer, forged)


def test_a_file_cut_into_too_many_chunks_is_refused(
    ours: Repository, malicious_peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.node.cluster.pull.lookup.MAX_FILE_CHUNKS", 100)
    body = pack_references([(i.to_bytes(32), 1) for i in range(1, 102)])
    assert "more chunks" in rejection_reason(
        ours, malicious_peer, manifest(malicious_peer, body, 101)
    )
    assert all(
        len(request.body) < 100 * 32 for request in malicious_peer.requests_to("/sync/chunks")
    )


def test_chunks_that_claim_to_be_huge_do_not_make_large_batches(
    ours: Repository, malicious_peer: FakePeer
) -> None:
    huge = MAX_FILE // 40
    refs = pack_references([(i.to_bytes(32), huge) for i in range(1, 41)])
    assert rejection_reason(ours, malicious_peer, Content(bytes(32), huge * 40, 0, refs))
    sizes = [len(request.body) // 32 for request in malicious_peer.requests_to("/sync/chunks")]
    assert max(sizes) * MAX_CHUNK <= BATCH_BYTES
    assert len(sizes) <= 4


# Broken streams

BREAKS: dict[str, Callable[[list[bytes]], list[bytes]]] = {
    "cut": lambda frames: [(whole := b"".join(frames))[: len(whole) // 2]],
    "no end": lambda frames: frames[:-1],
    "a huge frame": lambda frames: [frames[0], b"\x02\x7f\xff\xff\xff", *frames[1:]],
    "an unknown frame": lambda frames: [frames[0], b"\x63\x00\x00\x00\x00", *frames[1:]],
    "noise": lambda frames: [random_bytes(10_000), *frames],
}


@pytest.mark.parametrize("part", ["diff", "chunks"])
@pytest.mark.parametrize("lie", BREAKS)
def test_broken_stream_ends_the_cycle_and_the_next_cycle_recovers(
    ours: Repository, malicious_peer: FakePeer, part: str, lie: str
) -> None:
    malicious_peer.frames = lambda name, frames: BREAKS[lie](frames) if name == part else frames
    with pytest.raises(BadRequestError):
        cycle(ours, malicious_peer)
    assert files(ours) == {}
    malicious_peer.frames = lambda _, frames: frames
    assert not cycle(ours, malicious_peer).is_partial
    assert files(ours) == GOOD


@pytest.mark.parametrize(
    ("frame", "error", "words"),
    [
        (encode_chunk(bytes(32), Codec.RAW, 1, b"x"), BadRequestError, "was not requested"),
        (encode(framing.Kind.ERROR, pack({"error": "disk gone"})), UnavailableError, "disk gone"),
    ],
    ids=["a strange chunk", "the peer gives up"],
)
def test_failure_of_one_worker_ends_the_cycle_with_its_error(
    ours: Repository,
    malicious_peer: FakePeer,
    monkeypatch: pytest.MonkeyPatch,
    frame: bytes,
    error: type[AeorError],
    words: str,
) -> None:
    monkeypatch.setattr("aeorsync.node.cluster.pull.transfer.BATCH_IDS", 1)
    sent, honest = count(1), malicious_peer.chunk
    malicious_peer.chunk = lambda chunk: frame if next(sent) == 3 else honest(chunk)
    with pytest.raises(error, match=words):
        cycle(ours, malicious_peer)
    assert files(ours) == {}


def test_a_page_with_too_many_entries_is_refused(
    ours: Repository, malicious_peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plan, "MAX_PAGE", 10)
    send_invalid_entries(malicious_peer, *[item()] * 6)
    with pytest.raises(BadRequestError, match="more than 10 entries"):
        cycle(ours, malicious_peer)


def test_report_lists_some_problems_safely_for_a_terminal_and_counts_all(
    ours: Repository, malicious_peer: FakePeer
) -> None:
    send_invalid_entries(
        malicious_peer,
        item(b"a\x1b[2J\nb\0c"),
        LIES["a file larger than any"],
        *[item(kind=9)] * 198,
    )
    report = cycle(ours, malicious_peer)
    assert (len(report.problems), report.problem_count) == (100, 400)
    assert report.problems[0].path == "/a\\x1b[2J\\nb/c"
    assert "larger than" in report.problems[1].text


entries = st.tuples(st.binary(max_size=20), st.binary(max_size=60))
mutated = st.tuples(
    st.sampled_from([encode_entry(Entry((version(),))), b"\x91\x91\x90"]),
    st.integers(0, 200),
    st.integers(0, 255),
).map(lambda x: (b"k", x[0][: x[1]] + bytes([x[2]]) + x[0][x[1] + 1 :]))


@settings(max_examples=50)
@given(st.lists(st.one_of(entries, mutated), max_size=5), st.binary(max_size=50))
def test_arbitrary_bytes_become_entries_and_problems_or_a_rejected_page(
    items: list[KeyedEntry], part: bytes
) -> None:
    with closing(memory_repository()) as repository:
        made = make_plan(repository, [msgspec.msgpack.encode(items)])
        assert len(made.new_entries) + len(made.problems) <= made.entries_sent == len(items)
        with suppress(BadRequestError):
            make_plan(repository, [part])
