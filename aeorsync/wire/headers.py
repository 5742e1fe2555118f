"""Header names, and functions that format and parse their values.

    Range                one of ``bytes=a-b``, ``bytes=a-``, ``bytes=-n``
    ETag                 ``"opaque"`` or ``W/"opaque"``
    If-Match             ``*`` or a list of ETags
    If-None-Match        ``*`` or a list of ETags
    X-AeorSync-Mtime     milliseconds since the Unix epoch: ``1700000000000.000001``
    X-AeorSync-Mode      ``755`` or ``644``: the one bit of a mode that is kept
    Aeorsync-Home        ``1``: an administrator asks for only their own folder and shares
    X-AeorSync-From      node id of the calling node
    paths in headers     percent-encoded, because a header carries ASCII only

Every parser in this module is bounded and raises only BadRequestError.
"""

import re
from functools import lru_cache
from urllib.parse import quote

import msgspec

from aeorsync.core import modes
from aeorsync.core.paths import TreePath, decode, parse
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import clamp_mtime
from aeorsync.errors import BadRangeError, BadRequestError
from aeorsync.wire.limits import MAX_ETAGS, MAX_HEADER

MTIME = "X-AeorSync-Mtime"
MODE = "X-AeorSync-Mode"
HOME = "Aeorsync-Home"
REMAINING_BYTES_HEADER = "X-AeorSync-Coming"
CONFIRMED = "X-AeorSync-Confirmed"
"""``true`` if a user has confirmed a deletion."""
MERGED = "X-AeorSync-Merged"
"""``true`` if an upload is the merge of the conflict that it replaces."""
FROM_HEADER = "X-AeorSync-From"
"""Node id of the calling node, decimal; on every call of an aeorsync node."""
RUN_HEADER = "X-AeorSync-Run"
"""Hex id of the calling node's process, which changes at each start. Sent with every request."""
PIN_HEADER = "X-AeorSync-Pin"
"""In a request, the id of the only node that may handle it, or `ANY_NODE`. The response to such a
request has the id of the node that sent it."""
ANY_NODE = "any"
PROTOCOL_HEADER = "X-AeorSync-Protocol"
"""The number of `wire.protocol`. A response has it only if the request had it."""
CERTIFICATE_HEADER = "X-AeorSync-Certificate"
"""Serial of the calling node's certificate, hex; not sent by a node that has none of its own."""
COMPARE_ONLY_HEADER = "X-AeorSync-Look"
"""Sent by a node that only compares trees and merges nothing (`cluster.members.absence`)."""
CALLER_URL_HEADER = "X-AeorSync-At"
"""Base URL of the calling node. Without a host, it means the address that the call comes from."""
REQUEST_ID_HEADER = "Idempotency-Key"
"""Id of a write: a client that retries with the same id gets the original response."""
RETRY_HEADER = "X-AeorSync-Repeat"
"""Marks a retried write that may already have been applied, perhaps by another node."""
READING_HEADER = "X-AeorSync-Reading"
"""Id under which a node reads old content in the background; see `api.state.readings`."""
REQUEST_DIGEST_HEADER = "X-AeorSync-Said"
"""Hex digest of the request that a stored response belongs to; sent between nodes."""
CONSISTENCY_HEADER = "X-Consistency"
"""The number of nodes that must have a change before its client gets the response."""
ACK_TIMEOUT = "X-Ack-Timeout"
"""Seconds that a client waits for other nodes."""
ACKNOWLEDGED_BY = "X-Acknowledged-By"
"""Ids of the nodes that have a change, in the response to a request with a consistency level."""
ACK_REPORT = "X-Ack-Report"
"""Asks for `UNCONFIRMED` in the response."""
UNCONFIRMED = "X-Unconfirmed"
"""The nodes that have not confirmed a change of access; see `wire.unconfirmed`."""
READ_CONSISTENCY_HEADER = "X-Read"
"""``local``, ``quorum`` to pull from a majority of the nodes first, or a read preference."""
READ_PREFERENCES = ("primary", "replica", "any")
READ_LEVELS = ("local", "quorum", *READ_PREFERENCES)
READ_FROM = "X-Read-From"
"""Id of the node that a read preference selected."""
HEARTBEAT_HEADER = "X-AeorSync-Pulse"
"""The heartbeat interval of an event stream in seconds, after which it sends at least an empty
comment. A client requests it by sending this header; see `read_heartbeat_interval`."""
MAX_HEARTBEAT_S = 60
QUIET_HEADER = "X-AeorSync-Quiet"
"""Sent by a node that follows a peer's trees by `wire.peers.TreeState`, and does not poll."""

