"""Serves the static files of the start page and of the console. They contain no data.

GET /                         the start page
GET /desktop/static/{file}    its files
GET /console/                 the console, started by ``static/js/console.js``
GET /console/{file}           the console's files
"""

import re
from importlib.resources import files
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from aeorsync.node.api.console.pages import CONSOLE_PREFIX, ConsolePages

PAGE_PATHS: Final = ("/", CONSOLE_PREFIX)
STATIC_PREFIX: Final = "/desktop/static/"
_WORKER_PATH: Final = f"{STATIC_PREFIX}js/worker.js"
_MEDIA_TYPES: Final = {"css": "text/css", "html": "text/html", "js": "text/javascript"}
_CONSOLE_EDITS: Final = (
    (r"<html\b", "<html data-desktop"),
    (r'<script type="module" src="/console/js/main\.js">', (
        f'<link rel="stylesheet" href="{STATIC_PREFIX}desktop.css">'
        f'<script type="module" src="{STATIC_PREFIX}js/console.js">'
    )),
)  # fmt: skip


class Assets:
    """The static files, which are read once so that an upgrade cannot mix versions."""

    def __init__(self) -> None:
        self._console = ConsolePages()
        static = files("aeorsync.device.desktop.page") / "static"
        index = (files("aeorsync") / "console" / "static" / "index.html").read_text("utf-8")
        for pattern, replacement in _CONSOLE_EDITS:
            index = re.sub(pattern, replacement, index)
        self._files = {
            "/": (static / "index.html").read_bytes(),
            CONSOLE_PREFIX: index.encode(),
            f"{STATIC_PREFIX}desktop.css": (static / "desktop.css").read_bytes(),
            **{f"{STATIC_PREFIX}js/{x.name}": x.read_bytes() for x in (static / "js").iterdir()},
        }

    def respond(self, request: Request, path: str) -> Response | None:
        """Return the response to a request for a static file; None for any other request."""
        # The console's own service worker would replace the one that adds the token.
        is_other_worker = "service-worker" in request.headers and path != _WORKER_PATH
        if request.method != "GET" or is_other_worker or path.endswith(".html"):
            return None
        if path in self._files:
            kind = "html" if path in PAGE_PATHS else path.rpartition(".")[2]
            headers = {"Service-Worker-Allowed": CONSOLE_PREFIX} if path == _WORKER_PATH else {}
            return Response(self._files[path], 200, headers, _MEDIA_TYPES[kind])
        is_console = path.startswith(CONSOLE_PREFIX)
        return self._console.respond(request.scope, None) if is_console else None
