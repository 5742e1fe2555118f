"""Extracts a file's text according to its type. Runs in the indexer (`search.process`)."""

import re
from collections.abc import Callable, Iterable, Iterator
from io import BytesIO
from typing import Final

from aeorsync.node.search.decoding import decode, html_text, mail_text
from aeorsync.node.search.formats import MAX_PREFIX_BYTES, ExtractorKind
from aeorsync.node.search.office import COMPOUND_SIGNATURE, office_text, old_office_text, rtf_text
from aeorsync.node.search.words import normalize_text

MAX_TEXT: Final = 1_000_000
"""The maximum number of characters extracted. Only the start of a longer file is searchable."""
_HEAD: Final = 4096
"""The number of leading bytes used to detect the format."""
_PDF_HYPHENATION_MARK: Final = "\x02"
"""Marks a word in a PDF that continues on the next line."""
_TERMINAL_ESCAPES: Final = re.compile("\x1b\\[[0-9;]*[mK]")
"""Terminal escape codes, which directly precede words in log files."""


def read_text(kind: ExtractorKind, data: bytes) -> str:
    """Return the start of a file's text, normalized, or an empty string if it has none.

    Raises `Exception` if the file is damaged or encrypted. Each library has its own exception
    types.
    """
    # Normalization can expand one character to eighteen.
    return normalize_text(_join_truncated(_READERS[kind](data)))[:MAX_TEXT]


def _extract_plain_text(data: bytes) -> Iterator[str]:
    yield _TERMINAL_ESCAPES.sub("", decode(data) or "")


def _extract_html(data: bytes) -> Iterator[str]:
    yield html_text(data) or ""


def _extract_document(data: bytes) -> Iterable[str]:
    """Read a doc, rtf or ppt file by its content, since such files often hold other formats."""
    if data.startswith(COMPOUND_SIGNATURE):
        return old_office_text(data)
    if data.startswith(b"PK"):
        return office_text(data)
    # The signatures are ASCII. This finds them after a byte-order mark and in UTF-16 too.
    head = data[:_HEAD].replace(b"\0", b"").decode("ascii", "ignore").lstrip().lower()
    if head.startswith("{\\rtf"):
        return [rtf_text(data)]
    prefix = data[:MAX_PREFIX_BYTES]
    if head.startswith("mime-version:"):
        return mail_text(prefix)
    text = html_text(prefix) if head.startswith("<") else decode(prefix)
    if text is None:
        raise ValueError("its format is unknown")
    return [text]


def _join_truncated(parts: Iterable[str]) -> str:
    found, size = [], 0
    for part in parts:
        found.append(part)
        size += len(part)
        if size >= MAX_TEXT:
            break
    return "".join(found)[:MAX_TEXT]


def _extract_spreadsheet(data: bytes) -> Iterator[str]:
    from python_calamine import CalamineWorkbook  # noqa: PLC0415  # optional dependency

    if not data.startswith(
        (COMPOUND_SIGNATURE, b"PK")
    ):  # banks and shops export HTML or text as sheets
        yield from _extract_document(data)
        return
    book = CalamineWorkbook.from_filelike(BytesIO(data))
    for name in book.sheet_names:
        yield f"{name}\n"
        for row in book.get_sheet_by_name(name, load_merged_cells=False).iter_rows():
            yield " ".join(_format_cell(value) for value in row if value != "") + "\n"


def _format_cell(value: object) -> str:
    """Format a cell value for display: 12, not 12.0."""
    return str(int(value)) if isinstance(value, float) and value.is_integer() else str(value)


def _extract_pdf(data: bytes) -> Iterator[str]:
    from pypdfium2 import PdfDocument  # type: ignore[import-untyped]  # noqa: PLC0415  # large

    with PdfDocument(data) as document:
        for page in document:
            text = page.get_textpage()
            yield text.get_text_bounded().replace(_PDF_HYPHENATION_MARK, "") + "\n"
            text.close()
            page.close()


_READERS: Final[dict[ExtractorKind, Callable[[bytes], Iterable[str]]]] = {
    "text": _extract_plain_text,
    "page": _extract_html,
    "mail": mail_text,
    "office": office_text,
    "document": _extract_document,
    "sheet": _extract_spreadsheet,
    "pdf": _extract_pdf,
}
