"""Builds ETags and evaluates the conditional headers of reads and writes.

An ETag identifies the versions of a path that the client has seen (`core.etags`). Every node of
the cluster can decode the ETags of every other node. For a write:

    If-Match: "…"            write only if the path still has this ETag        412 otherwise
    If-None-Match: *         write only if the path does not exist             412 otherwise
    If-Unmodified-Since: …   write only if the path is unchanged since then    412 otherwise
    X-AeorSync-Base: "…"     the client edited the versions with this ETag; later versions are
                             kept as a conflict
    X-AeorSync-Base: ""      the client had seen no version of the path

For a read (`Validators`):

    If-Match, else If-Unmodified-Since     412 if the path has changed
    If-None-Match, else If-Modified-Since  304 if the path has not changed
    If-Range, an ETag or a date            the whole file instead of a range if it has changed

``Last-Modified`` has a resolution of one second and does not reflect conflicts. It exists for
clients that cannot store an ETag. Files read through a symlink, in a snapshot or in a fork have no
``Last-Modified``, because an older file may replace them.
"""

from collections.abc import Mapping

import msgspec
from starlette.responses import Response

from aeorsync.core import etags
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.versions import Entry, Vector, Version
from aeorsync.errors import BadRequestError, PreconditionError
from aeorsync.node.api.bodies.streaming import FileResponse
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import ETAG, text_header
from aeorsync.node.storage.changes.conditions import NO_CONDITIONS, Conditions, EntityTags
from aeorsync.wire.dates import format_date, parse_date
from aeorsync.wire.headers import ETags, RawHeaders, format_etag, parse_etags, parse_range

BASE_HEADER = "X-AeorSync-Base"
_WRITE_CONDITION_HEADERS = (
    b"if-match",
    b"if-none-match",
    b"x-aeorsync-base",
    b"if-unmodified-since",
)

Headers = Mapping[bytes, bytes]
"""Request headers by lowercase name."""


READ_CONDITIONS = (
    text_header("If-Match", "Return 412 unless the entry has this ETag."),
    text_header("If-None-Match", "Return 304 if the entry still has this ETag."),
    text_header("If-Modified-Since", "Return 304 if the entry has not changed since this date."),
    text_header("If-Unmodified-Since", "Return 412 if the entry has changed since this date."),
)
RANGE_HEADERS = (
    text_header("Range", "A single byte range, such as `bytes=0-99`."),
    text_header("If-Range", "Apply `Range` only if the file has this ETag or date."),
)
VALIDATOR_HEADERS = (
    ETAG,
    text_header("Last-Modified", "When the current version became visible to readers."),
)


def etag(node: Node, path: TreePath, entry: Entry) -> str:
    """Return the ETag of all versions at a path, quotes included."""
    return _format_etag(node, path, entry.context)


def etag_of_read(node: Node, path: TreePath, entry: Entry) -> str:
    """Return the ETag for a caller that gets only the winner, so that its write keeps the losers.

    A private folder's clients compare this ETag with that of a diff, and narrow it themselves.
    """
    if len(entry.versions) > 1:
        visible = node.repository.apply_conflict_policy(path, visible_versions(entry))
        if visible.losers and visible.winner.media_type != SEALED_TYPE:
            entry = Entry(tuple(one for one in entry.versions if one not in visible.losers))
    return etag(node, path, entry)


def write_conditions(node: Node, path: TreePath, headers: Headers) -> Conditions:
    """Return the conditions in the headers of a write."""
    if headers.keys().isdisjoint(_WRITE_CONDITION_HEADERS):
        return NO_CONDITIONS
    return Conditions(
        if_match=_read_etag_list(node, path, headers.get(b"if-match")),
        if_none_match=_read_etag_list(node, path, headers.get(b"if-none-match")),
        base=_read_base_header(node, path, headers.get(b"x-aeorsync-base")),
        # The date is ignored if an ETag is also given, because the ETag is more precise.
        unchanged_since=None
        if b"if-match" in headers
        else parse_date(headers.get(b"if-unmodified-since", b"").decode("latin-1")),
    )


def _read_etag_list(node: Node, path: TreePath, field: bytes | None) -> EntityTags:
    if field is None:
        return None
    listed = parse_etags(field.decode("latin-1"))
    if listed.is_any:
        return "*"
    return tuple(etags.read_etag(node.seal_secret, path, text) for text in listed.names())


