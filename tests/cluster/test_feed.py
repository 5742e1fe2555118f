"""Tests for the changes and listings that a feed reader receives."""

from itertools import pairwise
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.globs import Filter
from aeorsync.core.paths import from_key, parse, to_key
from aeorsync.core.versions import Kind
from aeorsync.node.cluster import feed
from aeorsync.node.cluster.feed import (
    PathChangeSpan,
    ReaderFilter,
    change_spans_by_path,
    deleted_kinds,
    read_page,
)
from aeorsync.node.storage.store.base import Change
from tests.support.storage.repositories import memory_repository, put_many

FILE, FOLDER, LINK, NONE = Kind.FILE, Kind.DIRECTORY, Kind.SYMLINK, 0


def span_of(*kinds: int) -> PathChangeSpan:
    """Return the span of a path that had these kinds in sequence."""
    rows = [Change(seq, b"a", was, now) for seq, (was, now) in enumerate(pairwise(kinds), 1)]
    return change_spans_by_path(rows)[0]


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
def test_reader_gets_deletions_for_every_kind_it_may_have(
    kinds: tuple[int, ...], exact: set[int], paged: set[int]
) -> None:
    span = span_of(*kinds)
    assert deleted_kinds(span, kinds[-1], exact=True) == exact
    assert deleted_kinds(span, kinds[-1], exact=False) == paged


histories = st.lists(
    st.tuples(st.sampled_from([b"a", b"b", b"c"]), st.sampled_from([NONE, FILE, LINK])),
    max_size=20,
)


@settings(max_examples=25)
@given(histories)
def test_spans_cover_every_row_and_are_ordered_by_their_first_row(
    history: list[tuple[bytes, int]],
) -> None:
    here: dict[bytes, int] = {}
    rows = []
    for seq, (key, now) in enumerate(history, 1):
        rows.append(Change(seq, key, here.get(key, NONE), now, via=seq))
        here[key] = now
    found = change_spans_by_path(rows)
    assert {span.key for span in found} == set(here)
    assert [span.first_seq for span in found] == sorted(span.first_seq for span in found)
    for span in found:
        own = [row for row in rows if row.key == span.key]
        assert (span.first_seq, span.previous_kind, span.via) == (
            own[0].seq,
            own[0].was,
            own[-1].via,
        )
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
def test_reader_filter_passes_only_requested_paths(
    path: str, sieve: ReaderFilter, *, passes: bool
) -> None:
    assert sieve.allows_key(to_key(parse(path, allow_system=True))) is passes


NAMES = ["a", "a b", "a.private", "ab", "a\u00a1", "b", "ä", "a*"]
TREE = [f"/{top}/{name}" for top in NAMES for name in ("a", "ab/x", "b")]
PARTS = ["a", "ab", "a*", "a\\*", "?", "*", "**", "{a,b}", "{ab,a/a}", "[ab]", "ä", "a b", "a**"]
globs = st.builds(
    lambda head, parts: head + "/".join(parts),
    st.sampled_from(["/", "/", "/", "!/", "**/", ""]),
    st.lists(st.sampled_from(PARTS), min_size=1, max_size=3),
)


@pytest.fixture(scope="module")
def filled_repository():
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


@settings(max_examples=200)
@given(st.lists(globs, min_size=1, max_size=3), st.sampled_from([1, 3, 1000]))
def test_listing_returns_each_glob_match_once_and_in_order(filled_repository, texts, scan) -> None:
    wanted = Filter.parse(texts)
    with filled_repository.view() as view:
        expected = [key for key, _ in view.walk() if wanted.passes(from_key(key))]
    with mock.patch.object(feed, "MAX_ROWS_PER_PAGE", scan):
        assert [key for page in listing(filled_repository, wanted) for key in page] == expected


def test_literal_path_listing_scans_no_longer_names_or_contents(filled_repository) -> None:
    with mock.patch.object(feed, "MAX_ROWS_PER_PAGE", 3):
        assert listing(filled_repository, Filter.parse(["/b/a", "/b"])) == [[b"b", b"b\0a"]]


def test_folder_listing_does_not_scan_the_rest_of_the_tree(filled_repository) -> None:
    with mock.patch.object(feed, "MAX_ROWS_PER_PAGE", 6):
        pages = listing(filled_repository, Filter.parse(["/b", "/b/**"]))
    assert pages == [[b"b", b"b\0a", b"b\0ab", b"b\0ab\0x", b"b\0b"]]
