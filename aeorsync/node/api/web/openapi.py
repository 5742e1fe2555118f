"""`GET /openapi.json`: the route table as an OpenAPI 3.1 document.

The document is generated from the same rows that route and validate requests. msgspec generates
the schemas, which are then adjusted for client generators:

    every field       gets its description from the docstring of its type
    response fields   are required, except those that may be unset
    request fields    lose their defaults: a client that omits a field need not know them
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cache
from typing import Any, Final

import msgspec
from msgspec import NODEFAULT, inspect
from starlette.responses import Response

from aeorsync import __version__
from aeorsync.core.text import on_one_line
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    DeniedError,
    DiskFullError,
    InvalidFieldError,
    NotFoundError,
    RateLimitedError,
    TooLargeError,
    UnauthorizedError,
    UnavailableError,
)
from aeorsync.node.api.web.endpoint import Audience, Call, Endpoint, Parameter, Revisions
from aeorsync.node.api.web.replies import Problem

_JSON = "application/json"
_BYTES = "application/octet-stream"
_SEGMENT = re.compile(r"\{(\w+)(?::path)?\}")
_MEDIA_TYPE_HEADERS = ("Content-Type", "Accept")
"""Headers that the document does not list as parameters, because its media types describe them."""
_MEDIA_TYPE = re.compile(r"application/[a-z0-9.+-]+[a-z0-9]")
_NOT_MODIFIED = 304
_BINARY_CONTENT: Final[dict[str, Any]] = {"schema": {"type": "string", "format": "binary"}}
_OBJECT_CONTENT: Final[dict[str, Any]] = {
    "schema": {"type": "object", "additionalProperties": True}
}
_ANY_MEDIA_TYPE: Final = "*/*"
_ERROR_HEADERS: Final = {
    "401": "WWW-Authenticate",
    "413": "Connection",
    "416": "Content-Range",
    "429": "Retry-After",
    "507": "Connection",
}
"""The additional header of an error response, by status code."""
_SCHEMES: Final = ("bearer", "basic")
_SECURITY: Final[list[dict[str, list[str]]]] = [{one: []} for one in _SCHEMES]
_UUID: Final = {"type": "string", "format": "uuid"}
_SEGMENT_SCHEMAS: Final[dict[str, dict[str, Any]]] = {
    "path": {"type": "string"},
    "folder": {"type": "string"},
    "key_id": _UUID,
    "user_id": _UUID,
    "node_id": {"type": "integer", "minimum": 1, "maximum": (1 << 63) - 1},
    "hash": {"type": "string", "pattern": "^[0-9a-f]{64}$"},
}
"""Schemas of the variable segments of a path, by name."""

Json = dict[str, Any]


_REF: Final = "#/components/schemas/{name}"
_ATTRIBUTE: Final = re.compile(r"^ {4}(\w+): (.*(?:\n {8}.*)*)", re.MULTILINE)


def endpoint(table: Sequence[Endpoint]) -> Endpoint:
    """Return the endpoint that serves the OpenAPI document of a table and of itself."""

    @cache
    def encoded_document() -> bytes:
        return msgspec.json.encode(build_document((*table, row)))

    async def show(_call: Call) -> Response:
        return Response(encoded_document(), media_type=_JSON)

    row = Endpoint(
        "GET",
        "/openapi.json",
        show,
        "Get this OpenAPI document.",
        access=Audience.OPEN,
        reply=dict[str, Any],
        ignores_unknown_parameters=True,
    )
    return row


def build_document(table: Iterable[Endpoint]) -> Json:
    """Return the OpenAPI document of a table."""
    rows = [row for row in table if row.is_in_openapi]
    requests = {row.request for row in rows} - {None}
    response_types = {
        Problem,
        *(kind for row in rows for kind in (*_response_types(row), *row.extra_schemas)),
    }
    by_type, components = build_schemas(requests, response_types)
    routes: Json = {}
    for row in rows:
        path = _SEGMENT.sub(r"{\1}", row.path)
        routes.setdefault(path, {})[row.method.lower()] = _operation(row, by_type)
    return {
        "openapi": "3.1.0",
        "info": {"title": "aeorsync", "version": __version__},
        "paths": routes,
        "components": {
            "schemas": components,
            "securitySchemes": {one: {"type": "http", "scheme": one} for one in _SCHEMES},
        },
    }


def _operation(row: Endpoint, kinds: dict[Any, Json]) -> Json:
    operation: Json = {
        "summary": row.summary,
        "description": f"For {_describe_callers(row)}.",
        "operationId": _operation_id(row),
        "responses": _responses(row, kinds),
        "security": [] if row.access in {Audience.OPEN, Audience.GUEST} else _SECURITY,
    }
    parameters = [_path_parameter(name) for name in _SEGMENT.findall(row.path)]
    parameters += [
        _parameter(one) for one in row.parameters if one.name not in _MEDIA_TYPE_HEADERS
    ]
    if parameters:
        operation["parameters"] = parameters
    content: Json = {}
    if row.request is not None:
        content[_JSON] = {"schema": kinds[row.request]}
    elif row.takes_bytes and not _listed_media_types(row, "Content-Type"):
        content[_BYTES] = _BINARY_CONTENT
    for kind in _listed_media_types(row, "Content-Type"):
        content[kind] = _OBJECT_CONTENT if kind.endswith("+json") else _BINARY_CONTENT
    if content:
        needs_body = row.request is not None and not row.may_be_empty
        operation["requestBody"] = {"required": needs_body, "content": content}
    return operation


def _describe_callers(row: Endpoint) -> str:
    """Describe which callers may use an endpoint."""
    has_peers = row.access is Audience.ROOT and row.path.startswith("/sync/")
    return f"{row.access.value} and for peers" if has_peers else f"{row.access.value}"


def _response_types(row: Endpoint) -> tuple[Any, ...]:
    if row.reply is None:
        return ()
    return row.reply if isinstance(row.reply, tuple) else (row.reply,)


def _listed_media_types(row: Endpoint, field: str) -> list[str]:
    """Return the media types that the description of a request header names."""
    about = " ".join(one.description for one in row.parameters if one.name == field)
    return _MEDIA_TYPE.findall(about)


def _operation_id(row: Endpoint) -> str:
    words = re.findall(r"\w+", _SEGMENT.sub(r"\1", row.path))
    return "_".join((row.method.lower(), *words))


def _success_response(row: Endpoint, kinds: dict[Any, Json]) -> Json:
    found: Json = {"description": row.summary}
    if row.response_headers:
        found["headers"] = {
            one.name: {"schema": one.schema, "description": one.description}
            for one in row.response_headers
        }
    content: Json = {}
    replies = [kinds[kind] for kind in _response_types(row)]
    if replies:
        content[_JSON] = {"schema": replies[0] if len(replies) == 1 else {"anyOf": replies}}
    if _ANY_MEDIA_TYPE in row.media:
        # Generated clients treat a response as binary only if it has this media type.
        content[_BYTES] = _BINARY_CONTENT
    content |= dict.fromkeys((*row.media, *_listed_media_types(row, "Accept")), _BINARY_CONTENT)
    if content and row.method != "HEAD":
        found["content"] = content
    return found


def _responses(row: Endpoint, kinds: dict[Any, Json]) -> Json:
    responses: Json = dict.fromkeys(
        map(str, (row.status, *row.extra_statuses)), _success_response(row, kinds)
    )
    if _NOT_MODIFIED in row.extra_statuses:
        responses[str(_NOT_MODIFIED)] = {
            "description": "Not modified: the client's cached copy is still current.",
            "headers": {"ETag": {"schema": {"type": "string"}}},
        }
    for status, about in _error_descriptions(row).items():
        responses[status] = {"description": about}
        if row.method != "HEAD":
            responses[status]["content"] = {_JSON: {"schema": kinds[Problem]}}
        if status in _ERROR_HEADERS:
            responses[status]["headers"] = {_ERROR_HEADERS[status]: {"schema": {"type": "string"}}}
    return responses


def _error_descriptions(row: Endpoint) -> dict[str, str]:
    """Describe the errors by status, each with the first line of its class's docstring."""
    kinds: list[type[AeorError]] = [*row.errors, UnavailableError, RateLimitedError]
    if row.method not in {"GET", "HEAD"}:
        kinds.append(DiskFullError)
    if row.access is not Audience.OPEN:
        kinds += [UnauthorizedError, DeniedError]
    if not row.ignores_unknown_parameters or "{" in row.path:
        kinds.append(BadRequestError)
    if row.revisions is not Revisions.UNUSED:
        kinds.append(NotFoundError)
    if row.method not in {"GET", "HEAD"} and not row.takes_bytes:
        kinds += [BadRequestError, InvalidFieldError, TooLargeError]
    found: dict[str, str] = {}
    for kind in sorted(kinds, key=lambda kind: kind.status):
        found.setdefault(str(kind.status), (kind.__doc__ or kind.code).partition("\n")[0])
    return {**found, "default": "Any other error."}