OWNER_MAY_EXECUTE = 0o100

_SECONDS = lazy_regex(r"[0-9]{1,9}\Z")
_ETAG = lazy_regex(r'(W/)?"([\x21\x23-\x7e]*)"')
_CODING = lazy_regex(r"--?(?:gzip|br|zstd|deflate)\Z")
_COMMA = lazy_regex(r"[ \t]*,[ \t,]*")
_RANGE = lazy_regex(r"bytes=[ \t]*([0-9]*)-([0-9]*)[ \t]*\Z", re.IGNORECASE)
_MAX_DIGITS = 19  # no file has a position with more
_MTIME = lazy_regex(r"(-?)([0-9]{1,16})(?:\.([0-9]{1,6}))?\Z")
_MODE = lazy_regex(r"0?[0-7]{3}\Z")
# Programs read quotes, backslashes, percent signs and non-ASCII letters in quotes differently.
_NOT_PLAIN = lazy_regex(r"[^ !#-$&-\[\]-~]")
# Visible ASCII but the percent sign; a space at either end of a value would be trimmed.
_HEADER_SAFE = "!\"#$&'()*+,/:;<=>?@[\\]^`{|}"
_NEEDS_NO_ESCAPES = lazy_regex(r"[A-Za-z0-9/._-]*")

RawHeaders = list[tuple[bytes, bytes]]
"""Names and values, as ASGI passes them."""


def read_heartbeat_interval(text: str) -> int:
    """Return the seconds in a `HEARTBEAT_HEADER` header, or 0 if its value is not a number."""
    return min(int(text), MAX_HEARTBEAT_S) if _SECONDS.match(text) else 0


class ETag(msgspec.Struct, frozen=True):
    """One entity tag."""

    opaque: str  # the text between the quotes
    is_weak: bool = False  # whether it promises only equivalent content, not equal bytes

    @property
    def names(self) -> tuple[str, ...]:
        """The opaque tag, and the same without the coding that a proxy may have appended."""
        plain = _CODING.sub("", self.opaque)
        return (self.opaque,) if plain == self.opaque else (self.opaque, plain)


class ETags(msgspec.Struct, frozen=True):
    """The value of If-Match or If-None-Match."""

    is_any: bool  # whether it is `*`: anything that exists
    tags: tuple[ETag, ...] = ()  # the listed tags, in order; empty for `*`

    def names(self) -> list[str]:
        """Return the opaque tags that the client may mean.

        Our ETags identify versions, not bytes. A proxy that compresses responses makes them weak
        or appends the name of its coding, and does not undo that in requests. Such tags still
        identify the same version.
        """
        return [opaque for tag in self.tags for opaque in tag.names]


def parse_etags(text: str) -> ETags:
    """Return the tags that ``text`` lists."""
    if len(text) > MAX_HEADER:
        raise BadRequestError("The list of entity tags is too long.")
    text = text.strip(" \t")
    if text == "*":
        return ETags(is_any=True)
    tags: list[ETag] = []
    at = 0
    while found := _ETAG.match(text, at):
        tags.append(ETag(found[2], found[1] is not None))
        if found.end() == len(text) and len(tags) <= MAX_ETAGS:
            return ETags(is_any=False, tags=tuple(tags))
        if not (comma := _COMMA.match(text, found.end())) or len(tags) > MAX_ETAGS:
            break
        at = comma.end()
    raise BadRequestError("An entity tag is not quoted, or there are too many.")


def format_etag(opaque: str) -> str:
    """Return the value of the ETag field for a strong tag."""
    return f'"{opaque}"'


