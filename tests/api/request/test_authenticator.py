"""Authentication: which credentials are accepted, and which identity they give."""

from uuid import UUID

import pytest

from aeorsync.core.auth import tokens
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.node.api.request import authenticator as auth
from tests.api.api_requests import advance_clock, put, status_and_code
from tests.support.api.nodes import NodeClient, Start
from tests.support.seeded import seeded_uuid


def status(call: NodeClient, token: str, url: str = "/files") -> int:
    return call.status("GET", url, token=token)


def now(call: NodeClient) -> int:
    return call.here.node.wall.now_ms() // 1000


@pytest.mark.parametrize(
    "header",
    [
        *("", "Bearer", "Bearer ", "Bearer  ", "bearer", b"Bearer \xff\xfe.\xff.\xff"),
        *(f"Basic{rest}" for rest in ("", " ", " !", " OmE", " YQ==", " Og==", " OmE=")),
    ],
)
def test_missing_or_malformed_credentials_return_401(
    still: NodeClient, header: str | bytes
) -> None:
    reply = still("GET", "/files", headers={"Authorization": header})
    assert status_and_code(reply) == (401, "AUTH_REQUIRED")
    assert reply.headers["www-authenticate"] == 'Bearer, Basic realm="aeorsync"'


def test_invalid_token_or_key_is_rejected(still: NodeClient) -> None:
    for bad in ("nonsense", still.here.token + "A" * 5000, "aeor_k_zz", f"aeor_k_{0:016}_{0:064}"):
        assert status(still, bad) == 401, bad


def test_cached_token_is_rejected_once_it_expires(call: NodeClient) -> None:
    token = call.here.mint(life=600)
    assert status(call, token) == 200
    advance_clock(call, 600 + tokens.LEEWAY + 1)
    assert status(call, token) == 401


def test_a_token_may_come_in_the_url(still: NodeClient) -> None:
    assert still.status("GET", f"/files?token={still.here.token}", token="") == 200
    assert still.status("GET", "/files?token=", token="") == 401
    assert still.status("GET", "/files", token="") == 401
    assert still.status("GET", f"/files?token={still.here.token}", token="nonsense") == 401


def test_a_sync_token_is_for_sync_only(still: NodeClient) -> None:
    token = still.here.mint(scope=SYNC_SCOPE)
    for method, url in (("GET", "/files"), ("GET", "/files/a"), ("PUT", "/files/a")):
        reply = still(method, url, token=token)
        assert reply.status_code == 403
        assert "sync" in reply.json()["error"]
    assert still.status("GET", "/sync/status", token=token) in {200, 403, 404}


@pytest.mark.parametrize("scope", ["admin", "SYNC", ""])
def test_token_with_an_unknown_scope_is_rejected(still: NodeClient, scope: str) -> None:
    token = still.here.mint(scope=scope)
    assert [status(still, token) for _ in range(2)] == [401, 401]


@pytest.mark.parametrize("url", ["/sync/diff", "/sync/chunks"])
def test_the_tree_is_not_synced_with_a_token_in_the_url(still: NodeClient, url: str) -> None:
    body: dict[str, list[str]] = {"hashes": []}
    token = still.here.mint(scope=SYNC_SCOPE)
    assert still.status("POST", f"{url}?token={token}", json=body, token="") == 401
    assert still.status("POST", f"{url}?token=x", json=body, token=token) == 200


# API keys


def test_token_subject_must_be_the_user_of_its_key(call: NodeClient) -> None:
    _, record = call.here.make_key(user_id=seeded_uuid(), rules=(KeyRule("**", "crudlify"),))
    assert status(call, call.here.mint(subject=record.user_id, key_id=record.key_id)) == 200
    assert status(call, call.here.mint(key_id=record.key_id)) == 401
    assert status(call, call.here.mint(subject=seeded_uuid(), key_id=record.key_id)) == 401


def test_a_root_key_with_rules_is_not_root(call: NodeClient) -> None:
    text, record = call.here.make_key(rules=(KeyRule("**", "crudlify"),))
    sync = call.here.mint(key_id=record.key_id, scope=SYNC_SCOPE)
    assert status(call, text) == 200
    assert status(call, text, "/sync/peers") == 403
    assert status(call, sync, "/sync/peers") == 403
    assert call.status("POST", "/sync/nodes", json={"ids": []}, token=sync) == 403


def test_a_revoked_key_stops_at_the_next_request(call: NodeClient) -> None:
    text, record = call.here.make_key()
    token = call.here.mint(key_id=record.key_id)
    assert (status(call, text), status(call, token)) == (200, 200)
    call.here.make_key(key_id=record.key_id, key_hash=record.key_hash, is_revoked=True)
    assert (status(call, text), status(call, token)) == (401, 401)


def test_an_expired_key_and_its_tokens_are_refused(call: NodeClient) -> None:
    text, record = call.here.make_key(expires_at=(now(call) + 3600) * 1000)
    token = call.here.mint(key_id=record.key_id, life=9000)
    assert (status(call, text), status(call, token)) == (200, 200)
    advance_clock(call, 3600)
    assert (status(call, text), status(call, token)) == (401, 401)


def test_a_token_of_an_unknown_key_is_refused_until_the_key_is_known(call: NodeClient) -> None:
    key_id = seeded_uuid()
    token = call.here.mint(key_id=key_id)
    assert status(call, token) == 401
    call.here.make_key(key_id=key_id)
    assert status(call, token) == 200


@pytest.mark.parametrize("bad", [KeyRule("/a[", "-r--l---"), KeyRule("/a", "r")])
def test_key_with_unparsable_rules_is_forbidden(call: NodeClient, bad: KeyRule) -> None:
    for fields in ({"rules": (bad,)}, {"bounds": ((bad,),)}):
        text, _ = call.here.make_key(**fields)
        assert status(call, text) == 403


def test_token_cache_is_bounded(call: NodeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(auth, "MAX_CACHED", 3)
    for life in range(600, 610):
        assert status(call, call.here.mint(life=life)) == 200
    authenticator = call.here.app._authenticator
    assert authenticator is not None
    assert len(authenticator._cache.claims) == 3


# Auth disabled


def test_with_auth_any_host_and_origin_are_accepted(still: NodeClient) -> None:
    fields = {"Host": "evil.example", "Origin": "http://evil.example"}
    assert still.status("GET", "/files", headers=fields) == 200


def test_without_auth_only_local_hosts_and_origins_are_accepted_as_root(start: Start) -> None:
    call = start(is_auth_disabled=True)
    call.client = call.here.client("", host="localhost:1")
    put(call, "/a")
    assert (call.read("/a"), call.read("/.aeordb-system/x")) == (b"x", None)

    local = ["localhost", "LocalHost:80", "127.0.0.1:6830", "127.9.9.9", "[::1]:1", "[::1]"]
    remote = ["", "evil.example", "localhost.evil.example:80", "127.0.0.1.evil.example"]
    remote += ["192.0.2.1", "10.0.0.1", "[::]", "[::1", "localhost:x@evil.example"]
    for host in local + remote:
        for fields in ({"host": host}, {"origin": f"http://{host}"}):
            reply = call("GET", "/sync/status", headers=fields)
            assert reply.status_code == (200 if host in local else 403), fields
            assert host in local or "auth is disabled" in reply.text
    for origin in ("null", ""):
        assert call.status("GET", "/sync/status", headers={"origin": origin}) == 403


def test_anonymous_caller_is_not_root() -> None:
    assert (auth.ANONYMOUS.is_root, auth.ANONYMOUS.is_peer) == (False, False)
    assert auth.ANONYMOUS.user != UUID(int=0)
