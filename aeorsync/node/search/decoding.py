"""Decodes plain text, HTML pages and email in any common encoding.

The first matching rule determines the encoding:

    a byte-order mark               UTF-8, UTF-16 or UTF-32
    ISO-2022 is declared            ISO-2022, which looks like ASCII
    valid UTF-8 without a NUL       UTF-8, which a guess misreads if it has many symbols
    another encoding is declared    that encoding
    anything else                   the guess of charset-normalizer, or no text
"""

import codecs
import re
from collections.abc import Iterator
from contextlib import suppress
from email import message_from_bytes
from email.errors import HeaderParseError
from email.header import decode_header
from email.message import Message
from email.policy import Compat32
from html import unescape
from typing import Final

from charset_normalizer import from_bytes

from aeorsync.core.text import BYTE_ORDER_MARKS, on_one_line
from aeorsync.node.search.formats import MAX_PREFIX_BYTES

_CANDIDATES: Final = [
    *("utf_8", "utf_16_le", "utf_16_be"),
    *("cp1252", "cp1251", "cp1253", "cp1255", "cp1256", "cp866", "cp874", "koi8_r"),
    *("cp932", "euc_jp", "gb18030", "big5", "cp949"),
]
"""The encodings that may be guessed. With cp1250, most French and Spanish texts are misread."""
_SAMPLE_SIZE: Final = 16 << 10
"""The size in bytes of each of the five samples from which an encoding is guessed."""
_DECLARABLE_CODECS: Final = re.compile(
    "utf-16-|cp|iso8859-|koi8-|gb|big5|euc_|shift_|iso2022_|mac-|tis-"
)
"""Codecs that a file may declare. Python also has unsuitable codecs, such as base64 and zlib."""
_SUPERSETS: Final = {
    "iso8859-1": "cp1252",
    "gb2312": "gb18030",
    "shift_jis": "cp932",
    "euc_kr": "cp949",
}
"""The superset code pages that programs and browsers actually use for these names."""

_CHARSET: Final = re.compile(rb"""<meta[^>]+charset=["']?([\w-]{1,40})""", re.IGNORECASE)
_HEAD: Final = 4096
"""The number of leading bytes searched for a page's encoding declaration."""
_MARKUP: Final = re.compile(
    r"<!--(?:-?>|.*?(?:--!?>|\Z))"
    r"|<(?P<unseen>script|style)(?![^\s>/])(?:[^<>]*/>|.*?(?:</(?P=unseen)[^>]*>?|\Z))"
    r"""|</?(?P<tag>[a-z][^\s/>]*)(?:[^>=]+|=\s*(?:"[^"]*"?|'[^']*'?)?)*>?"""
    r"|<[!?/][^>]*>?",
    re.IGNORECASE | re.DOTALL | re.ASCII,
)
"""Matches markup. Every construct that starts also matches, if necessary to the end of the page,
so no input is scanned twice. The run time is linear, unlike that of the standard library's parser.
"""
_INLINE: Final = re.compile(
    "a|abbr|b|bd[io]|cite|code|del|dfn|em|font|i|ins|kbd|mark|q|s|samp|small|span|strong|su[bp]|u"
    "|var|wbr"
)
"""Inline elements, which do not end a word."""

_HEADERS: Final = ("Subject", "From", "To", "Cc", "Date")
_MAX_HEADER_CHARS: Final = 32_000
"""The maximum header length in characters. Parsing time is quadratic in the length."""


def decode(data: bytes, declared: str | None = None) -> str | None:
    """Decode bytes as text, or return None if they are binary.

    ``data`` may end in the middle of a character. ``declared`` is the encoding that the file
    declares.
    """
    for mark, encoding in BYTE_ORDER_MARKS:
        if data.startswith(mark):
            return _to_text(data[len(mark) :], encoding)
    known = _declared_codec(declared)
    if known is not None and known.startswith("iso2022_"):
        return _to_text(data, known)
    if b"\0" not in data:
        with suppress(UnicodeDecodeError):
            return _to_text(data, "utf-8", errors="strict")
    if known is not None:
        return _to_text(data, known)
    if len(data) == MAX_PREFIX_BYTES:  # half a character at the end would rule out its code page
        data = data[: data.rfind(b"\n", -_SAMPLE_SIZE)]
    # With a lower threshold, text in any other encoding would lose its ASCII words too.
    guess = from_bytes(data, chunk_size=_SAMPLE_SIZE, threshold=1, cp_isolation=_CANDIDATES).best()
    return None if guess is None else str(guess)


def _to_text(data: bytes, encoding: str, errors: str = "replace") -> str:
    """Decode bytes, leaving out an incomplete character at their end."""
    return codecs.getincrementaldecoder(encoding)(errors).decode(data)


def _declared_codec(declared: str | None) -> str | None:
    """Return the codec for a declared encoding, or None if it is not a text encoding."""
    if declared is None or not declared.isascii():
        return None
    try:
        name = codecs.lookup(declared).name
    except LookupError, ValueError:
        return None
    return _SUPERSETS.get(name, name) if _DECLARABLE_CODECS.match(name) else None


def html_text(data: bytes, declared: str | None = None) -> str | None:
    """Return an HTML page's text without scripts and styles, or None if it is binary.

    ``declared`` is an encoding declared outside the page, if any.
    """
    if declared is None and (found := _CHARSET.search(data[:_HEAD])):
        declared = found[1].decode("ascii", "replace")
    source = decode(data, declared)
    return None if source is None else "".join(_extract_html_text(source))


def _extract_html_text(source: str) -> Iterator[str]:
    """Yield the text between tags, with line breaks between visually separate words."""
    at = templates = 0
    for found in _MARKUP.finditer(source):
        if at < found.start() and not templates:
            yield unescape(source[at : found.start()])
        at = found.end()
        tag = (found["tag"] or found["unseen"] or "").lower()
        if tag == "template" and not found[0].endswith("/>"):
            templates = max(0, templates + (-1 if found[0].startswith("</") else 1))
        if tag and not _INLINE.fullmatch(tag):
            yield "\n"
    if not templates:
        yield unescape(source[at:])


class _ShortHeaders(Compat32):
    """An email policy that truncates long headers."""

    def header_source_parse(self, sourcelines: list[str]) -> tuple[str, str]:
        name, value = super().header_source_parse(sourcelines)
        return name, value[:_MAX_HEADER_CHARS]


def mail_text(data: bytes) -> Iterator[str]:
    """Yield the visible text of an email: headers, bodies and attachment names."""
    mail = message_from_bytes(data.removeprefix(codecs.BOM_UTF8), policy=_ShortHeaders())
    for part in mail.walk():
        for name in _HEADERS:
            if value := part[name]:
                yield f"{_mail_header_text(value)}\n"
        if file_name := part.get_filename():
            yield f"{_mail_header_text(file_name)}\n"
        elif part.get_content_maintype() == "text":
            yield f"{_extract_mail_part_text(part)}\n"


def _extract_mail_part_text(part: Message) -> str:
    content = part.get_payload(decode=True)
    if not isinstance(content, bytes):
        return ""
    declared = part.get_content_charset()
    is_page = part.get_content_subtype() == "html"
    return (html_text(content, declared) if is_page else decode(content, declared)) or ""


def _mail_header_text(value: str) -> str:
    """Decode a header that contains encoded words such as ``=?utf-8?Q?...?=``."""
    try:
        pieces = decode_header(value)
    except HeaderParseError:
        return str(value)
    texts = (one if isinstance(one, str) else decode(one, declared) for one, declared in pieces)
    return on_one_line("".join(text or "" for text in texts))
