"""An API key as the password of HTTP Basic, and the name by which a caller reached the node."""

import pytest

from aeorsync.node.api.request.credentials import MAX_HOSTS, record_host
from aeorsync.runtime.redact import redact
from aeorsync.wire import limits
from tests.api.api_requests import basic_auth_header
from tests.support.api.nodes import NodeClient, Start

PAGE = {"Origin": "http://evil.example", "Sec-Fetch-Site": "cross-site"}


def test_basic_auth_accepts_any_user_name_with_an_api_key_or_a_token(call: NodeClient) -> None:
    key, _ = call.here.make_key()
    for user in (b"", b"root", "Zoë新".encode(), b"Zo\xeb", b"a b\0\xff"):
        assert call.status("GET", "/sync/peers", headers=basic_auth_header(key, user)) == 200, user
        assert (
            call.status("GET", "/files", headers=basic_auth_header(call.here.token, user)) == 200
        ), user


def test_browsers_are_not_asked_for_a_password(still: NodeClient) -> None:
    """A browser would open its own login window over the console."""
    reply = still("GET", "/files", token="", headers={"User-Agent": "Mozilla/5.0 (X11) Gecko"})
    assert reply.headers["www-authenticate"] == "Bearer"


def test_a_page_of_another_site_cannot_use_the_password_in_a_browser(call: NodeClient) -> None:
    fields = basic_auth_header(call.here.make_key()[0]) | PAGE
    assert call.status("PUT", "/files/a", headers=fields) == 403
    assert call.status("GET", "/files", headers=fields) == 401
    assert call.read("/a") is None


def test_wrong_keys_are_rate_limited_and_the_right_key_still_works(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_ADDRESS_LOGINS", 3)
    call = start()
    key, _ = call.here.make_key()
    wrong = basic_auth_header(key[:-1] + ("0" if key[-1] != "0" else "1"))
    assert [call.status("GET", "/files", headers=wrong) for _ in range(4)] == [401, 401, 401, 429]
    assert call.status("GET", "/files", headers=basic_auth_header(key)) == 200


def test_a_log_does_not_show_the_password() -> None:
    field = basic_auth_header("aeor_k_secret")["authorization"]
    assert redact(f"Authorization: {field}") == "Authorization: Basic ***"


@pytest.mark.parametrize(
    ("host", "noted"),
    [
        ("Files.Example:6830", {"files.example"}),
        ("192.0.2.7", {"192.0.2.7"}),
        ("[2001:db8::7]:6830", {"2001:db8::7"}),
        ("a b", set()),
        ("a@b", set()),
        ("", set()),
    ],
)
def test_request_host_is_recorded_without_its_port(host: str, noted: set[str]) -> None:
    called: set[str] = set()
    record_host({"headers": [(b"host", host.encode())]}, called)
    assert called == noted


def test_number_of_recorded_hosts_for_the_certificate_is_bounded() -> None:
    called: set[str] = set()
    for number in range(2 * MAX_HOSTS):
        record_host({"headers": [(b"host", b"host-%d" % number)]}, called)
    assert len(called) == MAX_HOSTS
