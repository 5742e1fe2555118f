"""Extracts the text of office files.

docx, pptx, odt, odp    XML in a ZIP archive. Paragraphs are yielded in file order: first the
                        body, then parts such as notes, headers and footers.
doc, ppt                The Office 97 to 2003 format: a small file system, the *compound file*,
                        whose files are called streams. A sector chain is never followed beyond
                        the length of the file, whatever its tables say.
rtf                     Groups in braces, control words after a backslash, and text. Non-ASCII
                        letters are Unicode numbers, or bytes in a font's code page.
"""

import codecs
import re
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from io import BytesIO
from typing import IO, Final
from xml.etree.ElementTree import Element, iterparse
from zipfile import ZipFile

_PARTS: Final = re.compile(
    r"content\.xml|styles\.xml"  # the styles have headers and footers
    r"|word/(?:document\d*|footnotes|endnotes|comments|header\d*|footer\d*)\.xml"
    r"|ppt/(?:slides/slide|notesSlides/notesSlide)(\d+)\.xml"
)
_PARAGRAPHS: Final = {"p", "h"}
_GAPS: Final = {**dict.fromkeys(("s", "tab", "line-break", "br", "cr"), " "), "noBreakHyphen": "-"}
_OPEN: Final = "{urn:oasis:names:tc:opendocument:xmlns:"
_OPEN_TEXT: Final = f"{_OPEN}text:1.0}}"
_SKIPPED_ELEMENTS: Final = {
    f"{_OPEN_TEXT}note-citation",
    "{http://purl.org/dc/elements/1.1/}creator",
    "{http://purl.org/dc/elements/1.1/}date",
    f"{_OPEN}meta:1.0}}creator-initials",
}
"""OpenDocument elements that interrupt a line: note numbers, comment authors and dates."""
_IMAGE_TEXT_ELEMENTS: Final = {f"{_OPEN}svg-compatible:1.0}}{name}" for name in ("title", "desc")}
"""Image titles and descriptions, which also interrupt a line but are indexed."""


COMPOUND_SIGNATURE: Final = bytes.fromhex("d0cf11e0a1b11ae1")
"""The signature of a compound file."""
_LAST: Final = 0xFFFFFFFA
"""Sector and entry numbers above this value mark the end of a chain."""
_ENTRY: Final = struct.Struct("<64sHBxIII36xII4x")
"""Name, its length, kind, left, right, child, first sector, size."""
_STREAM: Final = 2
_SMALL: Final = 4096
"""Shorter streams are packed into one stream, in sectors of `_SMALL_SECTOR` bytes."""
_SMALL_SECTOR: Final = 64

_WORD_97: Final = 0xC0
_ENCRYPTED: Final = 0x100
_SECOND_TABLE: Final = 0x200
_ONE_BYTE: Final = 1 << 30
"""Is set in the offset of a piece whose characters have one byte."""
_CODE: Final = re.compile("\x13[^\x13\x14\x15]*")
"""A field's code, such as a link's URL. The field's visible text follows the code."""
_CONTROLS: Final = {
    **dict.fromkeys(range(32), " "),
    **dict.fromkeys((0x0B, 0x0C, 0x0D), "\n"),
    **dict.fromkeys((0x14, 0x15, 0x1F), ""),
    0x1E: "-",
}

_RECORD: Final = struct.Struct("<HHI")
_HOLDS_RECORDS: Final = 0xF
_MASTER: Final = 0x03F8
_ENCODINGS: Final = {0x0FA0: "utf-16-le", 0x0FA8: "latin-1"}
"""The records of a presentation that are texts."""
_PASSWORD: Final = (0xF3D1C4DF).to_bytes(4, "little")


