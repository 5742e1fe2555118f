"""POST /auth/token and /auth/refresh: logins, refresh tokens and reuse detection."""

import httpx
import pytest

from aeorsync.core.auth import refresh_tokens, tokens
from aeorsync.wire import limits
from tests.support.api.nodes import JWT_EXPIRY, KEY, NodeClient
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import put_many

DAY_MS = 86_400_000


@pytest.fixture
def key(call: NodeClient) -> str:
    return call.here.make_key()[0]


def log_in(call: NodeClient, key: str, **more: bool) -> httpx.Response:
    return call("POST", "/auth/token", json={"api_key": key, **more}, token="")


def first_refresh_token(call: NodeClient, key: str) -> str:
    """The first refresh token of a login."""
    return log_in(call, key, include_refresh=True).json()["refresh_token"]


def post_refresh(call: NodeClient, token: str) -> httpx.Response:
    return call("POST", "/auth/refresh", json={"refresh_token": token}, token="")


def rotate_token(call: NodeClient, token: str) -> str:
    return post_refresh(call, token).raise_for_status().json()["refresh_token"]


def statuses(call: NodeClient, *tokens: str) -> set[int]:
    return {call.status("GET", "/files", token=token) for token in tokens}


def wrong_key(key: str) -> str:
    return key[:-64] + "0" * 64


def test_login_returns_a_token_and_refresh_rotates_the_refresh_token(call: NodeClient) -> None:
    text, record = call.here.make_key()
    first = first_refresh_token(call, text)
    plain = [log_in(call, text), log_in(call, text, include_refresh=False)]
    for reply in (*plain, renewed := post_refresh(call, first)):
        told, now = reply.json(), call.here.node.wall.now_ms() // 1000
        assert (reply.status_code, reply.headers["cache-control"]) == (200, "no-store")
        more = {"refresh_token"} if reply is renewed else set()
        assert set(told) == {"token", "expires_in", *more}
        claims = tokens.verify(KEY, told["token"], now)
        assert (claims.key_id, claims.is_root, claims.scope) == (record.key_id, True, None)
        assert now <= claims.expires <= now + JWT_EXPIRY == now + told["expires_in"]
        assert statuses(call, told["token"]) == {200}
    assert told["refresh_token"] != first
    assert claims.chain not in told["refresh_token"], "a token does not tell its chain"


def test_a_token_has_no_more_time_or_rights_than_its_key(call: NodeClient) -> None:
    text, _ = call.here.make_key(expires_at=call.here.node.wall.now_ms() + 100_000)
    assert 90 <= log_in(call, text).json()["expires_in"] < 100
    ungranted = log_in(call, call.here.make_key(user_id=seeded_uuid())[0]).json()["token"]
    assert statuses(call, ungranted) == {404}
    put_many(call.repository, ["/b", "/docs/a"])
    first = first_refresh_token(call, call.here.key(("/docs/**", "-r--l---")))
    token = post_refresh(call, rotate_token(call, first)).json()["token"]
    assert (call.read("/docs/a", token=token), call.read("/b", token=token)) == (b"x", None)


def test_bad_keys_get_one_error_and_only_the_holder_learns_the_reason(
    call: NodeClient, key: str
) -> None:
    bad = ["", key + " ", wrong_key(key), f"aeor_k_{0:016}_{0:064}"]
    for word, change in (("revoked", {"is_revoked": True}), ("expired", {"expires_at": 1})):
        text, _ = call.here.make_key(**change)
        reply = log_in(call, text)
        assert (reply.status_code, word in reply.json()["error"]) == (401, True)
        bad.append(wrong_key(text))
    replies = [log_in(call, one) for one in bad]
    [(status, told)] = {(reply.status_code, reply.text) for reply in replies}
    assert (status, "revoked" in told, "expired" in told) == (401, False, False)


