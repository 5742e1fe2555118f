"""Decodes texts, HTML pages and e-mails, whatever program wrote them.

For the bytes of a text, the first rule that fits decides:

    a byte-order mark               UTF-8, UTF-16 or UTF-32
    ISO-2022 is stated              that; it looks like ASCII
    many NULs, on one side          UTF-16 without a mark
    many control characters         no text
    UTF-8, but for a few bytes      UTF-8
    anything else                   the most likely code page, by charset-normalizer if it is here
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

from aeorsync.search.kinds import HAS_GUESSES

_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # begins like the mark of UTF-16
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_SAMPLE: Final = 64 << 10
"""Bytes by which a code page is guessed."""
_USUAL: Final = "cp1252"
"""The code page of most old files, where nobody guesses."""
_PAGES: Final = [
    *("cp1252", "cp1250", "cp1251", "cp1253", "cp1254", "cp1255", "cp1256", "cp1257", "cp1258"),
    *("cp437", "cp850", "cp866", "cp874", "koi8_r"),
    *("cp932", "euc_jp", "gb18030", "big5", "euc_kr"),
]
"""Code pages that are guessed."""
_STATED: Final = re.compile("utf-16-|cp|iso8859-|koi8-|gb|big5|euc_|shift_|iso2022_|mac-|tis-")
"""Codecs that a file is believed; Python has others as well, such as base64 and zlib."""
_MEANT: Final = {"iso8859-1": _USUAL, "gb2312": "gb18030", "shift_jis": "cp932", "euc_kr": "cp949"}
"""The larger code pages that programs write under these names, and browsers read."""
_NOISE: Final = 0.02
"""Largest part of control characters in a text."""
_WRONG: Final = "\ufffd"
_DOUBT: Final = 2
"""In UTF-8, letters beyond ASCII take more bytes; so many more for each wrong one are enough."""
_CONTROLS: Final = bytes(set(range(32)) - set(b"\t\n\v\f\r\x1a\x1b"))
_HOLE: Final = re.compile(rb"\0{64,}")
"""What a power cut leaves in a log."""
_BEYOND_ASCII: Final = re.compile(rb"[\x80-\xff]")

_CHARSET: Final = re.compile(rb"""<meta[^>]+charset=["']?([\w-]{1,40})""", re.IGNORECASE)
_HEAD: Final = 4096
"""Bytes in which a page states its encoding."""
_MARKUP: Final = re.compile(
    r"<!--(?:-?>|.*?(?:--!?>|\Z))"
    r"|<(?P<unseen>script|style)(?![^\s>/])(?:[^<>]*/>|.*?(?:</(?P=unseen)[^>]*>?|\Z))"
    r"""|</?(?P<tag>[a-z][^\s/>]*)(?:[^>=]+|=\s*(?:"[^"]*"?|'[^']*'?)?)*>?"""
    r"|<[!?/][^>]*>?",
    re.IGNORECASE | re.DOTALL | re.ASCII,
)
"""What is no text. All that begins also matches, be it to the end of the page, so nothing is read
twice: the time goes with the size, which it does not in the parser of the standard library."""
_INLINE: Final = re.compile(
    "a|abbr|b|bd[io]|cite|code|del|dfn|em|font|i|ins|kbd|mark|q|s|samp|small|span|strong|su[bp]|u"
    "|var|wbr"
)
"""Elements that stand within a line, so that a word may go on behind them."""

_HEADERS: Final = ("Subject", "From", "To", "Cc", "Date")
_LONGEST: Final = 32_000
"""Characters of a header that are read: its time goes with the square of its length."""