_TOKEN: Final = re.compile(
    rb"\\(?P<word>[a-zA-Z]{1,32})(?P<number>-?\d{1,10})? ?"
    rb"|(?P<hex>(?:\\'[0-9a-fA-F]{2}){1,4096})|\\(?P<sign>.)|(?P<brace>[{}])|(?P<text>[^\\{}]+)",
    re.DOTALL,
)
_HIDDEN_GROUPS: Final = frozenset(
    b"fonttbl colortbl stylesheet info pict objdata fldinst listtext pntext nonshppict shprslt sn"
    b" xe tc filetbl revtbl listtable".split()
)
"""Groups without visible text. Groups that start with a star are hidden too, except
`_VISIBLE_GROUPS`."""
_VISIBLE_GROUPS: Final = frozenset((b"footnote", b"annotation", b"shptxt"))
_RTF_SYMBOLS: Final = {
    **dict.fromkeys((b"par", b"line", b"row", b"page", b"sect", b"\n", b"\r"), "\n"),
    **dict.fromkeys((b"tab", b"cell", b"nestcell", b"~", b"emspace", b"enspace", b"bullet"), " "),
    **dict.fromkeys((b"emdash", b"endash", b"_"), "-"),
    **dict.fromkeys((b"lquote", b"rquote"), "'"),
    **dict.fromkeys((b"ldblquote", b"rdblquote"), '"'),
    **dict.fromkeys(_VISIBLE_GROUPS, " "),
}
_CODE_PAGE_BY_CHARSET: Final = {
    77: 10000,
    128: 932,
    129: 949,
    134: 936,
    136: 950,
    161: 1253,
    162: 1254,
    163: 1258,
    177: 1255,
    178: 1256,
    186: 1257,
    204: 1251,
    222: 874,
    238: 1250,
}
"""The code page of each character set that a font may have."""
_NAMED: Final = {10000: "mac_roman", 65001: "utf-8"}
_MAX_NESTING: Final = 1000


def office_text(data: bytes) -> Iterator[str]:
    """Yield the paragraphs of a ZIP-based office file.

    Raises `zipfile.BadZipFile` if the file is not a ZIP archive or is encrypted, and
    `xml.etree.ElementTree.ParseError` if a part is damaged.
    """
    with ZipFile(BytesIO(data)) as archive:
        parts = [found for name in archive.namelist() if (found := _PARTS.fullmatch(name))]
        for part in sorted(parts, key=_part_sort_key):
            with archive.open(part[0]) as file:
                yield from _paragraphs(file)


def _part_sort_key(part: re.Match[str]) -> tuple[bool, int, bool, str]:
    """Return the sort key of a part: the body first, and each slide before its notes."""
    return "document" not in part[0], int(part[1] or 0), "notes" in part[0], part[0]


def _paragraphs(file: IO[bytes]) -> Iterator[str]:
    # ElementTree resolves no external entities, and expat limits entity expansion.
    for _, element in iterparse(file):  # noqa: S314
        if (name := _local_tag_name(element)) in _PARAGRAPHS:
            is_open = element.tag.startswith(_OPEN_TEXT)
            yield "".join(element.itertext() if is_open else _ooxml_paragraph_text(element)) + "\n"
            element.clear()  # also, a paragraph in a text box is not read again with the outer one
        elif name in _GAPS:
            element.text = _GAPS[name]
        elif element.tag in _SKIPPED_ELEMENTS:
            element.text = None
        elif element.tag in _IMAGE_TEXT_ELEMENTS:
            element.text = f" {element.text or ''} "


def _ooxml_paragraph_text(paragraph: Element) -> Iterator[str]:
    """Yield the visible text of an Office Open XML paragraph, skipping other elements."""
    for element in paragraph.iter():
        if (name := _local_tag_name(element)) == "t" or name in _GAPS:
            yield element.text or ""


def _local_tag_name(element: Element) -> str:
    return element.tag.rpartition("}")[2]


def old_office_text(data: bytes) -> Iterator[str]:
    """Yield the text of a compound file.

    Raises `ValueError` if it is encrypted, too old, or neither a document nor a presentation, and
    `struct.error` if it is damaged.
    """
    file = _CompoundFile(data)
    if document := file.stream("WordDocument"):
        yield _CODE.sub("", "".join(_word_document_text(file, document))).translate(_CONTROLS)
    elif slides := file.stream("PowerPoint Document"):
        if file.stream("Current User")[12:16] == _PASSWORD:
            raise ValueError("it has a password")
        yield from _powerpoint_text(slides)
    else:
        raise ValueError("it contains neither a document nor slides")


