"""Answers conditional reads: whether a client's copy is still current, by ETag or date.

    If-Match, else If-Unmodified-Since     412 if the path has changed
    If-None-Match, else If-Modified-Since  304 if the path has not changed
    If-Range, an ETag or a date            the whole file instead of a range if it has changed

``Last-Modified`` has whole seconds and does not cover conflicts; it is for clients that cannot
keep an ETag. Files read through a symlink, in a snapshot or in a fork have no such date, because
an older file may take their place.
"""

from dataclasses import dataclass

from starlette.responses import Response

from aeorsync.api.bodies.file_response import FileResponse
from aeorsync.api.request.etag_headers import Headers
from aeorsync.api.web.endpoint import ETAG, Parameter
from aeorsync.errors import BadRequestError, PreconditionError
from aeorsync.wire.dates import parse_date, print_date
from aeorsync.wire.headers import ETags, parse_etags, parse_range, print_etag

CONDITIONS = (
    Parameter("If-Match", {"type": "string"}, "412 unless it has this ETag.", "header"),
    Parameter("If-None-Match", {"type": "string"}, "304 if it still has this ETag.", "header"),
    Parameter("If-Modified-Since", {"type": "string"}, "304 if it is not newer.", "header"),
    Parameter("If-Unmodified-Since", {"type": "string"}, "412 if it is newer.", "header"),
)
PART = (
    Parameter("Range", {"type": "string"}, "One range of bytes, as `bytes=0-99`.", "header"),
    Parameter("If-Range", {"type": "string"}, "Range only if it has this ETag or date.", "header"),
)
TOLD = (
    ETAG,
    Parameter("Last-Modified", {"type": "string"}, "When readers got what is there.", "header"),
)


@dataclass(frozen=True, slots=True)
class Validators:
    """The ETag and the date of what is at a path."""

    tag: str  # ETag, quotes included
    changed: int | None  # see `core.versions.Entry.changed`; None if it has no date
    # Whether ``changed`` is a date that people set. An older file may take the place of a newer
    # one, so only an equal date says that nothing has changed.
    may_go_back: bool = False

    def fields(self, now_ms: int) -> list[tuple[bytes, bytes]]:
        """Return the headers of an answer."""
        fields = [(b"etag", self.tag.encode())]
        if self.changed is not None:
            is_later = self.changed > now_ms // 1000 and not self.may_go_back
            date = print_date(now_ms // 1000 if is_later else self.changed)
            fields.append((b"last-modified", date.encode()))
        return fields

    def judge(self, headers: Headers) -> Response | None:
        """Return 304 if the client's copy is current; None if the file has to be sent.

        It refuses if ``If-Match`` or ``If-Unmodified-Since`` is not met.
        """
        if self._holds(headers, b"if-match", b"if-unmodified-since") is False:
            raise PreconditionError("what is there is not what was asked for")
        if self._holds(headers, b"if-none-match", b"if-modified-since"):
            return FileResponse(304, [(b"etag", self.tag.encode())])
        return None

    def part(self, headers: Headers, size: int) -> tuple[int, int] | None:
        """Return the range to send, as start and stop; None for the whole file.

        Raises:
            BadRangeError: It is malformed or outside the file.
        """
        header = headers.get(b"range")
        if header is None:
            return None
        unchanged = headers.get(b"if-range")
        if unchanged is None or self._is(unchanged.decode("latin-1").strip()):
            return parse_range(header.decode("latin-1"), size)
        return None

    def _is(self, text: str) -> bool:
        """Whether an ETag or a date is exactly the current one."""
        try:
            return self._is_among(parse_etags(text))
        except BadRequestError:
            return self.changed is not None and parse_date(text) == self.changed

    def _is_among(self, tags: ETags) -> bool:
        return self.tag in map(print_etag, tags.names())

    def _holds(self, headers: Headers, by_tag: bytes, by_date: bytes) -> bool | None:
        """Whether an ETag header, else a date header, covers this; None if neither is set."""
        if by_tag in headers:
            tags = parse_etags(headers[by_tag].decode("latin-1"))
            return tags.is_any or self._is_among(tags)
        since = parse_date(headers.get(by_date, b"").decode("latin-1"))
        if since is None or self.changed is None:
            return None
        return self.changed == since if self.may_go_back else self.changed <= since
