"""A password signs its person in, can be replaced when it is lost, and is hard to guess."""

import asyncio
import threading

import pytest

from aeorsync.core.auth.people import PasswordRecord, merge_passwords
from aeorsync.errors import OverloadedError, RateLimitedError
from aeorsync.node.api.state.attempts import MAX_WAITING_HASHES, PasswordHasher, PersonPasswords
from aeorsync.runtime import passwords
from tests.support.api.nodes import client_of
from tests.support.api.people import PASSWORD, sign_in

MINUTE_MS = 60_000
OTHER = "another long password"


@pytest.fixture
def ada(call):
    login = sign_in(call, "ada")
    login.json("PUT", "/auth/password", json={"password": PASSWORD})
    return login


def log_in(call, name="ada", password=PASSWORD):
    body = {"username": name, "password": password, "name": "desktop"}
    return call("POST", "/auth/logins", token="", json=body)


@pytest.mark.usefixtures("ada")
def test_a_password_signs_a_computer_in_and_is_stored_only_as_argon2id(call):
    key = log_in(call, "ADA").json()["key"]
    assert call.status("PUT", "/files/ada/note", token=key, content="x") == 201
    [(_, record)] = call.here.node.accounts.passwords.all()
    assert record.hash.startswith("$argon2id$")
    assert "argon2" not in "".join(
        call("GET", url).text for url in ("/system/users", "/auth/keys")
    )


@pytest.mark.usefixtures("ada")
def test_no_other_route_accepts_a_password(call):
    reply = call.run(client_of(call.here.app).get("/dav/ada/", auth=("ada", PASSWORD)))
    assert reply.status_code == 401


@pytest.mark.usefixtures("ada")
def test_a_wrong_name_and_a_wrong_password_get_the_same_response(call):
    replies = log_in(call, password=OTHER), log_in(call, "nobody"), log_in(call, "root")
    assert len({(reply.status_code, reply.json()["error"]) for reply in replies}) == 1
    assert replies[0].status_code == 401


@pytest.mark.usefixtures("ada")
def test_a_password_is_refused_over_plain_http_from_another_machine(call):
    body = {"username": "ada", "password": PASSWORD}
    reply = call.run(client_of(call.here.app, "192.0.2.7").post("/auth/logins", json=body))
    assert reply.status_code == 403


@pytest.mark.parametrize("password", ["", "elevenchars", "x" * 257])
def test_a_password_of_the_wrong_length_changes_nothing(call, ada, password):
    body = {"password": password, "current": PASSWORD}
    assert ada("PUT", "/auth/password", json=body).status_code == 400
    assert log_in(call).status_code == 201


def test_changing_a_password_needs_the_current_one_and_can_sign_out_the_rest(call, ada):
    thief = log_in(call).json()["key"]
    assert call.status("PUT", "/auth/password", token=thief, json={"password": OTHER}) == 403
    body = {"password": OTHER, "current": PASSWORD, "sign_out_others": True}
    assert ada.json("PUT", "/auth/password", json=body) == {"signed_out": 1}
    assert call.status("GET", "/files/ada/", token=thief) == 401
    assert (log_in(call).status_code, log_in(call, password=OTHER).status_code) == (401, 201)


def test_only_a_fresh_code_of_an_administrator_replaces_a_lost_password(call, ada):
    own = ada.invite("phone", person="ada", sign_in=True)
    assert own("PUT", "/auth/password", json={"password": OTHER}).status_code == 403
    late = sign_in(call, "ada", "tablet")
    call.here.wait(61 * MINUTE_MS)
    assert late("PUT", "/auth/password", json={"password": OTHER}).status_code == 403
    fresh = sign_in(call, "ada", "desktop")
    assert fresh("PUT", "/auth/password", json={"password": OTHER}).status_code == 200
    assert fresh("PUT", "/auth/password", json={"password": PASSWORD}).status_code == 403


def test_five_wrong_passwords_block_signing_in_but_no_device(call, ada):
    assert [log_in(call, password=OTHER).status_code for _ in range(6)] == [401] * 5 + [429]
    assert "retry-after" in log_in(call).headers
    assert ada.can_write("/ada/note")


def test_concurrent_changes_of_a_password_leave_neither_valid():
    first, second = PasswordRecord("$argon2id$1"), PasswordRecord("$argon2id$2")
    assert merge_passwords([first, second]).hash == ""
    assert merge_passwords([first, first]) == first


@pytest.fixture
def checker(monkeypatch):
    monkeypatch.setattr(passwords, "verify_password", str.__eq__)
    return PersonPasswords(PasswordHasher())


def test_guesses_are_limited_per_network_and_per_name(loop, checker):
    def check(password, address, now=0.0):
        return loop.run(checker.check("ada", [PASSWORD], password, address, now))

    for host in range(5):
        assert not check("guess", f"2001:db8::{host}")
    with pytest.raises(RateLimitedError):
        check(PASSWORD, "2001:db8::99")
    assert check(PASSWORD, "192.0.2.1")
    assert check(PASSWORD, "2001:db8::99", now=901)
    for host in range(95):
        assert not check("guess", f"198.51.100.{host}", now=902)
    with pytest.raises(RateLimitedError):
        check("guess", "203.0.113.1", now=903)


def test_a_flood_of_passwords_takes_one_thread_and_delays_no_other_request(call, monkeypatch):
    release, started = threading.Event(), []
    monkeypatch.setattr(passwords, "hash_password", lambda _: started.append(release.wait(30)))
    hasher = call.here.node.limits.hasher

    async def flood():
        waiting = [asyncio.create_task(hasher.hash("x")) for _ in range(MAX_WAITING_HASHES)]
        await asyncio.sleep(0)
        with pytest.raises(OverloadedError):
            await hasher.hash("x")
        assert (await call.client.put("/files/note", content="x")).status_code == 201
        assert started == []
        release.set()
        await asyncio.gather(*waiting)

    call.run(flood())