class _CompoundFile:
    """The streams at the top of a compound file."""

    def __init__(self, data: bytes) -> None:
        shift, first_entry, first_small, more = struct.unpack_from("<30xH16xI8xI4xI", data)
        self._size = 1 << min(max(shift, 9), 12)
        self._data = data[self._size :]
        sectors, max_sectors = _unpack_uint32s(data[76:512]), len(self._data) // self._size + 1
        while more < _LAST and len(sectors) < max_sectors:
            *further, more = _unpack_uint32s(self._sector(more)) or [_LAST]
            sectors += further
        self._table = _unpack_uint32s(b"".join(map(self._sector, sectors[:max_sectors])))
        self._small_table = _unpack_uint32s(self._read_large_stream(first_small))
        entries = list(_ENTRY.iter_unpack(self._read_large_stream(first_entry)))
        *_, top, first, _ = entries[0]
        self._small = self._read_large_stream(first)
        self._streams: dict[str, tuple[int, int]] = {}
        waiting, seen = [top], {0}
        while waiting:
            if (number := waiting.pop()) < len(entries) and number not in seen:
                seen.add(number)
                name, length, kind, left, right, _, first, size = entries[number]
                waiting += (left, right)
                if kind == _STREAM:
                    self._streams[name[: length - 2].decode("utf-16-le", "replace")] = first, size

    def stream(self, name: str) -> bytes:
        """Return a stream; empty if there is none of that name."""
        first, size = self._streams.get(name, (_LAST, 0))
        if size < _SMALL:
            return _read_sector_chain(self._small, _SMALL_SECTOR, self._small_table, first)[:size]
        return self._read_large_stream(first)[:size]

    def _sector(self, number: int) -> bytes:
        return self._data[number * self._size : (number + 1) * self._size]

    def _read_large_stream(self, first: int) -> bytes:
        return _read_sector_chain(self._data, self._size, self._table, first)


def _unpack_uint32s(data: bytes) -> list[int]:
    return list(struct.unpack_from(f"<{len(data) // 4}I", data))


def _read_sector_chain(data: bytes, size: int, table: Sequence[int], number: int) -> bytes:
    """Concatenate the sectors of a stream. ``table`` maps each sector to the next one."""
    sectors: list[bytes] = []
    while number < len(table) and len(sectors) * size < len(data):
        sectors.append(data[number * size : (number + 1) * size])
        number = table[number]
    return b"".join(sectors)


def _word_document_text(file: _CompoundFile, document: bytes) -> Iterator[str]:
    """Yield the pieces of a document in their order: the body, notes, headers and text boxes."""
    version, flags = struct.unpack_from("<2xH6xH", document)
    if version < _WORD_97 or flags & _ENCRYPTED:
        text = "it has a password" if flags & _ENCRYPTED else "it is of Word 95 or older"
        raise ValueError(text)
    table = file.stream("1Table" if flags & _SECOND_TABLE else "0Table")
    [at] = struct.unpack_from("<I", document, 0x1A2)
    while table[at] == 1:  # skip the formatting records before the piece table
        at += 3 + struct.unpack_from("<H", table, at + 1)[0]
    count = (struct.unpack_from("<I", table, at + 1)[0] - 4) // 12
    starts = struct.unpack_from(f"<{count + 1}I", table, at + 5)
    left = len(document)
    for number in range(count):
        [offset] = struct.unpack_from("<2xI", table, at + 9 + 4 * count + 8 * number)
        length = max(0, min(starts[number + 1] - starts[number], left))
        left -= length
        if offset & _ONE_BYTE:
            start = (offset - _ONE_BYTE) // 2
            yield document[start : start + length].decode("cp1252", "replace")
        else:
            yield document[offset : offset + 2 * length].decode("utf-16-le", "replace")


def _powerpoint_text(records: bytes) -> Iterator[str]:
    """Yield the text of slides and notes, skipping the slide masters."""
    at = 0
    while at + _RECORD.size <= len(records):
        version, kind, size = _RECORD.unpack_from(records, at)
        at += _RECORD.size
        if kind in _ENCODINGS:
            text = records[at : at + size].decode(_ENCODINGS[kind], "replace")
            if text != "*":  # a placeholder for a date or slide number
                yield text.translate(_CONTROLS) + "\n"
        if version & _HOLDS_RECORDS != _HOLDS_RECORDS or kind == _MASTER:
            at += size


@dataclass(slots=True)
class _RtfGroup:
    """The RTF state that applies until the group's closing brace."""

    is_seen: bool = True  # whether its text is shown
    is_deleted: bool = False  # whether the text is a deletion that was tracked
    font: int | None = None  # number of the font; None for the usual one
    spare: int = 1  # fallback characters that follow a Unicode escape


