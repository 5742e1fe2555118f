"""`/s/{link}`: serves a public link to people and programs.

    client                                                response
    ------                                                --------
    a browser, a messenger, a scanner, anything unknown   the page
    curl, wget, HTTPie, aria2, or ``?download=1``         the file, or the folder as a ZIP archive
    ``Accept: application/json``                          a listing
    ``PUT``                                               201: uploaded

A download from the page is counted by a POST, which returns a URL that is valid for a day.
Messengers that preview the page and scanners that follow its links therefore use up no downloads.

The page is HTML with a title and no file names. A script loads its contents (`js/public`). Its
URLs are relative, because a proxy may serve it under a path prefix (``--share-url``).
"""

from collections.abc import Awaitable, Callable
from html import escape
from typing import Final

from starlette.responses import Response

from aeorsync.core.auth.public_links import UNTITLED
from aeorsync.errors import (
    AeorError,
    BadRangeError,
    LinkExpiredError,
    NotFoundError,
    PreconditionError,
    UnauthorizedError,
)
from aeorsync.node.api.console.pages import LINK_ASSETS_PREFIX, PAGE_HEADERS
from aeorsync.node.api.files.downloads import is_from_browser
from aeorsync.node.api.files.thumbnails import THUMBNAIL
from aeorsync.node.api.public_links import contents
from aeorsync.node.api.public_links.contents import DownloadAddress, SharedReply
from aeorsync.node.api.public_links.visits import (
    AUTH_HEADERS,
    LINK_PREFIX,
    LinkVisit,
    authenticate_visit,
)
from aeorsync.node.api.request.etag_headers import (
    RANGE_HEADERS,
    READ_CONDITIONS,
    VALIDATOR_HEADERS,
)
from aeorsync.node.api.request.paging import PAGING_PARAMETERS
from aeorsync.node.api.web.endpoint import (
    ATTACHMENT,
    Audience,
    Call,
    Json,
    Routes,
    flag_parameter,
    text_header,
    text_parameter,
)
from aeorsync.node.api.web.problems import MediaTypeError

_DOWNLOAD_TOOL_AGENTS: Final = (b"aria2/", b"curl/", b"httpie/", b"wget/", b"wget2/", b"xh/")
_OPEN_LINK_PARAMETERS: Final = (
    *AUTH_HEADERS,
    text_header("User-Agent", "Distinguishes download tools from browsers."),
    flag_parameter("download", "Download the file, or the folder as a ZIP archive."),
    flag_parameter("preview", "Return the file for a preview on the page."),
    THUMBNAIL,
    text_parameter("pass", "The token that continues a download that was already counted."),
    *PAGING_PARAMETERS,
    *READ_CONDITIONS,
    *RANGE_HEADERS,
)
_ERRORS: Final = (NotFoundError, LinkExpiredError)
_LINK_ROUTE: Final = f"{LINK_PREFIX}{{path:path}}"
_STYLESHEETS: Final = ("base", "parts", "pages", "file", "photos", "public")
_PAGE_TEMPLATE: Final = """<!doctype html>
<html lang="en">
<head>
  <meta charset="utf-8">
  <title>{title}</title>
  <meta name="viewport" content="width=device-width, initial-scale=1">
  <meta name="color-scheme" content="light dark">
  <meta property="og:title" content="{title}">
  <link rel="icon" href="{parts}icon.svg" type="image/svg+xml">
{styles}
  <script type="module" src="{parts}js/public/main.js"></script>
</head>
<body data-state="{state}">
  <main class="public" id="main"><noscript><p>{hint}</p></noscript></main>
  <div id="notices" popover="manual"></div>
  <p id="said" class="unseen" aria-live="polite"></p>
</body>
</html>
"""
_NOSCRIPT_HINT: Final = (
    "This page requires JavaScript. To download the files without it, run"
    " curl -OJ with the URL of this page."
)
routes = Routes()


