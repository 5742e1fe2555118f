"""Tests for the requests that a node sends to join a cluster."""

import httpx
import msgspec
import pytest

from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import RetryableStartupError, StartupError
from aeorsync.node.cluster.members.join import EXIT_REFUSED, EXIT_UNREACHABLE, JoiningNode, join
from aeorsync.remote.connection import Connection, TokenFactory
from aeorsync.remote.peer import PeerClient
from aeorsync.wire.peers import JoinReply
from tests.support.cluster.peer import make_response
from tests.support.timing.loops import run

KEY = SigningKey(bytes(range(32)))
API_KEY = "aeor_k_" + "a" * 16 + "_" + "b" * 64
US = JoiningNode(7, "http://me:6830", "me")
CLOCK = b'{"t0":0,"t1":0,"t2":0,"node_id":5,"database":1,"version":"0.6.0"}'


class Cluster:
    """A fake member that accepts joins and records the requests."""

    def __init__(self, **replies: httpx.Response | Exception) -> None:
        self.replies = replies
        self.requests: list[httpx.Request] = []

    def dial(self, address: str, mint: TokenFactory | None) -> PeerClient:
        return PeerClient(Connection(address, mint, httpx.MockTransport(self._answer)))

    def _answer(self, request: httpx.Request) -> httpx.Response:
        self.requests.append(request)
        name = request.url.path.rpartition("/")[2]
        reply = {"clock": make_response(200, CLOCK), **self.replies}[name]
        if isinstance(reply, Exception):
            raise reply
        return reply


def join_response(key: str = KEY.to_text(), node_id: int = 5) -> httpx.Response:
    return make_response(200, msgspec.json.encode(JoinReply(key, node_id, 7)))


def test_api_key_is_exchanged_for_a_token_and_then_for_the_signing_key() -> None:
    cluster = Cluster(token=make_response(200, b'{"token":"t"}'), join=join_response())
    result = run(join("http://A:6830/", API_KEY, US, cluster.dial))
    assert (result.signing_key, result.responding_node_id) == (KEY, 5)
    token, _, asked = cluster.requests
    assert str(token.url) == "http://a:6830/auth/token"
    assert "Authorization" not in token.headers
    assert msgspec.json.decode(token.content) == {"api_key": API_KEY}
    assert asked.headers["Authorization"] == "Bearer t"
    body = {"node_url": "http://me:6830", "label": "me", "node_id": 7}
    assert msgspec.json.decode(asked.content) == body


def test_token_is_used_directly_and_a_missing_clock_route_means_aeordb() -> None:
    ours, theirs = (
        Cluster(join=join_response()),
        Cluster(join=join_response(), clock=make_response(404)),
    )
    assert not run(join("http://a", "e.y.J", US, ours.dial)).is_foreign
    assert ours.requests[0].headers["Authorization"] == "Bearer e.y.J"
    assert run(join("http://a", "e.y.J", US, theirs.dial)).is_foreign


@pytest.mark.parametrize("secret", ["pässword", "a\r\nb: c", "\ud800"])
def test_secret_that_is_not_a_valid_api_key_is_not_sent(secret: str) -> None:
    cluster = Cluster(join=join_response())
    with pytest.raises(StartupError, match="is not an API key") as caught:
        run(join("http://a", secret, US, cluster.dial))
    assert (caught.value.exit_code, cluster.requests) == (EXIT_REFUSED, [])


@pytest.mark.parametrize(
    ("step", "reply", "code", "text"),
    [
        (
            "token",
            make_response(401, b'{"error":"Invalid API key"}'),
            EXIT_REFUSED,
            "Invalid API key",
        ),
        ("token", make_response(429), EXIT_REFUSED, "429"),
        ("token", httpx.ConnectError("refused"), EXIT_UNREACHABLE, "refused"),
        ("token", httpx.ReadTimeout("slow"), EXIT_UNREACHABLE, "in time"),
        ("token", make_response(503, b'{"status":"starting"}'), EXIT_UNREACHABLE, "503"),
        ("token", make_response(200, b"<html>"), EXIT_REFUSED, "malformed response"),
        ("join", make_response(403, b'{"error":"no root"}'), EXIT_REFUSED, "no root"),
        ("join", join_response("???"), EXIT_REFUSED, "key"),
        ("join", join_response("c2hvcnQ="), EXIT_REFUSED, "key"),
        ("join", join_response(node_id=7), EXIT_REFUSED, "this node itself"),
    ],
)
def test_failed_join_reports_the_reason_in_one_line(
    step: str, reply: httpx.Response | Exception, code: int, text: str
) -> None:
    cluster = Cluster(**{"token": make_response(200, b'{"token":"t"}'), step: reply})
    with pytest.raises(StartupError, match=text) as caught:
        run(join("http://a:6830", API_KEY, US, cluster.dial))
    assert (caught.value.exit_code, caught.value.message.isprintable()) == (code, True)
    assert "http://a:6830" in caught.value.message
    assert API_KEY not in caught.value.message


def test_service_may_retry_a_join_that_reached_the_rate_limit() -> None:
    limited = make_response(429, b'{"error":"too many attempts","code":"RATE_LIMITED"}')
    with pytest.raises(RetryableStartupError, match="too many attempts") as caught:
        run(join("http://a:6830", "e.y.J", US, Cluster(join=limited).dial))
    assert "root key" not in caught.value.message


@pytest.mark.parametrize("reply", [httpx.ReadTimeout("slow"), make_response(500)])
def test_join_that_may_have_been_granted_says_how_to_give_it_up(
    reply: httpx.Response | Exception,
) -> None:
    with pytest.raises(RetryableStartupError, match="aeorsync cluster remove 7") as caught:
        run(join("http://a:6830", "e.y.J", US, Cluster(join=reply).dial))
    assert caught.value.exit_code == EXIT_UNREACHABLE


@pytest.mark.parametrize("error", [httpx.ConnectError("refused"), httpx.ConnectTimeout("slow")])
def test_join_without_a_connection_does_not_say_that_it_may_count(error: Exception) -> None:
    with pytest.raises(RetryableStartupError) as caught:
        run(join("http://a:6830", "e.y.J", US, Cluster(join=error).dial))
    assert (caught.value.exit_code, "member" in caught.value.message) == (EXIT_UNREACHABLE, False)


def test_join_whose_second_attempt_is_refused_may_have_been_granted() -> None:
    errors = [httpx.ReadError("reset"), httpx.ConnectError("refused")]

    def fail(request: httpx.Request) -> httpx.Response:
        if request.url.path == "/sync/clock":
            return make_response(200, CLOCK)
        raise errors.pop(0)

    def dial(address: str, mint: TokenFactory | None) -> PeerClient:
        return PeerClient(Connection(address, mint, httpx.MockTransport(fail)))

    with pytest.raises(RetryableStartupError, match=r"refused.*aeorsync cluster remove 7"):
        run(join("http://a:6830", "e.y.J", US, dial))


def test_invalid_address_cannot_be_joined() -> None:
    with pytest.raises(StartupError) as caught:
        run(join("nodeA:6830", API_KEY, US, Cluster().dial))
    assert caught.value.exit_code == EXIT_REFUSED
