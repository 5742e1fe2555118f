"""Signing in to the console, and the scope of the session cookie."""

from http.cookies import SimpleCookie
from unittest.mock import patch

import httpx
import pytest

from aeorsync import __version__
from aeorsync.core.auth import refresh_tokens
from aeorsync.core.auth.api_keys import KeyRule
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put_many

SAME_ORIGIN = {"Sec-Fetch-Site": "same-origin"}
DAY_MS = 86_400_000


def sign_in(call: NodeClient, key: str | None = None, **fields: str) -> httpx.Response:
    text = key or call.here.make_key()[0]
    reply = call("POST", "/console/session", json={"key": text}, token="", headers=fields)
    call.client.cookies.clear()  # each test sends its cookie explicitly
    return reply


def cookie(reply: httpx.Response) -> dict[str, str]:
    """Return the Cookie header that a browser would send after this response."""
    ((name, morsel),) = SimpleCookie(reply.headers["set-cookie"]).items()
    return {"Cookie": f"other=1; {name}={morsel.value}"}


def request_without_key(call: NodeClient, method: str, url: str, **fields: str) -> httpx.Response:
    return call(method, url, token="", headers=fields)


def test_sign_in_sets_an_http_only_cookie(call: NodeClient) -> None:
    text, record = call.here.make_key(label="laptop")
    reply = sign_in(call, text)
    assert reply.status_code == 200
    assert reply.json() == {
        "username": "root",
        "label": "laptop",
        "key_id": str(record.key_id),
        "is_root": True,
        "expires_at": record.expires_at,
        "node_url": "http://node",
        "node_id": 7,
        "node_name": None,
        "version": __version__,
        "person": {
            "name": None,
            "login": None,
            "is_admin": False,
            "folder": None,
            "owned": ["/"],
            "shared": [],
            "has_password": False,
            "needs_current_password": False,
            "is_sso": False,
        },
        "public_url": None,
    }
    name, *attributes = reply.headers["set-cookie"].split("; ")
    assert name.startswith("aeorsync=aeor_r_")
    assert {"HttpOnly", "SameSite=Strict", "Path=/"} <= set(attributes)
    assert text not in name
    assert reply.headers["cache-control"] == "no-store"
    session_response = request_without_key(call, "GET", "/console/session", **cookie(reply))
    assert session_response.json() == reply.json()


def test_session_has_the_permissions_of_its_key_and_private_responses(call: NodeClient) -> None:
    put_many(call.repository, ["/open/a", "/shut/a"])
    text, record = call.here.make_key(
        user_id=seeded_uuid(), rules=(KeyRule("/open/**", "-r--l---"),)
    )
    mine = cookie(sign_in(call, text))
    reply = request_without_key(call, "GET", "/files/open/a", **mine)
    assert (reply.status_code, "private" in reply.headers["cache-control"]) == (200, True)
    assert reply.headers["cross-origin-resource-policy"] == "same-origin"
    assert "cross-origin-resource-policy" not in call("GET", "/files/open/a").headers
    assert request_without_key(call, "GET", "/files/shut/a", **mine).status_code == 404
    assert request_without_key(
        call, "PUT", "/files/open/a", **mine, **SAME_ORIGIN
    ).status_code in {403, 404}
    assert request_without_key(call, "GET", "/sync/peers", **mine).status_code == 403
    call("DELETE", f"/auth/keys/admin/{record.key_id}")
    assert request_without_key(call, "GET", "/files", **mine).status_code == 401


def test_session_is_null_without_a_valid_cookie(common: NodeClient) -> None:
    for fields in ({}, {"Cookie": "aeorsync=x"}, {"Cookie": "aeorsync=aeor_r_" + "0" * 64}):
        reply = request_without_key(common, "GET", "/console/session", **fields)
        assert (reply.status_code, reply.json()) == (200, None)


def test_sign_in_rejects_bad_keys_and_cross_site_requests(common: NodeClient) -> None:
    for body, status in (
        ({}, 400),
        ({"key": ""}, 400),
        ({"key": 5}, 422),
        ({"key": "a", "link": "b"}, 400),
    ):
        assert common.status("POST", "/console/session", json=body, token="") == status, body
    text, revoked = common.here.make_key()[0], common.here.make_key(is_revoked=True)[0]
    for key in ("nonsense", text[:-8] + "0" * 8, revoked):
        reply = sign_in(common, key)
        assert (reply.status_code, "set-cookie" in reply.headers) == (401, False)
    assert sign_in(common, text, **{"Sec-Fetch-Site": "same-site"}).status_code == 403
    assert sign_in(common, text, Origin="http://evil.example").status_code == 403
    assert sign_in(common, text, Origin="http://node").status_code == 200


def test_failed_sign_ins_share_the_rate_limit_of_token_logins(few_tries: NodeClient) -> None:
    text, _ = few_tries.here.make_key()
    wrong = text[:-8] + "0" * 8
    assert [sign_in(few_tries, wrong).status_code for _ in range(4)] == [401] * 3 + [429]
    assert few_tries.status("POST", "/auth/token", json={"api_key": wrong}) == 429
    assert sign_in(few_tries, text).status_code == 200


