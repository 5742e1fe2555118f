"""Responses that no honest provider sends are rejected. `tests/api/console` uses a real one."""

import asyncio
import base64
import json

import httpx
import msgspec
import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, OctKey

from aeorsync.core.auth.sso import Account
from aeorsync.core.auth.sso_settings import SsoSettings
from aeorsync.remote import oidc

ISSUER = "https://id.example"
SETTINGS = SsoSettings(issuer=ISSUER, client_id="us", secret_file=None, url="https://us.example")
SECRETS = oidc.FlowSecrets("state", "nonce", "verifier")
NOW = 1_800_000_000
KEY, OTHER_KEY = (ECKey.generate_key("P-256", {"kid": "1"}) for _ in range(2))
SHARED_KEY = OctKey.import_key("k" * 32, {"kid": "2"})
CLAIMS = {"iss": f"{ISSUER}/", "sub": "1", "aud": "us", "iat": NOW, "exp": NOW + 60}
CLAIMS |= {"nonce": "nonce"}
METADATA = {name: f"{ISSUER}/{name}" for name in ("authorization_endpoint", "token_endpoint")}
METADATA |= {"jwks_uri": f"{ISSUER}/keys", "userinfo_endpoint": f"{ISSUER}/me"}
METADATA |= {"issuer": f"{ISSUER}/"}
DISCOVERY = "/.well-known/openid-configuration"


def tokens(key=KEY, algorithm="ES256", **changes):
    claims = {name: value for name, value in (CLAIMS | changes).items() if value is not None}
    id_token = jwt.encode({"alg": algorithm, "kid": key.kid}, claims, key)
    return {"id_token": id_token, "access_token": "a"}


def unsigned_tokens():
    parts = (json.dumps(part).encode() for part in ({"alg": "none", "kid": "1"}, CLAIMS))
    text = ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)
    return {"id_token": f"{text}.", "access_token": "a"}


@pytest.fixture
def responses(monkeypatch):
    bodies = {
        DISCOVERY: METADATA,
        "/token_endpoint": tokens(),
        "/keys": {"keys": [KEY.as_dict(), SHARED_KEY.as_dict()]},
        "/me": {"sub": "1", "name": "Ada L", "groups": "family"},
    }

    async def respond(request):
        body = bodies[request.url.path]
        status = 200
        if callable(body) and body is not TimeoutError:
            status, body = body(request)
        if body is TimeoutError:
            await asyncio.Event().wait()
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        return httpx.Response(status, stream=httpx.ByteStream(content))

    monkeypatch.setattr(oidc, "ConnectionPool", lambda *_, **__: httpx.MockTransport(respond))
    return bodies


@pytest.mark.usefixtures("responses")
async def test_a_valid_response_names_the_account():
    account = await oidc.redeem_code(SETTINGS, SECRETS, "code", NOW)
    assert account == Account("1", ("Ada L",), ("family",))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
async def test_the_client_secret_may_be_saved_by_any_editor(tmp_path, encoding):
    (tmp_path / "secret").write_bytes("s3cret\r\n".encode(encoding))
    settings = msgspec.structs.replace(SETTINGS, secret_file=str(tmp_path / "secret"))
    assert await oidc._read_secret(settings) == "s3cret"


BAD_CLAIMS = [
    *({name: None} for name in CLAIMS),
    *({name: "other"} for name in ("iss", "aud", "nonce", "azp", "exp", "at_hash")),
    *({"exp": NOW - 121}, {"sub": ""}, {"sub": "x" * 256}, {"groups": [1]}),
]
BAD_RESPONSES = {
    **{f"{claims!s:.30}": ("/token_endpoint", tokens(**claims)) for claims in BAD_CLAIMS},
    "other key": ("/token_endpoint", tokens(OTHER_KEY)),
    "symmetric key": ("/token_endpoint", tokens(SHARED_KEY, "HS256")),
    "unsigned": ("/token_endpoint", unsigned_tokens()),
    "no JWT": ("/token_endpoint", {"id_token": "x.y.z", "access_token": "a"}),
    "no ID token": ("/token_endpoint", {"access_token": "a"}),
    **{f"keys {keys}": ("/keys", keys) for keys in ([], {}, {"keys": []}, {"keys": [1, {}]})},
    "other account": ("/me", {"sub": "2"}),
    "HTML": (DISCOVERY, b"<html>"),
    "huge": (DISCOVERY, METADATA | {"padding": "x" * oidc.MAX_RESPONSE_BYTES}),
    "script": (DISCOVERY, METADATA | {"authorization_endpoint": "javascript:alert(1)"}),
    "unencrypted": (DISCOVERY, METADATA | {"jwks_uri": "http://id.example/keys"}),
}


