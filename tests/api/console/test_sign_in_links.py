"""One-time sign-in links for the console."""

import httpx
import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.node.api.state.sign_in_links import LIFETIME_S, MAX_LINKS_PER_KEY, SignInLinks
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid


def make(call: NodeClient, key: str) -> str:
    reply = call("POST", "/console/links", token=key, headers={"Host": "nas:6830"})
    assert (reply.status_code, reply.headers["cache-control"]) == (201, "no-store")
    address, _, code = reply.json()["url"].partition("#sign-in=")
    assert address == "http://nas:6830/console/"
    life_ms = reply.json()["expires_at"] - call.here.node.wall.now_ms()
    assert life_ms == pytest.approx(LIFETIME_S * 1000, abs=1000)
    return str(code)


def use(call: NodeClient, code: str) -> httpx.Response:
    reply = call("POST", "/console/session", json={"link": code}, token="")
    call.client.cookies.clear()
    return reply


def test_a_link_signs_in_as_the_key_that_made_it_and_works_once(call: NodeClient) -> None:
    rules = (KeyRule("/open/**", "-r--l---"),)
    key, record = call.here.make_key(user_id=seeded_uuid(), rules=rules)
    code = make(call, key)
    reply = use(call, code)
    assert reply.json()["key_id"] == str(record.key_id)
    assert not reply.json()["is_root"]
    again = use(call, code)
    assert (again.status_code, "set-cookie" in again.headers) == (401, False)
    assert "aeorsync console" in again.json()["error"]


def test_link_expires_and_stops_working_when_its_key_is_revoked(call: NodeClient) -> None:
    key, record = call.here.make_key()
    late, revoked = make(call, key), make(call, key)
    call("DELETE", f"/auth/keys/admin/{record.key_id}")
    assert use(call, revoked).status_code == 401
    call.here.wait(LIFETIME_S * 1000)
    assert use(call, late).status_code == 401


def test_signed_in_browser_can_create_sign_in_links(call: NodeClient) -> None:
    key, _ = call.here.make_key()
    cookie = call("POST", "/console/session", json={"key": key}, token="").headers["set-cookie"]
    call.client.cookies.clear()
    mine = {"Cookie": cookie.partition(";")[0], "Origin": "http://node"}
    made = call("POST", "/console/links", token="", headers=mine)
    assert use(call, made.json()["url"].partition("#sign-in=")[2]).status_code == 200


def test_guessing_links_is_rate_limited(few_tries: NodeClient) -> None:
    assert [use(few_tries, f"{n}").status_code for n in range(11)] == [401] * 10 + [429]
    assert use(few_tries, make(few_tries, few_tries.here.make_key()[0])).status_code == 200


def test_too_many_links_evict_the_oldest_and_codes_are_not_stored_in_plain() -> None:
    links, other, mine = SignInLinks(), seeded_uuid(), seeded_uuid()
    others = links.create(other, 0.0)
    assert others not in repr(links._links)
    codes = [links.create(mine, 0.0) for _ in range(MAX_LINKS_PER_KEY + 1)]
    assert [links.redeem(code, 1.0) for code in codes] == [None] + [mine] * MAX_LINKS_PER_KEY
    assert links.redeem(others, 1.0) == other