def _read_base_header(node: Node, path: TreePath, field: bytes | None) -> Vector | None:
    if field is None:
        return None
    if not field:
        raise BadRequestError(f"{BASE_HEADER} must be one ETag")
    return base_vector(node, path, field.decode("latin-1"), BASE_HEADER)


def base_vector(node: Node, path: TreePath, text: str, name: str = "base") -> Vector:
    """Return the versions that a client had seen, decoded from one quoted ETag.

    An empty ETag or string means that the client had seen no version. ``name`` is the field name
    to use in error messages.
    """
    if not text:
        return ()
    listed = parse_etags(text)
    if listed.is_any or len(listed.tags) != 1:
        raise BadRequestError(f"{name} must be one ETag")
    for opaque in listed.names():
        vector = etags.read_etag(node.seal_secret, path, opaque) if opaque else ()
        if vector is not None:
            return vector
    # Folder clients recognize this error by its beginning (`folder.upload.push`).
    raise BadRequestError(
        f"{name} is not an ETag of {path}; send the ETag that this cluster returned for this "
        "exact path. After its signing key was replaced, read the file again"
    )


def version_etag(node: Node, path: TreePath, version: Version) -> str:
    """Return a quoted ETag that covers only one version, for use as the base of an edit."""
    return _format_etag(node, path, version.context)


def _format_etag(node: Node, path: TreePath, seen: Vector) -> str:
    return format_etag(etags.make_etag(node.seal_secret, path, seen))


class Validators(msgspec.Struct, frozen=True):
    """The ETag and modification date of an entry."""

    tag: str  # ETag, quotes included
    changed: int | None  # see `core.versions.Entry.last_modified_s`; None if it has no date
    # Whether ``changed`` is a user-supplied date. An older file may then replace a newer one, so
    # only an equal date means that nothing has changed.
    is_date_user_supplied: bool = False
    conflict_tag: str = ""  # the ETag of all sides of a conflict, if ``tag`` covers only one

    def response_headers(self, now_ms: int) -> RawHeaders:
        """Return the ``ETag`` and ``Last-Modified`` response headers."""
        fields = [(b"etag", self.tag.encode())]
        if self.changed is not None:
            is_later = self.changed > now_ms // 1000 and not self.is_date_user_supplied
            date = format_date(now_ms // 1000 if is_later else self.changed)
            fields.append((b"last-modified", date.encode()))
        return fields

    def check_conditions(self, headers: Headers) -> Response | None:
        """Return a 304 response if the client's copy is current, otherwise None.

        Raises `PreconditionError` if ``If-Match`` or ``If-Unmodified-Since`` is not satisfied.
        """
        if self._matches(headers, b"if-match", b"if-unmodified-since") is False:
            raise PreconditionError("the entry does not satisfy If-Match or If-Unmodified-Since")
        if self._matches(headers, b"if-none-match", b"if-modified-since"):
            # A cached response may be from before the conflict.
            conflict = [(b"x-aeorsync-conflict", b"true")] if self.conflict_tag else []
            return FileResponse(304, [(b"etag", self.tag.encode()), *conflict])
        return None

    def requested_range(self, headers: Headers, size: int) -> tuple[int, int] | None:
        """Return the requested range as start and stop offsets, or None for the whole file.

        Raises:
            BadRangeError: The range is malformed or outside the file.
        """
        header = headers.get(b"range")
        if header is None:
            return None
        unchanged = headers.get(b"if-range")
        if unchanged is None or self._is_current(unchanged.decode("latin-1").strip()):
            return parse_range(header.decode("latin-1"), size)
        return None

    def _is_current(self, text: str) -> bool:
        """Whether an ETag or a date is exactly the current one."""
        try:
            return self._has_etag_in(parse_etags(text))
        except BadRequestError:
            return self.changed is not None and parse_date(text) == self.changed

    def _has_etag_in(self, tags: ETags) -> bool:
        return not {self.tag, self.conflict_tag}.isdisjoint(map(format_etag, tags.names()))

    def _matches(self, headers: Headers, by_tag: bytes, by_date: bytes) -> bool | None:
        """Whether the ETag header, or else the date header, matches. None if neither is set."""
        if by_tag in headers:
            tags = parse_etags(headers[by_tag].decode("latin-1"))
            return tags.is_any or self._has_etag_in(tags)
        since = parse_date(headers[by_date].decode("latin-1")) if by_date in headers else None
        if since is None or self.changed is None:
            return None
        return self.changed == since if self.is_date_user_supplied else self.changed <= since