def _path_parameter(name: str) -> Json:
    schema = _SEGMENT_SCHEMAS.get(name, {"type": "string", "minLength": 1})
    return {"name": name, "in": "path", "required": True, "schema": schema}


def _parameter(parameter: Parameter) -> Json:
    return {
        "name": parameter.name,
        "in": parameter.location,
        "schema": parameter.schema,
        "description": parameter.description,
    }


def build_schemas(
    requests: Collection[Any], response_types: Collection[Any]
) -> tuple[dict[Any, Json], Json]:
    """Return the schema of each type, and the components that the schemas refer to by name."""
    kinds = sorted({*requests, *response_types}, key=str)
    found, components = msgspec.json.schema_components(kinds, ref_template=_REF)
    request_structs = {
        one.cls for kind in requests for one in _nested_structs(inspect.type_info(kind))
    }
    for kind in kinds:
        for one in _nested_structs(inspect.type_info(kind)):
            _complete_schema(
                components[one.cls.__name__], one, is_request=one.cls in request_structs
            )
    return dict(zip(kinds, found, strict=True)), components


def _complete_schema(schema: Json, kind: inspect.StructType, *, is_request: bool) -> None:
    schema["description"] = _docstring_to_text(_split_docstring(kind.cls)[0])
    texts = {
        name: text
        for base in reversed(kind.cls.__mro__)
        for name, text in _ATTRIBUTE.findall(_split_docstring(base)[1])
    }
    for one in kind.fields:
        field = schema["properties"][one.encode_name]
        field.pop("default", None)
        if one.name in texts and "$ref" not in field:
            field["description"] = _docstring_to_text(texts[one.name])
    if not is_request and not kind.cls.__struct_config__.omit_defaults:
        schema["required"] = [one.encode_name for one in kind.fields if not _may_be_unset(one)]


