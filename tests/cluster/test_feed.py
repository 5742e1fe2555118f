"""What a reader is told of a path, and the small files that come with the news of them."""

from itertools import pairwise
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from aeorsync.api.cluster import diff
from aeorsync.cluster import feed
from aeorsync.cluster.feed import (
    LARGEST_INLINE,
    MOST_INLINE,
    FeedRange,
    ReaderFilter,
    gone,
    inline_frames,
    read_page,
    spans,
    store_inline,
)
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import from_key, parse, to_key
from aeorsync.core.replication.cursors import Cursor
from aeorsync.core.versions import Kind
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import Change
from aeorsync.wire import framing
from aeorsync.wire.framing import Chunk, Codec, Decoder, encode_chunk, parse_chunk
from tests.support.cycles import cycle, noise
from tests.support.peer import FakePeer
from tests.support.repositories import get, memory_repository, put, put_many

FILE, FOLDER, LINK, NONE = Kind.FILE, Kind.DIRECTORY, Kind.SYMLINK, 0


def span_of(*kinds: int) -> FeedRange:
    """The span of a path that was these kinds, one after the other."""
    rows = [Change(seq, b"a", was, now) for seq, (was, now) in enumerate(pairwise(kinds), 1)]
    return spans(rows)[0]


@pytest.mark.parametrize(
    ("kinds", "exact", "paged"),
    [
        ((NONE, FILE, NONE), set(), {FILE}),
        ((NONE, LINK, FILE), set(), {LINK}),
        ((FILE, FILE), set(), set()),
        ((FILE, NONE), {FILE}, {FILE}),
        ((FILE, LINK), {FILE}, {FILE}),
        ((FILE, LINK, NONE), {FILE}, {FILE, LINK}),
        ((FILE, NONE, FOLDER), {FILE}, {FILE}),
        ((NONE, NONE), set(), set()),
        ((FOLDER, LINK, FILE, LINK), {FOLDER}, {FOLDER, FILE}),
    ],
)
def test_a_reader_is_told_of_the_end_of_what_it_may_have(
    kinds: tuple[int, ...], exact: set[int], paged: set[int]
) -> None:
    span = span_of(*kinds)
    assert gone(span, kinds[-1], exact=True) == exact
    assert gone(span, kinds[-1], exact=False) == paged


histories = st.lists(
    st.tuples(st.sampled_from([b"a", b"b", b"c"]), st.sampled_from([NONE, FILE, LINK])),
    max_size=20,
)


@settings(max_examples=25)
@given(histories)
def test_spans_cover_every_row_in_the_order_of_their_first(
    history: list[tuple[bytes, int]],
) -> None:
    here: dict[bytes, int] = {}
    rows = []
    for seq, (key, now) in enumerate(history, 1):
        rows.append(Change(seq, key, here.get(key, NONE), now, via=seq))
        here[key] = now
    found = spans(rows)
    assert {span.key for span in found} == set(here)
    assert [span.first for span in found] == sorted(span.first for span in found)
    for span in found:
        own = [row for row in rows if row.key == span.key]
        assert (span.first, span.was, span.via) == (own[0].seq, own[0].was, own[-1].via)
        assert span.kinds == {kind for row in own for kind in (row.was, row.now)} - {0}


@pytest.mark.parametrize(
    ("path", "sieve", "passes"),
    [
        ("/a", ReaderFilter(), True),
        ("/a/b", ReaderFilter(Filter.parse(["/a/**"])), True),
        ("/b", ReaderFilter(Filter.parse(["/a/**"])), False),
        ("/.aeordb-system/x", ReaderFilter(), False),
        ("/.aeordb-system/x", ReaderFilter(Filter.parse(["/**"])), False),
        ("/.aeordb-system/x", ReaderFilter(Filter.parse(["/a/**"]), shows_system=True), True),
        ("/.aeordb-systematic", ReaderFilter(), True),
    ],
)
def test_a_sieve_lets_through_what_its_reader_asked_for(
    path: str, sieve: ReaderFilter, *, passes: bool
) -> None:
    assert sieve.passes(to_key(parse(path, allow_system=True))) is passes