@pytest.mark.parametrize(
    ("url", "field"), [("/auth/token", "api_key"), ("/auth/refresh", "refresh_token")]
)
def test_oversized_or_malformed_login_body_is_rejected(
    common: NodeClient, url: str, field: str
) -> None:
    bodies = [{field: "x" * 3_000}, {field: "x" * 5_000}, {field: 1}, {}]
    told = [common.status("POST", url, json=body, token="") for body in bodies]
    assert told == [401, 413, 422, 422]


# Guessing
def test_failed_logins_are_rate_limited_per_key_without_blocking_its_holder(
    call: NodeClient, key: str
) -> None:
    assert [log_in(call, wrong_key(key)).status_code for _ in range(30)] == [401] * 30
    reply = log_in(call, wrong_key(key))
    assert (reply.status_code, reply.json()["code"]) == (429, "RATE_LIMITED")
    wait = int(reply.headers["retry-after"])
    assert 0 < wait <= 60
    assert log_in(call, wrong_key(call.here.make_key()[0])).status_code == 401
    assert log_in(call, key).status_code == 200
    call.here.wait(wait * 1000)
    assert log_in(call, wrong_key(key)).status_code == 401


def test_successful_logins_are_rate_limited_per_key(few_tries: NodeClient) -> None:
    text, other = (few_tries.here.make_key()[0] for _ in range(2))
    assert [log_in(few_tries, text).status_code for _ in range(4)] == [200] * 3 + [429]
    assert log_in(few_tries, other).status_code == 200


def test_one_program_with_a_bad_key_locks_nobody_else_out(few_tries: NodeClient) -> None:
    for key in (f"aeor_k_{0:016}_{0:064}", "aeor_k_cut"):
        for _ in range(10):
            log_in(few_tries, key)
        assert log_in(few_tries, f"aeor_k_{1:016}_{0:064}").status_code == 401


def test_failed_logins_are_rate_limited_per_address(few_tries: NodeClient) -> None:
    def guess() -> int:
        return log_in(few_tries, f"aeor_k_{seeded_uuid().hex[:16]}_{0:064}").status_code

    assert [guess() for _ in range(11)] == [401] * 10 + [429]
    assert log_in(few_tries, few_tries.here.make_key()[0]).status_code == 200
    few_tries.here.wait(61_000)
    assert guess() == 401
    assert limits.MAX_ADDRESS_LOGINS == 300


def test_failed_refreshes_are_rate_limited(few_tries: NodeClient) -> None:
    token = first_refresh_token(few_tries, few_tries.here.make_key()[0])
    codes = [post_refresh(few_tries, f"{token[:-32]}{n:032x}").status_code for n in range(4)]
    assert codes == [401] * 3 + [429]
    codes = [
        post_refresh(few_tries, f"aeor_r_{seeded_uuid().hex}{0:032}").status_code
        for _ in range(10)
    ]
    assert (codes[0], codes[-1]) == (401, 429)


# Chains
def test_reused_refresh_token_revokes_its_whole_chain(call: NodeClient, key: str) -> None:
    first, other = (log_in(call, key, include_refresh=True).json() for _ in range(2))
    second = post_refresh(call, first["refresh_token"]).json()
    third = post_refresh(call, second["refresh_token"]).json()
    given = [told["token"] for told in (first, second, third)]
    assert statuses(call, *given) == {200}
    assert post_refresh(call, first["refresh_token"]).status_code == 401
    assert statuses(call, *given) == {401}
    for told in (third, second, first):
        assert post_refresh(call, told["refresh_token"]).status_code == 401
    # The key and its other chains remain valid.
    assert statuses(call, other["token"], log_in(call, key).json()["token"]) == {200}
    for token in (other["refresh_token"], first_refresh_token(call, key)):
        rotate_token(call, token)


