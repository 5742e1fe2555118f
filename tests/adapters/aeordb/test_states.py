"""Interpreting the states that an AeorDB node reports."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.paths import TreePath
from aeorsync.core.replication.cursors import Cursor, format_hex
from aeorsync.node.adapters.aeordb.states import (
    AEORDB_CHUNK_SIZE,
    KnownState,
    absolute_target,
    find_state_context,
    format_token,
    is_aeordb_internal,
    parse_token,
    split_into_aeordb_chunks,
    symlink_mark,
    union_vectors,
)

VECTORS = st.dictionaries(st.integers(1, 5), st.integers(1, 9)).map(
    lambda d: tuple(sorted(d.items()))
)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/.aeordb-system/config/jwt_signing_key", True),
        ("/.aeordb-config/cors.json", True),
        ("/.aeordb-conflicts/a/.meta", True),
        ("/docs/.aeordb-indexes/x", True),
        ("/docs/.aeordb-logs/x", True),
        ("/docs/.aeordb-permissions", True),
        ("/docs/.aeordb-config/x", False),
        ("/.aeordb-systems", False),
        ("/a.aeordb-logs", False),
    ],
)
def test_aeordb_internal_paths_are_recognized(path: str, *, expected: bool) -> None:
    assert is_aeordb_internal(path) is expected


@settings(max_examples=25)
@given(
    link=st.integers(0, (1 << 64) - 1),
    turn=st.integers(0, (1 << 63) - 1),
    seq=st.integers(0, 99),
    mark=st.sampled_from(["", "0123456789abcdef"]),
)
def test_token_round_trips(link: int, turn: int, seq: int, mark: str) -> None:
    cursor = Cursor(7, seq)
    token = parse_token(format_token(link, turn, cursor, mark))
    assert token == (link, turn, format_hex(cursor), mark)


@pytest.mark.parametrize(
    "text", ["", "ab" * 32, format_hex(Cursor(1, 2)), format_token(1, 1, Cursor(1, 2))[:-2]]
)
def test_other_text_is_not_a_token(text: str) -> None:
    assert parse_token(text) is None


def test_a_token_with_spaces_in_its_numbers_is_not_a_token() -> None:
    assert parse_token(format_token(0xABCD, 1, Cursor(1, 2)).replace("abcd", "ab  ")) is None


@pytest.mark.parametrize(
    "sizes",
    [
        (),
        (0, 1),
        (AEORDB_CHUNK_SIZE,),
        (AEORDB_CHUNK_SIZE - 1, 1, 1),
        (3, 2 * AEORDB_CHUNK_SIZE, 0, AEORDB_CHUNK_SIZE - 4),
    ],
)
def test_pieces_are_cut_where_aeordb_cuts(sizes: tuple[int, ...]) -> None:
    parts = [random.Random(size).randbytes(size) for size in sizes]
    whole = b"".join(parts)
    pieces = list(split_into_aeordb_chunks(parts))
    assert pieces == [
        whole[at : at + AEORDB_CHUNK_SIZE] for at in range(0, len(whole), AEORDB_CHUNK_SIZE)
    ]


@settings(max_examples=25)
@given(VECTORS, VECTORS)
def test_union_covers_both_vectors(
    a: tuple[tuple[int, int], ...], b: tuple[tuple[int, int], ...]
) -> None:
    both = union_vectors(a, b)
    assert both == union_vectors(b, a)
    assert union_vectors(both, a) == both
    assert dict(both) == {
        i: max(dict(a).get(i, 0), dict(b).get(i, 0)) for i in {*dict(a), *dict(b)}
    }


def test_relative_symlink_and_its_absolute_form_have_the_same_mark() -> None:
    path = TreePath("/d/link")
    assert absolute_target(path, "../a/./b") == "/a/b"
    assert absolute_target(path, "../../../out") == "/out"
    assert symlink_mark(path, "x") == symlink_mark(path, "/d/x") != symlink_mark(path, "/x")


@pytest.mark.parametrize("marks", [[], [b"a"], [b"c", b"a", b"b", b"c"]])
@pytest.mark.parametrize("told", [b"a", b"c"])
@pytest.mark.parametrize("had", [None, b"a"])
def test_only_an_unknown_state_counts_as_a_peer_change(
    marks: list[bytes], told: bytes, had: bytes | None
) -> None:
    known = [KnownState(2, mark, ((n, 1),)) for n, mark in enumerate(marks, 1)]
    before = None if had is None else KnownState(2, had, ((99, 1),))
    context = find_state_context(told, before, known)
    assert (context is None) == (told != had and told not in marks)
    if context is not None and before is not None:
        assert (99, 1) in context
