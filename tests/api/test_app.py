"""Handling common to all requests: request ids, routing, the startup gate, JSON errors."""

import asyncio
import errno
from uuid import UUID

import httpx
import pytest
from starlette.responses import Response

from aeorsync import __version__
from aeorsync.errors import BadRequestError, CorruptError, UnavailableError
from aeorsync.node.api.app import App
from aeorsync.node.api.web.endpoint import Audience, Call, Endpoint
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.server.endpoints import ENDPOINTS
from aeorsync.wire import limits
from aeorsync.wire.json_body import parse_body
from tests.support.api.nodes import NodeClient, client_of
from tests.support.timing.clock import FakeClock


# Request ids
def test_every_response_has_a_request_id_and_a_supplied_id_is_echoed(common: NodeClient) -> None:
    for url in ("/system/health", "/files/no", "/nothing"):
        assert UUID(common("GET", url).headers["x-request-id"]).version == 4, url
    for name in ("a-b/c:d", "x" * 128):
        assert common("GET", "/no", headers={"X-Request-Id": name}).headers["x-request-id"] == name


@pytest.mark.parametrize("name", ["", "x" * 129, "a b", "a\tb", b"\xff", b"a\x01"])
def test_unsafe_request_id_is_replaced(common: NodeClient, name: str | bytes) -> None:
    reply = common("GET", "/system/health", headers={"X-Request-Id": name})
    assert UUID(reply.headers["x-request-id"]).version == 4


# Routes
@pytest.mark.parametrize("url", ["/filesx", "/files%2Fa", "/system/health/", "/%66iles/a"])
def test_an_unknown_route_is_not_found_in_json(common: NodeClient, url: str) -> None:
    reply = common.raw("GET", url.encode())
    assert (reply.status_code, reply.json()["code"]) == (404, "NOT_FOUND")
    assert reply.headers["content-type"] == "application/json"


@pytest.mark.parametrize(
    ("method", "url", "allow"),
    [
        ("POST", "/files/deleted", "DELETE, GET, HEAD, PATCH, PUT"),
        ("BREW", "/files/a", "DELETE, GET, HEAD, PATCH, PUT"),
        ("OPTIONS", "/files/a", "DELETE, GET, HEAD, PATCH, PUT"),
    ],
)
def test_wrong_method_returns_405_with_an_allow_header(
    common: NodeClient, method: str, url: str, allow: str
) -> None:
    reply = common(method, url)
    assert (reply.status_code, reply.json()["code"]) == (405, "METHOD_NOT_ALLOWED")
    assert reply.headers["allow"] == allow


def test_leading_slashes_collapse_and_a_file_may_be_named_like_an_endpoint(
    call: NodeClient,
) -> None:
    assert call.status("PUT", "/files/copy", content=b"1") == 201
    for path in (b"//files/copy", b"///files///copy"):
        assert call.raw("GET", path).content == b"1"
    assert call.raw("GET", b"//system/health").status_code == 200


def test_head_returns_the_content_type_of_get_and_no_body(common: NodeClient) -> None:
    for url in ("/auth/keys", "/sync/status", "/versions/snapshots", "/metrics"):
        reply = common("HEAD", url)
        assert (reply.status_code, reply.content) == (200, b"")
        assert reply.headers["content-type"] == common("GET", url).headers["content-type"]
    assert common("HEAD", "/system/events").status_code == 405


def test_responses_are_not_cacheable_by_shared_caches(call: NodeClient) -> None:
    call("PUT", "/files/a", content=b"one")
    for url in ("/files", "/files/a", "/files/no", "/dav/", "/sync/status", "/nothing"):
        for reply in (call("GET", url), call("GET", url, token=""), call("HEAD", url)):
            assert reply.headers.get_list("cache-control") == ["private, no-cache"], url
    # A response to a URL that contains a token must not be cached at all.
    for url in ("/files", "/files/a"):
        reply = call("GET", f"{url}?token={call.here.token}", token="")
        assert (reply.status_code, reply.headers.get_list("cache-control")) == (200, ["no-store"])
        assert reply.headers["referrer-policy"] == "no-referrer"
    refused = call("GET", "/files?token=nonsense", token="")
    assert (refused.status_code, refused.headers["cache-control"]) == (401, "no-store")


# Errors
def fail(call: NodeClient, error: Exception) -> httpx.Response:
    """Return the response of a handler that raises ``error``."""

    async def handler(_call: Call) -> Response:
        raise error

    gate = StartupGate(FakeClock())
    gate.open(call.here.node)
    app = App(gate, (Endpoint("GET", "/fail", handler, "Fails.", access=Audience.OPEN),))
    return call.run(client_of(app).get("/fail", headers={"X-Request-Id": "findme"}))


