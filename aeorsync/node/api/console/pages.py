"""Serves the console's static files, which are read from this package once at startup.

    GET /                     303 to /console/
    GET /console/             index.html; while the node starts or stops, a page that says so
    GET /console/{file}       the file
    GET /console/texts.json   the file in ``texts/`` for the browser's preferred language
    POST /console/share       303 to the console; normally a service worker takes this request
    GET /s/-/{file}           the same for the pages of public links, even if the console is off

These files need no authentication and contain no secrets, because their data comes from the API.
They are therefore not in the route table, and are served even while the node is not ready.
"""

import gzip
from collections.abc import Iterator
from functools import cached_property
from html import escape
from importlib.resources import files
from importlib.resources.abc import Traversable
from typing import Final

from blake3 import blake3
from starlette.responses import Response
from starlette.types import Scope

from aeorsync.errors import BadRequestError
from aeorsync.node.api.web.problems import MethodError
from aeorsync.wire.compression import accepts_gzip
from aeorsync.wire.headers import format_etag, parse_etags

CONSOLE_PREFIX: Final = "/console/"
LINK_ASSETS_PREFIX: Final = "/s/-/"
"""The URL prefix of the assets of public link pages. No link has such a URL."""
_LINK_PREFIX: Final = "/s/"
_INDEX: Final = "index.html"
_SHARE_TARGET: Final = "share"
_TRANSLATIONS_FILE: Final = "texts.json"
_ENGLISH: Final = "en"
_MAX_ACCEPT_LANGUAGE_LENGTH: Final = 200  # characters of the header field that are read
_MEDIA_TYPES: Final = {
    "css": "text/css; charset=utf-8",
    "html": "text/html; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "json": "application/json",
    "png": "image/png",
    "svg": "image/svg+xml",
    "webmanifest": "application/manifest+json",
    "woff2": "font/woff2",
}
"""Media types by file extension. The system's tables may be incomplete or different."""
_METHODS: Final = ("GET", "HEAD")
_CSP: Final = (
    "default-src 'self'; img-src 'self' blob:; media-src 'self'; frame-src blob:; "
    "object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
PAGE_HEADERS: Final = {
    "Content-Security-Policy": _CSP,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
_NOT_READY_HTML: Final = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>aeorsync</title>
<link rel="stylesheet" href="/s/-/css/base.css">
<h1>aeorsync</h1>
<p role="status">{} This page reloads automatically.</p>
"""
_RELOAD_SECONDS: Final = "2"


class _StaticFile:
    """One file of the console."""

    def __init__(self, name: str, body: bytes) -> None:
        self.body = body
        self.language = (
            name.removeprefix("texts/").removesuffix(".json")
            if name.startswith("texts/")
            else None
        )
        self.etag = blake3(body).hexdigest(16)
        self.media_type = _MEDIA_TYPES.get(name.rpartition(".")[2], "application/octet-stream")

    @cached_property
    def gzipped(self) -> bytes:
        return gzip.compress(self.body, mtime=0)


class ConsolePages:
    """The pages of the console."""

    def __init__(self, *, has_console: bool = True) -> None:
        """Read all files now, so that a package upgrade cannot mix old and new files."""
        # Whether the console is served, in addition to the assets of public links.
        self.has_console = has_console
        self._files = dict(_load_static_files(files("aeorsync") / "console" / "static"))

    def respond(self, scope: Scope, not_ready: str | None) -> Response | None:
        """Return the response to a request for a page, or None for any other request.

        ``not_ready`` explains why the node is not ready. It is None while the node is ready.
        """
        path = scope["raw_path"].decode("latin-1")
        if path.startswith(_LINK_PREFIX):
            return self._respond_to_public_link_path(scope, path, not_ready)
        if not self.has_console or (
            path not in {"/", CONSOLE_PREFIX[:-1]} and not path.startswith(CONSOLE_PREFIX)
        ):
            return None
        return self._respond_to_console_path(scope, path, not_ready)

    def _respond_to_console_path(
        self, scope: Scope, path: str, not_ready: str | None
    ) -> Response | None:
        name = path[len(CONSOLE_PREFIX) :] or _INDEX
        if name == _SHARE_TARGET and scope["method"] == "POST":
            # The files are dropped. The console installs its worker, and asks for them again.
            return Response(status_code=303, headers={"Location": "./?shared=#/files"})
        file = self._find_file(name, scope)
        if file is None:
            return None
        if scope["method"] not in _METHODS:
            raise MethodError(scope["method"], _METHODS)
        if not path.startswith(CONSOLE_PREFIX):
            return Response(status_code=303, headers={"Location": CONSOLE_PREFIX})
        if name == _INDEX and not_ready is not None:
            return _not_ready_page(not_ready)
        return _static_response(file, dict(scope["headers"]))

    def _find_file(self, name: str, scope: Scope) -> _StaticFile | None:
        if name != _TRANSLATIONS_FILE:
            return self._files.get(name)
        languages = dict(scope["headers"]).get(b"accept-language", b"")[
            :_MAX_ACCEPT_LANGUAGE_LENGTH
        ]
        # Browsers list the preferred language first.
        tags = [
            one.partition(";")[0].strip().lower() for one in languages.decode("latin-1").split(",")
        ]
        wanted = [*(form for tag in tags for form in (tag, tag.partition("-")[0])), _ENGLISH]
        return next(filter(None, (self._files.get(f"texts/{tag}.json") for tag in wanted)), None)

    def _respond_to_public_link_path(
        self, scope: Scope, path: str, not_ready: str | None
    ) -> Response | None:
        headers = dict(scope["headers"])
        if path.startswith(LINK_ASSETS_PREFIX):
            file = self._find_file(path[len(LINK_ASSETS_PREFIX) :], scope)
            is_read = file is not None and scope["method"] in _METHODS
            return _static_response(file, headers) if file is not None and is_read else None
        is_page = scope["method"] == "GET" and b"text/html" in headers.get(b"accept", b"")
        return _not_ready_page(not_ready) if not_ready is not None and is_page else None


def _load_static_files(folder: Traversable, prefix: str = "") -> Iterator[tuple[str, _StaticFile]]:
    for one in folder.iterdir():
        name = prefix + one.name
        if one.is_dir():
            yield from _load_static_files(one, f"{name}/")
        else:
            yield name, _StaticFile(name, one.read_bytes())


def _not_ready_page(reason: str) -> Response:
    """Return a page that explains why the node is not ready, and reloads itself."""
    fields = {**PAGE_HEADERS, "Refresh": _RELOAD_SECONDS, "Retry-After": _RELOAD_SECONDS}
    return Response(_NOT_READY_HTML.format(escape(reason)), 503, fields, _MEDIA_TYPES["html"])


def _static_response(file: _StaticFile, headers: dict[bytes, bytes]) -> Response:
    # The ETag is weak because it also covers the compressed form.
    fields = {**PAGE_HEADERS, "ETag": f"W/{format_etag(file.etag)}", "Vary": "Accept-Encoding"}
    if file.language is not None:
        fields |= {"Content-Language": file.language, "Vary": "Accept-Encoding, Accept-Language"}
    if _matches_etag(file.etag, headers.get(b"if-none-match", b"").decode("latin-1")):
        return Response(status_code=304, headers=fields)
    if accepts_gzip(headers.get(b"accept-encoding", b"").decode("latin-1")):
        fields["Content-Encoding"] = "gzip"
        return Response(file.gzipped, 200, fields, file.media_type)
    return Response(file.body, 200, fields, file.media_type)


def _matches_etag(tag: str, header: str) -> bool:
    try:
        tags = parse_etags(header)
    except BadRequestError:
        return False
    return tags.is_any or tag in tags.names()