def decode(data: bytes, stated: str | None = None) -> str | None:
    """Return a text; None if the bytes are none.

    ``data`` may end within a character; ``stated`` is the encoding that the file itself names.
    """
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return _read(data[len(mark) :], encoding)
    known = _known(stated)
    if known is not None and known.startswith("iso2022_"):
        return _read(data, known)
    sample = data[:_SAMPLE]
    order = _utf_16(sample) if b"\0" in sample else None
    if order is not None:
        return _read(data, order)
    sample = _HOLE.sub(b"", sample)
    if len(sample) - len(sample.translate(None, _CONTROLS)) > _NOISE * len(sample):
        return None
    text = _read(data, "utf-8")
    wrong = text.count(_WRONG)
    if not wrong or len(data) - len(text) > _DOUBT * wrong:
        return text
    return _read(data, known or _guess(data))


def _read(data: bytes, encoding: str) -> str:
    return codecs.getincrementaldecoder(encoding)("replace").decode(data)


def _utf_16(sample: bytes) -> str | None:
    """Return the byte order of a text in UTF-16, most of whose characters have a byte 0."""
    half = len(sample) // 2
    high, low = sample[::2].count(0), sample[1::2].count(0)
    if low > half // 2 and high <= half // 100:
        return "utf-16-le"
    return "utf-16-be" if high > half // 2 and low <= half // 100 else None


def _known(stated: str | None) -> str | None:
    """Return the codec of an encoding that a file names; None if that is none for texts."""
    try:
        name = None if stated is None else codecs.lookup(stated).name
    except (LookupError, ValueError):
        return None
    return _MEANT.get(name, name) if name is not None and _STATED.match(name) else None


def _guess(data: bytes) -> str:
    first = _BEYOND_ASCII.search(data)
    if first is None or not HAS_GUESSES:
        return _USUAL
    from charset_normalizer import from_bytes  # noqa: PLC0415  # most texts do not need it

    sample = data[max(0, first.start() - _HEAD) :][:_SAMPLE]
    if len(sample) == _SAMPLE:  # half a character would rule out its code page
        sample = sample[: max(map(sample.rfind, b" \n"))]
    found = [match.encoding for match in from_bytes(sample, cp_isolation=_PAGES)]
    # Western texts are nearly the same in the page of Central Europe.
    is_western = not found or (found[0] == "cp1250" and _USUAL in found)
    return _USUAL if is_western else found[0]


def page_text(data: bytes, stated: str | None = None) -> str | None:
    """Return the text of a page, without its scripts and styles; None if it is no text.

    ``stated`` is its encoding, if something else than the page itself states one.
    """
    if stated is None and (found := _CHARSET.search(data[:_HEAD])):
        stated = found[1].decode("ascii", "replace")
    source = decode(data, stated)
    return None if source is None else "".join(_texts(source))


def _texts(source: str) -> Iterator[str]:
    """Yield the texts between the tags, and line breaks between words that a reader sees apart."""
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
    """Reads the beginning of each header."""

    def header_source_parse(self, sourcelines: list[str]) -> tuple[str, str]:
        """See `Compat32`."""
        name, value = super().header_source_parse(sourcelines)
        return name, value[:_LONGEST]


def mail_text(data: bytes) -> Iterator[str]:
    """Yield what a reader sees of a mail: its head, its texts and the names of attachments."""
    mail = message_from_bytes(data.removeprefix(codecs.BOM_UTF8), policy=_ShortHeaders())
    for part in mail.walk():
        for name in _HEADERS:
            if value := part[name]:
                yield f"{_readable(value)}\n"
        if file_name := part.get_filename():
            yield f"{_readable(file_name)}\n"
        elif part.get_content_maintype() == "text":
            yield f"{_text(part)}\n"


def _text(part: Message) -> str:
    content = part.get_payload(decode=True)
    if not isinstance(content, bytes):
        return ""
    stated = part.get_content_charset()
    is_page = part.get_content_subtype() == "html"
    return (page_text(content, stated) if is_page else decode(content, stated)) or ""


def _readable(value: str) -> str:
    """Return a header whose letters beyond ASCII are encoded as words like ``=?utf-8?Q?...?=``."""
    try:
        pieces = decode_header(value)
    except HeaderParseError:
        return str(value)
    texts = (one if isinstance(one, str) else decode(one, stated) for one, stated in pieces)
    return " ".join("".join(text or "" for text in texts).split())
