"""Determines the media type of an uploaded file.

The first matching rule applies:

    the client declares a specific type  that type
    the name has a known extension       the type in our table; tables of the system are not read
    the first bytes are UTF-8, no NUL    text/plain
    anything else                        application/octet-stream

Some types are not specific, because programs declare them for any file:

    none, application/octet-stream       most programs
    application/x-www-form-urlencoded    curl -d, Ruby, axios
    text/plain;charset=UTF-8             web pages and .NET, for every string: the file is text,
                                         and its name may indicate the kind of text
"""

import codecs
import re

from aeorsync.core.file_types import MARKDOWN, bare_media_type, media_type_of_name
from aeorsync.errors import BadRequestError
from aeorsync.wire.headers import RawHeaders
from aeorsync.wire.limits import MAX_CONTENT_TYPE

UNKNOWN = "application/octet-stream"
HEAD_SIZE = 4096
"""Bytes at the start of a file that decide whether it is text."""

_GENERIC_TYPES = {"", UNKNOWN, "application/x-www-form-urlencoded"}
_UTF8_PLAIN_TEXT = re.compile(r"text/plain *; *charset=\"?utf-8\"?\Z", re.IGNORECASE)
_TEXTUAL_TYPE = re.compile(r"text/|application/(?:json|javascript|xml)\Z|.*\+(?:json|xml)\Z")
_HEADER_SAFE = re.compile(r"[ -~]{1,255}\Z")


def content_type(declared: bytes | None, name: str, head: bytes) -> str:
    """Return the media type to store with a file.

    ``head`` is the start of the file: at least `HEAD_SIZE` bytes, or all of it.
    """
    return declared_type(declared, name) or sniff_type(head)


def sniff_type(data: bytes | memoryview) -> str:
    """Detect the media type from the first `HEAD_SIZE` bytes of a file."""
    return "text/plain" if _is_text(bytes(data[:HEAD_SIZE])) else UNKNOWN


def declared_type(declared: bytes | None, name: str) -> str | None:
    """Return the media type as declared or by file extension, or None if neither gives one."""
    text = "" if declared is None else declared.decode("latin-1").strip()
    named = media_type_of_name(name)
    if bare_media_type(text) in _GENERIC_TYPES:
        return named
    if named is not None and _UTF8_PLAIN_TEXT.match(text) and _TEXTUAL_TYPE.match(named):
        return f"{named};charset=UTF-8" if named.startswith("text/") else named
    if not _HEADER_SAFE.match(text):
        raise BadRequestError(f"Content-Type must be at most {MAX_CONTENT_TYPE} ASCII characters")
    return text


def to_header_value(stored_type: str) -> bytes:
    """Return the Content-Type value for a stored type, which may be invalid if from a peer."""
    return (stored_type if _HEADER_SAFE.match(stored_type) else UNKNOWN).encode("ascii")


def headers_for_browser(fields: RawHeaders, data: bytes) -> RawHeaders:
    """Adjust a file's headers for display in a browser, by declaring UTF-8 text as such.

    Without a charset, browsers assume a legacy encoding. Markdown is served as plain text, because
    some browsers would otherwise download it. Programs receive the stored type.

    ``data`` is the start of the file: at least `HEAD_SIZE` bytes, or all of it.
    """
    kind = dict(fields)[b"content-type"].decode()
    if kind.startswith(MARKDOWN):
        kind = "text/plain" + kind.removeprefix(MARKDOWN)
    if _TEXTUAL_TYPE.match(kind.lower()) and "charset" not in kind.lower() and _is_text(data):
        kind += "; charset=utf-8"
    return [(name, kind.encode() if name == b"content-type" else text) for name, text in fields]


def security_headers(stored_type: str) -> RawHeaders:
    """Return headers that keep a file from running scripts with the origin of this node.

    Every file gets a sandbox, with two exceptions. Audio and video keep their origin, because the
    browser's player requests the file again. PDFs get none, because the browser's viewer does not
    start in a sandbox. A stored type that lists several types gets no exception, because browsers
    may use the last one.
    """
    kind = "" if "," in stored_type else bare_media_type(stored_type)
    fields = [(b"x-content-type-options", b"nosniff")]
    if kind.startswith(("audio/", "video/")):
        fields.append((b"content-security-policy", b"sandbox allow-same-origin"))
    elif kind != "application/pdf":
        fields.append((b"content-security-policy", b"sandbox"))
    return fields


def _is_text(head: bytes) -> bool:
    if b"\0" in head:
        return False
    if head.isascii():
        return True
    try:
        # Not final: the head may end within a character, but only where it was cut.
        codecs.getincrementaldecoder("utf-8")().decode(head, final=len(head) < HEAD_SIZE)
    except UnicodeDecodeError:
        return False
    return True
