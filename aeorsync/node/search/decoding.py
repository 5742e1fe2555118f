"""Decodes plain text, HTML pages and email in any common encoding.

The first matching rule determines the encoding:

    a byte-order mark               UTF-8, UTF-16 or UTF-32
    ISO-2022 is declared            ISO-2022, which looks like ASCII
    many NULs, on one side          UTF-16 without a mark
    many control characters         binary, not text
    UTF-8, except for a few bytes   UTF-8
    anything else                   the most likely code page, by charset-normalizer if installed
"""

import codecs
import re
from collections.abc import Iterator
from email import message_from_bytes
from email.errors import HeaderParseError
from email.header import decode_header
from email.message import Message
from email.policy import Compat32
from html import unescape
from typing import Final

from aeorsync.core.text import BYTE_ORDER_MARKS, on_one_line
from aeorsync.node.search.formats import CAN_DETECT_CODE_PAGES

_SAMPLE: Final = 64 << 10
"""The number of bytes used to detect a code page."""
_DEFAULT_CODE_PAGE: Final = "cp1252"
"""The code page of most old files, used when detection is unavailable."""
_CANDIDATE_CODE_PAGES: Final = [
    *("cp1252", "cp1250", "cp1251", "cp1253", "cp1254", "cp1255", "cp1256", "cp1257", "cp1258"),
    *("cp437", "cp850", "cp866", "cp874", "koi8_r"),
    *("cp932", "euc_jp", "gb18030", "big5", "euc_kr"),
]
"""Candidate code pages for detection."""
_DECLARABLE_CODECS: Final = re.compile(
    "utf-16-|cp|iso8859-|koi8-|gb|big5|euc_|shift_|iso2022_|mac-|tis-"
)
"""Codecs that a file may declare. Python also has unsuitable codecs, such as base64 and zlib."""
_SUPERSETS: Final = {
    "iso8859-1": _DEFAULT_CODE_PAGE,
    "gb2312": "gb18030",
    "shift_jis": "cp932",
    "euc_kr": "cp949",
}
"""The superset code pages that programs and browsers actually use for these names."""
_MAX_CONTROL_FRACTION: Final = 0.02
"""The maximum fraction of control characters in a text."""
_REPLACEMENT_CHAR: Final = "\ufffd"
_UTF8_EVIDENCE_RATIO: Final = 2
"""Data counts as UTF-8 if it has more than this many continuation bytes per invalid character."""
_CONTROLS: Final = bytes(set(range(32)) - set(b"\t\n\v\f\r\x1a\x1b"))
_NUL_RUN: Final = re.compile(rb"\0{64,}")
"""A run of NULs, as a power failure leaves in a log file."""
_BEYOND_ASCII: Final = re.compile(rb"[\x80-\xff]")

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
    sample = data[:_SAMPLE]
    order = _detect_utf_16(sample) if b"\0" in sample else None
    if order is not None:
        return _to_text(data, order)
    sample = _NUL_RUN.sub(b"", sample)
    if len(sample) - len(sample.translate(None, _CONTROLS)) > _MAX_CONTROL_FRACTION * len(sample):
        return None
    text = _to_text(data, "utf-8")
    wrong = text.count(_REPLACEMENT_CHAR)
    if not wrong or len(data) - len(text) > _UTF8_EVIDENCE_RATIO * wrong:
        return text
    return _to_text(data, known or _detect_code_page(data))


def _to_text(data: bytes, encoding: str) -> str:
    return codecs.getincrementaldecoder(encoding)("replace").decode(data)


def _detect_utf_16(sample: bytes) -> str | None:
    """Detect UTF-16 from the positions of NUL bytes. Return the codec name, or None."""
    half = len(sample) // 2
    high, low = sample[::2].count(0), sample[1::2].count(0)
    if low > half // 2 and high <= half // 100:
        return "utf-16-le"
    return "utf-16-be" if high > half // 2 and low <= half // 100 else None


def _declared_codec(declared: str | None) -> str | None:
    """Return the codec for a declared encoding, or None if it is not a text encoding."""
    if declared is None or not declared.isascii():
        return None
    try:
        name = codecs.lookup(declared).name
    except LookupError, ValueError:
        return None
    return _SUPERSETS.get(name, name) if _DECLARABLE_CODECS.match(name) else None


def _detect_code_page(data: bytes) -> str:
    first = _BEYOND_ASCII.search(data)
    if first is None or not CAN_DETECT_CODE_PAGES:
        return _DEFAULT_CODE_PAGE
    from charset_normalizer import from_bytes  # noqa: PLC0415  # most texts do not need it

    sample = data[max(0, first.start() - _HEAD) :][:_SAMPLE]
    if len(sample) == _SAMPLE:  # half a character would rule out its code page
        sample = sample[: max(map(sample.rfind, b" \n"))]
    found = [match.encoding for match in from_bytes(sample, cp_isolation=_CANDIDATE_CODE_PAGES)]
    # Western text decodes almost identically in the Central European code page.
    is_western = not found or (found[0] == "cp1250" and _DEFAULT_CODE_PAGE in found)
    return _DEFAULT_CODE_PAGE if is_western else found[0]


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