@pytest.mark.parametrize("name", BAD_RESPONSES)
async def test_an_invalid_response_signs_nobody_in(responses, name):
    path, responses[path] = BAD_RESPONSES[name]
    with pytest.raises(oidc.ProviderError):
        await oidc.redeem_code(SETTINGS, SECRETS, "code", NOW)


async def test_a_silent_provider_times_out(responses, monkeypatch):
    monkeypatch.setattr(oidc, "TIMEOUT_S", 0.01)
    responses[DISCOVERY] = TimeoutError
    with pytest.raises(oidc.ProviderError, match="no response"):
        await oidc.authorization_url(SETTINGS, SECRETS)


async def test_null_metadata_and_unknown_keys_are_ignored(responses):
    optional = "scopes_supported", "token_endpoint_auth_methods_supported"
    responses[DISCOVERY] = METADATA | dict.fromkeys(optional)
    for kind in ("EC", "OKP", "future"):
        responses["/keys"]["keys"].insert(0, KEY.as_dict() | {"kty": kind, "crv": "BP-256"})
    assert (await oidc.redeem_code(SETTINGS, SECRETS, "code", NOW)).subject == "1"


async def test_a_client_may_be_registered_to_post_its_secret(responses, tmp_path):
    def token_endpoint(request):
        if "Authorization" in request.headers or b"client_secret=s3cret" not in request.content:
            return 401, {"error": "invalid_client"}
        return 200, tokens()

    responses["/token_endpoint"] = token_endpoint
    (tmp_path / "secret").write_text("s3cret")
    settings = msgspec.structs.replace(SETTINGS, secret_file=str(tmp_path / "secret"))
    assert (await oidc.redeem_code(settings, SECRETS, "code", NOW)).subject == "1"


@pytest.mark.parametrize(("elsewhere", "groups"), [({"groups": "src1"}, None), (None, ())])
async def test_withheld_groups_differ_from_no_groups(responses, elsewhere, groups):
    responses["/token_endpoint"] = tokens(_claim_names=elsewhere)
    responses["/me"] = {"sub": "1"}
    assert (await oidc.redeem_code(SETTINGS, SECRETS, "code", NOW)).groups == groups


@pytest.mark.parametrize(
    ("claims", "is_admitted"),
    [
        ({"email": "ada@Home.example", "email_verified": True}, True),
        ({"email": "bo@mail.example", "email_verified": "true"}, True),
        ({"email": "jimbo@mail.example", "email_verified": True}, False),
        ({"email": "eve@myhome.example", "email_verified": True}, False),
        ({"email": "eve@home.example", "email_verified": "false"}, False),
        ({"email": "eve@home.example"}, False),
        ({"email": "home.example", "email_verified": True}, False),
        ({"groups": ["@home.example"]}, False),
    ],
)
async def test_only_a_verified_address_is_admitted(responses, claims, is_admitted):
    settings = msgspec.structs.replace(SETTINGS, admit=("@home.example", "Bo@mail.example"))
    responses["/token_endpoint"] = tokens(preferred_username="ada", groups=[])
    responses["/me"] = {"sub": "1", **claims}
    account = await oidc.redeem_code(settings, SECRETS, "code", NOW)
    assert any(map(account.matches, settings.admit)) == is_admitted
