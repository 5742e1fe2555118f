"""Routes the requests to the page's server, and sets the security headers of every response.

static files (`assets`)              no token
POST /desktop/session                redeems a link for a token
GET /desktop/downloads/{code}        redeems a download code
POST /desktop/downloads              creates a download code
other paths below /desktop/          the start page's routes (`actions`)
all other paths                      the console's requests (`forwarding`)
"""

from typing import Final

import msgspec
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from aeorsync.device.desktop.page import actions, folders, forwarding
from aeorsync.device.desktop.page.access import PageAccess
from aeorsync.device.desktop.page.assets import PAGE_PATHS, STATIC_PREFIX, Assets
from aeorsync.device.desktop.page.bodies import read_json
from aeorsync.device.desktop.page.connections import SESSION_PATH, Connections
from aeorsync.errors import AeorError, DeniedError, NotFoundError, UnauthorizedError
from aeorsync.node.api.console.pages import CONSOLE_PREFIX
from aeorsync.node.api.web.endpoint import json_response
from aeorsync.node.api.web.problems import error_response
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.redact import redact

_DOWNLOADS: Final = "/desktop/downloads"
_PAGE_POLICY: Final = (
    "default-src 'none'; script-src {static}; style-src {static}; connect-src 'self'; "
    "img-src 'self' blob:; media-src 'self'; frame-src blob:; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_KEY_REJECTED: Final = (
    "the server no longer accepts this computer's key; ask for a new invitation, and enter it on "
    "the Folders page"
)
_DATA_POLICY: Final = "sandbox; default-src 'none'; frame-ancestors 'none'"
_COMMON_HEADERS: Final = {
    b"cross-origin-opener-policy": b"same-origin",
    b"cross-origin-resource-policy": b"same-origin",
    b"referrer-policy": b"same-origin",
    b"x-content-type-options": b"nosniff",
    b"x-frame-options": b"DENY",
}

log = get_logger(__name__)


class _SignIn(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    link: str


class _Download(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    url: str


class _Sender:
    """Sends a response with the security headers."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self.has_started = False
        self.headers = {
            **_COMMON_HEADERS,
            b"content-security-policy": _DATA_POLICY.encode(),
            b"cache-control": b"no-store",
        }

    async def __call__(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self.has_started = True
            message = {**message, "headers": [*(dict(message["headers"]) | self.headers).items()]}
        await self._send(message)


class PageApp:
    """The ASGI application. For one event loop; call `close` when done."""

    def __init__(self, port: int) -> None:
        self._access = PageAccess(port)
        self._assets = Assets()
        self._connections = Connections()
        origin = self._access.origin
        static = " ".join(
            origin + path
            for path in (f"{CONSOLE_PREFIX}js/", f"{CONSOLE_PREFIX}css/", STATIC_PREFIX)
        )
        self._static_headers = {
            b"content-security-policy": _PAGE_POLICY.format(static=static).encode(),
            b"cache-control": b"no-cache",
        }

    async def close(self) -> None:
        """Close the connections to the servers."""
        await self._connections.close()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""
        sender = _Sender(send)
        try:
            response = await self._respond(Request(scope, receive), sender)
        except ClientDisconnect:
            return
        except AeorError as error:
            error.message = redact(error.message)
            response = error_response(error)
        except OSError as error:
            text = f"{error.filename or 'a file'}: {error.strerror}"
            response = error_response(AeorError(redact(text)))
        except Exception as error:
            log.exception("unexpected error in the desktop page")
            text = f"{type(error).__name__}: {error} (this is a bug)"
            response = error_response(AeorError(redact(text)))
        # If a response has begun, the connection closes, and the browser sees that it is cut off.
        if response is not None and not sender.has_started:
            await response(scope, receive, sender)

    async def _respond(self, request: Request, send: _Sender) -> Response | None:
        """Return the response, or None if it was streamed from a server."""
        path, method = request.scope["raw_path"].decode("latin-1"), request.method
        self._access.require_own_origin(request, is_page=method == "GET" and path in PAGE_PATHS)
        if (asset := self._assets.respond(request, path)) is not None:
            send.headers |= self._static_headers
            return asset
        if (method, path) == ("POST", "/desktop/session"):
            body = await read_json(request, _SignIn)
            token, destination = await self._access.redeem_link(request, body.link)
            return json_response({"token": token, "destination": destination})
        if method == "GET" and path.startswith(f"{_DOWNLOADS}/"):
            folder_id, url = self._access.redeem_download(path.removeprefix(f"{_DOWNLOADS}/"))
            folder = await blocking.run(folders.find_folder, folder_id)
            await forwarding.forward(
                await self._connections.for_folder(folder), request, url, send
            )
            return None
        self._access.require_token(request)
        try:
            return await self._respond_with_token(request, path, send)
        except UnauthorizedError as error:  # from a server; the page would take it for a sign-out
            raise DeniedError(_KEY_REJECTED) from error

    async def _respond_with_token(
        self, request: Request, path: str, send: Send
    ) -> Response | None:
        route = request.method, path
        if route == ("DELETE", SESSION_PATH):
            self._access.revoke_token(request)
            return Response(status_code=204)
        if route == ("POST", _DOWNLOADS):
            url = (await read_json(request, _Download)).url
            code = self._access.create_download(
                request.headers.get(actions.FOLDER_HEADER, ""), url
            )
            return json_response({"url": f"{_DOWNLOADS}/{code}"}, 201)
        if route in actions.ROUTES:
            return json_response(await actions.ROUTES[route](request, self._connections))
        if path.startswith("/desktop/"):
            raise NotFoundError("there is no such endpoint")
        folder = await actions.requested_folder(request)
        if route == ("GET", SESSION_PATH):
            # Administration is not forwarded, so the console must not offer it.
            return json_response({**await self._connections.session(folder), "is_root": False})
        connection = await self._connections.for_folder(folder)
        query = request.scope["query_string"].decode("latin-1")
        await forwarding.forward(connection, request, f"{path}?{query}" if query else path, send)
        return None