def test_refresh_may_be_retried_for_a_minute_and_later_revokes_the_chain(
    call: NodeClient, key: str
) -> None:
    shared = first_refresh_token(call, key)
    for _ in range(2):  # as two programs do that renew one token at once
        one = post_refresh(call, shared).json()
        call.here.wait(refresh_tokens.GRACE_MS - 5000)
        other = post_refresh(call, shared).json()
        assert statuses(call, one["token"], other["token"]) == {200}
        assert one["refresh_token"] == other["refresh_token"]
        before, shared = shared, one["refresh_token"]
        call.here.wait(5001)
    assert [post_refresh(call, token).status_code for token in (before, shared)] == [401, 401]


def test_chain_expires_with_its_key_or_after_30_days_without_use(
    call: NodeClient, key: str
) -> None:
    text, record = call.here.make_key()
    revoked, token = first_refresh_token(call, text), first_refresh_token(call, key)
    call("DELETE", f"/auth/keys/{record.key_id}")
    assert post_refresh(call, revoked).status_code == 401
    brief = first_refresh_token(
        call, call.here.make_key(expires_at=call.here.node.wall.now_ms() + DAY_MS)[0]
    )
    call.here.wait(DAY_MS + 1)
    assert post_refresh(call, brief).status_code == 401
    for days in (28, 29, 29):
        call.here.wait(days * DAY_MS)
        token = rotate_token(call, token)
    call.here.wait(30 * DAY_MS)
    assert post_refresh(call, token).status_code == 401


def test_all_invalid_refresh_tokens_get_the_same_error(call: NodeClient) -> None:
    text, record = call.here.make_key()
    first = first_refresh_token(call, text)
    rotate_token(call, rotate_token(call, first))
    other = first_refresh_token(call, text)
    call.here.wait(31 * DAY_MS)
    unknown = "aeor_r_" + record.key_id.hex[:16] + "0" * 48
    bad = ("", "nonsense", text, unknown, first, other, other[:-1], other[:-32] + "0" * 32)
    refused = [post_refresh(call, token) for token in bad]
    assert {reply.status_code for reply in refused} == {401}
    assert len({reply.text for reply in refused}) == 1


def test_chains_per_key_are_limited_but_revoked_chains_are_remembered(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(refresh_tokens, "MAX_SESSIONS", 3)
    text, record = call.here.make_key()
    oldest, _, third = (first_refresh_token(call, text) for _ in range(3))
    call.here.wait(3000)
    oldest = rotate_token(call, oldest)
    call.here.wait(60_000)
    told = log_in(call, text, include_refresh=True).json()
    assert len(list(call.here.node.accounts.sessions.records.all(record.key_id.hex[:16]))) == 3
    # The most recently used chains remain.
    assert {post_refresh(call, token).status_code for token in (oldest, third)} == {200}

    rotate_token(call, rotate_token(call, told["refresh_token"]))
    assert post_refresh(call, told["refresh_token"]).status_code == 401
    for _ in range(5):
        call.here.wait(3000)
        first_refresh_token(call, text)
    assert statuses(call, told["token"]) == {401}


def test_cleanup_removes_expired_tokens_and_keys_and_reports_counts(
    call: NodeClient, key: str
) -> None:
    def cleaned() -> tuple[int, int]:
        told = call.json("POST", "/system/tasks/cleanup")
        return told["tokens_cleaned"], told["keys_cleaned"]

    accounts = call.here.node.accounts
    first_refresh_token(call, key)
    gone, record = call.here.make_key(expires_at=call.here.node.wall.now_ms() + DAY_MS)
    assert cleaned() == (0, 0)
    call.here.wait(32 * DAY_MS)
    kept = first_refresh_token(call, key)
    assert cleaned() == (1, 0)
    call.here.wait(60 * DAY_MS)
    assert cleaned() == (1, 1)
    assert (accounts.by_id(record.key_id), list(accounts.sessions.records.all())) == (None, [])
    assert (post_refresh(call, kept).status_code, log_in(call, gone).status_code) == (401, 401)
    assert log_in(call, key).status_code == 200