@routes.add(
    "HEAD",
    _LINK_ROUTE,
    summary="Get the headers of `GET /s/{path}`, without the body.",
    access=Audience.OPEN,
    errors=(*_ERRORS, PreconditionError, MediaTypeError),
    parameters=_OPEN_LINK_PARAMETERS,
    extra_statuses=(304,),
    ignores_unknown_parameters=True,
    response_headers=(*VALIDATOR_HEADERS, ATTACHMENT),
)
@routes.add(
    "GET",
    _LINK_ROUTE,
    access=Audience.OPEN,
    reply=SharedReply,
    media=("text/html", "*/*"),
    errors=(*_ERRORS, PreconditionError, BadRangeError, MediaTypeError),
    parameters=_OPEN_LINK_PARAMETERS,
    extra_statuses=(206, 304),
    ignores_unknown_parameters=True,
    response_headers=(*VALIDATOR_HEADERS, ATTACHMENT),
)
async def open_link(call: Call) -> Response:
    """Open a public link, returning a page, a file or a listing."""
    responder = _select_responder(call)
    try:
        link_visit = await authenticate_visit(
            call, is_download=responder is contents.send_contents
        )
        if responder is None:
            response = _link_page(call, link_visit.link.title)
        else:
            response = await responder(link_visit)
    except AeorError as error:
        if responder is not None or not is_from_browser(call.headers()):
            raise
        return _with_privacy_headers(_error_page(call, error), None)
    return _with_privacy_headers(response, link_visit)


@routes.add(
    "POST",
    _LINK_ROUTE,
    access=Audience.OPEN,
    errors=_ERRORS,
    parameters=AUTH_HEADERS,
    status=201,
    ignores_unknown_parameters=True,
)
async def begin_download(call: Call) -> Json[DownloadAddress]:
    """Count a download from the page, and return a download URL that is valid for a day."""
    return await contents.start_download(await authenticate_visit(call))


def _select_responder(call: Call) -> Callable[[LinkVisit], Awaitable[Response]] | None:
    """Return the function that builds the requested response, or None for the page."""
    fields = call.headers()
    if any(map(call.query.all_values, ("download", "preview", "thumbnail"))):
        return contents.send_contents
    accept = fields.get(b"accept", b"")
    if b"application/json" in accept and b"text/html" not in accept:
        return contents.list_contents
    is_program = fields.get(b"user-agent", b"").lower().startswith(_DOWNLOAD_TOOL_AGENTS)
    return contents.send_contents if is_program else None


def _with_privacy_headers(response: Response, link_visit: LinkVisit | None) -> Response:
    """Add headers that keep a response out of search engines and shared caches."""
    response.headers["X-Robots-Tag"] = "noindex"
    response.headers["Referrer-Policy"] = "no-referrer"
    # The listing has the same URL as the page. If it were cached, a browser's back button would
    # show it as text.
    is_list = response.headers.get("Content-Type") == "application/json"
    response.headers["Cache-Control"] = "no-store" if is_list else "private, no-cache"
    for cookie in link_visit.cookies if link_visit else ():
        response.headers.append("Set-Cookie", cookie)
    return response


def _link_page(
    call: Call, title: str = UNTITLED, state: str = "open", status: int = 200
) -> Response:
    """Return the page of a link.

    ``state`` is ``open``, ``password``, or the reason why nothing is shown: ``ended``, ``nothing``
    or ``later``.
    """
    depth = call.request.scope["raw_path"].count(b"/") - LINK_PREFIX.count("/")
    assets = "../" * depth + LINK_ASSETS_PREFIX.removeprefix(LINK_PREFIX)
    styles = "\n".join(
        f'  <link rel="stylesheet" href="{assets}css/{name}.css">' for name in _STYLESHEETS
    )
    text = _PAGE_TEMPLATE.format(
        title=escape(title),
        state=state,
        styles=styles,
        parts=assets,
        hint=_NOSCRIPT_HINT,
    )
    return Response(text, status, PAGE_HEADERS, "text/html; charset=utf-8")


def _error_page(call: Call, error: AeorError) -> Response:
    """Return the page for a visitor who has no access, or no access yet."""
    if isinstance(error, UnauthorizedError):
        return _link_page(call, state="password", status=error.status)
    states = {LinkExpiredError.status: "ended", NotFoundError.status: "nothing"}
    return _link_page(call, state=states.get(error.status, "later"), status=error.status)
