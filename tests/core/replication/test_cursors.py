"""Cursors round-trip through their text form, and all other text is rejected."""

import re
from itertools import product

import pytest

from aeorsync.core.replication.cursors import (
    Cursor,
    Phase,
    format_cursor,
    format_hex,
    parse_cursor,
    parse_hex,
)

CURSORS = pytest.mark.parametrize(
    "cursor",
    [
        Cursor(0, 0),
        *(Cursor(1, 2, phase, b"a\0\xff") for phase in Phase),
        Cursor((1 << 63) - 1, (1 << 63) - 1, max(Phase), bytes(4096)),
    ],
)
TEXT, HEX = format_cursor(Cursor(1, 2)), format_hex(Cursor(1, 2))


@CURSORS
def test_a_cursor_is_read_back_as_it_was_printed_and_never_has_the_form_of_a_root(
    cursor: Cursor,
) -> None:
    assert parse_cursor(format_cursor(cursor)) == parse_hex(format_hex(cursor)) == cursor
    assert re.fullmatch("[0-9a-f]{65,}", format_hex(cursor))
    assert parse_hex(format_hex(cursor)[:64]) is None


@CURSORS
@pytest.mark.parametrize("mark", ["0", "c0ffee"])
def test_filtered_cursor_is_valid_only_with_the_same_mark(cursor: Cursor, mark: str) -> None:
    text = format_cursor(cursor, mark)
    assert parse_cursor(text, mark) == parse_cursor(format_cursor(cursor), mark) == cursor
    assert parse_cursor(text) is parse_cursor(text, mark + "0") is None


@CURSORS
def test_a_changed_cursor_is_another_one_or_none(cursor: Cursor) -> None:
    text = format_cursor(cursor)
    for at, char in product([*range(min(len(text), 50)), len(text) - 1], "AZaz09-_"):
        other = text[:at] + char + text[at + 1 :]
        assert (parse_cursor(other) == cursor) == (other == text), other


@pytest.mark.parametrize(
    "text",
    [
        *("", "=", "0", "AAAA", "k", "\ud800", "é", "é" * 66, "00" * 40, "ab" * 100_000),
        *(TEXT + "=", TEXT + ".", HEX.upper(), HEX[:-2] + "03"),
    ],
    ids=lambda text: ascii(text[-20:]),
)
def test_invalid_text_is_neither_cursor_nor_token(text: str) -> None:
    assert parse_cursor(text) is parse_hex(text) is None
