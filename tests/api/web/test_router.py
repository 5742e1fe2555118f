"""Routing a request line to an endpoint."""

import pytest
from starlette.responses import Response

from aeorsync.errors import BadRequestError
from aeorsync.node.api.web.endpoint import Call, Endpoint
from aeorsync.node.api.web.problems import MethodError, RouteError
from aeorsync.node.api.web.router import Router
from aeorsync.node.server.endpoints import ENDPOINTS


async def handler(_call: Call) -> Response:
    return Response()


def row(method: str, path: str, needs: str = "") -> Endpoint:
    return Endpoint(method, path, handler, f"{method} {path}", required_parameter=needs)


ROUTER = Router(
    [
        row("GET", "/things"),
        row("POST", "/things/make"),
        row("GET", "/things/{path:path}"),
        row("GET", "/things/found", needs="name"),
        row("DELETE", "/peers/{node_id}"),
        row("GET", "/peers/all"),
        row("PUT", "/r/{room}/s/{seat}"),
    ]
)

REAL = Router(ENDPOINTS)
METHODS = {"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PURGE"}


@pytest.mark.parametrize(
    ("method", "raw", "path", "prefix", "segments"),
    [
        ("GET", b"/things", "/things", b"/things", {}),
        ("GET", b"/things/", "/things/{path:path}", b"/things/", {}),
        ("GET", b"/things/a/b%2F", "/things/{path:path}", b"/things/", {}),
        ("POST", b"/things/make", "/things/make", b"/things/make", {}),
        ("GET", b"/things/make", "/things/{path:path}", b"/things/", {}),
        ("GET", b"/peers/all", "/peers/all", b"/peers/all", {}),
        ("DELETE", b"/peers/a%20b", "/peers/{node_id}", b"/peers/a%20b", {"node_id": "a b"}),
        ("PUT", b"/r/1/s/2", "/r/{room}/s/{seat}", b"/r/1/s/2", {"room": "1", "seat": "2"}),
    ],
)
def test_most_specific_route_matches(
    method: str, raw: bytes, path: str, prefix: bytes, segments: dict[str, str]
) -> None:
    match = ROUTER.find(method, raw)
    assert (match.endpoint.path, match.endpoint.method) == (path, method)
    assert (match.prefix, match.segments) == (prefix, segments)


@pytest.mark.parametrize(
    "raw", [b"/", b"/thing", b"/thingsx", b"/peers", b"/peers/", b"/peers/a/b", b"/r/1/s/"]
)
def test_unknown_path_matches_no_route(raw: bytes) -> None:
    with pytest.raises(RouteError):
        ROUTER.find("GET", raw)


@pytest.mark.parametrize(
    ("query", "path"),
    [
        (b"", "/things/{path:path}"),
        (b"surname=x&x=name=", "/things/{path:path}"),
        (b"x=1&name=", "/things/found"),
    ],
)
def test_route_may_require_a_query_parameter(query: bytes, path: str) -> None:
    assert ROUTER.find("GET", b"/things/found", query).endpoint.path == path


def allowed(router: Router, method: str, path: str) -> str:
    try:
        router.find(method, path.encode())
    except MethodError as refused:
        return refused.allowed
    pytest.fail(f"{method} {path} is answered")


def test_allow_lists_the_methods_of_all_matching_routes() -> None:
    assert allowed(ROUTER, "PUT", "/things/make") == "GET, HEAD, POST"
    assert allowed(ROUTER, "PUT", "/peers/all") == "GET, HEAD"


def test_a_segment_that_is_not_text_is_refused() -> None:
    with pytest.raises(BadRequestError):
        ROUTER.find("DELETE", b"/peers/%ff")


def test_every_endpoint_reports_its_allowed_methods() -> None:
    for path in {row.path for row in ENDPOINTS if "{" not in row.path}:
        rows = [row for row in ENDPOINTS if row.path == path]
        right = {row.method for row in rows}
        # GET routes with short responses also accept HEAD.
        right |= {
            "HEAD" for row in rows if row.method == "GET" and set(row.media) <= {"text/plain"}
        }
        for method in METHODS - right:
            if path.startswith("/files/") and method not in {"POST", "OPTIONS", "PURGE"}:
                assert REAL.find(method, path.encode()).endpoint.path.endswith(":path}"), path
            else:
                assert right <= set(allowed(REAL, method, path).split(", ")), (method, path)
