"""The three-way merge of texts combines edits to different lines, and refuses to guess."""

import codecs
from itertools import permutations

import pytest

from aeorsync.core.line_diff import Budget
from aeorsync.core.text_merge import MAX_MERGE_SIZE, Refusal, merge_texts

BOM = codecs.BOM_UTF8


def merged(ancestor, *sides, path="note.txt"):
    [result] = {merge_texts(ancestor, order, path=path) for order in permutations(sides)}
    return result


def lines(letters):
    return b"".join(b"%c\n" % letter for letter in letters.encode())


@pytest.mark.parametrize(
    ("ancestor", "sides", "result"),
    [
        ("abc", ["Abc", "abC"], "AbC"),
        ("abc", ["Abc", "aBc"], "ABc"),
        ("abc", ["Abc", "aBc", "abC"], "ABC"),
        ("abc", ["xabc", "abcy"], "xabcy"),
        ("abc", ["abC", "abcy"], "abCy"),
        ("abc", ["bc", "ac"], "c"),
        ("abc", ["Abc", "ac"], "Ac"),
        ("abcde", ["AbCde", "abCdE"], "AbCdE"),
        ("abbc", ["abc", "abc"], "abc"),
        ("", ["", "a"], "a"),
    ],
)
def test_edits_to_different_lines_are_merged_in_any_order(ancestor, sides, result):
    assert merged(lines(ancestor), *map(lines, sides)) == lines(result)


@pytest.mark.parametrize(
    ("ancestor", "sides"),
    [
        ("abc", ["aXc", "aYc"]),
        ("abc", ["aXc", "ac"]),
        ("abc", ["Abc", "abX", "abY"]),
        ("abcd", ["ad", "abxcd"]),
        ("ab", ["aX", "abX"]),
        ("abbbc", ["abbc", "aXbbc"]),
        ("abc", ["bac", "Abc"]),
    ],
)
@pytest.mark.parametrize("path", ["note.txt", "main.py"])
def test_overlapping_and_ambiguous_edits_are_refused(ancestor, sides, path):
    assert merged(lines(ancestor), *map(lines, sides), path=path) is Refusal.OVERLAP


@pytest.mark.parametrize(
    ("ancestor", "sides", "result"),
    [
        ("abc", ["Abc", "aBc"], "ABc"),
        ("abc", ["bc", "ac"], "c"),
        ("abc", ["abC", "abcy"], "abCy"),
        ("abc", ["abcy", "abcx"], "abcxy"),
        ("abc", ["abcz", "abcx", "abcy"], "abcxyz"),
        ("abc", ["ac", "abxc"], "axc"),
        ("abc", ["aXYc", "abzc"], "aXYzc"),
        ("", ["a", "b"], "ab"),
    ],
)
def test_edits_that_touch_are_merged_only_in_notes(ancestor, sides, result):
    texts = [*map(lines, (ancestor, *sides))]
    for path in ("/a/list.txt", "LIST.MD", "list.org"):
        assert merged(*texts, path=path) == lines(result)
    for path in ("main.py", "md", "/a.md/Makefile", "CMakeLists.txt", "requirements-dev.txt"):
        assert merged(*texts, path=path) is Refusal.OVERLAP