# Small files


def send_along(peer: FakePeer, *chunks: bytes) -> None:
    """Have some frames come with each page."""
    peer.frames = lambda name, told: [*told[:-1], *chunks, told[-1]] if name == "diff" else told


def chunks_in(frames: bytes) -> list[Chunk]:
    found = Decoder().feed(frames)
    return [parse_chunk(frame.payload) for frame in found if frame.kind is framing.Kind.CHUNK]


def along(repository: Repository, root: str | None, since: int | None = 0) -> list[Chunk]:
    """What comes along with the news after a place in the feed, to who has a tree of this root."""
    place = None if since is None else Cursor(repository.epoch, since)
    sieve = ReaderFilter(shows_system=True, shows_graves=True)
    return chunks_in(diff._frames(repository, place, sieve, diff.DiffOptions(along=root))[0])


@pytest.fixture
def known(ours: Repository, theirs: Repository, peer: FakePeer) -> FakePeer:
    """A peer that we have followed up to now."""
    put(theirs, "/before", b"before")
    cycle(ours, peer)
    assert "along" not in peer.requests[0].query, "a listing brings nothing along"
    peer.requests.clear()
    return peer


def test_a_small_file_is_here_after_one_exchange_and_is_not_stored_twice(
    ours: Repository, theirs: Repository, known: FakePeer
) -> None:
    root = ours.head.root.hex()
    send_along(known, *inline_frames(theirs, [put(theirs, "/f", b"small").content]))
    report = cycle(ours, known)
    assert (report.chunks, report.bytes, report.changed) == (1, 5, 1)
    put(theirs, "/copy", b"small")
    assert cycle(ours, known).chunks == 0
    assert get(ours, "/f") == get(ours, "/copy") == b"small"
    assert [request.path for request in known.requests] == ["/sync/diff"] * 2
    assert (known.requests[0].query, ours.head.root) == (f"along={root[:16]}", theirs.head.root)


def test_what_did_not_come_along_is_asked_for(
    ours: Repository, theirs: Repository, known: FakePeer
) -> None:
    send_along(known, *inline_frames(theirs, [put(theirs, "/f", b"small").content]))
    put(theirs, "/g", noise(10_000))
    assert (cycle(ours, known).chunks, known.count("/sync/chunks")) == (2, 1)
    assert (get(ours, "/f"), get(ours, "/g")) == (b"small", noise(10_000))


def test_a_wrong_byte_that_comes_along_is_never_stored(
    ours: Repository, theirs: Repository, known: FakePeer
) -> None:
    put(theirs, "/f", b"small")
    send_along(known, encode_chunk(chunk_id(b"small"), Codec.RAW, 5, b"smalk"))
    cycle(ours, known)
    assert (get(ours, "/f"), known.count("/sync/chunks")) == (b"small", 1)


def test_a_chunk_that_is_right_and_no_file_of_that_hash_is_not_believed(
    ours: Repository, theirs: Repository, known: FakePeer
) -> None:
    put(theirs, "/f", b"small")
    before, known.withheld = ours.head.root, {chunk_id(b"small")}
    send_along(known, encode_chunk(chunk_id(b"other"), Codec.RAW, 5, b"other"))
    assert (cycle(ours, known).problem_count, ours.head.root) == (1, before)
    assert ours.missing([chunk_id(b"other")]), "nobody needs it, so it is not kept"


def test_of_small_files_that_are_here_nothing_is_left_to_do(
    ours: Repository, theirs: Repository
) -> None:
    here, large = ours.store_small(b"the same"), ours.store_small(noise(LARGEST_INLINE + 1))
    assert store_inline(ours, [here], []).is_all
    for other in (large, theirs.store_small(b"not here"), replace(here, hash=bytes(32))):
        assert not store_inline(ours, [here, other], []).is_all
    # Of many it is looked for all of what they lack at once.
    assert not store_inline(ours, [here] * 1000, []).is_all


