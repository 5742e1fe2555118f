"""Tests for parsing, formatting and rejecting HTTP header fields."""

from urllib.parse import unquote

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import MAX_TIME
from aeorsync.errors import BadRangeError, BadRequestError, NotFoundError
from aeorsync.wire import headers
from aeorsync.wire.headers import ETag, ETags

opaques = st.text("abcXYZ019-_,*/ W".replace(" ", ""), max_size=12)
tags = st.builds(ETag, opaques, st.booleans())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("*", ETags(is_any=True)),
        (" * ", ETags(is_any=True)),
        ('"a"', ETags(is_any=False, tags=(ETag("a"),))),
        ('W/"a"', ETags(is_any=False, tags=(ETag("a", is_weak=True),))),
        ('"a","b"', ETags(is_any=False, tags=(ETag("a"), ETag("b")))),
        ('"a" ,\t W/"b,c"', ETags(is_any=False, tags=(ETag("a"), ETag("b,c", is_weak=True)))),
        ('"a", , "b"', ETags(is_any=False, tags=(ETag("a"), ETag("b")))),
        ('""', ETags(is_any=False, tags=(ETag(""),))),
        ('"*"', ETags(is_any=False, tags=(ETag("*"),))),
    ],
)
def test_etag_list_is_parsed(text: str, expected: ETags) -> None:
    assert headers.parse_etags(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        *("", "a", '"a', 'a"', '"a b"', '"\x7f"', '"é"', '"a"\n', 'w/"a"', 'W/ "a"'),
        *('"a" "b"', '"a""b"', '"a",', ',"a"', '*, "a"', '"a", *'),
        ",".join(['"a"'] * 65),
        '"' + "a" * 16_384 + '"',
        '"a"' + "," * 16_000,
    ],
)
def test_malformed_etag_list_is_rejected(text: str) -> None:
    with pytest.raises(BadRequestError):
        headers.parse_etags(text)


@settings(max_examples=30)
@given(st.lists(tags, min_size=1, max_size=64))
def test_etags_round_trip(some: list[ETag]) -> None:
    text = ", ".join(
        ("W/" if tag.is_weak else "") + headers.format_etag(tag.opaque) for tag in some
    )
    parsed = headers.parse_etags(text)
    assert parsed == ETags(is_any=False, tags=tuple(some))
    assert parsed.names() == [tag.opaque for tag in some]


@pytest.mark.parametrize(
    "text", ['"a_-b"', 'W/"a_-b"', '"a_-b-gzip"', '"a_-b-br"', '"a_-b--gzip"']
)
def test_etag_still_matches_after_a_proxy_compressed_the_response(text: str) -> None:
    assert "a_-b" in headers.parse_etags(text).names()


@pytest.mark.parametrize(
    ("text", "size", "expected"),
    [
        ("bytes=0-0", 10, (0, 1)),
        ("bytes=2-5", 10, (2, 6)),
        ("bytes=2-", 10, (2, 10)),
        ("bytes=-3", 10, (7, 10)),
        ("bytes=-30", 10, (0, 10)),
        ("bytes=9-99", 10, (9, 10)),
        ("bytes=0-9999999999999999999", 10, (0, 10)),
        ("bytes=0-" + "9" * 20, 10, (0, 10)),
        ("bytes=-" + "9" * 5000, 10, (0, 10)),
        ("bytes=" + "0" * 30 + "2-" + "0" * 5000 + "5", 10, (2, 6)),
        ("Bytes=0-1", 10, (0, 2)),
        ("bytes= 0-1 ", 10, (0, 2)),
        ("items=0-1", 10, None),
        ("bytes 0-1", 10, None),
        ("", 10, None),
        ("0-1", 0, None),
        ("bytes=0-1,3-4", 10, None),
        ("bytes=-1", 0, None),
        ("bytes=0-", 0, None),
        ("bytes=0-99", 0, None),
    ],
)
def test_a_range_is_read_or_ignored(
    text: str, size: int, expected: tuple[int, int] | None
) -> None:
    assert headers.parse_range(text, size) == expected


@pytest.mark.parametrize(
    ("span", "size"),
    [
        *[(span, 10) for span in ("-0", "5-4", "10-", "10-20", "9" * 20 + "-")],
        *[
            (span, 10)
            for span in ("", "-", "a-b", "0-1x", "+1-2", "--1", "0-1\n", "\u0661-\u0662")
        ],
        ("1-", 0),
    ],
)
def test_unsatisfiable_range_error_reports_the_size(span: str, size: int) -> None:
    with pytest.raises(BadRangeError) as caught:
        headers.parse_range(f"bytes={span}", size)
    assert caught.value.size == size


