"""The page of a public link: HTML with a title, for whose contents a script asks (`js/public`).

Messengers and scanners read it, too. So it names no file, and to open it counts as no use.
"""

from html import escape
from typing import Final

from starlette.responses import Response

from aeorsync.api.console.pages import FIELDS, FOR_LINKS
from aeorsync.core.auth.public_links import UNTITLED
from aeorsync.errors import AeorError, EndedError, NotFoundError, UnauthorizedError

_STYLES: Final = ("base", "parts", "pages", "file", "public")
_PAGE: Final = """<!doctype html>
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
_HINT: Final = (
    "This page needs JavaScript. A program gets the files without it:"
    " curl -OJ, and the address of this page."
)


def page(title: str = UNTITLED, state: str = "open", status: int = 200) -> Response:
    """Return the page of a link.

    ``state`` is ``open``, ``password``, or why there is nothing to be seen: ``ended``,
    ``nothing``, ``later``.
    """
    styles = "\n".join(
        f'  <link rel="stylesheet" href="{FOR_LINKS}css/{name}.css">' for name in _STYLES
    )
    text = _PAGE.format(
        title=escape(title), state=state, styles=styles, parts=FOR_LINKS, hint=_HINT
    )
    return Response(text, status, FIELDS, "text/html; charset=utf-8")


def refusal(error: AeorError) -> Response:
    """Return the page for somebody who may not see anything, or not yet."""
    if isinstance(error, UnauthorizedError):
        return page(state="password", status=error.status)
    state = {EndedError.status: "ended", NotFoundError.status: "nothing"}.get(
        error.status, "later"
    )
    return page(state=state, status=error.status)