def test_all_that_came_along_is_proven_however_many_there_are(
    ours: Repository, theirs: Repository
) -> None:
    contents = [theirs.store_small(b"%d" % number) for number in range(8 * MOST_INLINE)]
    assert store_inline(
        ours, contents, chunks_in(b"".join(inline_frames(theirs, contents)))
    ).is_all


def test_only_what_was_written_here_a_moment_ago_goes_along(
    ours: Repository, theirs: Repository, known: FakePeer
) -> None:
    seq = theirs.head.seq
    put(theirs, "/f", b"small")
    assert [chunk.id for chunk in along(theirs, "", seq)] == [chunk_id(b"small")]
    assert along(theirs, None, seq) == [], "who did not ask is sent nothing"
    assert along(theirs, theirs.head.root.hex()[:16], seq) == [], "who has the tree has the file"
    assert along(theirs, "0" * 16, theirs.head.seq) == []
    cycle(ours, known)
    assert along(ours, "0" * 16) == [], "what came from a peer is asked for"
    assert along(theirs, "0" * 16, None) == [], "nor a listing"


def test_what_is_large_and_what_is_many_stays_behind(theirs: Repository) -> None:
    seq = theirs.head.seq
    put(theirs, "/large", noise(LARGEST_INLINE + 1))
    assert along(theirs, "", seq) == []
    put(theirs, "/largest", noise(LARGEST_INLINE, 2))
    assert len(along(theirs, "", seq)) == 1
    for number in range(2 * MOST_INLINE):
        put(theirs, f"/many{number}", b"%d" % number)
    assert len(along(theirs, "", seq)) < 2 * MOST_INLINE


NAMES = ["a", "a b", "a.private", "ab", "a\u00a1", "b", "ä", "a*"]
TREE = [f"/{top}/{name}" for top in NAMES for name in ("a", "ab/x", "b")]
PARTS = ["a", "ab", "a*", "a\\*", "?", "*", "**", "{a,b}", "{ab,a/a}", "[ab]", "ä", "a b", "a**"]
globs = st.builds(
    lambda head, parts: head + "/".join(parts),
    st.sampled_from(["/", "/", "/", "!/", "**/", ""]),
    st.lists(st.sampled_from(PARTS), min_size=1, max_size=3),
)


@pytest.fixture(scope="module")
def filled():
    repository = memory_repository()
    put_many(repository, TREE)
    yield repository
    repository.close()


def listing(repository, wanted: Filter) -> list[list[bytes]]:
    """The keys of each page of a listing."""
    pages = [read_page(repository, None, ReaderFilter(wanted))]
    while pages[-1].has_more:
        pages.append(read_page(repository, pages[-1].cursor, ReaderFilter(wanted)))
    return [[key for key, _ in page.items] for page in pages]


@settings(max_examples=200, derandomize=True)
@given(st.lists(globs, min_size=1, max_size=3), st.sampled_from([1, 3, 1000]))
def test_a_listing_has_all_that_its_globs_match_once_and_in_order(filled, texts, scan) -> None:
    wanted = Filter.parse(texts)
    with filled.view() as view:
        expected = [key for key, _ in view.walk() if wanted.passes(from_key(key))]
    with mock.patch.object(feed, "MAX_SCAN", scan):
        assert [key for page in listing(filled, wanted) for key in page] == expected


def test_the_listing_of_a_folder_does_not_go_through_the_rest_of_the_tree(filled) -> None:
    with mock.patch.object(feed, "MAX_SCAN", 6):
        pages = listing(filled, Filter.parse(["/b", "/b/**"]))
    assert pages == [[b"b", b"b\0a", b"b\0ab", b"b\0ab\0x", b"b\0b"]]