@settings(max_examples=30)
@given(st.text("bytes=-0123, ", max_size=14).map("bytes={}".format), st.integers(0, 40))
def test_a_served_range_lies_within_the_file(text: str, size: int) -> None:
    try:
        found = headers.parse_range(text, size)
    except BadRangeError:
        return
    if found is None:
        assert "," in text or not size
        return
    assert 0 <= found[0] < found[1] <= size


def test_content_range_counts_the_last_byte() -> None:
    assert headers.format_content_range(2, 6, 10) == "bytes 2-5/10"
    assert headers.format_unsatisfied_range(10) == "bytes */10"


@pytest.mark.parametrize(
    ("text", "ns"),
    [
        ("0", 0),
        ("1700000000000", 1_700_000_000_000_000_000),
        ("1700000000000.000001", 1_700_000_000_000_000_001),
        ("1.5", 1_500_000),
        ("-0.000001", -1),
        ("-1.5", -1_500_000),
        ("4611686018427.387903", MAX_TIME),
        ("-4611686018427.387903", -MAX_TIME),
    ],
)
def test_a_time_is_milliseconds_with_a_fraction(text: str, ns: int) -> None:
    assert headers.parse_mtime(text) == ns
    assert headers.format_mtime(ns) == text


@pytest.mark.parametrize(
    "text",
    [
        *("", "-", ".", "1.", ".5", "1.0000001", "+1", "1e3", " 1", "1\n", "--1", "NaN", "inf"),
        *("0x1", "1_0", "\u0661", "9" * 17),
    ],
)
def test_a_time_of_another_form_is_refused(text: str) -> None:
    with pytest.raises(BadRequestError):
        headers.parse_mtime(text)


@settings(max_examples=30)
@given(st.integers(-MAX_TIME, MAX_TIME))
def test_mtime_round_trips(ns: int) -> None:
    assert headers.parse_mtime(headers.format_mtime(ns)) == ns


def test_out_of_range_mtime_is_clamped() -> None:
    assert headers.parse_mtime("9999999999999999") == MAX_TIME
    assert headers.parse_mtime("-4611686018427.387904") == -MAX_TIME
    assert headers.format_mtime(1 << 90) == headers.format_mtime(MAX_TIME)


@pytest.mark.parametrize("text", ["755", "0755", "700", "644", "0644", "611"])
def test_a_mode_tells_whether_the_owner_may_execute(text: str) -> None:
    is_executable = text[-3] == "7"
    assert headers.parse_mode(text) is is_executable
    assert headers.parse_mode(headers.format_mode(is_executable=is_executable)) is is_executable


@pytest.mark.parametrize(
    "text", ["", "7", "75", "4755", "07755", "00755", "788", "0o755", "rwx", "755\n", "-755"]
)
def test_any_other_mode_is_refused(text: str) -> None:
    with pytest.raises(BadRequestError):
        headers.parse_mode(text)


@pytest.mark.parametrize(
    ("path", "text"),
    [("/a/b.txt", "/a/b.txt"), ("/a b%", "/a%20b%25"), ("/é", "/%C3%A9"), ("/a;'\"", "/a;'\"")],
)
def test_a_path_in_a_header_is_percent_encoded(path: str, text: str) -> None:
    assert headers.format_path(path) == text


@settings(max_examples=30)
@given(st.text(max_size=20))
def test_path_header_round_trips(text: str) -> None:
    try:
        path = paths.parse(text)
    except BadRequestError, NotFoundError:
        return
    printed = headers.format_path(path)
    assert all("\x21" <= char <= "\x7e" for char in printed)
    assert headers.parse_path(printed) == TreePath(path)


@pytest.mark.parametrize("text", ["/é", "/%ff", "/a/../b", "/\ud800"])
def test_a_header_that_is_no_path_is_refused(text: str) -> None:
    with pytest.raises(BadRequestError):
        headers.parse_path(text)


@pytest.mark.parametrize("name", ["a.zip", 'a"b\\c%41.zip', "é日.zip", "a\r\nb", "a;b=c, d.zip"])
def test_attachment_has_an_ascii_and_a_utf8_filename(name: str) -> None:
    field = headers.format_attachment(name)
    assert field.isascii()
    assert field.isprintable()
    first, _, whole = field.removeprefix('attachment; filename="').partition(
        "\"; filename*=UTF-8''"
    )
    assert len(first) == len(name)
    assert not set('"\\%') & set(first)
    assert unquote(whole) == name


def test_raw_utf8_attachment_name_has_no_quotes_or_control_characters() -> None:
    field = headers.format_attachment('é"\\\r\n\u202e.txt', raw_utf8=True)
    assert field.encode("latin-1").decode().startswith('attachment; filename="é_____.txt";')
