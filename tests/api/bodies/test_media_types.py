"""A file's media type is the declared one, or is guessed from its name and first bytes."""

from contextlib import suppress

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from aeorsync.errors import BadRequestError
from aeorsync.node.api.bodies.media_types import HEAD_SIZE, UNKNOWN, content_type, to_header_value

STRING = b"text/plain;charset=UTF-8"
"""The content type that a browser sends for every string body."""


@pytest.mark.parametrize(
    ("name", "stated", "kept"),
    [
        ("a.bin", b"image/x-mine", "image/x-mine"),
        ("a.HTML", b"application/octet-stream", "text/html"),
        ("a.png", b"application/octet-stream; x=y", "image/png"),
        ("a.json", b"application/x-www-form-urlencoded", "application/json"),
        ("a.tar.gz", None, "application/gzip"),
        ("a.woff2", None, "font/woff2"),
        ("a.odt", None, "application/vnd.oasis.opendocument.text"),
        (".html", None, UNKNOWN),
        ("a.css", STRING, "text/css;charset=UTF-8"),
        ("a.js", b"text/plain; charset=utf-8", "application/javascript"),
        ("a.svg", STRING, "image/svg+xml"),
        ("a.json", STRING, "application/json"),
        ("a.png", STRING, STRING.decode()),
        ("noending", STRING, STRING.decode()),
        ("source.html", b"text/plain", "text/plain"),
    ],
)
def test_missing_or_generic_media_type_is_guessed_from_the_file_name(
    name: str, stated: bytes | None, kept: str
) -> None:
    assert content_type(stated, name, b"\0") == kept


@pytest.mark.parametrize(
    ("name", "kept"),
    [
        ("a.ai", "application/postscript"),
        ("a.avi", "video/x-msvideo"),
        ("a.exe", UNKNOWN),
        ("a.js", "application/javascript"),
        ("a.wav", "audio/x-wav"),
        ("a.toml", "text/plain"),
        ("a.yaml", "text/plain"),
    ],
)
def test_the_version_of_python_causes_no_false_conflict(name: str, kept: str) -> None:
    """Equal uploads to two nodes are in conflict if the nodes guess different types."""
    assert content_type(None, name, b"text") == kept


def test_first_bytes_distinguish_text_from_binary_without_type_or_extension() -> None:
    full = b"a" * HEAD_SIZE
    cut = [full[at:] + "😀".encode() for at in (1, 2, 3)]
    for data in (b"", "plain é".encode(), full + b"\0", *cut):
        assert content_type(None, "noending", data) == "text/plain", data[-9:]
    for data in (b"nul \0 inside", b"\xff\xfe", b"cut \xc3"):
        assert content_type(None, "noending", data) == UNKNOWN, data


@settings(max_examples=30)
@example("text/x\r\nSet-Cookie: a")
@example("text/x\n")
@given(st.text(max_size=300))
def test_stored_media_type_is_a_valid_header_and_none_splits_a_header(text: str) -> None:
    assert not set(to_header_value(text)) & set(b"\r\n")
    with suppress(BadRequestError):
        kept = content_type(text.encode(), "a", b"")
        assert to_header_value(kept) == kept.encode("ascii")