def rtf_text(data: bytes) -> Iterator[str]:
    """Yield the text of an RTF file, line by line.

    Raises `ValueError` if its groups are nested too deeply.
    """
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):  # re-saved by a text editor
        data = data.decode("utf-16", "replace").encode("cp1252", "replace")
    reader = _RtfReader()
    while found := _TOKEN.search(data, reader.at):
        reader.handle_token(found)
        if reader.line[-1:] == ["\n"]:
            yield reader.end_line()
    yield reader.end_line()


def _as_utf_8(data: bytes) -> str | None:
    """Decode non-ASCII UTF-8, which scripts write regardless of the font, or return None."""
    try:
        return None if data.isascii() else data.translate(None, b"\r\n").decode()
    except UnicodeDecodeError:
        return None


class _RtfReader:
    """Follows the groups and fonts of one file, and collects its text."""

    def __init__(self) -> None:
        self.at = 0  # where the next token is looked for
        self.line: list[str] = []  # the text since the last `end_line`
        self._group = _RtfGroup(is_seen=False)
        self._outer: list[_RtfGroup] = []
        self._pages: dict[int | None, int] = {None: 1252}
        self._usual_font: int | None = None
        self._bytes = bytearray()
        self._skipped = 0

    def end_line(self) -> str:
        """Return the collected text, with surrogate pairs combined."""
        self._emit("")
        text, self.line = "".join(self.line), []
        return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace")

    def handle_token(self, found: re.Match[bytes]) -> None:
        """Process the next token."""
        self.at = found.end()
        if found["text"] and not self._skipped and (text := _as_utf_8(found["text"])):
            self._emit(text)
        elif found["text"]:
            self._buffer_bytes(found["text"].translate(None, b"\r\n"))
        elif found["hex"]:
            self._buffer_bytes(bytes.fromhex(found["hex"].replace(b"\\'", b"").decode()))
        elif found["sign"] in {b"\\", b"{", b"}"}:
            self._buffer_bytes(found["sign"])
        else:
            self._emit("")
            self._skipped = 0
            if found["brace"]:
                self._handle_brace(opens=found["brace"] == b"{")
            else:
                self._handle_control_word(
                    found["word"] or found["sign"], int(found["number"] or 1)
                )

    def _handle_brace(self, *, opens: bool) -> None:
        if len(self._outer) > _MAX_NESTING:
            raise ValueError("its groups are nested too deeply")
        if opens:
            self._outer.append(self._group)
            self._group = replace(self._group)
        elif self._outer:
            self._group = self._outer.pop()

    def _handle_control_word(self, word: bytes, number: int) -> None:
        group = self._group
        if word in _VISIBLE_GROUPS or word == b"rtf":
            group.is_seen = True
        elif word in _HIDDEN_GROUPS or word == b"*":
            group.is_seen = False
        if word in _RTF_SYMBOLS:
            self._emit(_RTF_SYMBOLS[word])
        elif word == b"u":
            self._emit(chr(number & 0xFFFF))
            self._skipped = group.spare
        elif word == b"bin":
            self.at += max(0, number)
        else:
            self._apply_setting(word, number)

    def _apply_setting(self, word: bytes, number: int) -> None:
        group = self._group
        match word:
            case b"uc":
                group.spare = max(0, number)
            case b"f":
                group.font = number
            case b"deff":
                self._usual_font = number
            case b"plain":
                group.font, group.is_deleted = None, False
            case b"deleted":
                group.is_deleted = bool(number)
            case b"ansicpg":
                self._pages[None] = number
            case b"fcharset" if number in _CODE_PAGE_BY_CHARSET:
                self._pages[group.font] = _CODE_PAGE_BY_CHARSET[number]

    def _buffer_bytes(self, data: bytes) -> None:
        """Buffer bytes for decoding: a two-byte character may have only one byte in hex."""
        self._bytes += data[self._skipped :]
        self._skipped = max(0, self._skipped - len(data))

    def _emit(self, text: str) -> None:
        """Append the buffered bytes to the line, followed by ``text``."""
        if self._group.is_seen and not self._group.is_deleted:
            self.line += filter(None, (self._buffered_text() if self._bytes else "", text))
        self._bytes.clear()

    def _buffered_text(self) -> str:
        font = self._usual_font if self._group.font is None else self._group.font
        page = self._pages.get(font) or self._pages[None]
        with suppress(LookupError):
            return self._bytes.decode(_NAMED.get(page, f"cp{page}"), "replace")
        return self._bytes.decode("cp1252", "replace")
