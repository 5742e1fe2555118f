"""An API key as the password of HTTP Basic."""

from base64 import b64encode

import httpx
import pytest

from aeorsync.runtime.redact import redact
from aeorsync.wire import limits
from tests.api.conftest import Browser

PAGE = {"Origin": "http://evil.example", "Sec-Fetch-Site": "cross-site"}


def basic(user: str | bytes, password: str) -> dict[str, str]:
    name = user.encode() if isinstance(user, str) else user
    return {"Authorization": f"Basic {b64encode(name + b':' + password.encode()).decode()}"}


def ask(call: Browser, fields: dict[str, str], url: str = "/files", **more: str) -> httpx.Response:
    return call("GET", url, headers={**fields, **more})


@pytest.mark.parametrize("user", ["", "root", "Zoë", "新", b"Zo\xeb", b"a b\0\xff"], ids=repr)
def test_any_user_name_goes_with_an_api_key(call: Browser, user: str | bytes) -> None:
    key, _ = call.here.make_key()
    assert ask(call, basic(user, key)).status_code == 200
    assert ask(call, basic(user, key), "/sync/peers").status_code == 200
    assert ask(call, basic(user, call.here.token)).status_code == 200


@pytest.mark.parametrize(
    "field", ["Basic", "Basic ", "Basic !", "Basic OmE", "Basic YQ==", "Basic Og==", "Basic OmE="]
)
def test_other_passwords_open_nothing(call: Browser, field: str) -> None:
    reply = ask(call, {"Authorization": field})
    assert (reply.status_code, reply.json()["code"]) == (401, "AUTH_REQUIRED")


def test_programs_are_asked_for_a_password_and_browsers_are_not(call: Browser) -> None:
    """A browser would open its own login window over the console."""
    nobody = {"Authorization": "Basic"}
    assert (
        "Basic realm=" in ask(call, nobody, **{"User-Agent": "Wget"}).headers["www-authenticate"]
    )
    reply = ask(call, nobody, **{"User-Agent": "Mozilla/5.0 (X11) Gecko"})
    assert reply.headers["www-authenticate"] == "Bearer"


def test_a_page_of_another_site_cannot_use_the_password_in_a_browser(call: Browser) -> None:
    key, _ = call.here.make_key()
    write = {"headers": {**basic("", key), **PAGE}, "content": b"1"}
    assert call("PUT", "/files/a", **write).status_code == 403
    assert ask(call, basic("", key), **PAGE).status_code == 401
    assert call("GET", "/files/a").status_code == 404


def test_who_guesses_keys_has_to_wait_and_the_right_key_still_works(call: Browser) -> None:
    key, _ = call.here.make_key()
    wrong = basic("", key[:-1] + ("0" if key[-1] != "0" else "1"))
    seen = [ask(call, wrong).status_code for _ in range(limits.MAX_ADDRESS_LOGINS + 1)]
    assert (set(seen[:-1]), seen[-1]) == ({401}, 429)
    assert ask(call, basic("", key)).status_code == 200


def test_a_log_does_not_show_the_password() -> None:
    field = basic("ada", "aeor_k_secret")["Authorization"]
    assert redact(f"Authorization: {field}") == "Authorization: Basic ***"
