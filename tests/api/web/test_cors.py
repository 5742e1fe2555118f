"""CORS: requests from web pages of other origins."""

import asyncio
from collections.abc import Iterator

import httpx
import pytest

from aeorsync.node.api.app import App
from aeorsync.node.api.web.cors import Cors
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.server.endpoints import ENDPOINTS
from tests.api.api_requests import basic_auth_header, status_and_code
from tests.support.api.nodes import NodeClient, run_node_with_client

APP = "https://app.example"


@pytest.fixture(scope="module")
def open_call(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeClient]:
    """A node that pages of one origin may call."""
    with (
        asyncio.Runner() as loop,
        run_node_with_client(loop, tmp_path_factory.mktemp("cors")) as call,
    ):
        gate = StartupGate(call.here.node.wall)
        gate.open(call.here.node)
        call.here.app = App(gate, ENDPOINTS, cors=Cors(frozenset({APP})))
        yield NodeClient(loop, call.here)


def send_preflight(
    call: NodeClient, origin: str = APP, method: str = "PUT", names: str = ""
) -> httpx.Response:
    headers = {"origin": origin, "access-control-request-method": method}
    if names:
        headers["access-control-request-headers"] = names
    return call("OPTIONS", "/files/a", headers=headers, token="")


def test_preflight_from_an_allowed_origin_lists_methods_and_headers(open_call: NodeClient) -> None:
    reply = send_preflight(open_call, names="authorization,x-aeorsync-base")
    assert (reply.status_code, reply.content) == (204, b"")
    assert reply.headers["access-control-allow-origin"] == APP
    assert "PATCH" in reply.headers["access-control-allow-methods"]
    assert "X-AeorSync-Base" in reply.headers["access-control-allow-headers"]
    assert reply.headers["access-control-max-age"] == "3600"
    assert "access-control-allow-credentials" not in reply.headers
    assert "x-request-id" in reply.headers


def test_preflight_allows_headers_that_libraries_add(open_call: NodeClient) -> None:
    reply = send_preflight(
        open_call, names="cache-control, traceparent,x-requested-with,authorization"
    )
    allowed = reply.headers["access-control-allow-headers"].lower().split(", ")
    assert {"cache-control", "traceparent", "x-requested-with", "authorization"} <= set(allowed)


def test_other_pages_methods_and_headers_are_refused(open_call: NodeClient) -> None:
    for reply in (
        send_preflight(open_call, origin="https://evil.example"),
        send_preflight(open_call, method="TRACE"),
        send_preflight(open_call, names="X-Ot her"),
    ):
        assert status_and_code(reply) == (403, "FORBIDDEN")
    assert "access-control-allow-origin" not in send_preflight(open_call, origin="null").headers


def test_allowed_origin_may_read_responses_including_errors(open_call: NodeClient) -> None:
    open_call("PUT", "/files/a", content=b"1")
    for url in ("/files/a", "/files/none"):
        reply = open_call("GET", url, headers={"origin": APP})
        assert reply.headers["access-control-allow-origin"] == APP
        assert reply.headers["vary"] == "Origin"
        assert "ETag" in reply.headers["access-control-expose-headers"]
    other = open_call("GET", "/files/a", headers={"origin": "https://evil.example"})
    assert (other.status_code, other.headers["vary"]) == (200, "Origin")
    assert "access-control-allow-origin" not in other.headers
    assert open_call.status("GET", "/files/a", headers={"origin": APP}, token="") == 401


def test_no_cors_headers_are_sent_without_configured_origins(still: NodeClient) -> None:
    assert send_preflight(still).status_code == 405
    reply = still("GET", "/files/a", headers={"origin": APP})
    assert not {"vary", "access-control-allow-origin"} & set(reply.headers)


def test_wildcard_allows_every_origin() -> None:
    cors = Cors(frozenset({"*"}))
    scope = {"headers": [(b"origin", b"https://anything.example")]}
    assert (b"access-control-allow-origin", b"*") in cors.response_headers(scope)


def test_an_allowed_page_may_use_webdav_with_a_password(open_call: NodeClient) -> None:
    """KeeWeb is such a page."""
    reply = send_preflight(open_call, method="PROPFIND", names="authorization,depth")
    assert "PROPFIND" in reply.headers["access-control-allow-methods"]
    page = {"origin": APP, "sec-fetch-site": "cross-site", "sec-fetch-dest": "empty"}
    page |= basic_auth_header(open_call.here.make_key()[0])
    for method, status in (("PUT", 201), ("PROPFIND", 207), ("GET", 200)):
        reply = open_call(method, "/dav/b", headers=page)
        assert (reply.status_code, reply.headers["access-control-allow-origin"]) == (status, APP)
    assert "Last-Modified" in reply.headers["access-control-expose-headers"]
    script = {**page, "sec-fetch-dest": "script"}
    assert open_call.status("GET", "/dav/b", headers=script) == 401
