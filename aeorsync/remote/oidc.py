"""Talks to an OpenID Connect provider: the authorization code flow with PKCE.

Nothing is cached, so a provider may replace its keys at any time. Every failure is a
`ProviderError`. Import this module lazily, because Authlib is slow to load.
"""

import asyncio
from base64 import b64encode
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple
from urllib.parse import quote, urlsplit

import httpx
import msgspec
from authlib.common.urls import add_params_to_uri
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc import jwt
from joserfc.errors import JoseError
from joserfc.jwk import KeySet, import_key
from joserfc.jws import JWSRegistry

from aeorsync.core.addresses import is_loopback
from aeorsync.core.auth.sso import MAX_SUBJECT, Account
from aeorsync.core.auth.sso_settings import SsoSettings
from aeorsync.core.text import decode_text
from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError, UnavailableError
from aeorsync.remote.pool import ConnectionPool
from aeorsync.remote.proxies import proxy_for
from aeorsync.remote.trust import system_trust
from aeorsync.runtime import blocking

TIMEOUT_S: Final = 10.0
MAX_RESPONSE_BYTES: Final = 1 << 20
_LEEWAY_S: Final = 120  # for clocks that differ
_ALGORITHMS: Final = (
    *(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    *("EdDSA", "Ed25519"),
)
_PROMPTS: Final = {"https://accounts.google.com": "select_account"}
"""The providers that have no ``prompt=login``."""
_HEADERS: Final = {
    "Accept": "application/json",
    "Accept-Encoding": "identity",
    "User-Agent": "aeorsync",
}


class ProviderError(UnavailableError):
    """The provider is unreachable or misconfigured, or its response is not valid."""


class _ClientRefusedError(ProviderError):
    """The provider has not accepted the credentials of the client."""


class FlowSecrets(NamedTuple):
    """The values that tie a provider's response to one sign-in of one browser."""

    state: str
    nonce: str
    code_verifier: str


class _Metadata(msgspec.Struct, frozen=True):
    issuer: str
    authorization_endpoint: str
    token_endpoint: str
    jwks_uri: str
    userinfo_endpoint: str | None = None
    scopes_supported: tuple[str, ...] | None = None
    token_endpoint_auth_methods_supported: tuple[str, ...] | None = None


class _Tokens(msgspec.Struct, frozen=True):
    id_token: str
    access_token: Annotated[str, msgspec.Meta(pattern=r"^[!-~]+\Z")]


class _Profile(msgspec.Struct, frozen=True):
    sub: Annotated[str, msgspec.Meta(min_length=1, max_length=MAX_SUBJECT)]
    preferred_username: str | None = None
    name: str | None = None
    email: str | None = None
    groups: tuple[str, ...] | str | None = None
    email_verified: object = None  # some providers send a string
    withheld: dict[str, object] | None = msgspec.field(default=None, name="_claim_names")


class _Refusal(msgspec.Struct, frozen=True):
    error: str
    error_description: str | None = None


async def authorization_url(settings: SsoSettings, secrets: FlowSecrets) -> str:
    """Return the provider's page at which a browser signs in."""
    await _read_secret(settings)  # fail before the person enters a password
    metadata = await _discover(settings)
    # Some providers reject a scope that they do not know, and send groups without it.
    has_groups = (settings.groups or settings.admit) and "groups" in (
        metadata.scopes_supported or ()
    )
    parameters = {
        "response_type": "code",
        "client_id": settings.client_id,
        "redirect_uri": settings.redirect_uri,
        "scope": "openid profile email" + (" groups" if has_groups else ""),
        # The provider may remember someone else who has used this browser.
        "prompt": _PROMPTS.get(settings.issuer, "login"),
        "state": secrets.state,
        "nonce": secrets.nonce,
        "code_challenge": create_s256_code_challenge(secrets.code_verifier),
        "code_challenge_method": "S256",
    }
    return add_params_to_uri(metadata.authorization_endpoint, parameters)


async def redeem_code(
    settings: SsoSettings, secrets: FlowSecrets, code: str, now_s: int
) -> Account:
    """Exchange an authorization code for the account that has signed in."""
    metadata = await _discover(settings)
    tokens = await _request_tokens(settings, metadata, code, secrets.code_verifier)
    keys: Any = await _request(metadata.jwks_uri, dict)
    try:
        registry = JWSRegistry(algorithms=_ALGORITHMS, strict_check_header=False)
        token = jwt.decode(tokens.id_token, _usable_keys(keys["keys"]), registry=registry)
        expected = {"nonce": secrets.nonce, "access_token": tokens.access_token}
        CodeIDToken(
            token.claims,
            token.header,
            {"iss": {"value": metadata.issuer}, "aud": {"value": settings.client_id}},
            {"client_id": settings.client_id, **expected},
        ).validate(now_s, _LEEWAY_S)
        profile = msgspec.convert(token.claims, _Profile)
    except (JoseError, LookupError, TypeError, AttributeError, *DECODE_ERRORS) as error:
        raise ProviderError(f"the provider's ID token is not valid ({error!s:.200})") from error
    is_incomplete = not profile.preferred_username or (settings.groups and profile.groups is None)
    details = profile
    if (is_incomplete or settings.admit) and metadata.userinfo_endpoint:
        bearer = {"Authorization": f"Bearer {tokens.access_token}"}
        details = await _request(metadata.userinfo_endpoint, _Profile, bearer)
        if details.sub != profile.sub:
            raise ProviderError("the provider's user info describes another account")
    return _read_account(profile, details)


def _usable_keys(published: list[Any]) -> KeySet:
    """Return the keys without those of unknown types or curves (RFC 7517, section 5)."""
    keys = []
    for key in published:
        with suppress(JoseError, LookupError, ValueError):
            keys.append(import_key(key))
    return KeySet(keys)


def _read_account(profile: _Profile, details: _Profile) -> Account:
    """Combine the claims of the ID token with the user info."""
    names = (
        getattr(source, claim)
        for claim in ("preferred_username", "name", "email")
        for source in (profile, details)
    )
    groups = profile.groups or details.groups
    if isinstance(groups, str):
        groups = (groups,)
    elif groups is None and "groups" not in (profile.withheld or ()):
        groups = ()  # providers omit an empty claim
    email = ""
    for source in (details, profile):
        if source.email and source.email_verified in (True, "true"):
            email = source.email.lower()
    return Account(profile.sub, tuple(filter(None, names)), groups, email)


async def _discover(settings: SsoSettings) -> _Metadata:
    metadata = await _request(f"{settings.issuer}/.well-known/openid-configuration", _Metadata)
    if metadata.issuer.rstrip("/") != settings.issuer:
        raise ProviderError(
            f"the provider's issuer is {metadata.issuer!r:.200}, but the setting "
            f"auth.oidc.issuer is {settings.issuer}"
        )
    _require_encrypted(metadata.authorization_endpoint)
    return metadata


async def _request_tokens(
    settings: SsoSettings, metadata: _Metadata, code: str, code_verifier: str
) -> _Tokens:
    form = {
        "grant_type": "authorization_code",
        "code": code,
        "redirect_uri": settings.redirect_uri,
        "code_verifier": code_verifier,
    }
    secret = await _read_secret(settings)
    methods = metadata.token_endpoint_auth_methods_supported
    if secret and (not methods or "client_secret_basic" in methods):
        pair = f"{quote(settings.client_id, safe='')}:{quote(secret, safe='')}"
        headers = {"Authorization": f"Basic {b64encode(pair.encode()).decode()}"}
        # The metadata does not say for which method this client was registered.
        with suppress(_ClientRefusedError):
            return await _request(metadata.token_endpoint, _Tokens, headers, form)
    form["client_id"] = settings.client_id
    if secret:
        form["client_secret"] = secret
    return await _request(metadata.token_endpoint, _Tokens, form=form)


async def _read_secret(settings: SsoSettings) -> str:
    """Read the client secret. It is read each time, so replacing it needs no restart."""
    if settings.secret_file is None:
        return ""
    try:
        return decode_text(await blocking.run(Path(settings.secret_file).read_bytes)).strip()
    except (OSError, BadRequestError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not text"
        raise ProviderError(f"auth.oidc.client_secret_file cannot be read: {reason}") from error


def _require_encrypted(url: str) -> None:
    try:
        parts = urlsplit(url)
        if parts.scheme == "https" or (
            parts.scheme == "http" and is_loopback(parts.hostname or "")
        ):
            return
    except ValueError:
        pass
    raise ProviderError(f"the provider's address {url!r:.200} is not an https:// URL")


async def _request[T](
    url: str,
    kind: type[T],
    headers: dict[str, str] | None = None,
    form: dict[str, str] | None = None,
) -> T:
    """Return the JSON response to a GET, or to a POST of a form."""
    _require_encrypted(url)
    body, trust = bytearray(), await blocking.run(system_trust)
    try:
        pool = ConnectionPool(trust, 1, TIMEOUT_S, proxy=proxy_for(url))
        async with (
            asyncio.timeout(TIMEOUT_S),
            httpx.AsyncClient(
                transport=pool, headers=_HEADERS, timeout=TIMEOUT_S, trust_env=False
            ) as client,
            client.stream("POST" if form else "GET", url, headers=headers, data=form) as response,
        ):
            async for piece in response.aiter_raw():
                body += piece
                if len(body) > MAX_RESPONSE_BYTES:
                    break
    except (httpx.HTTPError, httpx.InvalidURL, OSError, ValueError, AeorError) as error:
        reason = str(error) or f"no response within {TIMEOUT_S:g} seconds"
        raise ProviderError(f"the provider at {url:.200} cannot be reached: {reason}") from error
    if len(body) > MAX_RESPONSE_BYTES:
        raise ProviderError(f"the response of {url:.200} is too large")
    failure = ProviderError
    try:
        if response.is_success:
            return msgspec.json.decode(body, type=kind)
        refusal = msgspec.json.decode(body, type=_Refusal)
        reason = f"{refusal.error}: {refusal.error_description or 'no details'}"
        if refusal.error in {"invalid_client", "unauthorized_client", "invalid_request"}:
            failure = _ClientRefusedError
    except DECODE_ERRORS as error:
        reason = str(error) if response.is_success else "no details"
    raise failure(
        f"the provider at {url:.200} sent an unusable response with status "
        f"{response.status_code} ({reason:.200})"
    )
