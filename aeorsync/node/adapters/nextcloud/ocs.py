"""The requests, responses and errors of OCS, the API under ``/ocs/``."""

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qs

import msgspec
from starlette.responses import Response
from starlette.types import Scope

from aeorsync.errors import BadRequestError
from aeorsync.node.adapters.nextcloud.calls import (
    XML_MEDIA_TYPE,
    describe_error,
    require_complete_tree,
    xml_text,
)
from aeorsync.node.api.dav.clients import USER_AGENT_HEADER
from aeorsync.node.api.dav.xml_documents import XML_DECLARATION
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    NO_STORE,
    Audience,
    Call,
    Routes,
    json_response,
)
from aeorsync.node.api.web.problems import RouteError
from aeorsync.node.api.web.query import Query
from aeorsync.wire.limits import KIB

_SUCCESS_CODES: Final = {"v1.php": 100, "v2.php": 200}
_MAX_BODY: Final = 32 * KIB
_SHARE_API: Final = b"/files_sharing/api/v1/share"
_REFUSAL_STATUSES: Final = {
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.FORBIDDEN,
    HTTPStatus.NOT_FOUND,
    HTTPStatus.CONFLICT,
}

Fields = dict[str, str]
OcsHandler = Callable[[Call], Awaitable[object]]


def _to_xml(value: object) -> str:
    if isinstance(value, dict):
        return "".join(f"<{name}>{_to_xml(inner)}</{name}>" for name, inner in value.items())
    if isinstance(value, list):
        return "".join(f"<element>{_to_xml(inner)}</element>" for inner in value)
    if isinstance(value, bool):
        return "1" if value else ""
    return "" if value is None else xml_text(str(value))


def _wants_json(scope: Scope) -> bool:
    accepted = dict(scope["headers"]).get(b"accept", b"")
    return b"format=json" in scope["query_string"].split(b"&") or b"application/json" in accepted


def _envelope(meta: object, data: object, *, is_json: bool) -> Response:
    document = {"ocs": {"meta": meta, "data": data}}
    if is_json:
        return json_response(document, 200, NO_STORE)
    return Response(XML_DECLARATION + _to_xml(document), 200, NO_STORE, XML_MEDIA_TYPE)


def _error_response(node: Node, scope: Scope, error: Exception) -> Response:
    message, status, headers = describe_error(node, error)
    meta = {"status": "failure", "statuscode": status, "message": message}
    response = _envelope(meta, [], is_json=_wants_json(scope))
    response.status_code = _http_status_of_error(scope, status)
    response.headers.update(headers)
    return response


def _http_status_of_error(scope: Scope, status: int) -> int:
    """Return the HTTP status for an error. In the Share API, it can differ from the body's."""
    path = scope["raw_path"]
    if _SHARE_API not in path or b"ocs-apirequest" not in dict(scope["headers"]):
        return status
    if path.startswith(b"/ocs/v1") and status in _REFUSAL_STATUSES:
        return HTTPStatus.OK.value  # only the body reports a refusal
    if status == HTTPStatus.BAD_REQUEST and scope["method"] == "POST" and not _wants_json(scope):
        return HTTPStatus.FORBIDDEN.value  # or else Android does not show the message
    return status


async def _respond(call: Call, handler: OcsHandler) -> Response:
    scope = call.request.scope
    code = _SUCCESS_CODES.get(scope["path_params"]["version"])
    if code is None:
        raise RouteError("no such endpoint")
    is_share_api = _SHARE_API in scope["raw_path"]
    if is_share_api:
        require_complete_tree(call.node)
    meta = {"status": "ok", "statuscode": code, "message": "OK"}
    data = await handler(call)
    # The apps read XML only from the Share API.
    return _envelope(meta, data, is_json=not is_share_api or _wants_json(scope))


class OcsRoutes(Routes):
    """Routes whose handlers may return only the data of their responses."""

    def serve(
        self, method: str, path: str, access: Audience = Audience.USER, *, writes: bool = False
    ) -> Callable[[OcsHandler], OcsHandler]:
        """Return a decorator that registers such a handler, for both versions of OCS."""

        def register(handler: OcsHandler) -> OcsHandler:
            self.add(
                method,
                "/ocs/{version}" + path,
                access=access,
                ignores_unknown_parameters=True,
                is_in_openapi=False,
                error_response=_error_response,
                summary=handler.__doc__ or "",
                parameters=(IDEMPOTENCY_KEY if writes else USER_AGENT_HEADER,),
                takes_bytes=method in {"POST", "PUT"},
            )(lambda call: _respond(call, handler))
            return handler

        return register


async def receive_fields(call: Call) -> Fields:
    """Return the fields in the query and in a form or JSON body."""
    body = await call.bytes(_MAX_BODY)
    if body.lstrip().startswith((b"{", b"[")):
        fields, form_body = _json_fields_as_text(call, body), b""
    else:
        fields, form_body = Fields(), body
    form = call.request.scope["query_string"] + b"&" + form_body
    query = Query(form)
    for name in parse_qs(form.decode(), keep_blank_values=True):
        text = query.text(name) or ""
        if name in fields and fields[name] != text:
            raise BadRequestError(f"{name[:40]} has two values; nothing was changed")
        fields[name] = text
    return fields


def _json_fields_as_text(call: Call, body: bytes) -> Fields:
    """Return the members of a JSON object as text. A member that is null counts as absent."""
    fields = Fields()
    for name, value in call.parse(body, dict[str, object]).items():
        if isinstance(value, str):
            fields[name] = value
        elif value is not None:
            fields[name] = msgspec.json.encode(value).decode()
    return fields
