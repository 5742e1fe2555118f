"""Decides which files have searchable text, and which extractor reads them.

| kind | files | needs |
| --- | --- | --- |
| text | plain text, including source code | |
| page | HTML | |
| mail | eml, mht | |
| office | docx, pptx, odt, odp | |
| document | rtf; doc and ppt of Office 97 to 2003 | |
| sheet | xlsx, xls, ods | python-calamine |
| pdf | PDF | pypdfium2 |

The node uses this module. Only the indexer process loads the extractors (`search.extract`).
"""

import re
from importlib.util import find_spec
from typing import Final, Literal, get_args

from aeorsync.core.file_types import bare_media_type
from aeorsync.wire.limits import MIB

ExtractorKind = Literal["text", "page", "mail", "office", "document", "sheet", "pdf"]
KINDS: Final = get_args(ExtractorKind)

MAX_PREFIX_BYTES: Final = 4 * MIB
"""The number of bytes read from a file whose format allows reading only the start."""
MAX_FILE_BYTES: Final = 64 * MIB
"""The maximum size of a file that must be read in full."""
TRUNCATABLE_KINDS: Final = {"text", "page", "mail"}
"""Kinds whose text can be extracted from just the start of the file."""
_LIBRARIES: Final[dict[ExtractorKind, str]] = {"pdf": "pypdfium2", "sheet": "python_calamine"}
_KIND_BY_EXTENSION: Final[dict[str, ExtractorKind]] = {
    **dict.fromkeys(("htm", "html", "xhtml"), "page"),
    **dict.fromkeys(
        ("docx", "docm", "dotx", "pptx", "pptm", "ppsx", "odt", "ott", "odp"), "office"
    ),
    **dict.fromkeys(("rtf", "doc", "ppt", "pps"), "document"),
    **dict.fromkeys(("xlsx", "xlsm", "xlsb", "xls", "ods"), "sheet"),
    **dict.fromkeys(("eml", "mht", "mhtml"), "mail"),
    "pdf": "pdf",
}
_TEXT_EXTENSIONS: Final = re.compile(
    "asc|ba[st]|cfg|cmd|cn?f|conf|cpp|cs|err|go|in[fi]|java|li?st|log|nfo|out|pas|php|properties"
    "|ps1|reg|rst?|sql|srt|sub|trace|vbs?"
)
"""Extensions of text files whose media type shows only that they are not UTF-8."""
_KIND_BY_MEDIA_TYPE: Final[dict[str, ExtractorKind]] = {
    "text/html": "page",
    "application/xhtml+xml": "page",
    "application/pdf": "pdf",
    "application/rtf": "document",
    "text/rtf": "document",
    "message/rfc822": "mail",
}
_TEXT_MEDIA_TYPES: Final = re.compile(
    r"text/.*|.*\+(?:xml|json)"
    r"|application/(?:json|javascript|xml|yaml|toml|sql|n-triples|n-quads|trig"
    r"|x-(?:sh|csh|tcl|httpd-php|tex|latex|texinfo|troff(?:-\w+)?|ndjson))"
)


def extractor_for(name: str, media_type: str) -> ExtractorKind | None:
    """Return the extractor kind for a file, or None if the file has no text."""
    stem, _, ending = name.lower().rpartition(".")
    if stem and ending in _KIND_BY_EXTENSION:
        return _KIND_BY_EXTENSION[ending]
    media = bare_media_type(media_type)
    if media in _KIND_BY_MEDIA_TYPE:
        return _KIND_BY_MEDIA_TYPE[media]
    if stem and _TEXT_EXTENSIONS.fullmatch(ending) and media == "application/octet-stream":
        return "text"
    return "text" if _TEXT_MEDIA_TYPES.fullmatch(media) else None


def max_bytes(kind: ExtractorKind) -> int:
    """Return the maximum number of bytes read from a file of this kind."""
    return MAX_PREFIX_BYTES if kind in TRUNCATABLE_KINDS else MAX_FILE_BYTES


def unavailable_extractors() -> list[ExtractorKind]:
    """Return the kinds that need a library which is not installed."""
    return [kind for kind, name in _LIBRARIES.items() if find_spec(name) is None]