@pytest.mark.parametrize(
    ("error", "status", "code"),
    [
        (ValueError("secret detail"), 500, "INTERNAL_ERROR"),
        (CorruptError("chunk 12 is damaged"), 500, "CORRUPT"),
        (UnavailableError("the disk is full"), 503, "SERVICE_UNAVAILABLE"),
        (OSError(errno.EMFILE, "Too many open files", "/secret"), 503, "SERVICE_UNAVAILABLE"),
        (OSError(errno.EIO, "secret detail"), 500, "INTERNAL_ERROR"),
    ],
)
def test_error_becomes_json_without_leaking_internal_details(
    common: NodeClient, error: Exception, status: int, code: str
) -> None:
    reply = fail(common, error)
    assert (reply.status_code, reply.json()["code"]) == (status, code)
    assert "secret" not in reply.text
    assert set(reply.json()) == {"error", "code"}


def test_an_unexpected_error_is_logged(
    common: NodeClient, caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    fail(common, ValueError("why"))
    logged = caplog.text + capsys.readouterr().out
    assert ("findme" in logged, "ValueError: why" in logged) == (True, True)


@pytest.mark.parametrize("url", ["/files/mkdir", "/files/copy", "/files/restore", "/auth/token"])
def test_malformed_mistyped_or_oversized_json_is_rejected(common: NodeClient, url: str) -> None:
    deep = b"[" * (limits.MAX_LOGIN_JSON if url == "/auth/token" else 100_000)
    for refusal, bodies in {
        (400, "INVALID_INPUT"): (b"", b"nul", b"\xff\xfe", deep, b'{"path":"a"'),
        (422, "INVALID_FIELD"): (b"[]", b"5", b'{"path": 5}', b'{"paths": 1}', b"{}"),
        (413, "PAYLOAD_TOO_LARGE"): (b" " * (1 << 20) + b"{}",),
    }.items():
        for body in bodies:
            reply = common("POST", url, content=body)
            assert (reply.status_code, reply.json()["code"]) == refusal, body[:20]


def test_json_body_may_have_a_byte_order_mark_but_not_be_latin_1() -> None:
    body = '{"label": "caf\u00e9"}'
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        assert parse_body(body.encode(encoding), dict) == {"label": "caf\u00e9"}, encoding
    with pytest.raises(BadRequestError, match=r"line 1.*UTF-8"):
        parse_body(body.encode("latin-1"), dict)


# The startup gate
async def test_only_the_health_endpoint_responds_during_startup() -> None:
    gate = StartupGate(FakeClock())
    client = client_of(App(gate, ENDPOINTS))
    gate.report_progress("joining", "Asking for admission.", 0.25)
    reply = await client.get("/system/health")
    body = reply.json()
    assert (reply.status_code, body["status"], body["version"]) == (200, "starting", __version__)
    assert (body["phase"], body["message"]) == ("joining", "Asking for admission.")
    assert (body["progress"], body["eta"]) == (0.25, None)
    assert body["started_at"].startswith("2023-11-14T22:13:20")
    assert body["updated_at"] > body["started_at"]
    assert body["elapsed_ms"] > 0
    for method, url in (("GET", "/files/a"), ("PUT", "/files/a"), ("GET", "/no"), ("GET", "/")):
        other = await client.request(method, url)
        told = other.json()
        assert (told.pop("code"), told.pop("error")) == ("SERVICE_UNAVAILABLE", body["message"])
        assert (other.status_code, set(told)) == (503, set(body)), url


async def test_event_stream_lets_a_browser_reconnect_during_startup_and_shutdown(
    call: NodeClient,
) -> None:
    gate = StartupGate(FakeClock())
    client = client_of(App(gate, ENDPOINTS))
    assert (await client.get("/sync/events")).status_code == 503
    listening = asyncio.create_task(client.get("/system/events?token=t"))
    await asyncio.sleep(0.05)
    assert not listening.done()
    gate.open(call.here.node)
    reply = await asyncio.wait_for(listening, 10)
    assert (reply.status_code, set(reply.text)) == (200, {":", "\n"})
    assert reply.headers["content-type"].startswith("text/event-stream")
    assert (await client.get("/system/health")).status_code == 200
    gate.close()
    assert (await asyncio.wait_for(client.get("/events/me"), 10)).status_code == 200
    assert (await client.get("/files")).status_code == 503