def parse_range(header: str, size: int) -> tuple[int, int] | None:
    """Return the range of bytes to serve, as start and stop (exclusive, at most ``size``).

    Returns:
        None if the header must be ignored: its unit is not bytes, it lists several ranges, or it
            requests the first or last bytes of an empty file.

    Raises:
        BadRangeError: The range is malformed or lies outside the file.
    """
    if header[:6].lower() != "bytes=" or "," in header:
        return None
    found = _RANGE.match(header)
    if not found or not (found[1] or found[2]):
        raise BadRangeError("The range is malformed.", size)
    first, last = _capped_offset(found[1]), _capped_offset(found[2])
    if not found[1]:
        start, stop = max(0, size - last), size
    else:
        start = first
        stop = min(size, last + 1) if found[2] else size
    if start == size == 0:
        return None
    if start >= stop:
        raise BadRangeError("The range lies outside the file.", size)
    return start, stop


def _capped_offset(digits: str) -> int:
    """Convert digits of any length to an offset, capped at a value beyond every file."""
    digits = digits.lstrip("0")
    return int(digits or "0") if len(digits) <= _MAX_DIGITS else 10**_MAX_DIGITS


def format_content_range(start: int, stop: int, size: int) -> str:
    """Return the value of Content-Range for the bytes from ``start`` to before ``stop``."""
    return f"bytes {start}-{stop - 1}/{size}"


def format_unsatisfied_range(size: int) -> str:
    """Return the value of Content-Range for a range that cannot be satisfied."""
    return f"bytes */{size}"


def parse_mtime(text: str) -> int:
    """Return the nearest time that a version can have, in nanoseconds since the Unix epoch."""
    if not (found := _MTIME.match(text)):
        raise BadRequestError("A modification time must be decimal milliseconds.")
    ns = int(found[2]) * NS_PER_MS + int((found[3] or "").ljust(6, "0"))
    return clamp_mtime(-ns if found[1] else ns)


def format_mtime(ns: int) -> str:
    """Return the nearest time that a version can have, as decimal milliseconds."""
    ns = clamp_mtime(ns)
    ms, rest = divmod(abs(ns), NS_PER_MS)
    fraction = f".{rest:06}".rstrip("0") if rest else ""
    return f"{'-' if ns < 0 else ''}{ms}{fraction}"


def parse_mode(text: str) -> bool:
    """Return whether an octal mode lets the owner execute the file."""
    return bool(_octal_mode(text) & OWNER_MAY_EXECUTE)


@lru_cache  # a commit has thousands of modes, nearly all equal
def parse_closed(text: str) -> int:
    """Return the classes of users to which an octal mode denies reading (`core.modes`)."""
    return modes.missing_read_bits(_octal_mode(text))


def _octal_mode(text: str) -> int:
    if not _MODE.match(text):
        raise BadRequestError("A mode must be three octal digits.")
    return int(text, 8)


def format_mode(*, is_executable: bool, closed: int = 0) -> str:
    """Return the mode of a file, or of a folder, which is executable."""
    mode = modes.EXECUTABLE_MODE if is_executable else modes.DEFAULT_MODE
    return f"{modes.restrict_mode(mode, closed):o}"


def format_path(path: str) -> str:
    """Return a path, or the target of a symlink, percent-encoded for a header."""
    return path if _NEEDS_NO_ESCAPES.fullmatch(path) else quote(path, safe=_HEADER_SAFE)


def format_attachment(name: str, *, raw_utf8: bool = False) -> str:
    """Return the value of Content-Disposition that makes browsers save a file under a name.

    Programs that do not know ``filename*`` use ``filename``, which has only plain letters. With
    ``raw_utf8``, it has the bytes of the name, as Latin-1 characters. That is not standard,
    but curl saves a file under exactly these bytes.
    """
    if raw_utf8:
        safe = "".join(one if one.isprintable() and one not in '"\\' else "_" for one in name)
        plain = safe.encode().decode("latin-1")
    else:
        plain = _NOT_PLAIN.sub("_", name)
    return f"attachment; filename=\"{plain}\"; filename*=UTF-8''{quote(name, safe='')}"


def parse_path(text: str) -> TreePath:
    """Decode a path from `format_path`. Raise NotFoundError for the system namespace."""
    try:
        return parse(decode(text.encode("ascii")))
    except UnicodeEncodeError as error:
        raise BadRequestError("A path in a header must be percent-encoded.") from error