def test_signing_out_ends_the_session_and_not_only_the_cookie(common: NodeClient) -> None:
    mine, others = cookie(sign_in(common)), cookie(sign_in(common))
    reply = request_without_key(common, "DELETE", "/console/session", **mine, **SAME_ORIGIN)
    assert (reply.status_code, reply.content) == (204, b"")
    assert "Max-Age=0" in reply.headers["set-cookie"]
    assert request_without_key(common, "GET", "/files", **mine).status_code == 401
    assert request_without_key(common, "GET", "/files", **others).status_code == 200
    assert request_without_key(common, "DELETE", "/console/session").status_code == 204


def test_session_cookies_and_tokens_are_not_interchangeable(
    common: NodeClient,
) -> None:
    mine = cookie(sign_in(common))
    token = mine["Cookie"].partition("aeorsync=")[2]
    renewed = common("POST", "/auth/refresh", json={"refresh_token": token}, token="")
    assert renewed.status_code == 401
    assert common("GET", "/files", token=token).status_code == 401
    assert request_without_key(common, "GET", "/files", **mine).status_code == 200
    body = {"api_key": common.here.make_key()[0], "include_refresh": True}
    others = common("POST", "/auth/token", json=body, token="").json()["refresh_token"]
    assert (
        request_without_key(common, "GET", "/files", Cookie=f"aeorsync={others}").status_code
        == 401
    )


def test_a_session_lasts_while_it_is_used_however_often_programs_log_in(call: NodeClient) -> None:
    key, _ = call.here.make_key()
    used, idle = cookie(sign_in(call, key)), cookie(sign_in(call))
    with patch.object(refresh_tokens, "MAX_SESSIONS", 2):
        for _ in range(4):
            call.json("POST", "/auth/token", json={"api_key": key, "include_refresh": True})
    for ms in (DAY_MS + 1, refresh_tokens.LIFETIME_MS - 1000, refresh_tokens.LIFETIME_MS - 1000):
        call.here.wait(ms)
        assert request_without_key(call, "GET", "/files", **used).status_code == 200
        call.repository.commit(lambda _: None).result(30)
    assert request_without_key(call, "GET", "/files", **idle).status_code == 401


# Origin and Sec-Fetch headers
@pytest.mark.parametrize(
    ("fields", "write", "read"),
    [
        ({"Sec-Fetch-Site": "same-origin"}, 201, 200),
        ({"Origin": "http://node"}, 201, 200),
        ({"Origin": "http://node:80"}, 201, 200),
        ({}, 403, 200),
        ({"Sec-Fetch-Site": "none"}, 403, 200),
        ({"Sec-Fetch-Site": "same-site", "Origin": "http://node:81"}, 403, 401),
        ({"Sec-Fetch-Site": "cross-site", "Origin": "http://node"}, 403, 401),
        ({"Origin": "http://node:81"}, 403, 401),
        ({"Origin": "https://node"}, 201, 200),  # behind a silent TLS proxy
        ({"Origin": "http://evil.example"}, 403, 401),
        ({"Origin": "null"}, 403, 401),
        ({"Origin": ""}, 403, 401),
        ({"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "document"}, 403, 200),
        ({"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Dest": "script"}, 201, 401),
        ({"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Dest": "serviceworker"}, 201, 401),
    ],
)
def test_the_cookie_counts_only_for_pages_of_this_node(
    common: NodeClient, fields: dict[str, str], write: int, read: int
) -> None:
    mine = cookie(sign_in(common))
    assert request_without_key(common, "PUT", "/files/a", **mine, **fields).status_code == write
    assert request_without_key(common, "GET", "/files", **mine, **fields).status_code == read


def test_other_credentials_take_precedence_over_the_cookie(common: NodeClient) -> None:
    mine = cookie(sign_in(common))
    assert common("GET", "/files", token="nonsense", headers=mine).status_code == 401
    basic = {"Authorization": "Basic eDp5", **mine}
    assert common("GET", "/files", headers=basic).status_code == 401
    assert request_without_key(common, "GET", "/files?token=nonsense", **mine).status_code == 401


def test_no_cookie_joins_a_node_or_syncs_a_tree(common: NodeClient) -> None:
    mine = cookie(sign_in(common))
    for url in ("/sync/join", "/sync/diff", "/sync/chunks"):
        assert request_without_key(common, "POST", url, **mine, **SAME_ORIGIN).status_code == 401


def test_nodes_of_one_host_have_cookies_of_their_own(common: NodeClient) -> None:
    first = sign_in(common, Host="nas:6830")
    assert first.headers["set-cookie"].startswith("aeorsync-6830=")
    assert first.json()["node_url"] == "http://nas:6830"
    mine = cookie(first)
    assert request_without_key(common, "GET", "/files", **mine, Host="nas:6830").status_code == 200
    assert request_without_key(common, "GET", "/files", **mine, Host="nas:6831").status_code == 401


def test_over_tls_the_cookie_is_for_tls_and_this_host_alone(call: NodeClient) -> None:
    call.client.base_url = httpx.URL("https://node")
    reply = sign_in(call)
    assert reply.headers["set-cookie"].startswith("__Host-aeorsync=")
    assert "; Secure" in reply.headers["set-cookie"]
    assert request_without_key(call, "GET", "/files", **cookie(reply)).status_code == 200
    plain = {"Cookie": cookie(reply)["Cookie"].replace("__Host-", "")}
    assert request_without_key(call, "GET", "/files", **plain).status_code == 401