def _split_docstring(kind: type) -> tuple[str, str]:
    """Split the docstring of a type into its description and its attributes."""
    about, _, attributes = (kind.__doc__ or "").partition("\n\nAttributes:\n")
    return about, attributes


def _docstring_to_text(text: str) -> str:
    """Return a docstring as one line, without Python notation."""
    return re.sub(r"\bNone\b", "null", on_one_line(text)).replace("``", "`")


def _may_be_unset(one: inspect.Field) -> bool:
    return not one.required and one.default is one.default_factory is NODEFAULT


def _nested_structs(
    kind: inspect.Type, parents: tuple[type, ...] = ()
) -> Iterator[inspect.StructType]:
    """Yield the structs that a type contains, at any depth, itself included."""
    parts: tuple[inspect.Type, ...] = ()
    if isinstance(kind, inspect.StructType):
        if kind.cls in parents:  # a recursive type
            return
        yield kind
        parents = (*parents, kind.cls)
        parts = tuple(one.type for one in kind.fields)
    elif isinstance(kind, inspect.UnionType):
        parts = kind.types
    elif isinstance(kind, inspect.CollectionType):
        parts = (kind.item_type,)
    elif isinstance(kind, inspect.DictType):
        parts = (kind.value_type,)
    for part in parts:
        yield from _nested_structs(part, parents)