@pytest.mark.parametrize(
    ("ancestor", "one", "other", "result"),
    [
        (b"a\r\nb\nc", b"A\r\nb\nc", b"a\r\nb\nC", b"A\r\nb\nC"),
        (b"a\r\nb", b"A\r\nb", b"a\r\nB", b"A\r\nB"),
        (b"a\nb\nc\n", b"A\nb\nc\n", b"a\nb\nc", b"A\nb\nc"),
        (BOM + b"a\nb\n", BOM + b"x\na\nb\n", BOM + b"a\nB\n", BOM + b"x\na\nB\n"),
        (b"a\n", BOM + b"a\n", b"x\na\n", BOM + b"x\na\n"),
        (BOM + b"a\n", b"a\n", BOM + b"a\nx\n", b"a\nx\n"),
        (b"\xe4\nb\nc\n", b"\xf6\nb\nc\n", b"\xe4\nb\nC\n", b"\xf6\nb\nC\n"),
        (b"a\nb\n", b"a\nB", b"a\nb\nc\n", b"a\nB\nc"),
        (b"a\nb\n", b"a\r\nb\r\n", b"a\nb\nc\n", b"a\r\nb\r\nc\r\n"),
        (b"a", b"a\r\nx", b"a\r\ny", b"a\r\nx\r\ny"),
        (b"a\r\nb", b"a", b"x\r\na\r\nb", b"x\r\na"),
        (b"a\nb\nc\n", b"\xe4\nb\nc\n", "a\nb\nä\n".encode(), Refusal.ENCODING),
    ],
)
def test_line_endings_byte_order_marks_and_a_missing_final_newline_are_preserved(
    ancestor, one, other, result
):
    assert merged(ancestor, one, other) == result


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_utf16_with_a_byte_order_mark_is_merged_by_its_lines(encoding):
    # U+0A0A contains the byte of a line feed.
    texts = ["a\r\n\u0a0a\r\nc", "A\r\n\u0a0a\r\nc", "a\r\n\u0a0a\r\nC", "A\r\n\u0a0a\r\nC"]
    ancestor, one, other, result = (f"\ufeff{text}".encode(encoding) for text in texts)
    assert merged(ancestor, one, other) == result
    assert merged(ancestor, one, other, path="settings.reg") is Refusal.ENCODING
    assert merged(ancestor, one, texts[2].encode()) is Refusal.ENCODING
    assert merged(ancestor, one, other + b"x") is Refusal.BINARY


@pytest.mark.parametrize("start", [b"\0\n", b"\x89PNG\r\n\x1a\n", b"%PDF-1.4\n"])
def test_binary_files_are_refused(start):
    assert merged(*(start + lines(text) for text in ("abc", "Abc", "abC"))) is Refusal.BINARY


def test_files_and_results_over_one_mebibyte_are_refused():
    middle = b"m" * (MAX_MERGE_SIZE - 5) + b"\n"
    ancestor = b"a\n" + middle + b"c\n"
    assert merged(ancestor, b"A" + ancestor[1:], ancestor[:-2]) == b"A\n" + middle
    assert merged(ancestor, b"A" + ancestor, ancestor[:-2]) is Refusal.TOO_LARGE
    assert merged(middle, b"one\n" + middle, middle + b"two\n") is Refusal.TOO_LARGE


def test_json_that_would_stop_parsing_or_repeat_a_key_is_refused():
    ancestor = b'{\n"a": 1,\n"b": 2,\n"c": 3\n}\n'
    first, last = ancestor.replace(b"1", b"7"), ancestor.replace(b"3", b"9")
    assert merged(ancestor, first, last) == first.replace(b"3", b"9")
    top, bottom = ancestor.replace(b"{", b'{\n"k": 0,'), ancestor.replace(b"2,", b'2,\n"k": 5,')
    assert merged(ancestor, top, bottom) is Refusal.INVALID_JSON
    trailing_comma = (b"[\n1,\n2\n]\n", b"[\n2\n]\n", b"[\n1,\n2,\n]\n")
    assert merged(*trailing_comma) is Refusal.INVALID_JSON
    both_valid = (b"[\n1\n,2\n,3\n]\n", b"[\n\n2\n,3\n]\n", b"[\n1\n,2\n]\n")
    assert merged(*both_valid) == b"[\n\n2\n]\n"


def test_the_work_of_a_merge_is_bounded_by_counted_steps():
    old = [b"%d\n" % number for number in range(500)]
    sides = [b"".join(old[::-1]), b"".join(old[1:])]
    assert merge_texts(b"".join(old), sides, Budget(50_000)) is Refusal.TOO_COMPLEX
    assert merged(b"\n" * MAX_MERGE_SIZE, b"\n" * 999_999, b"\n") is Refusal.TOO_COMPLEX


def test_every_refusal_has_an_explanation():
    assert len({refusal.explanation for refusal in Refusal}) == len(Refusal)
