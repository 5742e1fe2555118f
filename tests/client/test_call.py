"""Which requests the client retries, and which it never retries."""

from collections.abc import Awaitable, Callable

import httpx
import pytest

from aeorsync.client import AsyncClient
from aeorsync.client.call import Backoff, format_query, url_path
from aeorsync.errors import (
    AeorError,
    BusyError,
    ConflictError,
    RateLimitedError,
    StaleError,
    UnavailableError,
)
from aeorsync.remote.connection import Connection
from tests.support.cluster.peer import make_response
from tests.support.timing.loops import run

pytestmark = pytest.mark.usefixtures("virtual_time")


class Server:
    """A fake server that returns the given responses in order."""

    def __init__(self, *answers: httpx.Response | httpx.TransportError) -> None:
        self.answers = list(answers)
        self.requests: list[httpx.Request] = []

    def __call__(self, request: httpx.Request) -> httpx.Response:
        self.requests.append(request)
        told = self.answers.pop(0)
        if isinstance(told, httpx.TransportError):
            raise told
        return told


def client_to(server: Server, patience_s: float = 20) -> AsyncClient:
    way = Connection("http://peer", None, httpx.MockTransport(server))
    return AsyncClient("", connection=way, patience_s=patience_s)


GOOD = b"{}"


def second_call(server: Server, method: str = "GET", body: object = None) -> object:
    """Return the result of a client's second request, after its first one succeeded."""
    server.answers.insert(0, make_response(200, GOOD))

    async def main() -> object:
        async with client_to(server) as client:
            assert await client.call("GET", "/x") == {}
            return await client.call(method, "/x", body)

    return run(main())


def stale() -> httpx.Response:
    return make_response(409, b'{"error":"moved","code":"STALE"}')


def test_requests_are_retried_if_the_server_has_responded_before() -> None:
    fault = httpx.ConnectError("refused")
    server = Server(fault, make_response(503, b"{}"), make_response(200, b'{"n":1}'))
    assert second_call(server) == {"n": 1}
    assert len(server.requests) == 4


def test_requests_are_not_retried_if_the_server_never_responded() -> None:
    server = Server(httpx.ConnectError("refused"), make_response(200, GOOD))
    with pytest.raises(UnavailableError):
        run(client_to(server).call("GET", "/x"))
    assert len(server.requests) == 1


def test_retry_reuses_the_request_id() -> None:
    server = Server(httpx.ReadError("reset"), make_response(200, b'{"n":1}'))
    assert second_call(server, "PATCH", {}) == {"n": 1}
    first, again = server.requests[1:]
    assert first.headers["idempotency-key"] == again.headers["idempotency-key"]
    assert "x-aeorsync-repeat" not in first.headers
    assert "x-aeorsync-repeat" in again.headers


def test_a_stale_error_is_retried() -> None:
    server = Server(stale(), stale(), make_response(200, GOOD))
    assert run(client_to(server).call("POST", "/x", {})) == {}


@pytest.mark.parametrize("status", [301, 400, 404, 405, 410, 418, 500, 501, 507])
def test_a_permanent_error_status_is_raised_immediately(status: int) -> None:
    server = Server(make_response(status, b"{}"), make_response(200, GOOD))
    with pytest.raises(AeorError) as caught:
        second_call(server)
    assert isinstance(caught.value, UnavailableError) == (status not in range(400, 500))
    assert len(server.requests) == 2


@pytest.mark.parametrize("status", [408, 429, 502, 503, 504])
def test_a_transient_error_status_is_retried(status: int) -> None:
    busy = make_response(status, b"{}", **{"Retry-After": "0"})
    server = Server(busy, busy, make_response(200, b'{"n":1}'))
    assert second_call(server) == {"n": 1}


def test_retry_after_is_respected() -> None:
    server = Server(make_response(503, b"{}", **{"Retry-After": "60"}))
    with pytest.raises(UnavailableError):
        second_call(server)
    assert len(server.requests) == 2


def test_html_login_page_is_not_mistaken_for_a_file_or_folder() -> None:
    calls: list[Callable[[AsyncClient], Awaitable[object]]] = [
        lambda client: client.exists("/a"),
        lambda client: client.read("/a"),
        lambda client: client.put("/a", b""),
        lambda client: anext(client.list("/")),
        lambda client: anext(client.events()),
    ]
    for call in calls:
        server = Server(
            make_response(200, b"<html>Log in</html>", **{"content-type": "text/html"})
        )
        with pytest.raises(UnavailableError, match="a server that is not a node"):
            run(call(client_to(server)))  # type: ignore[arg-type]


def test_retries_stop_at_the_retry_timeout() -> None:
    for told, error in [
        (stale(), StaleError),
        (make_response(429, b"{}", **{"Retry-After": "60"}), RateLimitedError),
    ]:
        server = Server(told)
        with pytest.raises(error):
            run(client_to(server, patience_s=0).call("GET", "/x"))


def test_errors_with_the_same_status_are_distinguished_by_code_and_carry_a_path() -> None:
    body = b'{"error":"no","code":"%s","path":"/a"}'
    for code, error in [(b"BUSY", BusyError), (b"ALREADY_EXISTS", ConflictError)]:
        with pytest.raises(error) as caught:
            run(client_to(Server(make_response(409, body % code))).call("GET", "/x"))
        assert (caught.value.path, caught.value.remote_message) == ("/a", "no")


def test_retry_after_zero_still_backs_off() -> None:
    pauses = Backoff()
    assert all(pauses.next(RateLimitedError("busy", 0)) > 0 for _ in range(9))


def test_backoff_delays_grow_and_have_jitter() -> None:
    pauses = Backoff()
    seconds = [pauses.next() for _ in range(20)]
    assert seconds[0] < 0.2
    assert 2 < seconds[-1] < 10
    assert len(set(seconds)) == len(seconds)


def test_paths_and_parameters_are_encoded() -> None:
    assert url_path("/files", "/a b/ü%?#") == "/files/a%20b/%C3%BC%25%3F%23"
    assert url_path("/files", "/") == "/files"
    assert format_query({"a": True, "b": None, "c": 1, "d": "x&y"}) == "?a=true&c=1&d=x%26y"
    assert format_query({}) == ""
