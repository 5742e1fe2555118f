"""Extracts the text of office files.

docx, pptx, odt, odp    XML in a ZIP archive. Paragraphs are yielded in file order: first the
                        body, then parts such as notes, headers and footers.
doc, ppt                The Office 97 to 2003 format: a small file system, the *compound file*,
                        whose files are called streams. olefile reads the streams.
rtf                     striprtf reads the body, without notes, comments, headers and footers.

The limits of the indexer process stop a file that takes too much time or memory.
"""

import re
import struct
from collections.abc import Iterator
from io import BytesIO
from typing import IO, Final
from xml.etree.ElementTree import Element, iterparse
from zipfile import ZipFile

from olefile import OleFileIO
from striprtf.striprtf import rtf_to_text

from aeorsync.node.search.decoding import decode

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

_UNESCAPED_SECOND_BYTE: Final = re.compile(r"(\\'[89a-f][0-9a-f])([@-\[\]-z|~]|\\[\\{}])")
"""A two-byte character in RTF with only its first byte in hex, which striprtf cannot decode."""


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
    `OSError` or `struct.error` if it is damaged.
    """
    file = OleFileIO(BytesIO(data))
    if file.exists("WordDocument"):
        yield _CODE.sub("", "".join(_word_document_text(file))).translate(_CONTROLS)
    elif file.exists("PowerPoint Document"):
        user = file.openstream("Current User").read() if file.exists("Current User") else b""
        if user[12:16] == _PASSWORD:
            raise ValueError("it has a password")
        yield from _powerpoint_text(file.openstream("PowerPoint Document").read())
    else:
        raise ValueError("it contains neither a document nor slides")


def _word_document_text(file: OleFileIO[str]) -> Iterator[str]:
    """Yield the pieces of a document in their order: the body, notes, headers and text boxes."""
    document = file.openstream("WordDocument").read()
    version, flags = struct.unpack_from("<2xH6xH", document)
    if version < _WORD_97 or flags & _ENCRYPTED:
        text = "it has a password" if flags & _ENCRYPTED else "it is of Word 95 or older"
        raise ValueError(text)
    table = file.openstream("1Table" if flags & _SECOND_TABLE else "0Table").read()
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


def rtf_text(data: bytes) -> str:
    """Return the text of an RTF file."""
    source = decode(data) or data.decode("latin-1")  # pictures may be binary
    escaped = _UNESCAPED_SECOND_BYTE.sub(_escape_second_byte, source)
    return rtf_to_text(escaped, errors="replace")


def _escape_second_byte(character: re.Match[str]) -> str:
    first, second = character.groups()
    return rf"{first}\'{ord(second[-1]):02x}"
