"""Text in files that people wrote."""

import pytest

from aeorsync.core.text import decode_text
from aeorsync.errors import BadRequestError

TEXT = "first\r\ncaf\u00e9 \u65e5\u672c\r\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_byte_order_mark_selects_the_encoding_and_is_removed(encoding: str) -> None:
    assert decode_text(("\ufeff" + TEXT).encode(encoding)) == TEXT
    assert decode_text(TEXT.encode()) == TEXT


@pytest.mark.parametrize(
    ("data", "line"),
    [
        ("first\ncaf\u00e9".encode("latin-1"), 2),
        (TEXT.encode("utf-16-le"), 1),
        (b"a\nb\nc\0", 3),
        (("\ufeff" + "a\nb\n").encode("utf-16-le") + b"\0", 3),
    ],
)
def test_undecodable_text_is_rejected_with_its_line_number(data: bytes, line: int) -> None:
    with pytest.raises(BadRequestError, match=rf"line {line} .*UTF-8"):
        decode_text(data)
